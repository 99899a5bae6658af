//! The received images that inboxes retain, by inbox and place, and when each inbox loses its next one. Ages are log
//! time.
//!
//! Retained images have a table of their own. So no limit for waiting images counts them, and trimming cannot reach
//! unfinished work. `archives` lists the places outside the cluster where pools keep images for longer.

mod archives;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::archives::KnownArchive;
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::limits::BLOCK_BYTES;
use proto::snapshot::FinisherItem;
use proto::time::{LogTime, WallTime};

pub(crate) use self::archives::Archives;
use super::shared::{Amount, ApplyContext, CowMap, InboxPlace};
use crate::io::table::PackedTable;

/// Inbox, place, record, and when it was received: by log time, and in seconds by the leader's wall clock. The order is
/// a part of the format.
type RetainedRow = [u64; 5];

/// The retained images. Every field but `table`, `finishers`, `default_retention` and `archives` is derived from the
/// rows and the schedules.
#[derive(Clone, Debug, Default)]
pub struct RetainedImages {
    table: PackedTable<2, 5>,
    finishers: CowMap<InboxPlace, String>, // only reviewers, so other images cost nothing
    default_retention: Duration,
    archives: Archives,
    by_age: PackedTable<3, 3>, // inbox, log time, place: a pool's images are received in any order
    inboxes: BTreeMap<InboxId, Amount>, // totals of the inboxes with rows, even unregistered ones
    schedules: BTreeMap<InboxId, TrimSchedule>,
    due: BTreeSet<(LogTime, InboxId)>,            // see `TrimSchedule::due`
    default_by_age: BTreeSet<(LogTime, InboxId)>, // see `TrimSchedule::oldest`
    default_total: Amount,                        // of those in `default_by_age`
}

/// When an inbox loses its next image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TrimSchedule {
    /// When the inbox's own limits delete an image.
    pub due: Option<LogTime>,
    /// If the inbox retains by default: when its oldest image was received.
    pub oldest: Option<LogTime>,
}

impl RetainedImages {
    /// The retained images of all inboxes.
    pub fn images(&self) -> u64 {
        self.table.len()
    }

    /// Whether an inbox retains an image at this place.
    pub fn is_retained(&self, inbox: InboxId, place: InboxSeq) -> bool {
        self.record_at((inbox, place)).is_some()
    }

    /// The external archives of pools.
    pub fn archives(&self) -> &[KnownArchive] {
        self.archives.all()
    }

    pub(crate) fn archives_mut(&mut self) -> &mut Archives {
        &mut self.archives
    }

    /// Whether any image is retained by default, and so could be evicted for new images.
    pub fn has_default(&self) -> bool {
        self.default_total.images > 0
    }

    /// For how long an inbox retains images unless it was told otherwise.
    pub(crate) fn default_retention(&self) -> Duration {
        self.default_retention
    }

    /// How many images are retained by default, and at most what one copy of them takes on disk.
    pub(crate) fn default_usage(&self) -> Amount {
        let Amount { images, bytes } = self.default_total;
        Amount { images, bytes: bytes + images * BLOCK_BYTES as u64 }
    }

    /// The earliest time at which an inbox's own limits delete a retained image, and that inbox.
    pub(crate) fn first_due(&self) -> Option<(LogTime, InboxId)> {
        self.due.first().copied()
    }

    /// When the oldest image of the default history was received, and its inbox.
    pub(crate) fn oldest_default(&self) -> Option<(LogTime, InboxId)> {
        self.default_by_age.first().copied()
    }

    pub(crate) fn table(&self) -> &PackedTable<2, 5> {
        &self.table
    }

    pub(crate) fn total_of(&self, inbox: InboxId) -> Amount {
        self.inboxes.get(&inbox).copied().unwrap_or_default()
    }

    pub(crate) fn record_at(&self, at: InboxPlace) -> Option<LogIndex> {
        let (inbox, place) = at;
        self.table.get([inbox.0, place.0]).map(|row| LogIndex(row[2]))
    }

    /// When a retained image was received, by the leader's wall clock.
    pub(crate) fn received_wall_time(&self, at: InboxPlace) -> Option<WallTime> {
        let (inbox, place) = at;
        self.table.get([inbox.0, place.0]).map(|row| WallTime::from_millis(row[4].saturating_mul(1000)))
    }

    /// When a retained image was received, by log time.
    pub(crate) fn received_at(&self, at: InboxPlace) -> Option<LogTime> {
        let (inbox, place) = at;
        self.table.get([inbox.0, place.0]).map(|row| LogTime::from_millis(row[3]))
    }

    /// The inbox's retained image that was accepted first.
    pub(crate) fn first(&self, inbox: InboxId) -> Option<(InboxSeq, LogIndex)> {
        self.table.range([inbox.0, 0], [inbox.0, u64::MAX]).next().map(|row| (InboxSeq(row[1]), LogIndex(row[2])))
    }

    /// The inbox's retained image that was received first: when, and its place.
    pub(crate) fn oldest(&self, inbox: InboxId) -> Option<(LogTime, InboxSeq)> {
        let [found, log_ms, place] = self.by_age.from([inbox.0, 0, 0]).next()?;
        if found == inbox.0 { Some((LogTime::from_millis(log_ms), InboxSeq(place))) } else { None }
    }

