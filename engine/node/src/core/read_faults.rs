//! The files that a node's cores cannot read, so that its status can name one for each drive.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use disk::DataDirView;
use logic::io::events::DriveId;
use proto::condition::{FAULTS_MAX, FailedDrive};

/// Unreadable files by drive, shared by all cores. Locked only on a fault, or to report one.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadFaults(Arc<Mutex<BTreeMap<DriveId, FaultyFiles>>>);

#[derive(Debug, Default)]
struct FaultyFiles {
    late: Vec<PathBuf>, // one for each `LateRead`
    forbidden: BTreeSet<PathBuf>,
    failed: Option<PathBuf>, // the last one; logic knows whether the drive still fails
}

/// A read counts as late until this is dropped.
#[derive(Debug)]
pub(crate) struct LateRead {
    faults: ReadFaults,
    drive: DriveId,
    file: PathBuf,
}

impl ReadFaults {
    pub(crate) fn note_late(&self, drive: DriveId, file: PathBuf) -> LateRead {
        self.lock().entry(drive).or_default().late.push(file.clone());
        LateRead { faults: self.clone(), drive, file }
    }

    /// The file counts as forbidden until `forget_forbidden`.
    pub(crate) fn note_forbidden(&self, drive: DriveId, file: PathBuf) {
        let mut drives = self.lock();
        let forbidden = &mut drives.entry(drive).or_default().forbidden;
        if forbidden.len() < FAULTS_MAX {
            forbidden.insert(file);
        }
    }

    pub(crate) fn note_failed(&self, drive: DriveId, file: PathBuf) {
        self.lock().entry(drive).or_default().failed = Some(file);
    }

    pub(crate) fn forbidden(&self) -> Vec<PathBuf> {
        self.lock().values().flat_map(|files| &files.forbidden).cloned().collect()
    }

    pub(crate) fn forget_forbidden(&self, permitted: &[PathBuf]) {
        for files in self.lock().values_mut() {
            files.forbidden.retain(|file| !permitted.contains(file));
        }
    }

    /// See `MachineFaults::failed_reads`.
    pub(crate) fn describe(&self, dir: &DataDirView) -> Vec<FailedDrive> {
        let describe = |(&drive, files): (&DriveId, &FaultyFiles)| {
            let file = files.late.first().or(files.forbidden.first()).or(files.failed.as_ref())?;
            let mut failed = FailedDrive::default();
            failed.path = dir.drive_path(drive).display().to_string();
            failed.id = dir.drive_id(drive).unwrap_or_default().to_owned();
            failed.file = file.display().to_string();
            failed.is_late = !files.late.is_empty();
            failed.is_forbidden = files.late.is_empty() && !files.forbidden.is_empty();
            Some(failed)
        };
        self.lock().iter().filter_map(describe).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<DriveId, FaultyFiles>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for LateRead {
    fn drop(&mut self) {
        let mut drives = self.faults.lock();
        let late = &mut drives.entry(self.drive).or_default().late;
        if let Some(at) = late.iter().rposition(|file| *file == self.file) {
            late.remove(at);
        }
    }
}
