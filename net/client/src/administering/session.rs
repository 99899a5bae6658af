//! The sans-I/O session for requests with one reply, such as registering, status and searches.
//!
//! Each request is repeated after a transient refusal or a lost connection, until it is answered, refused permanently,
//! or past its deadline. Every request may be repeated without harm.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::activity::ActivityPage;
use proto::audit::AuditPage;
use proto::check::CheckError;
use proto::client::{ClientReply, ClientRequest, NodeStatus};
use proto::cluster_change::ClusterChange;
use proto::grants::{Grant, GrantPage, KeyId};
use proto::history::{ForwardRequest, Forwarded, Histories, HistoryChange, HistoryLimit};
use proto::ids::{ClusterId, InboxId, InboxSeq, LogIndex, RequestId};
use proto::inboxes::{InboxDrop, InboxDropped, InboxPage, WaitingPage};
use proto::key_restrictions::{KeyRestrictions, Secret, SignInStep};
use proto::lease_batches::BatchLeases;
use proto::limits::{PROBE_BYTES_MAX, RECEIVERS_MAX};
use proto::links::{Link, LinkChange};
use proto::name::{NameError, check_internal_name, check_name, check_prefix, check_receiver};
use proto::pools::{InboxChange, InboxChanged};
use proto::postponed_limits::{DeletionPreview, PostponedPage, Postponement};
use proto::query::{Findings, Query};
use proto::refusal::Refusal;
use proto::routes::{RouteChange, RoutePage};
use proto::rules::Rules;
use proto::search::{InboxSearch, SearchPage};
use proto::standbys::{StandbyReceiver, Standbys};
use proto::time::Timestamp;
use proto::timelines::Timelines;
use proto::workers::WorkerInfo;

use crate::connecting::actions::{
    AddressError, ConnectionId, ConnectionInput, RequestKey, SessionAction, SessionFailure, SessionOptions,
};
use crate::connecting::address_errors::AddressErrors;
use crate::connecting::connector::{ConnectorEvent, NodeConnector};
use crate::limits::{REFUSALS_PER_NODE_MAX, REQUEST_RETRY, REQUESTS_MAX};
use crate::replies_of;

/// A request. Each may be repeated without harm, and is, until it is answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rpc {
    /// Registers this name, with this public key if it is not empty.
    Register(String, String),
    /// The public keys of these receivers.
    Seals(Vec<String>),
    /// The status of the connected node.
    Status,
    /// Commits a record that does nothing.
    Probe(Vec<u8>),
    /// Lists inboxes and what waits in them: names that begin with the first text, after the second.
    Inboxes(String, String),
    /// Deletes images that nobody will receive, or a whole inbox.
    Drop(InboxDrop),
    /// Whether all receivers have the image of these records. A node answers after that many milliseconds at the
    /// latest.
    Received(Vec<LogIndex>, u32),
    /// The links to other clusters. If the flag is set, the reply includes all that were made before the request.
    Links(bool),
    /// The images that wait for this receiver, after that place. If the flag is set, the reply includes all that were
    /// accepted before the request.
    Waiting(String, InboxSeq, bool),
    /// A piece of the image at this place of the receiver's inbox, from that byte on.
    Peek(String, InboxSeq, u64),
    /// What keys allow: those after this one, with their restrictions.
    Keys(Option<KeyId>),
    /// Grants a restricted key.
    GrantRestricted(Grant),
    /// A step of signing in.
    SignIn(SignInStep, Secret),
    /// Changes a link.
    ChangeLink(LinkChange),
    /// Changes the cluster.
    ChangeCluster(ClusterChange),
    /// As `Waiting`. If there are no such images, a node waits that many milliseconds for a change of the inbox.
    Watch(String, InboxSeq, u32),
    /// Changes the rules of an inbox, or works on a pool.
    ChangeInbox(InboxChange),
    /// The same, by a worker that says who it is.
    Work(InboxChange, Box<WorkerInfo>),
    /// The deduplication record for a sender, a receiver and a path.
    DedupRecord(String, String, String),
    /// Searches an inbox.
    Search(InboxSearch),
    /// Goes on counting what this change of a receiver's limits would delete.
    Preview(String, Rules, DeletionPreview),
    /// The same for its retained images.
    PreviewHistory(String, HistoryLimit, DeletionPreview),
    /// The events of the audit trail after this one.
    Audit(LogIndex),
    /// Changes limits later.
    Postpone(Postponement),
    /// See `ClientRequest::RepairRate`.
    RepairRate(u64),
    /// The postponed changes from this inbox on.
    Postponed(InboxId),
    /// Finds images.
    Query(Box<Query>),
    /// What is retained, from this inbox on.
    Histories(InboxId),
    /// Changes what is retained.
    ChangeHistory(HistoryChange),
    /// Forwards images.
    Forward(ForwardRequest),
    /// As `Peek`, of an image that waits or is retained.
    PeekHistory(String, InboxSeq, u64),
    /// The routes from this name on, and whether the answer must be fresh.
    Routes(String, bool),
    /// Changes a route.
    ChangeRoute(RouteChange),
    /// As `Drop`, with the digest of its last image.
    DropSeen(InboxDrop, u64),
    /// All timelines of the cluster.
    Timelines,
    /// Only the newest timeline that the node knows.
    Timeline,
    /// The latest elections.
    Elections,
    /// See `ClientRequest::Activity`.
    Activity(String, InboxId),
    /// See `ClientRequest::StandBy`.
    StandBy(Option<StandbyReceiver>),
}

