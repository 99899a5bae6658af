//! Reads the log and the snapshots again, pass after pass, at a bounded rate. `log::scrub` handles corruption in the
//! log. A corrupt snapshot is dropped, and another one is taken.
//!
//! ```text
//! idle -- pass_us --> log, from its first entry to its last durable one --> snapshots, the oldest first --> idle
//! ```
//! Only one read runs at a time. A start reads the whole log itself, so a pass that it interrupts continues with the snapshots.

use proto::ids::{ClusterId, LogIndex};
use proto::limits::SNAPSHOT_PART_BYTES_MAX;

use crate::group::log::{Log, SnapshotMark};
use crate::group::snapshot::layout::SnapshotHeader;
use crate::group::snapshot::load::Checking;
use crate::group::snapshot::local::Local;
use crate::seam::bookmark::Progress;
use crate::seam::context::Context;
use crate::seam::io::{DiskError, Effect, Now, Ticket};
use crate::seam::limits::SCRUB_GROUP_TICK_BYTES;

/// Progress of a pass.
pub(super) struct Scrub {
    cluster: ClusterId,
    pass_us: u64,      // least time between the starts of two passes; 0 for no passes
    next: Option<Now>, // when the next pass begins; drawn with the first tick
    phase: Phase,
    bytes: u32, // of snapshots that may still be read in this tick
}

enum Phase {
    Idle,
    Log,
    Snapshots(LogIndex), // all up to this one were read
    Snapshot(Box<Reading>),
}

/// A snapshot that is good up to `offset`.
struct Reading {
    mark: SnapshotMark,
    offset: u64,
    checking: Checking,
    under_way: Option<Ticket>,
}

impl Scrub {
    pub fn new(pass_us: u64, cluster: ClusterId) -> Scrub {
        Scrub { cluster, pass_us, next: None, phase: Phase::Idle, bytes: 0 }
    }

    pub fn progress(&self) -> Option<Progress<LogIndex>> {
        let at = match &self.phase {
            Phase::Idle => None,
            Phase::Log => Some(LogIndex(0)),
            Phase::Snapshots(upto) => Some(*upto),
            Phase::Snapshot(reading) => Some(LogIndex(reading.mark.index.0 - 1)),
        };
        Some(Progress { due_ms: self.next?.wall_ms, at })
    }

    pub fn resume(&mut self, progress: Progress<LogIndex>, now: Now) {
        self.next = Some(progress.due(now, self.pass_us));
        self.phase = progress.at.filter(|_| self.pass_us > 0).map_or(Phase::Idle, Phase::Snapshots);
    }

    /// Time passes: continues a pass, or begins one.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, log: &mut Log, snapshots: &Local) {
        let next_us = self.next.get_or_insert(cx.now.after(self.pass_us)).mono_us;
        if matches!(self.phase, Phase::Idle) {
            if self.pass_us == 0 || cx.now.mono_us < next_us {
                return;
            }
            self.next = Some(cx.now.after(self.pass_us));
            self.phase = Phase::Log;
            log.begin_scrub();
        }
        self.bytes = SCRUB_GROUP_TICK_BYTES;
        log.limit_scrub(SCRUB_GROUP_TICK_BYTES);
        if matches!(self.phase, Phase::Log) && !log.is_scrubbing() {
            self.phase = Phase::Snapshots(LogIndex(0));
        }
        self.read_on(cx, snapshots);
    }

    /// Requests the next part of a snapshot, or ends the pass.
    fn read_on(&mut self, cx: &mut Context<'_>, snapshots: &Local) {
        if let Phase::Snapshots(upto) = self.phase {
            let Some(mark) = snapshots.kept_after(upto) else {
                self.phase = Phase::Idle;
                return tracing::debug!("log and snapshots were read again");
            };
            let checking = Checking::new(SnapshotHeader { mark, cluster: self.cluster });
            self.phase = Phase::Snapshot(Box::new(Reading { mark, offset: 0, checking, under_way: None }));
        }
        let Phase::Snapshot(reading) = &mut self.phase else { return };
        let length = SNAPSHOT_PART_BYTES_MAX as u32;
        if reading.under_way.is_some() || self.bytes < length {
            return;
        }
        if !snapshots.is_kept(reading.mark) || snapshots.lastingly_unreadable().is_some() {
            self.phase = Phase::Snapshots(reading.mark.index);
            return; // It was removed meanwhile, or a new one is due: the next one follows with the next tick.
        }
        if snapshots.is_unreadable() {
            return;
        }
        self.bytes -= length;
        let ticket = cx.tickets.next();
        reading.under_way = Some(ticket);
        cx.out.push(Effect::SnapshotRead { ticket, index: reading.mark.index, offset: reading.offset, length });
    }

    /// A part of a snapshot was read, for the scrub or for a node that lags.
    pub fn on_read(
        &mut self,
        cx: &mut Context<'_>,
        snapshots: &mut Local,
        ticket: Ticket,
        result: Result<Vec<u8>, DiskError>,
    ) {
        let reading = match &mut self.phase {
            Phase::Snapshot(reading) if reading.under_way == Some(ticket) => reading,
            _ => return snapshots.on_read(cx, ticket, result),
        };
        reading.under_way = None;
        let mark = reading.mark;
        if !snapshots.is_kept(mark) {
            self.phase = Phase::Snapshots(mark.index);
            return self.read_on(cx, snapshots);
        }
        let fault = match result {
            // The snapshot may be good: the next pass reads it again.
            Err(DiskError::Refused) => {
                self.phase = Phase::Snapshots(mark.index);
                return;
            }
            Err(_) => return snapshots.note_error(mark, reading.offset),
            Ok(bytes) => {
                reading.offset += bytes.len() as u64;
                let is_end = bytes.len() < SNAPSHOT_PART_BYTES_MAX;
                match reading.checking.feed(&bytes) {
                    Err(error) => Some(error.to_string()),
                    Ok(()) if is_end && !reading.checking.is_whole() => Some("it ends too early".to_owned()),
                    Ok(()) => None,
                }
            }
        };
        let is_over = fault.is_some() || reading.checking.is_whole();
        if let Some(fault) = fault {
            tracing::error!(index = mark.index.0, %fault, "a snapshot is corrupt and will be replaced. Check the disk");
            snapshots.drop_bad(mark);
        }
        if is_over {
            self.phase = Phase::Snapshots(mark.index);
        }
        self.read_on(cx, snapshots);
    }
}
