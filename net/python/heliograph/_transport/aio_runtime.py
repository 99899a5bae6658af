"""The runtime of the client for asyncio. A few threads serve disks and checksums; nothing else leaves the event loop."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
import time
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from .._shared.log import LOG, summary_of
from .._shared.runtime import Request, Response, T, Wakeup
from .aio_connections import Sessions

#: Further images wait, so that `gather` over a large folder does not use up the descriptors.
_TRANSFERS_MAX = 64
# Disks and checksums use these threads, so that they do not block the event loop.
_DISK_THREADS = 8
#: How long a cancelled call waits for its cleanup.
_CLEANUP_SECONDS = 10.0


class OnLoop:
    """A `Runtime`. It belongs to one event loop, from its first use until it is closed."""

    def __init__(self) -> None:
        self.is_closed = False
        # Hung functions of the user may fill the loop's own executor.
        self._disks = ThreadPoolExecutor(_DISK_THREADS, "heliograph-disk")
        self._keys = ThreadPoolExecutor(1, "heliograph-keys")
        self._opened: _Opened | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._lasting: dict[asyncio.Future[None], asyncio.Task[Any]] = {}  # the end of each call, and its caller

    @contextlib.contextmanager
    def lasting(self, who: str) -> Iterator[None]:
        """Surrounds a call that `close` cancels, and that needs the connections to take its leave."""
        end = self._open().loop.create_future()
        caller = asyncio.current_task()
        assert caller
        self._lasting[end] = caller
        try:
            yield
        except Exception as error:
            # A web app awaits such a task only when it shuts down.
            LOG.error("%s has ended: %s", who, summary_of(error))
            raise
        finally:
            del self._lasting[end]
            end.set_result(None)

    async def close(self) -> None:
        for task in self._lasting.values():
            task.cancel()
        # A worker needs its tasks to commit the results that it has.
        if self._lasting:
            await asyncio.wait(list(self._lasting))
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(list(self._tasks))
        opened = self._opened
        self._opened = None
        self.is_closed = True
        if opened:
            await opened.sessions.close()

    async def exchange(self, request: Request, context: ssl.SSLContext | None) -> Response:
        return await self._open().sessions.exchange(request, context)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def offload(self, call: Callable[[], T], is_light: bool = False) -> T:
        # A thread cannot be cancelled, and its file must not be closed under it.
        return call() if is_light else await _to_its_end(asyncio.wrap_future(self._disks.submit(call)))

    async def load_keys(self, call: Callable[[], T]) -> T:
        return await asyncio.wrap_future(self._keys.submit(call))

    async def shielded(self, cleanup: Coroutine[Any, Any, None]) -> None:
        await _to_its_end(asyncio.create_task(cleanup))

    def spawn(self, job: Coroutine[Any, Any, None], name: str) -> Callable[[], object]:
        task = asyncio.create_task(job, name=name)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task.cancel

    def wakeup(self) -> Wakeup:
        return _Wakeup()

    def transfer(self) -> contextlib.AbstractAsyncContextManager[object]:
        return self._open().transfers

    def _open(self) -> _Opened:
        if self.is_closed:
            raise RuntimeError("this client is closed: use it and its images inside its `async with`")
        self._opened = self._opened or _Opened(self)
        if self._opened.loop is not asyncio.get_running_loop():
            raise RuntimeError("this client is open on another event loop: give each loop a client of its own")
        return self._opened


class _Opened:
    """What can only be made on a running loop."""

    def __init__(self, runtime: OnLoop) -> None:
        self.loop = asyncio.get_running_loop()
        self.sessions = Sessions(runtime)
        self.transfers = asyncio.Semaphore(_TRANSFERS_MAX)


class _Wakeup:
    def __init__(self) -> None:
        self._event = asyncio.Event()

    def set(self) -> None:
        self._event.set()

    async def wait(self, seconds: float) -> None:
        # Before Python 3.12, `wait_for` can swallow a cancellation.
        timer = asyncio.get_running_loop().call_later(seconds, self.set)
        try:
            await self._event.wait()
        finally:
            timer.cancel()
            self._event.clear()


async def _to_its_end(future: asyncio.Future[T]) -> T:
    """A cancellation takes effect once the future is done."""
    try:
        return await asyncio.shield(future)
    except asyncio.CancelledError:
        until = time.monotonic() + _CLEANUP_SECONDS
        while not future.done() and time.monotonic() < until:
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.wait([future], timeout=until - time.monotonic())
        if not future.cancel() and not future.cancelled():
            future.exception()
        raise