    /// The inbox's retained images after `place`, in the order of their receipt, each with its time. Starts with the
    /// first if `place` is not retained.
    pub(crate) fn received_after(&self, inbox: InboxId, place: InboxSeq) -> impl Iterator<Item = (LogTime, InboxSeq)> {
        let first = self.table.get([inbox.0, place.0]).map_or([inbox.0, 0, 0], |row| [inbox.0, row[3], place.0 + 1]);
        self.by_age
            .range(first, [inbox.0, u64::MAX, u64::MAX])
            .map(|[_, log_ms, place]| (LogTime::from_millis(log_ms), InboxSeq(place)))
    }

    /// The reviewer who has finished a retained image.
    pub fn finisher_of(&self, place: InboxPlace) -> Option<&String> {
        self.finishers.get(&place)
    }

    /// How many retained images were finished by a reviewer.
    pub(crate) fn finishers(&self) -> u64 {
        self.finishers.len() as u64
    }

    pub(crate) fn set_finisher(&mut self, FinisherItem { inbox, place, name }: FinisherItem) {
        self.finishers.insert((inbox, place), name);
    }

    pub(crate) fn set_default_retention(&mut self, default_retention: Duration) {
        self.default_retention = default_retention;
    }

    /// Retains an image. Call `schedule` afterwards, as after `remove`.
    pub(crate) fn insert(&mut self, at: InboxPlace, record: LogIndex, length: u64, context: ApplyContext) {
        let (inbox, place) = at;
        let row = [inbox.0, place.0, record.0, context.log_time.as_millis(), context.wall_time.as_millis() / 1000];
        self.table.insert(row);
        self.index(row, length);
    }

    pub(crate) fn remove(&mut self, at: InboxPlace, length: u64) {
        let (inbox, place) = at;
        let row = self.table.remove([inbox.0, place.0]).expect("the caller found it");
        self.by_age.remove([inbox.0, row[3], place.0]);
        if self.finishers.contains_key(&(inbox, place)) {
            self.finishers.remove((inbox, place));
        }
        self.count(inbox, |sum| Amount { images: sum.images - 1, bytes: sum.bytes - length });
    }

    pub(crate) fn schedule(&mut self, inbox: InboxId, new: TrimSchedule) {
        let old = if new == TrimSchedule::default() {
            self.schedules.remove(&inbox)
        } else {
            self.schedules.insert(inbox, new)
        };
        let old = old.unwrap_or_default();
        if old == new {
            return;
        }
        if let Some(due) = old.due {
            self.due.remove(&(due, inbox));
        }
        if let Some(due) = new.due {
            self.due.insert((due, inbox));
        }
        let sum = self.total_of(inbox);
        if let Some(oldest) = old.oldest {
            self.default_by_age.remove(&(oldest, inbox));
            self.default_total.images -= sum.images;
            self.default_total.bytes -= sum.bytes;
        }
        if let Some(oldest) = new.oldest {
            self.default_by_age.insert((oldest, inbox));
            self.default_total.images += sum.images;
            self.default_total.bytes += sum.bytes;
        }
    }

    /// The rows for a snapshot.
    pub(crate) fn freeze(&mut self) -> PackedTable<2, 5> {
        self.finishers.freeze();
        self.table.mark_stored();
        self.table.clone()
    }

    pub(crate) fn thaw(&mut self) {
        self.finishers.thaw();
    }

    /// See `CowMap::take_frozen`.
    pub(crate) fn take_frozen(&mut self) -> Option<Vec<FinisherItem>> {
        let frozen = self.finishers.take_frozen()?.into_iter();
        Some(frozen.map(|((inbox, place), name)| FinisherItem { inbox, place, name }).collect())
    }

    /// Adds a page of a snapshot. `check` gives the length of each row's image, or refuses the row. Returns the page's
    /// stamp and rows.
    pub(crate) fn restore_page(
        &mut self,
        bytes: &[u8],
        check: impl Fn(InboxPlace, LogIndex) -> Option<u64>,
    ) -> Option<(u64, Vec<RetainedRow>)> {
        let (stamp, rows) = self.table.push_page(bytes)?;
        for &row @ [inbox, place, record, ..] in &rows {
            self.index(row, check((InboxId(inbox), InboxSeq(place)), LogIndex(record))?);
        }
        Some((stamp, rows))
    }

    fn index(&mut self, [inbox, place, _, log_ms, _]: RetainedRow, length: u64) {
        self.by_age.insert([inbox, log_ms, place]);
        self.count(InboxId(inbox), |sum| Amount { images: sum.images + 1, bytes: sum.bytes + length });
    }

    fn count(&mut self, inbox: InboxId, change: impl Fn(Amount) -> Amount) {
        match change(self.total_of(inbox)) {
            Amount { images: 0, .. } => self.inboxes.remove(&inbox),
            sum => self.inboxes.insert(inbox, sum),
        };
        if self.schedules.get(&inbox).is_some_and(|schedule| schedule.oldest.is_some()) {
            self.default_total = change(self.default_total);
        }
    }
}
