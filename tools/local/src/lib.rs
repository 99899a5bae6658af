//! Nodes as processes on this machine, and the check that every image arrives exactly once, intact and in order.
//!
//! `helio demo` runs a `LocalCluster`. The tests' fixture can do more, and is made of the same parts.

pub mod address;
pub mod ledger;
mod nodes;
mod problem;
pub mod process;
pub mod readiness;
pub mod wait;

pub use ledger::{ArrivedImage, Ledger, receive};
pub use nodes::{LocalCluster, LocalSetup};
pub use problem::{Problem, ensure, problem};
pub use process::NodeProcess;
