"""Nodes in a given shape, and their administrator. Each node has a loopback address of its own, so no test looks for free ports."""

from __future__ import annotations

import json
import os
import random
import re
import secrets
import signal
import subprocess
from collections.abc import Iterable, Sequence
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from harness.checks import TIMEOUT, equal, until
from harness.process import Process
from shape import Shape, discards


def token_of(key: Path) -> str:
    return re.search(r"^Token: (.*)", key.read_text(), re.M)[1]


class Cluster:
    timeout = TIMEOUT
    http_port = 7480
    #: A request is repeated after these.
    transient: Any = ConnectionError

    def __init__(self, helio: Path, folder: Path, shape: Shape, flags: str = "", hosts: Sequence[str] = ()) -> None:
        """`flags` replace the default endpoints and limits. In them, `{host}` is the node's address."""
        folder.mkdir()
        self.helio = helio
        self.folder = folder
        self.shape = shape
        self.numbers = list(range(1, shape.nodes + 1))
        self.hosts = hosts or ["127." + ".".join(str(random.randint(2, 250)) for _ in range(3)) for _ in self.numbers]
        self.urls = [f"{'https' if shape.keys else 'http'}://{host}:7480" for host in self.hosts]
        s3 = "" if shape.keys else " --s3={host}:7490"
        self.node_flags = flags or "--http={host}:7480 --segment-bytes=4M --image-bytes-max=1M" + s3
        self.headers: dict[str, str] = {}
        self.nodes: dict[int, Process] = {}
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(folder.resolve()),
            "HELIO_NODES": ",".join(f"{host}:7400" for host in self.hosts),
            "HELIO_VOLATILE_DATA": "1",
        }
        self.admin = {"HELIO_KEY": str(folder.resolve() / "heliograph-keys/admin.pem")} if shape.keys else {}

    def form(self, *key_flags: str) -> Cluster:
        """The first start. `key_flags` are for `helio keys init`."""
        try:
            if self.shape.keys:
                self.run("keys", "init", f"--nodes={self.shape.nodes}", *key_flags)
            self.start()
            if self.shape.keys:
                self.run("keys", "client", "tester", "--admin", f"--timeout={self.timeout}")
                self.headers = {"Authorization": f"Bearer {token_of(self.folder / 'tester.pem')}"}
            if not self.shape.history:
                self.run("cluster", "set", "--retain-for=off", f"--timeout={self.timeout}")
        except BaseException:
            self.kill()
            raise
        return self

    __enter__ = form

    def __exit__(self, kind: type | None = None, *_: object) -> None:
        self.kill()
        if kind is None:
            equal(discards(self.folder.glob("*.log")), [])

    def start_node(self, number: int, *flags: str) -> None:
        """Kills the node first, if it runs."""
        if number in self.nodes:
            self.nodes[number].kill()
        own = self.node_flags.format(host=self.hosts[number - 1]).split()
        command = [self.helio, "node", *self.shape.flags(number, self.hosts), *own, *flags]
        # In our process group, so that whoever ends the suite ends its nodes.
        self.nodes[number] = Process(command, self.folder / f"node-{number}.log", self.environment, start_new_session=False)

    def start(self) -> None:
        for number in self.numbers:
            self.start_node(number)

    def stop(self, numbers: Sequence[int], how: signal.Signals = signal.SIGTERM) -> None:
        for number in numbers:
            self.nodes[number].send_signal(how)
        for number in numbers:
            self.nodes[number].wait(self.timeout)
            del self.nodes[number]

    def kill(self) -> None:
        self.stop(list(self.nodes), signal.SIGKILL)

    def spawn(self, name: str, *arguments: str | Path) -> Process:
        """Starts `helio` as the administrator. The caller ends it."""
        return Process([self.helio, *arguments], self.folder / f"{name}.log", self.environment | self.admin, start_new_session=False)

    def attempt(self, *arguments: str | Path, timeout: float = 0, **environment: str) -> subprocess.CompletedProcess[str]:
        """Runs `helio` as the administrator, and returns how it ended."""
        options = {"cwd": self.folder, "env": self.environment | self.admin | environment, "stdin": subprocess.DEVNULL}
        return subprocess.run([self.helio, *arguments], **options, capture_output=True, text=True, timeout=timeout or self.timeout)

    def run(self, *arguments: str | Path, timeout: float = 0) -> str:
        """The same for a command that must succeed. Returns its output."""
        ended = self.attempt(*arguments, timeout=timeout)
        assert ended.returncode == 0, f"helio {arguments}: {ended.stderr}"
        return ended.stdout

    def find(self, name: str, *filters: str) -> list[dict]:
        return [json.loads(line) for line in self.run("find", name, *filters, "--json").splitlines()]

    def exchange(
        self, method: str, target: str, body: bytes | None = None, headers: Iterable = (), port: int = 0, node: int = 1
    ) -> tuple[int, bytes]:
        """The status and body of one request, whose headers are pairs."""
        pairs = [*self.headers.items(), *headers]
        if "Content-Length" not in dict(pairs):
            pairs.append(("Content-Length", len(body or b"")))
        with closing(HTTPConnection(self.hosts[node - 1], port or self.http_port, timeout=TIMEOUT)) as connection:
            connection.putrequest(method, target)
            for name, value in pairs:
                connection.putheader(name, value)
            connection.endheaders(body)
            answer = connection.getresponse()
            return answer.status, answer.read()

    def is_ready(self, node: int = 1, port: int = 0) -> bool:
        try:
            return self.exchange("GET", "/readyz", port=port, node=node)[0] == 200
        except self.transient:
            return False

    def fetch(self, method: str, target: str, body: bytes | None = None, headers: Sequence = (), tolerated: Sequence[int] = ()) -> bytes:
        """The body of the answer, as soon as the cluster is there."""

        def attempt() -> object:
            answer = self.exchange(method, target, body, headers)
            return answer[0] not in (429, 503, 504) and answer

        status, content = until(f"an answer to {method} {target}", attempt, self.timeout, despite=self.transient)
        assert status < 300 or status in tolerated, f"{method} {target}: {status} {content}"
        return content

    def request(self, method: str, path: str, body: bytes | None = None, /, **query: object) -> bytes:
        return self.fetch(method, f"/v1/{path}?{urlencode(query, doseq=True)}", body, [("Idempotency-Key", secrets.token_hex(16))])

    def page(self, name: str, **query: object) -> dict:
        return json.loads(self.request("GET", f"inboxes/{name}", **query))

    def images(self, name: str) -> list[dict]:
        images = []
        after = 0
        while after is not None:
            page = self.page(name, after=after)
            images += page["images"]
            after = page["next_after"]
        return images
