//! Schedules the records that end expired leases, and delete images that are too old or over a limit. Each record
//! checks again, by the log time that it carries.
//!
//! An ordered inbox that overflows drops its oldest image, which is the one being delivered. So that a slow receiver
//! still gets some, the next image is spared until it is acknowledged, or for `EVICTION_GRACE`.

use std::collections::BTreeMap;

use proto::ids::{InboxId, InboxSeq};
use proto::pools::{InboxAction, InboxChange};
use proto::record::RecordBody;
use proto::time::{LogTime, Timestamp};

use crate::group::state::State;
use crate::io::limits::{EVICTION_GRACE, EXPIRY_SCAN_INBOXES_MAX, LOG_TIME_STEP, RECEIVER_PRESENCE_TTL, REQUEST_RETRY};

/// Schedules the records that expire leases and delete images.
#[derive(Debug, Default)]
pub(super) struct ExpiryScheduler {
    /// Ordered inboxes with a connected receiver, and until when that is believed.
    receiving: BTreeMap<InboxId, Timestamp>,
    /// Records under way, and when they count as lost.
    proposed: BTreeMap<InboxId, Timestamp>,
    /// For inboxes in `receiving`: the last dropped place, and until when the next image is spared.
    spared: BTreeMap<InboxId, (InboxSeq, Timestamp)>,
    /// The first tick as leader.
    leading_since: Option<Timestamp>,
    cursor: InboxId,
    /// The log time of the last record that was proposed only to advance log time.
    stepped_at: LogTime,
}

impl ExpiryScheduler {
    /// A node says that receivers are connected to it.
    pub fn on_receiving(&mut self, state: &State, inboxes: &[InboxId], now: Timestamp) {
        let known = inboxes.iter().filter(|inbox| state.inboxes().deleting().contains(inbox));
        self.receiving.extend(known.map(|&inbox| (inbox, now + RECEIVER_PRESENCE_TTL)));
    }

    /// A record has enforced the limits of this inbox.
    pub fn on_expired(&mut self, state: &State, inbox: InboxId, now: Timestamp) {
        self.proposed.remove(&inbox);
        let is_done = self.receiving.contains_key(&inbox) && !state.overflows(inbox);
        if is_done && let Some(last) = state.inboxes().acked_of(inbox) {
            self.spared.insert(inbox, (last, now + EVICTION_GRACE));
        }
    }

    fn spares(&self, state: &State, inbox: InboxId) -> bool {
        self.spared.get(&inbox).is_some_and(|(last, _)| state.inboxes().acked_of(inbox) == Some(*last))
    }

    /// The record that an inbox needs, if any.
    pub fn record_for(
        &mut self,
        state: &State,
        inbox: InboxId,
        now: Timestamp,
        log_time: LogTime,
    ) -> Option<RecordBody> {
        // A new leader has not heard of the receivers yet.
        let knows = self.leading_since.is_some_and(|leading_since| now >= leading_since + RECEIVER_PRESENCE_TTL);
        let may_drop = || state.inboxes().is_pool(inbox) || knows && !self.spares(state, inbox);
        let has_passed = |deadline| deadline <= log_time;
        let has_expired_lease =
            state.leases().first_deadline().is_some_and(|(pool, deadline)| pool == inbox && has_passed(deadline));
        let must_delete = || state.expiry_of(inbox).is_some_and(has_passed) || may_drop() && state.overflows(inbox);
        let is_due = has_expired_lease || state.inboxes().deleting().contains(&inbox) && must_delete();
        if !is_due || self.proposed.contains_key(&inbox) {
            return None;
        }
        let body = InboxAction::EnforceLimits { may_drop: may_drop() };
        self.proposed.insert(inbox, now + REQUEST_RETRY);
        Some(RecordBody::ChangeInbox(
            InboxChange { name: state.inboxes().name_of(inbox)?.to_owned(), inbox, body },
            None,
        ))
    }

    /// Scans the next inboxes in turn, and returns the records that are due.
    pub fn on_tick(&mut self, state: &State, now: Timestamp, log_time: LogTime) -> Vec<RecordBody> {
        self.leading_since.get_or_insert(now);
        self.receiving.retain(|_, until| now < *until);
        self.spared.retain(|inbox, (_, until)| now < *until && self.receiving.contains_key(inbox));
        self.proposed.retain(|_, until| now < *until);
        let next: Vec<InboxId> = state.inboxes().deleting_after(self.cursor).take(EXPIRY_SCAN_INBOXES_MAX).collect();
        self.cursor = match next.last() {
            Some(&last) if next.len() == EXPIRY_SCAN_INBOXES_MAX => last,
            _ => InboxId::default(),
        };
        let leasing = state.leases().first_deadline().map(|(pool, _)| pool);
        let mut records: Vec<_> =
            next.iter().chain(&leasing).filter_map(|&inbox| self.record_for(state, inbox, now, log_time)).collect();
        let postponed = state.inboxes().first_postponed();
        // Any record lets a postponed change begin.
        let is_due = postponed.is_some_and(|due| log_time >= due.max(self.stepped_at + REQUEST_RETRY));
        // Log time that no record carries is lost with its leader.
        let has_deadline = || {
            leasing.is_some()
                || postponed.is_some()
                || state.history().images() > 0
                || state.key_queues().index().idle_keys() > 0
                || next.iter().any(|&inbox| state.expiry_of(inbox).is_some())
        };
        let last_step = state.log_time().max(self.stepped_at);
        if is_due || log_time >= last_step + LOG_TIME_STEP && has_deadline() {
            self.stepped_at = log_time;
            records.push(RecordBody::Probe { payload: Vec::new() });
        }
        records
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::rules::Rules;

    use super::*;
    use crate::group::state::PoolFeed;

    #[test]
    fn log_time_gets_a_record_each_minute_only_while_a_deadline_is_pending() {
        for (images, expected) in [(0, 0), (1, 10)] {
            let feed = PoolFeed::of(false, Rules { keep_ms: Some(86_400_000), ..Rules::default() }).with(images);
            let mut expiry = ExpiryScheduler::default();
            let times = (1..=601).map(Duration::from_secs);
            let records: usize =
                times.map(|time| expiry.on_tick(&feed.state, Timestamp::ZERO + time, LogTime::ZERO + time).len()).sum();
            assert_eq!(records, expected);
        }
    }

    /// A full ordered inbox drops an image only if its rule says so, and a connected receiver has had time for one
    /// image.
    #[test]
    fn receiver_of_an_inbox_that_drops_gets_time_for_one_image() {
        let rules = Rules { max_images: Some(1), drops_oldest: Some(true), ..Rules::default() };
        let [within_limit, full] = [1, 2].map(|images| PoolFeed::of(false, rules).with(images));
        let mut expiry = ExpiryScheduler::default();
        assert_eq!(
            expiry.on_tick(&full.state, Timestamp::ZERO, LogTime::from_millis(1000)),
            [],
            "a new leader has not heard of receivers"
        );
        let began = Timestamp::ZERO + RECEIVER_PRESENCE_TTL;
        expiry.on_receiving(&within_limit.state, &[within_limit.inbox], began);
        expiry.on_expired(&within_limit.state, within_limit.inbox, began);
        for (now, records) in [(began + EVICTION_GRACE - Duration::from_micros(1), 0), (began + EVICTION_GRACE, 1)] {
            expiry.on_receiving(&full.state, &[full.inbox], now);
            assert_eq!(expiry.on_tick(&full.state, now, LogTime::from_millis(1000)).len(), records);
        }
    }
}
