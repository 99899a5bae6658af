//! The state machine of a session's one connection: it chooses a node, pings it, and fails over to another.
//!
//! ```text
//!          advance, due             Connected
//!   Down ---------------> Dialing ------------> Up
//!    ^  wait until              |                |
//!    +--------------------------+----------------+   failed, closed, silent, given up
//! ```
//!
//! The *home* of an inbox is the node and core that serve it. A *pool* is an inbox whose images several workers share.
//! A *given* address is one that the user supplied, as opposed to one that the cluster advertises.
//!
//! Invariants: at most one connection is open; its number is larger than all before; once a node of one cluster has
//! answered, no other cluster is accepted, except after `move_to`.
//!
//! A node that refuses the cluster id or the access key is skipped. `refusals` decides when that ends the session.
//!
//! The addresses that the cluster advertises may be unreachable from this client: see `reachability`. A client that
//! needs no particular node returns to its first address (`failback`), and stays if that node's status says that it is
//! ready. A client leaves a slow node for one that is ready (`departure`): when it connects, or when its session asks.
//!
//! Any byte shows that a node is alive (`ConnectionInput::Progress`). A node that receives slowly repeats its credit as
//! a keepalive. The node keeps a partly received chunk, so the client reconnects to it: at once, or as soon as another
//! node shows that the network works.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::client::{ClientReply, ClientRequest, CoreSelector};
use proto::home_info::{HomeInfo, NodeContact};
use proto::ids::{ClusterId, CoreId, NodeId, RequestId};
use proto::refusal::Refusal;
use proto::ring::serving_core;
use proto::time::{Timestamp, micros};
use proto::versions::Version;

use crate::connecting::actions::{
    AddressError, BodyFacts, ConnectFailure, ConnectionId, ConnectionInput, Routing, SessionAction, SessionFailure,
    SessionOptions, Welcome,
};
use crate::connecting::address_errors::AddressErrors;
use crate::connecting::backoff::Backoff;
use crate::connecting::departure::Departure;
use crate::connecting::failback::Failback;
use crate::connecting::reachability::AddressReachability;
use crate::connecting::refusals::HandshakeRefusals;
pub(crate) use crate::connecting::refusals::may_be_foreign;
use crate::connecting::timeouts::Timeouts;
use crate::health::is_ready_for_clients;
use crate::limits::{
    BACKOFF_FIRST, CONNECT_FIRST_MAX, CONNECT_MAX, HOME_FAILURES_MAX, HOME_INFO_UNCONFIRMED_MAX, HOME_RETRY,
    KEEPALIVE_RECENT, PING_AFTER,
};

/// The request for the status of a node to which the connection moves by choice. No session has a request on that
/// connection yet.
const READINESS_REQUEST: RequestId = RequestId(0);

/// What an input about the connection means to its session.
#[derive(Debug)]
pub enum ConnectorEvent {
    /// The session need not react.
    Nothing,
    /// The connection is up.
    Established(Box<Welcome>),
    /// The connection was up, and is down now.
    Down,
    /// A reply on the connection that is not about the connection itself.
    Reply(ClientReply, Option<BodyFacts>),
    /// The session cannot go on with any node.
    Fatal(SessionFailure),
}

#[derive(Debug)]
enum ConnectorState {
    Down { retry_at: Timestamp },
    Dialing { connection: ConnectionId, address: String, target: CoreSelector, until: Timestamp, check: ReadinessCheck },
    Established(Established),
}

/// Whether a node must report that it is ready before the connection counts as up.
#[derive(Debug)]
enum ReadinessCheck {
    None,
    Due,
    Asked(Box<Welcome>),
}

/// A connection that is up.
#[derive(Debug)]
pub struct Established {
    pub connection: ConnectionId,
    pub address: String,
    pub node: NodeId,
    pub core: CoreId,
    pub since: Timestamp,
    target: CoreSelector,
    /// The receiver whose home was last looked up at this node.
    home_lookup: String,
    /// The highest credit that the node has granted.
    credit: u64,
    keepalive_at: Option<Timestamp>,
    heard_at: Timestamp,
    /// `pinged_at >= heard_at`.
    pinged_at: Option<Timestamp>,
    /// Addresses that failed just before this one answered.
    missed: BTreeSet<String>,
}

/// What is known about an address that failed.
#[derive(Clone, Copy, Debug)]
struct AddressBackoff {
    failures: u32,
    avoid_until: Timestamp,
}

