"""Tests docs/alerts.yml on scrapes of real nodes: a day of ordinary work fires no alert, and each fault fires its own.

stories.py HELIO [STORY...]

The exit code is 77 if a story could not run, and none failed.
"""

from __future__ import annotations

import json
import re
import sys
import time
from base64 import b64encode
from collections.abc import Callable
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[2]))
from harness.checks import ROOT, check, select, summary, until, workspace  # noqa: E402
from system import FTP_PYTHON, IMAGE, SystemUnderTest, can_serve_ftp  # noqa: E402
from timeline import RULES, Scrape, Timeline  # noqa: E402

FIRED: set[str] = set()


def next_second() -> None:
    """The metrics have ages and times in whole seconds."""
    time.sleep(1.1)


def fires(timeline: Timeline, alerts: str, label: str = "") -> None:
    timeline.fires(alerts.split(), label)
    FIRED.update(alerts.split())


def lasts(system: SystemUnderTest, alerts: str, has_begun: Callable[[Scrape], object], label: str = "") -> None:
    """The present fault fires these alerts if it lasts for 70 minutes."""
    timeline = Timeline(system.scrape_when(alerts, has_begun))
    next_second()
    timeline.add(system.scrape_when(alerts, has_begun), 70)
    fires(timeline, alerts, label)


def reject(system: SystemUnderTest, place: int) -> None:
    """As a reviewer does in the console."""
    lease = f"/v1/pools/review/leases/{place:016x}"
    status, text = system.ask(f"PUT {lease}?place={place}", "reviewer")
    assert status == 200, text
    status, text = system.ask(f"POST {lease}/back?how=rejected&reason=blurred&inbox={json.loads(text)['inbox']}", "reviewer")
    assert 200 <= status < 300, text


def add_review(system: SystemUnderTest) -> None:
    system.helio("register review --pool")
    system.helio("keys client reviewer --receive review")


def ordinary_day(system: SystemUnderTest) -> None:
    add_review(system)
    system.helio("register detect --pool")
    system.helio("route add line --to detect")
    system.spawn("archive", "inbox archive --out out --follow")
    # Its first attempt fails.
    system.spawn("worker", "work detect --follow --pass-on --result-to archive -- sh -c '! mkdir tried'")
    system.watch("line")
    day = Timeline(system.scrape_when("it is healthy", system.is_healthy))

    def is_done(scrape: Scrape) -> bool:
        """What takes a moment must not be stretched to hours."""
        senders = [key for key in scrape.values if "sender_last" in key and "trial" not in key]
        return (
            system.is_healthy(scrape)
            and len(senders) == 2 * len(system.cluster.numbers)
            and all(scrape.values[key] > day.last.values.get(key, 0) for key in senders)
            and scrape.sum("watch_accepted_total") > day.last.sum("watch_accepted_total")
            and scrape.sum("watch_backlog_files") + scrape.sum("watch_held_up") == 0
            and scrape.sum("inbox_images") == scrape.sum("inbox_rejected")
        )

    def add(minutes: int, what: str, holds: Callable[[Scrape], object]) -> None:
        """The watcher must have written its file again, or it would seem dead for that long."""
        scans = day.last.sum("watch_scans_total")
        day.add(system.scrape_when(what, lambda scrape: holds(scrape) and scrape.sum("watch_scans_total") > scans), minutes)

    def work(minutes: int) -> None:
        next_second()
        system.write_file()
        key = {"Idempotency-Key": str(len(day.minutes))}
        assert [system.post("line", headers=key) for _ in range(2)] == [201, 201]
        add(minutes, "the work is done", is_done)

    def mishap() -> None:
        """It happens once, and ordinary work follows."""
        work(1)
        work(239)

    mishap()
    assert day.last.sum("recent_refusals") == 0
    assert system.helio("status").endswith("\nhealthy\n")
    system.helio("send a.jpg --from trial --to lnie", succeeds=False)
    system.helio("send a.jpg --from trial --to line")
    mishap()
    assert system.post("line", key="") == 401
    system.scrape_when("it is counted", lambda scrape: scrape.sum("recent_refusals", "not_permitted"))
    mishap()
    assert system.post("review") == 201
    add(10, "it waits for the reviewer", system.is_healthy)
    reject(system, 1)
    mishap()
    for node in system.cluster.numbers:
        system.cluster.stop([node])
        add(3, "it is down", lambda scrape: scrape.sum("nodes_down") == scrape.sum("has_leader") == 2)
        system.cluster.start_node(node)
        add(1, "it is back", system.is_healthy)
    mishap()
    work(240)
    day.never_fired()


