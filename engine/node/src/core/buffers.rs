//! The reference-counted table of a core's chunk buffers. Logic knows a buffer only by its `BufId`.
//!
//! ```text
//! add ------> holds = 1 (an input gives logic its hold)        each operation that runs: uses += 1, by a BufferUse
//! Effect::Release: holds -= 1                                  its end, or its cancellation: uses -= 1, by Drop
//! holds = 0 and uses = 0: the buffer goes back to its pool, its number is never used again
//! ```
//! A buffer that came over a connection keeps the credit of its sender and its permit from a pool, as long as it is in
//! transit. That ends when it is on disk, cached or released, and has left for the other holders. Whatever keeps it
//! after that has a bound of its own and must not stop any sender: the cache, or the queue of a slow receiver.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};
use std::rc::Rc;

use disk::{ChunkBuffer, ChunkBytes, Lender, LentBuffer, Permit};
use transport::CreditGuard;

use logic::io::events::{Body, BufId};
use proto::checksum::{crc32, crc64};

/// The buffers of one core.
#[derive(Default)]
pub(crate) struct Buffers {
    table: Rc<BufferTable>,
    lender: Lender<BufferUse>,
}

#[derive(Default)]
struct BufferTable {
    entries: RefCell<HashMap<BufId, BufferEntry, BuildHasherDefault<BufIdHasher>>>,
    next: Cell<u64>,
}

/// Hashes a `BufId` by Fibonacci hashing. No outsider chooses these ids, so one multiplication is enough.
#[derive(Default)]
struct BufIdHasher(u64);

impl Hasher for BufIdHasher {
    fn write(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            self.write_u64(byte.into());
        }
    }

    fn write_u64(&mut self, number: u64) {
        self.0 = (self.0 ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

struct BufferEntry {
    chunk: Rc<ChunkBuffer>,
    length: u32,
    images: Vec<Body>,                                     // of a bundle, once it was split
    holds: u32,                                            // of logic
    uses: u32,                                             // by operations; holds + uses > 0
    transits: u32,                                         // uses that delay the sender's credit
    is_kept: bool,                                         // written to disk, or cached
    sender_credit: Option<(SenderCredit, Option<Permit>)>, // with its permit from the pool
}

/// What the sender of some bytes gets back once they are on disk.
#[derive(Default)]
pub(crate) struct SenderCredit {
    /// The flow-control credit of the sender's connection.
    pub(crate) credit: Option<CreditGuard>,
    /// The permit from the client's share, which spans all its connections.
    #[allow(dead_code, reason = "held for its Drop")]
    pub(crate) share: Option<Permit>,
}

impl From<Option<CreditGuard>> for SenderCredit {
    fn from(credit: Option<CreditGuard>) -> SenderCredit {
        SenderCredit { credit, share: None }
    }
}

/// What an operation does with a buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BufferPurpose {
    /// Writes it to disk.
    Store,
    /// Sends it to a holder.
    Forward,
    /// Sends it to a client or node that requested it. That may be slow, so it does not delay the sender's credit.
    Serve,
}

/// A buffer with its header, payload and padding in place.
pub(crate) struct FilledBuffer {
    pub(crate) chunk: ChunkBuffer,
    /// Payload bytes.
    pub(crate) length: u32,
    /// CRC-32 of the payload.
    pub(crate) crc32: u32,
    /// CRC-64 of the payload.
    pub(crate) crc64: u64,
}

/// Current figures, for logs and tests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BufferCounts {
    /// Buffers.
    pub(crate) buffers: usize,
    /// Payload bytes in them.
    pub(crate) bytes: u64,
    /// Buffers that still keep their sender's credit.
    pub(crate) with_credit: usize,
}

impl Buffers {
    pub(crate) fn new() -> Buffers {
        Buffers::default()
    }

