"""How every worker behaves. A pool allows one attempt unless a scenario says otherwise, so a result proves that none was lost.

A pause gives a fault time to show. No scenario needs a worker to be quick, beyond renewing a lease within `SHORT_MS`.
"""

import re
import signal
import socket
import time

import pytest

from harness.checks import equal, pause
from workers.scenario import BATCHING, BLOCKING, MODULES, NATIVE, PYTHON, matches, numbered

#: A lease, or the time for an attempt, whose end a scenario awaits.
SHORT_MS = 6000
LONGER_SECONDS = 9
#: The timeout of ordinary calls, where an outage must last longer.
CALL_TIMEOUT = 3


def make_suspects(scenario, *tags):
    """Kills a worker that has these images, and waits until their leases have run out."""
    scenario.rules(attempts=2, lease_ms=SHORT_MS)
    scenario.send_alone(*(f"{tag}.wait" for tag in tags))
    victim = scenario.start(jobs=len(tags))
    scenario.begun(*tags)
    victim.kill()
    scenario.until("suspects", lambda: all(scenario.work()[tag]["is_suspect"] for tag in tags))


# Suspect images. These scenarios take longest, so they come first, and this file sorts first.


def test_suspects_run_one_at_a_time_and_hold_up_nobody(scenario):
    make_suspects(scenario, "a", "b")
    scenario.start(jobs=3)
    scenario.until("a second attempt", lambda: len(scenario.calls()) > 2)
    scenario.works("good")
    equal([call.attempt for call in scenario.calls()].count(2), 1)
    scenario.until("one lease", lambda: scenario.leased() == 1)
    scenario.release("a", "b")
    scenario.done("a", "b")


def test_suspect_does_not_wait_for_a_hung_job(scenario):
    scenario.rules(attempts=2, lease_ms=SHORT_MS)
    scenario.send_alone("suspect.once.hang")
    victim = scenario.start()
    scenario.begun("suspect")
    scenario.send("stuck.hang")
    scenario.start(jobs=2)
    scenario.begun("stuck")
    victim.kill()
    scenario.done("suspect")
    scenario.works("good")


def test_crashing_image_costs_its_neighbour_one_attempt(scenario):
    scenario.rules(attempts=2, lease_ms=SHORT_MS)
    scenario.send_alone("poison.wait.crash", "good.once.hang")
    first = scenario.start(jobs=2)
    scenario.begun("poison", "good")
    scenario.release("poison")
    equal(first.exit_code(), -signal.SIGKILL)
    (scenario.folder / "go-poison").unlink()
    second = scenario.start(jobs=2, worker="second")
    scenario.until("a second attempt", lambda: scenario.attempts("poison") == [1, 2])
    scenario.until("one lease", lambda: scenario.leased() == 1)
    pause(3)
    scenario.release("poison")
    equal(second.exit_code(), -signal.SIGKILL)
    scenario.start()
    scenario.done("good")
    matches(scenario.failed("poison"), r"lease ran out.*\(worker second\)$")


# Nobody's failures.


@pytest.mark.workers(has_own_cluster=True)
def test_outage_costs_no_attempt_and_no_result(scenario):
    scenario.send("kept.wait", "unread.lazy.wait", "bad.wait.fail")
    worker = scenario.start(jobs=4, patience=CALL_TIMEOUT)
    scenario.begun("kept", "unread", "bad")
    scenario.cluster.kill()
    scenario.release("kept", "unread", "bad")
    pause(LONGER_SECONDS)
    scenario.cluster.start()
    scenario.done("kept", "unread")
    equal(scenario.attempts("kept"), [1])
    matches(scenario.failed("bad"), "no model")
    scenario.works("after")
    worker.stop()


@pytest.mark.workers(has_own_cluster=True)
def test_worker_starts_and_stops_in_an_outage(scenario):
    scenario.cluster.kill()
    worker = scenario.start(patience=CALL_TIMEOUT)
    pause(LONGER_SECONDS)
    worker.says(scenario.cluster.hosts[0])
    scenario.cluster.start()
    scenario.works("good")
    scenario.cluster.kill()
    worker.stop()


