//! Which drive gets a chunk: the one with the fewest blocks being written, and equal ones in turn. So a slow drive gets less, and a
//! full or failed one is passed over.
//!
//! The id of a chunk file tells its drive. Promises and birth numbers are those of the whole store.

use std::collections::BTreeMap;
use std::ops::Range;

use proto::client::DriveStatus;
use proto::ids::ObjectId;
use proto::limits::{BLOCK_BYTES, CHUNK_BYTES_MAX, CHUNK_HEADER_BYTES};

use crate::image::store::drive::{Drive, Faults, Unreadable};
use crate::image::store::joining::Demand;
use crate::image::store::layout::{CHUNK_BLOCKS, SLOT_BYTES, drive_of, first_file};
use crate::image::store::slot::Slot;
use crate::image::store::space::{FileStep, Role, Space};
use crate::seam::io::{DiskError, DriveId, Extent, FileId, Room};
use crate::seam::mutant::sized;
use crate::seam::start::{ChunkFileStart, DriveStart};

/// Free and used space of one core's store.
#[derive(Debug)]
pub(crate) struct Drives {
    pub(super) drives: Vec<Drive>, // ascending, at least one
    turns: Vec<usize>,             // places in `drives`; the one that got a chunk last is at the end
    pub(super) next_birth: u64,
    promised_blocks: u64, // to uploads begun, not yet allocated
    demand: Demand,
    pub(super) unreadable: BTreeMap<ObjectId, Vec<Unreadable>>, // the chunks whose last read failed
}

impl Drives {
    /// Drives without files, ascending. With `drives_only`, the first one gets no chunks.
    pub fn new(found: Vec<DriveStart>, reserve_bytes: u64, drives_only: bool) -> Drives {
        let mut drives = Vec::new();
        for DriveStart { drive: id, path, id: marker_id, room } in found {
            let (mut space, _) = Space::recover([], room, reserve_bytes);
            space.number_files_from(first_file(id));
            drives.push(Drive { id, path, marker_id, space, faults: Faults::default() });
        }
        drives[0].space.role = if drives_only { Role::Log } else { Role::LogAndImages };
        Drives {
            turns: (0..drives.len()).collect(),
            drives,
            next_birth: 1,
            promised_blocks: 0,
            demand: Demand::default(),
            unreadable: BTreeMap::new(),
        }
    }

    /// Takes over a file that was found. Returns the slots in use.
    pub fn take_over(&mut self, found: ChunkFileStart) -> Vec<Slot> {
        let space = self.space_of(found.file);
        let slots = space.take_over(found);
        self.next_birth = space.next_birth().max(self.next_birth);
        slots
    }

    /// See `Space::slot_at`.
    pub fn slot_at(&self, file: FileId, block: u32) -> Option<Slot> {
        self.drives[self.place(drive_of(file))].space.slot_at(file, block)
    }

    /// The durable chunks of a file from that block on.
    pub fn slots_in(&self, file: FileId, block: u32) -> impl Iterator<Item = Slot> {
        self.slots_from(file, block).take_while(move |slot| slot.extent.file == file)
    }

    /// The durable chunks of a drive from that block of that file on.
    pub fn slots_from(&self, file: FileId, block: u32) -> impl Iterator<Item = Slot> {
        self.drives[self.place(drive_of(file))].space.slots_from(file, block)
    }

    /// Each drive, and its image bytes.
    pub fn stored(&self) -> impl Iterator<Item = (DriveId, u64)> {
        self.drives.iter().map(|drive| (drive.id, drive.space.image_bytes()))
    }

    /// All chunks so far have lower birth numbers.
    pub fn births_end(&self) -> u64 {
        self.next_birth
    }

    /// See `Space::on_tick`. A drive that fails is left alone.
    pub fn on_tick(&mut self, writes_lists: bool) {
        self.demand.on_tick();
        let lacks_gaps = self.room_chunks() < self.demand.wanted_chunks();
        let mut elsewhere = 0;
        let sound = self.drives.iter_mut().filter(|drive| !drive.faults.fails_reads());
        // The data directory comes last.
        for space in sound.filter_map(Drive::writable).rev() {
            space.shed(elsewhere, self.promised_blocks);
            space.on_tick(writes_lists);
            space.join_gaps(sized(lacks_gaps, true));
            elsewhere += space.room_blocks();
        }
    }

    /// A file, and its blocks whose chunks are to be moved.
    pub fn draining(&self) -> Option<(FileId, Range<u32>)> {
        self.writable().find_map(|space| space.draining().map(|it| (it.file, it.blocks.clone())))
    }

