//! How a holder reacts to corrupt chunks, failed reads and failed drives.
//!
//! Only wrong bytes free a slot. A claimed object is repaired; of an undecided one, the sender sends the chunks again.
//!
//! Bytes may be here although a record has called them lost, as after a start with an outdated copy of a drive:
//!
//! ```text
//! Lost -> unclaimed -> core 0: damaged, so wanted -> each chunk is read -> Stored -> Found, a record: claimed again
//! ```

use std::collections::BTreeSet;

use proto::ids::{ImageId, LogIndex, ObjectId};
use proto::refusal::Refusal;

use super::HolderStage;
use super::object::StoredChunk;
use crate::image::store::chunks::{ChunkId, ChunkReadError, ReadPurpose};
use crate::image::store::slot::Slot;
use crate::io::bookmark::{BAD_RANGES_MAX, Bookmark};
use crate::io::context::Context;
use crate::io::events::{DriveId, DriveScanResult, Now, StoreStatus, Ticket};
use crate::io::limits::{OVERWRITE_SPARES_MAX, REPAIR_AFTER};
use crate::io::mutant::Mutant;

impl HolderStage {
    /// Reads some chunks that have spares, which frees those. A spare from an old list may lie under an erased image.
    pub(super) fn verify_spares(&mut self, cx: &mut Context<'_>) {
        let slots = self.spares.chunks().filter_map(|id| self.chunk(id)?.slot());
        for slot in Vec::from_iter(slots.take(OVERWRITE_SPARES_MAX)) {
            self.chunks.read(cx, slot, ReadPurpose::Spare);
        }
    }

    /// Called after every read: frees the spares of a good chunk, and schedules the repair of a bad one.
    pub fn on_any_read(&mut self, cx: &mut Context<'_>, slot: Slot, read: Result<(), ChunkReadError>) {
        let id = ChunkId::from_slot(&slot);
        let object = slot.object;
        if read.is_ok() && !self.spares.contains(object) {
            return;
        }
        // Only unpacking decides which of two slots is the current one.
        self.unpack(object.image, cx.now);
        if self.chunk(id).and_then(|chunk| chunk.slot()) != Some(slot) {
            // Nothing rereads a spare, so it would be reported as unreadable forever.
            return self.chunks.drives.forget_unreadable(slot.extent);
        }
        self.to_pack.push(object);
        match read {
            Ok(()) => {
                self.spares.free(&mut self.chunks, id);
                return self.erase_schedule.on_surplus_dropped(&mut self.chunks, cx.now.mono);
            }
            Err(ChunkReadError::Refused) => return,
            Err(ChunkReadError::Corrupt) => {
                self.chunks.free(slot.extent);
                self.vacate(id);
            }
            // A spare may be on a drive that works, so the slots are tried in rotation.
            Err(ChunkReadError::Failed) => {
                self.spares.keep(slot);
                self.vacate(id);
            }
        }
        if !self.undecided.contains(&object) {
            self.scrub.on_fault();
            self.repairs.corrupt.insert(object);
            self.repairs.enqueue(object, cx.now.mono + REPAIR_AFTER);
        }
    }

    /// Retires a drive from writing. Returns the tickets of its writes in flight.
    pub fn on_drive_failed(&mut self, cx: &mut Context<'_>, drive: DriveId) -> Vec<Ticket> {
        self.unbundle_upto(cx.now.mono);
        let (tickets, unwritten): (Vec<Ticket>, Vec<ChunkId>) = self.chunks.retire(drive).into_iter().unzip();
        let mut affected = BTreeSet::new();
        for id in unwritten {
            self.moves.take(id);
            if matches!(self.chunk(id), Some(StoredChunk::Writing)) {
                self.vacate(id);
                self.chunks.uncache(cx, id.object);
                affected.insert(id.object);
            }
        }
        for (&object, known) in &mut self.objects {
            for chunk in &mut known.chunks {
                let Some(slot) = chunk.slot().filter(|slot| self.chunks.drives.is_retired(slot)) else { continue };
                affected.insert(object);
                if known.claim == LogIndex(0) && !Mutant::ConfirmOnFailedDrive.is_planted() {
                    *chunk = StoredChunk::Unverified(slot);
                    known.is_whole = false;
                }
            }
        }
        for object in affected {
            self.store_again(cx, object);
        }
        self.sweep = Some(ImageId::default());
        tickets
    }

    fn store_again(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        if self.undecided.contains(&object) {
            if let Some(ingest) = self.objects[&object].ingest {
                let text = format!("a drive of node {} has failed; try again", cx.me.node);
                self.refuse(cx, ingest, object, Refusal::Busy, text, false);
            }
        } else if !Mutant::StayOnFailedDrive.is_planted() {
            self.repairs.enqueue(object, cx.now.mono);
        }
    }

