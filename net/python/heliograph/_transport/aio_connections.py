"""One request through aiohttp, which reads an early refusal while it still sends the body."""

from __future__ import annotations

import asyncio
import contextlib
import math
import socket
import ssl
import time
from collections.abc import AsyncIterator, Iterator
from email.message import Message
from typing import Any, cast

from .._shared.runtime import TICK_SECONDS, Body, Request, Response, Runtime

try:
    import aiohttp  # type: ignore[import-not-found, unused-ignore]
    import yarl  # type: ignore[import-not-found, unused-ignore]
except ImportError as missing:
    raise ImportError("the client for asyncio needs aiohttp: install this module with its extra, as heliograph[asyncio]") from missing

#: A body is written in slices, so that a slow line shows its progress.
_SLICE_BYTES = 128 << 10
_READ_BUFFER_BYTES = 512 << 10


class Sessions:
    """The connections of one client."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._is_closed = False
        # By host, and by whether it is for streams. aiohttp would reuse a connection that was verified for another name.
        self._sessions: dict[tuple[str, bool], aiohttp.ClientSession] = {}

    async def close(self) -> None:
        self._is_closed = True
        for session in list(self._sessions.values()):
            await session.close()

    async def exchange(self, request: Request, context: ssl.SSLContext | None) -> Response:
        """aiohttp has no timeout for a body that stalls, so the silence is measured here."""
        upload = _Upload(self._runtime)
        asking = asyncio.create_task(self._ask(request, context, upload))
        try:
            await asyncio.wait([asking], timeout=TICK_SECONDS)
            while not asking.done():
                request.check_silence(upload.moved_at, request.silence_seconds)
                await asyncio.wait([asking], timeout=TICK_SECONDS)
            if upload.failure:
                raise upload.failure
            return asking.result()
        except BaseException:
            asking.cancel()
            asking.add_done_callback(_discard)
            raise

    async def _ask(self, request: Request, context: ssl.SSLContext | None, upload: _Upload) -> Response:
        host, port, is_secure, ip = request.origin
        if self._is_closed:
            raise RuntimeError("this client is closed")
        is_stream = request.on_stream is not None
        if (host, is_stream) not in self._sessions:
            self._sessions[host, is_stream] = _session(is_stream)
        origin = yarl.URL.build(scheme="https" if is_secure else "http", host=ip or host, port=port)
        with _as_os_errors():
            response = await self._sessions[host, is_stream].request(
                request.method,
                yarl.URL(f"{origin}{request.target}", encoded=True),
                headers=request.headers,
                data=upload.slices(request.body) if request.body else None,
                ssl=context or True,
                server_hostname=host.rstrip(".") if is_secure and ip else None,
                allow_redirects=False,
                trace_request_ctx={"on_stream": request.on_stream},
            )
        return _Response(request, response)


class _Upload:
    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self.moved_at = time.monotonic()  # infinite while it is the disk that is waited for
        self.failure: Exception | None = None  # aiohttp would report it as a broken connection

    async def slices(self, body: Body) -> AsyncIterator[memoryview]:
        pieces = iter(body.pieces())
        left = body.length
        while left:
            self.moved_at = math.inf
            try:
                piece = await self._runtime.offload(lambda: next(pieces), body.is_light)
            except Exception as failure:
                self.failure = failure
                raise
            left -= len(piece)
            for start in range(0, len(piece), _SLICE_BYTES):
                self.moved_at = time.monotonic()
                yield memoryview(piece)[start : start + _SLICE_BYTES]


class _Response:
    def __init__(self, request: Request, response: aiohttp.ClientResponse) -> None:
        self._request = request
        self._response = response
        self.status: int = response.status
        self.headers = Message()
        for name, value in response.raw_headers:
            self.headers.set_raw(name.decode("latin-1"), value.decode("latin-1"))

    async def piece(self, bytes_max: int, silence_seconds: float) -> bytes:
        content = self._response.content
        if failure := content.exception():
            # aiohttp withholds what came before the break. On a line that breaks often, a download would get nowhere.
            content.set_exception(cast(Any, None))
            rest = bytes(content.read_nowait(bytes_max))
            content.set_exception(failure)
            if rest:
                return rest
        loop = asyncio.get_running_loop()
        since = time.monotonic()
        timer: asyncio.TimerHandle

        def on_tick() -> None:
            nonlocal timer
            try:
                self._request.check_silence(since, silence_seconds)
                timer = loop.call_later(TICK_SECONDS, on_tick)
            except OSError as silence:
                content.set_exception(silence)

        timer = loop.call_later(TICK_SECONDS, on_tick)
        try:
            with _as_os_errors():
                return bytes(await content.read(bytes_max))
        finally:
            timer.cancel()

    def close(self) -> None:
        self._response.release()


class _Socket(socket.socket):
    """Leaves it to reading to notice a closed connection. After a failed write, asyncio would drop the refusal that has arrived."""

    def send(self, data: Any, *more: Any) -> int:
        try:
            return super().send(data, *more)
        except ConnectionError:
            return len(data)

    def sendmsg(self, buffers: Any, *more: Any) -> int:
        buffers = list(buffers)
        try:
            return super().sendmsg(buffers, *more)
        except ConnectionError:
            return sum(map(len, buffers))


def _session(is_stream: bool) -> aiohttp.ClientSession:
    tracing = aiohttp.TraceConfig()
    tracing.on_connection_create_end.append(_on_stream)
    return aiohttp.ClientSession(
        # With a limit, renewals of leases would wait behind images.
        connector=aiohttp.TCPConnector(limit=0, force_close=is_stream, socket_factory=lambda address: _Socket(*address[:3])),
        timeout=aiohttp.ClientTimeout(),
        cookie_jar=aiohttp.DummyCookieJar(),
        skip_auto_headers=["Content-Type"],
        auto_decompress=False,
        read_bufsize=_READ_BUFFER_BYTES,
        trace_configs=[tracing] if is_stream else [],
    )


async def _on_stream(_session: object, tracing: Any, _event: object) -> None:
    # A task needs no waking: it is cancelled.
    tracing.trace_request_ctx["on_stream"](lambda: None)


def _discard(asking: asyncio.Task[Response]) -> None:
    if not asking.cancelled() and not asking.exception():
        asking.result().close()


@contextlib.contextmanager
def _as_os_errors() -> Iterator[None]:
    try:
        yield
    except aiohttp.ClientConnectorCertificateError as error:
        raise error.certificate_error from None
    except aiohttp.ClientConnectorError as error:
        raise error.os_error from None
    except (aiohttp.ClientError, aiohttp.http.HttpProcessingError) as error:
        # Without its cause, which holds the request's headers with the token.
        raise ConnectionError(str(error)) from None
