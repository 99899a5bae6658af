"""Calls a function with several images, and finds out which of its outcomes belongs to which."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from ._handler import Handler
from ._source import BYTES


def _watched(change: Callable[..., Any], may_replace: bool = False) -> Callable[..., Any]:
    def call(self: _Given, *arguments: Any, **options: Any) -> Any:
        try:
            return change(self, *arguments, **options)
        finally:
            self.look(may_replace)

    return call


class _Given(list[Any]):
    """The function's list. It stays in order while members only leave from its front, or are replaced by something new."""

    def __init__(self, images: Sequence[object] = ()) -> None:
        super().__init__(images)
        self._seen = tuple(images)
        self.is_in_order = True

    def look(self, may_replace: bool = False) -> None:
        known = {id(member) for member in self._seen if member is not None}
        changed = [found for found, seen in zip(reversed(self), reversed(self._seen)) if found is not seen]
        if len(self) > len(self._seen) or any(not may_replace or id(found) in known for found in changed):
            self.is_in_order = False
        self._seen = tuple(self)

    def __reduce__(self) -> tuple[Any, ...]:
        return list, (list(self),)

    # Each may be undone or overwritten before the function returns.
    __delitem__ = _watched(list.__delitem__)
    __setitem__ = _watched(list.__setitem__, may_replace=True)
    pop = _watched(list.pop)
    remove = _watched(list.remove)
    reverse = _watched(list.reverse)
    sort = _watched(list.sort)


async def collect_batch(handler: Handler, images: Sequence[object]) -> Sequence[object]:
    """What the function returns for each image."""

    def refuse(_: object) -> None:
        raise TypeError("a function for batches returns a list or a dict, and yields nothing")

    given = _Given(images)
    returned = await handler.run(given, refuse)
    if returned is None:
        return [None] * len(images)
    values = _by_image(returned, images) if isinstance(returned, Mapping) else _by_position(returned, given, len(images))
    owners = [memoryview(value).obj for value in values if isinstance(value, BYTES)]
    buffers = [id(owner) for owner in owners if not isinstance(owner, bytes)]
    if len(set(buffers)) < len(buffers):
        raise ValueError("the function returned one buffer for several images: return bytes(buffer)")
    return values


def _by_image(returned: Mapping[object, object], images: Sequence[object]) -> Sequence[object]:
    if len(returned) != len(images) or not all(image in returned for image in images):
        raise ValueError(f"the keys of the function's dict must be its {len(images)} images: return {{image: outcome}} for each")
    return [returned[image] for image in images]


def _by_position(returned: object, given: _Given, count: int) -> Sequence[object]:
    if not isinstance(returned, (list, tuple)):
        raise TypeError(f"a function for batches returns a list, a dict or None, not {type(returned).__name__}")
    if len(returned) != count:
        raise ValueError(f"the function returned {len(returned)} outcomes for {count} images: return one for each")
    given.look()
    # Nobody could tell which result belongs to which image.
    if count > 1 and not given.is_in_order:
        raise ValueError("the function changed its list of images: keep their order, or return {image: outcome}")
    return returned
