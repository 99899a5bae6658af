//! What each committed record may do to the images of pools. It compares them before and after, with an independent
//! model.
//!
//! - An image goes only when it is done, has got its result, is discarded, or a limit says so; never early, and never
//!   while leased unless a worker finishes it.
//! - A result is accepted if and only if its input goes with the same record. Of its outputs, the next one is, and from
//!   version 14 on any that differs from the last one of its number. No other is.
//! - A lease has one image, and an image one lease. Only its worker or its time ends a lease, or in an ordered pool
//!   the end of an earlier lease of its key.
//! - Attempts never exceed the limit, and fall only when they are given back or renewed. A lease that ran out is
//!   refunded once at most.
//! - A reviewer's lease that runs out costs no attempt. History names the reviewer who has finished an image.
//! - A batch has only untried images, and charges none when it runs out or fails as a whole.
//! - A worker that the leader has passed over gets no retry before that is overdue.

use std::collections::BTreeMap;

use logic::group::state::{ApplyOutcome, State};
use proto::dedup::WITHDRAWAL_LEASE;
use proto::ids::{Fingerprint, InboxId, InboxSeq};
use proto::lease_batches::lease_ids;
use proto::pools::{GiveBackKind, InboxAction, InboxChange, PoolStage, WorkStatus};
use proto::record::{Record, RecordBody};
use proto::versions::Version;
use proto::workers::RetryPolicy;

use crate::invariants::deduplication::DedupChecks;
use crate::invariants::key_order::KeyOrderChecks;
use crate::invariants::limits::LimitChecks;

type InboxPlace = (InboxId, InboxSeq);

#[derive(Clone, Debug, Default)]
struct PoolImage {
    work: Option<WorkStatus>,
    accepted_ms: u64,
    is_shared: bool,                   // its last lease is one of a batch
    reviewer: Option<String>,          // who has that lease, if it named its place
    outputs: Vec<Option<Fingerprint>>, // the last one of each number, unless that came before version 14
    lease: u64,                        // the last one
    lapsed: u64,                       // the last one that ran out, until its worker speaks
    worker: String,                    // the last one
    kept_until_ms: u64,                // for other workers
}

impl PoolImage {
    fn follow(&mut self, work: Option<WorkStatus>, record: &RecordBody, kept_until_ms: u64) {
        let is_leased = |work: &Option<WorkStatus>| work.as_ref().is_some_and(|work| work.stage == PoolStage::Leased);
        let has_ended = is_leased(&self.work) && !is_leased(&work);
        let is_failed = work.as_ref().is_some_and(|work| work.stage == PoolStage::Failed);
        self.work = work;
        let RecordBody::ChangeInbox(InboxChange { body, .. }, _) = record else { return };
        let was_reviewed = has_ended && self.reviewer.take().is_some();
        if was_reviewed || has_ended && self.is_spared_by(record) {
            return;
        }
        if has_ended && !matches!(body, InboxAction::GiveBack { how: GiveBackKind::Untouched, .. }) {
            self.kept_until_ms = kept_until_ms;
        }
        if is_failed || self.is_corrected_by(record) {
            self.kept_until_ms = 0;
        }
        if has_ended && matches!(body, InboxAction::EnforceLimits { .. }) {
            self.lapsed = self.lease;
        } else if self.is_corrected_by(record) {
            self.lapsed = 0;
        }
    }

    fn is_corrected_by(&self, record: &RecordBody) -> bool {
        let RecordBody::ChangeInbox(InboxChange { body, .. }, Some(worker)) = record else { return false };
        match *body {
            InboxAction::GiveBack { .. } if worker.batch > 0 => false,
            InboxAction::Lease { lease, .. } | InboxAction::GiveBack { lease, .. } => lease == self.lapsed,
            _ => false,
        }
    }

    /// If this record ends its lease.
    fn is_spared_by(&self, record: &RecordBody) -> bool {
        let RecordBody::ChangeInbox(change, _) = record else { return false };
        self.is_shared && (matches!(change.body, InboxAction::EnforceLimits { .. }) || batch_of(record) > 0)
    }
}

/// Checks each record's effect on the images of pools.
#[derive(Clone, Debug, Default)]
pub struct PoolChecks {
    pools: Vec<InboxId>,
    limits: LimitChecks,
    dedup: DedupChecks,
    /// What is checked about ordered pools.
    pub order: KeyOrderChecks,
    images: BTreeMap<InboxPlace, PoolImage>,
    leases: BTreeMap<u64, (InboxPlace, u64)>, // its image, and when it is over
    /// Leases that got an image.
    pub leased: u64,
    /// Images that were leased in batches.
    pub batched: u64,
    /// Results that were accepted.
    pub results: u64,
}

