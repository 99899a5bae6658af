//! Chunk buffers: aligned memory that carries chunks between sockets and the disk without copies.
//!
//! Layout as on disk: header sector (512 bytes), payload, zeros up to a whole block of 4096 bytes.
//!
//! Invariants:
//! - `used_bytes` counts every buffer of chunk reads until it is dropped, and every buffer of `take` as long as its
//!   permit lives.
//! - Buffers from `take` together never exceed the budget: the caller waits, and with it the socket it would read from.
//!   Buffers from disk reads are counted but never wait, so uploads cannot starve deliveries; `logic` bounds the reads.
//! - The padding after the payload is zero when a buffer is handed out, so old memory contents never reach the disk.
//! - A small image takes a small buffer. The allocator keeps freed ones for reuse (`memory`).

use std::cell::Cell;
use std::fmt;
use std::ops::Range;
use std::rc::Rc;
use std::{ptr, slice};

use glommio::allocate_dma_buffer_global;
use glommio::io::DmaBuffer;
use logic::image::store::layout::SLOT_BYTES;
use proto::limits::{BLOCK_BYTES, CHUNK_BYTES_MAX, CHUNK_HEADER_BYTES, DMA_BUFFER_BYTES};

use crate::loans::{BorrowedBuffer, LentBuffer};
use crate::semaphore::{FairSemaphore, Permit};

/// Whole blocks that a chunk with this payload takes, in memory and on disk.
#[must_use]
pub fn blocks_for(payload_bytes: usize) -> u32 {
    assert!(payload_bytes <= CHUNK_BYTES_MAX, "payload of {payload_bytes} bytes");
    u32::try_from((CHUNK_HEADER_BYTES + payload_bytes).div_ceil(BLOCK_BYTES)).expect("at most 257 blocks")
}

/// The chunk buffers of one core. Clones share the pool; belongs to one executor.
#[derive(Clone)]
pub struct BufferPool {
    inner: Rc<BufferPoolInner>,
}

struct BufferPoolInner {
    budget_bytes: u64,
    capacity: FairSemaphore,
    read_bytes: Cell<u64>,
}

impl BufferPool {
    /// A pool whose taken buffers never exceed `budget_bytes` (at least one full buffer).
    #[must_use]
    pub fn new(budget_bytes: u64) -> BufferPool {
        let budget_bytes = budget_bytes.max(DMA_BUFFER_BYTES as u64);
        BufferPool {
            inner: Rc::new(BufferPoolInner {
                budget_bytes,
                capacity: FairSemaphore::new(budget_bytes / BLOCK_BYTES as u64),
                read_bytes: Cell::new(0),
            }),
        }
    }

    /// A buffer for a chunk of `payload_bytes` (at most `CHUNK_BYTES_MAX`). Waits, in order, while the budget is used
    /// up.
    ///
    /// Header and padding are zero. The payload holds old bytes: overwrite all of it.
    pub async fn take(&self, payload_bytes: usize) -> ChunkBuffer {
        let blocks = blocks_for(payload_bytes);
        let permit = self.inner.capacity.acquire(u64::from(blocks)).await;
        self.fill(blocks, payload_bytes, permit)
    }

    /// Admits a buffer that another core has lent. Waits like `take`.
    pub async fn borrow(&self, lent: LentBuffer) -> ChunkBuffer {
        let permit = self.inner.capacity.acquire((lent.bytes() / BLOCK_BYTES) as u64).await;
        ChunkBuffer::new(BufferMemory::Borrowed(lent.admit()), Some(permit))
    }

    /// As `take`, but `None` instead of waiting.
    #[must_use]
    pub fn try_take(&self, payload_bytes: usize) -> Option<ChunkBuffer> {
        let blocks = blocks_for(payload_bytes);
        let permit = self.inner.capacity.try_acquire(u64::from(blocks))?;
        Some(self.fill(blocks, payload_bytes, permit))
    }