#[derive(Debug)]
pub struct NodeConnector {
    nodes: Vec<String>,
    reachability: AddressReachability,
    failback: Failback,
    departure: Departure,
    routing: Routing,
    /// Only the home of its inbox can serve this session. Any node serves a sender.
    needs_home: bool,
    sends_images: bool,
    cluster: ClusterId,
    /// A node of `cluster` has answered.
    answered: bool,
    home_info: HomeInfo,
    /// A pool or route whose senders may use any node.
    unpinned_receiver: Option<String>,
    /// Since when nodes have sent only a `HomeInfo` older than `home_info`.
    older_since: Option<Timestamp>,
    state: ConnectorState,
    connection_last: u64,
    /// At most one for each given node and contact.
    backoffs: BTreeMap<String, AddressBackoff>,
    /// Addresses that could not be connected to since a node of the cluster last answered.
    failed: BTreeSet<String>,
    /// The addresses in `failed` that refused the handshake.
    refusals: HandshakeRefusals,
    /// Where the search for the next address begins.
    cursor: Option<String>,
    backoff: Backoff,
    timeouts: Timeouts,
    /// When the last keepalive or `ConnectionInput::Progress` arrived.
    last_bytes_at: Timestamp,
    /// Whether a keepalive has ever arrived.
    was_slow: bool,
    /// The address and core at which a slow upload was cut off. That core keeps the partly received chunk.
    interrupted_upload: Option<(String, CoreId)>,
    /// Where the next attempt goes.
    next_attempt: Option<(String, CoreSelector, ReadinessCheck)>,
    /// The slow node that is being left. The client goes back there if the present attempt fails.
    fallback: Option<(String, CoreSelector)>,
    last_errors: AddressErrors,
}

impl NodeConnector {
    pub fn new(options: &SessionOptions, needs_home: bool) -> NodeConnector {
        NodeConnector {
            nodes: options.nodes.clone(),
            reachability: AddressReachability::new(&options.nodes),
            failback: Failback::new(&options.nodes),
            departure: Departure::new(),
            routing: options.routing,
            needs_home,
            sends_images: false,
            cluster: options.cluster,
            answered: false,
            home_info: HomeInfo::default(),
            unpinned_receiver: None,
            older_since: None,
            state: ConnectorState::Down { retry_at: Timestamp::ZERO },
            connection_last: 0,
            backoffs: BTreeMap::new(),
            failed: BTreeSet::new(),
            refusals: HandshakeRefusals::default(),
            cursor: None,
            backoff: Backoff::new(options.seed),
            timeouts: Timeouts::new(),
            last_bytes_at: Timestamp::ZERO,
            was_slow: false,
            interrupted_upload: None,
            next_attempt: None,
            fallback: None,
            last_errors: AddressErrors::default(),
        }
    }

    /// Makes the connector wait until the cluster has enabled `Version::BASE`. A node of 0.7.0 welcomes clients before
    /// that, while others may run an older program, whose answers do not say which outputs of a job are in doubt.
    pub fn for_images(self) -> NodeConnector {
        NodeConnector { sends_images: true, ..self }
    }

    /// Treats only the first address as user-supplied, and the others as advertised by the cluster.
    pub fn with_first_given(self) -> NodeConnector {
        NodeConnector { reachability: AddressReachability::new(&self.nodes[..self.nodes.len().min(1)]), ..self }
    }

    /// Makes the connector ignore that a node is marked as slow.
    pub(crate) fn stay_at_slow_nodes(&mut self) {
        self.departure = Departure::never();
    }

    /// The present node does not hand the connection over to the home, so the home's own address is worth another try.
    pub(crate) fn on_not_handed_over(&mut self) {
        self.reachability.release();
    }

    pub fn up(&self) -> Option<&Established> {
        match &self.state {
            ConnectorState::Established(up) => Some(up),
            _ => None,
        }
    }

    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The last problem with each address.
    pub fn last_errors(&self) -> AddressErrors {
        let mut last_errors = self.last_errors.clone();
        if self.is_outage() {
            for address in self.refusals.addresses() {
                last_errors.count_as_down(address);
            }
        }
        if self.reachability.is_confined() && self.reachability.has_working_address(&self.failed) {
            // That the other nodes cannot be reached from here does not mean that they are down.
            return last_errors.with_quorum_check(&HomeInfo::default());
        }
        last_errors.with_quorum_check(&self.home_info)
    }

    /// When an answer is overdue that was asked for at `since` and takes up to `base` on a local network. It may be
    /// queued behind other bytes, so the time counts from when those last moved.
    pub fn due_at(&self, since: Timestamp, base: Duration) -> Timestamp {
        since.max(self.last_bytes_at) + self.timeouts.timeout(base)
    }

    /// When bytes last moved without completing a message.
    pub(crate) fn last_bytes_at(&self) -> Timestamp {
        self.last_bytes_at
    }

