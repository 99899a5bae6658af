//! Requests to the leader and its answers: the bodies of the peer messages `Request` and `Answer`.

use flatbuffers::{UnionWIPOffset, WIPOffset};

use super::inboxes::{put_inbox_status, put_seal, take_inbox_status, take_seal};
use super::parts::{
    put_bytes, put_cluster_change, put_holders, put_indexes, put_link_change, put_names, put_places, put_text,
    take_bytes, take_cluster_change, take_holders, take_indexes, take_link_change, take_names, take_origin,
    take_places, take_refusal, take_text,
};
use super::{DecodeError, Encoder};
use crate::description::Description;
use crate::generated::{answer, ask, peer};
use crate::ids::{InboxId, InboxSeq, Incarnation, LogIndex, NodeId, Sequence, SessionId};
use crate::inboxes::{InboxDrop, InboxDropped};
use crate::peer::{Intent, LeaderAnswer, LeaderRequest};
use crate::record::Copies;

type Body = WIPOffset<UnionWIPOffset>;

pub(super) fn put_leader_request(encoder: &mut Encoder, request: &LeaderRequest) -> (ask::LeaderRequest, Body) {
    let b = &mut encoder.builder;
    match request {
        LeaderRequest::Register { name, seal } => {
            let (name, seal) = (Some(b.create_string(name)), put_seal(b, seal));
            let body = ask::Register::create(b, &ask::RegisterArgs { name, seal });
            (ask::LeaderRequest::Register, body.as_union_value())
        }
        LeaderRequest::OpenSession { sender, key } => {
            let (sender, key) = (Some(b.create_string(sender)), (*key).into());
            let body = ask::OpenSession::create(b, &ask::OpenSessionArgs { sender, key: Some(&key) });
            (ask::LeaderRequest::OpenSession, body.as_union_value())
        }
        LeaderRequest::EndSession { session, key } => {
            let args = ask::EndSessionArgs { session: session.0, key: Some(&(*key).into()) };
            let body = ask::EndSession::create(b, &args);
            (ask::LeaderRequest::EndSession, body.as_union_value())
        }
        LeaderRequest::Intent(intent) => {
            let receivers = put_names(b, &mut encoder.offsets, &intent.receivers);
            let name = b.create_string(intent.description.name());
            let origin_sender = intent.origin.as_ref().map(|origin| b.create_string(&origin.sender));
            let origin_image = intent.origin.as_ref().map(|origin| origin.image.into());
            let args = ask::IntentArgs {
                name: Some(name),
                receivers: Some(receivers),
                image: Some(&intent.image.into()),
                fingerprint: Some(&intent.fingerprint.into()),
                low_water: intent.low_water.0,
                origin_sender,
                origin_image: origin_image.as_ref(),
                key: Some(&intent.key.into()),
                seals: intent.seals,
            };
            (ask::LeaderRequest::Intent, ask::Intent::create(b, &args).as_union_value())
        }
        LeaderRequest::Withdraw { image, low_water, fingerprint, refusal, text, key } => {
            let (text, key) = (Some(put_text(b, text)), key.map(Into::into));
            let args = ask::WithdrawArgs {
                text,
                image: Some(&(*image).into()),
                fingerprint: Some(&(*fingerprint).into()),
                low_water: low_water.0,
                refusal: refusal.code(),
                key: key.as_ref(),
            };
            (ask::LeaderRequest::Withdraw, ask::Withdraw::create(b, &args).as_union_value())
        }
        LeaderRequest::Ack { upto } => {
            let upto = Some(put_places(b, upto));
            (ask::LeaderRequest::Ack, ask::Ack::create(b, &ask::AckArgs { upto }).as_union_value())
        }
        LeaderRequest::Probe { payload } => {
            let payload = Some(put_bytes(b, payload));
            (ask::LeaderRequest::Probe, ask::Probe::create(b, &ask::ProbeArgs { payload }).as_union_value())
        }
        LeaderRequest::Return { node, incarnation, cores, client_address, peer_address, applied, heals } => {
            let client_address = b.create_string(client_address);
            let peer_address = b.create_string(peer_address);
            let args = ask::ReturnArgs {
                node: node.0,
                incarnation: incarnation.0,
                cores: *cores,
                client_address: Some(client_address),
                peer_address: Some(peer_address),
                applied: applied.0,
                heals: *heals,
            };
            (ask::LeaderRequest::Return, ask::Return::create(b, &args).as_union_value())
        }
        LeaderRequest::Lost(lost) => {
            let records = Some(put_indexes(b, &lost.records));
            let args = ask::LostArgs { holder: Some(&lost.holder.into()), records };
            (ask::LeaderRequest::Lost, ask::Lost::create(b, &args).as_union_value())
        }
        LeaderRequest::Drop(drop) => {
            let name = Some(b.create_string(&drop.name));
            let InboxDrop { name: _, inbox, upto, unregister } = *drop;
            let body = ask::Drop::create(b, &ask::DropArgs { name, inbox: inbox.0, upto: upto.0, unregister });
            (ask::LeaderRequest::Drop, body.as_union_value())
        }
        LeaderRequest::ChangeLink(change) => {
            let change = Some(put_link_change(b, change));
            let body = ask::ChangeLink::create(b, &ask::ChangeLinkArgs { change });
            (ask::LeaderRequest::ChangeLink, body.as_union_value())
        }
        LeaderRequest::Copied(copies) => {
            let records = Some(put_indexes(b, &copies.records));
            let args = ask::CopiedArgs { holder: Some(&copies.holder.into()), records };
            (ask::LeaderRequest::Copied, ask::Copied::create(b, &args).as_union_value())
        }
        LeaderRequest::ChangeCluster(change) => {
            let change = Some(put_cluster_change(b, change));
            let body = ask::ChangeCluster::create(b, &ask::ChangeClusterArgs { change });
            (ask::LeaderRequest::ChangeCluster, body.as_union_value())
        }
    }
}

