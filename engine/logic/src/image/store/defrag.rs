//! Defragments a full store, so that large chunks find contiguous free blocks.
//!
//! Joining gaps means moving the chunks between them, so a core joins only as many as recent images need. Meanwhile,
//! the first large image after many small ones is refused as "busy".

use std::time::Duration;

use proto::limits::CHUNK_BYTES_MAX;
use proto::time::micros;

use crate::image::store::layout::{CHUNK_BLOCKS, FILE_BLOCKS};
use crate::image::store::space::{DefragAttempts, Draining, DriveSpace};
use crate::io::limits::TICK;

/// A core wants contiguous space for at least this many of the largest chunks.
const WANTED_CHUNKS_MIN: u64 = 4;
/// An image counts as recent for one to two periods of ten minutes.
const RECENT_TICKS: u64 = micros(Duration::from_secs(600)) / micros(TICK);
/// Ticks between two attempts. At the ticks in between, a chunk that finds no space is refused.
const DEFRAG_TICKS: u64 = 4;
/// One attempt moves at most the bytes of this many of the largest chunks. It must free space for one more.
const DEFRAG_CHUNKS_MAX: u32 = 16;
/// After so many attempts in a row without a gain, what does not fit is refused for good.
const FAILURES_MAX: u8 = 3;
/// Defragmenting is sure to gain only while more than one block in this many is free.
const SURE_PARTS: u64 = 8;

/// The largest images that a core was offered lately.
#[derive(Debug, Default)]
pub(super) struct RecentDemand {
    /// In this period, and in the one before.
    bytes: [u64; 2],
    ticks: u64,
}

impl RecentDemand {
    pub fn record(&mut self, image_bytes: u64) {
        self.bytes[0] = self.bytes[0].max(image_bytes);
    }

    pub fn on_tick(&mut self) {
        self.ticks += 1;
        if self.ticks.is_multiple_of(RECENT_TICKS) {
            self.bytes = [0, self.bytes[0]];
        }
    }

    /// How many of the largest chunks should fit: enough for two of the largest recent images.
    pub fn wanted_chunks(&self) -> u64 {
        WANTED_CHUNKS_MIN.max(2 * self.bytes[0].max(self.bytes[1]).div_ceil(CHUNK_BYTES_MAX as u64))
    }
}

impl DriveSpace {
    /// Called on each tick. If the core lacks contiguous space, drains the range with the most small gaps.
    pub(super) fn defragment(&mut self, is_wanted: bool) {
        if !is_wanted {
            self.defrag = DefragAttempts::default();
            return;
        }
        if !self.is_short()
            || !self.maintenance.ticks.is_multiple_of(DEFRAG_TICKS)
            || self.maintenance.draining.is_some()
        {
            return;
        }
        if let Some((blocks, chunks)) = self.defrag.last {
            let has_gained = self.free_chunks > chunks;
            self.defrag.failures = if has_gained { 0 } else { self.defrag.failures.saturating_add(1) };
            if !has_gained && self.free_blocks == blocks {
                return; // Nothing has changed, so another attempt would fail, too.
            }
        }
        self.defrag.last = Some((self.free_blocks, self.free_chunks));
        let Some((id, file)) = self.candidates().max_by_key(|(_, file)| file.fragmented_blocks()) else { return };
        let (gained, blocks) = file.most_fragmented(DEFRAG_CHUNKS_MAX * CHUNK_BLOCKS);
        if gained >= CHUNK_BLOCKS {
            // Each chunk may take the place of the one before it, so space for the first one is enough.
            self.drain(Draining { file: id, blocks, takes_chunks: true });
        }
    }

    /// Whether defragmenting may still free space for another large chunk.
    pub(super) fn may_defragment(&self) -> bool {
        self.is_short()
            && self.defrag.failures < FAILURES_MAX
            && self.free_blocks >= (self.free_chunks + 1) * u64::from(CHUNK_BLOCKS)
    }

    /// How many of the largest chunks fit, at least, once gaps are joined.
    pub(super) fn chunks_after_defrag(&self) -> u64 {
        let unsure = self.file_count() * u64::from(FILE_BLOCKS) / SURE_PARTS;
        let sure = self.available_blocks().saturating_sub(unsure) / u64::from(CHUNK_BLOCKS);
        self.available_chunks().max(if self.may_defragment() && self.free_chunks > 0 { sure } else { 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn demand_follows_the_largest_recent_image() {
        let mut demand = RecentDemand::default();
        let mut wanted_after = |bytes| {
            demand.record(bytes);
            for _ in 0..RECENT_TICKS {
                demand.on_tick();
            }
            demand.wanted_chunks()
        };
        assert_eq!([400_000, 25 << 20, 3 << 20, 0].map(&mut wanted_after), [4, 50, 6, 4]);
    }
}
