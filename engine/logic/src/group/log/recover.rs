//! Judges the log that is found on disk at start. `judge` has the decision table.
//!
//! The log is read from its beginning up to the first position without a valid entry (the *end*). The question is
//! whether acknowledged entries are missing there. Three facts decide:
//!
//! - **Proof.** Rounds are flushed one after the other. So anything that a round wrote proves that everything up to the
//!   begin of that round was durable: a later entry, a round's identifier, the header of a later segment. If the end is
//!   before such a position, the disk is corrupt (*rot*). Truncation never removes what a proof covers, so a proof
//!   stays valid.
//! - **Identifier.** Without a proof, the missing entries belong to the last round that was written, finished or not.
//!   Its identifier is in another file. If it is absent, the flush never finished, since a finished flush has all its
//!   sectors. If it is present or unreadable, the round may have finished.
//! - **Tail.** Whether there are bytes after the end: remains of the torn round, which must be zeroed.
//!
//! Entries that a snapshot covers are not needed: damage there does not prevent the start (`walk`). A snapshot that
//! cannot be read proves that its entries were there: the log may have been emptied because of it.
//!
//! A log that a snapshot replaces first voids all its identifiers, and then removes its segments. So a ring that still
//! names a missing segment proves a loss, and segments beside a wholly void ring are left over (`is_replaced`).
//!
//! A power cut leaves any subset of the sectors of the current round, and everything of earlier rounds. A sector of
//! 4096 bytes is eight of 512 that share their fate, so the same rules hold for it (`sector_test`). After a torn
//! end, `mend` must be durable before anything else is written. It zeroes the remains, and writes an identifier for the
//! entries of the torn round that were kept. Otherwise later rot in those entries would look like a torn round.

use std::collections::BTreeSet;

use proto::ids::{LogIndex, Term};
use proto::limits::SECTOR_BYTES;

use crate::group::log::layout::{
    HeaderError, LogConfig, Position, Reader, Reason, SEGMENT_HEADER_BYTES, StoreId, used_bytes,
};
use crate::group::log::rounds::{Identifier, RoundRecord, Rounds};
use crate::group::log::runs::{Runs, Terms};
use crate::group::log::verdict::{Fault, Finding, Judgement, Proof, RecoverError, Trace};
use crate::group::log::vote::Healing;
use crate::group::log::walk::{Evidence, Slot, SnapshotMark, Walk};
use crate::seam::io::{LogFile, LogWrite, SegmentId};
use crate::seam::limits::POSITION_START_MAX;
use crate::seam::mutant::Mutant;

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
    pub snapshots: &'a [SnapshotMark],
    /// The newest snapshot file covers the entries up to here, even if it cannot be read.
    pub covered: LogIndex,
    /// The loss at the end of the log that is accepted. The intact part is then used, and the node must heal before it
    /// takes part.
    pub heals: Healing,
}

/// A log that was read and judged.
pub struct Examined<'a> {
    /// State of the end of the log. `Rot` and `Uncertain` only if the node is to heal.
    pub judgement: Judgement,
    /// The last entry.
    pub last: (LogIndex, Term),
    /// The highest commit hint; at most the last entry.
    pub commit: LogIndex,
    /// Flush round of the last entry; 0 if there is none.
    pub round: u64,
    /// Where the next entry goes.
    pub end: Position,
    // The position just before the first entry that is present.
    pub(super) truncated: SnapshotMark,
    // The state comes from a snapshot up to here.
    pub(super) snapshot: LogIndex,
    // Segments from here on are unusable. They are removed when the log is mended.
    pub(super) drop_from: Option<SegmentId>,
    pub(super) readers: Vec<Reader<'a>>,
    // Greater than every round and every signature found.
    pub(super) round_next: u64,
    pub(super) signature_next: u64,
    pub(super) mend: Vec<LogWrite>,
    pub(super) runs: Runs,
    pub(super) terms: Terms,
    pub(super) entry_bytes: u64,
    pub(super) replaced_upto: u64,
}

