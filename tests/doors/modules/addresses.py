"""Checks that a module stays with its cluster, and follows a host name through all its addresses.

    addresses.py [--released] [--kind KIND] FOLDER [PART...]

FOLDER has camera.mjs, and the TypeScript module beside it. This program needs the Python module with its extra, `unshare`,
and `helio` in HELIO. With `--released`, that is a release whose answers do not name their cluster.

Three clusters with one certificate authority run throughout: `own`, its `twin`, which knows the same keys, and an `empty`
one. The clients reach them through addresses that a test can swap. Some parts run again through `helio gateway`, whose
answers name no cluster either. What a client decides does not depend on the number of nodes, so these have one each.
"""

import argparse
import contextlib
import itertools
import json
import queue
import shutil
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[2]))
from harness.checks import HELIO, TIMEOUT, check, equal, pause, require_success, select, summary, until, workspace  # noqa: E402
from harness.cluster import Cluster, token_of  # noqa: E402
from heliograph.spool import waiting  # noqa: E402
from machines import PORT, Machine, Resolver  # noqa: E402
from shape import chosen  # noqa: E402

KINDS = ["python", "asyncio", "typescript"]
#: Every node's certificate is valid for it.
NAME = "node.heliograph"
URL = f"http://{NAME}:{PORT}"
FLAGS = f"--http={{host}}:{PORT} --http-names={NAME} --segment-bytes=4M --image-bytes-max=1M"
#: Of a gateway of `own` that does not allow the name.
NAMELESS_PORT = PORT + 2
#: Of a client that is expected to give up.
SHORT_PATIENCE = 2
#: A silent address costs 4 s. Without probes it would cost 35.
PROMPT_SECONDS = 25


class Client:
    """It begins at its first address."""

    def __init__(self, stage, addresses, environment=None, **settings):
        settings = {"addresses": addresses, "key_file": str(stage.key), "patience": TIMEOUT / 2, **settings}
        program = [sys.executable, Path(__file__).with_name("camera.py"), stage.kind]
        if stage.kind == "typescript":
            program = ["node", options.folder / "camera.mjs"]
        variables = [f"{name}={value}" for name, value in (environment or {}).items()]
        command = [*stage.resolver.prefix, "env", *variables, *program, json.dumps(settings)]
        self.log = stage.folder / f"client-{next(stage.numbers)}.log"
        self.handled = []
        self._stage = stage
        self._answers = queue.Queue()
        with open(self.log, "w") as log:
            self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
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
    """The machines, resolver, receiver and clients of one part."""

    def __init__(self, stack, folder, kind, port):
        folder.mkdir()
        self.stack, self.folder, self.kind = stack, folder, kind
        self.own, self.twin, self.empty = ((cluster.hosts[0], port) for cluster in (own, twin, empty))
        self.key = own.folder / "tester.pem"
        self.resolver = Resolver(folder)
        self.receiver = folder.name
        self.numbers = itertools.count()
        self.sent = []
        own.run("register", self.receiver)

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
        twin.run("register", self.receiver)
        client = self.client(addresses, **settings)
        client.sends_until("the cluster's id", lambda: b"heliograph-cluster: " in machine.heard.lower())
        return client

    def arrived(self, cluster):
        return [image["name"] for image in cluster.images(self.receiver)]

    def is_all_at_home(self):
        equal(self.arrived(own), self.sent)
        twin.run("register", self.receiver)
        equal(self.arrived(twin), [])


def no_return_to_another_cluster(stage):
    for stranger in stage.twin, stage.empty:
        first, second = stage.machines(stage.own, stage.own)
        client = stage.settled([first, second], first)
        first.switch_off()
        client.sends()
        first.serve(stranger)
        client.sends_until("a warning", lambda client=client: client.has_said("stays with cluster"))
        client.sends()
        assert b"POST" not in first.heard
    first.serve(stage.own)
    client.sends_until("the return to its own cluster", lambda: b"POST" in first.heard)
    stage.is_all_at_home()


def outage_is_no_rebuild(stage):
    first, second, third = machines = stage.machines(stage.own, stage.twin, None)
    client = stage.settled(machines, first, patience=SHORT_PATIENCE)
    first.switch_off()
    client.fails(0)
    third.serve(stage.empty)
    client.fails(0, key="own key")
    first.hang()
    client.fails(0)
    first.be_busy()
    client.fails(503)
    first.serve(stage.own)
    client.sends(20, do="stream")
    stage.is_all_at_home()