impl Rpc {
    /// The receiver that a cluster must know to answer it.
    pub(crate) fn receiver(&self) -> Option<&String> {
        match self {
            Rpc::Drop(InboxDrop { name, .. })
            | Rpc::DropSeen(InboxDrop { name, .. }, _)
            | Rpc::ChangeInbox(InboxChange { name, .. })
            | Rpc::Work(InboxChange { name, .. }, _)
            | Rpc::ChangeHistory(HistoryChange { name, .. })
            | Rpc::Postpone(Postponement { name, .. })
            | Rpc::Search(InboxSearch { name, .. })
            | Rpc::Waiting(name, ..)
            | Rpc::Watch(name, ..)
            | Rpc::Peek(name, ..)
            | Rpc::PeekHistory(name, ..)
            | Rpc::Preview(name, ..)
            | Rpc::PreviewHistory(name, ..)
            | Rpc::DedupRecord(_, name, _) => Some(name),
            Rpc::Query(query) if !query.name.is_empty() => Some(&query.name),
            Rpc::StandBy(Some(standby)) => Some(&standby.name),
            Rpc::Activity(name, _) if !name.is_empty() => Some(name),
            _ => None,
        }
    }
}

/// The answer to a request.
#[derive(Clone, Debug, PartialEq)]
pub enum RpcReply {
    /// To `Register`.
    Registered(InboxId),
    /// To `Status`.
    Status(Box<NodeStatus>),
    /// To `Seals`.
    Seals(Vec<String>),
    /// To `Links`.
    Links(Vec<Link>),
    /// To `Keys`.
    Keys(GrantPage, Vec<KeyRestrictions>),
    /// To `Probe`, `ChangeLink`, `ChangeCluster`, `GrantRestricted` and `SignIn`.
    Probed(LogIndex),
    /// To `Inboxes`.
    Inboxes(InboxPage),
    /// To `Drop`.
    Dropped(InboxDropped),
    /// To `Waiting` and `Watch`.
    Waiting(WaitingPage),
    /// To `Peek`. The bytes came with the reply.
    Peeked,
    /// To `Received`: how many receivers do not have the image.
    Received(u32),
    /// To `Received`, if the image was deleted for some receivers: how many may still get it, and for how many it was
    /// deleted.
    Deleted(u32, u32),
    /// To `ChangeInbox`, `ChangeHistory` and `Postpone`.
    InboxChanged(InboxChanged),
    /// To `DedupRecord`.
    DedupRecord(Option<proto::dedup::DedupRecord>),
    /// To `Search`.
    Found(SearchPage),
    /// To `Preview` and `PreviewHistory`.
    Previewed(DeletionPreview),
    /// To `Postponed`.
    Postponed(PostponedPage),
    /// To `Query`.
    Findings(Findings),
    /// To `Histories`, with the inbox of the next page.
    Histories(Histories, InboxId),
    /// To `Forward`.
    Forwarded(Forwarded),
    /// To `Routes`.
    Routes(RoutePage),
    /// To `Work` that asks for a batch.
    Leased(BatchLeases),
    /// To `Audit`.
    Audit(AuditPage),
    /// To `Timelines` and `Timeline`.
    Timelines(Timelines),
    /// To `Elections`.
    Elections(Vec<proto::elections::Election>),
    /// To `Activity`.
    Activity(ActivityPage),
    /// To `StandBy`.
    Standbys(Standbys),
}

