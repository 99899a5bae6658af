"""The requests of a worker about its pool and its leases."""

from __future__ import annotations

import secrets
from collections.abc import Iterable
from itertools import groupby
from typing import Any, NamedTuple
from urllib.parse import quote, urlencode

from .._receiving.reads import inbox_path
from .._transport.transport import Transport
from .session import WorkerSession, runs_of


class Pool(NamedTuple):
    """A name that is registered anew is another pool, and refuses these requests."""

    name: str
    inbox: str

    def path(self, route: str, **query: object) -> str:
        return f"/v1/pools/{quote(self.name, safe='')}/{route}?{urlencode({'inbox': self.inbox, **query})}"

    async def page(self, transport: Transport) -> dict[str, Any]:
        """Its counts and rules."""
        return await transport.json("GET", f"{inbox_path(self.name)}?inbox={self.inbox}&limit=1", expects="pool")


class Ending(NamedTuple):
    """How an image is given back."""

    how: str
    reason: str = ""


UNTOUCHED = Ending("untouched")
#: For a shared image: it costs no attempt, and its next lease is a single one.
SINGLED_OUT = Ending("failed", "its batch failed")


class Lease:
    """It gets at most one image, so each request may be repeated. A request for a batch also uses the ids that follow."""

    def __init__(self, pool: Pool, worker: str, session: WorkerSession, number: int | None = None) -> None:
        self.pool = pool
        self.worker = worker
        self.session = session
        self.number = secrets.randbits(63) + 1 if number is None else number
        #: What giving back will say.
        self.ending = UNTOUCHED
        #: The cluster may hold an image for it.
        self.is_open = False
        self._batch = 0  # how many ids its requests cover, if it stands for a batch

    async def ask(self, transport: Transport, wait_ms: int, avoids_suspects: bool, batch: int, is_ahead: bool) -> dict[str, Any]:
        self.is_open = True
        self._batch = max(self._batch, batch)
        ahead = {"ahead": "true"} if is_ahead else {}
        path = self._path("", batch, wait_ms=wait_ms, avoid_suspects=str(avoids_suspects).lower(), session=self.session.keys.session, **ahead)
        answer = await transport.json("PUT", path, expects="is_over")
        self.is_open = bool(answer["image"])
        if self.is_open and not answer.get("batch"):
            self._batch = 0
        return answer

    def member(self, lease_id: str) -> Lease:
        """The own lease of an image in its batch."""
        lease = Lease(self.pool, self.worker, self.session, int(lease_id, 16))
        lease.is_open = True
        return lease

    async def renew(self, transport: Transport, is_waiting: bool) -> dict[str, Any]:
        return await transport.json("POST", self._path("/renew", self._batch, waits=str(is_waiting).lower()), expects="is_over")

    async def give_back(self, transport: Transport) -> None:
        await give_back(transport, [self])

    def _path(self, route: str, batch: int, **query: object) -> str:
        if batch:
            query["batch"] = batch
        return self.pool.path(f"leases/{self.number:016x}{route}", worker=self.worker, failures=self.session.failures, **query)


async def give_back(transport: Transport, leases: Iterable[Lease]) -> None:
    """Ends those that are open. Consecutive ones that cost no attempt share a request."""
    held = sorted((lease for lease in leases if lease.is_open), key=lambda lease: lease.number)
    # Only `UNTOUCHED` and `SINGLED_OUT` are one object for several leases.
    groups = groupby(held, key=lambda lease: id(lease.ending))
    runs = [run for _, alike in groups for run in runs_of(alike, lambda lease: lease.number)]
    for run in runs:
        first = run[0]
        batch = len(run) if len(run) > 1 or first.ending is SINGLED_OUT else first._batch
        await transport.json("POST", first._path("/back", batch, **first.ending._asdict()), expects="images")
        for lease in run:
            lease.is_open = False
