//! The running log, as raft's `Storage`: its entries, which of them are in memory, and which wait to be flushed.
//!
//! ```text
//!            1 ........ tail.first ........ applied ..... pending ........ last
//! segments   [========================================)
//! memory                [====================================================]
//!                                                        [-- next flush ----]
//! ```
//! `Storage` must answer at once for every appended entry. So entries stay in memory until they are applied and durable
//! and the cache is full. Older entries are only needed for lagging followers, which can wait until they are read. Only
//! one flush runs at a time; everything appended meanwhile waits for the next one (group commit). Flushes are
//! numbered, and each is called a *round*.
//!
//! As in etcd, `truncated` is the last entry that `compact` removed from the front. The method `truncate` is unrelated:
//! it removes a conflicting suffix.
//!
//! Invariants: truncated <= applied <= last; durable <= last; the tail is without gap and ends at last; every entry
//! above min(applied, durable) is in it; every entry below `pending` is in a segment.

use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};

use proto::ids::{LogIndex, NodeId, Term};
use raft::eraftpb::{ConfState, Entry, EntryType, HardState, Snapshot};
use raft::util::limit_size;
use raft::{Error, GetEntriesContext, RaftState, Result as RaftResult, Storage, StorageError};

use crate::group::log::entry_index::TermIndex;
use crate::group::log::fetch::{FetchError, FetchId, Fetches, LogFetch};
use crate::group::log::layout::{SEGMENT_BYTES_MIN, SEGMENT_HEADER_BYTES, SegmentReader};
use crate::group::log::recover::{ExaminedLog, RecoverInput, examine};
use crate::group::log::scan::SnapshotId;
use crate::group::log::scrub::{Corruption, LogRead, LogScrub};
use crate::group::log::segments::{LogFlush, LogStats, Segments};
use crate::group::log::tail::{CACHE_ENTRIES_MAX, Tail};
use crate::group::log::verdict::{LogFinding, LogVerdict, RecoverError};
use crate::group::log::vote::LogLoss;
use crate::io::events::{DiskError, SegmentId};
use crate::io::limits::POSITION_MAX;
use crate::io::mutant::Mutant;

/// Counts the calls of `append` that appended something. The first is 1; 0 is "none".
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct AppendSeq(pub u64);

/// What a finished flush made durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Flushed {
    /// Everything up to this append is durable (or was replaced by something durable).
    pub upto: AppendSeq,
    /// The last durable entry.
    pub index: LogIndex,
    /// Its term.
    pub term: Term,
}

/// The flush under way.
#[derive(Debug)]
enum PendingFlush {
    Fixup,
    // `last` falls if entries are replaced while they are being flushed.
    Round { last: u64, upto: AppendSeq },
}

/// The log of one node. Owned by raft as its `Storage`.
pub struct LogStore {
    judgement: LogVerdict,
    initial: (HardState, ConfState),
    terms: TermIndex,
    tail: Tail,
    segments: Segments,
    fetches: Fetches,
    scrub: LogScrub,
    commit: u64,
    applied: u64,
    durable: u64,
    append_seq: AppendSeq,
    /// Appends with entries that no flush has taken yet, each with its last index.
    unflushed_appends: VecDeque<(AppendSeq, u64)>,
    /// Everything appended up to this is durable. durable_seq <= append_seq
    durable_seq: AppendSeq,
    /// Recovery's repairs, to be flushed before anything else.
    fixup: Option<LogFlush>,
    pending_flush: Option<PendingFlush>,
    /// Nodes that lack entries which were deleted here. raft only has a shared reference to the log while it asks.
    snapshot_wanted_by: RefCell<BTreeSet<u64>>,
}

