//! The pieces of a snapshot.

use std::sync::Arc;

use flatbuffers::{Vector, WIPOffset};

use super::inboxes::{put_seal, take_seal};
use super::parts::{
    put_grant, put_holders, put_link, put_ring, take_grant, take_holders, take_link, take_refusal, take_ring,
};
use super::{Builder, DecodeError, Encoder, root};
use crate::description::Description;
use crate::error::Refusal;
use crate::generated::snapshot as wire;
use crate::ids::{InboxId, InboxSeq, Incarnation, LogIndex, NodeId, Sequence, SessionId};
use crate::snapshot::{Down, Head, ImageItem, InboxItem, Piece, Reported, SessionItem, UndeliveredItem};
use crate::versions::{Span, Version};

/// Encodes `piece`. The bytes are in the memory of `encoder`, until it is used again.
///
/// # Panics
///
/// If the piece breaks a rule: then no node could read it again.
pub fn encode_piece<'e>(encoder: &'e mut Encoder, piece: &Piece) -> &'e [u8] {
    if let Err(error) = piece.check() {
        panic!("{error} in a piece of {} items", piece.items());
    }
    encoder.start();
    let Encoder { builder: b, offsets, .. } = encoder;
    let head = piece.head.as_ref().map(|head| put_head(b, offsets, head));
    let grants = put_list(b, &piece.grants, |b, grant| put_grant(b, grant));
    let inboxes = put_list(b, &piece.inboxes, put_inbox);
    let sessions = put_list(b, &piece.sessions, put_session);
    let images = put_list(b, &piece.images, put_image);
    let undelivered = put_list(b, &piece.undelivered, put_undelivered);
    let args = wire::PieceArgs { head, inboxes, sessions, images, undelivered, grants };
    let root = wire::Piece::create(b, &args);
    encoder.finish(root)
}

type ListOffset<T> = WIPOffset<Vector<'static, flatbuffers::ForwardsUOffset<T>>>;

/// Writes a list, or leaves it out if it is empty.
fn put_list<I, T: 'static>(
    b: &mut Builder,
    items: &[I],
    put: impl Fn(&mut Builder, &I) -> WIPOffset<T>,
) -> Option<ListOffset<T>> {
    if items.is_empty() {
        return None;
    }
    let offsets: Vec<WIPOffset<T>> = items.iter().map(|item| put(b, item)).collect();
    Some(b.create_vector(&offsets))
}

fn put_head(b: &mut Builder, offsets: &mut Vec<u32>, head: &Head) -> WIPOffset<wire::Head<'static>> {
    let ring = put_ring(b, offsets, &head.ring);
    let rejoined = head.rejoined.iter().map(|&(node, nonce)| wire::Rejoined::new(node.0, &nonce.into()));
    let rejoined = (!head.rejoined.is_empty()).then(|| b.create_vector_from_iter(rejoined));
    let links = put_list(b, &head.links, put_link);
    let down = head.down.iter().map(|&(node, Down { since_ms, is_gone })| wire::Down::new(node.0, since_ms, is_gone));
    let down = (!head.down.is_empty()).then(|| b.create_vector_from_iter(down));
    let removed = head.removed.iter().map(|&(node, incarnation)| wire::Removed::new(node.0, incarnation.0));
    let removed = (!head.removed.is_empty()).then(|| b.create_vector_from_iter(removed));
    let reports = head
        .reports
        .iter()
        .map(|&(node, Reported { time_ms, span })| wire::Reported::new(node.0, time_ms, span.runs.0, span.floor.0));
    let reports = (!head.reports.is_empty()).then(|| b.create_vector_from_iter(reports));
    let args = wire::HeadArgs {
        cluster: Some(&head.cluster.into()),
        copies: head.copies,
        image_bytes_max: head.image_bytes_max,
        log_time_ms: head.log_time_ms,
        ring: Some(ring),
        rejoined,
        links,
        down,
        gone_s: head.gone_s,
        voters: head.voters,
        removed,
        inbox_images_max: head.inbox_images_max,
        inbox_bytes_max: head.inbox_bytes_max,
        enabled: head.enabled.to_field(),
        reports,
    };
    wire::Head::create(b, &args)
}

fn put_inbox(b: &mut Builder, item: &InboxItem) -> WIPOffset<wire::Inbox<'static>> {
    let (name, seal) = (Some(b.create_string(&item.name)), put_seal(b, &item.seal));
    let (inbox, acked, acked_record) = (item.inbox.0, item.acked.0, item.acked_record.0);
    wire::Inbox::create(b, &wire::InboxArgs { inbox, name, acked, acked_record, seal })
}

fn put_session(b: &mut Builder, item: &SessionItem) -> WIPOffset<wire::Session<'static>> {
    let sender = Some(b.create_string(&item.sender));
    let args = wire::SessionArgs {
        session: item.session.0,
        sender,
        key: Some(&item.key.into()),
        low_water: item.low_water.0,
        next: item.next.0,
        used_ms: item.used_ms,
    };
    wire::Session::create(b, &args)
}

