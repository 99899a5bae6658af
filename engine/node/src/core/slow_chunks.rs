//! The room for chunks that arrive slowly or were cut off. `uploads` moves them in and out.

use std::cell::RefCell;
use std::collections::HashMap;

use disk::ChunkBuffer;
use transport::{Notify, SendQueue};

use logic::io::events::{Caller, ConnId};
use proto::frame::BodyPrefix;
use proto::ids::ImageId;
use proto::time::Timestamp;

use crate::limits::{PARTIAL_CHUNK_TTL, SLOW_CHUNKS_MAX};

/// The slow chunks of one core: at most one for each connection, open or not.
pub(crate) struct SlowChunks {
    pub(crate) chunks: RefCell<HashMap<ConnId, SlowChunk>>,
    client_max: usize, // of one key
    pub(crate) changed: Notify,
}

pub(crate) struct SlowChunk {
    pub(crate) caller: Caller,
    pub(crate) image: ImageId,
    pub(crate) state: SlowChunkState,
}

pub(crate) enum SlowChunkState {
    Arriving(SendQueue),
    Interrupted { prefix: BodyPrefix, chunk: ChunkBuffer, since: Timestamp },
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
    /// One key may have so many percent of the room.
    pub(crate) fn new(client_percent: u8) -> SlowChunks {
        let client_max = SLOW_CHUNKS_MAX * usize::from(client_percent) / 100;
        SlowChunks { chunks: RefCell::default(), client_max, changed: Notify::new() }
    }

    /// Drops what nobody has continued.
    pub(crate) fn expire(&self, now: Timestamp) {
        self.chunks.borrow_mut().retain(|_, slow| {
            slow.interrupted_at().is_none_or(|interrupted_at| now < interrupted_at + PARTIAL_CHUNK_TTL)
        });
    }

    /// Whether there is room for one more chunk of `caller`, if need be that of the oldest one that was cut off.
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
