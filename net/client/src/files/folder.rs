//! Detects when a path leads to another folder than before, as when its drive is not mounted.
//!
//! While a program runs, an [`OpenFolder`] holds the directory open. Between runs, a folder is identified by its
//! [`FolderLocation`], which [`KnownFolders`] stores elsewhere: a drive that is not mounted cannot say that it is
//! missing. Nothing is written into the folder, so it may be read-only.

// A marker in the directory could not tell `rm -rf` from a missing drive.
//
// The notes must lie on another drive than the images. Each machine needs its own, and a container needs them on a
// volume. If none can be written, a change is noticed only while the program runs. A container has no
// `/dev/disk/by-uuid`, so there one XFS is not told from another.
//
// A receiver whose directory is replaced, deleted or renamed stops with code 10. After a deletion or rename, its next
// start creates the directory again.

mod location;
mod location_file;

use std::env;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};

pub use self::location::FolderLocation;
use self::location_file::{LocationFile, LocationKind};
use crate::files::file_name::printable_path;

/// Remembers where paths led, and where drives were mounted. Any number of processes may share it.
///
/// A folder that was deleted or renamed and then made again is in the same location, and passes. If no notes can be
/// written, as without a home directory, folders still open.
#[derive(Clone, Debug)]
pub struct KnownFolders {
    directory: Option<PathBuf>,
}

impl KnownFolders {
    /// Keeps its notes in `$HELIO_KNOWN_FOLDERS`, or else in `heliograph/folders` of `$XDG_STATE_HOME` or
    /// `~/.local/state`.
    pub fn for_user() -> KnownFolders {
        let variable = |name| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
        let state = variable("XDG_STATE_HOME").filter(|path| path.is_absolute());
        let state = state.or_else(|| Some(variable("HOME")?.join(".local/state")));
        KnownFolders { directory: variable("HELIO_KNOWN_FOLDERS").or_else(|| Some(state?.join("heliograph/folders"))) }
    }

    /// Keeps its notes in this directory, which is created when needed.
    pub fn at(directory: impl Into<PathBuf>) -> KnownFolders {
        KnownFolders { directory: Some(directory.into()) }
    }

    /// Fails with [`Replaced`] if the path leads elsewhere than it did, or into the bare mount point of a known drive.
    /// The folder need not exist.
    pub fn check(&self, path: &Path) -> io::Result<()> {
        self.compare(&absolute(path)?, &FolderLocation::from_path(path)?)
    }

    /// Opens a folder that passes `check`, and remembers it.
    pub fn open(&self, path: &Path) -> io::Result<OpenFolder> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let handle = match rustix::fs::open(path, flags, Mode::empty()) {
            Ok(handle) => File::from(handle),
            Err(error) => return self.check(path).and(Err(error.into())),
        };
        let folder = OpenFolder { given: path.to_owned(), absolute: absolute(path)?, handle };
        folder.check()?;
        let location = FolderLocation::from_handle(&folder.handle, path)?;
        self.compare(&folder.absolute, &location)?;
        if let Err(error) = self.remember(&folder.absolute, &location)
            && location.drive().is_some()
        {
            tracing::warn!(?path, %error, "cannot remember this directory's drive, so the next start will not notice \
                if it is missing: set HELIO_KNOWN_FOLDERS to a writable directory");
        }
        Ok(folder)
    }

    /// As `open`, but creates a missing folder. Nothing is created if `check` fails.
    pub fn create(&self, path: &Path) -> io::Result<OpenFolder> {
        self.check(path)?;
        fs::create_dir_all(path)?;
        self.open(path)
    }

    fn compare(&self, path: &Path, now: &FolderLocation) -> io::Result<()> {
        let Some(directory) = &self.directory else { return Ok(()) };
        let own = (LocationFile::new(directory, LocationKind::Folder, path), now.clone());
        let drives =
            now.up_to_mount().map(|above| (LocationFile::new(directory, LocationKind::Drive, above.real()), above));
        let mut reason = None;
        let mut notes = Vec::new();
        for (note, now) in drives.chain([own]) {
            let found = match note.read() {
                Ok(Some(was)) if !was.is_same(&now) => now.change_since(&was),
                Ok(_) => continue,
                Err(error) => {
                    format!("the note of where it was cannot be read ({error}). Check that its drive is mounted")
                }
            };
            reason.get_or_insert(found);
            notes.push(note.into_path());
        }
        reason.map_or(Ok(()), |reason| Err(io::Error::other(Replaced { reason, notes })))
    }

    fn remember(&self, path: &Path, location: &FolderLocation) -> io::Result<()> {
        let directory = self.directory.as_ref().ok_or_else(|| io::Error::other("HOME is not set"))?;
        if let Some(drive) = location.drive() {
            LocationFile::new(directory, LocationKind::Drive, drive.real()).write(&drive)?;
        }
        LocationFile::new(directory, LocationKind::Folder, path).write(location)
    }
}

/// An open folder. It stays the same wherever its path leads later, and keeps its drive busy.
#[derive(Debug)]
pub struct OpenFolder {
    given: PathBuf,
    absolute: PathBuf,
    /// While it is open, no other folder can get its device and inode numbers.
    handle: File,
}

impl OpenFolder {
    /// The directory, for calls such as `openat`.
    pub fn handle(&self) -> &File {
        &self.handle
    }

    /// Fails with `NotFound` if the path no longer leads to this folder: the user would not find its files there.
    pub fn check(&self) -> io::Result<()> {
        let here = self.handle.metadata()?;
        // A relative path would still lead into a working directory that was unmounted. But after `sudo -u` it may be
        // the only way.
        let there = fs::metadata(&self.absolute).or_else(|error| match error.kind() {
            ErrorKind::PermissionDenied => fs::metadata(&self.given),
            _ => Err(error),
        });
        match there {
            Ok(there) if (there.dev(), there.ino()) == (here.dev(), here.ino()) => Ok(()),
            Err(error) if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Err(error),
            _ => Err(io::Error::new(ErrorKind::NotFound, "was moved or removed, or a mount or link has changed")),
        }
    }
}

/// The refusal of a folder that is not the known one. It comes inside an `io::Error`, and its text has the remedy.
#[derive(Debug, thiserror::Error)]
#[error("{reason}. If the change is intended, run this and start again: rm {}", shell_quote(.notes))]
pub struct Replaced {
    reason: String,
    notes: Vec<PathBuf>,
}

impl Replaced {
    /// The refusal in this error, if it is one.
    pub fn from_error(error: &io::Error) -> Option<&Replaced> {
        error.get_ref()?.downcast_ref()
    }

    /// Forgets the former folder, so that the present one can be opened.
    pub fn accept(&self) -> io::Result<()> {
        self.notes.iter().try_for_each(|note| match fs::remove_file(note) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        })
    }
}

/// One spelling for `out`, `./out` and `out/`. Links are not resolved.
fn absolute(path: &Path) -> io::Result<PathBuf> {
    Ok(std::path::absolute(path)?.components().collect())
}

/// The paths, quoted as arguments of a shell command.
#[doc(hidden)]
pub fn shell_quote(paths: &[PathBuf]) -> String {
    let quoted = paths.iter().map(|path| format!("'{}'", printable_path(path).replace('\'', r"'\''")));
    quoted.collect::<Vec<_>>().join(" ")
}
