//! Checks a real worker's requests by what its function has done, with an independent model.
//!
//! - It finishes an image only if the function has returned without a result, and names the image that it saw.
//! - It reports a job as done only once the cluster has confirmed that.
//! - It charges no image that the function has not seen.
//! - In an ordered pool, the function gets an image that was leased ahead only right after the one before it. It is
//!   told when it does not continue from the key's previous image.
//! - It renews each lease in time, and holds none once it has stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use heliograph::working::PoolRequest;
use heliograph::{Job, LeaseGrant};
use proto::ids::InboxSeq;
use proto::key_order::KeyTurn;
use proto::lease_batches::lease_ids;
use proto::pools::{GiveBackKind, InboxAction};
use proto::time::Timestamp;

/// Checks a worker's requests against what its function has done.
#[derive(Default)]
pub(super) struct WorkerChecks {
    leases: BTreeMap<u64, ObservedLease>,
    done: BTreeSet<InboxSeq>,
    committed: BTreeSet<InboxSeq>,
    /// What the latest lease of each place has said.
    turns: BTreeMap<InboxSeq, KeyTurn>,
    /// The images of each key that the function has got in a row without a failure.
    called: BTreeMap<String, Vec<InboxSeq>>,
}

#[derive(Debug)]
struct ObservedLease {
    place: InboxSeq,
    renewed: Timestamp,
    is_tried: bool,
}

impl WorkerChecks {
    pub fn on_tried(&mut self, job: &Job) {
        for lease in self.leases.values_mut() {
            lease.is_tried |= lease.place == job.head.seq;
        }
    }

    pub fn on_called(&mut self, job: &Job) {
        let Some(key) = job.order_key() else { return };
        let place = job.head.seq;
        let called = self.called.entry(key.to_owned()).or_default();
        let follows = called.last().is_some_and(|last| *last < place);
        assert!(follows || job.begins_key, "place {place} continues after {called:?}");
        let was_ahead = self.turns.get(&place).is_some_and(|turn| turn.is_ahead);
        assert!(follows || !was_ahead, "place {place} runs out of turn, after {called:?}");
        called.push(place);
    }

    pub fn on_unfinished(&mut self, job: &Job) {
        if let Some(key) = job.order_key() {
            self.called.remove(key);
        }
    }

    pub fn on_done(&mut self, job: &Job) {
        self.done.insert(job.head.seq);
    }

    pub fn on_gone(&mut self, place: InboxSeq) {
        self.leases.retain(|_, lease| lease.place != place);
    }

    pub fn on_request(&mut self, request: &PoolRequest) {
        match request.action {
            InboxAction::Done { ref places } => {
                for place in places.iter() {
                    self.on_finish(*place, request);
                }
            }
            InboxAction::Lease { done, .. } if done.0 > 0 => self.on_finish(done, request),
            InboxAction::GiveBack { lease, how, .. } => {
                for lease in lease_ids(lease, request.worker.batch).filter_map(|id| self.leases.remove(&id)) {
                    assert!(
                        lease.is_tried || how == GiveBackKind::Untouched,
                        "a worker charges the untouched {lease:?}"
                    );
                }
            }
            _ => {}
        }
    }

    pub fn on_answer(&mut self, now: Timestamp, request: &PoolRequest, taken: Option<&LeaseGrant>) {
        for leased in taken.iter().flat_map(|taken| &taken.images) {
            self.turns.extend(leased.image.turn.clone().map(|turn| (leased.image.seq, *turn)));
            self.leases.insert(leased.lease, ObservedLease { place: leased.image.seq, renewed: now, is_tried: false });
        }
        if let (InboxAction::Done { places }, Some(_)) = (&request.action, taken) {
            self.committed.extend(places);
        }
        let InboxAction::Renew { lease, .. } = request.action else { return };
        for id in lease_ids(lease, request.worker.batch) {
            self.leases.entry(id).and_modify(|lease| lease.renewed = now);
            if taken.is_some_and(|taken| taken.is_over) {
                self.leases.remove(&id);
            }
        }
    }

    /// While the keeper sees nothing to do.
    pub fn check_renewed(&self, now: Timestamp, lease_time: Duration) {
        for lease in self.leases.values() {
            assert!(now < lease.renewed + lease_time, "a worker does not renew {lease:?}");
        }
    }

    pub fn check_committed(&self, place: InboxSeq) {
        assert!(self.committed.contains(&place), "place {place} counts as done, although the cluster never said so");
    }

    pub fn check_settled(&self) {
        assert!(self.leases.is_empty(), "a stopped worker keeps {:?}", self.leases);
    }

    fn on_finish(&mut self, place: InboxSeq, request: &PoolRequest) {
        assert!(self.done.contains(&place), "a worker finishes place {place}, which is not done");
        let is_held = self.leases.values().any(|lease| lease.place == place);
        let is_named = request.worker.proofs.iter().any(|receipt| receipt.place == place);
        assert!(is_named || !is_held, "{request:?} has no witness for place {place}");
        self.on_gone(place);
    }
}
