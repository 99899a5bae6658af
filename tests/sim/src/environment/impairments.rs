//! A lasting fault of one node's network, as TCP passes it on: lost packets become delays. Also what each node's TCP
//! would say of its paths.

use std::collections::BTreeMap;
use std::time::Duration;

use logic::io::events::Input;
use logic::io::limits::DOWN_AFTER;
use logic::io::traffic::TcpSample;
use proto::ids::{CoreAddress, CoreId, NodeId};
use proto::paths::PacketCounts;
use proto::time::Timestamp;

use crate::random::Random;
use crate::world::World;

/// The payload of a packet.
const PACKET_BYTES: u64 = 1448;
/// Linux's shortest retransmission timeout. It doubles with each loss of the same packet.
const RETRANSMIT_TIMEOUT: Duration = Duration::from_millis(200);
/// The round trip of a sound local network.
const LOCAL_ROUND_TRIP: Duration = Duration::from_micros(650);
/// As `transport::limits::STALL_CHECK_INTERVAL`.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// Which packets of a node a fault hits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Direction {
    /// Those that it receives.
    In,
    /// Those that it sends.
    Out,
    /// All.
    #[default]
    Both,
}

/// What is wrong with the network of a node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Impairment {
    /// Of a thousand packets.
    pub loss_per_mille: u64,
    /// Distance from the other nodes. The clients that stand beside it share that.
    pub delay: Duration,
    /// The most that a random delay adds.
    pub jitter: Duration,
    /// Which packets suffer.
    pub direction: Direction,
}

/// The impaired node of a world, and the counters of all paths.
#[derive(Debug, Default)]
pub(crate) struct Impairments {
    impaired: Option<(NodeId, Impairment)>,
    meters: BTreeMap<NodeId, NodeMeter>,
    /// The faults so far of each path, from each of its ends.
    faults: BTreeMap<(NodeId, NodeId), PathFaults>,
    /// The nodes whose ports are overrun, and until when.
    overrun_until: BTreeMap<NodeId, Timestamp>,
}

#[derive(Clone, Copy, Debug, Default)]
struct PathFaults {
    outages: u32,
    /// It was clogged, impaired or limited.
    was_delayed: bool,
}

#[derive(Debug, Default)]
struct NodeMeter {
    due: Timestamp,
    paths: BTreeMap<NodeId, TcpSample>,
    cut_since: BTreeMap<NodeId, Timestamp>,
}

/// What an impairment does to one message.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Crossing {
    pub delay: Duration,
    packets: PacketCounts,
}

impl Impairments {
    pub fn on_outage(&mut self, one: NodeId, other: NodeId) {
        for path in [(one, other), (other, one)] {
            self.faults.entry(path).or_default().outages += 1;
        }
    }

    pub fn on_delayed(&mut self, one: NodeId, other: NodeId) {
        for path in [(one, other), (other, one)] {
            self.faults.entry(path).or_default().was_delayed = true;
        }
    }

    /// Whether two paths of `node` have each been delayed, or out twice.
    pub fn had_bad_paths(&self, node: NodeId) -> bool {
        self.faults_of(node).filter(|path| path.was_delayed || path.outages >= 2).count() >= 2
    }

    /// Whether a path of `node` has been delayed. It may have been its only one then.
    pub fn was_distant(&self, node: NodeId) -> bool {
        self.faults_of(node).any(|path| path.was_delayed)
    }

    fn faults_of(&self, node: NodeId) -> impl Iterator<Item = &PathFaults> {
        self.faults.range((node, NodeId(0))..=(node, NodeId(u64::MAX))).map(|(_, faults)| faults)
    }

    pub fn heal(&mut self) {
        self.impaired = None;
        self.overrun_until.clear();
    }

    /// The steady delay from the site of one node to that of another.
    pub fn distance(&self, from: NodeId, to: NodeId) -> Duration {
        self.between(Some(from), Some(to)).filter(|_| from != to).map_or(Duration::ZERO, |impairment| impairment.delay)
    }

    /// `None` stands for a client.
    fn between(&self, from: Option<NodeId>, to: Option<NodeId>) -> Option<Impairment> {
        let (node, impairment) = self.impaired?;
        let is_hit = from == Some(node) && impairment.direction != Direction::In
            || to == Some(node) && impairment.direction != Direction::Out;
        let delay = if from.is_some() && to.is_some() { impairment.delay } else { Duration::ZERO };
        if is_hit { Some(Impairment { delay, ..impairment }) } else { None }
    }
}

