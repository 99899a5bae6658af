//! The images of one key, in their order.

use std::collections::{BTreeMap, BTreeSet};

use proto::ids::InboxSeq;
use proto::time::LogTime;

/// What an image that is not leased waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Readiness {
    /// Only its turn. It may share a batch.
    Untried,
    /// Also the end of its retry delay. It is leased alone.
    Retry(LogTime),
    /// An operator.
    Failed,
}

/// The images of one key, except those that are set aside. No place is both leased and waiting.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyQueue {
    /// The *run* that the key's owner has. It is finished from its first place on.
    pub leased: BTreeSet<InboxSeq>,
    waiting: BTreeMap<InboxSeq, Readiness>,
    /// How many of `waiting` have failed.
    failed: u64,
}

impl KeyQueue {
    pub fn is_empty(&self) -> bool {
        self.leased.is_empty() && self.waiting.is_empty()
    }

    /// The first image that is not leased.
    pub fn next(&self) -> Option<(InboxSeq, Readiness)> {
        self.waiting.first_key_value().map(|(&place, &readiness)| (place, readiness))
    }

    /// How many waiting images have not failed.
    pub fn sound_images(&self) -> u64 {
        self.waiting.len() as u64 - self.failed
    }

    pub fn failed_places(&self) -> impl Iterator<Item = InboxSeq> {
        let failed = self.waiting.iter().filter(|(_, readiness)| **readiness == Readiness::Failed);
        failed.map(|(&place, _)| place).take(self.failed as usize)
    }

    pub fn add_waiting(&mut self, place: InboxSeq, readiness: Readiness) {
        self.failed += u64::from(readiness == Readiness::Failed);
        let before = self.waiting.insert(place, readiness);
        assert_eq!(before, None, "place {place} waits twice");
    }

    /// Returns whether the image was leased.
    pub fn remove(&mut self, place: InboxSeq) -> bool {
        self.failed -= u64::from(self.waiting.remove(&place) == Some(Readiness::Failed));
        self.leased.remove(&place)
    }

    /// Makes the leased images after `place` wait again, and returns them.
    pub fn cut_run_after(&mut self, place: InboxSeq) -> Vec<InboxSeq> {
        let followers = Vec::from_iter(self.leased.split_off(&InboxSeq(place.0 + 1)));
        for &follower in &followers {
            self.add_waiting(follower, Readiness::Untried);
        }
        followers
    }
}
