//! The state as it was at one index, handed out in pieces while further records are applied: a snapshot never stops
//! commits.
//!
//! Freezing copies only the head and the lists of pages; keys, routes and pages are shared until they change. Inboxes,
//! leases, slips, events and finishers stay with their parts, each in a `CowMap`. So only what changes while the
//! snapshot is made costs memory.
//! The large parts leave as pages: see `tables`.

mod tables;

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use proto::grants::KeyId;
use proto::ids::{ImageId, LogIndex, SessionId};
use proto::routes::RouteStatus;
use proto::snapshot::{Head, PIECE_ITEMS_MAX, Piece};

use self::tables::undelivered_item;
pub(super) use self::tables::{DECISIONS, IMAGES, PLACES, RETAINED, SESSIONS};
pub(crate) use self::tables::{PageId, Tables, texts_of};
pub use self::tables::{StoredImage, images_in};
use crate::group::state::keys::Keys;

/// What is being handed out, and the last item of it that was. The variants are in the order of the pieces.
#[derive(Clone, Copy, Debug)]
pub(super) enum Cursor {
    Nothing,
    Grants(Option<KeyId>),
    Inboxes,
    Sessions(SessionId),
    Images(ImageId),
    Outs,
    Spent,
    Slips,
    Events,
    Finishers,
    Undelivered(LogIndex),
}

/// A copy-on-write view of the state at one index, from which a snapshot is written.
#[derive(Clone, Debug)]
pub(crate) struct Frozen {
    pub(super) upto: LogIndex,
    pub(super) head: Head,
    pub(super) cursor: Cursor,
    pub(super) routes: BTreeMap<String, Arc<RouteStatus>>, // that are still to be handed out
    pub(super) keys: Keys,
    pub(super) tables: Tables, // empty for a root
}

impl Frozen {
    pub(super) fn take_grants(&mut self, after: Option<KeyId>, piece: &mut Piece) {
        let following = self.keys.grants().range((after.map_or(Unbounded, Excluded), Unbounded));
        piece.grants = following.take(PIECE_ITEMS_MAX).map(|(_, grant)| Arc::clone(grant)).collect();
        piece.terms = piece.grants.iter().filter_map(|grant| self.keys.terms().get(&grant.key).copied()).collect();
        self.cursor = piece.grants.last().map_or(Cursor::Inboxes, |last| Cursor::Grants(Some(last.key)));
    }

    pub(super) fn take_sessions(&mut self, after: SessionId, piece: &mut Piece) {
        piece.sessions = self.tables.sessions.after(after).take(PIECE_ITEMS_MAX).collect();
        self.cursor =
            piece.sessions.last().map_or(Cursor::Images(ImageId::default()), |last| Cursor::Sessions(last.session));
    }

    pub(super) fn take_images(&mut self, after: ImageId, piece: &mut Piece) {
        let following = self.tables.sessions.decided(after, SessionId(u64::MAX)).filter(|item| item.image > after);
        piece.images = following.take(PIECE_ITEMS_MAX).collect();
        self.cursor = piece.images.last().map_or(Cursor::Outs, |last| Cursor::Images(last.image));
    }

    pub(super) fn take_undelivered(&mut self, after: LogIndex, piece: &mut Piece) {
        let images = &self.tables.images;
        for (index, ready) in images.from(LogIndex(after.0 + 1)).take(PIECE_ITEMS_MAX) {
            piece.undelivered.push(undelivered_item(index, &ready, images.descriptions().get(ready.described)));
            self.cursor = Cursor::Undelivered(index);
        }
    }
}
