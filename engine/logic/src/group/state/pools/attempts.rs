//! Who gets the next attempt at an image of a pool, and what an attempt costs the image when it ends without success.
//!
//! Only images without a trace of an attempt share a batch (`proto::lease_batches`). When it fails, nobody knows which was
//! the cause. So none is charged, and each gets a reason, which makes its next lease a single one. That also holds for
//! a batch of one: its worker may have others.

use proto::ids::{InboxId, InboxSeq};
use proto::lease_batches::REASON_BATCH_FAILED;
use proto::pools::{GiveBackKind, PLACES_MAX, PoolStage, REASON_LEASE_EXPIRED, truncate_reason};
use proto::rules::Rules;
use proto::snapshot::AttemptedItem;
use proto::workers::{RetryPolicy, WORKER_NAME_BYTES_MAX, WorkerInfo};

use super::{LeaseKey, LeaseTable};
use crate::group::state::shared::ApplyRule;
use crate::group::state::shared::{ApplyContext, Place};
use crate::io::mutant::Mutant;

/// A lease that a worker asks for.
#[derive(Clone, Copy)]
pub(crate) struct LeaseRequest<'a> {
    pub number: u64,
    /// 0 leaves it to the pool's rules.
    pub duration_ms: u64,
    pub worker: Option<&'a WorkerInfo>,
    /// Who asks, if it names its place. That is a person, whose lease runs out because a tab was closed.
    pub reviewer: Option<&'a str>,
}

impl LeaseTable {
    /// Among the first images whose wait is over, those that are not kept for another worker.
    pub(crate) fn due_for(
        &self,
        inbox: InboxId,
        rules: Rules,
        now_ms: u64,
        worker: Option<&WorkerInfo>,
    ) -> impl Iterator<Item = InboxSeq> {
        let waits = self.pools.get(&inbox).into_iter().flat_map(|pool| &pool.waits);
        let due = waits.take(PLACES_MAX).take_while(move |(until_ms, _)| *until_ms <= now_ms);
        due.map(|&(_, place)| place)
            .filter(move |&place| worker.is_none_or(|worker| may_take(worker, self.at((inbox, place)), &rules, now_ms)))
    }

    /// Leases an image that is out, alone or as the first of a batch.
    pub(crate) fn grant(&mut self, place: Place, lease: LeaseRequest<'_>, is_shared: bool, rules: &Rules, now_ms: u64) {
        let mut out = self.at(place).clone();
        out.is_shared = is_shared;
        out.was_failed = out.work.stage == PoolStage::Failed;
        out.work.attempts += u32::from(!out.was_failed);
        out.work.stage = PoolStage::Leased;
        out.lease = lease.number;
        out.since_ms = now_ms;
        out.until_ms = lease_deadline(rules, now_ms, now_ms, lease.duration_ms);
        match lease.reviewer {
            Some(name) => name[..name.floor_char_boundary(WORKER_NAME_BYTES_MAX)].clone_into(&mut out.reviewer),
            None => out.worker = lease.worker.map(|worker| worker.name.clone()).unwrap_or_default(),
        }
        self.set(out);
    }

    /// Adds an untried image that is out to the batch that `first` began.
    pub(crate) fn grant_in_batch(&mut self, first: &AttemptedItem, place: InboxSeq, lease: u64) {
        let &AttemptedItem { record, outputs, lapsed, .. } = self.at((first.inbox, place));
        self.set(AttemptedItem { place, record, lease, outputs, lapsed, ..first.clone() });
    }

    /// Returns when the lease is over now, if it has an image. The attempt of a worker that `is_waiting` has not begun.
    pub(crate) fn renew(&mut self, inbox: InboxId, lease: LeaseRequest<'_>, rules: &Rules, now_ms: u64) -> Option<u64> {
        let mut out = self.leased_by((inbox, lease.number))?.clone();
        if lease.worker.is_some_and(|worker| worker.is_waiting) {
            out.since_ms = now_ms;
        }
        let until_ms = out.until_ms.max(lease_deadline(rules, out.since_ms, now_ms, lease.duration_ms));
        self.set(AttemptedItem { until_ms, ..out });
        Some(until_ms)
    }

    /// An image that is not leased gets no further attempt. Without a `reason` it keeps its last one.
    pub(crate) fn fail(&mut self, place: Place, reason: Option<&str>) {
        let mut out = self.at(place).clone();
        out.work.stage = PoolStage::Failed;
        out.until_ms = 0;
        reason.into_iter().for_each(|reason| reason.clone_into(&mut out.work.reason));
        self.set(out);
    }

    /// Gives a failed image all its attempts again. Returns whether it was one.
    pub(crate) fn revive(&mut self, place: Place) -> bool {
        let Some(mut out) = self.get(place).filter(|out| out.work.stage == PoolStage::Failed).cloned() else {
            return false;
        };
        out.work.stage = PoolStage::Waiting;
        out.work.attempts = 0;
        out.lapsed = 0;
        out.is_rejected = false;
        self.set(out);
        true
    }

