//! The holder stage: keeps the bytes of images on the disk of this core.
//!
//! ```text
//! ingest --Store--> holder: chunk written, synced     the last one, and the checksum is right: --Stored--> leader
//! Receiving --all chunks durable--> Whole --Claim: a record names this core--> Claimed --Free--> gone
//! ```
//! An object is the bytes of an image, named by its id, length and checksum: other bytes under the same id are another
//! object.
//!
//! The leader may count on a copy from the moment at which it is whole. So only the log ends it: core 0 says that a
//! record names this core (`Claim`), that the image was decided otherwise (`Finished`), or that nobody needs it any
//! more (`Freed`). Only what is not whole is dropped when nobody continues it.
//!
//! | file | decides |
//! |---|---|
//! | `object` | the chunks of an image |
//! | `packed` | images that nothing is happening to, as rows |
//! | `bundled` | the short way of the images of a bundle |
//! | `batch_reports` | one report to each ingest for all that a write has finished |
//! | `scrub`, `scrub_order` | finds damaged bytes; in which order it reads |
//! | `sample` | tries each drive when the leader asks |
//! | `repair`, `repair_queue` | fetches them from other holders |
//! | `repair_order`, `throttle` | in which order; as fast as the senders allow |
//! | `faults`, `spares` | what read errors and failed drives mean for images; older slots that may be the last copy |
//! | `erase_schedule` | when the free blocks are overwritten after an erasure |
//! | `startup_cleanup` | when the free space is known after a start |
//! | `moves` | compaction: moves chunks out of a file |
//! | `sibling_cores`, `replacement` | the other cores' free space; a full holder leaves an image to another node |

mod batch_reports;
mod bundled;
mod erase_schedule;
mod faults;
mod moves;
mod object;
mod packed;
mod repair;
mod repair_order;
mod repair_queue;
mod replacement;
mod sample;
mod scrub;
mod scrub_order;
mod sibling_cores;
mod spares;
mod startup_cleanup;
mod throttle;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use proto::bundles::StoreBundle;
use proto::discards::DiscardReason;
use proto::ids::{CoreAddress, CoreId, Fingerprint, ImageId, LogIndex, NodeId, ObjectId, Sequence};
use proto::limits::{BLOCK_BYTES, CHUNK_BYTES_MAX};
use proto::peer::{LeaderRequest, PeerMessage};
use proto::refusal::Refusal;
use proto::time::Timestamp;
use proto::versions::Version;

use self::bundled::BundledObjects;
use self::erase_schedule::EraseSchedule;
use self::moves::ChunkMoves;
use self::object::{StoredChunk, StoredObject};
use self::packed::PackedObjects;
pub(crate) use self::repair::is_repair_request;
use self::repair_queue::Repairs;
use self::sample::DriveSample;
use self::scrub::{ChunkScrubber, StoredBytes};
use self::sibling_cores::SiblingCores;
use self::spares::Spares;
use self::startup_cleanup::StartupCleanup;
use self::throttle::RepairThrottle;
use crate::image::store::chunks::{ChunkId, ChunkReadError, ChunkStore, ReadPurpose};
use crate::image::store::layout::chunk_length;
use crate::image::store::slot::{Slot, blocks_for};
use crate::io::context::Context;
use crate::io::events::{Body, BundleBody, ChunkFileIndex, Claim, CoreNote, CoreSpace, Now, Ticket};
use crate::io::limits::{
    BUNDLE_AGE_MAX, PARTIAL_IMAGES_MAX, REPAIR_AFTER, REPAIR_SCAN_MAX, REPAIRS_MAX, SWEEP_IMAGES_MAX, SWEEP_ROWS_MAX,
    UNCLAIMED_MAX, UNDECIDED_SCAN_INTERVAL,
};
use crate::io::mutant::{Mutant, sized};
use crate::io::replies::Rejection;
use crate::io::requests::LeaderCallPurpose;
use crate::io::start::ShardConfig;

/// The fields of `PeerMessage::Store`: a chunk that an ingest wants stored here.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoreRequest {
    pub object: ObjectId,
    pub offset: u64,
    /// The image has a receiver in another cluster.
    pub is_outbound: bool,
    /// The ingest reports the copy to the leader, so the holder reports to the ingest.
    pub is_batched: bool,
}

/// The objects on one core's disk.
pub(crate) struct HolderStage {
    pub chunks: ChunkStore,
    packed: PackedObjects,
    /// New images that came in bundles, while nothing unusual happens to them.
    bundled: BundledObjects,
    /// The objects that are in neither `packed` nor `bundled`.
    objects: BTreeMap<ObjectId, StoredObject>,
    /// Objects that the next turn packs, if they are idle by then.
    to_pack: Vec<ObjectId>,
    /// The image at which the sweep of the packed objects continues.
    sweep: Option<ImageId>,
    moves: ChunkMoves,
    siblings: SiblingCores,
    owes_claims_reply: bool,
    /// The objects without a claim.
    undecided: BTreeSet<ObjectId>,
    /// How many objects have reserved space.
    partial_images: usize,
    /// Payload of all chunks.
    image_bytes: u64,
    pub upload_idle_timeout: Duration,
    claims_complete: bool,
    pub claims_upto: LogIndex,
    /// When the undecided objects are next scanned for idle uploads.
    next_scan_at: Timestamp,
    /// The last one of `undecided` that core 0 was asked about in this round.
    queried_upto: ObjectId,
    repairs: Repairs,
    erase_schedule: EraseSchedule,
    startup_cleanup: StartupCleanup,
    spares: Spares,
    /// Images that the bookmark lists as corrupt. Their chunks count only after they are read again.
    corrupt_at_start: Vec<RangeInclusive<ImageId>>,
    pub sample: DriveSample,
    pub scrub: ChunkScrubber,
}

