//! Messages from nodes to clients.

use crate::grants::GrantPage;
use flatbuffers::{UnionWIPOffset, WIPOffset};

use super::inboxes::{put_inbox_status, put_waiting, take_inbox_status, take_waiting};
use super::parts::{
    put_grant, put_guide, put_holders, put_indexes, put_link, put_names, put_ring, put_settings, put_text, take_grant,
    take_guide, take_holders, take_indexes, take_link, take_names, take_refusal, take_ring, take_settings, take_text,
};
use super::{Builder, DecodeError, Encoder, body_of, check_meta, root};
use crate::client::{ClientReply, CoreStatus, ImageHead, NodeStatus, RelayStatus, RoleKind};
use crate::counts::{Counts, Histogram, TIMES};
use crate::frame::{BodyHead, FrameHeader, Kind};
use crate::generated::reply as wire;
use crate::ids::{
    Address, CoreId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId, RequestId, Sequence, SessionId, Term,
};
use crate::inboxes::{InboxDropped, InboxPage, WaitingPage};
use crate::versions::Version;

type Root = (Kind, WIPOffset<UnionWIPOffset>);

/// Appends header and meta of the frame for `reply` to `out`. `body_bytes` is the length of the body that the caller
/// sends after them: 1 to `FRAME_BODY_BYTES_MAX` for a chunk, else 0.
pub fn encode_client_reply(encoder: &mut Encoder, reply: &ClientReply, body_bytes: usize, out: &mut Vec<u8>) {
    debug_assert_eq!(reply.check(), Ok(()), "{reply:?}");
    write(encoder, reply, body_bytes, out);
}

/// As `encode_client_reply`, without checking the reply.
pub(super) fn write(encoder: &mut Encoder, reply: &ClientReply, body_bytes: usize, out: &mut Vec<u8>) {
    let body = match reply {
        ClientReply::Chunk { crc32, .. } | ClientReply::Peeked { crc32, .. } => body_of(body_bytes, *crc32),
        _ => BodyHead { bytes: body_bytes, crc32: 0 },
    };
    encoder.start();
    let root = put(encoder, reply);
    encoder.finish_frame(root, body, Default::default(), out);
}

