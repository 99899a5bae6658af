//! The results of `bench commit`: as text, JSON, a page, and an interval log.

use cluster::Shape;
use proto::ids::NodeId;
use serde_json::{Value, json};

use crate::measure::load::CpuLoad;
use crate::report::chart::{Axis, ChartLine, LineStyle};
use crate::report::numbers::{PERCENTILES, at_us, measured_us, percentiles_json, print_table, round, shown};
use crate::report::{page, shape};
use crate::traffic::commits::generator::{CommitOutcome, CommitPlan};
use crate::traffic::commits::intervals;

/// Goals are thresholds that only the JSON output has. This one: with 1 request in flight, p50 may be this many times
/// the physical costs.
const GOAL_FACTOR: f64 = 2.0;
/// Goal: commits per second with `GOAL_RATE_IN_FLIGHT` requests in flight.
const GOAL_RATE: f64 = 20_000.0;
const GOAL_RATE_IN_FLIGHT: usize = 64;
/// Goal: p99 may be this many times p50.
const GOAL_P99_FACTOR: f64 = 3.0;
/// Goal: with 1 request in flight, p99.9 may be this many times that of the baseline.
const GOAL_TAIL_FACTOR: f64 = 2.0;

const HEAD: [&str; 12] =
    ["load", "", "commits", "commits/s", "p50", "p90", "p99", "p99.9", "max", "refused", "own CPU", "others"];

pub struct CommitReport {
    pub shape: Shape,
    pub size: usize,
    pub via: String,
    pub seconds: f64,
    pub has_started_nodes: bool,
    /// The physical costs, measured before and after the steps.
    pub costs: [CommitCosts; 2],
    pub steps: Vec<CommitStep>,
}

/// Single operations on the idle machine: p50 in microseconds.
#[derive(Clone, Copy)]
pub struct CommitCosts {
    /// A 4 KiB append and its fdatasync.
    pub flush: f64,
    /// A 4 KiB write that bypasses the page cache.
    pub direct: f64,
    pub round_trip: f64,
}

/// One load, first on the cluster and then on the baseline.
pub struct CommitStep {
    pub plan: CommitPlan,
    pub route: RequestPath,
    pub cluster: CommitMeasurement,
    pub baseline: CommitMeasurement,
}

/// The path that a step's requests took.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct RequestPath {
    /// The node that received the requests.
    pub node: NodeId,
    /// The leader when the step began.
    pub leader: NodeId,
    pub elections: u64,
}

pub struct CommitMeasurement {
    pub outcome: CommitOutcome,
    pub load: CpuLoad,
}

impl CommitStep {
    fn sides(&self) -> [(&'static str, &CommitMeasurement); 2] {
        [("cluster", &self.cluster), ("baseline", &self.baseline)]
    }
}

impl CommitMeasurement {
    fn us(&self, percentile: f64) -> f64 {
        at_us(&self.outcome.latencies.all, percentile)
    }

    fn json(&self, plan: CommitPlan) -> Value {
        let CommitOutcome { latencies, send_delays, per_second, refused, last_refusal, unsent } = &self.outcome;
        json!({
            "in_flight": plan.in_flight, "rate": plan.rate, "commits_per_second": round(*per_second),
            "refused": refused, "last_refusal": last_refusal, "unsent": unsent,
            "latency": percentiles_json(&latencies.all),
            "send_delay": plan.rate.map(|_| percentiles_json(send_delays)), "load": self.load.json(),
        })
    }
}

impl CommitReport {
    pub fn print(&self) {
        shape::print(self.shape);
        say!("{}; latencies in microseconds", self.title());
        print_table(&HEAD, self.rows());
        say!("{}", self.remarks().join("\n"));
    }

