//! `Inbox` and `AsyncInbox`, which drive an `InboxSession` and pass its images to memory or an `ImageSink`.
//!
//! The user's own thread or task drives the session and reads the socket, within its calls. Between them the kernel
//! receives ahead. A chunk is read once from the socket (CRC-32 and CRC-64 there), and that buffer goes to the sink.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use futures_lite::future::block_on;
use heliograph_macros::blocking;
use proto::client::{ClientReply, ImageHead};
use proto::description::Details;
use proto::history::ERASED_TYPE;
use proto::ids::{ClusterId, InboxId, InboxSeq};
use proto::limits::IMAGE_BYTES_MAX_DEFAULT;
use seal::{Inside, Keys, OpenError};

use crate::administering::cluster_choice::other_cluster;
use crate::connecting::actions::{BodyFacts, ConnectionId, ConnectionInput, SessionAction, SessionFailure};
use crate::connecting::address_errors::AddressErrors;
use crate::connecting::driver::{ConnectionDriver, DriverInput};
use crate::connecting::options::Options;
use crate::connecting::runtime::Runtime;
use crate::error::ClientError;
use crate::limits::{FLUSH_REOPEN_AFTER, STASH_FRAMES_MAX};
use crate::receiving::session::{InboxEvent, InboxInput, InboxSession};

/// An image received whole into memory. Not yet acknowledged: see `Inbox::acknowledge`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// Its id, size, sender and name.
    pub head: ImageHead,
    /// Its bytes, equal to those the sender had; none if `ImageHead::is_damaged`.
    pub bytes: Vec<u8>,
}

impl Delivery {
    /// The plaintext of a sealed image, with its own name and details; any other image as it is.
    pub fn open(self, keys: &Keys) -> Result<Delivery, OpenError> {
        if !self.bytes.starts_with(seal::MAGIC) {
            return Ok(self);
        }
        let mut bytes = Vec::with_capacity(self.bytes.len());
        let inside = seal::open_with(keys, &*self.bytes, &mut bytes)?;
        Ok(Delivery { head: opened_head(self.head, inside), bytes })
    }
}

/// The head of a sealed image that was opened. One that `age` alone encrypted has nothing inside but the bytes.
pub(crate) fn opened_head(head: ImageHead, inside: Option<Inside>) -> ImageHead {
    let outer = || head.name.strip_suffix(".age").unwrap_or(&head.name).to_owned();
    let Inside { name, fields } = inside.unwrap_or_else(|| Inside { name: outer(), fields: Vec::new() });
    // No node could check the sealed details. Invalid ones must not block the inbox.
    let mut details = Details::from_fields(&fields).unwrap_or_else(|error| {
        tracing::warn!(image = %head.image, %error, "the details in a sealed image are left out");
        Details::default()
    });
    if details.is_empty() {
        details = head.details;
    } else if let Some(origin) = head.details.origin() {
        details = details.with_origin(origin).expect("it is from valid details");
    }
    ImageHead { details: details.renamed(&name), name, ..head }
}

/// Takes the bytes of one image after another. An error ends the receiving call: the image is not acknowledged, and
/// comes again with the next call.
///
/// An image that was finished may come again to the next `Inbox`, if the program ended before its acknowledgement was
/// committed. A sink that recognises it in `has` gets each image exactly once.
pub trait ImageSink {
    /// Whether this image is already stored, durable and complete, since an earlier run. Then it is acknowledged
    /// without its bytes. Compare `ImageHead::image`, which is unique within a cluster (`Inbox::cluster`), and the
    /// fingerprint; never a name.
    fn has(&mut self, _head: &ImageHead) -> Result<bool, ClientError> {
        Ok(false)
    }
    /// A new image begins; anything unfinished before it is to be thrown away.
    fn begin(&mut self, head: &ImageHead) -> Result<(), ClientError>;
    /// Its next bytes.
    fn write(&mut self, bytes: &[u8]) -> Result<(), ClientError>;
    /// As `write`, for a sink that can keep the buffer instead of copying it.
    fn write_owned(&mut self, bytes: Vec<u8>) -> Result<(), ClientError> {
        self.write(&bytes)
    }
    /// All bytes were written, and their checksum is right. On return they are durable.
    fn finish(&mut self) -> Result<(), ClientError>;
    /// Throw away what was written since `begin`, if anything.
    fn abort(&mut self);
    /// No node has this image's bytes any more. Its place counts as received; on return that is durable.
    fn damaged(&mut self, head: &ImageHead) -> Result<(), ClientError>;
}

