//! Client connections: dispatches each to the core that serves it, and there moves its messages in both directions.
//!
//! ```text
//! core 0:   listener --first frame--> `balancer` --mesh--> that core
//! the core: ClientOpened --> reader: frames -> Input::Client, bodies into buffers    send queue <- Effect::ClientSend
//!           ClientClosed when either direction has ended
//! ```
//! A receiver that opens its inbox at a node other than its home is proxied there (`proxy`).
//!
//! Bounds: connections of the node (listener), bytes received and not yet freed (credit of each connection and memory
//! of the core), the rate of all uploads on a full port (intake), frames and bytes queued for a client (send queue). A
//! client that breaks the protocol gets `Failure` and is closed; the node lives on.

pub(crate) mod handover;
pub(crate) mod intake;
mod proxy;
pub(crate) mod requests;
mod upload_buffers;

use std::future;
use std::rc::Rc;

use futures_lite::future::or;
use transport::{
    AcceptedConnection, CreditMeter, FrameReader, Listener, PairAcceptor, ReadError, ReceivedBody, ReceivedFrame,
    SendQueue, SendQueueLimits, sleep,
};

use heliograph::connecting::in_process::InProcessNode;
use logic::io::events::{Body, ConnId, Input};
use proto::client::{ClientReply, ClientRequest, CoreSelector};
use proto::codec::{DecodeError, decode_body_prefix, decode_client_request};
use proto::discards::DiscardReason;
use proto::frame::{FrameKind, FrameLimits};
use proto::limits::UPLOAD_CREDIT_BYTES;
use proto::refusal::Refusal;
use proto::versions::Version;

use self::handover::Handover;
use self::intake::BeginGate;
use self::proxy::{Proxy, ProxyClient};
use self::upload_buffers::{ClientBuffer, PooledChunk, UploadBuffers};
use crate::core::balancer::Assignment;
use crate::core::buffers::{FilledBuffer, SenderCredit};
use crate::core::forwarded_identity::ForwardedIdentity;
use crate::core::{Core, MeshItem, NewClient};
use crate::keys::{caller, key_id, until_distrusted};
use crate::limits::{CLIENT_THROTTLE, REFUSALS_REPORT_INTERVAL, SLOW_CLIENT_BYTES};

/// On core 0: takes the connections that the gateway in this process makes to `addresses`, as socket pairs.
pub(crate) async fn accept_gateway(core: Rc<Core>, listener: Rc<Listener>, addresses: Vec<String>) {
    match PairAcceptor::new() {
        Ok((pairs, dialer)) => {
            let announced = InProcessNode::announce(addresses, move || dialer.dial());
            let counting = count_refusals(core.clone(), || announced.take_refusals());
            or(listener.run_pairs(pairs, move |accepted| dispatch(core.clone(), None, accepted)), counting).await;
        }
        Err(error) => tracing::warn!(%error, "cannot make a socket pair, so the gateway reaches this node by TCP"),
    }
}

/// Periodically reports the refusals that `take` returns to logic. Never returns.
pub(crate) async fn count_refusals(core: Rc<Core>, take: impl Fn() -> Vec<(Refusal, u64)>) {
    loop {
        sleep(REFUSALS_REPORT_INTERVAL).await;
        for (refusal, times) in take() {
            core.inputs.push(Input::Refused { refusal, times });
        }
    }
}

/// On core 0: hands a new connection to the core it belongs to.
pub(crate) async fn dispatch(core: Rc<Core>, handover: Option<Handover>, accepted: AcceptedConnection) {
    if let Some(handover) = handover.filter(|handover| handover.is_requested_by(&accepted)) {
        return handover.hand_over(accepted);
    }
    if core.keys.is_some() && !accepted.is_secure() {
        let text = "this cluster admits only clients with a key: name yours in HELIO_KEY. An administrator makes one with \
                    `helio keys client NAME`";
        return refuse(core, accepted, Refusal::NotPermitted, text).await;
    }
    let hello = match decode_client_request(&accepted.header, &accepted.meta) {
        Ok(hello @ ClientRequest::Hello { .. }) => hello,
        Ok(_) => return refuse(core, accepted, Refusal::BadRequest, "the first message must be a hello").await,
        Err(error) => return refuse(core, accepted, error.refusal(), &error.to_string()).await,
    };
    send_to_core(core, accepted, hello, None).await;
}

/// On core 0: like `dispatch`, for a client connection that another node proxies to the peer port.
pub(crate) async fn dispatch_proxied(core: Rc<Core>, accepted: AcceptedConnection, hello: ClientRequest) {
    let Some(forwarded) = ForwardedIdentity::verify(&core, &accepted, &hello) else {
        core.discarded.count(DiscardReason::NotMember);
        return tracing::debug!(peer = %accepted.peer, "closed a client's connection to the port for peers");
    };
    if accepted.is_half_full() {
        return refuse(core, accepted, Refusal::Busy, "the remaining connections are kept for nodes").await;
    }
    send_to_core(core, accepted, hello, Some(forwarded)).await;
}

