//! The table of images that wait, are retained, or own the bytes of a forward, keyed by record.
//!
//! | file | decides |
//! |---|---|
//! | `mod` | when an image's row is removed and its bytes are freed |
//! | `row` | the columns of a row |
//! | `descriptions` | which descriptions are in memory, and which on disk |
//! | `packed_descriptions` | the bytes of one page of them |

mod descriptions;
mod packed_descriptions;
pub(crate) mod row;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::copies::MISSING_PAGE;
use proto::description::Description;
use proto::ids::{Fingerprint, Holder, ImageId, Incarnation, LogIndex, NodeId, ObjectId};
use proto::limits::{IMAGE_BYTES_MAX, READY_INBOXES_MAX};

pub(crate) use self::descriptions::{DescriptionPage, Descriptions};
pub(crate) use self::packed_descriptions::PackedDescriptions;
use self::row::{
    COLUMNS, DESCRIBED, FLAGS, HOLDERS, INBOX, INPUT, ImageRow, LENGTH, OWNER, PARTIES, Parties, RECORD,
    RETAINED_COUNT, WAITING_COUNT,
};
pub(crate) use self::row::{ImageEntry, ReceiverInboxes};
use super::shared::{Freed, HolderList, Interned};
use crate::io::events::{Claim, RepairPriority};
use crate::io::mutant::Mutant;
use crate::io::page::PackedPage;
use crate::io::small_map::SmallMap;
use crate::io::table::PackedTable;

/// The images, one row each. A row stays while an inbox or a forward needs it, and its description as long as the row.
#[derive(Clone, Debug, Default)]
pub struct ImageTable {
    table: PackedTable<1, COLUMNS>,
    descriptions: Descriptions,
    // Senders and receivers, interned. Each is numbered by the record that had it first, so that a number in an old
    // page is never reused.
    parties: Interned<Parties>,
    holders: Interned<HolderList>,
    // Pairs of an earlier record and a later one.
    borrowed: PackedTable<2, 2>, // a description, and a row that may outlive its image
    forwards: PackedTable<2, 2>,
    results: PackedTable<2, 2>,
    descendants: PackedTable<2, 2>, // so a family holds together when an image in its middle has gone
    erasing: BTreeSet<LogIndex>,    // erased owners that still have forwards
    lost: BTreeSet<(ImageId, LogIndex)>, // owners without a holder, except notices of damage to senders
    counts: ImageCounts,
    bytes_by_holders: BTreeMap<u64, u64>, // of owners, by the number of their list
}

/// Running totals over all rows.
#[derive(Clone, Debug, Default)]
struct ImageCounts {
    /// The bytes of all images except forwards.
    bytes: u64,
    waiting: u64,
    damaged_waiting: u64,
    /// Damaged images that are retained, and wait nowhere.
    damaged_retained: u64,
}

impl ImageCounts {
    /// Adds or removes what depends on the inboxes that have an image.
    fn update_waits(&mut self, row: &ImageRow, is_lost: bool, is_added: bool) {
        let waits = row[WAITING_COUNT] > 0;
        update(&mut self.waiting, waits.into(), is_added);
        update(&mut self.damaged_waiting, (is_lost && waits).into(), is_added);
        update(&mut self.damaged_retained, (is_lost && !waits && row[RETAINED_COUNT] > 0).into(), is_added);
    }
}

impl ImageTable {
    /// The id and fingerprint of a record's image, if it still has a row.
    pub fn image_at(&self, index: LogIndex) -> Option<(ImageId, Fingerprint)> {
        self.get(index).map(|entry| (entry.id, entry.fingerprint))
    }

    /// The images that some receiver has not acknowledged, by record.
    pub fn undelivered(&self) -> impl Iterator<Item = (LogIndex, ImageId)> {
        self.from(LogIndex(0)).filter(|(_, entry)| entry.waiting_count > 0).map(|(index, entry)| (index, entry.id))
    }

    /// The images whose bytes are needed, by record: they or their forwards wait, or are retained.
    pub fn owners(&self) -> impl Iterator<Item = (LogIndex, ImageId)> {
        let owners = self.from(LogIndex(0)).filter(|(index, entry)| entry.owner == *index && !entry.is_erased);
        owners.map(|(index, entry)| (index, entry.id))
    }

    /// The number of undelivered images whose bytes no node has any more.
    pub fn damaged(&self) -> u64 {
        self.counts.damaged_waiting
    }

