//! Deletes or moves files that were sent (`--remove`, `--move-to`). A name may lead to another file at any moment, so a
//! file is first renamed, and then looked at.
//!
//! Meanwhile it is `.heliograph-leaving-TAG-NAME`. That name proves nothing to a later run, which gives the file its
//! own name back.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock};

use heliograph::files::folder::OpenFolder;
use heliograph::files::writers;
use proto::checksum::crc64;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;

use crate::claims::FileClaim;
use crate::filesystem::FilesystemKind;
use crate::folders::{MoveTarget, is_same_folder, make_folder};
use crate::source_file::SourceFile;
use crate::stamp::{FileStamp, FileVersion};

const ASIDE: &str = ".heliograph-leaving-";
const TAG_BYTES: usize = 17;
/// The longest file name in the usual filesystems.
const NAME_BYTES_MAX: usize = 255;

/// Read-locked by each thread that has a file under its temporary name. Such a file was left by an earlier run if
/// nobody holds the lock.
static WORKING: RwLock<()> = RwLock::new(());

// Directories stay even when they are empty, since a writer may be about to use them.
/// What happens to a file that was sent.
#[derive(Clone, Debug)]
pub enum Removal {
    Delete,
    MoveTo(MoveTarget),
}

impl Removal {
    /// Removes the file at `path` below `root` if it is this version, and nobody writes to it. Returns whether it did.
    pub fn remove(&self, root: &Path, path: &Path, version: FileVersion) -> io::Result<bool> {
        self.remove_as(root, path, version, path)
    }

    /// Whether this path is taken in the folder to which files are moved.
    pub fn has(&self, path: &Path) -> bool {
        matches!(self, Removal::MoveTo(target) if target.path.join(path).symlink_metadata().is_ok())
    }

    /// As `remove`. A file that is moved gets the path `wanted`, or a similar one.
    pub fn remove_as(&self, root: &Path, path: &Path, version: FileVersion, wanted: &Path) -> io::Result<bool> {
        let _working = WORKING.read().unwrap_or_else(PoisonError::into_inner);
        let own = root.join(path);
        let metadata = match fs::symlink_metadata(&own) {
            Ok(metadata) if FileStamp::from_metadata(&metadata) == version.stamp => metadata,
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => return Ok(false),
        };
        let moving = match self {
            Removal::Delete => None,
            Removal::MoveTo(target) => Some(Move::prepare(target, root, wanted)?),
        };
        let tag = tag_of(&metadata);
        let aside = OsString::from_iter([OsStr::new(ASIDE), OsStr::new(&tag), path.file_name().unwrap_or_default()]);
        // A name of over 218 bytes leaves no room for the prefix, so that file is only compared just before it goes.
        let finished = if aside.len() > NAME_BYTES_MAX {
            finish(&own, &tag, version, moving)
        } else {
            let aside = move_beside(&own, &own.with_file_name(aside))?;
            let finished = finish(&aside, &tag, version, moving);
            if !matches!(finished, Ok(true)) {
                move_beside(&aside, &own)?;
            }
            finished
        };
        finished.or_else(|error| if error.kind() == ErrorKind::UnexpectedEof { Ok(false) } else { Err(error) })
    }
}

/// Where one file goes.
struct Move {
    folder: OpenFolder,
    wanted: PathBuf,
}

impl Move {
    fn prepare(target: &MoveTarget, root: &Path, path: &Path) -> io::Result<Move> {
        let folder = target.open()?;
        let wanted = target.path.join(path);
        let parent = wanted.parent().unwrap_or(&wanted);
        make_folder(parent)?;
        for above in parent.canonicalize()?.ancestors() {
            if is_same_folder(above, root) {
                return Err(io::Error::other("--move-to leads back into the watched directory: choose another"));
            }
            if is_same_folder(above, &target.path) {
                break;
            }
        }
        Ok(Move { folder, wanted })
    }
}

fn finish(aside: &Path, tag: &str, version: FileVersion, moving: Option<Move>) -> io::Result<bool> {
    let opened = SourceFile::new(aside)?;
    let has_writer = || writers::is_open_for_writing(&opened.file) == Some(true);
    if !is_version(&opened, tag, version)? || has_writer() {
        return Ok(false);
    }
    if let Some(Move { folder, wanted }) = moving {
        match move_beside(aside, &wanted) {
            Err(error) if error.kind() == ErrorKind::CrossesDevices => copy_beside(&opened, version, &wanted)?,
            moved => return moved.map(|_| true),
        }
        folder.check()?;
        if has_writer() || !is_version(&SourceFile::new(aside)?, tag, version)? {
            return Ok(false);
        }
    }
    // NFS and FUSE would keep an open file under another name.
    drop(opened);
    fs::remove_file(aside).map(|()| true)
}

