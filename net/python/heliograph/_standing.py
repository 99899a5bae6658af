"""A worker's name, and its failures in a row. One that fails on every image slows down, and leaves them to the others."""

from __future__ import annotations

import contextlib
import itertools
import os
import re
import socket
from collections.abc import Iterator

from ._log import Reminder, shortened

_NAME_BYTES_MAX = 64
_FAILURES_BEFORE_PAUSE = 8
_PAUSE_SECONDS_MIN = 0.5
_PAUSE_SECONDS_MAX = 30.0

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


class Standing:
    """Of one worker. `who` begins its log lines."""

    def __init__(self, name: str, who: str) -> None:
        self._name = name
        self._who = who
        self._failures = 0
        self._first_failures = 0  # only these slow it down: an image that has failed before is probably bad
        self._pause = 0.0
        self._is_pause_due = False
        self._reminder = Reminder()

    def query(self) -> dict[str, object]:
        """What the cluster is told with each request about a lease."""
        return {"worker": self._name, "failures": self._failures}

    def on_failure(self, attempt: int) -> None:
        self._failures += 1
        if attempt > 1:
            return
        self._first_failures += 1
        # The failures of one batch lengthen the pause only once.
        if self._first_failures >= _FAILURES_BEFORE_PAUSE and not self._is_pause_due:
            self._pause = min(max(2 * self._pause, _PAUSE_SECONDS_MIN), _PAUSE_SECONDS_MAX)
            self._is_pause_due = True
            self._reminder.warn(f"{self._who} failed on {self._first_failures} images in a row, and slows down until one succeeds")

    def on_success(self) -> None:
        self._failures = self._first_failures = 0
        self._pause = 0.0
        self._is_pause_due = False
        self._reminder.end(f"{self._who} has recovered, and works at full speed")

    def take_pause(self) -> float:
        """The seconds to wait before the next lease."""
        if not self._is_pause_due:
            return 0.0
        self._is_pause_due = False
        return self._pause
