//! A slot says that an extent is in use, by which chunk, and what its bytes are. It lies in front of the chunk, in its
//! header sector, and once the file is closed in its table, too.
//!
//! ```text
//! 0  magic "SLT2"   4 slot crc32      8 session          16 sequence
//! 24 image length   32 image crc64    40 chunk number    44 payload length
//! 48 block          52 blocks         56 crc32           60 file (low 32)
//! 64 crc64          72 birth          80 signature       88.. zero
//! ```
//! All little-endian; the CRC is over all bytes from 8 on. `birth` grows with every slot a store writes, so of two
//! slots whose extents overlap the younger one tells the truth; it is never above `POSITION_MAX`. File and block bind a
//! slot to its place. The signature is a secret of its file: bytes of an image that look like a slot do not have it.

use proto::checksum::crc32;
use proto::ids::{Fingerprint, ImageId, ObjectId, Sequence, SessionId};
use proto::limits::{BLOCK_BYTES, CHUNK_BYTES_MAX, CHUNK_HEADER_BYTES};

use crate::image::store::layout::{FILE_BLOCKS, SLOT_BYTES, TABLE_BYTES, chunk_length};
use crate::io::events::{Extent, FileId};
use crate::io::limits::POSITION_MAX;

const MAGIC: [u8; 4] = *b"SLT2";

/// A *slot*: the header on disk that says which chunk an extent holds, with its length and checksums.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slot {
    /// The object that the chunk belongs to.
    pub object: ObjectId,
    /// The chunk's number in the image, from 0.
    pub chunk: u32,
    /// Payload bytes.
    pub length: u32,
    /// CRC-32 of the payload.
    pub crc32: u32,
    /// CRC-64 of the payload.
    pub crc64: u64,
    /// The blocks that the chunk occupies.
    pub extent: Extent,
    /// Larger than that of any slot the store wrote before.
    pub birth: u64,
}

/// Blocks that a chunk of `length` payload bytes takes, header included.
pub fn blocks_for(length: u32) -> u32 {
    (CHUNK_HEADER_BYTES as u32 + length).div_ceil(BLOCK_BYTES as u32)
}

impl Slot {
    /// The slot's bytes.
    pub fn encode(&self, signature: u64) -> [u8; SLOT_BYTES] {
        let mut bytes = [0u8; SLOT_BYTES];
        let ObjectId { image, fingerprint } = self.object;
        bytes[..4].copy_from_slice(&MAGIC);
        bytes[8..16].copy_from_slice(&image.session.0.to_le_bytes());
        bytes[16..24].copy_from_slice(&image.sequence.0.to_le_bytes());
        bytes[24..32].copy_from_slice(&fingerprint.length.to_le_bytes());
        bytes[32..40].copy_from_slice(&fingerprint.checksum.to_le_bytes());
        bytes[40..44].copy_from_slice(&self.chunk.to_le_bytes());
        bytes[44..48].copy_from_slice(&self.length.to_le_bytes());
        bytes[48..52].copy_from_slice(&self.extent.block.to_le_bytes());
        bytes[52..56].copy_from_slice(&self.extent.blocks.to_le_bytes());
        bytes[56..60].copy_from_slice(&self.crc32.to_le_bytes());
        bytes[60..64].copy_from_slice(&(self.extent.file.0 as u32).to_le_bytes());
        bytes[64..72].copy_from_slice(&self.crc64.to_le_bytes());
        bytes[72..80].copy_from_slice(&self.birth.to_le_bytes());
        bytes[80..88].copy_from_slice(&signature.to_le_bytes());
        let crc = crc32(&bytes[8..]);
        bytes[4..8].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Reads the slot at `block` of `file`; `None` for an empty, foreign or damaged one.
    pub fn decode(bytes: &[u8], file: FileId, block: u32, signature: u64) -> Option<Slot> {
        if signature_at(bytes, file, block) != Some(signature) {
            return None;
        }
        let bytes: &[u8; SLOT_BYTES] = bytes.try_into().ok()?;
        let field = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
        let short = |at: usize| u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"));
        let slot = Slot {
            object: ObjectId {
                image: ImageId { session: SessionId(field(8)), sequence: Sequence(field(16)) },
                fingerprint: Fingerprint { length: field(24), checksum: field(32) },
            },
            chunk: short(40),
            length: short(44),
            crc32: short(56),
            crc64: field(64),
            extent: Extent { file, block, blocks: short(52) },
            birth: field(72),
        };
        let offset = u64::from(slot.chunk) * CHUNK_BYTES_MAX as u64;
        let fits = slot.length >= 1
            && u64::from(slot.length) == chunk_length(slot.object.fingerprint.length, offset)
            && slot.length as usize <= CHUNK_BYTES_MAX
            && slot.extent.blocks == blocks_for(slot.length)
            && slot.birth <= POSITION_MAX
            && block.checked_add(slot.extent.blocks).is_some_and(|end| end <= FILE_BLOCKS);
        fits.then_some(slot)
    }
}

/// The signature of what looks like a whole slot at `block` of `file`.
pub fn signature_at(bytes: &[u8], file: FileId, block: u32) -> Option<u64> {
    let bytes: &[u8; SLOT_BYTES] = bytes.try_into().ok()?;
    let short = |at: usize| u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"));
    let is_whole =
        bytes[..4] == MAGIC && short(4) == crc32(&bytes[8..]) && short(48) == block && short(60) == file.0 as u32;
    if is_whole { Some(u64::from_le_bytes(bytes[80..88].try_into().expect("eight bytes"))) } else { None }
}

/// The bytes of each entry of a table or list, and the block that they name.
pub fn entries_in(table: &[u8]) -> impl Iterator<Item = (&[u8], u32)> {
    let entries = table.chunks_exact(SLOT_BYTES).take(FILE_BLOCKS as usize);
    entries.map(|bytes| (bytes, u32::from_le_bytes(bytes[48..52].try_into().expect("four bytes"))))
}

/// The intact slots of a table or list.
pub fn slots_in(table: &[u8], file: FileId, signature: u64) -> impl Iterator<Item = Slot> {
    entries_in(table).filter_map(move |(bytes, block)| Slot::decode(bytes, file, block, signature))
}

/// A whole table. Of several slots for one block it has the youngest.
pub fn table_of(slots: impl Iterator<Item = Slot>, signature: u64) -> Vec<u8> {
    let mut slots: Vec<Slot> = slots.collect();
    slots.sort_by_key(|slot| slot.birth);
    let mut table = vec![0; TABLE_BYTES];
    for slot in slots {
        table[slot.extent.block as usize * SLOT_BYTES..][..SLOT_BYTES].copy_from_slice(&slot.encode(signature));
    }
    table
}

/// How many slots in the table of `file` are neither empty nor valid. The node lacks their chunks, and fetches them
/// from other holders.
pub fn damaged_slots(table: &[u8], file: FileId, signature: u64) -> usize {
    let slots = table.chunks_exact(SLOT_BYTES).take(FILE_BLOCKS as usize).enumerate();
    let is_damaged = |&(block, bytes): &(usize, &[u8])| {
        bytes != [0; SLOT_BYTES] && Slot::decode(bytes, file, block as u32, signature).is_none()
    };
    slots.filter(is_damaged).count()
}

#[cfg(test)]
mod tests {
    use super::{SLOT_BYTES, Slot, blocks_for, damaged_slots};
    use crate::io::events::{Extent, FileId};
    use crate::io::limits::POSITION_MAX;
    use proto::ids::{Fingerprint, ImageId, ObjectId, Sequence, SessionId};

