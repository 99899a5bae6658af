"""Values as people write them in `node.toml`: with quotes, comments and units. Each function raises `ValueError`."""

from __future__ import annotations

import json
import math
import re
from fractions import Fraction

#: A comment, a text in quotes, or other characters up to the next of those.
_TOKEN = re.compile(r"""(?P<comment>(?:^|(?<=[\s"'\]]))\#.*)|"(?P<basic>(?:[^"\\\n]|\\.)*)"|'(?P<literal>[^'\n]*)'|[^#]|#""", re.MULTILINE)
_NUMBER = r"\d+\.?\d*|\.\d+"
_SHIFTS = {"k": 10, "m": 20, "g": 30, "t": 40}
_SECONDS = {
    **dict.fromkeys(["ms"], 0.001),
    **dict.fromkeys(["s", "sec", "secs", "second", "seconds"], 1),
    **dict.fromkeys(["m", "min", "mins", "minute", "minutes"], 60),
    **dict.fromkeys(["h", "hr", "hrs", "hour", "hours"], 3600),
    **dict.fromkeys(["d", "day", "days"], 86400),
    **dict.fromkeys(["w", "week", "weeks"], 7 * 86400),
    **dict.fromkeys(["y", "year", "years"], 365 * 86400),
}


def without_comments(written: str) -> str:
    return re.sub(r"(?:^|\s)#.*", "", written, flags=re.MULTILINE).strip()


def text_of(written: str) -> str:
    """A bare value, or one in quotes. Several in quotes, also as an array, are joined by commas."""
    if not written.lstrip().startswith(('"', "'", '["', "['", "[ ", "[\n", "[]")):
        bare = without_comments(written)
        if re.search(r"(^|\s);", bare):
            raise ValueError("a comment begins with `#`, not `;`. Put a value that has ` ;` in quotes")
        if re.search(r"""(^|[\s,])["'“”„‘’`]|["“”`]$""", bare):
            raise ValueError(f'put the whole value in straight quotes, as in "text", or leave them out: {bare}')
        return bare
    texts = []
    between = ""
    for token in _TOKEN.finditer(written):
        if token["basic"] is not None:
            texts.append(_unescaped(token["basic"]))
        elif token["literal"] is not None:
            texts.append(token["literal"])
        between += "" if token["comment"] else "T" if token.lastgroup else token[0].replace("T", "?").strip()
    if not re.fullmatch(r"T(,T)*|\[(T,)*T?\]", between):
        raise ValueError(f"expected texts in closed quotes, separated by commas, and then at most a comment after `#`: {written}")
    return ",".join(texts)


def _unescaped(basic: str) -> str:
    try:
        return str(json.loads(f'"{basic}"'))
    except ValueError:
        raise ValueError(f"a backslash between double quotes begins an escape: write '{basic}'") from None


def size(text: str) -> int:
    """Parses a size. All units are powers of 1024."""
    # Elsewhere 1.000 is a thousand.
    found = re.fullmatch(rf"\+?(?:(\d+) *(?:b|bytes?|)|({_NUMBER}) *([kmgt])i?b?)", _plain(text), re.ASCII)
    count = 0 if not found else int(found[1]) if found[1] else math.ceil(Fraction(found[2]) * 2 ** _SHIFTS[found[3]])
    if count <= 0:
        raise ValueError(f"expected a size above 0, such as `500M` or `1.5G`, not {text!r}")
    return count


def seconds(text: str) -> float:
    """Parses a duration. A number without a unit counts seconds."""
    plain = _plain(text).removeprefix("+")
    parts = [(plain, "s")] if re.fullmatch(_NUMBER, plain, re.ASCII) else re.findall(f"({_NUMBER}) *([a-z]+)", plain, re.ASCII)
    is_whole = "".join(map("".join, parts)) in (plain.replace(" ", ""), f"{plain}s") and all(unit in _SECONDS for _, unit in parts)
    total = sum(float(number) * _SECONDS[unit] for number, unit in parts) if is_whole else 0
    if not 0 < total < math.inf:
        raise ValueError(f"expected a time above 0, such as `30s` or `1m30s`, not {text!r}")
    return total


def _plain(text: str) -> str:
    return re.sub(r"(?<=\d)_(?=\d)", "", text.strip().lower())