    /// Whether a node ever received slowly.
    pub(crate) fn was_slow(&self) -> bool {
        self.was_slow
    }

    /// Whether the node was receiving slowly when it was last heard.
    pub fn is_slow(&self) -> bool {
        self.up().is_some_and(|up| up.keepalive_at.is_some_and(|at| up.heard_at <= at + KEEPALIVE_RECENT))
    }

    /// A wait after `failures` failures in a row, for the session's own retries.
    pub fn delay(&mut self, failures: u32) -> Duration {
        self.backoff.delay(failures)
    }

    /// Adopts a node's `HomeInfo`, unless a newer one is known. If no node confirms the newer one for a while, it is
    /// given up: the cluster may have been restored from an older copy.
    fn adopt_home_info(&mut self, now: Timestamp, home_info: HomeInfo) {
        let is_older = home_info.name == self.home_info.name && home_info.epoch < self.home_info.epoch;
        if !is_older || now >= *self.older_since.get_or_insert(now) + HOME_INFO_UNCONFIRMED_MAX {
            // A node that names itself as the home, without an address, asks a sender to stay.
            if let Some(home) = home_info.home().filter(|home| self.up().is_some_and(|up| up.node == home.node)) {
                self.unpinned_receiver = if home.address.is_empty() { Some(home_info.name.clone()) } else { None };
            }
            self.home_info = home_info;
            self.older_since = None;
        }
    }

    /// Whether the home of `inbox_name` is known. If not, the node is asked for it, once.
    pub(crate) fn look_up_home<E>(&mut self, inbox_name: &str, actions: &mut Vec<SessionAction<E>>) -> bool {
        if self.home_info.name == inbox_name {
            return true;
        }
        if let ConnectorState::Established(up) = &mut self.state
            && up.home_lookup != inbox_name
        {
            inbox_name.clone_into(&mut up.home_lookup);
            actions.push(SessionAction::Send {
                connection: up.connection,
                request: ClientRequest::Locate { name: inbox_name.to_owned() },
            });
        }
        false
    }

    /// Notes a refusal by the node of the present connection.
    pub fn note_refusal(&mut self, refusal: Refusal, text: &str) -> AddressError {
        let address = match &self.state {
            ConnectorState::Down { .. } => String::new(),
            ConnectorState::Dialing { address, .. } => address.clone(),
            ConnectorState::Established(up) => up.address.clone(),
        };
        let last_error = AddressError { address, refusal: Some(refusal), text: text.to_owned() };
        self.last_errors.note(last_error.clone());
        last_error
    }

    /// The node did what was asked, so its earlier failures no longer count.
    pub fn on_success(&mut self) {
        if let ConnectorState::Established(up) = &self.state {
            self.backoffs.remove(&up.address);
            self.last_errors.forget(&up.address);
        }
    }

    /// Handles an input. Inputs of other connections than the present one are ignored.
    pub fn on_input<E>(
        &mut self,
        now: Timestamp,
        input: ConnectionInput,
        actions: &mut Vec<SessionAction<E>>,
    ) -> ConnectorEvent {
        match input {
            ConnectionInput::Connected { connection, welcome } => self.on_connected(now, connection, welcome, actions),
            ConnectionInput::ConnectFailed { connection, failure } => self.on_connect_failed(now, connection, failure),
            ConnectionInput::Disconnected { connection, text } => match &self.state {
                ConnectorState::Established(up) if up.connection == connection => {
                    self.last_errors.note(AddressError { address: up.address.clone(), refusal: None, text });
                    self.mark_failed(now);
                    ConnectorEvent::Down
                }
                _ => ConnectorEvent::Nothing,
            },
            ConnectionInput::Progress { connection } => {
                self.on_progress(now, connection);
                ConnectorEvent::Nothing
            }
            ConnectionInput::Reply { connection, reply, body } => match &mut self.state {
                ConnectorState::Established(up) if up.connection == connection => {
                    if let (ClientReply::Pong, Some(pinged_at)) = (&reply, up.pinged_at) {
                        self.timeouts.on_pong(now - pinged_at);
                    } else if let ClientReply::Credit { credit } = reply {
                        if credit <= up.credit {
                            up.keepalive_at = Some(now);
                            self.last_bytes_at = now;
                            self.was_slow = true;
                        }
                        up.credit = up.credit.max(credit);
                    } else if let ClientReply::Failure { request: None, .. } = reply {
                        // The node sends this client away, so a cut-off chunk is no reason to come back.
                        up.keepalive_at = None;
                    }
                    up.heard_at = now;
                    up.pinged_at = None;
                    self.on_reply(now, reply, body, actions)
                }
                ConnectorState::Dialing { connection: dialled, .. } if *dialled == connection => {
                    self.on_checked(now, connection, reply, actions)
                }
                _ => ConnectorEvent::Nothing,
            },
        }
    }

