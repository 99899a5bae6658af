//! Messages between nodes and between users and nodes: delayed, lost, duplicated, reordered, cut off.
//!
//! A node has one connection at a time to each other node; a newer connection has a higher number. Messages on one lane
//! of a connection keep their order unless a fault reorders them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use logic::io::events::{Body, Caller, ConnId, Input};
use proto::client::{ClientReply, ClientRequest};
use proto::grants::KeyId;
use proto::ids::{CoreAddress, CoreId, NodeId};
use proto::key_restrictions::Secret;
use proto::limits::UPLOAD_CREDIT_BYTES;
use proto::peer::{Lane, PeerMessage};
use proto::time::Timestamp;

use crate::census;
use crate::environment::black_holes::Connection;
use crate::environment::credit::CreditOwner;
use crate::environment::disk::ChunkFacts;
use crate::environment::paths::Keepalive;
use crate::environment::ports::{FlowId, QueuedMessage};
use crate::faults::Fault;
use crate::world::{ClientEvent, PeerFrame, World, WorldEvent};

/// Links and connections, and what blocks them.
#[derive(Debug, Default)]
pub(crate) struct SimNetwork {
    peer_connections: BTreeMap<(NodeId, NodeId), u64>,
    next_peer_connection: u64,
    lanes: BTreeMap<(CoreAddress, CoreAddress, Lane), Timestamp>, // last arrival, to keep the order of a lane
    conns: BTreeMap<ConnId, ClientConnection>,
    next_conn: u64,
    cut: BTreeSet<(NodeId, NodeId)>, // from, to: all messages are lost
    is_fetch_lane_cut: bool,
    is_holder_lane_cut: bool,                      // everywhere
    clogged: BTreeMap<(NodeId, NodeId), Duration>, // from, to: extra delay
    reported_unreachable: BTreeMap<(NodeId, NodeId), Timestamp>,
    sent: BTreeMap<NodeId, SentCounts>,
}

/// Messages from one node to others.
#[derive(Clone, Copy, Debug, Default)]
pub struct SentCounts {
    /// All of them.
    pub all: u64,
    /// Those that go to every node at a fixed pace, and so in bursts: a leader's beats, and comparisons of histories.
    pub beats: u64,
}

/// A client connection as the world sees it.
#[derive(Debug)]
struct ClientConnection {
    to: CoreAddress,
    start: u64,
    open: bool,
    last_sent_at: Timestamp, // of the last event towards the node
    last_reply_at: Timestamp,
    credit: u64, // total body bytes permitted
    /// The node beside which the client stands. Without one, it is near all nodes.
    site: Option<NodeId>,
}

impl World {
    /// Starts or stops losing all messages from one node to another.
    pub fn cut(&mut self, from: NodeId, to: NodeId, is_cut: bool) {
        if is_cut {
            if !self.network.is_cut(from, to) {
                self.impairments.on_outage(from, to);
            }
            self.network.cut.insert((from, to));
        } else {
            self.network.cut.remove(&(from, to));
        }
    }

    /// Cuts a node off from all others, or reconnects it.
    pub fn isolate(&mut self, node: NodeId, is_cut: bool) {
        for other in self.nodes() {
            if other != node {
                self.cut(node, other, is_cut);
                self.cut(other, node, is_cut);
            }
        }
    }

    /// Delays messages from one node to another by `duration`; 0 ends the delay.
    pub fn clog(&mut self, from: NodeId, to: NodeId, duration: Duration) {
        self.network.clogged.insert((from, to), duration);
        self.impairments.on_delayed(from, to);
    }

    /// Stops all bytes from homes to further holders, or lets them pass again.
    pub fn cut_holders(&mut self, is_cut: bool) {
        self.network.is_holder_lane_cut = is_cut;
    }

    /// The same for the bytes that nodes fetch from each other.
    pub fn cut_fetches(&mut self, is_cut: bool) {
        self.network.is_fetch_lane_cut = is_cut;
    }

    /// How many messages a node has sent to others.
    pub fn sent_by(&self, node: NodeId) -> SentCounts {
        self.network.sent.get(&node).copied().unwrap_or_default()
    }

    /// Ends all cuts and delays.
    pub fn heal_network(&mut self) {
        self.network.cut.clear();
        self.network.is_holder_lane_cut = false;
        self.network.clogged.clear();
        self.black_holes.narrow.clear();
        self.impairments.heal();
        self.unlimit_ports();
    }

