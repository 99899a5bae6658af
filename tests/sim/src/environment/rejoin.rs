//! Nodes that lost their directory, and operators who let them rejoin with a new one.

use std::collections::BTreeMap;

use logic::io::start::InitialMember;
use proto::ids::{Incarnation, NodeId};

use crate::environment::disk::{CoreDisk, GroupDisk};
use crate::environment::node::{SimCore, SimNode};
use crate::faults::Fault;
use crate::world::World;

/// What the world knows about a node's directories and incarnations.
#[derive(Clone, Debug, Default)]
pub(crate) struct DirectoryHistory {
    /// The number of its current directory.
    pub(crate) directory: u64,
    /// Cores that were added to that directory.
    pub(crate) added_cores: u16,
    /// Its current or last incarnation.
    pub incarnation: Incarnation,
    /// It lost its log directory or all its data, and has not rejoined yet.
    is_emptied: bool,
    /// Its directory is new, and it has not taken part with it yet.
    pub is_new: bool,
    /// It is started with the option to rejoin.
    pub rejoins: bool,
    /// Even if that gives up last copies.
    pub loses: bool,
    /// No operator has ordered that. So after a refusal it stays down.
    pub is_automatic: bool,
    /// It joined a cluster that ran.
    pub joined: bool,
    /// It was removed, and ended.
    pub is_removed: bool,
    /// It lost copies for which records name it as holder.
    pub lacks_copies: bool,
}

/// Nodes that join in one run.
const JOINS_MAX: usize = 2;

impl World {
    /// A new node joins. `false` if enough have.
    pub fn join(&mut self) -> bool {
        let has_joined = |node: &&SimNode| node.directory_history.joined && !node.directory_history.is_removed;
        let most = if self.plan.nodes == 1 { 2 * JOINS_MAX } else { JOINS_MAX };
        if self.nodes.values().filter(has_joined).count() >= most {
            return false;
        }
        if let Some(id) = self.nodes().into_iter().find(|&id| self.is_removed(id)) {
            return self.join_again(id);
        }
        let id = NodeId(self.nodes.len() as u64 + 1);
        let mut node = SimNode::new(self.plan.cores, self.random.chance(50));
        node.directory_history.joined = true;
        self.nodes.insert(id, node);
        self.trace.add(self.now, || format!("{id} is to join"));
        self.start(id)
    }

    /// A new node gets the number of one that was removed.
    fn join_again(&mut self, id: NodeId) -> bool {
        let node = self.nodes.get_mut(&id).expect("a known node");
        let directory = node.directory_history.directory + 1;
        let start = node.start;
        *node = SimNode::new(self.plan.cores, node.is_mapped);
        node.start = start;
        node.directory_history = DirectoryHistory { directory, joined: true, ..DirectoryHistory::default() };
        self.trace.add(self.now, || format!("a new {id} is to join"));
        self.start(id)
    }

    /// Nodes that run, and are no members yet. One that lost its directory and was removed cannot rejoin.
    pub fn joining_nodes(&self) -> Vec<NodeId> {
        let members = self.checks.members();
        let lost_its_own =
            |id: &NodeId| self.nodes[id].directory_history.rejoins || self.nodes[id].directory_history.is_emptied;
        let is_joining = |id: &NodeId| self.is_up(*id) && !members.contains(id) && !lost_its_own(id);
        self.nodes().into_iter().filter(is_joining).collect()
    }

    /// Whether it was removed and ended. It is not started again.
    pub fn is_removed(&self, id: NodeId) -> bool {
        self.nodes[&id].directory_history.is_removed
    }

    /// The operator ends nodes that say that they were removed.
    pub fn end_removed(&mut self) {
        let says_so =
            |cores: &Vec<SimCore>| cores[0].shard.excluded_because().is_some_and(|why| why.contains("was removed"));
        let removed = self.nodes.iter().find(|(_, node)| node.process.as_ref().is_some_and(says_so)).map(|(&id, _)| id);
        if let Some(id) = removed {
            self.retire(id);
        }
    }

