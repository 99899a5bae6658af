//! Who gets the next attempt at an image of a pool, and what an attempt costs the image when it ends without success.

use proto::error::Refusal;
use proto::ids::{InboxId, InboxSeq};
use proto::pools::{Back, PLACES_MAX, REASON_OF_TIME, Stage, reason_of};
use proto::record::Output;
use proto::rules::Rules;
use proto::snapshot::OutItem;
use proto::versions::Version;
use proto::workers::{Retries, WorkerFacts};

use super::State;
use super::pool_items::{LeaseId, Place};
use crate::seam::mutant::Mutant;

impl State {
    /// How many images of a pool this worker could lease at that log time, up to `most`.
    pub fn available(&self, inbox: InboxId, now_ms: u64, most: usize, worker: Option<&WorkerFacts>) -> usize {
        let pool = self.inboxes.get(&inbox).filter(|inbox| inbox.pool().is_some());
        let fresh = pool.filter(|_| self.may_lease_fresh()).map_or(0, |pool| most.min(pool.fresh() as usize));
        fresh + self.due_for(inbox, now_ms, worker).take(most - fresh).count()
    }

    /// Whether a lease ran out, and its worker may still say how the attempt ended.
    pub fn has_lapsed(&self, inbox: InboxId, lease: u64) -> bool {
        self.lapsed_place((inbox, lease)).is_some()
    }

    /// Among the first images whose wait is over, those that are not kept for another worker.
    pub(super) fn due_for(
        &self,
        inbox: InboxId,
        now_ms: u64,
        worker: Option<&WorkerFacts>,
    ) -> impl Iterator<Item = InboxSeq> {
        let waits = self.inboxes.get(&inbox).and_then(|inbox| inbox.pool()).into_iter().flat_map(|pool| &pool.waits);
        let due = waits.take(PLACES_MAX).take_while(move |(until_ms, _)| *until_ms <= now_ms);
        due.map(|&(_, place)| place).filter(move |&place| {
            worker.is_none_or(|worker| {
                may_take(worker, &self.outs.images[&(inbox, place)], &self.rules_of(inbox), now_ms)
            })
        })
    }

    /// Ends the lease that has this image.
    pub(super) fn give_back(&mut self, place: Place, how: Back, reason: &str) {
        let mut out = self.outs.images[&place].clone();
        let rules = self.rules_of(place.0);
        let is_last = out.work.attempts >= rules.attempts();
        (out.work.stage, out.until_ms) = match how {
            _ if out.was_failed => (Stage::Failed, 0),
            Back::Untouched => (Stage::Waiting, 0),
            Back::Retry if !is_last => {
                (Stage::Waiting, self.log_time_ms.saturating_add(rules.delay_ms(out.work.attempts)))
            }
            Back::Retry | Back::Reject => (Stage::Failed, 0),
        };
        match how {
            Back::Untouched => out.work.attempts = out.work.attempts.saturating_sub(u32::from(!out.was_failed)),
            Back::Retry => out.work.reason = signed(reason, &out.worker),
            Back::Reject => {
                reason.clone_into(&mut out.work.reason);
                // No refund may undo a rejection.
                out.lapsed = 0;
            }
        }
        let since_ms = if self.enabled >= Version::HISTORY { self.log_time_ms } else { 0 };
        self.set_out(place, Some(OutItem { lease: 0, since_ms, was_failed: false, is_shared: false, ..out }));
    }

    /// Leases of any pool whose time is over count as failed attempts. A renewal that is in the log before has prevented that.
    pub(super) fn end_leases(&mut self) {
        let now_ms = self.log_time_ms.saturating_add(if Mutant::EndOvertakesRenewal.is_planted() { 1000 } else { 0 });
        for _ in 0..PLACES_MAX {
            let Some(&(_, place)) = self.outs.deadlines.first().filter(|(until_ms, _)| *until_ms <= now_ms) else {
                return;
            };
            let out = &self.outs.images[&place];
            if out.is_shared {
                self.single_out(place);
                continue;
            }
            let lapsed = if out.worker.is_empty() || out.was_failed { 0 } else { out.lease };
            self.set_out(place, Some(OutItem { lapsed, ..out.clone() }));
            self.give_back(place, Back::Retry, REASON_OF_TIME);
        }
    }

    /// A worker says how an attempt ended whose lease ran out. A later lease keeps the image, and a later attempt its reason.
    pub(super) fn correct(&mut self, lease: LeaseId, how: Back, reason: &str, worker: &WorkerFacts) {
        let Some(place) = self.lapsed_place(lease) else { return };
        let mut out = self.outs.images[&place].clone();
        if !Mutant::RefundTwice.is_planted() {
            out.lapsed = 0;
        }
        if out.work.is_suspect() {
            out.work.reason = match how {
                Back::Untouched => String::new(),
                Back::Retry => signed(reason, &worker.name),
                Back::Reject => reason.to_owned(),
            };
        }
        if how == Back::Untouched {
            out.work.attempts = out.work.attempts.saturating_sub(1);
        }
        if out.work.stage != Stage::Leased && how != Back::Retry {
            out.work.stage = if how == Back::Reject { Stage::Failed } else { Stage::Waiting };
            out.until_ms = 0;
        }
        self.set_out(place, Some(out));
    }

    /// Outputs count only in the order of their numbers. So one number tells all attempts which have arrived.
    pub(super) fn fault_of_output(&self, output: &Output) -> Option<Refusal> {
        match self.outs.images.get(&output.input).filter(|out| !self.is_erased(out.record)) {
            None => Some(Refusal::NotWaiting),
            Some(out) if output.number <= out.outputs => Some(Refusal::Repeated),
            Some(out) => (output.number - out.outputs > 1).then_some(Refusal::Withdrawn),
        }
    }

    /// An output was accepted.
    pub(super) fn note_output(&mut self, output: &Output) {
        self.set_out(output.input, Some(OutItem { outputs: output.number, ..self.outs.images[&output.input].clone() }));
    }

    fn lapsed_place(&self, lease: LeaseId) -> Option<Place> {
        let mut found = self.outs.lapsed.range((lease, InboxSeq(0))..=(lease, InboxSeq(u64::MAX)));
        found.next().map(|&(_, place)| (lease.0, place))
    }
}

/// The better worker may be busy or hang, so an image is kept for it only as long as a lease lasts. Its last attempt is worth waiting
/// for a whole job.
fn may_take(worker: &WorkerFacts, out: &OutItem, rules: &Rules, now_ms: u64) -> bool {
    if worker.avoids_suspects && out.work.is_suspect() {
        return false;
    }
    let is_last = out.work.attempts + 1 >= rules.attempts();
    let kept_ms = if is_last { rules.attempt_ms() } else { rules.lease_ms() };
    let is_kept = out.until_ms > 0 && now_ms < out.until_ms.saturating_add(kept_ms);
    !is_kept
        || worker.retries == Retries::All
        || worker.retries == Retries::OfOthers && worker.name != out.worker
        || Mutant::RetryForAnyone.is_planted()
}

fn signed(reason: &str, worker: &str) -> String {
    if worker.is_empty() { reason.to_owned() } else { reason_of(&format!("{reason} (worker {worker})")) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "attempts_test.rs"]
mod tests;
