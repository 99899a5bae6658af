"""A bad cable between two TAP devices: it loses, delays and limits packets. Not every kernel has netem."""

from __future__ import annotations

import fcntl
import os
import random
import select
import struct
import time
from collections import deque
from typing import NamedTuple

TUNSETIFF, IFF_TAP, IFF_NO_PI = 0x400454CA, 0x0002, 0x1000
#: A limited port drops what would wait for longer.
QUEUE_SECONDS = 0.05


class Fault(NamedTuple):
    loss: float = 0
    delay: float = 0  # seconds
    jitter: float = 0  # the most seconds that are added
    mbit: float = 0  # 0 for any rate

    def __str__(self) -> str:
        parts = {
            f"loss {self.loss:.1%}": self.loss,
            f"delay {1000 * self.delay:.0f} ms": self.delay,
            f"jitter {1000 * self.jitter:.0f} ms": self.jitter,
            f"{self.mbit:.1f} Mbit/s": self.mbit,
        }
        return ", ".join(text for text, value in parts.items() if value)


class Direction:
    """Carries packets from one device to the other, in order."""

    def __init__(self, source: int, target: int, fault: Fault) -> None:
        self.source, self.target, self.fault = source, target, fault
        self.packets: deque[tuple[float, bytes]] = deque()
        self.free_at = 0.0

    def take(self, now: float) -> None:
        packet = os.read(self.source, 65536)
        if random.random() < self.fault.loss or self.free_at > now + QUEUE_SECONDS:
            return
        self.free_at = max(self.free_at, now) + (len(packet) * 8e-6 / self.fault.mbit if self.fault.mbit else 0)
        self.packets.append((self.free_at + self.fault.delay + random.uniform(0, self.fault.jitter), packet))

    def deliver(self, now: float) -> None:
        while self.packets and self.packets[0][0] <= now:
            os.write(self.target, self.packets.popleft()[1])


def open_tap(name: str) -> int:
    descriptor = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(descriptor, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TAP | IFF_NO_PI))
    return descriptor


def carry(directions: list[Direction]) -> None:
    while True:
        due = min((direction.packets[0][0] for direction in directions if direction.packets), default=time.monotonic() + 1)
        ready, _, _ = select.select([direction.source for direction in directions], [], [], max(0, due - time.monotonic()))
        for direction in directions:
            if direction.source in ready:
                direction.take(time.monotonic())
            direction.deliver(time.monotonic())
