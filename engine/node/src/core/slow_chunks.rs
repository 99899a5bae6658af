//! The room for chunks that arrive slowly or were cut off. `uploads` moves them in and out.

use std::cell::RefCell;
use std::collections::HashMap;

use disk::ChunkBuffer;
use link::{Event, Outbox};

use logic::seam::io::{Caller, ConnId};
use proto::frame::Kept;
use proto::ids::ImageId;

use crate::limits::{CUT_CHUNK_US, SLOW_CHUNKS_MAX};

/// The slow chunks of one core: at most one for each connection, open or not.
pub(crate) struct SlowChunks {
    pub(crate) chunks: RefCell<HashMap<ConnId, Slow>>,
    client_max: usize, // of one key
    pub(crate) changed: Event,
}

pub(crate) struct Slow {
    pub(crate) caller: Caller,
    pub(crate) image: ImageId,
    pub(crate) state: State,
}

pub(crate) enum State {
    Arriving(Outbox),
    Cut { kept: Kept, chunk: ChunkBuffer, since_us: u64 },
}

impl Slow {
    fn cut_us(&self) -> Option<u64> {
        match self.state {
            State::Arriving(_) => None,
            State::Cut { since_us, .. } => Some(since_us),
        }
    }
}

impl SlowChunks {
    /// One key may have so many percent of the room.
    pub(crate) fn new(client_percent: u8) -> SlowChunks {
        let client_max = SLOW_CHUNKS_MAX * usize::from(client_percent) / 100;
        SlowChunks { chunks: RefCell::default(), client_max, changed: Event::new() }
    }

    /// Drops what nobody has continued.
    pub(crate) fn expire(&self, now_us: u64) {
        self.chunks.borrow_mut().retain(|_, slow| slow.cut_us().is_none_or(|cut_us| now_us < cut_us + CUT_CHUNK_US));
    }

    /// Whether there is room for one more chunk of `caller`, if need be that of the oldest one that was cut off.
    pub(crate) fn make_room(&self, caller: Caller) -> bool {
        let mut chunks = self.chunks.borrow_mut();
        let own = chunks.values().filter(|slow| slow.caller == caller).count();
        let is_over = caller != Caller::Anyone && own >= self.client_max;
        if !is_over && chunks.len() < SLOW_CHUNKS_MAX {
            return true;
        }
        let others = chunks.iter().filter(|(_, slow)| !is_over || slow.caller == caller);
        let oldest = others.filter_map(|(conn, slow)| Some((slow.cut_us()?, *conn))).min();
        oldest.is_some_and(|(_, conn)| chunks.remove(&conn).is_some())
    }
}
