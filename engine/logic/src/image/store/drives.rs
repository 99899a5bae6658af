//! Balances chunks over a core's drives: the one with the fewest blocks being written gets the next chunk, and equal
//! ones take turns. So a slow drive gets less, and a full or failed one is skipped.
//!
//! The id of a chunk file tells its drive. Reservations and birth numbers belong to the whole store.

// Stored images are not rebalanced: they move only off a drive that fails, and off the data directory.

use std::collections::BTreeMap;
use std::ops::Range;

use proto::client::DriveStatus;
use proto::ids::ObjectId;
use proto::limits::{BLOCK_BYTES, CHUNK_BYTES_MAX, CHUNK_HEADER_BYTES};
use proto::time::Timestamp;

use crate::image::store::defrag::RecentDemand;
use crate::image::store::drive::{DriveHealth, StoreDrive, UnreadableChunk};
use crate::image::store::layout::{CHUNK_BLOCKS, SLOT_BYTES, drive_of, first_file};
use crate::image::store::slot::Slot;
use crate::image::store::space::{DriveRole, DriveSpace, FileAction};
use crate::io::events::{DiskError, DriveId, Extent, FileId, FilesystemSpace};
use crate::io::mutant::sized;
use crate::io::start::{ChunkFileIndex, DriveInfo};

/// Free and used space of one core's store.
#[derive(Debug)]
pub(crate) struct Drives {
    /// Ascending, at least one.
    pub(super) drives: Vec<StoreDrive>,
    /// Indexes into `drives`; the one that got a chunk last is at the end.
    rotation: Vec<usize>,
    pub(super) next_birth: u64,
    /// Blocks reserved for uploads that have begun, and not yet allocated.
    reserved_blocks: u64,
    demand: RecentDemand,
    /// The chunks whose last read failed.
    pub(super) unreadable: BTreeMap<ObjectId, Vec<UnreadableChunk>>,
}

impl Drives {
    /// Drives without files, ascending. With `drives_only`, the first one gets no chunks.
    pub fn new(found: Vec<DriveInfo>, reserve_bytes: u64, drives_only: bool) -> Drives {
        let mut drives = Vec::new();
        for DriveInfo { drive: id, path, id: marker_id, free_space } in found {
            let (mut space, _) = DriveSpace::recover([], free_space, reserve_bytes);
            space.number_files_from(first_file(id));
            drives.push(StoreDrive { id, path, marker_id, space, faults: DriveHealth::default() });
        }
        drives[0].space.role = if drives_only { DriveRole::Log } else { DriveRole::LogAndImages };
        Drives {
            rotation: (0..drives.len()).collect(),
            drives,
            next_birth: 1,
            reserved_blocks: 0,
            demand: RecentDemand::default(),
            unreadable: BTreeMap::new(),
        }
    }

    /// Takes over a file that was found. Returns the slots in use.
    pub fn load_file(&mut self, found: ChunkFileIndex) -> Vec<Slot> {
        let space = self.space_of(found.file);
        let slots = space.load_file(found);
        self.next_birth = space.next_birth().max(self.next_birth);
        slots
    }

    /// See `DriveSpace::slot_at`.
    pub fn slot_at(&self, file: FileId, block: u32) -> Option<Slot> {
        self.drives[self.index_of(drive_of(file))].space.slot_at(file, block)
    }

    /// The durable chunks of a file from that block on.
    pub fn slots_in(&self, file: FileId, block: u32) -> impl Iterator<Item = Slot> {
        self.slots_from(file, block).take_while(move |slot| slot.extent.file == file)
    }

    /// The durable chunks of a drive from that block of that file on.
    pub fn slots_from(&self, file: FileId, block: u32) -> impl Iterator<Item = Slot> {
        self.drives[self.index_of(drive_of(file))].space.slots_from(file, block)
    }

    /// Each drive, and its image bytes.
    pub fn stored(&self) -> impl Iterator<Item = (DriveId, u64)> {
        self.drives.iter().map(|drive| (drive.id, drive.space.image_bytes()))
    }

