//! Snapshots of the replicated state: their file format, those that this node makes and keeps, and one that it receives.
//!
//! A member that lacks entries which its leader deleted is offered the newest snapshot, and starts its log after it.

mod incoming;
pub mod layout;
mod load;
mod local;
mod scrub;

use proto::client::NodeStatus;
use proto::ids::{Address, ClusterId, LogIndex, NodeId};
use proto::peer::PeerMessage;

use self::incoming::{Failed, Incoming};
pub use self::layout::{LayoutError, SnapshotHeader};
pub use self::load::{Checking, LoadError, Loading, Preloaded, load};
pub(super) use self::local::Kept;
use self::local::Local;
use self::scrub::Scrub;
use crate::group::consensus::{RaftManager, group_address};
use crate::group::log::{Log, SnapshotMark};
use crate::group::state::State;
use crate::seam::bookmark::Progress;
use crate::seam::context::Context;
use crate::seam::io::{DiskError, Effect, Now, Ticket};
use crate::seam::start::ShardConfig;

/// The growth of log and snapshots is told to the cores in steps of this size.
const GROWTH_STEP_BYTES: u64 = 16 << 20;

/// A member's snapshots. None is made while one is received.
pub(super) struct Snapshots {
    cluster: ClusterId,
    local: Local,
    incoming: Option<Incoming>,
    scrub: Scrub,
}

impl Snapshots {
    /// `kept`: the usable snapshots found at start, ascending. `bad`: the damaged ones.
    pub fn new(config: &ShardConfig, cluster: ClusterId, kept: Vec<Kept>, bad: Vec<LogIndex>) -> Snapshots {
        let local = Local::new(kept, bad, config.segment_bytes, config.address.node.0);
        Snapshots { cluster, local, incoming: None, scrub: Scrub::new(config.scrub_pass_us, cluster) }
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

    /// Whether the device fails to read a kept snapshot.
    pub fn is_unreadable(&self) -> bool {
        self.local.is_unreadable()
    }

    /// Time passes: continues to receive a snapshot, or to make one.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, state: &mut State, manager: &RaftManager) {
        match self.incoming {
            Some(_) => self.with_incoming(cx, |incoming, cx| incoming.on_tick(cx)),
            None => self.local.on_tick(cx, state, manager),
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
            PeerMessage::SnapshotPart { index, term, offset, data } => {
                self.with_incoming(cx, |incoming, cx| incoming.on_part(cx, from, (mark(index, term), offset), data))
            }
            PeerMessage::SnapshotGone { index, term } => {
                self.with_incoming(cx, |incoming, _| incoming.on_gone(from, mark(index, term)))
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
            return;
        }
        if !manager.lacks(mark) {
            if standing.last >= mark.index {
                tell_log_end(cx, from, standing.last);
            }
        } else if self.incoming.is_none() && manager.knows_term_of(mark) {
            self.local.give_up(cx, state);
            self.incoming = Some(Incoming::new(cx, from, mark, self.cluster));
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
    pub fn on_read(&mut self, cx: &mut Context<'_>, ticket: Ticket, result: Result<Vec<u8>, DiskError>) {
        self.scrub.on_read(cx, &mut self.local, ticket, result);
    }

    /// A received snapshot that may replace log and state now, with its source. Call `on_installed` once it has.
    pub fn take_received(&mut self, cx: &mut Context<'_>, manager: &mut RaftManager) -> Option<(State, Kept, Address)> {
        let &Incoming { mark, from, .. } = self.incoming.as_ref().filter(|incoming| incoming.is_durable())?;
        if !manager.lacks(mark) {
            // The entries arrived through the log first, or this node leads now.
            manager.resume();
            self.with_incoming(cx, |_, _| Err(Failed));
        }
        let (state, bytes) = self.incoming.take_if(|_| manager.pause_for(mark))?.into_state();
        tracing::info!(index = mark.index.0, bytes, "the log continues after a snapshot of another node");
        Some((state, Kept { mark, bytes, read_us: 0 }, from))
    }

    /// The log begins after the snapshot from `take_received`.
    pub fn on_installed(&mut self, cx: &mut Context<'_>, log: &mut Log, kept: Kept, source: Address) {
        self.local.keep(cx, log, kept);
        tell_log_end(cx, source, kept.mark.index);
    }

    /// Damaged snapshots that are still on disk, ascending.
    pub fn unusable(&self) -> Vec<LogIndex> {
        self.local.unusable()
    }

    /// How many more bytes log and snapshots may need. The log is bounded by its own limit or by the newest snapshot,
    /// whichever is larger, plus the segment that is prepared and a spare one.
    pub fn growth_bytes(&self, log: &Log, config: &ShardConfig) -> u64 {
        let segment = u64::from(config.segment_bytes);
        let bound = 6 * segment + 2 * self.local.bytes_bound();
        let taken = log.stats().segments * segment + self.local.standing().0;
        bound.saturating_sub(taken).next_multiple_of(GROWTH_STEP_BYTES)
    }

    /// A status with only the figures of the snapshots.
    pub fn status(&self) -> NodeStatus {
        let (snapshot_bytes, is_making) = self.local.standing();
        NodeStatus {
            snapshot_index: self.local.newest().map_or(LogIndex(0), |kept| kept.mark.index),
            snapshot_bytes,
            snapshot_under_way: is_making || self.incoming.is_some(),
            ..NodeStatus::default()
        }
    }

    /// Continues the transfer of a snapshot, if there is one. If it failed, its file is removed.
    fn with_incoming(
        &mut self,
        cx: &mut Context<'_>,
        act: impl FnOnce(&mut Incoming, &mut Context<'_>) -> Result<(), Failed>,
    ) {
        let Some(incoming) = &mut self.incoming else { return };
        if let Err(Failed) = act(incoming, cx) {
            cx.out.push(Effect::SnapshotRemove { index: incoming.mark.index });
            self.incoming = None;
        }
    }
}

/// Makes the node that offered a snapshot continue after `last`. Nobody waits for the answer, so the nonce is 0.
fn tell_log_end(cx: &mut Context<'_>, to: Address, last: LogIndex) {
    cx.send(to, PeerMessage::HealAsk { nonce: 0, last });
}
