#![allow(clippy::unwrap_used)]

use proto::description::Description;
use proto::ids::{
    ClusterId, CoreAddress, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId,
    Sequence, SessionId,
};
use proto::inboxes::{InboxDropped, InboxStatus};
use proto::limits::{DROP_IMAGES_MAX, INBOXES_MAX, SESSION_WINDOW};
use proto::record::{Ready, Record, RecordBody};
use proto::refusal::Refusal;
use proto::ring::Member;

use super::{AcceptanceStatus, ApplyOutcome, State, content_checksum};

struct StateFixture {
    state: State,
    index: u64,
    time_ms: u64,
    wall_ms: u64,
}

impl StateFixture {
    fn new() -> StateFixture {
        let mut feed = StateFixture { state: State::default(), index: 0, time_ms: 1000, wall_ms: 1000 };
        let members = [1, 2, 3].map(member).to_vec();
        feed.apply(RecordBody::Genesis {
            cluster: ClusterId(7),
            members,
            copies: 2,
            image_bytes_max: 1000,
            is_new: false,
        });
        feed
    }

    fn apply(&mut self, body: RecordBody) -> ApplyOutcome {
        self.index += 1;
        self.state.apply(LogIndex(self.index), &Record::new(self.time_ms, self.wall_ms, body))
    }

    fn register(&mut self, name: &str) -> InboxId {
        match self.apply(RecordBody::Register { name: name.into(), seal: String::new() }) {
            ApplyOutcome::Registered(inbox) => inbox,
            other => panic!("{other:?}"),
        }
    }

    fn session(&mut self) -> SessionId {
        self.session_with(self.index.into())
    }

    fn session_with(&mut self, key: u128) -> SessionId {
        match self.apply(RecordBody::OpenSession { sender: "cam".into(), key }) {
            ApplyOutcome::SessionOpened(session, ..) => session,
            other => panic!("{other:?}"),
        }
    }

    /// For how many receivers the record made the image ready.
    fn ready(&mut self, session: SessionId, sequence: u64, low_water: u64, receivers: &[InboxId]) -> usize {
        self.ready_on(session, (sequence, low_water), receivers, &holders())
    }

    fn ready_on(
        &mut self,
        session: SessionId,
        (sequence, low_water): (u64, u64),
        receivers: &[InboxId],
        holders: &[Holder],
    ) -> usize {
        let outcome = self.apply(RecordBody::Ready(Ready {
            image: ImageId { session, sequence: Sequence(sequence) },
            low_water: Sequence(low_water),
            fingerprint: BYTES,
            description: Description::named("a.png"),
            receivers: receivers.to_vec(),
            holders: holders.to_vec(),
            origin: None,
            after: None,
            input: None,
            routed: None,
            output: None,
            worker: 0,
        }));
        match outcome {
            ApplyOutcome::Ready(ready) => ready.len(),
            ApplyOutcome::Ignored => 0,
            other => panic!("{other:?}"),
        }
    }

    fn refuse(&mut self, session: SessionId, sequence: u64) -> ApplyOutcome {
        let image = ImageId { session, sequence: Sequence(sequence) };
        let low_water = Sequence(1);
        let refusal = Refusal::UnknownReceiver;
        self.apply(RecordBody::Refused { image, low_water, fingerprint: BYTES, refusal, text: String::new() })
    }

    /// How an image stands for a sender that asks with the same name and these receivers.
    fn status_of(
        &self,
        session: SessionId,
        sequence: u64,
        fingerprint: Fingerprint,
        receivers: &[&str],
    ) -> AcceptanceStatus {
        let content = content_checksum(&Description::named("a.png"), receivers.iter().copied(), None);
        let image = ImageId { session, sequence: Sequence(sequence) };
        self.state.acceptance_status(image, Sequence(1), fingerprint, Some(content))
    }

    fn drop_images(&mut self, inbox: InboxId, upto: u64, unregister: bool) -> Option<(InboxDropped, usize)> {
        match self.apply(RecordBody::Dropped { inbox, upto: InboxSeq(upto), unregister }) {
            ApplyOutcome::Dropped(dropped, freed) => dropped.map(|dropped| (dropped, freed.len())),
            other => panic!("{other:?}"),
        }
    }

    fn inbox(&self, inbox: InboxId) -> Vec<(u64, u64)> {
        let entries = self.state.reader().entries_after(inbox, InboxSeq(0), 100);
        entries.iter().map(|entry| (entry.seq.0, entry.image.sequence.0)).collect()
    }
}

