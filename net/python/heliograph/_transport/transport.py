"""The gateways of a cluster: which one is asked, with which key, and when a request is repeated."""

from __future__ import annotations

import contextlib
import copy
import errno
import http.client
import json
import os
import re
import socket
import ssl
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Any, NamedTuple, final

from .._shared.errors import UPGRADE, NotGatewayError, HeliographError, SourceError, ForeignClusterError, UntrustedError
from .._shared.runtime import Body, OnStream, Request, Response, Runtime
from .affinity import CLUSTER_HEADER
from .departure import SLOW_HEADER
from .gateways import Gateway, Gateways
from .isolation import Candidate, ReadinessProbing
from .keys import Keys, cluster_context, public_context
from .liveness import CHECK_SECONDS_MAX, Other, Probing, some_of, spawn
from .lookup import RETRY_SECONDS
from .reasons import NO_SUCH_ROUTE, UNKNOWN_KEY, is_unknown, reason_of, refusal_of
from .round import LOOKUP_SECONDS_MAX, Round

#: A request that hears nothing for this long is repeated, even if its node answers probes. A node itself waits 30 seconds for its cluster.
#: So if only large packets get lost, as with a wrong MTU, a module waits this long before it uses another node.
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
#: With these, no connection has come about.
_UNCONNECTED = (errno.ECONNREFUSED, errno.ENETUNREACH, errno.EHOSTUNREACH, errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT)
#: A gateway that has shown its cluster after a refusal is not asked again for so long.
_CLEARED_SECONDS = 1.0
#: The default port of the native protocol, which `helio` uses. It hangs up on HTTP.
_NATIVE_PORT = 7400
_CLUSTER_ID = re.compile(r"[0-9a-f]{32}")


class _Call(NamedTuple):
    """A request, for any gateway."""

    method: str
    path: str
    headers: Mapping[str, str] | None = None
    body: Body | None = None
    on_stream: OnStream | None = None


class _ProbeReply(NamedTuple):
    status: int
    cluster: str | None
    text: bytes


@final
class Answer:
    """An answer whose body is still to be read. Closing it frees its connection."""

    def __init__(self, transport: Transport, gateway: Gateway, response: Response) -> None:
        self.status = response.status
        self.headers = response.headers
        #: The gateway's cluster. `helio gateway` names none, and a proxy may drop the header.
        self.cluster = _cluster_id(response.headers.get(CLUSTER_HEADER))
        self.silence_seconds = transport.silence_seconds
        self._transport = transport
        self._gateway = gateway
        self._response = response
        self._text = b""  # has arrived, and is in no line yet

    def __enter__(self) -> Answer:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def is_left_behind(self) -> bool:
        """Whether its gateway is slow, and the client has gone on to another. A stream should then be opened again."""
        return self._transport.has_left_as_slow(self._gateway)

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
                self._transport.leave(self._gateway)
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

    async def discard(self) -> None:
        """Reads the body, so that the connection is kept."""
        with self, self._reading():
            await self._whole()

    def fails(self, what: str) -> HeliographError:
        """The error for an answer that is of no use. Later requests go to the next address."""
        self._transport.leave(self._gateway)
        return HeliographError(0, f"{self._gateway.address} {what}: check the address, and any proxy in between")

    async def refusal(self) -> HeliographError:
        """The error that this answer reports."""
        text = b""
        with contextlib.suppress(*_BROKEN):
            text = await self._whole()
        with contextlib.suppress(HeliographError, KeyError):
            problem = document(text)
            # Many web frameworks write a `detail`, too.
            kind = HeliographError if problem.get("status") == self.status else NotGatewayError
            return refusal_of(self.status, problem, kind)
        remedy = "check the address, and any proxy in between"
        if self.status == 413:
            remedy = "raise the proxy's limit for bodies (client_max_body_size in nginx)"
        elif 300 <= self.status < 400:
            remedy = f"use the address that it names, {self.headers.get('Location')}"
        return NotGatewayError(self.status, f"{self._gateway.address} answered {self.status} with {_gist(text)}: {remedy}")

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
            self._gateway.on_broken()
            raise self.fails(f"broke off its answer ({error!r})") from error


