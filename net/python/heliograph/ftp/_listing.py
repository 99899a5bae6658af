"""The files and folders that all connections of one camera see. None is real.

An entry lasts while the connection that made it is open, and for at least a minute. If it lasted longer, a client that
looks before it uploads could skip the next picture of that name.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import NamedTuple

_ENTRIES_MAX = 10_000
_SECONDS_MIN = 60.0


class Entry(NamedTuple):
    #: None for a folder.
    length: int | None
    #: In seconds since 1970.
    modified: float
    #: Whether its connection is open.
    is_held: Callable[[], bool]

    def is_visible(self) -> bool:
        return time.time() - self.modified < _SECONDS_MIN or self.is_held()


class Listing:
    """The virtual files and folders, by absolute path. Any thread may call it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        #: Oldest first.
        self._entries: dict[str, Entry] = {}

    def add(self, path: str, entry: Entry) -> None:
        with self._lock:
            self._entries.pop(path, None)
            self._entries[path] = entry
            while self._entries:
                oldest = next(iter(self._entries))
                if len(self._entries) <= _ENTRIES_MAX and self._entries[oldest].is_visible():
                    break
                del self._entries[oldest]

    def remove(self, path: str) -> None:
        with self._lock:
            self._entries.pop(path, None)

    def get(self, path: str) -> Entry | None:
        entry = self._entries.get(path)
        return entry if entry and entry.is_visible() else None

    def names_in(self, folder: str) -> list[str]:
        prefix = folder.rstrip("/") + "/"
        with self._lock:
            below = [path for path, entry in self._entries.items() if path.startswith(prefix) and entry.is_visible()]
        return list({path[len(prefix) :].split("/")[0] for path in below} - {""})
