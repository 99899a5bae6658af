//! Which blocks of the chunk files on one drive are free, and which files take new chunks.
//!
//! ```text
//! Closed --Open--> Opening --> Open --another file is open--> Retiring --its writes are done: Close--> Closing --> Closed
//! ```
//! A chunk carries its slot, so nothing else must be written for it. The slots of a closed file are in its table, too, and a
//! start reads only that. Freeing writes nothing: what was freed is found again at a start, and the log says that nobody needs
//! it.
//!
//! Large chunks are taken from the beginning of a file and small ones from its end, so that they leave each other room.

use std::collections::BTreeMap;

use crate::image::store::layout::{FILE_BLOCKS, FILE_BYTES, SLOT_BYTES, TABLE_BYTES};
use crate::image::store::slot::Slot;
use crate::seam::io::{DiskError, Extent, FileId, Room};
use crate::seam::limits::POSITION_MAX;
use crate::seam::start::ChunkFileStart;

/// With fewer free blocks in the open files the next one is made ready.
const SPARE_BLOCKS: u32 = FILE_BLOCKS / 4;
/// The same once chunks had to wait for a new file, until an old one is opened again. Making a file takes many steps on a busy disk.
const SPARE_BLOCKS_GROWING: u32 = FILE_BLOCKS / 8 * 7;
/// A closed file with fewer free blocks is opened again only if there is no other room.
const WORTH_OPENING_BLOCKS: u32 = FILE_BLOCKS / 8;
/// Files that take new chunks. A start reads them completely.
const OPEN_FILES_MAX: usize = 2;

/// The blocks of one file.
#[derive(Debug)]
struct File {
    signature: u64,
    stage: Stage,
    free: BTreeMap<u32, u32>,  // first block -> blocks; no two touch
    free_blocks: u32,          // sum over `free`
    live: BTreeMap<u32, Slot>, // written extents by first block
    live_blocks: u32,          // sum over `live`; what is neither free nor live is being written
}

/// See the top of this file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Closed,
    Opening,
    Open,
    Retiring,
    Closing,
}

/// Something to do about a file.
#[derive(Debug, PartialEq, Eq)]
pub enum FileStep {
    /// Make it.
    Create(FileId),
    /// Note that it takes new chunks.
    Open(FileId),
    /// Write its slot table, and note that it takes none.
    Close(FileId, Vec<u8>),
}

/// Free and used space of one core on one drive.
#[derive(Debug)]
pub struct Space {
    files: BTreeMap<FileId, File>,
    active: Vec<FileId>,        // neither closed nor closing
    is_preparing: bool,         // a file is being made or opened
    spare_blocks: u32,          // `SPARE_BLOCKS` or `SPARE_BLOCKS_GROWING`
    lacking: u32,               // blocks in a row that no open file has, the fewest asked for; 0 if nothing waits
    is_stuck: bool,             // for what is lacking there is no other file to open, and none can be made
    refused: Option<DiskError>, // why the last creation failed; cleared when it may do better
    next_file: u64,
    next_birth: u64,
    room: Room,
    reserve_bytes: u64,
    log_growth_bytes: u64, // what log and snapshots may come to take beside what they have
    free_blocks: u64,      // over all files
    writing_blocks: u64,   // allocated, and neither written nor given back
    image_bytes: u64,      // payload of the written ones
}

impl Space {
    /// Takes over the files found on disk. Returns the slots in use: of overlapping ones the youngest.
    pub fn recover(
        files: impl IntoIterator<Item = ChunkFileStart>,
        room: Room,
        reserve_bytes: u64,
    ) -> (Space, Vec<Slot>) {
        let mut space = Space {
            files: BTreeMap::new(),
            active: Vec::new(),
            is_preparing: false,
            spare_blocks: SPARE_BLOCKS,
            lacking: 0,
            is_stuck: false,
            refused: None,
            next_file: 1,
            next_birth: 1,
            room,
            reserve_bytes,
            log_growth_bytes: 0,
            free_blocks: 0,
            writing_blocks: 0,
            image_bytes: 0,
        };
        files.into_iter().for_each(|found| space.take_over(found));
        let mut used = Vec::with_capacity(space.files.values().map(|file| file.live.len()).sum());
        used.extend(space.files.values().flat_map(|file| file.live.values()));
        (space, used)
    }

