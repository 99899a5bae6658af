"""Copies of directories, and how they are put back."""

import itertools
import shutil
from pathlib import Path

from folders import system
from processes import note

numbers = itertools.count(1)


def copy(*paths):
    system("cp", "--archive", "--sparse=always", *paths)


class Backup:
    """A copy of directories with different names. The caller ensures that nothing writes to them meanwhile."""

    def __init__(self, directories, pictures=()):
        self.directories = directories
        self.pictures = set(pictures)  # Those that it is known to hold.
        self.folder = Path("backups", str(next(numbers)))
        self.folder.mkdir(parents=True)
        note(f"cp -a {' '.join(map(str, directories))} {self.folder}")
        copy(*directories, self.folder)

    def restore(self):
        """Replaces the contents of the directories, which may be mount points."""
        note(f"restore {' '.join(map(str, self.directories))} from {self.folder}")
        for directory in self.directories:
            for entry in directory.iterdir():
                if entry.is_dir():
                    shutil.rmtree(entry)
                else:
                    entry.unlink()
            copy(f"{self.folder / directory.name}/.", directory)
