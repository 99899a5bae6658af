"""The table: how every worker behaves. A pool allows one attempt unless a scenario says otherwise, so a result proves that none was lost.

A pause gives a fault time to show. No scenario needs a worker to be quick, beyond renewing a lease within `SHORT_MS`.
"""

import re
import signal
import socket
import time
from collections import namedtuple

from harness.checks import equal, pause
from stage import KINDS

MODULES = ("python", "asyncio", "typescript")
PYTHON = ("python", "asyncio")
#: These open sealed images.
NATIVE = ("command", "rust")
#: These cannot end a hung function.
BLOCKING = ("rust", "python")
#: These have batch handlers.
BATCHING = ("rust", *MODULES)

#: A lease, or the time for an attempt, whose end a scenario awaits.
SHORT_MS = 6000
LONGER_SECONDS = 9
#: The timeout of ordinary calls, where an outage must last longer.
PATIENCE = 3

#: `needs_keys` is for scenarios about keys: their cluster has keys in any shape.
Scenario = namedtuple("Scenario", "play kinds has_own_cluster needs_keys")
TABLE = []


def scenario(kinds=KINDS, has_own_cluster=False, needs_keys=False):
    return lambda play: TABLE.append(Scenario(play, kinds, has_own_cluster, needs_keys))


def matches(text, pattern):
    assert re.search(pattern, text, re.S), f"{text!r} does not match {pattern!r}"


def numbered(count, steps=""):
    return [f"image{number}{steps}" for number in range(count)]


def make_suspects(stage, *tags):
    """Kills a worker that has these images, and waits until their leases have run out."""
    stage.rules(attempts=2, lease_ms=SHORT_MS)
    stage.send_alone(*(f"{tag}.wait" for tag in tags))
    victim = stage.start(jobs=len(tags))
    stage.begun(*tags)
    victim.kill()
    stage.until("suspects", lambda: all(stage.work()[tag]["is_suspect"] for tag in tags))


# Suspect images. These scenarios take longest, so they come first.


@scenario()
def suspects_run_one_at_a_time_and_hold_up_nobody(stage):
    make_suspects(stage, "a", "b")
    stage.start(jobs=3)
    stage.until("a second attempt", lambda: len(stage.calls()) > 2)
    stage.works("good")
    equal([call.attempt for call in stage.calls()].count(2), 1)
    stage.until("one lease", lambda: stage.leased() == 1)
    stage.release("a", "b")
    stage.done("a", "b")


@scenario()
def suspect_does_not_wait_for_a_hung_job(stage):
    stage.rules(attempts=2, lease_ms=SHORT_MS)
    stage.send_alone("suspect.once.hang")
    victim = stage.start()
    stage.begun("suspect")
    stage.send("stuck.hang")
    stage.start(jobs=2)
    stage.begun("stuck")
    victim.kill()
    stage.done("suspect")
    stage.works("good")


@scenario()
def crashing_image_costs_its_neighbour_one_attempt(stage):
    stage.rules(attempts=2, lease_ms=SHORT_MS)
    stage.send_alone("poison.wait.crash", "good.once.hang")
    first = stage.start(jobs=2)
    stage.begun("poison", "good")
    stage.release("poison")
    equal(first.exit_code(), -signal.SIGKILL)
    (stage.folder / "go-poison").unlink()
    second = stage.start(jobs=2, worker="second")
    stage.until("a second attempt", lambda: stage.attempts("poison") == [1, 2])
    stage.until("one lease", lambda: stage.leased() == 1)
    pause(3)
    stage.release("poison")
    equal(second.exit_code(), -signal.SIGKILL)
    stage.start()
    stage.done("good")
    matches(stage.failed("poison"), r"lease ran out.*\(worker second\)$")


# Nobody's failures.


