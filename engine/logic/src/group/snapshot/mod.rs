//! Snapshots of the replicated state: their file format, those that this node makes and keeps, and one that it receives.
//!
//! A member that lacks entries which its leader deleted is offered the newest snapshot, and starts its log after it.
//!
//! | file | decides |
//! |---|---|
//! | `layout`, `load` | the file, and reading it |
//! | `local`, `incoming` | makes, keeps and sends snapshots; receives one |
//! | `writer`, `making`, `catalog` | which pages a snapshot writes, and in what order |
//! | `page_files`, `lost` | reads and removes page files; pages that both copies have lost |
//! | `scrub` | reads log and snapshots again |
//! | `inspect` | what tools read of them |

mod catalog;
mod incoming;
mod inspect;
pub mod layout;
mod load;
mod local;
mod lost;
mod making;
mod page_files;
mod scrub;
mod writer;

use proto::client::NodeStatus;
use proto::condition::Condition;
use proto::discards::Discard;
use proto::ids::{Address, ClusterId, LogIndex, NodeId};
use proto::peer::PeerMessage;

pub use self::catalog::Catalog;
use self::incoming::{Failed, Incoming};
pub use self::inspect::{check_copy, check_descriptions, describe};
pub use self::layout::{LayoutError, SnapshotHeader};
pub use self::load::{Checking, LoadError, Loading, Preloaded, files_of, load};
pub(super) use self::local::Kept;
use self::local::Local;
use self::lost::Lost;
use self::page_files::{PageFiles, Purpose};
use self::scrub::Scrub;
pub use self::writer::{Base, Step, Writer, Written};
use crate::group::consensus::{RaftManager, group_address};
use crate::group::log::{Log, SnapshotMark};
use crate::group::state::{State, Texts, texts_of};
use crate::seam::bookmark::Progress;
use crate::seam::context::Context;
use crate::seam::io::{DiskError, Now, Ticket};
use crate::seam::start::{PageSource, ShardConfig};

/// The growth of log and snapshots is told to the cores in steps of this size.
const GROWTH_STEP_BYTES: u64 = 16 << 20;

/// A member's snapshots. None is made while one is received.
pub(super) struct Snapshots {
    cluster: ClusterId,
    local: Local,
    incoming: Option<Incoming>,
    scrub: Scrub,
    lost: Lost,
}

impl Snapshots {
    /// `kept`: the usable snapshots found at start, ascending. `bad`: the damaged ones.
    pub fn new(
        config: &ShardConfig,
        cluster: ClusterId,
        (kept, bad): (Vec<Kept>, Vec<LogIndex>),
        (pages, catalog): (&dyn PageSource, Catalog),
    ) -> Snapshots {
        let files = PageFiles::new(&pages.files(), catalog);
        let local = Local::new(kept, bad, files, config.segment_bytes, config.address.node.0);
        Snapshots {
            cluster,
            local,
            incoming: None,
            lost: Lost::default(),
            scrub: Scrub::new(config.scrub_pass_us, cluster),
        }
    }

    /// Time passes: deletes corrupt log entries that a snapshot covers, and looks for more corruption.
    pub fn scrub(&mut self, cx: &mut Context<'_>, log: &mut Log) {
        self.local.cover_corruption(cx, log);
        self.local.reread(cx);
        log.tick_scrub();
        self.scrub.on_tick(cx, log, &self.local);
    }

    /// For the bookmark; `None` before the first tick.
    pub fn scrub_progress(&self) -> Option<Progress<LogIndex>> {
        self.scrub.progress()
    }

    /// Continues the scrub of an earlier process.
    pub fn resume_scrub(&mut self, progress: Progress<LogIndex>, now: Now) {
        self.scrub.resume(progress, now);
    }

    /// Adds what cannot be read.
    pub fn report(&self, state: &State, condition: &mut Condition) {
        condition.is_log_unreadable |= self.local.is_unreadable();
        self.lost.report(state, condition);
    }

    /// An operator gives up the descriptions that nobody has.
    pub fn give_up(&mut self, state: &mut State) {
        self.lost.give_up(state);
    }

