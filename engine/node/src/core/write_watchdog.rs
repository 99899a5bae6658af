//! Detects a hung disk: writes are in flight on a drive, and none ends. The whole node then pauses, as if its process
//! was stopped, until the disk works again or that drive is retired.
//!
//! A node that went on answering would stay the home of its receivers, and images would wait for its copy for ever.
//! While it is silent, the other nodes take over, just as for a paused process or a lost machine. So no other code
//! needs to know about hung disks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use logic::io::events::DriveId;
use logic::io::limits::DISK_HANG_TIMEOUT;
use proto::time::Timestamp;

use crate::core::clock::CoreClock;

/// The writes of all cores of a node.
#[derive(Clone, Debug)]
pub(crate) struct WriteWatchdog {
    clock: CoreClock,
    drives: Arc<BTreeMap<DriveId, DriveWrites>>,
}

#[derive(Debug, Default)]
struct DriveWrites {
    under_way: AtomicU64,
    is_retired: AtomicBool,
    /// A `Timestamp`: when a write last ended, or the first of those under way began.
    last_activity_us: AtomicU64,
}

/// A write that is under way.
#[derive(Debug)]
pub(crate) struct WatchedWrite<'a> {
    clock: CoreClock,
    drive: &'a DriveWrites,
}

impl WriteWatchdog {
    pub(crate) fn new(clock: CoreClock, drives: impl IntoIterator<Item = DriveId>) -> WriteWatchdog {
        WriteWatchdog {
            clock,
            drives: Arc::new(drives.into_iter().map(|drive| (drive, DriveWrites::default())).collect()),
        }
    }

    /// A write begins. It ends when the returned value is dropped.
    pub(crate) fn begin(&self, drive: DriveId) -> WatchedWrite<'_> {
        let write = WatchedWrite { clock: self.clock, drive: &self.drives[&drive] };
        if write.drive.under_way.load(Ordering::Relaxed) == 0 {
            // Before the write counts, or another core could take an idle disk for a hung one.
            write.drive.note_activity(self.clock.mono());
        }
        write.drive.under_way.fetch_add(1, Ordering::Release);
        write
    }

    /// Whether a disk hangs.
    pub(crate) fn is_hung(&self) -> bool {
        self.is_hung_at(self.clock.mono())
    }

    /// Whether the disk of the data directory hangs.
    pub(crate) fn is_data_dir_hung(&self) -> bool {
        self.drives[&DriveId(0)].is_hung_at(self.clock.mono())
    }

    /// Notes that a file was created on this drive, which shows that it works.
    pub(crate) fn note_new_file(&self, drive: DriveId) {
        self.drives[&drive].note_activity(self.clock.mono());
    }

    /// How long no core has seen activity on this drive.
    pub(crate) fn silent_for(&self, drive: DriveId) -> Duration {
        self.clock.mono() - self.drives[&drive].last_activity()
    }

    /// Retires a drive: no core may confirm a write on it any more. Returns whether it was still in use.
    pub(crate) fn retire(&self, drive: DriveId) -> bool {
        !self.drives[&drive].is_retired.swap(true, Ordering::AcqRel)
    }

    pub(crate) fn is_retired(&self, drive: DriveId) -> bool {
        self.drives[&drive].is_retired.load(Ordering::Acquire)
    }

    fn is_hung_at(&self, now: Timestamp) -> bool {
        self.drives.values().any(|drive| drive.is_hung_at(now))
    }
}

impl DriveWrites {
    fn last_activity(&self) -> Timestamp {
        Timestamp::from_micros(self.last_activity_us.load(Ordering::Acquire))
    }

    fn note_activity(&self, now: Timestamp) {
        self.last_activity_us.store(now.as_micros(), Ordering::Release);
    }

    fn is_hung_at(&self, now: Timestamp) -> bool {
        self.under_way.load(Ordering::Acquire) > 0
            && now >= self.last_activity() + DISK_HANG_TIMEOUT
            && !self.is_retired.load(Ordering::Acquire)
    }
}

impl Drop for WatchedWrite<'_> {
    fn drop(&mut self) {
        self.drive.note_activity(self.clock.mono());
        self.drive.under_way.fetch_sub(1, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use logic::io::events::DriveId;
    use logic::io::limits::DISK_HANG_TIMEOUT;

    use super::WriteWatchdog;
    use crate::core::clock::CoreClock;

    #[test]
    fn work_of_any_core_ends_the_silence_of_a_drive() {
        let writes = WriteWatchdog::new(CoreClock::start(), [DriveId(0), DriveId(1), DriveId(2)]);
        let other_core = writes.clone();
        std::thread::sleep(Duration::from_millis(2));
        drop(other_core.begin(DriveId(1)));
        other_core.note_new_file(DriveId(2));
        let [idle, written, extended] = [0, 1, 2].map(|id| writes.drives[&DriveId(id)].last_activity());
        assert!(idle < written && idle < extended);
        assert!(writes.silent_for(DriveId(0)) >= Duration::from_millis(2));
    }

    #[test]
    fn disk_hangs_when_writes_are_under_way_and_none_ends() {
        let writes = WriteWatchdog::new(CoreClock::start(), [DriveId(0), DriveId(3)]);
        let later = || writes.clock.mono() + DISK_HANG_TIMEOUT;
        assert!(!writes.is_hung_at(later()), "nothing is under way");
        let (one, other) = (writes.begin(DriveId(3)), writes.begin(DriveId(3)));
        assert!(!writes.is_hung(), "they began just now");
        let hung_at = later();
        assert!(writes.is_hung_at(hung_at));
        while writes.clock.mono() <= hung_at - DISK_HANG_TIMEOUT {}
        drop(writes.begin(DriveId(0)));
        assert!(writes.is_hung_at(hung_at), "only another drive works");
        drop(one);
        assert!(!writes.is_hung_at(hung_at), "one ended since");
        assert!(writes.is_hung_at(later()));
        drop(other);
        assert!(!writes.is_hung_at(later()));
    }
}
