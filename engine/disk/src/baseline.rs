//! Measures the physical limits of a disk with as little in between as possible, and both flush methods of the log.
//!
//! Everything here blocks. The files lie in a temporary directory inside the given one and are removed afterwards.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use glommio::spawn_local;
use logic::group::log::layout::SEGMENT_BYTES_DEFAULT;
use logic::group::log::rounds::ROUNDS_SLOTS;
use logic::io::events::{LogFile, LogWrite, SegmentId};
use proto::ids::NodeId;
use proto::limits::{BLOCK_BYTES, SECTOR_BYTES};

use crate::dir::DataDir;
use crate::log_device::{FlushMethod, LogDevice};
use crate::log_files::LogFiles;

/// Bytes of one transfer when measuring bandwidth.
const TRANSFER_BYTES: usize = 1 << 20;
/// Size of the file that single flushes overwrite again and again.
const BASELINE_FILE_BYTES: u64 = 16 << 20;

/// Measured times, in ascending order.
#[derive(Clone, Debug)]
pub struct Samples {
    // Never empty.
    ascending: Vec<Duration>,
}

impl Samples {
    /// Panics if `samples` is empty.
    #[must_use]
    pub fn new(mut samples: Vec<Duration>) -> Samples {
        assert!(!samples.is_empty(), "nothing was measured");
        samples.sort_unstable();
        Samples { ascending: samples }
    }

    /// The smallest sample that `percent` of all do not exceed.
    #[must_use]
    pub fn percentile(&self, percent: f64) -> Duration {
        assert!((0.0..=100.0).contains(&percent), "{percent} %");
        let count = self.ascending.len();
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, clippy::cast_precision_loss)]
        let rank = (percent / 100.0 * count as f64).ceil() as usize;
        self.ascending[rank.clamp(1, count) - 1]
    }

    /// All samples, ascending.
    #[must_use]
    pub fn ascending(&self) -> &[Duration] {
        &self.ascending
    }
}

/// Throughput of sequential O_DIRECT transfers, in bytes per second.
#[derive(Clone, Copy, Debug)]
pub struct Bandwidth {
    /// Writing to an allocated file, last sync included.
    pub write: f64,
    /// Reading it back.
    pub read: f64,
}

/// One flush method of the log, measured with one flush in flight.
#[derive(Clone, Debug)]
pub struct FlushRun {
    /// The method that was measured.
    pub method: FlushMethod,
    /// Records that one flush made durable.
    pub batch: usize,
    /// Time of each flush.
    pub flushes: Samples,
    /// Records made durable per second, roll-overs included.
    pub records_per_second: f64,
}

/// Measures 4 KiB writes through the page cache, each followed by fdatasync, to blocks that were written before. This
/// is how a log without O_DIRECT becomes durable, and the latency by which disks are compared.
pub fn fdatasync_latency(dir: &Path, count: usize) -> io::Result<Samples> {
    let scratch = ScratchDir::new(dir)?;
    let path = scratch.path.join("fdatasync");
    written_file(&path)?;
    let file = OpenOptions::new().read(true).write(true).open(&path)?;
    let block = [0xa5; BLOCK_BYTES];
    sample(count, BLOCK_BYTES, |offset| {
        file.write_all_at(&block, offset)?;
        file.sync_data()
    })
}

/// Measures blocking pwritev2 calls of `bytes` (whole blocks) with O_DIRECT and RWF_DSYNC, to blocks that were written
/// before. No log and no store can be faster.
pub fn flush_baseline(dir: &Path, bytes: usize, count: usize) -> io::Result<Samples> {
    let mut file = BaselineFile::new(dir, bytes)?;
    sample(count, bytes, |_| file.write())
}

/// The file of `flush_baseline`. It is removed when it is dropped.
pub struct BaselineFile {
    file: File,
    block: AlignedBytes,
    offset: u64, // of the next write
    _scratch: ScratchDir,
}

impl BaselineFile {
    /// A file in `dir` for writes of `bytes` (whole blocks).
    pub fn new(dir: &Path, bytes: usize) -> io::Result<BaselineFile> {
        let scratch = ScratchDir::new(dir)?;
        let file = written_file(&scratch.path.join("floor"))?;
        let mut block = AlignedBytes::new(bytes);
        block.bytes_mut().fill(0xa5);
        Ok(BaselineFile { file, block, offset: 0, _scratch: scratch })
    }

