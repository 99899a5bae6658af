//! The sans-I/O session of a receiver: from the home's delivery to the committed acknowledgement.
//!
//! - It connects to the home that the nodes name, follows when the home moves, and ends when a newer session takes
//!   over. If it cannot reach the home, it opens the inbox at another node, which hands the connection over.
//! - Images come in the order of the inbox. When a connection breaks, the bytes written so far stay, and repeated bytes
//!   are skipped. An image is finished only if its checksum, combined from its pieces, is the sender's.
//! - An image that was stored is never given out again. If it is delivered again, it is only acknowledged again.
//! - A place is acknowledged only after its `Head` came on the same connection and named the stored image: a cluster
//!   that was restored from an older copy gives the same places to other images.
//!
//! Invariants: `acked_upto <= stored_upto`; every image up to `stored_upto` is durable with the user (or was
//! acknowledged before); while one inbox session lives, images are given out in order and without gaps.

use std::collections::BTreeMap;

use proto::checksum::{CRC64_EMPTY, crc64_combine};
use proto::client::{ClientReply, ClientRequest, ImageHead};
use proto::ids::{Fingerprint, ImageId, InboxId, InboxSeq};
use proto::name::{NameError, check_name};
use proto::refusal::Refusal;
use proto::time::Timestamp;

use crate::connecting::actions::ConnectionId;
use crate::connecting::actions::{BodyFacts, SessionAction, SessionFailure, SessionOptions};
use crate::connecting::address_errors::AddressErrors;
use crate::connecting::connector::{ConnectorEvent, NodeConnector};
use crate::limits::{
    ACK_GAP, HOME_POLL_MAX, INBOX_CREDIT_BYTES, INBOX_CREDIT_STEP_BYTES, INBOX_RECORD_PLACES, INBOX_UNSTORED_MAX,
    RECEIVER_PING_INTERVAL, REQUEST_RETRY, UNKNOWN_RECEIVER_GRACE,
};
use crate::receiving::end_query::EndQuery;
pub use crate::receiving::events::{InboxEvent, InboxInput};
use crate::replies_of;

/// The sans-I/O session of a receiver.
#[derive(Debug)]
pub struct InboxSession {
    connector: NodeConnector,
    name: String,
    phase: InboxPhase,
    /// The expected inbox. `None` accepts whichever the name has.
    inbox: Option<InboxId>,
    /// Images given to the user whole: all after `acked_upto`, and the last ones up to it.
    delivered: BTreeMap<InboxSeq, ReceivedImage>,
    /// Everything up to here is durable.
    stored_upto: InboxSeq,
    /// The image that the user has in part; it may outlive its connection.
    partial: Option<PartialImage>,
    /// The last acknowledgement sent on this connection; < next_seq.
    ack_sent_upto: InboxSeq,
    ack_sent_at: Timestamp,
    /// When the present image began to arrive, or the last ping since.
    pinged_at: Timestamp,
    /// Committed, as far as the home of this connection knows.
    acked_upto: InboxSeq,
    incoming: Option<IncomingImage>,
    /// The place of the next `Head` on this connection.
    next_seq: InboxSeq,
    /// The body bytes permitted on this connection.
    credit: u64,
    /// Body bytes on this connection; <= credit.
    received: u64,
    unknown_since: Option<Timestamp>,
    /// Answers of "not home" in a row.
    not_home_replies: u32,
    end: EndQuery,
    /// The session gives no credit, so it gets no images.
    is_claim_only: bool,
}

/// How far the connection to the home is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum InboxPhase {
    /// Before `Start`.
    Idle,
    /// No inbox open on a connection.
    Closed,
    /// `OpenInbox` was sent.
    Asked { at: Timestamp },
    /// Deliveries come.
    Open,
    /// Ended.
    Failed,
}

/// An image that the user has whole.
#[derive(Clone, Copy, Debug)]
struct ReceivedImage {
    image: ImageId,
    fingerprint: Fingerprint,
    /// The user has reported it durable.
    is_stored: bool,
}

