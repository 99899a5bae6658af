"""The history calls of both clients: retaining, finding, tracing and deleting."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Generic, TypedDict
from urllib.parse import quote, urlencode

from .._receiving.image import AnyImage, BaseImage, ImageOf, proof_of
from .._receiving.reads import Reads, inbox_path
from .._sending.request import Receipt, names_of
from .._shared.details import moment_of, ns_of
from .._shared.errors import HeliographError
from .._shared.labels import Labels, label_pairs
from .._transport.transport import Transport


class Filter(TypedDict, total=False):
    """Which images are wanted. A time is a `datetime`, in local time if it has no zone, or seconds since 1970."""

    since: datetime | float | None
    until: datetime | float | None
    modified_since: datetime | float | None
    modified_until: datetime | float | None
    sent_by: str | None
    origin: str | None
    #: The whole path or file name. `*` stands for any text.
    path: str | None
    #: Such as "image/png" or "image/*".
    content_type: str | None
    labels: Labels | None
    #: Some of "waiting", "leased", "failed" and "received".
    state: str | Iterable[str] | None


@dataclass(frozen=True)
class Retention:
    """What an inbox retains. A limit that is `None` does not apply."""

    time: timedelta | None
    max_bytes: int | None
    #: It has the cluster's default, which gives way to new images.
    is_default: bool
    images: int
    bytes: int
    #: When the first of them was received, in seconds since 1970.
    oldest: float | None


@dataclass(frozen=True)
class Delivery:
    """What became of an image for one receiver."""

    name: str
    inbox: str
    place: int | None
    #: "waiting", "leased", "failed", "received", "deleted" without being received, or "gone" in either way.
    state: str
    #: In seconds since 1970.
    since: float | None
    attempts: int
    worker: str
    reason: str


@dataclass(frozen=True)
class Trace:
    """An image that the cluster still has. The first four fields are those of its receipt."""

    image: str
    record: int
    bytes: int
    checksum: str
    sender: str
    origin: str | None
    name: str
    path: str | None
    labels: Mapping[str, str]
    #: In seconds since 1970.
    accepted: float
    is_damaged: bool
    is_erased: bool
    receivers: tuple[Delivery, ...]
    #: These three are one level deep, and have only what the key may see.
    input: Trace | None
    results: tuple[Trace, ...]
    forwards: tuple[Trace, ...]


class Search(Generic[AnyImage]):
    """The pages of one call of `find`. Images that arrive after the first page are left out, so it ends."""

    def __init__(self, transport: Transport, image_of: ImageOf[AnyImage], name: str, wanted: Filter, newest_first: bool) -> None:
        order = ("order", "newest" if newest_first else "oldest")
        self._transport = transport
        self._image_of = image_of
        self._path = f"{inbox_path(name)}/history?{urlencode([order, *filter_pairs(wanted)])}"
        self._past: int | None = 0

    async def next_page(self) -> list[AnyImage]:
        """Empty only at the end."""
        while self._past is not None:
            page = await self._transport.json("GET", f"{self._path}&past={self._past}", expects="retained")
            if not self._past:
                self._path += f"&inbox={page['inbox']}&seen={page['seen']}&before={page['seen'] + 1}"
            self._past = page["next_past"]
            if page["images"]:
                return [self._image_of(page, facts, Reads(page)) for facts in page["images"]]
        return []


class SearchEverywhere(Generic[AnyImage]):
    """The same for `find_everywhere`. The gateway lists an image once, with its inboxes; this makes one hit of each."""

    def __init__(self, transport: Transport, image_of: ImageOf[AnyImage], wanted: Filter, newest_first: bool) -> None:
        order = ("order", "newest" if newest_first else "oldest")
        self._transport = transport
        self._image_of = image_of
        self._path = f"/v1/history?{urlencode([order, *filter_pairs(wanted)])}"
        self._past: int | None = 0

    async def next_page(self) -> list[AnyImage]:
        """Empty only at the end."""
        while self._past is not None:
            page = await self._transport.json("GET", f"{self._path}&past={self._past}", expects="next_past")
            if not self._past:
                self._path += f"&seen={page['seen']}&before={page['seen'] + 1}"
            self._past = page["next_past"]
            # Without a place, an image cannot be read.
            if hits := [self._hit_of(facts, at) for facts in page["images"] for at in facts["receivers"] if at["place"]]:
                return hits
        return []

    def _hit_of(self, facts: Mapping[str, Any], at: Mapping[str, Any]) -> AnyImage:
        own = {"place": at["place"], "state": at["state"], "worker": at["worker"], "work": {"attempts": at["attempts"]}}
        return self._image_of(at, {**facts, **own}, Reads(at))


async def retention(transport: Transport, name: str) -> Retention:
    return _retention_of(await transport.json("GET", f"{inbox_path(name)}/retention", expects="retention"))


async def retain(transport: Transport, name: str, time: timedelta | None, max_bytes: int | None) -> Retention:
    limits = {"for_ms": None if time is None else _ms_of(time), "bytes": max_bytes}
    if not (query := _query_of(limits)):
        raise TypeError("give `time`, `max_bytes` or both; `reset_retention` returns to the cluster's default")
    return _retention_of(await transport.json("PUT", f"{inbox_path(name)}/retention?{query}", expects="retention"))


async def reset_retention(transport: Transport, name: str) -> Retention:
    return _retention_of(await transport.json("DELETE", f"{inbox_path(name)}/retention", expects="retention"))


async def retain_by_default(transport: Transport, time: timedelta) -> None:
    await transport.json("PUT", f"/v1/retention?for_ms={_ms_of(time)}", expects="default_for_ms")


async def where(transport: Transport, image: str | Receipt | BaseImage | None, **others: str | int | None) -> list[Trace]:
    if isinstance(image, BaseImage):
        sought = urlencode({"name": image.receiver, "place": image.place, "inbox": image.inbox})
    else:
        sought = _query_of({"id": image.image if isinstance(image, Receipt) else image})
    traces: list[Trace] = []
    while True:
        page = await transport.json("GET", f"/v1/where?{sought}&{_query_of(others)}", expects="next_past")
        traces += map(_trace_of, page["images"])
        if page["next_past"] is None:
            # Another cluster may have another image under a receipt's id.
            return [trace for trace in traces if not isinstance(image, Receipt) or trace.checksum == image.checksum]
        others.update(past=page["next_past"], seen=page["seen"])


async def erase(transport: Transport, image: Receipt | Trace | BaseImage) -> int:
    if isinstance(image, BaseImage):
        if not (traces := await where(transport, image)):
            raise HeliographError(404, f"{image.receiver} does not have the image any more: look for it with `where`, by its path")
        image = traces[0]
    if not isinstance(image, (Receipt, Trace)):
        raise TypeError("`erase` takes an image, a receipt, or what `where` has found")
    return await _count(transport, "DELETE", f"/v1/images/{quote(image.image, safe='')}?record={image.record}&checksum={image.checksum}")


def _inbox_of(image: BaseImage) -> str:
    if not hasattr(image, "receiver"):
        raise TypeError("deleting takes an image from `waiting` or `find`, and not its place or name")
    return inbox_path(image.receiver)


async def delete(transport: Transport, image: BaseImage) -> None:
    path = f"{_inbox_of(image)}/history/{image.place}?inbox={image.inbox}"
    await _count(transport, "DELETE", path + proof_of(image))


async def delete_waiting(transport: Transport, upto: BaseImage) -> int:
    path = f"{_inbox_of(upto)}/drop?inbox={upto.inbox}&upto={upto.place}"
    return await _count(transport, "POST", path + proof_of(upto))


async def delete_retained(transport: Transport, upto: BaseImage) -> int:
    path = f"{_inbox_of(upto)}/history?inbox={upto.inbox}&upto={upto.place}"
    return await _count(transport, "DELETE", path + proof_of(upto))


def filter_pairs(wanted: Mapping[str, Any]) -> list[tuple[str, str]]:
    """A `Filter` as parameters of a query."""
    pairs = []
    for name, value in wanted.items():
        if name not in Filter.__annotations__:
            raise TypeError(f"there is no filter `{name}`: use {', '.join(Filter.__annotations__)}")
        if value is None:
            continue
        if name == "labels":
            pairs += label_pairs(value)
        elif name == "state":
            pairs.append((name, names_of(value)))
        elif not name.endswith(("since", "until")):
            pairs.append(("sender" if name == "sent_by" else name, value))
        elif isinstance(value, (int, float)) and value > 1e11:
            raise ValueError(f"`{name}` is in seconds since 1970, and {value} looks like milliseconds")
        elif isinstance(value, (datetime, int, float)):
            pairs.append((name, moment_of(ns_of(value))))
        else:
            raise TypeError(f"`{name}` is a datetime, or seconds since 1970, not {type(value).__name__}")
    return pairs


async def _count(transport: Transport, method: str, path: str) -> int:
    return int((await transport.json(method, path, expects="images"))["images"])


def _query_of(parameters: Mapping[str, object]) -> str:
    return urlencode({name: value for name, value in parameters.items() if value is not None})


def _ms_of(time: timedelta) -> int:
    # A number could mean days, and be taken for less. That would delete images.
    if not isinstance(time, timedelta):
        raise TypeError(f"a retention is a timedelta, not {type(time).__name__}")
    return time // timedelta(milliseconds=1)


def _seconds_of(ms: int | None) -> float | None:
    return None if ms is None else ms / 1000


def _retention_of(answer: Mapping[str, Any]) -> Retention:
    limits = answer["retention"] or {"for_ms": answer["default_for_ms"], "bytes": None}
    time = None if limits["for_ms"] is None else timedelta(milliseconds=limits["for_ms"])
    return Retention(time, limits["bytes"], not answer["retention"], answer["images"], answer["bytes"], _seconds_of(answer["oldest_ms"]))


def _delivery_of(facts: Mapping[str, Any]) -> Delivery:
    same = {name: facts[name] for name in ("name", "inbox", "place", "state", "attempts", "worker", "reason")}
    return Delivery(since=_seconds_of(facts["since_ms"]), **same)


def _trace_of(facts: Mapping[str, Any]) -> Trace:
    related = {other["record"]: _trace_of(other) for other in facts.get("related", ())}
    return Trace(
        image=facts["id"],
        sender=facts["from"],
        accepted=facts["accepted_ms"] / 1000,
        receivers=tuple(map(_delivery_of, facts["receivers"])),
        input=related.get(facts["input"]),
        results=tuple(related[record] for record in facts["results"] if record in related),
        forwards=tuple(related[record] for record in facts["forwards"] if record in related),
        **{name: facts[name] for name in ("record", "bytes", "checksum", "origin", "name", "path", "labels", "is_damaged", "is_erased")},
    )
