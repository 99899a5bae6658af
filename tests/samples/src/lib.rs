//! At least one example of every message and record, and one type for all messages: for tests and fuzzing.
//!
//! The values keep every rule of `check`, and differ in every field, so that a codec that mixes up two fields does not
//! survive its round trip. The unit tests of `proto` include these files as a module, so they never say `crate`.

/// A struct literal of a `#[non_exhaustive]` type, which only `proto` itself may write.
macro_rules! literal {
    ($type:ident { $($field:ident $(: $value:expr)?),* $(,)? }) => {
        literal!($type { $($field $(: $value)?,)* ..$type::default() })
    };
    ($type:ident { $($field:ident $(: $value:expr)?,)* ..$base:expr }) => {{
        let mut built: $type = $base;
        $(built.$field = literal!($field $(, $value)?);)*
        built
    }};
    ($field:ident) => {
        $field
    };
    ($field:ident, $value:expr) => {
        $value
    };
}

mod activity;
mod audit;
mod bundles;
mod copies;
mod elections;
mod health;
mod history;
mod key_order;
mod load;
mod pages;
mod pools;
mod routes;
mod runs;
mod timelines;

use proto::condition::NodeCondition;
use proto::description::{Description, Details};
use proto::grants::{Grant, GrantPage, KeyId};
use proto::key_restrictions::{KeyRestrictions, Secret, SignIn, SignInStep};
use std::sync::Arc;

use proto::client::{
    Begin, ChunkHead, ClientReply, ClientRequest, CoreSelector, CoreStatus, DriveStatus, ImageHead, NodeStatus,
    RaftRole, RelayStatus,
};
use proto::cluster_change::{ClusterChange, ClusterSettings, LeaveMode, SeatChange};
use proto::codec::{self, DecodeError, Encoder};
use proto::counters::{Histogram, NodeCounters};
use proto::frame::{BodyPrefix, FRAME_HEADER_BYTES, FrameError, FrameGroup, FrameHeader, FrameKind, FrameLimits};
use proto::ids::{
    ClusterId, CoreAddress, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId,
    RequestId, RingEpoch, Sequence, SessionId, Term,
};
use proto::inboxes::{InboxDrop, InboxDropped, InboxPage, InboxStatus, PlacedImage, WaitingImage, WaitingPage};
use proto::links::{Link, LinkAction, LinkChange, Origin};
use proto::peer::{
    BootstrapMessage, CreditUpdate, Intent, Lane, LeaderReply, LeaderRequest, PeerHello, PeerMessage, PeerWelcome,
    RaftEntry, RaftMessage,
};
use proto::pools::PoolPlace;
use proto::record::{HolderCopies, Ready, Record, RecordBody};
use proto::refusal::Refusal;
use proto::ring::{Member, Ring};
use proto::snapshot::{
    DownNode, ImageItem, InboxItem, ReportedVersion, SessionItem, SnapshotHead, SnapshotPiece, UndeliveredItem,
};
use proto::versions::{Version, VersionRange};

pub use self::bundles::{accepted_bundle, bundle, bundle_of_results, store_bundle};

/// Any message that travels in a frame.
#[derive(Clone, Debug, PartialEq)]
pub enum Message {
    /// From a client.
    Request(ClientRequest),
    /// To a client.
    Reply(ClientReply),
    /// First on a link.
    Hello(PeerHello),
    /// Second on a link.
    Welcome(PeerWelcome),
    /// Back on a link.
    Credit(CreditUpdate),
    /// Between a client and a node, in both directions.
    Kept(BodyPrefix),
    /// Between cores.
    Peer(PeerMessage),
}

/// Why bytes are not a frame with a message.
#[derive(Debug, thiserror::Error)]
pub enum MessageError {
    /// Fewer bytes than the frame has.
    #[error("the frame is cut")]
    Cut,
    /// The header is invalid.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// The meta is not a message.
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

/// From whom the sample peer messages come.
pub const SOURCE: CoreAddress = CoreAddress { node: NodeId(1), core: CoreId(2) };
/// To whom the sample peer messages go.
pub const TARGET: CoreAddress = CoreAddress { node: NodeId(3), core: CoreId(0) };
/// Bytes of the body that sample frames announce, if they have one.
pub const BODY_BYTES: usize = 1000;

impl Message {
    /// One or more of every kind.
    pub fn samples() -> Vec<Message> {
        let mut all: Vec<Message> = Vec::new();
        all.extend(client_requests().into_iter().map(Message::Request));
        all.extend(client_replies().into_iter().map(Message::Reply));
        all.extend(Lane::ALL.map(peer_hello).map(Message::Hello));
        all.extend(peer_welcomes().into_iter().map(Message::Welcome));
        all.push(Message::Credit(CreditUpdate { credit: 1 << 40 }));
        all.push(Message::Kept(BodyPrefix { length: 1000, crc32: 7, bytes: 600 }));
        all.extend(peer_messages().into_iter().map(Message::Peer));
        let detailed: Vec<Message> = all.iter().filter_map(Message::with_details).collect();
        let results: Vec<Message> = all.iter().filter_map(as_result).collect();
        [all, detailed, results].concat()
    }

    /// The same with details, or with what it says about them.
    fn with_details(&self) -> Option<Message> {
        let mut message = self.clone();
        let path = details().remove(0);
        match &mut message {
            Message::Request(ClientRequest::Begin(begin)) => begin.description = described(path),
            Message::Reply(ClientReply::Welcome { enabled, .. }) => *enabled = Version(9),
            Message::Reply(ClientReply::Head(head)) => head.details = path.renamed(&head.name),
            Message::Reply(ClientReply::Waiting { page, .. }) => page.images.first_mut()?.details = path,
            Message::Reply(ClientReply::Status { status, .. }) => {
                status.relays.first()?;
                status.is_enabling = true;
            }
            Message::Peer(PeerMessage::Request { body: LeaderRequest::Intent(intent), .. }) => {
                intent.description = described(path);
            }
            _ => return None,
        }
        Some(message)
    }

    /// Header and meta of its frame; the body, of `BODY_BYTES`, would follow.
    pub fn encode(&self, encoder: &mut Encoder) -> Vec<u8> {
        let body_bytes = if self.has_body() { BODY_BYTES } else { 0 };
        let mut out = Vec::new();
        match self {
            Message::Request(request) => codec::encode_client_request(encoder, request, body_bytes, &mut out),
            Message::Reply(reply) => codec::encode_client_reply(encoder, reply, body_bytes, &mut out),
            Message::Hello(hello) => codec::encode_peer_hello(encoder, hello, &mut out),
            Message::Welcome(welcome) => codec::encode_peer_welcome(encoder, welcome, &mut out),
            Message::Credit(credit) => codec::encode_credit_update(encoder, credit, &mut out),
            Message::Kept(kept) => codec::encode_body_prefix(encoder, *kept, &mut out),
            Message::Peer(message) => {
                codec::encode_peer_message(encoder, SOURCE, TARGET, message, body_bytes, &mut out);
            }
        }
        out
    }