impl ReceivedImage {
    fn new(head: &ImageHead) -> ReceivedImage {
        ReceivedImage { image: head.image, fingerprint: head.fingerprint, is_stored: false }
    }
}

/// An image of which the user has the bytes below `end`.
#[derive(Debug)]
struct PartialImage {
    head: Box<ImageHead>,
    end: u64,
    /// The checksum of the bytes below `end`.
    crc64: u64,
}

/// The image whose chunks come on this connection.
#[derive(Clone, Copy, Debug)]
struct IncomingImage {
    seq: InboxSeq,
    length: u64,
    /// The end of the bytes that came on this connection; 0 before the first chunk.
    end: u64,
    /// A chunk came.
    begun: bool,
    /// The user has it already.
    skip: bool,
}

/// How a node broke the delivery protocol. The session then tries another node.
#[derive(Debug, thiserror::Error)]
enum DeliveryError {
    #[error("a delivery before the inbox was opened")]
    NotOpen,
    #[error("an image of another inbox")]
    OtherInbox,
    #[error("an image out of order")]
    OutOfOrder,
    #[error("an image before the last one was complete")]
    PreviousIncomplete,
    #[error("an image without bytes")]
    Empty,
    #[error("another image at a place that is not acknowledged yet")]
    PlaceReused,
    #[error("a chunk without an image")]
    ChunkWithoutHead,
    #[error("a chunk of another image")]
    ChunkOfOtherImage,
    #[error("more bytes than permitted")]
    CreditExceeded,
    #[error("a chunk out of place")]
    ChunkMisplaced,
    #[error("a chunk that overlaps earlier ones")]
    ChunkOverlaps,
}

type Actions = Vec<SessionAction<InboxEvent>>;

impl InboxSession {
    /// A session of the receiver `name`, not yet started. If `inbox` is given and the name has another one, the session
    /// fails.
    pub fn new(options: SessionOptions, name: &str, inbox: Option<InboxId>) -> Result<InboxSession, NameError> {
        check_name(name)?;
        Ok(InboxSession {
            connector: NodeConnector::new(&options, true),
            name: name.to_owned(),
            phase: InboxPhase::Idle,
            inbox,
            delivered: BTreeMap::new(),
            stored_upto: InboxSeq(0),
            partial: None,
            ack_sent_upto: InboxSeq(0),
            ack_sent_at: Timestamp::ZERO,
            pinged_at: Timestamp::ZERO,
            acked_upto: InboxSeq(0),
            incoming: None,
            next_seq: InboxSeq(0),
            credit: 0,
            received: 0,
            unknown_since: None,
            not_home_replies: 0,
            end: EndQuery::new(),
            is_claim_only: false,
        })
    }

    /// Makes the session take no images. It still supersedes the previous receiver, and is superseded by a newer one.
    pub(crate) fn without_images(self) -> InboxSession {
        InboxSession { is_claim_only: true, ..self }
    }

    /// Takes one input, and appends any number of actions in the order in which they must be carried out.
    pub fn step(&mut self, now: Timestamp, input: InboxInput, actions: &mut Vec<SessionAction<InboxEvent>>) {
        match input {
            InboxInput::Start if self.phase == InboxPhase::Idle => self.phase = InboxPhase::Closed,
            InboxInput::Start | InboxInput::Tick => {}
            InboxInput::Stored(seq) => self.on_stored(seq),
            InboxInput::AlreadyStored(seq) => self.on_had(seq),
            InboxInput::Lost(seq) => self.on_lost(now, seq, actions),
            InboxInput::AskCaughtUp => self.end.want(),
            InboxInput::Reopen => self.reopen(now, actions),
            InboxInput::Connection(input) => {
                let event = self.connector.on_input(now, input, actions);
                self.on_connector_event(now, event, actions);
            }
        }
        if matches!(self.phase, InboxPhase::Idle | InboxPhase::Failed) {
            return;
        }
        if let InboxPhase::Asked { at } = self.phase
            && now >= self.connector.due_at(at, REQUEST_RETRY)
        {
            self.connector.note_refusal(Refusal::NotReady, "the node does not open the inbox");
            self.fail_over(now, actions);
        }
        if self.connector.leave_slow_node(now, actions) {
            self.on_down();
        }
        self.acknowledge(now, actions);
        self.end.on_done(self.ack_sent_upto.max(self.acked_upto));
        self.grant_credit(actions);
        self.ping_while_receiving(now, actions);
        self.ask_end(now, actions);
        let event = self.connector.advance(now, Some(&self.name), actions);
        self.on_connector_event(now, event, actions);
    }

