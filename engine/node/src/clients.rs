//! Client connections: passes each to the core that serves it, and there its messages in both directions.
//!
//! ```text
//! core 0:   listener --first frame--> `dealer` --mesh--> that core
//! the core: ClientOpened --> reader: frames -> Input::Client, bodies into chunk buffers      outbox <- Effect::ClientSend
//!           ClientClosed when either direction has ended
//! ```
//! A receiver that opens its inbox at another node than its home is passed on (`passing`).
//!
//! Bounds: connections of the node (listener), bytes received and not yet freed (credit of each connection and memory of
//! the core), frames and bytes queued for a client (outbox). A client that breaks the protocol gets `Failure` and is
//! closed; the node lives on.

pub(crate) mod asking;
pub(crate) mod guests;
mod passing;
mod uploads;

use std::future;
use std::rc::Rc;

use futures_lite::future::or;
use link::{
    Accepted, CreditMeter, Frame, FrameReader, Listener, Outbox, OutboxLimits, Pairs, RawStream, ReadError,
    ReceivedBody, sleep,
};

use client::shell::OwnNode;
use logic::seam::io::{Caller, ConnId, Input};
use proto::client::{ClientReply, ClientRequest, Target};
use proto::codec::{DecodeError, decode_client_request, decode_kept};
use proto::discards::Discard;
use proto::error::Refusal;
use proto::frame::{FrameLimits, Kind};
use proto::limits::UPLOAD_CREDIT_BYTES;
use proto::versions::Version;

use self::guests::Guests;
use self::passing::Passage;
use self::uploads::{SharedBuffer, Upload};
use crate::core::buffers::{Dues, Filled};
use crate::core::dealer::Assignment;
use crate::core::voucher::Voucher;
use crate::core::{Core, MeshItem, NewClient};
use crate::keys::{caller, key_id, until_distrusted};
use crate::limits::{CLIENT_REST, REFUSALS_LOOK, SLOW_PULSE_BYTES};

/// On core 0: takes the connections that the gateway in this process makes to `addresses`, as socket pairs.
pub(crate) async fn accept_gateway(core: Rc<Core>, listener: Rc<Listener>, addresses: Vec<String>) {
    match Pairs::new() {
        Ok((pairs, dialer)) => {
            let announced = OwnNode::announce(addresses, move || dialer.dial());
            let counting = count_refusals(core.clone(), || announced.take_refusals());
            or(listener.run_pairs(pairs, move |accepted| place(core.clone(), None, accepted)), counting).await;
        }
        Err(error) => tracing::warn!(%error, "cannot make a socket pair, so the gateway reaches this node by TCP"),
    }
}

/// Tells logic of the refusals that `take` returns. Never ends.
pub(crate) async fn count_refusals(core: Rc<Core>, take: impl Fn() -> Vec<(Refusal, u64)>) {
    loop {
        sleep(REFUSALS_LOOK).await;
        for (refusal, times) in take() {
            core.inputs.push(Input::Refused { refusal, times });
        }
    }
}