    /// Whether its frame has a body.
    pub fn has_body(&self) -> bool {
        matches!(
            self,
            Message::Request(ClientRequest::Chunk(_) | ClientRequest::Bundle(_) | ClientRequest::TakeBack { .. })
                | Message::Request(ClientRequest::Filler { .. })
                | Message::Reply(ClientReply::Chunk { .. } | ClientReply::Peeked { .. })
                | Message::Peer(PeerMessage::Store { .. } | PeerMessage::StoreBundle(_) | PeerMessage::Fetched { .. })
        )
    }

    /// The message of the frame that `bytes` begin with, whatever its kind.
    pub fn decode(bytes: &[u8]) -> Result<Message, MessageError> {
        let Some((header, rest)) = bytes.split_first_chunk::<FRAME_HEADER_BYTES>() else {
            return Err(MessageError::Cut);
        };
        let header = FrameHeader::parse(header, FrameLimits::PEER)?;
        let Some(meta) = rest.get(..header.meta_bytes()) else { return Err(MessageError::Cut) };
        Ok(Message::decode_meta(&header, meta)?)
    }

    /// The message in a frame with `header` and `meta`, whatever its kind.
    pub fn decode_meta(header: &FrameHeader, meta: &[u8]) -> Result<Message, DecodeError> {
        match (header.kind().group(), header.kind()) {
            (FrameGroup::ClientRequest, _) => codec::decode_client_request(header, meta).map(Message::Request),
            (FrameGroup::ClientReply, _) => codec::decode_client_reply(header, meta).map(Message::Reply),
            (FrameGroup::Connection, FrameKind::LinkHello) => {
                codec::decode_peer_hello(header, meta).map(Message::Hello)
            }
            (FrameGroup::Connection, FrameKind::LinkCredit) => {
                codec::decode_credit_update(header, meta).map(Message::Credit)
            }
            (FrameGroup::Connection, FrameKind::LinkKept) => codec::decode_body_prefix(header, meta).map(Message::Kept),
            (FrameGroup::Connection, _) => codec::decode_peer_welcome(header, meta).map(Message::Welcome),
            (FrameGroup::Peer, _) => codec::decode_peer_message(header, meta).map(Message::Peer),
        }
    }
}

const CLUSTER: ClusterId = ClusterId(0x0123_4567_89ab_cdef_fedc_ba98_7654_3210);
const REQUEST: RequestId = RequestId(77);
const INBOX: InboxId = InboxId(31);
const CHUNK_OFFSET: u64 = 5 << 20;
const SIGN_IN: SignIn =
    SignIn { step: SignInStep::Token, key: KeyId([5; 32]), by: KeyId([6; 32]), is_by_certificate: true };
const SPAN: VersionRange = VersionRange { min_version: Version(8), running: Version(9) };
const SEAL: &str = "age1qqqsyqcyq5rqwzqf";

/// The image that samples are about.
pub const IMAGE: ImageId = ImageId { session: SessionId(4711), sequence: Sequence(12) };
/// Its bytes.
pub const FINGERPRINT: Fingerprint = Fingerprint { length: 7_654_321, checksum: 0xdead_beef_0bad_cafe };

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|&name| name.to_owned()).collect()
}

/// Details of an image named `a.png`, one for each field.
pub fn details() -> Vec<Details> {
    let none = Details::default;
    let all = [
        none().with_path("DCIM/写真/a.png"),
        Ok(none().with_modified_ns(0)),
        none().with_modified_ns(-1_500_000_001).with_content_type("image/png"),
        none().with_label("verdict", "gut\nok").and_then(|details| details.with_label("line", "")),
    ];
    all.into_iter().map(|details| details.expect("a valid sample")).collect()
}

fn described(details: Details) -> Description {
    Description::new("a.png", details).expect("a valid sample")
}

fn holder(node: u64, core: u16, incarnation: u32) -> Holder {
    Holder { address: CoreAddress { node: NodeId(node), core: CoreId(core) }, incarnation: Incarnation(incarnation) }
}

fn holders() -> Vec<Holder> {
    vec![holder(2, 1, 1), holder(3, 0, 4)]
}

/// Three members, one of them down.
pub fn ring() -> Ring {
    Ring::new(RingEpoch(99), (1..=3).map(member).collect())
}

fn seat(weight: Option<u8>, zone: Option<&str>) -> SeatChange {
    SeatChange { node: NodeId(3), weight, zone: zone.map(str::to_owned) }
}

fn member(node: u64) -> Member {
    Member {
        node: NodeId(node),
        incarnation: Incarnation(node as u32 + 1),
        cores: node as u16 * 2,
        up: node != 2,
        slow: false,
        far: false,
        voter: node != 3,
        weight: node as u8,
        zone: ["", "cellar", "roof"][node as usize - 1].to_owned(),
        leaving: LeaveMode::ALL[node as usize - 1],
        client_address: format!("10.0.0.{node}:7401"),
        peer_address: format!("node-{node}.example.net:7402"),
    }
}