    /// Writes durably at the next offset, wrapping around at the end of the file.
    pub fn write(&mut self) -> io::Result<()> {
        self.write_only(self.block.bytes().len())
    }

    /// Like `write`, with fewer bytes than the file was made for, rounded up to whole blocks.
    pub fn write_only(&mut self, bytes: usize) -> io::Result<()> {
        let blocks = &self.block.bytes()[..bytes.next_multiple_of(BLOCK_BYTES)];
        let offset = if self.offset + blocks.len() as u64 > BASELINE_FILE_BYTES { 0 } else { self.offset };
        self.offset = offset + blocks.len() as u64;
        write_durable(&self.file, blocks, offset)
    }
}

/// Times `write` for one place after the other in a file of `BASELINE_FILE_BYTES`, starting over at its end.
fn sample(count: usize, bytes: usize, mut write: impl FnMut(u64) -> io::Result<()>) -> io::Result<Samples> {
    let mut samples = Vec::with_capacity(count);
    for number in 0..count as u64 {
        let offset = number % (BASELINE_FILE_BYTES / bytes as u64) * bytes as u64;
        let started = Instant::now();
        write(offset)?;
        samples.push(started.elapsed());
    }
    Ok(Samples::new(samples))
}

/// Measures sequential transfers of 1 MiB, `bytes` in total, with `in_flight` of them at a time.
pub fn bandwidth(dir: &Path, bytes: u64, in_flight: usize) -> io::Result<Bandwidth> {
    let scratch = ScratchDir::new(dir)?;
    let pieces = bytes.div_ceil(TRANSFER_BYTES as u64);
    let file = direct_file(&scratch.path.join("bandwidth"), pieces * TRANSFER_BYTES as u64)?;
    let write = timed_transfers(
        pieces,
        in_flight,
        |offset, buffer| file.write_all_at(buffer.bytes(), offset),
        || file.sync_data(),
    )?;
    let read =
        timed_transfers(pieces, in_flight, |offset, buffer| file.read_exact_at(buffer.bytes_mut(), offset), || Ok(()))?;
    Ok(Bandwidth { write, read })
}

/// Measures durable writes of 1 MiB like `bandwidth`, and then copies, which read each piece first. Returns the bytes
/// per second of both.
pub fn durable_bandwidths(dir: &Path, bytes: u64, in_flight: usize) -> io::Result<(f64, f64)> {
    let scratch = ScratchDir::new(dir)?;
    let pieces = bytes.div_ceil(TRANSFER_BYTES as u64);
    let file = |name| direct_file(&scratch.path.join(name), pieces * TRANSFER_BYTES as u64);
    let source = file("source")?;
    let target = file("target")?;
    let write = |offset, buffer: &mut AlignedBytes| write_durable(&source, buffer.bytes(), offset);
    let copy = |offset, buffer: &mut AlignedBytes| {
        source.read_exact_at(buffer.bytes_mut(), offset)?;
        write_durable(&target, buffer.bytes(), offset)
    };
    Ok((timed_transfers(pieces, in_flight, write, || Ok(()))?, timed_transfers(pieces, in_flight, copy, || Ok(()))?))
}

/// Flushes the log for about `time`, one flush at a time, each with `batch` records of `record_bytes`.
///
/// Runs on its own executor. Each flush writes to the segment and to the file of rounds, as in a node.
pub fn log_flushes(
    dir: &Path,
    method: FlushMethod,
    batch: usize,
    record_bytes: usize,
    time: Duration,
) -> io::Result<FlushRun> {
    let scratch = ScratchDir::new(dir)?;
    let data_dir = DataDir::open(&scratch.path.join("node"), NodeId(1), 1, true).map_err(io::Error::other)?;
    let files = LogFiles::open(&data_dir).map_err(io::Error::other)?;
    crate::machine::raise_memlock();
    let handle = executor::spawn("bench-log", move || run_flushes(method, files, batch, record_bytes, time));
    let outcome = handle.map_err(io::Error::other)?.join();
    let (flushes, elapsed) = outcome.map_err(|_| io::Error::other("the executor panicked"))??;
    #[allow(clippy::cast_precision_loss)]
    let records_per_second = (flushes.len() * batch) as f64 / elapsed.as_secs_f64();
    Ok(FlushRun { method, batch, flushes: Samples::new(flushes), records_per_second })
}

