//! Drives a `RequestSession`: within the calls of its one client, or as a task that many clients share.

use std::sync::Arc;
use std::time::Duration;

use proto::client::ClientReply;
use proto::error::Refusal;
use proto::ids::ClusterId;
use proto::inboxes::{InboxRequest, PlacedImage};
use proto::limits::RECEIVERS_MAX;

use crate::error::ClientError;
use crate::request::{Answer, Question, RequestEvent, RequestInput, RequestSession};
use crate::session::{Action, Key, LinkInput, SessionFailure};
use crate::shell::transport::affinity::Affinity;
use crate::shell::transport::options::Options;
use crate::shell::transport::runtime::Runtime;
use crate::shell::transport::wire::{Told, Wire};

/// How a request ended, and what its connection knows.
#[derive(Debug)]
pub(in crate::shell) struct Reply {
    event: RequestEvent,
    pub body: Vec<u8>,
    pub placed: Option<Box<PlacedImage>>, // whose bytes those are
    pub cluster: ClusterId,
    pub restored: u64,    // as the last node that it reached said
    pub connections: u64, // that were made so far
}

impl Reply {
    pub fn is_unknown_receiver(&self) -> bool {
        matches!(self.event, RequestEvent::Refused { refusal: Refusal::UnknownReceiver, .. })
    }

    pub fn is_timeout(&self) -> bool {
        matches!(self.event, RequestEvent::GaveUp { .. })
    }

    pub fn is_answer(&self) -> bool {
        matches!(self.event, RequestEvent::Answered { .. })
    }

    pub fn into_answer(self, what: &'static str, deadline: Option<Duration>) -> Result<Answer, ClientError> {
        match self.event {
            RequestEvent::Answered { answer, .. } => Ok(answer),
            RequestEvent::Refused { refusal, text, .. } => Err(ClientError::Refused { refusal, text }),
            RequestEvent::GaveUp { troubles, .. } => {
                Err(ClientError::TimedOut { what, seconds: deadline.unwrap_or_default().as_secs(), troubles })
            }
            RequestEvent::Failed(failure) => Err(ClientError::Session(failure)),
        }
    }
}

/// The I/O driver of a `RequestSession`. `C` is what other tasks tell it.
#[derive(Debug)]
pub(in crate::shell) struct Requests<C> {
    pub wire: Wire<C>,
    pub session: RequestSession,
    pub replies: Vec<(Key, Reply)>,
    pub failure: Option<SessionFailure>,
    key_last: Key,
    affinity: Option<Arc<Affinity>>,
    naming: Option<Key>, // the last question that names a receiver
    actions: Vec<Action<RequestEvent>>,
    connections: u64,
}

impl<C: Send + 'static> Requests<C> {
    pub fn new(runtime: Runtime, options: Options) -> Result<Requests<C>, ClientError> {
        Ok(Requests {
            session: RequestSession::new(options.session()?),
            affinity: Affinity::of(&options),
            naming: None,
            wire: Wire::new(runtime, options.key),
            replies: Vec::new(),
            failure: None,
            key_last: Key(0),
            actions: Vec::new(),
            connections: 0,
        })
    }

    /// For a client that has the connection for itself.
    pub async fn ask(&mut self, question: Question) -> Reply {
        self.ask_all([question]).await.pop().expect("each question has a reply")
    }

    /// The same for several at once. The replies are in their order.
    pub async fn ask_all(&mut self, questions: impl IntoIterator<Item = Question>) -> Vec<Reply> {
        // The last call may have been cancelled.
        self.session.forget(|_| true);
        self.replies.clear();
        // What happened to the connection since then comes first: a question must not go to a link that ended.
        while let Some(told) = self.wire.listen_now() {
            self.on_told(Some(told));
        }
        let mut count = 0;
        for question in questions {
            self.begin(question);
            count += 1;
        }
        loop {
            self.wire.flush();
            if self.replies.len() >= count {
                self.replies.sort_by_key(|(key, _)| *key);
                return self.replies.drain(..).map(|(_, reply)| reply).collect();
            }
            let told = self.wire.listen(self.session.wake_at(), None).await;
            self.on_told(told);
        }
    }

    /// Whether the cluster knows all these receivers. Another refusal is an error, unless one of them is unknown.
    pub async fn knows_all(&mut self, receivers: &[String], deadline: Option<Duration>) -> Result<bool, ClientError> {
        let question = |name: &String| Question::Drop(InboxRequest::LookUp(name).into());
        let questions: Vec<Question> = receivers.iter().take(RECEIVERS_MAX).map(question).collect();
        let replies = self.ask_all(questions).await;
        if replies.iter().any(Reply::is_unknown_receiver) {
            return Ok(false);
        }
        for reply in replies {
            reply.into_answer("asking for the receivers", deadline)?;
        }
        Ok(true)
    }

    /// Its reply appears in `replies` under the returned key.
    pub fn begin(&mut self, question: Question) -> Key {
        self.key_last.0 += 1;
        if question.receiver().is_some() {
            self.naming = Some(self.key_last);
        }
        self.step(RequestInput::Ask { key: self.key_last, question });
        if self.key_last == Key(1) {
            self.step(RequestInput::Start);
        }
        self.key_last
    }

    /// All requests go to this cluster from now on.
    pub fn move_to(&mut self, cluster: ClusterId) {
        if self.failure.is_none() {
            self.session.move_to(self.wire.now_us(), cluster, &mut self.actions);
            self.step(RequestInput::Tick);
        }
    }

    /// Handles what `Wire::listen` returned, unless it is a command.
    pub fn on_told(&mut self, told: Option<Told<C>>) -> Option<C> {
        match told {
            None => self.step(RequestInput::Tick),
            Some(Told::Command(command)) => return Some(command),
            Some(Told::Link(input)) => {
                self.connections += u64::from(matches!(input, LinkInput::Connected { .. }));
                self.step(RequestInput::Link(input));
            }
            Some(Told::Frame { link, mut reply, body, facts }) => {
                let placed = if let ClientReply::Peeked { placed, .. } = &mut reply { placed.take() } else { None };
                let first = self.replies.len();
                self.step(RequestInput::Link(LinkInput::Reply { link, reply, body: facts }));
                // If the frame is an answer, that is the first event of its step.
                if let Some((_, answer)) = self.replies.get_mut(first) {
                    answer.body = body;
                    answer.placed = placed;
                }
            }
        }
        None
    }

    fn step(&mut self, input: RequestInput) {
        self.session.step(self.wire.now_us(), input, &mut self.actions);
        // `Failed` comes last, but the requests that end before it report its reason.
        for action in &self.actions {
            if let Action::Event(RequestEvent::Failed(failure)) = action {
                self.failure = Some(failure.clone());
                self.affinity.iter().for_each(|affinity| affinity.on_failure(self.session.cluster(), failure));
            } else if matches!(action, Action::Event(RequestEvent::Answered { key, .. }) if Some(*key) == self.naming) {
                self.affinity.iter().for_each(|affinity| affinity.on_known_receiver(self.session.cluster()));
            }
        }
        let restored = self.wire.restored;
        for event in self.actions.drain(..).filter_map(|action| self.wire.carry_out(action)) {
            let (RequestEvent::Answered { key, .. }
            | RequestEvent::Refused { key, .. }
            | RequestEvent::GaveUp { key, .. }) = event
            else {
                continue;
            };
            let event = self.failure.clone().map_or(event, RequestEvent::Failed);
            let cluster = self.session.cluster();
            self.replies.push((
                key,
                Reply { event, body: Vec::new(), placed: None, cluster, restored, connections: self.connections },
            ));
        }
    }
}
