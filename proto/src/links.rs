//! Links: how a cluster knows another one to which it sends images, and the names that belong to them.
//!
//! ```text
//! gallery@east    the client `gallery` of the cluster that this one calls `east`; registered here, but it has no inbox
//! @east/3         an outbox: an inbox in which images for clients of `east` wait. The sender's name picks one of them
//! @0123...cdef    at the receiving cluster, the sender of a link's session: the id of the sending cluster
//! camera@west     at the receiving cluster, the sender of an image. Its state has the id in place of the name `west`
//! ```

use std::borrow::Cow;

use wire_derive::Wire;

use crate::checksum::crc64;
use crate::ids::{ClusterId, ImageId};
use crate::limits::NAME_BYTES_MAX;

/// Outboxes of each link.
pub const OUTBOXES: u64 = 16;

/// A cluster to which this one sends images.
#[derive(Clone, Debug, PartialEq, Eq, Default, Wire)]
#[wire(table = ids::Link)]
pub struct Link {
    /// Where clients reach its nodes, "host:port": up to `LINK_ADDRESSES_MAX`, so that no single node is needed.
    pub addresses: Vec<String>,
    /// What this cluster calls the other one.
    pub name: String,
    /// Its identity. No other cluster gets the images.
    pub cluster: ClusterId,
    /// Random. The other cluster finds the sessions of this link by it.
    pub key: u128,
    /// Largest image that it accepts.
    pub image_bytes_max: u64,
    /// Whether new images are accepted for it.
    pub is_open: bool,
    /// The key file that it made for this cluster; empty if it admits everybody.
    #[wire(with = sparse)]
    pub access: String,
}

/// What happens to a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkAction {
    /// The link is new, or has other addresses, another largest image or a new key file. A known link keeps its `key`.
    Add,
    /// The link gets a new key, and perhaps leads to another cluster: one of the two was restored from an old copy, or
    /// formed anew.
    Reset,
    /// No new images are accepted for it. Those that wait are still sent.
    Remove,
    /// At the receiving cluster: the sessions of the cluster `Link::cluster` end, since it is gone.
    Forget,
}

impl LinkAction {
    /// All actions, each at the position of its code.
    pub const ALL: [LinkAction; 4] = [LinkAction::Add, LinkAction::Reset, LinkAction::Remove, LinkAction::Forget];

    /// The code on the wire and on disk.
    pub fn code(self) -> u8 {
        self as u8
    }
}

/// A change of a link.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::LinkChange)]
pub struct LinkChange {
    /// What happens.
    pub action: LinkAction,
    /// To which link. `Remove` needs only its name, `Forget` only its cluster.
    pub link: Link,
}

/// Where an image was sent first, if it came over a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The sender's name there.
    pub sender: String,
    /// Its id there.
    pub image: ImageId,
}

/// The task of sending the images of an outbox to the other cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelayTask {
    /// The outbox.
    pub outbox: String,
    /// Its link.
    pub link: Link,
    /// The cluster that sends.
    pub source: ClusterId,
}

impl RelayTask {
    /// The key by which the other cluster finds the session, whichever node sends. Each outbox has its own.
    pub fn session_key(&self) -> u128 {
        let number = self.outbox.rsplit_once('/').and_then(|(_, number)| number.parse().ok()).unwrap_or(0);
        self.link.key.wrapping_add(number)
    }
}

/// The link that `name` belongs to, if it is a client of another cluster or an outbox.
pub fn link_of(name: &str) -> Option<&str> {
    let (client, link) = name.split_once('@')?;
    Some(if client.is_empty() { link.split_once('/').map_or(link, |(link, _)| link) } else { link })
}

/// Whether this is the name of a client of another cluster.
pub fn is_remote(name: &str) -> bool {
    !name.starts_with('@') && name.contains('@')
}

/// Whether this is the name of an outbox.
pub fn is_outbox(name: &str) -> bool {
    name.starts_with('@')
}

/// As the prefix of a list: all receivers in linked clusters.
pub const ALL_REMOTE: &str = "@@";

/// The name of an outbox.
pub fn outbox(link: &str, number: u64) -> String {
    format!("@{link}/{number}")
}

/// How the names of all inboxes begin in which a link sets images aside.
pub fn set_aside_prefix(link: &str) -> String {
    format!("set-aside.{link}.")
}

/// The inbox for the plain images that this receiver of a linked cluster has not got, because one there takes only
/// sealed ones.
pub fn set_aside_inbox(link: &str, receiver: &str) -> String {
    let mut name = set_aside_prefix(link) + receiver;
    name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
    name
}

/// The name of the inbox in which images of `sender` for `receiver` wait: its own, or the outbox of its link.
pub fn inbox_for<'a>(receiver: &'a str, sender: &str) -> Cow<'a, str> {
    match link_of(receiver) {
        Some(link) if is_remote(receiver) => outbox(link, crc64(sender.as_bytes()) % OUTBOXES).into(),
        _ => receiver.into(),
    }
}

/// The sender's name of a session in which the cluster `source` sends images over a link.
pub fn session_sender(source: ClusterId) -> String {
    format!("@{source}")
}

/// Whether the sender of a session is a link.
pub fn is_link(sender: &str) -> bool {
    sender.starts_with('@')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_tells_its_link_and_its_queue() {
        assert_eq!(link_of("gallery"), None);
        assert_eq!(link_of("gallery@east"), Some("east"));
        assert_eq!(link_of("@east/3"), Some("east"));
        assert_eq!(inbox_for("gallery", "camera"), "gallery");
        let queue = inbox_for("gallery@east", "camera");
        assert!(is_outbox(&queue) && link_of(&queue) == Some("east"), "{queue}");
        assert_eq!(queue, inbox_for("archive@east", "camera"), "one sender has one outbox in each link");
        assert_eq!(inbox_for("@east/3", "camera"), "@east/3");
        let queues: std::collections::BTreeSet<_> =
            (0..1000).map(|number| inbox_for("gallery@east", &format!("cam{number}")).into_owned()).collect();
        assert_eq!(queues.len() as u64, OUTBOXES);
    }
}
