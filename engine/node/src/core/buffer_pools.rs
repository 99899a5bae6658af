//! A core's buffer pools for bytes in transit, one for each origin.
//!
//! Each origin has its own bound, so that bytes of one kind never wait for memory that another kind takes: chunks from
//! clients wait for holders, and those for holders wait only for the disk. A buffer leaves its pool when its transit
//! ends (`buffers`).

use disk::{BufferPool, ChunkBuffer, LentBuffer};
use transport::{BufferSource, ReceivedBody};

use logic::io::events::Body;
use proto::frame::FrameHeader;
use proto::limits::CHUNK_HEADER_BYTES;
use proto::peer::Lane;

use crate::core::buffers::FilledBuffer;
use crate::limits::{CLIENT_BUFFER_BYTES, LANE_BUFFER_BYTES};

/// The pools of one core.
pub(crate) struct BufferPools {
    client: BufferPool,
    store: LanePool,
    fetch: LanePool,
    read: BufferPool,
}

/// The pool of one lane. While it is exhausted, nothing is read from the lane's connections.
#[derive(Clone)]
pub(crate) struct LanePool(BufferPool);

impl LanePool {
    /// Waits until the pool admits a buffer of another core.
    pub(crate) async fn borrow(&self, lent: LentBuffer) -> ChunkBuffer {
        self.0.borrow(lent).await
    }

    /// Gives one image of a borrowed bundle a buffer of its own. Each image is lent by itself, so each would count as the
    /// whole bundle, here and in the cache.
    pub(crate) async fn copy_of(&self, bundle: &ChunkBuffer, image: Body) -> ChunkBuffer {
        let bytes = &bundle.payload(image.buffer_length as usize)[image.offset as usize..][..image.length as usize];
        let mut copy = self.0.take(bytes.len()).await;
        copy.bytes_mut()[CHUNK_HEADER_BYTES..][..bytes.len()].copy_from_slice(bytes);
        copy
    }
}

impl BufferSource for LanePool {
    type Buffer = ChunkBuffer;

    async fn take(&self, payload_bytes: usize) -> ChunkBuffer {
        self.0.take(payload_bytes).await
    }

    /// Releases the permit, since a slow or dead connection must not block the others. Its credit still bounds its
    /// memory.
    fn on_slow(&self, _: &FrameHeader, _: &[u8], buffer: &mut ChunkBuffer, _: usize) {
        drop(buffer.take_permit());
    }
}

impl BufferPools {
    pub(crate) fn new() -> BufferPools {
        let lane = || LanePool(BufferPool::new(LANE_BUFFER_BYTES));
        BufferPools {
            client: BufferPool::new(CLIENT_BUFFER_BYTES),
            store: lane(),
            fetch: lane(),
            read: BufferPool::new(LANE_BUFFER_BYTES),
        }
    }

    /// For bytes that clients send.
    pub(crate) fn for_clients(&self) -> &BufferPool {
        &self.client
    }

    /// For bytes that arrive from another core. `Control` has no bodies; if a peer sends one anyway, it is treated as
    /// one for a holder.
    pub(crate) fn for_lane(&self, lane: Lane) -> &LanePool {
        match lane {
            Lane::Control | Lane::Store => &self.store,
            Lane::Fetch => &self.fetch,
        }
    }

    /// For bytes that are read from the disk. Logic requests the reads and limits them.
    pub(crate) fn for_reads(&self) -> &BufferPool {
        &self.read
    }
}

/// Converts a received body for the table of buffers.
pub(crate) fn filled(body: ReceivedBody<ChunkBuffer>) -> (FilledBuffer, Option<transport::CreditGuard>) {
    let ReceivedBody { buffer, length, crc32, crc64, credit } = body;
    (FilledBuffer { chunk: buffer, length, crc32, crc64 }, credit)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use logic::io::events::BufId;

    use super::*;

    #[test]
    fn copy_of_a_bundled_image_has_only_its_bytes_and_takes_only_its_blocks() {
        let test = async {
            let pool = LanePool(BufferPool::new(LANE_BUFFER_BYTES));
            let mut bundle = pool.take(100_000).await;
            bundle.bytes_mut().fill(1);
            bundle.bytes_mut()[CHUNK_HEADER_BYTES + 50_000..][..3].copy_from_slice(b"two");
            let image = Body {
                buf: BufId(1),
                buffer_length: 100_000,
                offset: 50_000,
                length: 3,
                crc32: 0,
                crc64: 0,
                looks_sealed: false,
            };
            let copy = pool.copy_of(&bundle, image).await;
            drop(bundle);
            assert_eq!((copy.payload(5), pool.0.used_bytes()), (b"two\0\0".as_slice(), 4096));
        };
        executor::run("pools", test).unwrap();
    }
}
