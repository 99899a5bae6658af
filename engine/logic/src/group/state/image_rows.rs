//! The table of images, by record. `encode` has the order of its columns, which is a part of the format.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::description::Description;
use proto::ids::{Fingerprint, ImageId, InboxId, LogIndex, Sequence, SessionId};
use proto::limits::{IMAGE_BYTES_MAX, READY_INBOXES_MAX};

use super::interned::Interned;
use super::items::{Holders, ReadyState, Receivers};
use crate::seam::table::Table;

pub(super) const COLUMNS: usize = 17;
pub(super) type ImageRow = [u64; COLUMNS];

pub(super) const RECORD: usize = 0;
pub(super) const SESSION: usize = 1;
pub(super) const SEQUENCE: usize = 2;
pub(super) const LENGTH: usize = 3;
pub(super) const PARTIES: usize = 5;
const INBOX: usize = 6;
const HOLDERS: usize = 7;
pub(super) const LEFT: usize = 8;
pub(super) const ACCEPTED: usize = 9;
/// By how much the record with the image's description is earlier.
const DESCRIBED: usize = 11;
pub(super) const KEPT: usize = 12;
/// By how much the record of its owner is earlier.
const OWNER: usize = 13;
/// The same for its input; 0 if it is no result.
const INPUT: usize = 14;
/// The file's time in seconds; 1 if it has none, and 0 if only the description tells.
pub(super) const MODIFIED: usize = 15;
const ERASED: usize = 16;

/// The sender of an image, and its receivers if it has several.
pub(super) type Parties = (Arc<str>, Arc<[InboxId]>);

/// See the top of this file.
#[derive(Clone, Debug, Default)]
pub(super) struct ImageRows {
    pub table: Table<1, COLUMNS>,
    // Numbered by the record that had them first, so that a number in an old page never stands for others.
    pub parties: Interned<Parties>,
    pub holders: Interned<Holders>,
    // Pairs of an earlier record and a later one.
    borrowed: Table<2, 2>, // a description, and a row that may outlive its image
    forwards: Table<2, 2>,
    results: Table<2, 2>,
    pub erasing: BTreeSet<LogIndex>, // erased owners that still have forwards
    counts: Counts,
}

/// Bytes of all owners; rows that wait; damaged ones that wait; damaged ones that are only retained.
type Counts = [u64; 4];

impl ImageRows {
    pub fn len(&self) -> u64 {
        self.table.len()
    }

    /// Of all images but forwards.
    pub fn bytes(&self) -> u64 {
        self.counts[0]
    }

    /// The images for which some receiver waits.
    pub fn waiting(&self) -> u64 {
        self.counts[1]
    }

    /// Those of them whose bytes are lost.
    pub fn damaged_waiting(&self) -> u64 {
        self.counts[2]
    }

    pub fn damaged_retained(&self) -> u64 {
        self.counts[3]
    }

    pub fn get(&self, index: LogIndex) -> Option<ReadyState> {
        self.table.get([index.0]).map(|row| self.decode(row))
    }

    /// An image that is in some inbox.
    pub fn at(&self, index: LogIndex) -> ReadyState {
        self.get(index).expect("an image in an inbox has its row")
    }

    pub fn holders_of(&self, index: LogIndex) -> Option<&Holders> {
        Some(self.holders.get(self.owner_row(self.table.get([index.0])?)[HOLDERS]))
    }

    /// The image that has the bytes of this one.
    pub fn owner_of(&self, index: LogIndex) -> Option<ReadyState> {
        Some(self.decode(self.owner_row(self.table.get([index.0])?)))
    }

    pub fn forwards_of(&self, owner: LogIndex) -> impl Iterator<Item = LogIndex> {
        self.forwards.range([owner.0, 0], [owner.0, u64::MAX]).map(|pair| LogIndex(pair[1]))
    }

    pub fn results_of(&self, input: LogIndex) -> impl Iterator<Item = LogIndex> {
        self.results.range([input.0, 0], [input.0, u64::MAX]).map(|pair| LogIndex(pair[1]))
    }

