//! Carries out the disk operations of logic. Each is a task that ends with its completion input.
//!
//! A failed write or sync ends the node, or retires a further drive (promise P6). It is never retried: nobody knows
//! what is on the disk. Expected failures, a full disk and unreadable sectors, go back to logic as results.

pub(crate) mod drives;
pub(crate) mod reads;
pub(crate) mod snapshots;

use std::io;
use std::rc::Rc;

use disk::SmallFiles;
use disk::error::{is_device_fault, is_forbidden, is_no_descriptor, is_no_space};
use disk::wipe::DirtyBlocks;
use transport::sleep;

use logic::image::store::layout::{FILE_BYTES, SLOT_BYTES, drive_of};
use logic::io::events::{Body, DiskError, DriveId, Extent, FileId, Input, LogWrite, SegmentId, Ticket};
use proto::ids::ClusterId;
use proto::limits::SECTOR_BYTES;

use crate::core::buffers::BufferPurpose;
use crate::core::file_creations::FileCreation;
use crate::core::meter::DiskWork;
use crate::core::{Core, SmallWrite};
use crate::limits::{IDENTITY_RETRY, NEW_FILE_RETRY, SPACE_INTERVAL};

type Sector = Box<[u8; SECTOR_BYTES]>;

/// `Effect::ChunkWrite`.
pub(crate) fn chunk_write(core: &Rc<Core>, ticket: Ticket, extent: Extent, chunks: Vec<(Body, [u8; SLOT_BYTES])>) {
    let own = core.clone();
    let used: Vec<_> = chunks.iter().map(|(body, _)| own.buffers.use_for(body.buf, BufferPurpose::Store)).collect();
    let parts = used.iter().zip(chunks).map(|(used, (body, slot))| (used.bytes_of(body), slot)).collect();
    let id = drive_of(extent.file);
    if core.writes.is_retired(id) {
        // The write is dropped: logic is about to get `DriveFailed`.
        for buffer in &used {
            buffer.set_stored();
        }
        return;
    }
    core.drives[&id].writes.borrow_mut().insert(ticket, used);
    core.spawn_operation("chunk write", async move {
        let drive = &own.drives[&id];
        let _write = own.writes.begin(id);
        let _operation = drive.writing.begin();
        let _metered = own.meter.begin(DiskWork::Write(id, extent.blocks));
        match own.chunks.write(extent, parts).await {
            // A failed flush for another write may have lost this one.
            Ok(()) if own.writes.is_retired(id) => {}
            Ok(()) => {
                for buffer in drive.writes.borrow_mut().remove(&ticket).iter().flatten() {
                    buffer.set_stored();
                }
                own.inputs.push(Input::ChunkWritten { ticket });
            }
            Err(error) => failed_in(&own, extent.file, "write a chunk", &error),
        }
    });
}

/// `Effect::Overwrite`.
pub(crate) fn overwrite(core: &Rc<Core>, extents: Vec<Extent>, reserve_bytes: u64) {
    let own = core.clone();
    let file = extents[0].file;
    let id = drive_of(file);
    core.spawn_operation("overwriting of erased bytes", async move {
        let overwritten = match find_dirty_blocks(&own, &extents, reserve_bytes).await {
            // Logic is about to get `DriveFailed`.
            Ok(_) if own.writes.is_retired(id) => return,
            Ok(dirty) => {
                let _write =
                    if dirty.is_empty() { None } else { Some((own.writes.begin(id), own.drives[&id].writing.begin())) };
                match dirty.overwrite().await {
                    Err(error) if !is_no_space(&error) => {
                        return failed_in(&own, file, "overwrite erased bytes", &error);
                    }
                    written => written,
                }
            }
            Err(error) => Err(error),
        };
        let result = overwritten.map_err(|error| {
            let path = own.chunks.path(file);
            tracing::warn!(path = %path.display(), %error, "cannot overwrite erased bytes; trying again");
            if is_forbidden(&error) {
                own.read_faults.note_forbidden(id, path);
            }
            DiskError::Refused
        });
        own.inputs.push(Input::Overwritten { file, result });
    });
}

/// Finds the blocks to overwrite, and checks the free space: where a file shares its blocks with a copy, writing zeros
/// needs space, which must not come from the reserve.
async fn find_dirty_blocks(core: &Core, extents: &[Extent], reserve_bytes: u64) -> io::Result<DirtyBlocks> {
    let file = extents[0].file;
    let dirty = DirtyBlocks::find(&core.chunks.path(file), core.chunks.queue(drive_of(file)), extents).await?;
    let may_write = dirty.is_empty()
        || core.chunks.free_space(drive_of(file)).await?.free_bytes > reserve_bytes
        || core.chunks.allocate(file, reserve_bytes).await?;
    if may_write { Ok(dirty) } else { Err(io::ErrorKind::StorageFull.into()) }
}

