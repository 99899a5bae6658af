//! Failure detection for the data path: when each lane to another core last made progress, and which nodes this core
//! avoids.
//!
//! An answer that is late because bytes queue before it is not lost. A lane moves while its reader sends keep-alives.
//! If a holder's drive is the limit, there are none. But a query waits behind older images, so a lane also moves while
//! the holder stores those.

use std::time::Duration;

use proto::ids::{CoreAddress, NodeId};
use proto::peer::Lane;
use proto::time::Timestamp;

use crate::io::events::Now;
use crate::io::limits::{BACKLOG_WAIT_MAX, HEDGED_AVOID_TIME, LANE_MOVING_WINDOW, RETRANSMIT_TIMEOUT, SUSPECT_TTL};
use crate::io::mutant::Mutant;
use crate::io::small_map::SmallMap;

/// Why a node gets no images for `SUSPECT_TTL`, if another one can take them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Suspicion {
    /// The node is down, or has refused a connection or an image. Any message from it ends the suspicion.
    Unavailable,
    /// The node has not answered about an image. Small messages do not prove that images get through, so only a stored
    /// image ends the suspicion.
    Unresponsive,
}

/// When each connection to another core last made progress. At most three entries for each core of the cluster, and one
/// for each node.
#[derive(Debug, Default)]
pub(crate) struct Lanes {
    moved_at: SmallMap<(CoreAddress, Lane), Timestamp>,
    /// For each holder, the start of the oldest upload that it has advanced in this tick.
    oldest_advanced: SmallMap<CoreAddress, Timestamp>,
    nodes: SmallMap<NodeId, NodeHealth>,
}

#[derive(Debug, Default)]
struct NodeHealth {
    /// When it last stored an image whole.
    finished_at: Timestamp,
    hedged_until: Timestamp,
    /// Why it is avoided, and until when.
    suspicion: Option<(Suspicion, Timestamp)>,
}

impl Lanes {
    /// Records that a lane's backlog is moving.
    pub fn on_keepalive(&mut self, at: CoreAddress, lane: Lane, now: Now) {
        self.moved_at.insert((at, lane), now.mono);
    }

    /// A holder has stored bytes of an upload that began at `started_at`.
    pub fn on_advanced(&mut self, holder: CoreAddress, started_at: Timestamp) {
        let oldest = self.oldest_advanced.entry(holder).or_insert(started_at);
        *oldest = started_at.min(*oldest);
    }

    /// A node has stored an image whole.
    pub fn on_finished(&mut self, node: NodeId, now: Now) {
        let health = self.nodes.entry(node).or_default();
        health.finished_at = now.mono;
        health.suspicion = None;
    }

    /// A message from a node has arrived, so it is no longer `Unavailable`.
    pub fn on_message(&mut self, node: NodeId) {
        if let Some(health) = self.nodes.get_mut(&node) {
            health.suspicion.take_if(|(suspicion, _)| *suspicion == Suspicion::Unavailable);
        }
    }

    /// Counts a holder's lane as moving if it has advanced an upload older than its overdue query. `queries`: each
    /// holder with an unanswered query, and when that was sent.
    pub fn on_tick(&mut self, now: Now, queries: impl Iterator<Item = (CoreAddress, Timestamp)>) {
        for (holder, queried_at) in queries {
            let is_hedged = now.mono >= queried_at + RETRANSMIT_TIMEOUT;
            let is_queued = self.oldest_advanced.get(&holder).is_some_and(|started_at| *started_at <= queried_at);
            if is_hedged && is_queued && !Mutant::BusyIsSilent.is_planted() {
                self.on_keepalive(holder, Lane::Store, now);
            }
        }
        self.oldest_advanced.clear();
    }

    pub fn suspect(&mut self, node: NodeId, suspicion: Suspicion, now: Now) {
        let known = &mut self.nodes.entry(node).or_default().suspicion;
        let stays_unresponsive = matches!(*known, Some((Suspicion::Unresponsive, until)) if now.mono < until);
        if suspicion == Suspicion::Unresponsive || !stays_unresponsive {
            *known = Some((suspicion, now.mono + SUSPECT_TTL));
        }
    }

    /// The write to a holder was hedged. Others are preferred for `HEDGED_AVOID_TIME`.
    pub fn on_hedged(&mut self, node: NodeId, now: Now) {
        if !self.is_hedged(node, now) {
            self.nodes.entry(node).or_default().hedged_until = now.mono + HEDGED_AVOID_TIME;
        }
    }

    /// Whether a lane has a backlog that is moving.
    pub fn is_moving(&self, at: CoreAddress, lane: Lane, now: Now) -> bool {
        self.moved_at.get(&(at, lane)).is_some_and(|moved_at| now.mono < *moved_at + LANE_MOVING_WINDOW)
    }

    /// For how long something that was due on a lane at `since` has been waited for. Time in which bytes moved there
    /// does not count.
    pub fn waited(&self, at: CoreAddress, lane: Lane, since: Timestamp, now: Now) -> Duration {
        let moved_at = self.moved_at.get(&(at, lane)).copied().unwrap_or_default();
        now.mono - moved_at.clamp(since, since + BACKLOG_WAIT_MAX)
    }

    /// When a node last stored an image whole; 0 if it never did.
    pub fn finished_at(&self, node: NodeId) -> Timestamp {
        self.nodes.get(&node).map_or(Timestamp::ZERO, |health| health.finished_at)
    }

    pub fn is_suspect(&self, node: NodeId, now: Now) -> bool {
        let suspicion = self.nodes.get(&node).and_then(|health| health.suspicion);
        suspicion.is_some_and(|(_, until)| now.mono < until)
    }

    pub fn is_hedged(&self, node: NodeId, now: Now) -> bool {
        self.nodes.get(&node).is_some_and(|health| now.mono < health.hedged_until)
    }

    /// The nodes that are suspect or late.
    pub fn avoided(&self, now: Now) -> impl Iterator<Item = NodeId> {
        self.nodes.keys().copied().filter(move |node| self.is_suspect(*node, now) || self.is_hedged(*node, now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stored_image_or_time_clears_a_silent_holder() {
        let node = NodeId(2);
        let now = Now::default();
        let mut lanes = Lanes::default();
        lanes.suspect(node, Suspicion::Unavailable, now);
        lanes.on_message(node);
        assert!(!lanes.is_suspect(node, now));
        lanes.suspect(node, Suspicion::Unresponsive, now);
        lanes.suspect(node, Suspicion::Unavailable, now);
        lanes.on_message(node);
        assert!(lanes.is_suspect(node, now) && !lanes.is_suspect(node, now + SUSPECT_TTL));
        lanes.on_finished(node, now);
        assert!(!lanes.is_suspect(node, now));
    }
}
