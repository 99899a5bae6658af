//! The sans-I/O session of a relay: it empties an outbox of its own cluster into another one.
//!
//! ```text
//! own node                          relay                          the other cluster
//! Head, Chunk* --------------------> Begin, Chunk* ---------------> stores them like images of any sender
//! InboxCredit <---------------------------------------------------- Credit
//! Ack <------------------------------------------------------------ Accepted
//! Acked (committed) ---------------> low-water mark of each `Begin`
//! ```
//! Image number n of the outbox has sequence n in a session that the other cluster finds by the link's session key. So
//! it does not matter which node sends, how often, or whether two do at the same time: an image has one id. The mark is
//! what the own cluster has committed, never more: no image below it is ever sent again.
//!
//! `Home` in `RelayInput` means the own node. `Routing::Home` means the node of the other cluster that serves the
//! receiver.
//!
//! There is only one answer to an error: close both connections and start over, after a while. Only `Accepted` counts.
//! A refusal means "not yet", and the image stays in the outbox. The first image of each attempt asks how much of it is
//! there already; the bytes that are not needed are thrown away here. Only a plain (unencrypted) image for a
//! receiver that takes only sealed (end-to-end encrypted) ones is refused for good. It is set aside: moved to a
//! dead-letter inbox of the own cluster. See `set_aside`.
//!
//! Invariants: `images` have consecutive sequence numbers after the last acknowledgement that was sent;
//! `spent <= credit`.

mod set_aside;

#[cfg(test)]
mod relay_test;
// The client's scripted connections, which expect its module `connecting` at the root.
#[cfg(test)]
#[allow(dead_code, clippy::unwrap_used)]
#[path = "../../client/src/connecting/scripted.rs"]
mod scripted;
#[cfg(test)]
use heliograph::connecting;

use std::collections::VecDeque;

use proto::client::{Begin, ChunkHead, ClientReply, ClientRequest, ImageHead, RelayStatus};
use proto::description::Description;
use proto::ids::{ImageId, InboxId, InboxSeq, RequestId, Sequence, SessionId};
use proto::limits::CHUNK_BYTES_MAX;
use proto::links::{RelayTask, session_sender};
use proto::pools::PLACES_MAX;
use proto::reasons::Reason;
use proto::refusal::Refusal;
use proto::time::Timestamp;

use crate::set_aside::{RefusedImages, SettingAside};
use heliograph::connecting::actions::{
    AddressError, ConnectionId, ConnectionInput, Routing, SessionAction, SessionOptions,
};
use heliograph::connecting::connector::{ConnectorEvent, NodeConnector};
use heliograph::error::describe_refusal;
use heliograph::limits::{RELAY_STUCK_AFTER, RELAY_UNACCEPTED_BYTES_MAX, RELAY_WAIT_MAX, REQUEST_RETRY};
use heliograph::replies_of;
use heliograph::sending::window::SendWindow;

/// An input of a relay session.
#[derive(Clone, Debug, PartialEq)]
pub enum RelayInput {
    /// Time passes.
    Tick,
    /// A reply of its own node, on the connection that `RelayEvent::Open` asked for.
    OwnNodeReply(ClientReply),
    /// That connection is gone, not by `RelayEvent::Close`.
    OwnNodeClosed,
    /// Something about the connection to the other cluster.
    Connection(ConnectionInput),
}

/// What a relay asks for, besides its connection to the other cluster.
#[derive(Clone, Debug, PartialEq)]
pub enum RelayEvent {
    /// Connect to the own node, as a client. Answered by `ClientReply::Welcome`.
    Open,
    /// Close that connection.
    Close,
    /// Send this request to the own node.
    Ask(ClientRequest),
    /// Send the bytes of the chunk that came with the present input to the other cluster.
    Forward(ConnectionId, ChunkHead),
    /// The other cluster cannot be reached for long: another node should try.
    Stuck,
    /// Remote receivers whose cluster has reported a full inbox, by their names in the own cluster.
    FullThere(Vec<String>),
}

/// The connection to the own node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OwnNodeConnection {
    Closed { open_at: Timestamp },
    Opening,
    Open(InboxId),
}

/// The session at the other cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RemotePhase {
    Closed,
    Asked(RequestId),
    Open(SessionId),
}

