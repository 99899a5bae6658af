//! Measures the durable writes of a drive that a node is using, for the self-test. Everything here blocks.
//!
//! It writes only to a file of its own, which loses its name before it gets any space. So nothing stays behind, even if
//! the process is killed.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Weak;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use proto::limits::{BLOCK_BYTES, CHUNK_BYTES_MAX};
use proto::selftest::SELF_TEST_FILE_BYTES;

use crate::allocation::allocate;
use crate::baseline::{AlignedBytes, Samples, write_durable};
use crate::drive_queue::{DriveQueue, DriveWork};

const FILE_NAME: &str = "self-test.new";
/// The most chunks that are written at a time.
const DEPTH_MAX: usize = 8;
/// Fewer chunks are written at a time if one takes longer. The log may be on the same drive, and a node whose log waits
/// much longer would seem to be down.
const WRITE_TIME_MAX: Duration = Duration::from_millis(100);
/// Time between two checks of a writer that is beyond the present depth.
const IDLE_PAUSE: Duration = Duration::from_millis(2);

/// The unnamed file of one test.
#[derive(Debug)]
pub struct TestFile {
    file: File,
    queue: DriveQueue,
    waiter: Weak<()>,
}

impl TestFile {
    /// Takes `SELF_TEST_FILE_BYTES` on the filesystem of `drive`, until it is dropped. A measurement ends early when
    /// `waiter` is gone.
    pub fn new(drive: &Path, queue: DriveQueue, waiter: Weak<()>) -> io::Result<TestFile> {
        let path = drive.join(FILE_NAME);
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600).custom_flags(libc::O_DIRECT | libc::O_NOFOLLOW);
        let file = options.open(&path)?;
        fs::remove_file(&path)?;
        allocate(&file, SELF_TEST_FILE_BYTES)?;
        Ok(TestFile { file, queue, waiter })
    }

    /// Times lone writes of one block. As in the log, these blocks were written before.
    pub fn latency(&self, duration: Duration) -> io::Result<Samples> {
        let chunk = incompressible(CHUNK_BYTES_MAX);
        self.write(chunk.bytes(), 0)?;
        let end = Instant::now() + duration;
        let mut samples = Vec::new();
        for offset in (0..CHUNK_BYTES_MAX).step_by(BLOCK_BYTES).cycle() {
            let began = Instant::now();
            self.write(&chunk.bytes()[offset..][..BLOCK_BYTES], offset as u64)?;
            samples.push(began.elapsed());
            if began >= end || self.waiter.strong_count() == 0 {
                break;
            }
        }
        Ok(Samples::new(samples))
    }

    /// Bytes per second of several chunks at a time.
    pub fn bandwidth(&self, duration: Duration) -> io::Result<u64> {
        let chunk = incompressible(CHUNK_BYTES_MAX);
        let depth = AtomicUsize::new(1);
        let written = AtomicU64::new(0);
        let began = Instant::now();
        let write = |writer: usize| -> io::Result<()> {
            while began.elapsed() < duration && self.waiter.strong_count() > 0 {
                if writer >= depth.load(Ordering::Relaxed) {
                    thread::sleep(IDLE_PAUSE);
                    continue;
                }
                let offset = written.fetch_add(CHUNK_BYTES_MAX as u64, Ordering::Relaxed) % SELF_TEST_FILE_BYTES;
                let write_began = Instant::now();
                self.write(chunk.bytes(), offset)?;
                let known = depth.load(Ordering::Relaxed);
                let next = if write_began.elapsed() > WRITE_TIME_MAX { known - 1 } else { known + 1 };
                depth.store(next.clamp(1, DEPTH_MAX), Ordering::Relaxed);
            }
            Ok(())
        };
        thread::scope(|scope| {
            let spawn = |writer| thread::Builder::new().spawn_scoped(scope, move || write(writer));
            let writers = (0..DEPTH_MAX).map(spawn).collect::<io::Result<Vec<_>>>()?;
            writers.into_iter().try_for_each(|writer| writer.join().expect("a write does not panic"))
        })?;
        Ok((written.into_inner() as f64 / began.elapsed().as_secs_f64()) as u64)
    }

    fn write(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let _room = self.queue.admit_blocking(DriveWork::Write(bytes.len()));
        write_durable(&self.file, bytes, offset)
    }
}

/// Bytes from xorshift, because some drives and filesystems write zeros much faster than images.
fn incompressible(length: usize) -> AlignedBytes {
    let mut aligned = AlignedBytes::new(length);
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    for word in aligned.bytes_mut().chunks_exact_mut(8) {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        word.copy_from_slice(&state.to_le_bytes());
    }
    aligned
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::test_dir::test_dir;

    #[test]
    fn file_has_no_name_and_does_not_grow() {
        let dir = test_dir();
        let waiting = std::sync::Arc::new(());
        let test = TestFile::new(dir.path(), DriveQueue::default(), std::sync::Arc::downgrade(&waiting)).unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
        assert!(test.latency(Duration::from_millis(10)).unwrap().percentile(50.0) > Duration::ZERO);
        assert!(test.bandwidth(Duration::from_millis(300)).unwrap() > 0);
        assert_eq!(test.file.metadata().unwrap().len(), SELF_TEST_FILE_BYTES);
    }

    #[test]
    fn measurement_ends_with_its_waiter() {
        let dir = test_dir();
        let test = TestFile::new(dir.path(), DriveQueue::default(), Weak::new()).unwrap();
        assert_eq!(test.latency(Duration::from_secs(3600)).unwrap().ascending().len(), 1);
        assert_eq!(test.bandwidth(Duration::from_secs(3600)).unwrap(), 0);
    }
}
