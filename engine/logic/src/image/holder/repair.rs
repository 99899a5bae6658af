//! Repairs the claimed chunks that are missing, corrupt, unreadable or on a failed drive, by fetching them from other
//! holders.
//!
//! ```text
//! the chunk has a slot -> read again -> right: it stays, or is written to another drive
//! it has none, or that fails -> core 0 names the other holders -> Fetch -> written, durable
//! all chunks of a new copy are here -> Copied, a record: this core is a holder
//! it is not here, and every other holder answered the same -> Lost, a record: this core is no holder any more
//! ```
//! The record is what makes an image damaged when the last holder is gone; nothing here decides that.

// A chunk that a retired drive still reads is not fetched from others. It only moves to another drive, and waits for
// space there even if another node could take the image.
//
// A holder that is silent, lags or cannot read is asked again for ever. A sender's retry cannot repair a damaged image,
// because the image already has its place.

use proto::cluster_change::LeaveMode;
use proto::copies::MISSING_PAGE;
use proto::discards::DiscardReason;
use proto::ids::{CoreAddress, CoreId, Holder, ImageId, LogIndex, ObjectId, RequestId};
use proto::limits::{CHUNK_BYTES_MAX, LOST_RECORDS_MAX};
use proto::peer::{Lane, LeaderReply, LeaderRequest, PeerMessage};
use proto::record::HolderCopies;
use proto::refusal::Refusal;
use proto::time::Timestamp;

use super::HolderStage;
use super::object::StoredChunk;
use super::repair_queue::ChunkRepair;
use crate::image::store::chunks::{ChunkId, ChunkReadError, ReadPurpose};
use crate::image::store::layout::chunk_length;
use crate::image::store::slot::{Slot, blocks_for};
use crate::io::context::Context;
use crate::io::events::{Body, CoreNote, RepairPace, RepairPriority};
use crate::io::limits::{FETCH_RETRY, FETCH_TIMEOUT, REPAIR_SCAN_MAX};
use crate::io::mutant::Mutant;
use crate::io::replies::Rejection;
use crate::io::requests::{LeaderCallPurpose, RequestOutcome};

/// This bit is set in the request ids of repairs, and never in those of deliveries.
const REPAIR_BIT: u64 = 1 << 63;

/// Whether a `Fetched` or `FetchFailed` is for a repair.
pub(crate) fn is_repair_request(request: RequestId) -> bool {
    request.0 & REPAIR_BIT != 0
}

impl HolderStage {
    /// Claimed objects that are not known to be whole on drives that work.
    pub fn repairs(&self) -> u64 {
        let may_be_more = self.sweep.is_some() && self.chunks.drives.has_retired();
        self.repairs.queue.len() as u64 + self.packed.deferred() + u64::from(may_be_more)
    }

    /// Applies core 0's pace, which keeps repairs from slowing the senders.
    pub fn on_pace(&mut self, pace: RepairPace) {
        self.repairs.throttle.set_pace(pace);
    }

    /// Moves timed-out fetches to the next holder, begins due repairs, and reports the outcomes to the leader.
    pub(super) fn repair(&mut self, cx: &mut Context<'_>) {
        self.repairs.default_priority = RepairPriority { copies: cx.view.copies.saturating_sub(1), is_received: true };
        let is_late = |repair: &ChunkRepair| {
            let asked = repair.holders.as_ref().and_then(|holders| holders.get(repair.tried));
            !repair.is_reading
                && cx.lanes.waited(*asked.unwrap_or(&cx.me), Lane::Fetch, repair.since, cx.now) >= FETCH_TIMEOUT
        };
        let late: Vec<ObjectId> =
            self.repairs.active.iter().filter(|(_, repair)| is_late(repair)).map(|(&object, _)| object).collect();
        for object in late {
            // The next holder may answer.
            self.repairs.by_request.retain(|_, other| *other != object);
            self.try_next_holder(cx, object);
        }
        if !self.claims_complete || !cx.view.has_leader {
            return;
        }
        self.begin_due(cx);
        self.report_lost(cx);
        self.request_replacements(cx);
        self.report_copied(cx);
    }

