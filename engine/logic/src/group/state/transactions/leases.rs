//! Applies the records about pools: leases images to workers, renews leases, and finishes images. `pools` describes the
//! stages of an image.

// A record changes at most `PLACES_MAX` images, or one request would stall every node. `Done` finishes an image that
// was leased, even if another worker has it by now, unless its pool is ordered. It never finishes a fresh one, which
// would delete unseen work. Failed and dispatched images count towards the limits like fresh ones, so broken workers
// cause backpressure.

use std::time::Duration;

use proto::audit::Author;
use proto::dedup::WITHDRAWAL_LEASE;
use proto::description::Description;
use proto::ids::{InboxId, InboxSeq, LogIndex, NodeId};
use proto::lease_batches::{LEASE_BATCH_BYTES_MAX, lease_ids};
use proto::pools::{GiveBackKind, InboxAction, InboxChange, InboxChanged, PLACES_MAX, PoolStage};
use proto::record::RecordBody;
use proto::refusal::Refusal;
use proto::remedies;
use proto::snapshot::FinisherItem;
use proto::time::{LogTime, millis};
use proto::workers::{WORKER_NAME_BYTES_MAX, WorkerInfo};

use super::key_order;
use crate::group::state::inboxes::DeletionReason;
use crate::group::state::key_queues::{ImageStage, QueueId, Readiness};
use crate::group::state::pools::LeaseRequest;
use crate::group::state::shared::ApplyRule;
use crate::group::state::shared::{ApplyOutcome, Freed, InboxPlace};
use crate::group::state::{State, mutants};
use crate::io::mutant::Mutant;
use crate::io::replies::Rejection;

/// How many places a lease examines, for each image that it asks for, to find one on the worker's node.
const NEAR_PLACES: usize = 8;
const DAMAGED_REASON: &str = "no node has its bytes any more";

/// The places from `fresh_near` that are not used yet.
type NearPlaces = std::vec::IntoIter<InboxSeq>;

impl State {
    /// How many images of a pool this worker could lease at that log time, up to `limit`.
    pub fn available(&self, inbox: InboxId, now: LogTime, limit: usize, worker: Option<&WorkerInfo>) -> usize {
        let has_fresh = self.inboxes.is_pool(inbox) && self.may_lease_fresh();
        let fresh = if has_fresh { limit.min(self.fresh(inbox) as usize) } else { 0 };
        fresh + self.due_for(inbox, now, worker).take(limit - fresh).count()
    }

    /// Why this change cannot be made; `None` if it can.
    pub fn why_cannot_change_inbox(&self, change: &InboxChange) -> Option<Rejection> {
        let name = &change.name;
        match &change.body {
            InboxAction::Configure { is_pool, rules, seal, order_by } => {
                let has_rules = |()| self.check_rules(name, self.inboxes.id_of(name), *is_pool, rules);
                let has_order = |()| self.check_order(name, *is_pool, rules, seal, order_by);
                self.check_registration(name, seal).and_then(has_rules).and_then(has_order).err()
            }
            _ if let Err(rejection) = self.check_inbox(name, change.inbox) => Some(rejection),
            InboxAction::EnforceLimits { .. } => None,
            &InboxAction::Lease { place, .. }
                if self.key_queues.key_at((change.inbox, place)).is_some()
                    && key_order::stage_in_key(self, (change.inbox, place))
                        != ImageStage::Waiting(Readiness::Failed) =>
            {
                Some(Rejection::new(Refusal::BadRequest, remedies::out_of_turn(name)))
            }
            _ => {
                if self.inboxes.is_pool(change.inbox) {
                    None
                } else {
                    Some(Rejection::new(Refusal::BadRequest, remedies::not_a_pool(name)))
                }
            }
        }
    }

