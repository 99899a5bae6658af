use std::fmt::Write;

use inspect::trace::events::{ImageTrace, LogLocation};
use logic::group::state::State;
use proto::ids::{ClusterId, Fingerprint, ImageId, InboxId, InboxSeq, LogIndex, NodeId, Sequence, SessionId};
use proto::record::{Record, RecordBody};
use proto::refusal::Refusal;
use proto::ring::Member;

use crate::command::trace::print::describe_event;
use crate::fake_log;

/// The second of its session.
const IMAGE: ImageId = ImageId { session: SessionId(4), sequence: Sequence(2) };

fn genesis() -> RecordBody {
    let member = Member::new(NodeId(1));
    RecordBody::Genesis {
        cluster: ClusterId(7),
        members: vec![member],
        copies: 1,
        image_bytes_max: 1000,
        is_new: false,
    }
}

fn register(name: &str) -> RecordBody {
    RecordBody::Register { name: name.to_owned(), seal: String::new() }
}

fn session() -> RecordBody {
    RecordBody::OpenSession { sender: "camera".to_owned(), key: 1 }
}

fn ready(sequence: u64, receivers: &[u64]) -> RecordBody {
    fake_log::ready(4, sequence, receivers)
}

fn acked(upto: &[(u64, u64)]) -> RecordBody {
    RecordBody::Acked { upto: upto.iter().map(|&(inbox, seq)| (InboxId(inbox), InboxSeq(seq))).collect() }
}

/// A log from its first entry on: genesis, gallery as b2, archive as b3, the session s4.
fn begun() -> Vec<(u64, RecordBody)> {
    vec![(1, genesis()), (2, register("gallery")), (3, register("archive")), (4, session())]
}

fn check(entries: &[(u64, RecordBody)], expected: &str) {
    let mut timeline = ImageTrace::new(IMAGE);
    for (index, body) in entries {
        let at = LogLocation { index: *index, term: 1, is_committed: true, time_ms: 0, nodes: vec![NodeId(1)] };
        timeline.on_entry(at, Some(&Ok(Record::new(1000, 1000, body.clone()))));
    }
    assert_eq!(text_of(&timeline), expected.trim());
}

fn text_of(timeline: &ImageTrace) -> String {
    let mut text = timeline.notes.iter().fold(String::new(), |text, note| text + note + "\n");
    for event in &timeline.events {
        writeln!(text, "{} {}", event.at.index, describe_event(&event.kind)).unwrap();
    }
    text.trim().to_owned()
}

#[test]
fn an_image_for_two_is_freed_when_both_have_it() {
    let rest = [
        (5, ready(1, &[2])),
        (6, ready(2, &[2, 3])),
        (7, acked(&[(2, 1)])),
        (8, acked(&[(3, 1)])),
        (9, acked(&[(2, 2), (3, 1)])),
        (10, acked(&[(2, 2)])),
    ];
    check(
        &[begun(), rest.to_vec()].concat(),
        r#"
4 session opened by "camera"
6 ready for gallery (b2) as place 2, archive (b3) as place 1 on n1c0
8 acked by archive (b3), up to place 1
9 acked by gallery (b2), up to place 2
9 freed: all receivers of record 6 have it; n1c0 may free"#,
    );
}

#[test]
fn record_that_does_not_count_is_reported_as_such() {
    let end = RecordBody::EndSession { session: IMAGE.session };
    let rest = [
        (5, ready(2, &[2])),
        (6, ready(1, &[3])),
        (7, ready(2, &[2])),
        (8, ready(2, &[2])),
        (9, end),
        (10, acked(&[(2, 1)])),
    ];
    check(
        &[begun(), rest.to_vec()].concat(),
        r#"
4 session opened by "camera"
5 proposed as ready for gallery (b2): changed nothing
7 ready for gallery (b2) as place 1 on n1c0
8 proposed as ready for gallery (b2): changed nothing
9 session ended by its sender
10 acked by gallery (b2), up to place 1
10 freed: all receivers of record 7 have it; n1c0 may free"#,
    );
}

#[test]
fn refusal_is_reported_with_its_reason() {
    let refused = RecordBody::Refused {
        image: IMAGE,
        low_water: Sequence(1),
        fingerprint: Fingerprint::default(),
        refusal: Refusal::UnknownReceiver,
        text: String::new(),
    };
    let rest = [(5, refused.clone()), (6, refused), (7, RecordBody::ExpireSessions { idle_since_ms: 2000 })];
    check(
        &[begun(), rest.to_vec()].concat(),
        r#"
4 session opened by "camera"
5 refused: a receiver was not registered
7 session ended, unused for too long"#,
    );
}

#[test]
fn a_log_that_does_not_begin_at_1_is_reported_record_by_record() {
    let entries = [
        (6, register("press")),
        (7, ready(2, &[2, 6])),
        (8, acked(&[(2, 17)])),
        (9, acked(&[(2, 18)])),
        (10, ready(2, &[2])),
    ];
    check(
        &entries,
        r#"
entries below 6 are gone: what happened before is not in the log
7 ready for b2, place not known, press (b6), place not known on n1c0
8 first acked after it by b2, up to place 17: it is not known whether that covers the image
10 proposed as ready for b2: changed nothing"#,
    );
}

