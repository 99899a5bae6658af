//! The one connection of a session: which node, when, and whether it still lives.
//!
//! ```text
//!          advance, due             Connected
//!   Down ---------------> Dialing ------------> Up
//!    ^  wait until              |                |
//!    +--------------------------+----------------+   failed, closed, silent, given up
//! ```
//!
//! Invariants: at most one link is open; its number is larger than all before; once a node of one cluster has answered, no other
//! cluster is accepted, except after `move_to`.
//!
//! A node that refuses the cluster or the key is skipped. `refusers` decides when that ends the session.
//!
//! The addresses that the cluster names for its nodes may be out of this client's reach: see `reach`. A client that needs no
//! certain node returns to its first address (`failback`), and stays if the status there says that the node is fit.
//!
//! Any byte shows that a node lives (`LinkInput::Progress`). A node that receives slowly says so by repeating its credit: a pulse.
//! It keeps a chunk that is cut off, so the line goes back there: at once, or as soon as another node shows that the network works.

mod failback;
mod pace;
mod reach;
mod refusers;

use std::collections::{BTreeMap, BTreeSet};

use proto::client::{ClientReply, ClientRequest, Target};
use proto::error::Refusal;
use proto::guide::{Contact, Guide};
use proto::ids::{ClusterId, CoreId, NodeId, RequestId};
use proto::ring::serving_core;
use proto::versions::Version;

use self::failback::Failback;
use self::pace::Pace;
use self::reach::Reach;
use self::refusers::Refusers;
pub(crate) use self::refusers::may_be_foreign;
use crate::backoff::Backoff;
use crate::health::is_fit;
use crate::limits::{
    BACKOFF_FIRST_US, CONNECT_FIRST_US_MAX, CONNECT_US_MAX, GUIDE_UNCONFIRMED_US_MAX, HOME_AGAIN_US, HOME_FAILURES_MAX,
    PING_AFTER_US, PULSE_RECENT_US,
};
use crate::session::{
    Action, BodyFacts, ConnectFailure, LinkId, LinkInput, Routing, SessionFailure, SessionOptions, Trouble, Welcome,
};
use crate::troubles::Troubles;

/// The request for the status of a node to which the line returns. No session has a request on that link yet.
const CHECK: RequestId = RequestId(0);

/// What an input about the connection means to its session.
#[derive(Debug)]
pub(crate) enum LineEvent {
    /// Nothing.
    Nothing,
    /// The line is up.
    Up(Box<Welcome>),
    /// The line was up, and is down now.
    Down,
    /// A reply on the line that is not about the line itself.
    Reply(ClientReply, Option<BodyFacts>),
    /// The session cannot go on with any node.
    Fatal(SessionFailure),
}

#[derive(Debug)]
enum State {
    Down { retry_at: u64 },
    Dialing { link: LinkId, address: String, target: Target, until: u64, check: Check },
    Up(Up),
}

/// Whether a node must be fit before the line is up.
#[derive(Debug)]
enum Check {
    None,
    Due,
    Asked(Box<Welcome>),
}

/// A line that is up.
#[derive(Debug)]
pub(crate) struct Up {
    pub(crate) link: LinkId,
    pub(crate) address: String,
    pub(crate) node: NodeId,
    pub(crate) core: CoreId,
    pub(crate) since: u64,
    target: Target,
    finding: String, // whose home the node was asked for last
    credit: u64,     // as the node last said
    pulse_at: Option<u64>,
    heard_at: u64,
    asked_at: Option<u64>,    // >= heard_at
    missed: BTreeSet<String>, // addresses that failed just before this one answered
}

/// What is known about an address that failed.
#[derive(Clone, Copy, Debug)]
struct Spot {
    failures: u32,
    avoid_until: u64,
}

#[derive(Debug)]
pub(crate) struct Line {
    nodes: Vec<String>,
    reach: Reach,
    failback: Failback,
    routing: Routing,
    needs_home: bool, // only the home serves this session
    sends_images: bool,
    cluster: ClusterId,
    answered: bool, // a node of `cluster` has answered
    guide: Guide,
    homeless: Option<String>, // a pool or route, whose senders may use any node
    older_since: Option<u64>, // from then on, nodes sent only older guides
    state: State,
    link_last: u64,
    spots: BTreeMap<String, Spot>, // at most one for each given node and contact
    failed: BTreeSet<String>,      // could not be connected to since a node of the cluster last answered
    refusers: Refusers,            // among those
    cursor: Option<String>,        // where the search for the next address begins
    backoff: Backoff,
    pace: Pace,
    moved_at: u64,                           // the last pulse or progress
    was_slow: bool,                          // there ever was a pulse
    cut_at: Option<(String, CoreId)>,        // where a slow upload was cut off
    detour: Option<(String, Target, Check)>, // where the next attempt goes
    troubles: Troubles,
}

