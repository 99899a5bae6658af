//! What a home does for receivers, and with those that talk in the wrong order.

use std::sync::Arc;

use proto::client::{Begin, ChunkHead, ClientReply, ClientRequest, CoreSelector};
use proto::description::{Description, Details};
use proto::ids::{
    ClusterId, CoreAddress, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId,
    RequestId, RingEpoch, Sequence, SessionId,
};
use proto::inboxes::{PlacedImage, WaitingImage};
use proto::limits::{PROTOCOL_VERSION_MAX, PROTOCOL_VERSION_MIN};
use proto::refusal::Refusal;
use proto::ring::{Member, Ring, core_of};
use proto::time::{Timestamp, WallTime};

use proto::peer::{LeaderRequest, PeerMessage};
use proto::versions::Version;

use crate::group::forecast::offline_config;
use crate::image::store::layout::{SLOT_BYTES, TABLE_BYTES};
use crate::image::store::slot::Slot;
use crate::io::events::{
    Body, BufId, Caller, ConnId, CoreNote, Effect, FilesystemSpace, InboxEntry, Input, Now, PeekedChunk, View,
};
use crate::io::events::{Claim, Extent, FileId};
use crate::io::limits::{FETCH_TIMEOUT, FETCHES_AHEAD_MAX, HOME_CHECKS_MAX, PEEKS_PER_CLIENT_MAX, QUERIES_PER_SECOND};
use crate::io::start::{ChunkFileIndex, ShardConfig, ShardOnDisk};
use crate::shard::Shard;

const CONN: ConnId = ConnId(1);
/// Another core of the node.
const OTHER: CoreAddress = CoreAddress { node: NodeId(1), core: CoreId(0) };
const NOW: Now = Now { mono: Timestamp::from_micros(1), wall: WallTime::from_millis(1) };

/// The second core of the only node.
struct Home {
    shard: Shard,
    /// Of a receiver whose home it is.
    name: String,
    effects: Vec<Effect>,
}

impl Home {
    fn step(&mut self, input: Input) {
        self.effects.clear();
        self.shard.step(NOW, input, &mut self.effects);
    }

    fn note(&mut self, note: CoreNote) {
        self.step(Input::Core { from: CoreId(0), note });
    }

    fn client(&mut self, message: ClientRequest) {
        self.step(Input::Client { conn: CONN, message, body: None });
    }

    fn asks_core_0(&self, wanted: impl Fn(&CoreNote) -> bool) -> bool {
        self.effects.iter().any(|effect| matches!(effect, Effect::Notify { note, .. } if wanted(note)))
    }

    fn says(&self, wanted: impl Fn(&ClientReply) -> bool) -> bool {
        self.effects.iter().any(|effect| matches!(effect, Effect::ClientSend { message, .. } if wanted(message)))
    }

    fn peek(&mut self, conn: ConnId, piece: PeekedChunk) {
        self.note(CoreNote::Peek { conn, request: RequestId(1), chunk: Box::new(piece) });
    }

    /// The sequences of the images that it asks another holder for, each with the offset.
    fn fetches(&self) -> Vec<(u64, u64)> {
        let fetch = |effect: &Effect| match effect {
            Effect::Send { message: PeerMessage::Fetch { image, offset, .. }, .. } => Some((image.sequence.0, *offset)),
            _ => None,
        };
        self.effects.iter().filter_map(fetch).collect()
    }

    /// Whom it asks for chunks, and under which numbers.
    fn asked(&self) -> Vec<(CoreAddress, RequestId)> {
        let fetch = |effect: &Effect| match effect {
            Effect::Send { to, message: PeerMessage::Fetch { request, .. }, .. } => Some((*to, *request)),
            _ => None,
        };
        self.effects.iter().filter_map(fetch).collect()
    }

    fn refuse_fetch(&mut self, request: RequestId, refusal: Refusal) {
        let message = PeerMessage::FetchFailed { request, image: ImageId::default(), refusal };
        self.step(Input::Peer { from: OTHER, incarnation: Incarnation(1), connection: 0, message, body: None });
    }

    fn is_busy(&self) -> bool {
        self.says(|reply| matches!(reply, ClientReply::Failure { refusal: Refusal::Busy, .. }))
    }

    fn opens(&mut self) {
        let name = self.name.clone();
        self.client(ClientRequest::OpenInbox { name, credit: 1 << 20, resume_seq: InboxSeq(0), resume_from: 0 });
    }