class Transport:
    """Asks one gateway until it fails or is slow, then the next, until the first is back. Many threads or tasks may ask at once."""

    def __init__(
        self, runtime: Runtime, addresses: str | Iterable[str], token: str | None, key_file: str | os.PathLike[str] | None, patience: float
    ) -> None:
        self._gateways = Gateways(addresses)
        self._retries: Callable[[Transport], Retries] = Retries
        self.runtime = runtime
        self.keys = Keys(token, key_file)
        self.patience = patience
        self.silence_seconds = SILENCE_SECONDS

    def __len__(self) -> int:
        return len(self._gateways.all)

    def __getstate__(self) -> dict[str, object]:
        """A copy of an image does not belong to its receiver."""
        return {**vars(self), "_retries": Retries}

    @property
    def is_undecided(self) -> bool:
        """Whether the next success chooses the client's cluster."""
        return self._gateways.has_choice and not self._gateways.affinity.has_succeeded

    def with_retries(self, retries: Callable[[Transport], Retries]) -> Transport:
        """The same gateways, keys and connections, with another rule for repeating requests."""
        transport = copy.copy(self)
        transport._retries = retries
        return transport

    def hurried(self, silence_seconds: float = _HURRIED_SECONDS) -> Transport:
        """The same, for requests that try each address once, and briefly."""
        transport = self.with_retries(_OneRound)
        transport.silence_seconds = min(silence_seconds, SILENCE_SECONDS)
        return transport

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

    async def once(
        self,
        method: str,
        path: str,
        *,
        headers: Mapping[str, str] | None = None,
        body: Body | None = None,
        on_stream: OnStream | None = None,
    ) -> Answer:
        """One attempt in the client's cluster, which fails unless the status is 2xx."""
        call = _Call(method, path, headers, body, on_stream)
        gateway = await self._choose()
        visits = Round(self._gateways, gateway)
        while True:
            try:
                if not visits.refusers or await self._may_know_more(gateway, visits.refusers):
                    answer = await self._visit(gateway, call, visits.cluster)
                    break
            except HeliographError as failure:
                visits.on_failure(failure, is_unconnected=getattr(failure.__cause__, "errno", None) in _UNCONNECTED)
            gateway = await visits.next(self.runtime)
        visits.on_success()
        if self._gateways.has_choice and _is_success(path, answer):
            self._gateways.affinity.on_success(gateway.cluster, visits.lost)
            if self._gateways.affinity.learns_now():
                spawn(self.runtime, self.hurried(CHECK_SECONDS_MAX)._learn(gateway))
            if gateway.is_slow:
                self._on_slow(gateway)
        return answer

    def leave(self, gateway: Gateway | None = None) -> None:
        """Goes on to the next address, unless another request has already left `gateway`."""
        gateways = self._gateways
        present = gateways.present
        if gateway in (None, present):
            gateways.replace(present, gateways.after(present)[0])

    def has_left_as_slow(self, gateway: Gateway) -> bool:
        return gateway.is_slow and gateway is not self._gateways.present

    def pinned(self) -> contextlib.AbstractContextManager[None]:
        """Meanwhile only a failure leads to another gateway."""
        return self._gateways.failback.pinned()

    async def _choose(self) -> Gateway:
        gateways = self._gateways
        gateways.refresh()
        gateways.leave_slow()
        first = gateways.first
        if gateways.present is not first and gateways.failback.returns_now(self.runtime, partial(self._is_ready, first)):
            gateways.present = first
        present = gateways.present
        if present.is_unresolved and (lookup := present.host.lookup):
            lookup.start(RETRY_SECONDS)
            await lookup.wait(self.runtime, LOOKUP_SECONDS_MAX if len(gateways.hosts) > 1 else self.silence_seconds)
            gateways.refresh()
        return gateways.present

    async def _visit(self, gateway: Gateway, call: _Call, cluster: str | None) -> Answer:
        """Raises `ForeignClusterError` if the gateway is not of `cluster`."""
        if cluster and (gateway.cluster not in (None, cluster) or time.monotonic() >= gateway.checked_until):
            await self._check(gateway, cluster)
        try:
            return await self._ask_with_key(gateway, call, cluster)
        except HeliographError as failure:
            # Another process may have taken the address between two requests. Not every gateway says so by itself.
            is_suspect = failure.status == 409 or is_unknown(failure)
            is_cleared = time.monotonic() - gateway.cleared_at < _CLEARED_SECONDS
            if cluster and is_suspect and not is_cleared:
                await self._check(gateway, cluster)
                gateway.cleared_at = time.monotonic()
            raise

    async def _check(self, gateway: Gateway, cluster: str) -> None:
        """Raises `ForeignClusterError` if the gateway is not of `cluster`. One that cannot tell passes."""
        try:
            found = await self._identify(gateway)
        except HeliographError as failure:
            if reason_of(failure) == UNKNOWN_KEY:
                gateway.on_broken()
                raise self._on_foreign_cluster(gateway, "does not know the client's key", cluster) from failure
            if not is_final(failure):
                raise
            # Either a proxy hides the id, or the request itself will be refused as well.
            if not is_key_refused(failure) or isinstance(failure, NotGatewayError):
                gateway.on_identified(None)
            return
        if found != cluster:
            raise self._on_foreign_cluster(gateway, f"belongs to cluster {found}", cluster)

    async def _identify(self, gateway: Gateway) -> str:
        """The id of its cluster. A gateway whose answers lack it must ask all nodes for their status."""
        await self.keys.refresh(self.runtime)
        answer = await self._reach(gateway, _Call("GET", "/readyz"), None)
        await answer.discard()
        if answer.cluster:
            return answer.cluster
        with await self._ask_with_key(gateway, _Call("GET", "/v1/cluster"), None) as answer:
            cluster = _cluster_id((await answer.document("cluster"))["cluster"])
            if cluster is None:
                raise answer.fails("reaches no node of a cluster")
        gateway.on_identified(cluster)
        return cluster

    async def _learn(self, gateway: Gateway) -> None:
        with contextlib.suppress(HeliographError, RuntimeError):
            self._gateways.affinity.on_success(await self._identify(gateway), None)

    async def _may_know_more(self, gateway: Gateway, refusers: set[str | None]) -> bool:
        """Whether it runs, and may be of another cluster than these."""
        with contextlib.suppress(HeliographError):
            answer = await self._reach(gateway, _Call("GET", "/readyz"), None)
            await answer.discard()
            if answer.cluster:
                return answer.cluster not in refusers
            return answer.status < 500
        return False

    def _on_foreign_cluster(self, gateway: Gateway, finding: str, cluster: str) -> ForeignClusterError:
        self.leave(gateway)
        remedy = "stop that node, or restart this program if the cluster was rebuilt"
        text = f"{gateway} {finding}, so the client stays with cluster {cluster} and skips it: {remedy}"
        self._gateways.affinity.on_foreign_cluster(text)
        return ForeignClusterError(0, text)

    async def _ask_with_key(self, gateway: Gateway, call: _Call, cluster: str | None) -> Answer:
        """A key that is refused and was just replaced gets a second request."""
        await self.keys.refresh(self.runtime)
        key = self.keys.key
        try:
            return await self._ask(gateway, call, cluster)
        except HeliographError as failure:
            if not is_key_refused(failure) and not isinstance(failure, UntrustedError):
                raise
            await self.keys.refresh(self.runtime, is_refused=True)
            if self.keys.key == key:
                raise
        return await self._ask(gateway, call, cluster)

    async def _ask(self, gateway: Gateway, call: _Call, cluster: str | None) -> Answer:
        answer = await self._reach(gateway, call, cluster)
        if cluster and answer.cluster not in (None, cluster):
            answer.close()
            raise self._on_foreign_cluster(gateway, f"belongs to cluster {answer.cluster}", cluster)
        if 200 <= answer.status < 300:
            return answer
        with answer:
            failure = await answer.refusal()
        if _lacks_route(call.path, failure):
            failure.args = (f"{failure}. Check the address and any proxy, or {UPGRADE}",)
        if answer.cluster:
            gateway.cleared_at = time.monotonic()
        if not is_final(failure):
            self.leave(gateway)
        raise failure

    async def _reach(self, gateway: Gateway, call: _Call, cluster: str | None) -> Answer:
        """The answer, whatever its status."""
        target = gateway.host.prefix + call.path
        headers = self._headers(gateway, call, cluster)
        on_quiet = partial(self._on_quiet, gateway)
        request = Request(gateway.origin, call.method, target, headers, call.body, self.silence_seconds, call.on_stream, on_quiet)
        lookup = gateway.host.lookup
        try:
            if lookup and gateway.is_unresolved:
                raise OSError(lookup.failure or "the resolver has not found the name yet")
            response = await self._exchange(gateway, request)
        except _BROKEN as error:
            gateway.on_broken()
            self.leave(gateway)
            if lookup:
                lookup.start(RETRY_SECONDS)
            raise _unreachable(gateway, error) from error
        gateway.on_answer()
        gateway.is_slow = response.headers.get(SLOW_HEADER) == "true"
        answer = Answer(self, gateway, response)
        if answer.cluster:
            gateway.on_identified(answer.cluster)
        elif answer.status in _UNREACHED:
            gateway.on_broken()
        return answer

    def _on_quiet(self, gateway: Gateway, since: float) -> None:
        gateways = self._gateways
        moves = {other: partial(gateways.replace, gateway, other) for other in gateways.others_than(gateway)}
        others = [Other(partial(self._probe, other), move) for other, move in moves.items()]
        gateway.liveness.on_quiet(since, Probing(self.runtime, partial(self._probe, gateway), others))
        candidates = [Candidate(partial(self._is_ready, other), move) for other, move in moves.items()]
        gateway.isolation.on_quiet(since, ReadinessProbing(self.runtime, partial(self._cluster_if_unready, gateway), candidates))

    def _on_slow(self, slow: Gateway) -> None:
        """Probes others in the background. Without the cluster's id, a foreign one would pass."""
        gateways = self._gateways

        async def consider(other: Gateway) -> None:
            if await self._is_ready(other):
                gateways.on_successor(slow, other)

        if slow is gateways.present and gateways.affinity.cluster and gateways.departure.searches_now():
            for other in some_of(gateways.others_than(slow)):
                spawn(self.runtime, consider(other))

    async def _probe(self, gateway: Gateway) -> bool:
        """Whether it answers. A refusal counts, since a proxy may not pass this path on."""
        return await self._send_probe(gateway, "/livez") is not None

    async def _cluster_if_unready(self, gateway: Gateway) -> str | None:
        """The probe is not strict, since a slow node still serves. A client that has no cluster yet goes by the gateway's."""
        reply = await self._send_probe(gateway, "/readyz")
        if reply is None or reply.status != 503:
            return None
        return self._gateways.affinity.cluster or reply.cluster

    async def _is_ready(self, gateway: Gateway, cluster: str | None = None) -> bool:
        """Whether it is fit to serve, and belongs to `cluster`: by default the client's."""
        reply = await self._send_probe(gateway, "/readyz?strict=true")
        if reply is None or reply.text != b"ready\n":
            return False
        with contextlib.suppress(HeliographError, RuntimeError):
            if cluster := cluster or self._gateways.affinity.cluster:
                await self.hurried(CHECK_SECONDS_MAX)._check(gateway, cluster)
            return True
        return False

    async def _send_probe(self, gateway: Gateway, path: str) -> _ProbeReply | None:
        """The answer to a probe; none if the gateway was not reached."""
        if gateway.is_unresolved:
            return None
        request = Request(gateway.origin, "GET", gateway.host.prefix + path, {"Host": gateway.host.authority}, None, CHECK_SECONDS_MAX, None)
        # A client that was closed meanwhile raises `RuntimeError`.
        with contextlib.suppress(*_BROKEN, RuntimeError), contextlib.closing(await self._exchange(gateway, request)) as response:
            text = await response.piece(_TEXT_PIECE_BYTES, CHECK_SECONDS_MAX)
            if response.status not in _UNREACHED:
                gateway.liveness.on_heard()
                return _ProbeReply(response.status, _cluster_id(response.headers.get(CLUSTER_HEADER)), text)
        return None

    def _headers(self, gateway: Gateway, call: _Call, cluster: str | None) -> dict[str, str]:
        fields = {"Host": gateway.host.authority, "Accept-Encoding": "identity", **(call.headers or {})}
        if call.body or call.method in ("POST", "PUT"):
            fields["Content-Length"] = str(call.body.length if call.body else 0)
        if cluster:
            fields[CLUSTER_HEADER] = cluster
        if token := self.keys.token:
            fields["Authorization"] = f"Bearer {token}"
        for name, value in fields.items():
            if re.search(r"[\0\r\n]", value):
                raise ValueError(f"the header {name} cannot have a line break")
        return fields

    async def _exchange(self, gateway: Gateway, request: Request) -> Response:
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

    def __init__(self, transport: Transport, patience: float | None = None, outlasts: Callable[[HeliographError], bool] = lambda _: False) -> None:
        self._transport = transport
        self._patience = transport.patience if patience is None else patience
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
        is_over = is_final(failure) or self._untrusted >= len(self._transport) or time.monotonic() >= self._until
        if is_over and not self._outlasts(failure):
            raise failure
        if is_final(failure):
            self._transport.leave()
        await self._transport.runtime.sleep(self._pause)
        self._pause = min(self._pause * 2, _PAUSE_SECONDS_MAX)


