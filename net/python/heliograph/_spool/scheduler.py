"""Whose frames leave a spool next. Each sender has a queue of its own, so that one's refusals slow no other."""

from __future__ import annotations

import time
from collections import deque

from .folder import Frame

#: Refused frames need a request each. While others wait, they get one part of the time, and those so many.
_SHARE_OF_OTHERS = 9
#: With more senders, the idle ones are forgotten.
_SENDERS_MAX = 1024


class Lane:
    """The frames of one sender, oldest first."""

    def __init__(self) -> None:
        self.frames: deque[Frame] = deque()
        #: For its next request. It falls to 1 after any trouble or pause, so that few frames come into doubt.
        self.count_max = 1
        #: Its last frame was refused.
        self.is_refused = False


class Turns:
    def __init__(self) -> None:
        self._lanes: dict[str, Lane] = {}
        self._refused_rest_until = 0.0

    def add(self, frame: Frame, sender: str) -> None:
        if sender not in self._lanes:
            if len(self._lanes) >= _SENDERS_MAX:
                self._lanes = {name: lane for name, lane in self._lanes.items() if lane.frames}
            self._lanes[sender] = Lane()
        self._lanes[sender].frames.append(frame)

    def next_lane(self) -> Lane | None:
        """The one with the oldest frame, unless that one has to let others pass."""
        for lane in self._lanes.values():
            while lane.frames and lane.frames[0].has_left:
                lane.frames.popleft()
        is_resting = time.monotonic() < self._refused_rest_until
        waiting = (lane for lane in self._lanes.values() if lane.frames)
        return min(waiting, key=lambda lane: (is_resting and lane.is_refused, lane.frames[0].name.number), default=None)

    def on_refused(self, lane: Lane, seconds: float) -> None:
        """Finding that out took so long."""
        lane.is_refused = True
        self._refused_rest_until = time.monotonic() + _SHARE_OF_OTHERS * seconds

    def slow_down(self) -> None:
        for lane in self._lanes.values():
            lane.count_max = 1
