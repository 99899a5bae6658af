//! Ports that uploads overrun: messages between nodes come late, and each node knows that its own port is the cause.

use std::time::Duration;

use logic::io::events::Input;
use logic::io::limits::{DOWN_AFTER, TICK};
use proto::ids::{CoreAddress, CoreId, NodeId};

use crate::scenario::Run;

impl Run {
    /// All messages between nodes are held up for `delay`, as after lost packets. The nodes learn of the overrun only
    /// if it `is_noticed`.
    pub fn ports_are_overrun(&mut self, delay: Duration, is_noticed: bool) {
        let nodes = self.world.nodes();
        let noticing = if is_noticed { &nodes[..] } else { &[] };
        self.pass_overrun(noticing, TICK);
        for &from in &nodes {
            for &to in &nodes {
                self.world.clog(from, to, delay);
            }
        }
        self.pass_overrun(noticing, 2 * TICK);
        self.world.heal_network();
        self.pass_overrun(noticing, 2 * delay);
    }

    /// A queue forms before one node, whose own port seems calm to it. Then its packets are lost twice in a row. Nobody
    /// takes it for dead.
    pub fn node_is_behind_a_queue(&mut self, leads: bool) {
        let leader = self.world.leader().expect("the cluster is quiet");
        let (victims, others): (Vec<_>, Vec<_>) =
            self.world.nodes().into_iter().partition(|node| (*node == leader) == leads);
        let victim = victims[0];
        let term = self.world.raft_status(leader).map(|status| status.term);
        self.pass(Duration::from_secs(3));
        for &other in others.iter().chain(&victims[1..]) {
            self.world.clog(other, victim, Duration::from_millis(100));
        }
        self.pass(Duration::from_millis(1600));
        self.hold_up(victim, Duration::from_millis(1500));
        assert_eq!(
            (self.world.raft_status(leader).map(|status| status.term), self.world.checks.marked_down),
            (term, 0)
        );
    }

    /// The leader is cut off while only its port is overrun. The others replace it as soon as ever, and by then it
    /// must serve no receiver.
    pub fn overrun_leader_is_cut_off(&mut self) {
        let old = self.world.leader().expect("the cluster is quiet");
        self.pass_overrun(&[old], DOWN_AFTER);
        self.world.isolate(old, true);
        self.pass_overrun(&[old], DOWN_AFTER + 3 * TICK);
        assert!(!self.world.core(CoreAddress { node: old, core: CoreId(0) }).shard.has_leader(), "{old} still serves");
        self.pass_overrun(&[old], 3 * DOWN_AFTER);
        assert!(self.world.leader().is_some_and(|new| new != old), "{old} was not replaced");
        self.world.heal_network();
    }

    fn pass_overrun(&mut self, nodes: &[NodeId], duration: Duration) {
        for _ in 0..duration.as_micros() / TICK.as_micros() {
            for &node in nodes {
                self.world.input(CoreAddress { node, core: CoreId(0) }, Input::PortOverrun);
            }
            self.pass(TICK);
        }
    }
}
