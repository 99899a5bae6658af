//! Chunks that a record says are here and that are missing or corrupt: they are fetched from the other holders.
//!
//! ```text
//! missing chunk -> the throttle allows it -> core 0 names the other holders -> Fetch -> written, durable
//! all chunks of a new copy are here -> Copied, a record: this core is a holder
//! every other holder answered that it does not have it -> Lost, a record: this core is no holder any more
//! ```
//! The record is what makes an image damaged when the last holder is gone; nothing here decides that.

use proto::error::Refusal;
use proto::ids::{Address, CoreId, Holder as Named, ImageId, LogIndex, ObjectId, RequestId};
use proto::limits::{CHUNK_BYTES_MAX, LOST_MAX};
use proto::peer::{Lane, LeaderAnswer, LeaderRequest, PeerMessage};
use proto::record::Copies;

use super::Holder;
use super::object::Chunk;
use super::repair_queue::Repair;
use crate::image::store::chunks::ChunkId;
use crate::image::store::layout::chunk_length;
use crate::image::store::slot::blocks_for;
use crate::seam::context::Context;
use crate::seam::io::{Body, CoreNote, Pace};
use crate::seam::limits::FETCH_TIMEOUT_US;
use crate::seam::mutant::Mutant;
use crate::seam::requests::{Answer, Purpose};

/// Requests of repairs have this bit, those of deliveries never.
const REPAIR_BIT: u64 = 1 << 63;

/// Whether a `Fetched` or `FetchFailed` is for a repair.
pub(crate) fn is_of_repair(request: RequestId) -> bool {
    request.0 & REPAIR_BIT != 0
}

impl Holder {
    /// Objects that wait for bytes of other holders.
    pub fn repairs(&self) -> u64 {
        self.repairs.lacking.len() as u64
    }

    /// Core 0 tells what the fetching must leave room for.
    pub fn on_pace(&mut self, pace: Pace) {
        self.repairs.throttle.pace = pace;
    }

    /// Continues what is late, begins what is due, and tells the leader what is lost.
    pub(super) fn repair(&mut self, cx: &mut Context<'_>) {
        let is_late = |repair: &Repair| {
            let asked = repair.holders.as_ref().and_then(|holders| holders.get(repair.tried));
            cx.backlogs.waited_us((*asked.unwrap_or(&cx.me), Lane::Fetch), repair.since_us, cx.now) >= FETCH_TIMEOUT_US
        };
        let late: Vec<ObjectId> =
            self.repairs.busy.iter().filter(|(_, repair)| is_late(repair)).map(|(&object, _)| object).collect();
        for object in late {
            // The next holder may answer.
            self.repairs.by_request.retain(|_, other| *other != object);
            self.repairs.busy.get_mut(&object).expect("listed above").tried += 1;
            self.fetch_next(cx, object);
        }
        if !self.claims_complete || !cx.view.contact {
            return;
        }
        self.begin_due(cx);
        self.tell_lost(cx);
        self.tell_copied(cx);
    }

    /// Goes on as soon as a rest is over.
    pub(super) fn repair_after_rest(&mut self, cx: &mut Context<'_>) {
        if self.repairs.throttle.take_rested(cx.now.mono_us) && cx.view.contact {
            self.begin_due(cx);
        }
    }

    fn begin_due(&mut self, cx: &mut Context<'_>) {
        if self.repairs.is_told {
            return; // What the leader is told to be lost must not come back meanwhile.
        }
        let now_us = cx.now.mono_us;
        while self.repairs.may_begin(now_us)
            && let Some(object) = self.repairs.take_due(now_us)
        {
            let index = self.objects[&object].claim;
            let offset = self.first_missing(object).unwrap_or(0);
            self.repairs.begin(object, chunk_length(object.fingerprint.length, offset), now_us);
            cx.tell(CoreId(0), CoreNote::HoldersAsk { image: object.image, index });
        }
    }

