"""Sends images to named receivers through a Heliograph cluster, and receives them.

Everything goes over HTTP to a node or to `helio gateway`. Requests that fail for now are repeated, at the next address if there are
several, for `patience` seconds after the first failure. `heliograph.aio` has the same calls for asyncio.
"""

from __future__ import annotations

import contextlib
import os
import tempfile
from datetime import datetime, timedelta
from functools import partial
from typing import TYPE_CHECKING, Any, Callable, Iterable, Iterator, Optional, Union, overload

from ._administration import history as _history
from ._administration import registering as _registering
from ._administration.erasure import Eraser, Erasure, ErasureFilter, KeptPlace
from ._administration.history import Delivery, Filter, Retention, Trace
from ._administration.replay import MissingError, Order, Replay, Replayer
from ._receiving import inbox as _inbox
from ._receiving.image import BaseImage
from ._receiving.late_reads import LateReads
from ._receiving.receive import Receiver
from ._receiving.standby import stand_by
from ._sending import request as _request
from ._sending.dispatch import Entry
from ._sending.outcome import NO_RESULT, Output, PassOn, Result
from ._sending.request import Receipt, Source
from ._sending.upload import Uploader
from ._sending.window import Window
from ._shared.blocking_handler import BlockingHandler
from ._shared.errors import HeliographError, RejectedError, SpoolFullError, SupersededError
from ._shared.errors import UnreadError as _UnreadError
from ._shared.frames import Encoded
from ._shared.labels import Labels
from ._shared.source import MEMORY_BYTES_MAX, PIECE_BYTES
from ._spool.stream import SPOOL_BYTES, Spooler, opened_spool
from ._transport.blocking import Blocking, run
from ._transport.transport import Transport
from ._transport.outage import Stop
from ._worker import work as _work

if TYPE_CHECKING:
    from typing_extensions import Unpack

__all__ = [
    "Delivery",
    "Erasure",
    "Filter",
    "Heliograph",
    "HeliographError",
    "Image",
    "KeptPlace",
    "MissingError",
    "NO_RESULT",
    "Output",
    "PassOn",
    "Pending",
    "Receipt",
    "RejectedError",
    "Replay",
    "Result",
    "Retention",
    "SendStream",
    "SpoolFullError",
    "SupersededError",
    "Trace",
]


class Image(BaseImage):
    """An image that waits for its receiver, or is retained."""

    def pieces(self) -> Iterator[bytes]:
        """The bytes, a piece at a time, once all have arrived and are right. A large image waits in a temporary file."""
        self._expect_iteration()
        return self._pieces()

    def _pieces(self) -> Iterator[bytes]:
        with tempfile.SpooledTemporaryFile(MEMORY_BYTES_MAX) as file:
            run(self._spool(file))
            while piece := file.read(PIECE_BYTES):
                yield piece

    def read(self) -> bytes:
        """All bytes."""
        return run(self._read())

    def save(self, path: Union[str, "os.PathLike[str]"], *, keep_time: bool = False, overwrite: bool = False) -> None:
        """Writes the image to a file, which appears only when it is whole and on the disk. `keep_time` gives it the sender's time.

        A file with other bytes at that path is kept under another name, unless `overwrite` is set.
        """
        run(self._save(path, keep_time, overwrite))


class Pending:
    """An image that a stream has taken. Keep its source until it has a receipt."""

    def __init__(self, window: Window | Spooler, entry: Entry) -> None:
        self._window = window
        self._entry = entry

    def done(self) -> bool:
        """Whether `result` needs no wait."""
        return self._entry.is_done()

    def result(self) -> Receipt:
        """Waits until the image is accepted, or raises its failure."""
        return run(self._window.result(self._entry))


