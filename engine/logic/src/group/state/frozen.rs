//! The state as it was at one index, handed out in pieces while further records are applied: a snapshot never stops
//! commits.
//!
//! ```text
//! freeze      nothing is copied but the head and the lists of pages
//! take_piece  the next items in order; those that have changed since come from the kept copies
//! apply       before it changes or removes an item that was not handed out yet, it keeps a copy (copy on write)
//! ```
//! Items that were created later have an id or an index above the frozen one, so they need no mark. Only items that
//! change while the snapshot is made cost memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::grants::KeyId;
use proto::ids::{ImageId, InboxId, LogIndex, SessionId};
use proto::routes::RouteStatus;
use proto::snapshot::{ExtraItem, Head, InboxItem, OutItem, SlipItem, SpentItem};

use super::items::{Extra, Inbox};
use super::pool_items::{LeaseId, Place};
use super::tables::Tables;
use crate::seam::view::{Grants, KeyTerms};

/// What was handed out last. The variants are in the order of the pieces.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Cursor {
    Nothing,
    Grants(Option<KeyId>),
    Inboxes(InboxId),
    Sessions(SessionId),
    Images(ImageId),
    Outs(Place),
    Spent(LeaseId),
    Slips(u128),
    Undelivered(LogIndex),
}

/// See the top of this file.
#[derive(Clone, Debug)]
pub(super) struct Frozen {
    pub upto: LogIndex,
    pub head: Head,
    pub is_torn: bool, // a mutant: no copies are kept
    pub cursor: Cursor,
    pub routes: BTreeMap<String, Arc<RouteStatus>>, // that are still to be handed out
    pub grants: Arc<Grants>,
    pub terms: Arc<KeyTerms>,
    pub tables: Tables, // empty for a root
    // Copies of items that have changed since, and were not handed out yet.
    pub inboxes: BTreeMap<InboxId, InboxItem>,
    // Their keys do not tell when these were created. `None` stands for one that did not exist.
    pub outs: BTreeMap<Place, Option<OutItem>>,
    pub spent: BTreeMap<LeaseId, Option<SpentItem>>,
    pub slips: BTreeMap<u128, Option<SlipItem>>,
}

impl Frozen {
    /// Whether to keep a copy of an item that was created at `index`: it is frozen and was not handed out yet.
    fn keeps(&self, index: u64, place: Cursor) -> bool {
        index <= self.upto.0 && self.cursor < place && !self.is_torn
    }

    /// An inbox is about to change, or was removed.
    pub fn keep_inbox(&mut self, id: InboxId, inbox: &Inbox) {
        if self.keeps(id.0, Cursor::Inboxes(id)) {
            self.inboxes.entry(id).or_insert_with(|| inbox_item(id, inbox));
        }
    }

    /// An image of a pool is about to change, to come, or to go.
    pub fn keep_out(&mut self, place: Place, out: Option<&OutItem>) {
        if self.keeps(0, Cursor::Outs(place)) {
            self.outs.entry(place).or_insert_with(|| out.cloned());
        }
    }

    /// The same for a spent lease.
    pub fn keep_spent(&mut self, lease: LeaseId, spent: Option<SpentItem>) {
        if self.keeps(0, Cursor::Spent(lease)) {
            self.spent.entry(lease).or_insert(spent);
        }
    }

    /// The same for a slip.
    pub fn keep_slip(&mut self, key: u128, slip: Option<&SlipItem>) {
        if self.keeps(0, Cursor::Slips(key)) {
            self.slips.entry(key).or_insert_with(|| slip.cloned());
        }
    }
}

pub(super) fn inbox_item(inbox: InboxId, state: &Inbox) -> InboxItem {
    let Inbox { name, acked, acked_record, seal, extra, .. } = state;
    let extra = extra.as_deref().map(|&Extra { rules, since_ms, expired, dropped, postponed, retention, ref pool }| {
        ExtraItem { is_pool: pool.is_some(), rules, since_ms, expired, dropped, postponed, retention }
    });
    let seal = seal.as_deref().unwrap_or_default().to_owned();
    InboxItem {
        inbox,
        name: name.clone(),
        acked: *acked,
        acked_record: *acked_record,
        seal,
        extra,
        last: state.last,
        bytes: state.bytes,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "frozen_test.rs"]
pub(super) mod tests;
