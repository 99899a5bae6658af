//! The pure session for questions with one answer: register, status, probe, and questions about whole inboxes.
//!
//! Each question is repeated after a transient refusal or a lost link, until it is answered, refused permanently, or
//! past its deadline. Every question may be repeated without harm.

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod request_test;

use std::collections::BTreeMap;

use proto::activity::ActivityPage;
use proto::audit::AuditPage;
use proto::batches::Leases;
use proto::check::CheckError;
use proto::client::{ClientReply, ClientRequest, NodeStatus};
use proto::error::Refusal;
use proto::finding::{Findings, Query};
use proto::grants::{Grant, GrantPage, KeyId};
use proto::history::{Forwarded, Forwarding, Histories, HistoryChange, HistoryLimit};
use proto::ids::{ClusterId, InboxId, InboxSeq, LogIndex, RequestId};
use proto::inboxes::{InboxDrop, InboxDropped, InboxPage, WaitingPage};
use proto::limits::{PROBE_BYTES_MAX, RECEIVERS_MAX};
use proto::links::{Link, LinkChange};
use proto::members::ClusterChange;
use proto::name::{NameError, check_inner_name, check_name, check_prefix, check_receiver};
use proto::pools::{InboxChange, InboxChanged};
use proto::postponing::{PostponedPage, Postponement, Tally};
use proto::routes::{RouteChange, RoutePage};
use proto::rules::Rules;
use proto::search::{Found, Search};
use proto::terms::{Secret, SignInStep, Terms};
use proto::timelines::Timelines;
use proto::workers::WorkerFacts;

use crate::limits::{REFUSALS_PER_NODE_MAX, REQUEST_AGAIN_US, REQUESTS_MAX};
use crate::line::{Line, LineEvent};
use crate::replies::replies_of;
use crate::session::{Action, Key, LinkId, LinkInput, SessionFailure, SessionOptions, Trouble};
use crate::troubles::Troubles;

/// A question. Each may be repeated without harm, and is, until it is answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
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
    /// Whether all receivers have the image of these records. A node answers after that many milliseconds at the latest.
    Received(Vec<LogIndex>, u32),
    /// The links to other clusters; all that were made before the question, if it is true.
    Links(bool),
    /// The images that wait for this receiver, after that place; all that were accepted before the question, if it is true.
    Waiting(String, InboxSeq, bool),
    /// A piece of the image at this place of the receiver's inbox, from that byte on.
    Peek(String, InboxSeq, u64),
    /// What keys allow: those after this one, with their terms.
    Keys(Option<KeyId>),
    /// Grants a restricted key.
    Restrict(Grant),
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
    Work(InboxChange, Box<WorkerFacts>),
    /// The slip for a sender, a receiver and a path.
    Slip(String, String, String),
    /// Searches an inbox.
    Search(Search),
    /// Goes on counting what this change of a receiver's limits would delete.
    Preview(String, Rules, Tally),
    /// The same for its retained images.
    PreviewHistory(String, HistoryLimit, Tally),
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
    Forward(Forwarding),
    /// As `Peek`, of an image that waits or is retained.
    PeekHistory(String, InboxSeq, u64),
    /// The routes from this name on, and whether the answer must be fresh.
    Routes(String, bool),
    /// Changes a route.
    ChangeRoute(RouteChange),
    /// As `Drop`, with the `Witness::digest` of its last image.
    DropSeen(InboxDrop, u64),
    /// All timelines of the cluster.
    Timelines,
    /// Only the newest one that the node knows.
    Timeline,
    /// See `ClientRequest::Activity`.
    Activity(String, InboxId),
}

