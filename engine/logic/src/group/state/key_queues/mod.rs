//! The keys of ordered pools: which images each has, in which order, and which worker owns it.
//!
//! All leased images of a key belong to its owner, and form a *run*. Only the first can be finished. If one is given
//! back, the run ends there, and those after it wait again.
//!
//! | file | decides |
//! |---|---|
//! | `mod` | how a key changes with its images; when it is forgotten |
//! | `queue` | which image of a key is next |
//! | `index` | which keys wait for which worker |

mod index;
mod queue;

use std::collections::BTreeMap;
use std::time::Duration;

use proto::ids::{InboxId, InboxSeq};
use proto::key_order::KeyTurn;
use proto::pools::PLACES_MAX;
use proto::snapshot::{OrderKeyItem, OrderedPlaceItem};
use proto::time::LogTime;
use proto::workers::ANONYMOUS_OWNER;

pub use self::index::{KeyIndex, WaitingKey};
use self::queue::KeyQueue;
pub(crate) use self::queue::Readiness;
use super::shared::{CowMap, InboxPlace};
use crate::io::mutant::Mutant;

/// A key without images stays with its worker for this long. Then it is forgotten.
const IDLE_KEY_TTL: Duration = Duration::from_secs(3600);
/// Keys without images, of all pools. Beyond that, the oldest are forgotten sooner.
const IDLE_KEYS_MAX: usize = 65_536;
/// Leased images of one key.
const RUN_IMAGES_MAX: usize = 256;

/// A pool, and the hash of one of its keys.
pub type QueueId = (InboxId, u64);

/// The stage of an image, as far as its key depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ImageStage {
    Leased,
    Waiting(Readiness),
}

/// The keys of all ordered pools. Every change of a key goes through `change`, which keeps the index.
#[derive(Clone, Debug, Default)]
pub struct KeyQueues {
    keys: CowMap<QueueId, OrderKeyItem>,
    places: CowMap<InboxPlace, PlacedKey>,
    // These follow from the two maps, and from the stages of the images.
    queues: BTreeMap<QueueId, KeyQueue>, // only keys with images
    index: KeyIndex,
}

/// See `OrderedPlaceItem`.
#[derive(Clone, Copy, Debug)]
struct PlacedKey {
    key: u64,
    is_set_aside: bool,
}

impl KeyQueues {
    /// The keys by their workers.
    pub fn index(&self) -> &KeyIndex {
        &self.index
    }

    /// The hash of an image's key, if it waits in an ordered pool.
    pub fn key_at(&self, place: InboxPlace) -> Option<u64> {
        self.places.get(&place).map(|placed| placed.key)
    }

    /// See `OrderKeyItem::owner`.
    pub fn owner_of(&self, id: QueueId) -> u64 {
        self.keys.get(&id).map_or(0, |item| item.owner)
    }

    /// Whether a key has leased images.
    pub fn is_leased(&self, id: QueueId) -> bool {
        self.queues.get(&id).is_some_and(|queue| !queue.leased.is_empty())
    }

    /// The first image of a key that is neither leased nor set aside.
    pub fn first_waiting(&self, id: QueueId) -> Option<InboxSeq> {
        Some(self.queues.get(&id)?.next()?.0)
    }

    /// The number of keys that have images.
    pub(crate) fn busy_keys(&self) -> u64 {
        self.queues.len() as u64
    }

    /// The number of images in ordered pools.
    pub(crate) fn images(&self) -> u64 {
        self.places.len() as u64
    }

    /// The image of a key that may be leased next. If the key has a run, only its owner can extend that.
    pub(crate) fn next(&self, id: QueueId, extender: Option<u64>) -> Option<(InboxSeq, Readiness)> {
        let queue = self.queues.get(&id)?;
        let (place, readiness) = queue.next()?;
        let Some(&last) = queue.leased.last() else { return Some((place, readiness)) };
        let is_owner = extender == Some(self.owner_of(id)) || Mutant::KeyAtTwoWorkers.is_planted();
        // An older image waits here only if an operator has retried it. It comes when the run is over.
        let continues = place > last && readiness == Readiness::Untried && queue.leased.len() < RUN_IMAGES_MAX;
        if is_owner && continues { Some((place, readiness)) } else { None }
    }

