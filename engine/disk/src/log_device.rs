//! The log's device on core 0: makes writes durable, prepares segments ahead, reads old entries. Two ways to flush.
//!
//! Cost of one flush: `direct`: one memcpy of the dirty blocks and two concurrent O_DIRECT + O_DSYNC writes (segment
//! and rounds); `mmap`: one hand-over to a thread of its own, a memcpy there, two concurrent fdatasyncs, one hand-over
//! back. `bench disk` compares both.
//!
//! Invariants:
//! - At most one flush is under way (asserted). All its writes belong together: they are durable when it returns.
//! - After an `Err` of `flush` or `prepare` nothing more is confirmed: the caller ends the process.
//! - A segment appears under its name only when it is complete: full length, zeros, header, durable.
//!
//! Both methods write the same bytes, so a node can change its method at any start. On a disk without FUA, each O_DSYNC
//! write costs further flush commands, which is why `mmap` may win there.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Instant;

use logic::io::events::{DiskError, LogFile, LogWrite, SegmentId};
use proto::limits::{BLOCK_BYTES, SECTOR_BYTES};

use crate::dir::{DataDirView, sync_dir};
use crate::error::{DiskOutcome, outcome};
use crate::file_reads;
use crate::log_direct::DirectWriter;
use crate::log_files::{LogFiles, ROUNDS_BYTES, SegmentMap};
use crate::log_mmap::MmapWriter;
use crate::new_file::{self, FileSpec};
use crate::zeroing_pace::ZeroingPace;

/// Segments kept mapped for reading.
const MAPS_MAX: usize = 64;
/// Bytes of one `read`.
const READ_BYTES_MAX: u32 = 64 << 20;

/// How the tail of the log becomes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum FlushMethod {
    /// O_DIRECT + O_DSYNC through io_uring, from a copy of the dirty blocks.
    #[default]
    Direct,
    /// Copies into a writable map and fdatasync, on threads of its own.
    Mmap,
}

impl fmt::Display for FlushMethod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            FlushMethod::Direct => "direct",
            FlushMethod::Mmap => "mmap",
        })
    }
}

/// No flush method has this name.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the flush method is `direct` or `mmap`")]
pub struct UnknownFlushMethod;

impl FromStr for FlushMethod {
    type Err = UnknownFlushMethod;

    fn from_str(name: &str) -> Result<FlushMethod, UnknownFlushMethod> {
        match name {
            "direct" => Ok(FlushMethod::Direct),
            "mmap" => Ok(FlushMethod::Mmap),
            _ => Err(UnknownFlushMethod),
        }
    }
}

/// The log's device. Clones share it; belongs to core 0's executor.
#[derive(Clone)]
pub struct LogDevice {
    device: Rc<LogDeviceInner>,
}

struct LogDeviceInner {
    dir: DataDirView,
    segment_bytes: u32,
    method: SegmentWriter,
    // Segments that nobody writes, mapped for reading.
    maps: RefCell<BTreeMap<SegmentId, Arc<SegmentMap>>>,
    segments: RefCell<BTreeSet<SegmentId>>, // that should exist
    flushing: Cell<bool>,
    pace: ZeroingPace,
    // The ring of round identifiers exists.
    has_rounds: Cell<bool>,
}

enum SegmentWriter {
    Direct(DirectWriter),
    Mmap(MmapWriter),
}

impl LogDevice {
    /// Takes over the files found at start and carries out their repairs. New segments get `segment_bytes`.
    ///
    /// Creates the ring of round identifiers in a new directory. A lost ring is created by the first flush and not
    /// here: every start must see that it is lost until `logic` has noted that the log needs a repair.
    pub async fn start(method: FlushMethod, files: LogFiles, segment_bytes: u32) -> io::Result<LogDevice> {
        assert!(
            segment_bytes > 0 && (segment_bytes as usize).is_multiple_of(BLOCK_BYTES),
            "{segment_bytes} bytes a segment"
        );
        files.repair()?;
        let is_new = files.segments.is_empty();
        let has_rounds = !files.rounds().is_empty();
        let method = match method {
            FlushMethod::Direct => SegmentWriter::Direct(DirectWriter::new(&files)),
            FlushMethod::Mmap => SegmentWriter::Mmap(MmapWriter::start(files.dir.clone())?),
        };
        let device = LogDeviceInner {
            dir: files.dir,
            segment_bytes,
            method,
            segments: RefCell::new(files.segments.keys().copied().collect()),
            maps: RefCell::new(files.segments),
            flushing: Cell::new(false),
            pace: ZeroingPace::default(),
            has_rounds: Cell::new(has_rounds),
        };
        if is_new {
            device.ensure_rounds().await?;
        }
        Ok(LogDevice { device: Rc::new(device) })
    }

