//! Estimates the memory that the state uses, against the budget of the smallest member. Each item has a fixed cost, so
//! every node computes the same figure.
//!
//! Over budget, only requests that grow the state are refused, and only the default history is deleted to free memory.

// A state that is above its budget still opens.

use proto::capacity::{ITEM_COST_BYTES, MemoryUsage, NodeCapacity};
use proto::limits::CHUNK_BYTES_MAX;

/// The bytes counted for an image and for its first chunk on a holder.
const IMAGE_COST: u64 = 64;
// In each inbox, a waiting image counts 8 bytes, and a retained one 20.
const PLACE_COST: u64 = 8;
const RETAINED_COST: u64 = 20;
/// For an image in an ordered pool, beside its place.
const ORDERED_COST: u64 = 112;
const CHUNK_COST: u64 = 44;
const SESSION_COST: u64 = 64;
const DECISION_COST: u64 = 32;

/// How many of each thing the state has.
pub(crate) struct ItemCounts {
    pub sessions: u64,
    pub decisions: u64,
    pub senders: u64,
    pub images: u64,
    pub image_bytes: u64,
    pub places: u64,
    pub retained: u64,
    /// Images of ordered pools.
    pub ordered: u64,
    /// Images of pools that a worker has had.
    pub attempted: u64,
    /// All other items, which cost `ITEM_COST_BYTES` each.
    pub items: u64,
}

impl ItemCounts {
    pub fn memory(&self, smallest: NodeCapacity) -> MemoryUsage {
        let mut memory = MemoryUsage::default();
        memory.node = smallest.node;
        memory.image_bytes_max = image_bytes_max(smallest);
        memory.key_bytes_max = smallest.memory_bytes - memory.image_bytes_max;
        memory.key_bytes =
            self.sessions * SESSION_COST + self.decisions * DECISION_COST + self.senders * ITEM_COST_BYTES;
        memory.image_bytes = self.images * IMAGE_COST
            + self.places * PLACE_COST
            + self.retained * RETAINED_COST
            + self.ordered * ORDERED_COST
            + self.image_bytes / CHUNK_BYTES_MAX as u64 * CHUNK_COST
            + (self.attempted + self.items) * ITEM_COST_BYTES;
        memory
    }

    /// Whether fresh images may be leased. An attempted image costs more than a fresh one, so over budget their number
    /// is capped.
    pub fn allows_attempts(&self, smallest: NodeCapacity) -> bool {
        self.memory(smallest).image_percent() < 100 || self.attempted * ITEM_COST_BYTES < image_bytes_max(smallest) / 4
    }
}

/// How many images could wait, if nothing else took memory.
pub(super) fn waiting_images_max(smallest: NodeCapacity) -> u64 {
    image_bytes_max(smallest) / (IMAGE_COST + PLACE_COST)
}

/// How many images the default history may retain: as many as fit into a tenth of the memory for images.
pub(crate) fn retained_images_max(smallest: NodeCapacity) -> u64 {
    image_bytes_max(smallest) / 10 / (IMAGE_COST + RETAINED_COST)
}

/// The memory for images: three quarters of the budget. The rest is for sessions.
fn image_bytes_max(smallest: NodeCapacity) -> u64 {
    smallest.memory_bytes - smallest.memory_bytes / 4
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "budget_test.rs"]
mod tests;
