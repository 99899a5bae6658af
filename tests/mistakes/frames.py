"""The frames of the tracking line, what its workers make of them, and the audit of what its receivers have saved."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from random import Random

# Every third frame has two outputs. The sleep lets the next mistake meet a backlog.
COMMAND = (
    "set -e; sleep 0.03; case $HELIO_IMAGE_NAME in *-cropped.raw) "
    'for crop in crop1 crop2; do { cat "$1"; echo $crop; } >"$HELIO_OUTPUTS/$crop"; done; esac; cat "$1"; echo result'
)


@dataclass(frozen=True)
class Frame:
    camera: str
    number: int  # Ascends in the order in which frames are sent.

    def has_outputs(self) -> bool:
        return self.number % 3 == 0

    def name(self) -> str:
        return f"{self.camera}-{self.number:04}{'-cropped' if self.has_outputs() else ''}.raw"

    def content(self) -> bytes:
        return Random(self.name()).randbytes(100 + self.number * 397 % 3000)

    def products(self) -> list[Product]:
        """In the order in which they must arrive."""
        return [Product(self, part) for part in (["crop1", "crop2", "result"] if self.has_outputs() else ["result"])]


@dataclass(frozen=True)
class Product:
    """A result or an output."""

    frame: Frame
    part: str

    def content(self) -> bytes:
        return self.frame.content() + f"{self.part}\n".encode()

    def __str__(self) -> str:
        return f"the {self.part} of {self.frame.name()}"


def saved(folder: Path) -> list[tuple[int, bytes]]:
    """The place and the bytes of each image that `helio inbox` has saved below `folder`."""
    return sorted((int(path.name.split("-")[0]), path.read_bytes()) for path in folder.rglob("[0-9]*-*") if path.is_file())


def missing(owed: Iterable[Frame], images: Iterable[tuple[int, bytes]]) -> list[Product]:
    contents = {content for _, content in images}
    return [product for frame in owed for product in frame.products() if product.content() not in contents]


def faults(sent: list[Frame], images: list[tuple[int, bytes]]) -> list[str]:
    """Judges what the receivers of one inbox have saved, by place. Several of them may have the same place."""
    products = [product for frame in sent for product in frame.products()]
    ranks = {product.content(): rank for rank, product in enumerate(products)}
    found = []
    places: dict[int, bytes] = {}
    seen: set[int] = set()
    latest: dict[str, int] = {}  # The highest rank of each camera so far.
    for place, content in images:
        if place in places:
            if places[place] != content:
                found.append(f"CHANGED: place {place} came with two contents")
            continue
        places[place] = content
        rank = ranks.get(content)
        if rank is None:
            found.append(f"CHANGED: no worker has made the bytes at place {place}")
            continue
        camera = products[rank].frame.camera
        if rank in seen:
            found.append(f"TWICE: {products[rank]} came again at place {place}")
        elif rank < latest.get(camera, rank):
            found.append(f"OUT OF ORDER: {products[rank]} follows {products[latest[camera]]}")
        else:
            latest[camera] = rank
        seen.add(rank)
    return found
