//! The sans-I/O session of a sender: from a submitted image to its outcome, whatever node or connection fails on the
//! way.
//!
//! - The session is opened once (a log record). Each image gets the next sequence when its turn comes and keeps it for
//!   ever, so a retry at any node has the same id.
//! - An image with an idempotency key has a session of its own, on the same connection. To keep the order, it names the
//!   unfinished one before it (`Begin::after`), and is announced again if that one fails.
//! - A new image's `Begin` and bytes are sent together. A repeated `Begin` waits for the answer, which says where to
//!   resume. Body bytes obey the credit of the connection, and new images wait while earlier ones queue (`window`).
//! - Small images that wait together make their first attempt in one frame (`bundling`).
//! - After a transient refusal or a lost connection the image is tried again, after a wait and if need be at another
//!   node. A permanent refusal, or `stall_timeout`, ends it. If the cluster no longer knows the session, the session
//!   fails: an image never gets a second id.
//! - On a slow network a window of bytes takes minutes, and every later message waits behind it. So bytes that have
//!   become useless are dropped with their connection, and none are sent while an earlier image still has to be begun
//!   again.
//!
//! Invariants: `low_water <= every own sequence in flight < next_sequence <= low_water + SESSION_WINDOW`; `spent <=
//! credit`; an image in flight is in `sendable` exactly if it has a next chunk.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use proto::bundles::{AcceptedBundle, Bundle, BundledImage};
use proto::client::{Begin, ClientReply, ClientRequest};
use proto::description::{Description, Details};
use proto::ids::{ClusterId, Holder, ImageId, LogIndex, RequestId, Sequence, SessionId};
use proto::limits::{CHUNK_BYTES_MAX, RECEIVERS_MAX, SESSION_WINDOW};
use proto::links::inbox_for;
use proto::name::{NameError, check_file_name, check_name, check_receiver};
use proto::refusal::Refusal;
use proto::time::Timestamp;

use crate::connecting::actions::{
    ConnectionId, RequestKey, Routing, SessionAction, SessionFailure, SessionOptions, Welcome,
};
use crate::connecting::address_errors::AddressErrors;
use crate::connecting::connector::{ConnectorEvent, NodeConnector};
use crate::error::may_clear_up;
use crate::limits::{
    ASK_AFTER, IMAGES_SUBMITTED_MAX, MOVE_AFTER, MOVE_FOR_BYTES, REFUSALS_PER_NODE_MAX, REQUEST_RETRY,
    SENDER_QUIET_TICK, SENDER_TICK, SESSION_OPENS_FIRST, WINDOW_FIRST_IMAGES,
};
use crate::replies_of;
use crate::sending::bundling::{Departure, QueuedImage, Refill, departure};
use crate::sending::events::{ImageJob, KeyedId, PoolInput, SenderEvent, SenderInput};
use crate::sending::in_flight::{InFlight, ProgressChange, SendStage};
use crate::sending::session_opens::{SessionOpen, SessionOpens};
use crate::sending::window::SendWindow;

/// The sans-I/O session of a sender: one connection, one session of the cluster, many images in flight.
#[derive(Debug)]
pub struct SenderSession {
    connector: NodeConnector,
    routing: Routing,
    /// The first receiver of the image that was submitted last.
    receiver_last: String,
    receiver_since: Timestamp,
    sender: String,
    /// `SessionOptions::session_key`, by which the cluster finds this session. It is unrelated to a `RequestKey`, the
    /// caller's handle for one submitted image.
    session_secret: u128,
    /// An earlier sender may have used the same secret, as when a command is run again with the same idempotency key.
    is_repeated: bool,
    /// The last sequence for which that earlier sender got an outcome. The first image asks for that outcome.
    prior_sequence: Option<Sequence>,
    /// How long an image may go without progress before it is given up.
    stall_timeout: Option<Duration>,
    phase: SenderPhase,
    /// See `make_strict`.
    is_strict: bool,
    is_halted: bool,
    session_opens: SessionOpens,
    waiting: VecDeque<QueuedImage>,
    flights: BTreeMap<SendOrder, InFlight>,
    /// Where each image is in `flights`.
    orders: BTreeMap<ImageId, SendOrder>,
    sendable: BTreeSet<SendOrder>,
    next_order: SendOrder,
    /// All unfinished images; `None` for those still in `waiting`.
    keys: BTreeMap<RequestKey, Option<SendOrder>>,
    next_sequence: Sequence,
    window: Option<SendWindow>,
    credit: u64,
    spent: u64,
    image_bytes_max: u64,
    /// See `forgo_bundles`.
    sends_bundles: bool,
    /// Set while the first waiting image waits for others to join its bundle.
    linger_until: Option<Timestamp>,
    /// While successors of accepted images are awaited: how many that bundle lacks.
    lacking: usize,
    refill: Refill,
    /// Images accepted on this connection.
    accepted_here: u64,
    accepted_at: Timestamp,
    progressed_at: Timestamp,
    credit_at: Timestamp,
    /// No image pauses beyond this time.
    retries_end: Timestamp,
    tick_at: Timestamp,
}

/// The order in which images were begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SendOrder(u64);

/// How far the session itself is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SenderPhase {
    /// Before `Start`.
    Idle,
    /// No session yet.
    Opening,
    /// The session is open.
    Open(SessionId),
    /// Ended.
    Failed,
}

type Actions = Vec<SessionAction<SenderEvent>>;