    /// Takes over one such file.
    pub fn take_over(&mut self, ChunkFileStart { file, signature, table }: ChunkFileStart) {
        self.add_file(file, signature, Stage::Closed);
        let mut slots: Vec<Slot> = table
            .chunks_exact(SLOT_BYTES)
            .take(TABLE_BYTES / SLOT_BYTES)
            .enumerate()
            .filter_map(|(block, bytes)| Slot::decode(bytes, file, block as u32, signature))
            .collect();
        slots.sort_by_key(|slot| std::cmp::Reverse(slot.birth));
        self.next_birth = self.next_birth.max(slots.first().map_or(0, |youngest| youngest.birth + 1));
        slots.retain(|slot| self.take_exactly(slot.extent));
        self.image_bytes += slots.iter().map(|slot| u64::from(slot.length)).sum::<u64>();
        self.is_stuck = false;
        // All at once: a map that is filled in order stays half empty.
        let file = self.file(file);
        file.live = slots.into_iter().map(|slot| (slot.extent.block, slot)).collect();
        file.live_blocks = FILE_BLOCKS - file.free_blocks;
    }

    /// The durable chunks from that block of that file on.
    pub fn slots_from(&self, first: FileId, block: u32) -> impl Iterator<Item = Slot> {
        let files = self.files.range(first..);
        files.flat_map(move |(&id, file)| file.live.range(if id == first { block } else { 0 }..)).map(|(_, slot)| *slot)
    }

    /// New files get ids from `first` on, past those that exist.
    pub fn number_files_from(&mut self, first: FileId) {
        self.next_file = self.next_file.max(first.0);
    }

