#![allow(clippy::unwrap_used)]

use proto::cluster_change::{LeaveMode, SeatChange};
use proto::condition::NodeCondition;
use proto::description::Description;
use proto::ids::{
    ClusterId, CoreAddress, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId,
    Sequence, SessionId,
};
use proto::record::{HolderCopies, Ready, Record, RecordBody};
use proto::ring::Member;
use proto::versions::Version;

use crate::group::state::{ApplyOutcome, State};

const INBOX: InboxId = InboxId(2);
const SESSION: SessionId = SessionId(3);

/// Four nodes, two copies, one image on nodes 1 and 2. Its record has index 4.
fn with_image() -> State {
    let mut state = State::default();
    let members = (1..=4).map(NodeId).map(Member::new).collect();
    apply(
        &mut state,
        RecordBody::Genesis { cluster: ClusterId(7), members, copies: 2, image_bytes_max: 1000, is_new: false },
    );
    apply(&mut state, RecordBody::Register { name: "gallery".to_owned(), seal: String::new() });
    apply(&mut state, RecordBody::OpenSession { sender: "camera".to_owned(), key: 1 });
    apply(
        &mut state,
        RecordBody::Ready(Ready {
            image: ImageId { session: SESSION, sequence: Sequence(1) },
            low_water: Sequence(1),
            fingerprint: Fingerprint { length: 9, checksum: 1 },
            description: Description::named("a"),
            receivers: vec![INBOX],
            holders: vec![holder(1), holder(2)],
            origin: None,
            after: None,
            input: None,
            routed: None,
            output: None,
            worker: 0,
        }),
    );
    state
}

fn holder(node: u64) -> Holder {
    Holder { address: CoreAddress { node: NodeId(node), core: CoreId(0) }, incarnation: Incarnation(1) }
}

fn copies(node: u64) -> HolderCopies {
    HolderCopies { holder: holder(node), records: vec![LogIndex(4)] }
}

fn apply(state: &mut State, body: RecordBody) -> ApplyOutcome {
    state.apply(LogIndex(state.applied().0 + 1), &Record { time_ms: 1, behind_s: 0, body, by: None })
}

fn ring(state: &mut State, node: u64, up: bool) {
    let client_address = String::new();
    let peer_address = String::new();
    let node = NodeId(node);
    let incarnation = Incarnation(1);
    apply(
        state,
        RecordBody::RingChange { node, incarnation, cores: 1, up, client_address, peer_address, rejoin: None },
    );
}

fn gone(state: &mut State, node: u64) -> ApplyOutcome {
    ring(state, node, false);
    apply(state, RecordBody::Gone { node: NodeId(node), incarnation: Incarnation(1) })
}

/// Nodes that have the image, and nodes that are getting it.
fn check(state: &State, whole: &[u64], coming: &[u64]) {
    let nodes = |holders: &[Holder]| holders.iter().map(|holder| holder.address.node.0).collect::<Vec<_>>();
    let holders = &state.images.at(LogIndex(4)).holders;
    assert_eq!((nodes(&holders.complete), nodes(&holders.incoming)), (whole.to_vec(), coming.to_vec()));
}

#[test]
fn image_on_a_node_that_is_down_gets_no_copy_before_the_node_is_gone() {
    let mut state = with_image();
    assert_eq!(state.copies_down(), 0);
    ring(&mut state, 2, false);
    assert_eq!((state.under_replicated(), state.copy_needs(LogIndex(0), 10).0), (0, vec![]));
    assert_eq!(state.copies_down(), 1);
    assert_eq!(apply(&mut state, RecordBody::Copying(copies(3))), ApplyOutcome::Copying(vec![], vec![]));
    gone(&mut state, 2);
    assert_eq!(state.under_replicated(), 1);
    assert_eq!(state.copy_needs(LogIndex(0), 10).0[0].served, [NodeId(1)]);
}

#[test]
fn new_copy_takes_the_place_of_the_gone_one_once_it_is_whole() {
    let mut state = with_image();
    gone(&mut state, 2);
    apply(&mut state, RecordBody::Copying(copies(3)));
    check(&state, &[1, 2], &[3]);
    assert_eq!((state.under_replicated(), state.copy_needs(LogIndex(0), 10).0), (1, vec![]), "one is enough");
    let ApplyOutcome::Copied(freed) = apply(&mut state, RecordBody::Copied(copies(3))) else { panic!() };
    assert_eq!(*freed[0].holders, [holder(2)]);
    check(&state, &[1, 3], &[]);
    assert_eq!(state.under_replicated(), 0);
}

