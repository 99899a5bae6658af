//! The chunk store: allocation of extents, and their recovery from slots.
//!
//! ```text
//! input  script    chunks that are allocated, written and freed, files that are opened and closed, starts, damage
//! ```
//! Properties: no block is handed out twice; every durable chunk that was not freed is found again, at its place; none
//! is found that was never written; slots with another signature count for nothing; damaged tables lose only what was
//! damaged.

use std::collections::{BTreeMap, BTreeSet};

use logic::image::store::layout::{FILE_BLOCKS, FILE_BYTES, SLOT_BYTES, TABLE_BYTES};
use logic::image::store::slot::{Slot, blocks_for};
use logic::image::store::space::{DriveSpace, FileAction};
use logic::io::events::{DiskError, Extent, FileId, FilesystemSpace};
use logic::io::start::ChunkFileIndex;
use proto::ids::{Fingerprint, ImageId, ObjectId, Sequence, SessionId};
use proto::limits::{CHUNK_BYTES_MAX, SECTOR_BYTES};

use crate::script::Script;
use crate::sector;

const FILES_MAX: u64 = 4;

/// A file on disk.
struct OnDisk {
    signature: u64,
    is_open: bool,
    table: Vec<u8>,
}

/// A store and what is known about it.
struct Store {
    space: DriveSpace,
    disk: BTreeMap<FileId, OnDisk>,
    /// The slots in front of chunks, also of freed ones, until their blocks are written again.
    fronts: BTreeMap<(FileId, u32), Slot>,
    /// Extents handed out and not given back; with their slot once written.
    held: Vec<(Extent, Option<Slot>)>,
    /// Every slot that was ever written.
    written: Vec<Slot>,
}

/// Runs one input.
pub fn check(data: &[u8]) {
    let mut script = Script::new(data);
    let (space, used) = recover(&[]);
    assert_eq!(used, []);
    let disk = BTreeMap::new();
    let fronts = BTreeMap::new();
    let mut store = Store { space, disk, fronts, held: Vec::new(), written: Vec::new() };
    while !script.is_done() {
        match script.below(16) {
            0..=3 => store.allocate(&mut script),
            4..=7 => store.write(&mut script),
            8 | 9 => store.free(&mut script),
            10..=12 => store.turn(&mut script),
            13 => store.restart(),
            14 => store.check_damage(&mut script),
            _ => store.check_forged(&mut script),
        }
    }
    store.restart();
}

fn recover(files: &[ChunkFileIndex]) -> (DriveSpace, Vec<Slot>) {
    let filesystem = FilesystemSpace { free_bytes: (FILES_MAX + 1 - files.len() as u64) * FILE_BYTES };
    let (mut space, used) = DriveSpace::recover(files.iter().cloned(), filesystem, FILE_BYTES);
    // No block is used twice, and the rest is free.
    let mut blocks: BTreeMap<FileId, Vec<(u32, u32)>> = BTreeMap::new();
    for slot in &used {
        assert_eq!(slot.extent.blocks, blocks_for(slot.length));
        blocks.entry(slot.extent.file).or_default().push((slot.extent.block, slot.extent.block + slot.extent.blocks));
    }
    for extents in blocks.values_mut() {
        extents.sort_unstable();
        assert!(extents.windows(2).all(|pair| pair[0].1 <= pair[1].0), "{extents:?}");
        assert!(extents.last().is_some_and(|last| last.1 <= FILE_BLOCKS), "{extents:?}");
    }
    let used_blocks: u64 = used.iter().map(|slot| u64::from(slot.extent.blocks)).sum();
    assert_eq!(space.available_blocks(), FILES_MAX * u64::from(FILE_BLOCKS) - used_blocks);
    let birth = space.next_birth();
    assert!(used.iter().all(|slot| slot.birth < birth), "a birth number would be used twice");
    (space, used)
}

impl Store {
    fn allocate(&mut self, script: &mut Script<'_>) {
        let most = if script.flag() { 9000 } else { CHUNK_BYTES_MAX };
        let length = 1 + script.below(most) as u32;
        let Some(extent) = self.space.allocate(blocks_for(length), script.flag()) else { return };
        let overlaps = |other: &Extent| {
            other.file == extent.file
                && other.block < extent.block + extent.blocks
                && extent.block < other.block + other.blocks
        };
        assert!(!self.held.iter().any(|(other, _)| overlaps(other)), "{extent:?} is in use");
        assert!(self.disk[&extent.file].is_open, "{extent:?} lies in a closed file");
        self.held.push((extent, None));
    }

