//! A bounded table of the chunks that arrive slowly or were cut off. `upload_buffers` moves them in and out.

use std::cell::RefCell;
use std::collections::HashMap;

use disk::SparseChunk;
use transport::{Notify, SendQueue};

use logic::io::events::{Caller, ConnId};
use proto::frame::BodyPrefix;
use proto::ids::ImageId;
use proto::time::Timestamp;

use crate::core::clock::CoreClock;
use crate::limits::{PARTIAL_CHUNK_TTL, SLOW_CHUNKS_MAX};

/// The slow chunks of one core: at most one for each connection, open or not.
pub(crate) struct SlowChunks {
    chunks: RefCell<HashMap<ConnId, SlowChunk>>,
    client_max: usize, // of one key
    changed: Notify,
}

struct SlowChunk {
    caller: Caller,
    image: ImageId,
    state: SlowChunkState,
}

enum SlowChunkState {
    Arriving(SendQueue),
    Interrupted { prefix: BodyPrefix, chunk: SparseChunk, since: Timestamp },
}

impl SlowChunk {
    fn interrupted_at(&self) -> Option<Timestamp> {
        match self.state {
            SlowChunkState::Arriving(_) => None,
            SlowChunkState::Interrupted { since, .. } => Some(since),
        }
    }
}

impl SlowChunks {
    /// One key may occupy `client_percent` percent of the table.
    pub(crate) fn new(client_percent: u8) -> SlowChunks {
        let client_max = SLOW_CHUNKS_MAX * usize::from(client_percent) / 100;
        SlowChunks { chunks: RefCell::default(), client_max, changed: Notify::new() }
    }

    /// Registers the chunk that is arriving on `conn`. `reserve` must have allowed it.
    pub(crate) fn begin(&self, conn: ConnId, caller: Caller, image: ImageId, send_queue: SendQueue) {
        self.chunks.borrow_mut().insert(conn, SlowChunk { caller, image, state: SlowChunkState::Arriving(send_queue) });
    }

    /// Removes the chunk of `conn`, which is complete or will never be resumed.
    pub(crate) fn end(&self, conn: ConnId) {
        self.chunks.borrow_mut().remove(&conn);
        self.changed.notify();
    }

    /// The connection ended in the middle of a chunk. Keeps what has arrived, if the chunk is in this table.
    pub(crate) fn on_interrupted(&self, conn: ConnId, prefix: BodyPrefix, chunk: SparseChunk, now: Timestamp) {
        if let Some(slow) = self.chunks.borrow_mut().get_mut(&conn) {
            slow.state = SlowChunkState::Interrupted { prefix, chunk, since: now };
        }
        self.changed.notify();
    }

    /// The image that the chunk of `conn` belongs to.
    pub(crate) fn image_of(&self, conn: ConnId) -> Option<ImageId> {
        Some(self.chunks.borrow().get(&conn)?.image)
    }

    /// Finds the newest connection with a chunk of this image and caller, and aborts it if it is still open.
    pub(crate) fn interrupt_newest(&self, caller: Caller, image: ImageId) -> Option<ConnId> {
        let chunks = self.chunks.borrow();
        let matching = chunks.iter().filter(|(_, slow)| slow.caller == caller && slow.image == image);
        let (&conn, newest) = matching.max_by_key(|(conn, _)| **conn)?;
        if let SlowChunkState::Arriving(send_queue) = &newest.state {
            send_queue.abort();
        }
        Some(conn)
    }

    /// Waits until `conn` has ended, and returns the prefix that arrived on it. Restarts that prefix's TTL.
    pub(crate) async fn claim_prefix(&self, conn: ConnId, clock: CoreClock) -> Option<BodyPrefix> {
        let settled = || match self.chunks.borrow_mut().get_mut(&conn).map(|slow| &mut slow.state) {
            Some(SlowChunkState::Arriving(_)) => None,
            Some(SlowChunkState::Interrupted { prefix, since, .. }) => {
                *since = clock.mono();
                Some(Some(*prefix))
            }
            None => Some(None),
        };
        self.changed.until(settled).await
    }

    /// Removes the chunk of `conn`. Returns it if it has exactly what the client has `omitted`.
    pub(crate) fn take_partial(&self, conn: ConnId, omitted: BodyPrefix) -> Option<(ImageId, SparseChunk)> {
        let slow = self.chunks.borrow_mut().remove(&conn)?;
        match slow.state {
            SlowChunkState::Interrupted { prefix, chunk, .. } if prefix == omitted => Some((slow.image, chunk)),
            SlowChunkState::Interrupted { .. } | SlowChunkState::Arriving(_) => None,
        }
    }

    /// Drops the interrupted chunks that were not resumed within `PARTIAL_CHUNK_TTL`.
    pub(crate) fn expire(&self, now: Timestamp) {
        self.chunks.borrow_mut().retain(|_, slow| {
            slow.interrupted_at().is_none_or(|interrupted_at| now < interrupted_at + PARTIAL_CHUNK_TTL)
        });
    }

    /// Whether one more chunk of `caller` fits. If need be, it evicts the oldest one that was cut off.
    pub(crate) fn reserve(&self, caller: Caller) -> bool {
        let mut chunks = self.chunks.borrow_mut();
        let own = chunks.values().filter(|slow| slow.caller == caller).count();
        let is_over = caller != Caller::Anyone && own >= self.client_max;
        if !is_over && chunks.len() < SLOW_CHUNKS_MAX {
            return true;
        }
        let others = chunks.iter().filter(|(_, slow)| !is_over || slow.caller == caller);
        let oldest = others.filter_map(|(conn, slow)| Some((slow.interrupted_at()?, *conn))).min();
        oldest.is_some_and(|(_, conn)| chunks.remove(&conn).is_some())
    }
}
