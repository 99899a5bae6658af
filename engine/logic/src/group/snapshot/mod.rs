//! Snapshots of the replicated state: their file format, those that this node makes and keeps, and one that it
//! receives.
//!
//! A member that lacks entries which its leader deleted is offered the newest snapshot, and starts its log after it.
//!
//! A snapshot is a *root* file and the *pages* that it refers to. A page holds either rows of one of the state's large
//! tables, or *descriptions* (the names and metadata of images). Pages are stored in page files, in two copies, and
//! later snapshots share those that have not changed. To *carry* a page is to copy it to a new page file, so that the
//! old file can be removed. Stored descriptions leave memory, and are read back on demand.
//!
//! | file | decides |
//! |---|---|
//! | `layout`, `load` | the file, and reading it |
//! | `local`, `download` | makes, keeps and sends snapshots; receives one |
//! | `writer`, `job`, `catalog` | which pages a snapshot writes, and in what order |
//! | `page_files`, `lost_pages` | reads and removes page files; pages that both copies have lost |
//! | `scrub` | reads log and snapshots again |
//! | `inspect` | what tools read of them |

mod catalog;
mod download;
mod inspect;
mod job;
pub mod layout;
mod load;
mod local;
mod lost_pages;
mod page_files;
mod scrub;
mod writer;

use proto::client::NodeStatus;
use proto::condition::NodeCondition;
use proto::discards::DiscardReason;
use proto::ids::{ClusterId, CoreAddress, LogIndex, NodeId};
use proto::peer::PeerMessage;

pub use self::catalog::Catalog;
use self::download::{DownloadFailed, SnapshotDownload};
pub use self::inspect::{check_copy, check_descriptions, describe};
pub use self::layout::{SnapshotFormatError, SnapshotHeader};
pub use self::load::{LoadError, LoadedSnapshot, SnapshotChecker, SnapshotLoader, files_of, load};
pub(super) use self::local::KeptSnapshot;
use self::local::LocalSnapshots;
use self::lost_pages::LostPages;
use self::page_files::{PageFiles, PageReadPurpose};
use self::scrub::GroupScrub;
pub use self::writer::{SnapshotBase, SnapshotWriter, WriteStep, WrittenSnapshot};
use crate::group::consensus::{RaftManager, group_address};
use crate::group::log::{LogStore, SnapshotId};
use crate::group::state::{PackedDescriptions, State, decode_descriptions};
use crate::io::bookmark::ScrubProgress;
use crate::io::context::Context;
use crate::io::events::{DiskError, Now, Ticket};
use crate::io::start::{PageSource, ShardConfig};

/// The growth of log and snapshots is reported to the cores in steps of this size.
const GROWTH_STEP_BYTES: u64 = 16 << 20;

/// A member's snapshots. None is made while one is received.
pub(super) struct SnapshotManager {
    cluster: ClusterId,
    local: LocalSnapshots,
    download: Option<SnapshotDownload>,
    scrub: GroupScrub,
    lost: LostPages,
}

impl SnapshotManager {
    /// `kept`: the usable snapshots found at start, ascending. `bad`: the damaged ones.
    pub fn new(
        config: &ShardConfig,
        cluster: ClusterId,
        kept: Vec<KeptSnapshot>,
        bad: Vec<LogIndex>,
        pages: &dyn PageSource,
        catalog: Catalog,
    ) -> SnapshotManager {
        let files = PageFiles::new(&pages.files(), catalog);
        let local = LocalSnapshots::new(kept, bad, files, config.segment_bytes, config.address.node.0);
        SnapshotManager {
            cluster,
            local,
            download: None,
            lost: LostPages::default(),
            scrub: GroupScrub::new(config.scrub_period, cluster),
        }
    }

    /// Deletes corrupt log entries that a snapshot covers, and looks for more corruption. Call it on every tick.
    pub fn scrub(&mut self, cx: &mut Context<'_>, log: &mut LogStore) {
        self.local.cover_corruption(cx, log);
        self.local.reread(cx);
        log.tick_scrub();
        self.scrub.on_tick(cx, log, &self.local);
    }

    /// The scrub's progress, to be saved for the next start; `None` before the first tick.
    pub fn scrub_progress(&self) -> Option<ScrubProgress<LogIndex>> {
        self.scrub.progress()
    }

    /// Continues the scrub of an earlier process.
    pub fn resume_scrub(&mut self, progress: ScrubProgress<LogIndex>, now: Now) {
        self.scrub.resume(progress, now);
    }

