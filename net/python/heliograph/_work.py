"""A worker of a pool: it leases one image at a time, and tells the cluster how each has ended."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from typing import Any

from ._calls import names_of
from ._door import Door
from ._errors import HeliographError, StoppedError, UnreadError
from ._floor import Shift, has_suspect
from ._folders import ReplacedError
from ._handler import INTERRUPTS, Handler
from ._image import BaseImage, ImageOf
from ._job import Job
from ._lease import Lease, Pool
from ._log import LOG, Reminder
from ._outage import Outages, Stop
from ._outcome import collect, parts_of
from ._reads import Reads, inbox_path
from ._results import Results
from ._standing import Standing, named

#: How long a request for a lease waits, and the same for a worker that ends when the pool is drained.
_WAIT_MS = 2000
_WAIT_FOR_END_MS = 200
#: After an image was given back untouched, since the next lease may bring the same one.
_PAUSE_SECONDS = 0.2
#: Hung functions of one worker that go on although they were cancelled.
_ABANDONED_MAX = 8


async def work(
    door: Door,
    image_of: ImageOf[BaseImage],
    name: str,
    handler: Handler,
    *,
    result_to: str | Iterable[str] | None,
    sender: str | None,
    forever: bool,
    worker: str | None,
    stop: Stop | None,
) -> int:
    """Returns how many images it has finished."""
    with named(worker) as own_name:
        outages = Outages(door, f"worker {own_name} of {name}", forever, stop)
        results = Results(outages, name, names_of(result_to or ()), sender)
        running = _Worker(door, image_of, handler, outages, results)
        with contextlib.suppress(StoppedError):
            await running.run(name, Standing(own_name, outages.who))
        return running.count


class _Worker:
    def __init__(self, door: Door, image_of: ImageOf[BaseImage], handler: Handler, outages: Outages, results: Results) -> None:
        self.count = 0
        self._door = door
        self._asking = outages.door_for_asking()
        self._image_of = image_of
        self._handler = handler
        self._outages = outages
        self._results = results

    async def run(self, name: str, standing: Standing) -> None:
        page = await self._asking.json("GET", f"{inbox_path(name)}?limit=1", expects="received_upto")
        pool = Pool(name, page["inbox"])
        await self._results.prepare(self._door.hurried())
        lease = Lease(pool, standing)
        try:
            while answer := await self._take_shift(lease):
                if answer["image"] or answer["is_over"]:
                    lease = Lease(pool, standing)
                pause = standing.take_pause()
                if (pause or not answer["image"]) and not self._outages.forever and await self._is_drained(pool):
                    return
                await self._outages.pause(pause)
                await self._wait_for_abandoned()
        finally:
            await self._door.runtime.shielded(self._leave(lease))

    async def _take_shift(self, lease: Lease) -> dict[str, Any] | None:
        """Asks for an image, and works on it. Returns the cluster's answer; none after a stop."""
        shift = Shift(self._outages)
        try:
            await shift.enter()
            if self._outages.is_stopped():
                return None
            answer = await lease.ask(self._asking, _WAIT_MS if self._outages.forever else _WAIT_FOR_END_MS, has_suspect())
            if answer["image"]:
                image = self._image_of(answer, answer["image"], Reads(answer))
                job = Job(self._door, self._outages, self._handler, lease, shift, image)
                with job.renewed(answer["lease_ms"]):
                    await self._work_on(job, answer["image"]["work"]["is_suspect"])
            return answer
        finally:
            shift.leave()

    async def _work_on(self, job: Job, is_suspect: bool) -> None:
        door = self._outages.door_for_finishing(job.shift.leave)
        may_run = not is_suspect or await job.shift.be_alone()
        if may_run and is_suspect:
            await job.lease.renew(self._asking, is_waiting=True)
        try:
            if may_run and not self._outages.is_stopped():
                await self._attempt(door, job)
            await job.lease.give_back(door)
        except StoppedError as failure:
            LOG.warning("%s stops, and leaves %r unfinished: %s", self._outages.who, job.image.name, failure)
            raise
        job.shift.leave()
        outage = job.outage()
        if outage and not self._outages.outlasts(outage):
            raise outage
        if outage or not may_run:
            await self._outages.pause(_PAUSE_SECONDS)

    async def _attempt(self, door: Door, job: Job) -> None:
        """Finishes the image, or notes why not. Raises what would fail every other image, too."""
        try:
            with job.timed():
                value = await collect(self._handler, job.image, self._results.has_receivers)
                parts = parts_of(value) if self._results.has_receivers else []
        except (ReplacedError, *INTERRUPTS):
            raise
        except BaseException as error:
            job.on_error(error)
            # A panic of an extension in Rust is no `Exception`, and has no class that could be imported.
            if isinstance(error, Exception) or type(error).__name__ == "PanicException":
                return
            raise
        try:
            await job.image._reads.check(door, job.image.place)
            if value is not None and not parts:
                raise TypeError("a worker's function returns None, or a result if `result_to` names its receivers")
            self.count += await self._results.deliver(door, job, parts)
        except HeliographError as failure:
            if not _is_fault_of_image(failure) and not job.outage():
                raise
            job.on_error(failure)
        else:
            job.lease.is_open = False
            job.lease.standing.on_success()

    async def _leave(self, lease: Lease) -> None:
        # Otherwise the lease runs out.
        with contextlib.suppress(HeliographError):
            await lease.give_back(self._door.hurried())

    async def _wait_for_abandoned(self) -> None:
        reminder = Reminder()
        while self._handler.abandoned() >= _ABANDONED_MAX and not self._outages.is_stopped():
            reminder.warn(f"{self._outages.who} takes no image while {_ABANDONED_MAX} hung calls ignore their cancellation")
            await self._outages.pause(_PAUSE_SECONDS)

    async def _is_drained(self, pool: Pool) -> bool:
        page = await pool.page(self._asking)
        return bool(page["waiting"] == page["pool"]["failed"])


def _is_fault_of_image(failure: HeliographError) -> bool:
    """The function did not read or save it after all, or its result or an output was refused."""
    if isinstance(failure, UnreadError):
        return not isinstance(failure.__cause__, (HeliographError, ReplacedError))
    return failure.status in (413, 422)
