"""The base class of received images, shared by the blocking and asyncio clients."""

from __future__ import annotations

import builtins
import contextlib
import io
import math
import os
import time
from collections.abc import Callable, Iterator, Mapping
from typing import IO, Any, Protocol, TypeVar

from .._files.names import safe_name, safe_path
from .._files.saving import saving
from .._shared.details import ns_of_moment
from .._shared.errors import UPGRADE, HeliographError
from .._shared.runtime import LIGHT_BYTES_MAX, entered
from .._transport.transport import Transport
from .download import Download, Progress
from .late_reads import LateReads
from .reads import Reads, inbox_path

AnyImage = TypeVar("AnyImage", bound="BaseImage")
#: Makes an image of a page and one of its entries.
ImageOf = Callable[[Mapping[str, Any], Mapping[str, Any], Reads], AnyImage]


class Client(Protocol):
    _transport: Transport


class BaseImage:
    """An image that waits for its receiver, or is retained."""

    #: Its checked bytes, while a worker or receiver has them at hand.
    _prefetched: builtins.bytes | None = None
    #: A receiver's are used only up to this time.
    _prefetched_until = math.inf
    #: Those of the receiver or worker whose function has got it.
    _late_reads: LateReads | None = None
    #: That function has succeeded.
    _is_late = False

    def __init__(self, helio: Client, page: Mapping[str, Any], facts: Mapping[str, Any], reads: Reads | None = None) -> None:
        # Such a gateway may hide labels, ignore a filter, and delete without proof.
        if "id" not in facts:
            raise HeliographError(501, f"the gateway is too old for this module: {UPGRADE}")
        self._transport = helio._transport
        #: For whom it waits.
        self.receiver: str = page["name"]
        #: The id of the inbox. A name that is registered anew gets another one, whose places begin at 1 again.
        self.inbox: str = page["inbox"]
        self._proof: str = facts.get("proof", "")
        self._reads = reads or Reads(page)
        self._is_read = self._is_saved = False
        self._is_light: bool = facts["bytes"] <= LIGHT_BYTES_MAX
        self._progress = Progress()
        #: Its place in the inbox.
        self.place: int = facts["place"]
        #: As in its receipt, and in the label `input` of its results.
        self.image_id: str = facts["id"]
        #: Who sent it.
        self.sender: str = facts["from"]
        #: Its first sender, if it comes from a worker or a replay.
        self.origin: str | None = facts.get("origin")
        #: Only from `find`: "waiting", "leased", "failed" or "received".
        self.state: str | None = facts.get("state")
        #: Only from `find`: the worker that has it or had it last, or the reviewer who has, rejected or finished it.
        self.worker: str | None = facts.get("worker") or None
        #: The sender's file name: a hint. Use `safe_name` for files.
        self.name: str = facts["name"]
        #: The sender's relative path, which ends with the name. Use `safe_path` for files.
        self.path: str | None = facts.get("path")
        #: When its file was last changed, in nanoseconds since 1970.
        self.modified_ns: int | None = ns_of_moment(facts["modified"]) if facts.get("modified") else None
        #: As the sender gave it. Nobody has compared it with the bytes.
        self.content_type: str | None = facts.get("content_type")
        #: The sender's labels.
        self.labels: dict[str, str] = facts["labels"]
        #: Always true: every gateway tells path, time, content type and labels.
        self.are_details_known: bool = True
        self._is_filtered = bool(page.get("filter") or self.state)
        #: Its length in bytes.
        self.bytes: int = facts["bytes"]
        #: CRC-64 of its bytes.
        self.checksum: str = facts["checksum"]
        #: When it was accepted, in seconds since 1970.
        self.accepted: float = facts["accepted_ms"] / 1000
        #: No server has its bytes any more. Reading it fails.
        self.is_damaged: bool = facts["is_damaged"]
        #: It is damaged because it was erased, and only its place is left.
        self.is_erased: bool = facts["is_erased"]
        #: How many attempts workers have begun with it, if it is in a pool.
        self.attempt: int = facts.get("work", {}).get("attempts", 0)
        turn = facts.get("turn", {})
        #: In an ordered pool: its origin, or the value of the label that orders the pool; empty if it lacks that label.
        self.order_key: str | None = turn.get("order_key")
        #: In an ordered pool: this worker has not just succeeded with the key's previous image, so drop what you keep for the key.
        self.begins_key: bool = bool(turn)
        self._previous: int | None = turn.get("previous")
        self._is_ahead: bool = turn.get("is_ahead", False)

    def __getstate__(self) -> dict[str, object]:
        """A copy may be read under another clock, so it gets no bytes that expire. It cannot know when its function ends."""
        prefetched = self._prefetched if self._prefetched_until == math.inf else None
        return {**vars(self), "_prefetched": prefetched, "_is_late": self._late_reads is not None}

    @property
    def id(self) -> str:
        """The same when the image comes again. No other image has it. The id in its receipt is `image_id`."""
        return f"{self.inbox}-{self.place}"

    @property
    def first_sender(self) -> str:
        """Its origin, or else its sender."""
        return self.origin or self.sender

    @property
    def safe_name(self) -> str:
        """The name as `helio inbox` writes it: it cannot lead out of a folder, and has at most 200 bytes."""
        return safe_name(self.name)

    @property
    def safe_path(self) -> str:
        """The path, or else the name, with safe names as its parts: `.config/a` becomes `_config/a`. Other images may have the same."""
        return safe_path(self.path or self.name)

    @property
    def modified(self) -> float | None:
        """When its file was last changed, in seconds since 1970."""
        return None if self.modified_ns is None else self.modified_ns / 10**9

    def _expect_iteration(self) -> None:
        if not self._is_late:
            self._reads.failures[self.place] = RuntimeError("nothing has iterated over its `pieces()`")

    @contextlib.contextmanager
    def _attempt(self, is_needed: bool = True) -> Iterator[None]:
        """Surrounds reading or saving it. An acknowledgement waits for that, so it is registered before it counts as early or late."""
        with self._reads.attempt(self.place, is_needed=False):
            reads = self._late_reads if self._is_late and self._late_reads else self._reads
            with reads.attempt(self.place) if is_needed else contextlib.nullcontext():
                yield

    def _fresh_bytes(self) -> builtins.bytes | None:
        return self._prefetched if time.monotonic() < self._prefetched_until else None

    async def _spool(self, file: IO[builtins.bytes]) -> None:
        """Fills and rewinds a file that keeps a small image in memory."""
        runtime = self._transport.runtime
        with self._attempt():
            async with runtime.transfer():
                await self._download(file, self._is_light)
            await runtime.offload(lambda: file.seek(0), self._is_light)

    async def _read(self) -> builtins.bytes:
        if (data := self._fresh_bytes()) is not None:
            self._reads.on_read(self.place)
            self._is_read = True
            return data
        file = io.BytesIO()
        await self._spool(file)
        return file.getvalue()

    async def _save(self, path: str | os.PathLike[str], keep_time: bool, overwrite: bool) -> None:
        runtime = self._transport.runtime
        # Whether a second copy matters is for the program to say.
        with self._attempt(is_needed=not self._is_saved):
            target = saving(os.fsdecode(path), self.modified_ns if keep_time else None, overwrite)
            async with runtime.transfer(), entered(runtime, target) as (file, publish):
                await self._download(file, is_light=False)
                await runtime.offload(publish)
        self._is_saved = True

    async def _download(self, file: IO[builtins.bytes], is_light: bool) -> None:
        route = "/history" if self.state or self._is_late else ""
        path = f"{inbox_path(self.receiver)}{route}/{self.place}?inbox={self.inbox}"
        self._progress = Progress()
        if (data := self._fresh_bytes()) is not None:
            await self._transport.runtime.offload(lambda: file.write(data), is_light)
        else:
            await Download(self._transport, path, file, is_light, self._progress).run(self.bytes, self.checksum)
        self._is_read = True

    def _last_error(self) -> HeliographError | None:
        """What holds up its latest download, or did so until that was given up."""
        return self._progress.last_error()


def proof_of(*images: BaseImage) -> str:
    """The end of a query that names the places of these images. A restored cluster has other images there."""
    proofs = ",".join(image._proof for image in images if image._proof)
    return f"&proof={proofs}" if proofs else ""
