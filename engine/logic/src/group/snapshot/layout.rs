//! The format of a snapshot file and of a page file. The only parser of it.
//!
//! ```text
//! file     0    header, one sector
//!          512  pieces, each beginning at a multiple of 512; the last one is the end
//!
//! header   0    8   magic "HELIOSNP"
//!          8    2   version
//!          10   6   zero
//!          16   8   index of the last record that it covers
//!          24   8   term of that record
//!          32   16  cluster
//!          48   460 zero
//!          508  4   CRC-32 of bytes 0..508
//!
//! piece    0    4   CRC-32 of bytes 4..32+n, begun with the CRC of the header
//!          4    4   bytes of the payload, n
//!          8    8   number of the piece; the first is 0
//!          16   1   kind: 1 part of the state, 2 end
//!          17   15  zero
//!          32   n   payload: a flatbuffer (`proto::codec::encode_piece`); nothing at the end
//!          ...      zeros up to a multiple of 512
//! ```
//! All integers are little-endian. A piece of another snapshot, or from another position, is never accepted. The end
//! proves that nothing is missing: a file gets its name only when it is complete, but may be cut short later.
//!
//! A page file has the magic "HELIOPAG", its part in the place of the term, and a page as each payload.

use proto::ids::{ClusterId, LogIndex, Term};
use proto::limits::{
    DETAILS_BYTES_MAX, FILE_NAME_BYTES_MAX, HOLDERS_MAX, NAME_BYTES_MAX, RAFT_MESSAGE_BYTES_MAX, RECEIVERS_MAX,
    SECTOR_BYTES,
};
use proto::snapshot::PIECE_ITEMS_MAX;

use crate::group::log::SnapshotId;
use crate::io::events::PageFile;
use crate::io::limits::POSITION_MAX;

/// Size of the header. Pieces begin after it.
pub const HEADER_BYTES: usize = SECTOR_BYTES;
/// Largest payload of one piece.
pub const PAYLOAD_BYTES_MAX: usize = 4 << 20;
/// Bytes of an image with the most receivers and holders and the longest description.
const ITEM_BYTES_MAX: usize =
    RECEIVERS_MAX * 8 + HOLDERS_MAX * 16 + NAME_BYTES_MAX + FILE_NAME_BYTES_MAX + DETAILS_BYTES_MAX + 256;
const _: () = assert!(PIECE_ITEMS_MAX * ITEM_BYTES_MAX < PAYLOAD_BYTES_MAX);
const _: () = assert!(RAFT_MESSAGE_BYTES_MAX < PAYLOAD_BYTES_MAX, "a piece with the most members");

const MAGIC: &[u8; 8] = b"HELIOSNP";
const MAGIC_OF_PAGES: &[u8; 8] = b"HELIOPAG";
const VERSION: u16 = 2;
const CRC_AT: usize = SECTOR_BYTES - 4;
pub(super) const PIECE_HEADER_BYTES: usize = 32;
const KIND_PART: u8 = 1;
const KIND_END: u8 = 2;

/// The first sector.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SnapshotHeader {
    /// Its position in the log.
    pub id: SnapshotId,
    /// The cluster whose state it is.
    pub cluster: ClusterId,
}

/// Why bytes are not a snapshot, or not a part of one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SnapshotFormatError {
    /// The file is not a snapshot.
    #[error("this is not a snapshot")]
    Magic,
    /// The file has another format version.
    #[error("format version {found}, this program supports {VERSION}")]
    Version {
        /// Version in the header.
        found: u16,
    },
    /// The header is damaged.
    #[error("checksum of the header is {found:08x}, expected {expected:08x}")]
    Header {
        /// Computed.
        expected: u32,
        /// In the header.
        found: u32,
    },
    /// The checksum is right, but a value is impossible.
    #[error("piece {number} has an impossible value")]
    Value {
        /// Number of the piece; also 0 for the header.
        number: u64,
    },
    /// A piece is damaged, or belongs to another position.
    #[error("checksum of piece {number} is {found:08x}, expected {expected:08x}")]
    Piece {
        /// The piece's number.
        number: u64,
        /// Computed.
        expected: u32,
        /// In the piece.
        found: u32,
    },
}

/// A piece that was read from a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FoundPiece<'a> {
    /// A flatbuffer; `None` if this is the end.
    pub payload: Option<&'a [u8]>,
    /// Distance to the next piece.
    pub bytes: usize,
}

impl SnapshotHeader {
    /// The header as written to disk.
    pub fn encode(&self) -> [u8; HEADER_BYTES] {
        header_of(MAGIC, self.id.index, self.id.term.0, self.cluster)
    }

