"""Pipelined sending: a bounded window of images in flight, and the outcome of each."""

from __future__ import annotations

import asyncio
import threading
from typing import Any

from .._shared.condition import Condition
from .._shared.errors import HeliographError
from .._shared.log import LOG, summary_of
from .._shared.source import BYTES, payload_of
from .._transport.bundle import BUNDLE_BYTES_MAX, ITEM_BYTES_MAX, ITEMS_MAX
from .._transport.transport import Transport
from .dispatch import Dispatcher, Entry
from .request import SendOptions, Receipt, described, receipt_of, with_array_as_bytes
from .upload import Uploader

#: One bundle travels while the next one gathers.
#: So a stream has up to 256 images or 16 MiB under way.
_WINDOW_IMAGES = 2 * ITEMS_MAX
_WINDOW_BYTES = 2 * BUNDLE_BYTES_MAX
#: With so many failures that nobody has looked at, `send` raises the first.
_UNSEEN_MAX = 1024


# The stream ends if the cluster is unreachable, or a receiver is full, for longer than `patience`.
class Window:
    """An ordered stream. A refusal concerns one image. Any other failure ends the stream, since that image may still arrive."""

    def __init__(self, transport: Transport, uploader: Uploader) -> None:
        self._runtime = transport.runtime
        self._dispatcher = Dispatcher(transport, uploader)
        self._changed = Condition(transport.runtime)
        self._lock = threading.RLock()  # guards what follows; never held across a wait
        self._queue: list[Entry] = []  # all without an outcome
        self._bytes = 0
        self._unseen: dict[Entry, Exception] = {}
        self._end: Exception | None = None
        self._cancel = transport.runtime.spawn(self._run(), "heliograph-sending")

    async def send(self, image: object, options: SendOptions) -> Entry:
        """When this returns, the caller may change or delete its source."""
        image, options = with_array_as_bytes(image, options)
        await self._changed.until(lambda: len(self._queue) < _WINDOW_IMAGES and self._bytes < _WINDOW_BYTES)
        if isinstance(image, BYTES) and memoryview(image).nbytes <= ITEM_BYTES_MAX:
            return self._add(Entry(bytes(image), *described(image, options, None), options.key))
        async with self._runtime.transfer(), payload_of(self._runtime, image) as payload:
            query, details = described(image, options, payload.modified_ns)
            if payload.length <= ITEM_BYTES_MAX:
                data = await self._runtime.offload(lambda: b"".join(payload.pieces(0, payload.length)))
                return self._add(Entry(data, query, details, options.key))
            entry = self._add(Entry(payload, query, details, options.key))
            await self._changed.until(entry.is_done)
            return entry

    async def result(self, entry: Entry) -> Receipt:
        await self._changed.until(entry.is_done)
        with self._lock:
            self._unseen.pop(entry, None)
        if isinstance(entry.outcome, Exception):
            raise entry.outcome
        assert entry.outcome is not None
        return receipt_of(entry.outcome)

    async def close(self, error: BaseException | None) -> None:
        """`error` is what ends the caller's block. It is not replaced, and only an interrupt gives up the images."""
        try:
            if not isinstance(error, (KeyboardInterrupt, asyncio.CancelledError)):
                await self._changed.until(lambda: not self._queue)
        finally:
            self._give_up(RuntimeError("this stream is closed: use it inside its `with`"), "it was interrupted")
            self._cancel()
        if error is None:
            for failure in self._unseen.values():
                raise failure

    def _add(self, entry: Entry) -> Entry:
        with self._lock:
            if self._end:
                raise self._end
            if len(self._unseen) >= _UNSEEN_MAX:
                raise self._unseen.pop(next(iter(self._unseen)))
            self._queue.append(entry)
            self._bytes += entry.length
        self._changed.notify()
        return entry

    async def _run(self) -> None:
        try:
            while not self._end:
                await self._changed.until(lambda: self._queue or self._end)
                if entries := self._queue.copy():
                    self._on_outcomes(await self._dispatcher.send(entries))
        except Exception as failure:
            with self._lock:
                self._on_outcomes([failure])
                self._give_up(failure, summary_of(failure))
        finally:
            self._give_up(RuntimeError("this client is closed"), "its client was closed")

    def _on_outcomes(self, outcomes: list[dict[str, Any] | Exception]) -> None:
        with self._lock:
            if self._end:
                return
            for outcome in outcomes:
                if isinstance(outcome, Exception):
                    LOG.warning("sending %r failed: %s", self._queue[0].query["name"] or self._queue[0].details.query, outcome)
                self._settle_first(outcome)
        self._changed.notify()

    def _give_up(self, end: Exception, why: str) -> None:
        with self._lock:
            self._end = self._end or end
            if self._queue:
                LOG.warning("a stream ends with %d images that may not have arrived: %s", len(self._queue), why)
            while self._queue:
                self._settle_first(HeliographError(0, f"the image may not have arrived, since its stream has ended: {why}"))
        self._changed.notify()

    def _settle_first(self, outcome: dict[str, Any] | Exception) -> None:
        entry = self._queue.pop(0)
        self._bytes -= entry.length
        if isinstance(outcome, Exception):
            self._unseen[entry] = outcome
        entry.outcome = outcome
