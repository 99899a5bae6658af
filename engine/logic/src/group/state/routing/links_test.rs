use proto::description::Description;
use proto::ids::{Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId, Sequence, SessionId};
use proto::links::{self, OUTBOXES};
use proto::record::{Ready, Record, RecordBody};
use proto::ring::Member;
use proto::seals::digest;

use super::*;
use crate::group::state::{ApplyOutcome, State, content_checksum};
use crate::io::replies::Rejection;

const US: ClusterId = ClusterId(1);
const EAST: ClusterId = ClusterId(2);

struct LinkFixture {
    state: State,
    index: u64,
}

impl LinkFixture {
    fn new() -> LinkFixture {
        let mut feed = LinkFixture { state: State::default(), index: 0 };
        let members = vec![Member::new(NodeId(1))];
        feed.apply(RecordBody::Genesis { cluster: US, members, copies: 1, image_bytes_max: 1 << 20, is_new: false });
        feed
    }

    fn apply(&mut self, body: RecordBody) -> ApplyOutcome {
        self.index += 1;
        self.state.apply(LogIndex(self.index), &Record { time_ms: self.index, behind_s: 0, body, by: None })
    }

    fn register(&mut self, name: &str) -> InboxId {
        match self.apply(RecordBody::Register { name: name.to_owned(), seal: String::new() }) {
            ApplyOutcome::Registered(inbox) => inbox,
            other => panic!("{other:?}"),
        }
    }

    fn change(&mut self, action: LinkAction, name: &str, cluster: ClusterId) -> ApplyOutcome {
        let link = Link { name: name.to_owned(), cluster, key: 7, image_bytes_max: 1000, ..Link::default() };
        self.apply(RecordBody::ChangeLink(LinkChange { action, link }))
    }

    fn with_link(mut self) -> LinkFixture {
        for number in 0..OUTBOXES {
            self.register(&links::outbox("east", number));
        }
        assert_eq!(self.change(LinkAction::Add, "east", EAST), ApplyOutcome::Changed);
        self
    }

    fn session(&mut self, sender: &str) -> SessionId {
        match self.apply(RecordBody::OpenSession { sender: sender.to_owned(), key: self.index.into() }) {
            ApplyOutcome::SessionOpened(session, ..) => session,
            other => panic!("{other:?}"),
        }
    }

    /// As the leader would record it.
    fn send(&mut self, session: SessionId, sequence: u64, names: &[&str], origin: Option<Origin>) -> ApplyOutcome {
        let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
        let receivers = self.state.inboxes_for(session, &names, 10, None, 0).unwrap();
        let address = proto::ids::CoreAddress { node: NodeId(1), core: proto::ids::CoreId(0) };
        self.apply(RecordBody::Ready(Ready {
            image: ImageId { session, sequence: Sequence(sequence) },
            low_water: Sequence(1),
            fingerprint: Fingerprint { length: 10, checksum: 1 },
            description: Description::named("a.png"),
            receivers,
            holders: vec![Holder { address, incarnation: Incarnation(1) }],
            origin,
            after: None,
            input: None,
            routed: None,
            output: None,
            worker: 0,
        }))
    }
}

#[test]
fn image_for_clients_of_a_link_is_one_entry_in_an_outbox() {
    let mut feed = LinkFixture::new().with_link();
    let archive = feed.register("archive");
    for name in ["gallery@east", "wall@east"] {
        feed.register(name);
    }
    let session = feed.session("camera");
    let ApplyOutcome::Ready(queues) = feed.send(session, 1, &["gallery@east", "archive", "wall@east"], None) else {
        panic!()
    };
    assert_eq!(queues.len(), 2, "the inbox and one outbox");
    let outbox = queues[1];
    let entries = feed.state.reader().entries_after(outbox, InboxSeq(0), 9);
    assert_eq!((entries.len(), &entries[0].receivers[..]), (1, &["gallery".to_owned(), "wall".to_owned()][..]));
    assert!(feed.state.reader().entries_after(archive, InboxSeq(0), 9)[0].receivers.is_empty());
    // The bytes stay until both have it.
    let ApplyOutcome::Acked(_, freed) = feed.apply(RecordBody::Acked { upto: vec![(archive, InboxSeq(1))] }) else {
        panic!()
    };
    assert!(freed.is_empty());
    let ApplyOutcome::Acked(_, freed) = feed.apply(RecordBody::Acked { upto: vec![(outbox, InboxSeq(1))] }) else {
        panic!()
    };
    assert_eq!(freed.len(), 1);
}