    fn subscribed(&mut self) {
        self.note(CoreNote::InboxSubscribed { conn: CONN, result: Ok((InboxId(1), InboxSeq(0))) });
    }
}

/// Receivers whose home it is.
fn names() -> impl Iterator<Item = String> {
    (0..).map(|number| format!("gallery-{number}")).filter(|name| core_of(name, 2) == CoreId(1))
}

fn view(members: Vec<Member>) -> CoreNote {
    CoreNote::View(Arc::new(View {
        ring: Ring::new(RingEpoch(members.len() as u64), members),
        leader: NodeId(1),
        has_leader: true,
        copies: 1,
        image_bytes_max: 1 << 30,
        enabled: Version::CURRENT,
        ..View::default()
    }))
}

fn hello() -> ClientRequest {
    ClientRequest::Hello {
        version_min: PROTOCOL_VERSION_MIN,
        version_max: PROTOCOL_VERSION_MAX,
        cluster: ClusterId::UNKNOWN,
        target: CoreSelector::Any,
        credentials: Vec::new(),
    }
}

/// With a connection that has said hello.
fn connected() -> Home {
    connected_with(Vec::new(), 64 << 20)
}

fn connected_with(files: Vec<ChunkFileIndex>, cache_bytes: u64) -> Home {
    let address = CoreAddress { node: NodeId(1), core: CoreId(1) };
    let config = ShardConfig { address, cache_bytes, ..offline_config(NodeId(1), 2) };
    let start = ShardOnDisk { files, free_space: FilesystemSpace { free_bytes: 0 }, group: None };
    let shard = Shard::new(config, start, NOW, &mut Vec::new()).unwrap();
    let mut home = Home { shard, name: names().next().unwrap(), effects: Vec::new() };
    home.note(view(vec![Member { cores: 2, ..Member::new(NodeId(1)) }]));
    home.step(Input::ClientOpened { conn: CONN, hello: hello(), caller: Caller::Anyone });
    home
}

/// With an open inbox.
fn home() -> Home {
    let mut home = connected();
    home.opens();
    home.subscribed();
    assert!(home.asks_core_0(|note| matches!(note, CoreNote::InboxPull { .. })));
    home
}

/// A receiver gets 20 images of ten bytes, of which the third is stored elsewhere. Checks the blocks that are read at
/// once.
fn check_read_ahead(cache_bytes: u64, credit: u64, expected: &[u32]) {
    let entries = (1..=20).map(entry).collect::<Vec<_>>();
    let mut table = vec![0; TABLE_BYTES];
    let mut claims = Vec::new();
    for &InboxEntry { seq, image, fingerprint, index, .. } in entries.iter().filter(|entry| entry.seq.0 != 3) {
        let extent = Extent { file: FileId(1), block: seq.0 as u32, blocks: 1 };
        let object = proto::ids::ObjectId { image, fingerprint };
        let slot = Slot { object, chunk: 0, length: 10, crc32: 0, crc64: 1, extent, birth: seq.0 };
        table[seq.0 as usize * SLOT_BYTES..][..SLOT_BYTES].copy_from_slice(&slot.encode(7));
        claims.push(Claim { image, fingerprint, index, is_new_copy: false, priority: Default::default() });
    }
    let mut home = connected_with(vec![ChunkFileIndex { file: FileId(1), signature: 7, table }], cache_bytes);
    home.note(CoreNote::Claims(claims));
    let name = home.name.clone();
    home.client(ClientRequest::OpenInbox { name, credit, resume_seq: InboxSeq(0), resume_from: 0 });
    home.subscribed();
    home.note(CoreNote::InboxEntries { conn: CONN, entries });
    let block = |effect: &Effect| if let Effect::ChunkRead { extent, .. } = effect { Some(extent.block) } else { None };
    assert_eq!(home.effects.iter().filter_map(block).collect::<Vec<_>>(), expected);
    assert_eq!(home.fetches().contains(&(3, 0)), expected.contains(&4), "the third is fetched with them");
}

#[test]
fn small_images_are_read_together_as_far_as_cache_and_credit_go() {
    check_read_ahead(1 << 20, 1 << 20, &(1..=20).filter(|seq| *seq != 3).collect::<Vec<_>>());
    check_read_ahead(1 << 20, 55, &[1, 2, 4, 5]);
    check_read_ahead(9 * 4096, 1 << 20, &[1, 2, 4]);
    check_read_ahead(0, 1 << 20, &[1]);
}

