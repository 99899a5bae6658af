"""A process-wide lock that runs a suspected poison image alone, so that its crash costs other images no attempt.

Workers of all threads and event loops share the lock, so they poll it. Every wait has a bound, since any job may hang.
"""

from __future__ import annotations

import math
import os
import threading
import time

from .._transport.outage import POLL_SECONDS, Outages

#: How long a suspect image waits for running jobs, and how long other workers then wait for it.
_WAIT_SECONDS = 10.0


class _ExclusiveLock:
    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self.lock = threading.Lock()
        self.guards: set[JobGuard] = set()
        self.suspect: JobGuard | None = None
        self.closed_until = -math.inf  # counts only while there is a suspect


_LOCK = _ExclusiveLock()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_LOCK.reset)


def has_suspect() -> bool:
    return _LOCK.suspect is not None


class JobGuard:
    """A shared hold on the lock, from asking for an image until its job has ended, hangs, or only waits. A stop ends its waits."""

    def __init__(self, outages: Outages) -> None:
        self._outages = outages

    async def enter(self) -> None:
        while not self._outages.is_stopped():
            with _LOCK.lock:
                if not _LOCK.suspect or time.monotonic() >= _LOCK.closed_until:
                    _LOCK.guards.add(self)
                    return
            await self._outages.pause(POLL_SECONDS)

    async def be_alone(self) -> bool:
        """Waits for the other jobs. False if one of them has a suspect image, too."""
        until = time.monotonic() + _WAIT_SECONDS
        with _LOCK.lock:
            if _LOCK.suspect:
                return False
            _LOCK.suspect = self
            _LOCK.closed_until = until + _WAIT_SECONDS
        while len(_LOCK.guards) > 1 and time.monotonic() < until and not self._outages.is_stopped():
            await self._outages.pause(POLL_SECONDS)
        _LOCK.closed_until = time.monotonic() + _WAIT_SECONDS
        return True

    def leave(self) -> None:
        with _LOCK.lock:
            _LOCK.guards.discard(self)
            if _LOCK.suspect is self:
                _LOCK.suspect = None
