//! Chooses which keys of an ordered pool a worker gets. A key stays with its owner, and moves only for three reasons:
//!
//! - Its owner is absent: it has no lease, and has not asked for `ABSENT_AFTER`.
//! - A new worker has fewer keys than the mean. It takes them from workers that have more.
//! - It has waited for `LONG_WAIT` while another worker is idle, or for `STUCK_AFTER` behind one job.
//!
//! Where there is a choice, a worker gets keys whose images its node stores, which saves their bytes a hop.
//!
//! A key that is to move is *reserved* for its next worker, so that its owner finishes its run and gets no more. The
//! replicated state knows only owners, and keeps the order whatever is chosen here.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::ids::{InboxId, InboxSeq, NodeId};
use proto::key_order::LEASE_KEYS_MAX;
use proto::time::LogTime;
use proto::workers::WorkerInfo;

use crate::group::state::{KeyIndex, State, WaitingKey};
use crate::io::limits::{IDLE_WORKER_TTL, IDLE_WORKERS_MAX};
use crate::io::mutant::Mutant;

/// A worker that has no lease loses its keys after this long without a request.
const ABSENT_AFTER: Duration = Duration::from_secs(3);
/// The workers get this long to find a new leader, before it moves their keys.
const FAILOVER_GRACE: Duration = Duration::from_secs(5);
/// An idle worker takes over a key that has waited for this long. A reservation that is not used lasts as long.
const LONG_WAIT: Duration = Duration::from_secs(2);
/// A busy worker that keeps up takes over a key that has waited for this long behind one job.
const STUCK_AFTER: Duration = Duration::from_secs(15);
/// A key without an owner is left to a worker at a node that stores it, if that is idle or has asked this recently.
const NEAR_WORKER_TTL: Duration = Duration::from_millis(300);
/// Keys of one owner that a request looks at, and reservations of one pool.
const KEYS_MAX: usize = 1024;
/// Keys that a request names beyond its batch, in case a worker of the same name takes some first.
const SPARE_KEYS: usize = 4;

/// The workers of all ordered pools, and the keys that are about to move.
#[derive(Debug, Default)]
pub(super) struct KeyAssigner {
    pools: BTreeMap<InboxId, PoolWorkers>,
    /// The first tick as leader.
    leading_since: Option<LogTime>,
}

#[derive(Debug, Default)]
struct PoolWorkers {
    /// By `WorkerInfo::owner`. Absent ones are removed at the next tick.
    workers: BTreeMap<u64, Assignee>,
    /// By key.
    reserved: BTreeMap<u64, Reservation>,
}

#[derive(Debug)]
struct Assignee {
    /// Its last request for a lease.
    asked_at: LogTime,
    /// That, or the last tick at which it had a lease.
    seen_at: LogTime,
    /// It came without keys, and has not reached its share yet.
    is_new: bool,
    /// See `WorkerInfo::near`.
    near: NodeId,
}

#[derive(Clone, Copy, Debug)]
struct Reservation {
    worker: u64,
    /// Since when the key has waited.
    since: LogTime,
    expires: LogTime,
}

/// The choice for one request.
struct KeyChoice<'a> {
    state: &'a State,
    index: &'a KeyIndex,
    pool: InboxId,
    own: &'a mut PoolWorkers,
    worker: &'a WorkerInfo,
    now: LogTime,
    /// Workers that this leader has not heard yet may still be looking for it.
    is_in_grace: bool,
}

impl KeyAssigner {
    /// A worker asks for a lease, or goes on waiting for one.
    pub fn on_request(&mut self, state: &State, pool: InboxId, worker: &WorkerInfo, now: LogTime) {
        let workers = &mut self.pools.entry(pool).or_default().workers;
        let owner = worker.owner();
        if workers.len() < IDLE_WORKERS_MAX || workers.contains_key(&owner) {
            let is_new = match workers.get(&owner) {
                Some(known) => known.is_new,
                None => state.key_queues().index().owned_by(pool, owner) == 0,
            };
            // Only the first request of a wait names the node.
            let known = workers.get(&owner).filter(|_| worker.near.0 == 0);
            let near = known.map_or(worker.near, |known| known.near);
            workers.insert(owner, Assignee { asked_at: now, seen_at: now, is_new, near });
        }
    }

