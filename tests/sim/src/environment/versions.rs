//! Clusters of mixed versions: which program a node runs at each start, and an operator who finishes the upgrade.
//!
//! A node of 0.7.0 is today's logic with `Version::BASE`. The logs of older releases are replayed by
//! `tests/sim/tests/logs.rs`.

use std::time::Duration;

use logic::group::membership::identity::NodeIdentity;
use proto::client::ClientRequest;
use proto::cluster_change::ClusterChange;
use proto::ids::{NodeId, RequestId};
use proto::refusal::Refusal;
use proto::time::Timestamp;
use proto::versions::Version;

use crate::environment::node::SimNode;
use crate::faults::Fault;
use crate::random::Random;
use crate::scenario::Run;
use crate::users::transfers::ask_once;
use crate::world::{World, WorldPlan};

/// Of 100 first starts of a node, and of 100 later ones, so many are with the older program.
const OLDER_PERCENT: (u64, u64) = (40, 20);

/// Chooses the program for each start.
#[derive(Debug)]
pub(crate) struct Programs {
    random: Option<Random>, // none: only today's
    next: Option<Version>,  // for the next start, whatever is drawn
}

impl Programs {
    pub fn new(plan: &WorldPlan) -> Programs {
        Programs { random: if plan.is_mixed { Some(Random::new(plan.seed ^ 0x0001_de57)) } else { None }, next: None }
    }

    /// The program for this start of a node.
    pub fn draw(&mut self, node: &SimNode) -> Version {
        let percent = if node.start <= 1 { OLDER_PERCENT.0 } else { OLDER_PERCENT.1 };
        let is_older = self.random.as_mut().is_some_and(|random| random.chance(percent));
        let drawn = self.next.take().unwrap_or(if is_older { Version::BASE } else { Version::CURRENT });
        // The operator reads why the older one is refused, and starts the newer one.
        drawn.max(node.identity().map_or(Version::BASE, |identity| identity.min_version))
    }
}

impl SimNode {
    /// The identity on its disk.
    pub(crate) fn identity(&self) -> Option<NodeIdentity> {
        NodeIdentity::decode(self.group.identity.as_ref()?).ok()
    }
}

impl World {
    /// From now on every start is with today's program. Older nodes that wait to be admitted are ended, and with
    /// `is_all` the others.
    pub(crate) fn upgrade(&mut self, is_all: bool) {
        self.programs.random = None;
        for id in self.nodes() {
            if self.nodes[&id].version < Version::CURRENT && (is_all || self.raft_status(id).is_none()) {
                self.crash(id, Fault::End);
            }
        }
    }

    /// Whether all nodes that can run do, and the cluster has enabled their version if it can.
    pub(crate) fn is_upgraded(&self) -> bool {
        let is_back = |id: NodeId| self.is_up(id) || self.is_lost(id) || self.is_removed(id);
        let can_report = |id: NodeId| self.raft_status(id).is_some();
        let is_due = self.checks.enabled() < Version::CURRENT && self.checks.members().into_iter().all(can_report);
        self.nodes().into_iter().all(is_back) && !is_due
    }
}

impl Run {
    /// Starts a node again with this program. Its directory must allow that.
    fn run_as(&mut self, id: NodeId, version: Version) {
        self.world.crash(id, Fault::End);
        self.world.programs.next = Some(version);
        self.restarts.remove(&id);
        assert!(self.world.start(id));
        assert_eq!(self.world.nodes[&id].version, version, "{id} cannot go back");
        self.submit(4);
        self.pass(Duration::from_secs(8));
    }

    /// Asks for today's version, until the answer is final.
    fn require(&mut self) -> Result<(), Refusal> {
        let request =
            ClientRequest::ChangeCluster { request: RequestId(1), change: ClusterChange::Require(Version::CURRENT) };
        let mut answers = (0..1000).map(|_| ask_once(&mut self.world, request.clone()));
        let last = answers.find_map(|answer| match answer {
            Ok(_) => Some(Ok(())),
            Err(refusal) => refusal.filter(|refusal| !refusal.is_transient()).map(Err),
        });
        last.expect("a healthy cluster decides")
    }

    /// One node after the other is upgraded, and one goes back meanwhile. The last one is down for long. `false` if the
    /// seed did not draw a cluster whose third node runs 0.7.0.
    pub fn upgrade_with_second_thoughts(&mut self) -> bool {
        let [first, second, third] = [1, 2, 3].map(NodeId);
        if self.world.nodes[&third].version != Version::BASE {
            return false;
        }
        self.run_as(first, Version::CURRENT);
        self.run_as(second, Version::CURRENT);
        self.run_as(first, Version::BASE);
        self.run_as(third, Version::CURRENT);
        self.run_as(third, Version::BASE);
        self.run_as(first, Version::CURRENT);
        self.world.crash(third, Fault::End);
        self.restarts.insert(third, Timestamp::MAX);
        self.pass(Duration::from_secs(20));
        assert_eq!(self.require(), Err(Refusal::VersionUnsupported));
        self.run_as(third, Version::CURRENT);
        assert_eq!((self.require(), self.world.checks.enabled()), (Ok(()), Version::CURRENT));
        for id in [first, second, third] {
            let refusal = self.world.refusal_as(id, Version::BASE).unwrap_or_default();
            assert!(refusal.contains("upgrade the program"), "{id}: {refusal}");
        }
        self.settle();
        true
    }
}