    /// Blocks that could still be allocated, files not yet made included.
    pub fn room_blocks(&self) -> u64 {
        let new_files = if self.refused.is_some() { 0 } else { self.new_files() };
        self.free_blocks + new_files * u64::from(FILE_BLOCKS)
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
            let file = self.files.get_mut(&id).expect("an active file exists");
            if file.stage == Stage::Open
                && let Some(block) = file.take(blocks, is_small)
            {
                self.free_blocks -= u64::from(blocks);
                self.writing_blocks += u64::from(blocks);
                return Some(Extent { file: id, block, blocks });
            }
        }
        if self.lacking == 0 || blocks < self.lacking {
            (self.lacking, self.is_stuck) = (blocks, false);
        }
        None
    }

    /// Gives an extent back. Its slot stays on disk until its blocks are used again.
    pub fn free(&mut self, extent: Extent) {
        let file = self.file(extent.file);
        file.give_back(extent);
        match file.live.remove(&extent.block) {
            Some(slot) => {
                file.live_blocks -= slot.extent.blocks;
                self.image_bytes -= u64::from(slot.length);
            }
            None => self.writing_blocks -= u64::from(extent.blocks),
        }
        self.free_blocks += u64::from(extent.blocks);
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
    pub fn note_written(&mut self, slot: Slot) {
        assert!(slot.birth <= POSITION_MAX, "birth {}", slot.birth);
        self.file(slot.extent.file).settle(slot);
        self.writing_blocks -= u64::from(slot.extent.blocks);
        self.image_bytes += u64::from(slot.length);
    }

    /// What is to be done about the files now. Ask until there is nothing.
    pub fn take_step(&mut self) -> Option<FileStep> {
        let is_quiet =
            |file: &File| file.stage == Stage::Retiring && file.free_blocks + file.live_blocks == FILE_BLOCKS;
        if let Some(at) = self.active.iter().position(|id| is_quiet(&self.files[id])) {
            let id = self.active.remove(at);
            let file = self.file(id);
            file.stage = Stage::Closing;
            return Some(FileStep::Close(id, file.table()));
        }
        let open = self.active.iter().map(|id| &self.files[id]).filter(|file| file.stage == Stage::Open);
        let has_spare = open.map(|file| file.free_blocks).sum::<u32>() >= self.spare_blocks;
        if self.is_preparing || self.is_stuck || (has_spare && self.lacking == 0) {
            return None;
        }
        self.is_preparing = true;
        if let Some(id) = self.closed_with(WORTH_OPENING_BLOCKS) {
            return Some(self.open(id));
        }
        if self.refused.is_none() && self.new_files() > 0 {
            return Some(FileStep::Create(FileId(self.next_file)));
        }
        if let Some(id) = (self.lacking > 0).then(|| self.closed_with(1)).flatten() {
            return Some(self.open(id));
        }
        (self.is_preparing, self.is_stuck) = (false, true);
        None
    }

    /// The file is there, with this signature, or why it could not be made.
    pub fn on_file_created(&mut self, file: FileId, result: Result<u64, DiskError>) {
        assert!(self.is_preparing && file == FileId(self.next_file), "a file that nobody asked for");
        self.refused = result.err();
        self.is_preparing = false;
        if let Ok(signature) = result {
            if self.lacking > 0 && !self.files.is_empty() {
                self.spare_blocks = SPARE_BLOCKS_GROWING;
            }
            // The next measurement may be a second away.
            self.room.free_bytes = self.room.free_bytes.saturating_sub(FILE_BYTES);
            self.room.files = self.room.files.saturating_sub(1);
            self.add_file(file, signature, Stage::Opening);
            self.on_open(file);
        }
    }

    /// The file takes new chunks.
    pub fn on_file_opened(&mut self, file: FileId) {
        assert!(self.is_preparing, "a file that nobody asked for");
        (self.is_preparing, self.spare_blocks) = (false, SPARE_BLOCKS);
        self.on_open(file);
    }

    /// The file takes no new chunks, and its table is complete.
    pub fn on_file_closed(&mut self, file: FileId) {
        self.file(file).stage = Stage::Closed;
        self.is_stuck = false;
    }

    /// Log and snapshots may come to take so much more.
    pub fn on_log_growth(&mut self, bytes: u64) {
        self.is_stuck &= bytes >= self.log_growth_bytes;
        self.log_growth_bytes = bytes;
    }

    /// Bytes of the filesystem that are never taken: a full node must be able to write what frees.
    fn reserve(&self) -> u64 {
        self.reserve_bytes.max(self.log_growth_bytes)
    }

    /// Room for new files now.
    pub fn on_room(&mut self, room: Room) {
        let had_bytes = std::mem::replace(&mut self.room, room).free_bytes;
        // A creation may fail with less than a file's bytes free, and then it needs more than there were.
        let is_still_full = self.new_files() == 0 || room.free_bytes <= had_bytes;
        self.refused = self.refused.filter(|error| *error == DiskError::NoSpace && is_still_full);
        self.is_stuck &= self.refused.is_some() || self.new_files() == 0;
    }

    /// Files that there is room for.
    fn new_files(&self) -> u64 {
        (self.room.free_bytes.saturating_sub(self.reserve()) / FILE_BYTES).min(self.room.files)
    }

    /// Gives up on what is lacking if there is no hope for it now. Returns how many blocks in a row there are nowhere.
    pub fn give_up(&mut self) -> Option<u32> {
        self.is_hopeless().then(|| std::mem::take(&mut self.lacking))
    }

    /// Whether a chunk found no room, and no file can give it any now.
    pub fn is_hopeless(&self) -> bool {
        self.lacking > 0 && self.is_stuck
    }

    fn file(&mut self, id: FileId) -> &mut File {
        self.files.get_mut(&id).expect("an extent lies in a file that exists")
    }

    /// The emptiest closed file with so many free blocks, and enough of them in a row.
    fn closed_with(&self, blocks: u32) -> Option<FileId> {
        let has_room = |file: &File| {
            file.stage == Stage::Closed
                && file.free_blocks >= blocks
                && file.free.values().any(|length| *length >= self.lacking.max(1))
        };
        let fitting = self.files.iter().filter(|(_, file)| has_room(file));
        fitting.max_by_key(|(id, file)| (file.free_blocks, std::cmp::Reverse(**id))).map(|(id, _)| *id)
    }

    fn open(&mut self, id: FileId) -> FileStep {
        self.file(id).stage = Stage::Opening;
        FileStep::Open(id)
    }

    fn on_open(&mut self, id: FileId) {
        self.file(id).stage = Stage::Open;
        self.active.push(id);
        (self.lacking, self.is_stuck) = (0, false);
        let open: Vec<FileId> = self.active.iter().copied().filter(|id| self.files[id].stage == Stage::Open).collect();
        if open.len() > OPEN_FILES_MAX {
            let fullest = open.into_iter().min_by_key(|id| self.files[id].free_blocks).expect("there are some");
            self.file(fullest).stage = Stage::Retiring;
        }
    }

    fn add_file(&mut self, id: FileId, signature: u64, stage: Stage) {
        let free = BTreeMap::from([(0, FILE_BLOCKS)]);
        let (live, live_blocks) = (BTreeMap::new(), 0);
        let before =
            self.files.insert(id, File { signature, stage, free, free_blocks: FILE_BLOCKS, live, live_blocks });
        assert!(before.is_none(), "chunk file {id:?} twice");
        self.free_blocks += u64::from(FILE_BLOCKS);
        self.next_file = self.next_file.max(id.0 + 1);
    }

    /// Takes this very extent if all of it is free.
    fn take_exactly(&mut self, extent: Extent) -> bool {
        let file = self.file(extent.file);
        let Some((&start, &length)) = file.free.range(..=extent.block).next_back() else { return false };
        if start + length < extent.block + extent.blocks {
            return false;
        }
        file.cut(start, extent.block, extent.blocks);
        self.free_blocks -= u64::from(extent.blocks);
        true
    }
}

