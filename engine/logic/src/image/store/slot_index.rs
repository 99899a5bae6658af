//! The in-memory index of the durable chunks on one drive, by file and block.

use proto::ids::{Fingerprint, ImageId, ObjectId, Sequence, SessionId};
use proto::limits::CHUNK_BYTES_MAX;

use crate::image::store::layout::chunk_length;
use crate::image::store::slot::{Slot, blocks_for};
use crate::io::events::{Extent, FileId};
use crate::io::table::PackedTable;

/// The slots of one drive's durable chunks, in a table sorted by their place.
#[derive(Debug, Default)]
pub(super) struct SlotIndex(PackedTable<2, 10>);

impl SlotIndex {
    pub fn insert(&mut self, slot: &Slot) {
        let ObjectId { image, fingerprint } = slot.object;
        let before = self.0.insert([
            slot.extent.file.0,
            slot.extent.block.into(),
            image.session.0,
            image.sequence.0,
            fingerprint.length,
            fingerprint.checksum,
            slot.chunk.into(),
            slot.crc32.into(),
            slot.crc64 ^ fingerprint.checksum, // The XOR is 0 for an image of one chunk, so it takes no space.
            slot.birth,
        ]);
        assert!(before.is_none(), "two live extents at {:?}", slot.extent);
    }

    pub fn get(&self, file: FileId, block: u32) -> Option<Slot> {
        self.0.get([file.0, block.into()]).map(decode)
    }

    pub fn remove(&mut self, extent: Extent) -> Option<Slot> {
        self.0.remove([extent.file.0, extent.block.into()]).map(decode)
    }

    /// The slots from this block of this file on.
    pub fn iter_from(&self, file: FileId, block: u32) -> impl Iterator<Item = Slot> {
        self.0.from([file.0, block.into()]).map(decode)
    }
}

fn decode([file, block, session, sequence, length, checksum, chunk, crc32, crc64, birth]: [u64; 10]) -> Slot {
    let image = ImageId { session: SessionId(session), sequence: Sequence(sequence) };
    let object = ObjectId { image, fingerprint: Fingerprint { length, checksum } };
    let length = chunk_length(length, chunk * CHUNK_BYTES_MAX as u64) as u32;
    let extent = Extent { file: FileId(file), block: block as u32, blocks: blocks_for(length) };
    Slot { object, chunk: chunk as u32, length, crc32: crc32 as u32, crc64: crc64 ^ checksum, extent, birth }
}