impl Question {
    /// The receiver that a cluster must know to answer it.
    pub(crate) fn receiver(&self) -> Option<&String> {
        match self {
            Question::Drop(InboxDrop { name, .. })
            | Question::DropSeen(InboxDrop { name, .. }, _)
            | Question::ChangeInbox(InboxChange { name, .. })
            | Question::Work(InboxChange { name, .. }, _)
            | Question::ChangeHistory(HistoryChange { name, .. })
            | Question::Postpone(Postponement { name, .. })
            | Question::Search(Search { name, .. })
            | Question::Waiting(name, ..)
            | Question::Watch(name, ..)
            | Question::Peek(name, ..)
            | Question::PeekHistory(name, ..)
            | Question::Preview(name, ..)
            | Question::PreviewHistory(name, ..)
            | Question::Slip(_, name, _) => Some(name),
            Question::Query(query) if !query.name.is_empty() => Some(&query.name),
            Question::Activity(name, _) if !name.is_empty() => Some(name),
            _ => None,
        }
    }
}

/// The answer to a question.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// To `Register`.
    Registered(InboxId),
    /// To `Status`.
    Status(Box<NodeStatus>),
    /// To `Seals`.
    Seals(Vec<String>),
    /// To `Links`.
    Links(Vec<Link>),
    /// To `Keys`.
    Keys(GrantPage, Vec<Terms>),
    /// To `Probe`, `ChangeLink`, `ChangeCluster`, `Restrict` and `SignIn`.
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
    /// To `Received`, if the image was deleted for some receivers: how many do not have it and still may, and for how many that was.
    Deleted(u32, u32),
    /// To `ChangeInbox`, `ChangeHistory` and `Postpone`.
    InboxChanged(InboxChanged),
    /// To `Slip`.
    Slip(Option<proto::slips::Slip>),
    /// To `Search`.
    Found(Found),
    /// To `Preview` and `PreviewHistory`.
    Previewed(Tally),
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
    Leased(Leases),
    /// To `Audit`.
    Audit(AuditPage),
    /// To `Timelines` and `Timeline`.
    Timelines(Timelines),
    /// To `Activity`.
    Activity(ActivityPage),
}

/// An input of a request session.
#[derive(Clone, Debug, PartialEq)]
pub enum RequestInput {
    /// Connect.
    Start,
    /// About the connection.
    Link(LinkInput),
    /// Ask this.
    Ask {
        /// The user's name for it.
        key: Key,
        /// What to ask.
        question: Question,
    },
    /// Time passed; due at `wake_at`.
    Tick,
}

/// An event of a request session, in addition to the common actions. Each question ends with one of the first three.
#[derive(Clone, Debug, PartialEq)]
pub enum RequestEvent {
    /// Answered.
    Answered {
        /// Which.
        key: Key,
        /// The answer.
        answer: Answer,
    },
    /// Refused permanently.
    Refused {
        /// Which.
        key: Key,
        /// Why.
        refusal: Refusal,
        /// For people.
        text: String,
    },
    /// No answer until the deadline.
    GaveUp {
        /// Which.
        key: Key,
        /// The last problem with each node.
        troubles: Troubles,
    },
    /// The session ended. Every open question was reported before.
    Failed(SessionFailure),
}

/// The pure session for questions with one answer.
#[derive(Debug)]
pub struct RequestSession {
    line: Line,
    pub(crate) deadline_us: Option<u64>,
    pub(crate) fails_back: bool, // between questions
    phase: Phase,
    open: BTreeMap<RequestId, Open>,
    request_last: RequestId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Idle,
    Running,
    Failed,
}

/// A question that is not answered.
#[derive(Debug)]
struct Open {
    key: Key,
    question: Question,
    since: u64,
    ask_at: u64,           // when it is sent next, or was sent
    asked: Option<LinkId>, // sent on this link, not yet answered
    refusals: u32,
}

type Actions = Vec<Action<RequestEvent>>;

impl RequestSession {
    /// A session, not yet started.
    pub fn new(options: SessionOptions) -> RequestSession {
        RequestSession {
            line: Line::new(&options, false),
            deadline_us: options.deadline_us,
            fails_back: false,
            phase: Phase::Idle,
            open: BTreeMap::new(),
            request_last: RequestId(0),
        }
    }

