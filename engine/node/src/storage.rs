//! Carries out the disk operations of logic. Each is a task that ends with its completion input.
//!
//! A failed write or sync ends the node, or retires a further drive (promise P6). It is never retried: nobody knows what is on the disk.
//! Expected failures, a full disk and unreadable sectors, go back to logic as results.

pub(crate) mod drives;
pub(crate) mod snapshots;

use std::io;
use std::rc::Rc;

use disk::error::{is_device_fault, is_no_descriptor, is_no_space};
use disk::{ChunkBuffer, SmallFiles};
use link::{breathe, sleep};

use logic::image::store::layout::{FILE_BYTES, SLOT_BYTES, drive_of};
use logic::seam::io::{BufId, DiskError, DriveId, Extent, FileId, Input, LogWrite, SegmentId, Ticket};
use logic::seam::limits::SMALL_CHUNK_BLOCKS;
use proto::checksum::Sums;
use proto::ids::ClusterId;
use proto::limits::SECTOR_BYTES;

use crate::core::buffers::{BufferUse, Filled, Use};
use crate::core::new_files::NewFile;
use crate::core::{Core, GroupFiles, SmallWrite};
use crate::limits::{IDENTITY_RETRY, NEW_FILE_RETRY, READ_RUN_BLOCKS, SPACE_INTERVAL_US, SUM_PIECE_BYTES};

type Sector = Box<[u8; SECTOR_BYTES]>;

/// `Effect::ChunkWrite`.
pub(crate) fn chunk_write(core: &Rc<Core>, ticket: Ticket, extent: Extent, chunks: Vec<(BufId, [u8; SLOT_BYTES])>) {
    let own = core.clone();
    let used: Vec<_> = chunks.iter().map(|&(buf, _)| own.buffers.use_for(buf, Use::Store)).collect();
    let parts = used.iter().zip(chunks).map(|(used, (_, slot))| (used.chunk().clone(), slot)).collect();
    let id = drive_of(extent.file);
    if core.writes.is_retired(id) {
        // Logic is about to hear of it.
        return used.iter().for_each(BufferUse::set_stored);
    }
    core.drives[&id].writes.borrow_mut().insert(ticket, used);
    core.operate("chunk write", async move {
        let drive = &own.drives[&id];
        let _write = own.writes.begin(id);
        let _operation = drive.writing.begin();
        match own.chunks.write(extent, parts).await {
            // A failed flush for another write may have lost this one.
            Ok(()) if own.writes.is_retired(id) => {}
            Ok(()) => {
                drive.writes.borrow_mut().remove(&ticket).iter().flatten().for_each(BufferUse::set_stored);
                own.inputs.push(Input::ChunkWritten { ticket });
            }
            Err(error) => failed_in(&own, extent.file, "write a chunk", &error),
        }
    });
}

/// An `Effect::ChunkRead`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChunkRead {
    pub ticket: Ticket,
    pub extent: Extent,
    pub length: u32,
}

/// Reads chunks. Small ones that follow each other on disk share a request.
pub(crate) fn chunk_reads(core: &Rc<Core>, reads: &[ChunkRead]) {
    for run in runs(reads) {
        let id = drive_of(run[0].extent.file);
        if core.drives[&id].reading.hangs() {
            run.iter().for_each(|read| drives::fail_read(core, read.ticket));
            continue;
        }
        core.drives[&id].reads.borrow_mut().extend(run.iter().map(|read| read.ticket));
        let (own, run) = (core.clone(), run.to_vec());
        core.operate("chunk read", async move {
            let drive = &own.drives[&id];
            let _operation = drive.reading.begin();
            let extents: Vec<Extent> = run.iter().map(|read| read.extent).collect();
            for (ChunkRead { ticket, length, .. }, read) in run.into_iter().zip(own.chunks.read_run(&extents).await) {
                if !drive.reads.borrow_mut().remove(&ticket) {
                    continue;
                }
                let result = match read {
                    Ok(chunk) => {
                        let (crc32, crc64) = sums(&chunk, length).await;
                        Ok(own.buffers.add(Filled { chunk, length, crc32, crc64 }, None))
                    }
                    Err(error) => Err(error),
                };
                own.inputs.push(Input::ChunkRead { ticket, result });
            }
        });
    }
}

