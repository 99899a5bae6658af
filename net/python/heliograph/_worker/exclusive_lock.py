"""An image that may have crashed its worker runs alone in this process, or those beside it would lose their attempts, too.

Workers of all threads and event loops share the floor, so they poll it. Every wait has a bound, since any job may hang.
"""

from __future__ import annotations

import math
import os
import threading
import time

from .._transport.outage import POLL_SECONDS, Outages

#: How long a suspect image waits for running jobs, and how long other workers then wait for it.
_WAIT_SECONDS = 10.0


class _Floor:
    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self.lock = threading.Lock()
        self.shifts: set[Shift] = set()
        self.suspect: Shift | None = None
        self.closed_until = -math.inf  # counts only while there is a suspect


_FLOOR = _Floor()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_FLOOR.reset)


def has_suspect() -> bool:
    return _FLOOR.suspect is not None


class Shift:
    """From asking for an image until its job has ended, hangs, or only waits. A stop ends its waits."""

    def __init__(self, outages: Outages) -> None:
        self._outages = outages

    async def enter(self) -> None:
        while not self._outages.is_stopped():
            with _FLOOR.lock:
                if not _FLOOR.suspect or time.monotonic() >= _FLOOR.closed_until:
                    _FLOOR.shifts.add(self)
                    return
            await self._outages.pause(POLL_SECONDS)

    async def be_alone(self) -> bool:
        """Waits for the other jobs. False if one of them has a suspect image, too."""
        until = time.monotonic() + _WAIT_SECONDS
        with _FLOOR.lock:
            if _FLOOR.suspect:
                return False
            _FLOOR.suspect = self
            _FLOOR.closed_until = until + _WAIT_SECONDS
        while len(_FLOOR.shifts) > 1 and time.monotonic() < until and not self._outages.is_stopped():
            await self._outages.pause(POLL_SECONDS)
        _FLOOR.closed_until = time.monotonic() + _WAIT_SECONDS
        return True

    def leave(self) -> None:
        with _FLOOR.lock:
            _FLOOR.shifts.discard(self)
            if _FLOOR.suspect is self:
                _FLOOR.suspect = None
