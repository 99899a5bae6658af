"""Follows the lengths that ISO media files (MP4, MOV, HEIC, AVIF, CR3) and RIFF files (AVI, WebP, WAV) state.

A program that writes into a stream cannot go back to fill in a length, and leaves a placeholder.
"""

from __future__ import annotations

from ._reader import Reader, TruncatedError, UncheckableError

#: Writers use values near the largest number. No image is so large.
_PLACEHOLDER_MIN = 0x7F00_0000
_PADDING_BYTES = 64
#: So much of a `moov` or `meta` box is searched for the boxes in it.
_INDEX_BYTES_MAX = 1 << 20


def follow_iso_media(reader: Reader, at: int = 0) -> bool:
    boxes: dict[bytes, range] = {}
    kind = b""
    while at < reader.length and not _is_padding(reader, at):
        length, following = reader.unpack(">I4s", at)
        if not following.isascii() or not following.decode().isprintable():
            break  # A trailer.
        kind = following
        if length == 1:
            (length,) = reader.unpack(">Q", at + 8)
        if length < 8 or length >= _PLACEHOLDER_MIN:
            raise UncheckableError
        boxes[kind] = range(at, at + length)
        at += length
        reader.need(at)
    index = boxes.get(b"moov") or boxes.get(b"meta")
    if index is None:
        raise TruncatedError("its box `moov` or `meta` is missing")
    inside = reader.peek(index.start, min(len(index), _INDEX_BYTES_MAX))
    if kind == b"moof" or not (b"mdat" in boxes or b"mvex" in inside or (b"idat" in inside and b"moov" not in boxes)):
        raise TruncatedError("its box `mdat` is missing")
    # Further fragments may be due, unless their index has come.
    if (b"moof" in boxes or b"mvex" in inside) and kind != b"mfra":
        raise UncheckableError
    return False


def follow_riff(reader: Reader) -> bool:
    at = 0
    # A large AVI has several parts.
    while at == 0 or reader.peek(at, 4) == b"RIFF":
        length, form = reader.unpack("<4xI4s", at)
        # Some recorders count the header, too.
        if length <= 4 or length >= _PLACEHOLDER_MIN or (length == reader.length and form != b"WEBP"):
            raise UncheckableError
        reader.need(at + 8 + length)
        at += 8 + length + length % 2
    # The length of the header alone is a placeholder, too.
    if at < reader.length and not _is_padding(reader, at):
        raise UncheckableError
    return False


def _is_padding(reader: Reader, at: int) -> bool:
    return not any(reader.peek(at, _PADDING_BYTES))