/// Samples of every `ClientRequest`.
pub fn client_requests() -> Vec<ClientRequest> {
    let hello = |target, credentials: &[u8]| ClientRequest::Hello {
        version_min: 1,
        version_max: 3,
        cluster: CLUSTER,
        target,
        credentials: credentials.to_vec(),
    };
    vec![
        hello(CoreSelector::Any, b""),
        hello(CoreSelector::Core(CoreId(7)), b"\0\xff"),
        hello(CoreSelector::Client("gallery".to_owned()), b"secret"),
        ClientRequest::Register { request: REQUEST, name: "gallery".to_owned(), seal: SEAL.to_owned() },
        ClientRequest::OpenSession {
            request: REQUEST,
            sender: "camera-1".to_owned(),
            key: u128::MAX - 3,
            is_temporary: false,
        },
        ClientRequest::EndSession { session: IMAGE.session, key: 77 },
        ClientRequest::Begin(Begin {
            key: u128::MAX - 3,
            cluster: CLUSTER,
            image: IMAGE,
            low_water: Sequence(9),
            sender: "camera-1".to_owned(),
            receivers: names(&["gallery", "archive", "b@east"]),
            fingerprint: FINGERPRINT,
            description: Description::named("Bäume im Herbst.jpg"),
            resumes: true,
            origin: None,
            seals: 0xfeed,
            after: None,
            input: None,
            reuses_input: false,
            output: 0,
            proof: 0,
        }),
        ClientRequest::Begin(Begin {
            key: 5,
            cluster: CLUSTER,
            image: IMAGE,
            low_water: Sequence(9),
            sender: "camera-2".to_owned(),
            receivers: names(&["gallery"]),
            fingerprint: FINGERPRINT,
            description: Description::named(""),
            resumes: false,
            origin: Some(origin().image),
            seals: 0,
            after: None,
            input: None,
            reuses_input: false,
            output: 0,
            proof: 0,
        }),
        ClientRequest::Chunk(ChunkHead { image: IMAGE, offset: CHUNK_OFFSET, crc32: 0x89ab_cdef }),
        ClientRequest::OpenInbox {
            name: "gallery".to_owned(),
            credit: 8 << 20,
            resume_seq: InboxSeq(7),
            resume_from: 3 << 20,
        },
        ClientRequest::InboxCredit { credit: u64::MAX },
        ClientRequest::Ack { inbox: INBOX, upto: InboxSeq(15) },
        ClientRequest::InboxEnd { request: REQUEST },
        ClientRequest::Probe { request: REQUEST, payload: b"payload".to_vec() },
        ClientRequest::Status { request: REQUEST },
        ClientRequest::Ping,
        ClientRequest::Inboxes { request: REQUEST, prefix: "gal".to_owned(), after: "gallery".to_owned() },
        ClientRequest::Inboxes { request: REQUEST, prefix: String::new(), after: String::new() },
        ClientRequest::Drop { request: REQUEST, drop: inbox_drop(), proof: 0 },
        ClientRequest::ChangeLink { request: REQUEST, change: link_change() },
        ClientRequest::Links { request: REQUEST, is_fresh: true },
        ClientRequest::Grants { request: REQUEST, after: None },
        ClientRequest::Grants { request: REQUEST, after: Some(KeyId([9; 32])) },
        ClientRequest::Waiting {
            request: REQUEST,
            name: "gallery".to_owned(),
            after: InboxSeq(15),
            is_fresh: true,
            wait_ms: 0,
        },
        ClientRequest::Waiting {
            request: REQUEST,
            name: "gallery".to_owned(),
            after: InboxSeq(15),
            is_fresh: false,
            wait_ms: 900,
        },
        ClientRequest::Seals { request: REQUEST, names: names(&["gallery", "b@east"]) },
        ClientRequest::Peek {
            request: REQUEST,
            name: "gallery".to_owned(),
            seq: InboxSeq(16),
            offset: CHUNK_OFFSET,
            with_history: false,
        },
        ClientRequest::ChangeCluster { request: REQUEST, change: ClusterChange::Grant(grant()) },
        ClientRequest::ChangeCluster { request: REQUEST, change: ClusterChange::Gone(NodeId(3)) },
        ClientRequest::ChangeCluster { request: REQUEST, change: ClusterChange::Set(settings()) },
        ClientRequest::ChangeCluster { request: REQUEST, change: ClusterChange::Seat(seat(Some(4), None)) },
        ClientRequest::ChangeCluster { request: REQUEST, change: ClusterChange::Seat(seat(None, Some("cellar"))) },
        ClientRequest::Locate { name: "gallery".to_owned() },
        ClientRequest::Received { request: REQUEST, records: vec![LogIndex(1234), LogIndex(1236)], wait_ms: 5000 },
    ]
    .into_iter()
    .chain(history::requests(REQUEST))
    .chain(timelines::requests(REQUEST))
    .chain([
        ClientRequest::Routes { request: REQUEST, first: "line".into(), is_fresh: true },
        ClientRequest::ChangeRoute { request: REQUEST, change: routes::change() },
    ])
    .chain(pools::changes(INBOX, SEAL).map(|change| ClientRequest::ChangeInbox {
        request: REQUEST,
        change,
        worker: None,
    }))
    .chain([ClientRequest::DedupRecord {
        request: REQUEST,
        sender: "camera".into(),
        name: "detect".into(),
        path: "a/b.jpg".into(),
    }])
    .chain([ClientRequest::Search {
        request: REQUEST,
        search: proto::search::InboxSearch {
            name: "detect".into(),
            past: InboxSeq(7),
            is_backwards: true,
            limit: 60,
            sender: "camera".into(),
            text: "dcim".into(),
            details: details().remove(0),
            stages: 9,
        },
    }])
    .chain([
        ClientRequest::Preview {
            request: REQUEST,
            name: "detect".into(),
            change: pools::postponement(INBOX).change,
            counted: pools::TALLY,
        },
        ClientRequest::Postpone { request: REQUEST, postponement: pools::postponement(INBOX) },
        ClientRequest::Postponed { request: REQUEST, first: INBOX },
        ClientRequest::Restrict { request: REQUEST, grant: grant() },
        ClientRequest::SignIn { request: REQUEST, step: SignInStep::End, secret: Secret([5; 32]) },
        ClientRequest::GiveUp { request: REQUEST, node: NodeId(2) },
        ClientRequest::ChangeInbox { request: REQUEST, change: pools::renewal(INBOX), worker: Some(pools::worker()) },
    ])
    .chain(history::later_requests(REQUEST))
    .chain(audit::requests(REQUEST))
    .chain(copies::requests(REQUEST))
    .chain(load::requests(REQUEST))
    .chain([ClientRequest::Elections { request: REQUEST }])
    .chain([ClientRequest::Activity { request: REQUEST, name: "detect".into(), first: INBOX }])
    .chain([bundle(), bundle_of_results()].map(ClientRequest::Bundle))
    .chain(key_order::requests())
    .collect()
}

