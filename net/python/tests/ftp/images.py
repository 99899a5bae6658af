"""Images in the formats of cameras. Each number gives another one."""

import io
import random
import struct

from PIL import Image


def noise(number, size=(64, 48)):
    return Image.frombytes("L", size, random.Random(number).randbytes(size[0] * size[1]))


def shot(number, kind="JPEG", size=(64, 48), **options):
    file = io.BytesIO()
    noise(number, size).save(file, kind, **options)
    return file.getvalue()


def pages(kind, **options):
    return shot(1, kind, (16, 12), save_all=True, append_images=[noise(2, (16, 12)), noise(3, (16, 12))], **options)


def tiff(tags, pixels, order="<", is_big=False):
    """One page, with its directory first."""
    word, count, head = ("Q", "Q", (43, 8, 0, 16)) if is_big else ("I", "H", (42, 8))
    start = (b"II" if order == "<" else b"MM") + struct.pack(order + ("HHHQ" if is_big else "HI"), *head)
    tags = {256: 8, 257: 8, 258: 8, 259: 1, 262: 1, 273: 0, 278: 8, 279: len(pixels), **tags}
    tags = {tag: value for tag, value in sorted(tags.items()) if value is not None}
    tags[273] = len(start) + struct.calcsize(order + count + f"HH2{word}" * len(tags) + word)
    fields = [struct.pack(f"{order}HH2{word}", tag, 16 if is_big else 4, 1, value) for tag, value in tags.items()]
    return b"".join([start, struct.pack(order + count, len(tags)), *fields, struct.pack(order + word, 0), pixels])


def bmp_with_runs(rows=8, stated=True):
    pixels = b"\x08\x01\0\0" * rows + b"\0\x01"
    header = struct.pack("<IiiHHIIiiII", 40, 8, 8, 1, 8, 1, len(pixels) * stated, 0, 0, 2, 0)
    return b"BM" + struct.pack("<I4xI", (62 + len(pixels)) * stated, 62) + header + b"\0\0\0\0\xff\0\0\0" + pixels


def box(kind, body=b"", length=None):
    return struct.pack(">I4s", 8 + len(body) if length is None else length, kind) + body


def video(number, *, is_fragmented=False, size=600):
    """The boxes of an MP4, around bytes that are no video."""
    start = box(b"ftyp", b"isom\0\0\2\0isommp41")
    frames = box(b"mdat", random.Random(number).randbytes(size))
    if is_fragmented:
        return start + box(b"moov", box(b"mvex")) + box(b"moof", box(b"traf")) + frames
    return start + frames + box(b"moov", box(b"trak"))


def riff(form, body, length=None):
    return b"RIFF" + struct.pack("<I", 4 + len(body) if length is None else length) + form + body
