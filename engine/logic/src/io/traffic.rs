//! Network counters of one core: bytes transferred, and the nodes with which images queue up. Core 0 detects a slow
//! network port from them.

use std::collections::BTreeSet;
use std::ops::AddAssign;

use proto::ids::NodeId;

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

/// A core's network traffic since its last report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CoreTraffic {
    /// The bytes.
    pub bytes: NetworkBytes,
    /// The nodes to or from which images went for storing.
    pub active: BTreeSet<NodeId>,
    /// The nodes with which images had a backlog.
    pub queued: BTreeSet<NodeId>,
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
    }
}
