//! The intact entries of one directory's log, also those that follow damage.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use logic::group::log::{
    DecodedEntry, EntryError, EntryKind, LogPosition, ROUNDS_BYTES, RoundRecord, Rounds, SEGMENT_BYTES_MIN,
    SegmentHeader, SegmentReader,
};
use logic::io::events::SegmentId;
use node::config::SEGMENT_BYTES_MAX;
use proto::codec::decode_record;
use proto::ids::Term;
use proto::record::Record;

use super::directory::SalvageDirectory;
use super::files;

#[derive(Clone, PartialEq, Eq)]
pub struct SalvagedEntry {
    pub term: Term,
    payload: Rc<[u8]>,
}

impl SalvagedEntry {
    /// The decoded record. The first entry of a term has none.
    pub fn record(&self) -> Option<Record> {
        decode_record(&self.payload).ok()
    }
}

#[derive(Default)]
pub struct SalvagedLog {
    /// By index. Each was in the node's log when it wrote the last one.
    pub entries: BTreeMap<u64, SalvagedEntry>,
    /// Entries that a lost one may have replaced.
    pub loose: Vec<(u64, SalvagedEntry)>,
    /// Whether the node is known to have written nothing after the last entry.
    pub has_end: bool,
    /// The first index at which another directory's log diverges from this one.
    pub fork: Option<u64>,
    commit: u64,
    /// Where an entry follows if none is lost.
    next: LogPosition,
    /// The last flush round whose end was found.
    round: u64,
}

impl SalvagedLog {
    pub fn read(directory: &SalvageDirectory) -> SalvagedLog {
        let mut log = SalvagedLog::default();
        let Some(store) = directory.store() else { return log };
        let ring = files::read(&directory.path.join("log/rounds"), ROUNDS_BYTES.into());
        let rounds: Vec<RoundRecord> = Rounds::new(&ring, store).records().collect();
        let mut ends_in_damage = false;
        for part in &directory.segments {
            let mut bytes = files::read(&part.path, SEGMENT_BYTES_MAX.into());
            if part.header.is_none() {
                restore_header(&mut bytes, SegmentId(part.number), directory, &rounds);
            }
            if let Ok(reader) = SegmentReader::new(&bytes) {
                for found in reader.resync(0) {
                    log.add(reader.header().segment, &found);
                }
                if reader.header().segment == log.next.segment {
                    let after = reader.entry(log.next.offset);
                    ends_in_damage =
                        matches!(after, Err(EntryError::DoesNotFit { .. } | EntryError::PayloadChecksum { .. }));
                }
            }
        }
        let is_read = |round: &RoundRecord| round.round <= log.round || round.is_void() || round.end == log.next;
        log.has_end =
            !ends_in_damage && rounds.iter().any(|round| round.round >= log.round) && rounds.iter().all(is_read);
        log
    }

    pub fn last(&self) -> u64 {
        self.entries.last_key_value().map_or(0, |(index, _)| *index)
    }

    fn add(&mut self, segment: SegmentId, found: &DecodedEntry<'_>) {
        let header = found.header;
        if !found.payload.is_empty() && decode_record(found.payload).is_err() {
            return;
        }
        let follows_damage = self.next != LogPosition { segment, offset: found.offset };
        if follows_damage && self.entries.last_key_value().is_some_and(|(_, last)| last.term != header.term) {
            self.loose.extend(self.entries.split_off(&(self.commit + 1)));
        }
        if header.round_last {
            self.round = header.round;
        }
        if header.kind == EntryKind::Seal {
            self.next = LogPosition::first(SegmentId(segment.0 + 1));
            return;
        }
        self.next = LogPosition { segment, offset: found.next };
        if header.index.0 <= self.last() {
            self.entries.split_off(&header.index.0);
        }
        self.entries.insert(header.index.0, SalvagedEntry { term: header.term, payload: found.payload.into() });
        self.commit = self.commit.max(header.commit.0);
    }

    /// The first index at which two logs diverge. Raft never has two entries with one index and term, nor two committed
    /// ones with one index.
    fn fork_from(&self, other: &SalvagedLog) -> Option<u64> {
        let commit = self.commit.min(other.commit);
        self.entries.iter().find_map(|(&index, own)| {
            let theirs = other.entries.get(&index)?;
            (own != theirs && (own.term == theirs.term || index <= commit)).then_some(index)
        })
    }

    /// Fills gaps from `other`. By Raft's Log Matching Property, logs that share an entry also share the one before it.
    fn fill_from(&mut self, other: &SalvagedLog) {
        for (&index, entry) in other.entries.iter().rev() {
            if self.entries.get(&(index + 1)).is_some_and(|next| other.entries.get(&(index + 1)) == Some(next)) {
                self.entries.entry(index).or_insert_with(|| entry.clone());
            }
        }
    }
}

/// Notes where logs contradict each other, and fills the gaps of each from those that do not.
pub fn compare(logs: &mut [SalvagedLog]) {
    for at in 0..logs.len() {
        let mut log = std::mem::take(&mut logs[at]);
        for other in &*logs {
            match log.fork_from(other) {
                Some(fork) => log.fork = Some(log.fork.map_or(fork, |known| known.min(fork))),
                None => log.fill_from(other),
            }
        }
        logs[at] = log;
    }
}

/// Rebuilds a damaged segment header, without which no entry decodes. Other files have all of it but the signature,
/// which counts up with the segments.
fn restore_header(bytes: &mut Vec<u8>, segment: SegmentId, directory: &SalvageDirectory, rounds: &[RoundRecord]) {
    let Some(store) = directory.store().filter(|_| segment.0 > 0) else { return };
    bytes.resize(bytes.len().max(SEGMENT_BYTES_MIN as usize), 0);
    let others = directory.segments.iter().filter_map(|part| part.header);
    let counted = others.map(|other| other.signature.saturating_add(segment.0).saturating_sub(other.segment.0));
    let named = rounds.iter().filter(|round| round.end.segment == segment).map(|round| round.signature);
    let signatures: BTreeSet<u64> = counted.chain(named).chain([segment.0]).collect();
    let segment_bytes = bytes.len() as u32;
    for &signature in signatures.range(1..).rev() {
        let header = SegmentHeader {
            segment_bytes,
            segment,
            signature,
            store,
            durable: 0,
            durable_upto: LogPosition::default(),
        };
        let sector = header.encode();
        bytes[..sector.len()].copy_from_slice(&*sector);
        if SegmentReader::new(bytes).is_ok_and(|reader| reader.resync(0).next().is_some()) {
            return;
        }
    }
}
