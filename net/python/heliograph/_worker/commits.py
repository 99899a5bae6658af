"""Tells the cluster how jobs have ended: at once, or in order behind the worker's function."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Sequence

from .._shared.errors import HeliographError, StoppedError
from .._shared.log import LOG
from .._transport.bundle import BUNDLE_BYTES_MAX, ITEMS_MAX
from .._transport.outage import Outages
from .background import Background
from .job import Job
from .key_order import count_in_order
from .results import Results
from .session import WorkerSession

# A worker holds up to 16 MiB of results that wait to be committed.
_QUEUED_BYTES_MAX = 2 * BUNDLE_BYTES_MAX
#: While the function goes on, a result waits this long for others to share its request.
_LINGER_SECONDS = 0.02


class Commits:
    """The commit queue of one worker."""

    def __init__(self, outages: Outages, background: Background, results: Results, session: WorkerSession) -> None:
        #: How many images it has finished.
        self.count = 0
        self._outages = outages
        self._background = background
        self._results = results
        self._session = session
        self._lock = threading.Lock()  # guards the queue and its bytes
        self._queue: list[Job] = []  # a job stays until the cluster has been told
        self._bytes = 0
        self._is_awaited = False

    def add(self, jobs: Sequence[Job]) -> None:
        with self._lock:
            self._queue += jobs
            self._bytes += _bytes_of(jobs)
        self._background.serve("commits", lambda: self._queue, self._step)

    async def wait_for_space(self) -> None:
        jobs_max = 2 * max(self._session.ask(), 1)
        await self._wait(lambda: len(self._queue) < jobs_max and self._bytes < _QUEUED_BYTES_MAX)

    async def drain(self) -> None:
        await self._wait(lambda: not self._queue)

    async def finish(self, job: Job, on_wait: Callable[[], None] = lambda: None) -> None:
        """Finishes one image, or gives it back. Raises what would fail every other image, too."""
        transport = self._outages.transport_for_finishing(on_wait)
        try:
            if job.parts is not None:
                try:
                    return self._on_finished(job, await self._results.deliver(transport, job, job.parts, on_wait))
                except HeliographError as failure:
                    if failure.status not in (413, 422) and not job.outage():
                        raise
                    job.on_error(failure)
            self._session.keys.forget(job.image)
            # A hang is counted when it is noticed.
            if job.has_failed and not job.is_hung:
                self._session.on_failed(job.image.attempt, time.monotonic())
            await job.lease.give_back(transport)
        except StoppedError as failure:
            LOG.warning("%s stops, and leaves %r unfinished: %s", self._outages.who, job.image.name, failure)
            raise
        finally:
            job.parts = None

    async def _wait(self, is_met: Callable[[], bool]) -> None:
        if not is_met():
            self._is_awaited = True
            self._background.changed.notify()
            await self._background.until(is_met)
            self._is_awaited = False

    async def _step(self) -> None:
        await self._background.changed.until(lambda: self._is_awaited or len(self._queue) >= self._session.ask(), _LINGER_SECONDS)
        jobs = self._queue[:ITEMS_MAX]
        del jobs[max(self._results.fitting(jobs), 1) :]
        if jobs[0].image.order_key is not None:
            del jobs[count_in_order([job.image for job in jobs], [job.parts and len(job.parts) for job in jobs]) :]
        length = _bytes_of(jobs)
        finished = await self._results.deliver_together(jobs)
        for job in jobs:
            if job in finished:
                self._on_finished(job, was_there=True)
            else:
                await self.finish(job)
        with self._lock:
            del self._queue[: len(jobs)]
            self._bytes -= length

    def _on_finished(self, job: Job, was_there: bool) -> None:
        self.count += was_there
        if not was_there:
            self._session.keys.forget(job.image)
        job.parts = None
        job.lease.is_open = False
        self._session.on_finished()


def _bytes_of(jobs: Sequence[Job]) -> int:
    return sum(len(part.data or b"") for job in jobs for part in job.parts or ())
