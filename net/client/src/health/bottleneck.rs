//! What limits the rate of a busy cluster, judged by the load of its nodes.
//!
//! A cause is tested before its effects. A core without idle time notices completions late and reads its sockets late,
//! so its drives and paths look slow. A full drive stops the senders at the end of a frame, so no path looks full. And
//! whoever is not limited by anything in the cluster is limited by the senders.

use std::time::Duration;

use proto::ids::{CoreId, NodeId};
use proto::load::{DriveLoad, LoadCounters};

use super::wording::{counted, node_list, rate_text, time_text};

/// A shorter period proves nothing.
const PERIOD_US_MIN: u64 = 1_000_000;
/// A core, drive or connection is full if it is busy for this share of the time.
const FULL_SHARE: f64 = 0.8;
/// Followers apply the same records, so their core 0 is often about as busy as the leader's. Another core is named
/// before the leader's only if it is busier by this much.
const LEADER_LEAD_PERCENT: u8 = 10;
/// A drive or port is often full if it is busy for this share of the time.
const OFTEN_SHARE: f64 = 0.5;
/// A core that has idle time is still the limit if it waits for a CPU for this share of the time.
const STARVED_SHARE: f64 = 0.3;
/// A drive that always has one request may well do more. It is full if it has this many on average, and they take
/// `DRIVE_LATENCY_US_MIN`, which is longer than an idle SSD needs for a chunk.
const DRIVE_QUEUE_MIN: f64 = 1.5;
const DRIVE_LATENCY_US_MIN: u64 = 5_000;
/// A port has a queue if it delays all of its node's pings by this much.
const PORT_DELAY_US_MIN: u64 = 2_000;
/// With fewer images under way on average, none queue.
const UNDER_WAY_MIN: f64 = 0.5;
/// A backlog grows if it gains this many images a second, and a fifth of those that are accepted.
const GROWTH_MIN: f64 = 5.0;
/// Senders wait for acceptances if this share of their images comes promptly after one.
const PROMPT_SHARE: f64 = 0.6;
/// A load is steady if it has lasted for this share of the period.
const STEADY_SHARE: f64 = 0.95;
/// A longer wait for copies and commit needs a cause.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// What limits the rate at which images pass a cluster. It is no fault: under enough load, every cluster has one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the names of the fields say it")]
pub enum Bottleneck {
    /// A core has no idle time. `waiting_percent` of its time go to waiting for a CPU.
    Core { node: NodeId, core: CoreId, busy_percent: u8, waiting_percent: u8 },
    /// The same for the leader's core 0, which handles every image.
    Leader { node: NodeId, cores: usize, busy_percent: u8, waiting_percent: u8 },
    /// Reads and writes queue at a drive, and at `others` more.
    Drive { node: NodeId, path: String, bytes_per_second: u64, latency: Duration, others: usize },
    /// The network ports of these nodes are full. The rates are those of the busiest, in bytes per second.
    Port { nodes: Vec<NodeId>, received: u64, sent: u64 },
    /// A connection is full, and no node's port is known to be the cause. `None` is a client.
    Network { from: Option<NodeId>, to: Option<NodeId> },
    /// Images are accepted faster than they are received. `node` serves a receiver that is behind, if one is known.
    Receiver { node: Option<NodeId>, growth_per_second: u64 },
    /// The senders wait for acceptances, and nothing in the cluster is full.
    Senders { under_way: u64, acceptance: Duration },
    /// Images wait long, and nothing that the nodes measure is full.
    Unknown { wait: Duration, is_for_commit: bool },
}

/// The load of each node in about the same period.
struct ClusterLoad<'a> {
    nodes: Vec<(NodeId, &'a LoadCounters)>,
}

/// A connection that is full. `None` is a client.
#[derive(Clone, Copy)]
struct FullPath {
    from: Option<NodeId>,
    to: Option<NodeId>,
}

impl Bottleneck {
    /// All values of `kind`.
    #[doc(hidden)]
    pub const KINDS: [&str; 8] = ["core", "leader", "drive", "port", "network", "receiver", "senders", "unknown"];