fn put(encoder: &mut Encoder, reply: &ClientReply) -> Root {
    let b = &mut encoder.builder;
    match reply {
        ClientReply::Welcome { version, cluster, node, core, guide, image_bytes_max, credit } => {
            let guide = put_guide(b, guide);
            let args = wire::WelcomeArgs {
                version: *version,
                cluster: Some(&(*cluster).into()),
                address: Some(&Address { node: *node, core: *core }.into()),
                guide: Some(guide),
                image_bytes_max: *image_bytes_max,
                credit: *credit,
            };
            (Kind::ReplyWelcome, wire::Welcome::create(b, &args).as_union_value())
        }
        ClientReply::Registered { request, inbox } => {
            let args = wire::RegisteredArgs { request: request.0, inbox: inbox.0 };
            (Kind::ReplyRegistered, wire::Registered::create(b, &args).as_union_value())
        }
        ClientReply::SessionOpened { request, session, next } => {
            let args = wire::SessionOpenedArgs { request: request.0, session: session.0, next: next.0 };
            (Kind::ReplySessionOpened, wire::SessionOpened::create(b, &args).as_union_value())
        }
        ClientReply::BeginAnswer { image, resume_from } => {
            let args = wire::BeginAnswerArgs { image: Some(&(*image).into()), resume_from: *resume_from };
            (Kind::ReplyBeginAnswer, wire::BeginAnswer::create(b, &args).as_union_value())
        }
        ClientReply::Progress { image, durable_end } => {
            let args = wire::ProgressArgs { image: Some(&(*image).into()), durable_end: *durable_end };
            (Kind::ReplyProgress, wire::Progress::create(b, &args).as_union_value())
        }
        ClientReply::Accepted { image, records, holders, full } => {
            let (records, holders) = (Some(put_indexes(b, records)), Some(put_holders(b, holders)));
            let full = (!full.is_empty()).then(|| put_names(b, &mut encoder.offsets, full));
            let args = wire::AcceptedArgs { image: Some(&(*image).into()), records, holders, full };
            (Kind::ReplyAccepted, wire::Accepted::create(b, &args).as_union_value())
        }
        ClientReply::Refused { image, refusal, text } => {
            let text = Some(put_text(b, text));
            let args = wire::RefusedArgs { image: Some(&(*image).into()), refusal: refusal.code(), text };
            (Kind::ReplyRefused, wire::Refused::create(b, &args).as_union_value())
        }
        ClientReply::Credit { credit } => {
            (Kind::ReplyCredit, wire::Credit::create(b, &wire::CreditArgs { credit: *credit }).as_union_value())
        }
        ClientReply::InboxOpened { inbox, acked_upto } => {
            let args = wire::InboxOpenedArgs { inbox: inbox.0, acked_upto: acked_upto.0 };
            (Kind::ReplyInboxOpened, wire::InboxOpened::create(b, &args).as_union_value())
        }
        ClientReply::Head(head) => put_head(encoder, head),
        ClientReply::Chunk { inbox, seq, offset, crc32: _ } => {
            let args = wire::ChunkArgs { place: Some(&(*inbox, *seq).into()), offset: *offset };
            (Kind::ReplyChunk, wire::Chunk::create(b, &args).as_union_value())
        }
        ClientReply::Acked { inbox, upto } => {
            let args = wire::AckedArgs { upto: Some(&(*inbox, *upto).into()) };
            (Kind::ReplyAcked, wire::Acked::create(b, &args).as_union_value())
        }
        ClientReply::InboxEnd { request, last } => {
            let args = wire::InboxEndArgs { request: request.0, last: last.0 };
            (Kind::ReplyInboxEnd, wire::InboxEnd::create(b, &args).as_union_value())
        }
        ClientReply::ProbeDone { request, index } => {
            let args = wire::ProbeDoneArgs { request: request.0, index: index.0 };
            (Kind::ReplyProbeDone, wire::ProbeDone::create(b, &args).as_union_value())
        }
        ClientReply::Status { request, status } => {
            let status = Some(put_status(encoder, status));
            let args = wire::StatusArgs { request: request.0, status };
            (Kind::ReplyStatus, wire::Status::create(&mut encoder.builder, &args).as_union_value())
        }
        ClientReply::Pong => (Kind::ReplyPong, wire::Pong::create(b, &wire::PongArgs {}).as_union_value()),
        ClientReply::Inboxes { request, page } => {
            let inboxes: Vec<_> = page.inboxes.iter().map(|inbox| put_inbox_status(b, inbox)).collect();
            let inboxes = Some(b.create_vector(&inboxes));
            let InboxPage { applied, contact, inboxes: _, more } = *page;
            let args = wire::InboxesArgs { request: request.0, applied: applied.0, contact, inboxes, more };
            (Kind::ReplyInboxes, wire::Inboxes::create(b, &args).as_union_value())
        }
        ClientReply::Waiting { request, page } => {
            let images: Vec<_> = page.images.iter().map(|image| put_waiting(b, image)).collect();
            let (inbox, images) = (Some(put_inbox_status(b, &page.inbox)), Some(b.create_vector(&images)));
            let args = wire::WaitingArgs { request: request.0, inbox, images };
            (Kind::ReplyWaiting, wire::Waiting::create(b, &args).as_union_value())
        }
        ClientReply::Seals { request, seals } => {
            let seals = Some(put_names(b, &mut encoder.offsets, seals));
            let root = wire::Seals::create(b, &wire::SealsArgs { request: request.0, seals });
            (Kind::ReplySeals, root.as_union_value())
        }
        ClientReply::Peeked { request, crc32: _ } => {
            let root = wire::Peeked::create(b, &wire::PeekedArgs { request: request.0 });
            (Kind::ReplyPeeked, root.as_union_value())
        }
        ClientReply::Dropped { request, dropped } => {
            let left = Some(put_inbox_status(b, &dropped.left));
            let InboxDropped { images, bytes, left: _ } = *dropped;
            let args = wire::DroppedArgs { request: request.0, images, bytes, left };
            (Kind::ReplyDropped, wire::Dropped::create(b, &args).as_union_value())
        }
        ClientReply::Received { request, missing } => {
            let args = wire::ReceivedArgs { request: request.0, missing: *missing };
            (Kind::ReplyReceived, wire::Received::create(b, &args).as_union_value())
        }
        ClientReply::Grants { request, page } => {
            let grants = page.grants.iter().map(|grant| put_grant(b, grant)).collect::<Vec<_>>();
            let grants = Some(b.create_vector(&grants));
            let root = wire::Grants::create(b, &wire::GrantsArgs { request: request.0, grants, more: page.more });
            (Kind::ReplyGrants, root.as_union_value())
        }
        ClientReply::Links { request, links } => {
            let links: Vec<_> = links.iter().map(|link| put_link(b, link)).collect();
            let links = Some(b.create_vector(&links));
            let root = wire::Links::create(b, &wire::LinksArgs { request: request.0, links });
            (Kind::ReplyLinks, root.as_union_value())
        }
        ClientReply::Guide(guide) => {
            let guide = Some(put_guide(b, guide));
            (Kind::ReplyGuide, wire::Guide::create(b, &wire::GuideArgs { guide }).as_union_value())
        }
        ClientReply::Failure { request, refusal, text } => {
            let text = Some(put_text(b, text));
            let args = wire::FailureArgs { request: request.map(|request| request.0), refusal: refusal.code(), text };
            (Kind::ReplyFailure, wire::Failure::create(b, &args).as_union_value())
        }
    }
}

