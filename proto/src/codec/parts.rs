//! Parts that several messages share: identities, lists of names, holders and acknowledgements, and the ring.

use std::borrow::Borrow;

use flatbuffers::{ForwardsUOffset, Vector, WIPOffset};

use super::{Builder, DecodeError};
use crate::check;
use crate::error::Refusal;
use crate::generated::ids as wire;
use crate::grants::{Grant, KeyId};
use crate::guide::{Contact, Guide};
use crate::ids::{
    Address, ClusterId, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId,
    RingEpoch, Sequence, SessionId,
};
use crate::limits::TEXT_BYTES_MAX;
use crate::links::{Link, LinkAction, LinkChange, Origin};
use crate::members::{ClusterChange, Leaving, Seat, Settings};
use crate::ring::{Member, Ring};
use crate::versions::Version;

pub(super) type Names<'a> = Vector<'a, ForwardsUOffset<&'a str>>;
pub(super) type NamesOffset = WIPOffset<Vector<'static, ForwardsUOffset<&'static str>>>;
pub(super) type HoldersOffset = WIPOffset<Vector<'static, wire::Holder>>;
pub(super) type PlacesOffset = WIPOffset<Vector<'static, wire::InboxPlace>>;
pub(super) type MembersOffset = WIPOffset<Vector<'static, ForwardsUOffset<wire::Member<'static>>>>;

impl From<u128> for wire::U128 {
    fn from(value: u128) -> Self {
        wire::U128::new((value >> 64) as u64, value as u64)
    }
}

impl From<&wire::U128> for u128 {
    fn from(value: &wire::U128) -> Self {
        u128::from(value.high()) << 64 | u128::from(value.low())
    }
}

impl From<ClusterId> for wire::U128 {
    fn from(cluster: ClusterId) -> Self {
        cluster.0.into()
    }
}

impl From<&wire::U128> for ClusterId {
    fn from(value: &wire::U128) -> Self {
        ClusterId(value.into())
    }
}

impl From<ImageId> for wire::ImageId {
    fn from(image: ImageId) -> Self {
        wire::ImageId::new(image.session.0, image.sequence.0)
    }
}

impl From<&wire::ImageId> for ImageId {
    fn from(image: &wire::ImageId) -> Self {
        ImageId { session: SessionId(image.session()), sequence: Sequence(image.sequence()) }
    }
}

impl From<Fingerprint> for wire::Fingerprint {
    fn from(fingerprint: Fingerprint) -> Self {
        wire::Fingerprint::new(fingerprint.length, fingerprint.checksum)
    }
}

impl From<&wire::Fingerprint> for Fingerprint {
    fn from(fingerprint: &wire::Fingerprint) -> Self {
        Fingerprint { length: fingerprint.length(), checksum: fingerprint.checksum() }
    }
}

impl From<Address> for wire::Address {
    fn from(address: Address) -> Self {
        wire::Address::new(address.node.0, address.core.0)
    }
}

impl From<&wire::Address> for Address {
    fn from(address: &wire::Address) -> Self {
        Address { node: NodeId(address.node()), core: CoreId(address.core()) }
    }
}

impl From<Holder> for wire::Holder {
    fn from(holder: Holder) -> Self {
        wire::Holder::new(holder.address.node.0, holder.incarnation.0, holder.address.core.0)
    }
}

impl From<&wire::Holder> for Holder {
    fn from(holder: &wire::Holder) -> Self {
        Holder {
            address: Address { node: NodeId(holder.node()), core: CoreId(holder.core()) },
            incarnation: Incarnation(holder.incarnation()),
        }
    }
}

impl From<(InboxId, InboxSeq)> for wire::InboxPlace {
    fn from((inbox, seq): (InboxId, InboxSeq)) -> Self {
        wire::InboxPlace::new(inbox.0, seq.0)
    }
}

impl From<&wire::InboxPlace> for (InboxId, InboxSeq) {
    fn from(place: &wire::InboxPlace) -> Self {
        (InboxId(place.inbox()), InboxSeq(place.seq()))
    }
}

