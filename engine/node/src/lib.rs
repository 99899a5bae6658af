//! A Heliograph node: joins `logic` (decisions), `disk` (files) and `transport` (sockets), and decides nothing itself.
//!
//! One executor per core; each runs a shard loop that turns inputs into steps of `logic::shard::Shard` and carries out
//! the effects. `run` blocks until the node is stopped or fails.
//!
//! Each part uses only those below it:
//!
//! ```text
//! run        starts the cores, runs the loop of each, and ends them
//! setup      checks a start, and finds the cluster that a node joins
//! recovery   reads a data directory, also for `helio log`
//! peers      connections of other nodes, and the route of a message
//! selftest   measures drives, cores and paths for an administrator
//! clients    connections of clients
//! relays     sends images to other clusters
//! storage    carries out disk operations
//! cpus       which CPUs the threads run on
//! core       what the tasks of one core share
//! ```

#![deny(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "they panic where nothing can be written, and end the node"
)]

mod clients;
pub mod config;
mod core;
pub mod cpus;
mod error;
pub mod keys;
mod limits;
mod peers;
mod recovery;
mod relays;
mod run;
mod selftest;
mod setup;
mod stop;
mod storage;

pub use transport::{CoreIntake, IntakeShare, listen_for_senders};

pub use clients::handover::Handover;
pub use config::{ConfigError, FlushChoice, MemberConfig, NodeConfig};
pub use error::{Advice, NodeError, NodeErrorKind};
pub use recovery::forecast::{DirForecast, forecast};
pub use recovery::repair;
pub use run::{Listeners, run, run_with, run_with_handover};
pub use setup::first_start::is_new;
pub use setup::preflight::{check_core_change, check_machine as machine_obstacles, preflight};
pub use setup::volumes::{MountState, mount_states, unmounted_volume};
pub use stop::StopHandle;