/// Shows only the undecided objects, since the others are too many.
impl fmt::Debug for HolderStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.undecided.iter().map(|object| (object, &self.objects[object]))).finish()
    }
}

impl HolderStage {
    /// Creates an empty holder. The chunk files found on disk are loaded next, and then the claims.
    pub fn new(chunks: ChunkStore, config: &ShardConfig, now: Now) -> HolderStage {
        let throttle = RepairThrottle::new(config.copy_bytes_per_second, chunks.drives.count());
        HolderStage {
            chunks,
            packed: PackedObjects::default(),
            bundled: BundledObjects::default(),
            to_pack: Vec::new(),
            sweep: None,
            moves: ChunkMoves::default(),
            siblings: SiblingCores::default(),
            owes_claims_reply: false,
            objects: BTreeMap::new(),
            undecided: BTreeSet::new(),
            partial_images: 0,
            image_bytes: 0,
            upload_idle_timeout: config.upload_idle_timeout,
            claims_complete: false,
            claims_upto: LogIndex(1),
            next_scan_at: Timestamp::ZERO,
            queried_upto: ObjectId::default(),
            repairs: Repairs::new(config.entropy[3], throttle),
            erase_schedule: EraseSchedule::default(),
            startup_cleanup: StartupCleanup::default(),
            spares: Spares::default(),
            corrupt_at_start: Vec::new(),
            sample: DriveSample::default(),
            scrub: ChunkScrubber::new(config.scrub_period, config.scrub_stretches, config.cores, now),
        }
    }

    /// A file was read, at the start or later.
    pub fn on_file_found(&mut self, found: ChunkFileIndex, now: Now) {
        let slots = self.chunks.drives.load_file(found);
        self.load_slots(slots, now);
        self.erase_schedule.on_file_found(&mut self.chunks, now.mono);
    }

    /// Core 0 tells what all cores store.
    pub fn on_core_spaces(&mut self, own: CoreId, spaces: Arc<[CoreSpace]>) {
        self.siblings = SiblingCores::new(own, spaces);
        self.chunks.drives.share_files(self.siblings.need_a_file());
    }

    /// An ingest sends a chunk.
    pub fn on_store(&mut self, cx: &mut Context<'_>, from: CoreAddress, request: StoreRequest, body: Body) {
        let StoreRequest { object, offset, is_outbound, is_batched } = request;
        let number = (offset / CHUNK_BYTES_MAX as u64) as u32;
        if u64::from(body.length) != chunk_length(object.fingerprint.length, offset) {
            return cx.discard_body(DiscardReason::Malformed, body);
        }
        self.unpack(object.image, cx.now);
        if let Err(Rejection { refusal, text }) = self.begin(cx, object, is_outbound) {
            cx.release(body.buf);
            return self.refuse(cx, from, object, refusal, text, is_outbound);
        }
        let known = self.objects.get_mut(&object).expect("begun above");
        known.touched_at = cx.now.mono;
        known.ingest = Some(from);
        known.is_batched = is_batched;
        if known.chunks.len() > 1 {
            known.first_ingest.get_or_insert(from.node);
        }
        match known.chunks[number as usize] {
            StoredChunk::Missing => self.write(ChunkId { object, number }, body),
            StoredChunk::Unverified(slot) if !self.chunks.drives.is_healthy(&slot) => {
                self.write(ChunkId { object, number }, body)
            }
            StoredChunk::Writing | StoredChunk::Verifying(_) => cx.discard_body(DiscardReason::OutOfOrder, body),
            StoredChunk::Unverified(_) => {
                cx.release(body.buf);
                self.verify(cx, object);
            }
            StoredChunk::Durable(_) => {
                cx.release(body.buf);
                self.report_progress(cx, object);
            }
        }
    }

    /// An ingest asks how much is here.
    pub fn on_store_query(&mut self, cx: &mut Context<'_>, from: CoreAddress, object: ObjectId) {
        self.unpack(object.image, cx.now);
        if let Some(known) = self.objects.get_mut(&object) {
            known.touched_at = cx.now.mono;
            known.ingest = Some(from);
            known.is_queried = true;
            self.verify(cx, object);
            if self.objects.get(&object).is_some_and(StoredObject::is_verifying) {
                return; // The query is answered once the chunks are verified.
            }
            return self.report_progress(cx, object);
        }
        let ObjectId { image, fingerprint } = object;
        cx.send(
            from,
            PeerMessage::StoreProgress { image, fingerprint, stored_end: 0, is_complete: false, first_ingest: None },
        );
    }

    /// Chunks are durable.
    pub fn on_written(&mut self, cx: &mut Context<'_>, ticket: Ticket) {
        for (id, slot) in self.chunks.on_written(ticket) {
            self.confirm(cx, id, slot);
        }
    }

    /// Starts the repairs, moves, writes and scrub reads that the latest inputs have made due.
    pub fn turn(&mut self, cx: &mut Context<'_>) {
        self.resume_repairs(cx);
        self.pack();
        self.move_chunks(cx);
        self.chunks.turn(cx);
        if self.repairs.is_backlogged() {
            self.scrub.on_pause();
        } else if self.claims_complete && self.claims_upto > LogIndex(1) {
            self.scrub.turn(cx, &mut self.chunks, |slot| is_claimed(&self.objects, &self.packed, slot));
        }
        if Mutant::ConfirmBeforeSync.is_planted() {
            for (id, slot) in self.chunks.in_flight() {
                self.confirm(cx, id, slot);
            }
        }
    }

