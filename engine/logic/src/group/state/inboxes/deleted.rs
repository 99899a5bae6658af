//! Remembers recently deleted images, so that a waiting sender is not told that they were received.
//!
//! A snapshot has only the highest record, so nodes may differ in what they remember, and applying a record must not
//! depend on it.

use std::collections::{BTreeSet, VecDeque};

use proto::ids::{InboxId, LogIndex};

use crate::io::limits::DELETED_KNOWN_MAX;

/// A bounded set of images, which knows what it may have forgotten.
#[derive(Clone, Debug, Default)]
pub(super) struct RecentDeletions {
    images: BTreeSet<(LogIndex, InboxId)>,
    order: VecDeque<(LogIndex, InboxId)>,
    /// No image with a later record was deleted.
    highest: LogIndex,
    /// `images` has every deleted image with a later record.
    forgotten: LogIndex,
}

impl RecentDeletions {
    pub fn insert(&mut self, inbox: InboxId, record: LogIndex) {
        self.images.insert((record, inbox));
        self.order.push_back((record, inbox));
        self.highest = self.highest.max(record);
        if self.order.len() > DELETED_KNOWN_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.images.remove(&oldest);
            self.forgotten = self.forgotten.max(oldest.0);
        }
    }

    /// Restores from a snapshot, which has only `highest`. All earlier deletions count as forgotten.
    pub fn restore(highest: LogIndex) -> RecentDeletions {
        RecentDeletions { highest, forgotten: highest, ..RecentDeletions::default() }
    }

    pub fn highest(&self) -> LogIndex {
        self.highest
    }

    /// Gives all nodes the same `highest`, whichever snapshot they began with.
    pub fn align(&mut self, applied: LogIndex) {
        self.highest = applied;
    }

    pub fn may_have_forgotten(&self, record: LogIndex) -> bool {
        record <= self.forgotten
    }

    pub fn contains(&self, inbox: InboxId, record: LogIndex) -> bool {
        self.images.contains(&(record, inbox))
    }

    /// The number of inboxes from which the image of this record was deleted.
    pub fn count(&self, record: LogIndex) -> u32 {
        self.images.range((record, InboxId(0))..=(record, InboxId(u64::MAX))).count() as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deletion_beyond_the_bound_puts_only_the_forgotten_records_in_doubt() {
        let mut deleted = RecentDeletions::default();
        for record in 10..=10 + DELETED_KNOWN_MAX as u64 {
            assert!(!deleted.may_have_forgotten(LogIndex(10)));
            deleted.insert(InboxId(1), LogIndex(record));
        }
        assert_eq!([10, 11].map(|record| deleted.count(LogIndex(record))), [0, 1]);
        assert_eq!([10, 11].map(|record| deleted.may_have_forgotten(LogIndex(record))), [true, false]);
    }
}
