//! Messages between cores.

use flatbuffers::{UnionWIPOffset, Vector, WIPOffset};

use super::leader::{put_leader_answer, put_leader_request, take_leader_answer, take_leader_request};
use super::parts::{put_bytes, put_names, put_text, take_bytes, take_names, take_refusal, take_text};
use super::{DecodeError, Encoder, body_of, check_meta, root};
use crate::frame::{BodyHead, FrameHeader, Kind};
use crate::generated::peer as wire;
use crate::ids::{Address, Incarnation, LogIndex, NodeId, RequestId, Term};
use crate::peer::{Bootstrap, PeerMessage, RaftEntry, RaftMessage};
use crate::versions::{Span, Version};

type Root = (Kind, WIPOffset<UnionWIPOffset>);

/// Appends header and meta of the frame for `message` from `source` to `target` to `out`. `body_bytes` is the length of
/// the body that the caller sends after them: 1 to `FRAME_BODY_BYTES_MAX` for `Store` and `Fetched`, else 0.
pub fn encode_peer_message(
    encoder: &mut Encoder,
    source: Address,
    target: Address,
    message: &PeerMessage,
    body_bytes: usize,
    out: &mut Vec<u8>,
) {
    debug_assert_eq!(message.check(), Ok(()), "{message:?}");
    write(encoder, (source, target), message, body_bytes, out);
}

/// As `encode_peer_message`, without checking the message.
pub(super) fn write(
    encoder: &mut Encoder,
    route: (Address, Address),
    message: &PeerMessage,
    body_bytes: usize,
    out: &mut Vec<u8>,
) {
    let body = match message {
        PeerMessage::Store { crc32, .. } | PeerMessage::Fetched { crc32, .. } => body_of(body_bytes, *crc32),
        _ => BodyHead { bytes: body_bytes, crc32: 0 },
    };
    encoder.start();
    let root = put(encoder, message);
    encoder.finish_frame(root, body, route, out);
}

