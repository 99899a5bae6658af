//! Snapshots of this node: when one is made, how it is written without stopping commits, which are kept, and how they
//! reach nodes that lag.
//!
//! ```text
//! due -> freeze -> piece, write, piece, write ... end -> finish -> kept -> older snapshots and the log up to them removed
//! ```
//! Log entries after the oldest snapshot are kept, so losing the newest snapshot loses nothing.

use std::collections::BTreeMap;

use proto::codec::{Encoder, encode_piece};
use proto::ids::{Address, ClusterId, LogIndex};
use proto::limits::SNAPSHOT_PART_BYTES_MAX;
use proto::peer::PeerMessage;

use crate::group::consensus::RaftManager;
use crate::group::log::{Log, SnapshotMark};
use crate::group::snapshot::layout::{SnapshotHeader, put_piece};
use crate::group::state::State;
use crate::seam::context::Context;
use crate::seam::io::{DiskError, Effect, Ticket};
use crate::seam::limits::{
    SNAPSHOT_AGAIN_US, SNAPSHOT_ITEM_BYTES, SNAPSHOT_PINNED_US, SNAPSHOT_READS_MAX, SNAPSHOT_TICK_BYTES, SNAPSHOTS_KEPT,
};
use crate::seam::reread::Reread;

/// A snapshot that is durable here.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kept {
    pub mark: SnapshotMark,
    pub bytes: u64,
    pub read_us: u64, // when another node last asked for a part of it; 0 if never
}

/// The snapshot that is being made.
struct Making {
    mark: SnapshotMark,
    seed: u32,
    number: u64, // of the next piece
    offset: u64,
    under_way: Option<Ticket>,
    phase: Phase,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Writing,
    Written,
    Finishing,
}

/// A part that is read for another node.
struct Read {
    to: Address,
    mark: SnapshotMark,
    offset: u64,
}

/// A part of a kept snapshot that the device failed to read. The snapshot stays until a newer one is durable.
struct Failed {
    mark: SnapshotMark,
    offset: u64,
    reread: Reread,
    under_way: Option<Ticket>,
}

/// See the top of this file.
#[derive(Default)]
pub(super) struct Local {
    kept: Vec<Kept>,      // ascending
    bad: Vec<LogIndex>,   // damaged, but still on disk
    is_one_missing: bool, // a kept snapshot was found damaged, and no new one was made since
    making: Option<Making>,
    failed: Option<Failed>,
    budget: u64,        // bytes that may still be written in this tick
    log_bytes_min: u64, // of log after the newest snapshot, before another is made
    again_us: u64,      // after a failure, none is begun earlier
    reads: BTreeMap<Ticket, Read>,
    encoder: Encoder,
}

impl Local {
    /// `kept`: the usable snapshots found at start, ascending. `bad`: the damaged ones. `number`: the node's id, so
    /// that the nodes of a cluster do not all write at the same time.
    pub fn new(kept: Vec<Kept>, bad: Vec<LogIndex>, segment_bytes: u32, number: u64) -> Local {
        let half = u64::from(segment_bytes) / 2;
        Local { kept, bad, log_bytes_min: half + half / 4 * (number % 4) / 4, ..Local::default() }
    }

    /// Upper bound for the bytes of the kept snapshots and the next one, if each is larger than the one before.
    pub fn bytes_bound(&self) -> u64 {
        let newest = self.newest().map_or(0, |kept| kept.bytes);
        (SNAPSHOTS_KEPT as u64 + 1) * (newest + newest / 4)
    }

    /// Bytes of the kept snapshots, and whether one is being made.
    pub fn standing(&self) -> (u64, bool) {
        (self.kept.iter().map(|kept| kept.bytes).sum(), self.making.is_some())
    }

    /// The newest snapshot.
    pub fn newest(&self) -> Option<Kept> {
        self.kept.last().copied()
    }