def swap_between_two_requests(stage):
    for stranger in stage.twin, stage.empty:
        first, second = stage.machines(stage.own, stage.own)
        client = stage.settled([first, second], first)
        first.serve(stranger)
        pause(1)  # Node.js would take a connection that has just been closed for a failure.
        client.sends()
    stage.is_all_at_home()


def swap_is_refused_by_the_node(stage):
    """With a key of its own, or in a bundle, nothing else in the request is foreign to the twin."""
    for order in {"key": stage.receiver}, {"do": "stream", "count": 20}:
        first, second = stage.machines(stage.own, stage.own)
        client = stage.settled([first, second], first)
        first.serve(stage.twin)
        pause(1)
        client.sends(**order)
    stage.is_all_at_home()


def rebuilt_cluster_is_used(stage):
    machines = stage.machines(stage.own, stage.own)
    client = stage.settled(machines, machines[0], patience=SHORT_PATIENCE)
    for machine in machines:
        machine.serve(stage.empty)
    client.fails(403)
    for machine in machines:
        machine.serve(stage.twin)
    stage.sent.clear()
    client.sends()
    assert client.has_said("no address belongs to cluster")
    # It now stays with that one.
    machines[0].serve(stage.own)
    machines[1].switch_off()
    client.fails(0)
    machines[1].serve(stage.twin)
    client.sends()
    equal(stage.arrived(twin), stage.sent)


def new_client_finds_the_cluster_that_knows_it(stage):
    # The twin knows the key, but not the receiver.
    machines = stage.machines(stage.empty, stage.twin, None, stage.own)
    spooled = [{"do": "stream", "count": 20, "spool": str(stage.folder / "spool")}] if stage.kind != "typescript" else []
    for order in [{}, {"do": "stream", "count": 20}, *spooled]:
        client = stage.client(machines, patience=SHORT_PATIENCE * 5)
        client.sends(**order)
        assert client.has_said("lead to different clusters")
    equal(stage.arrived(own), stage.sent)
    client = stage.client(machines)
    client.order("receive")
    until("all images", lambda: client.handled == stage.sent)
    pool = f"{stage.receiver}-pool"
    own.run("register", pool, "--pool")
    own.request("POST", "images", b"job", to=pool, name="job", **{"from": "camera"})
    client = stage.client(machines)
    client.order("work", to=pool)
    until("the job", lambda: client.handled == ["job"])


def spool_of_an_earlier_run_finds_its_cluster(stage):
    """Its frame continues an idempotency key, and is in doubt. The twin knows neither that nor the receiver."""
    first, second = stage.machines(stage.twin, stage.own)
    spool = stage.folder / "spool"
    client = stage.client([second], patience=SHORT_PATIENCE)
    client.order("spool", names=["sent"], spool=str(spool))
    until("the first frame", lambda: stage.arrived(own) and not waiting(spool))
    second.hang()
    client.order("spool", names=["left"], spool=str(spool))
    until("a request that continues the key", lambda: b"/v1/images/after/" in second.heard)
    client.kill()
    second.serve(stage.own)
    stage.client([first, second]).sends(0, do="stream", spool=str(spool))
    equal(stage.arrived(own), ["sent", "left"])


def unknown_receiver_is_still_refused(stage):
    machines = stage.machines(stage.empty, stage.own, None, stage.own)
    client = stage.client(machines, patience=10 * TIMEOUT)
    client.fails(404, to="nobody")
    client.sends()
    client.fails(404, to="nobody")
    stage.is_all_at_home()


def workers_and_spools_wait_for_their_cluster(stage):
    pool = f"{stage.receiver}-pool"
    first, second = machines = stage.machines(stage.own, stage.twin)
    for cluster, name in (own, "own"), (twin, "foreign"):
        cluster.run("register", pool, "--pool")
        cluster.request("POST", "images", b"job", to=pool, name=name, **{"from": "camera"})
    client = stage.settled(machines, first)
    client.order("work", to=pool)
    client.order("receive")
    until("the first images", lambda: sorted(client.handled) == sorted(["own", *stage.sent]))
    until("their acknowledgements", lambda: not stage.arrived(own) and not own.images(pool))
    first.switch_off()
    threading.Timer(4, first.serve, [stage.own]).start()
    client.sends(20, do="stream", **({} if stage.kind == "typescript" else {"spool": str(stage.folder / "spool")}))
    own.request("POST", "images", b"job", to=pool, name="later", **{"from": "camera"})
    until("the later images", lambda: sorted(client.handled) == sorted(["own", "later", *stage.sent]))
    assert client.has_said("stays with cluster")
    equal((stage.arrived(twin), len(twin.images(pool))), ([], 1))


