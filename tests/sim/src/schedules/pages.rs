//! Schedules about a backlog: its page files are damaged, its transfer is slow, its holders fill up. They need tiny
//! pages.

use std::time::Duration;

use logic::io::events::SnapshotFile;
use proto::client::ClientRequest;
use proto::ids::{NodeId, RequestId};

use crate::faults::Fault;
use crate::scenario::Run;

impl Run {
    /// One copy of every page is damaged on every node. Nothing waits for that, and the files are replaced.
    pub fn one_copy_of_all_pages_is_corrupted(&mut self, copy: u8) {
        self.pile_up(40);
        for node in self.world.nodes() {
            self.corrupt_pages(node, &[copy]);
            self.restart_now(node);
            assert!(self.world.raft_status(node).is_some_and(|raft_status| !raft_status.is_repairing));
        }
        self.until_pages_are_sound();
        self.receive_all();
    }

    /// Both copies are damaged on all nodes but one, which has the names.
    pub fn pages_come_back_from_another_node(&mut self) {
        self.pile_up(40);
        for node in self.world.nodes()[1..].iter() {
            self.corrupt_pages(*node, &[0, 1]);
        }
        self.until_pages_are_sound();
        self.until_nothing_is_reported();
        for node in self.world.nodes() {
            self.restart_now(node);
        }
        self.receive_all();
    }

    /// No node has the names. The images wait until the files are back; an operator's order before that was known does
    /// nothing.
    pub fn images_wait_for_their_names(&mut self) {
        self.pile_up(40);
        let node = self.world.nodes()[0];
        let backup = self.node(node).group.snapshots.whole.clone();
        for node in self.world.nodes() {
            self.corrupt_pages(node, &[0, 1]);
        }
        self.ask_node(node, ClientRequest::GiveUp { request: RequestId(1), node });
        self.set_receivers_away(false);
        self.eventually("the loss is reported", |run| run.condition_of(node).stranded > 0);
        assert!(self.world.checks.state().counts().2 > 0);
        for (file, bytes) in &mut self.node(node).group.snapshots.whole {
            if let Some(intact) = backup.get(file) {
                bytes.clone_from(intact);
            }
        }
        self.receive_all();
        self.until_nothing_is_reported();
    }

    /// Only a node that is cut off has the names. An operator's order does not give them up.
    pub fn names_wait_for_an_absent_node(&mut self) {
        self.pile_up(40);
        let nodes = self.world.nodes();
        self.world.isolate(nodes[0], true);
        for node in nodes[1..].iter() {
            self.corrupt_pages(*node, &[0, 1]);
        }
        self.eventually("the loss is reported", |run| run.condition_of(nodes[1]).stranded > 0);
        self.ask_node(nodes[1], ClientRequest::GiveUp { request: RequestId(1), node: nodes[1] });
        assert!(self.condition_of(nodes[1]).stranded > 0);
        self.world.isolate(nodes[0], false);
        self.until_nothing_is_reported();
        self.receive_all();
    }

    /// A node with a slow disk receives a snapshot while the others make many more. It needs only one for its
    /// descriptions.
    pub fn transfer_outlasts_newer_snapshots(&mut self) {
        self.pile_up(40);
        let leader = self.world.leader();
        let away = self.world.nodes().into_iter().find(|node| Some(*node) != leader).expect("there are others");
        self.world.isolate(away, true);
        self.pile_up(200);
        let before = self.world.caught_up;
        self.world.isolate(away, false);
        let snapshots = self.world.snapshots;
        while self.world.caught_up == before {
            assert!(self.world.snapshots < snapshots + 200, "the transfer never ends");
            self.world.slow(away, Duration::from_secs(1));
            for _ in 0..5 {
                self.submit_one(10);
            }
            self.pass(Duration::from_millis(50));
        }
        assert!(self.world.snapshots > snapshots + 6, "too few were made meanwhile");
        self.pass(Duration::from_secs(10));
        assert_eq!(self.world.caught_up, before + 1, "the log after the snapshot was kept, too");
        self.receive_all();
    }

