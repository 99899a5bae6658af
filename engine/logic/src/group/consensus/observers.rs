//! Observers: members that follow the log without a vote. raft knows only the voters, so a record costs the leader the
//! same however many nodes there are.
//!
//! ```text
//! leader -> observer: Heartbeat   the commit index and its parent; a few times a second
//! observer -> leader: raft's heartbeat response, with its commit index; so the leader knows who is up
//! ```
//! The leader computes who follows whom: a tree whose root it is. It passes the log on to two observers only. The other
//! voters, and then the observers themselves, have up to `CHILDREN_MAX` each. `fan_out` is about parents and children.
//!
//! The members that are up take their places in a fixed order. So when one fails, only one in sixteen of those after it
//! gets another parent.

use std::collections::BTreeSet;

use proto::ids::{LogIndex, NodeId, Term};
use proto::peer::PeerMessage;
use raft::{Raft, StateRole};

use crate::group::consensus::outgoing;
use crate::group::log::LogStore;
use crate::io::events::Effect;
use crate::io::limits::{
    CHILDREN_MAX, CHILDREN_OF_LEADER, HEARTBEAT_TICKS_LARGE_CLUSTER, HEARTBEAT_TICKS_OBSERVER, OBSERVER_SILENT_TICKS,
};
use crate::io::small_map::SmallMap;

/// What the leader knows of another member.
#[derive(Clone, Copy, Debug, Default)]
struct PeerProgress {
    /// The commit index in its last response.
    committed: u64,
    /// Ticks since that response, or since this node became the leader.
    silent_ticks: u32,
}

/// In which order nodes pass the log on: those of `relaying_voters`, and then those of `up`.
#[derive(Debug, Default, PartialEq, Eq)]
struct FanOutOrder {
    /// Other voters that are up and not slow.
    relaying_voters: Vec<NodeId>,
    /// Observers that are up and not slow.
    up: Vec<NodeId>,
    /// The other observers.
    down: Vec<NodeId>,
}

/// All other members, and from whom the observers among them get the log.
#[derive(Debug, Default)]
pub(super) struct Observers {
    others: SmallMap<NodeId, PeerProgress>,
    parents: SmallMap<NodeId, NodeId>,
    /// The order from which `parents` was computed.
    order: FanOutOrder,
    /// Ticks as leader; 0 in any other role.
    ticks: u32,
    are_beats_due: bool,
}

impl Observers {
    pub fn new(others: impl Iterator<Item = NodeId>) -> Observers {
        Observers { others: others.map(|node| (node, PeerProgress::default())).collect(), ..Observers::default() }
    }

    /// Adds a member.
    pub fn add(&mut self, node: NodeId) {
        self.others.entry(node).or_default();
    }

    /// Removes a member.
    pub fn remove(&mut self, node: NodeId) {
        self.others.remove(&node);
    }

    /// Notes a heartbeat response with the node's commit index.
    pub fn on_answer(&mut self, node: NodeId, committed: u64) {
        if let Some(progress) = self.others.get_mut(&node) {
            *progress = PeerProgress { committed, silent_ticks: 0 };
        }
    }

    /// The commit index that an observer last reported.
    pub fn committed(&self, node: NodeId) -> Option<u64> {
        self.others.get(&node).map(|progress| progress.committed)
    }

    /// Makes `send_due_beats` run. Call it on every tick and change of role.
    pub fn request_beats(&mut self) {
        self.are_beats_due = true;
    }