/// Samples of every `ClientReply`.
pub fn client_replies() -> Vec<ClientReply> {
    let all = vec![
        ClientReply::Welcome {
            version: 1,
            cluster: CLUSTER,
            node: NodeId(2),
            core: CoreId(3),
            home_info: ring().home_info("gallery"),
            image_bytes_max: 64 << 20,
            credit: 8 << 20,
            enabled: Version::FIRST,
            restored: 0,
        },
        ClientReply::Registered { request: REQUEST, inbox: INBOX },
        ClientReply::SessionOpened {
            request: REQUEST,
            session: SessionId(4711),
            next: Sequence(2),
            accepted: Sequence(0),
        },
        ClientReply::BeginReply { image: IMAGE, resume_from: 3 << 20 },
        ClientReply::Progress { image: IMAGE, durable_end: 7_654_321 },
        ClientReply::Accepted {
            image: IMAGE,
            records: vec![LogIndex(1234), LogIndex(1236)],
            holders: holders(),
            full: vec!["gallery".to_owned()],
            timeline: 0,
        },
        ClientReply::Refused { image: IMAGE, refusal: Refusal::NoSpace, text: "disk of n2 is full".to_owned() },
        ClientReply::Credit { credit: 99 << 20 },
        ClientReply::InboxOpened { inbox: INBOX, acked_upto: InboxSeq(14) },
        ClientReply::Head(ImageHead {
            inbox: INBOX,
            seq: InboxSeq(15),
            image: IMAGE,
            fingerprint: FINGERPRINT,
            sender: "camera-1".to_owned(),
            name: "a.png".to_owned(),
            details: Details::default(),
            index: LogIndex(1234),
            is_damaged: false,
            receivers: Vec::new(),
        }),
        ClientReply::Head(ImageHead {
            inbox: INBOX,
            seq: InboxSeq(16),
            image: IMAGE,
            fingerprint: FINGERPRINT,
            sender: "camera-1".to_owned(),
            name: "b.png".to_owned(),
            details: Details::default(),
            index: LogIndex(1235),
            is_damaged: true,
            receivers: names(&["gallery", "archive"]),
        }),
        ClientReply::Chunk { inbox: INBOX, seq: InboxSeq(15), offset: CHUNK_OFFSET, crc32: 0x1234_5678 },
        ClientReply::Acked { inbox: INBOX, upto: InboxSeq(15) },
        ClientReply::InboxEnd { request: REQUEST, last: InboxSeq(16) },
        ClientReply::Done { request: REQUEST, index: LogIndex(1235) },
        ClientReply::Status { request: REQUEST, condition: None, status: Box::new(node_status()) },
        ClientReply::Status { request: REQUEST, condition: None, status: Box::default() },
        ClientReply::Status { request: REQUEST, condition: None, status: Box::new(unhealthy_status()) },
        ClientReply::Pong,
        ClientReply::HomeInfo(ring().home_info("archive")),
        ClientReply::Failure { request: Some(REQUEST), refusal: Refusal::NotHome, text: "go to n3".to_owned() },
        ClientReply::Failure { request: None, refusal: Refusal::Superseded, text: String::new() },
        ClientReply::Inboxes {
            request: REQUEST,
            page: InboxPage {
                applied: LogIndex(1237),
                contact: true,
                inboxes: vec![inbox_status("archive"), inbox_status("gallery")],
                more: false,
            },
        },
        ClientReply::Inboxes { request: REQUEST, page: InboxPage { more: true, ..InboxPage::default() } },
        ClientReply::Dropped { request: REQUEST, dropped: inbox_dropped() },
        ClientReply::Received { request: REQUEST, missing: 3, deleted: 0 },
        ClientReply::Links { request: REQUEST, links: vec![link()] },
        ClientReply::Grants {
            request: REQUEST,
            page: GrantPage { grants: vec![grant()], more: true },
            restrictions: Vec::new(),
        },
        ClientReply::Grants {
            request: REQUEST,
            page: GrantPage { grants: vec![grant()], more: false },
            restrictions: vec![restrictions()],
        },
        ClientReply::Waiting {
            request: REQUEST,
            page: WaitingPage { inbox: inbox_status("gallery"), images: vec![waiting_image()] },
        },
        ClientReply::Seals { request: REQUEST, seals: names(&[SEAL, ""]) },
        ClientReply::Peeked { request: REQUEST, crc32: 0x1234_5678, placed: None },
        ClientReply::Peeked {
            request: REQUEST,
            crc32: 0x1234_5678,
            placed: Some(Box::new(PlacedImage { inbox: InboxId(7), image: waiting_image() })),
        },
        ClientReply::InboxChanged { request: REQUEST, changed: pools::changed(INBOX, waiting_image()) },
        ClientReply::Received { request: REQUEST, missing: 3, deleted: 2 },
        ClientReply::Waiting {
            request: REQUEST,
            page: WaitingPage { inbox: pools::status(inbox_status("detect")), images: Vec::new() },
        },
        ClientReply::Waiting {
            request: REQUEST,
            page: WaitingPage {
                inbox: InboxStatus { erased: 5, erased_bytes: 6 << 32, ..inbox_status("approved") },
                images: Vec::new(),
            },
        },
        ClientReply::DedupRecord { request: REQUEST, dedup_record: Some(dedup_record()) },
        ClientReply::Status {
            request: REQUEST,
            condition: Some(Box::new(health::condition())),
            status: Box::default(),
        },
        ClientReply::Status {
            request: REQUEST,
            condition: Some(Box::new(literal!(NodeCondition { memory: Some(pages::memory()), ..health::condition() }))),
            status: Box::default(),
        },
        ClientReply::Status { request: REQUEST, condition: Some(Box::new(health::stalled())), status: Box::default() },
        ClientReply::Previewed { request: REQUEST, tally: pools::TALLY },
        ClientReply::Postponed { request: REQUEST, page: pools::postponed(INBOX) },
        ClientReply::Found {
            request: REQUEST,
            found: proto::search::SearchPage {
                inbox: inbox_status("detect"),
                images: vec![waiting_image()],
                next: InboxSeq(6),
            },
        },
        ClientReply::Status {
            request: REQUEST,
            condition: None,
            status: Box::new(NodeStatus { copies_down: 5, damaged: 2, grant: Some(grant()), ..node_status() }),
        },
        ClientReply::InboxChanged {
            request: REQUEST,
            changed: proto::pools::InboxChanged { was_failed: true, ..pools::changed(INBOX, waiting_image()) },
        },
        ClientReply::SessionOpened {
            request: REQUEST,
            session: SessionId(4711),
            next: Sequence(3),
            accepted: Sequence(2),
        },
    ];
    [
        all,
        history::replies(REQUEST),
        timelines::replies(REQUEST),
        vec![audit::reply(REQUEST)],
        copies::replies(REQUEST),
        load::replies(REQUEST),
        key_order::replies(),
        vec![ClientReply::Elections { request: REQUEST, elections: elections::list() }],
        vec![
            ClientReply::Activity { request: REQUEST, page: activity::page() },
            ClientReply::Routes { request: REQUEST, page: routes::page() },
            ClientReply::Leased { request: REQUEST, leases: pools::leases(waiting_image()) },
            ClientReply::AcceptedBundle(accepted_bundle()),
            ClientReply::InboxChanged {
                request: REQUEST,
                changed: pools::changed(INBOX, WaitingImage { last_output: Some(3), ..waiting_image() }),
            },
        ],
    ]
    .concat()
}

fn dedup_record() -> proto::dedup::DedupRecord {
    let fingerprint = Fingerprint { length: 9, checksum: 8 };
    proto::dedup::DedupRecord {
        place: InboxSeq(7),
        fingerprint,
        etag: "0123456789abcdef0123456789abcdef-2".into(),
        accepted_ms: 6,
    }
}

fn inbox_status(name: &str) -> InboxStatus {
    let name = name.to_owned();
    let acked = InboxSeq(15);
    InboxStatus {
        name,
        inbox: INBOX,
        acked,
        images: 16,
        bytes: 17 << 32,
        oldest_ms: 1_763_803_380_000,
        seal: SEAL.to_owned(),
        ..InboxStatus::default()
    }
}

fn waiting_image() -> WaitingImage {
    WaitingImage {
        turn: None,
        seq: InboxSeq(16),
        image: IMAGE,
        fingerprint: FINGERPRINT,
        sender: "camera-1".to_owned(),
        name: "a.png".to_owned(),
        details: Details::default(),
        accepted_ms: 1_763_803_380_000,
        is_damaged: true,
        work: None,
        last_output: None,
    }
}

