//! Measures the round trips between voters, and gives distant ones longer timeouts.
//!
//! ```text
//! context of a heartbeat:  0  8  the leader's clock in microseconds     8  1  slack of the follower, in ticks
//! ```
//! raft returns the context in the answer, so the leader learns the round trip. It tells each follower its slack: the
//! ticks by which both wait longer for each other. On a local network that is 0.

// The slack is four round trips, and at most 1.5 s. Below a round trip of about 12 ms it is 0, so failover on a local
// network takes no longer.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use proto::ids::NodeId;
use proto::peer::RaftMessage;
use proto::time::{Timestamp, micros};
use raft::eraftpb::MessageType;

use crate::group::consensus::convert::kind_of;
use crate::io::events::Now;
use crate::io::limits::{
    CONGESTION_KEPT_TICKS, MOVING_SLACK_TICKS, OVERRUN_TICKS, QUEUE_SLACK_DELAY_MIN, QUEUE_SLACK_FACTOR,
    ROUND_TRIPS_KEPT, SLACK_ROUND_TRIPS, SLACK_TICKS_MAX, TICK,
};
use crate::io::small_map::SmallMap;
use crate::io::traffic::PathQueue;

/// Round-trip times between voters, which lengthen the election timeouts of distant ones.
#[derive(Debug, Default)]
pub(super) struct LatencySlack {
    /// The most recent round trips to each voter, newest first; never empty.
    round_trips: SmallMap<NodeId, VecDeque<Duration>>,
    /// The slack that the last leader gave this node.
    own_ticks: u8,
    /// The ticks for which this node's own port still counts as overrun.
    overrun_ticks: u8,
    /// The nodes behind a long queue.
    queued: SmallMap<NodeId, PathQueue>,
    /// The ticks for which an overrun or a queue can still delay a timeout.
    congested_ticks: u8,
    /// The remainder that `skips_tick` carries to the next tick.
    skipped: usize,
}

impl LatencySlack {
    /// The slack of this node as a follower.
    pub fn own_ticks(&self) -> u8 {
        self.own_ticks
    }

    /// The slack of another node while this one leads. Until that is measured, it is taken to be as far away as the
    /// last leader.
    pub fn ticks_of(&self, node: NodeId) -> u8 {
        let Some(&shortest) = self.round_trips.get(&node).and_then(|all| all.iter().min()) else {
            return self.own_ticks;
        };
        let ticks = micros(shortest).saturating_mul(SLACK_ROUND_TRIPS) / micros(TICK);
        ticks.min(SLACK_TICKS_MAX.into()) as u8
    }

    /// Uploads overflow this node's port. A heartbeat that is lost there twice comes more than a second late, and the
    /// round trips show that only afterwards. So this node doubts itself first, as in Lifeguard (Dadgar and others).
    pub fn on_port_overrun(&mut self) {
        self.overrun_ticks = OVERRUN_TICKS;
    }

    /// Sets the queue on the way to each node.
    pub fn set_queues(&mut self, queues: impl Iterator<Item = (NodeId, PathQueue)>) {
        self.queued = queues.filter(|(_, queue)| queue.delay >= QUEUE_SLACK_DELAY_MIN).collect();
    }

    pub fn on_tick(&mut self) {
        let is_congested = self.overrun_ticks > 0 || !self.queued.is_empty();
        self.congested_ticks =
            if is_congested { CONGESTION_KEPT_TICKS } else { self.congested_ticks.saturating_sub(1) };
        self.overrun_ticks = self.overrun_ticks.saturating_sub(1);
    }

    /// The least slack before this node takes `node` for dead: it then campaigns, steps down, or marks it as down. It
    /// is told to nobody, and lets no node serve longer: the others would not know, and might give its receivers away.
    pub fn congestion_slack(&self, node: NodeId) -> u8 {
        let queue = self.queued.get(&node).copied().unwrap_or_default();
        // TCP repeats a packet that a queue has dropped only after several times its delay.
        let ticks = micros(queue.delay) * QUEUE_SLACK_FACTOR / micros(TICK);
        if self.overrun_ticks == 0 && ticks < SLACK_TICKS_MAX.into() {
            ticks as u8
        } else if queue.is_moving {
            MOVING_SLACK_TICKS
        } else {
            SLACK_TICKS_MAX
        }
    }

    /// Whether a timeout that runs now may have been lengthened by `congestion_slack`.
    pub fn was_congested(&self) -> bool {
        self.congested_ticks > 0
    }

