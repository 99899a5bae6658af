//! Memory for a chunk that arrives slowly, or never.

use std::io;

use memmap2::{Advice, MmapMut};
use proto::limits::CHUNK_HEADER_BYTES;

use crate::buffers::ChunkBuffer;

/// Has the layout of a `ChunkBuffer`, but takes memory only for the bytes that have arrived. A `ChunkBuffer` lies in
/// huge pages, so it takes all of its memory at once.
#[derive(Debug)]
pub struct SparseChunk(MmapMut);

impl SparseChunk {
    /// Copies the first `arrived_bytes` of the payload of `chunk`.
    pub fn copy_of(chunk: &ChunkBuffer, arrived_bytes: usize) -> io::Result<SparseChunk> {
        let mut memory = MmapMut::map_anon(CHUNK_HEADER_BYTES + chunk.after_header().len())?;
        // This fails only in a kernel without huge pages.
        let _ = memory.advise(Advice::NoHugePage);
        memory[CHUNK_HEADER_BYTES..][..arrived_bytes].copy_from_slice(chunk.payload(arrived_bytes));
        Ok(SparseChunk(memory))
    }

    /// All bytes, to fill.
    #[must_use]
    pub fn bytes_mut(&mut self) -> &mut [u8] {
        &mut self.0
    }
}
