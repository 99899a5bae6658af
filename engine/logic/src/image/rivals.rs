//! When a holder is so late with an image that another node should store it, too. The leader takes whichever copy comes first.
//!
//! A rival costs a write, and the client has to send the image again. So the holder must be late by every measure: its own
//! past, the other holders of the image, and the time that sending again would take. One that still finishes other images is
//! only busy, and a rival would add to the load.

use proto::ids::NodeId;

use crate::seam::io::Now;
use crate::seam::limits::{RIVAL_AFTER_US, RIVAL_FACTOR, RIVALLED_US, TICK_US};
use crate::seam::small_map::SmallMap;

/// How fast the holders of one ingest usually are. One entry for each node that it has used.
#[derive(Debug, Default)]
pub(super) struct Rivals {
    holders: SmallMap<NodeId, Habit>,
    tick_us: u64,
    awake_us: u64, // since when this core has been running without a pause
}

#[derive(Debug, Default)]
struct Habit {
    usual_us: u64,    // from the last chunk to acceptance; a peak that fades with each image
    progress_us: u64, // when it last finished an image
    rivalled_until_us: u64,
}

impl Rivals {
    /// Time passes.
    pub fn on_tick(&mut self, now: Now) {
        if now.mono_us > self.tick_us + TICK_US + TICK_US / 2 {
            self.awake_us = now.mono_us;
        }
        self.tick_us = now.mono_us;
    }

    /// From when a wait for a holder counts that began at `since_us`. A pause of this core says nothing about others.
    pub fn counted_from_us(&self, node: NodeId, since_us: u64) -> u64 {
        since_us.max(self.awake_us).max(self.holders.get(&node).map_or(0, |habit| habit.progress_us))
    }

    /// A holder has finished an image.
    pub fn on_progress(&mut self, node: NodeId, now: Now) {
        if let Some(habit) = self.holders.get_mut(&node) {
            habit.progress_us = now.mono_us;
        }
    }

    /// An image that was sent to this node was accepted so long after its last chunk.
    pub fn on_accepted(&mut self, node: NodeId, took_us: u64) {
        let habit = self.holders.entry(node).or_default();
        habit.usual_us = took_us.max(habit.usual_us - habit.usual_us / 16);
    }

    /// How long a holder may take with an image that the client sent within `upload_us`. `None` until its habit is known.
    pub fn patience_us(&self, node: NodeId, upload_us: u64, now: Now) -> Option<u64> {
        let habit = self.holders.get(&node)?;
        // Images that it holds up at the same time must not excuse each other.
        let usual_us = if self.is_rivalled(node, now) { 0 } else { habit.usual_us };
        Some(RIVAL_AFTER_US.max(RIVAL_FACTOR * usual_us).max(upload_us))
    }

    /// A holder got a rival.
    pub fn on_rival(&mut self, node: NodeId, now: Now) {
        if !self.is_rivalled(node, now) {
            self.holders.entry(node).or_default().rivalled_until_us = now.mono_us + RIVALLED_US;
        }
    }

    /// The holders that got a rival a moment ago.
    pub fn rivalled(&self, now: Now) -> impl Iterator<Item = NodeId> {
        self.holders.keys().copied().filter(move |node| self.is_rivalled(*node, now))
    }

    /// Whether a holder got a rival a moment ago.
    pub fn is_rivalled(&self, node: NodeId, now: Now) -> bool {
        self.holders.get(&node).is_some_and(|habit| now.mono_us < habit.rivalled_until_us)
    }
}
