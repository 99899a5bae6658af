//! Checks each message before raft receives it: raft 0.7 panics on input that a correct peer never sends. For most
//! rules, a test proves that raft does panic without them.
//!
//! An accepted message may still be stale or useless; raft copes with that. A refused message is dropped, which raft
//! treats like a loss on the network.

use proto::ids::{LogIndex, NodeId, Term};
use proto::limits::{RAFT_ENTRIES_MAX, RAFT_MESSAGE_BYTES_MAX};
use proto::peer::RaftMessage;
use raft::eraftpb::MessageType;
use raft::{CAMPAIGN_TRANSFER, StateRole};

use super::convert;
use crate::io::limits::{POSITION_START_MAX, TERM_JUMP_MAX};

/// The most bytes in a heartbeat's context. raft only echoes it in the response; `latency` has its layout.
pub const CONTEXT_BYTES_MAX: usize = 32;

/// What this node knows about itself, to check a message against.
#[derive(Debug)]
pub struct LocalView {
    /// This node.
    pub node: NodeId,
    /// raft's role.
    pub role: StateRole,
    /// raft's term.
    pub term: Term,
    /// The leader of that term, if known.
    pub leader: Option<NodeId>,
    /// Last entry of the log.
    pub last: LogIndex,
    /// Most bytes of data that the log accepts in one entry.
    pub entry_bytes_max: usize,
    /// Whether this node's term, vote and whole log are durable. Until then its vote request is not sent.
    pub is_all_durable: bool,
}

/// Why a message was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidMessage {
    /// The message names a sender other than the node at the other end of the connection.
    #[error("says it is from {claimed}, came from {actual}")]
    ForeignSender {
        /// The sender that the message names.
        claimed: NodeId,
        /// The node at the other end of the connection.
        actual: NodeId,
    },
    /// The message is for another node.
    #[error("is for {to}")]
    ForeignTarget {
        /// The node that it names.
        to: NodeId,
    },
    /// The sender is not another node.
    #[error("sender {from} is not another node")]
    UnknownSender {
        /// The sender that the message names.
        from: NodeId,
    },
    /// Nodes never send this kind to each other.
    #[error("kind {kind} is not accepted from a peer")]
    Kind {
        /// The number of the kind.
        kind: u8,
    },
    /// A term or index is 0 although it must not be, or is above `POSITION_START_MAX`.
    #[error("position {value} is out of range")]
    Position {
        /// The value.
        value: u64,
    },
    /// A term that is too far after that of this node.
    #[error("{term} is too far after {known}")]
    TermJump {
        /// The term.
        term: Term,
        /// This node's term.
        known: Term,
    },
    /// Entries in a message of a kind that has none.
    #[error("{count} entries in a message of kind {kind}")]
    UnexpectedEntries {
        /// The number of the kind.
        kind: u8,
        /// The number of entries.
        count: usize,
    },
    /// More entries or bytes than one message may have.
    #[error("{count} entries with {bytes} bytes are too many")]
    TooLarge {
        /// The number of entries.
        count: usize,
        /// Bytes of their data.
        bytes: usize,
    },
    /// An entry that does not fit into the log of this node.
    #[error("entry {index} has {bytes} bytes")]
    EntryTooLarge {
        /// The entry's index.
        index: LogIndex,
        /// Bytes of its data.
        bytes: usize,
    },
    /// The entries are not consecutive from `index + 1`.
    #[error("entry {found} instead of {expected}")]
    Gap {
        /// The index that was expected.
        expected: LogIndex,
        /// The index that was found.
        found: LogIndex,
    },
    /// The term is below that of the previous entry, or above that of the message.
    #[error("entry term {found} is not within {low} to {high}")]
    EntryTerm {
        /// Term of the previous entry.
        low: Term,
        /// Term of the message.
        high: Term,
        /// The entry's term.
        found: Term,
    },
    /// Index 0 must have term 0, and no other index may have it.
    #[error("entry {index} cannot have term {term}")]
    TermOfIndex {
        /// The index.
        index: LogIndex,
        /// The term.
        term: Term,
    },
    /// A leader commits, or a follower acknowledges, an entry that this node does not have.
    #[error("position {index} is past the last entry {last}")]
    BeyondLog {
        /// What the message says.
        index: LogIndex,
        /// Last entry here.
        last: LogIndex,
    },
    /// Two leaders in one term.
    #[error("{from} claims to lead {term}, whose leader is {leader}")]
    SecondLeader {
        /// The sender.
        from: NodeId,
        /// The term.
        term: Term,
        /// The leader that this node knows.
        leader: NodeId,
    },
    /// A request for a snapshot. Snapshots never travel through raft.
    #[error("asks for a snapshot")]
    Snapshot,
    /// The priority is not 0: all nodes have the same.
    #[error("priority {priority}")]
    Priority {
        /// The value.
        priority: i64,
    },
    /// A context that is too long, or in a message of a kind that has none.
    #[error("context of {length} bytes")]
    Context {
        /// The length of the context in bytes.
        length: usize,
    },
    /// A granted vote that this node did not request in this term. Late copies are normal.
    #[error("vote for {term} was not requested")]
    VoteNotAsked {
        /// Its term.
        term: Term,
    },
}

