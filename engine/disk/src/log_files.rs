//! The log on disk: every segment mapped read-only, for recovery and for inspectors.
//!
//! Invariants:
//! - After `LogFiles::open` every byte that the maps show is durable: recovery relies on it.
//! - Every page is touched while opening: an unreadable sector is an error here and not a signal later.
//! - Only `repair` writes, and only where recovery has nothing to read. It does not replace a missing file of rounds by
//!   an empty one: recovery must see that it is gone.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use logic::group::log::{HeaderError, Rounds, SegmentReader, used_bytes};
use logic::io::events::SegmentId;
use memmap2::{Advice, Mmap, MmapOptions};
use proto::limits::SECTOR_BYTES;

use crate::dir::{DataDir, DataDirView, publish, remove_unfinished, sync_dir};
use crate::file_reads;
use crate::repair::{FileRepair, lengthen};

/// Bytes of the file of round identifiers.
pub(crate) const ROUNDS_BYTES: usize = logic::group::log::rounds::ROUNDS_BYTES as usize;
const _: () = assert!(ROUNDS_BYTES.is_multiple_of(SECTOR_BYTES));

/// Why the log could not be opened.
#[derive(Debug, thiserror::Error)]
#[error("{path}: cannot {action}: {error}")]
pub struct LogOpenError {
    /// The file or directory.
    pub path: PathBuf,
    /// What was tried.
    pub action: &'static str,
    /// What the system said.
    #[source]
    pub error: io::Error,
}

fn open_error(path: &Path, action: &'static str) -> impl FnOnce(io::Error) -> LogOpenError {
    let path = path.to_owned();
    move |error| LogOpenError { path, action, error }
}

/// The last segment, if it was prepared but never used, and was damaged or cut off since. Recovery ignores it, but it
/// would block the next segment.
fn unusable_last_segment(dir: &DataDirView) -> io::Result<Option<SegmentId>> {
    let Some(last) = dir.segments()?.into_iter().max() else { return Ok(None) };
    let path = dir.segment_path(last);
    // Usually the header alone shows that the segment can be used.
    let mut header = Vec::new();
    let file = file_reads::open(&path)?;
    let length = file.metadata()?.len();
    io::Read::read_to_end(&mut io::Read::take(file, SECTOR_BYTES as u64), &mut header)?;
    if SegmentReader::new(&header).is_ok_and(|reader| length >= u64::from(reader.header().segment_bytes)) {
        return Ok(None);
    }
    let bytes = file_reads::read(&path)?;
    let is_unused = used_bytes(&bytes) <= SECTOR_BYTES;
    let is_unusable = match SegmentReader::new(&bytes) {
        Ok(reader) => bytes.len() < reader.header().segment_bytes as usize,
        Err(HeaderError::Version { .. }) => false,
        Err(_) => true,
    };
    if is_unused && is_unusable { Ok(Some(last)) } else { Ok(None) }
}

/// The length of the segment and the one in its header, if the segment is shorter than that.
fn cut_off(path: &Path) -> io::Result<Option<(u64, u32)>> {
    let mut header = Vec::new();
    let file = file_reads::open(path)?;
    let found = file.metadata()?.len();
    io::Read::read_to_end(&mut io::Read::take(file, SECTOR_BYTES as u64), &mut header)?;
    let stated = SegmentReader::new(&header).ok().map(|reader| reader.header().segment_bytes);
    Ok(stated.filter(|stated| found < u64::from(*stated)).map(|stated| (found, stated)))
}

/// Finds the repairs that need no judgement of the log: the unusable segment to remove, and wrong lengths of other
/// segments and of the ring.
fn find_repairs(dir: &DataDirView) -> Result<(Option<SegmentId>, Vec<FileRepair>), LogOpenError> {
    let log_dir = dir.log_dir();
    let removed = unusable_last_segment(dir).map_err(open_error(&log_dir, "look at its last segment"))?;
    let mut repairs: Vec<FileRepair> =
        removed.map(|segment| FileRepair::UnusedSegment { path: dir.segment_path(segment) }).into_iter().collect();
    for segment in dir.segments().map_err(open_error(&log_dir, "list it"))? {
        let path = dir.segment_path(segment);
        if Some(segment) != removed
            && let Some((found, stated)) = cut_off(&path).map_err(open_error(&path, "read its header"))?
        {
            repairs.push(FileRepair::SegmentLength { path, found, stated });
        }
    }
    let path = dir.rounds_path();
    match fs::metadata(&path) {
        Ok(metadata) if metadata.len() != ROUNDS_BYTES as u64 => {
            repairs.push(FileRepair::RoundsLength { path, found: metadata.len() });
        }
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(open_error(&path, "find its length")(error));
        }
        Ok(_) | Err(_) => {}
    }
    Ok((removed, repairs))
}