    /// All chunks so far have lower birth numbers.
    pub fn births_end(&self) -> u64 {
        self.next_birth
    }

    /// Runs each drive's maintenance and defragmentation. A drive that fails is left alone.
    pub fn on_tick(&mut self, writes_lists: bool) {
        self.demand.on_tick();
        let lacks_gaps = self.available_chunks() < self.demand.wanted_chunks();
        let mut elsewhere = 0;
        let healthy = self.drives.iter_mut().filter(|drive| !drive.faults.fails_reads());
        // The data directory comes last.
        for space in healthy.filter_map(StoreDrive::writable).rev() {
            space.reclaim_for_log(elsewhere, self.reserved_blocks);
            space.on_tick(writes_lists);
            space.defragment(sized(lacks_gaps, true));
            elsewhere += space.available_blocks();
        }
    }

    /// A file, and its blocks whose chunks are to be moved.
    pub fn draining(&self) -> Option<(FileId, Range<u32>)> {
        self.writable().find_map(|space| space.draining().map(|it| (it.file, it.blocks.clone())))
    }

    /// See `DriveSpace::end_draining`.
    pub fn end_draining(&mut self, file: FileId) {
        self.space_of(file).end_draining();
    }

    /// See `DriveSpace::on_file_removed`.
    pub fn on_file_removed(&mut self, file: FileId) {
        self.space_of(file).on_file_removed();
    }

    /// See `DriveSpace::is_exhausted`.
    pub fn is_exhausted(&self) -> bool {
        self.writable().all(DriveSpace::is_exhausted)
    }

    /// How many drives there are.
    pub fn count(&self) -> usize {
        self.drives.len()
    }

    /// Whether `blocks` more could be reserved.
    pub fn has_space_for(&self, blocks: u64) -> bool {
        blocks <= self.available_blocks()
    }

    /// Bytes that could still be reserved.
    pub fn available_bytes(&self) -> u64 {
        self.available_blocks().saturating_mul(BLOCK_BYTES as u64)
    }

    /// The largest image that fits into the free space, perhaps only after defragmenting.
    pub fn largest_image_bytes(&self) -> u64 {
        self.largest_with(self.healthy().map(DriveSpace::chunks_after_defrag).sum::<u64>().max(self.available_chunks()))
    }

    /// Notes the length of an offered image, which decides how much is defragmented.
    pub fn record_demand(&mut self, image_bytes: u64) {
        self.demand.record(image_bytes);
    }

    /// Whether an image does not fit as the gaps lie, but may once they are joined.
    pub fn must_defragment_for(&self, image_bytes: u64) -> bool {
        self.largest_with(self.available_chunks()) < image_bytes && self.may_defragment()
    }

    /// Whether contiguous space is lacking, and a drive may still gain some by defragmenting.
    pub fn may_defragment(&self) -> bool {
        self.available_chunks() < self.demand.wanted_chunks() && self.healthy().any(DriveSpace::may_defragment)
    }

    /// The largest image, if so many of the largest chunks fit.
    fn largest_with(&self, chunks: u64) -> u64 {
        let chunks = chunks.saturating_sub(self.reserved_blocks.div_ceil(CHUNK_BLOCKS.into()));
        if chunks > 0 {
            return chunks.saturating_mul(CHUNK_BYTES_MAX as u64);
        }
        let blocks = self.writable().map(DriveSpace::longest_run).max().unwrap_or(0).min(self.available_blocks());
        (blocks * BLOCK_BYTES as u64).saturating_sub(CHUNK_HEADER_BYTES as u64).min(CHUNK_BYTES_MAX as u64)
    }

    /// Image bytes on the drive that has the most.
    pub fn fullest_bytes(&self) -> u64 {
        self.drives.iter().map(|drive| drive.space.image_bytes()).max().unwrap_or(0)
    }

    /// Chunk files on disk.
    pub fn file_count(&self) -> u64 {
        self.drives.iter().map(|drive| drive.space.file_count()).sum()
    }

