//! What can go wrong with a batch, at the leader.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use proto::cluster_change::ClusterSettings;
use proto::description::Description;
use proto::ids::{
    CoreAddress, CoreId, Fingerprint, Holder, ImageId, InboxSeq, Incarnation, LogIndex, NodeId, RequestId, Sequence,
    SessionId, Term,
};
use proto::intent_batches::IntentRun;
use proto::peer::{Intent, LeaderReply, LeaderRequest, PeerMessage};
use proto::record::{Record, RecordBody};
use proto::refusal::Refusal;
use proto::time::{Timestamp, WallTime, micros};
use proto::versions::Version;

use crate::group::consensus::{LogSpace, RequestSink, RoutedRequest};
use crate::group::leader::admission::{Admitter, Proposer};
use crate::group::leader::undecided::tests::cluster;
use crate::group::state::State;
use crate::io::events::{Effect, Now};
use crate::io::limits::TICK;
use crate::io::usage::ShardUsage;

const NOW: Now = Now { mono: Timestamp::from_micros(1), wall: WallTime::from_millis(1) };

struct TestLeader {
    state: State,
    session: SessionId,
    proposer: Proposer,
    /// Proposed, and not applied yet.
    log: Vec<RecordBody>,
    out: Vec<Effect>,
}

fn holder(node: u64, incarnation: u32) -> Holder {
    Holder { address: CoreAddress { node: NodeId(node), core: CoreId(0) }, incarnation: Incarnation(incarnation) }
}

impl TestLeader {
    fn new() -> TestLeader {
        let (state, session) = cluster();
        let mut leader = TestLeader { state, session, proposer: Proposer::default(), log: Vec::new(), out: Vec::new() };
        leader.propose(RecordBody::Enable { version: Version::BASE, is_new: false });
        leader.commit();
        leader
    }

    /// Each image is as long as its sequence, which is also its request.
    fn run(&self, sequences: RangeInclusive<u64>) -> IntentRun {
        let intent = |sequence: u64| Intent {
            key: 1,
            image: ImageId { session: self.session, sequence: Sequence(sequence) },
            low_water: Sequence(1),
            fingerprint: Fingerprint { length: sequence, checksum: 1 },
            description: Description::named("a.png"),
            receivers: vec!["a".into()],
            origin: None,
            seals: 0,
            after: None,
            input: None,
            reuses_input: false,
            output: 0,
            proof: 0,
        };
        let first = *sequences.start();
        let holders = vec![holder(1, 1), holder(2, 1)];
        let mut run =
            IntentRun { intent: intent(first), request: RequestId(first), holders: holders.clone(), rest: Vec::new() };
        for sequence in sequences.skip(1) {
            run.push(RequestId(sequence), &intent(sequence), holders.clone());
        }
        run
    }

    fn admit(&mut self, ingest: u64, body: LeaderRequest) {
        let mut admitter = Admitter { proposer: &mut self.proposer, state: &self.state, now: NOW, out: &mut self.out };
        admitter.admit(RoutedRequest {
            origin: holder(ingest, 1).address,
            request: RequestId(1000),
            hops: 0,
            is_repeat: false,
            body,
            by: None,
        });
        self.turn();
    }

    fn send(&mut self, ingest: u64, run: IntentRun) {
        self.admit(ingest, LeaderRequest::Batch { runs: vec![run] });
    }

    fn propose(&mut self, body: RecordBody) {
        self.proposer.propose(None, body);
        self.turn();
    }

    fn turn(&mut self) {
        let first = LogIndex(self.state.applied().0 + 1 + self.log.len() as u64);
        self.proposer.turn(&mut self.out, LogSpace::Enough, WallTime::ZERO, |records| {
            self.log.extend(records.into_iter().map(|record| record.body));
            Ok((Term(1), first))
        });
    }

    /// Applies all records, and those that follow from them.
    fn commit(&mut self) {
        while !self.log.is_empty() {
            for body in std::mem::take(&mut self.log) {
                let index = LogIndex(self.state.applied().0 + 1);
                let record = Record::new(1000, 1000, body);
                let outcome = self.state.apply(index, &record);
                self.proposer.on_image(&mut self.out, &self.state, &record.body, &outcome);
                self.proposer.on_applied(&mut self.out, &self.state, index, Term(1), &outcome);
            }
            self.proposer.acceptances.flush(&mut self.out);
            self.turn();
        }
    }

