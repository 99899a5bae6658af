//! Lasting network partitions between nodes. The cluster must settle, stay settled, and then be about as quick as
//! before at every node.

use std::time::Duration;

use heliograph::connecting::actions::Routing;
use proto::ids::NodeId;
use proto::time::micros;

use crate::invariants::oracle::WantedDelivery;
use crate::scenario::{Run, RunSummary};
use crate::users::transfers::{SendOutcome, SenderUser};

const SETTLE_TIME: Duration = Duration::from_secs(5);
/// Images from which the usual time at a node is taken.
const SAMPLES: usize = 3;

/// Who does not hear whom.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NetworkCut {
    /// A follower does not hear the leader.
    FromLeader,
    /// The leader does not hear a follower.
    ToLeader,
    /// Both.
    WithLeader,
    /// One follower does not hear another.
    BetweenFollowers,
    /// A follower hears nobody, as behind a closed port.
    DeafFollower,
    /// The leader hears nobody.
    DeafLeader,
}

impl NetworkCut {
    /// All kinds.
    pub const ALL: [NetworkCut; 6] = [
        NetworkCut::FromLeader,
        NetworkCut::ToLeader,
        NetworkCut::WithLeader,
        NetworkCut::BetweenFollowers,
        NetworkCut::DeafFollower,
        NetworkCut::DeafLeader,
    ];
}

impl Run {
    /// Cuts the network while images flow. Only a node that hears nobody may count as down.
    pub fn cut_lasts(&mut self, cut: NetworkCut) -> RunSummary {
        let leader = self.warm_up();
        let nodes = self.world.nodes();
        let usual_us = nodes.iter().map(|node| self.time_sends_at(*node)).sum::<u64>() / nodes.len() as u64;
        let mut followers: Vec<NodeId> = nodes.iter().copied().filter(|node| *node != leader).collect();
        let follower = followers.remove(self.fault_random.within(0, followers.len() as u64) as usize);
        let other = followers[self.fault_random.within(0, followers.len() as u64) as usize];
        let to = |deaf: NodeId| nodes.iter().filter(|node| **node != deaf).map(|node| (*node, deaf)).collect();
        let (pairs, deaf) = match cut {
            NetworkCut::FromLeader => (vec![(leader, follower)], None),
            NetworkCut::ToLeader => (vec![(follower, leader)], None),
            NetworkCut::WithLeader => (vec![(leader, follower), (follower, leader)], None),
            NetworkCut::BetweenFollowers => (vec![(follower, other)], None),
            NetworkCut::DeafFollower => (to(follower), Some(follower)),
            NetworkCut::DeafLeader => (to(leader), Some(leader)),
        };
        for &(from, to) in pairs.iter() {
            self.world.cut(from, to, true);
        }
        self.submit_round(1000);
        self.pass(SETTLE_TIME);

        let raft_status = |run: &Run| (run.world.leader(), run.world.checks.marked_down);
        let settled = raft_status(self);
        for round in 0..4 {
            let members = self.world.checks.ring().members();
            let down: Vec<NodeId> = members.iter().filter(|member| !member.up).map(|member| member.node).collect();
            assert_eq!(down, Vec::from_iter(deaf), "down after the cut {pairs:?}");
            for &node in &nodes {
                let took_us = self.time_sends_at(node);
                assert!(
                    took_us <= 3 * usual_us,
                    "round {round}, cut {pairs:?}: {took_us} us at {node}, usually {usual_us}"
                );
            }
            self.pass(Duration::from_secs(3));
            assert!(self.is_settled(), "not delivered across the cut {pairs:?}: {}", self.report());
            assert_eq!(raft_status(self), settled, "the cluster flaps after the cut {pairs:?}");
        }
        self.settle()
    }

    /// The mean time in which a new sender that knows only this node has an image accepted, over all receivers.
    fn time_sends_at(&mut self, node: NodeId) -> u64 {
        let began = self.world.now;
        let count = SAMPLES * self.names.len();
        for sample in 0..count {
            let receiver = sample % self.names.len();
            let mut sender = SenderUser::at(&mut self.world, "visitor", Routing::Any, node);
            let want = self.oracle.want(WantedDelivery { sender: 0, receivers: vec![receiver], length: 1000 });
            let content = self.oracle.submit(want, self.world.now);
            sender.submit(&mut self.world, content, &self.names[receiver..=receiver], 1000);
            while sender.outcomes.is_empty() {
                assert!(self.world.now < began + Duration::from_secs(60), "nothing is accepted at {node}");
                for event in self.step().iter() {
                    sender.hear(&mut self.world, event);
                }
                sender.tick(&mut self.world);
            }
            assert!(matches!(sender.outcomes[..], [SendOutcome::Accepted(_)]), "an image was not accepted at {node}");
            self.oracle.note(&sender.outcomes[0], self.world.now, Duration::ZERO);
        }
        micros(self.world.now - began) / count as u64
    }
}
