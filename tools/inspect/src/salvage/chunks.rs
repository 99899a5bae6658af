//! Finds the chunks in all chunk files, and joins them into images.
//!
//! Slots may be stale, so only checksums decide: that of each chunk, and that of the whole image. Memory grows with the
//! number of chunks, never with their bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use disk::chunk_file_header::ChunkFileHeader;
use heliograph::ImageSource;
use logic::image::store::layout::{DATA_OFFSET, FILE_BLOCKS, SLOT_BYTES, TABLE_BYTES, TABLE_OFFSET};
use logic::image::store::slot::{Slot, entries_in, signature_at};
use logic::io::events::FileId;
use proto::checksum::{CRC64_EMPTY, crc64, crc64_combine};
use proto::ids::{Fingerprint, ObjectId};
use proto::limits::{BLOCK_BYTES, CHUNK_BYTES_MAX, CHUNK_HEADER_BYTES};
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;

use super::directory::{NumberedFile, SalvageDirectory};
use super::files::{self, PIECE_BYTES};

const CHUNK_BYTES: u64 = CHUNK_BYTES_MAX as u64;
/// Combinations that are tried if failed uploads have left different chunks under one number.
const COMBINATIONS_MAX: usize = 4096;
/// Bytes that one run reads in search of chunks whose slots are damaged.
const SEARCH_BYTES_MAX: i64 = 16 << 30;

/// Where a chunk begins.
#[derive(Clone, PartialEq, Eq)]
struct ChunkLocation {
    path: Arc<Path>,
    block: u32,
}

/// Chunks with the same bytes, if they are intact.
#[derive(Clone)]
struct SalvagedChunk {
    number: u64,
    crc64: u64,
    copies: Vec<ChunkLocation>,
}

#[derive(Default)]
pub struct SalvagedChunks {
    /// For each directory, the objects of which it has chunks.
    pub held: Vec<BTreeSet<ObjectId>>,
    /// Ascending by number and checksum.
    objects: BTreeMap<ObjectId, Vec<SalvagedChunk>>,
    /// If set, only these objects are indexed.
    wanted: Option<BTreeSet<ObjectId>>,
    slotless: Vec<ChunkLocation>,
    searched_bytes: AtomicI64,
}

/// An image that was found intact. Each read checks its chunk again.
pub struct SalvagedBytes {
    length: u64,
    chunks: Vec<SalvagedChunk>,
    last: Mutex<Option<(u64, Vec<u8>)>>,
}

impl SalvagedChunks {
    /// Reads every chunk file once.
    pub fn find(directories: &[SalvageDirectory]) -> SalvagedChunks {
        SalvagedChunks::find_only(directories, None)
    }

    /// Like `find`, but memory grows only with the `wanted` objects.
    pub fn find_only(directories: &[SalvageDirectory], wanted: Option<BTreeSet<ObjectId>>) -> SalvagedChunks {
        let mut chunks = SalvagedChunks { wanted, ..SalvagedChunks::default() };
        let mut buffer = vec![0; TABLE_BYTES];
        for directory in directories {
            chunks.held.push(BTreeSet::new());
            for part in &directory.chunk_files {
                files::or_warn(&part.path, chunks.scan(part, &mut buffer));
            }
        }
        chunks
    }

    /// Reads an image. `None` unless all of it is intact somewhere.
    pub fn verify(&self, object: &ObjectId) -> Option<SalvagedBytes> {
        let length = object.fingerprint.length;
        let known = self.objects.get(object).map_or(&[][..], Vec::as_slice);
        let count = length.div_ceil(CHUNK_BYTES);
        if count > known.len() as u64 + 1 {
            return None;
        }
        let mut choices = vec![Vec::new(); count as usize];
        for chunk in known.iter().filter(|chunk| chunk.read(length).is_some()) {
            choices[chunk.number as usize].push(chunk.clone());
        }
        let missing: Vec<usize> = (0..choices.len()).filter(|number| choices[*number].is_empty()).collect();
        let chunks = match missing[..] {
            [] => combine(&choices, object.fingerprint),
            [number] => self.guesses(number as u64, length).find_map(|guess| {
                choices[number] = vec![guess];
                combine(&choices, object.fingerprint)
            }),
            _ => None,
        }?;
        Some(SalvagedBytes { length, chunks, last: Mutex::default() })
    }

    /// Candidates for a missing chunk, read from the blocks whose slots are damaged.
    fn guesses(&self, number: u64, length: u64) -> impl Iterator<Item = SalvagedChunk> {
        let bytes = chunk_length(number, length);
        let cost = bytes.max(BLOCK_BYTES) as i64;
        let is_allowed =
            move |_: &&ChunkLocation| self.searched_bytes.fetch_add(cost, Ordering::Relaxed) < SEARCH_BYTES_MAX;
        self.slotless.iter().take_while(is_allowed).filter_map(move |location| {
            Some(SalvagedChunk { number, crc64: crc64(&location.read(bytes).ok()?), copies: vec![location.clone()] })
        })
    }

