//! Keeps two watchers that remove files from sending the same one, whatever their users, journals and patterns are.
//!
//! A claim is a read lock on one byte of a directory, which nobody else holds. That needs no file, ends with the
//! process, and does not meet the `flock` of a receiver. Claims that last are on `/`, since an open directory keeps its
//! drive from being unmounted.

// Overlayfs gives a directory other numbers when it copies it up. That changes its claims, so two watchers that overlap
// may both send a file that waits for its removal.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use nix::fcntl::{FcntlArg, fcntl};
use proto::checksum::crc64;

/// The most lasting claims. The kernel goes through all locks of a directory for each new one.
const LASTING_MAX: usize = 4096;

/// The claims of one watcher.
pub struct FileClaims(Arc<File>);

/// An advisory lock that reserves a file for this watcher. Dropping it releases the lock.
#[derive(Debug)]
pub struct FileClaim {
    directory: Arc<File>,
    byte: i64,
}

impl FileClaims {
    /// `journal` stands in if `/` cannot be read. Then only the claims of `FileClaim::in_folder` are seen by others.
    pub fn open(journal: &Path) -> io::Result<FileClaims> {
        Ok(FileClaims(Arc::new(File::open("/").or_else(|_| File::open(journal))?)))
    }

    /// Whether more are held than may last. Further files are claimed only while they are in flight.
    pub fn are_too_many(&self) -> bool {
        Arc::strong_count(&self.0) > LASTING_MAX
    }

    /// Claims the name `what` in a folder, unless another watcher has.
    pub fn take(&self, folder: &Path, what: &[u8]) -> io::Result<Option<FileClaim>> {
        let metadata = folder.metadata()?;
        // A claim may outlast its folder, whose numbers then go to another one.
        let created = format!("{:?}", metadata.created().ok());
        let key = [&metadata.dev().to_le_bytes(), &metadata.ino().to_le_bytes(), created.as_bytes(), what].concat();
        Ok(FileClaim::take(self.0.clone(), &key))
    }
}

impl FileClaim {
    /// Claims a file in flight by a lock on its own folder. A watcher in another container sees that too, although it
    /// has another `/`.
    pub fn in_folder(folder: &Path, what: &[u8]) -> io::Result<Option<FileClaim>> {
        Ok(FileClaim::take(Arc::new(File::open(folder)?), what))
    }

    /// Of two that try at once, both may fail. Where locks do not work both succeed, which costs a duplicate at worst.
    fn take(directory: Arc<File>, key: &[u8]) -> Option<FileClaim> {
        let claim = FileClaim { directory, byte: (crc64(key) >> 2).cast_signed() };
        let mut other = claim.lock(libc::F_WRLCK);
        let asked = fcntl(&claim.directory, FcntlArg::F_OFD_SETLK(&claim.lock(libc::F_RDLCK)))
            .and_then(|_| fcntl(&claim.directory, FcntlArg::F_OFD_GETLK(&mut other)));
        (asked.is_err() || i32::from(other.l_type) == libc::F_UNLCK).then_some(claim)
    }

    fn lock(&self, kind: i32) -> libc::flock {
        libc::flock { l_type: kind as i16, l_whence: libc::SEEK_SET as i16, l_start: self.byte, l_len: 1, l_pid: 0 }
    }
}

impl Drop for FileClaim {
    fn drop(&mut self) {
        // Fails only where locking did.
        let _ = fcntl(&self.directory, FcntlArg::F_OFD_SETLK(&self.lock(libc::F_UNLCK)));
    }
}