@scenario(has_own_cluster=True)
def outage_costs_no_attempt_and_no_result(stage):
    stage.send("kept.wait", "unread.lazy.wait", "bad.wait.fail")
    worker = stage.start(jobs=4, patience=PATIENCE)
    stage.begun("kept", "unread", "bad")
    stage.cluster.kill()
    stage.release("kept", "unread", "bad")
    pause(LONGER_SECONDS)
    stage.cluster.start()
    stage.done("kept", "unread")
    equal(stage.attempts("kept"), [1])
    matches(stage.failed("bad"), "no model")
    stage.works("after")
    worker.stop()


@scenario(has_own_cluster=True)
def worker_starts_and_stops_in_an_outage(stage):
    stage.cluster.kill()
    worker = stage.start(patience=PATIENCE)
    pause(LONGER_SECONDS)
    worker.says(stage.cluster.hosts[0])
    stage.cluster.start()
    stage.works("good")
    stage.cluster.kill()
    worker.stop()


@scenario(has_own_cluster=True)
def outage_and_its_end_are_logged(stage):
    worker = stage.start(patience=PATIENCE)
    stage.works("good")
    before = len(worker.output())
    stage.cluster.kill()
    worker.says(rf"{stage.cluster.hosts[0]}.*\n", after=before)
    during = len(worker.output())
    stage.cluster.start()
    worker.says("over|again|back", after=during)


@scenario(has_own_cluster=True)
def receiver_outlasts_outages_and_stops_in_one(stage):
    stage.allow("--receive", stage.receiver)
    stage.cluster.kill()
    receiver = stage.start_receiver(patience=PATIENCE)
    for name in ("first", "second"):
        pause(LONGER_SECONDS)
        stage.cluster.start()
        stage.receives(name)
        pause(1)
        stage.cluster.kill()
    receiver.stop()


@scenario(PYTHON, has_own_cluster=True)
def stream_arrives_once_and_in_order_through_a_kill(stage):
    site = stage.folder.parent
    settings = {"ADDRESS": stage.cluster.urls[0], "SENDER": stage.client, "RESULTS": stage.receiver}
    sender = stage.spawn([site / "python/bin/python", site / "programs/sending.py", stage.kind], **settings)
    stage.until("keys that are used again", lambda: stage.cluster.page(stage.receiver, limit=1)["waiting"] > 150)
    stage.cluster.kill()
    stage.release("end")
    stage.cluster.start()
    equal(sender.exit_code(), 0)
    equal(stage.results(), [str(number) for number in range(int(sender.output()))])


@scenario()
def full_receiver_costs_no_attempt_and_no_result(stage):
    stage.limit_results(1)
    worker = stage.start()
    stage.works("first")
    stage.rules(attempt_time_ms=SHORT_MS)
    stage.send("kept")
    worker.says("full")
    pause(LONGER_SECONDS)
    stage.limit_results(2)
    stage.done("kept")
    equal(stage.attempts("kept"), [1])
    stage.send("left")
    stage.begun("left")
    worker.stop()
    stage.untouched("left")


@scenario()
def worker_that_has_left_costs_no_attempt(stage):
    worker = stage.start(jobs=2)
    stage.works("first")
    pause(1)
    worker.kill()
    stage.send("a", "b")
    pause(3)
    stage.untouched("a")
    stage.untouched("b")


# Hangs and leases.


@scenario()
def hung_handler_loses_its_lease_under_changed_rules(stage):
    # Each attempt costs a thread. After a quick job the image may come in a batch, and that attempt does not count.
    worker = stage.start(jobs=3 if stage.kind in BLOCKING else 1, worker="gpu")
    stage.works("first")
    stage.rules(attempt_time_ms=SHORT_MS)
    stage.send("stuck.hang")
    worker.says("time for an attempt")
    stage.until("the true reason", lambda: "time for an attempt" in stage.failed("stuck"))
    matches(stage.failed("stuck"), r"handle.*\(worker gpu\)$" if stage.kind in PYTHON else r"\(worker gpu\)$")
    stage.rules(attempt_time_ms=0)
    stage.works("good")
    if stage.kind not in BLOCKING:
        worker.stop()
        stage.until("the end of all its processes", lambda: not worker.session())