    /// The record of an image that is needed, and whose bytes no node has.
    pub fn lost_record_of(&self, image: ImageId) -> Option<LogIndex> {
        self.lost.range((image, LogIndex(0))..=(image, LogIndex(u64::MAX))).next().map(|(_, index)| *index)
    }

    /// The next page of images that are needed, and whose bytes no node has.
    pub fn lost_after(&self, after: ImageId) -> Vec<ObjectId> {
        let lost = self.lost.range((after, LogIndex(u64::MAX))..).filter_map(|(_, index)| self.image_at(*index));
        lost.map(|(image, fingerprint)| ObjectId { image, fingerprint }).take(MISSING_PAGE).collect()
    }

    /// Whether the image of this record was erased, and still has a row.
    pub fn is_erased(&self, record: LogIndex) -> bool {
        self.table.get([record.0]).is_some_and(|row| row::is_erased(&self.owner_row(row)))
    }

    /// Who has the bytes of this record, if they are still needed.
    pub fn holders_of(&self, index: LogIndex) -> Option<&[Holder]> {
        Some(&self.holders.get(self.owner_row(self.table.get([index.0])?)[HOLDERS]).complete)
    }

    /// Whether this core is getting the bytes of this record.
    pub fn is_incoming(&self, index: LogIndex, holder: &Holder) -> bool {
        self.get(index).is_some_and(|entry| entry.holders.incoming.contains(holder))
    }

    /// Whether this core has the bytes of this record, or is getting them.
    pub fn is_holder(&self, index: LogIndex, holder: &Holder) -> bool {
        self.get(index).is_some_and(|entry| entry.holders.all().any(|other| other == *holder))
    }

    /// How many undelivered images each node stores.
    pub fn stored_per_node(&self) -> Vec<(NodeId, u64)> {
        let mut stored: SmallMap<NodeId, u64> = SmallMap::new();
        for (holders, count) in self.holder_lists() {
            let nodes: BTreeSet<NodeId> = holders.complete.iter().map(|holder| holder.address.node).collect();
            for node in nodes {
                *stored.entry(node).or_default() += count;
            }
        }
        stored.into_iter().collect()
    }

    /// How many images each node is getting as new copies.
    pub fn incoming_per_node(&self) -> SmallMap<NodeId, u64> {
        let mut coming = SmallMap::new();
        for (holders, count) in self.holder_lists() {
            for holder in &holders.incoming {
                *coming.entry(holder.address.node).or_default() += count;
            }
        }
        coming
    }

    /// The claims on a node among up to `count` rows from `from` on, and the record at which to continue if rows are
    /// left.
    pub(crate) fn claims(
        &self,
        node: NodeId,
        incarnation: Incarnation,
        from: LogIndex,
        count: usize,
        urgency_of: impl Fn(LogIndex, &ImageEntry) -> RepairPriority,
    ) -> (Vec<(Holder, Claim)>, Option<LogIndex>) {
        let mut claims = Vec::new();
        let mut rows = self.from(from);
        for (index, row) in rows.by_ref().take(count) {
            let ImageEntry { id, fingerprint, ref holders, .. } = row;
            for holder in
                holders.all().filter(|holder| holder.address.node == node && holder.incarnation == incarnation)
            {
                let is_new_copy = holders.incoming.contains(&holder);
                claims.push((
                    holder,
                    Claim { image: id, fingerprint, index, is_new_copy, priority: urgency_of(index, &row) },
                ));
            }
        }
        (claims, rows.next().map(|(index, _)| index))
    }

    pub(crate) fn len(&self) -> u64 {
        self.table.len()
    }

    /// The bytes of all images except forwards.
    pub(crate) fn bytes(&self) -> u64 {
        self.counts.bytes
    }

    /// The number of images for which some receiver waits.
    pub(crate) fn waiting(&self) -> u64 {
        self.counts.waiting
    }

    /// The number of images that are only retained, and whose bytes are lost.
    pub(crate) fn damaged_retained(&self) -> u64 {
        self.counts.damaged_retained
    }

    /// The number of interned values that rows refer to.
    pub(crate) fn interned_count(&self) -> u64 {
        self.parties.len() + self.holders.len()
    }

    pub(crate) fn get(&self, index: LogIndex) -> Option<ImageEntry> {
        self.table.get([index.0]).map(|row| self.decode(row))
    }

