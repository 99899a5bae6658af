//! The recovery of the log from segments and round identifiers, however damaged they are.
//!
//! An input is a script of operations on a log (`disk`): entries are appended, replaced and flushed, power cuts tear
//! flushes at any sector, and the log is read back. Then copies of that disk are damaged (`damage`), without and with
//! correct checksums.
//!
//! Properties (`history`): a power cut is never taken for corruption, and never loses flushed entries; every recovered
//! entry was written, at this place and in this order; entries that an intact later round proves are there, or the log
//! is refused; damage to segments alone, or to identifiers alone, is detected or harmless; an accepted log can be
//! continued, and is clean once repaired; memory in proportion to the disk.

mod damage;
pub(crate) mod disk;
pub(crate) mod history;

use logic::group::log::vote::LogLoss;
use logic::group::log::{IdentifierStatus, LogStore, LogVerdict, RecoverError};
use raft::Storage;
use raft::eraftpb::Entry;

use crate::script::Script;
use disk::Disk;
use history::{Content, History};

const SEGMENT_BYTES: [u32; 4] = [4096, 4096, 4096, 16 << 10];
/// Second byte of an input that begins with an empty disk; such inputs are slow (`Disk::aged`).
const FRESH: u8 = 0xf7;
/// Maximum bytes of one input's log: enough to fill several small segments, and to go around the ring of identifiers.
const LOG_BYTES_MAX: u64 = 1 << 20;

/// Runs one input.
pub fn check(data: &[u8]) {
    let mut script = Script::new(data);
    let segment_bytes = SEGMENT_BYTES[script.below(SEGMENT_BYTES.len())];
    let disk = if script.byte() == FRESH { Disk::new(segment_bytes) } else { Disk::aged(segment_bytes) };
    let mut model = LogModel::new(disk);
    while !script.is_done() && model.log.stats().entry_bytes < LOG_BYTES_MAX {
        match script.below(16) {
            0..=3 => model.append(&mut script),
            4 | 5 => model.prepare(),
            6..=8 => model.flush(&mut script),
            9 | 10 => model.flush_cut(&mut script),
            11 => model.restart(),
            12 => model.many_rounds(&mut script),
            13 | 14 => model.corrupt(&mut script),
            _ => model.forge(&mut script),
        }
    }
    model.restart();
}

/// A log, its disk, and what both must contain.
struct LogModel {
    disk: Disk,
    log: LogStore,
    /// The content as raft sees it.
    memory: Content,
    /// The content on disk after the last finished flush.
    durable: Content,
    term: u64,
    /// Entries up to here are never replaced.
    committed: u64,
}

impl LogModel {
    fn new(disk: Disk) -> LogModel {
        let (log, content) = disk.recover(1).expect("it was made a moment ago");
        assert!(!log.needs_fixup());
        LogModel { disk, log, memory: content.clone(), durable: content, term: 1, committed: 0 }
    }

    fn append(&mut self, script: &mut Script<'_>) {
        let last = self.memory.len() as u64;
        let mut first = last + 1;
        let how = script.byte();
        if how & 1 == 1 {
            self.term += 1 + u64::from(how >> 6);
            if how & 2 == 2 && last > self.committed {
                first = self.committed + 1 + script.below((last - self.committed) as usize) as u64;
            }
        }
        let mut term = if first > 1 && how & 4 == 4 { self.memory[first as usize - 2].0 } else { self.term };
        self.memory.truncate(first as usize - 1);
        let mut entries = Vec::new();
        for index in first..=first + u64::from(how >> 3 & 3) {
            term = if script.flag() { self.term } else { term };
            let bytes = script.number(u64::from(self.log.payload_bytes_max()).min(3000));
            let payload: Vec<u8> = (0..bytes).map(|at| (at as u8).wrapping_mul(index as u8) ^ term as u8).collect();
            self.memory.push((term, payload.clone()));
            entries.push(Entry { index, term, data: payload.into(), ..Entry::default() });
        }
        let news = self.memory.len() as u64 - self.committed;
        self.committed += script.below(news as usize + 1) as u64;
        self.log.append(&entries, self.committed);
        self.log.check_invariants();
    }

    fn prepare(&mut self) {
        if let Some((segment, header)) = self.log.take_prepare() {
            self.disk.prepare(segment, &header);
            self.log.on_prepared(segment, Ok(()));
        }
    }

    /// A flush that succeeds. More may be appended, or the next segment made, while it is under way.
    fn flush(&mut self, script: &mut Script<'_>) {
        let Some(flush) = self.log.take_flush() else { return };
        match script.below(4) {
            0 => self.append(script),
            1 => self.prepare(),
            _ => {}
        }
        self.disk.write(&flush.writes);
        history::apply(&mut self.durable, &self.disk, &flush);
        let flushed = self.log.on_flushed(flush.round);
        let last = flushed.index.0 as usize;
        assert!(last <= self.durable.len() && (last == 0 || self.memory[last - 1].0 == flushed.term.0));
        self.log.check_invariants();
    }

