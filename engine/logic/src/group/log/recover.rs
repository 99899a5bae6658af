//! Crash recovery of the log: tells a torn write from corruption. `judge` has the decision table.
//!
//! The log is read from its beginning up to the first position without a valid entry (the *end*). The question is
//! whether acknowledged entries are missing there. Three facts decide:
//!
//! - **Proof.** Rounds are flushed one after the other. So anything that a round wrote proves that everything up to the
//!   begin of that round was durable: a later entry, a round's identifier, the header of a later segment. If the end is
//!   before such a position, the disk is corrupt. Truncation never removes what a proof covers, so a proof
//!   stays valid.
//! - **Identifier.** Without a proof, the missing entries belong to the last round that was written, finished or not.
//!   Its identifier is in another file. If it is absent, the flush never finished, since a finished flush has all its
//!   sectors. If it is present or unreadable, the round may have finished.
//! - **Tail.** Whether there are bytes after the end: remains of the torn round, which must be zeroed.
//!
//! Entries that a snapshot covers are not needed: damage there does not prevent the start (`scan`). A snapshot that
//! cannot be read proves that its entries were there: the log may have been emptied because of it.
//!
//! A log that a snapshot replaces first voids all its identifiers, and then removes its segments. So a ring that still
//! names a missing segment proves a loss, and segments beside a wholly void ring are left over (`is_replaced`).
//!
//! A power cut leaves any subset of the sectors of the current round, and everything of earlier rounds. A sector of
//! 4096 bytes is eight of 512 that share their fate, so the same rules hold for it (`sector_test`). After a torn end,
//! the fixup must be durable before anything else is written. It zeroes the remains, and writes an identifier for the
//! entries of the torn round that were kept. Otherwise later corruption in those entries would look like a torn round.

use std::collections::BTreeSet;

use proto::ids::{LogIndex, Term};
use proto::limits::SECTOR_BYTES;

use crate::group::log::entry_index::{EntryIndex, TermIndex};
use crate::group::log::layout::{
    EntryError, HeaderError, LogConfig, LogPosition, SEGMENT_HEADER_BYTES, SegmentReader, StoreId, used_bytes,
};
use crate::group::log::rounds::{Identifier, RoundRecord, Rounds};
use crate::group::log::scan::{LogScan, SegmentSlot, SnapshotId, TailEvidence};
use crate::group::log::verdict::{DurabilityProof, IdentifierStatus, LogFault, LogFinding, LogVerdict, RecoverError};
use crate::group::log::vote::LogLoss;
use crate::io::events::{LogFile, LogWrite, SegmentId};
use crate::io::limits::POSITION_START_MAX;
use crate::io::mutant::Mutant;

/// Most skipped round numbers that get a void record. A torn end skips one.
const VOID_ROUNDS_MAX: usize = 16;
/// Bytes of zeros in one write over remains.
const ZERO_WRITE_BYTES: u32 = 1 << 20;

/// The files on disk.
#[derive(Clone, Copy, Debug)]
pub struct RecoverInput<'a> {
    /// All segments in ascending order, each as a whole.
    pub segments: &'a [(SegmentId, &'a [u8])],
    /// The file of round identifiers; empty if there is none.
    pub rounds: &'a [u8],
    /// The term in the vote file, 0 if it was never written. No entry can have a higher one. An inspector that does not
    /// know it passes `u64::MAX`.
    pub vote_term: Term,
    /// The data directory that the log must belong to.
    pub config: LogConfig,
    /// The readable snapshots, ascending. The last one is the state.
    pub snapshots: &'a [SnapshotId],
    /// The newest snapshot file covers the entries up to here, even if it cannot be read.
    pub covered: LogIndex,
    /// The loss at the end of the log that is accepted. The intact part is then used, and the log must be repaired from
    /// peers before the node votes.
    pub accepted_loss: LogLoss,
}

/// A log that was read and judged.
pub struct ExaminedLog<'a> {
    /// State of the end of the log. `Corrupt` and `Uncertain` only if that loss is accepted.
    pub judgement: LogVerdict,
    /// The last entry.
    pub last: (LogIndex, Term),
    /// The highest commit hint; at most the last entry.
    pub commit: LogIndex,
    /// Flush round of the last entry; 0 if there is none.
    pub round: u64,
    /// Where the next entry goes.
    pub end: LogPosition,
    /// The position just before the first entry that is present.
    pub(super) truncated: SnapshotId,
    /// The state comes from a snapshot up to here.
    pub(super) snapshot: LogIndex,
    /// Segments from here on are unusable. They are removed by the fixup.
    pub(super) drop_from: Option<SegmentId>,
    pub(super) readers: Vec<SegmentReader<'a>>,
    // Greater than every round and every signature found.
    pub(super) round_next: u64,
    pub(super) signature_next: u64,
    pub(super) fixup: Vec<LogWrite>,
    pub(super) runs: EntryIndex,
    pub(super) terms: TermIndex,
    pub(super) entry_bytes: u64,
    pub(super) replaced_upto: u64,
}

