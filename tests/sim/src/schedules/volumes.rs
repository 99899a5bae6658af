//! Nodes that start on empty volumes and rejoin by themselves: several at once, and beside failed drives.
//!
//! No image may lose its last readable copy unless an operator insists, and then the former volumes bring it back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use logic::io::limits::CACHE_TTL;
use proto::cluster_change::{ClusterChange, ClusterSettings, LeaveMode};
use proto::ids::{LogIndex, NodeId};

use crate::environment::disk::{CoreDisk, GroupDisk};
use crate::environment::rejoin::DirectoryHistory;
use crate::faults::{Fault, FaultMask};
use crate::scenario::{Run, RunSummary};

/// What else goes wrong while the leader checks.
const MEANWHILE: [Fault; 7] =
    [Fault::Loss, Fault::Duplicate, Fault::Reorder, Fault::LinkBreak, Fault::Isolate, Fault::Stop, Fault::End];

/// What a node had before it started on an empty volume.
struct Volume {
    cores: Vec<CoreDisk>,
    group: GroupDisk,
    directory_history: DirectoryHistory,
}

impl Run {
    /// Restarts nodes on empty volumes. The seed draws the copies, the nodes, the failed drive, and what the operator
    /// does.
    pub fn volumes_go_missing(&mut self, mask: FaultMask) -> RunSummary {
        self.world.upgrade(true);
        if self.world.nodes().len() == 3 && self.fault_random.chance(60) {
            for _ in 0..2 {
                assert!(self.world.join());
            }
        }
        let copies = if self.fault_random.chance(15) { 1 } else { 2 };
        self.set_copies(copies);
        let meanwhile = FaultMask::of(&Vec::from_iter(MEANWHILE.into_iter().filter(|fault| mask.has(*fault))));
        for _ in 0..3 {
            self.until_all_take_part();
            self.set_receivers_away(true);
            self.submit(8);
            self.eventually("the images are accepted", |run| run.oracle.open() == 0);
            let pause = self.fault_random.duration(Duration::ZERO, Duration::from_secs(10))
                + if self.fault_random.chance(50) { CACHE_TTL } else { Duration::ZERO };
            self.pass(pause);
            self.lose_volumes(meanwhile);
            self.set_receivers_away(false);
            assert_eq!(self.settle().damaged, 0, "images without bytes arrived");
        }
        self.done()
    }

    /// A node leaves whose copies are spare by the log, while the other holder's drive has failed unnoticed.
    pub fn holder_leaves_beside_a_failed_drive(&mut self) {
        let leaving = self.keep_images(4);
        self.set_copies(1);
        for node in self.world.nodes().into_iter().filter(|node| *node != leaving) {
            self.break_drives(node);
        }
        self.change(ClusterChange::Leave(leaving, LeaveMode::Safely));
        self.eventually("it is removed", |run| run.world.is_removed(leaving));
        assert!(self.sound_copies().values().all(|nodes| !nodes.is_empty()), "{leaving} has left with last copies");
        self.receive_all();
    }

    fn lose_volumes(&mut self, meanwhile: FaultMask) {
        let emptied = self.draw_victims();
        let mut readable = self.sound_copies();
        readable.retain(|_, nodes| !nodes.is_empty());
        let volumes: BTreeMap<NodeId, Volume> = emptied.iter().map(|&node| (node, self.start_empty(node))).collect();
        self.inject_faults(meanwhile, FaultMask::NONE, 1);
        self.world.rates = Default::default();
        self.pass(Duration::from_secs(4));
        self.eventually("each is admitted or refused", |run| {
            emptied.iter().all(|node| run.world.is_lost(*node) || !run.world.nodes[node].directory_history.is_new)
        });
        let is_refused = |node: &NodeId| {
            self.world.checks.state().members().incarnation_of(*node) == volumes[node].directory_history.incarnation
        };
        let refused: BTreeSet<NodeId> = emptied.iter().copied().filter(is_refused).collect();
        for record in self.unreadable(&readable) {
            assert!(!readable[&record].is_disjoint(&refused), "{emptied:?} have given up the last copy of {record}");
            assert!(readable[&record].is_subset(&refused), "one of {emptied:?} has relied on another for {record}");
        }
        for &node in emptied.iter() {
            self.node(node).is_lost = false;
        }
        if self.fault_random.chance(40) {
            // They start again, and insist.
            self.until_all_take_part();
            let disks = Vec::from_iter(volumes.into_values().flat_map(|volume| volume.cores));
            self.eventually("the images are taken back", |run| {
                run.take_back(&disks);
                run.unreadable(&readable).is_empty() && run.world.checks.state().images().damaged() == 0
            });
            return;
        }
        for (id, volume) in volumes.into_iter().filter(|(node, _)| refused.contains(node)) {
            let node = self.node(id);
            node.cores = volume.cores;
            node.group = volume.group;
            node.directory_history = volume.directory_history;
            assert!(self.world.start(id), "{id} was refused, and cannot start on its former volume");
        }
    }

    /// Draws an image. Each of its holders is to lose its volume, has a drive that fails, or is spared. A majority
    /// stays.
    fn draw_victims(&mut self) -> Vec<NodeId> {
        let mut all: Vec<BTreeSet<NodeId>> = self.sound_copies().into_values().collect();
        let holders = all.swap_remove(self.fault_random.within(0, all.len() as u64) as usize);
        let voters = self.world.checks.voters();
        let mut spare_votes = (voters.len() - 1) / 2;
        let mut emptied = Vec::new();
        for node in holders {
            let votes = usize::from(voters.contains(&node));
            if votes <= spare_votes && (emptied.is_empty() || self.fault_random.chance(60)) {
                spare_votes -= votes;
                emptied.push(node);
            } else if self.fault_random.chance(60) {
                self.break_drives(node);
            }
        }
        emptied
    }

    fn break_drives(&mut self, node: NodeId) {
        for core in &mut self.node(node).cores {
            core.break_sectors(|_| true);
        }
    }

    fn start_empty(&mut self, id: NodeId) -> Volume {
        self.world.crash(id, Fault::End);
        let node = self.node(id);
        let volume = Volume {
            cores: node.cores.clone(),
            group: node.group.clone(),
            directory_history: node.directory_history.clone(),
        };
        node.directory_history.is_automatic = true;
        self.world.empty(id, true);
        assert!(self.world.rejoin(id));
        volume
    }

    /// Those of these images that are still needed, and that no holder can read.
    fn unreadable(&self, images: &BTreeMap<LogIndex, BTreeSet<NodeId>>) -> Vec<LogIndex> {
        let sound = self.sound_copies();
        let needed = images.keys().filter(|record| self.world.checks.history.needed.contains_key(record));
        needed.filter(|record| sound.get(record).is_none_or(BTreeSet::is_empty)).copied().collect()
    }

    pub(crate) fn set_copies(&mut self, copies: u8) {
        self.eventually("the copies are set", |run| {
            run.change(ClusterChange::Set(ClusterSettings { copies: Some(copies), ..ClusterSettings::default() }));
            run.world.checks.copies() == copies
        });
    }

    pub(crate) fn until_all_take_part(&mut self) {
        self.eventually("all nodes take part", |Run { world, .. }| {
            let takes_part = |node| {
                world.raft_status(node).is_some_and(|raft_status| !raft_status.is_repairing)
                    && world.checks.ring().member(node).is_some_and(|member| member.up)
            };
            world.nodes().into_iter().all(takes_part) && world.is_upgraded()
        });
    }
}