#[test]
fn each_new_copy_takes_the_place_of_one_gone_holder() {
    let mut state = with_image();
    gone(&mut state, 1);
    gone(&mut state, 2);
    apply(&mut state, RecordBody::Copying(copies(3)));
    apply(&mut state, RecordBody::Copying(copies(4)));
    apply(&mut state, RecordBody::Copied(copies(3)));
    check(&state, &[3, 2], &[4]);
    apply(&mut state, RecordBody::Copied(copies(4)));
    check(&state, &[3, 4], &[]);
}

#[test]
fn copy_that_nobody_needs_any_more_is_freed() {
    let mut state = with_image();
    gone(&mut state, 2);
    apply(&mut state, RecordBody::Copying(copies(3)));
    ring(&mut state, 2, true);
    let ApplyOutcome::Copied(freed) = apply(&mut state, RecordBody::Copied(copies(3))) else { panic!() };
    assert_eq!(*freed[0].holders, [holder(3)]);
    check(&state, &[1, 2], &[]);
}

#[test]
fn late_copy_of_a_received_image_changes_nothing() {
    let mut state = with_image();
    gone(&mut state, 2);
    apply(&mut state, RecordBody::Copying(copies(3)));
    let ApplyOutcome::Acked(_, freed) = apply(&mut state, RecordBody::Acked { upto: vec![(INBOX, InboxSeq(1))] })
    else {
        panic!()
    };
    assert_eq!(*freed[0].holders, [holder(1), holder(2), holder(3)]);
    assert_eq!(apply(&mut state, RecordBody::Copied(copies(3))), ApplyOutcome::Copied(vec![]));
    assert_eq!(state.images().image_at(LogIndex(4)), None);
}

#[test]
fn last_holder_stays_while_another_node_copies_from_it() {
    let mut state = with_image();
    gone(&mut state, 2);
    apply(&mut state, RecordBody::Lost(copies(2)));
    apply(&mut state, RecordBody::Copying(copies(3)));
    assert_eq!(apply(&mut state, RecordBody::Lost(copies(1))), ApplyOutcome::Lost(vec![], None));
    check(&state, &[1], &[3]);
    apply(&mut state, RecordBody::Lost(copies(3)));
    apply(&mut state, RecordBody::Lost(copies(1)));
    check(&state, &[], &[]);
    assert_eq!((state.under_replicated(), state.images().damaged()), (0, 1), "a damaged image cannot be copied");
}

#[test]
fn node_that_came_back_is_not_gone() {
    let mut state = with_image();
    ring(&mut state, 2, false);
    ring(&mut state, 2, true);
    assert_eq!(
        apply(&mut state, RecordBody::Gone { node: NodeId(2), incarnation: Incarnation(1) }),
        ApplyOutcome::Ignored
    );
    assert!(!state.members().is_gone(NodeId(2)));
}

#[test]
fn copy_of_a_node_that_is_to_be_left_moves_to_another_one() {
    let mut state = with_image();
    let weigh = |state: &mut State, node, weight| {
        apply(state, RecordBody::Seat(SeatChange { node: NodeId(node), weight: Some(weight), zone: None }))
    };
    weigh(&mut state, 2, 0);
    assert_eq!(
        (state.under_replicated(), state.copy_needs(LogIndex(0), 10).0[0].served.as_slice()),
        (1, &[NodeId(1)][..])
    );
    apply(&mut state, RecordBody::Copying(copies(3)));
    let ApplyOutcome::Copied(freed) = apply(&mut state, RecordBody::Copied(copies(3))) else { panic!() };
    assert_eq!(*freed[0].holders, [holder(2)]);
    check(&state, &[1, 3], &[]);
    // There is no other node for the copies of these two.
    weigh(&mut state, 3, 0);
    weigh(&mut state, 4, 0);
    assert_eq!(state.under_replicated(), 0);
    weigh(&mut state, 1, 0);
    assert_eq!(state.under_replicated(), 0);
    weigh(&mut state, 4, 1);
    assert_eq!(state.under_replicated(), 1, "the only copies are on nodes that are to be left");
}

#[test]
fn node_that_leaves_keeps_an_image_that_no_other_node_may_take() {
    let mut state = with_image();
    for node in [1, 2].map(NodeId) {
        apply(&mut state, RecordBody::Leave { node, leaving: LeaveMode::Safely });
    }
    for node in [3, 4].map(NodeId) {
        apply(&mut state, RecordBody::Seat(SeatChange { node, weight: Some(0), zone: None }));
    }
    assert_eq!(state.next_holder_removal(LogIndex(0), 10, |_| true), (None, None));
    check(&state, &[1, 2], &[]);
}

