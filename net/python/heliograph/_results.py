"""What a worker's function gives, and how that reaches its receivers."""

from __future__ import annotations

import contextlib
import io
from collections.abc import Iterable
from fnmatch import fnmatchcase
from typing import Any

from ._door import Door, is_key_refused
from ._errors import ForeignError, HeliographError, StoppedError
from ._handler import Handler
from ._image import BaseImage
from ._job import Job
from ._log import Reminder, warn
from ._outage import Outages
from ._source import BYTES, IMAGE_BYTES_MAX, Picture, picture_of
from ._upload import checked, offer_result

#: Between offers of a result to a receiver that is full.
_PAUSE_SECONDS_MIN = 0.25
_PAUSE_SECONDS_MAX = 2.0


class Results:
    """Of one worker. `receivers` is empty if it sends none."""

    def __init__(self, outages: Outages, pool: str, receivers: str, sender: str | None) -> None:
        self._outages = outages
        self._pool = pool
        self._receivers = receivers
        self._chosen_sender = sender
        self._sender = sender or pool
        self._has_warned = False
        self._full = Reminder()

    async def prepare(self, door: Door) -> None:
        """Finds a sender that the key allows."""
        if self._receivers and not self._chosen_sender and door.keys.token:
            # If this fails, a refused result makes up for it.
            with contextlib.suppress(HeliographError):
                await self._adopt_rights(door)

    async def make(self, handler: Handler, image: BaseImage) -> object:
        """What the function returns, or all that it yields."""
        pieces = io.BytesIO()
        has_yielded = False

        def add(piece: object) -> None:
            nonlocal has_yielded
            if isinstance(piece, BYTES):
                has_yielded = True
                pieces.write(bytes(piece))
            elif self._receivers:
                raise TypeError(f"a worker's function yields the bytes of its result, not {type(piece).__name__}")
            if pieces.tell() > IMAGE_BYTES_MAX:
                raise ValueError("the result is larger than any cluster takes")

        value = await handler.run(image, add)
        if has_yielded and value is not None:
            raise TypeError("a worker's function yields its result or returns it, but not both")
        if self._receivers and value is not None and not isinstance(value, BYTES):
            raise TypeError(f"a worker's function returns bytes or None, not {type(value).__name__}")
        return pieces.getvalue() if has_yielded else value

    async def deliver(self, door: Door, job: Job, result: object) -> bool:
        """Finishes the image. False if it was already gone."""
        if result is None:
            self._warn_of_no_result()
            await door.json("POST", job.lease.pool.path(f"images/{job.image.place}/done"), expects="images")
            return True
        if not self._receivers:
            raise TypeError("a worker's function returns None, or bytes if `result_to` names their receivers")
        async with picture_of(door.runtime, result) as picture:
            if not picture.length:
                raise HeliographError(422, "the result is empty: return None for an image that has none")
            receipt = await self._send(door, job, picture)
        return receipt is not None and bool(checked(picture, receipt))

    async def _send(self, door: Door, job: Job, picture: Picture) -> dict[str, Any] | None:
        retries = door.retries()
        pause = _PAUSE_SECONDS_MIN
        while True:
            route = {"from": self._sender, "to": self._receivers}
            try:
                receipt = await offer_result(door, picture, job.lease.pool.path(f"images/{job.image.place}/result", **route))
                retries.on_progress()
                return receipt
            except ForeignError as failure:
                await retries.after(failure)
            except HeliographError as failure:
                if failure.status == 507:
                    retries.on_progress()
                    await self._wait_for_space(door, job, failure, pause)
                    pause = min(2 * pause, _PAUSE_SECONDS_MAX)
                # While the image is still leased, it is a receiver that was not found.
                elif failure.status == 404 and (await job.lease.renew(door, is_waiting=True))["is_over"]:
                    return None
                # A valid key that lacks a right is a mistake, which no wait mends.
                elif is_key_refused(failure) and not await self._adopt_rights(door):
                    raise
                elif self._sender == route["from"]:
                    await retries.after(failure)

    async def _wait_for_space(self, door: Door, job: Job, failure: HeliographError, seconds: float) -> None:
        job.shift.leave()
        self._full.warn(f"{self._outages.who} keeps its result while {self._receivers} is full: {failure}")
        await job.lease.renew(door, is_waiting=True)
        await self._outages.pause(seconds)
        if self._outages.is_stopped():
            raise StoppedError(failure.status, str(failure))

    async def _adopt_rights(self, door: Door) -> bool:
        """Chooses the sender for the present key. Returns whether that key may send the results."""
        rights = await door.json("GET", "/v1/rights", expects="send_as")
        if rights["administer"]:
            return True
        plain_names = [pattern for pattern in rights["send_as"] if "*" not in pattern]
        senders = [self._chosen_sender] if self._chosen_sender else [self._pool, rights["name"], *plain_names]
        allowed = [sender for sender in senders if _allows(rights["send_as"], sender)]
        self._sender = (allowed or senders)[0]
        return bool(allowed) and all(_allows(rights["send_to"], name) for name in self._receivers.split(","))

    def _warn_of_no_result(self) -> None:
        """Only once, since a filter returns nothing on purpose."""
        if self._receivers and not self._has_warned:
            self._has_warned = True
            warn(f"the function returned nothing: such images of {self._pool} are deleted, and {self._receivers} gets no result")


def _allows(patterns: Iterable[str], name: str) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)
