//! The protocols of Heliograph: identities, limits, and the messages between clients, nodes and the log.
//!
//! Nothing here does I/O. Every message is an owned Rust value. `frame` turns bytes into a checked header; the codecs
//! turn the flatbuffers meta of a frame into a message or an error, whatever the bytes are. The body of a frame (image
//! bytes) is never touched here: it stays where it was received.

pub mod activity;
pub mod archives;
pub mod audit;
pub mod batches;
pub mod capacity;
pub mod chain;
pub mod check;
pub mod checksum;
pub mod class;
pub mod client;
pub mod codec;
pub mod condition;
pub mod copies;
pub mod counts;
pub mod description;
pub mod discards;
pub mod error;
pub mod finding;
pub mod frame;
pub mod grants;
pub mod guide;
pub mod history;
pub mod ids;
pub mod inboxes;
mod intent;
pub mod limits;
pub mod links;
pub mod members;
pub mod name;
mod needs;
pub mod pages;
pub mod peer;
pub mod pools;
pub mod postponing;
pub mod reasons;
pub mod record;
pub mod ring;
pub mod routes;
pub mod rules;
pub mod runs;
pub mod seals;
pub mod search;
pub mod slips;
pub mod snapshot;
pub mod spelling;
mod stages;
pub mod terms;
pub mod timelines;
pub mod tracks;
pub mod tunnel;
pub mod versions;
mod wire;
pub mod workers;

// The only unsafe code of this crate. Every buffer passes the flatbuffers verifier first.
#[allow(unsafe_code, unused, rust_2018_idioms, unused_qualifications, clippy::all, clippy::unwrap_used)]
#[allow(clippy::wildcard_imports)]
#[rustfmt::skip]
mod generated;

#[cfg(test)]
mod ring_test;
#[cfg(test)]
mod schema_test;

// A dependency on the crate `samples` would bring a second copy of this crate, with other types.
#[cfg(test)]
extern crate self as proto;
#[cfg(test)]
#[allow(unused_qualifications, clippy::field_reassign_with_default)]
#[path = "../../tests/samples/src/lib.rs"]
pub mod samples;