/// On core 0: hands a new connection to the core it belongs to.
pub(crate) async fn place(core: Rc<Core>, guests: Option<Guests>, accepted: Accepted) {
    if let Some(guests) = guests.filter(|guests| guests.are_meant_by(&accepted)) {
        return guests.admit(accepted);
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
    hand(core, accepted, hello, None).await;
}

/// On core 0: the same for a connection that another node passes on, at the port for peers.
pub(crate) async fn place_passed(core: Rc<Core>, accepted: Accepted, hello: ClientRequest) {
    let Some(voucher) = Voucher::of(&core, &accepted, &hello) else {
        core.discarded.count(Discard::NotMember);
        return tracing::debug!(peer = %accepted.peer, "closed a client's connection to the port for peers");
    };
    if accepted.is_half_full() {
        return refuse(core, accepted, Refusal::Busy, "the remaining connections are kept for nodes").await;
    }
    hand(core, accepted, hello, Some(voucher)).await;
}

async fn hand(core: Rc<Core>, accepted: Accepted, hello: ClientRequest, voucher: Option<Voucher>) {
    let target = if let ClientRequest::Hello { target, .. } = &hello { target } else { &Target::Any };
    let assignment = core.dealer.assign(target);
    let to = assignment.core;
    let client = NewClient { accepted, hello, voucher, assignment };
    if to == core.me.core {
        serve(core, client).await;
    } else {
        core.hand(to, MeshItem::Client(Box::new(client)));
    }
}

async fn refuse(core: Rc<Core>, accepted: Accepted, refusal: Refusal, text: &str) {
    let peer = accepted.peer;
    tracing::debug!(%peer, ?refusal, text, "refused a client");
    core.inputs.push(Input::Refused { refusal, times: 1 });
    let Ok(connection) = accepted.into_connection() else { return };
    let outbox = Outbox::new(OutboxLimits::CLIENT);
    // Cannot fail: the queue is empty.
    let _ = core.replies.queue(&outbox, &failure(refusal, text), None);
    outbox.close();
    connection.serve(&outbox, future::pending()).await;
}

fn failure(refusal: Refusal, text: &str) -> ClientReply {
    ClientReply::Failure { request: None, refusal, text: text.to_owned() }
}

/// Serves a connection on its core until it ends.
pub(crate) async fn serve(core: Rc<Core>, client: NewClient) {
    let NewClient { accepted, hello, voucher, assignment } = client;
    let (conn, peer) = (ConnId(accepted.number), accepted.peer);
    let token = if let ClientRequest::Hello { credentials, .. } = &hello { &credentials[..] } else { &[] };
    let version = match hello {
        ClientRequest::Hello { version_max, .. } => Version(version_max).min(Version::OWN),
        _ => Version::BASE,
    };
    let caller = voucher.map_or_else(|| caller(&accepted, core.keys.is_some(), token), |voucher| voucher.caller);
    let vouching_key = voucher.and(accepted.certificate()).map(|shown| key_id(shown));
    let distrusted = until_distrusted(core.keys.as_ref(), &accepted);
    let share = match core.shares.take(caller) {
        Ok(share) => share,
        Err(why) => return refuse(core, accepted, Refusal::Busy, &why).await,
    };
    let connection = match accepted.into_connection() {
        Ok(connection) => connection,
        Err(error) => return tracing::debug!(%peer, %error, "lost a new connection"),
    };
    let outbox = Outbox::new(OutboxLimits::CLIENT);
    let meter = CreditMeter::new(UPLOAD_CREDIT_BYTES);
    let reader = connection.reader(FrameLimits::CLIENT_REQUEST).with_credit(meter.clone());
    let reader = reader.with_pulse(pulse(&core, conn, &meter));
    let upload = Upload::new(&core, (conn, caller), share, &outbox);
    core.inputs.push(Input::ClientOpened { conn, hello, caller });
    let registered = Registered::new(&core, conn, &outbox, assignment);
    let passable = voucher.is_none().then(|| (connection.raw(), caller, version));
    let reading = or(read(&core, registered, &outbox, reader, &upload, passable), grant(&core, &outbox, &meter));
    let disowned = async {
        match voucher {
            Some(voucher) => or(voucher.until_void(&core, vouching_key), distrusted).await,
            None => distrusted.await,
        }
        ReadError::Closed
    };
    let end = connection.serve(&outbox, or(reading, disowned)).await;
    tracing::debug!(conn = conn.0, %peer, ?end, "a client connection ended");
}

/// Tells a slow client, and logic, that its bytes are arriving: both would otherwise hear nothing for a whole chunk.
fn pulse(core: &Core, conn: ConnId, meter: &CreditMeter) -> impl Fn(u64) + 'static {
    let (inputs, meter) = (core.inputs.clone(), meter.clone());
    move |bytes| {
        if bytes < SLOW_PULSE_BYTES {
            meter.pulse();
            inputs.push(Input::ClientPulse { conn });
        }
    }
}

/// A connection that logic knows. Dropping it for any reason tells logic that it is gone.
struct Registered {
    core: Rc<Core>,
    conn: ConnId,
    assignment: Assignment,
}

impl Registered {
    fn new(core: &Rc<Core>, conn: ConnId, outbox: &Outbox, assignment: Assignment) -> Registered {
        core.replies.add(conn, outbox);
        Registered { core: core.clone(), conn, assignment }
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        self.core.replies.remove(self.conn);
        self.core.inputs.push(Input::ClientClosed { conn: self.conn });
    }
}

