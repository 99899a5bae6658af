"""Where a whole upload goes: to the cluster, into the spool, or to wait for its rename.

A camera that has hung up will hear no refusal, so its upload is spooled even with `spool = no`.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import time
from collections import OrderedDict
from typing import IO

from .._shared.details import Details, type_of
from .._shared.errors import HeliographError
from .._shared.frames import kind_of
from .._shared.log import LOG
from .._shared.source import Payload
from .._spool.folder import SpoolFolder
from .._spool.format import Head
from .._spool.stream import Spooler
from .._transport.transport import Transport
from ._config import CameraConfig, Config
from ._delivery import Delivery, Doubt, Waits
from ._held import Held, HeldFile
from ._structure import HEAD_BYTES

#: A camera that does not wait for its reply hangs up within so long.
HANG_UP_SECONDS = 0.25
_POLL_SECONDS = 0.01
_UNHEARD_MAX = 1000
# A spooled upload whose 226 nobody heard is remembered for ten minutes, so that its retry makes no duplicate.
_UNHEARD_SECONDS = 600.0
_SPOOLED = "226 Stored in the spool."


class Handover:
    """Passes complete uploads on. One thread at a time may call `take`."""

    def __init__(self, own: CameraConfig, config: Config, transport: Transport, spool: SpoolFolder) -> None:
        folder = spool.path.parent
        self._own = own
        self._config = config
        self.spool = spool
        self._spooler = Spooler(transport, spool, contextlib.AsyncExitStack())
        self.held = Held(folder, config, spool, self._spooler.wake)
        self._delivery = Delivery(transport, folder / "doubts", own.name, own.to)
        #: Why the cluster has not taken the last upload, or has not passed the last check.
        self.failure: str | None = None
        #: It did not wait for its last reply, so it will hardly wait for the next.
        self._hangs_up = False
        #: Spooled uploads whose 226 nobody heard, by path and length: their digests and times. Oldest first.
        self._unheard: OrderedDict[tuple[str, int], tuple[bytes, float]] = OrderedDict()

    @property
    def is_held_up(self) -> bool:
        return self.failure is not None or self._spooler.is_held_up

    def take(self, path: str, file: IO[bytes], deadline: float, waits: Waits, has_waited: bool) -> tuple[str, HeldFile | None]:
        """The reply, once the image is safe. A camera that `has_waited` wanted its reply, even if it has given up since."""
        kind = kind_of(_read(file, HEAD_BYTES))
        if self._config.is_temporary(path):
            held = self.held.add(path, self._head(path, time.time_ns(), kind.content_type if kind else None), _read(file))
            LOG.info("%s: %r waits for its rename", self._own.name, path)
            return "226 Stored; it is sent at its rename.", held
        content_type = kind.content_type if kind else type_of(path)
        if self._is_repeated(path, file, waits, has_waited):
            LOG.info("%s: %r was spooled before", self._own.name, path)
            return _SPOOLED, None
        doubt = None
        if not self._own.has_spool and waits(HANG_UP_SECONDS if self._hangs_up else 0):
            payload = Payload(file)
            try:
                return self._send(payload, path, content_type, deadline, waits), None
            except (HeliographError, OSError):
                if waits(HANG_UP_SECONDS):
                    raise
                doubt = self._delivery.doubt_about(payload, path)
        elif has_waited and not self._own.has_spool:
            doubt = self._delivery.doubt_about(Payload(file), path)
        self._add_to_spool(path, _read(file), content_type, doubt, waits)
        return _SPOOLED, None

    def _send(self, payload: Payload, path: str, content_type: str | None, deadline: float, waits: Waits) -> str:
        # Renamed and unheard uploads go through the spool, and must not be overtaken.
        while len(self.spool):
            if time.monotonic() >= deadline or not waits(0):
                raise TimeoutError(f"{len(self.spool)} earlier images still wait in {self.spool.path}")
            time.sleep(_POLL_SECONDS)
        # A camera that repeats an upload waits for the reply. For any other, equal bytes are a new image.
        is_retry = self._delivery.doubt_about(payload, path) is not None and waits(HANG_UP_SECONDS)
        try:
            image = self._delivery.send(payload, path, content_type, deadline, waits, is_retry)
        except HeliographError as failure:
            if failure.status != 413:
                self.failure = str(failure)
            raise
        self.failure = None
        self._hangs_up = not waits(0)
        LOG.info("%s: %r is accepted as %s", self._own.name, path, image)
        return f"226 Accepted as {image}."

    def _add_to_spool(self, path: str, data: bytes, content_type: str | None, doubt: Doubt | None, waits: Waits) -> None:
        """With a `doubt`, a request may have arrived. The frame then repeats that very request."""
        head = self._head(path, doubt.modified_ns if doubt else time.time_ns(), content_type)
        self._spooler.add_synced(head, data, doubt.ticket if doubt else None)
        LOG.info("%s: %r is spooled", self._own.name, path)
        self._hangs_up = not waits(0)
        if self._hangs_up:
            self._unheard.pop((path, len(data)), None)
            self._unheard[path, len(data)] = (_digest(data), time.monotonic())
            if len(self._unheard) > _UNHEARD_MAX:
                self._unheard.popitem(last=False)

    def _is_repeated(self, path: str, file: IO[bytes], waits: Waits, has_waited: bool) -> bool:
        """Whether the camera repeats a spooled upload because it did not hear the reply."""
        identity = (path, file.seek(0, os.SEEK_END))
        if identity not in self._unheard:
            return False
        digest, spooled_at = self._unheard.pop(identity)
        if time.monotonic() - spooled_at > _UNHEARD_SECONDS or digest != _digest(_read(file)):
            return False
        if not (has_waited or waits(HANG_UP_SECONDS)):
            return False
        if waits(0):
            self._delivery.forget(Payload(file), path)
        else:
            self._unheard[identity] = (digest, time.monotonic())
        return True

    # An image has the camera as its sender, and the path and time of its upload.
    def _head(self, path: str, modified_ns: int, content_type: str | None) -> Head:
        return Head(self._own.name, self._own.to, "", Details(path, modified_ns, content_type, None).query, "")


def _digest(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()


def _read(file: IO[bytes], count: int = -1) -> bytes:
    file.seek(0)
    return file.read(count)
