//! Types whose fields are not those of their schema.

use flatbuffers::{ForwardsUOffset, Vector};

use super::values::stored;
use super::{DecodeError, Encoder, Item, Offset, Put, Take, with};
use crate::check;
use crate::client::CoreSelector;
use crate::cluster_change::ClusterChange;
use crate::counters::HISTOGRAM_BUCKETS;
use crate::description::{Description, Details, DetailsError};
use crate::generated::{ids, peer};
use crate::ids::{CoreId, NodeId, RingEpoch};
use crate::inboxes::WaitingPage;
use crate::links::Origin;
use crate::peer::RaftEntry;
use crate::ring::{Member, Ring};
use crate::selftest::SelfTestPart;
use crate::versions::Version;

type Text = Offset<&'static str>;
type Images<'a> = Vector<'a, ForwardsUOffset<ids::WaitingImage<'a>>>;
type Heads<'a> = Vector<'a, peer::RaftEntry>;

stored! {
    Description: |description, encoder| -> (Text, <Details as Put>::Out) {
        (encoder.builder.create_string(description.name()), description.details().put(encoder))
    }, |found: (&str, Option<ids::Details<'_>>)| Description::new(found.0, Take::take(found.1)?).map_err(bad);
    Details: |details, encoder| -> Option<Offset<ids::Details<'static>>> { details.0.put(encoder) },
        |found: Option<ids::Details<'_>>| match found {
            Some(found) => Details::checked(Take::take(found)?).map_err(bad),
            None => Ok(Details::default()),
        };
    [u64; HISTOGRAM_BUCKETS]: |buckets, encoder| -> Offset<Vector<'static, u64>> { Item::list(buckets, encoder) },
        |found: Vector<'_, u64>| Ok(std::array::from_fn(|at| if at < found.len() { found.get(at) } else { 0 }));
    CoreSelector: |target, encoder| -> (Option<u16>, Option<Text>) { put_target(target, encoder) },
        |found: (Option<u16>, Option<&str>)| take_target(found.0, found.1);
    SelfTestPart: |part, _| -> (u8, u64) {
        match part {
            SelfTestPart::Drives => (0, 0),
            SelfTestPart::Core => (1, 0),
            SelfTestPart::Path(peer) => (2, peer.0),
        }
    }, |found: (u8, u64)| match found {
        (0, _) => Ok(SelfTestPart::Drives),
        (1, _) => Ok(SelfTestPart::Core),
        (2, peer) => Ok(SelfTestPart::Path(NodeId(peer))),
        (code, _) => Err(DecodeError::CodeUnknown { field: "part", code: code.into() }),
    };
    Ring: |ring, encoder| -> Offset<ids::Ring<'static>> { put_ring(ring, encoder) },
        |found: ids::Ring<'_>| take_ring(found);
    ClusterChange: |change, encoder| -> Offset<ids::ClusterChange<'static>> { put_change(change, encoder) },
        |found: ids::ClusterChange<'_>| take_change(found);
    Option<Origin>: |origin, encoder| -> (Option<Text>, Option<ids::ImageId>) {
        origin.as_ref().map(|origin| (origin.sender.put(encoder), origin.image.put(encoder))).unzip()
    }, |found: (Option<&str>, Option<&ids::ImageId>)| take_origin(found.0, found.1);
    WaitingPage: |page, encoder| -> (Offset<ids::InboxStatus<'static>>, Offset<Images<'static>>) {
        let images: Vec<_> = page.images.iter().map(|image| image.put(encoder)).collect();
        (page.inbox.put(encoder), encoder.builder.create_vector(&images))
    }, |found: (ids::InboxStatus<'_>, Images<'_>)| {
        Ok(WaitingPage { inbox: Take::take(found.0)?, images: Take::take(found.1)? })
    };
    Vec<RaftEntry>: |entries, encoder| -> (Offset<Heads<'static>>, with::Bytes) { put_entries(entries, encoder) },
        |found: (Heads<'_>, Vector<'_, u8>)| take_entries(found.0, found.1);
}

fn bad(error: DetailsError) -> DecodeError {
    DecodeError::Details(Box::new(error))
}

fn put_target(target: &CoreSelector, encoder: &mut Encoder) -> (Option<u16>, Option<Text>) {
    match target {
        CoreSelector::Any => (None, None),
        CoreSelector::Core(core) => (Some(core.0), None),
        CoreSelector::Client(name) => (None, Some(name.put(encoder))),
    }
}

fn take_target(core: Option<u16>, client: Option<&str>) -> Result<CoreSelector, DecodeError> {
    match (core, client) {
        (None, None) => Ok(CoreSelector::Any),
        (Some(core), None) => Ok(CoreSelector::Core(CoreId(core))),
        (None, Some(name)) => Ok(CoreSelector::Client(name.to_owned())),
        (Some(_), Some(_)) => Err(DecodeError::Contradiction { field: "target" }),
    }
}

fn put_ring(ring: &Ring, encoder: &mut Encoder) -> Offset<ids::Ring<'static>> {
    let members = Some(Item::list(ring.members(), encoder));
    let seats = Some(encoder.builder.create_vector_from_iter(ring.seats().map(|node| node.0)));
    ids::Ring::create(&mut encoder.builder, &ids::RingArgs { epoch: ring.epoch().0, members, seats })
}

