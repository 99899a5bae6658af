//! The objects that lack chunks, the repairs under way, and what the leader still has to hear of them.

use std::collections::{BTreeMap, BTreeSet};

use proto::ids::{Address, ObjectId, RequestId};

use super::agenda::Agenda;
use super::throttle::Throttle;
use crate::image::store::chunks::ChunkId;
use crate::seam::io::Urgency;
use crate::seam::limits::{LACKING_MAX, REPAIR_LOOKS_MAX, REPAIRS_MAX};
use crate::seam::mutant::sized;

/// The repairs of one holder: waiting, under way, or not yet reported.
#[derive(Debug, Default)]
pub(super) struct Repairs {
    pub lacking: Agenda,                  // claimed objects that are not sound
    pub hopeless: BTreeSet<ObjectId>,     // no other holder has the chunks of these
    pub coming: BTreeSet<ObjectId>,       // of `lacking`: new copies that have had no fault
    pub bad: BTreeSet<ObjectId>,          // of `lacking`: a chunk read wrong, or not at all
    pub stranded: BTreeSet<ObjectId>, // of `lacking`: neither a drive nor another holder gave a chunk that may be here
    pub yielding: BTreeSet<ObjectId>, // of `lacking`: there is no room, and the leader is to hear it
    pub busy: BTreeMap<ObjectId, Repair>, // at most `REPAIRS_MAX`
    pub unplaced: BTreeSet<ObjectId>, // of `lacking`: the last write found free blocks, but not enough in a row
    pub throttle: Throttle,
    begun: BTreeSet<ObjectId>, // got a chunk, and are next; at most `REPAIRS_MAX`
    pub usual: Urgency,        // of an object whose claim is not at hand
    pub done_bytes: u64,
    pub by_request: BTreeMap<RequestId, ObjectId>,
    pub last_request: u64,
    pub is_told: bool,                     // the leader was told of lost copies, and has not answered
    pub copied: BTreeSet<ObjectId>,        // whole since the leader was told last
    pub copied_request: Option<RequestId>, // the leader was told of new copies, and has not answered
}

/// The fetching of one chunk.
#[derive(Debug)]
pub(super) struct Repair {
    pub id: ChunkId,
    pub is_reading: bool,              // from this core's drive, which is tried first
    pub is_yielding: bool,             // there is no room for what is being fetched
    pub holders: Option<Vec<Address>>, // the other ones, once core 0 has answered
    pub tried: usize,                  // of `holders`, for this chunk
    pub refused: usize,                // of these, how many do not have it
    pub since_us: u64,                 // of the question, request or write that is under way
    begun_us: u64,
    is_retry: bool,
    bytes: u64,
}

impl Repairs {
    /// Requests are numbered from a random start, so that an answer to an earlier process is ignored.
    pub fn new(entropy: u64, throttle: Throttle) -> Repairs {
        Repairs { last_request: entropy >> 1, throttle, ..Repairs::default() }
    }

    /// Whether so many wait that nobody should look for more.
    pub fn is_crowded(&self) -> bool {
        self.lacking.len() >= sized(LACKING_MAX, 8)
    }

    /// Whether there is memory for another one that should not wait behind those.
    pub fn takes_urgent(&self) -> bool {
        self.lacking.len() < 2 * sized(LACKING_MAX, 8)
    }

    /// Whether anything is still to be done about an object.
    pub fn concerns(&self, object: ObjectId) -> bool {
        self.lacking.contains(object) || self.copied.contains(&object)
    }

    /// Whether another chunk may be fetched now.
    pub fn may_begin(&self, now_us: u64) -> bool {
        let under_way = self.busy.values().map(|repair| (repair.bytes, repair.since_us));
        self.busy.len() < REPAIRS_MAX && self.throttle.allows(now_us, under_way)
    }

    /// The repair of a chunk begins.
    pub fn begin(&mut self, id: ChunkId, is_reading: bool, now_us: u64) {
        let bytes = id.length();
        self.throttle.on_begun(now_us, bytes);
        let repair = Repair {
            id,
            is_reading,
            is_yielding: false,
            holders: None,
            tried: 0,
            refused: 0,
            since_us: now_us,
            begun_us: now_us,
            is_retry: self.lacking.was_retry,
            bytes,
        };
        self.busy.insert(id.object, repair);
    }

    /// That chunk is durable. The object's next one comes before those of other objects.
    pub fn finish(&mut self, object: ObjectId, now_us: u64) {
        if let Some(repair) = self.busy.remove(&object) {
            self.by_request.retain(|_, other| *other != object);
            let source = repair.holders.as_ref().and_then(|holders| Some(holders.get(repair.tried)?.node));
            self.done_bytes += repair.bytes;
            self.throttle.on_done(now_us, (source, repair.bytes), now_us - repair.begun_us);
            self.begun.insert(object);
            self.stranded.remove(&object);
        }
    }

    /// A claimed object lacks a chunk, which is fetched from then on.
    pub fn lack(&mut self, object: ObjectId, from_us: u64) {
        self.lacking.add(object, from_us, self.usual);
        self.coming.remove(&object);
        self.copied.remove(&object);
    }

    /// Its claim says how urgent that is.
    pub fn rank(&mut self, object: ObjectId, urgency: Urgency) {
        self.lacking.rank(object, urgency);
    }

    /// A new copy is whole. The leader hears it.
    pub fn note_copied(&mut self, object: ObjectId) {
        self.copied.insert(object);
    }

    /// The object is whole, or gone.
    pub fn end(&mut self, object: ObjectId) {
        self.lacking.remove(object);
        self.coming.remove(&object);
        self.hopeless.remove(&object);
        self.yielding.remove(&object);
        self.bad.remove(&object);
        self.unplaced.remove(&object);
        self.stranded.remove(&object);
        self.begun.remove(&object);
        self.copied.remove(&object);
        if self.busy.remove(&object).is_some() {
            self.by_request.retain(|_, other| *other != object);
        }
    }

    /// Tries all holders again after a while.
    pub fn pause(&mut self, object: ObjectId, now_us: u64) {
        if self.busy.remove(&object).is_some() {
            self.by_request.retain(|_, other| *other != object);
            self.lacking.put_off(object, now_us);
        }
    }

    /// The next object whose time has come. Looks at a bounded number.
    pub fn take_due(&mut self, now_us: u64) -> Option<ObjectId> {
        if let Some(object) = self.begun.pop_first() {
            return Some(object);
        }
        // Each may wait for a silent node.
        let may_retry = self.busy.values().filter(|repair| repair.is_retry).count() < REPAIRS_MAX / 2;
        let mut due = std::iter::from_fn(|| self.lacking.take(now_us, may_retry)).take(REPAIR_LOOKS_MAX);
        due.find(|object| !self.busy.contains_key(object) && !self.hopeless.contains(object))
    }
}
