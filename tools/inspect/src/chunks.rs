//! Lists the chunks of one core, as a starting node would find them.

use std::path::PathBuf;

use disk::chunk_files::{ChunkOpenError, FoundChunkFile};
use disk::{ChunkFiles, DataDirView, FileRepair};
use logic::image::store::slot::Slot;
use logic::image::store::space::DriveSpace;
use logic::io::events::FilesystemSpace;
use proto::ids::CoreId;

use crate::error::FileFault;

/// The files that the node has had, and that are gone.
pub fn absent(view: &DataDirView, core: CoreId) -> Vec<FileFault> {
    ChunkFiles::absent(view, core).into_iter().map(|path| FileFault::new(path, "this chunk file is absent")).collect()
}

/// The path of a file of `ChunkFiles::inspect`, and the slots that count, in the order of the disk.
pub fn slots(
    view: &DataDirView,
    core: CoreId,
    file: Result<FoundChunkFile, ChunkOpenError>,
    faults: &mut Vec<FileFault>,
) -> Option<(PathBuf, Vec<Slot>)> {
    let found = file.map_err(|error| faults.push(FileFault::new(error.path(), &error))).ok()?;
    let path = view.chunk_path(core, found.index.file);
    faults.extend(found.repairs.iter().map(|repair| match repair {
        FileRepair::ChunkFileLength { found, .. } => FileFault::new(&path, format!("is cut off at {found} bytes")),
        _ => FileFault::new(&path, "its header is damaged"),
    }));
    if found.damaged_slots > 0 {
        faults.push(FileFault::new(&path, "its chunk index is damaged, so all of the file was read"));
    }
    let (_, slots) = DriveSpace::recover([found.index], FilesystemSpace { free_bytes: 0 }, 0);
    Some((path, slots))
}
