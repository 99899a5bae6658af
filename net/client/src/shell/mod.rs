//! Sockets, threads and tasks around the pure sessions.
//!
//! Each call is written once, as an `async fn`. A blocking type wraps its async twin, on a runtime whose waits block the thread.

mod allowance;
mod batch;
pub mod claim;
pub mod client;
pub mod connection;
mod directory;
pub mod directory_inbox;
mod enabling;
mod history;
mod identity;
pub(crate) mod image;
pub mod inbox;
pub(crate) mod keys;
mod known_receivers;
pub(crate) mod layout;
pub mod links;
#[cfg(feature = "tokio")]
mod multiplexer;
pub mod naming;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod naming_test;
pub(crate) mod one_node;
pub mod options;
pub mod pool_directory;
pub(crate) mod pools;
pub(crate) mod postponing;
pub mod probe;
mod reading;
mod record;
mod repeats;
pub(crate) mod replay;
mod requests;
mod routes;
mod runtime;
mod sealing;
pub mod sender;
mod sidecar_file;
mod socket;
pub mod source;
pub mod store;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod store_test;
mod syncing;
mod wire;
pub mod worker;

pub use self::record::receiver::receiver_of;