impl File {
    /// Takes blocks in a row: the first ones that are free, or the last.
    fn take(&mut self, blocks: u32, is_small: bool) -> Option<u32> {
        if self.free_blocks < blocks {
            return None;
        }
        let fits = |&(_, &length): &(&u32, &u32)| length >= blocks;
        let found = if is_small { self.free.iter().rev().find(fits) } else { self.free.iter().find(fits) };
        let (&start, &length) = found?;
        let block = if is_small { start + length - blocks } else { start };
        self.cut(start, block, blocks);
        Some(block)
    }

    /// Takes a part of the free run that begins at `start`.
    fn cut(&mut self, start: u32, block: u32, blocks: u32) {
        let end = start + self.free.remove(&start).expect("the caller found it");
        if start < block {
            self.free.insert(start, block - start);
        }
        if block + blocks < end {
            self.free.insert(block + blocks, end - block - blocks);
        }
        self.free_blocks -= blocks;
    }

    fn settle(&mut self, slot: Slot) {
        let before = self.live.insert(slot.extent.block, slot);
        assert!(before.is_none(), "two live extents at {:?}", slot.extent);
        self.live_blocks += slot.extent.blocks;
    }

    /// The slot table.
    fn table(&self) -> Vec<u8> {
        let mut table = vec![0; TABLE_BYTES];
        for (&block, slot) in &self.live {
            table[block as usize * SLOT_BYTES..][..SLOT_BYTES].copy_from_slice(&slot.encode(self.signature));
        }
        table
    }

