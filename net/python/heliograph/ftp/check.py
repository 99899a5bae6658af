"""Checks the file on standard input. Exits with 1 if it is empty, or a truncated JPEG, PNG, BMP, TIFF,
ISO media file (MP4, MOV, HEIC, AVIF, CR3) or RIFF file (AVI, WebP, WAV).

Any other file passes, and so does a whole image in an encoding that Pillow does not know.
"""

from __future__ import annotations

import argparse
import importlib.util
import io
import logging
import os
import shutil
import subprocess
import sys
import tempfile
import threading
from typing import IO, NamedTuple

from ._reader import TooComplexError, TruncatedError, UncheckableError
from ._structure import HEAD_BYTES, follow, format_of

__all__ = ["flaw_of"]

_DECODER = os.path.join(os.path.dirname(__file__), "_decoder.py")
# At most four decoders run at once, each for at most 10 s. Only their finding "truncated" counts.
_DECODERS = threading.Semaphore(4)
_DECODER_WAIT_SECONDS = 1.0
_DECODER_SECONDS = 10.0


class Verdict(NamedTuple):
    """Of a file that cannot be checked, it has neither."""

    is_whole: bool = False
    flaw: str | None = None


def flaw_of(file: IO[bytes]) -> str | None:
    """Why this regular file is not whole; None if it may be."""
    return verdict_of(file).flaw


def verdict_of(file: IO[bytes]) -> Verdict:
    file.seek(0)
    head = file.read(HEAD_BYTES)
    if not head:
        return Verdict(flaw="the file is empty")
    name = format_of(head)
    if name is None:
        return Verdict()
    try:
        if follow(file, name) and _lacks_pixels(file, name):
            raise TruncatedError("its pixels end too early")
    except TruncatedError as error:
        return Verdict(flaw=f"the {name} is truncated: {error}")
    except TooComplexError as error:
        logging.getLogger("heliograph").warning("a %s is not checked to its end: %s", name, error)
        return Verdict()
    except UncheckableError:
        return Verdict()
    return Verdict(is_whole=True)


def _lacks_pixels(file: IO[bytes], name: str) -> bool:
    """False if the decoder cannot tell within its bounds: the picture's structure is whole."""
    if not _DECODERS.acquire(timeout=_DECODER_WAIT_SECONDS):
        return False
    try:
        if isinstance(file, io.BytesIO):
            return _decodes_short(name, input=file.getvalue())
        # The decoder shares the descriptor's position, of which a buffered file keeps its own account.
        position = os.lseek(file.fileno(), 0, os.SEEK_CUR)
        os.lseek(file.fileno(), 0, os.SEEK_SET)
        is_short = _decodes_short(name, stdin=file)
        os.lseek(file.fileno(), position, os.SEEK_SET)
        return is_short
    finally:
        _DECODERS.release()


def _decodes_short(name: str, *, stdin: IO[bytes] | None = None, input: bytes | None = None) -> bool:
    command = [sys.executable, "-B", _DECODER, name]
    try:
        ended = subprocess.run(command, stdin=stdin, input=input, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, timeout=_DECODER_SECONDS)
    except (subprocess.TimeoutExpired, OSError):
        return False
    return ended.stdout.strip() == b"truncated"


def _main() -> None:
    argparse.ArgumentParser(prog="python3 -m heliograph.ftp.check", description=__doc__).parse_args()
    if importlib.util.find_spec("PIL") is None:
        sys.exit("Pillow is missing: run `pip install 'heliograph[ftp]'`, or `apt install python3-pil`")
    if sys.stdin.isatty():
        sys.exit("give the file on standard input: python3 -m heliograph.ftp.check <FILE")
    if sys.stdin.buffer.seekable():
        sys.exit(flaw_of(sys.stdin.buffer))
    with tempfile.TemporaryFile() as copy:
        shutil.copyfileobj(sys.stdin.buffer, copy)
        copy.flush()
        sys.exit(flaw_of(copy))


if __name__ == "__main__":
    _main()
