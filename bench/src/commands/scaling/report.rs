//! The results of `bench scaling`: as text, JSON, a plot and a page.

use std::collections::BTreeSet;
use std::path::PathBuf;

use cluster::Shape;
use serde_json::{Value, json};

use super::case::{Case, name_of};
use super::costs::Costs;
use super::results::{self, BUILDS, Results};
use super::trial::Trial;
use crate::report::chart::{Axis, Chart, Line, Style};
use crate::report::numbers::{median, round, shown, table};
use crate::report::{page, shape};

type Point = results::Point<Costs>;

const FIGURES: [Figure; 6] = [
    Figure { title: "busiest data core", key: "data_core_us", of: Costs::data_core_us },
    Figure { title: "leader's core 0", key: "leader_core_0_us", of: Costs::leader_us },
    Figure { title: "HTTP thread", key: "http_thread_us", of: Costs::http_thread_us },
    Figure { title: "all threads", key: "all_threads_us", of: Costs::all_threads_us },
    Figure { title: "bound/s", key: "bound_per_second", of: Costs::bound },
    Figure { title: "accepted/s", key: "images_per_second", of: |run| Some(run.images as f64 / run.seconds) },
];

/// A column of the table, and a field in JSON.
struct Figure {
    title: &'static str,
    key: &'static str,
    of: fn(&Costs) -> Option<f64>,
}

pub struct Report {
    pub trial: Trial,
    pub programs: Vec<PathBuf>,
    pub rounds: usize,
    /// In the order of their cases.
    pub points: Vec<Point>,
}

impl Point {
    fn median(&self, build: usize, of: fn(&Costs) -> Option<f64>) -> Option<f64> {
        let mut values = Vec::from_iter(self.builds.get(build)?.iter().filter_map(of));
        (!values.is_empty()).then(|| median(&mut values))
    }

    /// Of the other build's figure.
    fn percent(&self, figure: &Figure) -> Option<f64> {
        Some(100.0 * self.median(0, figure.of)? / self.median(1, figure.of)?)
    }

    fn row(&self, build: &str, cell: impl Fn(&Figure) -> String) -> Vec<String> {
        let case = [self.case.load(), self.case.nodes.to_string(), self.case.cores.to_string(), build.to_owned()];
        case.into_iter().chain(FIGURES.iter().map(cell)).collect()
    }

    fn json(&self) -> Value {
        let Case { to, from, nodes, cores } = self.case;
        let shape = shape::json(Shape { nodes, cores, has_keys: true, has_history: true, drives: 1 });
        let mut point = json!({ "to": name_of(&to), "from": name_of(&from), "shape": shape });
        for (build, runs) in self.builds.iter().enumerate() {
            point[BUILDS[build]] = figures_json(|figure| self.median(build, figure.of));
            point[BUILDS[build]]["runs"] = runs.iter().map(run_json).collect();
        }
        if self.builds.len() > 1 {
            point["percent_of_other"] = figures_json(|figure| self.percent(figure));
        }
        point
    }
}

impl Results for Report {
    fn print(&self) {
        say!("{}", self.title());
        say!("{}", table(&head(), &self.rows()));
        say!("{}", self.remarks().join("\n"));
    }

    fn json(&self) -> Value {
        let Trial { cameras, copies, .. } = &self.trial;
        let programs = BUILDS.into_iter().zip(self.programs.iter().map(|path| path.display().to_string()));
        json!({
            "cameras": cameras.count, "in_flight": cameras.load.in_flight, "image_bytes": cameras.load.image.len(),
            "copies": copies, "seconds": cameras.load.duration.as_secs_f64(), "rounds": self.rounds,
            "programs": Value::from_iter(programs), "points": Value::from_iter(self.points.iter().map(Point::json)),
        })
    }

    fn html(&self) -> String {
        page::html(&self.title(), &self.charts(), &head(), &self.rows(), &self.remarks())
    }

    /// One for each load, all on the same scale, with a line for each number of nodes and each build.
    fn charts(&self) -> Vec<Chart> {
        let bounds = self.points.iter().flat_map(|point| [0, 1].map(|build| point.median(build, Costs::bound)));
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

impl Report {
    fn lines(&self, points: &[Point]) -> Vec<Line> {
        let mut lines = Vec::new();
        for (color, points) in points.chunk_by(|one, next| one.case.nodes == next.case.nodes).enumerate() {
            let nodes = points[0].case.nodes;
            let noun = if nodes == 1 { "node" } else { "nodes" };
            for (build, suffix) in ["", ", other build"].into_iter().enumerate().take(self.programs.len()) {
                let style = Style { label: format!("{nodes} {noun}{suffix}"), color, is_dashed: build > 0 };
                let position = |point: &Point| Some((f64::from(point.case.cores), point.median(build, Costs::bound)?));
                lines.push(Line { style, points: points.iter().filter_map(position).collect() });
            }
        }
        lines
    }

    fn title(&self) -> String {
        let Trial { cameras, copies, .. } = &self.trial;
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
            for (build, name) in BUILDS.into_iter().enumerate().take(self.programs.len()) {
                rows.push(point.row(name, |figure| shown(point.median(build, figure.of), 0)));
            }
            if self.programs.len() > 1 {
                rows.push(point.row("% of other", |figure| shown(point.percent(figure), 0)));
            }
        }
        rows
    }

    fn remarks(&self) -> Vec<String> {
        let mut remarks = vec![
            "cores and threads: microseconds of CPU time for each image; accepted/s: the rate on this machine".into(),
            "the bound is not a measured rate: it needs a CPU for each thread, and no limit by disks or network".into(),
        ];
        let programs = BUILDS.into_iter().zip(&self.programs);
        remarks.extend(programs.map(|(build, program)| format!("{build} build: {}", program.display())));
        for Point { case, builds } in &self.points {
            if builds.iter().flatten().any(|run| run.seconds < self.trial.cameras.load.duration.as_secs_f64()) {
                remarks.push(format!("{case}: a run ended early, at half of the free disk space"));
            }
            if builds.iter().flatten().any(|run| run.leader.is_none()) {
                remarks.push(format!("{case}: the leader changed during a run, so the bound may be too high"));
            }
        }
        remarks
    }
}

fn head() -> Vec<&'static str> {
    ["load", "nodes", "cores", "build"].into_iter().chain(FIGURES.map(|figure| figure.title)).collect()
}

fn figures_json(value: impl Fn(&Figure) -> Option<f64>) -> Value {
    FIGURES.iter().map(|figure| (figure.key, value(figure).map(round))).collect()
}

fn run_json(run: &Costs) -> Value {
    let mut object = figures_json(|figure| (figure.of)(run));
    object["images"] = json!(run.images);
    object["seconds"] = json!(run.seconds);
    object["leader"] = json!(run.leader.map(|leader| leader.json()));
    object["node_threads"] = run.threads.json(run.images as f64);
    object
}
