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
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use proto::checksum::crc64;
use proto::codec::{Encoder, encode_piece};
use proto::grants::KeyId;
use proto::ids::{ImageId, InboxId, LogIndex, Sequence, SessionId};
use proto::snapshot::{Head, ImageItem, InboxItem, PIECE_ITEMS_MAX, Piece, SessionItem, UndeliveredItem};

use super::sessions::{Decided, Session};
use super::{Inbox, ReadyState, State};
use crate::seam::mutant::Mutant;
use crate::seam::view::Grants;

/// What was handed out last. The variants are in the order of the pieces.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Cursor {
    Nothing,
    Grants(Option<KeyId>),
    Inboxes(InboxId),
    Sessions(SessionId),
    Images(ImageId),
    Undelivered(LogIndex),
}

/// See the top of this file.
#[derive(Clone, Debug)]
pub(super) struct Frozen {
    upto: LogIndex,
    head: Head,
    is_torn: bool,        // a mutant: no copies are kept
    forgets_images: bool, // a mutant: the images of sessions are left out
    cursor: Cursor,
    grants: Arc<Grants>,
    // Copies of items that have changed since, and were not handed out yet.
    inboxes: BTreeMap<InboxId, InboxItem>,
    sessions: BTreeMap<SessionId, SessionItem>,
    readies: BTreeMap<LogIndex, ReadyState>,
    // Images that were removed since, and were not handed out yet.
    images: BTreeMap<ImageId, Decided>,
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

    /// An image as it was, if it was decided then.
    fn image_item(&self, image: ImageId, known: &Decided) -> Option<ImageItem> {
        let Decided { fingerprint, content, index, refusal } = *known;
        let is_there = index <= self.upto && !self.forgets_images;
        is_there.then_some(ImageItem { image, fingerprint, content, index, refusal })
    }
}

impl State {
    /// Freezes the current state, to hand it out in pieces. One snapshot at a time, and only once the cluster is
    /// formed.
    pub fn freeze(&mut self) {
        assert!(self.frozen.is_none(), "one snapshot at a time");
        let head = Head {
            cluster: self.cluster,
            copies: self.copies,
            image_bytes_max: self.image_bytes_max,
            log_time_ms: self.log_time_ms,
            ring: self.ring.clone(),
            rejoined: self.rejoined.iter().map(|(&node, &nonce)| (node, nonce)).collect(),
            links: self.links.to_vec(),
            down: self.down().collect(),
            gone_s: self.gone_s,
            voters: self.voters,
            inbox_images_max: self.inbox_images_max,
            inbox_bytes_max: self.inbox_bytes_max,
            removed: self.removed.iter().map(|(&node, &life)| (node, life)).collect(),
            enabled: self.enabled,
            reports: self.reports.iter().map(|(&node, &reported)| (node, reported)).collect(),
        };
        self.frozen = Some(Box::new(Frozen {
            upto: self.applied,
            head,
            is_torn: Mutant::SnapshotTorn.is_planted(),
            forgets_images: Mutant::SnapshotForgetsImages.is_planted(),
            cursor: Cursor::Nothing,
            grants: Arc::clone(&self.grants),
            inboxes: BTreeMap::new(),
            sessions: BTreeMap::new(),
            images: BTreeMap::new(),
            readies: BTreeMap::new(),
        }));
    }

    /// A checksum of everything that a snapshot has now, except reports of versions. Nodes that applied the same records have the same.
    pub fn digest(&self) -> u64 {
        let mut copy = State { frozen: None, reports: BTreeMap::new(), ..self.clone() };
        copy.freeze();
        let (mut encoder, mut bytes) = (Encoder::new(), Vec::new());
        while let Some(piece) = copy.take_piece() {
            bytes.extend_from_slice(encode_piece(&mut encoder, &piece));
        }
        crc64(&bytes)
    }

    /// Ends the handing out: the snapshot was given up.
    pub fn thaw(&mut self) {
        self.frozen = None;
    }

    /// The next piece of the state as it was at `freeze`, perhaps without items; `None` after the last one.
    pub fn take_piece(&mut self) -> Option<Piece> {
        let mut frozen = self.frozen.take()?;
        let piece = self.next_piece(&mut frozen);
        if piece.is_some() {
            self.frozen = Some(frozen);
        }
        piece
    }

    fn next_piece(&self, frozen: &mut Frozen) -> Option<Piece> {
        let mut piece = Piece::default();
        if frozen.cursor == Cursor::Nothing {
            frozen.cursor = Cursor::Grants(None);
            return Some(Piece { head: Some(frozen.head.clone()), ..piece });
        }
        match frozen.cursor {
            Cursor::Nothing => unreachable!("the head was handed out"),
            Cursor::Grants(after) => take_grants(frozen, after, &mut piece),
            Cursor::Inboxes(after) => self.take_inboxes(frozen, after, &mut piece),
            Cursor::Sessions(after) => self.take_sessions(frozen, after, &mut piece),
            Cursor::Images(after) => self.take_images(frozen, after, &mut piece),
            Cursor::Undelivered(after) => {
                self.take_undelivered(frozen, after, &mut piece);
                if piece.items() == 0 {
                    return None;
                }
            }
        }
        Some(piece)
    }

