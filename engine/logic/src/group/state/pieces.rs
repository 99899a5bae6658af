//! Freezes the state, and hands it out in the pieces of a snapshot. `frozen` keeps what changes meanwhile.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use proto::checksum::crc64;
use proto::codec::{Encoder, encode_piece};
use proto::grants::KeyId;
use proto::ids::{ImageId, InboxId, LogIndex, SessionId};
use proto::snapshot::{Head, PIECE_ITEMS_MAX, Piece, UndeliveredItem};

use super::State;
use super::frozen::{Cursor, Frozen, inbox_item, session_item};
use super::items::{Decided, ReadyState};
use crate::seam::mutant::Mutant;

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
            postponed: self.postponed.of_cluster,
            chain: self.chain.last(),
            checkpoints: self.chain.checkpoints().to_vec(),
            reports: self.reports.iter().map(|(&node, &reported)| (node, reported)).collect(),
        };
        self.frozen = Some(Box::new(Frozen {
            upto: self.applied,
            head,
            is_torn: Mutant::SnapshotTorn.is_planted(),
            forgets_images: Mutant::SnapshotForgetsImages.is_planted(),
            cursor: Cursor::Nothing,
            grants: Arc::clone(&self.grants),
            terms: Arc::clone(&self.terms),
            inboxes: BTreeMap::new(),
            sessions: BTreeMap::new(),
            images: BTreeMap::new(),
            readies: BTreeMap::new(),
            outs: BTreeMap::new(),
            spent: BTreeMap::new(),
            slips: BTreeMap::new(),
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
        match frozen.cursor {
            Cursor::Nothing => (piece.head, frozen.cursor) = (Some(frozen.head.clone()), Cursor::Grants(None)),
            Cursor::Grants(after) => take_grants(frozen, after, &mut piece),
            Cursor::Inboxes(after) => self.take_inboxes(frozen, after, &mut piece),
            Cursor::Sessions(after) => self.take_sessions(frozen, after, &mut piece),
            Cursor::Images(after) => self.take_images(frozen, after, &mut piece),
            Cursor::Outs(after) => {
                let last = take_changing(&self.outs.images, &mut frozen.outs, after, &mut piece.outs);
                frozen.cursor = last.map_or(Cursor::Spent(Default::default()), Cursor::Outs);
                if Mutant::SnapshotForgetsAttempts.is_planted() {
                    piece.outs.iter_mut().for_each(|out| out.work.attempts = 0);
                }
            }
            Cursor::Spent(after) => {
                let last = take_changing(&self.outs.spent, &mut frozen.spent, after, &mut piece.spent);
                frozen.cursor = last.map_or(Cursor::Slips(0), Cursor::Spent);
            }
            Cursor::Slips(after) => {
                let last = take_changing(&self.slips.items, &mut frozen.slips, after, &mut piece.slips);
                frozen.cursor = last.map_or(Cursor::Undelivered(LogIndex(0)), Cursor::Slips);
            }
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
        let live = self.inboxes.range((Excluded(after), Included(InboxId(frozen.upto.0))));
        piece.inboxes = take_next(live.map(|(&id, inbox)| (id, inbox_item(id, inbox))), &mut frozen.inboxes, after);
        frozen.cursor = piece.inboxes.last().map_or(Cursor::Sessions(SessionId(0)), |last| Cursor::Inboxes(last.inbox));
    }

    fn take_sessions(&self, frozen: &mut Frozen, after: SessionId, piece: &mut Piece) {
        let live = self.sessions.range((Excluded(after), Included(SessionId(frozen.upto.0))));
        piece.sessions = take_next(live.map(|(&id, known)| (id, session_item(id, known))), &mut frozen.sessions, after);
        frozen.cursor =
            piece.sessions.last().map_or(Cursor::Images(ImageId::default()), |last| Cursor::Sessions(last.session));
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
            frozen.cursor = Cursor::Outs(Default::default());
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
            log_ms: ready.log_ms,
        };
        piece.undelivered = merged.into_iter().take(PIECE_ITEMS_MAX).map(item).collect();
        if let Some(last) = piece.undelivered.last() {
            frozen.cursor = Cursor::Undelivered(last.index);
            cut_upto(&mut frozen.readies, &last.index);
        }
    }
}

/// The items of the next piece: the `live` ones after `after`, replaced and completed by the `kept` copies.
fn take_next<K: Ord + Copy, V: Clone>(
    live: impl Iterator<Item = (K, V)>,
    kept: &mut BTreeMap<K, V>,
    after: K,
) -> Vec<V> {
    let copies = kept.range((Excluded(after), Unbounded)).take(PIECE_ITEMS_MAX).map(|(&key, item)| (key, item.clone()));
    let merged: BTreeMap<K, V> = live.take(PIECE_ITEMS_MAX).chain(copies).collect();
    if let Some(last) = merged.keys().take(PIECE_ITEMS_MAX).next_back() {
        cut_upto(kept, last);
    }
    merged.into_values().take(PIECE_ITEMS_MAX).collect()
}

/// As `take_next`, of items that may have been created since. Returns the last key that it looked at.
fn take_changing<K: Ord + Copy, V: Clone>(
    live: &BTreeMap<K, V>,
    kept: &mut BTreeMap<K, Option<V>>,
    after: K,
    items: &mut Vec<V>,
) -> Option<K> {
    let live = live.range((Excluded(after), Unbounded)).take(PIECE_ITEMS_MAX).map(|(&key, item)| (key, Some(item)));
    let copies =
        kept.range((Excluded(after), Unbounded)).take(PIECE_ITEMS_MAX).map(|(&key, item)| (key, item.as_ref()));
    let merged: BTreeMap<K, Option<&V>> = live.chain(copies).collect();
    items.extend(merged.values().take(PIECE_ITEMS_MAX).flatten().map(|&item| item.clone()));
    let last = *merged.keys().take(PIECE_ITEMS_MAX).next_back()?;
    cut_upto(kept, &last);
    Some(last)
}

fn take_grants(frozen: &mut Frozen, after: Option<KeyId>, piece: &mut Piece) {
    let following = frozen.grants.range((after.map_or(Unbounded, Excluded), Unbounded));
    piece.grants = following.take(PIECE_ITEMS_MAX).map(|(_, grant)| Arc::clone(grant)).collect();
    piece.terms = piece.grants.iter().filter_map(|grant| frozen.terms.get(&grant.key).copied()).collect();
    let last = piece.grants.last().map(|last| last.key);
    frozen.cursor = if last.is_some() { Cursor::Grants(last) } else { Cursor::Inboxes(InboxId(0)) };
}

/// Removes the copies that were handed out.
fn cut_upto<K: Ord, V>(kept: &mut BTreeMap<K, V>, last: &K) {
    let mut rest = kept.split_off(last);
    rest.remove(last);
    *kept = rest;
}