@pytest.mark.workers(has_own_cluster=True)
def test_outage_and_its_end_are_logged(scenario):
    worker = scenario.start(patience=CALL_TIMEOUT)
    scenario.works("good")
    before = len(worker.output())
    scenario.cluster.kill()
    worker.says(rf"{scenario.cluster.hosts[0]}.*\n", after=before)
    during = len(worker.output())
    scenario.cluster.start()
    worker.says("over|again|back", after=during)


@pytest.mark.workers(has_own_cluster=True)
def test_receiver_outlasts_outages_and_stops_in_one(scenario):
    scenario.allow("--receive", scenario.receiver)
    scenario.cluster.kill()
    receiver = scenario.start_receiver(patience=CALL_TIMEOUT)
    for name in ("first", "second"):
        pause(LONGER_SECONDS)
        scenario.cluster.start()
        scenario.receives(name)
        pause(1)
        scenario.cluster.kill()
    receiver.stop()


@pytest.mark.workers(PYTHON, has_own_cluster=True)
def test_stream_arrives_once_and_in_order_through_a_kill(scenario):
    prefix = scenario.folder.parent
    settings = {"ADDRESS": scenario.cluster.urls[0], "SENDER": scenario.client, "RESULTS": scenario.receiver}
    sender = scenario.spawn([prefix / "python/bin/python", prefix / "programs/sending.py", scenario.kind], **settings)
    scenario.until("keys that are used again", lambda: scenario.cluster.page(scenario.receiver, limit=1)["waiting"] > 150)
    scenario.cluster.kill()
    scenario.release("end")
    scenario.cluster.start()
    equal(sender.exit_code(), 0)
    equal(scenario.results(), [str(number) for number in range(int(sender.output()))])


def test_full_receiver_costs_no_attempt_and_no_result(scenario):
    """A result waits until its receiver has space."""
    scenario.limit_results(1)
    worker = scenario.start()
    scenario.works("first")
    scenario.rules(attempt_time_ms=SHORT_MS)
    scenario.send("kept")
    worker.says("full")
    pause(LONGER_SECONDS)
    scenario.limit_results(2)
    scenario.done("kept")
    equal(scenario.attempts("kept"), [1])
    scenario.send("left")
    scenario.begun("left")
    worker.stop()
    scenario.untouched("left")


def test_worker_that_has_left_costs_no_attempt(scenario):
    worker = scenario.start(jobs=2)
    scenario.works("first")
    pause(1)
    worker.kill()
    scenario.send("a", "b")
    pause(3)
    scenario.untouched("a")
    scenario.untouched("b")


# Hangs and leases.


def test_hung_handler_loses_its_lease_under_changed_rules(scenario):
    # Each attempt costs a thread. After a quick job the image may come in a batch, and that attempt does not count.
    worker = scenario.start(jobs=3 if scenario.kind in BLOCKING else 1, worker="gpu")
    scenario.works("first")
    scenario.rules(attempt_time_ms=SHORT_MS)
    scenario.send("stuck.hang")
    worker.says("time for an attempt")
    scenario.until("the true reason", lambda: "time for an attempt" in scenario.failed("stuck"))
    matches(scenario.failed("stuck"), r"handle.*\(worker gpu\)$" if scenario.kind in PYTHON else r"\(worker gpu\)$")
    scenario.rules(attempt_time_ms=0)
    scenario.works("good")
    if scenario.kind not in BLOCKING:
        worker.stop()
        scenario.until("the end of all its processes", lambda: not worker.session())


@pytest.mark.workers(BLOCKING)
def test_late_result_of_a_hung_function_is_delivered(scenario):
    scenario.rules(attempts=2, attempt_time_ms=SHORT_MS)
    scenario.send("late.wait")
    scenario.start().says("time for an attempt")
    scenario.release("late")
    scenario.done("late")
    equal(scenario.attempts("late"), [1])


def test_slow_job_keeps_its_lease_under_changed_rules(scenario):
    scenario.rules(lease_ms=SHORT_MS, attempt_time_ms=SHORT_MS)
    scenario.start()
    scenario.works("first")
    scenario.rules(attempt_time_ms=0)
    scenario.send("slow.wait")
    scenario.begun("slow")
    pause(LONGER_SECONDS)
    equal(scenario.work()["slow"]["stage"], "leased")
    scenario.release("slow")
    scenario.done("slow")