    fn take_inboxes(&self, frozen: &mut Frozen, after: InboxId, piece: &mut Piece) {
        let range = (Excluded(after), Included(InboxId(frozen.upto.0)));
        let live = self.inboxes.range(range).take(PIECE_ITEMS_MAX).map(|(&id, inbox)| (id, inbox_item(id, inbox)));
        let kept = frozen.inboxes.range((Excluded(after), Unbounded)).take(PIECE_ITEMS_MAX);
        // Kept copies replace the current items.
        let mut merged: BTreeMap<InboxId, InboxItem> = live.collect();
        merged.extend(kept.map(|(&id, item)| (id, item.clone())));
        piece.inboxes = merged.into_values().take(PIECE_ITEMS_MAX).collect();
        let Some(last) = piece.inboxes.last().map(|last| last.inbox) else {
            frozen.cursor = Cursor::Sessions(SessionId(0));
            return;
        };
        cut_upto(&mut frozen.inboxes, &last);
        frozen.cursor = Cursor::Inboxes(last);
    }

    fn take_sessions(&self, frozen: &mut Frozen, after: SessionId, piece: &mut Piece) {
        let range = (Excluded(after), Included(SessionId(frozen.upto.0)));
        let live = self.sessions.range(range).take(PIECE_ITEMS_MAX).map(|(&id, session)| session_item(id, session));
        let kept = frozen.sessions.range((Excluded(after), Unbounded)).take(PIECE_ITEMS_MAX);
        // Kept copies replace the current items.
        let mut merged: BTreeMap<SessionId, SessionItem> = live.map(|item| (item.session, item)).collect();
        merged.extend(kept.map(|(&id, item)| (id, item.clone())));
        piece.sessions = merged.into_values().take(PIECE_ITEMS_MAX).collect();
        let Some(last) = piece.sessions.last().map(|last| last.session) else {
            frozen.cursor = Cursor::Images(ImageId::default());
            return;
        };
        cut_upto(&mut frozen.sessions, &last);
        frozen.cursor = Cursor::Sessions(last);
    }

    fn take_images(&self, frozen: &mut Frozen, after: ImageId, piece: &mut Piece) {
        let range = after.session..=SessionId(frozen.upto.0);
        let live = self.sessions.range(range).flat_map(|(&session, state)| {
            let first = if session == after.session { Excluded(after.sequence) } else { Unbounded };
            let images = state.images.range((first, Unbounded));
            images.map(move |(&sequence, known)| (ImageId { session, sequence }, known))
        });
        // Looks at no more items than it hands out, so that it never takes long.
        let live: Vec<_> = live.take(PIECE_ITEMS_MAX).collect();
        let kept: Vec<_> = frozen.images.range((Excluded(after), Unbounded)).take(PIECE_ITEMS_MAX).collect();
        let mut merged: Vec<(ImageId, &Decided)> = live;
        merged.extend(kept.into_iter().map(|(&image, known)| (image, known)));
        merged.sort_unstable_by_key(|(image, _)| *image);
        merged.truncate(PIECE_ITEMS_MAX);
        piece.images = merged.iter().filter_map(|(image, known)| frozen.image_item(*image, known)).collect();
        let last = merged.last().map(|(image, _)| *image);
        let Some(last) = last else {
            frozen.cursor = Cursor::Undelivered(LogIndex(0));
            return;
        };
        cut_upto(&mut frozen.images, &last);
        frozen.cursor = Cursor::Images(last);
    }

    fn take_undelivered(&self, frozen: &mut Frozen, after: LogIndex, piece: &mut Piece) {
        let live = self.readies.range((Excluded(after), Included(frozen.upto))).take(PIECE_ITEMS_MAX);
        let kept = frozen.readies.range((Excluded(after), Unbounded)).take(PIECE_ITEMS_MAX);
        // Kept copies replace the current items.
        let merged: BTreeMap<LogIndex, &ReadyState> = live.chain(kept).map(|(&index, ready)| (index, ready)).collect();
        let item = |(index, ready): (LogIndex, &ReadyState)| UndeliveredItem {
            index,
            image: ready.image,
            fingerprint: ready.fingerprint,
            sender: ready.sender.clone(),
            description: ready.description.clone(),
            receivers: ready.receivers.as_slice().to_vec(),
            holders: ready.holders.whole.clone(),
            coming: ready.holders.coming.clone(),
            accepted_s: ready.accepted_s,
        };
        piece.undelivered = merged.into_iter().take(PIECE_ITEMS_MAX).map(item).collect();
        if let Some(last) = piece.undelivered.last() {
            frozen.cursor = Cursor::Undelivered(last.index);
            cut_upto(&mut frozen.readies, &last.index);
        }
    }
}

fn take_grants(frozen: &mut Frozen, after: Option<KeyId>, piece: &mut Piece) {
    let following = frozen.grants.range((after.map_or(Unbounded, Excluded), Unbounded));
    piece.grants = following.take(PIECE_ITEMS_MAX).map(|(_, grant)| Arc::clone(grant)).collect();
    let last = piece.grants.last().map(|last| last.key);
    frozen.cursor = if last.is_some() { Cursor::Grants(last) } else { Cursor::Inboxes(InboxId(0)) };
}

fn session_item(session: SessionId, state: &Session) -> SessionItem {
    let Session { sender, key, low_water, next, used_ms, .. } = state;
    SessionItem { session, sender: sender.clone(), key: *key, low_water: *low_water, next: *next, used_ms: *used_ms }
}

fn inbox_item(inbox: InboxId, state: &Inbox) -> InboxItem {
    let Inbox { name, acked, acked_record, seal, .. } = state;
    let seal = seal.as_deref().unwrap_or_default().to_owned();
    InboxItem { inbox, name: name.clone(), acked: *acked, acked_record: *acked_record, seal }
}

/// Removes the copies that were handed out.
fn cut_upto<K: Ord, V>(kept: &mut BTreeMap<K, V>, last: &K) {
    let mut rest = kept.split_off(last);
    rest.remove(last);
    *kept = rest;
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "frozen_test.rs"]
mod tests;
