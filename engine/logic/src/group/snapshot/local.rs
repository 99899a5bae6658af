//! Snapshots of this node: when one is made, how it is written without stopping commits, which are kept, and how they
//! reach nodes that lag.
//!
//! ```text
//! due -> `writer` -> kept -> older snapshots, their page files and the log up to them removed
//! ```
//! Log entries after the oldest snapshot are kept, so losing the newest snapshot loses nothing.

use std::collections::{BTreeMap, BTreeSet};

use proto::discards::DiscardReason;
use proto::ids::{ClusterId, CoreAddress, LogIndex};
use proto::limits::SNAPSHOT_PART_BYTES_MAX;
use proto::pages::PageRef;
use proto::peer::{LeaderRequest, PeerMessage};
use proto::time::Timestamp;

use super::job::{JobWait, SnapshotJob};
use super::page_files::{PageFiles, PageReadPurpose};
use super::writer::{SnapshotWriter, WrittenSnapshot};
use crate::group::consensus::RaftManager;
use crate::group::log::{LogStore, SnapshotId};
use crate::group::state::ApplyRule;
use crate::group::state::State;
use crate::io::context::Context;
use crate::io::events::{DiskError, Effect, PageFile, SnapshotFile, Ticket};
use crate::io::limits::{
    DESCRIPTIONS_UNSTORED_BYTES, REQUEST_HOPS, ROW_BYTES, SNAPSHOT_CLEANUP_INTERVAL, SNAPSHOT_PIN_TTL,
    SNAPSHOT_READS_MAX, SNAPSHOT_RETRY, SNAPSHOT_TICK_BYTES, SNAPSHOTS_KEPT,
};
use crate::io::read_retry::ReadRetry;

/// The step in which the ballast, the disk space reserved for the next snapshot, changes.
const BALLAST_STEP_BYTES: u64 = 16 << 20;

/// A snapshot that is durable here.
#[derive(Debug)]
pub(crate) struct KeptSnapshot {
    pub id: SnapshotId,
    /// The size of its root.
    pub bytes: u64,
    pub files: BTreeSet<PageFile>,
    /// When another node last asked for a part of it.
    pub last_read_at: Option<Timestamp>,
}

/// A part that is read for another node.
struct PeerRead {
    to: CoreAddress,
    id: SnapshotId,
    offset: u64,
}

/// A part of a kept snapshot that the device failed to read. The snapshot stays until a newer one is durable.
struct FailedRead {
    id: SnapshotId,
    offset: u64,
    reread: ReadRetry,
    in_flight: Option<Ticket>,
}

/// Makes, keeps and serves this node's own snapshots.
#[derive(Default)]
pub(super) struct LocalSnapshots {
    /// Ascending.
    kept: Vec<KeptSnapshot>,
    /// Snapshots that are damaged, but still on disk.
    bad: Vec<LogIndex>,
    /// A kept snapshot was found damaged, and no new one was made since.
    is_one_missing: bool,
    job: Option<SnapshotJob>,
    failed: Option<FailedRead>,
    /// Bytes that may still be written in this tick.
    budget: u64,
    /// The least growth of the log after the newest snapshot before another is made.
    log_bytes_min: u64,
    /// After a failure, no snapshot begins before this time.
    retry_after: Timestamp,
    reads: BTreeMap<Ticket, PeerRead>,
    pub files: PageFiles,
    /// The most rows that the state has had since the last snapshot began.
    rows: u64,
    /// The peak size of the descriptions that were only in memory.
    unstored_bytes: u64,
    /// The size of the ballast, as last requested.
    ballast_bytes: u64,
    /// No snapshot is made only for compaction before then.
    compact_after: Timestamp,
}

impl LocalSnapshots {
    /// `kept`: the usable snapshots found at start, ascending. `bad`: the damaged ones. `number`: the node's id, so
    /// that the nodes of a cluster do not all write at the same time.
    pub fn new(
        kept: Vec<KeptSnapshot>,
        bad: Vec<LogIndex>,
        files: PageFiles,
        segment_bytes: u32,
        number: u64,
    ) -> LocalSnapshots {
        // The log must grow by at least half a segment before a snapshot is due. That minimum differs between nodes, so
        // that they do not all write at once.
        let half = u64::from(segment_bytes) / 2;
        LocalSnapshots {
            kept,
            bad,
            files,
            log_bytes_min: half + half / 4 * (number % 4) / 4,
            ..LocalSnapshots::default()
        }
    }

    /// Upper bound for the bytes of the kept roots and the next one, if each is larger than the one before.
    pub fn bytes_bound(&self) -> u64 {
        let newest = self.newest().map_or(0, |kept| kept.bytes);
        (SNAPSHOTS_KEPT as u64 + 1) * (newest + newest / 4)
    }