    /// Replaces all links of a node whose process is new.
    pub(crate) fn new_peer_connections(&mut self, node: NodeId) {
        self.black_holes.on_start(node);
        self.drop_flows(|pipe| pipe.ends().0 == Some(node) || pipe.ends().1 == node);
        for other in self.nodes() {
            self.network.new_peer_connection(node, other);
            self.network.new_peer_connection(other, node);
        }
    }

    /// Breaks the connections between two nodes and makes new ones. Messages under way are lost or arrive late.
    pub fn break_peer_connection(&mut self, one: NodeId, other: NodeId) {
        self.network.new_peer_connection(one, other);
        self.network.new_peer_connection(other, one);
        let is_theirs = |event: &WorldEvent| match event {
            WorldEvent::Input { to, input, .. } => {
                (input.from.node, to.node) == (one, other) || (input.from.node, to.node) == (other, one)
            }
            _ => false,
        };
        let on_the_way: Vec<(Timestamp, u64)> =
            self.events.iter().filter(|(_, event)| is_theirs(event)).map(|(&key, _)| key).collect();
        for key in on_the_way {
            let event = self.events.remove(&key).expect("listed above");
            if self.random.chance(50) {
                let lateness = self.random.duration(Duration::ZERO, Duration::from_millis(300));
                self.after(key.0 - self.now + lateness, event);
            }
        }
    }

    /// `Effect::HangUp`. What is not on the network yet is dropped.
    pub(crate) fn hang_up_on(&mut self, from: CoreAddress, node: NodeId) {
        self.drop_waiting(|source, to| source == from && to.node == node);
        self.replace_connections(from, node, |_, lane| lane != Lane::Control);
        self.drop_flows(
            |pipe| matches!(pipe, FlowId::Lane(at, to, lane) if (at, to.node) == (from, node) && lane != Lane::Control),
        );
        let is_meant =
            |to: &CoreAddress, wire: &PeerFrame| wire.from == from && to.node == node && wire.lane != Lane::Control;
        self.events.retain(|_, event| !matches!(event, WorldEvent::Input { to, input, .. } if is_meant(to, input)));
        self.network.lanes.retain(|(source, to, lane), _| (*source, to.node) != (from, node) || *lane == Lane::Control);
    }

    /// `Effect::Send` to another core.
    pub(crate) fn send(
        &mut self,
        from: CoreAddress,
        to: CoreAddress,
        lane: Lane,
        message: PeerMessage,
        body: Option<Body>,
    ) {
        let facts = body.map(|body| self.facts(from, body));
        let credit_guard = match body {
            Some(body) if lane == Lane::Store => self.buffer(from, body.buf).credit_guard.clone(),
            _ => None,
        };
        let incarnation = self.nodes[&from.node].directory_history.incarnation;
        if let PeerMessage::Raft(message) = &message {
            let node = &self.nodes[&from.node];
            self.checks.check_promise(message, node.group.read_vote(), &node.durable);
        }
        if !self.is_up(to.node) {
            return self.report_unreachable(from.node, to.node);
        }
        if to.core.0 >= self.cores_of(to.node) {
            return; // Its node has rejoined with fewer.
        }
        let is_lane_cut = self.network.is_holder_lane_cut && lane == Lane::Store
            || self.network.is_fetch_lane_cut && lane == Lane::Fetch;
        if is_lane_cut || self.network.cut.contains(&(from.node, to.node)) {
            if lane == Lane::Control {
                self.meter_path(from.node, to.node, None);
            }
            return;
        }
        if from.node == to.node {
            let wire = PeerFrame { from, incarnation, link: 0, lane, message, facts, credit_guard };
            let delay = self.random.duration(Duration::from_micros(5), Duration::from_micros(30));
            return self.carry(to, wire, delay, true);
        }
        let sent = self.network.sent.entry(from.node).or_default();
        sent.all += 1;
        sent.beats += u64::from(matches!(message, PeerMessage::Heartbeat { .. } | PeerMessage::Compare(_)));
        let peer_connection = self.network.peer_connection(from.node, to.node);
        let wire = PeerFrame { from, incarnation, link: peer_connection, lane, message, facts, credit_guard };
        let pipe = FlowId::Lane(from, to, lane);
        let queued =
            self.pass_black_holes(to, wire).and_then(|wire| self.pass_port(pipe, QueuedMessage::Wire(Box::new(wire))));
        if let Some(queued) = queued {
            self.leave_port(pipe, queued, Duration::ZERO);
        }
    }

