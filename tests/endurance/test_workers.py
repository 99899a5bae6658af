"""10,000 images on three nodes, with a healthy, a broken and a hanging worker of each kind, through all that is nobody's failure."""

import time
from collections import Counter

import pytest

from harness.checks import TIMEOUT, equal, pause
from harness.cluster import Cluster
from shape import chosen
from workers.installation import install
from workers.scenario import BATCHING, KINDS, Scenario

IMAGES = 10_000
OUTAGE_SECONDS = 120
#: Longer than an attempt may take.
FULL_SECONDS = 45
ATTEMPT_MS = 30_000
PHASE_TIMEOUT = 10 * TIMEOUT


@pytest.fixture
def long_scenario(request, helio, folder):
    install(folder, helio, kinds_of(request.config))
    (folder / "0").mkdir()
    # The test replaces keys, and the whole of a replicated cluster goes away.
    with Cluster(helio, folder / "cluster", chosen().pinned(keys=True, nodes=3)) as cluster:
        with Scenario(cluster, folder / "0", None, request.config.option.batch) as scenario:
            yield scenario


def kinds_of(config):
    return BATCHING if config.option.batch else KINDS


def test_no_good_image_fails(long_scenario, pytestconfig):
    scenario = long_scenario
    kinds = kinds_of(pytestconfig)
    cluster = scenario.cluster
    began = time.monotonic()

    def reach(count, event):
        def is_reached():
            failed = cluster.page(scenario.pool, limit=1)["pool"]["failed"]
            assert not failed, [work for work in scenario.work().values() if work["stage"] == "failed"][:10]
            return cluster.page(scenario.receiver, limit=1)["waiting"] >= count

        scenario.until(f"{count} results", is_reached, timeout=PHASE_TIMEOUT)
        print(f"{time.monotonic() - began:4.0f} s, {cluster.page(scenario.receiver, limit=1)['waiting']} results: {event}", flush=True)

    scenario.rules(attempts=0, retry_after_ms=0, lease_ms=0, attempt_time_ms=ATTEMPT_MS)
    scenario.limit_results(IMAGES * 4 // 10)
    names = [f"image{number:05}" for number in range(IMAGES)]
    images = scenario.folder / "pictures"
    images.mkdir()
    for name in names:
        (images / name).write_text(name * 400)
    cluster.run("send", images, "--to", scenario.pool)
    workers = {
        (health, kind): scenario.start(kind, always=steps, jobs=2)
        for health, steps in {"healthy": "", "broken": ".fail", "hanging": ".hang"}.items()
        for kind in kinds
    }

    reach(IMAGES * 2 // 10, "the key is rotated")
    scenario.rotate_key()
    reach(IMAGES * 4 // 10, f"the receiver is full for {FULL_SECONDS} s")
    pause(FULL_SECONDS)
    scenario.limit_results(0)
    reach(IMAGES * 6 // 10, f"all nodes are killed, and stay away for {OUTAGE_SECONDS} s")
    cluster.kill()
    pause(OUTAGE_SECONDS)
    cluster.start()
    reach(IMAGES * 7 // 10, "the key is revoked, and replaced 5 s later")
    scenario.revoke_key()
    pause(5)
    earlier = len(scenario.calls())
    scenario.replace_key()
    reach(IMAGES, "done")

    calls = scenario.calls()
    for (health, kind), worker in workers.items():
        print(f"{health} {kind}: {sum(call.pid == worker.pid for call in calls)} calls")
    print("calls by attempt:", dict(sorted(Counter(call.attempt for call in calls).items())))
    for kind in kinds:
        healthy = workers["healthy", kind]
        assert any(call.pid == healthy.pid for call in calls[earlier:]), f"the {kind} worker did not resume"
        healthy.says("full")
        healthy.stop()
        workers["broken", kind].says("slows down")
        workers["hanging", kind].says("time for an attempt")
    equal(scenario.work(), {})
    assert sorted(scenario.results()) == names, "not every image has exactly one result"
    cluster.run("inbox", scenario.receiver, "--out", scenario.folder / "received", "--keep-paths")
    equal([name for name in names if (scenario.folder / "received" / name).read_text() != "seen " + name * 400], [])
