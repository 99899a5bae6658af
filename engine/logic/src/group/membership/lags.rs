//! Reports this node's lag to the leader: that of its slowest core, or a large one if its network is at fault. A node
//! without lag sends nothing.

use std::time::Duration;

use proto::condition::NodeCondition;
use proto::ids::{CoreId, NodeId};
use proto::peer::PeerMessage;
use proto::time::micros;

use super::flaps::FlapDetector;
use super::port::PortMonitor;
use crate::group::consensus::group_address;
use crate::io::context::Context;
use crate::io::events::CoreLag;
use crate::io::lag::node_lag;
use crate::io::limits::{LAG_MIN, NETWORK_LAG};
use crate::io::small_map::SmallMap;

/// Collects the cores' lags, and reports the worst to the leader.
#[derive(Debug, Default)]
pub(crate) struct LagReporter {
    pub network_port: PortMonitor,
    pub flaps: FlapDetector,
    /// The last report of each core.
    of_cores: SmallMap<CoreId, CoreLag>,
    reported_lag: Duration,
    // Both flags stay set as long as the node is marked as slow.
    had_slow_port: bool,
    has_flapped: bool,
}

impl LagReporter {
    /// Notes a core's lag. Core 0's report triggers the one to the leader. See `PortMonitor::sample` for `is_near`.
    pub fn on_core(&mut self, cx: &mut Context<'_>, core: CoreId, lag: CoreLag, is_near: Option<bool>) {
        self.of_cores.insert(core, lag);
        if core != CoreId(0) {
            return;
        }
        let is_marked_slow = cx.view.ring.member(cx.me.node).is_some_and(|member| member.slow);
        self.network_port.sample(cx.now, is_near, is_marked_slow);
        let has_slow_port = self.network_port.is_slow(cx.now);
        let is_flapping = self.flaps.is_flapping(cx.now);
        self.had_slow_port = has_slow_port || self.had_slow_port && is_marked_slow;
        self.has_flapped = is_flapping || self.has_flapped && is_marked_slow;
        if cx.view.leader == NodeId(0) {
            return;
        }
        let network_lag = if has_slow_port || is_flapping { NETWORK_LAG } else { Duration::ZERO };
        let lag = node_lag(self.of_cores.values().copied()).max(network_lag);
        // Also report the first lag below the threshold, so that the leader learns of the recovery.
        if lag.max(std::mem::replace(&mut self.reported_lag, lag)) >= LAG_MIN {
            cx.send(group_address(cx.view.leader), PeerMessage::Lag { lag_us: micros(lag) });
        }
    }

    /// Adds why the node is slow, if its network is the cause.
    pub fn report(&self, condition: &mut NodeCondition) {
        condition.has_slow_port = self.had_slow_port;
        condition.is_flapping = self.has_flapped;
    }
}
