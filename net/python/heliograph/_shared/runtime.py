"""All that differs between the blocking client and the one for asyncio: how to wait, and how to reach a gateway.

Every decision is written once, as a coroutine that waits only through a `Runtime`. The blocking runtime never suspends a
coroutine, so it needs no event loop.
"""

from __future__ import annotations

import contextlib
import socket
import ssl
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Mapping
from email.message import Message
from typing import Any, NamedTuple, Protocol, TypeVar

T = TypeVar("T")

#: So many bytes in memory are copied and checked sooner than another thread wakes.
LIGHT_BYTES_MAX = 64 << 10

#: How often a request that waits for its gateway calls `check_silence`.
TICK_SECONDS = 0.1

#: Called once a stream is connected. It gets a function that wakes a thread which reads the stream.
OnStream = Callable[[Callable[[], None]], None]


class SilentError(OSError):
    """A gateway answers no probe, while another one does; or it is not ready, while another one is."""


class Body(NamedTuple):
    """The body of a request."""

    length: int
    pieces: Callable[[], Iterable[bytes]]  # called anew for each connection that may carry them
    is_light: bool = True  # no disk is read for them


class Origin(NamedTuple):
    """A server."""

    host: str
    port: int
    is_secure: bool
    ip: str | None = None  # is dialled in place of a host name


class Request(NamedTuple):
    """One attempt. A stream gets a connection of its own."""

    origin: Origin
    method: str
    target: str
    headers: Mapping[str, str]
    body: Body | None
    silence_seconds: float
    on_stream: OnStream | None
    on_quiet: Callable[[float], None] | None = None  # called with the time when a byte last moved; may raise `SilentError`

    def check_silence(self, since: float, seconds_max: float) -> None:
        """Raises if a wait, in which no byte has moved since then, should end."""
        if time.monotonic() - since >= seconds_max:
            raise socket.timeout("timed out")
        if self.on_quiet:
            self.on_quiet(since)


class Response(Protocol):
    """A response whose status and headers have arrived."""

    status: int
    headers: Message

    async def piece(self, bytes_max: int, silence_seconds: float) -> bytes:
        """The bytes that have arrived; none at the end."""

    def close(self) -> None:
        """Keeps the connection for another request if all was sent and read."""


class Wakeup(Protocol):
    """Wakes one waiter, now or when it next waits."""

    def set(self) -> None: ...

    async def wait(self, seconds: float) -> None: ...


class Runtime(Protocol):
    """A broken connection raises `OSError` or `HTTPException`, and a silent one what `Request.check_silence` raises."""

    async def exchange(self, request: Request, context: ssl.SSLContext | None) -> Response: ...

    async def sleep(self, seconds: float) -> None: ...

    async def offload(self, call: Callable[[], T], is_light: bool = False) -> T:
        """Calls what reads, writes or checks an image."""

    async def load_keys(self, call: Callable[[], T]) -> T:
        """Calls what reads keys or certificates. It never waits behind images, since renewals of leases need it."""

    async def shielded(self, cleanup: Coroutine[Any, Any, None]) -> None:
        """Runs a short cleanup to its end, even if the caller is cancelled again."""

    def spawn(self, job: Coroutine[Any, Any, None], name: str) -> Callable[[], object]:
        """Runs a job in the background. Returns a function that cancels it, unless it is a thread, which must end by itself."""

    def wakeup(self) -> Wakeup: ...

    def transfer(self) -> contextlib.AbstractAsyncContextManager[object]:
        """A permit to send or fetch one image."""


@contextlib.asynccontextmanager
async def entered(runtime: Runtime, manager: contextlib.AbstractContextManager[T], is_light: bool = False) -> AsyncIterator[T]:
    """Enters and leaves a context that uses the disk. It is not told of exceptions."""
    stack = contextlib.ExitStack()
    try:
        yield await runtime.offload(lambda: stack.enter_context(manager), is_light)
    finally:
        await runtime.offload(stack.close, is_light)
