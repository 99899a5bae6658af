//! Logs and snapshots that get corrupted on disk while their node runs: they are replaced, and the next start finds
//! nothing to repair.

use std::time::Duration;

use proto::ids::NodeId;

use crate::environment::setup::SEGMENT_BYTES;
use crate::faults::Fault;
use crate::scenario::Run;

/// Simulated time within which corruption is found and repaired: a scrub begins every ten seconds.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(60);

impl Run {
    /// Corrupts the log of a running node until its next start would have to repair the log.
    fn corrupt_log(&mut self, node: NodeId) {
        assert!(!self.world.would_repair_log(node));
        while !self.world.would_repair_log(node) {
            self.world.corrupt(node, Fault::LogRot);
        }
    }

    /// Sends images until `holds` returns true.
    fn send_until(&mut self, what: &str, holds: impl Fn(&Run) -> bool) {
        let deadline = self.world.now + REPAIR_TIMEOUT;
        while !holds(self) {
            assert!(self.world.now < deadline, "not within {} s: {what}", REPAIR_TIMEOUT.as_secs());
            self.submit(1);
            self.pass(Duration::from_millis(100));
        }
    }

    /// Waits until the node reports no corruption, and its next start would find nothing to repair, at a moment when
    /// nothing is being written.
    fn wait_log_repaired(&mut self, node: NodeId) {
        let deadline = self.world.now + REPAIR_TIMEOUT;
        while self.world.would_repair_log(node)
            || self.world.raft_status(node).is_none_or(|raft_status| raft_status.is_corrupt)
        {
            assert!(self.world.now < deadline, "{node} still reports rot, or would have to heal");
            self.submit(1);
            self.settle();
        }
    }

    /// The log of the leader gets corrupted. Another node soon takes over, the log is repaired without a restart, and
    /// the next start finds nothing to repair.
    pub fn log_of_leader_is_corrupted(&mut self) {
        self.submit(10);
        self.settle();
        let leader = self.world.leader().expect("a settled cluster has a leader");
        // With small segments a snapshot may already cover the damage.
        let is_missed = self.world.plan.segment_bytes == SEGMENT_BYTES[0];
        let is_alone = self.world.nodes().len() == 1;
        self.corrupt_log(leader);
        if is_missed && !is_alone {
            self.send_until("another node leads", |run| run.world.leader().is_some_and(|other| other != leader));
        }
        self.settle();
        self.wait_log_repaired(leader);
        assert_eq!(self.world.repaired_logs, 0);
        self.world.crash(leader, Fault::Kill);
        assert!(self.world.start(leader));
        assert!(self.world.raft_status(leader).is_some_and(|raft_status| !raft_status.is_repairing));
        self.submit(5);
        self.settle();
        assert_eq!(self.world.repaired_logs, 0, "the kill interrupted no write");
    }

    /// Snapshots of a node get corrupted and are replaced while it runs.
    pub fn snapshots_are_corrupted(&mut self) {
        let node = self.world.nodes()[1];
        self.send_until("snapshots are made", |run| run.world.snapshots_of(node).0 >= 2);
        self.settle();
        while self.world.snapshots_of(node).1 == 0 {
            self.world.corrupt(node, Fault::SnapshotRot);
        }
        self.send_until("they are replaced", |run| run.world.snapshots_of(node) == (2, 0));
        self.settle();
        assert!(!self.world.would_repair_log(node));
    }

    /// A node is isolated while the logs of all others get corrupted, one after the other. It catches up with a
    /// snapshot. Returns how many nodes installed a snapshot of another node.
    pub fn logs_are_corrupted_while_one_lags(&mut self) -> u64 {
        self.submit(5);
        self.settle();
        let leader = self.world.leader().expect("a settled cluster has a leader");
        let nodes = self.world.nodes();
        let lagging = nodes.iter().copied().find(|node| *node != leader).expect("there are others");
        let others: Vec<NodeId> = nodes.into_iter().filter(|node| *node != lagging).collect();
        self.world.isolate(lagging, true);
        self.submit(5);
        self.pass(Duration::from_secs(3));
        for node in others {
            while !self.world.would_repair_log(node) {
                self.world.corrupt(node, Fault::LogRot);
            }
            self.send_until("the log is repaired", |run| !run.world.would_repair_log(node));
        }
        self.settle();
        self.world.caught_up
    }
}
