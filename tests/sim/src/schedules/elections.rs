//! The leader changes for one cause after the other, and an operator asks why.

use std::time::Duration;

use logic::io::events::Input;
use proto::client::{ClientReply, ClientRequest};
use proto::elections::{Election, ElectionCause, HandOverReason};
use proto::ids::{CoreAddress, CoreId, NodeId, RequestId};

use crate::faults::Fault;
use crate::scenario::Run;
use crate::users::transfers::ask_at;

/// Enough for an election, or for a node to come back.
const STEP: Duration = Duration::from_secs(4);

impl Run {
    /// Every node of a quiet cluster of three tells the cause of each election, even when it has no leader.
    pub fn elections_are_explained(&mut self) {
        let mut leader = self.expect_election(ElectionCause::First);

        self.world.input(CoreAddress { node: leader, core: CoreId(0) }, Input::End);
        leader =
            self.expect_election(ElectionCause::HandOver { former: leader, reason: Some(HandOverReason::Shutdown) });

        // The simulated network reports a refused connection only to a node that sends something.
        self.world.crash(leader, Fault::Kill);
        for node in self.world.nodes().into_iter().filter(|node| *node != leader) {
            self.world.input(CoreAddress { node, core: CoreId(0) }, Input::PeerUnreachable { node: leader });
        }
        leader = self.expect_election(ElectionCause::Unreachable { former: leader });

        self.world.pause_process(leader, STEP / 2);
        self.expect_election(ElectionCause::Silence { former: leader });

        for node in self.world.nodes() {
            self.world.crash(node, Fault::Kill);
        }
        self.start_stopped();
        leader = self.expect_election(ElectionCause::Restart);

        let listed = self.elections_at(leader);
        assert_eq!(listed.len(), 5, "{listed:?}");
        for node in self.world.nodes().into_iter().filter(|node| *node != leader) {
            self.world.crash(node, Fault::Kill);
            self.restarts.insert(node, self.world.now + 2 * STEP);
        }
        self.pass(STEP);
        assert_eq!(self.elections_at(leader), listed);
    }

    /// Waits for a leader and for all nodes. Each must name that leader and this cause last. Returns the leader.
    fn expect_election(&mut self, cause: ElectionCause) -> NodeId {
        self.pass(STEP);
        self.start_stopped();
        self.pass(STEP);
        let leader = self.world.leader().expect("a quiet cluster has a leader");
        for node in self.world.nodes() {
            let listed = self.elections_at(node);
            assert_eq!(
                listed.last().map(|last| (last.leader, last.cause)),
                Some((leader, cause)),
                "{node}: {listed:?}"
            );
        }
        leader
    }

    fn start_stopped(&mut self) {
        for node in self.world.nodes() {
            if !self.world.is_up(node) {
                self.restarts.remove(&node);
                assert!(self.world.start(node), "{node} does not start");
            }
        }
    }

    fn elections_at(&mut self, node: NodeId) -> Vec<Election> {
        let reply = ask_at(&mut self.world, node, ClientRequest::Elections { request: RequestId(1) });
        let Ok(ClientReply::Elections { elections, .. }) = reply else { panic!("{node}: {reply:?}") };
        elections
    }
}