    /// Ends the lease that has this image.
    pub(crate) fn give_back(
        &mut self,
        place: Place,
        how: GiveBackKind,
        reason: &str,
        rules: &Rules,
        now: ApplyContext,
    ) {
        let mut out = self.at(place).clone();
        let reviewer = std::mem::take(&mut out.reviewer);
        if !reviewer.is_empty() && how != GiveBackKind::Untouched {
            out.worker = reviewer;
            out.is_rejected = how == GiveBackKind::Reject;
        }
        let is_last = out.work.attempts >= rules.attempts();
        (out.work.stage, out.until_ms) = match how {
            _ if out.was_failed => (PoolStage::Failed, 0),
            GiveBackKind::Untouched => (PoolStage::Waiting, 0),
            GiveBackKind::Retry if !is_last => {
                (PoolStage::Waiting, now.log_ms.saturating_add(rules.delay_ms(out.work.attempts)))
            }
            GiveBackKind::Retry | GiveBackKind::Reject => (PoolStage::Failed, 0),
        };
        match how {
            GiveBackKind::Untouched => out.work.attempts = out.work.attempts.saturating_sub(u32::from(!out.was_failed)),
            GiveBackKind::Retry => out.work.reason = with_worker_name(reason, &out.worker),
            GiveBackKind::Reject => {
                reason.clone_into(&mut out.work.reason);
                // No refund may undo a rejection.
                out.lapsed = 0;
            }
        }
        let since_ms = if ApplyRule::ReturnTimes.applies_in(now.enabled) { now.log_ms } else { 0 };
        self.set(AttemptedItem { lease: 0, since_ms, was_failed: false, is_shared: false, ..out });
    }

    /// The same for an image that a worker gives back with its batch.
    pub(crate) fn give_back_from_batch(
        &mut self,
        place: Place,
        how: GiveBackKind,
        reason: &str,
        rules: &Rules,
        now: ApplyContext,
    ) {
        if self.at(place).is_shared && how != GiveBackKind::Untouched {
            self.release_from_failed_batch(place, rules, now);
        } else {
            self.give_back(place, how, reason, rules, now);
        }
    }

    /// Leases of any pool whose time is over count as failed attempts. A renewal that is in the log before has
    /// prevented that.
    pub(crate) fn end_overdue(&mut self, rules_of: impl Fn(InboxId) -> Rules, now: ApplyContext) {
        let now_ms = now.log_ms.saturating_add(if Mutant::EndOvertakesRenewal.is_planted() { 1000 } else { 0 });
        for _ in 0..PLACES_MAX {
            let Some(&(_, place)) = self.deadlines.first().filter(|(until_ms, _)| *until_ms <= now_ms) else { return };
            let rules = rules_of(place.0);
            let out = self.at(place);
            if out.is_shared {
                self.release_from_failed_batch(place, &rules, now);
                continue;
            }
            if !out.reviewer.is_empty() {
                self.give_back(place, GiveBackKind::Untouched, "", &rules, now);
                continue;
            }
            let lapsed = if out.worker.is_empty() || out.was_failed { 0 } else { out.lease };
            self.set(AttemptedItem { lapsed, ..out.clone() });
            self.give_back(place, GiveBackKind::Retry, REASON_LEASE_EXPIRED, &rules, now);
        }
    }

    /// A worker says how an attempt ended whose lease ran out. A later lease keeps the image, and a later attempt its
    /// reason.
    pub(crate) fn correct_lapsed(&mut self, lease: LeaseKey, how: GiveBackKind, reason: &str, worker: &WorkerInfo) {
        let Some(place) = self.lapsed_place(lease) else { return };
        let mut out = self.at(place).clone();
        if !Mutant::RefundTwice.is_planted() {
            out.lapsed = 0;
        }
        if out.work.is_suspect() {
            out.work.reason = match how {
                GiveBackKind::Untouched => String::new(),
                GiveBackKind::Retry => with_worker_name(reason, &worker.name),
                GiveBackKind::Reject => reason.to_owned(),
            };
        }
        if how == GiveBackKind::Untouched {
            out.work.attempts = out.work.attempts.saturating_sub(1);
        }
        if out.work.stage != PoolStage::Leased && how != GiveBackKind::Retry {
            out.work.stage = if how == GiveBackKind::Reject { PoolStage::Failed } else { PoolStage::Waiting };
            out.until_ms = 0;
        }
        self.set(out);
    }

    /// Ends the lease of an image whose batch has failed.
    fn release_from_failed_batch(&mut self, place: Place, rules: &Rules, now: ApplyContext) {
        self.give_back(place, GiveBackKind::Untouched, "", rules, now);
        let mut out = self.at(place).clone();
        REASON_BATCH_FAILED.clone_into(&mut out.work.reason);
        self.set(out);
    }
}

/// When a lease that began at `since_ms` is over if it is given `lease_ms` now.
fn lease_deadline(rules: &Rules, since_ms: u64, now_ms: u64, lease_ms: u64) -> u64 {
    let lease_ms = if lease_ms == 0 { rules.lease_ms() } else { lease_ms };
    now_ms.saturating_add(lease_ms).min(since_ms.saturating_add(rules.attempt_ms()))
}

/// The better worker may be busy or hang, so an image is kept for it only as long as a lease lasts. Its last attempt is
/// worth waiting for a whole job.
fn may_take(worker: &WorkerInfo, out: &AttemptedItem, rules: &Rules, now_ms: u64) -> bool {
    if worker.avoids_suspects && out.work.is_suspect() {
        return false;
    }
    let is_last = out.work.attempts + 1 >= rules.attempts();
    let kept_ms = if is_last { rules.attempt_ms() } else { rules.lease_ms() };
    let is_kept = out.until_ms > 0 && now_ms < out.until_ms.saturating_add(kept_ms);
    !is_kept
        || worker.retries == RetryPolicy::All
        || worker.retries == RetryPolicy::OfOthers && worker.name != out.worker
        || Mutant::RetryForAnyone.is_planted()
}

fn with_worker_name(reason: &str, worker: &str) -> String {
    if worker.is_empty() { reason.to_owned() } else { truncate_reason(&format!("{reason} (worker {worker})")) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "attempts_test.rs"]
mod tests;
