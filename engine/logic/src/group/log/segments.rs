//! The segments of the log: the position of each entry, where the next one goes, and the next segment.
//!
//! ```text
//! a round  [rest of the active segment: entries ... seal][next segment: entries ...]  [its identifier]
//! ```
//! A round writes to at most two segments. It takes as many of the waiting entries as fit, usually all. The identifier
//! is the last write of a flush. If writes are plain copies into memory, they must be made in this order, so that a
//! killed process never leaves an identifier without its entries.

use proto::ids::{LogIndex, Term};
use raft::eraftpb::Entry;

use crate::group::log::entry_index::{EntryIndex, EntrySpan};
use crate::group::log::layout::{
    EntryCodec, EntryHeader, EntryKind, LogConfig, LogPosition, PAYLOAD_BYTES_MAX, SEAL_BYTES, SEGMENT_FIRST,
    SEGMENT_HEADER_BYTES, SegmentHeader, entry_bytes,
};
use crate::group::log::recover::ExaminedLog;
use crate::group::log::rounds::{ROUNDS_SLOTS, RoundRecord};
use crate::group::log::scan::SnapshotId;
use crate::io::events::{DiskError, LogFile, LogWrite, SegmentId};

/// Bytes of entries in one flush. More entries wait for the next one, so that no flush takes long.
pub const FLUSH_BYTES_MAX: u32 = 4 << 20;
const _: () = assert!(PAYLOAD_BYTES_MAX < FLUSH_BYTES_MAX);

/// One flush. Either all of it becomes durable or the process ends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogFlush {
    /// Pass it to `on_flushed`.
    pub round: u64,
    /// Segments from here on are removed once the writes are durable.
    pub drop_from: Option<SegmentId>,
    /// The writes. They do not overlap; offsets and lengths are not aligned.
    pub writes: Vec<LogWrite>,
}

/// Figures for the status.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogStats {
    /// Segments, the prepared one included.
    pub segments: u64,
    /// Bytes of entries in the segments, with framing and replaced entries. An estimate once old segments were deleted.
    pub entry_bytes: u64,
    /// First entry still in the log.
    pub first: LogIndex,
    /// Last entry.
    pub last: LogIndex,
    /// Last durable entry.
    pub durable: LogIndex,
    /// Last durable flush round.
    pub round: u64,
    /// Bytes of entries in memory.
    pub cache_bytes: u64,
}

/// The segment after the active one.
#[derive(Debug)]
enum NextSegment {
    Wanted,
    Requested(SegmentHeader),
    Ready(SegmentHeader),
    Refused,
}

/// The entries of the next round.
struct RoundPlan<'a> {
    entries: Vec<&'a Entry>,
    /// The segment is sealed before this entry, which goes into the next segment.
    roll: Option<usize>,
}

/// The positions of the log's entries in its segment files.
pub(super) struct Segments {
    config: LogConfig,
    /// All segments up to the active one. The active one is missing while it must be created.
    headers: Vec<SegmentHeader>,
    next: NextSegment,
    /// The position just before the first entry that is present; index 0 while no entry was deleted.
    truncated: SnapshotId,
    /// Every entry after `truncated` that was written and not replaced.
    runs: EntryIndex,
    // Where the next entry goes, and the end of what is durable. They differ only while a round is being flushed.
    end: LogPosition,
    durable_end: LogPosition,
    /// The entry that was written last, even if it was replaced.
    written: (LogIndex, Term),
    // The last durable round, and the number of the next one.
    durable_round: u64,
    round_next: u64,
    signature_next: u64,
    /// Bytes of all entries in the segments.
    entry_bytes: u64,
}

impl Segments {
    /// The segments as found at start.
    pub fn from_examined(examined: &ExaminedLog<'_>, config: LogConfig) -> Segments {
        let mut headers: Vec<SegmentHeader> = examined.readers.iter().map(|reader| *reader.header()).collect();
        // At most one segment comes after the active one: it was prepared ahead.
        let spare = headers.pop_if(|last| last.segment > examined.end.segment);
        assert!(headers.last().is_none_or(|active| active.segment <= examined.end.segment), "{headers:?}");
        Segments {
            config,
            headers,
            next: spare.map_or(NextSegment::Wanted, NextSegment::Ready),
            truncated: examined.truncated,
            runs: examined.runs.clone(),
            end: examined.end,
            durable_end: examined.end,
            written: examined.last,
            durable_round: examined.round,
            round_next: examined.round_next,
            signature_next: examined.signature_next,
            entry_bytes: examined.entry_bytes,
        }
    }