    /// Gives the heartbeats among `messages` their context.
    pub fn stamp(&self, messages: &mut [RaftMessage], now: Now) {
        for message in messages.iter_mut().filter(|message| kind_of(message.kind) == Some(MessageType::MsgHeartbeat)) {
            message.context = [&now.mono.as_micros().to_le_bytes()[..], &[self.ticks_of(message.to)]].concat();
        }
    }

    /// Reads the slack from a heartbeat, or the round trip from a response. Removes the response's context, which raft
    /// would take for a ReadIndex request.
    pub fn on_message(&mut self, message: &mut RaftMessage, voters: &BTreeSet<NodeId>, now: Now) {
        let kind = kind_of(message.kind);
        if kind == Some(MessageType::MsgHeartbeat) {
            self.own_ticks = message.context.get(8).map_or(0, |ticks| SLACK_TICKS_MAX.min(*ticks));
        } else if kind == Some(MessageType::MsgHeartbeatResponse) {
            let context = std::mem::take(&mut message.context);
            let Some(sent) = context.first_chunk() else { return };
            let all = self.round_trips.entry(message.from).or_default();
            all.truncate(ROUND_TRIPS_KEPT - 1);
            all.push_front(now.mono - Timestamp::from_micros(u64::from_le_bytes(*sent)));
            self.round_trips.retain(|node, _| voters.contains(node));
        }
    }

    /// Whether this tick must not count towards the election timeout. Skips are spread evenly, so that a timeout of
    /// `ticks` takes `ticks + slack`.
    pub fn skips_tick(&mut self, ticks: usize, slack: u8) -> bool {
        let slack = usize::from(slack);
        let all = ticks + slack;
        let sum = self.skipped % all + slack;
        self.skipped = sum % all;
        sum >= all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::consensus::convert::number_of;

    const FOLLOWER: NodeId = NodeId(2);

    /// The slack that a follower is told after heartbeats with these round trips.
    fn slack_after(round_trips_ms: &[u64]) -> u8 {
        let mut leader = LatencySlack::default();
        let mut follower = LatencySlack::default();
        let voters = BTreeSet::from([NodeId(1), FOLLOWER]);
        let mut now = Now::default();
        for ms in round_trips_ms.iter().chain([&0]) {
            let kind = number_of(MessageType::MsgHeartbeat);
            let mut beat = [RaftMessage { kind, to: FOLLOWER, ..RaftMessage::default() }];
            leader.stamp(&mut beat, now);
            let [mut beat] = beat;
            follower.on_message(&mut beat, &voters, now);
            now.mono += Duration::from_millis(*ms);
            let mut answer = RaftMessage { kind: number_of(MessageType::MsgHeartbeatResponse), from: FOLLOWER, ..beat };
            leader.on_message(&mut answer, &voters, now);
            assert!(answer.context.is_empty());
        }
        follower.own_ticks()
    }

    #[test]
    fn only_a_lasting_distance_gives_slack() {
        assert_eq!(slack_after(&[1, 10, 2]), 0);
        assert_eq!(slack_after(&[1, 900, 800, 700]), 0, "a pause");
        assert_eq!(slack_after(&[300, 900, 310]), 24);
        assert_eq!(slack_after(&[[1].as_slice(), &[300; ROUND_TRIPS_KEPT]].concat()), 24, "it moved away");
        assert_eq!(slack_after(&[60_000]), SLACK_TICKS_MAX);
    }

    #[test]
    fn queue_gives_slack_only_to_the_node_behind_it() {
        let mut slack = LatencySlack::default();
        let nodes = [2, 3, 4, 5].map(NodeId);
        for (is_moving, longest) in [(false, SLACK_TICKS_MAX), (true, MOVING_SLACK_TICKS)] {
            let queues = [1, 20, 50, 400].map(|ms| PathQueue { delay: Duration::from_millis(ms), is_moving });
            slack.set_queues(nodes.into_iter().zip(queues));
            assert_eq!(nodes.map(|node| slack.congestion_slack(node)), [0, 0, 16, longest]);
        }
        assert_eq!(nodes.map(|node| slack.ticks_of(node)), [0; 4], "it would serve longer");
    }

    #[test]
    fn timeout_takes_as_many_ticks_longer_as_the_slack_says() {
        for slack in 0..=SLACK_TICKS_MAX {
            let mut distance = LatencySlack::default();
            let held = (0..10 + slack).filter(|_| distance.skips_tick(10, slack)).count();
            assert_eq!(held, usize::from(slack));
        }
    }
}