@scenario(BLOCKING)
def late_result_of_a_hung_function_is_delivered(stage):
    stage.rules(attempts=2, attempt_time_ms=SHORT_MS)
    stage.send("late.wait")
    stage.start().says("time for an attempt")
    stage.release("late")
    stage.done("late")
    equal(stage.attempts("late"), [1])


@scenario()
def slow_job_keeps_its_lease_under_changed_rules(stage):
    stage.rules(lease_ms=SHORT_MS, attempt_time_ms=SHORT_MS)
    stage.start()
    stage.works("first")
    stage.rules(attempt_time_ms=0)
    stage.send("slow.wait")
    stage.begun("slow")
    pause(LONGER_SECONDS)
    equal(stage.work()["slow"]["stage"], "leased")
    stage.release("slow")
    stage.done("slow")


@scenario()
def lease_that_ran_out_is_logged_and_its_job_still_counts(stage):
    stage.rules(attempts=2, lease_ms=SHORT_MS, retry_after_ms=600_000)
    stage.send_alone("good.wait", "bad.wait.reject")
    worker = stage.start(jobs=2, worker="frozen")
    stage.begun("good", "bad")
    worker.send_signal(signal.SIGSTOP)
    stage.until("the end of the leases", lambda: not stage.leased())
    matches(stage.work()["good"]["reason"], r"lease ran out.*\(worker frozen\)$")
    worker.send_signal(signal.SIGCONT)
    worker.says("lease ran out")
    stage.release("bad")
    matches(stage.failed("bad"), "not a cat")
    stage.release("good")
    stage.done("good")


# The worker's failures.


@scenario()
def broken_worker_slows_down_and_recovers(stage):
    stage.send_alone("first.wait", *numbered(11, ".fail"), "good")
    worker = stage.start()
    stage.begun("first")
    began = time.monotonic()
    stage.release("first")
    stage.done("good")
    assert time.monotonic() - began >= 0.5 + 1 + 2 + 4, "it did not pause after the last four failures"
    worker.says("in a row.*slows down")
    worker.says("recovered")
    before = len(worker.output())
    stage.send(*(f"more{number}.fail" for number in range(10)))
    worker.says("slows down", after=before)
    worker.stop()


@scenario()
def rejections_and_retries_slow_nobody_down(stage):
    stage.rules(attempts=3)
    stage.send(*numbered(7, ".fail"), *(f"dog{number}.reject" for number in range(9)))
    worker = stage.start()
    stage.until("16 failed images", lambda: stage.cluster.page(stage.pool)["pool"]["failed"] == 16)
    worker.stop()
    assert "slows down" not in worker.output()


@scenario()
def broken_worker_fails_no_image_beside_a_busy_healthy_one(stage):
    stage.rules(attempts=2)
    stage.send("slow.wait")
    stage.start()
    stage.begun("slow")
    stage.send(*numbered(20))
    broken = stage.start(always=".fail")
    broken.says("slows down")
    pause(2)
    stage.release("slow")
    stage.done(*numbered(20))
    equal({call.attempt for call in stage.calls() if call.pid == broken.pid}, {1})


# The image's failures.

TRACEBACK = {"fail": "in conclude.*ValueError: no model", "ramble": "in conclude.*ValueError: é", "panic": "CancelledError", "number": "int"}
REASONS = {
    "command": {"fail": "no model.*exit status: 3", "ramble": "é.*exit status: 3", "panic": "signal: 9"},
    "rust": {"fail": "no model", "ramble": "é", "panic": "panicked: out of bounds"},
    "python": TRACEBACK,
    "asyncio": TRACEBACK,
    "typescript": {"fail": "handle.*RangeError: no model", "ramble": "handle.*RangeError: é", "panic": "null", "number": "number"},
}


