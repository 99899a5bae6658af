use proto::cluster_change::ClusterChange;
use proto::description::Description;
use proto::grants::{Grant, KeyId};
use proto::ids::{
    CoreAddress, CoreId, Fingerprint, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId, RequestId, Sequence,
    SessionId, Term,
};
use proto::key_restrictions::{SignIn, SignInStep};
use proto::limits::GRANTS_MAX;
use proto::peer::{Intent, LeaderRequest};
use proto::pools::{InboxAction, InboxChange};
use proto::record::{Record, RecordBody};
use proto::time::{Timestamp, WallTime};
use proto::versions::Version;
use proto::workers::WorkerInfo;

use super::{Admitter, Proposer};
use crate::group::consensus::{LogSpace, RequestSink, RoutedRequest};
use crate::group::leader::undecided::tests::cluster;
use crate::group::state::{ApplyOutcome, PoolFeed, State};
use crate::io::events::Now;

/// What a leader proposes for a request, and how many answers it gives at once.
fn admit(body: LeaderRequest) -> (Vec<RecordBody>, usize) {
    let (state, _) = cluster();
    let mut proposer = Proposer::default();
    let mut out = Vec::new();
    let now = Now { mono: Timestamp::from_micros(1), wall: WallTime::from_millis(1) };
    let mut admitter = Admitter { proposer: &mut proposer, state: &state, now, out: &mut out };
    admitter.admit(RoutedRequest {
        origin: CoreAddress { node: NodeId(1), core: CoreId(0) },
        request: RequestId(1),
        hops: 0,
        is_repeat: false,
        body,
        by: None,
    });
    (proposer.due.into_iter().map(|(_, body)| body).collect(), out.len())
}

fn intent(key: u128) -> Intent {
    Intent {
        key,
        image: ImageId { session: cluster().1, sequence: Sequence(1) },
        low_water: Sequence(1),
        fingerprint: Fingerprint { length: 10, checksum: 1 },
        description: Description::named("a.png"),
        receivers: vec!["a".into()],
        origin: None,
        seals: 0,
        after: None,
        input: None,
        reuses_input: false,
        output: 0,
        proof: 0,
    }
}

/// Found by the simulator, seed 5001512: a leader that was deposed while it was paused does not know what came after
/// that.
#[test]
fn nothing_is_denied_that_may_be_in_a_newer_leaders_log() {
    let intent = Intent { image: ImageId { session: SessionId(4), sequence: Sequence(1) }, ..intent(1) };
    let Intent { image, low_water, fingerprint, .. } = intent;
    let withdraw = |if_abandoned: bool| LeaderRequest::Withdraw {
        image,
        low_water,
        fingerprint,
        refusal: proto::refusal::Refusal::NoSpace,
        text: String::new(),
        key: (!if_abandoned).then_some(1),
    };
    let mark = RecordBody::Probe { payload: Vec::new() };
    assert_eq!(admit(LeaderRequest::Intent(intent)), (vec![mark.clone()], 0));
    assert_eq!(admit(withdraw(false)), (vec![mark.clone()], 0));
    assert_eq!(admit(withdraw(true)), (vec![mark], 0));
    // The name may have been removed meanwhile.
    let register = RecordBody::Register { name: "a".into(), seal: String::new() };
    assert_eq!(admit(LeaderRequest::Register { name: "a".into(), seal: String::new() }), (vec![register], 0));
}

#[test]
fn leader_of_an_older_cluster_refuses_requests_until_the_base_is_enabled() {
    let mut feed = PoolFeed::of(true, Default::default()).with(1);
    let mut proposer = Proposer::default();
    assert_eq!((ask_lease(&mut proposer, &feed, 1, 7, 0, false), proposer.has_due()), (1, false));
    feed.apply(RecordBody::Enable { version: Version::BASE, is_new: false });
    assert_eq!((ask_lease(&mut proposer, &feed, 2, 7, 0, false), proposer.has_due()), (0, true));
}