impl Line {
    pub(crate) fn new(options: &SessionOptions, needs_home: bool) -> Line {
        Line {
            nodes: options.nodes.clone(),
            reach: Reach::new(&options.nodes),
            failback: Failback::new(&options.nodes),
            routing: options.routing,
            needs_home,
            sends_images: false,
            cluster: options.cluster,
            answered: false,
            guide: Guide::default(),
            homeless: None,
            older_since: None,
            state: State::Down { retry_at: 0 },
            link_last: 0,
            spots: BTreeMap::new(),
            failed: BTreeSet::new(),
            refusers: Refusers::default(),
            cursor: None,
            backoff: Backoff::new(options.seed),
            pace: Pace::new(),
            moved_at: 0,
            was_slow: false,
            cut_at: None,
            detour: None,
            troubles: Troubles::default(),
        }
    }

    /// It waits until the cluster has enabled `Version::BASE`. A new cluster of 0.6.0 welcomes clients a few seconds
    /// before that, and would drop the details of images, or their order.
    pub(crate) fn for_images(self) -> Line {
        Line { sends_images: true, ..self }
    }

    /// Only the first address came from a user. The cluster named the others.
    pub(crate) fn with_first_given(self) -> Line {
        Line { reach: Reach::new(&self.nodes[..self.nodes.len().min(1)]), ..self }
    }

    /// The present node does not pass the connection on to the home, so the home's own address is worth another try.
    pub(crate) fn on_not_passed(&mut self) {
        self.reach.release();
    }

    pub(crate) fn up(&self) -> Option<&Up> {
        match &self.state {
            State::Up(up) => Some(up),
            _ => None,
        }
    }

    pub(crate) fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The last problem with each address.
    pub(crate) fn troubles(&self) -> Troubles {
        let mut troubles = self.troubles.clone();
        if self.is_outage() {
            self.refusers.addresses().for_each(|address| troubles.count_as_down(address));
        }
        if self.reach.is_confined() && self.reach.has_way(&self.failed) {
            // That the other nodes cannot be reached from here does not mean that they are down.
            return troubles.judge(&Guide::default());
        }
        troubles.judge(&self.guide)
    }

    /// When an answer is overdue that was asked for at `since_us` and takes up to `local_us` on a local network. It may be queued
    /// behind other bytes, so the time counts from when those last moved.
    pub(crate) fn due_at(&self, since_us: u64, local_us: u64) -> u64 {
        since_us.max(self.moved_at) + self.pace.patience_us(local_us)
    }

    /// When bytes last moved without completing a message.
    pub(crate) fn moved_at(&self) -> u64 {
        self.moved_at
    }

    /// Whether a node ever received slowly.
    pub(crate) fn was_slow(&self) -> bool {
        self.was_slow
    }

    /// Whether the node was receiving slowly when it was last heard.
    pub(crate) fn is_slow(&self) -> bool {
        self.up().is_some_and(|up| up.pulse_at.is_some_and(|at| up.heard_at <= at + PULSE_RECENT_US))
    }

    /// A wait after `failures` failures in a row, for the session's own retries.
    pub(crate) fn wait_us(&mut self, failures: u32) -> u64 {
        self.backoff.wait_us(failures)
    }

    /// Takes over what a node says, unless something newer is known. If no node confirms the newer guide for a while, it is given
    /// up: the cluster may have been restored from an older copy.
    fn take_guide(&mut self, now_us: u64, guide: Guide) {
        let is_older = guide.name == self.guide.name && guide.epoch < self.guide.epoch;
        if !is_older || now_us >= *self.older_since.get_or_insert(now_us) + GUIDE_UNCONFIRMED_US_MAX {
            // A node that names itself as the home, without an address, asks a sender to stay.
            if let Some(home) = guide.home().filter(|home| self.up().is_some_and(|up| up.node == home.node)) {
                self.homeless = home.address.is_empty().then(|| guide.name.clone());
            }
            (self.guide, self.older_since) = (guide, None);
        }
    }

