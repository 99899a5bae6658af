"""What the machine can do, and what else it was doing: the disk's limit, and CPU times from /proc."""

from __future__ import annotations

import mmap
import os
import re
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

BLOCK_BYTES = 1 << 20
HUGE_PAGE_BYTES = 2 << 20
WRITES_IN_FLIGHT = 32
BLOCKS_PER_WRITER = 16
MEASURE_SECONDS = 1.0


class Disk:
    """Measures how many bytes a second the disk writes durably, under the conditions that suit it best.

    A limit that is too low would let a case count that should not. So writes are large and many, come from huge pages,
    and go to blocks that were written before, which needs no journal. The constructor raises OSError if it cannot do so.
    """

    def __init__(self, folder: Path) -> None:
        self.path = folder / "disk-limit"
        length = WRITES_IN_FLIGHT * BLOCK_BYTES
        huge_before = huge_bytes()
        # The kernel uses huge pages only for the aligned part of a mapping.
        memory = mmap.mmap(-1, length + HUGE_PAGE_BYTES, flags=mmap.MAP_PRIVATE)
        memory.madvise(mmap.MADV_HUGEPAGE)
        memory.write(os.urandom(BLOCK_BYTES) * (len(memory) // BLOCK_BYTES))
        if huge_bytes() - huge_before < length:
            raise OSError("no huge pages; set /sys/kernel/mm/transparent_hugepage/enabled to madvise")
        self.blocks = [memoryview(memory)[at : at + BLOCK_BYTES] for at in range(0, length, BLOCK_BYTES)]
        with open(os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_DIRECT, 0o600), "wb", buffering=0) as file:
            for block in self.blocks * BLOCKS_PER_WRITER:
                file.write(block)

    def bytes_per_second(self) -> float:
        def write(writer: int) -> int:
            written = 0
            while time.monotonic() < start + MEASURE_SECONDS:
                block = writer * BLOCKS_PER_WRITER + written // BLOCK_BYTES % BLOCKS_PER_WRITER
                written += os.pwrite(file.fileno(), self.blocks[writer], block * BLOCK_BYTES)
            return written

        with open(os.open(self.path, os.O_WRONLY | os.O_DIRECT | os.O_DSYNC), "wb", buffering=0) as file:
            with ThreadPoolExecutor(WRITES_IN_FLIGHT) as writers:
                start = time.monotonic()
                return sum(writers.map(write, range(WRITES_IN_FLIGHT))) / (time.monotonic() - start)


def huge_bytes() -> int:
    found = re.search(r"AnonHugePages: +(\d+) kB", Path("/proc/self/smaps_rollup").read_text())
    return int(found[1]) << 10 if found else 0


class CpuTimes(NamedTuple):
    """Seconds, summed over all CPUs."""

    total: float
    idle: float
    stolen: float
    servers: float
    generator: float

    @staticmethod
    def now(server_pids: list[int]) -> CpuTimes:
        tick = 1 / os.sysconf("SC_CLK_TCK")
        machine = [int(ticks) * tick for ticks in Path("/proc/stat").read_text().split()[1:9]]
        stats = [Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split() for pid in server_pids]
        own = os.times()
        return CpuTimes(
            total=sum(machine),
            idle=machine[3] + machine[4],
            stolen=machine[7],
            servers=sum(int(stat[11]) + int(stat[12]) for stat in stats) * tick,
            generator=own.children_user + own.children_system,
        )

    def since(self, earlier: CpuTimes) -> CpuTimes:
        return CpuTimes(*(self[at] - earlier[at] for at in range(len(self))))

    def others_share(self) -> float:
        """What other programs and the hypervisor took. A tenth is allowed for the kernel's work on our writes."""
        programs = self.total - self.idle - self.stolen - self.servers - self.generator
        return self.stolen / self.total + max(0.0, programs / self.total - 0.1)
