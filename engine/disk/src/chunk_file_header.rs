//! The first sector of a chunk file. It names node, core and file, so that a misplaced file is never read as data, and
//! says whether the slot table is complete.
//!
//! ```text
//! 0  magic "HELIOCHK"    8 version u32    12 core u16    14 open u8    16 file id u64    24 node id u64
//! 32 signature u64       40 slots u32     44 their CRC-32              48 zero           508 CRC-32 of bytes 0..508
//! ```
//! All little-endian. A closed file with a list has version 3. Any other has version 2, and zeros from 40 on.

use logic::io::events::FileId;
use proto::ids::{CoreId, NodeId};
use proto::limits::SECTOR_BYTES;

const MAGIC: &[u8; 8] = b"HELIOCHK";
const VERSION: u32 = 2;
const VERSION_WITH_LIST: u32 = 3;
const CRC_AT: usize = SECTOR_BYTES - 4;

/// Where a chunk file belongs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChunkFileHeader {
    /// The node.
    pub node: NodeId,
    /// The core.
    pub core: CoreId,
    /// The file's id.
    pub file: FileId,
    /// A random number that ties the slots to this file.
    pub signature: u64,
    /// Whether the file takes new chunks. If so, only the slot in front of each chunk records it: the table is complete
    /// only once the file is closed.
    pub is_open: bool,
    /// If a compact list replaces the slot table: the number of its slots, and their checksum.
    pub list: Option<(u32, u32)>,
}

/// Why a sector is not a valid header.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChunkHeaderError {
    /// Its magic or checksum is wrong.
    Damaged,
    /// It is intact but has an unknown version.
    Version {
        /// The version.
        found: u32,
    },
}

impl ChunkFileHeader {
    /// Encodes the header as a sector.
    #[must_use]
    pub fn encode(&self) -> Box<[u8; SECTOR_BYTES]> {
        let mut sector = Box::new([0; SECTOR_BYTES]);
        sector[..8].copy_from_slice(MAGIC);
        sector[8..12].copy_from_slice(&VERSION.to_le_bytes());
        sector[12..14].copy_from_slice(&self.core.0.to_le_bytes());
        sector[14] = u8::from(self.is_open);
        sector[16..24].copy_from_slice(&self.file.0.to_le_bytes());
        sector[24..32].copy_from_slice(&self.node.0.to_le_bytes());
        sector[32..40].copy_from_slice(&self.signature.to_le_bytes());
        if let Some((count, checksum)) = self.list {
            sector[8..12].copy_from_slice(&VERSION_WITH_LIST.to_le_bytes());
            sector[40..44].copy_from_slice(&count.to_le_bytes());
            sector[44..48].copy_from_slice(&checksum.to_le_bytes());
        }
        let crc = crc32fast::hash(&sector[..CRC_AT]);
        sector[CRC_AT..].copy_from_slice(&crc.to_le_bytes());
        sector
    }

    /// Decodes a sector.
    pub fn decode(sector: &[u8; SECTOR_BYTES]) -> Result<ChunkFileHeader, ChunkHeaderError> {
        let word = |at: usize| u32::from_le_bytes(sector[at..at + 4].try_into().expect("four bytes"));
        let crc = word(CRC_AT);
        let version = word(8);
        if &sector[..8] != MAGIC || crc != crc32fast::hash(&sector[..CRC_AT]) {
            return Err(ChunkHeaderError::Damaged);
        }
        if version != VERSION && version != VERSION_WITH_LIST {
            return Err(ChunkHeaderError::Version { found: version });
        }
        Ok(ChunkFileHeader {
            core: CoreId(u16::from_le_bytes(sector[12..14].try_into().expect("two bytes"))),
            file: FileId(u64::from_le_bytes(sector[16..24].try_into().expect("eight bytes"))),
            node: NodeId(u64::from_le_bytes(sector[24..32].try_into().expect("eight bytes"))),
            signature: u64::from_le_bytes(sector[32..40].try_into().expect("eight bytes")),
            is_open: sector[14] != 0,
            list: if version == VERSION_WITH_LIST { Some((word(40), word(44))) } else { None },
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_header_is_read_back_and_any_flipped_bit_is_noticed() {
        let header = ChunkFileHeader {
            node: NodeId(3),
            core: CoreId(1),
            file: FileId(42),
            signature: 9,
            is_open: false,
            list: Some((7, 8)),
        };
        let sector = header.encode();
        assert_eq!(ChunkFileHeader::decode(&sector), Ok(header));
        for bit in 0..SECTOR_BYTES * 8 {
            let mut bad = sector.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(ChunkFileHeader::decode(&bad), Err(ChunkHeaderError::Damaged), "bit {bit}");
        }
        assert_eq!(ChunkFileHeader::decode(&[0; SECTOR_BYTES]), Err(ChunkHeaderError::Damaged));
    }

    #[test]
    fn an_intact_header_of_another_version_is_not_damaged() {
        let mut sector = ChunkFileHeader {
            node: NodeId(3),
            core: CoreId(1),
            file: FileId(42),
            signature: 9,
            is_open: true,
            list: None,
        }
        .encode();
        sector[8] = 1;
        let crc = crc32fast::hash(&sector[..CRC_AT]);
        sector[CRC_AT..].copy_from_slice(&crc.to_le_bytes());
        assert_eq!(ChunkFileHeader::decode(&sector), Err(ChunkHeaderError::Version { found: 1 }));
    }
}
