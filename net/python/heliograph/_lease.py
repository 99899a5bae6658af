"""The requests of a worker about its pool and its leases."""

from __future__ import annotations

import secrets
from typing import Any, NamedTuple
from urllib.parse import quote, urlencode

from ._door import Door
from ._reads import inbox_path
from ._standing import Standing


class Pool(NamedTuple):
    """A name that is registered anew is another pool, and refuses these requests."""

    name: str
    inbox: str

    def path(self, route: str, **query: object) -> str:
        return f"/v1/pools/{quote(self.name, safe='')}/{route}?{urlencode({'inbox': self.inbox, **query})}"

    async def page(self, door: Door) -> dict[str, Any]:
        """Its counts and rules."""
        return await door.json("GET", f"{inbox_path(self.name)}?inbox={self.inbox}&limit=1", expects="pool")


class Ending(NamedTuple):
    """How an image is given back."""

    how: str
    reason: str = ""


UNTOUCHED = Ending("untouched")


class Lease:
    """It gets at most one image, so each request may be repeated."""

    def __init__(self, pool: Pool, standing: Standing) -> None:
        self.pool = pool
        self.standing = standing
        #: What giving back will say.
        self.ending = UNTOUCHED
        #: The cluster may hold an image for it.
        self.is_open = False
        self._id = secrets.token_hex(8)

    async def ask(self, door: Door, wait_ms: int, avoids_suspects: bool) -> dict[str, Any]:
        self.is_open = True
        path = self._path("", wait_ms=wait_ms, avoid_suspects=str(avoids_suspects).lower())
        answer = await door.json("PUT", path, expects="is_over")
        self.is_open = bool(answer["image"])
        return answer

    async def renew(self, door: Door, is_waiting: bool) -> dict[str, Any]:
        return await door.json("POST", self._path("/renew", waits=str(is_waiting).lower()), expects="is_over")

    async def give_back(self, door: Door) -> None:
        if self.is_open:
            await door.json("POST", self._path("/back", **self.ending._asdict()), expects="images")
            self.is_open = False

    def _path(self, route: str, **query: object) -> str:
        return self.pool.path(f"leases/{self._id}{route}", **self.standing.query(), **query)