    /// Closes the connection because its node failed; others are preferred for a while.
    pub fn fail_over<E>(&mut self, now: Timestamp, actions: &mut Vec<SessionAction<E>>) {
        self.close(actions);
        self.mark_failed(now);
    }

    /// Closes the connection to go on elsewhere at once; the node did nothing wrong.
    pub fn switch_node<E>(&mut self, now: Timestamp, actions: &mut Vec<SessionAction<E>>) {
        if let Some(address) = self.address() {
            let all = self.candidates();
            let at = all.iter().position(|other| *other == address);
            self.cursor = at.map(|at| all[(at + 1) % all.len()].clone());
        }
        self.close(actions);
        self.state = ConnectorState::Down { retry_at: now };
    }

    /// Closes the connection to go back to the first address.
    pub(crate) fn fail_back<E>(&mut self, now: Timestamp, actions: &mut Vec<SessionAction<E>>) {
        self.close(actions);
        self.next_attempt = Some((self.failback.begin(), CoreSelector::Any, ReadinessCheck::Due));
        self.state = ConnectorState::Down { retry_at: now };
    }

    /// Closes the connection to try another node, if the present one is slow and an attempt is due. Returns whether it
    /// did.
    pub(crate) fn leave_slow_node<E>(&mut self, now: Timestamp, actions: &mut Vec<SessionAction<E>>) -> bool {
        let Some(up) = self.up().filter(|_| self.is_departure_due(now)) else { return false };
        let target = up.target.clone();
        self.fallback = Some((up.address.clone(), target.clone()));
        let others = self.alternatives(now);
        self.next_attempt = Some((self.departure.begin(now, &others).to_owned(), target, ReadinessCheck::Due));
        self.close(actions);
        self.state = ConnectorState::Down { retry_at: now };
        true
    }

    /// Closes the connection and connects again after `wait`; the node did nothing wrong.
    pub fn pause<E>(&mut self, now: Timestamp, wait: Duration, actions: &mut Vec<SessionAction<E>>) {
        self.switch_node(now, actions);
        self.state = ConnectorState::Down { retry_at: now + wait };
    }

    /// Closes the connection, forgets what its cluster has said, and accepts only `cluster` from now on. All its
    /// addresses must have come from the user.
    pub fn move_to<E>(&mut self, now: Timestamp, cluster: ClusterId, actions: &mut Vec<SessionAction<E>>) {
        self.close(actions);
        let options = SessionOptions {
            nodes: std::mem::take(&mut self.nodes),
            cluster,
            routing: self.routing,
            seed: micros(self.backoff.delay(1)) ^ now.as_micros(),
            session_key: 0,
            is_repeated: false,
            deadline: None,
        };
        let departure = std::mem::replace(&mut self.departure, Departure::new());
        let connection_last = self.connection_last;
        *self = NodeConnector { connection_last, departure, ..NodeConnector::new(&options, self.needs_home) };
    }

    /// Closes the connection, and never connects again.
    pub fn stop<E>(&mut self, actions: &mut Vec<SessionAction<E>>) {
        self.close(actions);
        self.state = ConnectorState::Down { retry_at: Timestamp::MAX };
    }

    /// Does what is due: connects (to the home of `inbox_name`, if there is one and it seems reachable), pings a quiet
    /// node, and gives up a silent one. In that last case it returns `Down`.
    pub fn advance<E>(
        &mut self,
        now: Timestamp,
        inbox_name: Option<&str>,
        actions: &mut Vec<SessionAction<E>>,
    ) -> ConnectorEvent {
        self.reachability.advance(now);
        match &mut self.state {
            ConnectorState::Down { retry_at } if *retry_at > now => ConnectorEvent::Nothing,
            ConnectorState::Down { .. } => {
                self.dial(now, inbox_name, actions);
                ConnectorEvent::Nothing
            }
            ConnectorState::Dialing { until, .. } if now < *until => ConnectorEvent::Nothing,
            ConnectorState::Dialing { address, .. } => {
                let address = address.clone();
                self.note("no answer to the attempt to connect");
                self.timeouts.on_unanswered();
                self.fail_over(now, actions);
                self.refusals.forget(&address);
                self.on_failed(address)
            }
            ConnectorState::Established(up) => match up.pinged_at {
                None if now - up.heard_at >= PING_AFTER => {
                    up.pinged_at = Some(now);
                    self.timeouts.on_ping(now);
                    actions.push(SessionAction::Send { connection: up.connection, request: ClientRequest::Ping });
                    ConnectorEvent::Nothing
                }
                Some(pinged_at) if now - pinged_at >= self.timeouts.silence() => {
                    self.timeouts.on_silent(now);
                    self.note("the node no longer responds");
                    self.fail_over(now, actions);
                    ConnectorEvent::Down
                }
                _ => ConnectorEvent::Nothing,
            },
        }
    }