    /// Whether the home of `client` is known. If not, the node is asked for it, once.
    pub(crate) fn finds<E>(&mut self, client: &str, actions: &mut Vec<Action<E>>) -> bool {
        if self.guide.name == client {
            return true;
        }
        if let State::Up(up) = &mut self.state
            && up.finding != client
        {
            client.clone_into(&mut up.finding);
            actions.push(Action::Send { link: up.link, request: ClientRequest::Find { name: client.to_owned() } });
        }
        false
    }

    /// Notes a refusal by the node of the present link.
    pub(crate) fn note_refusal(&mut self, refusal: Refusal, text: &str) -> Trouble {
        let address = match &self.state {
            State::Down { .. } => String::new(),
            State::Dialing { address, .. } => address.clone(),
            State::Up(up) => up.address.clone(),
        };
        let trouble = Trouble { address, refusal: Some(refusal), text: text.to_owned() };
        self.troubles.note(trouble.clone());
        trouble
    }

    /// The node did what was asked, so its earlier failures no longer count.
    pub(crate) fn on_success(&mut self) {
        if let State::Up(up) = &self.state {
            self.spots.remove(&up.address);
            self.troubles.forget(&up.address);
        }
    }

    /// Handles an input. Inputs of other links than the present one are ignored.
    pub(crate) fn on_input<E>(&mut self, now_us: u64, input: LinkInput, actions: &mut Vec<Action<E>>) -> LineEvent {
        match input {
            LinkInput::Connected { link, welcome } => self.on_connected(now_us, link, welcome, actions),
            LinkInput::ConnectFailed { link, failure } => self.on_connect_failed(now_us, link, failure),
            LinkInput::Disconnected { link, text } => match &self.state {
                State::Up(up) if up.link == link => {
                    self.troubles.note(Trouble { address: up.address.clone(), refusal: None, text });
                    self.fall(now_us);
                    LineEvent::Down
                }
                _ => LineEvent::Nothing,
            },
            LinkInput::Progress { link } => {
                self.on_progress(now_us, link);
                LineEvent::Nothing
            }
            LinkInput::Reply { link, reply, body } => match &mut self.state {
                State::Up(up) if up.link == link => {
                    if let (ClientReply::Pong, Some(asked_at)) = (&reply, up.asked_at) {
                        self.pace.on_pong(now_us.saturating_sub(asked_at));
                    } else if let ClientReply::Credit { credit } = reply {
                        if credit <= up.credit {
                            (up.pulse_at, self.moved_at, self.was_slow) = (Some(now_us), now_us, true);
                        }
                        up.credit = up.credit.max(credit);
                    } else if let ClientReply::Failure { request: None, .. } = reply {
                        // The node sends this client away, so a cut-off chunk is no reason to come back.
                        up.pulse_at = None;
                    }
                    up.heard_at = now_us;
                    up.asked_at = None;
                    self.on_reply(now_us, reply, body, actions)
                }
                State::Dialing { link: dialled, .. } if *dialled == link => {
                    self.on_checked(now_us, link, reply, actions)
                }
                _ => LineEvent::Nothing,
            },
        }
    }

    /// Closes the link because its node failed; others are preferred for a while.
    pub(crate) fn leave<E>(&mut self, now_us: u64, actions: &mut Vec<Action<E>>) {
        self.close(actions);
        self.fall(now_us);
    }

    /// Closes the link to go on elsewhere at once; the node did nothing wrong.
    pub(crate) fn move_on<E>(&mut self, now_us: u64, actions: &mut Vec<Action<E>>) {
        if let Some(address) = self.address() {
            let all = self.candidates();
            let at = all.iter().position(|other| *other == address);
            self.cursor = at.map(|at| all[(at + 1) % all.len()].clone());
        }
        self.close(actions);
        self.state = State::Down { retry_at: now_us };
    }

    /// Closes the link to go back to the first address.
    pub(crate) fn fail_back<E>(&mut self, now_us: u64, actions: &mut Vec<Action<E>>) {
        self.close(actions);
        self.detour = Some((self.failback.begin(), Target::Any, Check::Due));
        self.state = State::Down { retry_at: now_us };
    }