    fn confirm(&mut self, cx: &mut Context<'_>, ChunkId { object, number }: ChunkId, slot: Slot) {
        if let Some(ingest) = self.bundled.confirm(slot) {
            return batch_reports::report(cx, ingest, slot.object);
        }
        self.unbundle(slot.object.image);
        match self.chunk(ChunkId { object, number }) {
            Some(StoredChunk::Writing) => {}
            Some(StoredChunk::Durable(known)) if known == slot => return, // Only a mutant confirms twice.
            // Moved; or dropped meanwhile, and perhaps begun again.
            _ => return self.on_copy(cx, slot),
        }
        self.objects.get_mut(&object).expect("it is being written").chunks[number as usize] =
            StoredChunk::Durable(slot);
        // A drive may take writes and read nothing. There a repair counts only when it was read back.
        if self.chunks.drives.fails_reads(&slot) && self.repairs.corrupt.contains(&object) {
            self.chunks.drives.mark_unreadable(&slot);
            self.repairs.pause(object, cx.now.mono);
        }
        self.spares.free(&mut self.chunks, ChunkId { object, number });
        self.on_durable(cx, object);
    }

    /// A chunk of the object became durable, or proved to be.
    fn on_durable(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        let known = self.objects.get_mut(&object).expect("the caller found it");
        if known.claim != LogIndex(0) {
            return self.on_repaired(cx, object);
        }
        let is_queried = known.is_queried;
        if let Some(sum) = known.sum() {
            if sum != object.fingerprint && !Mutant::SkipImageChecksum.is_planted() {
                let text = format!(
                    "the bytes of image {} have checksum {:016x}, announced was {:016x}",
                    object.image, sum.checksum, object.fingerprint.checksum
                );
                if let Some(ingest) = known.ingest {
                    self.refuse(cx, ingest, object, Refusal::DifferentBytes, text, false);
                }
                return self.drop_object(cx, object);
            }
            known.is_whole = true;
            self.report_complete(cx, object);
        }
        if is_queried || object.fingerprint.length > CHUNK_BYTES_MAX as u64 {
            self.report_to_ingest(cx, object);
        }
    }

    /// Reports an object's progress to its ingest and, if it is whole, to the leader.
    fn report_progress(&self, cx: &mut Context<'_>, object: ObjectId) {
        self.report_complete(cx, object);
        self.report_to_ingest(cx, object);
    }

    /// Lets the leader know if an object is whole. An ingest that had to ask may have lost its batch.
    fn report_complete(&self, cx: &mut Context<'_>, object: ObjectId) {
        let known = &self.objects[&object];
        if let Some(ingest) = known.ingest.filter(|_| known.is_whole && known.is_batched) {
            batch_reports::report(cx, ingest, object);
        }
        if !known.is_batched || known.is_queried {
            self.report_to_leader(cx, object);
        }
    }

    fn report_to_ingest(&self, cx: &mut Context<'_>, object: ObjectId) {
        let ObjectId { image, fingerprint } = object;
        let known = &self.objects[&object];
        // What a record names is whole, or becomes so.
        let is_claimed = known.claim != LogIndex(0);
        let length = fingerprint.length;
        let stored_end = if is_claimed { length } else { known.stored_end(length) };
        if let Some(ingest) = known.ingest {
            let is_complete = is_claimed || known.is_whole;
            let first_ingest = known.first_ingest;
            cx.send(ingest, PeerMessage::StoreProgress { image, fingerprint, stored_end, is_complete, first_ingest });
        }
    }

    fn report_to_leader(&self, cx: &mut Context<'_>, object: ObjectId) {
        let leader = cx.view.leader;
        if !self.objects[&object].is_whole || leader == NodeId(0) {
            return;
        }
        let ObjectId { image, fingerprint } = object;
        let incarnation = cx.view.incarnation;
        cx.send(CoreAddress { node: leader, core: CoreId(0) }, PeerMessage::Stored { image, fingerprint, incarnation });
    }

    /// Reports all whole, undecided objects again, since a new leader does not know them.
    pub fn on_leader_change(&mut self, cx: &mut Context<'_>) {
        self.unbundle_upto(cx.now.mono);
        for object in &self.undecided {
            self.report_to_leader(cx, *object);
        }
    }

    /// A record names this core as holder of these bytes.
    pub fn on_claim(&mut self, cx: &mut Context<'_>, claim: Claim) {
        if !self.claim_bundled(claim) && !self.claim_packed(claim) {
            self.unpack(claim.image, cx.now);
            self.claim_object(claim, cx.now.mono);
        }
    }

    fn was_corrupt(&self, image: ImageId) -> bool {
        self.corrupt_at_start.iter().any(|range| range.contains(&image))
    }

    fn claim_object(&mut self, Claim { image, fingerprint, index, is_new_copy, priority }: Claim, now: Timestamp) {
        let object = ObjectId { image, fingerprint };
        let was_corrupt = self.was_corrupt(image);
        let known = self.objects.entry(object).or_insert_with(|| StoredObject::new(object, now));
        if (known.claim, known.is_new_copy) == (index, is_new_copy) {
            return self.repairs.set_priority(object, priority); // Core 0 repeats claims when it rescans its state.
        }
        self.to_pack.push(object);
        known.claim = index;
        known.is_whole = false;
        known.is_new_copy = is_new_copy;
        // A new copy may count already, by a record that is not applied yet. So what was found of it is kept, and read
        // again.
        for chunk in known.chunks.iter_mut().filter(|_| !is_new_copy && !was_corrupt) {
            if let StoredChunk::Unverified(slot) | StoredChunk::Verifying(slot) = *chunk {
                *chunk = StoredChunk::Durable(slot);
            }
        }
        let is_whole = known.is_healthy(&self.chunks.drives);
        if was_corrupt && !is_whole {
            self.repairs.corrupt.insert(object);
        }
        if known.reserved_blocks > 0 {
            self.release_reservation(object);
        }
        self.undecided.remove(&object);
        if !is_whole {
            // Right after a start, later records may free what is missing.
            self.repairs.enqueue(object, if is_new_copy { now } else { now + REPAIR_AFTER });
            self.repairs.set_priority(object, priority);
            if is_new_copy && !was_corrupt {
                self.repairs.new_copies.insert(object);
            }
        } else if is_new_copy {
            self.repairs.mark_copied(object);
        }
    }

