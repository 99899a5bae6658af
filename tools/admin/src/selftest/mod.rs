//! The self-test: has the nodes measure their drives, cores and paths, and says what to expect of them.

pub mod forecast;
pub mod outliers;
pub mod run;

use std::collections::BTreeMap;

use proto::ids::NodeId;
use proto::selftest::{CoreSpeed, DriveSpeed, PathSpeed};

/// What the nodes have measured.
#[derive(Clone, Debug, Default)]
pub struct Measurements {
    /// The data directory comes first.
    pub drives: BTreeMap<NodeId, Vec<DriveSpeed>>,
    /// By the number of the core.
    pub cores: BTreeMap<NodeId, Vec<CoreSpeed>>,
    /// By sender and recipient. The rate is that of several cores together.
    pub paths: BTreeMap<(NodeId, NodeId), PathSpeed>,
    /// The parts that were not measured: their node, and the reason.
    pub failures: Vec<(NodeId, String)>,
}

impl Measurements {
    /// The bytes per second that a node's drives store together.
    pub fn drive_rate(&self, node: NodeId) -> Option<u64> {
        Some(self.drives.get(&node)?.iter().filter_map(|drive| drive.bytes_per_second).sum())
    }

    /// The median time of a write to a node's log.
    pub fn flush_us(&self, node: NodeId) -> Option<u64> {
        Some(self.drives.get(&node)?.first()?.p50_us)
    }

    /// The bytes per second that leave a node. A path is as slow as its slower end, so the fastest one counts.
    pub fn send_rate(&self, node: NodeId) -> Option<u64> {
        self.paths.iter().filter(|((from, _), _)| *from == node).map(|(_, path)| path.bytes_per_second).max()
    }

    /// The same for those that reach it.
    pub fn receive_rate(&self, node: NodeId) -> Option<u64> {
        self.paths.iter().filter(|((_, to), _)| *to == node).map(|(_, path)| path.bytes_per_second).max()
    }

    /// The round trips from a node to the others.
    pub fn round_trips_us(&self, node: NodeId) -> impl Iterator<Item = u64> {
        self.paths.iter().filter(move |((from, _), _)| *from == node).map(|(_, path)| path.round_trip_us)
    }

    /// The lowest figures among a node's cores.
    pub fn slowest_core(&self, node: NodeId) -> Option<CoreSpeed> {
        let cores = self.cores.get(&node)?.iter();
        Some(CoreSpeed {
            cipher_bytes: cores.clone().map(|core| core.cipher_bytes).min()?,
            checksum_bytes: cores.map(|core| core.checksum_bytes).min()?,
        })
    }
}

#[cfg(test)]
mod selftest_test;
