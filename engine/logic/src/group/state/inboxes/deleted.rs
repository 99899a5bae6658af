//! The newest images that were deleted, so that a sender who waits does not take them for received.
//!
//! This is in no snapshot, so nodes may differ, and no record is judged by it.

use std::collections::{BTreeSet, VecDeque};

use proto::ids::{InboxId, LogIndex};

use crate::seam::limits::DELETED_KNOWN_MAX;

/// See the top of this file.
#[derive(Clone, Debug, Default)]
pub(super) struct Deleted {
    images: BTreeSet<(LogIndex, InboxId)>,
    order: VecDeque<(LogIndex, InboxId)>,
}

impl Deleted {
    pub fn insert(&mut self, inbox: InboxId, record: LogIndex) {
        self.images.insert((record, inbox));
        self.order.push_back((record, inbox));
        if self.order.len() > DELETED_KNOWN_MAX {
            self.order.pop_front().iter().for_each(|oldest| _ = self.images.remove(oldest));
        }
    }

    pub fn contains(&self, inbox: InboxId, record: LogIndex) -> bool {
        self.images.contains(&(record, inbox))
    }

    /// From how many inboxes.
    pub fn count(&self, record: LogIndex) -> u32 {
        self.images.range((record, InboxId(0))..=(record, InboxId(u64::MAX))).count() as u32
    }
}