fn apply_repair(repair: &FileRepair) -> io::Result<()> {
    match repair {
        FileRepair::UnusedSegment { path } => fs::remove_file(path),
        FileRepair::SegmentLength { path, stated, .. } => {
            let mut file = fs::OpenOptions::new().append(true).open(path)?;
            let missing = u64::from(*stated).saturating_sub(file.metadata()?.len());
            lengthen(&mut file, |file| {
                io::copy(&mut io::Read::take(io::repeat(0), missing), file)?;
                file.sync_all()
            })
        }
        // An empty ring is removed, so that recovery sees that it is lost.
        FileRepair::RoundsLength { path, found: 0 } => fs::remove_file(path),
        FileRepair::RoundsLength { path, .. } => {
            let new = path.with_extension("new");
            fs::write(&new, pad_rounds(file_reads::read(path)?))?;
            File::open(&new)?.sync_all()?;
            publish(&new, path)
        }
        other => unreachable!("{other:?} is not of the log"),
    }
}

/// Fills ring slots whose identifiers were cut off: this cannot be read as an identifier, while zeros would say that
/// the slot was never written.
const CUT_OFF: u8 = 0xff;

/// Gives a ring its full length, with unreadable slots where it was cut off. An empty ring stays empty.
fn pad_rounds(mut rounds: Vec<u8>) -> Vec<u8> {
    if !rounds.is_empty() {
        rounds.resize(ROUNDS_BYTES, CUT_OFF);
    }
    rounds
}

/// A whole file, mapped read-only.
#[derive(Debug)]
pub struct SegmentMap {
    map: Mmap,
}

impl SegmentMap {
    /// Maps a file without reading it.
    pub fn open(path: &Path) -> io::Result<SegmentMap> {
        SegmentMap::map(&file_reads::open(path)?)
    }

    #[allow(unsafe_code)]
    fn map(file: &File) -> io::Result<SegmentMap> {
        // SAFETY: nobody shortens a segment: it is published at its full length and only ever overwritten in place, by
        // the process that holds the lock of the data directory. Bytes that are written while somebody reads them lie
        // after all flushed bytes, and logic reads only flushed bytes. A segment is reused only after its process
        // dropped the map; an inspector may see new bytes then, and checks everything it reads.
        let map = unsafe { MmapOptions::new().map(file)? };
        Ok(SegmentMap { map })
    }

    /// Brings the pages of a range into memory. `Err` where a plain access would end the process with SIGBUS.
    pub fn touch(&self, offset: usize, length: usize) -> io::Result<()> {
        match self.map.advise_range(Advice::PopulateRead, offset, length) {
            // Linux before 5.14 does not know the advice; then the access itself brings the pages.
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => Ok(()),
            // The kernel reports a failed read as a "bad address".
            Err(error) if error.raw_os_error() == Some(libc::EFAULT) => Err(io::Error::from_raw_os_error(libc::EIO)),
            other => other,
        }
    }

    /// A private copy of the first `bytes`, with zeros in place of the rest.
    fn copy(&self, bytes: usize) -> io::Result<SegmentMap> {
        let bytes = bytes.min(self.len());
        let mut copy = MmapOptions::new().len(self.len()).map_anon()?;
        copy[..bytes].copy_from_slice(&self[..bytes]);
        Ok(SegmentMap { map: copy.make_read_only()? })
    }

    /// Where the zeros at the end of the file begin, in whole sectors.
    pub(crate) fn zero_from(&self) -> u64 {
        used_bytes(&self.map).next_multiple_of(SECTOR_BYTES) as u64
    }
}

impl Deref for SegmentMap {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.map
    }
}

/// The files of the log as found at start.
#[derive(Debug)]
pub struct LogFiles {
    pub(crate) dir: DataDirView,
    pub(crate) segments: BTreeMap<SegmentId, Arc<SegmentMap>>,
    rounds: Vec<u8>,
    repairs: Vec<FileRepair>,
}