/// A receiver. It works only during its user's calls, and keeps the inbox open between them. Dropping it closes the
/// connection; images whose acknowledgement is not committed (`flush`) come again to the next one. `DirectoryInbox`
/// stores images as files. A node closes a connection whose images nobody reads for 30 s; the next call connects again
/// and continues.
///
/// Use only one kind of receiving call: with an image under way, a call of the other kind makes it begin again.
#[derive(Debug)]
pub struct Inbox(pub(super) AsyncInbox);

/// An [`Inbox`] for tokio. Its calls may be cancelled: the next one continues.
#[derive(Debug)]
pub struct AsyncInbox {
    io: ConnectionDriver<()>,
    session: InboxSession,
    name: String,
    opened: Option<InboxId>,
    /// The last place that was given to the user, or skipped.
    passed_upto: InboxSeq,
    skipped: Option<RangeInclusive<InboxSeq>>,
    cluster: ClusterId,
    failure: Option<SessionFailure>,
    actions: Vec<SessionAction<InboxEvent>>,
    /// Deliveries that came while only acknowledgements were waited for.
    stash: VecDeque<StashedFrame>,
    /// Begun, neither finished nor aborted.
    writing: Option<CurrentImage>,
    memory: MemorySink,
    /// The last input was progress within a frame.
    is_slow: bool,
}

/// The image under way.
#[derive(Debug)]
struct CurrentImage {
    head: Box<ImageHead>,
    /// The bytes written so far.
    bytes: u64,
    mode: SinkMode,
}

/// Which kind of receiving call began an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SinkMode {
    Memory,
    Custom,
}

#[derive(Debug)]
struct StashedFrame {
    connection: ConnectionId,
    reply: ClientReply,
    body: Vec<u8>,
    facts: Option<BodyFacts>,
}

impl Inbox {
    /// Finds the home of `name` and opens its inbox, or says why not. Waits until the options' deadline.
    pub fn open(options: Options, name: &str) -> Result<Inbox, ClientError> {
        Inbox::open_as(options, name, None)
    }

    /// As `open`, but fails if the name has another inbox than `expected`. Before it fails nothing is acknowledged.
    pub(super) fn open_as(options: Options, name: &str, expected: Option<InboxId>) -> Result<Inbox, ClientError> {
        block_on(AsyncInbox::on(Runtime::Threads, options, name, expected)).map(Inbox)
    }

    /// The next image, streamed into `sink` and acknowledged after `ImageSink::finish`. `None` if none was complete
    /// within `timeout`: then a partly written one stays, and the next call with the same sink continues it.
    pub fn receive_into(
        &mut self,
        sink: &mut dyn ImageSink,
        timeout: Duration,
    ) -> Result<Option<ImageHead>, ClientError> {
        let Some(head) = self.take_into(sink, timeout)? else { return Ok(None) };
        self.acknowledge(head.seq)?;
        Ok(Some(head))
    }

    /// As `receive_into`, without the acknowledgement.
    pub(super) fn take_into(
        &mut self,
        sink: &mut dyn ImageSink,
        timeout: Duration,
    ) -> Result<Option<ImageHead>, ClientError> {
        block_on(
            self.0.take_next(SinkMode::Custom, timeout, |inbox, input| inbox.deliver(input, sink, SinkMode::Custom)),
        )
    }
}

#[blocking(Inbox)]
impl AsyncInbox {
    /// Finds the home of `name` and opens its inbox, or says why not. Waits until the options' deadline.
    #[cfg(feature = "tokio")]
    pub async fn open(options: Options, name: &str) -> Result<AsyncInbox, ClientError> {
        AsyncInbox::on(Runtime::Tokio, options, name, None).await
    }

