"""Sends the frames of a spool, each sender's in order, and decides which are deleted, tried again or set aside.

A frame's ticket is on the disk before a request carries it, and changes only once the frame cannot have arrived under it.
"""

from __future__ import annotations

import errno
import io
import math
import time
import uuid
from collections.abc import Callable
from itertools import islice
from typing import Any, NamedTuple
from urllib.parse import urlencode

from .._sending.upload import Ticket, Uploader, offer_after, query_of
from .._shared.details import Details
from .._shared.errors import NotGatewayError, HeliographError
from .._shared.log import LOG, Reminder
from .._shared.source import Payload
from .._transport.blocking import Blocking
from .._transport.bundle import BUNDLE_BYTES_MAX, ITEMS_MAX, Item
from .._transport.transport import Transport, Retries, is_final, is_key_refused
from .._transport.reasons import FORGOTTEN, NO_SUCH_ROUTE, UNKNOWN_KEY, UNROUTED, reason_of, refusal_of
from .folder import Frame, SpoolFolder
from .format import DamagedError, Head, Note
from .scheduler import SenderQueue, Scheduler

#: By default a cluster remembers a key for a day longer. It cannot tell a forgotten key from a new one.
_KEY_SECONDS_MAX = 6 * 86400
#: After so long without progress, a request is given up and its frame is judged anew.
_REQUEST_SECONDS = 60.0
#: A shorter outage is not logged, and a shorter pause does not count.
_QUIET_SECONDS = 1.0
#: Frames whose senders are read before a request.
_SORTED_MAX = 4096


class _Loaded(NamedTuple):
    frame: Frame
    head: Head
    data: bytes

    def item_query(self) -> str:
        return query_of({"to": self.head.to, "name": self.head.name}, Details.from_query(self.head.details))

    def ticket(self) -> Ticket:
        # A copy of the folder may have the ticket of a frame in doubt, too.
        return Ticket(self.head.key or self.frame.name.key, self.frame.name.after, not self.head.key and not self.frame.is_in_doubt)


