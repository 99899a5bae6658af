"""Tests docs/alerts.yml on scrapes of real nodes: a day of ordinary work fires no alert, and each trouble fires its own.

stories.py HELIO [STORY...]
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
from harness.checks import check, select, summary, until, workspace  # noqa: E402
from plant import PICTURE, Plant  # noqa: E402
from timeline import RULES, Scrape, Timeline  # noqa: E402

FIRED: set[str] = set()


def next_second() -> None:
    """The metrics have ages and times in whole seconds."""
    time.sleep(1.1)


def fires(timeline: Timeline, alerts: str, label: str = "") -> None:
    timeline.fires(alerts.split(), label)
    FIRED.update(alerts.split())


def lasts(plant: Plant, alerts: str, has_begun: Callable[[Scrape], object], label: str = "") -> None:
    """The present trouble fires these alerts if it lasts for 70 minutes."""
    timeline = Timeline(plant.scrape_when(alerts, has_begun))
    next_second()
    timeline.add(plant.scrape_when(alerts, has_begun), 70)
    fires(timeline, alerts, label)


def reject(plant: Plant, place: int) -> None:
    """As a reviewer does in the console."""
    lease = f"/v1/pools/review/leases/{place:016x}"
    status, text = plant.ask(f"PUT {lease}?place={place}", "reviewer")
    assert status == 200, text
    status, text = plant.ask(f"POST {lease}/back?how=rejected&reason=blurred&inbox={json.loads(text)['inbox']}", "reviewer")
    assert 200 <= status < 300, text


def add_review(plant: Plant) -> None:
    plant.helio("register review --pool")
    plant.helio("keys client reviewer --receive review")


def ordinary_day(plant: Plant) -> None:
    add_review(plant)
    plant.helio("register detect --pool")
    plant.helio("route add line --to detect")
    plant.spawn("archive", "inbox archive --out out --follow")
    # Its first attempt fails.
    plant.spawn("worker", "work detect --follow --pass-on --result-to archive -- sh -c '! mkdir tried'")
    plant.watch("line")
    day = Timeline(plant.scrape_when("it is healthy", plant.is_healthy))

    def is_done(scrape: Scrape) -> bool:
        """What takes a moment must not be stretched to hours."""
        senders = [key for key in scrape.values if "sender_last" in key and "trial" not in key]
        return (
            plant.is_healthy(scrape)
            and len(senders) == 2 * len(plant.cluster.numbers)
            and all(scrape.values[key] > day.last.values.get(key, 0) for key in senders)
            and scrape.sum("watch_accepted_total") > day.last.sum("watch_accepted_total")
            and scrape.sum("watch_backlog_files") + scrape.sum("watch_held_up") == 0
            and scrape.sum("inbox_images") == scrape.sum("inbox_rejected")
        )

    def add(minutes: int, what: str, holds: Callable[[Scrape], object]) -> None:
        """The watcher must have written its file again, or it would seem dead for that long."""
        scans = day.last.sum("watch_scans_total")
        day.add(plant.scrape_when(what, lambda scrape: holds(scrape) and scrape.sum("watch_scans_total") > scans), minutes)

    def work(minutes: int) -> None:
        next_second()
        plant.write_file()
        key = {"Idempotency-Key": str(len(day.minutes))}
        assert [plant.post("line", headers=key) for _ in range(2)] == [201, 201]
        add(minutes, "the work is done", is_done)

    def mishap() -> None:
        """It happens once, and ordinary work follows."""
        work(1)
        work(239)

    mishap()
    assert day.last.sum("recent_refusals") == 0
    assert plant.helio("status").endswith("\nhealthy\n")
    plant.helio("send a.jpg --from trial --to lnie", succeeds=False)
    plant.helio("send a.jpg --from trial --to line")
    mishap()
    assert plant.post("line", key="") == 401
    plant.scrape_when("it is counted", lambda scrape: scrape.sum("recent_refusals", "not_permitted"))
    mishap()
    assert plant.post("review") == 201
    add(10, "it waits for the reviewer", plant.is_healthy)
    reject(plant, 1)
    mishap()
    for node in plant.cluster.numbers:
        plant.cluster.stop([node])
        add(3, "it is down", lambda scrape: scrape.sum("nodes_down") == scrape.sum("has_leader") == 2)
        plant.cluster.start_node(node)
        add(1, "it is back", plant.is_healthy)
    mishap()
    work(240)
    day.never_fired()


def refused_cameras(plant: Plant) -> None:
    plant.cluster.start_node(1, f"--s3={plant.cluster.hosts[0]}:7490", "--s3-secret=heliograph-keys/s3.secret")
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
        plant.helio(line)
    (plant.folder / "large.jpg").write_bytes(bytes(2_000_000))
    plant.spawn("gateway", f"gateway --http {plant.cluster.hosts[0]}:7481")
    until("the separate gateway listens", lambda: plant.ask("GET /livez", port=7481)[0] == 200)
    unknown = {"Authorization": "Bearer " + "5" * 64}
    metadata = f"from {b64encode(b'camera').decode()},to {b64encode(b'line').decode()}"
    tus = {"Tus-Resumable": "1.0.0", "Upload-Length": "2000000", "Upload-Metadata": metadata}
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    signature = f"Credential=wrong/{now[:8]}/us-east-1/s3/aws4_request, SignedHeaders=host;x-amz-date, Signature={'0' * 64}"
    s3 = {"Authorization": f"AWS4-HMAC-SHA256 {signature}", "x-amz-date": now, "x-amz-content-sha256": "UNSIGNED-PAYLOAD"}

    def send(flags: str) -> Callable[[], object]:
        return lambda: plant.helio(f"send a.jpg --timeout 3 {flags}", succeeds=False)

    ways: list[tuple[str, str, Callable[[], object]]] = [
        ("no_space", "a full pool", send("--to full")),
        ("no_space", "a full pool over HTTP", lambda: plant.post("full")),
        ("unknown_receiver", "a wrong name", send("--to nobody")),
        ("bad_request", "no rule", lambda: plant.post("picky")),
        ("bad_request", "no bytes", lambda: plant.ask("POST /v1/images?from=camera&to=line", "camera")),
        ("wrong_seal", "no seal", lambda: plant.post("sealed")),
        ("wrong_cluster", "another cluster", send(f"--to line --cluster {'5' * 32}")),
        ("image_too_large", "its size over HTTP", lambda: plant.post("line", headers={"Content-Length": "2000000"})),
        ("image_too_large", "its size over tus", lambda: plant.ask("POST /v1/uploads", "camera", headers=tus)),
        ("image_too_large", "its size, in the command", lambda: plant.helio("send large.jpg --to line", succeeds=False)),
        ("not_permitted", "a separate gateway", lambda: plant.ask("POST /v1/images?from=camera&to=line", body=PICTURE, port=7481)),
        ("not_permitted", "a revoked key", send("--to line --key revoked.pem")),
        ("not_permitted", "a foreign key", send("--to line --key foreign/admin.pem")),
        ("not_permitted", "no right to the receiver", send("--to line --key narrow.pem")),
        ("not_permitted", "no right to the name", send("--to line --key camera.pem --from other")),
        ("not_permitted", "a revoked token", lambda: plant.post("line", "revoked")),
        ("not_permitted", "an unknown token", lambda: plant.post("line", "", unknown)),
        ("not_permitted", "no token", lambda: plant.post("line", "")),
        ("not_permitted", "no S3 signature", lambda: plant.ask("PUT /line/a.jpg", body=PICTURE, port=7490)),
        ("not_permitted", "wrong S3 credentials", lambda: plant.ask("HEAD /line", headers=s3, port=7490)),
    ]

    def refuse(reason: str, what: str, attempt: Callable[[], object]) -> tuple[Scrape, Scrape]:
        next_second()  # The gateway's count of the attempt before arrives.
        before = plant.scrape()
        answer = attempt()
        count = before.sum("recent_refusals", reason)
        return before, plant.scrape_when(f"{what} is counted: {answer}", lambda scrape: scrape.sum("recent_refusals", reason) > count)

    for reason, what, attempt in ways:
        before, after = refuse(reason, what, attempt)
        timeline = Timeline(before)
        timeline.add(after, 20)
        fires(timeline, "SendersRefused", f'reason="{reason}"')
    assert after.sum("recent_refusals", "no_space") == 2, "the gateway does not count an image again"
    assert after.sum("images_refused_total", "image_too_large") == 0, "this counts only what reaches a node"

    hourly = Timeline(after)
    for _ in range(7):
        assert plant.post("full") == 507
        hourly.add(plant.scrape(), 1)
        hourly.add(plant.scrape(), 59)
    fires(hourly, "SendersRefusedForHours", 'reason="no_space"')

    plant.scrape_when("it is healthy", plant.is_healthy)
    text = plant.helio("status")
    assert text.splitlines()[-1].startswith("healthy, but senders were refused"), text
    for report in (plant.helio("status --json"), plant.ask("GET /v1/cluster", "prometheus")[1]):
        health = json.loads(report)["health"]
        assert (health["state"], health["troubles"], health["can_stop"]) == ("healthy", [], [1, 2, 3]), health
        assert {refused["kind"] for refused in health["refused"]} >= {reason for reason, _, _ in ways}, health
        assert all(refused["remedy"] in text for refused in health["refused"]), text
    plant.helio("cluster can-stop 1")


def lost_nodes(plant: Plant) -> None:
    plant.helio("cluster set --copies 3")
    plant.helio("send a.jpg --to archive")
    plant.cluster.nodes[3].kill()
    lasts(plant, "NodeSilent NodeDown CopiesMissing NotHealthy", lambda scrape: scrape.sum("images_with_copy_down"))
    plant.cluster.nodes[2].kill()
    lasts(plant, "NoLeader Stopped", lambda scrape: scrape.sum("health") and not scrape.sum("has_leader"))
    plant.cluster.nodes[1].kill()
    lasts(plant, "NoNodeAnswers", lambda scrape: True)


def neglected_inboxes(plant: Plant) -> None:
    add_review(plant)
    plant.helio("route add line --from CAMERA --to review")
    for _ in range(10):
        assert plant.post("line") == 201
    lasts(plant, "InboxStuck NobodyReceives SenderSilent", lambda scrape: scrape.sum("route_case_misses", 'rule="2"') == 10)
    plant.helio("send a.jpg a.jpg --to review")
    reject(plant, 1)
    lasts(plant, "InboxStuck", lambda scrape: scrape.sum("inbox_rejected"), 'inbox="review"')
    plant.spawn("worker", "work review --follow -- sh -c 'exit 65'")
    lasts(plant, "ImagesFailed", lambda scrape: scrape.sum("inbox_failed") == 2)
    plant.helio("register latest --max-images 1 --when-full drop-oldest")
    timeline = Timeline(plant.scrape())
    plant.helio("send a.jpg a.jpg --to latest")
    timeline.add(plant.scrape_when("one is dropped", lambda scrape: scrape.sum("inbox_dropped_total")), 5)
    fires(timeline, "ImagesDeleted")


def shortages(plant: Plant) -> None:
    plant.helio("keys renew --days 9")
    plant.helio(f"send {'a.jpg ' * 900} --to archive")
    plant.cluster.start_node(1, "--memory-bytes=64K", "--reserve-bytes=1000000G")
    lasts(plant, "KeyExpires LittleMemory LittleRoom", lambda scrape: scrape.sum("troubles", "image_memory"))


def lost_files(plant: Plant) -> None:
    plant.helio("cluster set --copies 2")
    plant.helio("send a.jpg --to archive")
    for node in plant.cluster.numbers:
        plant.cluster.stop([node])
    for file in plant.folder.glob("data-?/core-*/*.chk"):
        file.unlink()
    plant.cluster.start()
    plant.spawn("archive", "inbox archive --out out --follow")
    lasts(plant, "DriveFailed ImagesStranded Stalled", lambda scrape: scrape.sum("images_stranded") == 2 and scrape.sum("stalled"))
    plant.processes["archive"].kill()
    for node in plant.cluster.numbers:
        plant.helio(f"cluster give-up {node} --yes")
    lasts(plant, "ImagesDamaged", lambda scrape: scrape.sum("images_damaged"))
    for file in plant.folder.glob("data-1/log/*.seg"):
        file.unlink()
    lasts(plant, "CannotRestart", lambda scrape: scrape.sum("troubles", "files_deleted"))


def troubled_watcher(plant: Plant) -> None:
    plant.helio("register archive --max-images 1")
    plant.helio("send a.jpg --to archive")
    plant.watch("archive")
    (plant.folder / "card/empty.jpg").touch()
    lasts(plant, "WatcherFilesFail", lambda scrape: scrape.sum("watch_passed_over_files"))
    plant.write_file()
    lasts(plant, "WatcherHeldUp WatcherBehind", lambda scrape: scrape.sum("watch_held_up") and scrape.sum("watch_oldest_timestamp_seconds"))
    timeline = Timeline(plant.scrape())
    files = timeline.last.sum("watch_backlog_files")
    plant.write_file()
    timeline.add(plant.scrape_when("it waits", lambda scrape: scrape.sum("watch_backlog_files") > files), 45)
    fires(timeline, "WatcherBacklogGrows")
    (plant.folder / "card").rename(plant.folder / "away")
    lasts(plant, "WatcherFolderMissing", lambda scrape: scrape.sum("watch_folder_missing"))
    plant.processes["watcher"].kill()
    lasts(plant, "WatcherDown", lambda scrape: True)
    plant.watcher_file.unlink()
    timeline.add(plant.scrape(), 10)
    fires(timeline, "WatcherSilent")


def troubled_archiver(plant: Plant) -> None:
    plant.helio("register records --pool")
    plant.helio("send a.jpg --to records")
    plant.helio("archive --create store")
    plant.helio("archive records --to store")
    # At its start, an archiver reads the days that have recent erasures.
    plant.helio("erase --archive-only --archive store --since yesterday --yes")
    for day in plant.folder.glob("store/erased/*-*-*"):
        (plant.folder / "store/index" / day.name / "damaged.parquet").write_bytes(PICTURE)
    command = f"archive records --to store --follow --metrics-file {plant.archiver_file}"
    plant.spawn("archiver", command)
    lasts(plant, "ArchiveNeedsRepair", lambda scrape: scrape.sum("archive_damaged_files"))
    (plant.folder / "store").rename(plant.folder / "away")
    plant.helio("send a.jpg --to records")
    lasts(plant, "ArchiverHeldUp", lambda scrape: scrape.sum("archive_held_up"))
    plant.processes["archiver"].kill()
    lasts(plant, "ArchiverDown", lambda scrape: True)
    timeline = Timeline(plant.scrape())
    timeline.add(plant.scrape(), 5)
    plant.archiver_file.unlink()
    timeline.add(plant.scrape(), 10)
    fires(timeline, "ArchiverSilent")


#: Each with the number of its nodes.
STORIES = {
    ordinary_day: 3,
    refused_cameras: 3,
    lost_nodes: 3,
    neglected_inboxes: 1,
    shortages: 1,
    lost_files: 2,
    troubled_watcher: 1,
    troubled_archiver: 1,
}


def main(program: str, *chosen: str) -> None:
    for story in select(STORIES, chosen):
        with workspace("scrapes") as site, check(story.__name__, site):
            with Plant(Path(program).resolve(), site / "plant", STORIES[story]) as plant:
                plant.open()
                story(plant)
    untested = set(re.findall(r"alert: (?:Heliograph)?(\S+)", RULES.read_text())) - FIRED
    assert chosen or not untested, f"no story causes {untested}"
    sys.exit(summary())


if __name__ == "__main__":
    main(*sys.argv[1:])
