//! Reads files of a failing drive: an error costs only the blocks that it concerns.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use proto::limits::BLOCK_BYTES;

/// Bytes that are read at once.
pub const PIECE_BYTES: usize = 1 << 20;

/// Opens a regular file for reading. Never waits for the other end of a pipe.
pub fn open(path: &Path) -> io::Result<File> {
    let file = File::options().read(true).custom_flags(libc::O_NONBLOCK).open(path)?;
    if file.metadata()?.is_file() { Ok(file) } else { Err(io::Error::other("this is not a file")) }
}

/// Fills `buffer`, with zeros where the file has ended or cannot be read. Returns the last error.
pub fn fill(file: &impl FileExt, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
    if file.read_exact_at(buffer, offset).is_ok() {
        return Ok(());
    }
    buffer.fill(0);
    let mut outcome = Ok(());
    for (block, offset) in buffer.chunks_mut(BLOCK_BYTES).zip((offset..).step_by(BLOCK_BYTES)) {
        match file.read_exact_at(block, offset) {
            Ok(()) => {}
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => break,
            Err(error) => outcome = Err(error),
        }
    }
    outcome
}

/// As much of a file as can be read, up to `bytes_max`. Warns of errors.
pub fn read(path: &Path, bytes_max: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    let outcome = open(path).and_then(|file| {
        let length = file.metadata()?.len().min(bytes_max) as usize;
        bytes.try_reserve_exact(length)?;
        bytes.resize(length, 0);
        let mut outcome = Ok(());
        for (piece, offset) in bytes.chunks_mut(PIECE_BYTES).zip((0..).step_by(PIECE_BYTES)) {
            outcome = outcome.and(fill(&file, offset, piece));
        }
        outcome
    });
    or_warn(path, outcome);
    bytes
}

/// The entries of a folder whose names are a number between `prefix` and `suffix`, ascending. Warns of errors.
pub fn numbered(folder: &Path, prefix: &str, suffix: &str) -> Vec<(u64, PathBuf)> {
    let entries = or_warn(folder, fs::read_dir(folder)).into_iter().flatten();
    let number_of = |path: &Path| path.file_name()?.to_str()?.strip_prefix(prefix)?.strip_suffix(suffix)?.parse().ok();
    let paths = entries.map_while(|entry| or_warn(folder, entry)).map(|entry| entry.path());
    let mut found: Vec<_> = paths.filter_map(|path| Some((number_of(&path)?, path))).collect();
    found.sort();
    found
}

/// Turns an error into a warning. Any part of a directory may be missing, so `NotFound` gets none.
pub fn or_warn<T>(path: &Path, outcome: io::Result<T>) -> Option<T> {
    if let Some(error) = outcome.as_ref().err().filter(|error| error.kind() != ErrorKind::NotFound) {
        warn!("warning: {}: cannot be read completely: {error}; if that can be cured, run again", path.display());
    }
    outcome.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 3 blocks and 100 bytes of sevens. The second block cannot be read.
    struct Failing;

    impl FileExt for Failing {
        fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
            if offset < 8192 && offset + buffer.len() as u64 > 4096 {
                return Err(io::Error::from_raw_os_error(libc::EIO));
            }
            let count = buffer.len().min(12_388_usize.saturating_sub(offset as usize));
            buffer[..count].fill(7);
            Ok(count)
        }

        fn write_at(&self, _: &[u8], _: u64) -> io::Result<usize> {
            Err(ErrorKind::ReadOnlyFilesystem.into())
        }
    }

    #[test]
    fn read_error_costs_one_block() {
        let mut buffer = vec![1; 20_000];
        assert!(fill(&Failing, 0, &mut buffer).is_err());
        assert_eq!(buffer, [vec![7; 4096], vec![0; 4096], vec![7; 4196], vec![0; 7612]].concat());
    }
}