impl LogFiles {
    /// Maps, reads and syncs the log as it will be after its repairs. Blocking; call it before the device starts, which
    /// carries them out.
    pub fn open(dir: &DataDir) -> Result<LogFiles, LogOpenError> {
        let log_dir = dir.view().log_dir();
        remove_unfinished(&log_dir).map_err(open_error(&log_dir, "remove unfinished files"))?;
        let files = LogFiles::load(dir.view(), true)?;
        sync_dir(&log_dir).map_err(open_error(&log_dir, "sync it"))?;
        Ok(files)
    }

    /// As `open`, but changes nothing. For inspectors; a running node may write meanwhile. Blocking.
    pub fn inspect(dir: &DataDirView) -> Result<LogFiles, LogOpenError> {
        LogFiles::load(dir, false)
    }

    /// Copies the log of a running node as it was after one flush round. Waits `settle` for that flush to finish.
    /// Blocking.
    pub fn capture(dir: &DataDirView, settle: Duration) -> Result<LogFiles, LogOpenError> {
        let rounds = read_rounds(dir, false)?;
        std::thread::sleep(settle);
        let mut files = LogFiles { rounds, ..LogFiles::load(dir, false)? };
        let stores = files.segments.values().filter_map(|map| Some(SegmentReader::new(map).ok()?.header().store));
        let records = stores.flat_map(|store| Rounds::new(&files.rounds, store).records());
        let Some(end) = records.max_by_key(|record| record.round).map(|record| record.end) else { return Ok(files) };
        for (segment, map) in std::mem::take(&mut files.segments) {
            let is_later = SegmentReader::new(&map).is_ok_and(|reader| reader.header().durable_upto > end);
            let kept = match segment.cmp(&end.segment) {
                Ordering::Less => map.len(),
                Ordering::Equal => end.offset as usize,
                Ordering::Greater if is_later => break,
                Ordering::Greater => SECTOR_BYTES,
            };
            let copy = map.copy(kept).map_err(open_error(&dir.segment_path(segment), "copy it"))?;
            files.segments.insert(segment, Arc::new(copy));
        }
        Ok(files)
    }

    /// Carries out the repairs. Idempotent. Blocking.
    pub(crate) fn repair(&self) -> io::Result<()> {
        self.repairs.iter().try_for_each(apply_repair)
    }

    /// The repairs that the log needs.
    #[must_use]
    pub fn repairs(&self) -> &[FileRepair] {
        &self.repairs
    }

    /// The segments, ascending.
    #[must_use]
    pub fn segments(&self) -> Vec<(SegmentId, &[u8])> {
        self.segments.iter().map(|(segment, map)| (*segment, &***map)).collect()
    }

    /// The file of round identifiers; empty if it does not exist.
    #[must_use]
    pub fn rounds(&self) -> &[u8] {
        &self.rounds
    }

    fn load(dir: &DataDirView, sync: bool) -> Result<LogFiles, LogOpenError> {
        let log_dir = dir.log_dir();
        let (left_out, repairs) = find_repairs(dir)?;
        let mut segments = BTreeMap::new();
        let found = dir.segments().map_err(open_error(&log_dir, "list it"))?;
        for segment in found.into_iter().filter(|segment| Some(*segment) != left_out) {
            let path = dir.segment_path(segment);
            let file = file_reads::open(&path).map_err(open_error(&path, "open it"))?;
            if sync {
                file.sync_data().map_err(open_error(&path, "sync it"))?;
            }
            let map = SegmentMap::map(&file).map_err(open_error(&path, "map it"))?;
            map.touch(0, map.len()).map_err(open_error(&path, "read all of it"))?;
            segments.insert(segment, Arc::new(map));
        }
        Ok(LogFiles { dir: dir.clone(), segments, rounds: read_rounds(dir, sync)?, repairs })
    }
}

fn read_rounds(dir: &DataDirView, sync: bool) -> Result<Vec<u8>, LogOpenError> {
    let path = dir.rounds_path();
    let mut file = match file_reads::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        opened => opened.map_err(open_error(&path, "open it"))?,
    };
    if sync {
        file.sync_data().map_err(open_error(&path, "sync it"))?;
    }
    let mut bytes = Vec::with_capacity(ROUNDS_BYTES);
    io::Read::read_to_end(&mut file, &mut bytes).map_err(open_error(&path, "read it"))?;
    Ok(pad_rounds(bytes))
}