impl PoolChecks {
    /// The images of all pools, and their stages unless they are fresh.
    pub fn images(&self) -> Vec<(InboxPlace, Option<PoolStage>)> {
        self.images.iter().map(|(place, image)| (*place, image.work.as_ref().map(|work| work.stage))).collect()
    }

    /// Whether a record has ever given this lease an image.
    pub fn has_leased(&self, lease: u64) -> bool {
        self.leases.contains_key(&lease)
    }

    /// Whether no pool has an image.
    pub fn is_drained(&self) -> bool {
        self.images.is_empty()
    }

    /// `state` has just applied the record.
    pub fn after(&mut self, record: &Record, outcome: &ApplyOutcome, state: &State) {
        self.dedup.after(record, outcome, state);
        // Without keys, a reviewer has the name that it gives.
        let reviewer = record.by.as_ref().map(|by| match &record.body {
            RecordBody::ChangeInbox(_, Some(worker)) if by.key.is_empty() && !worker.name.is_empty() => &worker.name,
            _ => &by.name,
        });
        let record = &record.body;
        self.limits.after(record, outcome, state);
        if let ApplyOutcome::Inbox(Ok(changed), _) = outcome
            && state.inboxes().is_pool(changed.inbox)
            && !self.pools.contains(&changed.inbox)
        {
            self.pools.push(changed.inbox);
        }
        let of = |&pool: &InboxId| {
            state.reader().entries_after(pool, InboxSeq(0), usize::MAX).into_iter().map(move |entry| (pool, entry.seq))
        };
        let now: BTreeMap<InboxPlace, Option<WorkStatus>> =
            self.pools.iter().flat_map(of).map(|place| (place, state.leases().work_at(place))).collect();
        if let (RecordBody::Ready(ready), Some(_)) = (record, outcome.accepted())
            && let Some(input) = ready.input
        {
            assert!(self.images.contains_key(&input) && !now.contains_key(&input), "a second result for {input:?}");
            self.results += 1;
        }
        if let RecordBody::Ready(ready) = record
            && let Some(output) = &ready.output
            && *outcome != ApplyOutcome::Ignored
        {
            // Outputs of the simulator that have the same bytes are equal.
            let content = if state.enabled() >= Version(14) { Some(ready.fingerprint) } else { None };
            let at = output.number as usize - 1;
            let is_new = |input: &&mut PoolImage| match input.outputs.get(at) {
                Some(last) => content.is_some() && *last != content,
                None => at == input.outputs.len(),
            };
            let is_reviewed = self.images.get(&output.input).is_some_and(|input| input.reviewer.is_some());
            let is_in_turn = self.order.is_in_turn(output.input, ready.worker, is_reviewed);
            let input = self.images.get_mut(&output.input).filter(is_new);
            // It has no source while it is being erased.
            let is_due = is_in_turn && input.is_some() && state.source_at(output.input).is_some();
            match outcome.accepted() {
                Some(_) => {
                    let outputs = &mut input.expect("only a new output counts").outputs;
                    outputs.resize(outputs.len().max(at + 1), None);
                    outputs[at] = content;
                }
                None => assert!(!is_due, "{output:?} is refused"),
            }
        }
        let was_reviewed = |place| self.images.get(&place).is_some_and(|image| image.reviewer.is_some());
        self.order.after(record, outcome, state, was_reviewed);
        for (place, image) in &self.images {
            assert!(
                !image.is_corrected_by(record) || !state.leases().has_lapsed(place.0, image.lapsed),
                "{image:?} can be refunded again"
            );
            match now.get(place) {
                None => {
                    assert!(self.may_go(*place, record, outcome, state), "{place:?} is gone by {record:?}: {image:?}");
                    let is_named = image.reviewer.is_some() && state.history().is_retained(place.0, place.1);
                    let finisher = state.history().finisher_of(*place);
                    let has_decider = match record {
                        RecordBody::ChangeInbox(change, _) => {
                            reviewer.is_some() && matches!(change.body, InboxAction::Done { .. })
                        }
                        _ => true,
                    };
                    assert_eq!(finisher.is_some(), is_named && has_decider, "{finisher:?} has finished {image:?}");
                }
                Some(work) if self.order.cut.contains(place) => {
                    let is_charged =
                        work.as_ref().is_none_or(|work| work.attempts > 0 || work.stage != PoolStage::Waiting);
                    assert!(!is_charged, "{image:?} is charged for an earlier image of its key");
                }
                Some(work) if *work != image.work => {
                    self.check_change(image, work.as_ref(), record, state.log_time().as_millis())
                }
                Some(_) => {}
            }
        }
        let was_leased = |place: &InboxPlace| {
            self.images
                .get(place)
                .and_then(|image| image.work.as_ref())
                .is_some_and(|work| work.stage == PoolStage::Leased)
        };
        let is_taken = |(place, work): &(&InboxPlace, &Option<WorkStatus>)| {
            !was_leased(place) && work.as_ref().is_some_and(|work| work.stage == PoolStage::Leased)
        };
        let taken: Vec<InboxPlace> = now.iter().filter(is_taken).map(|(place, _)| *place).collect();
        self.images.retain(|place, _| now.contains_key(place));
        for (place, work) in now {
            let attempts = work.as_ref().map_or(0, |work| work.attempts);
            assert!(attempts <= state.inboxes().rules_of(place.0).attempts(), "{place:?} has {attempts} attempts");
            let fresh = PoolImage { accepted_ms: state.log_time().as_millis(), ..PoolImage::default() };
            self.images.entry(place).or_insert(fresh).follow(
                work,
                record,
                state.log_time().as_millis() + state.inboxes().rules_of(place.0).lease_ms(),
            );
        }
        self.note_lease(record, outcome, &taken, state);
        self.note_batch(record, &taken, state);
        for place in &taken {
            self.images.entry(*place).and_modify(|image| image.reviewer = reviewer.cloned());
        }
    }