fn inbox_drop() -> InboxDrop {
    InboxDrop { name: "gallery".to_owned(), inbox: INBOX, upto: InboxSeq(16), unregister: true }
}

fn inbox_dropped() -> InboxDropped {
    InboxDropped { images: 18, bytes: 19 << 32, left: inbox_status("gallery") }
}

/// The status of a node that knows a slow node, and whose scrub is late.
fn unhealthy_status() -> NodeStatus {
    let drives = vec![DriveStatus { path: "/srv/a".to_owned(), image_bytes: 28, free_bytes: 29 }];
    NodeStatus { slow: vec![NodeId(2)], drives, scrub_seconds: 30, ..node_status() }
}

/// A leader's status.
pub fn node_status() -> NodeStatus {
    let core = |core: u16| CoreStatus {
        core: CoreId(core),
        connections: 10 + u64::from(core),
        uploads: 20,
        images: 30,
        image_bytes: 40,
        chunk_files: 50,
        free_bytes: 60,
        repairs: 70,
    };
    NodeStatus {
        node: NodeId(1),
        incarnation: Incarnation(2),
        cluster: CLUSTER,
        role: RaftRole::Leader,
        term: Term(3),
        leader: NodeId(4),
        last: LogIndex(5),
        committed: LogIndex(6),
        applied: LogIndex(7),
        ring: ring(),
        clients: 8,
        sessions: 9,
        undelivered: 10,
        log_segments: 12,
        log_bytes: 13,
        cores: vec![core(0), core(1)],
        is_repairing_log: true,
        snapshot_index: LogIndex(14),
        snapshot_bytes: 15,
        snapshot_under_way: true,
        is_log_corrupt: true,
        relays: vec![RelayStatus {
            outbox: "@east/3".to_owned(),
            up: true,
            text: "no space".to_owned(),
            images: 16,
            bytes: 17,
        }],
        settings: settings(),
        gone: vec![NodeId(3)],
        under_replicated: 18,
        undecided: 21,
        version: Version(9),
        enabled: Version(8),
        is_enabling: false,
        versions: vec![(NodeId(1), Version(9)), (NodeId(2), Version(8))],
        slow: Vec::new(),
        drives: Vec::new(),
        scrub_seconds: 0,
        copies_down: 0,
        damaged: 0,
        grant: None,
        stored: vec![(NodeId(1), 19), (NodeId(2), 20)],
        counts: NodeCounters {
            accepted_images: 21,
            accepted_bytes: 22,
            delivered_images: 23,
            delivered_bytes: 24,
            refused: vec![(Refusal::Busy, 25), (Refusal::NoSpace, 26)],
            acceptance: Histogram { buckets: std::array::from_fn(|bucket| bucket as u64), sum_us: 27 },
            commit: Histogram::default(),
        },
    }
}

fn settings() -> ClusterSettings {
    ClusterSettings {
        copies: Some(2),
        image_bytes_max: Some(64 << 20),
        gone_s: Some(900),
        voters: Some(5),
        inbox_images_max: Some(9),
        inbox_bytes_max: Some(1 << 40),
    }
}

/// A link.
pub fn link() -> Link {
    Link {
        name: "east".to_owned(),
        addresses: names(&["east.example.org:7001", "10.0.0.2:7001"]),
        cluster: ClusterId(CLUSTER.0 + 1),
        key: u128::MAX - 9,
        image_bytes_max: 32 << 20,
        is_open: true,
        access: "Token: 00".to_owned(),
    }
}

/// What a key allows.
pub fn grant() -> Grant {
    Grant {
        key: KeyId([7; 32]),
        name: "camera-1".to_owned(),
        send_as: names(&["camera-*"]),
        send_to: names(&["gallery", "*@east"]),
        receive: names(&["*"]),
        administer: false,
        until_ms: 1 << 41,
    }
}

fn link_change() -> LinkChange {
    LinkChange { action: LinkAction::Reset, link: link() }
}

fn origin() -> Origin {
    Origin { sender: "camera-2".to_owned(), image: ImageId { session: SessionId(815), sequence: Sequence(3) } }
}

/// A hello for that lane.
pub fn peer_hello(lane: Lane) -> PeerHello {
    PeerHello {
        version_min: 1,
        version_max: 2,
        cluster: CLUSTER,
        source: SOURCE,
        incarnation: Incarnation(6),
        boot_id: 0x0102_0304_0506_0708,
        target: TARGET,
        lane,
        address: "10.0.0.1:7501".to_owned(),
    }
}

/// Samples of every `PeerWelcome`.
pub fn peer_welcomes() -> Vec<PeerWelcome> {
    vec![
        PeerWelcome::Welcome { version: 1, cluster: CLUSTER, credit: 16 << 20 },
        PeerWelcome::Refused { refusal: Refusal::NotMember, text: "n9 is no member".to_owned() },
    ]
}

