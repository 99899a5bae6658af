//! Tests `transport` against itself and against clients that break the protocol, with real connections on loopback and
//! ports chosen by the kernel.
#![allow(clippy::unwrap_used)]

mod bodies;
mod hostile;
mod intake;
mod listener;
mod meshes;
mod peers;
mod send_queues;
mod support;
#[allow(dead_code)]
#[path = "../../../../tests/cluster/src/timeout.rs"]
mod timeout;
mod yield_budget;
