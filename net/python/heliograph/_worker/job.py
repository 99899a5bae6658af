"""One attempt with one image: how it has ended, and whose failure that was."""

from __future__ import annotations

import math
import time
from collections.abc import Callable

from .._receiving.image import BaseImage
from .._sending.outcome import Part
from .._shared.errors import HeliographError, RejectedError
from .._shared.log import LOG, reason_of, summary_of
from .._transport.transport import is_final, is_key_refused
from .._transport.outage import Outages
from .lease import SINGLED_OUT, Ending, Lease


class Job:
    """One attempt with one image, which lasts until its lease is closed."""

    def __init__(self, outages: Outages, lease: Lease, new_image: Callable[[], BaseImage]) -> None:
        self.lease = lease
        self.image = new_image()
        self.leased_at = time.monotonic()
        #: The pool's time for an attempt, once a renewal has reported it.
        self.attempt_seconds = math.inf
        #: What is to be sent, once the function has succeeded.
        self.parts: list[Part] | None = None
        #: Its bytes are being fetched ahead.
        self.is_fetching = False
        self.is_hung = False
        self.has_failed = False
        self._outages = outages
        self._new_image = new_image

    def __str__(self) -> str:
        return f"{self._outages.who}: attempt {self.image.attempt} with {self.image.name!r} at place {self.image.place}"

    def is_singled_out(self) -> bool:
        return self.lease.ending is SINGLED_OUT

    def single_out(self) -> None:
        """Its batch has failed. What that call did with the image says nothing about the next one."""
        self.lease.ending = SINGLED_OUT
        prefetched = self.image._prefetched
        self.image = self._new_image()
        self.image._prefetched = prefetched

    def on_error(self, error: BaseException) -> None:
        """Decides how the image is given back, unless a hang has done so."""
        if self.is_hung:
            return
        if isinstance(error, RejectedError):
            self.judge(Ending("rejected", summary_of(error)), summary_of(error))
        else:
            self.judge(Ending("failed", reason_of(error)), summary_of(error), error)

    def outage(self) -> HeliographError | None:
        """What kept the image from being read, if that is nobody's failure."""
        last_error = self.image._last_error()
        if last_error and (not is_final(last_error) or is_key_refused(last_error) or self._outages.outlasts(last_error)):
            return last_error
        return None

    def judge(self, ending: Ending, text: str, error: BaseException | None = None) -> None:
        if outage := self.outage():
            LOG.warning("%s does not count, since the image could not be read: %s", str(self), outage)
            return
        self.lease.ending = ending
        if ending.how == "rejected":
            LOG.warning("%s rejected the image: %s", str(self), text)
        else:
            LOG.error("%s failed: %s", str(self), text, exc_info=error)
            self.has_failed = True