impl LogStore {
    /// Reads what is on disk, judges it, and hands every entry after the last snapshot and up to the commit hint to
    /// `on_committed`, in order.
    ///
    /// On return raft can start with `applied` = `commit`. The caller must have synced the files: raft treats
    /// everything that it finds as durable. If `needs_fixup`, the first `take_flush` must be durable before anything
    /// else happens: no message in or out, no tick.
    pub fn recover(
        input: RecoverInput<'_>,
        mut on_committed: impl FnMut(LogIndex, Term, &[u8]),
    ) -> Result<LogStore, RecoverError> {
        let config = input.config;
        assert!(config.segment_bytes >= SEGMENT_BYTES_MIN, "segments of {} bytes", config.segment_bytes);
        assert!(config.segment_bytes.is_multiple_of(SEGMENT_HEADER_BYTES), "whole sectors");
        let mut examined = examine(&input)?;
        let writes = std::mem::take(&mut examined.fixup);
        let fixup = LogFlush { round: examined.round, drop_from: examined.drop_from, writes };
        let segments = Segments::from_examined(&examined, config);
        let mut log = LogStore::new(examined.judgement, segments, examined.last.0, examined.commit, fixup);
        log.terms = std::mem::take(&mut examined.terms);
        log.scrub.note_replaced(examined.replaced_upto);
        log.replay(&examined, &mut on_committed);
        log.check_invariants();
        Ok(log)
    }

    fn new(judgement: LogVerdict, segments: Segments, last: LogIndex, commit: LogIndex, fixup: LogFlush) -> LogStore {
        LogStore {
            judgement,
            initial: (HardState::default(), ConfState::default()),
            terms: TermIndex::default(),
            tail: Tail::after(last.0),
            segments,
            fetches: Fetches::default(),
            scrub: LogScrub::default(),
            commit: commit.0,
            applied: commit.0,
            durable: last.0,
            append_seq: AppendSeq(0),
            unflushed_appends: VecDeque::new(),
            durable_seq: AppendSeq(0),
            fixup: if fixup.writes.is_empty() && fixup.drop_from.is_none() { None } else { Some(fixup) },
            pending_flush: None,
            snapshot_wanted_by: RefCell::default(),
        }
    }

    /// Gives the committed entries to the state machine and fills the tail.
    fn replay(&mut self, examined: &ExaminedLog<'_>, on_committed: &mut impl FnMut(LogIndex, Term, &[u8])) {
        let first = examined.truncated.index.max(examined.snapshot).0 + 1;
        self.tail = Tail::after(first - 1);
        while self.tail.last() < examined.last.0.0 {
            let next = self.tail.last() + 1;
            let span = self.segments.span(next, u32::MAX).expect("every entry was given a position");
            let is_its = |reader: &&SegmentReader<'_>| reader.header().segment == span.segment;
            let reader = examined.readers.iter().find(is_its).expect("the entry was read from it");
            let mut offset = span.offset;
            for index in span.first..=span.last {
                let found = reader.entry(offset).expect("the entry was read a moment ago");
                assert_eq!(found.header.index.0, index, "entry at {offset} of segment {}", span.segment.0);
                offset = found.next;
                if index < next {
                    continue;
                }
                let term = found.header.term;
                if index <= self.commit {
                    on_committed(LogIndex(index), term, found.payload);
                }
                if index + CACHE_ENTRIES_MAX < self.commit {
                    self.tail = Tail::after(index); // Caching it is useless: later entries would evict it.
                    continue;
                }
                let data = found.payload.to_vec().into();
                self.tail.push(Entry { term: term.0, index, data, ..Entry::default() });
                self.shrink();
            }
        }
    }

    /// The state in which the log was found.
    pub fn judgement(&self) -> LogVerdict {
        self.judgement
    }

    /// What the log had lost when it was found. A `Mutant` is a deliberate bug that only tests turn on.
    pub fn loss(&self) -> LogLoss {
        match self.judgement {
            LogVerdict::Clean | LogVerdict::Torn(_) => LogLoss::Nothing,
            LogVerdict::Uncertain(_) if Mutant::TruncateUncertain.is_planted() => LogLoss::Nothing,
            LogVerdict::Corrupt(_) if Mutant::TruncateCorruption.is_planted() => LogLoss::Nothing,
            LogVerdict::Uncertain(_) => LogLoss::Uncertain,
            LogVerdict::Corrupt(_) => LogLoss::Corruption,
        }
    }

