"""The client for asyncio, with the calls of `heliograph.Heliograph`. It needs the extra `heliograph[asyncio]`."""

from __future__ import annotations

import contextlib
import inspect
import os
import tempfile
from collections.abc import AsyncIterable, AsyncIterator, Callable, Coroutine, Iterable, Mapping
from datetime import datetime
from functools import partial
from typing import Any, Protocol, Union

from . import _calls, _work
from ._aio_handler import TaskHandler
from ._aio_runtime import OnLoop
from ._calls import Receipt, Source
from ._door import Door
from ._errors import HeliographError
from ._image import BaseImage
from ._outage import Stop
from ._receive import Receiver
from ._runtime import Runtime, entered
from ._source import IMAGE_BYTES_MAX, MEMORY_BYTES_MAX, PIECE_BYTES, Picture, checked_piece
from ._upload import Uploader

__all__ = ["AsyncHeliograph", "AsyncImage"]


class _AsyncFile(Protocol):
    async def read(self, size: int, /) -> bytes: ...


AsyncSource = Union[Source, _AsyncFile, AsyncIterable[bytes]]


class AsyncImage(BaseImage):
    """An image that waits for its receiver. It is not acknowledged while one of these calls lacks its `await`."""

    def pieces(self) -> AsyncIterator[bytes]:
        """The bytes, a piece at a time, once all have arrived and are right. A large image waits in a temporary file."""
        self._expect_iteration()
        return self._pieces()

    async def _pieces(self) -> AsyncIterator[bytes]:
        runtime = self._door.runtime
        async with entered(runtime, tempfile.SpooledTemporaryFile(MEMORY_BYTES_MAX), self._is_light) as file:
            await self._spool(file)
            while piece := await runtime.offload(lambda: file.read(PIECE_BYTES), self._is_light):
                yield piece

    def read(self) -> Coroutine[Any, Any, bytes]:
        """All bytes."""
        return self._reads.promised(self.place, "image.read", self._read)

    def save(self, path: str | os.PathLike[str], *, keep_time: bool = False, overwrite: bool = False) -> Coroutine[Any, Any, None]:
        """Writes the image to a file, which appears only when it is whole and on the disk. `keep_time` gives it the sender's time.

        A file with other bytes at that path is kept under another name, unless `overwrite` is set.
        """
        return self._reads.promised(self.place, "image.save", partial(self._save, path, keep_time, overwrite))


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
        self._runtime = OnLoop()
        self._door = Door(self._runtime, addresses, token, key_file, patience)
        self._uploader = Uploader(self._door)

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
        await _calls.register(self._door, name)

    async def register_pool(self, name: str, **rules: int | bool) -> None:
        """Makes a new name a pool, whose images are shared by workers. `rules` are those of `PUT /v1/pools/NAME`."""
        await _calls.register_pool(self._door, name, rules)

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
    ) -> int:
        """As `Heliograph.work`. `handle` runs on this event loop, and is cancelled if it hangs.

        Cancelling this call gives its image back, and costs no attempt.
        """
        handler = TaskHandler(handle, self._door.patience)
        image_of = partial(AsyncImage, self)
        with self._runtime.lasting(f"the worker of {name}"):
            return await _work.work(
                self._door, image_of, name, handler, result_to=result_to, sender=sender, forever=forever, worker=worker, stop=stop
            )

    async def send(
        self,
        image: AsyncSource,
        *,
        sender: str,
        to: str | Iterable[str],
        name: str | None = None,
        key: str | None = None,
        path: str | os.PathLike[str] | None = None,
        modified: datetime | float | None = None,
        content_type: str | None = None,
        labels: Mapping[str, str] | None = None,
    ) -> Receipt:
        """As `Heliograph.send`. It also takes an async file, such as FastAPI's `UploadFile`, and an async iterable of bytes.

        If this call is cancelled, the image may still arrive.
        """
        parcel = _calls.Parcel(sender, to, name, key, path, modified, content_type, labels)
        async with _gathered(self._runtime, image) as source:
            return await _calls.send(self._runtime, self._uploader, source, parcel)

    async def waiting(self, name: str, after: AsyncImage | None = None, *, labels: Mapping[str, str] | None = None) -> list[AsyncImage]:
        """The first images that wait for a receiver, or those that follow an image. They stay.

        With `labels`, only images that have all of them. The list is empty only if no such image waits.
        """
        return await _calls.waiting(self._door, partial(AsyncImage, self), name, after, labels)

    async def acknowledge(self, image: AsyncImage) -> None:
        """Says that this image and all before it were received. The cluster deletes them."""
        await _calls.acknowledge(self._door, image)

    async def receive(self, name: str, handle: Callable[[AsyncImage], object], *, forever: bool = True, stop: Stop | None = None) -> int:
        """As `Heliograph.receive`. `handle` runs on this event loop. Cancelling this call leaves its image in the inbox."""
        handler = TaskHandler(handle, self._door.patience)
        with self._runtime.lasting(f"the receiver of {name}"):
            return await Receiver(self._door, partial(AsyncImage, self), name, forever, stop).run(handler)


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
                raise HeliographError(413, f"the stream has over {IMAGE_BYTES_MAX} bytes, which no cluster takes: send a smaller picture")
        yield await runtime.offload(lambda: Picture(copy))


async def _pieces_of(file: Any) -> AsyncIterator[bytes]:
    if hasattr(file, "seek") and inspect.isawaitable(seeking := file.seek(0)):
        await seeking
    while (piece := await file.read(PIECE_BYTES)) != b"":
        yield piece
