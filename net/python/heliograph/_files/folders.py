"""Remembers where the folders were into which images were saved, and notices when another folder has taken a path.

The notes lie outside the folders, since they are needed when a drive is away. Mount points and links have notes of their own,
which also protect new folders below them.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import shlex
from pathlib import Path

from .._shared.log import warn
from .drafts import Draft
from .location import Location, locate

#: Of each kind. Above that, the quarter that was unused for longest is deleted.
_NOTES_MAX = 4096
_FOLDER = "folder.json"
_DRIVE = "drive.json"

#: Notes that could not be written. They hold while this process runs.
_unwritten: dict[Path, Location] = {}


# `Image.save` raises this if the directory's drive or link has changed since an earlier save.
class ReplacedError(OSError):
    """Another folder has taken the place of one into which images were saved."""


def check(folder: Path) -> Location:
    """Where this absolute path leads, unless it led elsewhere before. Creates nothing."""
    location = locate(folder)
    real = Path(location.real)
    notes = {_note(folder, _FOLDER): folder}
    notes.update({_note(path, _DRIVE): path for path in (folder, *folder.parents, real, *real.parents)})
    changes = {note: change for note, path in notes.items() if (change := _change(note, path))}
    if changes:
        files = [str(note) for note in changes if note not in _unwritten]
        remedy = f"run `rm {shlex.join(files)}`" if files else "restart this program"
        raise ReplacedError(f"{next(iter(changes.values()))}: mount its drive again, or {remedy} to use the new directory")
    return location


def remember(folder: Path, location: Location) -> None:
    """Fails unless the folder is still where `check` found it."""
    if locate(folder) != location:
        raise ReplacedError(f"another directory took the place of {folder} while an image was saved: mount its drive again")
    _keep(_note(folder, _FOLDER), location)
    links = [path for path in (folder, *folder.parents) if path.is_symlink()]
    for path in links if location.is_on_system else [*links, Path(location.mount)]:
        _keep(_note(path, _DRIVE), locate(path))


def sync(folder: Path) -> None:
    """Makes the names in a folder durable. Windows has no call for that."""
    if os.name == "posix":
        descriptor = os.open(folder, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)


def make(folder: Path) -> None:
    """Makes a folder and its parents, durably."""
    if not folder.is_dir():
        if folder != folder.parent:
            make(folder.parent)
        folder.mkdir(exist_ok=True)
        sync(folder.parent)


def _note(path: Path, kind: str) -> Path:
    # Without a home, `~` stays as it is. That must not become a folder among the user's files.
    state = os.environ.get("XDG_STATE_HOME") or os.path.join(os.devnull, os.path.expanduser("~/.local/state"))
    directory = os.environ.get("HELIO_KNOWN_FOLDERS") or os.path.join(state, "heliograph", "folders")
    return Path(directory, f"{hashlib.sha256(os.fsencode(path)).hexdigest()[:16]}.{kind}")


def _change(note: Path, path: Path) -> str | None:
    try:
        former = Location(**json.loads(note.read_bytes())) if os.path.exists(note) else _unwritten.get(note)
    except (OSError, TypeError, ValueError) as error:
        return f"the note of where {path} was cannot be read ({error})"
    if former is None or former.is_same(now := locate(path)):
        return None
    return f"{path} was {former}, and is now {now}"


def _keep(note: Path, location: Location) -> None:
    text = json.dumps(location._asdict())
    with contextlib.suppress(OSError):
        if note.read_text() == text:
            return os.utime(note)
    try:
        _write(note, text)
        _unwritten.pop(note, None)
    except OSError as error:
        if len(_unwritten) < _NOTES_MAX:
            _unwritten[note] = location
        if not location.is_on_system:
            risk = f"after a restart, nothing notices if {location.mount} is not mounted"
            remedy = "set HELIO_KNOWN_FOLDERS to a directory that can be written"
            warn(f"{note.parent}: {error.strerror}; {risk}: {remedy}")


def _write(note: Path, text: str) -> None:
    make(note.parent)
    with Draft(note.parent) as draft:
        draft.file.write(text.encode())
        draft.finish()
        os.replace(draft.path, note)
    sync(note.parent)
    kind = note.name.partition(".")[2]
    names = [name for name in os.listdir(note.parent) if name.endswith(kind)]
    if len(names) > _NOTES_MAX:
        # Another process may be doing the same.
        with contextlib.suppress(FileNotFoundError):
            for unused in sorted(map(note.with_name, names), key=os.path.getmtime)[: _NOTES_MAX // 4]:
                unused.unlink()
