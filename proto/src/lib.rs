//! The protocols of Heliograph: identities, limits, and the messages between clients, nodes and the log.
//!
//! Nothing here does I/O. Every message is an owned Rust value. `frame` turns bytes into a checked header; the codecs
//! turn the flatbuffers meta of a frame into a message or an error, whatever the bytes are. The body of a frame (image
//! bytes) is never touched here: it stays where it was received.

pub mod activity;
pub mod archives;
pub mod audit;
pub mod bundles;
pub mod capacity;
pub mod check;
pub mod checksum;
pub mod client;
pub mod cluster_change;
pub mod codec;
pub mod condition;
pub mod copies;
pub mod counters;
pub mod dedup;
pub mod description;
pub mod discards;
pub mod elections;
pub mod frame;
pub mod grants;
pub mod history;
pub mod home_info;
pub mod ids;
pub mod inboxes;
mod intent;
pub mod intent_batches;
pub mod key_order;
pub mod key_restrictions;
pub mod lease_batches;
pub mod limits;
pub mod links;
pub mod load;
pub mod log_checksum;
pub mod name;
pub mod pages;
pub mod paths;
pub mod peer;
mod pool_stages;
pub mod pools;
pub mod postponed_limits;
pub mod query;
pub mod reasons;
pub mod record;
pub mod refusal;
pub mod remedies;
pub mod request_class;
pub mod ring;
pub mod routes;
pub mod rules;
pub mod seals;
pub mod search;
pub mod selftest;
pub mod snapshot;
pub mod standbys;
pub mod text_matching;
pub mod time;
pub mod timelines;
pub mod tls;
pub mod tracks;
pub mod units;
mod version_gate;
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
