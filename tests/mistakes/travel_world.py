"""An installation whose parts go back in time, and the further checks that it needs.

An image is owed unless the person's own restore took it away. Each such restore is preceded by a check, so that it
excuses no earlier loss.
"""

import itertools
from collections import defaultdict
from pathlib import Path

from folders import contents
from harness.checks import TIMEOUT
from images import SIZES
from processes import Failure, Process, pause
from programs import Inbox, JournalWatcher, Module, Uploader, Work
from world import World

# While this file exists, handlers and commands do not return. So they hold an image of one past in another.
GATE = Path("gate")
GATED_COMMAND = f"cat; while [ -e {GATE} ]; do sleep 0.2; done"
# The files of `helio send --wait received`. They stay, and nothing sends them again if that command fails.
PROOFS = Path("sources/proofs")
DELIVERY_TIMEOUT = TIMEOUT / 2


class TravelWorld(World):
    def __init__(self, random):
        super().__init__(random)
        self.receiver = self.consumers[-1]
        self.backups = defaultdict(list)  # By what was saved.
        self.waiting_senders = []  # Each `helio send --wait received`, with its images.
        self.faults = []
        self.scans = itertools.count(1)

    def draw_senders(self, random):
        if random.random() < 0.2:
            return [Uploader(self.images, random.choice(["python", "typescript"]), "north")]
        self.watcher = JournalWatcher(random, self.images)
        return [self.watcher]

    def draw_workers(self, random):
        kind = random.choices([None, "work", "python", "typescript"], [5, 2, 1, 1])[0]
        if kind is None:
            return []
        self.inboxes["first"] = True
        return [Work(GATED_COMMAND) if kind == "work" else Module(kind, "relay", "first", "gated")]

    def draw_receiver(self, random):
        kind = random.choices(["inbox", "python", "typescript"], [3, 2, 1])[0]
        inbox = "second" if self.inboxes else "first"
        is_pool = random.random() < 0.25
        self.inboxes[inbox] = is_pool
        if kind == "inbox":
            return Inbox(self.images, inbox)
        return Module(kind, "work" if is_pool else "receive", inbox, "gated")

    def unsent(self):
        """The images in the folders of the senders."""
        folder = self.watcher.source.storage if self.watcher else self.senders[0].folder
        return self.images.among(contents(folder))

    def waiting(self):
        return self.images.among(self.cluster().contents())

    def revive(self):
        """Starts what has ended, as a service manager does."""
        for program in self.programs:
            if not program.is_batch or self.unsent():
                program.revive()

    def scan(self, count, size=3000):
        """Sends images that are in no folder, so that the cluster has their only copies."""
        images = [self.images.new(size, "sent to first") for _ in range(count)]
        for image in images:
            name = f"scan{next(self.scans)}.jpg"
            self.cluster().fetch("POST", f"/v1/images?from=scanner&to=first&name={name}", image)
        return images

    def send_and_wait(self, random):
        """Starts `helio send --wait received`, straight to the receiver's inbox."""
        folder = PROOFS / str(len(self.waiting_senders) + 1)
        folder.mkdir(parents=True)
        for _ in range(2):
            self.images.write(folder, random.choice(SIZES))
        process = Process("send-and-wait", "helio", "send", folder, "--to", list(self.inboxes)[-1],
                          "--wait", "received", *self.cluster().flags)
        self.waiting_senders.append((process, set(contents(folder))))
        pause(2, until=lambda: process.has_ended() or "accepted" in process.log.read_text())

    def undelivered(self):
        return self.images.missing({*contents("targets"), *contents(PROOFS)})

    def deliver(self, seconds):
        """Keeps the programs running until all that is owed is at its target. Returns whether it got there in time."""
        for _ in range(seconds):
            self.revive()
            pause(1, until=lambda: not self.undelivered())
        return not self.undelivered()

    def check_running(self):
        """Like `check`, but stops the programs only if an image is not found. It looks in the order of the flow."""
        if self.images.missing({*contents("sources"), *self.waiting(), *contents("targets")}):
            self.check()
            self.revive()

    def blame(self, fault):
        """The seed will fail, but goes on, to show what the fault costs."""
        if fault not in self.faults:
            print(fault)
            self.faults.append(fault)

    def check(self):
        # Exit codes are read first, since an image is at its target before it may be reported.
        reports = [(process, images) for process, images in self.waiting_senders if process.poll() == 0]
        received = self.delivered() | self.images.given_up
        for process, images in reports:
            for image in images - received:
                self.blame(f"FALSELY REPORTED: {self.images.written[image]} as received, by {process.log.stem}")
        super().check()

    def finish(self):
        """Waits for delivery, too: a program that skips an image for good may leave it whole at its source."""
        if not self.deliver(5):
            self.check()
            self.deliver(DELIVERY_TIMEOUT)
        pause(1, until=lambda: all(process.has_ended() for process, _ in self.waiting_senders))
        self.check()
        for image in self.undelivered():
            self.blame(f"STUCK: {self.images.written[image]} does not reach its target")
        self.cluster().start()  # Fails if a node has ended by itself.
        self.cluster().kill()
        if self.faults:
            raise Failure(f"{self}: faults are named above; the first is {self.faults[0]}")
