//! A first-fit allocator for the blocks of one chunk file.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::image::store::layout::{CHUNK_BLOCKS, FILE_BLOCKS};
use crate::io::events::Extent;

/// The block allocator of one chunk file.
#[derive(Debug)]
pub(super) struct FileAllocator {
    pub signature: u64,
    pub state: ChunkFileState,
    /// The free runs: first block -> length. No two touch.
    free: BTreeMap<u32, u32>,
    /// Sum over `free`.
    pub free_blocks: u32,
    /// How many of the largest chunks fit into `free`.
    pub free_chunks: u32,
    /// Blocks of durable chunks. Those that are neither free nor live are being written.
    pub live_blocks: u32,
    /// The longest run in `free`. Valid while the file is closed.
    pub run_blocks: u32,
    /// `live_blocks` after its chunks were last moved.
    pub drained_to: u32,
}

/// The life cycle of a chunk file. `space` has the diagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ChunkFileState {
    Closed,
    Opening,
    Open,
    Retiring,
    Closing,
}

impl FileAllocator {
    pub fn new(signature: u64) -> FileAllocator {
        let free = BTreeMap::from([(0, FILE_BLOCKS)]);
        FileAllocator {
            signature,
            state: ChunkFileState::Opening,
            free,
            free_blocks: FILE_BLOCKS,
            free_chunks: FILE_BLOCKS / CHUNK_BLOCKS,
            live_blocks: 0,
            run_blocks: 0,
            drained_to: 0,
        }
    }

    pub fn close(&mut self) {
        self.run_blocks = self.longest_run();
        self.state = ChunkFileState::Closed;
    }

    /// The most free blocks in a row.
    pub fn longest_run(&self) -> u32 {
        if self.state == ChunkFileState::Closed {
            self.run_blocks
        } else {
            self.free.values().copied().max().unwrap_or(0)
        }
    }

    /// Free blocks that the largest chunks cannot use.
    pub fn fragmented_blocks(&self) -> u32 {
        self.free_blocks - self.free_chunks * CHUNK_BLOCKS
    }

    /// The range with the most fragmented blocks and at most `used_max` blocks in use. Returns that count, and the
    /// range.
    pub fn most_fragmented(&self, used_max: u32) -> (u32, Range<u32>) {
        let mut best = (0, 0..0);
        let mut free = 0;
        let mut fragmented = 0;
        let mut firsts = self.free.iter().peekable();
        for (&start, &blocks) in &self.free {
            free += blocks;
            fragmented += blocks % CHUNK_BLOCKS;
            while let Some((_, left)) = firsts.next_if(|(first, _)| start + blocks - **first - free > used_max) {
                free -= left;
                fragmented -= left % CHUNK_BLOCKS;
            }
            if fragmented > best.0 {
                best = (fragmented, *firsts.peek().expect("one run alone has no used block").0..start);
            }
        }
        best
    }

    /// The first free blocks in a row within a stretch.
    pub fn first_free_in(&self, range: Range<u32>) -> Option<Range<u32>> {
        let mut runs = self.free.range(..range.start).next_back().into_iter().chain(self.free.range(range.start..));
        let (&start, &blocks) = runs.find(|&(start, blocks)| start + blocks > range.start)?;
        Some(start.max(range.start)..range.end.min(start + blocks)).filter(|run| !run.is_empty())
    }

    /// Takes free extents out of use while they are overwritten. The file may be closed.
    pub fn withhold(&mut self, extents: &[Extent]) {
        for &extent in extents {
            let was_free = self.take_exactly(extent);
            assert!(was_free, "{extent:?} is in use");
        }
        self.run_blocks = self.free.values().copied().max().unwrap_or(0);
    }

    /// Takes this very extent if all of it is free.
    pub fn take_exactly(&mut self, extent: Extent) -> bool {
        let Some((&start, &length)) = self.free.range(..=extent.block).next_back() else { return false };
        if start + length < extent.block + extent.blocks {
            return false;
        }
        self.cut(start, extent.block, extent.blocks);
        true
    }

    /// Takes blocks in a row: the first ones that are free, or the last.
    pub fn take(&mut self, blocks: u32, is_last: bool) -> Option<u32> {
        if self.free_blocks < blocks {
            return None;
        }
        let fits = |&(_, &length): &(&u32, &u32)| length >= blocks;
        let found = if is_last { self.free.iter().rev().find(fits) } else { self.free.iter().find(fits) };
        let (&start, &length) = found?;
        let block = if is_last { start + length - blocks } else { start };
        self.cut(start, block, blocks);
        Some(block)
    }

    /// Takes a part of the free run that begins at `start`.
    fn cut(&mut self, start: u32, block: u32, blocks: u32) {
        let end = start + self.remove_run(start);
        if start < block {
            self.add_run(start, block - start);
        }
        if block + blocks < end {
            self.add_run(block + blocks, end - block - blocks);
        }
        self.free_blocks -= blocks;
    }

    fn add_run(&mut self, start: u32, blocks: u32) {
        self.free.insert(start, blocks);
        self.free_chunks += blocks / CHUNK_BLOCKS;
    }

    fn remove_run(&mut self, start: u32) -> u32 {
        let blocks = self.free.remove(&start).expect("the caller found it");
        self.free_chunks -= blocks / CHUNK_BLOCKS;
        blocks
    }

    pub fn release(&mut self, extent: Extent) {
        let mut start = extent.block;
        let mut end = extent.block + extent.blocks;
        if let Some((&before, &length)) = self.free.range(..start).next_back() {
            assert!(before + length <= start, "freed twice: {extent:?}");
            if before + length == start {
                self.remove_run(before);
                start = before;
            }
        }
        if let Some((&after, &length)) = self.free.range(extent.block..).next() {
            assert!(after >= end, "freed twice: {extent:?}");
            if after == end {
                self.remove_run(after);
                end = after + length;
            }
        }
        self.add_run(start, end - start);
        self.run_blocks = self.run_blocks.max(end - start);
        self.free_blocks += extent.blocks;
        assert!(self.free_blocks <= FILE_BLOCKS);
    }
}
