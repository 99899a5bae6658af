"""Three nodes with keys, in network namespaces behind one bridge."""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import time
from collections.abc import Iterable
from typing import Any, NamedTuple

NODES = (1, 2, 3)
CLIENT_PORT, PEER_PORT, HTTP_PORT, S3_PORT = 7400, 7401, 7480, 9000


class Result(NamedTuple):
    figure: str
    holds: bool


def shell(command: str, text: str = "") -> str:
    return subprocess.run(command, shell=True, check=True, input=text, stdout=subprocess.PIPE, text=True).stdout


def host(node: int) -> str:
    return f"10.87.0.{node}"


class Site:
    """The nodes, and the switch in this process's namespace, where the cameras are. Its processes end with the namespace."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.options = options
        self.nodes: dict[int, subprocess.Popen[bytes]] = {}
        shell("ip link set lo up && ip link add switch address 02:00:00:00:87:00 type bridge && ip addr add 10.87.0.254/24 dev switch")
        self.helio("keys init --nodes 3")
        os.environ["HELIO_KEY"] = os.path.abspath("heliograph-keys/admin.pem")
        os.environ["HELIO_NODES"] = ",".join(f"{host(node)}:{CLIENT_PORT}" for node in NODES)
        for node in NODES:
            self.plug_in(node)
        # Cameras use small frames, so they reach every node whatever its port drops. A bridge keeps an MTU that was changed.
        shell("ip link set switch mtu 1500 up")
        self.helio("register detect --pool --timeout 90")
        self.helio("keys client cameras --send-as 'camera*' --send-to '*' --s3")
        self.leader = int(str(self.status()["leader"]).lstrip("n"))
        self.victim = self.leader if options.at == "leader" else self.leader % len(NODES) + 1

    def plug_in(self, node: int) -> None:
        shell(f"ip netns add n{node} && ip link add port{node} mtu 9000 type veth peer name eth0 mtu 9000 netns n{node}")
        shell(f"ip link set port{node} master switch up")
        shell(f"ip -n n{node} -batch -", f"addr add {host(node)}/24 dev eth0\nlink set eth0 gso_max_segs 1 up\nlink set lo up\n")
        self.run(node)

    def run(self, node: int) -> None:
        members = " ".join(f"--member {other}={host(other)}:{CLIENT_PORT},{host(other)}:{PEER_PORT}" for other in NODES)
        segment = "1M" if self.options.situation == "catch-up" else "4M"  # So that it needs a snapshot.
        flags = (
            f"--id {node} --data data-{node} --cores {self.options.cores} --key heliograph-keys/node-{node}.pem --segment-bytes {segment} "
            f"--client {host(node)}:{CLIENT_PORT} --peer {host(node)}:{PEER_PORT} --http {host(node)}:{HTTP_PORT} {members} "
            f"--s3 {host(node)}:{S3_PORT} --s3-secret heliograph-keys/s3.secret --log {self.options.log or 'warn'}"
        )
        with open(f"node-{node}.log", "ab") as log:
            command = ["nsenter", f"--net=/run/netns/n{node}", self.options.helio, "node", *flags.split()]
            self.nodes[node] = subprocess.Popen(command, stdout=log, stderr=log)

    def helio(self, arguments: str) -> str:
        return shell(f"'{self.options.helio}' {arguments} 2>>commands.log")

    def status(self) -> Any:
        return json.loads(self.helio("status --json --timeout 10 || true"))

    def verdict(self) -> str:
        return "; ".join(trouble["reason"] for trouble in self.status()["health"]["troubles"]) or "healthy"

    def term(self) -> int:
        return max(int(node.get("term") or 0) for node in self.status()["nodes"])

    def waiting(self) -> tuple[int, float]:
        """The images in the pool, and when that was."""
        began = time.monotonic()
        return int(json.loads(self.helio("list detect --json"))["images"]), (began + time.monotonic()) / 2

    def rate(self, seconds: int) -> float:
        """The images that the pool gets in a second."""
        before, began = self.waiting()
        time.sleep(seconds)
        after, ended = self.waiting()
        return (after - before) / (ended - began)

    def limit(self, node: int, mbit: float) -> None:
        rule = f"root tbf rate {mbit}mbit burst 32k latency 50ms"
        shell(f"tc qdisc replace dev port{node} {rule} && tc -n n{node} qdisc replace dev eth0 {rule}")

    def sender(self, name: str, node: int, arguments: str, knows_all: bool = False) -> list[str]:
        known = [node, *(other for other in NODES if knows_all and other != node)]
        addresses = ",".join(f"{host(other)}:{CLIENT_PORT}" for other in known)
        common = f"--from camera-{name} --key cameras.pem --timeout never --nodes {addresses}"
        return [self.options.sender or self.options.helio, "send", *arguments.split(), *common.split()]

    def connections(self) -> set[tuple[int, str, str]]:
        """Both ends of each connection between nodes: the node, its own address, and the other's."""
        listed = {node: shell(f"ip netns exec n{node} ss -Htn state established").splitlines() for node in NODES}
        rows = [(node, line.split()) for node, lines in listed.items() for line in lines]
        return {(node, row[2], row[3]) for node, row in rows if any(end.endswith(f":{PEER_PORT}") for end in row[2:4])}

    def forget(self, connections: Iterable[tuple[int, str, str]]) -> None:
        """Sends their packets to a hardware address that nobody has."""
        rules = {node: "neigh add 10.87.0.99 lladdr 02:00:00:00:87:99 dev eth0\nroute add default via 10.87.0.99 table 99\n" for node in NODES}
        for node, own, other in connections:
            rules[node] += f"rule add ipproto tcp sport {own.split(':')[1]} dport {other.split(':')[1]} to {other.split(':')[0]} table 99\n"
        for node in NODES:
            shell(f"ip -n n{node} -batch -", rules[node])
