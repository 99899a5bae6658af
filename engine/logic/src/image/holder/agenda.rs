//! Which object is repaired next: the most urgent one whose time has come.
//!
//! An object that was taken comes again after a while, until it is removed. Such retries get at most every other turn
//! while other objects wait, so those that cannot be repaired hold up nobody.

use std::collections::{BTreeMap, BTreeSet};

use proto::ids::ObjectId;

use crate::seam::io::Urgency;
use crate::seam::limits::{FETCH_AGAIN_US, REPAIR_LOOKS_MAX};

/// A priority queue of repairs, with delayed retries. Each object is in one of the three sets.
#[derive(Debug, Default)]
pub(super) struct Agenda {
    entries: BTreeMap<ObjectId, Entry>,
    later: BTreeSet<(u64, ObjectId)>,
    fresh: BTreeSet<(Urgency, u64, ObjectId)>,
    retries: BTreeSet<(u64, ObjectId)>,
    /// Whether the last one that was taken was a retry.
    pub was_retry: bool,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    due_us: u64,
    urgency: Urgency,
    was_tried: bool,
}

impl Agenda {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn contains(&self, object: ObjectId) -> bool {
        self.entries.contains_key(&object)
    }

    /// In the order of their ids.
    pub fn from(&self, first: ObjectId) -> impl Iterator<Item = ObjectId> {
        self.entries.range(first..).map(|(object, _)| *object)
    }

    /// Does nothing if it is there.
    pub fn add(&mut self, object: ObjectId, due_us: u64, urgency: Urgency) {
        if !self.contains(object) {
            self.insert(object, Entry { due_us, urgency, was_tried: false });
        }
    }

    pub fn rank(&mut self, object: ObjectId, urgency: Urgency) {
        if let Some(entry) = self.take_out(object) {
            self.insert(object, Entry { urgency, ..entry });
        }
    }

    /// It comes again after a while.
    pub fn put_off(&mut self, object: ObjectId, now_us: u64) {
        if let Some(entry) = self.take_out(object) {
            self.insert(object, Entry { due_us: now_us + FETCH_AGAIN_US, was_tried: true, ..entry });
        }
    }

    pub fn remove(&mut self, object: ObjectId) {
        self.take_out(object);
    }

    /// Without `may_retry`, a retry comes only if nothing else is due.
    pub fn take(&mut self, now_us: u64, may_retry: bool) -> Option<ObjectId> {
        for _ in 0..REPAIR_LOOKS_MAX {
            let Some(&(due_us, object)) = self.later.first().filter(|(due_us, _)| *due_us <= now_us) else { break };
            self.later.pop_first();
            match self.entries[&object] {
                Entry { was_tried: true, .. } => self.retries.insert((due_us, object)),
                Entry { urgency, .. } => self.fresh.insert((urgency, due_us, object)),
            };
        }
        let retry = self.retries.first().filter(|_| may_retry && !self.was_retry || self.fresh.is_empty());
        self.was_retry = retry.is_some();
        let object = retry.map(|(_, object)| *object).or(self.fresh.first().map(|(.., object)| *object))?;
        self.put_off(object, now_us);
        Some(object)
    }

    fn insert(&mut self, object: ObjectId, entry: Entry) {
        self.entries.insert(object, entry);
        self.later.insert((entry.due_us, object));
    }

    fn take_out(&mut self, object: ObjectId) -> Option<Entry> {
        let entry = self.entries.remove(&object)?;
        self.later.remove(&(entry.due_us, object));
        self.retries.remove(&(entry.due_us, object));
        self.fresh.remove(&(entry.urgency, entry.due_us, object));
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(agenda: &mut Agenda, number: u64, copies: u8, is_received: bool) {
        let mut object = ObjectId::default();
        object.image.sequence.0 = number;
        agenda.add(object, 0, Urgency { copies, is_received });
    }

    fn order(agenda: &mut Agenda, now_us: u64) -> Vec<u64> {
        std::iter::from_fn(|| agenda.take(now_us, true)).map(|object| object.image.sequence.0).collect()
    }

    #[test]
    fn fewest_copies_come_first_then_waiting_ones_and_failures_hold_up_nobody() {
        let mut agenda = Agenda::default();
        for (number, copies, is_received) in [(1, 2, true), (2, 2, false), (3, 1, true), (4, 1, false)] {
            add(&mut agenda, number, copies, is_received);
        }
        assert_eq!(order(&mut agenda, 0), [4, 3, 2, 1]);
        (5..7).for_each(|number| add(&mut agenda, number, 3, true));
        assert_eq!(order(&mut agenda, FETCH_AGAIN_US), [1, 5, 2, 6, 3, 4]);
    }
}