    /// Judges the load of all nodes in one period. `None` if no images queue.
    #[doc(hidden)]
    pub fn find(loads: &[(NodeId, &LoadCounters)], leader: NodeId) -> Option<Bottleneck> {
        let nodes = loads.iter().copied().filter(|(_, load)| load.elapsed_us >= PERIOD_US_MIN).collect();
        let cluster = ClusterLoad { nodes };
        let accepted = cluster.sum(|load| load.per_second(load.accepted_images));
        // A node that catches up sees hours of growth at once, so the leader's view counts.
        let led = cluster.nodes.iter().find(|(node, _)| *node == leader);
        let growth = led.map_or(0.0, |(_, load)| load.per_second(load.backlog_rise.saturating_sub(load.backlog_fall)));
        let behind = cluster.nodes.iter().find(|(_, load)| has_slow_receiver(load));
        let receiver = Bottleneck::Receiver { node: behind.map(|(node, _)| *node), growth_per_second: growth as u64 };
        // Senders that run ahead of a receiver soon fill something else, too.
        if behind.is_some() && growth > accepted / 2.0 {
            return Some(receiver);
        }
        let paths = cluster.paths(FULL_SHARE);
        let under_way = cluster.sum(|load| load.share(load.waited_us()));
        let is_busy = under_way >= UNDER_WAY_MIN || !paths.is_empty();
        let is_delivering =
            growth == 0.0 && cluster.sum(|load| load.per_second(load.delivered_images)) > 2.0 * accepted;
        if (is_busy || is_delivering)
            && let Some(found) = cluster.full_resource(leader, &paths)
        {
            return Some(found);
        }
        if growth >= GROWTH_MIN.max(accepted / 5.0) {
            return Some(receiver);
        }
        // Under a load that has just begun or ended, nothing has been full for the whole period.
        let is_steady = cluster.max(|load| load.share(load.loaded_us)) >= STEADY_SHARE;
        let unexplained = if is_steady { cluster.long_wait().or_else(|| cluster.senders()) } else { None };
        unexplained.map(|found| cluster.often_full_resource().unwrap_or(found)).or(behind.map(|_| receiver))
    }

    /// The core, drive or path that is full, whether or not images wait.
    #[doc(hidden)]
    pub fn full_resource(loads: &[(NodeId, &LoadCounters)], leader: NodeId) -> Option<Bottleneck> {
        let cluster = ClusterLoad { nodes: loads.to_vec() };
        cluster.full_resource(leader, &cluster.paths(FULL_SHARE))
    }