    /// Flushes everything that waits, so that memory and disk agree.
    fn settle(&mut self) {
        loop {
            self.prepare();
            let Some(flush) = self.log.take_flush() else { break };
            self.disk.write(&flush.writes);
            history::apply(&mut self.durable, &self.disk, &flush);
            self.log.on_flushed(flush.round);
        }
        assert_eq!(self.durable, self.memory);
    }

    /// A power cut during a flush: any of its sectors may be old, the others are new.
    fn flush_cut(&mut self, script: &mut Script<'_>) {
        let Some(flush) = self.log.take_flush() else { return };
        if script.flag() {
            self.prepare();
        }
        let before = self.disk.clone();
        let mut whole = self.disk.clone();
        whole.write(&flush.writes);
        self.disk.write_some(&flush.writes, || script.flag());
        let has_identifier = self.disk.rounds == whole.rounds;
        let is_intact = self.disk.segments == whole.segments;
        let steps = history::steps(&self.durable, &whole, &flush);
        match self.disk.recover(self.term) {
            Err(RecoverError::Uncertain(finding)) => {
                assert!(has_identifier && !is_intact, "{finding}");
                assert!(matches!(finding.identifier, IdentifierStatus::Present { .. }), "{finding}");
                // Such a log is refused. The script continues as if the cut had come before the flush, or after it.
                self.disk = if script.flag() { before } else { whole };
                let (log, content) = self.disk.recover(self.term).expect("no flush was under way");
                assert!(content == steps[0] || content == steps[steps.len() - 1]);
                self.take_over(log, content);
            }
            Err(error) => panic!("a power cut was taken for corruption: {error}"),
            Ok((log, content)) => {
                assert!(is_intact || !has_identifier, "entries are missing although the identifier is there");
                assert!(steps.contains(&content), "not the flushed entries and a part of this flush");
                assert!(!is_intact || steps.last() == Some(&content), "an intact round was not recovered as a whole");
                self.take_over(log, content);
                self.mend(script);
            }
        }
    }

    /// After a start, raft sees what is on disk.
    fn take_over(&mut self, log: LogStore, content: Content) {
        self.committed = log.commit().0;
        self.log = log;
        self.memory = content.clone();
        self.durable = content;
    }

    /// Repairs a torn end, perhaps with further power cuts. Then the log is clean.
    fn mend(&mut self, script: &mut Script<'_>) {
        while self.log.needs_fixup() {
            let mend = self.log.take_flush().expect("the first flush repairs the end");
            let is_cut = script.flag();
            self.disk.write_some(&mend.writes, || !is_cut || script.flag());
            let (log, content) = self.disk.recover(self.term).expect("a repair that was cut off does no harm");
            assert_eq!(content, self.durable, "the repair changed entries that were kept");
            assert!(is_cut || (log.judgement() == LogVerdict::Clean && !log.needs_fixup()), "{:?}", log.judgement());
            self.take_over(log, content);
        }
    }

    /// The process starts again with no flush under way.
    fn restart(&mut self) {
        if self.log.needs_fixup() {
            return;
        }
        let (log, content) = self.disk.recover(self.term).expect("flushed entries are intact");
        assert_eq!((log.judgement(), log.needs_fixup()), (LogVerdict::Clean, false));
        assert_eq!(content, self.durable);
        assert_eq!(log.last_index(), Ok(content.len() as u64));
        self.take_over(log, content);
    }

    /// Many rounds of one small entry each, up to more than once around the ring of identifiers.
    fn many_rounds(&mut self, script: &mut Script<'_>) {
        self.settle();
        for _ in 0..usize::from(script.byte()) * 8 {
            let index = self.memory.len() as u64 + 1;
            self.memory.push((self.term, vec![]));
            self.log.append(&[Entry { index, term: self.term, ..Entry::default() }], self.committed);
            self.prepare();
            let flush = self.log.take_flush().expect("one entry fits");
            self.disk.write(&flush.writes);
            self.log.on_flushed(flush.round);
        }
        self.durable = self.memory.clone();
    }

    /// Damages a copy of the disk without correcting checksums.
    fn corrupt(&mut self, script: &mut Script<'_>) {
        self.settle();
        let history = History::of(&self.disk, &self.durable);
        let mut corrupted = self.disk.clone();
        for _ in 0..1 + script.below(5) {
            damage::corrupt(script, &mut corrupted, &self.disk);
        }
        let same = (corrupted.segments == self.disk.segments, corrupted.rounds == self.disk.rounds);
        match corrupted.recover(self.term) {
            Ok((log, content)) => {
                history.check(&content, &corrupted);
                if same.0 || same.1 {
                    assert_eq!(
                        content,
                        self.durable,
                        "{:?}: corruption in one place was not detected",
                        log.judgement()
                    );
                }
                let outcome = go_on(corrupted, log, content, self.term);
                // A corrupt identifier of an old round may be found only when the ring comes around to its slot.
                let is_late = !same.1 && matches!(outcome, Err(RecoverError::Uncertain(_)));
                assert!(outcome.is_ok() || is_late, "{outcome:?}");
            }
            Err(RecoverError::Corrupt(_) | RecoverError::Uncertain(_)) => {
                assert_ne!(same, (true, true));
                heal(corrupted, self.term);
            }
            Err(error) => panic!("corruption was taken for something else: {error}"),
        }
    }