    /// When `advance` has something to do.
    pub fn wake_at(&self) -> Timestamp {
        match &self.state {
            ConnectorState::Down { retry_at } => *retry_at,
            ConnectorState::Dialing { until, .. } => *until,
            ConnectorState::Established(Established { pinged_at: Some(pinged_at), .. }) => {
                *pinged_at + self.timeouts.silence()
            }
            ConnectorState::Established(up) => up.heard_at + PING_AFTER,
        }
    }

    /// Whether another node than the present one is known and not failing.
    pub(crate) fn has_other(&self, now: Timestamp) -> bool {
        let here = self.address();
        self.candidates().into_iter().any(|other| Some(&other) != here.as_ref() && !self.is_avoided(now, &other))
    }

    /// Whether the connection is up, but not to the home of `inbox_name`, although that home seems reachable.
    pub(crate) fn is_away_from_home(&self, now: Timestamp, inbox_name: &str) -> bool {
        let (Some(up), Some(home)) = (self.up(), self.home(now, inbox_name)) else { return false };
        if up.node != home.node {
            // The address may lead to another node than advertised: do not try the same again.
            // A receiver that has just missed its home asks this node to hand it over.
            return up.address != home.address && !(self.needs_home && up.missed.contains(&home.address));
        }
        // A node that was asked for this inbox's core and chose another one knows better.
        up.core != serving_core(inbox_name, home.cores) && up.target != CoreSelector::Client(inbox_name.to_owned())
    }

    /// Whether the connection is up to another node than the first, and it is time to try that again.
    pub(crate) fn is_failback_due(&self, now: Timestamp) -> bool {
        self.routing == Routing::Home && self.up().is_some() && self.failback.is_due(now, &self.home_info)
    }

    /// Whether the connection is up to a slow node, and it is time to try another. A receiver that can reach its home
    /// goes there instead.
    pub(crate) fn is_departure_due(&self, now: Timestamp) -> bool {
        self.up().is_some_and(|up| self.home_info.slow.contains(&up.node))
            && self.departure.is_due(now, &self.home_info)
            && !(self.needs_home && self.is_away_from_home(now, &self.home_info.name))
            && !self.alternatives(now).is_empty()
    }

    /// Whether a node has said that senders to `inbox_name` may use any node.
    pub(crate) fn is_unpinned(&self, inbox_name: &str) -> bool {
        self.unpinned_receiver.as_deref() == Some(inbox_name)
    }

    /// Whether the connection is up to the home of `inbox_name`, according to the newest `HomeInfo`.
    pub(crate) fn is_at_home(&self, inbox_name: &str) -> bool {
        let (Some(up), Some(home)) = (self.up(), self.known_home(inbox_name)) else { return false };
        (up.node, up.core) == (home.node, serving_core(inbox_name, home.cores))
    }

    fn on_progress(&mut self, now: Timestamp, on: ConnectionId) {
        let base = self.address().map_or(Duration::ZERO, |address| self.timeout(&address));
        match &mut self.state {
            ConnectorState::Dialing { connection, until, .. } if *connection == on => {
                *until = self.timeouts.on_step(now, base)
            }
            ConnectorState::Established(up) if up.connection == on => {
                up.heard_at = now;
                up.pinged_at = None;
                self.last_bytes_at = now;
            }
            // Progress of an older connection.
            ConnectorState::Down { .. } | ConnectorState::Dialing { .. } | ConnectorState::Established(_) => {}
        }
    }

