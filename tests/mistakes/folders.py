"""Folders that hold images, and drives that come and go."""

import os
import subprocess
from contextlib import suppress
from pathlib import Path

from processes import note


def system(*command):
    subprocess.run(command, check=True)


def contents(folder):
    """The bytes of each file below `folder`, except the unfinished ones of `helio inbox`, which its next run deletes."""
    for parent, _, names in os.walk(folder):
        for name in names:
            if not name.startswith(".heliograph-partial"):
                with suppress(FileNotFoundError):
                    yield Path(parent, name).read_bytes()


def times_of(folders: list[Path]) -> dict[Path, int]:
    return {path: path.stat().st_mtime_ns for folder in folders for path in folder.rglob("*") if path.is_file()}


def hidden_contents():
    """The files in the bare mount points, which show in a bind mount of their parent."""
    os.mkdir("bare")
    system("mount", "--bind", "mnt", "bare")
    return contents("bare")


class Drive:
    """Two disks, of which one or none is mounted.

    Programs get `path`, below mnt. Cameras and the check use `storage`, below the folder `side`. So a file in the bare mount point
    is not found, and the kernel cannot tell a share's reader about its writers.
    """

    def __init__(self, side, name, subfolder="", is_share=False):
        self.is_share = is_share
        self.subfolder = subfolder
        self.point = Path("mnt", name)
        self.path = self.point / subfolder
        self.disks = [Path(side, f"{name}-{letter}") for letter in "ab"]
        self.point.mkdir(parents=True)
        for disk in self.disks:
            disk.mkdir(parents=True)
            system("mount", "-t", "tmpfs", "-o", "size=256m", disk.name, disk)
            (disk / subfolder).mkdir(parents=True, exist_ok=True)
        self.is_mounted = False
        self.mount()

    @property
    def storage(self):
        return self.disks[0] / self.subfolder

    def mount(self):
        if not self.is_mounted:
            command = ["bindfs"] if self.is_share else ["mount", "--bind"]
            note(f"{' '.join(command)} {self.disks[0]} {self.point}")
            system(*command, self.disks[0].resolve(), self.point.resolve())
            self.is_mounted = True

    def unmount(self):
        if self.is_mounted:
            note(f"umount --lazy {self.point}")
            system("umount", "--lazy", self.point)
            self.is_mounted = False

    def swap(self):
        self.unmount()
        self.disks.reverse()
        self.mount()