    /// Where entries are missing, and the evidence.
    pub fn finding(&self) -> Option<LogFinding> {
        match self.judgement {
            LogVerdict::Uncertain(finding) | LogVerdict::Corrupt(finding) => Some(finding),
            LogVerdict::Clean | LogVerdict::Torn(_) => None,
        }
    }

    /// Whether recovery or `install` has left writes to do. Until `take_flush` has returned them and they are durable,
    /// no message and no tick may be handled.
    pub fn needs_fixup(&self) -> bool {
        self.fixup.is_some() || matches!(self.pending_flush, Some(PendingFlush::Fixup))
    }

    /// Term, vote and voters, for `Storage::initial_state`. Set before raft starts.
    pub fn set_initial_state(&mut self, term: Term, voted: NodeId, conf_state: ConfState) {
        self.initial = (HardState { term: term.0, vote: voted.0, ..HardState::default() }, conf_state);
    }

    /// Largest payload of one entry. Longer records must be refused before they get here.
    pub fn payload_bytes_max(&self) -> u32 {
        self.segments.payload_bytes_max()
    }

    /// Appends entries from raft, replacing everything at and above the index of the first.
    ///
    /// On return they are in memory, so that `Storage` answers for them, and wait for the next flush; nothing is
    /// durable. `commit` is what raft knows to be committed, kept as a hint.
    pub fn append(&mut self, entries: &[Entry], commit: u64) -> AppendSeq {
        self.commit = self.commit.max(commit);
        let Some(first) = entries.first() else { return self.append_seq };
        let last = self.tail.last();
        assert!(self.applied < first.index && first.index <= last + 1, "{} after {last}", first.index);
        if first.index <= last {
            self.truncate(first.index);
        }
        for entry in entries {
            assert!(entry.term <= POSITION_MAX, "term {}", entry.term);
            assert!(entry.entry_type == EntryType::EntryNormal && entry.context.is_empty(), "only records are logged");
            assert!(entry.data.len() <= self.payload_bytes_max() as usize, "payload of {} bytes", entry.data.len());
            self.terms.push(entry.index, entry.term);
            self.tail.push(entry.clone());
        }
        self.append_seq.0 += 1;
        // Replaced entries become durable together with their replacements.
        let last = self.tail.last();
        for (_, upto) in self.unflushed_appends.iter_mut().filter(|(_, upto)| *upto >= first.index) {
            *upto = last;
        }
        self.unflushed_appends.push_back((self.append_seq, last));
        self.append_seq
    }

    /// Removes entries from `index` on from memory. On disk, the entries appended next replace them.
    fn truncate(&mut self, index: u64) {
        assert!(index > self.applied, "truncation at {index}, applied {}", self.applied);
        self.scrub.note_replaced(self.tail.last());
        self.tail.cut(index);
        self.segments.cut(index);
        self.durable = self.durable.min(index - 1);
        if let Some(PendingFlush::Round { last, .. }) = &mut self.pending_flush {
            *last = (*last).min(index - 1);
        }
    }

    /// Notes what raft knows to be committed, for the hint in entries written from now on.
    pub fn set_commit(&mut self, commit: u64) {
        assert!(commit <= self.tail.last(), "commit {commit} last {}", self.tail.last());
        self.commit = self.commit.max(commit);
    }

    /// Entries up to `index` are applied (what raft was told by `advance_apply_to`): they may leave memory.
    pub fn set_applied(&mut self, index: u64) {
        assert!(self.applied <= index && index <= self.tail.last(), "applied {} then {index}", self.applied);
        self.applied = index;
        self.shrink();
    }

    /// Entries leave memory once they are applied and durable, if there are too many.
    fn shrink(&mut self) {
        self.tail.shrink(self.applied.min(self.durable) + 1);
    }

    /// The commit hint: what raft may start with.
    pub fn commit(&self) -> LogIndex {
        LogIndex(self.commit.min(self.tail.last()))
    }

