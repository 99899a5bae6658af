"""How long a worker or receiver waits for its cluster: for ever if it runs for ever, but not long after a stop."""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from typing import Protocol

from .._shared.errors import NotGatewayError, HeliographError, StoppedError, UntrustedError
from .._shared.log import Reminder
from .transport import Transport, Retries, is_final, is_key_refused

#: How often a wait looks for a stop. Waiting on the event itself could deadlock with a signal handler that sets it.
POLL_SECONDS = 0.1
#: A shorter outage, such as a change of address, is not logged.
_QUIET_SECONDS = 1.0


class Stop(Protocol):
    """An event of `threading`, `multiprocessing` or `asyncio`."""

    def is_set(self) -> bool: ...


class Outages:
    """Tracks the outages during one call of `work` or `receive`. `who` begins its log lines."""

    def __init__(self, transport: Transport, who: str, forever: bool, stop: Stop | None) -> None:
        if stop is not None and not hasattr(stop, "is_set"):
            raise TypeError(f"`stop` is an Event, not {type(stop).__name__}")
        self.who = who
        self.forever = forever
        self.has_ended = False
        self._transport = transport
        self._stop = stop
        self._is_admitted = False
        self._began: float | None = None  # of the present outage
        self._reminder = Reminder()

    def is_stopped(self) -> bool:
        return self.has_ended or (self._stop is not None and self._stop.is_set())

    def end(self) -> None:
        """The call is returning, so its threads repeat no more requests."""
        self.has_ended = True

    def transport_for_asking(self) -> Transport:
        """For requests that a stop makes needless."""
        return self._transport.with_retries(lambda transport: _Retries(transport, self, 0, lambda: None))

    def transport_for_finishing(self, on_wait: Callable[[], None] = lambda: None) -> Transport:
        """For the requests of an image that has begun. After a stop they get the usual patience."""
        return self._transport.with_retries(lambda transport: _Retries(transport, self, transport.patience, on_wait))

    async def pause(self, seconds: float) -> None:
        """A stop ends it."""
        until = time.monotonic() + seconds
        while not self.is_stopped() and (left := until - time.monotonic()) > 0:
            await self._transport.runtime.sleep(min(left, POLL_SECONDS))

    def outlasts(self, failure: HeliographError) -> bool:
        """Whether this failure is waited out, however long it lasts."""
        if not self.forever:
            return False
        if is_key_refused(failure):
            return self._is_admitted and self._transport.keys.is_replaceable
        # Some proxies answer 404 while they have no server.
        if isinstance(failure, UntrustedError) or (isinstance(failure, NotGatewayError) and failure.status == 404):
            return self._is_admitted
        return not is_final(failure)

    def on_failure(self, failure: HeliographError) -> None:
        began = self._began = self._began or time.monotonic()
        if time.monotonic() - began >= _QUIET_SECONDS:
            awaited = "a valid key in its key file" if is_key_refused(failure) else "the cluster"
            self._reminder.warn(f"{self.who} waits for {awaited}: {failure}")

    def on_answer(self) -> None:
        self._is_admitted = True
        self._began = None
        self._reminder.end(f"{self.who} reaches the cluster again")


class _Retries(Retries):
    def __init__(self, transport: Transport, outages: Outages, grace_seconds: float, on_wait: Callable[[], None]) -> None:
        super().__init__(transport, math.inf if outages.forever else None, outages.outlasts)
        self._outages = outages
        self._grace_seconds = grace_seconds
        self._on_wait = on_wait
        self._stopped_at: float | None = None

    def on_progress(self) -> None:
        super().on_progress()
        self._outages.on_answer()

    async def after(self, failure: HeliographError) -> None:
        await super().after(failure)
        self._on_wait()
        self._outages.on_failure(failure)
        if self._outages.is_stopped():
            self._stopped_at = self._stopped_at or time.monotonic()
            if self._outages.has_ended or time.monotonic() - self._stopped_at >= self._grace_seconds:
                raise StoppedError(failure.status, str(failure)) from failure
