//! The payload of a log entry.
//!
//! A `Ready` record with one receiver, two holders and a file name of 20 bytes has 192 bytes.

use flatbuffers::{UnionWIPOffset, WIPOffset};

use super::inboxes::{put_seal, take_seal};
use super::parts::{
    put_bytes, put_grant, put_holders, put_indexes, put_link_change, put_members, put_places, put_seat, put_settings,
    put_text, take_bytes, take_grant, take_holders, take_indexes, take_key, take_leaving, take_link_change,
    take_members, take_origin, take_places, take_refusal, take_seat, take_settings, take_text,
};
use super::{DecodeError, Encoder, root};
use crate::description::Description;
use crate::generated::record as wire;
use crate::ids::{InboxId, Incarnation, NodeId, Sequence, SessionId};
use crate::record::{Copies, Ready, Record, RecordBody};
use crate::versions::Version;

/// The file identifier of records that say who votes. All other records have none: at its place is the length of a table, or
/// the distance to one, and neither is ever that large.
const VOTERS_MARK: &str = "VOTE";

/// Who votes from now on, if the record in `bytes` says it. For other records this takes next to no time.
pub fn voters_in(bytes: &[u8]) -> Option<Vec<NodeId>> {
    if bytes.get(4..8) != Some(VOTERS_MARK.as_bytes()) {
        return None;
    }
    match decode_record(bytes).ok()?.body {
        RecordBody::Voters { nodes } => Some(nodes),
        _ => None,
    }
}

/// The bytes of `record`.
///
/// # Panics
///
/// If the record breaks a rule: once it is in the log every node would have to refuse it.
pub fn encode_record(record: &Record) -> Vec<u8> {
    encode_record_with(&mut Encoder::new(), record).to_vec()
}

/// As `encode_record`, but in the memory of `encoder`.
pub fn encode_record_with<'e>(encoder: &'e mut Encoder, record: &Record) -> &'e [u8] {
    if let Err(error) = record.check() {
        panic!("{error} in {record:?}");
    }
    write(encoder, record)
}

/// As `encode_record_with`, without checking the record.
pub(super) fn write<'e>(encoder: &'e mut Encoder, record: &Record) -> &'e [u8] {
    encoder.start();
    let (body_type, body) = put(encoder, &record.body);
    let args = wire::RecordArgs { time_ms: record.time_ms, behind_s: record.behind_s, body_type, body: Some(body) };
    let root = wire::Record::create(&mut encoder.builder, &args);
    match &record.body {
        RecordBody::Voters { .. } => {
            encoder.builder.finish(root, Some(VOTERS_MARK));
            encoder.builder.finished_data()
        }
        _ => encoder.finish(root),
    }
}

