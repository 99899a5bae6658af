//! What each committed record may do to the keys of ordered pools, by an independent model.
//!
//! - An image is leased only if every earlier one of its key is set aside, or leased to the same worker.
//! - An image is finished, or gets an output, only while it is the first leased one of its key. A request that names
//!   another worker does neither.
//! - When an image goes back to its pool, no later one of its key stays leased.
//! - An image that is set aside stops no key, also if the rule was changed after its failure.
//! - A worker is told that it continues a key only if it has, or has finished, the image before.

use std::collections::{BTreeMap, BTreeSet};

use logic::group::state::{ApplyOutcome, State};
use proto::ids::{InboxId, InboxSeq};
use proto::pools::{InboxAction, PoolStage};
use proto::record::RecordBody;

type InboxPlace = (InboxId, InboxSeq);
type PoolKey = (InboxId, String);

#[derive(Clone, Debug)]
struct OrderedImage {
    key: String,
    /// The worker that has leased it by its key. A reviewer of a failed image does not count.
    holder: Option<u64>,
    has_failed: bool,
    is_set_aside: bool,
}

/// Checks each record's effect on the keys of ordered pools.
#[derive(Clone, Debug, Default)]
pub struct KeyOrderChecks {
    pools: BTreeSet<InboxId>,
    images: BTreeMap<InboxPlace, OrderedImage>,
    /// The last finished place of each key and its worker, until another worker gets the key.
    finished: BTreeMap<PoolKey, (InboxSeq, u64)>,
    /// The images whose leases the last record has ended behind an earlier image of their key.
    pub(super) cut: BTreeSet<InboxPlace>,
    /// Images that were finished in their turn.
    pub finished_in_turn: u64,
    /// Images that were leased behind another one of their key.
    pub leased_ahead: u64,
}

impl KeyOrderChecks {
    /// Whether this worker may finish an image, or send an output of it. 0 is any worker.
    pub(super) fn is_in_turn(&self, place: InboxPlace, worker: u64, is_reviewed: bool) -> bool {
        let Some(image) = self.images.get(&place) else { return true };
        let is_own = image.holder.is_some_and(|holder| worker == 0 || holder == worker);
        is_own && self.earlier(place).all(|(_, earlier)| earlier.holder.is_none()) || image.has_failed && is_reviewed
    }

    /// `state` has just applied the record. `was_reviewed` tells the images that a reviewer had before it.
    pub(super) fn after(
        &mut self,
        record: &RecordBody,
        outcome: &ApplyOutcome,
        state: &State,
        was_reviewed: impl Fn(InboxPlace) -> bool,
    ) {
        if let ApplyOutcome::Inbox(Ok(changed), _) = outcome
            && state.inboxes().order_of(changed.inbox).is_some()
        {
            self.pools.insert(changed.inbox);
        }
        if let (RecordBody::Ready(ready), Some(_)) = (record, outcome.accepted())
            && let Some(output) = &ready.output
        {
            assert!(
                self.is_in_turn(output.input, ready.worker, was_reviewed(output.input)),
                "{output:?} is out of turn"
            );
        }
        self.follow_removals(record, state, was_reviewed);
        self.follow_arrivals(state);
        self.follow_returns(state);
        self.follow_leases(record, state);
        for (place, _) in self.images.iter().filter(|(_, image)| image.is_set_aside) {
            let turn = state.reader().image_at(place.0, place.1).and_then(|image| image.turn);
            assert!(turn.is_none_or(|turn| !turn.stops_key), "{place:?} is set aside, and stops its key");
        }
    }

    fn follow_removals(&mut self, record: &RecordBody, state: &State, was_reviewed: impl Fn(InboxPlace) -> bool) {
        let finisher = match record {
            RecordBody::Ready(ready) => Some(ready.worker),
            RecordBody::ChangeInbox(change, worker) => match change.body {
                InboxAction::Done { .. } | InboxAction::Lease { .. } => {
                    Some(worker.as_ref().map_or(0, |worker| worker.id()))
                }
                _ => None,
            },
            _ => None,
        };
        let gone =
            Vec::from_iter(self.images.keys().copied().filter(|place| !state.inboxes().is_waiting(place.0, place.1)));
        for place in gone {
            if let Some(worker) = finisher {
                assert!(
                    self.is_in_turn(place, worker, was_reviewed(place)),
                    "{record:?} finishes {place:?} out of turn"
                );
                self.finished_in_turn += 1;
            }
            let image = self.images.remove(&place).expect("it was listed above");
            if let Some(holder) = image.holder {
                let last = self.finished.entry((place.0, image.key)).or_default();
                // A discard may count as received, or not.
                if finisher.is_some()
                    || matches!(record, RecordBody::ChangeInbox(change, _) if matches!(change.body, InboxAction::Discard { is_received: true, .. }))
                {
                    *last = (last.0.max(place.1), holder);
                }
            }
        }
    }

