//! Writes each event of the audit trail as one line into this node's own log.
//!
//! Later records may add steps to an event, so its line waits until the trail is quiet. A long-running event gets
//! several lines, and so may one that is applied again after a restart. These lines have the same `event`, and the last
//! has the total count.

use std::time::Duration;

use proto::audit::{EVENTS_MAX, LOG_TARGET};
use proto::ids::LogIndex;
use proto::time::{Timestamp, millis};

use crate::group::state::AuditTrail;

/// The trail is quiet after so long without a step.
const QUIET_AFTER: Duration = Duration::from_secs(1);
/// The longest that a line waits for the trail to become quiet.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// The most events that wait, so that each is logged before the trail evicts it.
const UNWRITTEN_MAX: u64 = EVENTS_MAX as u64 / 10;

/// The audit logger: it writes each event of the trail into the node's log.
#[derive(Debug, Default)]
pub(super) struct AuditLogger {
    /// The newest step that has a line.
    written: LogIndex,
    /// How many events had begun by `written`.
    written_events: u64,
    /// The newest step in the trail.
    newest: LogIndex,
    newest_seen_at: Timestamp,
    /// Since when a step has been waiting for its line.
    unwritten_since: Option<Timestamp>,
}

impl AuditLogger {
    /// Starts before the trail's most recent events: the node may have stopped before it logged them.
    pub fn resume(trail: &AuditTrail) -> AuditLogger {
        let last_ms = trail.events().map(|event| event.last_ms).max().unwrap_or(0);
        let recent = trail.events().filter(|event| last_ms - event.last_ms <= millis(WAIT_MAX));
        let first = recent.map(|event| event.last_record).min().unwrap_or_default();
        AuditLogger { written: LogIndex(first.0.saturating_sub(1)), ..AuditLogger::default() }
    }

    pub fn on_tick(&mut self, trail: &AuditTrail, now: Timestamp) {
        let last = trail.last_record();
        if last <= self.written {
            return;
        }
        if last != self.newest {
            self.newest = last;
            self.newest_seen_at = now;
        }
        let events = trail.forgotten().0.saturating_add(trail.len());
        let due = (self.newest_seen_at + QUIET_AFTER).min(*self.unwritten_since.get_or_insert(now) + WAIT_MAX);
        if now < due && events.saturating_sub(self.written_events) < UNWRITTEN_MAX {
            return;
        }
        for event in trail.events().filter(|event| event.last_record > self.written) {
            tracing::info!(
                target: LOG_TARGET,
                event = event.record.0,
                time_ms = event.time_ms,
                by = event.by.name,
                key = event.by.key,
                action = event.action,
                subject = event.subject,
                detail = event.detail,
                images = event.images,
                "audit"
            );
        }
        self.written = last;
        self.unwritten_since = None;
        self.written_events = events;
    }
}