#[test]
fn leader_that_lacks_a_pool_lets_the_log_judge_its_worker() {
    let body = InboxAction::Done { places: vec![InboxSeq(1)] };
    let change = InboxChange { name: "detect".into(), inbox: InboxId(99), body };
    let request = LeaderRequest::ChangeInbox(change.clone(), None);
    assert_eq!(admit(request), (vec![RecordBody::ChangeInbox(change, None)], 0));
}

/// Returns how many answers the leader gives at once.
fn ask_lease(
    proposer: &mut Proposer,
    feed: &PoolFeed,
    request: u64,
    lease: u64,
    wait_ms: u32,
    is_repeat: bool,
) -> usize {
    let body = InboxAction::Lease { lease, lease_ms: 0, place: InboxSeq(0), done: InboxSeq(0), wait_ms };
    let name = feed.state.inboxes().name_of(feed.inbox).unwrap().to_owned();
    let worker = Some(Box::new(WorkerInfo::new("gpu", 0)));
    let body = LeaderRequest::ChangeInbox(InboxChange { name, inbox: feed.inbox, body }, worker);
    let mut out = Vec::new();
    let mut admitter = Admitter { proposer, state: &feed.state, now: Now::default(), out: &mut out };
    admitter.admit(RoutedRequest {
        origin: CoreAddress::default(),
        request: RequestId(request),
        hops: 0,
        is_repeat,
        body,
        by: None,
    });
    out.len()
}

#[test]
fn repeated_lease_is_not_told_that_the_pool_is_empty_while_its_record_is_under_way() {
    let mut feed = PoolFeed::of(true, Default::default()).with(1);
    feed.state.pretend_base();
    let mut proposer = Proposer::default();
    assert_eq!([7, 7, 8].map(|lease| ask_lease(&mut proposer, &feed, lease, lease, 0, false)), [0, 0, 1]);
}

#[test]
fn repeat_that_crosses_the_end_of_its_wait_leases_nothing() {
    // The worker is called, or its time is up.
    for mono_us in [0, 1_000_000] {
        let mut feed = PoolFeed::of(true, Default::default());
        feed.apply(RecordBody::Enable { version: Version::BASE, is_new: false });
        let mut proposer = Proposer::default();
        assert_eq!(ask_lease(&mut proposer, &feed, 1, 7, 1000, false), 0);
        assert_eq!(ask_lease(&mut proposer, &feed, 1, 7, 1000, true), 0, "it still waits");
        let feed = feed.with(1);
        let mut out = Vec::new();
        proposer.tick_inboxes(
            &mut out,
            &feed.state,
            Now { mono: Timestamp::from_micros(mono_us), wall: WallTime::from_millis(0) },
        );
        assert_eq!(out.len(), 1);
        assert_eq!((ask_lease(&mut proposer, &feed, 1, 7, 1000, true), proposer.due.len()), (1, 0), "the repeat");
        assert_eq!((ask_lease(&mut proposer, &feed, 2, 7, 1000, false), proposer.due.len()), (0, 1), "a new request");
        assert_eq!((ask_lease(&mut proposer, &feed, 2, 7, 1000, true), proposer.due.len()), (0, 1), "its repeat");
        let mut successor = Proposer::default();
        assert_eq!((ask_lease(&mut successor, &feed, 1, 7, 1000, true), successor.due.len()), (1, 0), "a new leader");
    }
}

/// Found by the simulator, seed 11069: a new node died before its log was complete, and got a vote that it could never
/// use.
#[test]
fn node_whose_log_lacks_entries_does_not_count_as_up() {
    let back = |is_catching_up: bool| LeaderRequest::MarkUp {
        node: NodeId(2),
        incarnation: Incarnation(1),
        cores: 3,
        client_address: "node2:1".into(),
        peer_address: "node2:2".into(),
        applied: LogIndex(3),
        is_catching_up,
    };
    assert!(matches!(admit(back(false)).0[..], [RecordBody::RingChange { up: true, .. }]));
    assert_eq!(admit(back(true)).0, []);
}

