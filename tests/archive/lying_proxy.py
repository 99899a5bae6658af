"""A proxy that answers in the store's place: with any status, a page, a redirect or a cut connection."""

import contextlib
import http.client
import random
import socket
import threading
import time
from collections import Counter
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from archive.system import ADDRESS
from harness.checks import TIMEOUT

KINDS = ("put images", "put index", "put erased", "delete", "list", "read")
STATUSES = (201, 202, 204, 206, 304, 400, 401, 403, 404, 405, 408, 409, 412, 413, 415, 416, 429, 500, 501, 502, 503, 504, 507)
REDIRECTS = (301, 302, 303, 307, 308)
PAGES = (b"", b"OK", b"<html></html>", b"<html><body>Back soon</body></html>", b"<html><p>ListBucketResult DeleteResult</p></html>")
#: A web server sends these with any file.
FILE_HEADERS = {"ETag": '"5d41402abc4b2a76b9719d911017c592"', "Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT"}
SORRY = "/sorry"


class Liar(ThreadingHTTPServer):
    """`rates` has the share of lies for each kind of request. The seed, the kind and a request's number decide its lie."""

    request_queue_size = 128

    def __init__(self, seed=0):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.seed = seed
        self.rates = {}
        self.hides_checksums = False
        self.swallows_deletions = False
        #: So long it reads nothing of an image.
        self.stall_seconds = 0
        self.requests = Counter()
        self.lies = Counter()
        self._under_way = 0
        self._changed = threading.Condition()

    def __enter__(self):
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16 << 10)
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *error):
        self.shutdown()
        super().__exit__(*error)

    @contextlib.contextmanager
    def serving(self, kind):
        """Gives the dice for a lie, or None."""
        with self._changed:
            self.requests[kind] += 1
            dice = random.Random(f"{self.seed} {kind} {self.requests[kind]}")
            is_lie = dice.random() < self.rates.get(kind, 0)
            self.lies[kind] += is_lie
            self._under_way += 1
        try:
            yield dice if is_lie else None
        finally:
            with self._changed:
                self._under_way -= 1
                self._changed.notify_all()

    def settle(self):
        """Waits until the store has the requests that are passed on late."""
        with self._changed:
            assert self._changed.wait_for(lambda: not self._under_way, TIMEOUT)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        with contextlib.suppress(OSError):
            super().handle()

    def log_message(self, *_):
        pass

    def serve(self):
        kind = self.kind()
        time.sleep(self.server.stall_seconds if kind == "put images" else 0)
        with self.server.serving(kind) as dice:
            self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            if self.path == SORRY:
                self.answer(200, FILE_HEADERS, PAGES[3])
            elif kind == "delete" and self.server.swallows_deletions:
                self.answer(204, {}, b"")
            elif dice:
                self.lie(dice)
            else:
                self.answer(*self.pass_on())

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve

    def kind(self):
        if self.command == "PUT":
            return "put " + "".join(self.path.split("/")[3:4])
        if self.command in ("POST", "DELETE"):
            return "delete"
        return "list" if "list-type=" in self.path else "read"

    def pass_on(self):
        with contextlib.closing(http.client.HTTPConnection(ADDRESS, timeout=TIMEOUT)) as store:
            store.request(self.command, self.path, self.body, dict(self.headers))
            answer = store.getresponse()
            hidden = ("transfer-encoding", "connection", *(["x-amz-checksum"] if self.server.hides_checksums else []))
            headers = {name.title(): value for name, value in answer.getheaders() if not name.lower().startswith(hidden)}
            return answer.status, headers, answer.read()

    def lie(self, dice):
        passing = dice.choice(("never", "never", "before", "after"))
        real = self.pass_on() if passing == "before" else None
        shape = dice.choice(("success", "success", "status", "redirect", "cut"))
        page = dice.choice(PAGES)
        headers = {**FILE_HEADERS, "Content-Type": dice.choice(("text/html", "text/plain", "application/xml"))}
        if shape == "cut":
            self.cut(dice, real)
        elif shape == "redirect":
            self.answer(dice.choice(REDIRECTS), {"Location": self.server.url + SORRY}, page)
        elif shape == "status":
            status = dice.choice(STATUSES)
            self.answer(status, headers, b"" if status in (204, 304) else page)
        elif page and self.headers.get("Range", "").startswith("bytes=0-"):
            self.answer(206, {**headers, "Content-Range": f"bytes 0-{len(page) - 1}/{len(page)}"}, page)
        else:
            self.answer(200, headers, page)
        if passing == "after":
            self.close_connection = True
            self.connection.shutdown(socket.SHUT_WR)
            time.sleep(dice.random())
            self.pass_on()

    def cut(self, dice, real):
        """A part of the real answer comes, if there is one. Its length may be corrected, so that it looks whole."""
        self.close_connection = True
        if real:
            status, headers, body = real
            length = dice.choice((len(body), len(body) // 2))
            self.answer(status, {**headers, "Content-Length": str(length)}, body[: len(body) // 2])

    def answer(self, status, headers, body):
        self.send_response_only(status)
        for name, value in {"Content-Length": str(len(body)), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)