    /// Adds unreadable snapshots and pages to the node's condition.
    pub fn report(&self, state: &State, condition: &mut NodeCondition) {
        condition.is_log_unreadable |= self.local.is_unreadable();
        self.lost.report(state, condition);
    }

    /// Abandons the descriptions that no node can read, at an operator's request.
    pub fn give_up(&mut self, state: &mut State) {
        self.lost.give_up(state);
    }

    /// Starts to read the page with the description of the image at `record`, which is not in memory. Returns true if
    /// the read was requested, and false if the page is lost for now.
    pub fn request_description(&mut self, cx: &mut Context<'_>, state: &State, record: LogIndex) -> bool {
        let (first, page) = state.descriptions().page_of(record).expect("a page covers each row");
        match page.stored {
            Some(stored) if page.texts.is_none() && !self.lost.has(first) => {
                self.local.files.read(cx, PageReadPurpose::Describe(first), stored)
            }
            _ => self.lost.add(first),
        }
        !self.lost.has(first)
    }

    /// Continues to receive a snapshot, or to make one.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, state: &mut State, manager: &mut RaftManager) {
        self.lost.on_tick(cx, state, &mut self.local.files);
        match self.download {
            Some(_) => self.with_download(cx, |download, cx| download.on_tick(cx)),
            None => self.local.on_tick(cx, state, manager, self.lost.is_empty()),
        }
    }

    /// Offers the newest snapshot to members that lack entries which this log no longer has.
    pub fn offer(&self, cx: &mut Context<'_>, log: &mut LogStore) {
        for node in log.take_snapshot_requests().into_iter().map(NodeId) {
            let Some(KeptSnapshot { id, .. }) = self.local.newest() else { continue };
            cx.send(group_address(node), PeerMessage::SnapshotOffer { index: id.index, term: id.term });
        }
    }

    /// A message about a snapshot.
    pub fn on_peer(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut State,
        manager: &RaftManager,
        from: CoreAddress,
        message: PeerMessage,
    ) {
        let id_of = |index, term| SnapshotId { index, term };
        match message {
            PeerMessage::SnapshotOffer { index, term } => self.on_offer(cx, state, manager, from, id_of(index, term)),
            PeerMessage::SnapshotFetch { index, term, offset } => {
                self.local.on_fetch(cx, from, id_of(index, term), offset)
            }
            PeerMessage::SnapshotPart { .. } | PeerMessage::SnapshotGone { .. } | PeerMessage::Page { .. }
                if self.download.is_none() =>
            {
                cx.discard(DiscardReason::Outdated)
            }
            PeerMessage::SnapshotPart { index, term, offset, data } => {
                self.with_download(cx, |download, cx| download.on_part(cx, from, id_of(index, term), offset, &data))
            }
            PeerMessage::SnapshotGone { index, term } => {
                self.with_download(cx, |download, _| download.on_gone(from, id_of(index, term)))
            }
            PeerMessage::PageFetch { page } => self.local.on_page_fetch(cx, from, page),
            PeerMessage::Page { page, data } => {
                self.with_download(cx, |download, cx| download.on_page(cx, from, page, data))
            }
            PeerMessage::Descriptions { data } => {
                self.lost.on_found(cx, state, &PackedDescriptions::decode(&data).unwrap_or_default(), Some(from))
            }
            other => unreachable!("no part of the group takes {other:?}"),
        }
    }

    /// Another node offers a snapshot.
    fn on_offer(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut State,
        manager: &RaftManager,
        from: CoreAddress,
        id: SnapshotId,
    ) {
        // The leader, or the node that passes the log on, may have joined while this node was away.
        let raft_status = manager.status();
        if ![raft_status.leader, manager.parent()].contains(&Some(from.node))
            && state.ring().member(from.node).is_none()
        {
            return cx.discard(DiscardReason::NotMember);
        }
        if !manager.is_behind(id) {
            if raft_status.last >= id.index {
                report_log_end(cx, from, raft_status.last);
            }
        } else if self.download.is_none() && manager.knows_term_of(id) {
            self.local.abort(cx, state);
            self.local.sweep(cx);
            let header = SnapshotHeader { id, cluster: self.cluster };
            self.download = Some(SnapshotDownload::new(cx, from, header, state, self.local.files.first_part(id.index)));
        }
    }

    /// A write or the finish of a snapshot is done.
    pub fn on_done(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut State,
        log: &mut LogStore,
        ticket: Ticket,
        result: Result<(), DiskError>,
    ) {
        if !self.local.on_done(cx, state, log, ticket, result) {
            self.with_download(cx, |download, cx| download.on_done(cx, ticket, result));
        }
    }

    /// A part of a snapshot was read.
    pub fn on_read(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut State,
        log: &mut LogStore,
        ticket: Ticket,
        result: Result<Vec<u8>, DiskError>,
    ) {
        if !self.local.files.is_reading(ticket) {
            return self.scrub.on_read(cx, &mut self.local, ticket, result);
        }
        let Some((purpose, page, bytes)) = self.local.files.on_read(cx, ticket, result) else { return };
        let first = match purpose {
            PageReadPurpose::Send(to) => {
                return cx.send(to, PeerMessage::Page { page, data: bytes.unwrap_or_default() });
            }
            PageReadPurpose::Describe(first) | PageReadPurpose::Carry(first, _) => first,
        };
        // Ignore the bytes if the page has moved meanwhile, or is gone.
        if state.descriptions().page_of(first).is_some_and(|(_, known)| known.stored == Some(page)) {
            match bytes.as_deref().and_then(decode_descriptions) {
                Some(texts) if self.lost.has(first) => self.lost.on_found(cx, state, &texts, None),
                Some(texts) => state.descriptions_mut().cache(first, texts),
                None => self.lost.add(first),
            }
        }
        if let PageReadPurpose::Carry(_, ticket) = purpose {
            self.local.on_page(cx, state, log, ticket, bytes.as_deref());
        }
    }

    /// A received snapshot that may replace log and state now, with its source. Call `on_installed` once it has.
    pub fn take_received(
        &mut self,
        cx: &mut Context<'_>,
        manager: &mut RaftManager,
    ) -> Option<(State, WrittenSnapshot, CoreAddress)> {
        let &SnapshotDownload { id, from, .. } = self.download.as_ref().filter(|download| download.is_durable())?;
        if !manager.must_install(id) {
            // The entries arrived through the log first, or this node leads now.
            manager.resume();
            self.with_download(cx, |_, _| Err(DownloadFailed));
        }
        let (state, written) = self.download.take_if(|_| manager.pause_for(id))?.into_state();
        tracing::info!(index = id.index.0, bytes = written.bytes, "the log continues after a snapshot of another node");
        Some((state, written, from))
    }

    /// The log begins after the snapshot from `take_received`.
    pub fn on_installed(
        &mut self,
        cx: &mut Context<'_>,
        log: &mut LogStore,
        written: WrittenSnapshot,
        source: CoreAddress,
    ) {
        report_log_end(cx, source, written.id.index);
        self.local.keep(cx, log, written);
    }

    /// Damaged snapshots that are still on disk, ascending.
    pub fn unusable(&self) -> Vec<LogIndex> {
        self.local.unusable()
    }

    /// How many more bytes log and snapshots may need. A snapshot is due once the log has grown by a fixed minimum or
    /// by the size of a snapshot, whichever is larger. The estimate allows for both: 6 segments, which include the
    /// prepared and the spare one, and `bytes_bound` once for the log and once for the roots.
    pub fn growth_bytes(&self, state: &State, log: &LogStore, config: &ShardConfig) -> u64 {
        let segment = u64::from(config.segment_bytes);
        let bound = 6 * segment + 2 * self.local.bytes_bound();
        let taken = log.stats().segments * segment + self.local.root_bytes();
        (bound.saturating_sub(taken) + self.local.pages_bound(state)).next_multiple_of(GROWTH_STEP_BYTES)
    }

    /// A status with only the figures of the snapshots.
    pub fn status(&self) -> NodeStatus {
        NodeStatus {
            snapshot_index: self.local.newest().map_or(LogIndex(0), |kept| kept.id.index),
            snapshot_bytes: self.local.root_bytes() + self.local.files.bytes(),
            snapshot_under_way: self.local.is_writing() || self.download.is_some(),
            ..NodeStatus::default()
        }
    }

    /// Continues the transfer of a snapshot, if there is one. If it failed, its files are removed.
    fn with_download(
        &mut self,
        cx: &mut Context<'_>,
        act: impl FnOnce(&mut SnapshotDownload, &mut Context<'_>) -> Result<(), DownloadFailed>,
    ) {
        let Some(download) = &mut self.download else { return };
        if let Err(DownloadFailed) = act(download, cx) {
            download.remove_files(cx);
            self.download = None;
        }
    }
}

/// Makes the node that offered a snapshot continue after `last`. It reuses `LogRepairQuery`, on which a leader
/// resumes replication from the reported end of the log. Nobody waits for the reply, so the nonce is 0.
fn report_log_end(cx: &mut Context<'_>, to: CoreAddress, last: LogIndex) {
    cx.send(to, PeerMessage::LogRepairQuery { nonce: 0, last });
}
