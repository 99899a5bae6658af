//! Which other nodes answer this one. A node that is heard may not hear, and two followers exchange nothing while the
//! cluster is idle, so only a round trip tells. See `docs/design/failures.md#partial-partitions`.
//!
//! In a small cluster each node pings all others. In a large one it pings only those that it suspects.
//!
//! A node that cannot place all copies sends its senders elsewhere. An observer that is cut off from its parent follows
//! the leader. A node that reaches no possible leader stays down, and sends its clients elsewhere. A node whose bytes
//! arrive slowly counts as answering, or each leader would hand over before its append has arrived.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use proto::ids::NodeId;
use proto::peer::{ClockReading, PeerMessage};
use proto::time::{Timestamp, micros};

use super::path_history::PeerReport;
use crate::group::consensus::group_address;
use crate::group::state::State;
use crate::io::context::Context;
use crate::io::small_map::SmallMap;

/// Time between two rounds of pings. Everything else counts in rounds, so that a pause of this process proves nothing.
const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// A node that has answered none of this many pings is unreached.
const MISSED_MIN: u8 = 3;
/// Rounds for which a node stays suspected.
const SUSPECT_ROUNDS: u8 = 2 * MISSED_MIN;
/// A node should lead once this many pongs in a row show it better connected. One is not enough: a returning node
/// always reaches some peer first.
const BETTER_MIN: u8 = 2;
/// Up to this many members, all are pinged.
const ALL_PAIRS_MAX: usize = 16;
/// The most nodes that one node pings.
const PROBES_MAX: usize = 64;
/// No pings are added between the rounds while this many are unanswered.
const UNANSWERED_MAX: usize = 16;

/// Pings other nodes, to detect partial partitions.
#[derive(Debug, Default)]
pub(crate) struct Reachability {
    probes: SmallMap<NodeId, PingState>,
    unreached: Arc<BTreeSet<NodeId>>,
    round_due: Timestamp,
}

#[derive(Debug, Default)]
struct PingState {
    /// Pings since its last answer.
    missed: u8,
    has_answered: bool,
    suspect_rounds: u8,
    better: u8,
    /// When the pings were sent that it has not answered, the oldest first.
    unanswered: VecDeque<Timestamp>,
    round_trip: Option<Duration>,
}

/// Another node's ping.
#[derive(Debug)]
pub(crate) struct ReceivedPing {
    pub from: NodeId,
    /// If its sender leads, the nodes that it does not reach.
    pub missing: Vec<NodeId>,
    pub sent_us: u64,
}

impl Reachability {
    /// The members that do not answer.
    pub fn unreached(&self) -> &Arc<BTreeSet<NodeId>> {
        &self.unreached
    }

    /// The latest round trip to each node that answers.
    pub fn round_trips(&self) -> Vec<(NodeId, Duration)> {
        let answering = self.probes.iter().filter(|(_, probe)| probe.missed < MISSED_MIN);
        answering.filter_map(|(node, probe)| Some((*node, probe.round_trip?))).collect()
    }

    /// Starts pinging a node, because something from or for it is late.
    pub fn start_pinging(&mut self, node: NodeId) {
        if self.probes.len() < PROBES_MAX || self.probes.contains_key(&node) {
            self.probes.entry(node).or_default().suspect_rounds = SUSPECT_ROUNDS;
        }
    }

