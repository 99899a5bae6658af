//! What the state keeps about pools and deleted images, beside its inboxes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Included};

use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::snapshot::{OutItem, SpentItem};

/// An image in a pool.
pub(super) type Place = (InboxId, InboxSeq);
/// A lease of a pool.
pub(super) type LeaseId = (InboxId, u64);

/// The images of pools that are not fresh, and the leases that have ended. All but `images` and `spent` follows from those.
#[derive(Clone, Debug, Default)]
pub(super) struct Outs {
    pub images: BTreeMap<Place, OutItem>,
    pub spent: BTreeMap<LeaseId, SpentItem>,
    pub held: BTreeMap<LeaseId, InboxSeq>,
    pub lapsed: BTreeSet<(LeaseId, InboxSeq)>,
    pub deadlines: BTreeSet<(u64, Place)>, // of the leased ones
    pub spent_times: BTreeSet<(u64, LeaseId)>,
}

impl Outs {
    /// Those of one pool after a place, in order.
    pub fn after(&self, inbox: InboxId, after: InboxSeq) -> impl Iterator<Item = &OutItem> {
        self.images.range((Excluded((inbox, after)), Included((inbox, InboxSeq(u64::MAX))))).map(|(_, out)| out)
    }

    /// The image that a lease holds.
    pub fn of_lease(&self, lease: LeaseId) -> Option<&OutItem> {
        self.images.get(&(lease.0, *self.held.get(&lease)?))
    }
}

/// The newest images that were deleted, for senders who wait until they are received. It is in no snapshot, so nodes may differ, and
/// no record is judged by it.
#[derive(Clone, Debug, Default)]
pub(super) struct Deleted {
    pub images: BTreeSet<(LogIndex, InboxId)>,
    pub order: VecDeque<(LogIndex, InboxId)>,
}

/// Why an image goes without being received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deletion {
    Expired,
    Dropped,
}