impl InvalidMessage {
    /// Whether correct peers can cause this error on a network that delays and repeats messages.
    pub fn is_benign(self) -> bool {
        matches!(self, InvalidMessage::VoteNotAsked { .. })
    }
}

/// Checks a message that arrived over the connection from `actual`.
pub fn check(message: &RaftMessage, actual: NodeId, local: &LocalView) -> Result<(), InvalidMessage> {
    let kind = convert::kind_of(message.kind).ok_or(InvalidMessage::Kind { kind: message.kind })?;
    check_parties(message, kind, actual, local)?;
    check_numbers(message)?;
    check_jump(message.term, local.term)?;
    check_attachments(message, kind)?;
    match kind {
        MessageType::MsgAppend => {
            check_leader(message, local)?;
            check_term_of_index(message.index, message.log_term)?;
            check_entries(message, local.entry_bytes_max)
        }
        MessageType::MsgTimeoutNow => check_leader(message, local),
        MessageType::MsgHeartbeat => {
            check_leader(message, local)?;
            // A leader caps the commit index at what this node acknowledged. Beyond the log, raft panics: "to_commit
            // out of range". raft answers a message of an older term without reading it.
            require(message.term < local.term || message.commit <= local.last, || InvalidMessage::BeyondLog {
                index: message.commit,
                last: local.last,
            })
        }
        MessageType::MsgAppendResponse => {
            // Otherwise the leader would continue from there, and the follower would panic.
            let counts = local.role == StateRole::Leader && message.term == local.term && !message.reject;
            require(!counts || message.index <= local.last, || InvalidMessage::BeyondLog {
                index: message.index,
                last: local.last,
            })
        }
        MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => {
            check_term_of_index(message.index, message.log_term)?;
            check_term_of_index(message.commit, message.commit_term)?;
            check_entry_term(Term(0), message.term, message.log_term)?;
            // Otherwise raft panics if a fresh node rejects: "term should be set when sending".
            require(message.priority == 0, || InvalidMessage::Priority { priority: message.priority })
        }
        MessageType::MsgRequestVoteResponse => {
            check_term_of_index(message.commit, message.commit_term)?;
            // raft asserts that a new leader's log is durable.
            let counts = local.role == StateRole::Candidate && message.term == local.term && !message.reject;
            require(!counts || local.is_all_durable, || InvalidMessage::VoteNotAsked { term: message.term })
        }
        MessageType::MsgRequestPreVoteResponse => {
            check_term_of_index(message.commit, message.commit_term)?;
            // raft counts a granted pre-vote whatever its term.
            let counts = local.role == StateRole::PreCandidate && !message.reject;
            require(!counts || message.term.0 == local.term.0 + 1, || InvalidMessage::VoteNotAsked {
                term: message.term,
            })
        }
        _ => Ok(()),
    }
}

fn require(holds: bool, otherwise: impl FnOnce() -> InvalidMessage) -> Result<(), InvalidMessage> {
    if holds { Ok(()) } else { Err(otherwise()) }
}

/// Checks who may send which kind to whom. Whether the sender votes does not matter: a node that lags may not know that
/// it does. The transport has checked that it belongs to this cluster, and the group that its incarnation is not over.
fn check_parties(
    message: &RaftMessage,
    kind: MessageType,
    actual: NodeId,
    local: &LocalView,
) -> Result<(), InvalidMessage> {
    let from = message.from;
    require(from == actual, || InvalidMessage::ForeignSender { claimed: from, actual })?;
    require(message.to == local.node, || InvalidMessage::ForeignTarget { to: message.to })?;
    require(from != local.node && from.0 != 0, || InvalidMessage::UnknownSender { from })?;
    match kind {
        MessageType::MsgAppend
        | MessageType::MsgHeartbeat
        | MessageType::MsgRequestVote
        | MessageType::MsgRequestPreVote
        | MessageType::MsgRequestVoteResponse
        | MessageType::MsgRequestPreVoteResponse
        | MessageType::MsgTimeoutNow
        | MessageType::MsgAppendResponse
        | MessageType::MsgHeartbeatResponse => Ok(()),
        // Local kinds, proposals (a follower would forward them silently), snapshots, a follower's request to lead and
        // reads by index (neither is used).
        _ => Err(InvalidMessage::Kind { kind: message.kind }),
    }
}

