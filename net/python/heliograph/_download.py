"""Fetches one image, and checks it."""

from __future__ import annotations

import re
from typing import IO

from ._checksum import crc64
from ._door import Answer, Door, Retries
from ._errors import HeliographError
from ._source import PIECE_BYTES

#: An image that arrives with wrong bytes is fetched this often.
_ATTEMPTS_MAX = 3


def download(door: Door, path: str, length: int, checksum: str, file: IO[bytes]) -> None:
    """Writes the image to an empty file. If this fails, the file must not be used."""
    for _ in range(_ATTEMPTS_MAX):
        if _fetch(door, path, length, file) == checksum:
            return
        door.leave()
        file.seek(0)
        file.truncate()
    raise HeliographError(0, f"{path} arrives with a wrong length or checksum, and stays in its inbox: check any proxy")


def _fetch(door: Door, path: str, length: int, file: IO[bytes]) -> str | None:
    """The checksum of `length` bytes; none if more came. If a node fails, another one continues."""
    done = checksum = 0
    retries = Retries(door)
    while done < length:
        try:
            with door.once("GET", path, headers={"Range": f"bytes={done}-"} if done else {}) as answer:
                at = _start(answer, done)
                while piece := answer.piece(min(length - at + 1, PIECE_BYTES)):
                    new, at = piece[max(done - at, 0) :], at + len(piece)
                    if at > length:
                        return None
                    if new:
                        file.write(new)
                        done, checksum = at, crc64(new, checksum)
                        retries.on_progress()
                if done < length:
                    raise answer.fails(f"sent only {done} of the {length} bytes of {path}")
        except HeliographError as failure:
            if done < length:
                retries.after(failure)
    return f"{checksum:016x}"


def _start(answer: Answer, asked: int) -> int:
    """The place of an answer's first byte in the image. A server may ignore `Range`."""
    if answer.status != 206:
        return 0
    found = re.match(r"bytes (\d{1,20})-", answer.headers.get("Content-Range", ""))
    return min(int(found[1]), asked) if found else asked
