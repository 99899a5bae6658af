//! The inputs and actions of a `WorkerSession`.

use std::time::Duration;

use proto::ids::{Fingerprint, InboxSeq};
use proto::pools::{GiveBackKind, InboxAction};
use proto::workers::WorkerInfo;

use crate::working::job::Job;
use crate::working::prefetch::Batching;

/// What the program waits for. The durations are timeouts.
#[derive(Clone, Copy, Debug, Default)]
pub enum Goal {
    /// Up to this many jobs, or as many as a folder should store at once. Skips the slowdown and the `ExclusiveLock`.
    Take(Option<u32>, Duration),
    /// One job, while others may be leased ahead.
    JobAhead(Duration),
    /// The jobs for one call of the function.
    Call(Batching),
    /// Few enough deferred jobs remain.
    Space,
    /// No deferred job remains.
    Drain,
    /// The worker holds nothing.
    #[default]
    Settle,
}

/// The state of the process at a poll.
#[derive(Clone, Copy, Debug, Default)]
pub struct Signals {
    /// The worker was told to stop.
    pub is_stopped: bool,
    /// Another worker's suspected poison image will delay the next lease.
    pub must_yield: bool,
    /// The result of the oldest deferred job is accepted or refused.
    pub has_result: bool,
}

/// The next step towards a goal.
#[derive(Debug)]
pub enum WorkerAction {
    /// Send these in order, up to one that fails.
    Ask(Vec<PoolRequest>),
    /// Wait for the result of the oldest deferred job, if it has one, and call `on_confirmed`.
    Confirm,
    /// Poll again after the prefetcher's next step, or after this time.
    Wait(Duration),
    /// Wait until the process lets these jobs run, and call `on_admission`.
    Admit(Vec<Job>),
    /// Return to the program.
    Return(Vec<Job>),
}

/// The next step of the prefetcher, which leases and reads images ahead of the function, and commits finished ones.
#[derive(Debug)]
pub enum PrefetchAction {
    /// Send this request.
    Ask(PoolRequest),
    /// Read at least the first of these images, and call `on_fetched`.
    Fetch(Vec<(InboxSeq, Fingerprint)>),
    /// Poll again after the next `WorkerAction::Wait` or `WorkerAction::Admit`, or after this time.
    Wait(Duration),
}

/// A request to the pool. Its outcome goes to `on_answer`.
#[derive(Debug)]
pub struct PoolRequest {
    /// The change.
    pub action: InboxAction,
    /// The worker that asks.
    pub worker: Box<WorkerInfo>,
    pub(super) purpose: RequestPurpose,
}

impl PoolRequest {
    /// Whether `on_attempt_time` should precede its answer, since the pool's rules may have changed.
    // So a worker picks up changed rules without a restart. It also reads a replaced key file when it next connects.
    pub(crate) fn needs_rules(&self) -> bool {
        matches!(self.purpose, RequestPurpose::Renew(_))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestPurpose {
    Lease { is_last: bool },
    LeaseAhead,
    JobEnd,
    Settle,
    Commit,
    Renew(u64),
    Keep,
}

/// What the present job is doing. Only `Working` uses up the time for an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobActivity {
    /// Its function runs.
    Working,
    /// It waits for its bytes, or for another job.
    Waiting,
    /// Its outcome is being sent.
    Ending,
}

/// How the cluster will learn that a job has succeeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Commit {
    /// By a deferred `Done`.
    Done,
    /// By a deferred result.
    Result,
    /// At once, before the next job.
    Direct,
}

/// How a job ends.
#[derive(Debug)]
pub enum JobEnd {
    /// It has no result, and its outputs are accepted.
    Done,
    /// Its result, or that of another attempt, has finished the image.
    Sent,
    /// The image left the pool before it was read.
    Gone,
    /// The attempt has failed, for this reason.
    Fault(GiveBackKind, String),
    /// It was given up through no fault of the image.
    Untouched,
}