pub(super) fn take_leader_request(m: peer::Request<'_>) -> Result<LeaderRequest, DecodeError> {
    let unknown = DecodeError::CodeUnknown { field: "body", code: m.body_type().0.into() };
    let request = match m.body_type() {
        ask::LeaderRequest::Register => {
            let body = m.body_as_register().ok_or(unknown)?;
            LeaderRequest::Register { name: body.name().to_owned(), seal: take_seal(body.seal()) }
        }
        ask::LeaderRequest::OpenSession => {
            let body = m.body_as_open_session().ok_or(unknown)?;
            LeaderRequest::OpenSession { sender: body.sender().to_owned(), key: body.key().into() }
        }
        ask::LeaderRequest::EndSession => {
            let body = m.body_as_end_session().ok_or(unknown)?;
            LeaderRequest::EndSession { session: SessionId(body.session()), key: body.key().into() }
        }
        ask::LeaderRequest::Intent => {
            let body = m.body_as_intent().ok_or(unknown)?;
            LeaderRequest::Intent(Intent {
                key: body.key().into(),
                image: body.image().into(),
                low_water: Sequence(body.low_water()),
                fingerprint: body.fingerprint().into(),
                description: Description::named(body.name()),
                receivers: take_names(body.receivers()),
                origin: take_origin(body.origin_sender(), body.origin_image())?,
                seals: body.seals(),
            })
        }
        ask::LeaderRequest::Withdraw => {
            let body = m.body_as_withdraw().ok_or(unknown)?;
            LeaderRequest::Withdraw {
                image: body.image().into(),
                low_water: Sequence(body.low_water()),
                fingerprint: body.fingerprint().into(),
                refusal: take_refusal(body.refusal())?,
                text: take_text(body.text()),
                key: body.key().map(Into::into),
            }
        }
        ask::LeaderRequest::Ack => LeaderRequest::Ack { upto: take_places(m.body_as_ack().ok_or(unknown)?.upto()) },
        ask::LeaderRequest::Probe => {
            LeaderRequest::Probe { payload: take_bytes(m.body_as_probe().ok_or(unknown)?.payload()) }
        }
        ask::LeaderRequest::Return => {
            let body = m.body_as_return().ok_or(unknown)?;
            LeaderRequest::Return {
                node: NodeId(body.node()),
                incarnation: Incarnation(body.incarnation()),
                cores: body.cores(),
                client_address: body.client_address().to_owned(),
                peer_address: body.peer_address().to_owned(),
                applied: LogIndex(body.applied()),
                heals: body.heals(),
            }
        }
        ask::LeaderRequest::Lost => {
            let body = m.body_as_lost().ok_or(unknown)?;
            LeaderRequest::Lost(Copies { holder: body.holder().into(), records: take_indexes(body.records()) })
        }
        ask::LeaderRequest::Drop => {
            let body = m.body_as_drop().ok_or(unknown)?;
            LeaderRequest::Drop(InboxDrop {
                name: body.name().to_owned(),
                inbox: InboxId(body.inbox()),
                upto: InboxSeq(body.upto()),
                unregister: body.unregister(),
            })
        }
        ask::LeaderRequest::Copied => {
            let body = m.body_as_copied().ok_or(unknown)?;
            LeaderRequest::Copied(Copies { holder: body.holder().into(), records: take_indexes(body.records()) })
        }
        ask::LeaderRequest::ChangeCluster => {
            let change = m.body_as_change_cluster().ok_or(unknown)?.change();
            LeaderRequest::ChangeCluster(take_cluster_change(change)?)
        }
        ask::LeaderRequest::ChangeLink => {
            LeaderRequest::ChangeLink(take_link_change(m.body_as_change_link().ok_or(unknown)?.change())?)
        }
        _ => return Err(unknown),
    };
    Ok(request)
}

