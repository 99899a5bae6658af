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
from ._job import Job

_SILENCE_SECONDS = 10.0
#: The worker is woken after so many bytes, so that small images do not wake it one by one.
_WAKE_BYTES = 64 << 10


class Prefetcher:
    """Of one worker."""

    def __init__(self, door: Door, background: Background) -> None:
        self._door = door.hurried(_SILENCE_SECONDS)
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
        path = jobs[0].lease.pool.path("batch/bytes", places=",".join(str(job.image.place) for job in jobs))
        with contextlib.suppress(HeliographError), await self._door.once("GET", path) as answer:
            await self._receive(answer, jobs)
        for job in jobs:
            job.is_fetching = False

    async def _receive(self, answer: Answer, jobs: Sequence[Job]) -> None:
        unannounced = 0
        for job in jobs:
            length = int.from_bytes(await _exactly(answer, 4), "big")
            if not job.is_fetching or length not in (0, job.image.bytes):
                return
            data = await _exactly(answer, length)
            checksum = await self._door.runtime.offload(partial(crc64, data), is_quick(length))
            if data and f"{checksum:016x}" == job.image.checksum:
                job.image._prefetched = data
            job.is_fetching = False
            unannounced += length
            if unannounced >= _WAKE_BYTES:
                unannounced = 0
                self._background.changed.notify()
        # Only an answer that was read to its end keeps its connection.
        await answer.piece(1)


async def _exactly(answer: Answer, length: int) -> bytes:
    pieces = []
    while length:
        pieces.append(await answer.piece(length))
        if not pieces[-1]:
            raise answer.fails("sent only a part of the images")
        length -= len(pieces[-1])
    return b"".join(pieces)
