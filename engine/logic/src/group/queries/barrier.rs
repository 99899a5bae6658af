//! The read barrier: some queries need a state with everything that was committed when they came. Otherwise
//! acknowledged images would come again, a new name or key would be unknown, images would be missed, and a core would
//! free a copy that the leader counts on.
//!
//! So these queries wait for an empty `Probe` in the log (a read through the log, as in section 6.4 of Ongaro's thesis,
//! without its shortcuts). Only one barrier is under way at a time. It serves every query that came before it was
//! requested; the others wait for the next one.

use std::collections::{BTreeMap, BTreeSet};

use proto::client::ClientRequest;
use proto::ids::{CoreId, ImageId, LogIndex, RequestId};

use super::requester::Requester;
use crate::io::events::ConnId;
use crate::io::mutant::Mutant;
use crate::io::small_map::SmallMap;

/// The queries of one connection that wait for a barrier.
#[derive(Debug)]
pub(super) struct BarrierWaiter {
    pub requester: Requester,
    pub inbox_to_open: Option<String>, // the name of the inbox to open
    pub end: Option<RequestId>,        // a query for the last place of its inbox; only the newest is kept
    pub queries: Vec<ClientRequest>,   // at most `PENDING_QUERIES_MAX`
}

/// The connections and cores that one barrier serves.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    pub conns: BTreeMap<ConnId, BarrierWaiter>,
    pub cores: SmallMap<CoreId, u64>, // the round of each core that asks for the grants
    /// Decided images that a core stores without a claim. Each is one of its undecided objects, which are bounded.
    pub unclaimed: SmallMap<CoreId, BTreeSet<ImageId>>,
}

impl Waiters {
    fn is_empty(&self) -> bool {
        self.conns.is_empty() && self.cores.is_empty() && self.unclaimed.is_empty()
    }
}

#[derive(Debug, Default)]
pub(super) enum BarrierProgress {
    #[default]
    Idle,
    Requested,
    At(LogIndex),
}

/// Holds linearizable reads until an empty record has been committed after them. Bounded by the connections of the
/// node.
#[derive(Debug, Default)]
pub(super) struct ReadBarrier {
    pub next: Waiters, // for the next barrier
    current: Waiters,  // asked before the barrier under way was requested
    pub progress: BarrierProgress,
}

impl ReadBarrier {
    /// The connection's entry among those that wait for the next barrier. Adds one if needed.
    pub fn waiter(&mut self, core: CoreId, conn: ConnId) -> &mut BarrierWaiter {
        let requester = Requester { core, conn, grant: None };
        let new = BarrierWaiter { requester, inbox_to_open: None, end: None, queries: Vec::new() };
        let waiter = self.next.conns.entry(conn).or_insert(new);
        assert_eq!(waiter.requester.core, core, "two cores have {conn:?}");
        waiter
    }

    /// Drops the queries of a closed connection.
    pub fn forget(&mut self, conn: ConnId) {
        self.next.conns.remove(&conn);
        self.current.conns.remove(&conn);
    }

    /// Drops the questions about unclaimed images. The cores ask again.
    pub fn forget_unclaimed(&mut self) {
        self.next.unclaimed.clear();
        self.current.unclaimed.clear();
    }

    /// Starts the next barrier if queries wait and none is under way. Returns whether the caller must request it.
    pub fn begin(&mut self) -> bool {
        let is_due = matches!(self.progress, BarrierProgress::Idle) && !self.next.is_empty();
        if is_due {
            self.current = std::mem::take(&mut self.next);
            self.progress = BarrierProgress::Requested;
        }
        is_due
    }

    /// Takes the waiters that can be answered, now that everything up to `applied` is applied.
    pub fn take_ready(&mut self, applied: LogIndex) -> Waiters {
        match self.progress {
            BarrierProgress::At(index) if index <= applied => self.end(),
            _ if Mutant::AnswerFromOldState.is_planted() => std::mem::take(&mut self.next),
            _ => Waiters::default(),
        }
    }

    /// Ends the barrier under way, and returns its waiters.
    pub fn end(&mut self) -> Waiters {
        self.progress = BarrierProgress::Idle;
        std::mem::take(&mut self.current)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ripe(barrier: &mut ReadBarrier, applied: u64) -> Vec<u64> {
        barrier.take_ready(LogIndex(applied)).conns.into_keys().map(|conn| conn.0).collect()
    }

    #[test]
    fn question_is_answered_once_everything_committed_before_it_is_applied() {
        let mut barrier = ReadBarrier::default();
        assert!(!barrier.begin(), "nobody asks");
        barrier.waiter(CoreId(1), ConnId(1));
        assert!(barrier.begin());
        barrier.waiter(CoreId(1), ConnId(2));
        assert!(!barrier.begin(), "one barrier is under way");
        barrier.progress = BarrierProgress::At(LogIndex(7));
        assert_eq!(ripe(&mut barrier, 6), []);
        assert!(!barrier.begin());
        assert_eq!(ripe(&mut barrier, 9), [1]);
        assert!(barrier.begin(), "the second asked after that barrier was requested");
        assert_eq!(ripe(&mut barrier, 9), []);
        barrier.progress = BarrierProgress::At(LogIndex(10));
        assert_eq!(ripe(&mut barrier, 10), [2]);
        assert!(!barrier.begin());
    }
}
