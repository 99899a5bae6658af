//! Schedules secure erasure: when a core overwrites all its free blocks, so that nothing of an erased image is left in
//! them.
//!
//! An erased image may lie where no slot tells: it was moved, or copied to another node, or a smaller image took its
//! first block. So every erasure is followed by a *pass*, on every core of the cluster.
//!
//! ```text
//! Done --an erasure--> Waiting --> Running --> Flushing --it was the last pass--> Done
//!                         ^-----------------------'
//! ```
//! A pass is the last one if all erased bytes were free when it began, and it has left out no file. Only then does the
//! bookmark get the erasure, so a start repeats whatever a crash has cut short.
//!
//! A retired drive waits for the next start, and a file that cannot be written for the next pass.

// An erasure in an archive with `--everywhere` causes a pass, too, since every erasure in the audit trail counts.
// An undo causes no pass. The bookmark needs no record or protocol version, so a start also overwrites what release
// 0.6.0 erased.

use proto::ids::LogIndex;
use proto::time::Timestamp;

use crate::image::store::chunks::ChunkStore;
use crate::io::events::Ticket;
use crate::io::limits::{OVERWRITE_PAUSE, OVERWRITE_STRAYS_WINDOW};
use crate::io::mutant::Mutant;

/// Schedules the passes that overwrite a core's free blocks after an erasure.
#[derive(Debug, Default)]
pub(super) struct EraseSchedule {
    phase: PassPhase,
    /// No erasure that this core knows of has a later record.
    last_erasure: LogIndex,
    /// Nothing is left of the erasures up to this record, on any drive.
    pub overwritten_upto: LogIndex,
    /// A pass that begins before this time is not the last.
    quiet_at: Timestamp,
    /// The last read or write in flight at the erasure. It may pin an extent, so a pass that begins before it has ended
    /// is not the last.
    awaited: Option<Ticket>,
    /// Until then, a copy that no record names may be of an erased image.
    strays_until: Timestamp,
}

#[derive(Clone, Copy, Debug, Default)]
enum PassPhase {
    #[default]
    Done,
    Waiting {
        until: Timestamp,
    },
    Running {
        is_last: bool,
    },
    /// The pass has skipped the blocks of chunks that were being written. Those may not be on the disk yet.
    Flushing {
        is_last: bool,
        awaited: Option<Ticket>,
    },
}

impl EraseSchedule {
    /// Core 0 names a record at or after the last erasure.
    pub fn on_erasure(&mut self, chunks: &mut ChunkStore, index: LogIndex, now: Timestamp) {
        if index > self.last_erasure.max(self.overwritten_upto) {
            self.last_erasure = index;
            self.strays_until = now + OVERWRITE_STRAYS_WINDOW;
            self.schedule_pass(chunks, now);
            if Mutant::ErasureNotedEarly.is_planted() {
                self.overwritten_upto = index;
            }
        }
    }

    /// A newly loaded chunk file may hold erased bytes, so a pending erasure needs another pass.
    pub fn on_file_found(&mut self, chunks: &mut ChunkStore, now: Timestamp) {
        if self.last_erasure > self.overwritten_upto {
            self.strays_until = now + OVERWRITE_STRAYS_WINDOW;
            self.schedule_pass(chunks, now);
        }
    }

    /// An unclaimed copy or a spare was dropped. Soon after an erasure, that needs another pass.
    pub fn on_surplus_dropped(&mut self, chunks: &mut ChunkStore, now: Timestamp) {
        if now < self.strays_until {
            self.overwritten_upto = self.overwritten_upto.min(LogIndex(self.last_erasure.0 - 1));
            self.schedule_pass(chunks, now);
        }
    }

    /// Whether the next tick begins a pass.
    pub fn is_due(&self, now: Timestamp) -> bool {
        matches!(self.phase, PassPhase::Waiting { until } if now >= until)
    }

    /// Advances the pass. `is_reconciled`: the core has asked core 0 about all chunks that it found at its start.
    pub fn on_tick(&mut self, chunks: &mut ChunkStore, is_reconciled: bool, now: Timestamp) {
        self.phase = match self.phase {
            PassPhase::Waiting { until } if now >= until => {
                if !Mutant::OnlyErasedExtents.is_planted() {
                    chunks.drives.begin_pass();
                }
                PassPhase::Running { is_last: is_reconciled && now >= self.quiet_at && chunks.has_ended(self.awaited) }
            }
            PassPhase::Running { is_last } if chunks.drives.is_pass_over() => PassPhase::Flushing {
                is_last: is_last && chunks.drives.was_pass_complete(),
                awaited: chunks.last_transfer(),
            },
            PassPhase::Flushing { is_last: false, .. } => PassPhase::Waiting { until: now + OVERWRITE_PAUSE },
            PassPhase::Flushing { awaited, .. } if chunks.has_ended(awaited) => {
                chunks.drives.set_erase_pending(false);
                if !chunks.drives.has_retired() && !chunks.drives.may_hide_chunks() {
                    self.overwritten_upto = self.last_erasure;
                }
                PassPhase::Done
            }
            phase @ (PassPhase::Done
            | PassPhase::Waiting { .. }
            | PassPhase::Running { .. }
            | PassPhase::Flushing { .. }) => phase,
        };
    }

    fn schedule_pass(&mut self, chunks: &mut ChunkStore, now: Timestamp) {
        chunks.drives.set_erase_pending(true);
        self.quiet_at = now + OVERWRITE_PAUSE;
        self.awaited = chunks.last_transfer();
        match &mut self.phase {
            PassPhase::Done => self.phase = PassPhase::Waiting { until: self.quiet_at },
            PassPhase::Waiting { .. } => {} // A stream of erasures must not put the pass off.
            PassPhase::Running { is_last } | PassPhase::Flushing { is_last, .. } => *is_last = false,
        }
    }
}