    /// Replaces all segments with a snapshot: returns the new state, and the flush that makes it durable. No flush or
    /// preparation may be running.
    pub fn begin_after(&self, snapshot: SnapshotId) -> (Segments, LogFlush) {
        let spare = match &self.next {
            NextSegment::Ready(header) => Some(header.segment),
            _ => None,
        };
        let last = spare.or(self.headers.last().map(|header| header.segment)).unwrap_or(self.end.segment);
        let end = LogPosition::first(SegmentId(last.0 + 1));
        // No identifier may refer to the removed entries.
        let first = self.round_next.saturating_sub(ROUNDS_SLOTS).max(1);
        let void = |round| RoundRecord { round, durable: 0, start: end, end, signature: 0 };
        let writes = (first..self.round_next).map(|round| self.identifier_write(&void(round))).collect();
        let segments = Segments {
            config: self.config,
            headers: Vec::new(),
            next: NextSegment::Wanted,
            truncated: snapshot,
            runs: EntryIndex::default(),
            end,
            durable_end: end,
            written: (snapshot.index, snapshot.term),
            durable_round: 0,
            round_next: self.round_next,
            signature_next: self.signature_next,
            entry_bytes: 0,
        };
        // This also drops segments before the first header, which are damaged or being retired.
        (segments, LogFlush { round: 0, drop_from: Some(SEGMENT_FIRST), writes })
    }

    /// The position just before the first entry that is present.
    pub fn truncated(&self) -> SnapshotId {
        self.truncated
    }

    /// The first entry that no round has written yet.
    pub fn pending(&self) -> u64 {
        self.runs.last().unwrap_or(self.truncated.index.0) + 1
    }

    /// The end of what is durable.
    pub fn durable_end(&self) -> LogPosition {
        self.durable_end
    }

    /// The figures that the segments know.
    pub fn stats(&self) -> LogStats {
        LogStats {
            segments: self.headers.len() as u64 + u64::from(matches!(self.next, NextSegment::Ready(_))),
            entry_bytes: self.entry_bytes,
            first: LogIndex(self.truncated.index.0 + 1),
            round: self.durable_round,
            ..LogStats::default()
        }
    }

    /// Largest payload that fits into one entry.
    pub fn payload_bytes_max(&self) -> u32 {
        let of_next = match &self.next {
            NextSegment::Requested(header) | NextSegment::Ready(header) => header.segment_bytes,
            NextSegment::Wanted | NextSegment::Refused => u32::MAX,
        };
        let free_bytes = self.config.segment_bytes.min(of_next) - SEGMENT_HEADER_BYTES - SEAL_BYTES - entry_bytes(0);
        free_bytes.min(PAYLOAD_BYTES_MAX)
    }

