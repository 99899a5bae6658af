//! One core's reads and writes in flight on each drive, so that it can stop waiting for a drive that hangs.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use disk::chunk_scan::ChunkScan;

use logic::io::events::Ticket;
use logic::io::limits::TICK;

use crate::core::buffers::BufferUse;
use crate::core::read_watchdog::ReadWatchdog;
use crate::limits::DRIVE_HANG_TIMEOUT;

/// One drive, as one core uses it.
#[derive(Default)]
pub(crate) struct CoreDrive {
    pub(crate) writing: WriteActivity,
    pub(crate) reads: RefCell<ReadWatchdog>,
    /// The writes that logic waits for. Their buffers keep their senders' credit.
    pub(crate) writes: RefCell<BTreeMap<Ticket, Vec<BufferUse>>>,
    /// Whether logic has heard that the drive is retired.
    pub(crate) is_retired: Cell<bool>,
    /// `None` while a thread scans.
    pub(crate) scan: Cell<Option<ChunkScan>>,
}

/// Tracks whether a core's writes of any kind on a drive make progress. Time is counted in ticks, so that a pause of
/// the process is not blamed on the drive.
#[derive(Default)]
pub(crate) struct WriteActivity {
    under_way: Cell<u32>,
    silent_for: Cell<Duration>,
}

/// A write in flight, which ends when this is dropped.
pub(crate) struct WriteActivityGuard<'a>(&'a WriteActivity);

impl WriteActivity {
    pub(crate) fn begin(&self) -> WriteActivityGuard<'_> {
        self.under_way.update(|count| count + 1);
        WriteActivityGuard(self)
    }

    pub(crate) fn on_tick(&self) {
        if self.under_way.get() > 0 {
            self.silent_for.update(|silent_for| silent_for + TICK);
        }
    }

    pub(crate) fn is_hung(&self) -> bool {
        self.silent_for.get() >= DRIVE_HANG_TIMEOUT
    }
}

impl Drop for WriteActivityGuard<'_> {
    fn drop(&mut self) {
        self.0.under_way.update(|count| count - 1);
        self.0.silent_for.set(Duration::ZERO);
    }
}