const BYTES: Fingerprint = Fingerprint { length: 10, checksum: 1 };

fn member(node: u64) -> Member {
    Member::new(NodeId(node))
}

fn holder(node: u64, incarnation: u32) -> Holder {
    Holder { address: CoreAddress { node: NodeId(node), core: CoreId(0) }, incarnation: Incarnation(incarnation) }
}

fn holders() -> Vec<Holder> {
    vec![holder(1, 1), holder(2, 1)]
}

#[test]
fn image_shows_the_wall_clock_although_log_time_stood_still() {
    let mut feed = StateFixture::new();
    let inbox = feed.register("a");
    let session = feed.session();
    feed.wall_ms = 86_400_000;
    feed.ready(session, 1, 1, &[inbox]);
    assert_eq!(feed.drop_images(inbox, 0, false).map(|(dropped, _)| dropped.left.oldest_ms), Some(86_400_000));
    assert_eq!(feed.state.log_time().as_millis(), 1000);
}

#[test]
fn a_record_that_comes_again_changes_nothing_and_the_retry_gets_the_first_answer() {
    let mut feed = StateFixture::new();
    let gallery = feed.register("gallery");
    let session = feed.session();
    assert_eq!(feed.ready(session, 1, 1, &[gallery]), 1);
    let index = LogIndex(feed.index);
    assert_eq!(feed.ready(session, 1, 1, &[gallery]), 0);
    assert_eq!(feed.status_of(session, 1, BYTES, &["gallery"]), AcceptanceStatus::Ready { index, holders: holders() });
    feed.apply(RecordBody::Acked { upto: vec![(gallery, InboxSeq(1))] });
    assert_eq!(feed.ready(session, 1, 1, &[gallery]), 0, "also after the acknowledgement");
    assert_eq!(feed.status_of(session, 1, BYTES, &["gallery"]), AcceptanceStatus::Ready { index, holders: vec![] });
    assert_eq!(feed.inbox(gallery), []);
    assert_eq!(feed.ready(session, 2, 2, &[gallery]), 1);
    assert_eq!(feed.status_of(session, 1, BYTES, &["gallery"]), AcceptanceStatus::Refused(Refusal::AlreadyFinished));
    assert_eq!(feed.inbox(gallery), [(2, 2)]);
}

#[test]
fn an_image_stands_for_its_bytes_its_name_and_its_receivers() {
    let mut feed = StateFixture::new();
    let a = feed.register("a");
    let _ = feed.register("b");
    let session = feed.session();
    assert_eq!(feed.ready(session, 1, 1, &[a]), 1);
    let other = AcceptanceStatus::Refused(Refusal::DifferentBytes);
    assert_eq!(feed.status_of(session, 1, BYTES, &["a", "b"]), other);
    assert_eq!(feed.status_of(session, 1, BYTES, &["b"]), other);
    assert_eq!(feed.status_of(session, 1, Fingerprint { length: 10, checksum: 2 }, &["a"]), other);
}

#[test]
fn images_of_a_session_are_accepted_in_its_order() {
    let mut feed = StateFixture::new();
    let a = feed.register("a");
    let session = feed.session();
    assert_eq!(feed.ready(session, 2, 1, &[a]), 0, "1 is not decided");
    assert_eq!(feed.state.sessions().next_of(session), Some(Sequence(1)));
    assert_eq!(feed.ready(session, 1, 1, &[a]), 1);
    assert_eq!(feed.refuse(session, 3), ApplyOutcome::Refused);
    assert_eq!(feed.ready(session, 2, 1, &[a]), 1);
    assert_eq!(feed.ready(session, 3, 1, &[a]), 0, "it is refused");
    assert_eq!(feed.ready(session, 4, 1, &[a]), 1);
    assert_eq!(feed.inbox(a), [(1, 1), (2, 2), (3, 4)]);
}

#[test]
fn record_counts_only_if_enough_nodes_have_the_bytes_in_their_present_incarnation() {
    let mut feed = StateFixture::new();
    let a = feed.register("a");
    let session = feed.session();
    for holders in [&[holder(1, 1)][..], &[holder(1, 1), holder(2, 2)], &[holder(1, 1), holder(9, 1)]] {
        assert_eq!(feed.ready_on(session, (1, 1), &[a], holders), 0, "{holders:?}");
    }
    assert_eq!(feed.ready(session, 1, 1, &[a]), 1);
}

