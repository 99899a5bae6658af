//! Snapshot files. A snapshot holds only committed entries, so that of any node will do.
//!
//! ```text
//! header   0 "HELIOSNP"   8 version u16   16 index   24 term   32 cluster u128   508 CRC-32
//! piece    0 CRC-32 of bytes 4..32+n, begun with that of the header   4 n u32   8 number, from 0
//!          16 kind u8: 1 part, 2 end
//!          32 a flatbuffer of n bytes (`OldState::add_piece`); zeros up to a multiple of 512
//! ```

use std::cmp::Reverse;
use std::path::Path;

use super::directory::{self, Error, OldDirectory};
use super::fields::{SECTOR_BYTES, crc32_from, sector, u32_at, u64_at, u128_at};
use super::log::EntryId;
use super::state::OldState;

const PIECE_HEADER_BYTES: usize = 32;
const PAYLOAD_BYTES_MAX: usize = 2 << 20;
const KIND_END: u8 = 2;

/// The state in the newest whole snapshot, and its last entry. Without one, the state before the first entry.
pub fn newest(directories: &[OldDirectory], warnings: &mut Vec<String>) -> Result<(EntryId, OldState), Error> {
    let mut files: Vec<_> = directories.iter().flat_map(|directory| &directory.snapshots).collect();
    files.sort_by_key(|(index, _)| Reverse(*index));
    for (_, path) in files {
        match read(path, directories[0].cluster)? {
            Some(found) => return Ok(found),
            None => warnings.push(format!("{}: is damaged, and not used", path.display())),
        }
    }
    Ok((EntryId::default(), OldState::default()))
}

fn read(path: &Path, cluster: u128) -> Result<Option<(EntryId, OldState)>, Error> {
    let Some(file) = directory::open(path)? else { return Ok(None) };
    let mut failure = None;
    let found = parse(cluster, |offset, length| {
        let mut bytes = vec![0; length];
        let is_read = directory::read_at(&file, path, offset, &mut bytes).map_err(|error| failure = Some(error));
        is_read.ok()?.then_some(bytes)
    });
    failure.map_or(Ok(found), Err)
}

fn parse(cluster: u128, mut read: impl FnMut(u64, usize) -> Option<Vec<u8>>) -> Option<(EntryId, OldState)> {
    let header = read(0, SECTOR_BYTES)?;
    let header = sector(&header, b"HELIOSNP").filter(|header| u128_at(header, 32) == Some(cluster))?;
    let last = EntryId { index: u64_at(header, 16)?, term: u64_at(header, 24)? };
    let seed = u32_at(header, SECTOR_BYTES - 4)?;
    let mut state = OldState::from_index(last.index);
    let mut offset = SECTOR_BYTES as u64;
    let mut number = 0;
    loop {
        let length = Some(u32_at(&read(offset, 8)?, 4)? as usize).filter(|length| *length <= PAYLOAD_BYTES_MAX)?;
        let piece = read(offset, PIECE_HEADER_BYTES + length)?;
        if u32_at(&piece, 0)? != crc32_from(seed, &piece[4..]) || u64_at(&piece, 8)? != number {
            return None;
        }
        if piece[16] == KIND_END {
            return Some((last, state));
        }
        state.add_piece(&piece[PIECE_HEADER_BYTES..])?;
        offset += piece.len().next_multiple_of(SECTOR_BYTES) as u64;
        number += 1;
    }
}