impl Impairment {
    /// A packet that others follow is sent again after a round trip. The last one, and one that is lost twice, wait for
    /// a timeout.
    fn cross(&self, bytes: u64, random: &mut Random) -> Crossing {
        let count = bytes / PACKET_BYTES + 1;
        let mut lost = 0;
        let mut delay = self.delay + random.duration(Duration::ZERO, self.jitter + Duration::from_micros(1));
        for packet in 1..=count {
            let mut timeout = if packet == count { RETRANSMIT_TIMEOUT } else { Duration::ZERO };
            while random.within(0, 1000) < self.loss_per_mille {
                lost += 1;
                delay += timeout + LOCAL_ROUND_TRIP + self.delay;
                timeout = RETRANSMIT_TIMEOUT.max(2 * timeout);
            }
        }
        Crossing { delay, packets: PacketCounts { sent: count + lost, lost } }
    }
}

impl World {
    /// Impairs the network of `node` until the network is healed.
    pub fn impair(&mut self, node: NodeId, impairment: Impairment) {
        self.meter_ports();
        self.impairments.impaired = Some((node, impairment));
        self.disturb_paths_of(node);
    }

    pub(crate) fn disturb_paths_of(&mut self, node: NodeId) {
        for other in self.nodes().into_iter().filter(|other| *other != node) {
            self.impairments.on_delayed(node, other);
        }
    }

    /// Draws what happens to a message. `None` stands for a client.
    pub(crate) fn cross_impairment(&mut self, from: Option<NodeId>, to: Option<NodeId>, bytes: u64) -> Crossing {
        match self.impairments.between(from, to) {
            Some(impairment) => impairment.cross(bytes, &mut self.random),
            None => Crossing { delay: Duration::ZERO, packets: PacketCounts { sent: 1, lost: 0 } },
        }
    }

    /// What a message of the control lane waits behind images. Only the port of an impaired node has no fair queueing.
    pub(crate) fn control_delay(&self, from: NodeId, to: NodeId) -> Duration {
        let is_impaired = self.impairments.impaired.is_some_and(|(node, _)| node == from || node == to);
        if is_impaired { self.queue_delay(from, to) } else { Duration::ZERO }
    }

    /// Counts a message of the control lane. Without a `crossing`, it was cut off.
    pub(crate) fn meter_path(&mut self, from: NodeId, to: NodeId, crossing: Option<Crossing>) {
        let is_cut = self.network.is_cut(from, to);
        let meter = self.impairments.meters.entry(from).or_default();
        let sample = meter.paths.entry(to).or_default();
        match crossing {
            Some(crossing) if !is_cut => {
                sample.packets += crossing.packets;
                sample.is_acknowledged = true;
                meter.cut_since.remove(&to);
            }
            _ => {
                sample.packets += PacketCounts { sent: 1, lost: 1 };
                sample.is_silent = self.now >= *meter.cut_since.entry(to).or_insert(self.now) + DOWN_AFTER;
            }
        }
    }

    /// Uploads overrun the port of `node`, which makes it wait longer for the others.
    pub(crate) fn overrun_port(&mut self, node: NodeId, until: Timestamp) {
        self.impairments.overrun_until.insert(node, until);
    }

    /// Call it with each tick.
    pub(crate) fn report_overrun(&mut self, node: NodeId) {
        if self.impairments.overrun_until.get(&node).is_some_and(|until| self.now < *until) {
            self.input(CoreAddress { node, core: CoreId(0) }, Input::PortOverrun);
        }
    }

    /// Tells a node what its TCP has seen, when that is due.
    pub(crate) fn report_paths(&mut self, node: NodeId) {
        let Some(meter) = self.impairments.meters.get_mut(&node).filter(|meter| self.now >= meter.due) else { return };
        meter.due = self.now + SAMPLE_INTERVAL;
        for (peer, sample) in std::mem::take(&mut meter.paths) {
            let round_trip = LOCAL_ROUND_TRIP + self.mean_delay(node, peer) + self.mean_delay(peer, node);
            let input = Input::PathMeasured(peer, TcpSample { round_trip, ..sample });
            self.input(CoreAddress { node, core: CoreId(0) }, input);
        }
    }

    fn mean_delay(&self, from: NodeId, to: NodeId) -> Duration {
        let impairment = self.impairments.between(Some(from), Some(to)).unwrap_or_default();
        let queue = self.queue_delay(from, to);
        self.lines.nodes.delay + self.network.clog(from, to) + impairment.delay + impairment.jitter / 2 + queue
    }
}
