"""Key files: the token that a client shows, and the servers that it trusts."""

from __future__ import annotations

import contextlib
import functools
import os
import re
import ssl
import time
from dataclasses import dataclass, field

from .._shared.runtime import Runtime
from .._shared.text_file import decoded

#: A key file has less.
_FILE_BYTES_MAX = 256 << 10
#: A key file is read again after this time, and whenever its key is refused.
_FRESH_SECONDS = 1.0


@dataclass(frozen=True)
class Key:
    """What a key file says."""

    token: str | None = field(repr=False)
    #: Their certificates, as PEM.
    authorities: str


class Keys:
    """A client's token, or its key file, which may be replaced at any time."""

    def __init__(self, token: str | None, path: str | os.PathLike[str] | None) -> None:
        self.key = None if path is None else _read_key(path)
        self.is_replaceable = path is not None and not token
        self._token = token
        self._path = None if path is None else os.path.abspath(path)
        self._read_at = time.monotonic()

    @property
    def token(self) -> str | None:
        return self._token or (self.key.token if self.key else None)

    async def refresh(self, runtime: Runtime, is_refused: bool = False) -> None:
        if self._path and (is_refused or time.monotonic() - self._read_at >= _FRESH_SECONDS):
            self._read_at = time.monotonic()
            # While the file is missing or half written, the former key stays in use.
            with contextlib.suppress(OSError, ValueError):
                self.key = await runtime.load_keys(functools.partial(_read_key, self._path))


def _read_key(path: str | os.PathLike[str]) -> Key:
    """Reads a client's key file."""
    with open(path, "rb") as file:
        text = decoded(file.read(_FILE_BYTES_MAX), os.fspath(path), errors="replace")
    token = re.search(r"^Token:[ \t]*([0-9a-fA-F]{64})\s*$", text, re.MULTILINE)
    authorities = "\n".join(re.findall(r"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----", text))
    try:
        if token and authorities:
            _cluster_context(authorities)
            return Key(token[1], authorities)
    except (ssl.SSLError, TypeError):
        pass
    raise ValueError(f"{os.fspath(path)} is not the key file of a client: make one with `helio keys client`")


def cluster_context(key: Key) -> ssl.SSLContext:
    """Trusts the nodes and gateways of the key's cluster."""
    return _cluster_context(key.authorities)


@functools.lru_cache(maxsize=16)
def _cluster_context(authorities: str) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(cadata=authorities)
    # These authorities vouch for no other servers, so the address does not matter.
    context.check_hostname = False
    return context


def public_context() -> ssl.SSLContext:
    """Trusts what this machine trusts, and only for the host that was dialled."""
    return _public_context(os.environ.get("SSL_CERT_FILE"), os.environ.get("SSL_CERT_DIR"))


@functools.lru_cache(maxsize=1)
def _public_context(*_settings: str | None) -> ssl.SSLContext:
    # Loading the certificates takes longer than a request.
    return ssl.create_default_context()
