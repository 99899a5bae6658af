//! Tests with real node processes: what must be true of the product, checked from outside. These belong to
//! `cargo test-optimised`; `features.rs` has the main paths.
//!
//! Clusters have the shape of `tests/shape` and `HELIO_SHAPE`, unless a test says why it needs another one.
//!
//! `HELIO_FULL=1` runs the long forms (50 pauses a node, 200 MiB). Every wait has a bound; each cluster has an address of
//! its own with free ports; nodes end with their test, whatever happens to it.

#![allow(clippy::unwrap_used)]

mod addresses;
mod ageing;
mod archive;
mod async_client;
mod auto_join;
mod capacity;
mod connection_limits;
mod core_scaling;
mod cores;
mod definitions;
mod details;
mod divergent_logs;
mod elections;
mod errors;
mod fanout;
mod foreign_clusters;
#[path = "../../compat/format1/mod.rs"]
mod format1;
mod frames;
mod garbage;
mod handlers;
mod history;
mod http;
mod idempotency;
mod inspector;
mod key_files;
mod last_copies;
mod layouts;
mod links;
mod log_recovery;
mod logs;
mod lowered_limits;
mod majority;
mod many_files;
mod members;
mod mistakes;
mod moved_files;
mod old_node;
mod one_address;
mod ordered_pools;
mod outputs;
mod pauses;
mod receiver_fixture;
mod receiving;
mod rejoin;
mod remedies;
mod repair;
mod repeats;
mod restores;
mod retries;
mod salvage;
mod seals;
mod secrets;
mod servers;
#[allow(dead_code, reason = "two programs share it")]
mod setup;
mod sidecars;
mod sizes;
mod slow;
mod snapshots;
mod stalls;
mod storage;
mod targets;
mod trees;
mod user_input;
mod versions;
mod watching;
