//! When an object leaves `Packed`, and when it returns. A *sweep* takes out the rows that need attention, a bounded number at a time:
//! those that no claim has named, and those on a failed drive.

use std::cmp::Reverse;

use proto::ids::{CoreId, ImageId, LogIndex, ObjectId};
use proto::limits::CHUNK_BYTES_MAX;

use super::HolderStage;
use super::object::{StoredChunk, StoredObject};
use crate::image::store::chunks::ChunkId;
use crate::image::store::slot::Slot;
use crate::io::context::Context;
use crate::io::events::{Claim, CoreNote, Now};
use crate::io::limits::{PARTIAL_IMAGES_MAX, SWEEP_IMAGES_MAX, SWEEP_ROWS_MAX};
use crate::io::mutant::{Mutant, sized};

impl HolderStage {
    /// Takes over the chunks of a file.
    pub(super) fn load_slots(&mut self, mut slots: Vec<Slot>, now: Now) {
        slots.sort_unstable_by_key(|slot| (slot.object.image, slot.chunk));
        for slot in slots {
            let image = slot.object.image;
            self.startup_cleanup.begin(now.mono.as_micros());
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

    /// Takes a claim without making an `Object`, if that is possible.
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
            slots.iter().for_each(|slot| self.packed.insert(slot, claim.index));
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
        self.packed.iter_from(key).take_while(|row| (row.image, row.chunk) == key).find_map(|row| {
            let slot = Some(row.slot(&self.chunks.drives)).filter(|slot| slot.object == id.object)?;
            Some(if row.claim == LogIndex(0) { StoredChunk::Unverified(slot) } else { StoredChunk::Durable(slot) })
        })
    }

    /// Afterwards, and until the turn ends, `objects` has all that is known of the image.
    pub(super) fn unpack(&mut self, image: ImageId, now: Now) {
        let rows = self.packed.take(image).into_iter().map(|row| (row.claim, row.slot(&self.chunks.drives)));
        let mut rows: Vec<(LogIndex, Slot)> = rows.collect();
        rows.sort_unstable_by_key(|(claim, slot)| Reverse((*claim, slot.birth)));
        for (claim, slot) in rows {
            let known = self.objects.entry(slot.object).or_insert_with(|| {
                self.undecided.extend((claim == LogIndex(0)).then_some(slot.object));
                self.to_pack.push(slot.object);
                StoredObject { claim, ..StoredObject::new(slot.object, now.mono.as_micros()) }
            });
            if claim == LogIndex(0) {
                self.image_bytes -= u64::from(slot.length) - self.spares.place(&mut self.chunks, known, slot);
                continue;
            }
            known.chunks[slot.chunk as usize] = StoredChunk::Durable(slot);
            if self.chunks.drives.is_retired(&slot) && !Mutant::StayOnFailedDrive.is_planted() {
                self.repairs.enqueue(slot.object, now.mono.as_micros());
            }
        }
        if let Some(claim) = self.packed.take_deferred(image) {
            self.claim_object(claim, now.mono.as_micros());
        }
    }

    /// Packs those of `to_pack` that need no `Object` any more.
    pub(super) fn pack(&mut self) {
        for object in self.to_pack.drain(..) {
            let is_settled = |known: &&StoredObject| {
                known.claim != LogIndex(0) && !known.is_new_copy && known.is_healthy(&self.chunks.drives)
            };
            let Some(known) = self.objects.get(&object).filter(is_settled) else { continue };
            if !self.spares.contains(object) && !self.repairs.is_pending(object) {
                known
                    .chunks
                    .iter()
                    .filter_map(StoredChunk::slot)
                    .for_each(|slot| self.packed.insert(&slot, known.claim));
                self.objects.remove(&object);
            }
        }
    }

    /// Time passes, and all claims are known.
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
        self.startup_cleanup.prolong(cx.now.mono.as_micros());
        let mut images = Vec::new();
        for (scanned, row) in self.packed.iter_from((from, 0)).enumerate() {
            if row.image > from && (scanned >= SWEEP_ROWS_MAX || images.len() >= images_max) {
                self.sweep = Some(row.image);
                break;
            }
            if (row.claim == LogIndex(0) || space.is_file_retired(row.file)) && images.last() != Some(&row.image) {
                images.push(row.image);
            }
        }
        images.iter().for_each(|&image| self.unpack(image, cx.now));
        if !images.is_empty() {
            cx.notify(CoreId(0), CoreNote::Unclaimed { images });
        }
    }
}