/// Writes `names`. `offsets` is reused memory, and empty afterwards.
pub(super) fn put_names(builder: &mut Builder, offsets: &mut Vec<u32>, names: &[String]) -> NamesOffset {
    offsets.clear();
    for name in names {
        offsets.push(builder.create_string(name).value());
    }
    let list = builder.create_vector_from_iter(offsets.iter().map(|&offset| WIPOffset::<&'static str>::new(offset)));
    offsets.clear();
    list
}

pub(super) fn take_names(names: Names<'_>) -> Vec<String> {
    names.iter().map(str::to_owned).collect()
}

pub(super) fn put_holders(builder: &mut Builder, holders: &[Holder]) -> HoldersOffset {
    builder.create_vector_from_iter(holders.iter().map(|&holder| wire::Holder::from(holder)))
}

pub(super) fn put_indexes(builder: &mut Builder, indexes: &[LogIndex]) -> WIPOffset<Vector<'static, u64>> {
    builder.create_vector_from_iter(indexes.iter().map(|index| index.0))
}

pub(super) fn take_indexes(indexes: Vector<'_, u64>) -> Vec<LogIndex> {
    indexes.iter().map(LogIndex).collect()
}

pub(super) fn take_holders(holders: Vector<'_, wire::Holder>) -> Vec<Holder> {
    holders.iter().map(Holder::from).collect()
}

pub(super) fn put_places(builder: &mut Builder, upto: &[(InboxId, InboxSeq)]) -> PlacesOffset {
    builder.create_vector_from_iter(upto.iter().map(|&place| wire::InboxPlace::from(place)))
}

pub(super) fn take_places(upto: Vector<'_, wire::InboxPlace>) -> Vec<(InboxId, InboxSeq)> {
    upto.iter().map(<(InboxId, InboxSeq)>::from).collect()
}

/// Writes `bytes` as a byte string: a vector of bytes followed by a zero. The builder copies it in one piece, but
/// pushes the items of other vectors one by one.
pub(super) fn put_bytes(builder: &mut Builder, bytes: &[u8]) -> WIPOffset<Vector<'static, u8>> {
    WIPOffset::new(builder.create_byte_string(bytes).value())
}

pub(super) fn take_bytes(bytes: Vector<'_, u8>) -> Vec<u8> {
    bytes.bytes().to_vec()
}

/// Writes a text for people, cut to at most `TEXT_BYTES_MAX`.
pub(super) fn put_text(builder: &mut Builder, text: &str) -> WIPOffset<&'static str> {
    builder.create_string(&text[..text.floor_char_boundary(TEXT_BYTES_MAX)])
}

pub(super) fn take_text(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
}

pub(super) fn take_refusal(code: u16) -> Result<Refusal, DecodeError> {
    Refusal::from_code(code).ok_or(DecodeError::CodeUnknown { field: "refusal", code: code.into() })
}

pub(super) fn put_members<M: Borrow<Member>>(
    builder: &mut Builder,
    offsets: &mut Vec<u32>,
    members: &[M],
) -> MembersOffset {
    offsets.clear();
    for member in members.iter().map(M::borrow) {
        let zone = (!member.zone.is_empty()).then(|| builder.create_string(&member.zone));
        let client_address = builder.create_string(&member.client_address);
        let peer_address = builder.create_string(&member.peer_address);
        let args = wire::MemberArgs {
            node: member.node.0,
            incarnation: member.incarnation.0,
            cores: member.cores,
            up: member.up,
            voter: member.voter,
            client_address: Some(client_address),
            peer_address: Some(peer_address),
            weight: member.weight,
            zone,
            leaving: member.leaving as u8,
        };
        offsets.push(wire::Member::create(builder, &args).value());
    }
    let list =
        builder.create_vector_from_iter(offsets.iter().map(|&offset| WIPOffset::<wire::Member<'static>>::new(offset)));
    offsets.clear();
    list
}

pub(super) fn take_members(members: Vector<'_, ForwardsUOffset<wire::Member<'_>>>) -> Vec<Member> {
    let take = |member: wire::Member<'_>| Member {
        node: NodeId(member.node()),
        incarnation: Incarnation(member.incarnation()),
        cores: member.cores(),
        up: member.up(),
        voter: member.voter(),
        client_address: member.client_address().to_owned(),
        peer_address: member.peer_address().to_owned(),
        weight: member.weight(),
        zone: member.zone().unwrap_or_default().to_owned(),
        leaving: take_leaving(member.leaving()),
    };
    members.iter().map(take).collect()
}

pub(super) fn put_ring(builder: &mut Builder, offsets: &mut Vec<u32>, ring: &Ring) -> WIPOffset<wire::Ring<'static>> {
    let members = put_members(builder, offsets, ring.members());
    let seats = Some(builder.create_vector_from_iter(ring.seats().map(|node| node.0)));
    wire::Ring::create(builder, &wire::RingArgs { epoch: ring.epoch().0, members: Some(members), seats })
}

/// Checks the members before it makes the `Ring`, which hides duplicates.
pub(super) fn take_ring(ring: wire::Ring<'_>) -> Result<Ring, DecodeError> {
    let (epoch, members) = (RingEpoch(ring.epoch()), take_members(ring.members()));
    check::members(&members, 0)?;
    let Some(seats) = ring.seats() else { return Ok(Ring::new(epoch, members)) };
    let seats: Vec<NodeId> = seats.iter().map(NodeId).collect();
    Ring::seated(epoch, members, &seats).ok_or(DecodeError::Contradiction { field: "seats" })
}