    /// The last entry that is durable here.
    pub fn durable(&self) -> LogIndex {
        LogIndex(self.durable)
    }

    /// Takes all waiting entries as one flush. `None` while a flush is under way, if nothing waits, or if there is no
    /// space until the next segment is prepared.
    pub fn take_flush(&mut self) -> Option<LogFlush> {
        if self.pending_flush.is_some() {
            return None;
        }
        if let Some(fixup) = self.fixup.take() {
            self.pending_flush = Some(PendingFlush::Fixup);
            return Some(fixup);
        }
        let waiting = self.tail.range(self.segments.pending(), self.tail.last() + 1);
        let flush = self.segments.write(waiting, self.commit)?;
        let last = self.segments.pending() - 1;
        let mut upto = self.durable_seq;
        while let Some((append_seq, _)) = self.unflushed_appends.front().filter(|(_, index)| *index <= last) {
            upto = *append_seq;
            self.unflushed_appends.pop_front();
        }
        self.pending_flush = Some(PendingFlush::Round { last, upto });
        Some(flush)
    }

    /// The flush `round` is durable.
    pub fn on_flushed(&mut self, round: u64) -> Flushed {
        if let PendingFlush::Round { last, upto } = self.pending_flush.take().expect("a flush is under way") {
            assert_eq!(self.segments.on_durable(), round, "one flush at a time");
            self.durable = last;
            self.durable_seq = upto;
            self.shrink();
        }
        let term = self.term_of(self.durable).expect("the last durable entry has a term");
        Flushed { upto: self.durable_seq, index: LogIndex(self.durable), term: Term(term) }
    }

    /// Bytes of payload that wait for a flush.
    pub fn waiting_bytes(&self) -> u64 {
        let waiting = self.tail.range(self.segments.pending(), self.tail.last() + 1);
        waiting.map(|entry| entry.data.len() as u64).sum()
    }

    /// Bytes of entries that fit until another segment is needed.
    pub fn free_bytes(&self) -> u64 {
        self.segments.free_bytes()
    }

    /// Bytes that are reserved on a full disk, for elections and for records that free space.
    pub fn reserve_bytes(&self) -> u64 {
        self.segments.reserve_bytes()
    }

    /// The segment to prepare now, with its header. `None` if the next segment exists or was requested.
    pub fn take_prepare(&mut self) -> Option<(SegmentId, Box<[u8; 512]>)> {
        if self.needs_fixup() { None } else { self.segments.take_prepare() }
    }

    /// The segment was prepared, or could not be created.
    pub fn on_prepared(&mut self, segment: SegmentId, result: Result<(), DiskError>) {
        self.segments.on_prepared(segment, result);
    }

    /// Whether creating the next segment failed. Entries are written until the active segment is full; then they wait.
    pub fn is_full(&self) -> bool {
        self.segments.is_full()
    }

    /// There may be space again: `take_prepare` retries after a failure.
    pub fn retry_prepare(&mut self) {
        self.segments.retry_prepare();
    }

    /// The next read of old entries that raft asked for.
    pub fn take_fetch(&mut self) -> Option<LogFetch> {
        // Entries in memory may not be in the segments yet.
        self.fetches.take(&self.segments, self.tail.first())
    }

    /// A fetch was read. Every returned context goes to `on_entries_fetched`: raft then asks again and gets the
    /// entries.
    pub fn on_fetched(
        &mut self,
        id: FetchId,
        bytes: Result<&[u8], DiskError>,
    ) -> Result<Vec<GetEntriesContext>, FetchError> {
        let fetched = self.fetches.finish(id, bytes, &self.segments);
        match &fetched {
            // raft asks again.
            Ok(_) | Err(FetchError::Device { error: DiskError::Refused, .. }) => {}
            &Err(FetchError::Device { at, length, .. }) => {
                self.scrub.note_error(LogRead { segment: at.segment, offset: at.offset, length });
            }
            Err(error) => self.scrub.note_corruption(&self.segments, error.at(), error),
        }
        fetched
    }

