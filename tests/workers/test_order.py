"""Pools that are ordered by a key, and receivers that stand by. An image's key is the first letter of its name."""

import json
import signal
import threading
import time

import pytest

from harness.checks import equal, pause
from workers.scenario import BATCHING, KINDS, MIXED, MODULES, numbered

LEASE_MS = 6000
#: What the manual states for a takeover, and what a machine with many scenarios may add.
AFTER_END_SECONDS, AFTER_SILENCE_SECONDS, SLACK_SECONDS = 6, 16, 6


def order(scenario, by="camera", **rules):
    scenario.cluster.run("unregister", scenario.pool, "--yes")
    scenario.rules(**{"order_by": by, "attempts": 1, "retry_after_ms": 100, "lease_ms": 60_000, **rules})


def send(scenario, *names):
    for name in names:
        query = {"from": "camera", "to": scenario.pool, "name": name, "label": f"camera={name[0]}"}
        scenario.cluster.request("POST", "images", name.encode(), **query)


def frames(key, count):
    return [f"{key}{number}" for number in range(count)]


def turns(scenario):
    """For each result, in the order of acceptance: its tag, its key, whether it began that, and the worker's process."""
    found = []
    for image in scenario.cluster.images(scenario.receiver):
        key, begins, pid = image["labels"].get("turn", ",,0").split(",")
        found.append((image["name"].split(".")[0], key, begins == "1", int(pid)))
    return found


def results_of(scenario, key):
    return [tag for tag in scenario.results() if tag[0] == key]


def standbys(scenario):
    """The processes that stand by."""
    lines = scenario.cluster.run("list", scenario.receiver, "--json").splitlines()
    [inbox] = [json.loads(line) for line in lines if f'"{scenario.receiver}"' in line]
    return [int(name.rsplit(":")[-1].split("#")[0]) for name in inbox["standbys"]]


def beginnings(scenario):
    return sorted(tag for tag, _, begins, _ in turns(scenario) if begins)


@pytest.mark.workers((MIXED,), has_own_cluster=True, nodes=3)
def test_fifty_cameras_keep_their_order_through_kills_of_workers_and_leaders(scenario):
    order(scenario, "origin", attempts=100, lease_ms=LEASE_MS)
    cluster = scenario.cluster
    cameras = [f"camera-{number}" for number in range(50)]
    counts = dict.fromkeys(cameras, 0)
    is_over = threading.Event()

    def film():
        while not is_over.wait(0.2):
            for camera in cameras:
                cluster.request("POST", "images", b"frame", **{"from": camera, "to": scenario.pool, "name": f"{camera}_{counts[camera]}"})
                counts[camera] += 1

    def start(kind):
        return scenario.start(kind, always=".turn", **({"batch": 8} if kind == "asyncio" else {}))

    workers = {kind: start(kind) for kind in KINDS}
    filming = threading.Thread(target=film)
    filming.start()
    try:
        for number, kind in enumerate(KINDS):
            victim = workers[kind]
            calls = len(scenario.calls())
            scenario.until(f"work for {kind}", lambda pid=victim.pid, calls=calls: any(call.pid == pid for call in scenario.calls()[calls:]))
            victim.kill()
            workers[kind] = start(kind)
            if number % 2:
                leader = scenario.until("a leader", lambda: json.loads(cluster.attempt("status", "--json").stdout)["leader"])
                cluster.stop([leader], signal.SIGKILL)
                pause(3)
                cluster.start_node(leader)
    finally:
        is_over.set()
        filming.join()
    scenario.until("an empty pool", lambda: not cluster.page(scenario.pool)["images"])

    found = turns(scenario)
    assert len({pid for *_, pid in found}) > 3
    for camera in cameras:
        own = [turn for turn in found if turn[1] == camera]
        equal([tag for tag, *_ in own], [f"{camera}_{number}" for number in range(counts[camera])])
        for before, (tag, _, begins, pid) in zip([None, *own], own):
            assert begins or before and before[3] == pid, f"{tag} came to a worker that was not told"


def test_worker_that_has_lost_its_key_cannot_finish_out_of_turn(scenario):
    order(scenario, attempts=2, lease_ms=LEASE_MS)
    send(scenario, "a0.wait", "a1")
    scenario.keep_apart(2)
    frozen = scenario.start(always=".turn")
    scenario.begun("a0")
    frozen.send_signal(signal.SIGSTOP)
    scenario.rules(lease_ms=60_000)
    heir = scenario.start(always=".turn")
    scenario.until("a second attempt", lambda: scenario.attempts("a0") == [1, 2])
    heir.send_signal(signal.SIGSTOP)
    scenario.release("a0")
    frozen.send_signal(signal.SIGCONT)
    pause(3)
    equal(scenario.results(), [])
    heir.send_signal(signal.SIGCONT)
    scenario.done("a0", "a1")
    equal(turns(scenario)[0], ("a0", "a", True, heir.pid))
    equal(scenario.results(), ["a0", "a1"])


def test_retry_waits_at_the_head_of_its_key_and_a_failed_image_is_set_aside(scenario):
    order(scenario, attempts=2, retry_after_ms=1000)
    send(scenario, *frames("a", 3), "a3.once.fail", "a4", "a5.reject", "a6", "a7", *frames("b", 8))
    scenario.start(always=".turn")
    scenario.done("a7", "b7")
    equal(results_of(scenario, "a"), ["a0", "a1", "a2", "a3", "a4", "a6", "a7"])
    equal(results_of(scenario, "b"), frames("b", 8))
    equal(list(scenario.work()), ["a5"])
    assert {"a0", "a6", "b0"} <= set(beginnings(scenario))