fn put_head(encoder: &mut Encoder, head: &ImageHead) -> Root {
    let b = &mut encoder.builder;
    let receivers = (!head.receivers.is_empty()).then(|| put_names(b, &mut encoder.offsets, &head.receivers));
    let sender = b.create_string(&head.sender);
    let name = b.create_string(&head.name);
    let args = wire::HeadArgs {
        place: Some(&(head.inbox, head.seq).into()),
        image: Some(&head.image.into()),
        fingerprint: Some(&head.fingerprint.into()),
        sender: Some(sender),
        name: Some(name),
        index: head.index.0,
        damaged: head.is_damaged,
        receivers,
    };
    (Kind::ReplyHead, wire::Head::create(b, &args).as_union_value())
}

fn put_status(encoder: &mut Encoder, status: &NodeStatus) -> WIPOffset<wire::NodeStatus<'static>> {
    let b = &mut encoder.builder;
    let ring = put_ring(b, &mut encoder.offsets, &status.ring);
    let cores = b.create_vector_from_iter(status.cores.iter().map(wire::CoreStatus::from));
    let relays: Vec<_> = status.relays.iter().map(|relay| put_relay(b, relay)).collect();
    let relays = (!relays.is_empty()).then(|| b.create_vector(&relays));
    let settings = put_settings(b, &status.settings);
    let gone = (!status.gone.is_empty()).then(|| b.create_vector_from_iter(status.gone.iter().map(|node| node.0)));
    let stored = status.stored.iter().map(|&(node, images)| wire::Stored::new(node.0, images));
    let counts = put_counts(b, &status.counts);
    let stored = (!status.stored.is_empty()).then(|| b.create_vector_from_iter(stored));
    let versions = status.versions.iter().map(|&(node, version)| wire::MemberVersion::new(node.0, version.0));
    let versions = (!status.versions.is_empty()).then(|| b.create_vector_from_iter(versions));
    let args = wire::NodeStatusArgs {
        node: status.node.0,
        incarnation: status.incarnation.0,
        cluster: Some(&status.cluster.into()),
        role: match status.role {
            RoleKind::Follower => 0,
            RoleKind::Candidate => 1,
            RoleKind::Leader => 2,
        },
        term: status.term.0,
        leader: status.leader.0,
        last: status.last.0,
        committed: status.committed.0,
        applied: status.applied.0,
        ring: Some(ring),
        clients: status.clients,
        sessions: status.sessions,
        undelivered: status.undelivered,
        log_segments: status.log_segments,
        log_bytes: status.log_bytes,
        cores: Some(cores),
        healing: status.healing,
        snapshot_index: status.snapshot_index.0,
        snapshot_bytes: status.snapshot_bytes,
        snapshot_under_way: status.snapshot_under_way,
        log_rotten: status.log_rotten,
        relays,
        settings: Some(settings),
        gone,
        few_copies: status.few_copies,
        stored,
        counts: Some(counts),
        undecided: status.undecided,
        version: status.version.to_field(),
        enabled: status.enabled.to_field(),
        versions,
    };
    wire::NodeStatus::create(b, &args)
}

