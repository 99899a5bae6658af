"""The path, time, content type and labels of an image, as a gateway takes and gives them."""

from __future__ import annotations

import mimetypes
import os
import re
from datetime import datetime, timedelta, timezone
from urllib.parse import urlencode

from .labels import Labels, label_pairs

_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
_SECOND_NS = 10**9
#: The years 1 to 9999, which RFC 3339 can write. A gateway reports that it leaves such a time out.
_SECONDS_MIN, _SECONDS_MAX = -62_135_596_800, 253_402_300_799


class Details:
    """What is sent with an image, beside its name."""

    def __init__(self, path: str | None, modified_ns: int | None, content_type: str | None, labels: Labels | None) -> None:
        given = {
            "path": None if path is None else text_of(path),
            "modified": None if modified_ns is None else moment_of(modified_ns),
            "content_type": content_type,
        }
        pairs = [(name, text) for name, text in given.items() if text is not None]
        #: For the address of a request; empty if there are none.
        self.query = urlencode(pairs + label_pairs(labels))
        #: The image must not be sent without them.
        self.is_demanded = path is not None or bool(labels)

    @staticmethod
    def from_query(query: str) -> Details:
        """The details whose `query` that is."""
        details = Details(None, None, None, None)
        details.query = query
        details.is_demanded = any(pair.startswith(("path=", "label=")) for pair in query.split("&"))
        return details


def text_of(name: str) -> str:
    """A name as UTF-8 can write it. Bytes of another encoding become U+FFFD, which the gateway reports."""
    return re.sub("[\ud800-\udfff]", "\ufffd", name)


def type_of(name: str) -> str | None:
    """The content type that a file's extension stands for."""
    extension = os.path.splitext(name)[1]
    kind, compression = mimetypes.guess_type(f"image{extension}") if extension else (None, None)
    return None if compression or kind == "application/octet-stream" else kind


def ns_of(time: datetime | float) -> int:
    """A time, or seconds since 1970, in nanoseconds. Both have microseconds at most."""
    if isinstance(time, datetime):
        return (time.astimezone(timezone.utc) - _EPOCH) // timedelta(microseconds=1) * 1000
    return round(time * 10**6) * 1000


def ns_of_moment(text: str) -> int:
    """A time as a gateway writes it, in nanoseconds since 1970."""
    whole, _, fraction = text.rstrip("Z").partition(".")
    return ns_of(datetime.fromisoformat(f"{whole}+00:00")) + int(fraction.ljust(9, "0"))


def moment_of(ns: int) -> str:
    """A time as a gateway reads it."""
    seconds, fraction = divmod(ns, _SECOND_NS)
    whole = _EPOCH + timedelta(seconds=min(max(seconds, _SECONDS_MIN), _SECONDS_MAX))
    return f"{whole.replace(tzinfo=None).isoformat()}.{fraction:09}Z"
