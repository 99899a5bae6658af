//! Reads a segment while its node may still write to it. The caller chooses the ranges, and may read them again.
//!
//! The node bypasses the page cache, so a map or an ordinary read may show old bytes, and pages left in the cache would
//! slow the node down. Hence O_DIRECT here, too, where the filesystem supports it. A sector that is being written may
//! read as old or new: callers trust only whole entries, and read again.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::file_reads;

/// Offset, length and address are multiples of this, which is enough for O_DIRECT on every disk.
const ALIGN_BYTES: usize = 4096;

/// The bytes of one segment, as far as they were read. Changes nothing on disk.
#[derive(Debug)]
pub struct SegmentTail {
    path: PathBuf,
    file: File,
    is_direct: bool,
    buffer: Vec<u8>, // never grows: its address stays
    begin: usize,    // of the segment in `buffer`, aligned
    length: usize,
}

impl SegmentTail {
    /// Opens a segment and reads nothing yet. Blocking.
    pub fn open(path: &Path) -> io::Result<SegmentTail> {
        let (file, is_direct) =
            match OpenOptions::new().read(true).custom_flags(libc::O_DIRECT | libc::O_NONBLOCK).open(path) {
                Ok(file) => (file, true),
                // The filesystem does not support O_DIRECT.
                Err(error) if error.raw_os_error() == Some(libc::EINVAL) => (file_reads::open(path)?, false),
                Err(error) => return Err(error),
            };
        let length = usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?;
        let buffer = vec![0; length.next_multiple_of(ALIGN_BYTES) + ALIGN_BYTES];
        let begin = buffer.as_ptr().align_offset(ALIGN_BYTES);
        Ok(SegmentTail { path: path.to_owned(), file, is_direct, buffer, begin, length })
    }

    /// The whole segment; zeros where nothing was read yet.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.buffer[self.begin..self.begin + self.length]
    }

    /// Reads this range, even if it was read before. Past the end there is nothing to read. Blocking.
    pub fn read(&mut self, offset: usize, length: usize) -> io::Result<()> {
        let start = offset.min(self.length) / ALIGN_BYTES * ALIGN_BYTES;
        let end = offset.saturating_add(length).min(self.length).next_multiple_of(ALIGN_BYTES);
        let mut at = start;
        while at < end {
            let target = &mut self.buffer[self.begin + at..self.begin + end];
            match self.file.read_at(target, at as u64) {
                // The end of a file whose length is not aligned, or that was cut off.
                Ok(0) => break,
                Ok(read) if !read.is_multiple_of(ALIGN_BYTES) => break,
                Ok(read) => at += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if self.is_direct && error.raw_os_error() == Some(libc::EINVAL) => {
                    self.file = file_reads::open(&self.path)?;
                    self.is_direct = false;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::fs;

    use super::SegmentTail;
    use crate::test_dir::test_dir;

    #[test]
    fn only_the_requested_ranges_are_read_and_they_are_current() {
        let folder = test_dir();
        let path = folder.path().join("segment");
        let mut expected: Vec<u8> = (0..20_000u32).map(|at| (at % 251) as u8 + 1).collect();
        fs::write(&path, &expected).unwrap();
        let mut tail = SegmentTail::open(&path).unwrap();
        assert_eq!(tail.bytes().len(), 20_000);
        assert!(tail.bytes().iter().all(|&byte| byte == 0));
        tail.read(5000, 10).unwrap();
        assert_eq!(tail.bytes()[4096..8192], expected[4096..8192]);
        assert!(tail.bytes()[8192..].iter().all(|&byte| byte == 0));
        expected[5000..5010].fill(0xee);
        fs::write(&path, &expected).unwrap();
        tail.read(0, usize::MAX).unwrap();
        assert!(tail.bytes() == expected, "an odd end is read, too");
        tail.read(30_000, 10).unwrap();
    }
}