/// An image on its way.
#[derive(Debug)]
struct RelayedImage {
    head: Box<ImageHead>,
    /// Bytes sent to the other cluster, in this attempt.
    sent: u64,
    /// When its last chunk was sent, or else its head came.
    sent_at: Timestamp,
    is_done: bool,
    /// The other cluster has refused it for not being sealed.
    is_plain: bool,
}

/// The image whose chunks come from the own node.
#[derive(Clone, Copy, Debug)]
struct IncomingChunks {
    seq: InboxSeq,
    length: u64,
    /// The end of the bytes that have come.
    end: u64,
    /// The other cluster has the bytes below this offset.
    from: u64,
}

type Actions = Vec<SessionAction<RelayEvent>>;

/// Forwards the images of an outbox to another cluster. It does no I/O.
#[derive(Debug)]
pub struct RelaySession {
    relay: RelayTask,
    connector: NodeConnector,
    own_node: OwnNodeConnection,
    phase: RemotePhase,
    requests: u64,
    /// Committed acknowledgements.
    acked_upto: InboxSeq,
    /// The sequence number of a damaged image that is skipped. Later ones wait until `acked_upto` has reached it.
    skipped_seq: Option<InboxSeq>,
    /// Announced by the own node and not acknowledged.
    images: VecDeque<RelayedImage>,
    /// The last image of `images`, until all its chunks have come.
    incoming: Option<IncomingChunks>,
    /// The first image's `Begin` was answered, so chunks may flow.
    is_streaming: bool,
    /// Body bytes from the own node.
    received: u64,
    /// Body bytes permitted to the own node.
    credit_granted: u64,
    /// Body bytes permitted by the other cluster.
    credit: u64,
    /// Body bytes sent to the other cluster.
    spent: u64,
    /// Body bytes that may be under way without being accepted.
    window: SendWindow,
    /// Refusals in a row without an acceptance.
    failures: u32,
    /// Connections in a row that the own node closed.
    own_node_failures: u32,
    /// When something last moved.
    last_activity: Timestamp,
    /// Since when the other cluster cannot be reached although images wait.
    unreached_at: Option<Timestamp>,
    /// The outbox has moved on since the last image came, so no error is current.
    is_overtaken: bool,
    aside: Option<SettingAside>,
    status: RelayStatus,
    /// The last image that `status` counts. A later attempt may get it accepted again.
    counted_upto: Sequence,
}

impl RelaySession {
    /// A relay that begins at once.
    pub fn new(relay: RelayTask, seed: u64) -> RelaySession {
        let options = SessionOptions {
            nodes: relay.link.addresses.clone(),
            cluster: relay.link.cluster,
            routing: Routing::Home,
            seed,
            session_key: relay.session_key(),
            is_repeated: false,
            deadline: None,
        };
        let status = RelayStatus { outbox: relay.outbox.clone(), ..RelayStatus::default() };
        RelaySession {
            relay,
            connector: NodeConnector::new(&options, false).with_first_given().for_images(),
            own_node: OwnNodeConnection::Closed { open_at: Timestamp::ZERO },
            phase: RemotePhase::Closed,
            requests: 0,
            acked_upto: InboxSeq(0),
            skipped_seq: None,
            images: VecDeque::new(),
            incoming: None,
            is_streaming: false,
            received: 0,
            credit_granted: 0,
            credit: 0,
            spent: 0,
            window: SendWindow::new(WINDOW_FIRST_BYTES, RELAY_UNACCEPTED_BYTES_MAX),
            failures: 0,
            own_node_failures: 0,
            last_activity: Timestamp::ZERO,
            unreached_at: None,
            is_overtaken: false,
            aside: None,
            status,
            counted_upto: Sequence(0),
        }
    }