/// Checks the members before it makes the `Ring`, which hides duplicates.
fn take_ring(found: ids::Ring<'_>) -> Result<Ring, DecodeError> {
    let epoch = RingEpoch(found.epoch());
    let members = Vec::<Member>::take(found.members())?;
    check::members(&members, 0)?;
    let Some(seats) = found.seats() else { return Ok(Ring::new(epoch, members)) };
    Ring::with_seats(epoch, members, &Vec::<NodeId>::take(seats)?).ok_or(DecodeError::Contradiction { field: "seats" })
}

fn put_change(change: &ClusterChange, encoder: &mut Encoder) -> Offset<ids::ClusterChange<'static>> {
    let mut args = ids::ClusterChangeArgs::default();
    match change {
        ClusterChange::Gone(node) => args.gone = node.0,
        ClusterChange::Set(settings) => args.settings = Some(settings.put(encoder)),
        ClusterChange::Seat(seat) => args.seat = Some(seat.put(encoder)),
        ClusterChange::Grant(grant) => args.grant = Some(grant.put(encoder)),
        ClusterChange::Revoke(key) => args.revoke = Some(key.put(encoder)),
        ClusterChange::Require(version) => args.require = version.0,
        ClusterChange::Leave(node, leaving) => {
            args.leave = node.0;
            args.leaving = leaving.put(encoder);
        }
    }
    ids::ClusterChange::create(&mut encoder.builder, &args)
}

fn take_change(found: ids::ClusterChange<'_>) -> Result<ClusterChange, DecodeError> {
    let gone = found.gone();
    let leave = found.leave();
    let require = found.require();
    Ok(match (gone, leave, require, found.settings(), found.seat(), found.grant(), found.revoke()) {
        (_, 0, 0, None, None, None, None) => ClusterChange::Gone(NodeId(gone)),
        (0, _, 0, None, None, None, None) => ClusterChange::Leave(NodeId(leave), Take::take(found.leaving())?),
        (0, 0, _, None, None, None, None) => ClusterChange::Require(Version(require)),
        (0, 0, 0, Some(settings), None, None, None) => ClusterChange::Set(Take::take(settings)?),
        (0, 0, 0, None, Some(seat), None, None) => ClusterChange::Seat(Take::take(seat)?),
        (0, 0, 0, None, None, Some(grant), None) => ClusterChange::Grant(Take::take(grant)?),
        (0, 0, 0, None, None, None, Some(key)) => ClusterChange::Revoke(Take::take(key)?),
        _ => return Err(DecodeError::Contradiction { field: "change" }),
    })
}

fn take_origin(sender: Option<&str>, image: Option<&ids::ImageId>) -> Result<Option<Origin>, DecodeError> {
    match (sender, image) {
        (Some(sender), Some(image)) => Ok(Some(Origin { sender: sender.to_owned(), image: Take::take(image)? })),
        (None, None) => Ok(None),
        _ => Err(DecodeError::Contradiction { field: "origin" }),
    }
}

/// The data of all entries is one list of bytes.
fn put_entries(entries: &[RaftEntry], encoder: &mut Encoder) -> (Offset<Heads<'static>>, with::Bytes) {
    encoder.bytes.clear();
    for entry in entries {
        encoder.bytes.extend_from_slice(&entry.data);
    }
    let data = Offset::new(encoder.builder.create_byte_string(&encoder.bytes).value());
    // At most RAFT_MESSAGE_BYTES_MAX, which fits.
    let heads = entries.iter().map(|entry| peer::RaftEntry::new(entry.term.0, entry.index.0, entry.data.len() as u32));
    (encoder.builder.create_vector_from_iter(heads), data)
}

fn take_entries(heads: Heads<'_>, data: Vector<'_, u8>) -> Result<Vec<RaftEntry>, DecodeError> {
    let wrong = || DecodeError::Contradiction { field: "entries.data" };
    let mut entries = Vec::with_capacity(heads.len());
    let mut rest = data.bytes();
    for head in heads {
        let data = rest.split_off(..head.bytes() as usize).ok_or_else(wrong)?.to_vec();
        entries.push(RaftEntry { term: Take::take(head.term())?, index: Take::take(head.index())?, data });
    }
    if rest.is_empty() { Ok(entries) } else { Err(wrong()) }
}
