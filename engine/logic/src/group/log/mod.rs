//! The raft log: its format on disk, its recovery at start, and its newest entries in memory.
//!
//! - `layout`, `rounds` and `vote` are the three file formats; the vote has a file of its own.
//! - `scan` reads the log at start, `recover` judges it, and `verdict` has the possible results.
//! - `log` is the running log, as raft sees it. It consists of `tail` (entries in memory), `segments` (entries on disk)
//!   and `entry_index` (the position of each entry).
//! - `fetch` reads old entries for followers that lag. `scrub` reads the whole log again to find corruption.
//!
//! A *round* is one flush of the log (one group commit). Rounds are numbered from 1.
//!
//! All of it works on byte slices. The owner of the files carries out the writes.

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod damage_test;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub(crate) mod disk_model;
mod entry_index;
mod fetch;
pub mod layout;
#[allow(clippy::module_inception, reason = "the running log is the log")]
mod log;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod range_test;
mod recover;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod repair_test;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod replace_test;
pub mod rounds;
mod scan;
mod scrub;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod scrub_test;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod sector_test;
mod segments;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod snapshot_test;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod storage_test;
pub(crate) mod tail;
mod verdict;
pub mod vote;

pub use fetch::{FetchError, FetchId, LogFetch};
pub use layout::{
    BadEntry, DecodedEntry, EntryError, EntryHeader, EntryKind, HeaderError, LogConfig, LogPosition,
    SEGMENT_BYTES_DEFAULT, SEGMENT_BYTES_MIN, SegmentHeader, SegmentReader, StoreId, used_bytes,
};
pub use log::{AppendSeq, Flushed, LogStore};
pub use recover::{ExaminedLog, RecoverInput, examine};
pub use rounds::{ROUNDS_BYTES, RoundRecord, Rounds};
pub use scan::SnapshotId;
pub use scrub::{Corruption, LogRead};
pub use segments::{LogFlush, LogStats};
pub use verdict::{DurabilityProof, IdentifierStatus, LogFault, LogFinding, LogVerdict, RecoverError};