#[test]
fn no_version_is_enabled_while_a_node_is_being_admitted() {
    let client_address = String::new();
    let peer_address = String::new();
    let node = NodeId(20);
    let incarnation = Incarnation(1);
    let rejoin = Some(5);
    let join = RecordBody::RingChange { node, incarnation, cores: 1, up: false, client_address, peer_address, rejoin };
    let mut proposer = Proposer::default();
    proposer.propose(None, join);
    proposer.turn(&mut Vec::new(), LogSpace::Enough, WallTime::ZERO, |_| Ok((Term(1), LogIndex(9))));
    proposer.enable(Version::CURRENT, false);
    assert!(!proposer.is_enabling());
    proposer.on_applied(&mut Vec::new(), &State::default(), LogIndex(9), Term(1), &ApplyOutcome::RingChanged);
    for _ in 0..2 {
        proposer.enable(Version::CURRENT, false);
    }
    assert!(proposer.is_enabling() && proposer.due.len() == 1);
}

#[test]
fn image_is_refused_in_the_session_of_somebody_else_or_after_one_of_a_forgotten_session() {
    let is_refused = |key: u128| admit(LeaderRequest::Intent(intent(key))) == (Vec::new(), 1);
    assert!(!is_refused(1) && is_refused(2));
    let after = Some(ImageId { session: SessionId(1), sequence: Sequence(5) });
    assert_eq!(admit(LeaderRequest::Intent(Intent { after, ..intent(1) })), (Vec::new(), 1));
}

/// A leader gets these changes one turn after the other, and then applies its records. Returns how many it refused.
fn change(state: &mut State, space: LogSpace, changes: &[ClusterChange]) -> usize {
    let mut proposer = Proposer::default();
    let mut out = Vec::new();
    let mut log = Vec::new();
    for change in changes {
        let now = Now { mono: Timestamp::from_micros(1), wall: WallTime::from_millis(state.applied().0) };
        let mut admitter = Admitter { proposer: &mut proposer, state, now, out: &mut out };
        let body = LeaderRequest::ChangeCluster(change.clone());
        admitter.admit(RoutedRequest {
            origin: CoreAddress::default(),
            request: RequestId(1),
            hops: 0,
            is_repeat: false,
            body,
            by: None,
        });
        proposer.turn(&mut out, space, WallTime::ZERO, |records| {
            let first = LogIndex(state.applied().0 + 1 + log.len() as u64);
            log.extend(records.into_iter().map(|record| record.body));
            Ok((Term(1), first))
        });
    }
    for body in log {
        apply(state, body);
    }
    out.len()
}

fn apply(state: &mut State, body: RecordBody) {
    state.apply(LogIndex(state.applied().0 + 1), &Record { time_ms: 1000, behind_s: 0, body, by: None });
}

fn key(number: usize) -> KeyId {
    let mut key = KeyId::default();
    key.0[..size_of::<usize>()].copy_from_slice(&number.to_be_bytes());
    key
}

fn rights(number: usize) -> Grant {
    Grant { key: key(number), name: "camera".into(), administer: true, ..Grant::default() }
}

fn is_revoked(state: &State, number: usize) -> bool {
    state.keys().grants().get(&key(number)).is_some_and(|grant| grant.is_revoked())
}

#[test]
fn no_request_undoes_a_revocation() {
    // Key 1 is a token, key 2 a certificate.
    for number in [1, 2] {
        let revocations = [ClusterChange::Revoke(key(number)), ClusterChange::Grant(Grant::revoked(key(number)))];
        for first in &revocations {
            for second in revocations.iter().chain([&ClusterChange::Grant(rights(number))]) {
                let both = [first.clone(), second.clone()];
                // The second comes before the first is applied, or after it.
                for at_once in [2, 1] {
                    let (mut state, _) = cluster();
                    apply(&mut state, RecordBody::Grant(rights(1)));
                    let refused: usize =
                        both.chunks(at_once).map(|some| change(&mut state, LogSpace::Enough, some)).sum();
                    assert!(is_revoked(&state, number), "{both:?}");
                    assert_eq!(refused, usize::from(!revocations.contains(second)), "{both:?}");
                }
            }
        }
    }
}

