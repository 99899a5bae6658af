"""The gateways of a cluster: which one is asked, with which key, and when a request is repeated."""

from __future__ import annotations

import contextlib
import copy
import http.client
import ipaddress
import json
import os
import random
import re
import socket
import ssl
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Any, final
from urllib.parse import quote, urlsplit

from ._errors import ForeignError, HeliographError, SourceError, UntrustedError
from ._failback import Failback
from ._keys import Keys, cluster_context, public_context
from ._liveness import CHECK_SECONDS_MAX, Liveness, Other, Probing
from ._runtime import Body, OnStream, Origin, Request, Response, Runtime

#: A request that hears nothing for this long is repeated, even if its node answers probes. A node itself waits 30 seconds for its cluster.
SILENCE_SECONDS = 35.0
#: The same for a request that must not hold up its caller, as after Ctrl-C.
_HURRIED_SECONDS = 3.0
#: Between attempts. A lease must be renewed soon after an outage.
_PAUSE_SECONDS_MIN = 0.05
_PAUSE_SECONDS_MAX = 1.0
_TEXT_PIECE_BYTES = 64 << 10
#: No JSON document of a gateway has more.
_DOCUMENT_BYTES_MAX = 4 << 20
#: With these, a proxy says that it does not reach its gateway.
_UNREACHED = (502, 504)
_BROKEN = (OSError, http.client.HTTPException)


class _Gateway:
    """One address."""

    def __init__(self, address: str) -> None:
        parts = urlsplit(address)
        if parts.scheme not in ("http", "https") or not parts.hostname or "@" in parts.netloc:
            raise ValueError(f"{address!r} is not an address such as http://127.0.0.1:7480")
        self.address = address
        is_secure = parts.scheme == "https"
        self.origin = Origin(parts.hostname, parts.port or (443 if is_secure else 80), is_secure)
        self.authority = parts.netloc if parts.netloc.isascii() else parts.netloc.encode("idna").decode()
        self.prefix = quote(parts.path.rstrip("/"), safe="/%:@!$&'()*+,;=")
        #: Its last certificate was not from the cluster's authorities.
        self.is_public = False
        self.liveness = Liveness()


class _Gateways:
    """All addresses, and the one that is asked."""

    def __init__(self, addresses: str | Iterable[str]) -> None:
        self.all = [_Gateway(address) for address in ([addresses] if isinstance(addresses, str) else addresses)]
        if not self.all:
            raise ValueError("name at least one address, such as http://127.0.0.1:7480")
        # Clients with the same list must not all load one node, also if their programs seed `random` alike.
        local = [gateway for gateway in self.all if len(self.all) == 1 or _is_local(gateway.origin)]
        self.present = self.first = random.SystemRandom().choice(local or self.all)
        self.failback = Failback()

    def replace(self, silent: _Gateway, successor: _Gateway) -> None:
        if self.present is silent:
            self.present = successor
            self.failback.on_left()


def _is_local(origin: Origin) -> bool:
    """Whether an address is of this machine. It looks up no name, and sends nothing."""
    try:
        address = ipaddress.ip_address(origin.host)
        if address.is_loopback:
            return True
        with socket.socket(socket.AF_INET if address.version == 4 else socket.AF_INET6, socket.SOCK_DGRAM) as probe:
            probe.connect((origin.host, origin.port))
            return ipaddress.ip_address(probe.getsockname()[0]) == address
    except (OSError, ValueError):
        return origin.host == "localhost"


