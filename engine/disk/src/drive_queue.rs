//! Keeps the requests of all cores to a device below the length of its queue in the kernel.
//!
//! When that queue is full, the thread that submits a transfer sleeps until a request ends, even with io_uring. If the
//! device hangs, the whole core would sleep with it, and never retire the drive. So further transfers wait here.
//!
//! The log, snapshots and the filesystem's journal do not pass through here. A part of the queue is left to them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use logic::io::events::DriveId;
use proto::limits::CHUNK_BYTES_MAX;

use crate::block_devices::{DeviceQueues, QueueSize};
use crate::shared_semaphore::{Claim, SharedSemaphore};

/// A quarter of a queue is left to others, but no more requests than this.
const SPARE_REQUESTS_MAX: u64 = 32;

/// What is asked of a drive.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DriveWork {
    /// A read of this many bytes.
    Read(usize),
    /// A write of this many bytes. Its flush follows it, and takes its place in the queue.
    Write(usize),
}

impl DriveWork {
    /// Work on a whole file: writes of at most a chunk, flushes and discards, one after the other.
    pub(crate) const FILE: DriveWork = DriveWork::Write(CHUNK_BYTES_MAX);
}

/// The queues of the devices below one drive. Clones share them, and so do drives on the same device.
#[derive(Clone, Debug, Default)]
pub struct DriveQueue {
    /// All drives list their devices in the same order, so none waits for another in a circle.
    devices: Arc<[DeviceQueue]>,
}

#[derive(Clone, Debug)]
struct DeviceQueue {
    request_bytes: u64,
    requests: SharedSemaphore,
    /// Fewer than `requests`, so that reads that never end hold up no write.
    reads: SharedSemaphore,
}

/// Room in a drive's queues. Keep it until the kernel has finished the work.
#[derive(Debug)]
pub(crate) struct QueueRoom {
    _claims: Vec<Claim>,
}

impl DriveQueue {
    /// Finds the queues of a node's drives. Blocking.
    pub(crate) fn of_drives<'a>(drives: impl Iterator<Item = (DriveId, &'a Path)>) -> BTreeMap<DriveId, DriveQueue> {
        DriveQueue::shared(drives.map(|(drive, path)| (drive, DeviceQueues::below(path).sizes)))
    }

    fn shared(drives: impl Iterator<Item = (DriveId, BTreeMap<PathBuf, QueueSize>)>) -> BTreeMap<DriveId, DriveQueue> {
        let mut known = BTreeMap::new();
        let mut device = |(path, size)| known.entry(path).or_insert_with(|| DeviceQueue::new(size)).clone();
        drives
            .map(|(drive, sizes)| (drive, DriveQueue { devices: sizes.into_iter().map(&mut device).collect() }))
            .collect()
    }

    /// Waits, in order, until the work fits. On an array it counts in full at each disk, since any one may hang.
    pub(crate) async fn admit(&self, work: DriveWork) -> QueueRoom {
        let mut claims = Vec::new();
        for (semaphore, requests) in self.needs(work) {
            claims.push(semaphore.acquire(requests).await);
        }
        QueueRoom { _claims: claims }
    }

    /// As `admit`. Blocking.
    pub(crate) fn admit_blocking(&self, work: DriveWork) -> QueueRoom {
        QueueRoom {
            _claims: self.needs(work).map(|(semaphore, requests)| semaphore.acquire_blocking(requests)).collect(),
        }
    }

    fn needs(&self, work: DriveWork) -> impl Iterator<Item = (&SharedSemaphore, u64)> {
        self.devices.iter().flat_map(move |device| {
            let (bytes, reads) = match work {
                DriveWork::Read(bytes) => (bytes, Some(&device.reads)),
                DriveWork::Write(bytes) => (bytes, None),
            };
            let requests = (bytes as u64).div_ceil(device.request_bytes);
            reads.into_iter().chain([&device.requests]).map(move |semaphore| (semaphore, requests))
        })
    }
}

impl DeviceQueue {
    fn new(size: QueueSize) -> DeviceQueue {
        let requests = (size.requests - size.requests.div_ceil(4).min(SPARE_REQUESTS_MAX)).max(1);
        DeviceQueue {
            request_bytes: size.request_bytes,
            requests: SharedSemaphore::new(requests),
            reads: SharedSemaphore::new(requests - requests / 4),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Duration;

    use futures_lite::future::poll_once;
    use glommio::timer::sleep;

    use super::*;
    use crate::direct_io::join_all;

    const REQUEST_BYTES: usize = 512 << 10;

    /// A drive for each list of devices, whose queues hold 32 requests.
    fn drives<const N: usize>(devices: [&[&str]; N]) -> [DriveQueue; N] {
        let size = QueueSize { requests: 32, request_bytes: REQUEST_BYTES as u64 };
        let sizes = devices.map(|names| names.iter().map(|name| (PathBuf::from(name), size)).collect());
        let drives = DriveQueue::shared((0..).map(DriveId).zip(sizes));
        Vec::from_iter(drives.into_values()).try_into().unwrap()
    }

    /// Admits work that never ends, as often as it fits.
    async fn fill(drive: &DriveQueue, work: DriveWork) -> Vec<QueueRoom> {
        let mut rooms = Vec::new();
        while let Some(room) = poll_once(drive.admit(work)).await {
            rooms.push(room);
        }
        rooms
    }

    #[test]
    fn folders_on_one_device_share_its_queue_and_large_transfers_count_several_times() {
        executor::run("queue", async {
            let [first, second, other] = drives([&["sda"], &["sda"], &["sdb"]]);
            let hung = fill(&first, DriveWork::Write(2 * REQUEST_BYTES + 1)).await;
            assert_eq!(hung.len(), 8);
            assert_eq!(fill(&second, DriveWork::Read(1)).await.len(), 0);
            assert_eq!(fill(&other, DriveWork::Write(1)).await.len(), 24);
        })
        .unwrap();
    }

    #[test]
    fn reads_that_never_end_leave_room_for_writes() {
        executor::run("queue", async {
            let [drive] = drives([&["sda"]]);
            let hung = fill(&drive, DriveWork::Read(1)).await;
            assert_eq!(hung.len(), 18);
            assert_eq!(fill(&drive, DriveWork::Write(1)).await.len(), 6);
        })
        .unwrap();
    }

    #[test]
    fn all_cores_together_stay_below_the_length_and_all_finish() {
        static UNDER_WAY: AtomicU64 = AtomicU64::new(0);
        let transfers = async |drive: DriveQueue| {
            let transfer = async |number: u64| {
                let requests = 1 + number % 3;
                let bytes = requests as usize * REQUEST_BYTES;
                let work = if number.is_multiple_of(2) { DriveWork::Read(bytes) } else { DriveWork::Write(bytes) };
                let _room = drive.admit(work).await;
                assert!(UNDER_WAY.fetch_add(requests, Ordering::SeqCst) + requests <= 24);
                sleep(Duration::from_millis(1)).await;
                UNDER_WAY.fetch_sub(requests, Ordering::SeqCst);
                Ok(())
            };
            join_all((0..200).map(transfer).collect()).await.unwrap();
        };
        let drives = drives([&["sda"], &["sda", "sdb"], &["sda", "sdb"]]);
        let cores = drives.clone().map(|drive| executor::spawn("core", move || transfers(drive)).unwrap());
        drop(drives[1].admit_blocking(DriveWork::FILE));
        for core in cores {
            core.join().unwrap();
        }
    }
}