def refused_cameras(system: SystemUnderTest) -> None:
    system.cluster.start_node(1, f"--s3={system.cluster.hosts[0]}:7490", "--s3-secret=heliograph-keys/s3.secret")
    for line in (
        "register full --pool --max-images 1",
        "send a.jpg --to full",
        "register sealed --seal",
        "route add picky --label verdict=fail --to archive",
        "keys client narrow --send-to full",
        "keys client revoked --send-to line",
        "keys revoke revoked",
        "keys init --nodes 1 --dir foreign",
    ):
        system.helio(line)
    (system.folder / "large.jpg").write_bytes(bytes(2_000_000))
    system.spawn("gateway", f"gateway --http {system.cluster.hosts[0]}:7481")
    until("the separate gateway listens", lambda: system.ask("GET /livez", port=7481)[0] == 200)
    unknown = {"Authorization": "Bearer " + "5" * 64}
    metadata = f"from {b64encode(b'camera').decode()},to {b64encode(b'line').decode()}"
    tus = {"Tus-Resumable": "1.0.0", "Upload-Length": "2000000", "Upload-Metadata": metadata}
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    signature = f"Credential=wrong/{now[:8]}/us-east-1/s3/aws4_request, SignedHeaders=host;x-amz-date, Signature={'0' * 64}"
    s3 = {"Authorization": f"AWS4-HMAC-SHA256 {signature}", "x-amz-date": now, "x-amz-content-sha256": "UNSIGNED-PAYLOAD"}

    def send(flags: str) -> Callable[[], object]:
        return lambda: system.helio(f"send a.jpg --timeout 3 {flags}", succeeds=False)

    ways: list[tuple[str, str, Callable[[], object]]] = [
        ("no_space", "a full pool", send("--to full")),
        ("no_space", "a full pool over HTTP", lambda: system.post("full")),
        ("unknown_receiver", "a wrong name", send("--to nobody")),
        ("bad_request", "no rule", lambda: system.post("picky")),
        ("bad_request", "no bytes", lambda: system.ask("POST /v1/images?from=camera&to=line", "camera")),
        ("wrong_seal", "no seal", lambda: system.post("sealed")),
        ("wrong_cluster", "another cluster", send(f"--to line --cluster {'5' * 32}")),
        ("image_too_large", "its size over HTTP", lambda: system.post("line", headers={"Content-Length": "2000000"})),
        ("image_too_large", "its size over tus", lambda: system.ask("POST /v1/uploads", "camera", headers=tus)),
        ("image_too_large", "its size, in the command", lambda: system.helio("send large.jpg --to line", succeeds=False)),
        ("not_permitted", "a separate gateway", lambda: system.ask("POST /v1/images?from=camera&to=line", body=IMAGE, port=7481)),
        ("not_permitted", "a revoked key", send("--to line --key revoked.pem")),
        ("not_permitted", "a foreign key", send("--to line --key foreign/admin.pem")),
        ("not_permitted", "no right to the receiver", send("--to line --key narrow.pem")),
        ("not_permitted", "no right to the name", send("--to line --key camera.pem --from other")),
        ("not_permitted", "a revoked token", lambda: system.post("line", "revoked")),
        ("not_permitted", "an unknown token", lambda: system.post("line", "", unknown)),
        ("not_permitted", "no token", lambda: system.post("line", "")),
        ("not_permitted", "no S3 signature", lambda: system.ask("PUT /line/a.jpg", body=IMAGE, port=7490)),
        ("not_permitted", "wrong S3 credentials", lambda: system.ask("HEAD /line", headers=s3, port=7490)),
    ]

    def refuse(reason: str, what: str, attempt: Callable[[], object]) -> tuple[Scrape, Scrape]:
        next_second()  # The gateway's count of the attempt before arrives.
        before = system.scrape()
        answer = attempt()
        count = before.sum("recent_refusals", reason)
        return before, system.scrape_when(f"{what} is counted: {answer}", lambda scrape: scrape.sum("recent_refusals", reason) > count)

    for reason, what, attempt in ways:
        before, after = refuse(reason, what, attempt)
        timeline = Timeline(before)
        timeline.add(after, 20)
        fires(timeline, "SendersRefused", f'reason="{reason}"')
    assert after.sum("recent_refusals", "no_space") == 2, "the gateway does not count an image again"
    assert after.sum("images_refused_total", "image_too_large") == 0, "this counts only what reaches a node"

    hourly = Timeline(after)
    for _ in range(7):
        assert system.post("full") == 507
        hourly.add(system.scrape(), 1)
        hourly.add(system.scrape(), 59)
    fires(hourly, "SendersRefusedForHours", 'reason="no_space"')

    system.scrape_when("it is healthy", system.is_healthy)
    text = system.helio("status")
    assert text.splitlines()[-1].startswith("healthy, but requests were refused"), text
    for report in (system.helio("status --json"), system.ask("GET /v1/cluster", "prometheus")[1]):
        health = json.loads(report)["health"]
        assert (health["state"], health["troubles"], health["can_stop"]) == ("healthy", [], [1, 2, 3]), health
        assert {refused["kind"] for refused in health["refused"]} >= {reason for reason, _, _ in ways}, health
        assert all(refused["remedy"] in text for refused in health["refused"]), text
    system.helio("cluster can-stop 1")


