//! Retires drives that fail or hang, and scans in the background for the chunk files that the start did not read.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, SyncSender, TryRecvError};
use std::thread;
use std::time::Duration;

use disk::chunk_files::ChunkOpenError;
use disk::chunk_scan::ChunkScan;

use logic::io::events::{ChunkFileIndex, DriveId, DriveScanResult, FileId, Input};
use logic::io::limits::TICK;

use crate::core::Core;
use crate::core::read_faults::LateRead;
use crate::limits::{DRIVE_HANG_TIMEOUT, SCAN_BATCH_BYTES, SCAN_BATCHES_AHEAD, SCAN_HANG_TIMEOUT, SCAN_PAUSE};
use crate::storage::reads;

/// Handles a failed write or sync: ends the node if the drive is its data directory, and retires any other drive.
pub(crate) fn fail(core: &Core, drive: DriveId, why: &str) {
    let Some(id) = core.dir.drive_id(drive) else {
        return core.fail(format!(
            "{why}; nothing after it was confirmed. Check the disk (`dmesg`), then start the node again"
        ));
    };
    if core.writes.retire(drive) {
        tracing::error!(
            drive = %core.dir.drive_path(drive).display(),
            "a drive has failed: {why}. It stores nothing more, and its images get new copies. Check the disk (`dmesg`). Restart the \
             node when it works again. To replace it, keep it in place until `helio status` advises --forget-drive {id}"
        );
    }
    report_retired(core, drive);
}

fn report_retired(core: &Core, id: DriveId) {
    let drive = &core.drives[&id];
    if !drive.is_retired.replace(true) {
        for buffer in drive.writes.take().values().flatten() {
            buffer.set_stored();
        }
        core.inputs.push(Input::DriveFailed { drive: id });
    }
}

/// Notices reads that never end, and further drives that hang or that another core has retired.
pub(crate) fn on_tick(core: &Core) {
    // While the data directory hangs, the whole node pauses, and the cause is no single read or further drive.
    let is_paused = core.writes.is_data_dir_hung();
    if !is_paused {
        for &id in core.drives.keys() {
            reads::on_tick(core, id);
        }
    }
    for (&id, drive) in core.drives.iter().skip(1) {
        if !is_paused {
            drive.writing.on_tick();
        }
        if core.writes.is_retired(id) {
            report_retired(core, id);
        } else if drive.writing.is_hung() && core.writes.silent_for(id) >= DRIVE_HANG_TIMEOUT {
            // One core's wait alone proves nothing: the drive may be busy with the others.
            fail(core, id, &format!("it has finished no write for {} s", DRIVE_HANG_TIMEOUT.as_secs()));
        }
    }
}

/// What the thread of a scan reports.
enum ScanEvent {
    Found(Vec<ChunkFileIndex>),
    WriteFailed(String),
    Done(Box<ChunkScan>),
}

/// Detects a scan that is stuck on one file.
#[derive(Default)]
struct ScanWatchdog {
    /// The file that the scan's thread is reading; `NO_FILE` while it lists the files.
    file: Arc<AtomicU64>,
    seen: u64,
    silent_for: Duration,
    late: Option<LateRead>,
}

const NO_FILE: u64 = u64::MAX;

impl ScanWatchdog {
    fn on_tick(&mut self, core: &Core, drive: DriveId) {
        let file = self.file.load(Ordering::Relaxed);
        if std::mem::replace(&mut self.seen, file) != file {
            self.silent_for = Duration::ZERO;
            self.late = None;
        }
        self.silent_for += TICK;
        if self.silent_for >= SCAN_HANG_TIMEOUT && self.late.is_none() {
            let path =
                if file == NO_FILE { core.dir.drive_path(drive).to_owned() } else { core.chunks.path(FileId(file)) };
            self.late = Some(core.read_faults.note_late(drive, path));
        }
    }
}