    async fn on(
        runtime: Runtime,
        options: Options,
        name: &str,
        expected: Option<InboxId>,
    ) -> Result<AsyncInbox, ClientError> {
        let mut inbox = AsyncInbox::unopened(runtime, &options, name, expected)?;
        let opened = inbox.wait_opened(&options).await;
        if matches!(opened, Err(ClientError::Session(SessionFailure::UnknownReceiver { .. })))
            && options.is_cluster_ambiguous()
            && let Some(cluster) = Box::pin(other_cluster(runtime, &options, inbox.cluster, &[name.to_owned()])).await
        {
            let options = Options { cluster, ..options };
            inbox = AsyncInbox::unopened(runtime, &options, name, expected)?;
            return inbox.wait_opened(&options).await.map(|()| inbox);
        }
        opened.map(|()| inbox)
    }

    fn unopened(
        runtime: Runtime,
        options: &Options,
        name: &str,
        expected: Option<InboxId>,
    ) -> Result<AsyncInbox, ClientError> {
        let session = InboxSession::new(options.session()?, name, expected)
            .map_err(|reason| ClientError::NameInvalid { name: name.to_owned(), reason })?;
        Ok(AsyncInbox {
            io: ConnectionDriver::new(runtime, options.key.clone()),
            session,
            name: name.to_owned(),
            opened: None,
            passed_upto: InboxSeq(0),
            skipped: None,
            cluster: options.cluster,
            failure: None,
            actions: Vec::new(),
            stash: VecDeque::new(),
            writing: None,
            memory: MemorySink::default(),
            is_slow: false,
        })
    }

    async fn wait_opened(&mut self, options: &Options) -> Result<(), ClientError> {
        let until = options.deadline.and_then(|deadline| Instant::now().checked_add(deadline));
        self.run(InboxInput::Start)?;
        while self.opened.is_none() {
            if until.is_some_and(|until| Instant::now() >= until) {
                let seconds = options.deadline_seconds();
                let last_errors = self.session.last_errors();
                return Err(ClientError::TimedOut { what: "opening the inbox", seconds, last_errors });
            }
            self.wait_aside(until).await?;
        }
        Ok(())
    }

    /// The id of the inbox.
    pub fn inbox(&self) -> InboxId {
        self.opened.expect("start returns an inbox that was opened")
    }

    /// The cluster of the inbox.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Acknowledgements up to here are committed.
    pub fn acked_upto(&self) -> InboxSeq {
        self.session.acked_upto()
    }

    /// The latest places that this receiver has skipped, since they were dropped or went to another one. Each such gap
    /// is also logged as a warning.
    pub fn last_skipped(&self) -> Option<RangeInclusive<InboxSeq>> {
        self.skipped.clone()
    }

    /// Reports the places after `last` and up to `acked_upto`, if there are any.
    pub(super) fn report_gap(&mut self, last: InboxSeq, acked_upto: InboxSeq) {
        if last >= acked_upto {
            return;
        }
        let first = InboxSeq(last.0 + 1);
        let name = &self.name;
        let places =
            if first == acked_upto { format!("place {first}") } else { format!("places {first} to {acked_upto}") };
        tracing::warn!(
            "the receiver of {name} skips {places}: dropped, expired, received elsewhere, or missing from a restored \
             directory. `helio find {name} --out DIR` saves the images that the history still has"
        );
        self.skipped = Some(first..=acked_upto);
    }

    /// The image that is being received, and how many of its bytes have arrived.
    pub fn under_way(&self) -> Option<(&ImageHead, u64)> {
        self.writing.as_ref().map(|writing| (&*writing.head, writing.bytes))
    }

    /// Everything up to here is stored.
    pub(super) fn stored_upto(&self) -> InboxSeq {
        self.session.stored_upto()
    }

    /// Images that are stored, but whose acknowledgement is not committed.
    pub(super) fn unconfirmed(&self) -> u64 {
        self.session.unconfirmed()
    }