    /// See `Space::end_draining`.
    pub fn end_draining(&mut self, file: FileId) {
        self.space_of(file).end_draining();
    }

    /// See `Space::on_file_removed`.
    pub fn on_file_removed(&mut self, file: FileId) {
        self.space_of(file).on_file_removed();
    }

    /// See `Space::is_hopeless`.
    pub fn is_hopeless(&self) -> bool {
        self.writable().all(Space::is_hopeless)
    }

    /// How many drives there are.
    pub fn count(&self) -> usize {
        self.drives.len()
    }

    /// Whether `blocks` more could be promised.
    pub fn has_room_for(&self, blocks: u64) -> bool {
        blocks <= self.room_blocks()
    }

    /// Bytes that could still be promised.
    pub fn room_bytes(&self) -> u64 {
        self.room_blocks().saturating_mul(BLOCK_BYTES as u64)
    }

    /// The largest image that fits into that room, perhaps after "busy".
    pub fn largest_image_bytes(&self) -> u64 {
        self.largest_with(self.tended().map(Space::joined_chunks).sum::<u64>().max(self.room_chunks()))
    }

    /// An image of this length was offered.
    pub fn expect(&mut self, image_bytes: u64) {
        self.demand.note(image_bytes);
    }

    /// Whether an image does not fit as the gaps lie, but may once they are joined.
    pub fn must_join_for(&self, image_bytes: u64) -> bool {
        self.largest_with(self.room_chunks()) < image_bytes && self.may_join()
    }

    /// See `Space::may_join`.
    pub fn may_join(&self) -> bool {
        self.room_chunks() < self.demand.wanted_chunks() && self.tended().any(Space::may_join)
    }

