//! The one definition of a last copy, for stopping, removing and rejoining a node.
//!
//! A node has the last copy of an image if no other holder is known to be able to read it. So a holder that is down,
//! silent or faulty does not count, and two absent nodes never rely on each other.
//!
//! One known fault puts all copies of its node in doubt. `can-stop` has no sample, so it doubts a holder whose scrub is
//! late, unless that of the node to stop is late too. With images on more than 256 sets of nodes, it assumes that any
//! nodes share some.

// A scrub can also be late because it waited for many new copies. That doubt lasts at most until its next pass ends.

use std::collections::BTreeSet;

use wire_derive::Wire;

use crate::ids::NodeId;

/// The most items of `NodeCondition::holder_sets`.
pub const HOLDER_SETS_MAX: usize = 256;
/// Objects in one `ClientReply::Missing`.
pub const MISSING_PAGE: usize = 1024;

/// The waiting and retained images that exactly these nodes store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = reply::HolderSet)]
#[non_exhaustive]
pub struct HolderSet {
    /// Ascending. Those that are down or gone are among them.
    pub nodes: Vec<NodeId>,
    /// The number of images.
    pub images: u64,
}

impl HolderSet {
    /// A set of nodes that stores this many images.
    pub fn new(nodes: Vec<NodeId>, images: u64) -> HolderSet {
        HolderSet { nodes, images }
    }
}

/// Whether `node` has the last copy of an image that is on these nodes.
pub fn is_last_copy(node: NodeId, holders: &[NodeId], mut reads_all: impl FnMut(NodeId) -> bool) -> bool {
    holders.contains(&node) && !holders.iter().any(|&other| other != node && reads_all(other))
}

/// The last copies on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LastCopies {
    /// The number of images.
    pub images: u64,
    /// The other nodes that should have some of them.
    pub unconfirmed_holders: BTreeSet<NodeId>,
}

impl LastCopies {
    /// Counts the last copies on `node`. `reads_all` says whether another node is known to be able to read its copies.
    pub fn count(node: NodeId, sets: &[HolderSet], mut reads_all: impl FnMut(NodeId) -> bool) -> LastCopies {
        let mut last = LastCopies::default();
        for set in sets.iter().filter(|set| is_last_copy(node, &set.nodes, &mut reads_all)) {
            last.images = last.images.saturating_add(set.images);
            last.unconfirmed_holders.extend(set.nodes.iter().filter(|other| **other != node));
        }
        last
    }
}