    /// Closes the link and connects again after `wait_us`; the node did nothing wrong.
    pub(crate) fn pause<E>(&mut self, now_us: u64, wait_us: u64, actions: &mut Vec<Action<E>>) {
        self.move_on(now_us, actions);
        self.state = State::Down { retry_at: now_us + wait_us };
    }

    /// Closes the link, forgets what its cluster has said, and accepts only `cluster` from now on. All its addresses must
    /// have come from the user.
    pub(crate) fn move_to<E>(&mut self, now_us: u64, cluster: ClusterId, actions: &mut Vec<Action<E>>) {
        self.close(actions);
        let options = SessionOptions {
            nodes: std::mem::take(&mut self.nodes),
            cluster,
            routing: self.routing,
            seed: self.backoff.wait_us(1) ^ now_us,
            session_key: 0,
            is_repeated: false,
            deadline_us: None,
        };
        *self = Line { link_last: self.link_last, ..Line::new(&options, self.needs_home) };
    }

    /// Ends the line for good.
    pub(crate) fn stop<E>(&mut self, actions: &mut Vec<Action<E>>) {
        self.close(actions);
        self.state = State::Down { retry_at: u64::MAX };
    }

    /// Does what is due: connects (to the home of `client`, if one is given and seems reachable), pings a quiet node,
    /// and gives up a silent one. Then it returns `Down`.
    pub(crate) fn advance<E>(&mut self, now_us: u64, client: Option<&str>, actions: &mut Vec<Action<E>>) -> LineEvent {
        self.reach.advance(now_us);
        match &mut self.state {
            State::Down { retry_at } if *retry_at > now_us => LineEvent::Nothing,
            State::Down { .. } => {
                self.dial(now_us, client, actions);
                LineEvent::Nothing
            }
            State::Dialing { until, .. } if now_us < *until => LineEvent::Nothing,
            State::Dialing { address, .. } => {
                let address = address.clone();
                self.note("no answer to the attempt to connect");
                self.pace.on_unanswered();
                self.leave(now_us, actions);
                self.refusers.forget(&address);
                self.on_failed(address)
            }
            State::Up(up) => match up.asked_at {
                None if now_us.saturating_sub(up.heard_at) >= PING_AFTER_US => {
                    up.asked_at = Some(now_us);
                    self.pace.on_ping(now_us);
                    actions.push(Action::Send { link: up.link, request: ClientRequest::Ping });
                    LineEvent::Nothing
                }
                Some(asked_at) if now_us.saturating_sub(asked_at) >= self.pace.silence_us() => {
                    self.pace.on_silent(now_us);
                    self.note("the node no longer responds");
                    self.leave(now_us, actions);
                    LineEvent::Down
                }
                _ => LineEvent::Nothing,
            },
        }
    }

    /// When `advance` has something to do.
    pub(crate) fn wake_at(&self) -> u64 {
        match &self.state {
            State::Down { retry_at } => *retry_at,
            State::Dialing { until, .. } => *until,
            State::Up(Up { asked_at: Some(asked_at), .. }) => asked_at.saturating_add(self.pace.silence_us()),
            State::Up(up) => up.heard_at.saturating_add(PING_AFTER_US),
        }
    }

    /// Whether another node than the present one is known and not failing.
    pub(crate) fn has_other(&self, now_us: u64) -> bool {
        let here = self.address();
        self.candidates().into_iter().any(|other| Some(&other) != here.as_ref() && !self.is_avoided(now_us, &other))
    }

    /// Whether the line is up, but not to the home node and core of `client`, although that home seems reachable.
    pub(crate) fn is_astray(&self, now_us: u64, client: &str) -> bool {
        let (Some(up), Some(home)) = (self.up(), self.home(now_us, client)) else { return false };
        if up.node != home.node {
            // The address may lead to another node than the guide says: do not try the same again.
            // A receiver that has just missed its home asks this node to pass it on.
            return up.address != home.address && !(self.needs_home && up.missed.contains(&home.address));
        }
        // A node that was asked for this client's core and chose another one knows better.
        up.core != serving_core(client, home.cores) && up.target != Target::Client(client.to_owned())
    }

    /// Whether the line is up to another node than the first, and it is time to try that again.
    pub(crate) fn is_due_back(&self, now_us: u64) -> bool {
        self.routing == Routing::Home && self.up().is_some() && self.failback.is_due(now_us, &self.guide)
    }

    /// Whether a node has said that senders to `client` may use any node.
    pub(crate) fn is_homeless(&self, client: &str) -> bool {
        self.homeless.as_deref() == Some(client)
    }

