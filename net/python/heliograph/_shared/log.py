"""What the module tells people: log lines, warnings, and the reasons of failed attempts."""

from __future__ import annotations

import inspect
import logging
import math
import os
import time
import traceback
import warnings
from collections.abc import Iterable
from types import FrameType

#: It has no handler, so Python prints its warnings unless the program configures logging.
LOG = logging.getLogger("heliograph")

_PACKAGE = os.path.dirname(os.path.dirname(__file__)) + os.sep
_REMINDER_SECONDS = 60.0
_REASON_BYTES_MAX = 512
#: Leaves room for the worker's name, which the cluster appends.
_TRACE_BYTES_MAX = 432
_MESSAGE_BYTES_MAX = 256

#: Calls with their line numbers, the innermost last.
Frames = Iterable[tuple[FrameType, int]]


class Reminder:
    """A warning about a lasting state: once, then each minute."""

    def __init__(self) -> None:
        self._warned_at = -math.inf

    def warn(self, text: str) -> None:
        if time.monotonic() - self._warned_at >= _REMINDER_SECONDS:
            self._warned_at = time.monotonic()
            LOG.warning(text)

    def end(self, text: str) -> None:
        """Says that the state is over, if there was a warning."""
        if self._warned_at > -math.inf:
            self._warned_at = -math.inf
            LOG.warning(text)


def warn(text: str) -> None:
    """A `RuntimeWarning` that points at the user's call."""
    frame = inspect.currentframe()
    level = 1
    while frame and is_ours(frame):
        frame = frame.f_back
        level += 1
    warnings.warn(text, RuntimeWarning, stacklevel=level)


def is_ours(frame: FrameType) -> bool:
    return frame.f_code.co_filename.startswith(_PACKAGE)


def reason_of(error: BaseException) -> str:
    """The end of the traceback, with the error's type and message last."""
    return traced(traceback.walk_tb(error.__traceback__), summary_of(error))


def summary_of(error: BaseException) -> str:
    """The error's type and message."""
    try:
        return shortened(f"{type(error).__name__}: {error}", _REASON_BYTES_MAX)
    except Exception:
        return type(error).__name__


def traced(frames: Frames, message: str) -> str:
    """The message, after as many of the user's innermost calls as fit into a reason."""
    reason = shortened(message, _MESSAGE_BYTES_MAX)
    for frame, line in reversed([call for call in frames if not is_ours(call[0])]):
        file = shortened(os.path.basename(frame.f_code.co_filename), 64)
        longer = f"{file}:{line} in {shortened(frame.f_code.co_name, 64)} > {reason}"
        if len(longer.encode()) > _TRACE_BYTES_MAX:
            break
        reason = longer
    return reason


def shortened(text: str, bytes_max: int) -> str:
    return text.encode(errors="replace")[:bytes_max].decode(errors="ignore")
