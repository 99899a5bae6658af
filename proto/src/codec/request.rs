//! Messages from clients to nodes.

use flatbuffers::{UnionWIPOffset, WIPOffset};

use super::inboxes::{put_seal, take_seal};
use super::parts::{
    put_bytes, put_cluster_change, put_indexes, put_link_change, put_names, take_bytes, take_cluster_change,
    take_indexes, take_key, take_link_change, take_names,
};
use super::{DecodeError, Encoder, body_of, check_meta, root};
use crate::client::{Begin, ChunkHead, ClientRequest, Target};
use crate::description::Description;
use crate::frame::{BodyHead, FrameHeader, Kind};
use crate::generated::request as wire;
use crate::ids::{CoreId, InboxId, InboxSeq, RequestId, Sequence, SessionId};
use crate::inboxes::InboxDrop;

/// Appends header and meta of the frame for `request` to `out`. `body_bytes` is the length of the body that the caller
/// sends after them: 1 to `FRAME_BODY_BYTES_MAX` for a chunk, else 0.
pub fn encode_client_request(encoder: &mut Encoder, request: &ClientRequest, body_bytes: usize, out: &mut Vec<u8>) {
    debug_assert_eq!(request.check(), Ok(()), "{request:?}");
    write(encoder, request, body_bytes, out);
}

/// As `encode_client_request`, without checking the request.
pub(super) fn write(encoder: &mut Encoder, request: &ClientRequest, body_bytes: usize, out: &mut Vec<u8>) {
    let body = match request {
        ClientRequest::Chunk(head) => body_of(body_bytes, head.crc32),
        _ => BodyHead { bytes: body_bytes, crc32: 0 },
    };
    encoder.start();
    let root = put(encoder, request);
    encoder.finish_frame(root, body, Default::default(), out);
}