def test_key_stays_with_its_worker(scenario):
    order(scenario)
    send(scenario, *(f"{key}{number}" for number in range(20) for key in "abc"))
    scenario.start(always=".turn", prefetch=16)
    scenario.done("a19", "b19", "c19")
    send(scenario, "a20")
    scenario.done("a20")
    equal([(tag, key) for tag, key, *_ in turns(scenario) if tag[0] == "a"], [(tag, "a") for tag in frames("a", 21)])
    equal(beginnings(scenario), ["a0", "b0", "c0"])


def test_stuck_key_holds_up_no_other(scenario):
    order(scenario)
    send(scenario, "a0.wait", "a1", *frames("b", 3))
    scenario.keep_apart(5)
    scenario.start(jobs=2)
    scenario.done(*frames("b", 3))
    equal(scenario.calls("a1"), [])
    scenario.release("a0")
    scenario.done("a0", "a1")
    equal(results_of(scenario, "a"), ["a0", "a1"])


def test_failed_image_stops_its_key_until_it_is_dropped(scenario):
    order(scenario, stops_key="true")
    send(scenario, "a0", "a1.reject", "a2", *frames("b", 3))
    scenario.start()
    scenario.failed("a1")
    scenario.done("a0", *frames("b", 3))
    status = scenario.cluster.page(scenario.pool)["pool"]["order"]
    equal((status["stopped_keys"], status["stopped_images"], status["stopped_at"]), (1, 1, [2]))
    scenario.cluster.run("drop", scenario.pool, "2", "--yes")
    scenario.done("a2")


@pytest.mark.workers(BATCHING)
def test_batch_has_several_images_of_a_key_in_their_order(scenario):
    order(scenario, attempts=2)
    send(scenario, *frames("a", 5), "a5.once.fail", "a6", "a7")
    scenario.start(batch=8)
    scenario.done("a7")
    equal(scenario.batches()[0], frames("a", 8))
    equal(scenario.results(), frames("a", 8))


def test_full_receiver_keeps_the_order_of_a_key(scenario):
    order(scenario)
    scenario.limit_results(4)
    send(scenario, *frames("a", 16))
    worker = scenario.start(prefetch=3)
    worker.says("full")
    scenario.limit_results(16)
    scenario.done(*frames("a", 16))
    equal(scenario.results(), frames("a", 16))


@pytest.mark.workers(("command", *MODULES))
def test_standby_takes_over_after_an_end_and_after_silence(scenario):
    scenario.allow("--receive", scenario.receiver)

    def takes_over(name, seconds):
        began = time.monotonic()
        scenario.until("the standby's turn", lambda: not standbys(scenario))
        assert time.monotonic() - began < seconds + SLACK_SECONDS
        scenario.receives(name)

    first = scenario.start_receiver(standby="first")
    scenario.receives("image0")
    second = scenario.start_receiver(standby="second")
    scenario.until("one that stands by", lambda: len(standbys(scenario)) == 1)
    pause(AFTER_END_SECONDS + 2)
    equal(standbys(scenario), [second.pid])
    first.kill()
    takes_over("image1", AFTER_END_SECONDS)

    scenario.start_receiver(standby="third")
    scenario.until("one that stands by", lambda: len(standbys(scenario)) == 1)
    second.send_signal(signal.SIGSTOP)
    takes_over("image2", AFTER_SILENCE_SECONDS)
    second.send_signal(signal.SIGCONT)
    scenario.until("one of the two stands by again", lambda: len(standbys(scenario)) == 1)
    scenario.receives("image3")
    equal(scenario.received(), numbered(4))


@pytest.mark.workers(MODULES, has_own_cluster=True, nodes=3)
def test_standby_replaces_a_receiver_that_froze_before_the_leader_changed_and_keeps_the_inbox(scenario):
    scenario.allow("--receive", scenario.receiver)
    cluster = scenario.cluster
    leader = json.loads(cluster.run("status", "--json"))["leader"]
    first = scenario.start_receiver(standby="first", addresses=cluster.urls[leader % 3])
    scenario.receives("image0")
    scenario.start_receiver(standby="second")
    scenario.until("one that stands by", lambda: standbys(scenario))
    first.send_signal(signal.SIGSTOP)
    cluster.stop([leader], signal.SIGKILL)
    cluster.start_node(leader)
    scenario.receives("image1")
    first.send_signal(signal.SIGCONT)
    scenario.until("the thawed one stands by", lambda: standbys(scenario) == [first.pid])
    scenario.receives("image2")
    equal(scenario.received(), numbered(3))


@pytest.mark.workers(("command",))
def test_standby_checks_its_directory_at_once_and_waits_for_a_shared_one(scenario):
    scenario.allow("--receive", scenario.receiver)
    (scenario.folder / "received/file").touch()
    equal(scenario.start_receiver(standby="file").exit_code(), 10)
    first = scenario.start_receiver(standby="shared")
    scenario.receives("image0")
    first.send_signal(signal.SIGSTOP)
    scenario.start_receiver(standby="shared").says("another receiver still locks")
    first.kill()
    scenario.receives("image1")