    /// Whether the line is up to the node and core that are the home of `client` by the newest guide.
    pub(crate) fn is_at_home(&self, client: &str) -> bool {
        let (Some(up), Some(home)) = (self.up(), self.known_home(client)) else { return false };
        (up.node, up.core) == (home.node, serving_core(client, home.cores))
    }

    fn on_progress(&mut self, now_us: u64, on: LinkId) {
        let local_us = self.address().map_or(0, |address| self.patience_us(&address));
        match &mut self.state {
            State::Dialing { link, until, .. } if *link == on => *until = self.pace.on_step(now_us, local_us),
            State::Up(up) if up.link == on => (up.heard_at, up.asked_at, self.moved_at) = (now_us, None, now_us),
            State::Down { .. } | State::Dialing { .. } | State::Up(_) => {} // Of an older link.
        }
    }

    fn on_connected<E>(
        &mut self,
        now_us: u64,
        link: LinkId,
        welcome: Box<Welcome>,
        actions: &mut Vec<Action<E>>,
    ) -> LineEvent {
        let State::Dialing { link: dialled, address, target, check, .. } = &mut self.state else {
            return LineEvent::Nothing;
        };
        if *dialled != link {
            return LineEvent::Nothing;
        }
        if matches!(check, Check::Due) {
            *check = Check::Asked(welcome);
            actions.push(Action::Send { link, request: ClientRequest::Status { request: CHECK } });
            self.on_progress(now_us, link);
            return LineEvent::Nothing;
        }
        let (address, target) = (address.clone(), target.clone());
        if self.cluster != ClusterId::UNKNOWN && welcome.cluster != self.cluster {
            let text = format!("belongs to cluster {}, expected {}", welcome.cluster, self.cluster);
            self.close(actions);
            return self.on_wrong_node(now_us, address, Refusal::WrongCluster, text);
        }
        if self.sends_images && welcome.enabled < Version::BASE {
            let text = format!(
                "its cluster uses version {}, and images need {}: wait if it is new, or else upgrade or start the nodes \
                 that `helio status` shows as older or down",
                welcome.enabled,
                Version::BASE
            );
            self.close(actions);
            return self.on_wrong_node(now_us, address, Refusal::NotReady, text);
        }
        self.pace.on_connected(now_us);
        if let Some((there, core)) = self.cut_at.take().filter(|(there, _)| *there != address) {
            self.close(actions);
            self.detour = Some((there, Target::Core(core), Check::None));
            self.state = State::Down { retry_at: now_us };
            return LineEvent::Nothing;
        }
        self.cluster = welcome.cluster;
        self.answered = true;
        let missed = std::mem::take(&mut self.failed);
        self.reach.on_answer(now_us, &address);
        self.failback.on_connected(now_us, &address, welcome.node);
        self.refusers = Refusers::default();
        self.cursor = Some(address.clone());
        self.troubles.on_reached(&address);
        self.take_guide(now_us, welcome.guide.clone());
        let (node, core) = (welcome.node, welcome.core);
        let finding = String::new();
        self.state = State::Up(Up {
            link,
            address,
            node,
            core,
            since: now_us,
            target,
            finding,
            credit: welcome.credit,
            pulse_at: None,
            heard_at: now_us,
            asked_at: None,
            missed,
        });
        LineEvent::Up(welcome)
    }

    /// A node to which the line returns says something, after it was asked for its status.
    fn on_checked<E>(
        &mut self,
        now_us: u64,
        link: LinkId,
        reply: ClientReply,
        actions: &mut Vec<Action<E>>,
    ) -> LineEvent {
        let State::Dialing { check, .. } = &mut self.state else { return LineEvent::Nothing };
        match (std::mem::replace(check, Check::None), reply) {
            (Check::Asked(welcome), ClientReply::Status { status, condition: Some(condition), .. })
                if is_fit(&status, &condition) =>
            {
                self.on_connected(now_us, link, welcome, actions)
            }
            (Check::Asked(mut welcome), ClientReply::Guide(guide)) => {
                welcome.guide = guide;
                *check = Check::Asked(welcome);
                LineEvent::Nothing
            }
            _ => {
                self.leave(now_us, actions);
                LineEvent::Nothing
            }
        }
    }

