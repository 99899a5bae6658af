//! The server: joins a node, its gateway, its metrics and the service manager. `startup` is the place to begin.

pub mod disks;
pub mod gateways;
mod intake;
pub mod listeners;
pub mod metrics;
mod owners;
mod readiness;
mod refusals;
pub mod sizes;
pub mod startup;