/// Whether the open file is the version that was sent. Reads it, unless its attributes are proof enough. A share may
/// give a renamed file another inode and time.
fn is_version(opened: &SourceFile, tag: &str, version: FileVersion) -> io::Result<bool> {
    match opened.filesystem {
        FilesystemKind::Exact => Ok(tag_of(&opened.metadata) == tag),
        FilesystemKind::Local | FilesystemKind::Share => has_bytes_of(opened, version),
    }
}

fn has_bytes_of(opened: &SourceFile, version: FileVersion) -> io::Result<bool> {
    Ok(opened.stamp().bytes == version.stamp.bytes && opened.version()?.checksum == version.checksum)
}

/// If an earlier run has left the file at `path` aside, it gets its name back, or a similar one. Returns its former and
/// its new path.
pub fn recover(root: &Path, path: &Path) -> io::Result<Option<(PathBuf, PathBuf)>> {
    let rest = path.file_name().unwrap_or_default().as_bytes().strip_prefix(ASIDE.as_bytes());
    let Some(name) = rest.and_then(|rest| rest.get(TAG_BYTES..)).map(OsStr::from_bytes) else { return Ok(None) };
    let Ok(_working) = WORKING.try_write() else { return Ok(None) };
    let aside = root.join(path);
    if Path::new(name).file_name().is_none() {
        return Ok(None);
    }
    // Another watcher may be removing it right now.
    let Some(_claim) = FileClaim::in_folder(aside.parent().unwrap_or(root), name.as_bytes())? else { return Ok(None) };
    if !aside.exists() {
        return Ok(None);
    }
    let restored = move_beside(&aside, &aside.with_file_name(name))?;
    Ok(Some((path.with_file_name(name), path.with_file_name(restored.file_name().unwrap_or_default()))))
}

/// The tag of the file for which this temporary name was made, if it is one.
pub fn tag_in(path: &Path) -> Option<String> {
    let tag = path.file_name()?.as_bytes().strip_prefix(ASIDE.as_bytes())?.get(..TAG_BYTES)?;
    Some(String::from_utf8_lossy(tag).into_owned())
}

/// The tag in a file's temporary name. Renaming the file does not change it.
pub fn tag_of(metadata: &Metadata) -> String {
    let parts = [metadata.ino(), metadata.len(), FileStamp::from_metadata(metadata).modified_ns.cast_unsigned()];
    format!("{:016x}-", crc64(parts.map(u64::to_le_bytes).as_flattened()))
}

/// The names to try: `cat.png`, and then `cat~TIME.png` by the file's time, since a camera may use one name a million
/// times.
pub fn names_for(wanted: &Path, metadata: &Metadata) -> impl Iterator<Item = PathBuf> {
    let stem = wanted.file_stem().unwrap_or_default().as_bytes();
    let end = wanted.extension().map_or_else(Vec::new, |end| [b".", end.as_bytes()].concat());
    // If the name is taken, the file gets a number that begins at its modification time in seconds, as in
    // `cat~1798303722.png`.
    let numbered = (metadata.mtime()..).take(10_000).map(move |number| {
        let number = format!("~{number}");
        let stem = &stem[..stem.len().min(NAME_BYTES_MAX.saturating_sub(number.len() + end.len()))];
        wanted.with_file_name(OsStr::from_bytes(&[stem, number.as_bytes(), &end].concat()))
    });
    [wanted.to_owned()].into_iter().chain(numbered)
}

/// Renames a file to `wanted`, or to a similar name. Replaces nothing, and returns the new path.
fn move_beside(from: &Path, wanted: &Path) -> io::Result<PathBuf> {
    for target in names_for(wanted, &fs::symlink_metadata(from)?) {
        match renameat_with(CWD, from, CWD, &target, RenameFlags::NOREPLACE) {
            Err(Errno::EXIST) => {}
            // The filesystem does not know the flag. The kernel has just found the name free.
            Err(Errno::INVAL) => return fs::rename(from, &target).map(|()| target),
            moved => return Ok(moved.map(|()| target)?),
        }
    }
    Err(ErrorKind::AlreadyExists.into())
}

