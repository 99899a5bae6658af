//! `--remove` and `--move-to`. A name may lead to another file at any moment, so a file is first renamed, and then looked at.
//!
//! Meanwhile it is `.heliograph-leaving-TAG-NAME`. The tag stands for the file that was sent, so a later run can finish the job.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock};

use proto::checksum::crc64;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;

use super::stamp::{Opened, Stamp};

const ASIDE: &str = ".heliograph-leaving-";
const TAG_BYTES: usize = 17;
/// Of a name in the usual filesystems.
const NAME_BYTES_MAX: usize = 255;

/// Shared by those who have a file aside. What is aside when nobody holds it was left by an earlier run.
static WORKING: RwLock<()> = RwLock::new(());

/// What happens to a file that was sent.
#[derive(Clone, Debug)]
pub enum Removal {
    Delete,
    MoveTo(PathBuf),
}

impl Removal {
    /// Removes the file at `path` below `root` if it has this stamp, and nobody writes to it. Returns whether it did.
    pub fn remove(&self, root: &Path, path: &Path, stamp: Stamp) -> io::Result<bool> {
        let (_working, own) = (WORKING.read().unwrap_or_else(PoisonError::into_inner), root.join(path));
        let metadata = match fs::symlink_metadata(&own) {
            Ok(metadata) if Stamp::of(&metadata) == stamp => metadata,
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => return Ok(false),
        };
        let (tag, name) = (tag_of(&metadata), path.file_name().unwrap_or_default());
        let aside = OsString::from_iter([OsStr::new(ASIDE), OsStr::new(&tag), name]);
        if aside.len() > NAME_BYTES_MAX {
            return self.finish(&own, path, tag.as_bytes());
        }
        let aside = own.with_file_name(aside);
        fs::rename(&own, &aside)?;
        let finished = self.finish(&aside, path, tag.as_bytes());
        if !matches!(finished, Ok(true)) {
            move_beside(&aside, &own)?;
        }
        finished
    }

    fn finish(&self, aside: &Path, path: &Path, tag: &[u8]) -> io::Result<bool> {
        let opened = Opened::new(aside)?;
        if tag_of(&opened.metadata).as_bytes() != tag || disk::writers::is_open_for_writing(&opened.file) == Some(true)
        {
            return Ok(false);
        }
        if let Removal::MoveTo(folder) = self {
            let target = folder.join(path);
            make_folder(target.parent().unwrap_or(folder))?;
            match move_beside(aside, &target) {
                Err(error) if error.kind() == ErrorKind::CrossesDevices => copy_beside(&opened, &target)?,
                moved => return moved.map(|()| true),
            }
        }
        // NFS and FUSE would keep an open file under another name.
        drop(opened);
        fs::remove_file(aside).map(|()| true)
    }
}

/// If an earlier run has left the file at `path` aside: removes it, or gives it its name back.
pub fn recover(removal: Option<&Removal>, root: &Path, path: &Path) -> io::Result<()> {
    let rest = path.file_name().unwrap_or_default().as_bytes().strip_prefix(ASIDE.as_bytes());
    let Some((tag, name)) = rest.and_then(|rest| rest.split_at_checked(TAG_BYTES)) else { return Ok(()) };
    let (aside, path) = (root.join(path), path.with_file_name(OsStr::from_bytes(name)));
    let Ok(_working) = WORKING.try_write() else { return Ok(()) };
    if !aside.exists() || removal.map(|removal| removal.finish(&aside, &path, tag)).transpose()? == Some(true) {
        return Ok(());
    }
    move_beside(&aside, &root.join(path))
}

/// Makes a folder with all above it, durably.
pub fn make_folder(folder: &Path) -> io::Result<()> {
    let Some(parent) = folder.parent().filter(|_| !folder.is_dir()) else { return Ok(()) };
    make_folder(parent)?;
    fs::create_dir_all(folder)?;
    File::open(parent)?.sync_all()
}

/// Renaming keeps it.
fn tag_of(metadata: &Metadata) -> String {
    let parts = [metadata.ino(), metadata.len(), Stamp::of(metadata).modified_ns.cast_unsigned()];
    format!("{:016x}-", crc64(parts.map(u64::to_le_bytes).as_flattened()))
}

