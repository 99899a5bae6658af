//! The state of consensus at this node.

use proto::ids::{LogIndex, NodeId, Term};

use crate::group::consensus::role::RaftRole;

/// The state of consensus at this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftStatus {
    /// Its role.
    pub role: RaftRole,
    /// Its term; perhaps not yet durable.
    pub term: Term,
    /// The leader of that term, if known.
    pub leader: Option<NodeId>,
    /// Last entry of its log; perhaps not yet durable.
    pub last: LogIndex,
    /// Last entry that it knows to be committed.
    pub committed: LogIndex,
    /// Last entry that was applied (`RaftManager::set_applied`).
    pub applied: LogIndex,
    /// Whether it leads and has applied an entry of its own term, and so everything committed earlier (Raft paper,
    /// section 8). Only then does it decide on requests.
    pub is_serving: bool,
    /// Whether its log lost entries and is not complete again: the node follows, but neither votes nor campaigns.
    pub is_repairing: bool,
    /// Whether its log is corrupt on disk, and no snapshot covers the damage yet: another node should lead.
    pub is_corrupt: bool,
}

/// Number of messages from peers that raft never received, since the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct DroppedMessages {
    /// Came over a connection that a newer one has replaced, or answer a campaign that is over.
    pub stale: u64,
    /// Broke a rule (`InvalidMessage`), as no correct peer does.
    pub invalid: u64,
    /// Arrived while too many writes waited for the disk.
    pub overloaded: u64,
}
