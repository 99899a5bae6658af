//! The disk of one simulated node: real bytes for files that logic encodes, only facts for the payload of images.
//!
//! Crash model: the unit is the sector, of 512 or 4096 bytes. After a power cut, any subset of the sectors that were
//! written but not synced may be on disk. A killed process loses less: what its way of flushing had already given to
//! the kernel survives (`Tear`). Corruption is garbage in a sector; a large sector of the log is lost as a whole.

use std::collections::{BTreeMap, BTreeSet};

use logic::group::log::layout::SEGMENT_FIRST;
use logic::group::log::vote::Vote;
use logic::group::log::{EntryKind, ROUNDS_BYTES, SegmentReader};
use logic::image::store::layout::{FILE_BLOCKS, SLOT_BYTES, TABLE_BYTES};
use logic::image::store::slot::{Slot, damaged_slots, slots_in, table_of};
use logic::io::events::{Extent, FileId, LogFile, LogWrite, SegmentId};
use logic::io::start::{ChunkFileIndex, GroupOnDisk};
use proto::checksum::{CRC64_EMPTY, crc64_combine};
use proto::ids::{ClusterId, Fingerprint, ImageId, ObjectId};
use proto::time::Timestamp;

use crate::environment::snapshots::SnapshotDisk;
use crate::random::Random;

const SECTOR: usize = 512;
const LARGE_SECTOR: usize = 4096;
/// Sectors that count as the end of a log.
const LATE_SECTORS: usize = 4;

/// What the world knows about a chunk's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkFacts {
    /// Payload bytes.
    pub length: u32,
    /// CRC-32 of the payload.
    pub crc32: u32,
    /// CRC-64 of the payload.
    pub crc64: u64,
}

/// What is left of a flush that was under way when its process ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tear {
    /// Power cut: any subset of its sectors.
    Power,
    /// Killed, direct writes: each write whole or not at all.
    KilledDirect,
    /// Killed, writes to a memory map: the first of its writes, in order.
    KilledMapped,
    #[default]
    /// All or nothing. For a node that must not be damaged, because the permitted number of others already are.
    Whole,
}

/// A chunk file.
#[derive(Clone, Debug)]
pub struct SimChunkFile {
    /// Of its slots.
    pub signature: u64,
    is_open: bool,
    table: Vec<u8>,
}

/// One core's chunk files.
#[derive(Clone, Debug, Default)]
pub struct CoreDisk {
    /// By number.
    pub files: BTreeMap<FileId, SimChunkFile>,
    /// How far its scrub has come.
    pub bookmark: Option<Vec<u8>>,
    /// The chunks that cannot be read until they are overwritten, by their first blocks.
    pub bad_sectors: BTreeSet<(FileId, u32)>,
    /// If a schedule wants to know: which chunks were read, and when.
    pub reads: Option<Vec<(Timestamp, Slot)>>,
    fronts: BTreeMap<(FileId, u32), Slot>, // the slots in front of chunks, also of those that are gone
    copies: BTreeMap<(ObjectId, u32), Vec<Slot>>, // the same, by image and chunk
    extents: BTreeMap<(FileId, u32), (u32, ChunkFacts)>,
    /// Runs of blocks with bytes of an image, whether or not its slot is left: the end of each, by its beginning.
    traces: BTreeMap<(FileId, u32), (u32, ObjectId)>,
}

impl CoreDisk {
    /// A new file.
    pub fn create(&mut self, file: FileId, signature: u64) {
        self.files.insert(file, SimChunkFile { signature, is_open: true, table: Vec::new() });
    }

    /// The file gets new chunks.
    pub fn open(&mut self, file: FileId) {
        self.files.get_mut(&file).expect("the file was made").is_open = true;
    }

    /// The file gets no new chunks.
    pub fn close(&mut self, file: FileId, table: Vec<u8>) {
        let closed = self.files.get_mut(&file).expect("the file was made");
        (closed.is_open, closed.table) = (false, table);
    }

