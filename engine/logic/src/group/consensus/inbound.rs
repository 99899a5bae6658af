//! Bookkeeping about the Raft messages that arrive from peers: their connections, and how many were dropped.

use proto::ids::NodeId;
use proto::limits::NODES_MAX;

use crate::group::consensus::status::DroppedMessages;
use crate::io::small_map::SmallMap;

/// What this node remembers of the messages that it has received.
#[derive(Debug, Default)]
pub(super) struct InboundMessages {
    /// A message on an older connection is stale: it may come from a former process of its node.
    newest_connections: SmallMap<NodeId, u64>,
    stepped: u64,
    pub dropped: DroppedMessages,
}

impl InboundMessages {
    /// The state to keep when raft restarts after a snapshot. Only `stepped` is reset.
    pub fn restarted(self) -> InboundMessages {
        InboundMessages { stepped: 0, ..self }
    }

    /// The newest connection on which a valid message of `node` has come; 0 if none has.
    pub fn newest_connection(&self, node: NodeId) -> u64 {
        self.newest_connections.get(&node).copied().unwrap_or(0)
    }

    /// Notes a message that raft receives.
    pub fn on_stepped(&mut self, from: NodeId, connection: u64) {
        self.stepped += 1;
        if self.newest_connections.len() < 2 * NODES_MAX || self.newest_connections.contains_key(&from) {
            self.newest_connections.insert(from, connection);
        }
    }

    /// The number of messages that raft has received.
    pub fn stepped(&self) -> u64 {
        self.stepped
    }
}
