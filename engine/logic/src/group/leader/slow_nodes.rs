//! Detects slow nodes. Each node reports its own lag (`membership::lags`), and the leader compares them, with
//! hysteresis. Nodes that are far away are found in the same way, by their round trips.
//!
//! ```text
//! fast --much slower than most nodes, for SLOW_AFTER--> slow --not half as slow, for its probation--> fast
//! ```
//! The two thresholds keep a node near the border on one side. Some disks are slow only with images, and seem well once
//! they get none. So each relapse doubles the probation. Only a minority is ever marked.
//!
//! Only the verdicts are records. A new leader restarts every probation, and forgets the relapses. A slow node is
//! still used whenever no other node can be.

use std::time::Duration;

use proto::ids::NodeId;
use proto::record::RecordBody;
use proto::ring::{Member, Ring};
use proto::time::{Timestamp, micros, millis};

use crate::io::events::Now;
use crate::io::limits::{
    FAR_AFTER, FAR_DELAY, LAG_TTL, MEMBERSHIP_CHECK_INTERVAL, RECOVERED_AFTER, RECOVERED_AFTER_MAX, SLOW_AFTER,
    SLOW_FACTOR, SLOW_LAG, SLOW_PROBE_INTERVAL,
};
use crate::io::mutant::Mutant;
use crate::io::small_map::SmallMap;

/// A suspect whose reports stop stays one for this long. The worse its paths are, the longer they hold reports up.
const SUSPECT_SILENCE_MAX: Duration = Duration::from_secs(10);

/// Which flag of a member a detector decides.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Mark {
    #[default]
    Slow,
    Far,
}

/// Marks nodes by comparing their lags, with hysteresis. The maps have only members.
#[derive(Debug, Default)]
pub(super) struct SlowNodeDetector {
    mark: Mark,
    /// The last report, and when it came; nodes without one have no lag.
    lags: SmallMap<NodeId, (Duration, Timestamp)>,
    /// For nodes whose measured speed contradicts the ring.
    pending_verdicts: SmallMap<NodeId, PendingVerdict>,
    /// Each node's last probation, and when that ended.
    recovered: SmallMap<NodeId, (Duration, Timestamp)>,
    check_due: Timestamp,
    /// When the next probe is due.
    probe_due: Timestamp,
}

#[derive(Clone, Copy, Debug)]
struct PendingVerdict {
    is_slow: bool,
    since: Timestamp,
    confirmed_at: Timestamp,
}

impl Mark {
    fn is_on(self, member: &Member) -> bool {
        match self {
            Mark::Slow => member.slow,
            Mark::Far => member.far,
        }
    }

    fn lag_min(self) -> Duration {
        match self {
            Mark::Slow => SLOW_LAG,
            Mark::Far if Mutant::FarUnjudged.is_planted() => Duration::MAX,
            Mark::Far => FAR_DELAY,
        }
    }

    fn wait(self) -> Duration {
        match self {
            Mark::Slow => SLOW_AFTER,
            Mark::Far => FAR_AFTER,
        }
    }

    /// Logs the verdict, and returns its record.
    fn announce(self, member: &Member, is_on: bool, lag: Duration) -> RecordBody {
        let &Member { node, incarnation, .. } = member;
        let lag_ms = millis(lag);
        match (self, is_on) {
            (Mark::Slow, true) => tracing::warn!(%node, lag_ms, "a node is much slower than the others: avoiding it"),
            (Mark::Slow, false) => tracing::info!(%node, "a slow node has recovered"),
            (Mark::Far, true) => tracing::info!(%node, round_trip_ms = lag_ms, "a node is far away: using it last"),
            (Mark::Far, false) => tracing::info!(%node, "a node is no longer far away"),
        }
        match self {
            Mark::Slow => RecordBody::Slow { node, incarnation, slow: is_on },
            Mark::Far => RecordBody::Far { node, incarnation, far: is_on },
        }
    }
}

impl SlowNodeDetector {
    pub fn new(mark: Mark) -> SlowNodeDetector {
        SlowNodeDetector { mark, ..SlowNodeDetector::default() }
    }

    /// Notes the lag that a node reports.
    pub fn on_lag(&mut self, node: NodeId, lag: Duration, now: Now) {
        self.lags.insert(node, (lag, now.mono));
    }

