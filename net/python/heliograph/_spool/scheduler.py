"""Chooses whose frames leave a spool next. Each sender has a queue of its own, so that one's refusals slow no other."""

from __future__ import annotations

import time
from collections import deque

from .folder import Frame

#: Refused frames need a request each. While others wait, they get one part of the time, and those so many.
_SHARE_OF_OTHERS = 9
#: With more senders, the idle ones are forgotten.
_SENDERS_MAX = 1024


class SenderQueue:
    """The frames of one sender, oldest first."""

    def __init__(self) -> None:
        self.frames: deque[Frame] = deque()
        #: For its next request. It falls to 1 after any failure or pause, so that few frames come into doubt.
        self.count_max = 1
        #: Its last frame was refused.
        self.is_refused = False


class Scheduler:
    def __init__(self) -> None:
        self._queues: dict[str, SenderQueue] = {}
        self._refused_rest_until = 0.0

    def add(self, frame: Frame, sender: str) -> None:
        if sender not in self._queues:
            if len(self._queues) >= _SENDERS_MAX:
                self._queues = {name: queue for name, queue in self._queues.items() if queue.frames}
            self._queues[sender] = SenderQueue()
        self._queues[sender].frames.append(frame)

    def next_queue(self) -> SenderQueue | None:
        """The one with the oldest frame, unless that one has to let others pass."""
        for queue in self._queues.values():
            while queue.frames and queue.frames[0].has_left:
                queue.frames.popleft()
        is_resting = time.monotonic() < self._refused_rest_until
        waiting = (queue for queue in self._queues.values() if queue.frames)
        return min(waiting, key=lambda queue: (is_resting and queue.is_refused, queue.frames[0].name.number), default=None)

    def on_refused(self, queue: SenderQueue, seconds: float) -> None:
        """Finding that out took so long."""
        queue.is_refused = True
        self._refused_rest_until = time.monotonic() + _SHARE_OF_OTHERS * seconds

    def slow_down(self) -> None:
        for queue in self._queues.values():
            queue.count_max = 1