pub(super) fn put_guide(builder: &mut Builder, guide: &Guide) -> WIPOffset<wire::Guide<'static>> {
    let put = |contact: &Contact| {
        let address = Some(builder.create_string(&contact.address));
        let Contact { node, cores, up, voter, .. } = *contact;
        wire::Contact::create(builder, &wire::ContactArgs { node: node.0, cores, up, voter, address })
    };
    let contacts: Vec<_> = guide.contacts.iter().map(put).collect();
    let contacts = Some(builder.create_vector(&contacts));
    let name = Some(builder.create_string(&guide.name));
    wire::Guide::create(builder, &wire::GuideArgs { name, epoch: guide.epoch.0, contacts })
}

pub(super) fn take_guide(m: wire::Guide<'_>) -> Guide {
    let take = |contact: wire::Contact<'_>| Contact {
        node: NodeId(contact.node()),
        cores: contact.cores(),
        up: contact.up(),
        voter: contact.voter(),
        address: contact.address().to_owned(),
    };
    let contacts = m.contacts().iter().map(take).collect();
    Guide { name: m.name().to_owned(), epoch: RingEpoch(m.epoch()), contacts }
}

pub(super) fn put_seat(builder: &mut Builder, seat: &Seat) -> WIPOffset<wire::Seat<'static>> {
    let zone = seat.zone.as_ref().map(|zone| builder.create_string(zone));
    let weight = seat.weight.unwrap_or(u8::MAX);
    wire::Seat::create(builder, &wire::SeatArgs { node: seat.node.0, weight, zone })
}

pub(super) fn take_seat(m: wire::Seat<'_>) -> Seat {
    let weight = Some(m.weight()).filter(|&weight| weight != u8::MAX);
    Seat { node: NodeId(m.node()), weight, zone: m.zone().map(str::to_owned) }
}

pub(super) fn put_link(builder: &mut Builder, link: &Link) -> WIPOffset<wire::Link<'static>> {
    let addresses = put_names(builder, &mut Vec::new(), &link.addresses);
    let name = builder.create_string(&link.name);
    let access = (!link.access.is_empty()).then(|| builder.create_string(&link.access));
    let args = wire::LinkArgs {
        name: Some(name),
        addresses: Some(addresses),
        cluster: Some(&link.cluster.into()),
        key: Some(&link.key.into()),
        image_bytes_max: link.image_bytes_max,
        open: link.is_open,
        access,
    };
    wire::Link::create(builder, &args)
}

pub(super) fn take_link(m: wire::Link<'_>) -> Link {
    Link {
        name: m.name().to_owned(),
        addresses: take_names(m.addresses()),
        cluster: m.cluster().into(),
        key: m.key().into(),
        image_bytes_max: m.image_bytes_max(),
        is_open: m.open(),
        access: m.access().unwrap_or_default().to_owned(),
    }
}

pub(super) fn put_link_change(builder: &mut Builder, change: &LinkChange) -> WIPOffset<wire::LinkChange<'static>> {
    let link = Some(put_link(builder, &change.link));
    wire::LinkChange::create(builder, &wire::LinkChangeArgs { action: change.action.code(), link })
}

pub(super) fn take_link_change(m: wire::LinkChange<'_>) -> Result<LinkChange, DecodeError> {
    let action = LinkAction::ALL.get(usize::from(m.action())).copied();
    let unknown = DecodeError::CodeUnknown { field: "action", code: m.action().into() };
    Ok(LinkChange { action: action.ok_or(unknown)?, link: take_link(m.link()) })
}

pub(super) fn put_settings(builder: &mut Builder, settings: &Settings) -> WIPOffset<wire::Settings<'static>> {
    let Settings { copies, image_bytes_max, gone_s, voters, inbox_images_max, inbox_bytes_max } = *settings;
    let args = wire::SettingsArgs {
        copies: copies.unwrap_or(0),
        image_bytes_max: image_bytes_max.unwrap_or(0),
        gone_s: gone_s.unwrap_or(0),
        voters: voters.unwrap_or(0),
        inbox_images_max: inbox_images_max.unwrap_or(0),
        inbox_bytes_max: inbox_bytes_max.unwrap_or(0),
    };
    wire::Settings::create(builder, &args)
}

pub(super) fn take_settings(m: wire::Settings<'_>) -> Settings {
    Settings {
        copies: Some(m.copies()).filter(|&value| value > 0),
        image_bytes_max: Some(m.image_bytes_max()).filter(|&value| value > 0),
        gone_s: Some(m.gone_s()).filter(|&value| value > 0),
        voters: Some(m.voters()).filter(|&value| value > 0),
        inbox_images_max: Some(m.inbox_images_max()).filter(|&value| value > 0),
        inbox_bytes_max: Some(m.inbox_bytes_max()).filter(|&value| value > 0),
    }
}

