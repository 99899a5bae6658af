//! The state as it was at one index, handed out in pieces while further records are applied: a snapshot never stops
//! commits.
//!
//! ```text
//! freeze      nothing is copied but the head
//! take_piece  the next items in order; those that have changed since come from the kept copies
//! apply       before it changes or removes an item that was not handed out yet, it keeps a copy (copy on write)
//! ```
//! Items that were created later have an id or an index above the frozen one, so they need no mark. Only items that
//! change while the snapshot is made cost memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::grants::KeyId;
use proto::ids::{ImageId, InboxId, LogIndex, Sequence, SessionId};
use proto::snapshot::{ExtraItem, Head, ImageItem, InboxItem, OutItem, SessionItem, SlipItem, SpentItem};

use super::items::{Decided, Extra, Inbox, ReadyState, Session};
use super::pool_items::{LeaseId, Place};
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
    pub is_torn: bool,        // a mutant: no copies are kept
    pub forgets_images: bool, // a mutant: the images of sessions are left out
    pub cursor: Cursor,
    pub grants: Arc<Grants>,
    pub terms: Arc<KeyTerms>,
    // Copies of items that have changed since, and were not handed out yet.
    pub inboxes: BTreeMap<InboxId, InboxItem>,
    pub sessions: BTreeMap<SessionId, SessionItem>,
    pub readies: BTreeMap<LogIndex, ReadyState>,
    // Images that were removed since, and were not handed out yet.
    pub images: BTreeMap<ImageId, Decided>,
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

    /// A session is about to change, or to end.
    pub fn keep_session(&mut self, id: SessionId, session: &Session) {
        if self.keeps(id.0, Cursor::Sessions(id)) {
            self.sessions.entry(id).or_insert_with(|| session_item(id, session));
        }
    }

    /// Images of a session were removed.
    pub fn keep_images(&mut self, session: SessionId, images: BTreeMap<Sequence, Decided>) {
        for (sequence, known) in images {
            let image = ImageId { session, sequence };
            if self.keeps(session.0, Cursor::Images(image)) && known.index <= self.upto {
                self.images.insert(image, known);
            }
        }
    }

    /// An undelivered image was removed, or is about to change.
    pub fn keep_ready(&mut self, index: LogIndex, ready: ReadyState) {
        if self.keeps(index.0, Cursor::Undelivered(index)) {
            self.readies.entry(index).or_insert(ready);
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

    /// An image as it was, if it was decided then.
    pub fn image_item(&self, image: ImageId, known: &Decided) -> Option<ImageItem> {
        let Decided { fingerprint, content, index, refusal } = *known;
        let is_there = index <= self.upto && !self.forgets_images;
        is_there.then_some(ImageItem { image, fingerprint, content, index, refusal })
    }
}

pub(super) fn session_item(session: SessionId, state: &Session) -> SessionItem {
    let Session { sender, key, low_water, next, used_ms, .. } = state;
    SessionItem { session, sender: sender.clone(), key: *key, low_water: *low_water, next: *next, used_ms: *used_ms }
}

pub(super) fn inbox_item(inbox: InboxId, state: &Inbox) -> InboxItem {
    let Inbox { name, acked, acked_record, seal, extra, .. } = state;
    let extra = extra.as_deref().map(|&Extra { rules, since_ms, expired, dropped, postponed, ref pool }| ExtraItem {
        is_pool: pool.is_some(),
        rules,
        since_ms,
        expired,
        dropped,
        postponed,
    });
    let seal = seal.as_deref().unwrap_or_default().to_owned();
    InboxItem { inbox, name: name.clone(), acked: *acked, acked_record: *acked_record, seal, extra }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "frozen_test.rs"]
mod tests;