    /// A holder is cut off before it hears that an image is accepted, and learns that from a snapshot. It keeps the
    /// bytes until the walk over its claims has reached them.
    pub fn claim_comes_from_a_snapshot(&mut self) {
        self.pile_up(200);
        let leader = self.world.leader();
        let before = self.world.checks.state().images().stored_per_node();
        self.submit_one(100);
        while self.world.checks.state().images().stored_per_node() == before {
            self.step();
        }
        let mut holders =
            self.world.checks.state().images().stored_per_node().into_iter().filter(|stored| !before.contains(stored));
        let (away, _) = holders.find(|(node, _)| Some(*node) != leader).expect("it has two copies");
        self.world.isolate(away, true);
        self.pile_up(200);
        let caught_up = self.world.caught_up;
        let finished_at = self.world.finished_at.get(&away).copied();
        self.world.isolate(away, false);
        self.eventually("it installs a snapshot", |run| run.world.caught_up > caught_up);
        self.pass(Duration::from_secs(10));
        assert_eq!(self.world.finished_at.get(&away).copied(), finished_at, "{away} dropped an accepted copy");
        self.receive_all();
    }

    /// One inbox gets more than its holders keep up with, though they are no slower than the others. Then all nodes
    /// store for it.
    pub fn busy_inbox_is_spread(&mut self) {
        self.pile_up(20);
        let nodes = self.world.nodes();
        assert!(self.world.checks.state().images().stored_per_node().len() < nodes.len(), "spread without need");
        for node in nodes.iter() {
            self.world.slow_down(*node, Fault::DyingDisk, Duration::from_secs(5));
        }
        // A drive writes 34 such images in each 100 ms.
        for _ in 0..20 {
            for _ in 0..60 {
                self.submit_one(60_000);
            }
            self.pass(Duration::from_millis(100));
        }
        self.eventually("the images are accepted", |run| run.oracle.open() == 0);
        let stored = self.world.checks.state().images().stored_per_node();
        assert!(stored.len() == nodes.len() && self.world.checks.marked_slow == 0, "{stored:?}");
        self.receive_all();
    }

    /// A node's disk fills up. Its copies move to the others, and new ones avoid it.
    pub fn full_node_is_relieved(&mut self) {
        self.pile_up(20);
        let full = self.world.checks.fullest().0;
        self.world.fill(full, true);
        let is_empty =
            |run: &mut Run| run.world.checks.state().images().stored_per_node().iter().all(|(node, _)| *node != full);
        self.eventually("its copies have moved", is_empty);
        self.submit_one(10);
        while self.oracle.open() > 0 {
            self.pass(Duration::from_millis(1));
            assert!(is_empty(self));
        }
        self.receive_all();
    }

    /// Images wait, and snapshots have their descriptions if the segments are small.
    pub(crate) fn pile_up(&mut self, count: u64) {
        self.set_receivers_away(true);
        self.pass(Duration::from_secs(3));
        for _ in 0..count {
            self.submit_one(100);
            self.pass(Duration::from_millis(50));
        }
        self.eventually("the images are accepted", |run| run.oracle.open() == 0);
        self.pass(Duration::from_secs(1));
    }

    fn corrupt_pages(&mut self, node: NodeId, copies: &[u8]) {
        let files = self.node(node).group.snapshots.whole.iter_mut();
        let chosen = files.filter(|(file, _)| matches!(file, SnapshotFile::Pages(_, copy) if copies.contains(copy)));
        for (_, bytes) in chosen {
            bytes.fill(0x55);
        }
        assert!(self.world.snapshots_of(node).1 > 0, "{node} has no pages");
    }

    fn until_pages_are_sound(&mut self) {
        self.eventually("the files are replaced", |run| {
            run.world.nodes().iter().all(|node| run.world.snapshots_of(*node) == (2, 0))
        });
    }
}