impl SenderSession {
    /// A session of `sender`, not yet started.
    pub fn new(options: SessionOptions, sender: &str) -> Result<SenderSession, NameError> {
        check_name(sender)?;
        Ok(SenderSession {
            connector: NodeConnector::new(&options, false).for_images(),
            routing: options.routing,
            receiver_last: String::new(),
            receiver_since: Timestamp::ZERO,
            sender: sender.to_owned(),
            session_secret: options.session_key,
            is_repeated: options.is_repeated,
            prior_sequence: None,
            stall_timeout: options.deadline,
            phase: SenderPhase::Idle,
            is_strict: false,
            is_halted: false,
            session_opens: SessionOpens::default(),
            waiting: VecDeque::new(),
            flights: BTreeMap::new(),
            orders: BTreeMap::new(),
            sendable: BTreeSet::new(),
            next_order: SendOrder(0),
            keys: BTreeMap::new(),
            next_sequence: Sequence(1),
            window: Some(SendWindow::new(WINDOW_FIRST_IMAGES, SESSION_WINDOW)),
            credit: 0,
            spent: 0,
            image_bytes_max: u64::MAX,
            sends_bundles: true,
            linger_until: None,
            lacking: 0,
            refill: Refill::default(),
            accepted_here: 0,
            accepted_at: Timestamp::ZERO,
            progressed_at: Timestamp::ZERO,
            credit_at: Timestamp::ZERO,
            retries_end: Timestamp::ZERO,
            tick_at: Timestamp::MAX,
        })
    }

    /// Sends every image alone, as on a slow network. For the simulator and tests, which cover both ways.
    pub fn forgo_bundles(&mut self) {
        self.sends_bundles = false;
    }

    /// Takes one input, and appends any number of actions in the order in which they must be carried out.
    pub fn step(&mut self, now: Timestamp, input: SenderInput, actions: &mut Vec<SessionAction<SenderEvent>>) {
        self.take(now, input, actions);
        self.turn(now, actions);
    }

    /// The first half of `step`. After several inputs, one `turn` sends their images together.
    pub fn take(&mut self, now: Timestamp, input: SenderInput, actions: &mut Vec<SessionAction<SenderEvent>>) {
        match input {
            SenderInput::Start if self.phase == SenderPhase::Idle => {
                self.phase = SenderPhase::Opening;
                self.open(now, None, self.session_secret);
                self.progressed_at = now;
            }
            SenderInput::Start => {}
            SenderInput::Tick => self.tick_at = now,
            SenderInput::Submit { job, details, keyed, input } => {
                self.on_submit(now, job, details, keyed, input, actions)
            }
            SenderInput::OpenKey { key, secret } => match self.submit_refusal() {
                Some((refusal, text)) => {
                    actions.push(SessionAction::Event(SenderEvent::Refused { key, refusal, text }))
                }
                None => self.open(now, Some(key), secret),
            },
            SenderInput::Withdraw { key, unsent } => {
                self.spent -= unsent; // No node will give credit back for what it never got.
                self.on_withdraw(now, key);
            }
            SenderInput::Connection(input) => {
                let event = self.connector.on_input(now, input, actions);
                self.on_connector_event(now, event, actions);
            }
        }
    }

    /// The second half of `step`: does what the inputs have made due. It must follow before the caller waits.
    pub fn turn(&mut self, now: Timestamp, actions: &mut Vec<SessionAction<SenderEvent>>) {
        if matches!(self.phase, SenderPhase::Idle | SenderPhase::Failed) {
            return;
        }
        if now >= self.tick_at {
            self.on_tick(now, actions);
        }
        self.ask_for_sessions(now, actions);
        let may_begin = self.ensure_best_node(now, actions);
        self.pump(now, may_begin, actions);
        let client = self.next_receiver();
        let event = self.connector.advance(now, client.as_deref(), actions);
        self.on_connector_event(now, event, actions);
        self.schedule(now);
    }

    /// When `SenderInput::Tick` is due, if at all.
    pub fn wake_at(&self) -> Option<Timestamp> {
        match self.phase {
            SenderPhase::Idle | SenderPhase::Failed => None,
            _ => Some(self.tick_at.min(self.connector.wake_at()).min(self.linger_until.unwrap_or(Timestamp::MAX))),
        }
    }

    /// How many small images may be submitted before the session has something to do. If that is any, `wake_at` is at
    /// most `BUNDLE_REFILL` away.
    pub(crate) fn images_expected(&self) -> usize {
        self.lacking.saturating_sub(1)
    }

    /// Largest image that the cluster accepts; `u64::MAX` until a node has told it.
    pub fn image_bytes_max(&self) -> u64 {
        self.image_bytes_max
    }

    /// When bytes last moved on a slow network; 0 if the network was never slow.
    pub(crate) fn last_bytes_at(&self) -> Timestamp {
        self.connector.last_bytes_at()
    }

    /// Images submitted and not finished.
    pub fn unfinished(&self) -> usize {
        self.keys.len()
    }

    /// The cluster's session, once it is open.
    pub fn session(&self) -> Option<SessionId> {
        match self.phase {
            SenderPhase::Open(session) => Some(session),
            _ => None,
        }
    }

    /// The last message of a sender that has nothing under way: the cluster may forget its session. A session for a
    /// user's idempotency key is kept.
    pub fn end(&self) -> Option<(ConnectionId, ClientRequest)> {
        if !self.keys.is_empty() || self.is_repeated {
            return None;
        }
        let session = self.session()?;
        let up = self.connector.up()?;
        Some((up.connection, ClientRequest::EndSession { session, key: self.session_secret }))
    }

    /// The cluster; unknown until it has answered.
    pub(crate) fn cluster(&self) -> ClusterId {
        self.connector.cluster()
    }

