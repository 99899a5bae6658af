//! What operators ask of a cluster and change in it, above the client library. Only `helio` uses it.

#![deny(clippy::print_stdout, clippy::print_stderr, reason = "they can panic: use `say!` and `note!`")]

#[macro_use]
extern crate terminal;

pub mod access;
pub mod definitions;
pub mod erasure;
pub mod inboxes;
#[cfg(feature = "engine")]
pub mod keys;
#[cfg(feature = "engine")]
pub mod migration;
#[cfg(feature = "engine")]
pub mod refill;
pub mod replay;
pub mod routing;
pub mod secret_file;
pub mod settings;
pub mod status;
