//! Leases of several images: see `proto::batches`.
//!
//! Only images without a trace of an attempt share a batch. When it fails, nobody knows which was the cause. So none is charged, and
//! each gets a reason, which makes its next lease a single one. That also holds for a batch of one: its worker may have others.

use std::collections::BTreeSet;

use proto::batches::{BATCH_BYTES_MAX, BATCH_MAX, LeasedImage, Leases, REASON_OF_BATCH, leases_from};
use proto::ids::{InboxId, InboxSeq};
use proto::pools::{Back, InboxChanged};
use proto::snapshot::OutItem;
use proto::workers::WorkerFacts;

use super::pool_items::Place;
use super::{Reader, State};

impl State {
    /// The images that so many leases from `first` on still have.
    pub fn held_by(&self, inbox: InboxId, first: u64, count: u32) -> impl Iterator<Item = &OutItem> {
        leases_from(first, count).filter_map(move |lease| self.outs.of_lease((inbox, lease)))
    }

    /// How many workers have images of a pool: one for each single lease, and one for all batches of a name.
    pub fn busy_workers(&self, inbox: InboxId) -> u64 {
        let places = self.outs.held.range((inbox, 0)..=(inbox, u64::MAX)).map(|(_, place)| place);
        let (mut singles, mut names) = (0, BTreeSet::new());
        for out in places.map(|&place| &self.outs.images[&(inbox, place)]) {
            if out.is_shared {
                names.insert(&out.worker);
            } else {
                singles += 1;
            }
        }
        singles + names.len() as u64
    }

    /// Adds images to one that was untried until it was leased just now.
    pub(super) fn fill_batch(&mut self, first: &OutItem, worker: &WorkerFacts) {
        let inbox = first.inbox;
        let mut bytes = self.readies.at(first.record).fingerprint.length;
        for lease in leases_from(first.lease, worker.batch).skip(1) {
            let Some(place) = self.next_untried(inbox).filter(|_| !self.knows_lease(inbox, lease)) else { return };
            let Some(record) = self.source_at((inbox, place)) else { return };
            bytes += self.readies.at(record).fingerprint.length;
            if bytes > BATCH_BYTES_MAX {
                return;
            }
            self.take_out((inbox, place));
            let OutItem { outputs, lapsed, .. } = self.outs.images[&(inbox, place)];
            self.set_out((inbox, place), Some(OutItem { place, record, lease, outputs, lapsed, ..first.clone() }));
        }
    }

    /// Applies `InboxAction::GiveBack` to a batch. Returns how many images it had.
    pub(super) fn give_back_batch(&mut self, inbox: InboxId, first: u64, count: u32, how: Back, reason: &str) -> u64 {
        let held: Vec<_> = self.held_by(inbox, first, count).map(|out| (out.place, out.is_shared)).collect();
        for &(place, is_shared) in &held {
            if is_shared && how != Back::Untouched {
                self.single_out((inbox, place))
            } else {
                self.give_back((inbox, place), how, reason)
            }
        }
        held.len() as u64
    }

    /// Ends the lease of an image whose batch has failed.
    pub(super) fn single_out(&mut self, place: Place) {
        self.give_back(place, Back::Untouched, "");
        let mut out = self.outs.images[&place].clone();
        REASON_OF_BATCH.clone_into(&mut out.work.reason);
        self.set_out(place, Some(out));
    }

    fn next_untried(&self, inbox: InboxId) -> Option<InboxSeq> {
        let returned = self
            .due_for(inbox, self.log_time_ms, None)
            .find(|&place| self.outs.images[&(inbox, place)].work.is_untried());
        returned.or_else(|| self.first_fresh(inbox).filter(|_| self.may_lease_fresh()))
    }
}

impl Reader<'_> {
    /// The batch that begins with this lease. A repeated request may have been allowed fewer images than it got before.
    pub fn leases(&mut self, first: u64, changed: &InboxChanged) -> Leases {
        let state = self.state;
        let mut leases = Leases {
            is_over: changed.is_over || changed.leased.is_some() && state.end_of_lease(changed.inbox, first).is_none(),
            ..Leases::default()
        };
        for out in state.held_by(changed.inbox, first, BATCH_MAX) {
            leases.lease_ms = out.until_ms.saturating_sub(state.log_time_ms);
            leases
                .images
                .extend(self.image_at(out.inbox, out.place).map(|image| LeasedImage { lease: out.lease, image }));
        }
        leases
    }
}