    /// The record has leased the images that are `taken`.
    fn note_batch(&mut self, record: &RecordBody, taken: &[InboxPlace], state: &State) {
        let RecordBody::ChangeInbox(change, _) = record else { return };
        let (InboxAction::Lease { lease, .. } | InboxAction::Renew { lease, .. }) = change.body else { return };
        let mut left = taken.len();
        for out in state.leases().held_by(change.inbox, lease, batch_of(record)) {
            let place = (out.inbox, out.place);
            let known = self.leases.insert(out.lease, (place, out.until_ms));
            assert!(
                known.is_none_or(|known| known.0 == place || known.1 <= state.log_time().as_millis()),
                "{out:?} is a second image"
            );
            if !taken.contains(&place) {
                continue;
            }
            let Some(image) = self.images.get_mut(&place) else { continue };
            let is_batch =
                batch_of(record) > 0 && matches!(change.body, InboxAction::Lease { place, .. } if place.0 == 0);
            let is_ahead = is_batch && matches!(record, RecordBody::ChangeInbox(_, Some(worker)) if worker.is_waiting);
            image.is_shared = is_batch && out.work.attempts == 1 && out.work.reason.is_empty();
            assert!(image.is_shared || taken.len() == 1 && !is_ahead, "{out:?} should be alone");
            image.lease = out.lease;
            image.worker.clone_from(&out.worker);
            image.kept_until_ms = 0;
            self.batched += u64::from(image.is_shared);
            left -= 1;
        }
        assert_eq!(left, 0, "{record:?} leases {taken:?} under other ids");
    }

    fn note_lease(&mut self, record: &RecordBody, outcome: &ApplyOutcome, taken: &[InboxPlace], state: &State) {
        let now_ms = state.log_time().as_millis();
        let (RecordBody::ChangeInbox(change, worker), ApplyOutcome::Inbox(Ok(changed), _)) = (record, outcome) else {
            return;
        };
        let until_ms = now_ms + changed.lease_ms;
        match (&change.body, &changed.leased) {
            (&InboxAction::Lease { lease, place: named, .. }, Some(leased)) => {
                let place = (change.inbox, leased.seq);
                let known = self.leases.insert(lease, (place, until_ms));
                assert!(
                    known.is_none_or(|known| known.0 == place || known.1 <= now_ms),
                    "lease {lease} takes a second image"
                );
                self.leased += u64::from(known.is_none());
                let image = self.images.get_mut(&place).expect("a leased image is in its pool");
                let worker = worker.as_deref().cloned().unwrap_or_default();
                let is_passed_over = worker.retries == RetryPolicy::None
                    || worker.retries == RetryPolicy::OfOthers && worker.name == image.worker;
                // There a retry stays with the worker of its key.
                let is_passed_over = is_passed_over && state.inboxes().order_of(change.inbox).is_none();
                assert!(named.0 > 0 || !is_passed_over || now_ms >= image.kept_until_ms, "{worker:?} takes {image:?}");
                image.lease = lease;
                // A lease from before an upgrade has no name, even if its repeated request has one.
                if taken.contains(&place) {
                    image.worker = worker.name;
                }
                image.kept_until_ms = 0;
            }
            (InboxAction::Renew { lease, .. }, _) if !changed.is_over && batch_of(record) == 0 => {
                self.leases.get_mut(lease).expect("a renewed lease had an image").1 = until_ms;
            }
            _ => {}
        }
    }

