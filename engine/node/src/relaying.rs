//! Runs the relays that logic asks for. Each sends the images of an outbox to another cluster (`client::relay`).
//!
//! ```text
//! logic <--Input::Client, Effect::ClientSend--> relay task <--frames--> a node of the other cluster
//! ```
//! To logic a relay is a client with a connection like any other, only without a socket. The bytes of a chunk go from the
//! buffer into which they were read straight to the other cluster's socket.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use client::relay::{RelayEvent, RelayInput, RelaySession};
use client::session::{Action, ConnectFailure, LinkId, LinkInput, Welcome};
use client::{Credentials, KeyError};
use link::{
    ConnectionEnd, DialError, Expected, FrameReader, FreshBuffers, OutBody, Outbox, OutboxLimits, ReadError, connect,
    within,
};

use logic::seam::io::{Caller, ConnId, Input};
use proto::client::{ClientReply, ClientRequest, RelayStatus, Target};
use proto::codec::{Encoder, decode_client_reply, decode_kept, encode_client_request};
use proto::discards::Discard;
use proto::frame::{FrameLimits, Kind};
use proto::ids::ClusterId;
use proto::limits::{PROTOCOL_VERSION_MAX, PROTOCOL_VERSION_MIN};
use proto::links::Relay;

use crate::core::Core;
use crate::core::relays::{Endpoint, Heard};
use crate::limits::{RELAY_CONNECT, RELAY_REPORT_US, RELAY_WAIT};

/// `Effect::Relays`: starts those that are new, and ends those that are not wanted any more.
pub(crate) fn run(core: &Rc<Core>, wanted: Vec<Relay>) {
    for (relay, endpoint) in core.relays.change(wanted) {
        core.attend("relay", attend(core.clone(), endpoint, relay));
    }
}

/// A relay with its connections.
struct Running {
    core: Rc<Core>,
    endpoint: Rc<Endpoint>,
    access: Arc<str>, // the key file for the other cluster, or empty
    session: RelaySession,
    home: Option<ConnId>,
    there: Option<(LinkId, Outbox)>,
    encoder: Encoder,
    told: RelayStatus, // what logic knows
    tell_us: u64,      // when it hears news; `u64::MAX` if there are none
}

/// `Effect::ClientClose` for the connection of a relay, or the relay has closed it.
pub(crate) fn close(core: &Core, conn: ConnId) {
    if core.relays.close(conn) {
        core.inputs.push(Input::ClientClosed { conn });
    }
}

async fn attend(core: Rc<Core>, endpoint: Rc<Endpoint>, relay: Relay) {
    let seed = getrandom::u64().unwrap_or_else(|_| core.clock.now().mono_us);
    let access: Arc<str> = relay.link.access.as_str().into();
    let session = RelaySession::new(relay, seed);
    let (told, tell_us) = (session.status(), u64::MAX);
    let mut relay = Running {
        core,
        endpoint: endpoint.clone(),
        access,
        session,
        home: None,
        there: None,
        encoder: Encoder::new(),
        told,
        tell_us,
    };
    relay.step(RelayInput::Tick, None);
    while !endpoint.is_over.get() {
        let now_us = relay.core.clock.now().mono_us;
        relay.report(now_us);
        let wait_us = relay.session.wake_at().min(relay.tell_us).saturating_sub(now_us);
        let wait = Duration::from_micros(wait_us).clamp(RELAY_WAIT.0, RELAY_WAIT.1);
        let heard = within(wait, endpoint.heard.next()).await;
        match heard {
            None => relay.step(RelayInput::Tick, None),
            Some(Heard::Home(conn, reply, body)) if relay.home == Some(conn) => {
                relay.step(RelayInput::Home(reply), body);
            }
            Some(Heard::HomeClosed(conn)) if relay.home == Some(conn) => {
                relay.home = None;
                relay.step(RelayInput::HomeClosed, None);
            }
            Some(Heard::Link(input)) => relay.step(RelayInput::Link(input), None),
            Some(Heard::Home(..)) => relay.core.discarded.count(Discard::ClientGone),
            Some(Heard::HomeClosed(_) | Heard::Over) => {}
        }
    }
    relay.close_home();
    relay.there.into_iter().for_each(|(_, outbox)| outbox.abort());
}

impl Running {
    /// `body` are the bytes of `ClientReply::Chunk`.
    fn step(&mut self, input: RelayInput, body: Option<OutBody>) {
        let now_us = self.core.clock.now().mono_us;
        let mut actions = Vec::new();
        self.session.step(now_us, input, &mut actions);
        self.tell_us = self.tell_us.min(now_us + RELAY_REPORT_US);
        for action in actions {
            match action {
                Action::Connect { link, address, target, cluster } => {
                    let outbox = Outbox::new(OutboxLimits::CHUNKS);
                    self.there = Some((link, outbox.clone()));
                    let hello = hello(target, cluster);
                    let access = self.access.clone();
                    self.core
                        .connections
                        .spawn("link", carry(self.endpoint.clone(), outbox, link, address, access, hello));
                }
                Action::Close { link } => {
                    let closed = self.there.take_if(|(open, _)| *open == link);
                    closed.into_iter().for_each(|(_, outbox)| outbox.abort());
                }
                Action::Send { link, request } => self.send(link, &request, None),
                Action::Event(RelayEvent::Forward(link, head)) => {
                    self.send(link, &ClientRequest::Chunk(head), body.clone());
                }
                Action::Event(RelayEvent::Open) => {
                    self.open_home();
                }
                Action::Event(RelayEvent::Close) => self.close_home(),
                Action::Event(RelayEvent::Ask(message)) => {
                    let ask = |conn| Input::Client { conn, message, body: None };
                    self.home.map(ask).into_iter().for_each(|input| self.core.inputs.push(input));
                }
                Action::Event(RelayEvent::FullThere(receivers)) => {
                    self.core.inputs.push(Input::FullThere { receivers });
                }
                Action::Event(RelayEvent::Stuck) => {
                    let status = self.session.status();
                    self.core.inputs.push(Input::Relay { status, is_stuck: true });
                }
            }
        }
    }

