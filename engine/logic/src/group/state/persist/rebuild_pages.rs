//! Rebuilds the large tables from the pages that a snapshot's root file lists, and checks that they agree with each
//! other.

use proto::ids::{InboxId, LogIndex};
use proto::pages::{DescriptionPageItem, HoldersItem, PartiesItem};
use proto::snapshot::SnapshotPiece;

use super::frozen::{DECISIONS, IMAGES, PLACES, PageId, RETAINED, SESSIONS};
use crate::group::state::State;
use crate::group::state::images::Descriptions;
use crate::group::state::images::row::{LENGTH, RECORD, RETAINED_COUNT, WAITING_COUNT};
use crate::group::state::inboxes::StoredInbox;
use crate::group::state::shared::{HolderList, InboxPlace};

/// Rebuilds the paged tables. Each method returns `None` if its input is invalid.
#[derive(Debug, Default)]
pub(super) struct PagedBuilder {
    upto: LogIndex,
    own_upto: LogIndex, // the state has this node's descriptions up to here, whatever the root lists
    // Running sums that cross-check the tables without a lookup for each place: images add to them, and the inboxes
    // must account for exactly as much.
    records: u64,
    bytes: u64,
}

impl PagedBuilder {
    pub fn new(state: &mut State, upto: LogIndex, own: Option<(LogIndex, Descriptions)>) -> PagedBuilder {
        let (own_upto, descriptions) = own.unwrap_or_default();
        *state.descriptions_mut() = descriptions;
        PagedBuilder { upto, own_upto, ..PagedBuilder::default() }
    }

    /// Takes the lists that only a root has out of a piece, except the pages of rows.
    pub fn add(&self, state: &mut State, piece: &mut SnapshotPiece) -> Option<()> {
        for PartiesItem { number, sender, .. } in piece.senders.drain(..) {
            state.sessions.restore_sender(number, sender)?;
        }
        for PartiesItem { number, sender, receivers } in piece.parties.drain(..) {
            state.images.restore_parties(number, (sender, receivers.into()))?;
        }
        for HoldersItem { number, complete, incoming } in piece.holders.drain(..) {
            state.images.restore_holders(number, HolderList { complete, incoming })?;
        }
        for item in piece.description_pages.drain(..).filter(|item| item.last > self.own_upto) {
            let first = item.first.max(LogIndex(self.own_upto.0 + 1));
            require(item.last <= self.upto)?;
            state.descriptions_mut().restore(DescriptionPageItem { first, ..item })?;
        }
        require(piece.sessions.is_empty() && piece.images.is_empty() && piece.undelivered.is_empty())
    }

    pub fn add_page(&mut self, state: &mut State, page: &[u8]) -> Option<PageId> {
        let (&kind, bytes) = page.split_first()?;
        let stamp = match kind {
            IMAGES => self.add_images(state, bytes),
            PLACES => self.add_places(state, bytes),
            RETAINED => self.add_retained(state, bytes),
            SESSIONS => state.sessions.restore_page(bytes, self.upto),
            DECISIONS => state.sessions.restore_decisions_page(bytes, self.upto),
            _ => None,
        };
        Some((kind, stamp?))
    }

    pub fn finish(self, state: &mut State) -> Option<()> {
        state.descriptions_mut().forget_unneeded();
        let inboxes = || state.inboxes.from(InboxId(0)).map(|(_, inbox)| inbox);
        let bytes = inboxes().try_fold(0, |sum: u64, inbox| sum.checked_add(inbox.bytes))?;
        let has_dispatched =
            state.leases.all().iter().all(|(place, out)| state.inboxes.record_at(*place) == Some(out.record));
        let is_queue = |inbox: &StoredInbox| inbox.is_pool() || inbox.acked.0 + inbox.images == inbox.last.0;
        require(self.records == 0 && self.bytes == bytes && has_dispatched && inboxes().all(is_queue))
    }

    fn add_images(&mut self, state: &mut State, bytes: &[u8]) -> Option<u64> {
        let (stamp, rows) = state.images.restore_page(bytes, self.upto)?;
        for row in &rows {
            self.records = self.records.wrapping_add(hash(row[RECORD]).wrapping_mul(row[WAITING_COUNT]));
            self.records = self.records.wrapping_add(hash(!row[RECORD]).wrapping_mul(row[RETAINED_COUNT]));
            self.bytes = self.bytes.checked_add(row[LENGTH] * row[WAITING_COUNT])?;
        }
        Some(stamp)
    }

    fn add_places(&mut self, state: &mut State, bytes: &[u8]) -> Option<u64> {
        let (stamp, rows) = state.inboxes.restore_page(bytes, |place| state.leases.is_dispatched(place))?;
        for [.., record] in rows {
            self.records = self.records.wrapping_sub(hash(record));
        }
        Some(stamp)
    }

    fn add_retained(&mut self, state: &mut State, bytes: &[u8]) -> Option<u64> {
        let check = |(inbox, place): InboxPlace, record: LogIndex| {
            // The inbox may have been unregistered.
            let last = state.inboxes.last_of(inbox).map_or(self.upto.0, |last| last.0);
            require((1..=last).contains(&place.0) && !state.inboxes.is_waiting(inbox, place))?;
            Some(state.images.table().get([record.0])?[LENGTH])
        };
        let (stamp, rows) = state.history.restore_page(bytes, check)?;
        for &[_, _, record, ..] in &rows {
            self.records = self.records.wrapping_sub(hash(!record));
        }
        for rows in rows.chunk_by(|one, next| one[0] == next[0]) {
            state.schedule_trim(InboxId(rows[0][0]));
        }
        Some(stamp)
    }
}

fn require(holds: bool) -> Option<()> {
    if holds { Some(()) } else { None }
}

/// Not linear, so that two wrong records do not cancel out.
fn hash(record: u64) -> u64 {
    let spread = (!record).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (spread ^ spread >> 29).wrapping_mul(spread | 1)
}
