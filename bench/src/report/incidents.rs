//! Elections, refusals and failed nodes during a run. Every result reports them, since they change what its figures
//! mean.
//!
//! The nodes count terms and refusals themselves. They are asked between the stages of a run, so no measurement pays
//! for that.

// With `--nodes`, the refusals include those of other clients. In JSON, a run that fails without a result has `error`
// beside `incidents`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use cluster::Cluster;
use cluster::nodes::ClusterEvent;
use heliograph::{ClientError, Options, Routing};
use proto::client::NodeStatus;
use proto::ids::{NodeId, Term};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(5);
const ON_PURPOSE: &str = "this benchmark stops or slows nodes on purpose";

static RUN: Mutex<IncidentLog> =
    Mutex::new(IncidentLog { clusters: BTreeMap::new(), incidents: Vec::new(), stage: None, plans_faults: false });

struct IncidentLog {
    /// The clusters by their folders. A cluster that this program did not start has none.
    clusters: BTreeMap<Option<PathBuf>, WatchedCluster>,
    incidents: Vec<Incident>,
    stage: Option<String>,
    plans_faults: bool,
}

struct WatchedCluster {
    options: Options,
    /// The last answer at each address, while it answers.
    statuses: BTreeMap<String, NodeStatus>,
    leadership: (Term, NodeId),
    is_disturbed: bool,
}

struct Incident {
    kind: IncidentKind,
    count: u64,
    reason: String,
    stage: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum IncidentKind {
    Elections,
    Refusals,
    Failures,
}

/// The observer of each cluster that this program starts.
pub fn observe(cluster: &Cluster, moment: ClusterEvent) {
    let mut run = run();
    let key = Some(cluster.folder().to_owned());
    match (moment, run.clusters.get_mut(&key)) {
        (ClusterEvent::Ready, Some(watched)) => watched.options.nodes = cluster.client_addresses(),
        (ClusterEvent::Ready, None) => {
            drop(run.clusters.insert(key, WatchedCluster::new(cluster.options(Routing::Any, TIMEOUT))))
        }
        (ClusterEvent::Disturbed, Some(watched)) => watched.is_disturbed = true,
        (ClusterEvent::Ending, Some(_)) => {
            run.look();
            run.clusters.remove(&key);
        }
        (ClusterEvent::Disturbed | ClusterEvent::Ending, None) => {}
    }
}

/// Watches the cluster of `--nodes`, at those of its members that answer. Returns options that name them. The others
/// count as failures, since the result is then not that of a whole cluster.
pub fn watch_running(options: &Options) -> Options {
    let given = WatchedCluster::new(options.clone());
    let members = Vec::from_iter(given.statuses.values().take(1).flat_map(|status| status.ring.members()));
    let mut watched = WatchedCluster::new(Options {
        nodes: members.iter().map(|member| member.client_address.clone()).collect(),
        ..options.clone()
    });
    watched.options.nodes = watched.statuses.keys().cloned().collect();
    let mut run = run();
    for member in members {
        // Behind a load balancer, no member may answer at its own address.
        let is_silent = !watched.statuses.is_empty() && !watched.statuses.contains_key(&member.client_address);
        if !member.up || is_silent {
            let state = if member.up { "did not answer" } else { "was down" };
            let reason = format!("{} {state} before the run began; `helio status` says why", member.node);
            run.incidents.push(Incident { kind: IncidentKind::Failures, count: 1, reason, stage: None });
        }
    }
    let watched = if watched.statuses.is_empty() { given } else { watched };
    run.clusters.entry(None).or_insert(watched).options.clone()
}

/// Declares that this benchmark pauses or slows its nodes on purpose.
pub fn plan_faults() {
    run().plans_faults = true;
}

/// Begins a stage. Incidents up to now belong to the previous one.
pub fn on_stage(stage: &str) {
    let mut run = run();
    run.look();
    run.stage = Some(stage.to_owned());
}

/// Adds refusals that no node counts.
pub fn on_refusals(count: u64, reason: &str) {
    run().add(IncidentKind::Refusals, count, reason.to_owned());
}

/// One line of text for each incident.
pub fn lines() -> Vec<String> {
    let mut run = run();
    run.look();
    let line = |Incident { kind, count, reason, stage }: &Incident| {
        let stage = stage.as_ref().map(|stage| format!(" in \"{stage}\"")).unwrap_or_default();
        format!("{}: {count}{stage}: {reason}", kind.name().to_uppercase())
    };
    run.incidents.iter().map(line).collect()
}

pub fn json() -> Value {
    let mut run = run();
    run.look();
    let list = |kind: IncidentKind| {
        let own = run.incidents.iter().filter(|incident| incident.kind == kind);
        (
            kind.name(),
            Value::from_iter(own.map(|own| json!({ "count": own.count, "reason": own.reason, "stage": own.stage }))),
        )
    };
    Value::from_iter([IncidentKind::Elections, IncidentKind::Refusals, IncidentKind::Failures].map(list))
}

/// The status of the node that knows the newest leader. A leader that was paused does not know its successor at once.
pub fn newest_status(options: &Options) -> Option<NodeStatus> {
    ask_all(options).into_iter().flatten().filter(|status| status.leader.0 != 0).max_by_key(|status| status.term)
}

impl IncidentLog {
    fn look(&mut self) {
        let plans_faults = self.plans_faults;
        for (kind, count, reason) in
            Vec::from_iter(self.clusters.values_mut().flat_map(|watched| watched.look(plans_faults)))
        {
            self.add(kind, count, reason);
        }
    }

