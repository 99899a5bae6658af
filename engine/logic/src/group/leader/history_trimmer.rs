//! Schedules the records that trim history: as soon as it is over a limit, and when an image or a repair needs its
//! space.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::history::{HistoryAction, HistoryChange};
use proto::ids::ImageId;
use proto::record::RecordBody;
use proto::time::{LogTime, Timestamp};

use crate::group::state::State;
use crate::io::limits::{REQUEST_RETRY, UNDECIDED_MAX};

/// How long an image waits for history to free space.
const SPACE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long holders take to free what a record has trimmed.
const FREEING_TIME: Duration = Duration::from_secs(2);
/// The least that each node frees for an image.
const STEP_BYTES: u64 = 1 << 20;

/// Schedules the records that trim history.
#[derive(Debug, Default)]
pub(super) struct HistoryTrimmer {
    wanted_bytes: u64,
    /// When the record that is under way counts as lost.
    retry_due: Timestamp,
    /// Until when space may still come.
    freeing_until: Timestamp,
    /// Images without space, and since when.
    waiting: BTreeMap<ImageId, Timestamp>,
}

impl HistoryTrimmer {
    /// Requests space for an image that no node can store. Returns whether its sender should wait for history to be
    /// trimmed.
    pub fn frees_space_for(&mut self, state: &State, image: ImageId, length: u64, now: Timestamp) -> bool {
        let can_fit = state.cluster().capacities().values().any(|capacity| length <= capacity.disk_bytes);
        if !can_fit || !state.history().has_default() && now >= self.freeing_until {
            return false;
        }
        if self.waiting.len() < UNDECIDED_MAX {
            self.waiting.entry(image).or_insert(now);
        }
        let members = state.ring().members().len() as u64;
        self.wanted_bytes = self.wanted_bytes.max(members * length.max(STEP_BYTES));
        self.waiting.get(&image).is_none_or(|since| now < *since + SPACE_TIMEOUT)
    }

    /// Requests space for a holder's repair, but only if the whole cluster is short: otherwise another node takes the
    /// image.
    pub fn on_repair(&mut self, state: &State, length: u64) {
        if state.cluster().is_short_of_space() {
            self.wanted_bytes = self.wanted_bytes.saturating_add(length);
        }
    }

    /// The record that is due, if any.
    pub fn due_record(&mut self, state: &State, now: Timestamp, log_time: LogTime) -> Option<RecordBody> {
        self.waiting.retain(|_, since| now < *since + 2 * SPACE_TIMEOUT);
        if state.history().has_default() {
            self.freeing_until = now + FREEING_TIME;
        } else {
            self.wanted_bytes = 0;
        }
        if now < self.retry_due || self.wanted_bytes == 0 && !state.needs_trimming(log_time) {
            return None;
        }
        self.retry_due = now + REQUEST_RETRY;
        Some(RecordBody::ChangeHistory(HistoryChange::for_cluster(HistoryAction::Trim { bytes: self.wanted_bytes })))
    }

    /// Notes an applied trim, which freed at least `freed_bytes`, or all that it could.
    pub fn on_trimmed(&mut self, freed_bytes: u64) {
        self.retry_due = Timestamp::ZERO;
        self.wanted_bytes = self.wanted_bytes.saturating_sub(freed_bytes);
    }
}

#[cfg(test)]
#[path = "history_trimmer_test.rs"]
mod tests;
