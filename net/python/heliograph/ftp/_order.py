"""The order in which one camera's uploads are handed over: that of their ends, on whichever connection."""

from __future__ import annotations

import contextlib
import threading
from collections import deque
from collections.abc import Callable, Iterator


class UploadOrder:
    def __init__(self) -> None:
        self._places: deque[object] = deque()
        self._moved = threading.Condition()

    @contextlib.contextmanager
    def place(self) -> Iterator[Callable[[float], bool]]:
        """Gives a function that waits for up to so many seconds, and says whether all earlier places are left."""
        own = object()

        def is_first(seconds: float) -> bool:
            with self._moved:
                return self._moved.wait_for(lambda: self._places[0] is own, seconds)

        with self._moved:
            self._places.append(own)
        try:
            yield is_first
        finally:
            with self._moved:
                self._places.remove(own)
                self._moved.notify_all()
