//! When the leader proposes to end leases and to delete images. The record judges again, by the log time that it carries.
//!
//! An ordered inbox that drops loses the very image that is being delivered. So that a slow receiver gets any, the next
//! one is spared until it is acknowledged, or for `EVICTION_GRACE`.

use std::collections::BTreeMap;

use proto::ids::{InboxId, InboxSeq};
use proto::pools::{InboxAction, InboxChange};
use proto::record::RecordBody;

use crate::group::state::State;
use crate::io::limits::{
    EVICTION_GRACE, EXPIRY_SCAN_INBOXES_MAX, LOG_TIME_STEP_MS, RECEIVER_PRESENCE_TTL, REQUEST_RETRY,
};

/// Schedules the records that expire leases and delete images.
#[derive(Debug, Default)]
pub(super) struct ExpiryScheduler {
    receiving: BTreeMap<InboxId, u64>, // ordered inboxes with a connected receiver, and until when that is believed
    proposed: BTreeMap<InboxId, u64>,  // records under way, and when they count as lost
    spared: BTreeMap<InboxId, (InboxSeq, u64)>, // of `receiving`: the last place that was dropped, and until when
    since_us: Option<u64>,             // the first tick as leader
    cursor: InboxId,
    stepped_ms: u64, // log time of the last record that only let the time pass
}

impl ExpiryScheduler {
    /// A node says that receivers are connected to it.
    pub fn on_receiving(&mut self, state: &State, inboxes: &[InboxId], now_us: u64) {
        let known = inboxes.iter().filter(|inbox| state.inboxes().deleting().contains(inbox));
        self.receiving.extend(known.map(|&inbox| (inbox, now_us + proto::time::micros(RECEIVER_PRESENCE_TTL))));
    }

    /// A record has tidied this inbox.
    pub fn on_expired(&mut self, state: &State, inbox: InboxId, now_us: u64) {
        self.proposed.remove(&inbox);
        let is_done = self.receiving.contains_key(&inbox) && !state.overflows(inbox);
        self.spared.extend(
            state
                .inboxes()
                .acked_of(inbox)
                .filter(|_| is_done)
                .map(|last| (inbox, (last, now_us + proto::time::micros(EVICTION_GRACE)))),
        );
    }

    fn spares(&self, state: &State, inbox: InboxId) -> bool {
        self.spared.get(&inbox).is_some_and(|(last, _)| state.inboxes().acked_of(inbox) == Some(*last))
    }

    /// The record that an inbox needs, if any.
    pub fn record_for(&mut self, state: &State, inbox: InboxId, (now_us, log_ms): (u64, u64)) -> Option<RecordBody> {
        // A new leader has not heard of the receivers yet.
        let knows =
            self.since_us.is_some_and(|since_us| now_us >= since_us + proto::time::micros(RECEIVER_PRESENCE_TTL));
        let may_drop = || state.inboxes().is_pool(inbox) || knows && !self.spares(state, inbox);
        let is_due =
            state.leases().first_deadline().is_some_and(|(pool, until_ms)| pool == inbox && until_ms <= log_ms)
                || state.inboxes().deleting().contains(&inbox)
                    && (state.expiry_of(inbox).is_some_and(|expiry_ms| expiry_ms <= log_ms)
                        || may_drop() && state.overflows(inbox));
        if !is_due || self.proposed.contains_key(&inbox) {
            return None;
        }
        let body = InboxAction::EnforceLimits { may_drop: may_drop() };
        self.proposed.insert(inbox, now_us + proto::time::micros(REQUEST_RETRY));
        Some(RecordBody::ChangeInbox(
            InboxChange { name: state.inboxes().name_of(inbox)?.to_owned(), inbox, body },
            None,
        ))
    }

    /// Looks at the next inboxes.
    pub fn on_tick(&mut self, state: &State, now @ (now_us, log_ms): (u64, u64)) -> Vec<RecordBody> {
        self.since_us.get_or_insert(now_us);
        self.receiving.retain(|_, until_us| now_us < *until_us);
        self.spared.retain(|inbox, (_, until_us)| now_us < *until_us && self.receiving.contains_key(inbox));
        self.proposed.retain(|_, until_us| now_us < *until_us);
        let next: Vec<InboxId> = state.inboxes().deleting_after(self.cursor).take(EXPIRY_SCAN_INBOXES_MAX).collect();
        self.cursor = next.last().copied().filter(|_| next.len() == EXPIRY_SCAN_INBOXES_MAX).unwrap_or_default();
        let leasing = state.leases().first_deadline().map(|(pool, _)| pool);
        let mut records: Vec<_> =
            next.iter().chain(&leasing).filter_map(|&inbox| self.record_for(state, inbox, now)).collect();
        let postponed_ms = state.inboxes().first_postponed_ms();
        // Any record lets a postponed change begin.
        let is_due = postponed_ms
            .is_some_and(|due_ms| log_ms >= due_ms.max(self.stepped_ms + proto::time::micros(REQUEST_RETRY) / 1000));
        // Log time that no record carries is lost with its leader.
        let has_deadline = || {
            leasing.is_some()
                || postponed_ms.is_some()
                || state.history().images() > 0
                || next.iter().any(|&inbox| state.expiry_of(inbox).is_some())
        };
        if is_due || log_ms >= state.log_time_ms().max(self.stepped_ms) + LOG_TIME_STEP_MS && has_deadline() {
            self.stepped_ms = log_ms;
            records.push(RecordBody::Probe { payload: Vec::new() });
        }
        records
    }
}

#[cfg(test)]
mod tests {
    use proto::rules::Rules;

    use super::*;
    use crate::group::state::PoolFeed;

    #[test]
    fn log_time_gets_a_record_each_minute_only_while_a_deadline_is_pending() {
        for (images, expected) in [(0, 0), (1, 10)] {
            let feed = PoolFeed::of(false, Rules { keep_ms: Some(86_400_000), ..Rules::default() }).with(images);
            let mut tidying = ExpiryScheduler::default();
            let records: usize = (1..=601).map(|s| tidying.on_tick(&feed.state, (s * 1_000_000, s * 1000)).len()).sum();
            assert_eq!(records, expected);
        }
    }

    #[test]
    fn receiver_of_an_inbox_that_drops_gets_time_for_one_image() {
        let rules = Rules { max_images: Some(1), drops_oldest: Some(true), ..Rules::default() };
        let [tidy, full] = [1, 2].map(|images| PoolFeed::of(false, rules).with(images));
        let mut tidying = ExpiryScheduler::default();
        assert_eq!(tidying.on_tick(&full.state, (0, 1000)), [], "a new leader has not heard of receivers");
        let began_us = proto::time::micros(RECEIVER_PRESENCE_TTL);
        tidying.on_receiving(&tidy.state, &[tidy.inbox], began_us);
        tidying.on_expired(&tidy.state, tidy.inbox, began_us);
        for (now_us, records) in [
            (began_us + proto::time::micros(EVICTION_GRACE) - 1, 0),
            (began_us + proto::time::micros(EVICTION_GRACE), 1),
        ] {
            tidying.on_receiving(&full.state, &[full.inbox], now_us);
            assert_eq!(tidying.on_tick(&full.state, (now_us, 1000)).len(), records);
        }
    }
}