    /// Adds a filled buffer. Logic gets one hold on it, with the body that is returned.
    pub(crate) fn add(&self, filled: FilledBuffer, sender_credit: impl Into<SenderCredit>) -> Body {
        let FilledBuffer { mut chunk, length, crc32, crc64 } = filled;
        let buf = BufId(self.table.next.get() + 1);
        self.table.next.set(buf.0);
        trace(buf, &chunk, "held");
        let looks_sealed = chunk.payload(length as usize).starts_with(proto::seals::MAGIC);
        let sender_credit = Some((sender_credit.into(), chunk.take_permit()));
        let chunk = Rc::new(chunk);
        let entry = BufferEntry {
            chunk,
            length,
            images: Vec::new(),
            holds: 1,
            uses: 0,
            transits: 0,
            is_kept: false,
            sender_credit,
        };
        let before = self.table.entries.borrow_mut().insert(buf, entry);
        assert!(before.is_none(), "{buf:?} was added twice");
        Body { buf, buffer_length: length, offset: 0, length, crc32, crc64, looks_sealed }
    }

    /// Cuts the body of a bundle into images of these lengths. A core that is its ingest and a holder reads it once.
    pub(crate) fn split(&self, whole: Body, lengths: &[u32]) -> Vec<Body> {
        self.table.with(whole.buf, |entry| {
            if entry.images.iter().map(|image| &image.length).ne(lengths) {
                let payload = entry.chunk.payload(entry.length as usize);
                entry.images = split(whole, payload, lengths);
            }
            entry.images.clone()
        })
    }

    /// Adds holds of logic.
    pub(crate) fn hold(&self, buf: BufId, count: u32) {
        self.table.with(buf, |entry| entry.holds += count);
    }

    /// Removes a hold of logic.
    pub(crate) fn release(&self, buf: BufId) {
        self.table.with(buf, |entry| {
            assert!(entry.holds > 0, "{buf:?} released more often than held");
            entry.holds -= 1;
        });
    }

    /// Notes that the bytes are on disk or in the cache.
    pub(crate) fn set_kept(&self, buf: BufId) {
        self.table.with(buf, |entry| entry.is_kept = true);
    }

    /// Keeps the buffer for an operation, until the value is dropped.
    pub(crate) fn use_for(&self, buf: BufId, purpose: BufferPurpose) -> BufferUse {
        let transits = u32::from(purpose != BufferPurpose::Serve);
        let (chunk, length) = self.table.with(buf, |entry| {
            entry.uses += 1;
            entry.transits += transits;
            (entry.chunk.clone(), entry.length)
        });
        trace(buf, &chunk, if purpose == BufferPurpose::Store { "stored" } else { "sent" });
        BufferUse { table: self.table.clone(), buf, chunk, length, transits }
    }

    /// Lends the buffer to another core. It is in use until that core admits it.
    pub(crate) fn lend(&self, buf: BufId, purpose: BufferPurpose) -> LentBuffer {
        let used = self.use_for(buf, purpose);
        self.lender.lend(used.chunk.clone(), used)
    }

    /// Reclaims the lent buffers that other cores have finished with.
    pub(crate) fn collect_loans(&self) {
        self.lender.collect();
    }

    pub(crate) fn counts(&self) -> BufferCounts {
        let entries = self.table.entries.borrow();
        BufferCounts {
            buffers: entries.len(),
            bytes: entries.values().map(|entry| u64::from(entry.length)).sum(),
            with_credit: entries
                .values()
                .filter(|entry| {
                    entry.sender_credit.as_ref().is_some_and(|(sender_credit, _)| sender_credit.credit.is_some())
                })
                .count(),
        }
    }
}

