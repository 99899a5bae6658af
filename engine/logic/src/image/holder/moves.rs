//! The chunks that a holder is moving out of a file.

use crate::image::store::chunks::ChunkId;
use crate::image::store::slot::Slot;
use crate::seam::io::FileId;

/// The chunks that are being moved out of a file.
#[derive(Debug, Default)]
pub(super) struct Moves {
    pub at: Option<((FileId, u32), u32)>, // what is drained, and the next block to look at
    pub under_way: Vec<(Slot, u64)>,      // the originals, and when each began
    pub checked: Vec<Slot>,               // copies from before the start, which are being read to free their originals
}

impl Moves {
    /// The move of this chunk has ended. Returns it, if there was one.
    pub fn take(&mut self, id: ChunkId) -> Option<(Slot, u64)> {
        let at = self.under_way.iter().position(|(slot, _)| ChunkId::of(slot) == id)?;
        Some(self.under_way.swap_remove(at))
    }

    pub fn has(&self, id: ChunkId) -> bool {
        self.under_way.iter().any(|(slot, _)| ChunkId::of(slot) == id)
    }
}