    /// Upper bound for new page files before any is removed: each kept snapshot may rewrite all rows, in two copies.
    pub fn pages_bound(&self, state: &State) -> u64 {
        let rows = SNAPSHOTS_KEPT as u64 * state.rows() * ROW_BYTES;
        2 * (rows + self.unstored_bytes) + self.files.carried_bytes_max()
    }

    /// Bytes of the kept roots.
    pub fn root_bytes(&self) -> u64 {
        self.kept.iter().map(|kept| kept.bytes).sum()
    }

    /// Whether a snapshot is being made.
    pub fn is_writing(&self) -> bool {
        self.job.is_some()
    }

    /// The newest snapshot.
    pub fn newest(&self) -> Option<&KeptSnapshot> {
        self.kept.last()
    }

    /// Begins a snapshot if one is due, and continues the one that is being made.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, state: &mut State, manager: &mut RaftManager, may_compact: bool) {
        // Pages are written twice.
        self.budget = 2 * SNAPSHOT_TICK_BYTES;
        self.rows = self.rows.max(state.rows());
        self.unstored_bytes = self.unstored_bytes.max(state.descriptions().unstored_bytes());
        self.keep_ballast(cx, state);
        if self.job.is_none()
            && cx.now.mono >= self.retry_after
            && (self.is_due(state, manager.log()) || may_compact && self.request_compaction(cx, state))
        {
            self.begin(cx, state, manager);
        }
        self.advance(cx, state, manager.log_mut());
    }

    /// Reserves disk space for the pages of one whole snapshot.
    fn keep_ballast(&mut self, cx: &mut Context<'_>, state: &State) {
        // The ballast grows with the state: it has space for all rows, and for the descriptions that no snapshot has
        // yet. They count twice, since each page is written to two files.
        let bytes = (2 * (state.rows() * ROW_BYTES + self.unstored_bytes)).max(1).next_multiple_of(BALLAST_STEP_BYTES);
        if self.job.is_none() && (bytes > self.ballast_bytes || bytes < self.ballast_bytes / 2) {
            self.ballast_bytes = bytes;
            cx.out.push(Effect::Ballast { bytes });
        }
    }

    /// Whether a snapshot is due in order to compact the page files. A snapshot needs a new log index, so in an idle
    /// cluster this requests a probe record.
    fn request_compaction(&mut self, cx: &mut Context<'_>, state: &State) -> bool {
        let has_shrunk = state.rows() < self.rows / 2;
        if cx.now.mono < self.compact_after || !has_pages(state) || !self.files.needs_compaction(has_shrunk) {
            return false;
        }
        if self.newest().is_none_or(|kept| kept.id.index < state.applied()) {
            return true;
        }
        self.compact_after = cx.now.mono + SNAPSHOT_CLEANUP_INTERVAL / 5;
        let body = LeaderRequest::Probe { payload: Vec::new() };
        let request = cx.requests.next_id();
        cx.send(
            cx.me,
            PeerMessage::Request { origin: cx.me, request, hops: REQUEST_HOPS, is_repeat: false, body, by: None },
        );
        false
    }

    /// Whether a snapshot is due: normally once the log after the newest one is as large as the next one will be. On a
    /// full disk one is also made to free a segment for new entries.
    fn is_due(&self, state: &State, log: &LogStore) -> bool {
        let newest = self.newest().map_or(LogIndex(0), |kept| kept.id.index);
        if state.cluster().id() == ClusterId::UNKNOWN || state.applied() <= newest {
            return false;
        }
        let is_corrupt =
            log.corruption().is_some_and(|corruption| newest < corruption.upto && corruption.upto <= state.applied());
        let frees_a_segment = log.is_full() && log.stats().segments > 1;
        let next_bytes = state.snapshot_bytes();
        is_corrupt
            || self.is_one_missing
            || self.lastingly_unreadable().is_some()
            || has_pages(state) && state.descriptions().unstored_bytes() >= DESCRIPTIONS_UNSTORED_BYTES
            || frees_a_segment
            || log.bytes_after(newest) >= self.log_bytes_min.max(next_bytes)
    }

    /// Deletes corrupt log entries that the newest snapshot covers.
    pub fn cover_corruption(&self, cx: &mut Context<'_>, log: &mut LogStore) {
        let Some(index) = self.newest().map(|newest| newest.id.index) else { return };
        if log.corruption().is_some_and(|corruption| corruption.upto <= index) {
            tracing::info!(%index, "the corrupt part of the log was deleted: a snapshot covers it");
            if let Some(end) = log.compact(index) {
                cx.out.push(Effect::SegmentsRetire { end });
            }
        }
    }

    /// The first kept snapshot after that index.
    pub fn kept_after(&self, index: LogIndex) -> Option<SnapshotId> {
        self.kept.iter().map(|kept| kept.id).find(|id| id.index > index)
    }

    /// Whether that snapshot is kept.
    pub fn is_kept(&self, id: SnapshotId) -> bool {
        self.kept.iter().any(|kept| kept.id == id)
    }

    /// A kept snapshot is damaged: another one is made.
    pub fn drop_bad(&mut self, id: SnapshotId) {
        self.kept.retain(|kept| kept.id != id);
        self.bad.push(id.index);
        self.is_one_missing = true;
    }

    /// The device failed to read a part of a snapshot.
    pub fn note_error(&mut self, id: SnapshotId, offset: u64) {
        if self.is_kept(id) {
            self.failed.get_or_insert(FailedRead { id, offset, reread: ReadRetry::default(), in_flight: None });
        }
    }

    pub fn is_unreadable(&self) -> bool {
        self.failed.is_some()
    }

    /// The snapshot whose read keeps failing. The next one replaces it.
    pub fn lastingly_unreadable(&self) -> Option<SnapshotId> {
        self.failed.as_ref().filter(|failed| failed.reread.is_permanent()).map(|failed| failed.id)
    }

    /// Retries the failed read when that is due. Call it on every tick.
    pub fn reread(&mut self, cx: &mut Context<'_>) {
        self.failed.take_if(|failed| self.kept.iter().all(|kept| kept.id != failed.id));
        let Some(failed) = self.failed.as_mut().filter(|failed| failed.in_flight.is_none()) else { return };
        failed.reread.on_tick();
        if failed.reread.take_due() {
            let ticket = *failed.in_flight.insert(cx.tickets.next());
            let length = SNAPSHOT_PART_BYTES_MAX as u32;
            cx.out.push(Effect::SnapshotRead {
                ticket,
                file: SnapshotFile::Root(failed.id.index),
                offset: failed.offset,
                length,
            });
        }
    }

    fn begin(&mut self, cx: &mut Context<'_>, state: &mut State, manager: &RaftManager) {
        let Some(id) = manager.snapshot_id_at(state.applied()) else { return };
        self.sweep(cx);
        self.rows = state.rows();
        self.job =
            Some(SnapshotJob { writer: SnapshotWriter::new(state, id, self.files.base(id.index)), in_flight: None });
        tracing::debug!(index = id.index.0, "begins a snapshot");
    }

    /// Takes the next step, if none is under way and there is budget left.
    fn advance(&mut self, cx: &mut Context<'_>, state: &mut State, log: &mut LogStore) {
        if self.budget == 0 {
            return;
        }
        let Some(job) = &mut self.job else { return };
        match job.advance(cx, state) {
            JobWait::Disk(bytes) => self.budget = self.budget.saturating_sub(bytes),
            JobWait::Page(first, page) => {
                let ticket = *job.in_flight.insert(cx.tickets.next());
                self.budget = self.budget.saturating_sub(page.length.into());
                self.files.read(cx, PageReadPurpose::Carry(first, ticket), page);
            }
            JobWait::Nothing => {
                let written = self.job.take().expect("it was there above").writer.finish(state);
                let bytes = written.bytes + 2 * written.files.values().sum::<u64>();
                tracing::info!(index = written.id.index.0, bytes, "a snapshot was made");
                self.keep(cx, log, written);
            }
        }
    }

    /// A page that is carried over was read, or could not be.
    pub fn on_page(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut State,
        log: &mut LogStore,
        ticket: Ticket,
        bytes: Option<&[u8]>,
    ) {
        if let Some(job) = &mut self.job
            && job.take_done(ticket)
        {
            job.writer.supply(bytes);
            self.advance(cx, state, log);
        }
    }

    /// A write or the finish is done. Returns false if it was not for the snapshot that is being made.
    pub fn on_done(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut State,
        log: &mut LogStore,
        ticket: Ticket,
        result: Result<(), DiskError>,
    ) -> bool {
        if !self.job.as_mut().is_some_and(|job| job.take_done(ticket)) {
            return false;
        }
        match result {
            Ok(()) => self.advance(cx, state, log),
            Err(_) => self.abort(cx, state),
        }
        true
    }

    /// Stops the snapshot that is being made, if there is one.
    pub fn abort(&mut self, cx: &mut Context<'_>, state: &mut State) {
        let Some(job) = self.job.take() else { return };
        tracing::warn!("stopped making a snapshot; trying again later");
        state.thaw();
        self.retry_after = cx.now.mono + SNAPSHOT_RETRY;
        job.remove_files(cx);
    }

    /// Damaged snapshots that are still on disk, ascending.
    pub fn unusable(&self) -> Vec<LogIndex> {
        let mut indexes = self.bad.clone();
        indexes.sort_unstable();
        indexes
    }

    /// A new snapshot is durable here: removes older ones, and the log that only they needed.
    pub fn keep(
        &mut self,
        cx: &mut Context<'_>,
        log: &mut LogStore,
        WrittenSnapshot { id, bytes, files, catalog }: WrittenSnapshot,
    ) {
        if let Some(id) = self.lastingly_unreadable() {
            self.drop_bad(id);
        }
        self.kept.push(KeptSnapshot { id, bytes, files: catalog.files().collect(), last_read_at: None });
        self.files.add(files, catalog);
        self.compact_after = cx.now.mono + SNAPSHOT_CLEANUP_INTERVAL;
        self.is_one_missing = false;
        let is_read =
            |kept: &KeptSnapshot| kept.last_read_at.is_some_and(|read_at| cx.now.mono < read_at + SNAPSHOT_PIN_TTL);
        // Keep snapshots that a peer is downloading, unless the log is full: a transfer must not stop the log.
        let older = ..self.kept.len().saturating_sub(SNAPSHOTS_KEPT);
        for kept in self.kept.extract_if(older, |kept| !is_read(kept) || log.is_full()) {
            cx.out.push(Effect::SnapshotRemove { file: SnapshotFile::Root(kept.id.index) });
        }
        if self.kept.len() < SNAPSHOTS_KEPT {
            return;
        }
        for index in std::mem::take(&mut self.bad)
            .into_iter()
            .filter(|index| self.kept.iter().all(|kept| kept.id.index != *index))
        {
            cx.out.push(Effect::SnapshotRemove { file: SnapshotFile::Root(index) });
        }
        self.sweep(cx);
        if let Some(end) = log.compact(self.kept[0].id.index) {
            cx.out.push(Effect::SegmentsRetire { end });
        }
    }

    /// Removes the page files that nothing uses. While a damaged root is there, they may be what `helio salvage` needs.
    pub fn sweep(&mut self, cx: &mut Context<'_>) {
        if self.bad.is_empty() {
            self.files.sweep(cx, |file| self.kept.iter().any(|kept| kept.files.contains(file)));
        }
    }

    /// A node that lags asks for a page.
    pub fn on_page_fetch(&mut self, cx: &mut Context<'_>, to: CoreAddress, page: PageRef) {
        if !self.files.has(PageFile::from_page(&page)) {
            cx.send(to, PeerMessage::Page { page, data: Vec::new() });
        } else if self.files.reads() < SNAPSHOT_READS_MAX {
            self.files.read(cx, PageReadPurpose::Send(to), page);
        } else {
            cx.discard(DiscardReason::QueueFull);
        }
    }

    /// A node that lags asks for a part of a snapshot.
    pub fn on_fetch(&mut self, cx: &mut Context<'_>, to: CoreAddress, id: SnapshotId, offset: u64) {
        let Some(kept) = self.kept.iter_mut().find(|kept| kept.id == id) else {
            return cx.send(to, PeerMessage::SnapshotGone { index: id.index, term: id.term });
        };
        if self.reads.len() >= SNAPSHOT_READS_MAX {
            return cx.discard(DiscardReason::QueueFull);
        }
        kept.last_read_at = Some(cx.now.mono);
        let ticket = cx.tickets.next();
        self.reads.insert(ticket, PeerRead { to, id, offset });
        let length = SNAPSHOT_PART_BYTES_MAX as u32;
        cx.out.push(Effect::SnapshotRead { ticket, file: SnapshotFile::Root(id.index), offset, length });
    }

    /// A part was read.
    pub fn on_read(&mut self, cx: &mut Context<'_>, ticket: Ticket, result: Result<Vec<u8>, DiskError>) {
        if let Some(mut failed) = self.failed.take_if(|failed| failed.in_flight == Some(ticket)) {
            failed.reread.on_failure();
            if result.is_err() {
                self.failed = Some(FailedRead { in_flight: None, ..failed });
            }
            return;
        }
        // An unknown ticket is a retry whose snapshot was replaced meanwhile.
        let Some(PeerRead { to, id, offset }) = self.reads.remove(&ticket) else { return };
        let SnapshotId { index, term } = id;
        match result {
            Ok(data) => cx.send(to, PeerMessage::SnapshotPart { index, term, offset, data }),
            Err(error) => {
                if error != DiskError::Refused {
                    self.note_error(id, offset);
                }
                cx.send(to, PeerMessage::SnapshotGone { index, term });
            }
        }
    }
}

fn has_pages(state: &State) -> bool {
    ApplyRule::PagedSnapshots.applies_in(state.enabled())
}
