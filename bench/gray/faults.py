"""What a half-broken network costs live cameras, beside a dead node."""

from __future__ import annotations

import json
import os
import struct
import subprocess
import threading
import time
import zlib
from collections.abc import Callable
from typing import NamedTuple

from testbed import NODES, Result, Site, shell

#: A live camera takes a frame this often, unless it still waits for the last one.
FRAME_SECONDS = 0.5


class Camera:
    """A live source, through `helio send --frames`."""

    def __init__(self, site: Site, name: str, node: int, to: str, size: int, every: float = FRAME_SECONDS, knows_all: bool = False) -> None:
        self.node = node
        self.every = every
        self.accepted: list[float] = []
        command = site.sender(name, node, f"- --frames --json --to {to}", knows_all)
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        threading.Thread(target=self.film, args=(size,), daemon=True).start()

    def film(self, size: int) -> None:
        assert self.process.stdin and self.process.stdout
        while True:
            due = time.monotonic() + self.every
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
        found.append(Take((len(times) - 2) * camera.every / (ended - began), max(b - a for a, b in zip(times, times[1:]))))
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