    fn write(&mut self, script: &mut Script<'_>) {
        let open: Vec<usize> = (0..self.held.len()).filter(|at| self.held[*at].1.is_none()).collect();
        if open.is_empty() {
            return;
        }
        let at = open[script.below(open.len())];
        let extent = self.held[at].0;
        // The largest length that takes this many blocks, as the last chunk of its image.
        let length = (extent.blocks * 4096 - 512).min(CHUNK_BYTES_MAX as u32);
        let image =
            ImageId { session: SessionId(script.number(u64::MAX)), sequence: Sequence(script.number(u64::MAX)) };
        let chunk = script.word() % 1024;
        let image_length = u64::from(chunk) * CHUNK_BYTES_MAX as u64 + u64::from(length);
        let fingerprint = Fingerprint { length: image_length, checksum: script.word().into() };
        let slot = Slot {
            object: ObjectId { image, fingerprint },
            chunk,
            length,
            crc32: script.word(),
            crc64: script.number(u64::MAX),
            extent,
            birth: self.space.next_birth(),
        };
        assert_eq!(blocks_for(length), extent.blocks);
        let signature = self.disk[&extent.file].signature;
        assert_eq!(Slot::decode(&self.space.encode(&slot), extent.file, extent.block, signature), Some(slot));
        self.space.on_written(slot);
        self.held[at].1 = Some(slot);
        self.written.push(slot);
        let covered = (extent.file, extent.block)..(extent.file, extent.block + extent.blocks);
        let gone: Vec<(FileId, u32)> = self.fronts.range(covered).map(|(place, _)| *place).collect();
        gone.iter().for_each(|place| _ = self.fronts.remove(place));
        self.fronts.insert((extent.file, extent.block), slot);
    }

    fn free(&mut self, script: &mut Script<'_>) {
        if !self.held.is_empty() {
            let (extent, _) = self.held.swap_remove(script.below(self.held.len()));
            self.space.free(extent);
        }
    }

    /// Carries out what the store wants to be done about its files.
    fn turn(&mut self, script: &mut Script<'_>) {
        while let Some(step) = self.space.take_action() {
            match step {
                FileAction::Create(file) if script.below(8) == 7 => {
                    self.space.on_file_created(file, Err(DiskError::Refused));
                    self.space.on_free_space(FilesystemSpace {
                        free_bytes: (FILES_MAX + 1 - self.disk.len() as u64) * FILE_BYTES,
                    });
                    return;
                }
                FileAction::Create(file) => {
                    let signature = script.number(u64::MAX);
                    self.disk.insert(file, OnDisk { signature, is_open: true, table: vec![0; TABLE_BYTES] });
                    self.space.on_file_created(file, Ok(signature));
                }
                FileAction::Open(file) => {
                    self.disk.get_mut(&file).expect("it was made").is_open = true;
                    self.space.on_file_opened(file);
                }
                FileAction::List(..) | FileAction::Remove(_) => unreachable!("no time passes"),
                FileAction::Close(file, table) => {
                    let closed = self.disk.get_mut(&file).expect("it was made");
                    (closed.is_open, closed.table) = (false, table);
                    self.space.on_file_closed(file);
                }
            }
        }
    }

    fn live(&self) -> impl Iterator<Item = Slot> {
        self.held.iter().filter_map(|(_, slot)| *slot)
    }

    /// What a start finds.
    fn found(&self) -> Vec<ChunkFileIndex> {
        let start = |(&file, found): (&FileId, &OnDisk)| {
            let mut table = found.table.clone();
            for (&(_, block), slot) in self.fronts.range((file, 0)..=(file, u32::MAX)).filter(|_| found.is_open) {
                table[block as usize * SLOT_BYTES..][..SLOT_BYTES].copy_from_slice(&slot.encode(found.signature));
            }
            ChunkFileIndex { file, signature: found.signature, table }
        };
        self.disk.iter().map(start).collect()
    }

    /// The process starts again and knows only what is on disk.
    fn restart(&mut self) {
        let found = self.found();
        let (space, used) = recover(&found);
        self.check_found(&used, |_| true);
        for ChunkFileIndex { file, table, .. } in found {
            let closed = self.disk.get_mut(&file).expect("listed from there");
            (closed.is_open, closed.table) = (false, table);
        }
        self.space = space;
        self.held = used.iter().map(|slot| (slot.extent, Some(*slot))).collect();
    }

    /// Checks that every intact slot in use was found, and none that was never written.
    fn check_found(&self, used: &[Slot], is_intact: impl Fn(&Slot) -> bool) {
        for slot in used {
            assert!(self.written.contains(slot), "{slot:?} was never written");
        }
        for slot in self.live() {
            assert!(!is_intact(&slot) || used.contains(&slot), "{slot:?} is lost");
        }
    }

