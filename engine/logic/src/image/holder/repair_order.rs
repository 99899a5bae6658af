//! A priority queue of repairs: the next one is the most urgent object that is due.
//!
//! An object that was taken becomes due again after a delay, until it is removed. Such retries get at most every other
//! turn while other objects wait, so objects that cannot be repaired do not starve the rest.

use std::collections::{BTreeMap, BTreeSet};

use proto::ids::ObjectId;
use proto::time::Timestamp;

use crate::io::events::RepairPriority;
use crate::io::limits::{FETCH_RETRY, REPAIR_SCAN_MAX};

/// A priority queue of repairs, with delayed retries. Each object is in one of the three sets.
#[derive(Debug, Default)]
pub(super) struct RepairQueue {
    entries: BTreeMap<ObjectId, QueuedRepair>,
    delayed: BTreeSet<(Timestamp, ObjectId)>,
    // Repairs of equal priority go in the order in which they were found. Corrupt and unreadable chunks usually share
    // the default priority, so that is their order.
    fresh: BTreeSet<(RepairPriority, Timestamp, ObjectId)>,
    retries: BTreeSet<(Timestamp, ObjectId)>,
    /// Whether the last one that was taken was a retry.
    pub was_retry: bool,
}

#[derive(Clone, Copy, Debug)]
struct QueuedRepair {
    due_at: Timestamp,
    priority: RepairPriority,
    was_tried: bool,
}

impl RepairQueue {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn contains(&self, object: ObjectId) -> bool {
        self.entries.contains_key(&object)
    }

    /// The queued objects from `first` on, in the order of their ids.
    pub fn iter_from(&self, first: ObjectId) -> impl Iterator<Item = ObjectId> {
        self.entries.range(first..).map(|(object, _)| *object)
    }

    /// Queues an object, unless it is queued already.
    pub fn add(&mut self, object: ObjectId, due_at: Timestamp, priority: RepairPriority) {
        if !self.contains(object) {
            self.insert(object, QueuedRepair { due_at, priority, was_tried: false });
        }
    }

    pub fn set_priority(&mut self, object: ObjectId, priority: RepairPriority) {
        if let Some(entry) = self.remove_entry(object) {
            self.insert(object, QueuedRepair { priority, ..entry });
        }
    }

    /// Schedules a retry after `FETCH_RETRY`.
    pub fn postpone(&mut self, object: ObjectId, now: Timestamp) {
        if let Some(entry) = self.remove_entry(object) {
            self.insert(object, QueuedRepair { due_at: now + FETCH_RETRY, was_tried: true, ..entry });
        }
    }

    pub fn remove(&mut self, object: ObjectId) {
        self.remove_entry(object);
    }

    /// Returns the next due object, and schedules its retry. Without `may_retry`, a retry is returned only if nothing
    /// else is due.
    pub fn take(&mut self, now: Timestamp, may_retry: bool) -> Option<ObjectId> {
        for _ in 0..REPAIR_SCAN_MAX {
            let Some(&(due_at, object)) = self.delayed.first().filter(|(due_at, _)| *due_at <= now) else { break };
            self.delayed.pop_first();
            match self.entries[&object] {
                QueuedRepair { was_tried: true, .. } => self.retries.insert((due_at, object)),
                QueuedRepair { priority, .. } => self.fresh.insert((priority, due_at, object)),
            };
        }
        let retry = self.retries.first().filter(|_| may_retry && !self.was_retry || self.fresh.is_empty());
        self.was_retry = retry.is_some();
        let object = retry.map(|(_, object)| *object).or(self.fresh.first().map(|(.., object)| *object))?;
        self.postpone(object, now);
        Some(object)
    }

    fn insert(&mut self, object: ObjectId, entry: QueuedRepair) {
        self.entries.insert(object, entry);
        self.delayed.insert((entry.due_at, object));
    }

    fn remove_entry(&mut self, object: ObjectId) -> Option<QueuedRepair> {
        let entry = self.entries.remove(&object)?;
        self.delayed.remove(&(entry.due_at, object));
        self.retries.remove(&(entry.due_at, object));
        self.fresh.remove(&(entry.priority, entry.due_at, object));
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(queue: &mut RepairQueue, number: u64, copies: u8, is_received: bool) {
        let mut object = ObjectId::default();
        object.image.sequence.0 = number;
        queue.add(object, Timestamp::ZERO, RepairPriority { copies, is_received });
    }

    fn order(queue: &mut RepairQueue, now: Timestamp) -> Vec<u64> {
        std::iter::from_fn(|| queue.take(now, true)).map(|object| object.image.sequence.0).collect()
    }

    #[test]
    fn fewest_copies_come_first_then_waiting_ones_and_failures_hold_up_nobody() {
        let mut queue = RepairQueue::default();
        for (number, copies, is_received) in [(1, 2, true), (2, 2, false), (3, 1, true), (4, 1, false)] {
            add(&mut queue, number, copies, is_received);
        }
        assert_eq!(order(&mut queue, Timestamp::ZERO), [4, 3, 2, 1]);
        for number in 5..7 {
            add(&mut queue, number, 3, true);
        }
        assert_eq!(order(&mut queue, Timestamp::ZERO + FETCH_RETRY), [1, 5, 2, 6, 3, 4]);
    }
}
