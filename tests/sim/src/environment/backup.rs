//! A backup of a whole cluster: all disks as they were at one moment.

use std::collections::BTreeMap;

use proto::ids::NodeId;

use crate::environment::disk::{CoreDisk, GroupDisk};
use crate::environment::node::SimNode;
use crate::environment::rejoin::DirectoryHistory;
use crate::faults::Fault;
use crate::invariants::cluster::Checks;
use crate::world::World;

/// A copy of all disks at one moment. What was committed then is part of it: after a restore, other records follow.
pub(crate) struct ClusterBackup {
    nodes: BTreeMap<NodeId, NodeBackup>,
    checks: Checks,
}

/// What a node had on its disks, and what the simulator knows of them.
struct NodeBackup {
    cores: Vec<CoreDisk>,
    group: GroupDisk,
    directory_history: DirectoryHistory,
    durable: BTreeMap<u64, u64>,
}

impl ClusterBackup {
    /// Restoring it leaves this node's disks as they are.
    pub(crate) fn without(mut self, node: NodeId) -> ClusterBackup {
        self.nodes.remove(&node);
        self
    }
}

impl World {
    /// Stops all nodes, copies their disks, and starts them again.
    pub(crate) fn back_up(&mut self) -> ClusterBackup {
        for node in self.nodes() {
            self.crash(node, Fault::Kill);
        }
        let copy = |(&id, node): (&NodeId, &SimNode)| {
            let directory_history = node.directory_history.clone();
            let durable = node.durable.clone();
            (id, NodeBackup { cores: node.cores.clone(), group: node.group.clone(), directory_history, durable })
        };
        let backup = ClusterBackup { nodes: self.nodes.iter().map(copy).collect(), checks: self.checks.clone() };
        self.start_again();
        backup
    }

    /// Puts all disks back, and starts the nodes.
    pub(crate) fn restore(&mut self, backup: ClusterBackup) {
        for node in self.nodes() {
            self.crash(node, Fault::Kill);
        }
        self.checks = backup.checks;
        for (id, kept) in backup.nodes {
            let node = self.nodes.get_mut(&id).expect("a known node");
            (node.cores, node.group, node.directory_history, node.durable) =
                (kept.cores, kept.group, kept.directory_history, kept.durable);
        }
        self.start_again();
    }

    /// Starts all nodes but those that were removed: their operator has retired them.
    fn start_again(&mut self) {
        for node in self.nodes() {
            if !self.is_removed(node) {
                self.start(node);
            }
        }
    }
}
