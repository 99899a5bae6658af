"""A temporary file that is still being written. Only its owner can read it, and a killed writer does not leave it for ever.

On most of Linux's filesystems it has no name until it is whole. Its name tells the next writer in that folder whose it is.
Removing one loses nothing: its image is acknowledged only once the file has its real name.
"""

from __future__ import annotations

import contextlib
import functools
import hashlib
import os
import re
import shutil
import socket
import stat
import sys
import time
import uuid
from pathlib import Path
from typing import IO

#: With machine and process. Earlier releases wrote neither.
_NAME = re.compile(r"\.heliograph-(?:([0-9a-f]{16})-([0-9]{1,9})-)?[0-9a-f]{32}")
#: A draft that nobody has changed for so long is abandoned, whoever wrote it.
_ABANDONED_SECONDS = 24 * 3600
_SWEEP_SECONDS = 3600


class Draft:
    """From entering to leaving. After `finish` it is at `path`, to be linked or renamed."""

    def __init__(self, folder: Path) -> None:
        self.path = os.path.join(folder, f".heliograph-{_machine()}-{os.getpid()}-{uuid.uuid4().hex}")
        self._folder = folder
        self._usual_mode: int | None = None  # known if it was created with a name

    def __enter__(self) -> Draft:
        _sweep(self._folder, time.monotonic() // _SWEEP_SECONDS)
        self.file = self._open_nameless() or self._open_named()
        return self

    def __exit__(self, *_: object) -> None:
        with contextlib.suppress(OSError):
            self.file.close()
        self.remove()

    def remove(self) -> None:
        with contextlib.suppress(OSError):
            os.unlink(self.path)

    def finish(self, modified_ns: int | None = None) -> None:
        """Makes it durable, with the permissions of any new file in its folder."""
        if self._usual_mode is None:
            self._give_name()
        self.file.flush()
        if self._usual_mode is not None:
            # Some filesystems have no permissions.
            with contextlib.suppress(OSError):
                os.chmod(self.path, self._usual_mode)
        if modified_ns is not None:
            os.utime(self.path, ns=(time.time_ns(), modified_ns))
        os.fsync(self.file.fileno())
        self.file.close()

    def _open_nameless(self) -> IO[bytes] | None:
        if sys.platform == "linux":
            with contextlib.suppress(AttributeError, OSError):
                return open(os.open(self._folder, os.O_TMPFILE | os.O_RDWR, 0o666), "r+b")
        return None

    def _open_named(self) -> IO[bytes]:
        # Only a new file shows what the umask and a default ACL leave. Others may have opened it, so it is not used.
        with open(self.path, "xb") as probe:
            self._usual_mode = stat.S_IMODE(os.fstat(probe.fileno()).st_mode)
        os.unlink(self.path)
        return open(self.path, "xb", opener=functools.partial(os.open, mode=0o600))

    def _give_name(self) -> None:
        descriptor = self.file.fileno()
        # The long wait for the disk comes while a kill still leaves nothing.
        self.file.flush()
        os.fsync(descriptor)
        try:
            # Python follows the link only if it gets a descriptor, which an absolute path does not use.
            os.link(f"/proc/self/fd/{descriptor}", self.path, src_dir_fd=descriptor)
        except OSError:
            with self.file as nameless:
                self.file = self._open_named()
                nameless.seek(0)
                shutil.copyfileobj(nameless, self.file)


@functools.lru_cache(maxsize=1)
def _machine() -> str:
    """The same for processes that see each other's ids."""
    facts = [socket.gethostname()]
    with contextlib.suppress(OSError):
        facts += [os.readlink("/proc/self/ns/pid"), Path("/proc/sys/kernel/random/boot_id").read_text()]
    return hashlib.sha256(ascii(facts).encode()).hexdigest()[:16]


@functools.lru_cache(maxsize=4096)
def _sweep(folder: Path, _period: float) -> None:
    """Removes abandoned drafts. The cache makes that happen once in each period."""
    with contextlib.suppress(OSError), os.scandir(folder) as entries:
        for entry in entries:
            if found := _NAME.fullmatch(entry.name):
                with contextlib.suppress(OSError):
                    facts = entry.stat(follow_symlinks=False)
                    is_old = time.time() - max(facts.st_ctime, facts.st_mtime) > _ABANDONED_SECONDS
                    if is_old or (found[1] == _machine() and _has_ended(int(found[2]))):
                        os.unlink(entry)


def _has_ended(process: int) -> bool:
    try:
        # On Windows this would be a real signal.
        if os.name == "posix":
            os.kill(process, 0)
    except ProcessLookupError:
        return True
    return False
