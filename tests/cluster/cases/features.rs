//! The main features, with real node processes. It is a part of `cargo test`, whose nodes are unoptimised, so
//! keep it quick: heavy loads, slow tests and rare cases go to `main.rs`.

#![allow(clippy::unwrap_used)]

mod basics;
mod crashes;
mod hosts;
mod inboxes;
mod load;
mod pools;
mod reference;
mod routes;
mod sending;
#[allow(dead_code, reason = "two programs share it")]
mod setup;
