//! The results of `bench scaling --bandwidth`: as text, JSON, a plot and a page.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::trial::{BandwidthMeasurement, BandwidthTrial, CAMERAS_PER_NODE};
use crate::commands::scaling::case::{Destination, ScalingCase};
use crate::commands::scaling::results::{BUILDS, Point, Results};
use crate::report::chart::{Axis, Chart, ChartLine, LineStyle};
use crate::report::numbers::{round, shown};

pub struct BandwidthReport<'a> {
    pub trial: &'a BandwidthTrial,
    pub rounds: usize,
    /// In the order of their cases.
    pub points: Vec<Point<BandwidthMeasurement>>,
}

/// The medians of one build at one point.
struct Figures {
    rate: f64,
    growth: f64,
    allowed: f64,
    entered: Option<f64>,
    written: Option<f64>,
}

impl BandwidthMeasurement {
    fn rate(&self) -> f64 {
        self.images as f64 / self.seconds
    }

    fn times(&self, bytes: u64) -> Option<f64> {
        if bytes > 0 && self.accepted_bytes > 0 { Some(bytes as f64 / self.accepted_bytes as f64) } else { None }
    }
}

impl Results for BandwidthReport<'_> {
    fn title(&self) -> String {
        let BandwidthTrial { bits_per_second, cameras, load, copies, restarts, .. } = self.trial;
        format!(
            "bandwidth={}Mbit cameras={} in-flight={} size={} copies={copies} keys=on history=on rounds={}{}",
            *bits_per_second as f64 / 1e6,
            cameras.map_or(format!("{CAMERAS_PER_NODE}/node"), |count| count.to_string()),
            load.in_flight,
            load.image.len(),
            self.rounds,
            if *restarts { ", after a rolling restart" } else { "" },
        )
    }

    fn rows(&self) -> Vec<Vec<String>> {
        let mut rows = Vec::new();
        for point in &self.points {
            for (build, name) in BUILDS.into_iter().enumerate().take(point.builds.len()) {
                let Figures { rate, growth, allowed, entered, written } = self.figures(point, build);
                let mut row = point.row(name, []);
                let decimals = usize::from(allowed < 20.0);
                row.extend([shown(Some(rate), decimals), shown(Some(growth).filter(|it| it.is_finite()), 2)]);
                row.extend([shown(Some(allowed), decimals), shown(Some(100.0 * rate / allowed), 0)]);
                row.extend([shown(entered, 2), shown(written, 2)]);
                rows.push(row);
            }
        }
        rows
    }

    fn head(&self) -> Vec<&'static str> {
        vec!["images/s", "growth", "allowed/s", "% of that", "enters nodes", "is written"]
    }

    fn legend(&self) -> &'static [&'static str] {
        &[
            "images/s: delivered, or accepted by a pool without workers; growth: relative to the smallest cluster",
            "allowed/s: if each copy entered one node, and the network carried nothing else",
            "enters nodes, is written: bytes on the network and on the disks, for each accepted byte",
        ]
    }

    fn warnings(&self) -> Vec<String> {
        let changed = self.points.iter().filter(|point| point.builds.iter().flatten().any(|run| !run.has_same_leader));
        changed.map(|point| format!("{}: the leader changed during a run", point.case)).collect()
    }

    fn json(&self) -> Value {
        let points = Value::from_iter(self.points.iter().map(|point| self.point_json(point)));
        json!({ "bits_per_second": self.trial.bits_per_second, "restart": self.trial.restarts, "points": points })
    }

    /// One chart for each load, all on the same scale.
    fn charts(&self) -> Vec<Chart> {
        let rates = self.points.iter().flat_map(|point| point.builds.iter().flatten().map(BandwidthMeasurement::rate));
        let rate_max = rates.chain(self.points.iter().map(|point| self.trial.allowed(point.case))).fold(1.0, f64::max);
        let nodes = BTreeSet::from_iter(self.points.iter().map(|point| point.case.nodes).chain([0]));
        let loads = self.points.chunk_by(|one, next| one.case.load() == next.case.load());
        let charts = loads.map(|points| Chart {
            title: format!("{}: images {} a second", points[0].case.load(), verb_of(points[0].case)),
            x_title: "nodes",
            x: Axis(nodes.iter().map(|&nodes| (nodes as f64, nodes.to_string())).collect()),
            y: Axis::upto(rate_max),
            lines: self.lines(points),
        });
        charts.collect()
    }
}

impl BandwidthReport<'_> {
    fn figures(&self, point: &Point<BandwidthMeasurement>, build: usize) -> Figures {
        let rate_at = |point: &Point<BandwidthMeasurement>| point.median(build, |run| Some(run.rate())).unwrap_or(0.0);
        let is_alike =
            |other: &&Point<BandwidthMeasurement>| ScalingCase { nodes: point.case.nodes, ..other.case } == point.case;
        Figures {
            rate: rate_at(point),
            growth: rate_at(point) / rate_at(self.points.iter().find(is_alike).unwrap_or(point)),
            allowed: self.trial.allowed(point.case),
            entered: point.median(build, |run| run.times(run.entered_bytes)),
            written: point.median(build, |run| run.times(run.written_bytes)),
        }
    }

    fn point_json(&self, point: &Point<BandwidthMeasurement>) -> Value {
        let mut object = point.case_json();
        object["cameras"] = self.trial.cameras_of(point.case).into();
        object["allowed_per_second"] = round(self.trial.allowed(point.case)).into();
        for (build, runs) in point.builds.iter().enumerate() {
            let Figures { rate, growth, entered, written, .. } = self.figures(point, build);
            let runs = runs.iter().map(|run| {
                json!({
                    "images": run.images, "seconds": run.seconds, "accepted_bytes": run.accepted_bytes,
                    "entered_bytes": run.entered_bytes, "written_bytes": run.written_bytes,
                    "leader_changed": !run.has_same_leader,
                })
            });
            object[BUILDS[build]] = json!({
                "images_per_second": round(rate), "growth": growth, "times_entered": entered, "times_written": written,
                "runs": Value::from_iter(runs),
            });
        }
        object
    }

    fn lines(&self, points: &[Point<BandwidthMeasurement>]) -> Vec<ChartLine> {
        let label = format!("what {} Mbit/s a node allow", self.trial.bits_per_second as f64 / 1e6);
        let allowed = points.iter().map(|point| (point.case.nodes as f64, self.trial.allowed(point.case)));
        let mut lines =
            vec![ChartLine { style: LineStyle { label, color: 2, is_dashed: true }, points: allowed.collect() }];
        let all_cores = BTreeSet::from_iter(points.iter().map(|point| point.case.cores));
        for &cores in &all_cores {
            for (build, name) in ["measured", "other build"].into_iter().enumerate().take(points[0].builds.len()) {
                let label = if all_cores.len() > 1 { format!("{name}, cores={cores}") } else { name.to_owned() };
                let color = lines.len() - usize::from(lines.len() <= 2);
                let own = points.iter().filter(|point| point.case.cores == cores);
                let points = own.map(|point| (point.case.nodes as f64, self.figures(point, build).rate)).collect();
                lines.push(ChartLine { style: LineStyle { label, color, is_dashed: false }, points });
            }
        }
        lines
    }
}

fn verb_of(case: ScalingCase) -> &'static str {
    if case.to == Destination::Pool { "accepted" } else { "delivered" }
}