    /// When `InboxInput::Tick` is due, if at all.
    pub fn wake_at(&self) -> Option<Timestamp> {
        let mut due = self.connector.wake_at();
        if self.phase == InboxPhase::Open {
            due = due.min(self.end.wake_at().unwrap_or(Timestamp::MAX));
        }
        match self.phase {
            InboxPhase::Idle | InboxPhase::Failed => None,
            InboxPhase::Asked { at } => Some(due.min(self.connector.due_at(at, REQUEST_RETRY))),
            InboxPhase::Open if self.ready_upto() > self.ack_sent_upto => Some(due.min(self.ack_sent_at + ACK_GAP)),
            _ => Some(due),
        }
    }

    /// Everything up to here is durable with the user.
    pub(crate) fn stored_upto(&self) -> InboxSeq {
        self.stored_upto
    }

    /// Images that are stored, but whose acknowledgement is not committed.
    pub fn unconfirmed(&self) -> u64 {
        self.ready_upto().0.saturating_sub(self.acked_upto.0)
    }

    /// Acknowledgements up to here are committed, as far as the connected home knows.
    pub fn acked_upto(&self) -> InboxSeq {
        self.acked_upto
    }

    /// Whether the inbox is open at its home.
    pub fn is_open(&self) -> bool {
        self.phase == InboxPhase::Open
    }

    /// Whether `reply` brings nothing new: it is no delivery, or delivers an image that the user has.
    pub(crate) fn is_redundant(&self, reply: &ClientReply) -> bool {
        match reply {
            ClientReply::Head(head) => self.has(head),
            ClientReply::Chunk { .. } => self.incoming.is_some_and(|incoming| incoming.skip),
            _ => true,
        }
    }

    /// Whether all images are stored and acknowledged that any node accepted for this receiver before the first
    /// `InboxInput::AskCaughtUp` that is not answered yet. Asking costs a log record. Never true while the home reaches
    /// no majority.
    pub fn is_caught_up(&self) -> bool {
        self.end.is_reached()
    }

    /// The last problem with each node.
    pub fn last_errors(&self) -> AddressErrors {
        self.connector.last_errors()
    }

    fn on_connector_event(&mut self, now: Timestamp, event: ConnectorEvent, actions: &mut Actions) {
        match event {
            ConnectorEvent::Nothing => {}
            ConnectorEvent::Established(_) => self.on_up(now, actions),
            ConnectorEvent::Down => self.on_down(),
            ConnectorEvent::Reply(reply, body) => self.on_reply(now, reply, body, actions),
            ConnectorEvent::Fatal(failure) => self.fail(failure, actions),
        }
    }

    fn on_up(&mut self, now: Timestamp, actions: &mut Actions) {
        if self.connector.is_away_from_home(now, &self.name) {
            self.connector.switch_node(now, actions);
            return;
        }
        let connection = self.connector.up().expect("the line just came up").connection;
        self.credit = if self.is_claim_only { 0 } else { INBOX_CREDIT_BYTES };
        self.received = 0;
        self.phase = InboxPhase::Asked { at: now };
        let (resume_seq, resume_from) =
            self.partial.as_ref().map_or((InboxSeq(0), 0), |partial| (partial.head.seq, partial.end));
        let name = self.name.clone();
        let request = ClientRequest::OpenInbox { name, credit: self.credit, resume_seq, resume_from };
        actions.push(SessionAction::Send { connection, request });
    }

