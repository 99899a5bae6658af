//! Health must be true: what it says that the cluster survives is compared with what lies on the disks.

use std::collections::{BTreeMap, BTreeSet};

use client::health::{Findings, Health, Obstacle, State};
use proto::client::{ClientReply, ClientRequest, NodeStatus, Target};
use proto::condition::{Condition, LATELY_SECONDS};
use proto::error::Refusal;
use proto::ids::{Address, CoreId, LogIndex, NodeId, ObjectId, RequestId};
use proto::members::{ClusterChange, Seat};

use crate::faults::{Fault, Mask};
use crate::scenario::{Done, Run};
use crate::user::hello;
use crate::world::Heard;

const SECOND_US: u64 = 1_000_000;
/// By then passing faults have ended, and a scrub has read everything since.
const NOTICED_US: u64 = 40 * SECOND_US;
/// Verdicts that are checked while the cluster mends itself.
const VERDICTS_MAX: u64 = 30;
/// Each of these costs copies.
const HARM: [Fault; 5] = [Fault::ChunkRot, Fault::BadSectors, Fault::FailedDrive, Fault::Emptied, Fault::GivenUp];

impl Run {
    /// Images wait while things go wrong. No copy is replaced until the faults are noticed, as on drives that take hours to fill.
    pub fn audit(&mut self, mask: Mask) -> Done {
        self.send_away(true);
        self.submit(6);
        self.pass(SECOND_US);
        self.world.cut_fetches(true);
        let harm = HARM[self.weather.within(0, HARM.len() as u64) as usize];
        // No scrub reads the tables of chunk files, so only a start notices `IndexRot`.
        self.torment(
            mask.without(Fault::Overload).without(Fault::Unregistered).without(Fault::IndexRot),
            Mask::of(&[harm]),
            1,
        );
        self.world.rates = Default::default();
        self.pass(NOTICED_US);
        self.check_verdict();
        self.world.cut_fetches(false);
        for verdict in 0..VERDICTS_MAX {
            if self.check_verdict() == State::Healthy {
                break;
            }
            self.pass(verdict * 10_000);
        }
        self.send_away(false);
        self.settle()
    }

    /// Zones are named so that all copies of the waiting images are in one. Each image must get one outside it.
    pub fn zones_are_named_while_images_wait(&mut self) -> Done {
        self.warm_up();
        self.settle();
        self.send_away(true);
        (0..6).for_each(|_| self.submit_one(100_000));
        self.pass(SECOND_US);
        let (_, crowded) = self.sound_copies().pop_first().expect("images wait");
        for node in self.world.nodes() {
            let zone = if crowded.contains(&node) { "north" } else { "south" };
            self.change(ClusterChange::Seat(Seat { node, weight: None, zone: Some(zone.to_owned()) }));
        }
        self.pass(10 * SECOND_US);
        for (record, nodes) in self.sound_copies() {
            assert!(!nodes.is_subset(&crowded) && nodes.len() == crowded.len(), "{record} is on {nodes:?}");
        }
        assert_ne!(self.check_verdict(), State::Healthy, "one of two zones has most voters");
        self.send_away(false);
        self.settle()
    }

    fn check_verdict(&mut self) -> State {
        let before = self.sound_copies();
        let answers = self.survey();
        let found = Findings::new(answers.iter().map(|(status, condition)| (status, condition)));
        let health = Health::judge(&found);
        let is_healthy = health.state == State::Healthy && self.world.checks.copies() >= 2;
        let spared = health.survives.nodes.max(is_healthy.into());
        let mut stoppable = self.world.nodes();
        stoppable.retain(|node| Obstacle::to_stopping(&found, *node).is_empty());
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
                |at: &Address| self.world.nodes[&at.node].has_sound(at.core, ObjectId { image, fingerprint });
            Some((record, holders.iter().map(|holder| holder.address).filter(is_sound).map(|at| at.node).collect()))
        };
        self.world.checks.history.needed.keys().filter_map(copies_of).collect()
    }

    /// A gateway reports senders that it has refused. The status shows each once, and only for a while.
    pub fn refusals_are_shown_and_forgotten(&mut self) {
        let shown = |run: &mut Run| -> Vec<(Refusal, u64)> {
            let conditions = run.survey().into_iter().map(|(_, condition)| condition);
            conditions.flat_map(|condition| condition.refused_lately).collect()
        };
        self.pass(3 * SECOND_US);
        self.tell_any_node(ClientRequest::CountRefusals { refusal: Refusal::NoSpace, times: 7 });
        self.pass(3 * SECOND_US);
        assert_eq!(shown(self), [(Refusal::NoSpace, 7)]);
        self.pass((LATELY_SECONDS + 15) * SECOND_US);
        assert_eq!(shown(self), []);
    }

    /// Asks all nodes at once, as `helio status` does.
    pub(crate) fn survey(&mut self) -> Vec<(NodeStatus, Condition)> {
        let mut conns = Vec::new();
        for node in self.world.nodes() {
            let conn = self.world.connect(Address { node, core: CoreId(0) }, hello(Target::Any));
            self.world.request(conn, ClientRequest::Status { request: RequestId(1) }, None);
            conns.push(conn);
        }
        let deadline_us = self.world.now_us + 10_000;
        let mut answers = Vec::new();
        while answers.len() < conns.len() && self.world.now_us < deadline_us {
            for heard in self.step() {
                if let Heard::Reply(conn, ClientReply::Status { status, condition: Some(condition), .. }, _) = heard
                    && conns.contains(&conn)
                {
                    answers.push((*status, *condition));
                }
            }
        }
        conns.into_iter().for_each(|conn| self.world.hang_up(conn));
        answers
    }
}
