"""The connections of the blocking client.

`http.client` reads an answer only after it has sent the whole body. But a server that refuses a body answers at once, and may
stop reading or close the connection. So the request is written here, and only the answer is left to `http.client`.
"""

from __future__ import annotations

import contextlib
import http.client
import io
import os
import re
import selectors
import socket
import ssl
import time
from collections.abc import Callable
from email.message import Message
from functools import partial
from itertools import chain
from typing import Any, cast

from .._shared.runtime import TICK_SECONDS, Origin, Request, Response, SilentError, T

#: Connections that are kept for later requests, to each address.
_IDLE_MAX = 64
#: Those to an address that was not used for so long are closed. It may have left its name.
_UNUSED_SECONDS_MAX = 60.0
#: Unlike the default, it needs no descriptor of its own.
_Selector = getattr(selectors, "PollSelector", selectors.SelectSelector)
#: The most that a TLS record carries.
_RECORD_BYTES = 16 << 10
_WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)
#: The head of an answer that needs no thought: a success, and fields of one line each.
_PLAIN_HEAD = re.compile(rb"HTTP/1\.1 (20[01]) ([ -~]*)\r\n((?:[!-9;-~]+: [ -~]*\r\n)+)\r\n")


class Connections:
    """A connection pool. Threads share it: `append` and `pop` of a list are atomic."""

    def __init__(self) -> None:
        self._idle: dict[Origin, list[tuple[int, socket.socket]]] = {}  # each with the process that opened it
        self._used_at: dict[Origin, float] = {}

    def __del__(self) -> None:
        for idle in self._idle.values():
            for _, link in idle:
                link.close()

    def exchange(self, request: Request, context: ssl.SSLContext | None) -> Response:
        fields = (f"{name}: {value}" for name, value in request.headers.items())
        head = "\r\n".join([f"{request.method} {request.target} HTTP/1.1", *fields, "", ""]).encode("latin-1")
        if request.origin not in self._used_at:
            self._close_unused()
        self._used_at[request.origin] = time.monotonic()
        idle = self._idle.setdefault(request.origin, [])
        link = None if request.on_stream else _take(idle)
        while True:
            is_reused = link is not None
            link = link or _dial(request, context)
            try:
                if request.on_stream:
                    # The method of a TLS socket would change what the reading thread is using.
                    request.on_stream(partial(socket.socket.shutdown, link, socket.SHUT_RDWR))
                watched = _Watched(link, request)
                response = _exchange(watched, request, head)
                response.will_close |= request.on_stream is not None
                return _Reading(watched, response, idle)
            except BaseException as error:
                link.close()
                # Servers close connections that were idle for a while.
                is_broken = isinstance(error, (OSError, http.client.HTTPException))
                if not is_reused or not is_broken or isinstance(error, (socket.timeout, TimeoutError, SilentError)):
                    raise
                link = None

    def _close_unused(self) -> None:
        for origin, used_at in self._used_at.copy().items():
            if time.monotonic() - used_at >= _UNUSED_SECONDS_MAX:
                self._used_at.pop(origin, None)
                idle = self._idle.pop(origin, [])
                while link := _take(idle):
                    link.close()


class _Watched(io.RawIOBase):
    """A socket during one request. Its waits check for silence at each tick; a socket's own file is unusable after a timeout."""

    def __init__(self, link: socket.socket, request: Request) -> None:
        self.link = link
        self.silence_seconds = request.silence_seconds
        self._request = request
        self._failure: OSError | None = None  # raised after the bytes that came before it

    def makefile(self, _mode: str) -> io.BufferedReader:
        """All that `http.client` asks of a socket."""
        return io.BufferedReader(self)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        if self._failure:
            raise self._failure
        count = self.complete(lambda: self.link.recv_into(buffer))
        if count and len(buffer) - count > _RECORD_BYTES and isinstance(self.link, ssl.SSLSocket):
            count += self._read_arrived(memoryview(buffer)[count:])
        return count

    def complete(self, call: Callable[[], T]) -> T:
        """Repeats a call of the socket, whose timeout is one tick."""
        since = time.monotonic()
        while True:
            try:
                return call()
            except socket.timeout as error:
                # The kernel has given the connection up.
                if error.errno:
                    raise
            self._request.check_silence(since, self.silence_seconds)

    def wait(self, events: int) -> int:
        """Returns those that have occurred."""
        since = time.monotonic()
        with _Selector() as selector:
            selector.register(self.link, events)
            while not (ready := selector.select(TICK_SECONDS)):
                self._request.check_silence(since, self.silence_seconds)
        return int(ready[0][1])

    def _read_arrived(self, buffer: memoryview) -> int:
        """TLS gives one record for each call. This takes the others that have arrived, and does not wait."""
        count = 0
        self.link.setblocking(False)
        try:
            while count < len(buffer) and (more := self.link.recv_into(buffer[count:])):
                count += more
        except _WOULD_BLOCK:
            pass
        except OSError as failure:
            self._failure = failure
        finally:
            self.link.settimeout(TICK_SECONDS)
        return count


