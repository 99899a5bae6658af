"""The IP addresses of a host name.

The system's resolver blocks, and cannot be interrupted. So it runs in a thread, one at a time for each name, and
requests go on with the last addresses meanwhile.
"""

from __future__ import annotations

import math
import socket
import threading
import time

from .._shared.runtime import TICK_SECONDS, Runtime

#: A name that is in use is looked up again after this time. The resolver does not tell how long its answer holds.
#: The client leaves an address that the name no longer has. If the resolver fails, it keeps the last addresses.
FRESH_SECONDS = 10.0
#: The same after a failure.
RETRY_SECONDS = 1.0
_ADDRESSES_MAX = 256
_POLL_SECONDS_MIN = 0.001


class Lookup:
    """Caches the addresses of one name. Threads share it without a lock: a race costs at most a needless lookup."""

    def __init__(self, name: str, addresses: tuple[str, ...] = ()) -> None:
        #: From the last lookup that found any, in the resolver's order.
        self.addresses = addresses
        #: Why the last lookup failed; empty if it did not.
        self.failure = ""
        self._name = name
        self._thread: threading.Thread | None = None
        self._began_at = self._ended_at = -math.inf

    def __reduce__(self) -> tuple[object, ...]:
        """A copy may run with another clock."""
        return Lookup, (self._name, self.addresses)

    def is_running(self) -> bool:
        return self._thread is not None and self._thread.is_alive()

    def start(self, age_seconds_max: float) -> None:
        """Looks the name up in the background, unless the last result is younger."""
        now = time.monotonic()
        if now - self._ended_at < age_seconds_max or self.is_running():
            return
        self._began_at = now
        thread = threading.Thread(target=self._resolve, name="heliograph-lookup", daemon=True)
        try:
            thread.start()
        except RuntimeError:
            # No thread can start, as in `atexit`.
            return self._resolve()
        self._thread = thread

    async def wait(self, runtime: Runtime, seconds_max: float) -> None:
        """Returns when the lookup has ended, or has run for so long. One that hangs holds up no later request."""
        pause = _POLL_SECONDS_MIN
        while self.is_running() and time.monotonic() - self._began_at < seconds_max:
            await runtime.sleep(pause)
            pause = min(2 * pause, TICK_SECONDS)

    def _resolve(self) -> None:
        try:
            found = [entry[4] for entry in socket.getaddrinfo(self._name, None, 0, socket.SOCK_STREAM)]
            # A link-local address of IPv6 needs its interface.
            texts = (f"{one[0]}%{one[-1]}" if len(one) == 4 and one[-1] else str(one[0]) for one in found)
            self.addresses = tuple(dict.fromkeys(texts))[:_ADDRESSES_MAX] or self.addresses
            self.failure = ""
        except (OSError, UnicodeError) as error:
            self.failure = str(error)
        self._ended_at = time.monotonic()
