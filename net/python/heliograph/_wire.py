"""One request on one connection.

`http.client` reads an answer only after it has sent the whole body. But a server that refuses a body answers at once, and may
stop reading or close the connection. So the request is written here, and only the answer is left to `http.client`.
"""

from __future__ import annotations

import contextlib
import http.client
import selectors
import socket
import ssl
from collections.abc import Iterable
from itertools import chain

#: Unlike the default, it needs no descriptor of its own.
_Selector = getattr(selectors, "PollSelector", selectors.SelectSelector)
_WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


def exchange(link: socket.socket, method: str, head: bytes, body: Iterable[bytes]) -> http.client.HTTPResponse:
    """Sends a request, and reads the head of its answer. The socket's timeout bounds each silence, not the whole."""
    answer = http.client.HTTPResponse(link, method=method)
    timeout = link.gettimeout()
    try:
        link.setblocking(False)
        is_sent = all(_send(link, answer, piece, timeout) for piece in chain([head], body))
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