class SpoolSender:
    """It blocks, also for asyncio, where a camera that holds up the event loop would starve a task."""

    def __init__(self, transport: Transport, folder: SpoolFolder, on_outcome: Callable[[Frame, dict[str, Any] | Exception], None]) -> None:
        self._transport = transport.with_retries(lambda transport: _Retries(transport, self._on_retry))
        self._transport.runtime = Blocking()
        # Its keys are its own: another request must not continue one while the disk still has its former frame.
        self._uploader = Uploader(self._transport)
        self._folder = folder
        self._on_outcome = on_outcome
        self._scheduler = Scheduler()
        #: The first frame of the present request.
        self._sending: Frame | None = None
        self._accepted_at = -math.inf
        #: A proxy has refused so large a body. Only the first image of a key can be sent in pieces.
        self._too_large_bytes = math.inf
        self._failing_since = math.inf
        self._outage = Reminder()
        self._refusals = Reminder()

    async def step(self) -> None:
        """Tries the first frames of one sender. After an exception, pause and call it again."""
        self._sort()
        began = time.monotonic()
        if began - self._accepted_at >= _QUIET_SECONDS:
            self._scheduler.slow_down()
        queue = self._scheduler.next_queue()
        if queue is None or not (batch := self._load(queue)):
            return
        count = queue.count_max
        queue.count_max = 1
        self._sending = batch[0].frame
        for frame, head, data in batch:
            if not frame.name.key:
                is_first = head.key or len(data) >= self._too_large_bytes
                ticket = Ticket(str(uuid.uuid4())) if is_first else self._uploader.take_ticket(head.sender, None)
                self._folder.set_ticket(frame, ticket.key, ticket.after)
        # This also makes it durable that the former frames of these keys are deleted.
        self._folder.sync_names()
        if await (self._send_bundle(batch) if len(batch) > 1 else self._send_one(batch[0])):
            # A request carries frames of one sender, up to twice as many as its last one.
            queue.count_max = min(2 * count, ITEMS_MAX)
            queue.is_refused = False
        elif len(batch) == 1 and self._sending.has_left:
            self._scheduler.on_refused(queue, min(time.monotonic() - began, _QUIET_SECONDS))

    @property
    def is_held_up(self) -> bool:
        return time.monotonic() - self._failing_since >= _QUIET_SECONDS

    def on_failure(self, failure: Exception) -> None:
        self._scheduler.slow_down()
        self._failing_since = min(self._failing_since, time.monotonic())
        if self.is_held_up:
            self._outage.warn(f"{len(self._folder)} frames wait in the spool {self._folder.path}: {failure}")

    def _sort(self) -> None:
        unsorted = self._folder.unsorted
        for _ in range(min(len(unsorted), _SORTED_MAX)):
            if unsorted[0].has_left:
                pass  # Setting it aside has failed at the last step.
            elif sender := self._folder.sender_of(unsorted[0]):
                self._scheduler.add(unsorted[0], sender)
            elif loaded := self._read(unsorted[0]):
                self._scheduler.add(loaded.frame, loaded.head.sender)
            unsorted.popleft()

    def _load(self, queue: SenderQueue) -> list[_Loaded]:
        """Its first frames, as far as they may share a request."""
        batch: list[_Loaded] = []
        size = 0
        for frame in islice((frame for frame in queue.frames if not frame.has_left), queue.count_max):
            size += frame.size
            if batch and size > BUNDLE_BYTES_MAX:
                break
            if loaded := self._read(frame):
                if batch and loaded.head.sender != batch[0].head.sender:
                    break
                batch.append(loaded)
        return batch[: max(1, self._uploader.bundles.fitting((one.item_query() + one.head.key, one.data) for one in batch))]

    def _read(self, frame: Frame) -> _Loaded | None:
        """None if it cannot be sent, and has left the queue."""
        try:
            loaded = _Loaded(frame, *self._folder.read(frame))
        except FileNotFoundError as error:
            LOG.warning("another program has removed a frame from the spool: %s", error.filename)
            self._on_outcome(frame, error)
            self._folder.delete(frame)
            return None
        except (DamagedError, OSError) as error:
            if isinstance(error, OSError) and error.errno != errno.EIO:
                raise
            self._set_aside(frame, HeliographError(0, str(error)))
            return None
        if frame.is_in_doubt and not frame.name.after and time.time() - frame.name.keyed_at > _KEY_SECONDS_MAX:
            self._set_aside(frame, HeliographError(0, "it was under way so long ago that the cluster may have forgotten it"))
            return None
        return loaded

    async def _send_bundle(self, batch: list[_Loaded]) -> bool:
        """Whether all are settled."""
        items = []
        for one in batch:
            key, after, _ = one.ticket()
            items.append(Item({"query": one.item_query(), "key": key, **({"after": after} if after else {})}, one.data))
        sender = batch[0].head.sender
        answers, is_rest_in_doubt = await self._uploader.bundles.post(self._transport, f"/v1/batch/images?{urlencode({'from': sender})}", items)
        is_halted = bool(answers) and answers[-1]["status"] in (409, 507)
        for one in batch[len(answers) :]:
            one.frame.is_in_doubt |= is_rest_in_doubt and not is_halted
        tickets = [one.ticket() for one in batch]
        for one, answer in zip(batch, answers):
            one.frame.is_in_doubt |= answer["status"] in (0, 201)
        # A refused frame that none has overtaken gets a request of its own, whose answer tells more.
        while answers and answers[-1]["status"] != 201:
            answers.pop()
        for one, ticket, answer in zip(batch, tickets, answers):
            if answer["status"] == 201:
                self._on_accepted(one.frame, answer)
                self._uploader.on_accepted(sender, ticket, answer)
            else:
                self._set_aside(one.frame, refusal_of(answer["status"], answer))
        return len(answers) == len(batch)

    async def _send_one(self, one: _Loaded) -> bool:
        """Whether it is accepted."""
        frame, head, data = one
        ticket = one.ticket()
        payload = Payload(io.BytesIO(data))
        query = {"from": head.sender, "to": head.to, "name": head.name}
        details = Details.from_query(head.details)
        token = self._transport.keys.token
        try:
            if ticket.after:
                receipt = await offer_after(self._transport, payload, query_of(query, details), ticket)
                self._uploader.on_accepted(head.sender, ticket, receipt)
            else:
                receipt = await self._uploader.send(payload, query, details, ticket)
        except HeliographError as failure:
            frame.is_in_doubt |= _leaves_doubt(failure)
            if isinstance(failure, NotGatewayError) and failure.status == 413:
                self._too_large_bytes = min(self._too_large_bytes, len(data))
            if reason_of(failure) == FORGOTTEN:
                self._uploader = Uploader(self._transport)  # Its idle keys are as old.
            if ticket.after and _needs_new_key(frame, failure):
                self._folder.set_ticket(frame, str(uuid.uuid4()), None)
            elif await self._concerns_frame(failure) and self._transport.keys.token == token:
                self._set_aside(frame, failure)
            else:
                if is_final(failure):
                    self._transport.leave()
                raise
            return False
        frame.is_in_doubt = True  # In case its file cannot be deleted.
        self._on_accepted(frame, receipt)
        return True

    # A frame is set aside for an unknown receiver, a route without a matching rule, a name that the key does not allow,
    # an invalid label, or its size. An outage, a full receiver or a revoked key makes all frames wait.
    async def _concerns_frame(self, failure: HeliographError) -> bool:
        """Whether other frames may fare better. Otherwise all wait, and keep their order."""
        if isinstance(failure, NotGatewayError):
            return failure.status in (413, 414, 431)
        if reason_of(failure) == UNKNOWN_KEY:
            return False
        if is_key_refused(failure):
            # Either the key is invalid, or it does not allow this frame's names.
            try:
                with await self._transport.once("GET", "/v1/rights") as answer:
                    await answer.document("has_keys")
            except HeliographError:
                return False
        return is_final(failure) and reason_of(failure) != NO_SUCH_ROUTE

    def _on_retry(self, failure: HeliographError) -> None:
        self._folder.lock.check_held()
        if self._sending:
            self._sending.is_in_doubt |= _leaves_doubt(failure)
        self.on_failure(failure)

    def _on_accepted(self, frame: Frame, receipt: dict[str, Any]) -> None:
        self._on_outcome(frame, receipt)
        self._folder.delete(frame)
        self._accepted_at = time.monotonic()
        self._failing_since = math.inf
        self._outage.end(f"the spool {self._folder.path} is being sent again")

    def _set_aside(self, frame: Frame, failure: HeliographError) -> None:
        # The cluster looks for an earlier attempt before it looks at receivers and rules.
        is_absent = failure.status == 404 or reason_of(failure) == UNROUTED
        is_forgotten = reason_of(failure) == FORGOTTEN
        reason = "it was under way, and this cluster has forgotten its key or never knew it" if is_forgotten else str(failure)
        self._folder.set_aside(frame, Note(reason, may_have_arrived=frame.is_in_doubt and not is_absent))
        text = f"a frame is kept, and not sent: {reason}. See {self._folder.command}"
        self._on_outcome(frame, HeliographError(failure.status, text))
        self._refusals.warn(text)


class _Retries(Retries):
    def __init__(self, transport: Transport, on_retry: Callable[[HeliographError], None]) -> None:
        super().__init__(transport, _REQUEST_SECONDS)
        self._on_retry = on_retry
        self._began = time.time()

    async def after(self, failure: HeliographError) -> None:
        await super().after(failure)
        self._on_retry(failure)
        # The monotonic clock stands still while a machine sleeps.
        if time.time() - self._began > _KEY_SECONDS_MAX:
            raise failure


def _leaves_doubt(failure: HeliographError) -> bool:
    return not is_final(failure) and failure.status != 507


def _needs_new_key(frame: Frame, failure: HeliographError) -> bool:
    """Whether a frame that continues a key has certainly not arrived, and may do so under another."""
    if not frame.is_in_doubt:
        return is_final(failure)
    return failure.status == 409 and not isinstance(failure, NotGatewayError) and reason_of(failure) != FORGOTTEN
