//! What the records about pools mean.
//!
//! ```text
//! fresh --Lease--> leased --Done, or its result--> gone
//!                    | given back, or its time is over
//!                    v
//!                 waiting --Lease--> leased ...
//!                    | last attempt, rejected, or damaged
//!                    v
//!                 failed --Revive--> waiting
//! ```
//! No image up to `acked` is fresh. Those that are not fresh are in `Outs`; later ones get there only when they are named by their place.
//! An image that is gone may be retained.

use proto::batches::leases_from;
use proto::description::Description;
use proto::error::Refusal;
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::pools::{Back, InboxAction, InboxChange, InboxChanged, PLACES_MAX, REASON_OF_TIME, Stage, Work};
use proto::rules::Rules;
use proto::slips::WITHDRAWAL;
use proto::snapshot::OutItem;
use proto::versions::Version;
use proto::workers::WorkerFacts;

use super::pool_items::{Deletion, Place};
use super::{Freed, Outcome, State};
use crate::seam::mutant::Mutant;

const REASON_OF_DAMAGE: &str = "no node has its bytes any more";

impl State {
    /// Whether this inbox is a pool.
    pub fn is_pool(&self, inbox: InboxId) -> bool {
        self.inboxes.get(&inbox).is_some_and(|inbox| inbox.pool().is_some())
    }

    /// Whether a lease has an image, or had one lately.
    pub fn knows_lease(&self, inbox: InboxId, lease: u64) -> bool {
        let is_spent = self.outs.spent.contains_key(&(inbox, lease)) && !Mutant::LeaseAgain.is_planted();
        self.outs.held.contains_key(&(inbox, lease)) || is_spent
    }

    /// When the lease is over, if it has an image.
    pub fn end_of_lease(&self, inbox: InboxId, lease: u64) -> Option<u64> {
        self.outs.of_lease((inbox, lease)).map(|out| out.until_ms)
    }

    /// Whether an image of a pool has been leased, and is not gone.
    pub fn is_out(&self, place: Place) -> bool {
        self.outs.images.contains_key(&place)
    }

    /// What workers have done with it.
    pub fn work_at(&self, place: Place) -> Option<Work> {
        self.outs.images.get(&place).map(|out| out.work.clone())
    }

    /// The pool whose lease ends first, and when.
    pub fn first_lease_end(&self) -> Option<(InboxId, u64)> {
        self.outs.deadlines.first().map(|&(until_ms, (inbox, _))| (inbox, until_ms))
    }

    /// Why this change cannot be made; `None` if it can.
    pub fn fault_of_inbox_change(&self, change: &InboxChange) -> Option<(Refusal, String)> {
        let name = &change.name;
        match (&change.body, self.clients.get(name.as_str())) {
            (InboxAction::Configure { seal, .. }, _) if let Err(fault) = self.check_registration(name, seal) => {
                Some(fault)
            }
            (InboxAction::Configure { is_pool, rules, .. }, found) => {
                self.fault_of_rules(name, found.copied(), *is_pool, rules).map(|text| (Refusal::BadRequest, text))
            }
            _ if let Err(fault) = self.check_inbox(name, change.inbox) => Some(fault),
            (InboxAction::Tidy { .. }, _) => None,
            _ => (!self.is_pool(change.inbox)).then(|| (Refusal::BadRequest, text_of_no_pool(name))),
        }
    }