    /// Takes one input, and appends any number of actions in the order in which they must be carried out.
    pub fn step(&mut self, now: Timestamp, input: RelayInput, actions: &mut Vec<SessionAction<RelayEvent>>) {
        match input {
            RelayInput::Tick => {}
            RelayInput::OwnNodeReply(reply) => self.on_own_node_reply(now, reply, actions),
            RelayInput::OwnNodeClosed => {
                self.own_node_failures = self.own_node_failures.saturating_add(1);
                self.own_node =
                    OwnNodeConnection::Closed { open_at: now + self.connector.delay(self.own_node_failures) };
                self.start_over(now, "", actions);
            }
            RelayInput::Connection(input) => {
                let event = self.connector.on_input(now, input, actions);
                self.on_connector_event(now, event, actions);
            }
        }
        if let OwnNodeConnection::Closed { open_at } = self.own_node
            && open_at <= now
        {
            self.own_node = OwnNodeConnection::Opening;
            actions.push(SessionAction::Event(RelayEvent::Open));
        }
        if self.awaits_reply() && now >= self.connector.due_at(self.last_activity, REQUEST_RETRY) {
            self.start_over(now, "the other cluster does not answer", actions);
        }
        self.connect_if_needed(now, actions);
        self.open_session(now, actions);
        self.grant_credit(actions);
        self.begin_setting_aside(actions);
    }

    /// When `RelayInput::Tick` is due; `Timestamp::MAX` for never.
    pub fn wake_at(&self) -> Timestamp {
        let own_node = if let OwnNodeConnection::Closed { open_at } = self.own_node { open_at } else { Timestamp::MAX };
        let is_idle = self.images.is_empty() && self.connector.up().is_none();
        let connector = if is_idle { Timestamp::MAX } else { self.connector.wake_at() };
        let answer =
            if self.awaits_reply() { self.connector.due_at(self.last_activity, REQUEST_RETRY) } else { Timestamp::MAX };
        own_node.min(connector).min(answer)
    }

    /// Whether the other cluster owes an answer. Otherwise the own node owes bytes.
    fn awaits_reply(&self) -> bool {
        let has_sent = !self.is_streaming || self.incoming.is_none() || self.images.len() > 1;
        self.connector.up().is_some() && !self.images.is_empty() && has_sent
    }

    /// Whether images are on their way.
    pub fn is_busy(&self) -> bool {
        !self.images.is_empty()
    }

    /// The relay's counters and last error.
    pub fn status(&self) -> RelayStatus {
        let last_errors = self.connector.last_errors();
        let text = match last_errors.last() {
            _ if self.is_overtaken || self.failures == 0 && self.unreached_at.is_none() => String::new(),
            // An older node's own words do not name the remedy.
            Some(AddressError { address, refusal: Some(refusal @ Refusal::VersionUnsupported), text }) => {
                format!("{address}: {}", describe_refusal(*refusal, text))
            }
            Some(AddressError { address, refusal: Some(Refusal::NotPermitted), text }) => {
                format!("{address}: {text}. Give this link its new key with `helio link add --access`")
            }
            Some(last_error) if self.status.text.is_empty() => format!("{}: {}", last_error.address, last_error.text),
            _ => self.status.text.clone(),
        };
        RelayStatus { up: text.is_empty(), text, ..self.status.clone() }
    }

    fn on_own_node_reply(&mut self, now: Timestamp, reply: ClientReply, actions: &mut Actions) {
        match reply {
            ClientReply::Welcome { .. } => {
                let name = self.relay.outbox.clone();
                let open = ClientRequest::OpenInbox { name, credit: 0, resume_seq: InboxSeq(0), resume_from: 0 };
                actions.push(SessionAction::Event(RelayEvent::Ask(open)));
            }
            ClientReply::InboxOpened { inbox, acked_upto } => {
                self.own_node = OwnNodeConnection::Open(inbox);
                self.own_node_failures = 0;
                self.is_overtaken |= acked_upto > self.acked_upto;
                self.acked_upto = acked_upto;
            }
            ClientReply::Head(head) if self.skipped_seq.is_none() => self.on_head(now, head, actions),
            ClientReply::Chunk { seq, offset, crc32, .. } => self.on_chunk(now, seq, offset, crc32, actions),
            ClientReply::Acked { upto, .. } => {
                self.acked_upto = self.acked_upto.max(upto);
                if self.skipped_seq.is_some_and(|skipped| skipped <= self.acked_upto) {
                    self.close_own_node(now, actions);
                    self.start_over(now, "", actions);
                }
            }
            ClientReply::Failure { .. } if self.aside.as_ref().is_some_and(SettingAside::tolerates_refusal) => {
                self.set_aside(now, reply, actions);
            }
            ClientReply::Failure { request: Some(_), text, .. } if self.aside.is_some() => {
                let why = format!("plain images for a sealed receiver cannot be set aside: {text}");
                self.start_over(now, &why, actions);
            }
            ClientReply::Seals { .. }
            | ClientReply::Registered { .. }
            | ClientReply::Forwarded { .. }
            | ClientReply::Dropped { .. }
                if self.aside.is_some() =>
            {
                self.set_aside(now, reply, actions);
            }
            // A head comes again after the skip. A failure closes the connection, and that is an input of its own.
            ClientReply::Head(_) | ClientReply::Failure { .. } => {}
            ClientReply::HomeInfo(_)
            | ClientReply::Pong
            | ClientReply::InboxEnd { .. }
            | replies_of!(sender, requests) => {}
        }
    }

