//! The chunks that a holder is moving out of a file.

use crate::image::store::chunks::ChunkId;
use crate::image::store::slot::Slot;
use crate::io::events::FileId;

/// The chunks that are being moved out of a file.
#[derive(Debug, Default)]
pub(super) struct ChunkMoves {
    pub cursor: Option<((FileId, u32), u32)>, // what is drained, and the next block to look at
    pub in_flight: Vec<(Slot, u64)>,          // the originals, and when each began
    pub verifying: Vec<Slot>, // copies from before the start, which are being read to free their originals
}

impl ChunkMoves {
    /// The move of this chunk has ended. Returns it, if there was one.
    pub fn take(&mut self, id: ChunkId) -> Option<(Slot, u64)> {
        let cursor = self.in_flight.iter().position(|(slot, _)| ChunkId::from_slot(slot) == id)?;
        Some(self.in_flight.swap_remove(cursor))
    }

    pub fn contains(&self, id: ChunkId) -> bool {
        self.in_flight.iter().any(|(slot, _)| ChunkId::from_slot(slot) == id)
    }
}
