"""What a worker decides: how many images it leases, when it gives them back, and when it pauses.

There is no input, output or clock here. tests/workers/traces holds Rust and TypeScript to the same rules. Times are seconds.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable
from typing import TypeVar

from .._transport.bundle import ITEMS_MAX
from .key_order import KeyProgress

#: A worker leases what its function does in this time.
_PREFETCH_TIME = 0.25
#: Images wait at most this long behind one call.
PREFETCH_HOLD_MAX = 1.0
#: A worker that fails on so many images in a row is probably broken, and leaves the pool to the others.
_SLOWDOWN_AFTER_FAILURES = 8
_SLOWDOWN_PAUSE_FIRST = 0.5
_SLOWDOWN_PAUSE_MAX = 30.0
_RENEWAL_MIN = 0.1

T = TypeVar("T")


class WorkerSession:
    """Of one worker, with the options of `work`. `warn` hears when it slows down or recovers."""

    def __init__(self, prefetch: int, batch: int | None, batch_wait: float, warn: Callable[[str], None]) -> None:
        if not isinstance(prefetch, int) or not 0 <= prefetch <= ITEMS_MAX:
            raise ValueError(f"`prefetch` is a number of images from 0 to {ITEMS_MAX}")
        if batch is not None and (type(batch) is not int or not 1 <= batch <= ITEMS_MAX):
            raise ValueError(f"`batch` is a number of images from 1 to {ITEMS_MAX}")
        if not isinstance(batch_wait, (int, float)) or not 0 <= batch_wait < math.inf:
            raise ValueError("`batch_wait` is a number of seconds, 0 or more")
        self.prefetch = prefetch
        #: 0 if the function takes single images.
        self.batch = batch or 0
        self.batch_wait = batch_wait
        #: Since the last image was finished.
        self.failures = 0
        self._first_failures = 0  # only these slow it down: an image that has failed before is probably bad
        self._pause = 0.0
        self._paused_until = -math.inf
        self._job_time: float | None = None  # a moving mean
        self._window = 0
        self._warn = warn
        self.keys = KeyProgress()

    def ahead(self) -> int:
        """How many images to lease while the function runs."""
        images = min(self._window, self.prefetch)
        return images if images > 1 else 0

    def ask(self) -> int:
        """How many to lease with none in hand. 0 asks for one that is leased alone."""
        return max(self.ahead(), self.batch)

    def pause(self, now: float) -> float:
        """The time until the next lease."""
        return max(self._paused_until - now, 0.0)

    def holds_too_long(self, waiting: int, call_time: float) -> bool:
        """Whether to return the images that wait behind a call: it is slow, or they were leased for much quicker calls."""
        return call_time >= PREFETCH_HOLD_MAX or waiting > 4 * self.ahead()

    def on_returned(self, images: int, call_time: float) -> None:
        """The window grows with each quick call, and shrinks at once after a slow one."""
        time = max(call_time / images, 1e-9)
        if self._job_time is None or time >= _PREFETCH_TIME:
            self._job_time = time
        else:
            self._job_time = (7 * self._job_time + time) / 8
        next_call = images if call_time < PREFETCH_HOLD_MAX else 0
        wanted = max(int(_PREFETCH_TIME / self._job_time), next_call)
        self._window = min(wanted, self._window + 3 * images, ITEMS_MAX)

    def on_failed(self, attempt: int, now: float) -> None:
        self._window = 0
        self.failures += 1
        if attempt > 1:
            return
        self._first_failures += 1
        # The failures of one batch lengthen the pause only once.
        if self._first_failures >= _SLOWDOWN_AFTER_FAILURES and now >= self._paused_until:
            self._pause = min(max(2 * self._pause, _SLOWDOWN_PAUSE_FIRST), _SLOWDOWN_PAUSE_MAX)
            self._paused_until = now + self._pause
            self._warn(f"failed on {self._first_failures} images in a row, and slows down until one succeeds")

    def on_finished(self) -> None:
        if self._pause:
            self._warn("has recovered, and works at full speed")
        self.failures = self._first_failures = 0
        self._pause = 0.0
        self._paused_until = -math.inf


def renew_after(lease_time: float) -> float:
    """The time until a lease is renewed: early enough to find another node if this one is silent."""
    return max(lease_time / 4, _RENEWAL_MIN)


def runs_of(leases: Iterable[T], id_of: Callable[[T], int]) -> list[list[T]]:
    """Groups leases into runs of consecutive ids, since one request covers a run."""
    runs: list[list[T]] = []
    for lease in leases:
        if runs and id_of(runs[-1][-1]) + 1 == id_of(lease):
            runs[-1].append(lease)
        else:
            runs.append([lease])
    return runs