    /// The row of an image that is in some inbox. Panics if there is none.
    pub(crate) fn at(&self, index: LogIndex) -> ImageEntry {
        self.get(index).expect("an image in an inbox has its row")
    }

    /// The length of an image that is in some inbox. Panics if it has no row.
    pub(crate) fn length_of(&self, index: LogIndex) -> u64 {
        self.table.get([index.0]).expect("an image in an inbox has its row")[LENGTH]
    }

    /// The image that has the bytes of this one.
    pub(crate) fn owner_of(&self, index: LogIndex) -> Option<ImageEntry> {
        Some(self.decode(self.owner_row(self.table.get([index.0])?)))
    }

    /// The length of an image that is in some inbox; `None` if it is damaged.
    pub(crate) fn intact_length(&self, index: LogIndex) -> Option<u64> {
        let row = self.table.get([index.0])?;
        if self.holders.get(self.owner_row(row)[HOLDERS]).complete.is_empty() { None } else { Some(row[LENGTH]) }
    }

    pub(crate) fn is_damaged(&self, index: LogIndex) -> bool {
        self.intact_length(index).is_none()
    }

    pub(crate) fn forwards_of(&self, owner: LogIndex) -> impl Iterator<Item = LogIndex> {
        self.forwards.range([owner.0, 0], [owner.0, u64::MAX]).map(|pair| LogIndex(pair[1]))
    }

    pub(crate) fn results_of(&self, input: LogIndex) -> impl Iterator<Item = LogIndex> {
        self.results.range([input.0, 0], [input.0, u64::MAX]).map(|pair| LogIndex(pair[1]))
    }

