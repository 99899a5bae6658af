//! Reacts to stalled connections: a firewall may have forgotten them, or the path may be an MTU black hole.
//!
//! One stall makes all cores reconnect their idle connections to that node, since each would take seconds to find out.
//! It also starts a packet-size test on separate connections. Packets get small only if that test shows a need, and
//! large again when it passes.
//!
//! Connections on which bytes were just acknowledged are spared, such as one that carries a snapshot over a slow
//! network. A wrong MTU shows only when images are sent over it.

// Connections of clients and links get no such test. If they lose large packets, a node can look `silent` to a command
// or to the node that asks for it, so `/v1/can-stop` may refuse what the command allows.

use std::time::Duration;

use proto::ids::{CoreId, NodeId};
use proto::time::Timestamp;

use crate::io::context::Context;
use crate::io::events::{CoreNote, Effect, PacketTestResult};
use crate::io::mutant::Mutant;
use crate::io::small_map::SmallMap;

/// Stalls within this time have one cause.
const STALLS_APART: Duration = Duration::from_secs(1);
/// Large packets are first tested again after this long. The wait then doubles, up to `RETEST_MAX`.
const RETEST_MIN: Duration = Duration::from_secs(10);
// The warning about large packets ends at most this long after the MTU was corrected.
const RETEST_MAX: Duration = Duration::from_secs(80);

/// Reacts to stalled connections: it reconnects, and tests for a path MTU black hole. It has an entry for each node
/// that has stalled lately, or gets small packets.
#[derive(Debug)]
pub(crate) struct PathMonitor {
    cores: u16,
    to: SmallMap<NodeId, PathState>,
}

#[derive(Debug, Default)]
struct PathState {
    /// Until then, further stalls are ignored.
    ignore_stalls_until: Timestamp,
    is_testing: bool,
    small: Option<Retest>,
}

#[derive(Clone, Copy, Debug)]
struct Retest {
    due: Timestamp,
    wait: Duration,
}

impl PathMonitor {
    pub fn new(cores: u16) -> PathMonitor {
        PathMonitor { cores, to: SmallMap::new() }
    }

    /// A connection of any core has stalled.
    pub fn on_stalled(&mut self, cx: &mut Context<'_>, node: NodeId) {
        let path = self.to.entry(node).or_default();
        if cx.now.mono < path.ignore_stalls_until {
            return;
        }
        path.ignore_stalls_until = cx.now.mono + STALLS_APART;
        path.test(cx, node);
        if !Mutant::KeepSilentConnections.is_planted() {
            for core in 0..self.cores {
                cx.notify(CoreId(core), CoreNote::Reconnect(node));
            }
        }
    }

    pub fn on_tested(&mut self, cx: &mut Context<'_>, node: NodeId, passing: PacketTestResult) {
        let path = self.to.entry(node).or_default();
        path.is_testing = false;
        let was_small = path.small.is_some();
        let is_small = match passing {
            PacketTestResult::All => false,
            PacketTestResult::OnlySmall => !Mutant::KeepLargePackets.is_planted(),
            PacketTestResult::None => was_small,
        };
        let wait = path.small.map_or(RETEST_MIN, |retest| RETEST_MAX.min(2 * retest.wait));
        path.small = if is_small { Some(Retest { due: cx.now.mono + wait, wait }) } else { None };
        if is_small == was_small {
            return;
        }
        if is_small {
            tracing::warn!(%node, "large packets do not reach a node, so it gets small ones: check the MTU");
        } else {
            tracing::info!(%node, "large packets reach a node again");
        }
        for core in 0..self.cores {
            cx.notify(CoreId(core), CoreNote::SmallPackets { node, is_small });
        }
    }

    /// Starts the retests that are due.
    pub fn on_tick(&mut self, cx: &mut Context<'_>) {
        self.to.retain(|node, path| {
            if path.small.is_some_and(|retest| cx.now.mono >= retest.due) {
                path.test(cx, *node);
            }
            path.is_testing || path.small.is_some() || cx.now.mono < path.ignore_stalls_until
        });
    }

    /// The nodes that still get small packets after a second test. On a congested network, one test may fail by chance.
    pub fn small_packet_nodes(&self) -> Vec<NodeId> {
        let is_confirmed = |path: &PathState| path.small.is_some_and(|retest| retest.wait > RETEST_MIN);
        self.to.iter().filter(|(_, path)| is_confirmed(path)).map(|(node, _)| *node).collect()
    }
}

impl PathState {
    fn test(&mut self, cx: &mut Context<'_>, node: NodeId) {
        if !std::mem::replace(&mut self.is_testing, true) {
            cx.out.push(Effect::TestPackets { node });
        }
    }
}