#[test]
fn what_the_other_cluster_can_never_accept_is_refused_with_the_remedy() {
    let mut feed = LinkFixture::new();
    let session = feed.session("camera");
    let refusal = |feed: &LinkFixture, name: &str, length| {
        feed.state.inboxes_for(session, &[name.to_owned()], length, None, 0).map_err(|Rejection { refusal, text }| {
            assert!(!text.is_empty());
            refusal
        })
    };
    assert_eq!(refusal(&feed, "gallery@east", 1), Err(Refusal::UnknownReceiver), "no link");
    let mut feed = feed.with_link();
    assert_eq!(refusal(&feed, "gallery@east", 1), Err(Refusal::UnknownReceiver), "not registered");
    feed.register("gallery@east");
    assert!(refusal(&feed, "gallery@east", 1000).is_ok());
    assert_eq!(refusal(&feed, "gallery@east", 1001), Err(Refusal::ImageTooLarge));
    feed.change(LinkAction::Remove, "east", EAST);
    assert_eq!(refusal(&feed, "gallery@east", 1), Err(Refusal::UnknownReceiver), "removed");
}

#[test]
fn each_cluster_has_one_link_and_none_to_itself() {
    let mut feed = LinkFixture::new();
    assert_eq!(feed.change(LinkAction::Add, "east", EAST), ApplyOutcome::Ignored, "it has no outboxes yet");
    let mut feed = feed.with_link();
    for (action, name, cluster) in [
        (LinkAction::Add, "west", EAST),
        (LinkAction::Add, "self", US),
        (LinkAction::Add, "east", ClusterId(3)),
        (LinkAction::Remove, "west", EAST),
        (LinkAction::Reset, "west", ClusterId(3)),
    ] {
        assert_eq!(feed.change(action, name, cluster), ApplyOutcome::Ignored, "{action:?} {name} {cluster}");
    }
    assert_eq!(feed.change(LinkAction::Reset, "east", ClusterId(3)), ApplyOutcome::Changed);
    assert_eq!(feed.state.links().get("east").map(|link| link.cluster), Some(ClusterId(3)));
}

#[test]
fn link_that_is_added_again_keeps_its_sessions_and_takes_the_new_key_file_from_version_15_on() {
    let link = Link { name: "east".into(), cluster: EAST, key: 8, access: "new".into(), ..Link::default() };
    let change = LinkChange { action: LinkAction::Add, link };
    for (version, access) in [(Version(14), ""), (Version(15), "new")] {
        let mut links = LinkFixture::new().with_link().state.links().clone();
        assert_eq!(links.would_drop_access(&change, version), access.is_empty());
        links.change(&change, version);
        assert_eq!(links.get("east").map(|link| (link.key, link.access.as_str())), Some((7, access)));
    }
}

#[test]
fn session_of_a_link_outlives_all_others_and_shows_where_its_images_come_from() {
    let mut feed = LinkFixture::new().with_link();
    let gallery = feed.register("gallery");
    let other = feed.session("camera");
    let session = feed.session(&links::session_sender(EAST));
    let origin =
        |sequence| Origin { sender: "camera".to_owned(), image: ImageId { session, sequence: Sequence(sequence) } };
    assert!(matches!(feed.send(session, 1, &["gallery"], Some(origin(5))), ApplyOutcome::Ready(_)));
    feed.apply(RecordBody::ExpireSessions { idle_since_ms: u64::MAX });
    assert_eq!(
        (feed.state.sessions().next_of(other), feed.state.sessions().next_of(session)),
        (None, Some(Sequence(2)))
    );
    assert_eq!(&*feed.state.reader().entries_after(gallery, InboxSeq(0), 1)[0].sender, "camera@east");
    // The same bytes as another image of the sending cluster, after that was restored from an old copy.
    let names = || ["gallery"].into_iter();
    let one = content_checksum(&Description::named("a.png"), names(), Some(&origin(5)));
    let other = content_checksum(&Description::named("a.png"), names(), Some(&origin(6)));
    assert_ne!(one, other);
    feed.change(LinkAction::Forget, "east", EAST);
    assert_eq!(feed.state.sessions().next_of(session), None);
}