    /// One word for programs. Expect new ones in later releases.
    pub fn kind(&self) -> &'static str {
        match self {
            Bottleneck::Core { .. } => "core",
            Bottleneck::Leader { .. } => "leader",
            Bottleneck::Drive { .. } => "drive",
            Bottleneck::Port { .. } => "port",
            Bottleneck::Network { .. } => "network",
            Bottleneck::Receiver { .. } => "receiver",
            Bottleneck::Senders { .. } => "senders",
            Bottleneck::Unknown { .. } => "unknown",
        }
    }

    /// The nodes at which it is.
    pub fn nodes(&self) -> Vec<NodeId> {
        match self {
            Bottleneck::Core { node, .. } | Bottleneck::Leader { node, .. } | Bottleneck::Drive { node, .. } => {
                vec![*node]
            }
            Bottleneck::Port { nodes, .. } => nodes.clone(),
            Bottleneck::Network { from, to } => from.iter().chain(to).copied().collect(),
            Bottleneck::Receiver { node, .. } => Vec::from_iter(*node),
            Bottleneck::Senders { .. } | Bottleneck::Unknown { .. } => Vec::new(),
        }
    }

    /// What limits the rate, and where.
    pub fn reason(&self) -> String {
        let limit = match self {
            Bottleneck::Core { node, core, busy_percent, waiting_percent } => {
                format!("core {} of {node}, {}", core.0, core_text(*busy_percent, *waiting_percent))
            }
            Bottleneck::Leader { node, busy_percent, waiting_percent, .. } => {
                format!("core 0 of the leader {node}, {}", core_text(*busy_percent, *waiting_percent))
            }
            Bottleneck::Drive { node, path, bytes_per_second, latency, others } => {
                let more = if *others > 0 {
                    format!(", and by {}", counted(*others as u64, "other drive"))
                } else {
                    String::new()
                };
                let rate = rate_text(*bytes_per_second);
                format!("the drive {path} of {node}, which moves {rate} with a wait of {}{more}", time_text(*latency))
            }
            Bottleneck::Port { nodes, received, sent } => {
                let (ports, most) = if nodes.len() == 1 { ("port", "") } else { ("ports", "up to ") };
                let nodes = node_list(nodes);
                format!(
                    "the network {ports} of {nodes}, at {most}{} in and {} out",
                    rate_text(*received),
                    rate_text(*sent)
                )
            }
            Bottleneck::Network { from, to } => {
                let name = |end: &Option<NodeId>, client: &str| end.map_or(client.to_owned(), |node| node.to_string());
                format!("the connection from {} to {}", name(from, "a sender"), name(to, "a receiver"))
            }
            Bottleneck::Receiver { node, growth_per_second } => {
                let who = node.map_or("receivers or workers".to_owned(), |node| format!("a receiver at {node}"));
                match growth_per_second {
                    0 => format!("{who}, for which images wait"),
                    growth => format!("{who}: the backlog grows by {} a second", counted(*growth, "image")),
                }
            }
            Bottleneck::Senders { under_way, acceptance } => format!(
                "the senders: nothing in the cluster is full, and it has {} under way, each accepted after {}",
                counted(*under_way, "image"),
                time_text(*acceptance)
            ),
            Bottleneck::Unknown { wait, is_for_commit } => {
                let stage = if *is_for_commit { "the leader" } else { "their copies" };
                let wait = time_text(*wait);
                return format!("images wait {wait}, mostly for {stage}, and the nodes cannot tell why");
            }
        };
        format!("the rate is limited by {limit}")
    }

    /// What would help.
    pub fn remedy(&self) -> &'static str {
        match *self {
            Bottleneck::Core { busy_percent, waiting_percent, .. }
            | Bottleneck::Leader { busy_percent, waiting_percent, .. }
                if waiting_percent >= busy_percent / 3 =>
            {
                "give the node CPUs that nothing else uses, or raise its CPU quota"
            }
            Bottleneck::Core { .. } => {
                "spread the images over more connections and inboxes, or give the node more cores"
            }
            Bottleneck::Leader { cores: ..4, .. } => {
                "give the nodes four or more cores, which leaves core 0 to the log"
            }
            Bottleneck::Leader { .. } => "use a faster CPU or larger images, or split the load over linked clusters",
            Bottleneck::Drive { .. } => "add drives or nodes, or use faster drives",
            Bottleneck::Port { .. } => "use faster ports, or spread the images over more inboxes and nodes",
            Bottleneck::Network { from: None, .. } => "check that sender's uplink and CPU, and then the node's port",
            Bottleneck::Network { to: None, .. } => "check that receiver's downlink, and then the node's port",
            Bottleneck::Network { .. } => "check the network between them with `helio cluster self-test`",
            Bottleneck::Receiver { .. } => {
                "`helio list` shows whose images wait: start or speed up that receiver, or add workers"
            }
            Bottleneck::Senders { .. } => "if they have more to send, raise their window (--in-flight), or add senders",
            Bottleneck::Unknown { .. } => "measure the drives and the network with `helio cluster self-test`",
        }
    }
}