fn put(encoder: &mut Encoder, message: &PeerMessage) -> Root {
    let b = &mut encoder.builder;
    match message {
        PeerMessage::Bootstrap(bootstrap) => put_bootstrap(encoder, bootstrap),
        PeerMessage::Raft(message) => put_raft(encoder, message),
        PeerMessage::Beat { term, committed, parent } => {
            let args = wire::BeatArgs { term: term.0, committed: committed.0, parent: parent.0 };
            (Kind::PeerBeat, wire::Beat::create(b, &args).as_union_value())
        }
        PeerMessage::Follow { after, anew } => {
            let args = wire::FollowArgs { after: after.0, anew: *anew };
            (Kind::PeerFollow, wire::Follow::create(b, &args).as_union_value())
        }
        PeerMessage::Passed { entries } => {
            let (entries, data) = put_entries(encoder, entries);
            let args = wire::PassedArgs { entries: Some(entries), data: Some(data) };
            (Kind::PeerPassed, wire::Passed::create(&mut encoder.builder, &args).as_union_value())
        }
        PeerMessage::Request { origin, request, hops, body } => {
            let (body_type, body) = put_leader_request(encoder, body);
            let args = wire::RequestArgs {
                origin: Some(&(*origin).into()),
                request: request.0,
                hops: *hops,
                body_type,
                body: Some(body),
            };
            (Kind::PeerRequest, wire::Request::create(&mut encoder.builder, &args).as_union_value())
        }
        PeerMessage::Answer { request, body } => {
            let (body_type, body) = put_leader_answer(encoder, body);
            let args = wire::AnswerArgs { request: request.0, body_type, body: Some(body) };
            (Kind::PeerAnswer, wire::Answer::create(&mut encoder.builder, &args).as_union_value())
        }
        PeerMessage::Store { image, fingerprint, offset, crc32: _, leaves } => {
            let (image, fingerprint) = ((*image).into(), (*fingerprint).into());
            let (offset, leaves) = (*offset, *leaves);
            let args = wire::StoreArgs { image: Some(&image), fingerprint: Some(&fingerprint), offset, leaves };
            (Kind::PeerStore, wire::Store::create(b, &args).as_union_value())
        }
        PeerMessage::StoreAsk { image, fingerprint } => {
            let (image, fingerprint) = ((*image).into(), (*fingerprint).into());
            let args = wire::StoreAskArgs { image: Some(&image), fingerprint: Some(&fingerprint) };
            (Kind::PeerStoreAsk, wire::StoreAsk::create(b, &args).as_union_value())
        }
        PeerMessage::StoreTold { image, fingerprint, stored_end } => {
            let (image, fingerprint, stored_end) = ((*image).into(), (*fingerprint).into(), *stored_end);
            let args = wire::StoreToldArgs { image: Some(&image), fingerprint: Some(&fingerprint), stored_end };
            (Kind::PeerStoreTold, wire::StoreTold::create(b, &args).as_union_value())
        }
        PeerMessage::StoreRefused { image, fingerprint, refusal, text } => {
            let (text, refusal) = (Some(put_text(b, text)), refusal.code());
            let (image, fingerprint) = ((*image).into(), (*fingerprint).into());
            let args = wire::StoreRefusedArgs { text, image: Some(&image), fingerprint: Some(&fingerprint), refusal };
            (Kind::PeerStoreRefused, wire::StoreRefused::create(b, &args).as_union_value())
        }
        PeerMessage::Stored { image, fingerprint, incarnation } => {
            let (image, fingerprint) = ((*image).into(), (*fingerprint).into());
            let incarnation = incarnation.0;
            let args = wire::StoredArgs { image: Some(&image), fingerprint: Some(&fingerprint), incarnation };
            (Kind::PeerStored, wire::Stored::create(b, &args).as_union_value())
        }
        PeerMessage::Fetch { request, image, fingerprint, offset } => {
            let args = wire::FetchArgs {
                request: request.0,
                image: Some(&(*image).into()),
                fingerprint: Some(&(*fingerprint).into()),
                offset: *offset,
            };
            (Kind::PeerFetch, wire::Fetch::create(b, &args).as_union_value())
        }
        PeerMessage::Fetched { request, image, offset, crc32: _ } => {
            let args = wire::FetchedArgs { request: request.0, image: Some(&(*image).into()), offset: *offset };
            (Kind::PeerFetched, wire::Fetched::create(b, &args).as_union_value())
        }
        PeerMessage::HealAsk { nonce, last } => {
            let args = wire::HealAskArgs { nonce: *nonce, last: last.0 };
            (Kind::PeerHealAsk, wire::HealAsk::create(b, &args).as_union_value())
        }
        PeerMessage::HealAnswer { nonce, term, last_term, last, leads, voters } => {
            let voters = b.create_vector_from_iter(voters.iter().map(|node| node.0));
            let (nonce, term, last_term, last, leads) = (*nonce, term.0, last_term.0, last.0, *leads);
            let args = wire::HealAnswerArgs { nonce, term, last_term, last, leads, voters: Some(voters) };
            (Kind::PeerHealAnswer, wire::HealAnswer::create(b, &args).as_union_value())
        }
        PeerMessage::SnapshotOffer { index, term } => {
            let args = wire::SnapshotOfferArgs { index: index.0, term: term.0 };
            (Kind::PeerSnapshotOffer, wire::SnapshotOffer::create(b, &args).as_union_value())
        }
        PeerMessage::SnapshotAsk { index, term, offset } => {
            let args = wire::SnapshotAskArgs { index: index.0, term: term.0, offset: *offset };
            (Kind::PeerSnapshotAsk, wire::SnapshotAsk::create(b, &args).as_union_value())
        }
        PeerMessage::SnapshotPart { index, term, offset, data } => {
            let data = Some(put_bytes(b, data));
            let args = wire::SnapshotPartArgs { index: index.0, term: term.0, offset: *offset, data };
            (Kind::PeerSnapshotPart, wire::SnapshotPart::create(b, &args).as_union_value())
        }
        PeerMessage::SnapshotGone { index, term } => {
            let args = wire::SnapshotGoneArgs { index: index.0, term: term.0 };
            (Kind::PeerSnapshotGone, wire::SnapshotGone::create(b, &args).as_union_value())
        }
        PeerMessage::Relay { outbox } => {
            let outbox = Some(b.create_string(outbox));
            (Kind::PeerRelay, wire::Relay::create(b, &wire::RelayArgs { outbox }).as_union_value())
        }
        PeerMessage::FullThere { receivers } => {
            let receivers = Some(put_names(b, &mut encoder.offsets, receivers));
            (Kind::PeerFullThere, wire::FullThere::create(b, &wire::FullThereArgs { receivers }).as_union_value())
        }
        PeerMessage::FetchFailed { request, image, refusal } => {
            let (request, refusal) = (request.0, refusal.code());
            let args = wire::FetchFailedArgs { request, image: Some(&(*image).into()), refusal };
            (Kind::PeerFetchFailed, wire::FetchFailed::create(b, &args).as_union_value())
        }
    }
}

