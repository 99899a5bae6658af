//! Background maintenance of one drive's files: removes empty ones, converts old slot tables to lists, and picks a file
//! to compact when space is short. Its chunks go into the gaps of the others, so no file is kept in reserve.

use std::cmp::Reverse;

use crate::image::store::file_allocator::{ChunkFileState, FileAllocator};
use crate::image::store::layout::{CHUNK_BLOCKS, FILE_BLOCKS, FILE_BYTES};
use crate::image::store::space::{Draining, DriveSpace, FileAction, OPEN_FILES_MAX};
use crate::io::events::FileId;
use crate::io::mutant::sized;

/// Ticks between two checks of the files.
pub(super) const CHECK_TICKS: u64 = 20;
/// Files that stayed empty for this many checks are removed.
const EMPTY_CHECKS: u64 = 10;
/// This many empty files are kept, since an old file is ready sooner than a new one.
const SPARE_FILES: usize = 1;
/// How many of the emptiest closed files a check considers for draining.
const CANDIDATES_MAX: usize = 64;

impl DriveSpace {
    /// Checks the files when that is due. `writes_lists`: every release that may open this directory can read slot
    /// lists.
    pub fn on_tick(&mut self, writes_lists: bool) {
        self.maintenance.writes_lists = writes_lists;
        self.maintenance.may_list = writes_lists;
        self.maintenance.ticks += 1;
        let is_check_due = self.maintenance.ticks.is_multiple_of(sized(CHECK_TICKS, 3 * CHECK_TICKS));
        if is_check_due || self.is_exhausted() {
            self.check_files();
        }
    }

    /// Whether no further file can be made.
    pub(super) fn is_short(&self) -> bool {
        sized(self.new_files() == 0 || self.refused.is_some(), true)
    }

    fn check_files(&mut self) {
        let is_short = self.is_short();
        let empty = self.empty_files().count();
        self.maintenance.empty_min = self.maintenance.empty_min.min(empty);
        if self.maintenance.ticks.is_multiple_of(EMPTY_CHECKS * CHECK_TICKS) {
            // Another core may need the space of the spare ones.
            let spare = if is_short { 0 } else { SPARE_FILES };
            self.maintenance.removable =
                std::mem::replace(&mut self.maintenance.empty_min, empty).saturating_sub(spare);
        }
        if sized(is_short && self.maintenance.is_sharing, true) {
            self.maintenance.removable = empty;
        }
        if is_short && empty == 0 && self.maintenance.draining.is_none() {
            self.begin_draining();
        }
    }

    /// The chunks that are to be moved, until `end_draining`.
    pub fn draining(&self) -> Option<&Draining> {
        self.maintenance.draining.as_ref()
    }

    /// Whether chunks may be put into a file.
    pub(super) fn takes_chunks(&self, id: FileId) -> bool {
        self.maintenance.leaving != Some(id)
            && !self.unallocated.contains(&id)
            && self.draining().is_none_or(|it| it.file != id || it.takes_chunks)
    }

    /// What could be moved is moved. The file is tried again only when it has changed.
    pub fn end_draining(&mut self) {
        if let Some(draining) = self.maintenance.draining.take() {
            self.update_file(draining.file, |file| file.drained_to = file.live_blocks);
            self.is_stuck = false;
        }
    }

    /// The file of `FileAction::Remove` is gone.
    pub fn on_file_removed(&mut self) {
        self.maintenance.is_removing = false;
        self.filesystem.free_bytes = self.filesystem.free_bytes.saturating_add(FILE_BYTES);
        self.refused = None;
        self.is_stuck = false;
    }

    pub(super) fn take_maintenance(&mut self) -> Option<FileAction> {
        let may_remove = self.maintenance.removable > 0
            && !self.maintenance.is_removing
            && self.files.len() > sized(OPEN_FILES_MAX, 1);
        let empty = if may_remove { self.empty_files().next() } else { None };
        if let Some(id) = empty
            && self.overwriter.release(id)
        {
            self.maintenance.removable -= 1;
            return Some(self.remove(id));
        }
        if !std::mem::take(&mut self.maintenance.may_list)
            || self.needed_blocks > 0
            || self.maintenance.listing.is_some()
        {
            return None;
        }
        // It is opened first, so that a start does not believe a table that is half overwritten.
        let id = self.maintenance.unlisted.pop_first().filter(|id| self.files[id].state == ChunkFileState::Closed)?;
        self.maintenance.listing = Some(id);
        Some(self.open(id))
    }

    /// Removes a closed file that is empty.
    pub(super) fn remove(&mut self, id: FileId) -> FileAction {
        self.update_file(id, |file| file.state = ChunkFileState::Closing);
        self.files.remove(&id);
        self.retry_unallocated();
        self.free_blocks -= u64::from(FILE_BLOCKS);
        self.free_chunks -= u64::from(FILE_BLOCKS / CHUNK_BLOCKS);
        self.maintenance.unlisted.remove(&id);
        self.maintenance.is_removing = true;
        FileAction::Remove(id)
    }

    /// The emptiest closed files, and the open ones.
    pub(super) fn candidates(&self) -> impl Iterator<Item = (FileId, &FileAllocator)> {
        let closed = self.by_free.iter().rev().take(CANDIDATES_MAX).map(|(_, Reverse(id))| id);
        closed.chain(&self.active).map(|id| (*id, &self.files[id]))
    }

    fn empty_files(&self) -> impl Iterator<Item = FileId> {
        let empty = self.by_free.range((FILE_BLOCKS, Reverse(FileId(u64::MAX)))..);
        let is_busy = |id| self.maintenance.leaving == Some(id) || self.draining().is_some_and(|it| it.file == id);
        empty.map(|(_, Reverse(id))| *id).filter(move |id| !is_busy(*id))
    }

    /// Drains the emptiest file that holds only a few chunks. If another core needs a file, it may be up to half full.
    fn begin_draining(&mut self) {
        let sparse_blocks = if self.maintenance.is_sharing { FILE_BLOCKS / 2 } else { FILE_BLOCKS / 8 };
        let is_worth_it = |file: &FileAllocator| {
            let is_sparse = sized(file.state == ChunkFileState::Closed, true) && file.live_blocks <= sparse_blocks;
            let fits_elsewhere = self.available_blocks() >= u64::from(file.free_blocks + 2 * file.live_blocks);
            is_sparse && fits_elsewhere && ![0, file.drained_to].contains(&file.live_blocks)
        };
        let candidates = self.candidates().filter(|(_, file)| is_worth_it(file));
        if let Some((id, _)) = candidates.min_by_key(|(_, file)| file.live_blocks) {
            self.drain_whole(id);
        }
    }

    /// Has all chunks of a file moved to others.
    pub(super) fn drain_whole(&mut self, id: FileId) {
        self.drain(Draining { file: id, blocks: 0..FILE_BLOCKS, takes_chunks: false });
        if self.files[&id].state == ChunkFileState::Open {
            self.update_file(id, |file| file.state = ChunkFileState::Retiring);
        }
    }

    pub(super) fn drain(&mut self, draining: Draining) {
        self.maintenance.draining = Some(draining);
    }
}
