//! A node ends while a snapshot of another node replaces its log. It has lost nothing, so it must not need healing.

use proto::ids::NodeId;

use crate::disk::Tear;
use crate::faults::Fault;
use crate::scenario::Run;

/// Simulated time within which a lagging node has fetched a snapshot.
const FETCHED_US: u64 = 20_000_000;

impl Run {
    /// A node lags until it needs a snapshot, and ends at every step of the replacement, also when a start continues it. If the
    /// node `has_led`, its log ends with entries that were never committed. Needs small segments.
    pub fn node_ends_while_its_log_is_replaced(&mut self, has_led: bool) {
        self.pile_up(10);
        let leader = self.world.leader();
        let away = self.world.nodes().into_iter().find(|node| (Some(*node) == leader) == has_led).expect("three nodes");
        // One is sealed, one is in use, and one is prepared.
        while self.node(away).group.segments.len() < 3 {
            self.pile_up(10);
        }
        self.world.isolate(away, true);
        (0..5).for_each(|_| self.submit_one(100));
        self.pile_up(200);
        self.world.isolate(away, false);
        let deadline_us = self.world.now_us + FETCHED_US;
        for fault in [Fault::Power, Fault::Kill, Fault::Power] {
            // A start removes the segments that are left. If there are none, it makes one, which the next start removes.
            while self.world.dropping_flush(away).is_none() {
                assert!(self.world.now_us < deadline_us, "{away} does not replace its log");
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
        assert_eq!(self.world.healed, 0);
    }

    /// Ends a copy of the node's flush at each of its steps, in each way, and judges what is left.
    fn cut_everywhere(&mut self, node: NodeId) {
        let (writes, first) = self.world.dropping_flush(node).expect("the log is being replaced");
        let (writes, before) = (writes.to_vec(), self.node(node).group.clone());
        let torn = [Tear::Power, Tear::KilledDirect, Tear::KilledMapped].map(|tear| (0, tear));
        for (cut, tear) in torn.into_iter().chain((1..before.cuts(Some(first))).map(|cut| (cut, Tear::Whole))) {
            let mut left = before.clone();
            left.cut_flush(&writes, cut, tear, &mut self.world.random);
            self.node(node).group = left;
            let is_whole = self.world.starts_healing(node) == Some(false);
            assert!(is_whole, "{node} must heal after cut {cut} ({tear:?}) of a replacement");
        }
        self.node(node).group = before;
    }
}
