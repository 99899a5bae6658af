//! How busy a node's cores, drives and connections are, and where images wait.
//!
//! All figures are counters, so the difference of two readings describes the time between them. A time divided by
//! `elapsed_us` is a share of that time. Where images wait side by side, it is their mean number.

use wire_derive::Wire;

use crate::ids::NodeId;

/// The most nodes in `LoadCounters::peers`.
pub const PEER_LOADS_MAX: usize = 64;

/// A node's load.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = reply::Load)]
pub struct NodeLoad {
    /// Since the node started.
    pub total: LoadCounters,
    /// In the last few seconds.
    pub recent: LoadCounters,
}

/// What a node has done in some period.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = reply::LoadCounters)]
pub struct LoadCounters {
    /// The length of the period.
    pub elapsed_us: u64,
    /// The part of it in which senders were at work, counted in intervals of half a second.
    pub loaded_us: u64,
    /// CPU time of the whole process, including its gateway.
    pub cpu_us: u64,
    /// By the number of the core.
    pub cores: Vec<CoreLoad>,
    /// The data directory comes first.
    pub drives: Vec<DriveLoad>,
    /// The paths from other nodes to this one.
    pub peers: Vec<PeerLoad>,
    /// Durable writes to the log.
    pub log_flushes: u64,
    /// Their time.
    pub log_flush_us: u64,
    pub bytes_from_clients: u64,
    pub bytes_to_clients: u64,
    pub bytes_from_nodes: u64,
    pub bytes_to_nodes: u64,
    /// The longest that one sender's connection has waited for the rest of a frame.
    pub from_sender_us: u64,
    /// The longest that one receiver's bytes have queued in the network.
    pub to_receiver_us: u64,
    /// The longest that one receiver has had no credit for its next image.
    pub receiver_full_us: u64,
    /// Images that were sent to this node and accepted.
    pub accepted_images: u64,
    pub accepted_bytes: u64,
    /// Their times from the first message to the acceptance.
    pub acceptance_us: u64,
    pub delivered_images: u64,
    /// The time in which images have waited for bytes of their senders.
    pub uploading_us: u64,
    /// The time in which they have waited for their copies. For an image that is not batched, it includes the commit.
    pub storing_us: u64,
    /// The time in which they have waited for the leader.
    pub committing_us: u64,
    /// Images and bundles that have come from senders.
    pub arrivals: u64,
    /// Those that came a round trip after an acceptance on their connection, as they do if a sender's window is full.
    pub prompt_arrivals: u64,
    /// The times from those acceptances to those arrivals.
    pub turnaround_us: u64,
    /// All rises in the number of images that wait for receivers, in the whole cluster.
    pub backlog_rise: u64,
    /// All falls in that number.
    pub backlog_fall: u64,
}

/// The time of one core's thread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = reply::CoreLoad)]
pub struct CoreLoad {
    /// It worked.
    pub running_us: u64,
    /// It had work, and waited for a CPU.
    pub runnable_us: u64,
}

/// The reads and writes of images on one drive. Their times include the node's own queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = reply::DriveLoad)]
pub struct DriveLoad {
    /// As in `DriveStatus`.
    #[wire(with = text)]
    pub path: String,
    /// The time in which at least one was under way.
    pub busy_us: u64,
    pub writes: u64,
    pub write_bytes: u64,
    pub write_us: u64,
    pub reads: u64,
    pub read_bytes: u64,
    pub read_us: u64,
}

/// The path from another node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = reply::PeerLoad)]
pub struct PeerLoad {
    pub node: NodeId,
    /// The longest that one connection with its images has waited for the rest of a frame.
    pub receiving_us: u64,
    /// How often the round trip to it was sampled.
    pub round_trips: u64,
    /// By how much those exceeded the shortest one.
    pub queueing_us: u64,
}

/// How two counters give a third.
type Combine = fn(u64, u64) -> u64;

impl LoadCounters {
    /// What has happened since an earlier reading of the same process.
    #[must_use]
    pub fn since(&self, earlier: &LoadCounters) -> LoadCounters {
        let mut period = self.clone();
        period.combine(earlier, u64::saturating_sub, u64::saturating_sub);
        period
    }

    /// Adds the period that follows this one.
    pub fn append(&mut self, next: &LoadCounters) {
        self.combine(next, u64::saturating_add, u64::saturating_add);
    }

