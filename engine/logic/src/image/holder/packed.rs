//! A compact index of the idle objects: one table row for each chunk. Only uploads and repairs have a `StoredObject`.
//!
//! ```text
//! found at a start --Claim--> claimed      either --anything else--> StoredObject --claimed and healthy--> claimed
//! ```
//! A *sweep* unpacks the rows that need attention, a bounded number at a time: those that no claim has named, and those
//! on a failed drive.

use proto::ids::{Fingerprint, ImageId, LogIndex, Sequence, SessionId};

use crate::image::store::drives::Drives;
use crate::image::store::layout::{file_of_number, number_of_file};
use crate::image::store::slot::Slot;
use crate::io::events::{Claim, FileId, RepairPriority};
use crate::io::small_map::SmallMap;
use crate::io::table::PackedTable;

/// The decoded row of one chunk.
#[derive(Clone, Copy, Debug)]
pub(super) struct ChunkRow {
    pub image: ImageId,
    pub chunk: u32,
    pub file: FileId,
    block: u32,
    /// The record that claims the chunk; 0 if none is known yet.
    pub claim: LogIndex,
}

impl ChunkRow {
    fn new(slot: &Slot, claim: LogIndex) -> ChunkRow {
        ChunkRow {
            image: slot.object.image,
            chunk: slot.chunk,
            file: slot.extent.file,
            block: slot.extent.block,
            claim,
        }
    }

    pub fn slot(&self, drives: &Drives) -> Slot {
        drives.slot_at(self.file, self.block).expect("a chunk is freed only when it has no row")
    }

    fn key(&self) -> [u64; 5] {
        [self.image.session.0, self.image.sequence.0, self.chunk.into(), number_of_file(self.file), self.block.into()]
    }
}

/// A compact index of the stored objects that are idle. A claimed object has one row for each chunk.
#[derive(Debug, Default)]
pub(super) struct PackedObjects {
    rows: PackedTable<5, 6>,
    /// How many objects have a claim.
    claimed: u64,
    /// How many rows have no claim.
    unclaimed: u64,
    /// Claims whose repair is deferred because the repair queue is full.
    deferred: SmallMap<RepairPriority, PackedTable<2, 6>>,
    /// How many deferred claims are new copies.
    deferred_new_copies: u64,
}

impl PackedObjects {
    /// Claimed objects, whether or not they are here.
    pub fn claimed(&self) -> u64 {
        self.claimed + self.deferred()
    }

    pub fn unclaimed(&self) -> u64 {
        self.unclaimed
    }

    pub fn deferred(&self) -> u64 {
        self.deferred.values().map(PackedTable::len).sum()
    }

    pub fn deferred_new_copies(&self) -> u64 {
        self.deferred_new_copies
    }

    /// Adds a chunk, or changes its claim.
    pub fn insert(&mut self, slot: &Slot, claim: LogIndex) {
        let row = ChunkRow::new(slot, claim);
        let [session, sequence, chunk, file, block] = row.key();
        if let Some(before) = self.rows.insert([session, sequence, chunk, file, block, claim.0]) {
            self.count(&decode(before), -1);
        }
        self.count(&row, 1);
    }

    /// Whether this very slot has a row with a claim.
    pub fn is_claimed(&self, slot: &Slot) -> bool {
        self.rows.get(ChunkRow::new(slot, LogIndex(0)).key()).is_some_and(|row| decode(row).claim != LogIndex(0))
    }

    /// The chunks from this one on.
    pub fn iter_from(&self, image: ImageId, chunk: u32) -> impl Iterator<Item = ChunkRow> {
        self.rows.from([image.session.0, image.sequence.0, chunk.into(), 0, 0]).map(decode)
    }

    pub fn rows_of(&self, image: ImageId) -> impl Iterator<Item = ChunkRow> {
        self.iter_from(image, 0).take_while(move |row| row.image == image)
    }

    pub fn take(&mut self, image: ImageId) -> Vec<ChunkRow> {
        let rows: Vec<ChunkRow> = self.rows_of(image).collect();
        for row in &rows {
            self.rows.remove(row.key());
            self.count(row, -1);
        }
        rows
    }

    pub fn defer(&mut self, claim: Claim) {
        let Claim { image, fingerprint: Fingerprint { length, checksum }, index, is_new_copy, priority } = claim;
        self.take_deferred(image);
        self.deferred_new_copies += u64::from(is_new_copy);
        let row = [image.session.0, image.sequence.0, length, checksum, index.0, is_new_copy.into()];
        self.deferred.entry(priority).or_default().insert(row);
    }

    /// The image of the most urgent deferred claim.
    pub fn first_deferred(&self) -> Option<ImageId> {
        self.deferred.values().find_map(|table| table.from([0, 0]).next()).map(|row| image_of(row[0], row[1]))
    }

    pub fn take_deferred(&mut self, image: ImageId) -> Option<Claim> {
        let key = [image.session.0, image.sequence.0];
        let (priority, [_, _, length, checksum, index, is_new_copy]) =
            self.deferred.iter_mut().find_map(|(priority, table)| Some((*priority, table.remove(key)?)))?;
        self.deferred_new_copies -= is_new_copy;
        Some(Claim {
            image,
            fingerprint: Fingerprint { length, checksum },
            index: LogIndex(index),
            is_new_copy: is_new_copy == 1,
            priority,
        })
    }

    fn count(&mut self, row: &ChunkRow, change: i64) {
        if row.claim == LogIndex(0) {
            self.unclaimed = self.unclaimed.strict_add_signed(change);
        } else if row.chunk == 0 {
            self.claimed = self.claimed.strict_add_signed(change);
        }
    }
}

fn decode([session, sequence, chunk, file, block, claim]: [u64; 6]) -> ChunkRow {
    ChunkRow {
        image: image_of(session, sequence),
        chunk: chunk as u32,
        file: file_of_number(file),
        block: block as u32,
        claim: LogIndex(claim),
    }
}

fn image_of(session: u64, sequence: u64) -> ImageId {
    ImageId { session: SessionId(session), sequence: Sequence(sequence) }
}
