//! Hedged writes: decides when a holder is so late with an image that another node should store it, too. The leader
//! takes whichever copy is complete first.
//!
//! A hedged write costs a write, and the client has to send the image again. So the holder must be late by every
//! measure: its own past, the other holders of the image, and the time that sending again would take. One that still
//! finishes other images is only busy, and a hedge would add to the load.

use std::time::Duration;

use proto::ids::NodeId;
use proto::time::{Timestamp, micros};

use crate::io::context::Context;
use crate::io::events::Now;
use crate::io::limits::{HEDGE_AFTER, HEDGE_FACTOR, TICK};
use crate::io::small_map::SmallMap;

/// How fast the holders of one ingest usually are. One entry for each node that it has used.
#[derive(Debug, Default)]
pub(super) struct HedgePolicy {
    /// Each node's latency from the last chunk to acceptance, as a peak that decays by 1/16 with each image.
    usual: SmallMap<NodeId, Duration>,
    last_tick: Timestamp,
    /// Since when this core has been running without a pause.
    awake_since: Timestamp,
}

impl HedgePolicy {
    /// Detects a pause of this core by a late tick.
    pub fn on_tick(&mut self, now: Now) {
        if now.mono > self.last_tick + TICK + TICK / 2 {
            self.awake_since = now.mono;
        }
        self.last_tick = now.mono;
    }

    /// The time from which a wait that began at `since` counts against `node`. A pause of this core does not count, nor
    /// does the time before the node last finished an image.
    pub fn counted_from(&self, cx: &Context<'_>, node: NodeId, since: Timestamp) -> Timestamp {
        since.max(self.awake_since).max(cx.lanes.finished_at(node))
    }

    /// Records the latency from an image's last chunk to its acceptance.
    pub fn on_accepted(&mut self, node: NodeId, elapsed: Duration) {
        let usual = self.usual.entry(node).or_default();
        *usual = elapsed.max(*usual - Duration::from_micros(micros(*usual) / 16));
    }

    /// How long a holder may take with an image that the client sent within `upload_time`. `None` until its usual time
    /// is known.
    pub fn timeout(&self, cx: &Context<'_>, node: NodeId, upload_time: Duration) -> Option<Duration> {
        let usual = *self.usual.get(&node)?;
        // Once a node is hedged, ignore its usual latency: the images that it delays together have inflated that.
        let usual = if cx.lanes.is_hedged(node, cx.now) { Duration::ZERO } else { usual };
        Some(HEDGE_AFTER.max(HEDGE_FACTOR * usual).max(upload_time))
    }
}
