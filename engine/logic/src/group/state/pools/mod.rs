//! The leases on the images of pools.
//!
//! ```text
//! fresh --Lease--> leased --Done, or its result--> gone
//!                    | given back, or its time is over
//!                    v
//!                 waiting --Lease--> leased ...
//!                    | last attempt, rejected, or damaged
//!                    v
//!                 failed --Revive--> waiting
//! ```
//! An image that is neither fresh nor gone is *dispatched*, and has an item here. No image up to its pool's `acked` is
//! fresh; later ones are dispatched only when they were named by their place. A gone image may be retained.
//!
//! | file | decides |
//! |---|---|
//! | `mod` | the items, their indexes, and the leases that have ended |
//! | `attempts` | who gets the next attempt, and how a failed one is counted |
//! | `outputs` | which further outputs an attempt need not send again |

mod attempts;
mod outputs;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::lease_batches::lease_ids;
use proto::pools::{PLACES_MAX, PoolStage, PoolStatus, WorkStatus};
use proto::snapshot::{AttemptedItem, SpentLeaseItem};
use proto::time::LogTime;

pub(crate) use self::attempts::LeaseRequest;
use super::shared::{CowMap, InboxPlace};
use crate::io::mutant::Mutant;

/// A pool, and the id of one of its leases.
pub(crate) type LeaseKey = (InboxId, u64);

/// The dispatched images of all pools, and their leases. A lease holds one image. Every change goes through `set` or
/// `set_spent`, which keep the indexes.
#[derive(Clone, Debug, Default)]
pub struct LeaseTable {
    dispatched: CowMap<InboxPlace, AttemptedItem>,
    spent: CowMap<LeaseKey, SpentLeaseItem>,
    contents: CowMap<(InboxPlace, u32), u64>, // of accepted outputs, by input and number
    // Indexes.
    pools: BTreeMap<InboxId, PoolIndex>, // only pools with dispatched images
    held: BTreeMap<LeaseKey, InboxSeq>,
    lapsed: BTreeSet<(LeaseKey, InboxSeq)>,
    deadlines: BTreeSet<(LogTime, InboxPlace)>, // of the leased ones
    spent_times: BTreeSet<(LogTime, LeaseKey)>,
    /// Images that the present record has changed without leasing them. Empty between records.
    unleased: VecDeque<InboxPlace>,
}

#[derive(Clone, Debug, Default)]
struct PoolIndex {
    counts: PoolStatus,
    rejected: u64,                        // failed images that a reviewer rejected
    waits: BTreeSet<(LogTime, InboxSeq)>, // waiting images, by the end of their retry delay
}

impl PoolIndex {
    fn count_of(&mut self, stage: PoolStage) -> &mut u64 {
        match stage {
            PoolStage::Leased => &mut self.counts.leased,
            PoolStage::Waiting => &mut self.counts.waiting,
            PoolStage::Failed => &mut self.counts.failed,
        }
    }
}

impl LeaseTable {
    /// Whether an image of a pool has been leased, and is not gone.
    pub fn is_dispatched(&self, place: InboxPlace) -> bool {
        self.dispatched.contains_key(&place)
    }

    /// Whether a reviewer holds the image, under a lease that asked for this place.
    pub fn is_reviewed(&self, place: InboxPlace) -> bool {
        self.get(place).is_some_and(|out| !out.reviewer.is_empty())
    }

    /// The stage and attempts of a dispatched image.
    pub fn work_at(&self, place: InboxPlace) -> Option<WorkStatus> {
        self.get(place).map(|out| out.work.clone())
    }

    /// Whether a lease has an image, or had one lately.
    pub fn knows(&self, inbox: InboxId, lease: u64) -> bool {
        let is_spent = self.spent.contains_key(&(inbox, lease)) && !Mutant::LeaseAgain.is_planted();
        self.held.contains_key(&(inbox, lease)) || is_spent
    }

    /// Whether a lease ran out, and its worker may still say how the attempt ended.
    pub fn has_lapsed(&self, inbox: InboxId, lease: u64) -> bool {
        self.lapsed_place((inbox, lease)).is_some()
    }

    /// When the lease is over, if it has an image.
    pub fn deadline_of(&self, inbox: InboxId, lease: u64) -> Option<LogTime> {
        self.leased_by((inbox, lease)).map(|out| LogTime::from_millis(out.until_ms))
    }

    /// The pool whose lease ends first, and when.
    pub fn first_deadline(&self) -> Option<(InboxId, LogTime)> {
        self.deadlines.first().map(|&(deadline, (inbox, _))| (inbox, deadline))
    }

    /// The images still held by the `count` leases from `first` on.
    pub fn held_by(&self, inbox: InboxId, first: u64, count: u32) -> impl Iterator<Item = &AttemptedItem> {
        lease_ids(first, count).filter_map(move |lease| self.leased_by((inbox, lease)))
    }