    /// Begins to scrub the log, from the first entry to the last durable one.
    pub fn begin_scrub(&mut self) {
        self.scrub.begin(&self.segments);
    }

    /// Lets the scrub read about `bytes` more bytes, until the next call.
    pub fn limit_scrub(&mut self, bytes: u32) {
        self.scrub.budget = bytes;
    }

    /// Advances the timer that retries a failed read.
    pub fn tick_scrub(&mut self) {
        self.scrub.on_tick();
    }

    /// Whether a read has failed, and that part was neither read nor declared corrupt since.
    pub fn is_unreadable(&self) -> bool {
        self.scrub.is_unreadable()
    }

    /// Whether a scrub is under way.
    pub fn is_scrubbing(&self) -> bool {
        self.scrub.is_running()
    }

    /// The next part to scrub. `None` while another part is being read, and at the end.
    pub fn take_scrub(&mut self) -> Option<LogRead> {
        if self.needs_fixup() { None } else { self.scrub.take(&self.segments) }
    }

    /// A part was read for the scrub.
    pub fn on_scrubbed(&mut self, bytes: Result<&[u8], DiskError>) {
        self.scrub.on_read(&self.segments, bytes);
    }

    /// Where the log is corrupt on disk. `None` once that part is deleted.
    pub fn corruption(&self) -> Option<Corruption> {
        self.scrub.corruption()
    }

    /// Deletes entries up to `index`, which must be applied, durable, and covered by a kept snapshot. Returns the first
    /// segment that is still needed, if earlier ones can be deleted.
    pub fn compact(&mut self, index: LogIndex) -> Option<SegmentId> {
        let upto = self.applied.min(self.durable);
        assert!(index.0 <= upto, "{index} applied {} durable {}", self.applied, self.durable);
        if index <= self.segments.truncated().index {
            return None;
        }
        let term = Term(self.term_of(index.0).expect("an applied entry that is there has a term"));
        self.terms.drop_upto(index.0);
        self.fetches.drop_upto(index.0);
        self.scrub.drop_upto(index);
        self.segments.drop_upto(SnapshotId { index, term })
    }

    /// The log that replaces this one after a snapshot of another node. It has no entries yet. Its first flush
    /// (`needs_fixup`) invalidates the old log on disk. Call it only while `is_idle`.
    pub fn install(&self, snapshot: SnapshotId) -> LogStore {
        assert!(self.is_idle() && !self.needs_fixup(), "{:?}", self.pending_flush);
        assert!(snapshot.index > self.commit(), "{snapshot:?} commit {}", self.commit());
        let (segments, fixup) = self.segments.begin_after(snapshot);
        LogStore::new(self.judgement, segments, snapshot.index, snapshot.index, fixup)
    }

    /// About how many bytes of the segments lie after the entry at `index`.
    pub fn bytes_after(&self, index: LogIndex) -> u64 {
        self.segments.bytes_after(index)
    }

    /// Notes that a node needs a snapshot, because it lacks deleted entries.
    pub fn want_snapshot(&mut self, node: NodeId) {
        self.snapshot_wanted_by.get_mut().insert(node.0);
    }

    /// Takes the nodes that need a snapshot.
    pub fn take_snapshot_requests(&mut self) -> BTreeSet<u64> {
        std::mem::take(self.snapshot_wanted_by.get_mut())
    }

    /// Whether nothing of the log is being written or prepared.
    pub fn is_idle(&self) -> bool {
        self.pending_flush.is_none() && !self.segments.is_preparing()
    }

    /// Figures for the status.
    pub fn stats(&self) -> LogStats {
        let cache_bytes = self.tail.bytes() as u64 + self.fetches.kept_bytes();
        LogStats { last: LogIndex(self.tail.last()), durable: self.durable(), cache_bytes, ..self.segments.stats() }
    }

    /// An entry, if it is in memory.
    pub(crate) fn in_memory(&self, index: u64) -> Option<&Entry> {
        self.tail.get(index)
    }

