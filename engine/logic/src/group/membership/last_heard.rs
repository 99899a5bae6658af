//! When this node last heard from the others.

use proto::ids::NodeId;

use crate::io::events::Now;
use crate::io::limits::TICK;
use crate::io::small_map::SmallMap;

/// All times are on this process's clock.
#[derive(Debug)]
pub(crate) struct LastHeard {
    last_us: SmallMap<NodeId, u64>, // greetings do not count
    awake_since_us: u64,            // since when this core has been running without a pause
    last_tick_us: u64,              // the last tick
}

impl LastHeard {
    pub fn new(now: Now) -> LastHeard {
        LastHeard { last_us: SmallMap::new(), awake_since_us: now.mono.as_micros(), last_tick_us: now.mono.as_micros() }
    }

    /// Time passes.
    pub fn on_tick(&mut self, now: Now) {
        if now.mono.as_micros() > self.last_tick_us + 4 * proto::time::micros(TICK) {
            self.awake_since_us = now.mono.as_micros(); // The process was paused: silence during that time proves nothing.
        }
        self.last_tick_us = now.mono.as_micros();
    }

    /// A node sent something.
    pub fn on_message(&mut self, from: NodeId, now: Now) {
        self.last_us.insert(from, now.mono.as_micros());
    }

    /// Since when this core has been running without a pause.
    pub fn awake_since_us(&self) -> u64 {
        self.awake_since_us
    }

    /// When this node last heard from `node`; 0 if never.
    pub fn last_us(&self, node: NodeId) -> u64 {
        self.last_us.get(&node).copied().unwrap_or(0)
    }

    /// Since when `node` has been silent. A pause of this process does not count.
    pub fn silent_since_us(&self, node: NodeId) -> u64 {
        self.last_us(node).max(self.awake_since_us)
    }
}