    /// The offset of the first chunk that an object lacks.
    fn first_missing(&self, object: ObjectId) -> Option<u64> {
        let number = self.objects[&object].chunks.iter().position(|chunk| matches!(chunk, Chunk::Missing))?;
        Some(number as u64 * CHUNK_BYTES_MAX as u64)
    }

    /// Core 0 knows who has the bytes of a record; nobody if none of its receivers waits any more.
    pub fn on_holders(&mut self, cx: &mut Context<'_>, image: ImageId, index: LogIndex, holders: &[Named]) {
        let object = self.of_image(image).find(|(_, known)| known.claim == index).map(|(object, _)| object);
        let Some(object) = object else { return };
        let Some(repair) = self.repairs.busy.get_mut(&object).filter(|repair| repair.holders.is_none()) else { return };
        let others = holders.iter().map(|holder| holder.address).filter(|address| *address != cx.me);
        let mut others: Vec<Address> = others.collect();
        others.sort_by_key(|other| cx.view.ring.member(other.node).map_or((true, true), |it| (!it.up, it.slow)));
        repair.holders = Some(others);
        self.fetch_next(cx, object);
    }

    /// Asks the next holder for the first missing chunk.
    fn fetch_next(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        let now_us = cx.now.mono_us;
        let Some(known) = self.objects.get(&object) else { return };
        let Some(offset) = self.first_missing(object) else {
            return self.verify(cx, object); // What was found at start may be right.
        };
        let Some(repair) = self.repairs.busy.get_mut(&object) else { return };
        let Some(holders) = repair.holders.as_deref() else { return };
        let Some(&address) = holders.get(repair.tried) else {
            if repair.refused == holders.len() {
                self.repairs.hopeless.insert(object);
            }
            return self.repairs.pause(object, now_us);
        };
        let blocks = blocks_for(chunk_length(object.fingerprint.length, offset) as u32);
        let has_room = self.chunks.space.has_room_for(u64::from(blocks));
        if !has_room || !self.chunks.can_write() {
            if !has_room && known.is_coming {
                self.repairs.hopeless.insert(object); // Another node may have room.
            }
            return self.repairs.pause(object, now_us);
        }
        repair.since_us = now_us;
        self.repairs.last_request += 1;
        let request = RequestId(self.repairs.last_request | REPAIR_BIT);
        self.repairs.by_request.insert(request, object);
        let ObjectId { image, fingerprint } = object;
        cx.send(address, PeerMessage::Fetch { request, image, fingerprint, offset });
    }

    /// A holder sent a chunk.
    pub fn on_repair_fetched(&mut self, cx: &mut Context<'_>, (request, offset): (RequestId, u64), body: Body) {
        let object = self.repairs.by_request.remove(&request);
        let number = (offset / CHUNK_BYTES_MAX as u64) as u32;
        let wanted = object.filter(|object| {
            let chunk = self.objects.get(object).and_then(|known| known.chunks.get(number as usize));
            let is_missing = matches!(chunk, Some(Chunk::Missing));
            is_missing && u64::from(body.length) == chunk_length(object.fingerprint.length, offset)
        });
        let Some(object) = wanted.filter(|_| self.chunks.can_write()) else { return cx.release(body.buf) };
        if let Some(repair) = self.repairs.busy.get_mut(&object) {
            repair.since_us = cx.now.mono_us;
        }
        self.write(ChunkId { object, number }, body);
        if Mutant::CopiedBeforeSync.is_planted() {
            let known = &self.objects[&object];
            if known.is_coming && !known.chunks.iter().any(|chunk| matches!(chunk, Chunk::Missing)) {
                self.repairs.note_copied(object);
            }
        }
    }

