//! The audit trail: the newest events, by their first record, and how many are forgotten.

// In a cluster that is less than a second old, the trail may not have begun. A program's own erasure of single images
// has no detail.

use std::ops::Bound::{Excluded, Unbounded};

use proto::audit::{AuditAction, AuditEvent, AuditPage, Author, DETAIL_BYTES_MAX, EVENTS_MAX, EVENTS_PAGE};
use proto::ids::LogIndex;
use proto::time::WallTime;

use super::shared::CowMap;
use crate::io::mutant::{Mutant, sized};

/// How many of the newest events may still get further steps.
const OPEN_EVENTS: usize = 32;
/// A step after a longer pause begins another event.
const PAUSE_MS_MAX: u64 = 10 * 60_000;

/// What one log record has done, before it becomes an audit event or is merged into one.
#[derive(Debug)]
pub(crate) struct AuditDraft {
    pub action: AuditAction,
    pub subject: String,
    pub detail: String,
    pub images: u64,
    pub is_running_total: bool, // `images` includes those of the event's earlier drafts
}

/// A bounded log of audit events.
#[derive(Clone, Debug, Default)]
pub struct AuditTrail {
    events: CowMap<LogIndex, AuditEvent>,
    forgotten: u64,
    forgotten_ms: u64,
}

impl AuditTrail {
    /// The oldest events that began after this record.
    pub fn page_after(&self, after: LogIndex) -> AuditPage {
        let mut page = AuditPage::default();
        let events = self.events.range((Excluded(after), Unbounded)).take(EVENTS_PAGE);
        page.events = events.map(|(_, event)| event.clone()).collect();
        (page.forgotten, page.forgotten_ms) = self.forgotten();
        page
    }

    /// All events, the oldest first.
    pub fn events(&self) -> impl DoubleEndedIterator<Item = &AuditEvent> {
        self.events.values()
    }

    /// The record of the newest step.
    pub(crate) fn last_record(&self) -> LogIndex {
        self.events().rev().take(OPEN_EVENTS).map(|event| event.last_record).max().unwrap_or_default()
    }

    /// A record at or after the last erasure; 0 if there was none. Any forgotten event may have been one.
    pub(crate) fn last_erasure(&self) -> LogIndex {
        let erasures = self.events().filter(|event| event.action == AuditAction::Erase.as_str());
        let known = erasures.map(|event| event.last_record).max().unwrap_or_default();
        if self.forgotten == 0 {
            return known;
        }
        // An event gets no further step once `OPEN_EVENTS` later ones have begun, which bounds the forgotten ones.
        known.max(self.events().nth(OPEN_EVENTS).map_or_else(|| self.last_record(), |event| event.record))
    }

    pub(crate) fn len(&self) -> u64 {
        self.events.len() as u64
    }

    pub(crate) fn forgotten(&self) -> (u64, u64) {
        (self.forgotten, self.forgotten_ms)
    }

    /// Adds the step of a record to the event that it continues or repeats, or else begins one.
    pub(crate) fn add(&mut self, record: LogIndex, now: WallTime, by: &Author, mut step: AuditDraft) {
        let time_ms = now.as_millis();
        step.detail.truncate(step.detail.floor_char_boundary(DETAIL_BYTES_MAX));
        let action = step.action.as_str();
        let is_same = |event: &&AuditEvent| {
            event.by == *by && event.detail == step.detail && time_ms.abs_diff(event.last_ms) <= PAUSE_MS_MAX
        };
        let open = self.events().rev().take(OPEN_EVENTS);
        let alike = open.filter(|event| event.action == action && event.subject == step.subject);
        // A change does not count as a repetition if a different one came in between.
        let earlier = alike.take(if step.action.counts_images() { OPEN_EVENTS } else { 1 }).find(is_same);
        let mut event = earlier.cloned().unwrap_or_else(|| {
            let mut event = AuditEvent::default();
            event.record = record;
            event.time_ms = time_ms;
            event.by = by.clone();
            action.clone_into(&mut event.action);
            event.subject.clone_from(&step.subject);
            event.detail.clone_from(&step.detail);
            event
        });
        event.last_record = record;
        event.last_ms = time_ms;
        event.images = if step.is_running_total {
            event.images.max(step.images)
        } else {
            event.images.saturating_add(step.images)
        };
        self.events.insert(event.record, event);
        while self.events.len() > sized(EVENTS_MAX, 12)
            && let Some(oldest) = self.events.keys().next().copied().and_then(|first| self.events.remove(first))
        {
            self.forgotten = self.forgotten.saturating_add(1);
            self.forgotten_ms = self.forgotten_ms.max(oldest.last_ms);
        }
    }

    pub(crate) fn freeze(&mut self) {
        self.events.freeze();
    }

    pub(crate) fn thaw(&mut self) {
        self.events.thaw();
    }

    /// See `CowMap::take_frozen`.
    pub(crate) fn take_frozen(&mut self) -> Option<Vec<AuditEvent>> {
        Some(self.events.take_frozen()?.into_iter().map(|(_, event)| event).collect())
    }

    /// An empty trail with the counts of a snapshot. `restore_event` adds its events.
    pub(crate) fn restore(forgotten: u64, forgotten_ms: u64) -> AuditTrail {
        AuditTrail { forgotten, forgotten_ms, ..AuditTrail::default() }
    }

    pub(crate) fn restore_event(&mut self, event: AuditEvent) {
        if !Mutant::SnapshotForgetsEvents.is_planted() {
            self.events.insert(event.record, event);
        }
    }
}
