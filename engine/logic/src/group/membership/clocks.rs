//! Finds the time on which the voters' wall clocks agree, so that one wrong clock expires no key and revives none.
//!
//! Each pong has its sender's clock. The leader takes the median of the voters' clocks, and the others take the
//! leader's result. Readings are kept as offsets from the monotonic clock, so that of a voter that is down still counts.
//! If the readings leave the median open, as two that disagree do, the former time runs on. Without one, a node uses
//! its own clock.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::ids::NodeId;
use proto::peer::ClockReading;
use proto::time::{CLOCK_TOLERANCE, Timestamp, WallTime};

use crate::io::cluster_time::{ClockOffset, ClusterTime};
use crate::io::context::Context;
use crate::io::events::Now;
use crate::io::small_map::SmallMap;

/// The readings that are kept of each clock.
const READINGS: usize = 3;
/// The cores are told of a change from this size on. Smaller ones are the network's jitter.
const PUBLISHED_STEP: Duration = Duration::from_millis(500);
/// How long a node that has a leader waits for the majority's time, before it uses its own.
const PENDING_MAX: Duration = Duration::from_secs(2);
/// How often a node asks for the time in a cluster that is too large for all to ping all.
const ASK_INTERVAL: Duration = Duration::from_secs(60);

/// What a node knows about its cluster at a tick.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockVoters<'a> {
    pub me: NodeId,
    pub voters: &'a BTreeSet<NodeId>,
    /// The leader, if it is heard.
    pub leader: Option<NodeId>,
}

impl<'a> ClockVoters<'a> {
    pub fn new(cx: &Context<'_>, voters: &'a BTreeSet<NodeId>) -> ClockVoters<'a> {
        ClockVoters { me: cx.me.node, voters, leader: if cx.view.has_leader { Some(cx.view.leader) } else { None } }
    }
}

/// Compares this node's clock with those of the voters.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    /// The machines' clocks of other voters.
    voters: SmallMap<NodeId, RemoteClock>,
    /// The leader whose time this node has taken last, and that time.
    followed: Option<(NodeId, RemoteClock)>,
    agreed: Option<ClockOffset>,
    /// `agreed`, to within `PUBLISHED_STEP`.
    published: Option<ClockOffset>,
    /// When this node first had a leader.
    led_since: Option<Timestamp>,
    /// When this node last asked for the time, and its machine's clock then.
    asked: Option<(Timestamp, ClockOffset)>,
}

/// The last readings of another node's clock, the newest first.
#[derive(Clone, Copy, Debug)]
struct RemoteClock([ClockOffset; READINGS]);

impl Clocks {
    /// The time for the view.
    pub fn time(&self, now: Timestamp, has_leader: bool) -> ClusterTime {
        match self.published {
            Some(offset) => ClusterTime::Agreed(offset),
            None if has_leader && self.led_since.is_none_or(|since| now < since + PENDING_MAX) => ClusterTime::Pending,
            None => ClusterTime::Own,
        }
    }

    /// What this node says in a pong.
    pub fn reading(&self, machine: Now) -> ClockReading {
        let agreed_ms = self.agreed.map_or(0, |agreed| agreed.time_at(machine.mono).as_millis());
        ClockReading { machine_ms: machine.wall.as_millis(), agreed_ms }
    }

    /// Handles the reading in a pong.
    pub fn on_reading(&mut self, cluster: ClockVoters<'_>, from: NodeId, reading: ClockReading, now: Timestamp) {
        let offset_of = |ms: u64| ClockOffset::new(WallTime::from_millis(ms), now);
        if reading.machine_ms > 0 && cluster.voters.contains(&from) {
            let clock = RemoteClock::after(self.voters.get(&from).copied(), offset_of(reading.machine_ms));
            self.voters.insert(from, clock);
        }
        if reading.agreed_ms == 0 {
            return;
        }
        if cluster.leader == Some(from) {
            let clock = RemoteClock::after(self.followed.map(|(_, clock)| clock), offset_of(reading.agreed_ms));
            self.followed = Some((from, clock));
            self.agree_on(clock.offset());
        } else if self.agreed.is_none() {
            self.agree_on(offset_of(reading.agreed_ms));
        }
    }

    /// Takes the median, unless the leader does. Returns the nodes to ping for their clocks.
    pub fn on_tick(&mut self, cluster: ClockVoters<'_>, machine: Now) -> Vec<NodeId> {
        let own = ClockOffset::new(machine.wall, machine.mono);
        if cluster.leader.is_some() {
            self.led_since.get_or_insert(machine.mono);
        }
        self.voters.retain(|node, _| cluster.voters.contains(node));
        self.followed.take_if(|(node, _)| Some(*node) != cluster.leader);
        if self.followed.is_none() {
            self.take_median(cluster, own);
        }
        let Some(leader) = cluster.leader else { return Vec::new() };
        let interval = if self.agreed.is_some() { ASK_INTERVAL } else { PENDING_MAX };
        // If this clock has jumped, the others may have, too.
        if self.asked.is_some_and(|(at, then)| machine.mono < at + interval && own.distance(then) <= CLOCK_TOLERANCE) {
            return Vec::new();
        }
        self.asked = Some((machine.mono, own));
        if cluster.voters.contains(&cluster.me) { cluster.voters.iter().copied().collect() } else { vec![leader] }
    }

    fn take_median(&mut self, cluster: ClockVoters<'_>, own: ClockOffset) {
        if !cluster.voters.contains(&cluster.me) {
            return;
        }
        let mut clocks: Vec<ClockOffset> = self.voters.values().map(|clock| clock.offset()).chain([own]).collect();
        let majority = cluster.voters.len() / 2 + 1;
        if clocks.len() < majority {
            return;
        }
        clocks.sort_unstable();
        // A majority says that it is at least `earliest`, and a majority that it is at most `latest`.
        let earliest = clocks[clocks.len() - majority];
        let latest = clocks[majority - 1];
        match self.agreed {
            Some(former) => self.agree_on(former.clamp(earliest, latest)),
            None if earliest.distance(latest) <= CLOCK_TOLERANCE => self.agree_on(own.clamp(earliest, latest)),
            None => {}
        }
    }

    fn agree_on(&mut self, offset: ClockOffset) {
        self.agreed = Some(offset);
        if self.published.is_none_or(|published| published.distance(offset) >= PUBLISHED_STEP) {
            self.published = Some(offset);
        }
    }
}

impl RemoteClock {
    fn after(former: Option<RemoteClock>, reading: ClockOffset) -> RemoteClock {
        let mut readings = former.map_or([reading; READINGS], |former| former.0);
        readings.rotate_right(1);
        readings[0] = reading;
        RemoteClock(readings)
    }

    /// A delay only makes a clock seem late, so the highest reading is the best, as in NTP's clock filter.
    fn offset(self) -> ClockOffset {
        self.0.into_iter().fold(self.0[0], ClockOffset::max)
    }
}

#[cfg(test)]
#[path = "clocks_test.rs"]
mod tests;
