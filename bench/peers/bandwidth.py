"""`compare --bandwidth`: how the rate of each system grows with its nodes, when their bandwidth is the limit."""

from __future__ import annotations

import contextlib
import json
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

import clusters
import network
import versions
from clusters import Cluster
from results import FAULTS, Case
from servers import Servers

PEERS = {"rabbit": "RabbitMQ", "nats": "NATS"}
# The measured traffic includes headers. With three copies, 20 Mbit/s allow 38 such images a second on three nodes and
# twice that on six, but only 19 through the leader of a peer's single queue.
CASE = Case(64 << 10, 4)
CAMERAS_PER_NODE = 4
WORKERS_PER_NODE = 2
# The warm-up is this long, plus twice the time for which images queue. At 20 Mbit/s that is about 10 s on three nodes
# and 15 s on six. The rate counts only the images that reach a receiver after it.
WARM_UP_SECONDS_MIN = 5
# A quarter of the load generator's timeouts.
QUEUEING_SECONDS_MAX = 30
OWN_QUEUES = "one for each camera"
ONE_QUEUE = "one"


class Plan(NamedTuple):
    bits_per_second: int
    node_counts: list[int]
    peers: list[str]
    case: Case
    seconds: float
    rounds: int

    def queueing_seconds(self, nodes: int) -> float:
        """How long the leader of a single queue needs to send all images in flight to its two followers."""
        return 2 * CAMERAS_PER_NODE * nodes * self.case.in_flight * self.case.image_bytes * 8 / self.bits_per_second


class Programs(NamedTuple):
    helio: Path
    generator: Path


class System(NamedTuple):
    name: str
    copies: int

    def title(self) -> str:
        return PEERS.get(self.name, "Heliograph")


class Setup(NamedTuple):
    queues: str
    system: System
    nodes: int


class Turn(NamedTuple):
    rate: float
    # Bytes that all nodes received, divided by those of the delivered images.
    entries: float
    # The share of its bandwidth that a node used in its busier direction: the mean of the nodes, and the highest.
    # If even the highest is far below 100 %, something else was the limit.
    use_mean: float
    use_max: float
    # Images lost, duplicated and out of order, for each camera and including the warm-up. Order does not count with one
    # queue.
    faults: tuple[int, int, int]


@contextlib.contextmanager
def running(system: System, nodes: int, plan: Plan, programs: Programs, parent: Path) -> Iterator[Cluster]:
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="peers-", dir=parent)))
        hosts = [network.add_host(number + 1, stack) for number in range(nodes)]
        for host in hosts:
            host.limit(plan.bits_per_second)
        processes = Servers(system.name, folder / system.name)
        stack.callback(processes.stop)
        cluster: Cluster
        if system.name == "helio":
            cluster = clusters.Helio(processes, hosts, programs.helio, system.copies)
        elif system.name == "rabbit":
            cluster = clusters.Rabbit(processes, hosts, programs.generator)
        else:
            cluster = clusters.Nats(processes, hosts)
        cluster.start()
        yield cluster


def place_clients(cluster: Cluster, queues: str) -> clusters.Clients:
    cameras = CAMERAS_PER_NODE * len(cluster.hosts)
    if queues == ONE_QUEUE:
        return cluster.place(["shared"] * cameras, ["shared"] * WORKERS_PER_NODE * len(cluster.hosts))
    names = [f"line-{number}" for number in range(cameras)]
    return cluster.place(names, names)


def run_turn(cluster: Cluster, queues: str, plan: Plan, generator: Path) -> Turn:
    clients = [",".join(map(str, endpoints)) for endpoints in place_clients(cluster, queues)]
    warm_up = WARM_UP_SECONDS_MIN + 2 * plan.queueing_seconds(len(cluster.hosts))
    command = [str(part) for part in (generator, "cameras", cluster.servers.system, *plan.case, warm_up, plan.seconds)]
    reports, traffic = [], []
    # The generator bounds its own time. Its errors follow the servers' output.
    with open(cluster.servers.folder / "output", "ab") as output:
        load = subprocess.Popen(command + clients, env=cluster.servers.environment, stdout=subprocess.PIPE, stderr=output)
    try:
        for line in load.stdout or []:
            traffic.append([host.traffic() for host in cluster.hosts])
            reports.append(json.loads(line))
        if load.wait() != 0:
            raise cluster.servers.failure(f"the load on {len(cluster.hosts)} nodes failed")
    finally:
        load.kill()
        load.wait()
    cluster.servers.check_alive()
    opened, closed, faults = reports
    images = closed["delivered"] - opened["delivered"]
    seconds = closed["seconds"] - opened["seconds"]
    received = [after.received - before.received for before, after in zip(traffic[0], traffic[1])]
    sent = [after.sent - before.sent for before, after in zip(traffic[0], traffic[1])]
    uses = [max(directions) * 8 / seconds / plan.bits_per_second for directions in zip(received, sent)]
    return Turn(
        rate=images / seconds,
        entries=quotient(sum(received), images * plan.case.image_bytes),
        use_mean=sum(uses) / len(uses),
        use_max=max(uses),
        faults=(faults["lost"], faults["duplicates"], faults["out_of_order"]),
    )