async fn run_flushes(
    method: FlushMethod,
    files: LogFiles,
    batch: usize,
    record_bytes: usize,
    time: Duration,
) -> io::Result<(Vec<Duration>, Duration)> {
    let device = LogDevice::start(method, files, SEGMENT_BYTES_DEFAULT).await?;
    let mut segment = SegmentId(1);
    prepare(&device, segment).await?;
    let mut next = Some(prepare_ahead(&device, SegmentId(segment.0 + 1)));
    let flush_bytes = batch * record_bytes;
    let mut offset = SECTOR_BYTES;
    let mut samples = Vec::new();
    let started = Instant::now();
    while started.elapsed() < time {
        if offset + flush_bytes > SEGMENT_BYTES_DEFAULT as usize {
            if let Some(prepared) = next.take() {
                prepared.await?;
            }
            segment = SegmentId(segment.0 + 1);
            next = Some(prepare_ahead(&device, SegmentId(segment.0 + 1)));
            offset = SECTOR_BYTES;
        }
        let round = samples.len();
        let slot = u32::try_from(round % ROUNDS_SLOTS as usize * SECTOR_BYTES).expect("within the file of rounds");
        let position = u32::try_from(offset).expect("within a segment");
        let writes = vec![
            LogWrite { file: LogFile::Segment(segment), offset: position, bytes: vec![0x5a; flush_bytes] },
            LogWrite { file: LogFile::Rounds, offset: slot, bytes: vec![0x77; SECTOR_BYTES] },
        ];
        let begun = Instant::now();
        device.flush(writes).await?;
        samples.push(begun.elapsed());
        offset += flush_bytes;
    }
    let elapsed = started.elapsed();
    if let Some(prepared) = next.take() {
        prepared.await?;
    }
    device.close().await?;
    Ok((samples, elapsed))
}

async fn prepare(device: &LogDevice, segment: SegmentId) -> io::Result<()> {
    let result = device.prepare(segment, Box::new([1; SECTOR_BYTES])).await?;
    result.map_err(|error| io::Error::other(format!("cannot create the next segment: {error:?}")))
}

fn prepare_ahead(device: &LogDevice, segment: SegmentId) -> glommio::Task<io::Result<()>> {
    let device = device.clone();
    spawn_local(async move { prepare(&device, segment).await })
}

/// A directory that is removed when this value is dropped.
struct ScratchDir {
    path: PathBuf,
}

impl ScratchDir {
    fn new(dir: &Path) -> io::Result<ScratchDir> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let path = dir.join(format!("helio-bench-{}-{number}", std::process::id()));
        fs::create_dir_all(dir)?;
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
        Ok(ScratchDir { path })
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "cannot remove the files of the measurement");
        }
    }
}

fn direct_file(path: &Path, bytes: u64) -> io::Result<File> {
    let mut options = OpenOptions::new();
    let file = options.read(true).write(true).create_new(true).custom_flags(libc::O_DIRECT).open(path)?;
    crate::allocation::allocate(&file, bytes)?;
    file.sync_all()?;
    Ok(file)
}

/// A file of `BASELINE_FILE_BYTES` zeros, durable, none of them in the page cache.
fn written_file(path: &Path) -> io::Result<File> {
    let file = direct_file(path, BASELINE_FILE_BYTES)?;
    let zeros = AlignedBytes::new(TRANSFER_BYTES);
    for offset in (0..BASELINE_FILE_BYTES).step_by(TRANSFER_BYTES) {
        file.write_all_at(zeros.bytes(), offset)?;
    }
    file.sync_all()?;
    Ok(file)
}