def test_lease_that_ran_out_is_logged_and_its_job_still_counts(scenario):
    scenario.rules(attempts=2, lease_ms=SHORT_MS, retry_after_ms=600_000)
    scenario.send_alone("good.wait", "bad.wait.reject")
    worker = scenario.start(jobs=2, worker="frozen")
    scenario.begun("good", "bad")
    worker.send_signal(signal.SIGSTOP)
    scenario.until("the end of the leases", lambda: not scenario.leased())
    matches(scenario.work()["good"]["reason"], r"lease ran out.*\(worker frozen\)$")
    worker.send_signal(signal.SIGCONT)
    worker.says("lease ran out")
    scenario.release("bad")
    matches(scenario.failed("bad"), "not a cat")
    scenario.release("good")
    scenario.done("good")


# The worker's failures.


def test_broken_worker_slows_down_and_recovers(scenario):
    scenario.send_alone("first.wait", *numbered(11, ".fail"), "good")
    worker = scenario.start()
    scenario.begun("first")
    began = time.monotonic()
    scenario.release("first")
    scenario.done("good")
    assert time.monotonic() - began >= 0.5 + 1 + 2 + 4, "it did not pause after the last four failures"
    worker.says("in a row.*slows down")
    worker.says("recovered")
    before = len(worker.output())
    scenario.send(*(f"more{number}.fail" for number in range(10)))
    worker.says("slows down", after=before)
    worker.stop()


def test_rejections_and_retries_slow_nobody_down(scenario):
    scenario.rules(attempts=3)
    scenario.send(*numbered(7, ".fail"), *(f"dog{number}.reject" for number in range(9)))
    worker = scenario.start()
    scenario.until("16 failed images", lambda: scenario.cluster.page(scenario.pool)["pool"]["failed"] == 16)
    worker.stop()
    assert "slows down" not in worker.output()


def test_broken_worker_fails_no_image_beside_a_busy_healthy_one(scenario):
    scenario.rules(attempts=2)
    scenario.send("slow.wait")
    scenario.start()
    scenario.begun("slow")
    scenario.send(*numbered(20))
    broken = scenario.start(always=".fail")
    broken.says("slows down")
    pause(2)
    scenario.release("slow")
    scenario.done(*numbered(20))
    equal({call.attempt for call in scenario.calls() if call.pid == broken.pid}, {1})


# The image's failures.

TRACEBACK = {"fail": "in conclude.*ValueError: no model", "ramble": "in conclude.*ValueError: é", "panic": "CancelledError", "number": "int"}
REASONS = {
    "command": {"fail": "no model.*exit status: 3", "ramble": "é.*exit status: 3", "panic": "signal: 9"},
    "rust": {"fail": "no model", "ramble": "é", "panic": "panicked: out of bounds"},
    "python": TRACEBACK,
    "asyncio": TRACEBACK,
    "typescript": {"fail": "handle.*RangeError: no model", "ramble": "handle.*RangeError: é", "panic": "null", "number": "number"},
}


def test_every_end_of_a_handler_costs_an_attempt_and_has_its_reason(scenario):
    reasons = {**REASONS[scenario.kind], "empty": "empty|nothing", "huge": "large|1048576"}
    scenario.rules(attempts=2)
    scenario.send(*(f"bad-{step}.{step}" for step in reasons), "dog.reject", "flaky.once.fail", "good")
    worker = scenario.start(worker="gpu 1&é")
    scenario.done("flaky", "good")
    # The images of the batch that panics are tried again.
    first = [1, 1] if scenario.batch else [1]
    for step, pattern in reasons.items():
        reason = scenario.failed(f"bad-{step}")
        matches(reason, rf"({pattern}).* \(worker gpu 1&é\)$")
        assert len(reason.encode()) <= 512, reason
        assert scenario.attempts(f"bad-{step}") in ([1, 2], [*first, 2])
        worker.says(f"bad-{step}")
    matches(scenario.failed("dog"), "not a cat$")
    assert scenario.attempts("dog") in ([1], first)
    worker.says("attempt[ =]2")
    worker.says("no model")
    if scenario.kind != "command":  # It has only one pool.
        worker.says(scenario.pool)
    worker.stop()


def test_worker_is_named_after_its_host_and_process(scenario):
    scenario.send("bad.fail")
    assert scenario.start(worker="x" * 65).exit_code() > 0
    scenario.untouched("bad")
    worker = scenario.start()
    matches(scenario.failed("bad"), rf"\(worker {re.escape(socket.gethostname()[:40])}\S*:{worker.pid}\)$")


