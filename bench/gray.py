"""Measures what a backlog and a half-broken network cost, each beside its control in the same run.

Three nodes with keys run in network namespaces behind one bridge. It needs root, `ip`, `tc` and `ss`. The exit code is 1 if a
figure misses its bound. docs/design/failures.md has the results.
"""

from __future__ import annotations

import argparse
import http.client
import json
import os
import re
import ssl
import struct
import subprocess
import sys
import tempfile
import threading
import time
import uuid
import zlib
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, NamedTuple

NODES = (1, 2, 3)
CLIENT_PORT, PEER_PORT, HTTP_PORT = 7400, 7401, 7480
#: A live camera takes a frame this often, unless it still waits for the last one.
FRAME_SECONDS = 0.5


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
            self.start(node)
        # Cameras use small frames, so they reach every node whatever its port drops. A bridge keeps an MTU that was changed.
        shell("ip link set switch mtu 1500 up")
        self.helio("register detect --pool --timeout 90")
        self.helio("keys client cameras --send-as 'camera-*' --send-to '*'")
        leader = int(str(self.status()["leader"]).lstrip("n"))
        self.victim = leader if options.at == "leader" else leader % len(NODES) + 1

    def start(self, node: int) -> None:
        shell(f"ip netns add n{node} && ip link add port{node} mtu 9000 type veth peer name eth0 mtu 9000 netns n{node}")
        shell(f"ip link set port{node} master switch up")
        shell(f"ip -n n{node} -batch -", f"addr add {host(node)}/24 dev eth0\nlink set eth0 gso_max_segs 1 up\nlink set lo up\n")
        members = " ".join(f"--member {other}={host(other)}:{CLIENT_PORT},{host(other)}:{PEER_PORT}" for other in NODES)
        flags = (
            f"--id {node} --data data-{node} --cores {self.options.cores} --key heliograph-keys/node-{node}.pem --segment-bytes 4M "
            f"--client {host(node)}:{CLIENT_PORT} --peer {host(node)}:{PEER_PORT} --http {host(node)}:{HTTP_PORT} {members} --log {self.options.log or 'warn'}"
        )
        with open(f"node-{node}.log", "wb") as log:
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

    def limit(self, node: int, mbit: int) -> None:
        rule = f"root tbf rate {mbit}mbit burst 32k latency 50ms"
        shell(f"tc qdisc replace dev port{node} {rule} && tc -n n{node} qdisc replace dev eth0 {rule}")

    def sender(self, name: str, node: int, arguments: str) -> list[str]:
        common = f"--from camera-{name} --key cameras.pem --timeout never --nodes {host(node)}:{CLIENT_PORT}"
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


class Camera:
    """A live source, through `helio send --frames`."""

    def __init__(self, site: Site, name: str, node: int, to: str, size: int) -> None:
        self.node = node
        self.accepted: list[float] = []
        command = site.sender(name, node, f"- --frames --json --to {to}")
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        threading.Thread(target=self.film, args=(size,), daemon=True).start()

    def film(self, size: int) -> None:
        assert self.process.stdin and self.process.stdout
        while True:
            due = time.monotonic() + FRAME_SECONDS
            self.process.stdin.write(png(size))
            self.process.stdin.flush()
            if "image" in json.loads(self.process.stdout.readline()):
                self.accepted.append(time.monotonic())
            time.sleep(max(0, due - time.monotonic()))


class Take(NamedTuple):
    share: float  # of the frames that were due
    gap: float  # the longest time without an accepted one


def png(size: int) -> bytes:
    chunks = [(b"IHDR", struct.pack(">2I5B", 1, 1, 8, 0, 0, 0, 0)), (b"paDd", os.urandom(size)), (b"IDAT", zlib.compress(bytes(2))), (b"IEND", b"")]
    return b"\x89PNG\r\n\x1a\n" + b"".join(len(data).to_bytes(4, "big") + kind + data + zlib.crc32(kind + data).to_bytes(4, "big") for kind, data in chunks)


def takes(cameras: list[Camera], meanwhile: Callable[[], object]) -> list[Take]:
    began = time.monotonic()
    meanwhile()
    ended = time.monotonic()
    found = []
    for camera in cameras:
        times = [began, *(at for at in camera.accepted if began < at <= ended), ended]
        found.append(Take((len(times) - 2) * FRAME_SECONDS / (ended - began), max(b - a for a, b in zip(times, times[1:]))))
    return found


def beside_dead(site: Site, cameras: list[Camera], meanwhile: Callable[[], object], combine: Callable[[list[float]], float], bound: float) -> Result:
    """Compares the cameras during `meanwhile` with the same ones after the victim's death."""
    during = combine([take.share for take in takes(cameras, meanwhile)])
    verdict = site.verdict()
    site.nodes[site.victim].kill()
    time.sleep(6)
    share = during / combine([take.share for take in takes(cameras, lambda: time.sleep(15))])
    return Result(f"{share:.0%} of the frames beside a dead node; status: {verdict}", share >= bound and f"n{site.victim}" in verdict)


def wrong_mtu(site: Site) -> Result:
    cameras = [Camera(site, str(node), node, "detect", 30_000) for node in NODES]
    time.sleep(5)
    shell(f"ip link set port{site.victim} mtu 1500")
    time.sleep(15)
    return beside_dead(site, cameras, lambda: time.sleep(30), min, 0.9)