    fn give_back(&mut self, extent: Extent) {
        let (mut start, mut end) = (extent.block, extent.block + extent.blocks);
        if let Some((&before, &length)) = self.free.range(..start).next_back() {
            assert!(before + length <= start, "freed twice: {extent:?}");
            if before + length == start {
                self.free.remove(&before);
                start = before;
            }
        }
        if let Some((&after, &length)) = self.free.range(extent.block..).next() {
            assert!(after >= end, "freed twice: {extent:?}");
            if after == end {
                self.free.remove(&after);
                end = after + length;
            }
        }
        self.free.insert(start, end - start);
        self.free_blocks += extent.blocks;
        assert!(self.free_blocks <= FILE_BLOCKS);
    }
}

#[cfg(test)]
mod tests {
    use super::{FileStep, Space};
    use crate::image::store::layout::{FILE_BLOCKS, FILE_BYTES, SLOT_BYTES, TABLE_BYTES};
    use crate::image::store::slot::{Slot, blocks_for};
    use crate::seam::io::{DiskError, Extent, FileId, Room};
    use crate::seam::start::ChunkFileStart;
    use proto::ids::{Fingerprint, ImageId, ObjectId, Sequence, SessionId};

    const SIGNATURE: u64 = 77;

    fn room(free_bytes: u64) -> Room {
        Room { free_bytes, files: u64::MAX }
    }

    fn file(number: u64, table: Vec<u8>) -> ChunkFileStart {
        ChunkFileStart { file: FileId(number), signature: SIGNATURE, table }
    }

    /// One empty file, open.
    fn one_file(room_bytes: u64) -> Space {
        let (mut space, _) = Space::recover([file(1, vec![0; TABLE_BYTES])], room(room_bytes), 0);
        assert_eq!(space.take_step(), Some(FileStep::Open(FileId(1))));
        space.on_file_opened(FileId(1));
        space
    }

    fn slot(extent: Extent, sequence: u64, birth: u64) -> Slot {
        let length = extent.blocks * 4096 - 512;
        assert_eq!(blocks_for(length), extent.blocks);
        let image = ImageId { session: SessionId(1), sequence: Sequence(sequence) };
        let object = ObjectId { image, fingerprint: Fingerprint { length: length.into(), checksum: 1 } };
        Slot { object, chunk: 0, length, crc32: 0, crc64: 0, extent, birth }
    }

    /// A closed file without free blocks, on a full disk, and its 64 slots.
    fn full_file() -> (Space, Vec<Slot>) {
        let extents = (0..64).map(|n| Extent { file: FileId(1), block: n * 256, blocks: 256 });
        let mut table = vec![0u8; TABLE_BYTES];
        for (extent, birth) in extents.zip(1..) {
            let at = extent.block as usize * SLOT_BYTES;
            table[at..at + SLOT_BYTES].copy_from_slice(&slot(extent, 1, birth).encode(SIGNATURE));
        }
        Space::recover([file(1, table)], room(0), 0)
    }

    #[test]
    fn blocks_given_back_join_again() {
        let mut space = one_file(0);
        let extents: Vec<Extent> = (0..64).map(|_| space.allocate(FILE_BLOCKS / 64, false).expect("room")).collect();
        assert_eq!(space.allocate(1, true), None);
        for &extent in extents.iter().step_by(2).chain(extents.iter().skip(1).step_by(2)) {
            space.free(extent);
        }
        let whole = Extent { file: FileId(1), block: 0, blocks: FILE_BLOCKS };
        assert_eq!(space.allocate(FILE_BLOCKS, false), Some(whole));
    }

    #[test]
    fn small_chunks_do_not_break_up_the_room_of_large_ones() {
        let mut space = one_file(0);
        let (small, large) = (space.allocate(1, true).expect("room"), space.allocate(257, false).expect("room"));
        assert_eq!((small.block, large.block), (FILE_BLOCKS - 1, 0));
        space.free(large);
        assert!(space.allocate(FILE_BLOCKS - 1, false).is_some());
    }

