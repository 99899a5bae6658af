//! Messages between nodes and between users and nodes: delayed, lost, duplicated, reordered, cut off.
//!
//! A node has one link at a time to each other node; a newer link has a higher number. Messages on one lane of a link
//! keep their order unless a fault reorders them.

use std::collections::{BTreeMap, BTreeSet};

use logic::io::events::{Body, Caller, ConnId, Input};
use proto::client::{ClientReply, ClientRequest};
use proto::grants::KeyId;
use proto::ids::{CoreAddress, CoreId, NodeId};
use proto::key_restrictions::Secret;
use proto::limits::UPLOAD_CREDIT_BYTES;
use proto::peer::{Lane, PeerMessage};

use crate::black_holes::Connection;
use crate::census;
use crate::credit::CreditOwner;
use crate::disk::ChunkFacts;
use crate::faults::Fault;
use crate::lines::Keepalive;
use crate::ports::{FlowId, QueuedMessage};
use crate::world::{ClientEvent, PeerFrame, World, WorldEvent};

/// Links and connections, and what blocks them.
#[derive(Debug, Default)]
pub(crate) struct SimNetwork {
    peer_connections: BTreeMap<(NodeId, NodeId), u64>,
    next_peer_connection: u64,
    lanes: BTreeMap<(CoreAddress, CoreAddress, Lane), u64>, // last arrival, to keep the order of a lane
    conns: BTreeMap<ConnId, ClientConnection>,
    next_conn: u64,
    cut: BTreeSet<(NodeId, NodeId)>, // from, to: all messages are lost
    is_fetch_lane_cut: bool,
    is_holder_lane_cut: bool,                 // everywhere
    clogged: BTreeMap<(NodeId, NodeId), u64>, // from, to: extra delay
    reported_unreachable: BTreeMap<(NodeId, NodeId), u64>,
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
    last_us: u64, // of the last event towards the node
    last_back_us: u64,
    credit: u64, // total body bytes permitted
}

