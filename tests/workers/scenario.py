"""What one scenario has: a pool, a receiver of results, a key for both if the cluster has keys, and processes of one kind of worker.

All five programs act alike. An image is named TAG.STEP.STEP; the handler appends "TAG ATTEMPT PID" to the file $CALLS, takes the
steps, and returns "seen " and the image's bytes.

    once     later attempts take no steps          fail, ramble   an error with a short or a very long message
    wait     until the file go-TAG exists          reject         rejects the image
    hang     for ever                              panic          the language's odd end: signal, panic, CancelledError, throw null
    lazy     modules read only after waiting       crash, exit    kill -9 of the worker; Python's SystemExit
    empty, huge, number    results that no cluster takes
    label    score=0.9, ok=true and line=4         mislabel       an invalid label
    rename   to TAG.json                           crops          two outputs "crop N", with kind=crop
    vary     the crops end with " of attempt A"
    told     labels from the image's JSON          unlabel        removes the label line
    turn     the label turn=KEY,BEGINS,PID
    facts    the result is a JSON list of what the image offers
    pass     passes the image on; the command does so with all images, if PASS_ON is set

The environment has ROLE (work or receive), INBOX, RESULTS, JOBS, WORKER (its name), ALWAYS (steps for every image), PATIENCE (the
timeout of ordinary calls), PREFETCH, SEAL_KEY, REVEAL and STANDBY (the command's subdirectory). SIGTERM makes the program stop its workers.

With BATCH, and perhaps BATCH_WAIT_MS, the handler takes batches. It appends a line of their tags to $BATCHES, and all their lines to
$CALLS, before it takes any steps. The errors of fail, ramble and reject are among its outcomes. The step "short" leaves one out.
With TAKING, it takes its list apart: shift (from the front), pop, sort, or keyed (from the back).
"""

import re
import secrets
from collections import namedtuple

from harness.checks import TIMEOUT, equal, until
from harness.process import Process

KINDS = ("command", "rust", "python", "asyncio", "typescript")
#: For a scenario that starts workers of all kinds.
MIXED = "mixed"
MODULES = ("python", "asyncio", "typescript")
PYTHON = ("python", "asyncio")
#: These open sealed images.
NATIVE = ("command", "rust")
#: These cannot end a hung function.
BLOCKING = ("rust", "python")
#: These have batch handlers.
BATCHING = ("rust", *MODULES)

Call = namedtuple("Call", "tag attempt pid")


def tag_of(name):
    return name.split(".")[0]


def numbered(count, steps=""):
    return [f"image{number}{steps}" for number in range(count)]


def matches(text, pattern):
    assert re.search(pattern, text, re.S), f"{text!r} does not match {pattern!r}"


def rust_worker(helio):
    return helio.parent / "examples/scripted_worker"