impl BufferTable {
    /// Changes an entry, then frees what is no longer needed. Credit and buffer are dropped after the borrow has ended,
    /// since their `Drop` wakes tasks.
    fn with<T>(&self, buf: BufId, change: impl FnOnce(&mut BufferEntry) -> T) -> T {
        let mut entries = self.entries.borrow_mut();
        let entry = entries.get_mut(&buf).expect("logic names only buffers that it holds");
        let value = change(entry);
        let has_arrived = (entry.is_kept || entry.holds == 0) && entry.transits == 0;
        let sender_credit = if has_arrived { entry.sender_credit.take() } else { None };
        let freed = if entry.holds == 0 && entry.uses == 0 { entries.remove(&buf) } else { None };
        drop(entries);
        drop(sender_credit);
        drop(freed);
        value
    }
}

fn split(whole: Body, payload: &[u8], lengths: &[u32]) -> Vec<Body> {
    let mut end = 0;
    let image = |&length: &u32| {
        let offset = end;
        end += length;
        let bytes = &payload[offset as usize..end as usize];
        let looks_sealed = bytes.starts_with(proto::seals::MAGIC);
        Body { offset, length, crc32: crc32(bytes), crc64: crc64(bytes), looks_sealed, ..whole }
    };
    lengths.iter().map(image).collect()
}

/// Logs a chunk's address at each step of the data path, to show that its bytes are never copied.
fn trace(buf: BufId, chunk: &ChunkBuffer, step: &'static str) {
    tracing::trace!(target: "node::walk", step, address = ?chunk.payload(0).as_ptr(), buf = buf.0);
}

/// A buffer in use by an operation.
pub(crate) struct BufferUse {
    table: Rc<BufferTable>,
    buf: BufId,
    chunk: Rc<ChunkBuffer>,
    length: u32,
    transits: u32, // 0 or 1
}

impl BufferUse {
    /// The part of the buffer that `body` names, for writing it.
    pub(crate) fn bytes_of(&self, body: Body) -> ChunkBytes {
        if !body.is_shared() {
            return ChunkBytes::Whole(self.chunk.clone());
        }
        ChunkBytes::Part(self.chunk.clone(), body.offset as usize..(body.offset + body.length) as usize)
    }

    /// Notes that the bytes are on disk.
    pub(crate) fn set_stored(&self) {
        self.table.with(self.buf, |entry| entry.is_kept = true);
    }
}

/// The payload.
impl AsRef<[u8]> for BufferUse {
    fn as_ref(&self) -> &[u8] {
        self.chunk.payload(self.length as usize)
    }
}

