"""A second line in every installation, which meets its mistakes and has some of its own.

    helio send, in bundles -> ordered pool "track" -> two workers -> inbox "tracked" -> a receiver and its standby

Unlike the first line, it allows no duplicate: each camera's results and outputs must arrive once, and in order.
A past is the time on one cluster without a restore. Places count only within it, so each has its own directories.
"""

from __future__ import annotations

import itertools
import re
import signal
import time
from pathlib import Path
from random import Random

import frames
from backups import Backup
from cluster import Cluster
from frames import Frame
from processes import Failure, Process, note, wait_for

CAMERAS = ("north", "south", "east")
# No number of mistakes makes a frame fail.
POOL_RULES = "order_by=origin&lease_ms=3000&retry_after_ms=1&attempts=1000"
WORKERS = ("worker-1", "worker-2")
FIRST, SPARE = RECEIVERS = ("receiver-1", "receiver-2")
FOLDER = Path("tracking")
BUNDLE_LOG = "warn,heliograph::sending=trace"


class Tracking:
    def __init__(self) -> None:
        self.cluster: Cluster | None = None
        self.processes: dict[str, Process] = {}
        self.sent: list[Frame] = []
        self.owed: list[Frame] = []  # Those that no restore has undone.
        self.backups: dict[Backup, list[Frame]] = {}  # What was owed at the time of each.
        self.pasts: list[Path] = []
        self.bursts = itertools.count(1)
        self.bundled = 0

    def rehearse(self, cluster: Cluster, random: Random) -> None:
        """Lets frames go all the way, and then ends the receiver. It stays away until its standby has taken over."""
        self.move_to(cluster)
        self.start_receiver(FIRST, "--follow")
        self.revive()
        self.send(random)
        self.await_delivery()
        self.stop(FIRST)

    def step(self, cluster: Cluster, random: Random) -> None:
        """Comes before each step of the installation, which so meets frames that are under way."""
        if cluster is not self.cluster:
            self.leave()
            self.move_to(cluster)
        self.revive()
        if random.random() < 0.6:
            self.send(random)
        mistake = random.choices([None, "worker", "receiver", "no standby"], [12, 3, 2, 1])[0]
        if mistake == "worker":
            self.stop(random.choice(WORKERS), random.choice([signal.SIGKILL, signal.SIGTERM]))
        elif mistake and self.has_taken_over():
            receiver = random.choice(RECEIVERS)
            self.stop(receiver, random.choice([signal.SIGKILL, signal.SIGTERM]))
            if mistake == "no standby":
                self.start_receiver(receiver, "--follow")

    def drain(self) -> None:
        """Waits until all frames have passed, as before a step that takes the only copies of images away."""
        if self.cluster is None:
            return
        # It spares the wait for a standby.
        if self.has_taken_over():
            self.stop(FIRST)
            self.start_receiver(FIRST, "--follow")
        self.await_delivery()
        self.await_empty_cluster()

    def leave(self) -> None:
        """Ends the line on its cluster."""
        self.drain()
        for name in list(self.processes):
            self.stop(name)
        self.cluster = None

    def on_backup(self, backup: Backup) -> None:
        self.backups[backup] = list(self.owed)

    def on_restore(self, backup: Backup) -> None:
        """The nodes are down. The workers go on, with whatever they hold of the other past."""
        for receiver in RECEIVERS:
            self.stop(receiver)
        self.owed = list(self.backups[backup])
        self.begin_past()

    def finish(self, cluster: Cluster, random: Random) -> str:
        """Audits the line, and says what has occurred."""

        def has_all_occurred() -> bool:
            if self.bundled > 0 and self.has_taken_over():
                return True
            self.step(cluster, random)
            self.drain()
            return False

        wait_for("a bundle to be sent, and the standby to take over", has_all_occurred)
        self.leave()
        self.audit()
        outputs = sum(len(frame.products()) - 1 for frame in self.owed)
        return f"tracking: {len(self.sent)} frames, {self.bundled} in bundles, {outputs} outputs, {len(self.pasts)} pasts"

    def audit(self) -> None:
        if found := [fault for past in self.pasts for fault in frames.faults(self.sent, frames.saved(past))]:
            raise Failure("\n".join(found))

    def move_to(self, cluster: Cluster) -> None:
        self.cluster = cluster
        cluster.fetch("PUT", f"/v1/pools/track?{POOL_RULES}")
        cluster.fetch("PUT", "/v1/inboxes/tracked")
        self.begin_past()

    def begin_past(self) -> None:
        self.pasts.append(FOLDER / f"past{len(self.pasts) + 1}")

    def has_taken_over(self) -> bool:
        """Until then, the spare receiver has only ever stood by."""
        return any(any((past / SPARE).glob("[0-9]*")) for past in self.pasts)

    def missing(self) -> list[frames.Product]:
        return frames.missing(self.owed, (image for past in self.pasts for image in frames.saved(past)))

    def await_delivery(self) -> None:
        def is_delivered() -> bool:
            self.revive()
            return not self.missing()

        try:
            wait_for("the results and outputs of all frames", is_delivered)
        except AssertionError:
            self.audit()
            raise Failure("\n".join(f"LOST: {product} does not arrive" for product in self.missing())) from None

    def await_empty_cluster(self) -> None:
        """A duplicate might still wait there."""

        def is_empty() -> bool:
            self.revive()
            return not self.cluster.images("track") and not self.cluster.images("tracked")

        wait_for("the ordered pool and its inbox to be empty", is_empty)

    def send(self, random: Random) -> None:
        """Sends a burst of one camera. Sometimes the command is killed, and repeated with its idempotency key."""
        camera = random.choice(CAMERAS)
        burst = [Frame(camera, len(self.sent) + number) for number in range(random.randint(5, 10))]
        folder = FOLDER / f"burst{next(self.bursts)}"
        folder.mkdir(parents=True)
        for frame in burst:
            (folder / frame.name()).write_bytes(frame.content())
        self.sent += burst
        files = [folder / frame.name() for frame in burst]
        command = ["helio", "send", *files, "--from", camera, "--to", "track", "--log", BUNDLE_LOG, *self.cluster.flags]
        if random.random() < 0.25:
            command += ["--idempotency-key", folder.name]
            first = Process("camera", *command)
            time.sleep(random.uniform(0, 0.1))
            first.kill()
        sender = Process("camera", *command)
        wait_for("a burst to be accepted", sender.has_ended)
        if sender.returncode:
            raise Failure(f"REFUSED: a burst of frames: {sender.output()}")
        self.owed += burst
        self.bundled += sum(map(int, re.findall(r"bundled_images=(\d+)", sender.output())))

    def revive(self) -> None:
        """Starts what has ended, as a service manager does."""
        for name in (*WORKERS, *(RECEIVERS if self.has_taken_over() else [SPARE])):
            if name in self.processes and not self.processes[name].has_ended():
                continue
            if name in RECEIVERS:
                self.start_receiver(name, "--standby")
            else:
                work = ["helio", "work", "track", "--follow", "--result-to", "tracked", *self.cluster.flags]
                self.processes[name] = Process(name, *work, "--", "sh", "-c", frames.COMMAND, "sh", "{}")

    def start_receiver(self, name: str, flag: str) -> None:
        self.processes[name] = Process(name, "helio", "inbox", "tracked", flag, "--out", self.pasts[-1] / name, *self.cluster.flags)

    def stop(self, name: str, how: signal.Signals = signal.SIGKILL) -> None:
        if process := self.processes.pop(name, None):
            note(f"{how.name} to {process.log.stem}")
            process.end(how)
