"""What becomes of one camera's uploads, and what it is told. All its connections share this; other cameras nothing."""

from __future__ import annotations

import contextlib
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from typing import IO, NamedTuple

from .._shared.details import Details, type_of
from .._shared.errors import HeliographError
from .._shared.frames import kind_of
from .._shared.log import LOG
from .._shared.source import Picture
from .._spool.folder import SpoolFolder
from .._spool.format import Head
from .._spool.stream import Spooler
from .._transport.door import Door
from ._config import CameraConfig, Config
from ._delivery import Delivery
from ._held import Held, HeldFile
from ._passwords import Password
from ._structure import format_of
from ._uploads import Upload, Uploads
from .check import flaw_of

#: Of one camera. Those that it has forgotten count until they time out.
CONNECTIONS_MAX = 16
_POLL_SECONDS = 0.01
_HEAD_BYTES = 18


class Outcome(NamedTuple):
    reply: str
    held: HeldFile | None = None

    @property
    def is_confirmed(self) -> bool:
        return self.reply.startswith("226")


class Camera:
    def __init__(self, own: CameraConfig, config: Config, door: Door, spool: SpoolFolder) -> None:
        folder = spool.path.parent
        self.name = own.name
        self.password = Password(own.password)
        self.connections = threading.Semaphore(CONNECTIONS_MAX)
        self.uploads = Uploads(folder, config.image_bytes_max, config.unfinished_bytes)
        self._own = own
        self._config = config
        self._spool = spool
        self._spooler = Spooler(door, spool, contextlib.AsyncExitStack())
        self.held = Held(folder, config, spool, self._spooler.wake)
        self._delivery = Delivery(door, folder / "doubts", own.name, own.to)
        #: The uploads that have ended, in their order. The first is being handled.
        self._line: deque[Upload] = deque()
        self._line_moved = threading.Condition()

    def finish(self, upload: Upload, is_heard: Callable[[], bool]) -> Outcome:
        """Handles an upload whose last byte has come. It blocks until the reply is known."""
        deadline = time.monotonic() + self._config.timeout
        kept = None
        try:
            with self._turn(upload, deadline), open(upload.file, "rb") as file:
                begins_anew = _begins_anew(upload, file)
                flaw = "it should continue an upload, but begins anew" if begins_anew else self._flaw_of(upload, file)
                if flaw is None:
                    return self._hand_over(upload.path, file, deadline, is_heard)
            # A client that has just been refused may have sent all that it has. At its own length, it would skip it.
            kept = self.uploads.keep(upload, may_resume=not begins_anew, shows_length=not is_heard())
            self.warn(upload.path, f"is not sent: {flaw}" + (f". It is kept as {kept}" if kept else ""))
            return Outcome(f"451 Not sent: {flaw}.")
        except (HeliographError, OSError, RuntimeError) as failure:
            self.warn(upload.path, f"is not confirmed, so the camera must repeat it: {failure}")
            if isinstance(failure, HeliographError) and failure.status == 413:
                return Outcome("552 The cluster takes no image of that size.")
            # The reason may name addresses, folders and receivers.
            return Outcome("451 Not delivered; try again. The server's log has the reason.")
        finally:
            if kept is None:
                self.uploads.discard(upload)

    def break_off(self, upload: Upload, reason: str) -> None:
        """Handles an upload whose connection has failed, or that was aborted."""
        upload.close()
        try:
            with open(upload.file, "rb") as file:
                # A client that finds the whole length would take the picture for delivered.
                is_whole = format_of(file.read(_HEAD_BYTES)) is not None and flaw_of(file) is None
            kept = self.uploads.keep(upload, may_resume=not is_whole and not upload.failure)
        except OSError:
            kept = None
            self.uploads.discard(upload)
        self.warn(upload.path, f"is not sent: {reason}" + (f". It is kept as {kept}" if kept else ""))

    def can_check(self, upload: Upload) -> bool:
        with contextlib.suppress(OSError), open(upload.file, "rb") as file:
            return self._own.checks and format_of(file.read(_HEAD_BYTES)) is not None
        return False

    def warn(self, path: str, text: str) -> None:
        LOG.warning("%s: %r %s", self.name, path, text)

    @contextlib.contextmanager
    def _turn(self, upload: Upload, deadline: float) -> Iterator[None]:
        with self._line_moved:
            self._line.append(upload)
            has_turn = self._line_moved.wait_for(lambda: self._line[0] is upload, deadline - time.monotonic())
        try:
            if not has_turn:
                raise TimeoutError("an earlier upload of this camera is still under way")
            yield
        finally:
            with self._line_moved:
                self._line.remove(upload)
                self._line_moved.notify_all()

    def _flaw_of(self, upload: Upload, file: IO[bytes]) -> str | None:
        return flaw_of(file) if self._own.checks or not upload.length else None

    def _hand_over(self, path: str, file: IO[bytes], deadline: float, is_heard: Callable[[], bool]) -> Outcome:
        file.seek(0)
        kind = kind_of(file.read(_HEAD_BYTES))
        is_temporary = self._config.is_temporary(path)
        content_type = kind.content_type if kind else None if is_temporary else type_of(path)
        if not is_temporary and not self._own.has_spool:
            self._await_empty_spool(deadline)
            image = self._delivery.send(Picture(file), path, content_type, deadline, is_heard)
            LOG.info("%s: %r is accepted as %s", self.name, path, image)
            return Outcome(f"226 Accepted as {image}.")
        head = Head(self.name, self._own.to, "", Details(path, time.time_ns(), content_type, None).query, "")
        file.seek(0)
        if is_temporary:
            held = self.held.add(path, head, file.read())
            LOG.info("%s: %r waits for its rename", self.name, path)
            return Outcome("226 Stored; it is sent at its rename.", held)
        self._spooler.add_synced(head, file.read())
        LOG.info("%s: %r is spooled", self.name, path)
        return Outcome("226 Stored in the spool.")

    def _await_empty_spool(self, deadline: float) -> None:
        """Renamed uploads go through it, and must not be overtaken."""
        while len(self._spool):
            if time.monotonic() >= deadline:
                raise TimeoutError(f"{len(self._spool)} earlier images still wait in {self._spool.path}")
            time.sleep(_POLL_SECONDS)


def _begins_anew(upload: Upload, file: IO[bytes]) -> bool:
    """Whether the camera has appended another picture to an unfinished one."""
    first = format_of(file.read(_HEAD_BYTES))
    file.seek(upload.offset)
    appended = file.read(_HEAD_BYTES)
    # A JPEG may be continued just where its thumbnail begins, and its check notices a second picture.
    is_picture = len(appended) == _HEAD_BYTES and format_of(appended) == first
    return upload.offset > 0 and first in ("BMP", "TIFF") and is_picture
