"""Nodes in a given shape, on loopback addresses of their own, and their administrator."""

import contextlib
import http.client
import json
import os
import random
import re
import secrets
import subprocess
import threading
import time
from urllib.parse import urlencode

from shape import discards

#: Only a failing test waits so long.
TIMEOUT = 90
INTERRUPTED = threading.Event()


def pause(seconds):
    assert not INTERRUPTED.wait(seconds), "interrupted"


def until(what, condition, timeout=TIMEOUT):
    """Returns the first true value of `condition`."""
    deadline = time.monotonic() + timeout
    while not (value := condition()):
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        pause(0.25)
    return value


def equal(found, expected):
    assert found == expected, f"found {found!r}, expected {expected!r}"


class Cluster:
    def __init__(self, helio, folder, shape):
        folder.mkdir()
        self.helio = helio
        self.folder = folder
        self.shape = shape
        self.hosts = ["127." + ".".join(str(random.randint(2, 250)) for _ in range(3)) for _ in range(shape.nodes)]
        self.urls = [f"{'https' if shape.keys else 'http'}://{host}:7480" for host in self.hosts]
        self.headers = {}
        self.nodes = []
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(folder),
            "HELIO_NODES": ",".join(f"{host}:7400" for host in self.hosts),
        }

    def __enter__(self):
        try:
            if self.shape.keys:
                self.run("keys", "init", "--nodes", str(len(self.hosts)))
            self.start()
            if self.shape.keys:
                self.run("keys", "client", "tester", "--admin", "--timeout", str(TIMEOUT))
                token = re.search(r"^Token: (.*)", (self.folder / "tester.pem").read_text(), re.M)[1]
                self.headers = {"Authorization": f"Bearer {token}"}
            if not self.shape.history:
                self.request("PUT", "retention", for_ms=0)
        except BaseException:
            self.kill()
            raise
        return self

    def __exit__(self, *_):
        self.kill()

    def discards(self):
        return discards(sorted(self.folder.glob("node-*.log")))

    def start(self):
        members = [f"--member={number}={host}:7400,{host}:7500" for number, host in enumerate(self.hosts, 1)]
        for number, host in enumerate(self.hosts, 1):
            own = [f"--id={number}", *self.shape.flags(f"data-{number}"), f"--http={host}:7480"]
            own.append(f"--key=heliograph-keys/node-{number}.pem" if self.shape.keys else f"--s3={host}:7490")
            command = [self.helio, "node", *own, *members, "--segment-bytes=4M", "--image-bytes-max=1M"]
            with open(self.folder / f"node-{number}.log", "a") as log:
                self.nodes.append(subprocess.Popen(command, cwd=self.folder, env=self.environment, stdout=log, stderr=log))

    def kill_one(self, node):
        """Kills a node, and starts it again."""
        node.kill()
        node.wait()
        at = self.nodes.index(node)
        with open(self.folder / f"node-{at + 1}.log", "a") as log:
            self.nodes[at] = subprocess.Popen(node.args, cwd=self.folder, env=self.environment, stdout=log, stderr=log)

    def kill(self):
        for node in self.nodes:
            node.kill()
        while self.nodes:
            self.nodes.pop().wait()

    def attempt(self, *arguments, **environment):
        """Runs `helio` as the administrator, and returns how it ended."""
        key = {"HELIO_KEY": "heliograph-keys/admin.pem"} if self.shape.keys else {}
        options = {"cwd": self.folder, "env": {**self.environment, **key, **environment}, "stdin": subprocess.DEVNULL}
        return subprocess.run([self.helio, *arguments], **options, capture_output=True, text=True, timeout=TIMEOUT)

    def run(self, *arguments):
        """The same for a command that must succeed. Returns its output."""
        ended = self.attempt(*arguments)
        assert ended.returncode == 0, f"helio {arguments}: {ended.stderr}"
        return ended.stdout

    def find(self, name, *filters):
        return [json.loads(line) for line in self.run("find", name, *filters, "--json").splitlines()]

    def exchange(self, method, target, body=None, headers=(), port=7480):
        """The status and body of one request, whose headers are pairs."""
        with contextlib.closing(http.client.HTTPConnection(self.hosts[0], port, timeout=TIMEOUT)) as connection:
            connection.putrequest(method, target)
            for name, value in [*self.headers.items(), *headers, ("Content-Length", len(body or b""))]:
                connection.putheader(name, value)
            connection.endheaders(body)
            answer = connection.getresponse()
            return answer.status, answer.read()

    def request(self, method, path, body=None, /, **query):
        """The body of the answer, as soon as the cluster is there."""
        headers = {**self.headers, "Idempotency-Key": secrets.token_hex(16)}

        def attempt():
            connection = http.client.HTTPConnection(self.hosts[0], 7480, timeout=TIMEOUT)
            try:
                connection.request(method, f"/v1/{path}?{urlencode(query, doseq=True)}", body, headers)
                answer = connection.getresponse()
                return answer.status not in (429, 503, 504) and (answer.status, answer.read())
            except ConnectionError:
                return None
            finally:
                connection.close()

        status, content = until(f"an answer to {method} {path}", attempt)
        assert status < 300, f"{method} {path}: {status} {content}"
        return content

    def page(self, name, **query):
        return json.loads(self.request("GET", f"inboxes/{name}", **query))

    def images(self, name):
        images = []
        after = 0
        while after is not None:
            page = self.page(name, after=after)
            images += page["images"]
            after = page["next_after"]
        return images
