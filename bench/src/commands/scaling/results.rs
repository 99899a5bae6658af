//! What both kinds of report are made of.

use serde_json::Value;

use super::case::Case;
use crate::report::chart::Chart;

/// The programs of `--helio` and `--beside`.
pub const BUILDS: [&str; 2] = ["this", "other"];

/// The runs of one combination.
pub struct Point<Run> {
    pub case: Case,
    /// Of each program.
    pub builds: Vec<Vec<Run>>,
}

/// All forms of a report.
pub trait Results {
    fn print(&self);
    fn json(&self) -> Value;
    fn html(&self) -> String;
    fn charts(&self) -> Vec<Chart>;
}
