"""One attempt with one image: keeps its lease, notices a hang, and judges whose failure it was."""

from __future__ import annotations

import contextlib
import math
import threading
import time
import traceback
from collections.abc import Iterator

from ._door import Door, is_final, is_key_refused
from ._errors import HeliographError, RejectedError
from ._floor import Shift
from ._handler import Handler
from ._image import BaseImage
from ._lease import Ending, Lease
from ._log import LOG, reason_of, summary_of, traced
from ._outage import Outages

_RENEW_SECONDS_MIN = 0.1
_RETRY_SECONDS = 0.5
#: A renewal waits for an answer until the next one is due, but at least this long.
_SILENCE_SECONDS_MIN = 3.0


class Job:
    """A thread or task renews the lease in the background, and gives it back if the function hangs."""

    def __init__(self, door: Door, outages: Outages, handler: Handler, lease: Lease, shift: Shift, image: BaseImage) -> None:
        self.lease = lease
        self.shift = shift
        self.image = image
        self._door = door
        self._outages = outages
        self._handler = handler
        self._title = f"{outages.who}: attempt {image.attempt} with {image.name!r} at place {image.place}"
        self._wakeup = door.runtime.wakeup()
        self._lock = threading.Lock()  # a function either ends in time or is hung
        self._began: float | None = None  # while the function runs
        self._attempt_seconds = math.inf
        self._renew_seconds = _RENEW_SECONDS_MIN
        self._is_hung = False
        self._has_run_out = False
        self._has_ended = False

    @contextlib.contextmanager
    def renewed(self, lease_ms: int) -> Iterator[None]:
        """Surrounds the whole job."""
        self._on_renewed(lease_ms)
        cancel = self._door.runtime.spawn(self._keep(), "heliograph-lease")
        try:
            yield
        finally:
            self._has_ended = True
            self._wakeup.set()
            cancel()

    @contextlib.contextmanager
    def timed(self) -> Iterator[None]:
        """Surrounds the user's function."""
        self._began = time.monotonic()
        try:
            yield
        finally:
            with self._lock:
                self._began = None

    def on_error(self, error: BaseException) -> None:
        """Decides how the image is given back, unless a hang has done so."""
        if self._is_hung:
            return
        if isinstance(error, RejectedError):
            self._judge(Ending("rejected", summary_of(error)), summary_of(error))
        else:
            self._judge(Ending("failed", reason_of(error)), summary_of(error), error)

    def outage(self) -> HeliographError | None:
        """What kept the image from being read, if that is nobody's failure."""
        trouble = self.image._trouble()
        if trouble and (not is_final(trouble) or is_key_refused(trouble) or self._outages.outlasts(trouble)):
            return trouble
        return None

    def _judge(self, ending: Ending, text: str, error: BaseException | None = None) -> None:
        if outage := self.outage():
            LOG.warning("%s does not count, since the image could not be read: %s", self._title, outage)
            return
        self.lease.ending = ending
        if ending.how == "rejected":
            LOG.warning("%s rejected the image: %s", self._title, text)
        else:
            LOG.error("%s failed: %s", self._title, text, exc_info=error)
            self.lease.standing.on_failure(self.image.attempt)

    async def _keep(self) -> None:
        pause = self._renew_seconds
        while self.lease.is_open:
            await self._wakeup.wait(pause if self._is_hung else max(min(pause, self._seconds_left()), 0))
            if self._has_ended:
                return
            door = self._door.hurried(max(self._renew_seconds, _SILENCE_SECONDS_MIN))
            try:
                await (self.lease.give_back(door) if self._is_hung else self._renew(door))
                pause = self._renew_seconds
            except HeliographError as failure:
                # The worker meets a lasting error by itself, when the function has ended.
                pause = min(self._renew_seconds, _RETRY_SECONDS)
                if self._began is not None:
                    self._outages.on_failure(failure)
            with self._lock:
                if not self._is_hung and self._seconds_left() <= 0:
                    self._on_hang()
                    pause = 0

    async def _renew(self, door: Door) -> None:
        answer = await self.lease.renew(door, is_waiting=self._began is None)
        if "attempt_ms" in answer:
            self._attempt_seconds = answer["attempt_ms"] / 1000
        elif answer["is_over"]:
            # An older gateway.
            rules = (await self.lease.pool.page(door)).get("rules", {})
            self._attempt_seconds = (rules.get("attempt_time_ms") or math.inf) / 1000
        if not answer["is_over"]:
            self._on_renewed(answer["lease_ms"])
        if self._began is None:
            return
        self._outages.on_answer()
        if answer["is_over"] and not self._has_run_out and self._seconds_left() > 0:
            self._has_run_out = True
            LOG.warning("%s goes on, but its lease ran out: another worker may get the image, too", self._title)

    def _on_renewed(self, lease_ms: int) -> None:
        self._renew_seconds = max(lease_ms / 4000, _RENEW_SECONDS_MIN)

    def _seconds_left(self) -> float:
        began = self._began
        return math.inf if began is None else began + self._attempt_seconds - time.monotonic()

    def _on_hang(self) -> None:
        self._is_hung = True
        frames = list(self._handler.frames())
        text = f"the function still runs after {self._attempt_seconds:g} s, the pool's time for an attempt"
        stack = "".join(traceback.StackSummary.extract(iter(frames)).format())
        self._judge(Ending("failed", traced(frames, text)), f"{text}\n{stack}".rstrip())
        self.shift.leave()
        self._handler.abort()