fn put(encoder: &mut Encoder, body: &RecordBody) -> (wire::RecordBody, WIPOffset<UnionWIPOffset>) {
    let b = &mut encoder.builder;
    match body {
        RecordBody::Genesis { cluster, members, copies, image_bytes_max } => {
            let members = put_members(b, &mut encoder.offsets, members);
            let args = wire::GenesisArgs {
                cluster: Some(&(*cluster).into()),
                members: Some(members),
                copies: *copies,
                image_bytes_max: *image_bytes_max,
            };
            (wire::RecordBody::Genesis, wire::Genesis::create(b, &args).as_union_value())
        }
        RecordBody::Register { name, seal } => {
            let (name, seal) = (Some(b.create_string(name)), put_seal(b, seal));
            let body = wire::Register::create(b, &wire::RegisterArgs { name, seal });
            (wire::RecordBody::Register, body.as_union_value())
        }
        RecordBody::OpenSession { sender, key } => {
            let (sender, key) = (Some(b.create_string(sender)), (*key).into());
            let body = wire::OpenSession::create(b, &wire::OpenSessionArgs { sender, key: Some(&key) });
            (wire::RecordBody::OpenSession, body.as_union_value())
        }
        RecordBody::EndSession { session } => {
            let body = wire::EndSession::create(b, &wire::EndSessionArgs { session: session.0 });
            (wire::RecordBody::EndSession, body.as_union_value())
        }
        RecordBody::Ready(ready) => (wire::RecordBody::Ready, put_ready(encoder, ready)),
        RecordBody::Acked { upto } => {
            let upto = Some(put_places(b, upto));
            (wire::RecordBody::Acked, wire::Acked::create(b, &wire::AckedArgs { upto }).as_union_value())
        }
        RecordBody::RingChange { node, incarnation, cores, up, client_address, peer_address, rejoin } => {
            let client_address = b.create_string(client_address);
            let peer_address = b.create_string(peer_address);
            let rejoin = rejoin.map(Into::into);
            let args = wire::RingChangeArgs {
                node: node.0,
                incarnation: incarnation.0,
                cores: *cores,
                up: *up,
                client_address: Some(client_address),
                peer_address: Some(peer_address),
                rejoin: rejoin.as_ref(),
            };
            (wire::RecordBody::RingChange, wire::RingChange::create(b, &args).as_union_value())
        }
        RecordBody::ExpireSessions { idle_since_ms } => {
            let args = wire::ExpireSessionsArgs { idle_since_ms: *idle_since_ms };
            (wire::RecordBody::ExpireSessions, wire::ExpireSessions::create(b, &args).as_union_value())
        }
        RecordBody::Probe { payload } => {
            let payload = Some(put_bytes(b, payload));
            (wire::RecordBody::Probe, wire::Probe::create(b, &wire::ProbeArgs { payload }).as_union_value())
        }
        RecordBody::Lost(lost) => {
            let records = Some(put_indexes(b, &lost.records));
            let args = wire::LostArgs { holder: Some(&lost.holder.into()), records };
            (wire::RecordBody::Lost, wire::Lost::create(b, &args).as_union_value())
        }
        RecordBody::Dropped { inbox, upto, unregister } => {
            let args = wire::DroppedArgs { upto: Some(&(*inbox, *upto).into()), unregister: *unregister };
            (wire::RecordBody::Dropped, wire::Dropped::create(b, &args).as_union_value())
        }
        RecordBody::Refused { image, low_water, fingerprint, refusal, text } => {
            let text = Some(put_text(b, text));
            let (image, fingerprint) = ((*image).into(), (*fingerprint).into());
            let args = wire::RefusedArgs {
                text,
                image: Some(&image),
                fingerprint: Some(&fingerprint),
                low_water: low_water.0,
                refusal: refusal.code(),
            };
            (wire::RecordBody::Refused, wire::Refused::create(b, &args).as_union_value())
        }
        RecordBody::ChangeLink(change) => {
            let change = Some(put_link_change(b, change));
            let body = wire::ChangeLink::create(b, &wire::ChangeLinkArgs { change });
            (wire::RecordBody::ChangeLink, body.as_union_value())
        }
        RecordBody::Copying(copies) => {
            let records = Some(put_indexes(b, &copies.records));
            let args = wire::CopyingArgs { holder: Some(&copies.holder.into()), records };
            (wire::RecordBody::Copying, wire::Copying::create(b, &args).as_union_value())
        }
        RecordBody::Copied(copies) => {
            let records = Some(put_indexes(b, &copies.records));
            let args = wire::CopiedArgs { holder: Some(&copies.holder.into()), records };
            (wire::RecordBody::Copied, wire::Copied::create(b, &args).as_union_value())
        }
        RecordBody::Gone { node, incarnation } => {
            let args = wire::GoneArgs { node: node.0, incarnation: incarnation.0 };
            (wire::RecordBody::Gone, wire::Gone::create(b, &args).as_union_value())
        }
        RecordBody::Set(settings) => {
            let settings = Some(put_settings(b, settings));
            (wire::RecordBody::Set, wire::Set::create(b, &wire::SetArgs { settings }).as_union_value())
        }
        RecordBody::Seat(seat) => {
            let seat = Some(put_seat(b, seat));
            (wire::RecordBody::Seat, wire::Seat::create(b, &wire::SeatArgs { seat }).as_union_value())
        }
        RecordBody::Voters { nodes } => {
            let nodes = Some(b.create_vector_from_iter(nodes.iter().map(|node| node.0)));
            (wire::RecordBody::Voters, wire::Voters::create(b, &wire::VotersArgs { nodes }).as_union_value())
        }
        RecordBody::Leave { node, leaving } => {
            let args = wire::LeaveArgs { node: node.0, leaving: *leaving as u8 };
            (wire::RecordBody::Leave, wire::Leave::create(b, &args).as_union_value())
        }
        RecordBody::Grant(grant) => {
            let grant = Some(put_grant(b, grant));
            (wire::RecordBody::Grant, wire::Grant::create(b, &wire::GrantArgs { grant }).as_union_value())
        }
        RecordBody::Revoke { key } => {
            let key = Some(put_bytes(b, &key.0));
            (wire::RecordBody::Revoke, wire::Revoke::create(b, &wire::RevokeArgs { key }).as_union_value())
        }
        RecordBody::Released(copies) => {
            let records = Some(put_indexes(b, &copies.records));
            let args = wire::ReleasedArgs { holder: Some(&copies.holder.into()), records };
            (wire::RecordBody::Released, wire::Released::create(b, &args).as_union_value())
        }
        RecordBody::Enable { version } => (
            wire::RecordBody::Enable,
            wire::Enable::create(b, &wire::EnableArgs { version: version.0 }).as_union_value(),
        ),
        RecordBody::Removed { node, incarnation } => {
            let args = wire::RemovedArgs { node: node.0, incarnation: incarnation.0 };
            (wire::RecordBody::Removed, wire::Removed::create(b, &args).as_union_value())
        }
    }
}

