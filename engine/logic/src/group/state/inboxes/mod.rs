//! The receivers' inboxes: their names and rules, and which record waits at which place.
//!
//! | file | decides |
//! |---|---|
//! | `mod` | registering, and the places of images |
//! | `inbox` | when one inbox is over a limit |
//! | `postponed` | changes of limits that begin later |
//! | `deleted` | which images left lately without being received |

mod deleted;
mod inbox;
mod postponed;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use proto::history::Retention;
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::postponed_limits::PostponedChange;
use proto::rules::Rules;
use proto::snapshot::{InboxExtras, InboxItem};
use proto::time::LogTime;

use self::deleted::RecentDeletions;
pub(crate) use self::inbox::StoredInbox;
use super::shared::{CowMap, InboxPlace, id_at};
use crate::io::mutant::Mutant;
use crate::io::table::PackedTable;

/// All inboxes. Each counts the images and bytes of its places. Records ascend with their places.
#[derive(Clone, Debug, Default)]
pub struct InboxTable {
    all: CowMap<InboxId, StoredInbox>,
    places: PackedTable<2, 3>, // inbox, place, record
    postponed_for_all: Option<PostponedChange>,
    deleted: RecentDeletions,
    // Indexes.
    names: BTreeMap<Arc<str>, InboxId>,
    pools: Arc<BTreeMap<Arc<str>, bool>>,
    sealed: Arc<BTreeSet<Arc<str>>>,
    deleting: BTreeSet<InboxId>, // those whose rules delete images
    postponing: BTreeSet<InboxId>,
    postponed_times: BTreeSet<(LogTime, InboxId)>,
}

/// Why an image leaves its inbox without being received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeletionReason {
    Expired,
    Dropped,
    /// By an undo. Nothing is lost, so it is not counted.
    Withdrawn,
}

impl InboxTable {
    /// The inbox of a client, and the last place that it acknowledged.
    pub fn inbox_of(&self, name: &str) -> Option<(InboxId, InboxSeq)> {
        let inbox = self.id_of(name)?;
        Some((inbox, self.at(inbox).acked))
    }

    /// The receiver that an inbox belongs to.
    pub fn name_of(&self, inbox: InboxId) -> Option<&str> {
        self.get(inbox).map(|inbox| &*inbox.name)
    }

    /// Every inbox with its receiver.
    pub fn all_names(&self) -> impl Iterator<Item = (InboxId, &Arc<str>)> {
        self.names.iter().map(|(name, inbox)| (*inbox, name))
    }

    /// The public key of a client for which images are sealed; empty if it has none, or there is no such client.
    pub fn seal_of(&self, name: &str) -> &str {
        self.id_of(name).map_or("", |inbox| self.at(inbox).seal())
    }

    /// The last place of an inbox that was given to an image; 0 if none was.
    pub fn last_of(&self, inbox: InboxId) -> Option<InboxSeq> {
        self.get(inbox).map(|inbox| inbox.last)
    }

    /// The last place of an inbox that was acknowledged; 0 if none was.
    pub fn acked_of(&self, inbox: InboxId) -> Option<InboxSeq> {
        self.get(inbox).map(|inbox| inbox.acked)
    }

    /// Whether any of these acknowledgements would change anything.
    pub fn acks_advance(&self, upto: &[(InboxId, InboxSeq)]) -> bool {
        upto.iter().any(|&(inbox, seq)| self.acked_of(inbox).is_some_and(|acked| seq > acked))
    }

    /// The given acknowledgements, as far as they are applied.
    pub fn acked(&self, upto: &[(InboxId, InboxSeq)]) -> Vec<(InboxId, InboxSeq)> {
        upto.iter().filter_map(|&(inbox, seq)| Some((inbox, seq.min(self.acked_of(inbox)?)))).collect()
    }

    /// Whether an inbox has an image at this place.
    pub fn is_waiting(&self, inbox: InboxId, seq: InboxSeq) -> bool {
        self.record_at((inbox, seq)).is_some()
    }

    /// The rules of an inbox; none if there is no such inbox.
    pub fn rules_of(&self, inbox: InboxId) -> Rules {
        self.get(inbox).map_or_else(Rules::default, StoredInbox::rules)
    }

    /// What an inbox was told to retain; `None` if it has the cluster's default.
    pub fn retention_of(&self, inbox: InboxId) -> Option<Retention> {
        self.get(inbox)?.retention()
    }