    fn on_connected<E>(
        &mut self,
        now: Timestamp,
        connection: ConnectionId,
        welcome: Box<Welcome>,
        actions: &mut Vec<SessionAction<E>>,
    ) -> ConnectorEvent {
        let ConnectorState::Dialing { connection: dialled, address, target, check, .. } = &mut self.state else {
            return ConnectorEvent::Nothing;
        };
        if *dialled != connection {
            return ConnectorEvent::Nothing;
        }
        if matches!(check, ReadinessCheck::Due) {
            *check = ReadinessCheck::Asked(welcome);
            actions.push(SessionAction::Send {
                connection,
                request: ClientRequest::Status { request: READINESS_REQUEST },
            });
            self.on_progress(now, connection);
            return ConnectorEvent::Nothing;
        }
        let address = address.clone();
        let target = target.clone();
        if self.cluster != ClusterId::UNKNOWN && welcome.cluster != self.cluster {
            let text = format!("belongs to cluster {}, expected {}", welcome.cluster, self.cluster);
            self.close(actions);
            return self.on_handshake_refused(now, address, Refusal::WrongCluster, text);
        }
        if self.sends_images && welcome.enabled < Version::BASE {
            let text = format!(
                "its cluster uses version {}, and images need {}: wait if it is new, or else upgrade or start the nodes \
                 that `helio status` shows as older or down",
                welcome.enabled,
                Version::BASE
            );
            self.close(actions);
            return self.on_handshake_refused(now, address, Refusal::NotReady, text);
        }
        self.timeouts.on_connected(now);
        self.fallback = None;
        if let Some((there, core)) = self.interrupted_upload.take().filter(|(there, _)| *there != address) {
            self.close(actions);
            self.next_attempt = Some((there, CoreSelector::Core(core), ReadinessCheck::Due));
            self.state = ConnectorState::Down { retry_at: now };
            return ConnectorEvent::Nothing;
        }
        self.cluster = welcome.cluster;
        self.answered = true;
        let missed = std::mem::take(&mut self.failed);
        self.reachability.on_answer(now, &address);
        self.failback.on_connected(now, &address, welcome.node);
        self.refusals = HandshakeRefusals::default();
        self.cursor = Some(address.clone());
        self.last_errors.on_reached(&address);
        self.adopt_home_info(now, welcome.home_info.clone());
        let node = welcome.node;
        let core = welcome.core;
        let home_lookup = String::new();
        self.state = ConnectorState::Established(Established {
            connection,
            address,
            node,
            core,
            since: now,
            target,
            home_lookup,
            credit: welcome.credit,
            keepalive_at: None,
            heard_at: now,
            pinged_at: None,
            missed,
        });
        if self.leave_slow_node(now, actions) { ConnectorEvent::Nothing } else { ConnectorEvent::Established(welcome) }
    }

    /// Handles a reply during the readiness check of a node to which the connection moves by choice.
    fn on_checked<E>(
        &mut self,
        now: Timestamp,
        connection: ConnectionId,
        reply: ClientReply,
        actions: &mut Vec<SessionAction<E>>,
    ) -> ConnectorEvent {
        let ConnectorState::Dialing { check, .. } = &mut self.state else { return ConnectorEvent::Nothing };
        match (std::mem::replace(check, ReadinessCheck::None), reply) {
            (ReadinessCheck::Asked(welcome), ClientReply::Status { status, condition: Some(condition), .. })
                if is_ready_for_clients(&status, &condition) =>
            {
                self.on_connected(now, connection, welcome, actions)
            }
            (ReadinessCheck::Asked(mut welcome), ClientReply::HomeInfo(home_info)) => {
                welcome.home_info = home_info;
                *check = ReadinessCheck::Asked(welcome);
                ConnectorEvent::Nothing
            }
            _ => {
                self.interrupted_upload = None;
                self.fail_over(now, actions);
                ConnectorEvent::Nothing
            }
        }
    }

    fn on_connect_failed(
        &mut self,
        now: Timestamp,
        connection: ConnectionId,
        failure: ConnectFailure,
    ) -> ConnectorEvent {
        let ConnectorState::Dialing { connection: dialled, address, .. } = &self.state else {
            return ConnectorEvent::Nothing;
        };
        if *dialled != connection {
            return ConnectorEvent::Nothing;
        }
        let address = address.clone();
        let is_untrusted = matches!(failure, ConnectFailure::Untrusted { .. });
        match failure {
            ConnectFailure::Unreachable { text } | ConnectFailure::Untrusted { text } => {
                let last_error = AddressError { address: address.clone(), refusal: None, text };
                if is_untrusted {
                    self.last_errors.note_untrusted(last_error);
                } else {
                    self.last_errors.note(last_error);
                }
                self.mark_failed(now);
                self.refusals.forget(&address);
                self.on_failed(address)
            }
            ConnectFailure::Refused { refusal, text } => self.on_handshake_refused(now, address, refusal, text),
        }
    }

