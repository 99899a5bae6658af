//! Asks the given nodes and every member they name for their status, all at once, and judges the answers.

// A node's `room` is the largest image that fits, and one image must fit into the files of one core. So on a nearly
// full node it can drop suddenly: with 10 MB free in each of four cores it is 10 MB, although four such images would be
// accepted.
//
// A failed drive stays in the status until its node restarts, even after `helio cluster give-up`.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;

use heliograph::connecting::actions::ConnectFailure;
use heliograph::connecting::connection::Connection;
use heliograph::health::{Health, Observations};
use heliograph::{Client, ClientError, NodeReport, Options, Routing};
use proto::client::{CoreSelector, NodeStatus, RelayStatus};
use proto::condition::NodeCondition;
use proto::counters::FIRST_BUCKET_US;
use proto::ids::{ClusterId, NodeId};
use proto::links::link_of;
use proto::reasons::Reason;
use proto::ring::Ring;
use proto::versions::Version;
use serde_json::{Value, json};

use super::expiry::{days_until, first_expiry_ms, valid_until_ms};
use super::load::json_of_load;
use super::repair::RepairEstimate;
use crate::error::{Error, ErrorKind, SilentNode, StatusError, one_line};
use crate::text::utc_time::now_ms;

/// A node that has not answered after this long is shown as silent. An unreachable one is shown as silent at once.
pub const STATUS_TIMEOUT: Duration = Duration::from_secs(3);

/// The shorter limit of `diagnose`, which explains why another command has to wait.
const QUICK_TIMEOUT: Duration = Duration::from_secs(1);

/// In a larger cluster, `collect_from` asks no other node: all nodes are scraped, so the work would grow with the
/// square.
const QUERIED_MEMBERS_MAX: usize = 9;

/// The answers of all nodes to a status query.
#[derive(Default)]
pub struct Survey {
    /// An address of each cluster that answered.
    clusters: BTreeMap<ClusterId, String>,
    /// The address and status of each node, by the id that it reported.
    pub nodes: BTreeMap<NodeId, (String, NodeStatus)>,
    /// The conditions of the same nodes.
    pub conditions: BTreeMap<NodeId, NodeCondition>,
    /// When the keys of nodes expire, in milliseconds since the Unix epoch.
    pub keys: BTreeMap<NodeId, u64>,
    /// When the first of the authorities expires that this client trusts.
    pub authority_ms: Option<u64>,
    /// Addresses that did not answer, with the reason.
    pub silent: Vec<SilentNode>,
    /// The newest ring.
    pub ring: Ring,
    /// Few voters answered, but a record was committed: the others are only out of this machine's reach.
    commits: bool,
    /// Only one member was asked.
    pub is_partial: bool,
}

/// As `collect`, but no node is waited for longer than `STATUS_TIMEOUT`.
pub fn collect_bounded(options: &Options) -> Survey {
    collect(&Options { deadline: options.deadline.map(|timeout| timeout.min(STATUS_TIMEOUT)), ..options.clone() })
}

// A scrape waits `QUICK_TIMEOUT` for a silent node. A node that loses large packets can be silent to some askers only,
// so `/v1/can-stop` may refuse what the command allows.
/// A survey of bounded cost that begins with one node's answer, and writes nothing to the log.
pub fn collect_from(options: &Options, address: &str, report: NodeReport) -> Survey {
    // A leader resigns when it loses its majority.
    let mut survey =
        Survey { commits: report.status.leader.0 > 0, authority_ms: authority_ms(options), ..Survey::default() };
    survey.add(address, report);
    survey.is_partial = survey.ring.members().len() > QUERIED_MEMBERS_MAX;
    if !survey.is_partial {
        survey.query(&Options { deadline: Some(QUICK_TIMEOUT), ..options.clone() }, &survey.unseen());
    }
    survey
}

/// As `collect`, for those who cannot wait long.
pub fn collect_quickly(options: &Options) -> Survey {
    collect(&Options { deadline: Some(QUICK_TIMEOUT), ..options.clone() })
}

/// Why the cluster cannot serve requests, if its status shows a reason.
pub fn diagnose(options: &Options) -> Option<Error> {
    collect_quickly(options).verdict().err()
}

/// How the images of each outbox get to their cluster, from all nodes that answer.
pub fn relays(options: &Options) -> BTreeMap<String, RelayStatus> {
    collect_quickly(options).relays()
}