class Scenario:
    def __init__(self, cluster, folder, kind, batch=None):
        """The parent of `folder` has the installed modules and the programs."""
        self.cluster = cluster
        self.folder = folder
        self.kind = kind
        self.batch = batch
        self.pool = f"pool-{folder.name}"
        self.receiver = f"results-{folder.name}"
        self.client = f"gpu-{folder.name}"
        self.key = folder / "key.pem"
        self.rights = ["--receive", self.pool, "--send-to", self.receiver]
        self.processes = []
        for name in ("tmp", "received"):
            (folder / name).mkdir()
        (folder / "calls").touch()
        (folder / "batches").touch()

    def __enter__(self):
        # Tests that lose no attempt need only one. A slow machine must not cost it.
        self.rules(attempts=1, retry_after_ms=100, lease_ms=60_000)
        self.cluster.request("PUT", f"inboxes/{self.receiver}")
        self.allow(*self.rights)
        return self

    def __exit__(self, *_):
        for process in self.processes:
            process.kill_session()

    def rules(self, **rules):
        self.cluster.request("PUT", f"pools/{self.pool}", **rules)

    def limit_results(self, images):
        self.cluster.request("PUT", f"inboxes/{self.receiver}/rules", max_images=images)

    def replace_key(self, *flags):
        self.cluster.run("keys", "client", self.client, *self.rights, *flags, "--out", self.key)

    def revoke_key(self):
        self.cluster.run("keys", "revoke", self.client)

    def rotate_key(self):
        former = self.folder / "former.pem"
        former.write_bytes(self.key.read_bytes())
        self.replace_key()
        self.cluster.run("keys", "revoke", "--file", former)

    def spawn(self, command, **environment):
        own = {"HOME": str(self.folder), "TMPDIR": str(self.folder / "tmp"), "LC_ALL": "C.UTF-8"}
        if self.cluster.shape.keys:
            own["HELIO_KEY"] = str(self.key)
        log = self.folder / f"process-{len(self.processes) + 1}.log"
        self.processes.append(Process(command, log, {**self.cluster.environment, **own, **environment}))
        return self.processes[-1]

    def start(self, kind=None, wrapper=(), **chosen):
        settings = {
            "role": "work",
            "inbox": self.pool,
            "results": self.receiver,
            "sender": self.client,
            "jobs": 1,
            "always": "",
            "patience": TIMEOUT,
            "calls": self.folder / "calls",
            "batches": self.folder / "batches",
            "addresses": ",".join(self.cluster.urls),
            **({"batch": self.batch} if self.batch else {}),
            **chosen,
        }
        prefix = self.folder.parent
        command = {
            "command": [self.cluster.helio, *arguments_of(settings, prefix / "programs/command.sh")],
            "rust": [rust_worker(self.cluster.helio)],
            "python": [prefix / "python/bin/python", prefix / "programs/with_threads.py"],
            "asyncio": [prefix / "python/bin/python", prefix / "programs/with_asyncio.py"],
            "typescript": ["node", prefix / "programs/with_node.mjs"],
        }[kind or self.kind]
        return self.spawn([*wrapper, *command], **{name.upper(): str(value) for name, value in settings.items()})

    def start_receiver(self, **settings):
        return self.start(role="receive", inbox=self.receiver, **settings)

    def allow(self, *rights):
        """Without keys, everything is allowed."""
        self.rights = rights
        if self.cluster.shape.keys:
            self.replace_key("--more-rights")

    def send(self, *names, to=None, content=None):
        for name in names:
            query = {"from": "camera", "to": to or self.pool, "name": name, "label": "line=3"}
            self.cluster.request("POST", "images", content or name.encode(), **query)

    def send_alone(self, *names):
        """Fills an idle pool with images that even a batch handler leases alone."""
        self.send(*names)
        self.keep_apart(len(names))

    def keep_apart(self, count):
        """Makes a batch handler lease each of the pool's images alone, since they were in a batch that failed."""
        if self.batch:
            lease = f"pools/{self.pool}/leases/{secrets.token_hex(8)}"
            self.cluster.request("PUT", lease, batch=count)
            self.cluster.request("POST", f"{lease}/back", inbox=self.cluster.page(self.pool)["inbox"], batch=count, how="failed")

    def release(self, *tags):
        for tag in tags:
            (self.folder / f"go-{tag}").touch()

    def calls(self, tag=None):
        lines = [line.split() for line in (self.folder / "calls").read_text().split("\n")[:-1]]
        return [Call(own, int(attempt), int(pid)) for own, attempt, pid in lines if tag in (None, own)]

    def batches(self):
        return [line.split() for line in (self.folder / "batches").read_text().split("\n")[:-1]]

    def leased(self):
        return self.cluster.page(self.pool)["pool"]["leased"]

    def attempts(self, tag):
        return [call.attempt for call in self.calls(tag)]

    def work(self):
        """By tag, what the cluster knows about each image of the pool."""
        fresh = {"stage": "fresh", "attempts": 0, "reason": "", "is_suspect": False}
        return {tag_of(image["name"]): image.get("work") or fresh for image in self.cluster.images(self.pool)}

    def results(self):
        return [tag_of(image["name"]) for image in self.cluster.images(self.receiver)]

    def until(self, what, condition, **timeout):
        def look():
            for process in self.processes:
                assert process.may_end or not process.has_ended(), f"exit code {process.returncode} while waiting for {what}"
            return condition()

        return until(what, look, **timeout)

    def begun(self, *tags):
        self.until(f"calls for {tags}", lambda: all(map(self.calls, tags)))

    def done(self, *tags):
        """Waits until these images have left the pool, with one result each."""
        self.until(f"the end of {tags}", lambda: all(work["stage"] == "failed" for tag, work in self.work().items() if tag in tags))
        equal({tag: work for tag, work in self.work().items() if tag in tags}, {})
        equal(sorted(tag for tag in self.results() if tag in tags), sorted(tags))

    def works(self, tag):
        self.send(tag)
        self.done(tag)

    def failed(self, tag):
        """Waits until the image has failed for good, and returns the reason."""
        self.until(f"the failure of {tag}", lambda: self.work()[tag]["stage"] == "failed")
        return self.work()[tag]["reason"]

    def untouched(self, tag):
        work = self.work()[tag]
        assert work["attempts"] == 0 and work["stage"] not in ("leased", "failed"), work

    def received(self):
        return sorted(path.read_text() for path in (self.folder / "received").rglob("[0-9]*"))

    def receives(self, name):
        self.send(name, to=self.receiver)
        self.until(f"the acknowledgement of {name}", lambda: not self.results())
        equal(self.received().count(name), 1)


def arguments_of(settings, script):
    """The same settings for `helio`."""
    arguments = [settings["inbox"], "--follow", f"--timeout={settings['patience']}"]
    if settings["role"] == "receive":
        standby = ["--standby"] if "standby" in settings else []
        return ["inbox", *arguments, f"--out=received/{settings.get('standby', '')}".rstrip("/"), *standby]
    flags = {"results": "--result-to={}", "jobs": "--jobs={}", "worker": "--name={}", "seal_key": "--seal-key={}", "reveal": "--reveal-details"}
    flags["pass_on"] = "--pass-on"
    flags["prefetch"] = "--prefetch={}"
    arguments += [flag.format(settings[name]) for name, flag in flags.items() if name in settings]
    return ["work", *arguments, "--", "sh", script, "{}"]
