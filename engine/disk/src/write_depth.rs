//! An adaptive limit on the chunk writes that a core has in flight on the log's drive.
//!
//! A flush of the log waits behind the writes of all cores. If that took seconds, a busy node would seem to be down. So
//! the depth follows the time that a write takes, and further chunks wait in memory, where a flush passes them.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use crate::semaphore::{FairSemaphore, Permit};

/// The target latency of a write: enough for a hard disk to sort its queue, and half of the silence after which a node
/// counts as down.
const WRITE_TIME_MAX: Duration = Duration::from_millis(300);
/// The initial depth, until the drive has shown its speed.
const DEPTH_FIRST: u64 = 4;

/// An adaptive limit on concurrent chunk writes to the log's drive.
#[derive(Debug)]
pub(crate) struct WriteDepth {
    depth_max: u64,
    units: FairSemaphore,
    withheld: RefCell<Vec<Permit>>, // fewer than `depth_max`
}

/// The permission for one write.
#[derive(Debug)]
pub(crate) struct WritePermit {
    unit: Permit,
    under_way: u64, // when it began, including itself
    begun: Instant,
}

impl WriteDepth {
    pub(crate) fn new(depth_max: u64) -> WriteDepth {
        let units = FairSemaphore::new(depth_max);
        let withheld = (DEPTH_FIRST..depth_max).filter_map(|_| units.try_acquire(1)).collect();
        WriteDepth { depth_max, units, withheld: RefCell::new(withheld) }
    }

    /// Waits, in order, until another write may begin.
    pub(crate) async fn admit(&self) -> WritePermit {
        let unit = self.units.acquire(1).await;
        WritePermit { unit, under_way: self.depth() - self.units.free(), begun: Instant::now() }
    }

    /// Moves the depth one step towards the number of writes that the drive finishes in time. It grows only while it is
    /// used up, since a drive that was quick with few writes may be slow with many.
    pub(crate) fn on_written(&self, permit: WritePermit, now: Instant) {
        let took = now - permit.begun;
        let in_time = (permit.under_way as f64 * WRITE_TIME_MAX.div_duration_f64(took)) as u64;
        if took > WRITE_TIME_MAX && self.depth() > in_time.max(1) {
            self.withheld.borrow_mut().push(permit.unit);
        } else if self.depth() < in_time && self.units.free() == 0 {
            let unit = self.withheld.borrow_mut().pop();
            drop(unit); // Outside the borrow: it wakes a waiter.
        }
    }

    fn depth(&self) -> u64 {
        self.depth_max - self.withheld.borrow().len() as u64
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    /// Up to `offered` writes are under way on a drive that takes `each_ms` for one after the other. Returns the depth
    /// then.
    async fn settled(depth: &WriteDepth, offered: usize, each_ms: u64) -> u64 {
        let mut queue = VecDeque::new();
        for _ in 0..200 {
            while queue.len() < offered && depth.units.free() > 0 {
                queue.push_back(depth.admit().await);
            }
            let write = queue.pop_front().unwrap();
            let end = write.begun + Duration::from_millis(each_ms * write.under_way);
            depth.on_written(write, end);
        }
        depth.depth()
    }

    #[test]
    fn depth_follows_the_drive_and_grows_only_under_load() {
        executor::run("depth", async {
            let depth = WriteDepth::new(32);
            assert_eq!(settled(&depth, 2, 1).await, DEPTH_FIRST);
            for (each_ms, expected) in [(1, 32), (45, 6), (5000, 1), (22, 13), (0, 32)] {
                assert_eq!(settled(&depth, 100, each_ms).await, expected, "{each_ms} ms");
            }
        })
        .unwrap();
    }
}
