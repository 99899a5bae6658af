//! Hash partitioning of candidates by their content. Full blocks spill to a temporary file.

use std::fs::File;
use std::io::{self, Seek, Write};
use std::os::unix::fs::FileExt;

use super::rule::StageCandidate;
use crate::stages::PictureStage;

pub const PARTITIONS: usize = 256;
/// The size of a candidate in the temporary file.
pub const CANDIDATE_BYTES: usize = size_of::<PackedCandidate>();
/// How many candidates of one partition stay in memory before they spill.
const BLOCK_CANDIDATES: usize = 1024;

pub struct Partitions {
    held: Vec<Vec<StageCandidate>>,
    /// Where each partition's blocks are in the file.
    offsets: Vec<Vec<u64>>,
    file: Option<File>,
}

impl Partitions {
    pub fn new() -> Partitions {
        Partitions { held: vec![Vec::new(); PARTITIONS], offsets: vec![Vec::new(); PARTITIONS], file: None }
    }

    pub fn add(&mut self, candidate: StageCandidate) -> io::Result<()> {
        let part = candidate.stage.content as usize % PARTITIONS;
        self.held[part].push(candidate);
        if self.held[part].len() < BLOCK_CANDIDATES {
            return Ok(());
        }
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(temporary_file()?),
        };
        self.offsets[part].push(file.stream_position()?);
        file.write_all(Vec::from_iter(self.held[part].drain(..).flat_map(pack)).as_flattened())
    }

    pub fn take(&mut self, part: usize) -> io::Result<Vec<StageCandidate>> {
        let mut candidates = std::mem::take(&mut self.held[part]);
        let Some(file) = &self.file else { return Ok(candidates) };
        candidates.reserve_exact(self.offsets[part].len() * BLOCK_CANDIDATES);
        let mut block = vec![PackedCandidate::default(); BLOCK_CANDIDATES];
        for offset in &self.offsets[part] {
            file.read_exact_at(block.as_flattened_mut().as_flattened_mut(), *offset)?;
            candidates.extend(block.iter().map(unpack));
        }
        Ok(candidates)
    }
}

/// Prefers `/var/tmp`, since `/tmp` is often in memory.
fn temporary_file() -> io::Result<File> {
    match std::env::var_os("TMPDIR") {
        Some(folder) => tempfile::tempfile_in(folder),
        None => tempfile::tempfile_in("/var/tmp").or_else(|_| tempfile::tempfile()),
    }
}

type PackedCandidate = [[u8; 8]; 10];

fn pack(candidate: StageCandidate) -> PackedCandidate {
    let StageCandidate { stage, criterion, rank, value, has_value, fits_rest } = candidate;
    let PictureStage { content, name, id, original, input, modified, accepted_s, place } = stage;
    let rest = u64::from(rank) << 32 | u64::from(criterion) << 16 | u64::from(has_value) << 1 | u64::from(fits_rest);
    [content, name, id, original, input, modified, accepted_s, place, value, rest].map(u64::to_ne_bytes)
}

fn unpack(packed: &PackedCandidate) -> StageCandidate {
    let [content, name, id, original, input, modified, accepted_s, place, value, rest] = packed.map(u64::from_ne_bytes);
    let stage = PictureStage { content, name, id, original, input, modified, accepted_s, place };
    StageCandidate {
        stage,
        criterion: (rest >> 16) as u16,
        rank: (rest >> 32) as u32,
        value,
        has_value: rest & 2 != 0,
        fits_rest: rest & 1 != 0,
    }
}
