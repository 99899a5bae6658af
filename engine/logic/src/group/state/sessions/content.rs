//! A checksum over an image's metadata, which distinguishes a retry from a different image under the same id.

use proto::checksum::crc64;
use proto::description::Description;
use proto::ids::{InboxId, InboxSeq};
use proto::links::Origin;

/// Checksum of what an image id stands for beside its bytes: the file name, the receivers, and the details that
/// identify it. If it came over a link, also who sent it there, as which image: a cluster restored from an old copy
/// uses its ids again.
pub fn content_checksum<'a>(
    description: &'a Description,
    receivers: impl Iterator<Item = &'a str>,
    origin: Option<&Origin>,
) -> u64 {
    checksum_with(!description.details().is_empty(), description, receivers, origin)
}

/// The alternative checksum that an earlier attempt at this image may have left. If the image has only details that
/// senders add by themselves, it is the checksum without details; if it has none, the one with empty details.
pub fn earlier_content_checksum<'a>(
    description: &'a Description,
    receivers: impl Iterator<Item = &'a str>,
) -> Option<u64> {
    let details = description.details();
    if details.may_be_implied() { Some(checksum_with(details.is_empty(), description, receivers, None)) } else { None }
}

/// Mixes a result's input into its content checksum, since the result's id stands for that input, too.
pub fn with_input(content: u64, input: Option<(InboxId, InboxSeq)>) -> u64 {
    input.map_or(content, |(inbox, place)| crc64([content, inbox.0, place.0].map(u64::to_le_bytes).as_flattened()))
}

fn checksum_with<'a>(
    has_details: bool,
    description: &'a Description,
    receivers: impl Iterator<Item = &'a str>,
    origin: Option<&Origin>,
) -> u64 {
    let mut bytes = Vec::with_capacity(256);
    if let Some(Origin { sender, image }) = origin {
        bytes.extend_from_slice(&image.session.0.to_le_bytes());
        bytes.extend_from_slice(&image.sequence.0.to_le_bytes());
        bytes.extend_from_slice(sender.as_bytes());
        bytes.push(0);
    }
    for text in [description.name()].into_iter().chain(receivers) {
        bytes.extend_from_slice(text.as_bytes());
        bytes.push(0);
    }
    // The origin identifies an image, which keeps or loses its details depending on when it arrives.
    if has_details && origin.is_none() {
        bytes.push(b'/'); // No receiver begins with it.
        description.details().identify(&mut bytes);
    }
    crc64(&bytes)
}