    /// Applies `RecordBody::ChangeInbox`.
    pub(super) fn change_inbox(
        &mut self,
        index: LogIndex,
        change: &InboxChange,
        worker: Option<&WorkerFacts>,
    ) -> Outcome {
        if let Some(fault) = self.fault_of_inbox_change(change) {
            return Outcome::Inbox(Err(fault), Vec::new());
        }
        self.forget_leases();
        let (inbox, mut freed) = (change.inbox, Vec::new());
        let mut changed = InboxChanged { inbox, ..InboxChanged::default() };
        let batch = worker.map_or(0, |worker| worker.batch);
        match change.body {
            InboxAction::Configure { is_pool, rules, ref seal } => {
                changed.inbox = self.configure(index, (&change.name, seal), is_pool, rules);
            }
            InboxAction::Lease { lease, lease_ms, place, done, wait_ms: _ } => {
                changed.images = self.finish_worked((inbox, done), &mut freed).into();
                if let Some(worker) = worker {
                    // A worker that asks again has never seen the image of this lease.
                    self.correct((inbox, lease), Back::Untouched, "", worker);
                }
                self.lease(&mut changed, (lease, lease_ms), place, worker);
            }
            InboxAction::Renew { lease, lease_ms } => {
                changed.is_over = true;
                for lease in leases_from(lease, batch) {
                    self.renew(&mut changed, lease, lease_ms, worker.is_some_and(|worker| worker.is_waiting));
                }
            }
            InboxAction::Done { ref places } => {
                changed.images =
                    places.iter().filter(|&&place| self.finish_worked((inbox, place), &mut freed)).count() as u64;
            }
            InboxAction::GiveBack { lease, how, ref reason } if batch > 0 => {
                changed.images = self.give_back_batch(inbox, lease, batch, how, reason);
            }
            InboxAction::GiveBack { lease, how, ref reason } => {
                let stale = || self.outs.after(inbox, InboxSeq(0)).find(|out| out.work.stage == Stage::Leased);
                let out = self.outs.of_lease((inbox, lease)).or_else(|| Mutant::StaleLease.is_planted().then(stale)?);
                if let Some(place) = out.map(|out| out.place) {
                    self.give_back((inbox, place), how, reason);
                    changed.images = 1;
                } else if let Some(worker) = worker {
                    self.correct((inbox, lease), how, reason, worker);
                }
            }
            InboxAction::Revive { ref places } => {
                changed.images = places.iter().filter(|&&place| self.revive((inbox, place))).count() as u64;
            }
            InboxAction::Discard { ref places, is_received, lease } => {
                self.discard(&mut changed, (places, lease), is_received, &mut freed)
            }
            InboxAction::Tidy { may_drop } => {
                self.end_leases();
                changed.images = self.keep_limits(inbox, may_drop, &mut freed);
            }
        }
        Outcome::Inbox(Ok(changed), freed)
    }

    /// Removes an image unless no worker has seen it: before `Version::PAGES`, naming a later image took it out of the queue, too.
    fn finish_worked(&mut self, place: Place, freed: &mut Vec<Freed>) -> bool {
        let is_unseen = self.outs.images.get(&place).is_some_and(|out| out.work.is_untried());
        !(is_unseen && self.enabled >= Version::EVIDENCE) && self.finish(place, freed)
    }

    /// Removes an image unless it is fresh. Returns whether it did.
    pub(super) fn finish(&mut self, place: Place, freed: &mut Vec<Freed>) -> bool {
        if Mutant::DoneTakesFresh.is_planted() && !self.is_out(place) && place.1.0 > 0 {
            self.move_out(place.0, self.inboxes[&place.0].acked.0 + 1);
            return self.finish_out((place.0, self.inboxes[&place.0].acked), freed);
        }
        self.finish_out(place, freed)
    }

    fn finish_out(&mut self, place: Place, freed: &mut Vec<Freed>) -> bool {
        if !self.is_out(place) {
            return false;
        }
        self.set_out(place, None);
        self.receive(place, freed);
        true
    }

    /// Removes the first images of a pool, leased or not.
    pub(super) fn empty_pool(&mut self, inbox: InboxId, freed: &mut Vec<Freed>) {
        for _ in 0..PLACES_MAX {
            let Some((place, _)) = self.places_after(inbox, InboxSeq(0)).next() else { return };
            self.delete((inbox, place), Deletion::Dropped, freed);
        }
    }

    /// Moves fresh images up to a place out of the queue, without an attempt. Returns whether none is left up to there.
    pub(super) fn move_out(&mut self, inbox: InboxId, upto: u64) -> bool {
        for _ in 0..PLACES_MAX {
            let Some(place) = self.first_fresh(inbox).filter(|place| place.0 <= upto) else { return true };
            self.take_out((inbox, place));
        }
        self.first_fresh(inbox).is_none_or(|place| place.0 > upto)
    }