/// Samples of every `PeerMessage`, `LeaderRequest` and `LeaderAnswer`.
pub fn peer_messages() -> Vec<PeerMessage> {
    let mut all = vec![
        PeerMessage::Bootstrap(BootstrapMessage::Empty {
            node: NodeId(1),
            nonce: u128::MAX - 5,
            members: 0xabcd,
            cores: 2,
        }),
        PeerMessage::Bootstrap(BootstrapMessage::Formed {
            cluster: CLUSTER,
            members: vec![(NodeId(1), 1 << 100, 2), (NodeId(2), 7, 4)],
        }),
        PeerMessage::Bootstrap(BootstrapMessage::Rejoin {
            node: NodeId(2),
            nonce: u128::MAX - 9,
            replaces: Incarnation(3),
            cores: 4,
            client_address: "10.0.0.2:7401".to_owned(),
            peer_address: "10.0.0.2:7501".to_owned(),
            versions: SPAN,
            joins: true,
            keeps_last_copies: false,
        }),
        PeerMessage::Bootstrap(BootstrapMessage::Admitted {
            cluster: CLUSTER,
            members: vec![(NodeId(1), 1 << 99, 2), (NodeId(2), 8, 4)],
            incarnation: Incarnation(4),
            nonce: u128::MAX - 10,
            term: Term(13),
        }),
        PeerMessage::Bootstrap(BootstrapMessage::Deferred {
            incarnation: Incarnation(3),
            enabled: Version(8),
            text: "it is up".to_owned(),
            is_refused: false,
        }),
        PeerMessage::Store {
            image: IMAGE,
            fingerprint: FINGERPRINT,
            offset: CHUNK_OFFSET,
            crc32: 0xffff_fffe,
            is_outbound: true,
            is_batched: false,
        },
        PeerMessage::StoreQuery { image: IMAGE, fingerprint: FINGERPRINT },
        PeerMessage::StoreProgress {
            image: IMAGE,
            fingerprint: FINGERPRINT,
            stored_end: 4 << 20,
            is_complete: false,
            first_ingest: None,
        },
        PeerMessage::StoreProgress {
            image: IMAGE,
            fingerprint: FINGERPRINT,
            stored_end: 4 << 20,
            is_complete: true,
            first_ingest: None,
        },
        PeerMessage::StoreProgress {
            image: IMAGE,
            fingerprint: FINGERPRINT,
            stored_end: 1 << 20,
            is_complete: false,
            first_ingest: Some(NodeId(3)),
        },
        PeerMessage::StoreRefused {
            image: IMAGE,
            fingerprint: FINGERPRINT,
            refusal: Refusal::DifferentBytes,
            text: "other bytes".to_owned(),
            other_core: None,
        },
        PeerMessage::StoreRefused {
            image: IMAGE,
            fingerprint: FINGERPRINT,
            refusal: Refusal::NoSpace,
            text: "no space".to_owned(),
            other_core: Some(CoreId(0)),
        },
        PeerMessage::Stored { image: IMAGE, fingerprint: FINGERPRINT, incarnation: Incarnation(2) },
        PeerMessage::Fetch { request: REQUEST, image: IMAGE, fingerprint: FINGERPRINT, offset: 0 },
        PeerMessage::Fetched { request: REQUEST, image: IMAGE, offset: CHUNK_OFFSET, crc32: 0 },
        PeerMessage::LogRepairQuery { nonce: u64::MAX, last: LogIndex(77) },
        PeerMessage::LogRepairReply {
            nonce: u64::MAX - 7,
            term: Term(9),
            last_term: Term(8),
            last: LogIndex(1 << 40),
            is_leader: true,
            voters: vec![NodeId(1), NodeId(2)],
        },
        PeerMessage::SnapshotOffer { index: LogIndex(1 << 41), term: Term(11) },
        PeerMessage::SnapshotFetch { index: LogIndex(1 << 41), term: Term(11), offset: 1 << 30 },
        PeerMessage::SnapshotPart { index: LogIndex(1 << 41), term: Term(11), offset: 512, data: vec![7; 1024] },
        PeerMessage::SnapshotGone { index: LogIndex(1 << 41), term: Term(11) },
        PeerMessage::Relay { outbox: "@east/3".to_owned() },
        PeerMessage::RemoteInboxesFull { receivers: vec!["gallery@east".to_owned()] },
        PeerMessage::Lag { lag_us: 150_000, delay_us: 0 },
        PeerMessage::Heartbeat { term: Term(11), committed: LogIndex(1 << 41), parent: NodeId(3) },
        PeerMessage::FollowLog { after: LogIndex(1 << 41), restarts: true },
        PeerMessage::LogEntries {
            entries: vec![
                RaftEntry { term: Term(3), index: LogIndex(8), data: vec![1, 2] },
                RaftEntry { term: Term(4), index: LogIndex(9), data: Vec::new() },
            ],
        },
        PeerMessage::FetchFailed { request: REQUEST, image: IMAGE, refusal: Refusal::NotHeld },
    ];
    all.extend(raft_messages().into_iter().map(PeerMessage::Raft));
    all.extend(leader_requests().into_iter().map(|body| PeerMessage::Request {
        origin: SOURCE,
        request: REQUEST,
        hops: 1,
        is_repeat: false,
        body,
        by: None,
    }));
    let body = LeaderRequest::Probe { payload: Vec::new() };
    all.push(PeerMessage::Request { origin: SOURCE, request: REQUEST, hops: 1, is_repeat: true, body, by: None });
    all.extend(health::peer_messages());
    all.extend(pages::peer_messages());
    all.extend(runs::peer_messages());
    all.push(PeerMessage::StoreBundle(store_bundle()));
    all.push(PeerMessage::Listening { inbox: INBOX });
    all.extend(copies::peer_messages());
    all.extend(key_order::peer_messages());
    all.push(PeerMessage::Receiving { inboxes: vec![INBOX, InboxId(40)] });
    all.extend(leader_answers().into_iter().map(|body| PeerMessage::Reply { request: REQUEST, body }));
    all
}

fn raft_messages() -> Vec<RaftMessage> {
    let entry = |index: u64, data: &[u8]| RaftEntry { term: Term(8), index: LogIndex(index), data: data.to_vec() };
    let append = RaftMessage {
        kind: 3,
        from: NodeId(1),
        to: NodeId(3),
        term: Term(8),
        log_term: Term(7),
        index: LogIndex(1000),
        entries: vec![entry(1001, b""), entry(1002, b"first"), entry(1003, &[0xff; 33])],
        commit: LogIndex(999),
        commit_term: Term(6),
        request_snapshot: LogIndex(5),
        reject: true,
        reject_hint: LogIndex(900),
        context: b"context".to_vec(),
        priority: -3,
    };
    let heartbeat = RaftMessage { kind: 8, from: NodeId(3), to: NodeId(1), term: Term(8), ..RaftMessage::default() };
    vec![append, heartbeat]
}

/// Samples of every `LeaderRequest`.
pub fn leader_requests() -> Vec<LeaderRequest> {
    vec![
        LeaderRequest::Register { name: "gallery".to_owned(), seal: SEAL.to_owned() },
        LeaderRequest::OpenSession { sender: "camera-1".to_owned(), key: u128::MAX - 3, is_temporary: false },
        LeaderRequest::ChangeLink(link_change()),
        LeaderRequest::EndSession { session: IMAGE.session, key: 77 },
        LeaderRequest::Intent(Intent {
            key: u128::MAX - 3,
            image: IMAGE,
            low_water: Sequence(9),
            fingerprint: FINGERPRINT,
            description: Description::named("a.png"),
            receivers: names(&["gallery", "archive"]),
            origin: Some(origin()),
            seals: 0xfeed,
            after: None,
            input: None,
            reuses_input: false,
            output: 0,
            proof: 0,
        }),
        LeaderRequest::Withdraw {
            image: IMAGE,
            low_water: Sequence(9),
            fingerprint: FINGERPRINT,
            refusal: Refusal::NoSpace,
            text: "every disk is full".to_owned(),
            key: Some(5),
        },
        LeaderRequest::Ack { upto: vec![(INBOX, InboxSeq(15)), (InboxId(40), InboxSeq(0))] },
        LeaderRequest::Probe { payload: b"payload".to_vec() },
        LeaderRequest::MarkUp {
            node: NodeId(3),
            incarnation: Incarnation(2),
            cores: 4,
            client_address: "10.0.0.3:7401".to_owned(),
            peer_address: "10.0.0.3:7402".to_owned(),
            applied: LogIndex(88),
            is_catching_up: true,
        },
        LeaderRequest::Lost(copies()),
        LeaderRequest::Copied(copies(), LogIndex(0)),
        LeaderRequest::ChangeCluster(ClusterChange::Gone(NodeId(3))),
        LeaderRequest::ChangeCluster(ClusterChange::Require(Version(8))),
        LeaderRequest::ChangeCluster(ClusterChange::Grant(grant())),
        LeaderRequest::ChangeCluster(ClusterChange::Revoke(KeyId([3; 32]))),
        LeaderRequest::ChangeCluster(ClusterChange::Set(settings())),
        LeaderRequest::ChangeCluster(ClusterChange::Leave(NodeId(4), LeaveMode::Safely)),
        LeaderRequest::Drop(inbox_drop(), 0),
        LeaderRequest::ChangeInbox(pools::changes(INBOX, SEAL).next().expect("there are some"), None),
        LeaderRequest::Postpone(pools::postponement(INBOX)),
        LeaderRequest::ChangeInbox(pools::renewal(INBOX), Some(pools::worker())),
        LeaderRequest::Restrict(grant()),
        LeaderRequest::SignIn(SIGN_IN),
        LeaderRequest::ChangeHistory(history::change(proto::history::HistoryAction::Retain { retention: None })),
        LeaderRequest::Forward(history::forwarding()),
        LeaderRequest::ChangeRoute(routes::change()),
        LeaderRequest::ReplaceHolder(copies()),
        runs::request(),
        LeaderRequest::RepairRate { bytes_per_second: 9 << 20 },
        LeaderRequest::Activity { name: "detect".into(), first: INBOX },
        LeaderRequest::StandBy { standby: Some(key_order::standby()) },
    ]
}

