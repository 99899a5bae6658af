//! The memory of one core for bytes in transit, by origin.
//!
//! Each origin has its own bound, so that bytes of one kind never wait for room that another kind takes: chunks from
//! clients wait for holders, and those for holders wait only for the disk. A buffer leaves its pool when its transit ends (`buffers`).

use disk::{BufferPool, ChunkBuffer, Lent};
use link::{BufferSource, ReceivedBody};

use proto::frame::FrameHeader;
use proto::peer::Lane;

use crate::core::buffers::Filled;
use crate::limits::{CLIENT_BUFFER_BYTES, LANE_BUFFER_BYTES};

/// The pools of one core.
pub(crate) struct Pools {
    client: BufferPool,
    store: Source,
    fetch: Source,
    read: BufferPool,
}

/// A pool as connections see it: while it is used up, nothing is read from them.
#[derive(Clone)]
pub(crate) struct Source(BufferPool);

impl Source {
    /// Waits for room for a buffer of another core.
    pub(crate) async fn borrow(&self, lent: Lent) -> ChunkBuffer {
        self.0.borrow(lent).await
    }
}

impl BufferSource for Source {
    type Buffer = ChunkBuffer;

    async fn take(&self, payload_bytes: usize) -> ChunkBuffer {
        self.0.take(payload_bytes).await
    }

    /// A slow or dead connection must not stop the others. Its credit still bounds what it has.
    fn on_slow(&self, _: &FrameHeader, _: &[u8], buffer: &mut ChunkBuffer) {
        drop(buffer.take_permit());
    }
}

impl Pools {
    pub(crate) fn new() -> Pools {
        let lane = || Source(BufferPool::new(LANE_BUFFER_BYTES));
        Pools {
            client: BufferPool::new(CLIENT_BUFFER_BYTES),
            store: lane(),
            fetch: lane(),
            read: BufferPool::new(LANE_BUFFER_BYTES),
        }
    }

    /// For bytes that clients send.
    pub(crate) fn of_clients(&self) -> &BufferPool {
        &self.client
    }

    /// For bytes that arrive from another core. `Control` has no bodies; if a peer sends one anyway, it is treated as one for
    /// a holder.
    pub(crate) fn of_lane(&self, lane: Lane) -> &Source {
        match lane {
            Lane::Control | Lane::Store => &self.store,
            Lane::Fetch => &self.fetch,
        }
    }

    /// For bytes that are read from the disk. Logic requests the reads and limits them.
    pub(crate) fn of_reads(&self) -> &BufferPool {
        &self.read
    }
}

/// Converts a received body for the table of buffers.
pub(crate) fn filled(body: ReceivedBody<ChunkBuffer>) -> (Filled, Option<link::CreditGuard>) {
    let ReceivedBody { buffer, length, crc32, crc64, credit } = body;
    (Filled { chunk: buffer, length, crc32, crc64 }, credit)
}
