//! For tests: the files of the log in memory, with a model of crashes. A sector is old or new, never
//! mixed. Any subset of the sectors of the current flush survives.

use std::collections::BTreeMap;

use proto::ids::{ClusterId, LogIndex, Term};
use proto::limits::SECTOR_BYTES;
use raft::eraftpb::Entry;
use raft::{GetEntriesContext, Storage};

use crate::group::log::layout::{LogConfig, StoreId};
use crate::group::log::log::LogStore;
use crate::group::log::recover::RecoverInput;
use crate::group::log::rounds::ROUNDS_BYTES;
use crate::group::log::scan::SnapshotId;
use crate::group::log::segments::LogFlush;
use crate::group::log::verdict::RecoverError;
use crate::group::log::vote::LogLoss;
use crate::io::events::{LogFile, LogWrite, SegmentId};

pub const STORE: StoreId = StoreId { cluster: ClusterId(0xc1), nonce: 0x4e };

/// Term and payload of entries 1, 2, ...
pub type LogContent = Vec<(u64, Vec<u8>)>;

/// Xorshift: the same seed gives the same run.
pub struct ModelRandom(pub u64);

impl ModelRandom {
    pub fn new(seed: u64) -> ModelRandom {
        ModelRandom(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    pub fn below(&mut self, end: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) % end
    }

    pub fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }
}

#[derive(Clone, PartialEq, Eq)]
pub struct DiskModel {
    pub segments: BTreeMap<u64, Vec<u8>>,
    pub rounds: Vec<u8>,
    pub segment_bytes: u32,
    /// The disk's sector size: 512 or 4096.
    pub sector_bytes: usize,
}

impl DiskModel {
    pub fn new(segment_bytes: u32) -> DiskModel {
        DiskModel {
            segments: BTreeMap::new(),
            rounds: vec![0; ROUNDS_BYTES as usize],
            segment_bytes,
            sector_bytes: SECTOR_BYTES,
        }
    }

    pub fn file(&mut self, file: LogFile) -> &mut Vec<u8> {
        match file {
            LogFile::Rounds => &mut self.rounds,
            LogFile::Segment(segment) => self.segments.get_mut(&segment.0).expect("written only when prepared"),
        }
    }

    pub fn prepare(&mut self, segment: SegmentId, header: &[u8; SECTOR_BYTES]) {
        let mut bytes = vec![0; self.segment_bytes as usize];
        bytes[..SECTOR_BYTES].copy_from_slice(header);
        self.segments.insert(segment.0, bytes);
    }

    /// Segments that were cut short get their full length back before anything is written.
    fn fixup_lengths(&mut self) {
        let length = self.segment_bytes as usize;
        for bytes in self.segments.values_mut().filter(|bytes| bytes.len() < length) {
            bytes.resize(length, 0);
        }
    }

    pub fn write(&mut self, writes: &[LogWrite]) {
        self.fixup_lengths();
        for write in writes {
            let file = self.file(write.file);
            file[write.offset as usize..][..write.bytes.len()].copy_from_slice(&write.bytes);
        }
    }

    /// A power cut during `writes`: `survives` chooses the sectors that are written.
    pub fn write_some(&mut self, writes: &[LogWrite], mut survives: impl FnMut(LogFile, usize) -> bool) {
        self.fixup_lengths();
        let mut whole = self.clone();
        whole.write(writes);
        let sector_bytes = self.sector_bytes;
        for write in writes {
            let begin = write.offset as usize / sector_bytes;
            let end = (write.offset as usize + write.bytes.len()).div_ceil(sector_bytes);
            for sector in begin..end {
                if survives(write.file, sector) {
                    let range = sector * sector_bytes..(sector + 1) * sector_bytes;
                    let new = whole.file(write.file)[range.clone()].to_vec();
                    self.file(write.file)[range].copy_from_slice(&new);
                }
            }
        }
    }

    pub fn config(&self) -> LogConfig {
        LogConfig { store: STORE, segment_bytes: self.segment_bytes }
    }

    /// Recovers with a vote of `term`. Returns the log and all its entries.
    pub fn recover_at(&self, term: u64) -> Result<(LogStore, LogContent), RecoverError> {
        self.recover_with(term, &[], LogLoss::Nothing)
    }

    /// Like `recover_at`, with snapshots. Returns the entries after the last one.
    pub fn recover_with(
        &self,
        term: u64,
        snapshots: &[SnapshotId],
        accepted_loss: LogLoss,
    ) -> Result<(LogStore, LogContent), RecoverError> {
        let segments: Vec<_> = self.segments.iter().map(|(id, bytes)| (SegmentId(*id), bytes.as_slice())).collect();
        let input = RecoverInput {
            snapshots,
            covered: snapshots.last().map_or(LogIndex(0), |mark| mark.index),
            segments: &segments,
            rounds: &self.rounds,
            vote_term: Term(term),
            config: self.config(),
            accepted_loss,
        };
        let first = snapshots.last().map_or(0, |mark| mark.index.0) + 1;
        let mut content = LogContent::new();
        let log = LogStore::recover(input, |index, term, payload| {
            assert_eq!(index.0, content.len() as u64 + first, "committed entries come in order");
            content.push((term.0, payload.to_vec()));
        })?;
        assert_eq!(log.commit().0 + 1, content.len() as u64 + first);
        let context = GetEntriesContext::empty(false);
        let above = log.entries(log.commit().0 + 1, log.last_index().unwrap() + 1, None, context).unwrap();
        content.extend(above.into_iter().map(|entry| (entry.term, entry.data.to_vec())));
        Ok((log, content))
    }

    pub fn recover(&self) -> Result<(LogStore, LogContent), RecoverError> {
        self.recover_at(u64::MAX)
    }

    /// Carries out all requests of the log until there are none; every flush succeeds.
    pub fn settle(&mut self, log: &mut LogStore) {
        loop {
            if let Some((segment, header)) = log.take_prepare() {
                assert!(!self.segments.contains_key(&segment.0), "segment {} exists", segment.0);
                self.prepare(segment, &header);
                log.on_prepared(segment, Ok(()));
            }
            let Some(LogFlush { round, writes, drop_from }) = log.take_flush() else { return };
            self.write(&writes);
            self.segments.retain(|segment, _| drop_from.is_none_or(|from| *segment < from.0));
            log.on_flushed(round);
            log.check_invariants();
        }
    }
}

pub fn entry(index: u64, term: u64, payload: Vec<u8>) -> Entry {
    Entry { index, term, data: payload.into(), ..Entry::default() }
}

/// An empty log on a new disk, with its first segment prepared.
pub fn start(segment_bytes: u32) -> (DiskModel, LogStore) {
    let mut disk = DiskModel::new(segment_bytes);
    let (mut log, content) = disk.recover().unwrap();
    assert!(content.is_empty() && !log.needs_fixup());
    disk.settle(&mut log);
    (disk, log)
}

/// Appends one entry with a payload of `bytes` bytes, and flushes it as a round of its own.
pub fn append_flushed(disk: &mut DiskModel, log: &mut LogStore, term: u64, bytes: usize) {
    let index = log.last_index().unwrap() + 1;
    log.append(&[entry(index, term, vec![index as u8; bytes])], index - 1);
    disk.settle(log);
}