    pub fn from(&self, first: LogIndex) -> impl Iterator<Item = (LogIndex, ReadyState)> {
        self.table.from([first.0]).map(|row| (LogIndex(row[0]), self.decode(row)))
    }

    /// The records in this range whose descriptions some row needs. Neither sorted nor distinct.
    pub fn described(&self, first: LogIndex, last: LogIndex) -> impl Iterator<Item = LogIndex> {
        let own = self.table.range([first.0], [last.0]).filter(|row| row[DESCRIBED] == 0).map(|row| row[0]);
        own.chain(self.borrowed.range([first.0, 0], [last.0, u64::MAX]).map(|row| row[0])).map(LogIndex)
    }

    pub fn insert(&mut self, index: LogIndex, ready: &ReadyState) {
        let row = self.encode(index, ready);
        self.table.insert(row);
        self.count(&row, true);
        self.link(&row, true);
    }

    /// Changes the counts or marks of a row.
    pub fn change(&mut self, index: LogIndex, change: impl FnOnce(&mut ImageRow)) -> ReadyState {
        let old = self.table.get([index.0]).expect("the caller looked at it");
        let mut new = old;
        change(&mut new);
        // Whether a forward counts as damaged follows from its owner.
        let mut forwards = Vec::new();
        if self.is_lost(&old) != self.is_lost(&new) {
            forwards.extend(self.forwards_of(index).filter_map(|forward| self.table.get([forward.0])));
        }
        forwards.iter().chain([&old]).for_each(|row| self.count(row, false));
        self.table.insert(new);
        forwards.iter().chain([&new]).for_each(|row| self.count(row, true));
        if old[OWNER] != new[OWNER] {
            self.link(&old, false);
            self.link(&new, true);
        }
        self.decode(new)
    }

    /// Removes a row that has no forwards.
    pub fn remove(&mut self, index: LogIndex) {
        let row = self.table.remove([index.0]).expect("the caller looked at it");
        self.count(&row, false);
        self.link(&row, false);
        self.parties.release(row[PARTIES]);
        self.holders.release(row[HOLDERS]);
    }

    pub fn set_holders(&mut self, index: LogIndex, holders: &Holders) {
        let mut number = self.holders.hold(holders, 0);
        self.change(index, |row| std::mem::swap(&mut row[HOLDERS], &mut number));
        self.holders.release(number);
    }

    /// Marks a row. It has neither holders nor an owner afterwards.
    pub fn erase(&mut self, index: LogIndex) {
        self.change(index, |row| {
            row[OWNER] = 0;
            row[ERASED] = 1;
        });
        self.set_holders(index, &Holders::default());
        self.note_erasing(index);
    }

    /// Checks and counts a row of a page that was loaded. Returns the record with its description.
    pub fn restore(&mut self, row: &ImageRow) -> Option<LogIndex> {
        let has_holders = self.holders.hold_number(row[HOLDERS])?.all().next().is_some();
        let (_, receivers) = self.parties.hold_number(row[PARTIES])?;
        let has_owner = || self.table.get([row[RECORD] - row[OWNER]]).is_some_and(|owner| owner[OWNER] == 0);
        let is_sane = (row[INBOX] == 0) != receivers.is_empty()
            && (1..=IMAGE_BYTES_MAX).contains(&row[LENGTH])
            && row[LEFT].saturating_add(row[KEPT]) <= READY_INBOXES_MAX as u64
            && [DESCRIBED, OWNER, INPUT].iter().all(|&column| row[column] < row[RECORD])
            && (row[OWNER] == 0 || !has_holders && has_owner());
        if !is_sane {
            return None;
        }
        self.count(row, true);
        self.link(row, true);
        Some(LogIndex(row[RECORD] - row[DESCRIBED]))
    }

    fn owner_row(&self, row: ImageRow) -> ImageRow {
        if row[OWNER] == 0 {
            row
        } else {
            self.table.get([row[RECORD] - row[OWNER]]).expect("an owner outlives its forwards")
        }
    }