@pytest.mark.workers(["command"])
def test_image_that_does_not_fit_holds_up_no_other(scenario):
    scenario.send("large", content=bytes(900_000))
    # A limit on the size of files stands in for a small disk, which only root could mount.
    scenario.start(wrapper=["sh", "-c", 'trap "" XFSZ; ulimit -f 256; exec "$@"', "sh"])
    matches(scenario.failed("large"), "TMPDIR")
    scenario.works("good")


@pytest.mark.workers(PYTHON)
def test_system_exit_costs_an_attempt_and_ctrl_c_none(scenario):
    scenario.send_alone("bad.exit", "left.hang")
    equal(scenario.start().exit_code(), 3)
    matches(scenario.failed("bad"), "SystemExit")
    worker = scenario.start()
    scenario.begun("left")
    worker.send_signal(signal.SIGINT)
    equal(worker.exit_code(), -signal.SIGINT)
    scenario.untouched("left")


# Keys, stops and lasting errors.


@pytest.mark.workers(needs_keys=True)
def test_worker_takes_up_new_keys(scenario):
    worker = scenario.start(jobs=3, patience=CALL_TIMEOUT)
    scenario.works("first")
    scenario.rotate_key()
    pause(2)
    scenario.works("rotated")
    scenario.send("kept.wait", "unread.lazy.wait")
    scenario.begun("kept", "unread")
    scenario.revoke_key()
    pause(2)
    scenario.release("kept", "unread")
    pause(CALL_TIMEOUT)
    scenario.key.unlink()
    pause(CALL_TIMEOUT)
    scenario.replace_key()
    scenario.done("kept", "unread")
    equal(scenario.attempts("kept"), [1])
    worker.stop()


@pytest.mark.workers(needs_keys=True)
def test_receiver_takes_up_new_keys(scenario):
    scenario.allow("--receive", scenario.receiver)
    receiver = scenario.start_receiver(patience=CALL_TIMEOUT)
    scenario.receives("first")
    scenario.rotate_key()
    pause(2)
    scenario.receives("rotated")
    scenario.revoke_key()
    pause(CALL_TIMEOUT)
    scenario.key.unlink()
    pause(CALL_TIMEOUT)
    scenario.replace_key()
    scenario.receives("replaced")
    receiver.stop()


@pytest.mark.workers(needs_keys=True)
def test_refused_key_is_an_error_at_the_start(scenario):
    scenario.allow("--receive", "*", "--send-to", "*")
    scenario.revoke_key()
    for process in (scenario.start(), scenario.start_receiver()):
        assert process.exit_code() > 0
        process.says("revoked")


@pytest.mark.workers(("command",), needs_keys=True)
def test_outputs_need_only_the_right_to_send(scenario):
    scenario.send("frame")
    command = ["work", scenario.pool, "--outputs-to", scenario.receiver, "--", "sh", "-c", "echo crop >$HELIO_OUTPUTS/crop"]
    equal(scenario.spawn([scenario.cluster.helio, *command]).exit_code(), 0)
    equal(scenario.results(), ["crop"])


@pytest.mark.workers(("command",), needs_keys=True)
def test_wrong_receiver_of_outputs_ends_the_worker_and_costs_no_attempt(scenario):
    scenario.allow("--receive", scenario.pool, "--send-to", "galery", "--send-to", "galery@east")
    scenario.send("frame")
    for receiver in ("galery", "galery@east", scenario.receiver):
        command = ["work", scenario.pool, "--outputs-to", receiver, "--", "sh", "-c", "echo crop >$HELIO_OUTPUTS/crop"]
        assert scenario.spawn([scenario.cluster.helio, *command]).exit_code() > 0, receiver
        equal(scenario.work()["frame"]["attempts"], 0)


def test_stop_lets_running_jobs_finish(scenario):
    scenario.send_alone("a.wait", "b.lazy.wait")
    worker = scenario.start(jobs=2)
    scenario.begun("a", "b")
    scenario.send("left")  # Only now: a worker at another node might have got it first.
    worker.send_signal(signal.SIGTERM)
    pause(3)
    scenario.release("a", "b")
    equal(worker.exit_code(), 0)
    scenario.done("a", "b")
    scenario.untouched("left")


