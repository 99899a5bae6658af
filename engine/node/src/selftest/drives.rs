//! Measures all drives of the node at the same time, as images use them. Each gets a thread, since a drive may hang.

use std::io;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use disk::DriveQueue;
use disk::drive_speed::TestFile;
use disk::machine::free_bytes;

use logic::io::events::DriveId;
use logic::io::replies::Rejection;
use proto::ids::CoreId;
use proto::refusal::Refusal;
use proto::selftest::{DriveSpeed, SELF_TEST_FILE_BYTES};
use proto::time::micros;

use crate::core::Core;

/// The part of the time in which lone writes are timed.
const LATENCY_SHARE: f64 = 0.25;

/// Leaves out the drives that are retired.
pub(super) async fn measure(core: &Core, duration: Duration) -> Result<Vec<DriveSpeed>, Rejection> {
    if core.me.core != CoreId(0) {
        return Err(Rejection::new(Refusal::BadRequest, "only core 0 tests the drives"));
    }
    let drives = Vec::from_iter(core.dir.drives().filter(|(drive, _)| !core.writes.is_retired(*drive)));
    // All drives may lie on one filesystem, and images must not be refused meanwhile.
    let needed = core.self_tests.reserve_bytes + (drives.len() as u64 + 1) * SELF_TEST_FILE_BYTES;
    // The threads end when this future is dropped.
    let waiting = Arc::new(());
    let mut threads = Vec::new();
    for &(drive, path) in &drives {
        let takes_images = drive != DriveId(0) || !core.self_tests.drives_only;
        let own = path.to_owned();
        let waiter = Arc::downgrade(&waiting);
        let queue = core.chunks.queue(drive);
        let test = move || measure_one(&own, queue, needed, takes_images, duration, waiter);
        threads.push(thread::Builder::new().name("self-test".to_owned()).spawn(test));
    }
    core.ticked.until_true(|| threads.iter().flatten().all(thread::JoinHandle::is_finished)).await;
    let mut speeds = Vec::new();
    for ((_, path), thread) in drives.into_iter().zip(threads) {
        let measured = thread.and_then(|thread| thread.join().expect("the test of a drive does not panic"));
        speeds.push(measured.map_err(|error| rejection(path, needed, &error))?);
    }
    Ok(speeds)
}

/// Blocking.
fn measure_one(
    drive: &Path,
    queue: DriveQueue,
    needed: u64,
    takes_images: bool,
    duration: Duration,
    waiter: Weak<()>,
) -> io::Result<DriveSpeed> {
    if free_bytes(drive)? < needed {
        return Err(io::ErrorKind::StorageFull.into());
    }
    let file = TestFile::new(drive, queue, waiter)?;
    let latency = file.latency(duration.mul_f64(LATENCY_SHARE))?;
    Ok(DriveSpeed {
        path: drive.display().to_string(),
        p50_us: micros(latency.percentile(50.0)),
        p99_us: micros(latency.percentile(99.0)),
        bytes_per_second: if takes_images {
            Some(file.bandwidth(duration.mul_f64(1.0 - LATENCY_SHARE))?)
        } else {
            None
        },
    })
}

fn rejection(drive: &Path, needed: u64, error: &io::Error) -> Rejection {
    let drive = drive.display();
    if error.kind() == io::ErrorKind::StorageFull {
        return Rejection::new(
            Refusal::NoSpace,
            format!("{drive} needs {} MiB of free space for the test", needed >> 20),
        );
    }
    Rejection::new(Refusal::NotReady, format!("cannot write to {drive}: {error}; check the disk (`dmesg`)"))
}
