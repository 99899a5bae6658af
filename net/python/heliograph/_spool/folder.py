"""A spool's queue on the disk. Each step of a frame is one rename or unlink, so a kill leaves it in exactly one state.

    spool.partial --> waiting/NAME --> waiting/NAME_TICKET --> deleted, after its receipt
                          ^                    |
                          +--- resend/ <--- refused/
"""

# A frame whose `send` is killed arrives whole or not at all. One that a power cut has left partly written is never
# sent, and joins the refused ones.

from __future__ import annotations

import contextlib
import errno
import os
import shlex
import shutil
import threading
import time
from collections import OrderedDict, deque
from collections.abc import Iterator
from itertools import takewhile
from pathlib import Path
from typing import IO

from .._files import folders
from .._sending.upload import Ticket
from .._shared.errors import SpoolFullError
from .format import LOCK, PARTIAL, REFUSED, RESEND, WAITING, Head, Name, Note, names_in, prefix_of, read_frame, read_head, write_note
from .lock import SpoolLock

#: Each waiting frame takes some memory.
_FRAMES_MAX = 1_000_000
_BLOCK_BYTES = 4096
#: Sending renames files, which needs free space in their directory.
_FREE_BYTES_MIN = 1 << 20


class Frame:
    """A frame that waits in the spool."""

    __slots__ = ("has_left", "is_in_doubt", "name", "size")

    def __init__(self, name: Name, size: int) -> None:
        self.name = name
        self.size = size
        self.has_left = False
        #: A request under its present ticket may have been accepted.
        self.is_in_doubt = bool(name.key)


