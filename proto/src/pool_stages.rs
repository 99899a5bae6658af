//! The stage of a pool's image once a worker has tried it: leased, waiting for a retry, or failed.

use std::fmt;

use wire_derive::Wire;

/// The reason of an attempt that nobody ended. The name of its worker may follow.
pub const REASON_LEASE_EXPIRED: &str = "its lease ran out: the worker ended, hung, or lost its connection";

/// The stage of a pool's image that is not fresh any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PoolStage {
    /// A worker has the image.
    Leased,
    /// The image is leased again once its retry delay is over.
    Waiting,
    /// The image stays until it is revived or deleted, or expires.
    Failed,
}

impl PoolStage {
    /// All stages, in the order of their numbers.
    pub const ALL: [PoolStage; 3] = [PoolStage::Leased, PoolStage::Waiting, PoolStage::Failed];
}

impl fmt::Display for PoolStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(["leased", "waiting", "failed"][*self as usize])
    }
}

/// What workers have done with an image.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::Work)]
pub struct WorkStatus {
    /// The image's stage.
    pub stage: PoolStage,
    /// Attempts that were begun.
    pub attempts: u32,
    /// Why the last one failed; empty if none did.
    #[wire(with = sparse)]
    pub reason: String,
}

impl WorkStatus {
    /// Whether the image may have crashed its last worker.
    pub fn is_suspect(&self) -> bool {
        self.reason.starts_with(REASON_LEASE_EXPIRED)
    }
}

/// The images of a pool by their stage. All others are fresh.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::PoolStatus)]
pub struct PoolStatus {
    /// Images that workers have.
    pub leased: u64,
    /// Images that wait for another attempt.
    pub waiting: u64,
    /// Images that failed.
    pub failed: u64,
}

impl PoolStatus {
    /// The number of images that are not fresh.
    pub fn attempted(&self) -> u64 {
        self.leased + self.waiting + self.failed
    }
}

impl WorkStatus {
    /// Whether the image waits, and has no trace of an attempt.
    pub fn is_untried(&self) -> bool {
        self.stage == PoolStage::Waiting && self.attempts == 0 && self.reason.is_empty()
    }
}
