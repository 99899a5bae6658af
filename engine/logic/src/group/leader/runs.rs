//! The fast path for a *run*, which is consecutive images of one session in a batch. If it is their turn and they have
//! their copies, they become records at once, and never wait among the undecided images.
//!
//! This is only an optimization: a doubtful run is admitted image by image, and so is an image whose record was
//! ignored. The state checks each record again.
//!
//! A run is judged once, as if all its images were as long as the longest. Routed images, results, images from another
//! cluster and those that must follow another session's image, as with idempotency keys, are always judged one by one.

use std::sync::Arc;

use proto::ids::{Holder, ImageId, InboxId, Sequence};
use proto::intent_batches::{IntentRun, IntentRunImage};
use proto::limits::SESSION_WINDOW;
use proto::peer::Intent;
use proto::record::Ready;
use proto::time::Timestamp;

use crate::group::state::State;

/// An image of a run, from its proposal until that is applied.
#[derive(Debug)]
pub(super) struct RunImage {
    pub image: ImageId,
    pub own: IntentRunImage,
    pub shared: Arc<Intent>,
    pub admitted_at: Timestamp,
}

/// An intent that is as hard to accept as any of the run. `None` unless all its images are new to the state, lie in
/// their session's window, and have enough live holders.
pub(super) fn worst_case_intent(state: &State, run: &IntentRun) -> Option<Intent> {
    let Intent { image: first, low_water, key, .. } = run.intent;
    let session = state.sessions().get(first.session)?;
    let low_water = low_water.max(session.low_water);
    let is_open = session.key == key
        && low_water <= first.sequence
        && run.last().sequence.0 - low_water.0 < SESSION_WINDOW
        && state.sessions().decided(first, first.session).next().is_none();
    let counts = |holders: &Vec<Holder>| {
        holders.len() == state.cluster().copies_needed() && holders.iter().all(|one| state.members().is_living(one))
    };
    let has_copies = counts(&run.holders) && run.rest.iter().all(|image| counts(&image.holders));
    if !is_open || !has_copies || !run.intent.is_plain() || state.sessions().is_link_session(first.session) {
        return None;
    }
    let mut hardest = run.intent.clone();
    let lengths = run.rest.iter().map(|image| image.fingerprint.length);
    hardest.fingerprint.length = lengths.fold(hardest.fingerprint.length, u64::max);
    Some(hardest)
}

impl RunImage {
    /// The record that accepts it.
    pub fn record(&self, low_water: Sequence, inboxes: &[InboxId]) -> Ready {
        Ready {
            worker: 0,
            image: self.image,
            low_water,
            fingerprint: self.own.fingerprint,
            description: self.own.description.clone(),
            receivers: inboxes.to_vec(),
            holders: self.own.holders.clone(),
            origin: None,
            after: None,
            input: None,
            routed: None,
            output: None,
        }
    }
}

#[cfg(test)]
#[path = "runs_test.rs"]
mod tests;