impl World {
    /// Starts or stops losing all messages from one node to another.
    pub fn cut(&mut self, from: NodeId, to: NodeId, is_cut: bool) {
        if is_cut {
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

    /// Delays messages from one node to another by `us`; 0 ends the delay.
    pub fn clog(&mut self, from: NodeId, to: NodeId, us: u64) {
        self.network.clogged.insert((from, to), us);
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
        let on_the_way: Vec<(u64, u64)> =
            self.events.iter().filter(|(_, event)| is_theirs(event)).map(|(&key, _)| key).collect();
        for key in on_the_way {
            let event = self.events.remove(&key).expect("listed above");
            if self.random.chance(50) {
                let late_us = self.random.within(0, 300_000);
                self.after(key.0.saturating_sub(self.now_us) + late_us, event);
            }
        }
    }

    /// `Effect::HangUp`. What is not on the line yet is dropped.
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
        let facts = body.map(|body| self.facts(from, body.buf));
        let credit_guard =
            body.filter(|_| lane == Lane::Store).and_then(|body| self.buffer(from, body.buf).credit_guard.clone());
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
            return;
        }
        if from.node == to.node {
            let wire = PeerFrame { from, incarnation, link: 0, lane, message, facts, credit_guard };
            let delay = self.random.within(5, 30);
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
        queued.into_iter().for_each(|queued| self.leave_port(pipe, queued, 0));
    }

    /// A message has passed the ports within `port_us` from now.
    pub(crate) fn leave_port(&mut self, pipe: FlowId, queued: QueuedMessage, port_us: u64) {
        match (pipe, queued) {
            (FlowId::Lane(_, to, _), QueuedMessage::Wire(wire)) => self.cross_network(to, *wire, port_us),
            (FlowId::Client(conn, _), QueuedMessage::Request(request, facts)) => {
                self.cross_client_path(conn, request, facts, port_us)
            }
            other => unreachable!("{other:?} do not belong together"),
        }
    }

    fn cross_network(&mut self, to: CoreAddress, wire: PeerFrame, port_us: u64) {
        let PeerFrame { from, lane, facts, .. } = wire;
        if self.is_hit(self.rates.loss, Fault::Loss) {
            self.trace.add(self.now_us, || format!("lost: {to} {wire:?}"));
            return;
        }
        if self.is_hit(self.rates.duplicate, Fault::Duplicate) {
            let delay = self.random.within(50, 200_000);
            self.carry(to, wire.clone(), delay, false);
        }
        let clogged_us = self.network.clogged.get(&(from.node, to.node)).copied().unwrap_or(0);
        let delay = self.random.within(50, 600) + clogged_us + port_us;
        let overtakes = self.is_hit(self.rates.reorder, Fault::Reorder);
        let late_us = if overtakes { self.random.within(0, 20_000) } else { 0 };
        let bytes = facts.map_or(0, |facts| u64::from(facts.length));
        self.lines.node_bytes += bytes;
        let (hearer, at) = if lane == Lane::Store { (from, to) } else { (to, from) };
        let keepalive = Keepalive::Lane { to: hearer, start: self.nodes[&hearer.node].start, at, lane };
        let free_us =
            self.network.lanes.get(&(from, to, lane)).filter(|_| bytes > 0 && self.lines.nodes.bytes_per_second > 0);
        let transit_us = self.cross(self.lines.nodes, bytes, free_us.copied().unwrap_or(0), keepalive) - self.now_us;
        self.carry(to, wire, delay + late_us + transit_us, !overtakes);
    }

    fn is_hit(&mut self, rate: u64, fault: Fault) -> bool {
        let is_hit = rate > 0 && self.random.within(0, 1000) < rate;
        if is_hit {
            self.counts.add(fault);
        }
        is_hit
    }

    fn carry(&mut self, to: CoreAddress, wire: PeerFrame, delay: u64, keeps_order: bool) {
        let mut at_us = self.now_us + delay;
        if keeps_order {
            let last = self.network.lanes.entry((wire.from, to, wire.lane)).or_insert(0);
            at_us = at_us.max(*last + 1);
            *last = at_us;
        }
        let start = self.nodes[&to.node].start;
        self.after(at_us - self.now_us, WorldEvent::Input { to, start, input: Box::new(wire) });
    }

    fn report_unreachable(&mut self, from: NodeId, to: NodeId) {
        let told = self.network.reported_unreachable.entry((from, to)).or_insert(0);
        if self.now_us < *told + 100_000 {
            return;
        }
        *told = self.now_us;
        let start = self.nodes[&from].start;
        for core in 0..self.cores_of(from) {
            let at = CoreAddress { node: from, core: CoreId(core) };
            self.after(1000, WorldEvent::Unreachable { at, start, node: to });
        }
    }

    /// A client connects to a core and says hello; `run` returns the replies.
    pub fn connect(&mut self, to: CoreAddress, hello: ClientRequest) -> ConnId {
        self.network.next_conn += 1;
        let conn = ConnId(self.network.next_conn);
        let open = self.is_up(to.node);
        let (start, now_us) = (self.nodes.get(&to.node).map_or(0, |node| node.start), self.now_us);
        let credit = UPLOAD_CREDIT_BYTES;
        self.network
            .conns
            .insert(conn, ClientConnection { to, start, open, last_us: now_us, last_back_us: now_us, credit });
        if open {
            self.request(conn, hello, None);
        } else {
            self.after(200, WorldEvent::Closed { conn });
        }
        conn
    }

    /// A client sends a request.
    pub fn request(&mut self, conn: ConnId, request: ClientRequest, facts: Option<ChunkFacts>) {
        let Some(to) = self.network.conns.get(&conn).map(|state| state.to) else { return };
        let pipe = FlowId::Client(conn, to.node);
        let queued = self.pass_port(pipe, QueuedMessage::Request(Box::new(request), facts));
        queued.into_iter().for_each(|queued| self.leave_port(pipe, queued, 0));
    }

    fn cross_client_path(
        &mut self,
        conn: ConnId,
        request: Box<ClientRequest>,
        facts: Option<ChunkFacts>,
        port_us: u64,
    ) {
        let delay = self.random.within(20, 300) + port_us;
        let now_us = self.now_us;
        let Some(free_us) = self.network.open_conn(conn).map(|state| state.last_us) else { return };
        let bytes = facts.map_or(0, |facts| u64::from(facts.length));
        self.lines.client_bytes += bytes;
        let crossed_us = self.cross(self.lines.clients, bytes, free_us, Keepalive::Client(conn));
        let state = self.network.open_conn(conn).expect("it was open above");
        state.last_us = (now_us + self.lines.clients.delay_us + delay).max(crossed_us + 1);
        let wait = state.last_us - now_us;
        self.after(wait, WorldEvent::Request { conn, request, facts });
    }

    /// A client hangs up.
    pub fn hang_up(&mut self, conn: ConnId) {
        let Some(state) = self.network.open_conn(conn) else { return };
        state.open = false;
        let (to, start) = (state.to, state.start);
        self.drop_flows(|pipe| pipe == FlowId::Client(conn, to.node));
        self.after(1, WorldEvent::HungUp { conn, to, start });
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
        self.after(100, WorldEvent::Closed { conn });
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
            self.after(100, WorldEvent::Closed { conn });
        }
    }

    pub(crate) fn deliver_request(&mut self, conn: ConnId, request: ClientRequest, facts: Option<ChunkFacts>) {
        let Some(state) = self.network.open_conn(conn) else { return };
        let (to, start) = (state.to, state.start);
        if !self.is_running(to.node, start) {
            return;
        }
        let until_us = self.nodes[&to.node].stopped_until_us;
        if until_us > self.now_us {
            let request = Box::new(request);
            return self.after(until_us - self.now_us, WorldEvent::Request { conn, request, facts });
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
        let delay = self.random.within(20, 300) + self.lines.clients.delay_us;
        let now_us = self.now_us;
        let Some(state) = self.network.open_conn(conn) else { return };
        state.last_back_us = (now_us + delay).max(state.last_back_us + 1);
        let wait = state.last_back_us - now_us;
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
        if self.is_running(to.node, start) && self.nodes[&to.node].stopped_until_us <= self.now_us {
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
