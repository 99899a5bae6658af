//! Finds the segments of a log by their content, and names each file of it that is missing or damaged.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use disk::log_files::SegmentMap;
use logic::group::log::{EntryKind, LogPosition, ROUNDS_BYTES, RoundRecord, Rounds, SegmentHeader, StoreId};

use super::segment::MappedSegment;
use crate::directory::{is_live, part_of};
use crate::error::{Error, FileFault};
use crate::snapshot::{self, folder_with, number_of};

/// A segment begins with this, whatever the file's name.
const MAGIC: &[u8] = b"HELIOSEG";
/// A running node whose log has not changed for so long has finished its last write.
const QUIET: Duration = Duration::from_secs(2);

/// What could be read of a log.
#[derive(Default)]
pub struct LogFolder {
    pub folder: PathBuf,
    /// Ascending.
    pub segments: Vec<MappedSegment>,
    pub faults: Vec<FileFault>,
    /// An error that fails the command once the readable part is shown.
    pub error: Option<Error>,
    /// Whose log it is.
    pub store: Option<StoreId>,
    /// The index of its first intact entry.
    pub first: Option<u64>,
    is_live: bool,
}

impl LogFolder {
    /// Reads a data directory, a folder of segments, or some segments of one folder. There must be at least one path.
    pub fn from_paths(paths: &[PathBuf]) -> Result<LogFolder, Error> {
        if let [path] = paths {
            return LogFolder::from_path(path);
        }
        let folder = folder_with(&paths[0]);
        let mut files = BTreeSet::new();
        for path in paths {
            let is_folder = fs::metadata(path).map_err(|error| unreadable(path, &error))?.is_dir();
            if is_folder || folder_with(path).canonicalize().ok() != folder.canonicalize().ok() {
                return Err(several_logs(path));
            }
            // A shell's `log/*` names these, too.
            if path.ends_with("rounds") || !is_current(path) {
                continue;
            }
            // A segment with a damaged header is reported later, and does not hide the others.
            if !has_extension(path, "seg") {
                check_segment(path)?;
            }
            files.extend(path.file_name().map(|name| paths[0].with_file_name(name)));
        }
        LogFolder::read(&folder, Some(Vec::from_iter(files))).unless_empty(&folder)
    }

    /// Reads a segment, a folder of them, or a data directory.
    pub fn from_path(path: &Path) -> Result<LogFolder, Error> {
        if !path.is_dir() {
            check_segment(path)?;
            return Ok(LogFolder::read(&folder_with(path), Some(vec![path.to_owned()])));
        }
        let (folder, error) = part_of(path, "log")?;
        fs::read_dir(&folder).map_err(|error| unreadable(&folder, &error))?;
        let mut log = LogFolder::from_folder(&folder).unless_empty(path)?;
        log.error = log.error.or(error);
        Ok(log)
    }

    /// Reads a folder of segments. Never fails: problems are recorded in `faults`.
    pub fn from_folder(folder: &Path) -> LogFolder {
        LogFolder::read(folder, None)
    }

