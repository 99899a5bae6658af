"""Accepts control connections, and gives each a thread. A lack of threads, memory or descriptors refuses one."""

from __future__ import annotations

import contextlib
import socket
import sys
import threading
import time
from typing import Any

from pyftpdlib import ioloop, servers  # type: ignore[import-not-found, import-untyped, unused-ignore]

from .._shared.log import LOG, Reminder
from ._admission import Admission, Slot
from ._connection import Connection

_PAUSE_SECONDS = 0.1


class Listener(servers.FTPServer):  # type: ignore[misc, unused-ignore]
    max_cons = 0  # `Admission` keeps the bounds.

    def __init__(self, address: tuple[str, int], handler: type[Connection], admission: Admission) -> None:
        super().__init__(address, handler, ioloop=ioloop.IOLoop(), backlog=socket.SOMAXCONN)
        self._admission = admission
        self._refusals = Reminder()

    def handle_accepted(self, accepted: socket.socket, address: Any) -> None:
        accepted.setblocking(False)
        slot = None
        try:
            slot = Slot(accepted, address[0].removeprefix("::ffff:"))
            if self._admission.admit(slot):
                threading.Thread(target=self._serve, args=(accepted, slot), name=slot.host, daemon=True).start()
                return
            reason = "all connections that it may have are busy: raise `connections_max`"
        except (MemoryError, OSError, RuntimeError) as error:
            reason = f"the server lacks threads, memory or descriptors ({error!r})"
        with contextlib.suppress(OSError), accepted:
            accepted.send(b"421 Too many connections; try again.\r\n")
        if slot:
            self._admission.release(slot)
        self._refusals.warn(f"{address[0]} is refused: {reason}")

    def handle_error(self) -> None:
        # The library would stop listening.
        self._refusals.warn(f"a connection cannot be accepted: {sys.exc_info()[1]!r}")
        time.sleep(_PAUSE_SECONDS)

    def _serve(self, accepted: socket.socket, slot: Slot) -> None:
        try:
            with accepted, ioloop.IOLoop() as loop:
                self.handler(accepted, self, loop, slot).run()
        except (MemoryError, OSError, RuntimeError) as error:
            self._refusals.warn(f"the connection of {slot.host} has failed: {error!r}")
        except Exception:
            LOG.exception("the connection of %s has failed", slot.host)
        finally:
            self._admission.release(slot)
