//! Which limits an inbox may have after each record, by an independent model.
//!
//! The latest setting of each limit wins. A postponed limit never takes effect before its delay is over, and always
//! does once the delays of all postponements for its inbox are over.

use std::collections::BTreeMap;

use logic::group::state::{ApplyOutcome, State};
use proto::ids::InboxId;
use proto::pools::{InboxAction, InboxChange};
use proto::postponed_limits::ALL_INBOXES;
use proto::record::RecordBody;
use proto::rules::Rules;

/// Checks the inboxes' limits against a reference model after each record.
#[derive(Clone, Debug, Default)]
pub(crate) struct LimitChecks {
    inboxes: BTreeMap<InboxId, [ExpectedLimit; 4]>,
}

/// 0 stands for no limit.
#[derive(Clone, Copy, Debug, Default)]
struct ExpectedLimit {
    present: u64,
    wanted: u64,
    earliest_ms: u64,
    latest_ms: u64,
}

impl LimitChecks {
    /// `state` has just applied the record.
    pub fn after(&mut self, record: &RecordBody, outcome: &ApplyOutcome, state: &State) {
        let now_ms = state.log_time().as_millis();
        let changed = match (record, outcome) {
            (RecordBody::Postpone(record), ApplyOutcome::Inbox(Ok(_), _)) if record.inbox != ALL_INBOXES => {
                Some((record.inbox, record.change, record.delay_ms))
            }
            (
                RecordBody::ChangeInbox(InboxChange { body: InboxAction::Configure { rules, .. }, .. }, _),
                ApplyOutcome::Inbox(Ok(changed), _),
            ) => Some((changed.inbox, *rules, 0)),
            _ => None,
        };
        if let Some((inbox, ..)) = changed {
            self.inboxes.entry(inbox).or_default();
        }
        for (&inbox, limits) in &mut self.inboxes {
            let (_, change, delay_ms) = changed.filter(|changed| changed.0 == inbox).unwrap_or_default();
            for ((limit, named), found) in
                limits.iter_mut().zip(values(change)).zip(values(state.inboxes().rules_of(inbox)))
            {
                limit.check(found.unwrap_or(0), named, delay_ms, now_ms);
            }
        }
    }
}

impl ExpectedLimit {
    fn check(&mut self, found: u64, named: Option<u64>, delay_ms: u64, now_ms: u64) {
        let is_right = match named {
            Some(at_once) if delay_ms == 0 => found == at_once,
            _ if found == self.present => found == self.wanted || now_ms < self.latest_ms,
            _ => found == self.wanted && now_ms >= self.earliest_ms,
        };
        assert!(is_right, "a limit is {found} at {now_ms}: {self:?}");
        self.present = found;
        self.latest_ms = self.latest_ms.max(now_ms + delay_ms);
        if let Some(wanted) = named.filter(|&named| named != self.wanted) {
            self.wanted = wanted;
            self.earliest_ms = now_ms + delay_ms;
        }
    }
}

fn values(rules: Rules) -> [Option<u64>; 4] {
    [rules.max_images, rules.max_bytes, rules.keep_ms, rules.drops_oldest.map(u64::from)]
}
