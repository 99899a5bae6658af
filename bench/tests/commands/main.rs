//! Runs of the program `bench` that are as brief as possible. No speed is judged.

#![allow(clippy::unwrap_used)]

mod choices;
#[allow(dead_code)]
#[path = "../../src/failure.rs"]
mod failure;
mod in_use;
mod incidents;
#[allow(dead_code)]
#[path = "../../src/harness/keys.rs"]
mod keys;
mod loads;
mod machines;
mod reports;
mod runs;

const BENCH: &str = env!("CARGO_BIN_EXE_bench");
