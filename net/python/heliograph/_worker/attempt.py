"""Calls a worker's function with one image or a batch, and notes in each job how that has ended."""

from __future__ import annotations

import contextlib
import threading
import time
import traceback
from collections.abc import Iterator, Sequence

from .._files.folders import ReplacedError
from .._receiving.late_reads import LateReads
from .._sending.outcome import NO_RESULT, Part, collect, parts_of
from .._shared.errors import HeliographError, MisuseError, UnreadError
from .._shared.handler import INTERRUPTS, Handler
from .._shared.log import LOG, summary_of, traced
from .._transport.outage import Outages
from .batch import collect_batch
from .exclusive_lock import JobGuard
from .job import Job
from .lease import SINGLED_OUT, Ending


class Attempts:
    """Of one worker, one call at a time. `receivers` is empty if it sends no results."""

    def __init__(self, outages: Outages, handler: Handler, takes_batches: bool, receivers: str, late_reads: LateReads) -> None:
        #: The jobs that the function has now.
        self.running: Sequence[Job] = ()
        self._outages = outages
        self._handler = handler
        self._takes_batches = takes_batches
        self._receivers = receivers
        self._late_reads = late_reads
        self._lock = threading.Lock()  # a function either ends in time or is hung
        self._began = 0.0
        self._guard = JobGuard(outages)
        self._transport = outages.transport_for_finishing(lambda: self._guard.leave())

    async def make(self, jobs: Sequence[Job], guard: JobGuard) -> bool:
        """False if each image needs a call of its own. Raises what would fail every other image, too."""
        try:
            with self._timed(jobs, guard):
                values = await self._call(jobs)
                # This may run the user's code, too: `outputs` can be a generator.
                outcomes = [self._outcome_of(value) for value in values]
        except (MisuseError, ReplacedError, *INTERRUPTS):
            raise
        except BaseException as error:
            is_settled = self._on_error(jobs, error)
            # A panic of an extension in Rust is no `Exception`, and has no class that could be imported.
            if isinstance(error, Exception) or type(error).__name__ == "PanicException":
                return is_settled
            # `SystemExit` costs the image an attempt, and also ends the worker. Ctrl-C costs none.
            raise
        for job, value, outcome in zip(jobs, values, outcomes):
            job.image._is_late = not isinstance(outcome, BaseException)
            if isinstance(outcome, BaseException):
                job.on_error(outcome)
            elif await self._has_read(job):
                if not outcome:
                    self._on_no_result(job, value)
                job.parts = outcome
        return True

    def is_overdue(self) -> bool:
        return any(time.monotonic() - self._began >= job.attempt_seconds for job in self.running)

    def take_hung(self) -> Sequence[Job]:
        """Gives up a call that is overdue. Returns its jobs, once."""
        with self._lock:
            jobs = self.running
            if not self.is_overdue() or jobs[0].is_hung:
                return ()
            self._on_hang(jobs)
            self._guard.leave()
            self._handler.abort()
            return jobs

    @contextlib.contextmanager
    def _timed(self, jobs: Sequence[Job], guard: JobGuard) -> Iterator[None]:
        self._began = time.monotonic()
        self._guard = guard
        self.running = jobs
        try:
            yield
        finally:
            with self._lock:
                self.running = ()

    async def _call(self, jobs: Sequence[Job]) -> Sequence[object]:
        for job in jobs:
            job.image._late_reads = self._late_reads
        if self._takes_batches:
            return await collect_batch(self._handler, [job.image for job in jobs])
        return [await collect(self._handler, jobs[0].image, bool(self._receivers))]

    def _outcome_of(self, value: object) -> list[Part] | BaseException:
        try:
            if self._takes_batches and isinstance(value, BaseException):
                outcome: list[Part] | BaseException = value
            else:
                outcome = parts_of(value) if self._receivers else []
        except Exception as error:
            outcome = error
        if isinstance(outcome, ReplacedError):
            raise outcome
        return outcome

    def _on_error(self, jobs: Sequence[Job], error: BaseException) -> bool:
        if len(jobs) == 1 or jobs[0].is_hung:
            jobs[0].on_error(error)
            return True
        text = "%s: a batch of %d images failed, and is tried image by image: %s"
        LOG.error(text, self._outages.who, len(jobs), summary_of(error), exc_info=error)
        for job in jobs:
            job.single_out()
        return False

    def _on_hang(self, jobs: Sequence[Job]) -> None:
        frames = list(self._handler.frames())
        text = f"the function still runs after {min(job.attempt_seconds for job in jobs):g} s, the pool's time for an attempt"
        report = "".join([f"{text}\n", *traceback.StackSummary.extract(iter(frames)).format()]).rstrip()
        for job in jobs:
            job.is_hung = True
        if len(jobs) > 1:
            LOG.error("%s: a batch of %d images is given back, to be tried image by image: %s", self._outages.who, len(jobs), report)
            for job in jobs:
                job.lease.ending = SINGLED_OUT
            return
        [job] = jobs
        job.judge(Ending("failed", traced(frames, text)), report)
        if job.has_failed:
            job.lease.session.on_failed(job.image.attempt, time.monotonic())

    def _on_no_result(self, job: Job, value: object) -> None:
        if value is NO_RESULT:
            return
        if value is not None:
            raise MisuseError("a worker's function returns None, or a result if `result_to` names its receivers")
        if self._receivers:
            remedy = f"return a result for {self._receivers}, or `heliograph.NO_RESULT` to finish the image without one"
            raise MisuseError(f"the function returned nothing for {job.image.name!r}, so the image stays: {remedy}")

    async def _has_read(self, job: Job) -> bool:
        """Fails the attempt if the function wanted to read or save its image, and did not after all."""
        try:
            await job.image._reads.check(self._transport, job.image.place)
        except HeliographError as failure:
            is_own = isinstance(failure, UnreadError) and not isinstance(failure.__cause__, (HeliographError, ReplacedError))
            if not is_own and not job.outage():
                raise
            job.on_error(failure)
            return False
        return True
