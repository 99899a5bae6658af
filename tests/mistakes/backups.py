"""Copies of directories, and how they are put back."""

import itertools
import shutil
from pathlib import Path

from folders import system
from processes import note

# Commands that write the backup $0 over the directory $1. On tmpfs, writing to a mapped file may leave its time unchanged.
IN_PLACE = (
    'cp -a "$0/." "$1"',
    'cp -r "$0/." "$1"',
    'rsync -a --sparse --ignore-times --delete "$0/" "$1"',
    'rsync -a --sparse --ignore-times --delete --inplace "$0/" "$1"',
    'tar -cS -C "$0" . | tar -x --overwrite -C "$1"',
)

numbers = itertools.count(1)


def copy(*paths):
    system("cp", "--archive", "--sparse=always", *paths)


class Backup:
    """A copy of directories with different names. The caller ensures that nothing writes to them meanwhile."""

    def __init__(self, directories, images=(), is_live=False):
        self.is_live = is_live  # Its programs were only halted.
        self.directories = directories
        self.images = set(images)  # Those that it is known to hold.
        self.folder = Path("backups", str(next(numbers)))
        self.folder.mkdir(parents=True)
        note(f"cp -a {' '.join(map(str, directories))} {self.folder}")
        copy(*directories, self.folder)

    def restore(self, tool=None):
        """Replaces the contents of the directories, which may be mount points, or writes over them with a tool."""
        note(f"restore {' '.join(map(str, self.directories))} from {self.folder}: {tool or 'rm, then cp -a'}")
        for directory in self.directories:
            if tool:
                system("sh", "-ec", tool, self.folder / directory.name, directory)
                continue
            for entry in directory.iterdir():
                if entry.is_dir():
                    shutil.rmtree(entry)
                else:
                    entry.unlink()
            copy(f"{self.folder / directory.name}/.", directory)