    /// Takes the slots of the table, and those in front of the chunks. Reads on after an error, and returns it at the
    /// end.
    fn scan(&mut self, part: &NumberedFile<ChunkFileHeader>, buffer: &mut [u8]) -> io::Result<()> {
        let file = files::open(&part.path)?;
        let path: Arc<Path> = part.path.as_path().into();
        let id = part.header.map_or(FileId(part.number), |header| header.file);
        let decode = |bytes: &[u8], block| {
            let signature = part.header.map(|header| header.signature).or_else(|| signature_at(bytes, id, block))?;
            Slot::decode(bytes, id, block, signature)
        };
        let mut outcome = files::fill(&file, TABLE_OFFSET, buffer);
        let table = entries_in(buffer).filter_map(|(bytes, block)| decode(bytes, block));
        for slot in table {
            self.add(&path, &slot);
        }
        let piece = &mut buffer[..PIECE_BYTES];
        let mut extent_end = 0;
        for first in (0..FILE_BLOCKS).step_by(PIECE_BYTES / BLOCK_BYTES) {
            // Skips what was never written.
            match seek(&file, SeekFrom::Data(offset_of(first))) {
                Err(Errno::NXIO) => break,
                Ok(data) if data >= offset_of(first) + PIECE_BYTES as u64 => continue,
                _ => {}
            }
            outcome = outcome.and(files::fill(&file, offset_of(first), piece));
            for (bytes, block) in piece.chunks(BLOCK_BYTES).zip(first..) {
                if let Some(slot) = decode(&bytes[..SLOT_BYTES], block) {
                    self.add(&path, &slot);
                    extent_end = block + slot.extent.blocks;
                } else if block >= extent_end && is_zero(&bytes[SLOT_BYTES..CHUNK_HEADER_BYTES]) && !is_zero(bytes) {
                    self.slotless.push(ChunkLocation { path: path.clone(), block });
                }
            }
        }
        outcome
    }

    fn add(&mut self, path: &Arc<Path>, slot: &Slot) {
        if self.wanted.as_ref().is_some_and(|wanted| !wanted.contains(&slot.object)) {
            return;
        }
        self.held.last_mut().expect("the directory has its set").insert(slot.object);
        let location = ChunkLocation { path: path.clone(), block: slot.extent.block };
        let number = slot.chunk.into();
        let chunks = self.objects.entry(slot.object).or_insert_with(|| Vec::with_capacity(1));
        match chunks.binary_search_by_key(&(number, slot.crc64), |chunk| (chunk.number, chunk.crc64)) {
            Ok(at) if chunks[at].copies.contains(&location) => {}
            Ok(at) => chunks[at].copies.push(location),
            Err(at) => chunks.insert(at, SalvagedChunk { number, crc64: slot.crc64, copies: vec![location] }),
        }
    }
}

impl ChunkLocation {
    fn read(&self, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        files::open(&self.path)?.read_exact_at(&mut bytes, offset_of(self.block) + CHUNK_HEADER_BYTES as u64)?;
        Ok(bytes)
    }
}

impl SalvagedChunk {
    /// The first copy that is intact.
    fn read(&self, image_length: u64) -> Option<Vec<u8>> {
        let length = chunk_length(self.number, image_length);
        self.copies.iter().filter_map(|copy| copy.read(length).ok()).find(|bytes| crc64(bytes) == self.crc64)
    }
}

impl ImageSource for SalvagedBytes {
    fn length(&self) -> u64 {
        self.length
    }

    fn read_at(&self, mut offset: u64, mut buffer: &mut [u8]) -> io::Result<()> {
        if offset.saturating_add(buffer.len() as u64) > self.length {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        while !buffer.is_empty() {
            let number = offset / CHUNK_BYTES;
            let kept = last.take().filter(|(kept, _)| *kept == number).map(|(_, bytes)| bytes);
            let bytes = kept.or_else(|| self.chunks[number as usize].read(self.length));
            let bytes = bytes.ok_or_else(|| io::Error::other("a chunk that was intact cannot be read any more"))?;
            offset += io::Write::write(&mut buffer, &bytes[(offset % CHUNK_BYTES) as usize..])? as u64;
            *last = Some((number, bytes));
        }
        Ok(())
    }
}

/// One choice for each chunk, so that together they have the image's checksum.
fn combine(choices: &[Vec<SalvagedChunk>], image: Fingerprint) -> Option<Vec<SalvagedChunk>> {
    let count = choices.iter().fold(1, |count, choice| COMBINATIONS_MAX.min(count * choice.len()));
    (0..count).find_map(|mut digits| {
        let mut picked = Vec::new();
        let mut checksum = CRC64_EMPTY;
        for choice in choices {
            let chunk = &choice[digits % choice.len()];
            digits /= choice.len();
            checksum = crc64_combine(checksum, chunk.crc64, chunk_length(chunk.number, image.length) as u64);
            picked.push(chunk);
        }
        if checksum == image.checksum { Some(picked.into_iter().cloned().collect()) } else { None }
    })
}

fn chunk_length(number: u64, image_length: u64) -> usize {
    (image_length - number * CHUNK_BYTES).min(CHUNK_BYTES) as usize
}

fn offset_of(block: u32) -> u64 {
    DATA_OFFSET + u64::from(block) * BLOCK_BYTES as u64
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes == &[0; BLOCK_BYTES][..bytes.len()]
}