    fn follow_arrivals(&mut self, state: &State) {
        for &pool in &self.pools {
            let Some(order_by) = state.inboxes().order_of(pool) else { continue };
            for entry in state.reader().entries_after(pool, InboxSeq(0), usize::MAX) {
                let details = entry.description.details();
                let key = match order_by {
                    "origin" => details.origin().unwrap_or(&entry.sender),
                    label => details.label(label).unwrap_or(""),
                };
                let fresh =
                    || OrderedImage { key: key.to_owned(), holder: None, has_failed: false, is_set_aside: false };
                self.images.entry((pool, entry.seq)).or_insert_with(fresh);
            }
        }
    }

    /// Follows the images that have gone back to their pool, have failed, or were retried.
    fn follow_returns(&mut self, state: &State) {
        self.cut.clear();
        let mut broken: BTreeSet<PoolKey> = BTreeSet::new();
        for (&place, image) in &mut self.images {
            let stage = state.leases().work_at(place).map(|work| work.stage);
            let is_leased = stage == Some(PoolStage::Leased);
            if image.holder.is_some() {
                let key = (place.0, image.key.clone());
                if broken.contains(&key) {
                    assert!(!is_leased, "{place:?} stays leased behind an image that went back");
                    self.cut.insert(place);
                }
                if !is_leased {
                    image.holder = None;
                    broken.insert(key);
                }
            }
            image.has_failed = stage == Some(PoolStage::Failed) || image.has_failed && is_leased;
            image.is_set_aside =
                image.has_failed && (image.is_set_aside || !state.inboxes().rules_of(place.0).is_stopping_keys());
        }
    }

    fn follow_leases(&mut self, record: &RecordBody, state: &State) {
        let RecordBody::ChangeInbox(_, Some(worker)) = record else { return };
        let worker = worker.owner();
        let is_taken = |(place, image): &(&InboxPlace, &OrderedImage)| {
            let is_leased = state.leases().work_at(**place).is_some_and(|work| work.stage == PoolStage::Leased);
            is_leased && image.holder.is_none() && !image.has_failed
        };
        for place in Vec::from_iter(self.images.iter().filter(is_taken).map(|(place, _)| *place)) {
            let key = (place.0, self.images[&place].key.clone());
            let of_key = self.images.iter().filter(|(other, image)| other.0 == place.0 && image.key == key.1);
            for (other, image) in of_key.filter(|(other, _)| **other != place) {
                let is_clear = if *other < place {
                    image.is_set_aside || image.holder == Some(worker)
                } else {
                    image.holder.is_none()
                };
                assert!(is_clear, "{place:?} is leased out of turn: {other:?} is {image:?}");
            }
            if self.finished.get(&key).is_some_and(|(_, last)| *last != worker) {
                self.finished.remove(&key);
            }
            let ahead_of =
                self.earlier(place).filter(|(_, image)| image.holder.is_some()).map(|(place, _)| place).last();
            let turn =
                state.reader().image_at(place.0, place.1).and_then(|image| image.turn).expect("its pool is ordered");
            let previous = ahead_of.or(self.finished.get(&key).map(|(place, _)| *place));
            assert!(
                turn.is_ahead == ahead_of.is_some() && (turn.previous.0 == 0 || Some(turn.previous) == previous),
                "{place:?} continues from {previous:?}, and its worker is told {turn:?}"
            );
            self.leased_ahead += u64::from(turn.is_ahead);
            self.images.get_mut(&place).expect("it was listed above").holder = Some(worker);
        }
    }

    /// The earlier images of the same key.
    fn earlier(&self, place: InboxPlace) -> impl Iterator<Item = (InboxSeq, &OrderedImage)> {
        let key = &self.images[&place].key;
        let before = self.images.range((place.0, InboxSeq(0))..place);
        before.filter(move |(_, image)| image.key == *key).map(|(place, image)| (place.1, image))
    }
}
