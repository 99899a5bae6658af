//! One core's state for one drive. `drives` chooses among the drives, and `faults` handles those that fail.

use std::time::Duration;

use proto::time::Timestamp;

use crate::image::store::space::DriveSpace;
use crate::io::events::{DriveId, Extent, FileId};

/// One core's view of one drive: its files, its space and its health.
#[derive(Debug)]
pub(super) struct StoreDrive {
    pub id: DriveId,
    pub path: String,
    pub marker_id: String,
    pub space: DriveSpace,
    pub faults: DriveHealth,
}

impl StoreDrive {
    pub fn writable(&mut self) -> Option<&mut DriveSpace> {
        self.faults.takes_writes().then_some(&mut self.space)
    }
}

/// The faults of one drive, and the retries that they cause.
#[derive(Debug, Default)]
pub(super) struct DriveHealth {
    pub is_retired: bool,
    /// A chunk was given up, and no read has succeeded since.
    pub is_given_up: bool,
    /// How many of its chunks are unreadable.
    pub unreadable: usize,
    pub probe: Option<DriveProbe>,
    pub rescan: Option<Rescan>,
}

/// A chunk whose last read failed.
#[derive(Debug)]
pub(super) struct UnreadableChunk {
    pub extent: Extent,
    /// An operator has given the chunk up. It counts as corrupt if the next read fails, too.
    pub is_given_up: bool,
}

/// Reads a drive's chunks in batches, for as long as each batch has a failure.
#[derive(Debug, Default)]
pub(super) struct DriveProbe {
    pub file: FileId,
    pub block: u32,
    /// The number of reads in flight.
    pub reads: usize,
    /// No read has failed since the last batch began.
    pub is_over: bool,
}

/// The retry state of a drive with files that have not been read.
#[derive(Debug, Default)]
pub(super) struct Rescan {
    pub is_listed: bool,
    /// `None` during a scan.
    pub due_at: Option<Timestamp>,
    pub wait: Duration,
    pub give_up: GiveUpState,
    /// No file has failed: the start only left some for later.
    pub is_loading: bool,
    /// No file has failed, but some are absent.
    pub is_incomplete: bool,
    /// Since when the core has lacked no chunk, despite the absent files.
    pub complete_since: Option<Timestamp>,
}

/// How far an operator's request to give up these files is carried out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum GiveUpState {
    #[default]
    None,
    Requested,
    Scanning,
    Done,
}

impl DriveHealth {
    /// Whether new chunks may go to this drive. Not before its files are listed: a new one could take the name of an
    /// old one.
    pub fn takes_writes(&self) -> bool {
        !self.is_retired && self.rescan.as_ref().is_none_or(|rescan| rescan.is_listed)
    }

    pub fn fails_reads(&self) -> bool {
        self.unreadable > 0
    }
}