#[test]
fn a_place_that_is_known_before_a_gap_is_still_known_after_it() {
    let rest = [(5, ready(1, &[3])), (6, ready(2, &[2])), (9, ready(3, &[2])), (10, acked(&[(2, 1)]))];
    check(
        &[begun(), rest.to_vec()].concat(),
        r#"
entries 7 to 8 are in none of the logs: places in inboxes are not known from there on
4 session opened by "camera"
6 ready for gallery (b2) as place 1 on n1c0
10 acked by gallery (b2), up to place 1
10 freed: all receivers of record 6 have it; n1c0 may free"#,
    );
}

/// The state after these entries, as a snapshot has it.
fn state_behind(entries: &[(u64, RecordBody)]) -> State {
    let mut state = State::default();
    for (index, body) in entries {
        state.apply(LogIndex(*index), &Record::new(1000, 1000, body.clone()));
    }
    state
}

#[test]
fn a_snapshot_replaces_the_entries_that_it_covers() {
    let gone = [(5, ready(1, &[2])), (6, ready(2, &[2, 3])), (7, acked(&[(3, 1)]))];
    let gone = [begun(), gone.to_vec()].concat();
    let at = |index| LogLocation { index, term: 1, is_committed: true, time_ms: 0, nodes: vec![NodeId(1)] };
    // The log begins right after the snapshot, before it, or later.
    let cases: [(&[u64], &str); 3] = [
        (
            &[8],
            r#"
entries below 8 are gone: a snapshot covers them
7 snapshot: record 6 waits for gallery (b2) as place 2 on n1c0
9 acked by gallery (b2), up to place 2
9 freed: all receivers of record 6 have it; n1c0 may free"#,
        ),
        (
            &[6, 7, 8],
            r#"
entries below 6 are gone: what happened before is not in the log
6 ready for b2, place not known, b3, place not known on n1c0
7 first acked after it by b3, up to place 1: it is not known whether that covers the image
7 snapshot: record 6 waits for gallery (b2) as place 2 on n1c0
9 acked by gallery (b2), up to place 2
9 freed: all receivers of record 6 have it; n1c0 may free"#,
        ),
        (
            &[],
            r#"
entries below 8 are gone: a snapshot covers them
entry 8 is in none of the logs: places in inboxes are not known from there on
7 snapshot: record 6 waits for gallery (b2) as place 2 on n1c0
9 acked by gallery (b2), up to place 2
9 freed: all receivers of record 6 have it; n1c0 may free"#,
        ),
    ];
    for (log, expected) in cases {
        let mut timeline = ImageTrace::new(IMAGE);
        let entry = |timeline: &mut ImageTrace, index: u64| {
            let body = match index {
                8 => ready(3, &[3]),
                9 => acked(&[(2, 2)]),
                _ => gone[index as usize - 1].1.clone(),
            };
            timeline.on_entry(at(index), Some(&Ok(Record::new(1000, 1000, body))));
        };
        log.iter().filter(|index| **index <= 7).for_each(|index| entry(&mut timeline, *index));
        assert!(timeline.needs_snapshot(7));
        timeline.on_snapshot(at(7), state_behind(&gone));
        assert!(!timeline.needs_snapshot(7) && !timeline.is_state_unknown());
        log.iter().filter(|index| **index > 7).for_each(|index| entry(&mut timeline, *index));
        entry(&mut timeline, 9);
        assert_eq!(text_of(&timeline), expected.trim());
        assert_eq!(timeline.sender.as_deref(), Some("camera"));
    }
}

#[test]
fn a_snapshot_knows_a_finished_image_and_nothing_of_one_that_never_came() {
    let at = LogLocation { index: 9, term: 1, is_committed: true, time_ms: 0, nodes: vec![NodeId(1)] };
    let mut later = ready(5, &[2]);
    if let RecordBody::Ready(ready) = &mut later {
        ready.low_water = Sequence(5);
    }
    let rest = [(5, ready(1, &[2])), (6, ready(2, &[2])), (7, acked(&[(2, 2)])), (8, later)];
    let mut timeline = ImageTrace::new(IMAGE);
    timeline.on_snapshot(at.clone(), state_behind(&[begun(), rest.to_vec()].concat()));
    let printed = "entries below 10 are gone: a snapshot covers them\n9 snapshot: its sender needs no answer any more";
    assert_eq!(text_of(&timeline), printed);
    let mut timeline = ImageTrace::new(IMAGE);
    timeline.on_snapshot(at, state_behind(&begun()));
    assert!(timeline.events.is_empty());
}

#[test]
fn other_images_leave_no_trace() {
    let rest = [(5, ready(1, &[2])), (6, acked(&[(2, 1)]))];
    check(&[begun(), rest.to_vec()].concat(), "4 session opened by \"camera\"");
}