    /// The file is gone with all its bytes.
    pub fn remove(&mut self, file: FileId) {
        assert!(!self.files.remove(&file).expect("the file was made").is_open, "{file:?} is removed while it is open");
        self.overwrite(Extent { file, block: 0, blocks: FILE_BLOCKS });
    }

    /// What a process finds when it first reads a file. It closes the file.
    pub fn scan(&mut self, file: FileId) -> ChunkFileIndex {
        let found = self.files.get_mut(&file).expect("the file was listed");
        let listed = || slots_in(&found.table, file, found.signature);
        let is_damaged = || match found.table.len() {
            TABLE_BYTES => damaged_slots(&found.table, file, found.signature) > 0,
            bytes => listed().count() * SLOT_BYTES < bytes,
        };
        if found.is_open || is_damaged() {
            let in_front = self.fronts.range((file, 0)..=(file, u32::MAX)).map(|(_, slot)| *slot);
            found.table = table_of(listed().chain(in_front), found.signature);
            found.is_open = false;
        }
        ChunkFileIndex { file, signature: found.signature, table: found.table.clone() }
    }

    /// Gives the chosen chunks a bad sector.
    pub fn break_sectors(&mut self, mut is_chosen: impl FnMut(&Slot) -> bool) {
        self.bad_sectors.extend(self.fronts.iter().filter(|(_, slot)| is_chosen(slot)).map(|(place, _)| *place));
    }

    /// A chunk was written.
    pub fn write(&mut self, slot: Slot, facts: ChunkFacts) {
        let Extent { file, block, blocks } = slot.extent;
        self.overwrite(slot.extent);
        self.extents.insert((file, block), (blocks, facts));
        self.traces.insert((file, block), (block + blocks, slot.object));
        self.fronts.insert((file, block), slot);
        self.copies.entry((slot.object, slot.chunk)).or_default().push(slot);
    }

    /// The power failed while a chunk was written.
    pub fn tear(&mut self, slot: Slot, facts: ChunkFacts, random: &mut Random) {
        match random.within(0, 4) {
            0 => {}
            // Its slot, but not all of its payload.
            1 => self.write(slot, ChunkFacts { crc32: !facts.crc32, ..facts }),
            // Payload without its slot.
            2 => {
                let Extent { file, block, blocks } = slot.extent;
                self.overwrite(slot.extent);
                self.traces.insert((file, block), (block + blocks, slot.object));
            }
            _ => self.write(slot, facts),
        }
    }

    /// The process ended while it overwrote these extents: any part of each is done.
    pub fn tear_zeros(&mut self, extents: &[Extent], random: &mut Random) {
        for &extent in extents {
            let skipped = random.within(0, u64::from(extent.blocks)) as u32;
            let blocks = random.within(0, u64::from(extent.blocks - skipped) + 1) as u32;
            if blocks > 0 {
                self.overwrite(Extent { block: extent.block + skipped, blocks, ..extent });
            }
        }
    }

    /// The images of which any byte is in a file.
    pub fn traces(&self) -> impl Iterator<Item = (FileId, ObjectId)> {
        self.traces.iter().map(|(&(file, _), &(_, object))| (file, object))
    }

    /// Whether all bytes of an object are durable.
    pub fn has(&self, object: ObjectId) -> bool {
        self.has_within(object, |_| true)
    }

    /// The same, if only some extents count.
    pub fn has_within(&self, object: ObjectId, counts: impl Fn(Extent) -> bool) -> bool {
        let Fingerprint { length, checksum } = object.fingerprint;
        self.durable_copy(object, counts) == (length, checksum)
    }

