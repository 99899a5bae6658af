//! Space allocation on one drive: which blocks of its chunk files are free, and which files take new chunks.
//!
//! ```text
//! Closed --Open--> Opening --> Open --another file is open--> Retiring --writes done: Close--> Closing --> Closed
//! ```
//! A chunk carries its slot, so nothing else must be written for it. The slots of a closed file are in its table, too,
//! and a start reads only that. Freeing writes nothing: what was freed is found again at a start, and the log says that
//! nobody needs it.
//!
//! Large chunks are taken from the beginning of a file and small ones from its end, so that they leave each other
//! space.

use proto::time::Timestamp;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::image::store::file_allocator::{ChunkFileState, FileAllocator};
use crate::image::store::layout::{CHUNK_BLOCKS, FILE_BLOCKS, FILE_BYTES, SLOT_BYTES};
use crate::image::store::overwriter::Overwriter;
use crate::image::store::slot::{Slot, slots_in, table_of};
use crate::image::store::slot_index::SlotIndex;
use crate::io::events::{DiskError, Extent, FileId, FilesystemSpace};
use crate::io::limits::POSITION_MAX;
use crate::io::start::ChunkFileIndex;

/// With fewer free blocks in the open files the next one is made ready.
const SPARE_BLOCKS: u32 = FILE_BLOCKS / 4;
/// Replaces `SPARE_BLOCKS` once chunks had to wait for a new file, until an old one is opened again. Making a file
/// takes many steps on a busy disk.
const SPARE_BLOCKS_GROWING: u32 = FILE_BLOCKS / 8 * 7;
/// A closed file with fewer free blocks is opened again only if there is no other space.
const WORTH_OPENING_BLOCKS: u32 = FILE_BLOCKS / 8;
/// Files that take new chunks. A start reads them completely.
pub(super) const OPEN_FILES_MAX: usize = 2;

/// An operation on a chunk file, which becomes an `Effect`.
#[derive(Debug, PartialEq, Eq)]
pub enum FileAction {
    /// Create the file.
    Create(FileId),
    /// Note that it takes new chunks.
    Open(FileId),
    /// Write its slot table, and note that it takes none.
    Close(FileId, Vec<u8>),
    /// Like `Close`, but with a list of slots in place of the whole table.
    List(FileId, Vec<u8>),
    /// Remove a closed file that has no chunk.
    Remove(FileId),
}

type Ranking = BTreeSet<(u32, Reverse<FileId>)>;

/// See `maintenance`.
#[derive(Debug, Default)]
pub(super) struct FileMaintenance {
    pub writes_lists: bool,
    /// Files that were last closed with a whole table, and are yet to be converted to a list.
    pub unlisted: BTreeSet<FileId>,
    pub draining: Option<Draining>,
    /// The file that is being emptied and removed for the log. See `log_reserve`.
    pub leaving: Option<FileId>,
    pub is_removing: bool,
    pub listing: Option<FileId>,
    /// Allows one conversion to a list in each tick.
    pub may_list: bool,
    pub ticks: u64,
    /// The fewest empty files at the recent checks.
    pub empty_min: usize,
    pub removable: usize,
    /// Another core could use a file.
    pub is_sharing: bool,
}

/// Chunks that are to be moved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Draining {
    /// Their file.
    pub file: FileId,
    /// Where they begin in it.
    pub blocks: Range<u32>,
    /// Whether that file takes chunks meanwhile.
    pub takes_chunks: bool,
}

/// How the attempts of `defrag` have gone.
#[derive(Debug, Default)]
pub(super) struct DefragAttempts {
    /// `free_blocks` and `free_chunks` before the last one.
    pub last: Option<(u64, u64)>,
    pub failures: u8,
}

/// What a drive is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DriveRole {
    #[default]
    Images,
    LogAndImages,
    Log,
}