@final
class Answer:
    """An answer whose body is still to be read. Closing it frees its connection."""

    def __init__(self, door: Door, gateway: _Gateway, response: Response) -> None:
        self.status = response.status
        self.headers = response.headers
        self.silence_seconds = door.silence_seconds
        self._door = door
        self._gateway = gateway
        self._response = response
        self._text = b""  # has arrived, and is in no line yet

    def __enter__(self) -> Answer:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._response.close()

    async def piece(self, bytes_max: int) -> bytes:
        """The bytes that have arrived; none at the end."""
        with self._reading():
            return await self._piece(bytes_max)

    async def line(self) -> bytes:
        """The next line of a stream; empty if it ended, broke or fell silent."""
        try:
            while b"\n" not in self._text:
                if not await self._read_more():
                    return b""
        except _BROKEN as error:
            if isinstance(error, socket.timeout):
                self._door.leave(self._gateway)
            return b""
        line, _, self._text = self._text.partition(b"\n")
        return line + b"\n"

    async def document(self, expects: str | None = None) -> dict[str, Any]:
        """The body, which is a JSON object. Any server can say 200; the field `expects` shows that a gateway did."""
        with self._reading():
            text = await self._whole()
        with contextlib.suppress(HeliographError):
            found = document(text)
            if expects is None or expects in found:
                return found
        raise self.fails(f"answered {self.status} with {_gist(text)}")

    def fails(self, what: str) -> HeliographError:
        """The error for an answer that is of no use. Later requests go to the next address."""
        self._door.leave(self._gateway)
        return HeliographError(0, f"{self._gateway.address} {what}: check the address, and any proxy in between")

    async def refusal(self) -> HeliographError:
        """The error that this answer reports."""
        text = b""
        with contextlib.suppress(*_BROKEN):
            text = await self._whole()
        with contextlib.suppress(HeliographError, KeyError):
            problem = document(text)
            # Many web frameworks write a `detail`, too.
            kind = HeliographError if problem.get("status") == self.status else ForeignError
            failure = kind(self.status, str(problem["detail"]))
            failure._reason = problem.get("reason")
            return failure
        remedy = "check the address, and any proxy in between"
        if self.status == 413:
            remedy = "raise the proxy's limit for bodies (client_max_body_size in nginx)"
        elif 300 <= self.status < 400:
            remedy = f"use the address that it names, {self.headers.get('Location')}"
        return ForeignError(self.status, f"{self._gateway.address} answered {self.status} with {_gist(text)}: {remedy}")

    async def _whole(self) -> bytes:
        while await self._read_more():
            pass
        return self._text

    async def _piece(self, bytes_max: int) -> bytes:
        piece = await self._response.piece(bytes_max, self.silence_seconds)
        self._gateway.liveness.on_heard()
        return piece

    async def _read_more(self) -> bool:
        piece = await self._piece(_TEXT_PIECE_BYTES)
        self._text += piece
        return bool(piece) and len(self._text) < _DOCUMENT_BYTES_MAX

    @contextlib.contextmanager
    def _reading(self) -> Iterator[None]:
        try:
            yield
        except _BROKEN as error:
            raise self.fails(f"broke off its answer ({error!r})") from error