    fn durable_copy(&self, object: ObjectId, counts: impl Fn(Extent) -> bool) -> (u64, u64) {
        let is_there = |slot: &&Slot| {
            let facts = ChunkFacts { length: slot.length, crc32: slot.crc32, crc64: slot.crc64 };
            self.extents.get(&(slot.extent.file, slot.extent.block)).is_some_and(|&(_, found)| found == facts)
        };
        let chunks = (0..).map_while(|chunk| {
            let slots = self.copies.get(&(object, chunk))?;
            slots.iter().filter(|slot| counts(slot.extent)).find(is_there)
        });
        chunks.fold((0, CRC64_EMPTY), |(length, checksum), slot| {
            let part = u64::from(slot.length);
            (length + part, crc64_combine(checksum, slot.crc64, part))
        })
    }

    /// The bytes of a chunk that was written here.
    pub fn chunk(&self, object: ObjectId, number: u32) -> Option<ChunkFacts> {
        let slot = self.copies.get(&(object, number))?.first()?;
        Some(ChunkFacts { length: slot.length, crc32: slot.crc32, crc64: slot.crc64 })
    }

    /// Describes what this core has of an image, for people.
    pub fn describe(&self, image: ImageId) -> String {
        let slots: Vec<&Slot> = self.fronts.values().filter(|slot| slot.object.image == image).collect();
        let facts: Vec<_> = slots.iter().map(|slot| self.extents.get(&(slot.extent.file, slot.extent.block))).collect();
        format!("slots {slots:?}; on disk {facts:?}")
    }

    /// The facts of the bytes at `extent`; `None` if it has a bad sector.
    pub fn read(&self, extent: Extent) -> Option<ChunkFacts> {
        let place = (extent.file, extent.block);
        let overwritten = ChunkFacts { length: 1, crc32: 0, crc64: 0 };
        if self.bad_sectors.contains(&place) {
            None
        } else {
            Some(self.extents.get(&place).map_or(overwritten, |&(_, facts)| facts))
        }
    }

    /// Whether the chunk of this slot was written again since.
    pub fn has_younger(&self, slot: &Slot) -> bool {
        self.copies.get(&(slot.object, slot.chunk)).into_iter().flatten().any(|other| other.birth > slot.birth)
    }

    /// A read of `extent` begins.
    pub fn note_read(&mut self, now: Timestamp, extent: Extent) {
        if let Some(reads) = &mut self.reads {
            reads.extend(self.fronts.get(&(extent.file, extent.block)).map(|slot| (now, *slot)));
        }
    }

    /// Corrupts some chunks. Returns how many.
    pub fn corrupt_chunks(&mut self, random: &mut Random) -> u64 {
        self.corrupt_some_chunks(random, 30)
    }

    /// Corrupts about `percent` of the chunks. Returns how many.
    pub fn corrupt_some_chunks(&mut self, random: &mut Random, percent: u64) -> u64 {
        let mut count = 0;
        for (_, facts) in self.extents.values_mut() {
            if !random.chance(percent) {
                continue;
            }
            facts.crc32 ^= 1 << (random.draw() % 32);
            facts.crc64 ^= 1 << (random.draw() % 64);
            count += 1;
        }
        count
    }

    /// Corrupts some slots, in the tables and in front of chunks. Returns how many.
    pub fn corrupt_index(&mut self, random: &mut Random) -> u64 {
        let mut count = 0;
        for file in self.files.values_mut() {
            for sector in file.table.chunks_mut(SECTOR) {
                let is_used = sector.iter().any(|&byte| byte != 0);
                if is_used && random.chance(20) {
                    garble(sector, random);
                    count += 1;
                }
            }
        }
        let gone: Vec<(FileId, u32)> = self.fronts.keys().copied().filter(|_| random.chance(10)).collect();
        for place in &gone {
            self.forget_front(*place);
        }
        count + gone.len() as u64
    }

