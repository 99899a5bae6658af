//! A snapshot of another node replaces a node's log. No acknowledged entry may be lost, and a kill must not leave the
//! log in need of repair.

use std::time::Duration;

use logic::group::consensus::RaftStatus;
use logic::io::events::SnapshotFile;
use proto::ids::{LogIndex, NodeId};
use proto::time::Timestamp;

use crate::environment::disk::Tear;
use crate::environment::node::DiskOperation;
use crate::faults::Fault;
use crate::scenario::Run;
use crate::world::WorldEvent;

/// Simulated time within which a lagging node has fetched a snapshot.
const FETCH_TIMEOUT: Duration = Duration::from_secs(20);

impl Run {
    /// A node lags until it needs a snapshot, and ends at every step of the replacement, also when a start continues
    /// it. If the node `has_led`, its log ends with entries that were never committed. Needs small segments.
    pub fn node_ends_while_its_log_is_replaced(&mut self, has_led: bool) {
        self.pile_up(10);
        let leader = self.world.leader();
        let away = self.world.nodes().into_iter().find(|node| (Some(*node) == leader) == has_led).expect("three nodes");
        // One is sealed, one is in use, and one is prepared.
        while self.node(away).group.segments.len() < 3 {
            self.pile_up(10);
        }
        self.world.isolate(away, true);
        for _ in 0..5 {
            self.submit_one(100);
        }
        self.pile_up(200);
        self.world.isolate(away, false);
        let deadline = self.world.now + FETCH_TIMEOUT;
        for fault in [Fault::Power, Fault::Kill, Fault::Power] {
            // A start removes the segments that are left. If there are none, it makes one, which the next start
            // removes.
            while self.world.dropping_flush(away).is_none() {
                assert!(self.world.now < deadline, "{away} does not replace its log");
                let was_bare = self.node(away).group.segments.is_empty();
                self.step();
                if was_bare && !self.node(away).group.segments.is_empty() {
                    self.restart_now(away);
                }
            }
            self.cut_everywhere(away);
            self.world.crash(away, fault);
            assert!(self.world.start(away));
        }
        self.receive_all();
        assert_eq!(self.world.repaired_logs, 0);
    }

    /// While a node writes a fetched snapshot, a new leader sends it the entries themselves, and a later one. That
    /// leader commits by the node's acknowledgement, of which the node does not hear. Needs small segments.
    pub fn entries_overtake_a_fetched_snapshot(&mut self) {
        self.pile_up(10);
        let first = self.world.leader().expect("images were accepted");
        let others = Vec::from_iter(self.world.nodes().into_iter().filter(|node| *node != first));
        let [second, away] = others[..] else { panic!("it takes three nodes") };
        self.node(second).pace.holds_snapshots = true; // So it keeps its entries.
        self.node(away).pace.holds_snapshots = true;
        self.world.isolate(away, true);
        self.pile_up(200);
        while self.newest_snapshot(first) != Some(self.raft_status_of(first).last) {
            self.submit_one(100);
            self.pass(Duration::from_millis(500));
        }
        let snapshot = self.raft_status_of(first).last;
        self.world.cut(first, second, true); // A further entry would tell it what is committed.
        self.world.isolate(away, false);
        self.eventually("the snapshot is fetched", |run| run.is_finishing(away, snapshot));

        self.world.crash(first, Fault::Kill);
        self.restarts.insert(first, Timestamp::MAX);
        self.restart_now(second); // It forgets that its last entry is committed.
        let deadline = self.world.now + FETCH_TIMEOUT;
        while self.raft_status_of(away).last <= snapshot {
            assert!(self.world.now < deadline, "{away} gets no entries: {}", self.report());
            self.step();
        }
        self.world.cut(second, away, true);
        self.pass(Duration::from_millis(20));
        let before = self.raft_status_of(away);
        assert!(before.committed < snapshot && snapshot < self.raft_status_of(second).committed, "{}", self.report());

        for node in others.iter() {
            self.node(*node).pace.holds_snapshots = false;
        }
        self.pass(Duration::from_millis(200));
        assert_eq!(self.raft_status_of(away).last, before.last, "{away} has dropped acknowledged entries");
        self.receive_all();
    }

    fn raft_status_of(&self, node: NodeId) -> RaftStatus {
        self.world.raft_status(node).expect("the node runs")
    }

    fn newest_snapshot(&mut self, node: NodeId) -> Option<LogIndex> {
        self.node(node).group.snapshots.roots().next_back().map(|(index, _)| index)
    }

    fn is_finishing(&self, node: NodeId, snapshot: LogIndex) -> bool {
        self.world.events.values().any(|event| match event {
            WorldEvent::Done { at, done: DiskOperation::SnapshotFinish { file, .. }, .. } => {
                at.node == node && *file == SnapshotFile::Root(snapshot)
            }
            _ => false,
        })
    }

    /// Ends a copy of the node's flush at each of its steps, in each way, and checks what is left.
    fn cut_everywhere(&mut self, node: NodeId) {
        let (writes, first) = self.world.dropping_flush(node).expect("the log is being replaced");
        let writes = writes.to_vec();
        let before = self.node(node).group.clone();
        let torn = [Tear::Power, Tear::KilledDirect, Tear::KilledMapped].map(|tear| (0, tear));
        for (cut, tear) in torn.into_iter().chain((1..before.cuts(Some(first))).map(|cut| (cut, Tear::Whole))) {
            let mut left = before.clone();
            left.cut_flush(&writes, cut, tear, &mut self.world.random);
            self.node(node).group = left;
            let is_whole = self.world.starts_log_repair(node) == Some(false);
            assert!(is_whole, "{node} must heal after cut {cut} ({tear:?}) of a replacement");
        }
        self.node(node).group = before;
    }
}
