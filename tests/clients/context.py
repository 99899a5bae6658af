"""What a scenario works with: a receiver of its own, and processes that use the client under test."""

import json
import os
import queue
import subprocess
import tempfile
import threading
import uuid
from pathlib import Path
from unittest import mock

from clients.proxy import Proxy
from harness import checks
from heliograph import Heliograph

#: The `patience=` of the clients, and the longest wait for one of them.
PATIENCE = checks.TIMEOUT
UPGRADE = "upgrade the cluster to 0.7.0 or newer"
DETAILS = {
    "path": "写真/C:\\..\\x\n/a&b +%41.tif",
    "modified": -86399.5,
    "content_type": "image/tiff",
    "labels": {"line": "3", "__proto__": "", "text": "a=b&c +%41\r\n😀"},
}


class ScenarioContext:
    """A receiver and a folder for one scenario. Its processes and proxies end with `stack`.

    `user_command` starts the client under test. `helio` and `admin` are blocking Python clients, which prepare and inspect.
    """

    def __init__(self, stack, cluster, user_command):
        self.stack = stack
        self.cluster = cluster
        self.user_command = user_command
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        # No client may find, or change, the keys and notes of whoever runs the tests.
        folders = {"HELIO_KNOWN_FOLDERS": "known", "XDG_CONFIG_HOME": "config", "XDG_STATE_HOME": "state"}
        stack.enter_context(mock.patch.dict(os.environ, {variable: str(self.folder / name) for variable, name in folders.items()}))
        os.environ.pop("HELIO_KEY", None)
        self.helio = Heliograph(cluster.addresses, key_file=cluster.key_file)
        self.admin = Heliograph(cluster.addresses, key_file=cluster.key_file, token=cluster.admin_token)
        self.name = self.register()

    def register(self):
        name = f"modules-{uuid.uuid4().hex[:12]}"
        self.helio.register(name)
        return name

    def pool(self, *contents):
        name = f"modules-{uuid.uuid4().hex[:12]}"
        self.helio.register_pool(name, attempts=1)
        for data in contents:
            self.helio.send(data, sender="camera", to=name)
        return name

    def start(self, command, **options):
        process = self.stack.enter_context(subprocess.Popen(command, text=True, **options))
        self.stack.callback(process.kill)
        return process

    def native(self, *words):
        return self.start(self.cluster.command(*words), stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)

    def run_native(self, *words):
        process = self.native(*words)
        _, errors = process.communicate(timeout=PATIENCE)
        assert process.returncode == 0, errors

    def image_file(self, length):
        path = self.folder / f"{uuid.uuid4().hex}.jpg"
        path.write_bytes(os.urandom(length))
        return path

    def send(self, count=1, length=100):
        data = os.urandom(length)
        for _ in range(count):
            self.helio.send(data, sender="camera", to=self.name)
        return data

    def waiting(self):
        return [image.place for image in self.helio.waiting(self.name)]

    def proxy(self, *how):
        return self.stack.enter_context(Proxy(self.cluster.addresses[0], self.cluster.key_file, *how))


class User:
    """A process that does one job with the client under test."""

    def __init__(self, context, do, through=None, environment=None, prefix=(), **job):
        self.folder = Path(tempfile.mkdtemp(dir=context.folder))
        usual = {"name": context.name, "patience": PATIENCE, "key_file": context.cluster.key_file, "way": "whole", "forever": False}
        addresses = [through.address] if through else context.cluster.addresses
        job = {**usual, "do": do, "addresses": addresses, "folder": self.folder, **job}
        command = [*prefix, *context.user_command, json.dumps(job, default=str)]
        environment = {**os.environ, **(environment or {})}
        self.process = context.start(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment)
        self.lines, self.images = queue.Queue(), []
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self):
        for line in self.process.stdout:
            facts = json.loads(line)
            if "place" in facts:
                self.images.append(facts)
            else:
                self.lines.put(facts)
        self.lines.put({"error": "the process ended"})

    def places(self):
        return [image["place"] for image in self.images]

    def end(self):
        facts = self.lines.get(timeout=PATIENCE)
        assert self.process.wait(PATIENCE) == 0
        return facts

    def result(self):
        facts = self.end()
        assert "result" in facts, facts
        return facts["result"]

    def fails(self, status, part):
        facts = self.end()
        assert facts.get("status") == status and part in facts["error"] and "<" not in facts["error"], facts

    def is_superseded(self):
        facts = self.end()
        assert facts.get("is_superseded") and facts["status"] == 409, facts

    def go_on(self, word=""):
        print(word, file=self.process.stdin, flush=True)

    def files(self):
        return [path.read_bytes() for path in sorted(self.folder.iterdir())]


def until(is_true):
    checks.until("the condition", is_true, PATIENCE, every=0.02)


def slow(scenario):
    """Keeps a scenario out of the default run. It stands for pytest's marker, since `npm test` has no pytest."""
    scenario.is_slow = True
    return scenario
