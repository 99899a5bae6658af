//! When a holder is so late with an image that another node should store it, too. The leader takes whichever copy comes first.
//!
//! A rival costs a write, and the client has to send the image again. So the holder must be late by every measure: its own
//! past, the other holders of the image, and the time that sending again would take. One that still finishes other images is
//! only busy, and a rival would add to the load.

use proto::ids::NodeId;

use crate::io::context::Context;
use crate::io::events::Now;
use crate::io::limits::{HEDGE_AFTER, HEDGE_FACTOR, TICK};
use crate::io::small_map::SmallMap;

/// How fast the holders of one ingest usually are. One entry for each node that it has used.
#[derive(Debug, Default)]
pub(super) struct HedgePolicy {
    usual_us: SmallMap<NodeId, u64>, // from the last chunk to acceptance; a peak that fades with each image
    tick_us: u64,
    awake_us: u64, // since when this core has been running without a pause
}

impl HedgePolicy {
    /// Time passes.
    pub fn on_tick(&mut self, now: Now) {
        if now.mono.as_micros() > self.tick_us + proto::time::micros(TICK) + proto::time::micros(TICK) / 2 {
            self.awake_us = now.mono.as_micros();
        }
        self.tick_us = now.mono.as_micros();
    }

    /// From when a wait for a holder counts that began at `since_us`. A pause of this core says nothing about others.
    pub fn counted_from_us(&self, cx: &Context<'_>, node: NodeId, since_us: u64) -> u64 {
        since_us.max(self.awake_us).max(cx.lanes.finished_us(node))
    }

    /// An image that was sent to this node was accepted so long after its last chunk.
    pub fn on_accepted(&mut self, node: NodeId, elapsed_us: u64) {
        let usual_us = self.usual_us.entry(node).or_default();
        *usual_us = elapsed_us.max(*usual_us - *usual_us / 16);
    }

    /// How long a holder may take with an image that the client sent within `upload_us`. `None` until its usual time is
    /// known.
    pub fn timeout_us(&self, cx: &Context<'_>, node: NodeId, upload_us: u64) -> Option<u64> {
        let usual_us = *self.usual_us.get(&node)?;
        // Images that it holds up at the same time must not excuse each other.
        let usual_us = if cx.lanes.is_hedged(node, cx.now) { 0 } else { usual_us };
        Some(proto::time::micros(HEDGE_AFTER).max(HEDGE_FACTOR * usual_us).max(upload_us))
    }
}
