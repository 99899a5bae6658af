//! Drives a `RequestSession`: within the calls of its one client, or as a task that many clients share.

use std::sync::Arc;
use std::time::Duration;

use proto::client::ClientReply;
use proto::ids::ClusterId;
use proto::inboxes::{InboxRequest, PlacedImage};
use proto::limits::RECEIVERS_MAX;
use proto::refusal::Refusal;

use crate::administering::session::{RequestEvent, RequestInput, RequestSession, Rpc, RpcReply};
use crate::connecting::actions::{ConnectionInput, RequestKey, SessionAction, SessionFailure};
use crate::connecting::affinity::ClusterAffinity;
use crate::connecting::driver::{ConnectionDriver, DriverInput};
use crate::connecting::in_process::InProcessNode;
use crate::connecting::options::Options;
use crate::connecting::runtime::Runtime;
use crate::error::ClientError;

/// How a request ended, and the state of its connection.
#[derive(Debug)]
pub(crate) struct RpcCompletion {
    event: RequestEvent,
    pub body: Vec<u8>,
    /// The image that `body` belongs to.
    pub placed: Option<Box<PlacedImage>>,
    pub cluster: ClusterId,
    /// The cluster's restore marker, from the last handshake.
    pub restored: u64,
    /// The number of connections made so far.
    pub connections: u64,
}

impl RpcCompletion {
    pub(crate) fn is_unknown_receiver(&self) -> bool {
        matches!(self.event, RequestEvent::Refused { refusal: Refusal::UnknownReceiver, .. })
    }

    pub(crate) fn is_timeout(&self) -> bool {
        matches!(self.event, RequestEvent::GaveUp { .. })
    }

    pub(crate) fn is_answer(&self) -> bool {
        matches!(self.event, RequestEvent::Answered { .. })
    }

    pub(crate) fn into_answer(self, what: &'static str, deadline: Option<Duration>) -> Result<RpcReply, ClientError> {
        match self.event {
            RequestEvent::Answered { answer, .. } => Ok(answer),
            RequestEvent::Refused { refusal, text, .. } => Err(ClientError::Refused { refusal, text }),
            RequestEvent::GaveUp { last_errors, .. } => {
                Err(ClientError::TimedOut { what, seconds: deadline.unwrap_or_default().as_secs(), last_errors })
            }
            RequestEvent::Failed(failure) => Err(ClientError::Session(failure)),
        }
    }
}

/// The I/O driver of a `RequestSession`. `C` is the type of commands from other tasks.
#[derive(Debug)]
pub(crate) struct RequestDriver<C> {
    pub io: ConnectionDriver<C>,
    pub session: RequestSession,
    pub replies: Vec<(RequestKey, RpcCompletion)>,
    pub failure: Option<SessionFailure>,
    key_last: RequestKey,
    affinity: Option<Arc<ClusterAffinity>>,
    /// The last request that names a receiver.
    naming: Option<RequestKey>,
    actions: Vec<SessionAction<RequestEvent>>,
    connections: u64,
}