    /// The snapshots beside it, the oldest first.
    pub fn snapshots(&self) -> io::Result<Vec<PathBuf>> {
        let is_named = self.folder.ends_with("log");
        let folder = if is_named { self.folder.with_file_name("snapshots") } else { self.folder.join("../snapshots") };
        snapshot::list(&folder)
            .or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(Vec::new()) } else { Err(error) })
    }

    fn unless_empty(self, named: &Path) -> Result<LogFolder, Error> {
        if !self.segments.is_empty() {
            return Ok(self);
        }
        for fault in &self.faults {
            fault.warn();
        }
        Err(no_segment(named))
    }

    fn read(folder: &Path, only: Option<Vec<PathBuf>>) -> LogFolder {
        let mut log = LogFolder { folder: folder.to_owned(), is_live: is_live(folder), ..LogFolder::default() };
        // Read the ring of rounds first, so that the segments have all that it proves.
        let ring_path = folder.join("rounds");
        let ring = SegmentMap::open(&ring_path).and_then(|map| map.touch(0, map.len()).map(|()| map.to_vec()));
        let age = fs::metadata(&ring_path).ok().and_then(|found| found.modified().ok()?.elapsed().ok());
        let is_busy = log.is_live && age.is_none_or(|age| age < QUIET);
        let is_chosen = only.is_some();
        let files = only.unwrap_or_else(|| log.list());
        for file in &files {
            log.open(file);
        }
        log.segments.sort_by_key(|segment| segment.header.segment);

        let rounds_of = |store| Rounds::new(ring.as_deref().unwrap_or_default(), store);
        let stores = || log.segments.iter().map(|segment| segment.header.store);
        log.store = stores().find(|store| rounds_of(*store).records().next().is_some()).or_else(|| stores().next());
        let records = log.store.into_iter().flat_map(|store| rounds_of(store).records());
        let newest = records.filter(|record| !record.is_void()).max_by_key(|record| record.round);
        let written = newest.map(|record| if is_busy { record.start } else { record.end });
        if log.is_live {
            for segment in &mut log.segments {
                segment.writing_from = written;
            }
        }
        let last_needed = log.check_segments(written);
        let last = log.segments.last().map(|segment| segment.header.segment);
        // A snapshot is replacing this log: its identifiers are void, and its segments are being removed.
        if log.store.zip(last).is_some_and(|(store, last)| rounds_of(store).begins_after(last)) {
            return log;
        }
        // Copies of some segments need not be a whole log.
        let is_whole = !is_chosen && folder.join("../HELIOGRAPH").exists();
        if is_whole {
            log.check_ring(ring_path, &ring, newest);
            log.check_beginning();
        }
        log.check_sequence(&files, if is_whole { last_needed } else { 0 }, is_chosen);
        log
    }

    fn list(&mut self) -> Vec<PathBuf> {
        let listed = fs::read_dir(&self.folder).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
        let mut files: Vec<PathBuf> =
            listed.map_err(|error| self.faults.push(FileFault::unreadable(&self.folder, &error))).unwrap_or_default();
        files.retain(|path| is_current(path));
        files.sort();
        files
    }

    /// All of the file is read, so that an unreadable sector is an error here and not a signal later.
    fn open(&mut self, path: &Path) {
        let is_expected = has_extension(path, "seg");
        let map = match SegmentMap::open(path) {
            Ok(map) => map,
            Err(error) if !is_expected || self.is_live && error.kind() == ErrorKind::NotFound => return,
            Err(error) => return self.faults.push(FileFault::unreadable(path, &error)),
        };
        if let Err(error) = map.touch(0, map.len()) {
            self.error.get_or_insert(unreadable(path, &error));
            return self.faults.push(FileFault::unreadable(path, &error));
        }
        match SegmentHeader::decode(&map) {
            Ok(header) => self.segments.push(MappedSegment { path: path.to_owned(), header, map, writing_from: None }),
            Err(error) if (is_expected || map.starts_with(MAGIC)) && path.exists() => {
                self.faults.push(FileFault::new(path, format!("bad: {error}")));
            }
            Err(_) => {}
        }
    }

    /// The log was written at least up to `written`. Returns the last segment that must exist.
    fn check_segments(&mut self, written: Option<LogPosition>) -> u64 {
        let mut last_needed = written.map_or(0, |written| written.segment.0);
        for segment in &self.segments {
            let header = segment.header;
            let number = header.segment.0;
            let mut texts = Vec::new();
            if has_extension(&segment.path, "seg") && number_of(&segment.path).is_some_and(|named| named != number) {
                texts.push(format!("its header is that of segment {number}"));
            }
            if self.store != Some(header.store) {
                texts.push(format!("belongs to another data directory, of cluster {}", header.store.cluster));
            }
            if segment.map.len() < header.segment_bytes as usize {
                texts.push(format!("is cut off at {} of {} bytes", segment.map.len(), header.segment_bytes));
            }
            let mut end = LogPosition::first(header.segment);
            let mut is_sealed = false;
            let mut damage = None;
            for entry in segment.walk() {
                match entry {
                    Ok(found) => {
                        self.first.get_or_insert(found.header.index.0);
                        end.offset = found.next;
                        is_sealed = found.header.kind == EntryKind::Seal;
                    }
                    Err(place) => damage = damage.or(Some(place)),
                }
            }
            if let Some(damage) = damage {
                texts.push(format!("damaged at segment {number} offset {}: {}", damage.offset, damage.reason));
            } else if !is_sealed && written.is_some_and(|written| end < written) {
                texts.push(format!("its entries end at offset {}, but more were written", end.offset));
            }
            // A running node may have made the next one since the folder was listed.
            if is_sealed && !self.is_live {
                last_needed = last_needed.max(number + 1);
            }
            // Otherwise it was retired meanwhile.
            if segment.path.exists() {
                self.faults.extend(texts.into_iter().map(|text| FileFault::new(&segment.path, text)));
            }
        }
        last_needed
    }

    fn check_ring(&mut self, path: PathBuf, ring: &io::Result<Vec<u8>>, newest: Option<RoundRecord>) {
        let Some(store) = self.store.filter(|_| self.first.is_some()) else { return };
        match ring {
            Err(error) => self.faults.push(FileFault::unreadable(path, error)),
            Ok(ring) => {
                // The ring of a running node changes while it is read.
                let is_spoiled = |newest: RoundRecord| {
                    !self.is_live && Rounds::new(ring, store).damaged_slots(newest.round).next().is_some()
                };
                if ring.len() != ROUNDS_BYTES as usize || newest.is_none_or(is_spoiled) {
                    self.faults.push(FileFault::new(path, "is damaged, so a loss at the end of the log may not show"));
                }
            }
        }
    }

    fn check_beginning(&mut self) {
        let Some((first, segment)) = self.first.zip(self.segments.first()) else { return };
        let Ok(snapshots) = self.snapshots() else { return };
        let covered = snapshots.iter().filter_map(|path| number_of(path)).max().unwrap_or(0);
        let before = self.path_of(segment.header.segment.0.saturating_sub(1));
        if first > covered + 1 && segment.header.segment.0 > 1 && !before.exists() {
            let text = format!(
                "is missing, or a file in `snapshots` is: nothing has the entries {} to {}",
                covered + 1,
                first - 1
            );
            self.faults.push(FileFault::new(before, text));
        }
    }

    fn check_sequence(&mut self, files: &[PathBuf], last_needed: u64, is_chosen: bool) {
        let named = files.iter().filter(|path| has_extension(path, "seg")).filter_map(|path| number_of(path));
        let mut present: BTreeSet<u64> =
            named.chain(self.segments.iter().map(|segment| segment.header.segment.0)).collect();
        if present.last().is_some_and(|last| *last < last_needed) {
            present.insert(last_needed + 1);
        }
        for (before, after) in present.iter().zip(present.iter().skip(1)) {
            let text = match after - before {
                1 => continue,
                // The user has left it out.
                _ if is_chosen && self.path_of(before + 1).exists() => continue,
                2 => "is missing".to_owned(),
                _ => format!("is missing, and so are the segments up to {}", after - 1),
            };
            self.faults.push(FileFault::new(self.path_of(before + 1), text));
        }
    }

    /// The file in which a node keeps that segment.
    pub(crate) fn path_of(&self, segment: u64) -> PathBuf {
        self.folder.join(format!("{segment:016}.seg"))
    }
}

