"""The programs that move images, each with the command lines that a seed may draw for it."""

import itertools
import math
import signal
import subprocess
from pathlib import Path

from cluster import HOST_NAME
from folders import Drive, contents
from images import SIZES
from processes import Process

REMOVE_AFTER_SECONDS = 4
SCRIPTS = {"python": ["python", "users/module.py"], "typescript": ["node", "users/module.mjs"]}
# The first of each list is the plain one, which has to work.
HANDLERS = {
    "python": ["plain", "flaky", "coroutine", "wrapped_coroutine", "generator", "async_generator"],
    "typescript": ["plain", "flaky", "slow", "thenable", "generator", "asyncGenerator"],
}
# Each of these writes the whole image into a pipe, or fails.
COMMANDS = [
    "cat",
    'head -c 1000 "$1"; sleep 0.3; tail -c +1001 "$1"',
    'head -c 1000 "$1"; { sleep 0.3; tail -c +1001 "$1"; } &',
    'head -c 1000 "$1"; tail -c +1001 "$1" >/dev/stdout',
    'head -c 1000 "$1"; [ "$HELIO_IMAGE_ATTEMPT" -gt 1 ] && tail -c +1001 "$1"',
    'head -c 1000 "$1"; [ "$HELIO_IMAGE_ATTEMPT" -gt 1 ] || kill -9 $$; tail -c +1001 "$1"',
]


def rclone(cluster, user):
    key, secret = cluster.credentials(user)
    return ["rclone", "move", "-v", "--config=/dev/null", "--retries=1", "--low-level-retries=2", "--s3-provider=Other",
            f"--s3-endpoint=http://{cluster.s3}", f"--s3-access-key-id={key}", f"--s3-secret-access-key={secret}"]


def script(cluster, language):
    key = ["env", f"KEY_FILE={cluster.key_file('script')}"] if cluster.keys else []
    return [*key, *SCRIPTS[language], ",".join(cluster.urls)]


class Program:
    """A subclass has `draw(random, cluster, is_careful)`, which returns a command line. A careful one has no mistake."""

    is_batch = False  # Whether it ends when it has nothing to do.

    def __init__(self, name):
        self.name = name
        self.command = None
        self.processes = []

    def configure(self, random, cluster, is_careful=False):
        self.command = self.draw(random, cluster, is_careful)

    def start(self):
        self.processes.append(Process(self.name, *self.command))

    def revive(self):
        if all(process.has_ended() for process in self.processes):
            self.start()

    def stop(self, how=signal.SIGKILL):
        while self.processes:
            self.processes.pop().end(how)

    def drives(self):
        """The drives whose absence the program can know of."""
        return []


class Watcher(Program):
    def __init__(self, random, images, is_share):
        super().__init__("share-watcher" if is_share else "watcher")
        self.images = images
        self.has_clock = random.random() < 0.5
        self.source = Drive("sources", "camera", random.choice(["", "DCIM"]), is_share)
        self.sent = Drive("sources", "sent", random.choice(["", "old"]))
        self.flags = ["--settle", "200ms", "--scan-every", "200ms"]
        self.stall_max = math.inf
        # Older releases lack the flag.
        if is_share and b"--remove-after" in subprocess.check_output(["helio", "send", "--help"]):
            self.stall_max = REMOVE_AFTER_SECONDS

    def draw(self, random, cluster, is_careful):
        removal = random.choice([[], [], ["--remove"], ["--remove"], ["--remove"], ["--move-to", self.sent.path]])
        if removal and self.stall_max < math.inf:
            removal += ["--remove-after", f"{self.stall_max}s"]
        other = random.choice([[], ["-r"], ["--hidden"], ["--in-flight", 1], ["--from", "other"], ["--journal", "journal"]])
        return ["helio", "send", self.source.path, "--watch", "--to", "first", *cluster.flags, *self.flags, *removal, *other]

    def photograph(self, random):
        for _ in range(random.randint(1, 4)):
            self.write(random)

    def write(self, random, **manner):
        self.images.write(self.source.storage, random.choice(SIZES), self.has_clock, stall_max=self.stall_max, **manner)

    def drives(self):
        return [self.source, self.sent] if self.images.among(contents(self.sent.storage)) else [self.source]