    /// Other bytes take the place of what was there.
    pub fn overwrite(&mut self, Extent { file, block, blocks }: Extent) {
        let end = block + blocks;
        let near = (file, block.saturating_sub(512))..(file, end);
        let hit = Vec::from_iter(self.traces.extract_if(near, |_, (until, _)| *until > block));
        for ((_, from), (until, object)) in hit {
            let rests = [from..block, end..until].into_iter().filter(|rest| !rest.is_empty());
            self.traces.extend(rests.map(|rest| ((file, rest.start), (rest.end, object))));
        }
        let gone: Vec<(FileId, u32)> = self
            .extents
            .range((file, block.saturating_sub(512))..(file, block + blocks))
            .filter(|((_, other), (length, _))| other + length > block)
            .map(|(&place, _)| place)
            .collect();
        for place in &gone {
            self.extents.remove(place);
        }
        let fronts: Vec<_> =
            self.fronts.range((file, block)..(file, block + blocks)).map(|(&place, _)| place).collect();
        for place in fronts {
            self.forget_front(place);
        }
    }

    fn forget_front(&mut self, place: (FileId, u32)) {
        self.bad_sectors.remove(&place);
        let Some(slot) = self.fronts.remove(&place) else { return };
        if let Some(copies) = self.copies.get_mut(&(slot.object, slot.chunk)) {
            copies.retain(|other| *other != slot);
        }
    }
}

/// The files of the consensus group.
#[derive(Clone, Debug, Default)]
pub struct GroupDisk {
    /// The identity file.
    pub identity: Option<Vec<u8>>,
    /// Both copies of term and vote.
    pub vote: Option<[Box<[u8; 512]>; 2]>,
    /// The cluster that the last vote named; known also when both copies get corrupted while the process runs.
    pub cluster: ClusterId,
    /// The segments.
    pub segments: BTreeMap<SegmentId, Vec<u8>>,
    /// The ring of round identifiers.
    pub rounds: Vec<u8>,
    /// A retired segment is kept for reuse.
    pub has_spare: bool,
    /// The snapshots.
    pub snapshots: SnapshotDisk,
    /// How its last process ended.
    pub tear: Tear,
    /// Its log, its snapshots or both copies of its vote were damaged.
    pub is_damaged: bool,
    /// Its sectors have 4096 bytes.
    pub has_large_sectors: bool,
    corrupt_copy: Option<usize>,
}

