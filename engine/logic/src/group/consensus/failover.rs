//! Fast failover: an election without the election timeout, when the leader's process has ended and its connections are
//! refused. The other voters campaign in turns, so that they do not split the vote: one with each tick, or with every
//! other round trip if they are distant. Slow ones come last.
//!
//! The first of them often asks for pre-votes before the others know that the leader is dead, and raft ignores it. So
//! they keep its request, and answer it once they know.
//!
//! A false alarm does no harm: whoever still hears the leader refuses the pre-vote, and the leader's next heartbeat
//! ends this.

use std::collections::BTreeSet;

use proto::ids::NodeId;
use proto::peer::RaftMessage;
use raft::eraftpb::MessageType;
use raft::{INVALID_ID, RawNode, StateRole};

use crate::group::consensus::convert::kind_of;
use crate::group::log::LogStore;
use crate::io::limits::SUCCESSION_TICKS;

/// The state of a fast failover: whose turn it is to campaign.
#[derive(Debug, Default)]
pub(super) struct FastFailover {
    dead: NodeId,
    ticks_left: u32,
    /// Ticks until the next turn.
    wait_ticks: u8,
    /// A pre-vote request while the leader seemed alive, with sender and connection.
    early_pre_vote: Option<(NodeId, u64, RaftMessage)>,
}

impl FastFailover {
    /// Starts a failover if `node`, whose process has ended, was the leader. Returns whether it was.
    pub fn on_unreachable(&mut self, raw: &mut RawNode<LogStore>, node: NodeId) -> bool {
        let raft = &mut raw.raft;
        if raft.state != StateRole::Follower || raft.leader_id != node.0 {
            return false;
        }
        // A follower that knows a leader refuses its vote to all others.
        raft.become_follower(raft.term, INVALID_ID);
        self.dead = node;
        self.ticks_left = SUCCESSION_TICKS;
        self.wait_ticks = 0;
        true
    }

    /// Keeps a pre-vote request that raft will ignore because it still knows a leader.
    pub fn on_message(&mut self, raw: &RawNode<LogStore>, from: NodeId, connection: u64, message: &RaftMessage) {
        if kind_of(message.kind) == Some(MessageType::MsgRequestPreVote) && raw.raft.leader_id != INVALID_ID {
            self.early_pre_vote = Some((from, connection, message.clone()));
        }
    }

    /// The pre-vote request that was ignored, if there was one.
    pub fn take_early_pre_vote(&mut self) -> Option<(NodeId, u64, RaftMessage)> {
        self.early_pre_vote.take()
    }

    /// Campaigns if it is this node's turn. Call it at once, and then with every tick.
    pub fn advance(
        &mut self,
        raw: &mut RawNode<LogStore>,
        voters: &BTreeSet<NodeId>,
        slow: &BTreeSet<NodeId>,
        slack_ticks: u8,
    ) {
        let raft = &raw.raft;
        if self.ticks_left == 0 || raft.leader_id != INVALID_ID {
            return;
        }
        if self.wait_ticks > 0 {
            self.wait_ticks -= 1;
            return;
        }
        // Two nodes can tick at the same time and split the vote. Only a candidate that can still win keeps waiting.
        let (_, refused, _) = raft.prs().tally_votes();
        let successors = voters.difference(slow).chain(voters.intersection(slow)).filter(|voter| **voter != self.dead);
        if raft.state == StateRole::Candidate && successors.clone().count() > voters.len() / 2 + refused {
            return;
        }
        let turn = (SUCCESSION_TICKS - self.ticks_left) as usize;
        self.ticks_left -= 1;
        self.wait_ticks = slack_ticks / 2;
        if raft.promotable() && successors.cycle().nth(turn) == Some(&NodeId(raft.id)) {
            // If raft refuses, as while a snapshot is pending, this node just misses its turn.
            let _ = raw.campaign();
        }
    }
}