/// Reads and judges a log. Returns an error if the log needs healing that `input` does not allow.
pub fn examine<'a>(input: &RecoverInput<'a>) -> Result<Examined<'a>, RecoverError> {
    let rounds = Rounds::new(input.rounds, input.config.store);
    let slots = open_segments(input)?;
    let snapshot = input.snapshots.last().copied().unwrap_or_default();
    let mut walk = Walk::after(snapshot);
    let mut fault = walk.run(&slots);
    let counted = if is_replaced(&walk, &slots, &rounds) {
        walk = Walk::after(snapshot);
        fault = walk.run(&[]);
        &[]
    } else {
        &slots[..]
    };
    let readers: Vec<Reader<'a>> = counted.iter().filter_map(|slot| slot.reader.ok()).collect();
    let broken = broken(&walk, counted);
    let evidence = Evidence::gather(&walk, &readers, &rounds);
    let of_snapshot = (walk.snapshot.index, walk.snapshot.term);
    let of_entry = evidence.term_max;
    let (vote_term, (index, entry_term)) =
        (input.vote_term, if of_snapshot.1 > of_entry.1 { of_snapshot } else { of_entry });
    if entry_term > vote_term {
        return Err(RecoverError::Amnesia { index, entry_term, vote_term });
    }
    let mut finding = find(&walk, fault, broken, &evidence, &rounds);
    if walk.last < input.covered.0 {
        finding.proof = finding.proof.or(Some(Proof::Snapshot { index: input.covered }));
    }
    let judgement = judge(finding, evidence.cut);
    match judgement {
        Judgement::Rot(_) if Mutant::TruncateRot.is_planted() => {}
        Judgement::Uncertain(_) if Mutant::TruncateUncertain.is_planted() => {}
        Judgement::Rot(_) if input.heals == Healing::Rot => {}
        Judgement::Uncertain(_) if input.heals >= Healing::Uncertain => {}
        Judgement::Rot(finding) => return Err(RecoverError::Rot(finding)),
        Judgement::Uncertain(finding) => return Err(RecoverError::Uncertain(finding)),
        Judgement::Clean | Judgement::Torn(_) => {}
    }
    let position = evidence.round_max.max(evidence.signature_max).max(entry_term.0);
    if position > POSITION_START_MAX {
        return Err(RecoverError::Exhausted { position });
    }
    if Mutant::ApplyUncommitted.is_planted() {
        walk.commit = walk.last;
    }
    let drop_from = drop_from(&walk, &slots, broken, &evidence);
    if walk.begins_anew {
        begin_anew(&mut walk, &slots);
    }
    let kept: Vec<Reader<'a>> =
        readers.iter().copied().filter(|reader| drop_from.is_none_or(|from| reader.header().segment < from)).collect();
    let mend = mend(&walk, evidence.round_max, &kept, &rounds, input.config.store);
    let truncated = truncated(&mut walk, input.snapshots);
    Ok(Examined {
        judgement,
        last: (LogIndex(walk.last), Term(walk.last_term)),
        commit: LogIndex(walk.commit),
        round: walk.round,
        end: walk.end,
        round_next: evidence.round_max + 1,
        signature_next: evidence.signature_max + 1,
        mend,
        runs: walk.runs,
        terms: walk.terms,
        entry_bytes: walk.entry_bytes,
        replaced_upto: walk.replaced_upto,
        readers: kept,
        truncated,
        snapshot: walk.snapshot.index,
        drop_from,
    })
}

