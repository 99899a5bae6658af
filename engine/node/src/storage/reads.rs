//! Carries out the reads of logic: of chunks, the log and snapshots. Each gets an answer, even if the drive never gives
//! one.

use std::path::PathBuf;
use std::rc::Rc;

use disk::ChunkBuffer;
use transport::yield_to_io;

use logic::image::store::layout::drive_of;
use logic::io::events::{DiskError, DriveId, Extent, Input, SegmentId, SnapshotFile, Ticket};
use logic::io::limits::SMALL_CHUNK_BLOCKS;
use proto::checksum::ChunkChecksums;

use crate::core::Core;
use crate::core::buffers::FilledBuffer;
use crate::core::meter::DiskWork;
use crate::core::read_watchdog::{ChunkRead, ReadId, ReadTarget};
use crate::limits::{DRIVE_HANG_TIMEOUT, READ_RUN_BLOCKS, SUM_PIECE_BYTES};

/// Reads chunks. Small ones that follow each other on disk share a request.
pub(crate) fn chunks(core: &Rc<Core>, reads: &[ChunkRead]) {
    for run in runs(reads) {
        let drive = drive_of(run[0].extent.file);
        let Some(id) = begin(core, drive, ReadTarget::Chunks(run.to_vec())) else { continue };
        let extents: Vec<Extent> = run.iter().map(|read| read.extent).collect();
        let own = core.clone();
        core.spawn_operation("chunk read", async move {
            let metered = own.meter.begin(DiskWork::Read(drive, extents.iter().map(|extent| extent.blocks).sum()));
            let results = own.chunks.read_run(&extents).await;
            drop(metered);
            let Some(ReadTarget::Chunks(run)) = end(&own, drive, id) else { return };
            for (ChunkRead { ticket, extent, length }, read) in run.into_iter().zip(results) {
                let result = match read {
                    Ok(chunk) => {
                        let (crc32, crc64) = checksums(&chunk, length).await;
                        Ok(own.buffers.add(FilledBuffer { chunk, length, crc32, crc64 }, None))
                    }
                    Err(error) => {
                        note_error(&own, extent, error);
                        Err(error)
                    }
                };
                own.inputs.push(Input::ChunkRead { ticket, result });
            }
        });
    }
}

/// `Effect::LogRead`.
pub(crate) fn log(core: &Rc<Core>, ticket: Ticket, segment: SegmentId, offset: u32, length: u32) {
    let Some(id) = begin(core, DriveId(0), ReadTarget::Log { ticket, segment }) else { return };
    let own = core.clone();
    core.spawn_operation("log read", async move {
        let result = own.group_files().log.read(segment, offset, length).await;
        if end(&own, DriveId(0), id).is_some() {
            own.inputs.push(Input::LogRead { ticket, result });
        }
    });
}

/// `Effect::SnapshotRead`.
pub(crate) fn snapshot(core: &Rc<Core>, ticket: Ticket, file: SnapshotFile, offset: u64, length: u32) {
    let Some(id) = begin(core, DriveId(0), ReadTarget::Snapshot { ticket, file }) else { return };
    let own = core.clone();
    core.spawn_operation("snapshot read", async move {
        let result = own.group_files().snapshots.read(file, offset, length).await;
        if end(&own, DriveId(0), id).is_some() {
            own.inputs.push(Input::SnapshotRead { ticket, result });
        }
    });
}

/// Stops waiting for the reads of a drive that have become late.
pub(super) fn on_tick(core: &Core, drive: DriveId) {
    let mut has_logged = false;
    core.drives[&drive].reads.borrow_mut().on_tick(|target| {
        let path = path_of(core, target);
        if !std::mem::replace(&mut has_logged, true) {
            tracing::error!(
                path = %path.display(),
                "a read has not ended for {} s; using other copies. Check the disk (`dmesg`)",
                DRIVE_HANG_TIMEOUT.as_secs()
            );
        }
        fail(core, target);
        core.read_faults.note_late(drive, path)
    });
}

/// Registers a read with the watchdog. `None` if it was failed at once.
fn begin(core: &Core, drive: DriveId, target: ReadTarget) -> Option<ReadId> {
    core.drives[&drive].reads.borrow_mut().begin(target).inspect_err(|target| fail(core, target)).ok()
}

/// Completes a read. `None` if it was late, so that logic has already been told that it failed.
fn end(core: &Core, drive: DriveId, id: ReadId) -> Option<ReadTarget> {
    core.drives[&drive].reads.borrow_mut().end(id)
}

/// Fails a read without the drive's answer, with errors that never count as corruption: a chunk is kept until it is
/// read, but an unreadable part of the log or a snapshot would be replaced.
fn fail(core: &Core, target: &ReadTarget) {
    match *target {
        ReadTarget::Chunks(ref run) => {
            for read in run {
                core.inputs.push(Input::ChunkRead { ticket: read.ticket, result: Err(DiskError::Unreadable) });
            }
        }
        ReadTarget::Log { ticket, .. } => core.inputs.push(Input::LogRead { ticket, result: Err(DiskError::Refused) }),
        ReadTarget::Snapshot { ticket, .. } => {
            core.inputs.push(Input::SnapshotRead { ticket, result: Err(DiskError::Refused) });
        }
    }
}

fn path_of(core: &Core, target: &ReadTarget) -> PathBuf {
    match *target {
        ReadTarget::Chunks(ref run) => core.chunks.path(run[0].extent.file),
        ReadTarget::Log { segment, .. } => core.dir.segment_path(segment),
        ReadTarget::Snapshot { file, .. } => core.dir.snapshot_file_path(file),
    }
}

fn note_error(core: &Core, extent: Extent, error: DiskError) {
    let drive = drive_of(extent.file);
    match error {
        DiskError::Forbidden => core.read_faults.note_forbidden(drive, core.chunks.path(extent.file)),
        DiskError::Unreadable => core.read_faults.note_failed(drive, core.chunks.path(extent.file)),
        DiskError::NoSpace | DiskError::Refused => {}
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
async fn checksums(chunk: &ChunkBuffer, length: u32) -> (u32, u64) {
    let mut sums = ChunkChecksums::new();
    for (number, piece) in chunk.payload(length as usize).chunks(SUM_PIECE_BYTES).enumerate() {
        if number > 0 {
            yield_to_io().await;
        }
        sums.update(piece);
    }
    sums.finish()
}

#[cfg(test)]
mod tests {
    use logic::io::events::FileId;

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
