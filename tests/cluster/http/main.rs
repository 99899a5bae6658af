//! HTTP as clients and proxies speak it, against real nodes.

#![allow(clippy::unwrap_used)]

mod ground;
mod images;
#[allow(dead_code)] // The other process tests use the rest.
#[path = "../cases/setup.rs"]
mod setup;
