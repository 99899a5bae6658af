"""The configuration file. tools/package/ftp.conf lists its settings."""

from __future__ import annotations

import configparser
import difflib
import ipaddress
import os
import re
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from .._shared.source import IMAGE_BYTES_MAX
from .._shared.text_file import decoded
from .._spool.stream import SPOOL_BYTES
from . import _values
from ._passwords import HASH

T = TypeVar("T")

_NAME = r"[A-Za-z0-9._-]{1,64}"
#: Before a setting or a section. The parser would take that line for a part of the value above it.
_INDENT = re.compile(r"^[ \t]+(?=\w+[ \t]*=|\[(server|camera))", re.MULTILINE)
#: A temporary prefix, such as lftp's `.in.`, cannot be listed. Such an image keeps its first name, so turn the prefix off in the
#: client.
_ENDINGS = (".tmp", ".temp", ".part", ".partial", ".filepart", ".crdownload", ".download")


class ConfigError(Exception):
    """The configuration is invalid. The text says what to change."""


@dataclass(frozen=True)
class CameraConfig:
    name: str
    password: str
    to: str
    has_spool: bool
    checks: bool
    resumes: bool


@dataclass(frozen=True)
class Config:
    nodes: tuple[str, ...]
    key_file: Path | None
    folder: Path
    metrics_file: Path
    listen: tuple[str, int]
    passive_ports: range | None
    passive_address: str | None
    tls_certificate: Path | None
    tls_key: Path | None
    requires_tls: bool
    timeout: float
    temporary_endings: tuple[str, ...]
    rename_wait: float
    image_bytes_max: int
    spool_bytes: int
    unfinished_bytes: int
    connections_max: int
    cameras: tuple[CameraConfig, ...]

    def is_temporary(self, path: str) -> bool:
        return path.lower().endswith(self.temporary_endings)


class _Section:
    def __init__(self, parser: configparser.ConfigParser, title: str) -> None:
        self._title = title
        self._values = dict(parser[title]) if parser.has_section(title) else {}
        self._known: list[str] = []

    def take(self, key: str, parse: Callable[[str], T], default: T) -> T:
        self._known.append(key)
        if key not in self._values:
            return default
        try:
            return parse(_values.text_of(self._values[key]))
        except ValueError as error:
            raise ConfigError(f"[{self._title}] {key}: {error}") from None

    def literally(self, key: str) -> str:
        """With its quotes."""
        return _values.without_comments(self._values.get(key, ""))

    def check(self, *required: str) -> None:
        """Call it after each `take`."""
        for key in sorted(self._values.keys() - set(self._known)):
            close = difflib.get_close_matches(key, self._known, 1) or self._known
            raise ConfigError(f"[{self._title}] has no setting `{key}`: use {', '.join(close)}")
        for key in required:
            if key not in self._values:
                raise ConfigError(f"[{self._title}] needs `{key} = ...`; see docs/guides/cameras.md")


def read_config(file: Path) -> Config:
    parser = configparser.ConfigParser(interpolation=None, default_section="")
    try:
        parser.read_string(_INDENT.sub("", decoded(file.read_bytes(), "the file")), source=file.name)
    except (configparser.Error, UnicodeDecodeError) as error:
        raise ConfigError(f"expected sections with lines of `key = value`, in UTF-8: {error}") from None
    except ValueError as error:
        raise ConfigError(str(error)) from None

    def path(text: str) -> Path:
        return file.absolute().parent / os.path.expanduser(_matching(r"[^$\0][^\n\0]*", "a path without variables", text)[0])

    server = _Section(parser, "server")
    has_spool = server.take("spool", _boolean, False)
    # systemd sets this for the service. A probe needs it too, unless the file sets `folder`.
    of_systemd = os.environ.get("STATE_DIRECTORY", "")
    folder = server.take("folder", path, Path(of_systemd))
    if written := server.literally("folder"):
        _check_no_image_is_left(file.absolute().parent / written, folder)
    config = Config(
        nodes=server.take("nodes", _nodes, ("http://127.0.0.1:7480",)),
        key_file=server.take("key_file", path, None),
        folder=folder,
        metrics_file=server.take("metrics_file", path, folder / "metrics.prom"),
        listen=server.take("listen", _address, ("127.0.0.1", 2121)),
        passive_ports=server.take("passive_ports", _ports, None),
        passive_address=server.take("passive_address", lambda text: str(ipaddress.IPv4Address(text)), None),
        tls_certificate=server.take("tls_certificate", path, None),
        tls_key=server.take("tls_key", path, None),
        requires_tls=server.take("require_tls", _boolean, False),
        timeout=server.take("timeout", _values.seconds, 15.0),
        temporary_endings=server.take("temporary_endings", _endings, _ENDINGS),
        rename_wait=server.take("rename_wait", _values.seconds, 60.0),
        image_bytes_max=server.take("image_bytes_max", _image_bytes, 64 << 20),
        spool_bytes=server.take("spool_bytes", _values.size, SPOOL_BYTES),
        unfinished_bytes=server.take("unfinished_bytes", _values.size, 256 << 20),
        connections_max=server.take("connections_max", _count, 256),
        cameras=tuple(_camera(parser, title, has_spool) for title in parser.sections() if title != "server"),
    )
    server.check(*([] if of_systemd else ["folder"]))
    if config.requires_tls or config.tls_key:
        server.check("tls_certificate")
    if not config.cameras:
        raise ConfigError("there is no camera: add a section [camera NAME], with `password` and `to`")
    return config