@pytest.mark.workers(MODULES)
def test_stop_lets_a_receiver_finish_its_image(scenario):
    scenario.allow("--receive", scenario.receiver)
    scenario.send("a.wait", "left", to=scenario.receiver)
    receiver = scenario.start_receiver()
    scenario.begun("a")
    receiver.send_signal(signal.SIGTERM)
    pause(3)
    scenario.release("a")
    equal(receiver.exit_code(), 0)
    equal(scenario.received(), ["a.wait"])
    equal(scenario.results(), ["left"])


def test_pool_that_is_registered_anew_ends_the_worker(scenario):
    scenario.send("old.wait")
    worker = scenario.start()
    scenario.begun("old")
    scenario.cluster.run("unregister", scenario.pool, "--yes")
    scenario.rules(attempts=1)
    scenario.send("new")
    scenario.release("old")
    assert worker.exit_code() > 0
    scenario.untouched("new")
    equal(scenario.results(), [])


def test_unknown_receiver_ends_the_worker_and_costs_no_attempt(scenario):
    scenario.send("left.wait")
    worker = scenario.start()
    scenario.begun("left")
    scenario.cluster.run("unregister", scenario.receiver, "--yes")
    scenario.release("left")
    assert worker.exit_code() > 0
    worker.says(scenario.receiver)
    scenario.untouched("left")


# Results, files and secrets.


@pytest.mark.workers(needs_keys=True)
def test_result_has_the_details_of_its_image_and_the_sender_of_the_key(scenario):
    scenario.start()
    scenario.works("cat")
    [result] = scenario.cluster.images(scenario.receiver)
    equal(result["from"], scenario.client)
    equal(sorted(result["labels"]), ["input", "line"])
    equal(scenario.cluster.request("GET", f"inboxes/{scenario.receiver}/1"), b"seen cat")


def test_result_is_named_and_labelled_and_its_crops_wait_for_room(scenario):
    """Outputs wait for space, and are accepted before the result, which waits for them."""
    scenario.limit_results(1)
    scenario.send("bad.crops.mislabel", "cat.label.rename.crops")
    scenario.start()
    matches(scenario.failed("bad"), "label")
    scenario.until("the first crop", scenario.results)
    scenario.limit_results(3)
    scenario.until("the result", lambda: "cat" not in scenario.work())
    *crops, result = scenario.cluster.images(scenario.receiver)
    equal(sorted(crop["name"] for crop in crops), ["cat.label.rename-1.crops", "cat.label.rename-2.crops"])
    equal([result["name"], result["content_type"], result["origin"]], ["cat.json", "application/json", "camera"])
    equal(result["labels"], {"input": crops[0]["labels"]["input"], "line": "4", "ok": "true", "score": "0.9"})


def test_route_sorts_a_passed_image_and_a_second_attempt_repeats_no_crop(scenario):
    """Rules see the worker's labels, and route each output by its own. A refused result fails the attempt, and the next
    attempt repeats no output that is the same.
    """
    route = f"sorted-{scenario.pool}"
    name = "cat.pass.label.crops"
    scenario.cluster.run("route", "add", route, "--label", "kind=crop", "--to", scenario.receiver)
    scenario.allow("--receive", scenario.pool, "--send-to", route)
    scenario.send(name)
    scenario.start(results=route, pass_on=1)
    matches(scenario.failed("cat"), "cannot be routed")
    equal(len(scenario.results()), 2)
    scenario.cluster.run("route", "add", route, "--label", "score=0.9", "--to", scenario.receiver)
    scenario.cluster.run("retry", scenario.pool, "--all")
    scenario.until("the result", lambda: not scenario.work())
    images = scenario.cluster.images(scenario.receiver)
    equal(sorted((image["origin"], image["labels"].get("output", "")) for image in images), [("camera", number) for number in ("", "1", "2")])
    equal(scenario.cluster.request("GET", f"inboxes/{scenario.receiver}/3"), name.encode())


