"""A worker of a pool: it leases one image at a time, and keeps the lease while the user's function runs."""

from __future__ import annotations

import contextlib
import io
import secrets
import threading
import time
import warnings
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlencode

from ._door import Door
from ._errors import ForeignError, HeliographError
from ._folders import ReplacedError
from ._handler import Handler
from ._source import Picture
from ._upload import send_result

if TYPE_CHECKING:
    from . import Image

RULES = (
    "max_images",
    "max_bytes",
    "drops_oldest",
    "keep_for_ms",
    "attempts",
    "retry_after_ms",
    "lease_ms",
    "attempt_time_ms",
)

#: How long a request for a lease waits, and the same for a worker that ends when the pool is drained.
_WAIT_MS, _WAIT_FOR_END_MS = 2000, 200
#: The pause before a result is offered again to a receiver that is full.
_PAUSE_SECONDS = 0.25
_REASON_BYTES_MAX = 512
#: No cluster takes a larger image.
_RESULT_BYTES_MAX = 1 << 30
_BYTES = (bytes, bytearray, memoryview)


class RejectedError(Exception):
    """A worker's function raises this for an image with which no attempt can succeed."""


class _Floor:
    """An image that may have crashed its worker runs alone in this process, or those beside it would lose their attempts, too."""

    def __init__(self) -> None:
        self._changed, self._shifts = threading.Condition(), 0
        self._alone: object = None

    @contextlib.contextmanager
    def shift(self) -> Iterator[Callable[[], bool]]:
        """From asking for an image until its job has ended. Its function waits for all others to end, unless one does that already."""

        def be_alone() -> bool:
            with self._changed:
                if self._alone:
                    return False
                self._alone = be_alone
                return self._changed.wait_for(lambda: self._shifts == 1)

        with self._changed:
            self._changed.wait_for(lambda: not self._alone)
            self._shifts += 1
        try:
            yield be_alone
        finally:
            with self._changed:
                self._shifts -= 1
                if self._alone is be_alone:
                    self._alone = None
                self._changed.notify_all()


_FLOOR = _Floor()


class Worker:
    """One worker. `results` is the query that says from whom to whom they go; it is empty if there are none."""

    def __init__(self, door: Door, name: str, results: dict[str, str]) -> None:
        self._door, self._results = door, results
        self._name = quote(name, safe="")
        self._query: dict[str, str] = {}
        self._lease = secrets.token_hex(8)
        self._has_warned = False

    def run(self, image_of: Callable[[dict[str, Any]], Image], handler: Handler, forever: bool) -> int:
        """Returns how many images it has finished."""
        count = 0
        while True:
            with _FLOOR.shift() as be_alone:
                lease = self._ask("PUT", f"leases/{self._lease}", "is_over", wait_ms=_WAIT_MS if forever else _WAIT_FOR_END_MS)
                self._query = {"inbox": lease["inbox"]}
                if lease["image"]:
                    with self._renewed(lease["lease_ms"]):
                        if lease["image"]["work"]["is_suspect"] and not be_alone():
                            self._give_back("untouched")
                        else:
                            count += self._work_on(image_of(lease), handler)
            if not lease["image"] and not forever and self._is_drained():
                return count
            if lease["image"] or lease["is_over"]:
                self._lease = secrets.token_hex(8)

    def _work_on(self, image: Image, handler: Handler) -> bool:
        try:
            result = self._result_of(image, handler)
        except ReplacedError:
            # Every other image would fail, too.
            self._give_back("untouched")
            raise
        except Exception as error:  # noqa: BLE001 - whatever the function raises is the attempt's reason
            self._give_back("rejected" if isinstance(error, RejectedError) else "failed", error)
            return False
        except BaseException:
            with contextlib.suppress(HeliographError):
                self._give_back("untouched")
            raise
        try:
            return self._finish(image, result)
        except (HeliographError, TypeError, RuntimeWarning) as error:
            # Only the size and the labels of a result are the fault of its image.
            if isinstance(error, HeliographError) and error.status in (413, 422):
                self._give_back("failed", error)
                return False
            with contextlib.suppress(HeliographError):
                self._give_back("untouched")
            raise

    def _result_of(self, image: Image, handler: Handler) -> object:
        """What the function returns, or all that it yields."""
        pieces: list[bytes] = []
        length = 0

        def add(piece: object) -> None:
            nonlocal length
            if isinstance(piece, _BYTES):
                pieces.append(bytes(piece))
                length += len(pieces[-1])
            elif self._results:
                raise TypeError(f"a worker's function yields the bytes of its result, not {type(piece).__name__}")
            if length > _RESULT_BYTES_MAX:
                raise ValueError("the result is larger than any cluster takes")

        value = handler.run(image, add)
        if pieces and value is not None:
            raise TypeError("a worker's function yields its result or returns it, but not both")
        return b"".join(pieces) if pieces else value

    def _warn_of_no_result(self) -> None:
        """Only once, since a filter returns nothing on purpose."""
        if self._results and not self._has_warned:
            self._has_warned = True
            text = f"the function returned nothing: such images of {self._name} are deleted, and {self._results['to']} gets no result"
            warnings.warn(text, RuntimeWarning, stacklevel=6)

    def _finish(self, image: Image, result: object) -> bool:
        image._check_read()
        if result is None:
            self._warn_of_no_result()
            self._ask("POST", f"images/{image.place}/done", "images")
            return True
        if not self._results or not isinstance(result, _BYTES):
            raise TypeError("a worker's function returns None, or bytes if `result_to` names their receivers")
        picture = Picture(io.BytesIO(bytes(result)))
        if not picture.length:
            raise HeliographError(422, "the result is empty: return None for an image that has none")
        path = self._path(f"images/{image.place}/result", **self._results)
        while True:
            try:
                send_result(self._door, picture, path)
            except HeliographError as failure:
                if isinstance(failure, ForeignError) or failure.status not in (404, 507):
                    raise
                if self._ask("POST", f"leases/{self._lease}/renew", "is_over")["is_over"]:
                    return False
                # The image is still leased, so it is a receiver that was not found.
                if failure.status == 404:
                    raise
                time.sleep(_PAUSE_SECONDS)
            else:
                return True

    @contextlib.contextmanager
    def _renewed(self, lease_ms: int) -> Iterator[None]:
        ended, path = threading.Event(), self._path(f"leases/{self._lease}/renew")

        def renew() -> None:
            while not ended.wait(max(lease_ms, 400) / 4000):
                # The worker meets the same error when its job ends.
                with contextlib.suppress(HeliographError):
                    if self._door.json("POST", path, expects="is_over")["is_over"]:
                        return

        threading.Thread(target=renew, name="heliograph-lease", daemon=True).start()
        try:
            yield
        finally:
            ended.set()

    def _give_back(self, how: str, error: Exception | None = None) -> None:
        text = f"{type(error).__name__}: {error}" if error else ""
        reason = text.encode(errors="replace")[:_REASON_BYTES_MAX].decode(errors="ignore")
        self._ask("POST", f"leases/{self._lease}/back", "images", how=how, reason=reason)

    def _is_drained(self) -> bool:
        page = self._door.json("GET", f"/v1/inboxes/{self._name}?{urlencode({**self._query, 'limit': 1})}", expects="pool")
        return bool(page["waiting"] == page["pool"]["failed"])

    def _ask(self, method: str, path: str, expects: str, **query: object) -> dict[str, Any]:
        return self._door.json(method, self._path(path, **query), expects=expects)

    def _path(self, path: str, **query: object) -> str:
        return f"/v1/pools/{self._name}/{path}?{urlencode({**self._query, **query})}"