    /// What each drive holds, and its free space.
    pub fn statuses(&self) -> Vec<DriveStatus> {
        let status = |StoreDrive { path, space, faults, .. }: &StoreDrive| DriveStatus {
            path: path.clone(),
            image_bytes: space.image_bytes(),
            free_bytes: if faults.takes_writes() {
                space.available_blocks().saturating_mul(BLOCK_BYTES as u64)
            } else {
                0
            },
        };
        self.drives.iter().map(status).collect()
    }

    /// Of the free space on each drive, what lies in the files that exist.
    pub fn free_bytes(&self) -> Vec<u64> {
        let free_blocks = |drive: &StoreDrive| {
            if drive.faults.takes_writes() { drive.space.free_blocks.min(drive.space.available_blocks()) } else { 0 }
        };
        self.drives.iter().map(|drive| free_blocks(drive) * BLOCK_BYTES as u64).collect()
    }

    /// What must stay free on each filesystem.
    pub fn reserve_bytes(&self) -> u64 {
        self.drives[0].space.reserve()
    }

    /// Whether another core could use a file. If a drive has space for none, this core then gives up those that it can
    /// spare.
    pub fn share_files(&mut self, is_sharing: bool) {
        for drive in &mut self.drives {
            drive.space.maintenance.is_sharing = is_sharing;
        }
    }

    /// Sets blocks aside for an upload that begins.
    pub fn reserve(&mut self, blocks: u64) {
        self.reserved_blocks += blocks;
    }

    /// Takes back what was set aside and not allocated.
    pub fn release_reservation(&mut self, blocks: u64) {
        assert!(blocks <= self.reserved_blocks, "unpromise {blocks} of {}", self.reserved_blocks);
        self.reserved_blocks -= blocks;
    }

    /// An extent of `blocks`, or `None` until another file is open on some drive.
    pub fn allocate(&mut self, blocks: u32, is_small: bool) -> Option<Extent> {
        let Drives { drives, rotation, .. } = self;
        rotation.sort_by_key(|&at| {
            (drives[at].faults.fails_reads(), drives[at].space.is_crowding_the_log(), drives[at].space.writing_blocks())
        });
        let mut tries = rotation.iter().enumerate();
        let (turn, extent) =
            tries.find_map(|(turn, &at)| Some((turn, drives[at].writable()?.allocate(blocks, is_small)?)))?;
        rotation[turn..].rotate_left(1);
        Some(extent)
    }

    /// See `DriveSpace::free`.
    pub fn free(&mut self, extent: Extent) {
        self.forget_unreadable(extent);
        self.space_of(extent.file).free(extent);
    }

    /// See `Overwriter::mark_erased`.
    pub fn mark_erased(&mut self, extent: Extent) {
        self.space_of(extent.file).overwriter.mark_erased(extent);
    }

    /// Sets whether free blocks may still hold erased bytes.
    pub fn set_erase_pending(&mut self, is_owed: bool) {
        for drive in &mut self.drives {
            drive.space.overwriter.is_erase_pending = is_owed;
        }
    }

    /// Begins to overwrite all free blocks that may have bytes of images.
    pub fn begin_pass(&mut self) {
        for drive in &mut self.drives {
            drive.space.overwriter.begin_pass();
        }
    }

    /// Whether the overwriting pass has ended, on the drives that take writes.
    pub fn is_pass_over(&self) -> bool {
        self.writable().all(|space| space.overwriter.is_idle())
    }

    /// Whether the pass has skipped no file of those drives.
    pub fn was_pass_complete(&self) -> bool {
        !self.writable().any(|space| space.overwriter.has_skipped_files())
    }

    /// The free blocks to overwrite now. Ask until there are none. A chunk that finds no space gets its answer first.
    pub fn take_overwrite(&mut self, now: Timestamp) -> Option<Vec<Extent>> {
        if self.writable().all(DriveSpace::lacks_space) {
            return None;
        }
        self.drives.iter_mut().find_map(|drive| drive.writable()?.next_overwrite(now))
    }

    /// See `DriveSpace::on_overwritten`.
    pub fn on_overwritten(&mut self, file: FileId, is_done: bool, now: Timestamp) {
        self.space_of(file).on_overwritten(file, is_done, now);
    }

