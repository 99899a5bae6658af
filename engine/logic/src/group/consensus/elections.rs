//! When this node campaigns or gives up leadership: randomized election timeouts (Raft paper, section 5.2), adjusted so
//! that slow and unfit nodes lead last.

use std::collections::BTreeSet;

use proto::ids::NodeId;
use raft::{Raft, RawNode, StateRole};

use crate::group::consensus::election_causes::ElectionCauses;
use crate::group::consensus::failover::FastFailover;
use crate::group::consensus::latency::LatencySlack;
use crate::group::consensus::leader_transfer::LeaderTransfer;
use crate::group::consensus::random::SplitMix64;
use crate::group::consensus::settings::ManagerConfig;
use crate::group::log::LogStore;

/// Drives raft's clock, and with it elections and transfers of leadership.
#[derive(Debug)]
pub(super) struct Elections {
    ticks_min: usize,
    /// Exclusive.
    ticks_max: usize,
    timeout: Option<DrawnTimeout>,
    /// These nodes lead, or relay the log, only if no other node can.
    slow: BTreeSet<NodeId>,
    pub random: SplitMix64,
    pub latency: LatencySlack,
    pub failover: FastFailover,
    pub transfer: LeaderTransfer,
    pub causes: ElectionCauses,
}

/// An election timeout. It is valid for one role in one term.
#[derive(Clone, Copy, Debug)]
struct DrawnTimeout {
    term: u64,
    role: StateRole,
    ticks: usize,
}

impl Elections {
    pub fn new(config: &ManagerConfig) -> Elections {
        Elections {
            ticks_min: config.election_ticks_min,
            ticks_max: config.election_ticks_max,
            timeout: None,
            slow: BTreeSet::new(),
            random: SplitMix64::new(config.seed),
            latency: LatencySlack::default(),
            failover: FastFailover::default(),
            transfer: LeaderTransfer::default(),
            causes: ElectionCauses::new(config.node),
        }
    }

    pub fn slow(&self) -> &BTreeSet<NodeId> {
        &self.slow
    }

    pub fn set_slow(&mut self, slow: BTreeSet<NodeId>) {
        self.slow = slow;
    }

    /// Whether this node is fit to lead. See `LeaderTransfer::why_unfit`.
    pub fn is_fit(&self, log: &LogStore) -> bool {
        self.transfer.why_unfit(log).is_none()
    }

    /// Ticks raft. This node must be allowed to campaign.
    pub fn tick(&mut self, raw: &mut RawNode<LogStore>, voters: &BTreeSet<NodeId>) {
        self.set_timeout(&mut raw.raft);
        let slack_ticks = self.slack_ticks(&raw.raft, voters);
        if self.latency.skips_tick(self.ticks_min, slack_ticks) {
            raw.raft.election_elapsed = raw.raft.election_elapsed.saturating_sub(1);
        }
        raw.tick();
        self.fail_over(raw, voters);
        if let Some(transferee) = self.transfer.on_tick(&raw.raft, &self.slow) {
            raw.transfer_leader(transferee);
            self.transfer.hasten(&mut raw.raft, transferee);
        }
        if raw.raft.state != StateRole::Leader && raw.raft.election_elapsed == 0 {
            // This node has just campaigned. It draws a new timeout, so that two nodes do not campaign at the same time
            // again and again.
            self.timeout = None;
        }
    }

    /// Campaigns if the leader has died and it is this node's turn. This node must be allowed to campaign.
    pub fn fail_over(&mut self, raw: &mut RawNode<LogStore>, voters: &BTreeSet<NodeId>) {
        if self.is_fit(raw.store()) {
            self.failover.advance(raw, voters, &self.slow, self.latency.own_ticks());
        }
    }

    /// How many ticks longer than on a local network `node` may be silent.
    pub fn slack_ticks_for(&self, raft: &Raft<LogStore>, node: NodeId) -> u8 {
        if raft.state != StateRole::Leader {
            return self.latency.own_ticks();
        }
        self.latency.ticks_of(node).max(self.latency.congestion_slack(node))
    }

    /// Ticks by which this node waits longer for its leader, or as leader for a majority.
    fn slack_ticks(&self, raft: &Raft<LogStore>, voters: &BTreeSet<NodeId>) -> u8 {
        if raft.state != StateRole::Leader {
            return self.latency.own_ticks().max(self.latency.congestion_slack(NodeId(raft.leader_id)));
        }
        let others = voters.iter().filter(|node| node.0 != raft.id);
        others.map(|node| self.slack_ticks_for(raft, *node)).max().unwrap_or(0)
    }

    /// Sets the election timeout before each tick. raft draws its own at each change of role, which must never be used.
    fn set_timeout(&mut self, raft: &mut Raft<LogStore>) {
        let drawn = match self.timeout {
            Some(drawn) if drawn.term == raft.term && drawn.role == raft.state => drawn.ticks,
            _ => self.random.within(self.ticks_min as u64, self.ticks_max as u64) as usize,
        };
        self.timeout = Some(DrawnTimeout { term: raft.term, role: raft.state, ticks: drawn });
        // An unfit node waits longest, so that another one leads.
        let longest = self.ticks_max - 1;
        let ticks = if !self.is_fit(raft.store()) {
            longest
        } else if self.slow.contains(&NodeId(raft.id)) {
            (longest - drawn % 2).max(self.ticks_min)
        } else {
            drawn
        };
        raft.set_randomized_election_timeout(ticks);
    }
}