/// Asks the nodes of `options`, and the members that they name.
pub fn collect(options: &Options) -> Survey {
    let mut survey = Survey { authority_ms: authority_ms(options), ..Survey::default() };
    let mut asked: BTreeSet<String> = BTreeSet::new();
    let mut next: Vec<String> = options.nodes.clone();
    // At most two rounds: those given, then the members they name.
    for _ in 0..2 {
        next.retain(|address| asked.insert(address.clone()));
        survey.query(options, &next);
        next = survey.unseen();
    }
    survey.commits = !survey.has_majority() && commits(options, &survey);
    survey
}

/// Whether a node that answered and knows a leader gets a record committed.
fn commits(options: &Options, survey: &Survey) -> bool {
    let led = survey.nodes.values().filter(|(_, status)| status.leader.0 > 0);
    let nodes: Vec<String> = led.map(|(address, _)| address.clone()).collect();
    let options = Options { nodes, routing: Routing::Fixed, ..options.clone() };
    !options.nodes.is_empty() && Client::new(options).and_then(|mut client| client.probe(&[])).is_ok()
}

fn authority_ms(options: &Options) -> Option<u64> {
    first_expiry_ms(options.key.as_ref()?.load().ok()?.authorities())
}

fn query_all(options: &Options, addresses: &[String]) -> Vec<Result<NodeReport, SilentNode>> {
    thread::scope(|scope| {
        let asking: Vec<_> = addresses.iter().map(|address| scope.spawn(move || query_one(options, address))).collect();
        let ended = |address: &str| Err(silent(address, &ClientError::ThreadEnded));
        asking
            .into_iter()
            .zip(addresses)
            .map(|(thread, address)| thread.join().unwrap_or_else(|_| ended(address)))
            .collect()
    })
}

fn query_one(options: &Options, address: &str) -> Result<NodeReport, SilentNode> {
    let timeout = options.deadline.unwrap_or(STATUS_TIMEOUT);
    let opened = Connection::open(address, options.key.as_ref(), CoreSelector::Any, options.cluster, timeout);
    let (connection, _) = opened.map_err(|failure| SilentNode {
        is_untrusted: matches!(failure, ConnectFailure::Untrusted { .. }),
        ..silent(address, &ClientError::from_connect_failure(address, failure))
    })?;
    NodeReport::from_connection(connection, address, timeout).map_err(|error| silent(address, &error))
}

fn silent(address: &str, error: &ClientError) -> SilentNode {
    let is_forming = error.reason() == Some(Reason::NotFormed);
    let reason = match error {
        // The address is printed beside it.
        ClientError::Connection { text, .. } => one_line(text),
        ClientError::Refused { text, .. } if is_forming => one_line(text),
        _ => one_line(error),
    };
    SilentNode { address: address.to_owned(), kind: error.into(), reason, is_forming, is_untrusted: false }
}

pub fn sum(status: &NodeStatus, field: impl Fn(&proto::client::CoreStatus) -> u64) -> u64 {
    status.cores.iter().map(field).sum()
}

/// The cores share the filesystem, so the free space of one core is that of all together.
pub fn free_bytes(status: &NodeStatus) -> u64 {
    status.cores.iter().map(|core| core.free_bytes).max().unwrap_or(0)
}

impl Survey {
    fn query(&mut self, options: &Options, addresses: &[String]) {
        for (address, answer) in addresses.iter().zip(query_all(options, addresses)) {
            match answer {
                Ok(report) => self.add(address, report),
                Err(silent) => self.silent.push(silent),
            }
        }
    }

    fn add(&mut self, address: &str, report: NodeReport) {
        let NodeReport { status, condition, certificate, .. } = report;
        let node = status.node;
        self.clusters.entry(status.cluster).or_insert_with(|| address.to_owned());
        if self.nodes.contains_key(&node) {
            return;
        }
        if status.ring.epoch() >= self.ring.epoch() {
            self.ring = status.ring.clone();
        }
        let until_ms = certificate.and_then(|certificate| valid_until_ms(&certificate));
        self.keys.extend(until_ms.map(|until_ms| (node, until_ms)));
        self.conditions.insert(node, condition);
        self.nodes.insert(node, (address.to_owned(), status));
    }