    fn on_head(&mut self, now: Timestamp, head: ImageHead, actions: &mut Actions) {
        let seq = head.seq;
        let length = head.fingerprint.length;
        self.is_overtaken = false;
        if self.incoming.is_some_and(|incoming| incoming.seq != seq) {
            // The rest of an acknowledged image was freed. Its credit would let more bytes pass than the other cluster
            // permits.
            return self.start_over(now, "", actions);
        }
        if self.images.is_empty() {
            self.last_activity = now;
        }
        // An image may turn out to be damaged while its chunks come.
        if self.images.back().is_some_and(|last| last.head.seq == seq) {
            self.images.pop_back();
        }
        if head.is_damaged {
            self.incoming = None;
            self.skipped_seq = Some(seq);
        } else {
            self.incoming = Some(IncomingChunks { seq, length, end: 0, from: 0 });
            self.skipped_seq = None;
        }
        let is_done = head.is_damaged;
        self.images.push_back(RelayedImage { head: Box::new(head), sent: 0, sent_at: now, is_done, is_plain: false });
        if self.skipped_seq.is_some() {
            self.acknowledge(actions);
        } else if let RemotePhase::Open(session) = self.phase
            && (self.is_streaming || self.images.len() == 1)
        {
            self.begin(session, !self.is_streaming, actions);
        }
    }

    /// Announces the last image.
    fn begin(&self, session: SessionId, resumes: bool, actions: &mut Actions) {
        let (Some(up), Some(RelayedImage { head, .. })) = (self.connector.up(), self.images.back()) else { return };
        let begin = Begin {
            key: self.relay.session_key(),
            cluster: self.connector.cluster(),
            image: ImageId { session, sequence: Sequence(head.seq.0) },
            low_water: Sequence(self.acked_upto.0 + 1),
            sender: head.sender.clone(),
            receivers: head.receivers.clone(),
            fingerprint: head.fingerprint,
            description: Description::new(&head.name, head.details.clone()).expect("the own node has checked it"),
            resumes,
            origin: Some(head.image),
            seals: 0, // It was judged in the own cluster.
            after: None,
            input: None,
            reuses_input: false,
            output: 0,
            proof: 0,
        };
        actions.push(SessionAction::Send { connection: up.connection, request: ClientRequest::Begin(begin) });
    }

    fn on_chunk(&mut self, now: Timestamp, seq: InboxSeq, offset: u64, crc32: u32, actions: &mut Actions) {
        let Some(incoming) = self.incoming.as_mut().filter(|incoming| incoming.seq == seq) else { return };
        let length = (incoming.length - offset).min(CHUNK_BYTES_MAX as u64);
        self.received += length;
        incoming.end = offset + length;
        let is_needed = offset >= incoming.from;
        if incoming.end == incoming.length {
            self.incoming = None;
        }
        if !is_needed {
            return;
        }
        let Some(up) = self.connector.up() else { return };
        let RemotePhase::Open(session) = self.phase else { return };
        let Some(relayed) = self.images.back_mut().filter(|relayed| relayed.head.seq == seq) else { return };
        relayed.sent += length;
        relayed.sent_at = now;
        self.spent += length;
        self.last_activity = now;
        let image = ImageId { session, sequence: Sequence(seq.0) };
        actions.push(SessionAction::Event(RelayEvent::Forward(up.connection, ChunkHead { image, offset, crc32 })));
    }

    fn on_connector_event(&mut self, now: Timestamp, event: ConnectorEvent, actions: &mut Actions) {
        match event {
            ConnectorEvent::Nothing => {}
            ConnectorEvent::Established(welcome) => {
                self.credit = welcome.credit;
                self.spent = 0;
                self.last_activity = now;
                self.unreached_at = None;
            }
            ConnectorEvent::Down => self.start_over(now, "", actions),
            ConnectorEvent::Reply(reply, _) => self.on_reply(now, reply, actions),
            // The other cluster may come back at this address. Until then, no image leaves.
            ConnectorEvent::Fatal(_) => self.start_over(now, "", actions),
        }
    }

