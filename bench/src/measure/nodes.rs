//! What a period has cost the nodes of a running cluster, by their own counters, and what has limited it.

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use admin::status::load::{json_of_bottleneck, json_of_load};
use admin::status::survey::{Survey, collect_bounded};
use heliograph::Options;
use heliograph::health::{Bottleneck, rate_text, time_text};
use proto::ids::NodeId;
use proto::load::LoadCounters;
use serde_json::{Value, json};

use crate::report::numbers::round;

/// A node's counters may be this old, so they are first read this long after the period has begun.
const READING_AGE_MAX: Duration = Duration::from_millis(600);
/// Counters of a shorter time say too little.
const PERIOD_US_MIN: u64 = 1_000_000;

/// The load of all nodes that are up, in one period. It includes that of other users.
pub struct NodeCosts {
    loads: Vec<(NodeId, LoadCounters)>,
    leader: NodeId,
    bottleneck: Option<Bottleneck>,
}

/// Runs `work`. There are no costs if it is too short, or a node does not report them.
pub fn during<T>(options: &Options, work: impl FnOnce() -> T) -> (T, Option<NodeCosts>) {
    let (is_running, ended) = mpsc::channel::<()>();
    let (outcome, before) = thread::scope(|scope| {
        let reading = scope.spawn(move || {
            let has_lasted = ended.recv_timeout(READING_AGE_MAX) == Err(mpsc::RecvTimeoutError::Timeout);
            has_lasted.then(|| collect_bounded(options))
        });
        let outcome = work();
        drop(is_running);
        (outcome, reading.join().expect("a survey does not panic"))
    });
    (outcome, before.and_then(|before| NodeCosts::between(&before, &collect_bounded(options))))
}

impl NodeCosts {
    fn between(before: &Survey, after: &Survey) -> Option<NodeCosts> {
        let mut loads = Vec::new();
        for member in after.ring.members().iter().filter(|member| member.up) {
            let [earlier, later] = [before, after].map(|survey| survey.conditions.get(&member.node)?.load.as_ref());
            let load = later?.total.since(&earlier?.total);
            if load.elapsed_us < PERIOD_US_MIN {
                return None;
            }
            loads.push((member.node, load));
        }
        let leader = after.leader()?;
        let all = Vec::from_iter(loads.iter().map(|(node, load)| (*node, load)));
        // Commits fill cores and ports, too, although no image waits.
        let bottleneck = Bottleneck::find(&all, leader).or_else(|| Bottleneck::full_resource(&all, leader));
        Some(NodeCosts { loads, leader, bottleneck })
    }

    /// A line for each node, one for all, and the bottleneck. `own_rate` is that of this load machine.
    pub fn remarks(&self, own_rate: f64) -> Vec<String> {
        let mut remarks = Vec::from_iter(self.loads.iter().map(|(node, load)| self.line_of(*node, load)));
        if let Some(cpu_us) = self.cpu_us_each(own_rate) {
            remarks.push(format!("all nodes together took {cpu_us:.0} us of CPU time for each request"));
        }
        remarks.push(match &self.bottleneck {
            Some(bottleneck) => format!("{}; {}", bottleneck.reason(), bottleneck.remedy()),
            None => "nothing that the nodes measure was full".to_owned(),
        });
        remarks
    }

    /// Adds the same to the object of a step.
    pub fn add_to_json(&self, step: &mut Value, own_rate: f64) {
        let node = |(node, load): &(NodeId, LoadCounters)| json!({ "node": node.0, "load": json_of_load(load) });
        step["nodes"] = self.loads.iter().map(node).collect();
        step["nodes_cpu_us"] = json!(self.cpu_us_each(own_rate).map(round));
        step["bottleneck"] = json!(self.bottleneck.as_ref().map(json_of_bottleneck));
    }

    /// The nodes also count the images of other load machines.
    fn cpu_us_each(&self, own_rate: f64) -> Option<f64> {
        let sum = |count: fn(&LoadCounters) -> u64| {
            self.loads.iter().map(|(_, load)| load.per_second(count(load))).sum::<f64>()
        };
        let rate = own_rate.max(sum(|load| load.accepted_images));
        if rate > 0.0 { Some(sum(|load| load.cpu_us) / rate) } else { None }
    }

    fn line_of(&self, node: NodeId, load: &LoadCounters) -> String {
        let percent = |us| (load.share(us).min(1.0) * 100.0).round();
        let rate = |bytes| rate_text(load.per_second(bytes) as u64);
        let role = if node == self.leader { ", the leader" } else { "" };
        format!(
            "{node}{role}: {:.2} CPUs, busiest core {}%, core 0 {}%; drives {}, log writes of {}; network {} in, {} out",
            load.share(load.cpu_us),
            percent(load.cores.iter().map(|core| core.busy_us()).max().unwrap_or(0)),
            percent(load.cores.first().map_or(0, |core| core.busy_us())),
            rate(load.drives.iter().map(|drive| drive.write_bytes + drive.read_bytes).sum()),
            time_text(Duration::from_micros(load.log_flush_us / load.log_flushes.max(1))),
            rate(load.bytes_from_clients + load.bytes_from_nodes),
            rate(load.bytes_to_clients + load.bytes_to_nodes),
        )
    }
}
