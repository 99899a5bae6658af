//! Which received images an inbox retains, and when they go. Ages are log time.
//!
//! Retained images have a table of their own. So no limit for waiting images counts them, and trimming cannot reach unfinished work.

use proto::grants::Grant;
use proto::history::{HISTORIES_PAGE, Histories, InboxHistory, Retention};
use proto::ids::{InboxId, InboxSeq};
use proto::limits::BLOCK_BYTES;
use proto::links::is_outbox;

use super::budget::{IMAGE_COST, RETAINED_COST};
use super::image_rows::KEPT;
use super::pool_items::Place;
use super::retained_rows::{Schedule, Sum};
use super::{Freed, State};
use crate::seam::mutant::Mutant;
use crate::seam::view::{Fill, fill_of};

/// From this use of the memory for images on, nothing is retained by default.
const MEMORY_PERCENT_MAX: u64 = 95;

impl State {
    /// What an inbox was told to retain; `None` if it has the cluster's default.
    pub fn retention_of(&self, inbox: InboxId) -> Option<Retention> {
        self.inboxes.get(&inbox)?.extra.as_ref()?.retention
    }

    /// Whether an inbox retains an image at this place.
    pub fn is_retained(&self, inbox: InboxId, place: InboxSeq) -> bool {
        self.retained.record_at((inbox, place)).is_some()
    }

    /// The retained images of all inboxes.
    pub fn retained_images(&self) -> u64 {
        self.retained.table.len()
    }

    /// Whether some history would give way to new images.
    pub fn has_default_history(&self) -> bool {
        self.retained.by_default.images > 0
    }

    /// Whether a new image needs a copy on a node that is nearly full.
    pub fn is_short_of_room(&self) -> bool {
        let takers = self.ring.members().iter().filter(|member| member.up && member.weight > 0);
        let full = takers.clone().filter(|member| fill_of(&self.capacities, member.node) == Fill::Full).count();
        full > 0 && takers.count() - full < usize::from(self.copies())
    }

    /// Whether `HistoryAction::Trim` would change anything at this log time.
    pub fn needs_trimming(&self, log_ms: u64) -> bool {
        !self.readies.erasing.is_empty()
            || self.retained_images() > 0 && self.next_to_trim(log_ms, self.default_limits()).is_some()
    }

    /// What an inbox retains, if it exists.
    pub fn history_of(&self, inbox: InboxId) -> Option<InboxHistory> {
        let mut history = InboxHistory::default();
        self.name_of(inbox)?.clone_into(&mut history.name);
        history.inbox = inbox;
        history.retention = self.retention_of(inbox);
        Sum { images: history.images, bytes: history.bytes } = self.retained.sum_of(inbox);
        history.oldest_ms =
            self.retained.oldest(inbox).and_then(|(_, place)| self.retained.received_ms((inbox, place))).unwrap_or(0);
        Some(history)
    }

    /// What is retained from an inbox on, and the inbox of the next page.
    pub fn histories_from(&self, first: InboxId, grant: Option<&Grant>) -> (Histories, InboxId) {
        let mut histories = Histories::default();
        histories.default_ms = self.retain_ms;
        Sum { images: histories.default_images_max, bytes: histories.default_bytes_max } = self.default_limits();
        histories.damaged = self.readies.damaged_retained();
        let mut inboxes = self.inboxes.range(first..).map(|(inbox, _)| *inbox);
        let has_any =
            |inbox: &InboxId| self.retained.inboxes.contains_key(inbox) || self.retention_of(*inbox).is_some();
        let found = inboxes.by_ref().take(HISTORIES_PAGE).filter(has_any).filter_map(|inbox| self.history_of(inbox));
        histories.inboxes = found.filter(|history| grant.is_none_or(|grant| grant.may_read(&history.name))).collect();
        (histories, inboxes.next().unwrap_or_default())
    }

    /// A waiting image was received.
    pub(super) fn receive(&mut self, place: Place, freed: &mut Vec<Freed>) {
        if self.retains(place.0) {
            self.retain(place);
        }
        self.leave_inbox(place, freed);
    }

    /// Deletes a retained image.
    pub(super) fn forget(&mut self, place: Place, freed: &mut Vec<Freed>) {
        let record = self.retained.record_at(place).expect("the caller found it");
        let ready = self.readies.change(record, |row| row[KEPT] -= 1);
        self.retained.remove(place, ready.fingerprint.length);
        self.schedule(place.0);
        if !Mutant::TrimKeepsBytes.is_planted() {
            self.remove_if_unused(record, &ready, freed);
        }
    }

