"""The installation that a seed draws, and the check that it has lost no image.

    sources -> senders -> inbox "first" -> [worker -> inbox "second" ->] receiver -> targets

Beside that runs the line of tracking.py, which has an audit of its own.
"""

import time
from pathlib import Path

from cluster import Cluster
from folders import contents, hidden_contents
from images import Images
from processes import Failure, pause, wait_for
from programs import REMOVE_AFTER_SECONDS, Downloader, Inbox, Module, Uploader, Watcher, Work
from tracking import Tracking

PORTS = (7000, 7010)
FAILED_STARTS_MAX = 20


class World:
    def __init__(self, random):
        self.images = Images()
        self.inboxes = {}
        self.watcher = None
        self.senders = self.draw_senders(random)
        self.consumers = self.draw_workers(random) + [self.draw_receiver(random)]
        self.programs = self.senders + self.consumers
        self.unmounted = []
        self.clusters = {}  # By port.
        self.port = PORTS[0]
        self.tracking = Tracking()

    def draw_senders(self, random):
        kind = random.choices(["local", "share", "rclone", "scripts"], [3, 3, 2, 1])[0]
        if kind in ("local", "share"):
            self.watcher = Watcher(random, self.images, is_share=kind == "share")
            return [self.watcher]
        tools = ["rclone", "rclone"] if kind == "rclone" else random.sample(["python", "typescript", "put"], 2)
        return [Uploader(self.images, tool, camera) for tool, camera in zip(tools, ["north", "south"])]

    def draw_workers(self, random):
        kind = random.choices([None, "work", "python", "typescript"], [5, 3, 1, 1])[0]
        if kind is None:
            return []
        self.inboxes["first"] = True
        return [Work() if kind == "work" else Module(kind, "relay", "first")]

    def draw_receiver(self, random):
        kind = random.choices(["inbox", "python", "typescript", "rclone"], [4, 2, 2, 1])[0]
        inbox = "second" if self.inboxes else "first"
        is_pool = kind == "rclone" or random.random() < 0.4
        self.inboxes[inbox] = is_pool
        if kind == "inbox":
            return Inbox(self.images, inbox)
        if kind == "rclone":
            return Downloader(inbox)
        return Module(kind, "work" if is_pool else "receive", inbox)

    def cluster(self):
        """The cluster that new command lines name. It is started at its first use."""
        if self.port not in self.clusters:
            self.clusters[self.port] = Cluster(self.port, self.inboxes)
        return self.clusters[self.port]

    def rehearse(self, random):
        """Has each sender's images go all the way without mistakes. Programs that move nothing would pass the check."""
        for program in self.programs:
            program.configure(random, self.cluster(), is_careful=True)
        for sender in self.senders:
            sender.photograph(random)
            self.await_delivery([sender, *self.consumers])

    def await_delivery(self, programs):
        def is_delivered():
            if not self.images.missing(self.delivered()):
                return True
            for program in programs:
                failed = [process for process in program.processes if process.poll()]
                if len(failed) >= FAILED_STARTS_MAX:
                    raise Failure(f"{program.name} keeps failing before the first mistake:\n{failed[-1].log.read_text()}")
                program.revive()
            return False

        wait_for("the first images to reach their target", is_delivered)

    def delivered(self):
        return self.images.among(contents("targets"))

    def delete_delivered(self):
        for path in list(Path("targets").rglob("*")):
            if path.is_file() and path.read_bytes() in self.images.written:
                path.unlink()

    def collect(self):
        """Stops the programs, and returns the bytes of all files and images in the places that count."""
        self.images.finish_writing()
        for program in self.programs:
            program.stop()
        found = {*contents("sources"), *contents("targets")}
        for cluster in self.clusters.values():
            found.update(cluster.contents())
        return found

    def check(self):
        found = self.collect()
        lost = self.images.missing(found)
        if not lost:
            return
        hidden = set(hidden_contents())
        for image in lost:
            if image in hidden:
                fate = "is hidden under a mount point"
            elif any(content[:100] == image[:100] or content[-100:] == image[-100:] for content in found | hidden):
                fate = "is left only in part"
            else:
                fate = "is nowhere"
            print(f"LOST: {self.images.written[image]} {fate}")
        raise Failure(f"{self}: {len(lost)} of {len(self.images.written)} images are lost")

    def finish(self):
        pause(1)
        if self.watcher and "--remove-after" in self.watcher.command:
            time.sleep(REMOVE_AFTER_SECONDS)
        self.check()

    def __str__(self):
        return ", ".join(program.name for program in self.programs)
