//! All nodes are up and answer each other, and yet images do not get through. Health must say so in time.

use std::time::Duration;

use heliograph::health::{Health, HealthIssue, HealthState};

use crate::scenario::{Run, RunSummary};

/// A stall is a health issue after this long at the latest.
pub(crate) const NOTICE_TIME: Duration = Duration::from_secs(15);

impl Run {
    /// No bytes get to their holders.
    pub fn uploads_stall(&mut self) -> RunSummary {
        self.warm_up();
        self.settle();
        self.world.cut_holders(true);
        self.submit_one(100_000);
        self.pass(NOTICE_TIME);
        self.expect_issue(|issue| matches!(issue, HealthIssue::Stalled { uploads: 1.., .. }));
        self.world.cut_holders(false);
        self.recover()
    }

    /// No bytes get from their holders to the homes that lack them.
    pub fn deliveries_stall(&mut self) -> RunSummary {
        self.warm_up();
        self.settle();
        self.set_receivers_away(true);
        self.world.cut_fetches(true);
        // A home that is cut off misses the images of that time.
        for node in self.world.nodes() {
            self.world.isolate(node, true);
            self.submit_one(100_000);
            self.pass(NOTICE_TIME);
            self.world.isolate(node, false);
            self.pass(NOTICE_TIME / 3);
        }
        self.set_receivers_away(false);
        self.pass(NOTICE_TIME);
        self.expect_issue(|issue| matches!(issue, HealthIssue::Stalled { uploads: 0, deliveries: 1.., .. }));
        self.world.cut_fetches(false);
        self.recover()
    }

    pub(crate) fn expect_issue(&mut self, is_expected: impl Fn(&HealthIssue) -> bool) {
        let health = Health::from_reports(&self.collect_statuses());
        assert!(health.troubles.iter().any(is_expected), "{health:?}: {}", self.report());
    }

    fn recover(&mut self) -> RunSummary {
        let done = self.settle();
        self.pass(NOTICE_TIME);
        let health = Health::from_reports(&self.collect_statuses());
        assert_eq!(health.state, HealthState::Healthy, "{health:?}");
        done
    }
}
