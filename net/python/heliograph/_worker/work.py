"""A worker of a pool.

    Leasing -> LeasedImages -> Attempts -> Commits        and a Renewer for the leases

The caller's thread or task runs the function. For an image that is leased alone, it also asks and commits. Shared images are
leased, fetched and committed in the background, many with one request.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from .._receiving.image import BaseImage, ImageOf
from .._receiving.late_reads import LateReads
from .._receiving.reads import inbox_path
from .._sending.request import names_of
from .._shared.errors import HeliographError, StoppedError
from .._shared.handler import Handler
from .._shared.identity import named
from .._shared.log import LOG, Reminder
from .._transport.transport import Transport
from .._transport.outage import Outages, Stop
from .attempt import Attempts
from .background import Background
from .commits import Commits
from .exclusive_lock import JobGuard
from .job import Job
from .lease import Lease, Pool, give_back
from .leased_images import LeasedImages
from .leasing import SingleLease, Leasing
from .renewer import Renewer
from .results import Results
from .session import WorkerSession

#: How long a request for a lease waits, and the same for a worker that ends when the pool is drained.
_WAIT_MS = 2000
_WAIT_FOR_END_MS = 200
#: After an image was given back untouched, since the next lease may bring the same one.
_PAUSE_SECONDS = 0.2
#: How long a worker that is interrupted waits for its requests in the background.
_LEAVE_SECONDS = 3.0
#: Hung functions of one worker that go on although they were cancelled.
_ABANDONED_MAX = 8


class Options(NamedTuple):
    """The options of `work`."""

    result_to: str | Iterable[str] | None
    sender: str | None
    forever: bool
    worker: str | None
    stop: Stop | None
    prefetch: int
    batch: int | None
    batch_wait: float


async def work(transport: Transport, image_of: ImageOf[BaseImage], name: str, handler: Handler, options: Options, late_reads: LateReads) -> int:
    """Returns how many images it has finished."""
    with named(options.worker) as own_name:
        outages = Outages(transport, f"worker {own_name} of {name}", options.forever, options.stop)
        session = WorkerSession(options.prefetch, options.batch, options.batch_wait, lambda text: LOG.warning(f"{outages.who} {text}"))
        results = Results(outages, name, names_of(options.result_to or ()), options.sender)
        try:
            page = await outages.transport_for_asking().json("GET", f"{inbox_path(name)}?limit=1", expects="received_upto")
        except StoppedError:
            return 0
        await results.prepare(transport.hurried())
        lease = Lease(Pool(name, page["inbox"]), own_name, session)
        return await _Worker(outages, image_of, handler, results, lease, late_reads).run()


class _Worker:
    def __init__(
        self, outages: Outages, image_of: ImageOf[BaseImage], handler: Handler, results: Results, lease: Lease, late_reads: LateReads
    ) -> None:
        self._transport = outages.transport_for_asking()
        self._outages = outages
        self._handler = handler
        self._late_reads = late_reads
        self._session = lease.session
        self._pool = lease.pool
        self._background = Background(self._transport.runtime)
        self._leased = LeasedImages()
        self._leasing = Leasing(outages, self._background, self._leased, image_of, lease)
        self._attempts = Attempts(outages, handler, self._session.batch > 0, results.receivers, late_reads)
        self._commits = Commits(outages, self._background, results, self._session)

    async def run(self) -> int:
        renewer = Renewer(self._transport, self._outages, self._leased, self._attempts, self._session)
        try:
            self._background.serve("leases", lambda: self._leased.grants, renewer.step)
            with contextlib.suppress(StoppedError):
                await self._work()
            with contextlib.suppress(StoppedError):
                await self._commits.drain()
        finally:
            await self._transport.runtime.shielded(self._leave())
        self._late_reads.check()
        return self._commits.count

    async def _work(self) -> None:
        while not self._outages.is_stopped():
            self._late_reads.check()
            has_more = await self._leasing.has_more()
            await (self._commits.wait_for_space() if has_more else self._commits.drain())
            if pause := self._session.pause(time.monotonic()):
                await self._background.until(self._leasing.is_idle)
                await give_back(self._transport, self._leased.take_ahead())
            is_idle = pause > 0 or not await self._work_under_guard(has_more)
            if is_idle and not self._outages.forever and await self._is_drained():
                return
            await self._outages.pause(pause)
            await self._wait_for_abandoned()

    async def _work_under_guard(self, has_more: bool) -> bool:
        """Calls the function at most once. False if the pool had no image."""
        guard = JobGuard(self._outages)
        try:
            await guard.enter()
            if self._outages.is_stopped():
                return True
            if has_more:
                await self._work_on_shared(await self._leasing.take(), guard)
            elif single := await self._leasing.ask(_WAIT_MS if self._outages.forever else _WAIT_FOR_END_MS):
                await self._work_on_single(single, guard)
            else:
                return self._leased.waiting() > 0
            return True
        finally:
            guard.leave()

    async def _work_on_single(self, single: SingleLease, guard: JobGuard) -> None:
        may_run = not single.is_suspect or await guard.be_alone()
        if may_run and single.is_suspect:
            await single.job.lease.renew(self._transport, is_waiting=True)
        if may_run:
            self._session.keys.begin(single.job.image)
            await self._attempt([single.job], guard)
        await self._commits.finish(single.job, guard.leave)
        guard.leave()
        if self._has_met_outage([single.job]) or not may_run:
            await self._outages.pause(_PAUSE_SECONDS)

    async def _work_on_shared(self, jobs: Sequence[Job], guard: JobGuard) -> None:
        jobs = self._in_turn(jobs)
        if not jobs or not await self._attempt(jobs, guard):
            return self._leased.put_back(jobs)
        guard.leave()
        self._commits.add(jobs)
        # A failure may call for a pause, which must come before the next call.
        if not self._session.prefetch or any(job.has_failed for job in jobs):
            await self._commits.drain()
        if self._has_met_outage(jobs):
            await self._outages.pause(_PAUSE_SECONDS)

    def _in_turn(self, jobs: Sequence[Job]) -> Sequence[Job]:
        """Leaves out the images that must not run, since the function has not succeeded with the one before them."""
        if not jobs or jobs[0].image.order_key is None:
            return jobs
        in_turn = [job for job in jobs if self._session.keys.begin(job.image)]
        if len(in_turn) < len(jobs):
            self._leased.discard(job for job in jobs if job not in in_turn)
        return in_turn

    async def _attempt(self, jobs: Sequence[Job], guard: JobGuard) -> bool:
        """False if the jobs still need a call."""
        # The wait for bytes counts, so that a worker on a slow connection holds few images.
        began = time.monotonic()
        await self._background.until(lambda: self._outages.is_stopped() or not any(job.is_fetching for job in jobs))
        if self._outages.is_stopped() or not await self._attempts.make(jobs, guard):
            return False
        self._session.on_returned(len(jobs), time.monotonic() - began)
        self._leasing.wants_bytes = self._session.prefetch > 0 and any(job.image._is_read for job in jobs)
        for job in jobs:
            job.image._prefetched = None
            if job.parts is None:
                self._session.keys.forget(job.image)
        return True

    def _has_met_outage(self, jobs: Sequence[Job]) -> bool:
        """Raises one that this worker does not wait out."""
        outages = [outage for job in jobs if (outage := job.outage())]
        for outage in outages:
            if not self._outages.outlasts(outage):
                raise outage
        return bool(outages)

    async def _leave(self) -> None:
        self._outages.end()
        try:
            await self._background.settle(_LEAVE_SECONDS, "ahead", "commits")
        finally:
            self._background.end()
        leases = [job.lease for grant in self._leased.grants for job in grant.jobs]
        # Otherwise the leases run out.
        with contextlib.suppress(HeliographError):
            await give_back(self._transport.hurried(), [*leases, self._leasing.lease])

    async def _wait_for_abandoned(self) -> None:
        reminder = Reminder()
        while self._handler.abandoned() >= _ABANDONED_MAX and not self._outages.is_stopped():
            reminder.warn(f"{self._outages.who} takes no image while {_ABANDONED_MAX} hung calls ignore their cancellation")
            await self._outages.pause(_PAUSE_SECONDS)

    async def _is_drained(self) -> bool:
        page = await self._pool.page(self._transport)
        return bool(page["waiting"] == page["pool"]["failed"] + page["pool"].get("order", {}).get("stopped_images", 0))