    /// The addresses of the members that have not answered.
    fn unseen(&self) -> Vec<String> {
        let unseen = self.ring.members().iter().filter(|member| !self.nodes.contains_key(&member.node));
        unseen.map(|member| member.client_address.clone()).filter(|address| !address.is_empty()).collect()
    }

    pub fn findings(&self) -> Observations<'_> {
        let mut found =
            Observations::new(self.nodes.iter().map(|(node, (_, status))| (status, &self.conditions[node])));
        found.commits = self.commits;
        found.is_partial = self.is_partial;
        found.is_mixed = self.clusters.len() > 1;
        found.is_forming = self.silent.iter().any(|silent| silent.is_forming);
        let days = |until_ms: u64| until_ms.saturating_sub(now_ms()) / 86_400_000;
        found.key_days = self.keys.iter().map(|(&node, &until_ms)| (node, days(until_ms))).collect();
        found.authority_days = self.authority_ms.map(days_until);
        found
    }

    pub fn health(&self) -> Health {
        Health::from_observations(&self.findings())
    }

    /// The status of the node with the newest state.
    pub fn newest(&self) -> Option<&NodeStatus> {
        self.nodes.values().map(|(_, status)| status).max_by_key(|status| (status.term, status.applied))
    }

    /// `None` if no node answered.
    pub fn repair(&self) -> Option<RepairEstimate> {
        let newest = self.conditions.get(&self.newest()?.node)?.repair?;
        Some(RepairEstimate::new(newest, self.conditions.values().filter_map(|condition| condition.repair)))
    }

    /// The version whose records the cluster uses.
    pub fn enabled(&self) -> Option<Version> {
        self.nodes.values().map(|(_, status)| status.enabled).max()
    }

    /// The version that a node runs; of a silent one, what it reported last.
    pub fn version(&self, node: NodeId) -> Option<Version> {
        if let Some((_, status)) = self.nodes.get(&node) {
            return Some(status.version);
        }
        let knowing = self.nodes.values().map(|(_, status)| status).filter(|status| !status.versions.is_empty());
        let versions = &knowing.max_by_key(|status| status.applied)?.versions;
        versions.iter().find(|(other, _)| *other == node).map(|&(_, version)| version)
    }

    pub fn is_gone(&self, node: NodeId) -> bool {
        self.newest().is_some_and(|newest| newest.gone.contains(&node))
    }

    pub fn is_slow(&self, node: NodeId) -> bool {
        self.newest().is_some_and(|newest| newest.slow.contains(&node))
    }

    /// The round trip from `node` to most other nodes, if it has said so.
    pub fn round_trip(&self, node: NodeId) -> Option<Duration> {
        let round_trip_us = self.conditions.get(&node)?.paths?.round_trip_us;
        if round_trip_us > 0 { Some(Duration::from_micros(round_trip_us)) } else { None }
    }

    /// Images with a copy on a node that is down. Without a majority no node is recorded as down; then this is a lower
    /// bound.
    pub fn copies_down(&self) -> Option<u64> {
        let newest = self.newest()?;
        let is_recorded = self.has_majority();
        let is_down = |node: NodeId| {
            self.ring.member(node).is_some_and(|member| !member.up || !is_recorded && !self.nodes.contains_key(&node))
        };
        let stored = newest.stored.iter().filter(|(node, _)| is_down(*node)).map(|(_, images)| *images);
        Some(stored.fold(newest.copies_down, u64::max))
    }

    pub fn share(&self, node: NodeId) -> f64 {
        self.ring.shares().find(|(other, _)| *other == node).map_or(0.0, |(_, share)| share)
    }

    /// Members of the ring and nodes that answered without being in it, by id.
    pub fn all(&self) -> BTreeSet<NodeId> {
        self.ring.members().iter().map(|member| member.node).chain(self.nodes.keys().copied()).collect()
    }

    pub fn voters(&self) -> (usize, usize) {
        let voters: Vec<NodeId> =
            self.ring.members().iter().filter(|member| member.voter).map(|member| member.node).collect();
        (voters.iter().filter(|node| self.nodes.contains_key(node)).count(), voters.len())
    }

    pub fn verdict(&self) -> Result<(), Error> {
        if self.nodes.is_empty() {
            return Err(self.no_answer().into());
        }
        if self.clusters.len() > 1 {
            return Err(StatusError::MixedClusters { addresses: self.clusters.clone() }.into());
        }
        match self.voters() {
            (_, 0) => Err(StatusError::NotFormed.into()),
            _ if self.has_majority() => Ok(()),
            (answered, voters) => Err(StatusError::NoMajority { answered, voters }.into()),
        }
    }

    /// The failure if no node gave a status, with the answer of each address.
    fn no_answer(&self) -> StatusError {
        let Some(first) = self.silent.first() else { return StatusError::NoAddress };
        if self.silent.iter().any(|silent| silent.is_forming) {
            return StatusError::Forming { silent: self.silent.clone() };
        }
        if self.silent.iter().all(|silent| silent.is_untrusted && silent.reason == first.reason) {
            return StatusError::AllUntrusted { first: first.clone() };
        }
        let all_agree = self.silent.iter().all(|silent| silent.kind == first.kind);
        match if all_agree { first.kind } else { ErrorKind::Unreachable } {
            ErrorKind::Refused => StatusError::AllRefused { first: first.clone() },
            kind => StatusError::NoAnswer { silent: self.silent.clone(), kind },
        }
    }

    /// The state of each outbox's relay. Two nodes may send one outbox: the one that gets through counts.
    fn relays(&self) -> BTreeMap<String, RelayStatus> {
        let mut relays: BTreeMap<String, RelayStatus> = BTreeMap::new();
        for relay in self.nodes.values().flat_map(|(_, status)| &status.relays) {
            let known = relays.entry(relay.outbox.clone()).or_insert_with(|| relay.clone());
            if relay.up && !known.up {
                known.clone_from(relay);
            }
        }
        relays
    }

    /// For each link, why its images do not get through, if they do not.
    pub fn links(&self) -> BTreeMap<String, String> {
        let mut links = BTreeMap::new();
        for (outbox, relay) in self.relays() {
            let text = links.entry(link_of(&outbox).unwrap_or_default().to_owned()).or_insert_with(String::new);
            if text.is_empty() {
                *text = relay.text;
            }
        }
        links
    }

    pub fn has_majority(&self) -> bool {
        let (answered, all) = self.voters();
        answered * 2 > all || self.commits
    }

    /// The leader, if a majority answered. Otherwise the nodes that answered may be out of date, or there may be no
    /// leader.
    pub fn leader(&self) -> Option<NodeId> {
        self.newest().map(|newest| newest.leader).filter(|leader| leader.0 > 0 && self.has_majority())
    }

    pub fn json(&self) -> Value {
        let nodes: Vec<Value> = self.all().into_iter().map(|node| self.node_json(node)).collect();
        let newest = self.newest();
        let replies = |silent: &SilentNode| json!({ "address": silent.address, "error": silent.reason });
        let silent: Vec<Value> = self.silent.iter().map(replies).collect();
        // The leader's clock dates the images.
        let clock = self.leader().and_then(|leader| self.conditions.get(&leader));
        json!({
            "now_ms": clock.map(|condition| condition.wall_ms).filter(|ms| *ms > 0),
            "cluster": newest.map(|status| status.cluster.to_string()),
            "term": newest.map(|status| status.term.0),
            "leader": self.leader().map(|leader| leader.0),
            "majority": self.has_majority(),
            "committed": newest.map(|status| status.committed.0),
            "enabled_version": self.enabled().map(|version| version.0),
            "ring_epoch": self.ring.epoch().0,
            "clients": newest.map(|status| status.clients),
            "sessions": newest.map(|status| status.sessions),
            "undelivered": newest.map(|status| status.undelivered),
            "few_copies": newest.map(|status| status.under_replicated),
            // The bytes that are left to repair, the rate of the last 30 s, and the seconds left.
            "repair": self.repair().map(RepairEstimate::json),
            "damaged": newest.map(|status| status.damaged),
            "copies_down": self.copies_down(),
            "memory": self.findings().memory().map(|memory| json!({
                "node": memory.node.0, "image_bytes": memory.image_bytes, "image_bytes_max": memory.image_bytes_max,
                "key_bytes": memory.key_bytes, "key_bytes_max": memory.key_bytes_max,
            })),
            "answered": self.nodes.len(),
            "links": self.links(),
            "nodes": nodes,
            "silent": silent,
        })
    }

    fn node_json(&self, node: NodeId) -> Value {
        let member = self.ring.member(node);
        let mut value = json!({
            "node": node.0,
            "member": member.is_some(),
            "up": member.is_some_and(|member| member.up),
            "gone": self.is_gone(node),
            "slow": self.is_slow(node),
            "far": member.is_some_and(|member| member.far),
            "voter": member.is_some_and(|member| member.voter),
            "client": member.map(|member| member.client_address.clone()),
            "peer": member.map(|member| member.peer_address.clone()),
            "zone": member.map(|member| member.zone.clone()),
            "ring_share": self.share(node),
            "version": self.version(node).map(|version| version.0),
            "answered": self.nodes.contains_key(&node),
        });
        let Some((address, status)) = self.nodes.get(&node) else { return value };
        value["condition"] = self.conditions.get(&node).map(condition_json).into();
        let load = self.conditions.get(&node).and_then(|condition| condition.load.as_ref());
        value["load"] = load.map(|load| json_of_load(&load.recent)).into();
        let more = json!({
            "address": address,
            "key_expires_ms": self.keys.get(&node),
            "incarnation": status.incarnation.0,
            "role": status.role.to_string(),
            "healing": status.is_repairing_log,
            "log_rotten": status.is_log_corrupt,
            "term": status.term.0,
            "leader": status.leader.0,
            "last": status.last.0,
            "committed": status.committed.0,
            "applied": status.applied.0,
            "undelivered": status.undelivered,
            "intents": status.undecided,
            "log_segments": status.log_segments,
            "log_bytes": status.log_bytes,
            "snapshot_index": status.snapshot_index.0,
            "snapshot_bytes": status.snapshot_bytes,
            "snapshot_under_way": status.snapshot_under_way,
            "connections": sum(status, |core| core.connections),
            "uploads": sum(status, |core| core.uploads),
            "images": sum(status, |core| core.images),
            "image_bytes": sum(status, |core| core.image_bytes),
            "chunk_files": sum(status, |core| core.chunk_files),
            "repairs": sum(status, |core| core.repairs),
            "room_bytes": free_bytes(status),
            "accepted": {
                "images": status.counts.accepted_images,
                "bytes": status.counts.accepted_bytes,
                "first_bucket_us": FIRST_BUCKET_US,
                "buckets": status.counts.acceptance.buckets,
            },
            // Each drive of the node, with its free space.
            "drives": status.drives.iter().map(|drive| json!({
                "path": drive.path, "image_bytes": drive.image_bytes, "room_bytes": drive.free_bytes,
            })).collect::<Vec<_>>(),
            "late_scrub_seconds": Some(status.scrub_seconds).filter(|seconds| *seconds > 0),
            "cores": status.cores.iter().map(|core| json!({
                "core": core.core.0, "connections": core.connections, "uploads": core.uploads, "images": core.images,
                "image_bytes": core.image_bytes, "chunk_files": core.chunk_files, "room_bytes": core.free_bytes,
                "repairs": core.repairs,
            })).collect::<Vec<_>>(),
        });
        if let (Value::Object(value), Value::Object(more)) = (&mut value, more) {
            value.extend(more);
        }
        value
    }
}