    /// Whether an image is the first of a run, and that belongs to `worker`. 0 stands for any worker.
    pub(crate) fn is_first_of_run(&self, place: InboxPlace, worker: u64) -> bool {
        let Some(id) = self.queue_at(place) else { return false };
        let Some(queue) = self.queues.get(&id) else { return false };
        let is_first = queue.leased.first() == Some(&place.1) || Mutant::FinishOutOfTurn.is_planted();
        is_first && (worker == 0 || worker == self.owner_of(id) || Mutant::FormerOwnerFinishes.is_planted())
    }

    /// Where an image stands in its key, without the key's text.
    pub(crate) fn turn_at(&self, at: InboxPlace) -> Option<KeyTurn> {
        let id = self.queue_at(at)?;
        let place = at.1;
        let mut turn = KeyTurn::default();
        let Some(queue) = self.queues.get(&id) else { return Some(turn) };
        turn.stops_key = queue.next() == Some((place, Readiness::Failed));
        if !queue.leased.contains(&place) {
            return Some(turn);
        }
        let item = &self.keys[&id];
        turn.worker = item.owner;
        if let Some(&previous) = queue.leased.range(..place).next_back() {
            turn.previous = previous;
            turn.is_ahead = true;
        } else if item.is_unbroken && item.finished < place && item.owner != ANONYMOUS_OWNER {
            turn.previous = item.finished;
        }
        Some(turn)
    }

    /// Adds a fresh image to a key.
    pub(crate) fn push(&mut self, place: InboxPlace, key: u64, now: LogTime) {
        self.places.insert(place, PlacedKey { key, is_set_aside: false });
        self.change((place.0, key), Some(now), |_, queue| queue.add_waiting(place.1, Readiness::Untried));
    }

    /// Adds the image that `next` has named to the run of `owner`.
    pub(crate) fn lease(&mut self, place: InboxPlace, owner: u64, now: LogTime) {
        let id = self.queue_at(place).expect("`next` has named it");
        self.change(id, Some(now), |item, queue| {
            item.is_unbroken &= item.owner == owner || Mutant::MoveUnannounced.is_planted();
            item.owner = owner;
            item.since_ms = now.as_millis();
            queue.remove(place.1);
            queue.leased.insert(place.1);
        });
    }

    /// Notes that an image waits, or has failed. Returns the images whose leases must end, since they came after it.
    pub(crate) fn set_waiting(
        &mut self,
        place: InboxPlace,
        readiness: Readiness,
        stops_key: bool,
        now: LogTime,
    ) -> Vec<InboxSeq> {
        let Some(&PlacedKey { key, is_set_aside: was_set_aside }) = self.places.get(&place) else { return Vec::new() };
        let is_set_aside = readiness == Readiness::Failed && (was_set_aside || !stops_key);
        if was_set_aside && is_set_aside {
            return Vec::new();
        }
        if is_set_aside != was_set_aside {
            self.places.insert(place, PlacedKey { key, is_set_aside });
        }
        self.change((place.0, key), Some(now), |item, queue| {
            let was_leased = queue.remove(place.1);
            item.is_unbroken &= readiness == Readiness::Untried || was_set_aside;
            if !is_set_aside {
                queue.add_waiting(place.1, readiness);
            }
            if was_leased && !Mutant::RunSurvivesFailure.is_planted() {
                queue.cut_run_after(place.1)
            } else {
                Vec::new()
            }
        })
    }

    /// Lets all stopped keys of a pool go on.
    pub(crate) fn set_failed_aside(&mut self, pool: InboxId, now: LogTime) {
        let queues = self.queues.range((pool, 0)..=(pool, u64::MAX));
        for place in Vec::from_iter(queues.flat_map(|(_, queue)| queue.failed_places())) {
            self.set_waiting((pool, place), Readiness::Failed, false, now);
        }
    }

    /// Takes an image's key from its owner, unless that still has a run.
    pub(crate) fn disown(&mut self, place: InboxPlace) {
        if let Some(id) = self.queue_at(place).filter(|id| self.keys.contains_key(id) && !self.is_leased(*id)) {
            self.change(id, None, |item, _| item.owner = 0);
        }
    }

