"""Runs a user's function to completion, including any work that it leaves pending.

Only what it returns tells whether work is left: a decorator, a lambda or `partial` hides what kind of function it is.
"""

from __future__ import annotations

import abc
import asyncio
import contextlib
import functools
import inspect
import subprocess
import threading
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator
from multiprocessing.pool import AsyncResult
from multiprocessing.process import BaseProcess
from types import CoroutineType
from typing import Any, Protocol

from .log import Frames

#: These come from outside a function, and are not its failures.
INTERRUPTS = (KeyboardInterrupt, asyncio.CancelledError)

OnYield = Callable[[object], None]


class Handler(Protocol):
    """A user's function, for one image at a time."""

    async def run(self, image: object, on_yield: OnYield | None = None) -> object:
        """The function's final value. `on_yield` gets what it yields, except None."""

    def frames(self) -> Frames:
        """Where the running function is."""

    def abort(self) -> None:
        """Makes `run` fail, if the running function can be ended or left behind."""

    def abandoned(self) -> int:
        """How many calls were left behind, and still run."""


class Call(abc.ABC):
    """Finishes what one call of the function has returned. Each client waits in its own way."""

    def __init__(self, on_yield: OnYield | None) -> None:
        self._on_yield = on_yield
        self._started: object = None  # the thread or process that is waited for

    @abc.abstractmethod
    async def wait_for(self, awaitable: Awaitable[object]) -> object: ...

    @abc.abstractmethod
    async def result_of(self, future: Any) -> object: ...

    @abc.abstractmethod
    async def block_on(self, wait: Callable[[], object]) -> object: ...

    def kill_process(self) -> None:
        if isinstance(self._started, (BaseProcess, subprocess.Popen, asyncio.subprocess.Process)):
            # It may have ended, and been closed.
            with contextlib.suppress(OSError, ValueError):
                self._started.kill()

    async def finish(self, value: object) -> object:
        # What a handler returns is run to its end: also an async generator or a `map`, and each member of a list,
        # tuple, set or dict. A future's exception and a process's exit code count as failures of the handler.
        value = await self._finish_one(value)
        if isinstance(value, (list, tuple, set, dict)):
            for member in list(value.values() if isinstance(value, dict) else value):
                await self._finish_one(member)
        return value

    async def _finish_one(self, value: Any) -> object:
        # The usual values come first, since asking an abstract class about an instance is slow.
        while value is not None and type(value) is not bytes:
            if type(value) is CoroutineType or asyncio.isfuture(value):
                value = await self.wait_for(value)
            elif callable(getattr(type(value), "done", None)) and callable(getattr(type(value), "result", None)):
                value = await self.result_of(value)
            elif inspect.isawaitable(value):
                value = await self.wait_for(value)
            elif isinstance(value, AsyncGenerator):
                value = self._drain_async(value)
            elif isinstance(value, Generator):
                value = await self._drain(value)
            elif isinstance(value, (map, filter)):
                value = await self._drain(item for item in value)
            elif isinstance(value, AsyncResult):
                value = await self.block_on(value.get)
            elif isinstance(value, (threading.Thread, BaseProcess, subprocess.Popen)):
                self._started = value
                return await self.block_on(functools.partial(_join, value))
            elif isinstance(value, asyncio.subprocess.Process):
                self._started = value
                value = _join_async(value)
            elif isinstance(value, subprocess.CompletedProcess):
                value.check_returncode()
                break
            else:
                break
        return value

    async def _drain(self, generator: Generator[object, None, object]) -> object:
        with contextlib.closing(generator):
            while True:
                try:
                    item = next(generator)
                except StopIteration as end:
                    return end.value
                await self._take(item)

    async def _drain_async(self, generator: AsyncGenerator[object, object]) -> None:
        try:
            async for item in generator:
                await self._take(await item if inspect.isawaitable(item) else item)
        finally:
            await generator.aclose()

    async def _take(self, item: object) -> None:
        item = await self.finish(item)
        if item is not None and self._on_yield:
            self._on_yield(item)


def checked_function(handle: Callable[[Any], object]) -> Callable[[Any], object]:
    if not callable(handle):
        raise TypeError(f"expected a function that takes an image, not {type(handle).__name__}")
    return handle


def cancelled(error: asyncio.CancelledError) -> RuntimeError:
    """The failure of a function that was cancelled while its caller was not."""
    return RuntimeError("the function was cancelled before its end (CancelledError)").with_traceback(error.__traceback__)


async def wait_for_tasks(left: Callable[[], set[asyncio.Task[Any]]], patience: float, remedy: str) -> None:
    """Waits for the tasks that a function has left. Their failures are its own."""
    until = time.monotonic() + patience
    while tasks := left():
        done, _ = await asyncio.wait(tasks, timeout=until - time.monotonic(), return_when=asyncio.FIRST_COMPLETED)
        for task in done:
            if not task.cancelled():
                task.result()
        if left() and time.monotonic() >= until:
            raise RuntimeError(f"the function left tasks running, so its image stays: {remedy}")


def frames_of(coroutine: Any) -> Frames:
    """Where a coroutine waits."""
    while frame := getattr(coroutine, "cr_frame", None):
        yield frame, frame.f_lineno
        coroutine = coroutine.cr_await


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
    _check_code(code)


async def _join_async(process: asyncio.subprocess.Process) -> None:
    if process.stdin:
        process.stdin.close()
    await process.communicate()
    _check_code(process.returncode)


def _check_code(code: int | None) -> None:
    if code:
        raise RuntimeError(f"the process that the function returned ended with code {code}")
