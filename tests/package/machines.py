"""Machines for tests: containers that boot a Debian root with systemd, each with its own files and address. And pages to follow on them.

The caller must have a network and mounts of its own (`unshare --net --mount`), so that nothing is left when it ends.
"""

import os
import subprocess
import sys
from pathlib import Path
from typing import Optional

sys.path.append(str(Path(__file__).resolve().parents[1]))
from harness.checks import until  # noqa: E402

#: Seconds that anything may take.
PATIENCE = 120


def host(command: str) -> None:
    subprocess.run(["bash", "-ec", command], check=True)


def wait_for(what: str, condition):
    return until(what, condition, PATIENCE, every=0.1)


def make_network() -> None:
    host("mkdir -p /run/netns; mount -t tmpfs tmpfs /run/netns; ip link add switch up type bridge")


def control_groups() -> list[Path]:
    """The control groups of this process in which systemd keeps its services."""
    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    places = [("systemd", "name=systemd"), ("unified", ""), ("", "")]
    groups = [Path(f"/sys/fs/cgroup/{folder}/{own[name]}") for folder, name in places if name in own]
    return [group for group in groups if (group / "cgroup.procs").exists()]


class Machine:
    """Boots at once, and runs until `close`. Its files are a copy of `base`; without one, the caller has put them at WORK/NAME/root."""

    def __init__(self, base: Optional[str], work: str, name: str, address: str) -> None:
        self.name, self.address = name, address
        folder = Path(work) / name
        self.root = folder / "root"
        self.home = self.root / "root"
        #: Lines that its user's shell has run before each command.
        self.profile = ""
        if base:
            host(f"mkdir {folder}; cp -a {base} {self.root}")
        host(f""": >{self.root}/etc/machine-id
            ip netns add {name}
            ip link add name to-{name} up master switch type veth peer name eth0 netns {name}
            ip -n {name} address add {address}/8 dev eth0; ip -n {name} link set eth0 up; ip -n {name} link set lo up""")
        self._groups = [group / f"heliograph-{os.getpid()}-{name}" for group in control_groups()]
        enter = "".join(f"mkdir {group}; echo $$ >{group}/cgroup.procs; " for group in self._groups)
        boot = f"""exec systemd-nspawn --quiet --boot --directory {self.root} --machine {name} --register=no --keep-unit \
            --link-journal=no --console=pipe --network-namespace-path=/run/netns/{name} </dev/null >{folder}/log 2>&1"""
        self._process = subprocess.Popen(["bash", "-ec", enter + boot])
        self._init = None

    def _booted(self):
        """The process id of its systemd, once that takes commands."""
        assert self._process.poll() is None, (self.root.parent / "log").read_text()
        pid = self._process.pid
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        is_init = lambda child: all(os.path.exists(f"/proc/{child}/root/run/{name}") for name in ["host", "systemd/private"])
        return next(filter(is_init, children), None)

    def start(self, command: str) -> subprocess.Popen:
        """Begins a command as root, in the home folder."""
        self._init = self._init or wait_for(f"{self.name} has booted", self._booted)
        return subprocess.Popen(
            ["nsenter", "--all", "--target", self._init, "bash", "-eo", "pipefail", "-c", f"cd\n{self.profile}{command}"],
            env={"HOME": "/root", "PATH": "/usr/sbin:/usr/bin", "DEBIAN_FRONTEND": "noninteractive", "LANG": "C.UTF-8"},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            errors="replace",
        )

    def run(self, command: str, code: int = 0) -> str:
        """What a command prints. It must end with this code."""
        process = self.start(command)
        out, errors = process.communicate(timeout=PATIENCE)
        assert process.returncode == code, f"{self.name}: {command}\nended with {process.returncode}:\n{out}{errors}"
        return out

    def until(self, command: str) -> None:
        """Repeats a command until it succeeds."""
        wait_for(f"{self.name}: {command}", lambda: self.run(f"if ({command}) >/dev/null; then echo yes; fi"))

    def close(self) -> None:
        self._process.terminate()
        self._process.wait(PATIENCE)
        for group in self._groups:
            for folder, _, _ in os.walk(group, topdown=False):
                os.rmdir(folder)


class Page:
    """The blocks of a page that name their language. It remembers which of them were used."""

    def __init__(self, path: Path) -> None:
        parts = path.read_text().split("```")
        #: For each block, the paragraph before it.
        self._leads = {}
        for text, block in zip(parts[::2], parts[1::2]):
            language, _, body = block.partition("\n")
            if language:
                self._leads[body] = text.strip().split("\n\n")[-1]
        self.unused = set(self._leads)

    def _only(self, blocks: list[str], what: str) -> str:
        assert len(blocks) == 1, f"{len(blocks)} blocks fit: {what}"
        self.unused.discard(blocks[0])
        return blocks[0]

    def block(self, part: str) -> str:
        """The one block that has this part."""
        return self._only([block for block in self._leads if part in block], part)

    def file(self, path: str) -> str:
        """The one block that the page wants in this file."""
        return self._only([block for block, lead in self._leads.items() if f"`{path}`" in lead], path)

    def write(self, machine: Machine, *paths: str) -> None:
        for path in paths:
            (machine.root / path.lstrip("/")).write_text(self.file(path))
