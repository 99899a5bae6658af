//! The bounded queue of one connection's outgoing frames, and the loop that writes them.
//!
//! ```text
//! small frames --encoded--> the last segment (up to 256 KiB together) --one writev--> socket
//! a frame with a large body --header and meta in a segment of its own, the body stays where it is--> same writev
//! ```
//! A small body is copied, and its buffer is free at once. That of a large one is dropped as soon as the last byte is
//! in the socket, or when the queue is dropped. Frames leave in the order in which they were taken. If the other end
//! grants credit, frames with bodies wait for theirs, small ones that leave together for all of it, and later frames
//! wait with them.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::rc::Rc;
use std::task::Poll;

use proto::frame::{BodyPrefix, FRAME_HEADER_BYTES};

use crate::limits::{BODY_COPIED_BYTES_MAX, CALL_BYTES_MAX, PIECE_BYTES, SendQueueLimits};
use crate::stream::SharedStream;
use crate::tasks::{ActiveWriter, Notify};
use crate::yield_budget::YieldBudget;

/// The most pieces of memory that one call writes.
const SLICES_MAX: usize = 16;
/// Written segments whose memory is kept for the next ones.
const SPARE_BUFFERS_MAX: usize = 2;

/// Image bytes to send, left in the buffer where they are. Clones share them.
#[derive(Clone)]
pub struct OutBody {
    buffer: Rc<dyn AsRef<[u8]>>,
    start: usize,
    length: u32,
    omitted: u32, // at its beginning: the other end has them
}

impl OutBody {
    /// The `length` bytes of `buffer` from `start` on. `buffer` is dropped once they are sent; that gives back its
    /// memory and credit.
    pub fn new(buffer: Rc<dyn AsRef<[u8]>>, start: usize, length: u32) -> OutBody {
        let bytes = (*buffer).as_ref().len();
        assert!(bytes >= start + length as usize, "a payload of {length} from {start} in {bytes} bytes");
        OutBody { buffer, start, length, omitted: 0 }
    }

    /// Payload bytes.
    pub fn length(&self) -> u32 {
        self.length
    }

    /// The bytes that are sent.
    fn payload(&self) -> &[u8] {
        &(*self.buffer).as_ref()[self.start..][self.omitted as usize..self.length as usize]
    }
}

/// Why a frame was not taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SendQueueError {
    /// The queue is full: try again when it has drained.
    #[error("the queue is full")]
    Full,
    /// The connection is closed or closing.
    #[error("the connection is closed")]
    Closed,
}

/// Why writing ended early.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// The connection failed, or the other end has read nothing for `WRITE_TIMEOUT`.
    #[error("cannot write: {0}")]
    Io(#[from] io::Error),
}

/// Called with the bytes still queued.
type WritableHook = Rc<dyn Fn(u64)>;

/// The queue of one connection. Clones share it.
#[derive(Clone)]
pub struct SendQueue {
    inner: Rc<SendQueueInner>,
}

struct SendQueueInner {
    limits: SendQueueLimits,
    queue: RefCell<VecDeque<QueuedFrames>>,
    spare: RefCell<Vec<Vec<u8>>>,
    bytes: Cell<u64>,    // not yet written
    frames: Cell<usize>, // not yet written completely
    state: Cell<SendQueueState>,
    credit: Cell<u64>,       // body bytes permitted since the connection began
    bodies_begun: Cell<u64>, // body bytes written or being written since then; <= credit
    changed: Notify,         // wakes the writer that has nothing to write
    aborted: Notify,         // wakes the writer in the middle of a frame
    drained: Notify,         // wakes tasks that wait for space
    writable_hook: RefCell<Option<WritableHook>>,
    body_prefix: Cell<Option<BodyPrefix>>, // by the other end, of a body that is still to come
    refused: Cell<bool>,                   // a frame was refused since the queue was last writable
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum SendQueueState {
    /// Takes frames.
    Open,
    /// Takes no more frames, writes those it has.
    Closing,
    /// Has no frames and takes none.
    Closed,
}

/// Several complete small frames, or one frame with a large body.
struct QueuedFrames {
    bytes: Vec<u8>,
    body: Option<OutBody>,
    body_bytes: u64, // of all its frames: they need credit
    frames: usize,
    written: usize,
}

impl QueuedFrames {
    fn length(&self) -> usize {
        self.bytes.len() + self.body.as_ref().map_or(0, |body| (body.length - body.omitted) as usize)
    }
}

/// What the writer does next.
enum WriterAction {
    Write,
    End(WriteEnd),
}

/// How writing ended without an error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WriteEnd {
    /// The queue was closed, and everything is written.
    Finished,
    /// The queue was aborted, perhaps in the middle of a frame.
    Aborted,
}

