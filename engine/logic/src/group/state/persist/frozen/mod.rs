//! The state as it was at one index, read in pieces while further records are applied: a snapshot never stops commits.
//!
//! Freezing copies only the head and the lists of pages; keys, routes and pages are shared until they change. Inboxes,
//! leases, dedup records, events and finishers stay with their parts, each in a `CowMap`. So only what changes while
//! the snapshot is made costs memory. The large parts leave as pages: see `tables`.

mod tables;

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use proto::grants::KeyId;
use proto::ids::{ImageId, LogIndex, SessionId};
use proto::routes::RouteStatus;
use proto::snapshot::{PIECE_ITEMS_MAX, SnapshotHead, SnapshotPiece};

use self::tables::undelivered_item;
pub(super) use self::tables::{DECISIONS, IMAGES, PLACES, RETAINED, SESSIONS};
pub(crate) use self::tables::{FrozenTables, PageId, decode_descriptions};
pub use self::tables::{StoredImage, images_in};
use crate::group::state::keys::KeyTable;

/// The list that is being written to the snapshot, and its last item so far. The variants are in the order of the
/// pieces.
#[derive(Clone, Copy, Debug)]
pub(super) enum SnapshotCursor {
    Nothing,
    Grants(Option<KeyId>),
    Inboxes,
    Sessions(SessionId),
    Images(ImageId),
    Dispatched,
    Spent,
    DedupRecords,
    Events,
    Finishers,
    Undelivered(LogIndex),
}

/// A copy-on-write view of the state at one index, from which a snapshot is written.
#[derive(Clone, Debug)]
pub(crate) struct FrozenState {
    pub(super) upto: LogIndex,
    pub(super) head: SnapshotHead,
    pub(super) cursor: SnapshotCursor,
    pub(super) routes: BTreeMap<String, Arc<RouteStatus>>, // that are still to be handed out
    pub(super) keys: KeyTable,
    pub(super) tables: FrozenTables, // empty for a root
}

impl FrozenState {
    pub(super) fn take_grants(&mut self, after: Option<KeyId>, piece: &mut SnapshotPiece) {
        let following = self.keys.grants().range((after.map_or(Unbounded, Excluded), Unbounded));
        piece.grants = following.take(PIECE_ITEMS_MAX).map(|(_, grant)| Arc::clone(grant)).collect();
        piece.restrictions =
            piece.grants.iter().filter_map(|grant| self.keys.restrictions().get(&grant.key).copied()).collect();
        self.cursor =
            piece.grants.last().map_or(SnapshotCursor::Inboxes, |last| SnapshotCursor::Grants(Some(last.key)));
    }

    pub(super) fn take_sessions(&mut self, after: SessionId, piece: &mut SnapshotPiece) {
        piece.sessions = self.tables.sessions.after(after).take(PIECE_ITEMS_MAX).collect();
        self.cursor = piece
            .sessions
            .last()
            .map_or(SnapshotCursor::Images(ImageId::default()), |last| SnapshotCursor::Sessions(last.session));
    }

    pub(super) fn take_images(&mut self, after: ImageId, piece: &mut SnapshotPiece) {
        let following = self.tables.sessions.decided(after, SessionId(u64::MAX)).filter(|item| item.image > after);
        piece.images = following.take(PIECE_ITEMS_MAX).collect();
        self.cursor = piece.images.last().map_or(SnapshotCursor::Dispatched, |last| SnapshotCursor::Images(last.image));
    }

    pub(super) fn take_undelivered(&mut self, after: LogIndex, piece: &mut SnapshotPiece) {
        let images = &self.tables.images;
        for (index, entry) in images.from(LogIndex(after.0 + 1)).take(PIECE_ITEMS_MAX) {
            piece.undelivered.push(undelivered_item(index, &entry, images.descriptions().get(entry.described)));
            self.cursor = SnapshotCursor::Undelivered(index);
        }
    }
}
