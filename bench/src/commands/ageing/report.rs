//! The results of `bench ageing`: as text, JSON and a plot.

use serde_json::{Value, json};

use crate::report::chart::{Axis, Chart, ChartLine, LineStyle};
use crate::report::numbers::{print_table, round, shown};

/// Titles and keys of `Turnover::figures`.
const FIGURES: [(&str, &str); 6] = [
    ("MB/s", "mb_per_second"),
    ("p99, ms", "p99_ms"),
    ("written, % of the copies", "written_percent"),
    ("memory, MB", "memory_mb"),
    ("usable room, MB", "room_mb"),
    ("stored, %", "stored_percent"),
];

/// One turnover of the store: the period in which as many bytes are sent as it retains.
pub struct Turnover {
    /// `None` for what could not be measured.
    pub figures: [Option<f64>; 6],
    pub fault: &'static str,
}

pub fn print(turnovers: &[Turnover]) {
    let head = Vec::from_iter(["turnover"].into_iter().chain(FIGURES.map(|(title, _)| title)).chain(["fault"]));
    let rows = (1..).zip(turnovers).map(|(number, Turnover { figures, fault }): (u32, _)| {
        let figures = figures.map(|figure| shown(figure, 0));
        [number.to_string()].into_iter().chain(figures).chain([(*fault).to_owned()]).collect()
    });
    print_table(&head, rows);
}

pub fn json(turnovers: &[Turnover]) -> Value {
    let object = |Turnover { figures, fault }: &Turnover| {
        let fields = FIGURES.iter().zip(figures).map(|((_, key), figure)| (*key, json!(figure.map(round))));
        Value::from_iter(fields.chain([("fault", json!(fault))]))
    };
    turnovers.iter().map(object).collect()
}

pub fn charts(turnovers: &[Turnover]) -> Vec<Chart> {
    let ticks = (0..=turnovers.len()).step_by(turnovers.len().div_ceil(10)).chain([turnovers.len()]);
    let chart = |(at, (title, _)): (usize, (&str, &str))| {
        let points = Vec::from_iter(
            (1..).zip(turnovers).filter_map(|(x, turnover)| Some((f64::from(x), turnover.figures[at]?))),
        );
        Some(Chart {
            title: title.to_owned(),
            x_title: "turnover",
            x: Axis(ticks.clone().map(|tick| (tick as f64, tick.to_string())).collect()),
            y: Axis::upto(points.iter().map(|(_, y)| y.max(1.0)).reduce(f64::max)?),
            lines: vec![ChartLine { style: LineStyle { label: title.to_owned(), color: 0, is_dashed: false }, points }],
        })
    };
    FIGURES.into_iter().enumerate().filter_map(chart).collect()
}
