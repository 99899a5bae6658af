"""Fetches the bytes of a worker's next images. An image that does not get them is read the ordinary way."""

from __future__ import annotations

import contextlib
from collections import deque
from collections.abc import Sequence

from .._receiving.bulk_read import BulkAnswer, ask_for_bytes
from .._shared.errors import HeliographError
from .._transport.bundle import ITEM_BYTES_MAX
from .._transport.transport import Transport
from .background import Background
from .job import Job

#: The worker is woken after so many bytes, so that small images do not wake it one by one.
_WAKE_BYTES = 64 << 10


class Prefetcher:
    """Prefetches the images of one worker."""

    def __init__(self, transport: Transport, background: Background) -> None:
        self._transport = transport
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
        with contextlib.suppress(HeliographError), contextlib.closing(await ask_for_bytes(self._transport, images)) as answer:
            await self._receive(answer, jobs)
        for job in jobs:
            job.is_fetching = False

    async def _receive(self, answer: BulkAnswer, jobs: Sequence[Job]) -> None:
        unannounced = 0
        for job in jobs:
            if not job.is_fetching:
                return
            data = await answer.take(job.image)
            if data and job.is_fetching:
                job.image._prefetched = data
                unannounced += len(data)
            job.is_fetching = False
            if unannounced >= _WAKE_BYTES:
                unannounced = 0
                self._background.changed.notify()
        await answer.read_end()
