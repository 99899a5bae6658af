//! The outgoing peer connections of one core: one for each shard and lane that it sends to.
//!
//! ```text
//! send --> bounded queue --> [dial when there is something to send] --> hello, welcome --> frames, as credit permits
//!                                      ^                                                    |
//!                                      +-- at once after a loss, else after a growing pause <+
//! ```
//! A message may be lost: when its queue is full, when its connection breaks or stalls, or when the dial fails. A
//! sender that needs an answer asks again. A failed dial drops the queue, so that no buffer waits for a dead node, and
//! a node that comes back does not receive outdated messages.
//!
//! Chunks from an ingest to a holder, and those from a holder to a core that lacks them, have separate lanes. So
//! neither kind can hold the credit that the other needs, and they never wait in a circle.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};

use futures_lite::future::or;
use proto::codec::{Encoder, decode_credit_update, encode_peer_message};
use proto::ids::{ClusterId, CoreAddress, CoreId, Incarnation, NodeId};
use proto::limits::{NODES_MAX, PROTOCOL_VERSION_MAX, PROTOCOL_VERSION_MIN};
use proto::peer::{Lane, PeerHello, PeerMessage};
use proto::refusal::Refusal;

use crate::connection::{ConnectionEnd, TcpConnection};
use crate::dial::{DialError, DialedConnection, PacketSize, connect_with, open};
use crate::handshake::{ExpectedPeer, TlsKeys};
use crate::limits::{
    ALIVE_TIME, INTAKE_DELAY_AGE_MAX, REDIAL_PAUSE_MAX, REDIAL_PAUSE_MIN, SLACK_ROUND_TRIPS, STALL_CHECK_INTERVAL,
    STALL_TIMEOUT, SendQueueLimits,
};
use crate::mtu_probe;
use crate::path_meter::{PathMeter, PathSample};
use crate::peer_addresses::PeerAddresses;
use crate::raw::RawStream;
use crate::reader::{FrameReader, FreshBuffers, ReadError};
use crate::send_queue::{OutBody, SendQueue, SendQueueError};
use crate::stream::SharedStream;
use crate::tasks::{Notify, TaskSet};
use crate::tcp_state::{TcpBacklog, TcpState};
use crate::timers::sleep;

/// How this core identifies itself when it dials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerIdentity {
    /// This shard.
    pub source: CoreAddress,
    /// Its cluster; unknown until the cluster is formed.
    pub cluster: ClusterId,
    /// The incarnation of its node.
    pub incarnation: Incarnation,
    /// A random number, drawn when the process starts.
    pub boot_id: u64,
}

/// What the connections report to their owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerEvent {
    /// A connection was established.
    Connected {
        /// The other end.
        to: CoreAddress,
        /// The lane of the connection.
        lane: Lane,
    },
    /// A dial failed: the connection was refused, timed out, or not answered. Reported for every failed dial.
    Unreachable {
        /// The node that was dialled.
        node: NodeId,
    },
    /// A connection has ended with bytes that were never acknowledged, or in an unanswered handshake.
    Stalled {
        /// The other end.
        node: NodeId,
    },
    /// The result of `Peers::probe_mtu`.
    MtuProbed {
        /// The other end.
        node: NodeId,
        /// Whether large packets arrive; `None` if small ones do not either.
        large_ones_pass: Option<bool>,
    },
    /// The node answered and refused the connection.
    Refused {
        /// The node that was dialled.
        node: NodeId,
        /// The reason code.
        refusal: Refusal,
        /// The reason as text.
        text: String,
    },
    /// The other end says that it is still receiving what was sent a while ago.
    Keepalive {
        /// The other end.
        to: CoreAddress,
        /// The lane of the connection.
        lane: Lane,
    },
    /// The queue of a connection that had answered `Full` is less than half full again.
    Writable {
        /// The other end.
        to: CoreAddress,
        /// The lane of the connection.
        lane: Lane,
    },
}

/// Counts of messages and dials so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerStats {
    /// Messages queued.
    pub taken: u64,
    /// Messages refused because their queue was full.
    pub refused_full: u64,
    /// Messages refused because no address of the node is known.
    pub refused_unknown: u64,
    /// Messages dropped from queues when a connection broke or a dial failed.
    pub dropped: u64,
    /// Connections that were established.
    pub connected: u64,
    /// Dials that failed.
    pub dials_failed: u64,
}

