//! The facts that a worker sends with each change of its pool.

use wire_derive::Wire;

use crate::checksum::crc64;
use crate::ids::NodeId;
use crate::timelines::ImageProof;

/// Bytes of a worker's name.
pub const WORKER_NAME_BYTES_MAX: usize = 64;
/// See `WorkerInfo::owner`.
pub const ANONYMOUS_OWNER: u64 = 1;

/// The worker that makes a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::WorkerFacts)]
#[non_exhaustive]
pub struct WorkerInfo {
    /// The worker's name, used in failure reasons and to give retries to other workers. Empty if it is not known.
    #[wire(with = sparse)]
    pub name: String,
    /// Its failed attempts in a row.
    pub failures: u32,
    /// With `Renew`: its handler is not running, so the attempt's time starts anew. With `Lease` of a batch: it asks
    /// ahead, and gets nothing if the next image must be leased alone.
    pub is_waiting: bool,
    /// With `Lease`. The leader sets it, since only the leader knows the other workers.
    pub retries: RetryPolicy,
    /// With `Lease`: it wants no image that may have crashed a worker, since its process has one already.
    pub avoids_suspects: bool,
    /// If not 0, `Lease`, `Renew` and `GiveBack` cover a batch of up to this many leases: see `lease_batches`.
    pub batch: u32,
    /// The images that it saw at the places which it finishes. The leader leaves out a place that has another one, and
    /// keeps the proofs out of the log.
    #[wire(with = sparse, name = witnesses)]
    pub proofs: Vec<ImageProof>,
    /// With `Lease`, unless it is 0: among the oldest images, it gets those first that this node holds. The leader sets
    /// it.
    pub near: NodeId,
    /// A random number by which an ordered pool tells this worker from its namesakes. Unless it is 0, a batch may have
    /// several images of one key, and the worker must heed `KeyTurn::is_ahead`.
    pub session: u64,
    /// With `Lease` in an ordered pool: the hashes of the keys whose images it gets, in this order. The leader sets them.
    #[wire(with = sparse)]
    pub keys: Vec<u64>,
}

impl WorkerInfo {
    /// A worker of that name, after so many failed attempts in a row.
    pub fn new(name: &str, failures: u32) -> WorkerInfo {
        WorkerInfo { name: name.to_owned(), failures, ..WorkerInfo::default() }
    }

    /// Identifies it in an ordered pool. 0 if it has neither a session nor a name.
    pub fn id(&self) -> u64 {
        if self.session != 0 || self.name.is_empty() { self.session } else { crc64(self.name.as_bytes()) }
    }

    /// Who owns the keys that it gets. All workers without an id count as one.
    pub fn owner(&self) -> u64 {
        self.id().max(ANONYMOUS_OWNER)
    }
}

/// Which images a lease may take for a further attempt, unless they are overdue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum RetryPolicy {
    /// Any image, since no other worker does better than this one.
    #[default]
    All,
    /// Only images that another worker had last.
    OfOthers,
    /// None, since another worker fails less often.
    None,
}

impl RetryPolicy {
    /// All variants, in the order of their numbers.
    pub(crate) const ALL: [RetryPolicy; 3] = [RetryPolicy::All, RetryPolicy::OfOthers, RetryPolicy::None];
}

/// Why a user's text cannot name a worker; `None` if it can.
pub fn name_error(name: &str) -> Option<String> {
    let is_valid = (1..=WORKER_NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control);
    if is_valid {
        return None;
    }
    Some(format!("a worker's name has 1 to {WORKER_NAME_BYTES_MAX} bytes, and no control characters"))
}