    /// The record does not name this core any more, or nobody waits for its image.
    pub fn on_freed(&mut self, cx: &mut Context<'_>, image: ImageId, index: LogIndex) {
        self.unpack(image, cx.now);
        let claimed = self.objects_of(image).find(|(_, known)| known.claim == index).map(|(object, _)| object);
        if let Some(object) = claimed {
            self.drop_object(cx, object);
        }
    }

    /// Like `on_freed`, for an image that was erased. Its bytes are overwritten at once.
    pub fn on_erased(&mut self, cx: &mut Context<'_>, image: ImageId, index: LogIndex) {
        self.unpack(image, cx.now);
        let claimed = self.objects_of(image).filter(|(_, known)| known.claim == index);
        let slots: Vec<Slot> =
            claimed.flat_map(|(_, known)| known.chunks.iter().filter_map(StoredChunk::slot)).collect();
        self.on_freed(cx, image, index);
        for slot in &slots {
            self.chunks.drives.mark_erased(slot.extent);
        }
    }

    /// Schedules the overwriting of free blocks after an erasure at or before `index`.
    pub fn on_erasure(&mut self, index: LogIndex, now: Now) {
        self.erase_schedule.on_erasure(&mut self.chunks, index, now.mono);
    }

    /// Core 0 has sent all claims of the records that were applied at the start.
    pub fn on_claims_complete(&mut self, cx: &mut Context<'_>) {
        self.claims_complete = true;
        self.sweep(cx);
    }

    /// Core 0 has more claims. They wait until the files are read, or their chunks would seem to be missing.
    pub fn on_claims_ready_query(&mut self, cx: &mut Context<'_>) {
        self.owes_claims_reply = self.chunks.drives.is_loading();
        if !self.owes_claims_reply {
            cx.notify(CoreId(0), CoreNote::ClaimsReady);
        }
    }

    /// The next images of which no record is known here, at most `UNCLAIMED_MAX`. After the last one it begins again.
    pub fn next_unclaimed(&mut self) -> Vec<ImageId> {
        if !self.claims_complete {
            return Vec::new();
        }
        let next = self.undecided.range((Excluded(self.queried_upto), Unbounded)).take(UNCLAIMED_MAX);
        let next: Vec<ObjectId> = next.copied().collect();
        self.queried_upto = next.last().copied().filter(|_| next.len() == UNCLAIMED_MAX).unwrap_or_default();
        let mut images: Vec<ImageId> = next.into_iter().map(|object| object.image).collect();
        images.dedup();
        images
    }

    /// What is unclaimed of these images will probably be freed. If the start found it, its cleanup goes on.
    pub fn on_decided(&mut self, images: &[ImageId], now: Now) {
        let is_from_start = |(_, known): (_, &StoredObject)| known.claim == LogIndex(0) && known.ingest.is_none();
        if images.iter().any(|&image| self.objects_of(image).any(is_from_start)) {
            self.startup_cleanup.prolong(now.mono);
        }
    }

    /// These images are decided, and no record names this core for what is unclaimed here.
    pub fn on_finished(&mut self, cx: &mut Context<'_>, images: &[ImageId]) {
        for &image in images {
            let objects_of = self.objects_of(image).filter(|(_, known)| known.claim == LogIndex(0));
            for object in objects_of.map(|(object, _)| object).collect::<Vec<_>>() {
                self.drop_object(cx, object);
            }
        }
    }

    /// The chunk of a claimed or whole object as it lies on disk. A home may know of its record before this core does.
    pub fn slot(&self, object: ObjectId, offset: u64) -> Option<Slot> {
        if let Some(slot) = self.bundled.slot(object).filter(|_| offset == 0) {
            return Some(slot);
        }
        let known = self.objects.get(&object);
        match self.chunk(ChunkId { object, number: (offset / CHUNK_BYTES_MAX as u64) as u32 })? {
            _ if known.is_some_and(|known| known.claim == LogIndex(0) && !known.is_whole) => None,
            StoredChunk::Durable(slot) => Some(slot),
            StoredChunk::Unverified(slot) | StoredChunk::Verifying(slot)
                if known.is_some_and(|known| !known.is_new_copy) =>
            {
                Some(slot)
            }
            _ => None,
        }
    }

    /// Why a chunk cannot be sent. Others give up their copies on `NotHeld`, so that needs proof.
    pub fn why_not_sent(&self, object: ObjectId, offset: u64) -> Refusal {
        if !self.claims_complete || self.undecided.contains(&object) || self.bundled.contains(object.image) {
            return Refusal::NotReady;
        }
        let id = ChunkId { object, number: (offset / CHUNK_BYTES_MAX as u64) as u32 };
        if self.is_gone(id) || Mutant::ErrorIsNotHeld.is_planted() { Refusal::NotHeld } else { Refusal::Busy }
    }

    /// Whether it is certain that no drive of this core has the chunk.
    fn is_gone(&self, id: ChunkId) -> bool {
        matches!(self.chunk(id), None | Some(StoredChunk::Missing)) && !self.chunks.drives.may_hide_chunks()
    }

    fn chunk(&self, id: ChunkId) -> Option<StoredChunk> {
        match self.objects.get(&id.object) {
            Some(known) => known.chunks.get(id.number as usize).copied(),
            None => self.packed_chunk(id),
        }
    }

