//! Runs the relays that logic asks for. Each sends the images of an outbox to another cluster (`relay`).
//!
//! ```text
//! logic <--Input::Client, Effect::ClientSend--> relay task <--frames--> a node of the other cluster
//! ```
//! To logic a relay is a client with a connection like any other, only without a socket. The bytes of a chunk go from
//! the buffer into which they were read straight to the other cluster's socket.

use std::rc::Rc;
use std::sync::Arc;

use heliograph::connecting::actions::{ConnectFailure, ConnectionId, ConnectionInput, SessionAction, Welcome};
use heliograph::{Credentials, KeyError};
use relay::{RelayEvent, RelayInput, RelaySession};
use transport::{
    ConnectionEnd, DialError, ExpectedPeer, FrameReader, FreshBuffers, OutBody, ReadError, SendQueue, SendQueueLimits,
    connect, with_timeout,
};

use logic::io::events::{Caller, ConnId, Input};
use proto::client::{ClientReply, ClientRequest, CoreSelector, RelayStatus};
use proto::codec::{Encoder, decode_body_prefix, decode_client_reply, encode_client_request};
use proto::discards::DiscardReason;
use proto::frame::{FrameKind, FrameLimits};
use proto::ids::ClusterId;
use proto::limits::{PROTOCOL_VERSION_MAX, PROTOCOL_VERSION_MIN};
use proto::links::RelayTask;
use proto::time::Timestamp;

use crate::core::Core;
use crate::core::relays::{RelayMailbox, RelayMessage};
use crate::limits::{RELAY_CONNECT_TIMEOUT, RELAY_REPORT_INTERVAL, RELAY_WAIT_MAX, RELAY_WAIT_MIN};

/// `Effect::Relays`: starts new relays, and stops those that are no longer wanted.
pub(crate) fn run(core: &Rc<Core>, wanted: Vec<RelayTask>) {
    for (relay, mailbox) in core.relays.change(wanted) {
        core.spawn_background("relay", run_relay(core.clone(), mailbox, relay));
    }
}

/// A relay with its connections.
struct RunningRelay {
    core: Rc<Core>,
    mailbox: Rc<RelayMailbox>,
    access: Arc<str>, // the key file for the other cluster, or empty
    session: RelaySession,
    home: Option<ConnId>,
    remote: Option<(ConnectionId, SendQueue)>,
    encoder: Encoder,
    /// The status that logic knows.
    reported: RelayStatus,
    /// When the status is next compared with `reported`. `None` if the session has had no input since.
    report_at: Option<Timestamp>,
}

/// `Effect::ClientClose` for the connection of a relay, or the relay has closed it.
pub(crate) fn close(core: &Core, conn: ConnId) {
    if core.relays.close(conn) {
        core.inputs.push(Input::ClientClosed { conn });
    }
}

async fn run_relay(core: Rc<Core>, mailbox: Rc<RelayMailbox>, relay: RelayTask) {
    let seed = getrandom::u64().unwrap_or_else(|_| core.clock.mono().as_micros());
    let access: Arc<str> = relay.link.access.as_str().into();
    let session = RelaySession::new(relay, seed);
    let reported = session.status();
    let mut relay = RunningRelay {
        core,
        mailbox: mailbox.clone(),
        access,
        session,
        home: None,
        remote: None,
        encoder: Encoder::new(),
        reported,
        report_at: None,
    };
    relay.step(RelayInput::Tick, None);
    while !mailbox.is_stopped.get() {
        let now = relay.core.clock.mono();
        relay.report(now);
        let wake_at = relay.session.wake_at().min(relay.report_at.unwrap_or(Timestamp::MAX));
        let wait = (wake_at - now).clamp(RELAY_WAIT_MIN, RELAY_WAIT_MAX);
        let message = with_timeout(wait, mailbox.messages.next()).await;
        match message {
            None => relay.step(RelayInput::Tick, None),
            Some(RelayMessage::Home(conn, reply, body)) if relay.home == Some(conn) => {
                relay.step(RelayInput::OwnNodeReply(reply), body);
            }
            Some(RelayMessage::OwnNodeClosed(conn)) if relay.home == Some(conn) => {
                relay.home = None;
                relay.step(RelayInput::OwnNodeClosed, None);
            }
            Some(RelayMessage::Remote(input)) => relay.step(RelayInput::Connection(input), None),
            Some(RelayMessage::Home(..)) => relay.core.discarded.count(DiscardReason::ClientGone),
            Some(RelayMessage::OwnNodeClosed(_) | RelayMessage::Stop) => {}
        }
    }
    relay.close_home();
    if let Some((_, send_queue)) = relay.remote {
        send_queue.abort();
    }
}

