//! The objects that lack chunks, the repairs under way, and what the leader still has to hear of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use proto::ids::{Address, ObjectId, RequestId};

use super::throttle::Throttle;
use crate::image::store::chunks::ChunkId;
use crate::seam::limits::{FETCH_AGAIN_US, LACKING_MAX, REPAIR_LOOKS_MAX, REPAIRS_MAX};
use crate::seam::mutant::sized;

/// See the top of this file.
#[derive(Debug, Default)]
pub(super) struct Repairs {
    pub lacking: BTreeMap<ObjectId, u64>, // claimed objects that are not sound, and when to try next
    pub hopeless: BTreeSet<ObjectId>,     // no other holder has the chunks of these
    pub coming: BTreeSet<ObjectId>,       // of `lacking`: new copies that have had no fault
    pub bad: BTreeSet<ObjectId>,          // of `lacking`: a chunk read wrong, or not at all
    pub stranded: BTreeSet<ObjectId>, // of `lacking`: neither a drive nor another holder gave a chunk that may be here
    pub yielding: BTreeSet<ObjectId>, // of `lacking`: there is no room, and the leader is to hear it
    pub busy: BTreeMap<ObjectId, Repair>, // at most `REPAIRS_MAX`
    pub unplaced: BTreeSet<ObjectId>, // of `lacking`: the last write found free blocks, but not enough in a row
    pub throttle: Throttle,
    begun: BTreeSet<ObjectId>, // got a chunk, and are next; at most `REPAIRS_MAX`
    pub at: ObjectId,          // where the search for the next one continues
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
    bytes: u64,
}

impl Repairs {
    /// Requests are numbered from a random start, so that an answer to an earlier process is ignored.
    pub fn new(entropy: u64, bytes_per_second: u64) -> Repairs {
        Repairs { last_request: entropy >> 1, throttle: Throttle::new(bytes_per_second), ..Repairs::default() }
    }

    /// Whether so many wait that nobody should look for more.
    pub fn is_crowded(&self) -> bool {
        self.lacking.len() >= sized(LACKING_MAX, 8)
    }

    /// Whether anything is still to be done about an object.
    pub fn concerns(&self, object: ObjectId) -> bool {
        self.lacking.contains_key(&object) || self.copied.contains(&object)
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
            bytes,
        };
        self.busy.insert(id.object, repair);
    }

    /// That chunk is durable. The object's next one comes before those of other objects.
    pub fn finish(&mut self, object: ObjectId, now_us: u64) {
        if let Some(repair) = self.busy.remove(&object) {
            self.by_request.retain(|_, other| *other != object);
            self.throttle.on_done(now_us, repair.bytes, now_us - repair.begun_us);
            self.begun.insert(object);
            self.stranded.remove(&object);
        }
    }

    /// A claimed object lacks a chunk, which is fetched from then on.
    pub fn lack(&mut self, object: ObjectId, from_us: u64) {
        self.lacking.entry(object).or_insert(from_us);
        self.coming.remove(&object);
        self.copied.remove(&object);
    }

    /// A new copy is whole. The leader hears it.
    pub fn note_copied(&mut self, object: ObjectId) {
        self.copied.insert(object);
    }

    /// The object is whole, or gone.
    pub fn end(&mut self, object: ObjectId) {
        self.lacking.remove(&object);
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
            self.lacking.insert(object, now_us + FETCH_AGAIN_US);
        }
    }

    /// The next object whose time has come. Looks at a bounded number.
    pub fn take_due(&mut self, now_us: u64) -> Option<ObjectId> {
        if let Some(object) = self.begun.pop_first() {
            return Some(object);
        }
        for _ in 0..REPAIR_LOOKS_MAX {
            let next = self.lacking.range((Excluded(self.at), Unbounded)).next();
            let Some((&object, &again_us)) = next else {
                self.at = ObjectId::default();
                return None;
            };
            self.at = object;
            if now_us >= again_us && !self.busy.contains_key(&object) && !self.hopeless.contains(&object) {
                return Some(object);
            }
        }
        None
    }
}
