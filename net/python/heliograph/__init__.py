"""Sends images to named receivers through a Heliograph cluster, and receives them.

Everything goes over HTTP to a node or to `helio gateway`. Requests that fail for now are repeated, at the next address if there are
several, for `patience` seconds after the first failure.
"""

from __future__ import annotations

import contextlib
import io
import json
import os
import tempfile
import time
from dataclasses import dataclass
from datetime import datetime
from typing import IO, Any, BinaryIO, Callable, Iterable, Iterator, Mapping, Optional, Union
from urllib.parse import quote, urlencode

from ._claim import Claim
from ._details import Details, label_pairs, ns_of, ns_of_moment, text_of, type_of
from ._door import Door
from ._download import download
from ._errors import HeliographError, SupersededError
from ._handler import Handler, is_uncalled
from ._names import safe_name, safe_path
from ._reads import Reads
from ._saving import save
from ._source import MEMORY_BYTES_MAX, PIECE_BYTES, opened
from ._upload import Uploader
from ._work import RULES, RejectedError, Worker

__all__ = ["Heliograph", "HeliographError", "Image", "Receipt", "RejectedError", "SupersededError"]

Source = Union[str, "os.PathLike[str]", bytes, BinaryIO]

#: Images are acknowledged together, but none waits for longer than this.
_ACKNOWLEDGE_SECONDS = 0.5


@dataclass(frozen=True)
class Receipt:
    """An image that is safe: it arrives exactly once."""

    image: str
    record: int
    bytes: int
    checksum: str
    #: What the gateway changed, such as a file name that was too long.
    notes: tuple[str, ...] = ()


class Image:
    """An image that waits for its receiver."""

    def __init__(self, helio: "Heliograph", page: Mapping[str, Any], facts: Mapping[str, Any], reads: Optional[Reads] = None) -> None:
        self._helio = helio
        #: For whom it waits.
        self.receiver: str = page["name"]
        #: The id of the inbox. A name that is registered anew gets another one, whose places begin at 1 again.
        self.inbox: str = page["inbox"]
        self._reads = reads or _reads_of(helio._door, page)
        self._is_read = self._is_saved = False
        #: Its place in the inbox.
        self.place: int = facts["place"]
        #: Who sent it.
        self.sender: str = facts["from"]
        #: The sender's file name: a hint. Use `safe_name` for files.
        self.name: str = facts["name"]
        #: The sender's relative path, which ends with the name. Use `safe_path` for files.
        self.path: Optional[str] = facts.get("path")
        #: When its file was last changed, in nanoseconds since 1970.
        self.modified_ns: Optional[int] = ns_of_moment(facts["modified"]) if facts.get("modified") else None
        #: As the sender gave it. Nobody has compared it with the bytes.
        self.content_type: Optional[str] = facts.get("content_type")
        #: The sender's labels.
        self.labels: dict[str, str] = facts.get("labels", {})
        #: False if the gateway is too old to tell path, time, content type and labels. The image may have them.
        self.are_details_known: bool = "labels" in facts
        self._is_filtered = bool(page.get("filter"))
        #: Its length in bytes.
        self.bytes: int = facts["bytes"]
        #: CRC-64 of its bytes.
        self.checksum: str = facts["checksum"]
        #: When it was accepted, in seconds since 1970.
        self.accepted: float = facts["accepted_ms"] / 1000
        #: No server has its bytes any more. Reading it fails.
        self.is_damaged: bool = facts["is_damaged"]
        #: How many attempts workers have begun with it, if it is in a pool.
        self.attempt: int = facts.get("work", {}).get("attempts", 0)

    @property
    def id(self) -> str:
        """The same when the image comes again. No other image has it."""
        return f"{self.inbox}-{self.place}"

    @property
    def safe_name(self) -> str:
        """The name as `helio inbox` writes it: it cannot lead out of a folder, and has at most 200 bytes."""
        return safe_name(self.name)

    @property
    def safe_path(self) -> str:
        """The path, or else the name, with safe names as its parts. Other images may have the same."""
        return safe_path(self.path or self.name)

    @property
    def modified(self) -> Optional[float]:
        """When its file was last changed, in seconds since 1970."""
        return None if self.modified_ns is None else self.modified_ns / 10**9

    def pieces(self) -> Iterator[bytes]:
        """The bytes, a piece at a time, once all have arrived and are right. A large image waits in a temporary file."""
        self._reads.failures[self.place] = RuntimeError("nothing has iterated over its `pieces()`")
        return self._pieces()

    def _pieces(self) -> Iterator[bytes]:
        with tempfile.SpooledTemporaryFile(MEMORY_BYTES_MAX) as file:
            with self._reads.attempt(self.place):
                self._download(file)
            file.seek(0)
            while piece := file.read(PIECE_BYTES):
                yield piece

    def read(self) -> bytes:
        """All bytes."""
        file = io.BytesIO()
        with self._reads.attempt(self.place):
            self._download(file)
        return file.getvalue()

    def save(self, path: Union[str, "os.PathLike[str]"], *, keep_time: bool = False, overwrite: bool = False) -> None:
        """Writes the image to a file, which appears only when it is whole and on the disk. `keep_time` gives it the sender's time.

        A file with other bytes at that path is kept under another name, unless `overwrite` is set.
        """
        # Whether a second copy matters is for the program to say.
        with contextlib.nullcontext() if self._is_saved else self._reads.attempt(self.place):
            save(os.fsdecode(path), self._download, self.modified_ns if keep_time else None, overwrite)
        self._is_saved = True

    def _download(self, file: IO[bytes]) -> None:
        path = f"{_inbox(self.receiver)}/{self.place}?inbox={self.inbox}"
        download(self._helio._door, path, self.bytes, self.checksum, file)
        self._is_read = True

    def _check_read(self) -> None:
        """Fails if the image or one before it could not be read although the cluster still has it."""
        self._reads.check(self.place)


