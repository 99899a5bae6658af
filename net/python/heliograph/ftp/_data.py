"""Data connections. They block the thread of their control connection, so they outlive its end.

Each wait calls `on_wait` several times a second, which raises `TransferError` to give up.
"""

from __future__ import annotations

import contextlib
import errno
import random
import socket
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, TypeVar

T = TypeVar("T")
OnWait = Callable[[], None]

_TICK_SECONDS = 0.1
_CONNECT_SECONDS = 10.0
_PIECE_BYTES = 256 << 10
#: A small upload does not pay for clearing a large buffer.
_FIRST_PIECE_BYTES = 16 << 10
#: Held during the search for a free port. Otherwise other threads could take each port just before the search gets there.
_CHOOSING_PORT = threading.Lock()


class TransferError(Exception):
    """The text says why a transfer has ended early."""


class DataConnection:
    def __init__(self, plain: socket.socket) -> None:
        self._socket = plain
        plain.settimeout(_TICK_SECONDS)

    def pieces(self, on_wait: OnWait) -> Iterator[memoryview]:
        """The bytes up to the end. Each piece is valid until the next."""
        buffer = memoryview(bytearray(_FIRST_PIECE_BYTES))
        while count := self._retrying(partial(self._read, buffer), on_wait):
            yield buffer[:count]
            if count == len(buffer) < _PIECE_BYTES:
                buffer = memoryview(bytearray(_PIECE_BYTES))

    def send(self, data: bytes, on_wait: OnWait) -> None:
        sent = 0
        while True:
            sent += self._retrying(lambda: self._write(data[sent : sent + _PIECE_BYTES]), on_wait)  # noqa: B023
            if sent == len(data):
                return

    def has_spoken(self) -> bool:
        self._socket.setblocking(False)
        try:
            return bool(self._socket.recv(1, socket.MSG_PEEK))
        except OSError:
            return False
        finally:
            self._socket.settimeout(_TICK_SECONDS)

    def secured(self, context: Any, on_wait: OnWait) -> DataConnection:
        """The same connection after the handshake of TLS."""
        secure = _SecureConnection(self._socket, context)
        secure.shake_hands(on_wait)
        return secure

    def close(self) -> None:
        self._socket.close()

    def _read(self, buffer: memoryview) -> int:
        return self._socket.recv_into(buffer)

    def _write(self, data: bytes) -> int:
        return self._socket.send(data)

    def _retrying(self, step: Callable[[], T], on_wait: OnWait) -> T:
        while True:
            try:
                return step()
            except socket.timeout:
                on_wait()
            except OSError as error:
                raise TransferError(f"its connection failed: {error.strerror}") from None


class _SecureConnection(DataConnection):
    """It shares pyOpenSSL's context with the control connection, since clients resume that session."""

    def __init__(self, plain: socket.socket, context: Any) -> None:
        from OpenSSL import SSL  # type: ignore[import-not-found, unused-ignore]

        super().__init__(plain)
        self._ssl = SSL
        self._tls = SSL.Connection(context, plain)
        self._tls.set_accept_state()

    def shake_hands(self, on_wait: OnWait) -> None:
        self._retrying(lambda: self._call(self._tls.do_handshake), on_wait)

    def secured(self, context: Any, on_wait: OnWait) -> DataConnection:
        return self

    def close(self) -> None:
        with contextlib.suppress(self._ssl.Error):
            self._tls.shutdown()
        super().close()

    def _read(self, buffer: memoryview) -> int:
        return int(self._call(lambda: self._tls.recv_into(buffer)) or 0)

    def _write(self, data: bytes) -> int:
        count = self._call(lambda: self._tls.send(data)) if data else 0
        if count is None:
            raise TransferError("its connection has ended")
        return int(count)

    def _call(self, step: Callable[[], T]) -> T | None:
        """None at the end of the connection. It fails like a plain socket."""
        while True:
            try:
                return step()
            except self._ssl.WantReadError:
                self._socket.recv(1, socket.MSG_PEEK)
            except self._ssl.WantWriteError:
                time.sleep(_TICK_SECONDS)
                raise socket.timeout from None
            except self._ssl.ZeroReturnError:
                return None
            except self._ssl.SysCallError as error:
                if error.args[0] > 0:
                    raise OSError(*error.args) from None
                return None
            except self._ssl.Error as error:
                raise OSError(errno.EPROTO, f"TLS: {error}") from None