def quotient(dividend: float, divisor: float) -> float:
    """A window in which nothing was delivered is a result, too."""
    return dividend / divisor if divisor else float("nan")


def faults_text(turns: list[Turn]) -> str:
    return "/".join(str(sum(counts)) for counts in zip(*(turn.faults for turn in turns)))


def detail_line(cells: Sequence[object]) -> str:
    return "{:<10} {:>6} {:>5}  {:<19} {:>8} {:>7} {:>9} {:>8} {:>15}".format(*cells)


def detail(setup: Setup, turn: Turn) -> str:
    figures = [f"{turn.rate:.1f}", f"{turn.entries:.2f}", f"{turn.use_mean:.0%}", f"{turn.use_max:.0%}"]
    return detail_line([setup.system.title(), setup.system.copies, setup.nodes, setup.queues, *figures, faults_text([turn])])


def summary(turns: dict[Setup, list[Turn]], systems: list[System], node_counts: list[int]) -> str:
    """A Markdown table with the median of the rounds."""
    first, *others = node_counts
    head = ["queues", "system", "copies", *(f"images/s, {nodes} nodes" for nodes in node_counts)]
    head += [*(f"{nodes} ÷ {first}" for nodes in others), "enters nodes", "lost/dup/order"]
    rows = [head, ["---"] * len(head)]
    for queues in (ONE_QUEUE, OWN_QUEUES):
        for system in systems:
            columns = [turns[Setup(queues, system, nodes)] for nodes in node_counts]
            rates = [median(turn.rate for turn in column) for column in columns]
            row = [queues, system.title(), str(system.copies), *(f"{rate:.1f}" for rate in rates)]
            row += [f"{quotient(rate, rates[0]):.2f}" for rate in rates[1:]]
            row.append(", ".join(f"{median(turn.entries for turn in column):.1f}" for column in columns))
            rows.append([*row, faults_text([turn for column in columns for turn in column])])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def setup_json(setup: Setup, turns: list[Turn]) -> dict[str, Any]:
    entries = [turn.entries for turn in turns if turn.rate]
    return {
        "queues": setup.queues,
        "system": setup.system.name,
        "copies": setup.system.copies,
        "nodes": setup.nodes,
        "images_per_second": median(turn.rate for turn in turns),
        "enters_nodes": median(entries) if entries else None,
        **{name: sum(turn.faults[at] for turn in turns) for at, name in enumerate(FAULTS)},
    }


def compare(plan: Plan, programs: Programs, folder: Path) -> dict[str, Any]:
    """Prints the tables, and returns what `--json` prints."""
    network.isolate()
    systems = [System("helio", 2), System("helio", 3), *(System(peer, clusters.REPLICAS) for peer in plan.peers)]
    turns: dict[Setup, list[Turn]] = {}
    peers = {}
    head = ["system", "copies", "nodes", "queues", "images/s", "enters", "mean use", "max use", "lost/dup/order"]
    print(detail_line(head), flush=True)
    for nodes in plan.node_counts * plan.rounds:
        for system in systems:
            with running(system, nodes, plan, programs, folder) as cluster:
                if system.name in PEERS:
                    address = cluster.hosts[0].address
                    peers[system.name] = versions.reported(cluster.servers, address, clusters.CLIENT_PORT)
                # In this order, RabbitMQ balances the cameras' queues over an empty cluster.
                for queues in (OWN_QUEUES, ONE_QUEUE):
                    setup = Setup(queues, system, nodes)
                    turn = run_turn(cluster, queues, plan, programs.generator)
                    turns.setdefault(setup, []).append(turn)
                    print(detail(setup, turn), flush=True)
    print(f"\n{summary(turns, systems, plan.node_counts)}")
    return {
        "shape": {"cores": clusters.HELIO_CORES, "keys": False, "history": False, "drives": 1},
        "versions": peers,
        "congestion_control": Path("/proc/sys/net/ipv4/tcp_congestion_control").read_text().strip(),
        "setups": [setup_json(setup, own) for setup, own in turns.items()],
    }