    /// Moves these images out of the queue. Returns whether that is done: earlier versions move all before them, too.
    fn move_named_out(&mut self, inbox: InboxId, places: &[InboxSeq]) -> bool {
        if self.enabled < Version::PAGES {
            let last = places.iter().filter(|place| **place <= self.inboxes[&inbox].last).max();
            return last.is_none_or(|last| self.move_out(inbox, last.0));
        }
        places.iter().for_each(|&place| self.take_out((inbox, place)));
        true
    }

    /// Moves one image out of the queue, if it is fresh.
    pub(super) fn take_out(&mut self, (inbox, place): Place) {
        let Some(record) = self.record_at((inbox, place)).filter(|_| !self.is_out((inbox, place))) else { return };
        if self.first_fresh(inbox) == Some(place) {
            self.take_first((inbox, place));
        }
        let work = Work { stage: Stage::Waiting, attempts: 0, reason: String::new() };
        let out = OutItem {
            inbox,
            place,
            record,
            work,
            until_ms: 0,
            lease: 0,
            since_ms: 0,
            was_failed: false,
            worker: String::new(),
            lapsed: 0,
            outputs: 0,
            is_shared: false,
        };
        self.set_out((inbox, place), Some(out));
    }

    pub(super) fn first_fresh(&self, id: InboxId) -> Option<InboxSeq> {
        let inbox = self.inboxes.get(&id).filter(|inbox| inbox.fresh() > 0)?;
        self.places_after(id, inbox.acked).map(|(place, _)| place).find(|place| !self.is_out((id, *place)))
    }

    fn lease(
        &mut self,
        changed: &mut InboxChanged,
        (lease, lease_ms): (u64, u64),
        named: InboxSeq,
        worker: Option<&WorkerFacts>,
    ) {
        let (inbox, now_ms, rules) = (changed.inbox, self.log_time_ms, self.rules_of(changed.inbox));
        if !self.knows_lease(inbox, lease) {
            let place =
                if named.0 == 0 { self.next_to_lease(inbox, worker) } else { self.named_to_lease(changed, named) };
            let Some(place) = place else { return };
            let mut out = self.outs.images[&(inbox, place)].clone();
            let batching = worker.filter(|worker| worker.batch > 0 && named.0 == 0);
            if batching.is_some_and(|worker| worker.is_waiting) && !out.work.is_untried() {
                return;
            }
            let batching = batching.filter(|_| out.work.is_untried());
            out.is_shared = batching.is_some();
            out.was_failed = out.work.stage == Stage::Failed;
            out.work.attempts += u32::from(!out.was_failed);
            (out.work.stage, out.lease, out.since_ms) = (Stage::Leased, lease, now_ms);
            out.until_ms = end_of(&rules, now_ms, now_ms, lease_ms);
            out.worker = worker.map(|worker| worker.name.clone()).unwrap_or_default();
            self.set_out((inbox, place), Some(out));
            if let Some(worker) = batching {
                self.fill_batch(&self.outs.images[&(inbox, place)].clone(), worker);
            }
        }
        match self.outs.of_lease((inbox, lease)) {
            Some(out) => {
                changed.lease_ms = out.until_ms.saturating_sub(now_ms);
                changed.was_failed = out.was_failed;
                // Whoever answers the worker adds the description.
                let mut image =
                    self.waiting_image((inbox, out.place), &self.readies.at(out.record), &Description::default());
                // Clients of protocol 8 know a suspect image by exactly this reason.
                image
                    .work
                    .iter_mut()
                    .filter(|work| work.is_suspect())
                    .for_each(|work| work.reason.truncate(REASON_OF_TIME.len()));
                changed.leased = Some(Box::new(image));
            }
            None => changed.is_over = true,
        }
    }

    /// One whose wait is over, or else the oldest fresh one. Those fail that cannot have another attempt.
    fn next_to_lease(&mut self, inbox: InboxId, worker: Option<&WorkerFacts>) -> Option<InboxSeq> {
        for _ in 0..PLACES_MAX {
            let place = self.due_for(inbox, self.log_time_ms, worker).next();
            let place = place.or_else(|| self.first_fresh(inbox).filter(|_| self.may_lease_fresh()))?;
            self.take_out((inbox, place));
            let mut out = self.outs.images[&(inbox, place)].clone();
            if self.is_damaged(out.record) {
                REASON_OF_DAMAGE.clone_into(&mut out.work.reason);
            } else if out.work.attempts < self.rules_of(inbox).attempts() {
                return Some(place);
            }
            (out.work.stage, out.until_ms) = (Stage::Failed, 0);
            self.set_out((inbox, place), Some(out));
        }
        None
    }

