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
#: A read takes up to so many bytes if they have arrived, since it costs as much as checking several small images.
_PIECE_BYTES = 64 << 10


class BulkAnswer:
    """For each image, its length in 4 bytes and then its bytes. The length is 0 if it is left out."""

    def __init__(self, runtime: Runtime, answer: Answer) -> None:
        self._runtime = runtime
        self._answer = answer
        self._piece = b""
        self._taken = 0  # bytes of that piece

    async def take(self, image: BaseImage) -> bytes | None:
        """The next image; none if it is left out or wrong. After an error, the rest is of no use."""
        length = int.from_bytes(await self._exactly(4), "big")
        if not length:
            return None
        if length != image.bytes:
            raise HeliographError(0, f"the image at place {image.place} arrives with a wrong length")
        data = await self._exactly(length)
        checksum = crc64(data) if is_quick(length) else await self._runtime.offload(partial(crc64, data))
        return data if f"{checksum:016x}" == image.checksum else None

    async def read_end(self) -> None:
        """Only an answer that was read to its end keeps its connection."""
        with contextlib.suppress(HeliographError):
            await self._answer.piece(1)

    def close(self) -> None:
        self._answer.close()

    async def _exactly(self, length: int) -> bytes:
        parts = []
        while True:
            part = self._piece[self._taken : self._taken + length]
            parts.append(part)
            self._taken += len(part)
            length -= len(part)
            if not length:
                return b"".join(parts)
            self._piece = await self._answer.piece(max(length, _PIECE_BYTES))
            self._taken = 0
            if not self._piece:
                raise self._answer.fails("sent only a part of the images")


async def ask_for_bytes(transport: Transport, images: Sequence[BaseImage]) -> BulkAnswer:
    """One attempt, for images of one inbox. The route serves ordered inboxes, too."""
    places = ",".join(str(image.place) for image in images)
    query = urlencode({"inbox": images[0].inbox, "places": places})
    path = f"/v1/pools/{quote(images[0].receiver, safe='')}/batch/bytes?{query}"
    return BulkAnswer(transport.runtime, await transport.hurried(_SILENCE_SECONDS).once("GET", path))