#[test]
fn a_retry_that_cannot_be_judged_gets_an_error() {
    let mut feed = StateFixture::new();
    let a = feed.register("a");
    let session = feed.session();
    assert_eq!(feed.status_of(SessionId(99), 1, BYTES, &["a"]), AcceptanceStatus::Refused(Refusal::SessionUnknown));
    assert_eq!(feed.ready(session, 1, 1, &[a]), 1);
    assert_eq!(feed.status_of(session, SESSION_WINDOW, BYTES, &["a"]), AcceptanceStatus::Open);
    let beyond = feed.status_of(session, SESSION_WINDOW + 1, BYTES, &["a"]);
    assert_eq!(beyond, AcceptanceStatus::Refused(Refusal::OutOfWindow));
    feed.time_ms = 9000;
    feed.apply(RecordBody::ExpireSessions { idle_since_ms: 8000 });
    assert_eq!(feed.ready(session, 2, 1, &[a]), 0);
    assert_eq!(feed.status_of(session, 2, BYTES, &["a"]), AcceptanceStatus::Refused(Refusal::SessionUnknown));
}

#[test]
fn a_session_is_found_again_by_its_key_until_it_ends() {
    let mut feed = StateFixture::new();
    let session = feed.session_with(5);
    assert_eq!(feed.session_with(5), session);
    assert_ne!(feed.session_with(6), session);
    feed.apply(RecordBody::EndSession { session });
    assert_eq!(feed.state.sessions().next_of(session), None);
    let anew = feed.session_with(5);
    assert!(anew > session);
    assert_eq!(feed.state.sessions().next_of(anew), Some(Sequence(1)));
}

#[test]
fn an_unknown_receiver_refuses_the_whole_record() {
    let mut feed = StateFixture::new();
    let a = feed.register("a");
    let session = feed.session();
    assert_eq!(feed.ready(session, 1, 1, &[a, InboxId(77)]), 0);
    assert_eq!(feed.inbox(a), []);
}

