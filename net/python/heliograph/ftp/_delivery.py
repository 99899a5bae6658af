"""Sends one camera's uploads to the cluster, so that a retry after 451 makes no duplicate.

A request without an answer may have arrived. So its ticket is in a file of `doubts/` before the request begins, under
a hash of the upload's receivers, path and bytes. The file goes just before the camera hears 226: from then on, the
same upload is a new image.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import time
import uuid
from collections import OrderedDict
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from .._files import folders
from .._sending.upload import Ticket, Uploader
from .._shared.details import Details
from .._shared.errors import HeliographError
from .._shared.source import Payload
from .._transport.blocking import run
from .._transport.transport import Transport, Retries

# The newest doubts of each camera are kept. A retry of an older upload counts as a new image.
_DOUBTS_MAX = 10_000

#: Whether the camera still waits for its reply, after so many seconds.
Waits = Callable[[float], bool]


class Doubt(NamedTuple):
    """A request that may have arrived."""

    ticket: Ticket
    modified_ns: int


class _Retries(Retries):
    """They end at a fixed time, since the camera has a timeout of its own, or when it hangs up. A request that makes progress goes on."""

    def __init__(self, transport: Transport, deadline: float, waits: Waits) -> None:
        super().__init__(transport)
        self._waits = waits
        self._deadline = deadline
        self._limit_silence()

    async def after(self, failure: HeliographError) -> None:
        if time.monotonic() >= self._deadline or not self._waits(0):
            raise failure
        await super().after(failure)
        self._limit_silence()

    def _limit_silence(self) -> None:
        self._transport.silence_seconds = max(1.0, self._deadline - time.monotonic())


class Delivery:
    """Sends one camera's uploads. One thread at a time may call it."""

    def __init__(self, transport: Transport, folder: Path, sender: str, to: str) -> None:
        self._transport = transport.with_retries(lambda transport: _Retries(transport, self._deadline, self._waits))
        self._uploader = Uploader(self._transport)
        self._query = {"from": sender, "to": to, "name": ""}
        self._deadline = 0.0
        self._waits: Waits = lambda _: True
        self._folder = folder
        folders.make(folder)
        #: Oldest first.
        self._doubts = OrderedDict.fromkeys(sorted(folder.glob("*.json"), key=os.path.getmtime))

    def doubt_about(self, payload: Payload, path: str) -> Doubt | None:
        return self._read(self._note_of(payload, path)) if self._doubts else None

    def forget(self, payload: Payload, path: str) -> None:
        """The camera hears 226, so the same upload is a new image from now on."""
        self._remove(self._note_of(payload, path))

    def send(self, payload: Payload, path: str, content_type: str | None, deadline: float, waits: Waits, is_retry: bool) -> str:
        """Returns the id of the accepted image."""
        note = self._note_of(payload, path)
        earlier = self._read(note) if is_retry else None
        ticket, modified_ns = earlier or (self._uploader.take_ticket(self._query["from"], None), time.time_ns())

        def noted(fresh: Ticket | None = None) -> Ticket:
            nonlocal ticket
            ticket = fresh or Ticket(str(uuid.uuid4()))
            self._write(note, ticket, modified_ns)
            # No other image may continue its key while the camera may repeat this one.
            return ticket._replace(is_reusable=False)

        first = ticket._replace(is_reusable=False) if earlier else noted(ticket)
        details = Details(path, modified_ns, content_type, None)
        self._deadline = deadline
        self._waits = waits
        try:
            receipt = run(self._uploader.send(payload, self._query, details, first, bool(earlier), noted))
        except HeliographError as failure:
            # After these, it has not arrived and needs a new key.
            if failure.status in (409, 422):
                self._remove(note)
            else:
                self._sync(note)
            raise
        # The doubt's file stays if the camera has hung up, since it hears no 226.
        if waits(0):
            self._remove(note)
            self._uploader.on_accepted(self._query["from"], ticket, receipt)
        else:
            self._sync(note)
        return str(receipt["image"])

    def _note_of(self, payload: Payload, path: str) -> Path:
        identity = json.dumps([self._query["to"], path, payload.length, payload.checksum]).encode()
        return self._folder / f"{hashlib.sha256(identity).hexdigest()[:32]}.json"

    def _read(self, note: Path) -> Doubt | None:
        with contextlib.suppress(OSError, ValueError, KeyError, TypeError):
            if note in self._doubts:
                fields = json.loads(note.read_bytes())
                return Doubt(Ticket(fields["key"], fields["after"]), int(fields["modified_ns"]))
        return None

    def _write(self, note: Path, ticket: Ticket, modified_ns: int) -> None:
        # A torn note is harmless: it is only replaced when its former ticket cannot have arrived.
        rest = json.dumps({"key": ticket.key, "after": ticket.after, "modified_ns": modified_ns}).encode()
        with open(note, "wb", buffering=0) as file:
            while rest:
                rest = rest[file.write(rest) :]
        self._doubts[note] = None
        if len(self._doubts) > _DOUBTS_MAX:
            self._remove(next(iter(self._doubts)))

    def _remove(self, note: Path) -> None:
        note.unlink(missing_ok=True)
        self._doubts.pop(note, None)

    def _sync(self, note: Path) -> None:
        # Without it, a power cut costs a duplicate at most.
        with contextlib.suppress(OSError), open(note, "r+b") as file:
            os.fsync(file.fileno())
            folders.sync(self._folder)