    fn on_down(&mut self) {
        self.incoming = None;
        self.phase = InboxPhase::Closed;
        self.end.on_down();
    }

    fn on_reply(&mut self, now: Timestamp, reply: ClientReply, body: Option<BodyFacts>, actions: &mut Actions) {
        let open = self.phase == InboxPhase::Open;
        let verdict = match reply {
            ClientReply::InboxOpened { inbox, acked_upto } if matches!(self.phase, InboxPhase::Asked { .. }) => {
                self.on_opened(inbox, acked_upto, actions);
                Ok(())
            }
            ClientReply::Head(head) if open => self.on_head(head, actions),
            ClientReply::Chunk { inbox, seq, offset, .. } if open => {
                self.on_chunk(now, inbox, seq, offset, body, actions)
            }
            ClientReply::Acked { inbox, upto } if open && Some(inbox) == self.inbox => {
                if upto > self.acked_upto && upto <= self.stored_upto {
                    self.acked_upto = upto;
                    actions.push(SessionAction::Event(InboxEvent::Acked { upto }));
                }
                Ok(())
            }
            ClientReply::InboxEnd { request, last } => {
                self.end.on_answer(request, last);
                Ok(())
            }
            ClientReply::Failure { request, refusal, text } => {
                match request {
                    Some(request) if self.end.on_refused(now, request) => {
                        self.connector.note_refusal(refusal, &text);
                    }
                    _ => self.on_failure(now, refusal, text, actions),
                }
                Ok(())
            }
            ClientReply::Head(_) | ClientReply::Chunk { .. } => Err(DeliveryError::NotOpen),
            // Nothing waits for these replies in this phase, or they are of another inbox.
            ClientReply::InboxOpened { .. } | ClientReply::Acked { .. } => Ok(()),
            replies_of!(connector, sender, requests) => Ok(()),
        };
        if let Err(error) = verdict {
            self.connector.note_refusal(Refusal::BadRequest, &error.to_string());
            self.fail_over(now, actions);
        }
    }

    fn on_opened(&mut self, inbox: InboxId, acked_upto: InboxSeq, actions: &mut Actions) {
        let expected = *self.inbox.get_or_insert(inbox);
        if expected != inbox {
            self.fail(SessionFailure::InboxChanged { expected, found: inbox }, actions);
            return;
        }
        self.next_seq = InboxSeq(acked_upto.0 + 1);
        self.ack_sent_upto = acked_upto;
        self.acked_upto = acked_upto;
        // The home delivers nothing that is acknowledged, whoever stored it.
        self.stored_upto = self.stored_upto.max(acked_upto);
        self.advance_stored();
        if self.partial.as_ref().is_some_and(|partial| partial.head.seq <= acked_upto) {
            self.abort(actions);
        }
        self.phase = InboxPhase::Open;
        self.unknown_since = None;
        self.not_home_replies = 0;
        self.connector.on_success();
        actions.push(SessionAction::Event(InboxEvent::Opened { inbox, acked_upto }));
    }

    fn on_head(&mut self, head: ImageHead, actions: &mut Actions) -> Result<(), DeliveryError> {
        if Some(head.inbox) != self.inbox {
            return Err(DeliveryError::OtherInbox);
        }
        if head.is_damaged && self.incoming.is_some_and(|incoming| incoming.seq == head.seq) {
            // The last copy was lost while its chunks were being sent.
            self.incoming = None;
            self.next_seq = head.seq;
        }
        if head.seq != self.next_seq {
            return Err(DeliveryError::OutOfOrder);
        }
        if self.is_incoming() {
            return Err(DeliveryError::PreviousIncomplete);
        }
        if head.fingerprint.length == 0 {
            return Err(DeliveryError::Empty);
        }
        let skip = self.has(&head);
        if !skip {
            self.forget(head.seq)?;
        }
        self.next_seq = InboxSeq(head.seq.0 + 1);
        if head.is_damaged {
            if !skip {
                self.abort(actions);
                self.delivered.insert(head.seq, ReceivedImage::new(&head));
                actions.push(SessionAction::Event(InboxEvent::Damaged { head: Box::new(head) }));
            }
            return Ok(());
        }
        let seq = head.seq;
        let length = head.fingerprint.length;
        self.incoming = Some(IncomingImage { seq, length, end: 0, begun: false, skip });
        if skip || self.partial.as_ref().is_some_and(|partial| *partial.head == head) {
            return Ok(());
        }
        self.abort(actions);
        let head = Box::new(head);
        actions.push(SessionAction::Event(InboxEvent::Begin { head: head.clone() }));
        self.partial = Some(PartialImage { head, end: 0, crc64: CRC64_EMPTY });
        Ok(())
    }