fn put(encoder: &mut Encoder, request: &ClientRequest) -> (Kind, WIPOffset<UnionWIPOffset>) {
    let b = &mut encoder.builder;
    match request {
        ClientRequest::Hello { version_min, version_max, cluster, target, credentials } => {
            let (target_core, target_client) = match target {
                Target::Any => (None, None),
                Target::Core(core) => (Some(core.0), None),
                Target::Client(name) => (None, Some(b.create_string(name))),
            };
            let credentials = put_bytes(b, credentials);
            let args = wire::HelloArgs {
                version_min: *version_min,
                version_max: *version_max,
                cluster: Some(&(*cluster).into()),
                target_core,
                target_client,
                credentials: Some(credentials),
            };
            (Kind::RequestHello, wire::Hello::create(b, &args).as_union_value())
        }
        ClientRequest::Register { request, name, seal } => {
            let (name, seal) = (Some(b.create_string(name)), put_seal(b, seal));
            let root = wire::Register::create(b, &wire::RegisterArgs { request: request.0, name, seal });
            (Kind::RequestRegister, root.as_union_value())
        }
        ClientRequest::OpenSession { request, sender, key } => {
            let (sender, key) = (Some(b.create_string(sender)), (*key).into());
            let args = wire::OpenSessionArgs { request: request.0, sender, key: Some(&key) };
            (Kind::RequestOpenSession, wire::OpenSession::create(b, &args).as_union_value())
        }
        ClientRequest::EndSession { session, key } => {
            let args = wire::EndSessionArgs { session: session.0, key: Some(&(*key).into()) };
            let root = wire::EndSession::create(b, &args);
            (Kind::RequestEndSession, root.as_union_value())
        }
        ClientRequest::Begin(begin) => (Kind::RequestBegin, put_begin(encoder, begin)),
        ClientRequest::Chunk(head) => {
            let args = wire::ChunkArgs { image: Some(&head.image.into()), offset: head.offset };
            (Kind::RequestChunk, wire::Chunk::create(b, &args).as_union_value())
        }
        ClientRequest::OpenInbox { name, credit, resume_seq, resume_from } => {
            let name = Some(b.create_string(name));
            let args =
                wire::OpenInboxArgs { name, credit: *credit, resume_seq: resume_seq.0, resume_from: *resume_from };
            let root = wire::OpenInbox::create(b, &args);
            (Kind::RequestOpenInbox, root.as_union_value())
        }
        ClientRequest::InboxCredit { credit } => {
            let root = wire::InboxCredit::create(b, &wire::InboxCreditArgs { credit: *credit });
            (Kind::RequestInboxCredit, root.as_union_value())
        }
        ClientRequest::Ack { inbox, upto } => {
            let root = wire::Ack::create(b, &wire::AckArgs { upto: Some(&(*inbox, *upto).into()) });
            (Kind::RequestAck, root.as_union_value())
        }
        ClientRequest::InboxEnd { request } => {
            let root = wire::InboxEnd::create(b, &wire::InboxEndArgs { request: request.0 });
            (Kind::RequestInboxEnd, root.as_union_value())
        }
        ClientRequest::Probe { request, payload } => {
            let payload = Some(put_bytes(b, payload));
            let root = wire::Probe::create(b, &wire::ProbeArgs { request: request.0, payload });
            (Kind::RequestProbe, root.as_union_value())
        }
        ClientRequest::Status { request } => {
            let root = wire::Status::create(b, &wire::StatusArgs { request: request.0 });
            (Kind::RequestStatus, root.as_union_value())
        }
        ClientRequest::Ping => (Kind::RequestPing, wire::Ping::create(b, &wire::PingArgs {}).as_union_value()),
        ClientRequest::Inboxes { request, prefix, after } => {
            let (prefix, after) = (b.create_string(prefix), b.create_string(after));
            let args = wire::InboxesArgs { request: request.0, prefix: Some(prefix), after: Some(after) };
            (Kind::RequestInboxes, wire::Inboxes::create(b, &args).as_union_value())
        }
        ClientRequest::Drop { request, drop } => {
            let name = Some(b.create_string(&drop.name));
            let InboxDrop { name: _, inbox, upto, unregister } = *drop;
            let args = wire::DropArgs { request: request.0, name, inbox: inbox.0, upto: upto.0, unregister };
            (Kind::RequestDrop, wire::Drop::create(b, &args).as_union_value())
        }
        ClientRequest::Received { request, records, wait_ms } => {
            let records = Some(put_indexes(b, records));
            let args = wire::ReceivedArgs { request: request.0, records, wait_ms: *wait_ms };
            (Kind::RequestReceived, wire::Received::create(b, &args).as_union_value())
        }
        ClientRequest::ChangeLink { request, change } => {
            let change = Some(put_link_change(b, change));
            let root = wire::ChangeLink::create(b, &wire::ChangeLinkArgs { request: request.0, change });
            (Kind::RequestChangeLink, root.as_union_value())
        }
        ClientRequest::ChangeCluster { request, change } => {
            let change = Some(put_cluster_change(b, change));
            let root = wire::ChangeCluster::create(b, &wire::ChangeClusterArgs { request: request.0, change });
            (Kind::RequestChangeCluster, root.as_union_value())
        }
        ClientRequest::Waiting { request, name, after, is_fresh } => {
            let name = Some(b.create_string(name));
            let args = wire::WaitingArgs { request: request.0, name, after: after.0, fresh: *is_fresh };
            (Kind::RequestWaiting, wire::Waiting::create(b, &args).as_union_value())
        }
        ClientRequest::Peek { request, name, seq, offset } => {
            let name = Some(b.create_string(name));
            let args = wire::PeekArgs { request: request.0, name, seq: seq.0, offset: *offset };
            (Kind::RequestPeek, wire::Peek::create(b, &args).as_union_value())
        }
        ClientRequest::Seals { request, names } => {
            let names = Some(put_names(b, &mut encoder.offsets, names));
            let root = wire::Seals::create(b, &wire::SealsArgs { request: request.0, names });
            (Kind::RequestSeals, root.as_union_value())
        }
        ClientRequest::Find { name } => {
            let name = Some(b.create_string(name));
            (Kind::RequestFind, wire::Find::create(b, &wire::FindArgs { name }).as_union_value())
        }
        ClientRequest::Grants { request, after } => {
            let after = Some(put_bytes(b, after.as_ref().map_or(&[], |key| &key.0[..])));
            let root = wire::Grants::create(b, &wire::GrantsArgs { request: request.0, after });
            (Kind::RequestGrants, root.as_union_value())
        }
        ClientRequest::Links { request, is_fresh } => {
            let root = wire::Links::create(b, &wire::LinksArgs { request: request.0, fresh: *is_fresh });
            (Kind::RequestLinks, root.as_union_value())
        }
    }
}