/// A number of a later program means at least that the node leaves.
pub(super) fn take_leaving(number: u8) -> Leaving {
    Leaving::ALL.get(usize::from(number)).copied().unwrap_or(Leaving::Safely)
}

pub(super) fn put_grant(builder: &mut Builder, grant: &Grant) -> WIPOffset<wire::Grant<'static>> {
    let Grant { key, name, send_as, send_to, receive, administer, until_ms } = grant;
    let key = Some(put_bytes(builder, &key.0));
    let name = Some(builder.create_string(name));
    let lists = [send_as, send_to, receive].map(|names| Some(put_names(builder, &mut Vec::new(), names)));
    let [send_as, send_to, receive] = lists;
    let args = wire::GrantArgs { key, name, send_as, send_to, receive, administer: *administer, until_ms: *until_ms };
    wire::Grant::create(builder, &args)
}

pub(super) fn take_grant(m: wire::Grant<'_>) -> Result<Grant, DecodeError> {
    Ok(Grant {
        key: take_key(m.key())?,
        name: m.name().to_owned(),
        send_as: take_names(m.send_as()),
        send_to: take_names(m.send_to()),
        receive: take_names(m.receive()),
        administer: m.administer(),
        until_ms: m.until_ms(),
    })
}

pub(super) fn take_key(bytes: Vector<'_, u8>) -> Result<KeyId, DecodeError> {
    bytes.bytes().try_into().map(KeyId).map_err(|_| DecodeError::Contradiction { field: "key" })
}

pub(super) fn put_cluster_change(
    builder: &mut Builder,
    change: &ClusterChange,
) -> WIPOffset<wire::ClusterChange<'static>> {
    let args = wire::ClusterChangeArgs::default();
    let args = match change {
        ClusterChange::Gone(node) => wire::ClusterChangeArgs { gone: node.0, ..args },
        ClusterChange::Set(settings) => {
            wire::ClusterChangeArgs { settings: Some(put_settings(builder, settings)), ..args }
        }
        ClusterChange::Seat(seat) => wire::ClusterChangeArgs { seat: Some(put_seat(builder, seat)), ..args },
        ClusterChange::Grant(grant) => wire::ClusterChangeArgs { grant: Some(put_grant(builder, grant)), ..args },
        ClusterChange::Revoke(key) => wire::ClusterChangeArgs { revoke: Some(put_bytes(builder, &key.0)), ..args },
        ClusterChange::Require(version) => wire::ClusterChangeArgs { require: version.0, ..args },
        ClusterChange::Leave(node, leaving) => {
            wire::ClusterChangeArgs { leave: node.0, leaving: *leaving as u8, ..args }
        }
    };
    wire::ClusterChange::create(builder, &args)
}

pub(super) fn take_cluster_change(m: wire::ClusterChange<'_>) -> Result<ClusterChange, DecodeError> {
    let other = match (m.grant(), m.revoke(), m.require()) {
        (None, None, 0) => None,
        (Some(grant), None, 0) => Some(ClusterChange::Grant(take_grant(grant)?)),
        (None, Some(key), 0) => Some(ClusterChange::Revoke(take_key(key)?)),
        (None, None, version) => Some(ClusterChange::Require(Version(version))),
        _ => return Err(DecodeError::Contradiction { field: "change" }),
    };
    match (m.gone(), m.settings(), m.seat(), m.leave()) {
        (0, None, None, 0) if let Some(change) = other => Ok(change),
        _ if other.is_some() => Err(DecodeError::Contradiction { field: "change" }),
        (0, Some(settings), None, 0) => Ok(ClusterChange::Set(take_settings(settings))),
        (0, None, Some(seat), 0) => Ok(ClusterChange::Seat(take_seat(seat))),
        (0, None, None, node) if node > 0 => Ok(ClusterChange::Leave(NodeId(node), take_leaving(m.leaving()))),
        (node, None, None, 0) => Ok(ClusterChange::Gone(NodeId(node))),
        _ => Err(DecodeError::Contradiction { field: "change" }),
    }
}

/// An origin is two fields of its message: both are there, or neither.
pub(super) fn take_origin(sender: Option<&str>, image: Option<&wire::ImageId>) -> Result<Option<Origin>, DecodeError> {
    match (sender, image) {
        (Some(sender), Some(image)) => Ok(Some(Origin { sender: sender.to_owned(), image: image.into() })),
        (None, None) => Ok(None),
        _ => Err(DecodeError::Contradiction { field: "origin" }),
    }
}