    /// Takes one input, and appends any number of actions in the order in which they must be carried out.
    pub fn step(&mut self, now_us: u64, input: RequestInput, actions: &mut Vec<Action<RequestEvent>>) {
        match input {
            RequestInput::Start if self.phase == Phase::Idle => self.phase = Phase::Running,
            RequestInput::Start | RequestInput::Tick => {}
            RequestInput::Ask { key, question } => self.on_ask(now_us, key, question, actions),
            RequestInput::Link(input) => {
                let event = self.line.on_input(now_us, input, actions);
                self.on_line(now_us, event, actions);
            }
        }
        if self.phase != Phase::Running {
            return;
        }
        self.give_up(now_us, actions);
        self.ask_again(now_us, actions);
        let is_between = || !self.open.is_empty() && self.open.values().all(|open| open.asked.is_none());
        if self.fails_back && self.line.is_due_back(now_us) && is_between() {
            self.line.fail_back(now_us, actions);
        }
        self.ask(now_us, actions);
        let event = self.line.advance(now_us, None, actions);
        self.on_line(now_us, event, actions);
    }

    /// When `RequestInput::Tick` is due, if at all.
    pub fn wake_at(&self) -> Option<u64> {
        if self.phase != Phase::Running {
            return None;
        }
        let deadline_us = self.deadline_us.unwrap_or(u64::MAX);
        let up = self.line.up().is_some();
        let due = |open: &Open| {
            let next = if open.asked.is_some() { self.line.due_at(open.ask_at, REQUEST_AGAIN_US) } else { open.ask_at };
            // While the line is down nothing is sent: only the deadline counts.
            open.since.max(self.line.moved_at()).saturating_add(deadline_us).min(if up { next } else { u64::MAX })
        };
        Some(self.open.values().map(due).min().unwrap_or(u64::MAX).min(self.line.wake_at()))
    }

    /// The cluster; unknown until it has answered.
    pub fn cluster(&self) -> ClusterId {
        self.line.cluster()
    }

    /// The last problem with each node.
    pub fn troubles(&self) -> Troubles {
        self.line.troubles()
    }

    /// All questions go to this cluster from now on.
    pub(crate) fn move_to(&mut self, now_us: u64, cluster: ClusterId, actions: &mut Actions) {
        self.line.move_to(now_us, cluster, actions);
        self.on_down(now_us);
    }

    /// Nobody waits for these any more: they are neither repeated nor reported.
    pub(crate) fn forget(&mut self, is_unwanted: impl Fn(Key) -> bool) {
        self.open.retain(|_, open| !is_unwanted(open.key));
    }

