//! Tracks the cleanup after a start. Freeing writes nothing, so a start finds chunks of images that are long gone.
//! Until those are freed again, the core does not know its free space: it must neither call itself full nor have
//! history evicted.

use std::time::Duration;

use proto::time::Timestamp;

/// The free space counts as known when nothing more was freed for this long. A core asks four times meanwhile.
const QUIET_TIME: Duration = Duration::from_secs(2);

/// Tracks whether a core has freed the stale chunks that it found at its start.
#[derive(Debug, Default)]
pub(super) struct StartupCleanup {
    until: Option<Timestamp>,
}

impl StartupCleanup {
    /// Starts the cleanup, since chunks were found on disk.
    pub fn begin(&mut self, now: Timestamp) {
        self.until = Some(now + QUIET_TIME);
    }

    /// Restarts the quiet time, if the cleanup is still running.
    pub fn prolong(&mut self, now: Timestamp) {
        self.until = self.until.map(|_| now + QUIET_TIME);
    }

    pub fn on_tick(&mut self, now: Timestamp) {
        self.until.take_if(|until| now >= *until);
    }

    pub fn is_done(&self) -> bool {
        self.until.is_none()
    }
}
