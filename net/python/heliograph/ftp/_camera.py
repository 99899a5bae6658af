"""Handles one camera's uploads, and chooses the replies. Its connections share this state; cameras share none."""

# The replies to an upload are:
# - 226: the cluster has accepted the image, or it is synced here, in the spool or under a temporary name.
# - 425: no data connection came. The log names the port to open.
# - 426: the upload broke off.
# - 451: the file is truncated or empty, the spool is full, or the cluster is away, is full or refuses it. A retry with
#   the same path and bytes makes no duplicate, even after a restart of the server.
# - 452: this machine's disk is full.
# - 552: the file is too large for the server or the cluster.
# - 553: the name is too long, or has control characters.
# - 554: the upload cannot be resumed. `APPE` with nothing to resume makes a new image if the check proves it whole.

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable
from typing import IO

from .._shared.errors import HeliographError
from .._shared.log import LOG
from .._spool.folder import SpoolFolder
from .._transport.transport import Transport
from ._config import CameraConfig, Config
from ._delivery import Waits
from ._handover import HANG_UP_SECONDS, Handover
from ._held import HeldFile
from ._listing import Listing
from ._metrics import Tally
from ._order import UploadOrder
from ._passwords import Password
from ._structure import HEAD_BYTES, format_of
from ._uploads import Upload, Uploads
from .check import verdict_of

#: The two connections of a client that dies end within so long.
_DEATH_SECONDS = 0.02


class _NotWholeError(Exception):
    """The text is for the log."""

    def __init__(self, text: str, reason: str, reply: str, *, may_resume: bool = True) -> None:
        super().__init__(text)
        self.reason = reason
        self.reply = reply
        self.may_resume = may_resume


class Camera:
    def __init__(self, own: CameraConfig, config: Config, transport: Transport, spool: SpoolFolder) -> None:
        self.name = own.name
        self.own = own
        self.password = Password(own.password)
        self.uploads = Uploads(spool.path.parent, config.image_bytes_max, config.unfinished_bytes, own.resumes)
        self.listing = Listing()
        self.tally = Tally()
        self.handover = Handover(own, config, transport, spool)
        self.held = self.handover.held
        self._config = config
        self._order = UploadOrder()

    def begin(self, path: str, offset: int | None) -> Upload | None:
        """None if there is nothing to continue at that offset. Without an offset it appends, if it can."""
        upload = None if offset == 0 else self.uploads.resume(path, offset)
        if upload:
            return upload
        if offset:
            self.refuse(repr(path), "resume", f"is refused: {self._why_not_resumed()}")
            return None
        if self._config.is_temporary(path):
            self.held.on_upload(path)
        upload = self.uploads.begin(path)
        upload.may_lack_start = offset is None
        return upload

    def finish(self, upload: Upload, waits: Waits, on_confirmed: Callable[[Upload, HeldFile | None], None]) -> str:
        """The reply to an upload whose transfer has ended, in whatever way. It blocks until that is known."""
        deadline = time.monotonic() + self._config.timeout
        try:
            with self._order.place() as is_first, upload.open() as file:
                self._check(upload, file, waits)
                has_waited = False
                while not is_first(HANG_UP_SECONDS):
                    has_waited |= waits(0)
                    if time.monotonic() >= deadline and waits(0):
                        raise TimeoutError("an earlier upload of this camera is still under way")
                reply, held = self.handover.take(upload.path, file, deadline, waits, has_waited)
        except _NotWholeError as flaw:
            # A client that has just been refused may have sent all that it has. At its own length, it would skip it.
            shows_length = bool(upload.interruption) or not waits(0)
            self._keep(upload, flaw.reason, str(flaw), may_resume=flaw.may_resume, shows_length=shows_length)
            return flaw.reply
        except (HeliographError, MemoryError, OSError, RuntimeError) as failure:
            is_too_large = isinstance(failure, HeliographError) and failure.status == 413
            reason = "too_large" if is_too_large else "not_delivered"
            if waits(HANG_UP_SECONDS):
                self.refuse(repr(upload.path), reason, f"is not confirmed, so the camera must repeat it: {failure}")
            else:
                self._keep(upload, reason, f"it is whole, and the camera has hung up: {failure}", may_resume=False)
            # The reason may name addresses, folders and receivers.
            return "552 The cluster takes no image of that size." if is_too_large else "451 Not delivered; try again. The server's log has the reason."
        self.tally.on_upload()
        on_confirmed(upload, held)
        return reply

    def refuse(self, subject: str, reason: str, text: str) -> None:
        """Counts and logs it."""
        self.tally.on_refusal(reason)
        LOG.warning("%s: %s %s", self.name, subject, text)

    def _check(self, upload: Upload, file: IO[bytes], waits: Waits) -> None:
        """Raises unless the file is whole by its structure, or else by the way in which its transfer has ended."""
        if upload.failure:
            reason = "too_large" if upload.failure.startswith("552") else "disk"
            raise _NotWholeError(upload.failure[4:-1], reason, upload.failure, may_resume=False)
        if _begins_anew(upload, file):
            text = "it should continue an upload, but begins anew"
            raise _NotWholeError(text, "resume", f"451 Not sent: {text}.", may_resume=False)
        verdict = verdict_of(file)
        if verdict.is_whole:
            return
        if upload.interruption:
            raise _NotWholeError(upload.interruption, "broken", "426 The upload broke off.")
        if upload.may_lack_start:
            reply = "554 This upload cannot be continued: send the whole file with STOR."
            raise _NotWholeError(f"it is appended, and {self._why_not_resumed()}", "resume", reply, may_resume=False)
        if verdict.flaw and (self.own.checks or not upload.length):
            remedy = ". If this camera writes all its files so, set `check = no`" if upload.length else ""
            raise _NotWholeError(verdict.flaw + remedy, "truncated", f"451 Not sent: {verdict.flaw}.")
        # A file that cannot be checked is sent only if its transfer ended normally, and its client has said QUIT or is
        # still connected 20 ms later.
        if not upload.has_said_quit and not waits(_DEATH_SECONDS):
            text = "the camera has hung up, and nothing shows that the file is whole. Let it wait for its reply, as curl does"
            raise _NotWholeError(text, "broken", "426 The upload broke off.")

    def _keep(self, upload: Upload, reason: str, text: str, *, may_resume: bool, shows_length: bool = False) -> None:
        kept = None
        with contextlib.suppress(OSError):
            kept = self.uploads.keep(upload, may_resume=may_resume, shows_length=shows_length)
        self.refuse(repr(upload.path), reason, f"is not sent: {text}" + (f". It is kept as {kept}" if kept else ""))

    def _why_not_resumed(self) -> str:
        if self.own.resumes:
            return "no unfinished upload of that name and length can be continued"
        return "resuming is off. If this camera never uses a name twice, set `resume = yes`"


def _begins_anew(upload: Upload, file: IO[bytes]) -> bool:
    """Whether the camera has appended another image to an unfinished one."""
    if not upload.offset:
        return False
    first = format_of(file.read(HEAD_BYTES))
    file.seek(upload.offset)
    appended = file.read(HEAD_BYTES)
    # A JPEG may be continued just where its thumbnail begins, and its check notices a second image, as does a PNG's.
    return first not in (None, "JPEG", "PNG") and len(appended) == HEAD_BYTES and format_of(appended) == first
