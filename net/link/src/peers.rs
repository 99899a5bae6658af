//! The links that one core dials: one connection for each shard and lane that it sends to.
//!
//! ```text
//! send --> bounded queue --> [dial when there is something to send] --> hello, welcome --> frames, as credit permits
//!                                      ^                                                    |
//!                                      +-- at once after a loss, else after a growing pause <+
//! ```
//! A message may be lost: when its queue is full, when its connection breaks, or when the dial fails. A sender that
//! needs an answer asks again. A failed dial drops the queue, so that no buffer waits for a dead node, and a node that
//! comes back does not receive outdated messages.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};

use futures_lite::future::or;
use proto::codec::{Encoder, decode_link_credit, encode_peer_message};
use proto::error::Refusal;
use proto::ids::{Address, ClusterId, CoreId, Incarnation, NodeId};
use proto::limits::{NODES_MAX, PROTOCOL_VERSION_MAX, PROTOCOL_VERSION_MIN};
use proto::peer::{Lane, PeerHello, PeerMessage};

use crate::connection::{Connection, ConnectionEnd};
use crate::dial::{DialError, Opened, connect, open};
use crate::limits::{OutboxLimits, REDIAL_PAUSE_MAX, REDIAL_PAUSE_MIN};
use crate::local::{Event, Tasks};
use crate::outbox::{OutBody, Outbox, SendError};
use crate::raw::RawStream;
use crate::reader::{FrameReader, FreshBuffers, ReadError};
use crate::secure::{Expected, Keys};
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
}

struct Inner {
    identity: Cell<PeerIdentity>,
    addresses: RefCell<HashMap<NodeId, Whereabouts>>,
    advertised: RefCell<String>, // where others reach this node
    announced: Rc<Event>,        // a node has said where it is
    links: RefCell<HashMap<(Address, Lane), Rc<Link>>>,
    encoder: RefCell<Encoder>,
    stats: Cell<PeerStats>,
    keys: Option<Keys>,
    on_event: Box<dyn Fn(PeerEvent)>,
}

struct Link {
    to: Address,
    lane: Lane,
    outbox: Outbox,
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
            encoder: RefCell::new(Encoder::new()),
            stats: Cell::default(),
            keys,
            on_event: Box::new(on_event),
        };
        Peers { inner: Rc::new(inner), tasks: Tasks::new() }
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
        let connected = connect(&address, patience, expected.as_ref()).await;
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
        let is_meant = |&(to, lane): &(Address, Lane), _: &mut Rc<Link>| to.node == node && lane != Lane::Control;
        let links: Vec<_> = self.inner.links.borrow_mut().extract_if(is_meant).collect();
        links.iter().for_each(|(_, link)| self.inner.abort(link));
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

    fn link(&self, to: Address, lane: Lane) -> Rc<Link> {
        if let Some(link) = self.inner.links.borrow().get(&(to, lane)) {
            return Rc::clone(link);
        }
        let limits = match lane {
            Lane::Control => OutboxLimits::CONTROL,
            Lane::Store | Lane::Fetch => OutboxLimits::CHUNKS,
        };
        let link = Rc::new(Link { to, lane, outbox: Outbox::new(limits) });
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

    fn hello(&self, link: &Link) -> PeerHello {
        let identity = self.identity.get();
        PeerHello {
            version_min: PROTOCOL_VERSION_MIN,
            version_max: PROTOCOL_VERSION_MAX,
            cluster: identity.cluster,
            source: identity.source,
            incarnation: identity.incarnation,
            start: identity.start,
            target: link.to,
            lane: link.lane,
            address: match self.advertised.borrow().as_str() {
                "" => self.address_of(identity.source.node).unwrap_or_default(),
                advertised => advertised.to_owned(),
            },
        }
    }

    fn address_of(&self, node: NodeId) -> Option<String> {
        self.addresses.borrow().get(&node).map(|known| known.current().to_owned())
    }

    /// The next dial tries another address, if there is one.
    fn on_failed_at(&self, node: NodeId, address: &str, error: &DialError) {
        let mut addresses = self.addresses.borrow_mut();
        let Some(known) = addresses.get_mut(&node) else { return };
        if known.on_failed(address, Instant::now()) && self.identity.get().source.core == CoreId(0) {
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
        let hello = inner_now.hello(&link);
        let address = inner_now.address_of(link.to.node);
        let expected = inner_now.keys.as_ref().map(|keys| Expected::node(keys, link.to.node));
        // Do not keep the links alive while waiting: their owner may drop them.
        drop(inner_now);
        let Some(address) = address else { return };
        let opened = open(&address, &hello, expected.as_ref()).await;
        let Some(inner_now) = inner.upgrade() else { return };
        match opened {
            Err(error) => {
                was_connected = false;
                pause = (pause * 2).clamp(REDIAL_PAUSE_MIN, REDIAL_PAUSE_MAX);
                inner_now.on_failed_at(link.to.node, &address, &error);
                inner_now.on_dial_failed(&link, error);
            }
            Ok(_) if link.outbox.is_closed() => return,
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
                let end = carry(opened, &link.outbox, moved, on_pulse).await;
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
    outbox: &Outbox,
    moved: impl Future<Output = ReadError>,
    on_pulse: impl Fn(),
) -> ConnectionEnd {
    let Opened { connection, mut reader, credit } = opened;
    outbox.restart(credit);
    connection.carry(outbox, or(hear_credit(&mut reader, outbox, credit, on_pulse), moved)).await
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
