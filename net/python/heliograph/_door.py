"""The gateways of a cluster: which one is asked, over which connection, and when a request is repeated."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import re
import socket
import ssl
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, final
from urllib.parse import quote, urlsplit

from ._errors import ForeignError, HeliographError, SourceError, UntrustedError
from ._keys import cluster_context, public_context, read_key
from ._wire import exchange

#: A node that is silent for this long is left for the next one. A node itself waits 30 seconds for its cluster.
SILENCE_SECONDS = 35.0
#: Connections that are kept for later requests, to each address.
_IDLE_MAX = 64
#: No JSON document of a gateway has more.
_DOCUMENT_BYTES_MAX = 4 << 20
_BROKEN = (OSError, http.client.HTTPException)

#: The length of a body, and a function that gives its bytes anew.
Body = tuple[int, Callable[[], Iterable[bytes]]]


class _Gateway:
    """One address, and the idle connections to it. Threads share it: `append` and `pop` of a list are atomic."""

    def __init__(self, address: str) -> None:
        self.idle: list[tuple[int, socket.socket]] = []  # each with the process that opened it
        parts = urlsplit(address)
        if parts.scheme not in ("http", "https") or not parts.hostname or "@" in parts.netloc:
            raise ValueError(f"{address!r} is not an address such as http://127.0.0.1:7480")
        self.address = address
        self.is_secure = parts.scheme == "https"
        self.host, self.port = parts.hostname, parts.port or (443 if self.is_secure else 80)
        self.authority = parts.netloc if parts.netloc.isascii() else parts.netloc.encode("idna").decode()
        self.prefix = quote(parts.path.rstrip("/"), safe="/%:@!$&'()*+,;=")
        #: Its last certificate was not from the cluster's authorities.
        self.is_public = False

    def take(self) -> socket.socket | None:
        with contextlib.suppress(IndexError):
            while True:
                process, link = self.idle.pop()
                if process == os.getpid():
                    return link
                link.close()
        return None

    def __del__(self) -> None:
        for _, link in self.idle:
            link.close()


@final
class Answer:
    """An answer whose body is still to be read. Closing it frees its connection."""

    def __init__(self, door: Door, gateway: _Gateway, link: socket.socket, answer: http.client.HTTPResponse) -> None:
        self._door, self._gateway, self._link, self._answer = door, gateway, link, answer
        self.status, self.headers = answer.status, answer.headers

    def __enter__(self) -> Answer:
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        is_read = self._answer.length == 0 or (self._answer.chunked and self._answer.isclosed())
        self._answer.close()
        if is_read and not failure and not self._answer.will_close and len(self._gateway.idle) < _IDLE_MAX:
            self._gateway.idle.append((os.getpid(), self._link))
        else:
            self._link.close()

    def piece(self, bytes_max: int) -> bytes:
        """The bytes that have arrived; none at the end."""
        with self._reading():
            return self._answer.read1(bytes_max)

    def line(self) -> bytes:
        """The next line of a stream; empty if it ended, broke or fell silent."""
        try:
            return self._answer.readline(_DOCUMENT_BYTES_MAX)
        except _BROKEN as error:
            if isinstance(error, socket.timeout):
                self._door.leave(self._gateway)
            return b""

    def document(self, expects: str | None = None) -> dict[str, Any]:
        """The body, which is a JSON object. Any server can say 200; the field `expects` shows that a gateway did."""
        with self._reading():
            text = self._answer.read(_DOCUMENT_BYTES_MAX)
        with contextlib.suppress(HeliographError):
            found = document(text)
            if expects is None or expects in found:
                return found
        raise self.fails(f"answered {self.status} with {_gist(text)}")

    def fails(self, what: str) -> HeliographError:
        """The error for an answer that is of no use. Later requests go to the next address."""
        self._door.leave(self._gateway)
        return HeliographError(0, f"{self._gateway.address} {what}: check the address, and any proxy in between")

    def refusal(self) -> HeliographError:
        """The error that this answer reports."""
        text = b""
        with contextlib.suppress(*_BROKEN):
            text = self._answer.read(_DOCUMENT_BYTES_MAX)
        with contextlib.suppress(HeliographError, KeyError):
            problem = document(text)
            # Many web frameworks write a `detail`, too.
            kind = HeliographError if problem.get("status") == self.status else ForeignError
            return kind(self.status, str(problem["detail"]))
        remedy = "check the address, and any proxy in between"
        if self.status == 413:
            remedy = "raise the proxy's limit for bodies (client_max_body_size in nginx)"
        elif 300 <= self.status < 400:
            remedy = f"use the address that it names, {self.headers.get('Location')}"
        return ForeignError(self.status, f"{self._gateway.address} answered {self.status} with {_gist(text)}: {remedy}")

    @contextlib.contextmanager
    def _reading(self) -> Iterator[None]:
        try:
            yield
        except _BROKEN as error:
            raise self.fails(f"broke off its answer ({error!r})") from error


class Door:
    """Asks one gateway until it fails, then the next. Many threads may ask at once."""

    def __init__(
        self, addresses: list[str], token: str | None, key_file: str | os.PathLike[str] | None, patience: float
    ) -> None:
        self._gateways = [_Gateway(address) for address in addresses]
        self._present = self._gateways[0]
        self._token = token
        self._key_file = None if key_file is None else os.path.abspath(key_file)
        self._key = None if key_file is None else read_key(key_file)
        self.patience = patience

    def __len__(self) -> int:
        return len(self._gateways)

    def json(
        self,
        method: str,
        path: str,
        *,
        expects: str | None = None,
        headers: Mapping[str, str] | None = None,
        body: Body | None = None,
    ) -> dict[str, Any]:
        """The answer to a request, which is repeated until there is one."""
        retries = Retries(self)
        while True:
            try:
                with self.once(method, path, headers=headers, body=body) as answer:
                    return answer.document(expects)
            except HeliographError as failure:
                retries.after(failure)

    def json_of_newer(self, ask: Callable[[], dict[str, Any] | None], what: str) -> dict[str, Any]:
        """The answer of the first gateway that knows labels. `ask` returns none if the present one is older."""
        for _ in self._gateways:
            if (answer := ask()) is not None:
                return answer
            self.leave()
        raise HeliographError(501, f"the gateway is too old to {what}: upgrade it")

    def once(
        self,
        method: str,
        path: str,
        *,
        headers: Mapping[str, str] | None = None,
        body: Body | None = None,
        on_link: Callable[[socket.socket], None] | None = None,
    ) -> Answer:
        """One attempt, which fails unless the status is 2xx. With `on_link` the request has a connection of its own."""
        gateway = self._present
        link = None if on_link else gateway.take()
        while True:
            is_reused = link is not None
            try:
                link = link or self._connect(gateway)
                if on_link:
                    on_link(link)
                head = self._head(gateway, f"{method} {gateway.prefix}{path}", headers or {}, body)
                response = exchange(link, method, head, body[1]() if body else ())
                break
            except BaseException as error:
                if link:
                    link.close()
                if not isinstance(error, _BROKEN):
                    raise
                # Servers close connections that were idle for a while.
                if not is_reused or isinstance(error, (socket.timeout, TimeoutError)):
                    self.leave(gateway)
                    raise _unreachable(gateway.address, error) from error
                link = None
        response.will_close |= on_link is not None
        answer = Answer(self, gateway, link, response)
        if 200 <= answer.status < 300:
            return answer
        with answer:
            failure = answer.refusal()
        if not is_final(failure):
            self.leave(gateway)
        raise failure

    def leave(self, gateway: _Gateway | None = None) -> None:
        """Goes on to the next address, unless another thread has already left `gateway`."""
        present = self._present
        if gateway in (None, present):
            self._present = self._gateways[(self._gateways.index(present) + 1) % len(self._gateways)]

    def _head(self, gateway: _Gateway, line: str, headers: Mapping[str, str], body: Body | None) -> bytes:
        fields = {"Host": gateway.authority, "Accept-Encoding": "identity", **headers}
        if body or line.startswith(("POST", "PUT")):
            fields["Content-Length"] = str(body[0] if body else 0)
        if token := self._token or (self._key and self._key.token):
            fields["Authorization"] = f"Bearer {token}"
        for name, value in fields.items():
            if re.search(r"[\0\r\n]", value):
                raise ValueError(f"the header {name} cannot have a line break")
        lines = [f"{line} HTTP/1.1", *(f"{name}: {value}" for name, value in fields.items()), "", ""]
        return "\r\n".join(lines).encode("latin-1")

    def _connect(self, gateway: _Gateway) -> socket.socket:
        if self._key_file:
            # The file may be replaced at any time. While it is half written, the former key stays in use.
            with contextlib.suppress(OSError, ValueError):
                self._key = read_key(self._key_file)
        if not gateway.is_secure:
            return _dial(gateway, None)
        key, is_public = self._key, gateway.is_public
        if key is None:
            return _dial(gateway, public_context())
        with contextlib.suppress(ssl.SSLCertVerificationError):
            return _dial(gateway, public_context() if is_public else cluster_context(key))
        link = _dial(gateway, cluster_context(key) if is_public else public_context())
        gateway.is_public = not is_public
        return link


class Retries:
    """The pauses between the attempts of one request, and their end."""

    def __init__(self, door: Door, patience: float | None = None) -> None:
        self._patience = door.patience if patience is None else patience
        self._addresses = len(door)
        self.on_progress()

    def on_progress(self) -> None:
        """Earlier failures no longer count."""
        self._until: float | None = None
        self._pause, self._untrusted = 0.05, 0

    def after(self, failure: HeliographError) -> None:
        """Waits until the next attempt is due, or raises the failure."""
        self._until = self._until or time.monotonic() + self._patience
        self._untrusted = self._untrusted + 1 if isinstance(failure, UntrustedError) else 0
        if is_final(failure) or self._untrusted >= self._addresses or time.monotonic() >= self._until:
            raise failure
        time.sleep(self._pause)
        self._pause = min(self._pause * 2, 2.0)


def is_final(failure: HeliographError) -> bool:
    """Whether another attempt would fail in the same way."""
    return isinstance(failure, SourceError) or (300 <= failure.status < 500 and failure.status not in (408, 429))


def document(text: bytes | str) -> dict[str, Any]:
    """A JSON object."""
    with contextlib.suppress(ValueError):
        if isinstance(found := json.loads(text), dict):
            return found
    raise HeliographError(0, "an answer makes no sense: check the address, and any proxy in between")


def _dial(gateway: _Gateway, context: ssl.SSLContext | None) -> socket.socket:
    link = socket.create_connection((gateway.host, gateway.port), SILENCE_SECONDS)
    link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return context.wrap_socket(link, server_hostname=gateway.host) if context else link


def _unreachable(address: str, error: BaseException) -> HeliographError:
    if isinstance(error, ssl.SSLCertVerificationError):
        remedy = "pass a key file of this cluster as `key_file`, or use the host that the certificate names"
        return UntrustedError(0, f"the certificate of {address} is not trusted ({error.verify_message}): {remedy}")
    return HeliographError(0, f"{address} does not answer ({error}): is the node running?")


def _gist(body: bytes) -> str:
    """The title of a page, or the start of a text."""
    text = body[:4096].decode(errors="replace")
    title = re.search(r"<(?:title|h1)>([^<]+)", text, re.IGNORECASE)
    return repr(" ".join((title[1] if title else text).split())[:200]) if text else "no reason"