    fn on_reply(&mut self, now: Timestamp, reply: ClientReply, actions: &mut Actions) {
        match reply {
            ClientReply::SessionOpened { request, session, .. } if self.phase == RemotePhase::Asked(request) => {
                self.phase = RemotePhase::Open(session);
                self.last_activity = now;
                self.connector.on_success();
                if self.skipped_seq.is_none() {
                    self.begin(session, true, actions);
                }
            }
            ClientReply::Credit { credit } => self.credit = self.credit.max(credit),
            // A node also repeats this for images that only wait behind others.
            ClientReply::Progress { image, durable_end } => {
                let is_first = self.images.front().is_some_and(|first| first.head.seq.0 == image.sequence.0);
                if is_first || self.find(image).is_some_and(|relayed| (1..relayed.sent).contains(&durable_end)) {
                    self.last_activity = now;
                }
            }
            ClientReply::BeginReply { image, resume_from } => {
                self.last_activity = now;
                let Some(relayed) = self.find(image) else { return };
                let is_first = relayed.sent == 0;
                if !self.is_streaming && is_first {
                    self.is_streaming = true;
                    if let Some(incoming) = &mut self.incoming {
                        incoming.from = resume_from;
                    }
                } else if self.lacks(image, resume_from) {
                    self.start_over(now, "the other cluster lost bytes on the way", actions);
                }
            }
            ClientReply::Accepted { image, full, .. } => {
                if !full.is_empty() {
                    self.on_full(image, &full, actions);
                }
                self.on_accepted(now, image, actions);
            }
            // It was accepted, and lost there since: its receivers are told.
            ClientReply::Refused { image, refusal: Refusal::Damaged, .. } => self.on_accepted(now, image, actions),
            ClientReply::Refused { image, refusal: Refusal::WrongSeal, .. } => self.on_plain(now, image),
            ClientReply::Seals { .. } if self.aside.is_some() => self.set_aside(now, reply, actions),
            ClientReply::Refused { image, refusal, text } => {
                if refusal == Refusal::UnknownReceiver {
                    self.register_again(image, actions);
                }
                self.connector.note_refusal(refusal, &text);
                let remedy = match refusal {
                    Refusal::AlreadyFinished | Refusal::DifferentBytes => format!(
                        "; one of the two clusters was restored from an old copy: see `{} --help`",
                        Reason::LinkNeedsReset
                    ),
                    _ => String::new(),
                };
                self.start_over(now, &format!("{text}{remedy}"), actions);
            }
            ClientReply::Failure { refusal, text, .. } => {
                self.connector.note_refusal(refusal, &text);
                self.start_over(now, &text, actions);
            }
            ClientReply::SessionOpened { .. } => {} // Of an earlier request.
            // A relay sends no bundles.
            ClientReply::AcceptedBundle(_) => {}
            replies_of!(connector, receiver, requests) => {}
        }
    }

    /// Whether bytes of the image that were sent must be sent again.
    fn lacks(&mut self, image: ImageId, resume_from: u64) -> bool {
        let from = self.incoming.filter(|incoming| incoming.seq.0 == image.sequence.0).map(|incoming| incoming.end);
        self.find(image).is_some_and(|relayed| resume_from < from.unwrap_or(relayed.head.fingerprint.length))
    }

    fn on_full(&mut self, image: ImageId, full: &[String], actions: &mut Actions) {
        let Some(relayed) = self.find(image) else { return };
        let named: Vec<String> = relayed.head.receivers.iter().filter(|name| full.contains(name)).cloned().collect();
        let ours: Vec<String> = named.iter().map(|name| format!("{name}@{}", self.relay.link.name)).collect();
        if !ours.is_empty() {
            actions.push(SessionAction::Event(RelayEvent::FullThere(ours)));
        }
    }

