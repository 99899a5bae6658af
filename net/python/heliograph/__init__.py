"""Sends images to named receivers through a Heliograph cluster, and receives them.

Everything goes over HTTP to a node or to `helio gateway`. Requests that fail for now are repeated, at the next address if there are
several, for `patience` seconds after the first failure.
"""

from __future__ import annotations

import http.client
import io
import json
import os
import re
import shutil
import tempfile
import time
import uuid
from dataclasses import dataclass
from typing import Any, BinaryIO, Callable, Iterable, Iterator, Mapping, Optional, Union
from urllib.parse import quote, urlencode, urlsplit

__all__ = ["Heliograph", "HeliographError", "Image", "Receipt"]

Source = Union[str, "os.PathLike[str]", bytes, BinaryIO]

#: Images are acknowledged together, but none waits for longer than this.
_ACKNOWLEDGE_SECONDS = 0.5
#: A node that is silent for this long is left for the next one. A node itself waits 30 seconds for its cluster.
_SILENCE_SECONDS = 35.0
_PIECE_BYTES = 1 << 20


class HeliographError(Exception):
    """The cluster refused a request, or nobody answered in time. The text says what to do."""

    def __init__(self, status: int, detail: str) -> None:
        super().__init__(detail)
        #: The HTTP status; 0 if there was no answer.
        self.status = status


@dataclass(frozen=True)
class Receipt:
    """An image that is safe: it arrives exactly once."""

    image: str
    record: int
    bytes: int
    checksum: str


class Image:
    """An image that waits for its receiver."""

    def __init__(self, helio: "Heliograph", page: Mapping[str, Any], facts: Mapping[str, Any]) -> None:
        self._helio = helio
        #: For whom it waits.
        self.receiver: str = page["name"]
        #: The id of the inbox. A name that is registered anew gets another one, whose places begin at 1 again.
        self.inbox: str = page["inbox"]
        self._href: str = facts["href"]
        #: Its place in the inbox.
        self.place: int = facts["place"]
        #: Who sent it.
        self.sender: str = facts["from"]
        #: The sender's file name: a hint. Use `safe_name` for files.
        self.name: str = facts["name"]
        #: Its length in bytes.
        self.bytes: int = facts["bytes"]
        #: CRC-64 of its bytes.
        self.checksum: str = facts["checksum"]
        #: When it was accepted, in seconds since 1970.
        self.accepted: float = facts["accepted_ms"] / 1000
        #: No server has its bytes any more. Reading it fails.
        self.is_damaged: bool = facts["is_damaged"]

    @property
    def id(self) -> str:
        """The same when the image comes again. No other image has it."""
        return f"{self.inbox}-{self.place}"

    @property
    def safe_name(self) -> str:
        """The name without what could lead out of a folder."""
        name = re.sub(r"[^\w .()+-]", "_", self.name.replace("\\", "/").rsplit("/", 1)[-1]).strip(". ")
        return name or "image"

    def pieces(self) -> Iterator[bytes]:
        """The bytes, a piece at a time. If a node fails, another one continues."""
        done, moved = 0, time.monotonic()
        while done < self.bytes:
            headers = {"Range": f"bytes={done}-"} if done else {}
            answer = self._helio._ask("GET", self._href, headers=headers, streams=True)
            try:
                while piece := answer.read(_PIECE_BYTES):
                    done, moved = done + len(piece), time.monotonic()
                    yield piece
            except (OSError, http.client.HTTPException):
                pass
            finally:
                if done < self.bytes:
                    self._helio._forget()
            if done < self.bytes and time.monotonic() - moved > self._helio._patience:
                raise HeliographError(0, f"the image at place {self.place} does not arrive whole")

    def read(self) -> bytes:
        """All bytes."""
        return b"".join(self.pieces())

    def save(self, path: Union[str, "os.PathLike[str]"]) -> None:
        """Writes the image to a file, which appears only when it is whole and on the disk."""
        folder = os.path.dirname(os.path.abspath(path))
        _make(folder)
        with tempfile.NamedTemporaryFile(dir=folder, prefix=".heliograph-", delete=False) as file:
            try:
                for piece in self.pieces():
                    file.write(piece)
                file.flush()
                os.fsync(file.fileno())
                os.replace(file.name, path)
            except BaseException:
                os.unlink(file.name)
                raise
        _sync(folder)


