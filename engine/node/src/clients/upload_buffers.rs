//! Allocates the buffers for one client's chunks. A slow client blocks nobody, and after a broken connection it resumes
//! in the middle of a chunk.
//!
//! ```text
//! share and pool --slow--> Arriving --complete--> share and pool
//!                            |   ^
//!           connection ends  v   |  on a new one: `Begin` resumes, `BodyPrefix` to the client, the rest of the body
//!                             Interrupted --too old, or evicted--> dropped
//! ```
//! The pool is for bytes that leave within milliseconds. A chunk that takes longer counts in `slow_chunks` instead. If
//! that is full, it stays in the pool and in its client's share.

// A chunk counts as slow once the reader has waited for it for `READER_KEEPALIVE_INTERVAL`, which is 250 ms.

use std::cell::Cell;

use disk::{ChunkBuffer, Permit};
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
pub(crate) struct ClientBuffer {
    pub(crate) chunk: ChunkBuffer,
    pub(crate) share: Option<Permit>,
}

impl AsMut<[u8]> for ClientBuffer {
    fn as_mut(&mut self) -> &mut [u8] {
        self.chunk.bytes_mut()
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
    pub(crate) async fn on_complete(&self, buffer: &mut ClientBuffer) {
        if self.is_slow.get() {
            buffer.share = self.take_share(buffer.chunk.blocks()).await;
            self.core.buffer_pools.for_clients().readmit(&mut buffer.chunk).await;
            self.end_slow();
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

    async fn take_share(&self, blocks: u32) -> Option<Permit> {
        Some(self.share.as_ref()?.memory.acquire(u64::from(blocks)).await)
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
        let share = self.take_share(disk::blocks_for(payload_bytes)).await;
        ClientBuffer { chunk: self.core.buffer_pools.for_clients().take(payload_bytes).await, share }
    }

    fn on_slow(&self, header: &FrameHeader, meta: &[u8], buffer: &mut ClientBuffer) {
        let (image, is_bundle) = match decode_client_request(header, meta) {
            Ok(ClientRequest::Chunk(head)) => (head.image, false),
            Ok(ClientRequest::Bundle(bundle)) => (bundle.images[0].image, true),
            _ => return,
        };
        if !self.is_slow.get() && self.core.slow_chunks.reserve(self.caller) {
            self.begin_slow(image);
            self.is_bundle.set(is_bundle);
            drop((buffer.share.take(), buffer.chunk.take_permit()));
        }
    }

    fn on_interrupted(&self, prefix: BodyPrefix, ClientBuffer { chunk, .. }: ClientBuffer) {
        if self.is_bundle.get() {
            return self.end_slow(); // Its images come again one by one.
        }
        self.is_slow.set(false);
        self.core.slow_chunks.on_interrupted(self.conn, prefix, chunk, self.core.clock.mono());
    }

    fn take_partial(&self, omitted: BodyPrefix) -> Option<ClientBuffer> {
        let (image, chunk) = self.core.slow_chunks.take_partial(self.offered.take()?, omitted)?;
        self.begin_slow(image);
        Some(ClientBuffer { chunk, share: None })
    }
}

impl Drop for UploadBuffers<'_> {
    fn drop(&mut self) {
        self.end_slow();
    }
}