    /// Whether its session is open, and nothing is under way.
    pub(crate) fn is_idle(&self) -> bool {
        self.session().is_some() && self.keys.is_empty() && self.session_opens.count() == 0
    }

    /// Leaves its session, and opens one in that cluster. It must be idle.
    pub(crate) fn move_to(&mut self, now: Timestamp, cluster: ClusterId, actions: &mut Actions) {
        assert!(self.is_idle(), "{} images are unfinished in phase {:?}", self.keys.len(), self.phase);
        actions.extend(self.end().map(|(connection, request)| SessionAction::Send { connection, request }));
        self.connector.move_to(now, cluster, actions);
        self.phase = SenderPhase::Opening;
        self.next_sequence = Sequence(1);
        self.prior_sequence = None;
        self.progressed_at = now;
        self.open(now, None, self.session_secret);
    }

    /// From now on, if an image with an idempotency key is refused for a reason that may clear up, such as a full
    /// inbox, all later images are given up, so that none overtakes it.
    pub(crate) fn make_strict(&mut self) {
        self.is_strict = true;
    }

    /// An image has failed before it got an id. A strict session takes no later one.
    pub(crate) fn on_key_failed(&mut self) {
        self.is_halted |= self.is_strict;
    }

    /// The connection, if it is up.
    pub(crate) fn connection(&self) -> Option<ConnectionId> {
        self.connector.up().map(|up| up.connection)
    }

    /// The last problem with each node.
    pub fn last_errors(&self) -> AddressErrors {
        self.connector.last_errors()
    }

    /// For tests and simulators: the invariants that cost a scan.
    pub fn check_invariants(&self) {
        let low = self.low_water();
        assert!(self.spent <= self.credit || self.connector.up().is_none(), "spent {} of {}", self.spent, self.credit);
        assert!(self.next_sequence.0 - low.0 <= SESSION_WINDOW, "low {low} next {}", self.next_sequence);
        assert_eq!(self.keys.len(), self.flights.len() + self.waiting.len());
        assert_eq!(self.orders.len(), self.flights.len());
        for (order, flight) in &self.flights {
            assert!(flight.keyed.is_some() || flight.image.sequence < self.next_sequence);
            assert_eq!(self.keys.get(&flight.job.key), Some(&Some(*order)));
            assert_eq!(self.orders.get(&flight.image), Some(order));
            let has_next = !flight.has_prior_outcome && flight.next_chunk().is_some();
            assert_eq!(self.sendable.contains(order), has_next, "{flight:?}");
        }
    }

    /// For tests and simulators: turns congestion control off.
    #[doc(hidden)]
    pub fn ignore_queues(&mut self) {
        self.window = None;
    }

    /// Why nothing more can be submitted.
    fn submit_refusal(&self) -> Option<(Refusal, String)> {
        if self.phase == SenderPhase::Failed {
            return Some((Refusal::SessionUnknown, "the session has ended: open a new one".to_owned()));
        }
        if self.is_halted {
            return Some((Refusal::Busy, "an earlier image must be sent again first, by a new sender".to_owned()));
        }
        if self.keys.len().max(self.session_opens.count()) >= IMAGES_SUBMITTED_MAX {
            return Some((Refusal::Busy, format!("{IMAGES_SUBMITTED_MAX} images wait already")));
        }
        None
    }

    fn on_submit(
        &mut self,
        now: Timestamp,
        job: ImageJob,
        details: Details,
        keyed: Option<KeyedId>,
        input: Option<PoolInput>,
        actions: &mut Actions,
    ) {
        if self.keys.contains_key(&job.key) {
            return; // Only the first submission under a key counts.
        }
        let refusal = self.submit_refusal().or_else(|| validate_job(&job));
        let describe =
            || Description::new(&job.name, details).map_err(|error| (Refusal::NameInvalid, error.to_string()));
        match refusal.map_or_else(describe, Err) {
            Ok(description) => {
                self.keys.insert(job.key, None);
                let is_usual = self.receiver_last.is_empty() || self.receiver_last == job.receivers[0];
                if self.receiver_last != job.receivers[0] {
                    self.receiver_last.clone_from(&job.receivers[0]);
                    self.receiver_since = now;
                }
                let is_worth_moving = is_usual || job.fingerprint.length >= MOVE_FOR_BYTES;
                self.waiting.push_back(QueuedImage { job, description, keyed, input, since: now, is_worth_moving });
            }
            Err((refusal, text)) => {
                actions.push(SessionAction::Event(SenderEvent::Refused { key: job.key, refusal, text }))
            }
        }
    }

    fn on_withdraw(&mut self, now: Timestamp, key: RequestKey) {
        match self.keys.get(&key).copied() {
            None => {}
            Some(None) => {
                self.keys.remove(&key);
                self.waiting.retain(|waiting| waiting.job.key != key);
            }
            Some(Some(order)) => drop(self.abandon(now, order)),
        }
    }

    fn on_connector_event(&mut self, now: Timestamp, event: ConnectorEvent, actions: &mut Actions) {
        match event {
            ConnectorEvent::Nothing => {}
            ConnectorEvent::Established(welcome) => self.on_up(now, &welcome, actions),
            ConnectorEvent::Down => self.on_down(now),
            ConnectorEvent::Reply(reply, _) => self.on_reply(now, reply, actions),
            ConnectorEvent::Fatal(failure) => self.fail(failure, actions),
        }
    }

