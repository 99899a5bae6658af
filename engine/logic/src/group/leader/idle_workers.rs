//! Workers that wait at the leader for an image, in the order of their arrival. A lease becomes a record only when an
//! image is available, so idle workers cost none.
//!
//! A waiting worker may have left, and a lease for it would cost the image an attempt. So the worker is only *called*:
//! told to ask again.
//!
//! A request that a node repeats to the leader never begins a lease: its worker may have heard "no image" and exited.

// A request that a stalled node or connection delivers late can still lease an image after its worker has stopped. That
// costs the image one attempt, as a killed worker does.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::ids::InboxId;
use proto::pools::{InboxAction, InboxChange, PLACES_MAX};
use proto::time::{LogTime, Timestamp};
use proto::workers::WorkerInfo;

use super::key_assignment::KeyAssigner;
use super::roster::WorkerRoster;
use crate::group::state::State;
use crate::io::limits::{IDLE_WORKER_TTL, IDLE_WORKERS_MAX};
use crate::io::replies::ReplyTo;

/// A proposal that was not applied within this time has failed.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(30);

/// Queues of idle workers that wait for an image.
#[derive(Debug, Default)]
pub(super) struct IdleWorkers {
    /// By pool and arrival number.
    idle: BTreeMap<(InboxId, u64), IdleWorker>,
    /// The arrival numbers, by pool and lease.
    arrivals: BTreeMap<(InboxId, u64), u64>,
    arrived: u64,
    /// For each pool, the number of leases that are proposed and not yet applied.
    promised: BTreeMap<InboxId, usize>,
    /// The same leases by id, with the log time of each proposal.
    proposed: BTreeMap<(InboxId, u64), LogTime>,
    /// For each pool, the number of called workers that have not asked again yet.
    called: BTreeMap<InboxId, usize>,
    pub roster: WorkerRoster,
    pub keys: KeyAssigner,
}

/// A request for a lease.
#[derive(Debug)]
pub(super) struct IdleWorker {
    pub asker: ReplyTo,
    pub change: InboxChange,
    pub worker: Option<Box<WorkerInfo>>,
    pub lease: u64,
    /// When the worker is answered, even without an image.
    pub deadline: Timestamp,
    pub heard_at: Timestamp,
}

impl IdleWorkers {
    /// Queues a worker, or updates its request. Returns false if too many wait.
    pub fn add(&mut self, idle: IdleWorker) -> bool {
        let inbox = idle.change.inbox;
        if let Some(known) = self.arrivals.get(&(inbox, idle.lease)).and_then(|&at| self.idle.get_mut(&(inbox, at))) {
            *known = idle;
            return true;
        }
        if self.idle.len() >= IDLE_WORKERS_MAX {
            return false;
        }
        self.arrived += 1;
        self.arrivals.insert((inbox, idle.lease), self.arrived);
        self.idle.insert((inbox, self.arrived), idle);
        true
    }

    /// Refreshes a waiting request, which its node repeats each second. Returns false if that request does not wait
    /// here.
    pub fn keep_waiting(&mut self, inbox: InboxId, lease: u64, asker: ReplyTo, now: Timestamp) -> bool {
        let known = self.arrivals.get(&(inbox, lease)).and_then(|&at| self.idle.get_mut(&(inbox, at)));
        let Some(idle) = known.filter(|idle| idle.asker == asker) else { return false };
        idle.heard_at = now;
        true
    }

    /// Whether this lease waits here.
    pub fn has(&self, inbox: InboxId, lease: u64) -> bool {
        self.arrivals.contains_key(&(inbox, lease))
    }

    /// Whether the pool has an image for this worker that no proposed lease will take.
    pub fn has_image(&self, state: &State, inbox: InboxId, log_time: LogTime, worker: Option<&WorkerInfo>) -> bool {
        let promised = self.promised.get(&inbox).copied().unwrap_or(0);
        state.available(inbox, log_time, promised + 1, worker) > promised
    }

    /// How many images a batch may have, so that as many are left for each other worker.
    // Otherwise the first worker would take them all.
    pub fn share_of(&self, state: &State, inbox: InboxId, log_time: LogTime, worker: &WorkerInfo) -> u32 {
        let idle = self.idle.range((inbox, 0)..=(inbox, u64::MAX)).take(PLACES_MAX).count();
        let workers = self.roster.count(inbox).max(idle + 1);
        state.available(inbox, log_time, workers * worker.batch as usize, Some(worker)).div_ceil(workers).max(1) as u32
    }

    /// The first worker of a pool for which there is an image.
    pub fn take_served(&mut self, state: &State, inbox: InboxId, log_time: LogTime) -> Option<IdleWorker> {
        let first = if state.inboxes().order_of(inbox).is_some() {
            self.first_with_key(state, inbox, log_time)?
        } else {
            self.first_with_image(state, inbox, log_time)?
        };
        let idle = self.idle.remove(&first)?;
        self.arrivals.remove(&(inbox, idle.lease));
        Some(idle)
    }

    fn first_with_key(&mut self, state: &State, inbox: InboxId, log_time: LogTime) -> Option<(InboxId, u64)> {
        state.key_queues().index().awaited_owners(inbox).next()?;
        self.idle.range_mut((inbox, 0)..=(inbox, u64::MAX)).find_map(|(&arrival, idle)| {
            let InboxAction::Lease { done, .. } = idle.change.body else { return None };
            let worker = idle.worker.as_mut()?;
            worker.keys = self.keys.keys_for(state, inbox, worker, done, log_time);
            if worker.keys.is_empty() { None } else { Some(arrival) }
        })
    }

