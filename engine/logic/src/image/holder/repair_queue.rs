//! The objects that lack chunks, the repairs under way, and what the leader still has to hear of them.

use std::collections::{BTreeMap, BTreeSet};

use proto::ids::{CoreAddress, ObjectId, RequestId};
use proto::time::Timestamp;

use super::repair_order::RepairQueue;
use super::throttle::RepairThrottle;
use crate::image::store::chunks::ChunkId;
use crate::io::events::RepairPriority;
use crate::io::limits::{REPAIR_QUEUE_MAX, REPAIR_SCAN_MAX, REPAIRS_MAX};
use crate::io::mutant::sized;

/// The repairs of one holder: waiting, under way, or not yet reported.
#[derive(Debug, Default)]
pub(super) struct Repairs {
    pub queue: RepairQueue,                      // claimed objects that are not sound
    pub lost: BTreeSet<ObjectId>,                // no other holder has the chunks of these
    pub new_copies: BTreeSet<ObjectId>,          // of `queue`: new copies that have had no fault
    pub corrupt: BTreeSet<ObjectId>,             // of `queue`: a chunk read wrong, or not at all
    pub stranded: BTreeSet<ObjectId>, // of `queue`: neither a drive nor another holder gave a chunk that may be here
    pub to_replace: BTreeSet<ObjectId>, // of `queue`: there is no room, and the leader is to hear it
    pub active: BTreeMap<ObjectId, ChunkRepair>, // at most `REPAIRS_MAX`
    pub unplaced: BTreeSet<ObjectId>, // of `queue`: the last write found free blocks, but not enough in a row
    pub throttle: RepairThrottle,
    continuing: BTreeSet<ObjectId>, // got a chunk, and are next; at most `REPAIRS_MAX`
    pub default_priority: RepairPriority, // of an object whose claim is not at hand
    pub done_bytes: u64,
    pub by_request: BTreeMap<RequestId, ObjectId>,
    pub last_request: u64,
    pub is_loss_report_pending: bool, // the leader was told of lost copies, and has not answered
    pub copied: BTreeSet<ObjectId>,   // whole since the leader was told last
    pub copied_request: Option<RequestId>, // the leader was told of new copies, and has not answered
}

/// The fetching of one chunk.
#[derive(Debug)]
pub(super) struct ChunkRepair {
    pub id: ChunkId,
    pub is_reading: bool,                  // from this core's drive, which is tried first
    pub wants_replacement: bool,           // there is no room for what is being fetched
    pub holders: Option<Vec<CoreAddress>>, // the other ones, once core 0 has answered
    pub tried: usize,                      // of `holders`, for this chunk
    pub refused: usize,                    // of these, how many do not have it
    pub since: Timestamp,                  // of the question, request or write that is under way
    started_at: Timestamp,
    is_retry: bool,
    bytes: u64,
}

impl Repairs {
    /// Requests are numbered from a random start, so that an answer to an earlier process is ignored.
    pub fn new(entropy: u64, throttle: RepairThrottle) -> Repairs {
        Repairs { last_request: entropy >> 1, throttle, ..Repairs::default() }
    }

    /// Whether so many wait that nobody should look for more.
    pub fn is_backlogged(&self) -> bool {
        self.queue.len() >= sized(REPAIR_QUEUE_MAX, 8)
    }

    /// Whether there is memory for another one that should not wait behind those.
    pub fn accepts_urgent(&self) -> bool {
        self.queue.len() < 2 * sized(REPAIR_QUEUE_MAX, 8)
    }

    /// Whether anything is still to be done about an object.
    pub fn is_pending(&self, object: ObjectId) -> bool {
        self.queue.contains(object) || self.copied.contains(&object)
    }

    /// Whether another chunk may be fetched now.
    pub fn may_begin(&self, now: Timestamp) -> bool {
        let in_flight = self.active.values().map(|repair| (repair.bytes, repair.since));
        self.active.len() < REPAIRS_MAX && self.throttle.allows(now, in_flight)
    }

    /// The repair of a chunk begins.
    pub fn begin(&mut self, id: ChunkId, is_reading: bool, now: Timestamp) {
        let bytes = id.length();
        self.throttle.on_started(now, bytes);
        let repair = ChunkRepair {
            id,
            is_reading,
            wants_replacement: false,
            holders: None,
            tried: 0,
            refused: 0,
            since: now,
            started_at: now,
            is_retry: self.queue.was_retry,
            bytes,
        };
        self.active.insert(id.object, repair);
    }

    /// That chunk is durable. The object's next one comes before those of other objects.
    pub fn finish(&mut self, object: ObjectId, now: Timestamp) {
        if let Some(repair) = self.active.remove(&object) {
            self.by_request.retain(|_, other| *other != object);
            let source = repair.holders.as_ref().and_then(|holders| Some(holders.get(repair.tried)?.node));
            self.done_bytes += repair.bytes;
            self.throttle.on_done(now, source, repair.bytes, now - repair.started_at);
            self.continuing.insert(object);
            self.stranded.remove(&object);
        }
    }

    /// A claimed object lacks a chunk, which is fetched from then on.
    pub fn enqueue(&mut self, object: ObjectId, from: Timestamp) {
        self.queue.add(object, from, self.default_priority);
        self.new_copies.remove(&object);
        self.copied.remove(&object);
    }

    /// Its claim says how urgent that is.
    pub fn set_priority(&mut self, object: ObjectId, priority: RepairPriority) {
        self.queue.set_priority(object, priority);
    }

    /// A new copy is whole. The leader hears it.
    pub fn mark_copied(&mut self, object: ObjectId) {
        self.copied.insert(object);
    }

    /// The object is whole, or gone.
    pub fn end(&mut self, object: ObjectId) {
        self.queue.remove(object);
        self.new_copies.remove(&object);
        self.lost.remove(&object);
        self.to_replace.remove(&object);
        self.corrupt.remove(&object);
        self.unplaced.remove(&object);
        self.stranded.remove(&object);
        self.continuing.remove(&object);
        self.copied.remove(&object);
        if self.active.remove(&object).is_some() {
            self.by_request.retain(|_, other| *other != object);
        }
    }

    /// Tries all holders again after a while.
    pub fn pause(&mut self, object: ObjectId, now: Timestamp) {
        if self.active.remove(&object).is_some() {
            self.by_request.retain(|_, other| *other != object);
            self.queue.postpone(object, now);
        }
    }

    /// The next object whose time has come. Looks at a bounded number.
    pub fn take_due(&mut self, now: Timestamp) -> Option<ObjectId> {
        if let Some(object) = self.continuing.pop_first() {
            return Some(object);
        }
        // Each may wait for a silent node.
        let may_retry = self.active.values().filter(|repair| repair.is_retry).count() < REPAIRS_MAX / 2;
        let mut due = std::iter::from_fn(|| self.queue.take(now, may_retry)).take(REPAIR_SCAN_MAX);
        due.find(|object| !self.active.contains_key(object) && !self.lost.contains(object))
    }
}
