//! Allocates the buffers for one client's chunks. A slow client blocks nobody, and after a broken connection it resumes
//! in the middle of a chunk.
//!
//! ```text
//! share and pool --slow--> Arriving --complete--> share and pool
//!                            |   ^
//!           connection ends  v   |  on a new one: `Begin` resumes, `BodyPrefix` to the client, the rest of the body
//!                             Interrupted --too old, or evicted--> dropped
//! ```
//! The pool is for bytes that leave within milliseconds. A chunk that takes longer counts in `slow_chunks` instead, and
//! has memory only for what has arrived. If that table is full, it stays in the pool and in its client's share.

// A chunk counts as slow once the reader has waited for it for `READER_KEEPALIVE_INTERVAL`, which is 250 ms.

use std::cell::Cell;

use disk::{ChunkBuffer, Permit, SparseChunk};
use transport::{BufferSource, SendQueue, with_timeout};

use logic::io::events::{Caller, ConnId};
use proto::client::ClientRequest;
use proto::codec::decode_client_request;
use proto::frame::{BodyPrefix, FrameHeader};
use proto::ids::ImageId;

use crate::core::Core;
use crate::core::shares::ClientShare;
use crate::limits::TAKE_OVER_TIMEOUT;

/// A chunk buffer that counts against its client's memory share until its bytes are on disk.
pub(crate) struct PooledChunk {
    pub(crate) chunk: ChunkBuffer,
    pub(crate) share: Option<Permit>,
}

/// Where the body of a client's frame arrives.
pub(crate) enum ClientBuffer {
    Pooled(PooledChunk),
    Slow(SparseChunk),
}

impl AsMut<[u8]> for ClientBuffer {
    fn as_mut(&mut self) -> &mut [u8] {
        match self {
            ClientBuffer::Pooled(pooled) => pooled.chunk.bytes_mut(),
            ClientBuffer::Slow(chunk) => chunk.bytes_mut(),
        }
    }
}

/// The buffers of one connection. While its client's share is used up, only that client's connections wait.
pub(crate) struct UploadBuffers<'a> {
    core: &'a Core,
    conn: ConnId,
    caller: Caller,
    share: Option<ClientShare>,
    send_queue: &'a SendQueue,
    is_slow: Cell<bool>,           // its chunk is `Arriving`
    is_bundle: Cell<bool>,         // that chunk is a bundle
    offered: Cell<Option<ConnId>>, // the old connection whose partial chunk was offered
}

impl<'a> UploadBuffers<'a> {
    pub(crate) fn new(
        core: &'a Core,
        conn: ConnId,
        caller: Caller,
        share: Option<ClientShare>,
        send_queue: &'a SendQueue,
    ) -> UploadBuffers<'a> {
        UploadBuffers {
            core,
            conn,
            caller,
            share,
            send_queue,
            is_slow: Cell::new(false),
            is_bundle: Cell::new(false),
            offered: Cell::new(None),
        }
    }

    /// A body is complete. If it was slow, waits until the share and the pool admit it again.
    pub(crate) async fn on_complete(&self, buffer: ClientBuffer, payload_bytes: usize) -> PooledChunk {
        match buffer {
            ClientBuffer::Pooled(pooled) => pooled,
            ClientBuffer::Slow(mut slow) => {
                let mut pooled = self.take_pooled(payload_bytes).await;
                pooled.chunk.bytes_mut().copy_from_slice(slow.bytes_mut());
                self.end_slow();
                pooled
            }
        }
    }

    /// For a resumed upload: tells the client how much of an interrupted chunk has already arrived, if anything.
    pub(crate) async fn offer_prefix(&self, image: ImageId) {
        if let Some(prefix) = self.take_over(image).await {
            self.core.replies.offer_prefix(self.send_queue, prefix);
        }
    }

    /// Takes a partial chunk of `image` from an earlier connection. That one may still seem open, since a network can
    /// fail silently, so it is aborted.
    async fn take_over(&self, image: ImageId) -> Option<BodyPrefix> {
        let slow_chunks = &self.core.slow_chunks;
        if self.offered.get().and_then(|conn| slow_chunks.image_of(conn)).is_some_and(|offered| offered != image) {
            return None; // One at a time, and images are continued in their order.
        }
        let conn = slow_chunks.interrupt_newest(self.caller, image)?;
        let prefix = with_timeout(TAKE_OVER_TIMEOUT, slow_chunks.claim_prefix(conn, self.core.clock)).await??;
        self.offered.set(Some(conn));
        Some(prefix)
    }

    async fn take_pooled(&self, payload_bytes: usize) -> PooledChunk {
        let share = match &self.share {
            Some(share) => Some(share.memory.acquire(u64::from(disk::blocks_for(payload_bytes))).await),
            None => None,
        };
        PooledChunk { chunk: self.core.buffer_pools.for_clients().take(payload_bytes).await, share }
    }

    fn begin_slow(&self, image: ImageId) {
        self.core.slow_chunks.begin(self.conn, self.caller, image, self.send_queue.clone());
        self.is_slow.set(true);
    }

    fn end_slow(&self) {
        self.is_bundle.set(false);
        if self.is_slow.take() {
            self.core.slow_chunks.end(self.conn);
        }
    }
}

impl BufferSource for UploadBuffers<'_> {
    type Buffer = ClientBuffer;

    async fn take(&self, payload_bytes: usize) -> ClientBuffer {
        ClientBuffer::Pooled(self.take_pooled(payload_bytes).await)
    }

    fn on_slow(&self, header: &FrameHeader, meta: &[u8], buffer: &mut ClientBuffer, arrived_bytes: usize) {
        let (image, is_bundle) = match decode_client_request(header, meta) {
            Ok(ClientRequest::Chunk(head)) => (head.image, false),
            Ok(ClientRequest::Bundle(bundle)) => (bundle.images[0].image, true),
            _ => return,
        };
        if let ClientBuffer::Pooled(pooled) = buffer
            && self.core.slow_chunks.reserve(self.caller)
            && let Ok(chunk) = SparseChunk::copy_of(&pooled.chunk, arrived_bytes)
        {
            self.begin_slow(image);
            self.is_bundle.set(is_bundle);
            *buffer = ClientBuffer::Slow(chunk);
        }
    }

    fn on_interrupted(&self, prefix: BodyPrefix, buffer: ClientBuffer) {
        let ClientBuffer::Slow(chunk) = buffer else { return };
        if self.is_bundle.get() {
            return self.end_slow(); // Its images come again one by one.
        }
        self.is_slow.set(false);
        self.core.slow_chunks.on_interrupted(self.conn, prefix, chunk, self.core.clock.mono());
    }

    fn take_partial(&self, omitted: BodyPrefix) -> Option<ClientBuffer> {
        let (image, chunk) = self.core.slow_chunks.take_partial(self.offered.take()?, omitted)?;
        self.begin_slow(image);
        Some(ClientBuffer::Slow(chunk))
    }
}

impl Drop for UploadBuffers<'_> {
    fn drop(&mut self) {
        self.end_slow();
    }
}