/// Fails unless the file can be read, and has the header of a segment.
fn check_segment(path: &Path) -> Result<(), Error> {
    let header = SegmentMap::open(path).and_then(|map| map.touch(0, map.len()).map(|()| SegmentHeader::decode(&map)));
    header.map_err(|error| unreadable(path, &error))?.map_err(|error| {
        failure(path, &format!("is not a log segment ({error}): name a segment, or the data directory"))
    })?;
    Ok(())
}

/// Whether a file may be a part of the log. The others have only old entries.
fn is_current(path: &Path) -> bool {
    !path.ends_with("spare") && !has_extension(path, "new")
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|found| found == extension)
}

/// The failure if `path` has no segment.
pub fn no_segment(path: &Path) -> Error {
    failure(path, "has no log segment: name a segment, a directory of them, or a data directory")
}

/// The failure if `path` does not go with the paths before it.
pub(crate) fn several_logs(path: &Path) -> Error {
    Error::Usage(format!("{}: name one directory at a time, or segments that lie in one directory", path.display()))
}

/// The failure if `path` cannot be read.
pub fn unreadable(path: &Path, error: &io::Error) -> Error {
    match error.kind() {
        ErrorKind::NotFound => {
            failure(path, "does not exist: name a segment, a directory of them, or a data directory")
        }
        _ => Error::File(FileFault::unreadable(path, error).to_string()),
    }
}

fn failure(path: &Path, text: &str) -> Error {
    Error::File(format!("{}: {text}", path.display()))
}
