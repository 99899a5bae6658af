"""A camera's connections, as pyftpdlib's handlers. Each control connection has a thread, so it may block.

The library says 226 as soon as a data connection closes, and then calls `on_file_received`. Here that reply is held
back, and `on_file_received` gives the real one.
"""

from __future__ import annotations

import contextlib
import os
import re
import socket
import time
from collections.abc import Mapping
from typing import Any

from pyftpdlib import authorizers, handlers  # type: ignore[import-not-found, import-untyped, unused-ignore]

from .._shared.log import LOG
from ._camera import CONNECTIONS_MAX, Camera
from ._config import Config
from ._passwords import hash_of
from ._uploads import Upload
from ._view import Entry, View, path_of

_LOGIN_SECONDS = 30
_IDLE_SECONDS = 300
_STALLED_SECONDS = 60
#: Of the library's permissions, all but reading. It has none to set a time.
_PERMISSIONS = "eladfmwM"


class Authorizer(authorizers.DummyAuthorizer):  # type: ignore[misc, unused-ignore]
    def __init__(self, cameras: Mapping[str, Camera]) -> None:
        super().__init__()
        self._cameras = cameras
        for name in cameras:
            self.add_user(name, "", "/", _PERMISSIONS)

    def validate_authentication(self, username: str, password: str, handler: Connection) -> None:
        camera = self._cameras.get(username)
        if camera is None:
            hash_of(password)  # An unknown user takes as long.
        if camera is None or not camera.password.matches(password):
            LOG.warning("%s: wrong user or password for %r", handler.remote_ip, username)
            raise authorizers.AuthenticationFailed("Wrong user or password.")
        if not camera.connections.acquire(blocking=False):
            LOG.warning("%s has %d connections, and gets no more", username, CONNECTIONS_MAX)
            raise authorizers.AuthenticationFailed("This user has too many connections.")
        handler.camera = camera


class DataConnection(handlers.DTPHandler):  # type: ignore[misc, unused-ignore]
    timeout = _STALLED_SECONDS
    ac_in_buffer_size = 256 << 10

    def handle_read_event(self) -> None:
        super().handle_read_event()
        if not self._closed and self.file_obj is not None and self.file_obj.failure:
            self.close()

    def handle_close(self) -> None:
        # The library takes a reset for the end of the file.
        if self.receive and self.file_obj is not None and not self._closed and self._was_reset():
            self.file_obj.is_broken = True
        super().handle_close()

    def _was_reset(self) -> bool:
        try:
            self.socket.getpeername()
        except OSError:
            return True
        return False


def secure_data_connection() -> type[DataConnection]:
    """It needs pyOpenSSL."""

    # The library's layer for TLS calls only the classes after it.
    class SecureDataConnection(handlers.TLS_DTPHandler, DataConnection):  # type: ignore[misc, unused-ignore]
        def readable(self) -> bool:
            # pyftpdlib 1.5 would close a connection whose handshake begins before its command.
            return bool(self._ssl_accepting or super().readable())

        def handle_failed_ssl_handshake(self) -> None:
            # A client closes the connection of a refused command, and expects no further reply.
            if self._initialized and not self.receive:
                super().handle_failed_ssl_handshake()
            self.close()

    return SecureDataConnection