class _Reading:
    """A `Response`."""

    def __init__(self, watched: _Watched, response: http.client.HTTPResponse, idle: list[tuple[int, socket.socket]]) -> None:
        self.status = response.status
        self.headers: Message = response.headers
        self._watched = watched
        self._response = response
        self._idle = idle
        self._has_ended = False

    async def piece(self, bytes_max: int, silence_seconds: float) -> bytes:
        self._watched.silence_seconds = silence_seconds
        piece = self._response.read1(bytes_max)
        self._has_ended = not piece
        return piece

    def close(self) -> None:
        is_read = self._response.length == 0 or (self._response.chunked and self._has_ended)
        self._response.close()
        if is_read and not self._response.will_close and len(self._idle) < _IDLE_MAX:
            self._idle.append((os.getpid(), self._watched.link))
        else:
            self._watched.link.close()


class _Response(http.client.HTTPResponse):
    """Reads a plain head by itself. `http.client` takes a parser for e-mail, which costs a third of the time for an image."""

    def begin(self) -> None:
        head = _PLAIN_HEAD.match(self.fp.peek(1))
        pairs = [line.split(": ", 1) for line in head[3].decode().splitlines()] if head else []
        fields = {name.lower(): value.strip() for name, value in pairs}
        length, keeps = fields.get("content-length", ""), fields.get("connection", "keep-alive") == "keep-alive"
        if not (head and length.isdigit() and keeps and len(fields) == len(pairs) and "transfer-encoding" not in fields):
            return super().begin()
        self.fp.read(head.end())
        self.version, self.status, self.reason = 11, int(head[1]), head[2].decode()
        self.length, self.chunked, self.will_close = int(length), False, False
        self.headers = self.msg = http.client.HTTPMessage()
        for name, value in pairs:
            self.headers.set_raw(name, value.lstrip())
        return None


def _take(idle: list[tuple[int, socket.socket]]) -> socket.socket | None:
    with contextlib.suppress(IndexError):
        while True:
            process, link = idle.pop()
            if process == os.getpid():
                return link
            link.close()
    return None


def _dial(request: Request, context: ssl.SSLContext | None) -> socket.socket:
    link = _connect(request)
    try:
        link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        link.settimeout(TICK_SECONDS)
        if context:
            link = context.wrap_socket(link, server_hostname=request.origin.host, do_handshake_on_connect=False)
            _Watched(link, request).complete(link.do_handshake)
    except BaseException:
        link.close()
        raise
    return link


def _connect(request: Request) -> socket.socket:
    """`socket.create_connection` could not be interrupted."""
    host, port, _, ip = request.origin
    family, kind, protocol, _, address = socket.getaddrinfo(ip or host, port, 0, socket.SOCK_STREAM)[0]
    with contextlib.ExitStack() as closing:
        link = closing.enter_context(socket.socket(family, kind, protocol))
        link.setblocking(False)
        with contextlib.suppress(BlockingIOError, InterruptedError):
            link.connect(address)
        _Watched(link, request).wait(selectors.EVENT_WRITE)
        if code := link.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code))
        closing.pop_all()
        return link


def _exchange(watched: _Watched, request: Request, head: bytes) -> http.client.HTTPResponse:
    """Sends a request, and reads the head of its answer. Each silence is bounded, not the whole."""
    kind = http.client.HTTPResponse if request.method == "HEAD" else _Response
    answer = kind(cast(socket.socket, watched), method=request.method)
    try:
        watched.link.setblocking(False)
        pieces = iter(request.body.pieces() if request.body else ())
        # Together, so that the server wakes once.
        is_sent = all(_send(watched, answer, piece) for piece in chain([head + next(pieces, b"")], pieces))
        watched.link.settimeout(TICK_SECONDS)
        answer.begin()
    except BaseException:
        answer.close()
        raise
    answer.will_close |= not is_sent
    return answer


def _send(watched: _Watched, answer: http.client.HTTPResponse, piece: bytes) -> bool:
    """False if the server has answered or left before it took the piece."""
    rest, awaited = memoryview(piece), selectors.EVENT_READ | selectors.EVENT_WRITE
    while rest:
        try:
            rest = rest[watched.link.send(rest) :]
            continue
        except _WOULD_BLOCK:
            pass
        except OSError:
            return False
        if watched.wait(awaited) & selectors.EVENT_READ:
            # TLS has messages of its own, which make a socket readable, too.
            with contextlib.suppress(*_WOULD_BLOCK):
                start = answer.fp.peek(1)
                if not start.startswith(b"HTTP/1.1 100"):
                    return False
                awaited = selectors.EVENT_WRITE
    return True
