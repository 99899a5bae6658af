//! Scrubs the log and the snapshots, pass after pass, at a bounded rate. `log::scrub` handles corruption in the log. A
//! corrupt root is dropped, and another snapshot is taken. That also carries over the pages of a corrupt page file.
//!
//! ```text
//! idle -- pass_interval --> log, from its first entry to its last durable one --> snapshots, the oldest first --> idle
//! ```
//! Only one read runs at a time. A start reads the whole log itself, so a pass that it interrupts continues with the
//! snapshots.
//!
//! A running node has its rows in memory, so only this scrub notices a damaged page of rows before the next start.

use std::time::Duration;

use proto::ids::{ClusterId, LogIndex};
use proto::limits::{BLOCK_BYTES, SNAPSHOT_PART_BYTES_MAX};

use crate::group::log::{LogStore, SnapshotId};
use crate::group::snapshot::layout::SnapshotHeader;
use crate::group::snapshot::load::SnapshotChecker;
use crate::group::snapshot::local::LocalSnapshots;
use crate::io::bookmark::ScrubProgress;
use crate::io::context::Context;
use crate::io::events::{DiskError, Effect, Now, PageFile, SnapshotFile, Ticket};
use crate::io::limits::SCRUB_GROUP_TICK_BYTES;

/// Progress of a pass.
pub(super) struct GroupScrub {
    cluster: ClusterId,
    /// Least time between the starts of two passes; zero for no passes.
    pass_interval: Duration,
    /// When the next pass begins; set at the first tick.
    next: Option<Now>,
    phase: ScrubPhase,
    /// Bytes of snapshots that may still be read in this tick.
    bytes: u32,
}

enum ScrubPhase {
    Idle,
    Log,
    Snapshots(SnapshotFile), // All files up to this one were read, in the order of `rank`.
    Snapshot(Box<FileScrub>),
}

/// A file that is good up to `offset`.
struct FileScrub {
    file: SnapshotFile,
    /// The snapshot's id, if the file is a root.
    id: Option<SnapshotId>,
    offset: u64,
    checker: SnapshotChecker,
    in_flight: Option<Ticket>,
}

impl GroupScrub {
    pub fn new(pass_interval: Duration, cluster: ClusterId) -> GroupScrub {
        GroupScrub { cluster, pass_interval, next: None, phase: ScrubPhase::Idle, bytes: 0 }
    }

    pub fn progress(&self) -> Option<ScrubProgress<LogIndex>> {
        let cursor = match &self.phase {
            ScrubPhase::Idle => None,
            ScrubPhase::Log => Some(LogIndex(0)),
            ScrubPhase::Snapshots(file) => Some(done_upto(*file)),
            ScrubPhase::Snapshot(reading) => Some(LogIndex(rank(reading.file).0.0.saturating_sub(1))),
        };
        Some(ScrubProgress { due: self.next?.wall, cursor })
    }

    pub fn resume(&mut self, progress: ScrubProgress<LogIndex>, now: Now) {
        self.next = Some(progress.next_pass(now, self.pass_interval));
        self.phase = match progress.cursor {
            Some(index) if !self.pass_interval.is_zero() => ScrubPhase::Snapshots(SnapshotFile::Root(index)),
            _ => ScrubPhase::Idle,
        };
    }

