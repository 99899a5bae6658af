//! Listings that wait until their inbox changes, so that a client need not poll for new images.
//!
//! A connection has one watch at a time, so one client gets no more of them than of the node's connections. A snapshot
//! that replaces the state wakes nobody: the next change does, or the deadline.

use std::collections::{BTreeMap, BTreeSet};

use proto::ids::{InboxId, InboxSeq, RequestId};

use super::asker::Asker;
use crate::seam::io::ConnId;
use crate::seam::limits::{WATCHES_MAX, WATCHES_TICK_MAX};

/// See the top of this file.
#[derive(Debug, Default)]
pub(super) struct Watches {
    by_conn: BTreeMap<ConnId, Watch>,
    by_inbox: BTreeSet<(InboxId, ConnId)>, // the same
    by_due: BTreeSet<(u64, ConnId)>,       // the same
}

/// Who waits for which images.
#[derive(Debug)]
pub(super) struct Watch {
    pub asker: Asker,
    pub request: RequestId,
    pub name: String,
    pub inbox: InboxId,
    pub after: InboxSeq,
    pub is_fresh: bool,
    pub until_us: u64,
}

impl Watches {
    /// Whether this connection may begin a watch.
    pub fn has_room(&self, conn: ConnId) -> bool {
        self.by_conn.len() < WATCHES_MAX || self.by_conn.contains_key(&conn)
    }

    /// Returns the connection's former watch, which ends.
    pub fn add(&mut self, watch: Watch) -> Option<Watch> {
        let conn = watch.asker.conn;
        let former = self.remove(conn);
        self.by_inbox.insert((watch.inbox, conn));
        self.by_due.insert((watch.until_us, conn));
        self.by_conn.insert(conn, watch);
        former
    }

    /// Takes one of the watches of an inbox.
    pub fn take_of(&mut self, inbox: InboxId) -> Option<Watch> {
        let &(_, conn) = self.by_inbox.range((inbox, ConnId(0))..=(inbox, ConnId(u64::MAX))).next()?;
        self.remove(conn)
    }

    /// Takes watches whose deadline has passed, a bounded number at a time.
    pub fn take_due(&mut self, now_us: u64) -> impl Iterator<Item = Watch> {
        let next = move || {
            let &(_, conn) = self.by_due.first().filter(|(until_us, _)| *until_us <= now_us)?;
            self.remove(conn)
        };
        std::iter::from_fn(next).take(WATCHES_TICK_MAX)
    }

    fn remove(&mut self, conn: ConnId) -> Option<Watch> {
        let watch = self.by_conn.remove(&conn)?;
        self.by_inbox.remove(&(watch.inbox, conn));
        self.by_due.remove(&(watch.until_us, conn));
        Some(watch)
    }
}

#[cfg(test)]
mod tests {
    use proto::ids::CoreId;

    use super::*;

    fn watch(conn: u64, inbox: u64, until_us: u64) -> Watch {
        let asker = Asker { core: CoreId(0), conn: ConnId(conn), grant: None };
        let (request, name, after) = (RequestId(until_us), String::new(), InboxSeq(0));
        Watch { asker, request, name, inbox: InboxId(inbox), after, is_fresh: false, until_us }
    }

    fn conns(watches: impl IntoIterator<Item = Watch>) -> Vec<u64> {
        watches.into_iter().map(|watch| watch.asker.conn.0).collect()
    }

    #[test]
    fn watch_ends_once_by_its_inbox_its_deadline_or_its_successor() {
        let mut watches = Watches::default();
        for (conn, inbox, until_us) in [(1, 7, 30), (2, 7, 10), (3, 8, 20), (4, 9, 10)] {
            assert!(watches.add(watch(conn, inbox, until_us)).is_none());
        }
        assert_eq!(watches.add(watch(4, 8, 40)).map(|former| former.request), Some(RequestId(10)));
        assert_eq!(conns(watches.take_of(InboxId(9))), []);
        assert_eq!(conns(std::iter::from_fn(|| watches.take_of(InboxId(7)))), [1, 2]);
        assert_eq!(conns(watches.take_due(19)), []);
        assert_eq!(conns(watches.take_due(39)), [3]);
        assert_eq!(conns(watches.take_due(40)), [4]);
        assert!(watches.by_conn.is_empty() && watches.by_inbox.is_empty() && watches.by_due.is_empty());
    }

    #[test]
    fn watches_are_bounded_and_so_is_the_work_of_a_tick() {
        let mut watches = Watches::default();
        for conn in 0..WATCHES_MAX as u64 {
            watches.add(watch(conn, 1, 1));
        }
        assert!(watches.has_room(ConnId(0)) && !watches.has_room(ConnId(u64::MAX)));
        assert_eq!(watches.take_due(1).count(), WATCHES_TICK_MAX);
        assert!(watches.has_room(ConnId(u64::MAX)));
    }
}