class SendStream:
    """Sends images in the order of the calls, many at a time. `Heliograph.sending` makes one."""

    def __init__(self, window: Window | Spooler) -> None:
        self._window = window

    def send(
        self,
        image: Source | Encoded,
        *,
        sender: str,
        to: Union[str, Iterable[str]],
        name: Optional[str] = None,
        key: Optional[str] = None,
        path: Union[str, "os.PathLike[str]", None] = None,
        modified: Union[datetime, float, None] = None,
        content_type: Optional[str] = None,
        labels: Optional[Labels] = None,
    ) -> Pending:
        """As `Heliograph.send`, but it copies the image, and waits only while the window is full. It waits for one over 1 MiB.

        With a spool, it waits only for the local disk.
        """
        parcel = _request.SendOptions(sender, to, name, key, path, modified, content_type, labels)
        return Pending(self._window, run(self._window.send(image, parcel)))


class Heliograph:
    """A cluster. Many threads may use one object."""

    def __init__(
        self,
        addresses: Union[str, Iterable[str]] = "http://127.0.0.1:7480",
        *,
        token: Optional[str] = None,
        key_file: Union[str, "os.PathLike[str]", None] = None,
        patience: float = 60.0,
    ) -> None:
        """`addresses` are the nodes' URLs. A cluster with keys needs a client's `key_file`, or its `token`.

        A request that fails for now is repeated for `patience` seconds.
        """
        self._transport = Transport(Blocking(), addresses, token, key_file, patience)
        self._uploader = Uploader(self._transport)
        self._unreported: dict[str, _UnreadError] = {}  # see `LateReads`

    def register(self, name: str) -> None:
        """Gives the name an inbox, unless it has one."""
        run(_registering.register(self._transport, name))

    def register_pool(self, name: str, *, order_by: Optional[str] = None, **rules: Union[int, bool]) -> None:
        """Makes a new name a pool, whose images are shared by workers. `rules` are those of `PUT /v1/pools/NAME`.

        With `order_by`, which is "origin" or the name of a label, the images of each key are worked on in order, by one worker.
        """
        run(_registering.register_pool(self._transport, name, order_by, rules))

    @overload
    def work(
        self,
        name: str,
        handle: Callable[[Image], object],
        *,
        result_to: Union[str, Iterable[str], None] = None,
        sender: Optional[str] = None,
        forever: bool = True,
        worker: Optional[str] = None,
        stop: Optional[Stop] = None,
        prefetch: int = 64,
        batch: None = None,
        batch_wait: float = 0.05,
    ) -> int: ...

    @overload
    def work(
        self,
        name: str,
        handle: Callable[[list[Image]], object],
        *,
        result_to: Union[str, Iterable[str], None] = None,
        sender: Optional[str] = None,
        forever: bool = True,
        worker: Optional[str] = None,
        stop: Optional[Stop] = None,
        prefetch: int = 64,
        batch: int,
        batch_wait: float = 0.05,
    ) -> int: ...

    def work(
        self,
        name: str,
        handle: Callable[[Any], object],
        *,
        result_to: Union[str, Iterable[str], None] = None,
        sender: Optional[str] = None,
        forever: bool = True,
        worker: Optional[str] = None,
        stop: Optional[Stop] = None,
        prefetch: int = 64,
        batch: Optional[int] = None,
        batch_wait: float = 0.05,
    ) -> int:
        """Calls `handle` for images of a pool, as one of its workers. Returns how many it has finished.

        Bytes that `handle` returns or yields go to `result_to`, from `sender`, or else from the pool's name if the key allows
        that, or from the key's. It may run twice for one image, but only one result arrives. An exception is a failed attempt,
        whose reason names the `worker`. With `forever` this outlasts any outage; without, it returns when only failed images are
        left. Once the event `stop` is set, it finishes its image and returns.

        `handle` may also return a `Result`, which adds a name, labels or outputs, or a `PassOn`, which sends the image itself.
        `NO_RESULT` finishes the image without a result. With `result_to`, None ends the worker with `TypeError`, and the image stays.

        For a quick function, up to `prefetch` images are leased at once, and results are committed behind it; 0 turns that off.
        With `batch`, `handle` gets a list of up to so many images, and returns {image: outcome or exception}. A list
        ends the worker with `TypeError`. A short batch waits `batch_wait` seconds for more. One that fails is tried image by image.
        `NO_RESULT` in place of the dict finishes all images of the batch without results.
        """
        options = _work.Options(result_to, sender, forever, worker, stop, prefetch, batch, batch_wait)
        image_of = partial(Image, self)
        with BlockingHandler(handle, self._transport.patience) as handler:
            return run(_work.work(self._transport, image_of, name, handler, options, LateReads(name, self._unreported)))

    def send(
        self,
        image: Source | Encoded,
        *,
        sender: str,
        to: Union[str, Iterable[str]],
        name: Optional[str] = None,
        key: Optional[str] = None,
        path: Union[str, "os.PathLike[str]", None] = None,
        modified: Union[datetime, float, None] = None,
        content_type: Optional[str] = None,
        labels: Optional[Labels] = None,
    ) -> Receipt:
        """Sends a file, bytes, an open file or what `cv2.imencode` returns, and returns once the image is accepted.

        A file that can seek is sent from its start. Repeated with the same `key`, also by another process, the image is sent once.
        `path` is relative, and ends with the name. A file gives its own time, and its extension the content type.
        On Linux it refuses a file that a program keeps open for writing, unless you pass the object with which you wrote it.
        """
        parcel = _request.SendOptions(sender, to, name, key, path, modified, content_type, labels)
        return run(_request.send(self._transport.runtime, self._uploader, image, parcel))

    @contextlib.contextmanager
    def sending(self, *, spool: str | os.PathLike[str] | None = None, spool_bytes: int = SPOOL_BYTES) -> Iterator[SendStream]:
        """A stream for many images. Leaving the block waits for all, and raises the first failure that no `result` has raised.

        With `spool`, `send` only writes to that folder, and raises `SpoolFullError` beyond `spool_bytes`. The frames are sent once
        and in order, by this stream or the folder's next one. Leaving the block then waits until none has left for `patience`
        seconds, and raises no frame's failure: `heliograph.spool` has the refused ones.
        """
        with contextlib.ExitStack() as stack:
            window: Window | Spooler
            if spool is None:
                window = Window(self._transport, self._uploader)
            else:
                folder = stack.enter_context(opened_spool(spool, spool_bytes))
                window = Spooler(self._transport, folder, contextlib.AsyncExitStack())
            try:
                yield SendStream(window)
            except BaseException as error:
                run(window.close(error))
                raise
            run(window.close(None))

    def waiting(self, name: str, after: Optional[Image] = None, *, labels: Optional[Labels] = None) -> list[Image]:
        """The first images that wait for a receiver, or those that follow an image. They stay.

        With `labels`, only images that have all of them. The list is empty only if no such image waits.
        """
        return run(_inbox.waiting(self._transport, partial(Image, self), name, after, labels))

    def acknowledge(self, image: Image) -> None:
        """Says that this image and all before it were received. They are retained for as long as the inbox says.

        It refuses an image of a filtered list, since earlier images that you have not seen would go with it.
        """
        run(_inbox.acknowledge(self._transport, image))

    def receive(
        self, name: str, handle: Callable[[Image], object], *, forever: bool = True, stop: Optional[Stop] = None, standby: bool = False
    ) -> int:
        """Calls `handle` for each image, in order, and acknowledges it afterwards. Returns how many there were.

        A coroutine, future or generator that `handle` returns is run to its end first. A later read gets the bytes from the
        inbox's history. If it fails, this call ends with that error, or else the next one for the name does.
        An image for which `handle` fails stays in the inbox. Without `forever` this returns when no image waits.
        With `forever` it outlasts any outage. Once the event `stop` is set, it finishes its image and returns.
        A name has one receiver at a time: when a newer one begins, this one ends with `SupersededError`.
        With `standby` it waits until the name has no other receiver, and waits again instead of that error.
        """
        with BlockingHandler(handle, self._transport.patience) as handler:
            receiver = partial(Receiver, self._transport, partial(Image, self), name, forever, stop, LateReads(name, self._unreported))
            return run(stand_by(self._transport, name, stop, receiver, handler) if standby else receiver().run(handler))

    def find(self, name: str, *, newest_first: bool = False, **wanted: Unpack[Filter]) -> Iterator[Image]:
        """The images that wait for a receiver or that it retains, if they match the filter. They stay."""
        search = _history.Search(self._transport, partial(Image, self), name, wanted, newest_first)
        while images := run(search.next_page()):
            yield from images

    def find_everywhere(self, *, newest_first: bool = False, **wanted: Unpack[Filter]) -> Iterator[Image]:
        """As `find`, in all inboxes that the key may read. An image comes once for each inbox, which its `receiver` names."""
        search = _history.SearchEverywhere(self._transport, partial(Image, self), wanted, newest_first)
        while images := run(search.next_page()):
            yield from images

    def replay(
        self,
        source: str | Iterable[Image],
        *,
        sender: str,
        to: str | Iterable[str],
        key: str | None = None,
        before_route: str | None = None,
        dry_run: bool = False,
        on_progress: Callable[[Replay], object] | None = None,
        resume: Replay | None = None,
        **wanted: Unpack[Filter],
    ) -> Replay:
        """Sends these images again, or what `find` finds for this name, in order and without copying their bytes.

        The same call with the same `key` continues the replay, also in another process. Images that are gone when it is their turn
        raise `MissingError` at the end. That includes those lost between two calls if `resume` is the last progress of the first.

        With `before_route`, only what that route's rules now send to the one receiver, and this has not got.
        """
        replayer = Replayer(self._transport, source, Order(sender, to, key, before_route, dry_run, wanted), resume)
        while progress := run(replayer.step()):
            if on_progress:
                on_progress(progress)
        return replayer.result()

    def where(
        self,
        image: str | Receipt | Image | None = None,
        *,
        record: int | None = None,
        path: str | None = None,
        receiver: str | None = None,
        place: int | None = None,
    ) -> list[Trace]:
        """What became of an image, or of all with that path, newest first. A text is the `image` of a receipt."""
        return run(_history.where(self._transport, image, record=record, path=path, name=receiver, place=place))

    def retention(self, name: str) -> Retention:
        """What an inbox retains, and for how long."""
        return run(_history.retention(self._transport, name))

    def retain(self, name: str, *, time: timedelta | None = None, max_bytes: int | None = None) -> Retention:
        """Sets both limits of an inbox's history; one that is left out does not apply. What exceeds them is deleted at once."""
        return run(_history.retain(self._transport, name, time, max_bytes))

    def reset_retention(self, name: str) -> Retention:
        """Returns an inbox to the cluster's default. What exceeds that is deleted at once."""
        return run(_history.reset_retention(self._transport, name))

    def retain_by_default(self, time: timedelta) -> None:
        """Sets the cluster's default, as an administrator. What is older is deleted at once."""
        run(_history.retain_by_default(self._transport, time))

    def delete(self, image: Image) -> None:
        """Removes one image from its inbox for good. In an ordered inbox, no image may wait before it."""
        run(_history.delete(self._transport, image))

    def delete_waiting(self, *, upto: Image) -> int:
        """Deletes all images that wait in an ordered inbox up to this one, without retaining them. Returns how many."""
        return run(_history.delete_waiting(self._transport, upto))

    def delete_retained(self, *, upto: Image) -> int:
        """Deletes all images that an inbox retains up to this one. Returns how many."""
        return run(_history.delete_retained(self._transport, upto))

    def erase(self, image: Receipt | Trace | Image) -> int:
        """Removes an image and its forwards from every inbox, as an administrator. Returns from how many places. Its results stay."""
        return run(_history.erase(self._transport, image))

    def erase_matching(
        self,
        *,
        derived: bool = False,
        dry_run: bool = False,
        at_most: int | None = None,
        on_progress: Callable[[Erasure], object] | None = None,
        **wanted: Unpack[ErasureFilter],
    ) -> Erasure:
        """Erases the images that match the filter, with all that share their bytes, for good. After a failure, repeat the call.

        `receiver` limits the search to one inbox; an image that still waits in another is refused. `derived` also erases results and
        outputs, through any number of pools. `dry_run` only counts. A key that is no administrator's erases only in its own inboxes.
        Copies in archives stay: `helio erase --archive` erases those.
        If more images than `at_most` would go, none does. A filter that is `None` or empty is refused.
        """
        eraser = Eraser(self._transport, derived, dry_run, at_most, wanted)
        while progress := run(eraser.step()):
            if on_progress:
                on_progress(progress)
        return eraser.progress