    fn on_connect_failed(&mut self, now_us: u64, link: LinkId, failure: ConnectFailure) -> LineEvent {
        let State::Dialing { link: dialled, address, .. } = &self.state else { return LineEvent::Nothing };
        if *dialled != link {
            return LineEvent::Nothing;
        }
        let address = address.clone();
        match failure {
            ConnectFailure::Unreachable { text } => {
                self.troubles.note(Trouble { address: address.clone(), refusal: None, text });
                self.fall(now_us);
                self.refusers.forget(&address);
                self.on_failed(address)
            }
            ConnectFailure::Refused { refusal, text } => self.on_wrong_node(now_us, address, refusal, text),
        }
    }

    /// A node refused the handshake. A wrong version ends the session only if no node has ever answered, and no other
    /// is left to try: one member may have missed an upgrade.
    fn on_wrong_node(&mut self, now_us: u64, address: String, refusal: Refusal, text: String) -> LineEvent {
        self.troubles.note(Trouble { address: address.clone(), refusal: Some(refusal), text: text.clone() });
        self.fall(now_us);
        match refusal {
            Refusal::WrongCluster | Refusal::NotPermitted => {
                self.refusers.note(&address, refusal, text);
                self.on_failed(address)
            }
            Refusal::VersionUnsupported if !self.answered => {
                self.refusers.note(&address, refusal, text);
                self.on_failed(address)
            }
            _ => {
                self.failed.remove(&address);
                self.refusers.forget(&address);
                LineEvent::Nothing
            }
        }
    }

    /// A node could not be reached, or has refused this client. A refusal ends the session once all nodes were tried,
    /// unless its cluster may only be down.
    fn on_failed(&mut self, address: String) -> LineEvent {
        self.reach.on_failed(&address);
        self.failed.insert(address);
        if self.is_outage() || !self.candidates().iter().all(|other| self.failed.contains(other)) {
            return LineEvent::Nothing;
        }
        self.refusers.failure().map_or(LineEvent::Nothing, LineEvent::Fatal)
    }

    /// Whether the refusals may all come from strangers, while this client's own cluster is down.
    fn is_outage(&self) -> bool {
        self.cluster != ClusterId::UNKNOWN && !self.refusers.are_final(self.reach.given())
    }

    fn on_reply<E>(
        &mut self,
        now_us: u64,
        reply: ClientReply,
        body: Option<BodyFacts>,
        actions: &mut Vec<Action<E>>,
    ) -> LineEvent {
        match reply {
            ClientReply::Pong => LineEvent::Nothing,
            ClientReply::Guide(guide) => {
                self.take_guide(now_us, guide);
                LineEvent::Nothing
            }
            ClientReply::Welcome { .. } => {
                self.note("a second welcome on one connection");
                self.leave(now_us, actions);
                LineEvent::Down
            }
            other => LineEvent::Reply(other, body),
        }
    }

    fn dial<E>(&mut self, now_us: u64, client: Option<&str>, actions: &mut Vec<Action<E>>) {
        let detour = self.detour.take().map(Ok);
        let choose = || self.choose(now_us, client).map(|(address, target)| (address, target, Check::None));
        let (address, target, check) = match detour.unwrap_or_else(choose) {
            Ok(chosen) => chosen,
            Err(retry_at) => {
                self.state = State::Down { retry_at };
                return;
            }
        };
        self.link_last += 1;
        let link = LinkId(self.link_last);
        self.cursor = Some(address.clone());
        actions.push(Action::Connect { link, address: address.clone(), target: target.clone(), cluster: self.cluster });
        let until = self.pace.on_dial(now_us, self.patience_us(&address));
        let until = until.min(now_us.saturating_add(self.reach.on_dial(now_us, &address, &self.failed)));
        self.state = State::Dialing { link, address, target, until, check };
    }

    /// How long to wait for a node that does not answer: less while there is another one that may.
    fn patience_us(&self, address: &str) -> u64 {
        let has_other = self.candidates().iter().any(|other| other != address && !self.failed.contains(other));
        if has_other { CONNECT_FIRST_US_MAX } else { CONNECT_US_MAX }
    }

