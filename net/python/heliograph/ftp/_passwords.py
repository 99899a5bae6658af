"""Hashes of passwords: `scrypt:SALT:HASH`, both in hex. Another cost would need another prefix."""

from __future__ import annotations

import hashlib
import hmac
import os
import re
from concurrent.futures import ThreadPoolExecutor

HASH = re.compile(r"scrypt:([0-9a-f]{32}):([0-9a-f]{64})")
#: A hash takes 16 MiB, which the allocator then keeps for that thread.
_HASHING = ThreadPoolExecutor(1, "heliograph-passwords")


def hash_of(password: str, salt: bytes | None = None) -> str:
    salt = salt or os.urandom(16)
    secret = password.encode(errors="surrogateescape")
    digest = _HASHING.submit(hashlib.scrypt, secret, salt=salt, n=1 << 14, r=8, p=1, dklen=32).result()
    return f"scrypt:{salt.hex()}:{digest.hex()}"


class Password:
    """Many cameras log in for each image, so the right password is recognised quickly after its first use."""

    def __init__(self, hashed: str) -> None:
        self._hashed = hashed
        self._secret = os.urandom(32)
        self._known = b""

    def matches(self, password: str) -> bool:
        quick = hmac.digest(self._secret, password.encode(errors="surrogateescape"), "sha256")
        if hmac.compare_digest(quick, self._known):
            return True
        if not hmac.compare_digest(hash_of(password, bytes.fromhex(self._hashed.split(":")[1])), self._hashed):
            return False
        self._known = quick
        return True
