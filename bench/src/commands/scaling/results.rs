//! The parts that both reports of `bench scaling` share, with and without `--bandwidth`.

use cluster::Shape;
use serde_json::{Value, json};

use super::case::ScalingCase;
use crate::report::chart::Chart;
use crate::report::numbers::{median, name_of};
use crate::report::shape;

/// The programs of `--helio` and `--beside`.
pub const BUILDS: [&str; 2] = ["this", "other"];

/// The runs of one combination.
pub struct Point<Run> {
    pub case: ScalingCase,
    /// The runs of each build.
    pub builds: Vec<Vec<Run>>,
}

impl<Run> Point<Run> {
    /// The median over those runs of one build that have this figure.
    pub fn median(&self, build: usize, of: impl Fn(&Run) -> Option<f64>) -> Option<f64> {
        let values = Vec::from_iter(self.builds.get(build)?.iter().filter_map(of));
        if values.is_empty() { None } else { Some(median(values)) }
    }

    /// A row of the table, which begins with the case and the build.
    pub fn row(&self, build: &str, figures: impl IntoIterator<Item = String>) -> Vec<String> {
        let case = [self.case.load(), self.case.nodes.to_string(), self.case.cores.to_string(), build.to_owned()];
        case.into_iter().chain(figures).collect()
    }

    pub fn case_json(&self) -> Value {
        let ScalingCase { to, from, nodes, cores } = self.case;
        let shape = shape::json(Shape { nodes, cores, has_keys: true, has_history: true, drives: 1 });
        json!({ "to": name_of(&to), "from": name_of(&from), "shape": shape })
    }
}

/// What differs between the two kinds of report.
pub trait Results {
    fn title(&self) -> String;
    /// The table's headings, without the columns of the case and the build.
    fn head(&self) -> Vec<&'static str>;
    fn rows(&self) -> Vec<Vec<String>>;
    /// How to read the table.
    fn legend(&self) -> &'static [&'static str];
    /// What disturbed some runs.
    fn warnings(&self) -> Vec<String>;
    /// The JSON result, without the arguments that both reports share.
    fn json(&self) -> Value;
    fn charts(&self) -> Vec<Chart>;
}
