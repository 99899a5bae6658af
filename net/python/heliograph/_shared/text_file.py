"""The text of a file that a person may have edited, also on Windows."""

from __future__ import annotations

import codecs
import re


def decoded(data: bytes, name: str, errors: str = "strict") -> str:
    """UTF-16 if a byte order mark says so, and otherwise UTF-8. Every line ends with a line feed alone."""
    is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    if not is_utf16 and b"\0" in data:
        raise ValueError(f"{name} has zero bytes, like UTF-16 without a byte order mark: save it as UTF-8")
    return re.sub(r"\r+\n?", "\n", data.decode("utf-16" if is_utf16 else "utf-8-sig", errors))