    fn on_ask(&mut self, now_us: u64, key: Key, question: Question, actions: &mut Actions) {
        let invalid = |error: NameError| (Refusal::NameInvalid, error.to_string());
        let bad = |error: CheckError| (Refusal::BadRequest, error.to_string());
        let refusal = match (&question, self.phase) {
            (_, Phase::Failed) => Some((Refusal::NotReady, "the session has ended".to_owned())),
            (Question::Register(name, _), _) => check_receiver(name).err().map(invalid),
            (
                Question::Drop(InboxDrop { name, .. })
                | Question::DropSeen(InboxDrop { name, .. }, _)
                | Question::ChangeInbox(InboxChange { name, .. })
                | Question::Work(InboxChange { name, .. }, _)
                | Question::Waiting(name, ..)
                | Question::Watch(name, ..)
                | Question::Slip(_, name, _)
                | Question::Peek(name, ..)
                | Question::PeekHistory(name, ..),
                _,
            ) => check_inner_name(name).err().map(invalid),
            (Question::Preview(name, ..) | Question::PreviewHistory(name, ..), _) => {
                check_name(name).err().map(invalid)
            }
            (Question::Query(query), _) => query.check().err().map(bad),
            (Question::ChangeHistory(change), _) => change.check().err().map(bad),
            (Question::ChangeRoute(change), _) => change.route.check().err().map(bad),
            (Question::Forward(forwarding), _) => forwarding.check().err().map(bad),
            (Question::Search(search), _) => search.check().err().map(bad),
            (Question::ChangeCluster(change), _) => {
                let request = ClientRequest::ChangeCluster { request: RequestId(1), change: change.clone() };
                request.check().err().map(bad)
            }
            (Question::Seals(names), _) => {
                let request = ClientRequest::Seals { request: RequestId(1), names: names.clone() };
                request.check().err().map(|error| (Refusal::NameInvalid, error.to_string()))
            }
            (Question::Inboxes(prefix, after), _) => check_prefix(prefix).and(check_prefix(after)).err().map(invalid),
            (Question::Received(records, _), _) if records.is_empty() || records.len() > RECEIVERS_MAX => {
                Some((Refusal::BadRequest, format!("an image has 1 to {RECEIVERS_MAX} records")))
            }
            (Question::Probe(payload), _) if payload.len() > PROBE_BYTES_MAX => {
                let text = format!("a probe has at most {PROBE_BYTES_MAX} bytes");
                Some((Refusal::BadRequest, text))
            }
            _ if self.open.len() >= REQUESTS_MAX => Some((Refusal::Busy, format!("{REQUESTS_MAX} requests are open"))),
            _ => None,
        };
        if let Some((refusal, text)) = refusal {
            actions.push(Action::Event(RequestEvent::Refused { key, refusal, text }));
            return;
        }
        self.request_last = RequestId(self.request_last.0 + 1);
        let open = Open { key, question, since: now_us, ask_at: now_us, asked: None, refusals: 0 };
        self.open.insert(self.request_last, open);
    }

    fn on_line(&mut self, now_us: u64, event: LineEvent, actions: &mut Actions) {
        match event {
            LineEvent::Nothing => {}
            LineEvent::Up(_) => self.ask(now_us, actions),
            LineEvent::Down => self.on_down(now_us),
            LineEvent::Reply(reply, _) => self.on_reply(now_us, reply, actions),
            LineEvent::Fatal(failure) => self.fail(failure, actions),
        }
    }

    fn on_down(&mut self, now_us: u64) {
        for open in self.open.values_mut().filter(|open| open.asked.is_some()) {
            open.asked = None;
            open.ask_at = now_us;
        }
    }