    /// Uploads, claimed images, image bytes.
    pub fn counts(&self) -> (u64, u64, u64) {
        let claimed = self.objects.len() - self.undecided.len();
        (self.partial_images as u64, claimed as u64 + self.packed.claimed(), self.image_bytes)
    }

    /// Runs the periodic work: repairs, the sweep, scrubbing, erasure, and dropping abandoned uploads.
    pub fn on_tick(&mut self, cx: &mut Context<'_>) {
        self.unbundle_upto(cx.now.mono - BUNDLE_AGE_MAX);
        self.repair(cx);
        let is_up = cx.view.has_leader && cx.view.ring.member(cx.me.node).is_some_and(|member| member.up);
        if !is_up || !self.claims_complete {
            self.startup_cleanup.prolong(cx.now.mono);
        }
        self.startup_cleanup.on_tick(cx.now.mono);
        let lacks_nothing = is_up && self.claims_complete && self.sweep.is_none() && self.repairs() == 0;
        self.chunks.drives.forget_absent_files(lacks_nothing, cx.now.mono);
        self.chunks.drives.rescan(cx);
        if !self.repairs.is_backlogged() {
            self.chunks.probe(cx);
        }
        if self.claims_complete {
            self.sweep(cx);
            self.chunks.drives.on_tick(cx.view.enabled >= Version::BASE);
        }
        if self.claims_complete {
            let bytes = StoredBytes {
                core: self.image_bytes,
                node: self.image_bytes + self.siblings.image_bytes,
                fullest_drive: self.chunks.drives.fullest_bytes(),
            };
            self.scrub.on_tick(cx.now, self.objects.len() + self.packed.claimed() as usize, bytes);
        }
        let is_sorted_out = self.is_settled() && self.sweep.is_none() && !self.chunks.drives.is_loading();
        if self.erase_schedule.is_due(cx.now.mono) {
            self.verify_spares(cx);
        }
        self.erase_schedule.on_tick(&mut self.chunks, is_sorted_out, cx.now.mono);
        self.chunks.expire_cached(cx);
        let unplaceable = self.chunks.take_unplaceable(cx, |id| self.moves.contains(id));
        self.refuse_for_space(cx, unplaceable);
        let now = cx.now.mono;
        if now < self.next_scan_at || !self.claims_complete || !cx.view.has_leader {
            return;
        }
        self.next_scan_at = now + UNDECIDED_SCAN_INTERVAL;
        let idle_timeout = self.upload_idle_timeout;
        let is_idle = |object: &&ObjectId| now >= self.objects[object].touched_at + idle_timeout;
        let idle: Vec<ObjectId> = self.undecided.iter().filter(is_idle).copied().collect();
        for object in idle {
            let may_be_claimed = self.may_be_claimed(object);
            let known = self.objects.get_mut(&object).expect("listed above");
            if !may_be_claimed || Mutant::DropIdleCopy.is_planted() {
                tracing::info!(image = %object.image, "dropped an upload that nobody continued");
                self.drop_object(cx, object);
            } else if cx.requests.has_capacity() {
                // Retry after another idle timeout.
                known.touched_at = now;
                let withdraw = LeaderRequest::Withdraw {
                    image: object.image,
                    low_water: Sequence(1),
                    fingerprint: object.fingerprint,
                    refusal: Refusal::Withdrawn,
                    text: "the sender did not continue the image".to_owned(),
                    key: None,
                };
                cx.requests.submit(cx.me, cx.now, LeaderCallPurpose::Abandoned(object), withdraw, cx.out);
            }
        }
    }

    fn is_settled(&self) -> bool {
        self.claims_complete && self.startup_cleanup.is_done()
    }

    /// Whether the leader may have heard that an undecided object is whole, perhaps from an earlier process.
    fn may_be_claimed(&self, object: ObjectId) -> bool {
        let known = &self.objects[&object];
        known.is_whole
            || known.chunks.iter().any(|chunk| matches!(chunk, StoredChunk::Unverified(_) | StoredChunk::Verifying(_)))
            || self.spares.contains(object)
            || self.chunks.drives.may_hide_chunks()
    }

    /// Nobody continued an image, and its session never existed. So no record about it will follow.
    pub fn on_session_unknown(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        if self.undecided.contains(&object) {
            tracing::warn!(image = %object.image, "dropped an image of a session that no sender was ever given");
            self.drop_object(cx, object);
        }
    }

    /// Handles the read that verifies a chunk found at the start. `on_any_read` has already dealt with faults.
    pub fn on_verified(&mut self, cx: &mut Context<'_>, slot: Slot, read: Result<(), ChunkReadError>) {
        let Some(known) = self.objects.get_mut(&slot.object) else { return };
        let chunk = &mut known.chunks[slot.chunk as usize];
        match (&chunk, read) {
            (StoredChunk::Verifying(found), Ok(())) if *found == slot => *chunk = StoredChunk::Durable(slot),
            (StoredChunk::Verifying(found), Err(_)) if *found == slot => {
                *chunk = StoredChunk::Unverified(slot);
                return; // The OS refused the read. The next `StoreQuery` retries it.
            }
            (StoredChunk::Missing | StoredChunk::Unverified(_), _) => {}
            _ => return,
        }
        self.verify(cx, slot.object);
        if !self.objects[&slot.object].is_verifying() {
            self.on_durable(cx, slot.object);
            if self.objects.contains_key(&slot.object) {
                self.report_progress(cx, slot.object);
            }
        }
    }

    /// Reads the next chunk that was found at start, one at a time.
    fn verify(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        let known = self.objects.get_mut(&object).expect("the caller found it");
        if known.is_verifying() {
            return;
        }
        // Skip chunks on unhealthy drives: the sender will resend those.
        let found = known
            .chunks
            .iter_mut()
            .find(|chunk| matches!(chunk, StoredChunk::Unverified(slot) if self.chunks.drives.is_healthy(slot)));
        if let Some(chunk) = found {
            let slot = chunk.slot().expect("it was found");
            *chunk = StoredChunk::Verifying(slot);
            self.chunks.read(cx, slot, ReadPurpose::Verify);
        }
    }

