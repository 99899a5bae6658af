//! The log, the snapshots and the small files of a directory, beside what a start makes of them.

use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use disk::small_files::{read_identity, read_vote};
use disk::{DataDirView, drives};
use logic::group::consensus::RecoveryPlan;
use logic::group::log::SegmentReader;
use logic::group::log::vote::Vote;
use logic::group::membership::identity::NodeIdentity;
use logic::group::snapshot::check_descriptions;
use node::{Advice, DirForecast};
use proto::ids::LogIndex;

use crate::error::FileFault;
use crate::log::segments::LogFolder;
use crate::snapshot::{InspectedSnapshot, SnapshotReader, number_of};

/// Maximum damaged places that are listed for one segment. Entries after them still show in the counts.
const DAMAGED_RANGES_MAX: usize = 16;

pub struct GroupReport {
    pub forecast: DirForecast,
    pub segments: Vec<SegmentCheck>,
    pub snapshots: Vec<SnapshotCheck>,
    pub faults: Vec<FileFault>,
}

pub struct SegmentCheck {
    pub segment: u64,
    pub path: PathBuf,
    /// What is wrong with its header.
    pub header: Option<String>,
    pub entries: u64,
    pub first: Option<u64>,
    pub last: Option<u64>,
    pub used_bytes: u32,
    pub damaged: Vec<DamagedRange>,
}

/// Bytes that are not an entry, with entries or garbage after them.
pub struct DamagedRange {
    pub offset: u32,
    pub reason: String,
    pub intact_behind: u64,
}

pub struct SnapshotCheck {
    pub index: u64,
    pub bytes: usize,
    pub error: Option<String>,
    pub damaged_pages: Vec<PathBuf>,
    /// No copy has some page of descriptions.
    pub lacks_names: bool,
    /// Whether a start would accept it. A start reads only the header of older snapshots.
    pub is_usable: bool,
}

impl GroupReport {
    pub(super) fn read(path: &Path, mut forecast: DirForecast) -> GroupReport {
        let log = LogFolder::from_folder(&path.join("log"));
        let segments = match forecast.log.take() {
            Some(judged) => {
                judged.segments().iter().map(|(id, bytes)| SegmentCheck::new(id.0, log.path_of(id.0), bytes)).collect()
            }
            None => log
                .segments
                .iter()
                .map(|segment| SegmentCheck::new(segment.header.segment.0, segment.path.clone(), segment.bytes()))
                .collect(),
        };
        let mut faults = log.faults.clone();
        let paths = log
            .snapshots()
            .map_err(|error| faults.push(FileFault::unreadable(path.join("snapshots"), &error)))
            .unwrap_or_default();
        let mut reader = SnapshotReader::new(log.store.map(|store| store.cluster));
        let mut snapshots = Vec::new();
        for (index, snapshot) in paths.iter().filter_map(|path| Some((number_of(path)?, reader.read(path)?))) {
            faults.extend(snapshot.faults());
            snapshots.push(SnapshotCheck::new(index, snapshot, &forecast));
        }
        GroupReport { forecast, segments, snapshots, faults }
    }

    pub(super) fn check_small_files(&mut self, view: &DataDirView) {
        let has_identity = read_identity(view).ok().flatten().is_some_and(|bytes| NodeIdentity::decode(&bytes).is_ok());
        let copies = read_vote(view).ok().flatten();
        let has_vote =
            copies.is_some_and(|copies| copies.iter().all(|copy| matches!(Vote::choose([copy, copy]), Ok(Some(_)))));
        let mut unusable = drives::unusable_files(view);
        // A new node has neither.
        if self.segments.iter().any(|segment| segment.entries > 0) || !self.snapshots.is_empty() {
            if !has_identity {
                unusable.push(view.identity_path());
            }
            if !has_vote {
                unusable.push(view.vote_path());
            }
        }
        self.faults.extend(unusable.into_iter().map(|path| FileFault::new(path, "is missing, unreadable or damaged")));
        // A start makes a missing lock, but must open one that is there.
        for lock in view.drive_paths().iter().map(PathBuf::as_path).chain([view.path()]).map(|path| path.join("LOCK")) {
            if let Some(error) = File::open(&lock).err().filter(|error| error.kind() == ErrorKind::PermissionDenied) {
                let fault = FileFault::unreadable(lock, &error);
                self.forecast.refuse(fault.to_string(), Advice::Other);
                self.faults.push(fault);
            }
        }
    }

    /// Whether the snapshot that a start uses lacks a page of descriptions.
    pub fn lacks_names(&self) -> bool {
        self.snapshots.iter().rfind(|snapshot| snapshot.is_usable).is_some_and(|snapshot| snapshot.lacks_names)
    }

    pub(super) fn is_whole(&self) -> bool {
        matches!(self.forecast.plan, RecoveryPlan::Serve | RecoveryPlan::Bootstrap)
            && self.faults.is_empty()
            && self.segments.iter().all(SegmentCheck::is_whole)
            && !self.lacks_names()
    }
}

impl SnapshotCheck {
    fn new(index: u64, snapshot: InspectedSnapshot, forecast: &DirForecast) -> SnapshotCheck {
        let lacks_names =
            snapshot.found.as_ref().is_ok_and(|(_, state)| check_descriptions(state, &snapshot.pages).is_err());
        let error = snapshot.found.err().map(|error| error.to_string());
        // A start that refuses the log has chosen no snapshot.
        let is_usable = match forecast.expected {
            Some(_) => !forecast.unusable_snapshots.contains(&LogIndex(index)),
            None => error.is_none(),
        };
        SnapshotCheck {
            index,
            bytes: snapshot.bytes,
            error,
            damaged_pages: snapshot.damaged_pages,
            lacks_names,
            is_usable,
        }
    }
}

impl SegmentCheck {
    pub fn is_whole(&self) -> bool {
        self.header.is_none() && self.damaged.is_empty()
    }

    fn new(segment: u64, path: PathBuf, bytes: &[u8]) -> SegmentCheck {
        let mut report = SegmentCheck {
            segment,
            path,
            header: None,
            entries: 0,
            first: None,
            last: None,
            used_bytes: 0,
            damaged: Vec::new(),
        };
        let reader = match SegmentReader::new(bytes) {
            Ok(reader) => reader,
            Err(error) => return SegmentCheck { header: Some(error.to_string()), ..report },
        };
        report.used_bytes = reader.used_end(0);
        let mut offset = reader.entries().next().map_or(0, |first| match first {
            Ok(found) => found.offset,
            Err(bad) => bad.offset,
        });
        loop {
            match reader.entry(offset) {
                Ok(found) => {
                    report.entries += 1;
                    report.first.get_or_insert(found.header.index.0);
                    report.last = Some(found.header.index.0);
                    offset = found.next;
                }
                Err(reason) if offset < report.used_bytes => {
                    let next = reader.resync(offset).next().map(|found| found.offset);
                    if report.damaged.len() < DAMAGED_RANGES_MAX {
                        let intact_behind = reader.resync(offset).count() as u64;
                        report.damaged.push(DamagedRange { offset, reason: reason.to_string(), intact_behind });
                    }
                    let Some(next) = next else { return report };
                    offset = next;
                }
                Err(_) => return report,
            }
        }
    }
}