    /// The keys from which a worker may lease now, the longest wait first. Its request finishes the place `done`.
    pub fn keys_for(
        &mut self,
        state: &State,
        pool: InboxId,
        worker: &WorkerInfo,
        done: InboxSeq,
        now: LogTime,
    ) -> Vec<u64> {
        let is_in_grace = self.leading_since.is_none_or(|since| now < since + FAILOVER_GRACE);
        let own = self.pools.entry(pool).or_default();
        KeyChoice { state, index: state.key_queues().index(), pool, own, worker, now, is_in_grace }.choose(done)
    }

    /// Forgets absent workers, and reservations that are used or outdated.
    pub fn on_tick(&mut self, state: &State, now: LogTime) {
        self.leading_since.get_or_insert(now);
        let queues = state.key_queues();
        self.pools.retain(|&pool, PoolWorkers { workers, reserved }| {
            for owner in queues.index().holders(pool) {
                workers
                    .entry(owner)
                    .or_insert(Assignee { asked_at: now, seen_at: now, is_new: false, near: NodeId(0) })
                    .seen_at = now;
            }
            workers.retain(|_, worker| now < worker.seen_at + ABSENT_AFTER);
            reserved.retain(|&key, reservation| {
                if queues.is_leased((pool, key)) {
                    reservation.expires = now + LONG_WAIT;
                }
                now < reservation.expires
                    && workers.contains_key(&reservation.worker)
                    && queues.owner_of((pool, key)) != reservation.worker
            });
            !workers.is_empty()
        });
    }
}