    /// What an ingest was told, by sequence.
    fn reply(&self, ingest: u64) -> BTreeMap<u64, Result<LogIndex, Refusal>> {
        let mut reply = BTreeMap::new();
        for effect in &self.out {
            let Effect::Send { to, message, .. } = effect else { panic!("{effect:?}") };
            match message {
                _ if to.node != NodeId(ingest) => {}
                PeerMessage::AcceptedBatch(all) => {
                    reply.extend(all.iter().map(|(request, index, _)| (request.0, Ok(index))))
                }
                PeerMessage::Reply { request, body: LeaderReply::Ready { index, .. } } => {
                    reply.insert(request.0, Ok(*index));
                }
                PeerMessage::Reply { request, body: LeaderReply::Refused { refusal, .. } } => {
                    reply.insert(request.0, Err(*refusal));
                }
                other => panic!("{other:?}"),
            }
        }
        reply
    }

    fn refusals(&self, ingest: u64) -> Vec<Option<Refusal>> {
        self.reply(ingest).into_values().map(Result::err).collect()
    }

    /// The sequences that wait for their receiver, in the order of their records.
    fn waiting(&self) -> Vec<u64> {
        self.state.images().undelivered().map(|(_, image)| image.sequence.0).collect()
    }

    fn undecided(&self) -> u64 {
        self.proposer.add_usage(ShardUsage::default()).undecided
    }
}

#[test]
fn runs_whose_turn_it_is_never_wait_and_share_one_answer() {
    let mut leader = TestLeader::new();
    leader.send(1, leader.run(1..=3));
    leader.proposer.sweep_undecided(&leader.state, NOW);
    leader.send(1, leader.run(4..=5));
    assert_eq!((leader.log.len(), leader.undecided()), (5, 0));
    leader.commit();
    assert_eq!((leader.waiting(), leader.refusals(1), leader.out.len()), (vec![1, 2, 3, 4, 5], vec![None; 5], 1));
}

#[test]
fn run_that_comes_early_waits_for_the_one_before_it() {
    let mut leader = TestLeader::new();
    leader.send(1, leader.run(3..=4));
    assert_eq!((leader.log.len(), leader.undecided()), (0, 2));
    leader.send(1, leader.run(1..=2));
    leader.commit();
    assert_eq!((leader.waiting(), leader.refusals(1), leader.out.len()), (vec![1, 2, 3, 4], vec![None; 4], 1));
}

#[test]
fn report_of_a_holder_that_has_rejoined_since_does_not_count() {
    for is_known in [false, true] {
        let mut leader = TestLeader::new();
        let client_address = "node2:1".to_owned();
        let peer_address = "node2:2".to_owned();
        let node = NodeId(2);
        let incarnation = Incarnation(2);
        let rejoin = Some(5);
        let up = true;
        leader.propose(RecordBody::RingChange {
            node,
            incarnation,
            cores: 1,
            up,
            client_address,
            peer_address,
            rejoin,
        });
        if is_known {
            leader.commit();
        }
        leader.send(1, leader.run(1..=2));
        leader.commit();
        assert_eq!((leader.waiting(), leader.refusals(1)), (vec![], vec![]));
        for (image, own) in leader.run(1..=2).into_images().1 {
            leader.proposer.on_stored(&leader.state, image, own.fingerprint, holder(3, 1), NOW);
        }
        leader.turn();
        leader.commit();
        assert_eq!((leader.waiting(), leader.refusals(1)), (vec![1, 2], vec![None; 2]));
    }
}

#[test]
fn batch_that_overlaps_an_earlier_one_gets_the_same_records() {
    for (is_applied, is_new_leader) in [(false, false), (true, false), (false, true), (true, true)] {
        let mut leader = TestLeader::new();
        leader.send(1, leader.run(1..=4));
        if is_new_leader {
            leader.proposer = Proposer::default();
        }
        if is_applied {
            leader.commit();
        }
        leader.send(2, leader.run(3..=6));
        leader.commit();
        leader.send(1, leader.run(1..=6));
        let first = leader.reply(1);
        let second = leader.reply(2);
        assert_eq!((leader.waiting(), leader.refusals(2)), (vec![1, 2, 3, 4, 5, 6], vec![None; 4]));
        assert!(second.iter().all(|(sequence, reply)| first[sequence] == *reply), "{first:?} {second:?}");
        assert_eq!((leader.log.len(), leader.undecided()), (0, 0));
    }
}