    /// The next image, whole in memory; `None` if none was whole within `timeout`. It comes again to the next `Inbox`
    /// of this name unless it is acknowledged.
    pub async fn receive(&mut self, timeout: Duration) -> Result<Option<Delivery>, ClientError> {
        let finished = self
            .take_next(SinkMode::Memory, timeout, |inbox, input| {
                let mut memory = std::mem::take(&mut inbox.memory);
                let finished = inbox.deliver(input, &mut memory, SinkMode::Memory);
                inbox.memory = memory;
                finished
            })
            .await;
        Ok(finished?.and_then(|_| self.memory.last.take()))
    }

    /// An image of `take_into` could not be stored: it comes again.
    pub(super) fn lose(&mut self, seq: InboxSeq) -> Result<(), ClientError> {
        self.run(InboxInput::Lost(seq))
    }

    /// Says that the image of `receive` is durable with the caller and need not come again.
    pub fn acknowledge(&mut self, seq: InboxSeq) -> Result<(), ClientError> {
        self.run(InboxInput::Stored(seq))
    }

    /// Waits until every acknowledgement given so far is committed; false if that took longer than `timeout`.
    pub async fn flush(&mut self, timeout: Duration) -> Result<bool, ClientError> {
        let until = Instant::now().checked_add(timeout);
        let upto = self.session.stored_upto();
        let mut reopen_at = Some(Instant::now() + FLUSH_REOPEN_AFTER);
        while self.session.acked_upto() < upto {
            let late = until.is_some_and(|until| Instant::now() >= until);
            if late || self.stash.len() >= STASH_FRAMES_MAX {
                return Ok(false);
            }
            self.is_slow = false;
            self.wait_aside(until).await?;
            if reopen_at.take_if(|at| self.is_slow && Instant::now() >= *at).is_some() {
                self.run(InboxInput::Reopen)?;
            }
        }
        Ok(true)
    }

    /// Whether there is nothing more: all images that any node accepted for this receiver before the call are stored
    /// and acknowledged. False if an image is coming, or without an answer within `timeout`, for example without a
    /// majority; then the next call continues the same request. Costs a log record.
    pub async fn is_caught_up(&mut self, timeout: Duration) -> Result<bool, ClientError> {
        let until = Instant::now().checked_add(timeout);
        if self.stash.is_empty() {
            self.run(InboxInput::AskCaughtUp)?;
        }
        while self.stash.is_empty() && !self.session.is_caught_up() {
            if until.is_some_and(|until| Instant::now() >= until) {
                return Ok(false);
            }
            self.wait_aside(until).await?;
        }
        Ok(self.stash.is_empty())
    }

    /// Image bytes received so far, to show progress.
    pub fn received_bytes(&self) -> u64 {
        self.io.body_bytes()
    }

    /// Whether the inbox is open at a node now. If not, receiving calls try to open it again.
    pub fn is_connected(&self) -> bool {
        self.session.is_open()
    }

    /// The last problem with each node.
    pub fn last_errors(&self) -> AddressErrors {
        self.session.last_errors()
    }

    /// Drives the session until one image is finished.
    async fn take_next(
        &mut self,
        mode: SinkMode,
        timeout: Duration,
        mut deliver: impl FnMut(&mut AsyncInbox, Option<DriverInput<()>>) -> Result<Option<ImageHead>, ClientError>,
    ) -> Result<Option<ImageHead>, ClientError> {
        if let Some(other) = self.writing.take_if(|writing| writing.mode != mode) {
            self.memory.abort();
            self.run(InboxInput::Lost(other.head.seq))?;
        }
        let until = Instant::now().checked_add(timeout);
        loop {
            let frame = match self.stash.pop_front() {
                Some(frame) => Some(DriverInput::Frame {
                    id: frame.connection,
                    reply: frame.reply,
                    body: frame.body,
                    facts: frame.facts,
                }),
                None => self.io.listen(self.session.wake_at(), until).await,
            };
            if let Some(finished) = deliver(self, frame)? {
                return Ok(Some(finished));
            }
            if until.is_some_and(|until| Instant::now() >= until) {
                return Ok(None);
            }
        }
    }