/// `cat.png`, and then `cat~TIME.png` by the file's time: a camera may use one name a million times.
fn names_for(wanted: &Path, metadata: &Metadata) -> impl Iterator<Item = PathBuf> {
    let stem = wanted.file_stem().unwrap_or_default().as_bytes();
    let end = wanted.extension().map_or_else(Vec::new, |end| [b".", end.as_bytes()].concat());
    let numbered = (metadata.mtime()..).take(10_000).map(move |number| {
        let number = format!("~{number}");
        let stem = &stem[..stem.len().min(NAME_BYTES_MAX.saturating_sub(number.len() + end.len()))];
        wanted.with_file_name(OsStr::from_bytes(&[stem, number.as_bytes(), &end].concat()))
    });
    [wanted.to_owned()].into_iter().chain(numbered)
}

/// Renames a file to `wanted`, or to a similar name. Replaces nothing.
fn move_beside(from: &Path, wanted: &Path) -> io::Result<()> {
    for target in names_for(wanted, &fs::symlink_metadata(from)?) {
        match renameat_with(CWD, from, CWD, &target, RenameFlags::NOREPLACE) {
            Err(Errno::EXIST) => {}
            // The filesystem does not know the flag. The kernel has just found the name free.
            Err(Errno::INVAL) => return fs::rename(from, target),
            moved => return Ok(moved?),
        }
    }
    Err(ErrorKind::AlreadyExists.into())
}

/// The same on another filesystem, durably. A copy that an earlier run has made is enough.
fn copy_beside(source: &Opened, wanted: &Path) -> io::Result<()> {
    let folder = wanted.parent().unwrap_or(wanted);
    let taken = names_for(wanted, &source.metadata).map_while(|name| Opened::new(&name).ok());
    let mut similar = taken.filter(|other| other.stamp().modified_ns == source.stamp().modified_ns);
    if !similar.any(|other| matches!((other.version(), source.version()), (Ok(one), Ok(other)) if one.is(&other))) {
        let mut copy = tempfile::Builder::new().prefix(".heliograph-partial").tempfile_in(folder)?;
        io::copy(&mut &source.file, copy.as_file_mut())?;
        // Not every filesystem has permissions.
        let _ = copy.as_file().set_permissions(source.metadata.permissions());
        copy.as_file().set_modified(source.metadata.modified()?)?;
        copy.as_file().sync_all()?;
        move_beside(copy.path(), wanted)?;
    }
    File::open(folder)?.sync_all()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn write(path: &Path, text: &str) -> Metadata {
        fs::write(path, text).unwrap();
        fs::metadata(path).unwrap()
    }

    fn texts(folder: &Path) -> Vec<String> {
        let mut texts: Vec<_> =
            fs::read_dir(folder).unwrap().map(|entry| fs::read_to_string(entry.unwrap().path()).unwrap()).collect();
        texts.sort();
        texts
    }

    #[test]
    fn only_the_file_that_was_sent_is_removed() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["a.jpg", &"x".repeat(NAME_BYTES_MAX)] {
            let (own, remove) = (folder.path().join(name), |stamp| {
                Removal::Delete.remove(folder.path(), name.as_ref(), stamp).unwrap()
            });
            let (sent, next) = (Stamp::of(&write(&own, "sent")), Stamp::of(&write(&own, "the next")));
            assert!(!remove(sent));
            let writer = File::options().append(true).open(&own).unwrap();
            assert!(!remove(next));
            drop(writer);
            assert_eq!(fs::read_to_string(&own).unwrap(), "the next");
            assert!(remove(Stamp::of(&fs::metadata(&own).unwrap())));
            assert_eq!(texts(folder.path()), [""; 0]);
        }
    }

    #[test]
    fn file_that_was_left_aside_is_removed_unless_it_is_another() {
        for (appended, expected) in [("", &["new"][..]), (" and more", &["new", "sent and more"])] {
            let folder = tempfile::tempdir().unwrap();
            let own = folder.path().join("a.jpg");
            let aside = format!("{ASIDE}{}a.jpg", tag_of(&write(&own, "sent")));
            io::Write::write_all(&mut File::options().append(true).open(&own).unwrap(), appended.as_bytes()).unwrap();
            fs::rename(&own, folder.path().join(&aside)).unwrap();
            write(&own, "new");
            while folder.path().join(&aside).exists() {
                recover(Some(&Removal::Delete), folder.path(), aside.as_ref()).unwrap();
            }
            assert_eq!(texts(folder.path()), expected);
        }
    }

    #[test]
    fn copy_replaces_nothing_and_is_made_once() {
        let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        write(&to.path().join("a.jpg"), "older");
        write(&from.path().join("a.jpg"), "newer");
        for _ in 0..2 {
            copy_beside(&Opened::new(&from.path().join("a.jpg")).unwrap(), &to.path().join("a.jpg")).unwrap();
            assert_eq!(texts(to.path()), ["newer", "older"]);
        }
    }
}
