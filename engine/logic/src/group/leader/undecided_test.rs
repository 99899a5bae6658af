use proto::description::Description;
use proto::ids::{
    ClusterId, CoreAddress, CoreId, Fingerprint, Holder, ImageId, Incarnation, LogIndex, NodeId, RequestId, Sequence,
    SessionId,
};
use proto::limits::{HOLDERS_MAX, SESSION_WINDOW};
use proto::peer::Intent;
use proto::record::{Record, RecordBody};
use proto::refusal::Refusal;
use proto::ring::Member;
use proto::time::{Timestamp, micros};

use super::UndecidedImages;
use crate::group::state::{ApplyOutcome, State};
use crate::io::limits::{WITHDRAW_AFTER, WITHDRAW_AFTER_MAX};
use crate::io::replies::ReplyTo;

const BYTES: Fingerprint = Fingerprint { length: 10, checksum: 1 };
const NODES: u64 = HOLDERS_MAX as u64 + 2;

fn apply(state: &mut State, body: RecordBody) -> ApplyOutcome {
    let index = LogIndex(state.applied().0 + 1);
    state.apply(index, &Record { time_ms: 1000, behind_s: 0, body, by: None })
}

/// A cluster with the receiver `a`, and a session.
pub(in crate::group) fn cluster() -> (State, SessionId) {
    let mut state = State::default();
    let member = |node| Member {
        client_address: format!("node{node}:1"),
        peer_address: format!("node{node}:2"),
        ..Member::new(NodeId(node))
    };
    let members = (1..=NODES).map(member).collect();
    apply(
        &mut state,
        RecordBody::Genesis { cluster: ClusterId(7), members, copies: 2, image_bytes_max: 1000, is_new: false },
    );
    apply(&mut state, RecordBody::Register { name: "a".into(), seal: String::new() });
    let ApplyOutcome::SessionOpened(session, ..) =
        apply(&mut state, RecordBody::OpenSession { sender: "cam".into(), key: 1 })
    else {
        panic!("no session");
    };
    state.pretend_base();
    (state, session)
}

fn asker() -> ReplyTo {
    ReplyTo { core: CoreAddress { node: NodeId(1), core: CoreId(0) }, request: RequestId(1) }
}

fn intent(session: SessionId, sequence: u64, low_water: u64, receivers: &[&str]) -> Intent {
    Intent {
        key: 1,
        image: ImageId { session, sequence: Sequence(sequence) },
        low_water: Sequence(low_water),
        fingerprint: BYTES,
        description: Description::named("a.png"),
        receivers: receivers.iter().map(|&name| name.into()).collect(),
        origin: None,
        seals: 0,
        after: None,
        input: None,
        reuses_input: false,
        output: 0,
        proof: 0,
    }
}

fn stored_everywhere(undecided: &mut UndecidedImages, image: ImageId) {
    for node in 1..=NODES {
        let address = CoreAddress { node: NodeId(node), core: CoreId(0) };
        undecided.on_stored(image, BYTES, Holder { address, incarnation: Incarnation(1) }, Timestamp::ZERO);
    }
}

/// A record has space for `HOLDERS_MAX`. Several ingests may have fed more nodes while the image waited for its turn.
#[test]
fn record_names_as_many_holders_as_the_cluster_keeps_copies() {
    let (state, session) = cluster();
    let mut undecided = UndecidedImages::default();
    let mut records = Vec::new();
    let intent = intent(session, 1, 1, &["a"]);
    stored_everywhere(&mut undecided, intent.image);
    assert!(undecided.add_intent(&state, asker(), intent, None, Timestamp::ZERO));
    undecided.advance(&state, session, &mut records);
    let [RecordBody::Ready(ready)] = &records[..] else { panic!("{records:?}") };
    assert_eq!(ready.holders.len(), 2);
}

#[test]
fn image_that_was_only_to_be_refused_is_never_accepted() {
    let (state, session) = cluster();
    let mut undecided = UndecidedImages::default();
    let mut records = Vec::new();
    let intent = intent(session, 1, 1, &[]);
    let image = intent.image;
    stored_everywhere(&mut undecided, image);
    assert!(undecided.begin_refusal(image, Some((asker(), intent)), Timestamp::ZERO));
    undecided.on_ignored(image);
    undecided.advance(&state, session, &mut records);
    assert!(records.is_empty(), "{records:?}");
}

