"""What `send` takes and returns, and how that becomes a request."""

from __future__ import annotations

import os
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, BinaryIO, NamedTuple, Union

from .._shared.details import Details, ns_of, text_of, type_of
from .._shared.frames import kind_of, unwrapped
from .._shared.labels import Labels
from .._shared.runtime import Runtime
from .._shared.source import payload_of
from .upload import Uploader

Source = Union[str, "os.PathLike[str]", bytes, BinaryIO]


@dataclass(frozen=True)
class Receipt:
    """An image that the cluster has accepted and stored."""

    image: str
    record: int
    bytes: int
    checksum: str
    #: What the gateway changed, such as a file name that was too long.
    notes: tuple[str, ...] = ()


class SendOptions(NamedTuple):
    """The options of `send`."""

    sender: str
    to: str | Iterable[str]
    name: str | None
    key: str | None
    path: str | os.PathLike[str] | None
    modified: datetime | float | None
    content_type: str | None
    labels: Labels | None


async def send(runtime: Runtime, uploader: Uploader, image: object, options: SendOptions) -> Receipt:
    image, options = with_array_as_bytes(image, options)
    async with runtime.transfer(), payload_of(runtime, image) as payload:
        query, details = described(image, options, payload.modified_ns)
        return receipt_of(await uploader.send(payload, query, details, uploader.take_ticket(options.sender, options.key)))


def with_array_as_bytes(image: object, options: SendOptions) -> tuple[object, SendOptions]:
    """An encoded array becomes bytes, with a frame's defaults. Any other source keeps its own."""
    data = unwrapped(image)
    return (image, options) if data is image else (data, stamped(image, data, options, None))


def stamped(image: object, data: bytes, options: SendOptions, file_modified_ns: int | None) -> SendOptions:
    """Gives a frame what a file would have: a time, a content type, and a name with an extension."""
    if options.modified is None and file_modified_ns is None:
        options = options._replace(modified=time.time())
    own_name = os.fsdecode(image) if isinstance(image, (str, os.PathLike)) else ""
    kind = kind_of(data)
    if kind and not own_name and options.name is None and options.path is None:
        options = options._replace(name=f"image{kind.extension}")
    shown = kind.content_type if kind else type_of(options.name or os.fsdecode(options.path or ""))
    return options._replace(content_type=options.content_type or type_of(own_name) or shown)


def described(image: object, options: SendOptions, file_modified_ns: int | None) -> tuple[dict[str, str], Details]:
    """An image's sender, receivers and name, and its details."""
    own_name = os.path.basename(os.fsdecode(image)) if isinstance(image, (str, os.PathLike)) else "image"
    path = os.fsdecode(options.path).replace(os.sep, "/") if isinstance(options.path, os.PathLike) else options.path
    name = options.name
    if name is None:
        name = own_name if path is None else ""
    query = {"from": options.sender, "to": names_of(options.to), "name": text_of(name)}
    modified_ns = file_modified_ns if options.modified is None else ns_of(options.modified)
    return query, Details(path, modified_ns, options.content_type or type_of(own_name), options.labels)


def receipt_of(answer: Mapping[str, Any]) -> Receipt:
    return Receipt(answer["image"], answer["record"], answer["bytes"], answer["checksum"], tuple(answer.get("notes", ())))


def names_of(receivers: str | Iterable[str]) -> str:
    return receivers if isinstance(receivers, str) else ",".join(receivers)