    /// A node learned that it was removed: its process ends in order.
    pub(crate) fn retire(&mut self, id: NodeId) {
        self.crash(id, Fault::Leave);
        self.nodes.get_mut(&id).expect("a known node").directory_history.is_removed = true;
        self.removed += 1;
    }

    /// What the operator tells a node about others.
    pub(crate) fn members_for(&self, id: NodeId) -> Vec<InitialMember> {
        let members = self.checks.members();
        if self.nodes[&id].directory_history.joined && !members.is_empty() {
            let others = members.into_iter().filter(|node| *node != id);
            return others.chain([id]).map(|node| member(node.0)).collect();
        }
        (1..=self.plan.nodes).map(member).collect()
    }

    /// Ends the process and removes the node's log directory, or all its data.
    pub fn empty(&mut self, id: NodeId, is_all: bool) {
        self.crash(id, Fault::Emptied);
        let node = self.nodes.get_mut(&id).expect("a known node");
        (node.directory_history.is_emptied, node.directory_history.rejoins) = (true, false);
        if is_all {
            node.put_new_directory();
        } else {
            node.group.segments.clear();
            node.group.rounds.clear();
        }
        node.group.is_damaged = true;
    }

    /// The operator gives a node that lost its directory a new one and lets it rejoin. `false` if it lost none since it
    /// last rejoined.
    pub fn rejoin(&mut self, id: NodeId) -> bool {
        if !self.nodes[&id].directory_history.is_emptied {
            return false;
        }
        self.crash(id, Fault::Emptied);
        let node = self.nodes.get_mut(&id).expect("a known node");
        node.put_new_directory();
        (node.directory_history.is_emptied, node.directory_history.rejoins) = (false, true);
        node.directory_history.loses = false;
        node.is_lost = false;
        self.trace.add(self.now, || format!("{id} is to rejoin"));
        self.start(id)
    }

    /// The leader has refused a rejoin. An operator who knows that the directory is lost insists.
    pub(crate) fn note_refusal(&mut self, id: NodeId) {
        self.crash(id, Fault::End);
        self.refused_rejoins += 1;
        let node = self.nodes.get_mut(&id).expect("a known node");
        node.is_lost = node.directory_history.is_automatic;
        node.directory_history.loses = true;
    }

    /// A process reports that it belongs to a cluster, with this incarnation.
    pub(crate) fn note_incarnation(&mut self, id: NodeId, incarnation: Incarnation) {
        let node = self.nodes.get_mut(&id).expect("a known node");
        self.checks.check_incarnation(id, incarnation, node.directory_history.directory);
        self.rejoined += u64::from(incarnation > node.directory_history.incarnation.max(Incarnation(1)));
        node.directory_history.incarnation = incarnation;
    }

    /// A node with a new directory begins to take part: it must repair the log if it had entries on disk before.
    pub(crate) fn note_begin(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).expect("a known node");
        let raft_status = node.process.as_ref().and_then(|process| process[0].shard.raft_status());
        if !node.directory_history.is_new {
            return;
        }
        let Some(raft_status) = raft_status else { return };
        node.directory_history.is_new = false;
        let before = std::mem::take(&mut node.durable);
        if raft_status.is_repairing {
            node.note_lost_entries(before);
        } else {
            self.checks.started(id, &before, &BTreeMap::new());
        }
    }
}

fn member(node: u64) -> InitialMember {
    let address = |port| format!("node{node}:{port}");
    InitialMember { node: NodeId(node), client_address: address(1), peer_address: address(2) }
}

impl SimNode {
    fn put_new_directory(&mut self) {
        self.group = GroupDisk::default();
        self.group.is_damaged = true;
        for core in &mut self.cores {
            *core = CoreDisk::default();
        }
        self.directory_history.directory += 1;
        self.directory_history.added_cores = 0;
        (self.directory_history.is_new, self.directory_history.lacks_copies) = (true, true);
    }
}
