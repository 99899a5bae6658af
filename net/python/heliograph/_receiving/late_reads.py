"""Reads that begin after the user's function has ended, as in a thread that it handed its image to.

The image may be acknowledged by then, so they ask the history. A failure ends the receiver or worker before it costs more images.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from .._shared.errors import HeliographError, UnreadError
from .._shared.log import LOG, summary_of
from .reads import is_damaged


class LateReads:
    """Tracks the late reads of one call of `receive` or `work`. Any thread may read.

    `unreported` belongs to the client, and has a failure for each inbox. So the next call hears of one that came after this call's end.
    """

    def __init__(self, name: str, unreported: dict[str, UnreadError]) -> None:
        self._name = name
        self._unreported = unreported
        self._failure: UnreadError | None = None

    def __reduce__(self) -> tuple[object, ...]:
        """A copy in another process can only log its failures."""
        return LateReads, (self._name, {})

    @contextlib.contextmanager
    def attempt(self, place: int) -> Iterator[None]:
        """Surrounds reading or saving an image. The program may never look at the error of its thread."""
        try:
            yield
        except BaseException as cause:
            if not is_damaged(cause):
                self._on_failure(place, cause)
            raise

    def has_failed(self) -> bool:
        return self._failure is not None or self._name in self._unreported

    def check(self) -> None:
        """Once this has raised a failure, it always does."""
        self._failure = self._failure or self._unreported.pop(self._name, None)
        if self._failure:
            raise self._failure

    def _on_failure(self, place: int, cause: BaseException) -> None:
        text = f"the image at place {place} of {self._name} could not be read or saved outside its function ({summary_of(cause)})"
        remedy = "read it in the function, return the future that reads it, or let the inbox retain its images"
        failure = UnreadError(cause.status if isinstance(cause, HeliographError) else 0, f"{text}: {remedy}")
        failure.__cause__ = cause
        LOG.error("%s", failure)
        if self._failure is None:
            self._unreported.setdefault(self._name, failure)