def slow_port(site: Site) -> Result:
    if site.options.from_start:
        site.limit(site.victim, 2)
    cameras = [Camera(site, str(number), node, "detect", 200_000) for number, node in enumerate(2 * NODES)]
    time.sleep(6)
    site.limit(site.victim, 2)
    time.sleep(15)
    return beside_dead(site, [camera for camera in cameras if camera.node != site.victim], lambda: time.sleep(30), sum, 0.75)


def flapping(site: Site) -> Result:
    def flap(times: int) -> None:
        for _ in range(times):
            shell(f"ip link set port{site.victim} nomaster && sleep 4 && ip link set port{site.victim} master switch && sleep 6")

    names = [f"box-{letter}" for letter in "abcde"]
    site.helio(f"register {' '.join(names)}")
    cameras = [Camera(site, name, site.victim % len(NODES) + 1, name, 10_000) for name in names]
    time.sleep(4)
    flap(3)
    return beside_dead(site, cameras, lambda: flap(3), min, 0.9)


def firewall(site: Site, spares_first: bool, bound: float) -> Result:
    """The connections that are there before the first image carry the pings and the log."""
    spared = site.connections() if spares_first else set()
    cameras = [Camera(site, str(node), node, "detect", 30_000) for node in NODES]
    time.sleep(6)
    site.forget(site.connections() - spared)
    gap = max(take.gap for take in takes(cameras, lambda: time.sleep(bound + 15)))
    return Result(f"no frame for {gap:.1f} s", gap <= bound)


def upload(node: int, name: str, stop: threading.Event) -> None:
    """One connection of an HTTP client, with an idempotency key for each image."""
    token = re.findall(r"^Token: (.*)", Path("cameras.pem").read_text(), re.M)[0]
    context = ssl.create_default_context(cafile="cameras.pem")
    context.check_hostname = False
    connection = http.client.HTTPSConnection(host(node), HTTP_PORT, timeout=60, context=context)
    while not stop.is_set():
        headers = {"Authorization": f"Bearer {token}", "Idempotency-Key": uuid.uuid4().hex}
        try:
            connection.request("POST", f"/v1/images?from=camera-{name}&to=detect", os.urandom(4096), headers)
            connection.getresponse().read()
        except (OSError, http.client.HTTPException):
            connection.close()
            stop.wait(1)
    connection.close()


def backlog_rate(site: Site, in_flight: int, warm_up: int, seconds: int) -> float:
    processes, stop = [], threading.Event()
    for number in range(site.options.cameras):
        name, node = f"{in_flight}-{number}", NODES[number % len(NODES)]
        if site.options.entrance == "http":
            for _ in range(in_flight):
                threading.Thread(target=upload, args=(node, name, stop), daemon=True).start()
            continue
        # Each watcher needs a folder of its own.
        source = f"{shell(f'cp -al card card-{name} && echo card-{name}')} --watch" if site.options.entrance == "watch" else "card"
        command = site.sender(name, node, f"{source} --to detect --in-flight {in_flight}")
        processes.append(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
    time.sleep(warm_up)
    before, began = site.waiting()
    time.sleep(seconds)
    after, ended = site.waiting()
    stop.set()
    for process in processes:
        process.kill()
    return (after - before) / (ended - began)


def backlog(site: Site) -> Result:
    shell("mkdir card && head -c 8192000 /dev/urandom | split -b 4096 -a 4 - card/ && touch -d '1 hour ago' card/*")
    for node in NODES:
        site.limit(node, 4)
    term = site.term()
    usual = backlog_rate(site, max(1, 192 // site.options.cameras), 8, 15)
    crowded = backlog_rate(site, site.options.in_flight, 25, 30)
    elections = site.term() - term
    figure = f"{crowded / usual:.0%} of {usual:.0f} images/s, {elections} elections; status: {site.verdict()}"
    return Result(figure, crowded >= 0.5 * usual if site.options.sender else crowded >= 0.8 * usual and elections == 0)


SITUATIONS: dict[str, Callable[[Site], Result]] = {
    "backlog": backlog,
    "mtu": wrong_mtu,
    "slow-port": slow_port,
    "flaps": flapping,
    "firewall": lambda site: firewall(site, False, 6),
    "firewall-data": lambda site: firewall(site, True, 20),
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("situation", choices=SITUATIONS)
    parser.add_argument("--helio", type=os.path.abspath, default="target/release/helio")
    parser.add_argument("--sender", type=os.path.abspath, help="the cameras' helio, if it is an older one")
    parser.add_argument("--at", choices=["follower", "leader"], default="follower", help="whose port is at fault")
    parser.add_argument("--from-start", action="store_true", help="the slow port was never fast")
    parser.add_argument("--cores", type=int, default=4)
    parser.add_argument("--cameras", type=int, default=12, help="of a backlog")
    parser.add_argument("--in-flight", type=int, default=256, help="for each camera of a backlog")
    parser.add_argument("--entrance", choices=["send", "watch", "http"], default="send", help="of a backlog")
    parser.add_argument("--log", metavar="FILTER", help="what the nodes log; it is printed at the end")
    options = parser.parse_args()
    if os.getpid() != 1:
        with tempfile.TemporaryDirectory() as folder:
            isolation = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
            return subprocess.run([*isolation, sys.executable, "-B", *sys.argv], env={"PATH": os.environ["PATH"], "HOME": folder}).returncode
    shell("mount -t tmpfs -o size=6G gray $HOME && mount -t tmpfs gray /run")
    os.chdir(os.environ["HOME"])
    try:
        result = SITUATIONS[options.situation](Site(options))
    finally:
        if options.log:
            print(shell("tail -n 300 *.log"))
    print(f"{options.situation}: {result.figure}")
    return int(not result.holds)


if __name__ == "__main__":
    sys.exit(main())
