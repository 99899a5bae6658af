//! Validation of inbox changes and of a pool's status.

use super::{CheckError, at_least_one, client_name, inbox, length, range, seal};
use crate::activity::{ACTIVITY_PAGE, ActivityPage, POOL_WORKERS_MAX};
use crate::key_order::LEASE_KEYS_MAX;
use crate::lease_batches::{BatchLeases, LEASE_BATCH_IMAGES_MAX};
use crate::pools::{
    InboxAction, InboxChange, InboxChanged, LEASE_WAIT_MS_MAX, PLACES_MAX, PoolPlace, REASON_BYTES_MAX, WorkStatus,
};
use crate::postponed_limits::{ALL_INBOXES, Postponement};
use crate::rules::{ATTEMPTS_MAX, KEEP_MS_MAX, LEASE_MS_MIN, Rules, WORK_MS_MAX};
use crate::standbys::{STANDBYS_MAX, StandbyReceiver, Standbys};
use crate::workers::{WORKER_NAME_BYTES_MAX, WorkerInfo};

impl InboxChange {
    /// Validates the change and its worker.
    pub fn check_with(&self, worker: Option<&WorkerInfo>) -> Result<(), CheckError> {
        range("batch", worker.map_or(0, |worker| worker.batch.into()), 0, LEASE_BATCH_IMAGES_MAX.into())?;
        length("witnesses", worker.map_or(0, |worker| worker.proofs.len()), 0, PLACES_MAX)?;
        length("keys", worker.map_or(0, |worker| worker.keys.len()), 0, LEASE_KEYS_MAX)?;
        self.check().and(worker.map_or(Ok(()), |worker| worker_name(&worker.name)))
    }

    /// Validates the change.
    pub fn check(&self) -> Result<(), CheckError> {
        client_name("name", &self.name)?;
        if !matches!(self.body, InboxAction::Configure { .. }) {
            inbox(self.inbox)?;
        }
        match &self.body {
            InboxAction::Configure { is_pool: _, rules, seal: public, order_by: by } => {
                rules.check().and(seal(public)).and(order_by(by))
            }
            InboxAction::Lease { lease, lease_ms, place: _, done: _, wait_ms } => {
                at_least_one("lease", *lease)?;
                lease_time("lease_ms", *lease_ms)?;
                range("wait_ms", (*wait_ms).into(), 0, LEASE_WAIT_MS_MAX.into())
            }
            InboxAction::Renew { lease, lease_ms } => {
                at_least_one("lease", *lease).and(lease_time("lease_ms", *lease_ms))
            }
            InboxAction::GiveBack { lease, how: _, reason } => {
                at_least_one("lease", *lease).and(length("reason", reason.len(), 0, REASON_BYTES_MAX))
            }
            InboxAction::Done { places } | InboxAction::Retry { places } | InboxAction::Discard { places, .. } => {
                length("places", places.len(), 1, PLACES_MAX)
            }
            InboxAction::EnforceLimits { may_drop: _ } => Ok(()),
        }
    }
}

impl Rules {
    /// Whether each rule is within its bounds.
    pub fn check(&self) -> Result<(), CheckError> {
        range("keep_ms", self.keep_ms.unwrap_or(0), 0, KEEP_MS_MAX)?;
        lease_time("lease_ms", self.lease_ms.unwrap_or(0))?;
        lease_time("attempt_ms", self.attempt_ms.unwrap_or(0))?;
        range("attempts", self.attempts.unwrap_or(0).into(), 0, ATTEMPTS_MAX.into())?;
        range("delay_ms", self.delay_ms.unwrap_or(0), 0, WORK_MS_MAX)
    }
}

impl Postponement {
    /// Whether the postponement changes only limits, and only those that its inbox or the cluster has.
    pub fn check(&self) -> Result<(), CheckError> {
        let Rules { max_images, max_bytes, .. } = self.change;
        let allowed = if self.inbox == ALL_INBOXES {
            length("name", self.name.len(), 0, 0)?;
            at_least_one("max_images", max_images.unwrap_or(1))?;
            at_least_one("max_bytes", max_bytes.unwrap_or(1))?;
            Rules { max_images, max_bytes, ..Rules::default() }
        } else {
            client_name("name", &self.name)?;
            self.change.limits()
        };
        range("rules other than limits", (self.change != allowed).into(), 0, 0)?;
        range("delay_ms", self.delay_ms, 1, WORK_MS_MAX)?;
        self.change.check()
    }
}

impl InboxChanged {
    pub(super) fn check(&self) -> Result<(), CheckError> {
        self.leased.iter().try_for_each(|image| image.check())
    }
}

impl BatchLeases {
    pub(super) fn check(&self) -> Result<(), CheckError> {
        length("images", self.images.len(), 0, LEASE_BATCH_IMAGES_MAX as usize)?;
        self.images.iter().try_for_each(|leased| leased.image.check())
    }
}

impl PoolPlace {
    /// Validates the pool's name and id.
    pub fn check(&self) -> Result<(), CheckError> {
        client_name("input.name", &self.name).and(inbox(self.inbox))
    }
}

impl WorkStatus {
    pub(super) fn check(&self) -> Result<(), CheckError> {
        range("attempts", self.attempts.into(), 0, ATTEMPTS_MAX.into())?;
        length("reason", self.reason.len(), 0, REASON_BYTES_MAX)
    }
}

impl ActivityPage {
    pub(super) fn check(&self) -> Result<(), CheckError> {
        length("pools", self.pools.len(), 0, ACTIVITY_PAGE)?;
        self.pools.iter().try_for_each(|pool| {
            client_name("name", &pool.name)?;
            length("workers", pool.workers.len(), 0, POOL_WORKERS_MAX + 1)?;
            pool.workers.iter().try_for_each(|worker| worker_name(&worker.name))
        })
    }
}

impl StandbyReceiver {
    pub(super) fn check(&self) -> Result<(), CheckError> {
        client_name("name", &self.name).and(length("receiver", self.receiver.len(), 1, WORKER_NAME_BYTES_MAX))
    }
}

impl Standbys {
    pub(super) fn check(&self) -> Result<(), CheckError> {
        length("waiting", self.waiting.len(), 0, STANDBYS_MAX)?;
        self.waiting.iter().try_for_each(StandbyReceiver::check)
    }
}

pub(super) fn order_by(label: &str) -> Result<(), CheckError> {
    if label.is_empty() { Ok(()) } else { client_name("order_by", label) }
}

pub(super) fn pool_or_all(name: &str) -> Result<(), CheckError> {
    if name.is_empty() { Ok(()) } else { client_name("name", name) }
}

pub(super) fn worker_name(name: &str) -> Result<(), CheckError> {
    length("worker", name.len(), 0, WORKER_NAME_BYTES_MAX)
}

/// Checks the duration of a lease or attempt. 0 stands for the default.
fn lease_time(field: &'static str, ms: u64) -> Result<(), CheckError> {
    if ms == 0 { Ok(()) } else { range(field, ms, LEASE_MS_MIN, WORK_MS_MAX) }
}