    /// Bytes of all buffers in use, including those from reads.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        let taken_blocks = self.inner.budget_bytes / BLOCK_BYTES as u64 - self.inner.capacity.free();
        taken_blocks * BLOCK_BYTES as u64 + self.inner.read_bytes.get()
    }

    /// Maximum bytes of all buffers from `take` together.
    #[must_use]
    pub fn budget_bytes(&self) -> u64 {
        self.inner.budget_bytes
    }

    fn fill(&self, blocks: u32, payload_bytes: usize, permit: Permit) -> ChunkBuffer {
        let bytes = blocks as usize * BLOCK_BYTES;
        // Not from the registered memory of io_uring, which is scarce and kept for small I/O.
        let mut dma = allocate_dma_buffer_global(bytes);
        dma.as_bytes_mut()[..CHUNK_HEADER_BYTES].fill(0);
        dma.as_bytes_mut()[CHUNK_HEADER_BYTES + payload_bytes..].fill(0);
        ChunkBuffer::new(BufferMemory::Taken(Rc::new(dma)), Some(permit))
    }

    /// Wraps the buffer of a finished read. It is read-only, and counted until it is dropped.
    pub(crate) fn adopt_read(&self, dma: DmaBuffer) -> ChunkBuffer {
        let bytes = dma.len() as u64;
        self.inner.read_bytes.set(self.inner.read_bytes.get() + bytes);
        ChunkBuffer::new(BufferMemory::Read(dma, self.inner.clone()), None)
    }
}

impl fmt::Debug for BufferPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BufferPool").field("used", &self.used_bytes()).field("budget", &self.budget_bytes()).finish()
    }
}

/// One chunk in memory: header sector, payload, zeros up to a whole block. Gives its memory back on drop.
///
/// Fill it before you share it as `Rc<ChunkBuffer>`.
pub struct ChunkBuffer {
    memory: BufferMemory,
    permit: Option<Permit>,
    has_header: Cell<bool>, // false once the header was written, or the right to write it was lent
}

enum BufferMemory {
    /// From the global allocator. Shared only while the kernel uses it.
    Taken(Rc<DmaBuffer>),
    /// From a read, and counted by its pool; glommio makes it read-only.
    Read(DmaBuffer, Rc<BufferPoolInner>),
    /// Lent by another core.
    Borrowed(BorrowedBuffer),
}

impl ChunkBuffer {
    fn new(memory: BufferMemory, permit: Option<Permit>) -> ChunkBuffer {
        ChunkBuffer { memory, permit, has_header: Cell::new(true) }
    }

    /// All bytes, to fill. Panics unless the buffer is fresh from `take`.
    #[must_use]
    pub fn bytes_mut(&mut self) -> &mut [u8] {
        let BufferMemory::Taken(dma) = &mut self.memory else { panic!("read and borrowed buffers are read-only") };
        Rc::get_mut(dma).expect("filled before it is shared").as_bytes_mut()
    }

    /// Takes the buffer's permit from the pool out of it. Once the permit is dropped, another limit must cover the
    /// buffer.
    pub fn take_permit(&mut self) -> Option<Permit> {
        self.permit.take()
    }

    /// The first `payload_bytes` of the payload.
    #[must_use]
    pub fn payload(&self, payload_bytes: usize) -> &[u8] {
        &self.after_header()[..payload_bytes]
    }

    /// The size in blocks.
    #[must_use]
    pub fn blocks(&self) -> u32 {
        u32::try_from(self.span().len() / BLOCK_BYTES).expect("at most 257 blocks")
    }

    /// Payload and padding. No reference may cover the header, which another core may be writing.
    #[allow(unsafe_code)]
    pub(crate) fn after_header(&self) -> &[u8] {
        let span = self.span();
        // SAFETY: the memory lives as long as `self`, and is at least a block. Only `bytes_mut` writes this part, and
        // it needs the buffer for itself, which a lender never has.
        unsafe { slice::from_raw_parts(span.cast::<u8>().add(CHUNK_HEADER_BYTES), span.len() - CHUNK_HEADER_BYTES) }
    }

    /// Writes a slot into the header sector, while others may read the payload. Returns the memory for the disk, or
    /// `None` if this core may not write the header.
    #[allow(unsafe_code)]
    pub(crate) fn with_slot(&self, slot: &[u8; SLOT_BYTES]) -> Option<Rc<DmaBuffer>> {
        let dma = self.take_header()?;
        // SAFETY: every buffer begins with a header sector, which is larger than a slot. `take_header` gives it away
        // once, and no reference to a shared buffer covers it.
        unsafe { ptr::copy_nonoverlapping(slot.as_ptr(), dma.as_ptr().cast_mut(), SLOT_BYTES) }
        Some(Rc::clone(dma))
    }

    /// Takes the right to write the header. It is given out at most once, across all cores.
    pub(crate) fn take_header(&self) -> Option<&Rc<DmaBuffer>> {
        let writable = match &self.memory {
            BufferMemory::Taken(dma) => Some(dma),
            BufferMemory::Read(..) => None,
            BufferMemory::Borrowed(borrowed) => borrowed.alias.as_ref(),
        };
        let dma = writable?;
        if self.has_header.take() { Some(dma) } else { None }
    }