    /// The term of an entry in the log, or of the position before the first one.
    fn term_of(&self, index: u64) -> Option<u64> {
        let truncated = self.segments.truncated();
        if index == truncated.index.0 {
            return Some(truncated.term.0);
        }
        if index < truncated.index.0 || index > self.tail.last() {
            return None;
        }
        self.terms.get(index)
    }

    /// Checks what must always hold; scans the tail.
    pub fn check_invariants(&self) {
        let truncated = self.segments.truncated().index.0;
        let first = self.tail.first();
        let last = self.tail.last();
        let pending = self.segments.pending();
        assert!(truncated <= self.applied && self.applied <= last, "{truncated} {} {last}", self.applied);
        assert!(self.durable <= last && pending <= last + 1, "{} {pending} {last}", self.durable);
        assert!(first <= self.applied.min(self.durable) + 1 && first <= pending, "tail begins at {first}");
        self.tail.check_invariants();
        let has_term = |entry: &Entry| self.terms.get(entry.index) == Some(entry.term);
        assert!(self.tail.range(first, last + 1).all(has_term));
    }
}

/// raft panics if a committed entry above the applied index is not available at once. So these are always in memory.
impl Storage for LogStore {
    fn initial_state(&self) -> RaftResult<RaftState> {
        let (hard_state, conf_state) = self.initial.clone();
        Ok(RaftState::new(HardState { commit: self.commit().0, ..hard_state }, conf_state))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> RaftResult<Vec<Entry>> {
        let first = self.tail.first();
        let last = self.tail.last();
        assert!(low <= high && high <= last + 1, "entries {low}..{high}, last {last}");
        let max_size = max_size.into();
        if low <= self.segments.truncated().index.0 {
            return Err(Error::Store(StorageError::Compacted));
        }
        if low >= first {
            return Ok(clone_limited(self.tail.range(low, high), max_size));
        }
        if let Some(kept) = self.fetches.kept(low, high.min(first)) {
            return Ok(clone_limited(kept.iter(), max_size));
        }
        if !context.can_async() {
            return Err(Error::Store(StorageError::Unavailable));
        }
        // Corrupt entries are not read. raft asks again until a later snapshot, which is being made, replaces them.
        if self.corruption().is_none_or(|corruption| low > corruption.upto.0) {
            self.fetches.request(low, context);
        }
        Err(Error::Store(StorageError::LogTemporarilyUnavailable))
    }

    fn term(&self, index: u64) -> RaftResult<u64> {
        if index < self.segments.truncated().index.0 {
            return Err(Error::Store(StorageError::Compacted));
        }
        self.term_of(index).ok_or(Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> RaftResult<u64> {
        Ok(self.segments.truncated().index.0 + 1)
    }

    fn last_index(&self) -> RaftResult<u64> {
        Ok(self.tail.last())
    }

    fn snapshot(&self, _request_index: u64, to: u64) -> RaftResult<Snapshot> {
        // raft waits, while our own messages offer the snapshot to the node that lacks entries (`group::snapshot`).
        self.snapshot_wanted_by.borrow_mut().insert(to);
        Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable))
    }
}

/// Clones entries up to `max_size` bytes as raft counts them, at least one.
fn clone_limited<'a>(entries: impl Iterator<Item = &'a Entry>, max_size: Option<u64>) -> Vec<Entry> {
    /// The most that raft's measure adds to a payload: a tag and a number each for term, index and length.
    const PROTOBUF_BYTES_MAX: u64 = 3 * 11;
    let bound = max_size.unwrap_or(u64::MAX);
    // The payload alone is less than raft's measure, so this takes at least enough; then raft's own measure decides.
    let mut payload = 0u64;
    let mut taken: Vec<Entry> = Vec::with_capacity(entries.size_hint().0.min(1024));
    for entry in entries {
        if !taken.is_empty() && payload > bound {
            break;
        }
        payload += entry.data.len() as u64;
        taken.push(entry.clone());
    }
    // Measuring an entry costs more than cloning it.
    if payload + taken.len() as u64 * PROTOBUF_BYTES_MAX > bound {
        limit_size(&mut taken, max_size);
    }
    taken
}
