//! When a core knows its room. Freeing writes nothing, so a start finds chunks of images that are long gone. Until
//! those are freed again, the core must neither call itself full nor have history evicted.

/// The room counts as known when nothing more was freed for this long. A core asks four times meanwhile.
const QUIET_US: u64 = 2_000_000;

/// Tracks whether a core has freed the stale chunks that it found at its start.
#[derive(Debug, Default)]
pub(super) struct StartupCleanup {
    until_us: Option<u64>,
}

impl StartupCleanup {
    /// Chunks were found.
    pub fn begin(&mut self, now_us: u64) {
        self.until_us = Some(now_us + QUIET_US);
    }

    /// They are still being sorted out.
    pub fn prolong(&mut self, now_us: u64) {
        self.until_us = self.until_us.map(|_| now_us + QUIET_US);
    }

    pub fn on_tick(&mut self, now_us: u64) {
        self.until_us.take_if(|until_us| now_us >= *until_us);
    }

    pub fn is_done(&self) -> bool {
        self.until_us.is_none()
    }
}