async fn send_to_core(
    core: Rc<Core>,
    accepted: AcceptedConnection,
    hello: ClientRequest,
    forwarded: Option<ForwardedIdentity>,
) {
    let target = if let ClientRequest::Hello { target, .. } = &hello { target } else { &CoreSelector::Any };
    let assignment = core.balancer.assign(target);
    let to = assignment.core;
    let client = NewClient { accepted, hello, forwarded, assignment };
    if to == core.me.core {
        serve(core, client).await;
    } else {
        core.send_to_core(to, MeshItem::Client(Box::new(client)));
    }
}

async fn refuse(core: Rc<Core>, accepted: AcceptedConnection, refusal: Refusal, text: &str) {
    let peer = accepted.peer;
    tracing::debug!(%peer, ?refusal, text, "refused a client");
    core.inputs.push(Input::Refused { refusal, times: 1 });
    let Ok(connection) = accepted.into_connection() else { return };
    let send_queue = SendQueue::new(SendQueueLimits::CLIENT);
    // Cannot fail: the queue is empty.
    let _ = core.replies.queue(&send_queue, &failure(refusal, text), None);
    send_queue.close();
    connection.serve(&send_queue, future::pending()).await;
}

fn failure(refusal: Refusal, text: &str) -> ClientReply {
    ClientReply::Failure { request: None, refusal, text: text.to_owned() }
}

/// Serves a connection on its core until it ends.
pub(crate) async fn serve(core: Rc<Core>, client: NewClient) {
    let NewClient { accepted, hello, forwarded, assignment } = client;
    let conn = ConnId(accepted.number);
    let peer = accepted.peer;
    let token = if let ClientRequest::Hello { credentials, .. } = &hello { &credentials[..] } else { &[] };
    let version = match hello {
        ClientRequest::Hello { version_max, .. } => Version(version_max).min(Version::CURRENT),
        _ => Version::BASE,
    };
    let caller = forwarded.map_or_else(|| caller(&accepted, core.keys.is_some(), token), |forwarded| forwarded.caller);
    let proxy_key = forwarded.and(accepted.certificate()).map(|shown| key_id(shown));
    let distrusted = until_distrusted(core.keys.as_ref(), &accepted);
    let share = match core.shares.take(caller) {
        Ok(share) => share,
        Err(error) => return refuse(core, accepted, Refusal::Busy, &error.to_string()).await,
    };
    let connection = match accepted.into_connection() {
        Ok(connection) => connection,
        Err(error) => return tracing::debug!(%peer, %error, "lost a new connection"),
    };
    let send_queue = SendQueue::new(SendQueueLimits::CLIENT);
    let meter = CreditMeter::new(UPLOAD_CREDIT_BYTES);
    let reader = connection.reader(FrameLimits::CLIENT_REQUEST).with_credit(meter.clone());
    let reader = reader.with_keepalive(keepalive(&core, conn, &meter));
    let reader = if connection.is_remote() { reader.with_intake(core.intake.share()) } else { reader };
    let upload = UploadBuffers::new(&core, conn, caller, share, &send_queue);
    core.inputs.push(Input::ClientOpened { conn, hello, caller });
    let registered = RegisteredClient::new(&core, conn, &send_queue, assignment);
    let _metered = core.meter.add_client(conn, connection.raw(), reader.gauge());
    let proxyable = match forwarded {
        None => Some(ProxyClient { stream: connection.raw(), caller, version }),
        Some(_) => None,
    };
    let gate = BeginGate::new(meter.clone());
    let reading = or(
        read(&core, registered, &send_queue, reader, &upload, gate, proxyable),
        send_credit(&core, &send_queue, &meter),
    );
    let revoked = async {
        match forwarded {
            Some(forwarded) => or(forwarded.until_invalid(&core, proxy_key), distrusted).await,
            None => distrusted.await,
        }
        ReadError::Closed
    };
    let end = connection.serve(&send_queue, or(reading, revoked)).await;
    tracing::debug!(conn = conn.0, %peer, ?end, "a client connection ended");
}

/// Tells a slow client, and logic, that its bytes are arriving: both would otherwise hear nothing for a whole chunk.
fn keepalive(core: &Core, conn: ConnId, meter: &CreditMeter) -> impl Fn(u64) + 'static {
    let inputs = core.inputs.clone();
    let meter = meter.clone();
    move |bytes| {
        if bytes < SLOW_CLIENT_BYTES {
            meter.keepalive();
            inputs.push(Input::ClientKeepalive { conn });
        }
    }
}

/// A connection that logic knows. Dropping it for any reason tells logic that it is gone.
struct RegisteredClient {
    core: Rc<Core>,
    conn: ConnId,
    assignment: Assignment,
}

impl RegisteredClient {
    fn new(core: &Rc<Core>, conn: ConnId, send_queue: &SendQueue, assignment: Assignment) -> RegisteredClient {
        core.replies.add(conn, send_queue);
        RegisteredClient { core: core.clone(), conn, assignment }
    }
}

