"""Sends the first images of a stream, in a bundle or singly. Each keeps its idempotency key until its outcome is known."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any
from urllib.parse import urlencode

from .._shared.details import Details
from .._shared.errors import HeliographError
from .._shared.source import Payload, payload_of
from .._transport.bundle import ITEMS_MAX, Item
from .._transport.transport import Transport, is_final
from .._transport.reasons import refusal_of
from .upload import Ticket, Uploader, query_of


class Entry:
    """One image of a stream."""

    def __init__(self, source: bytes | Payload, query: Mapping[str, str], details: Details, key: str | None) -> None:
        self.source = source
        #: What it holds in memory.
        self.length = len(source) if isinstance(source, bytes) else 0
        self.query = query
        self.details = details
        self.item_query = query_of({"to": query["to"], "name": query["name"]}, details)
        self.key = key or ""
        self.ticket: Ticket | None = None
        #: An earlier request may have been accepted.
        self.is_in_doubt = False
        #: Its receipt or failure.
        self.outcome: dict[str, Any] | Exception | None = None

    def is_done(self) -> bool:
        return self.outcome is not None


class Dispatcher:
    """Sends the images of one stream, with one request in flight."""

    def __init__(self, transport: Transport, uploader: Uploader) -> None:
        self._transport = transport
        self._uploader = uploader
        #: It falls to 1 after any failure, since only a single request waits and gives up properly. Then it doubles.
        self._count_max = ITEMS_MAX

    async def send(self, entries: Sequence[Entry]) -> list[dict[str, Any] | Exception]:
        """The outcomes of the first entries, if any. The others must come again. Raises if the first has timed out."""
        # A bundle succeeds as a whole, also at a cluster that knows none of its receivers.
        count = 1 if self._transport.is_undecided else self._uploader.bundles.fitting(_alike(entries[: self._count_max]))
        self._count_max = min(2 * self._count_max, ITEMS_MAX)
        outcomes = await self._send_bundle(entries, count) if count > 1 else [await self._send_one(entries[0])]
        for entry in entries[: len(outcomes)]:
            entry.source = b""
        return outcomes

    async def _send_one(self, entry: Entry) -> dict[str, Any] | Exception:
        try:
            async with payload_of(self._transport.runtime, entry.source) as payload:
                return await self._uploader.send(payload, entry.query, entry.details, self._ticket_of(entry), entry.is_in_doubt)
        except (HeliographError, ValueError) as failure:
            if isinstance(failure, HeliographError) and not is_final(failure):
                raise
            # The failure is kept, and must not keep the image.
            return failure.with_traceback(None)

    async def _send_bundle(self, entries: Sequence[Entry], count: int) -> list[dict[str, Any] | Exception]:
        sender = entries[0].query["from"]
        items = [self._item_of(entry) for entry in entries[:count]]
        answers, is_rest_in_doubt = await self._uploader.bundles.post(self._transport, f"/v1/batch/images?{urlencode({'from': sender})}", items)
        for entry in entries[len(answers) : count]:
            entry.is_in_doubt |= is_rest_in_doubt
        # A full inbox or a forgotten key ends a bundle, and deserves another attempt under a new key.
        if answers and answers[-1]["status"] in (409, 507):
            answers.pop()
            entries[len(answers)].ticket = None
            entries[len(answers)].is_in_doubt = False
        if len(answers) < count:
            self._count_max = 1
        for entry, answer in zip(entries, answers):
            if answer["status"] == 201:
                self._uploader.on_accepted(sender, self._ticket_of(entry), answer)
        return [answer if answer["status"] == 201 else refusal_of(answer["status"], answer) for answer in answers]

    def _item_of(self, entry: Entry) -> Item:
        assert isinstance(entry.source, bytes)
        ticket = self._ticket_of(entry)
        after = {"after": ticket.after} if ticket.after else {}
        return Item({"query": entry.item_query, "key": ticket.key, **after}, entry.source)

    def _ticket_of(self, entry: Entry) -> Ticket:
        entry.ticket = entry.ticket or self._uploader.take_ticket(entry.query["from"], entry.key)
        return entry.ticket


def _alike(entries: Sequence[Entry]) -> Iterator[tuple[str, bytes]]:
    """The text and data of the first entries, as far as they may share a request."""
    keys: set[str] = set()
    for entry in entries:
        key = entry.key
        # A header would change or refuse any other key.
        is_plain = key.isascii() and key.isprintable() and key == key.strip()
        if not isinstance(entry.source, bytes) or not entry.source or entry.query["from"] != entries[0].query["from"]:
            return
        if not is_plain or (key and key in keys):
            return
        keys.add(key)
        yield entry.item_query + key, entry.source
