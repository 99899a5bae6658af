"""Opens short connections of every kind for an hour, and fails if a node's memory still grows in the second half.

History and sessions are kept for a minute, so that nothing that a node is meant to remember grows.
"""

import contextlib
import json
import os
import re
import secrets
import socket
import ssl
import statistics
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPSConnection
from pathlib import Path

from harness.checks import TIMEOUT, select
from harness.cluster import Cluster
from shape import chosen

FLAGS = "--http={host}:7480 --session-idle-seconds=60 --upload-idle-seconds=60"
IMAGE = b"\xff\xd8\xff\xe0" + os.urandom(20_000)
#: By how much the last quarter's mean may exceed that of the third.
GROWTH = 1.05
SAMPLES = 120


class Client:
    def __init__(self, cluster):
        self.cluster = cluster
        self.tls = ssl.create_default_context(cafile=cluster.folder / "tester.pem")
        self.tls.check_hostname = False  # The nodes' addresses are random.
        (cluster.folder / "a.jpg").write_bytes(IMAGE)
        cluster.run("cluster", "set", "--retain-for=1m")
        cluster.run("register", "web", "folder", "idle")
        cluster.run("register", "jobs", "empty", "--pool")

    @contextlib.contextmanager
    def connection(self, host):
        with contextlib.closing(HTTPSConnection(host, 7480, timeout=TIMEOUT, context=self.tls)) as connection:
            yield connection

    def ask(self, host, method, target, body=None, **headers):
        """One request on a connection of its own. A busy node may refuse it."""
        with self.connection(host) as connection:
            connection.request(method, target, body, self.cluster.headers | headers)
            answer = connection.getresponse()
            content = answer.read()
        assert answer.status < 300 or answer.status in (429, 503, 504), f"{method} {target}: {answer.status} {content}"
        return content if answer.status < 300 else None

    def leave(self, host, method, target, **headers):
        """Hangs up in the middle of a request."""
        with self.connection(host) as connection:
            connection.request(method, target, IMAGE if method == "POST" else None, self.cluster.headers | headers)
            time.sleep(0.05)


# Each kind returns how many connections it has opened.


def ports(client, host):
    for port in (7400, 7500, 7480):
        socket.create_connection((host, port), TIMEOUT).close()
    return 3


def probes(client, host):
    for target in ("/readyz", "/metrics", "/v1/cluster"):
        client.ask(host, "GET", target)
    return 3


def requests(client, host):
    client.ask(host, "POST", "/v1/images?from=tester&to=web", IMAGE)
    client.ask(host, "POST", "/v1/images?from=tester&to=web", IMAGE, **{"Idempotency-Key": secrets.token_hex(16)})
    page = json.loads(client.ask(host, "GET", "/v1/inboxes/web") or '{"images": []}')
    if not page["images"]:
        return 3
    last = page["images"][-1]
    assert client.ask(host, "GET", last["href"]) in (IMAGE, None)
    client.ask(host, "POST", last["ack"])
    return 5


def hangups(client, host):
    client.leave(host, "POST", "/v1/images?from=tester&to=idle", **{"Content-Length": "900000"})
    client.leave(host, "GET", "/v1/inboxes/idle/events")
    client.leave(host, "PUT", f"/v1/pools/empty/leases/{secrets.token_hex(8)}?wait_ms=20000")
    return 3


def commands(client, host):
    for command in ("send a.jpg --to=folder,jobs", "inbox folder --out=out", "work jobs -- true", "list"):
        name, *arguments = command.split()
        client.cluster.run(name, f"--nodes={host}:7400", *arguments)
    for file in (client.cluster.folder / "out").glob("*.jpg"):
        file.unlink()
    return 4


def resident_mib(node):
    """The memory that a node has allocated, and the pages of files that it has mapped."""
    status = Path(f"/proc/{node.pid}/status").read_text()
    return [int(re.search(rf"{name}:\s+(\d+)", status)[1]) / 1024 for name in ("RssAnon", "RssFile")]


def measure(client, kinds, minutes, pause):
    """Returns the samples of each node."""
    is_over = threading.Event()
    opened = Counter()

    def repeat(kind):
        rounds = 0
        while not is_over.wait(pause):
            opened[kind.__name__] += kind(client, client.cluster.hosts[rounds % len(client.cluster.hosts)])
            rounds += 1

    samples = {number: [] for number in client.cluster.numbers}
    with ThreadPoolExecutor(len(kinds)) as pool:
        loads = [pool.submit(repeat, kind) for kind in kinds]
        try:
            for sample in range(1, SAMPLES + 1):
                time.sleep(minutes * 60 / SAMPLES)
                for load in filter(lambda load: load.done(), loads):
                    load.result()
                for number, node in client.cluster.nodes.items():
                    samples[number].append(resident_mib(node))
                if sample % 6 == 0:
                    figures = "  ".join(f"{found[-1][0]:5.1f} + {found[-1][1]:3.0f}" for found in samples.values())
                    print(f"{minutes * sample / SAMPLES:5.1f} min {sum(opened.values()):8} connections  {figures}", flush=True)
        finally:
            is_over.set()
    print(", ".join(f"{name}: {count}" for name, count in opened.items()))
    assert len(opened) == len(kinds), "a kind of connection never ended"
    return samples


def test_memory_stays_flat(helio, folder, pytestconfig):
    options = pytestconfig.option
    kinds = select([ports, probes, requests, hangups, commands], options.connections.split(",") if options.connections else [])
    shape = chosen().pinned(keys=True)  # TLS keeps the most for each connection.
    print(f"{shape}; MiB of each node: allocated + mapped files", flush=True)
    with Cluster(helio, folder / "cluster", shape, FLAGS) as cluster:
        samples = measure(Client(cluster), kinds, options.minutes, options.pause)
    quarter = SAMPLES // 4
    for number, found in samples.items():
        totals = [sum(sample) for sample in found]
        third, last = statistics.mean(totals[2 * quarter : 3 * quarter]), statistics.mean(totals[3 * quarter :])
        print(f"node {number}: {third:.0f} MiB in the third quarter, {last:.0f} MiB in the last")
        assert last <= third * GROWTH, f"node {number} keeps growing"