impl Drop for RegisteredClient {
    fn drop(&mut self) {
        self.core.replies.remove(self.conn);
        self.core.inputs.push(Input::ClientClosed { conn: self.conn });
    }
}

/// How a client has broken the protocol. It gets this as a `Failure`.
struct Violation {
    refusal: Refusal,
    text: String,
}

impl From<DecodeError> for Violation {
    fn from(error: DecodeError) -> Violation {
        Violation { refusal: error.refusal(), text: error.to_string() }
    }
}

/// Passes the client's messages to logic until the connection ends. A client that breaks the protocol gets a
/// `Failure`, and its connection is closed.
///
/// `proxyable` is `None` if another node is already this connection's proxy.
async fn read(
    core: &Rc<Core>,
    mut registered: RegisteredClient,
    send_queue: &SendQueue,
    mut reader: FrameReader,
    upload: &UploadBuffers<'_>,
    mut gate: BeginGate,
    mut proxyable: Option<ProxyClient>,
) -> ReadError {
    let conn = registered.conn;
    let Violation { refusal, text } = loop {
        let frame = match reader.next(upload).await {
            Ok(frame) => frame,
            Err(error @ (ReadError::Closed | ReadError::Truncated | ReadError::TimedOut(_) | ReadError::Io(_))) => {
                return error;
            }
            Err(error) => break Violation { refusal: Refusal::BadRequest, text: error.to_string() },
        };
        if frame.header.kind() == FrameKind::LinkKept {
            match decode_body_prefix(&frame.header, frame.meta) {
                Ok(prefix) => send_queue.omit(prefix),
                Err(error) => break error.into(),
            }
            continue;
        }
        let (message, body) = match decode_request(core, frame, upload).await {
            Ok(request) => request,
            Err(violation) => break violation,
        };
        // Proxy only at the first request: after that, logic may have replies of its own for this connection.
        if let Some(client) = proxyable.take()
            && core.replies.take_welcome(conn)
            && let ClientRequest::OpenInbox { name, .. } = &message
            && let Some(proxy) = Box::pin(Proxy::open(core, &client, name)).await
        {
            drop(registered);
            reader = reader.with_keepalive(|_| {}); // Only the home may write from now on.
            send_queue.drained_below(1).await;
            if !send_queue.is_closed() {
                Box::pin(proxy.run(core, send_queue.body_prefix(), message, &mut reader, &client.stream)).await;
            }
            send_queue.close();
            return future::pending().await;
        }
        if matches!(message, ClientRequest::Begin(_) | ClientRequest::Bundle(_)) {
            core.meter.on_arrival(conn);
            gate.pass(core).await;
        }
        if let ClientRequest::Peek { .. } = &message {
            // One chunk at a time, so that a client which does not read cannot fill the memory.
            send_queue.drained_below(1).await;
        } else if let ClientRequest::Begin(begin) = &message
            && begin.resumes
        {
            upload.offer_prefix(begin.image).await;
        } else if let ClientRequest::Locate { name } = &message {
            registered.assignment.on_locate(name);
        }
        core.inputs.push_bounded(Input::Client { conn, message, body }).await;
        if core.replies.take_throttle(conn) {
            sleep(CLIENT_THROTTLE).await;
        }
    };
    core.discarded.count(DiscardReason::Invalid);
    tracing::debug!(conn = conn.0, ?refusal, text, "a client broke the protocol");
    // Fails only if the client does not read its replies either.
    let _ = core.replies.queue(send_queue, &failure(refusal, &text), None);
    send_queue.close();
    future::pending().await
}

/// Decodes a frame, and registers its body with the core's buffers.
async fn decode_request(
    core: &Core,
    frame: ReceivedFrame<'_, ClientBuffer>,
    upload: &UploadBuffers<'_>,
) -> Result<(ClientRequest, Option<Body>), Violation> {
    let message = decode_client_request(&frame.header, frame.meta)?;
    let body = match (&message, frame.body) {
        (ClientRequest::Hello { .. }, _) => {
            return Err(Violation { refusal: Refusal::NotMember, text: "a second hello".to_owned() });
        }
        (
            ClientRequest::Chunk(_)
            | ClientRequest::Bundle(_)
            | ClientRequest::TakeBack { .. }
            | ClientRequest::Filler { .. },
            Some(body),
        ) => {
            let ReceivedBody { buffer, length, crc32, crc64, credit } = body;
            let PooledChunk { chunk, share } = upload.on_complete(buffer, length as usize).await;
            Some(core.buffers.add(FilledBuffer { chunk, length, crc32, crc64 }, SenderCredit { credit, share }))
        }
        // The frame's kind tells whether there is a body, and it matches the message.
        _ => None,
    };
    Ok((message, body))
}

/// Grants the client new credit as its bytes are freed, and sends its keepalives.
async fn send_credit(core: &Core, send_queue: &SendQueue, meter: &CreditMeter) -> ReadError {
    loop {
        let credit = meter.grant().await;
        // An error needs no handling: with a full queue the next reply closes the connection, and a closed queue is
        // about to end.
        let _ = core.replies.queue(send_queue, &ClientReply::Credit { credit }, None);
    }
}
