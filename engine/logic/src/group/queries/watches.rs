//! Listings that wait until their inbox changes, so that a client need not poll for new images.
//!
//! A watch lasts a few seconds, so the rate of queries that a client may make bounds how many it has. A snapshot
//! that replaces the state wakes nobody: the next change does, or the deadline.

use std::collections::{BTreeMap, BTreeSet};

use proto::ids::{InboxId, InboxSeq, RequestId};
use proto::time::Timestamp;

use super::requester::Requester;
use crate::io::events::ConnId;
use crate::io::limits::{WATCHES_MAX, WATCHES_TICK_MAX};

/// Long polls: listings that are answered when their inbox changes, or at a deadline.
#[derive(Debug, Default)]
pub(super) struct InboxWatches {
    by_id: BTreeMap<WatchId, InboxWatch>,
    by_inbox: BTreeSet<(InboxId, WatchId)>, // an index of `by_id`
    by_due: BTreeSet<(Timestamp, WatchId)>, // an index of `by_id`
}

type WatchId = (ConnId, RequestId);

/// A long poll for the images of an inbox after the place `after`.
#[derive(Debug)]
pub(super) struct InboxWatch {
    pub requester: Requester,
    pub request: RequestId,
    pub name: String,
    pub inbox: InboxId,
    pub after: InboxSeq,
    pub is_fresh: bool,
    pub deadline: Timestamp,
}

impl InboxWatches {
    /// Whether another watch may begin.
    pub fn has_capacity(&self) -> bool {
        self.by_id.len() < WATCHES_MAX
    }

    /// Adds a watch, replacing any earlier one of the same request.
    pub fn add(&mut self, watch: InboxWatch) {
        let id = (watch.requester.conn, watch.request);
        self.remove(id);
        self.by_inbox.insert((watch.inbox, id));
        self.by_due.insert((watch.deadline, id));
        self.by_id.insert(id, watch);
    }

    /// Takes one of the watches of an inbox.
    pub fn take_for_inbox(&mut self, inbox: InboxId) -> Option<InboxWatch> {
        let &(_, id) =
            self.by_inbox.range((inbox, (ConnId(0), RequestId(0)))..).next().filter(|(of, _)| *of == inbox)?;
        self.remove(id)
    }

    /// Takes watches whose deadline has passed, a bounded number at a time.
    pub fn take_due(&mut self, now: Timestamp) -> impl Iterator<Item = InboxWatch> {
        let next = move || {
            let &(_, id) = self.by_due.first().filter(|(deadline, _)| *deadline <= now)?;
            self.remove(id)
        };
        std::iter::from_fn(next).take(WATCHES_TICK_MAX)
    }

    fn remove(&mut self, id: WatchId) -> Option<InboxWatch> {
        let watch = self.by_id.remove(&id)?;
        self.by_inbox.remove(&(watch.inbox, id));
        self.by_due.remove(&(watch.deadline, id));
        Some(watch)
    }
}

#[cfg(test)]
mod tests {
    use proto::ids::CoreId;

    use super::*;

    fn watch(conn: u64, inbox: u64, micros: u64) -> InboxWatch {
        let requester = Requester { core: CoreId(0), conn: ConnId(conn), grant: None };
        let request = RequestId(micros);
        let name = String::new();
        let after = InboxSeq(0);
        InboxWatch {
            requester,
            request,
            name,
            inbox: InboxId(inbox),
            after,
            is_fresh: false,
            deadline: Timestamp::from_micros(micros),
        }
    }

    fn conns(watches: impl IntoIterator<Item = InboxWatch>) -> Vec<u64> {
        watches.into_iter().map(|watch| watch.requester.conn.0).collect()
    }

    #[test]
    fn watch_ends_once_by_its_inbox_or_its_deadline_also_beside_another_of_its_connection() {
        let mut watches = InboxWatches::default();
        for (conn, inbox, deadline) in [(1, 7, 30), (2, 7, 10), (3, 8, 20), (4, 9, 10)] {
            watches.add(watch(conn, inbox, deadline));
        }
        for _ in 0..2 {
            watches.add(watch(4, 8, 40));
        }
        assert_eq!(conns(watches.take_for_inbox(InboxId(9))), [4]);
        assert_eq!(conns(std::iter::from_fn(|| watches.take_for_inbox(InboxId(7)))), [1, 2]);
        assert_eq!(conns(watches.take_due(Timestamp::from_micros(19))), []);
        assert_eq!(conns(watches.take_due(Timestamp::from_micros(39))), [3]);
        assert_eq!(conns(watches.take_due(Timestamp::from_micros(40))), [4]);
        assert!(watches.by_id.is_empty() && watches.by_inbox.is_empty() && watches.by_due.is_empty());
    }

    #[test]
    fn watches_are_bounded_and_so_is_the_work_of_a_tick() {
        let mut watches = InboxWatches::default();
        for conn in 0..WATCHES_MAX as u64 {
            watches.add(watch(conn, 1, 1));
        }
        assert!(!watches.has_capacity());
        assert_eq!(watches.take_due(Timestamp::from_micros(1)).count(), WATCHES_TICK_MAX);
        assert!(watches.has_capacity());
    }
}