    /// A message has passed the ports within `port_delay` from now.
    pub(crate) fn leave_port(&mut self, pipe: FlowId, queued: QueuedMessage, port_delay: Duration) {
        match (pipe, queued) {
            (FlowId::Lane(_, to, _), QueuedMessage::Wire(wire)) => self.cross_network(to, *wire, port_delay),
            (FlowId::Client(conn, _), QueuedMessage::Request(request, facts)) => {
                self.cross_client_path(conn, request, facts, port_delay)
            }
            other => unreachable!("{other:?} do not belong together"),
        }
    }

    fn cross_network(&mut self, to: CoreAddress, wire: PeerFrame, port_delay: Duration) {
        let PeerFrame { from, lane, facts, .. } = wire;
        let bytes = facts.map_or(0, |facts| u64::from(facts.length));
        let mut crossing = self.cross_impairment(Some(from.node), Some(to.node), bytes);
        if lane == Lane::Control {
            crossing.delay += self.control_delay(from.node, to.node);
            self.meter_path(from.node, to.node, Some(crossing));
        }
        if self.is_hit(self.rates.loss, Fault::Loss) {
            self.trace.add(self.now, || format!("lost: {to} {wire:?}"));
            return;
        }
        if self.is_hit(self.rates.duplicate, Fault::Duplicate) {
            let delay = self.random.duration(Duration::from_micros(50), Duration::from_millis(200));
            self.carry(to, wire.clone(), delay, false);
        }
        let clog_delay = self.network.clog(from.node, to.node) + crossing.delay;
        let delay =
            self.random.duration(Duration::from_micros(50), Duration::from_micros(600)) + clog_delay + port_delay;
        let overtakes = self.is_hit(self.rates.reorder, Fault::Reorder);
        let lateness =
            if overtakes { self.random.duration(Duration::ZERO, Duration::from_millis(20)) } else { Duration::ZERO };
        self.lines.node_bytes += bytes;
        let (hearer, at) = if lane == Lane::Store { (from, to) } else { (to, from) };
        let keepalive = Keepalive::Lane { to: hearer, start: self.nodes[&hearer.node].start, at, lane };
        let free_at =
            self.network.lanes.get(&(from, to, lane)).filter(|_| bytes > 0 && self.lines.nodes.bytes_per_second > 0);
        let transit = self.cross(self.lines.nodes, bytes, free_at.copied().unwrap_or_default(), keepalive) - self.now;
        self.carry(to, wire, delay + lateness + transit, !overtakes);
    }

    fn is_hit(&mut self, rate: u64, fault: Fault) -> bool {
        let is_hit = rate > 0 && self.random.within(0, 1000) < rate;
        if is_hit {
            self.counts.add(fault);
        }
        is_hit
    }

    fn carry(&mut self, to: CoreAddress, wire: PeerFrame, delay: Duration, keeps_order: bool) {
        let mut due = self.now + delay;
        if keeps_order {
            let last = self.network.lanes.entry((wire.from, to, wire.lane)).or_default();
            due = due.max(*last + Duration::from_micros(1));
            *last = due;
        }
        let start = self.nodes[&to.node].start;
        self.after(due - self.now, WorldEvent::Input { to, start, input: Box::new(wire) });
    }

    fn report_unreachable(&mut self, from: NodeId, to: NodeId) {
        let reported_at = self.network.reported_unreachable.entry((from, to)).or_default();
        if self.now < *reported_at + Duration::from_millis(100) {
            return;
        }
        *reported_at = self.now;
        let start = self.nodes[&from].start;
        for core in 0..self.cores_of(from) {
            let at = CoreAddress { node: from, core: CoreId(core) };
            self.after(Duration::from_millis(1), WorldEvent::Unreachable { at, start, node: to });
        }
    }

