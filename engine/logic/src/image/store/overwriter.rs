//! Overwrites the free blocks of one drive after an erasure: tracks which may still hold image bytes, and chooses the
//! next batch.
//!
//! ```text
//! something in a file is freed --> stale --a pass begins--> due --> visited: all its free blocks are overwritten
//! the extents of an erased image, and an empty file that is to be removed --> urgent: they come first
//! ```
//! Only free blocks are overwritten. Meanwhile they are withheld from allocation, but still count as free space.

// Chunks share no block, and headers and lists are not written, so a crash during a pass harms no neighbour. A closed
// file may still list an overwritten chunk, as it lists any that was freed. The log says that nobody needs it.

use proto::time::Timestamp;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::image::store::file_allocator::FileAllocator;
use crate::image::store::layout::FILE_BLOCKS;
use crate::io::events::{Extent, FileId};
use crate::io::limits::{OVERWRITE_BLOCKS_MAX, OVERWRITE_EXTENTS_MAX, OVERWRITE_SCAN_MAX, OVERWRITE_URGENT_MAX};

/// Blocks of one extent that is overwritten: as many as a chunk's write has, so that neither holds the other up.
const PIECE_BLOCKS: u32 = 256;

/// Tracks the free blocks of one drive that may still hold the bytes of an image.
#[derive(Debug, Default)]
pub(super) struct Overwriter {
    stale: BTreeSet<FileId>,
    due: BTreeSet<FileId>,
    /// The file that the pass is in, and its next block.
    visit: Option<(FileId, u32)>,
    /// The ranges to overwrite first: the end of each, by its file and first block.
    urgent: BTreeMap<(FileId, u32), u32>,
    /// Files that could not be written since the pass began.
    refused: BTreeSet<FileId>,
    /// The extents being overwritten, all in one file.
    in_flight: Vec<Extent>,
    started_at: Timestamp,
    /// While chunks are written, a pass pauses until then.
    paused_until: Timestamp,
    /// Whether a stale file may have erased bytes.
    pub is_erase_pending: bool,
}

impl Overwriter {
    /// Blocks of the file were freed, or a start has found it.
    pub fn mark_stale(&mut self, file: FileId) {
        self.stale.insert(file);
    }

    /// The extent of an erased image comes first. Beyond the bound it waits for the pass.
    pub fn mark_erased(&mut self, extent: Extent) {
        if self.urgent.len() < OVERWRITE_URGENT_MAX {
            self.add_urgent(extent.file, extent.block..extent.block + extent.blocks);
        }
    }

    /// Makes all stale files due.
    pub fn begin_pass(&mut self) {
        self.stale.append(&mut self.refused);
        self.due.append(&mut self.stale);
    }

    /// Whether nothing is due, urgent or under way.
    pub fn is_idle(&self) -> bool {
        self.due.is_empty() && self.visit.is_none() && self.urgent.is_empty() && !self.is_writing()
    }

