//! Consensus: the crate `raft` and everything around it that is decision, not I/O.
//!
//! - `manager`: `RaftManager`, leader election and log replication in the order that the disk demands;
//! - `role`: what a follower, candidate and leader do with a request for the leader (State pattern);
//! - `durability`: which message waits for which write;
//! - `healing`: a node whose log lost entries; `hand_over`: a leader whose log is damaged or has no room;
//! - `succession`: who follows a leader that died; `outlook`: what the next start will do;
//! - `observers`: members without a vote, and who passes the log on to whom; `following`: how;
//! - `distance`: how much longer distant voters are waited for;
//! - `validate`: the gate before raft, which panics on impossible input;
//! - `outgoing`: raft's messages on their way out;
//! - `notices`: which of them can wait, because they only say how far is committed;
//! - `convert`: raft's messages and those of our wire;
//! - `settings`: raft's configuration with reasons; `random`: election timeouts; `report`: raft's log lines;
//! - `standing`: the state of consensus, for status and tests.

mod convert;
mod distance;
mod durability;
mod following;
mod hand_over;
mod healing;
mod manager;
mod notices;
mod observers;
mod outgoing;
mod outlook;
mod random;
mod report;
mod role;
mod settings;
mod standing;
mod succession;
mod validate;

pub(crate) use self::convert::{is_from_follower, is_from_leader};
pub use hand_over::LogSpace;
pub use healing::RepairReply;
pub use manager::{CommittedEntry, ProposeError, ProposedBatch, RaftManager, TICKET_SPACE};
pub use notices::Audience;
pub(crate) use outgoing::group_address;
pub use outlook::RecoveryPlan;
pub use role::{
    CandidateRole, FollowerRole, HOLD_US, HeldRequests, LeaderRole, REQUESTS_HELD_MAX, RaftRole, RequestSink,
    RoleBehavior, RoutedRequest, may_become,
};
pub use settings::{
    APPEND_BYTES_MAX, APPENDS_INFLIGHT_MAX, COMMITTED_BYTES_MAX, COMMITTED_ENTRIES_MAX, ManagerConfig,
    UNCOMMITTED_BYTES_MAX,
};
pub use standing::{DroppedMessages, RaftStatus};