    fn add(&mut self, kind: IncidentKind, count: u64, reason: String) {
        // Planned incidents occur in every stage.
        let stage = if reason == ON_PURPOSE { None } else { self.stage.clone() };
        match self
            .incidents
            .iter_mut()
            .find(|known| known.kind == kind && known.reason == reason && known.stage == stage)
        {
            Some(known) => known.count += count,
            None => self.incidents.push(Incident { kind, count, reason, stage }),
        }
    }
}

impl WatchedCluster {
    fn new(options: Options) -> WatchedCluster {
        let mut watched = WatchedCluster {
            options,
            statuses: BTreeMap::new(),
            leadership: (Term(0), NodeId(0)),
            is_disturbed: false,
        };
        watched.look(false);
        watched
    }

    /// Returns the incidents since the last poll.
    fn look(&mut self, plans_faults: bool) -> Vec<(IncidentKind, u64, String)> {
        let is_planned = plans_faults || self.is_disturbed;
        let mut found = Vec::new();
        let mut failed = BTreeMap::new();
        for (address, answer) in self.options.nodes.iter().zip(ask_all(&self.options)) {
            let before = self.statuses.remove(address);
            match (&answer, &before) {
                (Err(error), Some(before)) => drop(failed.insert(before.node, format!("does not answer: {error}"))),
                // A load balancer may lead to another node each time.
                (Ok(now), Some(before)) if now.node == before.node => {
                    let has_restarted = work_of(now) < work_of(before);
                    if has_restarted {
                        failed.insert(now.node, "has restarted".to_owned());
                    }
                    for &(refusal, count) in &now.counts.refused {
                        let earlier =
                            before.counts.refused.iter().find(|(other, _)| *other == refusal && !has_restarted);
                        let count = count.saturating_sub(earlier.map_or(0, |(_, count)| *count));
                        found.push((IncidentKind::Refusals, count, format!("images were refused with {refusal:?}")));
                    }
                }
                _ => {}
            }
            self.statuses.extend(answer.map(|status| (address.clone(), status)));
        }
        let (term, former) = self.leadership;
        if let Some(now) =
            self.statuses.values().filter(|now| now.leader.0 != 0 && now.term > term).max_by_key(|now| now.term)
        {
            let guess =
                if now.slow.contains(&former) { "was slow" } else { "was silent, or stepped down; its log says why" };
            let why = format!(
                "the leader {former} {}. Then {} was elected",
                failed.get(&former).map_or(guess, |why| why),
                now.leader
            );
            if term.0 > 0 {
                found.push((
                    IncidentKind::Elections,
                    now.term.0 - term.0,
                    if is_planned { ON_PURPOSE.to_owned() } else { why },
                ));
            }
            self.leadership = (now.term, now.leader);
        }
        if !is_planned {
            found.extend(failed.iter().map(|(node, why)| (IncidentKind::Failures, 1, format!("{node} {why}"))));
        }
        found.retain(|(_, count, _)| *count > 0);
        found
    }
}

impl IncidentKind {
    fn name(self) -> &'static str {
        match self {
            IncidentKind::Elections => "elections",
            IncidentKind::Refusals => "refusals",
            IncidentKind::Failures => "failures",
        }
    }
}

/// A count of the node's work, which only grows while its process runs.
fn work_of(status: &NodeStatus) -> u64 {
    status.counts.accepted_images + status.counts.delivered_images + status.counts.commit.sum_us
}

fn ask_all(options: &Options) -> Vec<Result<NodeStatus, ClientError>> {
    let ask = |address| heliograph::status_of(address, options.key.as_ref(), options.cluster, TIMEOUT);
    thread::scope(|scope| {
        let asking = Vec::from_iter(options.nodes.iter().map(|address| scope.spawn(move || ask(address))));
        asking.into_iter().map(|thread| thread.join().expect("a request does not panic")).collect()
    })
}

fn run() -> MutexGuard<'static, IncidentLog> {
    RUN.lock().unwrap_or_else(PoisonError::into_inner)
}