    /// Header, payload and padding; whole blocks.
    pub(crate) fn span(&self) -> *const [u8] {
        let span_of = |dma: &DmaBuffer| ptr::slice_from_raw_parts(dma.as_ptr(), dma.len());
        match &self.memory {
            BufferMemory::Taken(dma) => span_of(dma),
            BufferMemory::Read(dma, _) => span_of(dma),
            BufferMemory::Borrowed(borrowed) => borrowed.span,
        }
    }

    /// A copy of the header sector.
    #[cfg(test)]
    #[allow(unsafe_code)]
    pub(crate) fn header(&self) -> [u8; CHUNK_HEADER_BYTES] {
        // SAFETY: every buffer begins with one, and no test writes it meanwhile.
        unsafe { ptr::read(self.span().cast()) }
    }
}

/// The bytes of one chunk that is to be written.
#[derive(Clone, Debug)]
pub enum ChunkBytes {
    /// It has this buffer to itself, so it may be written from there.
    Whole(Rc<ChunkBuffer>),
    /// It is this range of the buffer's payload. The bytes around it belong to other images.
    Part(Rc<ChunkBuffer>, Range<usize>),
}

impl ChunkBytes {
    /// What it takes on disk.
    pub(crate) fn blocks(&self) -> u32 {
        match self {
            ChunkBytes::Whole(buffer) => buffer.blocks(),
            ChunkBytes::Part(_, range) => blocks_for(range.len()),
        }
    }

    /// Its payload, perhaps with its padding.
    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            ChunkBytes::Whole(buffer) => buffer.after_header(),
            ChunkBytes::Part(buffer, range) => &buffer.after_header()[range.clone()],
        }
    }
}

impl AsMut<[u8]> for ChunkBuffer {
    fn as_mut(&mut self) -> &mut [u8] {
        self.bytes_mut()
    }
}

impl fmt::Debug for ChunkBuffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChunkBuffer").field("span", &self.span()).finish()
    }
}

impl Drop for ChunkBuffer {
    fn drop(&mut self) {
        if let BufferMemory::Read(dma, pool) = &self.memory {
            pool.read_bytes.set(pool.read_bytes.get() - dma.len() as u64);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn small_chunks_take_small_buffers_and_no_old_bytes_are_left_in_the_padding() {
        executor::run("buffers", async {
            let pool = BufferPool::new(4 << 20);
            for (payload, blocks) in [(0, 1), (1, 1), (3584, 1), (3585, 2), (65_536, 17), (CHUNK_BYTES_MAX, 257)] {
                let mut buffer = pool.take(payload).await;
                assert_eq!(buffer.blocks(), blocks, "payload of {payload}");
                assert_eq!(pool.used_bytes(), u64::from(blocks) * BLOCK_BYTES as u64);
                assert_eq!(buffer.span().addr() % BLOCK_BYTES, 0);
                assert!(buffer.header().iter().all(|byte| *byte == 0));
                assert!(buffer.after_header()[payload..].iter().all(|byte| *byte == 0));
                buffer.bytes_mut().fill(0xff);
            }
            assert_eq!(pool.used_bytes(), 0);
        })
        .unwrap();
    }

    #[test]
    fn a_full_buffer_is_used_again_with_clean_header_and_padding() {
        executor::run("buffers", async {
            let pool = BufferPool::new(4 << 20);
            let mut addresses = std::collections::BTreeSet::new();
            // Each shorter payload leaves old bytes where the padding is now.
            for payload in (CHUNK_BYTES_MAX - 100..CHUNK_BYTES_MAX).rev() {
                let mut buffer = pool.take(payload).await;
                assert!(buffer.header().iter().all(|byte| *byte == 0));
                assert!(buffer.after_header()[payload..].iter().all(|byte| *byte == 0));
                buffer.bytes_mut().fill(0xff);
                addresses.insert(buffer.span().addr());
            }
            assert!(addresses.len() < 100, "no memory was used twice");
        })
        .unwrap();
    }

    #[test]
    fn take_waits_for_capacity_and_buffers_still_in_use_are_not_reused() {
        executor::run("buffers", async {
            let pool = BufferPool::new(0);
            assert_eq!(pool.budget_bytes(), DMA_BUFFER_BYTES as u64, "one buffer always fits");
            let first = pool.take(CHUNK_BYTES_MAX).await;
            let elsewhere = first.with_slot(&[0; SLOT_BYTES]).unwrap();
            assert!(pool.try_take(1).is_none());
            let waiting = pool.clone();
            let taker = glommio::spawn_local(async move { waiting.take(CHUNK_BYTES_MAX).await });
            drop(first);
            let second = taker.await;
            assert_ne!(second.span().addr(), elsewhere.as_ptr().addr());
        })
        .unwrap();
    }
}