fn put_relay(b: &mut Builder, relay: &RelayStatus) -> WIPOffset<wire::RelayStatus<'static>> {
    let (outbox, text) = (Some(b.create_string(&relay.outbox)), Some(put_text(b, &relay.text)));
    let (up, images, bytes) = (relay.up, relay.images, relay.bytes);
    wire::RelayStatus::create(b, &wire::RelayStatusArgs { outbox, up, text, images, bytes })
}

fn take_relay(m: wire::RelayStatus<'_>) -> RelayStatus {
    let (outbox, text) = (m.outbox().to_owned(), take_text(m.text()));
    RelayStatus { outbox, up: m.up(), text, images: m.images(), bytes: m.bytes() }
}

impl From<&CoreStatus> for wire::CoreStatus {
    fn from(status: &CoreStatus) -> Self {
        wire::CoreStatus::new(
            status.core.0,
            status.connections,
            status.uploads,
            status.images,
            status.image_bytes,
            status.chunk_files,
            status.room_bytes,
            status.repairs,
        )
    }
}

impl From<&wire::CoreStatus> for CoreStatus {
    fn from(status: &wire::CoreStatus) -> Self {
        CoreStatus {
            core: CoreId(status.core()),
            connections: status.connections(),
            uploads: status.uploads(),
            images: status.images(),
            image_bytes: status.image_bytes(),
            chunk_files: status.chunk_files(),
            room_bytes: status.room_bytes(),
            repairs: status.repairs(),
        }
    }
}

/// The reply in a frame with `header` and `meta`.
pub fn decode_client_reply(header: &FrameHeader, meta: &[u8]) -> Result<ClientReply, DecodeError> {
    check_meta(header, meta)?;
    let reply = take(header, meta)?;
    reply.check()?;
    Ok(reply)
}

