//! What a drive does about its files in the background: it removes empty ones, gives old ones a list, and chooses one to drain when
//! room is short. The chunks of that one go into the gaps of the others, or else into those at its own end. So no file is kept in
//! reserve for that.

use std::cmp::Reverse;

use crate::image::store::file::{File, Stage};
use crate::image::store::layout::{FILE_BLOCKS, FILE_BYTES};
use crate::image::store::space::{FileStep, OPEN_FILES_MAX, Space};
use crate::seam::io::FileId;
use crate::seam::mutant::sized;

/// Ticks between two looks at the files.
const LOOK_TICKS: u64 = 20;
/// Files that stayed empty for so many looks are removed.
const EMPTY_LOOKS: u64 = 10;
/// So many of them stay, since an old file is ready sooner than a new one.
const SPARE_FILES: usize = 1;
/// The emptiest closed files that a look considers for draining.
const CANDIDATES_MAX: usize = 64;

impl Space {
    /// Time passes. `writes_lists`: every program that may open this directory reads them.
    pub fn on_tick(&mut self, writes_lists: bool) {
        self.upkeep.writes_lists = writes_lists;
        self.upkeep.may_list = writes_lists;
        self.upkeep.ticks += 1;
        let is_look = self.upkeep.ticks.is_multiple_of(sized(LOOK_TICKS, 3 * LOOK_TICKS));
        if !is_look && !self.is_hopeless() {
            return;
        }
        let is_short = sized(self.new_files() == 0 || self.refused.is_some(), true);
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

    /// The file whose chunks are to be moved, and the block before which. That part takes none until `end_draining`.
    pub fn draining(&self) -> Option<(FileId, u32)> {
        self.upkeep.draining
    }

    /// The first block of a file that may be allocated.
    pub(super) fn floor_of(&self, id: FileId) -> u32 {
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
            self.change(id, |file| file.stage = Stage::Closing);
            self.files.remove(&id);
            self.free_blocks -= u64::from(FILE_BLOCKS);
            self.upkeep.unlisted.remove(&id);
            self.upkeep.removable -= 1;
            self.upkeep.is_removing = true;
            return Some(FileStep::Remove(id));
        }
        if !std::mem::take(&mut self.upkeep.may_list) || self.lacking > 0 || self.upkeep.listing.is_some() {
            return None;
        }
        // It is opened first, so that a start does not believe a table that is half overwritten.
        let id = self.upkeep.unlisted.pop_first().filter(|id| self.files[id].stage == Stage::Closed)?;
        self.upkeep.listing = Some(id);
        Some(self.open(id))
    }

    fn empty_files(&self) -> impl Iterator<Item = FileId> {
        let empty = self.by_free.range((FILE_BLOCKS, Reverse(FileId(u64::MAX)))..);
        empty.map(|(_, Reverse(id))| *id).filter(|id| self.floor_of(*id) == 0)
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
        let closed = self.by_free.iter().rev().take(CANDIDATES_MAX).map(|(_, Reverse(id))| id);
        let candidates = closed.chain(&self.active).filter(|id| is_worth_it(&self.files[id]));
        let Some(&id) = candidates.min_by_key(|id| self.files[id].live_blocks) else { return };
        let file = &self.files[&id];
        let end = match fits_elsewhere(file) {
            true => FILE_BLOCKS,
            false => file.tail_with((2 * file.live_blocks).min(file.free_blocks / 2)),
        };
        self.upkeep.draining = Some((id, end));
        if end == FILE_BLOCKS && file.stage == Stage::Open {
            self.change(id, |file| file.stage = Stage::Retiring);
        }
    }
}