impl RunningRelay {
    /// Passes an input to the session, and carries out its actions. `body` is the payload of a `ClientReply::Chunk`.
    fn step(&mut self, input: RelayInput, body: Option<OutBody>) {
        let now = self.core.clock.mono();
        let mut actions = Vec::new();
        self.session.step(now, input, &mut actions);
        self.report_at.get_or_insert(now + RELAY_REPORT_INTERVAL);
        for action in actions {
            match action {
                SessionAction::Connect { connection, address, target, cluster } => {
                    let send_queue = SendQueue::new(SendQueueLimits::CHUNKS);
                    self.remote = Some((connection, send_queue.clone()));
                    let hello = hello(target, cluster);
                    let access = self.access.clone();
                    self.core.connections.spawn(
                        "link",
                        run_connection(self.mailbox.clone(), send_queue, connection, address, access, hello),
                    );
                }
                SessionAction::Close { connection } => {
                    if let Some((_, send_queue)) = self.remote.take_if(|(open, _)| *open == connection) {
                        send_queue.abort();
                    }
                }
                SessionAction::Send { connection, request } => self.send(connection, &request, None),
                SessionAction::Event(RelayEvent::Forward(connection, head)) => {
                    self.send(connection, &ClientRequest::Chunk(head), body.clone());
                }
                SessionAction::Event(RelayEvent::Open) => {
                    self.open_home();
                }
                SessionAction::Event(RelayEvent::Close) => self.close_home(),
                SessionAction::Event(RelayEvent::Ask(message)) => {
                    if let Some(conn) = self.home {
                        self.core.inputs.push(Input::Client { conn, message, body: None });
                    }
                }
                SessionAction::Event(RelayEvent::FullThere(receivers)) => {
                    self.core.inputs.push(Input::RemoteInboxesFull { receivers });
                }
                SessionAction::Event(RelayEvent::Stuck) => {
                    let status = self.session.status();
                    self.core.inputs.push(Input::Relay { status, is_stuck: true });
                }
            }
        }
    }

    /// Sends a request to the other cluster. A connection whose queue is full is closed: the session starts over.
    fn send(&mut self, connection: ConnectionId, request: &ClientRequest, body: Option<OutBody>) {
        let Some((_, send_queue)) = self.remote.as_ref().filter(|(open, _)| *open == connection) else {
            return self.core.discarded.count(DiscardReason::Unreachable);
        };
        let body_bytes = body.as_ref().map_or(0, |body| body.length() as usize);
        let encoder = &mut self.encoder;
        if send_queue.try_send(body, |out| encode_client_request(encoder, request, body_bytes, out)).is_err() {
            self.core.discarded.count(if send_queue.is_closed() {
                DiscardReason::Unreachable
            } else {
                DiscardReason::QueueFull
            });
            send_queue.abort();
        }
    }

    fn open_home(&mut self) {
        let conn = self.core.relays.open(&self.mailbox);
        let hello = hello(CoreSelector::Core(self.core.me.core), ClusterId::UNKNOWN);
        self.core.inputs.push(Input::ClientOpened { conn, hello, caller: Caller::Anyone });
        self.home = Some(conn);
    }

    fn close_home(&mut self) {
        if let Some(conn) = self.home.take() {
            close(&self.core, conn);
        }
    }

    /// Reports the relay's status to logic if it has changed, at most once in `RELAY_REPORT_INTERVAL`.
    fn report(&mut self, now: Timestamp) {
        if self.report_at.is_none_or(|report_at| now < report_at) {
            return;
        }
        self.report_at = None;
        let status = self.session.status();
        if status != self.reported {
            self.reported.clone_from(&status);
            self.core.inputs.push(Input::Relay { status, is_stuck: false });
        }
    }
}