impl GroupDisk {
    /// What a process finds when it starts.
    pub fn start(&self) -> GroupOnDisk<'_> {
        GroupOnDisk {
            identity: self.identity.clone(),
            vote: self.vote.clone(),
            segments: self.segments.iter().map(|(&segment, bytes)| (segment, bytes.as_slice())).collect(),
            rounds: &self.rounds,
            snapshots: self.snapshots.roots().collect(),
            pages: &self.snapshots.whole,
        }
    }

    /// Removes the segments before `end`, which are not needed any more.
    pub fn retire(&mut self, end: SegmentId) {
        let before = self.segments.len();
        self.segments.retain(|segment, _| *segment >= end);
        self.has_spare |= self.segments.len() < before;
    }

    /// The process ends while it removes the segments `gone`, in this order: only the first ones are removed.
    pub fn tear_removal(&mut self, mut gone: Vec<SegmentId>, random: &mut Random) {
        gone.truncate(random.within(0, gone.len() as u64 + 1) as usize);
        for segment in gone {
            self.segments.remove(&segment);
        }
    }

    /// Carries out a complete flush: the writes, and then the removal of the segments from `drop_from` on.
    pub fn flush(&mut self, writes: &[LogWrite], drop_from: Option<SegmentId>) {
        self.write(writes, |_| true);
        self.segments.retain(|segment, _| drop_from.is_none_or(|first| *segment < first));
    }

    /// The number of places at which `cut_flush` can end a flush.
    pub fn cuts(&self, drop_from: Option<SegmentId>) -> u64 {
        drop_from.map_or(1, |first| 2 + self.segments.range(first..).count() as u64)
    }

    /// The process ends during a flush, whose steps are those of `LogDevice::flush_and_drop`. Cut 0 tears the writes.
    /// At cut n + 1 they are durable, and the last n segments are removed.
    pub fn cut_flush(&mut self, writes: &[LogWrite], cut: u64, tear: Tear, random: &mut Random) {
        if cut == 0 {
            return self.tear(writes, tear, random);
        }
        self.write(writes, |_| true);
        for _ in 1..cut {
            self.segments.pop_last();
        }
    }

    fn tear(&mut self, writes: &[LogWrite], tear: Tear, random: &mut Random) {
        match tear {
            Tear::Power => {
                // Writes that share a sector share its fate.
                let mut kept = BTreeMap::new();
                self.write(writes, |sector| *kept.entry(sector).or_insert_with(|| random.chance(50)));
            }
            Tear::KilledDirect => {
                for write in writes.iter().filter(|_| random.chance(50)) {
                    self.write(std::slice::from_ref(write), |_| true);
                }
            }
            Tear::KilledMapped => {
                let kept = random.within(0, writes.len() as u64 + 1) as usize;
                self.write(&writes[..kept], |_| true);
            }
            Tear::Whole if random.chance(50) => self.write(writes, |_| true),
            Tear::Whole => {}
        }
    }

    /// Writes both copies of term and vote.
    pub fn write_vote(&mut self, sector: Box<[u8; 512]>) {
        self.vote = Some([sector.clone(), sector]);
        self.corrupt_copy = None;
        self.cluster = self.read_vote().map_or(self.cluster, |vote| vote.cluster);
    }

    /// Term and vote, if they can be read.
    pub fn read_vote(&self) -> Option<Vote> {
        let [one, other] = self.vote.as_ref()?;
        Vote::choose([one, other]).ok().flatten()
    }

    /// Corrupts a sector that holds entries, often one of the last. `false` if there is none.
    pub fn corrupt_log(&mut self, random: &mut Random) -> bool {
        let pick = random.draw() as usize;
        let is_late = random.chance(50);
        let used: Vec<(SegmentId, usize)> = self
            .segments
            .iter()
            .flat_map(|(&segment, bytes)| {
                let sectors = bytes.chunks(SECTOR).enumerate().skip(1);
                sectors.filter(|(_, sector)| sector.iter().any(|&byte| byte != 0)).map(move |(at, _)| (segment, at))
            })
            .collect();
        let last_used = used.last().map(|(segment, _)| *segment);
        let used = if is_late { &used[used.len().saturating_sub(LATE_SECTORS)..] } else { &used[..] };
        let Some(&(segment, sector)) = used.get(pick % used.len().max(1)) else { return false };
        let bytes = self.segments.get_mut(&segment).expect("listed above");
        if !self.has_large_sectors {
            garble(&mut bytes[sector * SECTOR..(sector + 1) * SECTOR], random);
            return true;
        }
        let start = sector * SECTOR / LARGE_SECTOR * LARGE_SECTOR;
        // No scrub can replace the header of the segment in use. The tests of recovery cover its loss.
        let from = if last_used == Some(segment) { start.max(SECTOR) } else { start };
        bytes[from..start + LARGE_SECTOR].fill(if random.chance(50) { 0 } else { 0xa5 });
        true
    }

    /// Corrupts one copy of term and vote. `false` if there is none.
    pub fn corrupt_vote(&mut self, random: &mut Random) -> bool {
        let Some(copies) = &mut self.vote else { return false };
        let copy = random.within(0, 2) as usize;
        garble(&mut copies[copy][..], random);
        // With both copies bad the node cannot know how it voted.
        self.is_damaged |= self.corrupt_copy.is_some_and(|other| other != copy);
        self.corrupt_copy = Some(copy);
        true
    }

    /// Terms of the readable entries on disk, by index. Entries up to `upto` are covered by a snapshot and taken from
    /// `chosen`; corruption among them is skipped.
    pub fn durable(&self, chosen: &BTreeMap<u64, u64>, upto: u64) -> BTreeMap<u64, u64> {
        let mut durable = self.durable_segments(upto);
        let is_behind = durable.first_key_value().is_some_and(|(&first, _)| first == upto + 1);
        if upto > 0 && !is_behind && durable.get(&upto) != chosen.get(&upto) {
            durable.clear(); // The log has another history.
        }
        durable.extend(chosen.range(..=upto));
        durable
    }

    fn durable_segments(&self, upto: u64) -> BTreeMap<u64, u64> {
        let mut durable: BTreeMap<u64, u64> = BTreeMap::new();
        let mut leaps = self.segments.first_key_value().is_some_and(|(&first, _)| first != SEGMENT_FIRST);
        for bytes in self.segments.values() {
            let mut offset = SECTOR as u32;
            let reader = SegmentReader::new(bytes).ok();
            loop {
                if leaps {
                    let next = reader
                        .and_then(|reader| reader.resync(offset).find(|found| found.header.kind == EntryKind::Record));
                    match next {
                        None => break, // Perhaps in the next segment.
                        Some(found) if found.header.index.0 > upto + 1 => return durable,
                        Some(found) => offset = found.offset,
                    }
                    durable.clear();
                    leaps = false;
                }
                match reader.map(|reader| reader.entry(offset)) {
                    Some(Ok(found)) => {
                        take_entry(&mut durable, found.header.kind, found.header.index.0, found.header.term.0);
                        offset = found.next;
                        if found.header.kind == EntryKind::Seal {
                            break;
                        }
                    }
                    _ if durable.last_key_value().is_none_or(|(&last, _)| last < upto) => leaps = true,
                    _ => return durable,
                }
            }
        }
        durable
    }

    /// Adds the entries of a flush that was just carried out.
    pub fn add_durable(&self, writes: &[LogWrite], durable: &mut BTreeMap<u64, u64>) {
        for write in writes {
            let LogFile::Segment(segment) = write.file else { continue };
            let Ok(reader) = SegmentReader::new(&self.segments[&segment]) else { continue };
            let end = write.offset + write.bytes.len() as u32;
            let mut offset = write.offset;
            while offset < end
                && let Ok(found) = reader.entry(offset)
            {
                take_entry(durable, found.header.kind, found.header.index.0, found.header.term.0);
                offset = found.next;
            }
        }
    }

    /// `is_kept` gets the segment, or `None` for the ring, and the number of a sector in it.
    fn write(&mut self, writes: &[LogWrite], mut is_kept: impl FnMut((Option<SegmentId>, usize)) -> bool) {
        let size = if self.has_large_sectors { LARGE_SECTOR } else { SECTOR };
        for write in writes {
            let segment = if let LogFile::Segment(segment) = write.file { Some(segment) } else { None };
            let file = match write.file {
                LogFile::Segment(segment) => self.segments.get_mut(&segment).expect("the segment was prepared"),
                LogFile::Rounds => {
                    self.rounds.resize(ROUNDS_BYTES as usize, 0);
                    &mut self.rounds
                }
            };
            let start = write.offset as usize;
            let end = write.offset as usize + write.bytes.len();
            for sector in start / size..end.div_ceil(size) {
                if is_kept((segment, sector)) {
                    let from = start.max(sector * size);
                    let to = end.min((sector + 1) * size);
                    file[from..to].copy_from_slice(&write.bytes[from - start..to - start]);
                }
            }
        }
    }
}

/// An entry replaces the one at its index and all later ones.
fn take_entry(durable: &mut BTreeMap<u64, u64>, kind: EntryKind, index: u64, term: u64) {
    if kind == EntryKind::Record {
        durable.split_off(&index);
        durable.insert(index, term);
    }
}

pub(crate) fn garble(sector: &mut [u8], random: &mut Random) {
    let at = random.within(0, sector.len() as u64) as usize;
    sector[at] ^= 1 + (random.draw() % 255) as u8;
}
