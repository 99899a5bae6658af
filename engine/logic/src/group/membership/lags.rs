//! Reports this node's lag to the leader: that of its slowest core, or that of its network. With it goes its distance
//! from the others. A node with neither sends nothing.

use std::time::Duration;

use proto::condition::NodeCondition;
use proto::ids::{CoreId, NodeId};
use proto::peer::PeerMessage;
use proto::time::micros;

use super::path_quality::{PathQuality, PathVerdict};
use super::reachability::Reachability;
use crate::group::consensus::group_address;
use crate::io::context::Context;
use crate::io::events::CoreLag;
use crate::io::lag::node_lag;
use crate::io::limits::{DELAY_MIN, LAG_MIN, SLOW_LAG};
use crate::io::small_map::SmallMap;

/// Collects the cores' lags, and reports the worst to the leader.
#[derive(Debug, Default)]
pub(crate) struct LagReporter {
    pub paths: PathQuality,
    /// See `PathQuality::paths_to_probe`.
    pub to_probe: Vec<NodeId>,
    /// The last report of each core.
    of_cores: SmallMap<CoreId, CoreLag>,
    had_news: bool,
    /// The last verdict that sufficed for a mark. It stays as long as the node is marked as slow.
    finding: PathVerdict,
    delay: Duration,
}

impl LagReporter {
    /// Notes a core's lag. Core 0's report triggers the one to the leader.
    pub fn on_core(&mut self, cx: &mut Context<'_>, core: CoreId, lag: CoreLag, reachability: &Reachability) {
        self.of_cores.insert(core, lag);
        if core != CoreId(0) {
            return;
        }
        let verdict = self.paths.sample(cx.now.mono, &cx.view.ring, cx.me.node, &reachability.round_trips());
        self.to_probe = self.paths.paths_to_probe(cx.now.mono, &cx.view.ring, cx.me.node);
        self.delay = verdict.delay;
        if verdict.lag() >= SLOW_LAG {
            self.finding = verdict;
        } else if !cx.view.ring.member(cx.me.node).is_some_and(|member| member.slow) {
            self.finding = PathVerdict::default();
        }
        if cx.view.leader == NodeId(0) {
            return;
        }
        let lag = node_lag(self.of_cores.values().copied()).max(verdict.lag());
        let has_news = lag >= LAG_MIN || verdict.delay >= DELAY_MIN;
        // Also send the first report below the thresholds, so that the leader learns of the recovery.
        if std::mem::replace(&mut self.had_news, has_news) || has_news {
            let report = PeerMessage::Lag { lag_us: micros(lag), delay_us: micros(verdict.delay) };
            cx.send(group_address(cx.view.leader), report);
        }
    }

    /// Adds what the node has found out about its network.
    pub fn report(&self, condition: &mut NodeCondition) {
        condition.has_slow_port = self.finding.is_starved;
        condition.is_flapping = self.finding.is_flapping;
        let mut evidence = self.finding.evidence();
        evidence.round_trip_us = micros(self.delay);
        condition.paths = Some(evidence);
    }
}