    /// The largest image, if so many of the largest chunks fit.
    fn largest_with(&self, chunks: u64) -> u64 {
        let chunks = chunks.saturating_sub(self.promised_blocks.div_ceil(CHUNK_BLOCKS.into()));
        if chunks > 0 {
            return chunks.saturating_mul(CHUNK_BYTES_MAX as u64);
        }
        let blocks = self.writable().map(Space::longest_run).max().unwrap_or(0).min(self.room_blocks());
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

    /// What each drive holds, and its room.
    pub fn statuses(&self) -> Vec<DriveStatus> {
        let status = |Drive { path, space, faults, .. }: &Drive| DriveStatus {
            path: path.clone(),
            image_bytes: space.image_bytes(),
            room_bytes: if faults.takes_writes() { space.room_blocks().saturating_mul(BLOCK_BYTES as u64) } else { 0 },
        };
        self.drives.iter().map(status).collect()
    }

    /// Of the room on each drive, what lies in the files that exist.
    pub fn free_bytes(&self) -> Vec<u64> {
        let free_blocks = |drive: &Drive| {
            if drive.faults.takes_writes() { drive.space.free_blocks.min(drive.space.room_blocks()) } else { 0 }
        };
        self.drives.iter().map(|drive| free_blocks(drive) * BLOCK_BYTES as u64).collect()
    }

    /// What must stay free on each filesystem.
    pub fn reserve_bytes(&self) -> u64 {
        self.drives[0].space.reserve()
    }

    /// Whether another core could use a file. If a drive has room for none, this core then gives up those that it can spare.
    pub fn share_files(&mut self, is_sharing: bool) {
        self.drives.iter_mut().for_each(|drive| drive.space.upkeep.is_sharing = is_sharing);
    }

    /// Sets blocks aside for an upload that begins.
    pub fn promise(&mut self, blocks: u64) {
        self.promised_blocks += blocks;
    }

    /// Takes back what was set aside and not allocated.
    pub fn unpromise(&mut self, blocks: u64) {
        assert!(blocks <= self.promised_blocks, "unpromise {blocks} of {}", self.promised_blocks);
        self.promised_blocks -= blocks;
    }

    /// An extent of `blocks`, or `None` until another file is open on some drive.
    pub fn allocate(&mut self, blocks: u32, is_small: bool) -> Option<Extent> {
        let Drives { drives, turns, .. } = self;
        turns.sort_by_key(|&at| {
            (drives[at].faults.fails_reads(), drives[at].space.is_crowding_the_log(), drives[at].space.writing_blocks())
        });
        let mut tries = turns.iter().enumerate();
        let (turn, extent) =
            tries.find_map(|(turn, &at)| Some((turn, drives[at].writable()?.allocate(blocks, is_small)?)))?;
        turns[turn..].rotate_left(1);
        Some(extent)
    }

    /// See `Space::free`.
    pub fn free(&mut self, extent: Extent) {
        self.forget_unreadable(extent);
        self.space_of(extent.file).free(extent);
    }

    /// See `Remains::note_erased`.
    pub fn note_erased(&mut self, extent: Extent) {
        self.space_of(extent.file).remains.note_erased(extent);
    }

    /// Whether free blocks may have erased bytes.
    pub fn owe_overwriting(&mut self, is_owed: bool) {
        self.drives.iter_mut().for_each(|drive| drive.space.remains.is_owed = is_owed);
    }

    /// Begins to overwrite all free blocks that may have bytes of images.
    pub fn begin_pass(&mut self) {
        self.drives.iter_mut().for_each(|drive| drive.space.remains.begin_pass());
    }

    /// Whether that has ended, on the drives that take writes.
    pub fn is_pass_over(&self) -> bool {
        self.writable().all(|space| space.remains.is_idle())
    }

    /// Whether it has left out none of their files.
    pub fn was_pass_whole(&self) -> bool {
        !self.writable().any(|space| space.remains.has_refused())
    }

    /// The free blocks to overwrite now. Ask until there are none. A chunk that finds no room gets its answer first.
    pub fn take_overwrite(&mut self, now_us: u64) -> Option<Vec<Extent>> {
        if self.writable().all(Space::lacks_room) {
            return None;
        }
        self.drives.iter_mut().find_map(|drive| drive.writable()?.lend(now_us))
    }

    /// See `Space::on_overwritten`.
    pub fn on_overwritten(&mut self, file: FileId, is_done: bool, now_us: u64) {
        self.space_of(file).on_overwritten(file, is_done, now_us);
    }

    /// A birth number for a new slot.
    pub fn next_birth(&mut self) -> u64 {
        self.next_birth += 1;
        self.next_birth - 1
    }

    /// The signature of a file's slots.
    pub fn signature(&self, file: FileId) -> u64 {
        self.drives[self.place(drive_of(file))].space.signature(file)
    }

    /// The slot as it lies in front of its chunk.
    pub fn encode(&self, slot: &Slot) -> [u8; SLOT_BYTES] {
        slot.encode(self.signature(slot.extent.file))
    }

    /// The chunk is durable.
    pub fn note_written(&mut self, slot: Slot) {
        self.space_of(slot.extent.file).note_written(slot);
    }

    /// What is to be done about the files now. Ask until there is nothing.
    pub fn take_step(&mut self) -> Option<FileStep> {
        self.drives.iter_mut().find_map(|drive| drive.writable()?.take_step())
    }

    /// See `Space::on_file_created`.
    pub fn on_file_created(&mut self, file: FileId, result: Result<u64, DiskError>) {
        self.space_of(file).on_file_created(file, result);
    }

    /// See `Space::on_file_opened`.
    pub fn on_file_opened(&mut self, file: FileId) {
        self.space_of(file).on_file_opened(file);
    }

    /// See `Space::on_file_unallocated`.
    pub fn on_file_unallocated(&mut self, file: FileId) {
        self.space_of(file).on_file_unallocated(file);
    }

    /// See `Space::on_file_forbidden`.
    pub fn on_file_forbidden(&mut self, file: FileId) {
        self.space_of(file).on_file_forbidden(file);
    }

    /// See `Space::on_file_closed`.
    pub fn on_file_closed(&mut self, file: FileId) {
        self.space_of(file).on_file_closed(file);
    }

    /// Log and snapshots may come to take so much more. Any drive may share its filesystem with them.
    pub fn on_log_growth(&mut self, bytes: u64) {
        self.drives.iter_mut().for_each(|drive| drive.space.on_log_growth(bytes));
    }

    /// Room for new files on a drive now.
    pub fn on_room(&mut self, drive: DriveId, room: Room) {
        let at = self.place(drive);
        self.drives[at].space.on_room(room);
    }

    /// Gives up on what is lacking if no drive has hope for it. Returns how many blocks in a row there are nowhere.
    pub fn give_up(&mut self) -> Option<u32> {
        if !self.is_hopeless() {
            return None;
        }
        self.drives.iter_mut().filter_map(|drive| drive.writable()?.give_up()).max()
    }

    fn room_blocks(&self) -> u64 {
        self.writable().map(Space::room_blocks).sum::<u64>().saturating_sub(self.promised_blocks)
    }

    fn room_chunks(&self) -> u64 {
        self.writable().map(Space::room_chunks).sum()
    }

    /// Those that `on_tick` does not leave alone.
    fn tended(&self) -> impl Iterator<Item = &Space> {
        let sound = self.drives.iter().filter(|drive| drive.faults.takes_writes() && !drive.faults.fails_reads());
        sound.map(|drive| &drive.space)
    }

    fn writable(&self) -> impl Iterator<Item = &Space> {
        self.drives.iter().filter(|drive| drive.faults.takes_writes()).map(|drive| &drive.space)
    }

    pub(super) fn place(&self, id: DriveId) -> usize {
        self.drives.binary_search_by_key(&id, |drive| drive.id).expect("only the drives of the start are named")
    }

    pub(super) fn space_of(&mut self, file: FileId) -> &mut Space {
        let at = self.place(drive_of(file));
        &mut self.drives[at].space
    }
}

#[cfg(test)]
mod tests {
    use proto::ids::{Fingerprint, ObjectId};