/// Reads and judges a log. Returns an error if the log has a loss that `input` does not accept.
pub fn examine<'a>(input: &RecoverInput<'a>) -> Result<ExaminedLog<'a>, RecoverError> {
    let rounds = Rounds::new(input.rounds, input.config.store);
    let slots = open_segments(input)?;
    let snapshot = input.snapshots.last().copied().unwrap_or_default();
    let mut scan = LogScan::after(snapshot);
    let mut fault = scan.run(&slots);
    let counted = if is_replaced(&scan, &slots, &rounds) {
        scan = LogScan::after(snapshot);
        fault = scan.run(&[]);
        &[]
    } else {
        &slots[..]
    };
    let readers: Vec<SegmentReader<'a>> = counted.iter().filter_map(|slot| slot.reader.ok()).collect();
    let broken = first_broken(&scan, counted);
    let evidence = TailEvidence::gather(&scan, &readers, &rounds);
    let of_snapshot = (scan.snapshot.index, scan.snapshot.term);
    let of_entry = evidence.term_max;
    let vote_term = input.vote_term;
    let (index, entry_term) = if of_snapshot.1 > of_entry.1 { of_snapshot } else { of_entry };
    if entry_term > vote_term {
        return Err(RecoverError::VoteLost { index, entry_term, vote_term });
    }
    let mut finding = gather_finding(&scan, fault, broken, &evidence, &rounds);
    if scan.last < input.covered.0 {
        finding.proof = finding.proof.or(Some(DurabilityProof::Snapshot { index: input.covered }));
    }
    let judgement = judge(finding, evidence.cut);
    match judgement {
        LogVerdict::Corrupt(_) if Mutant::TruncateCorruption.is_planted() => {}
        LogVerdict::Uncertain(_) if Mutant::TruncateUncertain.is_planted() => {}
        LogVerdict::Corrupt(_) if input.accepted_loss == LogLoss::Corruption => {}
        LogVerdict::Uncertain(_) if input.accepted_loss >= LogLoss::Uncertain => {}
        LogVerdict::Corrupt(finding) => return Err(RecoverError::Corrupt(finding)),
        LogVerdict::Uncertain(finding) => return Err(RecoverError::Uncertain(finding)),
        LogVerdict::Clean | LogVerdict::Torn(_) => {}
    }
    let position = evidence.round_max.max(evidence.signature_max).max(entry_term.0);
    if position > POSITION_START_MAX {
        return Err(RecoverError::Exhausted { position });
    }
    if Mutant::ApplyUncommitted.is_planted() {
        scan.commit = scan.last;
    }
    let drop_from = first_unusable(&scan, &slots, broken, &evidence);
    if scan.starts_over {
        start_over(&mut scan, &slots);
    }
    let kept: Vec<SegmentReader<'a>> =
        readers.iter().copied().filter(|reader| drop_from.is_none_or(|from| reader.header().segment < from)).collect();
    let fixup = fixup_writes(&scan, evidence.round_max, &kept, &rounds, input.config.store);
    let truncated = truncation_point(&mut scan, input.snapshots);
    Ok(ExaminedLog {
        judgement,
        last: (LogIndex(scan.last), Term(scan.last_term)),
        commit: LogIndex(scan.commit),
        round: scan.round,
        end: scan.end,
        round_next: evidence.round_max + 1,
        signature_next: evidence.signature_max + 1,
        fixup,
        runs: scan.runs,
        terms: scan.terms,
        entry_bytes: scan.entry_bytes,
        replaced_upto: scan.replaced_upto,
        readers: kept,
        truncated,
        snapshot: scan.snapshot.index,
        drop_from,
    })
}