    fn on_reply(&mut self, now_us: u64, reply: ClientReply, actions: &mut Actions) {
        match reply {
            ClientReply::Registered { request, inbox } => self.on_answer(request, Answer::Registered(inbox), actions),
            ClientReply::Status { request, status, .. } => self.on_answer(request, Answer::Status(status), actions),
            ClientReply::ProbeDone { request, index } => self.on_answer(request, Answer::Probed(index), actions),
            ClientReply::Inboxes { request, page } => self.on_answer(request, Answer::Inboxes(page), actions),
            ClientReply::Waiting { request, page } => self.on_answer(request, Answer::Waiting(page), actions),
            ClientReply::Peeked { request, .. } => self.on_answer(request, Answer::Peeked, actions),
            ClientReply::Dropped { request, dropped } => self.on_answer(request, Answer::Dropped(dropped), actions),
            ClientReply::Grants { request, page, terms } => self.on_answer(request, Answer::Keys(page, terms), actions),
            ClientReply::Missing { .. } => {} // Only `TakingBack` asks, on a connection of its own.
            ClientReply::Activity { request, page } => self.on_answer(request, Answer::Activity(page), actions),
            ClientReply::Audit { request, page } => self.on_answer(request, Answer::Audit(page), actions),
            ClientReply::Timelines { request, timelines, applied } => {
                self.on_answer(request, Answer::Timelines(Timelines::new(timelines, applied)), actions);
            }
            ClientReply::Seals { request, seals } => self.on_answer(request, Answer::Seals(seals), actions),
            ClientReply::Slip { request, slip } => self.on_answer(request, Answer::Slip(slip), actions),
            ClientReply::Findings { request, findings } => self.on_answer(request, Answer::Findings(findings), actions),
            ClientReply::Histories { request, histories, next } => {
                self.on_answer(request, Answer::Histories(histories, next), actions)
            }
            ClientReply::Leased { request, leases } => self.on_answer(request, Answer::Leased(leases), actions),
            ClientReply::Routes { request, page } => self.on_answer(request, Answer::Routes(page), actions),
            ClientReply::Forwarded { request, forwarded } => {
                self.on_answer(request, Answer::Forwarded(forwarded), actions)
            }
            ClientReply::Found { request, found } => self.on_answer(request, Answer::Found(found), actions),
            ClientReply::Previewed { request, tally } => self.on_answer(request, Answer::Previewed(tally), actions),
            ClientReply::Postponed { request, page } => self.on_answer(request, Answer::Postponed(page), actions),
            ClientReply::Links { request, links } => self.on_answer(request, Answer::Links(links), actions),
            ClientReply::Received { request, missing, deleted } => {
                let answer = if deleted == 0 { Answer::Received(missing) } else { Answer::Deleted(missing, deleted) };
                self.on_answer(request, answer, actions);
            }
            ClientReply::InboxChanged { request, changed } => {
                self.on_answer(request, Answer::InboxChanged(changed), actions)
            }
            ClientReply::Failure { request, refusal, text } => {
                let trouble = self.line.note_refusal(refusal, &text);
                match request {
                    None => self.leave(now_us, actions), // The connection ends.
                    Some(request) => self.on_failure(now_us, request, trouble, actions),
                }
            }
            replies_of!(line, sender, receiver) => {}
        }
    }

    fn on_answer(&mut self, request: RequestId, answer: Answer, actions: &mut Actions) {
        let fits = |open: &Open| {
            matches!(
                (&open.question, &answer),
                (Question::Register(..), Answer::Registered(_))
                    | (Question::Seals(_), Answer::Seals(_))
                    | (Question::Status, Answer::Status(_))
                    | (Question::Probe(_) | Question::ChangeLink(_) | Question::ChangeCluster(_), Answer::Probed(_))
                    | (Question::Links(_), Answer::Links(_))
                    | (Question::Keys(_), Answer::Keys(..))
                    | (Question::Restrict(_) | Question::SignIn(..) | Question::RepairRate(_), Answer::Probed(_))
                    | (Question::Inboxes(..), Answer::Inboxes(_))
                    | (Question::Drop(_) | Question::DropSeen(..), Answer::Dropped(_))
                    | (Question::Timelines | Question::Timeline, Answer::Timelines(_))
                    | (Question::Waiting(..) | Question::Watch(..), Answer::Waiting(_))
                    | (Question::Peek(..) | Question::PeekHistory(..), Answer::Peeked)
                    | (Question::Query(_), Answer::Findings(_))
                    | (Question::Histories(_), Answer::Histories(..))
                    | (Question::Work(..), Answer::Leased(_))
                    | (Question::Routes(..), Answer::Routes(_))
                    | (Question::ChangeHistory(_) | Question::ChangeRoute(_), Answer::InboxChanged(_))
                    | (Question::Forward(_), Answer::Forwarded(_))
                    | (Question::Slip(..), Answer::Slip(_))
                    | (Question::Search(_), Answer::Found(_))
                    | (Question::Received(..), Answer::Received(_) | Answer::Deleted(..))
                    | (Question::ChangeInbox(_) | Question::Work(..) | Question::Postpone(_), Answer::InboxChanged(_))
                    | (Question::Preview(..) | Question::PreviewHistory(..), Answer::Previewed(_))
                    | (Question::Postponed(_), Answer::Postponed(_))
                    | (Question::Audit(_), Answer::Audit(_))
                    | (Question::Activity(..), Answer::Activity(_))
            )
        };
        if !self.open.get(&request).is_some_and(fits) {
            return;
        }
        let key = self.open.remove(&request).expect("it was there a moment ago").key;
        self.line.on_success();
        actions.push(Action::Event(RequestEvent::Answered { key, answer }));
    }

