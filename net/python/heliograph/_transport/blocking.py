"""The runtime of the blocking client: the caller's thread does the waiting."""

from __future__ import annotations

import contextlib
import ssl
import threading
import time
from collections.abc import Callable, Coroutine
from typing import Any, cast

from .._shared.runtime import Request, Response, T, Wakeup
from .connections import Connections


def run(job: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that waits only through `Blocking`."""
    try:
        job.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    except RuntimeError as error:
        # A user's function may end `receive` with any exception, but Python lets this one through no coroutine.
        if isinstance(error.__cause__, StopIteration) and str(error).startswith("coroutine"):
            raise error.__cause__ from None
        raise
    raise AssertionError("a coroutine of the blocking client was suspended")


class Blocking:
    """The `Runtime` of the blocking client."""

    def __init__(self) -> None:
        self._connections = Connections()

    def __reduce__(self) -> tuple[object, ...]:
        """A copy opens its own connections."""
        return Blocking, ()

    async def exchange(self, request: Request, context: ssl.SSLContext | None) -> Response:
        return self._connections.exchange(request, context)

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def offload(self, call: Callable[[], T], is_light: bool = False) -> T:
        return call()

    async def load_keys(self, call: Callable[[], T]) -> T:
        return call()

    async def shielded(self, cleanup: Coroutine[Any, Any, None]) -> None:
        await cleanup

    def spawn(self, job: Coroutine[Any, Any, None], name: str) -> Callable[[], object]:
        threading.Thread(target=run, args=[job], name=name, daemon=True).start()
        return lambda: None

    def wakeup(self) -> Wakeup:
        return _Wakeup()

    def transfer(self) -> contextlib.AbstractAsyncContextManager[object]:
        # The number of threads is the bound.
        return contextlib.AsyncExitStack()


class _Wakeup:
    def __init__(self) -> None:
        self._event = threading.Event()

    def set(self) -> None:
        self._event.set()

    async def wait(self, seconds: float) -> None:
        if self._event.wait(seconds):
            self._event.clear()