class Heliograph:
    """A cluster. Many threads may use one object."""

    def __init__(
        self,
        addresses: Union[str, Iterable[str]] = "http://127.0.0.1:7480",
        *,
        token: Optional[str] = None,
        key_file: Union[str, "os.PathLike[str]", None] = None,
        patience: float = 60.0,
    ) -> None:
        addresses = [addresses] if isinstance(addresses, str) else list(addresses)
        if not addresses:
            raise ValueError("name at least one address, such as http://127.0.0.1:7480")
        self._door = Door(addresses, token, key_file, patience)
        self._uploader = Uploader(self._door)

    def register(self, name: str) -> None:
        """Gives the name an inbox, unless it has one."""
        self._door.json("PUT", _inbox(name), expects="name")

    def register_pool(self, name: str, **rules: Union[int, bool]) -> None:
        """Makes a new name a pool, whose images are shared by workers. `rules` are those of `PUT /v1/pools/NAME`."""
        query = urlencode({rule: str(value).lower() for rule, value in rules.items()})
        if unknown := sorted(rules.keys() - set(RULES)):
            raise TypeError(f"a pool has no rule {unknown[0]}: it has {', '.join(RULES)}")
        self._door.json("PUT", f"/v1/pools/{quote(name, safe='')}?{query}", expects="rules")

    def work(
        self,
        name: str,
        handle: Callable[[Image], object],
        *,
        result_to: Union[str, Iterable[str], None] = None,
        sender: Optional[str] = None,
        forever: bool = True,
    ) -> int:
        """Calls `handle` for images of a pool, as one of its workers. Returns how many it has finished.

        Bytes that `handle` returns or yields go to `result_to`, from `sender` or the pool's name. It may run twice for one image,
        but only one result arrives. An exception is a failed attempt.
        Without `forever` this returns when only failed images are left.
        """
        receivers = result_to if isinstance(result_to, str) else ",".join(result_to or ())
        worker = Worker(self._door, name, {"from": sender or name, "to": receivers} if receivers else {})
        with Handler(handle, self._door.patience) as handler:
            return worker.run(lambda lease: Image(self, lease, lease["image"]), handler, forever)

    def send(
        self,
        image: Source,
        *,
        sender: str,
        to: Union[str, Iterable[str]],
        name: Optional[str] = None,
        key: Optional[str] = None,
        path: Union[str, "os.PathLike[str]", None] = None,
        modified: Union[datetime, float, None] = None,
        content_type: Optional[str] = None,
        labels: Optional[Mapping[str, str]] = None,
    ) -> Receipt:
        """Sends a file, bytes or an open file, and returns once the image is accepted.

        A file that can seek is sent from its start. Repeated with the same `key`, also by another process, the image is sent once.
        `path` is relative, and ends with the name. A file gives its own time, and its extension the content type.
        """
        own_name = os.path.basename(os.fsdecode(image)) if isinstance(image, (str, os.PathLike)) else "image"
        if name is None:
            name = own_name if path is None else ""
        if isinstance(path, os.PathLike):
            path = os.fsdecode(path).replace(os.sep, "/")
        receivers = to if isinstance(to, str) else ",".join(to)
        with opened(image) as picture:
            modified_ns = picture.modified_ns if modified is None else ns_of(modified)
            details = Details(path, modified_ns, content_type or type_of(own_name), labels)
            query = {"from": sender, "to": receivers, "name": text_of(name)}
            answer = self._uploader.send(picture, query, details, key)
        return Receipt(answer["image"], answer["record"], answer["bytes"], answer["checksum"], tuple(answer.get("notes", ())))

    def waiting(self, name: str, after: Optional[Image] = None, *, labels: Optional[Mapping[str, str]] = None) -> list[Image]:
        """The first images that wait for a receiver, or those that follow an image. They stay.

        With `labels`, only images that have all of them. The list is empty only if no such image waits.
        """
        wanted, start = urlencode(label_pairs(labels)), _after(after)

        def ask() -> Optional[dict[str, Any]]:
            query = f"{start}{'&' if start else '?'}{wanted}" if wanted else start
            page = self._door.json("GET", _inbox(name) + query, expects="received_upto")
            return page if "filter" in page or not wanted else None

        while True:
            page = self._door.json_of_newer(ask, "filter by label")
            if page["images"] or page["next_after"] is None:
                reads = after._reads if after else _reads_of(self._door, page)
                images = [Image(self, page, facts, reads) for facts in page["images"]]
                for image in images:
                    image._is_filtered |= bool(after and after._is_filtered)
                return images
            start = f"?inbox={page['inbox']}&after={page['next_after']}"

    def acknowledge(self, image: Image) -> None:
        """Says that this image and all before it were received. The cluster deletes them."""
        if image._is_filtered:
            raise ValueError("this would also delete the images that the filter left out: list without `labels` to acknowledge")
        image._check_read()
        self._door.json(**_acknowledgement(image), expects="received_upto")

    def receive(self, name: str, handle: Callable[[Image], object], *, forever: bool = True) -> int:
        """Calls `handle` for each image, in order, and acknowledges it afterwards. Returns how many there were.

        A coroutine, future or generator that `handle` returns is run to its end first.
        An image for which `handle` fails stays in the inbox. Without `forever` this returns when no image waits.
        A name has one receiver at a time: when a newer one begins, this one ends with `SupersededError`.
        """
        count, told_at = 0, time.monotonic()
        done: Optional[Image] = None
        told: Optional[Image] = None

        def acknowledge() -> None:
            nonlocal told, told_at
            if done and done is not told:
                self.acknowledge(done)
            told, told_at = done, time.monotonic()

        def on_event(has_ended: bool) -> None:
            # While a handler runs for long, a successor must not get the images before it again.
            nonlocal told
            image = done
            if image and not image._reads.is_clear(image.place):
                return
            if image and image is not told and (has_ended or time.monotonic() - told_at > _ACKNOWLEDGE_SECONDS):
                with contextlib.suppress(HeliographError), self._door.once(**_acknowledgement(image)) as answer:
                    answer.document("received_upto")
                    told = image

        try:
            with Handler(handle, self._door.patience) as handler, Claim(self._door, _inbox(name), on_event) as claim:
                while True:
                    claim.check()
                    images = self.waiting(name, done)
                    for image in images:
                        if not claim.check() and image is not images[0]:
                            break
                        if not self._offer(image, handler):
                            break
                        count, done = count + 1, image
                        if time.monotonic() - told_at > _ACKNOWLEDGE_SECONDS:
                            acknowledge()
                    if not images:
                        acknowledge()
                        if not forever:
                            return count
                        claim.wait()
        finally:
            acknowledge()

    def _offer(self, image: Image, handler: Handler) -> bool:
        """False if the image left its inbox before it was read: the former receiver had it, or it was dropped."""
        try:
            value = handler.run(image)
        except HeliographError as failure:
            reads = image._reads
            if failure is not reads.failures.get(image.place) or failure.status != 404 or not reads.is_gone(image.place):
                raise
            return False
        if not image._is_read and is_uncalled(value):
            raise TypeError(f"the function returned {value!r} without running it, so the image stays: call it")
        image._check_read()
        return True


def _inbox(name: str) -> str:
    return f"/v1/inboxes/{quote(name, safe='')}"


def _acknowledgement(image: Image) -> dict[str, Any]:
    """The request that acknowledges an image."""
    body = json.dumps({"upto": image.place}).encode()
    path = f"{_inbox(image.receiver)}/ack?inbox={image.inbox}"
    return {"method": "POST", "path": path, "body": (len(body), lambda: [body])}


def _after(image: Optional[Image]) -> str:
    """The query for what follows an image in its inbox."""
    return f"?inbox={image.inbox}&after={image.place}" if image else ""


def _reads_of(door: Door, page: Mapping[str, Any]) -> Reads:
    return Reads(door, f"{_inbox(page['name'])}?inbox={page['inbox']}")
