"""The client for asyncio, with the calls of `heliograph.Heliograph`. It needs the extra `heliograph[asyncio]`."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import os
import tempfile
from collections.abc import AsyncIterable, AsyncIterator, Callable, Coroutine, Iterable
from datetime import datetime, timedelta
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol, Union, overload

from ._administration import history as _history
from ._administration import registering as _registering
from ._administration.erasure import Eraser, Erasure, ErasureFilter
from ._administration.history import Filter, Retention, Trace
from ._administration.replay import Order, Replay, Replayer
from ._receiving import inbox as _inbox
from ._receiving.image import BaseImage
from ._receiving.late_reads import LateReads
from ._receiving.receive import Receiver
from ._receiving.standby import stand_by
from ._sending import request as _request
from ._sending.dispatch import Entry
from ._sending.request import Receipt, Source
from ._sending.upload import Uploader
from ._sending.window import Window
from ._shared.aio_handler import TaskHandler
from ._shared.errors import HeliographError, UnreadError
from ._shared.frames import Encoded
from ._shared.labels import Labels
from ._shared.runtime import Runtime, T, entered
from ._shared.source import IMAGE_BYTES_MAX, MEMORY_BYTES_MAX, PIECE_BYTES, Payload, checked_piece
from ._spool.stream import SPOOL_BYTES, Spooler, opened_spool
from ._transport.aio_runtime import OnLoop
from ._transport.transport import Transport
from ._transport.outage import Stop
from ._worker import work as _work

if TYPE_CHECKING:
    from typing_extensions import Unpack

__all__ = ["AsyncHeliograph", "AsyncImage", "AsyncPending", "AsyncSendStream"]


class _AsyncFile(Protocol):
    async def read(self, size: int, /) -> bytes: ...


AsyncSource = Union[Source, _AsyncFile, AsyncIterable[bytes]]


class AsyncImage(BaseImage):
    """An image that waits for its receiver, or is retained. It is not acknowledged while one of these calls lacks its `await`."""

    def pieces(self) -> AsyncIterator[bytes]:
        """The bytes, a piece at a time, once all have arrived and are right. A large image waits in a temporary file."""
        self._expect_iteration()
        return self._pieces()

    async def _pieces(self) -> AsyncIterator[bytes]:
        runtime = self._transport.runtime
        async with entered(runtime, tempfile.SpooledTemporaryFile(MEMORY_BYTES_MAX), self._is_light) as file:
            await self._spool(file)
            while piece := await runtime.offload(lambda: file.read(PIECE_BYTES), self._is_light):
                yield piece

    def read(self) -> Coroutine[Any, Any, bytes]:
        """All bytes."""
        return self._promised("image.read", self._read)

    def save(self, path: str | os.PathLike[str], *, keep_time: bool = False, overwrite: bool = False) -> Coroutine[Any, Any, None]:
        """Writes the image to a file, which appears only when it is whole and on the disk. `keep_time` gives it the sender's time.

        A file with other bytes at that path is kept under another name, unless `overwrite` is set.
        """
        return self._promised("image.save", partial(self._save, path, keep_time, overwrite))

    def _promised(self, name: str, call: Callable[[], Coroutine[Any, Any, T]]) -> Coroutine[Any, Any, T]:
        # After the function's end, the receiver would take a task that is about to start for a forgotten `await`.
        return call() if self._is_late else self._reads.promised(self.place, name, call)


class AsyncPending:
    """An image that a stream has taken. Keep its source until it has a receipt."""

    def __init__(self, window: Window | Spooler, entry: Entry) -> None:
        self._window = window
        self._entry = entry

    def done(self) -> bool:
        """Whether `result` needs no wait."""
        return self._entry.is_done()

    async def result(self) -> Receipt:
        """Waits until the image is accepted, or raises its failure."""
        return await self._window.result(self._entry)


class AsyncSendStream:
    """Sends images in the order of the calls, many at a time. `AsyncHeliograph.sending` makes one."""

    def __init__(self, runtime: Runtime, window: Window | Spooler) -> None:
        self._runtime = runtime
        self._window = window

    async def send(
        self,
        image: AsyncSource | Encoded,
        *,
        sender: str,
        to: str | Iterable[str],
        name: str | None = None,
        key: str | None = None,
        path: str | os.PathLike[str] | None = None,
        modified: datetime | float | None = None,
        content_type: str | None = None,
        labels: Labels | None = None,
    ) -> AsyncPending:
        """As `AsyncHeliograph.send`, but it copies the image, and waits only while the window is full. It waits for one over 1 MiB.

        With a spool, it waits only for the local disk.
        """
        options = _request.SendOptions(sender, to, name, key, path, modified, content_type, labels)
        async with _gathered(self._runtime, image) as source:
            return AsyncPending(self._window, await self._window.send(source, options))


class AsyncHeliograph:
    """A cluster. Many tasks of one event loop may use one object. Use it with `async with`, or call `aclose`."""

    def __init__(
        self,
        addresses: str | Iterable[str] = "http://127.0.0.1:7480",
        *,
        token: str | None = None,
        key_file: str | os.PathLike[str] | None = None,
        patience: float = 60.0,
    ) -> None:
        """The arguments are those of `Heliograph`."""
        self._runtime = OnLoop()
        self._transport = Transport(self._runtime, addresses, token, key_file, patience)
        self._uploader = Uploader(self._transport)
        self._unreported: dict[str, UnreadError] = {}  # see `LateReads`

    async def __aenter__(self) -> AsyncHeliograph:
        self._runtime.is_closed = False
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Cancels the tasks that are still in `work` or `receive`, and closes the connections."""
        await self._runtime.shielded(self._runtime.close())

    async def register(self, name: str) -> None:
        """Gives the name an inbox, unless it has one."""
        await _registering.register(self._transport, name)

    async def register_pool(self, name: str, *, order_by: str | None = None, **rules: int | bool) -> None:
        """Makes a new name a pool, whose images are shared by workers. `rules` are those of `PUT /v1/pools/NAME`.

        With `order_by`, which is "origin" or the name of a label, the images of each key are worked on in order, by one worker.
        """
        await _registering.register_pool(self._transport, name, order_by, rules)

    @overload
    async def work(
        self,
        name: str,
        handle: Callable[[AsyncImage], object],
        *,
        result_to: str | Iterable[str] | None = None,
        sender: str | None = None,
        forever: bool = True,
        worker: str | None = None,
        stop: Stop | None = None,
        prefetch: int = 64,
        batch: None = None,
        batch_wait: float = 0.05,
    ) -> int: ...

    @overload
    async def work(
        self,
        name: str,
        handle: Callable[[list[AsyncImage]], object],
        *,
        result_to: str | Iterable[str] | None = None,
        sender: str | None = None,
        forever: bool = True,
        worker: str | None = None,
        stop: Stop | None = None,
        prefetch: int = 64,
        batch: int,
        batch_wait: float = 0.05,
    ) -> int: ...

    async def work(
        self,
        name: str,
        handle: Callable[[Any], object],
        *,
        result_to: str | Iterable[str] | None = None,
        sender: str | None = None,
        forever: bool = True,
        worker: str | None = None,
        stop: Stop | None = None,
        prefetch: int = 64,
        batch: int | None = None,
        batch_wait: float = 0.05,
    ) -> int:
        """As `Heliograph.work`. `handle` runs on this event loop, and is cancelled if it hangs.

        Cancelling this call gives its image back, and costs no attempt.
        """
        handler = TaskHandler(handle, self._transport.patience)
        options = _work.Options(result_to, sender, forever, worker, stop, prefetch, batch, batch_wait)
        image_of = partial(AsyncImage, self)
        with self._runtime.lasting(f"the worker of {name}"):
            return await _work.work(self._transport, image_of, name, handler, options, LateReads(name, self._unreported))

    async def send(
        self,
        image: AsyncSource | Encoded,
        *,
        sender: str,
        to: str | Iterable[str],
        name: str | None = None,
        key: str | None = None,
        path: str | os.PathLike[str] | None = None,
        modified: datetime | float | None = None,
        content_type: str | None = None,
        labels: Labels | None = None,
    ) -> Receipt:
        """As `Heliograph.send`. It also takes an async file, such as FastAPI's `UploadFile`, and an async iterable of bytes.

        If this call is cancelled, the image may still arrive.
        """
        options = _request.SendOptions(sender, to, name, key, path, modified, content_type, labels)
        async with _gathered(self._runtime, image) as source:
            return await _request.send(self._runtime, self._uploader, source, options)

    @contextlib.asynccontextmanager
    async def sending(
        self, *, spool: str | os.PathLike[str] | None = None, spool_bytes: int = SPOOL_BYTES
    ) -> AsyncIterator[AsyncSendStream]:
        """A stream for many images. Leaving the block waits for all, and raises the first failure that no `result` has raised.

        With `spool`, `send` only writes to that folder, and raises `SpoolFullError` beyond `spool_bytes`. The frames are sent once
        and in order, by this stream or the folder's next one. Leaving the block then waits until none has left for `patience`
        seconds, and raises no frame's failure: `heliograph.spool` has the refused ones.
        """
        async with contextlib.AsyncExitStack() as stack:
            window: Window | Spooler
            if spool is None:
                window = Window(self._transport, self._uploader)
            else:
                folder = await stack.enter_async_context(entered(self._runtime, opened_spool(spool, spool_bytes)))
                window = Spooler(self._transport, folder, asyncio.Lock())
            try:
                yield AsyncSendStream(self._runtime, window)
            except BaseException as error:
                await window.close(error)
                raise
            await window.close(None)

    async def waiting(self, name: str, after: AsyncImage | None = None, *, labels: Labels | None = None) -> list[AsyncImage]:
        """The first images that wait for a receiver, or those that follow an image. They stay.

        With `labels`, only images that have all of them. The list is empty only if no such image waits.
        """
        return await _inbox.waiting(self._transport, partial(AsyncImage, self), name, after, labels)

    async def acknowledge(self, image: AsyncImage) -> None:
        """Says that this image and all before it were received. They are retained for as long as the inbox says."""
        await _inbox.acknowledge(self._transport, image)

    async def receive(
        self, name: str, handle: Callable[[AsyncImage], object], *, forever: bool = True, stop: Stop | None = None, standby: bool = False
    ) -> int:
        """As `Heliograph.receive`. `handle` runs on this event loop. Cancelling this call leaves its image in the inbox."""
        handler = TaskHandler(handle, self._transport.patience)
        with self._runtime.lasting(f"the receiver of {name}"):
            receiver = partial(Receiver, self._transport, partial(AsyncImage, self), name, forever, stop, LateReads(name, self._unreported))
            return await (stand_by(self._transport, name, stop, receiver, handler) if standby else receiver().run(handler))

    async def find(self, name: str, *, newest_first: bool = False, **wanted: Unpack[Filter]) -> AsyncIterator[AsyncImage]:
        """The images that wait for a receiver or that it retains, if they match the filter. They stay."""
        search = _history.Search(self._transport, partial(AsyncImage, self), name, wanted, newest_first)
        while images := await search.next_page():
            for image in images:
                yield image

    async def find_everywhere(self, *, newest_first: bool = False, **wanted: Unpack[Filter]) -> AsyncIterator[AsyncImage]:
        """As `find`, in all inboxes that the key may read. An image comes once for each inbox, which its `receiver` names."""
        search = _history.SearchEverywhere(self._transport, partial(AsyncImage, self), wanted, newest_first)
        while images := await search.next_page():
            for image in images:
                yield image

    async def replay(
        self,
        source: str | Iterable[AsyncImage],
        *,
        sender: str,
        to: str | Iterable[str],
        key: str | None = None,
        before_route: str | None = None,
        dry_run: bool = False,
        on_progress: Callable[[Replay], object] | None = None,
        resume: Replay | None = None,
        **wanted: Unpack[Filter],
    ) -> Replay:
        """As `Heliograph.replay`. `on_progress` may be a coroutine function."""
        replayer = Replayer(self._transport, source, Order(sender, to, key, before_route, dry_run, wanted), resume)
        while progress := await replayer.step():
            if on_progress and inspect.isawaitable(reporting := on_progress(progress)):
                await reporting
        return replayer.result()

    async def where(
        self,
        image: str | Receipt | AsyncImage | None = None,
        *,
        record: int | None = None,
        path: str | None = None,
        receiver: str | None = None,
        place: int | None = None,
    ) -> list[Trace]:
        """What became of an image, or of all with that path, newest first. A text is the `image` of a receipt."""
        return await _history.where(self._transport, image, record=record, path=path, name=receiver, place=place)

    async def retention(self, name: str) -> Retention:
        """What an inbox retains, and for how long."""
        return await _history.retention(self._transport, name)

    async def retain(self, name: str, *, time: timedelta | None = None, max_bytes: int | None = None) -> Retention:
        """Sets both limits of an inbox's history; one that is left out does not apply. What exceeds them is deleted at once."""
        return await _history.retain(self._transport, name, time, max_bytes)

    async def reset_retention(self, name: str) -> Retention:
        """Returns an inbox to the cluster's default. What exceeds that is deleted at once."""
        return await _history.reset_retention(self._transport, name)

    async def retain_by_default(self, time: timedelta) -> None:
        """Sets the cluster's default, as an administrator. What is older is deleted at once."""
        await _history.retain_by_default(self._transport, time)

    async def delete(self, image: AsyncImage) -> None:
        """Removes one image from its inbox for good. In an ordered inbox, no image may wait before it."""
        await _history.delete(self._transport, image)

    async def delete_waiting(self, *, upto: AsyncImage) -> int:
        """Deletes all images that wait in an ordered inbox up to this one, without retaining them. Returns how many."""
        return await _history.delete_waiting(self._transport, upto)

    async def delete_retained(self, *, upto: AsyncImage) -> int:
        """Deletes all images that an inbox retains up to this one. Returns how many."""
        return await _history.delete_retained(self._transport, upto)

    async def erase(self, image: Receipt | Trace | AsyncImage) -> int:
        """Removes an image and its forwards from every inbox, as an administrator. Returns from how many places. Its results stay."""
        return await _history.erase(self._transport, image)

    async def erase_matching(
        self,
        *,
        derived: bool = False,
        dry_run: bool = False,
        at_most: int | None = None,
        on_progress: Callable[[Erasure], object] | None = None,
        **wanted: Unpack[ErasureFilter],
    ) -> Erasure:
        """As `Heliograph.erase_matching`. `on_progress` may be a coroutine function."""
        eraser = Eraser(self._transport, derived, dry_run, at_most, wanted)
        while progress := await eraser.step():
            if on_progress and inspect.isawaitable(reporting := on_progress(progress)):
                await reporting
        return eraser.progress


@contextlib.asynccontextmanager
async def _gathered(runtime: Runtime, source: Any) -> AsyncIterator[object]:
    """A copy of an async source, which can be read again for each attempt. Any other source as it is."""
    if inspect.iscoroutinefunction(getattr(source, "read", None)):
        source = _pieces_of(source)
    if not isinstance(source, AsyncIterable):
        yield source
        return
    async with entered(runtime, tempfile.SpooledTemporaryFile(MEMORY_BYTES_MAX)) as copy:
        async for piece in source:
            await runtime.offload(partial(copy.write, checked_piece(piece)))
            if copy.tell() > IMAGE_BYTES_MAX:
                raise HeliographError(413, f"the stream has over {IMAGE_BYTES_MAX} bytes, which no cluster takes: send a smaller image")
        yield await runtime.offload(lambda: Payload(copy))


async def _pieces_of(file: Any) -> AsyncIterator[bytes]:
    if hasattr(file, "seek") and inspect.isawaitable(seeking := file.seek(0)):
        await seeking
    while (piece := await file.read(PIECE_BYTES)) != b"":
        yield piece