#[test]
fn key_can_be_revoked_on_a_full_disk() {
    let (mut state, _) = cluster();
    apply(&mut state, RecordBody::Grant(rights(1)));
    let changes =
        [ClusterChange::Revoke(key(1)), ClusterChange::Grant(Grant::revoked(key(2))), ClusterChange::Grant(rights(3))];
    assert_eq!(change(&mut state, LogSpace::ReserveForLong, &changes), 1);
    assert!(is_revoked(&state, 1) && is_revoked(&state, 2) && state.keys().grants().len() == 2);
}

#[test]
fn only_revoked_tokens_are_evicted_for_other_keys() {
    let (mut state, _) = cluster();
    apply(&mut state, RecordBody::Grant(Grant::revoked(key(0))));
    for number in 1..GRANTS_MAX {
        apply(&mut state, RecordBody::Grant(rights(number)));
    }
    let mut refused = |one: ClusterChange| change(&mut state, LogSpace::Enough, &[one]);
    assert_eq!(refused(ClusterChange::Grant(rights(GRANTS_MAX))), 1);
    assert_eq!(refused(ClusterChange::Revoke(key(9))) + refused(ClusterChange::Revoke(key(5))), 0);
    assert_eq!(refused(ClusterChange::Grant(rights(GRANTS_MAX))), 0);
    assert!(is_revoked(&state, 0) && is_revoked(&state, 5));
    assert!(!state.keys().grants().contains_key(&key(9)) && state.keys().grants().contains_key(&key(GRANTS_MAX)));
}

/// Found by the simulator, seed 64000339.
#[test]
fn token_that_is_derived_anew_is_not_evicted() {
    let (mut state, _) = cluster();
    for number in 0..GRANTS_MAX {
        apply(&mut state, RecordBody::Grant(rights(number)));
    }
    for number in [1, 2] {
        change(&mut state, LogSpace::Enough, &[ClusterChange::Revoke(key(number))]);
    }
    let mut proposer = Proposer::default();
    let mut out = Vec::new();
    let link = |number| SignIn { step: SignInStep::Link, key: key(number), by: key(0), is_by_certificate: false };
    // The first forgets key 1, and the second derives it.
    let links = [GRANTS_MAX, 1].map(|number| LeaderRequest::SignIn(link(number)));
    for body in links.into_iter().chain([LeaderRequest::ChangeCluster(ClusterChange::Grant(rights(GRANTS_MAX + 1)))]) {
        let now = Now { mono: Timestamp::from_micros(1), wall: WallTime::from_millis(1) };
        let mut admitter = Admitter { proposer: &mut proposer, state: &state, now, out: &mut out };
        admitter.admit(RoutedRequest {
            origin: CoreAddress::default(),
            request: RequestId(1),
            hops: 0,
            is_repeat: false,
            body,
            by: None,
        });
    }
    for (_, body) in proposer.due {
        apply(&mut state, body);
    }
    assert!(state.keys().grants().get(&key(1)).is_some_and(|grant| !grant.is_revoked()));
}

/// Replicas of different versions must not diverge.
#[test]
fn records_of_older_leaders_keep_their_meaning() {
    let (mut state, _) = cluster();
    apply(&mut state, RecordBody::Grant(Grant::revoked(key(1))));
    apply(&mut state, RecordBody::Grant(rights(1)));
    assert!(!is_revoked(&state, 1));
    apply(&mut state, RecordBody::Revoke { key: key(1) });
    assert!(state.keys().grants().is_empty());
}