@scenario()
def every_end_of_a_handler_costs_an_attempt_and_has_its_reason(stage):
    reasons = {**REASONS[stage.kind], "empty": "empty|nothing", "huge": "large|1048576"}
    stage.rules(attempts=2)
    stage.send(*(f"bad-{step}.{step}" for step in reasons), "dog.reject", "flaky.once.fail", "good")
    worker = stage.start(worker="gpu 1&é")
    stage.done("flaky", "good")
    # The images of the batch that panics are tried again.
    first = [1, 1] if stage.batch else [1]
    for step, pattern in reasons.items():
        reason = stage.failed(f"bad-{step}")
        matches(reason, rf"({pattern}).* \(worker gpu 1&é\)$")
        assert len(reason.encode()) <= 512, reason
        assert stage.attempts(f"bad-{step}") in ([1, 2], [*first, 2])
        worker.says(f"bad-{step}")
    matches(stage.failed("dog"), "not a cat$")
    assert stage.attempts("dog") in ([1], first)
    worker.says("attempt[ =]2")
    worker.says("no model")
    if stage.kind != "command":  # It has only one pool.
        worker.says(stage.pool)
    worker.stop()


@scenario()
def worker_is_named_after_its_host_and_process(stage):
    stage.send("bad.fail")
    assert stage.start(worker="x" * 65).exit_code() > 0
    stage.untouched("bad")
    worker = stage.start()
    matches(stage.failed("bad"), rf"\(worker {re.escape(socket.gethostname()[:40])}\S*:{worker.pid}\)$")


@scenario(["command"])
def image_that_does_not_fit_holds_up_no_other(stage):
    stage.send("large", picture=bytes(900_000))
    # A limit on the size of files stands in for a small disk, which only root could mount.
    stage.start(wrapper=["sh", "-c", 'trap "" XFSZ; ulimit -f 256; exec "$@"', "sh"])
    matches(stage.failed("large"), "TMPDIR")
    stage.works("good")


@scenario(PYTHON)
def system_exit_costs_an_attempt_and_ctrl_c_none(stage):
    stage.send_alone("bad.exit", "left.hang")
    equal(stage.start().exit_code(), 3)
    matches(stage.failed("bad"), "SystemExit")
    worker = stage.start()
    stage.begun("left")
    worker.send_signal(signal.SIGINT)
    equal(worker.exit_code(), -signal.SIGINT)
    stage.untouched("left")


# Keys, stops and lasting errors.


@scenario(needs_keys=True)
def worker_takes_up_new_keys(stage):
    worker = stage.start(jobs=3, patience=PATIENCE)
    stage.works("first")
    stage.rotate_key()
    pause(2)
    stage.works("rotated")
    stage.send("kept.wait", "unread.lazy.wait")
    stage.begun("kept", "unread")
    stage.revoke_key()
    pause(2)
    stage.release("kept", "unread")
    pause(PATIENCE)
    stage.key.unlink()
    pause(PATIENCE)
    stage.replace_key()
    stage.done("kept", "unread")
    equal(stage.attempts("kept"), [1])
    worker.stop()


@scenario(needs_keys=True)
def receiver_takes_up_new_keys(stage):
    stage.allow("--receive", stage.receiver)
    receiver = stage.start_receiver(patience=PATIENCE)
    stage.receives("first")
    stage.rotate_key()
    pause(2)
    stage.receives("rotated")
    stage.revoke_key()
    pause(PATIENCE)
    stage.key.unlink()
    pause(PATIENCE)
    stage.replace_key()
    stage.receives("replaced")
    receiver.stop()


@scenario(needs_keys=True)
def refused_key_is_an_error_at_the_start(stage):
    stage.allow("--receive", "*", "--send-to", "*")
    stage.revoke_key()
    for process in (stage.start(), stage.start_receiver()):
        assert process.exit_code() > 0
        process.says("revoked")


@scenario()
def stop_lets_running_jobs_finish(stage):
    stage.send_alone("a.wait", "b.lazy.wait")
    worker = stage.start(jobs=2)
    stage.begun("a", "b")
    stage.send("left")  # Only now: a worker at another node might have got it first.
    worker.send_signal(signal.SIGTERM)
    pause(3)
    stage.release("a", "b")
    equal(worker.exit_code(), 0)
    stage.done("a", "b")
    stage.untouched("left")