    /// Applies `RecordBody::ChangeInbox`.
    pub(crate) fn change_inbox(
        &mut self,
        index: LogIndex,
        change: &InboxChange,
        worker: Option<&WorkerInfo>,
        by: Option<&Author>,
    ) -> ApplyOutcome {
        if let Some(rejection) = self.why_cannot_change_inbox(change) {
            return ApplyOutcome::Inbox(Err(rejection), Vec::new());
        }
        self.leases.forget_spent(self.log_time);
        let inbox = change.inbox;
        let mut freed = Vec::new();
        let mut changed = InboxChanged { inbox, ..InboxChanged::default() };
        match change.body {
            InboxAction::Configure { is_pool, rules, ref seal, ref order_by } => {
                changed.inbox = self.inboxes.register(index, &change.name, seal);
                self.inboxes.set_order(changed.inbox, order_by);
                self.configure(changed.inbox, is_pool, rules);
            }
            InboxAction::Lease { lease, lease_ms, place, done, wait_ms: _ } => {
                changed.images = self.finish_worked((inbox, done), worker, None, &mut freed).into();
                let reviewer = if place.0 > 0 { by.map(|by| reviewer_name(by, worker)) } else { None };
                self.lease(
                    &mut changed,
                    LeaseRequest { number: lease, duration: requested_duration(lease_ms), worker, reviewer },
                    place,
                );
            }
            InboxAction::Renew { lease, lease_ms } => {
                self.renew(
                    &mut changed,
                    LeaseRequest { number: lease, duration: requested_duration(lease_ms), worker, reviewer: None },
                );
            }
            InboxAction::Done { ref places } => {
                let mut places = places.clone();
                if self.inboxes.order_of(inbox).is_some() {
                    places.sort_unstable();
                }
                for place in places {
                    changed.images += u64::from(self.finish_worked((inbox, place), worker, by, &mut freed));
                }
            }
            InboxAction::GiveBack { lease, how, ref reason } => {
                changed.images = self.give_back(inbox, lease, how, reason, worker);
            }
            InboxAction::Retry { ref places } => {
                changed.images = places.iter().filter(|&&place| self.leases.revive((inbox, place))).count() as u64;
            }
            InboxAction::Discard { ref places, is_received, lease } => {
                self.discard(&mut changed, places, lease, is_received, &mut freed)
            }
            InboxAction::EnforceLimits { may_drop } => {
                self.leases.end_overdue(|inbox| self.inboxes.rules_of(inbox), self.apply_context());
                changed.images = self.enforce_limits(inbox, may_drop, &mut freed);
            }
        }
        ApplyOutcome::Inbox(Ok(changed), freed)
    }

    /// Whether a lease request of this worker could get an image of a key at that log time.
    pub fn can_lease_key(&self, id: QueueId, worker: &WorkerInfo, now: LogTime) -> bool {
        key_order::next_of_key(self, id, worker, worker.is_waiting, now).is_some()
    }

    /// Whether a node holds the first waiting image of a key, and so most likely the others.
    pub fn is_key_stored_at(&self, id: QueueId, node: NodeId) -> bool {
        let record = self.key_queues.first_waiting(id).and_then(|place| self.inboxes.record_at((id.0, place)));
        let holders = record.and_then(|record| self.images.holders_of(record));
        holders.into_iter().flatten().any(|holder| holder.address.node == node)
    }

    /// Ends every record: tells the keys what has become of their leases, and forgets idle keys.
    pub(crate) fn settle_keys(&mut self, record: &RecordBody) {
        let is_expiry = matches!(record, RecordBody::ChangeInbox(change, _) if matches!(change.body, InboxAction::EnforceLimits { .. }));
        key_order::follow_leases(self, is_expiry);
        self.key_queues.forget_idle(self.log_time);
    }

    /// Removes an image unless it is fresh. Returns whether it did.
    pub(crate) fn finish(&mut self, place: InboxPlace, freed: &mut Vec<Freed>) -> bool {
        self.finish_by(place, None, freed)
    }

    /// As `finish`. If a reviewer held the image, the history records `decider`, who may be somebody else.
    pub(super) fn finish_by(&mut self, place: InboxPlace, decider: Option<&str>, freed: &mut Vec<Freed>) -> bool {
        let is_reviewed = self.leases.is_reviewed(place);
        if self.leases.remove(place).is_none() {
            return false;
        }
        self.key_queues.remove(place, true, self.log_time);
        self.receive(place, freed);
        if is_reviewed
            && self.history.is_retained(place.0, place.1)
            && let Some(name) = decider
        {
            let name = name[..name.floor_char_boundary(WORKER_NAME_BYTES_MAX)].to_owned();
            self.history.set_finisher(FinisherItem { inbox: place.0, place: place.1, name });
        }
        true
    }

