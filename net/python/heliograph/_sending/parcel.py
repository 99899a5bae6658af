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
from .._shared.source import picture_of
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


class Parcel(NamedTuple):
    """The options of `send`."""

    sender: str
    to: str | Iterable[str]
    name: str | None
    key: str | None
    path: str | os.PathLike[str] | None
    modified: datetime | float | None
    content_type: str | None
    labels: Labels | None


async def send(runtime: Runtime, uploader: Uploader, image: object, parcel: Parcel) -> Receipt:
    image, parcel = with_array_as_bytes(image, parcel)
    async with runtime.transfer(), picture_of(runtime, image) as picture:
        query, details = described(image, parcel, picture.modified_ns)
        return receipt_of(await uploader.send(picture, query, details, uploader.take_ticket(parcel.sender, parcel.key)))


def with_array_as_bytes(image: object, parcel: Parcel) -> tuple[object, Parcel]:
    """An encoded array becomes bytes, with a frame's defaults. Any other source keeps its own."""
    data = unwrapped(image)
    return (image, parcel) if data is image else (data, stamped(image, data, parcel, None))


def stamped(image: object, data: bytes, parcel: Parcel, file_modified_ns: int | None) -> Parcel:
    """Gives a frame what a file would have: a time, a content type, and a name with an extension."""
    if parcel.modified is None and file_modified_ns is None:
        parcel = parcel._replace(modified=time.time())
    own_name = os.fsdecode(image) if isinstance(image, (str, os.PathLike)) else ""
    kind = kind_of(data)
    if kind and not own_name and parcel.name is None and parcel.path is None:
        parcel = parcel._replace(name=f"image{kind.extension}")
    shown = kind.content_type if kind else type_of(parcel.name or os.fsdecode(parcel.path or ""))
    return parcel._replace(content_type=parcel.content_type or type_of(own_name) or shown)


def described(image: object, parcel: Parcel, file_modified_ns: int | None) -> tuple[dict[str, str], Details]:
    """An image's sender, receivers and name, and its details."""
    own_name = os.path.basename(os.fsdecode(image)) if isinstance(image, (str, os.PathLike)) else "image"
    path = os.fsdecode(parcel.path).replace(os.sep, "/") if isinstance(parcel.path, os.PathLike) else parcel.path
    name = parcel.name
    if name is None:
        name = own_name if path is None else ""
    query = {"from": parcel.sender, "to": names_of(parcel.to), "name": text_of(name)}
    modified_ns = file_modified_ns if parcel.modified is None else ns_of(parcel.modified)
    return query, Details(path, modified_ns, parcel.content_type or type_of(own_name), parcel.labels)


def receipt_of(answer: Mapping[str, Any]) -> Receipt:
    return Receipt(answer["image"], answer["record"], answer["bytes"], answer["checksum"], tuple(answer.get("notes", ())))


def names_of(receivers: str | Iterable[str]) -> str:
    return receivers if isinstance(receivers, str) else ",".join(receivers)
