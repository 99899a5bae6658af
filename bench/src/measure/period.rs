//! The measured period of a load of `bench commit` or `bench images`: when it begins, and what is reported about it.

use std::thread;
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use super::load::{self, CpuLoad, CpuSnapshot};
use super::nodes::{self, NodeCosts};
use super::pace::Pace;
use super::timeline::{self, Series, SeriesRecord, Timeline};
use crate::failure::BenchError;
use crate::harness::subject::Subject;
use crate::report::numbers::round;
use crate::report::progress;

/// How much later than its start time a period may begin.
pub const LATE_MAX: Duration = Duration::from_millis(500);
/// How long before a start time the clients connect. A connection that idles for long may be closed.
const CONNECTING_TIME: Duration = Duration::from_secs(10);

pub struct PeriodPlan<'a> {
    pub pace: Pace,
    /// The first is the one that the load is judged by.
    pub series: &'a [Series],
    pub start_at: Option<SystemTime>,
}

/// How far a load has kept its pace.
#[derive(Clone, Copy, Default)]
pub struct PaceOutcome {
    /// The time for which it offered requests. At a low rate, the last answer comes before that is over.
    pub offered_for: Duration,
    /// Requests that were due, and never sent.
    pub unsent: u64,
}

pub struct Period {
    pub pace: Pace,
    pub began: SystemTime,
    /// In the order of the plan.
    pub series: Vec<SeriesRecord>,
    pub unsent: u64,
    /// Of this machine.
    pub load: CpuLoad,
    is_remote: bool,
    /// Of a running cluster.
    costs: Option<NodeCosts>,
}

/// Sleeps until it is time to connect for a period that begins at `start_at`, after this warm-up.
pub fn wait_to_connect(start_at: Option<SystemTime>, warm_up: Duration) {
    if let Some(start) = start_at {
        progress::stage("waiting for the time of --start-at");
        let ahead = start.duration_since(SystemTime::now()).unwrap_or_default();
        thread::sleep(ahead.saturating_sub(warm_up + CONNECTING_TIME));
    }
}

/// Waits for the start time, and measures `work`. Connections, the warm-up and a backlog come before this.
pub fn measure<T>(
    subject: &Subject,
    plan: &PeriodPlan<'_>,
    work: impl FnOnce(&Timeline) -> Result<(T, PaceOutcome), BenchError>,
) -> Result<(T, Period), BenchError> {
    let processes = load::own_and(&subject.node_processes());
    if let Some(start) = plan.start_at {
        progress::stage(plan.pace.to_string());
        wait_until(start)?;
    }
    let began = SystemTime::now();
    let before = CpuSnapshot::now(&processes);
    let record = || (timeline::record_during(plan.series, work), before.until(CpuSnapshot::now(&processes)));
    let (recorded, costs) =
        if subject.is_remote() { nodes::during(&subject.options, record) } else { (record(), None) };
    let ((worked, mut series), load) = recorded;
    let (outcome, PaceOutcome { offered_for, unsent }) = worked?;
    for record in &mut series {
        record.lasted = record.lasted.max(offered_for);
    }
    Ok((outcome, Period { pace: plan.pace, began, series, unsent, load, is_remote: subject.is_remote(), costs }))
}

fn wait_until(start: SystemTime) -> Result<(), BenchError> {
    thread::sleep(start.duration_since(SystemTime::now()).unwrap_or_default());
    match start.elapsed() {
        Ok(late) if late > LATE_MAX => Err(BenchError::Check(format!(
            "the load was ready {:.1} s after the time of --start-at: choose a later time",
            late.as_secs_f64()
        ))),
        _ => Ok(()),
    }
}

impl Period {
    /// The series that the load is judged by.
    pub fn main(&self) -> &SeriesRecord {
        &self.series[0]
    }

    pub fn of(&self, series: Series) -> Option<&SeriesRecord> {
        self.series.iter().find(|record| record.series == series)
    }

    /// The lines that follow a report's table.
    pub fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if self.unsent > 0 {
            let who = if self.main().series == Series::Baseline { ", baseline" } else { "" };
            let Period { pace, unsent, .. } = self;
            remarks.push(format!("{pace}{who}: OVERLOADED; the latencies omit {unsent} requests never sent"));
        }
        if self.is_remote {
            remarks.push(format!(
                "{}: on this load machine, bench used {}% of the CPUs, and other programs {}",
                self.pace,
                round(self.load.ours * 100.0),
                self.load.others_percent()
            ));
            let unknown = "the nodes' costs are unknown: they need two seconds or more, and a report from every node";
            let costs = self.costs.as_ref().map(|costs| costs.remarks(self.main().per_second()));
            remarks.extend(
                costs.unwrap_or_else(|| vec![unknown.to_owned()]).iter().map(|line| format!("{}: {line}", self.pace)),
            );
        }
        remarks
    }

    /// Adds the same to the object of a step.
    pub fn add_to_json(&self, step: &mut Value) {
        step["in_flight"] = json!(self.pace.in_flight);
        step["rate"] = match self.pace.rate {
            Some(rate) if rate.fract() == 0.0 => json!(rate as u64),
            other => json!(other),
        };
        step["unsent"] = json!(self.unsent);
        step["load"] = self.load.json();
        if let Some(costs) = &self.costs {
            costs.add_to_json(step, self.main().per_second());
        }
    }
}