    /// Adds what another core has counted in the same period.
    pub fn merge(&mut self, other: &LoadCounters) {
        self.combine(other, u64::saturating_add, u64::max);
    }

    /// The part of the period that `us` is, or the mean number of things that have waited so long together.
    pub fn share(&self, us: u64) -> f64 {
        us as f64 / self.elapsed_us.max(1) as f64
    }

    /// How much of `count` falls on a second of the period.
    pub fn per_second(&self, count: u64) -> f64 {
        self.share(count) * 1e6
    }

    /// The time in which images have waited to be accepted.
    pub fn waited_us(&self) -> u64 {
        self.uploading_us.saturating_add(self.storing_us).saturating_add(self.committing_us)
    }

    /// The entry of a node, which is added if it is missing. `None` if there are too many.
    pub fn peer(&mut self, node: NodeId) -> Option<&mut PeerLoad> {
        if self.peers.len() < PEER_LOADS_MAX && self.peers.iter().all(|peer| peer.node != node) {
            self.peers.push(PeerLoad { node, ..PeerLoad::default() });
        }
        self.peers.iter_mut().find(|peer| peer.node == node)
    }

    /// `longest` is for the times of the busiest connection, and `sum` for all others.
    fn combine(&mut self, other: &LoadCounters, sum: Combine, longest: Combine) {
        macro_rules! apply {
            ($how:ident, $own:ident, $other:ident: $($field:ident),*) => {
                $($own.$field = $how($own.$field, $other.$field);)*
            };
        }
        apply!(sum, self, other: elapsed_us, loaded_us, cpu_us, log_flushes, log_flush_us, backlog_rise, backlog_fall);
        apply!(sum, self, other: bytes_from_clients, bytes_to_clients, bytes_from_nodes, bytes_to_nodes);
        apply!(sum, self, other: accepted_images, accepted_bytes, acceptance_us, delivered_images);
        apply!(sum, self, other: uploading_us, storing_us, committing_us, arrivals, prompt_arrivals, turnaround_us);
        apply!(longest, self, other: from_sender_us, to_receiver_us, receiver_full_us);
        for (own, core) in self.cores.iter_mut().zip(&other.cores) {
            apply!(sum, own, core: running_us, runnable_us);
        }
        for (own, drive) in self.drives.iter_mut().zip(&other.drives) {
            apply!(sum, own, drive: busy_us, writes, write_bytes, write_us, reads, read_bytes, read_us);
        }
        for peer in &other.peers {
            if let Some(own) = self.peer(peer.node) {
                apply!(sum, own, peer: round_trips, queueing_us);
                apply!(longest, own, peer: receiving_us);
            }
        }
    }
}

impl CoreLoad {
    /// The time in which it had work.
    pub fn busy_us(&self) -> u64 {
        self.running_us.saturating_add(self.runnable_us)
    }
}

impl DriveLoad {
    /// The time of its reads and writes together.
    pub fn request_us(&self) -> u64 {
        self.write_us.saturating_add(self.read_us)
    }

    /// The mean time of a read or write.
    pub fn latency_us(&self) -> u64 {
        self.request_us() / self.writes.saturating_add(self.reads).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counters(images: u64, waited_us: u64) -> LoadCounters {
        LoadCounters {
            accepted_images: images,
            from_sender_us: waited_us,
            drives: vec![DriveLoad { writes: images, ..DriveLoad::default() }],
            peers: vec![PeerLoad { node: NodeId(2), receiving_us: waited_us, round_trips: images, queueing_us: 0 }],
            ..LoadCounters::default()
        }
    }

    #[test]
    fn cores_add_their_counts_but_not_the_times_of_their_connections() {
        let mut node = counters(1, 30);
        node.merge(&counters(2, 20));
        assert_eq!(node, counters(3, 30));
    }

    #[test]
    fn period_that_was_appended_is_the_difference() {
        let mut total = counters(1, 30);
        total.append(&counters(2, 20));
        assert_eq!(total, counters(3, 50));
        assert_eq!(total.since(&counters(1, 30)), counters(2, 20));
    }

    #[test]
    fn peers_are_bounded() {
        let mut load = LoadCounters::default();
        assert_eq!((1..=100).filter(|node| load.peer(NodeId(*node)).is_some()).count(), PEER_LOADS_MAX);
        assert!(load.peer(NodeId(1)).is_some());
    }
}