class Door:
    """Asks one gateway until it fails, then the next, until the first is back. Many threads or tasks may ask at once."""

    def __init__(
        self, runtime: Runtime, addresses: str | Iterable[str], token: str | None, key_file: str | os.PathLike[str] | None, patience: float
    ) -> None:
        self._gateways = _Gateways(addresses)
        self._retries: Callable[[Door], Retries] = Retries
        self.runtime = runtime
        self.keys = Keys(token, key_file)
        self.patience = patience
        self.silence_seconds = SILENCE_SECONDS

    def __len__(self) -> int:
        return len(self._gateways.all)

    def __getstate__(self) -> dict[str, object]:
        """A copy of an image does not belong to its receiver."""
        return {**vars(self), "_retries": Retries}

    def with_retries(self, retries: Callable[[Door], Retries]) -> Door:
        """The same gateways, keys and connections, with another rule for repeating requests."""
        door = copy.copy(self)
        door._retries = retries
        return door

    def hurried(self, silence_seconds: float = _HURRIED_SECONDS) -> Door:
        """The same, for requests that try each address once, and briefly."""
        door = self.with_retries(_OneRound)
        door.silence_seconds = min(silence_seconds, SILENCE_SECONDS)
        return door

    def retries(self) -> Retries:
        return self._retries(self)

    async def json(
        self,
        method: str,
        path: str,
        *,
        expects: str | None = None,
        headers: Mapping[str, str] | None = None,
        body: Body | None = None,
    ) -> dict[str, Any]:
        """The answer to a request, which is repeated until there is one."""
        retries = self.retries()
        while True:
            try:
                with await self.once(method, path, headers=headers, body=body) as answer:
                    found = await answer.document(expects)
                retries.on_progress()
                return found
            except HeliographError as failure:
                await retries.after(failure)

    async def json_of_newer(self, ask: Callable[[], Awaitable[dict[str, Any] | None]], what: str) -> dict[str, Any]:
        """The answer of the first gateway that knows labels. `ask` returns none if the present one is older."""
        for _ in self._gateways.all:
            if (answer := await ask()) is not None:
                return answer
            self.leave()
        raise HeliographError(501, f"the gateway is too old to {what}: upgrade it")

    async def once(
        self,
        method: str,
        path: str,
        *,
        headers: Mapping[str, str] | None = None,
        body: Body | None = None,
        on_stream: OnStream | None = None,
    ) -> Answer:
        """One attempt, which fails unless the status is 2xx. A key that is refused and was just replaced gets a second one."""
        gateway = self._choose()
        on_quiet = partial(self._on_quiet, gateway)
        request = Request(gateway.origin, method, gateway.prefix + path, headers or {}, body, self.silence_seconds, on_stream, on_quiet)
        await self.keys.refresh(self.runtime)
        key = self.keys.key
        try:
            return await self._ask(gateway, request)
        except HeliographError as failure:
            if not is_key_refused(failure) and not isinstance(failure, UntrustedError):
                raise
            await self.keys.refresh(self.runtime, is_refused=True)
            if self.keys.key == key:
                raise
        return await self._ask(gateway, request)

    def leave(self, gateway: _Gateway | None = None) -> None:
        """Goes on to the next address, unless another request has already left `gateway`."""
        gateways = self._gateways
        present = gateways.present
        if gateway in (None, present):
            gateways.replace(present, gateways.all[(gateways.all.index(present) + 1) % len(self)])

    def pinned(self) -> contextlib.AbstractContextManager[None]:
        """Meanwhile only a failure leads to another gateway."""
        return self._gateways.failback.pinned()

    def _choose(self) -> _Gateway:
        gateways = self._gateways
        if gateways.present is not gateways.first and gateways.failback.returns_now(self.runtime, self._is_first_ready):
            gateways.present = gateways.first
        return gateways.present

    async def _ask(self, gateway: _Gateway, request: Request) -> Answer:
        try:
            response = await self._exchange(gateway, request._replace(headers=self._headers(gateway, request)))
        except _BROKEN as error:
            self.leave(gateway)
            raise _unreachable(gateway.address, error) from error
        gateway.liveness.on_heard()
        answer = Answer(self, gateway, response)
        if 200 <= answer.status < 300:
            return answer
        with answer:
            failure = await answer.refusal()
        if not is_final(failure):
            self.leave(gateway)
        raise failure

    def _on_quiet(self, gateway: _Gateway, since: float) -> None:
        others = [
            Other(partial(self._probe, other), partial(self._gateways.replace, gateway, other))
            for other in self._gateways.all
            if other.address != gateway.address
        ]
        gateway.liveness.on_quiet(since, Probing(self.runtime, partial(self._probe, gateway), others))

    async def _probe(self, gateway: _Gateway) -> bool:
        """Whether it answers. A refusal counts, since a proxy may not pass this path on."""
        return await self._text_of(gateway, "/livez") is not None

    async def _is_first_ready(self) -> bool:
        return await self._text_of(self._gateways.first, "/readyz?strict=true") == b"ready\n"

    async def _text_of(self, gateway: _Gateway, path: str) -> bytes | None:
        """The answer to a probe; none if the gateway was not reached."""
        request = Request(gateway.origin, "GET", gateway.prefix + path, {"Host": gateway.authority}, None, CHECK_SECONDS_MAX, None)
        # A client that was closed meanwhile raises `RuntimeError`.
        with contextlib.suppress(*_BROKEN, RuntimeError), contextlib.closing(await self._exchange(gateway, request)) as response:
            text = await response.piece(_TEXT_PIECE_BYTES, CHECK_SECONDS_MAX)
            if response.status not in _UNREACHED:
                gateway.liveness.on_heard()
                return text
        return None

    def _headers(self, gateway: _Gateway, request: Request) -> dict[str, str]:
        fields = {"Host": gateway.authority, "Accept-Encoding": "identity", **request.headers}
        if request.body or request.method in ("POST", "PUT"):
            fields["Content-Length"] = str(request.body.length if request.body else 0)
        if token := self.keys.token:
            fields["Authorization"] = f"Bearer {token}"
        for name, value in fields.items():
            if re.search(r"[\0\r\n]", value):
                raise ValueError(f"the header {name} cannot have a line break")
        return fields

    async def _exchange(self, gateway: _Gateway, request: Request) -> Response:
        if not gateway.origin.is_secure:
            return await self.runtime.exchange(request, None)
        is_public = gateway.is_public
        try:
            return await self.runtime.exchange(request, await self._context(is_public))
        except ssl.SSLCertVerificationError:
            if self.keys.key is None:
                raise
        response = await self.runtime.exchange(request, await self._context(not is_public))
        gateway.is_public = not is_public
        return response

    async def _context(self, is_public: bool) -> ssl.SSLContext:
        key = self.keys.key
        return await self.runtime.load_keys(public_context) if is_public or key is None else cluster_context(key)


