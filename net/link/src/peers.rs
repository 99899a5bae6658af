//! The links that one core dials: one connection for each shard and lane that it sends to.
//!
//! ```text
//! send --> bounded queue --> [dial when there is something to send] --> hello, welcome --> frames, as credit permits
//!                                      ^                                                    |
//!                                      +-- at once after a loss, else after a growing pause <+
//! ```
//! A message may be lost: when its queue is full, when its connection breaks or stalls, or when the dial fails. A
//! sender that needs an answer asks again. A failed dial drops the queue, so that no buffer waits for a dead node, and
//! a node that comes back does not receive outdated messages.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};

use futures_lite::future::or;
use proto::codec::{Encoder, decode_link_credit, encode_peer_message};
use proto::error::Refusal;
use proto::ids::{Address, ClusterId, CoreId, Incarnation, NodeId};
use proto::limits::{NODES_MAX, PROTOCOL_VERSION_MAX, PROTOCOL_VERSION_MIN};
use proto::peer::{Lane, PeerHello, PeerMessage};

use crate::connection::{Connection, ConnectionEnd};
use crate::dial::{DialError, Opened, Packets, connect_with, open};
use crate::limits::{
    ALIVE_TIME, OutboxLimits, REDIAL_PAUSE_MAX, REDIAL_PAUSE_MIN, SLACK_ROUND_TRIPS, STALL_LOOK, STALL_TIME,
};
use crate::local::{Event, Tasks};
use crate::outbox::{OutBody, Outbox, SendError};
use crate::packets;
use crate::raw::RawStream;
use crate::reader::{FrameReader, FreshBuffers, ReadError};
use crate::secure::{Expected, Keys};
use crate::stream::Stream;
use crate::tcp_state::{Backlog, TcpState};
use crate::timers::sleep;
use crate::whereabouts::Whereabouts;

/// How this core identifies itself when it dials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerIdentity {
    /// This shard.
    pub source: Address,
    /// Its cluster; unknown until the cluster is formed.
    pub cluster: ClusterId,
    /// The life of its node.
    pub incarnation: Incarnation,
    /// A random number, drawn when the process starts.
    pub start: u64,
}

