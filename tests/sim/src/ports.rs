//! Network ports of limited speed. Each message is charged, and the connections of a port take turns, as with TCP.
//!
//! A connection that was idle goes first, since the queue of a real port is short. A message waits at one port only:
//! that of its target if that is limited, or else that of its source. Replies to clients are free.

use std::collections::{BTreeMap, VecDeque};

use logic::seam::io::{ConnId, Input};
use logic::seam::traffic::Carried;
use proto::client::ClientRequest;
use proto::codec::{Encoder, encode_peer_message};
use proto::ids::{Address, CoreId, NodeId};
use proto::peer::Lane;

use crate::disk::Facts;
use crate::lines::{PULSE_US, Pulse};
use crate::world::{Event, Wire, World};

/// What a connection sends in its turn.
const TURN_BYTES: u64 = 3000;
/// The headers of TLS, TCP, IP and Ethernet.
const HEADER_BYTES: u64 = 90;
/// A request of a client, without its body.
const REQUEST_BYTES: u64 = 250;

/// The limited ports of a world, and what all ports have carried.
#[derive(Debug, Default)]
pub(crate) struct Ports {
    bytes_per_second: BTreeMap<NodeId, u64>,
    queues: BTreeMap<Way, VecDeque<Flow>>, // a `Packet` event is pending for each
    carried: Option<BTreeMap<NodeId, Carried>>, // since their last ticks; `None` until somebody cares
}

/// One direction of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Way {
    In(NodeId),
    Out(NodeId),
}

/// A connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pipe {
    Client(ConnId, NodeId),
    Lane(Address, Address, Lane),
}

/// A message, and what it needs to go on behind the port.
#[derive(Debug)]
pub(crate) enum Parcel {
    Request(Box<ClientRequest>, Option<Facts>),
    Wire(Box<Wire>),
}

