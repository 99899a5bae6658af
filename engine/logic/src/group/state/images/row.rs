//! Encodes an image as a table row of integers. The order of the columns in `encode` is part of the snapshot format.

use std::sync::Arc;

use proto::description::Description;
use proto::ids::{Fingerprint, ImageId, InboxId, LogIndex, Sequence, SessionId};
use proto::time::LogTime;

use crate::group::state::shared::HolderList;

pub(crate) const COLUMNS: usize = 17;
pub(crate) type ImageRow = [u64; COLUMNS];

pub(crate) const RECORD: usize = 0;
pub(crate) const SESSION: usize = 1;
pub(crate) const SEQUENCE: usize = 2;
pub(crate) const LENGTH: usize = 3;
pub(crate) const PARTIES: usize = 5;
pub(super) const INBOX: usize = 6;
pub(super) const HOLDERS: usize = 7;
pub(crate) const WAITING_COUNT: usize = 8;
pub(crate) const ACCEPTED: usize = 9;
/// The distance back to the record with the image's description.
pub(super) const DESCRIBED: usize = 11;
pub(crate) const RETAINED_COUNT: usize = 12;
/// The distance back to the record of the image's owner.
pub(super) const OWNER: usize = 13;
/// The distance back to the record of the image's input; 0 if it has none.
pub(super) const INPUT: usize = 14;
/// The file's modification time in seconds; 1 if it has none, and 0 if only the description has it.
pub(crate) const MODIFIED: usize = 15;
/// The lowest bit says that the image is erased. The others are the distance back to its ancestor; 0 if it has none.
pub(super) const FLAGS: usize = 16;

pub(super) fn id_of(row: &ImageRow) -> ImageId {
    ImageId { session: SessionId(row[SESSION]), sequence: Sequence(row[SEQUENCE]) }
}

pub(super) fn is_erased(row: &ImageRow) -> bool {
    row[FLAGS] & 1 != 0
}

pub(super) fn ancestor_distance(row: &ImageRow) -> u64 {
    row[FLAGS] >> 1
}

/// The sender of an image, and its receivers if it has several.
pub(crate) type Parties = (Arc<str>, Arc<[InboxId]>);

/// An image that waits, is retained, or has the bytes of a forward.
#[derive(Clone, Debug, Default)]
pub(crate) struct ImageEntry {
    pub id: ImageId,
    pub fingerprint: Fingerprint,
    pub sender: Arc<str>,
    pub described: LogIndex, // the record with its description: its own, its owner's, or a damaged image's
    pub holders: Arc<HolderList>,
    pub receivers: ReceiverInboxes, // those that the record names
    pub waiting_count: u32,         // the receivers that have not acknowledged
    pub accepted_s: u32,            // by the leader's wall clock
    pub accepted_at: LogTime,       // by log time; 0 without `ApplyRule::AcceptanceTimes`
    pub retained_count: u32,        // the receivers that retain it
    pub owner: LogIndex,            // the row with its holders: its own, unless it is a forward
    pub input: Option<LogIndex>,    // whose result or output it is
    pub ancestor: Option<LogIndex>, // the first image of its family, unless that is its input or its owner
    pub modified: u64,              // see `MODIFIED`
    pub is_erased: bool,
}

impl ImageEntry {
    /// Whether an undo has erased this result, and not the bytes that it shared. No other row has its input as
    /// ancestor.
    pub fn is_withdrawn(&self) -> bool {
        self.is_erased && self.input.is_some() && self.ancestor == self.input
    }
}

/// The inboxes that an image was sent to. A single one needs no allocation.
#[derive(Clone, Debug)]
pub(crate) enum ReceiverInboxes {
    One(InboxId),
    Many(Arc<[InboxId]>),
}

impl Default for ReceiverInboxes {
    fn default() -> ReceiverInboxes {
        ReceiverInboxes::Many(Arc::default())
    }
}

impl ReceiverInboxes {
    pub fn new(inboxes: &[InboxId]) -> ReceiverInboxes {
        match inboxes {
            &[inbox] => ReceiverInboxes::One(inbox),
            inboxes => ReceiverInboxes::Many(inboxes.into()),
        }
    }

    pub fn as_slice(&self) -> &[InboxId] {
        match self {
            ReceiverInboxes::One(inbox) => std::slice::from_ref(inbox),
            ReceiverInboxes::Many(inboxes) => inboxes,
        }
    }
}

/// Encodes an image as a row. `parties` and `holders` are the numbers of its interned values.
pub(super) fn encode(index: LogIndex, image: &ImageEntry, parties: u64, holders: u64) -> ImageRow {
    [
        index.0,
        image.id.session.0,
        image.id.sequence.0,
        image.fingerprint.length,
        image.fingerprint.checksum,
        parties,
        if let ReceiverInboxes::One(inbox) = image.receivers { inbox.0 } else { 0 },
        holders,
        image.waiting_count.into(),
        image.accepted_s.into(),
        image.accepted_at.as_millis(),
        index.0 - image.described.0,
        image.retained_count.into(),
        index.0 - image.owner.0,
        image.input.map_or(0, |input| index.0 - input.0),
        image.modified,
        image.ancestor.map_or(0, |ancestor| index.0 - ancestor.0) << 1 | u64::from(image.is_erased),
    ]
}

/// Decodes a row, given the interned values that it refers to.
pub(crate) fn decode(row: ImageRow, parties: &Parties, holders: Arc<HolderList>) -> ImageEntry {
    let (sender, several) = parties;
    let [index, _, _, length, checksum, _, inbox, _, left, accepted_s, log_ms, described, ..] = row;
    ImageEntry {
        id: id_of(&row),
        fingerprint: Fingerprint { length, checksum },
        sender: sender.clone(),
        described: LogIndex(index.saturating_sub(described)),
        holders,
        receivers: if inbox == 0 {
            ReceiverInboxes::Many(several.clone())
        } else {
            ReceiverInboxes::One(InboxId(inbox))
        },
        waiting_count: left as u32,
        accepted_s: accepted_s as u32,
        accepted_at: LogTime::from_millis(log_ms),
        retained_count: row[RETAINED_COUNT] as u32,
        owner: LogIndex(index.saturating_sub(row[OWNER])),
        input: if row[INPUT] != 0 { Some(LogIndex(index.saturating_sub(row[INPUT]))) } else { None },
        modified: row[MODIFIED],
        ancestor: if ancestor_distance(&row) != 0 {
            Some(LogIndex(index.saturating_sub(ancestor_distance(&row))))
        } else {
            None
        },
        is_erased: is_erased(&row),
    }
}

/// The value of the column `MODIFIED` for a description.
pub(crate) fn modified_of(description: &Description) -> u64 {
    description.details().modified_ns().map_or(1, |ns| u64::try_from(ns / 1_000_000_000).unwrap_or(0))
}