fn put_bootstrap(encoder: &mut Encoder, bootstrap: &Bootstrap) -> Root {
    let b = &mut encoder.builder;
    match bootstrap {
        Bootstrap::Empty { node, nonce, members, cores } => {
            let nonce = (*nonce).into();
            let args = wire::BootstrapEmptyArgs { node: node.0, nonce: Some(&nonce), members: *members, cores: *cores };
            (Kind::PeerBootstrapEmpty, wire::BootstrapEmpty::create(b, &args).as_union_value())
        }
        Bootstrap::Minted { cluster, members } => {
            let members = Some(b.create_vector_from_iter(members.iter().map(put_minted)));
            let args = wire::BootstrapMintedArgs { cluster: Some(&(*cluster).into()), members };
            (Kind::PeerBootstrapMinted, wire::BootstrapMinted::create(b, &args).as_union_value())
        }
        Bootstrap::Rejoin { node, nonce, replaces, cores, client_address, peer_address, joins, span } => {
            let client_address = Some(b.create_string(client_address));
            let peer_address = Some(b.create_string(peer_address));
            let (nonce, replaces, cores, joins) = ((*nonce).into(), replaces.0, *cores, *joins);
            let nonce = Some(&nonce);
            let args = wire::BootstrapRejoinArgs {
                node: node.0,
                nonce,
                replaces,
                cores,
                client_address,
                peer_address,
                joins,
                runs: span.runs.to_field(),
                floor: span.floor.to_field(),
            };
            (Kind::PeerBootstrapRejoin, wire::BootstrapRejoin::create(b, &args).as_union_value())
        }
        Bootstrap::Admitted { cluster, members, incarnation, nonce, term } => {
            let members = Some(b.create_vector_from_iter(members.iter().map(put_minted)));
            let args = wire::BootstrapAdmittedArgs {
                cluster: Some(&(*cluster).into()),
                members,
                incarnation: incarnation.0,
                nonce: Some(&(*nonce).into()),
                term: term.0,
            };
            (Kind::PeerBootstrapAdmitted, wire::BootstrapAdmitted::create(b, &args).as_union_value())
        }
        Bootstrap::Deferred { incarnation, text, enabled } => {
            let text = Some(put_text(b, text));
            let args = wire::BootstrapDeferredArgs { incarnation: incarnation.0, text, enabled: enabled.to_field() };
            (Kind::PeerBootstrapDeferred, wire::BootstrapDeferred::create(b, &args).as_union_value())
        }
    }
}

fn put_minted(&(node, nonce, cores): &(NodeId, u128, u16)) -> wire::MintedMember {
    wire::MintedMember::new(node.0, &nonce.into(), cores)
}

fn take_minted(member: &wire::MintedMember) -> (NodeId, u128, u16) {
    (NodeId(member.node()), member.nonce().into(), member.cores())
}

type Entries<'a> = WIPOffset<Vector<'a, wire::RaftEntry>>;

fn put_entries<'a>(encoder: &mut Encoder, entries: &[RaftEntry]) -> (Entries<'a>, WIPOffset<Vector<'a, u8>>) {
    for entry in entries {
        encoder.bytes.extend_from_slice(&entry.data);
    }
    let b = &mut encoder.builder;
    let data = put_bytes(b, &encoder.bytes);
    // At most RAFT_MESSAGE_BYTES_MAX, which fits.
    let heads = entries.iter().map(|entry| wire::RaftEntry::new(entry.term.0, entry.index.0, entry.data.len() as u32));
    (b.create_vector_from_iter(heads), data)
}

fn put_raft(encoder: &mut Encoder, message: &RaftMessage) -> Root {
    let (entries, data) = put_entries(encoder, &message.entries);
    let b = &mut encoder.builder;
    let context = put_bytes(b, &message.context);
    let args = wire::RaftArgs {
        kind: message.kind,
        from: message.from.0,
        to: message.to.0,
        term: message.term.0,
        log_term: message.log_term.0,
        index: message.index.0,
        entries: Some(entries),
        data: Some(data),
        commit: message.commit.0,
        commit_term: message.commit_term.0,
        request_snapshot: message.request_snapshot.0,
        reject: message.reject,
        reject_hint: message.reject_hint.0,
        context: Some(context),
        priority: message.priority,
    };
    (Kind::PeerRaft, wire::Raft::create(b, &args).as_union_value())
}

/// The message in a frame with `header` and `meta`. Its source and target are in the header.
pub fn decode_peer_message(header: &FrameHeader, meta: &[u8]) -> Result<PeerMessage, DecodeError> {
    check_meta(header, meta)?;
    let message = take(header, meta)?;
    message.check()?;
    Ok(message)
}

