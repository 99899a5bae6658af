//! A cluster of real node processes on loopback, and the check that every image arrives exactly once, intact, in order.
//!
//! The process tests and `bench` start their nodes through this crate. What `helio demo` needs, too, is in the crate
//! `local`. Nothing here sleeps and hopes: the nodes are asked whether they are ready, and every wait has a bound.
//!
//! Tests take their cluster's `shape` from one place, with `Setup::shaped`. `Setup::new` ignores it.
//!
//! The process faults (`tests/cluster/faults`) put each node into a network of its own, and on a drive that can lose its
//! power: `network` and `drive`.

pub mod discards;
pub mod drive;
pub mod http;
pub mod keyring;
pub mod network;
pub mod nodes;
pub mod probes;
pub mod random;
pub mod selection;
pub mod shape;
#[cfg(test)]
mod shape_test;

pub use local::{Ledger, Problem, Process, Received, address, ledger, problem, process, receive};
pub use nodes::{Cluster, Setup};
pub use shape::Shape;

/// A command that does not find the keys of the user who runs the tests.
pub fn command(program: &str) -> std::process::Command {
    let mut command = std::process::Command::new(program);
    command.env("XDG_CONFIG_HOME", "/proc/self/none").env_remove("HELIO_KEY").env_remove("HELIO_KNOWN_RECEIVERS");
    command
}

/// A command for these nodes, which are separated by commas. It has the administrator's key if the fixture made their keys.
pub fn command_at(program: &str, nodes: &str) -> std::process::Command {
    let mut command = command(program);
    command.env("HELIO_NODES", nodes).envs(keyring::key_for(nodes).map(|key| ("HELIO_KEY", key)));
    command
}
