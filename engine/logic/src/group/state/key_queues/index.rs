//! Finds the keys that wait for a worker or have no images, and counts keys by worker and by pool.

use std::collections::{BTreeMap, BTreeSet};

use proto::ids::{InboxId, InboxSeq};
use proto::key_order::{PoolOrder, STOPPED_PLACES_MAX};
use proto::snapshot::OrderKeyItem;
use proto::time::LogTime;

use super::QueueId;
use super::queue::{KeyQueue, Readiness};
use crate::group::state::shared::InboxPlace;

/// A key that has an image which is neither leased nor held up by a failed one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WaitingKey {
    /// When it began to wait, was last leased, or may be retried: whichever is latest.
    pub since: LogTime,
    /// Its hash.
    pub key: u64,
}

/// What follows from the keys and their queues. Each key is added once, and removed before it changes.
#[derive(Clone, Debug, Default)]
pub struct KeyIndex {
    /// By pool, owner, and whether the key has leased images.
    waiting: BTreeSet<(InboxId, u64, bool, WaitingKey)>,
    /// Keys without images, and since when.
    idle: BTreeSet<(LogTime, QueueId)>,
    /// The number of keys by pool and owner; and of those with leased images.
    owned: BTreeMap<(InboxId, u64), u64>,
    held: BTreeMap<(InboxId, u64), u64>,
    /// The failed images that are first in their keys.
    stopping: BTreeSet<InboxPlace>,
    counts: BTreeMap<(InboxId, Count), u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Count {
    Keys,
    RetryingKeys,
    StoppedKeys,
    StoppedImages,
}

impl KeyIndex {
    /// The waiting keys of an owner that have leased images, or that have none; the longest wait first.
    pub fn waiting_for(&self, pool: InboxId, owner: u64, is_leased: bool) -> impl Iterator<Item = WaitingKey> {
        let following = self.waiting.range((pool, owner, is_leased, WaitingKey::default())..);
        following.take_while(move |entry| (entry.0, entry.1, entry.2) == (pool, owner, is_leased)).map(|entry| entry.3)
    }

    /// The owners of a pool's waiting keys, ascending. 0 stands for none.
    pub fn awaited_owners(&self, pool: InboxId) -> impl Iterator<Item = u64> {
        let first_from = move |owner: u64| {
            let entry = self.waiting.range((pool, owner, false, WaitingKey::default())..).next()?;
            if entry.0 == pool { Some(entry.1) } else { None }
        };
        std::iter::successors(first_from(0), move |owner| first_from(owner.checked_add(1)?))
    }

    /// How many keys of a pool a worker owns.
    pub fn owned_by(&self, pool: InboxId, owner: u64) -> u64 {
        self.owned.get(&(pool, owner)).copied().unwrap_or(0)
    }

    /// Whether a worker has leased images of a pool.
    pub fn is_holding(&self, pool: InboxId, owner: u64) -> bool {
        self.held.contains_key(&(pool, owner))
    }

    /// The workers that have leased images of a pool.
    pub fn holders(&self, pool: InboxId) -> impl Iterator<Item = u64> {
        self.held.range((pool, 0)..=(pool, u64::MAX)).map(|(&(_, owner), _)| owner)
    }

    /// How many keys have no images.
    pub fn idle_keys(&self) -> usize {
        self.idle.len()
    }

    pub(crate) fn order_of(&self, pool: InboxId, by: &str) -> PoolOrder {
        let count = |what| self.counts.get(&(pool, what)).copied().unwrap_or(0);
        let stopping = self.stopping.range((pool, InboxSeq(0))..=(pool, InboxSeq(u64::MAX)));
        let mut order = PoolOrder::default();
        by.clone_into(&mut order.by);
        order.keys = count(Count::Keys);
        order.retrying_keys = count(Count::RetryingKeys);
        order.stopped_keys = count(Count::StoppedKeys);
        order.stopped_images = count(Count::StoppedImages);
        order.stopped_at = stopping.take(STOPPED_PLACES_MAX).map(|&(_, place)| place).collect();
        order
    }

    /// The key that has been without images for longest, and since when.
    pub(super) fn longest_idle(&self) -> Option<(LogTime, QueueId)> {
        self.idle.first().copied()
    }

    /// Adds a key, or removes it as it was added.
    pub(super) fn update(&mut self, item: &OrderKeyItem, queue: &KeyQueue, is_added: bool) {
        let &OrderKeyItem { inbox: pool, key, owner, .. } = item;
        let since = LogTime::from_millis(item.since_ms);
        let is_leased = !queue.leased.is_empty();
        count(&mut self.counts, (pool, Count::Keys), 1, is_added);
        count(&mut self.owned, (pool, owner), 1, is_added);
        count(&mut self.held, (pool, owner), is_leased.into(), is_added);
        let since = match queue.next() {
            None if is_leased => return,
            None => return list(&mut self.idle, (since, (pool, key)), is_added),
            Some((place, Readiness::Failed)) => {
                count(&mut self.counts, (pool, Count::StoppedKeys), 1, is_added);
                count(&mut self.counts, (pool, Count::StoppedImages), queue.sound_images(), is_added);
                return list(&mut self.stopping, (pool, place), is_added);
            }
            Some((_, Readiness::Retry(due))) => {
                count(&mut self.counts, (pool, Count::RetryingKeys), 1, is_added);
                since.max(due)
            }
            Some((_, Readiness::Untried)) => since,
        };
        list(&mut self.waiting, (pool, owner, is_leased, WaitingKey { since, key }), is_added);
    }
}

fn list<T: Ord>(set: &mut BTreeSet<T>, entry: T, is_added: bool) {
    let has_changed = if is_added { set.insert(entry) } else { set.remove(&entry) };
    assert!(has_changed, "a key was indexed twice, or changed while it was indexed");
}

/// Changes a count. Those that are 0 have no entry.
fn count<K: Ord + Copy>(counts: &mut BTreeMap<K, u64>, key: K, amount: u64, is_added: bool) {
    if amount == 0 {
        return;
    }
    let total = counts.entry(key).or_default();
    *total = if is_added { *total + amount } else { *total - amount };
    if *total == 0 {
        counts.remove(&key);
    }
}