#[test]
fn bytes_are_freed_with_the_last_receivers_acknowledgement_and_not_before() {
    let mut feed = StateFixture::new();
    let a = feed.register("a");
    let b = feed.register("b");
    let session = feed.session();
    assert!(feed.ready(session, 1, 1, &[a, b]) > 0);
    let image = ImageId { session, sequence: Sequence(1) };
    let index = LogIndex(feed.index);
    match feed.apply(RecordBody::Acked { upto: vec![(a, InboxSeq(1))] }) {
        ApplyOutcome::Acked(acked, freed) => assert_eq!((acked, freed), (vec![(a, InboxSeq(1))], vec![])),
        other => panic!("{other:?}"),
    }
    match feed.apply(RecordBody::Acked { upto: vec![(b, InboxSeq(1))] }) {
        ApplyOutcome::Acked(_, freed) => assert_eq!((freed[0].image, freed[0].index, freed.len()), (image, index, 1)),
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_acknowledgement_is_clamped_to_what_was_assigned() {
    let mut feed = StateFixture::new();
    let a = feed.register("a");
    let session = feed.session();
    assert!(feed.ready(session, 1, 1, &[a]) > 0);
    match feed.apply(RecordBody::Acked { upto: vec![(a, InboxSeq(50))] }) {
        ApplyOutcome::Acked(acked, _) => assert_eq!(acked, vec![(a, InboxSeq(1))]),
        other => panic!("{other:?}"),
    }
    assert!(feed.ready(session, 2, 2, &[a]) > 0);
    assert_eq!(feed.inbox(a), [(2, 2)], "the next image is not acknowledged beforehand");
}

#[test]
fn image_that_is_not_known_yet_is_not_decided() {
    let mut feed = StateFixture::new();
    let image = |session, sequence| ImageId { session: SessionId(session), sequence: Sequence(sequence) };
    let session = feed.session();
    assert!(!feed.state.is_decided(image(session.0, 1)), "never ready");
    assert!(!feed.state.is_decided(image(1000, 1)), "a session beyond what is applied");
    assert!(feed.state.is_decided(image(1, 1)), "an index that is no session, or one that ended");
}

#[test]
fn a_known_name_keeps_its_inbox() {
    let mut feed = StateFixture::new();
    let a = feed.register("a");
    feed.register("b");
    assert_eq!(feed.register("a"), a);
    assert_eq!(feed.state.inboxes().inbox_of("a"), Some((a, InboxSeq(0))));
}

#[test]
fn marks_at_the_end_of_the_number_range_are_judged_and_do_not_overflow() {
    let mut state = State::default();
    state.apply(
        LogIndex(1),
        &Record {
            time_ms: 1,
            behind_s: 0,
            body: RecordBody::OpenSession { sender: "cam".to_owned(), key: 1 },
            by: None,
        },
    );
    let genesis = RecordBody::Genesis {
        cluster: ClusterId(1),
        members: Vec::new(),
        copies: 1,
        image_bytes_max: 100,
        is_new: false,
    };
    state.apply(LogIndex(2), &Record { time_ms: 1, behind_s: 0, body: genesis, by: None });
    let image = ImageId { session: SessionId(1), sequence: Sequence(u64::MAX) };
    assert_eq!(state.acceptance_status(image, Sequence(u64::MAX), BYTES, None), AcceptanceStatus::Open);
}

#[test]
fn dropped_images_go_on_to_their_other_receivers_and_are_freed_with_the_last() {
    let mut feed = StateFixture::new();
    let a = feed.register("a");
    let b = feed.register("b");
    let session = feed.session();
    assert_eq!(feed.ready(session, 1, 1, &[a, b]), 2);
    assert_eq!(feed.ready(session, 2, 1, &[a]), 1);
    assert_eq!(feed.ready(session, 3, 1, &[a]), 1);
    let left = InboxStatus {
        name: "a".into(),
        inbox: a,
        acked: InboxSeq(2),
        images: 1,
        bytes: 10,
        oldest_ms: 1000,
        ..InboxStatus::default()
    };
    assert_eq!(feed.drop_images(a, 2, false), Some((InboxDropped { images: 2, bytes: 20, left: left.clone() }, 1)));
    assert_eq!(feed.drop_images(a, 2, false), Some((InboxDropped { images: 0, bytes: 0, left }, 0)), "once");
    assert_eq!((feed.inbox(a), feed.inbox(b)), (vec![(3, 3)], vec![(1, 1)]));
    assert_eq!(feed.drop_images(b, 9, false).unwrap().1, 1);
}

#[test]
fn inbox_is_removed_only_when_nothing_waits_in_it() {
    let mut feed = StateFixture::new();
    let a = feed.register("a");
    let session = feed.session();
    let images = DROP_IMAGES_MAX + 2;
    for sequence in 1..=images {
        assert_eq!(feed.ready(session, sequence, sequence, &[a]), 1);
    }
    let step = |feed: &mut StateFixture, upto| {
        feed.drop_images(a, upto, true).map(|(dropped, _)| (dropped.images, dropped.left.images))
    };
    assert_eq!(step(&mut feed, 0), Some((0, images)), "no image was to be dropped");
    assert_eq!(step(&mut feed, u64::MAX), Some((DROP_IMAGES_MAX, 2)), "not all at once");
    assert_eq!(step(&mut feed, u64::MAX), Some((2, 0)));
    assert_eq!((step(&mut feed, u64::MAX), feed.state.inboxes().inbox_of("a"), feed.state.counts().2), (None, None, 0));
    assert_eq!(feed.ready(session, images + 1, 1, &[a]), 0, "the record was on its way");
    let anew = feed.register("a");
    assert_eq!(feed.ready(session, images + 1, 1, &[anew]), 1);
}

#[test]
fn image_that_is_decided_stays_so() {
    let mut feed = StateFixture::new();
    let a = feed.register("a");
    let session = feed.session();
    assert_eq!(feed.refuse(session, 1), ApplyOutcome::Refused);
    assert_eq!(feed.ready(session, 1, 1, &[a]), 0);
    assert_eq!(feed.status_of(session, 1, BYTES, &["a"]), AcceptanceStatus::Refused(Refusal::UnknownReceiver));
    assert_eq!(feed.ready(session, 2, 1, &[a]), 1);
    assert_eq!(feed.refuse(session, 2), ApplyOutcome::Ignored);
    assert!(matches!(feed.status_of(session, 2, BYTES, &["a"]), AcceptanceStatus::Ready { .. }));
}

#[test]
fn name_that_is_registered_again_begins_empty_and_gets_nothing_from_before() {
    let mut feed = StateFixture::new();
    let a = feed.register("a");
    let b = feed.register("b");
    let session = feed.session();
    assert_eq!(feed.ready(session, 1, 1, &[a, b]), 2);
    feed.drop_images(a, 1, true).unwrap();
    let anew = feed.register("a");
    assert!(anew > a);
    assert!(
        matches!(feed.status_of(session, 1, BYTES, &["a", "b"]), AcceptanceStatus::Ready { .. }),
        "the sender tries again"
    );
    assert_eq!(feed.ready(session, 2, 1, &[anew]), 1);
    assert_eq!((feed.inbox(anew), feed.inbox(b)), (vec![(1, 2)], vec![(1, 1)]));
}

#[test]
fn inboxes_are_listed_by_name_page_by_page() {
    let mut feed = StateFixture::new();
    let names: Vec<String> = (0..INBOXES_MAX + 5).map(|number| format!("cam-{number:04}")).collect();
    for name in names.iter().rev().map(String::as_str).chain(["cam", "can", "b"]) {
        feed.register(name);
    }
    let page = |prefix: &str, after: &str| {
        let (page, more) = feed.state.inboxes_after(prefix, after);
        (page.into_iter().map(|inbox| inbox.name).collect::<Vec<_>>(), more)
    };
    let (first, more) = page("cam-", "");
    assert_eq!((&first[..], more), (&names[..INBOXES_MAX], true));
    assert_eq!(page("cam-", first.last().unwrap()), (names[INBOXES_MAX..].to_vec(), false));
    assert_eq!(page("cam", "cam").0[0], "cam-0000");
    assert_eq!(page("", "cam-9"), (vec!["can".to_owned()], false));
    assert_eq!(page("b", "").0, ["b"]);
    assert_eq!(page("x", "").0, Vec::<String>::new());
}

#[test]
fn key_is_shown_the_inboxes_that_it_may_read_page_by_page() {
    let mut feed = StateFixture::new();
    let mut names: Vec<String> = (0..3 * INBOXES_MAX).map(|number| format!("cam-{number}")).collect();
    names.extend(["cam", "camera-1", "gallery", "gallery-1"].map(str::to_owned));
    names.sort();
    for name in &names {
        feed.register(name);
    }
    let grant = |patterns: &[&str]| proto::grants::Grant {
        receive: patterns.iter().map(|&pattern| pattern.to_owned()).collect(),
        ..Default::default()
    };
    for patterns in [&["cam"][..], &["ca"], &[], &["*"], &["*-1", "gallery"], &["cam-1*", "cam-*", "cam"], &["c*1*"]] {
        for prefix in ["", "c", "cam", "cam-2", "gallery-", "x"] {
            let grant = grant(patterns);
            let mut found = Vec::<String>::new();
            loop {
                let (page, more) =
                    feed.state.readable_after(&grant, prefix, found.last().map_or("", |last| last)).unwrap();
                assert!(found.is_empty() || !page.is_empty(), "only what the key may read counts as more");
                found.extend(page.into_iter().map(|inbox| inbox.name));
                if !more {
                    break;
                }
            }
            let expected = names.iter().filter(|name| name.starts_with(prefix) && grant.may_read(name));
            assert!(found.iter().eq(expected), "{patterns:?} {prefix:?}: {found:?}");
        }
    }
    for number in 0..crate::io::limits::LIST_SCAN_NAMES_MAX {
        feed.register(&format!("other-{number}"));
    }
    assert_eq!(feed.state.readable_after(&grant(&["*-x"]), "", ""), None, "a search has a bound");
    assert_eq!(feed.state.readable_after(&grant(&["other-1"]), "", "").unwrap().0.len(), 1);
}

/// A node ended when a client asked for what comes after the last possible place.
#[test]
fn clients_may_ask_for_any_place_of_an_inbox() {
    let mut feed = StateFixture::new();
    let gallery = feed.register("gallery");
    let session = feed.session();
    for sequence in 1..=3 {
        feed.ready(session, sequence, 1, &[gallery]);
    }
    feed.apply(RecordBody::Acked { upto: vec![(gallery, InboxSeq(1))] });
    let places = |after| {
        let page = feed.state.reader().waiting_after("gallery", InboxSeq(after)).unwrap();
        (page.images.iter().map(|image| image.seq.0).collect::<Vec<_>>(), page.has_more())
    };
    assert_eq!(places(0), (vec![2, 3], false));
    assert_eq!(places(2), (vec![3], false));
    assert_eq!(places(3), (vec![], false));
    assert_eq!(places(u64::MAX), (vec![], false));
    let at = |place| {
        feed.state.reader().chunk_at("gallery", InboxSeq(place), 0, false).map(|piece| piece.entry.image.sequence.0)
    };
    assert_eq!((at(2), at(3)), (Ok(2), Ok(3)));
    assert_eq!([0, 1, 4, u64::MAX].map(at), [Err(Refusal::NotWaiting); 4]);
    assert!(feed.state.reader().waiting_after("nobody", InboxSeq(0)).is_none());
}