class _OneRound(Retries):
    def __init__(self, transport: Transport) -> None:
        super().__init__(transport, transport.silence_seconds)
        self._attempts = 0

    async def after(self, failure: HeliographError) -> None:
        self._attempts += 1
        if self._attempts >= len(self._transport):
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


def _cluster_id(reported: object) -> str | None:
    return reported if isinstance(reported, str) and _CLUSTER_ID.fullmatch(reported) else None


def _is_success(path: str, answer: Answer) -> bool:
    """False if any cluster would have answered so, whether or not it knows the client's receivers."""
    if path.startswith("/v1/uploads"):
        return answer.headers.get("Heliograph-Receipt", "pending") != "pending"
    return path != "/v1/rights"


def _lacks_route(path: str, failure: HeliographError) -> bool:
    """A gateway that would drop a path or labels has no routes under `/described`, and sends no codes."""
    reason = reason_of(failure)
    return reason == NO_SUCH_ROUTE or (reason is None and failure.status == 404 and "/described?" in path)


def _unreachable(gateway: Gateway, error: BaseException) -> HeliographError:
    where = f"{gateway.origin.ip}: " if gateway.origin.ip else ""
    if isinstance(error, ssl.SSLCertVerificationError):
        remedy = "pass a key file of this cluster as `key_file`, or use the host that the certificate names"
        return UntrustedError(0, f"the certificate of {gateway.address} is not trusted ({where}{error.verify_message}): {remedy}")
    remedy = "is the node running?"
    if gateway.origin.port == _NATIVE_PORT:
        remedy = f"{_NATIVE_PORT} may be the node's native port, but this module needs its HTTP port, 7480 by default"
    return HeliographError(0, f"{gateway.address} does not answer ({where}{error}): {remedy}")


def _gist(body: bytes) -> str:
    """The title of a page, or the start of a text."""
    text = body[:4096].decode(errors="replace")
    title = re.search(r"<(?:title|h1)>([^<]+)", text, re.IGNORECASE)
    return repr(" ".join((title[1] if title else text).split())[:200]) if text else "no reason"
