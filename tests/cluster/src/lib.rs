//! A cluster of real node processes on loopback, and the check that every image arrives exactly once, intact, in order.
//!
//! The process tests, `helio demo` and `bench` all start their nodes through this crate, each with its own executable, so
//! they take the same code path. Nothing here sleeps and hopes: the nodes are asked whether they are ready, and every
//! wait has a bound.
//!
//! Tests take their cluster's `shape` from one place, with `Setup::shaped`. `Setup::new` ignores it.
//!
//! The process faults (`tests/cluster/faults`) put each node into a network of its own, and on a drive that can lose its
//! power: `network` and `drive`.

pub mod address;
pub mod discards;
pub mod drive;
pub mod http;
pub mod keyring;
pub mod ledger;
pub mod network;
pub mod nodes;
pub mod probes;
pub mod process;
pub mod random;
pub mod shape;
#[cfg(test)]
mod shape_test;

pub use ledger::{Ledger, Received, receive};
pub use nodes::{Cluster, Setup};
pub use process::Process;
pub use shape::Shape;

/// What went wrong, for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem(pub String);

impl std::fmt::Display for Problem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Problem {}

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

/// `context: error`, to be used with `map_err`.
pub fn problem<E: std::fmt::Display>(context: impl std::fmt::Display) -> impl FnOnce(E) -> Problem {
    move |error| Problem(format!("{context}: {error}"))
}
