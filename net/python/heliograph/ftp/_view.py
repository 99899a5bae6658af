"""The files and folders that one connection sees. None is real, so there is nothing to download or to overwrite.

Every folder exists. The files are the connection's own confirmed uploads, and the camera's unfinished ones. If
another connection saw a finished upload, its client could skip the next picture of that name.
"""

from __future__ import annotations

import errno
import os
import posixpath
import stat
import time
from typing import Any, NamedTuple

from pyftpdlib.filesystems import AbstractedFS  # type: ignore[import-not-found, import-untyped, unused-ignore]

from .._shared.details import type_of
from .._shared.log import LOG
from ._camera import Camera
from ._config import Config
from ._held import HeldFile
from ._uploads import Upload

_ENTRIES_MAX = 1024
_PATH_BYTES_MAX = 1024
_NAME_BYTES_MAX = 255


class Entry(NamedTuple):
    #: None for a folder.
    length: int | None
    held: HeldFile | None = None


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
        #: By absolute path, oldest first.
        self._entries: dict[str, Entry] = {}

    def add(self, absolute: str, entry: Entry) -> None:
        self._entries.pop(absolute, None)
        self._entries[absolute] = entry
        if len(self._entries) > _ENTRIES_MAX:
            del self._entries[next(iter(self._entries))]

    def forget(self, absolute: str) -> None:
        self._entries.pop(absolute, None)

    def open(self, filename: str, mode: str) -> Upload:
        upload: Upload = self.cmd_channel.upload
        return upload

    def mkstemp(self, *_: object, **__: object) -> Upload:
        return self.open("", "wb")

    def chdir(self, path: str) -> None:
        if not self.isdir(path):
            raise OSError(errno.ENOTDIR, os.strerror(errno.ENOTDIR))
        self.cwd = path

    def mkdir(self, path: str) -> None:
        self.add(path, Entry(None))

    def rmdir(self, path: str) -> None:
        self.forget(path)

    def remove(self, path: str) -> None:
        """It deletes no image. Cameras delete what they have uploaded earlier, to make room for its name."""
        self.forget(path)
        self._camera.uploads.forget(path.lstrip("/"))

    def rename(self, source: str, target: str) -> None:
        before = path_of(source)
        after = path_of(target)
        entry = self._entries.get(source)
        is_folder = entry is not None and entry.length is None
        try:
            was_held = not is_folder and self._camera.held.rename(before, after, entry.held if entry else None)
        except (OSError, ValueError) as failure:
            self._camera.warn(before, f"is kept, but could not be renamed: {failure}")
            raise OSError(errno.EIO, os.strerror(errno.EIO)) from failure
        if was_held:
            LOG.info("%s: %r is renamed to %r", self._camera.name, before, after)
        else:
            remedy = "raise `rename_wait`" if self._config.is_temporary(before) else "see `temporary_endings`"
            self._camera.warn(before, f"is renamed to {after!r}, but what was sent keeps its name: {remedy}")
        self.forget(source)
        self._camera.uploads.forget(after)
        if entry:
            self.add(target, entry)

    def listdir(self, path: str) -> list[str]:
        prefix = path.rstrip("/") + "/"
        return list({each[len(prefix) :].split("/")[0] for each in self._entries if each.startswith(prefix)} - {""})

    def stat(self, path: str) -> os.stat_result:
        length = self._length_of(path)
        if length is None and not self.isdir(path):
            raise OSError(errno.ENOENT, os.strerror(errno.ENOENT))
        mode = stat.S_IFDIR | 0o700 if length is None else stat.S_IFREG | 0o200
        now = int(time.time())
        return os.stat_result((mode, hash(path) & 0xFFFFFFFF, 0, 1, 0, 0, length or 0, now, now, now))

    lstat = stat

    def isdir(self, path: str) -> bool:
        if path in self._entries:
            return self._entries[path].length is None
        # Some clients try to enter the name of their file, and would upload into that folder.
        is_picture = (type_of(posixpath.basename(path)) or "").startswith("image/")
        return not (is_picture or self._config.is_temporary(path) or self.isfile(path))

    def isfile(self, path: str) -> bool:
        return self._length_of(path) is not None

    def lexists(self, path: str) -> bool:
        """Whether it can be renamed."""
        return path in self._entries or self._camera.held.knows(path.lstrip("/"))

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

    def _length_of(self, path: str) -> int | None:
        if path in self._entries:
            return self._entries[path].length
        return self._camera.uploads.unfinished_length(path.lstrip("/"))
