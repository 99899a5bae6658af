"""Where a folder really is: its filesystem, and its path inside that. The rules are those of `helio inbox`.

Numbers of devices and inodes would not do: they change with a restart, and when a folder is deleted and made again.
"""

from __future__ import annotations

import contextlib
import os
import re
import sys
from pathlib import Path
from typing import NamedTuple

#: These are new in each container, or after each boot.
_SYSTEM_MOUNTS = re.compile(r"/|/tmp|/var/tmp|/dev/shm|/run/user/\d+")


class Location(NamedTuple):
    """The real location of a folder, which need not exist."""

    real: str  # its path without links
    mount: str
    inner: str  # its path inside the filesystem
    kind: str
    scheme: str = ""  # volumes can be compared only within one scheme
    volume: str = ""

    @property
    def is_on_system(self) -> bool:
        return bool(_SYSTEM_MOUNTS.fullmatch(self.mount))

    def is_same(self, other: Location) -> bool:
        if self.is_on_system and other.is_on_system:
            return self.real == other.real
        is_other_volume = self.scheme == other.scheme and self.volume != other.volume
        return self.inner == other.inner and self.kind == other.kind and not is_other_volume

    def __str__(self) -> str:
        return f"{self.inner} of {self.kind} {self.volume}".rstrip() + f", mounted at {self.mount}"


def locate(path: Path) -> Location:
    """Where this path leads now."""
    real = Path(os.path.realpath(path))
    existing = [folder for folder in (real, *real.parents) if folder.is_dir()]
    if fields := existing and _mount_of(existing[0]):
        root, mount = fields[3:5]
        kind, source = fields[fields.index("-") + 1 :][:2]
        inner = os.path.normpath(os.path.join(root, os.path.relpath(real, mount)))
        is_disk = source.startswith("/dev/") and source != "/dev/fuse"
        return Location(str(real), mount, inner, "disk" if is_disk else kind, *_volume(existing[0], kind, source, is_disk))
    mount = str(next(filter(os.path.ismount, existing), real.anchor))
    return Location(str(real), mount, os.path.relpath(real, mount), "drive")


def _mount_of(folder: Path) -> list[str] | None:
    """Its line of mountinfo, if this system has that."""
    if sys.platform != "linux" or not os.path.exists("/proc/self/mountinfo"):
        return None
    descriptor = os.open(folder, os.O_PATH | os.O_DIRECTORY)
    try:
        found = re.search(r"mnt_id:\s*(\d+)", Path(f"/proc/self/fdinfo/{descriptor}").read_text())
        mounts = os.fsdecode(Path("/proc/self/mountinfo").read_bytes())
    finally:
        os.close(descriptor)
    line = found and re.search(rf"^{found[1]} .*", mounts, re.MULTILINE)
    if not line:
        return None
    return [re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), field) for field in line[0].split(" ")]


def _volume(folder: Path, kind: str, source: str, is_disk: bool) -> tuple[str, str]:
    """The scheme, and the filesystem's name in it."""
    with contextlib.suppress(OSError):
        if kind in ("ext2", "ext3", "ext4", "btrfs"):
            return "fsid", f"{os.statvfs(folder).f_fsid:x}"
        if kind == "tmpfs":
            # It is rightly another one after the machine or the container has started again.
            boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
            start = Path("/proc/1/stat").read_text().rpartition(")")[2].split()[19]
            return f"fsid-{boot}-{start}", f"{os.statvfs(folder).f_fsid:x}"
        if not is_disk:
            return "source", source
        for link in Path("/dev/disk/by-uuid").iterdir():
            if os.path.realpath(link) == os.path.realpath(source):
                return "uuid", link.name
    return "", ""
