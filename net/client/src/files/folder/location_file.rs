//! The files in which locations are remembered: one for each path, so that processes need no lock, and a user can
//! remove one.
//!
//! A note is named after the CRC-64 of the absolute path, with the ending `.folder`, or `.drive` for a mount point.
//! Backslashes and line feeds in its values are octal escapes.
//!
//! ```text
//! heliograph folder 1
//! real /mnt/photos/archive
//! mount /mnt
//! inner /photos/archive
//! kind disk
//! volume fsid 5c1e0a77d2b3e941
//! ```

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use proto::checksum::crc64;

use super::location::{FolderLocation, unescape};

const VERSION: &[u8] = b"heliograph folder 1\n";
/// Four paths of the greatest length fit, with every byte escaped.
const NOTE_BYTES_MAX: u64 = 128 << 10;
/// The limit for each `LocationKind`. Scripts may use a new folder for each run, so the least recently used notes are
/// removed.
const NOTES_MAX: usize = 4096;

/// What a note is about.
#[derive(Clone, Copy)]
pub(super) enum LocationKind {
    Folder,
    Drive,
}

/// A note, which need not exist.
pub(super) struct LocationFile<'a> {
    directory: &'a Path,
    file: PathBuf,
}

impl<'a> LocationFile<'a> {
    pub(crate) fn new(directory: &'a Path, subject: LocationKind, path: &Path) -> LocationFile<'a> {
        let ending = match subject {
            LocationKind::Folder => "folder",
            LocationKind::Drive => "drive",
        };
        LocationFile {
            directory,
            file: directory.join(format!("{:016x}.{ending}", crc64(path.as_os_str().as_bytes()))),
        }
    }

    pub(crate) fn into_path(self) -> PathBuf {
        self.file
    }

    /// `None` if there is no note, or if this user cannot enter the directory.
    pub(crate) fn read(&self) -> io::Result<Option<FolderLocation>> {
        let file = match File::open(&self.file) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(None),
            Err(error) if error.kind() == ErrorKind::PermissionDenied && !self.file.exists() => return Ok(None),
            opened => opened?,
        };
        let mut bytes = Vec::new();
        file.take(NOTE_BYTES_MAX).read_to_end(&mut bytes)?;
        decode(&bytes).map(Some).ok_or_else(|| io::Error::new(ErrorKind::InvalidData, "it is damaged"))
    }

    /// On return the note is durable, and counts as just used.
    pub(crate) fn write(&self, location: &FolderLocation) -> io::Result<()> {
        let bytes = encode(location);
        if self.read().is_ok_and(|known| known.is_some_and(|known| encode(&known) == bytes)) {
            // A note that is read-only still does its job.
            let _ = File::open(&self.file).and_then(|file| file.set_modified(SystemTime::now()));
            return Ok(());
        }
        let directory = std::path::absolute(self.directory)?;
        let missing = directory.ancestors().take_while(|above| !above.exists()).count();
        fs::create_dir_all(&directory)?;
        // The owner of the home directory must be able to read what a run under `sudo` wrote.
        let mut file = tempfile::Builder::new().permissions(Permissions::from_mode(0o644)).tempfile_in(&directory)?;
        file.write_all(&bytes)?;
        file.as_file().sync_all()?;
        file.persist(&self.file)?;
        directory.ancestors().take(1 + missing).try_for_each(|changed| File::open(changed)?.sync_all())?;
        self.remove_oldest_others()
    }

    fn remove_oldest_others(&self) -> io::Result<()> {
        let files = fs::read_dir(self.directory)?.flatten().map(|entry| entry.path());
        let mut others: Vec<_> =
            files.filter(|file| file.extension() == self.file.extension() && *file != self.file).collect();
        let Some(last) = others.len().checked_sub(NOTES_MAX) else { return Ok(()) };
        others.sort_by_cached_key(|file| file.metadata().and_then(|found| found.modified()).ok());
        // Another process may be removing them, too.
        for file in &others[..=last] {
            let _ = fs::remove_file(file);
        }
        Ok(())
    }
}

fn encode(FolderLocation { real, mount, inner, kind, volume }: &FolderLocation) -> Vec<u8> {
    let fields = [
        ("real ", real.as_os_str()),
        ("mount ", mount.as_os_str()),
        ("inner ", inner.as_os_str()),
        ("kind ", kind.as_ref()),
        ("volume ", volume.as_ref()),
    ];
    let mut bytes = VERSION.to_vec();
    for (name, value) in fields {
        bytes.extend(name.bytes());
        for &byte in value.as_bytes() {
            match byte {
                b'\\' | b'\n' => bytes.extend(format!("\\{byte:03o}").bytes()),
                _ => bytes.push(byte),
            }
        }
        bytes.push(b'\n');
    }
    bytes
}

fn decode(bytes: &[u8]) -> Option<FolderLocation> {
    let mut lines = bytes.strip_prefix(VERSION)?.strip_suffix(b"\n")?.split(|&byte| byte == b'\n');
    let mut field = |name: &str| lines.next()?.strip_prefix(name.as_bytes()).map(unescape);
    Some(FolderLocation {
        real: field("real ")?.into(),
        mount: field("mount ")?.into(),
        inner: field("inner ")?.into(),
        kind: field("kind ")?.into_string().ok()?,
        volume: field("volume ")?.into_string().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::fs::{self, File};
    use std::os::unix::ffi::OsStrExt;
    use std::time::UNIX_EPOCH;

    use super::{FolderLocation, LocationFile, LocationKind, NOTES_MAX, decode, encode};

    #[test]
    fn any_path_comes_back_and_no_cut_note_is_read() {
        let folder = tempfile::tempdir().unwrap();
        let location = FolderLocation::from_path(&folder.path().join(OsStr::from_bytes(b"a b\n\\012\xff"))).unwrap();
        let bytes = encode(&location);
        assert_eq!(decode(&bytes).unwrap().real, location.real);
        assert!((0..bytes.len()).all(|length| decode(&bytes[..length]).is_none()));
    }

    #[test]
    fn new_folder_displaces_the_oldest_folder_and_no_drive() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path();
        (0..NOTES_MAX).for_each(|number| fs::write(path.join(format!("{number}.folder")), "").unwrap());
        for name in ["7.folder", "7.drive"] {
            File::create(path.join(name)).unwrap().set_modified(UNIX_EPOCH).unwrap();
        }
        LocationFile::new(path, LocationKind::Folder, path).write(&FolderLocation::from_path(path).unwrap()).unwrap();
        assert!(!path.join("7.folder").exists());
        assert_eq!(fs::read_dir(path).unwrap().count(), NOTES_MAX + 1);
    }
}