def _check_no_image_is_left(literal: Path, folder: Path) -> None:
    """A folder whose name has the quotes or the `~` of its setting may hold confirmed images."""
    if literal != folder and (any(literal.glob("*/held/*.frame")) or any(literal.glob("*/spool/*/*.frame"))):
        raise ConfigError(f"[server] folder: confirmed images wait in {literal}: move all that it holds into {folder}")


def _camera(parser: configparser.ConfigParser, title: str, has_spool: bool) -> CameraConfig:
    found = re.fullmatch(f"camera ({_NAME})", title)
    if not found or not found[1].strip("."):
        raise ConfigError(f"expected [server] or [camera NAME], with letters, digits, `.`, `_` or `-`, not [{title}]")
    section = _Section(parser, title)
    camera = CameraConfig(
        name=found[1],
        password=section.take("password", _hash, ""),
        to=section.take("to", _receivers, ""),
        has_spool=section.take("spool", _boolean, has_spool),
        checks=section.take("check", _boolean, True),
        resumes=section.take("resume", _boolean, False),
    )
    section.check("password", "to")
    return camera


def _matching(pattern: str, expected: str, text: str) -> re.Match[str]:
    if found := re.fullmatch(pattern, text, re.IGNORECASE | re.ASCII):
        return found
    raise ValueError(f"expected {expected}, not {text!r}")


def _list(text: str) -> list[str]:
    return text.replace(",", " ").split()


def _hash(text: str) -> str:
    if not HASH.fullmatch(text):
        raise ValueError("expected a hash: make it with `python3 -m heliograph.ftp --hash-password`")
    return text


def _receivers(text: str) -> str:
    one = f"{_NAME}(@{_NAME})?"
    return _matching(f"{one}(,{one})*", "names of receivers, such as `archive, detect`", ",".join(_list(text)))[0]


def _nodes(text: str) -> tuple[str, ...]:
    expected = "HTTP addresses, such as `https://10.0.0.1:7480`"
    return tuple(_matching(r"https?://.+", expected, address)[0] for address in _list(text) or [""])


def _boolean(text: str) -> bool:
    return bool(_matching("(yes|true|on|1)|no|false|off|0", "`yes` or `no`", text)[1])


def _count(text: str) -> int:
    return int(_matching(r"[1-9]\d{0,4}", "a number from 1 to 99999", text)[0])


def _address(text: str) -> tuple[str, int]:
    found = _matching(r"(?:\[(.+)\]|([^:]+)):(\d+)", "an address and a port, such as `10.0.0.5:21`", text)
    if int(found[3]) > 65535:
        raise ValueError("a port is at most 65535")
    return found[1] or found[2], int(found[3])


def _ports(text: str) -> range:
    first, last = map(int, _matching(r"(\d+) *- *(\d+)", "a range, such as `50000-50099`", text).groups())
    if not 1024 <= first <= last <= 65535:
        raise ValueError("give the lower port first, and both from 1024 to 65535")
    return range(first, last + 1)


def _endings(text: str) -> tuple[str, ...]:
    return tuple(_matching(r"[^*/]+", "endings, such as `.tmp, .part`", ending)[0].lower() for ending in _list(text))


def _image_bytes(text: str) -> int:
    if (count := _values.size(text)) > IMAGE_BYTES_MAX:
        raise ValueError("no cluster takes an image of over 1G")
    return count
