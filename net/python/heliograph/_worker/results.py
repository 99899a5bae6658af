"""Sends the outcome of a job: its outputs, and then the result that finishes its image."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Sequence
from fnmatch import fnmatchcase
from itertools import takewhile
from typing import Any

from .._receiving.image import proof_of
from .._sending.outcome import Part
from .._sending.upload import checked, offer_result
from .._shared.errors import NotGatewayError, HeliographError, StoppedError
from .._shared.log import Reminder
from .._shared.source import Payload, payload_of
from .._transport.bundle import ITEMS_MAX, Bundles, Item, Reply
from .._transport.transport import Transport, is_key_refused
from .._transport.outage import Outages
from .job import Job

#: Between offers of a result to a receiver that is full.
_PAUSE_SECONDS_MIN = 0.25
_PAUSE_SECONDS_MAX = 2.0
#: Refusals of a single image: the input is damaged, or a proxy finds the labels too long.
_OF_IMAGE = (410, 414, 431)
#: Refusals of receivers. They concern a single image if its function has chosen them.
_OF_RECEIVERS = (400, 403, 404, 409)


class Results:
    """Sends the results of one worker. `receivers` is empty if it sends none."""

    def __init__(self, outages: Outages, pool: str, receivers: str, sender: str | None) -> None:
        self.receivers = receivers
        self._outages = outages
        self._pool = pool
        self._chosen_sender = sender
        self._sender = sender or pool
        self._bundles = Bundles()
        self._full = Reminder()

    async def prepare(self, transport: Transport) -> None:
        """Finds a sender that the key allows."""
        if self.receivers and not self._chosen_sender and transport.keys.token:
            # If this fails, a refused result makes up for it.
            with contextlib.suppress(HeliographError):
                await self._adopt_rights(transport, self.receivers)

    async def deliver(self, transport: Transport, job: Job, parts: Sequence[Part], on_wait: Callable[[], None]) -> bool:
        """Finishes the image. False if it was already gone. Statuses 413 and 422 are the fault of this image alone."""
        if not parts:
            path = job.lease.pool.path(f"images/{job.image.place}/done") + proof_of(job.image)
            await transport.json("POST", path, expects="images")
        sent = 0
        at_once = ITEMS_MAX
        while sent < len(parts):
            outputs = parts[sent : min(sent + at_once, len(parts) - 1)]
            count = self._bundles.fitting((output.query + (output.to or ""), output.data) for output in outputs)
            if count > 1:
                accepted = await self._send_outputs(transport, job, sent + 1, outputs[:count])
                sent += accepted
                # As in TCP's slow start, so that a full receiver is not offered all outputs again and again.
                at_once = max(2 * accepted, 2)
                if accepted == count:
                    continue
            if not await self._send_alone(transport, job, parts[sent], on_wait):
                return False
            sent += 1
        return True

    def fitting(self, jobs: Sequence[Job]) -> int:
        """How many of the first jobs can be delivered together."""
        without_outputs = takewhile(lambda parts: len(parts) <= 1, (job.parts or [] for job in jobs))
        return self._bundles.fitting((parts[0].query, parts[0].data) if parts else ("", None) for parts in without_outputs)

    async def deliver_together(self, jobs: Sequence[Job]) -> set[Job]:
        """One attempt. Returns the jobs that it has finished; `deliver` finds out what is wrong with the others."""
        transport = self._outages.transport_for_finishing()
        pool = jobs[0].lease.pool
        finished: set[Job] = set()
        without_result = [job for job in jobs if job.parts == []]
        if len(without_result) > 1:
            path = pool.path("batch/done", places=",".join(str(job.image.place) for job in without_result))
            path += proof_of(*(job.image for job in without_result))
            with contextlib.suppress(HeliographError), await transport.once("POST", path) as answer:
                await answer.document("images")
                finished.update(without_result)
        items = {job: Item({"place": job.image.place, "query": job.parts[0].query}, job.parts[0].data) for job in jobs if job.parts}
        if len(items) > 1:
            path = pool.path("batch/results", **{"from": self._sender, "to": self.receivers})
            path += proof_of(*(job.image for job in items))
            reply = await self._bundles.post(transport, path, list(items.values()))
            finished.update(job for job, status in zip(items, _statuses_of(reply)) if status == 201)
        return finished

    async def _send_outputs(self, transport: Transport, job: Job, first: int, outputs: Sequence[Part]) -> int:
        """One attempt. Returns how many of the first are accepted; `_send_alone` finds out what is wrong with the next."""
        route = {"first": first, "from": self._sender, "to": self.receivers}
        path = job.lease.pool.path(f"images/{job.image.place}/outputs", **route) + proof_of(job.image)
        items = [Item({"query": output.query, "to": output.to}, output.data) for output in outputs]
        statuses = _statuses_of(await self._bundles.post(transport, path, items))
        return len(list(takewhile(lambda status: status in (201, 208), statuses)))

    async def _send_alone(self, transport: Transport, job: Job, part: Part, on_wait: Callable[[], None]) -> bool:
        try:
            return await self._send(transport, job, part, on_wait)
        except StoppedError:
            raise
        except HeliographError as failure:
            if failure.status in _OF_IMAGE or (part.to is not None and failure.status in _OF_RECEIVERS):
                raise HeliographError(422, str(failure)) from failure
            raise

    async def _send(self, transport: Transport, job: Job, part: Part, on_wait: Callable[[], None]) -> bool:
        if part.data is None:
            return await self._offer(transport, job, part, None, on_wait) is not None
        async with payload_of(transport.runtime, part.data) as payload:
            receipt = await self._offer(transport, job, part, payload, on_wait)
        if receipt and not receipt.get("was_sent"):
            checked(payload, receipt)
        return receipt is not None

    async def _offer(self, transport: Transport, job: Job, part: Part, payload: Payload | None, on_wait: Callable[[], None]) -> dict[str, Any] | None:
        retries = transport.retries()
        pause = _PAUSE_SECONDS_MIN
        to = self.receivers if part.to is None else part.to
        while True:
            route = {"from": self._sender, "to": to}
            path = job.lease.pool.path(f"images/{job.image.place}/{part.endpoint}", **route) + proof_of(job.image)
            try:
                receipt = await offer_result(transport, payload, f"{path}&{part.query}".rstrip("&"))
                retries.on_progress()
                return receipt
            except NotGatewayError as failure:
                await retries.after(failure)
            except HeliographError as failure:
                if failure.status == 507:
                    retries.on_progress()
                    self._full.warn(f"{self._outages.who} keeps its result while {to} is full: {failure}")
                    on_wait()
                    await self._wait_for_space(transport, job, failure, pause)
                    pause = min(2 * pause, _PAUSE_SECONDS_MAX)
                # While the image is still leased, it is a receiver that was not found.
                elif failure.status == 404 and (await job.lease.renew(transport, is_waiting=True))["is_over"]:
                    return None
                # A valid key that lacks a right is a mistake, which no wait mends.
                elif is_key_refused(failure) and not await self._adopt_rights(transport, to):
                    raise
                elif self._sender == route["from"]:
                    await retries.after(failure)

    async def _wait_for_space(self, transport: Transport, job: Job, failure: HeliographError, seconds: float) -> None:
        await job.lease.renew(transport, is_waiting=True)
        await self._outages.pause(seconds)
        if self._outages.is_stopped():
            raise StoppedError(failure.status, str(failure))

    async def _adopt_rights(self, transport: Transport, to: str) -> bool:
        """Chooses the sender for the present key. Returns whether that key may send to these receivers."""
        rights = await transport.json("GET", "/v1/rights", expects="send_as")
        if rights["administer"]:
            return True
        plain_names = [pattern for pattern in rights["send_as"] if "*" not in pattern]
        senders = [self._chosen_sender] if self._chosen_sender else [self._pool, rights["name"], *plain_names]
        allowed = [sender for sender in senders if _allows(rights["send_as"], sender)]
        self._sender = (allowed or senders)[0]
        return bool(allowed) and all(_allows(rights["send_to"], name) for name in to.split(","))


def _statuses_of(reply: Reply) -> list[int]:
    """Fails if a receipt is for other bytes than were sent."""
    for answer in reply.answers:
        if answer["status"] == 0:
            raise HeliographError(0, answer["detail"])
    return [answer["status"] for answer in reply.answers]


def _allows(patterns: Iterable[str], name: str) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)
