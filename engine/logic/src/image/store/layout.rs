//! The layout of a chunk file. `slot` has the format of its slots.
//!
//! ```text
//! 0        file header, one block (its first sector used)
//! 4096     slot table: one 128-byte slot for each block of the data region;
//!          or a list of the slots in use, without gaps
//! 2 MiB+4K data region: extents of whole 4096-byte blocks; an extent begins with the chunk's header sector: its slot
//! ```
//! The slot of an extent is the one of its first block. A slot may be stale: it is younger ones that count, told by
//! their birth number.

pub use proto::limits::SLOT_BYTES;
use proto::limits::{BLOCK_BYTES, CHUNK_BYTES_MAX};

use crate::io::events::{DriveId, FileId};

/// Blocks of the data region of one chunk file.
pub const FILE_BLOCKS: u32 = 16_384;
/// Blocks of the largest chunk, with its header.
pub(crate) const CHUNK_BLOCKS: u32 = (CHUNK_BYTES_MAX / BLOCK_BYTES) as u32 + 1;
/// Where the slot table begins.
pub const TABLE_OFFSET: u64 = BLOCK_BYTES as u64;
/// Length of the slot table.
pub const TABLE_BYTES: usize = FILE_BLOCKS as usize * SLOT_BYTES;
/// Where the data region begins.
pub const DATA_OFFSET: u64 = TABLE_OFFSET + TABLE_BYTES as u64;
/// Length of a chunk file.
pub const FILE_BYTES: u64 = DATA_OFFSET + FILE_BLOCKS as u64 * BLOCK_BYTES as u64;
/// File ids of one drive. The first four of the 16 digits in a file's name are the number of its drive.
const DRIVE_FILES: u64 = 1_000_000_000_000;
const DRIVES: u64 = 10_000;

const _: () = assert!(TABLE_BYTES.is_multiple_of(BLOCK_BYTES) && DATA_OFFSET.is_multiple_of(BLOCK_BYTES as u64));

/// The drive on which a chunk file lies.
pub fn drive_of(file: FileId) -> DriveId {
    DriveId(file.0 / DRIVE_FILES)
}

/// A number for a file that is close to those of the files that other drives made at that time, so that it packs well.
pub(crate) fn number_of_file(file: FileId) -> u64 {
    file.0 % DRIVE_FILES * DRIVES + drive_of(file).0
}

/// The inverse of `number_of_file`.
pub(crate) fn file_of_number(number: u64) -> FileId {
    FileId(number % DRIVES * DRIVE_FILES + number / DRIVES)
}

/// The id of the first chunk file on a drive.
pub fn first_file(drive: DriveId) -> FileId {
    FileId(drive.0 * DRIVE_FILES + 1)
}

/// Bytes of the chunk at `offset` of an image of `length` bytes.
pub(crate) fn chunk_length(length: u64, offset: u64) -> u64 {
    length.saturating_sub(offset).min(CHUNK_BYTES_MAX as u64)
}