fn put_ready(encoder: &mut Encoder, ready: &Ready) -> WIPOffset<UnionWIPOffset> {
    let b = &mut encoder.builder;
    // The lists come first: after a string of odd length each would need padding.
    let receivers = b.create_vector_from_iter(ready.receivers.iter().map(|inbox| inbox.0));
    let holders = put_holders(b, &ready.holders);
    let name = b.create_string(ready.description.name());
    let origin_sender = ready.origin.as_ref().map(|origin| b.create_string(&origin.sender));
    let origin_image = ready.origin.as_ref().map(|origin| origin.image.into());
    let args = wire::ReadyArgs {
        image: Some(&ready.image.into()),
        low_water: ready.low_water.0,
        fingerprint: Some(&ready.fingerprint.into()),
        name: Some(name),
        receivers: Some(receivers),
        holders: Some(holders),
        origin_sender,
        origin_image: origin_image.as_ref(),
    };
    wire::Ready::create(b, &args).as_union_value()
}

/// The record in `bytes`.
pub fn decode_record(bytes: &[u8]) -> Result<Record, DecodeError> {
    let m = root::<wire::Record<'_>>(bytes)?;
    let record = Record { time_ms: m.time_ms(), behind_s: m.behind_s(), body: take(m)? };
    record.check()?;
    Ok(record)
}

