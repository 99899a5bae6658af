//! Receives a snapshot from another node, because this node lacks entries that the leader's log no longer has.
//!
//! ```text
//! offer -> the root, part by part -> its pages of rows -> a state
//!       -> a snapshot of that state, for which the descriptions come that this node lacks -> raft begins anew
//! ```
//! Only a few parts are requested ahead, so nothing piles up. After a broken connection they are requested again. The
//! source stays the same even if the leader changes. The bytes are checked as they arrive.
//!
//! On a slow network, each part takes seconds, and a repeated request would queue it once more. So a part is late only
//! after twice the time that the last ones took.

use std::collections::VecDeque;
use std::fmt::Display;
use std::time::Duration;

use proto::ids::{CoreAddress, LogIndex};
use proto::pages::PageRef;
use proto::peer::PeerMessage;
use proto::time::{Timestamp, micros};

use super::catalog::is_page;
use super::job::{JobWait, SnapshotJob};
use super::layout::SnapshotHeader;
use super::load::SnapshotLoader;
use super::writer::{SnapshotBase, SnapshotWriter, WrittenSnapshot};
use crate::group::log::SnapshotId;
use crate::group::state::State;
use crate::io::context::Context;
use crate::io::events::{DiskError, Now, Ticket};
use crate::io::limits::{PAGES_REQUESTED_MAX, SNAPSHOT_GAP_MAX, SNAPSHOT_REQUEST_TIMEOUT, SNAPSHOT_REQUESTS_MAX};
use crate::io::mutant::Mutant;

/// A snapshot that is being fetched from another node.
#[derive(Default)]
pub(super) struct SnapshotDownload {
    pub from: CoreAddress,
    pub id: SnapshotId,
    /// This node has the descriptions up to here.
    own_upto: LogIndex,
    first_part: u32,
    /// The offset of the root's next part.
    offset: u64,
    loader: Option<SnapshotLoader>,
    /// The local write of the snapshot, which begins once the rows have arrived.
    job: Option<(State, SnapshotJob)>,
    is_durable: bool,
    wanted: VecDeque<PageRef>,
    asked: VecDeque<(PageRef, Option<Vec<u8>>)>,
    asked_at: Timestamp,
    /// Timeouts since data last arrived.
    timeouts: u32,
    /// When the last part or page came, even a duplicate.
    last_data_at: Timestamp,
    /// A decaying maximum of the time between two arrivals.
    gap: Duration,
}

/// The transfer cannot continue.
#[derive(Debug)]
pub(super) struct DownloadFailed;

impl SnapshotDownload {
    /// Begins to request the snapshot. The page files of `own` must stay until it is installed.
    pub fn new(
        cx: &mut Context<'_>,
        from: CoreAddress,
        header: SnapshotHeader,
        own: &State,
        first_part: u32,
    ) -> SnapshotDownload {
        let id = header.id;
        tracing::info!(index = id.index.0, %from, "requesting a snapshot: the leader deleted the missing entries");
        let loader = Some(SnapshotLoader::after(header, own));
        let own_upto = own.applied();
        let last_data_at = cx.now.mono;
        let mut download =
            SnapshotDownload { from, id, own_upto, first_part, loader, last_data_at, ..SnapshotDownload::default() };
        download.ask(cx);
        download
    }

    /// Requests the root's next part. Past the end, this only makes the source keep the snapshot, and the log after it.
    fn ask(&mut self, cx: &mut Context<'_>) {
        let SnapshotId { index, term } = self.id;
        self.asked_at = cx.now.mono;
        cx.send(self.from, PeerMessage::SnapshotFetch { index, term, offset: self.offset });
    }

    fn lacks_root(&self) -> bool {
        self.loader.as_ref().is_some_and(|loader| !loader.is_complete())
    }

    fn unanswered(&self) -> impl Iterator<Item = PageRef> {
        self.asked.iter().filter(|(_, bytes)| bytes.is_none()).map(|(page, _)| *page)
    }

    /// Repeats late requests with exponential backoff, and gives up after too many timeouts.
    pub fn on_tick(&mut self, cx: &mut Context<'_>) -> Result<(), DownloadFailed> {
        if cx.now.mono < self.asked_at + SNAPSHOT_REQUEST_TIMEOUT {
            return Ok(());
        }
        self.asked_at = cx.now.mono;
        let is_waiting = self.lacks_root() || self.unanswered().next().is_some();
        let is_due = cx.now.mono >= self.last_data_at + 2 * self.gap || Mutant::LowBandwidthLooksLossy.is_planted();
        let is_late = is_waiting && is_due;
        self.timeouts += u32::from(is_late);
        if self.timeouts >= SNAPSHOT_REQUESTS_MAX {
            return Err(failed("it does not arrive"));
        }
        let repeats = is_late && self.timeouts.is_power_of_two();
        if repeats || !self.lacks_root() {
            self.ask(cx);
        }
        if repeats && self.timeouts > 1 {
            for page in self.unanswered() {
                cx.send(self.from, PeerMessage::PageFetch { page });
            }
        }
        Ok(())
    }

