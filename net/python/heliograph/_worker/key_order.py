"""Keeps a worker's function in the order of each key, also among images that were leased ahead.

A worker has leased images 1 to 3 of a key, and 1 fails. The cluster ends the other two leases, but the worker has their bytes
already. So an image that was leased behind another one begins only if the function has just had that.
"""

from __future__ import annotations

import secrets
import threading
from collections.abc import Sequence

from .._receiving.image import BaseImage

#: With more keys, the oldest are forgotten. The function then begins with those anew.
_KEYS_MAX = 65_536


class KeyProgress:
    """The last image of each key that one worker's function has got, unless its job has failed. Threads share it."""

    def __init__(self) -> None:
        #: Tells the worker from its namesakes.
        self.session = f"{secrets.randbits(63) + 2:016x}"
        self._last: dict[str, int] = {}
        self._lock = threading.Lock()

    def begin(self, image: BaseImage) -> bool:
        """Notes that the function gets an image, and sets its `begins_key`. False if it is out of turn."""
        if image.order_key is None:
            return True
        with self._lock:
            image.begins_key = self._last.get(image.order_key, 0) != image._previous
            if image.begins_key and image._is_ahead:
                return False
            self._last.pop(image.order_key, None)
            self._last[image.order_key] = image.place
            if len(self._last) > _KEYS_MAX:
                del self._last[next(iter(self._last))]
        return True

    def forget(self, image: BaseImage) -> None:
        """Its job has not finished it, so nothing continues from it."""
        if image.order_key is not None:
            with self._lock:
                self._last.pop(image.order_key, None)


def count_in_order(images: Sequence[BaseImage], endings: Sequence[object]) -> int:
    """How many of the first images can be committed together. Each way to end has its own request, so a key must keep to one."""
    ending_of: dict[str, object] = {}
    for count, (image, ending) in enumerate(zip(images, endings)):
        if image.order_key is not None and ending_of.setdefault(image.order_key, ending) != ending:
            return count
    return len(images)
