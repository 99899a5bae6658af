"""Runs a user's function to its real end.

Only what it returns tells whether work is left: a decorator, a lambda or `partial` hides what kind of function it is.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import subprocess
import threading
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.pool import AsyncResult
from multiprocessing.process import BaseProcess
from typing import Any, final

_OWN_LOOP = "run your own event loop in another thread, and return `asyncio.run_coroutine_threadsafe(handle(image), loop)`"


@final
class Handler:
    """A user's function, from entering to leaving. Its coroutines share one event loop, so they can keep connections."""

    def __init__(self, handle: Callable[[Any], object], patience: float) -> None:
        if not callable(handle):
            raise TypeError(f"expected a function that takes an image, not {type(handle).__name__}")
        self._handle = handle
        self._patience = patience
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread = ThreadPoolExecutor(1, "heliograph-handler")  # starts only if the caller's thread has a running loop
        self._on_yield: Callable[[object], None] | None = None
        self._unseen: BaseException | None = None  # of a task or future that nobody awaited

    def __enter__(self) -> Handler:
        return self

    def __exit__(self, *_: object) -> None:
        with self._thread:
            if self._loop:
                with contextlib.closing(self._loop):
                    self._run_on(self._loop, _shut_down())

    def run(self, image: object, on_yield: Callable[[object], None] | None = None) -> object:
        """The function's final value. `on_yield` gets what it yields, except None."""
        self._on_yield = on_yield
        self._unseen = None
        try:
            value = self._finish(self._handle(image))
            if self._unseen:
                raise RuntimeError(f"a task that the function did not await has failed: {self._unseen!r}") from self._unseen
            return value
        except asyncio.CancelledError as error:
            raise RuntimeError("the function was cancelled before its end") from error
        finally:
            # What a failed attempt leaves must not fail the next image.
            if self._loop and asyncio.all_tasks(self._loop):
                self._run_on(self._loop, _cancel_other_tasks())

    def _new_loop(self) -> asyncio.AbstractEventLoop:
        def on_error(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
            if "future" in context:
                self._unseen = context.get("exception")
            loop.default_exception_handler(context)

        loop = asyncio.new_event_loop()
        loop.set_exception_handler(on_error)
        return loop

    def _finish(self, value: object) -> object:
        value = self._finish_one(value)
        if isinstance(value, (list, tuple, set, dict)):
            for member in list(value.values() if isinstance(value, dict) else value):
                self._finish_one(member)
        return value

    def _finish_one(self, value: Any) -> object:
        while value is not None:
            if asyncio.isfuture(value):
                value = value.result() if value.done() else self._run_on(value.get_loop(), value)
            elif callable(getattr(type(value), "done", None)) and callable(getattr(type(value), "result", None)):
                value = value.result()
            elif inspect.isawaitable(value):
                self._loop = self._loop or self._new_loop()
                value = self._run_on(self._loop, self._with_tasks(value))
            elif isinstance(value, AsyncGenerator):
                value = self._drain_async(value)
            elif isinstance(value, Generator):
                value = self._drain(value)
            elif isinstance(value, (map, filter)):
                value = self._drain(item for item in value)
            elif isinstance(value, AsyncResult):
                value = value.get()
            elif isinstance(value, (threading.Thread, BaseProcess, subprocess.Popen)):
                _join(value)
                return None
            elif isinstance(value, subprocess.CompletedProcess):
                value.check_returncode()
                break
            else:
                break
        return value

    def _drain(self, generator: Generator[object, None, object]) -> object:
        with contextlib.closing(generator):
            while True:
                try:
                    item = next(generator)
                except StopIteration as end:
                    return end.value
                self._take(item)

    async def _drain_async(self, generator: AsyncGenerator[object, object]) -> None:
        try:
            async for item in generator:
                self._take(await item if inspect.isawaitable(item) else item)
        finally:
            await generator.aclose()

    def _take(self, item: object) -> None:
        item = self._finish(item)
        if item is not None and self._on_yield:
            self._on_yield(item)

    async def _with_tasks(self, awaitable: Awaitable[object]) -> object:
        """Also waits for the tasks that it starts: the loop stands still between images."""
        value = await awaitable
        until = time.monotonic() + self._patience
        while tasks := _other_tasks():
            done, _ = await asyncio.wait(tasks, timeout=until - time.monotonic(), return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                if not task.cancelled():
                    task.result()
            if _other_tasks() and time.monotonic() >= until:
                raise RuntimeError(f"the function left tasks running, so its image stays: await them, or {_OWN_LOOP}")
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


def is_uncalled(value: object) -> bool:
    """Whether this is code that waits to be called or entered."""
    is_context = isinstance(getattr(value, "gen", None), (Generator, AsyncGenerator))  # as `contextmanager` makes it
    return is_context or inspect.isroutine(value) or isinstance(value, functools.partial)


def _join(started: threading.Thread | BaseProcess | subprocess.Popen[Any]) -> None:
    if isinstance(started, subprocess.Popen):
        if started.stdin:
            started.stdin.close()
            started.stdin = None
        if started.poll() is None:
            started.communicate()  # It could not end with a full pipe.
        code = started.returncode
    else:
        started.join()
        code = getattr(started, "exitcode", 0)
    if code:
        raise RuntimeError(f"the process that the function returned ended with code {code}")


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