#[test]
fn refused_image_in_the_middle_of_a_run_holds_up_no_other() {
    let expected = |refusal| (vec![1, 3], vec![None, Some(refusal), None]);
    let mut leader = TestLeader::new();
    let mut run = leader.run(1..=3);
    run.rest[0].fingerprint.length = 1001;
    leader.send(1, run);
    leader.commit();
    assert_eq!((leader.waiting(), leader.refusals(1)), expected(Refusal::ImageTooLarge));

    for is_applied in [false, true] {
        let mut leader = TestLeader::new();
        let Intent { image, low_water, fingerprint, .. } = leader.run(2..=2).intent;
        let refusal = Refusal::Withdrawn;
        leader.propose(RecordBody::Refused { image, low_water, fingerprint, refusal, text: String::new() });
        if is_applied {
            leader.commit();
        }
        leader.send(1, leader.run(1..=3));
        leader.commit();
        assert_eq!((leader.waiting(), leader.refusals(1)), expected(refusal));
    }
}

#[test]
fn full_inbox_refuses_one_image_of_a_run_and_takes_the_others() {
    let mut leader = TestLeader::new();
    leader.propose(RecordBody::Set(ClusterSettings { inbox_bytes_max: Some(100), ..ClusterSettings::default() }));
    leader.send(1, leader.run(1..=1));
    leader.commit();
    let mut run = leader.run(2..=4);
    run.rest[0].fingerprint.length = 500;
    leader.send(1, run);
    leader.commit();
    assert_eq!((leader.waiting(), leader.refusals(1)), (vec![1, 2, 4], vec![None, None, Some(Refusal::NoSpace), None]));
}

#[test]
fn run_is_judged_again_if_its_receiver_changes_before_it_is_applied() {
    for comes_back in [false, true] {
        let mut leader = TestLeader::new();
        let inbox = leader.state.inboxes().inbox_of("a").expect("it is registered").0;
        leader.propose(RecordBody::Dropped { inbox, upto: InboxSeq(0), unregister: true });
        if comes_back {
            leader.propose(RecordBody::Register { name: "a".into(), seal: String::new() });
        }
        leader.send(1, leader.run(1..=3));
        leader.commit();
        let expected = match comes_back {
            true => (vec![1, 2, 3], vec![None; 3]),
            false => (vec![], vec![Some(Refusal::UnknownReceiver); 3]),
        };
        assert_eq!((leader.waiting(), leader.refusals(1)), expected);
    }
}

#[test]
fn run_without_enough_holders_waits_for_more() {
    let mut leader = TestLeader::new();
    let mut run = leader.run(1..=2);
    run.forget_holders_on(NodeId(2));
    leader.send(1, run);
    assert_eq!((leader.log.len(), leader.undecided()), (0, 2));
}

#[test]
fn run_in_the_session_of_somebody_else_is_refused() {
    let mut leader = TestLeader::new();
    let mut run = leader.run(1..=2);
    run.intent.key = 2;
    leader.send(1, run);
    assert_eq!((leader.log.len(), leader.refusals(1)), (0, vec![Some(Refusal::NotPermitted); 2]));
}

#[test]
fn acknowledgement_between_batches_waits_for_the_next_one_or_the_next_tick() {
    let mut leader = TestLeader::new();
    let inbox = leader.state.inboxes().inbox_of("a").expect("it is registered").0;
    let ack = |upto| LeaderRequest::Ack { upto: vec![(inbox, InboxSeq(upto))] };
    leader.send(1, leader.run(1..=2));
    leader.commit();
    leader.admit(2, ack(1));
    assert_eq!(leader.log, []);
    leader.send(1, leader.run(3..=3));
    assert!(matches!(leader.log[..], [RecordBody::Ready(_), RecordBody::Acked { .. }]));
    leader.commit();
    leader.admit(2, ack(2));
    leader.proposer.sweep_undecided(&leader.state, Now { mono: Timestamp::from_micros(micros(TICK)), ..NOW });
    leader.turn();
    assert!(matches!(leader.log[..], [RecordBody::Acked { .. }]));
}
