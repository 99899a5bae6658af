//! Overwrites free blocks of a chunk file with zeros, whether the file is open or closed.
//!
//! It reads them first, and writes only those that are not zeros yet. So blocks that were never used stay unwritten,
//! the holes of a sparse copy stay holes, and repeating the work wears no drive. It touches neither header nor table.

use std::cell::RefCell;
use std::io;
use std::path::Path;

use glommio::allocate_dma_buffer_global;
use glommio::io::DmaFile;
use logic::io::events::Extent;
use logic::io::limits::OVERWRITE_EXTENTS_MAX;
use proto::limits::BLOCK_BYTES;

use crate::chunk_files::offset_of;
use crate::direct_io::{self, join_all};
use crate::drive_queue::{DriveQueue, DriveWork};
use crate::error::from_glommio;

/// Free blocks of one file that have, or may have, other bytes than zeros.
#[derive(Debug)]
pub struct DirtyBlocks {
    file: DmaFile,
    queue: DriveQueue,
    extents: Vec<Extent>,
}

impl DirtyBlocks {
    /// Reads extents of the chunk file at `path`. Changes nothing. An unreadable extent counts as dirty.
    pub async fn find(path: &Path, queue: DriveQueue, extents: &[Extent]) -> io::Result<DirtyBlocks> {
        let file = direct_io::open(path, libc::O_DSYNC).await?;
        let found = RefCell::new(Vec::new());
        let read = async |&extent: &Extent| {
            let length = extent.blocks as usize * BLOCK_BYTES;
            let _room = queue.admit(DriveWork::Read(length)).await;
            match direct_io::read(&file, offset_of(extent), length).await {
                Ok(bytes) => found.borrow_mut().extend(not_zero(extent, &bytes)),
                Err(_) => found.borrow_mut().push(extent),
            }
            Ok(())
        };
        join_all(extents.iter().map(read).collect()).await?;
        Ok(DirtyBlocks { file, queue, extents: found.into_inner() })
    }

    /// Whether all blocks are zero already.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.extents.is_empty()
    }

    /// Overwrites the blocks with zeros, which are durable when it returns.
    pub async fn overwrite(self) -> io::Result<()> {
        let write = async |&extent: &Extent| {
            let mut zeros = allocate_dma_buffer_global(extent.blocks as usize * BLOCK_BYTES);
            zeros.as_bytes_mut().fill(0);
            let _room = self.queue.admit(DriveWork::Write(zeros.len())).await;
            direct_io::write(&self.file, zeros, offset_of(extent)).await
        };
        let mut written = Ok(());
        for extents in self.extents.chunks(OVERWRITE_EXTENTS_MAX) {
            written = join_all(extents.iter().map(write).collect()).await;
            if written.is_err() {
                break;
            }
        }
        written.and(self.file.close().await.map_err(from_glommio))
    }
}

/// The runs of blocks in an extent with these bytes that are not all zeros.
fn not_zero(extent: Extent, bytes: &[u8]) -> Vec<Extent> {
    let mut runs: Vec<Extent> = Vec::new();
    let blocks = bytes.chunks_exact(BLOCK_BYTES).zip(extent.block..);
    for (_, block) in blocks.filter(|(bytes, _)| *bytes != [0; BLOCK_BYTES]) {
        let next = Extent { block, blocks: 1, ..extent };
        match runs.last_mut() {
            Some(run) if run.is_followed_by(&next) => run.blocks += 1,
            _ => runs.push(next),
        }
    }
    runs
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::fs::{self, File};
    use std::os::unix::fs::FileExt;

    use logic::io::events::FileId;

    use super::*;
    use crate::test_dir::test_dir;

    #[test]
    fn only_the_named_blocks_are_overwritten_and_holes_stay() {
        let extent = |block, blocks| Extent { file: FileId(1), block, blocks };
        let temp = test_dir();
        let path = temp.path().join("chunks");
        let file = File::create(&path).unwrap();
        file.write_all_at(&[7; 3 * BLOCK_BYTES], offset_of(extent(0, 3))).unwrap();
        file.write_all_at(&[7], offset_of(extent(100, 1)) - 1).unwrap();
        file.write_all_at(&[7; BLOCK_BYTES], offset_of(extent(200, 1))).unwrap();
        file.sync_all().unwrap();
        executor::run("remains", async {
            let dirty = DirtyBlocks::find(&path, DriveQueue::default(), &[extent(1, 199)]).await.unwrap();
            assert_eq!(dirty.extents, [extent(1, 2), extent(99, 1)]);
            dirty.overwrite().await.unwrap();
        })
        .unwrap();
        let bytes = fs::read(&path).unwrap();
        let data = &bytes[offset_of(extent(0, 1)) as usize..];
        assert_eq!(not_zero(extent(0, 201), data), [extent(0, 1), extent(200, 1)]);
        assert!(data.starts_with(&[7; BLOCK_BYTES]) && data.ends_with(&[7; BLOCK_BYTES]));
    }
}