    /// Compares the lags when that is due. Returns the records to propose.
    pub fn on_tick(&mut self, ring: &Ring, now: Now) -> Vec<RecordBody> {
        let now = now.mono;
        let mut records = Vec::new();
        if now < self.check_due {
            return records;
        }
        self.check_due = now + MEMBERSHIP_CHECK_INTERVAL;
        let mark = self.mark;
        self.lags.retain(|_, (_, heard_at)| now < *heard_at + LAG_TTL);
        self.recovered.retain(|node, (_, ended_at)| {
            ring.member(*node).is_some_and(|member| mark.is_on(member) || now < *ended_at + RECOVERED_AFTER_MAX)
        });
        let up = || ring.members().iter().filter(|member| member.up);
        let mut lags: Vec<Duration> = up().map(|member| self.lag(member.node)).collect();
        lags.sort_unstable();
        let before = std::mem::take(&mut self.pending_verdicts);
        let marked = ring.members().iter().filter(|member| mark.is_on(member)).count();
        let mut marks_left = (ring.members().len().saturating_sub(1) / 2).saturating_sub(marked);
        // Long pauses make a node count as down now and then. That is no recovery.
        for member in ring.members().iter().filter(|member| member.up || !mark.is_on(member)) {
            let node = member.node;
            // Silence neither confirms a suspicion nor refutes it: a node that has recovered says so.
            let suspicion = before.get(&node).filter(|pending| pending.is_slow && !self.lags.contains_key(&node));
            if let Some(pending) = suspicion.filter(|pending| now < pending.confirmed_at + SUSPECT_SILENCE_MAX) {
                self.pending_verdicts.insert(node, *pending);
                continue;
            }
            let slow = self.seems_slow(member, &lags);
            if slow == mark.is_on(member) || slow && marks_left == 0 {
                continue;
            }
            let since =
                before.get(&node).filter(|pending| pending.is_slow == slow).map_or(now, |pending| pending.since);
            let wait = if slow { mark.wait() } else { self.probation(node) };
            if now < since + wait {
                self.pending_verdicts.insert(node, PendingVerdict { is_slow: slow, since, confirmed_at: now });
                continue;
            }
            if slow {
                marks_left -= 1;
            } else {
                self.recovered.insert(node, (wait, now));
            }
            records.push(mark.announce(member, slow, self.lag(node)));
        }
        // A disk shows its speed only when it writes.
        let has_suspect = self.pending_verdicts.values().any(|pending| pending.is_slow);
        if mark == Mark::Slow && (has_suspect || now >= self.probe_due && up().any(|member| member.slow)) {
            self.probe_due = now + SLOW_PROBE_INTERVAL;
            records.push(RecordBody::Probe { payload: Vec::new() });
        }
        records
    }

    fn lag(&self, node: NodeId) -> Duration {
        self.lags.get(&node).map_or(Duration::ZERO, |(lag, _)| *lag)
    }

    /// Whether a member is slow compared with `lags`: those of all nodes that are up, ascending.
    fn seems_slow(&self, member: &Member, lags: &[Duration]) -> bool {
        let lag = self.lag(member.node);
        // To become slow, it is compared with more than half of all nodes; to stay slow, with half of the others.
        let (lag, faster) = if self.mark.is_on(member) {
            (lag.saturating_mul(2), (lags.len() / 2).max(1))
        } else {
            (lag, lags.len() / 2 + 1)
        };
        let is_behind = lags.get(faster - 1).is_some_and(|other| micros(*other) <= micros(lag) / SLOW_FACTOR);
        lag >= self.mark.lag_min() && (is_behind || Mutant::SlowAmongEquals.is_planted())
    }

    fn probation(&self, node: NodeId) -> Duration {
        self.recovered.get(&node).map_or(RECOVERED_AFTER, |(last, _)| RECOVERED_AFTER_MAX.min(2 * *last))
    }
}

#[cfg(test)]
mod tests {
    use proto::ids::RingEpoch;

    use super::*;
    use crate::io::limits::TICK;

    /// In place of a lag: no report arrives.
    const SILENT: u64 = u64::MAX - 1;

    /// A detector, and its verdicts with their seconds.
    struct Detection {
        detector: SlowNodeDetector,
        ring: Ring,
        now: Now,
        verdicts: Vec<String>,
    }

    impl Detection {
        fn new(nodes: usize) -> Detection {
            let ring = Ring::new(RingEpoch(1), (1..=nodes as u64).map(NodeId).map(Member::new).collect());
            Detection { detector: SlowNodeDetector::new(Mark::Slow), ring, now: Now::default(), verdicts: Vec::new() }
        }

        fn report_once(&mut self, node: u64, lag_ms: u64) {
            self.detector.on_lag(NodeId(node), Duration::from_micros(lag_ms.saturating_mul(1000)), self.now);
        }

