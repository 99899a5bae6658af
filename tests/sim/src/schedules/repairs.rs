//! Stored bytes that get corrupted: they are fetched from other holders, or a record declares them lost if there is
//! none.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::client::{ClientReply, ClientRequest, RaftRole};
use proto::cluster_change::ClusterChange;
use proto::ids::{NodeId, RequestId};

use crate::environment::disk::CoreDisk;
use crate::faults::Fault;
use crate::scenario::Run;
use crate::users::transfers::ask_once;

/// Simulated seconds within which all bytes are read again and bad ones are repaired.
const REPAIRED_SECONDS: u64 = 60;

impl Run {
    /// Stores images for receivers that are away.
    fn store(&mut self, count: u64) {
        for user in &mut self.inboxes {
            user.leave(&mut self.world);
        }
        let away = std::mem::take(&mut self.inboxes);
        self.submit(count);
        let deadline = self.world.now + Duration::from_secs(REPAIRED_SECONDS);
        while self.oracle.open() > 0 {
            assert!(self.world.now < deadline, "not stored\n{}", self.world.describe());
            self.step();
        }
        self.inboxes = away;
    }

    /// The receivers come back and get everything.
    fn fetch(&mut self) {
        for user in &mut self.inboxes {
            user.vanish(&mut self.world);
        }
        self.settle();
    }

    /// Waits, without receivers, until every copy that a record names is complete. Returns how many were not.
    fn wait_repaired(&mut self) -> u64 {
        let away = std::mem::take(&mut self.inboxes);
        // After two seconds a node that started has a leader, and knows which records name it.
        let mut missing = self.world.missing_copies().len() as u64;
        for _ in 0..20 {
            self.pass(Duration::from_millis(100));
            missing = missing.max(self.world.repairs());
        }
        let deadline = self.world.now + Duration::from_secs(REPAIRED_SECONDS);
        while self.world.repairs() > 0 || !self.world.missing_copies().is_empty() {
            assert!(
                self.world.now < deadline,
                "not repaired: {:?}\n{}",
                self.world.missing_copies(),
                self.world.describe()
            );
            self.pass(Duration::from_secs(1));
        }
        self.inboxes = away;
        missing
    }

    /// Corrupts chunks, or their index, on one node after the other, each after the last one is repaired. Returns how
    /// many copies were repaired, how many were given up, and how many images were delivered without bytes.
    pub fn corrupt_one_after_the_other(&mut self, fault: Fault) -> (u64, u64, u64) {
        self.store(20);
        let mut repaired = 0;
        for node in self.world.nodes() {
            if fault == Fault::IndexRot {
                // The index is only read at start.
                self.world.crash(node, Fault::Kill);
            }
            self.world.corrupt(node, fault);
            if fault == Fault::IndexRot {
                assert!(self.world.start(node));
            }
            repaired += self.wait_repaired();
        }
        self.fetch();
        (repaired, self.world.checks.lost, self.world.damaged)
    }

    /// Loses two nodes with their disks, the second once no image lacks a copy any more. Returns how many images were
    /// delivered without bytes.
    pub fn lose_one_after_the_other(&mut self) -> u64 {
        self.store(20);
        let first = self.world.leader().expect("images were stored");
        let second = self.world.nodes().into_iter().find(|&node| node != first).expect("there are several");
        for node in [first, second] {
            self.world.empty(node, true);
            let away = std::mem::take(&mut self.inboxes);
            let deadline = self.world.now + Duration::from_secs(REPAIRED_SECONDS);
            while !self.is_copied_without(node) {
                assert!(self.world.now < deadline, "not copied\n{}", self.world.describe());
                self.pass(Duration::from_millis(100));
            }
            self.inboxes = away;
        }
        self.fetch();
        self.world.damaged
    }

