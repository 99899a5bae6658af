//! One node's wall clock is months off: all nodes use the majority's time, and the status names that node.

use std::time::Duration;

use heliograph::health::{Health, HealthIssue};
use proto::ids::NodeId;
use proto::time::{CLOCK_TOLERANCE, WallTime};

use crate::faults::Fault;
use crate::scenario::{Run, RunSummary};

const DAY_MS: i64 = 86_400_000;
/// The simulated world begins in 1970, where no clock can be behind.
const BASE_MS: i64 = 365 * DAY_MS;
/// Enough for a restart, an election, and some rounds of pings.
const REACTION_TIME: Duration = Duration::from_secs(10);

impl Run {
    /// The clock of the leader or of a follower jumps by `days`. Later that node restarts.
    pub fn one_clock_is_wrong(&mut self, leads: bool, days: i64) -> RunSummary {
        self.warm_up();
        for node in self.world.nodes() {
            self.world.jump(node, BASE_MS);
        }
        self.pass(REACTION_TIME);
        let leader = self.world.leader().expect("images were accepted");
        let victim = self.world.nodes().into_iter().find(|node| (*node == leader) == leads);
        let victim = victim.expect("there are several nodes");
        self.world.jump(victim, days * DAY_MS);
        self.expect_wrong_clock(victim, days);
        self.submit(5);
        self.world.crash(victim, Fault::Kill);
        self.pass(REACTION_TIME);
        self.expect_wrong_clock(victim, days);
        self.settle()
    }

    fn expect_wrong_clock(&mut self, victim: NodeId, days: i64) {
        let true_time = |run: &Run| WallTime::from_millis(run.world.now.as_micros() / 1000 + BASE_MS.cast_unsigned());
        let earliest = true_time(self) - CLOCK_TOLERANCE;
        let reports = self.collect_statuses();
        let latest = true_time(self) + CLOCK_TOLERANCE;
        for (status, condition) in &reports {
            let used = WallTime::from_millis(condition.wall_ms);
            assert!((earliest..=latest).contains(&used), "{} uses {used:?} at {latest:?}", status.node);
        }
        let named = |issue: &HealthIssue| match issue {
            HealthIssue::WrongClock { node, seconds_ahead, .. } => {
                Some((*node, (seconds_ahead + 43_200).div_euclid(86_400)))
            }
            _ => None,
        };
        let issues = Health::from_reports(&reports).troubles;
        assert_eq!(Vec::from_iter(issues.iter().filter_map(named)), [(victim, days)]);
    }
}