    fn on_up(&mut self, now: Timestamp, welcome: &Welcome, actions: &mut Actions) {
        self.credit = welcome.credit;
        self.spent = 0;
        self.credit_at = now;
        self.image_bytes_max = welcome.image_bytes_max;
        self.accepted_here = 0;
        self.accepted_at = now;
        self.retries_end = self.retries_end.max(now); // A pause may have ended while there was no connection.
        let parked = |flight: &InFlight| flight.stage() == SendStage::AwaitingConnection;
        let again: Vec<SendOrder> =
            self.flights.iter().filter(|(_, flight)| parked(flight)).map(|(order, _)| *order).collect();
        for order in again {
            self.begin_again(now, order, actions);
        }
    }

    fn on_down(&mut self, now: Timestamp) {
        self.sendable.clear();
        for flight in self.flights.values_mut() {
            // A pausing image keeps its pause: it begins again on the connection that is up then.
            if matches!(flight.stage(), SendStage::Asking | SendStage::Sending) {
                flight.become_stage(SendStage::AwaitingConnection, now);
            }
        }
        self.session_opens.ask_again();
    }

    fn on_reply(&mut self, now: Timestamp, reply: ClientReply, actions: &mut Actions) {
        match reply {
            ClientReply::Credit { credit } => {
                self.credit = self.credit.max(credit);
                self.credit_at = now;
            }
            ClientReply::SessionOpened { request, session, next, accepted } => {
                self.on_session_opened(now, request, session, next, accepted, actions);
            }
            ClientReply::BeginReply { image, resume_from } => {
                let is_wasted = self.is_wasting(image, resume_from);
                self.apply_progress(now, image, actions, |flight| flight.on_begin_answer(now, resume_from));
                if is_wasted {
                    self.fail_over(now, actions);
                }
            }
            ClientReply::Progress { image, durable_end } => {
                self.apply_progress(now, image, actions, |flight| flight.on_progress(now, durable_end));
            }
            ClientReply::Accepted { image, records, holders, full: _, timeline } => {
                self.on_accepted(now, image, records, holders, timeline, actions);
            }
            ClientReply::AcceptedBundle(AcceptedBundle { images, records, holders, timeline }) => {
                for (image, record) in images.into_iter().zip(records) {
                    self.on_accepted(now, image, vec![record], holders.clone(), timeline, actions);
                }
            }
            ClientReply::Refused { image, refusal, text } => self.on_refused(now, image, refusal, text, actions),
            ClientReply::Failure { request, refusal, text } => {
                self.connector.note_refusal(refusal, &text);
                self.on_failure(now, request, refusal, text, actions);
            }
            replies_of!(connector, receiver, requests) => {}
        }
    }

    fn on_accepted(
        &mut self,
        now: Timestamp,
        image: ImageId,
        records: Vec<LogIndex>,
        holders: Vec<Holder>,
        timeline: u64,
        actions: &mut Actions,
    ) {
        let Some(&order) = self.orders.get(&image) else { return };
        let used = self.flights.len() as u64;
        let flight = self.finish(order);
        if let Some(window) = &mut self.window {
            window.on_accepted(1, used, now - flight.sent_at);
        }
        self.connector.on_success();
        self.accepted_here += 1;
        self.refill.on_accepted(now);
        self.accepted_at = now;
        self.progressed_at = now;
        let key = flight.job.key;
        actions.push(SessionAction::Event(SenderEvent::Accepted { key, image, records, holders, timeline }));
    }

    /// Whether a slow network is carrying bytes of that image from `offset` on, which the node does not take any more.
    fn is_wasting(&self, image: ImageId, offset: u64) -> bool {
        let flight = self.orders.get(&image).map(|order| &self.flights[order]);
        self.connector.is_slow() && flight.is_some_and(|flight| flight.has_sent(offset))
    }

    fn on_session_opened(
        &mut self,
        now: Timestamp,
        request: RequestId,
        session: SessionId,
        next: Sequence,
        accepted: Sequence,
        actions: &mut Actions,
    ) {
        let Some(opening) = self.session_opens.take(request) else { return };
        self.session_opens.on_opened(now);
        if let Some(key) = opening.key {
            return actions.push(SessionAction::Event(SenderEvent::KeyOpened { key, session, next, accepted }));
        }
        self.phase = SenderPhase::Open(session);
        if self.is_repeated && next > Sequence(1) {
            self.next_sequence = Sequence(next.0 - 1);
            self.prior_sequence = Some(self.next_sequence);
        }
        self.progressed_at = now;
        self.connector.on_success();
        actions.push(SessionAction::Event(SenderEvent::SessionOpened { session }));
    }

    fn apply_progress(
        &mut self,
        now: Timestamp,
        image: ImageId,
        actions: &mut Actions,
        change: impl FnOnce(&mut InFlight) -> ProgressChange,
    ) {
        let Some(&order) = self.orders.get(&image) else { return };
        let flight = self.flights.get_mut(&order).expect("both change together");
        let moved = change(flight);
        let key = flight.job.key;
        self.update_sendable(order);
        match moved {
            ProgressChange::Nothing => {}
            ProgressChange::Durable(durable_end) => {
                self.progressed_at = now;
                actions.push(SessionAction::Event(SenderEvent::Progress { key, durable_end }));
            }
            ProgressChange::Impossible => {
                self.connector.note_refusal(Refusal::BadRequest, "the node reported bytes beyond the image's end");
                self.fail_over(now, actions);
            }
        }
    }