        /// The nodes report these lags in milliseconds, each list for so many seconds.
        fn run(&mut self, phases: &[(u64, &[u64])]) {
            let ticks =
                phases.iter().flat_map(|&(seconds, lags)| (0..seconds * 1_000_000 / micros(TICK)).map(move |_| lags));
            for lags_ms in ticks {
                for (node, &ms) in (1..).zip(lags_ms).filter(|(_, ms)| **ms != SILENT) {
                    self.report_once(node, ms);
                }
                for record in self.detector.on_tick(&self.ring, self.now) {
                    let RecordBody::Slow { node, slow, .. } = record else { continue };
                    self.ring = self.ring.with(RingEpoch(2), Member { slow, ..Member::new(node) });
                    let seconds = (self.now.mono - Timestamp::ZERO).as_secs();
                    self.verdicts.push(format!("{node} {} at {seconds}", if slow { "slow" } else { "fast" }));
                }
                self.now.mono += TICK;
            }
        }
    }

    fn check(phases: &[(u64, &[u64])], expected: &str) {
        let mut detection = Detection::new(phases[0].1.len());
        detection.run(phases);
        assert_eq!(detection.verdicts.join(", "), expected, "{phases:?}");
    }

    #[test]
    fn node_is_slow_if_most_are_much_faster_for_a_while() {
        check(&[(5, &[0, 100, 20])], "n2 slow at 2");
        check(&[(5, &[0, u64::MAX, 0])], "n2 slow at 2");
        check(&[(5, &[100, 0, 0, 100, 0])], "n1 slow at 2, n4 slow at 2");
        check(&[(1, &[0, 900, 0]), (1, &[0, 0, 0]), (1, &[0, 900, 0]), (5, &[0, 0, 0])], "");
        for lags in [&[0, 29, 0][..], &[100, 100, 100], &[40, 150, 40], &[0, 100, 100], &[0, 100], &[100]] {
            check(&[(30, lags)], "");
        }
    }

    #[test]
    fn reports_that_are_held_up_do_not_clear_a_suspect() {
        let (silent, fast): (&[u64], &[u64]) = (&[0, SILENT, 0], &[0, 0, 0]);
        let mut detector = Detection::new(3);
        detector.report_once(2, 100);
        detector.run(&[(4, silent)]);
        assert_eq!(detector.verdicts, [""; 0], "silence alone marks nobody");
        detector.run(&[(1, &[0, 100, 0])]);
        assert_eq!(detector.verdicts, ["n2 slow at 4"]);

        for between in [&[(4, silent), (1, fast)][..], &[(12, silent)]] {
            let mut detector = Detection::new(3);
            detector.report_once(2, 100);
            detector.run(between);
            detector.run(&[(1, &[0, 100, 0])]);
            assert_eq!(detector.verdicts, [""; 0], "{between:?}");
        }
    }

    #[test]
    fn only_a_minority_is_marked() {
        check(&[(5, &[100, 0, 0]), (20, &[0, 100, 0])], "n1 slow at 2, n1 fast at 15, n2 slow at 17");
    }

    #[test]
    fn nobody_is_slow_while_all_count_as_down() {
        let ring = Ring::new(RingEpoch(1), vec![Member { up: false, ..Member::new(NodeId(1)) }]);
        let mut detector = SlowNodeDetector::new(Mark::Slow);
        detector.on_lag(NodeId(1), Duration::from_secs(1), Now::default());
        assert_eq!(detector.on_tick(&ring, Now::default()), []);
    }

    #[test]
    fn node_stays_slow_until_it_is_clearly_not() {
        check(&[(5, &[0, 31, 0]), (60, &[0, 20, 0])], "n2 slow at 2");
        check(&[(5, &[0, 100, 0]), (15, &[0, 10, 0])], "n2 slow at 2, n2 fast at 15");
        check(&[(5, &[0, 100, 0]), (15, &[100, 100, 100])], "n2 slow at 2, n2 fast at 15");
    }

    #[test]
    fn relapse_doubles_the_probation_until_the_node_has_been_well_for_long() {
        let (slow, fast): (&[u64], &[u64]) = (&[100, 0, 0], &[0, 0, 0]);
        check(
            &[(5, slow), (15, fast), (5, slow), (375, fast), (5, slow), (15, fast)],
            "n1 slow at 2, n1 fast at 15, n1 slow at 22, n1 fast at 45, n1 slow at 402, n1 fast at 415",
        );
    }
}
