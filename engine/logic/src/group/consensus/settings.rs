//! raft's configuration, with the reason for each value, and the settings of this node.
//!
//! raft never batches appends itself: with that option, raft 0.7 commits without a quorum when connections reorder
//! messages. Instead, all proposals of a turn go into one message. Only a mutant (`Mutant::BatchAppend`) sets the
//! option.

use std::collections::BTreeSet;

use proto::ids::{LogIndex, NodeId};
use proto::limits::{RAFT_MESSAGE_BYTES_MAX, VOTERS_MAX};
use raft::{Config, ReadOnlyOption};

use crate::group::log::layout::PAYLOAD_BYTES_MAX;
use crate::io::mutant::Mutant;

/// Bytes of entries in one append message. Large enough to feed a lagging follower with few messages, small enough not
/// to delay a heartbeat on the connection by more than a fraction of a millisecond.
pub const APPEND_BYTES_MAX: u64 = 256 << 10;
/// Append messages with entries under way to one follower. Together with the size above, this limits the queue of the
/// connection to 32 MiB. A turn makes one message, so this is enough for 128 turns within one round trip and flush.
pub const APPENDS_INFLIGHT_MAX: usize = 128;
/// Bytes proposed and not yet committed; more is refused as busy. About 80,000 small records: far more than a healthy
/// disk has under way, and the most that a leader without quorum may pile up until it steps down.
pub const UNCOMMITTED_BYTES_MAX: u64 = 16 << 20;
/// Bytes of committed entries in one `Ready`: about 1,300 small records, a millisecond of applying.
pub const COMMITTED_BYTES_MAX: u64 = 256 << 10;
/// More than the log adds to a record.
pub const FRAMING_BYTES: u64 = 128;
/// Committed entries that wait to be taken. At this limit, no new `Ready` is requested until they are taken.
pub const COMMITTED_ENTRIES_MAX: usize = 4096;
/// Readies that wait for the disk. At this limit, messages of peers are dropped: such a slow disk acknowledges nothing
/// anyway, and raft sends again.
pub const WAITING_MAX: usize = 4096;

const _: () = assert!(APPEND_BYTES_MAX as usize <= RAFT_MESSAGE_BYTES_MAX);
// A single entry may be longer than `APPEND_BYTES_MAX`. It then has a message of its own.
const _: () = assert!(PAYLOAD_BYTES_MAX as usize <= RAFT_MESSAGE_BYTES_MAX);
const _: () = assert!(UNCOMMITTED_BYTES_MAX >= APPEND_BYTES_MAX);

/// Settings of a `RaftManager`.
#[derive(Clone, Debug)]
pub struct ManagerConfig {
    /// This node.
    pub node: NodeId,
    /// The voters according to the last applied `Voters` record. Later ones in the log override it.
    pub voters: Vec<NodeId>,
    /// All other members. They follow the log without a vote.
    pub observers: Vec<NodeId>,
    /// Fewest ticks without a leader before this node campaigns. Also the time after which a leader without quorum
    /// steps down, and during which a follower that hears its leader refuses to vote for another.
    pub election_ticks_min: usize,
    /// Exclusive upper bound of the ticks before this node campaigns.
    pub election_ticks_max: usize,
    /// Ticks between two heartbeats of the leader.
    pub heartbeat_ticks: usize,
    /// Seed for election timeouts; different on each node.
    pub seed: u64,
}

impl ManagerConfig {
    /// Settings for the only voter of a group, with the usual timeouts. The caller adds the other members.
    pub fn new(node: NodeId, seed: u64) -> ManagerConfig {
        ManagerConfig {
            node,
            voters: vec![node],
            observers: Vec::new(),
            election_ticks_min: 10,
            election_ticks_max: 20,
            heartbeat_ticks: 2,
            seed,
        }
    }

    pub(super) fn voter_set(&self) -> BTreeSet<NodeId> {
        self.voters.iter().copied().collect()
    }

    pub(super) fn check(&self) {
        let voters = self.voter_set();
        assert!(self.node.0 != 0, "raft reserves node 0");
        assert!(!voters.contains(&NodeId(0)), "raft reserves node 0");
        assert_eq!(voters.len(), self.voters.len(), "a voter is named twice");
        assert!((1..=VOTERS_MAX).contains(&voters.len()), "{} voters", voters.len());
        assert!(self.election_ticks_min > self.heartbeat_ticks && self.heartbeat_ticks > 0);
        assert!(self.election_ticks_max > self.election_ticks_min, "timeouts of nodes must be able to differ");
    }
}

/// raft's configuration for a node whose state machine has applied everything up to `applied`.
pub(super) fn raft_config(config: &ManagerConfig, applied: LogIndex) -> Config {
    Config {
        id: config.node.0,
        election_tick: config.election_ticks_min,
        heartbeat_tick: config.heartbeat_ticks,
        applied: applied.0,
        // The default of 0 would allow only one entry per message.
        max_size_per_msg: APPEND_BYTES_MAX,
        max_inflight_msgs: APPENDS_INFLIGHT_MAX,
        // A leader that a majority does not hear steps down, and a node that returns does not depose the leader.
        check_quorum: true,
        pre_vote: true,
        min_election_tick: config.election_ticks_min,
        max_election_tick: config.election_ticks_max,
        read_only_option: ReadOnlyOption::Safe,
        max_uncommitted_size: UNCOMMITTED_BYTES_MAX,
        max_committed_size_per_ready: COMMITTED_BYTES_MAX,
        batch_append: Mutant::BatchAppend.is_planted(),
        ..Config::default()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn config() -> ManagerConfig {
        ManagerConfig {
            node: NodeId(1),
            voters: vec![NodeId(1), NodeId(2), NodeId(3)],
            observers: vec![NodeId(4)],
            election_ticks_min: 10,
            election_ticks_max: 20,
            heartbeat_ticks: 2,
            seed: 1,
        }
    }

    #[test]
    fn raft_accepts_the_configuration_and_every_safeguard_is_set() {
        config().check();
        let raft = raft_config(&config(), LogIndex(7));
        raft.validate().unwrap();
        assert!(raft.check_quorum && raft.pre_vote);
        assert_eq!(raft.read_only_option, ReadOnlyOption::Safe);
        assert!(raft.max_size_per_msg > 0 && raft.max_uncommitted_size < u64::MAX);
        assert!(raft.max_committed_size_per_ready < u64::MAX && raft.max_inflight_msgs > 1);
        assert_eq!(raft.applied, 7);
    }

    #[test]
    #[should_panic(expected = "named twice")]
    fn voter_that_is_named_twice_is_refused() {
        ManagerConfig { voters: vec![NodeId(3); 2], ..config() }.check();
    }
}