    /// Makes all these writes durable. At most one flush at a time.
    ///
    /// Writes may start anywhere; blocks they cover only partly keep their other bytes. Where writes overlap, the later
    /// one counts. Segments must exist.
    pub async fn flush(&self, writes: Vec<LogWrite>) -> io::Result<()> {
        let device = &*self.device;
        assert!(!device.flushing.replace(true), "one flush at a time");
        device.ensure_rounds().await?;
        // A segment that is written is no longer read through a plain map.
        for write in &writes {
            if let LogFile::Segment(segment) = write.file {
                device.maps.borrow_mut().remove(&segment);
                device.pace.on_write(segment, u64::from(write.offset) + write.bytes.len() as u64, Instant::now());
            }
        }
        let result = match &device.method {
            SegmentWriter::Direct(direct) => direct.flush(writes).await,
            SegmentWriter::Mmap(mapped) => mapped.flush(writes).await,
        };
        device.flushing.set(false);
        result
    }

    /// Creates a segment: allocated, zeroed, header written, durable. Flushes go on meanwhile.
    ///
    /// The segment must not exist. Without disk space no partial file is left.
    pub async fn prepare(&self, segment: SegmentId, header: Box<[u8; SECTOR_BYTES]>) -> DiskOutcome<()> {
        let device = &*self.device;
        let path = device.dir.segment_path(segment);
        let bytes = u64::from(device.segment_bytes);
        let spare = device.dir.spare_path();
        let may_zero_slowly = &|zeroed_bytes| device.pace.may_zero_slowly(segment, zeroed_bytes, Instant::now());
        let file = FileSpec { bytes, zeroed_bytes: bytes, header: &header, spare: Some(&spare), may_zero_slowly };
        match outcome(new_file::create(&path, file).await)? {
            Ok(()) => {}
            Err(error) => return Ok(Err(error)),
        }
        match &device.method {
            SegmentWriter::Direct(direct) => direct.adopt_prepared(segment, &header[..]).await?,
            SegmentWriter::Mmap(mapped) => mapped.adopt_prepared(segment).await?,
        }
        device.segments.borrow_mut().insert(segment);
        Ok(Ok(()))
    }

    /// The files that the next start needs.
    #[must_use]
    pub fn paths(&self) -> Vec<PathBuf> {
        let device = &*self.device;
        let segments = device.segments.borrow();
        let mut paths: Vec<PathBuf> = segments.iter().map(|segment| device.dir.segment_path(*segment)).collect();
        if device.has_rounds.get() {
            paths.push(device.dir.rounds_path());
        }
        paths
    }

    /// Removes the segments below `end`, which are not needed any more, but keeps one for reuse. The oldest go first,
    /// so that a crash leaves the later ones.
    pub async fn retire(&self, end: SegmentId) -> io::Result<()> {
        let device = &*self.device;
        self.forget(|segment| segment < end);
        let dir = device.dir.clone();
        new_file::blocking(move || {
            let spare = dir.spare_path();
            for segment in dir.segments()?.into_iter().filter(|segment| *segment < end) {
                let path = dir.segment_path(segment);
                // On a full disk, even a new name may find no space.
                if spare.exists() || fs::rename(&path, &spare).is_err() {
                    remove_segment(&path)?;
                }
            }
            sync_dir(&dir.log_dir())
        })
        .await
    }

    /// Makes the writes durable, and then removes the segments from `drop_from` on, the last one first.
    ///
    /// The writes void the identifiers of those segments. In the other order, a crash would leave proof of entries that
    /// are gone, and the next start would take that for a loss.
    pub async fn flush_and_drop(&self, writes: Vec<LogWrite>, drop_from: Option<SegmentId>) -> io::Result<()> {
        self.flush(writes).await?;
        let Some(first) = drop_from else { return Ok(()) };
        let device = &*self.device;
        self.forget(|segment| segment >= first);
        let dir = device.dir.clone();
        new_file::blocking(move || {
            for segment in dir.segments()?.into_iter().rev().filter(|segment| *segment >= first) {
                tracing::warn!(segment = segment.0, "a log segment that cannot be used is removed");
                remove_segment(&dir.segment_path(segment))?;
            }
            sync_dir(&dir.log_dir())
        })
        .await
    }