fn put_image(b: &mut Builder, item: &ImageItem) -> WIPOffset<wire::Image<'static>> {
    let args = wire::ImageArgs {
        image: Some(&item.image.into()),
        fingerprint: Some(&item.fingerprint.into()),
        content: item.content,
        index: item.index.0,
        refusal: item.refusal.map_or(0, Refusal::code),
    };
    wire::Image::create(b, &args)
}

fn put_undelivered(b: &mut Builder, item: &UndeliveredItem) -> WIPOffset<wire::Undelivered<'static>> {
    let receivers = b.create_vector_from_iter(item.receivers.iter().map(|inbox| inbox.0));
    let holders = put_holders(b, &item.holders);
    let coming = (!item.coming.is_empty()).then(|| put_holders(b, &item.coming));
    let (sender, name) = (b.create_string(&item.sender), b.create_string(item.description.name()));
    let args = wire::UndeliveredArgs {
        index: item.index.0,
        image: Some(&item.image.into()),
        fingerprint: Some(&item.fingerprint.into()),
        sender: Some(sender),
        name: Some(name),
        receivers: Some(receivers),
        holders: Some(holders),
        accepted_s: item.accepted_s,
        coming,
    };
    wire::Undelivered::create(b, &args)
}

/// Decodes the piece in `bytes`.
pub fn decode_piece(bytes: &[u8]) -> Result<Piece, DecodeError> {
    let m = root::<wire::Piece<'_>>(bytes)?;
    let piece = Piece {
        head: m.head().map(take_head).transpose()?,
        grants: m.grants().iter().flatten().map(|grant| take_grant(grant).map(Arc::new)).collect::<Result<_, _>>()?,
        inboxes: m.inboxes().iter().flatten().map(take_inbox).collect(),
        sessions: m.sessions().iter().flatten().map(take_session).collect(),
        images: m.images().iter().flatten().map(take_image).collect::<Result<_, _>>()?,
        undelivered: m.undelivered().iter().flatten().map(take_undelivered).collect(),
    };
    piece.check()?;
    Ok(piece)
}

fn take_head(m: wire::Head<'_>) -> Result<Head, DecodeError> {
    Ok(Head {
        cluster: m.cluster().into(),
        copies: m.copies(),
        image_bytes_max: m.image_bytes_max(),
        log_time_ms: m.log_time_ms(),
        ring: take_ring(m.ring())?,
        rejoined: m.rejoined().iter().flatten().map(|one| (NodeId(one.node()), one.nonce().into())).collect(),
        links: m.links().iter().flatten().map(take_link).collect(),
        down: m.down().iter().flatten().map(take_down).collect(),
        gone_s: m.gone_s(),
        voters: m.voters(),
        inbox_images_max: m.inbox_images_max(),
        inbox_bytes_max: m.inbox_bytes_max(),
        enabled: Version::from_field(m.enabled()),
        reports: m.reports().iter().flatten().map(take_reported).collect(),
        removed: m.removed().iter().flatten().map(|one| (NodeId(one.node()), Incarnation(one.incarnation()))).collect(),
    })
}

fn take_reported(m: &wire::Reported) -> (NodeId, Reported) {
    let span = Span { floor: Version::from_field(m.floor()), runs: Version::from_field(m.runs()) };
    (NodeId(m.node()), Reported { time_ms: m.time_ms(), span })
}

fn take_down(m: &wire::Down) -> (NodeId, Down) {
    (NodeId(m.node()), Down { since_ms: m.since_ms(), is_gone: m.gone() })
}

fn take_inbox(m: wire::Inbox<'_>) -> InboxItem {
    InboxItem {
        inbox: InboxId(m.inbox()),
        name: m.name().into(),
        acked: InboxSeq(m.acked()),
        acked_record: LogIndex(m.acked_record()),
        seal: take_seal(m.seal()),
    }
}

fn take_session(m: wire::Session<'_>) -> SessionItem {
    SessionItem {
        session: SessionId(m.session()),
        sender: m.sender().into(),
        key: m.key().into(),
        low_water: Sequence(m.low_water()),
        next: Sequence(m.next()),
        used_ms: m.used_ms(),
    }
}

fn take_image(m: wire::Image<'_>) -> Result<ImageItem, DecodeError> {
    Ok(ImageItem {
        image: m.image().into(),
        fingerprint: m.fingerprint().into(),
        content: m.content(),
        index: LogIndex(m.index()),
        refusal: if m.refusal() == 0 { None } else { Some(take_refusal(m.refusal())?) },
    })
}

fn take_undelivered(m: wire::Undelivered<'_>) -> UndeliveredItem {
    UndeliveredItem {
        index: LogIndex(m.index()),
        image: m.image().into(),
        fingerprint: m.fingerprint().into(),
        sender: m.sender().into(),
        description: Description::named(m.name()),
        receivers: m.receivers().iter().map(InboxId).collect(),
        holders: take_holders(m.holders()),
        accepted_s: m.accepted_s(),
        coming: m.coming().map(take_holders).unwrap_or_default(),
    }
}