    fn on_accepted(&mut self, now: Timestamp, image: ImageId, actions: &mut Actions) {
        let Some(relayed) = self.find(image) else { return };
        relayed.is_done = true;
        let took = now - relayed.sent_at;
        let length = relayed.head.fingerprint.length;
        if image.sequence > self.counted_upto {
            self.counted_upto = image.sequence;
            self.status.images += 1;
            self.status.bytes += length;
        }
        self.failures = 0;
        self.last_activity = now;
        self.is_streaming = true;
        self.status.text.clear();
        // The own node sends only a few hundred images ahead, which fill no window if they are small.
        self.window.on_accepted(length, self.window.size(), took);
        self.skip_rest_of(image);
        self.acknowledge(actions);
    }

    /// Discards the chunks of this image that are still to come.
    fn skip_rest_of(&mut self, image: ImageId) {
        if let Some(incoming) = &mut self.incoming
            && incoming.seq.0 == image.sequence.0
        {
            incoming.from = incoming.length;
        }
    }

    fn on_plain(&mut self, now: Timestamp, image: ImageId) {
        let Some(relayed) = self.find(image) else { return };
        relayed.is_plain = true;
        self.last_activity = now;
        self.skip_rest_of(image);
    }

    /// The plain images to set aside. `None` until the acknowledgements of all earlier images are committed.
    fn refused(&self) -> Option<RefusedImages> {
        let first = self.images.front().filter(|first| first.is_plain && first.head.seq.0 == self.acked_upto.0 + 1)?;
        let OwnNodeConnection::Open(outbox) = self.own_node else { return None };
        let receivers = first.head.receivers.clone();
        let alike = self.images.iter().take_while(|next| next.is_plain && next.head.receivers == receivers);
        Some(RefusedImages { outbox, places: alike.take(PLACES_MAX).map(|next| next.head.seq).collect(), receivers })
    }

    fn begin_setting_aside(&mut self, actions: &mut Actions) {
        if self.aside.is_none()
            && let (Some(refused), Some(up)) = (self.refused(), self.connector.up())
        {
            let (aside, request) = SettingAside::begin(refused);
            actions.push(SessionAction::Send { connection: up.connection, request });
            self.aside = Some(aside);
        }
    }

    /// Takes the next step of moving refused plain images to their dead-letter inboxes (`set_aside_inbox`). Then the
    /// relay starts over: later images wait for these in the other cluster, and need a new low-water mark.
    fn set_aside(&mut self, now: Timestamp, answer: ClientReply, actions: &mut Actions) {
        self.last_activity = now;
        let step = self.refused().zip(self.aside.as_mut());
        match step.and_then(|(refused, aside)| aside.on_answer(&self.relay, &refused, answer)) {
            Some(request) => actions.push(SessionAction::Event(RelayEvent::Ask(request))),
            None => self.start_over(now, "", actions),
        }
    }

    fn find(&mut self, image: ImageId) -> Option<&mut RelayedImage> {
        let first = self.images.front()?.head.seq.0;
        let at = usize::try_from(image.sequence.0.checked_sub(first)?).ok()?;
        if self.phase == RemotePhase::Open(image.session) { self.images.get_mut(at) } else { None }
    }

    /// Acknowledges the images that are done, up to the first one that is not.
    fn acknowledge(&mut self, actions: &mut Actions) {
        let mut upto = None;
        while self.images.front().is_some_and(|relayed| relayed.is_done) {
            upto = self.images.pop_front().map(|relayed| relayed.head.seq);
        }
        if let (Some(upto), OwnNodeConnection::Open(inbox)) = (upto, self.own_node) {
            actions.push(SessionAction::Event(RelayEvent::Ask(ClientRequest::Ack { inbox, upto })));
        }
    }

    /// A cluster that was restored from an old copy may lack receivers that were registered since.
    fn register_again(&mut self, image: ImageId, actions: &mut Actions) {
        let names = self.find(image).map(|relayed| relayed.head.receivers.clone()).unwrap_or_default();
        let Some(connection) = self.connector.up().map(|up| up.connection) else { return };
        for name in names {
            self.requests += 1;
            let request = ClientRequest::Register { request: RequestId(self.requests), name, seal: String::new() };
            actions.push(SessionAction::Send { connection, request });
        }
    }