def lost_nodes(system: SystemUnderTest) -> None:
    system.helio("cluster set --copies 3")
    system.helio("send a.jpg --to archive")
    system.cluster.nodes[3].kill()
    lasts(system, "NodeSilent NodeDown CopiesMissing NotHealthy", lambda scrape: scrape.sum("images_with_copy_down"))
    system.cluster.nodes[2].kill()
    lasts(system, "NoLeader Stopped", lambda scrape: scrape.sum("health") and not scrape.sum("has_leader"))
    system.cluster.nodes[1].kill()
    lasts(system, "NoNodeAnswers", lambda scrape: True)


def neglected_inboxes(system: SystemUnderTest) -> None:
    add_review(system)
    system.helio("route add line --from CAMERA --to review")
    for _ in range(10):
        assert system.post("line") == 201
    lasts(system, "InboxStuck NobodyReceives SenderSilent", lambda scrape: scrape.sum("route_case_misses", 'rule="2"') == 10)
    system.helio("send a.jpg a.jpg --to review")
    reject(system, 1)
    lasts(system, "InboxStuck", lambda scrape: scrape.sum("inbox_rejected"), 'inbox="review"')
    system.spawn("worker", "work review --follow -- sh -c 'exit 65'")
    lasts(system, "ImagesFailed", lambda scrape: scrape.sum("inbox_failed") == 2)
    system.helio("register track --pool --order-by origin --when-failed stop-key")
    system.helio("send a.jpg --to track")
    system.spawn("tracker", "work track --follow -- sh -c 'exit 65'")
    lasts(system, "ImagesFailed KeysStopped", lambda scrape: scrape.sum("inbox_stopped_keys"), 'inbox="track"')
    system.helio("register latest --max-images 1 --when-full drop-oldest")
    timeline = Timeline(system.scrape())
    system.helio("send a.jpg a.jpg --to latest")
    timeline.add(system.scrape_when("one is dropped", lambda scrape: scrape.sum("inbox_dropped_total")), 5)
    fires(timeline, "ImagesDeleted")


def shortages(system: SystemUnderTest) -> None:
    system.helio("keys renew --days 9")
    system.helio(f"send {'a.jpg ' * 900} --to archive")
    system.cluster.start_node(1, "--memory-bytes=64K", "--reserve-bytes=1000000G")
    lasts(system, "KeyExpires LittleMemory LittleRoom", lambda scrape: scrape.sum("troubles", "image_memory"))


def lost_files(system: SystemUnderTest) -> None:
    system.helio("cluster set --copies 2")
    system.helio("send a.jpg --to archive")
    for node in system.cluster.numbers:
        system.cluster.stop([node])
    for file in system.folder.glob("data-?/core-*/*.chk"):
        file.unlink()
    system.cluster.start()
    system.spawn("archive", "inbox archive --out out --follow")
    lasts(system, "DriveFailed ImagesStranded Stalled", lambda scrape: scrape.sum("images_stranded") == 2 and scrape.sum("stalled"))
    system.processes["archive"].kill()
    for node in system.cluster.numbers:
        system.helio(f"cluster give-up {node} --yes")
    lasts(system, "ImagesDamaged", lambda scrape: scrape.sum("images_damaged"))
    for file in system.folder.glob("data-1/log/*.seg"):
        file.unlink()
    lasts(system, "CannotRestart", lambda scrape: scrape.sum("troubles", "files_deleted"))


def failing_watcher(system: SystemUnderTest) -> None:
    system.helio("register archive --max-images 1")
    system.helio("send a.jpg --to archive")
    system.watch("archive")
    (system.folder / "card/empty.jpg").touch()
    lasts(system, "WatcherFilesFail", lambda scrape: scrape.sum("watch_passed_over_files"))
    system.write_file()
    lasts(system, "WatcherHeldUp WatcherBehind", lambda scrape: scrape.sum("watch_held_up") and scrape.sum("watch_oldest_timestamp_seconds"))
    timeline = Timeline(system.scrape())
    files = timeline.last.sum("watch_backlog_files")
    system.write_file()
    timeline.add(system.scrape_when("it waits", lambda scrape: scrape.sum("watch_backlog_files") > files), 45)
    fires(timeline, "WatcherBacklogGrows")
    (system.folder / "card").rename(system.folder / "away")
    lasts(system, "WatcherFolderMissing", lambda scrape: scrape.sum("watch_folder_missing"))
    system.processes["watcher"].kill()
    lasts(system, "WatcherDown", lambda scrape: True)
    system.watcher_file.unlink()
    timeline.add(system.scrape(), 10)
    fires(timeline, "WatcherSilent")


