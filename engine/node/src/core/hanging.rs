//! Notices a disk that hangs: writes are under way on a drive, and none ends. The whole node pauses then, as if its process was stopped,
//! and goes on when the disk does, or when that drive is retired.
//!
//! A node that went on answering would stay the home of its receivers, and images would wait for its copy for ever. While it is silent,
//! the others take its place. They do the same for a process that was paused or a machine that is gone, so nothing else has to know.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use logic::seam::io::DriveId;
use logic::seam::limits::DISK_HANGS_US;

use crate::core::clock::Clock;

/// The writes of all cores of a node.
#[derive(Clone, Debug)]
pub(crate) struct Writes {
    clock: Clock,
    drives: Arc<BTreeMap<DriveId, Shared>>,
}

#[derive(Debug, Default)]
struct Shared {
    under_way: AtomicU64,
    is_retired: AtomicBool,
    news_us: AtomicU64, // when one ended, or the first one began
}

/// A write that is under way.
#[derive(Debug)]
pub(crate) struct Write<'a> {
    clock: Clock,
    drive: &'a Shared,
}

impl Writes {
    pub(crate) fn new(clock: Clock, drives: impl IntoIterator<Item = DriveId>) -> Writes {
        Writes { clock, drives: Arc::new(drives.into_iter().map(|drive| (drive, Shared::default())).collect()) }
    }

    /// A write begins. It ends when the returned value is dropped.
    pub(crate) fn begin(&self, drive: DriveId) -> Write<'_> {
        let write = Write { clock: self.clock, drive: &self.drives[&drive] };
        if write.drive.under_way.load(Ordering::Relaxed) == 0 {
            write.note_news(); // Before it counts, or another core could take a quiet disk for one that hangs.
        }
        write.drive.under_way.fetch_add(1, Ordering::Release);
        write
    }

    /// Whether a disk hangs.
    pub(crate) fn hang(&self) -> bool {
        self.hang_at(self.clock.now().mono_us)
    }

    /// Whether the disk of the data directory hangs.
    pub(crate) fn hang_on_data(&self) -> bool {
        self.drives[&DriveId(0)].hangs_at(self.clock.now().mono_us)
    }

    /// A file was made on this drive, which shows that it works.
    pub(crate) fn note_new_file(&self, drive: DriveId) {
        self.drives[&drive].news_us.store(self.clock.now().mono_us, Ordering::Release);
    }

    /// How long no core has had news of this drive.
    pub(crate) fn silent_us(&self, drive: DriveId) -> u64 {
        self.clock.now().mono_us.saturating_sub(self.drives[&drive].news_us.load(Ordering::Acquire))
    }

    /// No core may confirm a write on this drive any more. Returns whether that is news.
    pub(crate) fn retire(&self, drive: DriveId) -> bool {
        !self.drives[&drive].is_retired.swap(true, Ordering::AcqRel)
    }

    pub(crate) fn is_retired(&self, drive: DriveId) -> bool {
        self.drives[&drive].is_retired.load(Ordering::Acquire)
    }

    fn hang_at(&self, now_us: u64) -> bool {
        self.drives.values().any(|drive| drive.hangs_at(now_us))
    }
}

impl Shared {
    fn hangs_at(&self, now_us: u64) -> bool {
        self.under_way.load(Ordering::Acquire) > 0
            && now_us >= self.news_us.load(Ordering::Acquire) + DISK_HANGS_US
            && !self.is_retired.load(Ordering::Acquire)
    }
}

impl Write<'_> {
    fn note_news(&self) {
        self.drive.news_us.store(self.clock.now().mono_us, Ordering::Release);
    }
}

impl Drop for Write<'_> {
    fn drop(&mut self) {
        self.note_news();
        self.drive.under_way.fetch_sub(1, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering::Relaxed;

    use logic::seam::io::DriveId;
    use logic::seam::limits::DISK_HANGS_US;

    use super::Writes;
    use crate::core::clock::Clock;

    #[test]
    fn work_of_any_core_ends_the_silence_of_a_drive() {
        let writes = Writes::new(Clock::start(), [DriveId(0), DriveId(1), DriveId(2)]);
        let other_core = writes.clone();
        std::thread::sleep(std::time::Duration::from_millis(2));
        drop(other_core.begin(DriveId(1)));
        other_core.note_new_file(DriveId(2));
        let [idle, written, extended] = [0, 1, 2].map(|id| writes.drives[&DriveId(id)].news_us.load(Relaxed));
        assert!(idle < written && idle < extended);
        assert!(writes.silent_us(DriveId(0)) >= 2000);
    }

    #[test]
    fn disk_hangs_when_writes_are_under_way_and_none_ends() {
        let writes = Writes::new(Clock::start(), [DriveId(0), DriveId(3)]);
        let later_us = || writes.clock.now().mono_us + DISK_HANGS_US;
        assert!(!writes.hang_at(later_us()), "nothing is under way");
        let (one, other) = (writes.begin(DriveId(3)), writes.begin(DriveId(3)));
        assert!(!writes.hang(), "they began just now");
        let hung_us = later_us();
        assert!(writes.hang_at(hung_us));
        while writes.clock.now().mono_us <= hung_us - DISK_HANGS_US {}
        drop(writes.begin(DriveId(0)));
        assert!(writes.hang_at(hung_us), "only another drive works");
        drop(one);
        assert!(!writes.hang_at(hung_us), "one ended since");
        assert!(writes.hang_at(later_us()));
        drop(other);
        assert!(!writes.hang_at(later_us()));
    }
}