    /// Continues repairs as soon as the throttle's pause is over.
    pub(super) fn resume_repairs(&mut self, cx: &mut Context<'_>) {
        if self.repairs.throttle.take_resumed(cx.now.mono) && cx.view.has_leader {
            self.begin_due(cx);
        }
    }

    fn begin_due(&mut self, cx: &mut Context<'_>) {
        if self.repairs.is_loss_report_pending {
            return; // A copy that is being reported as lost must not be repaired meanwhile.
        }
        let now = cx.now.mono;
        for _ in 0..REPAIR_SCAN_MAX {
            if !self.repairs.may_begin(now) {
                return;
            }
            let Some(object) = self.repairs.take_due(now) else { return };
            match self.objects[&object].next_to_repair(&self.chunks.drives) {
                Some(number) => self.begin_repair(cx, ChunkId { object, number }),
                None => self.finish_if_healthy(cx, object),
            }
        }
    }

    fn begin_repair(&mut self, cx: &mut Context<'_>, id: ChunkId) {
        let chunk = self.chunk(id).expect("the caller found it");
        if self.is_readable(id) && !self.has_space_for(id) {
            return; // It is served from its failed drive until there is space.
        }
        self.repairs.begin(id, chunk.slot().is_some(), cx.now.mono);
        match chunk.slot() {
            Some(slot) => self.chunks.read(cx, slot, ReadPurpose::Repair),
            None => self.query_holders(cx, id.object),
        }
    }

    fn query_holders(&self, cx: &mut Context<'_>, object: ObjectId) {
        cx.notify(CoreId(0), CoreNote::HoldersQuery { image: object.image, index: self.objects[&object].claim });
    }

    fn has_space_for(&self, id: ChunkId) -> bool {
        self.chunks.drives.has_space_for(u64::from(blocks_for(id.length() as u32)))
    }

    fn is_readable(&self, id: ChunkId) -> bool {
        matches!(self.chunk(id), Some(StoredChunk::Durable(slot)) if !self.chunks.drives.is_unreadable(&slot))
    }

    /// Whether only another holder can supply the chunk now.
    pub(super) fn needs_fetching(&self, id: ChunkId) -> bool {
        let is_unreadable = |slot: Slot| self.chunks.drives.is_unreadable(&slot);
        self.chunk(id)
            .is_some_and(|chunk| matches!(chunk, StoredChunk::Missing) || chunk.slot().is_some_and(is_unreadable))
    }

    /// Handles a repair's read from the local drive. `on_any_read` has already dealt with faults.
    pub fn on_repair_read(&mut self, cx: &mut Context<'_>, slot: Slot, read: Result<Body, ChunkReadError>) {
        let id = ChunkId::from_slot(&slot);
        let object = slot.object;
        let Some(repair) = self.repairs.active.get_mut(&object).filter(|repair| repair.is_reading && repair.id == id)
        else {
            if let Ok(body) = read {
                cx.release(body.buf);
            }
            return;
        };
        repair.is_reading = false;
        repair.since = cx.now.mono;
        let Ok(body) = read else { return self.query_holders(cx, object) };
        let chunk = &mut self.objects.get_mut(&object).expect("it is being repaired").chunks[id.number as usize];
        if chunk.slot() == Some(slot) {
            *chunk = StoredChunk::Durable(slot);
            if self.chunks.drives.is_retired(&slot) && self.has_space_for(id) && self.chunks.can_write() {
                return self.write(id, body);
            }
        }
        cx.release(body.buf);
        self.on_repaired(cx, object);
    }