impl Drop for BufferUse {
    fn drop(&mut self) {
        self.table.with(self.buf, |entry| {
            assert!(entry.uses > 0, "{:?} has no use to end", self.buf);
            entry.uses -= 1;
            entry.transits -= self.transits;
        });
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use disk::BufferPool;
    use transport::CreditMeter;

    use proto::checksum::{crc32, crc64};

    use super::{BufferCounts, BufferPurpose, Buffers, FilledBuffer};

    const WINDOW: u64 = 8 << 20;

    fn on_executor(test: impl FnOnce(BufferPool, CreditMeter, Buffers)) {
        executor::run("buffers", async { test(BufferPool::new(WINDOW), CreditMeter::new(WINDOW), Buffers::new()) })
            .unwrap();
    }

    fn filled(pool: &BufferPool, length: u32) -> FilledBuffer {
        FilledBuffer { chunk: pool.try_take(length as usize).unwrap(), length, crc32: 7, crc64: 9 }
    }

    #[test]
    fn buffer_lives_until_logic_and_every_operation_let_go() {
        on_executor(|pool, meter, buffers| {
            let body = buffers.add(filled(&pool, 1000), Some(meter.on_body(1000).unwrap()));
            let sending = buffers.use_for(body.buf, BufferPurpose::Forward);
            buffers.hold(body.buf, 1);
            buffers.release(body.buf);
            buffers.release(body.buf);
            assert_eq!(buffers.counts(), BufferCounts { buffers: 1, bytes: 1000, with_credit: 1 });
            assert_eq!(meter.held(), 1000);
            drop(sending);
            assert_eq!(buffers.counts(), BufferCounts::default());
            assert_eq!((meter.held(), pool.used_bytes()), (0, 0));
        });
    }

    #[test]
    fn each_image_of_a_bundle_gets_the_checksums_of_its_own_bytes() {
        on_executor(|pool, _, buffers| {
            let mut filled = filled(&pool, 9);
            filled.chunk.bytes_mut()[proto::limits::CHUNK_HEADER_BYTES..][..9].copy_from_slice(b"onetwo..3");
            let whole = buffers.add(filled, None);
            for parts in [["one", "two..3"].as_slice(), &["one", "two", "..3"]] {
                let images = buffers.split(whole, &Vec::from_iter(parts.iter().map(|part| part.len() as u32)));
                assert_eq!(images.len(), parts.len());
                for (image, part) in images.iter().zip(parts) {
                    assert_eq!((image.crc32, image.crc64), (crc32(part.as_bytes()), crc64(part.as_bytes())));
                    assert!("onetwo..3"[image.offset as usize..].starts_with(part) && image.is_shared());
                }
            }
            buffers.release(whole.buf);
            assert_eq!(buffers.counts(), BufferCounts::default());
        });
    }

    #[test]
    fn cached_buffer_gives_its_credit_back_when_stored_and_unused() {
        on_executor(|pool, meter, buffers| {
            let buf = buffers.add(filled(&pool, 5), Some(meter.on_body(5).unwrap())).buf;
            let (writing, sending) =
                (buffers.use_for(buf, BufferPurpose::Store), buffers.use_for(buf, BufferPurpose::Forward));
            writing.set_stored();
            drop(writing);
            assert_eq!(meter.held(), 5, "still on its way to the next holder");
            drop(sending);
            assert_eq!(meter.held(), 0);
            assert_eq!(buffers.counts(), BufferCounts { buffers: 1, bytes: 5, with_credit: 0 });
            buffers.release(buf);
            assert_eq!(pool.used_bytes(), 0);
        });
    }

    #[test]
    fn cache_and_slow_receiver_keep_neither_credit_nor_pool_capacity() {
        on_executor(|pool, meter, buffers| {
            for end_transit in [Buffers::set_kept, Buffers::release] {
                let buf = buffers.add(filled(&pool, 5), Some(meter.on_body(5).unwrap())).buf;
                let _serving = buffers.use_for(buf, BufferPurpose::Serve);
                assert_eq!((meter.held(), pool.used_bytes()), (5, 4096));
                end_transit(&buffers, buf);
                assert_eq!((meter.held(), pool.used_bytes()), (0, 0));
            }
        });
    }

    #[test]
    fn lent_buffer_keeps_its_credit_until_the_other_core_admits_it() {
        on_executor(|pool, meter, buffers| {
            let buf = buffers.add(filled(&pool, 5), Some(meter.on_body(5).unwrap())).buf;
            let lent = buffers.lend(buf, BufferPurpose::Forward);
            buffers.release(buf);
            buffers.collect_loans();
            assert_eq!((meter.held(), pool.used_bytes()), (5, 4096));
            let _borrowed = futures_lite::future::block_on(BufferPool::new(WINDOW).borrow(lent));
            buffers.collect_loans();
            assert_eq!((meter.held(), pool.used_bytes(), buffers.counts()), (0, 0, BufferCounts::default()));
        });
    }

    #[test]
    fn number_of_a_freed_buffer_is_never_reused() {
        on_executor(|pool, _, buffers| {
            let first = buffers.add(filled(&pool, 1), None).buf;
            buffers.release(first);
            let second = buffers.add(filled(&pool, 1), None).buf;
            assert_ne!(first, second);
            let twice = std::panic::AssertUnwindSafe(|| buffers.release(first));
            assert!(std::panic::catch_unwind(twice).is_err());
            buffers.release(second);
        });
    }
}
