"""The names of workers, and of receivers that stand by."""

from __future__ import annotations

import contextlib
import itertools
import os
import re
import socket
from collections.abc import Iterator

from .log import shortened

_NAME_BYTES_MAX = 64

#: The default names that are in use. `setdefault` is atomic.
_names: dict[str, object] = {}


@contextlib.contextmanager
def named(chosen: str | None) -> Iterator[str]:
    """The chosen name, or else one that no other running worker has."""
    if chosen is not None:
        if not 1 <= len(chosen.encode()) <= _NAME_BYTES_MAX or re.search(r"[\x00-\x1f\x7f-\x9f]", chosen):
            raise ValueError(f"a worker's name has 1 to {_NAME_BYTES_MAX} bytes, and no control characters")
        yield chosen
        return
    owner = object()
    name = next(name for name in map(_default_name, itertools.count(1)) if _names.setdefault(name, owner) is owner)
    try:
        yield name
    finally:
        del _names[name]


def _default_name(number: int) -> str:
    ending = f":{os.getpid()}" if number == 1 else f":{os.getpid()}/{number}"
    return shortened(socket.gethostname(), _NAME_BYTES_MAX - len(ending)) + ending
