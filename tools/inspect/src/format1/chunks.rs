//! Finds the bytes of images in the chunk files of all nodes and cores.
//!
//! ```text
//! file     4096 a table of 16,384 slots, one for each block   1 MiB + 4096 the blocks, 4096 bytes each
//! slot     0 "SLT1"   4 CRC-32 of bytes 8..64   8 session   16 sequence   24 chunk number u32   28 length u32
//!          32 block u32   48 CRC-64 of the payload   56 birth: higher in younger slots
//! chunk    0 "HELIOCH1"   8 session   16 sequence   24 offset in the image   32 length u32   40 CRC-64 of the payload
//!          48 CRC-32 of bytes 0..48   512 payload
//! ```
//! Slots may be stale, and a refused upload may have left other bytes under the same id. So only checksums decide: each
//! chunk may come from another node, as long as together they have the checksum in the image's record.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use crc_fast::CrcAlgorithm::Crc64Nvme;

use super::directory::{self, Error, OldDirectory};
use super::fields::{SECTOR_BYTES, is_whole, pair, u32_at, u64_at};
use super::state::{Format1Image, Format1Inbox};

const CHUNK_BYTES: u64 = 1 << 20;
const BLOCK_BYTES: usize = 4096;
const FILE_BLOCKS: usize = 16_384;
const SLOT_BYTES: usize = 64;
const CHUNK_HEADER_BYTES: usize = 52;
const TABLE_OFFSET: usize = BLOCK_BYTES;
const DATA_OFFSET: usize = TABLE_OFFSET + FILE_BLOCKS * SLOT_BYTES;

/// The copies of the chunks of each waiting image, by its id.
type ChunkIndex = BTreeMap<(u64, u64), Vec<OldChunk>>;

pub struct OldChunks {
    files: Vec<OldChunkFile>,
    slots: ChunkIndex,
    /// From the headers in front of the chunks. Reading them all is slow, so it is done only if the slots lack
    /// something.
    headers: Mutex<Option<Arc<ChunkIndex>>>,
}

struct OldChunkFile {
    path: Arc<Path>,
    /// Identifies the file's core among those of all nodes.
    store: usize,
}

/// One copy of a chunk.
#[derive(Clone, Copy)]
struct OldChunk {
    number: u64,
    length: u32,
    crc64: u64,
    birth: u64,
    file: usize,
    block: usize,
}

/// Where the checked bytes of an image are: file and offset of each chunk.
pub struct OldImageBytes {
    length: u64,
    chunks: Vec<(Arc<Path>, u64)>,
}

impl OldImageBytes {
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Fills `buffer` with the bytes from `offset` on.
    pub fn read_at(&self, mut offset: u64, mut buffer: &mut [u8]) -> io::Result<()> {
        if offset + buffer.len() as u64 > self.length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        while !buffer.is_empty() {
            let (path, start) = &self.chunks[(offset / CHUNK_BYTES) as usize];
            let within = offset % CHUNK_BYTES;
            let (part, rest) = buffer.split_at_mut(buffer.len().min((CHUNK_BYTES - within) as usize));
            File::open(path)?.read_exact_at(part, start + within)?;
            offset += part.len() as u64;
            buffer = rest;
        }
        Ok(())
    }
}

impl OldChunks {
    /// Reads all slot tables.
    pub fn find(directories: &[OldDirectory], inboxes: &[Format1Inbox]) -> Result<OldChunks, Error> {
        let stores = directories.iter().flat_map(|directory| &directory.chunk_files).enumerate();
        let files = stores.flat_map(|(store, files)| {
            files.iter().map(move |(_, path)| OldChunkFile { path: path.as_path().into(), store })
        });
        let files: Vec<OldChunkFile> = files.collect();
        let mut slots: ChunkIndex =
            inboxes.iter().flat_map(|inbox| &inbox.waiting).map(|image| (image.id, Vec::new())).collect();
        for (file, OldChunkFile { path, .. }) in files.iter().enumerate() {
            let bytes = directory::read(path, DATA_OFFSET as u64)?;
            let table = bytes.get(TABLE_OFFSET..).unwrap_or_default().chunks_exact(SLOT_BYTES);
            for (id, chunk) in table.enumerate().filter_map(|(block, slot)| parse_slot(slot, file, block)) {
                slots.entry(id).and_modify(|chunks| chunks.push(chunk));
            }
        }
        Ok(OldChunks { files, slots, headers: Mutex::default() })
    }

    /// Reads the image, and returns where an intact copy of each chunk is.
    pub fn verify(&self, image: &Format1Image) -> Result<Option<OldImageBytes>, Error> {
        let slots = &self.slots[&image.id];
        if let Some(bytes) = self.choose(image, slots)? {
            return Ok(Some(bytes));
        }
        let headers = self.headers()?;
        self.choose(image, &[slots.as_slice(), headers.get(&image.id).map_or(&[][..], Vec::as_slice)].concat())
    }

