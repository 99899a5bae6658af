//! Raft consensus: `RaftManager` drives the crate raft, without doing any I/O itself.
//!
//! | file | decides |
//! |---|---|
//! | `manager` | drives raft in the order that the disk demands, and joins the parts below |
//! | `role` | what a follower, candidate and leader do with a request for the leader |
//! | `elections`, `random` | when this node campaigns; its reproducible random numbers |
//! | `latency`, `failover` | longer timeouts for distant voters; a quick election after the leader's process died |
//! | `leader_transfer` | when a leader that is unfit or slow hands over, and to whom |
//! | `election_causes` | why this node won an election |
//! | `voter_set` | who votes |
//! | `durability`, `disk_queue` | which message waits for which write; the disk operations in flight |
//! | `commit_queue` | committed entries that wait to be applied |
//! | `log_repair`, `recovery_plan` | how a log that lost entries gets them back; what the next start will do |
//! | `observers`, `fan_out` | members without a vote, and the tree in which they get the log; how it is passed on |
//! | `inbound`, `validation` | stale connections; the checks before raft, which panics on impossible input |
//! | `outgoing`, `commit_notices`, `append_windows` | prepares raft's messages; delays commit notices; limits appends |
//! | `convert` | between raft's messages and those of our wire format |
//! | `settings`, `status`, `report` | raft's configuration; its state for others; its log lines |

mod append_windows;
mod commit_notices;
mod commit_queue;
mod convert;
mod disk_queue;
mod durability;
mod election_causes;
mod elections;
mod failover;
mod fan_out;
mod inbound;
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
mod voter_set;

pub(crate) use self::convert::{is_from_follower, is_from_leader};
pub use commit_notices::Audience;
pub use commit_queue::CommittedEntry;
pub use disk_queue::RAFT_TICKET_BIT;
pub use leader_transfer::LogSpace;
pub use log_repair::RepairReply;
pub use manager::{ObserverHeartbeat, ProposeError, ProposedBatch, RaftManager};
pub(crate) use outgoing::group_address;
pub use recovery_plan::RecoveryPlan;
pub use role::{
    CandidateRole, FollowerRole, HOLD_TIMEOUT, HeldRequests, LeaderRole, REQUESTS_HELD_MAX, RaftRole, RequestSink,
    RoleBehavior, RoutedRequest, may_become,
};
pub use settings::{
    APPEND_BYTES_MAX, APPENDS_INFLIGHT_MAX, COMMITTED_BYTES_MAX, COMMITTED_ENTRIES_MAX, ManagerConfig,
    UNCOMMITTED_BYTES_MAX,
};
pub use status::{DroppedMessages, RaftStatus};