fn take(m: wire::Record<'_>) -> Result<RecordBody, DecodeError> {
    let unknown = DecodeError::CodeUnknown { field: "body", code: m.body_type().0.into() };
    let body = match m.body_type() {
        wire::RecordBody::Genesis => {
            let body = m.body_as_genesis().ok_or(unknown)?;
            RecordBody::Genesis {
                cluster: body.cluster().into(),
                members: take_members(body.members()),
                copies: body.copies(),
                image_bytes_max: body.image_bytes_max(),
            }
        }
        wire::RecordBody::Register => {
            let body = m.body_as_register().ok_or(unknown)?;
            RecordBody::Register { name: body.name().to_owned(), seal: take_seal(body.seal()) }
        }
        wire::RecordBody::OpenSession => {
            let body = m.body_as_open_session().ok_or(unknown)?;
            RecordBody::OpenSession { sender: body.sender().to_owned(), key: body.key().into() }
        }
        wire::RecordBody::EndSession => {
            RecordBody::EndSession { session: SessionId(m.body_as_end_session().ok_or(unknown)?.session()) }
        }
        wire::RecordBody::Ready => {
            let body = m.body_as_ready().ok_or(unknown)?;
            RecordBody::Ready(Ready {
                image: body.image().into(),
                low_water: Sequence(body.low_water()),
                fingerprint: body.fingerprint().into(),
                description: Description::named(body.name()),
                receivers: body.receivers().iter().map(InboxId).collect(),
                holders: take_holders(body.holders()),
                origin: take_origin(body.origin_sender(), body.origin_image())?,
            })
        }
        wire::RecordBody::Acked => RecordBody::Acked { upto: take_places(m.body_as_acked().ok_or(unknown)?.upto()) },
        wire::RecordBody::RingChange => {
            let body = m.body_as_ring_change().ok_or(unknown)?;
            RecordBody::RingChange {
                node: NodeId(body.node()),
                incarnation: Incarnation(body.incarnation()),
                cores: body.cores(),
                up: body.up(),
                client_address: body.client_address().to_owned(),
                peer_address: body.peer_address().to_owned(),
                rejoin: body.rejoin().map(Into::into),
            }
        }
        wire::RecordBody::ExpireSessions => {
            let idle_since_ms = m.body_as_expire_sessions().ok_or(unknown)?.idle_since_ms();
            RecordBody::ExpireSessions { idle_since_ms }
        }
        wire::RecordBody::Probe => {
            RecordBody::Probe { payload: take_bytes(m.body_as_probe().ok_or(unknown)?.payload()) }
        }
        wire::RecordBody::Lost => {
            let body = m.body_as_lost().ok_or(unknown)?;
            RecordBody::Lost(Copies { holder: body.holder().into(), records: take_indexes(body.records()) })
        }
        wire::RecordBody::Dropped => {
            let body = m.body_as_dropped().ok_or(unknown)?;
            let (inbox, upto) = body.upto().into();
            RecordBody::Dropped { inbox, upto, unregister: body.unregister() }
        }
        wire::RecordBody::Refused => {
            let body = m.body_as_refused().ok_or(unknown)?;
            RecordBody::Refused {
                image: body.image().into(),
                low_water: Sequence(body.low_water()),
                fingerprint: body.fingerprint().into(),
                refusal: take_refusal(body.refusal())?,
                text: take_text(body.text()),
            }
        }
        wire::RecordBody::Copying => {
            let body = m.body_as_copying().ok_or(unknown)?;
            RecordBody::Copying(Copies { holder: body.holder().into(), records: take_indexes(body.records()) })
        }
        wire::RecordBody::Copied => {
            let body = m.body_as_copied().ok_or(unknown)?;
            RecordBody::Copied(Copies { holder: body.holder().into(), records: take_indexes(body.records()) })
        }
        wire::RecordBody::Released => {
            let body = m.body_as_released().ok_or(unknown)?;
            RecordBody::Released(Copies { holder: body.holder().into(), records: take_indexes(body.records()) })
        }
        wire::RecordBody::Gone => {
            let body = m.body_as_gone().ok_or(unknown)?;
            RecordBody::Gone { node: NodeId(body.node()), incarnation: Incarnation(body.incarnation()) }
        }
        wire::RecordBody::Set => RecordBody::Set(take_settings(m.body_as_set().ok_or(unknown)?.settings())),
        wire::RecordBody::Seat => RecordBody::Seat(take_seat(m.body_as_seat().ok_or(unknown)?.seat())),
        wire::RecordBody::Voters => {
            RecordBody::Voters { nodes: m.body_as_voters().ok_or(unknown)?.nodes().iter().map(NodeId).collect() }
        }
        wire::RecordBody::Leave => {
            let body = m.body_as_leave().ok_or(unknown)?;
            RecordBody::Leave { node: NodeId(body.node()), leaving: take_leaving(body.leaving()) }
        }
        wire::RecordBody::Grant => RecordBody::Grant(take_grant(m.body_as_grant().ok_or(unknown)?.grant())?),
        wire::RecordBody::Revoke => RecordBody::Revoke { key: take_key(m.body_as_revoke().ok_or(unknown)?.key())? },
        wire::RecordBody::Removed => {
            let body = m.body_as_removed().ok_or(unknown)?;
            RecordBody::Removed { node: NodeId(body.node()), incarnation: Incarnation(body.incarnation()) }
        }
        wire::RecordBody::ChangeLink => {
            RecordBody::ChangeLink(take_link_change(m.body_as_change_link().ok_or(unknown)?.change())?)
        }
        wire::RecordBody::Enable => {
            RecordBody::Enable { version: Version(m.body_as_enable().ok_or(unknown)?.version()) }
        }
        _ => return Err(unknown),
    };
    Ok(body)
}
