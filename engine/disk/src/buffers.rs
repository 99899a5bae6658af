//! Chunk buffers: aligned memory that carries chunks between sockets and the disk without copies.
//!
//! Layout as on disk: header sector (512 bytes), payload, zeros up to a whole block of 4096 bytes.
//!
//! Invariants:
//! - `used_bytes` counts every buffer of chunk reads until it is dropped, and every buffer of `take` as long as its permit lives.
//! - Buffers from `take` together never exceed the budget: the caller waits, and with it the socket it would read from.
//!   Buffers from disk reads are counted but never wait, so uploads cannot starve deliveries; `logic` bounds the reads.
//! - The padding after the payload is zero when a buffer is handed out, so old memory contents never reach the disk.
//! - A small image takes a small buffer. The allocator keeps freed ones for reuse (`memory`).

use std::cell::Cell;
use std::fmt;
use std::ptr;
use std::rc::Rc;

use glommio::allocate_dma_buffer_global;
use glommio::io::DmaBuffer;
use logic::image::store::layout::SLOT_BYTES;
use proto::limits::{BLOCK_BYTES, CHUNK_BYTES_MAX, CHUNK_HEADER_BYTES, DMA_BUFFER_BYTES};

use crate::budget::{Budget, Permit};

/// Whole blocks that a chunk with this payload takes, in memory and on disk.
#[must_use]
pub fn blocks_of(payload_bytes: usize) -> u32 {
    assert!(payload_bytes <= CHUNK_BYTES_MAX, "payload of {payload_bytes} bytes");
    u32::try_from((CHUNK_HEADER_BYTES + payload_bytes).div_ceil(BLOCK_BYTES)).expect("at most 257 blocks")
}

/// The chunk buffers of one core. Clones share the pool; belongs to one executor.
#[derive(Clone)]
pub struct BufferPool {
    inner: Rc<Pool>,
}

struct Pool {
    budget_bytes: u64,
    room: Budget,
    read_bytes: Cell<u64>,
}

impl BufferPool {
    /// A pool whose taken buffers never exceed `budget_bytes` (at least one full buffer).
    #[must_use]
    pub fn new(budget_bytes: u64) -> BufferPool {
        let budget_bytes = budget_bytes.max(DMA_BUFFER_BYTES as u64);
        BufferPool {
            inner: Rc::new(Pool {
                budget_bytes,
                room: Budget::new(budget_bytes / BLOCK_BYTES as u64),
                read_bytes: Cell::new(0),
            }),
        }
    }

    /// A buffer for a chunk of `payload_bytes` (at most `CHUNK_BYTES_MAX`). Waits, in order, while the budget is used up.
    ///
    /// Header and padding are zero. The payload holds old bytes: overwrite all of it.
    pub async fn take(&self, payload_bytes: usize) -> ChunkBuffer {
        let blocks = blocks_of(payload_bytes);
        let permit = self.inner.room.acquire(u64::from(blocks)).await;
        self.fill(blocks, payload_bytes, permit)
    }

    /// Room for a buffer whose permit was dropped. Waits like `take`.
    pub async fn readmit(&self, buffer: &mut ChunkBuffer) {
        buffer.origin = Origin::Taken(Some(self.inner.room.acquire(u64::from(buffer.blocks())).await));
    }

    /// As `take`, but `None` instead of waiting.
    #[must_use]
    pub fn try_take(&self, payload_bytes: usize) -> Option<ChunkBuffer> {
        let blocks = blocks_of(payload_bytes);
        let permit = self.inner.room.try_acquire(u64::from(blocks))?;
        Some(self.fill(blocks, payload_bytes, permit))
    }

    /// Bytes of all buffers in use, including those from reads.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        let taken_blocks = self.inner.budget_bytes / BLOCK_BYTES as u64 - self.inner.room.free();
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
        ChunkBuffer { dma: Rc::new(dma), origin: Origin::Taken(Some(permit)), pool: self.inner.clone() }
    }

    /// Wraps the buffer of a finished read. It is read-only, and counted until it is dropped.
    pub(crate) fn adopt_read(&self, dma: DmaBuffer) -> ChunkBuffer {
        let bytes = dma.len() as u64;
        self.inner.read_bytes.set(self.inner.read_bytes.get() + bytes);
        ChunkBuffer { dma: Rc::new(dma), origin: Origin::Read(bytes), pool: self.inner.clone() }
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
    // Shared only while the kernel or a socket uses it.
    dma: Rc<DmaBuffer>,
    origin: Origin,
    pool: Rc<Pool>,
}

enum Origin {
    /// Writable; counted by its permit, until that is taken.
    Taken(Option<Permit>),
    /// From a read of this many bytes; glommio makes it read-only.
    Read(u64),
}

