"""A private network: each server has a namespace of its own, behind a port of one switch. Clients run at the switch.

Nothing in it has a name outside this process, so the kernel removes it when the process and its children have ended.
`bench/peers` has a link to this file, so it needs only the standard library.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import shutil
import subprocess
from pathlib import Path
from typing import NamedTuple

PACKAGES = {"ip": "iproute2", "tc": "iproute2", "unshare": "util-linux", "nsenter": "util-linux"}
CLONE_NEWUSER = 0x10000000
CLONE_NEWNET = 0x40000000
SUBNET = "10.9.0"
# The token bucket must hold a whole segment of 64 KiB, and the bytes of a timer tick.
BURST_BYTES_MIN = 96 << 10
BURST_SECONDS = 0.004


def find_tool(program: str) -> str:
    # An ordinary user's PATH often lacks the folders of `ip` and `tc`.
    path = shutil.which(program) or shutil.which(program, path="/usr/sbin:/sbin")
    if path is None:
        raise OSError(f"a private network needs {program}; install the package {PACKAGES[program]}")
    return path


def configure(command: str, prefix: tuple[str, ...] = ()) -> None:
    program, *words = command.split()
    ended = subprocess.run([*prefix, find_tool(program), *words], capture_output=True, text=True, timeout=60)
    if ended.returncode != 0:
        needs = "it needs a kernel with the modules bridge, veth and sch_tbf"
        raise OSError(f"`{command}` failed: {ended.stderr.strip()}\n{needs}")


def isolate() -> None:
    """Moves this process into a new network namespace with a bridge. From then on it reaches no other network."""
    user, group = os.geteuid(), os.getegid()
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.unshare(CLONE_NEWNET) != 0:
        try:
            if libc.unshare(CLONE_NEWUSER | CLONE_NEWNET) != 0:
                raise OSError(os.strerror(ctypes.get_errno()))
            Path("/proc/self/setgroups").write_text("deny")
            Path("/proc/self/uid_map").write_text(f"0 {user} 1")
            Path("/proc/self/gid_map").write_text(f"0 {group} 1")
        except OSError as error:
            needs = "it needs root with CAP_SYS_ADMIN, or a system that lets users create user namespaces"
            raise OSError(f"cannot create a network namespace: {error}\n{needs}") from error
    configure("ip link set lo up")
    add_switch()


def add_switch() -> None:
    """Only for a process that has a private network already."""
    # Without an address of its own, a bridge takes that of a port, and changes it with its ports.
    configure("ip link add switch address 02:00:00:00:01:00 type bridge")
    configure(f"ip address add {SUBNET}.254/24 dev switch")
    configure("ip link set switch up")


def limit_device(device: str, bits_per_second: int, burst_bytes: int, queue_ms: int, prefix: tuple[str, ...] = ()) -> None:
    """Limits what a device sends. Packets that would wait for longer than `queue_ms` are dropped."""
    configure(f"tc qdisc add dev {device} root tbf rate {bits_per_second}bit burst {burst_bytes} latency {queue_ms}ms", prefix)


class Traffic(NamedTuple):
    """Bytes, with those of headers."""

    received: int
    sent: int


class Host(NamedTuple):
    """The namespace of one server. A command that begins with `enter` runs in it, and keeps its pid."""

    address: str
    device: str
    enter: tuple[str, ...]

    def limit(self, bits_per_second: int, burst_bytes: int | None = None, queue_ms: int = 100) -> None:
        """Limits its port in each direction."""
        burst_bytes = burst_bytes or max(BURST_BYTES_MIN, int(bits_per_second / 8 * BURST_SECONDS))
        limit_device(self.device, bits_per_second, burst_bytes, queue_ms)
        limit_device("eth0", bits_per_second, burst_bytes, queue_ms, self.enter)

    def traffic(self) -> Traffic:
        lines = (line.split(":") for line in Path("/proc/self/net/dev").read_text().splitlines()[2:])
        counters = next(counters.split() for device, counters in lines if device.strip() == self.device)
        # This is the bridge's end of the pair: the host receives what it sends.
        return Traffic(received=int(counters[8]), sent=int(counters[0]))


def add_host(number: int, stack: contextlib.ExitStack, mtu: int = 9000) -> Host:
    """Call `isolate` or `add_switch` first. `number` counts from 1, and is free again when `stack` has closed."""
    # This process keeps the namespace alive. It echoes once it is inside, and ends with its input.
    command = [find_tool("unshare"), "--net", "sh", "-c", "echo; read -r _"]
    keeper = stack.enter_context(
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True)
    )
    if keeper.stdout is None or not keeper.stdout.readline():
        raise OSError("cannot create a network namespace for a server")
    host = Host(f"{SUBNET}.{number}", f"host{number}", (find_tool("nsenter"), f"--target={keeper.pid}", "--net"))
    # The next host with this number gets the same hardware address, so that the bridge's ARP cache stays true.
    inner = f"name eth0 mtu {mtu} address 02:00:00:00:00:{number:02x} netns {keeper.pid}"
    configure(f"ip link add {host.device} mtu {mtu} type veth peer {inner}")
    stack.callback(configure, f"ip link delete {host.device}")
    configure(f"ip link set {host.device} master switch up")
    configure(f"ip address add {host.address}/24 dev eth0", host.enter)
    configure("ip link set eth0 up", host.enter)
    configure("ip link set lo up", host.enter)
    return host