#[test]
fn missing_image_is_waited_for_while_later_ones_arrive_but_not_for_ever() {
    let refused_after = |stored_after: u64| {
        let (state, session) = cluster();
        let mut undecided = UndecidedImages::default();
        (0..).find(|second| {
            let now = Timestamp::from_micros(1 + second * 1_000_000);
            assert!(undecided.add_intent(&state, asker(), intent(session, 2, 1, &["a"]), None, now));
            if *second > stored_after {
                stored_everywhere(&mut undecided, ImageId { session, sequence: Sequence(2) });
            }
            !undecided.sweep(&state, now).is_empty()
        })
    };
    assert_eq!(refused_after(50), Some(50 + WITHDRAW_AFTER.as_secs()));
    assert_eq!(refused_after(u64::MAX), Some(WITHDRAW_AFTER_MAX.as_secs()));
}

/// Its sender had declared everything before it finished. The record that refused it did not say so, and the state
/// could not be read from a snapshot any more.
#[test]
fn image_that_is_refused_for_the_later_ones_stays_within_the_window_of_its_session() {
    let (mut state, session) = cluster();
    let mut undecided = UndecidedImages::default();
    let first = 2 * SESSION_WINDOW;
    let second = 2 * SESSION_WINDOW + 1;
    let mut stuck = Vec::new();
    for now in [1, micros(WITHDRAW_AFTER) + 1].map(Timestamp::from_micros) {
        assert!(undecided.add_intent(&state, asker(), intent(session, second, first, &["a"]), None, now));
        stored_everywhere(&mut undecided, ImageId { session, sequence: Sequence(second) });
        stuck = undecided.sweep(&state, now);
    }
    let image = ImageId { session, sequence: Sequence(first) };
    assert_eq!(stuck, [(image, Sequence(first))]);
    let refused = |low_water| RecordBody::Refused {
        image,
        low_water,
        fingerprint: Fingerprint::default(),
        refusal: Refusal::Withdrawn,
        text: String::new(),
    };
    assert_eq!(apply(&mut state, refused(Sequence(1))), ApplyOutcome::Ignored, "too far ahead");
    assert_eq!(apply(&mut state, refused(stuck[0].1)), ApplyOutcome::Refused);
}

/// Three images, each in a session of its own and after the one before it. All are stored, and none is asked for yet.
fn chain(state: &mut State, undecided: &mut UndecidedImages) -> [Intent; 3] {
    let mut after = None;
    [2, 3, 4].map(|key| {
        let ApplyOutcome::SessionOpened(session, ..) =
            apply(state, RecordBody::OpenSession { sender: "cam".into(), key })
        else {
            panic!("no session");
        };
        let intent = Intent { after, ..intent(session, 1, 1, &["a"]) };
        stored_everywhere(undecided, intent.image);
        after = Some(intent.image);
        intent
    })
}

fn records_after(state: &State, undecided: &mut UndecidedImages, intent: &Intent) -> Vec<RecordBody> {
    let mut records = Vec::new();
    assert!(undecided.add_intent(state, asker(), intent.clone(), None, Timestamp::ZERO));
    undecided.advance(state, intent.image.session, &mut records);
    records
}

#[test]
fn images_of_different_sessions_are_proposed_together_and_count_only_in_their_order() {
    let (mut state, _) = cluster();
    let mut undecided = UndecidedImages::default();
    let [first, second, third] = chain(&mut state, &mut undecided);
    assert_eq!(records_after(&state, &mut undecided, &third), []);
    assert_eq!(records_after(&state, &mut undecided, &second), []);
    let records = records_after(&state, &mut undecided, &first);
    assert_eq!(records.len(), 3);
    assert_eq!(apply(&mut state, records[1].clone()), ApplyOutcome::Ignored);
    for record in records {
        assert!(matches!(apply(&mut state, record), ApplyOutcome::Ready(_)));
    }
}

/// Otherwise the third would pass the first.
#[test]
fn image_after_a_refused_one_waits_until_its_sender_names_another() {
    let (mut state, _) = cluster();
    let mut undecided = UndecidedImages::default();
    let [first, second, third] = chain(&mut state, &mut undecided);
    let image = second.image;
    let low_water = Sequence(1);
    let refusal = Refusal::NoSpace;
    apply(&mut state, RecordBody::Refused { image, low_water, fingerprint: BYTES, refusal, text: String::new() });
    assert_eq!(records_after(&state, &mut undecided, &third), []);
    assert_eq!(records_after(&state, &mut undecided, &Intent { after: Some(first.image), ..third }), []);
    assert_eq!(records_after(&state, &mut undecided, &first).len(), 2);
}