#[test]
fn busy_holder_is_asked_again_soon_and_for_less() {
    let mut home = home();
    home.note(CoreNote::InboxEntries { conn: CONN, entries: (1..=100).map(entry).collect() });
    assert_eq!(home.asked().len(), FETCHES_AHEAD_MAX);
    for (_, request) in home.asked() {
        home.refuse_fetch(request, Refusal::Busy);
    }
    home.step(Input::Tick);
    assert_eq!(home.fetches(), [(1, 0)]);
}

#[test]
fn neighbouring_core_is_asked_first_and_another_node_if_its_copy_is_corrupt_or_its_drive_hangs() {
    let remote = CoreAddress { node: NodeId(2), core: CoreId(0) };
    for (order, hangs) in [([OTHER, remote], false), ([remote, OTHER], true)] {
        let mut home = connected();
        home.note(view(vec![Member { cores: 2, ..Member::new(NodeId(1)) }, Member::new(NodeId(2))]));
        let mut piece = PeekedChunk { next: None, ..piece(1) };
        piece.entry.holders = order.map(|address| Holder { address, incarnation: Incarnation(1) }).into();
        home.peek(CONN, piece);
        let (first, request) = home.asked()[0];
        assert_eq!(first, OTHER);
        if hangs {
            home.effects.clear();
            home.shard.step(NOW + FETCH_TIMEOUT, Input::Tick, &mut home.effects);
        } else {
            home.refuse_fetch(request, Refusal::Damaged);
        }
        assert_eq!(home.asked()[0].0, remote);
    }
}

#[test]
fn receiver_on_another_core_than_that_of_its_name_is_served_and_hears_when_the_leader_is_lost() {
    let mut home = connected();
    home.name = (0..).map(|number| format!("r{number}")).find(|name| core_of(name, 2) == CoreId(0)).unwrap();
    home.opens();
    home.subscribed();
    assert!(home.says(|reply| matches!(reply, ClientReply::InboxOpened { .. })));
    let ring = Ring::new(RingEpoch(1), vec![Member { cores: 2, ..Member::new(NodeId(1)) }]);
    home.note(CoreNote::View(Arc::new(View { ring, has_leader: false, enabled: Version::CURRENT, ..View::default() })));
    assert!(home.says(|reply| matches!(reply, ClientReply::Failure { refusal: Refusal::NoLeader, .. })));
}

#[test]
fn name_of_a_route_leads_its_receiver_to_the_home_and_no_sender() {
    let mut home = connected();
    let name = home.name.clone();
    let member = Member { cores: 2, client_address: "home:1".to_owned(), ..Member::new(NodeId(1)) };
    let CoreNote::View(plain) = view(vec![member]) else { unreachable!() };
    let routes = Arc::new([(name.clone(), Arc::default())].into());
    home.note(CoreNote::View(Arc::new(View { routes, ..View::clone(&plain) })));
    let leads_to = |home: &Home, address: &str| {
        home.says(|reply| match reply {
            ClientReply::HomeInfo(home_info) | ClientReply::Welcome { home_info, .. } => {
                home_info.home().unwrap().address == address
            }
            _ => false,
        })
    };
    home.client(ClientRequest::Locate { name: "inbox".to_owned() });
    assert!(leads_to(&home, "home:1"));
    home.client(ClientRequest::Locate { name: name.clone() });
    assert!(leads_to(&home, ""));

    home.step(Input::ClientClosed { conn: CONN });
    let mut hello = hello();
    let ClientRequest::Hello { target, .. } = &mut hello else { unreachable!() };
    *target = CoreSelector::Client(name);
    home.step(Input::ClientOpened { conn: CONN, hello, caller: Caller::Anyone });
    assert!(leads_to(&home, "home:1"), "it may be the receiver");
    begin(&mut home, 1);
    assert!(leads_to(&home, ""), "it is a sender that has lost its connection");
}

