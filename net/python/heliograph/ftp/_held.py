"""Confirmed uploads under temporary names, which wait for their rename.

    held/NUMBER-NONCE.frame --(rewritten with its new path)--> the camera's spool

A file is a frame of a spool, and each step is one rename. So after a kill an image is in exactly one place. One that
goes without a rename leaves an empty file in `released/`, by which a late rename is known.
"""

# A held upload goes through the spool even with `spool = no`, and counts towards `spool_bytes`. It takes its place in
# the camera's order at its rename. A restart, a later upload or `DELE` does not remove it, and a late rename sends
# nothing again. A temporary prefix, such as lftp's `.in.`, is not recognised.

from __future__ import annotations

import contextlib
import hashlib
import os
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import parse_qsl, urlencode

from .._files import folders
from .._shared.details import type_of
from .._shared.log import LOG
from .._spool.folder import SpoolFolder
from .._spool.format import Head, Name, names_in, prefix_of, read_frame, read_head
from ._config import Config

_RELEASED_MAX = 1000
_HELD_MAX = 10_000


@dataclass(eq=False)
class HeldFile:
    name: Name
    path: str
    size: int
    due: float
    #: Whether the connection that uploaded it may still rename it.
    is_claimed: Callable[[], bool] | None = None


class Held:
    """The uploads that wait for their rename. Any thread may call it."""

    def __init__(self, folder: Path, config: Config, spool: SpoolFolder, on_spooled: Callable[[], None]) -> None:
        self._folder = folder / "held"
        self._released = folder / "released"
        self._partial = self._folder / "partial"
        self._config = config
        self._spool = spool
        self._on_spooled = on_spooled
        self._lock = threading.Lock()
        #: Oldest first.
        self._files: list[HeldFile] = []
        #: What a rename of each path means.
        self._newest: dict[str, HeldFile] = {}
        for part in (self._folder, self._released):
            folders.make(part)
        self._partial.unlink(missing_ok=True)
        for name in names_in(self._folder):
            file = self._folder / str(name)
            head = read_head(file)
            path = dict(parse_qsl(head.details)).get("path", "") if head else ""
            self._remember(name, path, file.stat().st_size)
        self.release_due()

    def add(self, path: str, head: Head, data: bytes) -> HeldFile:
        """On return the image survives a power cut."""
        with self._lock:
            if len(self._files) >= _HELD_MAX:
                raise OSError(f"{_HELD_MAX} uploads wait for their rename: lower `rename_wait`")
            self._spool.check_free_space(len(data) + sum(file.size for file in self._files))
            name = Name(self._files[-1].name.number + 1 if self._files else 1, os.urandom(8).hex())
            self._write(name, head, data)
            return self._remember(name, path, len(data))

    def on_upload(self, path: str) -> None:
        """From now on, a rename of this path means that upload, even if it fails."""
        with self._lock:
            self._newest.pop(path, None)
            self._marker_of(path).unlink(missing_ok=True)

    def knows(self, path: str) -> bool:
        with self._lock:
            return path in self._newest or self._marker_of(path).exists()

    def rename(self, source: str, target: str, own: HeldFile | None) -> bool:
        """False if the image has gone under its former name. `own` is what the connection has uploaded as `source`."""
        with self._lock:
            file = own or self._newest.get(source)
            if file is None or file not in self._files:
                self._marker_of(source).unlink(missing_ok=True)
                return False
            head, data = read_frame(self._folder / str(file.name))
            details = dict(parse_qsl(head.details), path=target)
            if "content_type" not in details and (content_type := type_of(target)):
                details["content_type"] = content_type
            self._write(file.name, head._replace(details=urlencode(details)), data)
            if self._newest.get(file.path) is file:
                del self._newest[file.path]
            file.path = target
            if self._config.is_temporary(target):
                self._newest[target] = file
            else:
                file.due = 0.0
                self._release(file)
                self._drop_earlier_tries(source, data)
            return True

    def release_due(self) -> None:
        with self._lock:
            for file in [file for file in self._files if file.due <= time.monotonic()]:
                if self._config.is_temporary(file.path):
                    LOG.warning("%s: %r was not renamed, and is sent under that name", self._folder, file.path)
                if self._newest.get(file.path) is file:
                    self._mark_released(file.path)
                    del self._newest[file.path]
                self._release(file)

    def _drop_earlier_tries(self, path: str, data: bytes) -> None:
        """A camera that was cut off before its rename repeats the upload. These very bytes are in the spool now."""
        for file in [file for file in self._files if file.path == path and file is not self._newest.get(path)]:
            frame = self._folder / str(file.name)
            with contextlib.suppress(OSError, ValueError):
                if not (file.is_claimed and file.is_claimed()) and read_frame(frame)[1] == data:
                    frame.unlink()
                    self._files.remove(file)

    def _remember(self, name: Name, path: str, size: int) -> HeldFile:
        is_temporary = self._config.is_temporary(path)
        file = HeldFile(name, path, size, time.monotonic() + self._config.rename_wait if is_temporary else 0.0)
        self._files.append(file)
        if is_temporary:
            self._newest[path] = file
        return file

    def _write(self, name: Name, head: Head, data: bytes) -> None:
        try:
            with open(self._partial, "wb") as file:
                file.write(prefix_of(head, data))
                file.write(data)
                file.flush()
                os.fsync(file.fileno())
            self._partial.replace(self._folder / str(name))
        finally:
            self._partial.unlink(missing_ok=True)
        folders.sync(self._folder)

    def _release(self, file: HeldFile) -> None:
        source = self._folder / str(file.name)
        try:
            self._spool.adopt(source, file.name.nonce)
        finally:
            if not source.exists():
                self._files.remove(file)
                self._on_spooled()

    def _marker_of(self, path: str) -> Path:
        return self._released / hashlib.sha256(path.encode()).hexdigest()[:32]

    def _mark_released(self, path: str) -> None:
        # Without it, a late rename fails, and the camera may repeat its upload.
        with contextlib.suppress(OSError):
            self._marker_of(path).touch()
            marks = list(self._released.iterdir())
            if len(marks) > _RELEASED_MAX:
                for mark in sorted(marks, key=os.path.getmtime)[: _RELEASED_MAX // 4]:
                    mark.unlink()
