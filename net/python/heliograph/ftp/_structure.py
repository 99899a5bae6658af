"""Follows the structure of an image or video to its end, in bounded time and memory. It decodes no pixels.

A decoder cannot do this job: it stops at the last pixel, and fails alike for half a file and for a rare encoding.
"""

# The first bytes decide the format, not the name. The check misses wrong or missing bytes in the middle, and a cut in
# other data that follows a whole image.
#
# Where the structure does not fix the number of pixels, they are counted. A PNG is inflated here, which makes it the
# costliest of the usual formats. A compressed BMP, and a TIFF without the lengths of its strips, go to `_decoder.py`.

from __future__ import annotations

import re
import struct
import zlib
from collections.abc import Callable, Iterator
from typing import IO

from ._containers import follow_iso_media, follow_riff
from ._reader import Reader, TooComplexError, TruncatedError, UncheckableError

#: So many tell the format.
HEAD_BYTES = 18
_PIECE_BYTES = 64 << 10
_PNG = b"\x89PNG\r\n\x1a\n"
_JPEG = b"\xff\xd8\xff"
_SIGNATURES = {_JPEG: "JPEG", _PNG: "PNG", b"II*\0": "TIFF", b"MM\0*": "TIFF", b"II+\0": "TIFF", b"MM\0+": "TIFF"}
_RIFF_FORMS = (b"AVI ", b"WEBP", b"WAVE")
#: Of each colour type of PNG.
_PNG_CHANNELS = {0: 1, 2: 3, 3: 1, 4: 2, 6: 4}
_BMP_HEADER_BYTES = (12, 16, 40, 52, 56, 64, 108, 124)
#: The start or end of a picture, or a segment. libjpeg passes over all else.
_MARKER = re.compile(rb"\xff[\xc0-\xcf\xd8-\xfe]")
_ISO_MEDIA = re.compile(rb"\x00\x00\x00[\x10-\xff]ftyp")
#: The formats of TIFF's types, by their numbers. Only the size of a text or a fraction matters.
_TIFF_TYPES = dict(zip((*range(1, 14), 16, 17, 18), "BBHIQBBHIQIQIQQQ"))
#: Tags with offsets of data, and those with its lengths: strips, tiles and a JPEG.
_TIFF_DATA = {273: 279, 324: 325, 513: 514}
#: Tags with offsets of further directories: pages, Exif and GPS.
_TIFF_DIRECTORIES = (330, 34665, 34853)
_TIFF_DIRECTORIES_MAX = 100_000
_TIFF_VALUES_MAX = 1 << 20
_MP_ENTRIES = 0xB002


def format_of(head: bytes) -> str | None:
    """By the first `HEAD_BYTES`. A file that ends within a signature counts as a picture."""
    for signature, name in _SIGNATURES.items():
        if head and signature.startswith(head[: len(signature)]):
            return name
    if head and b"BM".startswith(head[:2]):
        if len(head) < 18:
            return "BMP" if len(head) <= 6 or 0 in head else None
        return "BMP" if int.from_bytes(head[14:18], "little") in _BMP_HEADER_BYTES else None
    if len(head) > 1 and b"RIFF".startswith(head[:4]) and (len(head) < 12 or head[8:12] in _RIFF_FORMS):
        return "RIFF file"
    if head.startswith(b"\0\0") and b"ftyp".startswith(head[4:8]):
        return "ISO media file"
    return None


def follow(file: IO[bytes], name: str) -> bool:
    """Raises `TruncatedError` unless the picture has its end. Returns whether its pixels may still end too early."""
    followers: dict[str, Callable[[Reader], bool]] = {
        "JPEG": _jpeg,
        "PNG": _png,
        "BMP": _bmp,
        "TIFF": _tiff,
        "RIFF file": follow_riff,
        "ISO media file": follow_iso_media,
    }
    return followers[name](Reader(file))