pub(super) fn put_leader_answer(encoder: &mut Encoder, answer: &LeaderAnswer) -> (answer::LeaderAnswer, Body) {
    let b = &mut encoder.builder;
    match answer {
        LeaderAnswer::Registered { inbox } => {
            let body = answer::Registered::create(b, &answer::RegisteredArgs { inbox: inbox.0 });
            (answer::LeaderAnswer::Registered, body.as_union_value())
        }
        LeaderAnswer::SessionOpened { session, next } => {
            let args = answer::SessionOpenedArgs { session: session.0, next: next.0 };
            let body = answer::SessionOpened::create(b, &args);
            (answer::LeaderAnswer::SessionOpened, body.as_union_value())
        }
        LeaderAnswer::Ready { index, holders, full } => {
            let full = (!full.is_empty()).then(|| put_names(b, &mut encoder.offsets, full));
            let holders = Some(put_holders(b, holders));
            let body = answer::Ready::create(b, &answer::ReadyArgs { index: index.0, holders, full });
            (answer::LeaderAnswer::Ready, body.as_union_value())
        }
        LeaderAnswer::Acked { upto } => {
            let upto = Some(put_places(b, upto));
            (answer::LeaderAnswer::Acked, answer::Acked::create(b, &answer::AckedArgs { upto }).as_union_value())
        }
        LeaderAnswer::Probed { index } => {
            let body = answer::Probed::create(b, &answer::ProbedArgs { index: index.0 });
            (answer::LeaderAnswer::Probed, body.as_union_value())
        }
        LeaderAnswer::Noted => {
            (answer::LeaderAnswer::Noted, answer::Noted::create(b, &answer::NotedArgs {}).as_union_value())
        }
        LeaderAnswer::Dropped(dropped) => {
            let left = Some(put_inbox_status(b, &dropped.left));
            let InboxDropped { images, bytes, left: _ } = *dropped;
            let body = answer::Dropped::create(b, &answer::DroppedArgs { images, bytes, left });
            (answer::LeaderAnswer::Dropped, body.as_union_value())
        }
        LeaderAnswer::Refused { refusal, text } => {
            let text = Some(put_text(b, text));
            let body = answer::Refused::create(b, &answer::RefusedArgs { refusal: refusal.code(), text });
            (answer::LeaderAnswer::Refused, body.as_union_value())
        }
    }
}

pub(super) fn take_leader_answer(m: peer::Answer<'_>) -> Result<LeaderAnswer, DecodeError> {
    let unknown = DecodeError::CodeUnknown { field: "body", code: m.body_type().0.into() };
    let answer = match m.body_type() {
        answer::LeaderAnswer::Registered => {
            LeaderAnswer::Registered { inbox: InboxId(m.body_as_registered().ok_or(unknown)?.inbox()) }
        }
        answer::LeaderAnswer::SessionOpened => {
            let body = m.body_as_session_opened().ok_or(unknown)?;
            LeaderAnswer::SessionOpened { session: LogIndex(body.session()), next: Sequence(body.next()) }
        }
        answer::LeaderAnswer::Ready => {
            let body = m.body_as_ready().ok_or(unknown)?;
            let (holders, full) = (take_holders(body.holders()), body.full().map(take_names).unwrap_or_default());
            LeaderAnswer::Ready { index: LogIndex(body.index()), holders, full }
        }
        answer::LeaderAnswer::Acked => {
            LeaderAnswer::Acked { upto: take_places(m.body_as_acked().ok_or(unknown)?.upto()) }
        }
        answer::LeaderAnswer::Probed => {
            LeaderAnswer::Probed { index: LogIndex(m.body_as_probed().ok_or(unknown)?.index()) }
        }
        answer::LeaderAnswer::Noted => LeaderAnswer::Noted,
        answer::LeaderAnswer::Dropped => {
            let body = m.body_as_dropped().ok_or(unknown)?;
            let left = take_inbox_status(body.left());
            LeaderAnswer::Dropped(InboxDropped { images: body.images(), bytes: body.bytes(), left })
        }
        answer::LeaderAnswer::Refused => {
            let body = m.body_as_refused().ok_or(unknown)?;
            LeaderAnswer::Refused { refusal: take_refusal(body.refusal())?, text: take_text(body.text()) }
        }
        _ => return Err(unknown),
    };
    Ok(answer)
}