    /// The images of these records, and those that name one of them as owner, input or ancestor. Ascending from
    /// `first`, and each once.
    pub(crate) fn derived_from(&self, records: &[LogIndex], first: u64) -> impl Iterator<Item = LogIndex> + use<'_> {
        let next = move |record: u64, first: u64| {
            let descendants = if Mutant::EraseStopsAtGaps.is_planted() { None } else { Some(&self.descendants) };
            let tables = [&self.forwards, &self.results].into_iter().chain(descendants);
            let later = tables.filter_map(|pairs| Some(pairs.range([record, first], [record, u64::MAX]).next()?[1]));
            let own = if record >= first && self.table.get([record]).is_some() { Some(record) } else { None };
            Some((own.or_else(|| later.min())?, record))
        };
        let mut heads: BTreeSet<(u64, u64)> = records.iter().filter_map(|record| next(record.0, first)).collect();
        std::iter::from_fn(move || {
            let &(found, _) = heads.first()?;
            while let Some(&(_, record)) = heads.first().filter(|(other, _)| *other == found) {
                heads.pop_first();
                heads.extend(next(record, found + 1));
            }
            Some(LogIndex(found))
        })
    }

    /// The first image of the family that this one belongs to.
    pub(crate) fn ancestor_of(&self, index: LogIndex) -> Option<LogIndex> {
        let owner = self.owner_of(index)?;
        Some(owner.ancestor.or(owner.input).unwrap_or(owner.owner))
    }

    /// An erased owner that still has forwards.
    pub(crate) fn first_erasing(&self) -> Option<LogIndex> {
        self.erasing.first().copied()
    }

    pub(crate) fn from(&self, first: LogIndex) -> impl Iterator<Item = (LogIndex, ImageEntry)> {
        self.table.from([first.0]).map(|row| (LogIndex(row[RECORD]), self.decode(row)))
    }

    /// The distinct lists of holders, each with the number of its images.
    pub(crate) fn holder_lists(&self) -> impl Iterator<Item = (&HolderList, u64)> {
        self.holders.in_use()
    }

    /// The distinct lists of holders, each with the bytes of its images.
    pub(crate) fn holder_list_bytes(&self) -> impl Iterator<Item = (&HolderList, u64)> {
        self.bytes_by_holders.iter().map(|(number, bytes)| (&**self.holders.get(*number), *bytes))
    }

    /// Whether an image has a holder on this node, or is getting one.
    pub(crate) fn has_holder_on(&self, node: NodeId) -> bool {
        self.holder_lists().any(|(holders, _)| holders.all().any(|holder| holder.address.node == node))
    }

    pub(crate) fn table(&self) -> &PackedTable<1, COLUMNS> {
        &self.table
    }

    pub(crate) fn decode(&self, row: ImageRow) -> ImageEntry {
        row::decode(row, self.parties.get(row[PARTIES]), self.holders.get(row[HOLDERS]).clone())
    }

    pub(crate) fn descriptions(&self) -> &Descriptions {
        &self.descriptions
    }

    /// For the code that moves descriptions between memory and disk.
    pub(crate) fn descriptions_mut(&mut self) -> &mut Descriptions {
        &mut self.descriptions
    }

    /// The records in this range whose descriptions some row needs. Neither sorted nor distinct.
    pub(crate) fn described(&self, first: LogIndex, last: LogIndex) -> impl Iterator<Item = LogIndex> {
        described(&self.table, &self.borrowed, first, last)
    }

    /// Adds an image with a description of its own.
    pub(crate) fn insert(&mut self, index: LogIndex, image: ImageEntry, description: &Description) {
        self.insert_row(index, &ImageEntry { described: index, ..image });
        self.descriptions.push(index, description);
    }

    /// Adds an image that shares the description of another row.
    pub(crate) fn insert_sharing(&mut self, index: LogIndex, image: &ImageEntry) {
        self.insert_row(index, image);
        self.descriptions.hold(&[image.described]).expect("the other row has it");
    }

    /// Notes that the image waits in one inbox fewer, which may retain it instead. Returns its length.
    pub(crate) fn end_wait(&mut self, index: LogIndex, is_retained: bool, freed: &mut Vec<Freed>) -> u64 {
        let old = self.table.get([index.0]).expect("an image in an inbox has its row");
        let mut new = old;
        new[WAITING_COUNT] -= 1;
        new[RETAINED_COUNT] += u64::from(is_retained);
        // Writing a row that is about to go would often have its whole page packed anew.
        if !self.is_used(index, new[WAITING_COUNT] + new[RETAINED_COUNT]) {
            self.remove(index, freed);
            return new[LENGTH];
        }
        self.table.insert(new);
        let is_lost = self.is_lost(&self.owner_row(new));
        self.counts.update_waits(&old, is_lost, false);
        self.counts.update_waits(&new, is_lost, true);
        let is_over = new[WAITING_COUNT] == 0;
        let early_free = if new[RETAINED_COUNT] > 0 { Mutant::FreeWhileRetained } else { Mutant::FreeWhileForwarded };
        if Mutant::FreeAtFirstAck.is_planted() || is_over && early_free.is_planted() {
            freed.push(self.freed(&new));
        } else if is_over {
            freed.push(Freed { image: row::id_of(&new), index, holders: Arc::default() });
        }
        new[LENGTH]
    }

    /// Notes that one inbox fewer retains the image. Returns its length.
    pub(crate) fn end_retention(&mut self, index: LogIndex, freed: &mut Vec<Freed>) -> u64 {
        let entry = self.change(index, |row| row[RETAINED_COUNT] -= 1);
        if !Mutant::TrimKeepsBytes.is_planted() {
            self.remove_if_unused(index, &entry, freed);
        }
        entry.fingerprint.length
    }

    /// Removes a row that no inbox and no forward needs, and then its owner likewise. Returns whether it did.
    pub(crate) fn remove_if_unused(&mut self, index: LogIndex, entry: &ImageEntry, freed: &mut Vec<Freed>) -> bool {
        let is_unused = !self.is_used(index, u64::from(entry.waiting_count + entry.retained_count));
        if is_unused {
            self.remove(index, freed);
        }
        is_unused
    }

    /// Removes a row, and then its owner if that is unused.
    fn remove(&mut self, index: LogIndex, freed: &mut Vec<Freed>) {
        let row = self.table.remove([index.0]).expect("the caller looked at it");
        freed.push(self.freed(&row));
        self.update_counts(&row, false);
        self.update_relations(&row, false);
        self.parties.release(row[PARTIES]);
        self.holders.release(row[HOLDERS]);
        let record = LogIndex(index.0 - row[DESCRIBED]);
        self.descriptions.release(record, |first, last| described(&self.table, &self.borrowed, first, last));
        if row[OWNER] != 0 {
            let owner = LogIndex(index.0 - row[OWNER]);
            self.remove_if_unused(owner, &self.at(owner), freed);
        }
    }

    /// Tells the holders of a row to free its bytes.
    fn freed(&self, row: &ImageRow) -> Freed {
        let holders = self.holders.get(row[HOLDERS]).all().collect();
        Freed { image: row::id_of(row), index: LogIndex(row[RECORD]), holders }
    }

    pub(crate) fn set_holders(&mut self, index: LogIndex, holders: &HolderList) {
        let mut number = self.holders.hold(holders, 0);
        self.change(index, |row| std::mem::swap(&mut row[HOLDERS], &mut number));
        self.holders.release(number);
    }

    /// Marks a row as erased. It has neither holders nor an owner afterwards.
    pub(crate) fn erase(&mut self, index: LogIndex) {
        self.change(index, |row| {
            row[OWNER] = 0;
            row[FLAGS] |= 1;
        });
        self.set_holders(index, &HolderList::default());
        self.update_erasing(index);
    }

    /// Marks a result that is about to be erased alone: see `ImageEntry::is_withdrawn`.
    pub(crate) fn mark_withdrawn(&mut self, index: LogIndex) {
        let mut row = self.table.get([index.0]).expect("the caller looked at it");
        self.update_relations(&row, false);
        row[FLAGS] = (row[INPUT] << 1) | (row[FLAGS] & 1);
        self.table.insert(row);
        self.update_relations(&row, true);
    }

    /// A copy for a snapshot. The methods `take_parties`, `take_holders` and `take_page` empty it.
    pub(crate) fn freeze(&mut self) -> ImageTable {
        self.table.mark_stored();
        self.descriptions.close_page();
        self.clone()
    }

    pub(crate) fn take_parties(&mut self) -> Option<(u64, Parties)> {
        self.parties.take_first()
    }

    pub(crate) fn take_holders(&mut self) -> Option<(u64, HolderList)> {
        self.holders.take_first()
    }

    pub(crate) fn take_page(&mut self) -> Option<Arc<PackedPage<COLUMNS>>> {
        self.table.take_page()
    }

    pub(crate) fn restore_parties(&mut self, number: u64, parties: Parties) -> Option<()> {
        self.parties.restore(number, parties)
    }

    pub(crate) fn restore_holders(&mut self, number: u64, holders: HolderList) -> Option<()> {
        self.holders.restore(number, holders)
    }

    /// Checks and adds a page of the snapshot at `upto`. Returns its stamp and its rows.
    pub(crate) fn restore_page(&mut self, bytes: &[u8], upto: LogIndex) -> Option<(u64, Vec<ImageRow>)> {
        let (stamp, rows) = self.table.push_page(bytes)?;
        let described = rows.iter().map(|row| if row[RECORD] <= upto.0 { self.restore(row) } else { None });
        let described = described.collect::<Option<Vec<LogIndex>>>()?;
        self.descriptions.hold(&described)?;
        Some((stamp, rows))
    }

    /// Checks and counts a row of a page that was loaded. Returns the record with its description.
    fn restore(&mut self, row: &ImageRow) -> Option<LogIndex> {
        let has_holders = self.holders.hold_number(row[HOLDERS])?.all().next().is_some();
        let (_, receivers) = self.parties.hold_number(row[PARTIES])?;
        let has_owner = || self.table.get([row[RECORD] - row[OWNER]]).is_some_and(|owner| owner[OWNER] == 0);
        let is_valid = (row[INBOX] == 0) != receivers.is_empty()
            && (1..=IMAGE_BYTES_MAX).contains(&row[LENGTH])
            && row[WAITING_COUNT].saturating_add(row[RETAINED_COUNT]) <= READY_INBOXES_MAX as u64
            && [DESCRIBED, OWNER, INPUT].iter().all(|&column| row[column] < row[RECORD])
            && row::ancestor_distance(row) < row[RECORD]
            && (row[OWNER] == 0 || !has_holders && has_owner());
        if !is_valid {
            return None;
        }
        self.update_counts(row, true);
        self.update_relations(row, true);
        Some(LogIndex(row[RECORD] - row[DESCRIBED]))
    }

    fn insert_row(&mut self, index: LogIndex, image: &ImageEntry) {
        let several = match &image.receivers {
            ReceiverInboxes::One(_) => Arc::default(),
            ReceiverInboxes::Many(inboxes) => inboxes.clone(),
        };
        let parties = self.parties.hold(&(image.sender.clone(), several), index.0);
        let row = row::encode(index, image, parties, self.holders.hold(&image.holders, 0));
        self.table.insert(row);
        self.update_counts(&row, true);
        self.update_relations(&row, true);
    }

    /// Changes the counts or marks of a row.
    fn change(&mut self, index: LogIndex, change: impl FnOnce(&mut ImageRow)) -> ImageEntry {
        let old = self.table.get([index.0]).expect("the caller looked at it");
        let mut new = old;
        change(&mut new);
        // Whether a forward counts as damaged follows from its owner.
        let mut forwards = Vec::new();
        if self.is_lost(&old) != self.is_lost(&new) {
            forwards.extend(self.forwards_of(index).filter_map(|forward| self.table.get([forward.0])));
        }
        for row in forwards.iter().chain([&old]) {
            self.update_counts(row, false);
        }
        self.table.insert(new);
        for row in forwards.iter().chain([&new]) {
            self.update_counts(row, true);
        }
        if old[OWNER] != new[OWNER] {
            self.update_relations(&old, false);
            self.update_relations(&new, true);
        }
        self.decode(new)
    }

    /// Whether a row is needed, if its image waits or is retained in so many inboxes.
    fn is_used(&self, index: LogIndex, inboxes: u64) -> bool {
        inboxes > 0 || self.forwards_of(index).next().is_some()
    }

    fn owner_row(&self, row: ImageRow) -> ImageRow {
        if row[OWNER] == 0 {
            row
        } else {
            self.table.get([row[RECORD] - row[OWNER]]).expect("an owner outlives its forwards")
        }
    }

    fn is_lost(&self, owner: &ImageRow) -> bool {
        !row::is_erased(owner) && self.holders.get(owner[HOLDERS]).complete.is_empty()
    }

    fn update_counts(&mut self, row: &ImageRow, is_added: bool) {
        let is_lost = self.is_lost(&self.owner_row(*row));
        if is_lost && row[OWNER] == 0 && row[DESCRIBED] == 0 {
            let pair = (row::id_of(row), LogIndex(row[RECORD]));
            if is_added {
                self.lost.insert(pair);
            } else {
                self.lost.remove(&pair);
            }
        }
        let bytes = if row[OWNER] == 0 { row[LENGTH] } else { 0 };
        let held = self.bytes_by_holders.entry(row[HOLDERS]).or_default();
        update(held, bytes, is_added);
        if *held == 0 {
            self.bytes_by_holders.remove(&row[HOLDERS]);
        }
        update(&mut self.counts.bytes, bytes, is_added);
        self.counts.update_waits(row, is_lost, is_added);
    }

    /// Updates the indexes from an image to its forwards, results and descendants.
    fn update_relations(&mut self, row: &ImageRow, is_added: bool) {
        let borrowed = if row[DESCRIBED] == row[OWNER] { 0 } else { row[DESCRIBED] };
        for (pairs, distance) in [
            (&mut self.borrowed, borrowed),
            (&mut self.forwards, row[OWNER]),
            (&mut self.results, row[INPUT]),
            (&mut self.descendants, row::ancestor_distance(row)),
        ] {
            let pair = [row[RECORD] - distance, row[RECORD]];
            if distance != 0 {
                if is_added {
                    pairs.insert(pair);
                } else {
                    pairs.remove(pair);
                }
            }
        }
        if row[OWNER] != 0 && row::is_erased(&self.owner_row(*row)) {
            self.update_erasing(LogIndex(row[RECORD] - row[OWNER]));
        }
    }

    fn update_erasing(&mut self, owner: LogIndex) {
        let has_forwards = self.forwards_of(owner).next().is_some();
        if has_forwards {
            self.erasing.insert(owner);
        } else {
            self.erasing.remove(&owner);
        }
    }
}

fn update(sum: &mut u64, count: u64, is_added: bool) {
    *sum = if is_added { *sum + count } else { *sum - count };
}

fn described(
    table: &PackedTable<1, COLUMNS>,
    borrowed: &PackedTable<2, 2>,
    first: LogIndex,
    last: LogIndex,
) -> impl Iterator<Item = LogIndex> {
    let own = table.range([first.0], [last.0]).filter(|row| row[DESCRIBED] == 0).map(|row| row[RECORD]);
    own.chain(borrowed.range([first.0, 0], [last.0, u64::MAX]).map(|row| row[0])).map(LogIndex)
}
