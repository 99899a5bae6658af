"""Turns the return value of a worker's function into requests. The gateway adds what is inherited from the input.

Outcomes copy all that they are given: the function may use it again for the next output, or the next image of its batch.
"""

from __future__ import annotations

import contextlib
import enum
import io
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import islice
from typing import Any, Final, NamedTuple
from urllib.parse import urlencode

from .._shared.frames import unwrapped
from .._shared.handler import Handler
from .._shared.labels import Labels, label_pairs, removal_pairs
from .._shared.source import BYTES, IMAGE_BYTES_MAX
from .request import names_of

_OUTPUTS_MAX = 10_000
#: No valid name, type and labels need more. A server may not even answer a much longer request.
_QUERY_BYTES_MAX = 8 << 10


@dataclass
class Output:
    """A further image that a worker makes, such as a crop. By default it is named STEM-N.EXT, and goes where the result goes."""

    #: Also what `cv2.imencode` returns, which becomes bytes.
    data: bytes | bytearray | memoryview | Any
    name: str | None = None
    labels: Labels | None = None
    content_type: str | None = None
    to: str | Iterable[str] | None = None
    #: Keys of inherited labels that it leaves out.
    remove_labels: str | Iterable[str] = ()

    def __post_init__(self) -> None:
        self.data = _bytes_of(self.data, "an output")
        self.labels = _copy_of(self.labels)
        self.remove_labels = _keys_of(self.remove_labels)
        if isinstance(self.to, Iterable) and not isinstance(self.to, str):
            self.to = list(self.to)


@dataclass
class Result:
    """New bytes, with the input's path, time, origin and labels. `labels` replace those with the same key."""

    #: Also what `cv2.imencode` returns, which becomes bytes.
    data: bytes | bytearray | memoryview | Any
    name: str | None = None
    labels: Labels | None = None
    content_type: str | None = None
    outputs: Iterable[Output] = ()
    #: Keys of inherited labels that it leaves out.
    remove_labels: str | Iterable[str] = ()

    def __post_init__(self) -> None:
        # Wrong data is refused later, where it fails only its own image of a batch.
        with contextlib.suppress(TypeError):
            self.data = unwrapped(self.data)
        self.data = bytes(self.data) if isinstance(self.data, BYTES) else self.data
        self.labels = _copy_of(self.labels)
        self.remove_labels = _keys_of(self.remove_labels)
        self.outputs = _list_of(self.outputs)


@dataclass
class PassOn:
    """The input is its own result, and is not uploaded. `labels` replace those with the same key."""

    labels: Labels | None = None
    name: str | None = None
    outputs: Iterable[Output] = ()
    #: Keys of inherited labels that it leaves out.
    remove_labels: str | Iterable[str] = ()

    def __post_init__(self) -> None:
        self.labels = _copy_of(self.labels)
        self.remove_labels = _keys_of(self.remove_labels)
        self.outputs = _list_of(self.outputs)


OUTCOMES = (Result, PassOn, Output)


class _NoResult(enum.Enum):
    """An enum keeps its identity when it comes back from a process pool."""

    NO_RESULT = "no result"


#: The image is done, and `result_to` gets nothing for it.
NO_RESULT: Final = _NoResult.NO_RESULT


class Part(NamedTuple):
    """One image to send. It shares nothing with the function's objects."""

    #: Under the input's address.
    endpoint: str
    #: None for the input's own bytes.
    data: bytes | None
    query: str
    #: In place of the worker's receivers.
    to: str | None = None


async def collect(handler: Handler, image: object, has_receivers: bool) -> object:
    """What the function returns, or all that it yields."""
    pieces = io.BytesIO()
    has_yielded = False
    has_declined = False

    def add(piece: object) -> None:
        nonlocal has_yielded, has_declined
        # An async generator cannot return it.
        if piece is NO_RESULT:
            has_declined = True
            return
        if has_receivers:
            piece = unwrapped(piece)
        if isinstance(piece, BYTES):
            has_yielded = True
            pieces.write(bytes(piece))
        elif has_receivers or isinstance(piece, OUTCOMES):
            raise TypeError(f"a worker's function yields the bytes of its result, not {type(piece).__name__}")
        if pieces.tell() > IMAGE_BYTES_MAX:
            raise ValueError("the result is larger than any cluster takes")

    value = await handler.run(image, add)
    if has_declined and value is None:
        value = NO_RESULT
    if has_yielded and value is not None:
        raise TypeError("a worker's function yields its result or returns it, but not both")
    return pieces.getvalue() if has_yielded else value