    /// Damages a copy of the disk with correct checksums: entries may be invented, but nothing may break.
    fn forge(&mut self, script: &mut Script<'_>) {
        if script.flag() {
            self.settle();
        }
        let mut forged = self.disk.clone();
        for _ in 0..1 + script.below(3) {
            damage::forge(script, &mut forged, self.log.stats().round);
        }
        if let Ok((log, content)) = forged.recover(u64::MAX) {
            let term = content.iter().map(|(term, _)| *term).fold(self.term, u64::max);
            // A forged round number far ahead leaves slots of the ring empty, or the numbers soon run out. Then a later
            // start is refused.
            let outcome = go_on(forged, log, content, term);
            let is_refused = matches!(outcome, Err(RecoverError::Uncertain(_) | RecoverError::Exhausted { .. }));
            assert!(outcome.is_ok() || is_refused, "{outcome:?}");
        }
    }
}

/// A log that lost entries is cut off after its intact part, if it can be healed, and has exactly that at the next
/// start.
fn heal(mut disk: Disk, term: u64) {
    let Ok((mut log, content)) = disk.recover_as(term, LogLoss::Corruption) else { return };
    log.check_invariants();
    disk.settle(&mut log);
    let (again, found) = disk.recover_as(term, LogLoss::Corruption).expect("healing does no further harm");
    assert!(!again.needs_fixup() || again.loss() != LogLoss::Nothing, "{:?}", again.judgement());
    assert_eq!(found, content);
}

/// A log that was accepted, however damaged the disk was, is repaired, takes more entries, and has them after the next
/// start.
fn go_on(mut disk: Disk, mut log: LogStore, mut content: Content, term: u64) -> Result<(), RecoverError> {
    log.check_invariants();
    disk.settle(&mut log);
    let (again, found) = disk.recover(u64::MAX)?;
    assert!(again.judgement() == LogVerdict::Clean && !again.needs_fixup(), "{:?}", again.judgement());
    assert_eq!(found, content);
    for bytes in [0usize, 700] {
        let index = content.len() as u64 + 1;
        content.push((term, vec![7; bytes]));
        log.append(&[Entry { index, term, data: vec![7; bytes].into(), ..Entry::default() }], 0);
        disk.settle(&mut log);
        log.check_invariants();
        assert_eq!(disk.recover(u64::MAX)?.1, content);
    }
    Ok(())
}

/// Scripts that cover everything that can happen to a log.
pub fn seeds() -> Vec<Vec<u8>> {
    // Two segments ready; appends with small and large payloads, each flushed.
    let begin: &[u8] = &[0, 1, 4, 4, 0, 24, 1, 5, 0, 100, 1, 9, 0, 200, 2, 6, 3];
    let rounds: &[u8] = &[0, 0, 1, 50, 1, 6, 3, 0, 1, 1, 60, 0, 6, 3, 4, 0, 8, 1, 229, 200, 0, 90, 1, 6, 3];
    let replaced: &[u8] = &[4, 0, 3, 0, 1, 30, 0, 6, 3, 0, 7, 1, 0, 229, 250, 1, 6, 3, 4];
    let cut: &[u8] = &[0, 25, 1, 229, 9, 0, 230, 8, 1, 80, 1, 9, 0, 1, 0, 1, 1, 0, 1, 1, 0, 0, 1, 0, 1];
    let ring: &[u8] = &[12, 130];
    // A round's identifier with the largest numbers; entries with the largest term, and with round 2^62.
    let huge: &[u8] = &[15, 1, 0, 5, 1, 0, 254, 0, 0, 0, 254, 0, 3, 15, 1, 0, 0, 0, 2, 1, 1, 3, 254, 0];
    let power: &[u8] = &[15, 1, 0, 0, 0, 2, 1, 3, 3, 255, 0, 0, 0, 0x40];
    let scripts: [&[&[u8]]; 7] = [
        &[begin, rounds, &[11], replaced],
        &[begin, rounds, replaced, cut, &[11], rounds, cut, rounds],
        &[begin, rounds, replaced, ring, cut, rounds],
        &[begin, rounds, &[13], &[0, 0, 1, 3, 0, 9], &[13], &[2, 1, 0, 4, 2, 3, 1, 0, 5], &[13, 1, 7, 0, 1]],
        &[begin, rounds, replaced, &[13, 4, 2, 1, 3, 3, 0, 4, 4, 1, 5, 5, 0, 6, 0, 7, 1, 8, 1, 2]],
        &[begin, rounds, replaced, &[15, 1, 0, 0, 3, 2, 5], &[15, 1, 1, 1, 4, 9, 1], &[15, 1, 2, 2, 1, 3, 200]],
        &[begin, rounds, huge, power],
    ];
    let aged = scripts.map(|parts| parts.concat());
    let mut fresh = aged[3].clone();
    fresh[1] = FRESH;
    aged.into_iter().chain([fresh]).collect()
}
