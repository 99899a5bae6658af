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
    OVERRUN_KEPT_TICKS, OVERRUN_TICKS, ROUND_TRIPS_KEPT, SLACK_ROUND_TRIPS, SLACK_TICKS_MAX, TICK,
};
use crate::io::small_map::SmallMap;

/// Round-trip times between voters, which lengthen the election timeouts of distant ones.
#[derive(Debug, Default)]
pub(super) struct LatencySlack {
    /// The most recent round trips to each voter, newest first; never empty.
    round_trips: SmallMap<NodeId, VecDeque<Duration>>,
    /// The slack that the last leader gave this node.
    own_ticks: u8,
    /// The ticks since this node's own port was overrun, for as long as that can still delay a timeout.
    overrun_age: Option<u8>,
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
        self.overrun_age = Some(0);
    }

    pub fn on_tick(&mut self) {
        self.overrun_age = self.overrun_age.map(|age| age + 1).filter(|age| *age < OVERRUN_KEPT_TICKS);
    }

    /// The least slack before this node campaigns, steps down, or marks another as down. It is told to nobody, and
    /// lets no node serve longer: the others would not know, and might give its receivers to another node.
    pub fn overrun_slack(&self) -> u8 {
        if self.overrun_age.is_some_and(|age| age < OVERRUN_TICKS) { SLACK_TICKS_MAX } else { 0 }
    }

    /// Whether a timeout that runs now may have been lengthened by `overrun_slack`.
    pub fn was_overrun(&self) -> bool {
        self.overrun_age.is_some()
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
    fn timeout_takes_as_many_ticks_longer_as_the_slack_says() {
        for slack in 0..=SLACK_TICKS_MAX {
            let mut distance = LatencySlack::default();
            let held = (0..10 + slack).filter(|_| distance.skips_tick(10, slack)).count();
            assert_eq!(held, usize::from(slack));
        }
    }
}