    /// Deletes up to `count` retained images: those over a limit, and `bytes` of the default history. Returns how many.
    pub(super) fn trim(&mut self, bytes: u64, count: u64, freed: &mut Vec<Freed>) -> u64 {
        let mut limits = self.default_limits();
        limits.bytes = limits.bytes.min(room_of(self.retained.by_default).saturating_sub(bytes));
        let now_ms = if Mutant::TrimByWallClock.is_planted() { self.wall_ms } else { self.log_time_ms };
        for done in 0..count {
            let Some(place) = self.next_to_trim(now_ms, limits) else { return done };
            self.forget(place, freed);
        }
        count
    }

    /// Call it after each change of an inbox's history, retention or rules.
    pub(super) fn schedule(&mut self, inbox: InboxId) {
        let oldest_ms =
            self.retained.oldest(inbox).filter(|_| self.retention_of(inbox).is_none()).map(|(log_ms, _)| log_ms);
        let due_ms = self.next_due(inbox).map(|(due_ms, _)| due_ms);
        self.retained.schedule(inbox, Schedule { due_ms, oldest_ms });
    }

    fn retains(&self, inbox: InboxId) -> bool {
        match self.retention_of(inbox) {
            Some(retention) => !retention.is_off(),
            None => self.retain_ms > 0 && !is_outbox(&self.inboxes[&inbox].name) && !self.is_short_of_memory(),
        }
    }

    fn retain(&mut self, place @ (inbox, seq): Place) {
        let record = self.record_at(place).expect("the caller found an image");
        if self.is_damaged(record) {
            return;
        }
        let ready = self.readies.change(record, |row| row[KEPT] += 1);
        let row = [inbox.0, seq.0, record.0, self.log_time_ms, self.wall_ms / 1000];
        self.retained.table.insert(row);
        self.retained.index(row, ready.fingerprint.length);
        self.schedule(inbox);
    }

    /// The image that an inbox loses next by its own limits, after the log time of that.
    fn next_due(&self, inbox: InboxId) -> Option<(u64, InboxSeq)> {
        let retention = if self.inboxes.contains_key(&inbox) { self.retention_of(inbox) } else { Some(Retention::OFF) };
        let by_retention = retention.and_then(|retention| {
            let (log_ms, place) = self.retained.oldest(inbox)?;
            let is_over = retention.bytes.is_some_and(|bytes| self.retained.sum_of(inbox).bytes > bytes);
            Some((if is_over { 0 } else { log_ms.saturating_add(retention.for_ms?) }, place))
        });
        let by_rules = self.rules_of(inbox).keep_ms.and_then(|keep_ms| {
            let (place, record) = self.retained.first(inbox)?;
            Some((self.waiting_since_ms(inbox, record).saturating_add(keep_ms), place))
        });
        by_retention.into_iter().chain(by_rules).min()
    }

    fn next_to_trim(&self, log_ms: u64, limits: Sum) -> Option<Place> {
        if let Some(&(_, inbox)) = self.retained.due.first().filter(|(due_ms, _)| *due_ms <= log_ms) {
            return Some((inbox, self.next_due(inbox)?.1));
        }
        let &(oldest_ms, inbox) = self.retained.yielding.first()?;
        let sum = self.retained.by_default;
        let is_over = sum.images > limits.images || room_of(sum) > limits.bytes || self.is_short_of_memory();
        (is_over || oldest_ms.saturating_add(self.retain_ms) <= log_ms)
            .then_some((inbox, self.retained.oldest(inbox)?.1))
    }

    /// A tenth of memory and room. When room is short a hundredth of that, so that senders seldom wait for it.
    fn default_limits(&self) -> Sum {
        let Some(memory) = self.memory() else { return Sum { images: u64::MAX, bytes: u64::MAX } };
        let parts = if self.is_short_of_room() { 100 } else { 10 };
        Sum { images: memory.image_bytes_max / 10 / (IMAGE_COST + RETAINED_COST), bytes: self.room_bytes() / parts }
    }

    fn is_short_of_memory(&self) -> bool {
        self.memory().is_some_and(|memory| memory.image_percent() >= MEMORY_PERCENT_MAX)
    }
}

/// At most what one copy takes on disk.
fn room_of(sum: Sum) -> u64 {
    sum.bytes + sum.images * BLOCK_BYTES as u64
}
