"""Detects a forgotten `await`. Such a function has not done its work, so its image must not count as done."""

from __future__ import annotations

import functools
import warnings
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

#: Fails the call of a user's function that runs in this context.
ON_FORGOTTEN: ContextVar[Callable[[BaseException], None] | None] = ContextVar("heliograph_call", default=None)


@functools.lru_cache(maxsize=1)
def watch_for_forgotten_awaits() -> None:
    """Only this hook of the interpreter hears of each such coroutine: its warning is shown once, and may be filtered out."""
    hooks = vars(warnings)
    report = hooks.get("_warn_unawaited_coroutine")
    if report is None:
        return

    def on_dropped(coroutine: Any) -> None:
        if fail := ON_FORGOTTEN.get():
            name = coroutine.__qualname__
            fail(RuntimeError(f"`{name}` was never awaited, so the image stays: add `await`, or return the coroutine"))
        report(coroutine)

    hooks["_warn_unawaited_coroutine"] = on_dropped
