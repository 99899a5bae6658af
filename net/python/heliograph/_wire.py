"""The connections of the blocking client.

`http.client` reads an answer only after it has sent the whole body. But a server that refuses a body answers at once, and may
stop reading or close the connection. So the request is written here, and only the answer is left to `http.client`.
"""

from __future__ import annotations

import contextlib
import http.client
import os
import re
import selectors
import socket
import ssl
from collections.abc import Iterable
from email.message import Message
from functools import partial
from itertools import chain

from ._runtime import Origin, Request, Response

#: Connections that are kept for later requests, to each address.
_IDLE_MAX = 64
#: Unlike the default, it needs no descriptor of its own.
_Selector = getattr(selectors, "PollSelector", selectors.SelectSelector)
_WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)
#: The head of an answer that needs no thought: a success, and fields of one line each.
_PLAIN_HEAD = re.compile(rb"HTTP/1\.1 (20[01]) ([ -~]*)\r\n((?:[!-9;-~]+: [ -~]*\r\n)+)\r\n")


class Connections:
    """Threads share them: `append` and `pop` of a list are atomic."""

    def __init__(self) -> None:
        self._idle: dict[Origin, list[tuple[int, socket.socket]]] = {}  # each with the process that opened it

    def __del__(self) -> None:
        for idle in self._idle.values():
            for _, link in idle:
                link.close()

    def exchange(self, request: Request, context: ssl.SSLContext | None) -> Response:
        fields = (f"{name}: {value}" for name, value in request.headers.items())
        head = "\r\n".join([f"{request.method} {request.target} HTTP/1.1", *fields, "", ""]).encode("latin-1")
        idle = self._idle.setdefault(request.origin, [])
        link = None if request.on_stream else _take(idle)
        while True:
            is_reused = link is not None
            link = link or _dial(request, context)
            try:
                link.settimeout(request.silence_seconds)
                if request.on_stream:
                    # The method of a TLS socket would change what the reading thread is using.
                    request.on_stream(partial(socket.socket.shutdown, link, socket.SHUT_RDWR))
                response = _exchange(link, request.method, head, request.body.pieces() if request.body else ())
                response.will_close |= request.on_stream is not None
                return _Reading(link, response, idle)
            except BaseException as error:
                link.close()
                # Servers close connections that were idle for a while.
                is_broken = isinstance(error, (OSError, http.client.HTTPException))
                if not is_reused or not is_broken or isinstance(error, (socket.timeout, TimeoutError)):
                    raise
                link = None


class _Reading:
    """A `Response`."""

    def __init__(self, link: socket.socket, response: http.client.HTTPResponse, idle: list[tuple[int, socket.socket]]) -> None:
        self.status = response.status
        self.headers: Message = response.headers
        self._link = link
        self._response = response
        self._idle = idle
        self._has_ended = False

    async def piece(self, bytes_max: int, silence_seconds: float) -> bytes:
        if self._link.gettimeout() != silence_seconds:
            self._link.settimeout(silence_seconds)
        piece = self._response.read1(bytes_max)
        self._has_ended = not piece
        return piece

    def close(self) -> None:
        is_read = self._response.length == 0 or (self._response.chunked and self._has_ended)
        self._response.close()
        if is_read and not self._response.will_close and len(self._idle) < _IDLE_MAX:
            self._idle.append((os.getpid(), self._link))
        else:
            self._link.close()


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
    link = socket.create_connection((request.origin.host, request.origin.port), request.silence_seconds)
    link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return context.wrap_socket(link, server_hostname=request.origin.host) if context else link


def _exchange(link: socket.socket, method: str, head: bytes, body: Iterable[bytes]) -> http.client.HTTPResponse:
    """Sends a request, and reads the head of its answer. The socket's timeout bounds each silence, not the whole."""
    answer = (http.client.HTTPResponse if method == "HEAD" else _Response)(link, method=method)
    timeout = link.gettimeout()
    try:
        link.setblocking(False)
        pieces = iter(body)
        # Together, so that the server wakes once.
        is_sent = all(_send(link, answer, piece, timeout) for piece in chain([head + next(pieces, b"")], pieces))
        link.settimeout(timeout)
        answer.begin()
    except BaseException:
        answer.close()
        raise
    answer.will_close |= not is_sent
    return answer


def _send(link: socket.socket, answer: http.client.HTTPResponse, piece: bytes, timeout: float | None) -> bool:
    """False if the server has answered or left before it took the piece."""
    rest, awaited = memoryview(piece), selectors.EVENT_READ | selectors.EVENT_WRITE
    while rest:
        try:
            rest = rest[link.send(rest) :]
            continue
        except _WOULD_BLOCK:
            pass
        except OSError:
            return False
        with _Selector() as selector:
            selector.register(link, awaited)
            ready = selector.select(timeout)
        if not ready:
            raise TimeoutError("timed out")
        if ready[0][1] & selectors.EVENT_READ:
            # TLS has messages of its own, which make a socket readable, too.
            with contextlib.suppress(*_WOULD_BLOCK):
                start = answer.fp.peek(1)
                if not start.startswith(b"HTTP/1.1 100"):
                    return False
                awaited = selectors.EVENT_WRITE
    return True
