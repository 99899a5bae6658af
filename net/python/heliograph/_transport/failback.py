"""Failback: decides when a client returns to its first gateway after a failover.

Clients begin at random addresses, so they load the nodes evenly. Each restart of a node moves its clients to the next one. If they
stayed there, a rolling restart would gather them all at one node. The first gateway is probed in the background, so no request waits.
"""

from __future__ import annotations

import contextlib
import math
import time
from collections.abc import Awaitable, Callable, Iterator

from .._shared.runtime import Runtime
from .liveness import CHECK_SECONDS_MAX, spawn

#: Before a probe. It doubles with each one, until a return has lasted for the longest wait.
_WAIT_SECONDS_MIN = 3.0
_WAIT_SECONDS_MAX = 30.0


class Failback:
    """The failback state of one client. Threads share it without a lock: a race costs at most a needless probe."""

    def __init__(self) -> None:
        self._wait_seconds = _WAIT_SECONDS_MIN
        self._left_at = self._due_at = -math.inf
        self._returned_at = math.inf
        self._is_ready = False
        self._pins: list[None] = []

    def __reduce__(self) -> tuple[object, ...]:
        """A copy may run with another clock."""
        return Failback, ()

    def on_left(self) -> None:
        """The client has gone on to another gateway. Earlier probes no longer count."""
        now = time.monotonic()
        if now - self._returned_at >= _WAIT_SECONDS_MAX:
            self._wait_seconds = _WAIT_SECONDS_MIN
        self._returned_at = math.inf
        self._left_at = now
        self._due_at = now + self._wait_seconds
        self._is_ready = False

    @property
    def is_pinned(self) -> bool:
        return bool(self._pins)

    @contextlib.contextmanager
    def pinned(self) -> Iterator[None]:
        """Meanwhile the client stays, since the present gateway has a part of an upload."""
        self._pins.append(None)
        try:
            yield
        finally:
            self._pins.pop()

    def returns_now(self, runtime: Runtime, is_ready: Callable[[], Awaitable[bool]]) -> bool:
        """Called before each request to another gateway than the first."""
        now = time.monotonic()
        if self._is_ready and not self._pins:
            self._is_ready = False
            self._returned_at = now
            return True
        if now >= self._due_at and not self._is_ready:
            self._due_at = now + CHECK_SECONDS_MAX
            spawn(runtime, self._probe(is_ready))
        return False

    async def _probe(self, is_ready: Callable[[], Awaitable[bool]]) -> None:
        left_at = self._left_at
        self._is_ready = await is_ready() and left_at == self._left_at
        self._wait_seconds = min(2 * self._wait_seconds, _WAIT_SECONDS_MAX)
        self._due_at = time.monotonic() + self._wait_seconds
