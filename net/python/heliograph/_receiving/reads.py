"""Tracks the images that the program failed to read. They must not be acknowledged, even if it caught the error."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Mapping
from typing import Any
from urllib.parse import quote

from .._shared.errors import NotGatewayError, HeliographError, UnreadError
from .._shared.runtime import T
from .._transport.transport import Transport

_POLL_SECONDS = 0.01


class Reads:
    """The images of a list and of the lists that follow it share this, since one acknowledgement deletes all earlier images.

    Threads share it, too: each change is one atomic call of a list or dict.
    """

    def __init__(self, page: Mapping[str, Any]) -> None:
        self._name: str = page["name"]
        self._inbox: str = page["inbox"]
        self._running: list[int] = []
        self._unawaited: list[tuple[int, str]] = []  # place and call
        #: By place: why the last attempt failed.
        self.failures: dict[int, BaseException] = {}

    def __getstate__(self) -> dict[str, object]:
        """A copy of an image has read nothing."""
        return {**vars(self), "_running": [], "_unawaited": [], "failures": {}}

    @contextlib.contextmanager
    def attempt(self, place: int, is_needed: bool = True) -> Iterator[None]:
        """Surrounds reading or saving an image. One that is not needed is only waited for."""
        failures = self.failures if is_needed else {}
        earlier = failures.get(place)
        self._running.append(place)
        try:
            yield
            # This makes up for an earlier attempt, but not for one that failed beside it.
            if failures.get(place) is earlier:
                failures.pop(place, None)
        except BaseException as failure:
            failures[place] = failure
            raise
        finally:
            self._running.remove(place)

    def on_read(self, place: int) -> None:
        """As an `attempt` that succeeds at once."""
        self.failures.pop(place, None)

    def promised(self, place: int, name: str, call: Callable[[], Awaitable[T]]) -> Coroutine[Any, Any, T]:
        """A coroutine that keeps its image from being acknowledged until it is awaited."""

        async def keep() -> T:
            self._unawaited.remove((place, name))
            return await call()

        self._unawaited.append((place, name))
        keep.__qualname__ = name
        return keep()

    async def check(self, transport: Transport, upto: int) -> None:
        """Waits for others that read images up to this place. Fails if one is unread, and the cluster may still have it."""
        if not (self._running or self._unawaited or self.failures):
            return
        while any(place <= upto for place in self._running.copy()):
            await transport.runtime.sleep(_POLL_SECONDS)
        for place, name in self._unawaited:
            if place <= upto:
                raise UnreadError(0, f"the image at place {place} is not acknowledged, since `{name}` was never awaited: add `await`")
        for place, failure in sorted(self.failures.copy().items()):
            if place > upto:
                break
            status = failure.status if isinstance(failure, HeliographError) else 0
            if not is_damaged(failure) and not (status == 404 and await self.is_gone(transport, place)):
                why = str(failure) or type(failure).__name__
                text = f"the image at place {place} is not acknowledged, since it could not be read or saved: {why}"
                raise UnreadError(status, text) from failure
            self.failures.pop(place, None)

    def is_clear(self, upto: int) -> bool:
        """Whether `check` has nothing to wait for or to ask."""
        return all(place > upto for place in [*self._running, *self.failures])

    async def is_gone(self, transport: Transport, place: int) -> bool:
        """Asks the inbox itself. A 404 may also come from another cluster at the same address."""
        path = f"{inbox_path(self._name)}?inbox={self._inbox}&after={place - 1}&limit=1"
        page = await transport.json("GET", path, expects="received_upto")
        return all(image["place"] != place or image.get("is_erased") for image in page["images"])


def is_damaged(failure: BaseException) -> bool:
    """Whether the cluster itself says that it has no bytes of the image."""
    return isinstance(failure, HeliographError) and failure.status == 410 and not isinstance(failure, NotGatewayError)


def inbox_path(name: str) -> str:
    return f"/v1/inboxes/{quote(name, safe='')}"