    fn on_refused(&mut self, now: Timestamp, image: ImageId, refusal: Refusal, text: String, actions: &mut Actions) {
        let Some(&order) = self.orders.get(&image) else { return };
        let last_error = self.connector.note_refusal(refusal, &text);
        if refusal == Refusal::SessionUnknown && self.flights[&order].keyed.is_none() {
            self.fail(SessionFailure::SessionUnknown { text }, actions);
            return;
        }
        if !refusal.is_transient() {
            if self.is_strict && may_clear_up(refusal) && self.flights[&order].is_chained() {
                self.halt_after(order, actions);
            }
            let InFlight { job, description, keyed, input, has_prior_outcome, .. } = self.abandon(now, order);
            if has_prior_outcome && keyed.is_none() && refusal != Refusal::DifferentBytes {
                // An earlier attempt was refused. This one gets an answer of its own.
                self.keys.insert(job.key, None);
                self.waiting.push_front(QueuedImage {
                    job,
                    description,
                    keyed,
                    input,
                    since: now,
                    is_worth_moving: false,
                });
                return;
            }
            actions.push(SessionAction::Event(SenderEvent::Refused { key: job.key, refusal, text }));
            return;
        }
        let is_wasted = self.is_wasting(image, 0);
        let flight = self.flights.get_mut(&order).expect("it was there a moment ago");
        flight.last_error = Some(last_error);
        if matches!(flight.stage(), SendStage::AwaitingConnection | SendStage::BackingOff { .. }) {
            return; // It refuses an earlier `Begin`; the next one is already due.
        }
        flight.refusals = flight.refusals.saturating_add(1);
        let refusals = flight.refusals;
        let until = now + self.connector.delay(refusals);
        self.pause(now, order, until);
        let fruitless = now - self.accepted_at > ASK_AFTER || self.accepted_here == 0;
        if is_wasted || refusals.is_multiple_of(REFUSALS_PER_NODE_MAX) && fruitless && self.connector.has_other(now) {
            self.fail_over(now, actions);
        }
    }

    fn on_failure(
        &mut self,
        now: Timestamp,
        request: Option<RequestId>,
        refusal: Refusal,
        text: String,
        actions: &mut Actions,
    ) {
        let Some(request) = request else {
            return self.fail_over(now, actions); // The connection ends.
        };
        let Some(opening) = self.session_opens.take(request) else { return };
        if !refusal.is_transient() {
            let address = self.connector.up().map(|up| up.address.clone()).unwrap_or_default();
            return match opening.key {
                Some(key) => actions.push(SessionAction::Event(SenderEvent::Refused { key, refusal, text })),
                None => self.fail(SessionFailure::Refused { address, refusal, text }, actions),
            };
        }
        let refusals = opening.refusals.saturating_add(1);
        self.session_opens.add(SessionOpen { ask_at: now + self.connector.delay(refusals), refusals, ..opening });
        if refusals.is_multiple_of(REFUSALS_PER_NODE_MAX) && self.flights.is_empty() && self.connector.has_other(now) {
            self.fail_over(now, actions);
        }
    }

    /// Begins images again whose pause is over or that had no news for long, and gives up those that stalled.
    fn on_tick(&mut self, now: Timestamp, actions: &mut Actions) {
        self.fail_overdue(now, actions);
        // On a slow network, a request waits behind the bytes of images.
        let asked_at = self.session_opens.asked_at().map(|at| at.max(self.progressed_at));
        if asked_at.is_some_and(|at| now >= self.connector.due_at(at, REQUEST_RETRY)) {
            self.session_opens.ask_again();
            self.connector.note_refusal(Refusal::NotReady, "the node does not answer the request for a session");
            if self.connector.has_other(now) {
                self.fail_over(now, actions);
            }
        }
        if self.connector.up().is_none() {
            return;
        }
        let credit_at = self.credit_at;
        let is_due = |flight: &InFlight| match flight.stage() {
            SendStage::AwaitingConnection => true,
            SendStage::BackingOff { until } => until <= now,
            SendStage::Asking => now >= self.connector.due_at(flight.last_activity, ASK_AFTER),
            SendStage::Sending => {
                let since =
                    if flight.waits_for_credit() { flight.last_activity.max(credit_at) } else { flight.last_activity };
                now >= self.connector.due_at(since, ASK_AFTER)
            }
        };
        let due: Vec<SendOrder> =
            self.flights.iter().filter(|(_, flight)| is_due(flight)).map(|(order, _)| *order).collect();
        for order in due {
            self.begin_again(now, order, actions);
        }
    }

    fn fail_overdue(&mut self, now: Timestamp, actions: &mut Actions) {
        let Some(stall_timeout) = self.stall_timeout else { return };
        let last_bytes_at = self.connector.last_bytes_at();
        let is_over = |since: Timestamp| now - since.max(last_bytes_at) >= stall_timeout;
        let moving = self.progressed_at;
        let late: Vec<SendOrder> = self
            .flights
            .iter()
            .filter(|(_, flight)| {
                // While this image waits for its turn, the progress of the others counts.
                let since =
                    if flight.waits_for_credit() { flight.progressed_at.max(moving) } else { flight.progressed_at };
                is_over(since)
            })
            .map(|(order, _)| *order)
            .collect();
        for order in late {
            let flight = self.abandon(now, order);
            let mut last_errors = self.connector.last_errors();
            // The node may have served others since it refused this image.
            if let Some(last_error) = flight.last_error {
                last_errors.note_unless_newer(last_error);
            }
            actions.push(SessionAction::Event(SenderEvent::GaveUp { key: flight.job.key, begun: true, last_errors }));
        }
        for key in self.session_opens.take_late(|since| is_over(since.max(moving))) {
            actions.push(SessionAction::Event(SenderEvent::GaveUp {
                key,
                begun: false,
                last_errors: self.connector.last_errors(),
            }));
        }
        while self.waiting.front().is_some_and(|waiting| is_over(waiting.since.max(moving))) {
            let waiting = self.waiting.pop_front().expect("it was there a moment ago");
            self.keys.remove(&waiting.job.key);
            let last_errors = self.connector.last_errors();
            actions.push(SessionAction::Event(SenderEvent::GaveUp { key: waiting.job.key, begun: false, last_errors }));
        }
    }

