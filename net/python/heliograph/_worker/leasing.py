"""Leases images for a worker: when it has none, ahead of its function, and to fill a batch."""

from __future__ import annotations

import time
from collections.abc import Mapping
from functools import partial
from typing import Any, NamedTuple

from .._receiving.image import BaseImage, ImageOf
from .._receiving.reads import Reads
from .._shared.errors import StoppedError
from .._transport.outage import Outages
from .background import Background
from .exclusive_lock import has_suspect
from .job import Job
from .lease import Lease
from .leased_images import Grant, LeasedImages
from .prefetch import Prefetcher

#: With more, nothing is leased ahead. One request adds at most as much again.
#: So a worker prefetches up to 64 MiB.
_WAITING_BYTES_MAX = 32 << 20
_TOP_UP_SECONDS = 0.01


class SingleLease(NamedTuple):
    """An image that is leased alone. The worker holds no other meanwhile."""

    job: Job
    is_suspect: bool


class Leasing:
    """One request is under way at a time, since only the worker's own thread or task orders them."""

    def __init__(self, outages: Outages, background: Background, leased: LeasedImages, image_of: ImageOf[BaseImage], lease: Lease) -> None:
        #: For the next request. It is open while that has no answer.
        self.lease = lease
        #: Whether bytes are fetched ahead.
        self.wants_bytes = False
        self._transport = outages.transport_for_asking()
        self._outages = outages
        self._background = background
        self._leased = leased
        self._session = lease.session
        self._image_of = image_of
        self._prefetcher = Prefetcher(self._transport, background)
        self._ordered = 0  # images that the background is asking for
        self._is_dry = False  # the pool seems to have no more images to share

    def is_idle(self) -> bool:
        return not self._ordered

    async def has_more(self) -> bool:
        """Whether shared images wait. If not, none is on its way either."""
        await self._background.until(lambda: self._leased.waiting() or self.is_idle())
        return bool(self._ordered or self._leased.waiting())

    async def ask(self, wait_ms: int) -> SingleLease | None:
        """For a worker that holds nothing. Shared images go to `LeasedImages`."""
        return await self._ask(wait_ms, self._session.ask(), is_ahead=False)

    async def take(self) -> list[Job]:
        """The shared images for the next call, unless they were just given back."""
        jobs = self._leased.take(self._session.batch or 1)
        if not jobs or jobs[0].is_singled_out():
            return jobs
        await self._top_up(jobs)
        # Python and TypeScript lease ahead sooner than Rust: whenever fewer images wait than `ahead`.
        amount = self._session.ahead()
        has_space = self._leased.waiting() < amount and self._leased.waiting_bytes <= _WAITING_BYTES_MAX
        if has_space and self.is_idle() and not self._is_dry and not self._outages.is_stopped():
            self._ordered = amount
            self._background.serve("ahead", lambda: self._ordered, self._ask_ahead)
        return jobs

    async def _top_up(self, jobs: list[Job]) -> None:
        deadline = jobs[0].leased_at + self._session.batch_wait
        while (missing := self._session.batch - len(jobs)) > 0 and not self._outages.is_stopped():
            if await self.has_more():
                jobs += self._leased.take(missing)
                continue
            await self._ask(0, missing, is_ahead=True)
            if not self._leased.waiting():
                left = deadline - time.monotonic()
                if left <= 0 or has_suspect():
                    return
                await self._outages.pause(min(left, _TOP_UP_SECONDS))

    async def _ask_ahead(self) -> None:
        try:
            await self._ask(0, self._ordered, is_ahead=True)
        except StoppedError:
            pass  # Finished results still get their time.
        self._ordered = 0

    async def _ask(self, wait_ms: int, amount: int, is_ahead: bool) -> SingleLease | None:
        lease = self.lease
        answer = await lease.ask(self._transport, wait_ms, has_suspect(), amount, is_ahead)
        shared = answer.get("batch") or []
        self._is_dry = len(shared) < min(amount, 2)
        if self.is_idle():
            self._leased.wanted_at = time.monotonic()
        single = None
        if shared:
            jobs = [self._job_of(lease.member(facts["lease"]), answer, facts) for facts in shared]
            if self.wants_bytes:
                self._prefetcher.add(jobs)
            self._leased.add(Grant(lease, jobs, answer["lease_ms"]))
        elif answer["image"]:
            single = SingleLease(self._job_of(lease, answer, answer["image"]), answer["image"]["work"]["is_suspect"])
            self._leased.add(Grant(lease, [single.job], answer["lease_ms"]))
        if answer["image"] or answer["is_over"]:
            self.lease = Lease(lease.pool, lease.worker, lease.session)
            self._background.changed.notify()
        return single

    def _job_of(self, lease: Lease, page: Mapping[str, Any], facts: Mapping[str, Any]) -> Job:
        image_of = partial(self._image_of, page, facts)
        # Each has its own `Reads`, since finishing it deletes no other image.
        return Job(self._outages, lease, lambda: image_of(Reads(page)))