/// An input of a request session.
#[derive(Clone, Debug, PartialEq)]
pub enum RequestInput {
    /// Connect.
    Start,
    /// About the connection.
    Connection(ConnectionInput),
    /// Ask this.
    Ask {
        /// The caller's id for the request.
        key: RequestKey,
        /// What to ask.
        rpc: Rpc,
    },
    /// Time passed; due at `wake_at`.
    Tick,
}

/// An event of a request session, in addition to the common actions. Each request ends with one of the first three.
#[derive(Clone, Debug, PartialEq)]
pub enum RequestEvent {
    /// Answered.
    Answered {
        /// The key given in `RequestInput::Ask`.
        key: RequestKey,
        /// The answer.
        answer: RpcReply,
    },
    /// Refused permanently.
    Refused {
        /// The key given in `RequestInput::Ask`.
        key: RequestKey,
        /// The kind of refusal.
        refusal: Refusal,
        /// The explanation for people.
        text: String,
    },
    /// No answer until the deadline.
    GaveUp {
        /// The key given in `RequestInput::Ask`.
        key: RequestKey,
        /// The last problem with each node.
        last_errors: AddressErrors,
    },
    /// The session ended. Every open request was reported before.
    Failed(SessionFailure),
}

/// The sans-I/O session for requests with one answer.
#[derive(Debug)]
pub struct RequestSession {
    connector: NodeConnector,
    pub(crate) deadline: Option<Duration>,
    /// Whether the session returns to its first address between requests.
    pub(crate) fails_back: bool,
    phase: RequestPhase,
    open: BTreeMap<RequestId, OpenRequest>,
    request_last: RequestId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestPhase {
    Idle,
    Running,
    Failed,
}

/// A request that is not answered.
#[derive(Debug)]
struct OpenRequest {
    key: RequestKey,
    rpc: Rpc,
    since: Timestamp,
    /// When it is sent next, or was sent.
    ask_at: Timestamp,
    /// Sent on this connection, not yet answered.
    asked: Option<ConnectionId>,
    refusals: u32,
}

type Actions = Vec<SessionAction<RequestEvent>>;

impl RequestSession {
    /// A session, not yet started.
    pub fn new(options: SessionOptions) -> RequestSession {
        RequestSession {
            connector: NodeConnector::new(&options, false),
            deadline: options.deadline,
            fails_back: false,
            phase: RequestPhase::Idle,
            open: BTreeMap::new(),
            request_last: RequestId(0),
        }
    }

    /// Makes the session ignore that a node is marked as slow.
    pub(crate) fn stay_at_slow_nodes(&mut self) {
        self.connector.stay_at_slow_nodes();
    }

    /// Takes one input, and appends any number of actions in the order in which they must be carried out.
    pub fn step(&mut self, now: Timestamp, input: RequestInput, actions: &mut Vec<SessionAction<RequestEvent>>) {
        match input {
            RequestInput::Start if self.phase == RequestPhase::Idle => self.phase = RequestPhase::Running,
            RequestInput::Start | RequestInput::Tick => {}
            RequestInput::Ask { key, rpc } => self.on_ask(now, key, rpc, actions),
            RequestInput::Connection(input) => {
                let event = self.connector.on_input(now, input, actions);
                self.on_connector_event(now, event, actions);
            }
        }
        if self.phase != RequestPhase::Running {
            return;
        }
        self.fail_overdue(now, actions);
        self.ask_again(now, actions);
        let is_between = || !self.open.is_empty() && self.open.values().all(|open| open.asked.is_none());
        if self.connector.is_departure_due(now) && is_between() {
            self.connector.leave_slow_node(now, actions);
        } else if self.fails_back && self.connector.is_failback_due(now) && is_between() {
            self.connector.fail_back(now, actions);
        }
        self.ask(now, actions);
        let event = self.connector.advance(now, None, actions);
        self.on_connector_event(now, event, actions);
    }

