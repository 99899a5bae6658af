//! Each node's memory and disk capacity, and the cluster's use of its memory budget.

use wire_derive::Wire;

use crate::ids::NodeId;

/// What the budget counts for an item that is not packed: an inbox, an image that a worker has had, a dedup record, a
/// list of holders or receivers.
pub const ITEM_COST_BYTES: u64 = 400;

/// The memory and disk capacity that a node reports. It is recorded only when it has changed much.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::Capacity)]
pub struct NodeCapacity {
    pub node: NodeId,
    /// Its budget for the replicated state and the index of its chunks.
    pub memory_bytes: u64,
    /// What it stores of images, and its free space.
    pub disk_bytes: u64,
    /// Most of its disk space is used: new copies prefer other nodes.
    pub is_filling: bool,
    /// Nearly all its disk space is used: its copies move to nodes that are not filling.
    pub is_full: bool,
}

/// The budget for memory and its use, by fixed costs for each item. It is the same on every node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::Memory)]
#[non_exhaustive]
pub struct MemoryUsage {
    /// The member with the least memory, which sets the budget.
    pub node: NodeId,
    /// What waiting images and their inboxes take.
    pub image_bytes: u64,
    /// Above this limit, new images get "no space".
    pub image_bytes_max: u64,
    /// What sessions and idempotency keys take.
    pub key_bytes: u64,
    /// Above this limit, new idempotency keys get "no space".
    pub key_bytes_max: u64,
}

impl MemoryUsage {
    /// How much of their share the images use, rounded down.
    pub fn image_percent(&self) -> u64 {
        self.image_bytes.saturating_mul(100) / self.image_bytes_max.max(1)
    }

    /// How much of their share the sessions and keys use, rounded down.
    pub fn key_percent(&self) -> u64 {
        self.key_bytes.saturating_mul(100) / self.key_bytes_max.max(1)
    }
}