    /// Picks chunks that match the image's checksum: tries each core's newest and oldest copies, and takes those that
    /// it lacks from other cores.
    fn choose(&self, image: &Format1Image, chunks: &[OldChunk]) -> Result<Option<OldImageBytes>, Error> {
        let mut copies: BTreeMap<u64, Vec<OldChunk>> = BTreeMap::new();
        for chunk in chunks {
            let rest = image.length.saturating_sub(chunk.number.saturating_mul(CHUNK_BYTES));
            if rest > 0 && u64::from(chunk.length) == rest.min(CHUNK_BYTES) {
                copies.entry(chunk.number).or_default().push(*chunk);
            }
        }
        if copies.len() as u64 != image.length.div_ceil(CHUNK_BYTES) {
            return Ok(None);
        }
        for copies in copies.values_mut() {
            copies.sort_by_key(|chunk| chunk.birth);
        }
        let stores: BTreeSet<usize> = chunks.iter().map(|chunk| self.files[chunk.file].store).collect();
        for (store, is_last) in stores.into_iter().flat_map(|store| [(store, true), (store, false)]) {
            let pick = |copies: &Vec<OldChunk>| {
                let mut here = copies.iter().filter(|chunk| self.files[chunk.file].store == store);
                *if is_last { here.next_back() } else { here.next() }.unwrap_or(&copies[0])
            };
            let picked: Vec<OldChunk> = copies.values().map(pick).collect();
            if checksum_of(&picked) == image.checksum {
                return self.read(image, &picked, &copies);
            }
        }
        Ok(None)
    }

    /// Finds a copy of each picked chunk whose bytes have its checksum.
    fn read(
        &self,
        image: &Format1Image,
        picked: &[OldChunk],
        copies: &BTreeMap<u64, Vec<OldChunk>>,
    ) -> Result<Option<OldImageBytes>, Error> {
        let mut chunks = Vec::new();
        let mut buffer = Vec::new();
        'chunks: for wanted in picked {
            buffer.resize(wanted.length as usize, 0);
            for copy in copies[&wanted.number].iter().filter(|copy| copy.crc64 == wanted.crc64) {
                let path = &self.files[copy.file].path;
                let offset = (DATA_OFFSET + copy.block * BLOCK_BYTES + SECTOR_BYTES) as u64;
                let Some(file) = directory::open(path)? else { continue };
                if directory::read_at(&file, path, offset, &mut buffer)?
                    && crc_fast::checksum(Crc64Nvme, &buffer) == wanted.crc64
                {
                    chunks.push((path.clone(), offset));
                    continue 'chunks;
                }
            }
            return Ok(None);
        }
        Ok(Some(OldImageBytes { length: image.length, chunks }))
    }

    fn headers(&self) -> Result<Arc<ChunkIndex>, Error> {
        let mut headers = self.headers.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(headers) = &*headers {
            return Ok(headers.clone());
        }
        let mut found = ChunkIndex::new();
        let mut header = [0; CHUNK_HEADER_BYTES];
        for (file, OldChunkFile { path, .. }) in self.files.iter().enumerate() {
            let Some(opened) = directory::open(path)? else { continue };
            for block in 0..FILE_BLOCKS {
                if directory::read_at(&opened, path, (DATA_OFFSET + block * BLOCK_BYTES) as u64, &mut header)?
                    && let Some((id, chunk)) = parse_header(&header, file, block)
                    && self.slots.contains_key(&id)
                {
                    found.entry(id).or_default().push(chunk);
                }
            }
        }
        Ok(headers.insert(Arc::new(found)).clone())
    }
}

fn checksum_of(chunks: &[OldChunk]) -> u64 {
    let Some((first, rest)) = chunks.split_first() else { return 0 };
    rest.iter()
        .fold(first.crc64, |head, chunk| crc_fast::checksum_combine(Crc64Nvme, head, chunk.crc64, chunk.length.into()))
}

fn parse_slot(slot: &[u8], file: usize, block: usize) -> Option<((u64, u64), OldChunk)> {
    if !slot.starts_with(b"SLT1") || u32_at(slot, 4)? != crc32fast::hash(&slot[8..]) {
        return None;
    }
    let number = u32_at(slot, 24)?.into();
    let length = u32_at(slot, 28)?;
    Some((
        pair(&slot[8..])?,
        OldChunk { number, length, crc64: u64_at(slot, 48)?, birth: u64_at(slot, 56)?, file, block },
    ))
}

fn parse_header(header: &[u8], file: usize, block: usize) -> Option<((u64, u64), OldChunk)> {
    if !is_whole(header, b"HELIOCH1") {
        return None;
    }
    let number = u64_at(header, 24)? / CHUNK_BYTES;
    let length = u32_at(header, 32)?;
    Some((pair(&header[8..])?, OldChunk { number, length, crc64: u64_at(header, 40)?, birth: 0, file, block }))
}