    pub fn is_writing(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Whether the pass had to leave out a file.
    pub fn has_skipped_files(&self) -> bool {
        !self.refused.is_empty()
    }

    /// Whether an empty file may be removed now. If it may have erased bytes, it is overwritten first: afterwards
    /// nobody could reach them. One that cannot be written is better removed than kept.
    pub fn release(&mut self, file: FileId) -> bool {
        let is_stale = self.stale.remove(&file);
        let is_due = self.due.remove(&file);
        let is_visited = self.visit.take_if(|(visited, _)| *visited == file).is_some();
        let is_urgent = self.urgent.range((file, 0)..(file, FILE_BLOCKS)).next().is_some();
        if (self.is_erase_pending || is_urgent) && (is_stale || is_due || is_visited) {
            self.add_urgent(file, 0..FILE_BLOCKS);
            return false;
        }
        if is_urgent {
            return false;
        }
        self.refused.remove(&file);
        true
    }

    /// Chooses the free blocks to overwrite next, until `on_batch_done`. `is_busy`: chunks are being written.
    pub fn next_batch(
        &mut self,
        files: &BTreeMap<FileId, FileAllocator>,
        now: Timestamp,
        is_busy: bool,
    ) -> Vec<Extent> {
        if self.is_writing() {
            return Vec::new();
        }
        for _ in 0..OVERWRITE_SCAN_MAX {
            let Some(((file, block), end)) = self.urgent.pop_first() else { break };
            let reached = self.gather(file, &files[&file], block..end);
            if reached < end {
                self.add_urgent(file, reached..end);
                break;
            }
        }
        let may_pass = self.urgent.is_empty() && !(is_busy && now < self.paused_until);
        for _ in 0..OVERWRITE_SCAN_MAX {
            if !may_pass || self.is_writing() {
                break;
            }
            let Some((file, block)) = self.visit.take().or_else(|| Some((self.due.pop_first()?, 0))) else { break };
            let reached = self.gather(file, &files[&file], block..FILE_BLOCKS);
            if reached < FILE_BLOCKS {
                self.visit = Some((file, reached));
            }
        }
        self.started_at = now;
        self.in_flight.clone()
    }

    /// Ends the batch in flight, and returns its extents. `is_done` is false if the file cannot be written now.
    pub fn on_batch_done(&mut self, file: FileId, is_done: bool, now: Timestamp) -> Vec<Extent> {
        assert_eq!(self.in_flight.first().map(|extent| extent.file), Some(file), "a completion of what was asked for");
        // While chunks are written on this drive, a pass rests as long as its last batch took, so it uses at most half
        // of the drive's time.
        self.paused_until = now + (now - self.started_at);
        if !is_done {
            self.refused.insert(file);
            self.visit.take_if(|(visited, _)| *visited == file);
            self.urgent.extract_if((file, 0)..(file, FILE_BLOCKS), |_, _| true).for_each(drop);
        }
        std::mem::take(&mut self.in_flight)
    }

    /// Adds the free blocks of `range` to the batch while it has space. Returns the first block that is left.
    fn gather(&mut self, id: FileId, file: &FileAllocator, range: Range<u32>) -> u32 {
        // Ranges may overlap, and come in ascending order.
        let mut block = match self.in_flight.last() {
            Some(last) if last.file != id => return range.start,
            Some(last) => range.start.max(last.block + last.blocks),
            None => range.start,
        };
        while let Some(run) = file.first_free_in(block..range.end) {
            let blocks_left = OVERWRITE_BLOCKS_MAX - self.in_flight.iter().map(|extent| extent.blocks).sum::<u32>();
            if blocks_left == 0 || self.in_flight.len() == OVERWRITE_EXTENTS_MAX {
                return run.start;
            }
            let blocks = (run.end - run.start).min(PIECE_BLOCKS).min(blocks_left);
            match self.in_flight.last_mut() {
                Some(last) if last.block + last.blocks == run.start && last.blocks + blocks <= PIECE_BLOCKS => {
                    last.blocks += blocks;
                }
                _ => self.in_flight.push(Extent { file: id, block: run.start, blocks }),
            }
            block = run.start + blocks;
        }
        range.end
    }

    fn add_urgent(&mut self, file: FileId, range: Range<u32>) {
        let end = self.urgent.entry((file, range.start)).or_default();
        *end = range.end.max(*end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: FileId = FileId(1);

    fn extent(block: u32, blocks: u32) -> Extent {
        Extent { file: FILE, block, blocks }
    }

    /// Only the blocks of `used` are not free.
    fn files(used: &[Extent]) -> BTreeMap<FileId, FileAllocator> {
        let mut file = FileAllocator::new(7);
        assert!(used.iter().all(|extent| file.take_exactly(*extent)));
        BTreeMap::from([(FILE, file)])
    }

    /// The blocks that are overwritten until nothing is left to do.
    fn finish(overwriter: &mut Overwriter, files: &BTreeMap<FileId, FileAllocator>) -> Vec<u32> {
        let mut blocks = Vec::new();
        while !overwriter.is_idle() {
            if !overwriter.next_batch(files, Timestamp::from_micros(0), false).is_empty() {
                let in_flight = overwriter.on_batch_done(FILE, true, Timestamp::from_micros(0));
                blocks.extend(in_flight.iter().flat_map(|extent| extent.block..extent.block + extent.blocks));
            }
        }
        blocks
    }

    #[test]
    fn erased_extents_come_first_without_the_blocks_that_a_new_chunk_has_taken() {
        let files = files(&[extent(0, 10), extent(12, 1), extent(20, FILE_BLOCKS - 21)]);
        let mut overwriter = Overwriter::default();
        overwriter.mark_stale(FILE);
        overwriter.begin_pass();
        for erased in [extent(11, 4), extent(14, 2)] {
            overwriter.mark_erased(erased);
        }
        assert_eq!(overwriter.next_batch(&files, Timestamp::from_micros(0), false), [extent(11, 1), extent(13, 3)]);
        overwriter.on_batch_done(FILE, true, Timestamp::from_micros(0));
        assert_eq!(finish(&mut overwriter, &files), [10, 11, 13, 14, 15, 16, 17, 18, 19, FILE_BLOCKS - 1]);
        overwriter.begin_pass();
        assert!(overwriter.is_idle(), "nothing was freed since");
    }

    #[test]
    fn pass_leaves_half_of_the_time_to_new_chunks() {
        let files = files(&[]);
        let mut overwriter = Overwriter::default();
        overwriter.mark_stale(FILE);
        overwriter.begin_pass();
        overwriter.next_batch(&files, Timestamp::from_micros(100), true);
        overwriter.on_batch_done(FILE, true, Timestamp::from_micros(130));
        assert_eq!(overwriter.next_batch(&files, Timestamp::from_micros(159), true), []);
        assert_eq!(overwriter.next_batch(&files, Timestamp::from_micros(160), true)[0].block, OVERWRITE_BLOCKS_MAX);
    }

    #[test]
    fn empty_file_is_overwritten_before_its_removal_only_after_an_erasure() {
        let mut overwriter = Overwriter::default();
        overwriter.mark_stale(FILE);
        assert!(overwriter.release(FILE));
        overwriter.is_erase_pending = true;
        overwriter.mark_stale(FILE);
        assert!(!overwriter.release(FILE) && !overwriter.release(FILE));
        assert_eq!(finish(&mut overwriter, &files(&[])), Vec::from_iter(0..FILE_BLOCKS));
        assert!(overwriter.release(FILE));
    }

    #[test]
    fn file_that_cannot_be_written_waits_for_the_next_pass() {
        let files = files(&[extent(2, FILE_BLOCKS - 2)]);
        let mut overwriter = Overwriter::default();
        overwriter.mark_erased(extent(0, 1));
        overwriter.next_batch(&files, Timestamp::from_micros(0), false);
        overwriter.on_batch_done(FILE, false, Timestamp::from_micros(0));
        assert!(overwriter.is_idle() && overwriter.has_skipped_files());
        overwriter.begin_pass();
        assert_eq!((finish(&mut overwriter, &files), overwriter.has_skipped_files()), (vec![0, 1], false));
    }
}