class JournalWatcher(Watcher):
    """Watches a local folder, and keeps its journal in a known place."""

    def __init__(self, random, images):
        super().__init__(random, images, is_share=False)
        self.journal = Path("journal")

    def draw(self, random, cluster, is_careful):
        # With the wait, removals are still due when a restore has undone their proof.
        late = ["--remove-after", f"{REMOVE_AFTER_SECONDS}s"]
        removal = random.choice([[], [], ["--remove"], ["--remove", *late], ["--move-to", self.sent.path, *late]])
        return ["helio", "send", self.source.path, "--watch", "--to", "first", "--journal", self.journal,
                *cluster.flags, *self.flags, *removal]


class Uploader(Program):
    """Uploads a folder, and deletes each file for which it hears of success."""

    is_batch = True

    def __init__(self, images, tool, camera):
        super().__init__(f"{tool}-{camera}")
        self.images = images
        self.tool = tool
        self.camera = camera
        self.folder = Path("sources", camera)
        self.folder.mkdir(parents=True)

    def draw(self, random, cluster, is_careful):
        if self.tool == "rclone":
            flags = random.choice([[], [], ["--no-traverse"], ["--checksum"], ["--transfers=1"], ["--s3-upload-cutoff=10k"]])
            return [*rclone(cluster, self.camera), *flags, self.folder, ":s3:first"]
        if self.tool == "put":
            host = [] if is_careful else random.choice([[], ["first.localhost"], [HOST_NAME]])
            signing = ["env", f"CREDENTIALS={':'.join(cluster.credentials(self.camera))}"] if cluster.keys else []
            return [*signing, "python", "users/put.py", cluster.s3, "first", self.folder, *host]
        return [*script(cluster, self.tool), "send", "first", self.folder]

    def photograph(self, random):
        # These tools delete by name. A file that is written while they run could be lost with any server.
        for process in self.processes:
            process.finish(2)
        for _ in range(random.randint(4, 12)):
            self.images.write(self.folder, random.choice(SIZES))


class Work(Program):
    def __init__(self, plain=COMMANDS[0]):
        super().__init__("work")
        self.plain = plain

    def draw(self, random, cluster, is_careful):
        command = self.plain if is_careful else random.choice(COMMANDS)
        return ["helio", "work", "first", "--follow", "--result-to", "second", "--jobs", random.randint(1, 3),
                *cluster.flags, "--", "sh", "-c", command, "sh", "{}"]


class Module(Program):
    def __init__(self, language, role, inbox, plain="plain"):
        super().__init__(f"{language}-{role}")
        self.language = language
        self.plain = plain
        self.arguments = [role, inbox, "targets"]

    def draw(self, random, cluster, is_careful):
        handler = self.plain if is_careful else random.choice(HANDLERS[self.language])
        return [*script(cluster, self.language), *self.arguments, handler]


class Inbox(Program):
    def __init__(self, images, inbox):
        super().__init__("inbox")
        self.images = images
        self.inbox = inbox
        self.targets = {}  # By cluster.
        self.target = None

    def draw(self, random, cluster, is_careful):
        if cluster not in self.targets:
            self.targets[cluster] = Drive("targets", f"archive{len(self.targets) + 1}", random.choice(["", "photos/new"]))
        # Otherwise the folder stays, even if it is another cluster's.
        if is_careful or random.random() < 0.7:
            self.target = self.targets[cluster]
        flags = random.choice([[], ["--keep-paths"]])
        return ["helio", "inbox", self.inbox, "--follow", "--out", self.target.path, *cluster.flags, *flags]

    def drives(self):
        return [self.target] if self.images.among(contents(self.target.storage)) else []


class Downloader(Program):
    is_batch = True

    def __init__(self, inbox):
        super().__init__("rclone-download")
        self.inbox = inbox
        self.runs = itertools.count(1)

    def draw(self, random, cluster, is_careful):
        return [*rclone(cluster, random.choice(["office", "laptop"])), f":s3:{self.inbox}"]

    def start(self):
        # rclone replaces files of the same name, so each run gets a new folder.
        self.processes.append(Process(self.name, *self.command, f"targets/download{next(self.runs)}"))
