"""The receiver of an ordered inbox: it offers each image to the user's function, and acknowledges it afterwards."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Sequence

from .._sending.outcome import OUTCOMES
from .._shared.errors import HeliographError, StoppedError
from .._shared.handler import INTERRUPTS, Handler, is_uncalled
from .._shared.log import LOG
from .._transport.transport import Transport
from .._transport.outage import Outages, Stop
from .claim import Claim
from .image import BaseImage, ImageOf
from .inbox import acknowledge, waiting
from .late_reads import LateReads
from .lookahead import Lookahead
from .reads import inbox_path

#: Images are acknowledged together, but none waits for longer than this.
_ACKNOWLEDGE_SECONDS = 0.5


class Receiver:
    """One call of `receive`. Reading an image waits out an outage, so the function need not run twice."""

    def __init__(
        self, transport: Transport, image_of: ImageOf[BaseImage], name: str, forever: bool, stop: Stop | None, late_reads: LateReads
    ) -> None:
        self._transport = transport
        self._image_of = image_of
        self._name = name
        self._late_reads = late_reads
        self._outages = Outages(transport, f"the receiver of {name}", forever, stop)
        self._asking = self._outages.transport_for_asking()
        self._finishing = self._outages.transport_for_finishing()
        self._lookahead = Lookahead(transport)
        #: How many images the function has had.
        self.count = 0
        self._done: BaseImage | None = None
        self._acknowledged: BaseImage | None = None
        self._acknowledged_at = time.monotonic()

    async def run(self, handler: Handler, standby: str | None = None) -> int:
        """Returns how many images there were. `standby` is the name under which it stood by."""
        claim = Claim(self._transport, self._outages, inbox_path(self._name), standby, self._on_event)
        try:
            with contextlib.suppress(StoppedError), claim:
                await self._receive(handler, claim)
        except INTERRUPTS:
            await self._transport.runtime.shielded(self._try_to_acknowledge())
            raise
        except BaseException:
            await self._acknowledge(self._transport)
            raise
        try:
            await self._acknowledge(self._finishing)
        except StoppedError as failure:
            LOG.warning("%s stops, and its last images will come again: %s", self._outages.who, failure)
        return self.count

    async def _receive(self, handler: Handler, claim: Claim) -> None:
        while True:
            await claim.check()
            images = await waiting(self._asking, self._image_of, self._name, self._done)
            with contextlib.closing(self._lookahead):
                await self._receive_list(handler, claim, images)
            if not images:
                await self._acknowledge(self._asking)
                if not self._outages.forever:
                    return
                await claim.wait(self._late_reads.has_failed)

    async def _receive_list(self, handler: Handler, claim: Claim, images: Sequence[BaseImage]) -> None:
        """Returns early if the list may be out of date."""
        for index, image in enumerate(images):
            if not await claim.check() and index > 0:
                return
            # A stop or a takeover may have come during the wait for the bytes.
            if await self._lookahead.fetch(images, index) and not await claim.check():
                return
            self._late_reads.check()
            if image.is_erased:
                LOG.warning("%s skips place %d, whose image was erased", self._outages.who, image.place)
            elif await self._offer(image, handler):
                self.count += 1
            else:
                return
            self._done = image
            if self._is_acknowledgement_due():
                await self._acknowledge(self._asking)

    async def _offer(self, image: BaseImage, handler: Handler) -> bool:
        """False if the image left its inbox before it was read: the former receiver had it, or it was dropped or erased."""
        reads = image._reads
        image._transport = self._finishing
        image._late_reads = self._late_reads
        try:
            value = await handler.run(image)
        except HeliographError as failure:
            is_missing = failure is reads.failures.get(image.place) and failure.status in (404, 410)
            if not is_missing or not await reads.is_gone(self._asking, image.place):
                raise
            LOG.warning("%s skips place %d, whose image has left the inbox", self._outages.who, image.place)
            return False
        finally:
            self._lookahead.on_handled(image)
        if isinstance(value, OUTCOMES):
            raise TypeError("`receive` sends no results, so the image stays: use `work` on a pool")
        if not image._is_read and is_uncalled(value):
            raise TypeError(f"the function returned {value!r} without running it, so the image stays: call it")
        image._is_late = True
        await reads.check(self._asking, image.place)
        return True

    async def _on_event(self, has_ended: bool) -> None:
        # While a handler runs for long, a successor must not get the images before it again.
        if has_ended or self._is_acknowledgement_due():
            await self._try_to_acknowledge()

    def _is_acknowledgement_due(self) -> bool:
        return time.monotonic() - self._acknowledged_at > _ACKNOWLEDGE_SECONDS

    async def _acknowledge(self, transport: Transport) -> None:
        image = self._done
        self._late_reads.check()
        if image and image is not self._acknowledged:
            # A late read that is under way may still fail.
            await image._reads.check(transport, image.place)
            self._late_reads.check()
            await acknowledge(transport, image)
        self._acknowledged = image
        self._acknowledged_at = time.monotonic()

    async def _try_to_acknowledge(self) -> None:
        image = self._done
        if image and image is not self._acknowledged and image._reads.is_clear(image.place) and not self._late_reads.has_failed():
            with contextlib.suppress(HeliographError):
                await acknowledge(self._transport.hurried(), image)
                self._acknowledged = image