impl KeyChoice<'_> {
    fn choose(mut self, done: InboxSeq) -> Vec<u64> {
        let me = self.worker.owner();
        let mut keys = self.assigned();
        let others = Vec::from_iter(self.index.awaited_owners(self.pool).filter(|owner| *owner != me).take(KEYS_MAX));
        let is_new = self.own.workers.get(&me).is_some_and(|worker| worker.is_new);
        if !others.is_empty() || is_new {
            let reservations = self.own.reserved.len();
            self.adopt_orphans(&others, keys.is_empty());
            if is_new {
                self.take_share(&others);
            }
            if self.own.reserved.len() == reservations {
                self.relieve(&others, keys.first());
            }
            keys = self.assigned();
        }
        let mut keys = Vec::from_iter(keys.iter().map(|waiting| waiting.key));
        // That key is still leased, and will be free when the request is applied.
        if let Some(key) = self.state.key_queues().key_at((self.pool, done))
            && self.state.key_queues().first_waiting((self.pool, key)).is_some()
            && self.assignee_of(key) == me
        {
            keys.push(key);
        }
        keys
    }

    /// The keys that the worker owns or has reserved, and can lease now.
    fn assigned(&self) -> Vec<WaitingKey> {
        let me = self.worker.owner();
        let count = (self.worker.batch.max(1) as usize + SPARE_KEYS).min(LEASE_KEYS_MAX - 1);
        let is_open = |waiting: &WaitingKey| self.assignee_of(waiting.key) == me && self.can_lease(waiting.key);
        let reserved = self.own.reserved.iter().filter(|(_, reservation)| reservation.worker == me);
        let reserved = reserved.map(|(&key, reservation)| WaitingKey { since: reservation.since, key });
        let is_coming = |waiting: &WaitingKey| self.state.key_queues().owner_of((self.pool, waiting.key)) != me;
        let mut keys = Vec::from_iter(reserved.filter(is_coming).filter(is_open));
        keys.extend(self.waiting_for(me, false).filter(is_open).take(count));
        if self.worker.is_waiting {
            keys.extend(self.waiting_for(me, true).filter(is_open).take(count));
        }
        keys.sort_unstable();
        keys.truncate(count);
        keys
    }

    /// Reserves keys that have no owner, or an absent one: up to the mean, or more if the worker has nothing else to do.
    fn adopt_orphans(&mut self, owners: &[u64], has_nothing: bool) {
        let absent = owners.iter().filter(|&&owner| self.is_absent(owner));
        let orphans = Vec::from_iter(absent.flat_map(|&owner| self.free_keys_of(owner)).take(KEYS_MAX));
        if orphans.is_empty() {
            return;
        }
        let loads = self.loads();
        let load = loads.get(&self.worker.owner()).copied().unwrap_or(0);
        let mean = (loads.values().sum::<u64>() + orphans.len() as u64).div_ceil(loads.len().max(1) as u64);
        let has_idle_rival = || loads.iter().any(|(&other, &keys)| keys < load && self.is_idle(other));
        let count = match mean.saturating_sub(load) as usize {
            0 if has_nothing && !has_idle_rival() => usize::MAX,
            below_mean => below_mean,
        };
        let rivals = loads.iter().filter(|&(&other, &keys)| other != self.worker.owner() && keys < mean);
        let rival_nodes = BTreeSet::from_iter(rivals.filter_map(|(&other, _)| self.node_if_at_hand(other)));
        let is_left = |orphan: &WaitingKey| rival_nodes.iter().any(|&node| self.is_stored_at(orphan, node));
        let suitable = self.near_first(&orphans).filter(|orphan| self.is_near(orphan) || !is_left(orphan));
        for orphan in Vec::from_iter(suitable.take(count.min(self.worker.batch.max(1) as usize))) {
            self.reserve(orphan);
        }
    }

    /// Reserves waiting keys of the workers that have more than the mean, until this one has the mean.
    fn take_share(&mut self, owners: &[u64]) {
        let me = self.worker.owner();
        let loads = self.loads();
        let mean = loads.values().sum::<u64>() / loads.len().max(1) as u64;
        let mut missing = mean.saturating_sub(loads.get(&me).copied().unwrap_or(0));
        // A reservation may lapse, so only what it owns counts here.
        if self.index.owned_by(self.pool, me) >= mean && !self.is_in_grace {
            self.own.workers.entry(me).and_modify(|worker| worker.is_new = false);
        }
        // First down to one key above the mean, so that the remainder is spread over the owners.
        for kept in [mean + 1, mean] {
            let loads = self.loads();
            for owner in owners {
                let surplus = loads.get(owner).map_or(0, |load| load.saturating_sub(kept));
                let waiting = self.waiting_for(*owner, false).chain(self.waiting_for(*owner, true));
                let unreserved = waiting.filter(|waiting| !self.own.reserved.contains_key(&waiting.key));
                let count = surplus.min(missing) as usize;
                let unreserved = Vec::from_iter(unreserved.take(if count > 0 { KEYS_MAX } else { 0 }));
                for key in Vec::from_iter(self.near_first(&unreserved).take(count)) {
                    self.reserve(key);
                    missing -= 1;
                }
            }
        }
    }

    /// Reserves the key that has waited longest for another worker, if it has waited too long. `own_first` is the first
    /// of this worker's own keys.
    fn relieve(&mut self, owners: &[u64], own_first: Option<&WaitingKey>) {
        let is_idle = own_first.is_none() && !self.worker.is_waiting;
        let keeps_up = own_first.is_none_or(|waiting| self.now < waiting.since + LONG_WAIT);
        if self.is_in_grace || !keeps_up {
            return;
        }
        let overdue = owners.iter().filter_map(|&owner| {
            let waiting = self.free_keys_of(owner).next()?;
            let is_stuck = || {
                self.own
                    .workers
                    .get(&owner)
                    .is_none_or(|worker| self.now >= worker.asked_at.max(waiting.since) + STUCK_AFTER)
            };
            if self.now >= waiting.since + LONG_WAIT && (is_idle || is_stuck()) { Some(waiting) } else { None }
        });
        if let Some(waiting) = overdue.min() {
            self.reserve(waiting);
        }
    }

    /// The number of keys of each worker that asks for images, as if all reservations were used.
    fn loads(&self) -> BTreeMap<u64, u64> {
        let asking = self.own.workers.iter().filter(|(_, worker)| self.now < worker.asked_at + STUCK_AFTER);
        let mut loads = BTreeMap::from_iter(asking.map(|(&owner, _)| (owner, self.index.owned_by(self.pool, owner))));
        for (&key, reservation) in &self.own.reserved {
            loads.entry(reservation.worker).and_modify(|load| *load += 1);
            loads.entry(self.state.key_queues().owner_of((self.pool, key))).and_modify(|load| *load -= 1);
        }
        loads
    }

    fn waiting_for(&self, owner: u64, is_leased: bool) -> impl Iterator<Item = WaitingKey> {
        self.index
            .waiting_for(self.pool, owner, is_leased)
            .take(KEYS_MAX)
            .take_while(|waiting| waiting.since <= self.now)
    }

    /// The keys of an owner that this worker could lease now, and that nobody has reserved.
    fn free_keys_of(&self, owner: u64) -> impl Iterator<Item = WaitingKey> {
        let waiting = self.waiting_for(owner, false);
        waiting.filter(|waiting| !self.own.reserved.contains_key(&waiting.key) && self.can_lease(waiting.key))
    }

    fn near_first(&self, keys: &[WaitingKey]) -> impl Iterator<Item = WaitingKey> {
        let near = keys.iter().filter(|key| self.is_near(key));
        near.chain(keys.iter().filter(|key| !self.is_near(key))).copied()
    }

    fn is_near(&self, waiting: &WaitingKey) -> bool {
        self.worker.near.0 == 0 || self.is_stored_at(waiting, self.worker.near)
    }

    fn is_stored_at(&self, waiting: &WaitingKey, node: NodeId) -> bool {
        self.state.is_key_stored_at((self.pool, waiting.key), node)
    }

    /// The node of a worker that will ask for images soon.
    fn node_if_at_hand(&self, owner: u64) -> Option<NodeId> {
        let worker = self.own.workers.get(&owner)?;
        if self.now < worker.asked_at + NEAR_WORKER_TTL || self.is_idle(owner) { Some(worker.near) } else { None }
    }

    fn can_lease(&self, key: u64) -> bool {
        self.state.can_lease_key((self.pool, key), self.worker, self.now)
    }

    fn assignee_of(&self, key: u64) -> u64 {
        let reserved = self.own.reserved.get(&key).map(|reservation| reservation.worker);
        reserved.unwrap_or_else(|| self.state.key_queues().owner_of((self.pool, key)))
    }

    fn is_absent(&self, owner: u64) -> bool {
        let may_be_present =
            self.is_in_grace || self.own.workers.contains_key(&owner) || self.index.is_holding(self.pool, owner);
        owner == 0 || !may_be_present || Mutant::KeysWander.is_planted()
    }

    /// Whether a worker asks for images, and has none.
    fn is_idle(&self, owner: u64) -> bool {
        self.own.workers.get(&owner).is_some_and(|worker| self.now < worker.asked_at + IDLE_WORKER_TTL)
            && !self.index.is_holding(self.pool, owner)
    }

    fn reserve(&mut self, WaitingKey { since, key }: WaitingKey) {
        if self.own.reserved.len() < KEYS_MAX {
            self.own
                .reserved
                .insert(key, Reservation { worker: self.worker.owner(), since, expires: self.now + LONG_WAIT });
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "key_assignment_test.rs"]
mod tests;
