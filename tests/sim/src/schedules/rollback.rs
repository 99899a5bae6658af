//! One of three nodes is rolled back, and builds a divergent log together with the node that was away. The third node
//! has the original log.

use std::time::Duration;

use proto::client::ClientRequest;
use proto::ids::{NodeId, RequestId};
use proto::time::Timestamp;

use crate::faults::Fault;
use crate::scenario::{Run, RunSummary};
use crate::users::transfers::{SenderUser, ask_once};

/// The node with the first history, and the one that was away for it.
const UNTOUCHED: NodeId = NodeId(2);
const ABSENT: NodeId = NodeId(3);

impl Run {
    /// The second history has so many `images`, and then so many further `records`. The untouched node must end with
    /// all that it had, and the others go on.
    pub fn one_node_is_rolled_back(&mut self, images: u64, records: u64) -> RunSummary {
        self.warm_up();
        self.settle();
        self.set_receivers_away(true);
        let backup = self.world.back_up();
        self.keep_down(ABSENT);
        self.write_first_history();

        self.world.astray = Some(UNTOUCHED);
        self.world.restore(backup.without(UNTOUCHED));
        self.keep_down(UNTOUCHED);
        self.restarts.remove(&ABSENT);
        self.set_receivers_away(false);
        self.submit(images);
        self.pass(Duration::from_secs(10));
        let probe = ClientRequest::Probe { request: RequestId(1), payload: vec![7; 1000] };
        for _ in 0..records {
            _ = ask_once(&mut self.world, probe.clone());
        }
        // They forget the checksums before their snapshots.
        self.world.back_up();

        let kept = |run: &Run| {
            let cores = run.world.nodes[&UNTOUCHED].process.as_ref()?;
            let bytes: u64 = cores.iter().map(|core| core.shard.usage().image_bytes).sum();
            Some((cores[0].shard.raft_status()?.applied, bytes))
        };
        self.world.isolate(UNTOUCHED, true);
        self.pass(Duration::from_secs(3));
        self.world.isolate(UNTOUCHED, false);
        // So entries may come before the answer to a comparison.
        self.world.rates.loss = 200;
        let before = kept(self).expect("it has met nobody yet");
        assert!(before.1 > 0, "the witness has no image");
        let began = self.world.now;
        let mut deadline = began + Duration::from_secs(10);
        while self.world.is_up(UNTOUCHED) {
            // A shorter history may end before the untouched node's snapshot, and then has to grow before they can
            // compare.
            if self.world.now >= deadline && self.world.checks.state().applied() < before.0 {
                self.submit(before.0.0);
                deadline += Duration::from_secs(10);
                assert!(self.world.now < began + Duration::from_secs(15), "the second history does not grow");
            }
            assert!(kept(self).is_none_or(|now| now == before), "it had {before:?}, and has {:?}", kept(self));
            assert!(self.world.now < deadline, "the witness still runs\n{}", self.world.describe());
            self.step();
        }
        assert!(!self.world.start(UNTOUCHED), "the witness starts again");
        self.submit(4);
        self.settle()
    }

    fn keep_down(&mut self, node: NodeId) {
        self.world.crash(node, Fault::Kill);
        self.restarts.insert(node, Timestamp::MAX);
    }

    /// Images that the oracle does not know, since the cluster is going to lose them.
    fn write_first_history(&mut self) {
        let mut sender = SenderUser::new(&mut self.world, "first", heliograph::connecting::actions::Routing::Any);
        for content in 1..=10 {
            sender.submit(&mut self.world, 1_000_000 + content, &self.names[..1], 1000);
            while !sender.is_idle() {
                for event in self.step().iter() {
                    sender.hear(&mut self.world, event);
                }
                sender.tick(&mut self.world);
            }
        }
        self.pass(Duration::from_secs(1));
    }
}
