//! Reads the first chunk files of a core at its start, and leaves the others to a scan.
//! A drive that fails does not stop that, unless the data directory fails a write.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use disk::chunk_files::{self, ChunkOpenError};
use disk::chunk_scan::ChunkScan;
use disk::error::is_device_fault;
use disk::{ChunkFiles, DataDir, DataDirView, Repair};

use logic::image::store::layout::drive_of;
use logic::seam::io::{ChunkFileStart, DriveId, FileId, Input, Now, Room, Scanned};
use logic::seam::start::{DriveStart, ShardConfig};
use logic::shard::RecoveredStore;

use crate::core::Core;
use crate::error::NodeError;
use crate::limits::START_TABLE_BYTES;
use crate::storage::drives;

/// The chunk files of a core as found.
#[derive(Default)]
pub(super) struct StoreFound {
    pub(super) repairs: Vec<Repair>,
    scans: BTreeMap<DriveId, ChunkScan>,
    files: Vec<FileId>,        // those that were read
    open: Vec<ChunkFileStart>, // whose tables are to be written
    bookmark: Option<Vec<u8>>,
    read_bytes: usize,
    loading: BTreeSet<DriveId>, // they have files that were not tried
}

impl StoreFound {
    /// Blocking.
    pub(super) fn read(
        config: &ShardConfig,
        dir: &Arc<DataDir>,
        now: Now,
    ) -> Result<(StoreFound, RecoveredStore), NodeError> {
        let core = config.address.core;
        let mut found = StoreFound { bookmark: disk::bookmark::read(dir.view(), core), ..StoreFound::default() };
        let mut listed = Vec::new();
        for (drive, _) in dir.view().drives() {
            let scan = found.scans.entry(drive).or_insert(ChunkScan::new(dir.clone(), core, drive));
            listed.extend(scan.unread().map_err(refusal)?);
        }
        let drives = drive_starts(dir.view())?;
        let mut bad = None;
        // One after the other: all tables together may need more memory than there is.
        let files = listed.into_iter().map_while(|file| found.read_file(file).map_err(|error| bad = Some(error)).ok());
        let store = RecoveredStore::new(config, files.flatten(), drives, now);
        bad.map_or(Ok((found, store)), |error| Err(refusal(error)))
    }

    fn read_file(&mut self, file: FileId) -> Result<Option<ChunkFileStart>, ChunkOpenError> {
        if self.read_bytes >= START_TABLE_BYTES {
            self.loading.insert(drive_of(file));
            return Ok(None);
        }
        let Some(found) = self.scan(drive_of(file)).read(file, false)? else { return Ok(None) };
        self.read_bytes += drives::weight(&found.start);
        self.files.push(file);
        self.repairs.extend(found.repairs);
        self.open.extend(found.is_open.then(|| found.start.clone()));
        Ok(Some(found.start))
    }

    /// Repairs the files, and makes them known.
    pub(super) fn open(&mut self, chunks: &ChunkFiles) -> Result<(), NodeError> {
        for found in std::mem::take(&mut self.open) {
            self.scan(drive_of(found.file)).mend(&found).map_err(refusal)?;
        }
        self.files.drain(..).for_each(|file| chunks.add(file));
        self.scans.values_mut().for_each(|scan| scan.take_stock(false));
        self.scan(DriveId(0)).write_error.take().map_or(Ok(()), |error| Err(refusal(error)))
    }

    /// Leaves the scans to the core. Returns what logic must hear before anything else.
    pub(super) fn hand_over(self, core: &Core) -> Vec<Input> {
        let mut inputs: Vec<Input> = self.bookmark.map(Input::BookmarkFound).into_iter().collect();
        for (drive, scan) in self.scans {
            if let Some(error) = &scan.read_error {
                tracing::error!(
                    "{error}; using other copies, and trying again. Check the disk (`dmesg`). If the error stays, `helio cluster give-up {}` \
                     keeps only what can be read",
                    core.me.node.0
                );
            }
            if let Some(path) = scan.first_absent() {
                tracing::error!(
                    "{}: this chunk file is absent: put it back. Meanwhile its images come from other nodes, or wait",
                    path.display()
                );
            }
            if let Some(error) = &scan.write_error {
                drives::fail(core, drive, &error.to_string());
            }
            let scanned = match scan.scanned() {
                Scanned::Partly { last } if self.loading.contains(&drive) => Scanned::Loading { last },
                scanned => scanned,
            };
            inputs.push(Input::DriveScanned { drive, scanned });
            inputs.extend(core.writes.is_retired(drive).then_some(Input::DriveFailed { drive }));
            core.drives[&drive].scan.set(Some(scan));
        }
        inputs
    }

    fn scan(&mut self, drive: DriveId) -> &mut ChunkScan {
        self.scans.get_mut(&drive).expect("each drive has one")
    }
}

fn refusal(error: ChunkOpenError) -> NodeError {
    NodeError::Data { text: error.to_string() }
}

fn drive_starts(dir: &DataDirView) -> Result<Vec<DriveStart>, NodeError> {
    let starts = dir.drives().map(|(drive, path)| {
        let room = match chunk_files::room(path) {
            Ok(room) => room,
            Err(error) if is_device_fault(&error) => Room { free_bytes: 0 },
            Err(error) => {
                return Err(NodeError::Data {
                    text: format!("{}: free space cannot be read: {error}", path.display()),
                });
            }
        };
        let id = dir.drive_id(drive).unwrap_or_default().to_owned();
        Ok(DriveStart { drive, path: path.display().to_string(), id, room })
    });
    starts.collect()
}
