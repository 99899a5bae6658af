//! What tells one file from the next under the same name, and reading a file that must not change.

use std::ffi::OsStr;
use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

use client::ImageSource;
use proto::checksum::{CRC64_EMPTY, crc64, crc64_combine};

const READ_BYTES: usize = 256 << 10;

/// A path below the watched folder.
pub type Name = Arc<OsStr>;

/// While it stays the same, so does the file. The reverse does not hold: `chmod` changes `mark`, and so may mounting again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    pub bytes: u64,
    pub modified_ns: i64,
    /// Stands for the inode and the time of its last change.
    pub mark: u64,
}

impl Stamp {
    pub fn of(metadata: &Metadata) -> Stamp {
        let changed_ns = metadata.ctime().wrapping_mul(1_000_000_000).wrapping_add(metadata.ctime_nsec());
        Stamp {
            bytes: metadata.len(),
            modified_ns: metadata.mtime().saturating_mul(1_000_000_000).saturating_add(metadata.mtime_nsec()),
            mark: metadata.ino().wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ changed_ns.cast_unsigned(),
        }
    }
}

/// A file as it was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version {
    pub stamp: Stamp,
    pub checksum: u64,
}

impl Version {
    /// Whether both are the same image: they have the same time and bytes.
    pub fn is(&self, other: &Version) -> bool {
        let parts = |version: &Version| (version.stamp.bytes, version.stamp.modified_ns, version.checksum);
        parts(self) == parts(other)
    }
}

/// An open file. Reading its end fails if it has changed since it was opened, so the cluster never gets all of it then.
pub struct Opened {
    pub file: File,
    pub metadata: Metadata,
}

impl Opened {
    /// Follows no link, and does not wait for a pipe that has taken the place of the file.
    pub fn new(path: &Path) -> io::Result<Opened> {
        let file = OpenOptions::new().read(true).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK).open(path)?;
        Ok(Opened { metadata: file.metadata()?, file })
    }

    pub fn stamp(&self) -> Stamp {
        Stamp::of(&self.metadata)
    }

    /// Reads all of it.
    pub fn version(&self) -> io::Result<Version> {
        let (mut buffer, mut checksum) = (vec![0; READ_BYTES.min(self.length() as usize)], CRC64_EMPTY);
        for offset in (0..self.length()).step_by(READ_BYTES) {
            let piece = &mut buffer[..READ_BYTES.min((self.length() - offset) as usize)];
            self.read_at(offset, piece)?;
            checksum = crc64_combine(checksum, crc64(piece), piece.len() as u64);
        }
        Ok(Version { stamp: self.stamp(), checksum })
    }
}

impl ImageSource for Opened {
    fn length(&self) -> u64 {
        self.metadata.len()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)?;
        if offset + buffer.len() as u64 == self.length() && Stamp::of(&self.file.metadata()?) != self.stamp() {
            return Err(io::Error::new(ErrorKind::UnexpectedEof, "the file has changed"));
        }
        Ok(())
    }
}