    /// The next address, or when to look again.
    fn choose(&self, now_us: u64, client: Option<&str>) -> Result<(String, Target), u64> {
        // The welcome for a pool would name its home on the ring, and draw all its senders there.
        let named = client.filter(|client| !self.is_homeless(client));
        let target = named.map_or(Target::Any, |client| Target::Client(client.to_owned()));
        if let Some(home) = client.and_then(|client| self.home(now_us, client)) {
            return Ok((home.address.clone(), target));
        }
        let all = self.candidates();
        let failures = |address: &str| self.spots.get(address).map_or(0, |spot| spot.failures);
        if let Some(address) = self.reach.choose(&all, failures) {
            let due = self.spots.get(address).map_or(0, |spot| spot.avoid_until);
            return if due > now_us { Err(due) } else { Ok((address.clone(), target)) };
        }
        let start = all.iter().position(|other| Some(other) == self.cursor.as_ref()).unwrap_or(0);
        for step in 0..all.len() {
            let address = &all[(start + step) % all.len()];
            if !self.is_avoided(now_us, address) {
                return Ok((address.clone(), target));
            }
        }
        let first = all.iter().filter_map(|address| self.spots.get(address)).map(|spot| spot.avoid_until).min();
        Err(first.unwrap_or(now_us + BACKOFF_FIRST_US))
    }

    /// Addresses in the order of preference, none twice.
    fn candidates(&self) -> Vec<String> {
        let mut found: Vec<String> = Vec::with_capacity(self.nodes.len());
        let contacts = self.guide.contacts.iter().filter(|contact| contact.up && self.routing != Routing::Fixed);
        for address in self.nodes.iter().chain(contacts.map(|contact| &contact.address)) {
            if !address.is_empty() && !found.contains(address) {
                found.push(address.clone());
            }
        }
        found
    }

    /// The home of `client`, if it seems reachable.
    fn home(&self, now_us: u64, client: &str) -> Option<&Contact> {
        let home = self.known_home(client).filter(|home| home.cores > 0 && !home.address.is_empty())?;
        if self.reach.excludes(&home.address) {
            return None;
        }
        let spot = self.spots.get(&home.address);
        // Any node serves a sender, so an unreachable home is not worth a try at every image.
        let is_hopeless = !self.needs_home
            && spot.is_some_and(|spot| {
                spot.failures >= HOME_FAILURES_MAX && spot.avoid_until.saturating_add(HOME_AGAIN_US) > now_us
            });
        (!is_hopeless && !self.is_avoided(now_us, &home.address)).then_some(home)
    }

    fn known_home(&self, client: &str) -> Option<&Contact> {
        self.guide.home().filter(|_| self.guide.name == client)
    }

    fn is_avoided(&self, now_us: u64, address: &str) -> bool {
        self.spots.get(address).is_some_and(|spot| spot.avoid_until > now_us)
    }

    fn address(&self) -> Option<String> {
        match &self.state {
            State::Down { .. } => None,
            State::Dialing { address, .. } | State::Up(Up { address, .. }) => Some(address.clone()),
        }
    }

    fn note(&mut self, text: &str) {
        let address = self.address().unwrap_or_default();
        self.troubles.note(Trouble { address, refusal: None, text: text.to_owned() });
    }

    fn close<E>(&mut self, actions: &mut Vec<Action<E>>) {
        match &self.state {
            State::Down { .. } => {}
            State::Dialing { link, .. } | State::Up(Up { link, .. }) => actions.push(Action::Close { link: *link }),
        }
    }

    /// The present address failed: avoid it for a while, look for another one at once.
    fn fall(&mut self, now_us: u64) {
        if let Some(up) = self.up().filter(|_| self.is_slow()) {
            let (address, core) = (up.address.clone(), up.core);
            self.detour = Some((address.clone(), Target::Core(core), Check::None));
            self.cut_at = Some((address, core));
        }
        if let Some(address) = self.address() {
            let failures = self.spots.get(&address).map_or(0, |spot| spot.failures).saturating_add(1);
            let avoid_until = now_us + self.backoff.wait_us(failures);
            self.forget_strangers();
            self.spots.insert(address, Spot { failures, avoid_until });
        }
        self.state = State::Down { retry_at: now_us };
    }

    /// Keeps `spots` bounded: removes addresses that are neither given nor a contact's.
    fn forget_strangers(&mut self) {
        let (nodes, contacts) = (&self.nodes, &self.guide.contacts);
        if self.spots.len() > nodes.len() + contacts.len() {
            let is_known =
                |address: &String| nodes.contains(address) || contacts.iter().any(|other| other.address == *address);
            self.spots.retain(|address, _| is_known(address));
        }
    }
}