    /// Reads the header of the file `bytes`.
    pub fn decode(bytes: &[u8]) -> Result<SnapshotHeader, SnapshotFormatError> {
        let sector = bytes.first_chunk::<HEADER_BYTES>().ok_or(SnapshotFormatError::Magic)?;
        if &sector[0..8] != MAGIC {
            return Err(SnapshotFormatError::Magic);
        }
        let expected = crc32fast::hash(&sector[..CRC_AT]);
        let found = u32_at(sector, CRC_AT);
        if expected != found {
            return Err(SnapshotFormatError::Header { expected, found });
        }
        let version = u16::from_le_bytes([sector[8], sector[9]]);
        if version != VERSION {
            return Err(SnapshotFormatError::Version { found: version });
        }
        let index = u64_at(sector, 16);
        let term = u64_at(sector, 24);
        let cluster = ClusterId(u128::from_le_bytes(sector[32..48].try_into().expect("sixteen bytes were asked for")));
        let is_sane = index > 0 && index <= POSITION_MAX && term > 0 && term <= POSITION_MAX;
        let id = SnapshotId { index: LogIndex(index), term: Term(term) };
        if is_sane { Ok(SnapshotHeader { id, cluster }) } else { Err(SnapshotFormatError::Value { number: 0 }) }
    }

    /// The initial value of every checksum of this file's pieces.
    pub fn seed(&self) -> u32 {
        seed_of(&self.encode())
    }
}

/// The first sector of both copies of a page file.
pub fn header_of_pages(file: PageFile, cluster: ClusterId) -> [u8; HEADER_BYTES] {
    header_of(MAGIC_OF_PAGES, file.index, file.part.into(), cluster)
}

fn header_of(magic: &[u8; 8], index: LogIndex, number: u64, cluster: ClusterId) -> [u8; HEADER_BYTES] {
    let mut sector = [0; HEADER_BYTES];
    sector[0..8].copy_from_slice(magic);
    sector[8..10].copy_from_slice(&VERSION.to_le_bytes());
    sector[16..24].copy_from_slice(&index.0.to_le_bytes());
    sector[24..32].copy_from_slice(&number.to_le_bytes());
    sector[32..48].copy_from_slice(&cluster.0.to_le_bytes());
    let crc = crc32fast::hash(&sector[..CRC_AT]);
    sector[CRC_AT..].copy_from_slice(&crc.to_le_bytes());
    sector
}

/// See `SnapshotHeader::seed`.
pub fn seed_of(header: &[u8; HEADER_BYTES]) -> u32 {
    u32_at(header, CRC_AT)
}

/// The size in the file of a piece with `payload` bytes.
pub(super) fn piece_bytes(payload: usize) -> usize {
    (PIECE_HEADER_BYTES + payload).next_multiple_of(SECTOR_BYTES)
}

/// Appends a piece to `target`, padded to whole sectors. Without a payload it is the end.
pub fn put_piece(seed: u32, number: u64, payload: Option<&[u8]>, target: &mut Vec<u8>) {
    let (kind, payload) = payload.map_or((KIND_END, &[][..]), |payload| (KIND_PART, payload));
    assert!(payload.len() <= PAYLOAD_BYTES_MAX, "a piece of {} bytes", payload.len());
    let begin = target.len();
    let mut fields = [0; PIECE_HEADER_BYTES];
    fields[4..8].copy_from_slice(&(payload.len() as u32).to_le_bytes());
    fields[8..16].copy_from_slice(&number.to_le_bytes());
    fields[16] = kind;
    let crc = checksum(seed, &fields, payload);
    fields[0..4].copy_from_slice(&crc.to_le_bytes());
    target.extend_from_slice(&fields);
    target.extend_from_slice(payload);
    target.resize(begin + (target.len() - begin).next_multiple_of(SECTOR_BYTES), 0);
}

/// Reads the piece `number` at the start of `bytes`; `None` if more bytes are needed.
pub fn piece_at(seed: u32, number: u64, bytes: &[u8]) -> Result<Option<FoundPiece<'_>>, SnapshotFormatError> {
    let Some(fields) = bytes.first_chunk::<PIECE_HEADER_BYTES>() else { return Ok(None) };
    let length = u32_at(fields, 4) as usize;
    if length > PAYLOAD_BYTES_MAX {
        return Err(SnapshotFormatError::Value { number });
    }
    let whole = piece_bytes(length);
    let Some(piece) = bytes.get(..whole) else { return Ok(None) };
    let payload = &piece[PIECE_HEADER_BYTES..PIECE_HEADER_BYTES + length];
    let expected = checksum(seed, fields, payload);
    let found = u32_at(fields, 0);
    if expected != found {
        return Err(SnapshotFormatError::Piece { number, expected, found });
    }
    let payload = match fields[16] {
        KIND_PART => Some(payload),
        KIND_END if length == 0 => None,
        _ => return Err(SnapshotFormatError::Value { number }),
    };
    if u64_at(fields, 8) != number {
        return Err(SnapshotFormatError::Value { number });
    }
    Ok(Some(FoundPiece { payload, bytes: whole }))
}

fn checksum(seed: u32, fields: &[u8; PIECE_HEADER_BYTES], payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(seed);
    hasher.update(&fields[4..]);
    hasher.update(payload);
    hasher.finalize()
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes were asked for"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes were asked for"))
}