/// The outgoing connections of one core.
pub struct Peers {
    inner: Rc<PeersInner>,
    tasks: TaskSet,
    next_stall_check: Cell<Instant>,
}

struct PeersInner {
    identity: Cell<PeerIdentity>,
    addresses: RefCell<HashMap<NodeId, PeerAddresses>>,
    advertised: RefCell<String>, // where others reach this node
    announced: Rc<Notify>,       // a node has said where it is
    connections: RefCell<HashMap<(CoreAddress, Lane), Rc<OutgoingPeer>>>,
    small_packet_nodes: RefCell<HashSet<NodeId>>, // they get small packets
    encoder: RefCell<Encoder>,
    stats: Cell<PeerStats>,
    keys: Option<TlsKeys>,
    on_event: Box<dyn Fn(PeerEvent)>,
}

struct OutgoingPeer {
    to: CoreAddress,
    lane: Lane,
    send_queue: SendQueue,
    stream: RefCell<Option<SharedStream>>, // while it is connected
    sending: Cell<SendState>,
    meter: RefCell<PathMeter>,
}

/// The state of a connection's sent bytes at the last check. An idle connection costs no system call.
#[derive(Clone, Copy)]
enum SendState {
    Idle,
    Begun,
    Unacknowledged { since: Instant },
}

impl OutgoingPeer {
    fn state(&self) -> Option<TcpState> {
        self.stream.borrow().as_ref()?.state()
    }

    fn sample_path(&self) -> Option<(NodeId, PathSample)> {
        if self.lane != Lane::Control || matches!(self.sending.get(), SendState::Idle) {
            return None;
        }
        Some((self.to.node, self.meter.borrow_mut().sample(&self.state()?)))
    }

    /// Whether packets have been on their way for `STALL_TIMEOUT` without any acknowledgement.
    fn check_stall(&self, now: Instant) -> bool {
        let since = match self.sending.get() {
            SendState::Idle => return false,
            SendState::Begun => now,
            SendState::Unacknowledged { since } => since,
        };
        let state = self.state();
        let Some(state) = state.filter(|state| matches!(state.backlog, TcpBacklog::Network { .. })) else {
            let has_more =
                self.send_queue.queued_frames() > 0 || state.is_some_and(|state| state.backlog == TcpBacklog::Reader);
            self.sending.set(if has_more { SendState::Begun } else { SendState::Idle });
            return false;
        };
        self.sending.set(SendState::Unacknowledged { since });
        state.since_acknowledged.min(now - since) >= STALL_TIMEOUT + SLACK_ROUND_TRIPS * state.round_trip
    }

    /// Whether it is connected, and has shown no sign of life for a while. One that waits for a busy reader is spared.
    fn may_be_dead(&self) -> bool {
        self.state().is_some_and(|state| {
            let lacks_credit = state.backlog == TcpBacklog::None && self.send_queue.queued_frames() > 0;
            let waits_for_reader = lacks_credit || state.backlog == TcpBacklog::Reader;
            !waits_for_reader && state.since_acknowledged > ALIVE_TIME + SLACK_ROUND_TRIPS * state.round_trip
        })
    }
}

impl Peers {
    /// Connections from the shard that `identity` names, encrypted if there are `keys`. Their tasks call `on_event`,
    /// which may use these connections.
    pub fn new(identity: PeerIdentity, keys: Option<TlsKeys>, on_event: impl Fn(PeerEvent) + 'static) -> Peers {
        let inner = PeersInner {
            identity: Cell::new(identity),
            addresses: RefCell::default(),
            advertised: RefCell::default(),
            announced: Rc::new(Notify::new()),
            connections: RefCell::default(),
            small_packet_nodes: RefCell::default(),
            encoder: RefCell::new(Encoder::new()),
            stats: Cell::default(),
            keys,
            on_event: Box::new(on_event),
        };
        Peers { inner: Rc::new(inner), tasks: TaskSet::new(), next_stall_check: Cell::new(Instant::now()) }
    }

    /// Sets the address of `node`, "host:port". It is used from the next dial on. While dials fail, the first address
    /// that was set and the one that the node names itself are tried, too.
    pub fn set_address(&self, node: NodeId, address: &str) {
        self.inner.addresses.borrow_mut().entry(node).or_default().set(address);
    }

    /// Sets the address at which others reach this node. Each new connection tells it to them.
    pub fn advertise(&self, address: &str) {
        address.clone_into(&mut self.inner.advertised.borrow_mut());
    }

