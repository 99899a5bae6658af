"""No image fails or is lost while the store, archivers and nodes do."""

import contextlib
import signal
import socket
import time
from collections import Counter

import pytest

from archive.system import ARCHIVE, DETAILS, same
from harness.checks import equal, pause, until
from harness.relay import Relay

IMAGES = 20_000
DAY_MS = 86_400_000
HELD_UP = "The images wait in the pool"


class LossyRelay(Relay):
    """The store carries out every request. If that begins with `losing`, the connection is cut in place of the answer."""

    def __init__(self, url):
        super().__init__(url)
        self.losing = None
        self.lost = Counter()
        self._doomed = {}

    def _copy(self, source, target, direction):
        with contextlib.suppress(OSError):
            while piece := source.recv(64 << 10):
                if source in self._doomed:
                    self.lost[self._doomed[source]] += 1
                    break
                if (start := self.losing) and piece.startswith(start):
                    self._doomed[target] = start
                target.sendall(piece)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)


def drain(system, left=0):
    """Waits for as long as the pool shrinks."""
    while (before := system.waiting()) > left:
        until(f"fewer than {before} images in the pool", lambda: system.waiting() < before)


@pytest.mark.every_store
def test_frozen_store_fails_no_image(system):
    """For longer than a request and a lease last. One lost attempt would fail an image."""
    system.start_cluster()
    system.run("archive", "--create", ARCHIVE)
    sent = system.fill(2000, "--attempts=1")
    archiver = system.archiver("--timeout=5", "--metrics-file=metrics.prom")
    drain(system, len(sent) - 1)
    system.store.send_signal(signal.SIGSTOP)
    archiver.says(HELD_UP)
    late = system.archiver("--timeout=5")
    pause(20)
    late.says(HELD_UP)
    assert system.waiting() > 0
    metrics = (system.folder / "metrics.prom").read_text().splitlines()
    equal([float(line.split()[-1]) for line in metrics if line.startswith("heliograph_archive_held_up")], [1])
    system.store.send_signal(signal.SIGCONT)
    drain(system)
    for process in (archiver, late):
        process.says("works again")
        process.stop()
    system.check_archive(sent)


@pytest.mark.every_store
def test_lost_answers_lose_no_image(system):
    system.start_cluster()
    sent = system.fill(50, "--attempts=1")
    with LossyRelay(system.environment["AWS_ENDPOINT_URL"]) as relay:
        relay.losing = b"PUT /plant/images/archive.json"
        system.run("archive", "--create", ARCHIVE, "--timeout=5", code=4, AWS_ENDPOINT_URL=relay.url)
        assert relay.lost[relay.losing]
        system.run("archive", "--create", ARCHIVE)
        for name in (b"index/", b"images/"):
            relay.losing = b"PUT /plant/images/" + name
            # Without --follow it gives up.
            system.run("archive", "records", "--to", ARCHIVE, "--timeout=5", code=4, AWS_ENDPOINT_URL=relay.url)
            assert relay.lost[relay.losing], name
            equal(system.waiting(), len(sent))
        archiver = system.archiver("--timeout=5", AWS_ENDPOINT_URL=relay.url)
        archiver.says(HELD_UP)
        relay.losing = None
        drain(system)
        archiver.stop()

        erase = ["erase", "--everywhere", "--archive", ARCHIVE, "--label=camera=camera-0", "--yes"]
        for start in (b"PUT /plant/images/erased/", b"POST /plant", b"PUT /plant/images/index/"):
            relay.losing = start
            system.run(*erase, "--timeout=5", code=4, AWS_ENDPOINT_URL=relay.url)
            assert relay.lost[start], start
    system.run(*erase)
    kept = [image for image in sent if image["labels"]["camera"] != "camera-0"]
    system.check_archive(kept)
    equal(system.s3("GET", "plant").count("<Key>images/images/"), len(kept))


def test_kills_lose_no_image(system):
    """Then the cluster is destroyed, and a new one gets a day from the archive."""
    system.start_cluster(nodes=3, cores=2)
    system.run("archive", "--create", ARCHIVE)
    sent = system.fill(IMAGES)
    system.run("keys", "client", "archiver", "--receive=records", "--out=archiver.pem")
    archivers = [system.archiver(HELIO_KEY="archiver.pem") for _ in range(2)]
    victims = ["archiver", "node", "store"] * 3 + ["archiver store cluster"]
    for step, victim in enumerate(victims, 1):
        drain(system, IMAGES - step * IMAGES // (len(victims) + 3))
        assert system.waiting() > 0, f"the pool was empty before kill {step}"
        print(f"  killing: {victim}, with {system.waiting()} images left", flush=True)
        if "store" in victim:
            system.store.kill()
        if "archiver" in victim:
            archivers.pop(0).kill()
            archivers.append(system.archiver(HELIO_KEY="archiver.pem"))
        if "node" in victim:
            system.cluster.start_node(step // 3 + 1)
        if "cluster" in victim:
            system.cluster.kill()
            system.cluster.start()
        if "store" in victim:
            pause(step)
            system.start_store()
    drain(system)
    for archiver in archivers:
        archiver.kill()
    system.destroy_cluster()
    system.check_archive(sent)
    same(system.find("--archive", ARCHIVE, "--label=serial=4711"), [image for image in sent if image["labels"]["serial"] == "4711"])

    system.start_cluster(nodes=3, cores=2)
    system.run("register", "detect")
    day = sent[IMAGES // 2]["accepted_ms"] // DAY_MS
    since, end = (time.strftime("%Y-%m-%d", time.gmtime(number * DAY_MS // 1000)) for number in (day, day + 1))
    system.run("replay", "--archive", ARCHIVE, "--since", since, "--until", end, "--to=detect")
    expected = [{**image, "origin": image["from"]} for image in sent if image["accepted_ms"] // DAY_MS == day]
    same(system.find("detect"), expected, (*DETAILS, "origin"))