@scenario(MODULES)
def stop_lets_a_receiver_finish_its_image(stage):
    stage.allow("--receive", stage.receiver)
    stage.send("a.wait", "left", to=stage.receiver)
    receiver = stage.start_receiver()
    stage.begun("a")
    receiver.send_signal(signal.SIGTERM)
    pause(3)
    stage.release("a")
    equal(receiver.exit_code(), 0)
    equal(stage.received(), ["a.wait"])
    equal(stage.results(), ["left"])


@scenario()
def pool_that_is_registered_anew_ends_the_worker(stage):
    stage.send("old.wait")
    worker = stage.start()
    stage.begun("old")
    stage.cluster.run("unregister", stage.pool, "--yes")
    stage.rules(attempts=1)
    stage.send("new")
    stage.release("old")
    assert worker.exit_code() > 0
    stage.untouched("new")
    equal(stage.results(), [])


@scenario()
def unknown_receiver_ends_the_worker_and_costs_no_attempt(stage):
    stage.send("left.wait")
    worker = stage.start()
    stage.begun("left")
    stage.cluster.run("unregister", stage.receiver, "--yes")
    stage.release("left")
    assert worker.exit_code() > 0
    worker.says(stage.receiver)
    stage.untouched("left")


# Results, files and secrets.


@scenario(needs_keys=True)
def result_has_the_details_of_its_image_and_the_sender_of_the_key(stage):
    stage.start()
    stage.works("cat")
    [result] = stage.cluster.images(stage.receiver)
    equal(result["from"], stage.client)
    equal(sorted(result["labels"]), ["input", "line"])
    equal(stage.cluster.request("GET", f"inboxes/{stage.receiver}/1"), b"seen cat")


@scenario()
def result_is_named_and_labelled_and_its_crops_wait_for_room(stage):
    stage.limit_results(1)
    stage.send("bad.crops.mislabel", "cat.label.rename.crops")
    stage.start()
    matches(stage.failed("bad"), "label")
    stage.until("the first crop", stage.results)
    stage.limit_results(3)
    stage.until("the result", lambda: "cat" not in stage.work())
    *crops, result = stage.cluster.images(stage.receiver)
    equal(sorted(crop["name"] for crop in crops), ["cat.label.rename-1.crops", "cat.label.rename-2.crops"])
    equal([result["name"], result["content_type"], result["origin"]], ["cat.json", "application/json", "camera"])
    equal(result["labels"], {"input": crops[0]["labels"]["input"], "line": "4", "ok": "true", "score": "0.9"})


@scenario()
def route_sorts_a_passed_image_and_a_second_attempt_repeats_no_crop(stage):
    route = f"sorted-{stage.pool}"
    name = "cat.pass.label.crops"
    stage.cluster.run("route", "add", route, "--label", "kind=crop", "--to", stage.receiver)
    stage.allow("--receive", stage.pool, "--send-to", route)
    stage.send(name)
    stage.start(results=route, pass_on=1)
    matches(stage.failed("cat"), "cannot be routed")
    equal(len(stage.results()), 2)
    stage.cluster.run("route", "add", route, "--label", "score=0.9", "--to", stage.receiver)
    stage.cluster.run("retry", stage.pool, "--all")
    stage.until("the result", lambda: not stage.work())
    images = stage.cluster.images(stage.receiver)
    equal(sorted((image["origin"], image["labels"].get("output", "")) for image in images), [("camera", number) for number in ("", "1", "2")])
    equal(stage.cluster.request("GET", f"inboxes/{stage.receiver}/3"), name.encode())


