//! Removes images for good, from a cluster and its archives.

#[cfg(feature = "engine")]
mod archived;
mod cluster;
#[cfg(feature = "engine")]
mod counterparts;
mod report;
mod request;

#[cfg(feature = "engine")]
pub use self::archived::{ArchiveErasure, with_archives};
pub use self::cluster::{ClusterErasure, ErasureOutcome};
pub use self::report::ArchiveReport;
pub use self::request::ErasureOptions;
