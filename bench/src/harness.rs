//! Starts the nodes under test, and gives them keys, names and a network.

pub mod endpoints;
pub mod keys;
pub mod names;
pub mod namespace;
pub mod programs;
pub mod subject;
pub mod testbed;
