//! Consensus: the crate `raft` and everything around it that is decision, not I/O.
//!
//! - `manager`: `RaftManager`, leader election and log replication in the order that the disk demands;
//! - `role`: what a follower, candidate and leader do with a request for the leader (State pattern);
//! - `durability`: which message waits for which write;
//! - `log_repair`: a node whose log lost entries; `leader_transfer`: a leader whose log is damaged or has no room;
//! - `failover`: who follows a leader that died; `recovery_plan`: what the next start will do;
//! - `observers`: members without a vote, and who passes the log on to whom; `fan_out`: how;
//! - `latency`: how much longer distant voters are waited for;
//! - `validation`: the gate before raft, which panics on impossible input;
//! - `outgoing`: raft's messages on their way out;
//! - `commit_notices`: which of them can wait, because they only say how far is committed;
//! - `convert`: raft's messages and those of our wire;
//! - `settings`: raft's configuration with reasons; `random`: election timeouts; `report`: raft's log lines;
//! - `status`: the state of consensus, for status and tests.

mod commit_notices;
mod convert;
mod durability;
mod failover;
mod fan_out;
mod latency;
mod leader_transfer;
mod log_repair;
mod manager;
mod observers;
mod outgoing;
mod random;
mod recovery_plan;
mod report;
mod role;
mod settings;
mod status;
mod validation;

pub(crate) use self::convert::{is_from_follower, is_from_leader};
pub use commit_notices::Audience;
pub use leader_transfer::LogSpace;
pub use log_repair::RepairReply;
pub use manager::{CommittedEntry, ProposeError, ProposedBatch, RaftManager, TICKET_SPACE};
pub(crate) use outgoing::group_address;
pub use recovery_plan::RecoveryPlan;
pub use role::{
    CandidateRole, FollowerRole, HOLD_US, HeldRequests, LeaderRole, REQUESTS_HELD_MAX, RaftRole, RequestSink,
    RoleBehavior, RoutedRequest, may_become,
};
pub use settings::{
    APPEND_BYTES_MAX, APPENDS_INFLIGHT_MAX, COMMITTED_BYTES_MAX, COMMITTED_ENTRIES_MAX, ManagerConfig,
    UNCOMMITTED_BYTES_MAX,
};
pub use status::{DroppedMessages, RaftStatus};
