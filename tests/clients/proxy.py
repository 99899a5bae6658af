"""A proxy on loopback that passes requests on to a gateway, and misbehaves as a test tells it to."""

import contextlib
import http.client
import http.server
import socket
import ssl
import threading
from pathlib import Path
from urllib.parse import urlsplit

HOP_HEADERS = {"connection", "content-length", "expect", "host", "transfer-encoding"}


class Proxy(http.server.ThreadingHTTPServer):
    """`lie` gets each exchange, and may answer it. If it does not, the exchange is passed on as it is."""

    def __init__(self, target, key_file, lie=lambda _exchange: None, certificate=None):
        super().__init__(("127.0.0.1", 0), Exchange)
        self.target, self.key_file, self.lie, self.streams = urlsplit(target), key_file, lie, []
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.address = f"{'https' if certificate else 'http'}://127.0.0.1:{self.server_port}/under/here"
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def cut_streams(self):
        while self.streams:
            with contextlib.suppress(OSError):
                self.streams.pop().shutdown(socket.SHUT_RDWR)

    def __exit__(self, *_):
        self.shutdown()
        self.cut_streams()
        self.server_close()

    def handle_error(self, *_):
        """Clients leave in the middle of answers."""


class Exchange(http.server.BaseHTTPRequestHandler):
    def serve(self):
        self.is_answered, self.body = False, None
        self.length = int(self.headers.get("Content-Length", 0))
        self.route = self.path.removeprefix("/under/here").split("?")[0]
        self.is_download = self.command == "GET" and self.route.rsplit("/", 1)[-1].isdecimal()
        if not self.path.startswith("/under/here/v1/"):
            return self.answer(404, {}, b"outside the prefix")
        self.server.lie(self)
        if not self.is_answered:
            self.stream()

    do_DELETE = do_GET = do_HEAD = do_PATCH = do_POST = do_PUT = serve

    def read(self):
        if self.body is None:
            self.body = self.rfile.read(self.length)
        return self.body

    def pass_on(self, body, without=(), length=None):
        """Returns the connection. With `length`, the gateway waits for more than this body."""
        target = self.server.target
        if target.scheme == "https":
            text = Path(self.server.key_file).read_text()
            context = ssl.create_default_context(cadata=text[text.index("-----BEGIN") :])
            context.check_hostname = False
            link = http.client.HTTPSConnection(target.netloc, context=context)
        else:
            link = http.client.HTTPConnection(target.netloc)
        headers = {name: value for name, value in self.headers.items() if name.lower() not in {*HOP_HEADERS, *without}}
        if length is not None:
            headers["Content-Length"] = length
        link.request(self.command, target.path.rstrip("/") + self.path.removeprefix("/under/here"), body, headers)
        return link

    def ask(self, without=()):
        answer = self.pass_on(self.read(), without).getresponse()
        return answer.status, {name: value for name, value in answer.getheaders() if name.lower() not in HOP_HEADERS}, answer

    def fetch(self, without=()):
        status, headers, answer = self.ask(without)
        return status, headers, answer.read()

    def answer(self, status, headers, body, length=None):
        self.begin(status, {**headers, "Content-Length": len(body) if length is None else length})
        self.wfile.write(body)

    def begin(self, status, headers):
        self.is_answered = True
        self.send_response_only(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()

    def stream(self):
        status, headers, answer = self.ask()
        self.server.streams.append(self.connection)
        self.begin(status, headers)
        with answer:
            while piece := answer.read1(1 << 20):
                self.wfile.write(piece)

    def log_message(self, *_):
        """Tests say what went wrong."""