    /// Removes an image that leaves its pool, finished or deleted.
    pub(crate) fn remove(&mut self, place: InboxPlace, is_finished: bool, now: LogTime) {
        let Some(PlacedKey { key, is_set_aside: false }) = self.places.remove(place) else { return };
        self.change((place.0, key), Some(now), |item, queue| {
            if queue.remove(place.1) && is_finished {
                item.is_unbroken = place.1 > item.finished;
                item.finished = item.finished.max(place.1);
            }
        });
    }

    /// Forgets keys that have been without images for too long. This runs as part of other records.
    pub(crate) fn forget_idle(&mut self, now: LogTime) {
        for _ in 0..PLACES_MAX {
            let Some((since, id)) = self.index.longest_idle() else { return };
            if now < since + IDLE_KEY_TTL && self.index.idle_keys() <= IDLE_KEYS_MAX {
                return;
            }
            let item = self.keys.remove(id).expect("the index has it");
            self.index.update(&item, &KeyQueue::default(), false);
        }
    }

    pub(crate) fn freeze(&mut self) {
        self.keys.freeze();
        self.places.freeze();
    }

    pub(crate) fn thaw(&mut self) {
        self.keys.thaw();
        self.places.thaw();
    }

    /// See `CowMap::take_frozen`.
    pub(crate) fn take_frozen_keys(&mut self) -> Option<Vec<OrderKeyItem>> {
        Some(self.keys.take_frozen()?.into_iter().map(|(_, item)| item).collect())
    }

    pub(crate) fn take_frozen_places(&mut self) -> Option<Vec<OrderedPlaceItem>> {
        let item_of =
            |((inbox, place), PlacedKey { key, is_set_aside })| OrderedPlaceItem { inbox, place, key, is_set_aside };
        Some(self.places.take_frozen()?.into_iter().map(item_of).collect())
    }

    /// Adds a key of a snapshot. `None` if it is known.
    pub(crate) fn restore_key(&mut self, item: OrderKeyItem) -> Option<()> {
        let id = (item.inbox, item.key);
        if item.inbox.0 == 0 || self.keys.contains_key(&id) {
            return None;
        }
        self.change(id, None, |own, _| *own = item);
        Some(())
    }

    /// Adds an image of a snapshot. `None` if it is known, lacks its key, or is set aside without having failed.
    pub(crate) fn restore_place(&mut self, item: OrderedPlaceItem, stage: ImageStage) -> Option<()> {
        let OrderedPlaceItem { inbox, place, key, is_set_aside } = item;
        let is_valid = if is_set_aside {
            stage == ImageStage::Waiting(Readiness::Failed)
        } else {
            self.keys.contains_key(&(inbox, key))
        };
        if !is_valid || self.places.insert((inbox, place), PlacedKey { key, is_set_aside }).is_some() {
            return None;
        }
        if !is_set_aside {
            self.change((inbox, key), None, |_, queue| match stage {
                ImageStage::Leased => _ = queue.leased.insert(place),
                ImageStage::Waiting(readiness) => queue.add_waiting(place, readiness),
            });
        }
        Some(())
    }

    /// The places of all images in ordered pools.
    pub(crate) fn places(&self) -> impl Iterator<Item = InboxPlace> {
        self.places.keys().copied()
    }

    fn queue_at(&self, place: InboxPlace) -> Option<QueueId> {
        Some((place.0, self.key_at(place)?))
    }

    /// Changes a key, and creates it if needed. If it gains or loses its images or its run, it does so at `now`.
    fn change<T>(
        &mut self,
        id: QueueId,
        now: Option<LogTime>,
        change: impl FnOnce(&mut OrderKeyItem, &mut KeyQueue) -> T,
    ) -> T {
        let queue = self.queues.entry(id).or_default();
        let known = self.keys.get(&id).copied();
        if let Some(known) = &known {
            self.index.update(known, queue, false);
        }
        let mut item = known.unwrap_or(OrderKeyItem { inbox: id.0, key: id.1, ..OrderKeyItem::default() });
        let phase_of = |queue: &KeyQueue| (queue.is_empty(), queue.leased.is_empty());
        let phase = phase_of(queue);
        let outcome = change(&mut item, queue);
        if phase != phase_of(queue)
            && let Some(now) = now
        {
            item.since_ms = now.as_millis();
        }
        self.index.update(&item, queue, true);
        if queue.is_empty() {
            self.queues.remove(&id);
        }
        if known != Some(item) {
            self.keys.insert(id, item);
        }
        outcome
    }
}
