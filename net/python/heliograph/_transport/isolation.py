"""Isolation: finds a gateway that runs, but whose node is cut off from its cluster. It would hold a request for 30 seconds.

While a request waits, its gateway is asked whether it is ready. If it is, the wait is a long poll or a slow network. If no
gateway is, a move would gain nothing. So a gateway is isolated only if it is not ready before and after another one is.
"""

from __future__ import annotations

import math
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

from .._shared.runtime import Runtime, SilentError
from .liveness import CHECK_SECONDS_MAX, PAUSE_FACTOR, QUIET_SECONDS, some_of, spawn

#: Between checks. It is shorter than `QUIET_SECONDS`, so these probes replace those for liveness, and do not add to them.
_PAUSE_SECONDS_MIN = 1.0
#: From another gateway's readiness until the last probe. After an election, gateways do not all turn ready at once.
_GRACE_SECONDS = 1.0


class Isolation:
    """What is known of one gateway. Threads share it without a lock: a race costs at most a needless check."""

    def __init__(self) -> None:
        self._isolated_at = -math.inf
        self._next_check_at = -math.inf

    def __reduce__(self) -> tuple[object, ...]:
        """A copy may run with another clock."""
        return Isolation, ()

    def on_quiet(self, since: float, probing: ReadinessProbing) -> None:
        """A request has waited since then, whatever other requests have heard. Raises `SilentError` if it should give up."""
        now = time.monotonic()
        if now - since < QUIET_SECONDS:
            return
        if since < self._isolated_at:
            raise SilentError("it is not ready, while another node is")
        if probing.others and now >= self._next_check_at:
            self._next_check_at = now + CHECK_SECONDS_MAX
            spawn(probing.runtime, self._check(probing))

    async def _check(self, probing: ReadinessProbing) -> None:
        began = time.monotonic()
        cluster = await probing.cluster_if_unready()
        now = time.monotonic()
        self._next_check_at = now + min(max(PAUSE_FACTOR * (now - began), _PAUSE_SECONDS_MIN), CHECK_SECONDS_MAX)
        if cluster:
            for other in some_of(probing.others):
                spawn(probing.runtime, self._consider(other, cluster, probing))

    async def _consider(self, other: Candidate, cluster: str, probing: ReadinessProbing) -> None:
        if not await other.is_ready_in(cluster):
            return
        await probing.runtime.sleep(_GRACE_SECONDS)
        if await probing.cluster_if_unready():
            other.take_over()
            self._isolated_at = time.monotonic()


class Candidate(NamedTuple):
    """A gateway that could replace an isolated one."""

    is_ready_in: Callable[[str], Awaitable[bool]]
    take_over: Callable[[], None]


class ReadinessProbing(NamedTuple):
    """What a check needs."""

    runtime: Runtime
    #: If the gateway says that it is not ready: the cluster to which a successor must belong.
    cluster_if_unready: Callable[[], Awaitable[str | None]]
    others: Sequence[Candidate]