    fn on_failure(&mut self, now_us: u64, request: RequestId, trouble: Trouble, actions: &mut Actions) {
        let Some(open) = self.open.get_mut(&request) else { return };
        let refusal = trouble.refusal.expect("made from a refusal");
        if !refusal.is_transient() {
            let key = self.open.remove(&request).expect("it was there a moment ago").key;
            actions.push(Action::Event(RequestEvent::Refused { key, refusal, text: trouble.text }));
            return;
        }
        open.refusals = open.refusals.saturating_add(1);
        open.asked = None;
        let refusals = open.refusals;
        open.ask_at = now_us + self.line.wait_us(refusals);
        if refusals.is_multiple_of(REFUSALS_PER_NODE_MAX) && self.line.has_other(now_us) {
            self.leave(now_us, actions);
        }
    }

    fn give_up(&mut self, now_us: u64, actions: &mut Actions) {
        let Some(deadline_us) = self.deadline_us else { return };
        let late = |open: &Open| now_us.saturating_sub(open.since.max(self.line.moved_at())) >= deadline_us;
        let requests: Vec<RequestId> =
            self.open.iter().filter(|(_, open)| late(open)).map(|(request, _)| *request).collect();
        for request in requests {
            let open = self.open.remove(&request).expect("it was found a moment ago");
            let troubles = self.line.troubles();
            actions.push(Action::Event(RequestEvent::GaveUp { key: open.key, troubles }));
        }
    }

    /// Leaves a node that has not answered a question for too long. The next node gets all open questions.
    fn ask_again(&mut self, now_us: u64, actions: &mut Actions) {
        let silent = |open: &Open| open.asked.is_some() && now_us >= self.line.due_at(open.ask_at, REQUEST_AGAIN_US);
        if self.line.up().is_some() && self.open.values().any(silent) {
            self.line.note_refusal(Refusal::NotReady, "the node does not answer");
            self.leave(now_us, actions);
        }
    }