/// Whether the segments are left over from a log that the snapshot was replacing. Then any of them may be gone.
fn is_replaced(walk: &Walk, slots: &[Slot<'_>], rounds: &Rounds<'_>) -> bool {
    let is_voided = slots.last().is_some_and(|last| rounds.begins_after(last.segment));
    // Otherwise the ring is older than the entries, or has lost their identifiers.
    let is_current = walk.round == 0 || rounds.has_reached(walk.round);
    // Otherwise the snapshot that replaced them is gone.
    let is_covered = walk.snapshot.index.0 > 0 && walk.commit <= walk.snapshot.index.0;
    is_voided && is_current && is_covered && !Mutant::ReplacedIsLost.is_planted()
}

/// The decision table. `cut`: the last round that has entries is incomplete.
fn judge(finding: Finding, cut: bool) -> Judgement {
    match (finding.proof, finding.identifier, finding.remains > 0 || cut) {
        // Durable entries are missing: change nothing, heal.
        (Some(_), _, _) => Judgement::Rot(finding),
        // The round may have been finished and acknowledged: treat it like rot.
        (None, Trace::Present { .. } | Trace::Unreadable { .. }, _) => Judgement::Uncertain(finding),
        // The round never finished: truncate, zero the remains, continue.
        (None, Trace::Absent, true) => Judgement::Torn(finding),
        // No such round exists.
        (None, Trace::Absent, false) => Judgement::Clean,
    }
}

/// Removes all segments. The log continues in a new one after them.
fn begin_anew(walk: &mut Walk, slots: &[Slot<'_>]) {
    let last = slots.last().map_or(walk.end.segment.0 - 1, |slot| slot.segment.0);
    walk.end = Position::first(SegmentId(last + 1));
    (walk.round, walk.round_durable, walk.round_start, walk.round_whole) = (0, 0, walk.end, true);
}

/// The first segment that is unusable. After the segment in which the log continues, there may only be one that was
/// prepared.
fn drop_from(walk: &Walk, slots: &[Slot<'_>], broken: Option<Broken>, evidence: &Evidence) -> Option<SegmentId> {
    let end = walk.end.segment;
    if walk.begins_anew {
        return slots.first().map(|slot| slot.segment);
    }
    let is_active_there = slots.iter().any(|slot| slot.segment == end && slot.reader.is_ok());
    let has_later = slots.last().is_some_and(|slot| slot.segment >= end);
    // A prepared segment that proves more entries than there are.
    let proves_more = |slot: &Slot<'_>| {
        let is_later = |reader: &Reader<'_>| reader.header().durable_upto > walk.end;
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
fn truncated(walk: &mut Walk, snapshots: &[SnapshotMark]) -> SnapshotMark {
    if walk.first == 1 {
        return SnapshotMark::default();
    }
    let is_joined = |mark: &&SnapshotMark| {
        let SnapshotMark { index, term } = **mark;
        index.0 + 1 == walk.first || (index.0 >= walk.first && walk.terms.get(index.0) == Some(term.0))
    };
    let mark = *snapshots.iter().find(is_joined).expect("the walk joins the last snapshot");
    walk.runs.drop_upto(mark.index.0);
    walk.terms.drop_upto(mark.index.0);
    mark
}

/// A segment that cannot be opened.
#[derive(Clone, Copy)]
struct Broken {
    segment: SegmentId,
    fault: Fault,
    // Whether other segments follow it.
    followed: bool,
}

/// The first segment at or after the end that cannot be opened.
fn broken(walk: &Walk, slots: &[Slot<'_>]) -> Option<Broken> {
    let (at, slot, fault) = slots.iter().enumerate().find_map(|(at, slot)| {
        let fault = slot.reader.err()?;
        (slot.segment >= walk.end.segment).then_some((at, slot, fault))
    })?;
    Some(Broken { segment: slot.segment, fault, followed: at + 1 < slots.len() })
}

/// Opens the segments.
///
/// The last one may have been prepared and never used. If its preparation was interrupted, it is ignored.
fn open_segments<'a>(input: &RecoverInput<'a>) -> Result<Vec<Slot<'a>>, RecoverError> {
    let mut slots: Vec<Slot<'a>> = Vec::with_capacity(input.segments.len());
    let mut signature = 0;
    for (at, (segment, bytes)) in input.segments.iter().enumerate() {
        let last = at + 1 == input.segments.len();
        let expected = slots.last().map(|slot| SegmentId(slot.segment.0 + 1));
        assert!(expected.is_none_or(|expected| *segment >= expected), "segments come in ascending order");
        if let Some(expected) = expected.filter(|expected| expected != segment) {
            slots.push(Slot { segment: expected, reader: Err(Fault::Missing) });
        }
        let unused = || last && used_bytes(bytes) <= SECTOR_BYTES;
        let reader = match Reader::new(bytes) {
            Ok(reader) => reader,
            Err(HeaderError::Version { found }) => return Err(RecoverError::Version { segment: *segment, found }),
            Err(_) if unused() => break,
            Err(error) => {
                slots.push(Slot { segment: *segment, reader: Err(Fault::Header(error)) });
                continue;
            }
        };
        let header = *reader.header();
        if header.store != input.config.store {
            return Err(RecoverError::Foreign { segment: *segment, found: header.store });
        }
        let fault = if header.segment != *segment || header.signature <= signature {
            Some(Fault::Stray { segment: header.segment, signature: header.signature })
        } else if bytes.len() < header.segment_bytes as usize && unused() {
            break;
        } else {
            // A segment that was cut short ends without a valid entry. Other files prove what it had.
            signature = header.signature;
            None
        };
        slots.push(Slot { segment: *segment, reader: fault.map_or(Ok(reader), Err) });
    }
    Ok(slots)
}

/// Collects the facts for the decision table.
fn find(
    walk: &Walk,
    fault: Option<Fault>,
    broken: Option<Broken>,
    evidence: &Evidence,
    rounds: &Rounds<'_>,
) -> Finding {
    let mut finding = Finding {
        at: walk.end,
        fault: fault.unwrap_or(if walk.sealed { Fault::Missing } else { Fault::Entry(Reason::Zeros) }),
        last: LogIndex(walk.last),
        round: walk.round,
        proof: evidence.proven.1.filter(|_| evidence.proven.0 > walk.end).or_else(|| later_round(walk, rounds)),
        identifier: trace(walk, evidence, rounds),
        remains: evidence.remains,
    };
    match (broken, finding.fault) {
        // The walk reached the segment that cannot be opened, or others follow it: it was in use.
        (Some(broken), _) if broken.followed || (walk.sealed && broken.segment == walk.end.segment) => {
            finding.at = Position::first(broken.segment);
            finding.fault = broken.fault;
            finding.proof = finding.proof.or(Some(Proof::Sequence));
        }
        // It is the last one, was not reached, and is not empty: nobody knows what it had.
        (Some(broken), _) => {
            finding.at = Position::first(broken.segment);
            finding.fault = broken.fault;
            if finding.identifier == Trace::Absent {
                finding.identifier = Trace::Unreadable { round: walk.round + 1 };
            }
        }
        // The second segment after this one is made only once this one is sealed.
        (None, _) if evidence.segments > 1 => {
            finding.proof = finding.proof.or(Some(Proof::Sequence));
        }
        (None, Fault::Missing) => finding.proof = finding.proof.or(Some(Proof::Sequence)),
        (None, Fault::Order { .. }) => finding.proof = finding.proof.or(Some(Proof::Intact)),
        (None, _) => {}
    }
    finding
}

/// If the identifiers of several missing rounds are there, returns the last: all earlier rounds were durable before it.
fn later_round(walk: &Walk, rounds: &Rounds<'_>) -> Option<Proof> {
    let lost = rounds.records().filter(|record| record.round > walk.round && !record.is_void());
    let (first, last) =
        lost.fold((u64::MAX, 0), |(first, last), record| (first.min(record.round), last.max(record.round)));
    (first < last).then_some(Proof::Identifier { round: last })
}

/// Whether the identifier of the round that is missing at the end is there. In doubt, the answer is not `Absent`.
fn trace(walk: &Walk, evidence: &Evidence, rounds: &Rounds<'_>) -> Trace {
    if let Some(record) = rounds.records().find(|record| record.round > walk.round && !record.is_void()) {
        return Trace::Present { round: record.round };
    }
    // A new store has no ring yet. In a log that began anew, every round is void.
    let is_new = rounds.is_missing() || rounds.is_void();
    if is_new && walk.round == 0 && evidence.remains == 0 {
        return Trace::Absent;
    }
    let has_holes = rounds.has_holes(walk.round);
    let cut = evidence.cut.then_some(walk.round);
    // Remains of the last round, if it is known to be whole, were truncated earlier and are not yet zeroed.
    let remains = evidence.rounds.iter().copied().filter(|round| *round != walk.round);
    for round in cut.into_iter().chain([walk.round + 1]).chain(remains) {
        match rounds.identifier(round) {
            Identifier::Absent if has_holes && rounds.is_empty(round) => return Trace::Unreadable { round },
            Identifier::Absent => {}
            Identifier::Present(_) => return Trace::Present { round },
            Identifier::Unreadable => return Trace::Unreadable { round },
        }
    }
    Trace::Absent
}

/// The writes that must be durable before the log is used: zeros over the remains, an identifier for the last round if
/// it has none, and void records for skipped rounds, for lost rounds and for damaged slots.
fn mend(walk: &Walk, round_max: u64, readers: &[Reader<'_>], rounds: &Rounds<'_>, store: StoreId) -> Vec<LogWrite> {
    let mut writes = Vec::new();
    for reader in readers.iter().filter(|reader| reader.header().segment >= walk.end.segment) {
        let segment = reader.header().segment;
        let mut offset = if segment == walk.end.segment { walk.end.offset } else { SEGMENT_HEADER_BYTES };
        let end = reader.used_end(offset);
        while offset < end {
            let length = (end - offset).min(ZERO_WRITE_BYTES);
            let bytes = vec![0; length as usize];
            writes.push(LogWrite { file: LogFile::Segment(segment), offset, bytes });
            offset += length;
        }
    }
    let last = readers.iter().find(|reader| reader.header().segment == walk.end.segment);
    let signature = last.map_or(0, |reader| reader.header().signature);
    let whole = RoundRecord {
        round: walk.round,
        durable: walk.round_durable,
        start: walk.round_start,
        end: walk.end,
        signature,
    };
    let void = |round| RoundRecord { round, durable: walk.round, start: walk.end, end: walk.end, signature };
    let last = last.filter(|_| walk.round > 0).map(|_| whole);
    // A round number a whole turn ahead shares the slot of the last round, whose identifier matters more.
    let passed_over = (walk.round + 1..=round_max).rev().take(VOID_ROUNDS_MAX);
    // After a loss, no identifier may refer to lost entries: their positions are written again.
    // A log that begins anew also moves the void ones, which would prove that its segments were there.
    let lost = rounds.records().filter(|record| record.round > walk.round && (walk.begins_anew || !record.is_void()));
    let passed_over: BTreeSet<u64> = passed_over.chain(lost.map(|record| record.round)).collect();
    let passed_over =
        passed_over.into_iter().map(void).filter(|void| last.is_none_or(|last| last.offset() != void.offset()));
    let written: Vec<RoundRecord> = passed_over.chain(last).collect();
    // The next start must not mistake these slots for holes.
    for (slot, round) in rounds.spoiled(round_max) {
        let offset = slot as u32 * SECTOR_BYTES as u32;
        if written.iter().all(|record| record.offset() != offset) {
            let bytes = round.map_or_else(
                || vec![0; SECTOR_BYTES],
                |round| RoundRecord { durable: walk.round.min(round - 1), ..void(round) }.encode(store).to_vec(),
            );
            writes.push(LogWrite { file: LogFile::Rounds, offset, bytes });
        }
    }
    for record in written {
        let differs = |found: RoundRecord| if walk.begins_anew { found != record } else { found.end != record.end };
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