def _jpeg(reader: Reader) -> bool:
    end, has_index = _jpeg_end(reader, 0)
    count = 1
    # A preview or a second view may follow.
    while reader.peek(end, len(_JPEG)) == _JPEG:
        end, _ = _jpeg_end(reader, end)
        count += 1
    if count > 2 and not has_index:
        raise UncheckableError  # Motion JPEG, which may be cut between two frames.
    # A motion photo.
    if video := _ISO_MEDIA.search(reader.peek(end, _PIECE_BYTES)):
        follow_iso_media(reader, end + video.start())
    return False


def _jpeg_end(reader: Reader, start: int) -> tuple[int, bool]:
    """Also whether it has an index of further pictures."""
    at = start + 2
    has_pixels = False
    index = None
    while True:
        piece = reader.peek(at, _PIECE_BYTES)
        found = _MARKER.search(piece)
        if not found:
            if len(piece) < _PIECE_BYTES:
                raise TruncatedError("its end marker is missing")
            at += len(piece) - 1
            continue
        at += found.end()
        code = found[0][1]
        if code == 0xD9 and has_pixels:
            break
        if code in (0xD8, 0xD9):
            raise TruncatedError(f"it breaks off before byte {at}")
        if code == 0xE2 and reader.peek(at + 2, 4) == b"MPF\0":
            index = at + 6
        has_pixels |= code == 0xDA
        at += max(2, reader.unpack(">H", at)[0])
    if index is not None and start == 0:
        reader.need(_announced_end(reader, index, at))
    return at, index is not None


def _announced_end(reader: Reader, index: int, first_bytes: int) -> int:
    """Where the last picture ends that an index of the Multi-Picture Format names; 0 if the index is of no use."""
    try:
        tiff = _Tiff(reader, index)
        _, count, at = tiff.fields(tiff.first)[0][_MP_ENTRIES]
        entries = [reader.unpack(f"{tiff.order}II", entry + 4) for entry in range(at, at + min(count, 1 << 14), 16)]
    except (KeyError, TooComplexError, TruncatedError):
        return 0
    # An editor removes the further pictures, and leaves the index behind.
    if not entries or entries[0][0] != first_bytes:
        return 0
    return max((index + offset + length for length, offset in entries[1:]), default=0)


