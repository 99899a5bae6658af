//! Deliberate wrong decisions of a worker's session. Only the simulator plants one, to prove that its checks can fail.

/// See `WorkerSession::plant`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkerMutant {
    /// An image is finished while its result is still under way.
    DoneBeforeResult,
    /// The present job's lease is not renewed.
    NoRenewal,
    /// Images that were only leased ahead go back as failed.
    UntouchedIsCharged,
    /// A job counts as done, although an outage kept that from the cluster.
    OutageCommits,
    /// A suspect image does not wait for running jobs.
    SuspectInCompany,
    /// A prefetched image runs although the one before it in its key has failed.
    RunsOutOfTurn,
}