class Retries:
    """The pauses between the attempts of one request, and their end. Failures that it `outlasts` never end them."""

    def __init__(self, door: Door, patience: float | None = None, outlasts: Callable[[HeliographError], bool] = lambda _: False) -> None:
        self._door = door
        self._patience = door.patience if patience is None else patience
        self._outlasts = outlasts
        self._reset()

    def _reset(self) -> None:
        self._until = 0.0  # until the first failure
        self._pause = _PAUSE_SECONDS_MIN
        self._untrusted = 0

    def on_progress(self) -> None:
        """Earlier failures no longer count."""
        self._reset()

    async def after(self, failure: HeliographError) -> None:
        """Waits until the next attempt is due, or raises the failure."""
        self._until = self._until or time.monotonic() + self._patience
        self._untrusted = self._untrusted + 1 if isinstance(failure, UntrustedError) else 0
        is_over = is_final(failure) or self._untrusted >= len(self._door) or time.monotonic() >= self._until
        if is_over and not self._outlasts(failure):
            raise failure
        if is_final(failure):
            self._door.leave()
        await self._door.runtime.sleep(self._pause)
        self._pause = min(self._pause * 2, _PAUSE_SECONDS_MAX)


class _OneRound(Retries):
    def __init__(self, door: Door) -> None:
        super().__init__(door, door.silence_seconds)
        self._attempts_left = len(door)

    async def after(self, failure: HeliographError) -> None:
        self._attempts_left -= 1
        if not self._attempts_left:
            raise failure
        await super().after(failure)


def is_key_refused(failure: HeliographError) -> bool:
    return failure.status in (401, 403)


def is_final(failure: HeliographError) -> bool:
    """Whether another attempt would fail in the same way."""
    return isinstance(failure, SourceError) or (300 <= failure.status < 500 and failure.status not in (408, 429))


def document(text: bytes | str) -> dict[str, Any]:
    """A JSON object."""
    with contextlib.suppress(ValueError):
        if isinstance(found := json.loads(text), dict):
            return found
    raise HeliographError(0, "an answer makes no sense: check the address, and any proxy in between")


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
