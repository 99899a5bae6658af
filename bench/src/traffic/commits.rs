//! Commits small records at a rate or in a closed loop, and records their latencies.

pub mod generator;
pub mod probes;
