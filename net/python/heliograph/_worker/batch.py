"""Calls a function with several images, and finds out which of its outcomes belongs to which."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from .._sending.outcome import NO_RESULT
from .._shared.errors import MisuseError
from .._shared.frames import is_array, is_pair
from .._shared.handler import Handler
from .._shared.source import BYTES

_REMEDY = "return a dict, such as {image: outcome_of(image) for image in images}"


async def collect_batch(handler: Handler, images: Sequence[object]) -> Sequence[object]:
    """What the function returns for each image. Positions prove nothing, since it may have sorted a copy of its list."""

    def refuse(_: object) -> None:
        raise MisuseError(f"a function for batches yields nothing, so the images stay: {_REMEDY}")

    # The function gets a list of its own, so it may sort, pad or empty it.
    returned = await handler.run(list(images), refuse)
    # In place of the dict, NO_RESULT finishes all images without results. So does None, if there is no `result_to`.
    if returned is None or returned is NO_RESULT:
        return [returned] * len(images)
    if not isinstance(returned, Mapping):
        raise MisuseError(f"a {type(returned).__name__} does not say which outcome belongs to which image, so the images stay: {_REMEDY}")
    values = _by_image(returned, images)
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
