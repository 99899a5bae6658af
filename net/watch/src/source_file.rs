//! An open file as the source of an image. Reading fails if the file changes meanwhile.

use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use heliograph::ImageSource;
use proto::checksum::{CRC64_EMPTY, crc64, crc64_combine};
use proto::ids::Fingerprint;
use rustix::fs::{Advice, AtFlags, StatxFlags, fadvise, fstatfs, statx};

use crate::filesystem::FilesystemKind;
use crate::stamp::{FileStamp, FileVersion};

const READ_BYTES: usize = 256 << 10;

/// An open file. Reading its end fails if it has changed since it was opened, so the cluster never gets all of it then.
pub struct SourceFile {
    pub file: File,
    pub metadata: Metadata,
    pub filesystem: FilesystemKind,
    /// Whether it may have a writer that the kernel does not report.
    pub hides_writers: bool,
    /// When it was opened.
    pub at: Instant,
}

impl SourceFile {
    /// Opens a file. It follows no link, and does not wait for a pipe that has taken the place of the file.
    pub fn new(path: &Path) -> io::Result<SourceFile> {
        let file = OpenOptions::new().read(true).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK).open(path)?;
        SourceFile::from_file(file)
    }

    /// The same file as it is now, even if it has no name any more.
    pub fn reopen(&self) -> io::Result<SourceFile> {
        SourceFile::from_file(self.file.try_clone()?)
    }

    fn from_file(file: File) -> io::Result<SourceFile> {
        let filesystem = FilesystemKind::from_statfs(fstatfs(&file));
        if filesystem == FilesystemKind::Share {
            // Attributes and bytes are to come from the server. Not every filesystem takes these hints.
            let _ = statx(&file, "", AtFlags::EMPTY_PATH | AtFlags::STATX_FORCE_SYNC, StatxFlags::BASIC_STATS);
            let _ = fadvise(&file, 0, None, Advice::DontNeed);
        }
        let hides_writers = filesystem == FilesystemKind::Share;
        Ok(SourceFile { metadata: file.metadata()?, file, filesystem, hides_writers, at: Instant::now() })
    }

    pub fn stamp(&self) -> FileStamp {
        FileStamp::from_metadata(&self.metadata)
    }

    /// Whether the same stamp means the same bytes. A hidden writer may have a mapping, and writes to that need not
    /// change a time.
    pub fn is_stamp_proof(&self) -> bool {
        self.filesystem == FilesystemKind::Exact && !self.hides_writers
    }

    /// Whether it was written to since it was opened. A share may have more bytes than its cached length says.
    pub fn has_changed(&self) -> io::Result<bool> {
        let has_more =
            self.filesystem == FilesystemKind::Share && matches!(self.file.read_at(&mut [0], self.length()), Ok(1));
        Ok(has_more || FileStamp::from_metadata(&self.file.metadata()?) != self.stamp())
    }

    /// Reads the whole file, to compute its version.
    pub fn version(&self) -> io::Result<FileVersion> {
        let mut buffer = vec![0; READ_BYTES.min(self.length() as usize)];
        let mut checksum = CRC64_EMPTY;
        for offset in (0..self.length()).step_by(READ_BYTES) {
            let piece = &mut buffer[..READ_BYTES.min((self.length() - offset) as usize)];
            self.read_at(offset, piece)?;
            checksum = crc64_combine(checksum, crc64(piece), piece.len() as u64);
        }
        Ok(FileVersion { stamp: self.stamp(), checksum })
    }
}

impl ImageSource for SourceFile {
    fn length(&self) -> u64 {
        self.metadata.len()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)?;
        if offset + buffer.len() as u64 == self.length() && self.has_changed()? {
            return Err(changed());
        }
        Ok(())
    }
}

/// A file whose stamp does not vouch for its bytes. Reading its end fails unless they are those that the journal names.
///
/// It checks the client's first pass, which is in order. The client compares later passes with that one.
pub struct VerifiedFile {
    opened: SourceFile,
    expected: u64,
    /// The length and checksum of the bytes that were read so far.
    read: Mutex<Fingerprint>,
}

impl VerifiedFile {
    pub fn new(opened: SourceFile, version: FileVersion) -> VerifiedFile {
        VerifiedFile {
            opened,
            expected: version.checksum,
            read: Mutex::new(Fingerprint { length: 0, checksum: CRC64_EMPTY }),
        }
    }
}

impl ImageSource for VerifiedFile {
    fn length(&self) -> u64 {
        self.opened.length()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.opened.read_at(offset, buffer)?;
        let count = buffer.len() as u64;
        let mut read = self.read.lock().unwrap_or_else(PoisonError::into_inner);
        if offset == read.length && count > 0 {
            read.checksum = crc64_combine(read.checksum, crc64(buffer), count);
            read.length += count;
        }
        if offset + count == self.length() && read.checksum != self.expected { Err(changed()) } else { Ok(()) }
    }
}

fn changed() -> io::Error {
    io::Error::new(ErrorKind::UnexpectedEof, "the file has changed")
}
