"""Departure: decides when a client looks for a successor to a gateway whose node is marked as slow.

A slow gateway still serves, so the client stays until another one is known to be ready. Those are probed in the background.
"""

from __future__ import annotations

import math
import time

#: In each answer of a gateway whose node is marked as slow.
SLOW_HEADER = "Heliograph-Slow"
#: Between two searches. It doubles also after one that succeeds, so a client cannot flap between gateways.
_WAIT_SECONDS_MIN = 3.0
_WAIT_SECONDS_MAX = 30.0


class Departure:
    """Threads share it without a lock: a race costs at most a needless probe."""

    def __init__(self) -> None:
        self._wait_seconds = _WAIT_SECONDS_MIN
        self._due_at = -math.inf

    def __reduce__(self) -> tuple[object, ...]:
        """A copy may run with another clock."""
        return Departure, ()

    def searches_now(self) -> bool:
        """Called whenever the present gateway says that it is slow."""
        now = time.monotonic()
        if now < self._due_at:
            return False
        if now - self._due_at >= _WAIT_SECONDS_MAX:
            self._wait_seconds = _WAIT_SECONDS_MIN
        self._due_at = now + self._wait_seconds
        self._wait_seconds = min(2 * self._wait_seconds, _WAIT_SECONDS_MAX)
        return True