    /// Moves fresh images up to a place out of the queue, without an attempt. Returns whether none is left up to there.
    pub(crate) fn dispatch_upto(&mut self, inbox: InboxId, upto: u64) -> bool {
        for _ in 0..PLACES_MAX {
            let Some(place) = self.first_fresh(inbox).filter(|place| place.0 <= upto) else { return true };
            self.dispatch_fresh((inbox, place));
        }
        self.first_fresh(inbox).is_none_or(|place| place.0 > upto)
    }

    /// Moves these images out of the queue. Returns whether that is done: earlier versions move all before them, too.
    fn dispatch_named(&mut self, inbox: InboxId, places: &[InboxSeq]) -> bool {
        if !ApplyRule::OnlyNamedImagesLeave.applies_in(self.enabled()) {
            let last = places.iter().filter(|place| **place <= self.inboxes.at(inbox).last).max();
            return last.is_none_or(|last| self.dispatch_upto(inbox, last.0));
        }
        for &place in places {
            self.dispatch_fresh((inbox, place));
        }
        true
    }

    /// Finishes an image, but only if a worker has seen it. A dispatched one may be unseen: without
    /// `ApplyRule::OnlyNamedImagesLeave`, naming a later image took it out of the queue, too.
    fn finish_worked(
        &mut self,
        place: InboxPlace,
        worker: Option<&WorkerInfo>,
        by: Option<&Author>,
        freed: &mut Vec<Freed>,
    ) -> bool {
        if Mutant::DoneTakesFresh.is_planted() && !self.leases.is_dispatched(place) && place.1.0 > 0 {
            return mutants::finish_next_fresh(self, place.0, freed);
        }
        if !key_order::is_in_turn(self, place, worker.map_or(0, WorkerInfo::id)) {
            return false;
        }
        let is_unseen = self.leases.get(place).is_some_and(|out| out.work.is_untried());
        let reviewer = || self.leases.get(place).map(|out| out.reviewer.clone()).unwrap_or_default();
        let name = by.map(|by| if by.key.is_empty() { reviewer() } else { by.name.clone() });
        !(is_unseen && ApplyRule::UnseenImagesStay.applies_in(self.enabled()))
            && self.finish_by(place, name.as_deref(), freed)
    }

    /// Answers with the image of this lease. A new lease gets the `named` one, or else the next.
    fn lease(&mut self, changed: &mut InboxChanged, lease: LeaseRequest<'_>, named: InboxSeq) {
        let inbox = changed.inbox;
        if let Some(worker) = lease.worker {
            // A worker that asks again has never seen the image of this lease.
            self.leases.correct_lapsed((inbox, lease.number), GiveBackKind::Untouched, "", worker);
        }
        if !self.leases.knows(inbox, lease.number) && !self.begin_lease(changed, lease, named) {
            return;
        }
        let Some(out) = self.leases.leased_by((inbox, lease.number)) else {
            changed.is_over = true;
            return;
        };
        changed.lease_ms = millis(LogTime::from_millis(out.until_ms) - self.log_time);
        changed.was_failed = out.was_failed;
        // The code that replies to the worker adds the description.
        let image = self.waiting_image((inbox, out.place), &self.images.at(out.record), &Description::default());
        changed.leased = Some(Box::new(image));
    }

    /// Returns whether the lease has got an image.
    fn begin_lease(&mut self, changed: &mut InboxChanged, lease: LeaseRequest<'_>, named: InboxSeq) -> bool {
        let inbox = changed.inbox;
        if named.0 == 0 && self.inboxes.order_of(inbox).is_some() {
            return key_order::lease_by_key(self, inbox, lease);
        }
        let mut near = lease.worker.and_then(|worker| self.fresh_near(inbox, worker)).unwrap_or_default().into_iter();
        let found = match named.0 {
            0 => self.next_to_lease(inbox, lease.worker, &mut near),
            _ => self.named_to_lease(changed, named),
        };
        let Some(place) = found.map(|place| (inbox, place)) else { return false };
        let is_untried = self.leases.at(place).work.is_untried();
        let batching = lease.worker.filter(|worker| worker.batch > 0 && named.0 == 0);
        if batching.is_some_and(|worker| worker.is_waiting) && !is_untried {
            return false;
        }
        let batching = if is_untried { batching } else { None };
        self.leases.grant(place, lease, batching.is_some(), &self.inboxes.rules_of(inbox), self.log_time);
        if let Some(worker) = batching {
            self.fill_batch(place, worker.batch, &mut near);
        }
        true
    }

