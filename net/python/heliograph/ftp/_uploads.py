"""A camera's uploads that have not been confirmed: those that arrive, and those that stay unfinished.

    incoming/FILE --> deleted, once the camera has its answer
       ^    |
       |    v  truncated, or broken off
    unfinished/FILE --> deleted, oldest first, to keep the folder's limit

None of this is synced: until its 226, the camera is responsible for an image.
"""

from __future__ import annotations

import contextlib
import io
import os
import threading
import time
from collections import OrderedDict
from pathlib import Path
from typing import IO, NamedTuple

from .._files import folders
from .._files.names import safe_name
from .._shared.runtime import LIGHT_BYTES_MAX

_UNFINISHED_FILES_MAX = 1000
#: After so long, a camera probably means another image by the same name.
_RESUME_SECONDS = 600.0


class Upload:
    """The bytes of one upload, and how its transfer went."""

    def __init__(self, path: str, file: Path, bytes_max: int) -> None:
        #: As the camera has named it, without the first slash.
        self.path = path
        self.file = file
        self._writer = open(file, "ab", buffering=0)
        self._bytes_max = bytes_max
        #: Where this transfer has begun.
        self.offset = self.length = self._writer.tell()
        #: The file's bytes, while they are few. Each system call lets another connection's thread take the interpreter.
        self._copy = None if self.offset else bytearray()
        #: The reply, once it can take no more bytes.
        self.failure: str | None = None
        #: Why its transfer did not end in the ordinary way.
        self.interruption: str | None = None
        #: It was appended, though there was nothing to continue.
        self.may_lack_start = False
        #: Then its client has not died, even if it has hung up.
        self.has_said_quit = False
        #: It is confirmed or refused.
        self.ended = threading.Event()

    def write(self, data: memoryview) -> None:
        if self.length + len(data) > self._bytes_max:
            self.failure = f"552 The file has over {self._bytes_max} bytes: raise `image_bytes_max`."
            return
        try:
            while data:
                count = self._writer.write(data)
                self.length += count
                if self.length > LIGHT_BYTES_MAX:
                    self._copy = None
                elif self._copy is not None:
                    self._copy += data[:count]
                data = data[count:]
        except OSError as error:
            self.failure = f"452 The server cannot write the file: {error.strerror}."

    def open(self) -> IO[bytes]:
        """To read all that was written."""
        return open(self.file, "rb") if self._copy is None else io.BytesIO(self._copy)

    def close(self) -> None:
        self._writer.close()


class _Unfinished(NamedTuple):
    file: Path
    length: int
    until: float
    shows_length: bool


class Uploads:
    """One camera's unconfirmed uploads. Any thread may call it."""

    def __init__(self, folder: Path, image_bytes_max: int, unfinished_bytes: int, resumes: bool) -> None:
        self._incoming = folder / "incoming"
        self._unfinished = folder / "unfinished"
        self._image_bytes_max = image_bytes_max
        self._kept_bytes_max = unfinished_bytes
        self._resumes = resumes
        self._lock = threading.Lock()
        #: For each path, the last upload that was begun, while it arrives or can be continued.
        self._last: dict[str, Upload | _Unfinished] = {}
        #: The unfinished files with their paths and lengths, oldest first.
        self._kept: OrderedDict[Path, tuple[str, int]] = OrderedDict()
        self._kept_bytes = 0
        for part in (self._incoming, self._unfinished):
            folders.make(part)
        for file in list(self._incoming.iterdir()):
            file.rename(self._unfinished / file.name)
        for file in sorted(self._unfinished.iterdir()):
            if file.is_file():
                self._add_kept(file, "", file.stat().st_size)

    def unfinished_length(self, path: str) -> int | None:
        """Where a client that asks should continue the last upload of this path."""
        with self._lock:
            last = self._resumable(path)
            return last.length if last and last.shows_length else None

    def await_end(self, path: str, seconds: float) -> None:
        """Waits while an upload of this path arrives or is handed over."""
        last = self._last.get(path)
        if isinstance(last, Upload):
            last.ended.wait(seconds)

    def begin(self, path: str) -> Upload:
        moment = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        file = self._incoming / f"{moment}-{os.urandom(4).hex()}-{safe_name(path)}"
        with self._lock:
            self._last.pop(path, None)
            upload = self._last[path] = Upload(path, file, self._image_bytes_max)
        return upload

    def resume(self, path: str, offset: int | None) -> Upload | None:
        """None unless the last upload of this path is unfinished, and has that length if one is given."""
        with self._lock:
            last = self._resumable(path)
            if last is None or offset not in (None, last.length):
                return None
            file = last.file.rename(self._incoming / last.file.name)
            self._kept_bytes -= self._kept.pop(last.file)[1]
            del self._last[path]
            upload = self._last[path] = Upload(path, file, self._image_bytes_max)
        return upload

    def forget(self, path: str) -> None:
        """Its last upload cannot be continued. The file stays."""
        with self._lock:
            self._last.pop(path, None)

    def keep(self, upload: Upload, *, may_resume: bool, shows_length: bool = True) -> Path | None:
        """Ends an upload as unfinished. Returns its file, unless that is empty or over the limit."""
        with self._lock:
            is_last = self._end(upload)
            if not 0 < upload.length <= self._kept_bytes_max:
                upload.file.unlink(missing_ok=True)
                return None
            file = upload.file.rename(self._unfinished / upload.file.name)
            self._add_kept(file, upload.path, upload.length)
            if is_last and may_resume and self._resumes:
                until = time.monotonic() + _RESUME_SECONDS
                self._last[upload.path] = _Unfinished(file, upload.length, until, shows_length)
            return file

    def discard(self, upload: Upload) -> None:
        """Does nothing for one that was kept: its file may already belong to a later transfer."""
        if upload.ended.is_set():
            return
        with self._lock:
            self._end(upload)
        with contextlib.suppress(OSError):
            upload.file.unlink()

    def _end(self, upload: Upload) -> bool:
        """Whether no upload of its path was begun since."""
        upload.close()
        upload.ended.set()
        is_last = self._last.get(upload.path) is upload
        if is_last:
            del self._last[upload.path]
        return is_last

    def _resumable(self, path: str) -> _Unfinished | None:
        last = self._last.get(path)
        if isinstance(last, _Unfinished) and time.monotonic() < last.until:
            # The operator may have taken the file.
            with contextlib.suppress(OSError):
                if last.file.stat().st_size == last.length:
                    return last
        return None

    def _add_kept(self, file: Path, path: str, length: int) -> None:
        self._kept[file] = (path, length)
        self._kept_bytes += length
        while self._kept_bytes > self._kept_bytes_max or len(self._kept) > _UNFINISHED_FILES_MAX:
            oldest, (its_path, its_length) = self._kept.popitem(last=False)
            self._kept_bytes -= its_length
            last = self._last.get(its_path)
            if isinstance(last, _Unfinished) and last.file == oldest:
                del self._last[its_path]
            with contextlib.suppress(OSError):
                oldest.unlink()