    /// Sends a round of pings when one is due. `slack` tells how much longer congestion may delay a node's answer.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, state: &State, slack: impl Fn(NodeId) -> Duration) {
        if cx.now.mono < self.round_due {
            return;
        }
        self.round_due = cx.now.mono + ROUND_INTERVAL;
        let ring = state.ring();
        if ring.members().len() <= ALL_PAIRS_MAX {
            for member in ring.members() {
                self.start_pinging(member.node);
            }
        } else if leads(cx) {
            let expected_back = state.members().down().filter(|(_, down)| !down.is_gone);
            for (node, _) in expected_back.take(PROBES_MAX / 2) {
                self.start_pinging(node);
            }
        } else if !cx.view.has_leader {
            for member in ring.members().iter().filter(|member| member.voter) {
                self.start_pinging(member.node);
            }
        }
        self.probes.retain(|node, probe| {
            *node != cx.me.node
                && ring.member(*node).is_some_and(|member| probe.suspect_rounds > 0 || member.up && probe.missed > 0)
        });
        let silent = self.probes.iter().filter(|(node, probe)| {
            let is_overdue = ROUND_INTERVAL * probe.missed.into() >= ROUND_INTERVAL * MISSED_MIN.into() + slack(**node);
            is_overdue || probe.missed >= MISSED_MIN && self.unreached.contains(node)
        });
        let unreached: BTreeSet<NodeId> = silent.map(|(node, _)| *node).collect();
        if unreached != *self.unreached {
            self.unreached = Arc::new(unreached);
        }
        for probe in self.probes.values_mut() {
            probe.missed = probe.missed.saturating_add(1);
            if probe.unanswered.len() < UNANSWERED_MAX {
                probe.unanswered.push_back(cx.now.mono);
            }
            probe.suspect_rounds = probe.suspect_rounds.saturating_sub(1);
        }
        if leads(cx) && !self.unreached.is_empty() {
            for member in ring.members().iter().filter(|member| member.voter) {
                self.start_pinging(member.node);
            }
        }
        let me = cx.me.node;
        for node in self.probes.keys().filter(|node| **node != me) {
            self.ping(cx, *node);
        }
    }

    /// Pings these nodes between the rounds.
    pub fn ping_again(&mut self, cx: &mut Context<'_>, nodes: &[NodeId]) {
        if !self.unreached.is_empty() {
            return; // `BETTER_MIN` counts on the pause between two pongs.
        }
        for &node in nodes {
            if let Some(probe) = self.probes.get_mut(&node)
                && probe.round_trip.is_some()
                && probe.unanswered.len() < UNANSWERED_MAX
                && probe.unanswered.back() != Some(&cx.now.mono)
            {
                probe.unanswered.push_back(cx.now.mono);
                self.ping(cx, node);
            }
        }
    }

    /// Answers a ping.
    pub fn on_ping(
        &mut self,
        cx: &mut Context<'_>,
        ReceivedPing { from, mut missing, sent_us }: ReceivedPing,
        can_lead: bool,
        report: PeerReport,
        clock: ClockReading,
    ) {
        for &node in &missing {
            self.start_pinging(node);
        }
        // Each new leader reaches more nodes than the last, so leadership never goes round in a circle.
        let is_no_worse = can_lead && self.unreached.iter().all(|node| missing.contains(node));
        let answers =
            |node: &NodeId| self.probes.get(node).is_some_and(|probe| probe.has_answered && probe.missed <= 1);
        missing.retain(|node| is_no_worse && answers(node));
        let PeerReport { peaks, is_port_full, packets, delay } = report;
        let pong = PeerMessage::Pong {
            reached: missing,
            peak: peaks.all,
            nodes_peak: peaks.from_nodes,
            clock: Some(clock),
            is_port_full,
            packets_sent: packets.sent,
            packets_lost: packets.lost,
            delay_us: micros(delay),
            pinged_us: sent_us,
        };
        cx.send(group_address(from), pong);
        if self.unreached.contains(&from) {
            self.ping(cx, from); // It may be back.
        }
    }

    /// Handles a pong. Returns whether its sender should lead, because it reaches more nodes.
    pub fn on_pong(&mut self, from: NodeId, reached: &[NodeId], pinged_us: u64, now: Timestamp) -> bool {
        let is_back = self.unreached.contains(&from);
        self.on_answer(from);
        let Some(probe) = self.probes.get_mut(&from) else { return false };
        // A pong that names no ping is taken for the oldest, so that a round trip never seems shorter than it is.
        let named = Some(Timestamp::from_micros(pinged_us)).filter(|_| pinged_us > 0);
        // One that names a later time answers a process before this one, whose clock was another.
        if let Some(pinged_at) = named.or(probe.unanswered.front().copied()).filter(|at| *at <= now) {
            probe.round_trip = if is_back { None } else { Some(now - pinged_at) };
            probe.unanswered.retain(|sent_at| *sent_at > pinged_at && !is_back);
        }
        let is_better = reached.iter().any(|node| self.unreached.contains(node));
        probe.better = if is_better { probe.better.saturating_add(1) } else { 0 };
        probe.better >= BETTER_MIN
    }

    /// A node has answered a message of this one.
    pub fn on_answer(&mut self, from: NodeId) {
        let Some(probe) = self.probes.get_mut(&from) else { return };
        probe.missed = 0;
        probe.has_answered = true;
        if self.unreached.contains(&from) {
            Arc::make_mut(&mut self.unreached).remove(&from);
        }
    }

    fn ping(&self, cx: &mut Context<'_>, node: NodeId) {
        let unreached = if leads(cx) { self.unreached.iter().copied().collect() } else { Vec::new() };
        cx.send(group_address(node), PeerMessage::Ping { unreached, sent_us: cx.now.mono.as_micros() });
    }
}

fn leads(cx: &Context<'_>) -> bool {
    cx.view.leader == cx.me.node
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The round trip in milliseconds, after pings at 1 s and 1.5 s, and a pong at 1.6 s.
    fn round_trip_ms(pinged_us: u64) -> Option<u128> {
        let mut reachability = Reachability::default();
        let unanswered = [1_000_000, 1_500_000].map(Timestamp::from_micros).into();
        reachability.probes.insert(NodeId(2), PingState { unanswered, ..PingState::default() });
        reachability.on_pong(NodeId(2), &[], pinged_us, Timestamp::from_micros(1_600_000));
        reachability.round_trips().first().map(|(_, round_trip)| round_trip.as_millis())
    }

    #[test]
    fn pong_never_makes_a_path_seem_shorter_than_it_is() {
        assert_eq!(round_trip_ms(1_000_000), Some(600));
        assert_eq!(round_trip_ms(1_500_000), Some(100));
        assert_eq!(round_trip_ms(0), Some(600), "of a node that names no ping");
        assert_eq!(round_trip_ms(9_000_000), None, "for an earlier process");
    }
}
