//! Rebuilds the tables from the pages that a root lists.

use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::pages::{DescribedItem, HoldersItem, PartiesItem};
use proto::snapshot::Piece;

use super::State;
use super::descriptions::Descriptions;
use super::image_rows::{KEPT, LEFT, LENGTH};
use super::items::Holders;
use super::session_rows::decision_of;
use super::tables::{DECISIONS, IMAGES, PLACES, PageId, RETAINED, SESSIONS};

/// Each method returns `None` for what is impossible.
#[derive(Debug, Default)]
pub(super) struct PagedRebuild {
    upto: LogIndex,
    own_upto: LogIndex, // the state has this node's descriptions up to here, whatever the root lists
    // Images add to these, and inboxes take away. So no place needs a search for its image.
    records: u64,
    bytes: u64,
}

impl PagedRebuild {
    pub fn new(state: &mut State, upto: LogIndex, own: Option<(LogIndex, Descriptions)>) -> PagedRebuild {
        let (own_upto, descriptions) = own.unwrap_or_default();
        state.descriptions = descriptions;
        PagedRebuild { upto, own_upto, ..PagedRebuild::default() }
    }

    /// Takes the lists that only a root has out of a piece, except the pages of rows.
    pub fn add(&self, state: &mut State, piece: &mut Piece) -> Option<()> {
        for PartiesItem { number, sender, .. } in piece.senders.drain(..) {
            state.sessions.senders.restore(number, sender)?;
        }
        for PartiesItem { number, sender, receivers } in piece.parties.drain(..) {
            state.readies.parties.restore(number, (sender, receivers.into()))?;
        }
        for HoldersItem { number, whole, coming } in piece.holders.drain(..) {
            state.readies.holders.restore(number, Holders { whole, coming })?;
        }
        for item in piece.described.drain(..).filter(|item| item.last > self.own_upto) {
            let first = item.first.max(LogIndex(self.own_upto.0 + 1));
            require(item.last <= self.upto)?;
            state.descriptions.restore(DescribedItem { first, ..item })?;
        }
        require(piece.sessions.is_empty() && piece.images.is_empty() && piece.undelivered.is_empty())
    }

    pub fn add_page(&mut self, state: &mut State, page: &[u8]) -> Option<PageId> {
        let (&kind, bytes) = page.split_first()?;
        let stamp = match kind {
            IMAGES => self.add_images(state, bytes),
            PLACES => self.add_places(state, bytes),
            RETAINED => self.add_retained(state, bytes),
            SESSIONS => self.add_sessions(state, bytes),
            DECISIONS => self.add_decisions(state, bytes),
            _ => None,
        };
        Some((kind, stamp?))
    }

    pub fn finish(self, state: &mut State) -> Option<()> {
        state.descriptions.forget_unneeded();
        let bytes = state.inboxes.values().try_fold(0, |sum: u64, inbox| sum.checked_add(inbox.bytes))?;
        let has_outs = state.outs.images.iter().all(|(place, out)| state.record_at(*place) == Some(out.record));
        let is_queue = |inbox: &super::Inbox| inbox.pool().is_some() || inbox.acked.0 + inbox.images == inbox.last.0;
        require(self.records == 0 && self.bytes == bytes && has_outs && state.inboxes.values().all(is_queue))
    }

    fn add_images(&mut self, state: &mut State, bytes: &[u8]) -> Option<u64> {
        let (stamp, rows) = state.readies.table.push_page(bytes)?;
        let mut described = Vec::with_capacity(rows.len());
        for row in &rows {
            require(row[0] <= self.upto.0)?;
            described.push(state.readies.restore(row)?);
            self.records = self.records.wrapping_add(hash(row[0]).wrapping_mul(row[LEFT]));
            self.records = self.records.wrapping_add(hash(!row[0]).wrapping_mul(row[KEPT]));
            self.bytes = self.bytes.checked_add(row[LENGTH] * row[LEFT])?;
        }
        state.descriptions.hold(&described)?;
        Some(stamp)
    }

    fn add_places(&mut self, state: &mut State, bytes: &[u8]) -> Option<u64> {
        let (stamp, rows) = state.places.push_page(bytes)?;
        for rows in rows.chunk_by(|one, next| one[0] == next[0]) {
            let id = InboxId(rows[0][0]);
            let inbox = state.inboxes.get_mut(&id)?;
            inbox.images += rows.len() as u64;
            for &[_, place, record] in rows {
                let place = InboxSeq(place);
                require(place <= inbox.last && (place > inbox.acked || state.outs.images.contains_key(&(id, place))))?;
                self.records = self.records.wrapping_sub(hash(record));
            }
        }
        Some(stamp)
    }

    fn add_retained(&mut self, state: &mut State, bytes: &[u8]) -> Option<u64> {
        let (stamp, rows) = state.retained.table.push_page(bytes)?;
        for rows in rows.chunk_by(|one, next| one[0] == next[0]) {
            // It may have been unregistered.
            let inbox = InboxId(rows[0][0]);
            let last = state.last_of(inbox).map_or(self.upto.0, |last| last.0);
            for &row @ [_, place, record, ..] in rows {
                require((1..=last).contains(&place) && !state.is_waiting(inbox, InboxSeq(place)))?;
                state.retained.index(row, state.readies.table.get([record])?[LENGTH]);
                self.records = self.records.wrapping_sub(hash(!record));
            }
            state.schedule(inbox);
        }
        Some(stamp)
    }

    fn add_sessions(&self, state: &mut State, bytes: &[u8]) -> Option<u64> {
        let (stamp, rows) = state.sessions.table.push_page(bytes)?;
        for row in rows {
            require((1..=self.upto.0).contains(&row[0]))?;
            state.sessions.restore(row)?;
        }
        Some(stamp)
    }

    fn add_decisions(&self, state: &mut State, bytes: &[u8]) -> Option<u64> {
        let (stamp, rows) = state.sessions.decisions.push_page(bytes)?;
        let mut decided = rows.into_iter().map(decision_of);
        decided.all(|item| item.index <= self.upto && state.sessions.is_in_window(item.image)).then_some(stamp)
    }
}

fn require(holds: bool) -> Option<()> {
    holds.then_some(())
}

/// Not linear, so that two wrong records do not cancel out.
fn hash(record: u64) -> u64 {
    let spread = (!record).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (spread ^ spread >> 29).wrapping_mul(spread | 1)
}
