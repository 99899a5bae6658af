//! Gives space in the data directory back to the log, the snapshots and the gateway, by emptying and removing chunk
//! files.
//!
//! ```text
//! the reserve is short -> the emptiest file takes no chunks -> they move, to any drive -> it is empty: removed
//! ```
//! If the chunks fit nowhere and the log is in danger, the core counts one file's space as taken. So it refuses images
//! first, and its node counts as full, which moves copies to other nodes.

use crate::image::store::file_allocator::ChunkFileState;
use crate::image::store::layout::FILE_BLOCKS;
use crate::image::store::maintenance::CHECK_TICKS;
use crate::image::store::space::{DriveRole, DriveSpace, FileAction};

/// The free space that a core needs to do without a file, since not every gap fits a chunk.
const RECLAIM_BLOCKS: u64 = FILE_BLOCKS as u64 / 4 * 5;
/// A file that could not be emptied is replaced by another one within so many ticks.
const RETRY_TICKS: u64 = 5 * CHECK_TICKS;

impl DriveSpace {
    /// Whether this drive should give up files. None is created without the whole reserve, so files do not come and go.
    pub(super) fn is_crowding_the_log(&self) -> bool {
        match self.role {
            DriveRole::Images => false,
            DriveRole::LogAndImages => self.filesystem.free_bytes < self.reserve() / 4 * 3,
            DriveRole::Log => true,
        }
    }

    /// Free blocks that are held back for the log, and not available to images.
    pub(super) fn owed_blocks(&self) -> u64 {
        match self.role {
            DriveRole::LogAndImages if self.filesystem.free_bytes < self.log_growth_bytes / 2 => RECLAIM_BLOCKS,
            DriveRole::LogAndImages | DriveRole::Images => 0,
            DriveRole::Log => u64::MAX,
        }
    }

    /// Begins to empty a file if the log needs the space. The other drives have `elsewhere` free blocks, and uploads
    /// have `reserved` blocks.
    pub(super) fn reclaim_for_log(&mut self, elsewhere: u64, reserved: u64) {
        if self.maintenance.draining.is_some() || self.maintenance.is_removing {
            return;
        }
        let is_crowding = self.is_crowding_the_log();
        if self
            .maintenance
            .leaving
            .take_if(|_| !is_crowding || self.maintenance.ticks.is_multiple_of(RETRY_TICKS))
            .is_some()
        {
            self.is_stuck = false;
        }
        if !is_crowding || self.maintenance.leaving.is_some() {
            return;
        }
        let failed_last = self
            .candidates()
            .map(|(id, file)| (file.live_blocks > 0 && file.live_blocks == file.drained_to, file.live_blocks, id));
        let Some((_, live_blocks, id)) = failed_last.min() else { return };
        let own = if self.role == DriveRole::Log { (FILE_BLOCKS - live_blocks).into() } else { self.free_blocks };
        let needed = if self.owed_blocks() > 0 { FILE_BLOCKS.into() } else { RECLAIM_BLOCKS };
        if own + elsewhere >= needed + reserved {
            self.maintenance.leaving = Some(id);
            self.drain_whole(id);
        }
    }

    /// Removes the file chosen by `reclaim_for_log`, once it is empty.
    pub(super) fn take_leaving(&mut self) -> Option<FileAction> {
        let is_quiet = self.maintenance.draining.is_none() && !self.maintenance.is_removing;
        let id = self.maintenance.leaving.take_if(|id| {
            is_quiet
                && self.files[id].state == ChunkFileState::Closed
                && self.files[id].free_blocks == FILE_BLOCKS
                && self.overwriter.release(*id)
        })?;
        Some(self.remove(id))
    }
}
