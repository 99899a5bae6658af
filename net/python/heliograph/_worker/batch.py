"""Calls a function with several images, and finds out which of its outcomes belongs to which."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from .._shared.frames import is_array, is_pair
from .._shared.handler import Handler
from .._shared.source import BYTES


def _watched(change: Callable[..., Any], may_replace: bool = False) -> Callable[..., Any]:
    def call(self: _Given, *arguments: Any, **options: Any) -> Any:
        self.note_padding()
        try:
            return change(self, *arguments, **options)
        finally:
            self.look(may_replace)

    return call


def _are_same(one: Sequence[object], other: Sequence[object]) -> bool:
    return len(one) == len(other) and all(left is right for left, right in zip(one, other))


class _Given(list[Any]):
    """The function's list.

    It stays in order while members only leave from its front, or are replaced by something new. Until one has left, it
    may also be padded at its end.
    """

    def __init__(self, images: Sequence[object] = ()) -> None:
        super().__init__(images)
        self._count = len(images)
        self._seen = tuple(images)
        self._padding: Sequence[object] = ()
        self.is_in_order = True

    def note_padding(self) -> bool:
        """Whether nothing but its padding has changed."""
        rest = self[len(self._seen) :]
        has_grown_late = len(self._seen) < self._count and len(rest) > len(self._padding)
        if has_grown_late or not _are_same(self[: len(self._seen)], self._seen):
            return False
        self._padding = rest
        return True

    def look(self, may_replace: bool = False) -> None:
        if self.note_padding():
            return
        if not _are_same(self[len(self) - len(self._padding) :], self._padding):
            self._padding = ()
        members = self[: len(self) - len(self._padding)]
        known = {id(member) for member in self._seen if member is not None}
        changed = [found for found, seen in zip(reversed(members), reversed(self._seen)) if found is not seen]
        if len(members) > len(self._seen) or any(not may_replace or id(found) in known for found in changed):
            self.is_in_order = False
        # One that leaves the front and stays in the padding has moved behind the others.
        if members and any(gone is pad for gone in self._seen[: -len(members)] for pad in self._padding):
            self.is_in_order = False
        self._seen = tuple(members)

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
    if is_pair(returned):
        raise TypeError("the function returned one encoded image for its batch: return a list with one for each image")
    values = _by_image(returned, images) if isinstance(returned, Mapping) else _by_position(returned, given, len(images))
    owners = [memoryview(value).obj for value in values if isinstance(value, BYTES)]
    owners += [_owner_of(value) for value in values if is_array(value) or is_pair(value)]
    buffers = [id(owner) for owner in owners if not isinstance(owner, bytes)]
    if len(set(buffers)) < len(buffers):
        raise ValueError("the function returned one buffer for several images: return bytes(buffer)")
    return values


def _owner_of(encoded: Any) -> Any:
    array = encoded[1] if is_pair(encoded) else encoded
    base = getattr(array, "base", None)
    return array if base is None else base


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
