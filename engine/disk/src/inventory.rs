//! Which chunk files a node has had, so that a start notices one that is absent.
//!
//! ```text
//! inventory/core-<n>/<16 digits>            empty; stands for that chunk file, on whichever drive
//! inventory/core-<n>/drive-<number>-<id>    empty; that drive was forgotten or outdated, and may have had chunks
//! ```
//! An entry is made after its file, and removed before it. Neither is synced: a missing entry only goes unnoticed, and
//! one too many is dropped when the core turns out to lack nothing. All functions here are blocking.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use logic::io::events::{DriveId, FileId};
use proto::ids::CoreId;

use crate::dir::{DataDirView, INVENTORY, core_dir_in, sync_dir};

/// The chunk files and absent drives that are recorded for one core.
#[derive(Debug, Default)]
pub(crate) struct Inventory {
    pub(crate) files: Vec<FileId>,
    /// Forgotten or outdated drives that may have had chunks, with their random ids.
    pub(crate) absent_drives: Vec<(DriveId, String)>,
}

impl Inventory {
    /// Empty if it cannot be read.
    pub(crate) fn read(dir: &DataDirView, core: CoreId) -> Inventory {
        let mut inventory = Inventory::default();
        for entry in fs::read_dir(folder(dir, core)).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if let Ok(file) = name.parse() {
                inventory.files.push(FileId(file));
            } else if let Some((number, id)) = name.strip_prefix("drive-").and_then(|rest| rest.split_once('-'))
                && let Ok(number) = number.parse()
            {
                inventory.absent_drives.push((DriveId(number), id.to_owned()));
            }
        }
        inventory
    }
}

/// Where the entry of a chunk file is.
pub(crate) fn entry_of_file(dir: &DataDirView, core: CoreId, file: FileId) -> PathBuf {
    folder(dir, core).join(format!("{:016}", file.0))
}

/// Where the entry of an absent drive is.
pub(crate) fn entry_of_drive(dir: &DataDirView, core: CoreId, drive: DriveId, id: &str) -> PathBuf {
    folder(dir, core).join(format!("drive-{}-{id}", drive.0))
}

/// Makes an entry, and the folders above it.
pub(crate) fn add(entry: &Path) -> io::Result<()> {
    // Not `create_dir_all`: that would bring back a data directory that was deleted.
    for folder in [2, 1].into_iter().filter_map(|up| entry.ancestors().nth(up)) {
        _ = fs::create_dir(folder);
    }
    File::create(entry).map(drop)
}

/// Notes for all cores, durably, that a drive may have had chunks which are not here.
pub(crate) fn add_absent_drive(dir: &DataDirView, drive: DriveId, id: &str) -> io::Result<()> {
    for core in (0..dir.cores()).map(CoreId) {
        add(&entry_of_drive(dir, core, drive, id))?;
        sync_dir(&folder(dir, core))?;
    }
    sync_dir(&dir.path().join(INVENTORY))
}

fn folder(dir: &DataDirView, core: CoreId) -> PathBuf {
    core_dir_in(&dir.path().join(INVENTORY), core)
}