    /// A client connects to a core and says hello; `run` returns the replies.
    pub fn connect(&mut self, to: CoreAddress, hello: ClientRequest) -> ConnId {
        self.network.next_conn += 1;
        let conn = ConnId(self.network.next_conn);
        let open = self.is_up(to.node);
        let start = self.nodes.get(&to.node).map_or(0, |node| node.start);
        let now = self.now;
        let credit = UPLOAD_CREDIT_BYTES;
        self.network.conns.insert(
            conn,
            ClientConnection { to, start, open, last_sent_at: now, last_reply_at: now, credit, site: None },
        );
        if open {
            self.request(conn, hello, None);
        } else {
            self.after(Duration::from_micros(200), WorldEvent::Closed { conn });
        }
        conn
    }

    /// The client stands beside this node.
    pub(crate) fn place_client(&mut self, conn: ConnId, site: NodeId) {
        self.network.conns.get_mut(&conn).expect("it has connected").site = Some(site);
    }

    /// The nodes to which the clients beside `site` are connected.
    pub(crate) fn nodes_used_from(&self, site: NodeId) -> Vec<NodeId> {
        let open = self.network.conns.values().filter(|conn| conn.open && conn.site == Some(site));
        open.map(|conn| conn.to.node).collect()
    }

    /// A client sends a request.
    pub fn request(&mut self, conn: ConnId, request: ClientRequest, facts: Option<ChunkFacts>) {
        let Some(to) = self.network.conns.get(&conn).map(|state| state.to) else { return };
        let pipe = FlowId::Client(conn, to.node);
        let queued = self.pass_port(pipe, QueuedMessage::Request(Box::new(request), facts));
        if let Some(queued) = queued {
            self.leave_port(pipe, queued, Duration::ZERO);
        }
    }

    fn cross_client_path(
        &mut self,
        conn: ConnId,
        request: Box<ClientRequest>,
        facts: Option<ChunkFacts>,
        port_delay: Duration,
    ) {
        let delay = self.random.duration(Duration::from_micros(20), Duration::from_micros(300)) + port_delay;
        let now = self.now;
        let Some(&mut ClientConnection { last_sent_at: free_at, to, site, .. }) = self.network.open_conn(conn) else {
            return;
        };
        let bytes = facts.map_or(0, |facts| u64::from(facts.length));
        let distance = site.map_or(Duration::ZERO, |site| self.impairments.distance(site, to.node));
        let delay = delay + distance + self.cross_impairment(None, Some(to.node), bytes).delay;
        self.lines.client_bytes += bytes;
        let crossed_at = self.cross(self.lines.clients, bytes, free_at, Keepalive::Client(conn));
        let state = self.network.open_conn(conn).expect("it was open above");
        state.last_sent_at = (now + self.lines.clients.delay + delay).max(crossed_at + Duration::from_micros(1));
        let wait = state.last_sent_at - now;
        self.after(wait, WorldEvent::Request { conn, request, facts });
    }

    /// A client hangs up.
    pub fn hang_up(&mut self, conn: ConnId) {
        let Some(state) = self.network.open_conn(conn) else { return };
        state.open = false;
        let to = state.to;
        let start = state.start;
        self.drop_flows(|pipe| pipe == FlowId::Client(conn, to.node));
        self.after(Duration::from_micros(1), WorldEvent::HungUp { conn, to, start });
    }

    /// Breaks one client connection, at both ends. `false` if there is none.
    pub fn break_client(&mut self) -> bool {
        let open: Vec<ConnId> =
            self.network.conns.iter().filter(|(_, state)| state.open).map(|(&conn, _)| conn).collect();
        if open.is_empty() {
            return false;
        }
        let conn = open[self.random.within(0, open.len() as u64) as usize];
        self.break_conn(conn);
        true
    }

    /// Breaks a client connection, at both ends.
    pub fn break_conn(&mut self, conn: ConnId) {
        self.hang_up(conn);
        self.after(Duration::from_micros(100), WorldEvent::Closed { conn });
    }

    pub(crate) fn close_conns_of(&mut self, node: NodeId) {
        let mut gone = Vec::new();
        for (&conn, state) in &mut self.network.conns {
            if state.to.node == node && state.open {
                state.open = false;
                gone.push(conn);
            }
        }
        for conn in gone {
            self.after(Duration::from_micros(100), WorldEvent::Closed { conn });
        }
    }