class ActivePort:
    """Where the camera listens. By RFC 959, the server connects for each transfer, from the port below its own."""

    def __init__(self, own: tuple[str, int], camera: tuple[str, int]) -> None:
        self._own = own
        self._camera = camera

    @property
    def advice(self) -> str:
        return "let this machine reach %s:%d, or set the camera to passive mode" % self._camera

    def open(self, on_wait: OnWait) -> DataConnection:
        host, port = self._own
        try:
            try:
                return self._connect((host, port - 1))
            except OSError as error:
                # Another program has that port, or the last such connection lingers.
                if error.errno not in (errno.EACCES, errno.EADDRINUSE, errno.EADDRNOTAVAIL):
                    raise
            return self._connect((host, 0))
        except OSError as error:
            raise TransferError(error.strerror or "timed out") from None

    def _connect(self, source: tuple[str, int]) -> DataConnection:
        with _bound(source) as plain:
            plain.settimeout(_CONNECT_SECONDS)
            plain.connect(self._camera)
            return DataConnection(plain)


class PassivePort:
    """Where the server listens for one connection from the camera's address."""

    def __init__(self, host: str, ports: range | None, camera: str, advertised_host: str) -> None:
        self._listener = _listen(host, ports)
        self._camera = camera
        self._other_hosts: set[str] = set()
        self._advertised_host = advertised_host
        self.number: int = self._listener.getsockname()[1]
        self.opened = time.monotonic()
        #: Once it has come.
        self.connection: DataConnection | None = None

    @property
    def advice(self) -> str:
        if self._other_hosts:
            return f"it must come from {self._camera}, like the login, and not from {', '.join(self._other_hosts)}"
        return f"let the camera reach {self._advertised_host}:{self.number}; see `passive_ports`, and behind NAT `passive_address`"

    def open(self, on_wait: OnWait) -> DataConnection:
        while (connection := self.accept(_TICK_SECONDS)) is None:
            on_wait()
        self.connection = None
        return connection

    def accept(self, seconds: float) -> DataConnection | None:
        """The port is free again as soon as the camera has connected."""
        if self.connection is None:
            self._listener.settimeout(seconds)
            try:
                plain, (host, *_) = self._listener.accept()
            except (socket.timeout, BlockingIOError, ConnectionError):
                return None
            except OSError:
                time.sleep(seconds)  # A descriptor may come free.
                return None
            if host == self._camera:
                self._listener.close()
                self.connection = DataConnection(plain)
            else:
                self._other_hosts = {host}
                plain.close()
        return self.connection

    def close(self) -> None:
        self._listener.close()
        if self.connection:
            self.connection.close()


def _listen(host: str, ports: range | None) -> socket.socket:
    candidates = ports or range(1)
    first = random.randrange(len(candidates))
    with _CHOOSING_PORT:
        for index in range(-first, len(candidates) - first):
            try:
                with _bound((host, candidates[index])) as listener:
                    listener.listen(4)
                    return listener
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise
    raise OSError(errno.EADDRINUSE, "all of `passive_ports` are in use: widen that range")


@contextlib.contextmanager
def _bound(address: tuple[str, int]) -> Iterator[socket.socket]:
    """The socket is closed if the block fails."""
    plain = socket.socket(socket.AF_INET6 if ":" in address[0] else socket.AF_INET)
    try:
        plain.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        plain.bind(address)
        yield plain
    except BaseException:
        plain.close()
        raise