impl ClusterLoad<'_> {
    fn sum(&self, figure: impl Fn(&LoadCounters) -> f64) -> f64 {
        self.nodes.iter().map(|(_, load)| figure(load)).sum()
    }

    fn max(&self, figure: impl Fn(&LoadCounters) -> f64) -> f64 {
        self.nodes.iter().map(|(_, load)| figure(load)).fold(0.0, f64::max)
    }

    /// A core that waits for CPUs, but has idle time, is named only if nothing else is full.
    fn full_resource(&self, leader: NodeId, paths: &[FullPath]) -> Option<Bottleneck> {
        self.core(leader, |busy, _| busy >= FULL_SHARE)
            .or_else(|| self.drive(FULL_SHARE))
            .or_else(|| self.network(paths))
            .or_else(|| self.core(leader, |_, waiting| waiting >= STARVED_SHARE))
    }

    /// Senders that wait for all nodes fill one after the other, so none is full all the time. A queue tells them from
    /// a resource that is merely in use.
    fn often_full_resource(&self) -> Option<Bottleneck> {
        let is_port = |found: &Bottleneck| matches!(found, Bottleneck::Port { .. });
        self.drive(OFTEN_SHARE).or_else(|| self.network(&self.paths(OFTEN_SHARE)).filter(is_port))
    }

    /// The busiest core that `is_full`, by the shares of its time in which it is busy, and waits for a CPU.
    fn core(&self, leader: NodeId, is_full: fn(f64, f64) -> bool) -> Option<Bottleneck> {
        let mut full = Vec::new();
        for &(node, load) in &self.nodes {
            for (core, times) in (0..).map(CoreId).zip(&load.cores) {
                let busy = load.share(times.busy_us());
                let waiting = load.share(times.runnable_us);
                if is_full(busy, waiting) {
                    let leads = node == leader && core == CoreId(0);
                    let rank = percent(busy) + if leads { LEADER_LEAD_PERCENT } else { 0 };
                    full.push((rank, leads, percent(busy), percent(waiting), node, core, load.cores.len()));
                }
            }
        }
        let (_, leads, busy_percent, waiting_percent, node, core, cores) = full.into_iter().max()?;
        Some(if leads {
            Bottleneck::Leader { node, cores, busy_percent, waiting_percent }
        } else {
            Bottleneck::Core { node, core, busy_percent, waiting_percent }
        })
    }

    /// The drive with the longest queue, of those that have one and are busy for this share of the time.
    fn drive(&self, share_min: f64) -> Option<Bottleneck> {
        let is_full = |load: &LoadCounters, drive: &DriveLoad| {
            load.share(drive.busy_us) >= share_min
                && load.share(drive.request_us()) >= DRIVE_QUEUE_MIN
                && drive.latency_us() >= DRIVE_LATENCY_US_MIN
        };
        let all = self.nodes.iter().flat_map(|&(node, load)| load.drives.iter().map(move |drive| (node, load, drive)));
        let full = Vec::from_iter(all.filter(|(_, load, drive)| is_full(load, drive)));
        let &(node, load, drive) = full.iter().max_by_key(|(_, _, drive)| drive.request_us())?;
        Some(Bottleneck::Drive {
            node,
            path: drive.path.clone(),
            bytes_per_second: load.per_second(drive.write_bytes.saturating_add(drive.read_bytes)) as u64,
            latency: Duration::from_micros(drive.latency_us()),
            others: full.len() - 1,
        })
    }

    /// The paths that are busy for this share of the time. Those between nodes come first, then those of senders.
    fn paths(&self, share_min: f64) -> Vec<FullPath> {
        let mut paths = Vec::new();
        for &(node, load) in &self.nodes {
            let full = load.peers.iter().filter(|peer| load.share(peer.receiving_us) >= share_min);
            paths.extend(full.map(|peer| FullPath { from: Some(peer.node), to: Some(node) }));
        }
        for &(node, load) in &self.nodes {
            if load.share(load.from_sender_us) >= share_min {
                paths.push(FullPath { from: None, to: Some(node) });
            }
        }
        for &(node, load) in &self.nodes {
            if load.share(load.to_receiver_us) >= share_min {
                paths.push(FullPath { from: Some(node), to: None });
            }
        }
        paths
    }

    /// A full path has two ends. The cause is the port whose queue delays all pings of its node. A port that lets small
    /// packets pass first shows no such delay, but several paths through it are full.
    fn network(&self, paths: &[FullPath]) -> Option<Bottleneck> {
        let &FullPath { from, to } = paths.first()?;
        // A node passes on what it gets, so a port that senders fill has a full path to or from a node, too. Without
        // one, it is the sender's uplink, whose queue also holds the acknowledgements of a receiver beside it.
        if from.is_none() {
            return Some(Bottleneck::Network { from, to });
        }
        let mut nodes = Vec::new();
        for path in paths.iter().filter(|path| path.from.is_some()) {
            let ends =
                Vec::from_iter(path.from.into_iter().chain(path.to).map(|node| (node, self.port_delay_us(node))));
            let longest = ends.iter().map(|(_, delay)| *delay).max().unwrap_or(0);
            let delayed = ends.iter().filter(|(_, delay)| *delay >= PORT_DELAY_US_MIN.max(longest / 2));
            nodes.extend(delayed.map(|(node, _)| *node));
        }
        if nodes.is_empty() {
            let is_shared = |node: &NodeId| {
                paths.iter().filter(|path| path.from == Some(*node)).count() > 1
                    || paths.iter().filter(|path| path.to == Some(*node)).count() > 1
            };
            nodes.extend(self.nodes.iter().map(|(node, _)| *node).filter(is_shared));
        }
        if nodes.is_empty() {
            return Some(Bottleneck::Network { from, to });
        }
        nodes.sort_unstable();
        nodes.dedup();
        let named =
            ClusterLoad { nodes: self.nodes.iter().copied().filter(|(node, _)| nodes.contains(node)).collect() };
        let received =
            named.max(|load| load.per_second(load.bytes_from_clients) + load.per_second(load.bytes_from_nodes));
        let sent = named.max(|load| load.per_second(load.bytes_to_clients) + load.per_second(load.bytes_to_nodes));
        Some(Bottleneck::Port { nodes, received: received as u64, sent: sent as u64 })
    }

    /// The delay that all pings of a node have in common. With a single peer, it may be that peer's.
    fn port_delay_us(&self, node: NodeId) -> u64 {
        let peers = self.nodes.iter().filter(|(other, _)| *other == node).flat_map(|(_, load)| &load.peers);
        let delays = Vec::from_iter(peers.filter_map(|peer| peer.queueing_us.checked_div(peer.round_trips)));
        if delays.len() < 2 { 0 } else { delays.into_iter().min().unwrap_or(0) }
    }

    /// By Little's law, the mean wait is the mean number of waiting images divided by their rate.
    fn long_wait(&self) -> Option<Bottleneck> {
        let storing = self.sum(|load| load.share(load.storing_us));
        let committing = self.sum(|load| load.share(load.committing_us));
        let accepted = self.sum(|load| load.per_second(load.accepted_images));
        // If nothing is accepted, the health says why.
        let wait = Duration::try_from_secs_f64((storing + committing) / accepted).ok()?;
        if storing + committing < 1.0 || wait < WAIT_MAX {
            return None;
        }
        Some(Bottleneck::Unknown { wait, is_for_commit: committing > storing })
    }

    /// Cameras that send in short bursts have time to spare, so the senders must have waited for much of the time.
    fn senders(&self) -> Option<Bottleneck> {
        let prompt = self.sum(|load| load.per_second(load.prompt_arrivals));
        let accepted = self.sum(|load| load.per_second(load.accepted_images));
        let under_way = self.sum(|load| load.share(load.acceptance_us));
        let waited = under_way + self.sum(|load| load.share(load.turnaround_us));
        if waited < UNDER_WAY_MIN || prompt < PROMPT_SHARE * self.sum(|load| load.per_second(load.arrivals)) {
            return None;
        }
        let acceptance = Duration::try_from_secs_f64(under_way / accepted).ok()?;
        Some(Bottleneck::Senders { under_way: (under_way.round() as u64).max(1), acceptance })
    }
}

/// A receiver also lacks credit if its bytes queue in the network.
fn has_slow_receiver(load: &LoadCounters) -> bool {
    load.share(load.receiver_full_us) >= FULL_SHARE && load.to_receiver_us < load.receiver_full_us / 2
}

fn percent(share: f64) -> u8 {
    (share.min(1.0) * 100.0).round() as u8
}

fn core_text(busy_percent: u8, waiting_percent: u8) -> String {
    let working = busy_percent.saturating_sub(waiting_percent);
    format!("which works for {working} % of the time and waits for a CPU for {waiting_percent} %")
}

#[cfg(test)]
#[path = "bottleneck_test.rs"]
mod tests;
