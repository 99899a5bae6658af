"""Writes a file so that it appears whole and on the disk, and costs no other file."""

from __future__ import annotations

import contextlib
import filecmp
import os
import stat
import time
import uuid
import warnings
from collections.abc import Callable
from pathlib import Path
from typing import IO

from . import _folders

#: How often other writers may take a path before saving fails.
_ATTEMPTS_MAX = 100


def save(path: str, write: Callable[[IO[bytes]], None], modified_ns: int | None, overwrite: bool) -> None:
    """Without `overwrite`, a file at `path` that has other bytes gets another name."""
    folder = Path(path).absolute().parent
    location = _folders.check(folder)
    _folders.make(folder)
    partial = os.path.join(folder, f".heliograph-{uuid.uuid4().hex}")
    try:
        with open(partial, "xb") as file:
            write(file)
            file.flush()
            if modified_ns is not None:
                os.utime(partial, ns=(time.time_ns(), modified_ns))
            os.fsync(file.fileno())
        if overwrite:
            os.replace(partial, path)
        else:
            _publish(partial, path)
    finally:
        with contextlib.suppress(OSError):
            os.unlink(partial)
    _folders.sync(folder)
    _folders.remember(folder, location)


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
    warnings.warn(f"{text}: give each image a path of its own, or pass overwrite=True", RuntimeWarning, stacklevel=5)
    # At four bytes a character, this still fits into a name.
    os.rename(path, os.path.join(folder, f"{stem[:48]}.replaced-{os.urandom(8).hex()}{extension[:8]}"))
