//! Finds out which of the images that a node should have are whole in its chunk files.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use disk::chunk_files::payload_offset;
use logic::image::store::slot::Slot;
use proto::checksum::{CRC64_EMPTY, crc64, crc64_combine};
use proto::ids::{CoreId, ObjectId};
use proto::limits::CHUNK_BYTES_MAX;
use rustix::fs::{Advice, fadvise};

use crate::error::FileFault;

const CHUNK_BYTES: u64 = CHUNK_BYTES_MAX as u64;

/// The result for all cores.
pub struct ImageCheckReport {
    /// How many the node should have.
    pub count: u64,
    pub bytes: u64,
    pub read_bytes: u64,
    /// Ascending.
    pub missing: Vec<(CoreId, ObjectId)>,
}

impl ImageCheckReport {
    pub(super) fn new(expected: &[(CoreId, ObjectId)]) -> ImageCheckReport {
        let bytes = expected.iter().map(|(_, object)| object.fingerprint.length).sum();
        ImageCheckReport { count: expected.len() as u64, bytes, read_bytes: 0, missing: Vec::new() }
    }
}

/// The chunks that were found for the images of one core.
pub(super) struct CoreCheck<'a> {
    expected: &'a [(CoreId, ObjectId)],
    /// Where the chunks of each image begin in `found`, and where the last ones end.
    starts: Vec<usize>,
    found: Vec<ChunkChecksum>,
    /// For each file, the indexes into `found` of the chunks that failed their check.
    damaged: BTreeMap<PathBuf, Vec<usize>>,
}

/// The checksum of an intact chunk.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ChunkChecksum {
    None,
    One(u64),
    /// An upload that failed has left other bytes under the same number.
    Several,
}

impl<'a> CoreCheck<'a> {
    /// `all` is ascending.
    pub fn new(all: &'a [(CoreId, ObjectId)], core: CoreId) -> CoreCheck<'a> {
        let expected =
            &all[all.partition_point(|(other, _)| *other < core)..all.partition_point(|(other, _)| *other <= core)];
        let mut starts = vec![0];
        let mut end = 0;
        for (_, object) in expected {
            end += object.fingerprint.length.div_ceil(CHUNK_BYTES) as usize;
            starts.push(end);
        }
        CoreCheck { expected, starts, found: vec![ChunkChecksum::None; end], damaged: BTreeMap::new() }
    }

    /// Takes the chunks of these slots as intact, as a start does.
    pub fn trust(&mut self, slots: &[Slot]) {
        for slot in slots {
            let Some(place) = self.place_of(slot) else { continue };
            let is_alone = [ChunkChecksum::None, ChunkChecksum::One(slot.crc64)].contains(&self.found[place]);
            self.found[place] = if is_alone { ChunkChecksum::One(slot.crc64) } else { ChunkChecksum::Several };
        }
    }

    /// Reads the chunks that are needed, and takes the intact ones. Returns the bytes of those that are new.
    pub fn read(&mut self, path: &Path, slots: &[Slot]) -> u64 {
        let file = File::open(path).ok();
        // The disk is to be checked, and a store is far larger than the page cache.
        let uncache = || {
            if let Some(file) = &file {
                _ = fadvise(file, 0, None, Advice::DontNeed);
            }
        };
        uncache();
        let mut buffer = vec![0; CHUNK_BYTES_MAX];
        let mut read_bytes = 0;
        for slot in slots {
            let Some(place) = self.place_of(slot).filter(|place| self.found[*place] != ChunkChecksum::One(slot.crc64))
            else {
                continue;
            };
            let bytes = &mut buffer[..slot.length as usize];
            if file.as_ref().is_some_and(|file| file.read_exact_at(bytes, payload_offset(slot)).is_ok())
                && crc64(bytes) == slot.crc64
            {
                self.trust(std::slice::from_ref(slot));
                read_bytes += u64::from(slot.length);
            } else {
                self.damaged.entry(path.to_owned()).or_default().push(place);
            }
        }
        uncache();
        read_bytes
    }

    pub fn missing(&self) -> impl Iterator<Item = (CoreId, ObjectId)> {
        let images = self.expected.iter().zip(self.starts.windows(2));
        images
            .filter(|((_, object), range)| !is_whole(object, &self.found[range[0]..range[1]]))
            .map(|(image, _)| *image)
    }

    /// The files with chunks that are intact nowhere. A chunk that was moved leaves its old slot behind.
    pub fn faults(&self) -> impl Iterator<Item = FileFault> {
        self.damaged.iter().filter_map(|(path, places)| {
            let count = places.iter().filter(|place| self.found[**place] == ChunkChecksum::None).count();
            if count > 0 { Some(FileFault::new(path, format!("damaged or unreadable chunks: {count}"))) } else { None }
        })
    }

    fn place_of(&self, slot: &Slot) -> Option<usize> {
        let image = self.expected.binary_search_by_key(&slot.object, |(_, object)| *object).ok()?;
        let place = self.starts[image] + slot.chunk as usize;
        (place < self.starts[image + 1]).then_some(place)
    }
}

fn is_whole(object: &ObjectId, chunks: &[ChunkChecksum]) -> bool {
    let mut checksum = CRC64_EMPTY;
    let mut rest = object.fingerprint.length;
    for chunk in chunks {
        let ChunkChecksum::One(crc) = *chunk else { return !chunks.contains(&ChunkChecksum::None) };
        // Combining is slow, and most images have one chunk.
        checksum = if chunks.len() == 1 { crc } else { crc64_combine(checksum, crc, rest.min(CHUNK_BYTES)) };
        rest = rest.saturating_sub(CHUNK_BYTES);
    }
    checksum == object.fingerprint.checksum
}