/// Whether the segments are left over from a log that the snapshot was replacing. Then any of them may be gone.
fn is_replaced(scan: &LogScan, slots: &[SegmentSlot<'_>], rounds: &Rounds<'_>) -> bool {
    let is_voided = slots.last().is_some_and(|last| rounds.begins_after(last.segment));
    // If not, the ring is older than the entries, or has lost their identifiers.
    let is_current = scan.round == 0 || rounds.has_reached(scan.round);
    // If not, the snapshot that replaced them is gone.
    let is_covered = scan.snapshot.index.0 > 0 && scan.commit <= scan.snapshot.index.0;
    is_voided && is_current && is_covered && !Mutant::ReplacedIsLost.is_planted()
}

/// The decision table. `cut`: the last round that has entries is incomplete.
fn judge(finding: LogFinding, cut: bool) -> LogVerdict {
    match (finding.proof, finding.identifier, finding.remains > 0 || cut) {
        // Durable entries are missing: change nothing, repair from peers.
        (Some(_), _, _) => LogVerdict::Corrupt(finding),
        // The round may have been finished and acknowledged: treat it like corruption.
        (None, IdentifierStatus::Present { .. } | IdentifierStatus::Unreadable { .. }, _) => {
            LogVerdict::Uncertain(finding)
        }
        // The round never finished: truncate, zero the remains, continue.
        (None, IdentifierStatus::Absent, true) => LogVerdict::Torn(finding),
        // No such round exists.
        (None, IdentifierStatus::Absent, false) => LogVerdict::Clean,
    }
}

/// Removes all segments. The log continues in a new one after them.
fn start_over(scan: &mut LogScan, slots: &[SegmentSlot<'_>]) {
    let last = slots.last().map_or(scan.end.segment.0 - 1, |slot| slot.segment.0);
    scan.end = LogPosition::first(SegmentId(last + 1));
    scan.round = 0;
    scan.round_durable = 0;
    scan.round_start = scan.end;
    scan.round_whole = true;
}

/// The first segment that is unusable. After the segment in which the log continues, there may only be one that was
/// prepared.
fn first_unusable(
    scan: &LogScan,
    slots: &[SegmentSlot<'_>],
    broken: Option<BrokenSegment>,
    evidence: &TailEvidence,
) -> Option<SegmentId> {
    let end = scan.end.segment;
    if scan.starts_over {
        return slots.first().map(|slot| slot.segment);
    }
    let is_active_there = slots.iter().any(|slot| slot.segment == end && slot.reader.is_ok());
    let has_later = slots.last().is_some_and(|slot| slot.segment >= end);
    // A prepared segment that proves more entries than there are.
    let proves_more = |slot: &SegmentSlot<'_>| {
        let is_later = |reader: &SegmentReader<'_>| reader.header().durable_upto > scan.end;
        slot.segment > end && slot.reader.as_ref().is_ok_and(is_later)
    };
    let is_useless = broken.is_some() || evidence.segments > 1 || slots.iter().any(proves_more);
    match (has_later, is_active_there, is_useless) {
        (false, _, _) | (true, true, false) => None,
        (true, true, true) => Some(SegmentId(end.0 + 1)),
        (true, false, _) => Some(end),
    }
}

/// The position just before the first entry that can be sent to others: the oldest snapshot after which no entry is
/// missing.
fn truncation_point(scan: &mut LogScan, snapshots: &[SnapshotId]) -> SnapshotId {
    if scan.first == 1 {
        return SnapshotId::default();
    }
    let is_joined = |id: &&SnapshotId| {
        let SnapshotId { index, term } = **id;
        index.0 + 1 == scan.first || (index.0 >= scan.first && scan.terms.get(index.0) == Some(term.0))
    };
    let id = *snapshots.iter().find(is_joined).expect("the scan joins the last snapshot");
    scan.runs.drop_upto(id.index.0);
    scan.terms.drop_upto(id.index.0);
    id
}

/// A segment that cannot be opened.
#[derive(Clone, Copy)]
struct BrokenSegment {
    segment: SegmentId,
    fault: LogFault,
    /// Whether other segments follow it.
    followed: bool,
}

/// The first segment at or after the end that cannot be opened.
fn first_broken(scan: &LogScan, slots: &[SegmentSlot<'_>]) -> Option<BrokenSegment> {
    for (at, slot) in slots.iter().enumerate() {
        if let Err(fault) = slot.reader
            && slot.segment >= scan.end.segment
        {
            return Some(BrokenSegment { segment: slot.segment, fault, followed: at + 1 < slots.len() });
        }
    }
    None
}

/// Opens the segments.
///
/// The last one may have been prepared and never used. If its preparation was interrupted, it is ignored.
fn open_segments<'a>(input: &RecoverInput<'a>) -> Result<Vec<SegmentSlot<'a>>, RecoverError> {
    let mut slots: Vec<SegmentSlot<'a>> = Vec::with_capacity(input.segments.len());
    let mut signature = 0;
    for (at, (segment, bytes)) in input.segments.iter().enumerate() {
        let last = at + 1 == input.segments.len();
        let expected = slots.last().map(|slot| SegmentId(slot.segment.0 + 1));
        assert!(expected.is_none_or(|expected| *segment >= expected), "segments come in ascending order");
        if let Some(expected) = expected.filter(|expected| expected != segment) {
            slots.push(SegmentSlot { segment: expected, reader: Err(LogFault::Missing) });
        }
        let unused = || last && used_bytes(bytes) <= SECTOR_BYTES;
        let reader = match SegmentReader::new(bytes) {
            Ok(reader) => reader,
            Err(HeaderError::Version { found }) => return Err(RecoverError::Version { segment: *segment, found }),
            Err(_) if unused() => break,
            Err(error) => {
                slots.push(SegmentSlot { segment: *segment, reader: Err(LogFault::Header(error)) });
                continue;
            }
        };
        let header = *reader.header();
        if header.store != input.config.store {
            return Err(RecoverError::Foreign { segment: *segment, found: header.store });
        }
        let fault = if header.segment != *segment || header.signature <= signature {
            Some(LogFault::Stray { segment: header.segment, signature: header.signature })
        } else if bytes.len() < header.segment_bytes as usize && unused() {
            break;
        } else {
            // A segment that was cut short ends without a valid entry. Other files prove what it had.
            signature = header.signature;
            None
        };
        slots.push(SegmentSlot { segment: *segment, reader: fault.map_or(Ok(reader), Err) });
    }
    Ok(slots)
}

/// Collects the facts for the decision table.
fn gather_finding(
    scan: &LogScan,
    fault: Option<LogFault>,
    broken: Option<BrokenSegment>,
    evidence: &TailEvidence,
    rounds: &Rounds<'_>,
) -> LogFinding {
    let proof = match evidence.proven {
        (upto, Some(proof)) if upto > scan.end => Some(proof),
        _ => later_round(scan, rounds),
    };
    let mut finding = LogFinding {
        at: scan.end,
        fault: fault.unwrap_or(if scan.sealed { LogFault::Missing } else { LogFault::Entry(EntryError::Zeros) }),
        last: LogIndex(scan.last),
        round: scan.round,
        proof,
        identifier: identifier_status(scan, evidence, rounds),
        remains: evidence.remains,
    };
    match (broken, finding.fault) {
        // The scan reached the segment that cannot be opened, or others follow it: it was in use.
        (Some(broken), _) if broken.followed || (scan.sealed && broken.segment == scan.end.segment) => {
            finding.at = LogPosition::first(broken.segment);
            finding.fault = broken.fault;
            finding.proof = finding.proof.or(Some(DurabilityProof::Sequence));
        }
        // It is the last one, was not reached, and is not empty: nobody knows what it had.
        (Some(broken), _) => {
            finding.at = LogPosition::first(broken.segment);
            finding.fault = broken.fault;
            if finding.identifier == IdentifierStatus::Absent {
                finding.identifier = IdentifierStatus::Unreadable { round: scan.round + 1 };
            }
        }
        // The second segment after this one is made only once this one is sealed.
        (None, _) if evidence.segments > 1 => {
            finding.proof = finding.proof.or(Some(DurabilityProof::Sequence));
        }
        (None, LogFault::Missing) => finding.proof = finding.proof.or(Some(DurabilityProof::Sequence)),
        (None, LogFault::Order { .. }) => finding.proof = finding.proof.or(Some(DurabilityProof::Intact)),
        (None, _) => {}
    }
    finding
}

/// If the identifiers of several missing rounds are there, returns the last: all earlier rounds were durable before it.
fn later_round(scan: &LogScan, rounds: &Rounds<'_>) -> Option<DurabilityProof> {
    let lost = rounds.records().filter(|record| record.round > scan.round && !record.is_void());
    let (first, last) =
        lost.fold((u64::MAX, 0), |(first, last), record| (first.min(record.round), last.max(record.round)));
    if first < last { Some(DurabilityProof::Identifier { round: last }) } else { None }
}

/// Whether the identifier of the round that is missing at the end is there. In doubt, the answer is not `Absent`.
fn identifier_status(scan: &LogScan, evidence: &TailEvidence, rounds: &Rounds<'_>) -> IdentifierStatus {
    if let Some(record) = rounds.records().find(|record| record.round > scan.round && !record.is_void()) {
        return IdentifierStatus::Present { round: record.round };
    }
    // A new store has no ring yet. In a log that began anew, every round is void.
    let is_new = rounds.is_missing() || rounds.is_void();
    if is_new && scan.round == 0 && evidence.remains == 0 {
        return IdentifierStatus::Absent;
    }
    let has_holes = rounds.has_holes(scan.round);
    let cut = if evidence.cut { Some(scan.round) } else { None };
    // Remains of the last round, if it is known to be whole, were truncated earlier and are not yet zeroed.
    let remains = evidence.rounds.iter().copied().filter(|round| *round != scan.round);
    for round in cut.into_iter().chain([scan.round + 1]).chain(remains) {
        match rounds.identifier(round) {
            Identifier::Absent if has_holes && rounds.is_empty(round) => return IdentifierStatus::Unreadable { round },
            Identifier::Absent => {}
            Identifier::Present(_) => return IdentifierStatus::Present { round },
            Identifier::Unreadable => return IdentifierStatus::Unreadable { round },
        }
    }
    IdentifierStatus::Absent
}

/// The writes that must be durable before the log is used: zeros over the remains, an identifier for the last round if
/// it has none, and void records for skipped rounds, for lost rounds and for damaged slots.
// Lost rounds are voided because their identifiers would otherwise prove a loss that has since been repaired.
fn fixup_writes(
    scan: &LogScan,
    round_max: u64,
    readers: &[SegmentReader<'_>],
    rounds: &Rounds<'_>,
    store: StoreId,
) -> Vec<LogWrite> {
    let mut writes = Vec::new();
    for reader in readers.iter().filter(|reader| reader.header().segment >= scan.end.segment) {
        let segment = reader.header().segment;
        let mut offset = if segment == scan.end.segment { scan.end.offset } else { SEGMENT_HEADER_BYTES };
        let end = reader.used_end(offset);
        while offset < end {
            let length = (end - offset).min(ZERO_WRITE_BYTES);
            let bytes = vec![0; length as usize];
            writes.push(LogWrite { file: LogFile::Segment(segment), offset, bytes });
            offset += length;
        }
    }
    let last = readers.iter().find(|reader| reader.header().segment == scan.end.segment);
    let signature = last.map_or(0, |reader| reader.header().signature);
    let whole = RoundRecord {
        round: scan.round,
        durable: scan.round_durable,
        start: scan.round_start,
        end: scan.end,
        signature,
    };
    let void = |round| RoundRecord { round, durable: scan.round, start: scan.end, end: scan.end, signature };
    let last = if last.is_some() && scan.round > 0 { Some(whole) } else { None };
    // A round number a whole turn ahead shares the slot of the last round, whose identifier matters more.
    let passed_over = (scan.round + 1..=round_max).rev().take(VOID_ROUNDS_MAX);
    // After a loss, no identifier may refer to lost entries: their positions are written again.
    // A log that begins anew also moves the void ones, which would prove that its segments were there.
    let lost = rounds.records().filter(|record| record.round > scan.round && (scan.starts_over || !record.is_void()));
    let passed_over: BTreeSet<u64> = passed_over.chain(lost.map(|record| record.round)).collect();
    let passed_over =
        passed_over.into_iter().map(void).filter(|void| last.is_none_or(|last| last.offset() != void.offset()));
    let written: Vec<RoundRecord> = passed_over.chain(last).collect();
    // The next start must not mistake these slots for holes.
    for (slot, round) in rounds.damaged_slots(round_max) {
        let offset = slot as u32 * SECTOR_BYTES as u32;
        if written.iter().all(|record| record.offset() != offset) {
            let bytes = round.map_or_else(
                || vec![0; SECTOR_BYTES],
                |round| RoundRecord { durable: scan.round.min(round - 1), ..void(round) }.encode(store).to_vec(),
            );
            writes.push(LogWrite { file: LogFile::Rounds, offset, bytes });
        }
    }
    for record in written {
        let differs = |found: RoundRecord| if scan.starts_over { found != record } else { found.end != record.end };
        if rounds.record(record.round).is_none_or(differs) {
            let bytes = record.encode(store).to_vec();
            writes.push(LogWrite { file: LogFile::Rounds, offset: record.offset(), bytes });
        }
    }
    writes
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "recover_test.rs"]
pub(super) mod tests;
