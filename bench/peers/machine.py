"""What the machine can do, and what else it was doing: its ceiling, and CPU times from /proc."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from typing import NamedTuple


def ceiling(bench: Path, folder: Path, image_bytes: int, in_flight: int) -> float:
    """Images a second with only their transfers and durable writes."""
    in_flight = min(in_flight, (128 << 20) // image_bytes)  # the widest window of the ceiling
    command = [str(bench), "ceiling", f"--dir={folder}", f"--size={image_bytes}", f"--in-flight={in_flight}", "--seconds=1"]
    return float(subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=120).stdout.split()[0])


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
