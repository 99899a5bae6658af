//! How commands reach a cluster or an archive.

#[cfg(feature = "engine")]
pub mod archives;
pub mod connect;
mod known_clusters;