    /// A connection whose queue is full is closed: the session starts over.
    fn send(&mut self, link: LinkId, request: &ClientRequest, body: Option<OutBody>) {
        let Some((_, outbox)) = self.there.as_ref().filter(|(open, _)| *open == link) else {
            return self.core.discarded.count(Discard::Unreachable);
        };
        let body_bytes = body.as_ref().map_or(0, |body| body.length() as usize);
        let encoder = &mut self.encoder;
        if outbox.try_send(body, |out| encode_client_request(encoder, request, body_bytes, out)).is_err() {
            self.core.discarded.count(if outbox.is_closed() { Discard::Unreachable } else { Discard::QueueFull });
            outbox.abort();
        }
    }

    fn open_home(&mut self) {
        let conn = self.core.relays.open(&self.endpoint);
        let hello = hello(Target::Core(self.core.me.core), ClusterId::UNKNOWN);
        self.core.inputs.push(Input::ClientOpened { conn, hello, caller: Caller::Anyone });
        self.home = Some(conn);
    }

    fn close_home(&mut self) {
        self.home.take().into_iter().for_each(|conn| close(&self.core, conn));
    }

    /// Tells logic how it gets on, now and then.
    fn report(&mut self, now_us: u64) {
        if now_us < self.tell_us {
            return;
        }
        self.tell_us = u64::MAX;
        let status = self.session.status();
        if status != self.told {
            self.told.clone_from(&status);
            self.core.inputs.push(Input::Relay { status, is_stuck: false });
        }
    }
}

/// Connects to the other cluster, and passes on what it says until the connection ends.
async fn carry(
    endpoint: Rc<Endpoint>,
    outbox: Outbox,
    link: LinkId,
    address: String,
    access: Arc<str>,
    mut hello: ClientRequest,
) {
    let tell = |input| endpoint.heard.push(Heard::Link(input));
    let unreachable = |text| LinkInput::ConnectFailed { link, failure: ConnectFailure::Unreachable { text } };
    let expected = match expected(&access, &mut hello) {
        Ok(expected) => expected,
        Err(error) => return tell(unreachable(format!("the key for that cluster: {error}"))),
    };
    let connection = match connect(&address, RELAY_CONNECT, expected.as_ref()).await {
        Ok(connection) => connection,
        // The address is told with it.
        Err(DialError::Connect { error, .. }) => return tell(unreachable(error.to_string())),
        Err(error) => return tell(unreachable(error.to_string())),
    };
    tell(LinkInput::Progress { link });
    let mut reader = connection.reader(FrameLimits::CLIENT_REPLY);
    let greet = async {
        let mut bytes = Vec::new();
        encode_client_request(&mut Encoder::new(), &hello, 0, &mut bytes);
        connection.write_first(&bytes).await?;
        next_reply(&mut reader, &outbox).await
    };
    match within(RELAY_CONNECT, greet).await.unwrap_or(Err(ReadError::TimedOut(RELAY_CONNECT))) {
        Err(error) => return tell(unreachable(error.to_string())),
        Ok(reply) => match Welcome::from_reply(reply).map_err(|other| *other) {
            Ok(welcome) => tell(LinkInput::Connected { link, welcome: Box::new(welcome) }),
            Err(ClientReply::Failure { refusal, text, .. }) => {
                return tell(LinkInput::ConnectFailed { link, failure: ConnectFailure::Refused { refusal, text } });
            }
            Err(_) => return tell(unreachable("it does not answer like a Heliograph node".to_owned())),
        },
    }
    let reading = async {
        loop {
            match next_reply(&mut reader, &outbox).await {
                Ok(reply) => tell(LinkInput::Reply { link, reply, body: None }),
                Err(error) => return error,
            }
        }
    };
    let text = match connection.serve(&outbox, reading).await {
        ConnectionEnd::Read(error) => error.to_string(),
        ConnectionEnd::Write(error) => error.to_string(),
        ConnectionEnd::Finished | ConnectionEnd::Aborted => "closed".to_owned(),
    };
    tell(LinkInput::Disconnected { link, text });
}

/// With a key, the other cluster must prove who it is, and learns who this one is.
fn expected(access: &str, hello: &mut ClientRequest) -> Result<Option<Expected>, KeyError> {
    if access.is_empty() {
        return Ok(None);
    }
    let key = Credentials::parse(access)?;
    if let ClientRequest::Hello { credentials, .. } = hello {
        *credentials = key.token().to_vec();
    }
    Ok(Some(Expected::any_node(key.client_config()?)))
}

/// What the other cluster has kept of a chunk concerns only the outbox.
async fn next_reply(reader: &mut FrameReader, outbox: &Outbox) -> Result<ClientReply, ReadError> {
    loop {
        let frame = reader.next(&FreshBuffers).await?;
        match frame.header.kind() {
            Kind::LinkKept => outbox.omit(decode_kept(&frame.header, frame.meta)?),
            _ => return Ok(decode_client_reply(&frame.header, frame.meta)?),
        }
    }
}

fn hello(target: Target, cluster: ClusterId) -> ClientRequest {
    let (version_min, version_max) = (PROTOCOL_VERSION_MIN, PROTOCOL_VERSION_MAX);
    ClientRequest::Hello { version_min, version_max, cluster, target, credentials: Vec::new() }
}
