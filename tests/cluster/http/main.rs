//! HTTP as clients and proxies speak it, against real nodes.

#![allow(clippy::unwrap_used)]

mod bodies;
mod claims;
mod console;
mod description;
mod details;
mod forms;
mod ground;
mod history;
mod images;
mod pools;
mod reading;
mod routes;
mod s3;
mod server;
#[allow(dead_code)] // The other process tests use the rest.
#[path = "../cases/setup.rs"]
mod setup;
mod tus;
mod verdicts;
