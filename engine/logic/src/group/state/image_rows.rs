//! The table of undelivered images, by record. `encode` has the order of its columns, which is a part of the format.

use std::sync::Arc;

use proto::ids::{Fingerprint, ImageId, InboxId, LogIndex, Sequence, SessionId};
use proto::limits::{IMAGE_BYTES_MAX, READY_INBOXES_MAX};

use super::interned::Interned;
use super::items::{Holders, ReadyState, Receivers};
use crate::seam::table::Table;

pub(super) type ImageRow = [u64; 12];

pub(super) const LENGTH: usize = 3;
pub(super) const PARTIES: usize = 5;
const INBOX: usize = 6;
const HOLDERS: usize = 7;
pub(super) const LEFT: usize = 8;
/// By how much the record with the image's description is earlier.
const DESCRIBED: usize = 11;

/// The sender of an image, and its receivers if it has several.
pub(super) type Parties = (Arc<str>, Arc<[InboxId]>);

/// See the top of this file.
#[derive(Clone, Debug, Default)]
pub(super) struct ImageRows {
    pub table: Table<1, 12>,
    // Numbered by the record that had them first, so that a number in an old page never stands for others.
    pub parties: Interned<Parties>,
    pub holders: Interned<Holders>,
    noticed: Table<2, 2>, // a damaged image's record, and that of the notice to its sender
    bytes: u64,
}

impl ImageRows {
    pub fn len(&self) -> u64 {
        self.table.len()
    }

    /// Of all images.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn get(&self, index: LogIndex) -> Option<ReadyState> {
        self.table.get([index.0]).map(|row| self.decode(row))
    }

    /// An image that is in some inbox.
    pub fn at(&self, index: LogIndex) -> ReadyState {
        self.get(index).expect("an image in an inbox has its row")
    }

    pub fn holders_of(&self, index: LogIndex) -> Option<&Holders> {
        Some(self.holders.get(self.table.get([index.0])?[HOLDERS]))
    }

    pub fn from(&self, first: LogIndex) -> impl Iterator<Item = (LogIndex, ReadyState)> {
        self.table.from([first.0]).map(|row| (LogIndex(row[0]), self.decode(row)))
    }

    /// The records in this range whose descriptions some row needs. Neither sorted nor distinct.
    pub fn described(&self, first: LogIndex, last: LogIndex) -> impl Iterator<Item = LogIndex> {
        let own = self.table.range([first.0], [last.0]).filter(|row| row[DESCRIBED] == 0).map(|row| row[0]);
        own.chain(self.noticed.range([first.0, 0], [last.0, u64::MAX]).map(|row| row[0])).map(LogIndex)
    }

    pub fn insert(&mut self, index: LogIndex, ready: &ReadyState) {
        let row = self.encode(index, ready);
        self.count(&row);
        self.table.insert(row);
    }

    /// One receiver less waits for the image. After the last one the row is gone.
    pub fn leave(&mut self, index: LogIndex) -> ReadyState {
        let mut row = self.table.get([index.0]).expect("an image in an inbox has its row");
        row[LEFT] -= 1;
        let ready = self.decode(row);
        if ready.left > 0 {
            self.table.insert(row);
            return ready;
        }
        self.table.remove([index.0]);
        self.noticed.remove([ready.described.0, index.0]);
        self.parties.release(row[PARTIES]);
        self.holders.release(row[HOLDERS]);
        self.bytes -= row[LENGTH];
        ready
    }

    pub fn set_holders(&mut self, index: LogIndex, holders: &Holders) {
        let mut row = self.table.get([index.0]).expect("the caller looked at it");
        self.holders.release(row[HOLDERS]);
        row[HOLDERS] = self.holders.hold(holders, 0);
        self.table.insert(row);
    }

    /// Checks and counts a row of a page that was loaded. Returns the record with its description.
    pub fn restore(&mut self, row: &ImageRow) -> Option<LogIndex> {
        self.holders.hold_number(row[HOLDERS])?;
        let (_, receivers) = self.parties.hold_number(row[PARTIES])?;
        let is_sane = (row[INBOX] == 0) != receivers.is_empty()
            && (1..=IMAGE_BYTES_MAX).contains(&row[LENGTH])
            && (1..=READY_INBOXES_MAX as u64).contains(&row[LEFT])
            && row[DESCRIBED] < row[0];
        is_sane.then(|| self.count(row))?;
        Some(LogIndex(row[0] - row[DESCRIBED]))
    }

    fn count(&mut self, row: &ImageRow) {
        self.bytes += row[LENGTH];
        if row[DESCRIBED] != 0 {
            self.noticed.insert([row[0] - row[DESCRIBED], row[0]]);
        }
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
        ]
    }

    fn decode(&self, row: ImageRow) -> ReadyState {
        decode(row, self.parties.get(row[PARTIES]), self.holders.get(row[HOLDERS]).clone())
    }
}

/// A row, given what its numbers stand for.
pub(super) fn decode(row: ImageRow, (sender, several): &Parties, holders: Arc<Holders>) -> ReadyState {
    let [index, session, sequence, length, checksum, _, inbox, _, left, accepted_s, log_ms, described] = row;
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
    }
}