#[allow(unsafe_code)]
pub(crate) fn write_durable(file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    let slice = libc::iovec { iov_base: bytes.as_ptr().cast_mut().cast(), iov_len: bytes.len() };
    let offset = libc::off_t::try_from(offset).map_err(io::Error::other)?;
    // SAFETY: `slice` describes `bytes`, which outlives the call and is only read by it; the descriptor is open.
    let written = unsafe { libc::pwritev2(file.as_raw_fd(), &slice, 1, offset, libc::RWF_DSYNC) };
    match usize::try_from(written) {
        Ok(written) if written == bytes.len() => Ok(()),
        Ok(_) => Err(io::ErrorKind::WriteZero.into()),
        Err(_) => Err(io::Error::last_os_error()),
    }
}

/// Returns bytes per second over all pieces; the time of `finish` counts, too.
fn timed_transfers(
    pieces: u64,
    in_flight: usize,
    transfer: impl Fn(u64, &mut AlignedBytes) -> io::Result<()> + Sync,
    finish: impl Fn() -> io::Result<()>,
) -> io::Result<f64> {
    let next = AtomicU64::new(0);
    let started = Instant::now();
    let work = || -> io::Result<()> {
        let mut buffer = AlignedBytes::new(TRANSFER_BYTES);
        loop {
            let piece = next.fetch_add(1, Ordering::Relaxed);
            if piece >= pieces {
                return Ok(());
            }
            transfer(piece * TRANSFER_BYTES as u64, &mut buffer)?;
        }
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..in_flight.max(1)).map(|_| scope.spawn(work)).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("a transfer does not panic"))
    })?;
    finish()?;
    #[allow(clippy::cast_precision_loss)]
    let bytes = (pieces * TRANSFER_BYTES as u64) as f64;
    Ok(bytes / started.elapsed().as_secs_f64())
}

/// Zeroed memory, aligned for O_DIRECT.
pub(crate) struct AlignedBytes {
    blocks: Vec<AlignedBlock>,
}

#[derive(Clone)]
#[repr(C, align(4096))]
struct AlignedBlock([u8; BLOCK_BYTES]);

impl AlignedBytes {
    pub(crate) fn new(bytes: usize) -> AlignedBytes {
        assert!(bytes.is_multiple_of(BLOCK_BYTES), "{bytes} bytes are not whole blocks");
        AlignedBytes { blocks: vec![AlignedBlock([0; BLOCK_BYTES]); bytes / BLOCK_BYTES] }
    }

    #[allow(unsafe_code)]
    pub(crate) fn bytes(&self) -> &[u8] {
        // SAFETY: a block is exactly its bytes (as large as its alignment, so without padding), and all are set.
        unsafe { std::slice::from_raw_parts(self.blocks.as_ptr().cast(), self.blocks.len() * BLOCK_BYTES) }
    }

    #[allow(unsafe_code)]
    pub(crate) fn bytes_mut(&mut self) -> &mut [u8] {
        // SAFETY: as above, and `self` is borrowed for writing.
        unsafe { std::slice::from_raw_parts_mut(self.blocks.as_mut_ptr().cast(), self.blocks.len() * BLOCK_BYTES) }
    }
}

const _: () = assert!(size_of::<AlignedBlock>() == BLOCK_BYTES);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::test_dir::test_dir;

    #[test]
    fn percentiles_are_samples_of_that_rank() {
        let samples = Samples::new((1..=200).rev().map(Duration::from_micros).collect());
        let at = |percent| samples.percentile(percent).as_micros();
        assert_eq!((at(0.0), at(50.0), at(99.0), at(99.9), at(100.0)), (1, 100, 198, 200, 200));
    }

    #[test]
    fn limits_are_measured_and_no_files_are_left() {
        let dir = test_dir();
        assert_eq!(flush_baseline(dir.path(), 4096, 20).unwrap().ascending().len(), 20);
        assert_eq!(fdatasync_latency(dir.path(), 20).unwrap().ascending().len(), 20);
        let rates = bandwidth(dir.path(), 4 << 20, 4).unwrap();
        assert!(rates.write > 0.0 && rates.read > 0.0);
        for method in [FlushMethod::Direct, FlushMethod::Mmap] {
            let run = log_flushes(dir.path(), method, 64, 200, Duration::from_millis(50)).unwrap();
            assert!(run.records_per_second > 0.0 && run.flushes.percentile(50.0) > Duration::ZERO);
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
