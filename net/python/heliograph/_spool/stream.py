"""A stream with a spool: what its caller sees, and its two threads, which send frames and sync them."""

# Unless the caller gives its own, a frame from memory gets the time of the call, the content type that its bytes show,
# and a name such as `image.jpg`. A full disk raises `SpoolFullError`, too. Ctrl-C leaves the block without waiting. The
# logger `heliograph` warns of outages, refusals and frames that are left. bench/spool.py shows how far a disk's syncs
# lag.

from __future__ import annotations

import contextlib
import os
import threading
import time
import weakref
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from .._sending.dispatch import Entry
from .._sending.request import SendOptions, Receipt, described, receipt_of, stamped
from .._sending.upload import Ticket
from .._shared.errors import HeliographError
from .._shared.frames import unwrapped
from .._shared.log import LOG, Reminder
from .._shared.source import BYTES, IMAGE_BYTES_MAX, payload_of
from .._transport.blocking import run
from .._transport.transport import Transport
from .folder import Frame, SpoolFolder
from .format import Head
from .sender import SpoolSender

SPOOL_BYTES = 1 << 30
_SYNC_SECONDS = 0.5
_POLL_SECONDS = 0.01
_PAUSE_SECONDS_MIN = 0.05
_PAUSE_SECONDS_MAX = 1.0
#: No valid frame needs more. A server may not answer a much longer request, which would look like an outage.
_HEAD_CHARACTERS_MAX = 28 << 10


class Spooler:
    """As a `Window`, with frames on the disk. `send_lock` keeps concurrent calls of `send` in order."""

    def __init__(self, transport: Transport, folder: SpoolFolder, send_lock: contextlib.AbstractAsyncContextManager[object]) -> None:
        self._runtime = transport.runtime
        self._patience = transport.patience
        self._folder = folder
        self._send_lock = send_lock
        self._sender = SpoolSender(transport, folder, self._on_outcome)
        #: By nonce, while the caller can still ask for their results.
        self._entries: weakref.WeakValueDictionary[str, Entry] = weakref.WeakValueDictionary()
        self._settled_at = 0.0
        self._added = threading.Event()
        threading.Thread(target=self._keep_sending, name="heliograph-spool", daemon=True).start()
        threading.Thread(target=self._keep_syncing, name="heliograph-spool-sync", daemon=True).start()

    async def send(self, image: object, options: SendOptions) -> Entry:
        image = unwrapped(image)
        async with self._send_lock:
            data, modified_ns = await self._read(image)
            query, details = described(image, stamped(image, data, options, modified_ns), modified_ns)
            head = Head(query["from"], query["to"], query["name"], details.query, options.key or "")
            _check(head, data)
            nonce = os.urandom(8).hex()
            entry = self._entries[nonce] = Entry(b"", query, details, options.key)
            await self._runtime.offload(lambda: self._folder.add(nonce, head, data))
        self.wake()
        return entry

    @property
    def is_held_up(self) -> bool:
        return bool(len(self._folder)) and self._sender.is_held_up

    def add_synced(self, head: Head, data: bytes, ticket: Ticket | None = None) -> None:
        """Blocks until the frame would survive a power cut."""
        try:
            self._folder.add(os.urandom(8).hex(), head, data, syncs=True, ticket=ticket)
        finally:
            self.wake()

    def wake(self) -> None:
        """The folder has a new frame."""
        self._added.set()

    async def result(self, entry: Entry) -> Receipt:
        began = time.monotonic()
        while not entry.is_done() and self._is_worth_waiting(began):
            await self._runtime.sleep(_POLL_SECONDS)
        if entry.outcome is None:
            raise HeliographError(0, f"the frame has no receipt yet, and stays in the spool {self._folder.path}: do not send it again")
        if isinstance(entry.outcome, Exception):
            raise entry.outcome
        return receipt_of(entry.outcome)

    async def close(self, error: BaseException | None) -> None:
        """It also waits after an exception: a program that dies of a full spool at each start must still empty it."""
        began = time.monotonic()
        if error is None or isinstance(error, Exception):
            while len(self._folder) and self._is_worth_waiting(began):
                await self._runtime.sleep(_POLL_SECONDS)

    def _is_worth_waiting(self, began: float) -> bool:
        return self._folder.lock.is_held() and time.monotonic() < max(began, self._settled_at) + self._patience

    async def _read(self, image: object) -> tuple[bytes, int | None]:
        if isinstance(image, BYTES):
            _check_length(memoryview(image).nbytes)
            return bytes(image), None
        async with payload_of(self._runtime, image, _wrong_length) as payload:
            _check_length(payload.length)
            return await self._runtime.offload(lambda: b"".join(payload.pieces(0, payload.length))), payload.modified_ns

    def _on_outcome(self, frame: Frame, outcome: dict[str, Any] | Exception) -> None:
        if entry := self._entries.get(frame.name.nonce):
            entry.outcome = outcome

    def _keep_sending(self) -> None:
        pause = _PAUSE_SECONDS_MIN
        while self._folder.lock.is_held():
            self._added.clear()
            if not len(self._folder):
                self._added.wait(_SYNC_SECONDS)
                continue
            try:
                run(self._sender.step())
                self._settled_at = time.monotonic()
                pause = _PAUSE_SECONDS_MIN
            except Exception as failure:
                if self._folder.lock.is_held():
                    self._sender.on_failure(failure)
                    time.sleep(pause)
                    pause = min(2 * pause, _PAUSE_SECONDS_MAX)

    def _keep_syncing(self) -> None:
        reminder = Reminder()
        while self._folder.lock.is_held():
            try:
                self._folder.tend()
            except (OSError, RuntimeError) as failure:
                if self._folder.lock.is_held():
                    reminder.warn(f"frames in the spool {self._folder.path} may not survive a power cut: {failure}")
            time.sleep(_SYNC_SECONDS)


