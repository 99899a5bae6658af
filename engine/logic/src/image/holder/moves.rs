//! Compaction: moves the chunks out of a file that its drive wants drained. That needs no log record.
//!
//! ```text
//! read and verified -> copy written and durable -> the index points to the copy -> the original is freed
//! ```
//! After a crash a start may find both. It keeps both until it has read one: see `spares`.

use proto::time::Timestamp;

use crate::image::store::chunks::ChunkId;
use crate::image::store::slot::Slot;
use crate::io::events::FileId;

/// The chunks that are being moved out of a file.
#[derive(Debug, Default)]
pub(super) struct ChunkMoves {
    /// The file being drained with the end of its block range, and the next block to look at.
    pub cursor: Option<((FileId, u32), u32)>,
    /// The original slots, and when each move began.
    pub in_flight: Vec<(Slot, Timestamp)>,
    /// Copies from before the start, which are being read to free their originals.
    pub verifying: Vec<Slot>,
}

impl ChunkMoves {
    /// Removes and returns the move of this chunk, if there is one.
    pub fn take(&mut self, id: ChunkId) -> Option<(Slot, Timestamp)> {
        let cursor = self.in_flight.iter().position(|(slot, _)| ChunkId::from_slot(slot) == id)?;
        Some(self.in_flight.swap_remove(cursor))
    }

    pub fn contains(&self, id: ChunkId) -> bool {
        self.in_flight.iter().any(|(slot, _)| ChunkId::from_slot(slot) == id)
    }
}
