//! Gives the room of chunk files in the data directory back to the log, the snapshots and the gateway.
//!
//! ```text
//! the reserve is short -> the emptiest file takes no chunks -> they move, to any drive -> it is empty: removed
//! ```
//! If they fit nowhere and the log is in danger, the core counts a file's room as taken. So it refuses images first,
//! and its node counts as full, which moves copies to other nodes.

use crate::image::store::file::Stage;
use crate::image::store::layout::FILE_BLOCKS;
use crate::image::store::space::{FileStep, Role, Space};
use crate::image::store::upkeep::LOOK_TICKS;

/// The room that a core needs to do without a file, since not every gap fits a chunk.
const SHED_BLOCKS: u64 = FILE_BLOCKS as u64 / 4 * 5;
/// A file that could not be emptied is replaced by another one within so many ticks.
const RETRY_TICKS: u64 = 5 * LOOK_TICKS;

impl Space {
    /// Whether it should have fewer files. None is made without the whole reserve, so files do not come and go.
    pub(super) fn is_crowding_the_log(&self) -> bool {
        match self.role {
            Role::Images => false,
            Role::LogAndImages => self.room.free_bytes < self.reserve() / 4 * 3,
            Role::Log => true,
        }
    }

    /// Free blocks that are not room for images.
    pub(super) fn owed_blocks(&self) -> u64 {
        match self.role {
            Role::LogAndImages if self.room.free_bytes < self.log_growth_bytes / 2 => SHED_BLOCKS,
            Role::LogAndImages | Role::Images => 0,
            Role::Log => u64::MAX,
        }
    }

    /// Time passes. The other drives have room for `elsewhere` blocks, and uploads were promised `promised`.
    pub(super) fn shed(&mut self, elsewhere: u64, promised: u64) {
        if self.upkeep.draining.is_some() || self.upkeep.is_removing {
            return;
        }
        let is_crowding = self.is_crowding_the_log();
        if self.upkeep.leaving.take_if(|_| !is_crowding || self.upkeep.ticks.is_multiple_of(RETRY_TICKS)).is_some() {
            self.is_stuck = false;
        }
        if !is_crowding || self.upkeep.leaving.is_some() {
            return;
        }
        let failed_last = self
            .candidates()
            .map(|(id, file)| (file.live_blocks > 0 && file.live_blocks == file.drained_to, file.live_blocks, id));
        let Some((_, live_blocks, id)) = failed_last.min() else { return };
        let own = if self.role == Role::Log { (FILE_BLOCKS - live_blocks).into() } else { self.free_blocks };
        let needed = if self.owed_blocks() > 0 { FILE_BLOCKS.into() } else { SHED_BLOCKS };
        if own + elsewhere >= needed + promised {
            self.upkeep.leaving = Some(id);
            self.drain_whole(id);
        }
    }

    /// Removes that file once it is empty.
    pub(super) fn take_leaving(&mut self) -> Option<FileStep> {
        let is_quiet = self.upkeep.draining.is_none() && !self.upkeep.is_removing;
        let id = self.upkeep.leaving.take_if(|id| {
            is_quiet
                && self.files[id].stage == Stage::Closed
                && self.files[id].free_blocks == FILE_BLOCKS
                && self.remains.release(*id)
        })?;
        Some(self.remove(id))
    }
}
