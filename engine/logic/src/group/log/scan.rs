//! Reads a log from its beginning to its end, and gathers the evidence about what was after the end.
//!
//! Entries that a snapshot covers are not needed. If one of them is damaged, the scan continues at the next intact
//! entry, provided that the snapshot covers everything up to that entry. If a log has nothing after the snapshot, or
//! diverges from it, it is useless: the log begins anew, in a segment after all existing ones.

use proto::ids::{LogIndex, Term};

use crate::group::log::entry_index::{EntryIndex, TermIndex};
use crate::group::log::layout::{
    DecodedEntry, EntryHeader, EntryKind, LogPosition, SEAL_BYTES, SEGMENT_FIRST, SEGMENT_HEADER_BYTES, SegmentReader,
};
use crate::group::log::rounds::Rounds;
use crate::group::log::verdict::{DurabilityProof, LogFault};
use crate::io::events::SegmentId;
use crate::io::mutant::Mutant;

/// Rounds whose remains are looked up in the ring. A torn end has one.
const REMAINS_ROUNDS_MAX: usize = 16;

/// The position of a snapshot in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SnapshotId {
    /// The last entry that the snapshot covers.
    pub index: LogIndex,
    /// Its term.
    pub term: Term,
}

/// A segment as found, or why the whole segment is unusable.
pub(super) struct SegmentSlot<'a> {
    pub segment: SegmentId,
    pub reader: Result<SegmentReader<'a>, LogFault>,
}

/// Where to continue reading.
#[derive(Clone, Copy)]
struct ScanCursor {
    slot: usize,
    offset: u32,
    /// The next entry is accepted without regard to those before it.
    skips_damage: bool,
}

/// The result of reading a log from its beginning.
pub(super) struct LogScan {
    /// Entries up to this one are not needed; index 0 without a snapshot.
    pub snapshot: SnapshotId,
    /// No entry is missing from this one on.
    pub first: u64,
    /// No entry in the segments counts.
    pub starts_over: bool,
    /// Where the next entry is expected.
    pub end: LogPosition,
    pub sealed: bool,
    pub last: u64,
    /// The highest index of a replaced entry.
    pub replaced_upto: u64,
    pub last_term: u64,
    pub commit: u64,
    pub term_max: (LogIndex, Term),
    // These describe the round of the last entry.
    pub round: u64,
    pub round_durable: u64,
    pub round_start: LogPosition,
    pub round_whole: bool,
    pub entry_bytes: u64,
    pub runs: EntryIndex,
    pub terms: TermIndex,
}

impl Default for LogScan {
    fn default() -> LogScan {
        LogScan {
            snapshot: SnapshotId::default(),
            first: 1,
            starts_over: false,
            end: LogPosition::first(SEGMENT_FIRST),
            sealed: false,
            last: 0,
            replaced_upto: 0,
            last_term: 0,
            commit: 0,
            term_max: (LogIndex(0), Term(0)),
            round: 0,
            round_durable: 0,
            round_start: LogPosition::first(SEGMENT_FIRST),
            round_whole: true,
            entry_bytes: 0,
            runs: EntryIndex::default(),
            terms: TermIndex::default(),
        }
    }
}

/// Whether there is still space for the seal after an entry, as there is after every entry that was written.
fn leaves_space_for_seal(reader: &SegmentReader<'_>, found: &DecodedEntry<'_>) -> bool {
    found.header.kind == EntryKind::Seal || found.next + SEAL_BYTES <= reader.header().segment_bytes
}

/// Whether an entry is at or after the start of its round. If not, it is not where it was written.
fn is_in_its_round(segment: SegmentId, found: &DecodedEntry<'_>) -> bool {
    found.round_start(segment) <= LogPosition { segment, offset: found.offset }
}

impl LogScan {
    /// Begins to read a log after that snapshot.
    pub fn after(snapshot: SnapshotId) -> LogScan {
        LogScan { snapshot, ..LogScan::default() }
    }