    /// Continues a pass, or begins one when it is due.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, log: &mut LogStore, snapshots: &LocalSnapshots) {
        let due = self.next.get_or_insert(cx.now + self.pass_interval).mono;
        if matches!(self.phase, ScrubPhase::Idle) {
            if self.pass_interval.is_zero() || cx.now.mono < due {
                return;
            }
            self.next = Some(cx.now + self.pass_interval);
            self.phase = ScrubPhase::Log;
            log.begin_scrub();
        }
        self.bytes = SCRUB_GROUP_TICK_BYTES;
        log.limit_scrub(SCRUB_GROUP_TICK_BYTES);
        if matches!(self.phase, ScrubPhase::Log) && !log.is_scrubbing() {
            self.phase = ScrubPhase::Snapshots(SnapshotFile::Root(LogIndex(0)));
        }
        self.read_on(cx, snapshots);
    }

    /// Requests the next part of a snapshot, or ends the pass.
    fn read_on(&mut self, cx: &mut Context<'_>, snapshots: &LocalSnapshots) {
        if let ScrubPhase::Snapshots(upto) = self.phase {
            let Some(reading) = self.next_after(upto, snapshots) else {
                self.phase = ScrubPhase::Idle;
                return tracing::debug!("log and snapshots were read again");
            };
            self.phase = ScrubPhase::Snapshot(Box::new(reading));
        }
        let ScrubPhase::Snapshot(reading) = &mut self.phase else { return };
        let length = SNAPSHOT_PART_BYTES_MAX as u32;
        if reading.in_flight.is_some() || self.bytes < length {
            return;
        }
        if !reading.is_kept(snapshots) || snapshots.lastingly_unreadable().is_some() {
            self.phase = ScrubPhase::Snapshots(reading.file);
            return; // It was removed meanwhile, or a new one is due: the next one follows with the next tick.
        }
        if snapshots.is_unreadable() {
            return;
        }
        let ticket = cx.tickets.next();
        reading.in_flight = Some(ticket);
        cx.out.push(Effect::SnapshotRead { ticket, file: reading.file, offset: reading.offset, length });
    }

    fn next_after(&self, upto: SnapshotFile, snapshots: &LocalSnapshots) -> Option<FileScrub> {
        let root = snapshots.kept_after(done_upto(upto));
        let files = snapshots.files.files_from(PageFile { index: rank(upto).0, part: 0 });
        let copy = files.flat_map(PageFile::copies).find(|copy| rank(*copy) > rank(upto));
        let file =
            copy.into_iter().chain(root.map(|id| SnapshotFile::Root(id.index))).min_by_key(|file| rank(*file))?;
        let (id, checker) = match file {
            SnapshotFile::Pages(pages, _) => (None, SnapshotChecker::for_pages(pages, self.cluster)),
            SnapshotFile::Root(_) => (root, SnapshotChecker::new(SnapshotHeader { id: root?, cluster: self.cluster })),
        };
        Some(FileScrub { file, id, offset: 0, checker, in_flight: None })
    }

    /// A part of a snapshot was read, for the scrub or for a node that lags.
    pub fn on_read(
        &mut self,
        cx: &mut Context<'_>,
        snapshots: &mut LocalSnapshots,
        ticket: Ticket,
        result: Result<Vec<u8>, DiskError>,
    ) {
        let reading = match &mut self.phase {
            ScrubPhase::Snapshot(reading) if reading.in_flight == Some(ticket) => reading,
            _ => return snapshots.on_read(cx, ticket, result),
        };
        reading.in_flight = None;
        let file = reading.file;
        if !reading.is_kept(snapshots) {
            self.phase = ScrubPhase::Snapshots(file);
            return self.read_on(cx, snapshots);
        }
        let fault = match result {
            // The snapshot may be good: the next pass reads it again.
            Err(DiskError::Refused) => {
                self.phase = ScrubPhase::Snapshots(file);
                return;
            }
            Err(_) if let Some(id) = reading.id => return snapshots.note_error(id, reading.offset),
            Err(_) => Some("it cannot be read".to_owned()),
            Ok(bytes) => {
                reading.offset += bytes.len() as u64;
                self.bytes = self.bytes.saturating_sub(bytes.len().max(BLOCK_BYTES) as u32);
                let is_end = bytes.len() < SNAPSHOT_PART_BYTES_MAX;
                match reading.checker.feed(&bytes) {
                    Err(error) => Some(error.to_string()),
                    Ok(()) if is_end && !reading.checker.is_complete() => Some("it ends too early".to_owned()),
                    Ok(()) => None,
                }
            }
        };
        let is_over = fault.is_some() || reading.checker.is_complete();
        if let (Some(_), SnapshotFile::Pages(pages, _)) = (&fault, file) {
            snapshots.files.note_damaged(pages);
        } else if let (Some(fault), Some(id)) = (fault, reading.id) {
            tracing::error!(index = id.index.0, %fault, "a snapshot is corrupt and will be replaced. Check the disk");
            snapshots.drop_bad(id);
        }
        if is_over {
            self.phase = ScrubPhase::Snapshots(file);
        }
        self.read_on(cx, snapshots);
    }
}

impl FileScrub {
    fn is_kept(&self, snapshots: &LocalSnapshots) -> bool {
        match self.file {
            SnapshotFile::Pages(file, _) => snapshots.files.has(file),
            SnapshotFile::Root(_) => self.id.is_some_and(|id| snapshots.is_kept(id)),
        }
    }
}

/// The order in which files were written: a snapshot's pages, then its root.
fn rank(file: SnapshotFile) -> (LogIndex, SnapshotFile) {
    let (SnapshotFile::Pages(PageFile { index, .. }, _) | SnapshotFile::Root(index)) = file;
    (index, file)
}

/// The last index whose files are all read when this one is.
fn done_upto(file: SnapshotFile) -> LogIndex {
    match file {
        SnapshotFile::Pages(pages, _) => LogIndex(pages.index.0.saturating_sub(1)),
        SnapshotFile::Root(index) => index,
    }
}