/// Gives the nodes these zones; `-` is none.
fn zones(state: &mut State, zones: &str) {
    for (node, zone) in (1..).map(NodeId).zip(zones.split(' ')) {
        apply(state, RecordBody::Seat(SeatChange { node, weight: None, zone: Some(zone.replace('-', "")) }));
    }
}

fn in_zones(names: &str) -> State {
    let mut state = with_image();
    state.cluster.pretend_enabled(Version(9));
    zones(&mut state, names);
    state
}

fn census(state: &State) -> (u8, Vec<(NodeId, u64)>, u64) {
    let mut condition = NodeCondition::default();
    state.count_copies(&mut condition);
    (condition.copies_min, condition.sole_copies, condition.in_one_zone)
}

#[test]
fn only_whole_copies_on_present_incarnations_that_are_up_are_counted() {
    assert_eq!(census(&State::default()), (255, vec![], 0));
    let mut state = with_image();
    assert_eq!(census(&state), (2, vec![], 0));
    let rejoined = RecordBody::RingChange {
        node: NodeId(2),
        incarnation: Incarnation(2),
        cores: 1,
        up: true,
        client_address: String::new(),
        peer_address: String::new(),
        rejoin: Some(5),
    };
    apply(&mut state, rejoined);
    apply(&mut state, RecordBody::Copying(copies(3)));
    assert_eq!(census(&state), (1, vec![(NodeId(1), 1)], 0));
    ring(&mut state, 1, false);
    assert_eq!(census(&state), (0, vec![], 0));
}

/// The copy is freed only when a committed record says that a node in another zone has all the bytes.
#[test]
fn copy_leaves_a_crowded_zone_only_when_another_zone_has_it_whole() {
    let mut state = in_zones("a a a b");
    assert_eq!(census(&state), (2, vec![], 1));
    assert!(state.has_copies_to_move());
    assert_eq!(state.copy_needs(LogIndex(0), 10).0[0].crowded_zone.as_deref(), Some("a"));
    apply(&mut state, RecordBody::Copying(copies(3)));
    apply(&mut state, RecordBody::Copying(copies(4)));
    check(&state, &[1, 2], &[4]);
    assert_eq!(state.copy_needs(LogIndex(0), 10).0, []);
    ring(&mut state, 2, false);
    apply(&mut state, RecordBody::Copied(copies(4)));
    check(&state, &[1, 4], &[]);
    assert_eq!(census(&state), (2, vec![], 0));
    assert!(!state.has_copies_to_move());
}

#[test]
fn moved_copy_that_no_longer_helps_replaces_none() {
    let changes: [fn(&mut State); 3] =
        [|state| zones(state, "a b"), |state| zones(state, "a a b a"), |state| drop(gone(state, 4))];
    for change in changes {
        let mut state = in_zones("a a b b");
        apply(&mut state, RecordBody::Copying(copies(4)));
        change(&mut state);
        apply(&mut state, RecordBody::Copied(copies(4)));
        check(&state, &[1, 2], &[]);
    }
}

#[test]
fn copies_move_only_between_two_named_zones_that_are_up_and_from_version_9_on() {
    let mut older = in_zones("a a b b");
    older.cluster.pretend_enabled(Version(8));
    let mut away = in_zones("a a a b");
    ring(&mut away, 4, false);
    for mut state in [older, away, in_zones("- - - b")] {
        assert!(!state.has_copies_to_move());
        apply(&mut state, RecordBody::Copying(copies(4)));
        check(&state, &[1, 2], &[]);
    }
}

#[test]
fn replaced_holder_stays_until_its_successor_has_the_bytes() {
    let mut state = with_image();
    apply(&mut state, RecordBody::Replacing(copies(3), holder(2)));
    apply(&mut state, RecordBody::Replacing(copies(4), holder(2)));
    check(&state, &[1, 2], &[3]);
    apply(&mut state, RecordBody::Replaced(copies(3), holder(2)));
    check(&state, &[1, 3], &[]);
    apply(&mut state, RecordBody::Replacing(copies(4), holder(2)));
    check(&state, &[1, 3], &[]);
}

#[test]
fn replaced_holder_stays_if_its_successor_fills_another_gap() {
    let mut state = with_image();
    apply(&mut state, RecordBody::Replacing(copies(3), holder(2)));
    apply(&mut state, RecordBody::Lost(copies(1)));
    apply(&mut state, RecordBody::Replaced(copies(3), holder(2)));
    check(&state, &[2, 3], &[]);
}
