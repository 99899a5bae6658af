//! The retry policy of pools: which worker gets the next attempt at an image, and how a failed attempt is counted.
//!
//! Only images without a trace of an attempt share a batch (`proto::lease_batches`). When a batch fails, nobody knows
//! which image was the cause. So none is charged an attempt, and each gets a failure reason, which makes its next lease
//! a single one. That also holds for a batch of one: its worker may have others.

use std::time::Duration;

use proto::ids::{InboxId, InboxSeq};
use proto::lease_batches::REASON_BATCH_FAILED;
use proto::pools::{GiveBackKind, PLACES_MAX, PoolStage, REASON_LEASE_EXPIRED, truncate_reason};
use proto::rules::Rules;
use proto::snapshot::AttemptedItem;
use proto::time::LogTime;
use proto::workers::{RetryPolicy, WORKER_NAME_BYTES_MAX, WorkerInfo};

use super::{LeaseKey, LeaseTable};
use crate::group::state::shared::ApplyRule;
use crate::group::state::shared::{ApplyContext, InboxPlace};
use crate::io::mutant::Mutant;

/// A lease that a worker asks for.
#[derive(Clone, Copy)]
pub(crate) struct LeaseRequest<'a> {
    pub number: u64,
    /// `None` uses the pool's lease time.
    pub duration: Option<Duration>,
    pub worker: Option<&'a WorkerInfo>,
    /// The reviewer, if the lease asks for a specific place. A reviewer is a person, whose lease runs out because a tab
    /// was closed.
    pub reviewer: Option<&'a str>,
}

impl LeaseTable {
    /// The first images whose retry delay is over, except those that are reserved for another worker.
    pub(crate) fn due_for(
        &self,
        inbox: InboxId,
        rules: Rules,
        now: LogTime,
        worker: Option<&WorkerInfo>,
    ) -> impl Iterator<Item = InboxSeq> {
        let waits = self.pools.get(&inbox).into_iter().flat_map(|pool| &pool.waits);
        let due = waits.take(PLACES_MAX).take_while(move |(until, _)| *until <= now);
        due.map(|&(_, place)| place)
            .filter(move |&place| worker.is_none_or(|worker| may_take(worker, self.at((inbox, place)), &rules, now)))
    }

    /// Leases an image that is dispatched, alone or as the first of a batch.
    pub(crate) fn grant(
        &mut self,
        place: InboxPlace,
        lease: LeaseRequest<'_>,
        is_shared: bool,
        rules: &Rules,
        now: LogTime,
    ) {
        let mut out = self.at(place).clone();
        out.is_shared = is_shared;
        out.was_failed = out.work.stage == PoolStage::Failed;
        out.work.attempts += u32::from(!out.was_failed);
        out.work.stage = PoolStage::Leased;
        out.lease = lease.number;
        out.since_ms = now.as_millis();
        out.until_ms = lease_deadline(rules, now, now, lease.duration).as_millis();
        match lease.reviewer {
            Some(name) => name[..name.floor_char_boundary(WORKER_NAME_BYTES_MAX)].clone_into(&mut out.reviewer),
            None => out.worker = lease.worker.map(|worker| worker.name.clone()).unwrap_or_default(),
        }
        self.set(out);
    }

    /// Adds an untried image that is dispatched to the batch that `first` began.
    pub(crate) fn grant_in_batch(&mut self, first: &AttemptedItem, place: InboxSeq, lease: u64) {
        let &AttemptedItem { record, outputs, lapsed, .. } = self.at((first.inbox, place));
        self.set(AttemptedItem { place, record, lease, outputs, lapsed, ..first.clone() });
    }

    /// Extends a lease that still has its image, and returns its new deadline. The attempt of a worker that
    /// `is_waiting` has not begun.
    pub(crate) fn renew(
        &mut self,
        inbox: InboxId,
        lease: LeaseRequest<'_>,
        rules: &Rules,
        now: LogTime,
    ) -> Option<LogTime> {
        let mut out = self.leased_by((inbox, lease.number))?.clone();
        if lease.worker.is_some_and(|worker| worker.is_waiting) {
            out.since_ms = now.as_millis();
        }
        let renewed = lease_deadline(rules, LogTime::from_millis(out.since_ms), now, lease.duration);
        let deadline = LogTime::from_millis(out.until_ms).max(renewed);
        self.set(AttemptedItem { until_ms: deadline.as_millis(), ..out });
        Some(deadline)
    }

    /// Marks an image that is not leased as failed. Without a `reason` it keeps its last one.
    pub(crate) fn fail(&mut self, place: InboxPlace, reason: Option<&str>) {
        let mut out = self.at(place).clone();
        out.work.stage = PoolStage::Failed;
        out.until_ms = 0;
        if let Some(reason) = reason {
            reason.clone_into(&mut out.work.reason);
        }
        self.set(out);
    }

