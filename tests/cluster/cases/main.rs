//! Tests with real node processes: what must be true of the product, checked from outside.
//!
//! Clusters have the shape of `tests/shape` and `HELIO_SHAPE`, unless a test says why it needs another one.
//!
//! `HELIO_FULL=1` runs the long forms (50 pauses a node, 200 MiB). Every wait has a bound; each cluster has an address of
//! its own with free ports; nodes end with their test, whatever happens to it.

#![allow(clippy::unwrap_used)]

mod addresses;
mod archives;
mod basics;
mod capacity;
mod cores;
mod crashes;
mod crowd;
mod details;
mod errors;
mod fanout;
mod garbage;
mod handlers;
mod healing;
mod histories;
mod history;
mod inboxes;
mod inspector;
mod key_files;
mod links;
mod logs;
mod majority;
mod members;
mod mistakes;
mod one_address;
mod outputs;
mod pauses;
mod pools;
mod receiving;
mod rejoin;
mod remedies;
mod repair;
mod repeats;
mod retries;
mod routes;
mod salvage;
mod seals;
mod sending;
mod servers;
mod setup;
mod sidecars;
mod sizes;
mod slow;
mod snapshots;
mod stalls;
mod storage;
mod target_site;
mod targets;
mod tasks;
mod tightening;
mod trees;
mod typed;
mod versions;
mod watching;