/// Passes the client's messages to logic. Ends when the connection ends. If the client breaks the protocol, sends it a
/// failure and waits for the connection to be closed.
///
/// `passable` is the connection, who made it and its protocol, unless another node has passed it on already.
async fn read(
    core: &Rc<Core>,
    mut registered: Registered,
    outbox: &Outbox,
    mut reader: FrameReader,
    upload: &Upload<'_>,
    mut passable: Option<(RawStream, Caller, Version)>,
) -> ReadError {
    let conn = registered.conn;
    loop {
        let breach = match reader.next(upload).await {
            Ok(frame) if frame.header.kind() == Kind::LinkKept => match decode_kept(&frame.header, frame.meta) {
                Ok(kept) => {
                    outbox.omit(kept);
                    continue;
                }
                Err(error) => malformed(&error),
            },
            Ok(frame) => match understand(core, conn, frame, upload).await {
                Ok(input) => {
                    // Only at the first request: after that, logic may have something to say on this connection.
                    if let Some((client, caller, version)) = passable.take()
                        && core.replies.take_welcome(conn)
                        && let Input::Client { message: first @ ClientRequest::OpenInbox { name, .. }, .. } = &input
                        && let Some(passage) = Box::pin(Passage::open(core, &client, name, (caller, version))).await
                    {
                        drop(registered);
                        reader = reader.with_pulse(|_| {}); // Only the home may write from now on.
                        outbox.drained_below(1).await;
                        if !outbox.is_closed() {
                            Box::pin(passage.carry(core, (outbox.kept(), first.clone()), &mut reader, &client)).await;
                        }
                        outbox.close();
                        return future::pending().await;
                    }
                    if let Input::Client { message: ClientRequest::Peek { .. }, .. } = &input {
                        // One piece at a time: who does not read must not fill the memory.
                        outbox.drained_below(1).await;
                    } else if let Input::Client { message: ClientRequest::Begin(begin), .. } = &input
                        && begin.resumes
                    {
                        upload.offer(begin.image).await;
                    } else if let Input::Client { message: ClientRequest::Find { name }, .. } = &input {
                        registered.assignment.on_find(name);
                    }
                    core.inputs.push_when_room(input).await;
                    if core.replies.take_rest(conn) {
                        sleep(CLIENT_REST).await;
                    }
                    continue;
                }
                Err(breach) => breach,
            },
            Err(error @ (ReadError::Closed | ReadError::Truncated | ReadError::TimedOut(_) | ReadError::Io(_))) => {
                return error;
            }
            Err(error) => (Refusal::BadRequest, error.to_string()),
        };
        let (refusal, text) = breach;
        core.discarded.count(Discard::Invalid);
        tracing::debug!(conn = conn.0, ?refusal, text, "a client broke the protocol");
        // Fails only if the client does not read its replies either.
        let _ = core.replies.queue(outbox, &failure(refusal, &text), None);
        outbox.close();
        return future::pending().await;
    }
}

fn malformed(error: &DecodeError) -> (Refusal, String) {
    (error.refusal(), error.to_string())
}

async fn understand(
    core: &Core,
    conn: ConnId,
    frame: Frame<'_, SharedBuffer>,
    upload: &Upload<'_>,
) -> Result<Input, (Refusal, String)> {
    let message = decode_client_request(&frame.header, frame.meta).map_err(|error| malformed(&error))?;
    let body = match (&message, frame.body) {
        (ClientRequest::Hello { .. }, _) => return Err((Refusal::NotMember, "a second hello".to_owned())),
        (ClientRequest::Chunk(_) | ClientRequest::TakeBack { .. }, Some(mut body)) => {
            upload.on_complete(&mut body.buffer).await;
            let ReceivedBody { buffer: SharedBuffer { chunk, share }, length, crc32, crc64, credit } = body;
            Some(core.buffers.add(Filled { chunk, length, crc32, crc64 }, Dues { credit, share }))
        }
        // The frame's kind tells whether there is a body, and it matches the message.
        _ => None,
    };
    Ok(Input::Client { conn, message, body })
}

/// Grants the client new credit as its bytes are freed, and sends its pulses.
async fn grant(core: &Core, outbox: &Outbox, meter: &CreditMeter) -> ReadError {
    loop {
        let credit = meter.grant().await;
        // An error needs no handling: with a full queue the next reply closes the connection, and a closed queue is
        // about to end.
        let _ = core.replies.queue(outbox, &ClientReply::Credit { credit }, None);
    }
}