class Heliograph:
    """A cluster. Use one object in each thread."""

    def __init__(
        self,
        addresses: Union[str, Iterable[str]] = "http://127.0.0.1:7480",
        *,
        token: Optional[str] = None,
        patience: float = 60.0,
    ) -> None:
        self._addresses = [addresses] if isinstance(addresses, str) else list(addresses)
        if not self._addresses:
            raise ValueError("name at least one address, such as http://127.0.0.1:7480")
        self._token = token
        self._patience = patience
        self._connection: Optional[http.client.HTTPConnection] = None

    def register(self, name: str) -> None:
        """Gives the name an inbox, unless it has one."""
        self._json("PUT", f"/v1/inboxes/{quote(name)}")

    def send(
        self,
        image: Source,
        *,
        sender: str,
        to: Union[str, Iterable[str]],
        name: Optional[str] = None,
        key: Optional[str] = None,
    ) -> Receipt:
        """Sends a file, bytes or an open file, and returns once the image is accepted.

        Repeated with the same `key`, also by another process, the image is sent once.
        """
        if name is None:
            name = os.path.basename(os.fspath(image)) if isinstance(image, (str, os.PathLike)) else "image"
        receivers = to if isinstance(to, str) else ",".join(to)
        path = f"/v1/images?{urlencode({'from': sender, 'to': receivers, 'name': name})}"
        headers = {"Idempotency-Key": key or str(uuid.uuid4())}
        with _opened(image) as body:
            answer = self._json("POST", path, body=body, headers=headers)
        return Receipt(answer["image"], answer["record"], answer["bytes"], answer["checksum"])

    def waiting(self, name: str, after: Optional[Image] = None) -> list[Image]:
        """The first images that wait for a receiver, or those that follow an image. They stay."""
        page = self._json("GET", f"/v1/inboxes/{quote(name)}{_after(after)}")
        return [Image(self, page, facts) for facts in page["images"]]

    def acknowledge(self, image: Image) -> None:
        """Says that this image and all before it were received. The cluster deletes them."""
        body = io.BytesIO(json.dumps({"upto": image.place}).encode())
        self._json("POST", f"/v1/inboxes/{quote(image.receiver)}/ack?inbox={image.inbox}", body=body)

    def receive(self, name: str, handle: Callable[[Image], None], *, forever: bool = True) -> int:
        """Calls `handle` for each image, in order, and acknowledges it afterwards. Returns how many there were.

        An image for which `handle` fails stays in the inbox. Without `forever` this returns when no image waits.
        """
        count, told_at = 0, time.monotonic()
        done: Optional[Image] = None
        told: Optional[Image] = None

        def acknowledge() -> None:
            nonlocal told, told_at
            if done and done is not told:
                self.acknowledge(done)
            told, told_at = done, time.monotonic()

        try:
            while True:
                images = self.waiting(name, done)
                for image in images:
                    handle(image)
                    count, done = count + 1, image
                    if time.monotonic() - told_at > _ACKNOWLEDGE_SECONDS:
                        acknowledge()
                if not images:
                    acknowledge()
                    if not forever:
                        return count
                    self._wait(name, done)
        finally:
            acknowledge()

    def _wait(self, name: str, after: Optional[Image]) -> None:
        """Returns when an image comes, or after a while."""
        try:
            answer = self._ask("GET", f"/v1/inboxes/{quote(name)}/events{_after(after)}", streams=True)
            while line := answer.readline():
                if line.startswith(b"data:"):
                    return
        except (OSError, http.client.HTTPException):
            pass
        finally:
            self._forget()

    def _json(self, method: str, path: str, **request: Any) -> Any:
        return json.loads(self._ask(method, path, **request).read())

    def _forget(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def _ask(
        self,
        method: str,
        path: str,
        *,
        body: Optional[BinaryIO] = None,
        headers: Optional[Mapping[str, str]] = None,
        streams: bool = False,
    ) -> Any:
        """The answer to a request, which is repeated until there is one. Without `streams` it is whole."""
        headers = dict(headers or {})
        if self._token:
            headers["Authorization"] = f"Bearer {self._token}"
        until, pause = None, 0.05
        while True:
            try:
                if body is not None:
                    headers["Content-Length"] = str(body.seek(0, os.SEEK_END))
                    body.seek(0)
                connection = self._connected()
                connection.request(method, path, body=body, headers=headers)
                answer = connection.getresponse()
                if answer.status < 300:
                    return answer if streams else io.BytesIO(answer.read())
                failure = HeliographError(answer.status, _problem(answer.read()))
            except (OSError, http.client.HTTPException) as error:
                failure = HeliographError(0, f"{self._addresses[0]} does not answer ({error}): is the node running?")
            self._forget()
            until = until or time.monotonic() + self._patience
            is_final = 400 <= failure.status < 500 and failure.status not in (408, 429)
            if is_final or time.monotonic() >= until:
                raise failure
            self._addresses.append(self._addresses.pop(0))
            time.sleep(pause)
            pause = min(pause * 2, 2.0)

    def _connected(self) -> http.client.HTTPConnection:
        if self._connection is None:
            address = urlsplit(self._addresses[0])
            kind = http.client.HTTPSConnection if address.scheme == "https" else http.client.HTTPConnection
            self._connection = kind(address.netloc, timeout=_SILENCE_SECONDS, blocksize=_PIECE_BYTES // 16)
        return self._connection


def _after(image: Optional[Image]) -> str:
    """The query for what follows an image in its inbox."""
    return f"?inbox={image.inbox}&after={image.place}" if image else ""


def _make(folder: str) -> None:
    """Makes a folder and its parents, durably."""
    if not os.path.isdir(folder):
        _make(os.path.dirname(folder))
        os.makedirs(folder, exist_ok=True)
        _sync(os.path.dirname(folder))


def _sync(folder: str) -> None:
    """Makes the names in a folder durable. Windows has no call for that."""
    if os.name == "posix":
        descriptor = os.open(folder, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)


def _opened(image: Source) -> BinaryIO:
    """The image as a file that can be read again."""
    if isinstance(image, (str, os.PathLike)):
        return open(image, "rb")
    if isinstance(image, (bytes, bytearray, memoryview)):
        return io.BytesIO(image)
    copy = tempfile.TemporaryFile()
    shutil.copyfileobj(image, copy)
    return copy


def _problem(body: bytes) -> str:
    try:
        return str(json.loads(body)["detail"])
    except (ValueError, KeyError, TypeError):
        return body.decode(errors="replace")[:300] or "the server gave no reason"
