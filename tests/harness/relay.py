"""An address of a gateway that can fall silent. It passes TCP on, so it serves HTTP and HTTPS alike."""

import contextlib
import socket
import threading
from urllib.parse import urlsplit


class Relay:
    """Like a frozen node, it keeps what arrives while it is silent, and handles that when it thaws."""

    def __init__(self, url):
        self._target = urlsplit(url)
        self._listener = socket.create_server((self._target.hostname, 0))
        self._sockets = []
        self._thawed = threading.Event()
        self._limits = {}
        self._is_whole = True
        self.is_silent = False
        self.carried = {"up": 0, "down": 0}
        self.address = f"{self._target.hostname}:{self._listener.getsockname()[1]}"
        self.url = f"{self._target.scheme}://{self.address}"

    def __enter__(self):
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, *_):
        for connection in [self._listener, *self._sockets]:
            with connection, contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        self.thaw()

    def freeze_after(self, is_whole=True, **limits):
        """Once a connection has carried more bytes than `up` or `down`, it falls silent. With `is_whole`, all do."""
        self._is_whole = is_whole
        self._limits = limits

    def thaw(self):
        self._thawed.set()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                server = socket.create_connection((self._target.hostname, self._target.port))
                self._sockets += [client, server]
                for way in (client, server, "up"), (server, client, "down"):
                    threading.Thread(target=self._copy, args=way, daemon=True).start()

    def _copy(self, source, target, direction):
        carried = 0
        with contextlib.suppress(OSError):
            while piece := source.recv(16 << 10):
                carried += len(piece)
                if carried > self._limits.get(direction, carried) or (self.is_silent and self._is_whole):
                    self.is_silent = True
                    self._thawed.wait()
                target.sendall(piece)
                self.carried[direction] += len(piece)
        if self.is_silent:
            self._thawed.wait()
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)


class Line(Relay):
    """Passes connections on to a gateway. While `cut` it swallows all bytes, and while `deaf` the answers."""

    state = "open"

    def __init__(self, url):
        super().__init__(url)
        self._mending = threading.Lock()

    def mend(self):
        # A client that reconnects at once must not lose its first bytes.
        with self._mending:
            broken, self._sockets = self._sockets, []
            for end in broken:
                hang_up(end)
            self.state = "open"

    def _copy(self, source, target, direction):
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 16):
                with self._mending:
                    state = self.state
                if state == "open" or (state == "deaf" and direction == "up"):
                    target.sendall(data)
        hang_up(target)


def hang_up(end):
    with contextlib.suppress(OSError):
        end.shutdown(socket.SHUT_RDWR)
