"""Writes a file so that it appears whole and on the disk, and costs no other file."""

from __future__ import annotations

import contextlib
import filecmp
import os
import stat
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO

from .._shared.log import warn
from . import folders
from .drafts import Draft

#: How often other writers may take a path before saving fails.
_ATTEMPTS_MAX = 100


@contextlib.contextmanager
def saving(path: str, modified_ns: int | None, overwrite: bool) -> Iterator[tuple[IO[bytes], Callable[[], None]]]:
    """An empty file, and a function that puts it at `path`. Without `overwrite`, a file there with other bytes gets another name."""
    folder = Path(path).absolute().parent
    location = folders.check(folder)
    folders.make(folder)

    def publish() -> None:
        draft.finish(modified_ns)
        if overwrite:
            os.replace(draft.path, path)
        else:
            _publish(draft.path, path)
        draft.remove()
        folders.sync(folder)
        folders.remember(folder, location)

    with Draft(folder) as draft:
        yield draft.file, publish


def _publish(partial: str, path: str) -> None:
    for _ in range(_ATTEMPTS_MAX):
        try:
            # Unlike renaming, this fails if another writer has just taken the path.
            return os.link(partial, path)
        except FileExistsError:
            pass
        except OSError:
            # The filesystem has no hard links.
            if not os.path.lexists(path):
                return os.rename(partial, path)
        with contextlib.suppress(FileNotFoundError):
            former = os.lstat(path)
            if not stat.S_ISREG(former.st_mode) or not former.st_size or filecmp.cmp(partial, path, shallow=False):
                return os.replace(partial, path)
            _set_aside(path)
    raise OSError(f"other programs keep writing {path}: give each image a path of its own")


def _set_aside(path: str) -> None:
    folder, name = os.path.split(path)
    stem, extension = os.path.splitext(name)
    # Python shows and remembers each text once, so this one names no file.
    text = f"`save` found another file at its path in {folder or '.'}, and keeps that as NAME.replaced-ID"
    warn(f"{text}: give each image a path of its own, or pass overwrite=True")
    # At four bytes a character, this still fits into a name.
    os.rename(path, os.path.join(folder, f"{stem[:48]}.replaced-{os.urandom(8).hex()}{extension[:8]}"))