fn take(header: &FrameHeader, meta: &[u8]) -> Result<PeerMessage, DecodeError> {
    let message = match header.kind() {
        Kind::PeerBootstrapEmpty => {
            let m = root::<wire::BootstrapEmpty<'_>>(meta)?;
            let (node, nonce) = (NodeId(m.node()), m.nonce().into());
            PeerMessage::Bootstrap(Bootstrap::Empty { node, nonce, members: m.members(), cores: m.cores() })
        }
        Kind::PeerBootstrapMinted => {
            let m = root::<wire::BootstrapMinted<'_>>(meta)?;
            let members = m.members().iter().map(take_minted).collect();
            PeerMessage::Bootstrap(Bootstrap::Minted { cluster: m.cluster().into(), members })
        }
        Kind::PeerBootstrapRejoin => {
            let m = root::<wire::BootstrapRejoin<'_>>(meta)?;
            PeerMessage::Bootstrap(Bootstrap::Rejoin {
                node: NodeId(m.node()),
                nonce: m.nonce().into(),
                replaces: Incarnation(m.replaces()),
                cores: m.cores(),
                client_address: m.client_address().to_owned(),
                peer_address: m.peer_address().to_owned(),
                joins: m.joins(),
                span: Span { floor: Version::from_field(m.floor()), runs: Version::from_field(m.runs()) },
            })
        }
        Kind::PeerBootstrapAdmitted => {
            let m = root::<wire::BootstrapAdmitted<'_>>(meta)?;
            PeerMessage::Bootstrap(Bootstrap::Admitted {
                cluster: m.cluster().into(),
                members: m.members().iter().map(take_minted).collect(),
                incarnation: Incarnation(m.incarnation()),
                nonce: m.nonce().into(),
                term: Term(m.term()),
            })
        }
        Kind::PeerBootstrapDeferred => {
            let m = root::<wire::BootstrapDeferred<'_>>(meta)?;
            let (incarnation, text) = (Incarnation(m.incarnation()), take_text(m.text()));
            PeerMessage::Bootstrap(Bootstrap::Deferred { incarnation, text, enabled: Version::from_field(m.enabled()) })
        }
        Kind::PeerRaft => PeerMessage::Raft(take_raft(root::<wire::Raft<'_>>(meta)?)?),
        Kind::PeerBeat => {
            let m = root::<wire::Beat<'_>>(meta)?;
            let (term, committed, parent) = (Term(m.term()), LogIndex(m.committed()), NodeId(m.parent()));
            PeerMessage::Beat { term, committed, parent }
        }
        Kind::PeerFollow => {
            let m = root::<wire::Follow<'_>>(meta)?;
            PeerMessage::Follow { after: LogIndex(m.after()), anew: m.anew() }
        }
        Kind::PeerPassed => {
            let m = root::<wire::Passed<'_>>(meta)?;
            PeerMessage::Passed { entries: take_entries(m.entries(), m.data())? }
        }
        Kind::PeerRequest => {
            let m = root::<wire::Request<'_>>(meta)?;
            let (origin, request) = (m.origin().into(), RequestId(m.request()));
            PeerMessage::Request { origin, request, hops: m.hops(), body: take_leader_request(m)? }
        }
        Kind::PeerAnswer => {
            let m = root::<wire::Answer<'_>>(meta)?;
            PeerMessage::Answer { request: RequestId(m.request()), body: take_leader_answer(m)? }
        }
        Kind::PeerStore => {
            let m = root::<wire::Store<'_>>(meta)?;
            let (image, fingerprint) = (m.image().into(), m.fingerprint().into());
            PeerMessage::Store {
                image,
                fingerprint,
                offset: m.offset(),
                crc32: header.body_crc32(),
                leaves: m.leaves(),
            }
        }
        Kind::PeerStoreAsk => {
            let m = root::<wire::StoreAsk<'_>>(meta)?;
            PeerMessage::StoreAsk { image: m.image().into(), fingerprint: m.fingerprint().into() }
        }
        Kind::PeerStoreTold => {
            let m = root::<wire::StoreTold<'_>>(meta)?;
            let (image, fingerprint) = (m.image().into(), m.fingerprint().into());
            PeerMessage::StoreTold { image, fingerprint, stored_end: m.stored_end() }
        }
        Kind::PeerStoreRefused => {
            let m = root::<wire::StoreRefused<'_>>(meta)?;
            let (image, fingerprint) = (m.image().into(), m.fingerprint().into());
            let (refusal, text) = (take_refusal(m.refusal())?, take_text(m.text()));
            PeerMessage::StoreRefused { image, fingerprint, refusal, text }
        }
        Kind::PeerStored => {
            let m = root::<wire::Stored<'_>>(meta)?;
            let (image, fingerprint) = (m.image().into(), m.fingerprint().into());
            PeerMessage::Stored { image, fingerprint, incarnation: Incarnation(m.incarnation()) }
        }
        Kind::PeerFetch => {
            let m = root::<wire::Fetch<'_>>(meta)?;
            let (request, image, fingerprint) = (RequestId(m.request()), m.image().into(), m.fingerprint().into());
            PeerMessage::Fetch { request, image, fingerprint, offset: m.offset() }
        }
        Kind::PeerFetched => {
            let m = root::<wire::Fetched<'_>>(meta)?;
            let (request, crc32) = (RequestId(m.request()), header.body_crc32());
            PeerMessage::Fetched { request, image: m.image().into(), offset: m.offset(), crc32 }
        }
        Kind::PeerHealAsk => {
            let m = root::<wire::HealAsk<'_>>(meta)?;
            PeerMessage::HealAsk { nonce: m.nonce(), last: LogIndex(m.last()) }
        }
        Kind::PeerHealAnswer => {
            let m = root::<wire::HealAnswer<'_>>(meta)?;
            let (term, last_term, last) = (Term(m.term()), Term(m.last_term()), LogIndex(m.last()));
            let voters = m.voters().iter().flatten().map(NodeId).collect();
            PeerMessage::HealAnswer { nonce: m.nonce(), term, last_term, last, leads: m.leads(), voters }
        }
        Kind::PeerSnapshotOffer => {
            let m = root::<wire::SnapshotOffer<'_>>(meta)?;
            PeerMessage::SnapshotOffer { index: LogIndex(m.index()), term: Term(m.term()) }
        }
        Kind::PeerSnapshotAsk => {
            let m = root::<wire::SnapshotAsk<'_>>(meta)?;
            PeerMessage::SnapshotAsk { index: LogIndex(m.index()), term: Term(m.term()), offset: m.offset() }
        }
        Kind::PeerSnapshotPart => {
            let m = root::<wire::SnapshotPart<'_>>(meta)?;
            let (index, term, data) = (LogIndex(m.index()), Term(m.term()), take_bytes(m.data()));
            PeerMessage::SnapshotPart { index, term, offset: m.offset(), data }
        }
        Kind::PeerSnapshotGone => {
            let m = root::<wire::SnapshotGone<'_>>(meta)?;
            PeerMessage::SnapshotGone { index: LogIndex(m.index()), term: Term(m.term()) }
        }
        Kind::PeerFullThere => {
            PeerMessage::FullThere { receivers: take_names(root::<wire::FullThere<'_>>(meta)?.receivers()) }
        }
        Kind::PeerRelay => PeerMessage::Relay { outbox: root::<wire::Relay<'_>>(meta)?.outbox().to_owned() },
        Kind::PeerFetchFailed => {
            let m = root::<wire::FetchFailed<'_>>(meta)?;
            let (request, refusal) = (RequestId(m.request()), take_refusal(m.refusal())?);
            PeerMessage::FetchFailed { request, image: m.image().into(), refusal }
        }
        kind => return Err(DecodeError::KindUnexpected { kind }),
    };
    Ok(message)
}

fn take_entries(heads: Vector<'_, wire::RaftEntry>, data: Vector<'_, u8>) -> Result<Vec<RaftEntry>, DecodeError> {
    let mut rest = data.bytes();
    let mut entries = Vec::with_capacity(heads.len());
    for head in heads {
        let Some((data, tail)) = rest.split_at_checked(head.bytes() as usize) else {
            return Err(DecodeError::Contradiction { field: "entries.data" });
        };
        entries.push(RaftEntry { term: Term(head.term()), index: LogIndex(head.index()), data: data.to_vec() });
        rest = tail;
    }
    if !rest.is_empty() {
        return Err(DecodeError::Contradiction { field: "entries.data" });
    }
    Ok(entries)
}

fn take_raft(m: wire::Raft<'_>) -> Result<RaftMessage, DecodeError> {
    Ok(RaftMessage {
        kind: m.kind(),
        from: NodeId(m.from()),
        to: NodeId(m.to()),
        term: Term(m.term()),
        log_term: Term(m.log_term()),
        index: LogIndex(m.index()),
        entries: take_entries(m.entries(), m.data())?,
        commit: LogIndex(m.commit()),
        commit_term: Term(m.commit_term()),
        request_snapshot: LogIndex(m.request_snapshot()),
        reject: m.reject(),
        reject_hint: LogIndex(m.reject_hint()),
        context: take_bytes(m.context()),
        priority: m.priority(),
    })
}