/// `Effect::DriveScan`. It gets a thread of its own, because the log needs the blocking pool, and the drive may hang.
pub(crate) fn scan(core: &Rc<Core>, drive: DriveId, skips_errors: bool) {
    let mut scan = core.drives[&drive].scan.take().expect("logic asks for one scan at a time");
    scan.read_error = None;
    let is_retired = core.writes.is_retired(drive);
    let (events, reported) = mpsc::sync_channel(SCAN_BATCHES_AHEAD);
    let mut progress = ScanWatchdog { file: Arc::new(AtomicU64::new(NO_FILE)), ..ScanWatchdog::default() };
    let file = progress.file.clone();
    let spawned = thread::Builder::new().name("drive-scan".to_owned()).spawn(move || {
        if let Err(error) = read_files(&mut scan, skips_errors, is_retired, &events, &file) {
            tracing::error!("{error}");
        }
        // Nobody listens if the node has ended.
        let _ = events.send(ScanEvent::Done(Box::new(scan)));
    });
    if let Err(error) = spawned {
        return core
            .fail(format!("cannot start a thread: {error}; raise the limit of processes, then start the node again"));
    }
    let own = core.clone();
    core.spawn_background("drive scan", async move {
        let mut next = || match reported.try_recv() {
            Err(TryRecvError::Empty) => {
                progress.on_tick(&own, drive);
                None
            }
            event => Some(event),
        };
        loop {
            match own.ticked.until(&mut next).await.expect("the thread reports its end") {
                ScanEvent::Found(batch) => {
                    for found in batch {
                        own.chunks.add(found.file);
                        own.inputs.push(Input::FileFound(found));
                    }
                    // Logic takes them in before the next ones come, and the core does its other work in between.
                    transport::sleep(SCAN_PAUSE).await;
                }
                ScanEvent::WriteFailed(why) => fail(&own, drive, &why),
                ScanEvent::Done(scan) => return end_scan(&own, drive, *scan),
            }
        }
    });
}

fn end_scan(core: &Core, drive: DriveId, scan: ChunkScan) {
    if let Some(error) = &scan.write_error {
        fail(core, drive, &error.to_string());
    }
    let result = scan.scanned();
    note_read_error(core, drive, &scan);
    if result == DriveScanResult::All {
        tracing::info!(core = core.me.core.0, drive = %core.dir.drive_path(drive).display(), "all chunk files were read");
    }
    core.drives[&drive].scan.set(Some(scan));
    core.inputs.push(Input::DriveScanned { drive, result });
}

/// Lets the status name the last file that a scan could not read.
pub(crate) fn note_read_error(core: &Core, drive: DriveId, scan: &ChunkScan) {
    match &scan.read_error {
        Some(error) if error.is_forbidden() => core.read_faults.note_forbidden(drive, error.path().to_owned()),
        Some(error) => core.read_faults.note_failed(drive, error.path().to_owned()),
        None => {}
    }
}

/// Reads the remaining chunk files, and sends them to the core in batches. Blocking.
fn read_files(
    scan: &mut ChunkScan,
    skips_errors: bool,
    is_retired: bool,
    events: &SyncSender<ScanEvent>,
    progress: &AtomicU64,
) -> Result<(), ChunkOpenError> {
    let mut result = Ok(());
    let mut batch = Vec::new();
    let files = scan.unread()?;
    scan.update_inventory(skips_errors);
    for file in files {
        progress.store(file.0, Ordering::Relaxed);
        let found = scan.read(file, skips_errors).unwrap_or_else(|error| {
            result = Err(error);
            None
        });
        let Some(found) = found else { continue };
        if found.is_open
            && !is_retired
            && let Err(error) = scan.repair(&found.index)
        {
            scan.write_error = Some(error);
        }
        for repair in &found.repairs {
            tracing::warn!("repaired: {repair}");
        }
        // Report the failure before the file, so that logic never writes to this file.
        if let Some(error) = &scan.write_error
            && events.send(ScanEvent::WriteFailed(error.to_string())).is_err()
        {
            break;
        }
        batch.push(found.index);
        let is_full = batch.iter().map(weight).sum::<usize>() >= SCAN_BATCH_BYTES;
        if is_full && events.send(ScanEvent::Found(std::mem::take(&mut batch))).is_err() {
            break;
        }
    }
    // Nobody listens if the node has ended.
    let _ = events.send(ScanEvent::Found(batch));
    result
}

/// The cost of reading a file, in bytes of slot table, including a fixed amount for opening it.
pub(crate) fn weight(found: &ChunkFileIndex) -> usize {
    found.table.len() + (32 << 10)
}