/// Connects to the other cluster, and passes its replies to the relay's mailbox until the connection ends.
async fn run_connection(
    mailbox: Rc<RelayMailbox>,
    send_queue: SendQueue,
    connection_id: ConnectionId,
    address: String,
    access: Arc<str>,
    mut hello: ClientRequest,
) {
    let send_input = |input| mailbox.messages.push(RelayMessage::Remote(input));
    let unreachable = |text| ConnectionInput::ConnectFailed {
        connection: connection_id,
        failure: ConnectFailure::Unreachable { text },
    };
    let expected = match expected(&access, &mut hello) {
        Ok(expected) => expected,
        Err(error) => return send_input(unreachable(format!("the key for that cluster: {error}"))),
    };
    let connection = match connect(&address, RELAY_CONNECT_TIMEOUT, expected.as_ref()).await {
        Ok(connection) => connection,
        // Without the address, which the relay reports separately.
        Err(DialError::Connect { error, .. }) => return send_input(unreachable(error.to_string())),
        Err(error) => return send_input(unreachable(error.to_string())),
    };
    send_input(ConnectionInput::Progress { connection: connection_id });
    let mut reader = connection.reader(FrameLimits::CLIENT_REPLY);
    let handshake = async {
        let mut bytes = Vec::new();
        encode_client_request(&mut Encoder::new(), &hello, 0, &mut bytes);
        connection.write_first(&bytes).await?;
        next_reply(&mut reader, &send_queue).await
    };
    match with_timeout(RELAY_CONNECT_TIMEOUT, handshake)
        .await
        .unwrap_or(Err(ReadError::TimedOut(RELAY_CONNECT_TIMEOUT)))
    {
        Err(error) => return send_input(unreachable(error.to_string())),
        Ok(reply) => match Welcome::from_reply(reply).map_err(|other| *other) {
            Ok(welcome) => {
                send_input(ConnectionInput::Connected { connection: connection_id, welcome: Box::new(welcome) })
            }
            Err(ClientReply::Failure { refusal, text, .. }) => {
                return send_input(ConnectionInput::ConnectFailed {
                    connection: connection_id,
                    failure: ConnectFailure::Refused { refusal, text },
                });
            }
            Err(_) => return send_input(unreachable("it does not answer like a Heliograph node".to_owned())),
        },
    }
    let reading = async {
        loop {
            match next_reply(&mut reader, &send_queue).await {
                Ok(reply) => send_input(ConnectionInput::Reply { connection: connection_id, reply, body: None }),
                Err(error) => return error,
            }
        }
    };
    let text = match connection.serve(&send_queue, reading).await {
        ConnectionEnd::Read(error) => error.to_string(),
        ConnectionEnd::Write(error) => error.to_string(),
        ConnectionEnd::Finished | ConnectionEnd::Aborted => "closed".to_owned(),
    };
    send_input(ConnectionInput::Disconnected { connection: connection_id, text });
}

/// Sets up mutual authentication if `access` is a key: adds its token to `hello`, and returns what the other cluster
/// must prove.
fn expected(access: &str, hello: &mut ClientRequest) -> Result<Option<ExpectedPeer>, KeyError> {
    if access.is_empty() {
        return Ok(None);
    }
    let key = Credentials::parse(access)?;
    if let ClientRequest::Hello { credentials, .. } = hello {
        *credentials = key.token().to_vec();
    }
    Ok(Some(ExpectedPeer::any_node(key.client_config()?)))
}

/// Reads the next reply. A `LinkKept` frame, which names the chunk prefix that the other cluster has kept, goes to the
/// send queue instead.
async fn next_reply(reader: &mut FrameReader, send_queue: &SendQueue) -> Result<ClientReply, ReadError> {
    loop {
        let frame = reader.next(&FreshBuffers).await?;
        match frame.header.kind() {
            FrameKind::LinkKept => send_queue.omit(decode_body_prefix(&frame.header, frame.meta)?),
            _ => return Ok(decode_client_reply(&frame.header, frame.meta)?),
        }
    }
}

fn hello(target: CoreSelector, cluster: ClusterId) -> ClientRequest {
    ClientRequest::Hello {
        version_min: PROTOCOL_VERSION_MIN,
        version_max: PROTOCOL_VERSION_MAX,
        cluster,
        target,
        credentials: Vec::new(),
    }
}