    /// Returns the image that this finishes, if any.
    fn deliver(
        &mut self,
        input: Option<DriverInput<()>>,
        sink: &mut dyn ImageSink,
        mode: SinkMode,
    ) -> Result<Option<ImageHead>, ClientError> {
        let mut target = DeliveryTarget { sink, mode, finished: None, had: None };
        match input {
            None => self.step(InboxInput::Tick, Vec::new(), Some(&mut target))?,
            Some(DriverInput::Frame { id: connection, reply, body, facts }) => {
                let input = InboxInput::Connection(ConnectionInput::Reply { connection, reply, body: facts });
                self.step(input, body, Some(&mut target))?;
            }
            Some(other) => self.on_driver_input(other)?,
        }
        if let Some(head) = &target.finished {
            self.passed_upto = self.passed_upto.max(head.seq);
        }
        Ok(target.finished)
    }

    /// Drives the session without taking deliveries: those are put aside, unless they only repeat what the user has.
    async fn wait_aside(&mut self, until: Option<Instant>) -> Result<(), ClientError> {
        let is_for_later = |inbox: &AsyncInbox, reply: &ClientReply| {
            let is_delivery = matches!(reply, ClientReply::Head(_) | ClientReply::Chunk { .. });
            is_delivery && !(inbox.stash.is_empty() && inbox.session.is_redundant(reply))
        };
        match self.io.listen(self.session.wake_at(), until).await {
            None => self.run(InboxInput::Tick),
            Some(DriverInput::Frame { id: connection, reply, body, facts }) if is_for_later(self, &reply) => {
                self.stash.push_back(StashedFrame { connection, reply, body, facts });
                Ok(())
            }
            Some(DriverInput::Frame { id: connection, reply, facts, .. }) => {
                self.run(InboxInput::Connection(ConnectionInput::Reply { connection, reply, body: facts }))
            }
            Some(other) => self.on_driver_input(other),
        }
    }

    /// Handles everything but frames.
    fn on_driver_input(&mut self, driver_input: DriverInput<()>) -> Result<(), ClientError> {
        let DriverInput::Connection(input) = driver_input else { return Ok(()) };
        self.is_slow = self.session.is_open() && matches!(input, ConnectionInput::Progress { .. });
        if let ConnectionInput::Connected { welcome, .. } = &input {
            self.cluster = welcome.cluster;
        }
        self.run(InboxInput::Connection(input))
    }

    /// A step without bytes of an image.
    fn run(&mut self, input: InboxInput) -> Result<(), ClientError> {
        self.step(input, Vec::new(), None)
    }

    fn step(
        &mut self,
        input: InboxInput,
        mut body: Vec<u8>,
        mut target: Option<&mut DeliveryTarget<'_>>,
    ) -> Result<(), ClientError> {
        let mut actions = std::mem::take(&mut self.actions);
        self.session.step(self.io.now(), input, &mut actions);
        let mut problem = None;
        for action in actions.drain(..) {
            // After a problem the image is given up, so the rest of its events are ignored.
            if let Some(event) = self.io.execute(action)
                && problem.is_none()
            {
                problem = self.on_event(event, &mut body, target.as_deref_mut()).err();
            }
        }
        self.actions = actions;
        self.io.flush();
        if let Some((seq, error)) = problem {
            self.writing = None;
            if let Some(target) = target {
                target.sink.abort();
            }
            self.run(InboxInput::Lost(seq))?;
            return Err(error);
        }
        if let Some(seq) = target.and_then(|target| target.had.take()) {
            return self.run(InboxInput::AlreadyStored(seq));
        }
        match &self.failure {
            Some(failure) => Err(ClientError::Session(failure.clone())),
            None => Ok(()),
        }
    }

