//! Sends the images of a stopped cluster to a running one, each exactly once.

#[cfg(feature = "engine")]
pub mod inboxes;
pub mod progress;
pub mod transfer;
