//! A worker's decisions, without clock, socket or thread. `shell::worker` and the simulator carry them out.
//!
//! Time is a `Duration` since any fixed moment. See `docs/design/pools.md#the-workers-session`.

mod actions;
pub(crate) mod background;
pub(crate) mod content_type;
pub(crate) mod exclusive_lock;
pub(crate) mod job;
pub(crate) mod job_guard;
pub(crate) mod lease_proofs;
pub(crate) mod lineage;
pub(crate) mod mutant;
pub(crate) mod outcome;
pub(crate) mod pool_directory;
pub(crate) mod prefetch;
pub(crate) mod raw_batch;
pub(crate) mod retry;
pub(crate) mod session;
pub(crate) mod status;
pub(crate) mod upload;
pub mod worker;

pub use self::actions::{Goal, JobActivity, JobEnd, PoolRequest, PrefetchAction, Signals, WorkerAction};
pub use self::exclusive_lock::{ExclusiveLock, JobPermit};
pub use self::mutant::WorkerMutant;
pub use self::retry::RetryDecision;
pub use self::session::WorkerSession;
pub use self::status::WorkerStatus;
