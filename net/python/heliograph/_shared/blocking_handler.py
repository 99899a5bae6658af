"""Runs a user's function on the caller's thread."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import sys
import threading
import traceback
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, final

from .forgotten_awaits import ON_FORGOTTEN, watch_for_forgotten_awaits
from .handler import Call, OnYield, cancelled, checked_function, frames_of, wait_for_tasks
from .log import Frames

_OWN_LOOP = "run your own event loop in another thread, and return `asyncio.run_coroutine_threadsafe(handle(image), loop)`"


@final
class BlockingHandler:
    """A `Handler`, from entering to leaving. Its coroutines share one event loop, so they can keep connections."""

    def __init__(self, handle: Callable[[Any], object], patience: float) -> None:
        self._handle = checked_function(handle)
        self._patience = patience
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread = ThreadPoolExecutor(1, "heliograph-handler")  # starts only if the caller's thread has a running loop
        self._caller = threading.get_ident()
        self._call: Call | None = None
        self._awaited: asyncio.Future[Any] | concurrent.futures.Future[Any] | None = None
        self._is_cancelled = False
        self._unseen: BaseException | None = None  # of a task or future that nobody awaited
        watch_for_forgotten_awaits()

    def __enter__(self) -> BlockingHandler:
        return self

    def __exit__(self, *_: object) -> None:
        with self._thread:
            if self._loop:
                with contextlib.closing(self._loop):
                    self._run_on(self._loop, _shut_down())

    async def run(self, image: object, on_yield: OnYield | None = None) -> object:
        self._call = _BlockingCall(self, on_yield)
        self._unseen = None
        self._is_cancelled = False
        forgotten: list[BaseException] = []
        outer = ON_FORGOTTEN.get()
        ON_FORGOTTEN.set(forgotten.append)
        try:
            value = await self._call.finish(self._handle(image))
            if forgotten:
                raise forgotten[0]
            if self._is_cancelled:
                raise asyncio.CancelledError
            if self._unseen:
                raise RuntimeError(f"a task that the function did not await has failed: {self._unseen!r}") from self._unseen
            return value
        except asyncio.CancelledError as error:
            raise cancelled(error) from error
        finally:
            ON_FORGOTTEN.set(outer)
            self._awaited = None
            # What a failed attempt leaves must not fail the next image.
            if self._loop and asyncio.all_tasks(self._loop):
                self._run_on(self._loop, _cancel_other_tasks())

    def frames(self) -> Frames:
        awaited = self._awaited
        if isinstance(awaited, asyncio.Task) and not awaited.done() and not getattr(awaited.get_coro(), "cr_running", False):
            return frames_of(awaited.get_coro())
        frame = sys._current_frames().get(self._caller)
        return reversed(list(traceback.walk_stack(frame))) if frame else ()

    def abort(self) -> None:
        awaited = self._awaited
        if isinstance(awaited, concurrent.futures.Future):
            awaited.cancel()
        elif awaited and not awaited.done():
            # What it returns after catching the cancellation is no result.
            self._is_cancelled = True
            awaited.get_loop().call_soon_threadsafe(awaited.cancel)
        if self._call:
            self._call.kill_process()

    def abandoned(self) -> int:
        return 0

    def wait_for(self, awaitable: Awaitable[object]) -> object:
        if asyncio.isfuture(awaitable):
            self._awaited = awaitable
            return awaitable.result() if awaitable.done() else self._run_on(awaitable.get_loop(), awaitable)
        self._loop = self._loop or self._new_loop()
        return self._run_on(self._loop, self._with_tasks(awaitable))

    def result_of(self, future: Any) -> object:
        if isinstance(future, concurrent.futures.Future):
            self._awaited = future
        return future.result()

    def _new_loop(self) -> asyncio.AbstractEventLoop:
        def on_error(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
            if "future" in context:
                self._unseen = context.get("exception")
            loop.default_exception_handler(context)

        loop = asyncio.new_event_loop()
        loop.set_exception_handler(on_error)
        return loop

    async def _with_tasks(self, awaitable: Awaitable[object]) -> object:
        """Also waits for the tasks that it starts: the loop stands still between images."""
        self._awaited = asyncio.current_task()
        value = await awaitable
        await wait_for_tasks(_other_tasks, self._patience, f"await them, or {_OWN_LOOP}")
        return value

    def _run_on(self, loop: asyncio.AbstractEventLoop, awaitable: Awaitable[object]) -> object:
        blocked = None
        with contextlib.suppress(RuntimeError):
            blocked = asyncio.get_running_loop()
        if loop is blocked:
            raise TypeError(f"the function returned a task of the event loop that this call blocks: {_OWN_LOOP}")
        if loop.is_running():
            return asyncio.run_coroutine_threadsafe(asyncio.wait_for(awaitable, None), loop).result()
        if not blocked:
            return loop.run_until_complete(awaitable)
        # One thread cannot run two loops, and that of a notebook always has one.
        task = asyncio.ensure_future(awaitable, loop=loop)
        running = self._thread.submit(loop.run_until_complete, task)
        try:
            return running.result()
        finally:
            # Ctrl-C reaches only this thread.
            loop.call_soon_threadsafe(task.cancel)
            running.exception()


class _BlockingCall(Call):
    def __init__(self, handler: BlockingHandler, on_yield: OnYield | None) -> None:
        super().__init__(on_yield)
        self._handler = handler

    async def wait_for(self, awaitable: Awaitable[object]) -> object:
        return self._handler.wait_for(awaitable)

    async def result_of(self, future: Any) -> object:
        return self._handler.result_of(future)

    async def block_on(self, wait: Callable[[], object]) -> object:
        return wait()


def _other_tasks() -> set[asyncio.Task[Any]]:
    return asyncio.all_tasks() - {asyncio.current_task()}


async def _cancel_other_tasks() -> None:
    tasks = _other_tasks()
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def _shut_down() -> None:
    await asyncio.get_running_loop().shutdown_asyncgens()
    await asyncio.get_running_loop().shutdown_default_executor()