/// Free and used space of one core on one drive.
#[derive(Debug, Default)]
pub struct DriveSpace {
    pub(super) files: BTreeMap<FileId, FileAllocator>,
    slots: SlotIndex,
    /// The closed files by their free blocks.
    pub(super) by_free: Ranking,
    /// The closed files by their longest run of free blocks.
    by_run: Ranking,
    pub(super) maintenance: FileMaintenance,
    pub(super) defrag: DefragAttempts,
    pub(super) overwriter: Overwriter,
    /// How many files are being closed.
    closing: usize,
    /// The files that are neither closed nor closing.
    pub(super) active: Vec<FileId>,
    /// A file is being made or opened.
    is_preparing: bool,
    /// `SPARE_BLOCKS` or `SPARE_BLOCKS_GROWING`.
    spare_blocks: u32,
    /// The smallest extent, in blocks, that no open file could allocate; 0 if nothing waits.
    pub(super) needed_blocks: u32,
    /// No other file can be opened or created for the allocation that waits.
    pub(super) is_stuck: bool,
    /// Why the last creation failed; cleared when it may do better.
    pub(super) refused: Option<DiskError>,
    next_file: u64,
    next_birth: u64,
    pub(super) filesystem: FilesystemSpace,
    reserve_bytes: u64,
    pub(super) role: DriveRole,
    /// How much the log and snapshots may still grow.
    pub(super) log_growth_bytes: u64,
    /// The free blocks of all files.
    pub(super) free_blocks: u64,
    /// How many of the largest chunks fit into the free runs of all files.
    pub(super) free_chunks: u64,
    /// Closed files that take no chunks until the disk has space for their holes.
    pub(super) unallocated: BTreeSet<FileId>,
    /// Their part of `free_blocks`.
    unallocated_blocks: u64,
    /// Blocks that are allocated, and neither written nor given back.
    writing_blocks: u64,
    /// Payload bytes of the durable chunks.
    image_bytes: u64,
}

impl DriveSpace {
    /// Takes over the files found on disk. Returns the slots in use: of overlapping ones the youngest.
    pub fn recover(
        files: impl IntoIterator<Item = ChunkFileIndex>,
        filesystem: FilesystemSpace,
        reserve_bytes: u64,
    ) -> (DriveSpace, Vec<Slot>) {
        let mut space = DriveSpace {
            spare_blocks: SPARE_BLOCKS,
            next_file: 1,
            next_birth: 1,
            filesystem,
            reserve_bytes,
            ..DriveSpace::default()
        };
        let used = files.into_iter().flat_map(|found| space.load_file(found)).collect();
        (space, used)
    }

    /// Takes over one file found on disk, as `recover` does.
    pub fn load_file(&mut self, ChunkFileIndex { file: id, signature, table }: ChunkFileIndex) -> Vec<Slot> {
        let mut file = FileAllocator::new(signature);
        let mut slots: Vec<Slot> = slots_in(&table, id, signature).collect();
        if table.len() > slots.len() * SLOT_BYTES {
            self.maintenance.unlisted.insert(id);
        }
        slots.sort_by_key(|slot| Reverse(slot.birth));
        self.next_birth = self.next_birth.max(slots.first().map_or(0, |youngest| youngest.birth + 1));
        slots.retain(|slot| file.take_exactly(slot.extent));
        slots.sort_unstable_by_key(|slot| slot.extent.block);
        for slot in &slots {
            self.slots.insert(slot);
        }
        self.image_bytes += slots.iter().map(|slot| u64::from(slot.length)).sum::<u64>();
        self.is_stuck = false;
        file.live_blocks = FILE_BLOCKS - file.free_blocks;
        self.add_file(id, file);
        self.overwriter.mark_stale(id);
        self.update_file(id, FileAllocator::close);
        slots
    }

    /// The durable chunks from that block of that file on.
    pub fn slots_from(&self, first: FileId, block: u32) -> impl Iterator<Item = Slot> {
        self.slots.iter_from(first, block)
    }

    /// The durable chunk that begins there.
    pub fn slot_at(&self, file: FileId, block: u32) -> Option<Slot> {
        self.slots.get(file, block)
    }

    /// New files get ids from `first` on, past those that exist.
    pub fn number_files_from(&mut self, first: FileId) {
        self.next_file = self.next_file.max(first.0);
    }

    /// Blocks that could still be allocated, files not yet made included.
    pub fn available_blocks(&self) -> u64 {
        let usable = self.free_blocks - self.unallocated_blocks;
        (usable + self.creatable_files() * u64::from(FILE_BLOCKS)).saturating_sub(self.owed_blocks())
    }

    /// How many of the largest chunks fit into that free space.
    pub fn available_chunks(&self) -> u64 {
        let chunks = self.free_chunks + self.creatable_files() * u64::from(FILE_BLOCKS / CHUNK_BLOCKS);
        chunks.min(self.available_blocks() / u64::from(CHUNK_BLOCKS))
    }

    /// The most blocks in a row of that free space, in the files that exist.
    pub fn longest_run(&self) -> u64 {
        let open = self.active.iter().map(|id| self.files[id].longest_run());
        let longest = open.chain(self.by_run.last().map(|(blocks, _)| *blocks)).max();
        u64::from(longest.unwrap_or(0)).min(self.available_blocks())
    }

