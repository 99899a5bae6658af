"""File names that are safe at the receiver. The rules are those of `helio inbox`, in net/client/src/files/file_name.rs."""

from __future__ import annotations

import re

_NAME_BYTES_MAX = 200
#: An extension up to this length survives when a name is shortened.
_EXTENSION_BYTES_MAX = 16
#: Control characters, characters that hide or reverse text, and those that some filesystem refuses.
_UNSAFE = re.compile(r'[\x00-\x1f\x7f-\x9f\u061c\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff\ufff9-\ufffd:*?"<>|]')
#: The dot, and the blanks that are not unsafe.
_TRIMMED = ". \u00a0\u1680\u202f\u205f\u3000" + "".join(map(chr, range(0x2000, 0x200B)))


def safe_name(name: str) -> str:
    """A name that cannot leave its folder or hide, is never empty, and has at most 200 bytes."""
    name = _UNSAFE.sub("_", re.split(r"[/\\]", name)[-1]).strip(_TRIMMED)
    whole = name.encode()
    if len(whole) > _NAME_BYTES_MAX:
        dot = whole.find(b".", -_EXTENSION_BYTES_MAX)
        extension = whole[whole.rindex(b".") :] if dot >= 0 else b""
        name = whole[: _NAME_BYTES_MAX - len(extension)].decode(errors="ignore") + extension.decode()
    return name.rstrip(_TRIMMED) or "image"


def safe_path(path: str) -> str:
    """A relative path whose parts are all safe names. A leading dot becomes `_`, so `.config` stays apart from `config`."""
    return "/".join(safe_name(re.sub(r"^\.|\\", "_", part)) for part in path.split("/"))