def each_address_of_a_name_is_tried(stage):
    for fault in Machine.switch_off, Machine.hang, Machine.be_busy, lambda machine: machine.serve(stage.empty):
        machines = stage.machines(None, None, None)
        for machine in machines:
            fault(machine)
        stage.point(*machines)
        client = stage.client([URL])
        # The resolver sorts the addresses, so each takes its turn as the only good one.
        for good in machines:
            good.serve(stage.own)
            client.sends()
            assert f"host: {NAME}:{PORT}\r\n".encode() in good.heard.lower()
            fault(good)
    stage.is_all_at_home()


def gateway_that_refuses_the_name_is_skipped(stage):
    machines = stage.machines(None, None)
    stage.point(*machines)
    client = stage.client([URL])
    for good, misnamed in machines, machines[::-1], machines:
        good.serve(stage.own)
        misnamed.serve((own.hosts[0], NAMELESS_PORT))
        client.sends()
    assert client.has_said("the client skips")
    good.serve((own.hosts[0], NAMELESS_PORT))
    assert "--http-names" in client.fails(403)["error"]
    stage.is_all_at_home()


def name_is_looked_up_again(stage):
    old, new, newer, newest = stage.machines(*[stage.own] * 4)
    stage.point(old)
    client = stage.settled([URL], old)
    # The machine still works, hangs, or is off.
    stage.point(new)
    client.sends_until("a request at the new address", lambda: b"POST" in new.heard)
    stage.point(newer)
    new.hang()
    client.sends()
    stage.point(newest)
    newer.switch_off()
    client.sends()
    # All addresses that the client knows belong to another cluster, but the name has moved on.
    stage.point(old)
    newest.serve(stage.twin)
    pause(1.5)
    client.sends()
    stage.is_all_at_home()


def failing_resolver_keeps_the_addresses(stage):
    first, second = machines = stage.machines(stage.own, stage.own)
    client = stage.client([URL], patience=SHORT_PATIENCE)
    assert NAME in client.fails(0)["error"]
    stage.point(*machines)
    pause(1.2)
    client.sends()

    def alternate():
        for off, on in (first, second), (second, first), (first, second):
            off.switch_off()
            on.serve(stage.own)
            pause(1.2)  # The next failure starts a lookup.
            assert client.sends().get("stall", 0) < 2

    stage.point()
    alternate()
    with stage.resolver.hanging():
        alternate()
    stage.is_all_at_home()


def unused_version_of_ip_is_no_outage(stage):
    [machine] = stage.machines(stage.own)
    # It stands for an address at which no node listens, and is refused without leaving this machine.
    stage.resolver.point(NAME, "::ffff:" + Machine().ip, machine.ip)
    client = stage.settled([URL], machine, patience=0)
    machine.serve(stage.twin)
    pause(1)
    stage.sent.clear()
    client.sends()
    equal(stage.arrived(twin), stage.sent)


def certificate_must_have_the_name(stage):
    machines = stage.machines(None, stage.own)
    stage.resolver.point(f"{NAME} wrong.heliograph", *(machine.ip for machine in machines))
    trust = dict.fromkeys(["SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"], stage.key)
    public = {"key_file": None, "token": token_of(stage.key), "environment": trust}
    stage.client([f"https://{NAME}:{PORT}"]).sends()
    stage.client([f"https://{NAME}:{PORT}"], **public).sends()
    assert "is not trusted" in stage.client([f"https://wrong.heliograph:{PORT}"], **public).fails(0)["error"]
    stage.is_all_at_home()


def proxy_of_fetch_gets_the_name(stage):
    absent, proxy = stage.machines(None, stage.own)
    stage.point(absent)
    client = stage.client([URL], proxy=proxy.url)
    client.sends()
    equal(set(client.handled), {URL})