    /// When `RequestInput::Tick` is due, if at all.
    pub fn wake_at(&self) -> Option<Timestamp> {
        if self.phase != RequestPhase::Running {
            return None;
        }
        let deadline = self.deadline.unwrap_or(Duration::MAX);
        let up = self.connector.up().is_some();
        let due = |open: &OpenRequest| {
            let next =
                if open.asked.is_some() { self.connector.due_at(open.ask_at, REQUEST_RETRY) } else { open.ask_at };
            // While the connection is down nothing is sent: only the deadline counts.
            (open.since.max(self.connector.last_bytes_at()) + deadline).min(if up { next } else { Timestamp::MAX })
        };
        Some(self.open.values().map(due).min().unwrap_or(Timestamp::MAX).min(self.connector.wake_at()))
    }

    /// The cluster; unknown until it has answered.
    pub fn cluster(&self) -> ClusterId {
        self.connector.cluster()
    }

    /// The last problem with each node.
    pub fn last_errors(&self) -> AddressErrors {
        self.connector.last_errors()
    }

    /// All requests go to this cluster from now on.
    pub(crate) fn move_to(&mut self, now: Timestamp, cluster: ClusterId, actions: &mut Actions) {
        self.connector.move_to(now, cluster, actions);
        self.on_down(now);
    }

    /// Drops cancelled requests: they are neither repeated nor reported.
    pub(crate) fn forget(&mut self, is_unwanted: impl Fn(RequestKey) -> bool) {
        self.open.retain(|_, open| !is_unwanted(open.key));
    }

    fn on_ask(&mut self, now: Timestamp, key: RequestKey, rpc: Rpc, actions: &mut Actions) {
        let invalid = |error: NameError| (Refusal::NameInvalid, error.to_string());
        let bad = |error: CheckError| (Refusal::BadRequest, error.to_string());
        let refusal = match (&rpc, self.phase) {
            (_, RequestPhase::Failed) => Some((Refusal::NotReady, "the session has ended".to_owned())),
            (Rpc::Register(name, _), _) => check_receiver(name).err().map(invalid),
            (
                Rpc::Drop(InboxDrop { name, .. })
                | Rpc::DropSeen(InboxDrop { name, .. }, _)
                | Rpc::ChangeInbox(InboxChange { name, .. })
                | Rpc::Work(InboxChange { name, .. }, _)
                | Rpc::Waiting(name, ..)
                | Rpc::Watch(name, ..)
                | Rpc::DedupRecord(_, name, _)
                | Rpc::Peek(name, ..)
                | Rpc::PeekHistory(name, ..),
                _,
            ) => check_internal_name(name).err().map(invalid),
            (Rpc::Preview(name, ..) | Rpc::PreviewHistory(name, ..), _) => check_name(name).err().map(invalid),
            (Rpc::Query(query), _) => query.check().err().map(bad),
            (Rpc::ChangeHistory(change), _) => change.check().err().map(bad),
            (Rpc::ChangeRoute(change), _) => change.route.check().err().map(bad),
            (Rpc::Forward(forwarding), _) => forwarding.check().err().map(bad),
            (Rpc::Search(search), _) => search.check().err().map(bad),
            (Rpc::ChangeCluster(change), _) => {
                let request = ClientRequest::ChangeCluster { request: RequestId(1), change: change.clone() };
                request.check().err().map(bad)
            }
            (Rpc::Seals(names), _) => {
                let request = ClientRequest::Seals { request: RequestId(1), names: names.clone() };
                request.check().err().map(|error| (Refusal::NameInvalid, error.to_string()))
            }
            (Rpc::Inboxes(prefix, after), _) => check_prefix(prefix).and(check_prefix(after)).err().map(invalid),
            (Rpc::Received(records, _), _) if records.is_empty() || records.len() > RECEIVERS_MAX => {
                Some((Refusal::BadRequest, format!("an image has 1 to {RECEIVERS_MAX} records")))
            }
            (Rpc::Probe(payload), _) if payload.len() > PROBE_BYTES_MAX => {
                let text = format!("a probe has at most {PROBE_BYTES_MAX} bytes");
                Some((Refusal::BadRequest, text))
            }
            _ if self.open.len() >= REQUESTS_MAX => Some((Refusal::Busy, format!("{REQUESTS_MAX} requests are open"))),
            _ => None,
        };
        if let Some((refusal, text)) = refusal {
            actions.push(SessionAction::Event(RequestEvent::Refused { key, refusal, text }));
            return;
        }
        self.request_last = RequestId(self.request_last.0 + 1);
        let open = OpenRequest { key, rpc, since: now, ask_at: now, asked: None, refusals: 0 };
        self.open.insert(self.request_last, open);
    }

