"""Paths and waits for all Python tests. `check`, `select` and `summary` serve the programs that tests/doors/run calls.

This module, `cluster`, `process` and `relay` need only the standard library, since programs without pytest import them.
"""

from __future__ import annotations

import os
import signal
import sys
import tempfile
import threading
import time
import traceback
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
HELIO = Path(os.environ.get("HELIO") or TARGET / "debug/helio").resolve()
#: The factor for slow machines.
SLOWDOWN = int(os.environ.get("HELIO_SLOWDOWN") or 1)
#: Seconds. Only a failing test waits so long. Every wait derives from it, except a limit that the product promises.
TIMEOUT = int((ROOT / "tests/timeout").read_text()) * SLOWDOWN
#: Ends the waits of all threads.
INTERRUPTED = threading.Event()

_verdicts: list[bool] = []


def pause(seconds: float) -> None:
    assert not INTERRUPTED.wait(seconds), "interrupted"


def until(what: str, condition: Callable[[], Any], timeout: float = TIMEOUT, every: float = 0.25, despite: Any = ()) -> Any:
    """Returns the first true value of `condition`. The exceptions in `despite` count as false until the time is up."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            if value := condition():
                return value
            reason = ""
        except despite as error:
            reason = f" ({error})"
        assert time.monotonic() < deadline, f"waited {timeout} s in vain: {what}{reason}"
        pause(every)


def equal(found: object, expected: object) -> None:
    assert found == expected, f"found {found!r}, expected {expected!r}"


def log_tails(folder: Path) -> str:
    return "".join(f"--- {log.name}\n{log.read_text(errors='replace')[-1500:]}\n" for log in sorted(folder.rglob("*.log")))


@contextmanager
def workspace(name: str) -> Iterator[Path]:
    """A temporary folder, which SIGTERM removes, too."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with tempfile.TemporaryDirectory(prefix=f"{name}-") as folder:
        yield Path(folder)


def select(parts: Iterable[Callable], names: Sequence[str]) -> list[Callable]:
    """The parts with these names, or all."""
    known = {part.__name__: part for part in parts}
    if unknown := set(names) - set(known):
        sys.exit(f"there is no part {min(unknown)}; the parts are {', '.join(known)}")
    return [part for name, part in known.items() if name in names or not names]


@contextmanager
def check(title: str, logs: Path | None = None) -> Iterator[None]:
    """Counts the block as one check. A failure is printed with the ends of the logs in that folder, and the suite goes on."""
    began = time.monotonic()
    try:
        yield
    except Exception as error:
        _verdicts.append(False)
        report = f"FAILED: {title}: {error!r:.250}\n{traceback.format_exc()}{log_tails(logs) if logs else ''}\n"
    else:
        _verdicts.append(True)
        report = f"ok: {title} ({time.monotonic() - began:.0f} s)\n"
    print(report, end="", flush=True)


def summary() -> int:
    """Prints the last line, and returns the exit code. A suite without a check fails."""
    print(f"{_verdicts.count(True)} passed, {_verdicts.count(False)} failed")
    return 0 if _verdicts and all(_verdicts) else 1