    /// Makes an entry for bytes that arrive, and sets space aside for all of them.
    fn begin(&mut self, cx: &mut Context<'_>, object: ObjectId, is_outbound: bool) -> Result<(), Rejection> {
        let is_known = self.objects.contains_key(&object);
        if !self.chunks.can_write() || (!is_known && self.partial_images >= PARTIAL_IMAGES_MAX) {
            return Err(Rejection::new(Refusal::Busy, "this node has too many uploads; try again"));
        }
        if is_known {
            return Ok(());
        }
        if cx.view.ring.members().is_empty() {
            return Err(Rejection::new(Refusal::NotReady, "the node has just started; try again"));
        }
        let length = object.fingerprint.length;
        let blocks = blocks_of_image(length);
        if !self.chunks.drives.has_space_for(blocks) {
            let available = self.chunks.drives.available_bytes();
            let text = match self.siblings.free_bytes {
                0 => format!("no space: the image has {length} bytes, node {} has room for {available}", cx.me.node),
                _ => format!(
                    "no space: the image has {length} bytes, and no core of node {} has as much room",
                    cx.me.node
                ),
            };
            return Err(Rejection::new(Refusal::NoSpace, text));
        }
        if is_outbound && self.is_half_full() {
            let text = format!(
                "no space: half of node {}'s room for images is kept for receivers in this cluster",
                cx.me.node
            );
            return Err(Rejection::new(Refusal::NoSpace, text));
        }
        self.chunks.drives.record_demand(length);
        // Otherwise it would fail at a later chunk, and all before that would be sent again.
        if length > CHUNK_BYTES_MAX as u64 && self.chunks.drives.must_defragment_for(length) {
            return Err(defragmenting_refusal(cx.me.node));
        }
        self.chunks.drives.reserve(blocks);
        self.partial_images += 1;
        self.undecided.insert(object);
        self.objects.insert(object, StoredObject { reserved_blocks: blocks, ..StoredObject::new(object, cx.now.mono) });
        Ok(())
    }

    /// Whether the whole node is over half full. A link may be down for long, and its outbox must leave space for local
    /// receivers.
    fn is_half_full(&self) -> bool {
        let available_bytes = self.chunks.drives.available_bytes().saturating_add(self.siblings.free_bytes);
        available_bytes < self.image_bytes + self.siblings.image_bytes
    }

    /// Tells an ingest that the bytes are not stored here, and which other core has space for them.
    fn refuse(
        &self,
        cx: &mut Context<'_>,
        to: CoreAddress,
        object: ObjectId,
        refusal: Refusal,
        text: String,
        is_outbound: bool,
    ) {
        let ObjectId { image, fingerprint } = object;
        let Rejection { refusal, text } = if refusal == Refusal::NoSpace && !self.is_settled() {
            Rejection::new(Refusal::NotReady, "the node does not know its free space yet; try again")
        } else {
            Rejection::new(refusal, text)
        };
        let may_go_elsewhere = refusal == Refusal::NoSpace && !(is_outbound && self.is_half_full());
        let bytes = blocks_of_image(fingerprint.length) * BLOCK_BYTES as u64;
        let other_core = self.siblings.next_with_space(bytes).filter(|_| may_go_elsewhere);
        cx.send(to, PeerMessage::StoreRefused { image, fingerprint, refusal, text, other_core });
    }

    fn write(&mut self, id: ChunkId, body: Body) {
        let known = self.objects.get_mut(&id.object).expect("the caller found it");
        if let Some(replaced) = std::mem::replace(&mut known.chunks[id.number as usize], StoredChunk::Writing).slot() {
            self.image_bytes -= u64::from(replaced.length);
            self.spares.keep(replaced);
        }
        let blocks = u64::from(blocks_for(body.length)).min(known.reserved_blocks);
        known.reserved_blocks -= blocks;
        if blocks > 0 && known.reserved_blocks == 0 {
            self.partial_images -= 1;
        }
        self.chunks.drives.release_reservation(blocks);
        self.image_bytes += u64::from(body.length);
        self.chunks.write(id, body);
    }

    fn release_reservation(&mut self, object: ObjectId) {
        let known = self.objects.get_mut(&object).expect("the caller found it");
        let blocks = std::mem::take(&mut known.reserved_blocks);
        self.partial_images -= usize::from(blocks > 0);
        self.chunks.drives.release_reservation(blocks);
    }

    fn drop_object(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        self.release_reservation(object);
        if self.undecided.remove(&object) {
            self.erase_schedule.on_surplus_dropped(&mut self.chunks, cx.now.mono);
        }
        self.spares.free_all(&mut self.chunks, object);
        self.abandon_repair(cx, object);
        let known = self.objects.remove(&object).expect("the caller found it");
        for (number, chunk) in known.chunks.iter().enumerate() {
            if let Some(slot) = chunk.slot() {
                self.chunks.free(slot.extent);
            }
            if !matches!(chunk, StoredChunk::Missing) {
                self.image_bytes -= chunk_length(object.fingerprint.length, number as u64 * CHUNK_BYTES_MAX as u64);
            }
        }
        self.chunks.forget(cx, object);
    }

