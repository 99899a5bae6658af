"""Real nodes with keys, their clients, and what Prometheus would read from them."""

from __future__ import annotations

import os
import random
import shlex
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from timeline import Scrape

PATIENCE = 90
PICTURE = b"\xff\xd8\xff\xe0" + bytes(5000)


def until(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not holds():
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.3)


def samples(page: str, labels: str) -> dict[str, float]:
    values = {}
    for line in page.splitlines():
        if line.startswith("heliograph_"):
            series, value = line.rsplit(" ", 1)
            name, _, own = series.removesuffix("}").partition("{")
            values[f"{name}{{{labels},{own}}}"] = float(value)
    return values


class Plant:
    def __init__(self, program: str, nodes: int) -> None:
        self.program = program
        self.temporary = tempfile.TemporaryDirectory()
        self.folder = Path(self.temporary.name)
        net = f"127.{random.randint(2, 250)}.{random.randint(2, 250)}"
        self.hosts = {node: f"{net}.{node}" for node in range(1, nodes + 1)}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.watcher_file = self.folder / "heliograph-card.prom"
        self.archiver_file = self.folder / "helio-archive-records.prom"
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(self.folder),
            "HELIO_KEY": "heliograph-keys/admin.pem",
            "HELIO_NODES": ",".join(f"{host}:7400" for host in self.hosts.values()),
        }

    def open(self) -> None:
        (self.folder / "a.jpg").write_bytes(PICTURE)
        self.helio(f"keys init --nodes {len(self.hosts)}")
        for node in self.hosts:
            self.start(node)
        self.helio(f"register archive --timeout {PATIENCE}")
        self.helio("keys client prometheus --receive prometheus")
        self.helio("keys client camera --send-to '*' --s3")
        self.helio("route add line --to archive")

    def close(self) -> None:
        for name in list(self.processes):
            self.kill(name)
        self.temporary.cleanup()

    def helio(self, line: str, succeeds: bool = True) -> str:
        command = [self.program, *shlex.split(line)]
        ran = subprocess.run(command, cwd=self.folder, env=self.environment, capture_output=True, text=True, timeout=2 * PATIENCE)
        assert (ran.returncode == 0) == succeeds, f"{line}: {ran.stdout}{ran.stderr}"
        return ran.stdout

    def spawn(self, name: str, line: str) -> None:
        with (self.folder / f"{name}.log").open("a") as log:
            command = [self.program, *shlex.split(line)]
            self.processes[name] = subprocess.Popen(command, cwd=self.folder, env=self.environment, stdout=log, stderr=log)

    def kill(self, name: str) -> None:
        if process := self.processes.pop(name, None):
            process.kill()
            process.wait()

    def stop(self, node: int) -> None:
        self.processes[f"n{node}"].terminate()
        self.processes[f"n{node}"].wait(PATIENCE)

    def start(self, node: int, flags: str = "") -> None:
        self.kill(f"n{node}")
        flags += "".join(f" --member {number}={host}:7400,{host}:7500" for number, host in self.hosts.items())
        flags += f" --key heliograph-keys/node-{node}.pem --http {self.hosts[node]}:7480 --metrics-inboxes 100"
        self.spawn(f"n{node}", f"node --id {node} --data n{node} --cores 2 --image-bytes-max 1M {flags}")

    def watch(self, receiver: str) -> None:
        (self.folder / "card").mkdir()
        flags = f"--from card --remove --settle 100ms --scan-every 200ms --metrics-file {self.watcher_file}"
        self.spawn("watcher", f"send card --watch --to {receiver} {flags}")

    def write_file(self) -> None:
        (self.folder / f"card/{time.time_ns()}.jpg").write_bytes(PICTURE)

    def ask(
        self, request: str, key: str = "", body: bytes = b"", headers: dict[str, str] | None = None, node: int = 1, port: int = 7480
    ) -> tuple[int, str]:
        """The status is 0 if there is no answer."""
        headers = dict(headers or {})
        if key:
            headers["Authorization"] = "Bearer " + (self.folder / f"{key}.pem").read_text().partition("Token: ")[2].split()[0]
        method, path = request.split()
        try:
            with closing(HTTPConnection(self.hosts[node], port, timeout=PATIENCE)) as connection:
                connection.request(method, path, body, headers)
                answer = connection.getresponse()
                return answer.status, answer.read().decode()
        except (OSError, HTTPException):
            return 0, ""

    def post(self, to: str, key: str = "camera", headers: dict[str, str] | None = None) -> int:
        return self.ask(f"POST /v1/images?from={key or 'camera'}&to={to}", key, PICTURE, headers)[0]

    def scrape(self) -> Scrape:
        values = {}
        for node in self.hosts:
            status, page = self.ask("GET /metrics", "prometheus", node=node)
            labels = f'job="heliograph",instance="n{node}"'
            values |= samples(page, labels) | {f"up{{{labels}}}": float(status == 200)}
        for file in self.folder.glob("*.prom"):
            # As the node exporter serves it.
            values |= samples(file.read_text(), 'job="node"')
            values[f'node_textfile_mtime_seconds{{file="{file}"}}'] = file.stat().st_mtime
        return Scrape(time.time(), values)

    def scrape_when(self, what: str, holds: Callable[[Scrape], object]) -> Scrape:
        last = Scrape(0, {})

        def look() -> object:
            nonlocal last
            last = self.scrape()
            return holds(last)

        until(what, look)
        return last

    def is_healthy(self, scrape: Scrape) -> bool:
        return scrape.sum("health", '"healthy"') == len(self.hosts)