    /// A birth number for a new slot.
    pub fn next_birth(&mut self) -> u64 {
        self.next_birth += 1;
        self.next_birth - 1
    }

    /// The signature of a file's slots.
    pub fn signature(&self, file: FileId) -> u64 {
        self.drives[self.index_of(drive_of(file))].space.signature(file)
    }

    /// The slot as it lies in front of its chunk.
    pub fn encode(&self, slot: &Slot) -> [u8; SLOT_BYTES] {
        slot.encode(self.signature(slot.extent.file))
    }

    /// The chunk is durable.
    pub fn on_written(&mut self, slot: Slot) {
        self.space_of(slot.extent.file).on_written(slot);
    }

    /// What is to be done about the files now. Ask until there is nothing.
    pub fn take_action(&mut self) -> Option<FileAction> {
        self.drives.iter_mut().find_map(|drive| drive.writable()?.take_action())
    }

    /// See `DriveSpace::on_file_created`.
    pub fn on_file_created(&mut self, file: FileId, result: Result<u64, DiskError>) {
        self.space_of(file).on_file_created(file, result);
    }

    /// See `DriveSpace::on_file_opened`.
    pub fn on_file_opened(&mut self, file: FileId) {
        self.space_of(file).on_file_opened(file);
    }

    /// See `DriveSpace::on_file_unallocated`.
    pub fn on_file_unallocated(&mut self, file: FileId) {
        self.space_of(file).on_file_unallocated(file);
    }

    /// See `DriveSpace::on_file_forbidden`.
    pub fn on_file_forbidden(&mut self, file: FileId) {
        self.space_of(file).on_file_forbidden(file);
    }

    /// See `DriveSpace::on_file_closed`.
    pub fn on_file_closed(&mut self, file: FileId) {
        self.space_of(file).on_file_closed(file);
    }

    /// The log and snapshots may grow by `bytes`. Any drive may share its filesystem with them.
    pub fn on_log_growth(&mut self, bytes: u64) {
        for drive in &mut self.drives {
            drive.space.on_log_growth(bytes);
        }
    }

    /// Free space for new files on a drive now.
    pub fn on_free_space(&mut self, drive: DriveId, free_space: FilesystemSpace) {
        let at = self.index_of(drive);
        self.drives[at].space.on_free_space(free_space);
    }

    /// Gives up the pending allocation if no drive can satisfy it. Returns the extent size, in blocks, that fits
    /// nowhere.
    pub fn fail_pending_allocation(&mut self) -> Option<u32> {
        if !self.is_exhausted() {
            return None;
        }
        self.drives.iter_mut().filter_map(|drive| drive.writable()?.fail_pending_allocation()).max()
    }

    fn available_blocks(&self) -> u64 {
        self.writable().map(DriveSpace::available_blocks).sum::<u64>().saturating_sub(self.reserved_blocks)
    }

    fn available_chunks(&self) -> u64 {
        self.writable().map(DriveSpace::available_chunks).sum()
    }

    /// The drives that take writes and have no unreadable chunk.
    fn healthy(&self) -> impl Iterator<Item = &DriveSpace> {
        let healthy = self.drives.iter().filter(|drive| drive.faults.takes_writes() && !drive.faults.fails_reads());
        healthy.map(|drive| &drive.space)
    }

    fn writable(&self) -> impl Iterator<Item = &DriveSpace> {
        self.drives.iter().filter(|drive| drive.faults.takes_writes()).map(|drive| &drive.space)
    }

    pub(super) fn index_of(&self, id: DriveId) -> usize {
        self.drives.binary_search_by_key(&id, |drive| drive.id).expect("only the drives of the start are named")
    }

    pub(super) fn space_of(&mut self, file: FileId) -> &mut DriveSpace {
        let at = self.index_of(drive_of(file));
        &mut self.drives[at].space
    }
}

#[cfg(test)]
mod tests {
    use proto::ids::{Fingerprint, ObjectId};

    use super::*;
    use crate::image::store::layout::{FILE_BLOCKS, FILE_BYTES, TABLE_BYTES};

