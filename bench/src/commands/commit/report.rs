//! The results of `bench commit`: as text, JSON, a page, and an interval log.

use cluster::Shape;
use proto::ids::NodeId;
use serde_json::{Value, json};

use crate::measure::interval_log;
use crate::measure::period::Period;
use crate::measure::search::RateSearch;
use crate::report::chart::{Axis, ChartLine, LineStyle};
use crate::report::numbers::{PERCENTILES, at_us, measured_us, name_of, percentiles_json, print_table, round, shown};
use crate::report::{page, shape};
use crate::traffic::commits::generator::CommitOutcome;
use crate::values::SizeRange;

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

const HEAD: [&str; 10] = ["load", "", "commits", "commits/s", "p50", "p90", "p99", "p99.9", "max", "refused"];
/// Further columns if the nodes ran on this machine.
const HEAD_OF_MACHINE: [&str; 2] = ["own CPU", "others"];

pub struct CommitReport {
    pub shape: Shape,
    pub size: SizeRange,
    pub via: String,
    pub seconds: f64,
    /// The physical costs before and after the steps, if the nodes ran on this machine.
    pub costs: Option<[CommitCosts; 2]>,
    pub steps: Vec<CommitStep>,
    pub search: Option<RateSearch>,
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

/// One load, first on the cluster and then on the baseline, if there is one.
pub struct CommitStep {
    pub route: RequestPath,
    pub cluster: CommitMeasurement,
    pub baseline: Option<CommitMeasurement>,
}

/// The path that a step's requests took.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct RequestPath {
    /// The node that received the requests.
    pub node: NodeId,
    /// The one that received them in the end: another, if that was lost.
    pub last_node: NodeId,
    /// The leader when the step began.
    pub leader: NodeId,
    pub elections: u64,
}

pub struct CommitMeasurement {
    pub outcome: CommitOutcome,
    pub period: Period,
}

impl AsRef<Period> for CommitStep {
    fn as_ref(&self) -> &Period {
        &self.cluster.period
    }
}

impl CommitMeasurement {
    fn us(&self, percentile: f64) -> f64 {
        at_us(&self.period.main().latencies, percentile)
    }

    /// The load, and whether the cluster or the baseline had it.
    fn label(&self) -> String {
        format!("{}, {}", self.period.pace, name_of(&self.period.main().series))
    }

    fn json(&self) -> Value {
        let CommitOutcome { send_delays, refused, last_refusal, .. } = &self.outcome;
        let record = self.period.main();
        let mut object = json!({
            "commits_per_second": round(record.per_second()), "refused": refused, "last_refusal": last_refusal,
            "latency": record.json(), "send_delay": self.period.pace.rate.map(|_| percentiles_json(send_delays)),
        });
        self.period.add_to_json(&mut object);
        object
    }
}

impl CommitReport {
    pub fn print(&self) {
        shape::print(self.shape);
        say!("{}; latencies in microseconds", self.title());
        print_table(&self.head(), self.rows());
        say!("{}", self.remarks().join("\n"));
    }

    pub fn json(&self) -> Value {
        let steps = self.steps.iter().map(|step| {
            let mut object = step.cluster.json();
            object["baseline"] = step.baseline.as_ref().map(CommitMeasurement::json).into();
            object["node"] = step.route.node.0.into();
            object["last_node"] = step.route.last_node.0.into();
            object["leader"] = step.route.leader.0.into();
            object["elections"] = step.route.elections.into();
            object
        });
        let baseline = self.costs.map(|costs| {
            json!({
                "fdatasync_p50_us": costs.map(|costs| round(costs.flush)),
                "direct_write_p50_us": costs.map(|costs| round(costs.direct)),
                "round_trip_p50_us": costs.map(|costs| round(costs.round_trip)),
            })
        });
        json!({
            "size": self.size.min, "size_max": self.size.max, "via": self.via, "seconds": self.seconds,
            "leader": self.steps.first().map(|step| step.route.leader.0), "started_nodes": self.costs.is_some(),
            "baseline": baseline, "steps": Value::from_iter(steps), "bars": self.goals(),
            "search": self.search.as_ref().map(RateSearch::json),
        })
    }

    pub fn html(&self) -> String {
        let mut curves = Vec::new();
        let mut maxima = Vec::new();
        let mut seconds = 0;
        for (color, step) in self.steps.iter().enumerate() {
            for (measured, is_dashed) in [&step.cluster].into_iter().chain(&step.baseline).zip([false, true]) {
                let style = LineStyle { label: measured.label(), color, is_dashed };
                let record = measured.period.main();
                let intervals = (1u32..).zip(&record.intervals);
                let points = intervals.filter_map(|(second, interval)| Some((f64::from(second), interval.max_us?)));
                maxima.push(ChartLine { style: style.clone(), points: points.collect() });
                curves.push((style, &record.latencies));
                seconds = seconds.max(record.intervals.len());
            }
        }
        let charts = [
            page::percentile_chart(curves.into_iter()),
            page::latency_chart("The slowest commit of each second", "second", Axis::upto(seconds as f64), maxima),
        ];
        let mut remarks = vec![format!("latencies in microseconds; shape: {}", self.shape)];
        remarks.extend(self.remarks());
        page::html(&self.title(), &charts, &self.head(), &self.rows(), &remarks)
    }

    pub fn interval_log(&self) -> String {
        interval_log::text(&Vec::from_iter(self.runs().map(|measured| &measured.period)), &[])
    }

    fn runs(&self) -> impl Iterator<Item = &CommitMeasurement> {
        self.steps.iter().flat_map(|step| [&step.cluster].into_iter().chain(&step.baseline))
    }

