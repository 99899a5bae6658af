//! Reads the chunk files of one core on one drive for a start, and remembers those that the drive fails to read. Blocking.
//!
//! Such a file is left as it is until a later attempt has read it: a table written from a part of it would lose the other chunks.

use std::collections::BTreeSet;
use std::sync::Arc;

use logic::image::store::layout::{DATA_OFFSET, SLOT_BYTES};
use logic::image::store::slot::Slot;
use logic::seam::io::{ChunkFileStart, DriveId, FileId, Scanned};
use proto::ids::CoreId;
use proto::limits::{BLOCK_BYTES, CHUNK_HEADER_BYTES};

use crate::chunk_files::{self, ChunkFiles, ChunkOpenError, FoundChunkFile, SKIPS_MAX, failed};
use crate::dir::{DataDir, chunk_files_in, core_dir_in};
use crate::drives;
use crate::repair::Repair;

/// See the top of this file. Its methods return only errors that are not the device's fault.
#[derive(Debug)]
pub struct ChunkScan {
    dir: Arc<DataDir>,
    core: CoreId,
    drive: DriveId,
    unread: Option<BTreeSet<FileId>>, // `None` until they were listed
    /// The last read that the device failed.
    pub read_error: Option<ChunkOpenError>,
    /// A write or sync that the device failed. Nothing more may be confirmed on the drive then.
    pub write_error: Option<ChunkOpenError>,
}

impl ChunkScan {
    /// Nothing is read yet.
    #[must_use]
    pub fn new(dir: Arc<DataDir>, core: CoreId, drive: DriveId) -> ChunkScan {
        ChunkScan { dir, core, drive, unread: None, read_error: None, write_error: None }
    }

    /// How far it has come.
    #[must_use]
    pub fn scanned(&self) -> Scanned {
        match self.unread.as_ref().map(BTreeSet::last) {
            None => Scanned::Nothing,
            Some(Some(&last)) => Scanned::Partly { last },
            Some(None) => Scanned::All,
        }
    }

    /// The files to try, ascending. They are listed only once, since later ones are this process's own.
    pub fn unread(&mut self) -> Result<Vec<FileId>, ChunkOpenError> {
        if self.unread.is_none() {
            let view = self.dir.view();
            let path = view.drive_path(self.drive);
            let core_dir = core_dir_in(path, self.core);
            let is_ours = view.drive_id(self.drive).map_or(Ok(()), |id| drives::check_marker(path, id));
            let listed =
                is_ours.and_then(|()| chunk_files_in(self.drive, &core_dir)).map_err(failed(&core_dir, "list it"));
            if let Some(files) = note(&mut self.read_error, listed)? {
                note(&mut self.write_error, chunk_files::tidy(&core_dir))?;
                self.unread = Some(files.into_iter().collect());
            }
        }
        Ok(self.unread.iter().flatten().copied().collect())
    }

    /// Reads and syncs one of them; `None` if the device fails. With `skips_errors`, the chunks that begin in unreadable blocks are lost.
    pub fn read(&mut self, file: FileId, skips_errors: bool) -> Result<Option<FoundChunkFile>, ChunkOpenError> {
        let view = self.dir.view();
        let loaded = chunk_files::load_file(view, self.core, file, if skips_errors { SKIPS_MAX } else { 0 });
        let Some(mut found) = note(&mut self.read_error, loaded)? else { return Ok(None) };
        note(&mut self.write_error, chunk_files::sync(&view.chunk_path(self.core, file)))?;
        for repair in &found.repairs {
            if let Repair::ChunkFileLength { found: length, .. } = repair {
                forget_past(&mut found.start, *length);
            }
        }
        self.unread.as_mut().expect("the file was listed").remove(&file);
        Ok(Some(found))
    }

    /// See `ChunkFiles::mend`. Does nothing after a failed write.
    pub fn mend(&mut self, found: &ChunkFileStart) -> Result<(), ChunkOpenError> {
        if self.write_error.is_none() {
            note(&mut self.write_error, ChunkFiles::mend(&self.dir, self.core, found))?;
        }
        Ok(())
    }
}

/// Keeps a fault of the device, and returns any other error.
fn note<T>(fault: &mut Option<ChunkOpenError>, result: Result<T, ChunkOpenError>) -> Result<Option<T>, ChunkOpenError> {
    match result {
        Err(error) if error.is_device_fault() => {
            *fault = Some(error);
            Ok(None)
        }
        result => result.map(Some),
    }
}

/// Clears the slots of the chunks that were cut off a file, so that they count as missing before anybody reads them.
fn forget_past(found: &mut ChunkFileStart, length: u64) {
    for (bytes, block) in found.table.chunks_exact_mut(SLOT_BYTES).zip(0..) {
        let payload_at = DATA_OFFSET + u64::from(block) * BLOCK_BYTES as u64 + CHUNK_HEADER_BYTES as u64;
        if Slot::decode(bytes, found.file, block, found.signature)
            .is_some_and(|slot| payload_at + u64::from(slot.length) > length)
        {
            bytes.fill(0);
        }
    }
}
