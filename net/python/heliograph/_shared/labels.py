"""Labels as text. A value gives the same label in a send, a filter and a worker's result, and in every language."""

from __future__ import annotations

import json
import math
import numbers
import re
import unicodedata
from collections.abc import Callable, Iterable, Iterator, Mapping
from decimal import Decimal
from typing import Any

#: Keys, and texts, numbers, truth values, None, lists or further mappings. With `Any`, a program that gives only
#: texts may also read them back as texts.
Labels = Mapping[str, Any]
#: Makes a text of a value of any other type, or raises TypeError.
Fallback = Callable[[object], str]

_NO_NUMBERS = {"NaN": "NaN", "Infinity": "inf", "-Infinity": "-inf"}


def label_pairs(labels: Labels | None, fallback: Fallback = format) -> list[tuple[str, str]]:
    """Labels as parameters of a query."""
    return [("label", f"{key}={text}") for key, text in _flattened(labels or {}, "", fallback)]


def removal_pairs(keys: Iterable[str]) -> list[tuple[str, str]]:
    """The inherited labels that a result leaves out, as parameters of a query."""
    return [("label", f"@remove={key}") for key in keys]


def _flattened(labels: Labels, prefix: str, fallback: Fallback) -> Iterator[tuple[str, str]]:
    for key, value in labels.items():
        if "=" in key:
            raise ValueError(f"{key!r} is not the key of a label: use letters, digits, '.', '_' and '-'")
        if isinstance(value, Mapping) and value:
            yield from _flattened({_escaped(str(inner)): member for inner, member in value.items()}, f"{prefix}{key}.", fallback)
            continue
        try:
            yield prefix + key, _text_of(value, fallback, quote=str.__str__)
        except TypeError as error:
            raise TypeError(f"the label {prefix + key!r} {error}") from None


def _escaped(key: str) -> str:
    """As in a sidecar."""
    return re.sub("[^A-Za-z0-9._-]", lambda letter: f"_x{ord(letter[0]):04X}_", unicodedata.normalize("NFC", key))


def _text_of(value: object, fallback: Fallback, quote: Callable[[str], str]) -> str:
    # NumPy's booleans, arrays and tensors are no `Number`.
    if not isinstance(value, (str, numbers.Number)) and hasattr(value, "item"):
        has_many = math.prod(getattr(value, "shape", ())) != 1
        value = value.tolist() if has_many and hasattr(value, "tolist") else value.item()
    if isinstance(value, str):
        return quote(value)  # Of an enum, its value.
    if value is None or isinstance(value, bool):
        return json.dumps(value)
    if isinstance(value, numbers.Number):
        return _text_of_number(value)
    if isinstance(value, (list, tuple)):
        return "[" + ",".join(_text_of(member, fallback, _quoted) for member in value) + "]"
    if isinstance(value, Mapping):
        members = (f"{_quoted(str(key))}:{_text_of(member, fallback, _quoted)}" for key, member in value.items())
        return "{" + ",".join(members) + "}"
    return quote(fallback(value))


def _text_of_number(value: numbers.Number) -> str:
    if isinstance(value, numbers.Integral):
        return str(int(value))
    if isinstance(value, numbers.Rational) or not isinstance(value, numbers.Real):
        return str(value)
    # The fewest digits that give this number, without an exponent. NumPy's `str` knows them for its own widths.
    digits = Decimal(float.__repr__(value) if isinstance(value, float) else str(value))
    return _NO_NUMBERS.get(str(digits)) or format(digits, "f").removesuffix(".0")


def _quoted(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)