    fn creatable_files(&self) -> u64 {
        let new_files = if self.refused.is_some() { 0 } else { self.new_files() };
        new_files + u64::from(self.maintenance.is_removing && self.filesystem.free_bytes >= self.reserve())
    }

    /// Blocks that are being written.
    pub fn writing_blocks(&self) -> u64 {
        self.writing_blocks
    }

    /// Payload bytes of the durable chunks.
    pub fn image_bytes(&self) -> u64 {
        self.image_bytes
    }

    /// Chunk files on disk.
    pub fn file_count(&self) -> u64 {
        self.files.len() as u64
    }

    /// An extent of `blocks`, for one large chunk or for small ones, or `None` until another file is open.
    pub fn allocate(&mut self, blocks: u32, is_small: bool) -> Option<Extent> {
        for &id in &self.active {
            let takes_chunks = self.takes_chunks(id);
            let file = self.files.get_mut(&id).expect("an active file exists");
            let chunks_before = file.free_chunks;
            if file.state == ChunkFileState::Open
                && takes_chunks
                && let Some(block) = file.take(blocks, is_small)
            {
                self.free_blocks -= u64::from(blocks);
                self.free_chunks -= u64::from(chunks_before - file.free_chunks);
                self.writing_blocks += u64::from(blocks);
                return Some(Extent { file: id, block, blocks });
            }
        }
        if self.needed_blocks == 0 || blocks < self.needed_blocks {
            self.needed_blocks = blocks;
            self.is_stuck = false;
        }
        None
    }

    /// Gives an extent back. Its slot stays on disk until its blocks are used again.
    pub fn free(&mut self, extent: Extent) {
        let slot = self.slots.remove(extent);
        self.overwriter.mark_stale(extent.file);
        self.update_file(extent.file, |file| {
            file.release(extent);
            file.live_blocks -= slot.map_or(0, |_| extent.blocks);
        });
        match slot {
            Some(slot) => self.image_bytes -= u64::from(slot.length),
            None => self.writing_blocks -= u64::from(extent.blocks),
        }
        self.free_blocks += u64::from(extent.blocks);
        if self.unallocated.contains(&extent.file) {
            self.unallocated_blocks += u64::from(extent.blocks);
        }
        self.is_stuck = false;
    }

    /// The free blocks to overwrite now, all in one file. No chunk gets them until `on_overwritten`.
    pub(super) fn next_overwrite(&mut self, now: Timestamp) -> Option<Vec<Extent>> {
        if self.overwriter.is_idle() {
            return None;
        }
        let extents = self.overwriter.next_batch(&self.files, now, self.writing_blocks > 0);
        self.update_file(extents.first()?.file, |file| file.withhold(&extents));
        Some(extents)
    }

    /// Returns the blocks of `next_overwrite` to the allocator.
    pub(super) fn on_overwritten(&mut self, id: FileId, is_done: bool, now: Timestamp) {
        let extents = self.overwriter.on_batch_done(id, is_done, now);
        self.update_file(id, |file| {
            for extent in extents {
                file.release(extent);
            }
        });
        self.is_stuck = false;
    }

    /// A birth number for a new slot.
    pub fn next_birth(&mut self) -> u64 {
        self.next_birth += 1;
        self.next_birth - 1
    }

    /// The signature of a file's slots.
    pub fn signature(&self, file: FileId) -> u64 {
        self.files[&file].signature
    }

    /// The slot as it lies in front of its chunk.
    pub fn encode(&self, slot: &Slot) -> [u8; SLOT_BYTES] {
        slot.encode(self.signature(slot.extent.file))
    }

    /// The chunk is durable.
    pub fn on_written(&mut self, slot: Slot) {
        assert!(slot.birth <= POSITION_MAX, "birth {}", slot.birth);
        self.slots.insert(&slot);
        self.update_file(slot.extent.file, |file| file.live_blocks += slot.extent.blocks);
        self.writing_blocks -= u64::from(slot.extent.blocks);
        self.image_bytes += u64::from(slot.length);
    }

    /// What is to be done about the files now. Ask until there is nothing.
    pub fn take_action(&mut self) -> Option<FileAction> {
        let is_quiet = |file: &FileAllocator| {
            file.state == ChunkFileState::Retiring && file.free_blocks + file.live_blocks == FILE_BLOCKS
        };
        if let Some(at) = self.active.iter().position(|id| is_quiet(&self.files[id])) {
            let id = self.active.remove(at);
            return Some(self.close(id));
        }
        self.take_leaving().or_else(|| self.prepare()).or_else(|| self.take_maintenance())
    }