def test_second_attempt_loses_no_crop_that_differs(scenario):
    """A later attempt skips only those outputs that are the same as before."""
    route = f"sorted-{scenario.pool}"
    scenario.cluster.run("route", "add", route, "--label", "kind=crop", "--to", scenario.receiver)
    scenario.allow("--receive", scenario.pool, "--send-to", route)
    scenario.cluster.run("register", scenario.pool, "--pool", "--attempts", "2")
    scenario.send("cat.crops.vary")
    scenario.start(results=route)
    matches(scenario.failed("cat"), "cannot be routed")
    places = [image["place"] for image in scenario.cluster.images(scenario.receiver)]
    crops = [scenario.cluster.request("GET", f"inboxes/{scenario.receiver}/{place}") for place in places]
    equal(sorted(crops), [b"crop %d of attempt %d" % (number, attempt) for number in (1, 2) for attempt in (1, 2)])


@pytest.mark.workers(MODULES, needs_keys=True)
def test_result_comes_from_the_pool_if_the_key_allows_that(scenario):
    scenario.allow(*scenario.rights, "--send-as", "*")
    scenario.start()
    scenario.works("cat")
    equal(scenario.cluster.images(scenario.receiver)[0]["from"], scenario.pool)


def test_files_are_private_and_nothing_outlives_a_kill(scenario):
    temporary = scenario.folder / "tmp"
    scenario.send("stuck.hang")
    worker = scenario.start(wrapper=["sh", "-c", 'umask 0; exec "$@"', "sh"])
    scenario.begun("stuck")
    assert scenario.kind != "command" or list(temporary.iterdir())
    equal([path for path in temporary.iterdir() if path.stat().st_mode & 0o077], [])
    worker.kill()
    scenario.until("the end of all its processes", lambda: not worker.session())
    worker = scenario.start()
    scenario.works("good")
    worker.stop()
    scenario.until("an empty TMPDIR", lambda: not list(temporary.iterdir()))


@pytest.mark.workers(["command"])
def test_command_ends_with_a_worker_that_is_killed_while_it_starts_it(scenario):
    for number in range(5):
        scenario.send(f"first-{number}")
        command = ["sh", "-c", "kill -9 $PPID; sleep 3600"]
        worker = scenario.spawn([scenario.cluster.helio, "work", scenario.pool, "--prefetch=0", "--", *command])
        equal(worker.exit_code(), -signal.SIGKILL)
        scenario.until("the end of all its processes", lambda worker=worker: not worker.session())


@pytest.mark.workers(NATIVE)
def test_details_of_a_sealed_image_are_revealed_only_on_request(scenario):
    key = scenario.folder / "seal-key"
    scenario.cluster.run("register", scenario.pool, "--pool", "--seal", "--seal-key", key)
    files = [scenario.folder / name for name in ("patient.fail", "patient")]
    for file in files:
        file.write_text("x-ray")
    for count, settings in enumerate([{}, {"reveal": 1}], 1):
        scenario.cluster.run("send", *files, "--to", scenario.pool, "--label", "diagnosis=fracture")
        worker = scenario.start(seal_key=key, **settings)
        scenario.until("the result", lambda count=count: len(scenario.results()) == count)
        worker.says("no model")  # A pool has no order, so this may follow the result.
        worker.stop()
        equal(scenario.cluster.request("GET", f"inboxes/{scenario.receiver}/{count}"), b"seen x-ray")
        known = str(scenario.cluster.images(scenario.pool) + scenario.cluster.images(scenario.receiver))
        equal([secret in known for secret in ("patient", "fracture", "no model")], [bool(settings)] * 3)


# Pipelines. A few quick images make a worker lease several at once.


def send_amid(scenario, name):
    """Returns the tags of the quick images before and after this one."""
    tag = name.split(".")[0]
    before = numbered(8, f"-before-{tag}")
    after = numbered(6, f"-after-{tag}")
    scenario.send(*before, name, *after)
    return before, after


def outside_the_call(scenario, tag, tags):
    return [other for other in tags if not any(tag in batch and other in batch for batch in scenario.batches())]


def test_crash_in_a_pipeline_charges_no_neighbour(scenario):
    scenario.rules(lease_ms=SHORT_MS)
    before, after = send_amid(scenario, "poison.wait.crash")
    scenario.release("poison")
    equal(scenario.start().exit_code(), -signal.SIGKILL)
    (scenario.folder / "go-poison").unlink()
    scenario.start(jobs=2)
    scenario.done(*before, *after)
    equal({call.attempt for call in scenario.calls()}, {1})


