"""Which images of an inbox the program wanted and did not get. They must not be acknowledged, even if it caught the error."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator

from ._door import Door
from ._errors import ForeignError, HeliographError


class Reads:
    """The images of a list and of the lists that follow it share this, since one acknowledgement deletes all earlier images."""

    def __init__(self, door: Door, listing: str) -> None:
        """`listing` is the path that lists the inbox, with its id."""
        self._door = door
        self._listing = listing
        self._changed = threading.Condition()
        self._running: list[int] = []
        #: By place: why the last attempt failed.
        self.failures: dict[int, BaseException] = {}

    def __reduce__(self) -> tuple[object, ...]:
        """An image may be copied, and a lock cannot."""
        return Reads, (self._door, self._listing)

    @contextlib.contextmanager
    def attempt(self, place: int) -> Iterator[None]:
        """Surrounds reading or saving an image."""
        self._running.append(place)
        try:
            yield
            self.failures.pop(place, None)
        except BaseException as failure:
            self.failures[place] = failure
            raise
        finally:
            with self._changed:
                self._running.remove(place)
                self._changed.notify_all()

    def check(self, upto: int) -> None:
        """Waits for other threads that read images up to this place. Fails if one is unread, and the cluster may still have it."""
        with self._changed:
            self._changed.wait_for(lambda: all(place > upto for place in self._running))
        for place, failure in sorted(self.failures.copy().items()):
            if place > upto:
                break
            status = failure.status if isinstance(failure, HeliographError) else 0
            is_damaged = status == 410 and not isinstance(failure, ForeignError)
            if not is_damaged and not (status == 404 and self.is_gone(place)):
                text = f"the image at place {place} is not acknowledged, since it could not be read or saved: {failure}"
                raise HeliographError(status, text) from failure
            self.failures.pop(place, None)

    def is_clear(self, upto: int) -> bool:
        """Whether `check` has nothing to wait for or to judge."""
        return all(place > upto for place in [*self._running, *self.failures])

    def is_gone(self, place: int) -> bool:
        """Asks the inbox itself. A 404 may also come from another cluster at the same address."""
        page = self._door.json("GET", f"{self._listing}&after={place - 1}&limit=1", expects="received_upto")
        return all(image["place"] != place for image in page["images"])