    /// Adds further untried images to the batch that the image at `first` has just begun.
    fn fill_batch(&mut self, first: InboxPlace, batch: u32, near: &mut NearPlaces) {
        let first = self.leases.at(first).clone();
        let inbox = first.inbox;
        let mut bytes = self.images.length_of(first.record);
        for lease in lease_ids(first.lease, batch).skip(1) {
            let Some(place) = self.next_untried(inbox, near) else { return };
            if self.leases.knows(inbox, lease) {
                return;
            }
            let Some(record) = self.source_at((inbox, place)) else { return };
            bytes += self.images.length_of(record);
            if bytes > LEASE_BATCH_BYTES_MAX {
                return;
            }
            self.dispatch_fresh((inbox, place));
            self.leases.grant_in_batch(&first, place, lease);
        }
    }

    /// The next image to lease: one whose retry delay is over, or else a fresh one. Images that cannot have another
    /// attempt are marked as failed on the way.
    fn next_to_lease(
        &mut self,
        inbox: InboxId,
        worker: Option<&WorkerInfo>,
        near: &mut NearPlaces,
    ) -> Option<InboxSeq> {
        for _ in 0..PLACES_MAX {
            let place = self.due_for(inbox, self.log_time, worker).next().or_else(|| self.next_fresh(inbox, near))?;
            if self.dispatch_for_attempt((inbox, place)) {
                return Some(place);
            }
        }
        None
    }

    /// Dispatches an image. If it cannot have another attempt, marks it as failed and returns false.
    pub(super) fn dispatch_for_attempt(&mut self, place: InboxPlace) -> bool {
        self.dispatch_fresh(place);
        let out = self.leases.at(place);
        let is_damaged = self.images.is_damaged(out.record);
        if !is_damaged && out.work.attempts < self.inboxes.rules_of(place.0).attempts() {
            return true;
        }
        self.leases.fail(place, if is_damaged { Some(DAMAGED_REASON) } else { None });
        false
    }

    fn named_to_lease(&mut self, changed: &mut InboxChanged, place: InboxSeq) -> Option<InboxSeq> {
        let inbox = changed.inbox;
        changed.is_unfinished = !self.dispatch_named(inbox, &[place]);
        let out = self.leases.get((inbox, place)).filter(|out| out.work.stage != PoolStage::Leased)?;
        if out.work.attempts >= self.inboxes.rules_of(inbox).attempts() {
            self.leases.fail((inbox, place), None);
        }
        Some(place)
    }

    fn next_untried(&self, inbox: InboxId, near: &mut NearPlaces) -> Option<InboxSeq> {
        let mut due = self.due_for(inbox, self.log_time, None);
        due.find(|&place| self.leases.at((inbox, place)).work.is_untried()).or_else(|| self.next_fresh(inbox, near))
    }

    fn next_fresh(&self, inbox: InboxId, near: &mut NearPlaces) -> Option<InboxSeq> {
        let place = near.next().or_else(|| self.first_fresh(inbox))?;
        if self.may_lease_fresh() { Some(place) } else { None }
    }