/// Samples of every `LeaderAnswer`.
pub fn leader_answers() -> Vec<LeaderReply> {
    vec![
        LeaderReply::Registered { inbox: INBOX },
        LeaderReply::SessionOpened { session: LogIndex(4711), next: Sequence(2), accepted: Sequence(0) },
        LeaderReply::Ready { index: LogIndex(1234), holders: holders(), full: vec!["gallery".to_owned()], timeline: 0 },
        LeaderReply::Acked { upto: vec![(INBOX, InboxSeq(15))] },
        LeaderReply::Applied { index: LogIndex(1236) },
        LeaderReply::Noted,
        LeaderReply::Forwarded(history::forwarded()),
        LeaderReply::Leased(pools::leases(waiting_image())),
        LeaderReply::Refused { refusal: Refusal::OutOfWindow, text: "1024 above".to_owned() },
        LeaderReply::Dropped(inbox_dropped()),
        LeaderReply::InboxChanged(pools::changed(INBOX, waiting_image())),
        LeaderReply::Activity(activity::page()),
        LeaderReply::Standbys(key_order::standbys()),
    ]
}

fn copies() -> HolderCopies {
    HolderCopies { holder: holders()[0], records: vec![LogIndex(1234), LogIndex(1236)] }
}

/// Samples of every `RecordBody`.
pub fn records() -> Vec<Record> {
    let bodies = vec![
        RecordBody::Genesis {
            cluster: CLUSTER,
            members: (1..=3).map(member).collect(),
            copies: 2,
            image_bytes_max: 64 << 20,
            is_new: false,
        },
        RecordBody::Register { name: "gallery".to_owned(), seal: SEAL.to_owned() },
        RecordBody::OpenSession { sender: "camera-1".to_owned(), key: u128::MAX - 3 },
        RecordBody::EndSession { session: IMAGE.session },
        RecordBody::Ready(ready()),
        RecordBody::Acked { upto: vec![(INBOX, InboxSeq(15)), (InboxId(40), InboxSeq(2))] },
        RecordBody::RingChange {
            node: NodeId(2),
            incarnation: Incarnation(3),
            cores: 4,
            up: true,
            client_address: "10.0.0.2:7401".to_owned(),
            peer_address: String::new(),
            rejoin: None,
        },
        RecordBody::RingChange {
            node: NodeId(3),
            incarnation: Incarnation(4),
            cores: 2,
            up: false,
            client_address: String::new(),
            peer_address: "10.0.0.3:7501".to_owned(),
            rejoin: Some(u128::MAX - 7),
        },
        RecordBody::ExpireSessions { idle_since_ms: 1_763_800_000_000 },
        RecordBody::Probe { payload: b"payload".to_vec() },
        RecordBody::Lost(copies()),
        RecordBody::Dropped { inbox: INBOX, upto: InboxSeq(16), unregister: true },
        RecordBody::Refused {
            image: IMAGE,
            low_water: Sequence(9),
            fingerprint: FINGERPRINT,
            refusal: Refusal::UnknownReceiver,
            text: "'galery' is not registered".to_owned(),
        },
        RecordBody::ChangeLink(link_change()),
        RecordBody::Copying(copies()),
        RecordBody::Copied(copies()),
        RecordBody::Gone { node: NodeId(3), incarnation: Incarnation(2) },
        RecordBody::Set(settings()),
        RecordBody::Grant(grant()),
        RecordBody::Revoke { key: KeyId([3; 32]) },
        RecordBody::Seat(seat(Some(0), Some(""))),
        RecordBody::Voters { nodes: [1, 2, 4].map(NodeId).to_vec() },
        RecordBody::Leave { node: NodeId(2), leaving: LeaveMode::Anyway },
        RecordBody::Removed { node: NodeId(2), incarnation: Incarnation(3) },
        RecordBody::Released(copies()),
        RecordBody::Enable { version: Version(8), is_new: false },
        RecordBody::Ready(Ready { origin: Some(origin()), ..ready() }),
    ];
    let with_time = |(position, body)| Record {
        time_ms: 1_763_803_380_000 + position as u64,
        behind_s: position as i32 - 1,
        body,
        by: None,
    };
    let detailed = |details| RecordBody::Ready(Ready { description: described(details), ..ready() });
    let following = RecordBody::Ready(Ready { after: Some(origin().image), ..ready() });
    let slow = RecordBody::Slow { node: NodeId(2), incarnation: Incarnation(3), slow: true };
    bodies
        .into_iter()
        .chain(details().into_iter().map(detailed))
        .chain([following, slow, RecordBody::Ready(Ready { input: Some((InboxId(40), InboxSeq(41))), ..ready() })])
        .chain(pools::changes(INBOX, SEAL).map(|change| RecordBody::ChangeInbox(change, None)))
        .chain([RecordBody::Postpone(pools::postponement(INBOX))])
        .chain([RecordBody::ChangeInbox(pools::renewal(INBOX), Some(pools::worker()))])
        .chain([RecordBody::Restrict(grant()), RecordBody::SignIn(SIGN_IN), RecordBody::Capacity(pages::CAPACITY)])
        .chain(history::records())
        .chain([
            RecordBody::ChangeRoute(routes::change()),
            RecordBody::Ready(Ready {
                output: Some(proto::record::OutputRef { input: (INBOX, InboxSeq(6)), number: 2 }.into()),
                ..ready()
            }),
            RecordBody::Ready(Ready {
                routed: Some(routes::routed().into()),
                holders: Vec::new(),
                input: Some((INBOX, InboxSeq(6))),
                ..ready()
            }),
            RecordBody::Replacing(copies(), holders()[1]),
            RecordBody::Replaced(copies(), holders()[1]),
        ])
        .chain(timelines::records())
        .chain([
            RecordBody::ChangeInbox(pools::renewal(INBOX), Some(pools::near_worker())),
            history::restricted_forward(),
            RecordBody::RepairRate { bytes_per_second: 9 << 20 },
        ])
        .enumerate()
        .map(with_time)
        .chain([audit::record()])
        .chain(elections::records())
        .chain(key_order::records())
        .collect()
}