    fn ask(&mut self, now_us: u64, actions: &mut Actions) {
        let Some(link) = self.line.up().map(|up| up.link) else { return };
        for (request, open) in &mut self.open {
            if open.asked.is_some() || open.ask_at > now_us {
                continue;
            }
            (open.asked, open.ask_at) = (Some(link), now_us);
            let request = *request;
            let request = match &open.question {
                Question::Register(name, seal) => {
                    ClientRequest::Register { request, name: name.clone(), seal: seal.clone() }
                }
                Question::Seals(names) => ClientRequest::Seals { request, names: names.clone() },
                Question::Status => ClientRequest::Status { request },
                Question::Restrict(grant) => ClientRequest::Restrict { request, grant: grant.clone() },
                Question::SignIn(step, secret) => ClientRequest::SignIn { request, step: *step, secret: *secret },
                Question::Links(is_fresh) => ClientRequest::Links { request, is_fresh: *is_fresh },
                Question::ChangeInbox(change) => {
                    ClientRequest::ChangeInbox { request, change: change.clone(), worker: None }
                }
                Question::Work(change, worker) => {
                    ClientRequest::ChangeInbox { request, change: change.clone(), worker: Some(worker.clone()) }
                }
                Question::Keys(after) => ClientRequest::Grants { request, after: *after },
                Question::ChangeLink(change) => ClientRequest::ChangeLink { request, change: change.clone() },
                Question::ChangeCluster(change) => ClientRequest::ChangeCluster { request, change: change.clone() },
                Question::Probe(payload) => ClientRequest::Probe { request, payload: payload.clone() },
                Question::Inboxes(prefix, after) => {
                    ClientRequest::Inboxes { request, prefix: prefix.clone(), after: after.clone() }
                }
                Question::Waiting(name, after, is_fresh) => ClientRequest::Waiting {
                    request,
                    name: name.clone(),
                    after: *after,
                    is_fresh: *is_fresh,
                    wait_ms: 0,
                },
                Question::Watch(name, after, wait_ms) => ClientRequest::Waiting {
                    request,
                    name: name.clone(),
                    after: *after,
                    is_fresh: false,
                    wait_ms: *wait_ms,
                },
                Question::Query(query) => ClientRequest::Query { request, query: query.clone(), is_lenient: true },
                Question::Histories(first) => ClientRequest::Histories { request, first: *first },
                Question::ChangeHistory(change) => ClientRequest::ChangeHistory { request, change: change.clone() },
                Question::Routes(first, is_fresh) => {
                    ClientRequest::Routes { request, first: first.clone(), is_fresh: *is_fresh }
                }
                Question::ChangeRoute(change) => ClientRequest::ChangeRoute { request, change: change.clone() },
                Question::Forward(forwarding) => ClientRequest::Forward { request, forwarding: forwarding.clone() },
                Question::Peek(name, seq, offset) | Question::PeekHistory(name, seq, offset) => {
                    let with_history = matches!(open.question, Question::PeekHistory(..));
                    ClientRequest::Peek { request, name: name.clone(), seq: *seq, offset: *offset, with_history }
                }
                Question::Slip(sender, name, path) => {
                    ClientRequest::Slip { request, sender: sender.clone(), name: name.clone(), path: path.clone() }
                }
                Question::Search(search) => ClientRequest::Search { request, search: search.clone() },
                Question::PreviewHistory(name, change, counted) => {
                    ClientRequest::PreviewHistory { request, name: name.clone(), change: *change, counted: *counted }
                }
                Question::Preview(name, change, counted) => {
                    ClientRequest::Preview { request, name: name.clone(), change: *change, counted: *counted }
                }
                &Question::RepairRate(bytes_per_second) => ClientRequest::RepairRate { request, bytes_per_second },
                Question::Postpone(change) => ClientRequest::Postpone { request, postponement: change.clone() },
                Question::Postponed(first) => ClientRequest::Postponed { request, first: *first },
                Question::Drop(drop) => ClientRequest::Drop { request, drop: drop.clone(), witness: 0 },
                Question::DropSeen(drop, witness) => {
                    ClientRequest::Drop { request, drop: drop.clone(), witness: *witness }
                }
                Question::Activity(name, first) => {
                    ClientRequest::Activity { request, name: name.clone(), first: *first }
                }
                Question::Audit(after) => ClientRequest::Audit { request, after: *after },
                Question::Timelines => ClientRequest::Timelines { request, is_whole: true },
                Question::Timeline => ClientRequest::Timelines { request, is_whole: false },
                Question::Received(records, wait_ms) => {
                    ClientRequest::Received { request, records: records.clone(), wait_ms: *wait_ms }
                }
            };
            actions.push(Action::Send { link, request });
        }
    }

    fn leave(&mut self, now_us: u64, actions: &mut Actions) {
        self.line.leave(now_us, actions);
        self.on_down(now_us);
    }

    fn fail(&mut self, failure: SessionFailure, actions: &mut Actions) {
        self.line.stop(actions);
        self.phase = Phase::Failed;
        let troubles = self.line.troubles();
        for open in std::mem::take(&mut self.open).into_values() {
            actions.push(Action::Event(RequestEvent::GaveUp { key: open.key, troubles: troubles.clone() }));
        }
        actions.push(Action::Event(RequestEvent::Failed(failure)));
    }
}