impl SendQueue {
    /// An empty queue. Bodies need no credit until `limit_credit` is called.
    pub fn new(limits: SendQueueLimits) -> SendQueue {
        let inner = SendQueueInner {
            limits,
            queue: RefCell::default(),
            spare: RefCell::default(),
            bytes: Cell::new(0),
            frames: Cell::new(0),
            state: Cell::new(SendQueueState::Open),
            credit: Cell::new(u64::MAX),
            bodies_begun: Cell::new(0),
            changed: Notify::new(),
            aborted: Notify::new(),
            drained: Notify::new(),
            writable_hook: RefCell::new(None),
            body_prefix: Cell::new(None),
            refused: Cell::new(false),
        };
        SendQueue { inner: Rc::new(inner) }
    }

    /// Whether the queue is full. If so, that counts as a refusal, after which `on_writable` calls its hook.
    pub(crate) fn refuses(&self) -> bool {
        let inner = &*self.inner;
        let is_full = inner.bytes.get() >= inner.limits.bytes || inner.frames.get() >= inner.limits.frames;
        inner.refused.update(|refused| refused || is_full);
        is_full
    }

    /// Takes one frame: `encode` appends its header and meta, and must not use this send queue; `body` follows them.
    ///
    /// On return the frame is queued and will leave after all earlier ones. On an error nothing was taken.
    pub fn try_send(&self, body: Option<OutBody>, encode: impl FnOnce(&mut Vec<u8>)) -> Result<(), SendQueueError> {
        let inner = &*self.inner;
        if inner.state.get() != SendQueueState::Open {
            return Err(SendQueueError::Closed);
        }
        if self.refuses() {
            return Err(SendQueueError::Full);
        }
        let body_bytes = body.as_ref().map_or(0, |body| u64::from(body.length));
        // Dropped only after the queue is free again, since that may wake tasks.
        let (mut body, mut copied) = match body {
            Some(body) if body_bytes <= BODY_COPIED_BYTES_MAX as u64 => (None, Some(body)),
            body => (body, None),
        };
        let added = {
            let mut queue = inner.queue.borrow_mut();
            let joins = |last: &QueuedFrames| last.body.is_none() && last.bytes.len() < PIECE_BYTES;
            if body.is_some() || !queue.back().is_some_and(joins) {
                let mut bytes = inner.spare.borrow_mut().pop().unwrap_or_default();
                // After a full segment, the next one is likely to fill up, too. Growing would copy it several times.
                if body.is_none() && queue.back().is_some_and(|last| last.bytes.len() >= PIECE_BYTES) {
                    bytes.reserve(PIECE_BYTES + 2 * BODY_COPIED_BYTES_MAX);
                }
                queue.push_back(QueuedFrames { bytes, body: None, body_bytes: 0, frames: 0, written: 0 });
            }
            let entry = queue.back_mut().expect("one was pushed if there was none to join");
            let before = entry.length();
            encode(&mut entry.bytes);
            assert!(entry.bytes.len() >= before + FRAME_HEADER_BYTES, "not a frame");
            if let Some(body) = body.as_mut().or(copied.as_mut())
                && let Some(body_prefix) = inner.body_prefix.get()
                && body_prefix.omit_from(&mut entry.bytes[before..])
            {
                body.omitted = body_prefix.bytes;
                inner.body_prefix.set(None);
            }
            if let Some(body) = &copied {
                entry.bytes.extend_from_slice(body.payload());
            }
            entry.body = body;
            entry.body_bytes += body_bytes;
            entry.frames += 1;
            entry.length() - before
        };
        inner.bytes.set(inner.bytes.get() + added as u64);
        inner.frames.set(inner.frames.get() + 1);
        inner.changed.notify();
        Ok(())
    }

