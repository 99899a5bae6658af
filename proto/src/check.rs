//! Validation of messages beyond their types: the bounds of `limits`, and the rules for names and positions.
//!
//! Each message has one `check`. The codecs call it after decoding, so that no invalid value comes in from outside, and
//! before encoding, since it is our own mistake to send a message that the other end would refuse.

mod audit;
mod bundles;
mod client;
mod elections;
mod history;
mod peer;
mod pools;
mod record;
mod routes;
mod snapshot;

use crate::description::Details;
use crate::grants::Grant;
use std::borrow::Borrow;

use crate::cluster_change::{ClusterChange, ClusterSettings, LeaveMode, SeatChange};
use crate::home_info::HomeInfo;
use crate::ids::{CoreAddress, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, NodeId};
use crate::limits::{
    ACKS_MAX, ADDRESS_BYTES_MAX, CHUNK_BYTES_MAX, CORES_MAX, HOLDERS_MAX, IMAGE_BYTES_MAX, INTERNAL_NAME_BYTES_MAX,
    KEY_FILE_BYTES_MAX, LINK_ADDRESSES_MAX, NODES_MAX, PATTERNS_MAX, RECEIVERS_MAX, SEAL_BYTES_MAX, SECTOR_BYTES,
    SEQUENCE_MAX, VOTERS_MAX, WEIGHT_MAX, ZONE_BYTES_MAX,
};
use crate::links::{Link, LinkChange, Origin};
use crate::name::{
    NameError, check_file_name, check_internal_name, check_link_name, check_name, check_prefix, check_receiver,
};
use crate::ring::Member;
use crate::seals::is_seal;
use crate::versions::Version;

/// Larger than any file.
const FILE_BYTES_MAX: u64 = 1 << 62;

/// The rule that a message breaks. `field` is the field's name in the Rust type.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CheckError {
    /// A list or a string of bytes is too long or too short.
    #[error("{field} has length {found}, expected {min} to {max}")]
    Length {
        /// The name of the field.
        field: &'static str,
        /// Its length.
        found: usize,
        /// The minimum length.
        min: usize,
        /// The maximum length.
        max: usize,
    },
    /// A number is out of its range.
    #[error("{field} is {found}, expected {min} to {max}")]
    Range {
        /// The name of the field.
        field: &'static str,
        /// Its value.
        found: u64,
        /// The minimum.
        min: u64,
        /// The maximum.
        max: u64,
    },
    /// The offset of a chunk must be a multiple of `CHUNK_BYTES_MAX`.
    #[error("offset {found} is not a multiple of the chunk size")]
    Offset {
        /// The offset.
        found: u64,
    },
    /// A part of a snapshot must consist of whole sectors.
    #[error("{found} bytes are not a whole number of sectors")]
    Sectors {
        /// The offset or length.
        found: u64,
    },
    /// The text cannot be the public key of a receiver.
    #[error("the seal is not up to {SEAL_BYTES_MAX} letters and digits")]
    Seal,
    /// The path of an image does not end with its name.
    #[error("the path does not end with the file name")]
    Path,
    /// A dedup record has no ETag.
    #[error("the ETag is not made of hex digits and dashes")]
    Etag,
    /// A list has an item twice.
    #[error("{field}: item {second} repeats item {first}")]
    Twice {
        /// The name of the field.
        field: &'static str,
        /// Position of the first of the two, counted from 0.
        first: usize,
        /// Position of the second.
        second: usize,
    },
    /// A client name or file name breaks its rules.
    #[error("{field}: {error}")]
    Name {
        /// The name of the field.
        field: &'static str,
        /// Which rule it breaks.
        error: NameError,
    },
    /// The entries of a raft append are not consecutive.
    #[error("entry {position} has index {found}, expected {expected}")]
    Entries {
        /// Position in the message.
        position: usize,
        /// The next index.
        expected: u64,
        /// The index it has.
        found: u64,
    },
}

fn length(field: &'static str, found: usize, min: usize, max: usize) -> Result<(), CheckError> {
    if found < min || found > max {
        return Err(CheckError::Length { field, found, min, max });
    }
    Ok(())
}

fn range(field: &'static str, found: u64, min: u64, max: u64) -> Result<(), CheckError> {
    if found < min || found > max {
        return Err(CheckError::Range { field, found, min, max });
    }
    Ok(())
}

fn at_least_one(field: &'static str, found: u64) -> Result<(), CheckError> {
    range(field, found, 1, u64::MAX)
}

fn distinct<T: Ord>(field: &'static str, items: impl Iterator<Item = T> + Clone) -> Result<(), CheckError> {
    // Every record has a receiver and two or three holders. So few are compared without an allocation.
    let is_repeated = |(position, item): (usize, T)| items.clone().take(position).any(|earlier| earlier == item);
    if items.size_hint().1.is_some_and(|count| count <= 4) && !items.clone().enumerate().any(is_repeated) {
        return Ok(());
    }
    let mut sorted: Vec<(T, usize)> = items.enumerate().map(|(position, item)| (item, position)).collect();
    sorted.sort_unstable();
    match sorted.windows(2).find(|pair| pair[0].0 == pair[1].0) {
        Some(pair) => Err(CheckError::Twice { field, first: pair[0].1, second: pair[1].1 }),
        None => Ok(()),
    }
}