    /// Time passes: begins a snapshot if one is due, and continues the one that is being made.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, state: &mut State, manager: &RaftManager) {
        self.budget = SNAPSHOT_TICK_BYTES;
        if self.making.is_none() && cx.now.mono_us >= self.again_us && self.is_due(state, manager.log()) {
            self.begin(state, manager);
        }
        self.go_on(cx, state);
    }

    /// A snapshot is worth its bytes once the log after the newest one is as large as the next one will be. On a full
    /// disk one is also made to free a segment for new entries.
    fn is_due(&self, state: &State, log: &Log) -> bool {
        let newest = self.newest().map_or(LogIndex(0), |kept| kept.mark.index);
        if state.cluster() == ClusterId::UNKNOWN || state.applied() <= newest {
            return false;
        }
        let is_corrupt = log.rot().is_some_and(|rot| newest < rot.upto && rot.upto <= state.applied());
        let frees_a_segment = log.is_full() && log.stats().segments > 1;
        let next_bytes = SNAPSHOT_ITEM_BYTES * items_of(state);
        is_corrupt
            || self.is_one_missing
            || self.lastingly_unreadable().is_some()
            || frees_a_segment
            || log.bytes_after(newest) >= self.log_bytes_min.max(next_bytes)
    }

    /// Deletes corrupt log entries that the newest snapshot covers.
    pub fn cover_corruption(&self, cx: &mut Context<'_>, log: &mut Log) {
        let Some(index) = self.newest().map(|newest| newest.mark.index) else { return };
        if log.rot().is_some_and(|rot| rot.upto <= index) {
            tracing::info!(%index, "the corrupt part of the log was deleted: a snapshot covers it");
            cx.out.extend(log.compact(index).map(|end| Effect::SegmentsRetire { end }));
        }
    }

    /// The first kept snapshot after that index.
    pub fn kept_after(&self, index: LogIndex) -> Option<SnapshotMark> {
        self.kept.iter().map(|kept| kept.mark).find(|mark| mark.index > index)
    }

    /// Whether that snapshot is kept.
    pub fn is_kept(&self, mark: SnapshotMark) -> bool {
        self.kept.iter().any(|kept| kept.mark == mark)
    }

    /// A kept snapshot is damaged: another one is made.
    pub fn drop_bad(&mut self, mark: SnapshotMark) {
        self.kept.retain(|kept| kept.mark != mark);
        self.bad.push(mark.index);
        self.is_one_missing = true;
    }

    /// The device failed to read a part of a snapshot.
    pub fn note_error(&mut self, mark: SnapshotMark, offset: u64) {
        if self.is_kept(mark) {
            self.failed.get_or_insert(Failed { mark, offset, reread: Reread::default(), under_way: None });
        }
    }

    pub fn is_unreadable(&self) -> bool {
        self.failed.is_some()
    }

    /// The snapshot that the next one should replace.
    pub fn lastingly_unreadable(&self) -> Option<SnapshotMark> {
        self.failed.as_ref().filter(|failed| failed.reread.is_lasting()).map(|failed| failed.mark)
    }

    /// Time passes: tries that part again.
    pub fn reread(&mut self, cx: &mut Context<'_>) {
        self.failed.take_if(|failed| self.kept.iter().all(|kept| kept.mark != failed.mark));
        let Some(failed) = self.failed.as_mut().filter(|failed| failed.under_way.is_none()) else { return };
        failed.reread.on_tick();
        if failed.reread.take_due() {
            let ticket = *failed.under_way.insert(cx.tickets.next());
            let length = SNAPSHOT_PART_BYTES_MAX as u32;
            cx.out.push(Effect::SnapshotRead { ticket, index: failed.mark.index, offset: failed.offset, length });
        }
    }

    fn begin(&mut self, state: &mut State, manager: &RaftManager) {
        let Some(mark) = manager.mark_of(state.applied()) else { return };
        state.freeze();
        let header = SnapshotHeader { mark, cluster: state.cluster() };
        let seed = header.seed();
        self.making = Some(Making { mark, seed, number: 0, offset: 0, under_way: None, phase: Phase::Writing });
        tracing::debug!(index = mark.index.0, "begins a snapshot");
    }

    /// Writes the next piece, if none is being written and there is budget left.
    fn go_on(&mut self, cx: &mut Context<'_>, state: &mut State) {
        let Some(making) = self.making.as_mut().filter(|making| making.under_way.is_none()) else { return };
        let ticket = match making.phase {
            Phase::Writing if self.budget == 0 => return,
            Phase::Finishing => return,
            Phase::Writing | Phase::Written => cx.tickets.next(),
        };
        let index = making.mark.index;
        making.under_way = Some(ticket);
        if making.phase == Phase::Written {
            making.phase = Phase::Finishing;
            return cx.out.push(Effect::SnapshotFinish { ticket, index });
        }
        let mut bytes = Vec::new();
        if making.offset == 0 {
            let header = SnapshotHeader { mark: making.mark, cluster: state.cluster() };
            bytes.extend_from_slice(&header.encode());
        }
        let piece = loop {
            match state.take_piece() {
                Some(piece) if piece.head.is_none() && piece.items() == 0 => {}
                other => break other,
            }
        };
        if piece.is_none() {
            making.phase = Phase::Written;
        }
        put_piece(making.seed, making.number, piece.map(|piece| encode_piece(&mut self.encoder, &piece)), &mut bytes);
        let offset = making.offset;
        making.number += 1;
        making.offset += bytes.len() as u64;
        self.budget = self.budget.saturating_sub(bytes.len() as u64);
        cx.out.push(Effect::SnapshotWrite { ticket, index, offset, bytes });
    }

    /// A write or the finish is done. Returns false if it was not for the snapshot that is being made.
    pub fn on_done(
        &mut self,
        cx: &mut Context<'_>,
        (state, log): (&mut State, &mut Log),
        (ticket, result): (Ticket, Result<(), DiskError>),
    ) -> bool {
        let Some(making) = self.making.as_mut().filter(|making| making.under_way == Some(ticket)) else { return false };
        making.under_way = None;
        let (mark, bytes) = (making.mark, making.offset);
        match result {
            Ok(()) if making.phase == Phase::Finishing => {
                tracing::info!(index = mark.index.0, bytes, "a snapshot was made");
                self.making = None;
                self.keep(cx, log, Kept { mark, bytes, read_us: 0 });
            }
            Ok(()) => self.go_on(cx, state),
            Err(_) => self.give_up(cx, state),
        }
        true
    }

    /// Stops the snapshot that is being made, if there is one.
    pub fn give_up(&mut self, cx: &mut Context<'_>, state: &mut State) {
        let Some(making) = self.making.take() else { return };
        tracing::warn!(index = making.mark.index.0, "stopped making a snapshot; trying again later");
        state.thaw();
        self.again_us = cx.now.mono_us + SNAPSHOT_AGAIN_US;
        cx.out.push(Effect::SnapshotRemove { index: making.mark.index });
    }

    /// Damaged snapshots that are still on disk, ascending.
    pub fn unusable(&self) -> Vec<LogIndex> {
        let mut indexes = self.bad.clone();
        indexes.sort_unstable();
        indexes
    }

    /// A new snapshot is durable here: removes older ones, and the log that only they needed.
    pub fn keep(&mut self, cx: &mut Context<'_>, log: &mut Log, new: Kept) {
        if let Some(mark) = self.lastingly_unreadable() {
            self.drop_bad(mark);
        }
        self.kept.push(new);
        self.is_one_missing = false;
        let is_read = |kept: &Kept| kept.read_us > 0 && cx.now.mono_us < kept.read_us + SNAPSHOT_PINNED_US;
        while self.kept.len() > SNAPSHOTS_KEPT && (self.kept.len() > SNAPSHOTS_KEPT + 1 || !is_read(&self.kept[0])) {
            let index = self.kept.remove(0).mark.index;
            cx.out.push(Effect::SnapshotRemove { index });
        }
        if self.kept.len() < SNAPSHOTS_KEPT {
            return;
        }
        for index in std::mem::take(&mut self.bad)
            .into_iter()
            .filter(|index| self.kept.iter().all(|kept| kept.mark.index != *index))
        {
            cx.out.push(Effect::SnapshotRemove { index });
        }
        cx.out.extend(log.compact(self.kept[0].mark.index).map(|end| Effect::SegmentsRetire { end }));
    }

    /// A node that lags asks for a part of a snapshot.
    pub fn on_ask(&mut self, cx: &mut Context<'_>, to: Address, mark: SnapshotMark, offset: u64) {
        let Some(kept) = self.kept.iter_mut().find(|kept| kept.mark == mark) else {
            return cx.send(to, PeerMessage::SnapshotGone { index: mark.index, term: mark.term });
        };
        if self.reads.len() >= SNAPSHOT_READS_MAX {
            return;
        }
        kept.read_us = cx.now.mono_us.max(1);
        let ticket = cx.tickets.next();
        self.reads.insert(ticket, Read { to, mark, offset });
        let length = SNAPSHOT_PART_BYTES_MAX as u32;
        cx.out.push(Effect::SnapshotRead { ticket, index: mark.index, offset, length });
    }

    /// A part was read.
    pub fn on_read(&mut self, cx: &mut Context<'_>, ticket: Ticket, result: Result<Vec<u8>, DiskError>) {
        if let Some(mut failed) = self.failed.take_if(|failed| failed.under_way == Some(ticket)) {
            failed.reread.on_failure();
            self.failed = result.is_err().then_some(Failed { under_way: None, ..failed });
            return;
        }
        // Otherwise it was such an attempt, and its snapshot was replaced meanwhile.
        let Some(Read { to, mark, offset }) = self.reads.remove(&ticket) else { return };
        let SnapshotMark { index, term } = mark;
        match result {
            Ok(data) => cx.send(to, PeerMessage::SnapshotPart { index, term, offset, data }),
            Err(error) => {
                if error != DiskError::Refused {
                    self.note_error(mark, offset);
                }
                cx.send(to, PeerMessage::SnapshotGone { index, term });
            }
        }
    }
}

/// About how many items a snapshot of this state has.
fn items_of(state: &State) -> u64 {
    let (clients, sessions, undelivered) = state.counts();
    clients + sessions + undelivered + 1
}