    fn first_with_image(&mut self, state: &State, inbox: InboxId, log_time: LogTime) -> Option<(InboxId, u64)> {
        let mut queue = self.idle.range_mut((inbox, 0)..=(inbox, u64::MAX)).take(PLACES_MAX).peekable();
        let taken: usize = self.promised.get(&inbox).into_iter().chain(self.called.get(&inbox)).sum();
        let has_image = |worker: Option<&WorkerInfo>| state.available(inbox, log_time, taken + 1, worker) > taken;
        if queue.peek().is_none() || !has_image(None) {
            return None;
        }
        queue.find_map(|(&key, idle)| {
            if let Some(worker) = &mut idle.worker {
                worker.retries = self.roster.retries_for(inbox, worker);
            }
            if has_image(idle.worker.as_deref()) { Some(key) } else { None }
        })
    }

    /// Removes and returns the workers whose deadline has passed. Drops those whose node has stopped repeating the
    /// request.
    pub fn take_due(&mut self, now: Timestamp) -> Vec<IdleWorker> {
        let is_over = |_: &_, idle: &mut IdleWorker| now >= idle.deadline.min(idle.heard_at + IDLE_WORKER_TTL);
        let mut over: Vec<IdleWorker> = self.idle.extract_if(.., is_over).map(|(_, idle)| idle).collect();
        for idle in &over {
            self.arrivals.remove(&(idle.change.inbox, idle.lease));
        }
        over.retain(|idle| now >= idle.deadline);
        over
    }

    /// A lease is proposed.
    pub fn promise(&mut self, inbox: InboxId, lease: u64, log_time: LogTime) {
        self.proposed.insert((inbox, lease), log_time);
        *self.promised.entry(inbox).or_default() += 1;
        self.called.entry(inbox).and_modify(|called| *called = called.saturating_sub(1));
    }

    /// Whether a record that is not applied yet may give this lease an image.
    pub fn is_proposed(&self, inbox: InboxId, lease: u64) -> bool {
        self.proposed.contains_key(&(inbox, lease))
    }

    /// A worker is told to ask again.
    pub fn call(&mut self, inbox: InboxId) {
        *self.called.entry(inbox).or_default() += 1;
    }

    /// A lease was applied.
    pub fn on_leased(&mut self, inbox: InboxId, lease: u64) {
        self.proposed.remove(&(inbox, lease));
        if let Some(promised) = self.promised.get_mut(&inbox) {
            *promised = promised.saturating_sub(1);
        }
    }

    /// Resets the counts, since proposals may have failed and called workers may have left. Forgetting a proposal in
    /// flight costs at most one record that leases nothing.
    pub fn forget_promises(&mut self, log_time: LogTime) {
        self.proposed.retain(|_, proposed_at| log_time < *proposed_at + PROPOSAL_TIMEOUT);
        self.promised.clear();
        self.called.clear();
    }

    /// The number of idle workers in each pool.
    pub fn counts(&self) -> BTreeMap<InboxId, u64> {
        let mut counts = BTreeMap::new();
        for (inbox, _) in self.idle.keys() {
            *counts.entry(*inbox).or_default() += 1;
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use proto::ids::{CoreAddress, CoreId, InboxSeq, NodeId, RequestId};
    use proto::rules::Rules;

    use super::*;
    use crate::group::state::PoolFeed;

    fn idle(inbox: InboxId, lease: u64, heard_at: Timestamp) -> IdleWorker {
        let asker = ReplyTo { core: CoreAddress { node: NodeId(1), core: CoreId(0) }, request: RequestId(lease) };
        let body = InboxAction::Lease { lease, lease_ms: 0, place: InboxSeq(0), done: InboxSeq(0), wait_ms: 4000 };
        IdleWorker {
            asker,
            change: InboxChange { name: "a".into(), inbox, body },
            worker: None,
            lease,
            deadline: Timestamp::MAX,
            heard_at,
        }
    }

    #[test]
    fn batch_leaves_as_many_images_to_each_other_worker() {
        let feed = PoolFeed::of(true, Rules::default()).with(12);
        let mut workers = IdleWorkers::default();
        let shares = ["a", "b", "c"].map(|name| {
            let mut worker = WorkerInfo::new(name, 0);
            worker.batch = 8;
            workers.roster.note_worker(feed.inbox, &worker, NodeId(1), Timestamp::MAX);
            workers.share_of(&feed.state, feed.inbox, LogTime::ZERO, &worker)
        });
        assert_eq!(shares, [8, 6, 4]);
    }

    #[test]
    fn workers_are_served_in_order_once_for_each_image_unless_they_have_lapsed() {
        let feed = PoolFeed::of(true, Rules::default()).with(1);
        let mut workers = IdleWorkers::default();
        for (lease, heard_us) in [(9, 0), (8, 0), (7, 1), (8, 1)] {
            workers.add(idle(feed.inbox, lease, Timestamp::from_micros(heard_us)));
        }
        assert!(workers.take_due(Timestamp::ZERO + IDLE_WORKER_TTL).is_empty());
        assert_eq!(workers.take_served(&feed.state, feed.inbox, LogTime::ZERO).map(|idle| idle.lease), Some(8));
        workers.promise(feed.inbox, 8, LogTime::ZERO);
        assert!(workers.take_served(&feed.state, feed.inbox, LogTime::ZERO).is_none());
    }
}