    fn open(&mut self, now: Timestamp, key: Option<RequestKey>, secret: u128) {
        self.session_opens.add(SessionOpen { key, secret, since: now, ask_at: now, refusals: 0 });
    }

    fn ask_for_sessions(&mut self, now: Timestamp, actions: &mut Actions) {
        let Some(up) = self.connector.up() else { return };
        let asked_max =
            self.window.as_ref().map_or(usize::MAX, |window| SESSION_OPENS_FIRST.max(window.size() as usize));
        self.session_opens.ask(now, asked_max, |request, opening| {
            let is_temporary = opening.key.is_none() && !self.is_repeated;
            let request =
                ClientRequest::OpenSession { request, sender: self.sender.clone(), key: opening.secret, is_temporary };
            actions.push(SessionAction::Send { connection: up.connection, request });
        });
    }

    /// Moves to a better node if an image waits, and returns whether further images may begin here. The sender moves
    /// once nothing is in flight, so no byte is sent twice.
    fn ensure_best_node(&mut self, now: Timestamp, actions: &mut Actions) -> bool {
        let (Some(up), Some(next), Some(_)) = (self.connector.up(), self.waiting.front(), self.session()) else {
            return true;
        };
        let is_idle = self.flights.is_empty();
        let is_steady = now >= up.since.max(self.receiver_since) + MOVE_AFTER;
        match self.routing {
            _ if self.connector.is_departure_due(now) => {
                if !is_idle {
                    return false;
                }
                self.connector.leave_slow_node(now, actions);
            }
            Routing::Home if next.is_worth_moving && (is_idle || is_steady) => {
                let receiver = inbox_for(&next.job.receivers[0], &self.sender);
                if !self.connector.look_up_home(&receiver, actions) {
                    return !is_idle;
                }
                let is_away_from_home = self.connector.is_away_from_home(now, &receiver);
                let is_due_back = self.connector.is_failback_due(now) && self.connector.is_unpinned(&receiver);
                if !is_away_from_home && !is_due_back {
                    return true;
                }
                if !is_idle {
                    return false;
                }
                if is_away_from_home {
                    self.connector.switch_node(now, actions)
                } else {
                    self.connector.fail_back(now, actions)
                }
            }
            Routing::Rotate if is_idle && self.accepted_here > 0 && self.connector.has_other(now) => {
                self.connector.switch_node(now, actions);
            }
            Routing::Home | Routing::Rotate | Routing::Any | Routing::Fixed => return true,
        }
        self.on_down(now);
        false
    }

    /// Sends what credit and window allow: the oldest image first, then new ones.
    fn pump(&mut self, now: Timestamp, may_begin: bool, actions: &mut Actions) {
        self.linger_until = None;
        self.lacking = 0;
        let (Some(connection), Some(session)) = (self.connector.up().map(|up| up.connection), self.session()) else {
            return;
        };
        loop {
            let left = self.credit.saturating_sub(self.spent);
            let earlier = || self.flights.range(..self.sendable.first().unwrap_or(&self.next_order));
            if self.connector.was_slow() && earlier().any(|(_, flight)| flight.stage() != SendStage::Sending) {
                return;
            }
            if let Some(order) = self.sendable.first().copied() {
                let flight = self.flights.get_mut(&order).expect("sendable are in flight");
                let (offset, length) = flight.next_chunk().expect("sendable have a next chunk");
                if length > left {
                    return;
                }
                flight.on_chunk_sent(now);
                let key = flight.job.key;
                let image = flight.image;
                let length = u32::try_from(length).expect("a chunk is smaller than 4 GiB");
                actions.push(SessionAction::Event(SenderEvent::SendChunk { connection, key, image, offset, length }));
                self.spent += u64::from(length);
                self.update_sendable(order);
            } else if !may_begin || !self.begin_next(now, connection, session, actions) {
                return;
            }
        }
    }

    /// Announces the next waiting image, or sends a bundle, if window and credit allow; false if not.
    fn begin_next(
        &mut self,
        now: Timestamp,
        connection: ConnectionId,
        session: SessionId,
        actions: &mut Actions,
    ) -> bool {
        let Some(waiting) = self.waiting.front() else { return false };
        let key = waiting.job.key;
        let length = waiting.job.fingerprint.length;
        if length > self.image_bytes_max {
            self.waiting.pop_front();
            self.keys.remove(&key);
            let text = too_large(length, self.image_bytes_max);
            actions.push(SessionAction::Event(SenderEvent::Refused { key, refusal: Refusal::ImageTooLarge, text }));
            return true;
        }
        match self.next_departure(now) {
            Departure::Alone => self.begin_alone(now, session, actions),
            Departure::Bundle(count) => self.begin_bundle(now, connection, session, count, actions),
            Departure::LingerUntil(until) => {
                self.linger_until = Some(until);
                false
            }
            Departure::Refill { until, lacking } => {
                self.linger_until = Some(until);
                self.lacking = lacking;
                false
            }
        }
    }

    fn next_departure(&self, now: Timestamp) -> Departure {
        // On a slow network, a bundle would delay its first image, and be lost whole with its connection.
        if !self.sends_bundles || self.connector.is_slow() || self.prior_sequence == Some(self.next_sequence) {
            return Departure::Alone;
        }
        let window = self.window.as_ref().map_or(SESSION_WINDOW, SendWindow::size) as usize;
        departure(now, &self.waiting, self.flights.len(), window.saturating_sub(self.flights.len()), self.refill)
    }

