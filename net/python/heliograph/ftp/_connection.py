"""A camera's control connection. pyftpdlib parses and answers its commands, in a thread for each connection.

Transfers block that thread, as in vsftpd: later commands and a hang-up take effect only after them.
"""

from __future__ import annotations

import contextlib
import math
import os
import re
import socket
import time
from collections.abc import Iterator, Mapping
from typing import Any

from pyftpdlib import authorizers, handlers  # type: ignore[import-not-found, import-untyped, unused-ignore]

from .._shared.log import LOG
from ._admission import Slot
from ._camera import Camera
from ._config import Config
from ._data import ActivePort, DataConnection, PassivePort, TransferError
from ._passwords import hash_of
from ._uploads import Upload
from ._view import View, path_of

_TICK_SECONDS = 0.25
_LOGIN_SECONDS = 30
_IDLE_SECONDS = 300
_CONNECT_SECONDS = 30
_STALLED_SECONDS = 60
#: A transfer that is silent for so long is lost, if the camera has gone on to another command.
_LOST_SECONDS = 5
_UNREAD_BYTES_MAX = 8 << 10
#: Telnet's interrupt may precede a command.
_UNREAD_COMMAND = re.compile(rb"^[^A-Za-z\n]*([A-Za-z]+).*\n", re.MULTILINE)
#: A client may say these during a transfer, and mean it to go on.
_DURING_TRANSFER = {b"NOOP", b"STAT", b"QUIT"}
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
            if camera:
                camera.tally.on_refusal("password")
            raise authorizers.AuthenticationFailed("Wrong user or password.")
        handler.camera = camera