fn client_name(field: &'static str, name: &str) -> Result<(), CheckError> {
    check_name(name).map_err(|error| CheckError::Name { field, error })
}

/// As `client_name`, but also allows the names that only nodes use.
fn internal_name(field: &'static str, name: &str) -> Result<(), CheckError> {
    check_internal_name(name).map_err(|error| CheckError::Name { field, error })
}

fn receiver_name(field: &'static str, name: &str) -> Result<(), CheckError> {
    check_receiver(name).map_err(|error| CheckError::Name { field, error })
}

fn seal(public: &str) -> Result<(), CheckError> {
    if is_seal(public) { Ok(()) } else { Err(CheckError::Seal) }
}

fn file_name(name: &str) -> Result<(), CheckError> {
    check_file_name(name).map_err(|error| CheckError::Name { field: "name", error })
}

fn named(name: &str, details: &Details) -> Result<(), CheckError> {
    file_name(name)?;
    details.check_name(name).map_err(|_| CheckError::Path)
}

/// What came over a link is only for clients of this cluster: images never take a second hop.
fn receiver_names(names: &[String], came_over_link: bool) -> Result<(), CheckError> {
    let rule = if came_over_link { client_name } else { receiver_name };
    length("receivers", names.len(), 1, RECEIVERS_MAX)?;
    names.iter().try_for_each(|name| rule("receivers", name))?;
    distinct("receivers", names.iter())
}

fn origin(origin: Option<&Origin>) -> Result<(), CheckError> {
    let Some(Origin { sender, image: id }) = origin else { return Ok(()) };
    client_name("origin.sender", sender)?;
    image(*id)
}

fn link(link: &Link) -> Result<(), CheckError> {
    check_link_name(&link.name).map_err(|error| CheckError::Name { field: "link.name", error })?;
    length("link.access", link.access.len(), 0, KEY_FILE_BYTES_MAX)?;
    length("link.addresses", link.addresses.len(), 0, LINK_ADDRESSES_MAX)?;
    link.addresses.iter().try_for_each(|address| address_text("link.addresses", address))
}

fn link_change(change: &LinkChange) -> Result<(), CheckError> {
    link(&change.link)
}

fn cluster_change(change: &ClusterChange) -> Result<(), CheckError> {
    match change {
        ClusterChange::Gone(id) => node("gone", *id),
        ClusterChange::Set(wanted) => settings(wanted),
        ClusterChange::Seat(wanted) => seat(wanted),
        ClusterChange::Leave(id, leaving) => leaves(*id, *leaving),
        ClusterChange::Grant(wanted) => grant(wanted),
        ClusterChange::Revoke(_) => Ok(()),
        ClusterChange::Require(version) => later_version(*version),
    }
}

fn grant(grant: &Grant) -> Result<(), CheckError> {
    client_name("grant.name", &grant.name)?;
    for (field, patterns) in [("send_as", &grant.send_as), ("send_to", &grant.send_to), ("receive", &grant.receive)] {
        length(field, patterns.len(), 0, PATTERNS_MAX)?;
        patterns.iter().try_for_each(|name| pattern(field, name))?;
    }
    Ok(())
}

/// A pattern is a name in which some parts are *.
fn pattern(field: &'static str, pattern: &str) -> Result<(), CheckError> {
    length(field, pattern.len(), 1, INTERNAL_NAME_BYTES_MAX)?;
    pattern.split('*').try_for_each(check_prefix).map_err(|error| CheckError::Name { field, error })
}

/// Checks a request to leave. `LeaveMode::No` is invalid: a leave is cancelled by a `SeatChange`.
fn leaves(id: NodeId, leaving: LeaveMode) -> Result<(), CheckError> {
    node("node", id)?;
    at_least_one("leaving", leaving as u64)
}

fn seat(seat: &SeatChange) -> Result<(), CheckError> {
    node("seat.node", seat.node)?;
    seat.weight.map_or(Ok(()), weight)?;
    seat.zone.as_ref().map_or(Ok(()), |name| zone(name))
}

fn weight(weight: u8) -> Result<(), CheckError> {
    range("weight", weight.into(), 0, WEIGHT_MAX.into())
}

fn zone(name: &str) -> Result<(), CheckError> {
    length("zone", name.len(), 0, ZONE_BYTES_MAX)?;
    check_prefix(name).map_err(|error| CheckError::Name { field: "zone", error })
}

fn voters(nodes: &[NodeId]) -> Result<(), CheckError> {
    length("voters", nodes.len(), 0, VOTERS_MAX)?;
    nodes.iter().try_for_each(|&id| node("voters", id))?;
    distinct("voters", nodes.iter())
}