    /// All leased images, by pool and lease.
    pub fn leased(&self) -> impl Iterator<Item = &AttemptedItem> {
        self.held.iter().map(|(&(inbox, _), &place)| self.at((inbox, place)))
    }

    /// How many workers have images of a pool: one for each single lease, and one for all batches of a name.
    // `helio list` adds idle workers and those that have just finished a batch. It leaves out a worker that is backing
    // off, since that neither holds nor asks for an image.
    pub fn busy_workers(&self, inbox: InboxId) -> u64 {
        let places = self.held.range((inbox, 0)..=(inbox, u64::MAX)).map(|(_, &place)| place);
        let mut singles = 0;
        let mut names = BTreeSet::new();
        for out in places.map(|place| self.at((inbox, place))) {
            if out.is_shared {
                names.insert(&out.worker);
            } else {
                singles += 1;
            }
        }
        singles + names.len() as u64
    }

    /// The images that are dispatched, of all pools.
    pub(crate) fn all(&self) -> &BTreeMap<InboxPlace, AttemptedItem> {
        &self.dispatched
    }

    pub(crate) fn get(&self, place: InboxPlace) -> Option<&AttemptedItem> {
        self.dispatched.get(&place)
    }

    /// The item of a dispatched image. Panics if there is none.
    pub(crate) fn at(&self, place: InboxPlace) -> &AttemptedItem {
        &self.dispatched[&place]
    }

    pub(crate) fn stage_at(&self, place: InboxPlace) -> Option<PoolStage> {
        self.get(place).map(|out| out.work.stage)
    }

    /// The dispatched images of one pool in a range of places, which must not be empty.
    pub(crate) fn within(
        &self,
        inbox: InboxId,
        places: RangeInclusive<u64>,
    ) -> impl DoubleEndedIterator<Item = &AttemptedItem> {
        self.dispatched.range((inbox, InboxSeq(*places.start()))..=(inbox, InboxSeq(*places.end()))).map(|(_, out)| out)
    }

    /// The image that a lease holds.
    pub(crate) fn leased_by(&self, lease: LeaseKey) -> Option<&AttemptedItem> {
        self.get((lease.0, *self.held.get(&lease)?))
    }

    pub(crate) fn counts(&self, inbox: InboxId) -> PoolStatus {
        self.pools.get(&inbox).map(|pool| pool.counts).unwrap_or_default()
    }

    /// How many of a pool's failed images reviewers have rejected.
    pub(crate) fn rejected(&self, inbox: InboxId) -> u64 {
        self.pools.get(&inbox).map_or(0, |pool| pool.rejected)
    }

    /// Dispatches a fresh image of a pool, without counting an attempt.
    pub(crate) fn add(&mut self, at: InboxPlace, record: LogIndex) {
        let (inbox, place) = at;
        self.set(AttemptedItem {
            inbox,
            place,
            record,
            work: WorkStatus { stage: PoolStage::Waiting, attempts: 0, reason: String::new() },
            until_ms: 0,
            lease: 0,
            since_ms: 0,
            was_failed: false,
            worker: String::new(),
            lapsed: 0,
            outputs: 0,
            is_shared: false,
            reviewer: String::new(),
            is_rejected: false,
        });
    }

    /// Forgets an image that leaves its pool. Returns its record, if it was dispatched.
    pub(crate) fn remove(&mut self, place: InboxPlace) -> Option<LogIndex> {
        let old = self.unindex(place, 0)?;
        self.forget_outputs(place);
        if self.counts(place.0).attempted() == 0 {
            self.pools.remove(&place.0);
        }
        Some(old.record)
    }

    /// Takes one of the images that the present record has changed without leasing them.
    pub(crate) fn take_unleased(&mut self) -> Option<InboxPlace> {
        self.unleased.pop_front()
    }

    /// Ignores from now on what the worker of an expired lease says about an image.
    pub(crate) fn forget_lapsed(&mut self, place: InboxPlace) {
        if let Some(out) = self.get(place).filter(|out| out.lapsed != 0) {
            self.set(AttemptedItem { lapsed: 0, ..out.clone() });
        }
    }

    /// Forgets spent leases whose time is over. This runs as part of other records, so it needs none of its own.
    pub(crate) fn forget_spent(&mut self, now: LogTime) {
        for _ in 0..PLACES_MAX {
            let Some(&(_, lease)) = self.spent_times.first().filter(|(until, _)| *until <= now) else {
                return;
            };
            self.set_spent(lease, None);
        }
    }

    pub(crate) fn freeze(&mut self) {
        self.dispatched.freeze();
        self.contents.freeze();
        self.spent.freeze();
    }

