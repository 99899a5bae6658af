//! Network ports of limited speed. Each message is charged, and the connections of a port take turns, as with TCP.
//!
//! A connection that was idle goes first, since the queue of a real port is short. A message waits at one port only:
//! that of its target if that is limited, or else that of its source. Replies to clients are free.
//!
//! A node paces a crowd of senders, so that they leave room for its control lanes (`transport::intake`). Here those lanes
//! then go first.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use logic::io::events::{ConnId, Input};
use logic::io::traffic::NetworkBytes;
use proto::client::ClientRequest;
use proto::codec::{Encoder, encode_peer_message};
use proto::ids::{CoreAddress, CoreId, NodeId};
use proto::peer::Lane;
use proto::time::Timestamp;

use crate::environment::disk::ChunkFacts;
use crate::environment::paths::{KEEPALIVE_INTERVAL, Keepalive};
use crate::world::{PeerFrame, World, WorldEvent};

/// What a connection sends in its turn.
const TURN_BYTES: u64 = 3000;
/// As `transport::limits::INTAKE_SENDERS_MIN`.
const CROWD_SENDERS_MIN: usize = 8;
/// TCP keeps the queue of a switch port about this long.
const QUEUE_TIME_MAX: Duration = Duration::from_millis(50);
/// The headers of TLS, TCP, IP and Ethernet.
const HEADER_BYTES: u64 = 90;
/// A request of a client, without its body.
const REQUEST_BYTES: u64 = 250;

/// The limited ports of a world, and what all ports have carried.
#[derive(Debug, Default)]
pub(crate) struct Ports {
    bytes_per_second: BTreeMap<NodeId, u64>,
    queues: BTreeMap<PortDirection, VecDeque<PortFlow>>, // a `Packet` event is pending for each
    carried: Option<BTreeMap<NodeId, NetworkBytes>>,     // since their last ticks; `None` until somebody cares
}

/// One direction of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PortDirection {
    In(NodeId),
    Out(NodeId),
}

/// A connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FlowId {
    Client(ConnId, NodeId),
    Lane(CoreAddress, CoreAddress, Lane),
}

/// A message, and what it needs to go on behind the port.
#[derive(Debug)]
pub(crate) enum QueuedMessage {
    Request(Box<ClientRequest>, Option<ChunkFacts>),
    Wire(Box<PeerFrame>),
}

#[derive(Debug)]
struct PortFlow {
    pipe: FlowId,
    queue: VecDeque<(u64, QueuedMessage)>, // with the bytes that are left
    next_keepalive_at: Timestamp,          // when the next one is due
}

impl World {
    /// From now on nodes hear how much they carry.
    pub fn meter_ports(&mut self) {
        self.ports.carried.get_or_insert_default();
    }

    /// Limits a node's port, in each direction.
    pub fn limit_port(&mut self, node: NodeId, bytes_per_second: u64) {
        self.meter_ports();
        self.ports.bytes_per_second.insert(node, bytes_per_second);
        self.disturb_paths_of(node);
    }

    /// What is queued still leaves in order.
    pub(crate) fn unlimit_ports(&mut self) {
        for rate in self.ports.bytes_per_second.values_mut() {
            *rate = 1 << 30;
        }
    }

    /// Tells a node what it has carried since its last tick, if ports are metered.
    pub(crate) fn report_carried(&mut self, node: NodeId) {
        if let Some(carried) = self.ports.carried.as_mut().and_then(|all| all.remove(&node)) {
            self.input(CoreAddress { node, core: CoreId(0) }, Input::Transferred(carried));
        }
    }

    /// How long a packet would wait at the ports between two nodes, if their queues were first in, first out.
    pub(crate) fn queue_delay(&self, from: NodeId, to: NodeId) -> Duration {
        let wait = |way: PortDirection, node: NodeId| {
            let messages = self.ports.queues.get(&way)?.iter().flat_map(|flow| &flow.queue);
            let bytes: u64 = messages.map(|(left, _)| left).sum();
            Some(QUEUE_TIME_MAX.min(Duration::from_micros(bytes * 1_000_000 / self.ports.bytes_per_second[&node])))
        };
        wait(PortDirection::In(to), to).or_else(|| wait(PortDirection::Out(from), from)).unwrap_or_default()
    }

    /// Queues a message at a limited port. Gives it back if there is none on its way.
    pub(crate) fn pass_port(&mut self, pipe: FlowId, queued: QueuedMessage) -> Option<QueuedMessage> {
        if self.ports.carried.is_none() {
            return Some(queued);
        }
        let bytes = queued.bytes();
        let (from, to) = pipe.ends();
        let is_limited = |node: &NodeId| self.ports.bytes_per_second.contains_key(node);
        let way =
            if is_limited(&to) { Some(PortDirection::In(to)) } else { from.filter(is_limited).map(PortDirection::Out) };
        let Some(way) = way else {
            self.ports.count(pipe, bytes);
            return Some(queued);
        };
        if !self.ports.queues.contains_key(&way) {
            self.after(Duration::ZERO, WorldEvent::Packet(way));
        }
        let flows = self.ports.queues.entry(way).or_default();
        match flows.iter_mut().find(|flow| flow.pipe == pipe) {
            Some(flow) => flow.queue.push_back((bytes, queued)),
            None => flows.push_front(PortFlow {
                pipe,
                queue: [(bytes, queued)].into(),
                next_keepalive_at: self.now + KEEPALIVE_INTERVAL,
            }),
        }
        None
    }