    /// Handles core 0's list of a record's holders, which is empty if no receiver waits for the image any more.
    pub fn on_holders(&mut self, cx: &mut Context<'_>, image: ImageId, index: LogIndex, holders: &[Holder]) {
        let object = self.objects_of(image).find(|(_, known)| known.claim == index).map(|(object, _)| object);
        let Some(object) = object else { return };
        let Some(repair) =
            self.repairs.active.get_mut(&object).filter(|repair| repair.holders.is_none() && !repair.is_reading)
        else {
            return;
        };
        // A node that was given up never answers, and the image would wait for it for ever.
        let is_given_up = |holder: &&Holder| {
            let member = cx.view.ring.member(holder.address.node);
            member.is_some_and(|member| member.leaving == LeaveMode::Anyway && !member.up)
        };
        let others = holders.iter().filter(|holder| !is_given_up(holder)).map(|&holder| cx.address_of(holder));
        let others = others.filter(|address| *address != cx.me);
        let mut others: Vec<CoreAddress> = others.collect();
        others.sort_by_key(|other| {
            cx.view
                .ring
                .member(other.node)
                .map_or((true, true), |it| (!it.up || cx.is_suspect(it.node), it.is_avoided()))
        });
        repair.holders = Some(others);
        self.fetch_next(cx, object);
    }

    pub(super) fn try_next_holder(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        let Some(repair) = self.repairs.active.get_mut(&object) else { return };
        repair.tried += 1;
        repair.wants_replacement = false;
        self.fetch_next(cx, object);
    }

    /// Asks the holder whose turn it is.
    fn fetch_next(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        let now = cx.now.mono;
        let repair = &self.repairs.active[&object];
        let id = repair.id;
        let Some(holders) = repair.holders.as_deref().filter(|_| self.needs_fetching(id)) else {
            return self.repairs.pause(object, now);
        };
        if repair.tried >= holders.len() {
            if !self.is_gone(id) {
                self.repairs.stranded.insert(object);
            } else {
                self.repairs.stranded.remove(&object);
                if repair.refused == holders.len() {
                    self.repairs.lost.insert(object);
                }
            }
        } else if !self.repairs.unplaced.remove(&object) && self.has_space_for(id) {
            if self.chunks.can_write() {
                return self.fetch(cx, object, id.offset());
            }
        } else if !self.is_settled() {
            return self.repairs.pause(object, now);
        } else if self.objects[&object].is_new_copy && self.is_gone(id) {
            self.request_history_trim(cx, object);
            self.repairs.lost.insert(object); // Another node may have space.
        } else {
            self.request_history_trim(cx, object);
            return self.begin_replacement(cx, object);
        }
        self.repairs.pause(object, now);
    }

    pub(super) fn fetch(&mut self, cx: &mut Context<'_>, object: ObjectId, offset: u64) {
        let repair = self.repairs.active.get_mut(&object).expect("the caller found it");
        let address = repair.holders.as_ref().expect("core 0 has named them")[repair.tried];
        repair.since = cx.now.mono;
        self.repairs.last_request += 1;
        let request = RequestId(self.repairs.last_request | REPAIR_BIT);
        self.repairs.by_request.insert(request, object);
        let ObjectId { image, fingerprint } = object;
        cx.send(address, PeerMessage::Fetch { request, image, fingerprint, offset });
    }

    /// A holder sent a chunk.
    pub fn on_repair_fetched(&mut self, cx: &mut Context<'_>, request: RequestId, offset: u64, body: Body) {
        let repair = self.repairs.by_request.remove(&request).and_then(|object| self.repairs.active.get_mut(&object));
        let Some(repair) = repair else { return cx.discard_body(DiscardReason::Outdated, body) };
        repair.since = cx.now.mono;
        let id = repair.id;
        let object = id.object;
        if repair.wants_replacement {
            cx.release(body.buf);
            return self.confirm_replacement(cx, object);
        }
        let is_asked_for = (offset, u64::from(body.length)) == (id.offset(), id.length());
        if !is_asked_for || !self.needs_fetching(id) {
            return cx.discard_body(DiscardReason::Outdated, body);
        }
        if !self.chunks.can_write() {
            return cx.discard_body(DiscardReason::QueueFull, body);
        }
        self.repairs.stranded.remove(&object);
        self.write(id, body);
        if Mutant::CopiedBeforeSync.is_planted() {
            let known = &self.objects[&object];
            if known.is_new_copy && !known.chunks.iter().any(|chunk| matches!(chunk, StoredChunk::Missing)) {
                self.repairs.mark_copied(object);
            }
        }
    }