impl<C: Send + 'static> RequestDriver<C> {
    pub(crate) fn new(runtime: Runtime, options: Options) -> Result<RequestDriver<C>, ClientError> {
        let mut session = RequestSession::new(options.session()?);
        // The gateway of a slow node would reach the others only through that node's own port.
        if options.nodes.iter().all(|address| InProcessNode::at(address).is_some()) {
            session.stay_at_slow_nodes();
        }
        Ok(RequestDriver {
            session,
            affinity: ClusterAffinity::find(&options),
            naming: None,
            io: ConnectionDriver::new(runtime, options.key),
            replies: Vec::new(),
            failure: None,
            key_last: RequestKey(0),
            actions: Vec::new(),
            connections: 0,
        })
    }

    /// Sends one request and waits for its reply. Only for a connection that is not shared.
    pub(crate) async fn ask(&mut self, rpc: Rpc) -> RpcCompletion {
        self.ask_all([rpc]).await.pop().expect("each question has a reply")
    }

    /// Sends several requests at once, and returns the replies in the same order.
    pub(crate) async fn ask_all(&mut self, rpcs: impl IntoIterator<Item = Rpc>) -> Vec<RpcCompletion> {
        // The last call may have been cancelled.
        self.session.forget(|_| true);
        self.replies.clear();
        // What happened to the connection since then comes first: a request must not go to a connection that ended.
        while let Some(driver_input) = self.io.listen_now() {
            self.on_driver_input(Some(driver_input));
        }
        let mut count = 0;
        for rpc in rpcs {
            self.begin(rpc);
            count += 1;
        }
        loop {
            self.io.flush();
            if self.replies.len() >= count {
                self.replies.sort_by_key(|(key, _)| *key);
                return self.replies.drain(..).map(|(_, reply)| reply).collect();
            }
            let driver_input = self.io.listen(self.session.wake_at(), None).await;
            self.on_driver_input(driver_input);
        }
    }

    /// Whether the cluster knows all these receivers. Another refusal is an error, unless one of them is unknown.
    pub(crate) async fn knows_all(
        &mut self,
        receivers: &[String],
        deadline: Option<Duration>,
    ) -> Result<bool, ClientError> {
        let rpc = |name: &String| Rpc::Drop(InboxRequest::LookUp(name).into());
        let rpcs: Vec<Rpc> = receivers.iter().take(RECEIVERS_MAX).map(rpc).collect();
        let replies = self.ask_all(rpcs).await;
        if replies.iter().any(RpcCompletion::is_unknown_receiver) {
            return Ok(false);
        }
        for reply in replies {
            reply.into_answer("asking for the receivers", deadline)?;
        }
        Ok(true)
    }

    /// Starts a request. Its reply appears in `replies` under the returned key.
    pub(crate) fn begin(&mut self, rpc: Rpc) -> RequestKey {
        self.key_last.0 += 1;
        if rpc.receiver().is_some() {
            self.naming = Some(self.key_last);
        }
        self.step(RequestInput::Ask { key: self.key_last, rpc });
        if self.key_last == RequestKey(1) {
            self.step(RequestInput::Start);
        }
        self.key_last
    }

    /// All requests go to this cluster from now on.
    pub(crate) fn move_to(&mut self, cluster: ClusterId) {
        if self.failure.is_none() {
            self.session.move_to(self.io.now(), cluster, &mut self.actions);
            self.step(RequestInput::Tick);
        }
    }

    /// Handles what `ConnectionDriver::listen` returned, unless it is a command.
    pub(crate) fn on_driver_input(&mut self, driver_input: Option<DriverInput<C>>) -> Option<C> {
        match driver_input {
            None => self.step(RequestInput::Tick),
            Some(DriverInput::Command(command)) => return Some(command),
            Some(DriverInput::Connection(input)) => {
                self.connections += u64::from(matches!(input, ConnectionInput::Connected { .. }));
                self.step(RequestInput::Connection(input));
            }
            Some(DriverInput::Frame { id: connection, mut reply, body, facts }) => {
                let placed = if let ClientReply::Peeked { placed, .. } = &mut reply { placed.take() } else { None };
                let first = self.replies.len();
                self.step(RequestInput::Connection(ConnectionInput::Reply { connection, reply, body: facts }));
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
        self.session.step(self.io.now(), input, &mut self.actions);
        // `Failed` comes last, but the requests that end before it report its reason.
        for action in &self.actions {
            if let SessionAction::Event(RequestEvent::Failed(failure)) = action {
                self.failure = Some(failure.clone());
                if let Some(affinity) = &self.affinity {
                    affinity.on_failure(self.session.cluster(), failure);
                }
            } else if matches!(action, SessionAction::Event(RequestEvent::Answered { key, .. }) if Some(*key) == self.naming)
                && let Some(affinity) = &self.affinity
            {
                affinity.on_known_receiver(self.session.cluster());
            }
        }
        let restored = self.io.restored;
        for event in self.actions.drain(..).filter_map(|action| self.io.execute(action)) {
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
                RpcCompletion {
                    event,
                    body: Vec::new(),
                    placed: None,
                    cluster,
                    restored,
                    connections: self.connections,
                },
            ));
        }
    }
}