fn take(header: &FrameHeader, meta: &[u8]) -> Result<ClientReply, DecodeError> {
    let reply = match header.kind() {
        Kind::ReplyWelcome => take_welcome(root::<wire::Welcome<'_>>(meta)?)?,
        Kind::ReplyRegistered => {
            let m = root::<wire::Registered<'_>>(meta)?;
            ClientReply::Registered { request: RequestId(m.request()), inbox: InboxId(m.inbox()) }
        }
        Kind::ReplySessionOpened => {
            let m = root::<wire::SessionOpened<'_>>(meta)?;
            let (request, session) = (RequestId(m.request()), SessionId(m.session()));
            ClientReply::SessionOpened { request, session, next: Sequence(m.next()) }
        }
        Kind::ReplyBeginAnswer => {
            let m = root::<wire::BeginAnswer<'_>>(meta)?;
            ClientReply::BeginAnswer { image: m.image().into(), resume_from: m.resume_from() }
        }
        Kind::ReplyProgress => {
            let m = root::<wire::Progress<'_>>(meta)?;
            ClientReply::Progress { image: m.image().into(), durable_end: m.durable_end() }
        }
        Kind::ReplyAccepted => {
            let m = root::<wire::Accepted<'_>>(meta)?;
            let (records, holders) = (take_indexes(m.records()), take_holders(m.holders()));
            let full = m.full().map(take_names).unwrap_or_default();
            ClientReply::Accepted { image: m.image().into(), records, holders, full }
        }
        Kind::ReplyRefused => {
            let m = root::<wire::Refused<'_>>(meta)?;
            let refusal = take_refusal(m.refusal())?;
            ClientReply::Refused { image: m.image().into(), refusal, text: take_text(m.text()) }
        }
        Kind::ReplyCredit => ClientReply::Credit { credit: root::<wire::Credit<'_>>(meta)?.credit() },
        Kind::ReplyInboxOpened => {
            let m = root::<wire::InboxOpened<'_>>(meta)?;
            ClientReply::InboxOpened { inbox: InboxId(m.inbox()), acked_upto: InboxSeq(m.acked_upto()) }
        }
        Kind::ReplyHead => take_head(root::<wire::Head<'_>>(meta)?),
        Kind::ReplyChunk => {
            let m = root::<wire::Chunk<'_>>(meta)?;
            let (inbox, seq) = m.place().into();
            ClientReply::Chunk { inbox, seq, offset: m.offset(), crc32: header.body_crc32() }
        }
        Kind::ReplyAcked => {
            let (inbox, upto) = root::<wire::Acked<'_>>(meta)?.upto().into();
            ClientReply::Acked { inbox, upto }
        }
        Kind::ReplyInboxEnd => {
            let m = root::<wire::InboxEnd<'_>>(meta)?;
            ClientReply::InboxEnd { request: RequestId(m.request()), last: InboxSeq(m.last()) }
        }
        Kind::ReplyProbeDone => {
            let m = root::<wire::ProbeDone<'_>>(meta)?;
            ClientReply::ProbeDone { request: RequestId(m.request()), index: LogIndex(m.index()) }
        }
        Kind::ReplyStatus => {
            let m = root::<wire::Status<'_>>(meta)?;
            let status = Box::new(take_status(m.status())?);
            ClientReply::Status { request: RequestId(m.request()), status }
        }
        Kind::ReplyPong => root::<wire::Pong<'_>>(meta).map(|_| ClientReply::Pong)?,
        Kind::ReplyInboxes => {
            let m = root::<wire::Inboxes<'_>>(meta)?;
            let inboxes = m.inboxes().iter().map(take_inbox_status).collect();
            let page = InboxPage { applied: LogIndex(m.applied()), contact: m.contact(), inboxes, more: m.more() };
            ClientReply::Inboxes { request: RequestId(m.request()), page }
        }
        Kind::ReplyWaiting => {
            let m = root::<wire::Waiting<'_>>(meta)?;
            let images = m.images().iter().map(take_waiting).collect();
            let page = WaitingPage { inbox: take_inbox_status(m.inbox()), images };
            ClientReply::Waiting { request: RequestId(m.request()), page }
        }
        Kind::ReplySeals => {
            let m = root::<wire::Seals<'_>>(meta)?;
            ClientReply::Seals { request: RequestId(m.request()), seals: take_names(m.seals()) }
        }
        Kind::ReplyPeeked => {
            let m = root::<wire::Peeked<'_>>(meta)?;
            ClientReply::Peeked { request: RequestId(m.request()), crc32: header.body_crc32() }
        }
        Kind::ReplyDropped => {
            let m = root::<wire::Dropped<'_>>(meta)?;
            let dropped = InboxDropped { images: m.images(), bytes: m.bytes(), left: take_inbox_status(m.left()) };
            ClientReply::Dropped { request: RequestId(m.request()), dropped }
        }
        Kind::ReplyReceived => {
            let m = root::<wire::Received<'_>>(meta)?;
            ClientReply::Received { request: RequestId(m.request()), missing: m.missing() }
        }
        Kind::ReplyGrants => {
            let m = root::<wire::Grants<'_>>(meta)?;
            let grants = m.grants().iter().map(take_grant).collect::<Result<_, _>>()?;
            ClientReply::Grants { request: RequestId(m.request()), page: GrantPage { grants, more: m.more() } }
        }
        Kind::ReplyLinks => {
            let m = root::<wire::Links<'_>>(meta)?;
            ClientReply::Links { request: RequestId(m.request()), links: m.links().iter().map(take_link).collect() }
        }
        Kind::ReplyGuide => ClientReply::Guide(take_guide(root::<wire::Guide<'_>>(meta)?.guide())),
        Kind::ReplyFailure => {
            let m = root::<wire::Failure<'_>>(meta)?;
            ClientReply::Failure {
                request: m.request().map(RequestId),
                refusal: take_refusal(m.refusal())?,
                text: take_text(m.text()),
            }
        }
        kind => return Err(DecodeError::KindUnexpected { kind }),
    };
    Ok(reply)
}

fn take_welcome(m: wire::Welcome<'_>) -> Result<ClientReply, DecodeError> {
    let address = Address::from(m.address());
    Ok(ClientReply::Welcome {
        version: m.version(),
        cluster: m.cluster().into(),
        node: address.node,
        core: address.core,
        guide: take_guide(m.guide()),
        image_bytes_max: m.image_bytes_max(),
        credit: m.credit(),
    })
}

fn take_head(m: wire::Head<'_>) -> ClientReply {
    let (inbox, seq) = m.place().into();
    ClientReply::Head(ImageHead {
        inbox,
        seq,
        image: m.image().into(),
        fingerprint: m.fingerprint().into(),
        sender: m.sender().to_owned(),
        name: m.name().to_owned(),
        index: LogIndex(m.index()),
        is_damaged: m.damaged(),
        receivers: m.receivers().map(take_names).unwrap_or_default(),
    })
}

fn put_counts(b: &mut Builder, counts: &Counts) -> WIPOffset<wire::Counts<'static>> {
    let mut times = |of: &Histogram| {
        let buckets = Some(b.create_vector(&of.buckets));
        Some(wire::Histogram::create(b, &wire::HistogramArgs { buckets, sum_us: of.sum_us }))
    };
    let (acceptance, commit) = (times(&counts.acceptance), times(&counts.commit));
    let refused = counts.refused.iter().map(|&(refusal, times)| wire::RefusedCount::new(refusal.code(), times));
    let refused = Some(b.create_vector_from_iter(refused));
    let args = wire::CountsArgs {
        accepted_images: counts.accepted_images,
        accepted_bytes: counts.accepted_bytes,
        delivered_images: counts.delivered_images,
        delivered_bytes: counts.delivered_bytes,
        refused,
        acceptance,
        commit,
    };
    wire::Counts::create(b, &args)
}

fn take_counts(m: wire::Counts<'_>) -> Result<Counts, DecodeError> {
    let times = |of: wire::Histogram<'_>| {
        let mut buckets = [0; TIMES];
        buckets.iter_mut().zip(of.buckets()).for_each(|(own, times)| *own = times);
        Histogram { buckets, sum_us: of.sum_us() }
    };
    let refused = m.refused().iter().map(|one| Ok((take_refusal(one.refusal())?, one.times())));
    Ok(Counts {
        accepted_images: m.accepted_images(),
        accepted_bytes: m.accepted_bytes(),
        delivered_images: m.delivered_images(),
        delivered_bytes: m.delivered_bytes(),
        refused: refused.collect::<Result<_, DecodeError>>()?,
        acceptance: times(m.acceptance()),
        commit: times(m.commit()),
    })
}

fn take_status(m: wire::NodeStatus<'_>) -> Result<NodeStatus, DecodeError> {
    Ok(NodeStatus {
        node: NodeId(m.node()),
        incarnation: Incarnation(m.incarnation()),
        cluster: m.cluster().into(),
        role: match m.role() {
            0 => RoleKind::Follower,
            1 => RoleKind::Candidate,
            2 => RoleKind::Leader,
            code => return Err(DecodeError::CodeUnknown { field: "role", code: code.into() }),
        },
        term: Term(m.term()),
        leader: NodeId(m.leader()),
        last: LogIndex(m.last()),
        committed: LogIndex(m.committed()),
        applied: LogIndex(m.applied()),
        ring: take_ring(m.ring())?,
        clients: m.clients(),
        sessions: m.sessions(),
        undelivered: m.undelivered(),
        log_segments: m.log_segments(),
        log_bytes: m.log_bytes(),
        cores: m.cores().iter().map(CoreStatus::from).collect(),
        healing: m.healing(),
        snapshot_index: LogIndex(m.snapshot_index()),
        snapshot_bytes: m.snapshot_bytes(),
        snapshot_under_way: m.snapshot_under_way(),
        log_rotten: m.log_rotten(),
        relays: m.relays().iter().flatten().map(take_relay).collect(),
        settings: m.settings().map(take_settings).unwrap_or_default(),
        gone: m.gone().iter().flatten().map(NodeId).collect(),
        few_copies: m.few_copies(),
        stored: m.stored().iter().flatten().map(|one| (NodeId(one.node()), one.images())).collect(),
        counts: m.counts().map_or_else(|| Ok(Counts::default()), take_counts)?,
        undecided: m.undecided(),
        version: Version::from_field(m.version()),
        enabled: Version::from_field(m.enabled()),
        versions: m.versions().iter().flatten().map(|one| (NodeId(one.node()), Version(one.version()))).collect(),
    })
}