    /// Drives 0 and 5, with space for so many files.
    fn drives(files: Vec<ChunkFileIndex>, spaces: [u64; 2]) -> (Drives, Vec<Slot>) {
        let start = |(drive, files): (u64, u64)| DriveInfo {
            drive: DriveId(drive),
            path: format!("/{drive}"),
            id: String::new(),
            free_space: FilesystemSpace { free_bytes: files * FILE_BYTES },
        };
        let mut drives = Drives::new([0, 5].into_iter().zip(spaces).map(start).collect(), 0, false);
        let used = files.into_iter().flat_map(|file| drives.load_file(file)).collect();
        settle(&mut drives);
        (drives, used)
    }

    fn settle(drives: &mut Drives) {
        while let Some(step) = drives.take_action() {
            match step {
                FileAction::Create(file) => drives.on_file_created(file, Ok(7)),
                FileAction::Open(file) => drives.on_file_opened(file),
                FileAction::Close(file, _) | FileAction::List(file, _) => drives.on_file_closed(file),
                FileAction::Remove(file) => drives.on_file_removed(file),
            }
        }
    }

    fn slot(extent: Extent, birth: u64) -> Slot {
        let length = extent.blocks * 4096 - 512;
        let object =
            ObjectId { fingerprint: Fingerprint { length: length.into(), checksum: 1 }, ..ObjectId::default() };
        Slot { object, chunk: 0, length, crc32: 0, crc64: 0, extent, birth }
    }

    /// Writes a chunk, and returns its drive.
    fn write(drives: &mut Drives) -> Option<u64> {
        let extent = drives.allocate(256, false);
        if let Some(extent) = extent {
            drives.on_written(slot(extent, 1));
        }
        settle(drives);
        extent.map(|extent| drive_of(extent.file).0)
    }

    #[test]
    fn drives_take_turns_unless_one_is_still_writing() {
        let (mut drives, _) = drives(Vec::new(), [1, 1]);
        assert_eq!([(); 4].map(|()| write(&mut drives)), [0, 5, 0, 5].map(Some));
        let slow = drives.allocate(256, false).expect("room");
        assert_eq!([(); 3].map(|()| write(&mut drives)), [Some(5); 3]);
        drives.on_written(slot(slow, 1));
        assert_eq!(write(&mut drives), Some(0));
        let chunks = drives.statuses().into_iter().map(|drive| drive.image_bytes / (256 * 4096 - 512));
        assert_eq!(chunks.collect::<Vec<_>>(), [4, 5]);
    }

    #[test]
    fn chunks_are_refused_only_when_every_drive_is_full() {
        let (mut drives, _) = drives(Vec::new(), [1, 2]);
        assert!(
            drives.has_space_for(3 * u64::from(FILE_BLOCKS)) && !drives.has_space_for(3 * u64::from(FILE_BLOCKS) + 1)
        );
        for chunk in 0..3 * FILE_BLOCKS / 256 {
            assert!(write(&mut drives).is_some() && drives.fail_pending_allocation().is_none(), "chunk {chunk}");
        }
        assert_eq!(
            (write(&mut drives), drives.fail_pending_allocation(), drives.available_bytes()),
            (None, Some(256), 0)
        );
        drives.free(Extent { file: FileId(1), block: 0, blocks: 256 });
        assert_eq!(write(&mut drives), Some(0));
    }

    /// Of two slots for one chunk the younger one counts, whichever drives they are on.
    #[test]
    fn births_continue_after_the_youngest_slot_of_any_drive() {
        let file = |file, birth| {
            let mut table = vec![0; TABLE_BYTES];
            table[..SLOT_BYTES].copy_from_slice(&slot(Extent { file, block: 0, blocks: 1 }, birth).encode(7));
            ChunkFileIndex { file, signature: 7, table }
        };
        let (mut drives, used) = drives(vec![file(FileId(1), 4), file(first_file(DriveId(5)), 9)], [0, 0]);
        assert_eq!((used.len(), drives.next_birth(), drives.statuses()[1].image_bytes), (2, 10, 3584));
    }
}