fn runs(reads: &[ChunkRead]) -> impl Iterator<Item = &[ChunkRead]> {
    let mut blocks = 0; // of the run, before `one`
    reads.chunk_by(move |one, next| {
        blocks += one.extent.blocks;
        let joins = one.extent.is_followed_by(&next.extent)
            && one.extent.blocks.max(next.extent.blocks) <= SMALL_CHUNK_BLOCKS
            && blocks + next.extent.blocks <= READ_RUN_BLOCKS;
        blocks *= u32::from(joins);
        joins
    })
}

/// Computes both checksums of a payload in pieces, and lets other tasks run in between.
async fn sums(chunk: &ChunkBuffer, length: u32) -> (u32, u64) {
    let mut sums = Sums::new();
    for (number, piece) in chunk.payload(length as usize).chunks(SUM_PIECE_BYTES).enumerate() {
        if number > 0 {
            breathe().await;
        }
        sums.update(piece);
    }
    sums.finish()
}

/// `Effect::FileCreate`.
pub(crate) fn file_create(core: &Rc<Core>, file: FileId, reserve_bytes: u64) {
    let own = core.clone();
    core.operate("chunk file creation", async move {
        let signature = match getrandom::u64() {
            Ok(signature) => signature,
            Err(error) => return fatal(&own, "draw a random number", &io::Error::other(error)),
        };
        let Some(_new_file) = claim_room(&own, drive_of(file), reserve_bytes).await else {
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

/// Waits until a new file is sure to leave the reserve, beside those of other cores. `None` if it would not.
async fn claim_room(core: &Core, drive: DriveId, reserve_bytes: u64) -> Option<NewFile<'_>> {
    loop {
        let new_file = core.new_files.begin(drive);
        let measuring = core.drives[&drive].writing.begin();
        // If this fails, the creation tells why.
        let Ok(room) = core.chunks.room(drive).await else { return Some(new_file) };
        drop(measuring);
        let files = room.free_bytes.saturating_sub(reserve_bytes) / FILE_BYTES;
        if files > new_file.earlier {
            return Some(new_file);
        }
        if files == 0 {
            // Logic tries again when there is more room than it knows of.
            core.inputs.push(Input::Space { drive, room });
            return None;
        }
        drop(new_file);
        sleep(NEW_FILE_RETRY).await;
    }
}

/// `Effect::FileOpen`.
pub(crate) fn file_open(core: &Rc<Core>, file: FileId, signature: u64, reserve_bytes: u64) {
    let own = core.clone();
    core.operate("opening of a chunk file", async move {
        let _operation = own.drives[&drive_of(file)].writing.begin();
        match own.chunks.allocate(file, reserve_bytes).await {
            Ok(true) => {}
            Ok(false) => return own.inputs.push(Input::FileUnallocated { file }),
            Err(error) => return failed_in(&own, file, "open a chunk file", &error),
        }
        match own.chunks.open(file, signature).await {
            Ok(()) => own.inputs.push(Input::FileOpened { file }),
            Err(error) => failed_in(&own, file, "open a chunk file", &error),
        }
    });
}

/// `Effect::FileClose`.
pub(crate) fn file_close(core: &Rc<Core>, file: FileId, signature: u64, table: Vec<u8>, is_list: bool) {
    let own = core.clone();
    core.operate("closing of a chunk file", async move {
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
    core.operate("removal of a chunk file", async move {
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
    core.operate("log flush", async move {
        let _write = own.writes.begin(DriveId(0));
        match group(&own).log.flush_and_drop(writes, drop_from).await {
            Ok(()) => own.inputs.push(Input::LogFlushed { ticket }),
            Err(error) => fatal(&own, "make the log durable", &error),
        }
    });
}

/// `Effect::SegmentPrepare`.
pub(crate) fn segment_prepare(core: &Rc<Core>, segment: SegmentId, header: Sector) {
    let own = core.clone();
    core.operate("segment preparation", async move {
        match group(&own).log.prepare(segment, header).await {
            Ok(result) => own.inputs.push(Input::SegmentPrepared { segment, result }),
            Err(error) => fatal(&own, "create a log segment", &error),
        }
    });
}

/// `Effect::SegmentsRetire`.
pub(crate) fn segments_retire(core: &Rc<Core>, end: SegmentId) {
    let own = core.clone();
    core.operate("segment retirement", async move {
        if let Err(error) = group(&own).log.retire(end).await {
            fatal(&own, "recycle log segments", &error);
        }
    });
}

/// `Effect::LogRead`.
pub(crate) fn log_read(core: &Rc<Core>, ticket: Ticket, segment: SegmentId, offset: u32, length: u32) {
    let own = core.clone();
    core.operate("log read", async move {
        let result = group(&own).log.read(segment, offset, length).await;
        own.inputs.push(Input::LogRead { ticket, result });
    });
}

/// Carries out the writes of small files on core 0, one after the other, so that an earlier vote never replaces a later one.
pub(crate) async fn write_small_files(core: Rc<Core>, files: SmallFiles) {
    loop {
        let write = group(&core).small_writes.next().await;
        let _write = core.writes.begin(DriveId(0));
        let (written, done) = match write {
            SmallWrite::Vote(ticket, sector) => (files.write_vote(sector).await, Input::VoteWritten { ticket }),
            SmallWrite::Identity(ticket, bytes) => match files.write_identity(bytes.clone()).await {
                // A member only raises its floor. That can wait, and the node must go on to free space.
                Err(error) if is_shortage(&error) && core.belonging.get().cluster != ClusterId::UNKNOWN => {
                    tracing::warn!(%error, "cannot note a newer version in the data directory; trying again");
                    core.attend("identity", write_later(core.clone(), SmallWrite::Identity(ticket, bytes)));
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

/// Whether space or file descriptors are lacking. Each attempt makes a new file, so nothing of the failed one is relied on.
fn is_shortage(error: &io::Error) -> bool {
    is_no_space(error) || is_no_descriptor(error)
}

async fn write_later(core: Rc<Core>, write: SmallWrite) {
    sleep(IDENTITY_RETRY).await;
    group(&core).small_writes.push(write);
}

/// Writes this core's newest bookmark, one at a time.
pub(crate) async fn write_bookmarks(core: Rc<Core>) {
    let mut has_warned = false;
    loop {
        let bytes = core.ticked.until(|| core.bookmark.take()).await;
        let dir = core.dir.clone();
        let id = core.me.core;
        if let Err(error) = executor::blocking(move || disk::bookmark::write(&dir, id, &bytes)).await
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
        let due_us = core.clock.now().mono_us + SPACE_INTERVAL_US;
        core.ticked.until(|| (core.clock.now().mono_us >= due_us).then_some(())).await;
        if let Some(path) = core.chunks.missing(drive, &mut next).await {
            return drives::fail(&core, drive, &format!("{} was deleted, moved or unmounted", path.display()));
        }
        match core.chunks.room(drive).await {
            Ok(room) => core.inputs.push(Input::Space { drive, room }),
            Err(error) if drive != DriveId(0) && is_device_fault(&error) => {
                drives::fail(&core, drive, &format!("cannot read its free space: {error}"));
            }
            Err(error) => tracing::error!(core = core.me.core.0, drive = drive.0, %error, "free space cannot be read"),
        }
    }
}

/// A write to a chunk file has failed.
fn failed_in(core: &Core, file: FileId, what: &str, error: &io::Error) {
    drives::fail(core, drive_of(file), &format!("cannot {what}: {}: {error}", core.chunks.path(file).display()));
}

pub(crate) fn group(core: &Core) -> &GroupFiles {
    core.group.as_ref().expect("only core 0 has a log, and only its logic asks for it")
}

pub(crate) fn fatal(core: &Core, what: &str, error: &io::Error) {
    drives::fail(core, DriveId(0), &format!("cannot {what}: {error}"));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each read is a file, a first block and a number of blocks. Checks the lengths of the runs.
    fn check(reads: impl IntoIterator<Item = (u32, u32, u32)>, expected: &[usize]) {
        let read = |(file, block, blocks): (u32, u32, u32)| ChunkRead {
            ticket: Ticket(0),
            extent: Extent { file: FileId(file.into()), block, blocks },
            length: 1,
        };
        let reads: Vec<ChunkRead> = reads.into_iter().map(read).collect();
        assert_eq!(runs(&reads).map(<[_]>::len).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn small_neighbours_share_a_read_of_bounded_size() {
        check([(1, 0, 2), (1, 2, 17), (1, 19, 1)], &[3]);
        check([(1, 0, 2), (1, 3, 2), (2, 5, 2), (2, 3, 2), (2, 3, 2)], &[1, 1, 1, 1, 1]);
        check([(1, 0, 2), (1, 2, 18), (1, 20, 2), (1, 22, 2)], &[1, 1, 2]);
        check((0..40).map(|number| (1, number * 8, 8)), &[16, 16, 8]);
    }
}