    /// A holder does not have the chunk, or cannot send it now.
    pub fn on_repair_failed(&mut self, cx: &mut Context<'_>, request: RequestId, refusal: Refusal) {
        let Some(object) = self.repairs.by_request.remove(&request) else { return cx.discard(DiscardReason::Outdated) };
        let Some(repair) = self.repairs.active.get_mut(&object) else { return };
        repair.refused += usize::from(refusal == Refusal::NotHeld);
        self.try_next_holder(cx, object);
    }

    /// A chunk of a claimed object became durable, or proved to be.
    pub(super) fn on_repaired(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        if self.objects[&object].is_new_copy {
            self.chunks.uncache(cx, object); // Old images must not take the place of those that receivers are about to get.
        }
        self.repairs.finish(object, cx.now.mono);
        self.finish_if_healthy(cx, object);
        self.begin_due(cx);
    }

    /// Ends the repair of an object if all its chunks are healthy.
    fn finish_if_healthy(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        let known = self.objects.get_mut(&object).expect("the caller found it");
        if !known.is_healthy(&self.chunks.drives) {
            return;
        }
        self.repairs.end(object);
        self.to_pack.push(object);
        if known.sum() != Some(object.fingerprint) {
            // Some chunk differs from what was accepted, and the image's checksum cannot say which. Fetch them all.
            for chunk in &mut known.chunks {
                if let Some(slot) = std::mem::replace(chunk, StoredChunk::Missing).slot() {
                    self.image_bytes -= u64::from(slot.length);
                    self.chunks.free(slot.extent);
                }
            }
            self.spares.free_all(&mut self.chunks, object);
            self.chunks.forget(cx, object);
            self.repairs.corrupt.insert(object);
            self.repairs.enqueue(object, cx.now.mono + FETCH_RETRY);
        } else if known.is_new_copy {
            self.repairs.mark_copied(object);
            if self.repairs.copied.len() >= LOST_RECORDS_MAX {
                self.report_copied(cx);
            }
        } else {
            tracing::info!(image = %object.image, "a copy is whole again");
        }
    }

    /// The leader has answered the report of lost copies, with any outcome.
    pub fn on_lost_answer(&mut self) {
        self.repairs.is_loss_report_pending = false;
    }

    fn report_copied(&mut self, cx: &mut Context<'_>) {
        let is_report_pending = self.repairs.copied_request.is_some() || self.repairs.is_loss_report_pending;
        if self.repairs.copied.is_empty() || is_report_pending || !cx.requests.has_capacity() {
            return;
        }
        let records =
            self.repairs.copied.iter().take(LOST_RECORDS_MAX).map(|object| self.objects[object].claim).collect();
        let holder = Holder { address: cx.me, incarnation: cx.view.incarnation };
        let copied = LeaderRequest::Copied(HolderCopies { holder, records }, self.claims_upto);
        self.repairs.copied_request =
            Some(cx.requests.submit(cx.me, cx.now, LeaderCallPurpose::Copied, copied, cx.out));
    }

    /// Ends the repair of an object that loses its claim. A pending `Copied` request is dropped, so that its answer is
    /// not taken for that of a later copy. The other copies in it are reported again.
    pub(super) fn abandon_repair(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        if self.repairs.copied.contains(&object)
            && let Some(request) = self.repairs.copied_request.take()
        {
            cx.requests.forget(request);
        }
        self.repairs.end(object);
    }

