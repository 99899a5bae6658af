//! When a part of the log or of a snapshot is read again after an error, and when the error counts as lasting.

use crate::seam::limits::{REREAD_US, REREADS_MAX, TICK_US};
use crate::seam::mutant::Mutant;

/// The attempts at one part.
#[derive(Debug, Default)]
pub(crate) struct Reread {
    waited_us: u64,
    failures: u32,
}

impl Reread {
    pub fn on_tick(&mut self) {
        self.waited_us += TICK_US;
    }

    /// Whether to try now.
    pub fn take_due(&mut self) -> bool {
        let is_due = self.waited_us >= REREAD_US;
        if is_due {
            self.waited_us = 0;
        }
        is_due
    }

    pub fn on_failure(&mut self) {
        self.failures = self.failures.saturating_add(1);
    }

    /// Whether the part should be replaced.
    pub fn is_lasting(&self) -> bool {
        self.failures >= REREADS_MAX || Mutant::LogErrorIsRot.is_planted()
    }
}