/// `Effect::FileCreate`.
pub(crate) fn file_create(core: &Rc<Core>, file: FileId, reserve_bytes: u64) {
    let own = core.clone();
    core.spawn_operation("chunk file creation", async move {
        let signature = match getrandom::u64() {
            Ok(signature) => signature,
            Err(error) => return fatal(&own, "draw a random number", &io::Error::other(error)),
        };
        let Some(_new_file) = reserve_space(&own, drive_of(file), reserve_bytes).await else {
            return own.inputs.push(Input::FileCreated { file, result: Err(DiskError::NoSpace) });
        };
        let _operation = own.drives[&drive_of(file)].writing.begin();
        match own.chunks.create(file, signature).await {
            Ok(result) => {
                if result.is_ok() {
                    own.writes.note_new_file(drive_of(file));
                }
                own.inputs.push(Input::FileCreated { file, result: result.map(|()| signature) });
            }
            Err(error) => failed_in(&own, file, "create a chunk file", &error),
        }
    });
}

/// Waits until a new file is sure to leave the reserve untouched, counting the files that other cores are creating.
/// `None` if there is not enough space.
async fn reserve_space(core: &Core, drive: DriveId, reserve_bytes: u64) -> Option<FileCreation<'_>> {
    loop {
        let new_file = core.new_files.begin(drive);
        let measuring = core.drives[&drive].writing.begin();
        // If this fails, the creation tells why.
        let Ok(space) = core.chunks.free_space(drive).await else { return Some(new_file) };
        drop(measuring);
        let files = space.free_bytes.saturating_sub(reserve_bytes) / FILE_BYTES;
        if files > new_file.earlier {
            return Some(new_file);
        }
        if files == 0 {
            // Logic tries again when there is more free space than it knows of.
            core.inputs.push(Input::FreeSpaceMeasured { drive, free_space: space });
            return None;
        }
        drop(new_file);
        sleep(NEW_FILE_RETRY).await;
    }
}

/// `Effect::FileOpen`.
pub(crate) fn file_open(core: &Rc<Core>, file: FileId, signature: u64, reserve_bytes: u64) {
    let own = core.clone();
    core.spawn_operation("opening of a chunk file", async move {
        let _operation = own.drives[&drive_of(file)].writing.begin();
        let opened = match own.chunks.allocate(file, reserve_bytes).await {
            Ok(true) => own.chunks.open(file, signature).await,
            Ok(false) => return own.inputs.push(Input::FileUnallocated { file }),
            Err(error) => Err(error),
        };
        match opened {
            Ok(()) => own.inputs.push(Input::FileOpened { file }),
            // Nothing was written.
            Err(error) if is_forbidden(&error) => {
                own.read_faults.note_forbidden(drive_of(file), own.chunks.path(file));
                own.inputs.push(Input::FileForbidden { file });
            }
            Err(error) => failed_in(&own, file, "open a chunk file", &error),
        }
    });
}

/// `Effect::FileClose`.
pub(crate) fn file_close(core: &Rc<Core>, file: FileId, signature: u64, table: Vec<u8>, is_list: bool) {
    let own = core.clone();
    core.spawn_operation("closing of a chunk file", async move {
        let _operation = own.drives[&drive_of(file)].writing.begin();
        match own.chunks.close_file(file, signature, &table, is_list).await {
            Ok(()) => own.inputs.push(Input::FileClosed { file }),
            Err(error) => failed_in(&own, file, "close a chunk file", &error),
        }
    });
}

/// `Effect::FileRemove`.
pub(crate) fn file_remove(core: &Rc<Core>, file: FileId) {
    let own = core.clone();
    core.spawn_operation("removal of a chunk file", async move {
        let _operation = own.drives[&drive_of(file)].writing.begin();
        match own.chunks.remove(file).await {
            Ok(()) => own.inputs.push(Input::FileRemoved { file }),
            Err(error) => failed_in(&own, file, "remove an empty chunk file", &error),
        }
    });
}

/// `Effect::LogFlush`.
pub(crate) fn log_flush(core: &Rc<Core>, ticket: Ticket, drop_from: Option<SegmentId>, writes: Vec<LogWrite>) {
    let own = core.clone();
    core.spawn_operation("log flush", async move {
        let _write = own.writes.begin(DriveId(0));
        let _metered = own.meter.begin(DiskWork::LogFlush);
        match own.group_files().log.flush_and_drop(writes, drop_from).await {
            Ok(()) => own.inputs.push(Input::LogFlushed { ticket }),
            Err(error) => fatal(&own, "make the log durable", &error),
        }
    });
}