    /// A holder does not have the chunk, or cannot send it now.
    pub fn on_repair_failed(&mut self, cx: &mut Context<'_>, request: RequestId, refusal: Refusal) {
        let Some(object) = self.repairs.by_request.remove(&request) else { return };
        let Some(repair) = self.repairs.busy.get_mut(&object) else { return };
        repair.tried += 1;
        repair.refused += usize::from(refusal == Refusal::NotHeld);
        self.fetch_next(cx, object);
    }

    /// A chunk of a claimed object became durable.
    pub(super) fn on_repaired(&mut self, cx: &mut Context<'_>, object: ObjectId) {
        if self.objects[&object].is_coming {
            self.chunks.uncache(cx, object); // Old images must not take the place of those that receivers are about to get.
        }
        if let Some(sum) = self.objects[&object].sum() {
            if sum == object.fingerprint {
                self.repairs.finish(object, cx.now.mono_us);
                self.repairs.end(object);
                if self.objects[&object].is_coming {
                    self.repairs.note_copied(object);
                } else {
                    tracing::info!(image = %object.image, "repaired from another holder");
                }
                if self.repairs.copied.len() >= LOST_MAX {
                    self.tell_copied(cx);
                }
                return self.begin_due(cx);
            }
            // Some chunk is not what was accepted, and only all of them together tell.
            let known = self.objects.get_mut(&object).expect("looked at above");
            for chunk in &mut known.chunks {
                if let Some(slot) = std::mem::replace(chunk, Chunk::Missing).slot() {
                    self.image_bytes -= u64::from(slot.length);
                    self.chunks.free(slot.extent);
                }
            }
            self.chunks.forget(cx, object);
            return self.repairs.pause(object, cx.now.mono_us);
        }
        if self.first_missing(object).is_none() {
            return self.verify(cx, object); // What was found at start may be right.
        }
        self.repairs.finish(object, cx.now.mono_us);
        self.begin_due(cx);
    }

    /// The leader noted what is lost, or could not.
    pub fn on_lost_answer(&mut self) {
        self.repairs.is_told = false;
    }

    fn tell_copied(&mut self, cx: &mut Context<'_>) {
        let is_told = self.repairs.is_copied_told || self.repairs.is_told;
        if self.repairs.copied.is_empty() || is_told || !cx.requests.has_room() {
            return;
        }
        let records = self.repairs.copied.iter().take(LOST_MAX).map(|object| self.objects[object].claim).collect();
        let holder = Named { address: cx.me, incarnation: cx.view.incarnation };
        self.repairs.is_copied_told = true;
        cx.requests.ask(cx.me, cx.now, Purpose::Copied, LeaderRequest::Copied(Copies { holder, records }), cx.out);
    }

    /// The leader noted what is whole, or could not.
    pub fn on_copied_answer(&mut self, asked: &LeaderRequest, answer: &Answer) {
        self.repairs.is_copied_told = false;
        if let (LeaderRequest::Copied(Copies { records, .. }), Answer::Other(LeaderAnswer::Noted)) = (asked, answer) {
            let objects = &mut self.objects;
            self.repairs.copied.retain(|object| {
                let known = objects.get_mut(object).expect("it leaves both at once");
                known.is_coming = !records.contains(&known.claim);
                known.is_coming
            });
        }
    }

    fn tell_lost(&mut self, cx: &mut Context<'_>) {
        if self.repairs.hopeless.is_empty() || self.repairs.is_told || !cx.requests.has_room() {
            return;
        }
        let lost: Vec<ObjectId> = self.repairs.hopeless.iter().take(LOST_MAX).copied().collect();
        let records = lost.iter().map(|object| self.objects[object].claim).collect();
        // Asked again later: another holder may have come back.
        lost.iter().for_each(|object| {
            self.repairs.hopeless.remove(object);
        });
        let holder = Named { address: cx.me, incarnation: cx.view.incarnation };
        self.repairs.is_told = true;
        cx.requests.ask(cx.me, cx.now, Purpose::Lost, LeaderRequest::Lost(Copies { holder, records }), cx.out);
    }
}