    fn is_lost(&self, owner: &ImageRow) -> bool {
        owner[ERASED] == 0 && self.holders.get(owner[HOLDERS]).whole.is_empty()
    }

    fn count(&mut self, row: &ImageRow, is_added: bool) {
        let is_lost = self.is_lost(&self.owner_row(*row));
        let waits = row[LEFT] > 0;
        let bytes = if row[OWNER] == 0 { row[LENGTH] } else { 0 };
        let counts = [bytes, waits.into(), (is_lost && waits).into(), (is_lost && !waits && row[KEPT] > 0).into()];
        for (sum, count) in self.counts.iter_mut().zip(counts) {
            *sum = if is_added { *sum + count } else { *sum - count };
        }
    }

    /// Keeps the pairs.
    fn link(&mut self, row: &ImageRow, is_added: bool) {
        let borrowed = if row[DESCRIBED] == row[OWNER] { 0 } else { row[DESCRIBED] };
        for (pairs, distance) in
            [(&mut self.borrowed, borrowed), (&mut self.forwards, row[OWNER]), (&mut self.results, row[INPUT])]
        {
            let pair = [row[RECORD] - distance, row[RECORD]];
            if distance != 0 {
                _ = if is_added { pairs.insert(pair) } else { pairs.remove(pair) };
            }
        }
        if row[OWNER] != 0 && self.owner_row(*row)[ERASED] != 0 {
            self.note_erasing(LogIndex(row[RECORD] - row[OWNER]));
        }
    }

    fn note_erasing(&mut self, owner: LogIndex) {
        let has_forwards = self.forwards_of(owner).next().is_some();
        _ = if has_forwards { self.erasing.insert(owner) } else { self.erasing.remove(&owner) };
    }

    fn encode(&mut self, index: LogIndex, ready: &ReadyState) -> ImageRow {
        let (inbox, several) = match &ready.receivers {
            Receivers::One(inbox) => (inbox.0, Arc::default()),
            Receivers::Many(inboxes) => (0, inboxes.clone()),
        };
        [
            index.0,
            ready.image.session.0,
            ready.image.sequence.0,
            ready.fingerprint.length,
            ready.fingerprint.checksum,
            self.parties.hold(&(ready.sender.clone(), several), index.0),
            inbox,
            self.holders.hold(&ready.holders, 0),
            ready.left.into(),
            ready.accepted_s.into(),
            ready.log_ms,
            index.0 - ready.described.0,
            ready.kept.into(),
            index.0 - ready.owner.0,
            ready.input.map_or(0, |input| index.0 - input.0),
            ready.modified,
            ready.is_erased.into(),
        ]
    }

    pub fn decode(&self, row: ImageRow) -> ReadyState {
        decode(row, self.parties.get(row[PARTIES]), self.holders.get(row[HOLDERS]).clone())
    }
}

/// A row, given what its numbers stand for.
pub(super) fn decode(row: ImageRow, (sender, several): &Parties, holders: Arc<Holders>) -> ReadyState {
    let [index, session, sequence, length, checksum, _, inbox, _, left, accepted_s, log_ms, described, ..] = row;
    ReadyState {
        image: ImageId { session: SessionId(session), sequence: Sequence(sequence) },
        fingerprint: Fingerprint { length, checksum },
        sender: sender.clone(),
        described: LogIndex(index.saturating_sub(described)),
        holders,
        receivers: if inbox == 0 { Receivers::Many(several.clone()) } else { Receivers::One(InboxId(inbox)) },
        left: left as u32,
        accepted_s: accepted_s as u32,
        log_ms,
        kept: row[KEPT] as u32,
        owner: LogIndex(index.saturating_sub(row[OWNER])),
        input: (row[INPUT] != 0).then(|| LogIndex(index.saturating_sub(row[INPUT]))),
        modified: row[MODIFIED],
        is_erased: row[ERASED] != 0,
    }
}

/// See `MODIFIED`.
pub(super) fn modified_of(description: &Description) -> u64 {
    description.details().modified_ns().map_or(1, |ns| u64::try_from(ns / 1_000_000_000).unwrap_or(0))
}