    /// Handles chunks for which no extent could be allocated: refuses their uploads, or pauses their repairs.
    fn refuse_for_space(&mut self, cx: &mut Context<'_>, chunks: Vec<ChunkId>) {
        for id in chunks {
            let object = id.object;
            self.moves.take(id);
            self.unbundle(object.image);
            if !matches!(self.chunk(id), Some(StoredChunk::Writing)) {
                continue;
            }
            self.vacate(id);
            // Repairs and new copies try again, too.
            self.chunks.drives.record_demand(object.fingerprint.length);
            if self.undecided.contains(&object) {
                let text = format!("no space: node {} has no room for another chunk file", cx.me.node);
                let may_defragment = self.chunks.drives.may_defragment();
                let Rejection { refusal, text } = if may_defragment {
                    defragmenting_refusal(cx.me.node)
                } else {
                    Rejection::new(Refusal::NoSpace, text)
                };
                if let Some(ingest) = self.objects[&object].ingest {
                    self.refuse(cx, ingest, object, refusal, text, false);
                }
                if !self.may_be_claimed(object) {
                    self.drop_object(cx, object);
                }
            } else if !self.objects[&object].is_new_copy {
                self.repairs.unplaced.insert(object);
                self.repairs.pause(object, cx.now.mono);
            }
        }
    }

    /// Forgets a chunk's slot. A spare takes its place, if there is one.
    fn vacate(&mut self, id: ChunkId) {
        let known = self.objects.get_mut(&id.object).expect("the caller found it");
        let spare = self.spares.take(id);
        known.chunks[id.number as usize] = spare.map_or(StoredChunk::Missing, StoredChunk::Unverified);
        known.is_whole = false;
        if spare.is_none() {
            self.image_bytes -= id.length();
        }
    }

    fn objects_of(&self, image: ImageId) -> impl Iterator<Item = (ObjectId, &StoredObject)> {
        let first = ObjectId { image, fingerprint: Fingerprint::default() };
        self.objects.range(first..).take_while(move |(object, _)| object.image == image).map(|(id, known)| (*id, known))
    }

    /// An ingest sends a bundle.
    pub fn on_store_bundle(&mut self, cx: &mut Context<'_>, from: CoreAddress, bundle: StoreBundle, body: BundleBody) {
        let StoreBundle { objects, is_outbound, readers, .. } = bundle;
        let blocks = body.images.iter().map(|image| u64::from(blocks_for(image.length))).sum();
        let has_space = !cx.view.ring.members().is_empty()
            && self.chunks.drives.has_space_for(blocks)
            && !(is_outbound && self.is_half_full());
        if has_space {
            self.chunks.drives.record_demand(body.images.iter().map(|image| image.length).max().unwrap_or(0).into());
        }
        let caching = self.chunks.caching_for(readers, cx.now.mono);
        cx.hold(body.whole.buf, body.images.len());
        for (object, image) in objects.into_iter().zip(body.images) {
            if !has_space || !self.chunks.can_write() || self.may_know(object.image) {
                self.on_store(cx, from, StoreRequest { object, offset: 0, is_outbound, is_batched: true }, image);
                continue;
            }
            self.bundled.insert(object, from, cx.now.mono);
            self.image_bytes += object.fingerprint.length;
            self.chunks.write_with(ChunkId { object, number: 0 }, image, caching);
            if Mutant::BundleReportedBeforeSync.is_planted() {
                batch_reports::report(cx, from, object);
            }
        }
        cx.release(body.whole.buf);
    }

    /// Applies a claim. Returns false if that is left to the image's rows or its `StoredObject`.
    fn claim_bundled(&mut self, claim: Claim) -> bool {
        let object = ObjectId { image: claim.image, fingerprint: claim.fingerprint };
        let is_plain = !claim.is_new_copy && !self.was_corrupt(claim.image);
        let slot = self.bundled.take_slot_if(object, |slot| is_plain && self.chunks.drives.is_healthy(slot));
        match slot {
            Some(slot) => self.packed.insert(&slot, claim.index),
            None => self.unbundle(claim.image),
        }
        slot.is_some()
    }

    /// Ends the short way of an image, if it is on it.
    fn unbundle(&mut self, image: ImageId) {
        if let Some((object, known)) = self.bundled.take(image) {
            self.add_unbundled(object, known);
        }
    }

    /// Ends the short way of all images that arrived up to that time.
    fn unbundle_upto(&mut self, time: Timestamp) {
        for (object, known) in self.bundled.take_upto(time) {
            self.add_unbundled(object, known);
        }
    }

    fn add_unbundled(&mut self, object: ObjectId, known: StoredObject) {
        self.undecided.insert(object);
        let before = self.objects.insert(object, known);
        assert!(before.is_none(), "{object:?} was known beside its bundle");
    }

    /// Whether this core may have bytes or a claim under this id.
    fn may_know(&self, image: ImageId) -> bool {
        self.bundled.contains(image)
            || self.objects_of(image).next().is_some()
            || self.packed.rows_of(image).next().is_some()
            || self.packed.deferred() > 0
    }
}

