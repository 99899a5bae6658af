//! Working on a pool. `session` decides without I/O, and `worker` or the simulator drives it.
//!
//! See `docs/design/queues.md#the-workers-session`.
//!
//! | file | has |
//! |---|---|
//! | `session`, `actions`, `job` | leasing, renewing and finishing; their inputs and actions; a leased image |
//! | `prefetch`, `status`, `lease_proofs` | how much to lease; backoff after failures; which image each lease had |
//! | `key_order` | which prefetched images of an ordered pool may run |
//! | `exclusive_lock`, `job_guard` | runs a suspected poison image alone |
//! | `worker`, `background`, `retry` | the calls of a program; the renewer and the prefetcher; outages |
//! | `outcome`, `lineage`, `content_type`, `upload` | what a job returns, how that is described, and how it is sent |
//! | `pool_directory`, `raw_batch` | workers that store images as files, or elsewhere |
//! | `mutant` | deliberate bugs that test the simulator |

mod actions;
pub(crate) mod background;
pub(crate) mod content_type;
pub(crate) mod exclusive_lock;
pub(crate) mod job;
pub(crate) mod job_guard;
mod key_order;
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

pub use self::actions::{Commit, Goal, JobActivity, JobEnd, PoolRequest, PrefetchAction, Signals, WorkerAction};
pub use self::exclusive_lock::{ExclusiveLock, JobPermit};
pub use self::job::PoolId;
pub use self::mutant::WorkerMutant;
pub use self::retry::RetryDecision;
pub use self::session::WorkerSession;
pub use self::status::WorkerStatus;
