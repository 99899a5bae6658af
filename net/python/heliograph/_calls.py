"""The short calls of both clients: registering, sending, listing and acknowledging."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, BinaryIO, NamedTuple, Union
from urllib.parse import quote, urlencode

from ._details import Details, ns_of, text_of, type_of
from ._door import Door
from ._frames import kind_of, unwrapped
from ._image import AnyImage, BaseImage, ImageOf, proof_of
from ._labels import Labels, label_pairs
from ._reads import Reads, inbox_path
from ._runtime import Body, Runtime
from ._source import picture_of
from ._upload import Uploader

Source = Union[str, "os.PathLike[str]", bytes, BinaryIO]

_RULES = ("max_images", "max_bytes", "drops_oldest", "keep_for_ms", "attempts", "retry_after_ms", "lease_ms", "attempt_time_ms")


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


async def register(door: Door, name: str) -> None:
    await door.json("PUT", inbox_path(name), expects="name")


async def register_pool(door: Door, name: str, rules: Mapping[str, int | bool]) -> None:
    if unknown := sorted(rules.keys() - set(_RULES)):
        raise TypeError(f"a pool has no rule {unknown[0]}: it has {', '.join(_RULES)}")
    query = urlencode({rule: str(value).lower() for rule, value in rules.items()})
    await door.json("PUT", f"/v1/pools/{quote(name, safe='')}?{query}", expects="rules")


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


async def waiting(
    door: Door, image_of: ImageOf[AnyImage], name: str, after: BaseImage | None, labels: Labels | None = None
) -> list[AnyImage]:
    wanted = urlencode(label_pairs(labels))
    start = f"?inbox={after.inbox}&after={after.place}{proof_of(after)}" if after else ""

    async def ask() -> dict[str, Any] | None:
        query = f"{start}{'&' if start else '?'}{wanted}" if wanted else start
        page = await door.json("GET", inbox_path(name) + query, expects="received_upto")
        return page if "filter" in page or not wanted else None

    while True:
        page = await door.json_of_newer(ask, "filter by label")
        if page["images"] or page["next_after"] is None:
            reads = after._reads if after else Reads(page)
            images = [image_of(page, facts, reads) for facts in page["images"]]
            for image in images:
                image._is_filtered |= bool(after and after._is_filtered)
            return images
        start = f"?inbox={page['inbox']}&after={page['next_after']}"


async def acknowledge(door: Door, image: BaseImage) -> None:
    if image._is_filtered:
        raise ValueError("this would also delete the images that the filter left out: list without `labels`, by `waiting`")
    await image._reads.check(door, image.place)
    text = json.dumps({"upto": image.place}).encode()
    path = f"{inbox_path(image.receiver)}/ack?inbox={image.inbox}{proof_of(image)}"
    await door.json("POST", path, expects="received_upto", body=Body(len(text), lambda: [text]))


def names_of(receivers: str | Iterable[str]) -> str:
    return receivers if isinstance(receivers, str) else ",".join(receivers)
