"""The threads or tasks that serve one worker for as long as it runs."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from .._shared.condition import Condition
from .._shared.runtime import Runtime


class Background:
    """A worker's background threads or tasks. The first failure of any ends the worker."""

    def __init__(self, runtime: Runtime) -> None:
        self.changed = Condition(runtime)
        self._runtime = runtime
        self._cancels: dict[str, Callable[[], object]] = {}
        self._is_due: dict[str, Callable[[], object]] = {}  # of those that run
        self._failure: Exception | None = None
        self._has_ended = False

    def serve(self, name: str, is_due: Callable[[], object], step: Callable[[], Awaitable[None]]) -> None:
        """From now on, takes the step whenever it is due. Only the first call with a name starts anything."""
        if name not in self._cancels:
            self._is_due[name] = is_due
            self._cancels[name] = self._runtime.spawn(self._repeat(name, is_due, step), f"heliograph-{name}")
        self.changed.notify()

    async def until(self, is_met: Callable[[], object]) -> None:
        """Lets the worker wait for them. Raises their failure."""
        await self.changed.until(lambda: self._failure or is_met())
        if self._failure:
            raise self._failure

    async def settle(self, seconds: float, *names: str) -> None:
        """Waits until each of these has nothing left to do, or has failed."""
        await self.changed.until(lambda: not any(is_due() for name, is_due in self._is_due.copy().items() if name in names), seconds)

    def end(self) -> None:
        self._has_ended = True
        self.changed.notify()
        for cancel in list(self._cancels.values()):
            cancel()

    async def _repeat(self, name: str, is_due: Callable[[], object], step: Callable[[], Awaitable[None]]) -> None:
        try:
            while True:
                await self.changed.until(lambda: self._has_ended or is_due())
                if self._has_ended:
                    return
                await step()
                self.changed.notify()
        except Exception as failure:
            self._failure = self._failure or failure
        finally:
            del self._is_due[name]
            self.changed.notify()
