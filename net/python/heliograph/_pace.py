"""How many images a worker holds, going by the speed of its function."""

from __future__ import annotations

import math

from ._bundle import ITEMS_MAX

#: Images wait at most this long behind one call.
SLOW_SECONDS = 1.0
#: One request leases the work of this time.
_LEASED_SECONDS = 0.25
#: When a function has become slower, images beyond the work of this time go back.
_HELD_SECONDS = 2.0
#: The speed is an average over about this time.
_WINDOW_SECONDS = 0.5
_GROWTH = 4


class Pace:
    """Of one worker, with the options of `work`."""

    def __init__(self, prefetch: int, batch: int | None, batch_wait: float) -> None:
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
        self._last_amount = 1
        self._seconds = 0.0
        self._images = 0.0
        self._rate = 0.0  # images a second
        self._has_failed = False

    def on_call(self, images: int, seconds: float) -> None:
        self._images += images
        self._seconds += max(seconds, 1e-6)
        self._rate = self._images / self._seconds
        share = min(1.0, _WINDOW_SECONDS / self._seconds, ITEMS_MAX / self._images)
        self._images *= share
        self._seconds *= share

    def on_leased(self, amount: int) -> None:
        self._last_amount = max(amount, self.batch, 1)

    def on_end(self, has_failed: bool) -> None:
        self._has_failed = has_failed

    def amount(self) -> int:
        """How many images to ask for. 0 asks for one that is leased alone."""
        amount = 0 if self._has_failed else min(int(self._rate * _LEASED_SECONDS), _GROWTH * self._last_amount, self.prefetch)
        if self.batch:
            return max(amount - amount % self.batch, self.batch)
        return amount if amount >= 2 else 0

    def amount_ahead(self) -> int:
        """How many to ask for while the function runs."""
        is_slow = self._rate * SLOW_SECONDS < self.batch
        return 0 if is_slow or self._has_failed else min(self.amount(), self.prefetch)

    def waiting_max(self) -> int:
        """How many may wait for the function."""
        return max(int(self._rate * _HELD_SECONDS), self.batch, 1)