    #[test]
    fn room_in_small_pieces_does_not_keep_a_large_chunk_waiting() {
        let mut space = one_file(FILE_BYTES);
        let extents: Vec<Extent> = (0..FILE_BLOCKS / 64).map(|_| space.allocate(64, false).expect("room")).collect();
        extents.iter().step_by(2).for_each(|&extent| space.free(extent));
        assert_eq!(space.take_step(), None, "half of the file is free");
        assert_eq!(space.allocate(65, false), None, "in pieces of 64 blocks");
        assert_eq!(space.take_step(), Some(FileStep::Create(FileId(2))));
        space.on_file_created(FileId(2), Ok(SIGNATURE));
        assert_eq!(space.allocate(65, false), Some(Extent { file: FileId(2), block: 0, blocks: 65 }));
        assert_eq!(space.take_step(), None);
    }

    #[test]
    fn next_file_is_made_earlier_once_chunks_had_to_wait_for_one() {
        let mut space = one_file(9 * FILE_BYTES);
        assert!(space.allocate(FILE_BLOCKS / 2, false).is_some() && space.take_step().is_none());
        assert!(space.allocate(FILE_BLOCKS / 2, false).is_some() && space.allocate(1, true).is_none());
        assert_eq!(space.take_step(), Some(FileStep::Create(FileId(2))));
        space.on_file_created(FileId(2), Ok(SIGNATURE));
        assert!(space.allocate(FILE_BLOCKS / 8, false).is_some() && space.take_step().is_none());
        assert!(space.allocate(1, true).is_some());
        assert_eq!(space.take_step(), Some(FileStep::Create(FileId(3))));
    }

    #[test]
    #[should_panic(expected = "freed twice")]
    fn freeing_twice_is_our_mistake() {
        let mut space = one_file(0);
        let extent = space.allocate(4, false).expect("room");
        space.free(extent);
        space.free(extent);
    }

    #[test]
    fn recovery_believes_the_younger_of_two_overlapping_slots_and_none_with_another_signature() {
        let old = slot(Extent { file: FileId(1), block: 8, blocks: 4 }, 1, 5);
        let young = slot(Extent { file: FileId(1), block: 6, blocks: 4 }, 2, 9);
        let forged = slot(Extent { file: FileId(1), block: 5, blocks: 4 }, 3, 99);
        let mut table = vec![0u8; TABLE_BYTES];
        for (slot, signature) in [(old, SIGNATURE), (young, SIGNATURE), (forged, 0)] {
            let at = slot.extent.block as usize * SLOT_BYTES;
            table[at..at + SLOT_BYTES].copy_from_slice(&slot.encode(signature));
        }
        let (mut space, used) = Space::recover([file(1, table)], room(0), 0);
        assert_eq!(used, vec![young]);
        assert_eq!(space.next_birth(), 10);
        assert_eq!(space.room_blocks(), u64::from(FILE_BLOCKS) - 4);
    }

    #[test]
    fn full_file_is_closed_when_its_writes_are_done_and_its_table_names_what_is_there() {
        let mut space = one_file(u64::MAX);
        let fill = |space: &mut Space, number: u64| {
            let extents: Vec<Extent> =
                (0..64).map(|_| space.allocate(FILE_BLOCKS / 64, false).expect("room")).collect();
            assert_eq!(space.take_step(), Some(FileStep::Create(FileId(number + 1))));
            space.on_file_created(FileId(number + 1), Ok(SIGNATURE));
            extents
        };
        let first = fill(&mut space, 1);
        fill(&mut space, 2);
        assert_eq!(space.take_step(), None, "its chunks are being written");
        first.iter().enumerate().for_each(|(n, extent)| space.note_written(slot(*extent, 1, n as u64 + 1)));
        space.free(first[5]);
        let Some(FileStep::Close(closed, table)) = space.take_step() else { panic!("it is closed now") };
        assert_eq!((closed, space.take_step()), (FileId(1), None));
        space.on_file_closed(FileId(1));
        let found = Space::recover([file(1, table)], room(0), 0).1;
        assert_eq!(found.len(), 63);
        assert!(found.iter().all(|slot| slot.extent != first[5]));
    }