@scenario()
def second_attempt_loses_no_crop_that_differs(stage):
    route = f"sorted-{stage.pool}"
    stage.cluster.run("route", "add", route, "--label", "kind=crop", "--to", stage.receiver)
    stage.allow("--receive", stage.pool, "--send-to", route)
    stage.cluster.run("register", stage.pool, "--pool", "--attempts", "2")
    stage.send("cat.crops.vary")
    stage.start(results=route)
    matches(stage.failed("cat"), "cannot be routed")
    places = [image["place"] for image in stage.cluster.images(stage.receiver)]
    crops = [stage.cluster.request("GET", f"inboxes/{stage.receiver}/{place}") for place in places]
    equal(sorted(crops), [b"crop %d of attempt %d" % (number, attempt) for number in (1, 2) for attempt in (1, 2)])


@scenario(MODULES, needs_keys=True)
def result_comes_from_the_pool_if_the_key_allows_that(stage):
    stage.allow(*stage.rights, "--send-as", "*")
    stage.start()
    stage.works("cat")
    equal(stage.cluster.images(stage.receiver)[0]["from"], stage.pool)


@scenario()
def files_are_private_and_nothing_outlives_a_kill(stage):
    temporary = stage.folder / "tmp"
    stage.send("stuck.hang")
    worker = stage.start(wrapper=["sh", "-c", 'umask 0; exec "$@"', "sh"])
    stage.begun("stuck")
    assert stage.kind != "command" or list(temporary.iterdir())
    equal([path for path in temporary.iterdir() if path.stat().st_mode & 0o077], [])
    worker.kill()
    stage.until("the end of all its processes", lambda: not worker.session())
    worker = stage.start()
    stage.works("good")
    worker.stop()
    stage.until("an empty TMPDIR", lambda: not list(temporary.iterdir()))


@scenario(["command"])
def command_ends_with_a_worker_that_is_killed_while_it_starts_it(stage):
    for number in range(5):
        stage.send(f"first-{number}")
        command = ["sh", "-c", "kill -9 $PPID; sleep 3600"]
        worker = stage.spawn([stage.cluster.helio, "work", stage.pool, "--prefetch=0", "--", *command])
        equal(worker.exit_code(), -signal.SIGKILL)
        stage.until("the end of all its processes", lambda worker=worker: not worker.session())


@scenario(NATIVE)
def details_of_a_sealed_image_are_revealed_only_on_request(stage):
    key = stage.folder / "seal-key"
    stage.cluster.run("register", stage.pool, "--pool", "--seal", "--seal-key", key)
    files = [stage.folder / name for name in ("patient.fail", "patient")]
    for file in files:
        file.write_text("x-ray")
    for count, settings in enumerate([{}, {"reveal": 1}], 1):
        stage.cluster.run("send", *files, "--to", stage.pool, "--label", "diagnosis=fracture")
        worker = stage.start(seal_key=key, **settings)
        stage.until("the result", lambda count=count: len(stage.results()) == count)
        worker.says("no model")  # A pool has no order, so this may follow the result.
        worker.stop()
        equal(stage.cluster.request("GET", f"inboxes/{stage.receiver}/{count}"), b"seen x-ray")
        known = str(stage.cluster.images(stage.pool) + stage.cluster.images(stage.receiver))
        equal([secret in known for secret in ("patient", "fracture", "no model")], [bool(settings)] * 3)


# Pipelines. A few quick images make a worker lease several at once.


def send_amid(stage, name):
    """Returns the tags of the quick images before and after this one."""
    tag = name.split(".")[0]
    before = numbered(8, f"-before-{tag}")
    after = numbered(6, f"-after-{tag}")
    stage.send(*before, name, *after)
    return before, after


def outside_the_call(stage, tag, tags):
    return [other for other in tags if not any(tag in batch and other in batch for batch in stage.batches())]


@scenario()
def crash_in_a_pipeline_charges_no_neighbour(stage):
    stage.rules(lease_ms=SHORT_MS)
    before, after = send_amid(stage, "poison.wait.crash")
    stage.release("poison")
    equal(stage.start().exit_code(), -signal.SIGKILL)
    (stage.folder / "go-poison").unlink()
    stage.start(jobs=2)
    stage.done(*before, *after)
    equal({call.attempt for call in stage.calls()}, {1})


