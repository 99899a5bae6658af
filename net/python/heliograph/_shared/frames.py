"""Images that were encoded in memory, as by `cv2.imencode`. It imports neither OpenCV nor NumPy."""

from __future__ import annotations

import contextlib
import os
import re
from typing import Any, NamedTuple, Protocol, Union


class Array(Protocol):
    """A NumPy array."""

    @property
    def __array_interface__(self) -> Any: ...


#: What `cv2.imencode` returns, or its second half.
Encoded = Union[Array, tuple[bool, Array]]


class Kind(NamedTuple):
    """A file format."""

    signature: bytes
    content_type: str
    extension: str


#: All that OpenCV writes.
_KINDS = (
    Kind(rb"\xff\xd8\xff", "image/jpeg", ".jpg"),
    Kind(rb"\x89PNG\r\n\x1a\n", "image/png", ".png"),
    Kind(rb"RIFF....WEBP", "image/webp", ".webp"),
    Kind(rb"II[*+]\0|MM\0[*+]", "image/tiff", ".tif"),
    Kind(rb"BM....\0\0\0\0", "image/bmp", ".bmp"),
    Kind(rb"GIF8[79]a", "image/gif", ".gif"),
    Kind(rb"....ftypavi[fs]", "image/avif", ".avif"),
    Kind(rb"\0\0\0\x0cjP  ", "image/jp2", ".jp2"),
    Kind(rb"\xff\x0a|\0\0\0\x0cJXL ", "image/jxl", ".jxl"),
    Kind(rb"P[1-6]\s+[#\d]", "image/x-portable-anymap", ".pnm"),
    Kind(rb"P7\n[#A-Z]", "image/x-portable-arbitrarymap", ".pam"),
    Kind(rb"P[Ff]\n\d", "image/x-portable-floatmap", ".pfm"),
    Kind(rb"\x76\x2f\x31\x01", "image/x-exr", ".exr"),
    Kind(rb"#\?(RADIANCE|RGBE)", "image/vnd.radiance", ".hdr"),
    Kind(rb"\x59\xa6\x6a\x95", "image/x-sun-raster", ".ras"),
)


def kind_of(data: bytes) -> Kind | None:
    """The format that the first bytes show."""
    return next((kind for kind in _KINDS if re.match(kind.signature, data, re.DOTALL)), None)


def is_array(value: object) -> bool:
    """Whether it is an array, a tensor or an image of Pillow, and nothing else that can be sent."""
    if isinstance(value, (bytes, bytearray, str, os.PathLike)) or hasattr(value, "read"):
        return False
    return hasattr(type(value), "__array_interface__") or hasattr(type(value), "__array__")


def is_pair(value: object) -> bool:
    """Whether it looks like the whole result of `cv2.imencode`."""
    return isinstance(value, tuple) and len(value) == 2 and (value[0] is False or (value[0] is True and is_array(value[1])))


def unwrapped(value: Any) -> Any:
    """A copy of the bytes of an encoded array. Any other array is refused, and what is no array is returned as it is."""
    if isinstance(value, bytes):
        return value
    if is_pair(value):
        is_encoded, value = value
        if not is_encoded:
            raise TypeError("expected an image, not (False, ...): `cv2.imencode` has failed, so check the frame and the format")
    if not is_array(value):
        return value
    with contextlib.suppress(TypeError, ValueError), memoryview(value) as view:
        # Older versions of OpenCV return one column.
        if view.format == "B" and view.shape in ((view.nbytes,), (view.nbytes, 1)) and kind_of(data := view.tobytes()):
            return data
    raise TypeError(
        f"this {type(value).__name__} holds raw pixels or other data, and no image file: encode it first, "
        'as with `cv2.imencode(".jpg", frame)`. To send its bytes as they are, pass `.tobytes()`'
    )