    /// Records that the other end already has this prefix of a body, so it is skipped when that body is queued.
    /// Replaces any earlier prefix.
    pub fn omit(&self, body_prefix: BodyPrefix) {
        self.inner.body_prefix.set(Some(body_prefix));
    }

    /// The prefix that is still to be skipped.
    pub fn body_prefix(&self) -> Option<BodyPrefix> {
        self.inner.body_prefix.get()
    }

    /// Bytes not yet written, bodies included.
    pub fn queued_bytes(&self) -> u64 {
        self.inner.bytes.get()
    }

    /// Frames not yet written completely.
    pub fn queued_frames(&self) -> usize {
        self.inner.frames.get()
    }

    /// Whether this queue takes no more frames.
    pub fn is_closed(&self) -> bool {
        self.inner.state.get() != SendQueueState::Open
    }

    /// The other end permits `total` body bytes, counted since the connection began. The first call replaces "no
    /// limit"; after that the total never falls.
    pub fn limit_credit(&self, total: u64) {
        let credit = &self.inner.credit;
        if credit.get() == u64::MAX || total > credit.get() {
            credit.set(total);
            self.inner.changed.notify();
        }
    }

    /// Body bytes that may still be sent, beyond the frames that are being written.
    pub fn credit_left(&self) -> u64 {
        self.inner.credit.get().saturating_sub(self.inner.bodies_begun.get())
    }

    /// Ends the connection once all queued frames are written. One without credit delays that; `abort` does not wait.
    pub fn close(&self) {
        if self.inner.state.get() == SendQueueState::Open {
            self.inner.state.set(SendQueueState::Closing);
        }
        self.inner.changed.notify();
        self.inner.drained.notify();
    }

    /// Drops all queued frames and ends the connection.
    pub fn abort(&self) {
        self.inner.state.set(SendQueueState::Closed);
        self.inner.clear();
        self.inner.changed.notify();
        self.inner.aborted.notify();
        self.inner.drained.notify();
    }

    /// Starts the counts of a new connection: no body bytes sent, `credit` permitted. Queued frames stay.
    pub(crate) fn restart(&self, credit: u64) {
        self.inner.bodies_begun.set(0);
        self.inner.credit.set(credit);
        self.inner.changed.notify();
    }

    /// Drops all queued frames and returns their number.
    pub(crate) fn drop_queued(&self) -> usize {
        let frames = self.inner.frames.get();
        self.inner.clear();
        self.inner.after_drain();
        frames
    }

    /// Waits until there is a frame to write or the queue is closed.
    pub(crate) async fn wait_for_frame(&self) {
        self.inner.changed.until_true(|| self.inner.frames.get() > 0 || self.is_closed()).await;
    }

    /// Waits until fewer than `bytes_max` bytes are queued, or the queue is closed.
    pub async fn drained_below(&self, bytes_max: u64) {
        self.inner.drained.until_true(|| self.inner.bytes.get() < bytes_max || self.is_closed()).await;
    }

    /// Calls `hook` with the bytes still queued once the queue is less than half full again after it refused a frame as
    /// `Full`. The hook may use this send queue.
    pub fn on_writable(&self, hook: impl Fn(u64) + 'static) {
        *self.inner.writable_hook.borrow_mut() = Some(Rc::new(hook));
    }

    /// Writes frames until the queue is closed and empty.
    pub(crate) async fn write_to(&self, stream: &SharedStream) -> Result<WriteEnd, WriteError> {
        let inner = &*self.inner;
        let mut batch = VecDeque::new();
        let mut yield_budget = YieldBudget::default();
        loop {
            match inner.changed.until(|| inner.next_step()).await {
                WriterAction::End(end) => return Ok(end),
                WriterAction::Write => inner.take_batch(&mut batch),
            }
            let writing = ActiveWriter::begin();
            while !batch.is_empty() {
                let (written, waited) = inner.write_some(stream, &batch).await?;
                if inner.state.get() == SendQueueState::Closed {
                    return Ok(WriteEnd::Aborted);
                }
                inner.on_written(&mut batch, written);
                if waited {
                    yield_budget.reset();
                } else {
                    yield_budget.add(written);
                    yield_budget.yield_if_due(writing.writers()).await;
                }
            }
        }
    }
}

