"""The files and folders that one connection sees. None is real, so there is nothing to download or to overwrite.

Every folder exists. The files are the camera's recent uploads, and the unfinished ones that it may continue.
"""

from __future__ import annotations

import errno
import os
import posixpath
import stat
import time
from typing import Any

from pyftpdlib.filesystems import AbstractedFS  # type: ignore[import-not-found, import-untyped, unused-ignore]

from .._shared.details import type_of
from .._shared.log import LOG
from ._camera import Camera
from ._config import Config
from ._held import HeldFile
from ._listing import Entry, Listing
from ._uploads import Upload

_HELD_MAX = 1024
#: A question about a file waits so long while another connection uploads it.
_UPLOAD_SECONDS = 5.0
_PATH_BYTES_MAX = 1024
_NAME_BYTES_MAX = 255


def path_of(absolute: str) -> str:
    """The path that an image gets. pyftpdlib has resolved `.` and `..`."""
    path = absolute.lstrip("/")
    if not path or any(letter < " " or letter == "\x7f" for letter in path):
        raise OSError(errno.EINVAL, "A name must not be empty, nor have control characters")
    if len(path.encode()) > _PATH_BYTES_MAX or any(len(name.encode()) > _NAME_BYTES_MAX for name in path.split("/")):
        raise OSError(errno.ENAMETOOLONG, f"A name has at most {_NAME_BYTES_MAX} bytes, and a path {_PATH_BYTES_MAX}")
    return path


class View(AbstractedFS):  # type: ignore[misc, unused-ignore]
    def __init__(self, root: str, connection: Any) -> None:
        super().__init__(root, connection)
        self._camera: Camera = connection.camera
        self._config: Config = connection.config
        self._slot = connection.slot
        self._listing: Listing = self._camera.listing
        #: This connection's uploads that wait for their rename, oldest first. Another one may use the same names.
        self._held: dict[str, HeldFile] = {}

    def on_confirmed(self, upload: Upload, held: HeldFile | None) -> None:
        self._add(f"/{upload.path}", upload.length, held)

    def forget(self, absolute: str) -> None:
        self._listing.remove(absolute)
        if held := self._held.pop(absolute, None):
            held.is_claimed = None

    def chdir(self, path: str) -> None:
        if not self.isdir(path):
            raise OSError(errno.ENOTDIR, os.strerror(errno.ENOTDIR))
        self.cwd = path

    def mkdir(self, path: str) -> None:
        self._add(path, None)

    def rmdir(self, path: str) -> None:
        self.forget(path)

    def remove(self, path: str) -> None:
        """It deletes no image. Cameras delete what they have uploaded earlier, to make room for its name."""
        self.forget(path)
        self._camera.uploads.forget(path.lstrip("/"))

    def rename(self, source: str, target: str) -> None:
        before = path_of(source)
        after = path_of(target)
        entry = self._listing.get(source)
        own = self._held.get(source)
        is_folder = entry is not None and entry.length is None
        try:
            was_held = not is_folder and self._camera.held.rename(before, after, own)
        except (OSError, ValueError) as failure:
            LOG.warning("%s: %r is kept, but could not be renamed: %s", self._camera.name, before, failure)
            raise OSError(errno.EIO, os.strerror(errno.EIO)) from failure
        if was_held:
            LOG.info("%s: %r is renamed to %r", self._camera.name, before, after)
        else:
            remedy = "raise `rename_wait`" if self._config.is_temporary(before) else "see `temporary_endings`"
            LOG.warning("%s: %r is renamed to %r, but what was sent keeps its name: %s", self._camera.name, before, after, remedy)
        self.forget(source)
        self._camera.uploads.forget(after)
        if entry:
            self._add(target, entry.length, own)

    def listdir(self, path: str) -> list[str]:
        return self._listing.names_in(path)

    def stat(self, path: str) -> os.stat_result:
        entry = self._listing.get(path)
        length = self._length_of(path)
        # A client that asks before it uploads must not find a folder under the name of its file.
        if entry is None and length is None and posixpath.splitext(path)[1] and path != self.cwd and not self.listdir(path):
            raise OSError(errno.ENOENT, os.strerror(errno.ENOENT))
        mode = stat.S_IFDIR | 0o700 if length is None else stat.S_IFREG | 0o200
        modified = int(entry.modified if entry else time.time())
        return os.stat_result((mode, hash(path) & 0xFFFFFFFF, 0, 1, 0, 0, length or 0, modified, modified, modified))

    lstat = stat

    def isdir(self, path: str) -> bool:
        if entry := self._listing.get(path):
            return entry.length is None
        # Some clients try to enter the name of their file, and would upload into that folder.
        is_picture = (type_of(posixpath.basename(path)) or "").startswith(("image/", "video/"))
        return not (is_picture or self._config.is_temporary(path) or self._length_of(path) is not None)

    def isfile(self, path: str) -> bool:
        self._await_upload(path)
        return self._length_of(path) is not None

    def lexists(self, path: str) -> bool:
        """Whether it can be renamed."""
        self._await_upload(path)
        return self._listing.get(path) is not None or path in self._held or self._camera.held.knows(path.lstrip("/"))

    def getsize(self, path: str) -> int:
        return self.stat(path).st_size

    def getmtime(self, path: str) -> float:
        return self.stat(path).st_mtime

    def realpath(self, path: str) -> str:
        return path

    def chmod(self, path: str, mode: int) -> None:
        pass

    def get_user_by_uid(self, uid: int) -> str:
        return "camera"

    get_group_by_gid = get_user_by_uid

    def _add(self, absolute: str, length: int | None, held: HeldFile | None = None) -> None:
        self._listing.add(absolute, Entry(length, time.time(), self._slot.stays_open))
        if held:
            held.is_claimed = self._slot.stays_open
            self._held[absolute] = held
            if len(self._held) > _HELD_MAX:
                del self._held[next(iter(self._held))]

    def _await_upload(self, path: str) -> None:
        """A client that did not wait for its reply may already ask on its next connection."""
        self._camera.uploads.await_end(path.lstrip("/"), _UPLOAD_SECONDS)

    def _length_of(self, path: str) -> int | None:
        entry = self._listing.get(path)
        return entry.length if entry else self._camera.uploads.unfinished_length(path.lstrip("/"))