@contextlib.contextmanager
def opened_spool(path: str | os.PathLike[str], bytes_max: int) -> Iterator[SpoolFolder]:
    """The threads of its `Spooler` end with this block."""
    if not os.fspath(path):
        raise ValueError("`spool` is empty: name a directory")
    if isinstance(bytes_max, bool) or not isinstance(bytes_max, (int, float)) or not bytes_max > 0:
        raise ValueError(f"`spool_bytes` is a positive number of bytes, not {bytes_max!r}")
    folder = SpoolFolder(Path(path).absolute(), bytes_max)
    try:
        _report_refused(folder)
        yield folder
    finally:
        if folder.lock.is_held():
            folder.close()
            _report_refused(folder)
            if len(folder):
                LOG.warning("%d frames stay in the spool %s: its next stream sends them", len(folder), folder.path)


def _report_refused(folder: SpoolFolder) -> None:
    if folder.refused_count:
        LOG.warning("the spool keeps %d refused frames: see %s", folder.refused_count, folder.command)


def _check(head: Head, data: bytes) -> None:
    """Refuses what no request could carry."""
    _check_length(len(data))
    if not all(isinstance(text, str) for text in head):
        raise TypeError("`sender`, `to` and `key` are texts")
    if not all(text.isascii() and text.isprintable() for text in (head.sender, head.to, head.key)) or head.key != head.key.strip():
        raise ValueError("write `sender`, `to` and `key` in printable ASCII, without blanks around them")
    if sum(map(len, head)) > _HEAD_CHARACTERS_MAX:
        raise ValueError("the frame's names and labels are too long for a request: shorten them")


def _check_length(length: int) -> None:
    if not 0 < length <= IMAGE_BYTES_MAX:
        raise _wrong_length(length)


def _wrong_length(length: int) -> ValueError:
    return ValueError(f"an image has 1 to {IMAGE_BYTES_MAX} bytes, and this one has {length}")