    /// Closes segments that are not used any more.
    fn forget(&self, is_gone: impl Fn(SegmentId) -> bool) {
        let device = &*self.device;
        device.segments.borrow_mut().retain(|segment| !is_gone(*segment));
        device.maps.borrow_mut().retain(|segment, _| !is_gone(*segment));
        match &device.method {
            SegmentWriter::Direct(direct) => direct.forget(is_gone),
            SegmentWriter::Mmap(mapped) => mapped.forget(is_gone),
        }
    }

    /// Reads bytes that were flushed. `Unreadable`: the device failed, or the range is not in the file. `Refused`: a
    /// temporary error of the system.
    pub async fn read(&self, segment: SegmentId, offset: u32, length: u32) -> Result<Vec<u8>, DiskError> {
        match self.try_read(segment, offset, length).await {
            Ok(bytes) => Ok(bytes),
            Err(error) => {
                tracing::error!(segment = segment.0, offset, length, %error, "cannot read the log");
                Err(file_reads::classify_error(&error))
            }
        }
    }

    /// Closes what is open. Without it, descriptors stay open when the executor ends before the process does.
    ///
    /// No operation may be under way.
    pub async fn close(self) -> io::Result<()> {
        assert!(!self.device.flushing.get(), "closed during a flush");
        self.device.maps.borrow_mut().clear();
        match &self.device.method {
            SegmentWriter::Direct(direct) => direct.close().await,
            SegmentWriter::Mmap(mapped) => {
                mapped.close();
                Ok(())
            }
        }
    }

    async fn try_read(&self, segment: SegmentId, offset: u32, length: u32) -> io::Result<Vec<u8>> {
        if length > READ_BYTES_MAX {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "longer than a read may be"));
        }
        let device = &*self.device;
        let written = match &device.method {
            SegmentWriter::Direct(direct) => direct.read(segment, offset, length).await,
            SegmentWriter::Mmap(mapped) => mapped.read(segment, offset, length).await,
        };
        if let Some(result) = written {
            return result;
        }
        let known = device.maps.borrow().get(&segment).cloned();
        let path = device.dir.segment_path(segment);
        // Opening, mapping and touching pages all may wait for the disk.
        let blocking = new_file::blocking(move || {
            let map = match known {
                Some(map) => map,
                None => Arc::new(SegmentMap::open(&path)?),
            };
            let start = offset as usize;
            let end = offset as usize + length as usize;
            if end > map.len() {
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "past the end of the segment"));
            }
            map.touch(start, length as usize)?;
            Ok((map[start..end].to_vec(), map))
        });
        let (bytes, map) = blocking.await?;
        self.keep_map(segment, map);
        Ok(bytes)
    }

    fn keep_map(&self, segment: SegmentId, map: Arc<SegmentMap>) {
        // If the segment was opened for writing meanwhile, it is no longer read through a plain map.
        let written = match &self.device.method {
            SegmentWriter::Direct(direct) => direct.is_open(segment),
            SegmentWriter::Mmap(mapped) => mapped.is_open(segment),
        };
        if written {
            return;
        }
        let mut maps = self.device.maps.borrow_mut();
        maps.insert(segment, map);
        while maps.len() > MAPS_MAX {
            let oldest = *maps.keys().find(|other| **other != segment).expect("more than one is mapped");
            maps.remove(&oldest);
        }
    }
}

impl LogDeviceInner {
    /// Creates the ring of round identifiers if there is none.
    async fn ensure_rounds(&self) -> io::Result<()> {
        if self.has_rounds.get() {
            return Ok(());
        }
        let bytes = ROUNDS_BYTES as u64;
        let file = FileSpec {
            bytes,
            zeroed_bytes: bytes,
            header: &[0; SECTOR_BYTES],
            spare: None,
            may_zero_slowly: &|_| false,
        };
        new_file::create(&self.dir.rounds_path(), file).await?;
        self.has_rounds.set(true);
        Ok(())
    }
}

/// `retire` and `flush_and_drop` may run at the same time, so the other one may have removed it.
fn remove_segment(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

impl fmt::Debug for LogDevice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogDevice").field("dir", &self.device.dir.path()).finish_non_exhaustive()
    }
}

#[cfg(test)]
#[path = "log_device_test.rs"]
mod tests;