    const SIGNATURE: u64 = 0x5151;

    fn slot() -> Slot {
        Slot {
            object: ObjectId {
                image: ImageId { session: SessionId(70), sequence: Sequence(9) },
                fingerprint: Fingerprint { length: (3 << 20) + 5000, checksum: 8 },
            },
            chunk: 3,
            length: 5000,
            crc32: 1,
            crc64: 2,
            extent: Extent { file: FileId(4), block: 16, blocks: blocks_for(5000) },
            birth: 99,
        }
    }

    #[test]
    fn slot_round_trips_only_at_its_own_place() {
        let bytes = slot().encode(SIGNATURE);
        assert_eq!(Slot::decode(&bytes, FileId(4), 16, SIGNATURE), Some(slot()));
        assert_eq!(Slot::decode(&bytes, FileId(4), 17, SIGNATURE), None);
        assert_eq!(Slot::decode(&bytes, FileId(5), 16, SIGNATURE), None);
        assert_eq!(Slot::decode(&[0; SLOT_BYTES], FileId(4), 16, SIGNATURE), None, "zeros are an empty slot");
    }

    #[test]
    fn birth_at_the_end_of_the_number_range_is_damage() {
        let most = Slot { birth: POSITION_MAX, ..slot() };
        assert_eq!(Slot::decode(&most.encode(SIGNATURE), FileId(4), 16, SIGNATURE), Some(most));
        for birth in [POSITION_MAX + 1, u64::MAX] {
            assert_eq!(Slot::decode(&Slot { birth, ..slot() }.encode(SIGNATURE), FileId(4), 16, SIGNATURE), None);
        }
    }

    #[test]
    fn no_flipped_bit_passes() {
        for bit in 0..SLOT_BYTES * 8 {
            let mut bytes = slot().encode(SIGNATURE);
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Slot::decode(&bytes, FileId(4), 16, SIGNATURE), None, "bit {bit}");
        }
    }

    #[test]
    fn damaged_slots_are_counted_and_empty_ones_are_none() {
        let file = FileId(9);
        let slot = Slot { extent: Extent { file, block: 1, ..slot().extent }, ..slot() };
        let mut table = vec![0; 3 * SLOT_BYTES];
        table[SLOT_BYTES..2 * SLOT_BYTES].copy_from_slice(&slot.encode(SIGNATURE));
        assert_eq!(damaged_slots(&table, file, SIGNATURE), 0);
        table[SLOT_BYTES + 20] ^= 1;
        assert_eq!(damaged_slots(&table, file, SIGNATURE), 1);
    }
}
