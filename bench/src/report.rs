//! Prints progress and results: as text, JSON, charts and pages.

#[macro_use]
pub mod output;

pub mod chart;
pub mod comparison;
pub mod incidents;
pub mod numbers;
pub mod page;
pub mod progress;
pub mod shape;
pub mod spread;