    /// The next connection of a port has its turn.
    pub(crate) fn on_packet(&mut self, way: PortDirection) {
        let flows = self.ports.queues.get_mut(&way).expect("it has this event");
        let senders = flows.iter().filter(|flow| matches!(flow.pipe, FlowId::Client(..))).count();
        let is_first =
            |flow: &PortFlow| senders >= CROWD_SENDERS_MIN && matches!(flow.pipe, FlowId::Lane(.., Lane::Control));
        let next = flows.iter().position(is_first).unwrap_or(0);
        let Some(mut flow) = flows.remove(next) else { return drop(self.ports.queues.remove(&way)) };
        let mut bytes = 0;
        let mut passed = Vec::new();
        while bytes < TURN_BYTES
            && let Some((left, _)) = flow.queue.front_mut()
        {
            let part = (TURN_BYTES - bytes).min(*left);
            bytes += part;
            *left -= part;
            passed.extend(flow.queue.pop_front_if(|(left, _)| *left == 0));
        }
        let pipe = flow.pipe;
        let needs_keepalive = !flow.queue.is_empty() && self.now >= flow.next_keepalive_at;
        if needs_keepalive {
            flow.next_keepalive_at = self.now + KEEPALIVE_INTERVAL;
        }
        if !flow.queue.is_empty() {
            flows.push_back(flow);
        }
        self.ports.count(pipe, bytes);
        let (PortDirection::In(node) | PortDirection::Out(node)) = way;
        let took = Duration::from_micros(bytes * 1_000_000 / self.ports.bytes_per_second[&node]);
        self.after(took, WorldEvent::Packet(way));
        for (_, queued) in passed {
            self.leave_port(pipe, queued, took);
        }
        if needs_keepalive {
            self.keepalive(pipe);
        }
    }

    /// Drops what waits on these connections.
    pub(crate) fn drop_flows(&mut self, is_closed: impl Fn(FlowId) -> bool) {
        for flows in self.ports.queues.values_mut() {
            flows.retain(|flow| !is_closed(flow.pipe));
        }
    }

    fn keepalive(&mut self, pipe: FlowId) {
        let start = |at: CoreAddress| self.nodes[&at.node].start;
        let keepalives = match pipe {
            FlowId::Client(conn, _) => vec![Keepalive::Client(conn)],
            FlowId::Lane(from, _, Lane::Control) if from.core != CoreId(0) => Vec::new(),
            FlowId::Lane(to, at, lane @ Lane::Control) => vec![Keepalive::Lane { to, start: start(to), at, lane }],
            FlowId::Lane(at, to, lane @ Lane::Fetch) => vec![Keepalive::Lane { to, start: start(to), at, lane }],
            FlowId::Lane(from, to, lane @ Lane::Store) => vec![
                Keepalive::Lane { to: from, start: start(from), at: to, lane },
                Keepalive::Arriving { to, start: start(to), from },
            ],
        };
        for keepalive in keepalives {
            self.after(Duration::ZERO, WorldEvent::Moving(keepalive));
        }
    }
}

impl Ports {
    fn count(&mut self, pipe: FlowId, bytes: u64) {
        let all = self.carried.get_or_insert_default();
        let (from, to) = pipe.ends();
        all.entry(to).or_default().received += bytes;
        if let Some(from) = from {
            all.entry(to).or_default().from_nodes += bytes;
            all.entry(from).or_default().sent += bytes;
        }
    }
}

impl FlowId {
    /// The source, if it is a node, and the target.
    pub(crate) fn ends(self) -> (Option<NodeId>, NodeId) {
        match self {
            FlowId::Client(_, to) => (None, to),
            FlowId::Lane(from, to, _) => (Some(from.node), to.node),
        }
    }
}

impl QueuedMessage {
    fn bytes(&self) -> u64 {
        match self {
            QueuedMessage::Request(_, facts) => REQUEST_BYTES + facts.map_or(0, |facts| u64::from(facts.length)),
            QueuedMessage::Wire(wire) => bytes_of(wire),
        }
    }
}

/// What a message between nodes takes on the network.
pub(crate) fn bytes_of(wire: &PeerFrame) -> u64 {
    let body_bytes = wire.facts.map_or(0, |facts| facts.length as usize);
    let mut frame = Vec::new();
    encode_peer_message(&mut Encoder::new(), wire.from, wire.from, &wire.message, body_bytes, &mut frame);
    HEADER_BYTES + (frame.len() + body_bytes) as u64
}