def failing_archiver(system: SystemUnderTest) -> None:
    system.helio("register records --pool")
    system.helio("send a.jpg --to records")
    system.helio("archive --create store")
    system.helio("archive records --to store")
    # At its start, an archiver reads the days that have recent erasures.
    system.helio("erase --archive-only --archive store --since yesterday --yes")
    for day in system.folder.glob("store/erased/*-*-*"):
        (system.folder / "store/index" / day.name / "damaged.parquet").write_bytes(IMAGE)
    command = f"archive records --to store --follow --metrics-file {system.archiver_file}"
    system.spawn("archiver", command)
    lasts(system, "ArchiveNeedsRepair", lambda scrape: scrape.sum("archive_damaged_files"))
    (system.folder / "store").rename(system.folder / "away")
    system.helio("send a.jpg --to records")
    lasts(system, "ArchiverHeldUp", lambda scrape: scrape.sum("archive_held_up"))
    system.processes["archiver"].kill()
    lasts(system, "ArchiverDown", lambda scrape: True)
    timeline = Timeline(system.scrape())
    timeline.add(system.scrape(), 5)
    system.archiver_file.unlink()
    timeline.add(system.scrape(), 10)
    fires(timeline, "ArchiverSilent")


def failing_ftp_server(system: SystemUnderTest) -> None:
    image = (ROOT / "tools/images/chelsea.png").read_bytes()  # Four nearly fill the spool.
    system.helio("register gate")
    system.serve_ftp("gate")
    timeline = Timeline(system.scrape())
    assert system.upload(image) == 226
    sent = system.scrape_when(
        "it is sent", lambda scrape: scrape.sum("inbox_images") == scrape.sum("ftp_uploads_total") == 1 and not scrape.sum("ftp_spool_files")
    )
    timeline.add(sent, 70)
    timeline.check('max_over_time(ALERTS{alertname=~"HeliographFtp.*"}[70m])', [])
    assert system.upload(image[:5000]) == 451
    timeline.add(system.scrape_when("it is counted", lambda scrape: scrape.sum("ftp_refusals_total")), 1)
    timeline.add(system.scrape(), 5)
    fires(timeline, "FtpUploadsFail", 'reason="truncated"')
    system.helio("unregister gate --yes")
    assert system.upload(image) == 226
    lasts(system, "FtpImagesRefused", lambda scrape: scrape.sum("ftp_spool_refused_files"))
    system.helio("register gate")
    system.scrape_when("it is not held up", lambda scrape: not scrape.sum("ftp_held_up"))
    system.cluster.nodes[1].kill()
    assert system.upload(image) == 226
    lasts(system, "FtpHeldUp FtpSpoolBehind", lambda scrape: scrape.sum("ftp_held_up") and scrape.sum("ftp_spool_files"))
    assert [system.upload(image) for _ in range(2)] == [226, 226]
    lasts(system, "FtpSpoolFills", lambda scrape: scrape.sum("ftp_spool_files") == 3)
    system.processes["ftp"].kill()
    lasts(system, "FtpDown", lambda scrape: True)
    system.ftp_file.unlink()
    timeline.add(system.scrape(), 10)
    fires(timeline, "FtpSilent")


#: Each with the number of its nodes.
STORIES = {
    ordinary_day: 3,
    refused_cameras: 3,
    lost_nodes: 3,
    neglected_inboxes: 1,
    shortages: 1,
    lost_files: 2,
    failing_watcher: 1,
    failing_archiver: 1,
    failing_ftp_server: 1,
}


def main(program: str, *chosen: str) -> None:
    stories = select(STORIES, chosen)
    skips_ftp = failing_ftp_server in stories and not can_serve_ftp()
    if skips_ftp:
        stories.remove(failing_ftp_server)
        print(f"not run: failing_ftp_server needs {FTP_PYTHON} with python3-pyftpdlib and python3-pil", flush=True)
    for story in stories:
        with workspace("scrapes") as scratch, check(story.__name__, scratch):
            with SystemUnderTest(Path(program).resolve(), scratch / "system", STORIES[story]) as system:
                system.open()
                story(system)
    untested = set(re.findall(r"alert: (?:Heliograph)?(\S+)", RULES.read_text())) - FIRED
    if skips_ftp:
        untested = {alert for alert in untested if not alert.startswith("Ftp")}
    assert chosen or not untested, f"no story causes {untested}"
    failed = summary() if stories else 0
    sys.exit(failed or (77 if skips_ftp else 0))


if __name__ == "__main__":
    main(*sys.argv[1:])