/// As `move_beside`, but copies to another filesystem, durably. A copy that an earlier run has made is enough.
fn copy_beside(source: &SourceFile, version: FileVersion, wanted: &Path) -> io::Result<()> {
    let folder = wanted.parent().unwrap_or(wanted);
    let taken = names_for(wanted, &source.metadata).map_while(|name| SourceFile::new(&name).ok());
    let mut similar = taken.filter(|other| other.stamp().modified_ns == source.stamp().modified_ns);
    // Through another mount, the file may look like its own copy.
    let is_copy = |other: &SourceFile| {
        other.metadata.ino() != source.metadata.ino() && matches!(has_bytes_of(other, version), Ok(true))
    };
    if let Some(copy) = similar.find(is_copy) {
        copy.file.sync_all()?;
    } else {
        let mut copy = tempfile::Builder::new().prefix(".heliograph-partial").tempfile_in(folder)?;
        io::copy(&mut &source.file, copy.as_file_mut())?;
        // Not every filesystem has permissions.
        let _ = copy.as_file().set_permissions(source.metadata.permissions());
        copy.as_file().set_modified(source.metadata.modified()?)?;
        copy.as_file().sync_all()?;
        // Some shares store a file only when it is closed.
        let copy = copy.into_temp_path();
        if !matches!(has_bytes_of(&SourceFile::new(&copy)?, version), Ok(true)) {
            return Err(io::Error::other("its copy in --move-to differs from what was sent"));
        }
        move_beside(&copy, wanted)?;
    }
    File::open(folder)?.sync_all()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn version_of(path: &Path) -> FileVersion {
        SourceFile::new(path).unwrap().version().unwrap()
    }

    fn write(path: &Path, text: &str) -> FileVersion {
        fs::write(path, text).unwrap();
        version_of(path)
    }

    fn texts(folder: &Path) -> Vec<String> {
        let mut texts: Vec<_> =
            fs::read_dir(folder).unwrap().map(|entry| fs::read_to_string(entry.unwrap().path()).unwrap()).collect();
        texts.sort();
        texts
    }

    /// A name is unlinked only if it still leads to the file that was sent, and that file has no writer.
    #[test]
    fn only_the_file_that_was_sent_is_removed() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["a.jpg", &"x".repeat(NAME_BYTES_MAX)] {
            let own = folder.path().join(name);
            let remove = |version| Removal::Delete.remove(folder.path(), name.as_ref(), version).unwrap();
            let sent = write(&own, "sent");
            let next = write(&own, "the next");
            assert!(!remove(sent));
            let writer = File::options().append(true).open(&own).unwrap();
            assert!(!remove(next));
            drop(writer);
            assert_eq!(fs::read_to_string(&own).unwrap(), "the next");
            assert!(remove(version_of(&own)));
            assert_eq!(texts(folder.path()), [""; 0]);
        }
    }

    /// On a share or a card, a file is unlinked only if a last reading gives the checksum that was sent.
    #[test]
    fn file_on_a_share_is_read_again_before_it_is_removed() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let present = write(file.path(), "picture");
        let opened = SourceFile { filesystem: FilesystemKind::Share, ..SourceFile::new(file.path()).unwrap() };
        let tag = tag_of(&opened.metadata);
        assert!(is_version(&opened, &tag, present).unwrap());
        assert!(!is_version(&opened, &tag, FileVersion { checksum: crc64(&[0; 7]), ..present }).unwrap());
    }

    /// After a move to another drive, the original is deleted only if a separate copy was synced and read back.
    #[test]
    fn neither_other_bytes_nor_the_file_itself_count_as_its_copy() {
        let folder = tempfile::tempdir().unwrap();
        let own = folder.path().join("a.jpg");
        let former = write(&own, "one");
        let present = write(&own, "two");
        assert!(copy_beside(&SourceFile::new(&own).unwrap(), former, &own).is_err());
        copy_beside(&SourceFile::new(&own).unwrap(), present, &own).unwrap();
        assert_eq!(texts(folder.path()), ["two", "two"]);
    }

    #[test]
    fn copy_replaces_nothing_and_is_made_once() {
        let from = tempfile::tempdir().unwrap();
        let to = tempfile::tempdir().unwrap();
        write(&to.path().join("a.jpg"), "older");
        let version = write(&from.path().join("a.jpg"), "newer");
        for _ in 0..2 {
            copy_beside(&SourceFile::new(&from.path().join("a.jpg")).unwrap(), version, &to.path().join("a.jpg"))
                .unwrap();
            assert_eq!(texts(to.path()), ["newer", "older"]);
        }
    }
}
