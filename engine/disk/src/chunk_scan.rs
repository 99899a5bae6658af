//! Reads the chunk files of one core on one drive for a start, and remembers those that the drive fails to read.
//! Blocking.
//!
//! Such a file is left as it is until a later attempt has read it: a table written from a part of it would lose the
//! other chunks. A file that the `inventory` names and the drive lacks is waited for in the same way.
//!
//! So one bad sector hides its whole file, until an operator gives up. The file is then read without its bad blocks. A
//! core serves while it reads its closed files, but never says that it lacks a chunk before it has read them all.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use logic::image::store::layout::{FILE_BYTES, drive_of};
use logic::io::events::{ChunkFileIndex, DriveId, DriveScanResult, FileId};
use proto::ids::CoreId;

use crate::allocation;
use crate::chunk_files::{self, ChunkFiles, ChunkOpenError, FoundChunkFile, SCAN_PIECE_BYTES, SKIPS_MAX, system_error};
use crate::dir::{DataDir, chunk_files_in, core_dir_in};
use crate::drive_queue::DriveWork;
use crate::drives;
use crate::error::is_no_space;
use crate::inventory::{self, Inventory};

/// Scans one drive's chunk files at startup, and tracks the unreadable ones for a retry. Its methods return only errors
/// that are not the device's fault.
#[derive(Debug)]
pub struct ChunkScan {
    dir: Arc<DataDir>,
    core: CoreId,
    drive: DriveId,
    reserve_bytes: u64,
    has_warned_of_space: bool,
    unread: Option<BTreeSet<FileId>>, // `None` until they were listed
    absent: BTreeSet<FileId>,
    absent_drives: Vec<PathBuf>,   // their entries in the inventory
    not_in_inventory: Vec<FileId>, // the inventory lacks them
    /// The last read that the device failed, or that was forbidden.
    pub read_error: Option<ChunkOpenError>,
    /// A write or sync that the device failed. Nothing more may be confirmed on the drive then.
    pub write_error: Option<ChunkOpenError>,
}

impl ChunkScan {
    /// Creates a scan without reading anything.
    #[must_use]
    pub fn new(dir: Arc<DataDir>, core: CoreId, drive: DriveId, reserve_bytes: u64) -> ChunkScan {
        ChunkScan {
            dir,
            core,
            drive,
            reserve_bytes,
            has_warned_of_space: false,
            unread: None,
            absent: BTreeSet::new(),
            absent_drives: Vec::new(),
            not_in_inventory: Vec::new(),
            read_error: None,
            write_error: None,
        }
    }

    /// The scan's progress, as logic gets it.
    #[must_use]
    pub fn scanned(&self) -> DriveScanResult {
        match self.unread.as_ref().map(BTreeSet::last) {
            None => DriveScanResult::Nothing,
            Some(Some(&last)) => {
                DriveScanResult::Partly { last: self.absent.last().map_or(last, |&other| last.max(other)) }
            }
            Some(None) if self.absent.is_empty() && self.absent_drives.is_empty() => DriveScanResult::All,
            Some(None) => DriveScanResult::Incomplete { last: self.absent.last().copied() },
        }
    }

    /// The files to try, ascending. They are listed only once, since later ones are this process's own.
    pub fn unread(&mut self) -> Result<Vec<FileId>, ChunkOpenError> {
        if self.unread.is_none() {
            let view = self.dir.view();
            let path = view.drive_path(self.drive);
            let core_dir = core_dir_in(path, self.core);
            let is_ours = view.drive_id(self.drive).map_or(Ok(()), |id| drives::check_marker(path, id));
            let listed = is_ours
                .and_then(|()| chunk_files_in(self.drive, &core_dir))
                .map_err(system_error(&core_dir, "list it"));
            if let Some(files) = keep_device_fault(&mut self.read_error, listed)? {
                keep_device_fault(&mut self.write_error, chunk_files::clean_core_dir(&core_dir))?;
                self.compare(files.into_iter().collect());
            }
        } else {
            // A file shorter than `FILE_BYTES` is still being copied back.
            let view = self.dir.view();
            let is_back = |file: &FileId| {
                fs::metadata(view.chunk_path(self.core, *file)).is_ok_and(|found| found.len() >= FILE_BYTES)
            };
            self.unread.get_or_insert_default().extend(self.absent.extract_if(.., is_back));
        }
        Ok(self.unread.iter().flatten().copied().collect())
    }

    /// The first file that is absent.
    #[must_use]
    pub fn first_absent(&self) -> Option<PathBuf> {
        self.absent.first().map(|file| self.dir.view().chunk_path(self.core, *file))
    }