fn condition_json(condition: &NodeCondition) -> Value {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
    let drives = condition.failed_drives.iter();
    let drives = drives
        .map(|drive| json!({ "path": drive.path, "id": drive.id, "retired": drive.is_retired, "file": drive.file }));
    json!({
        "failed_drives": drives.collect::<Vec<_>>(),
        "unreadable": condition.unreadable,
        "stranded": condition.stranded,
        "clock_ahead_ms": condition.clock_ahead_ms,
        "log_unreadable": condition.is_log_unreadable,
        "unreached": ids(&condition.unreached),
        "contradicting": ids(&condition.diverged),
        "stalled": {
            "uploads": condition.stalled_uploads, "deliveries": condition.stalled_deliveries, "relays": condition.stalled_relays,
        },
        "paths": condition.paths.map(|paths| json!({
            "round_trip_us": paths.round_trip_us, "added_delay_us": paths.added_delay_us,
            "jitter_us": paths.jitter_us, "loss_per_mille": paths.loss_per_mille,
        })),
        "discarded": Value::from_iter(condition.discarded.iter().map(|(reason, messages)| (reason.as_str(), messages))),
    })
}

/// A client that asks only this node.
pub fn client_for_node(options: &Options, address: &str, timeout: Duration) -> Option<Client> {
    let nodes = vec![address.to_owned()];
    Client::new(Options { nodes, routing: Routing::Fixed, deadline: Some(timeout), ..options.clone() }).ok()
}
