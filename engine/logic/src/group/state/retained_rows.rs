//! The table of retained images by inbox and place, and the indexes that follow from it. The order of its columns is a part of the format.

use std::collections::{BTreeMap, BTreeSet};

use proto::ids::{InboxId, InboxSeq, LogIndex};

use super::pool_items::Place;
use crate::seam::table::Table;

/// Inbox, place, record, and when it was received: by log time, and in seconds by the leader's wall clock.
pub(super) type RetainedRow = [u64; 5];

/// See the top of this file.
#[derive(Clone, Debug, Default)]
pub(super) struct RetainedRows {
    pub table: Table<2, 5>,
    by_age: Table<3, 3>, // inbox, log time, place: a pool's images are received in any order
    pub inboxes: BTreeMap<InboxId, Sum>, // that have rows, also unregistered ones
    schedules: BTreeMap<InboxId, Schedule>,
    pub due: BTreeSet<(u64, InboxId)>,      // see `Schedule`
    pub yielding: BTreeSet<(u64, InboxId)>, // the same
    pub by_default: Sum,                    // of those in `yielding`
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Sum {
    pub images: u64,
    pub bytes: u64,
}

/// When an inbox loses its next image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Schedule {
    /// By its own limits.
    pub due_ms: Option<u64>,
    /// If it retains by default: when its oldest image was received.
    pub oldest_ms: Option<u64>,
}

impl RetainedRows {
    pub fn sum_of(&self, inbox: InboxId) -> Sum {
        self.inboxes.get(&inbox).copied().unwrap_or_default()
    }

    pub fn record_at(&self, (inbox, place): Place) -> Option<LogIndex> {
        self.table.get([inbox.0, place.0]).map(|row| LogIndex(row[2]))
    }

    /// By the leader's wall clock.
    pub fn received_ms(&self, (inbox, place): Place) -> Option<u64> {
        self.table.get([inbox.0, place.0]).map(|row| row[4].saturating_mul(1000))
    }

    /// The image that was accepted first.
    pub fn first(&self, inbox: InboxId) -> Option<(InboxSeq, LogIndex)> {
        self.table.range([inbox.0, 0], [inbox.0, u64::MAX]).next().map(|row| (InboxSeq(row[1]), LogIndex(row[2])))
    }

    /// The one that was received first, after the log time of that.
    pub fn oldest(&self, inbox: InboxId) -> Option<(u64, InboxSeq)> {
        let [found, log_ms, place] = self.by_age.from([inbox.0, 0, 0]).next()?;
        (found == inbox.0).then_some((log_ms, InboxSeq(place)))
    }

    /// Counts a row that has entered the table.
    pub fn index(&mut self, [inbox, place, _, log_ms, _]: RetainedRow, length: u64) {
        self.by_age.insert([inbox, log_ms, place]);
        self.count(InboxId(inbox), |sum| Sum { images: sum.images + 1, bytes: sum.bytes + length });
    }

    pub fn remove(&mut self, (inbox, place): Place, length: u64) {
        let row = self.table.remove([inbox.0, place.0]).expect("the caller found it");
        self.by_age.remove([inbox.0, row[3], place.0]);
        self.count(inbox, |sum| Sum { images: sum.images - 1, bytes: sum.bytes - length });
    }

    pub fn schedule(&mut self, inbox: InboxId, new: Schedule) {
        let old =
            if new == Schedule::default() { self.schedules.remove(&inbox) } else { self.schedules.insert(inbox, new) };
        let old = old.unwrap_or_default();
        if old == new {
            return;
        }
        old.due_ms.iter().for_each(|&due_ms| _ = self.due.remove(&(due_ms, inbox)));
        self.due.extend(new.due_ms.map(|due_ms| (due_ms, inbox)));
        let sum = self.sum_of(inbox);
        if let Some(oldest_ms) = old.oldest_ms {
            self.yielding.remove(&(oldest_ms, inbox));
            self.by_default.images -= sum.images;
            self.by_default.bytes -= sum.bytes;
        }
        if let Some(oldest_ms) = new.oldest_ms {
            self.yielding.insert((oldest_ms, inbox));
            self.by_default.images += sum.images;
            self.by_default.bytes += sum.bytes;
        }
    }

    fn count(&mut self, inbox: InboxId, change: impl Fn(Sum) -> Sum) {
        match change(self.sum_of(inbox)) {
            Sum { images: 0, .. } => self.inboxes.remove(&inbox),
            sum => self.inboxes.insert(inbox, sum),
        };
        if self.schedules.get(&inbox).is_some_and(|schedule| schedule.oldest_ms.is_some()) {
            self.by_default = change(self.by_default);
        }
    }
}