#[test]
fn how_far_an_inbox_goes_core_0_says() {
    let mut home = home();
    let request = RequestId(1);
    home.client(ClientRequest::InboxEnd { request });
    assert!(home.asks_core_0(|note| matches!(note, CoreNote::InboxEndQuery { request: RequestId(1), .. })));
    let message = ClientReply::InboxEnd { request, last: InboxSeq(7) };
    home.note(CoreNote::ClientQueryReply { conn: CONN, message, is_notification: false });
    assert!(home.says(|reply| matches!(reply, ClientReply::InboxEnd { last: InboxSeq(7), .. })));
}

/// Both were subscribed, each got the images that waited, and the node panicked.
#[test]
fn connection_that_opens_two_inboxes_at_once_ends_alone() {
    let mut home = connected();
    home.opens();
    home.opens();
    let is_error = |reply: &ClientReply| matches!(reply, ClientReply::Failure { refusal: Refusal::BadRequest, .. });
    assert!(home.says(is_error), "{:?}", home.effects);
    assert!(home.effects.iter().any(|effect| matches!(effect, Effect::ClientClose { conn: CONN })));
    assert!(home.asks_core_0(|note| matches!(note, CoreNote::InboxUnsubscribe { conn: CONN })));
    for _ in 0..2 {
        home.subscribed();
        home.note(CoreNote::InboxEntries { conn: CONN, entries: vec![entry(1)] });
    }
    home.opens();
    assert!(home.effects.is_empty(), "what it says after its end means nothing: {:?}", home.effects);
}

/// Found by the simulator: the sum of credit and share overflowed.
#[test]
fn receiver_may_permit_any_number_of_bytes() {
    let mut home = home();
    home.client(ClientRequest::InboxCredit { credit: u64::MAX });
    home.note(CoreNote::InboxEntries { conn: CONN, entries: vec![entry(1)] });
    assert_eq!(home.fetches(), [(1, 0)]);
}

#[test]
fn receiver_without_credit_keeps_its_inbox_and_gets_no_images() {
    let mut home = connected();
    let name = home.name.clone();
    home.client(ClientRequest::OpenInbox { name, credit: 0, resume_seq: InboxSeq(0), resume_from: 0 });
    home.subscribed();
    assert!(home.says(|reply| matches!(reply, ClientReply::InboxOpened { .. })));
    assert!(!home.asks_core_0(|note| matches!(note, CoreNote::InboxPull { .. })));
    home.note(CoreNote::InboxDropped { conn: CONN, upto: InboxSeq(3) });
    assert!(home.effects.is_empty(), "{:?}", home.effects);
    home.client(ClientRequest::InboxCredit { credit: 1 << 20 });
    assert!(home.asks_core_0(|note| matches!(note, CoreNote::InboxPull { .. })));
}

fn entry(seq: u64) -> InboxEntry {
    InboxEntry {
        seq: InboxSeq(seq),
        image: ImageId { session: SessionId(7), sequence: Sequence(seq) },
        fingerprint: Fingerprint { length: 10, checksum: 1 },
        sender: Arc::from("camera"),
        description: Description::named("x.png"),
        holders: vec![Holder { address: OTHER, incarnation: Incarnation(1) }],
        index: LogIndex(seq),
        receivers: Vec::new(),
        original: ImageId { session: SessionId(7), sequence: Sequence(seq) },
        original_record: LogIndex(seq),
    }
}

#[test]
fn image_that_was_acknowledged_and_freed_before_its_bytes_were_sent_does_not_hold_up_the_next() {
    let mut home = home();
    home.note(CoreNote::InboxEntries { conn: CONN, entries: vec![entry(1), entry(2)] });
    let fetch = home.effects.iter().find_map(|effect| match effect {
        Effect::Send { to: OTHER, message: PeerMessage::Fetch { request, .. }, .. } => Some(*request),
        _ => None,
    });
    let request = fetch.expect("the bytes are elsewhere");
    home.client(ClientRequest::Ack { inbox: InboxId(1), upto: InboxSeq(1) });
    let message = PeerMessage::FetchFailed { request, image: entry(1).image, refusal: Refusal::NotHeld };
    let incarnation = Incarnation(1);
    let connection = 0;
    home.step(Input::Peer { from: OTHER, incarnation, connection, message, body: None });
    home.step(Input::Tick);
    assert!(home.says(|reply| matches!(reply, ClientReply::Head(head) if head.seq == InboxSeq(2))));
}

