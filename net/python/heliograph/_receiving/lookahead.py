"""Fetches a receiver's next images with one request. An image that gets no bytes here is read the ordinary way.

A batch has no more images and bytes than the handler has read in the last half second of work, downloads included. So
batches double while line and handler keep up, and there are none for a handler that is slow or reads nothing.

Only the next image of the answer is waited for, just before its turn. The rest waits in the connection: the gateway
works beside the handler, and a thin line does not delay a stop or a takeover for a whole batch.
"""

from __future__ import annotations

import math
import time
from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

from .._shared.errors import HeliographError
from .._transport.bundle import BUNDLE_BYTES_MAX, ITEM_BYTES_MAX
from .._transport.transport import Transport, is_final
from .bulk_read import BulkAnswer, ask_for_bytes
from .image import BaseImage

# One request prefetches at most this many images, and at most 8 MiB.
_IMAGES_MAX = 64
# If one image takes over half of this, as on a very distant connection, no batch begins. Images over 1 MiB are fetched
# singly.
_AHEAD_SECONDS = 0.5
#: A batch is given up so long after its request, since its images may have been erased meanwhile.
_FRESH_SECONDS = 2.0
#: No batch begins for a while after one was not used in full. The pause doubles while that keeps happening.
_PAUSE_SECONDS_MIN = 1.0
_PAUSE_SECONDS_MAX = 60.0


class _Cost(NamedTuple):
    """Of an image that the handler has read."""

    seconds: float
    length: int


class Lookahead:
    """Of one receiver. It calls `fetch` before each image of a list, `on_handled` after it, and `close` at the end."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._costs: deque[_Cost] = deque(maxlen=_IMAGES_MAX)  # since the last unread image; the newest first
        self._began_at = 0.0  # of the present image
        self._answer: BulkAnswer | None = None
        self._left = 0  # images in the answer; they are the next ones of the list
        self._fresh_until = 0.0
        self._pause_seconds = 0.0
        self._paused_until = -math.inf

    async def fetch(self, images: Sequence[BaseImage], index: int) -> bool:
        """Gives the image at this index its bytes, if a batch has them. True if that may have taken a while."""
        self._began_at = time.monotonic()
        if self._began_at >= self._fresh_until:
            self.close()
        try:
            if not self._answer:
                batch = self._batch_of(images, index)
                if len(batch) < 2:
                    return False
                self._fresh_until = self._began_at + _FRESH_SECONDS
                self._answer = await ask_for_bytes(self._transport, batch)
                self._left = len(batch)
            await self._take(self._answer, images[index])
        except HeliographError as failure:
            # A proxy may refuse the route, as with 404 or 405. If the failure concerns the image, the ordinary read reports it.
            self._pause(_PAUSE_SECONDS_MAX if is_final(failure) else _PAUSE_SECONDS_MIN)
            self.close()
        return True

    def on_handled(self, image: BaseImage) -> None:
        # The program may keep the image.
        image._prefetched = None
        if image._is_read:
            self._costs.appendleft(_Cost(time.monotonic() - self._began_at, image.bytes))
        else:
            self._costs.clear()

    def close(self) -> None:
        """Gives up the rest of the batch."""
        if self._answer:
            self._answer.close()
            self._answer = None
        if self._left:
            self._left = 0
            self._pause(_PAUSE_SECONDS_MIN)

    def _batch_of(self, images: Sequence[BaseImage], index: int) -> list[BaseImage]:
        if self._began_at < self._paused_until or not _is_served(images[index]):
            return []
        seconds = 0.0
        count = 0
        bytes_left = 0
        for cost in self._costs:
            seconds += cost.seconds
            if seconds > _AHEAD_SECONDS:
                break
            count += 1
            bytes_left += cost.length
        bytes_left = min(bytes_left, BUNDLE_BYTES_MAX)
        batch = []
        for image in images[index : index + count]:
            bytes_left -= image.bytes
            if bytes_left < 0 or not _is_served(image):
                break
            batch.append(image)
        return batch

    async def _take(self, answer: BulkAnswer, image: BaseImage) -> None:
        image._prefetched = await answer.take(image)
        # An image that has only just crossed a thin line must not cross it again.
        image._prefetched_until = max(self._fresh_until, time.monotonic() + _AHEAD_SECONDS)
        if image._prefetched is None:
            self._pause(_PAUSE_SECONDS_MIN)
        self._left -= 1
        if not self._left:
            await answer.read_end()
            self.close()

    def _pause(self, seconds_min: float) -> None:
        now = time.monotonic()
        if now < self._paused_until:
            return
        is_repeated = now - self._paused_until < _PAUSE_SECONDS_MAX
        doubled = 2 * self._pause_seconds if is_repeated else 0
        self._pause_seconds = min(max(doubled, seconds_min), _PAUSE_SECONDS_MAX)
        self._paused_until = now + self._pause_seconds
        self._costs.clear()


def _is_served(image: BaseImage) -> bool:
    return image.bytes <= ITEM_BYTES_MAX and not image.is_damaged
