//! Which object is repaired next: the most urgent one whose time has come.
//!
//! An object that was taken comes again after a while, until it is removed. Such retries get at most every other turn
//! while other objects wait, so those that cannot be repaired hold up nobody.

use std::collections::{BTreeMap, BTreeSet};

use proto::ids::ObjectId;

use crate::io::events::RepairPriority;
use crate::io::limits::{FETCH_RETRY, REPAIR_SCAN_MAX};

/// A priority queue of repairs, with delayed retries. Each object is in one of the three sets.
#[derive(Debug, Default)]
pub(super) struct RepairQueue {
    entries: BTreeMap<ObjectId, QueuedRepair>,
    delayed: BTreeSet<(u64, ObjectId)>,
    fresh: BTreeSet<(RepairPriority, u64, ObjectId)>,
    retries: BTreeSet<(u64, ObjectId)>,
    /// Whether the last one that was taken was a retry.
    pub was_retry: bool,
}

#[derive(Clone, Copy, Debug)]
struct QueuedRepair {
    due_us: u64,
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

    /// In the order of their ids.
    pub fn iter_from(&self, first: ObjectId) -> impl Iterator<Item = ObjectId> {
        self.entries.range(first..).map(|(object, _)| *object)
    }

    /// Does nothing if it is there.
    pub fn add(&mut self, object: ObjectId, due_us: u64, priority: RepairPriority) {
        if !self.contains(object) {
            self.insert(object, QueuedRepair { due_us, priority, was_tried: false });
        }
    }

    pub fn set_priority(&mut self, object: ObjectId, priority: RepairPriority) {
        if let Some(entry) = self.remove_entry(object) {
            self.insert(object, QueuedRepair { priority, ..entry });
        }
    }

    /// It comes again after a while.
    pub fn postpone(&mut self, object: ObjectId, now_us: u64) {
        if let Some(entry) = self.remove_entry(object) {
            self.insert(
                object,
                QueuedRepair { due_us: now_us + proto::time::micros(FETCH_RETRY), was_tried: true, ..entry },
            );
        }
    }

    pub fn remove(&mut self, object: ObjectId) {
        self.remove_entry(object);
    }

    /// Without `may_retry`, a retry comes only if nothing else is due.
    pub fn take(&mut self, now_us: u64, may_retry: bool) -> Option<ObjectId> {
        for _ in 0..REPAIR_SCAN_MAX {
            let Some(&(due_us, object)) = self.delayed.first().filter(|(due_us, _)| *due_us <= now_us) else { break };
            self.delayed.pop_first();
            match self.entries[&object] {
                QueuedRepair { was_tried: true, .. } => self.retries.insert((due_us, object)),
                QueuedRepair { priority, .. } => self.fresh.insert((priority, due_us, object)),
            };
        }
        let retry = self.retries.first().filter(|_| may_retry && !self.was_retry || self.fresh.is_empty());
        self.was_retry = retry.is_some();
        let object = retry.map(|(_, object)| *object).or(self.fresh.first().map(|(.., object)| *object))?;
        self.postpone(object, now_us);
        Some(object)
    }

    fn insert(&mut self, object: ObjectId, entry: QueuedRepair) {
        self.entries.insert(object, entry);
        self.delayed.insert((entry.due_us, object));
    }

    fn remove_entry(&mut self, object: ObjectId) -> Option<QueuedRepair> {
        let entry = self.entries.remove(&object)?;
        self.delayed.remove(&(entry.due_us, object));
        self.retries.remove(&(entry.due_us, object));
        self.fresh.remove(&(entry.priority, entry.due_us, object));
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(agenda: &mut RepairQueue, number: u64, copies: u8, is_received: bool) {
        let mut object = ObjectId::default();
        object.image.sequence.0 = number;
        agenda.add(object, 0, RepairPriority { copies, is_received });
    }

    fn order(agenda: &mut RepairQueue, now_us: u64) -> Vec<u64> {
        std::iter::from_fn(|| agenda.take(now_us, true)).map(|object| object.image.sequence.0).collect()
    }

    #[test]
    fn fewest_copies_come_first_then_waiting_ones_and_failures_hold_up_nobody() {
        let mut agenda = RepairQueue::default();
        for (number, copies, is_received) in [(1, 2, true), (2, 2, false), (3, 1, true), (4, 1, false)] {
            add(&mut agenda, number, copies, is_received);
        }
        assert_eq!(order(&mut agenda, 0), [4, 3, 2, 1]);
        for number in 5..7 {
            add(&mut agenda, number, 3, true);
        }
        assert_eq!(order(&mut agenda, proto::time::micros(FETCH_RETRY)), [1, 5, 2, 6, 3, 4]);
    }
}
