//! A cluster of real node processes on loopback, and the check that every image arrives exactly once, intact, in order.
//!
//! The process tests and `bench` start their nodes through this crate. What `helio demo` needs, too, is in the crate
//! `local`. Nothing here sleeps and hopes: the nodes are asked whether they are ready, and every wait has a bound.
//!
//! Tests start nodes with `Cluster`, or with `node_arguments` where no configuration file is wanted. They run commands
//! with `run`, and `wait` for at most a `timeout`. A program without cargo's harness gives its tests to `runner`.
//!
//! Tests take their cluster's `shape` from one place, with `Setup::shaped`. `Setup::new` ignores it.
//!
//! `network` gives nodes and clients hosts of their own, and breaks the lines between them. A `drive` can lose its
//! power. The process faults and the network tests share the load `pipeline`.

mod commands;
pub mod discards;
pub mod drive;
pub mod files;
#[cfg(feature = "harness")]
pub mod generated;
pub mod http;
pub mod keyring;
pub mod network;
pub mod nodes;
#[cfg(feature = "harness")]
pub mod pipeline;
pub mod probes;
pub mod random;
mod release;
#[cfg(feature = "harness")]
pub mod runner;
pub mod shape;
#[cfg(test)]
mod shape_test;
#[cfg(feature = "harness")]
mod steps;
pub mod timeout;
pub mod wait;

#[cfg(feature = "harness")]
pub use commands::json_lines;
pub use commands::{Ran, command, command_at, node_arguments, run};
pub use local::{ArrivedImage, Ledger, NodeProcess, Problem, address, ensure, ledger, problem, process, receive};
pub use nodes::{Cluster, Setup};
pub use release::Release;
pub use shape::Shape;