/// Found by the simulator: it waited for ever for bytes that were freed, because it had acknowledged them on its last
/// connection.
#[test]
fn images_that_were_acknowledged_on_another_connection_are_not_waited_for() {
    let is_sent_back = |home: &Home| {
        home.says(|reply| matches!(reply, ClientReply::Failure { refusal: Refusal::NotReady, .. }))
            && home.effects.iter().any(|effect| matches!(effect, Effect::ClientClose { conn: CONN }))
    };
    let mut waiting = home();
    waiting.note(CoreNote::InboxEntries { conn: CONN, entries: vec![entry(1)] });
    assert!(!is_sent_back(&waiting));
    waiting.note(CoreNote::HoldersReply { image: entry(1).image, index: entry(1).index, holders: None });
    assert!(is_sent_back(&waiting), "{:?}", waiting.effects);
    let mut idle = home();
    idle.note(CoreNote::InboxEntries { conn: CONN, entries: vec![entry(2)] });
    assert!(is_sent_back(&idle), "{:?}", idle.effects);
}

/// Found by the simulator: the receiver had the head of the last image, which was deleted then, and waited for its
/// bytes for ever.
#[test]
fn receiver_of_a_deleted_image_opens_its_inbox_again() {
    let is_sent_back =
        |home: &Home| home.effects.iter().any(|effect| matches!(effect, Effect::ClientClose { conn: CONN }));
    let mut home = home();
    home.note(CoreNote::InboxDropped { conn: CONN, upto: InboxSeq(0) });
    assert!(!is_sent_back(&home), "nothing was to come");
    home.note(CoreNote::InboxEntries { conn: CONN, entries: vec![entry(1), entry(2)] });
    home.note(CoreNote::InboxDropped { conn: CONN, upto: InboxSeq(1) });
    assert!(is_sent_back(&home), "{:?}", home.effects);
}

/// A sender announces an image of 4 MiB for the receiver. Its id leads to this core.
fn begin(home: &mut Home, sequence: u64) -> (ImageId, Fingerprint) {
    let mut ids = (1..).map(|session| ImageId { session: SessionId(session), sequence: Sequence(sequence) });
    let image = ids.find(|image| core_of(&image.to_string(), 2) == CoreId(1)).unwrap();
    let fingerprint = Fingerprint { length: 4 << 20, checksum: 1 };
    let begin = Begin {
        key: 1,
        cluster: ClusterId::UNKNOWN,
        image,
        low_water: Sequence(1),
        fingerprint,
        description: Description::named("a.png"),
        receivers: vec![home.name.clone()],
        resumes: false,
        sender: "cam".to_owned(),
        origin: None,
        seals: 0,
        after: None,
        input: None,
        reuses_input: false,
        output: 0,
        proof: 0,
    };
    home.client(ClientRequest::Begin(begin));
    (image, fingerprint)
}

#[test]
fn image_goes_to_another_core_of_a_node_with_space_and_later_ones_follow() {
    let mut home = connected();
    let refuse = |home: &mut Home, (image, fingerprint), core, other| {
        let refusal = Refusal::NoSpace;
        let text = "full".to_owned();
        let message = PeerMessage::StoreRefused { image, fingerprint, refusal, text, other_core: Some(CoreId(other)) };
        let from = CoreAddress { node: NodeId(1), core: CoreId(core) };
        home.step(Input::Peer { from, incarnation: Incarnation(1), connection: 0, message, body: None });
    };
    let holder_of = |home: &mut Home, image| {
        let body = Some(Body {
            buf: BufId(1),
            buffer_length: 1 << 20,
            offset: 0,
            length: 1 << 20,
            crc32: 0,
            crc64: 0,
            looks_sealed: false,
        });
        home.step(Input::Client {
            conn: CONN,
            message: ClientRequest::Chunk(ChunkHead { image, offset: 0, crc32: 0 }),
            body,
        });
        home.effects.iter().find_map(|effect| match effect {
            Effect::Send { to, message: PeerMessage::Store { .. }, .. } => Some(to.core.0),
            _ => None,
        })
    };
    let first = begin(&mut home, 1);
    assert_eq!(holder_of(&mut home, first.0), Some(1));
    refuse(&mut home, first, 1, 0);
    assert!(home.says(|reply| matches!(reply, ClientReply::BeginReply { resume_from: 0, .. })));
    assert_eq!(holder_of(&mut home, first.0), Some(0));
    let second = begin(&mut home, 2);
    assert_eq!(holder_of(&mut home, second.0), Some(0), "it is not sent twice");
    refuse(&mut home, first, 0, 1);
    assert_eq!(holder_of(&mut home, first.0), None, "both cores were tried");
}

