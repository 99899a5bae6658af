//! Reads frames from a connection. Bodies go straight into their buffers.
//!
//! ```text
//! socket --recv--> read-ahead (64 KiB) --> header, meta          small frames: many with one call
//! socket --recv--> DMA buffer [512..]                            bodies: only what was read ahead is copied
//! ```
//! A body of 1 MiB takes one buffer and four or more calls of at most 256 KiB. Both checksums are computed while each
//! piece is in the cache. The buffer has the layout of a chunk: header sector, payload, zeros up to a whole block.
//!
//! A malformed frame ends the connection: after any `ReadError` the reader must not be used again.

use std::future::Future;
use std::pin::pin;
use std::time::Duration;

use futures_lite::future::poll_once;
use glommio::allocate_dma_buffer_global;
use glommio::io::DmaBuffer;
use proto::checksum::ChunkChecksums;
use proto::frame::{BodyMismatch, BodyPrefix, FRAME_HEADER_BYTES, FrameHeader, FrameKind, FrameLimits};
use proto::limits::{BLOCK_BYTES, CHUNK_HEADER_BYTES};

use crate::credit::{CreditGuard, CreditMeter};
use crate::intake::IntakeShare;
use crate::limits::{BODY_COPIED_BYTES_MAX, PIECE_BYTES, READ_AHEAD_BYTES, READ_AHEAD_CHUNK_BYTES};
pub use crate::read_error::ReadError;
use crate::stream::SharedStream;
use crate::timed_reader::{ReaderGauge, TimedReader};

/// Provides the buffers into which bodies are received.
pub trait BufferSource {
    /// The type of buffer.
    type Buffer: AsMut<[u8]>;

    /// A buffer with room for the header sector and `payload_bytes`, laid out as a chunk: the header sector and the
    /// bytes after the payload are zero. This may wait for memory; the connection is not read meanwhile.
    fn take(&self, payload_bytes: usize) -> impl Future<Output = Self::Buffer>;

    /// The body of this frame is slow to arrive. Its buffer must not keep other connections from getting one. It may be
    /// replaced by another that has the `_arrived_bytes` of the payload.
    fn on_slow(&self, _header: &FrameHeader, _meta: &[u8], _buffer: &mut Self::Buffer, _arrived_bytes: usize) {}

    /// The connection ended in the middle of a body. `buffer` has its beginning.
    fn on_interrupted(&self, _prefix: BodyPrefix, _buffer: Self::Buffer) {}

    /// Takes back the buffer of `on_interrupted` to resume its body, if the other end was told of that prefix.
    fn take_partial(&self, _prefix: BodyPrefix) -> Option<Self::Buffer> {
        None
    }
}

/// Allocates each buffer anew: for connections that seldom have bodies, for measurements and for tests.
#[derive(Clone, Copy, Debug, Default)]
pub struct FreshBuffers;

impl BufferSource for FreshBuffers {
    type Buffer = DmaBuffer;

    async fn take(&self, payload_bytes: usize) -> DmaBuffer {
        let end = CHUNK_HEADER_BYTES + payload_bytes;
        let mut buffer = allocate_dma_buffer_global(end.next_multiple_of(BLOCK_BYTES));
        let bytes = buffer.as_bytes_mut();
        bytes[..CHUNK_HEADER_BYTES].fill(0);
        bytes[end..].fill(0);
        buffer
    }
}

/// A received body. It matches the frame's checksum, and counts against the connection's credit if there is one.
pub struct ReceivedBody<B> {
    /// The buffer from the source, with the payload from `CHUNK_HEADER_BYTES` on.
    pub buffer: B,
    /// Payload bytes.
    pub length: u32,
    /// CRC-32 of the payload.
    pub crc32: u32,
    /// CRC-64 of the payload. A bundle has none, since each of its images gets its own.
    pub crc64: u64,
    /// Keep it for as long as the bytes are kept: dropping it gives the credit back.
    pub credit: Option<CreditGuard>,
}

/// One frame. Its meta is valid until the next frame is read.
pub struct ReceivedFrame<'a, B> {
    /// The checked header; `header.kind()` tells which message it is.
    pub header: FrameHeader,
    /// The meta. Its checksum is checked when it is decoded.
    pub meta: &'a [u8],
    /// The body, for kinds that have one.
    pub body: Option<ReceivedBody<B>>,
}

/// What a reader has done so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadStats {
    /// Complete frames.
    pub frames: u64,
    /// Body bytes in total.
    pub body_bytes: u64,
    /// Body bytes that were copied, because they had been read ahead with earlier frames.
    pub body_bytes_copied: u64,
}

