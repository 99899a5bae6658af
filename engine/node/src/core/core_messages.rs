//! Cross-core messages on the lanes that carry bytes. They wait here, in order, until their lane's buffer pool admits
//! them.
//!
//! A buffer keeps its sender's credit while it waits, so a slow disk slows the senders down, as it does over a
//! connection.

use disk::LentBuffer;

use logic::io::events::Body;
use proto::ids::CoreId;
use proto::peer::{Lane, PeerMessage};

use crate::core::queue::TaskQueue;

/// A message on `Lane::Store` or `Lane::Fetch`.
pub(crate) struct CoreMessage {
    pub(crate) from: CoreId,
    pub(crate) lane: Lane,
    pub(crate) message: PeerMessage,
    /// The buffer, and its length and checksums as the lender knows them.
    pub(crate) body: Option<(LentBuffer, Body)>,
}

/// The messages that wait at one core.
#[derive(Default)]
pub(crate) struct CoreMessageQueues {
    store: TaskQueue<Box<CoreMessage>>,
    fetch: TaskQueue<Box<CoreMessage>>,
}

impl CoreMessageQueues {
    pub(crate) fn for_lane(&self, lane: Lane) -> &TaskQueue<Box<CoreMessage>> {
        match lane {
            Lane::Control | Lane::Store => &self.store,
            Lane::Fetch => &self.fetch,
        }
    }
}
