//! A test for each row of the decision table, and the table against a model of power cuts and corruption.

use proto::ids::{LogIndex, Term};
use proto::limits::{BLOCK_BYTES, SECTOR_BYTES};
use raft::Storage;

use super::{ExaminedLog, RecoverInput, examine};
use crate::group::log::disk_model::{DiskModel, LogContent, ModelRandom, STORE, append_flushed, entry, start};
use crate::group::log::layout::{
    EntryError, EntryHeader, EntryKind, LogPosition, SEGMENT_HEADER_BYTES, SegmentHeader, SegmentReader, StoreId,
    encode_entry,
};
use crate::group::log::log::LogStore;
use crate::group::log::rounds::{ROUNDS_BYTES, ROUNDS_SLOTS, RoundRecord};
use crate::group::log::segments::LogFlush;
use crate::group::log::verdict::{DurabilityProof, IdentifierStatus, LogFault, LogVerdict, RecoverError};
use crate::group::log::vote::LogLoss;
use crate::io::advice::Remedy;
use crate::io::events::{LogFile, LogWrite, SegmentId};
use crate::io::profile::scaled;

/// Ten rounds of one entry each, all flushed, in one segment.
pub(in crate::group::log) fn ten_rounds() -> (DiskModel, LogStore) {
    let (mut disk, mut log) = start(64 << 10);
    for _ in 0..10 {
        append_flushed(&mut disk, &mut log, 1, 100);
    }
    (disk, log)
}

/// The writes of an eleventh round of three entries that span sectors.
fn eleventh(log: &mut LogStore) -> LogFlush {
    log.append(&(11..14).map(|index| entry(index, 2, vec![index as u8; 600])).collect::<Vec<_>>(), 10);
    log.take_flush().unwrap()
}

pub(in crate::group::log) fn examined(disk: &DiskModel) -> Result<LogVerdict, RecoverError> {
    examined_with(disk, 0)
}

