//! The planner of replays for the library, the command and the gateway. It has no input or output.

use std::collections::VecDeque;

use proto::history::Forwarded;
use proto::ids::{InboxSeq, LogIndex};
use proto::pools::PLACES_MAX;
use proto::query::{Findings, Query};
use serde::{Deserialize, Serialize};

/// Which images a replay selects, and what has become of them. Most programs only need `Client::plan_replay`.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct ReplayPlan {
    /// The query whose answer `on_page` expects; `None` once all images are found.
    pub search: Option<Query>,
    /// The bytes of the images that the search has selected. Each image is left, passed or missing.
    pub bytes: u64,
    /// Still to be forwarded.
    pub left: PlaceRanges,
    /// How many were forwarded or skipped.
    pub passed: u64,
    /// Gone or damaged.
    pub missing: Vec<InboxSeq>,
    /// The forwards that the cluster has counted.
    confirmed: u64,
}

impl ReplayPlan {
    /// Selects images from before the record `end`. With the id of the replay's session, every run has the same end.
    pub fn from_search(mut query: Query, end: Option<LogIndex>) -> ReplayPlan {
        query.before = query.before.into_iter().chain(end).min();
        query.is_backwards = false;
        ReplayPlan { search: Some(query), ..ReplayPlan::default() }
    }

    /// Selects all but the erased images. Damaged ones up to the place `missing_upto` are missing at once; the cluster
    /// reports later ones when it is their turn.
    pub fn on_page(&mut self, page: &Findings, missing_upto: InboxSeq) {
        for image in page.images.iter().filter(|image| !image.is_erased) {
            self.bytes += image.fingerprint.length;
            if image.is_damaged && image.place() <= missing_upto {
                self.missing.push(image.place());
            } else {
                self.left.push(image.place().0, image.place().0);
            }
        }
        self.search = self.search.take().and_then(|query| query.after(page));
    }

    /// The places of the next request.
    pub fn batch(&self) -> Vec<InboxSeq> {
        self.left.iter().take(PLACES_MAX).map(InboxSeq).collect()
    }

    /// Applies the reply to the request for `batch`, or the progress of earlier runs.
    pub fn on_forwarded(&mut self, forwarded: &Forwarded) {
        self.confirmed = self.confirmed.max(forwarded.images);
        self.passed += self.left.remove(0, forwarded.upto.0);
        self.missing.extend(forwarded.missing.iter().filter(|place| self.left.remove(place.0, place.0) > 0));
    }

    /// See `Replay::skipped`.
    pub fn skipped(&self) -> u64 {
        self.passed.saturating_sub(self.confirmed)
    }
}

/// Ascending places. The journals of `helio replay` contain the serialized form.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
pub struct PlaceRanges(VecDeque<(u64, u64)>);

impl PlaceRanges {
    /// Adds `first..=last`, which must come after all others.
    pub fn push(&mut self, first: u64, last: u64) {
        match self.0.back_mut() {
            Some((_, upto)) if *upto + 1 == first => *upto = last,
            _ => self.0.push_back((first, last)),
        }
    }

    /// The first and the last place of each run.
    pub fn runs(&self) -> impl ExactSizeIterator<Item = (u64, u64)> {
        self.0.iter().copied()
    }

    /// Every place.
    pub fn iter(&self) -> impl Iterator<Item = u64> {
        self.runs().flat_map(|(first, last)| first..=last)
    }

    /// How many places there are.
    pub fn count(&self) -> u64 {
        self.runs().map(|(first, last)| (last + 1).saturating_sub(first)).sum()
    }

    /// Removes `from..=upto`, and returns how many places that were.
    fn remove(&mut self, from: u64, upto: u64) -> u64 {
        let mut removed = 0;
        while let at = self.0.partition_point(|(_, last)| *last < from)
            && let Some(&(first, last)) = self.0.get(at)
            && first <= upto
        {
            self.0.remove(at);
            removed += last.min(upto) - first.max(from) + 1;
            if last > upto {
                self.0.insert(at, (upto + 1, last));
            }
            if first < from {
                self.0.insert(at, (first, from - 1));
            }
        }
        removed
    }
}