    /// Replaces a disk, and a second one as soon as the first node is back, before its copies are. Every inbox must go
    /// on.
    /// Returns how many images were delivered without bytes.
    pub fn lose_second_during_repair(&mut self) -> u64 {
        self.store(60);
        let away = std::mem::take(&mut self.inboxes);
        let mut nodes = self.world.nodes();
        let first = self.world.plan.seed as usize % nodes.len();
        nodes.rotate_left(first);
        for node in nodes.into_iter().take(2) {
            self.world.empty(node, true);
            assert!(self.world.rejoin(node));
            let deadline = self.world.now + Duration::from_secs(REPAIRED_SECONDS);
            // Its vote is needed for the next one, but not its copies.
            while self.world.nodes[&node].directory_history.is_new
                || self.world.raft_status(node).is_none_or(|now| now.is_repairing)
            {
                assert!(self.world.now < deadline, "{node} does not rejoin\n{}", self.world.describe());
                self.pass(Duration::from_millis(1));
            }
        }
        self.inboxes = away;
        self.submit(10);
        self.fetch();
        self.world.damaged
    }

    /// Starts all nodes with empty drives until every image is called damaged, and then with the real ones. Returns how
    /// many images were damaged meanwhile, and how many were delivered without bytes.
    pub fn bring_lost_bytes_back(&mut self) -> (u64, u64) {
        self.store(20);
        let away = std::mem::take(&mut self.inboxes);
        let mut drives: BTreeMap<NodeId, Vec<CoreDisk>> = BTreeMap::new();
        let mut damaged_max = 0;
        let past = self.timelines();
        for are_lost in [true, false] {
            for id in self.world.nodes() {
                self.world.crash(id, Fault::Kill);
                let node = self.world.nodes.get_mut(&id).expect("a known node");
                let empty = || node.cores.iter().map(|_| CoreDisk::default()).collect();
                let other = drives.remove(&id).unwrap_or_else(empty);
                drives.insert(id, std::mem::replace(&mut node.cores, other));
                node.has_corrupt_chunks = true;
                node.directory_history.lacks_copies = true;
            }
            for id in self.world.nodes() {
                assert!(self.world.start(id));
            }
            let deadline = self.world.now + Duration::from_secs(REPAIRED_SECONDS);
            loop {
                self.pass(Duration::from_secs(1));
                let asked = ask_once(&mut self.world, ClientRequest::Status { request: RequestId(1) });
                if let Ok(ClientReply::Status { status, .. }) = asked
                    && status.role == RaftRole::Leader
                    && status.damaged == if are_lost { status.undelivered } else { 0 }
                {
                    damaged_max = damaged_max.max(status.damaged);
                    break;
                }
                assert!(self.world.now < deadline, "lost: {are_lost}\n{}", self.world.describe());
            }
        }
        let present = self.timelines();
        assert!(present.starts_with(&past), "the restarts have changed the timelines {past:?} to {present:?}");
        self.inboxes = away;
        self.fetch();
        (damaged_max, self.world.damaged)
    }

    /// The ids of the cluster's timelines, as a client learns them. None while it runs an older version.
    fn timelines(&mut self) -> Vec<u64> {
        let request = ClientRequest::Timelines { request: RequestId(1), is_whole: true };
        let answer = (0..20).find_map(|_| match ask_once(&mut self.world, request.clone()) {
            Ok(ClientReply::Timelines { timelines, .. }) => Some(timelines),
            _ => None,
        });
        answer.expect("a node tells the timelines").iter().map(|timeline| timeline.id).collect()
    }

    /// Gives up a node, and tells whether the leader has given all its images new copies.
    fn is_copied_without(&mut self, node: NodeId) -> bool {
        let request = RequestId(1);
        let change = ClusterChange::Gone(node);
        let _ = ask_once(&mut self.world, ClientRequest::ChangeCluster { request, change });
        let Ok(ClientReply::Status { status, .. }) = ask_once(&mut self.world, ClientRequest::Status { request })
        else {
            return false;
        };
        status.role == RaftRole::Leader && status.gone.contains(&node) && status.under_replicated == 0
    }

    /// Corrupts every chunk of every node. Returns how many images there were, and how many were delivered without
    /// bytes.
    pub fn corrupt_everything(&mut self) -> (u64, u64) {
        self.store(12);
        let nodes: Vec<NodeId> = self.world.nodes();
        for node in nodes {
            self.world.corrupt_all_chunks(node);
        }
        self.fetch();
        (self.oracle.images(), self.world.damaged)
    }
}