    pub(crate) fn deliver_request(&mut self, conn: ConnId, request: ClientRequest, facts: Option<ChunkFacts>) {
        let Some(state) = self.network.open_conn(conn) else { return };
        let to = state.to;
        let start = state.start;
        if !self.is_running(to.node, start) {
            return;
        }
        let until = self.nodes[&to.node].stopped_until;
        if until > self.now {
            let request = Box::new(request);
            return self.after(until - self.now, WorldEvent::Request { conn, request, facts });
        }
        let body = facts
            .map(|facts| self.new_body(to, facts, self.take_credit(CreditOwner::Client(conn), facts.length.into())));
        census::note(&request);
        let input = match request {
            ClientRequest::Hello { ref credentials, .. } => {
                Input::ClientOpened { conn, caller: caller_of(credentials), hello: request }
            }
            message => Input::Client { conn, message, body },
        };
        self.input(to, input);
    }

    pub(crate) fn reply_to_client(&mut self, conn: ConnId, event: WorldEvent) {
        let delay =
            self.random.duration(Duration::from_micros(20), Duration::from_micros(300)) + self.lines.clients.delay;
        let now = self.now;
        let Some(&mut ClientConnection { to, site, .. }) = self.network.open_conn(conn) else { return };
        let distance = site.map_or(Duration::ZERO, |site| self.impairments.distance(to.node, site));
        let delay = delay + distance + self.cross_impairment(Some(to.node), None, 0).delay;
        let state = self.network.open_conn(conn).expect("it was open above");
        state.last_reply_at = (now + delay).max(state.last_reply_at + Duration::from_micros(1));
        let wait = state.last_reply_at - now;
        self.after(wait, event);
    }

    pub(crate) fn hear_reply(&mut self, conn: ConnId, reply: ClientReply, facts: Option<ChunkFacts>) {
        if self.network.open_conn(conn).is_some() {
            self.client_events.push(ClientEvent::Reply(conn, reply, facts));
        }
    }

    pub(crate) fn hear_closed(&mut self, conn: ConnId) {
        if let Some(state) = self.network.conns.get_mut(&conn) {
            state.open = false;
        }
        self.client_events.push(ClientEvent::Closed(conn));
    }

    /// Bytes of a client are arriving slowly. Its node repeats the credit, and tells logic.
    pub(crate) fn send_client_keepalive(&mut self, conn: ConnId) {
        let Some(&mut ClientConnection { to, start, .. }) = self.network.open_conn(conn) else { return };
        if self.is_running(to.node, start) && self.nodes[&to.node].stopped_until <= self.now {
            self.grant(conn, 0);
            self.input(to, Input::ClientKeepalive { conn });
        }
    }

    /// The transit of some bytes has ended: their sender may send as many again.
    pub(crate) fn grant(&mut self, conn: ConnId, bytes: u64) {
        let Some(state) = self.network.conns.get_mut(&conn) else { return };
        state.credit += bytes;
        let reply = Box::new(ClientReply::Credit { credit: state.credit });
        self.reply_to_client(conn, WorldEvent::Reply { conn, reply, facts: None });
    }
}

impl SimNetwork {
    /// Those that have carried a message.
    pub(crate) fn connections(&self) -> impl Iterator<Item = Connection> {
        self.lanes.keys().copied()
    }

    /// Whether messages are lost in either direction.
    pub(crate) fn is_cut(&self, one: NodeId, other: NodeId) -> bool {
        self.cut.contains(&(one, other)) || self.cut.contains(&(other, one))
    }

    /// The extra delay from one node to another.
    pub(crate) fn clog(&self, from: NodeId, to: NodeId) -> Duration {
        self.clogged.get(&(from, to)).copied().unwrap_or_default()
    }

    fn new_peer_connection(&mut self, from: NodeId, to: NodeId) {
        self.next_peer_connection += 1;
        self.peer_connections.insert((from, to), self.next_peer_connection);
    }

    fn peer_connection(&mut self, from: NodeId, to: NodeId) -> u64 {
        self.peer_connections.get(&(from, to)).copied().expect("both were started")
    }

    fn open_conn(&mut self, conn: ConnId) -> Option<&mut ClientConnection> {
        self.conns.get_mut(&conn).filter(|state| state.open)
    }
}

/// There is no TLS here, so a single byte stands for an administrator's certificate.
fn caller_of(credentials: &[u8]) -> Caller {
    match credentials {
        [byte] => Caller::Administrator(KeyId([*byte; 32])),
        token => token.try_into().map_or(Caller::Anyone, |token| Caller::Client(Secret(token).id())),
    }
}