    fn on_connector_event(&mut self, now: Timestamp, event: ConnectorEvent, actions: &mut Actions) {
        match event {
            ConnectorEvent::Nothing => {}
            ConnectorEvent::Established(_) => self.ask(now, actions),
            ConnectorEvent::Down => self.on_down(now),
            ConnectorEvent::Reply(reply, _) => self.on_reply(now, reply, actions),
            ConnectorEvent::Fatal(failure) => self.fail(failure, actions),
        }
    }

    fn on_down(&mut self, now: Timestamp) {
        for open in self.open.values_mut().filter(|open| open.asked.is_some()) {
            open.asked = None;
            open.ask_at = now;
        }
    }

    fn on_reply(&mut self, now: Timestamp, reply: ClientReply, actions: &mut Actions) {
        match reply {
            ClientReply::Registered { request, inbox } => self.on_answer(request, RpcReply::Registered(inbox), actions),
            ClientReply::Status { request, status, .. } => self.on_answer(request, RpcReply::Status(status), actions),
            ClientReply::Done { request, index } => self.on_answer(request, RpcReply::Probed(index), actions),
            ClientReply::Inboxes { request, page } => self.on_answer(request, RpcReply::Inboxes(page), actions),
            ClientReply::Waiting { request, page } => self.on_answer(request, RpcReply::Waiting(page), actions),
            ClientReply::Peeked { request, .. } => self.on_answer(request, RpcReply::Peeked, actions),
            ClientReply::Dropped { request, dropped } => self.on_answer(request, RpcReply::Dropped(dropped), actions),
            ClientReply::Grants { request, page, restrictions } => {
                self.on_answer(request, RpcReply::Keys(page, restrictions), actions)
            }
            // These are asked for on connections of their own.
            ClientReply::Missing { .. } | ClientReply::SelfTested { .. } => {}
            ClientReply::Standbys { request, standbys } => {
                self.on_answer(request, RpcReply::Standbys(standbys), actions)
            }
            ClientReply::Activity { request, page } => self.on_answer(request, RpcReply::Activity(page), actions),
            ClientReply::Audit { request, page } => self.on_answer(request, RpcReply::Audit(page), actions),
            ClientReply::Timelines { request, timelines, applied } => {
                self.on_answer(request, RpcReply::Timelines(Timelines::new(timelines, applied)), actions);
            }
            ClientReply::Elections { request, elections } => {
                self.on_answer(request, RpcReply::Elections(elections), actions)
            }
            ClientReply::Seals { request, seals } => self.on_answer(request, RpcReply::Seals(seals), actions),
            ClientReply::DedupRecord { request, dedup_record: record } => {
                self.on_answer(request, RpcReply::DedupRecord(record), actions)
            }
            ClientReply::Findings { request, findings } => {
                self.on_answer(request, RpcReply::Findings(findings), actions)
            }
            ClientReply::Histories { request, histories, next } => {
                self.on_answer(request, RpcReply::Histories(histories, next), actions)
            }
            ClientReply::Leased { request, leases } => self.on_answer(request, RpcReply::Leased(leases), actions),
            ClientReply::Routes { request, page } => self.on_answer(request, RpcReply::Routes(page), actions),
            ClientReply::Forwarded { request, forwarded } => {
                self.on_answer(request, RpcReply::Forwarded(forwarded), actions)
            }
            ClientReply::Found { request, found } => self.on_answer(request, RpcReply::Found(found), actions),
            ClientReply::Previewed { request, tally } => self.on_answer(request, RpcReply::Previewed(tally), actions),
            ClientReply::Postponed { request, page } => self.on_answer(request, RpcReply::Postponed(page), actions),
            ClientReply::Links { request, links } => self.on_answer(request, RpcReply::Links(links), actions),
            ClientReply::Received { request, missing, deleted } => {
                let answer =
                    if deleted == 0 { RpcReply::Received(missing) } else { RpcReply::Deleted(missing, deleted) };
                self.on_answer(request, answer, actions);
            }
            ClientReply::InboxChanged { request, changed } => {
                self.on_answer(request, RpcReply::InboxChanged(changed), actions)
            }
            ClientReply::Failure { request, refusal, text } => {
                let last_error = self.connector.note_refusal(refusal, &text);
                match request {
                    None => self.fail_over(now, actions), // The connection ends.
                    Some(request) => self.on_failure(now, request, last_error, actions),
                }
            }
            replies_of!(connector, sender, receiver) => {}
        }
    }