    /// Sectors of the tables are corrupted, or are copied over others.
    fn check_damage(&self, script: &mut Script<'_>) {
        let mut files = self.found();
        if files.is_empty() {
            return;
        }
        for _ in 0..1 + script.below(4) {
            let source = script.below(files.len());
            let target = script.below(files.len());
            let from = self.sector_at(script);
            let to = self.sector_at(script);
            if script.below(4) == 0 {
                let copy = files[source].table[from..from + SECTOR_BYTES].to_vec();
                files[target].table[to..to + SECTOR_BYTES].copy_from_slice(&copy);
            } else {
                sector::damage(script, &mut files[target].table[to..to + SECTOR_BYTES]);
            }
        }
        let (_, used) = recover(&files);
        let intact: BTreeSet<(FileId, u32)> = files
            .iter()
            .flat_map(|found| {
                let slots = self.live().filter(|slot| slot.extent.file == found.file);
                let is_whole = |slot: &Slot| {
                    found.table[slot.extent.block as usize * SLOT_BYTES..][..SLOT_BYTES] == slot.encode(found.signature)
                };
                slots.filter(is_whole).map(|slot| (slot.extent.file, slot.extent.block)).collect::<Vec<_>>()
            })
            .collect();
        self.check_found(&used, |slot| intact.contains(&(slot.extent.file, slot.extent.block)));
    }

    /// A sector that has a slot in use, if there is one.
    fn sector_at(&self, script: &mut Script<'_>) -> usize {
        let blocks: Vec<u32> = self.live().map(|slot| slot.extent.block).collect();
        let block = if blocks.is_empty() { 0 } else { blocks[script.below(blocks.len())] };
        (block as usize * SLOT_BYTES).next_multiple_of(SECTOR_BYTES).min(TABLE_BYTES - SECTOR_BYTES)
    }

    /// Slots that no store wrote: with another signature they count for nothing; with the right one they are
    /// overlapping, of any length, anywhere, and everything can be freed.
    fn check_forged(&self, script: &mut Script<'_>) {
        let mut files = self.found();
        let Some(first) = files.first_mut() else { return };
        let is_signed = script.flag();
        let signature = if is_signed { first.signature } else { !first.signature };
        for _ in 0..1 + script.below(6) {
            let block = script.below(FILE_BLOCKS as usize) as u32;
            let length = 1 + script.number(CHUNK_BYTES_MAX as u64 - 1) as u32;
            let object = ObjectId {
                image: ImageId { session: SessionId(1), sequence: Sequence(1) },
                fingerprint: Fingerprint { length: length.into(), checksum: 0 },
            };
            let blocks = if script.flag() { script.word() } else { blocks_for(length) };
            let extent = Extent { file: first.file, block, blocks };
            let slot = Slot { object, chunk: 0, length, crc32: 0, crc64: 0, extent, birth: script.number(u64::MAX) };
            let at = block as usize * SLOT_BYTES;
            if is_signed || first.table[at..at + SLOT_BYTES].iter().all(|byte| *byte == 0) {
                first.table[at..at + SLOT_BYTES].copy_from_slice(&slot.encode(signature));
            }
        }
        let file = first.file;
        let (mut space, used) = recover(&files);
        if !is_signed {
            self.check_found(&used, |_| true);
        }
        // Everything can be freed, and the free space is then one piece.
        used.iter().filter(|slot| slot.extent.file == file).for_each(|slot| space.free(slot.extent));
        let Some(FileAction::Open(opened)) = space.take_action() else { panic!("there is an empty file") };
        space.on_file_opened(opened);
        assert_eq!(space.allocate(FILE_BLOCKS, false).map(|extent| extent.block), Some(0));
    }
}

/// Scripts for a store: written and freed, started again, damaged, forged.
pub fn seeds() -> Vec<Vec<u8>> {
    let begin: &[u8] = &[10, 0, 9];
    let written: &[u8] = &[
        0, 1, 7, 9, 0, 0, 1, 0, 1, 9, 0, 0, 1, 2, 0, 0, 0, 1, 0, 0, // three extents, the last one large
        4, 0, 1, 1, 1, 0, 0, 0, 5, 0, 0, 0, 3, 5, 0, 2, 2, 2, 0, 0, 0, 6, 0, 0, 0, 4, // two written
    ];
    let replaced: &[u8] = &[10, 8, 0, 3, 1, 8, 0, 0, 1, 7, 0, 4, 4, 4, 0, 0, 0, 9, 0, 0, 0, 5];
    [
        [begin, written, &[13]].concat(),
        [begin, written, replaced, &[13, 10, 0, 9, 13]].concat(),
        [begin, written, replaced, &[14, 2, 0, 0, 0, 1, 2, 1, 9, 9, 1, 0, 0, 1, 0, 14, 1, 0, 0, 0, 0, 0, 8]].concat(),
        [begin, written, &[15, 1, 3, 4, 0, 0, 0, 200, 0, 5, 6, 0, 0, 0, 250, 0, 9, 7, 15, 0, 1, 3, 2]].concat(),
    ]
    .into()
}