/// Pieces of a snapshot.
pub fn pieces() -> Vec<SnapshotPiece> {
    let head = SnapshotHead {
        archives: Vec::new(),
        cluster: CLUSTER,
        copies: 2,
        image_bytes_max: 64 << 20,
        log_time_ms: 1_763_803_380_000,
        ring: ring(),
        rejoined: vec![(NodeId(2), u128::MAX - 8)],
        links: vec![link()],
        postponed: None,
        chain: None,
        checkpoints: Vec::new(),
        is_paged: false,
        is_new: false,
        has_own_images_max: false,
        has_own_bytes_max: false,
        repair_rate_min: 0,
        retain_ms: 0,
        wall_ms: 0,
        capacities: Vec::new(),
        down: vec![(NodeId(3), DownNode { since_ms: 1_763_803_300_000, is_gone: true })],
        gone_s: 900,
        voters: 5,
        inbox_images_max: 7,
        inbox_bytes_max: 1 << 41,
        removed: vec![(NodeId(7), Incarnation(2))],
        enabled: Version(8),
        reports: vec![(NodeId(2), ReportedVersion { time_ms: 1_763_803_310_000, versions: SPAN })],
        routes_revision: LogIndex(0),
        directory: 0,
        restored: 0,
        timelines: Vec::new(),
        forgotten: 0,
        forgotten_ms: 0,
        highest_deleted: LogIndex(0),
        elections: Vec::new(),
    };
    let elected = SnapshotHead { elections: elections::list(), ..head.clone() };
    let archives = vec![proto::archives::KnownArchive { pool: "records".into(), address: "s3://a".into(), id: 3 }];
    let archived = SnapshotPiece { head: Some(SnapshotHead { archives, ..head.clone() }), ..SnapshotPiece::default() };
    let chained = SnapshotHead { chain: Some(9), checkpoints: vec![health::CHECKPOINT], ..head.clone() };
    let inbox = InboxItem {
        order_by: String::new(),
        inbox: INBOX,
        name: "gallery".into(),
        acked: InboxSeq(15),
        acked_record: LogIndex(900),
        last: InboxSeq(0),
        bytes: 0,
        extra: None,
        seal: SEAL.to_owned(),
    };
    let sender: Arc<str> = "camera-1".into();
    let session = IMAGE.session;
    let low_water = Sequence(9);
    let key = u128::MAX - 3;
    let next = Sequence(13);
    let used_ms = 1_763_803_370_000;
    let session = SessionItem { session, sender: sender.clone(), key, low_water, next, used_ms };
    let image = ImageItem {
        image: IMAGE,
        fingerprint: FINGERPRINT,
        content: u64::MAX - 7,
        index: LogIndex(1200),
        refusal: Some(Refusal::NoSpace),
    };
    let undelivered = UndeliveredItem {
        index: LogIndex(1200),
        image: IMAGE,
        fingerprint: FINGERPRINT,
        sender,
        description: Description::named("IMG_20261122_0923.jp"),
        receivers: vec![INBOX],
        holders: holders(),
        accepted_s: 1_763_803_375,
        log_ms: 0,
        incoming: vec![holders()[0]],
    };
    vec![
        SnapshotPiece { head: Some(head), ..SnapshotPiece::default() },
        SnapshotPiece {
            inboxes: vec![inbox.clone()],
            sessions: vec![session],
            images: vec![image],
            ..SnapshotPiece::default()
        },
        SnapshotPiece { undelivered: vec![undelivered.clone()], ..SnapshotPiece::default() },
        SnapshotPiece {
            undelivered: vec![UndeliveredItem { description: described(details().remove(0)), ..undelivered.clone() }],
            ..SnapshotPiece::default()
        },
        SnapshotPiece {
            grants: vec![Arc::new(grant())],
            restrictions: vec![restrictions()],
            ..SnapshotPiece::default()
        },
        SnapshotPiece { head: Some(chained), ..SnapshotPiece::default() },
        pools::outputs_piece(),
        archived,
        SnapshotPiece { head: Some(elected), ..SnapshotPiece::default() },
        pools::postponed_piece(inbox.clone()),
        key_order::piece(inbox.clone()),
        pools::lapsed_piece(pools::piece(inbox.clone(), undelivered.clone())),
        pools::piece(inbox, undelivered.clone()),
        SnapshotPiece {
            undelivered: vec![UndeliveredItem {
                description: described(details().remove(0).with_etag(&dedup_record().etag).expect("it is one")),
                ..undelivered
            }],
            dedup_records: vec![proto::snapshot::DedupItem {
                key: 5,
                content: 4,
                log_ms: 3,
                dedup_record: dedup_record(),
                inbox: InboxId(0),
            }],
            ..SnapshotPiece::default()
        },
        pages::piece(holders()),
        SnapshotPiece { route: routes::page().routes.pop().map(Into::into), ..SnapshotPiece::default() },
        audit::piece(),
    ]
}

/// A usual `Ready`: one receiver, two holders, a file name of 20 bytes.
pub fn ready() -> Ready {
    Ready {
        image: IMAGE,
        low_water: Sequence(9),
        fingerprint: FINGERPRINT,
        description: Description::named("IMG_20261122_0923.jp"),
        receivers: vec![INBOX],
        holders: holders(),
        origin: None,
        after: None,
        input: None,
        routed: None,
        output: None,
        worker: 0,
    }
}

/// The same about a result, if it is about an image.
fn as_result(message: &Message) -> Option<Message> {
    let mut message = message.clone();
    let input = match &mut message {
        Message::Request(ClientRequest::Begin(begin)) => &mut begin.input,
        Message::Peer(PeerMessage::Request { body: LeaderRequest::Intent(intent), .. }) => &mut intent.input,
        _ => return None,
    };
    *input = Some(Box::new(PoolPlace { name: "detect".to_owned(), inbox: INBOX, place: InboxSeq(14), worker: 0 }));
    Some(message)
}

fn restrictions() -> KeyRestrictions {
    KeyRestrictions { key: grant().key, is_restricted: true, parent: Some(KeyId([6; 32])), link: Some(KeyId([5; 32])) }
}
