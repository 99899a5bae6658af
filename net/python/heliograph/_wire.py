"""One request on one connection.

`http.client` reads an answer only after it has sent the whole body. But a server that refuses a body answers at once, and may
stop reading or close the connection. So the request is written here, and only the answer is left to `http.client`.
"""

from __future__ import annotations

import contextlib
import http.client
import re
import selectors
import socket
import ssl
from collections.abc import Iterable
from itertools import chain

#: Unlike the default, it needs no descriptor of its own.
_Selector = getattr(selectors, "PollSelector", selectors.SelectSelector)
_WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)
#: The head of an answer that needs no thought: a success, and fields of one line each.
_PLAIN_HEAD = re.compile(rb"HTTP/1\.1 (20[01]) ([ -~]*)\r\n((?:[!-9;-~]+: [ -~]*\r\n)+)\r\n")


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


def exchange(link: socket.socket, method: str, head: bytes, body: Iterable[bytes]) -> http.client.HTTPResponse:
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