/// `Effect::SegmentPrepare`.
pub(crate) fn segment_prepare(core: &Rc<Core>, segment: SegmentId, header: Sector) {
    let own = core.clone();
    core.spawn_operation("segment preparation", async move {
        match own.group_files().log.prepare(segment, header).await {
            Ok(result) => own.inputs.push(Input::SegmentPrepared { segment, result }),
            Err(error) => fatal(&own, "create a log segment", &error),
        }
    });
}

/// `Effect::SegmentsRetire`.
pub(crate) fn segments_retire(core: &Rc<Core>, end: SegmentId) {
    let own = core.clone();
    core.spawn_operation("segment retirement", async move {
        if let Err(error) = own.group_files().log.retire(end).await {
            fatal(&own, "recycle log segments", &error);
        }
    });
}

/// Carries out the writes of small files on core 0, one after the other, so that an earlier vote never replaces a later
/// one.
pub(crate) async fn write_small_files(core: Rc<Core>, files: SmallFiles) {
    loop {
        let write = core.group_files().small_writes.next().await;
        let _write = core.writes.begin(DriveId(0));
        let (written, done) = match write {
            SmallWrite::Vote(ticket, sector) => (files.write_vote(sector).await, Input::VoteWritten { ticket }),
            SmallWrite::Identity(ticket, bytes) => match files.write_identity(bytes.clone()).await {
                // A member only raises its minimum version. That can wait, and the node must go on to free space.
                Err(error) if is_shortage(&error) && core.membership.cluster() != ClusterId::UNKNOWN => {
                    tracing::warn!(%error, "cannot note a newer version in the data directory; trying again");
                    core.spawn_background("identity", write_later(core.clone(), SmallWrite::Identity(ticket, bytes)));
                    continue;
                }
                written => (written, Input::IdentityWritten { ticket }),
            },
        };
        match written {
            Ok(()) => core.inputs.push(done),
            Err(error) => return fatal(&core, "make term and vote or the identity durable", &error),
        }
    }
}

/// Whether space or file descriptors are lacking. Each attempt makes a new file, so nothing of the failed one is relied
/// on.
fn is_shortage(error: &io::Error) -> bool {
    is_no_space(error) || is_no_descriptor(error)
}

async fn write_later(core: Rc<Core>, write: SmallWrite) {
    sleep(IDENTITY_RETRY).await;
    core.group_files().small_writes.push(write);
}

/// Writes this core's newest scrub bookmark, one write at a time.
pub(crate) async fn write_bookmarks(core: Rc<Core>) {
    let mut has_warned = false;
    loop {
        let bytes = core.ticked.until(|| core.bookmark.take()).await;
        let dir = core.dir.clone();
        let id = core.me.core;
        if let Err(error) = executor::blocking(move || disk::scrub_bookmark::write(&dir, id, &bytes)).await
            && !std::mem::replace(&mut has_warned, true)
        {
            tracing::warn!(core = id.0, %error, "cannot note the scrub's progress; a restart may repeat or delay it");
        }
    }
}

/// Measures the free space of a drive regularly, and checks that its files are still there.
pub(crate) async fn watch_space(core: Rc<Core>, drive: DriveId) {
    let mut next = FileId::default();
    while !core.writes.is_retired(drive) {
        core.sleep_by_ticks(SPACE_INTERVAL).await;
        if let Some(path) = core.chunks.missing(drive, &mut next).await {
            return drives::fail(&core, drive, &format!("{} was deleted, moved or unmounted", path.display()));
        }
        match core.chunks.free_space(drive).await {
            Ok(space) => core.inputs.push(Input::FreeSpaceMeasured { drive, free_space: space }),
            Err(error) if drive != DriveId(0) && is_device_fault(&error) => {
                drives::fail(&core, drive, &format!("cannot read its free space: {error}"));
            }
            Err(error) => tracing::error!(core = core.me.core.0, drive = drive.0, %error, "free space cannot be read"),
        }
    }
}

/// Handles a failed write to a chunk file: retires its drive, or ends the node.
fn failed_in(core: &Core, file: FileId, what: &str, error: &io::Error) {
    drives::fail(core, drive_of(file), &format!("cannot {what}: {}: {error}", core.chunks.path(file).display()));
}

pub(crate) fn fatal(core: &Core, what: &str, error: &io::Error) {
    drives::fail(core, DriveId(0), &format!("cannot {what}: {error}"));
}
