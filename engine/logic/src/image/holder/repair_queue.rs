//! The bookkeeping of repairs: which objects wait, which chunks are being fetched, and what the leader has yet to hear.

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
    /// Claimed objects that are not healthy.
    pub queue: RepairQueue,
    /// No other holder has the chunks of these.
    pub lost: BTreeSet<ObjectId>,
    /// The objects in `queue` that are new copies and have had no fault.
    pub new_copies: BTreeSet<ObjectId>,
    /// The objects in `queue` with a chunk that was corrupt or unreadable.
    pub corrupt: BTreeSet<ObjectId>,
    /// The objects in `queue` with a chunk that may still be here, but that no drive or other holder could supply.
    pub stranded: BTreeSet<ObjectId>,
    /// The objects in `queue` that lack space here. The leader will be asked to replace this holder.
    pub to_replace: BTreeSet<ObjectId>,
    /// The chunk repairs in flight; at most `REPAIRS_MAX`.
    pub active: BTreeMap<ObjectId, ChunkRepair>,
    /// The objects in `queue` whose last write found free blocks, but no contiguous extent.
    pub unplaced: BTreeSet<ObjectId>,
    pub throttle: RepairThrottle,
    /// Objects that have just got a chunk, and go first; at most `REPAIRS_MAX`.
    continuing: BTreeSet<ObjectId>,
    /// The priority of an object whose claim is not at hand.
    pub default_priority: RepairPriority,
    pub done_bytes: u64,
    pub by_request: BTreeMap<RequestId, ObjectId>,
    pub last_request: u64,
    /// The leader was told of lost copies, and has not answered.
    pub is_loss_report_pending: bool,
    /// New copies that are whole, and that the leader has yet to confirm.
    pub copied: BTreeSet<ObjectId>,
    /// The leader was told of new copies, and has not answered.
    pub copied_request: Option<RequestId>,
}

/// The fetching of one chunk.
#[derive(Debug)]
pub(super) struct ChunkRepair {
    pub id: ChunkId,
    /// The chunk is being read from this core's drive, which is tried first.
    pub is_reading: bool,
    /// There is no space for the chunk. The fetch only proves that another holder has it.
    pub wants_replacement: bool,
    /// The other holders, once core 0 has answered.
    pub holders: Option<Vec<CoreAddress>>,
    /// How many of `holders` have failed to supply this chunk.
    pub tried: usize,
    /// How many of those answered `NotHeld`.
    pub refused: usize,
    /// When the current query, fetch or write began.
    pub since: Timestamp,
    started_at: Timestamp,
    is_retry: bool,
    bytes: u64,
}

impl Repairs {
    /// Requests are numbered from a random start, so that an answer to an earlier process is ignored.
    pub fn new(entropy: u64, throttle: RepairThrottle) -> Repairs {
        Repairs { last_request: entropy >> 1, throttle, ..Repairs::default() }
    }

    /// Whether the queue is full, so that scrubbing and probing should pause.
    pub fn is_backlogged(&self) -> bool {
        self.queue.len() >= sized(REPAIR_QUEUE_MAX, 8)
    }

    /// Whether an urgent repair may still be queued. Those may fill the queue to twice its limit.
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

    /// Records that the active chunk of an object is durable. Its next chunk goes before those of other objects.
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

    /// Queues a claimed object for repair, due at `from`.
    pub fn enqueue(&mut self, object: ObjectId, from: Timestamp) {
        self.queue.add(object, from, self.default_priority);
        self.new_copies.remove(&object);
        self.copied.remove(&object);
    }

    /// Sets an object's priority, which comes from its claim.
    pub fn set_priority(&mut self, object: ObjectId, priority: RepairPriority) {
        self.queue.set_priority(object, priority);
    }

    /// Notes that a new copy is whole, for the next report to the leader.
    pub fn mark_copied(&mut self, object: ObjectId) {
        self.copied.insert(object);
    }

    /// Forgets an object that is whole, or gone.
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
        // Limit the active retries, since each may wait for an unresponsive node.
        let may_retry = self.active.values().filter(|repair| repair.is_retry).count() < REPAIRS_MAX / 2;
        let mut due = std::iter::from_fn(|| self.queue.take(now, may_retry)).take(REPAIR_SCAN_MAX);
        due.find(|object| !self.active.contains_key(object) && !self.lost.contains(object))
    }
}