def node_comes_back_empty(stage):
    """With three real nodes, over HTTPS."""
    with Cluster(HELIO, stage.folder / "three", shape.pinned(nodes=3), FLAGS) as cluster:
        cluster.run("register", stage.receiver)
        client = stage.client(cluster.urls, key_file=str(cluster.folder / "tester.pem"))
        client.sends()
        cluster.stop([1], signal.SIGKILL)
        client.sends()
        with sibling(cluster, stage.folder / "alone", cluster.hosts[:1]):
            client.sends_until("a warning", lambda: client.has_said("stays with cluster"))
            client.sends()
        cluster.start_node(1)
        equal(stage.arrived(cluster), stage.sent)


#: Each with whether it runs through `helio gateway`, too.
PARTS = {
    no_return_to_another_cluster: True,
    outage_is_no_rebuild: True,
    swap_between_two_requests: True,
    swap_is_refused_by_the_node: False,
    rebuilt_cluster_is_used: False,
    new_client_finds_the_cluster_that_knows_it: False,
    spool_of_an_earlier_run_finds_its_cluster: False,
    unknown_receiver_is_still_refused: False,
    workers_and_spools_wait_for_their_cluster: True,
    each_address_of_a_name_is_tried: False,
    gateway_that_refuses_the_name_is_skipped: False,
    name_is_looked_up_again: False,
    failing_resolver_keeps_the_addresses: False,
    unused_version_of_ip_is_no_outage: False,
    certificate_must_have_the_name: False,
    proxy_of_fetch_gets_the_name: False,
    node_comes_back_empty: False,
}
#: Parts for one kind of client. Both of Python have the same spool.
ONLY = {spool_of_an_earlier_run_finds_its_cluster: "python", proxy_of_fetch_gets_the_name: "typescript"}


@contextlib.contextmanager
def sibling(cluster, folder, hosts=()):
    """Another cluster with the same node keys."""
    other = Cluster(HELIO, folder, shape, FLAGS, hosts)
    shutil.copytree(cluster.folder / "heliograph-keys", folder / "heliograph-keys")
    other.headers = cluster.headers
    try:
        other.start()
        until("a cluster", other.is_ready)
        yield other
    finally:
        other.kill()


def start_gateway(stack, cluster, port=PORT + 1, name=NAME):
    gateway = cluster.spawn(f"gateway-{port}", "gateway", f"--http={cluster.hosts[0]}:{port}", f"--http-names={name}")
    stack.callback(gateway.kill)
    until("a gateway", lambda: cluster.is_ready(port=port))


def perform(folder, part, kind, port):
    title = f"{kind}: {part.__name__.replace('_', ' ')}{'' if port == PORT else ', through a gateway'}"
    with check(title, folder), contextlib.ExitStack() as stack:
        part(Stage(stack, folder, kind, port))


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("folder", type=Path)
parser.add_argument("parts", nargs="*")
parser.add_argument("--kind", action="append", choices=KINDS)
parser.add_argument("--released", action="store_true")
options = parser.parse_intermixed_args()
shape = chosen().pinned(nodes=1, keys=True)
cells = [
    (part, kind, port)
    for part in select(PARTS, options.parts)
    for kind in options.kind or KINDS
    for port in ([PORT, PORT + 1] if PARTS[part] and not options.released else [PORT])
    if ONLY.get(part, kind) == kind and not (part is swap_is_refused_by_the_node and options.released)
]
signal.signal(signal.SIGIO, signal.SIG_IGN)

with workspace("addresses") as work:
    require_success("mount namespaces", *Resolver(work).prefix, "true")
    with check("the clusters"), contextlib.ExitStack() as running:
        own = running.enter_context(Cluster(HELIO, work / "own", shape, FLAGS))
        twin, empty = (running.enter_context(sibling(own, work / name)) for name in ("twin", "empty"))
        (work / "definitions.toml").write_text(own.run("definitions", "export"))
        twin.run("definitions", "apply", work / "definitions.toml")
        for cluster in own, twin, empty:
            start_gateway(running, cluster)
        start_gateway(running, own, NAMELESS_PORT, "other.heliograph")
        with ThreadPoolExecutor(6) as threads:
            for number, cell in enumerate(cells):
                threads.submit(perform, work / f"part-{number}", *cell)
sys.exit(summary())