    /// Brings the inventory up to date with the files that were listed. With `forgets`, it also drops the entries of
    /// absent files and drives.
    pub fn update_inventory(&mut self, forgets: bool) {
        let entry = |file| inventory::entry_of_file(self.dir.view(), self.core, file);
        for file in self.not_in_inventory.drain(..) {
            _ = inventory::add(&entry(file));
        }
        if forgets {
            let entries = std::mem::take(&mut self.absent).into_iter().map(entry).chain(self.absent_drives.drain(..));
            for entry in entries {
                _ = fs::remove_file(entry);
            }
        }
    }

    /// Compares the listed files with the inventory. The scan of the data directory also covers drives that the node no
    /// longer has.
    fn compare(&mut self, listed: BTreeSet<FileId>) {
        let view = self.dir.view();
        let Inventory { files, absent_drives } = Inventory::read(view, self.core);
        let is_known = |drive: DriveId| view.drives().any(|(other, _)| other == drive);
        let is_ours = |drive: DriveId| drive == self.drive || self.drive == DriveId(0) && !is_known(drive);
        let (noted, elsewhere): (BTreeSet<FileId>, BTreeSet<FileId>) =
            files.into_iter().filter(|file| is_ours(drive_of(*file))).partition(|file| drive_of(*file) == self.drive);
        self.absent = &noted - &listed;
        self.not_in_inventory = listed.difference(&noted).copied().collect();
        let drives = absent_drives.iter().filter(|(drive, _)| is_ours(*drive));
        self.absent_drives = drives.map(|(drive, id)| inventory::entry_of_drive(view, self.core, *drive, id)).collect();
        self.absent_drives.extend(elsewhere.into_iter().map(|file| inventory::entry_of_file(view, self.core, file)));
        self.unread = Some(listed);
    }

    /// Reads and syncs one of the `unread` files; `None` if the device fails, or the file is forbidden. With
    /// `skips_errors`, the chunks that begin in unreadable blocks are lost.
    pub fn read(&mut self, file: FileId, skips_errors: bool) -> Result<Option<FoundChunkFile>, ChunkOpenError> {
        let _room = self.dir.queue(self.drive).admit_blocking(DriveWork::Read(SCAN_PIECE_BYTES));
        let view = self.dir.view();
        let loaded = chunk_files::load_file(view, self.core, file, if skips_errors { SKIPS_MAX } else { 0 });
        let found = match loaded {
            Err(error) if error.is_device_fault() || error.is_forbidden() => {
                self.read_error = Some(error);
                return Ok(None);
            }
            loaded => loaded?,
        };
        keep_device_fault(&mut self.write_error, chunk_files::sync(&view.chunk_path(self.core, file)))?;
        self.allocate(file);
        self.unread.as_mut().expect("the file was listed").remove(&file);
        Ok(Some(found))
    }

    /// See `ChunkFiles::repair`. Does nothing after a failed write. Without space, the next start reads all of the file
    /// again.
    pub fn repair(&mut self, found: &ChunkFileIndex) -> Result<(), ChunkOpenError> {
        if self.write_error.is_some() {
            return Ok(());
        }
        let _room = self.dir.queue(self.drive).admit_blocking(DriveWork::FILE);
        match ChunkFiles::repair(&self.dir, self.core, found) {
            Err(ChunkOpenError::System { error, .. }) if is_no_space(&error) => self.warn_of_space(found.file),
            mended => drop(keep_device_fault(&mut self.write_error, mended)?),
        }
        Ok(())
    }

    /// Fills the holes of a sparse copy. Whatever fails is tried again before the file takes new chunks.
    fn allocate(&mut self, file: FileId) {
        let path = self.dir.view().chunk_path(self.core, file);
        let is_sparse =
            |found: fs::Metadata| found.len() == FILE_BYTES && allocation::allocated_bytes(&found) < FILE_BYTES;
        if self.write_error.is_none()
            && fs::metadata(&path).is_ok_and(is_sparse)
            && matches!(allocation::allocate_above_reserve(&path, FILE_BYTES, self.reserve_bytes), Ok(false))
        {
            self.warn_of_space(file);
        }
    }

    fn warn_of_space(&mut self, file: FileId) {
        if !std::mem::replace(&mut self.has_warned_of_space, true) {
            tracing::warn!(
                "{}: is sparse or cut off, and the disk has no room to allocate it. Such files deliver their images, and take \
                 new ones once you have freed some space",
                self.dir.view().chunk_path(self.core, file).display()
            );
        }
    }
}

/// Keeps a fault of the device, and returns any other error.
fn keep_device_fault<T>(
    fault: &mut Option<ChunkOpenError>,
    result: Result<T, ChunkOpenError>,
) -> Result<Option<T>, ChunkOpenError> {
    match result {
        Err(error) if error.is_device_fault() => {
            *fault = Some(error);
            Ok(None)
        }
        result => result.map(Some),
    }
}
