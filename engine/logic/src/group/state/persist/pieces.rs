//! Serialises the state for a snapshot: freezes it, then hands it out piece by piece while further records are applied.

use proto::checksum::crc64;
use proto::codec::{Encoder, encode_piece};
use proto::ids::{InboxId, InboxSeq, LogIndex, SessionId};
use proto::postponed_limits::ALL_INBOXES;
use proto::snapshot::{SnapshotHead, SnapshotPiece};
use proto::time::millis;

use super::frozen::{FrozenState, FrozenTables, SnapshotCursor};
use crate::group::state::State;
use crate::group::state::cluster::ClusterConfig;
use crate::group::state::images::Descriptions;
use crate::group::state::images::row::RETAINED_COUNT;
use crate::group::state::shared::ApplyRule;
use crate::io::limits::{PAGE_ROWS_MAX, ROW_BYTES, SNAPSHOT_ITEM_BYTES};

impl State {
    /// Freezes the current state, to hand it out in pieces. One snapshot at a time, and only once the cluster is
    /// formed. Descriptions that are only on disk are empty in the pieces.
    pub fn freeze(&mut self) {
        assert!(self.frozen.is_none(), "one snapshot at a time");
        self.leases.freeze();
        self.key_queues.freeze();
        self.deduplication.freeze();
        self.audit_trail.freeze();
        let tables = FrozenTables {
            images: self.images.freeze(),
            places: self.inboxes.freeze(),
            retained: self.history.freeze(),
            sessions: self.sessions.freeze(),
        };
        self.frozen = Some(Box::new(FrozenState {
            upto: self.applied,
            head: self.head(),
            cursor: SnapshotCursor::Nothing,
            routes: self.routes.all().clone(),
            keys: self.keys.clone(),
            tables,
        }));
    }

    /// Freezes the state for a snapshot in the format that the cluster uses. The pieces lack the tables that this
    /// returns.
    pub(crate) fn freeze_with_pages(&mut self) -> FrozenTables {
        self.freeze();
        let is_paged = ApplyRule::PagedSnapshots.applies_in(self.enabled());
        let frozen = self.frozen.as_mut().expect("it was frozen a line above");
        frozen.head.is_paged = is_paged;
        frozen.head.wall_ms = if is_paged { self.wall_time.as_millis() } else { 0 };
        if is_paged { std::mem::take(&mut frozen.tables) } else { FrozenTables::default() }
    }

    /// Releases the frozen state, because the snapshot was abandoned.
    pub fn thaw(&mut self) {
        self.frozen = None;
        self.inboxes.thaw();
        self.leases.thaw();
        self.key_queues.thaw();
        self.deduplication.thaw();
        self.audit_trail.thaw();
        self.history.thaw();
    }

    /// The next piece of the state as it was at `freeze`, perhaps without items; `None` after the last one.
    pub fn take_piece(&mut self) -> Option<SnapshotPiece> {
        let mut frozen = self.frozen.take()?;
        let piece = self.next_piece(&mut frozen);
        if piece.is_some() {
            self.frozen = Some(frozen);
        }
        piece
    }

    /// About how many bytes the next snapshot writes, beside pages of descriptions.
    pub fn snapshot_bytes(&self) -> u64 {
        let items = 1 + self.inboxes.len() + self.leases.all().len() as u64 + self.deduplication.len();
        let items = items + self.audit_trail.len() + self.history.finishers() + self.leases.remembered_outputs();
        let order_keys = self.key_queues.busy_keys() + self.key_queues.index().idle_keys() as u64;
        let items = items + (order_keys + self.key_queues.images()) / 4; // These items are small.
        if !ApplyRule::PagedSnapshots.applies_in(self.enabled()) {
            return SNAPSHOT_ITEM_BYTES * (items + self.sessions.len() + self.images.len());
        }
        let interned = self.images.interned_count() + self.sessions.senders();
        let pages = self.descriptions().pages() + self.rows() / PAGE_ROWS_MAX as u64;
        let changed = self.sessions.changed_rows()
            + self.images.table().changed_rows()
            + self.inboxes.places().changed_rows()
            + self.history.table().changed_rows();
        SNAPSHOT_ITEM_BYTES * (items + interned + pages / 2) + 2 * ROW_BYTES * changed + self.routes.bytes()
    }

    /// Bytes of the descriptions that no snapshot has taken out of memory.
    pub fn unstored_bytes(&self) -> u64 {
        self.images.descriptions().unstored_bytes()
    }

    /// The rows of all tables that a snapshot has.
    pub fn rows(&self) -> u64 {
        self.images.len()
            + self.inboxes.places().len()
            + self.history.images()
            + self.sessions.len()
            + self.sessions.decisions()
    }

    /// A checksum of everything but descriptions and reports of versions. Nodes that applied the same records have the
    /// same.
    pub fn digest(&self) -> u64 {
        let mut copy = self.clone();
        copy.thaw();
        copy.forget_version_reports();
        *copy.descriptions_mut() = Descriptions::default();
        copy.freeze();
        let mut encoder = Encoder::new();
        let mut bytes = Vec::new();
        while let Some(piece) = copy.take_piece() {
            bytes.extend_from_slice(encode_piece(&mut encoder, &piece));
        }
        let sums = self.inboxes.from(InboxId(0)).map(|(_, inbox)| [inbox.last.0, inbox.images, inbox.bytes]);
        bytes.extend(self.inboxes.places().from([0, 0]).chain(sums).flatten().flat_map(u64::to_le_bytes));
        bytes.extend(self.history.table().from([0, 0]).flatten().flat_map(u64::to_le_bytes));
        bytes.extend(
            self.images
                .table()
                .from([0])
                .flat_map(|row| row.into_iter().skip(RETAINED_COUNT))
                .flat_map(u64::to_le_bytes),
        );
        crc64(&bytes)
    }