/// Reads the frames of one connection.
pub struct FrameReader {
    input: TimedReader,
    limits: FrameLimits,
    meter: Option<CreditMeter>,
    ahead: Box<[u8]>,
    head: usize, // head <= tail <= ahead.len(); the bytes between were received and are not used yet
    tail: usize,
    meta: Vec<u8>,      // for metas that do not fit into `ahead`
    large_bodies: bool, // the last body was large, so the next one probably is, too
    stats: ReadStats,
}

impl FrameReader {
    pub(crate) fn new(stream: SharedStream, limits: FrameLimits) -> FrameReader {
        FrameReader {
            input: TimedReader::new(stream),
            limits,
            meter: None,
            ahead: vec![0; READ_AHEAD_BYTES].into_boxed_slice(),
            head: 0,
            tail: 0,
            meta: Vec::new(),
            large_bodies: false,
            stats: ReadStats::default(),
        }
    }

    /// Counts bodies against `meter`; a body without credit is an error.
    pub fn with_credit(mut self, meter: CreditMeter) -> FrameReader {
        self.meter = Some(meter);
        self
    }

    /// From its first body on, reads only as fast as `share` permits.
    pub fn with_intake(mut self, share: IntakeShare) -> FrameReader {
        self.input.intake = Some(share);
        self
    }

    /// A frame that has begun must get another byte within `timeout` instead of `FRAME_TIMEOUT`.
    pub fn with_frame_timeout(mut self, timeout: Duration) -> FrameReader {
        self.input.timeout = timeout;
        self
    }

    /// While frames are slow to arrive, or one follows the other without a pause, calls `on_keepalive` every
    /// `READER_KEEPALIVE_INTERVAL` with the bytes that arrived, if any did. While it waits for its `with_intake`, calls
    /// it with 0 every `INTAKE_KEEPALIVE_INTERVAL`.
    pub fn with_keepalive(mut self, on_keepalive: impl Fn(u64) + 'static) -> FrameReader {
        self.input.on_keepalive = Some(Box::new(on_keepalive));
        self
    }

    /// Shows whether this reader waits for the network.
    pub fn gauge(&self) -> ReaderGauge {
        self.input.gauge.clone()
    }

    /// What was read so far.
    pub fn stats(&self) -> ReadStats {
        self.stats
    }