@scenario()
def slow_job_in_a_pipeline_holds_up_no_image_and_no_result(stage):
    # On a busy machine a worker may find its handler too slow to lease ahead.
    for tag in numbered(5):
        before, after = send_amid(stage, f"{tag}.wait")
        worker = stage.start()
        stage.begun(tag)
        stage.done(*outside_the_call(stage, tag, before))
        others = outside_the_call(stage, tag, after)
        stage.until("their return", lambda others=others: len(stage.work()) - stage.leased() == len(others))
        was_ahead = any("work" in image for image in stage.cluster.images(stage.pool) if image["name"] in after)
        stage.release(tag)
        stage.done(tag, *before, *after)
        equal(len(stage.calls()), len(stage.results()))
        if was_ahead or stage.batch:
            return
        worker.stop()
    raise AssertionError("it never leased ahead")


@scenario()
def stop_in_a_pipeline_commits_results_and_gives_back_the_rest(stage):
    _, after = send_amid(stage, "last.wait")
    worker = stage.start()
    stage.begun("last")
    worker.send_signal(signal.SIGTERM)
    pause(0.5)
    stage.release("last")
    equal(worker.exit_code(), 0)
    equal(stage.results(), [call.tag for call in stage.calls()])
    for tag in set(after) - set(stage.results()):
        stage.untouched(tag)


@scenario()
def full_receiver_halts_a_pipeline_and_keeps_its_order(stage):
    tags = numbered(36)
    stage.limit_results(4)
    stage.send(*tags)
    worker = stage.start(prefetch=3, **({"batch": 3} if stage.batch else {}))
    worker.says("full")
    stage.limit_results(8)
    stage.done(*tags[:8])
    pause(1)
    worker.stop()
    called = [call.tag for call in stage.calls()]
    equal(len(called), len(set(called)))
    assert len(called) < len(tags), "the handler went on"
    # Results that are under way together may exceed the limit.
    equal(stage.results(), tags[: len(stage.results())])
    equal({(work["attempts"], work["stage"] in ("leased", "failed")) for work in stage.work().values()}, {(0, False)})


# Batch handlers.


@scenario(BATCHING)
def batches_are_full_unless_the_longest_wait_is_over(stage):
    tags = numbered(7)
    stage.send("slow.wait", *tags)
    stage.start(batch=4, batch_wait_ms=4000)
    stage.begun("slow")
    pause(1.5)
    stage.release("slow")
    stage.done("slow", *tags)
    equal(stage.batches(), [["slow", *tags[:3]], tags[3:]])
    began = time.monotonic()
    stage.send("a")
    pause(0.2)
    stage.send("b")
    was_in_time = time.monotonic() - began < 2
    stage.done("a", "b")
    assert stage.batches()[-1] == ["a", "b"] or not was_in_time, stage.batches()


@scenario(BATCHING)
def failing_batch_is_tried_image_by_image(stage):
    stage.send("a", "odd.panic", "b", "c", "lost.short", "d", "dog.reject", "bad.fail", "e")
    worker = stage.start(batch=3, batch_wait_ms=2000, prefetch=0)
    stage.done(*"abcde")
    matches(stage.failed("odd"), REASONS[stage.kind]["panic"])
    stage.failed("lost")
    matches(stage.failed("dog"), "not a cat$")
    matches(stage.failed("bad"), "no model")
    # Images that wait behind a slow commit go back to the pool, so a later batch can pass them.
    equal(sorted(map(" ".join, stage.batches())), sorted(["a odd b", "a", "odd", "b", "c lost d", "c", "lost", "d", "dog bad e"]))
    worker.says("alone|image by image|one by one")


@scenario(BATCHING)
def hung_batch_charges_nobody(stage):
    stage.rules(attempt_time_ms=SHORT_MS)
    stage.send("good", "stuck.hang")
    stage.start(batch=2, batch_wait_ms=2000).says("time for an attempt")
    if stage.kind in BLOCKING:
        stage.start(batch=2)
    stage.done("good")
    stage.until("calls with one image", lambda: stage.batches() == [["good", "stuck"], ["good"], ["stuck"]])