    pub fn json(&self) -> Value {
        let steps = self.steps.iter().map(|step| {
            let mut object = step.cluster.json(step.plan);
            object["baseline"] = step.baseline.json(step.plan);
            object["node"] = step.route.node.0.into();
            object["leader"] = step.route.leader.0.into();
            object["elections"] = step.route.elections.into();
            object
        });
        json!({
            "size": self.size, "via": self.via, "leader": self.steps.first().map(|step| step.route.leader.0), "seconds": self.seconds,
            "started_nodes": self.has_started_nodes,
            "baseline": {
                "fdatasync_p50_us": self.costs.map(|costs| round(costs.flush)),
                "direct_write_p50_us": self.costs.map(|costs| round(costs.direct)),
                "round_trip_p50_us": self.costs.map(|costs| round(costs.round_trip)),
            },
            "steps": Value::from_iter(steps), "bars": self.goals(),
        })
    }

    pub fn html(&self) -> String {
        let mut curves = Vec::new();
        let mut maxima = Vec::new();
        let mut seconds = 0;
        for (index, (plan, side, measured)) in self.runs().enumerate() {
            let style = LineStyle { label: format!("{plan}, {side}"), color: index / 2, is_dashed: index % 2 == 1 };
            let latencies = &measured.outcome.latencies;
            let intervals = (1u32..).zip(&latencies.intervals);
            let points = intervals.filter_map(|(second, interval)| Some((f64::from(second), interval.max_us?)));
            maxima.push(ChartLine { style: style.clone(), points: points.collect() });
            curves.push((style, &latencies.all));
            seconds = seconds.max(latencies.intervals.len());
        }
        let charts = [
            page::percentile_chart(curves.into_iter()),
            page::latency_chart("The slowest commit of each second", "second", Axis::upto(seconds as f64), maxima),
        ];
        let mut remarks = vec![format!("latencies in microseconds; shape: {}", self.shape)];
        remarks.extend(self.remarks());
        page::html(&self.title(), &charts, &HEAD, &self.rows(), &remarks)
    }

    pub fn interval_log(&self) -> String {
        let runs = self.runs().map(|(plan, side, measured)| {
            let rate = plan.rate.map(|rate| format!("-rate-{rate}")).unwrap_or_default();
            (format!("{side}-{}{rate}", plan.in_flight), &measured.outcome.latencies)
        });
        intervals::log(&Vec::from_iter(runs))
    }

    fn runs(&self) -> impl Iterator<Item = (CommitPlan, &'static str, &CommitMeasurement)> {
        self.steps.iter().flat_map(|step| step.sides().map(|(side, measured)| (step.plan, side, measured)))
    }

    /// The path of all steps, if they had the same one.
    fn common_route(&self) -> Option<RequestPath> {
        let first = self.steps.first()?.route;
        let is_common = first.elections == 0 && self.steps.iter().all(|step| step.route == first);
        is_common.then_some(first)
    }

    fn title(&self) -> String {
        let Some(RequestPath { node, leader, .. }) = self.common_route() else {
            return format!("commit of {} bytes; the way to the leader changed, see below", self.size);
        };
        format!("commit of {} bytes via {}, leader {leader}", self.size, if node == leader { "leader" } else { "any" })
    }

    fn rows(&self) -> Vec<Vec<String>> {
        let rows = self.runs().map(|(plan, side, CommitMeasurement { outcome, load })| {
            let latencies = &outcome.latencies.all;
            let mut row = vec![plan.to_string(), side.to_owned(), latencies.len().to_string()];
            row.push(shown(Some(outcome.per_second), 0));
            row.extend(PERCENTILES.map(|(_, percentile)| shown(measured_us(latencies, percentile), 0)));
            row.extend([outcome.refused.to_string(), format!("{}%", round(load.ours * 100.0)), load.others_percent()]);
            row
        });
        rows.collect()
    }

    fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        for (plan, side, CommitMeasurement { outcome, .. }) in self.runs().filter(|(plan, ..)| plan.rate.is_some()) {
            let [p50, p99] = [50.0, 99.0].map(|percentile| at_us(&outcome.send_delays, percentile));
            remarks.push(match outcome.unsent {
                0 => format!("{plan}, {side}: latencies include the wait until sent, p50 {p50:.0} and p99 {p99:.0} us"),
                unsent => format!("{plan}, {side}: OVERLOADED; the latencies omit {unsent} requests never sent"),
            });
        }
        if remarks.is_empty() {
            remarks.push("a closed loop sends nothing during a stall: measure the tail with --rate".to_owned());
        }
        if self.common_route().is_none() {
            remarks.extend(self.steps.iter().map(
                |CommitStep { plan, route: RequestPath { node, leader, elections }, .. }| {
                    let then = if *elections > 0 {
                        " until an election: these figures mix the time before and after it"
                    } else {
                        ""
                    };
                    format!("{plan}: sent to {node}, and {leader} led{then}")
                },
            ));
        }
        for CommitStep { plan, cluster, .. } in &self.steps {
            if let Some(text) = &cluster.outcome.last_refusal {
                remarks.push(format!("{plan}: latencies include the retries of REFUSED requests: {text}"));
            }
        }
        remarks.push("baseline: the same load, with only the transfers and durable writes of three nodes".to_owned());
        if !self.has_started_nodes {
            remarks.push("it ran on this machine, so it says nothing about other disks or the network".to_owned());
        }
        let [before, after] = self.costs;
        remarks.push(format!(
            "single operations before and after, p50: fdatasync {:.0} and {:.0} us, direct write {:.0} and {:.0} us, \
             loopback round trip {:.0} and {:.0} us",
            before.flush, after.flush, before.direct, after.direct, before.round_trip, after.round_trip
        ));
        if self.runs().any(|(.., measured)| measured.load.others > 0.2) {
            remarks.push("other processes used more than 20% of the CPUs: measure again on a quiet machine".to_owned());
        }
        remarks
    }

    /// Checks the goals, which apply only to closed-loop steps.
    fn goals(&self) -> Vec<Value> {
        let steps = || self.steps.iter().filter(|step| step.plan.rate.is_none());
        let mut goals = Vec::new();
        if let Some(step) = steps().find(|step| step.plan.in_flight == 1) {
            // A disturbance makes a cost larger, and that would make the goal easier.
            let [before, after] = self.costs;
            let flush = before.flush.min(after.flush);
            let trip = before.round_trip.min(after.round_trip);
            let base = format!("(flush {flush:.0} + 2 x round trip {trip:.0})");
            goals.push(latency_goal(step, 50.0, GOAL_FACTOR, &base, flush + 2.0 * trip));
        }
        if let Some(step) = steps().find(|step| step.plan.in_flight == GOAL_RATE_IN_FLIGHT) {
            let found = step.cluster.outcome.per_second;
            let text = format!("{}: {found:.0} commits/s >= {GOAL_RATE:.0}", step.plan);
            goals.push(json!({ "text": text, "limit": GOAL_RATE, "found": round(found), "met": found >= GOAL_RATE }));
        }
        for step in steps() {
            let p50 = step.cluster.us(50.0);
            goals.push(latency_goal(step, 99.0, GOAL_P99_FACTOR, &format!("p50 {p50:.0}"), p50));
            if step.plan.in_flight == 1 {
                let tail = step.baseline.us(99.9);
                let base = format!("that of bare durable writes {tail:.0}");
                goals.push(latency_goal(step, 99.9, GOAL_TAIL_FACTOR, &base, tail));
            }
        }
        goals
    }
}

fn latency_goal(step: &CommitStep, percentile: f64, factor: f64, base: &str, base_us: f64) -> Value {
    let found = step.cluster.us(percentile);
    let limit = factor * base_us;
    let text = format!("{}: p{percentile} {found:.0} us <= {factor} x {base} = {limit:.0} us", step.plan);
    json!({ "text": text, "limit": round(limit), "found": round(found), "met": found <= limit })
}