    fn is_held(&self, image: &PoolImage, now_ms: u64) -> bool {
        image.work.as_ref().is_some_and(|work| work.stage == PoolStage::Leased) && self.leases[&image.lease].1 > now_ms
    }

    fn may_go(&self, place: InboxPlace, record: &RecordBody, outcome: &ApplyOutcome, state: &State) -> bool {
        let image = &self.images[&place];
        let rules = state.inboxes().rules_of(place.0);
        let now_ms = state.log_time().as_millis();
        let action = match record {
            RecordBody::Ready(ready) => return ready.input == Some(place) && outcome.accepted().is_some(),
            RecordBody::ChangeHistory(_) => return true, // `history::model` checks these.
            RecordBody::ChangeInbox(InboxChange { inbox, body, .. }, _) if *inbox == place.0 => body,
            _ => return false,
        };
        let was_seen = image.work.as_ref().is_some_and(|work| image.lease != 0 || !work.reason.is_empty());
        match action {
            InboxAction::Done { places } => places.contains(&place.1) && was_seen,
            InboxAction::Lease { done, .. } => *done == place.1 && was_seen,
            InboxAction::Discard { places, lease: 0 | WITHDRAWAL_LEASE, .. } => {
                places.contains(&place.1) && !self.is_held(image, now_ms)
            }
            InboxAction::Discard { places, lease, .. } => {
                let is_leased = image.work.as_ref().is_some_and(|work| work.stage == PoolStage::Leased);
                places.contains(&place.1) && is_leased && *lease == image.lease
            }
            InboxAction::EnforceLimits { .. } => {
                let is_old = rules.keep_ms.is_some_and(|keep_ms| now_ms >= image.accepted_ms + keep_ms);
                let left = state.inbox_status(place.0).map(|status| status.images);
                !self.is_held(image, now_ms) && (is_old || rules.is_dropping() && left >= rules.max_images)
            }
            _ => false,
        }
    }

    fn check_change(&self, image: &PoolImage, work: Option<&WorkStatus>, record: &RecordBody, now_ms: u64) {
        let (RecordBody::ChangeInbox(change, _), Some(work)) = (record, work) else {
            panic!("{record:?} changes {image:?}")
        };
        let is_own = matches!(change.body, InboxAction::GiveBack { lease, .. } if lease_ids(lease, batch_of(record)).any(|own| own == image.lease));
        let was_leased = image.work.as_ref().is_some_and(|was| was.stage == PoolStage::Leased);
        let is_spared = was_leased && work.stage != PoolStage::Leased && image.is_spared_by(record);
        assert!(!is_spared || work.stage == PoolStage::Waiting && work.attempts == 0, "a batch has charged {image:?}");
        let is_corrected = image.is_corrected_by(record);
        assert!(
            is_own || is_corrected && work.stage == PoolStage::Leased || !self.is_held(image, now_ms),
            "{record:?} ends the lease of {image:?}"
        );
        let has_closed = image.reviewer.is_some() && matches!(change.body, InboxAction::EnforceLimits { .. });
        let is_charged = |was: &WorkStatus| {
            work.stage == PoolStage::Waiting && work.attempts >= was.attempts || work.reason != was.reason
        };
        assert!(!has_closed || !image.work.as_ref().is_some_and(is_charged), "a closed tab has charged {image:?}");
        let may_fall =
            has_closed || is_spared || is_own || is_corrected || matches!(change.body, InboxAction::Retry { .. });
        assert!(
            may_fall || image.work.as_ref().is_none_or(|was| was.attempts <= work.attempts),
            "{image:?} loses attempts"
        );
    }
}

fn batch_of(record: &RecordBody) -> u32 {
    if let RecordBody::ChangeInbox(_, Some(worker)) = record { worker.batch } else { 0 }
}