    fn begin_alone(&mut self, now: Timestamp, session: SessionId, actions: &mut Actions) -> bool {
        let Some(order) = self.admit_next(now, session, actions) else { return false };
        if self.flights[&order].has_prior_outcome {
            self.begin_again(now, order, actions);
        } else {
            self.update_sendable(order);
            self.send_begin(order, false, actions);
        }
        true
    }

    /// Sends up to `count` waiting images in one frame.
    fn begin_bundle(
        &mut self,
        now: Timestamp,
        connection: ConnectionId,
        session: SessionId,
        count: usize,
        actions: &mut Actions,
    ) -> bool {
        let ImageJob { receivers, seals, .. } = &self.waiting[0].job;
        let mut bundle = Bundle {
            cluster: self.connector.cluster(),
            sender: self.sender.clone(),
            receivers: receivers.clone(),
            seals: *seals,
            images: Vec::with_capacity(count),
            crc32: 0,
        };
        let mut keys = Vec::with_capacity(count);
        while keys.len() < count
            && let Some(order) = self.admit_next(now, session, actions)
        {
            let flight = self.flights.get_mut(&order).expect("it was just admitted");
            flight.on_chunk_sent(now);
            self.spent += flight.length();
            keys.push(flight.job.key);
            bundle.images.push(self.announcement(order));
        }
        if keys.is_empty() {
            return false;
        }
        actions.push(SessionAction::Event(SenderEvent::SendBundle { connection, keys, bundle }));
        true
    }

    /// Gives the next waiting image its sequence, if window and credit allow. The caller announces it.
    fn admit_next(&mut self, now: Timestamp, session: SessionId, actions: &mut Actions) -> Option<SendOrder> {
        let waiting = self.waiting.front()?;
        let key = waiting.job.key;
        let length = waiting.job.fingerprint.length;
        let own = ImageId { session, sequence: self.next_sequence };
        let image = waiting.keyed.map_or(own, |keyed| keyed.image);
        let has_capacity = match waiting.keyed {
            None => self.next_sequence.0 - self.low_water().0 < SESSION_WINDOW,
            Some(_) => self.flights.len() < SESSION_WINDOW as usize,
        };
        let is_window_full = self.window.as_ref().is_some_and(|window| self.flights.len() as u64 >= window.size());
        if !has_capacity
            || is_window_full
            || length > self.image_bytes_max
            || self.credit.saturating_sub(self.spent) < length.min(CHUNK_BYTES_MAX as u64)
            || self.orders.contains_key(&image)
        {
            return None;
        }
        let QueuedImage { job, description, keyed, input, .. } =
            self.waiting.pop_front().expect("it was there a moment ago");
        let has_prior_outcome = keyed.map_or(self.prior_sequence == Some(own.sequence), |keyed| keyed.is_recall);
        let mut flight = InFlight::new(job, description, image, now);
        flight.keyed = keyed;
        flight.input = input;
        flight.has_prior_outcome = has_prior_outcome;
        let order = self.next_order;
        self.next_order.0 += 1;
        self.refill.on_begun();
        self.next_sequence.0 += u64::from(keyed.is_none());
        self.keys.insert(key, Some(order));
        self.orders.insert(image, order);
        self.flights.insert(order, flight);
        actions.push(SessionAction::Event(SenderEvent::Begun { key, image }));
        Some(order)
    }

    fn pause(&mut self, now: Timestamp, order: SendOrder, until: Timestamp) {
        let flight = self.flights.get_mut(&order).expect("the caller found it in flight");
        flight.become_stage(SendStage::BackingOff { until }, now);
        self.update_sendable(order);
        self.retries_end = self.retries_end.max(until);
    }

    fn begin_again(&mut self, now: Timestamp, order: SendOrder, actions: &mut Actions) {
        let flight = self.flights.get_mut(&order).expect("the caller found it in flight");
        flight.become_stage(SendStage::Asking, now);
        self.update_sendable(order);
        self.send_begin(order, true, actions);
    }

    fn send_begin(&self, order: SendOrder, resumes: bool, actions: &mut Actions) {
        let Some(up) = self.connector.up() else { return };
        let flight = &self.flights[&order];
        let ImageJob { receivers, seals, .. } = &flight.job;
        let first = self.announcement(order).into_begin(self.connector.cluster(), &self.sender, receivers, *seals);
        let begin = Begin { resumes, reuses_input: flight.reuses_input(), ..first };
        actions.push(SessionAction::Send { connection: up.connection, request: ClientRequest::Begin(begin) });
    }

    /// What a `Begin` or a bundle says about an image in flight.
    fn announcement(&self, order: SendOrder) -> BundledImage {
        let flight @ InFlight { job, description, image, keyed, input, .. } = &self.flights[&order];
        let after = if flight.is_chained() {
            let before = self.flights.range(..order).rev().find(|(_, earlier)| earlier.is_chained());
            before.map(|(_, earlier)| earlier.image)
        } else {
            None
        };
        BundledImage {
            key: keyed.map_or(self.session_secret, |keyed| keyed.secret),
            image: *image,
            low_water: keyed.map_or_else(|| self.low_water(), |_| image.sequence),
            fingerprint: job.fingerprint,
            description: description.clone(),
            after,
            input: input.as_ref().map(|input| input.place.clone()),
            output: input.as_ref().map_or(0, |input| input.output),
            proof: input.as_ref().map_or(0, |input| input.proof),
        }
    }

