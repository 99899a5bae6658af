"""A condition variable for both threads and tasks."""

from __future__ import annotations

import math
import time
from collections.abc import Callable

from .runtime import Runtime, Wakeup

#: On Windows, Ctrl-C interrupts no wait.
_POLL_SECONDS = 1.0


class Condition:
    """Any number may wait. Only those whose wait is over are woken, since waking a thread costs as much as handling an image."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._waiters: dict[Wakeup, Callable[[], object]] = {}  # each use is one atomic call

    def notify(self) -> None:
        """Follows each change."""
        for wakeup, is_met in self._waiters.copy().items():
            if is_met():
                wakeup.set()

    async def until(self, is_met: Callable[[], object], seconds: float = math.inf) -> None:
        """Any thread may call `is_met`."""
        if is_met():
            return
        deadline = time.monotonic() + seconds
        wakeup = self._runtime.wakeup()
        self._waiters[wakeup] = is_met
        try:
            while not is_met() and (left := deadline - time.monotonic()) > 0:
                await wakeup.wait(min(left, _POLL_SECONDS))
        finally:
            del self._waiters[wakeup]