    fn on_event(
        &mut self,
        event: InboxEvent,
        body: &mut Vec<u8>,
        mut target: Option<&mut DeliveryTarget<'_>>,
    ) -> Result<(), (InboxSeq, ClientError)> {
        if let (InboxEvent::Begin { head } | InboxEvent::Damaged { head }, Some(target)) = (&event, &mut target)
            && target.sink.has(head).map_err(|error| (head.seq, error))?
        {
            target.had = Some(head.seq);
            self.passed_upto = self.passed_upto.max(head.seq);
            return Ok(());
        }
        match (event, target) {
            (InboxEvent::Opened { inbox, acked_upto }, _) => {
                if self.opened.is_some() {
                    self.report_gap(self.passed_upto, acked_upto);
                }
                self.passed_upto = self.passed_upto.max(acked_upto);
                self.opened = Some(inbox);
                self.stash.clear();
            }
            (InboxEvent::Begin { head }, Some(target)) => {
                target.sink.begin(&head).map_err(|error| (head.seq, error))?;
                self.writing = Some(CurrentImage { head, bytes: 0, mode: target.mode });
            }
            (InboxEvent::Write { seq, .. }, Some(target)) => {
                self.writing.as_mut().expect("a write follows its begin").bytes += body.len() as u64;
                target.sink.write_owned(std::mem::take(body)).map_err(|error| (seq, error))?;
            }
            (InboxEvent::Finish { seq }, Some(target)) => {
                let writing = self.writing.take().expect("a finish follows its begin");
                target.sink.finish().map_err(|error| (seq, error))?;
                target.finished = Some(*writing.head);
            }
            (InboxEvent::Damaged { head }, Some(target)) => {
                // An erasure is somebody's order, and no fault.
                if head.details.content_type() != Some(ERASED_TYPE) {
                    tracing::warn!(image = %head.image, seq = %head.seq, "no node has the bytes of this image any more");
                }
                target.sink.damaged(&head).map_err(|error| (head.seq, error))?;
                target.finished = Some(*head);
            }
            (InboxEvent::Abort { .. }, target) => {
                self.writing = None;
                self.memory.abort();
                if let Some(target) = target {
                    target.sink.abort();
                }
            }
            (InboxEvent::Corrupt { seq, expected, found }, _) => {
                tracing::warn!(%seq, expected = %format_args!("{expected:016x}"), found = %format_args!("{found:016x}"),
                    "an image arrived with a wrong checksum; fetching it again");
            }
            (InboxEvent::Acked { upto }, _) => tracing::trace!(%upto, "acknowledged"),
            (InboxEvent::Failed(failure), _) => self.failure = Some(failure),
            (
                event @ (InboxEvent::Begin { .. }
                | InboxEvent::Write { .. }
                | InboxEvent::Finish { .. }
                | InboxEvent::Damaged { .. }),
                None,
            ) => {
                unreachable!("{event:?} comes with a delivery, and those come with a place")
            }
        }
        Ok(())
    }
}

/// Where the deliveries of a call go.
struct DeliveryTarget<'s> {
    sink: &'s mut dyn ImageSink,
    mode: SinkMode,
    finished: Option<ImageHead>,
    /// The place of an image for which `ImageSink::has` returned true.
    had: Option<InboxSeq>,
}

/// Images whole in memory, for `Inbox::receive`.
#[derive(Debug, Default)]
struct MemorySink {
    current: Option<Delivery>,
    last: Option<Delivery>,
}

impl ImageSink for MemorySink {
    fn begin(&mut self, head: &ImageHead) -> Result<(), ClientError> {
        self.current = Some(Delivery { head: head.clone(), bytes: Vec::new() });
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), ClientError> {
        self.write_owned(bytes.to_vec())
    }

    fn write_owned(&mut self, chunk: Vec<u8>) -> Result<(), ClientError> {
        let Delivery { head, bytes } = self.current.as_mut().expect("a write follows its begin");
        if bytes.is_empty() {
            *bytes = chunk;
            // The length comes from the node, so cap the memory that it can reserve.
            let capacity = head.fingerprint.length.min(IMAGE_BYTES_MAX_DEFAULT) as usize;
            bytes.reserve_exact(capacity.saturating_sub(bytes.len()));
        } else {
            bytes.extend_from_slice(&chunk);
        }
        Ok(())
    }

    fn finish(&mut self) -> Result<(), ClientError> {
        self.last = self.current.take();
        Ok(())
    }

    fn abort(&mut self) {
        self.current = None;
    }

    fn damaged(&mut self, head: &ImageHead) -> Result<(), ClientError> {
        self.last = Some(Delivery { head: head.clone(), bytes: Vec::new() });
        Ok(())
    }
}