impl SendQueueInner {
    fn next_step(&self) -> Option<WriterAction> {
        match (self.queue.borrow().front(), self.state.get()) {
            (_, SendQueueState::Closed) => Some(WriterAction::End(WriteEnd::Aborted)),
            (None, SendQueueState::Closing) => Some(WriterAction::End(WriteEnd::Finished)),
            (None, SendQueueState::Open) => None,
            (Some(first), SendQueueState::Open | SendQueueState::Closing) => {
                if self.has_credit(first) {
                    Some(WriterAction::Write)
                } else {
                    None
                }
            }
        }
    }

    fn has_credit(&self, entry: &QueuedFrames) -> bool {
        self.bodies_begun.get() + entry.body_bytes <= self.credit.get()
    }

    /// Moves frames that may be written now from the queue to `batch`: about as many as fit into one call.
    fn take_batch(&self, batch: &mut VecDeque<QueuedFrames>) {
        let mut queue = self.queue.borrow_mut();
        let mut bytes = 0;
        while bytes < PIECE_BYTES && batch.len() < SLICES_MAX / 2 {
            if !queue.front().is_some_and(|first| self.has_credit(first)) {
                break;
            }
            let entry = queue.pop_front().expect("there is a first");
            self.bodies_begun.set(self.bodies_begun.get() + entry.body_bytes);
            bytes += entry.length();
            batch.push_back(entry);
        }
    }

    /// Writes a piece of the batch. Returns its bytes (0 if aborted meanwhile), and whether it had to wait.
    async fn write_some(
        &self,
        stream: &SharedStream,
        batch: &VecDeque<QueuedFrames>,
    ) -> Result<(usize, bool), WriteError> {
        let mut waited = false;
        let written = poll_fn(|context| {
            if self.state.get() == SendQueueState::Closed {
                return Poll::Ready(Ok(0));
            }
            let mut slices = [IoSlice::new(&[]); SLICES_MAX];
            let count = gather(batch, &mut slices);
            match stream.poll_write(context, &slices[..count]) {
                Poll::Ready(Ok(0)) => Poll::Ready(Err(WriteError::Io(io::ErrorKind::WriteZero.into()))),
                Poll::Ready(written) => Poll::Ready(written.map_err(WriteError::Io)),
                Poll::Pending => {
                    waited = true;
                    self.aborted.register(context);
                    Poll::Pending
                }
            }
        })
        .await?;
        Ok((written, waited))
    }

    fn on_written(&self, batch: &mut VecDeque<QueuedFrames>, mut written: usize) {
        self.bytes.set(self.bytes.get().saturating_sub(written as u64));
        while let Some(first) = batch.front_mut() {
            let taken = written.min(first.length() - first.written);
            first.written += taken;
            written -= taken;
            if first.written < first.length() {
                break;
            }
            let entry = batch.pop_front().expect("there is a first");
            self.frames.set(self.frames.get().saturating_sub(entry.frames));
            self.recycle(entry.bytes);
            // The body's buffer is dropped here, while nothing is borrowed.
        }
        self.after_drain();
    }

    fn after_drain(&self) {
        self.drained.notify();
        let bytes = self.bytes.get();
        let is_writable = bytes < self.limits.bytes / 2 && self.frames.get() < self.limits.frames / 2;
        if self.refused.get() && is_writable {
            self.refused.set(false);
            let hook = self.writable_hook.borrow().clone();
            if let Some(hook) = hook {
                hook(bytes);
            }
        }
    }