    /// Whether this inbox is a pool.
    pub fn is_pool(&self, inbox: InboxId) -> bool {
        self.get(inbox).is_some_and(StoredInbox::is_pool)
    }

    /// What a pool is ordered by; `None` for any other inbox.
    pub fn order_of(&self, inbox: InboxId) -> Option<&str> {
        self.get(inbox)?.order_by.as_deref()
    }

    /// The names of all pools, each with whether it is ordered by a key.
    pub fn pools(&self) -> &Arc<BTreeMap<Arc<str>, bool>> {
        &self.pools
    }

    /// The names of the receivers that have a public key.
    pub fn sealed(&self) -> &Arc<BTreeSet<Arc<str>>> {
        &self.sealed
    }

    /// The inboxes whose rules delete images.
    pub fn deleting(&self) -> &BTreeSet<InboxId> {
        &self.deleting
    }

    /// As `deleting`, but only the ids above `after`.
    pub fn deleting_after(&self, after: InboxId) -> impl Iterator<Item = InboxId> {
        self.deleting.range((Excluded(after), Unbounded)).copied()
    }

    /// For how many receivers the images of these records were deleted, as far as this node remembers.
    pub fn deleted(&self, records: &[LogIndex]) -> u32 {
        records.iter().map(|&record| self.deleted.count(record)).sum()
    }

    pub(crate) fn len(&self) -> u64 {
        self.all.len() as u64
    }

    pub(crate) fn id_of(&self, name: &str) -> Option<InboxId> {
        self.names.get(name).copied()
    }

    pub(crate) fn get(&self, id: InboxId) -> Option<&StoredInbox> {
        self.all.get(&id)
    }

    /// The inbox with this id. Panics if there is none.
    pub(crate) fn at(&self, id: InboxId) -> &StoredInbox {
        &self.all[&id]
    }

    pub(crate) fn from(&self, first: InboxId) -> impl DoubleEndedIterator<Item = (InboxId, &StoredInbox)> {
        self.all.range(first..).map(|(&id, inbox)| (id, inbox))
    }