    fn on_answer(&mut self, request: RequestId, answer: RpcReply, actions: &mut Actions) {
        let fits = |open: &OpenRequest| {
            matches!(
                (&open.rpc, &answer),
                (Rpc::Register(..), RpcReply::Registered(_))
                    | (Rpc::Seals(_), RpcReply::Seals(_))
                    | (Rpc::Status, RpcReply::Status(_))
                    | (Rpc::Probe(_) | Rpc::ChangeLink(_) | Rpc::ChangeCluster(_), RpcReply::Probed(_))
                    | (Rpc::Links(_), RpcReply::Links(_))
                    | (Rpc::Keys(_), RpcReply::Keys(..))
                    | (Rpc::GrantRestricted(_) | Rpc::SignIn(..) | Rpc::RepairRate(_), RpcReply::Probed(_))
                    | (Rpc::Inboxes(..), RpcReply::Inboxes(_))
                    | (Rpc::Drop(_) | Rpc::DropSeen(..), RpcReply::Dropped(_))
                    | (Rpc::Timelines | Rpc::Timeline, RpcReply::Timelines(_))
                    | (Rpc::Elections, RpcReply::Elections(_))
                    | (Rpc::Waiting(..) | Rpc::Watch(..), RpcReply::Waiting(_))
                    | (Rpc::Peek(..) | Rpc::PeekHistory(..), RpcReply::Peeked)
                    | (Rpc::Query(_), RpcReply::Findings(_))
                    | (Rpc::Histories(_), RpcReply::Histories(..))
                    | (Rpc::Work(..), RpcReply::Leased(_))
                    | (Rpc::Routes(..), RpcReply::Routes(_))
                    | (Rpc::ChangeHistory(_) | Rpc::ChangeRoute(_), RpcReply::InboxChanged(_))
                    | (Rpc::Forward(_), RpcReply::Forwarded(_))
                    | (Rpc::DedupRecord(..), RpcReply::DedupRecord(_))
                    | (Rpc::Search(_), RpcReply::Found(_))
                    | (Rpc::Received(..), RpcReply::Received(_) | RpcReply::Deleted(..))
                    | (Rpc::ChangeInbox(_) | Rpc::Work(..) | Rpc::Postpone(_), RpcReply::InboxChanged(_))
                    | (Rpc::Preview(..) | Rpc::PreviewHistory(..), RpcReply::Previewed(_))
                    | (Rpc::Postponed(_), RpcReply::Postponed(_))
                    | (Rpc::Audit(_), RpcReply::Audit(_))
                    | (Rpc::StandBy(_), RpcReply::Standbys(_))
                    | (Rpc::Activity(..), RpcReply::Activity(_))
            )
        };
        if !self.open.get(&request).is_some_and(fits) {
            return;
        }
        let key = self.open.remove(&request).expect("it was there a moment ago").key;
        self.connector.on_success();
        actions.push(SessionAction::Event(RequestEvent::Answered { key, answer }));
    }

