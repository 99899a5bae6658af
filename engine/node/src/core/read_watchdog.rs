//! Times out one core's reads on one drive, so that a read which never ends blocks nothing.
//!
//! A read is *late* when neither it nor an earlier one has ended for `DRIVE_HANG_TIMEOUT`. So a long queue on a slow
//! drive is waited for, but a read that others keep overtaking is not. Time is counted in ticks, so that a pause of the
//! process is not blamed on the drive.
//!
//! A late read is reported to logic as failed, which does not mean that the bytes are corrupt. The kernel keeps its
//! buffer until the read ends. Its result is then dropped, since the extent may have been reused for another chunk.

// A late read of the log or a snapshot is only repeated, since an error there would count as damage.

use std::collections::BTreeMap;
use std::time::Duration;

use logic::io::events::{Extent, SegmentId, SnapshotFile, Ticket};
use logic::io::limits::TICK;

use crate::core::read_faults::LateRead;
use crate::limits::{DRIVE_HANG_TIMEOUT, LATE_READS_MAX};

/// An `Effect::ChunkRead`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChunkRead {
    pub ticket: Ticket,
    pub extent: Extent,
    pub length: u32,
}

/// What is read with one request.
#[derive(Clone, Debug)]
pub(crate) enum ReadTarget {
    /// Adjacent chunks in one file.
    Chunks(Vec<ChunkRead>),
    Log {
        ticket: Ticket,
        segment: SegmentId,
    },
    Snapshot {
        ticket: Ticket,
        file: SnapshotFile,
    },
}

/// Reads are numbered in the order in which they begin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReadId(u64);

#[derive(Default)]
pub(crate) struct ReadWatchdog {
    next: ReadId,
    awaited: BTreeMap<ReadId, PendingRead>,
    late: BTreeMap<ReadId, (ReadTarget, LateRead)>,
    earliest_ended: Option<ReadId>, // since the last tick
    is_silent: bool,                // none has ended since one became late
}

struct PendingRead {
    target: ReadTarget,
    silent_for: Duration,
}

impl ReadTarget {
    fn overlaps(&self, other: &ReadTarget) -> bool {
        match (self, other) {
            (ReadTarget::Chunks(ours), ReadTarget::Chunks(theirs)) => {
                ours.iter().any(|our| theirs.iter().any(|their| our.extent == their.extent))
            }
            (ReadTarget::Log { segment, .. }, ReadTarget::Log { segment: other, .. }) => segment == other,
            (ReadTarget::Snapshot { file, .. }, ReadTarget::Snapshot { file: other, .. }) => file == other,
            (ReadTarget::Chunks(_) | ReadTarget::Log { .. } | ReadTarget::Snapshot { .. }, _) => false,
        }
    }
}

impl ReadWatchdog {
    /// Registers a read. Returns the target as an error if the read must fail at once, because it would most likely
    /// hang too, and pin another buffer.
    pub(crate) fn begin(&mut self, target: ReadTarget) -> Result<ReadId, ReadTarget> {
        // On an unresponsive drive, only one read at a time probes whether other places can still be read.
        let is_on_trial = self.is_silent && !self.awaited.is_empty();
        if is_on_trial
            || self.late.len() >= LATE_READS_MAX
            || self.late.values().any(|(late, _)| late.overlaps(&target))
        {
            return Err(target);
        }
        let id = self.next;
        self.next.0 += 1;
        self.awaited.insert(id, PendingRead { target, silent_for: Duration::ZERO });
        Ok(id)
    }

    /// Completes a read. Returns its target, unless the read was late.
    pub(crate) fn end(&mut self, id: ReadId) -> Option<ReadTarget> {
        self.is_silent = false;
        self.earliest_ended = Some(self.earliest_ended.map_or(id, |earliest| earliest.min(id)));
        self.late.remove(&id);
        self.awaited.remove(&id).map(|awaited| awaited.target)
    }

    /// Calls `on_late` for each read that has become late, and keeps what that returns until the read ends.
    pub(crate) fn on_tick(&mut self, mut on_late: impl FnMut(&ReadTarget) -> LateRead) {
        let earliest_ended = self.earliest_ended.take();
        let is_late = |id: &ReadId, read: &mut PendingRead| {
            let has_moved_up = earliest_ended.is_some_and(|ended| ended < *id);
            read.silent_for = if has_moved_up { Duration::ZERO } else { read.silent_for + TICK };
            read.silent_for >= DRIVE_HANG_TIMEOUT
        };
        for (id, PendingRead { target, .. }) in self.awaited.extract_if(.., is_late) {
            self.is_silent = true;
            let late = on_late(&target);
            self.late.insert(id, (target, late));
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use logic::io::events::{DriveId, FileId};

    use super::*;
    use crate::core::read_faults::ReadFaults;

    const TIMEOUT_TICKS: u64 = (DRIVE_HANG_TIMEOUT.as_micros() / TICK.as_micros()) as u64;

    fn chunk(block: u32) -> ReadTarget {
        let extent = Extent { file: FileId(1), block, blocks: 1 };
        ReadTarget::Chunks(vec![ChunkRead { ticket: Ticket(block.into()), extent, length: 1 }])
    }

    /// Returns how many reads have become late.
    fn pass(reads: &mut ReadWatchdog, ticks: u64) -> usize {
        let faults = ReadFaults::default();
        let mut count = 0;
        for _ in 0..ticks {
            reads.on_tick(|_| {
                count += 1;
                faults.note_late(DriveId(0), "file".into())
            });
        }
        count
    }

    #[test]
    fn long_queue_on_a_slow_drive_is_waited_for() {
        let mut reads = ReadWatchdog::default();
        let queue = Vec::from_iter((0..5).map(|block| reads.begin(chunk(block)).unwrap()));
        for id in queue {
            assert_eq!(pass(&mut reads, TIMEOUT_TICKS - 1), 0);
            assert!(reads.end(id).is_some());
        }
    }

    #[test]
    fn read_that_others_overtake_is_late_once_and_only_its_chunk_is_avoided() {
        let mut reads = ReadWatchdog::default();
        let stuck = reads.begin(chunk(0)).unwrap();
        let mut late = 0;
        for _ in 0..3 * TIMEOUT_TICKS {
            let other = reads.begin(chunk(1)).unwrap();
            assert!(reads.end(other).is_some());
            late += pass(&mut reads, 1);
        }
        assert_eq!(late, 1);
        assert!(reads.begin(chunk(0)).is_err());
        assert!(reads.end(stuck).is_none(), "its result is dropped");
        assert!(reads.begin(chunk(0)).is_ok());
    }

    #[test]
    fn silent_drive_gets_one_read_at_a_time_and_then_none_until_it_answers() {
        let mut reads = ReadWatchdog::default();
        let mut stuck = Vec::new();
        for block in 0..LATE_READS_MAX as u32 {
            stuck.push(reads.begin(chunk(block)).unwrap());
            assert!(block == 0 || reads.begin(chunk(100)).is_err());
            assert_eq!(pass(&mut reads, TIMEOUT_TICKS), 1);
        }
        assert!(reads.begin(chunk(100)).is_err());
        assert!(stuck.into_iter().all(|id| reads.end(id).is_none()));
        assert!(reads.begin(chunk(100)).is_ok() && reads.begin(chunk(101)).is_ok());
    }
}
