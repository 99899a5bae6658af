//! The results of `bench scaling`: as text, JSON, a plot and a page.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::costs::ThreadCosts;
use super::results::{self, BUILDS, Results};
use super::trial::ScalingTrial;
use crate::report::chart::{Axis, Chart, ChartLine, LineStyle};
use crate::report::numbers::{round, shown};

type CostPoint = results::Point<ThreadCosts>;

const FIGURES: [Figure; 6] = [
    Figure { title: "busiest data core", key: "data_core_us", value: ThreadCosts::data_core_us },
    Figure { title: "leader's core 0", key: "leader_core_0_us", value: ThreadCosts::leader_us },
    Figure { title: "HTTP thread", key: "http_thread_us", value: ThreadCosts::http_thread_us },
    Figure { title: "all threads", key: "all_threads_us", value: ThreadCosts::all_threads_us },
    Figure { title: "bound/s", key: "bound_per_second", value: ThreadCosts::bound },
    Figure { title: "accepted/s", key: "images_per_second", value: |run| Some(run.images as f64 / run.seconds) },
];

/// A column of the table, and a field in JSON.
struct Figure {
    title: &'static str,
    key: &'static str,
    value: fn(&ThreadCosts) -> Option<f64>,
}

pub struct ScalingReport {
    pub trial: ScalingTrial,

    pub rounds: usize,
    /// In the order of their cases.
    pub points: Vec<CostPoint>,
}

impl CostPoint {
    /// This build's figure as a percentage of the other build's.
    fn percent(&self, figure: &Figure) -> Option<f64> {
        Some(100.0 * self.median(0, figure.value)? / self.median(1, figure.value)?)
    }

    fn json(&self) -> Value {
        let mut point = self.case_json();
        for (build, runs) in self.builds.iter().enumerate() {
            point[BUILDS[build]] = figures_json(|figure| self.median(build, figure.value));
            point[BUILDS[build]]["runs"] = runs.iter().map(run_json).collect();
        }
        if self.builds.len() > 1 {
            point["percent_of_other"] = figures_json(|figure| self.percent(figure));
        }
        point
    }
}

impl Results for ScalingReport {
    fn title(&self) -> String {
        let ScalingTrial { cameras, copies, .. } = &self.trial;
        format!(
            "cameras={} in-flight={} size={} copies={copies} keys=on history=on rounds={}",
            cameras.count,
            cameras.load.in_flight,
            cameras.load.image.len(),
            self.rounds
        )
    }

    fn rows(&self) -> Vec<Vec<String>> {
        let mut rows = Vec::new();
        for point in &self.points {
            for (build, name) in BUILDS.into_iter().enumerate().take(self.points[0].builds.len()) {
                rows.push(point.row(name, FIGURES.map(|figure| shown(point.median(build, figure.value), 0))));
            }
            if self.points[0].builds.len() > 1 {
                rows.push(point.row("% of other", FIGURES.map(|figure| shown(point.percent(&figure), 0))));
            }
        }
        rows
    }

    fn head(&self) -> Vec<&'static str> {
        FIGURES.map(|figure| figure.title).to_vec()
    }

    fn legend(&self) -> &'static [&'static str] {
        &[
            "cores and threads: microseconds of CPU time for each image; accepted/s: the rate on this machine",
            "the bound is not a measured rate: it needs a CPU for each thread, and no limit by disks or network",
        ]
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for CostPoint { case, builds } in &self.points {
            if builds.iter().flatten().any(|run| run.seconds < self.trial.cameras.load.duration.as_secs_f64()) {
                warnings.push(format!("{case}: a run ended early, at half of the free disk space"));
            }
            if builds.iter().flatten().any(|run| run.leader.is_none()) {
                warnings.push(format!("{case}: the leader changed during a run, so the bound may be too high"));
            }
        }
        warnings
    }

    fn json(&self) -> Value {
        json!({ "cameras": self.trial.cameras.count, "points": Value::from_iter(self.points.iter().map(CostPoint::json)) })
    }

    /// One chart for each load, all on the same scale, with a line for each number of nodes and each build.
    fn charts(&self) -> Vec<Chart> {
        let bounds = self.points.iter().flat_map(|point| [0, 1].map(|build| point.median(build, ThreadCosts::bound)));
        let bound_max = bounds.flatten().fold(1.0, f64::max);
        let cores = BTreeSet::from_iter(self.points.iter().map(|point| point.case.cores));
        let loads = self.points.chunk_by(|one, next| one.case.load() == next.case.load());
        let charts = loads.map(|points| Chart {
            title: format!("{}: upper bound of images a second", points[0].case.load()),
            x_title: "cores of each node",
            x: Axis(cores.iter().map(|&cores| (f64::from(cores), cores.to_string())).collect()),
            y: Axis::upto(bound_max),
            lines: self.lines(points),
        });
        charts.collect()
    }
}

impl ScalingReport {
    fn lines(&self, points: &[CostPoint]) -> Vec<ChartLine> {
        let mut lines = Vec::new();
        for (color, points) in points.chunk_by(|one, next| one.case.nodes == next.case.nodes).enumerate() {
            let nodes = points[0].case.nodes;
            let noun = if nodes == 1 { "node" } else { "nodes" };
            for (build, suffix) in ["", ", other build"].into_iter().enumerate().take(self.points[0].builds.len()) {
                let style = LineStyle { label: format!("{nodes} {noun}{suffix}"), color, is_dashed: build > 0 };
                let position =
                    |point: &CostPoint| Some((f64::from(point.case.cores), point.median(build, ThreadCosts::bound)?));
                lines.push(ChartLine { style, points: points.iter().filter_map(position).collect() });
            }
        }
        lines
    }
}

fn figures_json(value: impl Fn(&Figure) -> Option<f64>) -> Value {
    FIGURES.iter().map(|figure| (figure.key, value(figure).map(round))).collect()
}

fn run_json(run: &ThreadCosts) -> Value {
    let mut object = figures_json(|figure| (figure.value)(run));
    object["images"] = json!(run.images);
    object["seconds"] = json!(run.seconds);
    object["leader"] = json!(run.leader.map(|leader| leader.json()));
    object["node_threads"] = run.threads.json(run.images as f64);
    object
}