    fn on_failure(&mut self, now: Timestamp, request: RequestId, last_error: AddressError, actions: &mut Actions) {
        let Some(open) = self.open.get_mut(&request) else { return };
        let refusal = last_error.refusal.expect("made from a refusal");
        if !refusal.is_transient() {
            let key = self.open.remove(&request).expect("it was there a moment ago").key;
            actions.push(SessionAction::Event(RequestEvent::Refused { key, refusal, text: last_error.text }));
            return;
        }
        open.refusals = open.refusals.saturating_add(1);
        open.asked = None;
        let refusals = open.refusals;
        open.ask_at = now + self.connector.delay(refusals);
        if refusals.is_multiple_of(REFUSALS_PER_NODE_MAX) && self.connector.has_other(now) {
            self.fail_over(now, actions);
        }
    }

    fn fail_overdue(&mut self, now: Timestamp, actions: &mut Actions) {
        let Some(deadline) = self.deadline else { return };
        let late = |open: &OpenRequest| now - open.since.max(self.connector.last_bytes_at()) >= deadline;
        let requests: Vec<RequestId> =
            self.open.iter().filter(|(_, open)| late(open)).map(|(request, _)| *request).collect();
        for request in requests {
            let open = self.open.remove(&request).expect("it was found a moment ago");
            let last_errors = self.connector.last_errors();
            actions.push(SessionAction::Event(RequestEvent::GaveUp { key: open.key, last_errors }));
        }
    }

    /// Leaves a node that has not answered a request for too long. The next node gets all open requests.
    fn ask_again(&mut self, now: Timestamp, actions: &mut Actions) {
        let silent =
            |open: &OpenRequest| open.asked.is_some() && now >= self.connector.due_at(open.ask_at, REQUEST_RETRY);
        if self.connector.up().is_some() && self.open.values().any(silent) {
            self.connector.note_refusal(Refusal::NotReady, "the node does not answer");
            self.fail_over(now, actions);
        }
    }

