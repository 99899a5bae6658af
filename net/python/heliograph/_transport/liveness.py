"""Failure detection: distinguishes an unresponsive gateway from a busy one, and from a slow network.

When a request hears nothing, its gateway is probed over another connection. A busy gateway answers that. A slow network delays
the probes of other gateways, too. So a gateway is silent only if another one answers, and it takes far longer itself.
"""

# A short timeout would not do: a gateway may wait 30 s for its cluster, and slow uploads would restart for ever. Every
# release answers `/livez`. A wrong guess only repeats a request under the same idempotency key or lease.

from __future__ import annotations

import math
import random
import time
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from typing import Any, NamedTuple, TypeVar

from .._shared.runtime import TICK_SECONDS, Runtime, SilentError

#: Before the first probe. A claim, which is confirmed each second, causes none.
QUIET_SECONDS = 1.25
#: From the first probe until others are probed.
_ALONE_SECONDS = 0.5
#: From the first probe until the gateway is left, on a fast network.
_GRACE_SECONDS = 1.25
#: The grace grows by this multiple of the time that another gateway took.
_SLOWER_MAX = 4
#: The pause after an answered check, as a multiple of its duration. Probes must not fill a slow network.
PAUSE_FACTOR = 4
#: Other gateways that are probed at once.
_OTHERS_MAX = 3
#: A gateway that returns after it was left may only have been slow. Its grace doubles, for this long.
_REMEMBER_SECONDS = 600.0
#: A check ends without a result after this long.
CHECK_SECONDS_MAX = 10.0

_T = TypeVar("_T")


class Liveness:
    """What is known of one gateway. Threads share it without a lock: a race costs at most a needless check."""

    def __init__(self) -> None:
        self._heard_at = -math.inf
        self._silent_at = -math.inf
        self._next_check_at = -math.inf  # a flag would stay set in a forked process
        self._grace_seconds = _GRACE_SECONDS

    def __reduce__(self) -> tuple[object, ...]:
        """A copy may run with another clock."""
        return Liveness, ()

    def on_heard(self) -> None:
        if self._heard_at < self._silent_at:
            self._grace_seconds *= 2
        self._heard_at = time.monotonic()

    def on_quiet(self, since: float, probing: Probing) -> None:
        """A request has waited since then. Raises `SilentError` if it should give up."""
        since = max(since, self._heard_at)
        if since < self._silent_at:
            raise SilentError("it fell silent, while another node answers")
        now = time.monotonic()
        if probing.others and now >= max(since + QUIET_SECONDS, self._next_check_at):
            self._next_check_at = now + CHECK_SECONDS_MAX
            spawn(probing.runtime, self._check(probing))

    async def _check(self, probing: Probing) -> None:
        began = time.monotonic()
        if began - self._silent_at >= _REMEMBER_SECONDS:
            self._grace_seconds = _GRACE_SECONDS
        successor = await self._find_successor(probing, began)
        now = time.monotonic()
        self._next_check_at = now
        if successor:
            successor.take_over()
            self._silent_at = now
        elif self._heard_at >= began:
            self._next_check_at += min(PAUSE_FACTOR * (now - began), CHECK_SECONDS_MAX)

    async def _find_successor(self, probing: Probing, began: float) -> Other | None:
        """The first other gateway that answered, if this one is silent."""
        runtime = probing.runtime
        answered: list[tuple[Other, float]] = []  # each with the seconds that it took

        async def ask_own() -> None:
            await probing.probe()

        async def ask(other: Other) -> None:
            asked_at = time.monotonic()
            if await other.probe():
                answered.append((other, time.monotonic() - asked_at))

        cancels = [spawn(runtime, ask_own())]
        # It counts ticks, since a program that was held up has not read its answers yet.
        waited = 0.0
        try:
            while self._heard_at < began and time.monotonic() - began < CHECK_SECONDS_MAX:
                if answered and waited >= self._grace_seconds + _SLOWER_MAX * answered[0][1]:
                    return answered[0][0]
                if waited >= _ALONE_SECONDS and len(cancels) == 1:
                    # The first probe may have lost a packet.
                    cancels += [spawn(runtime, job) for job in (ask_own(), *map(ask, some_of(probing.others)))]
                await runtime.sleep(TICK_SECONDS)
                waited += TICK_SECONDS
            return None
        finally:
            for cancel in cancels:
                cancel()


class Other(NamedTuple):
    """A gateway that could replace a silent one."""

    probe: Callable[[], Awaitable[bool]]
    take_over: Callable[[], None]


class Probing(NamedTuple):
    """What a check needs. A probe that is answered calls `on_heard`, and returns True."""

    runtime: Runtime
    probe: Callable[[], Awaitable[bool]]
    others: Sequence[Other]


def some_of(others: Sequence[_T]) -> list[_T]:
    """As many as are probed at once."""
    return random.SystemRandom().sample(others, min(len(others), _OTHERS_MAX))


def spawn(runtime: Runtime, job: Coroutine[Any, Any, None]) -> Callable[[], object]:
    try:
        return runtime.spawn(job, "heliograph-probe")
    except RuntimeError:
        # No thread can start, as in `atexit`. The request still has its timeout.
        job.close()
        return lambda: None