/// With a snapshot up to `covered` that cannot be read.
fn examined_with(disk: &DiskModel, covered: u64) -> Result<LogVerdict, RecoverError> {
    let segments: Vec<_> = disk.segments.iter().map(|(id, bytes)| (SegmentId(*id), bytes.as_slice())).collect();
    let input = RecoverInput {
        snapshots: &[],
        covered: LogIndex(covered),
        segments: &segments,
        rounds: &disk.rounds,
        vote_term: Term(u64::MAX),
        config: disk.config(),
        accepted_loss: LogLoss::Nothing,
    };
    examine(&input).map(|examined: ExaminedLog<'_>| examined.judgement)
}

fn segment_sector(flush: &LogFlush, nth: u32) -> usize {
    (flush.writes[0].offset / SECTOR_BYTES as u32 + nth) as usize
}

#[test]
fn missing_files_are_an_empty_log() {
    let (log, content) = DiskModel::new(4096).recover().unwrap();
    assert_eq!((log.judgement(), content.len()), (LogVerdict::Clean, 0));
    let mut without_ring = DiskModel::new(4096);
    without_ring.rounds.clear();
    assert_eq!(examined(&without_ring), Ok(LogVerdict::Clean));
}

#[test]
fn entries_are_missing_if_only_a_damaged_snapshot_had_them() {
    let empty = DiskModel::new(4096);
    assert!(matches!(examined_with(&empty, 1), Err(RecoverError::Corrupt(_))));
    let (disk, _) = ten_rounds();
    assert_eq!(examined_with(&disk, 10), Ok(LogVerdict::Clean));
    assert!(matches!(examined_with(&disk, 11), Err(RecoverError::Corrupt(_))));
}

#[test]
fn complete_rounds_with_nothing_after_them_are_clean() {
    let (disk, _) = ten_rounds();
    let (log, content) = disk.recover().unwrap();
    assert_eq!((log.judgement(), content.len(), log.needs_fixup()), (LogVerdict::Clean, 10, false));
    // Killed after the last flush was durable, before anyone was told.
    let (mut disk, mut log) = ten_rounds();
    let flush = eleventh(&mut log);
    disk.write(&flush.writes);
    let (log, content) = disk.recover().unwrap();
    assert_eq!((log.judgement(), content.len()), (LogVerdict::Clean, 13));
}

#[test]
fn bad_entry_that_a_later_one_proves_durable_is_corruption() {
    let (mut disk, _) = ten_rounds();
    disk.file(LogFile::Segment(SegmentId(1)))[512 + 168 * 4 + 80] ^= 1;
    let Err(RecoverError::Corrupt(finding)) = examined(&disk) else { panic!("{:?}", examined(&disk)) };
    assert_eq!((finding.last.0, finding.round), (4, 4));
    assert!(matches!(finding.fault, LogFault::Entry(EntryError::PayloadChecksum { .. })), "{finding}");
    assert!(
        matches!(finding.proof, Some(DurabilityProof::Entry { .. } | DurabilityProof::Identifier { .. })),
        "{finding}"
    );
    let text = RecoverError::Corrupt(finding).to_string();
    assert!(text.contains("segment 1 offset 1184"), "{text}");
}

#[test]
fn bad_entry_in_a_sealed_segment_is_corruption() {
    let (mut disk, mut log) = start(4096);
    while disk.segments.len() < 4 {
        append_flushed(&mut disk, &mut log, 1, 100);
    }
    // Even without any identifier.
    disk.rounds.fill(0);
    disk.file(LogFile::Segment(SegmentId(1)))[3000] ^= 1;
    assert!(matches!(examined(&disk), Err(RecoverError::Corrupt(_))), "{:?}", examined(&disk));
}

#[test]
fn bad_entry_without_identifier_is_torn_and_the_log_goes_on() {
    let (mut disk, mut log) = ten_rounds();
    let flush = eleventh(&mut log);
    let lost = segment_sector(&flush, 2);
    disk.write_some(&flush.writes, |file, sector| file != LogFile::Rounds && sector != lost);
    let (mut log, content) = disk.recover().unwrap();
    let LogVerdict::Torn(finding) = log.judgement() else { panic!("{:?}", log.judgement()) };
    assert!(finding.remains > 0 && finding.identifier == IdentifierStatus::Absent, "{finding}");
    assert_eq!(content.len(), 11, "the first entry of the torn round is whole");
    assert!(log.needs_fixup() && log.take_prepare().is_none());
    let fixup = log.take_flush().unwrap();
    assert!(log.needs_fixup() && log.take_flush().is_none());
    disk.write(&fixup.writes);
    log.on_flushed(fixup.round);
    assert!(!log.needs_fixup());
    // The remains are gone, and the entries that were kept have an identifier now.
    let (again, content) = disk.recover().unwrap();
    assert_eq!((again.judgement(), content.len(), again.needs_fixup()), (LogVerdict::Clean, 11, false));
    append_flushed(&mut disk, &mut log, 2, 30);
    let (again, content) = disk.recover().unwrap();
    assert_eq!((again.judgement(), content.len()), (LogVerdict::Clean, 12));
    assert!(again.stats().round > flush.round, "a round number is never reused");
}

#[test]
fn bad_entry_with_its_identifier_present_is_uncertain() {
    let (mut disk, mut log) = ten_rounds();
    let flush = eleventh(&mut log);
    let lost = segment_sector(&flush, 2);
    disk.write_some(&flush.writes, |file, sector| file == LogFile::Rounds || sector != lost);
    let Err(RecoverError::Uncertain(finding)) = examined(&disk) else { panic!("{:?}", examined(&disk)) };
    assert_eq!((finding.identifier, finding.proof), (IdentifierStatus::Present { round: 11 }, None));
    // The same if none of its entries were written.
    let (mut disk, mut log) = ten_rounds();
    let flush = eleventh(&mut log);
    disk.write_some(&flush.writes, |file, _| file == LogFile::Rounds);
    assert!(matches!(examined(&disk), Err(RecoverError::Uncertain(_))));
}

#[test]
fn bad_entry_with_its_identifier_unreadable_is_uncertain() {
    let (mut disk, mut log) = ten_rounds();
    let flush = eleventh(&mut log);
    let lost = segment_sector(&flush, 2);
    disk.write_some(&flush.writes, |file, sector| file != LogFile::Rounds && sector != lost);
    disk.rounds[11 * SECTOR_BYTES + 100] ^= 1;
    let Err(RecoverError::Uncertain(finding)) = examined(&disk) else { panic!("{:?}", examined(&disk)) };
    assert_eq!(finding.identifier, IdentifierStatus::Unreadable { round: 11 });
    // The same without a ring.
    disk.rounds.clear();
    assert!(matches!(examined(&disk), Err(RecoverError::Uncertain(_))));
}

#[test]
fn number_of_a_torn_round_is_skipped_and_the_ring_has_no_gap() {
    let (mut disk, mut log) = ten_rounds();
    let flush = eleventh(&mut log);
    // The first entry is lost, so no entry of round 11 is kept. Its later entries are still found.
    disk.write_some(&flush.writes, |file, sector| file != LogFile::Rounds && sector != segment_sector(&flush, 0));
    let (mut log, content) = disk.recover().unwrap();
    assert_eq!(content.len(), 10);
    disk.settle(&mut log);
    append_flushed(&mut disk, &mut log, 2, 100);
    assert_eq!(log.stats().round, 12);
    // Almost a whole turn later, up to the round before the one that shares the slot with round 11.
    for _ in 0..1024 - 2 {
        append_flushed(&mut disk, &mut log, 2, 0);
    }
    assert_eq!((log.stats().round, examined(&disk)), (11 + 1024 - 1, Ok(LogVerdict::Clean)));
}

#[test]
fn corruption_in_entries_kept_of_a_torn_round_is_not_taken_for_torn() {
    let (mut disk, mut log) = ten_rounds();
    let flush = eleventh(&mut log);
    let lost = segment_sector(&flush, 2);
    disk.write_some(&flush.writes, |file, sector| file != LogFile::Rounds && sector != lost);
    let (mut log, content) = disk.recover().unwrap();
    assert_eq!(content.len(), 11);
    disk.settle(&mut log);
    disk.file(LogFile::Segment(SegmentId(1)))[flush.writes[0].offset as usize + 70] ^= 1;
    assert!(matches!(examined(&disk), Err(RecoverError::Uncertain(_))), "{:?}", examined(&disk));
}

#[test]
fn entry_above_the_vote_is_amnesia() {
    let (disk, _) = ten_rounds();
    let Err(error) = disk.recover_at(0) else { panic!("recovered") };
    assert!(matches!(error, RecoverError::VoteLost { entry_term: Term(1), vote_term: Term(0), .. }), "{error}");
    assert_eq!(error.remedy(), Some(Remedy::RestoreDirectory));
    assert!(disk.recover_at(1).is_ok());
}

/// Found by fuzzing: the skipped number and the last round share a slot, and each start wrote both again.
#[test]
fn number_a_whole_turn_ahead_is_passed_over_once() {
    let (mut disk, _) = ten_rounds();
    let sector = disk.file(LogFile::Segment(SegmentId(2)));
    let ahead = SegmentHeader { durable: 10 + ROUNDS_SLOTS, ..SegmentHeader::decode(sector).unwrap() };
    sector[..SECTOR_BYTES].copy_from_slice(&ahead.encode()[..]);
    let (mut log, _) = disk.recover().unwrap();
    assert!(log.needs_fixup());
    disk.settle(&mut log);
    let (again, content) = disk.recover().unwrap();
    assert_eq!((again.judgement(), content.len(), again.needs_fixup()), (LogVerdict::Clean, 10, false));
}

#[test]
fn files_of_another_store_are_refused() {
    let (mut disk, _) = ten_rounds();
    let header = SegmentReader::new(&disk.segments[&1]).unwrap().header().to_owned();
    let foreign = SegmentHeader { store: StoreId { nonce: 9, ..STORE }, ..header };
    disk.segments.get_mut(&1).unwrap()[..512].copy_from_slice(&foreign.encode()[..]);
    let Err(error) = examined(&disk) else { panic!("recovered") };
    assert!(matches!(error, RecoverError::Foreign { .. }) && error.to_string().contains("mixed up"), "{error}");
}

#[test]
fn crash_between_seal_and_next_segment_keeps_what_is_whole() {
    let (mut disk, mut log) = start(4096);
    append_flushed(&mut disk, &mut log, 1, 2000);
    // This round fills segment 1, seals it and continues in segment 2.
    log.append(&[entry(2, 1, vec![2; 600]), entry(3, 1, vec![3; 1500])], 1);
    let flush = log.take_flush().unwrap();
    assert_eq!(flush.writes.len(), 3);
    // Only the part in segment 2 is lost.
    let mut sealed = disk.clone();
    sealed.write_some(&flush.writes, |file, _| file == LogFile::Segment(SegmentId(1)));
    let (mut log, content) = sealed.recover().unwrap();
    assert_eq!(content.len(), 2);
    assert!(matches!(log.judgement(), LogVerdict::Torn(_)));
    sealed.settle(&mut log);
    append_flushed(&mut sealed, &mut log, 1, 100);
    assert_eq!(sealed.recover().unwrap().1.len(), 3);
    // Only the part in segment 1 is lost: the remains in segment 2 must never come back.
    let mut unsealed = disk.clone();
    unsealed.write_some(&flush.writes, |file, _| file == LogFile::Segment(SegmentId(2)));
    let (mut log, content) = unsealed.recover().unwrap();
    assert_eq!(content.len(), 1);
    unsealed.settle(&mut log);
    assert_eq!(unsealed.segments[&2][SEGMENT_HEADER_BYTES as usize..].iter().filter(|byte| **byte != 0).count(), 0);
    // The identifier tells whether the round finished.
    disk.write_some(&flush.writes, |file, _| file != LogFile::Segment(SegmentId(2)));
    assert!(matches!(examined(&disk), Err(RecoverError::Uncertain(_))));
}

#[test]
fn entry_out_of_order_is_corruption_even_at_the_end() {
    let (disk, mut log) = ten_rounds();
    // The eleventh round is written twice, as a faulty device might do. The copy is intact, but its round is over.
    let flush = eleventh(&mut log);
    let mut twice = disk.clone();
    twice.write(&flush.writes);
    let again =
        LogWrite { offset: flush.writes[0].offset + flush.writes[0].bytes.len() as u32, ..flush.writes[0].clone() };
    twice.write(&[again]);
    let Err(RecoverError::Corrupt(finding)) = examined(&twice) else { panic!("{:?}", examined(&twice)) };
    assert!(matches!(finding.fault, LogFault::Order { round: 11, .. }), "{finding}");
}

#[test]
fn entry_is_accepted_only_in_order() {
    // Ten entries of term 1 in rounds 1 to 10. According to the hint, nine are committed.
    let (disk, _) = ten_rounds();
    let reader = SegmentReader::new(&disk.segments[&1]).unwrap();
    let segment = *reader.header();
    let end = reader.entries().map_while(Result::ok).last().unwrap().next;
    let good = EntryHeader {
        kind: EntryKind::Record,
        term: Term(1),
        index: LogIndex(11),
        round: 11,
        durable: 10,
        commit: LogIndex(9),
        round_start: end,
        round_continued: false,
        round_last: true,
    };
    let check = |header: EntryHeader| {
        let mut disk = disk.clone();
        let mut bytes = Vec::new();
        encode_entry(&segment, &header, b"x", &mut bytes);
        disk.write(&[LogWrite { file: LogFile::Segment(SegmentId(1)), offset: end, bytes }]);
        // Skipped rounds have void records.
        for round in 11..header.round {
            let at = LogPosition { segment: SegmentId(1), offset: end };
            let void = RoundRecord { round, durable: 10, start: at, end: at, signature: segment.signature };
            let offset = void.offset();
            let bytes = void.encode(segment.store).to_vec();
            disk.write(&[LogWrite { file: LogFile::Rounds, offset, bytes }]);
        }
        examined(&disk)
    };
    assert_eq!(check(good), Ok(LogVerdict::Clean));
    // Rounds and terms may be skipped; entries that are not committed may be replaced.
    assert_eq!(check(EntryHeader { round: 12, term: Term(5), ..good }), Ok(LogVerdict::Clean));
    assert_eq!(check(EntryHeader { index: LogIndex(10), term: Term(2), ..good }), Ok(LogVerdict::Clean));
    for bad in [
        EntryHeader { index: LogIndex(12), ..good },
        EntryHeader { index: LogIndex(9), term: Term(2), ..good },
        EntryHeader { index: LogIndex(0), commit: LogIndex(0), ..good },
        EntryHeader { term: Term(0), ..good },
        EntryHeader { commit: LogIndex(12), ..good },
        EntryHeader { durable: 9, ..good },
        EntryHeader { round: 10, durable: 9, ..good },
        EntryHeader { round: 9, durable: 8, ..good },
        EntryHeader { round_start: end - 8, ..good },
        EntryHeader { round_start: end + 8, ..good },
        EntryHeader { round_continued: true, ..good },
        EntryHeader { kind: EntryKind::Seal, index: LogIndex(10), ..good },
    ] {
        let outcome = check(bad);
        assert!(matches!(outcome, Err(RecoverError::Corrupt(_))), "{bad:?}: {outcome:?}");
    }
}

/// A log under random load, with its expected content.
struct CrashRun {
    random: ModelRandom,
    disk: DiskModel,
    log: LogStore,
    /// All entries, as raft sees them.
    memory: LogContent,
    /// The entries on disk after the last finished flush.
    durable: LogContent,
    term: u64,
    /// Entries up to here are never replaced.
    committed: u64,
}

/// What happened in the runs. If a case never occurs, the test is wrong.
#[derive(Default, Debug)]
struct Observed {
    clean: u64,
    torn: u64,
    uncertain: u64,
    kept_part: u64,
    rolled: u64,
    replaced: u64,
    fixup_cut: u64,
}

impl CrashRun {
    fn new(seed: u64, sector_bytes: usize) -> CrashRun {
        let (mut disk, log) = start(4096.max(3 * sector_bytes as u32));
        disk.sector_bytes = sector_bytes;
        CrashRun {
            random: ModelRandom::new(seed),
            disk,
            log,
            memory: LogContent::new(),
            durable: LogContent::new(),
            term: 1,
            committed: 0,
        }
    }

    fn append(&mut self, seen: &mut Observed) {
        let last = self.memory.len() as u64;
        let mut first = last + 1;
        if self.random.one_in(4) {
            self.term += 1;
            if last > self.committed && self.random.one_in(2) {
                first = self.committed + 1 + self.random.below(last - self.committed);
                seen.replaced += 1;
            }
        }
        let mut term = if first > 1 && self.random.one_in(2) { self.memory[first as usize - 2].0 } else { self.term };
        self.memory.truncate(first as usize - 1);
        let count = 1 + self.random.below(5);
        let mut entries = Vec::new();
        for index in first..first + count {
            if self.random.one_in(3) {
                term = self.term;
            }
            let bytes = if self.random.one_in(5) { self.random.below(2500) } else { self.random.below(200) };
            let payload: Vec<u8> = (0..bytes).map(|_| self.random.below(256) as u8).collect();
            self.memory.push((term, payload.clone()));
            entries.push(entry(index, term, payload));
        }
        let last = self.memory.len() as u64;
        self.committed += self.random.below(last.saturating_sub(self.committed) + 1) / 2;
        self.log.append(&entries, self.committed);
    }

    fn prepare(&mut self) {
        if let Some((segment, header)) = self.log.take_prepare() {
            self.disk.prepare(segment, &header);
            self.log.on_prepared(segment, Ok(()));
        }
    }

    /// The expected content of the disk after the first `count` records of a flush.
    fn after(&self, flush: &LogFlush, whole: &DiskModel, count: usize) -> LogContent {
        let mut content = self.durable.clone();
        let mut left = count;
        for write in &flush.writes {
            let LogFile::Segment(segment) = write.file else { continue };
            let reader = SegmentReader::new(&whole.segments[&segment.0]).unwrap();
            for found in reader.resync(write.offset) {
                if found.header.round == flush.round && found.header.kind == EntryKind::Record && left > 0 {
                    left -= 1;
                    content.truncate(found.header.index.0 as usize - 1);
                    content.push((found.header.term.0, found.payload.to_vec()));
                }
            }
        }
        content
    }

    fn records(&self, flush: &LogFlush, whole: &DiskModel) -> usize {
        let in_segment = |write: &LogWrite| match write.file {
            LogFile::Rounds => 0,
            LogFile::Segment(segment) => SegmentReader::new(&whole.segments[&segment.0])
                .unwrap()
                .resync(write.offset)
                .filter(|found| found.header.round == flush.round && found.header.kind == EntryKind::Record)
                .count(),
        };
        flush.writes.iter().map(in_segment).sum()
    }

    /// A flush that succeeds, or is interrupted by a power cut. `false` if the log refuses to continue.
    fn flush(&mut self, seen: &mut Observed) -> bool {
        let Some(flush) = self.log.take_flush() else { return true };
        // The next segment may be created during a flush.
        if self.random.one_in(2) {
            self.prepare();
        }
        let mut whole = self.disk.clone();
        whole.write(&flush.writes);
        seen.rolled += u64::from(flush.writes.len() > 2);
        let count = self.records(&flush, &whole);
        if !self.random.one_in(6) {
            // More entries may be appended meanwhile.
            if self.random.one_in(3) {
                self.append(seen);
            }
            self.durable = self.after(&flush, &whole, count);
            self.disk = whole;
            let flushed = self.log.on_flushed(flush.round);
            let last = flushed.index.0 as usize;
            let term = flushed.term.0;
            assert!(last <= self.durable.len());
            assert!(last == 0 || self.memory[last - 1].0 == term);
            self.log.check_invariants();
            return true;
        }
        self.cut(&flush, &whole, count, seen)
    }

    fn cut(&mut self, flush: &LogFlush, whole: &DiskModel, count: usize, seen: &mut Observed) -> bool {
        let chance = 1 + self.random.below(6);
        let random = &mut self.random;
        self.disk.write_some(&flush.writes, |_, _| random.below(6) < chance);
        let identifier = self.disk.rounds == whole.rounds;
        let intact = self.disk.segments == whole.segments;
        match self.disk.recover_at(self.term) {
            Err(RecoverError::Uncertain(finding)) => {
                assert!(identifier && !intact, "{finding}");
                seen.uncertain += 1;
                false
            }
            Err(error) => panic!("a power cut must not look like rot: {error}"),
            Ok((log, content)) => {
                assert!(intact || !identifier, "entries are missing although the identifier is there");
                let kept = (0..=count).rev().find(|kept| self.after(flush, whole, *kept) == content);
                let kept = kept.expect("recovery keeps all flushed entries and perhaps some of the current flush");
                assert!(!intact || kept == count);
                match log.judgement() {
                    LogVerdict::Clean => seen.clean += 1,
                    _ => seen.torn += 1,
                }
                seen.kept_part += u64::from(kept > 0 && kept < count);
                self.restart(log, content, seen)
            }
        }
    }

    /// Continues with a recovered log, perhaps after further power cuts while it is mended.
    fn restart(&mut self, log: LogStore, content: LogContent, seen: &mut Observed) -> bool {
        self.log = log;
        while self.random.one_in(2) && self.log.needs_fixup() {
            let fixup = self.log.take_flush().unwrap();
            let random = &mut self.random;
            self.disk.write_some(&fixup.writes, |_, _| random.one_in(2));
            let (log, again) = self.disk.recover_at(self.term).unwrap();
            assert_eq!(again, content, "mending must not change the remaining entries");
            self.log = log;
            seen.fixup_cut += 1;
        }
        if self.log.needs_fixup() {
            let fixup = self.log.take_flush().unwrap();
            self.disk.write(&fixup.writes);
            self.log.on_flushed(fixup.round);
        }
        let (log, again) = self.disk.recover_at(self.term).unwrap();
        assert!(again == content && log.judgement() == LogVerdict::Clean && !log.needs_fixup());
        self.log = log;
        self.durable = content.clone();
        self.memory = content;
        true
    }
}

/// Sizes of a disk's sectors.
const SECTORS: [usize; 2] = [SECTOR_BYTES, BLOCK_BYTES];

fn run((seed, sector_bytes): (u64, usize), steps: u64, seen: &mut Observed) -> Option<CrashRun> {
    let mut run = CrashRun::new(seed, sector_bytes);
    for _ in 0..steps {
        match run.random.below(5) {
            0 | 1 => run.append(seen),
            2 => run.prepare(),
            _ => {
                if !run.flush(seen) {
                    return None;
                }
            }
        }
    }
    Some(run)
}

#[test]
fn power_cut_never_loses_flushed_entries() {
    SECTORS.into_iter().for_each(check_power_cuts);
}

fn check_power_cuts(sector_bytes: usize) {
    let mut seen = Observed::default();
    for seed in 0..scaled(400).max(100) {
        run((seed, sector_bytes), 400, &mut seen);
    }
    let all = [seen.clean, seen.torn, seen.uncertain, seen.kept_part, seen.rolled, seen.replaced, seen.fixup_cut];
    assert!(all.iter().all(|count| *count > scaled(20)), "{seen:?}");
}

#[test]
fn recovery_works_after_the_ring_wrapped_around() {
    let (mut disk, mut log) = start(16 << 10);
    let mut random = ModelRandom::new(7);
    for round in 0..2500u64 {
        append_flushed(&mut disk, &mut log, 1 + round / 100, random.below(60) as usize);
        if round % 501 == 0 {
            log.append(&[entry(log.last_index().unwrap() + 1, 99, vec![9; 900])], 0);
            let flush = log.take_flush().unwrap();
            disk.write_some(&flush.writes, |file, _| file != LogFile::Rounds && random.one_in(2));
            let (again, content) = disk.recover().unwrap();
            assert!(content.len() as u64 >= log.durable().0);
            log = again;
            disk.settle(&mut log);
            log.append(&[entry(log.durable().0.min(round) + 1, 1 + round / 100, vec![])], 0);
            disk.settle(&mut log);
        }
    }
    assert!(log.stats().round > 2 * ROUNDS_SLOTS);
}

#[test]
fn corruption_of_flushed_entries_is_always_detected() {
    SECTORS.into_iter().for_each(check_corruption);
}

fn check_corruption(sector_bytes: usize) {
    let mut refused = 0;
    let mut harmless = 0;
    for seed in 0..60 {
        let Some(mut run) = run((seed, sector_bytes), 120, &mut Observed::default()) else { continue };
        run.disk.settle(&mut run.log);
        let content = run.disk.recover_at(run.term).unwrap().1;
        assert_eq!(content, run.memory);
        for _ in 0..40 {
            let mut corrupt = run.disk.clone();
            damage(&mut run.random, &mut corrupt);
            match corrupt.recover_at(run.term) {
                Ok((_, found)) => {
                    assert!(found == content, "seed {seed}: {} entries of {}", found.len(), content.len());
                    harmless += 1;
                }
                Err(RecoverError::Corrupt(_) | RecoverError::Uncertain(_)) => refused += 1,
                Err(error) => panic!("seed {seed}: {error}"),
            }
        }
    }
    assert!(refused > 300 && harmless > 100, "{refused} refused, {harmless} harmless");
}

/// One fault: a flipped bit, a sector of garbage or zeros, a file that is cut short or missing.
fn damage(random: &mut ModelRandom, disk: &mut DiskModel) {
    if random.one_in(20) {
        disk.rounds.clear();
        return;
    }
    let ids: Vec<u64> = disk.segments.keys().copied().collect();
    let id = ids[random.below(ids.len() as u64) as usize];
    let sector_bytes = disk.sector_bytes;
    let bytes = if random.one_in(4) { &mut disk.rounds } else { disk.segments.get_mut(&id).unwrap() };
    if bytes.len() < sector_bytes {
        return;
    }
    let sector = random.below((bytes.len() / sector_bytes) as u64) as usize * sector_bytes;
    match random.below(4) {
        0 => bytes[sector + random.below(sector_bytes as u64) as usize] ^= 1 << random.below(8),
        1 => bytes[sector..sector + sector_bytes].fill(0),
        2 => bytes[sector..sector + sector_bytes].fill_with(|| random.below(256) as u8),
        // An older sector, or one from another position.
        _ => bytes.copy_within(0..sector_bytes, sector),
    }
}

#[test]
fn recovery_never_panics_whatever_is_on_disk() {
    let mut outcomes = [0u64; 2];
    for seed in 0..120 {
        let Some(mut run) = run((seed, SECTORS[seed as usize % 2]), 80, &mut Observed::default()) else { continue };
        for _ in 0..25 {
            let mut disk = run.disk.clone();
            for _ in 0..1 + run.random.below(4) {
                mangle(&mut run.random, &mut disk);
            }
            outcomes[usize::from(disk.recover_at(run.term).is_ok())] += 1;
        }
    }
    assert!(outcomes[0] > 500 && outcomes[1] > 20, "{outcomes:?}");
}

/// Truncates, flips, repeats and splices.
fn mangle(random: &mut ModelRandom, disk: &mut DiskModel) {
    let ids: Vec<u64> = disk.segments.keys().copied().collect();
    if ids.is_empty() {
        return;
    }
    let id = ids[random.below(ids.len() as u64) as usize];
    let other = disk.segments[&ids[random.below(ids.len() as u64) as usize]].clone();
    match random.below(9) {
        0 => drop(disk.segments.remove(&id)),
        1 => drop(disk.segments.insert(id, other)),
        2 => drop(disk.segments.insert(id + 1 + random.below(2), other)),
        3 => disk.rounds.truncate(random.below(u64::from(ROUNDS_BYTES)) as usize),
        4 => {
            let bytes = disk.segments.get_mut(&id).unwrap();
            bytes.truncate(random.below(bytes.len() as u64 + 1) as usize);
        }
        5 => {
            // A part of another segment at the same offset.
            let bytes = disk.segments.get_mut(&id).unwrap();
            let end = bytes.len().min(other.len());
            let begin = random.below(end as u64 + 1) as usize;
            bytes[begin..end].copy_from_slice(&other[begin..end]);
        }
        6 => {
            // An entry that is repeated later.
            let bytes = disk.segments.get_mut(&id).unwrap();
            let eighths = (bytes.len() / 8).max(1) as u64;
            let from = random.below(eighths) as usize * 8;
            let to = random.below(eighths) as usize * 8;
            let length = (random.below(800) as usize).min(bytes.len() - from.max(to));
            bytes.copy_within(from..from + length, to);
        }
        _ => damage(random, disk),
    }
}
