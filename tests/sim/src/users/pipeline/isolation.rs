//! Checks that a suspect image runs alone among the real workers.

use std::time::Duration;

use proto::time::Timestamp;

use super::ATTEMPT_MS;

/// After this long, the workers stop waiting for each other.
const ALONE_MIN: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct IsolationChecks {
    calls: Vec<FunctionCall>,
}

#[derive(Debug)]
struct FunctionCall {
    until: Timestamp,
    suspect_since: Option<Timestamp>,
}

impl IsolationChecks {
    /// A function begins to run for `time`. A suspect image comes with the time at which its worker got it.
    pub fn on_call(&mut self, now: Timestamp, time: Duration, suspect_since: Option<Timestamp>) {
        self.calls.retain(|call| call.until > now);
        for other in &self.calls {
            let may_overlap = match (suspect_since, other.suspect_since) {
                (None, None) => true,
                (Some(since), None) | (None, Some(since)) => now >= since + ALONE_MIN,
                (Some(_), Some(_)) => false,
            };
            assert!(may_overlap, "a suspect image is not alone: {suspect_since:?} beside {other:?}");
        }
        // Nobody waits for one that hangs.
        self.calls.push(FunctionCall { until: now + time.min(Duration::from_millis(ATTEMPT_MS)), suspect_since });
    }
}