    /// Records the address that a node announces for itself.
    pub fn learn_address(&self, node: NodeId, address: &str) {
        let mut known = self.inner.addresses.borrow_mut();
        if !address.is_empty() && (known.len() < 2 * NODES_MAX || known.contains_key(&node)) {
            known.entry(node).or_default().announce(address);
            drop(known);
            self.inner.announced.notify();
        }
    }

    /// Opens a raw connection, without a lane, to the peer port of `node`, on behalf of `client`. It counts as one more
    /// connection of the listener that accepted the client. `None` if that is full, or the node cannot be reached.
    pub async fn connect_for(&self, client: &RawStream, node: NodeId, timeout: Duration) -> Option<TcpConnection> {
        let slot = client.take_slot()?;
        Some(self.connect(node, timeout).await?.with_slot(slot))
    }

    /// Opens a raw connection, without a lane, to the peer port of `node`. `None` if it cannot be reached.
    pub async fn connect(&self, node: NodeId, timeout: Duration) -> Option<TcpConnection> {
        let address = self.inner.address_of(node)?;
        let expected = self.inner.keys.as_ref().map(|keys| ExpectedPeer::node(keys, node));
        let connected = connect_with(&address, timeout, expected.as_ref(), self.inner.packets_for(node)).await;
        connected.inspect_err(|error| self.inner.on_failed_at(node, &address, error)).ok()
    }

    /// Queues a message, with its body if it has one, and dials if there is no connection. After `Full`,
    /// `PeerEvent::Writable` tells when to try again. `Closed` means that no address of that node is known, or that the
    /// connections were stopped.
    pub fn send(
        &self,
        to: CoreAddress,
        lane: Lane,
        message: &PeerMessage,
        body: Option<OutBody>,
    ) -> Result<(), SendQueueError> {
        let inner = &self.inner;
        if inner.addresses.borrow().get(&to.node).is_none_or(|known| known.current().is_empty()) {
            inner.count(|stats| stats.refused_unknown += 1);
            return Err(SendQueueError::Closed);
        }
        let peer = self.peer(to, lane);
        if matches!(peer.sending.get(), SendState::Idle) {
            peer.sending.set(SendState::Begun);
        }
        let source = inner.identity.get().source;
        let body_bytes = body.as_ref().map_or(0, |body| body.length() as usize);
        let sent = peer.send_queue.try_send(body, |out| {
            encode_peer_message(&mut inner.encoder.borrow_mut(), source, to, message, body_bytes, out);
        });
        match sent {
            Ok(()) => inner.count(|stats| stats.taken += 1),
            Err(SendQueueError::Full) => inner.count(|stats| stats.refused_full += 1),
            Err(SendQueueError::Closed) => {}
        }
        sent
    }

    /// Whether `send` would answer `Full`. If so, `PeerEvent::Writable` follows.
    pub fn is_full(&self, to: CoreAddress, lane: Lane) -> bool {
        self.inner.connections.borrow().get(&(to, lane)).is_some_and(|peer| peer.send_queue.refuses())
    }

    /// Bytes queued for a connection, bodies included.
    pub fn queued_bytes(&self, to: CoreAddress, lane: Lane) -> u64 {
        self.inner.connections.borrow().get(&(to, lane)).map_or(0, |peer| peer.send_queue.queued_bytes())
    }

    /// How long packets wait in queues on the way to the least delayed node and back, as the kernel has measured it. A
    /// queue that all paths share is at this node's own port. `None` if no node has acknowledged anything lately.
    pub fn queueing_delay(&self) -> Option<Duration> {
        // For each node: the connection with the newest acknowledgement, and the shortest round trip of any.
        let mut paths: HashMap<NodeId, (TcpState, Duration)> = HashMap::new();
        for peer in self.inner.connections.borrow().values() {
            // A connection that was opened during the congestion has never seen the empty path. This one is the oldest.
            let is_first = peer.lane == Lane::Control && peer.to.core == CoreId(0);
            if !is_first && matches!(peer.sending.get(), SendState::Idle) {
                continue;
            }
            let Some(state) = peer.state() else { continue };
            let (newest, shortest) = paths.entry(peer.to.node).or_insert((state, state.round_trip_min));
            *shortest = state.round_trip_min.min(*shortest);
            if state.since_acknowledged < newest.since_acknowledged {
                *newest = state;
            }
        }
        let measured = paths.values().filter(|(newest, _)| newest.since_acknowledged <= INTAKE_DELAY_AGE_MAX);
        measured.map(|(newest, shortest)| newest.round_trip.saturating_sub(*shortest)).min()
    }