    /// Writes waiting entries as a new round, as many as fit. `None` if none waits, or if there is no space until the
    /// next segment is prepared. `commit`: the last entry known to be committed.
    pub fn write<'a>(&mut self, waiting: impl Iterator<Item = &'a Entry>, commit: u64) -> Option<LogFlush> {
        let RoundPlan { entries, roll } = self.plan(waiting)?;
        let start = self.end;
        let round = self.round_next;
        self.round_next += 1;
        let (head, rest) = entries.split_at(roll.unwrap_or(entries.len()));
        let mut writes = vec![self.put(head, start, commit, roll.is_none())];
        if roll.is_some() {
            // The hint must be below every entry that this round replaces.
            let hint = LogIndex(commit.min(entries[0].index - 1));
            let seal = EntryHeader { kind: EntryKind::Seal, commit: hint, ..self.header(start) };
            EntryCodec::new(self.active()).encode(&seal, &[], &mut writes[0].bytes);
            self.entry_bytes += u64::from(SEAL_BYTES);
            let NextSegment::Ready(next) = std::mem::replace(&mut self.next, NextSegment::Wanted) else {
                unreachable!("a roll is planned only into a prepared segment");
            };
            self.headers.push(next);
            self.end = LogPosition::first(next.segment);
            writes.push(self.put(rest, start, commit, true));
        }
        let signature = self.active().signature;
        writes.push(self.identifier_write(&RoundRecord {
            round,
            durable: self.durable_round,
            start,
            end: self.end,
            signature,
        }));
        Some(LogFlush { round, drop_from: None, writes })
    }

    /// Chooses the entries of the next round.
    fn plan<'a>(&self, waiting: impl Iterator<Item = &'a Entry>) -> Option<RoundPlan<'a>> {
        let mut free_bytes = self.active_free_bytes()?;
        let mut plan = RoundPlan { entries: Vec::new(), roll: None };
        let mut sum = 0;
        for entry in waiting {
            let bytes = entry_bytes(entry.data.len() as u32);
            if !plan.entries.is_empty() && sum + bytes > FLUSH_BYTES_MAX {
                break;
            }
            if bytes > free_bytes {
                match self.next_free_bytes() {
                    Some(of_next) if plan.roll.is_none() => {
                        (plan.roll, free_bytes) = (Some(plan.entries.len()), of_next)
                    }
                    _ => break,
                }
                assert!(bytes <= free_bytes, "an entry of {bytes} bytes fits into a segment");
            }
            free_bytes -= bytes;
            sum += bytes;
            plan.entries.push(entry);
        }
        if plan.entries.is_empty() { None } else { Some(plan) }
    }

    /// Encodes entries of the round that began at `start`, and puts them at the end of the active segment.
    fn put(&mut self, entries: &[&Entry], start: LogPosition, commit: u64, is_last: bool) -> LogWrite {
        let active = *self.active();
        let begin = self.end;
        let codec = EntryCodec::new(&active);
        let length: u32 = entries.iter().map(|entry| entry_bytes(entry.data.len() as u32)).sum();
        let mut bytes = Vec::with_capacity((length + SEAL_BYTES) as usize);
        for (number, entry) in entries.iter().enumerate() {
            let header = EntryHeader {
                term: Term(entry.term),
                index: LogIndex(entry.index),
                commit: LogIndex(commit.min(entry.index)),
                round_last: is_last && number + 1 == entries.len(),
                ..self.header(start)
            };
            codec.encode(&header, &entry.data, &mut bytes);
            let at = self.end;
            self.end.offset = begin.offset + bytes.len() as u32;
            self.runs.push(entry.index, at, self.end.offset);
            self.written = (header.index, header.term);
        }
        assert_eq!(bytes.len(), length as usize);
        assert!(self.end.offset + SEAL_BYTES <= active.segment_bytes, "room for the seal after {}", self.end);
        self.entry_bytes += u64::from(length);
        LogWrite { file: LogFile::Segment(begin.segment), offset: begin.offset, bytes }
    }

    /// The fields that all entries of the round from `start` share. Term and index are those of the last written entry.
    fn header(&self, start: LogPosition) -> EntryHeader {
        EntryHeader {
            kind: EntryKind::Record,
            term: self.written.1,
            index: self.written.0,
            round: self.round_next - 1,
            durable: self.durable_round,
            commit: LogIndex(0),
            round_start: start.offset,
            round_continued: self.end.segment != start.segment,
            round_last: false,
        }
    }

    fn identifier_write(&self, record: &RoundRecord) -> LogWrite {
        let bytes = record.encode(self.config.store).to_vec();
        LogWrite { file: LogFile::Rounds, offset: record.offset(), bytes }
    }

    /// The current round is durable. Returns its number.
    pub fn on_durable(&mut self) -> u64 {
        self.durable_end = self.end;
        self.durable_round = self.round_next - 1;
        self.durable_round
    }

    fn active(&self) -> &SegmentHeader {
        self.active_if_created().expect("a flush is planned only with an active segment")
    }

    /// The segment in which the log continues, unless it must be created first.
    fn active_if_created(&self) -> Option<&SegmentHeader> {
        self.headers.last().filter(|last| last.segment == self.end.segment)
    }

    fn active_free_bytes(&self) -> Option<u32> {
        Some((self.active_if_created()?.segment_bytes - SEAL_BYTES).saturating_sub(self.end.offset))
    }

    fn next_free_bytes(&self) -> Option<u32> {
        match &self.next {
            NextSegment::Ready(next) => Some(next.segment_bytes - SEAL_BYTES - SEGMENT_HEADER_BYTES),
            _ => None,
        }
    }

    /// Bytes of entries that fit until another segment is needed.
    pub fn free_bytes(&self) -> u64 {
        u64::from(self.active_free_bytes().unwrap_or(0)) + u64::from(self.next_free_bytes().unwrap_or(0))
    }

    /// See `LogStore::reserve_bytes`.
    pub fn reserve_bytes(&self) -> u64 {
        // The reserve is the last quarter of the last segment. Records that may not use it are refused with "no space".
        // With segments of a few KiB, some elections can use this up.
        u64::from(self.config.segment_bytes) / 4
    }

    /// The segment to prepare now, with its header. `None` if the next segment exists or was requested.
    pub fn take_prepare(&mut self) -> Option<(SegmentId, Box<[u8; 512]>)> {
        // Recovery relies on this: a segment exists only if the one before it has durable entries.
        let is_rolling = self.durable_end.segment != self.end.segment;
        if is_rolling || !matches!(self.next, NextSegment::Wanted) {
            return None;
        }
        let is_active_there = self.active_if_created().is_some();
        let header = SegmentHeader {
            segment_bytes: self.config.segment_bytes,
            segment: SegmentId(self.end.segment.0 + u64::from(is_active_there)),
            signature: self.signature_next,
            store: self.config.store,
            durable: self.durable_round,
            durable_upto: self.durable_end,
        };
        self.signature_next += 1;
        self.next = NextSegment::Requested(header);
        Some((header.segment, header.encode()))
    }

    /// The segment was prepared, or could not be created.
    pub fn on_prepared(&mut self, segment: SegmentId, result: Result<(), DiskError>) {
        let NextSegment::Requested(header) = std::mem::replace(&mut self.next, NextSegment::Wanted) else {
            unreachable!("segment {} was not asked for", segment.0);
        };
        assert_eq!(header.segment, segment, "one segment is prepared at a time");
        match result {
            Err(_) => self.next = NextSegment::Refused,
            Ok(()) if segment == self.end.segment => self.headers.push(header),
            Ok(()) => self.next = NextSegment::Ready(header),
        }
    }

    /// Whether a segment is being prepared.
    pub fn is_preparing(&self) -> bool {
        matches!(self.next, NextSegment::Requested(_))
    }

    /// Whether creating the next segment failed. Entries are written until the active segment is full; then they wait.
    pub fn is_full(&self) -> bool {
        matches!(self.next, NextSegment::Refused)
    }

    /// There may be space again: `take_prepare` retries after a refusal.
    pub fn retry_prepare(&mut self) {
        if self.is_full() {
            self.next = NextSegment::Wanted;
        }
    }

    /// The entries that are written next replace those from `index` on.
    pub fn cut(&mut self, index: u64) {
        self.runs.cut(index);
    }

    /// Removes entries up to `upto`. Returns the first segment that is still needed, if earlier ones can be deleted.
    pub fn drop_upto(&mut self, upto: SnapshotId) -> Option<SegmentId> {
        self.truncated = upto;
        self.runs.drop_upto(upto.index.0);
        let first = self.runs.take_first_needed(upto.index.0, self.end.segment);
        let before = self.headers.len();
        self.headers.retain(|header| header.segment >= first);
        self.entry_bytes = self.bytes_after(upto.index);
        if self.headers.len() < before { Some(first) } else { None }
    }

    /// Estimates how many bytes of the segments come after the entry `index`.
    pub fn bytes_after(&self, index: LogIndex) -> u64 {
        let next = index.max(self.truncated.index).0 + 1;
        let Some(span) = self.span(next, 1) else { return 0 };
        let segments = self.end.segment.0 - span.segment.0;
        (segments * u64::from(self.config.segment_bytes) + u64::from(self.end.offset))
            .saturating_sub(u64::from(span.offset))
    }

    /// The span that has entry `index`, about `bytes_max` long at most.
    pub fn span(&self, index: u64, bytes_max: u32) -> Option<EntrySpan> {
        self.runs.span(index, bytes_max)
    }

    /// The first entry after `at` whose offset is known.
    pub fn anchor_after(&self, at: LogPosition) -> Option<(LogPosition, u64)> {
        self.runs.anchor_after(at)
    }

    /// The header of a segment in use.
    pub fn header_of(&self, segment: SegmentId) -> Option<&SegmentHeader> {
        self.headers.iter().find(|header| header.segment == segment)
    }

    /// Where to begin reading to find all entries that are present.
    pub fn first_position(&self) -> Option<LogPosition> {
        if self.truncated.index.0 == 0 {
            // Earlier entries were all replaced.
            return self.headers.first().map(|first| LogPosition::first(first.segment));
        }
        let first = self.span(self.truncated.index.0 + 1, 1)?;
        Some(LogPosition { segment: first.segment, offset: first.offset })
    }
}