    /// Reads until an entry that is needed is damaged or missing. `None` if all segments were read.
    pub fn run(&mut self, slots: &[SegmentSlot<'_>]) -> Option<LogFault> {
        // If the first segments were deleted, the log continues after a snapshot.
        let is_cut = slots.first().is_some_and(|slot| slot.segment != SEGMENT_FIRST);
        let mut cursor = ScanCursor { slot: 0, offset: SEGMENT_HEADER_BYTES, skips_damage: is_cut };
        let mut fault = self.run_from(slots, &mut cursor);
        if is_cut && self.round == 0 && matches!(fault, Some(LogFault::Order { .. })) {
            fault = Some(LogFault::Missing); // No snapshot covers the earlier entries.
        }
        while fault.is_some()
            && let Some(next) = self.skip_damage(slots, cursor)
        {
            cursor = next;
            fault = self.run_from(slots, &mut cursor);
        }
        self.conclude();
        fault
    }

    fn run_from(&mut self, slots: &[SegmentSlot<'_>], cursor: &mut ScanCursor) -> Option<LogFault> {
        for (at, slot) in slots.iter().enumerate().skip(cursor.slot) {
            if at != cursor.slot {
                *cursor = ScanCursor { slot: at, offset: SEGMENT_HEADER_BYTES, skips_damage: false };
            }
            self.end = LogPosition { segment: slot.segment, offset: cursor.offset };
            let reader = match &slot.reader {
                Ok(reader) => reader,
                Err(fault) => return Some(*fault),
            };
            self.sealed = false;
            while !self.sealed {
                match reader.entry(cursor.offset) {
                    Ok(found)
                        if leaves_space_for_seal(reader, &found)
                            && cursor.skips_damage
                            && self.is_covered_before(slot.segment, &found) =>
                    {
                        self.begin_at(found.header.index.0);
                        self.take(slot.segment, &found);
                        *cursor = ScanCursor { slot: at, offset: found.next, skips_damage: false };
                    }
                    Ok(found) if leaves_space_for_seal(reader, &found) && self.follows(slot.segment, &found) => {
                        self.take(slot.segment, &found);
                        *cursor = ScanCursor { slot: at, offset: found.next, skips_damage: false };
                    }
                    Ok(found) => {
                        let EntryHeader { index, term, round, .. } = found.header;
                        return Some(LogFault::Order { index, term, round });
                    }
                    Err(reason) => return Some(LogFault::Entry(reason)),
                }
            }
        }
        None
    }

    /// Where to continue after damage, if the snapshot covers everything in between.
    fn skip_damage(&self, slots: &[SegmentSlot<'_>], from: ScanCursor) -> Option<ScanCursor> {
        if self.last >= self.snapshot.index.0 && !Mutant::LeapOverCorruption.is_planted() {
            return None;
        }
        for (at, slot) in slots.iter().enumerate().skip(from.slot) {
            let Ok(reader) = &slot.reader else { continue };
            let offset = if at == from.slot { from.offset } else { SEGMENT_HEADER_BYTES };
            let mut records = reader
                .resync(offset)
                .filter(|found| found.header.kind == EntryKind::Record && is_in_its_round(slot.segment, found));
            if let Some(found) = records.next() {
                let cursor = ScanCursor { slot: at, offset: found.offset, skips_damage: true };
                let is_usable = leaves_space_for_seal(reader, &found) && self.is_covered_before(slot.segment, &found);
                return if is_usable { Some(cursor) } else { None };
            }
        }
        None
    }

    /// Whether the snapshot covers everything before this entry.
    fn is_covered_before(&self, segment: SegmentId, found: &DecodedEntry<'_>) -> bool {
        let EntryHeader { kind, index, .. } = found.header;
        let is_near = index.0 <= self.snapshot.index.0 + 1 || Mutant::LeapOverCorruption.is_planted();
        kind == EntryKind::Record && index.0 > 0 && is_near && is_in_its_round(segment, found)
    }

    /// Restarts the log with this entry as the first.
    fn begin_at(&mut self, index: u64) {
        self.first = index;
        self.last = index - 1;
        self.last_term = 0;
        self.runs = EntryIndex::default();
        self.terms = TermIndex::default();
    }

    /// The entries count only if they continue from the snapshot.
    fn conclude(&mut self) {
        let SnapshotId { index, term } = self.snapshot;
        if index.0 == 0 {
            return;
        }
        let is_other = self.first <= index.0 && self.terms.get(index.0) != Some(term.0);
        if self.last < index.0 || is_other {
            self.begin_at(index.0 + 1);
            self.last_term = term.0;
            self.starts_over = true;
        }
        self.commit = self.commit.max(index.0);
    }

    /// Whether this entry can come next.
    fn follows(&self, segment: SegmentId, found: &DecodedEntry<'_>) -> bool {
        let header = &found.header;
        let start = found.round_start(segment);
        let in_round = if header.round == self.round {
            !self.round_whole && header.durable == self.round_durable && start == self.round_start
        } else {
            let here = LogPosition { segment, offset: found.offset };
            header.round > self.round && header.durable == self.round && start == here
        };
        let index = header.index.0;
        let in_order = match header.kind {
            EntryKind::Seal => index == self.last && header.term.0 == self.last_term && found.payload.is_empty(),
            EntryKind::Record => {
                // A committed entry is never replaced.
                let free = index > self.last || index > self.commit;
                let before = if index > self.last { Some(self.last_term) } else { self.terms.get(index.max(1) - 1) };
                index >= 1 && index <= self.last + 1 && free && header.term.0 >= before.unwrap_or(0)
            }
        };
        // A commit hint never refers to later entries: those found here may be the ones that were replaced.
        in_round && in_order && header.commit <= header.index
    }

    fn take(&mut self, segment: SegmentId, found: &DecodedEntry<'_>) {
        let header = &found.header;
        let here = LogPosition { segment, offset: found.offset };
        if header.kind == EntryKind::Record {
            if header.index.0 <= self.last {
                self.replaced_upto = self.replaced_upto.max(self.last);
            }
            self.last = header.index.0;
            self.last_term = header.term.0;
            self.runs.push(self.last, here, found.next);
            self.terms.push(self.last, self.last_term);
            self.term_max = max_by_term(self.term_max, header);
        }
        self.commit = self.commit.max(header.commit.0);
        self.entry_bytes += u64::from(found.next - found.offset);
        self.round = header.round;
        self.round_durable = header.durable;
        self.round_start = found.round_start(segment);
        self.round_whole = header.round_last;
        self.sealed = header.kind == EntryKind::Seal;
        self.end = if self.sealed {
            LogPosition::first(SegmentId(segment.0 + 1))
        } else {
            LogPosition { segment, offset: found.next }
        };
    }
}

/// Returns the entry with the higher term.
fn max_by_term(known: (LogIndex, Term), header: &EntryHeader) -> (LogIndex, Term) {
    if header.term > known.1 { (header.index, header.term) } else { known }
}

/// The evidence about what was after the end of the log.
pub(super) struct TailEvidence {
    /// The furthest position that is proven: everything up to there was durable.
    pub proven: (LogPosition, Option<DurabilityProof>),
    /// Rounds of intact entries after the end. Without a proof there is at most one after the last round.
    pub rounds: Vec<u64>,
    pub round_max: u64,
    pub signature_max: u64,
    pub term_max: (LogIndex, Term),
    pub remains: u64,
    /// Number of segments after the one in which the log ends.
    pub segments: usize,
    /// The last round with entries is incomplete.
    pub cut: bool,
}

impl TailEvidence {
    pub fn gather(scan: &LogScan, readers: &[SegmentReader<'_>], rounds: &Rounds<'_>) -> TailEvidence {
        let mut evidence = TailEvidence {
            proven: (LogPosition::default(), None),
            rounds: Vec::new(),
            round_max: scan.round,
            signature_max: 0,
            term_max: scan.term_max,
            remains: 0,
            segments: readers.iter().filter(|reader| reader.header().segment > scan.end.segment).count(),
            cut: !scan.round_whole,
        };
        for reader in readers {
            let header = reader.header();
            evidence.signature_max = evidence.signature_max.max(header.signature);
            evidence.round_max = evidence.round_max.max(header.durable);
            evidence.prove(header.durable_upto, DurabilityProof::Segment { segment: header.segment });
            if header.segment >= scan.end.segment {
                evidence.examine_tail(scan, reader);
            }
        }
        for record in rounds.records() {
            evidence.signature_max = evidence.signature_max.max(record.signature);
            evidence.round_max = evidence.round_max.max(record.round);
            // The void records of a log that began anew refer to a position before which there is nothing.
            if !record.is_void() || record.durable > 0 {
                evidence.prove(record.start, DurabilityProof::Identifier { round: record.round });
            }
            // A torn round. Its remaining entries got an identifier when the log was fixed up.
            if record.round == scan.round && record.end == scan.end {
                evidence.cut = false;
            }
        }
        evidence
    }

    /// Examines what an open segment has after the end.
    fn examine_tail(&mut self, scan: &LogScan, reader: &SegmentReader<'_>) {
        let segment = reader.header().segment;
        let from = if segment == scan.end.segment { scan.end.offset } else { SEGMENT_HEADER_BYTES };
        self.remains += u64::from(reader.used_end(from) - from);
        for found in reader.resync(from) {
            let round = found.header.round;
            let at = LogPosition { segment, offset: found.offset };
            self.prove(found.round_start(segment), DurabilityProof::Entry { at, round });
            self.round_max = self.round_max.max(round);
            self.term_max = max_by_term(self.term_max, &found.header);
            if !self.rounds.contains(&round) && self.rounds.len() < REMAINS_ROUNDS_MAX {
                self.rounds.push(round);
            }
        }
    }

    fn prove(&mut self, upto: LogPosition, proof: DurabilityProof) {
        if upto > self.proven.0 {
            self.proven = (upto, Some(proof));
        }
    }
}
