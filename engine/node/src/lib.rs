//! A Heliograph node: joins `logic` (decisions), `disk` (files) and `link` (sockets) and decides nothing itself.
//!
//! One executor per core; each runs a shard loop that turns inputs into steps of `logic::shard::Shard` and carries out the
//! effects. `run` blocks until the node is stopped or fails.

#![deny(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "they panic where nothing can be written, and end the node"
)]

mod advertise;
mod asking;
mod beginning;
mod buffers;
mod clients;
mod clock;
pub mod config;
mod core;
mod disk_ops;
mod effects;
mod ending;
pub mod error;
pub mod forecast;
mod guests;
mod hanging;
mod inputs;
mod join;
pub mod keys;
pub mod limits;
mod links;
mod members;
mod mesh;
mod outboxes;
mod passing;
mod pools;
mod queue;
mod rejoin;
mod relaying;
mod relays;
pub mod repair;
mod route;
pub mod run;
mod shard_loop;
mod shares;
mod slow_chunks;
mod snapshots;
mod start;
pub mod stop;
mod uploads;
mod voucher;
mod waiting;

pub use beginning::is_new;
pub use config::{ConfigError, FlushChoice, MemberConfig, NodeConfig};
pub use error::{ErrorKind, NodeError};
pub use forecast::{Forecast, forecast};
pub use guests::Guests;
pub use run::{Listeners, run, run_beside, run_with};
pub use stop::StopHandle;