def parts_of(value: object) -> list[Part]:
    """The outputs, and then the result. Empty if there is no result."""
    if value is None or value is NO_RESULT:
        return []
    value = unwrapped(value)
    if isinstance(value, BYTES):
        return [Part("result", _bytes_of(value, "the result"), "")]
    if isinstance(value, Result):
        last = Part("result", _bytes_of(value.data, "the result"), _query_of(value, value.content_type))
    elif isinstance(value, PassOn):
        last = Part("forward", None, _query_of(value, None))
    else:
        raise TypeError(f"a worker's function returns a Result, a PassOn, bytes or NO_RESULT, not {type(value).__name__}")
    if last.query:
        # A gateway that would ignore the query does not have this endpoint.
        last = last._replace(endpoint=f"{last.endpoint}/described")
    return [*(_part_of(output, number) for number, output in enumerate(value.outputs, 1)), last]


def _part_of(output: object, number: int) -> Part:
    if not isinstance(output, Output):
        raise TypeError(f"output {number} has the type {type(output).__name__}: write Output(data)")
    if number > _OUTPUTS_MAX:
        raise ValueError(f"an image has at most {_OUTPUTS_MAX} outputs")
    query = _query_of(output, output.content_type)
    to = None if output.to is None else names_of(output.to)
    return Part(f"outputs/{number}", bytes(output.data), query, to)


def _copy_of(labels: Labels | None) -> Labels | None:
    return {key: _frozen(value) for key, value in labels.items()} if isinstance(labels, Mapping) else labels


def _frozen(value: object) -> object:
    if isinstance(value, (list, tuple)):
        return [_frozen(member) for member in value]
    return _copy_of(value) if isinstance(value, Mapping) else value


def _keys_of(keys: str | Iterable[str]) -> list[str]:
    return [keys] if isinstance(keys, str) else list(keys)


def _list_of(outputs: Iterable[Output]) -> list[Output]:
    """Runs a generator now, while its variables are still those of this image. One output too many is enough to refuse them."""
    return list(islice(outputs, _OUTPUTS_MAX + 1))


def _bytes_of(data: object, what: str) -> bytes:
    data = unwrapped(data)
    if not isinstance(data, BYTES):
        raise TypeError(f"the data of {what} must be bytes, not {type(data).__name__}")
    if not (copy := bytes(data)):
        raise ValueError(f"{what} is empty: an image has at least one byte, and NO_RESULT means no result")
    return copy


def _query_of(outcome: Result | PassOn | Output, content_type: str | None) -> str:
    """Refuses the usual mistakes before any output is sent. The gateway checks the rest."""
    name = outcome.name
    labels = outcome.labels
    pairs = [(key, text) for key, text in (("file_name", name), ("content_type", content_type)) if text is not None]
    if not all(isinstance(text, str) for _, text in pairs) or not isinstance(labels or {}, Mapping):
        raise TypeError("`name` and `content_type` are texts, and `labels` is a dict: pass them by keyword")
    if name is not None and (name in ("", ".", "..") or "/" in name):
        raise ValueError(f"the name {name!r} must be a file name, without a directory")
    for key in [*(labels or {}), *outcome.remove_labels]:
        if not isinstance(key, str) or not re.fullmatch(r"[A-Za-z0-9._-]+", key):
            raise ValueError(f"{key!r} is not the key of a label: use a text of letters, digits, '.', '_' and '-'")
    query = urlencode(pairs + label_pairs(labels, _refuse) + removal_pairs(outcome.remove_labels))
    if len(query) > _QUERY_BYTES_MAX:
        raise ValueError("the name or the labels are too long: a name has at most 255 bytes, and the labels that a worker adds 2 KiB")
    return query


def _refuse(value: object) -> str:
    raise TypeError(f"must be a text, a number, a boolean, None, a list or a dict, not {type(value).__name__}")
