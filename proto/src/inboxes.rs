//! Messages about whole inboxes: what waits in them, and deleting images that nobody will receive.

use wire_derive::Wire;

use crate::description::Details;
use crate::ids::{Fingerprint, ImageId, InboxId, InboxSeq, LogIndex};
use crate::key_order::{KeyTurn, PoolOrder};
use crate::pool_stages::{PoolStatus, WorkStatus};
use crate::rules::Rules;

/// An inbox and what waits in it.
#[derive(Clone, Debug, PartialEq, Eq, Default, Wire)]
#[wire(table = ids::InboxStatus)]
pub struct InboxStatus {
    /// The receiver's name.
    pub name: String,
    /// Its id. A name that is unregistered and registered again gets a new one.
    pub inbox: InboxId,
    /// Everything up to this place was received or dropped. A pool loses its images in any order, so there this is the
    /// number that are gone.
    pub acked: InboxSeq,
    /// Images that wait: those at the places after `acked`.
    pub images: u64,
    /// Their bytes.
    pub bytes: u64,
    /// When the first of them was accepted, in milliseconds since 1970; 0 if none waits.
    pub oldest_ms: u64,
    /// The public key for which images must be sealed; empty if they need not be.
    #[wire(with = sparse)]
    pub seal: String,
    /// Its own limits, and how it leases.
    #[wire(with = sparse)]
    pub rules: Box<Rules>,
    /// Images that were deleted for their age.
    pub expired: u64,
    /// Images that were deleted because it was full, or from a pool by a client.
    pub dropped: u64,
    /// Receivers that are connected to the node which answers. Of a pool, the leader counts all workers, and others
    /// none.
    pub receivers: u64,
    /// The counts by stage, if the inbox is a pool.
    pub pool: Option<PoolStatus>,
    /// Whether its limits would refuse another image of its average size.
    pub is_full: bool,
    /// Those of `images` that were erased or withdrawn, and only keep their places in an ordered inbox.
    pub erased: u64,
    /// Their part of `bytes`.
    pub erased_bytes: u64,
    /// Set if it is a pool that is ordered by a key.
    pub order: Option<Box<PoolOrder>>,
}

impl InboxStatus {
    /// The images that wait, without the places of erased and withdrawn ones.
    pub fn waiting_images(&self) -> u64 {
        self.images.saturating_sub(self.erased)
    }

    /// Whether a pool has nothing for its workers, now or later: only failed images, and those of stopped keys.
    pub fn is_drained(&self) -> bool {
        let stopped = self.order.as_ref().map_or(0, |order| order.stopped_images);
        self.images == self.pool.map_or(0, |pool| pool.failed) + stopped
    }

    /// The bytes of `waiting_images`.
    pub fn waiting_bytes(&self) -> u64 {
        self.bytes.saturating_sub(self.erased_bytes)
    }
}

/// Asks that images be deleted from an inbox, the oldest first, at most `DROP_IMAGES_MAX` at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InboxDrop {
    /// The receiver's name.
    pub name: String,
    /// The inbox that the client means: if the name has got a new one meanwhile, nothing is deleted. For 0, see
    /// `InboxRequest`.
    pub inbox: InboxId,
    /// The last place to be deleted; 0 for none.
    pub upto: InboxSeq,
    /// Also removes the name and its inbox, if no image is left in it.
    pub unregister: bool,
}

/// The two requests that travel as an `InboxDrop`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InboxRequest<'a> {
    /// Asks for the status of this name's inbox, and changes nothing. It travels with inbox 0.
    LookUp(&'a str),
    /// Deletes images, or the inbox.
    Drop(&'a InboxDrop),
}

impl<'a> From<&'a InboxDrop> for InboxRequest<'a> {
    fn from(drop: &'a InboxDrop) -> Self {
        if drop.inbox == InboxId(0) { InboxRequest::LookUp(&drop.name) } else { InboxRequest::Drop(drop) }
    }
}

impl From<InboxRequest<'_>> for InboxDrop {
    fn from(request: InboxRequest<'_>) -> Self {
        match request {
            InboxRequest::LookUp(name) => {
                InboxDrop { name: name.to_owned(), inbox: InboxId(0), upto: InboxSeq(0), unregister: false }
            }
            InboxRequest::Drop(drop) => drop.clone(),
        }
    }
}

/// Answers `InboxDrop`.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct InboxDropped {
    /// Images that were deleted.
    pub images: u64,
    /// Their bytes.
    pub bytes: u64,
    /// The inbox afterwards. If `unregister` was set and no image is left, the inbox no longer exists.
    pub left: InboxStatus,
}

/// Some inboxes, by name, as one node knows them.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct InboxPage {
    /// The last log entry that the node has applied.
    pub applied: LogIndex,
    /// Whether the node is in contact with a leader. Without one, its answer may be out of date.
    pub contact: bool,
    /// At most `INBOXES_MAX`.
    pub inboxes: Vec<InboxStatus>,
    /// Whether more inboxes follow.
    pub more: bool,
}

/// An image that waits in an inbox. It also describes one that the history retains.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::WaitingImage)]
pub struct WaitingImage {
    /// Its place in the inbox.
    pub seq: InboxSeq,
    /// Its id.
    pub image: ImageId,
    /// Length and checksum.
    pub fingerprint: Fingerprint,
    /// Who sent it.
    pub sender: String,
    /// The sender's file name; a hint, never a path.
    pub name: String,
    /// What else the sender says about it.
    pub details: Details,
    /// When it was accepted, in milliseconds since 1970.
    pub accepted_ms: u64,
    /// No node has its bytes any more.
    pub is_damaged: bool,
    /// The stage and attempts of a pool's image, unless it is fresh.
    pub work: Option<WorkStatus>,
    /// The highest number of an output of it that was accepted, or 0. `None` unless a worker has had it.
    pub last_output: Option<u32>,
    /// Set while it waits in an ordered pool.
    pub turn: Option<Box<KeyTurn>>,
}

/// An image, and the inbox in which it waits. Its place counts only there.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = reply::PlacedImage)]
pub struct PlacedImage {
    pub inbox: InboxId,
    pub image: WaitingImage,
}

/// What waits in an inbox, as one node knows it.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct WaitingPage {
    /// The inbox as a whole. The images up to `acked` are gone.
    pub inbox: InboxStatus,
    /// The next images, at most `WAITING_PAGE`. More follow if the last one is not at the place `acked + images`.
    pub images: Vec<WaitingImage>,
}

impl WaitingPage {
    /// Whether more images follow.
    pub fn has_more(&self) -> bool {
        let last = self.inbox.acked.0 + self.inbox.images;
        self.images.last().is_some_and(|image| image.seq.0 < last)
    }
}
