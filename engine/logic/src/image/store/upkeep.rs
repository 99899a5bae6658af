//! What a drive does about its files in the background: it removes empty ones, gives old ones a list, and chooses one to drain when
//! room is short. The chunks of that one go into the gaps of the others, or else into those at its own end. So no file is kept in
//! reserve for that.

use std::cmp::Reverse;
use std::ops::Range;

use crate::image::store::file::{File, Stage};
use crate::image::store::layout::{CHUNK_BLOCKS, FILE_BLOCKS, FILE_BYTES};
use crate::image::store::space::{FileStep, OPEN_FILES_MAX, Space};
use crate::seam::io::FileId;
use crate::seam::mutant::sized;

/// Ticks between two looks at the files.
pub(super) const LOOK_TICKS: u64 = 20;
/// Files that stayed empty for so many looks are removed.
const EMPTY_LOOKS: u64 = 10;
/// So many of them stay, since an old file is ready sooner than a new one.
const SPARE_FILES: usize = 1;
/// The emptiest closed files that a look considers for draining.
const CANDIDATES_MAX: usize = 64;
/// Gaps are joined only at some ticks. At the others, a chunk that waits in vain is refused.
const JOIN_TICKS: u64 = 4;
/// To join gaps, at most so many of the largest chunks move at a time. That must make room for one more.
const JOINED_CHUNKS_MAX: u32 = 16;

impl Space {
    /// Time passes. `writes_lists`: every program that may open this directory reads them.
    pub fn on_tick(&mut self, writes_lists: bool) {
        self.upkeep.writes_lists = writes_lists;
        self.upkeep.may_list = writes_lists;
        self.upkeep.ticks += 1;
        let is_look = self.upkeep.ticks.is_multiple_of(sized(LOOK_TICKS, 3 * LOOK_TICKS));
        let is_short = sized(self.new_files() == 0 || self.refused.is_some(), true);
        if is_look || self.is_hopeless() {
            self.look(is_short);
        }
        if is_short && self.upkeep.ticks.is_multiple_of(JOIN_TICKS) && self.upkeep.draining.is_none() {
            self.join_gaps();
        }
    }

    fn look(&mut self, is_short: bool) {
        let empty = self.empty_files().count();
        self.upkeep.empty_min = self.upkeep.empty_min.min(empty);
        if self.upkeep.ticks.is_multiple_of(EMPTY_LOOKS * LOOK_TICKS) {
            // Another core may need the space of the spare ones.
            let spare = if is_short { 0 } else { SPARE_FILES };
            self.upkeep.removable = std::mem::replace(&mut self.upkeep.empty_min, empty).saturating_sub(spare);
        }
        if sized(is_short && self.upkeep.is_sharing, true) {
            self.upkeep.removable = empty;
        }
        if is_short && empty == 0 && self.upkeep.draining.is_none() {
            self.begin_draining();
        }
    }

    /// The file whose chunks are to be moved, and the block before which it takes none until `end_draining`.
    pub fn draining(&self) -> Option<(FileId, u32)> {
        self.upkeep.draining
    }

    /// The first block of a file that may be allocated.
    pub(super) fn floor_of(&self, id: FileId) -> u32 {
        if self.upkeep.leaving == Some(id) {
            return FILE_BLOCKS;
        }
        self.upkeep.draining.filter(|(file, _)| *file == id).map_or(0, |(_, end)| end)
    }

    /// What could be moved is moved. The file is tried again only when it has changed.
    pub fn end_draining(&mut self) {
        if let Some((id, _)) = self.upkeep.draining.take() {
            self.change(id, |file| file.drained_to = file.live_blocks);
            self.is_stuck = false;
        }
    }

    /// The file of `FileStep::Remove` is gone.
    pub fn on_file_removed(&mut self) {
        self.upkeep.is_removing = false;
        self.room.free_bytes = self.room.free_bytes.saturating_add(FILE_BYTES);
        self.refused = None;
        self.is_stuck = false;
    }