/// raft treats a message with term 0 as its own, and adds to numbers without checking for overflow. The sums must still
/// be valid when they are read back from disk.
fn check_numbers(message: &RaftMessage) -> Result<(), InvalidMessage> {
    require(message.term.0 != 0, || InvalidMessage::Position { value: 0 })?;
    for value in [
        message.term.0,
        message.log_term.0,
        message.index.0,
        message.commit.0,
        message.commit_term.0,
        message.reject_hint.0,
    ] {
        require(value <= POSITION_START_MAX, || InvalidMessage::Position { value })?;
    }
    Ok(())
}

/// Whether a node of term `known` may move on to `term`.
pub(super) fn check_jump(term: Term, known: Term) -> Result<(), InvalidMessage> {
    require(term.0 <= known.0 + TERM_JUMP_MAX, || InvalidMessage::TermJump { term, known })
}

/// Checks that entries, context and flags are only where they belong.
fn check_attachments(message: &RaftMessage, kind: MessageType) -> Result<(), InvalidMessage> {
    require(message.request_snapshot.0 == 0, || InvalidMessage::Snapshot)?;
    let count = message.entries.len();
    require(count == 0 || kind == MessageType::MsgAppend, || InvalidMessage::UnexpectedEntries {
        kind: message.kind,
        count,
    })?;
    let bytes = message.entries.iter().map(|entry| entry.data.len()).sum();
    require(count <= RAFT_ENTRIES_MAX && bytes <= RAFT_MESSAGE_BYTES_MAX, || InvalidMessage::TooLarge {
        count,
        bytes,
    })?;
    // In a vote request, this context means "vote although you have a leader": that leader asked for it.
    let hands_over = kind == MessageType::MsgRequestVote && message.context == CAMPAIGN_TRANSFER;
    let beats = matches!(kind, MessageType::MsgHeartbeat | MessageType::MsgHeartbeatResponse);
    let length = message.context.len();
    let is_reason = kind == MessageType::MsgTimeoutNow && length == 1;
    let is_allowed = length == 0 || hands_over || is_reason || (beats && length <= CONTEXT_BYTES_MAX);
    require(is_allowed, || InvalidMessage::Context { length })
}

/// At most one leader per term (Raft paper, section 5.2).
fn check_leader(message: &RaftMessage, local: &LocalView) -> Result<(), InvalidMessage> {
    match local.leader {
        Some(leader) if message.term == local.term && leader != message.from => {
            Err(InvalidMessage::SecondLeader { from: message.from, term: message.term, leader })
        }
        _ => Ok(()),
    }
}

/// raft reports term 0 for every entry that it does not have. So a message with term 0 would match past the end of the
/// log.
fn check_term_of_index(index: LogIndex, term: Term) -> Result<(), InvalidMessage> {
    require((index.0 == 0) == (term.0 == 0), || InvalidMessage::TermOfIndex { index, term })
}

fn check_entry_term(low: Term, high: Term, found: Term) -> Result<(), InvalidMessage> {
    require(low <= found && found <= high, || InvalidMessage::EntryTerm { low, high, found })
}

/// Checks that entries are consecutive from `index + 1`, with terms that ascend to at most the leader's (Raft paper,
/// section 5.3).
pub(super) fn check_entries(message: &RaftMessage, bytes_max: usize) -> Result<(), InvalidMessage> {
    check_entry_term(Term(0), message.term, message.log_term)?;
    let mut before = (message.index, message.log_term);
    for entry in &message.entries {
        let expected = LogIndex(before.0.0 + 1);
        require(entry.index == expected, || InvalidMessage::Gap { expected, found: entry.index })?;
        require(entry.term.0 != 0, || InvalidMessage::TermOfIndex { index: entry.index, term: entry.term })?;
        check_entry_term(before.1, message.term, entry.term)?;
        let bytes = entry.data.len();
        require(bytes <= bytes_max, || InvalidMessage::EntryTooLarge { index: entry.index, bytes })?;
        before = (entry.index, entry.term);
    }
    Ok(())
}

#[cfg(test)]
#[path = "validation_test.rs"]
mod tests;
