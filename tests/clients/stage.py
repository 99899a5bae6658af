"""What a scenario about addresses works with: three clusters, addresses that it can swap, and clients that live through it."""

import contextlib
import itertools
import json
import queue
import shutil
import subprocess
import sys
import tempfile
import threading
import time
import uuid
from pathlib import Path
from typing import NamedTuple

from clients.machines import PORT, Machine, Resolver
from harness.checks import TIMEOUT, equal, until
from harness.cluster import Cluster
from shape import chosen

#: Every node's certificate is valid for it.
NAME = "node.heliograph"
URL = f"http://{NAME}:{PORT}"
FLAGS = f"--http={{host}}:{PORT} --http-names={NAME} --segment-bytes=4M --image-bytes-max=1M"
#: Of `helio gateway`, whose answers name no cluster.
GATEWAY_PORT = PORT + 1
#: Of a gateway of `own` that does not allow the name.
NAMELESS_PORT = PORT + 2
#: Of a client that is expected to give up.
SHORT_PATIENCE = 2
#: A silent address costs 4 s. Without probes it would cost 35.
PROMPT_SECONDS = 25


class Clusters(NamedTuple):
    """They have one certificate authority. What a client decides does not depend on the number of nodes, so each has one."""

    own: Cluster
    #: It knows the same keys.
    twin: Cluster
    empty: Cluster


class Client:
    """It begins at its first address."""

    def __init__(self, stage, addresses, environment=None, **settings):
        settings = {"addresses": addresses, "key_file": str(stage.key), "patience": TIMEOUT / 2, **settings}
        variables = [f"{name}={value}" for name, value in (environment or {}).items()]
        command = [*stage.resolver.prefix, "env", *variables, *stage.camera_command, json.dumps(settings)]
        self.log = stage.folder / f"client-{next(stage.numbers)}.log"
        self.handled = []
        self._stage = stage
        self._answers = queue.Queue()
        with open(self.log, "w") as log:
            self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        stage.stack.callback(lambda: print(f"--- {self.log.name}\n{self.log.read_text()[-1500:]}", file=sys.stderr))
        stage.stack.enter_context(self._process)
        stage.stack.callback(self.kill)
        threading.Thread(target=self._listen, daemon=True).start()
        equal(self._answers.get(timeout=TIMEOUT), {"status": 200})

    def _listen(self):
        for facts in map(json.loads, self._process.stdout):
            self.handled.append(facts["handled"]) if "handled" in facts else self._answers.put(facts)
        self._answers.put({"status": None, "error": "the client has ended"})

    def kill(self):
        self._process.kill()
        self._process.wait()

    def order(self, do, **more):
        print(json.dumps({"do": do, "to": self._stage.receiver, **more}), file=self._process.stdin, flush=True)
        return self._answers.get(timeout=TIMEOUT)

    def sends(self, count=1, do="send", **more):
        names = [f"image-{next(self._stage.numbers)}" for _ in range(count)]
        began = time.monotonic()
        answer = self.order(do, names=names, **more)
        assert answer["status"] == 200, answer
        assert count > 1 or time.monotonic() - began < PROMPT_SECONDS
        self._stage.sent += names
        return answer

    def sends_until(self, what, condition):
        until(what, lambda: self.sends() and condition(), TIMEOUT / 2)

    def fails(self, status, **more):
        answer = self.order("send", names=["refused"], **more)
        assert answer["status"] == status, answer
        return answer

    def has_said(self, text):
        return text in self.log.read_text()


class Stage:
    """The machines, resolver, receiver and clients of one scenario. `camera_command` starts camera.py or camera.mjs."""

    def __init__(self, stack, clusters, camera_command, port):
        self.stack = stack
        self.clusters = clusters
        self.camera_command = camera_command
        self.has_spool = not str(camera_command[-1]).endswith(".mjs")
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        #: Where a machine may lead.
        self.own, self.twin, self.empty = ((cluster.hosts[0], port) for cluster in clusters)
        self.key = clusters.own.folder / "tester.pem"
        self.resolver = Resolver(self.folder)
        self.receiver = f"part-{uuid.uuid4().hex[:12]}"
        self.numbers = itertools.count()
        self.sent = []
        clusters.own.run("register", self.receiver)

    def machines(self, *gateways):
        """Those without a gateway are off."""
        made = [Machine() for _ in gateways]
        for machine, gateway in zip(made, gateways):
            self.stack.callback(machine.switch_off)
            if gateway:
                machine.serve(gateway)
        return made

    def point(self, *machines):
        self.resolver.point(NAME, *(machine.ip for machine in machines))

    def client(self, addresses, **settings):
        return Client(self, [getattr(address, "url", address) for address in addresses], **settings)

    def settled(self, addresses, machine, **settings):
        """A client that has succeeded at this machine, and knows its cluster. The twin knows the receiver, too."""
        self.clusters.twin.run("register", self.receiver)
        client = self.client(addresses, **settings)
        client.sends_until("the cluster's id", lambda: b"heliograph-cluster: " in machine.heard.lower())
        return client

    def arrived(self, cluster):
        return [image["name"] for image in cluster.images(self.receiver)]

    def is_all_at_home(self):
        equal(self.arrived(self.clusters.own), self.sent)
        self.clusters.twin.run("register", self.receiver)
        equal(self.arrived(self.clusters.twin), [])


@contextlib.contextmanager
def sibling(cluster, folder, hosts=()):
    """Another cluster with the same node keys."""
    other = Cluster(cluster.helio, folder, cluster.shape.pinned(nodes=1), FLAGS, hosts)
    shutil.copytree(cluster.folder / "heliograph-keys", folder / "heliograph-keys")
    other.headers = cluster.headers
    try:
        other.start()
        until("a cluster", other.is_ready)
        yield other
    finally:
        other.kill()


def start_gateway(stack, cluster, port=GATEWAY_PORT, name=NAME):
    gateway = cluster.spawn(f"gateway-{port}", "gateway", f"--http={cluster.hosts[0]}:{port}", f"--http-names={name}")
    stack.callback(gateway.kill)
    until("a gateway", lambda: cluster.is_ready(port=port))


@contextlib.contextmanager
def running(helio, folder):
    with contextlib.ExitStack() as stack:
        own = stack.enter_context(Cluster(helio, folder / "own", chosen().pinned(nodes=1, keys=True), FLAGS))
        twin = stack.enter_context(sibling(own, folder / "twin"))
        empty = stack.enter_context(sibling(own, folder / "empty"))
        (folder / "definitions.toml").write_text(own.run("definitions", "export"))
        twin.run("definitions", "apply", folder / "definitions.toml")
        for cluster in own, twin, empty:
            start_gateway(stack, cluster)
        start_gateway(stack, own, NAMELESS_PORT, "other.heliograph")
        yield Clusters(own, twin, empty)


def through_a_gateway_too(scenario):
    """The scenario runs twice: at the nodes' own port, and at GATEWAY_PORT."""
    scenario.runs_through_a_gateway = True
    return scenario
