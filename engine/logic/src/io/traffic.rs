//! Network counters of one core: bytes transferred, the nodes with which images queue up, and what TCP says of each
//! path; also how long images took. Core 0 judges the node's network by them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::AddAssign;
use std::time::Duration;

use proto::ids::NodeId;
use proto::paths::PacketCounts;

/// Images are timed by size, from 4 KiB to 64 MiB. Each class has twice the bytes of the one before.
pub(crate) const SIZE_CLASSES: usize = 16;
/// The first size class has the images below this.
const SMALLEST_CLASS_BYTES: u64 = 4096;

/// Bytes that have passed sockets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NetworkBytes {
    /// From clients and nodes.
    pub received: u64,
    /// The part of it that came from nodes.
    pub from_nodes: u64,
    /// To clients and nodes.
    pub sent: u64,
}

/// What TCP says of the control connections to one node, since it was last asked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TcpSample {
    /// What was sent and lost.
    pub packets: PacketCounts,
    /// The lowest smoothed round trip.
    pub round_trip: Duration,
    /// Whether any bytes were acknowledged.
    pub is_acknowledged: bool,
    /// Whether a connection retransmits, and has had no acknowledgement for `DOWN_AFTER`.
    pub is_silent: bool,
}

/// The queue on the way to another node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PathQueue {
    /// The longest recent delay. A queue that has just drained may fill again at any moment.
    pub delay: Duration,
    /// Whether images have just been seen to pass it, so that the other node lives.
    pub is_moving: bool,
}

/// The times from an image's last byte at its ingest to its acceptance.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AcceptanceTimes([ClassTimes; SIZE_CLASSES]);

/// Those of one size class.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClassTimes {
    pub images: u32,
    pub total: Duration,
}

/// A core's network traffic since its last report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CoreTraffic {
    /// The bytes.
    pub bytes: NetworkBytes,
    /// The nodes to or from which images went for storing.
    pub active: BTreeSet<NodeId>,
    /// The nodes with which images had a backlog.
    pub queued: BTreeSet<NodeId>,
    /// The nodes to which anything was sent on the control lane.
    pub tcp: BTreeMap<NodeId, TcpSample>,
    /// How long its senders' images took.
    pub accepted: AcceptanceTimes,
}

impl NetworkBytes {
    pub(crate) fn map(self, change: impl Fn(u64) -> u64) -> NetworkBytes {
        NetworkBytes { received: change(self.received), from_nodes: change(self.from_nodes), sent: change(self.sent) }
    }

    /// The larger of each count.
    pub(crate) fn max(self, other: NetworkBytes) -> NetworkBytes {
        NetworkBytes {
            received: self.received.max(other.received),
            from_nodes: self.from_nodes.max(other.from_nodes),
            sent: self.sent.max(other.sent),
        }
    }
}

impl AcceptanceTimes {
    pub(crate) fn add(&mut self, bytes: u64, took: Duration) {
        let class = (bytes / SMALLEST_CLASS_BYTES).checked_ilog2().map_or(0, |power| power as usize + 1);
        let times = &mut self.0[class.min(SIZE_CLASSES - 1)];
        times.images += 1;
        times.total += took;
    }

    pub(crate) fn classes(&self) -> &[ClassTimes; SIZE_CLASSES] {
        &self.0
    }
}

impl CoreTraffic {
    pub(crate) fn add_tcp(&mut self, node: NodeId, sample: TcpSample) {
        let merge = |all: &mut TcpSample| {
            all.packets += sample.packets;
            all.round_trip = all.round_trip.min(sample.round_trip);
            all.is_acknowledged |= sample.is_acknowledged;
            all.is_silent |= sample.is_silent;
        };
        self.tcp.entry(node).and_modify(merge).or_insert(sample);
    }
}

impl AddAssign for NetworkBytes {
    fn add_assign(&mut self, other: NetworkBytes) {
        self.received += other.received;
        self.from_nodes += other.from_nodes;
        self.sent += other.sent;
    }
}

impl AddAssign for CoreTraffic {
    fn add_assign(&mut self, other: CoreTraffic) {
        self.bytes += other.bytes;
        self.active.extend(other.active);
        self.queued.extend(other.queued);
        for (times, other) in self.accepted.0.iter_mut().zip(other.accepted.0) {
            times.images += other.images;
            times.total += other.total;
        }
        for (node, sample) in other.tcp {
            self.add_tcp(node, sample);
        }
    }
}