    pub(crate) fn thaw(&mut self) {
        self.dispatched.thaw();
        self.contents.thaw();
        self.spent.thaw();
    }

    /// See `CowMap::take_frozen`.
    pub(crate) fn take_frozen(&mut self) -> Option<Vec<AttemptedItem>> {
        let mut dispatched: Vec<AttemptedItem> =
            self.dispatched.take_frozen()?.into_iter().map(|(_, out)| out).collect();
        if Mutant::SnapshotForgetsAttempts.is_planted() {
            for out in &mut dispatched {
                out.work.attempts = 0;
            }
        }
        Some(dispatched)
    }

    pub(crate) fn take_frozen_spent(&mut self) -> Option<Vec<SpentLeaseItem>> {
        Some(self.spent.take_frozen()?.into_iter().map(|(_, spent)| spent).collect())
    }

    /// Adds an image of a snapshot. `None` if its lease is impossible.
    pub(crate) fn restore(&mut self, out: AttemptedItem) -> Option<()> {
        let is_valid = (out.work.stage == PoolStage::Leased) == (out.lease != 0) && !self.knows(out.inbox, out.lease);
        if !is_valid {
            return None;
        }
        self.set(out);
        self.unleased.clear();
        Some(())
    }

    /// Adds a spent lease of a snapshot. `None` if its id is 0 or already known.
    pub(crate) fn restore_spent(&mut self, spent: SpentLeaseItem) -> Option<()> {
        let is_valid = spent.lease != 0 && !self.knows(spent.inbox, spent.lease);
        if !is_valid {
            return None;
        }
        self.set_spent((spent.inbox, spent.lease), Some(spent));
        Some(())
    }

    #[cfg(test)]
    pub(crate) fn sizes(&self) -> [usize; 5] {
        [self.pools.len(), self.held.len(), self.deadlines.len(), self.spent.len(), self.spent_times.len()]
    }

    fn lapsed_place(&self, lease: LeaseKey) -> Option<InboxPlace> {
        let mut found = self.lapsed.range((lease, InboxSeq(0))..=(lease, InboxSeq(u64::MAX)));
        found.next().map(|&(_, place)| (lease.0, place))
    }

    /// Replaces what is known of an image.
    fn set(&mut self, new: AttemptedItem) {
        assert_eq!(new.work.stage == PoolStage::Leased, new.lease != 0, "{new:?}");
        let AttemptedItem { inbox, place, lease, until_ms, .. } = new;
        let until = LogTime::from_millis(until_ms);
        self.unindex((inbox, place), lease);
        let pool = self.pools.entry(inbox).or_default();
        *pool.count_of(new.work.stage) += 1;
        pool.rejected += u64::from(new.is_rejected && new.work.stage == PoolStage::Failed);
        if new.work.stage == PoolStage::Waiting {
            pool.waits.insert((until, place));
        } else if new.work.stage == PoolStage::Leased {
            assert!(self.held.insert((inbox, lease), place).is_none(), "a lease holds one image: {new:?}");
            self.deadlines.insert((until, (inbox, place)));
        }
        if new.work.stage != PoolStage::Leased {
            self.unleased.push_back((inbox, place));
        }
        if new.lapsed != 0 {
            self.lapsed.insert(((inbox, new.lapsed), place));
        }
        self.dispatched.insert((inbox, place), new);
    }

    /// Removes an item. Its lease is spent, unless that is `next_lease`.
    fn unindex(&mut self, place: InboxPlace, next_lease: u64) -> Option<AttemptedItem> {
        let old = self.dispatched.remove(place)?;
        let AttemptedItem { inbox, lease, until_ms, .. } = old;
        let until = LogTime::from_millis(until_ms);
        let pool = self.pools.get_mut(&inbox).expect("it counts this image");
        *pool.count_of(old.work.stage) -= 1;
        pool.rejected -= u64::from(old.is_rejected && old.work.stage == PoolStage::Failed);
        pool.waits.remove(&(until, place.1));
        self.held.remove(&(inbox, lease));
        self.lapsed.remove(&((inbox, old.lapsed), place.1));
        self.deadlines.remove(&(until, place));
        if lease != 0 && lease != next_lease {
            self.set_spent((inbox, lease), Some(SpentLeaseItem { inbox, lease, until_ms }));
        }
        Some(old)
    }

    fn set_spent(&mut self, lease: LeaseKey, new: Option<SpentLeaseItem>) {
        if let Some(old) = self.spent.remove(lease) {
            self.spent_times.remove(&(LogTime::from_millis(old.until_ms), lease));
        }
        if let Some(new) = new {
            self.spent_times.insert((LogTime::from_millis(new.until_ms), lease));
            self.spent.insert(lease, new);
        }
    }
}