#[test]
fn core_0_is_asked_for_a_holder_whose_node_has_rejoined_with_fewer_cores() {
    let mut home = home();
    let member = Member { cores: 2, up: true, incarnation: Incarnation(2), ..Member::new(NodeId(1)) };
    home.note(view(vec![member]));
    let former = Holder { address: CoreAddress { node: NodeId(1), core: CoreId(7) }, incarnation: Incarnation(1) };
    home.note(CoreNote::InboxEntries { conn: CONN, entries: vec![InboxEntry { holders: vec![former], ..entry(1) }] });
    let is_asked =
        |effect: &Effect| matches!(effect, Effect::Send { to: OTHER, message: PeerMessage::Fetch { .. }, .. });
    assert!(home.effects.iter().any(is_asked), "{:?}", home.effects);
}

/// Found by the simulator, seed 42002419: each refused chunk withdrew the image again and sent the client back to the
/// beginning.
#[test]
fn image_without_space_is_withdrawn_once() {
    let mut home = connected();
    let (image, fingerprint) = begin(&mut home, 1);
    let from = CoreAddress { node: NodeId(1), core: CoreId(1) };
    let mut withdrawn = 0;
    for _ in 0..3 {
        let refusal = Refusal::NoSpace;
        let text = "full".to_owned();
        let message = PeerMessage::StoreRefused { image, fingerprint, refusal, text, other_core: None };
        home.step(Input::Peer { from, incarnation: Incarnation(1), connection: 0, message, body: None });
        let asks = |effect: &&Effect| {
            matches!(
                effect,
                Effect::Send { message: PeerMessage::Request { body: LeaderRequest::Withdraw { .. }, .. }, .. }
            )
        };
        withdrawn += home.effects.iter().filter(asks).count();
        assert!(!home.says(|reply| matches!(reply, ClientReply::BeginReply { .. })));
    }
    assert_eq!(withdrawn, 1);
}

#[test]
fn all_receivers_of_a_node_that_loses_its_seat_are_sent_to_their_new_home() {
    let mut home = connected();
    let count = 2 * HOME_CHECKS_MAX + 3;
    for (name, conn) in names().take(count).zip(2..) {
        let conn = ConnId(conn);
        home.step(Input::ClientOpened { conn, hello: hello(), caller: Caller::Anyone });
        let message = ClientRequest::OpenInbox { name, credit: 0, resume_seq: InboxSeq(0), resume_from: 0 };
        home.step(Input::Client { conn, message, body: None });
    }
    let leaving = Member { cores: 2, weight: 0, ..Member::new(NodeId(1)) };
    home.note(view(vec![leaving, Member::new(NodeId(2))]));
    let mut sent = 0;
    let mut steps = 1;
    loop {
        let is_sent = |effect: &&Effect| {
            matches!(effect, Effect::ClientSend { message: ClientReply::HomeInfo(home_info), .. }
                if home_info.home().is_some_and(|home| home.node == NodeId(2)))
        };
        sent += home.effects.iter().filter(is_sent).count();
        if !home.asks_core_0(|note| matches!(note, CoreNote::RecheckHomes)) {
            break;
        }
        home.note(CoreNote::RecheckHomes);
        steps += 1;
    }
    assert_eq!((sent, steps), (count, 3));
}

#[test]
fn image_is_looked_at_without_opening_its_inbox() {
    let mut home = connected();
    let look = |home: &mut Home, offset, holders: Vec<Holder>| {
        home.peek(CONN, PeekedChunk { offset, entry: InboxEntry { holders, ..entry(7) }, ..piece(7) });
        let fetch = |effect: &Effect| match effect {
            Effect::Send { to: OTHER, message: PeerMessage::Fetch { request, .. }, .. } => Some(*request),
            _ => None,
        };
        home.effects.iter().find_map(fetch)
    };
    let refusals = |home: &Home| {
        let refusal = |effect: &Effect| match effect {
            Effect::ClientSend { message: ClientReply::Failure { request: Some(_), refusal, .. }, .. } => {
                Some(*refusal)
            }
            _ => None,
        };
        home.effects.iter().filter_map(refusal).collect::<Vec<_>>()
    };
    assert!(look(&mut home, 0, Vec::new()).is_none() && refusals(&home) == [Refusal::Damaged]);
    assert!(look(&mut home, 1 << 20, entry(7).holders).is_none() && refusals(&home) == [Refusal::BadRequest]);
    let request = look(&mut home, 0, entry(7).holders).expect("the bytes are elsewhere");
    assert_eq!(look(&mut home, 0, entry(7).holders), None, "they come once for both");
    let message = PeerMessage::FetchFailed { request, image: entry(7).image, refusal: Refusal::NotHeld };
    home.step(Input::Peer { from: OTHER, incarnation: Incarnation(1), connection: 0, message, body: None });
    assert_eq!(refusals(&home), [Refusal::NotHeld; 2]);
}