    /// Fresh images that the worker's node holds. The search begins at the oldest, so fewer than `PLACES_MAX` images
    /// ever overtake it.
    fn fresh_near(&self, inbox: InboxId, worker: &WorkerInfo) -> Option<Vec<InboxSeq>> {
        if worker.near.0 == 0 {
            return None;
        }
        let oldest = self.first_fresh(inbox)?;
        let count = worker.batch.max(1) as usize;
        let end = oldest.0 + count.saturating_mul(NEAR_PLACES).min(PLACES_MAX) as u64;
        let places = self.inboxes.places_after(inbox, InboxSeq(oldest.0 - 1)).take_while(|(place, _)| place.0 < end);
        let is_near = |record| {
            self.images.holders_of(record).into_iter().flatten().any(|holder| holder.address.node == worker.near)
        };
        let near = places.filter(|&(place, record)| !self.leases.is_dispatched((inbox, place)) && is_near(record));
        Some(near.map(|(place, _)| place).take(count).collect())
    }

    fn due_for(&self, inbox: InboxId, now: LogTime, worker: Option<&WorkerInfo>) -> impl Iterator<Item = InboxSeq> {
        self.leases.due_for(inbox, self.inboxes.rules_of(inbox), now, worker)
    }

    /// Renews one lease, or all of a batch.
    fn renew(&mut self, changed: &mut InboxChanged, first: LeaseRequest<'_>) {
        let rules = self.inboxes.rules_of(changed.inbox);
        changed.is_over = true;
        for number in lease_ids(first.number, first.worker.map_or(0, |worker| worker.batch)) {
            if let Some(deadline) =
                self.leases.renew(changed.inbox, LeaseRequest { number, ..first }, &rules, self.log_time)
            {
                changed.is_over = false;
                changed.lease_ms = millis(deadline - self.log_time);
            }
        }
    }

    /// Ends one lease, or all of a batch. Returns how many images they had.
    fn give_back(
        &mut self,
        inbox: InboxId,
        lease: u64,
        how: GiveBackKind,
        reason: &str,
        worker: Option<&WorkerInfo>,
    ) -> u64 {
        let rules = self.inboxes.rules_of(inbox);
        let context = self.apply_context();
        if let Some(worker) = worker.filter(|worker| worker.batch > 0) {
            let held: Vec<InboxSeq> = self.leases.held_by(inbox, lease, worker.batch).map(|out| out.place).collect();
            for &place in &held {
                self.leases.give_back_from_batch((inbox, place), how, reason, &rules, context);
            }
            return held.len() as u64;
        }
        let stale = || if Mutant::StaleLease.is_planted() { mutants::any_leased(self, inbox) } else { None };
        let place = self.leases.leased_by((inbox, lease)).map(|out| out.place).or_else(stale);
        if let Some(place) = place {
            self.leases.give_back((inbox, place), how, reason, &rules, context);
        } else if let Some(worker) = worker {
            self.leases.correct_lapsed((inbox, lease), how, reason, worker);
        }
        place.is_some().into()
    }

    fn discard(
        &mut self,
        changed: &mut InboxChanged,
        places: &[InboxSeq],
        lease: u64,
        is_received: bool,
        freed: &mut Vec<Freed>,
    ) {
        let inbox = changed.inbox;
        changed.is_unfinished = !self.dispatch_named(inbox, places);
        let is_withdrawal =
            is_received && lease == WITHDRAWAL_LEASE && ApplyRule::WithdrawalEndsDedup.applies_in(self.enabled());
        let lease = if is_withdrawal { 0 } else { lease };
        for &place in places {
            if let Some(out) = self.leases.get((inbox, place)).filter(|out| out.lease == lease) {
                if is_withdrawal {
                    self.withdraw((inbox, place), out.record);
                }
                if is_received {
                    self.finish((inbox, place), freed);
                } else {
                    self.delete((inbox, place), DeletionReason::Dropped, freed);
                }
                changed.images += 1;
            }
        }
    }
}

/// In a record, 0 leaves the duration of a lease to the pool's rules.
fn requested_duration(lease_ms: u64) -> Option<Duration> {
    if lease_ms == 0 { None } else { Some(Duration::from_millis(lease_ms)) }
}

/// The reviewer's name: that of the key, or in a cluster without keys the one that the worker gives.
fn reviewer_name<'a>(by: &'a Author, worker: Option<&'a WorkerInfo>) -> &'a str {
    worker.filter(|worker| by.key.is_empty() && !worker.name.is_empty()).map_or(&by.name, |worker| &worker.name)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "leases_test.rs"]
pub(super) mod tests;
