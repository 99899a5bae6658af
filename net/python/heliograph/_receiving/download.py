"""Fetches one image, and checks it."""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Iterator
from functools import partial
from typing import IO

from .._shared.checksum import crc64
from .._shared.errors import HeliographError
from .._shared.source import PIECE_BYTES
from .._transport.transport import Answer, Transport

#: An image that arrives with wrong bytes is fetched this often.
_ATTEMPTS_MAX = 3
#: If a function gives up after so long without a byte, the cluster is to blame.
_STALLED_SECONDS = 2.0


class Progress:
    """Whether a download is held up by the cluster."""

    def __init__(self) -> None:
        self.failure: HeliographError | None = None  # since the last new byte
        self._waits_since: float | None = None

    @contextlib.contextmanager
    def waiting(self) -> Iterator[None]:
        """Surrounds each wait for the gateway."""
        self._waits_since = time.monotonic()
        try:
            yield
        except BaseException:
            self.failure = self.last_error()
            raise
        finally:
            self._waits_since = None

    def last_error(self) -> HeliographError | None:
        since = self._waits_since
        if since is not None and time.monotonic() - since >= _STALLED_SECONDS:
            return HeliographError(0, "the gateway does not send the image: check `helio status`")
        return self.failure


class Download:
    """Writes an image to an empty file. If that fails, the file must not be used."""

    def __init__(self, transport: Transport, path: str, file: IO[bytes], is_light: bool, progress: Progress) -> None:
        self._transport = transport
        self._path = path
        self._file = file
        self._is_light = is_light
        self._progress = progress
        self._retries = transport.retries()
        self._done = self._checksum = 0

    async def run(self, length: int, checksum: str) -> None:
        for _ in range(_ATTEMPTS_MAX):
            if await self._fetch(length) and f"{self._checksum:016x}" == checksum:
                return
            self._transport.leave()
            await self._transport.runtime.offload(self._clear, self._is_light)
        raise HeliographError(0, f"{self._path} arrives with a wrong length or checksum, and stays in its inbox: check any proxy")

    async def _fetch(self, length: int) -> bool:
        """False if more than `length` bytes came. If a node fails, another one continues."""
        while self._done < length:
            try:
                with self._progress.waiting():
                    answer = await self._transport.once("GET", self._path, headers={"Range": f"bytes={self._done}-"} if self._done else {})
                with answer:
                    return await self._copy(answer, length)
            except HeliographError as failure:
                self._progress.failure = failure if self._done < length else None
                if self._done < length:
                    await self._retries.after(failure)
        return True

    async def _copy(self, answer: Answer, length: int) -> bool:
        at = _start(answer, self._done)
        while True:
            with self._progress.waiting():
                piece = await answer.piece(min(length - at + 1, PIECE_BYTES))
            if not piece:
                break
            new = piece[max(self._done - at, 0) :]
            at += len(piece)
            if at > length:
                return False
            if new:
                self._progress.failure = None
                self._retries.on_progress()
                await self._transport.runtime.offload(partial(self._write, new), self._is_light)
        if self._done < length:
            raise answer.fails(f"sent only {self._done} of the {length} bytes of {self._path}")
        return True

    def _write(self, piece: bytes) -> None:
        self._file.write(piece)
        self._done += len(piece)
        self._checksum = crc64(piece, self._checksum)

    def _clear(self) -> None:
        self._file.seek(0)
        self._file.truncate()
        self._done = self._checksum = 0


def _start(answer: Answer, asked: int) -> int:
    """The place of an answer's first byte in the image. A server may ignore `Range`."""
    if answer.status != 206:
        return 0
    found = re.match(r"bytes (\d{1,20})-", answer.headers.get("Content-Range", ""))
    return min(int(found[1]), asked) if found else asked