    /// Forgets what the user had at a place that now has another image: the cluster was restored from an older copy.
    fn forget(&mut self, seq: InboxSeq) -> Result<(), DeliveryError> {
        if self.delivered.get(&seq).is_some_and(|delivered| !delivered.is_stored) {
            // When the user reports the old image as stored, that would count for the new one.
            return Err(DeliveryError::PlaceReused);
        }
        self.delivered.remove(&seq);
        self.stored_upto = self.stored_upto.min(InboxSeq(seq.0 - 1));
        self.acked_upto = self.acked_upto.min(self.stored_upto);
        Ok(())
    }

    fn on_chunk(
        &mut self,
        now: Timestamp,
        inbox: InboxId,
        seq: InboxSeq,
        offset: u64,
        body: Option<BodyFacts>,
        actions: &mut Actions,
    ) -> Result<(), DeliveryError> {
        let (Some(incoming), Some(body)) = (&mut self.incoming, body) else {
            return Err(DeliveryError::ChunkWithoutHead);
        };
        if Some(inbox) != self.inbox || seq != incoming.seq {
            return Err(DeliveryError::ChunkOfOtherImage);
        }
        self.received = self.received.saturating_add(body.length);
        if self.received > self.credit {
            return Err(DeliveryError::CreditExceeded);
        }
        // The home may resume where this receiver stopped, or start over.
        let held = self.partial.as_ref().filter(|partial| partial.head.seq == seq).map_or(0, |partial| partial.end);
        let in_place = if incoming.begun { offset == incoming.end } else { offset == 0 || offset == held };
        if !in_place || body.length > incoming.length.saturating_sub(offset) {
            return Err(DeliveryError::ChunkMisplaced);
        }
        incoming.begun = true;
        incoming.end = offset + body.length;
        let whole = incoming.end == incoming.length;
        let skip = incoming.skip;
        if whole {
            self.incoming = None;
        }
        if skip {
            return Ok(());
        }
        let partial = self.partial.as_mut().expect("an image that is not skipped has its partial");
        if offset + body.length <= partial.end {
            return Ok(()); // Came before the connection broke.
        }
        if offset != partial.end {
            return Err(DeliveryError::ChunkOverlaps);
        }
        partial.crc64 = crc64_combine(partial.crc64, body.crc64, body.length);
        partial.end += body.length;
        actions.push(SessionAction::Event(InboxEvent::Write { seq, offset }));
        if whole {
            self.on_whole(now, actions);
        }
        Ok(())
    }

    /// The user has all bytes of the image. Finishes it, or throws it away if its checksum is wrong.
    fn on_whole(&mut self, now: Timestamp, actions: &mut Actions) {
        let partial = self.partial.take().expect("the caller just wrote its last byte");
        let seq = partial.head.seq;
        let expected = partial.head.fingerprint.checksum;
        let found = partial.crc64;
        assert_eq!(partial.end, partial.head.fingerprint.length, "the last byte of {seq} was written");
        if expected == found {
            self.delivered.insert(seq, ReceivedImage::new(&partial.head));
            actions.push(SessionAction::Event(InboxEvent::Finish { seq }));
            return;
        }
        actions.push(SessionAction::Event(InboxEvent::Corrupt { seq, expected, found }));
        actions.push(SessionAction::Event(InboxEvent::Abort { seq }));
        self.connector.note_refusal(Refusal::NotHeld, "the image arrived with a wrong checksum");
        self.fail_over(now, actions);
    }