    pub(super) fn take_upkeep(&mut self) -> Option<FileStep> {
        let may_remove =
            self.upkeep.removable > 0 && !self.upkeep.is_removing && self.files.len() > sized(OPEN_FILES_MAX, 1);
        if let Some(id) = may_remove.then(|| self.empty_files().next()).flatten() {
            self.upkeep.removable -= 1;
            return Some(self.remove(id));
        }
        if !std::mem::take(&mut self.upkeep.may_list) || self.lacking > 0 || self.upkeep.listing.is_some() {
            return None;
        }
        // It is opened first, so that a start does not believe a table that is half overwritten.
        let id = self.upkeep.unlisted.pop_first().filter(|id| self.files[id].stage == Stage::Closed)?;
        self.upkeep.listing = Some(id);
        Some(self.open(id))
    }

    /// Removes a closed file that is empty.
    pub(super) fn remove(&mut self, id: FileId) -> FileStep {
        self.change(id, |file| file.stage = Stage::Closing);
        self.files.remove(&id);
        self.free_blocks -= u64::from(FILE_BLOCKS);
        self.free_chunks -= u64::from(FILE_BLOCKS / CHUNK_BLOCKS);
        self.upkeep.unlisted.remove(&id);
        self.upkeep.is_removing = true;
        FileStep::Remove(id)
    }

    /// The emptiest closed files, and the open ones.
    pub(super) fn candidates(&self) -> impl Iterator<Item = (FileId, &File)> {
        let closed = self.by_free.iter().rev().take(CANDIDATES_MAX).map(|(_, Reverse(id))| id);
        closed.chain(&self.active).map(|id| (*id, &self.files[id]))
    }

    fn empty_files(&self) -> impl Iterator<Item = FileId> {
        let empty = self.by_free.range((FILE_BLOCKS, Reverse(FileId(u64::MAX)))..);
        empty.map(|(_, Reverse(id))| *id).filter(|id| self.floor_of(*id) == 0 && self.upkeep.draining != Some((*id, 0)))
    }

    /// Chooses the emptiest file whose free blocks are scattered, or that is kept for only a few chunks. For another core, it may
    /// be half full.
    fn begin_draining(&mut self) {
        let sparse_blocks = if self.upkeep.is_sharing { FILE_BLOCKS / 2 } else { FILE_BLOCKS / 8 };
        let fits_elsewhere = |file: &File| self.room_blocks() >= u64::from(file.free_blocks + 2 * file.live_blocks);
        let is_worth_it = |file: &File| {
            let is_scattered = file.free_blocks - file.longest_run() >= FILE_BLOCKS / 4;
            let is_sparse = sized(file.stage == Stage::Closed, true) && file.live_blocks <= sparse_blocks;
            (is_scattered || is_sparse && fits_elsewhere(file)) && ![0, file.drained_to].contains(&file.live_blocks)
        };
        let candidates = self.candidates().filter(|(_, file)| is_worth_it(file));
        let Some((id, file)) = candidates.min_by_key(|(_, file)| file.live_blocks) else { return };
        let end = match fits_elsewhere(file) {
            true => FILE_BLOCKS,
            false => file.tail_with((2 * file.live_blocks).min(file.free_blocks / 2)),
        };
        self.drain(id, 0..end, end);
    }

    /// Empties the stretch with the most small gaps, if large images are about to find no room.
    fn join_gaps(&mut self) {
        let was_futile = |(blocks, chunks)| self.free_blocks == blocks && self.free_chunks <= chunks;
        if self.free_chunks >= self.upkeep.wanted_chunks || self.upkeep.joined_at.is_some_and(was_futile) {
            return;
        }
        let Some((id, file)) = self.candidates().max_by_key(|(_, file)| file.scattered_blocks()) else { return };
        let (gained, blocks) = file.most_scattered(JOINED_CHUNKS_MAX * CHUNK_BLOCKS);
        self.upkeep.joined_at = Some((self.free_blocks, self.free_chunks));
        if gained >= CHUNK_BLOCKS {
            // Each chunk may take the place of the one before it, so room for the first one is enough.
            self.drain(id, blocks, 0);
        }
    }

    /// Has the chunks in these blocks moved. Meanwhile the file takes none before `floor`.
    pub(super) fn drain(&mut self, id: FileId, blocks: Range<u32>, floor: u32) {
        self.upkeep.draining = Some((id, floor));
        self.upkeep.moving = blocks;
        if floor == FILE_BLOCKS && self.files[&id].stage == Stage::Open {
            self.change(id, |file| file.stage = Stage::Retiring);
        }
    }
}
