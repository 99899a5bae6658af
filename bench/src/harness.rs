//! Starts the nodes under test, and gives them keys, names and a network.

pub mod keys;
pub mod names;
pub mod namespace;
pub mod programs;
pub mod testbed;
