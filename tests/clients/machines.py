"""Addresses whose machine a test can swap, and a host name that leads to them, for addresses.py."""

import contextlib
import fcntl
import os
import random
import re
import signal
import socket
import threading

PORT = 7480
BUSY = b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"


class Machine:
    """A loopback address. It passes TCP on to a gateway, or fails as it is told. Each change breaks its connections."""

    def __init__(self):
        self.ip = "127." + ".".join(str(random.randint(2, 250)) for _ in range(3))
        self.url = f"http://{self.ip}:{PORT}"
        #: All that clients have sent since the last change.
        self.heard = b""
        #: It answers as the gateway of a node that is marked as slow does.
        self.is_slow = False
        #: If False, it answers `/readyz` with 503, as the gateway of a node that knows no leader does.
        self.is_ready = True
        self._may_answer = threading.Event()
        self._may_answer.set()
        self._sockets = []

    def serve(self, gateway):
        """`gateway` is a host and a port."""

        def relay(client):
            server = socket.create_connection(gateway)
            self._sockets.append(server)
            paths = [b""]
            threading.Thread(target=self._copy_answers, args=(server, client, paths), daemon=True).start()
            self._copy_requests(client, server, paths)

        self._listen(relay)

    def hold_answers(self):
        """Only probes are answered. Other requests still take effect, so a client that repeats them carelessly doubles an image."""
        self._may_answer.clear()

    def cut_off(self):
        self.is_ready = False
        self.hold_answers()

    def recover(self):
        self.is_ready = True
        self._may_answer.set()

    def hang(self):
        def read(client):
            while piece := client.recv(1 << 16):
                self.heard += piece

        self._listen(read)

    def be_busy(self):
        def refuse(client):
            client.recv(1 << 16)
            client.sendall(BUSY)

        self._listen(refuse)

    def switch_off(self):
        while self._sockets:
            with self._sockets.pop(0) as connection, contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        self.recover()
        self.heard = b""

    def _listen(self, handle):
        self.switch_off()
        listener = socket.create_server((self.ip, PORT))
        self._sockets.append(listener)

        def serve(client):
            with contextlib.suppress(OSError):
                handle(client)

        def accept():
            with contextlib.suppress(OSError):
                while True:
                    client, _ = listener.accept()
                    self._sockets.append(client)
                    threading.Thread(target=serve, args=[client], daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()

    def _copy_requests(self, source, target, paths):
        """`paths` gets the path of each request on this connection."""
        with contextlib.suppress(OSError):
            while piece := source.recv(1 << 16):
                self.heard += piece
                if request := re.match(rb"[A-Z]+ (/[^ ?]*)", piece):
                    paths.append(request[1])
                if self.is_slow and piece.startswith(b"GET /readyz?strict=true"):
                    source.sendall(BUSY)
                    continue
                target.sendall(piece)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)

    def _copy_answers(self, source, target, paths):
        with contextlib.suppress(OSError):
            while piece := source.recv(1 << 16):
                if paths[-1].startswith(b"/v1/"):
                    self._may_answer.wait()
                if paths[-1] == b"/readyz" and not self.is_ready:
                    # The headers stay, with the cluster's id and the body's length.
                    piece = piece.replace(b"200 OK", b"503 Service Unavailable", 1).replace(b"ready\n", b"later\n")
                if self.is_slow and piece.startswith(b"HTTP/1.1 "):
                    piece = piece.replace(b"\r\n", b"\r\nheliograph-slow: true\r\n", 1)
                target.sendall(piece)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)


class Resolver:
    """The file /etc/hosts of the programs that run behind `prefix`. They ask no other source."""

    def __init__(self, folder):
        self._hosts = folder / "hosts"
        self._hosts.touch()
        (folder / "nsswitch.conf").write_text("hosts: files\n")
        (folder / "host.conf").write_text("multi on\n")
        mounts = 'for file in hosts nsswitch.conf host.conf; do mount --bind "$0/$file" "/etc/$file" || exit; done; exec "$@"'
        self.prefix = ["unshare", "--mount", *(["--map-root-user"] if os.getuid() else []), "sh", "-c", mounts, folder]

    def point(self, names, *ips):
        """One write of a fixed length, so that no reader sees half of the file."""
        with open(self._hosts, "r+") as file:
            file.write("".join(f"{ip} {names}\n" for ip in ips).ljust(1000, "\n"))

    @contextlib.contextmanager
    def hanging(self):
        """A lease makes each `open` wait."""
        signal.signal(signal.SIGIO, signal.SIG_IGN)  # It tells the lease's holder of each.
        with open(self._hosts, "r+") as file:
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
            yield
