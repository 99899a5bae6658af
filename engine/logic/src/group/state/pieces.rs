//! Freezes the state, and hands it out in the pieces of a snapshot. `frozen` keeps what changes meanwhile.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use proto::checksum::crc64;
use proto::codec::{Encoder, encode_piece};
use proto::grants::KeyId;
use proto::ids::{ImageId, InboxId, InboxSeq, LogIndex, SessionId};
use proto::snapshot::{Head, PIECE_ITEMS_MAX, Piece};
use proto::versions::Version;

use super::State;
use super::descriptions::Descriptions;
use super::frozen::{Cursor, Frozen, inbox_item};
use super::image_rows::KEPT;
use super::tables::{Tables, undelivered_item};
use crate::seam::limits::{PAGE_ROWS_MAX, ROW_BYTES, SNAPSHOT_ITEM_BYTES};
use crate::seam::mutant::Mutant;

impl State {
    /// Freezes the current state, to hand it out in pieces. One snapshot at a time, and only once the cluster is
    /// formed. Descriptions that are only on disk are empty in the pieces.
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
            is_paged: false,
            routes_revision: self.routes.revision,
            retain_ms: self.retain_ms,
            wall_ms: 0,
            is_new: self.is_new,
            has_own_images_max: self.has_own_images_max,
            has_own_bytes_max: self.has_own_bytes_max,
            capacities: self.capacities.values().copied().collect(),
            reports: self.reports.iter().map(|(&node, &reported)| (node, reported)).collect(),
        };
        self.readies.table.note_stored();
        self.places.note_stored();
        self.retained.table.note_stored();
        let mut tables = Tables {
            readies: self.readies.clone(),
            places: self.places.clone(),
            retained: self.retained.table.clone(),
            sessions: self.sessions.freeze(),
            descriptions: self.descriptions.freeze(),
        };
        if Mutant::SnapshotForgetsImages.is_planted() {
            tables.sessions.decisions = Default::default();
        }
        self.frozen = Some(Box::new(Frozen {
            upto: self.applied,
            head,
            is_torn: Mutant::SnapshotTorn.is_planted(),
            cursor: Cursor::Nothing,
            routes: self.routes.all.clone(),
            grants: Arc::clone(&self.grants),
            terms: Arc::clone(&self.terms),
            inboxes: BTreeMap::new(),
            tables,
            outs: BTreeMap::new(),
            spent: BTreeMap::new(),
            slips: BTreeMap::new(),
        }));
    }

    /// Freezes it for a snapshot in the format that the cluster uses. The pieces lack the tables that this returns.
    pub(crate) fn freeze_with_pages(&mut self) -> Tables {
        self.freeze();
        let frozen = self.frozen.as_mut().expect("it was frozen a line above");
        frozen.head.is_paged = self.enabled >= Version::PAGES;
        frozen.head.wall_ms = if frozen.head.is_paged { self.wall_ms } else { 0 };
        if frozen.head.is_paged { std::mem::take(&mut frozen.tables) } else { Tables::default() }
    }

    /// About how many bytes the next snapshot writes, beside pages of descriptions.
    pub fn snapshot_bytes(&self) -> u64 {
        let items = (1 + self.inboxes.len() + self.outs.images.len() + self.slips.items.len()) as u64;
        if self.enabled < Version::PAGES {
            return SNAPSHOT_ITEM_BYTES * (items + self.sessions.len() + self.readies.len());
        }
        let pages = self.descriptions.pages() + self.rows() / PAGE_ROWS_MAX as u64;
        let of_sessions = self.sessions.table.changed_rows() + self.sessions.decisions.changed_rows();
        let changed = of_sessions
            + self.readies.table.changed_rows()
            + self.places.changed_rows()
            + self.retained.table.changed_rows();
        SNAPSHOT_ITEM_BYTES * (items + self.numbered() + pages / 2) + 2 * ROW_BYTES * changed + self.route_bytes()
    }

    /// Bytes of the descriptions that no snapshot has taken out of memory.
    pub fn unstored_bytes(&self) -> u64 {
        self.descriptions.unstored_bytes()
    }

    /// The rows of all tables that a snapshot has.
    pub fn rows(&self) -> u64 {
        self.readies.len()
            + self.places.len()
            + self.retained_images()
            + self.sessions.len()
            + self.sessions.decisions.len()
    }

    /// How many values the numbers in them stand for.
    pub(super) fn numbered(&self) -> u64 {
        self.readies.parties.len() + self.readies.holders.len() + self.sessions.senders.len()
    }

    /// A checksum of everything but descriptions and reports of versions. Nodes that applied the same records have the same.
    pub fn digest(&self) -> u64 {
        let mut copy =
            State { frozen: None, reports: BTreeMap::new(), descriptions: Descriptions::default(), ..self.clone() };
        copy.freeze();
        let (mut encoder, mut bytes) = (Encoder::new(), Vec::new());
        while let Some(piece) = copy.take_piece() {
            bytes.extend_from_slice(encode_piece(&mut encoder, &piece));
        }
        let sums = self.inboxes.values().map(|inbox| [inbox.last.0, inbox.images, inbox.bytes]);
        bytes.extend(self.places.from([0, 0]).chain(sums).flatten().flat_map(u64::to_le_bytes));
        bytes.extend(self.retained.table.from([0, 0]).flatten().flat_map(u64::to_le_bytes));
        bytes
            .extend(self.readies.table.from([0]).flat_map(|row| row.into_iter().skip(KEPT)).flat_map(u64::to_le_bytes));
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
            _ if let Some((_, route)) = frozen.routes.pop_first() => piece.route = Some(route),
            Cursor::Grants(after) => take_grants(frozen, after, &mut piece),
            Cursor::Inboxes(after) => self.take_inboxes(frozen, after, &mut piece),
            Cursor::Sessions(after) => take_sessions(frozen, after, &mut piece),
            Cursor::Images(after) => take_images(frozen, after, &mut piece),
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
                take_undelivered(frozen, after, &mut piece);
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
        for item in piece.inboxes.iter_mut().filter(|_| !frozen.head.is_paged) {
            item.last = InboxSeq(0);
            item.bytes = 0;
        }
        frozen.cursor = piece.inboxes.last().map_or(Cursor::Sessions(SessionId(0)), |last| Cursor::Inboxes(last.inbox));
    }
}

fn take_sessions(frozen: &mut Frozen, after: SessionId, piece: &mut Piece) {
    piece.sessions = frozen.tables.sessions.after(after).take(PIECE_ITEMS_MAX).collect();
    frozen.cursor =
        piece.sessions.last().map_or(Cursor::Images(ImageId::default()), |last| Cursor::Sessions(last.session));
}

fn take_images(frozen: &mut Frozen, after: ImageId, piece: &mut Piece) {
    let following = frozen.tables.sessions.decided(after, SessionId(u64::MAX)).filter(|item| item.image > after);
    piece.images = following.take(PIECE_ITEMS_MAX).collect();
    frozen.cursor = piece.images.last().map_or(Cursor::Outs(Default::default()), |last| Cursor::Images(last.image));
}

fn take_undelivered(frozen: &mut Frozen, after: LogIndex, piece: &mut Piece) {
    for (index, ready) in frozen.tables.readies.from(LogIndex(after.0 + 1)).take(PIECE_ITEMS_MAX) {
        piece.undelivered.push(undelivered_item(index, &ready, frozen.tables.descriptions.get(ready.described)));
        frozen.cursor = Cursor::Undelivered(index);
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
