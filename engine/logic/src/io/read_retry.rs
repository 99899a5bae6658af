//! The retry policy for a failed read of the log or a snapshot, and when the error counts as permanent.

use std::time::Duration;

use crate::io::limits::{READ_RETRIES_MAX, READ_RETRY, TICK};
use crate::io::mutant::Mutant;

/// The retry state of one unreadable part of the log or a snapshot.
#[derive(Debug, Default)]
pub(crate) struct ReadRetry {
    waited: Duration,
    failures: u32,
}

impl ReadRetry {
    pub fn on_tick(&mut self) {
        self.waited += TICK;
    }

    /// Whether to try now.
    pub fn take_due(&mut self) -> bool {
        let is_due = self.waited >= READ_RETRY;
        if is_due {
            self.waited = Duration::ZERO;
        }
        is_due
    }

    pub fn on_failure(&mut self) {
        self.failures = self.failures.saturating_add(1);
    }

    /// Whether the part should be replaced.
    pub fn is_permanent(&self) -> bool {
        self.failures >= READ_RETRIES_MAX || Mutant::LogErrorIsCorruption.is_planted()
    }
}
