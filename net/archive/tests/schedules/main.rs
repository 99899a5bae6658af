//! The archive under every order of requests, and with damaged files.
//!
//! It uses folders. If `HELIO_TEST_BUCKET` names a bucket on loopback, it uses new prefixes of that instead.

#![cfg(test)]

mod answers;
mod damage;
mod folder;
mod frozen;
mod hooked;
mod images;
mod latest;
mod place;
mod races;
mod rows;
mod stages;
#[allow(dead_code)]
#[path = "../../../../tests/cluster/src/timeout.rs"]
mod timeout;