    fn ask(&mut self, now: Timestamp, actions: &mut Actions) {
        let Some(connection) = self.connector.up().map(|up| up.connection) else { return };
        for (request, open) in &mut self.open {
            if open.asked.is_some() || open.ask_at > now {
                continue;
            }
            open.asked = Some(connection);
            open.ask_at = now;
            let request = *request;
            let request = match &open.rpc {
                Rpc::Register(name, seal) => {
                    ClientRequest::Register { request, name: name.clone(), seal: seal.clone() }
                }
                Rpc::Seals(names) => ClientRequest::Seals { request, names: names.clone() },
                Rpc::Status => ClientRequest::Status { request },
                Rpc::GrantRestricted(grant) => ClientRequest::Restrict { request, grant: grant.clone() },
                Rpc::SignIn(step, secret) => ClientRequest::SignIn { request, step: *step, secret: *secret },
                Rpc::Links(is_fresh) => ClientRequest::Links { request, is_fresh: *is_fresh },
                Rpc::ChangeInbox(change) => {
                    ClientRequest::ChangeInbox { request, change: change.clone(), worker: None }
                }
                Rpc::Work(change, worker) => {
                    ClientRequest::ChangeInbox { request, change: change.clone(), worker: Some(worker.clone()) }
                }
                Rpc::Keys(after) => ClientRequest::Grants { request, after: *after },
                Rpc::ChangeLink(change) => ClientRequest::ChangeLink { request, change: change.clone() },
                Rpc::ChangeCluster(change) => ClientRequest::ChangeCluster { request, change: change.clone() },
                Rpc::Probe(payload) => ClientRequest::Probe { request, payload: payload.clone() },
                Rpc::Inboxes(prefix, after) => {
                    ClientRequest::Inboxes { request, prefix: prefix.clone(), after: after.clone() }
                }
                Rpc::Waiting(name, after, is_fresh) => ClientRequest::Waiting {
                    request,
                    name: name.clone(),
                    after: *after,
                    is_fresh: *is_fresh,
                    wait_ms: 0,
                },
                Rpc::Watch(name, after, wait_ms) => ClientRequest::Waiting {
                    request,
                    name: name.clone(),
                    after: *after,
                    is_fresh: false,
                    wait_ms: *wait_ms,
                },
                Rpc::Query(query) => ClientRequest::Query { request, query: query.clone() },
                Rpc::Histories(first) => ClientRequest::Histories { request, first: *first },
                Rpc::ChangeHistory(change) => ClientRequest::ChangeHistory { request, change: change.clone() },
                Rpc::Routes(first, is_fresh) => {
                    ClientRequest::Routes { request, first: first.clone(), is_fresh: *is_fresh }
                }
                Rpc::ChangeRoute(change) => ClientRequest::ChangeRoute { request, change: change.clone() },
                Rpc::Forward(forwarding) => ClientRequest::Forward { request, forwarding: forwarding.clone() },
                Rpc::Peek(name, seq, offset) | Rpc::PeekHistory(name, seq, offset) => {
                    let with_history = matches!(open.rpc, Rpc::PeekHistory(..));
                    ClientRequest::Peek { request, name: name.clone(), seq: *seq, offset: *offset, with_history }
                }
                Rpc::DedupRecord(sender, name, path) => ClientRequest::DedupRecord {
                    request,
                    sender: sender.clone(),
                    name: name.clone(),
                    path: path.clone(),
                },
                Rpc::Search(search) => ClientRequest::Search { request, search: search.clone() },
                Rpc::PreviewHistory(name, change, counted) => {
                    ClientRequest::PreviewHistory { request, name: name.clone(), change: *change, counted: *counted }
                }
                Rpc::Preview(name, change, counted) => {
                    ClientRequest::Preview { request, name: name.clone(), change: *change, counted: *counted }
                }
                &Rpc::RepairRate(bytes_per_second) => ClientRequest::RepairRate { request, bytes_per_second },
                Rpc::Postpone(change) => ClientRequest::Postpone { request, postponement: change.clone() },
                Rpc::Postponed(first) => ClientRequest::Postponed { request, first: *first },
                Rpc::Drop(drop) => ClientRequest::Drop { request, drop: drop.clone(), proof: 0 },
                Rpc::DropSeen(drop, proof) => ClientRequest::Drop { request, drop: drop.clone(), proof: *proof },
                Rpc::StandBy(standby) => ClientRequest::StandBy { request, standby: standby.clone() },
                Rpc::Activity(name, first) => ClientRequest::Activity { request, name: name.clone(), first: *first },
                Rpc::Audit(after) => ClientRequest::Audit { request, after: *after },
                Rpc::Timelines => ClientRequest::Timelines { request, is_whole: true },
                Rpc::Timeline => ClientRequest::Timelines { request, is_whole: false },
                Rpc::Elections => ClientRequest::Elections { request },
                Rpc::Received(records, wait_ms) => {
                    ClientRequest::Received { request, records: records.clone(), wait_ms: *wait_ms }
                }
            };
            actions.push(SessionAction::Send { connection, request });
        }
    }

    fn fail_over(&mut self, now: Timestamp, actions: &mut Actions) {
        self.connector.fail_over(now, actions);
        self.on_down(now);
    }

    fn fail(&mut self, failure: SessionFailure, actions: &mut Actions) {
        self.connector.stop(actions);
        self.phase = RequestPhase::Failed;
        let last_errors = self.connector.last_errors();
        for open in std::mem::take(&mut self.open).into_values() {
            actions
                .push(SessionAction::Event(RequestEvent::GaveUp { key: open.key, last_errors: last_errors.clone() }));
        }
        actions.push(SessionAction::Event(RequestEvent::Failed(failure)));
    }
}