impl ChunkBuffer {
    /// All bytes: header, payload and padding; whole blocks.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        self.dma().as_bytes()
    }

    /// All bytes, to fill. Panics for a buffer that came from a read, and while `dma` is shared.
    #[must_use]
    pub fn bytes_mut(&mut self) -> &mut [u8] {
        assert!(matches!(self.origin, Origin::Taken(_)), "buffers of reads are read-only");
        Rc::get_mut(&mut self.dma).expect("filled before it is shared").as_bytes_mut()
    }

    /// Its room in the pool. Once that is dropped, another bound must cover the buffer.
    pub fn take_permit(&mut self) -> Option<Permit> {
        match &mut self.origin {
            Origin::Taken(permit) => permit.take(),
            Origin::Read(_) => None,
        }
    }

    /// Whether it was read from a disk, and so takes no slot.
    pub(crate) fn is_read_only(&self) -> bool {
        matches!(self.origin, Origin::Read(_))
    }

    /// Writes a slot into the header sector, while others may read the payload.
    #[allow(unsafe_code)]
    pub(crate) fn set_slot(&self, slot: &[u8; SLOT_BYTES]) {
        assert!(matches!(self.origin, Origin::Taken(_)), "buffers of reads are read-only");
        let header = self.dma().as_ptr().cast_mut();
        // SAFETY: every buffer begins with a header sector, which is larger than a slot. The buffer belongs to one thread, and
        // nobody keeps a reference to its header while other tasks run: sockets read the payload, and the disk reads the header
        // only after this, once.
        unsafe { ptr::copy_nonoverlapping(slot.as_ptr(), header, SLOT_BYTES) }
    }

    /// The header sector.
    #[must_use]
    pub fn header(&self) -> &[u8] {
        &self.bytes()[..CHUNK_HEADER_BYTES]
    }

    /// The payload of that length.
    #[must_use]
    pub fn payload(&self, payload_bytes: usize) -> &[u8] {
        &self.bytes()[CHUNK_HEADER_BYTES..CHUNK_HEADER_BYTES + payload_bytes]
    }

    /// The size in blocks.
    #[must_use]
    pub fn blocks(&self) -> u32 {
        u32::try_from(self.bytes().len() / BLOCK_BYTES).expect("at most 257 blocks")
    }

    /// The memory itself, for writing it to sockets and files without a copy.
    #[must_use]
    pub fn dma(&self) -> &Rc<DmaBuffer> {
        &self.dma
    }
}

impl AsRef<[u8]> for ChunkBuffer {
    fn as_ref(&self) -> &[u8] {
        self.bytes()
    }
}

impl AsMut<[u8]> for ChunkBuffer {
    fn as_mut(&mut self) -> &mut [u8] {
        self.bytes_mut()
    }
}

impl fmt::Debug for ChunkBuffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChunkBuffer")
            .field("address", &self.dma().as_ptr())
            .field("bytes", &self.bytes().len())
            .finish()
    }
}

impl Drop for ChunkBuffer {
    fn drop(&mut self) {
        if let Origin::Read(bytes) = self.origin {
            self.pool.read_bytes.set(self.pool.read_bytes.get() - bytes);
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
                assert_eq!(buffer.bytes().as_ptr() as usize % BLOCK_BYTES, 0);
                assert!(buffer.header().iter().all(|byte| *byte == 0));
                assert!(buffer.bytes()[CHUNK_HEADER_BYTES + payload..].iter().all(|byte| *byte == 0));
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
                assert!(buffer.bytes()[CHUNK_HEADER_BYTES + payload..].iter().all(|byte| *byte == 0));
                buffer.bytes_mut().fill(0xff);
                addresses.insert(buffer.bytes().as_ptr());
            }
            assert!(addresses.len() < 100, "no memory was used twice");
        })
        .unwrap();
    }

    #[test]
    fn take_waits_for_room_and_buffers_still_in_use_are_not_reused() {
        executor::run("buffers", async {
            let pool = BufferPool::new(0);
            assert_eq!(pool.budget_bytes(), DMA_BUFFER_BYTES as u64, "one buffer always fits");
            let first = pool.take(CHUNK_BYTES_MAX).await;
            let elsewhere = first.dma().clone();
            assert!(pool.try_take(1).is_none());
            let waiting = pool.clone();
            let taker = glommio::spawn_local(async move { waiting.take(CHUNK_BYTES_MAX).await });
            drop(first);
            let second = taker.await;
            assert_ne!(second.bytes().as_ptr(), elsewhere.as_ptr());
        })
        .unwrap();
    }
}