class SpoolFolder:
    """A spool's queue on disk. Any thread may add frames. One sends them, and one calls `tend`."""

    def __init__(self, path: Path, bytes_max: int) -> None:
        self.path = path
        self.command = f"`python3 -m heliograph.spool {shlex.quote(str(path))}`"
        self._bytes_max = bytes_max
        # Locks are taken in this order. `add` never takes the first, and waits for no other sync.
        self._moving = threading.RLock()  # guards the files of frames: Windows cannot rename one that is open
        self._adding = threading.Lock()  # guards the partial file, the queue and its bytes
        location = folders.check(path)
        for part in (WAITING, REFUSED, RESEND):
            folders.make(path / part)
        self.lock = SpoolLock(path / LOCK)
        try:
            folders.remember(path, location)
            (path / PARTIAL).unlink(missing_ok=True)
            self._queue = OrderedDict.fromkeys(self._frames_in(WAITING))
            #: The newest part of the queue, which the sending thread has not yet sorted by sender.
            self.unsorted = deque(self._queue)
            self._waiting_bytes = sum(frame.size for frame in self._queue)
            self._last_number = max((name.number for part in (WAITING, REFUSED) for name in names_in(path / part)), default=0)
            self._synced_upto = 0
            self._count_refused()
            self._take_resent()
        except BaseException:
            self.lock.release()
            raise

    def __len__(self) -> int:
        return len(self._queue)

    @property
    def used_bytes(self) -> int:
        return self._waiting_bytes + self._refused_bytes

    def oldest_time(self) -> float:
        """When the first waiting frame was written, in seconds since 1970; 0 if none waits."""
        with self._adding:
            first = next(iter(self._queue), None)
        with self._moving, contextlib.suppress(FileNotFoundError):
            return (self.path / WAITING / str(first.name)).stat().st_mtime if first else 0
        return 0

    def add(self, nonce: str, head: Head, data: bytes, *, syncs: bool = False, ticket: Ticket | None = None) -> None:
        """On return the frame survives a kill. It survives a power cut with `syncs`, or after the next `tend`.

        `ticket` is that of a request for this frame that may have arrived.
        """
        prefix = prefix_of(head, data)
        size = _on_disk(len(prefix) + len(data))
        partial = self.path / PARTIAL
        self.lock.check_held()  # After a fork, the next lock may be taken for ever.
        with self._adding:
            self.lock.check()
            self.check_free_space(size)
            try:
                with open(partial, "wb") as file:
                    file.write(prefix)
                    file.write(data)
                    if syncs:
                        file.flush()
                        os.fsync(file.fileno())
                self._enqueue(partial, nonce, size, ticket)
            except OSError as error:
                with contextlib.suppress(OSError):
                    partial.unlink()
                if error.errno in (errno.ENOSPC, errno.EDQUOT):
                    raise self._full("free some space on its disk") from error
                raise
        if syncs:
            self.sync_names()

    def adopt(self, file: Path, nonce: str) -> None:
        """Moves a frame's synced file here, even if the spool is full."""
        with self._adding:
            self.lock.check()
            self._enqueue(file, nonce, _on_disk(file.stat().st_size))
        self.sync_names()
        folders.sync(file.parent)

    def check_free_space(self, size: int) -> None:
        """Raises `SpoolFullError` unless so many more bytes fit."""
        if size > self._bytes_max:
            raise SpoolFullError(507, f"the frame is larger than the whole spool: raise `spool_bytes`, which is {self._bytes_max}")
        if self.used_bytes + size > self._bytes_max:
            raise self._full(f"raise `spool_bytes`, which is {self._bytes_max}")
        if len(self._queue) >= _FRAMES_MAX:
            raise self._full("use a second spool")
        if shutil.disk_usage(self.path).free < size + _FREE_BYTES_MIN:
            raise self._full("free some space on its disk")

    def read(self, frame: Frame) -> tuple[Head, bytes]:
        with self._file_of(frame) as file:
            return read_frame(file)

    def sender_of(self, frame: Frame) -> str | None:
        with self._file_of(frame) as file:
            head = read_head(file)
        return head.sender if head else None

    def set_ticket(self, frame: Frame, key: str, after: str | None) -> None:
        """`sync_names` must follow before a request uses it."""
        name = frame.name._replace(key=key, after=after, keyed_at=int(time.time()))
        with self._file_of(frame) as file:
            file.rename(file.with_name(str(name)))
            frame.name = name
            frame.is_in_doubt = False

    def sync_names(self) -> None:
        folders.sync(self.path / WAITING)

    def delete(self, frame: Frame) -> None:
        with self._file_of(frame) as file:
            file.unlink(missing_ok=True)
            self._dequeue(frame)

    def set_aside(self, frame: Frame, note: Note) -> None:
        with self._file_of(frame) as file:
            target = self.path / REFUSED / file.name
            folders.make(target.parent)
            # Neither a full disk nor a bad file may hold up the frames that follow.
            with contextlib.suppress(OSError):
                write_note(target, note)
            with contextlib.suppress(OSError), _open_for_sync(file) as opened:
                os.fsync(opened.fileno())
            file.rename(target)
            self.refused_count += 1
            self._refused_bytes += frame.size + _BLOCK_BYTES
            self._dequeue(frame)
        folders.sync(target.parent)

    def tend(self) -> None:
        """Makes new frames durable, and notices what the user did with refused ones."""
        self._sync_new()
        self._take_resent()
        if self._was_full:
            self._count_refused()

    def close(self) -> None:
        try:
            self._sync_new()
            self.sync_names()
        finally:
            with self._moving, self._adding:
                self.lock.release()

    @contextlib.contextmanager
    def _file_of(self, frame: Frame) -> Iterator[Path]:
        with self._moving:
            self.lock.check()
            yield self.path / WAITING / str(frame.name)

    def _enqueue(self, file: Path, nonce: str, size: int, ticket: Ticket | None = None) -> None:
        self._last_number += 1
        name = Name(self._last_number, nonce)
        if ticket:
            name = name._replace(key=ticket.key, after=ticket.after, keyed_at=int(time.time()))
        file.rename(self.path / WAITING / str(name))
        frame = Frame(name, size)
        self._queue[frame] = None
        self.unsorted.append(frame)
        self._waiting_bytes += size

    def _dequeue(self, frame: Frame) -> None:
        with self._adding:
            del self._queue[frame]
            frame.has_left = True
            self._waiting_bytes -= frame.size

    def _full(self, remedy: str) -> SpoolFullError:
        self._was_full = True
        if len(self):
            remedy = f"wait until its {len(self)} frames are sent, or {remedy}"
        text = f"the spool {self.path} is full, and did not take this frame: {remedy}"
        if self.refused_count:
            text += f". It also keeps {self.refused_count} refused frames: see {self.command}"
        return SpoolFullError(507, text)

    def _sync_new(self) -> None:
        with self._adding:
            new = list(takewhile(lambda frame: frame.name.number > self._synced_upto, reversed(self._queue)))
        for frame in reversed(new):
            # A failed sync is reported, and not repeated: its success would prove nothing.
            self._synced_upto = max(self._synced_upto, frame.name.number)
            with contextlib.suppress(FileNotFoundError), contextlib.ExitStack() as unmoved:
                with _open_for_sync(unmoved.enter_context(self._file_of(frame))) as file:
                    if os.name == "posix":
                        unmoved.close()  # Sending need not wait for this disk.
                    os.fsync(file.fileno())
        if new:
            self.sync_names()

    def _take_resent(self) -> None:
        frames = self._frames_in(RESEND)[: max(0, _FRAMES_MAX - len(self))]
        for frame in frames:
            with self._adding:
                self.lock.check()
                self._enqueue(self.path / RESEND / str(frame.name), frame.name.nonce, frame.size)
                self._refused_bytes -= frame.size
        if frames:
            self.sync_names()
            folders.sync(self.path / RESEND)
            self._count_refused()

    def _count_refused(self) -> None:
        with self._moving:
            self._was_full = False
            frames = self._frames_in(REFUSED)
            self.refused_count: int = len(frames)
            self._refused_bytes: int = sum(frame.size + _BLOCK_BYTES for frame in frames)

    def _frames_in(self, part: str) -> list[Frame]:
        folder = self.path / part
        frames = []
        for name in names_in(folder) if folder.exists() else ():
            with contextlib.suppress(FileNotFoundError):
                frames.append(Frame(name, _on_disk((folder / str(name)).stat().st_size)))
        return frames


def _on_disk(length: int) -> int:
    return length + -length % _BLOCK_BYTES


def _open_for_sync(path: Path) -> IO[bytes]:
    # Windows syncs only a file that is open for writing.
    return open(path, "r+b", buffering=0)