    /// Gives a failed image all its attempts again. Returns whether it had failed.
    pub(crate) fn revive(&mut self, place: InboxPlace) -> bool {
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
        place: InboxPlace,
        how: GiveBackKind,
        reason: &str,
        rules: &Rules,
        context: ApplyContext,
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
                let retry_at = context.log_time + Duration::from_millis(rules.delay_ms(out.work.attempts));
                (PoolStage::Waiting, retry_at.as_millis())
            }
            GiveBackKind::Retry | GiveBackKind::Reject => (PoolStage::Failed, 0),
        };
        match how {
            GiveBackKind::Untouched => out.work.attempts = out.work.attempts.saturating_sub(u32::from(!out.was_failed)),
            GiveBackKind::Retry => out.work.reason = with_worker_name(reason, &out.worker),
            GiveBackKind::Reject => {
                reason.clone_into(&mut out.work.reason);
                // A late `correct_lapsed` must not undo the rejection.
                out.lapsed = 0;
            }
        }
        let since_ms =
            if ApplyRule::ReturnTimes.applies_in(context.enabled) { context.log_time.as_millis() } else { 0 };
        self.set(AttemptedItem { lease: 0, since_ms, was_failed: false, is_shared: false, ..out });
    }

    /// As `give_back`, for an image that a worker gives back with its batch.
    pub(crate) fn give_back_from_batch(
        &mut self,
        place: InboxPlace,
        how: GiveBackKind,
        reason: &str,
        rules: &Rules,
        context: ApplyContext,
    ) {
        if self.at(place).is_shared && how != GiveBackKind::Untouched {
            self.release_from_failed_batch(place, rules, context);
        } else {
            self.give_back(place, how, reason, rules, context);
        }
    }

    /// Ends the expired leases of all pools, which count as failed attempts. A renewal earlier in the log prevents
    /// that.
    pub(crate) fn end_overdue(&mut self, rules_of: impl Fn(InboxId) -> Rules, context: ApplyContext) {
        let mut cutoff = context.log_time;
        if Mutant::EndOvertakesRenewal.is_planted() {
            cutoff += Duration::from_secs(1);
        }
        for _ in 0..PLACES_MAX {
            let Some(&(_, place)) = self.deadlines.first().filter(|(deadline, _)| *deadline <= cutoff) else { return };
            let rules = rules_of(place.0);
            let out = self.at(place);
            if out.is_shared {
                self.release_from_failed_batch(place, &rules, context);
                continue;
            }
            if !out.reviewer.is_empty() {
                self.give_back(place, GiveBackKind::Untouched, "", &rules, context);
                continue;
            }
            let lapsed = if out.worker.is_empty() || out.was_failed { 0 } else { out.lease };
            self.set(AttemptedItem { lapsed, ..out.clone() });
            self.give_back(place, GiveBackKind::Retry, REASON_LEASE_EXPIRED, &rules, context);
        }
    }

    /// Applies a worker's late report on an attempt whose lease had expired. It neither ends a later lease, nor
    /// replaces the reason of a later attempt.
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
        // An image whose lease ran out during an outage has lost an attempt. It gets that back when its worker
        // reconnects and returns it untouched. If the worker ends during the outage, each running job loses an attempt
        // for good.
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
    fn release_from_failed_batch(&mut self, place: InboxPlace, rules: &Rules, context: ApplyContext) {
        self.give_back(place, GiveBackKind::Untouched, "", rules, context);
        let mut out = self.at(place).clone();
        REASON_BATCH_FAILED.clone_into(&mut out.work.reason);
        self.set(out);
    }
}

/// The deadline of a lease that is given `duration` now, in an attempt that started at `began`.
fn lease_deadline(rules: &Rules, began: LogTime, now: LogTime, duration: Option<Duration>) -> LogTime {
    let duration = duration.unwrap_or_else(|| Duration::from_millis(rules.lease_ms()));
    (now + duration).min(began + Duration::from_millis(rules.attempt_ms()))
}

/// Whether this worker may retry the image. The preferred worker may be busy or hung, so the image is reserved for it
/// only for the time of one lease, or of a whole attempt if that is the last.
fn may_take(worker: &WorkerInfo, out: &AttemptedItem, rules: &Rules, now: LogTime) -> bool {
    if worker.avoids_suspects && out.work.is_suspect() {
        return false;
    }
    let is_last = out.work.attempts + 1 >= rules.attempts();
    let kept_for = Duration::from_millis(if is_last { rules.attempt_ms() } else { rules.lease_ms() });
    let is_kept = out.until_ms > 0 && now < LogTime::from_millis(out.until_ms) + kept_for;
    !is_kept
        || worker.retries == RetryPolicy::All
        || worker.retries == RetryPolicy::OfOthers && worker.name != out.worker
        || Mutant::RetryForAnyone.is_planted()
}

// The reason of a failed attempt ends with the worker's name, but that of a rejection does not.
fn with_worker_name(reason: &str, worker: &str) -> String {
    if worker.is_empty() { reason.to_owned() } else { truncate_reason(&format!("{reason} (worker {worker})")) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "attempts_test.rs"]
mod tests;