    fn head(&self) -> SnapshotHead {
        let &ClusterConfig {
            copies,
            image_bytes_max,
            gone_s,
            voters,
            inbox_max,
            is_new,
            has_own_images_max,
            has_own_bytes_max,
            repair_rate_min,
        } = self.cluster.config();
        let (forgotten, forgotten_ms) = self.audit_trail.forgotten();
        let has_highest_deleted = ApplyRule::HighestDeleted.applies_in(self.enabled());
        SnapshotHead {
            highest_deleted: if has_highest_deleted { self.inboxes.highest_deleted() } else { LogIndex(0) },
            forgotten,
            forgotten_ms,
            cluster: self.cluster.id(),
            copies,
            image_bytes_max,
            log_time_ms: self.log_time.as_millis(),
            ring: self.ring().clone(),
            rejoined: self.members().rejoined(),
            links: self.links.all().to_vec(),
            down: self.members().down().collect(),
            gone_s,
            voters,
            inbox_images_max: inbox_max.images,
            inbox_bytes_max: inbox_max.bytes,
            removed: self.members().removed(),
            enabled: self.enabled(),
            postponed: self.inboxes.postponed_of(ALL_INBOXES),
            chain: self.checksum_chain.last(),
            checkpoints: self.checksum_chain.checkpoints().to_vec(),
            timelines: self.timelines.all().collect(),
            elections: self.elections.all().collect(),
            directory: self.timelines.directory(),
            restored: self.timelines.restored(),
            is_paged: false,
            routes_revision: self.routes.revision(),
            retain_ms: millis(self.history.default_retention()),
            archives: self.history.archives().to_vec(),
            wall_ms: 0,
            is_new,
            has_own_images_max,
            has_own_bytes_max,
            repair_rate_min,
            capacities: self.cluster.capacities().values().copied().collect(),
            reports: self.cluster.versions().reports(),
        }
    }

    fn next_piece(&mut self, frozen: &mut FrozenState) -> Option<SnapshotPiece> {
        let mut piece = SnapshotPiece::default();
        match frozen.cursor {
            SnapshotCursor::Nothing => {
                piece.head = Some(frozen.head.clone());
                frozen.cursor = SnapshotCursor::Grants(None);
            }
            _ if let Some((_, route)) = frozen.routes.pop_first() => piece.route = Some(route),
            SnapshotCursor::Grants(after) => frozen.take_grants(after, &mut piece),
            SnapshotCursor::Inboxes => self.take_inboxes(frozen, &mut piece),
            SnapshotCursor::Sessions(after) => frozen.take_sessions(after, &mut piece),
            SnapshotCursor::Images(after) => frozen.take_images(after, &mut piece),
            SnapshotCursor::Dispatched if let Some(dispatched) = self.leases.take_frozen() => {
                piece.attempted = dispatched
            }
            // Another cursor would add an empty piece, and so change the digests of old states.
            SnapshotCursor::Dispatched if let Some(outputs) = self.leases.take_frozen_outputs() => {
                piece.outputs = outputs
            }
            SnapshotCursor::Dispatched if let Some(keys) = self.key_queues.take_frozen_keys() => {
                piece.order_keys = keys
            }
            SnapshotCursor::Dispatched if let Some(places) = self.key_queues.take_frozen_places() => {
                piece.ordered_places = places
            }
            SnapshotCursor::Dispatched => frozen.cursor = SnapshotCursor::Spent,
            SnapshotCursor::Spent if let Some(spent) = self.leases.take_frozen_spent() => piece.spent = spent,
            SnapshotCursor::Spent => frozen.cursor = SnapshotCursor::DedupRecords,
            SnapshotCursor::DedupRecords if let Some(dedup_records) = self.deduplication.take_frozen() => {
                piece.dedup_records = dedup_records
            }
            SnapshotCursor::DedupRecords => frozen.cursor = SnapshotCursor::Events,
            SnapshotCursor::Events if let Some(events) = self.audit_trail.take_frozen() => piece.events = events,
            SnapshotCursor::Events => frozen.cursor = SnapshotCursor::Finishers,
            SnapshotCursor::Finishers if let Some(finishers) = self.history.take_frozen() => {
                piece.finishers = finishers
            }
            SnapshotCursor::Finishers => frozen.cursor = SnapshotCursor::Undelivered(LogIndex(0)),
            SnapshotCursor::Undelivered(after) => {
                frozen.take_undelivered(after, &mut piece);
                if piece.items() == 0 {
                    return None;
                }
            }
        }
        Some(piece)
    }

    fn take_inboxes(&mut self, frozen: &mut FrozenState, piece: &mut SnapshotPiece) {
        piece.inboxes = self.inboxes.take_frozen(frozen.upto);
        if !frozen.head.is_paged {
            for item in &mut piece.inboxes {
                item.last = InboxSeq(0);
                item.bytes = 0;
            }
        }
        if piece.inboxes.is_empty() {
            frozen.cursor = SnapshotCursor::Sessions(SessionId(0));
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "pieces_test.rs"]
pub(super) mod tests;
