//! What this node does about connections that stall: a firewall may have forgotten them, or a switch may drop large
//! packets.
//!
//! One stall renews the idle connections of all cores to that node, since they would each take seconds to find out. It
//! also starts a test on connections of its own. Packets get small only if that test shows a need, and large again when
//! it passes.

use proto::ids::{CoreId, NodeId};

use crate::io::context::Context;
use crate::io::events::{CoreNote, Effect, PacketTestResult};
use crate::io::mutant::Mutant;
use crate::io::small_map::SmallMap;

/// Stalls within this time have one cause.
const STALLS_APART_US: u64 = 1_000_000;
/// Large packets are first tested again after this long. The time doubles, up to the second one.
const RETEST_US: (u64, u64) = (10_000_000, 80_000_000);

/// Reacts to stalled connections: it reconnects, and tests for a path MTU black hole. It has an entry for each node that has stalled
/// lately, or gets small packets.
#[derive(Debug)]
pub(crate) struct PathMonitor {
    cores: u16,
    to: SmallMap<NodeId, PathState>,
}

#[derive(Debug, Default)]
struct PathState {
    ignore_stalls_until_us: u64, // until then, further stalls are ignored
    is_testing: bool,
    small: Option<Retest>,
}

#[derive(Clone, Copy, Debug)]
struct Retest {
    at_us: u64,
    wait_us: u64,
}

impl PathMonitor {
    pub fn new(cores: u16) -> PathMonitor {
        PathMonitor { cores, to: SmallMap::new() }
    }

    /// A connection of any core has stalled.
    pub fn on_stalled(&mut self, cx: &mut Context<'_>, node: NodeId) {
        let path = self.to.entry(node).or_default();
        if cx.now.mono.as_micros() < path.ignore_stalls_until_us {
            return;
        }
        path.ignore_stalls_until_us = cx.now.mono.as_micros() + STALLS_APART_US;
        path.test(cx, node);
        if !Mutant::KeepSilentConnections.is_planted() {
            (0..self.cores).for_each(|core| cx.notify(CoreId(core), CoreNote::Reconnect(node)));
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
        let wait_us = path.small.map_or(RETEST_US.0, |retest| RETEST_US.1.min(2 * retest.wait_us));
        path.small = is_small.then_some(Retest { at_us: cx.now.mono.as_micros() + wait_us, wait_us });
        if is_small == was_small {
            return;
        }
        if is_small {
            tracing::warn!(%node, "large packets do not reach a node, so it gets small ones: check the MTU");
        } else {
            tracing::info!(%node, "large packets reach a node again");
        }
        (0..self.cores).for_each(|core| cx.notify(CoreId(core), CoreNote::SmallPackets { node, is_small }));
    }

    /// Time passes.
    pub fn on_tick(&mut self, cx: &mut Context<'_>) {
        self.to.retain(|node, path| {
            if path.small.is_some_and(|retest| cx.now.mono.as_micros() >= retest.at_us) {
                path.test(cx, *node);
            }
            path.is_testing || path.small.is_some() || cx.now.mono.as_micros() < path.ignore_stalls_until_us
        });
    }

    /// The nodes that still get small packets after a second test. On a full network, one test may fail by chance.
    pub fn small_packet_nodes(&self) -> Vec<NodeId> {
        let is_confirmed = |path: &PathState| path.small.is_some_and(|retest| retest.wait_us > RETEST_US.0);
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
