"""Limits control connections. At the limit an idle one is evicted, so a camera's stale connections cannot lock it out."""

from __future__ import annotations

import contextlib
import select
import socket
import threading
import time
from collections import Counter

_POLL_SECONDS = 0.002
#: A connection that is silent for longer is probably forgotten.
_FORGOTTEN_SECONDS = 30.0
_TCP_ESTABLISHED = 1
_TCP_CLOSE = 7


class Slot:
    """One connection, as other threads see it."""

    def __init__(self, accepted: socket.socket, host: str) -> None:
        self._socket = accepted.dup()  # It stays valid when the library closes its own, or wraps that in TLS.
        self.host = host
        #: Once it has logged in.
        self.camera: str | None = None
        self.heard_at = time.monotonic()
        #: It is not evicted before then.
        self.busy_until = 0.0
        self.is_evicted = False

    def stays_open(self, seconds: float = 0.0) -> bool:
        """False as soon as the camera hangs up, within so long."""
        until = time.monotonic() + seconds
        while self._state() == _TCP_ESTABLISHED:
            if (left := until - time.monotonic()) <= 0:
                return True
            self._await_hang_up(left)
        return False

    def is_reset(self) -> bool:
        return self._state() == _TCP_CLOSE

    def evict(self) -> None:
        self.is_evicted = True
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RD)  # It wakes the thread.

    def close(self) -> None:
        self._socket.close()

    def _await_hang_up(self, seconds: float) -> None:
        """It may return early."""
        # To `poll`, an eviction looks like a hang-up.
        if self.is_evicted or not hasattr(select, "POLLRDHUP"):
            time.sleep(_POLL_SECONDS)
            return
        poller = select.poll()
        poller.register(self._socket, select.POLLRDHUP)
        poller.poll(seconds * 1000)

    def _state(self) -> int | None:
        try:
            if hasattr(socket, "TCP_INFO"):
                # This also sees an end behind unread bytes, such as those of QUIT or of TLS.
                return self._socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)[0]
            return _TCP_ESTABLISHED if self._socket.recv(1, socket.MSG_PEEK) else None
        except BlockingIOError:
            return _TCP_ESTABLISHED
        except OSError:
            return _TCP_CLOSE


class Admission:
    """Admits and evicts control connections. Any thread may call it."""

    def __init__(self, connections_max: int) -> None:
        self._total_max = connections_max
        # One address cannot lock out all others.
        self._host_max = max(1, connections_max // 2)
        self._lock = threading.Lock()
        self._slots: set[Slot] = set()

    def __len__(self) -> int:
        return len(self._slots)

    def admit(self, slot: Slot) -> bool:
        with self._lock:
            hosts = Counter(other.host for other in self._slots)
            own = hosts[slot.host]
            if own >= self._host_max or len(self._slots) >= self._total_max:
                # Of another address only if that keeps at least as many as this one.
                yielding = {slot.host} | {host for host, count in hosts.items() if own < self._host_max and count > own + 1}
                victim = self._least_needed(yielding, hosts)
                if victim is None:
                    return False
                victim.evict()
                self._slots.remove(victim)
            self._slots.add(slot)
            return True

    def release(self, slot: Slot) -> None:
        with self._lock:
            self._slots.discard(slot)
            slot.close()

    def evict_idle(self) -> None:
        with self._lock:
            for slot in self._slots:
                if slot.busy_until <= time.monotonic():
                    slot.evict()

    def _least_needed(self, yielding: set[str], hosts: Counter[str]) -> Slot | None:
        """Those that have not logged in yet count as one camera, so that they do not only evict each other."""
        now = time.monotonic()
        cameras = Counter(slot.camera for slot in self._slots)

        def rank(slot: Slot) -> tuple[int, bool, int, float]:
            silent = now - slot.heard_at
            return hosts[slot.host], silent > _FORGOTTEN_SECONDS, cameras[slot.camera], silent

        return max((slot for slot in self._slots if slot.host in yielding and slot.busy_until <= now), key=rank, default=None)