    /// The handshake was refused, by the node or by this client. A wrong version ends the session only if no node has
    /// ever answered, and no other is left to try: one member may have missed an upgrade.
    fn on_handshake_refused(
        &mut self,
        now: Timestamp,
        address: String,
        refusal: Refusal,
        text: String,
    ) -> ConnectorEvent {
        self.last_errors.note(AddressError { address: address.clone(), refusal: Some(refusal), text: text.clone() });
        self.mark_failed(now);
        match refusal {
            Refusal::WrongCluster | Refusal::NotPermitted => {
                self.refusals.note(&address, refusal, text);
                self.on_failed(address)
            }
            Refusal::VersionUnsupported if !self.answered => {
                self.refusals.note(&address, refusal, text);
                self.on_failed(address)
            }
            _ => {
                self.failed.remove(&address);
                self.refusals.forget(&address);
                ConnectorEvent::Nothing
            }
        }
    }

    /// A node could not be reached, or has refused this client. A refusal ends the session once all nodes were tried,
    /// unless its cluster may only be down.
    fn on_failed(&mut self, address: String) -> ConnectorEvent {
        self.reachability.on_failed(&address);
        self.failed.insert(address);
        if self.is_outage() || !self.candidates().iter().all(|other| self.failed.contains(other)) {
            return ConnectorEvent::Nothing;
        }
        self.refusals.failure().map_or(ConnectorEvent::Nothing, ConnectorEvent::Fatal)
    }

    /// Whether the refusals may all come from foreign nodes, while this client's own cluster is down.
    fn is_outage(&self) -> bool {
        self.cluster != ClusterId::UNKNOWN && !self.refusals.are_final(self.reachability.given())
    }

    fn on_reply<E>(
        &mut self,
        now: Timestamp,
        reply: ClientReply,
        body: Option<BodyFacts>,
        actions: &mut Vec<SessionAction<E>>,
    ) -> ConnectorEvent {
        match reply {
            ClientReply::Pong => ConnectorEvent::Nothing,
            ClientReply::HomeInfo(home_info) => {
                self.adopt_home_info(now, home_info);
                ConnectorEvent::Nothing
            }
            ClientReply::Welcome { .. } => {
                self.note("a second welcome on one connection");
                self.fail_over(now, actions);
                ConnectorEvent::Down
            }
            other => ConnectorEvent::Reply(other, body),
        }
    }

    fn dial<E>(&mut self, now: Timestamp, inbox_name: Option<&str>, actions: &mut Vec<SessionAction<E>>) {
        let next_attempt = self.next_attempt.take().map(Ok);
        let choose = || self.choose(now, inbox_name).map(|(address, target)| (address, target, ReadinessCheck::None));
        let (address, target, check) = match next_attempt.unwrap_or_else(choose) {
            Ok(chosen) => chosen,
            Err(retry_at) => {
                self.state = ConnectorState::Down { retry_at };
                return;
            }
        };
        self.connection_last += 1;
        let connection = ConnectionId(self.connection_last);
        self.cursor = Some(address.clone());
        actions.push(SessionAction::Connect {
            connection,
            address: address.clone(),
            target: target.clone(),
            cluster: self.cluster,
        });
        let until = self.timeouts.on_dial(now, self.timeout(&address));
        let until = until.min(now + self.reachability.on_dial(now, &address, &self.failed));
        self.state = ConnectorState::Dialing { connection, address, target, until, check };
    }

    /// How long to wait for a node that does not answer: less while there is another one that may.
    fn timeout(&self, address: &str) -> Duration {
        let has_other = self.candidates().iter().any(|other| other != address && !self.failed.contains(other));
        if has_other { CONNECT_FIRST_MAX } else { CONNECT_MAX }
    }

    /// The next address, or when to look again.
    fn choose(&self, now: Timestamp, inbox_name: Option<&str>) -> Result<(String, CoreSelector), Timestamp> {
        // The welcome for a pool would name its home on the ring, and attract all its senders there.
        let named = inbox_name.filter(|inbox_name| !self.is_unpinned(inbox_name));
        let target = named.map_or(CoreSelector::Any, |inbox_name| CoreSelector::Client(inbox_name.to_owned()));
        if let Some(home) = inbox_name.and_then(|inbox_name| self.home(now, inbox_name)) {
            return Ok((home.address.clone(), target));
        }
        let all = self.candidates();
        let failures = |address: &str| self.backoffs.get(address).map_or(0, |backoff| backoff.failures);
        if let Some(address) = self.reachability.choose(&all, failures) {
            let due = self.backoffs.get(address).map_or(Timestamp::ZERO, |backoff| backoff.avoid_until);
            return if due > now { Err(due) } else { Ok((address.clone(), target)) };
        }
        let start = all.iter().position(|other| Some(other) == self.cursor.as_ref()).unwrap_or(0);
        for step in 0..all.len() {
            let address = &all[(start + step) % all.len()];
            if !self.is_avoided(now, address) {
                return Ok((address.clone(), target));
            }
        }
        let first =
            all.iter().filter_map(|address| self.backoffs.get(address)).map(|backoff| backoff.avoid_until).min();
        Err(first.unwrap_or(now + BACKOFF_FIRST))
    }