def _png(reader: Reader) -> bool:
    at = len(_PNG)
    pixels = []
    while True:
        length, kind = reader.unpack(">I4s", at)
        if not kind.isalpha():
            raise TruncatedError(f"it breaks off before byte {at + 8}")
        if kind == b"IDAT":
            pixels.append(range(at + 8, at + 8 + length))
        at += 12 + length
        reader.need(at)
        if kind == b"IEND":
            break
    width, height, depth, colour = reader.unpack(">IIBB", len(_PNG) + 8)
    if _ends_early(reader, pixels, height * (1 + (width * depth * _PNG_CHANNELS.get(colour, 0) + 7) // 8)):
        raise TruncatedError("its pixels end too early")
    return False


def _ends_early(reader: Reader, parts: list[range], bytes_min: int) -> bool:
    """Whether a stream of zlib breaks off before it has given so many bytes."""
    stream = zlib.decompressobj()
    for part in parts:
        for at in part[::_PIECE_BYTES]:
            piece = reader.peek(at, min(_PIECE_BYTES, part.stop - at))
            try:
                while inflated := len(stream.decompress(piece, 16 * _PIECE_BYTES)):
                    bytes_min -= inflated
                    piece = stream.unconsumed_tail
            except zlib.error:
                return False
            if stream.eof or bytes_min <= 0:
                return False
    return True


def _bmp(reader: Reader) -> bool:
    file_bytes, start, header_bytes = reader.unpack("<2xI4xII", 0)
    reader.need(14 + header_bytes)
    width, height, bits = reader.unpack("<HH2xH" if header_bytes == 12 else "<ii2xH", 18)
    compression, pixel_bytes = reader.unpack("<II", 30) if header_bytes >= 40 else (0, 0)
    if header_bytes == 124 and reader.peek(70, 4) == b"DEBM":
        reader.need(14 + sum(reader.unpack("<II", 126)))  # An embedded colour profile.
    if compression not in (0, 3, 6):
        reader.need(start + pixel_bytes if pixel_bytes else file_bytes)
        return True
    row_bytes = (abs(width) * bits + 7) // 8
    # Some writers do not pad their rows, and many state a wrong length.
    if file_bytes != reader.length or file_bytes < start + row_bytes * abs(height):
        reader.need(start + (row_bytes + -row_bytes % 4) * abs(height))
    return False


def _tiff(reader: Reader) -> bool:
    tiff = _Tiff(reader, 0)
    # A writer may leave this offset for last.
    if not tiff.first:
        raise TruncatedError("it has no page")
    lacks_lengths = False
    waiting = [tiff.first]
    seen = {0}
    while waiting:
        if (at := waiting.pop()) in seen:
            continue
        seen.add(at)
        fields, following = tiff.fields(at)
        if not fields and at == tiff.first:
            raise TruncatedError("it has no page")
        for layout, count, start in fields.values():
            reader.need(start + count * struct.calcsize(f"={layout}"))
        for offsets, lengths in _TIFF_DATA.items():
            lacks_lengths |= offsets in fields and lengths not in fields
            for offset, length in zip(tiff.values(fields.get(offsets)), tiff.values(fields.get(lengths))):
                reader.need(offset + length if length else 0)
        waiting.append(following)
        for tag in _TIFF_DIRECTORIES:
            waiting.extend(tiff.values(fields.get(tag)))
        if len(seen) + len(waiting) > _TIFF_DIRECTORIES_MAX:
            raise TooComplexError(f"it has over {_TIFF_DIRECTORIES_MAX} pages")
    return lacks_lengths


#: The format of a tag's values, their number, and where they are in the file.
_Field = tuple[str, int, int]


class _Tiff:
    """Directories of tags, as TIFF, BigTIFF and the Multi-Picture Format have them. Their offsets count from `base`."""

    def __init__(self, reader: Reader, base: int) -> None:
        self._reader = reader
        self._base = base
        self.order = "<" if reader.peek(base, 1) == b"I" else ">"
        self._is_big = reader.unpack(f"{self.order}H", base + 2)[0] == 43
        self._word = "Q" if self._is_big else "I"
        self.first: int = reader.unpack(self.order + self._word, base + (8 if self._is_big else 4))[0]

    def fields(self, offset: int) -> tuple[dict[int, _Field], int]:
        """Those of one directory by their tags, and the offset of the next one."""
        word_bytes = 8 if self._is_big else 4
        at = self._base + offset
        (count,) = self._reader.unpack(self.order + ("Q" if self._is_big else "H"), at)
        at += 8 if self._is_big else 2
        self._reader.need(at + count * (4 + 2 * word_bytes))
        fields = {}
        for _ in range(count):
            tag, kind, values, place = self._reader.unpack(f"{self.order}HH2{self._word}", at)
            at += 4 + 2 * word_bytes
            if layout := _TIFF_TYPES.get(kind):
                is_inline = values * struct.calcsize(f"={layout}") <= word_bytes
                fields[tag] = (layout, values, at - word_bytes if is_inline else self._base + place)
        return fields, self._reader.unpack(self.order + self._word, at)[0]

    def values(self, field: _Field | None) -> Iterator[int]:
        if field is None:
            return
        layout, count, start = field
        if count > _TIFF_VALUES_MAX:
            raise TooComplexError(f"a page has over {_TIFF_VALUES_MAX} pieces")
        size = struct.calcsize(f"={layout}")
        for first in range(0, count, 4096):
            yield from self._reader.unpack(f"{self.order}{min(4096, count - first)}{layout}", start + first * size)