    /// The names that begin with `prefix` and come after `after`.
    pub(crate) fn names_after<'a>(
        &'a self,
        prefix: &'a str,
        after: &str,
    ) -> impl Iterator<Item = (&'a str, InboxId)> + use<'a> {
        let first = if after < prefix { Included(prefix) } else { Excluded(after) };
        let all = self.names.range::<str, _>((first, Unbounded)).map(|(name, &inbox)| (&**name, inbox));
        all.take_while(move |(name, _)| name.starts_with(prefix))
    }

    pub(crate) fn places(&self) -> &PackedTable<2, 3> {
        &self.places
    }

    /// The places of an inbox after `after` that have an image, and its record.
    pub(crate) fn places_after(&self, inbox: InboxId, after: InboxSeq) -> impl Iterator<Item = (InboxSeq, LogIndex)> {
        let rows = self.places.range([inbox.0, after.0.saturating_add(1)], [inbox.0, u64::MAX]);
        rows.map(|[_, place, record]| (InboxSeq(place), LogIndex(record)))
    }

    pub(crate) fn record_at(&self, at: InboxPlace) -> Option<LogIndex> {
        let (inbox, place) = at;
        self.places.get([inbox.0, place.0]).map(|[_, _, record]| LogIndex(record))
    }

    pub(crate) fn was_deleted(&self, inbox: InboxId, record: LogIndex) -> bool {
        self.deleted.contains(inbox, record)
    }

    /// Returns the inbox of that name, and creates it if needed. An empty `seal` leaves its public key as it is.
    pub(crate) fn register(&mut self, index: LogIndex, name: &str, seal: &str) -> InboxId {
        let seal = if seal.is_empty() { None } else { Some(seal.into()) };
        if let Some(id) = self.id_of(name) {
            if seal.is_some() {
                self.inbox_mut(id).seal = seal;
                self.index_seal(id);
            }
            return id;
        }
        let id = InboxId(id_at(index, Mutant::InboxIdTwice));
        let name: Arc<str> = name.into();
        self.names.insert(name.clone(), id);
        self.all.insert(id, StoredInbox { name, seal, ..StoredInbox::default() });
        self.index_seal(id);
        id
    }

    /// Removes an inbox in which nothing waits.
    pub(crate) fn unregister(&mut self, id: InboxId) {
        self.set_postponed(id, None);
        let inbox = self.all.remove(id).expect("the caller looked at it");
        assert!(inbox.images == 0 && inbox.bytes == 0, "{id} is removed with {} images", inbox.images);
        self.names.remove(&inbox.name);
        self.deleting.remove(&id);
        if inbox.is_pool() {
            Arc::make_mut(&mut self.pools).remove(&inbox.name);
        }
        if inbox.seal.is_some() {
            Arc::make_mut(&mut self.sealed).remove(&inbox.name);
        }
    }

    /// Changes the rules of an inbox. A pool stays a pool, whatever `is_pool` says.
    pub(crate) fn configure(&mut self, id: InboxId, is_pool: bool, change: Rules, now: LogTime) {
        let extra = self.extra_mut(id, now);
        extra.is_pool |= is_pool;
        extra.rules = extra.rules.changed_by(change);
        self.correct_postponed(id, change);
        self.index_rules(id);
    }

    /// Orders a pool that has had no image, or is ordered that way already. An empty `order_by` changes nothing.
    pub(crate) fn set_order(&mut self, id: InboxId, order_by: &str) {
        if !order_by.is_empty() {
            self.inbox_mut(id).order_by = Some(order_by.into());
            self.index_rules(id);
        }
    }

    pub(crate) fn set_retention(&mut self, id: InboxId, retention: Option<Retention>, now: LogTime) {
        self.extra_mut(id, now).retention = retention;
    }

    /// Gives an image the next place of an inbox.
    pub(crate) fn push(&mut self, id: InboxId, record: LogIndex, length: u64) {
        let inbox = self.inbox_mut(id);
        inbox.last.0 += 1;
        let place = inbox.last;
        self.insert((id, place), record, length);
    }

    /// Puts an image at a place that was given before.
    pub(crate) fn insert(&mut self, at: InboxPlace, record: LogIndex, length: u64) {
        let (id, place) = at;
        let inbox = self.inbox_mut(id);
        inbox.images += 1;
        inbox.bytes += length;
        self.places.insert([id.0, place.0, record.0]);
    }

    /// Advances `acked` past the first image of the queue, which keeps its place. Returns its record.
    pub(crate) fn dequeue(&mut self, place: InboxPlace) -> LogIndex {
        let record = self.record_at(place).expect("the caller found an image");
        let inbox = self.inbox_mut(place.0);
        inbox.acked = place.1;
        inbox.acked_record = record;
        record
    }

    /// Empties a place. `release` gets its record, and returns the image's length.
    pub(crate) fn remove(&mut self, at: InboxPlace, release: impl FnOnce(LogIndex) -> u64) {
        let (id, place) = at;
        let [.., record] = self.places.remove([id.0, place.0]).expect("the caller found an image");
        let inbox = self.inbox_mut(id);
        inbox.images -= 1;
        inbox.bytes -= release(LogIndex(record));
    }

    /// Counts and remembers an image that was deleted without being received.
    pub(crate) fn count_deleted(&mut self, id: InboxId, record: LogIndex, why: DeletionReason, now: LogTime) {
        let extra = self.extra_mut(id, now);
        extra.expired += u64::from(why == DeletionReason::Expired);
        extra.dropped += u64::from(why == DeletionReason::Dropped);
        self.remember_deleted(id, record);
    }

    /// Counts an erased image that keeps its place in the inbox.
    pub(crate) fn add_erased(&mut self, id: InboxId, length: u64, now: LogTime) {
        let extra = self.extra_mut(id, now);
        extra.erased_images += 1;
        extra.erased_bytes += length;
    }

    /// Undoes `add_erased` when the image leaves. An image that an earlier version erased was never counted.
    pub(crate) fn remove_erased(&mut self, id: InboxId, length: u64) {
        if let Some(extra) = &mut self.inbox_mut(id).extra {
            extra.erased_images = extra.erased_images.saturating_sub(1);
            extra.erased_bytes = if extra.erased_images == 0 { 0 } else { extra.erased_bytes.saturating_sub(length) };
        }
    }

    /// No image with a later record was deleted.
    pub(crate) fn highest_deleted(&self) -> LogIndex {
        self.deleted.highest()
    }

    pub(crate) fn may_have_forgotten_deletion(&self, record: LogIndex) -> bool {
        self.deleted.may_have_forgotten(record)
    }

    /// `ApplyRule::HighestDeleted` begins at this record.
    pub(crate) fn align_deleted(&mut self, applied: LogIndex) {
        self.deleted.align(applied);
    }

    pub(crate) fn restore_deleted(&mut self, highest: LogIndex) {
        self.deleted = RecentDeletions::restore(highest);
    }

    pub(crate) fn remember_deleted(&mut self, id: InboxId, record: LogIndex) {
        self.deleted.insert(id, record);
    }

    /// Acknowledges places that were never given. Only a mutant calls this.
    pub(crate) fn skip_to(&mut self, id: InboxId, place: InboxSeq) {
        let inbox = self.inbox_mut(id);
        inbox.acked = inbox.acked.max(place);
        inbox.last = inbox.last.max(place);
    }

    /// Freezes the inboxes for `take_frozen`, and returns their places.
    pub(crate) fn freeze(&mut self) -> PackedTable<2, 3> {
        self.all.freeze();
        self.places.mark_stored();
        self.places.clone()
    }

    pub(crate) fn thaw(&mut self) {
        self.all.thaw();
    }

    /// The next inboxes as they were frozen at `upto`; none after the last.
    pub(crate) fn take_frozen(&mut self, upto: LogIndex) -> Vec<InboxItem> {
        let frozen = self.all.take_frozen().into_iter().flatten().filter(|(id, _)| id.0 <= upto.0);
        let items: Vec<InboxItem> = frozen.map(|(id, inbox)| inbox.into_item(id)).collect();
        // Inboxes that were registered since the freeze have the highest ids.
        if items.is_empty() {
            self.thaw();
        }
        items
    }

    /// Adds an inbox of a snapshot. `None` if its name is taken.
    pub(crate) fn restore(&mut self, mut item: InboxItem) -> Option<()> {
        let id = item.inbox;
        let postponed = item.extra.as_mut().and_then(|extra| extra.postponed.take());
        if self.names.insert(item.name.clone(), id).is_some() {
            return None;
        }
        self.all.insert(id, StoredInbox::from_item(item));
        self.index_rules(id);
        self.index_seal(id);
        self.set_postponed(id, postponed);
        Some(())
    }

    /// Checks and adds a page of places. `is_dispatched` says which places may lie at or below `acked`. Returns the
    /// page's stamp and rows.
    pub(crate) fn restore_page(
        &mut self,
        bytes: &[u8],
        is_dispatched: impl Fn(InboxPlace) -> bool,
    ) -> Option<(u64, Vec<[u64; 3]>)> {
        let (stamp, rows) = self.places.push_page(bytes)?;
        for rows in rows.chunk_by(|one, next| one[0] == next[0]) {
            let id = InboxId(rows[0][0]);
            let inbox = self.all.get_mut(id)?;
            inbox.images += rows.len() as u64;
            let mut places = rows.iter().map(|row| InboxSeq(row[1]));
            if !places.all(|place| place <= inbox.last && (place > inbox.acked || is_dispatched((id, place)))) {
                return None;
            }
        }
        Some((stamp, rows))
    }

    /// What a snapshot would restore.
    #[cfg(test)]
    pub(crate) fn without_deleted(&self) -> InboxTable {
        InboxTable { deleted: RecentDeletions::default(), ..self.clone() }
    }

    fn inbox_mut(&mut self, id: InboxId) -> &mut StoredInbox {
        self.all.get_mut(id).expect("the caller found it")
    }

    fn extra_mut(&mut self, id: InboxId, now: LogTime) -> &mut InboxExtras {
        let since_ms = now.as_millis();
        self.inbox_mut(id).extra.get_or_insert_with(|| Box::new(InboxExtras { since_ms, ..InboxExtras::default() }))
    }

    fn index_seal(&mut self, id: InboxId) {
        let inbox = &self.all[&id];
        if inbox.seal.is_some() && !self.sealed.contains(&inbox.name) {
            Arc::make_mut(&mut self.sealed).insert(inbox.name.clone());
        }
    }

    /// Adds an inbox to the indexes that its kind and its rules call for.
    fn index_rules(&mut self, id: InboxId) {
        let inbox = &self.all[&id];
        if inbox.is_pool() && self.pools.get(&inbox.name) != Some(&inbox.order_by.is_some()) {
            Arc::make_mut(&mut self.pools).insert(inbox.name.clone(), inbox.order_by.is_some());
        }
        if inbox.rules().deletes() {
            self.deleting.insert(id);
        } else {
            self.deleting.remove(&id);
        }
    }
}