    /// Addresses in the order of preference, none twice.
    fn candidates(&self) -> Vec<String> {
        let mut found: Vec<String> = Vec::with_capacity(self.nodes.len());
        let contacts = self.home_info.contacts.iter().filter(|contact| contact.up && self.routing != Routing::Fixed);
        for address in self.nodes.iter().chain(contacts.map(|contact| &contact.address)) {
            if !address.is_empty() && !found.contains(address) {
                found.push(address.clone());
            }
        }
        found
    }

    /// The candidates for which a slow node is worth leaving.
    fn alternatives(&self, now: Timestamp) -> Vec<String> {
        let here = self.address();
        let mut found = self.candidates();
        found.retain(|address| {
            Some(address) != here.as_ref()
                && !self.is_avoided(now, address)
                && !self.reachability.excludes(address)
                && !self.home_info.avoided().any(|contact| contact.address == *address)
        });
        found
    }

    /// The home of `inbox_name`, if it seems reachable.
    fn home(&self, now: Timestamp, inbox_name: &str) -> Option<&NodeContact> {
        let home = self.known_home(inbox_name).filter(|home| home.cores > 0 && !home.address.is_empty())?;
        if self.reachability.excludes(&home.address) {
            return None;
        }
        let backoff = self.backoffs.get(&home.address);
        // Any node serves a sender, so an unreachable home is not worth a try at every image.
        let is_hopeless = !self.needs_home
            && backoff
                .is_some_and(|backoff| backoff.failures >= HOME_FAILURES_MAX && backoff.avoid_until + HOME_RETRY > now);
        if is_hopeless || self.is_avoided(now, &home.address) { None } else { Some(home) }
    }

    fn known_home(&self, inbox_name: &str) -> Option<&NodeContact> {
        if self.home_info.name == inbox_name { self.home_info.home() } else { None }
    }

    fn is_avoided(&self, now: Timestamp, address: &str) -> bool {
        self.backoffs.get(address).is_some_and(|backoff| backoff.avoid_until > now)
    }

    fn address(&self) -> Option<String> {
        match &self.state {
            ConnectorState::Down { .. } => None,
            ConnectorState::Dialing { address, .. } | ConnectorState::Established(Established { address, .. }) => {
                Some(address.clone())
            }
        }
    }

    fn note(&mut self, text: &str) {
        let address = self.address().unwrap_or_default();
        self.last_errors.note(AddressError { address, refusal: None, text: text.to_owned() });
    }

    fn close<E>(&mut self, actions: &mut Vec<SessionAction<E>>) {
        match &self.state {
            ConnectorState::Down { .. } => {}
            ConnectorState::Dialing { connection, .. }
            | ConnectorState::Established(Established { connection, .. }) => {
                actions.push(SessionAction::Close { connection: *connection })
            }
        }
    }

    /// The present address failed: avoid it for a while, look for another one at once.
    fn mark_failed(&mut self, now: Timestamp) {
        if let Some(up) = self.up()
            && self.is_slow()
        {
            let address = up.address.clone();
            let core = up.core;
            // The node may be why the upload was slow.
            let check = if self.has_other(now) { ReadinessCheck::Due } else { ReadinessCheck::None };
            self.next_attempt = Some((address.clone(), CoreSelector::Core(core), check));
            self.interrupted_upload = Some((address, core));
        }
        if let Some((address, target)) = self.fallback.take() {
            self.next_attempt = Some((address, target, ReadinessCheck::None));
        }
        if let Some(address) = self.address() {
            let failures = self.backoffs.get(&address).map_or(0, |backoff| backoff.failures).saturating_add(1);
            let avoid_until = now + self.backoff.delay(failures);
            self.forget_unknown_addresses();
            self.backoffs.insert(address, AddressBackoff { failures, avoid_until });
        }
        self.state = ConnectorState::Down { retry_at: now };
    }

    /// Keeps `backoffs` bounded: removes addresses that are neither given nor a contact's.
    fn forget_unknown_addresses(&mut self) {
        let nodes = &self.nodes;
        let contacts = &self.home_info.contacts;
        if self.backoffs.len() > nodes.len() + contacts.len() {
            let is_known =
                |address: &String| nodes.contains(address) || contacts.iter().any(|other| other.address == *address);
            self.backoffs.retain(|address, _| is_known(address));
        }
    }
}
