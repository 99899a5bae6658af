"""Runs a user's function on the caller's event loop, in a task of its own, which can be cancelled when it hangs."""

from __future__ import annotations

import asyncio
import concurrent.futures
from collections.abc import Awaitable, Callable
from typing import Any, final

from .forgotten_awaits import ON_FORGOTTEN, watch_for_forgotten_awaits
from .handler import Call, OnYield, cancelled, checked_function, frames_of, wait_for_tasks
from .log import Frames

#: How long an interrupted call waits for its function to clean up.
_CLEANUP_SECONDS = 2.0


@final
class TaskHandler:
    """The `Handler` of the asyncio client."""

    def __init__(self, handle: Callable[[Any], object], patience: float) -> None:
        self._handle = checked_function(handle)
        self._patience = patience
        self._tasks: set[asyncio.Task[None]] = set()
        watch_for_forgotten_awaits()

    async def run(self, image: object, on_yield: OnYield | None = None) -> object:
        call = self._call = _TaskCall(image, on_yield, self._patience)
        ended = self._ended = asyncio.Event()
        task = self._task = asyncio.create_task(call.run(self._handle), name="heliograph-handler")
        self._tasks.add(task)

        def on_done(_: object) -> None:
            self._tasks.discard(task)
            ended.set()

        task.add_done_callback(on_done)
        try:
            await ended.wait()
        except asyncio.CancelledError:
            task.cancel()
            await asyncio.wait([task], timeout=_CLEANUP_SECONDS)
            raise
        return call.take_value()

    def frames(self) -> Frames:
        return frames_of(self._task.get_coro())

    def abort(self) -> None:
        if self._task.cancel():
            self._call.fail(cancelled(asyncio.CancelledError()))
            self._call.kill_process()
            self._ended.set()

    def abandoned(self) -> int:
        return len(self._tasks)


class _TaskCall(Call):
    def __init__(self, image: object, on_yield: OnYield | None, patience: float) -> None:
        super().__init__(on_yield)
        self._image = image
        self._handed = [image, *image] if isinstance(image, list) else [image]
        self._patience = patience
        self._values: list[object] = []  # one, once the function has succeeded
        self._error: BaseException | None = None

    async def run(self, handle: Callable[[Any], object]) -> None:
        ON_FORGOTTEN.set(self.fail)
        earlier = asyncio.all_tasks()

        def own_tasks() -> set[asyncio.Task[Any]]:
            # The loop has the tasks of the whole program. Those that were handed the image are this function's.
            return {task for task in asyncio.all_tasks() - earlier if _holds(task, self._handed)}

        try:
            value = await self.finish(handle(self._image))
            await wait_for_tasks(own_tasks, self._patience, "await them")
            self._values.append(value)
        except BaseException as error:
            # Raised in a task, `SystemExit` would stop the loop before the cluster is told.
            self.fail(cancelled(error) if isinstance(error, asyncio.CancelledError) else error)
            for task in own_tasks():
                task.cancel()

    def fail(self, error: BaseException) -> None:
        if self._error is None:
            self._error = error

    def take_value(self) -> object:
        if self._error is not None:
            raise self._error
        if not self._values:
            raise cancelled(asyncio.CancelledError())
        return self._values.pop()

    async def wait_for(self, awaitable: Awaitable[object]) -> object:
        return await awaitable

    async def result_of(self, future: Any) -> object:
        if isinstance(future, concurrent.futures.Future):
            return await asyncio.wrap_future(future)
        return await self.block_on(future.result)

    async def block_on(self, wait: Callable[[], object]) -> object:
        return await asyncio.to_thread(wait)


def _holds(task: asyncio.Task[Any], images: list[object]) -> bool:
    return any(value is image for frame, _ in frames_of(task.get_coro()) for value in frame.f_locals.values() for image in images)
