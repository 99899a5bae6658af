//! Checks the health report: the failures that it says the cluster survives are compared with what is on the disks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use heliograph::health::{Health, HealthState, Observations, StopBlocker};
use proto::client::{ClientReply, ClientRequest, CoreSelector, NodeStatus};
use proto::cluster_change::{ClusterChange, SeatChange};
use proto::condition::{NodeCondition, RECENT_REFUSALS_SECONDS};
use proto::ids::{CoreAddress, CoreId, LogIndex, NodeId, ObjectId, RequestId};
use proto::refusal::Refusal;

use crate::faults::{Fault, FaultMask};
use crate::scenario::{Run, RunSummary};
use crate::users::transfers::hello;
use crate::world::ClientEvent;

/// By then passing faults have ended, and a scrub has read everything since.
const NOTICE_TIME: Duration = Duration::from_secs(40);
/// Verdicts that are checked while the cluster mends itself.
const VERDICTS_MAX: u64 = 30;
/// Each of these costs copies.
const HARM: [Fault; 5] = [Fault::ChunkRot, Fault::BadSectors, Fault::FailedDrive, Fault::Emptied, Fault::GivenUp];

impl Run {
    /// Images wait while things go wrong. No copy is replaced until the faults are noticed, as on drives that take
    /// hours to fill.
    pub fn audit(&mut self, mask: FaultMask) -> RunSummary {
        self.set_receivers_away(true);
        self.submit(6);
        self.pass(Duration::from_secs(1));
        self.world.cut_fetches(true);
        let harm = HARM[self.fault_random.within(0, HARM.len() as u64) as usize];
        // No scrub reads the tables of chunk files, so only a start notices `IndexRot`.
        self.inject_faults(
            mask.without(Fault::Overload).without(Fault::Unregistered).without(Fault::IndexRot),
            FaultMask::of(&[harm]),
            1,
        );
        self.world.rates = Default::default();
        self.pass(NOTICE_TIME);
        self.check_verdict();
        self.world.cut_fetches(false);
        for verdict in 0..VERDICTS_MAX {
            if self.check_verdict() == HealthState::Healthy {
                break;
            }
            self.pass(Duration::from_millis(verdict * 10));
        }
        self.set_receivers_away(false);
        self.settle()
    }

    /// Zones are named so that all copies of the waiting images are in one. Each image must get one outside it.
    pub fn zones_are_named_while_images_wait(&mut self) -> RunSummary {
        self.warm_up();
        self.settle();
        self.set_receivers_away(true);
        for _ in 0..6 {
            self.submit_one(100_000);
        }
        self.pass(Duration::from_secs(1));
        let (_, crowded) = self.sound_copies().pop_first().expect("images wait");
        for node in self.world.nodes() {
            let zone = if crowded.contains(&node) { "north" } else { "south" };
            self.change(ClusterChange::Seat(SeatChange { node, weight: None, zone: Some(zone.to_owned()) }));
        }
        self.pass(Duration::from_secs(10));
        for (record, nodes) in self.sound_copies() {
            assert!(!nodes.is_subset(&crowded) && nodes.len() == crowded.len(), "{record} is on {nodes:?}");
        }
        assert_ne!(self.check_verdict(), HealthState::Healthy, "one of two zones has most voters");
        self.set_receivers_away(false);
        self.settle()
    }

    fn check_verdict(&mut self) -> HealthState {
        let before = self.sound_copies();
        let answers = self.collect_statuses();
        let found = Observations::new(answers.iter().map(|(status, condition)| (status, condition)));
        let health = Health::from_observations(&found);
        let is_healthy = health.state == HealthState::Healthy && self.world.checks.copies() >= 2;
        let spared = health.survives.nodes.max(is_healthy.into());
        let mut stoppable = self.world.nodes();
        stoppable.retain(|node| StopBlocker::for_stopping(&found, *node).is_empty());
        for (record, mut nodes) in self.sound_copies() {
            // The nodes answered at some time in between.
            nodes.extend(before.get(&record).into_iter().flatten());
            assert!(spared == 0 || nodes.len() > spared, "only {nodes:?} have the image of {record}: {health:?}");
            let is_needed = |node: &NodeId| nodes.iter().eq([node]);
            assert!(
                !stoppable.iter().any(is_needed),
                "only {nodes:?} has the image of {record}, and may be stopped: {health:?}"
            );
            self.survivals += u64::from(is_healthy);
        }
        health.state
    }

    /// For each image whose bytes are needed and not lost, the holders that can read all its bytes.
    pub(crate) fn sound_copies(&self) -> BTreeMap<LogIndex, BTreeSet<NodeId>> {
        let state = self.world.checks.state();
        let copies_of = |&record: &LogIndex| {
            let (image, fingerprint) = state.images().image_at(record)?;
            let holders = state.images().holders_of(record).filter(|holders| !holders.is_empty())?;
            let is_sound =
                |at: &CoreAddress| self.world.nodes[&at.node].has_sound(at.core, ObjectId { image, fingerprint });
            // A node that has rejoined does not count for its former self, even if it was given the bytes.
            let living = holders.iter().filter(|it| state.members().incarnation_of(it.address.node) == it.incarnation);
            Some((record, living.map(|holder| holder.address).filter(is_sound).map(|at| at.node).collect()))
        };
        self.world.checks.history.needed.keys().filter_map(copies_of).collect()
    }

    /// A gateway reports senders that it has refused. The status shows each once, and only for a while.
    pub fn refusals_are_shown_and_forgotten(&mut self) {
        let shown = |run: &mut Run| -> Vec<(Refusal, u64)> {
            let conditions = run.collect_statuses().into_iter().map(|(_, condition)| condition);
            conditions.flat_map(|condition| condition.recent_refusals).collect()
        };
        self.pass(Duration::from_secs(3));
        self.send_to_any_node(ClientRequest::CountRefusals { refusal: Refusal::NoSpace, times: 7 });
        self.pass(Duration::from_secs(3));
        assert_eq!(shown(self), [(Refusal::NoSpace, 7)]);
        self.pass(Duration::from_secs(RECENT_REFUSALS_SECONDS + 15));
        assert_eq!(shown(self), []);
    }

    /// Asks all nodes at once, as `helio status` does.
    pub(crate) fn collect_statuses(&mut self) -> Vec<(NodeStatus, NodeCondition)> {
        let mut conns = Vec::new();
        for node in self.world.nodes() {
            let conn = self.world.connect(CoreAddress { node, core: CoreId(0) }, hello(CoreSelector::Any));
            self.world.request(conn, ClientRequest::Status { request: RequestId(1) }, None);
            conns.push(conn);
        }
        let deadline = self.world.now + Duration::from_millis(10);
        let mut answers = Vec::new();
        while answers.len() < conns.len() && self.world.now < deadline {
            for event in self.step() {
                if let ClientEvent::Reply(conn, ClientReply::Status { status, condition: Some(condition), .. }, _) =
                    event
                    && conns.contains(&conn)
                {
                    answers.push((*status, *condition));
                }
            }
        }
        for conn in conns {
            self.world.hang_up(conn);
        }
        answers
    }
}
