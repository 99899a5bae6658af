"""No image fails or is lost while the store, archivers and nodes do."""

import contextlib
import signal
import socket
import time
from collections import Counter

import pytest

from archive.plant import ARCHIVE, DETAILS, same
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


def drain(plant, left=0):
    """Waits for as long as the pool shrinks."""
    while (before := plant.waiting()) > left:
        until(f"fewer than {before} images in the pool", lambda: plant.waiting() < before)


@pytest.mark.every_store
def test_frozen_store_fails_no_image(plant):
    """For longer than a request and a lease last. One lost attempt would fail an image."""
    plant.start_cluster()
    plant.run("archive", "--create", ARCHIVE)
    sent = plant.fill(2000, "--attempts=1")
    archiver = plant.archiver("--timeout=5", "--metrics-file=metrics.prom")
    drain(plant, len(sent) - 1)
    plant.store.send_signal(signal.SIGSTOP)
    archiver.says(HELD_UP)
    late = plant.archiver("--timeout=5")
    pause(20)
    late.says(HELD_UP)
    assert plant.waiting() > 0
    metrics = (plant.folder / "metrics.prom").read_text().splitlines()
    equal([float(line.split()[-1]) for line in metrics if line.startswith("heliograph_archive_held_up")], [1])
    plant.store.send_signal(signal.SIGCONT)
    drain(plant)
    for process in (archiver, late):
        process.says("works again")
        process.stop()
    plant.check_archive(sent)


@pytest.mark.every_store
def test_lost_answers_lose_no_image(plant):
    plant.start_cluster()
    sent = plant.fill(50, "--attempts=1")
    with LossyRelay(plant.environment["AWS_ENDPOINT_URL"]) as relay:
        relay.losing = b"PUT /plant/images/archive.json"
        plant.run("archive", "--create", ARCHIVE, "--timeout=5", code=4, AWS_ENDPOINT_URL=relay.url)
        assert relay.lost[relay.losing]
        plant.run("archive", "--create", ARCHIVE)
        for name in (b"index/", b"images/"):
            relay.losing = b"PUT /plant/images/" + name
            # Without --follow it gives up.
            plant.run("archive", "records", "--to", ARCHIVE, "--timeout=5", code=4, AWS_ENDPOINT_URL=relay.url)
            assert relay.lost[relay.losing], name
            equal(plant.waiting(), len(sent))
        archiver = plant.archiver("--timeout=5", AWS_ENDPOINT_URL=relay.url)
        archiver.says(HELD_UP)
        relay.losing = None
        drain(plant)
        archiver.stop()

        erase = ["erase", "--everywhere", "--archive", ARCHIVE, "--label=camera=camera-0", "--yes"]
        for start in (b"PUT /plant/images/erased/", b"POST /plant", b"PUT /plant/images/index/"):
            relay.losing = start
            plant.run(*erase, "--timeout=5", code=4, AWS_ENDPOINT_URL=relay.url)
            assert relay.lost[start], start
    plant.run(*erase)
    kept = [image for image in sent if image["labels"]["camera"] != "camera-0"]
    plant.check_archive(kept)
    equal(plant.s3("GET", "plant").count("<Key>images/images/"), len(kept))


def test_kills_lose_no_image(plant):
    """Then the cluster is destroyed, and a new one gets a day from the archive."""
    plant.start_cluster(nodes=3, cores=2)
    plant.run("archive", "--create", ARCHIVE)
    sent = plant.fill(IMAGES)
    plant.run("keys", "client", "archiver", "--receive=records", "--out=archiver.pem")
    archivers = [plant.archiver(HELIO_KEY="archiver.pem") for _ in range(2)]
    victims = ["archiver", "node", "store"] * 3 + ["archiver store cluster"]
    for step, victim in enumerate(victims, 1):
        drain(plant, IMAGES - step * IMAGES // (len(victims) + 3))
        assert plant.waiting() > 0, f"the pool was empty before kill {step}"
        print(f"  killing: {victim}, with {plant.waiting()} images left", flush=True)
        if "store" in victim:
            plant.store.kill()
        if "archiver" in victim:
            archivers.pop(0).kill()
            archivers.append(plant.archiver(HELIO_KEY="archiver.pem"))
        if "node" in victim:
            plant.cluster.start_node(step // 3 + 1)
        if "cluster" in victim:
            plant.cluster.kill()
            plant.cluster.start()
        if "store" in victim:
            pause(step)
            plant.start_store()
    drain(plant)
    for archiver in archivers:
        archiver.kill()
    plant.destroy_cluster()
    plant.check_archive(sent)
    same(plant.find("--archive", ARCHIVE, "--label=serial=4711"), [image for image in sent if image["labels"]["serial"] == "4711"])

    plant.start_cluster(nodes=3, cores=2)
    plant.run("register", "detect")
    day = sent[IMAGES // 2]["accepted_ms"] // DAY_MS
    since, end = (time.strftime("%Y-%m-%d", time.gmtime(number * DAY_MS // 1000)) for number in (day, day + 1))
    plant.run("replay", "--archive", ARCHIVE, "--since", since, "--until", end, "--to=detect")
    expected = [{**image, "origin": image["from"]} for image in sent if image["accepted_ms"] // DAY_MS == day]
    same(plant.find("detect"), expected, (*DETAILS, "origin"))