/// Packing: an idle object is only rows in `packed`, and is unpacked into `objects` when something happens to it.
impl HolderStage {
    /// Takes over the chunks of a file.
    fn load_slots(&mut self, mut slots: Vec<Slot>, now: Now) {
        slots.sort_unstable_by_key(|slot| (slot.object.image, slot.chunk));
        for slot in slots {
            let image = slot.object.image;
            self.unbundle(image);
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
    fn claim_packed(&mut self, claim: Claim) -> bool {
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

    fn packed_chunk(&self, id: ChunkId) -> Option<StoredChunk> {
        let key = (id.object.image, id.number);
        self.packed.iter_from(id.object.image, id.number).take_while(|row| (row.image, row.chunk) == key).find_map(
            |row| {
                let slot = Some(row.slot(&self.chunks.drives)).filter(|slot| slot.object == id.object)?;
                Some(if row.claim == LogIndex(0) { StoredChunk::Unverified(slot) } else { StoredChunk::Durable(slot) })
            },
        )
    }

    /// Turns an image's rows into entries of `objects`, which has all that is known of it until the turn ends.
    fn unpack(&mut self, image: ImageId, now: Now) {
        self.unbundle(image);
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
    fn pack(&mut self) {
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
    fn sweep(&mut self, cx: &mut Context<'_>) {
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

/// Compaction, as `moves` describes it.
impl HolderStage {
    /// Begins the moves that are due, at the pace of repairs unless a chunk waits for the free space.
    fn move_chunks(&mut self, cx: &mut Context<'_>) {
        let next = || self.chunks.drives.draining().map(|(file, blocks)| ((file, blocks.end), blocks.start));
        let Some(((file, end), mut block)) = self.moves.cursor.or_else(next) else {
            return;
        };
        let now = cx.now.mono;
        // The write of one that was freed meanwhile may never be reported.
        let mut in_flight = std::mem::take(&mut self.moves.in_flight);
        in_flight.retain(|(slot, _)| self.is_movable(slot));
        self.moves.in_flight = in_flight;
        for _ in 0..REPAIR_SCAN_MAX {
            let slots = self.moves.in_flight.iter().map(|(slot, _)| slot).chain(&self.moves.verifying);
            let count = slots.clone().count();
            let moving = slots.map(|slot| (u64::from(slot.length), now));
            let has_time = self.chunks.drives.is_exhausted() || self.repairs.throttle.allows(now, moving);
            let Some(slot) = self.chunks.drives.slots_in(file, block).next().filter(|slot| slot.extent.block < end)
            else {
                if count == 0 {
                    self.moves.cursor = None;
                    return self.chunks.drives.end_draining(file);
                }
                break;
            };
            if !has_time || count >= REPAIRS_MAX {
                break;
            }
            block = slot.extent.block + 1;
            if self.is_movable(&slot) {
                self.moves.in_flight.push((slot, now));
                self.chunks.read(cx, slot, ReadPurpose::Move);
            } else if self.spares.contains(slot.object)
                && !self.moves.contains(ChunkId::from_slot(&slot))
                && let Some(StoredChunk::Durable(younger)) = self.chunk(ChunkId::from_slot(&slot))
            {
                // It was moved before the start. Reading the copy frees it.
                self.moves.verifying.push(younger);
                self.chunks.read(cx, younger, ReadPurpose::Move);
            }
        }
        self.moves.cursor = Some(((file, end), block));
    }

    /// Handles the read of an original, or of a copy from before the start. `on_any_read` has already dealt with
    /// faults.
    pub fn on_move_read(&mut self, cx: &mut Context<'_>, slot: Slot, read: Result<Body, ChunkReadError>) {
        if let Some(at) = self.moves.verifying.iter().position(|checked| *checked == slot) {
            self.moves.verifying.swap_remove(at);
            if let Ok(body) = read {
                cx.release(body.buf);
            }
            return;
        }
        let id = ChunkId::from_slot(&slot);
        match read {
            Ok(body) if self.moves.contains(id) && self.chunks.can_write() => self.chunks.write(id, body),
            read => {
                self.moves.take(id);
                if let Ok(body) = read {
                    cx.release(body.buf);
                }
            }
        }
    }

    /// Handles a durable chunk that no upload or repair waits for: completes its move, or frees it.
    fn on_copy(&mut self, cx: &mut Context<'_>, copy: Slot) {
        let id = ChunkId::from_slot(&copy);
        let moved = self.moves.take(id);
        let is_unchanged = |(slot, _): &(Slot, Timestamp)| self.is_movable(slot) && slot.crc64 == copy.crc64;
        let moved = moved.filter(is_unchanged);
        let Some((original, started_at)) = moved.filter(|_| !self.chunks.drives.fails_reads(&copy)) else {
            return self.chunks.free(copy.extent);
        };
        self.unpack(id.object.image, cx.now);
        self.objects.get_mut(&id.object).expect("it has the original").chunks[id.number as usize] =
            StoredChunk::Durable(copy);
        self.chunks.free(original.extent);
        self.chunks.uncache(cx, id.object);
        self.repairs.throttle.on_done(cx.now.mono, None, id.length(), cx.now.mono - started_at);
    }

    fn is_movable(&self, slot: &Slot) -> bool {
        matches!(self.chunk(ChunkId::from_slot(slot)), Some(StoredChunk::Durable(known)) if known == *slot)
            && self.objects.get(&slot.object).is_none_or(|known| known.claim != LogIndex(0))
            && !self.repairs.is_pending(slot.object)
    }
}

/// Whether a record counts on the chunk in this very slot.
fn is_claimed(objects: &BTreeMap<ObjectId, StoredObject>, packed: &PackedObjects, slot: &Slot) -> bool {
    let Some(known) = objects.get(&slot.object) else { return packed.is_claimed(slot) };
    known.claim != LogIndex(0) && matches!(known.chunks[slot.chunk as usize], StoredChunk::Durable(own) if own == *slot)
}

/// The refusal of an image for which there is enough space, but no contiguous extent yet.
fn defragmenting_refusal(node: NodeId) -> Rejection {
    let refusal = if Mutant::NoSpaceWhileJoining.is_planted() { Refusal::NoSpace } else { Refusal::Busy };
    Rejection::new(refusal, format!("node {node} is defragmenting its store to make room for this image; try again"))
}

fn blocks_of_image(length: u64) -> u64 {
    let whole = length / CHUNK_BYTES_MAX as u64;
    let rest = (length % CHUNK_BYTES_MAX as u64) as u32;
    let tail = if rest > 0 { u64::from(blocks_for(rest)) } else { 0 };
    whole * u64::from(blocks_for(CHUNK_BYTES_MAX as u32)) + tail
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "holder_test.rs"]
mod tests;