class Connection(handlers.FTPHandler):  # type: ignore[misc, unused-ignore]
    config: Config
    banner = "Heliograph is ready."
    timeout = 0  # `run` keeps the time.
    abstracted_fs = View
    #: Both from the login on.
    camera: Camera
    view: View
    ac_in_buffer: bytes
    _restart_position: int
    _prot = False
    _is_dismissed = False

    def __init__(self, accepted: socket.socket, server: Any, ioloop: Any, slot: Slot) -> None:
        self.slot = slot
        host, port, *_ = accepted.getsockname()
        self._own = (host.removeprefix("::ffff:"), port)
        #: For the next transfer.
        self._port: ActivePort | PassivePort | None = None
        self._was_aborted = False
        super().__init__(accepted, server, ioloop=ioloop)
        self.set_terminator(b"\n")
        self._port = ActivePort(self._own, (slot.host, self.remote_port))

    def run(self) -> None:
        """Serves the connection until it ends."""
        try:
            self.handle()
            while not self._closed:
                if self.ioloop.socket_map:
                    self.ioloop.poll(_TICK_SECONDS)
                else:
                    time.sleep(_TICK_SECONDS)  # The pause after a wrong password.
                self.ioloop.sched.poll()
                self._tend_passive_port()
                if self.slot.is_evicted or self._is_overdue():
                    self._dismiss()
                    break
        finally:
            self._set_port(None)
            self.close()

    def handle_close(self) -> None:
        # To the library, an eviction looks like a hang-up.
        if self.slot.is_evicted:
            self._dismiss()
        super().handle_close()

    def _dismiss(self) -> None:
        if not self._is_dismissed:
            self._is_dismissed = True
            self.respond("421 The connection was idle for too long.")

    def _is_overdue(self) -> bool:
        if self.authenticated:
            return time.monotonic() - self.slot.heard_at > _IDLE_SECONDS
        return bool(time.time() - self.started > _LOGIN_SECONDS)

    def decode(self, line: bytes) -> str:
        """Bytes that are no UTF-8 are written as in a URL, as `helio send` does."""
        self.slot.heard_at = time.monotonic()
        text = line.removesuffix(b"\r").decode(errors="surrogateescape")
        return re.sub("[\udc80-\udcff]", lambda found: f"%{ord(found[0]) & 0xFF:02X}", text)

    def push(self, text: str) -> None:
        # A reply that fails would close the connection, with commands that are still to be carried out.
        if not self._closed and not self.slot.is_reset():
            super().push(text)

    def on_login(self, username: str) -> None:
        self._current_type = "i"
        self.slot.camera = username
        self.view = self.fs

    def flush_account(self) -> None:
        self._set_port(None)
        self.slot.camera = None
        self.started = time.time()
        super().flush_account()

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

    def ftp_ABOR(self, line: str) -> None:
        self.respond("226 The transfer has ended." if self._was_aborted else "225 No transfer to abort.")
        self._was_aborted = False

    # Data ports. The library calls the first two once it has checked PORT, EPRT, PASV or EPSV.

    # The library has refused a data connection to another host than the camera, or to a port below 1024.
    def active_dtp(self, host: str, port: int, _: object) -> None:
        self._set_port(ActivePort(self._own, (host, port)))
        self.respond("200 PORT command successful.")

    def passive_dtp(self, _: object, is_extended: bool) -> None:
        self._set_port(None)
        advertised_host = self._own[0] if is_extended else self.config.passive_address or self._own[0]
        if ":" in advertised_host and not is_extended:
            self.respond("425 Use EPSV with IPv6.")
            return
        try:
            port = self._port = PassivePort(self._own[0], self.config.passive_ports, self.slot.host, advertised_host)
        except OSError as error:
            self.camera.refuse("a transfer", "data_connection", f"gets no port: {error.strerror}")
            self.respond("425 No data port is free; try again.")
            return
        if is_extended:
            self.respond(f"229 Entering Extended Passive Mode (|||{port.number}|)")
        else:
            self.respond(f"227 Entering Passive Mode ({advertised_host.replace('.', ',')},{port.number >> 8},{port.number & 255}).")

    def _set_port(self, port: ActivePort | PassivePort | None) -> None:
        if isinstance(self._port, PassivePort):
            if self._port.accept(0) is None:
                self.camera.refuse("a transfer", "data_connection", f"got no data connection: {self._port.advice}")
            self._port.close()
        self._port = port

    def _tend_passive_port(self) -> None:
        port = self._port
        if not isinstance(port, PassivePort):
            return
        connection = port.accept(0)
        if connection is None and time.monotonic() - port.opened > _CONNECT_SECONDS:
            self._set_port(None)
        elif connection and self._prot and connection.has_spoken():
            # Some clients finish the handshake before they say what to transfer.
            try:
                port.connection = connection.secured(self.ssl_context, self._check_transfer)
            except TransferError:
                self._set_port(None)

    # Transfers.

    def ftp_STOR(self, file: str, mode: str = "w") -> None:
        offset, self._restart_position = self._restart_position, 0
        self._upload(file, None if mode == "a" else offset, "150 Ok to send data.")

    def ftp_STOU(self, line: str) -> None:
        stem, extension = os.path.splitext(line or "image")
        name = f"{stem}-{os.urandom(4).hex()}{extension}"
        offset, self._restart_position = self._restart_position, 0
        self._upload(self.view.ftp2fs(name), offset, f"150 FILE: {name}")

    def push_dtp_data(self, data: Any, isproducer: bool = False, **_: object) -> None:
        """Sends a listing."""
        if not self._may_transfer():
            return
        with self._busy():
            connection = self._connect("a listing", "150 Here comes the listing.")
            if connection is None:
                return
            try:
                with contextlib.closing(connection):
                    for piece in iter(data.more, b"") if isproducer else [data]:
                        connection.send(piece, self._check_transfer)
                        self._on_progress()
                self.respond("226 The listing is complete.")
            except TransferError:
                self.respond("426 The listing broke off.")

    def _upload(self, file: str, offset: int | None, opening: str) -> None:
        """`offset` is None to append."""
        if not self._may_transfer() or (upload := self._begin(file, offset)) is None:
            return
        try:
            with self._busy():
                connection = self._connect(repr(upload.path), opening)
                if connection is None:
                    self.camera.uploads.keep(upload, may_resume=True)
                    return
                self._receive(connection, upload)
                self.slot.busy_until = math.inf
                upload.has_said_quit = b"QUIT" in self._unread_commands()
                self.respond(self.camera.finish(upload, self.slot.stays_open, self.view.on_confirmed))
        finally:
            self.camera.uploads.discard(upload)

    def _begin(self, file: str, offset: int | None) -> Upload | None:
        """None if it was refused."""
        try:
            path = path_of(file)
        except OSError as error:
            self.camera.refuse(repr(file), "name", f"is refused: {error.strerror}")
            self.respond(f"553 {error.strerror}.")
            return None
        try:
            upload = self.camera.begin(path, offset)
        except OSError as error:
            self.camera.refuse(repr(path), "disk", f"is refused: {error}")
            self.respond("452 The server cannot write the file.")
            return None
        if upload is None:
            self.respond("554 This upload cannot be continued: send the whole file with STOR.")
        else:
            self.view.forget(file)
        return upload

    def _may_transfer(self) -> bool:
        if self.config.requires_tls and not self._prot:
            self.respond("550 SSL/TLS required on the data channel.")
        elif self._port is None:
            self.respond("425 Use PORT or PASV first.")
        else:
            return True
        return False

    @contextlib.contextmanager
    def _busy(self) -> Iterator[None]:
        self._was_aborted = False
        self._on_progress()
        try:
            yield
        finally:
            self.slot.heard_at = time.monotonic()
            self.slot.busy_until = 0.0

    def _connect(self, subject: str, opening: str) -> DataConnection | None:
        """None if no connection has come. The camera then has its reply."""
        port = self._port
        assert port is not None
        if isinstance(port, PassivePort):
            self._port = None
        # Simple firmware knows only 150, even if it has already connected.
        self.respond(opening)
        connection = None
        try:
            connection = port.open(self._check_connecting)
            return connection.secured(self.ssl_context, self._check_connecting) if self._prot else connection
        except TransferError as error:
            if connection:
                connection.close()
            advice = "check the camera's settings for TLS" if connection else port.advice
            self.camera.refuse(subject, "data_connection", f"got no data connection ({error}): {advice}")
            # A transfer that a new command ends before its data connection has come gets no reply.
            # A camera that has gone on would take this reply for that of its next command.
            if self._was_aborted or not self._has_gone_on():
                self.respond("426 The transfer was aborted." if self._was_aborted else "425 No data connection has come.")
            return None
        finally:
            if isinstance(port, PassivePort):
                port.close()

    def _receive(self, connection: DataConnection, upload: Upload) -> None:
        try:
            with contextlib.closing(connection):
                checked_at = time.monotonic()
                for piece in connection.pieces(self._check_transfer):
                    upload.write(piece)
                    if upload.failure:
                        return
                    self._on_progress()
                    if time.monotonic() - checked_at > _TICK_SECONDS:
                        checked_at = time.monotonic()
                        self._check_transfer()
            self._check_aborted()
        except TransferError as error:
            upload.interruption = f"it broke off after {upload.length} bytes, since {error}"
        finally:
            upload.close()

    def _on_progress(self) -> None:
        self.slot.heard_at = time.monotonic()
        self.slot.busy_until = self.slot.heard_at + _LOST_SECONDS

    def _check_connecting(self) -> None:
        self._check_transfer()
        if time.monotonic() - self.slot.heard_at > (_CONNECT_SECONDS if self.slot.stays_open() else _LOST_SECONDS):
            raise TransferError("timed out")

    def _check_transfer(self) -> None:
        self._check_aborted()
        silent = time.monotonic() - self.slot.heard_at
        if silent > _STALLED_SECONDS or (silent > _LOST_SECONDS and (self.slot.is_evicted or self._has_gone_on())):
            raise TransferError(f"nothing came for {silent:.0f} s")

    def _check_aborted(self) -> None:
        if b"ABOR" in self._unread_commands():
            self._was_aborted = True
            raise TransferError("the camera aborted it")

    def _has_gone_on(self) -> bool:
        return not self._unread_commands() <= _DURING_TRANSFER

    def _unread_commands(self) -> set[bytes]:
        """Those that have come during this one. They stay in the library's buffer, which it works off afterwards."""
        # Also pyOpenSSL's errors: the library meets the end of the connection by itself.
        with contextlib.suppress(Exception):
            while len(self.ac_in_buffer) < _UNREAD_BYTES_MAX and (more := self.socket.recv(_UNREAD_BYTES_MAX)):
                self.ac_in_buffer += more
        return {command.upper() for command in _UNREAD_COMMAND.findall(self.ac_in_buffer)}