    use super::*;
    use crate::image::store::layout::{FILE_BLOCKS, FILE_BYTES, TABLE_BYTES};

    /// Drives 0 and 5, with room for so many files.
    fn drives(files: Vec<ChunkFileStart>, rooms: [u64; 2]) -> (Drives, Vec<Slot>) {
        let start = |(drive, files): (u64, u64)| DriveStart {
            drive: DriveId(drive),
            path: format!("/{drive}"),
            id: String::new(),
            room: Room { free_bytes: files * FILE_BYTES },
        };
        let mut drives = Drives::new([0, 5].into_iter().zip(rooms).map(start).collect(), 0, false);
        let used = files.into_iter().flat_map(|file| drives.take_over(file)).collect();
        settle(&mut drives);
        (drives, used)
    }

    fn settle(drives: &mut Drives) {
        while let Some(step) = drives.take_step() {
            match step {
                FileStep::Create(file) => drives.on_file_created(file, Ok(7)),
                FileStep::Open(file) => drives.on_file_opened(file),
                FileStep::Close(file, _) | FileStep::List(file, _) => drives.on_file_closed(file),
                FileStep::Remove(file) => drives.on_file_removed(file),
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
        extent.into_iter().for_each(|extent| drives.note_written(slot(extent, 1)));
        settle(drives);
        extent.map(|extent| drive_of(extent.file).0)
    }

    #[test]
    fn drives_take_turns_unless_one_is_still_writing() {
        let (mut drives, _) = drives(Vec::new(), [1, 1]);
        assert_eq!([(); 4].map(|()| write(&mut drives)), [0, 5, 0, 5].map(Some));
        let slow = drives.allocate(256, false).expect("room");
        assert_eq!([(); 3].map(|()| write(&mut drives)), [Some(5); 3]);
        drives.note_written(slot(slow, 1));
        assert_eq!(write(&mut drives), Some(0));
        let chunks = drives.statuses().into_iter().map(|drive| drive.image_bytes / (256 * 4096 - 512));
        assert_eq!(chunks.collect::<Vec<_>>(), [4, 5]);
    }

    #[test]
    fn chunks_are_refused_only_when_every_drive_is_full() {
        let (mut drives, _) = drives(Vec::new(), [1, 2]);
        assert!(
            drives.has_room_for(3 * u64::from(FILE_BLOCKS)) && !drives.has_room_for(3 * u64::from(FILE_BLOCKS) + 1)
        );
        for chunk in 0..3 * FILE_BLOCKS / 256 {
            assert!(write(&mut drives).is_some() && drives.give_up().is_none(), "chunk {chunk}");
        }
        assert_eq!((write(&mut drives), drives.give_up(), drives.room_bytes()), (None, Some(256), 0));
        drives.free(Extent { file: FileId(1), block: 0, blocks: 256 });
        assert_eq!(write(&mut drives), Some(0));
    }

    /// Of two slots for one chunk the younger one counts, whichever drives they are on.
    #[test]
    fn births_continue_after_the_youngest_slot_of_any_drive() {
        let file = |file, birth| {
            let mut table = vec![0; TABLE_BYTES];
            table[..SLOT_BYTES].copy_from_slice(&slot(Extent { file, block: 0, blocks: 1 }, birth).encode(7));
            ChunkFileStart { file, signature: 7, table }
        };
        let (mut drives, used) = drives(vec![file(FileId(1), 4), file(first_file(DriveId(5)), 9)], [0, 0]);
        assert_eq!((used.len(), drives.next_birth(), drives.statuses()[1].image_bytes), (2, 10, 3584));
    }
}