    fn fail_over(&mut self, now: Timestamp, actions: &mut Actions) {
        self.connector.fail_over(now, actions);
        self.on_down(now);
    }

    fn fail(&mut self, failure: SessionFailure, actions: &mut Actions) {
        self.connector.stop(actions);
        self.phase = SenderPhase::Failed;
        let last_errors = self.connector.last_errors();
        let flights = std::mem::take(&mut self.flights).into_values().map(|flight| (flight.job.key, true));
        let waiting = std::mem::take(&mut self.waiting).into_iter().map(|waiting| (waiting.job.key, false));
        let session_opens = self.session_opens.take_late(|_| true).into_iter().map(|key| (key, false));
        for (key, begun) in flights.chain(waiting).chain(session_opens) {
            actions.push(SessionAction::Event(SenderEvent::GaveUp { key, begun, last_errors: last_errors.clone() }));
        }
        self.keys.clear();
        self.orders.clear();
        self.sendable.clear();
        actions.push(SessionAction::Event(SenderEvent::Failed(failure)));
    }

    fn finish(&mut self, order: SendOrder) -> InFlight {
        let flight = self.flights.remove(&order).expect("the caller found it in flight");
        self.orders.remove(&flight.image);
        self.sendable.remove(&order);
        self.keys.remove(&flight.job.key);
        flight
    }

    /// Gives up all later images. Each names the one before it, so none is accepted until it is announced again.
    fn halt_after(&mut self, order: SendOrder, actions: &mut Actions) {
        self.is_halted = true;
        while let Some(&later) = self.flights.keys().next_back().filter(|later| **later > order) {
            let key = self.finish(later).job.key;
            actions.push(SessionAction::Event(SenderEvent::GaveUp {
                key,
                begun: true,
                last_errors: self.connector.last_errors(),
            }));
        }
        for QueuedImage { job, .. } in std::mem::take(&mut self.waiting) {
            self.keys.remove(&job.key);
            actions.push(SessionAction::Event(SenderEvent::GaveUp {
                key: job.key,
                begun: false,
                last_errors: self.connector.last_errors(),
            }));
        }
    }

    /// Finishes an image that was not accepted. The one that names it is announced again.
    fn abandon(&mut self, now: Timestamp, order: SendOrder) -> InFlight {
        let flight = self.finish(order);
        if flight.is_chained()
            && let Some((&order, next)) = self.flights.range(order..).find(|(_, later)| later.is_chained())
            && matches!(next.stage(), SendStage::Asking | SendStage::Sending)
        {
            self.pause(now, order, now);
        }
        flight
    }

    /// Adds an image to `sendable`, or removes it, as its next chunk demands.
    fn update_sendable(&mut self, order: SendOrder) {
        if self.flights.get(&order).is_some_and(|flight| !flight.has_prior_outcome && flight.next_chunk().is_some()) {
            self.sendable.insert(order);
        } else {
            self.sendable.remove(&order);
        }
    }

    /// Ticks are rare while all goes well, since a program may have thousands of senders.
    fn schedule(&mut self, now: Timestamp) {
        if self.keys.is_empty() && self.session_opens.count() == 0 {
            self.tick_at = Timestamp::MAX;
            return;
        }
        let gap = if now <= self.retries_end || self.session_opens.has_unasked() {
            SENDER_TICK
        } else {
            (self.stall_timeout.unwrap_or(Duration::MAX) / 16).clamp(SENDER_TICK, SENDER_QUIET_TICK)
        };
        self.tick_at = if self.tick_at <= now { now + gap } else { self.tick_at.min(now + gap) };
    }

    /// The lowest sequence of the sender's own session that is not finished.
    fn low_water(&self) -> Sequence {
        let Some(session) = self.session() else { return self.next_sequence };
        let own = ImageId { session, sequence: Sequence(0) }..ImageId { session, sequence: self.next_sequence };
        self.orders.range(own).next().map_or(self.next_sequence, |(image, _)| image.sequence)
    }

    /// The inbox or outbox of the first receiver of the oldest unfinished image, if the routing asks for its home.
    fn next_receiver(&self) -> Option<String> {
        if self.routing != Routing::Home {
            return None;
        }
        let oldest = self.flights.values().next().map(|flight| &flight.job);
        let job = oldest.or_else(|| self.waiting.front().map(|waiting| &waiting.job))?;
        job.receivers.first().map(|receiver| inbox_for(receiver, &self.sender).into_owned())
    }
}

/// Why an image of that length is refused.
pub(crate) fn too_large(length: u64, image_bytes_max: u64) -> String {
    format!("the image has {length} bytes, this cluster takes up to {image_bytes_max}")
}

/// Why every cluster would refuse the image. Found here, so that it is reported at once.
fn validate_job(job: &ImageJob) -> Option<(Refusal, String)> {
    if job.fingerprint.length == 0 {
        return Some((Refusal::ImageEmpty, "the image has no bytes".to_owned()));
    }
    if job.receivers.is_empty() || job.receivers.len() > RECEIVERS_MAX {
        let text = format!("{} receivers, an image has 1 to {RECEIVERS_MAX}", job.receivers.len());
        return Some((Refusal::BadRequest, text));
    }
    for (position, receiver) in job.receivers.iter().enumerate() {
        if let Err(error) = check_receiver(receiver) {
            return Some((Refusal::NameInvalid, format!("receiver {receiver:?}: {error}")));
        }
        if job.receivers[..position].contains(receiver) {
            return Some((Refusal::BadRequest, format!("receiver {receiver:?} is named twice")));
        }
    }
    check_file_name(&job.name).err().map(|error| (Refusal::NameInvalid, format!("file name {:?}: {error}", job.name)))
}