    /// Counts so far.
    pub fn stats(&self) -> PeerStats {
        self.inner.stats.get()
    }

    /// Closes all connections and drops their queues. New connections use this identity. For a node that has joined a
    /// cluster or begun a new incarnation.
    pub fn reset(&self, cluster: ClusterId, incarnation: Incarnation) {
        let identity = PeerIdentity { cluster, incarnation, ..self.inner.identity.get() };
        self.inner.identity.set(identity);
        let connections = self.inner.connections.take();
        for peer in connections.values() {
            self.inner.abort(peer);
        }
    }

    /// Closes the connections that carry bytes to `node`, and drops their queues. The next message dials again.
    pub fn close_data_lanes(&self, node: NodeId) {
        self.close(|peer| peer.to.node == node && peer.lane != Lane::Control);
    }

    /// Closes the connections whose packets get no acknowledgement, and samples the control connections that are in
    /// use. Call it often; it does so every `STALL_CHECK_INTERVAL`.
    pub fn check_connections(&self) -> Vec<(NodeId, PathSample)> {
        let now = Instant::now();
        if now < self.next_stall_check.get() {
            return Vec::new();
        }
        self.next_stall_check.set(now + STALL_CHECK_INTERVAL);
        let samples = self.inner.connections.borrow().values().filter_map(|peer| peer.sample_path()).collect();
        self.close(|peer| peer.check_stall(now));
        samples
    }

    /// Closes the connections to `node` that a firewall may have forgotten: those without a recent acknowledgement.
    pub fn close_if_dead(&self, node: NodeId) {
        self.close(|peer| peer.to.node == node && peer.may_be_dead());
    }

    /// Closes all connections to `node`. New ones use small packets, or the usual ones again.
    pub fn set_small_packets(&self, node: NodeId, is_small: bool) {
        if is_small {
            self.inner.small_packet_nodes.borrow_mut().insert(node);
        } else {
            self.inner.small_packet_nodes.borrow_mut().remove(&node);
        }
        self.close(|peer| peer.to.node == node);
    }

    /// Probes which packet sizes reach `node`, and reports `PeerEvent::MtuProbed`.
    pub fn probe_mtu(&self, node: NodeId) {
        let hello = self.inner.hello(CoreAddress { node, core: CoreId(0) }, Lane::Store);
        let address = self.inner.address_of(node).unwrap_or_default();
        let expected = self.inner.keys.as_ref().map(|keys| ExpectedPeer::node(keys, node));
        let inner = Rc::downgrade(&self.inner);
        self.tasks.spawn("packets", async move {
            let large_ones_pass = mtu_probe::large_ones_pass(&address, &hello, expected.as_ref()).await;
            tracing::debug!(%node, ?large_ones_pass, "tested packets");
            if let Some(inner) = inner.upgrade() {
                (inner.on_event)(PeerEvent::MtuProbed { node, large_ones_pass });
            }
        });
    }

    /// Closes all connections and ends their tasks. After that nothing is sent.
    pub async fn stop(&self) {
        self.inner.addresses.borrow_mut().clear();
        let connections = self.inner.connections.take();
        for peer in connections.into_values() {
            peer.send_queue.abort();
        }
        self.tasks.stop().await;
    }

    fn close(&self, should_close: impl Fn(&OutgoingPeer) -> bool) {
        let connections = Vec::from_iter(self.inner.connections.borrow_mut().extract_if(|_, peer| should_close(peer)));
        for ((to, lane), peer) in connections {
            let unfinished = peer.state().filter(|state| state.backlog != TcpBacklog::None);
            if let Some(state) = unfinished {
                tracing::debug!(%to, ?lane, ?state, "closed a connection with bytes on their way");
                if let Some(stream) = &*peer.stream.borrow() {
                    stream.reset_on_close();
                }
            }
            self.inner.abort(&peer);
            (self.inner.on_event)(PeerEvent::Writable { to, lane });
            if unfinished.is_some_and(|state| state.backlog == TcpBacklog::Network { has_timed_out: true }) {
                (self.inner.on_event)(PeerEvent::Stalled { node: to.node });
            }
        }
    }

