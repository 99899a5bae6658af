//! How commands reach a cluster or an archive.

#[cfg(feature = "engine")]
pub mod archives;
pub mod connect;
#[cfg(feature = "engine")]
pub mod sending;