/// What the links report to their owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerEvent {
    /// A link is connected.
    Connected {
        /// The other end.
        to: Address,
        /// The lane of the link.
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
    /// The result of `Peers::test_packets`.
    PacketsTested {
        /// The other end.
        node: NodeId,
        /// `None` if small ones do not pass either.
        large_ones_pass: Option<bool>,
    },
    /// The node answered and refused the link.
    Refused {
        /// The node that was dialled.
        node: NodeId,
        /// Why.
        refusal: Refusal,
        /// For people.
        text: String,
    },
    /// The other end says that it is still receiving what was sent a while ago.
    Pulse {
        /// The other end.
        to: Address,
        /// The lane of the link.
        lane: Lane,
    },
    /// The queue of a link that had answered `Full` is less than half full again.
    Room {
        /// The other end.
        to: Address,
        /// The lane of the link.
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
    /// Links that were connected.
    pub connected: u64,
    /// Dials that failed.
    pub dials_failed: u64,
}

/// The outgoing links of one core.
pub struct Peers {
    inner: Rc<Inner>,
    tasks: Tasks,
    look_at: Cell<Instant>,
}

struct Inner {
    identity: Cell<PeerIdentity>,
    addresses: RefCell<HashMap<NodeId, Whereabouts>>,
    advertised: RefCell<String>, // where others reach this node
    announced: Rc<Event>,        // a node has said where it is
    links: RefCell<HashMap<(Address, Lane), Rc<Link>>>,
    small: RefCell<HashSet<NodeId>>, // they get small packets
    encoder: RefCell<Encoder>,
    stats: Cell<PeerStats>,
    keys: Option<Keys>,
    on_event: Box<dyn Fn(PeerEvent)>,
}

struct Link {
    to: Address,
    lane: Lane,
    outbox: Outbox,
    stream: RefCell<Option<Stream>>, // while it is connected
    sending: Cell<Sending>,
}

/// What the last look has found of a link's bytes. An idle link costs no system call.
#[derive(Clone, Copy)]
enum Sending {
    Idle,
    Begun,
    Unacknowledged { since: Instant },
}

impl Link {
    fn state(&self) -> Option<TcpState> {
        self.stream.borrow().as_ref()?.state()
    }

    /// Whether packets have been on their way for `STALL_TIME` without any acknowledgement.
    fn look_for_stall(&self, now: Instant) -> bool {
        let since = match self.sending.get() {
            Sending::Idle => return false,
            Sending::Begun => now,
            Sending::Unacknowledged { since } => since,
        };
        let state = self.state();
        let Some(state) = state.filter(|state| matches!(state.backlog, Backlog::Network { .. })) else {
            let has_more =
                self.outbox.queued_frames() > 0 || state.is_some_and(|state| state.backlog == Backlog::Reader);
            self.sending.set(if has_more { Sending::Begun } else { Sending::Idle });
            return false;
        };
        self.sending.set(Sending::Unacknowledged { since });
        state.since_acknowledged.min(now - since) >= STALL_TIME + SLACK_ROUND_TRIPS * state.round_trip
    }

    /// Whether it is connected, and has shown no sign of life for a while. One that waits for a busy reader is spared.
    fn is_doubtful(&self) -> bool {
        self.state().is_some_and(|state| {
            let lacks_credit = state.backlog == Backlog::None && self.outbox.queued_frames() > 0;
            let waits_for_reader = lacks_credit || state.backlog == Backlog::Reader;
            !waits_for_reader && state.since_acknowledged > ALIVE_TIME + SLACK_ROUND_TRIPS * state.round_trip
        })
    }
}

impl Peers {
    /// Links from the shard that `identity` names, encrypted if there are `keys`. Their tasks call `on_event`, which may use these links.
    pub fn new(identity: PeerIdentity, keys: Option<Keys>, on_event: impl Fn(PeerEvent) + 'static) -> Peers {
        let inner = Inner {
            identity: Cell::new(identity),
            addresses: RefCell::default(),
            advertised: RefCell::default(),
            announced: Rc::new(Event::new()),
            links: RefCell::default(),
            small: RefCell::default(),
            encoder: RefCell::new(Encoder::new()),
            stats: Cell::default(),
            keys,
            on_event: Box::new(on_event),
        };
        Peers { inner: Rc::new(inner), tasks: Tasks::new(), look_at: Cell::new(Instant::now()) }
    }

    /// Sets the address of `node`, "host:port". It is used from the next dial on. While dials fail, the first address that was set and
    /// the one that the node names itself are tried, too.
    pub fn set_address(&self, node: NodeId, address: &str) {
        self.inner.addresses.borrow_mut().entry(node).or_default().set(address);
    }

    /// Sets the address at which others reach this node. Each new link tells it to them.
    pub fn advertise(&self, address: &str) {
        address.clone_into(&mut self.inner.advertised.borrow_mut());
    }

    /// Notes where a node says that it is.
    pub fn learn_address(&self, node: NodeId, address: &str) {
        let mut known = self.inner.addresses.borrow_mut();
        if !address.is_empty() && (known.len() < 2 * NODES_MAX || known.contains_key(&node)) {
            known.entry(node).or_default().announce(address);
            drop(known);
            self.inner.announced.notify();
        }
    }

    /// Opens a connection to the port for peers of `node` that is not a link, on behalf of `client`. It counts as one more connection of
    /// the listener that accepted the client. `None` if that is full, or the node cannot be reached.
    pub async fn connect_for(&self, client: &RawStream, node: NodeId, patience: Duration) -> Option<Connection> {
        let (slot, address) = (client.take_slot()?, self.inner.address_of(node)?);
        let expected = self.inner.keys.as_ref().map(|keys| Expected::node(keys, node));
        let connected = connect_with(&address, patience, expected.as_ref(), self.inner.packets_for(node)).await;
        connected
            .inspect_err(|error| self.inner.on_failed_at(node, &address, error))
            .ok()
            .map(|opened| opened.counted(slot))
    }

    /// Queues a message, with its body if it has one, and dials if there is no connection. After `Full`,
    /// `PeerEvent::Room` tells when to try again. `Closed` means that no address of that node is known, or that the
    /// links were stopped.
    pub fn send(&self, to: Address, lane: Lane, message: &PeerMessage, body: Option<OutBody>) -> Result<(), SendError> {
        let inner = &self.inner;
        if inner.addresses.borrow().get(&to.node).is_none_or(|known| known.current().is_empty()) {
            inner.count(|stats| stats.refused_unknown += 1);
            return Err(SendError::Closed);
        }
        let link = self.link(to, lane);
        if matches!(link.sending.get(), Sending::Idle) {
            link.sending.set(Sending::Begun);
        }
        let source = inner.identity.get().source;
        let body_bytes = body.as_ref().map_or(0, |body| body.length() as usize);
        let sent = link.outbox.try_send(body, |out| {
            encode_peer_message(&mut inner.encoder.borrow_mut(), source, to, message, body_bytes, out);
        });
        match sent {
            Ok(()) => inner.count(|stats| stats.taken += 1),
            Err(SendError::Full) => inner.count(|stats| stats.refused_full += 1),
            Err(SendError::Closed) => {}
        }
        sent
    }

    /// Bytes queued for a link, bodies included.
    pub fn queued_bytes(&self, to: Address, lane: Lane) -> u64 {
        self.inner.links.borrow().get(&(to, lane)).map_or(0, |link| link.outbox.queued_bytes())
    }

    /// Counts so far.
    pub fn stats(&self) -> PeerStats {
        self.inner.stats.get()
    }

    /// Closes all links and drops their queues. New links use this identity. For a node that has joined a cluster or
    /// begun a new life.
    pub fn reset(&self, cluster: ClusterId, incarnation: Incarnation) {
        let identity = PeerIdentity { cluster, incarnation, ..self.inner.identity.get() };
        self.inner.identity.set(identity);
        let links = self.inner.links.take();
        links.values().for_each(|link| self.inner.abort(link));
    }

    /// Closes the links that carry bytes to `node`, and drops their queues. The next message dials again.
    pub fn hang_up(&self, node: NodeId) {
        self.close(|link| link.to.node == node && link.lane != Lane::Control);
    }

    /// Closes the links whose packets get no acknowledgement. Call it often.
    pub fn close_stalled(&self) {
        let now = Instant::now();
        if now >= self.look_at.get() {
            self.look_at.set(now + STALL_LOOK);
            self.close(|link| link.look_for_stall(now));
        }
    }

    /// Closes the links to `node` that a firewall may have forgotten: those without a recent acknowledgement.
    pub fn renew(&self, node: NodeId) {
        self.close(|link| link.to.node == node && link.is_doubtful());
    }

    /// Closes all links to `node`. New ones use small packets, or the usual ones again.
    pub fn set_small_packets(&self, node: NodeId, is_small: bool) {
        if is_small {
            self.inner.small.borrow_mut().insert(node);
        } else {
            self.inner.small.borrow_mut().remove(&node);
        }
        self.close(|link| link.to.node == node);
    }

    /// Tries which packets reach `node`, and reports `PeerEvent::PacketsTested`.
    pub fn test_packets(&self, node: NodeId) {
        let hello = self.inner.hello(Address { node, core: CoreId(0) }, Lane::Store);
        let address = self.inner.address_of(node).unwrap_or_default();
        let expected = self.inner.keys.as_ref().map(|keys| Expected::node(keys, node));
        let inner = Rc::downgrade(&self.inner);
        self.tasks.spawn("packets", async move {
            let large_ones_pass = packets::large_ones_pass(&address, &hello, expected.as_ref()).await;
            tracing::debug!(%node, ?large_ones_pass, "tested packets");
            if let Some(inner) = inner.upgrade() {
                (inner.on_event)(PeerEvent::PacketsTested { node, large_ones_pass });
            }
        });
    }

    /// Closes all links and ends their tasks. After that nothing is sent.
    pub async fn stop(&self) {
        self.inner.addresses.borrow_mut().clear();
        let links = self.inner.links.take();
        for link in links.into_values() {
            link.outbox.abort();
        }
        self.tasks.stop().await;
    }

    fn close(&self, is_meant: impl Fn(&Link) -> bool) {
        let links = Vec::from_iter(self.inner.links.borrow_mut().extract_if(|_, link| is_meant(link)));
        for ((to, lane), link) in links {
            let unfinished = link.state().filter(|state| state.backlog != Backlog::None);
            if let Some(state) = unfinished {
                tracing::debug!(%to, ?lane, ?state, "closed a link with bytes on their way");
                link.stream.borrow().iter().for_each(Stream::reset_on_close);
            }
            self.inner.abort(&link);
            (self.inner.on_event)(PeerEvent::Room { to, lane });
            if unfinished.is_some_and(|state| state.backlog == Backlog::Network { has_timed_out: true }) {
                (self.inner.on_event)(PeerEvent::Stalled { node: to.node });
            }
        }
    }

    fn link(&self, to: Address, lane: Lane) -> Rc<Link> {
        if let Some(link) = self.inner.links.borrow().get(&(to, lane)) {
            return Rc::clone(link);
        }
        let limits = match lane {
            Lane::Control => OutboxLimits::CONTROL,
            Lane::Store | Lane::Fetch => OutboxLimits::CHUNKS,
        };
        let link = Rc::new(Link {
            to,
            lane,
            outbox: Outbox::new(limits),
            stream: RefCell::default(),
            sending: Cell::new(Sending::Idle),
        });
        let inner = Rc::downgrade(&self.inner);
        link.outbox.on_room(move |_| {
            if let Some(inner) = inner.upgrade() {
                (inner.on_event)(PeerEvent::Room { to, lane });
            }
        });
        self.inner.links.borrow_mut().insert((to, lane), Rc::clone(&link));
        self.tasks.spawn("link", keep(Rc::downgrade(&self.inner), Rc::clone(&link)));
        link
    }
}

impl Inner {
    fn count(&self, change: impl FnOnce(&mut PeerStats)) {
        let mut stats = self.stats.get();
        change(&mut stats);
        self.stats.set(stats);
    }

    fn abort(&self, link: &Link) {
        let dropped = link.outbox.queued_frames();
        link.outbox.abort();
        self.count(|stats| stats.dropped += dropped as u64);
    }

    fn hello(&self, target: Address, lane: Lane) -> PeerHello {
        let identity = self.identity.get();
        PeerHello {
            version_min: PROTOCOL_VERSION_MIN,
            version_max: PROTOCOL_VERSION_MAX,
            cluster: identity.cluster,
            source: identity.source,
            incarnation: identity.incarnation,
            start: identity.start,
            target,
            lane,
            address: match self.advertised.borrow().as_str() {
                "" => self.address_of(identity.source.node).unwrap_or_default(),
                advertised => advertised.to_owned(),
            },
        }
    }

    fn packets_for(&self, node: NodeId) -> Packets {
        if self.small.borrow().contains(&node) { Packets::Small } else { Packets::Large }
    }

    fn address_of(&self, node: NodeId) -> Option<String> {
        self.addresses.borrow().get(&node).map(|known| known.current().to_owned())
    }

    /// The next dial tries another address, if there is one.
    fn on_failed_at(&self, node: NodeId, address: &str, error: &DialError) {
        let mut addresses = self.addresses.borrow_mut();
        let Some(known) = addresses.get_mut(&node) else { return };
        // Such a node has answered, and its refusal is reported by itself.
        let is_outdated = matches!(error, DialError::Refused { refusal: Refusal::VersionUnsupported, .. });
        if known.on_failed(address, Instant::now()) && !is_outdated && self.identity.get().source.core == CoreId(0) {
            tracing::warn!(
                %error,
                "{node} cannot be reached at {}. If it runs, that address is the cause: correct advertise_peer or members on \
                 that node, or open the way to it",
                known.all().join(" or ")
            );
        }
    }

    fn on_dial_failed(&self, link: &Link, error: DialError) {
        let dropped = link.outbox.drop_queued() as u64;
        self.count(|stats| {
            stats.dials_failed += 1;
            stats.dropped += dropped;
        });
        let node = link.to.node;
        tracing::debug!(to = %link.to, lane = ?link.lane, dropped, %error, "cannot open a link");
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

    fn on_end(&self, link: &Link, end: &ConnectionEnd) {
        let dropped = link.outbox.drop_queued() as u64;
        self.count(|stats| stats.dropped += dropped);
        tracing::debug!(to = %link.to, lane = ?link.lane, dropped, ?end, "a link ended");
    }
}

/// Dials, carries the link's frames, and dials again, until the link is closed.
async fn keep(inner: Weak<Inner>, link: Rc<Link>) {
    let mut pause = Duration::ZERO;
    let mut was_connected = false;
    loop {
        // The pause begins with the failure. A message that comes later, such as a vote, must not wait for it.
        if !pause.is_zero() {
            sleep(pause).await;
        }
        if !was_connected {
            // Dial only for a message. After a lost connection dial at once, to see whether the node is still there.
            link.outbox.wanted().await;
        }
        if link.outbox.is_closed() {
            return;
        }
        let Some(inner_now) = inner.upgrade() else { return };
        let hello = inner_now.hello(link.to, link.lane);
        let packets = inner_now.packets_for(link.to.node);
        let address = inner_now.address_of(link.to.node);
        let expected = inner_now.keys.as_ref().map(|keys| Expected::node(keys, link.to.node));
        // Do not keep the links alive while waiting: their owner may drop them.
        drop(inner_now);
        let Some(address) = address else { return };
        let opened = open(&address, &hello, expected.as_ref(), packets).await;
        let Some(inner_now) = inner.upgrade() else { return };
        match opened {
            // Its successor may be connected by now.
            _ if link.outbox.is_closed() => return,
            Err(error) => {
                was_connected = false;
                pause = (pause * 2).clamp(REDIAL_PAUSE_MIN, REDIAL_PAUSE_MAX);
                inner_now.on_failed_at(link.to.node, &address, &error);
                inner_now.on_dial_failed(&link, error);
            }
            Ok(opened) => {
                (was_connected, pause) = (true, Duration::ZERO);
                if let Some(known) = inner_now.addresses.borrow_mut().get_mut(&link.to.node) {
                    known.on_reached(&address);
                }
                let announced = Rc::clone(&inner_now.announced);
                inner_now.count(|stats| stats.connected += 1);
                (inner_now.on_event)(PeerEvent::Connected { to: link.to, lane: link.lane });
                drop(inner_now);
                let begun = Instant::now();
                let is_wrong = |inner: Rc<Inner>| {
                    inner.addresses.borrow().get(&link.to.node).is_some_and(|known| known.rules_out(&address))
                };
                let moved = announced.until(|| inner.upgrade().is_some_and(is_wrong).then_some(ReadError::Closed));
                let pulse = PeerEvent::Pulse { to: link.to, lane: link.lane };
                let on_pulse = || inner.upgrade().into_iter().for_each(|inner| (inner.on_event)(pulse.clone()));
                let end = carry(opened, &link, moved, on_pulse).await;
                if begun.elapsed() < REDIAL_PAUSE_MAX {
                    // Do not dial in a tight loop if the other end welcomes and closes at once.
                    pause = REDIAL_PAUSE_MIN;
                }
                if let Some(inner_now) = inner.upgrade() {
                    inner_now.on_end(&link, &end);
                }
            }
        }
    }
}

/// Ends with the connection, or when the node has `moved`.
async fn carry(
    opened: Opened,
    link: &Link,
    moved: impl Future<Output = ReadError>,
    on_pulse: impl Fn(),
) -> ConnectionEnd {
    let Opened { connection, mut reader, credit } = opened;
    let (stream, outbox) = (connection.stream(), &link.outbox);
    link.stream.replace(Some(stream.clone()));
    outbox.restart(credit);
    let end = connection.carry(outbox, or(hear_credit(&mut reader, outbox, credit, on_pulse), moved)).await;
    link.stream.take();
    end
}

/// Applies the credit that the listener grants, until the link ends.
async fn hear_credit(reader: &mut FrameReader, outbox: &Outbox, mut credit: u64, on_pulse: impl Fn()) -> ReadError {
    loop {
        let frame = match reader.next(&FreshBuffers).await {
            Ok(frame) => frame,
            Err(error) => return error,
        };
        match decode_link_credit(&frame.header, frame.meta) {
            Ok(grant) if grant.credit <= credit => on_pulse(),
            Ok(grant) => {
                credit = grant.credit;
                outbox.limit_credit(credit);
            }
            Err(error) => return error.into(),
        }
    }
}