    /// Reads a description that a row needs, and that is not in memory. Returns false if it is lost for now.
    pub fn fetch(&mut self, cx: &mut Context<'_>, state: &State, record: LogIndex) -> bool {
        let (first, page) = state.descriptions().page_of(record).expect("a page covers each row");
        match page.stored.filter(|_| page.texts.is_none() && !self.lost.has(first)) {
            Some(page) => self.local.files.read(cx, Purpose::Describe(first), page),
            None => self.lost.add(first),
        }
        !self.lost.has(first)
    }

    /// Time passes: continues to receive a snapshot, or to make one.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, state: &mut State, manager: &mut RaftManager) {
        self.lost.on_tick(cx, state, &mut self.local.files);
        match self.incoming {
            Some(_) => self.with_incoming(cx, |incoming, cx| incoming.on_tick(cx)),
            None => self.local.on_tick(cx, state, manager, self.lost.is_empty()),
        }
    }

    /// Offers the newest snapshot to members that lack entries which this log no longer has.
    pub fn offer(&self, cx: &mut Context<'_>, log: &mut Log) {
        for node in log.take_wanted().into_iter().map(NodeId) {
            let Some(Kept { mark, .. }) = self.local.newest() else { continue };
            cx.send(group_address(node), PeerMessage::SnapshotOffer { index: mark.index, term: mark.term });
        }
    }

    /// A message about a snapshot.
    pub fn on_peer(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut State,
        manager: &RaftManager,
        from: Address,
        message: PeerMessage,
    ) {
        let mark = |index, term| SnapshotMark { index, term };
        match message {
            PeerMessage::SnapshotOffer { index, term } => self.on_offer(cx, state, manager, from, mark(index, term)),
            PeerMessage::SnapshotAsk { index, term, offset } => self.local.on_ask(cx, from, mark(index, term), offset),
            PeerMessage::SnapshotPart { .. } | PeerMessage::SnapshotGone { .. } | PeerMessage::Page { .. }
                if self.incoming.is_none() =>
            {
                cx.discard(Discard::Outdated)
            }
            PeerMessage::SnapshotPart { index, term, offset, data } => {
                self.with_incoming(cx, |incoming, cx| incoming.on_part(cx, from, (mark(index, term), offset), &data))
            }
            PeerMessage::SnapshotGone { index, term } => {
                self.with_incoming(cx, |incoming, _| incoming.on_gone(from, mark(index, term)))
            }
            PeerMessage::PageAsk { page } => self.local.on_page_ask(cx, from, page),
            PeerMessage::Page { page, data } => {
                self.with_incoming(cx, |incoming, cx| incoming.on_page(cx, from, page, data))
            }
            PeerMessage::Descriptions { data } => {
                self.lost.on_found(cx, state, &Texts::decode(&data).unwrap_or_default(), Some(from))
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
        from: Address,
        mark: SnapshotMark,
    ) {
        // The leader, or the node that passes the log on, may have joined while this node was away.
        let standing = manager.state();
        if ![standing.leader, manager.parent()].contains(&Some(from.node)) && state.ring().member(from.node).is_none() {
            return cx.discard(Discard::NotMember);
        }
        if !manager.lacks(mark) {
            if standing.last >= mark.index {
                tell_log_end(cx, from, standing.last);
            }
        } else if self.incoming.is_none() && manager.knows_term_of(mark) {
            self.local.give_up(cx, state);
            self.local.sweep(cx);
            let header = SnapshotHeader { mark, cluster: self.cluster };
            self.incoming = Some(Incoming::new(cx, from, header, state, self.local.files.first_part(mark.index)));
        }
    }

    /// A write or the finish of a snapshot is done.
    pub fn on_done(
        &mut self,
        cx: &mut Context<'_>,
        parts: (&mut State, &mut Log),
        ticket: Ticket,
        result: Result<(), DiskError>,
    ) {
        if !self.local.on_done(cx, parts, (ticket, result)) {
            self.with_incoming(cx, |incoming, cx| incoming.on_done(cx, ticket, result));
        }
    }

    /// A part of a snapshot was read.
    pub fn on_read(
        &mut self,
        cx: &mut Context<'_>,
        (state, log): (&mut State, &mut Log),
        ticket: Ticket,
        result: Result<Vec<u8>, DiskError>,
    ) {
        if !self.local.files.is_reading(ticket) {
            return self.scrub.on_read(cx, &mut self.local, ticket, result);
        }
        let Some((purpose, page, bytes)) = self.local.files.on_read(cx, ticket, result) else { return };
        let first = match purpose {
            Purpose::Send(to) => return cx.send(to, PeerMessage::Page { page, data: bytes.unwrap_or_default() }),
            Purpose::Describe(first) | Purpose::Carry(first, _) => first,
        };
        // Otherwise the page has moved meanwhile, or is gone.
        if state.descriptions().page_of(first).is_some_and(|(_, known)| known.stored == Some(page)) {
            match bytes.as_deref().and_then(texts_of) {
                Some(texts) if self.lost.has(first) => self.lost.on_found(cx, state, &texts, None),
                Some(texts) => state.descriptions_mut().cache(first, texts),
                None => self.lost.add(first),
            }
        }
        if let Purpose::Carry(_, ticket) = purpose {
            self.local.on_page(cx, (state, log), ticket, bytes.as_deref());
        }
    }

    /// A received snapshot that may replace log and state now, with its source. Call `on_installed` once it has.
    pub fn take_received(
        &mut self,
        cx: &mut Context<'_>,
        manager: &mut RaftManager,
    ) -> Option<(State, Written, Address)> {
        let &Incoming { mark, from, .. } = self.incoming.as_ref().filter(|incoming| incoming.is_durable())?;
        if !manager.must_install(mark) {
            // The entries arrived through the log first, or this node leads now.
            manager.resume();
            self.with_incoming(cx, |_, _| Err(Failed));
        }
        let (state, written) = self.incoming.take_if(|_| manager.pause_for(mark))?.into_state();
        tracing::info!(
            index = mark.index.0,
            bytes = written.bytes,
            "the log continues after a snapshot of another node"
        );
        Some((state, written, from))
    }

    /// The log begins after the snapshot from `take_received`.
    pub fn on_installed(&mut self, cx: &mut Context<'_>, log: &mut Log, written: Written, source: Address) {
        tell_log_end(cx, source, written.mark.index);
        self.local.keep(cx, log, written);
    }

    /// Damaged snapshots that are still on disk, ascending.
    pub fn unusable(&self) -> Vec<LogIndex> {
        self.local.unusable()
    }

    /// How many more bytes log and snapshots may need. The log is bounded by its own limit or by the newest snapshot,
    /// whichever is larger, plus the segment that is prepared and a spare one.
    pub fn growth_bytes(&self, state: &State, log: &Log, config: &ShardConfig) -> u64 {
        let segment = u64::from(config.segment_bytes);
        let bound = 6 * segment + 2 * self.local.bytes_bound();
        let taken = log.stats().segments * segment + self.local.standing().0;
        (bound.saturating_sub(taken) + self.local.pages_bound(state)).next_multiple_of(GROWTH_STEP_BYTES)
    }

    /// A status with only the figures of the snapshots.
    pub fn status(&self) -> NodeStatus {
        let (snapshot_bytes, is_making) = self.local.standing();
        NodeStatus {
            snapshot_index: self.local.newest().map_or(LogIndex(0), |kept| kept.mark.index),
            snapshot_bytes: snapshot_bytes + self.local.files.bytes(),
            snapshot_under_way: is_making || self.incoming.is_some(),
            ..NodeStatus::default()
        }
    }

    /// Continues the transfer of a snapshot, if there is one. If it failed, its files are removed.
    fn with_incoming(
        &mut self,
        cx: &mut Context<'_>,
        act: impl FnOnce(&mut Incoming, &mut Context<'_>) -> Result<(), Failed>,
    ) {
        let Some(incoming) = &mut self.incoming else { return };
        if let Err(Failed) = act(incoming, cx) {
            incoming.remove_files(cx);
            self.incoming = None;
        }
    }
}

/// Makes the node that offered a snapshot continue after `last`. Nobody waits for the answer, so the nonce is 0.
fn tell_log_end(cx: &mut Context<'_>, to: Address, last: LogIndex) {
    cx.send(to, PeerMessage::HealAsk { nonce: 0, last });
}
