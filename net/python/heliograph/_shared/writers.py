"""Asks Linux whether a program has a file open for writing, as `helio send` does: it then refuses a read lease."""

from __future__ import annotations

import os
import signal
import sys
import time
from contextlib import suppress

from .errors import SourceError

#: A closed file can seem open for a moment: a process that was just forked has a copy of every descriptor.
_OPEN_SECONDS_MAX = 2.0
_POLL_SECONDS = 0.01
#: These refuse a lease whenever their server has granted none.
_NETWORK_FILESYSTEMS = ("nfs", "nfs4", "cifs", "smb3")


def wait_until_closed(descriptor: int, name: object) -> None:
    """Raises if the file stays open for writing. `descriptor` must be open for reading only."""
    deadline = time.monotonic() + _OPEN_SECONDS_MAX
    while _is_lease_refused(descriptor) and not _is_on_network(descriptor):
        if time.monotonic() >= deadline:
            remedy = "close it first. If you write it yourself, you can also pass that open file"
            raise SourceError(0, f"a program has {name} open for writing, so it may be incomplete: {remedy}")
        time.sleep(_POLL_SECONDS)


def _is_lease_refused(descriptor: int) -> bool:
    """False also if the kernel does not say, as for another user's file."""
    if sys.platform != "linux":
        return False
    import fcntl

    try:
        # A writer that comes while the lease is held sends a signal. The usual one would end this process.
        fcntl.fcntl(descriptor, fcntl.F_SETSIG, signal.SIGURG)
        fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_RDLCK)
        fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_UNLCK)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def _is_on_network(descriptor: int) -> bool:
    device = os.fstat(descriptor).st_dev
    with suppress(OSError), open("/proc/self/mountinfo", errors="replace") as mounts:
        for fields in map(str.split, mounts):
            if fields[2] == f"{os.major(device)}:{os.minor(device)}":
                return fields[fields.index("-") + 1] in _NETWORK_FILESYSTEMS
    return False