fn settings(settings: &ClusterSettings) -> Result<(), CheckError> {
    let ClusterSettings { copies, image_bytes_max, gone_s, voters, inbox_images_max: _, inbox_bytes_max: _ } =
        *settings;
    copies.iter().try_for_each(|&copies| range("copies", copies.into(), 1, HOLDERS_MAX as u64))?;
    image_bytes_max.iter().try_for_each(|&bytes| range("image_bytes_max", bytes, 1, IMAGE_BYTES_MAX))?;
    voters.iter().try_for_each(|&voters| range("voters", voters.into(), 1, VOTERS_MAX as u64))?;
    gone_s.iter().try_for_each(|&seconds| range("gone_s", seconds.into(), 1, u64::from(u32::MAX)))
}

fn later_version(version: Version) -> Result<(), CheckError> {
    range("version", version.0.into(), u64::from(Version::FIRST.0) + 1, u16::MAX.into())
}

fn node(field: &'static str, node: NodeId) -> Result<(), CheckError> {
    at_least_one(field, node.0)
}

fn core(field: &'static str, core: CoreId) -> Result<(), CheckError> {
    range(field, u64::from(core.0), 0, CORES_MAX as u64 - 1)
}

fn cores(count: u16) -> Result<(), CheckError> {
    range("cores", u64::from(count), 1, CORES_MAX as u64)
}

fn shard(field: &'static str, address: CoreAddress) -> Result<(), CheckError> {
    node(field, address.node)?;
    core(field, address.core)
}

fn image(image: ImageId) -> Result<(), CheckError> {
    at_least_one("image.session", image.session.0)?;
    range("image.sequence", image.sequence.0, 1, SEQUENCE_MAX)
}

fn inbox(inbox: InboxId) -> Result<(), CheckError> {
    at_least_one("inbox", inbox.0)
}

fn fingerprint(fingerprint: Fingerprint) -> Result<(), CheckError> {
    range("fingerprint.length", fingerprint.length, 1, IMAGE_BYTES_MAX)
}

/// The offset of a chunk in its image.
fn chunk_offset(offset: u64) -> Result<(), CheckError> {
    range("offset", offset, 0, IMAGE_BYTES_MAX - 1)?;
    if !offset.is_multiple_of(CHUNK_BYTES_MAX as u64) {
        return Err(CheckError::Offset { found: offset });
    }
    Ok(())
}

/// The offset of a sector in a file.
fn sector_offset(offset: u64) -> Result<(), CheckError> {
    range("offset", offset, 0, FILE_BYTES_MAX)?;
    if !offset.is_multiple_of(SECTOR_BYTES as u64) {
        return Err(CheckError::Sectors { found: offset });
    }
    Ok(())
}

/// The end of a range of bytes in an image.
fn image_end(field: &'static str, end: u64) -> Result<(), CheckError> {
    range(field, end, 0, IMAGE_BYTES_MAX)
}

/// Two cores of one node may both be holders: copies are counted by node, not by holder.
fn holders(holders: &[Holder], min: usize, max: usize) -> Result<(), CheckError> {
    length("holders", holders.len(), min, max)?;
    holders.iter().try_for_each(|holder| shard("holders", holder.address))?;
    for (second, holder) in holders.iter().enumerate() {
        if let Some(first) = holders[..second].iter().position(|other| other.address == holder.address) {
            return Err(CheckError::Twice { field: "holders", first, second });
        }
    }
    Ok(())
}

/// An inbox may be listed twice: applying both is the same as applying the higher one.
fn acknowledgements(upto: &[(InboxId, InboxSeq)], min: usize) -> Result<(), CheckError> {
    length("upto", upto.len(), min, ACKS_MAX)?;
    upto.iter().try_for_each(|&(id, _)| inbox(id))
}

fn address_text(field: &'static str, text: &str) -> Result<(), CheckError> {
    length(field, text.len(), 0, ADDRESS_BYTES_MAX)
}

pub(crate) fn members<M: Borrow<Member>>(members: &[M], min: usize) -> Result<(), CheckError> {
    length("members", members.len(), min, NODES_MAX)?;
    for member in members.iter().map(M::borrow) {
        node("members.node", member.node)?;
        cores(member.cores)?;
        address_text("members.client_address", &member.client_address)?;
        address_text("members.peer_address", &member.peer_address)?;
        weight(member.weight)?;
        zone(&member.zone)?;
    }
    distinct("members", members.iter().map(|member| member.borrow().node))
}

fn home_info(home_info: &HomeInfo) -> Result<(), CheckError> {
    if !home_info.name.is_empty() {
        internal_name("guide.name", &home_info.name)?;
    }
    length("contacts", home_info.contacts.len(), 0, NODES_MAX)?;
    length("slow", home_info.slow.len(), 0, NODES_MAX)?;
    for contact in &home_info.contacts {
        node("contacts.node", contact.node)?;
        cores(contact.cores)?;
        address_text("contacts.address", &contact.address)?;
    }
    distinct("contacts", home_info.contacts.iter().map(|contact| contact.node))
}
