//! When a core overwrites all its free blocks, so that nothing of an erased image is left in them.
//!
//! An erased image may lie where no slot tells: it was moved, or copied to another node, or a smaller image took its
//! first block. So every erasure is followed by a *pass*, on every core of the cluster.
//!
//! ```text
//! Done --an erasure--> Waiting --> Passing --> Landing --it was the last pass--> Done
//!                         ^-----------------------'
//! ```
//! A pass is the last one if all erased bytes were free when it began, and it has left out no file. Only then does the
//! bookmark get the erasure, so a start repeats whatever a crash has cut short.

use proto::ids::LogIndex;

use crate::image::store::chunks::Chunks;
use crate::seam::io::Ticket;
use crate::seam::limits::{OVERWRITE_PAUSE_US, OVERWRITE_STRAYS_US};
use crate::seam::mutant::Mutant;

/// Schedules the passes that overwrite a core's free blocks after an erasure.
#[derive(Debug, Default)]
pub(super) struct Overwriting {
    stage: Stage,
    /// No erasure that this core knows of has a later record.
    heard: LogIndex,
    /// Nothing is left of the erasures up to this record, on any drive.
    pub noted: LogIndex,
    /// A pass that begins earlier is not the last.
    quiet_us: u64,
    /// Nor is one that begins before the reads and writes up to this one have ended: they keep extents.
    awaited: Option<Ticket>,
    /// Until then, a copy that no record names may be of an erased image.
    strays_until_us: u64,
}

#[derive(Clone, Copy, Debug, Default)]
enum Stage {
    #[default]
    Done,
    Waiting {
        until_us: u64,
    },
    Passing {
        is_last: bool,
    },
    /// The pass has skipped the blocks of chunks that were being written. Those may not be on the disk yet.
    Landing {
        is_last: bool,
        awaited: Option<Ticket>,
    },
}

impl Overwriting {
    /// Core 0 names a record at or after the last erasure.
    pub fn on_erasure(&mut self, chunks: &mut Chunks, index: LogIndex, now_us: u64) {
        if index > self.heard.max(self.noted) {
            self.heard = index;
            self.strays_until_us = now_us + OVERWRITE_STRAYS_US;
            self.owe(chunks, now_us);
            if Mutant::ErasureNotedEarly.is_planted() {
                self.noted = index;
            }
        }
    }

    /// A chunk file was read.
    pub fn on_file_found(&mut self, chunks: &mut Chunks, now_us: u64) {
        if self.heard > self.noted {
            self.strays_until_us = now_us + OVERWRITE_STRAYS_US;
            self.owe(chunks, now_us);
        }
    }

    /// A copy that no record names was dropped, or a spare.
    pub fn on_stray(&mut self, chunks: &mut Chunks, now_us: u64) {
        if now_us < self.strays_until_us {
            self.noted = self.noted.min(LogIndex(self.heard.0 - 1));
            self.owe(chunks, now_us);
        }
    }

    /// Whether the next tick begins a pass.
    pub fn is_due(&self, now_us: u64) -> bool {
        matches!(self.stage, Stage::Waiting { until_us } if now_us >= until_us)
    }

    /// Time passes. `is_sorted_out`: the core has asked about all chunks that its start has found.
    pub fn on_tick(&mut self, chunks: &mut Chunks, is_sorted_out: bool, now_us: u64) {
        self.stage = match self.stage {
            Stage::Waiting { until_us } if now_us >= until_us => {
                if !Mutant::OnlyErasedExtents.is_planted() {
                    chunks.space.begin_pass();
                }
                Stage::Passing { is_last: is_sorted_out && now_us >= self.quiet_us && chunks.has_ended(self.awaited) }
            }
            Stage::Passing { is_last } if chunks.space.is_pass_over() => {
                Stage::Landing { is_last: is_last && chunks.space.was_pass_whole(), awaited: chunks.last_transfer() }
            }
            Stage::Landing { is_last: false, .. } => Stage::Waiting { until_us: now_us + OVERWRITE_PAUSE_US },
            Stage::Landing { awaited, .. } if chunks.has_ended(awaited) => {
                chunks.space.owe_overwriting(false);
                if !chunks.space.has_retired() && !chunks.space.may_hide_chunks() {
                    self.noted = self.heard;
                }
                Stage::Done
            }
            stage @ (Stage::Done | Stage::Waiting { .. } | Stage::Passing { .. } | Stage::Landing { .. }) => stage,
        };
    }

    fn owe(&mut self, chunks: &mut Chunks, now_us: u64) {
        chunks.space.owe_overwriting(true);
        self.quiet_us = now_us + OVERWRITE_PAUSE_US;
        self.awaited = chunks.last_transfer();
        match &mut self.stage {
            Stage::Done => self.stage = Stage::Waiting { until_us: self.quiet_us },
            Stage::Waiting { .. } => {} // A stream of erasures must not put the pass off.
            Stage::Passing { is_last } | Stage::Landing { is_last, .. } => *is_last = false,
        }
    }
}