#[derive(Debug)]
struct Flow {
    pipe: Pipe,
    parcels: VecDeque<(u64, Parcel)>, // with the bytes that are left
    pulse_us: u64,                    // when the next one is due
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
    }

    /// What is queued still leaves in order.
    pub(crate) fn unlimit_ports(&mut self) {
        self.ports.bytes_per_second.values_mut().for_each(|rate| *rate = 1 << 30);
    }

    /// Tells a node what it has carried since its last tick. Without meters it learns only whether it heard a node.
    pub(crate) fn tell_carried(&mut self, node: NodeId) {
        let has_heard = std::mem::take(&mut self.nodes.get_mut(&node).expect("it runs").hearing.is_fresh);
        let carried = match &mut self.ports.carried {
            Some(all) => all.remove(&node),
            None => has_heard.then_some(Carried { from_nodes: 1, ..Carried::default() }),
        };
        if let Some(carried) = carried {
            self.input(Address { node, core: CoreId(0) }, Input::Carried(carried));
        }
    }

    /// Queues a message at a limited port. Gives it back if there is none on its way.
    pub(crate) fn pass_port(&mut self, pipe: Pipe, parcel: Parcel) -> Option<Parcel> {
        if self.ports.carried.is_none() {
            return Some(parcel);
        }
        let bytes = parcel.bytes();
        let (from, to) = pipe.ends();
        let is_limited = |node: &NodeId| self.ports.bytes_per_second.contains_key(node);
        let Some(way) = is_limited(&to).then_some(Way::In(to)).or(from.filter(is_limited).map(Way::Out)) else {
            self.ports.count(pipe, bytes);
            return Some(parcel);
        };
        if !self.ports.queues.contains_key(&way) {
            self.after(0, Event::Packet(way));
        }
        let flows = self.ports.queues.entry(way).or_default();
        match flows.iter_mut().find(|flow| flow.pipe == pipe) {
            Some(flow) => flow.parcels.push_back((bytes, parcel)),
            None => {
                flows.push_front(Flow { pipe, parcels: [(bytes, parcel)].into(), pulse_us: self.now_us + PULSE_US })
            }
        }
        None
    }

    /// The next connection of a port has its turn.
    pub(crate) fn on_packet(&mut self, way: Way) {
        let flows = self.ports.queues.get_mut(&way).expect("it has this event");
        let Some(mut flow) = flows.pop_front() else { return drop(self.ports.queues.remove(&way)) };
        let mut bytes = 0;
        let mut passed = Vec::new();
        while let Some((left, _)) = flow.parcels.front_mut().filter(|_| bytes < TURN_BYTES) {
            let part = (TURN_BYTES - bytes).min(*left);
            bytes += part;
            *left -= part;
            passed.extend(flow.parcels.pop_front_if(|(left, _)| *left == 0));
        }
        let pipe = flow.pipe;
        let has_pulse = !flow.parcels.is_empty() && self.now_us >= flow.pulse_us;
        if has_pulse {
            flow.pulse_us = self.now_us + PULSE_US;
        }
        flows.extend((!flow.parcels.is_empty()).then_some(flow));
        self.ports.count(pipe, bytes);
        let (Way::In(node) | Way::Out(node)) = way;
        let took_us = bytes * 1_000_000 / self.ports.bytes_per_second[&node];
        self.after(took_us, Event::Packet(way));
        passed.into_iter().for_each(|(_, parcel)| self.leave_port(pipe, parcel, took_us));
        if has_pulse {
            self.pulse(pipe);
        }
    }

    /// Drops what waits on these connections.
    pub(crate) fn drop_flows(&mut self, is_closed: impl Fn(Pipe) -> bool) {
        self.ports.queues.values_mut().for_each(|flows| flows.retain(|flow| !is_closed(flow.pipe)));
    }

    fn pulse(&mut self, pipe: Pipe) {
        let start = |at: Address| self.nodes[&at.node].start;
        let pulses = match pipe {
            Pipe::Client(conn, _) => vec![Pulse::Client(conn)],
            Pipe::Lane(from, _, Lane::Control) if from.core != CoreId(0) => Vec::new(),
            Pipe::Lane(to, at, lane @ Lane::Control) => vec![Pulse::Lane { to, start: start(to), at, lane }],
            Pipe::Lane(at, to, lane @ Lane::Fetch) => vec![Pulse::Lane { to, start: start(to), at, lane }],
            Pipe::Lane(from, to, lane @ Lane::Store) => vec![
                Pulse::Lane { to: from, start: start(from), at: to, lane },
                Pulse::Arriving { to, start: start(to), from },
            ],
        };
        pulses.into_iter().for_each(|pulse| self.after(0, Event::Moving(pulse)));
    }
}

impl Ports {
    fn count(&mut self, pipe: Pipe, bytes: u64) {
        let all = self.carried.get_or_insert_default();
        let (from, to) = pipe.ends();
        all.entry(to).or_default().received += bytes;
        if let Some(from) = from {
            all.entry(to).or_default().from_nodes += bytes;
            all.entry(from).or_default().sent += bytes;
        }
    }
}

impl Pipe {
    /// The source, if it is a node, and the target.
    pub(crate) fn ends(self) -> (Option<NodeId>, NodeId) {
        match self {
            Pipe::Client(_, to) => (None, to),
            Pipe::Lane(from, to, _) => (Some(from.node), to.node),
        }
    }
}

impl Parcel {
    fn bytes(&self) -> u64 {
        match self {
            Parcel::Request(_, facts) => REQUEST_BYTES + facts.map_or(0, |facts| u64::from(facts.length)),
            Parcel::Wire(wire) => bytes_of(wire),
        }
    }
}

/// What a message between nodes takes on the network.
pub(crate) fn bytes_of(wire: &Wire) -> u64 {
    let body_bytes = wire.facts.map_or(0, |facts| facts.length as usize);
    let mut frame = Vec::new();
    encode_peer_message(&mut Encoder::new(), wire.from, wire.from, &wire.message, body_bytes, &mut frame);
    HEADER_BYTES + (frame.len() + body_bytes) as u64
}