    /// As leader, after `request_beats`: sends a heartbeat to each observer whose turn it is.
    pub fn send_due_beats(
        &mut self,
        raft: &Raft<LogStore>,
        voters: &BTreeSet<NodeId>,
        slow: &BTreeSet<NodeId>,
        effects: &mut Vec<Effect>,
    ) {
        if !std::mem::take(&mut self.are_beats_due) {
            return;
        }
        if raft.state != StateRole::Leader {
            // If this node leads again, all others count as up until they are silent.
            if self.ticks > 0 {
                *self = Observers::new(self.others.keys().copied());
            }
            return;
        }
        for progress in self.others.values_mut() {
            progress.silent_ticks += 1;
        }
        let is_up = |node: &NodeId| self.others[node].silent_ticks <= OBSERVER_SILENT_TICKS && !slow.contains(node);
        let (up, down): (Vec<NodeId>, Vec<NodeId>) =
            self.others.keys().filter(|node| !voters.contains(node)).partition(|node| is_up(node));
        let can_relay = |node: &&NodeId| self.others.contains_key(node) && is_up(node);
        let order = FanOutOrder { relaying_voters: voters.iter().filter(can_relay).copied().collect(), up, down };
        if order != self.order {
            self.parents = order.parents(NodeId(raft.id));
            self.order = order;
        }
        let is_first = self.ticks == 0;
        self.ticks = self.ticks.wrapping_add(1).max(1);
        let pace = if self.parents.len() > 100 { HEARTBEAT_TICKS_LARGE_CLUSTER } else { HEARTBEAT_TICKS_OBSERVER };
        let is_due = |node: NodeId| is_first || (node.0 + u64::from(self.ticks)).is_multiple_of(pace);
        let term = Term(raft.term);
        let committed = LogIndex(raft.raft_log.committed);
        for (&node, &parent) in self.parents.iter().filter(|(node, _)| is_due(**node)) {
            effects.push(outgoing::to_group(node, PeerMessage::Heartbeat { term, committed, parent }));
        }
    }

    /// The voter from which a node gets the log, directly or through other observers.
    pub fn root_of(&self, mut node: NodeId) -> NodeId {
        while let Some(parent) = self.parents.get(&node) {
            node = *parent;
        }
        node
    }
}

impl FanOutOrder {
    /// Assigns each observer a parent that comes earlier in the order, so that there is no cycle. A change of the order
    /// moves few observers.
    fn parents(&self, leader: NodeId) -> SmallMap<NodeId, NodeId> {
        let feeder = |position: usize| self.relaying_voters.iter().chain(&self.up).nth(position).copied();
        let parent_of = |position: usize| match position.checked_sub(CHILDREN_OF_LEADER) {
            Some(position) => feeder(position / CHILDREN_MAX).unwrap_or(leader),
            None => leader,
        };
        self.up.iter().chain(&self.down).enumerate().map(|(position, node)| (*node, parent_of(position))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(numbers: impl Iterator<Item = u64>) -> Vec<NodeId> {
        numbers.map(NodeId).collect()
    }

    fn tree(voters: u64, all: u64) -> SmallMap<NodeId, NodeId> {
        FanOutOrder { relaying_voters: nodes(2..=voters), up: nodes(voters + 1..=all), down: Vec::new() }
            .parents(NodeId(1))
    }

    fn depth(tree: &SmallMap<NodeId, NodeId>, node: NodeId) -> usize {
        tree.get(&node).map_or(0, |parent| 1 + depth(tree, *parent))
    }

    #[test]
    fn leader_feeds_as_many_of_five_nodes_as_of_a_thousand() {
        for all in [5, 7, 40, 1000] {
            let tree = tree(3, all);
            let count = |node: u64| tree.values().filter(|parent| parent.0 == node).count();
            assert_eq!(count(1), 2, "{all}");
            assert!((2..=all).all(|node| count(node) <= CHILDREN_MAX), "{all}");
            assert_eq!(tree.len() as u64, all - 3);
        }
        let tree = tree(3, 1000);
        let depths: Vec<usize> = tree.keys().map(|node| depth(&tree, *node)).collect();
        assert_eq!(depths.iter().max(), Some(&3));
    }

    #[test]
    fn everybody_is_reached_when_only_one_node_votes() {
        let tree = tree(1, 50);
        assert!(tree.keys().all(|node| depth(&tree, *node) <= 5));
        let down = FanOutOrder { down: nodes(2..=50), ..FanOutOrder::default() }.parents(NodeId(1));
        assert!(down.values().all(|parent| *parent == NodeId(1)), "nobody else is up");
    }

    #[test]
    fn few_move_when_one_node_fails() {
        let before = tree(3, 1000);
        let up = nodes((4..=1000).filter(|node| *node != 500));
        let after = FanOutOrder { relaying_voters: nodes(2..=3), up, down: nodes(500..=500) }.parents(NodeId(1));
        let moved = before.iter().filter(|(node, parent)| after.get(node) != Some(parent)).count();
        assert!(moved < 100, "{moved}");
    }
}