fn piece(seq: u64) -> PeekedChunk {
    let entry = entry(seq);
    let image = WaitingImage {
        turn: None,
        seq: entry.seq,
        image: entry.image,
        fingerprint: entry.fingerprint,
        sender: entry.sender.to_string(),
        name: String::new(),
        details: Details::default(),
        accepted_ms: 0,
        is_damaged: false,
        work: None,
        last_output: None,
    };
    PeekedChunk { offset: 0, entry, placed: PlacedImage { inbox: InboxId(1), image }, next: None }
}

#[test]
fn chunk_after_the_one_that_is_looked_at_is_read_ahead() {
    let mut home = connected();
    let long = InboxEntry { fingerprint: Fingerprint { length: (1 << 20) + 1, checksum: 1 }, ..entry(1) };
    let at = |offset| PeekedChunk { offset, entry: long.clone(), next: Some(entry(2)), ..piece(1) };
    home.peek(CONN, at(0));
    assert_eq!(home.fetches(), [(1, 0), (1, 1 << 20)]);
    home.peek(CONN, at(1 << 20));
    assert_eq!(home.fetches(), [(2, 0)]);
}

#[test]
fn one_client_that_peeks_at_images_leaves_capacity_for_others() {
    let mut home = connected();
    let other = ConnId(2);
    home.step(Input::ClientOpened { conn: other, hello: hello(), caller: Caller::Anyone });
    let mut admitted = 0;
    let mut fetched = 0;
    for seq in 1..=100 {
        home.peek(CONN, PeekedChunk { next: Some(entry(1000 + seq)), ..piece(seq) });
        admitted += usize::from(!home.is_busy());
        fetched += home.fetches().len();
    }
    assert_eq!((admitted, fetched), (PEEKS_PER_CLIENT_MAX, PEEKS_PER_CLIENT_MAX + PEEKS_PER_CLIENT_MAX / 2));
    home.peek(other, piece(200));
    assert_eq!(home.fetches(), [(200, 0)]);
}

#[test]
fn only_reads_that_find_no_bytes_count_as_queries() {
    let mut home = connected();
    home.peek(CONN, piece(1));
    let Some(&Effect::Send { message: PeerMessage::Fetch { request, image, .. }, .. }) = home.effects.last() else {
        panic!("{:?}", home.effects)
    };
    let message = PeerMessage::Fetched { request, image, offset: 0, crc32: 1 };
    let body =
        Some(Body { buf: BufId(1), buffer_length: 10, offset: 0, length: 10, crc32: 1, crc64: 1, looks_sealed: false });
    home.step(Input::Peer { from: OTHER, incarnation: Incarnation(1), connection: 0, message, body });
    let placed = Some(Box::new(piece(1).placed));
    assert!(
        home.says(|reply| *reply == ClientReply::Peeked { request: RequestId(1), crc32: 1, placed: placed.clone() })
    );

    let mut admitted = |offset| {
        let is_admitted = |_: &u64| {
            home.client(ClientRequest::Peek {
                request: RequestId(1),
                name: "a".into(),
                seq: InboxSeq(1),
                offset,
                with_history: false,
            });
            let is_admitted = !home.is_busy();
            home.peek(CONN, PeekedChunk { offset, ..piece(1) });
            is_admitted
        };
        (0..10 * QUERIES_PER_SECOND).take_while(is_admitted).count() as u64
    };
    assert_eq!(admitted(0), 10 * QUERIES_PER_SECOND);
    assert_eq!(admitted(1 << 20), 2 * QUERIES_PER_SECOND);
}
