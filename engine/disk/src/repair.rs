//! Repairs that a start makes by itself before it uses the data directory. They hide nothing: the repaired files still
//! show what was lost.
//!
//! Both a start and an inspector judge the files as they will be after the repairs. Only a start that is not refused
//! carries them out.

use std::fmt;
use std::fs::File;
use std::io;
use std::path::PathBuf;

/// One file to repair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileRepair {
    /// The last log segment was prepared and never used, and is damaged: it would block the next one.
    UnusedSegment {
        /// The segment.
        path: PathBuf,
    },
    /// A log segment was cut off. The entries that are left stay; recovery judges what is missing.
    SegmentLength {
        /// The segment.
        path: PathBuf,
        /// Its length.
        found: u64,
        /// The length that its header states.
        stated: u32,
    },
    /// The ring of round identifiers has another length. What is left of it stays; recovery judges what is missing.
    RoundsLength {
        /// The ring.
        path: PathBuf,
        /// Its length.
        found: u64,
    },
    /// A chunk file was cut off. Its slots and chunks that are left have checksums of their own.
    ChunkFileLength {
        /// The file.
        path: PathBuf,
        /// Its length.
        found: u64,
    },
    /// The header of a chunk file is damaged. Its only use is to detect a misplaced file. Checksums of their own bind
    /// the slots to their file, and every chunk to its image.
    ChunkFileHeader {
        /// The file.
        path: PathBuf,
    },
}

impl fmt::Display for FileRepair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FileRepair::UnusedSegment { path } => {
                write!(f, "{}: a log segment that was never used is damaged: it is removed", path.display())
            }
            FileRepair::SegmentLength { path, found, .. } => {
                write!(f, "{}: the log segment was cut off at {found} bytes: its length is repaired", path.display())
            }
            FileRepair::RoundsLength { path, found: 0 } => {
                write!(f, "{}: the ring of round identifiers is empty: it is made again", path.display())
            }
            FileRepair::RoundsLength { path, found } => {
                write!(f, "{}: the ring of round identifiers has {found} bytes: its length is repaired", path.display())
            }
            FileRepair::ChunkFileLength { path, found } => write!(
                f,
                "{}: the chunk file was cut off at {found} bytes: its length is repaired; missing bytes of images \
                 are fetched from other nodes",
                path.display()
            ),
            FileRepair::ChunkFileHeader { path } => write!(
                f,
                "{}: the header of the chunk file is damaged: it is written anew; the images in it are not affected",
                path.display()
            ),
        }
    }
}

/// Lengthens a file with `grow`, or restores its old length if that fails: a file that grew only partly would use up
/// the last disk space.
pub fn lengthen(file: &mut File, grow: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    let found = file.metadata()?.len();
    let result = grow(file);
    if result.is_err() {
        file.set_len(found)?;
    }
    result
}
