"""Reads the parts of a file for a check of its structure, within a bound of time."""

from __future__ import annotations

import os
import struct
import time
from typing import IO, Any

# The check follows a file's structure for at most this long. After that, the file counts as one that cannot be checked.
_SECONDS_MAX = 10.0


class TruncatedError(Exception):
    """The file is truncated. The text says what is missing."""


class UncheckableError(Exception):
    """The file does not say where it ends."""


class TooComplexError(Exception):
    """The check has reached one of its bounds."""


class Reader:
    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self.length = file.seek(0, os.SEEK_END)
        self._until = time.monotonic() + _SECONDS_MAX

    def peek(self, at: int, count: int) -> bytes:
        """Fewer at the end of the file."""
        if time.monotonic() > self._until:
            raise TooComplexError(f"its check takes over {_SECONDS_MAX:.0f} s")
        self._file.seek(min(at, self.length))
        return self._file.read(count)

    def need(self, end: int) -> None:
        if end > self.length:
            raise TruncatedError(f"it has {self.length} of at least {end} bytes")

    def unpack(self, layout: str, at: int) -> tuple[Any, ...]:
        count = struct.calcsize(layout)
        self.need(at + count)
        return struct.unpack(layout, self.peek(at, count))
