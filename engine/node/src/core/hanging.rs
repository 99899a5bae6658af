//! Notices a disk that hangs: writes are under way, and none ends. The whole node pauses then, as if its process was stopped, and goes
//! on when the disk does.
//!
//! A node that went on answering would stay the home of its receivers, and images would wait for its copy for ever. While it is silent,
//! the others take its place. They do the same for a process that was paused or a machine that is gone, so nothing else has to know.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use logic::seam::limits::DISK_HANGS_US;

use crate::core::clock::Clock;

/// The writes of all cores of a node.
#[derive(Clone, Debug)]
pub(crate) struct Writes {
    clock: Clock,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    under_way: AtomicU64,
    news_us: AtomicU64, // when one ended, or the first one began
}

/// A write that is under way.
#[derive(Debug)]
pub(crate) struct Write(Writes);

impl Writes {
    pub(crate) fn new(clock: Clock) -> Writes {
        Writes { clock, shared: Arc::default() }
    }

    /// A write begins. It ends when the returned value is dropped.
    pub(crate) fn begin(&self) -> Write {
        if self.shared.under_way.load(Ordering::Relaxed) == 0 {
            self.note_news(); // Before it counts, or another core could take a quiet disk for one that hangs.
        }
        self.shared.under_way.fetch_add(1, Ordering::Release);
        Write(self.clone())
    }

    fn note_news(&self) {
        self.shared.news_us.store(self.clock.now().mono_us, Ordering::Release);
    }

    /// Whether the disk hangs.
    pub(crate) fn hang(&self) -> bool {
        self.hang_at(self.clock.now().mono_us)
    }

    fn hang_at(&self, now_us: u64) -> bool {
        self.shared.under_way.load(Ordering::Acquire) > 0
            && now_us >= self.shared.news_us.load(Ordering::Acquire) + DISK_HANGS_US
    }
}

impl Drop for Write {
    fn drop(&mut self) {
        self.0.note_news();
        self.0.shared.under_way.fetch_sub(1, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use logic::seam::limits::DISK_HANGS_US;

    use super::Writes;
    use crate::core::clock::Clock;

    #[test]
    fn disk_hangs_when_writes_are_under_way_and_none_ends() {
        let writes = Writes::new(Clock::start());
        let later_us = || writes.clock.now().mono_us + DISK_HANGS_US;
        assert!(!writes.hang_at(later_us()), "nothing is under way");
        let (one, other) = (writes.begin(), writes.begin());
        assert!(!writes.hang(), "they began just now");
        let hung_us = later_us();
        assert!(writes.hang_at(hung_us));
        while writes.clock.now().mono_us <= hung_us - DISK_HANGS_US {}
        drop(one);
        assert!(!writes.hang_at(hung_us), "one ended since");
        assert!(writes.hang_at(later_us()));
        drop(other);
        assert!(!writes.hang_at(later_us()));
    }
}
