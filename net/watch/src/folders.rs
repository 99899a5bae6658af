//! The watched folder and that of `--move-to`, and what happens when another folder takes the place of one.
//!
//! A source may change, as cards do: that is reported, and each file needs its own proof anyway. A target may not.

// If the drive of `--move-to` is unmounted, or another mount or link takes its place, sent files stay until it is back.
// At the start that ends the command with code 10, and its message says how to accept the new directory.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use heliograph::files::file_name::printable_path;
use heliograph::files::folder::{KnownFolders, OpenFolder, Replaced};

use crate::event::Events;

/// The watched folder.
pub struct WatchedFolder {
    /// The path as the user named it, made absolute.
    pub named: PathBuf,
    /// The same path with all links resolved.
    pub root: PathBuf,
    /// Where the folder's location is remembered. Receivers remember their folders elsewhere, and must not accept a
    /// change that a watcher accepts.
    pub notes: PathBuf,
    /// `--move-to`, if it is in this folder and so changes with it.
    pub inner_target: Option<PathBuf>,
}

/// The folder of `--move-to`. It is open only during a move, so that its drive can be unmounted.
#[derive(Clone, Debug)]
pub struct MoveTarget {
    pub path: PathBuf,
    known: KnownFolders,
}

impl WatchedFolder {
    /// Whether a link on the named path now leads elsewhere.
    pub fn has_moved(&self) -> bool {
        self.named.canonicalize().is_ok_and(|real| real != self.root)
    }

    /// The target for moving this folder's files to `path`.
    pub fn target(&self, path: PathBuf) -> MoveTarget {
        MoveTarget { path, known: KnownFolders::at(self.notes.join("targets")) }
    }

    /// Remembers the folder that is there now. Returns whether another was there before.
    pub fn remember(&self, events: Events<'_>) -> bool {
        let known = KnownFolders::at(self.notes.join("sources"));
        let accept = |checked: io::Result<()>| Some(Replaced::from_error(&checked.err()?)?.accept());
        let outcome = accept(known.check(&self.named));
        let is_replaced = outcome.is_some();
        let target = self.inner_target.clone().filter(|_| is_replaced).map(|path| self.target(path));
        let of_target = target.and_then(|target| accept(target.known.check(&target.path)));
        for error in [outcome, of_target].into_iter().flatten().filter_map(Result::err) {
            events.note_on(&self.notes, &format!("cannot be written: {error}"));
        }
        // Scans report a folder that cannot be opened.
        let _ = known.open(&self.named);
        is_replaced
    }
}

impl MoveTarget {
    /// Opens the folder, and creates it if it is missing. Fails if another folder has taken its place.
    pub fn open(&self) -> io::Result<OpenFolder> {
        self.check()?;
        make_folder(&self.path).and_then(|()| self.known.open(&self.path)).map_err(|error| self.named_in(&error))
    }

    /// As `open`, without making anything. Drives that receivers have used count, too.
    pub fn check(&self) -> io::Result<()> {
        self.known
            .check(&self.path)
            .and_then(|()| KnownFolders::for_user().check(&self.path))
            .map_err(|error| self.named_in(&error))
    }

    fn named_in(&self, error: &io::Error) -> io::Error {
        io::Error::other(format!("--move-to {}: {error}", printable_path(&self.path)))
    }
}

/// Whether both paths lead to one directory, by a link or a bind mount.
pub fn is_same_folder(one: &Path, other: &Path) -> bool {
    let identity = |path| fs::metadata(path).ok().map(|metadata| (metadata.dev(), metadata.ino()));
    identity(one).is_some_and(|one| Some(one) == identity(other))
}

/// Creates a folder and its parents, durably.
pub fn make_folder(folder: &Path) -> io::Result<()> {
    let Some(parent) = folder.parent().filter(|_| !folder.is_dir()) else { return Ok(()) };
    make_folder(parent)?;
    fs::create_dir_all(folder)?;
    File::open(parent)?.sync_all()
}