    /// Notes that data has arrived, if `from` is the source.
    fn note_progress(&mut self, from: CoreAddress, now: Now) {
        if from == self.from {
            let gap = now.mono - std::mem::replace(&mut self.last_data_at, now.mono);
            let faded = self.gap - Duration::from_micros(micros(self.gap) / 8);
            self.gap = gap.min(SNAPSHOT_GAP_MAX).max(faded);
            self.timeouts = 0;
        }
    }

    /// The source no longer has the snapshot.
    pub fn on_gone(&self, from: CoreAddress, id: SnapshotId) -> Result<(), DownloadFailed> {
        if (from, id) == (self.from, self.id) && self.lacks_root() { Err(DownloadFailed) } else { Ok(()) }
    }

    /// A part of the root arrived.
    pub fn on_part(
        &mut self,
        cx: &mut Context<'_>,
        from: CoreAddress,
        id: SnapshotId,
        offset: u64,
        data: &[u8],
    ) -> Result<(), DownloadFailed> {
        if !data.is_empty() {
            self.note_progress(from, cx.now);
        }
        let is_asked = (from, id, offset) == (self.from, self.id, self.offset) && self.lacks_root();
        if !is_asked {
            return Ok(());
        }
        let Some(loader) = &mut self.loader else { return Ok(()) };
        if data.is_empty() {
            return Err(failed("it ends too early"));
        }
        loader.feed(data).map_err(failed)?;
        self.offset += data.len() as u64;
        if loader.is_complete() {
            self.wanted = loader.pages().clone();
            return self.advance(cx);
        }
        self.ask(cx);
        Ok(())
    }

    pub fn on_page(
        &mut self,
        cx: &mut Context<'_>,
        from: CoreAddress,
        page: PageRef,
        data: Vec<u8>,
    ) -> Result<(), DownloadFailed> {
        self.note_progress(from, cx.now);
        let asked = self.asked.iter_mut().find(|(asked, bytes)| from == self.from && *asked == page && bytes.is_none());
        let Some((_, bytes)) = asked else { return Ok(()) };
        if !is_page(&page, &data) {
            return Err(failed("its source cannot read a page"));
        }
        *bytes = Some(data);
        self.advance(cx)
    }

    /// A write or a finish is done. It may belong to a transfer that was given up.
    pub fn on_done(
        &mut self,
        cx: &mut Context<'_>,
        ticket: Ticket,
        result: Result<(), DiskError>,
    ) -> Result<(), DownloadFailed> {
        if !self.job.as_mut().is_some_and(|(_, job)| job.take_done(ticket)) {
            return Ok(());
        }
        if result.is_err() {
            tracing::error!("no space for a snapshot: free space on the filesystem of the data directory");
            return Err(DownloadFailed);
        }
        self.advance(cx)
    }

    /// Uses the pages that have come, in order, and asks for the next ones.
    fn advance(&mut self, cx: &mut Context<'_>) -> Result<(), DownloadFailed> {
        let mut take = || self.asked.pop_front_if(|(_, bytes)| bytes.is_some())?.1;
        while let Some(loader) = &mut self.loader
            && let Some(bytes) = take()
        {
            loader.feed_page(&bytes).map_err(failed)?;
        }
        if let Some(loader) = self.loader.take_if(|loader| loader.pages().is_empty()) {
            let mut state = loader.finish().map_err(failed)?;
            self.wanted = state.descriptions().stored_after(self.own_upto).map(|(_, page)| page).collect();
            let base = SnapshotBase {
                foreign_after: Some(self.own_upto),
                first_part: self.first_part,
                ..SnapshotBase::default()
            };
            let writer = SnapshotWriter::new(&mut state, self.id, base);
            self.job = Some((state, SnapshotJob { writer, in_flight: None }));
        }
        while let Some((state, job)) = &mut self.job {
            let wait = job.advance(cx, state);
            self.is_durable = matches!(wait, JobWait::Nothing);
            let JobWait::Page(..) = wait else { break };
            let Some(bytes) = take() else { break };
            if !job.writer.supply(Some(&bytes)) {
                return Err(failed("a page has no descriptions"));
            }
        }
        while self.asked.len() < PAGES_REQUESTED_MAX
            && let Some(page) = self.wanted.pop_front()
        {
            self.asked.push_back((page, None));
            cx.send(self.from, PeerMessage::PageFetch { page });
        }
        Ok(())
    }

    /// Whether the snapshot is durable.
    pub fn is_durable(&self) -> bool {
        self.is_durable
    }

    pub fn remove_files(&self, cx: &mut Context<'_>) {
        if let Some((_, job)) = &self.job {
            job.remove_files(cx);
        }
    }

    /// The downloaded state and its files. The snapshot must be durable.
    pub fn into_state(self) -> (State, WrittenSnapshot) {
        assert!(self.is_durable);
        let (mut state, job) = self.job.expect("a durable snapshot was written by a job");
        let written = job.writer.finish(&mut state);
        (state, written)
    }
}

fn failed(why: impl Display) -> DownloadFailed {
    tracing::warn!(%why, "a requested snapshot cannot be used");
    DownloadFailed
}
