//! Removes images for good, from a cluster and its archives.

#[cfg(feature = "engine")]
mod archived;
mod cluster;
#[cfg(feature = "engine")]
mod counterparts;
mod report;
mod request;

#[cfg(feature = "engine")]
pub use self::archived::{Erased, with_archives};
pub use self::cluster::{InCluster, Outcome};
pub use self::report::ArchiveReport;
pub use self::request::Request;