#[test]
fn image_is_accepted_only_if_it_is_sealed_for_the_keys_that_its_receivers_have_now() {
    let mut feed = LinkFixture::new();
    let session = feed.session("camera");
    let register = |feed: &mut LinkFixture, name: &str, seal: &str| {
        feed.apply(RecordBody::Register { name: name.to_owned(), seal: seal.to_owned() });
    };
    register(&mut feed, "gallery", "age1old");
    register(&mut feed, "archive", "");
    let check = |feed: &LinkFixture, session, names: &[&str], seals: &[&str], expected: &str| {
        let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
        let judged = feed.state.inboxes_for(session, &names, 1, None, digest(seals.iter().copied()));
        let told =
            judged.map_or_else(|Rejection { refusal, text }| format!("{refusal:?}: {text}"), |_| "accepted".to_owned());
        assert!(told.starts_with(expected), "{told}");
    };
    check(&feed, session, &["archive"], &[], "accepted");
    check(&feed, session, &["archive"], &["age1old"], "WrongSeal: the image is sealed for other keys");
    check(
        &feed,
        session,
        &["gallery"],
        &[],
        "WrongSeal: \"gallery\" takes only images that are sealed for its key age1old",
    );
    check(&feed, session, &["archive", "gallery"], &["", "age1old"], "accepted");
    check(&feed, session, &["gallery"], &["age1old"], "accepted");
    register(&mut feed, "gallery", ""); // Registered again without a key: it keeps the one that it has.
    check(&feed, session, &["gallery"], &["age1old"], "accepted");
    register(&mut feed, "gallery", "age1new");
    check(&feed, session, &["gallery"], &["age1old"], "WrongSeal: the image is sealed for other keys");
    check(&feed, session, &["gallery"], &["age1new"], "accepted");
    // What another cluster accepted must arrive.
    let link = feed.session(&links::session_sender(ClusterId(77)));
    check(&feed, link, &["gallery"], &["age1old"], "accepted");
}

#[test]
fn track_outlives_other_sessions_and_tells_what_it_accepted_last() {
    let mut feed = LinkFixture::new();
    let key = proto::tracks::track_secret("camera", 1);
    feed.register("gallery");
    let open = |feed: &mut LinkFixture| match feed.apply(RecordBody::OpenSession { sender: "camera".to_owned(), key }) {
        ApplyOutcome::SessionOpened(session, next, accepted) => (session, next.0, accepted.0),
        other => panic!("{other:?}"),
    };
    let (early, ..) = open(&mut feed);
    feed.apply(RecordBody::ExpireSessions { idle_since_ms: u64::MAX });
    assert_eq!(feed.state.sessions().next_of(early), None, "as on a node of the first release");
    feed.apply(RecordBody::Enable { version: Version(8), is_new: false });
    let (session, ..) = open(&mut feed);
    feed.send(session, 1, &["gallery"], None);
    feed.apply(RecordBody::ExpireSessions { idle_since_ms: u64::MAX });
    assert_eq!((open(&mut feed), feed.state.sessions().oldest_use(feed.state.enabled())), ((session, 2, 1), None));
    let image = ImageId { session, sequence: Sequence(2) };
    let refusal = Refusal::NoSpace;
    let low_water = Sequence(2);
    let fingerprint = Fingerprint::default();
    feed.apply(RecordBody::Refused { image, low_water, fingerprint, refusal, text: String::new() });
    assert_eq!(open(&mut feed), (session, 3, 0));
}