    /// Reads the next frame. Waits for its first byte without a time limit.
    ///
    /// If the returned future is dropped before it is done, bytes may be lost: then drop the connection, too.
    pub async fn next<S: BufferSource>(&mut self, buffers: &S) -> Result<ReceivedFrame<'_, S::Buffer>, ReadError> {
        self.input.is_inside_frame = self.tail > self.head;
        self.fill(FRAME_HEADER_BYTES).await?;
        let bytes = self.ahead[self.head..].first_chunk().expect("fill read a whole header");
        let header = FrameHeader::parse(bytes, self.limits)?;
        self.head += FRAME_HEADER_BYTES;
        // A body without credit is refused before it costs a buffer.
        let credit = match (&self.meter, header.body_bytes()) {
            (Some(meter), bytes @ 1..) => Some(meter.on_body(bytes as u64)?),
            _ => None,
        };
        let meta_at = self.take_meta(header.meta_bytes()).await?;
        let body = match header.body_bytes() {
            0 => None,
            length => {
                self.large_bodies = length > BODY_COPIED_BYTES_MAX;
                if let Some(intake) = &mut self.input.intake {
                    intake.on_body();
                }
                Some(self.take_body(&header, meta_at, buffers, credit).await?)
            }
        };
        self.stats.frames += 1;
        Ok(ReceivedFrame { header, meta: self.meta_of(&header, meta_at), body })
    }

    /// The meta that `take_meta` took.
    fn meta_of(&self, header: &FrameHeader, at: Option<usize>) -> &[u8] {
        at.map_or(&self.meta, |at| &self.ahead[at..at + header.meta_bytes()])
    }

    /// Reads until `ahead` has at least `bytes` unused bytes, in one piece.
    async fn fill(&mut self, bytes: usize) -> Result<(), ReadError> {
        assert!(bytes <= self.ahead.len(), "{bytes} bytes do not fit");
        if self.head == self.tail {
            self.head = 0;
            self.tail = 0;
        }
        if self.head + bytes > self.ahead.len() {
            self.ahead.copy_within(self.head..self.tail, 0);
            self.tail -= self.head;
            self.head = 0;
        }
        while self.tail - self.head < bytes {
            let most = if self.large_bodies { READ_AHEAD_CHUNK_BYTES.max(bytes) } else { self.ahead.len() };
            let end = self.ahead.len().min(self.head + most);
            self.tail += self.input.read(&mut self.ahead[self.tail..end]).await?;
        }
        Ok(())
    }

    /// Takes the meta. Returns where it begins in `ahead`, or `None` if it is in `self.meta`.
    async fn take_meta(&mut self, bytes: usize) -> Result<Option<usize>, ReadError> {
        if bytes <= self.ahead.len() {
            if self.tail - self.head < bytes {
                self.fill(bytes).await?;
            }
            let at = self.head;
            self.head += bytes;
            return Ok(Some(at));
        }
        self.meta.clear();
        self.meta.extend_from_slice(&self.ahead[self.head..self.tail]);
        self.head = 0;
        self.tail = 0;
        let mut filled = self.meta.len();
        while filled < bytes {
            // The memory grows with what has arrived, so that a header alone cannot claim it.
            let end = bytes.min(filled + PIECE_BYTES);
            if self.meta.len() < end {
                self.meta.resize(end, 0);
            }
            filled += self.input.read(&mut self.meta[filled..end]).await?;
        }
        Ok(None)
    }

    /// The buffer for a body: a new one, or the one that holds its prefix from an interrupted transfer.
    async fn buffer_for<S: BufferSource>(&mut self, header: &FrameHeader, source: &S) -> Result<S::Buffer, ReadError> {
        if let Some(prefix) = header.omitted() {
            return source.take_partial(prefix).ok_or_else(|| header.omission_error().into());
        }
        let mut taking = pin!(source.take(header.body_bytes()));
        if let Some(buffer) = poll_once(&mut taking).await {
            return Ok(buffer);
        }
        self.input.restart();
        Ok(taking.await)
    }

    async fn take_body<S: BufferSource>(
        &mut self,
        header: &FrameHeader,
        meta_at: Option<usize>,
        source: &S,
        credit: Option<CreditGuard>,
    ) -> Result<ReceivedBody<S::Buffer>, ReadError> {
        let length = header.body_bytes();
        let omitted = header.omitted().map_or(0, |prefix| prefix.bytes as usize);
        let buffer = Some(self.buffer_for(header, source).await?);
        let copied = (length - omitted).min(self.tail - self.head);
        let mut body = IncompleteBody { source, header, buffer, filled: omitted + copied };
        let payload = &mut body.buffer().as_mut()[CHUNK_HEADER_BYTES..][..length];
        payload[omitted..omitted + copied].copy_from_slice(&self.ahead[self.head..self.head + copied]);
        self.head += copied;
        let is_bundle = matches!(header.kind(), FrameKind::RequestBundle | FrameKind::PeerStoreBundle);
        let mut sums = if is_bundle { ChunkChecksums::without_crc64() } else { ChunkChecksums::new() };
        sums.update(&payload[..omitted + copied]);
        let mut is_slow = false;
        while body.filled < length {
            let filled = body.filled;
            let piece = &mut body.buffer().as_mut()[CHUNK_HEADER_BYTES..][filled..length.min(filled + PIECE_BYTES)];
            let read = self.input.read_body(piece).await?;
            sums.update(&piece[..read]);
            body.filled += read;
            if read == 0 && !std::mem::replace(&mut is_slow, true) {
                source.on_slow(header, self.meta_of(header, meta_at), body.buffer(), filled);
            }
        }
        let buffer = body.buffer.take().expect("it is only taken here");
        self.stats.body_bytes += length as u64;
        self.stats.body_bytes_copied += copied as u64;
        let (found, crc64) = sums.finish();
        let expected = header.body_crc32();
        if expected != found {
            return Err(BodyMismatch { expected, found }.into());
        }
        let length = u32::try_from(length).expect("the header's limits keep a body far below 4 GiB");
        Ok(ReceivedBody { buffer, length, crc32: found, crc64, credit })
    }
}

/// A body that is arriving. If it is dropped before it is complete, its source gets what arrived.
struct IncompleteBody<'a, S: BufferSource> {
    source: &'a S,
    header: &'a FrameHeader,
    buffer: Option<S::Buffer>, // until the body is complete
    filled: usize,
}

impl<S: BufferSource> IncompleteBody<'_, S> {
    fn buffer(&mut self) -> &mut S::Buffer {
        self.buffer.as_mut().expect("it is only taken at the end")
    }
}

impl<S: BufferSource> Drop for IncompleteBody<'_, S> {
    fn drop(&mut self) {
        if let (Some(buffer), Some(prefix)) = (self.buffer.take(), self.header.body_prefix(self.filled)) {
            self.source.on_interrupted(prefix, buffer);
        }
    }
}