    fn named_to_lease(&mut self, changed: &mut InboxChanged, place: InboxSeq) -> Option<InboxSeq> {
        let inbox = changed.inbox;
        changed.is_unfinished = !self.move_named_out(inbox, &[place]);
        let out = self.outs.images.get(&(inbox, place)).filter(|out| out.work.stage != Stage::Leased)?;
        if out.work.attempts >= self.rules_of(inbox).attempts() {
            let out = OutItem { work: Work { stage: Stage::Failed, ..out.work.clone() }, until_ms: 0, ..out.clone() };
            self.set_out((inbox, place), Some(out));
        }
        Some(place)
    }

    fn renew(&mut self, changed: &mut InboxChanged, lease: u64, lease_ms: u64, is_waiting: bool) {
        let (inbox, now_ms) = (changed.inbox, self.log_time_ms);
        let Some(mut out) = self.outs.of_lease((inbox, lease)).cloned() else { return };
        changed.is_over = false;
        if is_waiting {
            out.since_ms = now_ms;
        }
        out.until_ms = out.until_ms.max(end_of(&self.rules_of(inbox), out.since_ms, now_ms, lease_ms));
        changed.lease_ms = out.until_ms.saturating_sub(now_ms);
        self.set_out((inbox, out.place), Some(out));
    }

    fn revive(&mut self, place: Place) -> bool {
        let Some(mut out) = self.outs.images.get(&place).filter(|out| out.work.stage == Stage::Failed).cloned() else {
            return false;
        };
        (out.work.stage, out.work.attempts) = (Stage::Waiting, 0);
        out.lapsed = 0;
        self.set_out(place, Some(out));
        true
    }

    fn discard(
        &mut self,
        changed: &mut InboxChanged,
        (places, lease): (&[InboxSeq], u64),
        is_received: bool,
        freed: &mut Vec<Freed>,
    ) {
        let inbox = changed.inbox;
        changed.is_unfinished = !self.move_named_out(inbox, places);
        let is_withdrawal = is_received && lease == WITHDRAWAL && self.enabled >= Version::EVIDENCE;
        let lease = if is_withdrawal { 0 } else { lease };
        for &place in places {
            if let Some(out) = self.outs.images.get(&(inbox, place)).filter(|out| out.lease == lease) {
                if is_withdrawal {
                    self.withdraw_slips(inbox, place, out.record);
                }
                match is_received {
                    true => _ = self.finish_out((inbox, place), freed),
                    false => self.delete((inbox, place), Deletion::Dropped, freed),
                }
                changed.images += 1;
            }
        }
    }

    /// Forgets spent leases whose time is over. Other records do that on their way, so it costs none.
    fn forget_leases(&mut self) {
        for _ in 0..PLACES_MAX {
            let first = self.outs.spent_times.first();
            let Some(&(_, lease)) = first.filter(|(until_ms, _)| *until_ms <= self.log_time_ms) else { return };
            self.set_spent(lease, None);
        }
    }
}

/// When a lease that began at `since_ms` is over if it is given `lease_ms` now.
fn end_of(rules: &Rules, since_ms: u64, now_ms: u64, lease_ms: u64) -> u64 {
    let lease_ms = if lease_ms == 0 { rules.lease_ms() } else { lease_ms };
    now_ms.saturating_add(lease_ms).min(since_ms.saturating_add(rules.attempt_ms()))
}

pub(super) fn text_of_no_pool(name: &str) -> String {
    format!(
        "{name:?} is an ordered inbox, not a pool: a name becomes a pool when it is first registered, with `helio register NAME --pool`"
    )
}

/// Why a pool refuses what only an ordered inbox can do.
pub fn text_of_pool(name: &str) -> String {
    format!("{name:?} is a pool: its images are leased and finished one by one, as `helio work` does")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "pools_test.rs"]
pub(super) mod tests;
