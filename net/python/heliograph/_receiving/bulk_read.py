"""Reads the bytes of many small images from one answer."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from functools import partial
from urllib.parse import quote, urlencode

from .._shared.checksum import crc64, is_quick
from .._shared.errors import HeliographError
from .._shared.runtime import Runtime
from .._transport.transport import Answer, Transport
from .image import BaseImage

_SILENCE_SECONDS = 10.0


async def ask_for_bytes(transport: Transport, images: Sequence[BaseImage]) -> Answer:
    """One attempt, for images of one inbox. The route serves ordered inboxes, too."""
    places = ",".join(str(image.place) for image in images)
    query = urlencode({"inbox": images[0].inbox, "places": places})
    path = f"/v1/pools/{quote(images[0].receiver, safe='')}/batch/bytes?{query}"
    return await transport.hurried(_SILENCE_SECONDS).once("GET", path)


async def take_bytes(runtime: Runtime, answer: Answer, image: BaseImage) -> bytes | None:
    """The answer's next image; none if it is left out or wrong. After an error, the rest is of no use."""
    length = int.from_bytes(await _exactly(answer, 4), "big")
    if not length:
        return None
    if length != image.bytes:
        raise HeliographError(0, f"the image at place {image.place} arrives with a wrong length")
    data = await _exactly(answer, length)
    checksum = await runtime.offload(partial(crc64, data), is_quick(length))
    return data if f"{checksum:016x}" == image.checksum else None


async def read_end(answer: Answer) -> None:
    """Only an answer that was read to its end keeps its connection."""
    with contextlib.suppress(HeliographError):
        await answer.piece(1)


async def _exactly(answer: Answer, length: int) -> bytes:
    pieces = []
    while length:
        pieces.append(await answer.piece(length))
        if not pieces[-1]:
            raise answer.fails("sent only a part of the images")
        length -= len(pieces[-1])
    return b"".join(pieces)