    fn on_had(&mut self, seq: InboxSeq) {
        if let Some(partial) = self.partial.take_if(|partial| partial.head.seq == seq) {
            self.delivered.insert(seq, ReceivedImage::new(&partial.head));
            if let Some(incoming) = self.incoming.as_mut().filter(|incoming| incoming.seq == seq) {
                incoming.skip = true;
            }
        }
        self.on_stored(seq);
    }

    fn on_stored(&mut self, seq: InboxSeq) {
        if let Some(delivered) = self.delivered.get_mut(&seq) {
            delivered.is_stored = true;
            self.advance_stored();
        }
    }

    /// Reconnects, since the home delivers an image again only on a new connection.
    fn on_lost(&mut self, now: Timestamp, seq: InboxSeq, actions: &mut Actions) {
        let partly = self.partial.take_if(|partial| partial.head.seq == seq).is_some();
        let wholly = self.delivered.get(&seq).is_some_and(|delivered| !delivered.is_stored)
            && self.delivered.remove(&seq).is_some();
        if partly || wholly {
            self.reopen(now, actions);
        }
    }

    fn reopen(&mut self, now: Timestamp, actions: &mut Actions) {
        if self.connector.up().is_some() {
            self.connector.switch_node(now, actions);
            self.on_down();
        }
    }

    fn on_failure(&mut self, now: Timestamp, refusal: Refusal, text: String, actions: &mut Actions) {
        if refusal == Refusal::NotHome && self.connector.is_at_home(&self.name) {
            // By the newest `HomeInfo` this node is the home. It refuses because it has no contact with a leader, so
            // only other nodes can know whether it was replaced.
            self.connector.note_refusal(Refusal::NoLeader, "the receiver's node has no contact with a leader");
            self.fail_over(now, actions);
            return;
        }
        self.connector.note_refusal(refusal, &text);
        match refusal {
            Refusal::Superseded => self.fail(SessionFailure::Superseded { text }, actions),
            Refusal::UnknownReceiver => {
                let since = *self.unknown_since.get_or_insert(now);
                if now - since >= UNKNOWN_RECEIVER_GRACE {
                    self.fail(SessionFailure::UnknownReceiver { name: self.name.clone() }, actions);
                } else {
                    self.fail_over(now, actions);
                }
            }
            _ if refusal.is_transient() => {
                let name = self.name.clone();
                // By a newer `HomeInfo` the home may be elsewhere: go there at once. Otherwise wait until the ring
                // changes.
                if self.connector.is_away_from_home(now, &name) {
                    self.connector.switch_node(now, actions);
                    self.on_down();
                } else if refusal == Refusal::NotHome {
                    // It is not this node's fault that the home does not answer.
                    self.not_home_replies = self.not_home_replies.saturating_add(1);
                    if self.not_home_replies > 1 {
                        self.connector.on_not_handed_over();
                    }
                    let wait = self.connector.delay(self.not_home_replies).min(HOME_POLL_MAX);
                    self.connector.pause(now, wait, actions);
                    self.on_down();
                } else {
                    self.fail_over(now, actions);
                }
            }
            _ => {
                let address = self.connector.up().map(|up| up.address.clone()).unwrap_or_default();
                self.fail(SessionFailure::Refused { address, refusal, text }, actions);
            }
        }
    }

    /// Acknowledges what became durable, at most once in `ACK_GAP`.
    fn acknowledge(&mut self, now: Timestamp, actions: &mut Actions) {
        let Some(connection) = self.open_connection() else { return };
        let Some(inbox) = self.inbox else { return };
        let upto = self.ready_upto();
        if upto <= self.ack_sent_upto || now < self.ack_sent_at + ACK_GAP {
            return;
        }
        actions.push(SessionAction::Send { connection, request: ClientRequest::Ack { inbox, upto } });
        self.ack_sent_upto = upto;
        self.ack_sent_at = now;
    }

