"""10,000 images on three nodes, with a healthy, a broken and a hanging worker of each kind, through all that is nobody's failure."""

import time
from collections import Counter

from harness.checks import equal, pause

IMAGES = 10_000
OUTAGE_SECONDS = 120
#: Longer than an attempt may take.
FULL_SECONDS = 45
ATTEMPT_MS = 30_000
PHASE_TIMEOUT = 900


def no_good_image_fails(stage, kinds):
    cluster = stage.cluster
    began = time.monotonic()

    def reach(count, event):
        def is_reached():
            failed = cluster.page(stage.pool, limit=1)["pool"]["failed"]
            assert not failed, [work for work in stage.work().values() if work["stage"] == "failed"][:10]
            return cluster.page(stage.receiver, limit=1)["waiting"] >= count

        stage.until(f"{count} results", is_reached, timeout=PHASE_TIMEOUT)
        print(f"{time.monotonic() - began:4.0f} s, {cluster.page(stage.receiver, limit=1)['waiting']} results: {event}", flush=True)

    stage.rules(attempts=0, retry_after_ms=0, lease_ms=0, attempt_time_ms=ATTEMPT_MS)
    stage.limit_results(IMAGES * 4 // 10)
    names = [f"image{number:05}" for number in range(IMAGES)]
    pictures = stage.folder / "pictures"
    pictures.mkdir()
    for name in names:
        (pictures / name).write_text(name * 400)
    cluster.run("send", pictures, "--to", stage.pool)
    workers = {
        (health, kind): stage.start(kind, always=steps, jobs=2)
        for health, steps in {"healthy": "", "broken": ".fail", "hanging": ".hang"}.items()
        for kind in kinds
    }

    reach(IMAGES * 2 // 10, "the key is rotated")
    stage.rotate_key()
    reach(IMAGES * 4 // 10, f"the receiver is full for {FULL_SECONDS} s")
    pause(FULL_SECONDS)
    stage.limit_results(0)
    reach(IMAGES * 6 // 10, f"all nodes are killed, and stay away for {OUTAGE_SECONDS} s")
    cluster.kill()
    pause(OUTAGE_SECONDS)
    cluster.start()
    reach(IMAGES * 7 // 10, "the key is revoked, and replaced 5 s later")
    stage.revoke_key()
    pause(5)
    earlier = len(stage.calls())
    stage.replace_key()
    reach(IMAGES, "done")

    calls = stage.calls()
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
    equal(stage.work(), {})
    assert sorted(stage.results()) == names, "not every image has exactly one result"
    cluster.run("inbox", stage.receiver, "--out", stage.folder / "received", "--keep-paths")
    equal([name for name in names if (stage.folder / "received" / name).read_text() != "seen " + name * 400], [])
