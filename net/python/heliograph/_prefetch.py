"""Fetches the bytes of many small images with one request. An image that does not get them is read the ordinary way."""

from __future__ import annotations

import contextlib
from collections import deque
from collections.abc import Sequence
from functools import partial

from ._background import Background
from ._bundle import ITEM_BYTES_MAX
from ._checksum import crc64, is_quick
from ._door import Answer, Door
from ._errors import HeliographError
from ._image import BaseImage
from ._job import Job
from ._lease import Pool
from ._runtime import Runtime

_SILENCE_SECONDS = 10.0
#: The worker is woken after so many bytes, so that small images do not wake it one by one.
_WAKE_BYTES = 64 << 10


class Prefetcher:
    """Of one worker."""

    def __init__(self, door: Door, background: Background) -> None:
        self._door = door
        self._background = background
        self._queue: deque[list[Job]] = deque()

    def add(self, jobs: Sequence[Job]) -> None:
        """They are `is_fetching` until their bytes have come, or will not come."""
        small = [job for job in jobs if job.image.bytes <= ITEM_BYTES_MAX]
        if len(small) > 1:
            for job in small:
                job.is_fetching = True
            self._queue.append(small)
            self._background.serve("prefetch", lambda: self._queue, self._step)

    async def _step(self) -> None:
        jobs = [job for job in self._queue.popleft() if job.is_fetching]
        if not jobs:
            return
        images = [job.image for job in jobs]
        with contextlib.suppress(HeliographError), await ask_for_bytes(self._door, images) as answer:
            await self._receive(answer, jobs)
        for job in jobs:
            job.is_fetching = False

    async def _receive(self, answer: Answer, jobs: Sequence[Job]) -> None:
        unannounced = 0
        for job in jobs:
            if not job.is_fetching:
                return
            data = await take_bytes(self._door.runtime, answer, job.image)
            if data and job.is_fetching:
                job.image._prefetched = data
                unannounced += len(data)
            job.is_fetching = False
            if unannounced >= _WAKE_BYTES:
                unannounced = 0
                self._background.changed.notify()
        await read_end(answer)


async def ask_for_bytes(door: Door, images: Sequence[BaseImage]) -> Answer:
    """One attempt, for images of one inbox. The route serves ordered inboxes, too."""
    places = ",".join(str(image.place) for image in images)
    path = Pool(images[0].receiver, images[0].inbox).path("batch/bytes", places=places)
    return await door.hurried(_SILENCE_SECONDS).once("GET", path)


async def take_bytes(runtime: Runtime, answer: Answer, image: BaseImage) -> bytes | None:
    """The answer's next image; none if it is left out or wrong. After an error, the rest is of no use."""
    length = int.from_bytes(await _exactly(answer, 4), "big")
    if not length:
        return None
    if length != image.bytes:
        raise HeliographError(0, f"the image at place {image.place} arrives with a wrong length")
    data = await _exactly(answer, length)
    checksum = await runtime.offload(partial(crc64, data), is_quick(length))
    return data if f"{checksum:016x}" == image.checksum else None


async def read_end(answer: Answer) -> None:
    """Only an answer that was read to its end keeps its connection."""
    with contextlib.suppress(HeliographError):
        await answer.piece(1)


async def _exactly(answer: Answer, length: int) -> bytes:
    pieces = []
    while length:
        pieces.append(await answer.piece(length))
        if not pieces[-1]:
            raise answer.fails("sent only a part of the images")
        length -= len(pieces[-1])
    return b"".join(pieces)