    /// Handles the leader's answer to a `Copied` request. Without success, the copies are reported again.
    pub fn on_copied_answer(&mut self, asked: &LeaderRequest, answer: &RequestOutcome) {
        self.repairs.copied_request = None;
        if let (LeaderRequest::Copied(HolderCopies { records, .. }, _), RequestOutcome::Other(LeaderReply::Noted)) =
            (asked, answer)
        {
            let objects = &mut self.objects;
            self.repairs.copied.retain(|object| {
                let known = objects.get_mut(object).expect("it leaves both at once");
                known.is_new_copy = !records.contains(&known.claim);
                if !known.is_new_copy {
                    self.to_pack.push(*object);
                }
                known.is_new_copy
            });
        }
    }

    fn report_lost(&mut self, cx: &mut Context<'_>) {
        if self.repairs.lost.is_empty() || self.repairs.is_loss_report_pending || !cx.requests.has_capacity() {
            return;
        }
        let lost: Vec<ObjectId> = self.repairs.lost.iter().take(LOST_RECORDS_MAX).copied().collect();
        let records = lost.iter().map(|object| self.objects[object].claim).collect();
        // Asked again later: another holder may have come back.
        for object in &lost {
            self.repairs.lost.remove(object);
        }
        let holder = Holder { address: cx.me, incarnation: cx.view.incarnation };
        self.repairs.is_loss_report_pending = true;
        cx.requests.submit(
            cx.me,
            cx.now,
            LeaderCallPurpose::Lost,
            LeaderRequest::Lost(HolderCopies { holder, records }),
            cx.out,
        );
    }
}

/// Bytes that an operator brings from a former data directory. They end the repair of a stranded image. A damaged one
/// is reported as `Stored` once it is whole, and a `Found` record claims it. Only the log makes them count, so those of
/// an image that was received or erased are dropped.
impl HolderStage {
    /// The next page of the objects that neither a drive nor another holder supplies. While a member is down, finding
    /// that out takes a timeout for each object, so all own copies that need a repair are listed.
    pub fn stranded_after(&self, cx: &Context<'_>, after: ImageId) -> Vec<ObjectId> {
        let following = self.repairs.queue.iter_from(ObjectId { image: after, ..ObjectId::default() });
        let lists_all = cx.view.ring.members().iter().any(|member| !member.up);
        // One that was supplied stays listed until all its chunks are healthy.
        let is_stranded = |object: &ObjectId| {
            self.repairs.stranded.contains(object)
                || self.objects[object].restoring_until > Timestamp::ZERO
                || lists_all && !self.repairs.new_copies.contains(object)
        };
        following.filter(|object| object.image > after && is_stranded(object)).take(MISSING_PAGE).collect()
    }

    /// How many more of this core's copies may turn out to be stranded or lost. Claims not yet received count as one.
    pub fn unconfirmed_losses(&self) -> u64 {
        if Mutant::RepairsUncounted.is_planted() {
            return 0;
        }
        let others =
            self.repairs.new_copies.union(&self.repairs.stranded).count() as u64 + self.packed.deferred_new_copies();
        self.repairs().saturating_sub(others) + u64::from(!self.claims_complete)
    }

    /// Writes a chunk that an operator supplies, unless it is here. After an error the caller still holds the body.
    pub fn take_back(
        &mut self,
        cx: &mut Context<'_>,
        object: ObjectId,
        offset: u64,
        body: Body,
    ) -> Result<(), Rejection> {
        if u64::from(body.length) != chunk_length(object.fingerprint.length, offset) {
            return Err(Rejection::new(Refusal::BadRequest, "the image has no chunk of this offset and length"));
        }
        self.unpack(object.image, cx.now);
        self.begin(cx, object, false)?;
        let known = self.objects.get_mut(&object).expect("begun above");
        known.touched_at = cx.now.mono;
        known.restoring_until = cx.now.mono + self.upload_idle_timeout;
        let id = ChunkId { object, number: (offset / CHUNK_BYTES_MAX as u64) as u32 };
        if self.needs_fetching(id) {
            self.write(id, body);
        } else {
            cx.release(body.buf);
        }
        Ok(())
    }
}