    /// Makes another file ready for chunks, if one is needed.
    fn prepare(&mut self) -> Option<FileAction> {
        let open = self.active.iter().map(|id| &self.files[id]).filter(|file| file.state == ChunkFileState::Open);
        let has_spare = open.map(|file| file.free_blocks).sum::<u32>() >= self.spare_blocks;
        self.is_stuck |= self.role == DriveRole::Log;
        if self.is_preparing || self.is_stuck || (has_spare && self.needed_blocks == 0) {
            return None;
        }
        self.is_preparing = true;
        if let Some(id) = self.closed_with(WORTH_OPENING_BLOCKS) {
            return Some(self.open(id));
        }
        if self.refused.is_none() && self.new_files() > 0 {
            return Some(FileAction::Create(FileId(self.next_file)));
        }
        if self.needed_blocks > 0
            && let Some(id) = self.closed_with(1)
        {
            return Some(self.open(id));
        }
        self.is_preparing = false;
        self.is_stuck = true;
        None
    }

    /// The file is there, with this signature, or why it could not be made.
    pub fn on_file_created(&mut self, file: FileId, result: Result<u64, DiskError>) {
        assert!(self.is_preparing && file == FileId(self.next_file), "a file that nobody asked for");
        self.refused = result.err();
        self.is_preparing = false;
        if let Ok(signature) = result {
            if self.needed_blocks > 0 && !self.files.is_empty() {
                self.spare_blocks = SPARE_BLOCKS_GROWING;
            }
            // The next measurement may be a second away.
            self.filesystem.free_bytes = self.filesystem.free_bytes.saturating_sub(FILE_BYTES);
            self.add_file(file, FileAllocator::new(signature));
            self.on_open(file);
        }
    }

    /// The file takes new chunks.
    pub fn on_file_opened(&mut self, file: FileId) {
        if self.maintenance.listing == Some(file) {
            self.active.push(file);
            return self.update_file(file, |file| file.state = ChunkFileState::Retiring);
        }
        assert!(self.is_preparing, "a file that nobody asked for");
        self.is_preparing = false;
        self.spare_blocks = SPARE_BLOCKS;
        self.on_open(file);
    }

    /// The file could not be opened: a copy has left it with holes, and the disk has no space for them.
    pub fn on_file_unallocated(&mut self, file: FileId) {
        self.on_file_forbidden(file);
        // The last measurement may be older than that.
        self.filesystem.free_bytes = self.filesystem.free_bytes.min(self.reserve());
    }

    /// The file could not be opened. It is avoided like one with holes, and tried again with those.
    pub fn on_file_forbidden(&mut self, file: FileId) {
        if self.maintenance.listing.take_if(|listed| *listed == file).is_none() {
            self.is_preparing = false;
        }
        self.update_file(file, FileAllocator::close);
        if self.unallocated.insert(file) {
            self.unallocated_blocks += u64::from(self.files[&file].free_blocks);
        }
    }

    /// Lets the files with holes be tried again, since there may be space now.
    pub(super) fn retry_unallocated(&mut self) {
        self.is_stuck &= self.unallocated.is_empty();
        self.unallocated.clear();
        self.unallocated_blocks = 0;
    }

    /// The file takes no new chunks, and its table is complete.
    pub fn on_file_closed(&mut self, file: FileId) {
        self.maintenance.listing.take_if(|listed| *listed == file);
        self.closing -= 1;
        self.update_file(file, FileAllocator::close);
        self.is_stuck = false;
    }

    /// The log and snapshots may grow by `bytes`.
    pub fn on_log_growth(&mut self, bytes: u64) {
        self.is_stuck &= bytes >= self.log_growth_bytes;
        self.log_growth_bytes = bytes;
    }

    /// Bytes of the filesystem that chunk files never take: a full node must still write the records that free images.
    pub(super) fn reserve(&self) -> u64 {
        self.reserve_bytes.max(self.log_growth_bytes)
    }

    /// Free space for new files now.
    pub fn on_free_space(&mut self, filesystem: FilesystemSpace) {
        let had_bytes = std::mem::replace(&mut self.filesystem, filesystem).free_bytes;
        // A creation may fail with less than a file's bytes free, and then it needs more than there were.
        let is_still_full = self.new_files() == 0 || filesystem.free_bytes <= had_bytes;
        if !is_still_full {
            self.retry_unallocated();
        }
        self.refused = self.refused.filter(|error| *error == DiskError::NoSpace && is_still_full);
        self.is_stuck &= self.refused.is_some() || self.new_files() == 0;
    }

