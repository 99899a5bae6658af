//! The roster of recently active workers, with their nodes and failure streaks. It decides who gets an image's next
//! attempt, and whether a lease prefers the images of its node.

use std::collections::BTreeMap;

use proto::checksum::crc64;
use proto::ids::{InboxId, NodeId};
use proto::pools::PLACES_MAX;
use proto::time::Timestamp;
use proto::workers::{RetryPolicy, WorkerInfo};

use crate::io::limits::IDLE_WORKERS_MAX;

/// Longer failure streaks all rank alike. Otherwise many bad images would put a healthy worker behind a broken one.
const RANK_MAX: u32 = 3;

/// The recently active workers, with their nodes and failure streaks.
#[derive(Debug, Default)]
pub(super) struct WorkerRoster {
    /// When each worker's entry expires, by pool, rank and hash of its name.
    present: BTreeMap<(InboxId, u32, u64), Timestamp>,
    /// By pool and node: the name hash of the worker that last asked there, and when the entry expires.
    nodes: BTreeMap<(InboxId, NodeId), (u64, Timestamp)>,
}

impl WorkerRoster {
    /// Counts a worker as present until `until`.
    pub fn note_worker(&mut self, inbox: InboxId, worker: &WorkerInfo, node: NodeId, until: Timestamp) {
        let (rank, name) = key_of(worker);
        for former in 0..=RANK_MAX {
            self.present.remove(&(inbox, former, name));
        }
        if !worker.name.is_empty() && self.present.len() < IDLE_WORKERS_MAX {
            self.present.insert((inbox, rank, name), until);
        }
        if self.nodes.len() < IDLE_WORKERS_MAX {
            self.nodes.insert((inbox, node), (name, until));
        }
    }

    /// Whether another worker asks at another node. If not, leaving an image to others gains nothing, and changes the
    /// order.
    pub fn has_other_elsewhere(&self, inbox: InboxId, worker: &WorkerInfo, node: NodeId) -> bool {
        let (_, name) = key_of(worker);
        let mut all = self.nodes.range((inbox, NodeId(0))..=(inbox, NodeId(u64::MAX))).take(PLACES_MAX);
        all.any(|((_, at), (other, _))| *at != node && *other != name)
    }

    /// The number of workers that a pool has, up to `PLACES_MAX`.
    pub fn count(&self, inbox: InboxId) -> usize {
        self.present.range((inbox, 0, 0)..=(inbox, RANK_MAX, u64::MAX)).take(PLACES_MAX).count()
    }

    /// Forgets expired workers.
    pub fn on_tick(&mut self, now: Timestamp) {
        self.present.retain(|_, until| now < *until);
        self.nodes.retain(|_, (_, until)| now < *until);
    }

    /// Which retries this worker may take, given that better-ranked workers get them first.
    pub fn retries_for(&self, inbox: InboxId, worker: &WorkerInfo) -> RetryPolicy {
        let (rank, name) = key_of(worker);
        let mut as_good = self.present.range((inbox, 0, 0)..=(inbox, rank, u64::MAX)).map(|(key, _)| key);
        match as_good.find(|(_, _, other)| *other != name && !worker.name.is_empty()) {
            None => RetryPolicy::All,
            Some(&(_, best, _)) if best == rank => RetryPolicy::OfOthers,
            Some(_) => RetryPolicy::None,
        }
    }
}

fn key_of(worker: &WorkerInfo) -> (u32, u64) {
    (worker.failures.min(RANK_MAX), crc64(worker.name.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_worker_at_another_node_changes_the_order() {
        let mut roster = WorkerRoster::default();
        let pool = InboxId(1);
        let [one, other] = ["one", "other"].map(|name| WorkerInfo::new(name, 0));
        roster.note_worker(pool, &one, NodeId(2), Timestamp::from_micros(20));
        roster.note_worker(pool, &other, NodeId(1), Timestamp::from_micros(20));
        roster.note_worker(InboxId(2), &other, NodeId(3), Timestamp::from_micros(20));
        assert!(!roster.has_other_elsewhere(pool, &one, NodeId(1)));
        roster.note_worker(pool, &other, NodeId(3), Timestamp::from_micros(10));
        assert!(roster.has_other_elsewhere(pool, &one, NodeId(1)));
        roster.on_tick(Timestamp::from_micros(10));
        assert!(!roster.has_other_elsewhere(pool, &one, NodeId(1)));
    }

    #[test]
    fn retries_go_to_the_worker_that_fails_least_while_it_is_present() {
        let mut roster = WorkerRoster::default();
        let workers = [("sound", 1), ("broken", 9), ("hung", 3)].map(|(name, count)| WorkerInfo::new(name, count));
        for (worker, until_us) in workers.iter().zip([10, 30, 20]) {
            roster.note_worker(InboxId(1), worker, NodeId(1), Timestamp::from_micros(until_us));
        }
        roster.note_worker(InboxId(2), &WorkerInfo::new("elsewhere", 0), NodeId(1), Timestamp::from_micros(99));
        assert_eq!(roster.retries_for(InboxId(1), &workers[0]), RetryPolicy::All);
        for (now_us, expected) in [(0, RetryPolicy::None), (10, RetryPolicy::OfOthers), (20, RetryPolicy::All)] {
            roster.on_tick(Timestamp::from_micros(now_us));
            assert_eq!(roster.retries_for(InboxId(1), &workers[1]), expected);
        }
    }
}