class Connection(handlers.FTPHandler):  # type: ignore[misc, unused-ignore]
    config: Config
    banner = "Heliograph is ready."
    timeout = _LOGIN_SECONDS
    abstracted_fs = View
    dtp_handler: type[DataConnection] = DataConnection
    camera: Camera | None = None
    #: From its command until its reply.
    upload: Upload | None = None
    #: Whose that is. The connection may have logged out since.
    _uploader: Camera
    _is_answered = False
    #: It has said QUIT during an upload.
    _is_leaving = False
    _restart_position: int

    def decode(self, line: bytes) -> str:
        """Bytes that are no UTF-8 are written as in a URL, as `helio send` does."""
        text = line.decode(errors="surrogateescape")
        return re.sub("[\udc80-\udcff]", lambda found: f"%{ord(found[0]) & 0xFF:02X}", text)

    def process_command(self, command: str, *arguments: Any, **options: Any) -> None:
        if not self.authenticated and time.time() - self.started > _LOGIN_SECONDS:
            self.handle_timeout()
        else:
            super().process_command(command, *arguments, **options)

    def respond(self, reply: str, *arguments: Any, **options: Any) -> None:
        if self.upload and self.upload.closed:
            if reply.startswith("226"):
                return
            self._is_answered = True
        if not self._closed:
            super().respond(reply, *arguments, **options)

    def on_login(self, username: str) -> None:
        self._current_type = "i"
        self.timeout = _IDLE_SECONDS
        if self.data_channel is None:
            self._on_dtp_close()  # It starts the timer anew.

    def flush_account(self) -> None:
        self._drop_waiting_upload()
        self._leave_camera()
        self.started = time.time()
        super().flush_account()

    def on_disconnect(self) -> None:
        self._drop_waiting_upload()
        self._leave_camera()

    def ftp_TYPE(self, line: str) -> None:
        super().ftp_TYPE(line.upper().removesuffix(" N"))
        # A camera that forgets binary mode still sends its bytes as they are.
        self._current_type = "i"

    def ftp_OPTS(self, line: str) -> None:
        # pyftpdlib 1.5 announces this, and refuses it.
        if line.upper().startswith("UTF8"):
            self.respond("200 Always in UTF8 mode.")
        else:
            super().ftp_OPTS(line)

    def ftp_ALLO(self, line: str) -> None:
        # Some cameras hang up after the usual 202.
        self.respond("200 No allocation is needed.")

    def ftp_QUIT(self, line: str) -> None:
        if self.upload and self.data_channel:
            # The upload's reply comes first.
            self._is_leaving = True
            self.del_channel()
        else:
            super().ftp_QUIT(line)

    def _on_dtp_close(self) -> None:
        super()._on_dtp_close()
        if self._is_leaving and not self._closed:
            self.add_channel()
            super().ftp_QUIT("")

    def ftp_STOR(self, file: str, mode: str = "w") -> None:
        offset = self._restart_position
        self._restart_position = 0
        if self._begin(file, None if mode == "a" else offset):
            super().ftp_STOR(file, mode)

    def ftp_STOU(self, line: str) -> None:
        stem, extension = os.path.splitext(line or "image")
        file = self.fs.ftp2fs(f"{stem}-{os.urandom(4).hex()}{extension}")
        if self._restart_position or self._begin(file, 0):
            super().ftp_STOU("")

    def ftp_ABOR(self, line: str) -> None:
        # The library gives both replies.
        self._is_answered = True
        super().ftp_ABOR(line)
        self._drop_waiting_upload()

    def on_file_received(self, file: str) -> None:
        upload = self.upload
        if upload is None or upload.is_broken or upload.failure or self._was_killed(upload):
            self.on_incomplete_file_received(file)
            return
        self.upload = None
        outcome = self._uploader.finish(upload, self._is_heard)
        if outcome.is_confirmed and self.camera is self._uploader and self.fs:
            self.fs.add(f"/{upload.path}", Entry(upload.length, outcome.held))
        self.respond(outcome.reply)

    def on_incomplete_file_received(self, file: str) -> None:
        upload = self.upload
        self.upload = None
        if upload is None:
            return
        reason = upload.failure[4:-1] if upload.failure else f"it broke off after {upload.length} bytes"
        self._uploader.break_off(upload, reason)
        if not self._is_answered:
            self.respond(upload.failure or "426 The upload broke off.")

    def _begin(self, file: str, offset: int | None) -> bool:
        """Prepares `upload`, or refuses. `offset` is None to append."""
        camera = self.camera
        assert camera is not None
        if self.upload and self.upload.length > self.upload.offset:
            self.respond("503 Finish the present upload first.")
            return False
        self._drop_waiting_upload()
        try:
            path = path_of(file)
        except OSError as error:
            camera.warn(file, f"is refused: {error.strerror}")
            self.respond(f"553 {error.strerror}.")
            return False
        try:
            if offset == 0 and self.config.is_temporary(path):
                camera.held.on_upload(path)
            upload = camera.uploads.begin(path) if offset == 0 else camera.uploads.resume(path, offset)
        except OSError as error:
            camera.warn(path, f"is refused: {error}")
            self.respond("452 The server cannot write the file.")
            return False
        if upload is None:
            camera.warn(path, "is refused: no unfinished upload of that name and length can be continued")
            self.respond("554 No unfinished upload has that name and length: send the whole file with STOR.")
            return False
        self.fs.forget(file)
        self.upload = upload
        self._uploader = camera
        self._is_answered = False
        return True

    def _drop_waiting_upload(self) -> None:
        """Ends an upload of which no byte has come."""
        upload = self.upload
        if upload is None or (upload.length > upload.offset and not upload.closed):
            return
        self.upload = None
        self._in_dtp_queue = None
        if getattr(self, "data_channel", None) and self.data_channel.file_obj is upload:
            self.data_channel.close()
        with contextlib.suppress(OSError):
            self._uploader.uploads.keep(upload, may_resume=True)

    def _leave_camera(self) -> None:
        camera = self.camera
        self.camera = None
        if camera:
            camera.connections.release()

    def _was_killed(self, upload: Upload) -> bool:
        """A client that dies closes both connections. Only a check could tell whether it had finished."""
        return not self._is_leaving and not self._is_heard() and not self._uploader.can_check(upload)

    def _is_heard(self) -> bool:
        """False if the camera has hung up."""
        try:
            with socket.socket(fileno=os.dup(self.socket.fileno())) as plain:
                return _is_open(plain)
        except OSError:
            return False


def _is_open(plain: socket.socket) -> bool:
    if hasattr(socket, "TCP_INFO"):
        # This also sees an end behind unread bytes, such as those of QUIT or of TLS.
        return plain.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) == b"\1"
    with contextlib.suppress(BlockingIOError):
        return bool(plain.recv(1, socket.MSG_PEEK))
    return True