    #[test]
    fn closed_file_is_opened_again_when_enough_of_it_is_free() {
        let (mut space, used) = full_file();
        assert_eq!((used.len(), space.take_step()), (64, None), "it is full");
        assert_eq!((space.allocate(1, true), space.take_step(), space.give_up()), (None, None, Some(1)));
        used[..8].iter().for_each(|slot| space.free(slot.extent));
        assert_eq!(space.take_step(), Some(FileStep::Open(FileId(1))));
    }

    /// It was found once that no other file is worth opening. After that all chunks were refused, though there was room.
    #[test]
    fn last_room_in_closed_files_is_used_when_a_chunk_needs_it() {
        let (mut space, used) = full_file();
        space.free(used[7].extent);
        assert_eq!((space.take_step(), space.give_up()), (None, None), "a little is not worth it");
        assert_eq!((space.allocate(257, false), space.take_step()), (None, None), "there are only 256");
        assert_eq!(space.allocate(2, true), None);
        assert_eq!((space.give_up(), space.take_step()), (None, Some(FileStep::Open(FileId(1)))));
        space.on_file_opened(FileId(1));
        assert!(space.allocate(2, true).is_some());
        assert_eq!((space.allocate(257, false), space.take_step()), (None, None));
        assert_eq!((space.give_up(), space.give_up()), (Some(257), None), "only the large chunk has no room");
    }

    #[test]
    fn a_full_filesystem_takes_no_promises_beyond_its_files() {
        let (mut space, _) = Space::recover([], room(FILE_BYTES * 2 + 5), 0);
        assert_eq!(space.room_blocks(), u64::from(FILE_BLOCKS) * 2);
        assert_eq!(space.take_step(), Some(FileStep::Create(FileId(1))), "an empty store wants a file");
        assert_eq!(space.take_step(), None, "one at a time");
        space.on_file_created(FileId(1), Err(DiskError::NoSpace));
        assert_eq!((space.room_blocks(), space.take_step()), (0, None));
        space.on_room(room(FILE_BYTES * 2 + 5));
        assert_eq!(space.take_step(), None, "as much as it failed with");
        space.on_room(room(FILE_BYTES * 3));
        assert_eq!(space.take_step(), Some(FileStep::Create(FileId(1))));
    }

    #[test]
    fn files_that_are_made_between_two_measurements_leave_the_reserve() {
        let (mut space, _) = Space::recover([], room(FILE_BYTES * 2 + 5), FILE_BYTES);
        assert_eq!(space.take_step(), Some(FileStep::Create(FileId(1))));
        space.on_file_created(FileId(1), Ok(SIGNATURE));
        space.allocate(FILE_BLOCKS, false).expect("the file is empty");
        assert_eq!((space.take_step(), space.room_blocks()), (None, 0));
    }

    #[test]
    fn without_descriptors_for_more_files_nothing_is_promised_beyond_those_there_are() {
        let two = Room { free_bytes: u64::MAX, files: 2 };
        let (mut space, _) = Space::recover([], two, 0);
        assert_eq!(space.room_blocks(), u64::from(FILE_BLOCKS) * 2);
        assert_eq!(space.take_step(), Some(FileStep::Create(FileId(1))));
        space.on_file_created(FileId(1), Ok(SIGNATURE));
        assert_eq!(space.room_blocks(), u64::from(FILE_BLOCKS) * 2, "one is there, one may be made");
        space.allocate(FILE_BLOCKS, false).expect("the first file is empty");
        assert_eq!(space.take_step(), Some(FileStep::Create(FileId(2))));
        space.on_file_created(FileId(2), Err(DiskError::Refused));
        assert_eq!(space.take_step(), None, "not before it was looked again");
        space.on_room(Room { files: 1, ..two });
        assert_eq!(space.take_step(), Some(FileStep::Create(FileId(2))));
        space.on_file_created(FileId(2), Ok(SIGNATURE));
        space.allocate(FILE_BLOCKS, false).expect("the second file is empty");
        assert_eq!((space.take_step(), space.room_blocks()), (None, 0));
    }
}