    fn peer(&self, to: CoreAddress, lane: Lane) -> Rc<OutgoingPeer> {
        if let Some(peer) = self.inner.connections.borrow().get(&(to, lane)) {
            return Rc::clone(peer);
        }
        let limits = match lane {
            Lane::Control => SendQueueLimits::CONTROL,
            Lane::Store => SendQueueLimits::STORE,
            Lane::Fetch => SendQueueLimits::CHUNKS,
        };
        let peer = Rc::new(OutgoingPeer {
            to,
            lane,
            send_queue: SendQueue::new(limits),
            stream: RefCell::default(),
            sending: Cell::new(SendState::Idle),
            meter: RefCell::default(),
        });
        let inner = Rc::downgrade(&self.inner);
        peer.send_queue.on_writable(move |_| {
            if let Some(inner) = inner.upgrade() {
                (inner.on_event)(PeerEvent::Writable { to, lane });
            }
        });
        self.inner.connections.borrow_mut().insert((to, lane), Rc::clone(&peer));
        self.tasks.spawn("link", maintain_connection(Rc::downgrade(&self.inner), Rc::clone(&peer)));
        peer
    }
}

impl PeersInner {
    fn count(&self, change: impl FnOnce(&mut PeerStats)) {
        let mut stats = self.stats.get();
        change(&mut stats);
        self.stats.set(stats);
    }

    fn abort(&self, peer: &OutgoingPeer) {
        let dropped = peer.send_queue.queued_frames();
        peer.send_queue.abort();
        self.count(|stats| stats.dropped += dropped as u64);
    }

    fn hello(&self, target: CoreAddress, lane: Lane) -> PeerHello {
        let identity = self.identity.get();
        PeerHello {
            version_min: PROTOCOL_VERSION_MIN,
            version_max: PROTOCOL_VERSION_MAX,
            cluster: identity.cluster,
            source: identity.source,
            incarnation: identity.incarnation,
            boot_id: identity.boot_id,
            target,
            lane,
            address: match self.advertised.borrow().as_str() {
                "" => self.address_of(identity.source.node).unwrap_or_default(),
                advertised => advertised.to_owned(),
            },
        }
    }

    fn packets_for(&self, node: NodeId) -> PacketSize {
        if self.small_packet_nodes.borrow().contains(&node) { PacketSize::Small } else { PacketSize::Large }
    }

    fn address_of(&self, node: NodeId) -> Option<String> {
        self.addresses.borrow().get(&node).map(|known| known.current().to_owned())
    }

    /// The next dial tries another address, if there is one.
    fn on_failed_at(&self, node: NodeId, address: &str, error: &DialError) {
        let mut addresses = self.addresses.borrow_mut();
        let Some(known) = addresses.get_mut(&node) else { return };
        // Such a node has answered, and its refusal is reported by itself.
        let has_answered = matches!(error, DialError::Refused { .. });
        if known.on_failed(address, Instant::now()) && !has_answered && self.identity.get().source.core == CoreId(0) {
            tracing::warn!(
                %error,
                "{node} cannot be reached at {}. If it runs, that address is the cause: correct advertise_peer or members on \
                 that node, or open the way to it",
                known.all().join(" or ")
            );
        }
    }

    fn on_dial_failed(&self, peer: &OutgoingPeer, error: DialError) {
        let dropped = peer.send_queue.drop_queued() as u64;
        self.count(|stats| {
            stats.dials_failed += 1;
            stats.dropped += dropped;
        });
        let node = peer.to.node;
        tracing::debug!(to = %peer.to, lane = ?peer.lane, dropped, %error, "cannot open a connection");
        if error.is_stalled() {
            (self.on_event)(PeerEvent::Stalled { node });
        }
        (self.on_event)(match error {
            DialError::Refused { refusal, text, .. } => PeerEvent::Refused { node, refusal, text },
            DialError::Resolve { .. } | DialError::Connect { .. } | DialError::Welcome { .. } => {
                PeerEvent::Unreachable { node }
            }
        });
    }

    fn on_end(&self, peer: &OutgoingPeer, end: &ConnectionEnd) {
        let dropped = peer.send_queue.drop_queued() as u64;
        self.count(|stats| stats.dropped += dropped);
        tracing::debug!(to = %peer.to, lane = ?peer.lane, dropped, ?end, "a connection ended");
    }
}

