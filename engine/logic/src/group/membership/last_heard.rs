//! When this node last heard from each peer: the input of the failure detector.

use proto::ids::NodeId;
use proto::time::Timestamp;

use crate::io::events::Now;
use crate::io::limits::TICK;
use crate::io::small_map::SmallMap;

/// When each peer was last heard, on this process's monotonic clock.
#[derive(Debug)]
pub(crate) struct LastHeard {
    /// Bootstrap messages do not count.
    last_message_at: SmallMap<NodeId, Timestamp>,
    /// Since when this core has been running without a pause.
    awake_since: Timestamp,
    /// The last tick.
    last_tick: Timestamp,
}

impl LastHeard {
    pub fn new(now: Now) -> LastHeard {
        LastHeard { last_message_at: SmallMap::new(), awake_since: now.mono, last_tick: now.mono }
    }

    /// Detects a pause of this process. Call it on every tick.
    pub fn on_tick(&mut self, now: Now) {
        if now.mono > self.last_tick + 4 * TICK {
            self.awake_since = now.mono; // The process was paused: silence during that time proves nothing.
        }
        self.last_tick = now.mono;
    }

    /// A node sent something.
    pub fn on_message(&mut self, from: NodeId, now: Now) {
        self.last_message_at.insert(from, now.mono);
    }

    /// When this node last heard from `node`; the clock's origin if never.
    pub fn last_message_at(&self, node: NodeId) -> Timestamp {
        self.last_message_at.get(&node).copied().unwrap_or(Timestamp::ZERO)
    }

    /// Since when `node` has been silent. A pause of this process does not count.
    pub fn silent_since(&self, node: NodeId) -> Timestamp {
        self.last_message_at(node).max(self.awake_since)
    }
}
