//! The main path of each feature, with real node processes. It is a part of `cargo test`, so keep it quick: slow tests
//! and rare cases go to `main.rs`.

#![allow(clippy::unwrap_used)]

mod basics;
mod crashes;
mod details;
mod fanout;
mod hosts;
mod inboxes;
mod links;
mod pools;
mod receiving;
mod routes;
mod seals;
mod sending;
#[allow(dead_code, reason = "two programs share it")]
mod setup;
