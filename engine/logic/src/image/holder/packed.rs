//! A compact index of the idle objects: one table row for each chunk. Only uploads and repairs have a `StoredObject`.
//!
//! ```text
//! found at a start --Claim--> claimed      either --anything else--> StoredObject --claimed and healthy--> claimed
//! ```
//! A *sweep* unpacks the rows that need attention, a bounded number at a time: those that no claim has named, and those
//! on a failed drive.

use std::cmp::Reverse;

use proto::ids::{CoreId, Fingerprint, ImageId, LogIndex, ObjectId, Sequence, SessionId};
use proto::limits::CHUNK_BYTES_MAX;

use super::HolderStage;
use super::object::{StoredChunk, StoredObject};
use crate::image::store::chunks::ChunkId;
use crate::image::store::drives::Drives;
use crate::image::store::layout::{file_of_number, number_of_file};
use crate::image::store::slot::Slot;
use crate::io::context::Context;
use crate::io::events::{Claim, CoreNote, FileId, Now, RepairPriority};
use crate::io::limits::{PARTIAL_IMAGES_MAX, SWEEP_IMAGES_MAX, SWEEP_ROWS_MAX};
use crate::io::mutant::{Mutant, sized};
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

impl HolderStage {
    /// Takes over the chunks of a file.
    pub(super) fn load_slots(&mut self, mut slots: Vec<Slot>, now: Now) {
        slots.sort_unstable_by_key(|slot| (slot.object.image, slot.chunk));
        for slot in slots {
            let image = slot.object.image;
            self.startup_cleanup.begin(now.mono);
            self.image_bytes += u64::from(slot.length);
            self.packed.insert(&slot, LogIndex(0));
            let is_claimed =
                || self.packed.claimed() > 0 && self.packed.rows_of(image).any(|row| row.claim != LogIndex(0));
            if self.objects.contains_key(&slot.object) || is_claimed() {
                self.unpack(image, now);
                self.repairs.lost.remove(&slot.object);
            }
        }
        self.sweep = Some(ImageId::default());
    }

    /// Applies a claim without making a `StoredObject`. Returns false if the image must be unpacked for that.
    pub(super) fn claim_packed(&mut self, claim: Claim) -> bool {
        let object = ObjectId { image: claim.image, fingerprint: claim.fingerprint };
        if self.objects.contains_key(&object) {
            return false;
        }
        self.packed.take_deferred(claim.image);
        let space = &self.chunks.drives;
        let slots: Vec<Slot> = self.packed.rows_of(claim.image).map(|row| row.slot(space)).collect();
        let ids = (0..object.fingerprint.length.div_ceil(CHUNK_BYTES_MAX as u64) as u32)
            .map(|number| ChunkId { object, number });
        // Otherwise it would wait for the sweep, behind all older images of its drive.
        let is_urgent = !claim.priority.is_received && slots.iter().any(|slot| space.is_retired(slot));
        if is_urgent && self.repairs.accepts_urgent() && !Mutant::StayOnFailedDrive.is_planted() {
            return false;
        }
        if slots.iter().map(ChunkId::from_slot).eq(ids) && !claim.is_new_copy && !self.was_corrupt(claim.image) {
            for slot in &slots {
                self.packed.insert(slot, claim.index);
            }
            return true;
        }
        let is_deferred = slots.is_empty() && self.repairs.is_backlogged();
        if is_deferred {
            self.packed.defer(claim);
        }
        is_deferred
    }

    pub(super) fn packed_chunk(&self, id: ChunkId) -> Option<StoredChunk> {
        let key = (id.object.image, id.number);
        self.packed.iter_from(id.object.image, id.number).take_while(|row| (row.image, row.chunk) == key).find_map(
            |row| {
                let slot = Some(row.slot(&self.chunks.drives)).filter(|slot| slot.object == id.object)?;
                Some(if row.claim == LogIndex(0) { StoredChunk::Unverified(slot) } else { StoredChunk::Durable(slot) })
            },
        )
    }

    /// Turns an image's rows into entries of `objects`, which has all that is known of it until the turn ends.
    pub(super) fn unpack(&mut self, image: ImageId, now: Now) {
        let rows = self.packed.take(image).into_iter().map(|row| (row.claim, row.slot(&self.chunks.drives)));
        let mut rows: Vec<(LogIndex, Slot)> = rows.collect();
        rows.sort_unstable_by_key(|(claim, slot)| Reverse((*claim, slot.birth)));
        for (claim, slot) in rows {
            let known = self.objects.entry(slot.object).or_insert_with(|| {
                if claim == LogIndex(0) {
                    self.undecided.insert(slot.object);
                }
                self.to_pack.push(slot.object);
                StoredObject { claim, ..StoredObject::new(slot.object, now.mono) }
            });
            if claim == LogIndex(0) {
                self.image_bytes -= u64::from(slot.length) - self.spares.place(&mut self.chunks, known, slot);
                continue;
            }
            known.chunks[slot.chunk as usize] = StoredChunk::Durable(slot);
            if self.chunks.drives.is_retired(&slot) && !Mutant::StayOnFailedDrive.is_planted() {
                self.repairs.enqueue(slot.object, now.mono);
            }
        }
        if let Some(claim) = self.packed.take_deferred(image) {
            self.claim_object(claim, now.mono);
        }
    }

    /// Packs the objects in `to_pack` that need no `StoredObject` any more.
    pub(super) fn pack(&mut self) {
        for object in self.to_pack.drain(..) {
            let is_settled = |known: &&StoredObject| {
                known.claim != LogIndex(0) && !known.is_new_copy && known.is_healthy(&self.chunks.drives)
            };
            let Some(known) = self.objects.get(&object).filter(is_settled) else { continue };
            if !self.spares.contains(object) && !self.repairs.is_pending(object) {
                for slot in known.chunks.iter().filter_map(StoredChunk::slot) {
                    self.packed.insert(&slot, known.claim);
                }
                self.objects.remove(&object);
            }
        }
    }

    /// Unpacks the next deferred claims and the next rows that need attention. Call only when all claims are known.
    pub(super) fn sweep(&mut self, cx: &mut Context<'_>) {
        let images_max = sized(SWEEP_IMAGES_MAX, 16);
        for _ in 0..images_max {
            let Some(image) = self.packed.first_deferred().filter(|_| !self.repairs.is_backlogged()) else { break };
            self.unpack(image, cx.now);
        }
        let space = &self.chunks.drives;
        self.sweep = self.sweep.filter(|_| self.packed.unclaimed() > 0 || space.has_retired());
        let may_repair = space.has_retired() || self.packed.deferred() > 0;
        let has_capacity =
            self.undecided.len() < 2 * PARTIAL_IMAGES_MAX && !(may_repair && self.repairs.is_backlogged());
        let Some(from) = self.sweep.take_if(|_| has_capacity) else { return };
        self.startup_cleanup.prolong(cx.now.mono);
        let mut images = Vec::new();
        for (scanned, row) in self.packed.iter_from(from, 0).enumerate() {
            if row.image > from && (scanned >= SWEEP_ROWS_MAX || images.len() >= images_max) {
                self.sweep = Some(row.image);
                break;
            }
            if (row.claim == LogIndex(0) || space.is_file_retired(row.file)) && images.last() != Some(&row.image) {
                images.push(row.image);
            }
        }
        for &image in &images {
            self.unpack(image, cx.now);
        }
        if !images.is_empty() {
            cx.notify(CoreId(0), CoreNote::Unclaimed { images });
        }
    }
}