def test_slow_job_in_a_pipeline_holds_up_no_image_and_no_result(scenario):
    # On a busy machine a worker may find its handler too slow to lease ahead.
    for tag in numbered(5):
        before, after = send_amid(scenario, f"{tag}.wait")
        worker = scenario.start()
        scenario.begun(tag)
        scenario.done(*outside_the_call(scenario, tag, before))
        others = outside_the_call(scenario, tag, after)
        scenario.until("their return", lambda others=others: len(scenario.work()) - scenario.leased() == len(others))
        was_ahead = any("work" in image for image in scenario.cluster.images(scenario.pool) if image["name"] in after)
        scenario.release(tag)
        scenario.done(tag, *before, *after)
        equal(len(scenario.calls()), len(scenario.results()))
        if was_ahead or scenario.batch:
            return
        worker.stop()
    raise AssertionError("it never leased ahead")


def test_stop_in_a_pipeline_commits_results_and_gives_back_the_rest(scenario):
    _, after = send_amid(scenario, "last.wait")
    worker = scenario.start()
    scenario.begun("last")
    worker.send_signal(signal.SIGTERM)
    pause(0.5)
    scenario.release("last")
    equal(worker.exit_code(), 0)
    equal(scenario.results(), [call.tag for call in scenario.calls()])
    for tag in set(after) - set(scenario.results()):
        scenario.untouched(tag)


def test_full_receiver_halts_a_pipeline_and_keeps_its_order(scenario):
    tags = numbered(36)
    scenario.limit_results(4)
    scenario.send(*tags)
    worker = scenario.start(prefetch=3, **({"batch": 3} if scenario.batch else {}))
    worker.says("full")
    scenario.limit_results(8)
    scenario.until("eight results", lambda: len(scenario.results()) >= 8)
    pause(1)
    worker.stop()
    called = [call.tag for call in scenario.calls()]
    equal(len(called), len(set(called)))
    assert len(called) < len(tags), "the handler went on"
    # Results that are under way together may exceed the limit. The calls have the pool's order only in an ordered pool: a worker
    # that is held up gives back what it has leased ahead, and may get later images first.
    equal(scenario.results(), called[: len(scenario.results())])
    equal({(work["attempts"], work["stage"] in ("leased", "failed")) for work in scenario.work().values()}, {(0, False)})


# Batch handlers.


@pytest.mark.workers(BATCHING)
def test_batches_are_full_unless_the_longest_wait_is_over(scenario):
    tags = numbered(7)
    scenario.send("slow.wait", *tags)
    scenario.start(batch=4, batch_wait_ms=4000)
    scenario.begun("slow")
    pause(1.5)
    scenario.release("slow")
    scenario.done("slow", *tags)
    equal(scenario.batches(), [["slow", *tags[:3]], tags[3:]])
    began = time.monotonic()
    scenario.send("a")
    pause(0.2)
    scenario.send("b")
    was_in_time = time.monotonic() - began < 2
    scenario.done("a", "b")
    assert scenario.batches()[-1] == ["a", "b"] or not was_in_time, scenario.batches()


@pytest.mark.workers(BATCHING)
def test_failing_batch_is_tried_image_by_image(scenario):
    scenario.send("a", "odd.panic", "b", "c", "lost.short", "d", "dog.reject", "bad.fail", "e")
    worker = scenario.start(batch=3, batch_wait_ms=2000, prefetch=0)
    scenario.done(*"abcde")
    matches(scenario.failed("odd"), REASONS[scenario.kind]["panic"])
    scenario.failed("lost")
    matches(scenario.failed("dog"), "not a cat$")
    matches(scenario.failed("bad"), "no model")
    # Images that wait behind a slow commit go back to the pool, so a later batch can pass them.
    equal(sorted(map(" ".join, scenario.batches())), sorted(["a odd b", "a", "odd", "b", "c lost d", "c", "lost", "d", "dog bad e"]))
    worker.says("alone|image by image|one by one")


@pytest.mark.workers(BATCHING)
def test_hung_batch_charges_nobody(scenario):
    scenario.rules(attempt_time_ms=SHORT_MS)
    scenario.send("good", "stuck.hang")
    scenario.start(batch=2, batch_wait_ms=2000).says("time for an attempt")
    if scenario.kind in BLOCKING:
        scenario.start(batch=2)
    scenario.done("good")
    scenario.until("calls with one image", lambda: scenario.batches() == [["good", "stuck"], ["good"], ["stuck"]])
