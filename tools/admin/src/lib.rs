//! What operators ask of a cluster and change in it, above the client library. It prints nothing: operations return
//! facts and typed errors, and report to an `Observer` while they run.

#![deny(clippy::print_stdout, clippy::print_stderr, reason = "only the program prints")]

pub mod access;
pub mod definitions;
pub mod erasure;
pub mod error;
pub mod inboxes;
#[cfg(feature = "engine")]
pub mod keys;
#[cfg(feature = "engine")]
pub mod migration;
pub mod observer;
#[cfg(feature = "engine")]
pub mod refill;
pub mod replay;
pub mod routing;
pub mod secret_file;
pub mod selftest;
pub mod settings;
pub mod status;
pub mod text;