    /// An attempt to read the files of a drive has ended.
    pub fn on_scanned(&mut self, cx: &mut Context<'_>, drive: DriveId, scanned: DriveScanResult) {
        self.chunks.drives.on_scanned(drive, scanned, cx.now.mono);
        if self.owes_claims_reply {
            self.on_claims_ready_query(cx);
        }
    }

    /// For the node's status.
    pub fn store_status(&self) -> StoreStatus {
        let space = &self.chunks.drives;
        let hidden = if space.may_hide_chunks() && !space.is_loading() { self.repairs() as usize } else { 0 };
        let unreadable = space.unreadable_objects().max(hidden) as u64;
        StoreStatus {
            drives: space.statuses(),
            free_bytes: space.free_bytes(),
            scrub_seconds: self.scrub.late_seconds(),
            failed_drives: space.failed(),
            unreadable,
            stranded: unreadable.min(self.repairs.stranded.len() as u64),
            new_copies: self.repairs.new_copies.len() as u64 + self.packed.deferred_new_copies(),
            expects_faults: self.scrub.expects_faults(),
            largest_image_bytes: space.largest_image_bytes(),
            is_settled: self.is_settled(),
            repaired_bytes: self.repairs.done_bytes,
        }
    }

    /// What the next start should know; `None` until all claims are known. Freeing a corrupt chunk writes nothing, so
    /// the next start would find it again.
    pub fn bookmark(&self) -> Option<Bookmark> {
        let mut images = self.repairs.corrupt.iter().map(|object| object.image);
        let mut corrupt: Vec<_> = images.by_ref().take(BAD_RANGES_MAX - 1).map(|image| image..=image).collect();
        corrupt.extend(images.next().map(|first| first..=images.next_back().unwrap_or(first)));
        let overwritten_upto = self.erase_schedule.overwritten_upto;
        if !self.claims_complete {
            return None;
        }
        Some(Bookmark { images: self.scrub.progress(), corrupt, overwritten_upto, ..Bookmark::default() })
    }

    /// Continues where an earlier process ended.
    pub fn resume(&mut self, bookmark: &Bookmark, now: Now) {
        self.scrub.resume(&bookmark.images, now);
        self.erase_schedule.overwritten_upto = bookmark.overwritten_upto;
        if !Mutant::ForgetBadCopies.is_planted() {
            self.corrupt_at_start.clone_from(&bookmark.corrupt);
        }
    }

    /// The record does not name this core any more, because it lacked the bytes: perhaps in an earlier process.
    pub fn on_lost(&mut self, cx: &mut Context<'_>, image: ImageId, index: LogIndex) {
        self.unpack(image, cx.now);
        let Some((object, _)) = self.objects_of(image).find(|(_, known)| known.claim == index) else { return };
        if !self.has_every_chunk(object) {
            return self.drop_object(cx, object);
        }
        self.abandon_repair(cx, object);
        self.undecided.insert(object);
        let known = self.objects.get_mut(&object).expect("found above");
        known.claim = LogIndex(0);
        known.is_new_copy = false;
        known.is_whole = false;
        known.touched_at = cx.now.mono;
        for chunk in &mut known.chunks {
            *chunk = StoredChunk::Unverified(chunk.slot().expect("it has every chunk"));
        }
    }

    /// No node is known to have these bytes. Core 0 repeats that as long as something of them is unclaimed here.
    pub fn on_wanted(&mut self, cx: &mut Context<'_>, wanted: &[ObjectId]) {
        for wanted in wanted {
            let unclaimed = self.objects_of(wanted.image).filter(|(_, known)| known.claim == LogIndex(0));
            for object in unclaimed.map(|(object, _)| object).collect::<Vec<_>>() {
                if object == *wanted && self.has_every_chunk(object) {
                    self.objects.get_mut(&object).expect("listed above").touched_at = cx.now.mono;
                    self.verify(cx, object);
                    self.report_to_leader(cx, object);
                } else if !self.chunks.drives.may_hide_chunks() && cx.now.mono >= self.objects[&object].restoring_until
                {
                    self.drop_object(cx, object);
                }
            }
        }
    }

    fn has_every_chunk(&self, object: ObjectId) -> bool {
        let is_there = |chunk: &StoredChunk| chunk.slot().is_some_and(|slot| !self.chunks.drives.is_unreadable(&slot));
        self.objects[&object].chunks.iter().all(is_there)
    }
}
