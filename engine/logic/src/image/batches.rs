//! Batches the requests to accept small images: collects the holders' reports, and sends the leader one request for all
//! images that have their copies.
//!
//! Each image keeps its own open request, which the single messages repeat if a batch is lost. So nothing here must
//! be told that an image has ended: what has no open request is dropped. See `docs/design/data-path.md#batches`.

use std::collections::BTreeMap;

use proto::ids::{Fingerprint, Holder, ImageId, NodeId, ObjectId, RequestId, Sequence};
use proto::intent_batches::{BATCH_IMAGES_MAX, IntentRun, batch_weight};
use proto::limits::HOLDERS_MAX;
use proto::peer::{Intent, LeaderRequest};

use crate::io::context::Context;
use crate::io::mutant::sized;

/// Batches the requests to accept small images that have their copies.
#[derive(Debug, Default)]
pub(super) struct IntentBatcher {
    storing: BTreeMap<ImageId, BatchedIntent>,
    complete: BTreeMap<ImageId, BatchedIntent>,
    /// Sent, but not yet decided. Kept so that a new leader can be told the holders.
    sent: Vec<(ImageId, BatchedIntent)>,
    /// Whether an image in `complete` may be ready to send.
    is_due: bool,
}

#[derive(Debug)]
struct BatchedIntent {
    request: RequestId,
    fingerprint: Fingerprint,
    holders: Vec<Holder>,
}

/// Gathers the intents of one turn into runs, and those into requests.
#[derive(Debug, Default)]
pub(super) struct BatchWriter {
    full: Vec<Vec<IntentRun>>,
    runs: Vec<IntentRun>,
    /// Of the images in `runs`.
    weight: usize,
}

impl BatchWriter {
    /// Adds an image that has its copies.
    pub fn add(&mut self, request: RequestId, intent: &Intent, holders: Vec<Holder>) {
        match self.runs.last_mut().filter(|run| run.is_continued_by(intent)) {
            Some(run) => run.push(request, intent, holders),
            None => self.runs.push(IntentRun { intent: intent.clone(), request, holders, rest: Vec::new() }),
        }
        self.weight += batch_weight(intent);
        if self.weight >= sized(BATCH_IMAGES_MAX, 3) {
            self.weight = 0;
            self.full.push(std::mem::take(&mut self.runs));
        }
    }

    /// Sends the requests to the leader.
    pub fn send(self, cx: &mut Context<'_>) {
        for runs in self.full.into_iter().chain([self.runs]).filter(|runs| !runs.is_empty()) {
            cx.requests.send_untracked(cx.me, LeaderRequest::Batch { runs }, cx.out);
        }
    }
}

impl IntentBatcher {
    /// Adds an image whose request is deferred. A result that reuses its input's bytes needs no holders.
    pub fn add(&mut self, ObjectId { image, fingerprint }: ObjectId, request: RequestId, has_bytes: bool) {
        let images = if has_bytes { &mut self.storing } else { &mut self.complete };
        images.insert(image, BatchedIntent { request, fingerprint, holders: Vec::new() });
        self.is_due |= !has_bytes;
    }

    /// Adds an image that its bundle has asked for, with these holders.
    pub fn add_sent(&mut self, ObjectId { image, fingerprint }: ObjectId, request: RequestId, holders: Vec<Holder>) {
        self.sent.push((image, BatchedIntent { request, fingerprint, holders }));
    }

    /// Records that a core has all bytes. The copy counts even if the upload has since replaced that holder.
    pub fn on_complete(&mut self, holder: Holder, ObjectId { image, fingerprint }: ObjectId, copies: u8) {
        let Some(batched) = self.storing.get_mut(&image).filter(|found| found.fingerprint == fingerprint) else {
            return;
        };
        batched.holders.retain(|known| known.address.node != holder.address.node);
        batched.holders.push(holder);
        if batched.holders.len() >= usize::from(copies).min(HOLDERS_MAX) {
            self.complete.extend(self.storing.remove_entry(&image));
            self.is_due = true;
        }
    }

    /// Whether an image that was added still waits for its copies, and that node has not reported one.
    pub fn lacks(&self, image: ImageId, node: NodeId) -> bool {
        self.storing.get(&image).is_some_and(|batched| batched.holders.iter().all(|holder| holder.address.node != node))
    }

    /// How many images wait for their copies.
    pub fn storing(&self) -> u64 {
        self.storing.len() as u64
    }

    /// Queues the sent images again, since a new leader does not know their holders.
    pub fn on_leader_change(&mut self, cx: &Context<'_>) {
        self.complete.extend(self.sent.drain(..).filter(|(_, batched)| cx.requests.is_open(batched.request)));
        self.is_due = true;
    }

    /// Drops the images whose requests are closed.
    pub fn on_tick(&mut self, cx: &Context<'_>) {
        self.storing.retain(|_, batched| cx.requests.is_open(batched.request));
        self.sent.retain(|(_, batched)| cx.requests.is_open(batched.request));
        self.is_due = !self.complete.is_empty();
    }

    /// Asks for the images that have their copies, unless the one before them is about to follow.
    pub fn turn(&mut self, cx: &mut Context<'_>, batch: &mut BatchWriter) {
        if !std::mem::take(&mut self.is_due) {
            return;
        }
        let mut last_held = None;
        for (image, batched) in std::mem::take(&mut self.complete) {
            let before = ImageId { sequence: Sequence(image.sequence.0 - 1), ..image };
            let is_deferred = |before: &BatchedIntent| cx.requests.is_deferred(before.request);
            let waits = last_held == Some(before) || self.storing.get(&before).is_some_and(is_deferred);
            if waits && is_deferred(&batched) {
                last_held = Some(image);
                self.complete.insert(image, batched);
                continue;
            }
            let Some(intent) = cx.requests.for_batch(cx.now.mono, batched.request) else { continue };
            batch.add(batched.request, intent, batched.holders.clone());
            self.sent.push((image, batched));
        }
    }
}

#[cfg(test)]
#[path = "batches_test.rs"]
mod tests;