    /// Files that there is space for.
    pub(super) fn new_files(&self) -> u64 {
        self.filesystem.free_bytes.saturating_sub(self.reserve()) / FILE_BYTES
    }

    /// Gives up the pending allocation if nothing can satisfy it now. Returns the extent size, in blocks, that does not
    /// fit.
    pub fn fail_pending_allocation(&mut self) -> Option<u32> {
        if self.is_exhausted() { Some(std::mem::take(&mut self.needed_blocks)) } else { None }
    }

    /// Whether a chunk found no space, and no file can give it any now.
    pub fn is_exhausted(&self) -> bool {
        self.lacks_space()
            && self.closing == 0
            && self.maintenance.listing.is_none()
            && !self.maintenance.is_removing
            && !self.overwriter.is_writing()
    }

    /// Like `is_exhausted`, but operations in flight may still free space.
    pub(super) fn lacks_space(&self) -> bool {
        self.needed_blocks > 0 && self.is_stuck
    }

    /// Changes a file, and keeps `by_free`, `by_run` and `free_chunks` up to date.
    pub(super) fn update_file(&mut self, id: FileId, update_file: impl FnOnce(&mut FileAllocator)) {
        let file = self.files.get_mut(&id).expect("an extent lies in a file that exists");
        if file.state == ChunkFileState::Closed {
            self.by_free.remove(&(file.free_blocks, Reverse(id)));
            self.by_run.remove(&(file.run_blocks, Reverse(id)));
        }
        self.free_chunks -= u64::from(file.free_chunks);
        update_file(file);
        self.free_chunks += u64::from(file.free_chunks);
        if file.state == ChunkFileState::Closed {
            self.by_free.insert((file.free_blocks, Reverse(id)));
            self.by_run.insert((file.run_blocks, Reverse(id)));
        }
    }

    /// A closed file with so many free blocks, and enough of them in a row: the emptiest, or that with the most in a
    /// row.
    fn closed_with(&self, blocks: u32) -> Option<FileId> {
        let best =
            |ranking: &Ranking| ranking.iter().rev().map(|(_, Reverse(id))| *id).find(|id| self.takes_chunks(*id));
        let has_capacity =
            |file: &FileAllocator| file.free_blocks >= blocks && file.run_blocks >= self.needed_blocks.max(1);
        [&self.by_free, &self.by_run].into_iter().filter_map(best).find(|id| has_capacity(&self.files[id]))
    }

    fn close(&mut self, id: FileId) -> FileAction {
        self.update_file(id, |file| file.state = ChunkFileState::Closing);
        self.closing += 1;
        let signature = self.signature(id);
        let slots = self.slots.iter_from(id, 0).take_while(|slot| slot.extent.file == id);
        if !self.maintenance.writes_lists {
            self.maintenance.unlisted.insert(id);
            return FileAction::Close(id, table_of(slots, signature));
        }
        self.maintenance.unlisted.remove(&id);
        FileAction::List(id, slots.map(|slot| slot.encode(signature)).collect::<Vec<_>>().into_flattened())
    }

    pub(super) fn open(&mut self, id: FileId) -> FileAction {
        self.update_file(id, |file| file.state = ChunkFileState::Opening);
        FileAction::Open(id)
    }

    fn on_open(&mut self, id: FileId) {
        self.update_file(id, |file| file.state = ChunkFileState::Open);
        self.active.push(id);
        self.needed_blocks = 0;
        self.is_stuck = false;
        let open: Vec<FileId> =
            self.active.iter().copied().filter(|id| self.files[id].state == ChunkFileState::Open).collect();
        if open.len() > OPEN_FILES_MAX {
            let fullest = open
                .into_iter()
                .filter(|other| *other != id)
                .min_by_key(|id| self.files[id].free_blocks)
                .expect("there are some");
            self.update_file(fullest, |file| file.state = ChunkFileState::Retiring);
        }
    }

    fn add_file(&mut self, id: FileId, file: FileAllocator) {
        self.free_blocks += u64::from(file.free_blocks);
        self.free_chunks += u64::from(file.free_chunks);
        assert!(self.files.insert(id, file).is_none(), "chunk file {id:?} twice");
        self.next_file = self.next_file.max(id.0 + 1);
    }
}

#[cfg(test)]
#[path = "space_test.rs"]
mod tests;