    /// Connects to the other cluster while images wait, and says so if that fails for long.
    fn connect_if_needed(&mut self, now: Timestamp, actions: &mut Actions) {
        let receiver = self.images.front().and_then(|relayed| relayed.head.receivers.first()).cloned();
        if receiver.is_none() && self.connector.up().is_none() {
            return;
        }
        let event = self.connector.advance(now, receiver.as_deref(), actions);
        self.on_connector_event(now, event, actions);
        if self.connector.up().is_none() && self.is_busy() {
            let since = self.unreached_at.get_or_insert(now);
            if now - *since >= RELAY_STUCK_AFTER {
                *since = now;
                actions.push(SessionAction::Event(RelayEvent::Stuck));
            }
        }
    }

    fn open_session(&mut self, now: Timestamp, actions: &mut Actions) {
        if self.phase != RemotePhase::Closed || self.images.is_empty() {
            return;
        }
        let Some(up) = self.connector.up() else { return };
        self.requests += 1;
        let request = RequestId(self.requests);
        self.phase = RemotePhase::Asked(request);
        self.last_activity = now;
        let sender = session_sender(self.relay.source);
        let key = self.relay.session_key();
        let request = ClientRequest::OpenSession { request, sender, key, is_temporary: false };
        actions.push(SessionAction::Send { connection: up.connection, request });
    }

    /// Permits the own node as many bytes as the other cluster takes, and those that are thrown away.
    fn grant_credit(&mut self, actions: &mut Actions) {
        if !self.is_streaming || self.skipped_seq.is_some() || !matches!(self.own_node, OwnNodeConnection::Open(_)) {
            return;
        }
        let rest = self.incoming.map_or(0, |incoming| incoming.length - incoming.end);
        let waste = self.incoming.map_or(0, |incoming| incoming.from.saturating_sub(incoming.end));
        let sent: u64 = self.images.iter().map(|relayed| relayed.sent).sum();
        // A single image may be larger than the window.
        let is_alone = self.images.len() == 1 && self.incoming.is_some();
        let window =
            if is_alone { self.window.size().max(rest - waste) } else { self.window.size().saturating_sub(sent) };
        let credit = self.received + waste + window.min(self.credit - self.spent);
        let is_short = self.credit_granted < self.received + waste + CHUNK_BYTES_MAX as u64;
        if credit >= self.credit_granted + CREDIT_STEP_BYTES || credit > self.credit_granted && is_short {
            self.credit_granted = credit;
            actions.push(SessionAction::Event(RelayEvent::Ask(ClientRequest::InboxCredit { credit })));
        }
    }

    fn close_own_node(&mut self, now: Timestamp, actions: &mut Actions) {
        if !matches!(self.own_node, OwnNodeConnection::Closed { .. }) {
            self.own_node = OwnNodeConnection::Closed { open_at: now };
            actions.push(SessionAction::Event(RelayEvent::Close));
        }
    }

    /// Closes both connections. The next attempt begins after the last acknowledgement that is committed.
    fn start_over(&mut self, now: Timestamp, why: &str, actions: &mut Actions) {
        self.close_own_node(now, actions);
        if !why.is_empty() {
            self.failures = self.failures.saturating_add(1);
            why.clone_into(&mut self.status.text);
        }
        if let OwnNodeConnection::Closed { open_at } = &mut self.own_node
            && self.failures > 0
        {
            // An attempt costs both clusters more than a usual retry, so the waits grow further.
            let wait = self.connector.delay(self.failures) * self.failures;
            *open_at = (*open_at).max(now + wait.min(RELAY_WAIT_MAX));
        }
        if self.connector.up().is_some() {
            if why.is_empty() {
                self.connector.switch_node(now, actions)
            } else {
                self.connector.fail_over(now, actions)
            }
        }
        self.phase = RemotePhase::Closed;
        self.images.clear();
        self.aside = None;
        self.incoming = None;
        self.skipped_seq = None;
        self.is_streaming = false;
        self.received = 0;
        self.credit_granted = 0;
        self.window = SendWindow::new(WINDOW_FIRST_BYTES, RELAY_UNACCEPTED_BYTES_MAX);
    }
}

/// The own node's credit is raised in steps of this size, unless it has none left.
const CREDIT_STEP_BYTES: u64 = CHUNK_BYTES_MAX as u64 / 2;
/// An attempt begins with so many bytes under way, or with one larger image. All outboxes of all linked clusters may
/// begin at once, after an outage.
const WINDOW_FIRST_BYTES: u64 = 8 << 10;
const _: () = assert!(WINDOW_FIRST_BYTES <= RELAY_UNACCEPTED_BYTES_MAX);