    /// The path of all steps, if they had the same one.
    fn common_route(&self) -> Option<RequestPath> {
        let first = self.steps.first()?.route;
        let is_common =
            first.elections == 0 && first.last_node == first.node && self.steps.iter().all(|step| step.route == first);
        is_common.then_some(first)
    }

    fn title(&self) -> String {
        let Some(RequestPath { node, leader, .. }) = self.common_route() else {
            return format!("commit of {} bytes; the way to the leader changed, see below", self.size);
        };
        format!("commit of {} bytes via {}, leader {leader}", self.size, if node == leader { "leader" } else { "any" })
    }

    fn head(&self) -> Vec<&'static str> {
        if self.costs.is_some() { [&HEAD[..], &HEAD_OF_MACHINE].concat() } else { HEAD.to_vec() }
    }

    fn rows(&self) -> Vec<Vec<String>> {
        let rows = self.runs().map(|CommitMeasurement { outcome, period }| {
            let record = period.main();
            let mut row = vec![period.pace.to_string(), name_of(&record.series), record.latencies.len().to_string()];
            row.push(shown(Some(record.per_second()), 0));
            row.extend(PERCENTILES.map(|(_, percentile)| shown(measured_us(&record.latencies, percentile), 0)));
            row.push(outcome.refused.to_string());
            if self.costs.is_some() {
                row.extend([format!("{}%", round(period.load.ours * 100.0)), period.load.others_percent()]);
            }
            row
        });
        rows.collect()
    }

    fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        for measured in self.runs() {
            remarks.extend(measured.period.remarks());
            if measured.period.pace.rate.is_some() && measured.period.unsent == 0 {
                let [p50, p99] = [50.0, 99.0].map(|percentile| at_us(&measured.outcome.send_delays, percentile));
                let label = measured.label();
                remarks
                    .push(format!("{label}: latencies include the wait until sent, p50 {p50:.0} and p99 {p99:.0} us"));
            }
        }
        if self.runs().all(|measured| measured.period.pace.rate.is_none()) {
            remarks.push("a closed loop sends nothing during a stall: measure the tail with --rate".to_owned());
        }
        for CommitStep { route, cluster, .. } in &self.steps {
            let pace = cluster.period.pace;
            if self.common_route().is_none() {
                let election = " until an election: these figures mix the time before and after it";
                let then = if route.elections > 0 { election } else { "" };
                remarks.push(format!("{pace}: sent to {}, and {} led{then}", route.node, route.leader));
            }
            if route.last_node != route.node {
                let RequestPath { node, last_node, .. } = route;
                remarks.push(format!("{pace}: {node} was lost, and {last_node} took over: latencies include the gap"));
            }
            if let Some(text) = &cluster.outcome.last_refusal {
                remarks.push(format!("{pace}: latencies include the retries of REFUSED requests: {text}"));
            }
        }
        remarks.extend(self.remarks_on_machine());
        remarks.extend(self.search.as_ref().map(RateSearch::text));
        remarks
    }

    fn remarks_on_machine(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        let Some([before, after]) = self.costs else { return remarks };
        if self.steps.iter().any(|step| step.baseline.is_some()) {
            remarks.push("baseline: the same load, with only the transfers and durable writes of three nodes".into());
        }
        remarks.push(format!(
            "single operations before and after, p50: fdatasync {:.0} and {:.0} us, direct write {:.0} and {:.0} us, \
             loopback round trip {:.0} and {:.0} us",
            before.flush, after.flush, before.direct, after.direct, before.round_trip, after.round_trip
        ));
        if self.runs().any(|measured| measured.period.load.others > 0.2) {
            remarks.push("other processes used more than 20% of the CPUs: measure again on a quiet machine".to_owned());
        }
        remarks
    }

    /// Checks the goals, which apply only to closed-loop steps.
    fn goals(&self) -> Vec<Value> {
        let steps = || self.steps.iter().filter(|step| step.cluster.period.pace.rate.is_none());
        let with = |in_flight| steps().find(|step| step.cluster.period.pace.in_flight == in_flight);
        let mut goals = Vec::new();
        if let (Some(step), Some([before, after])) = (with(1), self.costs) {
            // A disturbance makes a cost larger, and that would make the goal easier.
            let flush = before.flush.min(after.flush);
            let trip = before.round_trip.min(after.round_trip);
            let base = format!("(flush {flush:.0} + 2 x round trip {trip:.0})");
            goals.push(latency_goal(step, 50.0, GOAL_FACTOR, &base, flush + 2.0 * trip));
        }
        if let Some(step) = with(GOAL_RATE_IN_FLIGHT) {
            let found = step.cluster.period.main().per_second();
            let text = format!("{}: {found:.0} commits/s >= {GOAL_RATE:.0}", step.cluster.period.pace);
            goals.push(json!({ "text": text, "limit": GOAL_RATE, "found": round(found), "met": found >= GOAL_RATE }));
        }
        for step in steps() {
            let p50 = step.cluster.us(50.0);
            goals.push(latency_goal(step, 99.0, GOAL_P99_FACTOR, &format!("p50 {p50:.0}"), p50));
            if let (1, Some(baseline)) = (step.cluster.period.pace.in_flight, &step.baseline) {
                let tail = baseline.us(99.9);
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
    let pace = step.cluster.period.pace;
    let text = format!("{pace}: p{percentile} {found:.0} us <= {factor} x {base} = {limit:.0} us");
    json!({ "text": text, "limit": round(limit), "found": round(found), "met": found <= limit })
}