/// Dials, carries the connection's frames, and dials again, until the connection is closed.
async fn maintain_connection(inner: Weak<PeersInner>, peer: Rc<OutgoingPeer>) {
    let mut pause = Duration::ZERO;
    let mut was_connected = false;
    loop {
        // The pause begins with the failure. A message that comes later, such as a vote, must not wait for it.
        if !pause.is_zero() {
            sleep(pause).await;
        }
        if !was_connected {
            // Dial only for a message. After a lost connection dial at once, to see whether the node is still there.
            peer.send_queue.wait_for_frame().await;
        }
        if peer.send_queue.is_closed() {
            return;
        }
        let Some(inner_now) = inner.upgrade() else { return };
        let hello = inner_now.hello(peer.to, peer.lane);
        let packets = inner_now.packets_for(peer.to.node);
        let address = inner_now.address_of(peer.to.node);
        let expected = inner_now.keys.as_ref().map(|keys| ExpectedPeer::node(keys, peer.to.node));
        // Do not keep the connections alive while waiting: their owner may drop them.
        drop(inner_now);
        let Some(address) = address else { return };
        let opened = open(&address, &hello, expected.as_ref(), packets).await;
        let Some(inner_now) = inner.upgrade() else { return };
        match opened {
            // A newer connection may have replaced this one by now.
            _ if peer.send_queue.is_closed() => return,
            Err(error) => {
                was_connected = false;
                pause = (pause * 2).clamp(REDIAL_PAUSE_MIN, REDIAL_PAUSE_MAX);
                inner_now.on_failed_at(peer.to.node, &address, &error);
                inner_now.on_dial_failed(&peer, error);
            }
            Ok(opened) => {
                was_connected = true;
                pause = Duration::ZERO;
                if let Some(known) = inner_now.addresses.borrow_mut().get_mut(&peer.to.node) {
                    known.on_reached(&address);
                }
                let announced = Rc::clone(&inner_now.announced);
                inner_now.count(|stats| stats.connected += 1);
                (inner_now.on_event)(PeerEvent::Connected { to: peer.to, lane: peer.lane });
                drop(inner_now);
                let begun = Instant::now();
                let is_wrong = |inner: Rc<PeersInner>| {
                    inner.addresses.borrow().get(&peer.to.node).is_some_and(|known| known.rules_out(&address))
                };
                let moved = async {
                    announced.until_true(|| inner.upgrade().is_some_and(is_wrong)).await;
                    ReadError::Closed
                };
                let keepalive = PeerEvent::Keepalive { to: peer.to, lane: peer.lane };
                let on_keepalive = || {
                    if let Some(inner) = inner.upgrade() {
                        (inner.on_event)(keepalive.clone());
                    }
                };
                let end = serve_connection(opened, &peer, moved, on_keepalive).await;
                if begun.elapsed() < REDIAL_PAUSE_MAX {
                    // Do not dial in a tight loop if the other end welcomes and closes at once.
                    pause = REDIAL_PAUSE_MIN;
                }
                if let Some(inner_now) = inner.upgrade() {
                    inner_now.on_end(&peer, &end);
                }
            }
        }
    }
}

/// Ends with the connection, or when the node has `moved`.
async fn serve_connection(
    opened: DialedConnection,
    peer: &OutgoingPeer,
    moved: impl Future<Output = ReadError>,
    on_keepalive: impl Fn(),
) -> ConnectionEnd {
    let DialedConnection { connection, mut reader, credit } = opened;
    let stream = connection.stream();
    let send_queue = &peer.send_queue;
    peer.stream.replace(Some(stream.clone()));
    peer.meter.take();
    send_queue.restart(credit);
    let end = connection
        .serve_keeping_queue(send_queue, or(receive_credit(&mut reader, send_queue, credit, on_keepalive), moved))
        .await;
    peer.stream.take();
    end
}

/// Applies the credit that the listener grants, until the connection ends.
async fn receive_credit(
    reader: &mut FrameReader,
    send_queue: &SendQueue,
    mut credit: u64,
    on_keepalive: impl Fn(),
) -> ReadError {
    loop {
        let frame = match reader.next(&FreshBuffers).await {
            Ok(frame) => frame,
            Err(error) => return error,
        };
        match decode_credit_update(&frame.header, frame.meta) {
            Ok(grant) if grant.credit <= credit => on_keepalive(),
            Ok(grant) => {
                credit = grant.credit;
                send_queue.limit_credit(credit);
            }
            Err(error) => return error.into(),
        }
    }
}