    /// The connector pings only a quiet node, so on a thin link the home would hear nothing during a large image.
    fn ping_while_receiving(&mut self, now: Timestamp, actions: &mut Actions) {
        let Some(connection) = self.open_connection().filter(|_| self.incoming.is_some()) else {
            self.pinged_at = now;
            return;
        };
        if now >= self.pinged_at.max(self.ack_sent_at) + RECEIVER_PING_INTERVAL {
            self.pinged_at = now;
            actions.push(SessionAction::Send { connection, request: ClientRequest::Ping });
        }
    }

    /// The connection on which the inbox is open.
    fn open_connection(&self) -> Option<ConnectionId> {
        if self.phase == InboxPhase::Open { Some(self.connector.up()?.connection) } else { None }
    }

    fn ask_end(&mut self, now: Timestamp, actions: &mut Actions) {
        let Some(connection) = self.open_connection() else { return };
        actions.extend(self.end.ask(now).map(|request| SessionAction::Send { connection, request }));
    }

    /// Everything up to here is stored, and this connection's `Head`s named the same images.
    fn ready_upto(&self) -> InboxSeq {
        self.stored_upto.min(InboxSeq(self.next_seq.0.saturating_sub(1)))
    }

    /// Whether chunks of an image are still due. The home need not send the rest of an image that was stored before and
    /// is acknowledged on this connection.
    fn is_incoming(&self) -> bool {
        self.incoming.is_some_and(|incoming| !incoming.skip || incoming.seq > self.ack_sent_upto)
    }

    /// Raises the credit in steps, unless too many images wait to be stored.
    fn grant_credit(&mut self, actions: &mut Actions) {
        let Some(connection) = self.open_connection() else { return };
        let credit = self.received.saturating_add(INBOX_CREDIT_BYTES);
        if self.is_claim_only || credit < self.credit + INBOX_CREDIT_STEP_BYTES {
            return;
        }
        let beyond = self.delivered.range(InboxSeq(self.stored_upto.0 + 1)..);
        if beyond.filter(|(_, delivered)| !delivered.is_stored).count() >= INBOX_UNSTORED_MAX {
            return;
        }
        self.credit = credit;
        actions.push(SessionAction::Send { connection, request: ClientRequest::InboxCredit { credit } });
    }

    fn fail_over(&mut self, now: Timestamp, actions: &mut Actions) {
        self.connector.fail_over(now, actions);
        self.on_down();
    }

    fn fail(&mut self, failure: SessionFailure, actions: &mut Actions) {
        self.abort(actions);
        self.connector.stop(actions);
        self.on_down();
        self.phase = InboxPhase::Failed;
        actions.push(SessionAction::Event(InboxEvent::Failed(failure)));
    }

    fn abort(&mut self, actions: &mut Actions) {
        if let Some(partial) = self.partial.take() {
            actions.push(SessionAction::Event(InboxEvent::Abort { seq: partial.head.seq }));
        }
    }

    /// Whether the user has exactly this image.
    fn has(&self, head: &ImageHead) -> bool {
        let delivered = self.delivered.get(&head.seq);
        delivered.is_some_and(|delivered| (delivered.image, delivered.fingerprint) == (head.image, head.fingerprint))
    }

    /// Advances `stored_upto` to the last durable image before a gap, and forgets images that will hardly come again.
    fn advance_stored(&mut self) {
        while self.delivered.get(&InboxSeq(self.stored_upto.0 + 1)).is_some_and(|delivered| delivered.is_stored) {
            self.stored_upto = InboxSeq(self.stored_upto.0 + 1);
        }
        assert!(self.acked_upto <= self.stored_upto, "acked {} stored {}", self.acked_upto, self.stored_upto);
        while self.delivered.len() as u64 > INBOX_RECORD_PLACES
            && self.delivered.first_key_value().is_some_and(|(seq, _)| *seq <= self.acked_upto)
        {
            self.delivered.pop_first();
        }
    }
}