    fn recycle(&self, mut bytes: Vec<u8>) {
        let mut spare = self.spare.borrow_mut();
        if spare.len() < SPARE_BUFFERS_MAX && bytes.capacity() <= 2 * PIECE_BYTES {
            bytes.clear();
            spare.push(bytes);
        }
    }

    fn clear(&self) {
        let queue = self.queue.take();
        self.bytes.set(0);
        self.frames.set(0);
        drop(queue);
    }
}

/// Fills `slices` with the next bytes of the batch, at most `CALL_BYTES_MAX`. Returns the number of slices.
fn gather<'a>(batch: &'a VecDeque<QueuedFrames>, slices: &mut [IoSlice<'a>; SLICES_MAX]) -> usize {
    let mut count = 0;
    let mut bytes_left = CALL_BYTES_MAX;
    for entry in batch {
        let head_written = entry.written.min(entry.bytes.len());
        let body = entry.body.as_ref().map_or(&[][..], OutBody::payload);
        for part in [&entry.bytes[head_written..], &body[entry.written - head_written..]] {
            let part = &part[..part.len().min(bytes_left)];
            if part.is_empty() {
                continue;
            }
            if count == SLICES_MAX {
                return count;
            }
            slices[count] = IoSlice::new(part);
            count += 1;
            bytes_left -= part.len();
        }
    }
    count
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::VecDeque;
    use std::io::IoSlice;
    use std::rc::Rc;

    use proto::limits::CHUNK_HEADER_BYTES;

    use super::{CALL_BYTES_MAX, OutBody, QueuedFrames, SLICES_MAX, gather};
    use crate::limits::PIECE_BYTES;

    fn entry(head: usize, body: usize, written: usize) -> QueuedFrames {
        let buffer = vec![7u8; CHUNK_HEADER_BYTES + body];
        let body = (body > 0).then(|| OutBody::new(Rc::new(buffer), CHUNK_HEADER_BYTES, body as u32));
        QueuedFrames { bytes: vec![1; head], body, body_bytes: 0, frames: 1, written }
    }

    fn lengths(batch: &VecDeque<QueuedFrames>) -> Vec<usize> {
        let mut slices = [IoSlice::new(&[]); SLICES_MAX];
        let count = gather(batch, &mut slices);
        slices[..count].iter().map(|slice| slice.len()).collect()
    }

    #[test]
    fn body_is_written_from_its_own_buffer() {
        let buffer: Rc<Vec<u8>> = Rc::new(vec![7; CHUNK_HEADER_BYTES + (1 << 20)]);
        let payload = &raw const buffer[CHUNK_HEADER_BYTES];
        let body = OutBody::new(Rc::clone(&buffer) as Rc<dyn AsRef<[u8]>>, CHUNK_HEADER_BYTES, 1 << 20);
        let mut batch = VecDeque::from([QueuedFrames {
            bytes: vec![1; 100],
            body: Some(body),
            body_bytes: 0,
            frames: 1,
            written: 0,
        }]);
        for written in [0, 40, 100, 100 + PIECE_BYTES, (1 << 20) + 99] {
            batch[0].written = written;
            let mut slices = [IoSlice::new(&[]); SLICES_MAX];
            let count = gather(&batch, &mut slices);
            let body_written = written.saturating_sub(100);
            assert_eq!(slices[count - 1].as_ptr(), payload.wrapping_add(body_written), "after {written}");
        }
    }

    #[test]
    fn call_has_at_most_a_piece_and_a_bounded_number_of_slices() {
        let batch = VecDeque::from([entry(100, 0, 0), entry(100, 1 << 20, 0)]);
        assert_eq!(lengths(&batch), [100, 100, CALL_BYTES_MAX - 200]);
        assert_eq!(lengths(&VecDeque::from([entry(100, PIECE_BYTES, 0)])), [100, PIECE_BYTES]);
        let batch = VecDeque::from([entry(100, 1 << 20, (1 << 20) + 90), entry(50, 0, 0)]);
        assert_eq!(lengths(&batch), [10, 50]);
        let many: VecDeque<QueuedFrames> = (0..20).map(|_| entry(100, 1, 0)).collect();
        assert_eq!(lengths(&many).len(), SLICES_MAX);
    }
}