fn put_begin(encoder: &mut Encoder, begin: &Begin) -> WIPOffset<UnionWIPOffset> {
    let b = &mut encoder.builder;
    let receivers = put_names(b, &mut encoder.offsets, &begin.receivers);
    let (name, sender) = (b.create_string(begin.description.name()), b.create_string(&begin.sender));
    let origin = begin.origin.map(Into::into);
    let args = wire::BeginArgs {
        cluster: Some(&begin.cluster.into()),
        image: Some(&begin.image.into()),
        low_water: begin.low_water.0,
        receivers: Some(receivers),
        fingerprint: Some(&begin.fingerprint.into()),
        name: Some(name),
        resumes: begin.resumes,
        sender: Some(sender),
        origin: origin.as_ref(),
        key: Some(&begin.key.into()),
        seals: begin.seals,
    };
    wire::Begin::create(b, &args).as_union_value()
}

/// The request in a frame with `header` and `meta`.
pub fn decode_client_request(header: &FrameHeader, meta: &[u8]) -> Result<ClientRequest, DecodeError> {
    check_meta(header, meta)?;
    let request = take(header, meta)?;
    request.check()?;
    Ok(request)
}

fn take(header: &FrameHeader, meta: &[u8]) -> Result<ClientRequest, DecodeError> {
    let request = match header.kind() {
        Kind::RequestHello => take_hello(root::<wire::Hello<'_>>(meta)?)?,
        Kind::RequestRegister => {
            let m = root::<wire::Register<'_>>(meta)?;
            let (name, seal) = (m.name().to_owned(), take_seal(m.seal()));
            ClientRequest::Register { request: RequestId(m.request()), name, seal }
        }
        Kind::RequestOpenSession => {
            let m = root::<wire::OpenSession<'_>>(meta)?;
            let (request, sender) = (RequestId(m.request()), m.sender().to_owned());
            ClientRequest::OpenSession { request, sender, key: m.key().into() }
        }
        Kind::RequestEndSession => {
            let m = root::<wire::EndSession<'_>>(meta)?;
            ClientRequest::EndSession { session: SessionId(m.session()), key: m.key().into() }
        }
        Kind::RequestBegin => {
            let m = root::<wire::Begin<'_>>(meta)?;
            ClientRequest::Begin(Begin {
                key: m.key().into(),
                cluster: m.cluster().into(),
                image: m.image().into(),
                low_water: Sequence(m.low_water()),
                receivers: take_names(m.receivers()),
                fingerprint: m.fingerprint().into(),
                description: Description::named(m.name()),
                resumes: m.resumes(),
                sender: m.sender().to_owned(),
                origin: m.origin().map(Into::into),
                seals: m.seals(),
            })
        }
        Kind::RequestChunk => {
            let m = root::<wire::Chunk<'_>>(meta)?;
            let (image, offset) = (m.image().into(), m.offset());
            ClientRequest::Chunk(ChunkHead { image, offset, crc32: header.body_crc32() })
        }
        Kind::RequestOpenInbox => {
            let m = root::<wire::OpenInbox<'_>>(meta)?;
            ClientRequest::OpenInbox {
                name: m.name().to_owned(),
                credit: m.credit(),
                resume_seq: InboxSeq(m.resume_seq()),
                resume_from: m.resume_from(),
            }
        }
        Kind::RequestInboxCredit => {
            ClientRequest::InboxCredit { credit: root::<wire::InboxCredit<'_>>(meta)?.credit() }
        }
        Kind::RequestAck => {
            let (inbox, upto): (InboxId, InboxSeq) = root::<wire::Ack<'_>>(meta)?.upto().into();
            ClientRequest::Ack { inbox, upto }
        }
        Kind::RequestInboxEnd => {
            ClientRequest::InboxEnd { request: RequestId(root::<wire::InboxEnd<'_>>(meta)?.request()) }
        }
        Kind::RequestProbe => {
            let m = root::<wire::Probe<'_>>(meta)?;
            ClientRequest::Probe { request: RequestId(m.request()), payload: take_bytes(m.payload()) }
        }
        Kind::RequestStatus => ClientRequest::Status { request: RequestId(root::<wire::Status<'_>>(meta)?.request()) },
        Kind::RequestPing => root::<wire::Ping<'_>>(meta).map(|_| ClientRequest::Ping)?,
        Kind::RequestInboxes => {
            let m = root::<wire::Inboxes<'_>>(meta)?;
            let (prefix, after) = (m.prefix().to_owned(), m.after().to_owned());
            ClientRequest::Inboxes { request: RequestId(m.request()), prefix, after }
        }
        Kind::RequestDrop => {
            let m = root::<wire::Drop<'_>>(meta)?;
            let drop = InboxDrop {
                name: m.name().to_owned(),
                inbox: InboxId(m.inbox()),
                upto: InboxSeq(m.upto()),
                unregister: m.unregister(),
            };
            ClientRequest::Drop { request: RequestId(m.request()), drop }
        }
        Kind::RequestReceived => {
            let m = root::<wire::Received<'_>>(meta)?;
            let records = take_indexes(m.records());
            ClientRequest::Received { request: RequestId(m.request()), records, wait_ms: m.wait_ms() }
        }
        Kind::RequestChangeLink => {
            let m = root::<wire::ChangeLink<'_>>(meta)?;
            ClientRequest::ChangeLink { request: RequestId(m.request()), change: take_link_change(m.change())? }
        }
        Kind::RequestWaiting => {
            let m = root::<wire::Waiting<'_>>(meta)?;
            let (name, after) = (m.name().to_owned(), InboxSeq(m.after()));
            ClientRequest::Waiting { request: RequestId(m.request()), name, after, is_fresh: m.fresh() }
        }
        Kind::RequestPeek => {
            let m = root::<wire::Peek<'_>>(meta)?;
            let (name, seq) = (m.name().to_owned(), InboxSeq(m.seq()));
            ClientRequest::Peek { request: RequestId(m.request()), name, seq, offset: m.offset() }
        }
        Kind::RequestSeals => {
            let m = root::<wire::Seals<'_>>(meta)?;
            ClientRequest::Seals { request: RequestId(m.request()), names: take_names(m.names()) }
        }
        Kind::RequestFind => ClientRequest::Find { name: root::<wire::Find<'_>>(meta)?.name().to_owned() },
        Kind::RequestChangeCluster => {
            let m = root::<wire::ChangeCluster<'_>>(meta)?;
            let change = take_cluster_change(m.change())?;
            ClientRequest::ChangeCluster { request: RequestId(m.request()), change }
        }
        Kind::RequestGrants => {
            let m = root::<wire::Grants<'_>>(meta)?;
            let after = Some(m.after()).filter(|after| !after.is_empty()).map(take_key).transpose()?;
            ClientRequest::Grants { request: RequestId(m.request()), after }
        }
        Kind::RequestLinks => {
            let m = root::<wire::Links<'_>>(meta)?;
            ClientRequest::Links { request: RequestId(m.request()), is_fresh: m.fresh() }
        }
        kind => return Err(DecodeError::KindUnexpected { kind }),
    };
    Ok(request)
}

fn take_hello(m: wire::Hello<'_>) -> Result<ClientRequest, DecodeError> {
    let target = match (m.target_core(), m.target_client()) {
        (None, None) => Target::Any,
        (Some(core), None) => Target::Core(CoreId(core)),
        (None, Some(name)) => Target::Client(name.to_owned()),
        (Some(_), Some(_)) => return Err(DecodeError::Contradiction { field: "target" }),
    };
    Ok(ClientRequest::Hello {
        version_min: m.version_min(),
        version_max: m.version_max(),
        cluster: m.cluster().into(),
        target,
        credentials: take_bytes(m.credentials()),
    })
}
