//! The thread or task of a sender. It drives the session, and reads each image a chunk at a time, when credit allows.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use futures_channel::oneshot;
use proto::bundles::Bundle;
use proto::checksum::crc32;
use proto::client::{ChunkHead, ClientRequest};
use proto::ids::{ClusterId, ImageId, Sequence, SessionId};
use proto::limits::CHUNK_BYTES_MAX;
use proto::refusal::Refusal;
use proto::timelines::TimelinePosition;

use super::pending::{OutcomeSlot, OutcomeWakeup, Receipt};
use super::shared::SenderShared;
use crate::connecting::actions::{ConnectionId, ConnectionInput, RequestKey, SessionAction, SessionFailure};
use crate::connecting::driver::{ConnectionDriver, DriverInput};
use crate::connecting::runtime::Runtime;
use crate::error::{ClientError, SendError};
use crate::limits::SENDER_INPUTS_PER_FLUSH_MAX;
use crate::sending::events::{ImageJob, SenderEvent, SenderInput, SenderSession};
use crate::sending::identity::OpenKey;
use crate::sending::numbering::Numbering;
use crate::sending::sealer::Outgoing;
use crate::sending::source::bytes_of;

#[derive(Debug)]
pub(crate) enum SenderCommand {
    Submit(ImageJob, Box<SubmittedImage>),
    OpenKey(RequestKey, u128, KeyWaiter),
    EndSession(SessionId, u128),
    CountRefusal(Refusal),
    LimitRate(u64),
    MakeStrict,
    MoveTo(ClusterId, oneshot::Sender<()>),
    Stop,
}

/// Gets the next image id in the session of an idempotency key or a track, and what a track accepted last.
type KeyWaiter = oneshot::Sender<Result<(ImageId, Sequence), SendError>>;

/// What the driver keeps of an image until its outcome.
pub(crate) struct SubmittedImage {
    pub image: Outgoing,
    /// When the image was submitted, and from `SenderEvent::Begun` on, when it was begun.
    pub begun: Instant,
    pub slot: Arc<OutcomeSlot>,
    pub numbering: Numbering,
    /// A call of `start` that waits until the image has its id, or needs none.
    pub starter: Option<oneshot::Sender<Result<(), SendError>>>,
}

impl SubmittedImage {
    /// Reads a chunk for the second time, and returns it with its CRC-32.
    async fn read_chunk<'a>(
        &'a self,
        runtime: Runtime,
        offset: u64,
        length: usize,
        buffer: &'a mut Vec<u8>,
    ) -> Result<(&'a [u8], u32), SendError> {
        let Outgoing { source, chunks, description, .. } = &self.image;
        let unread = |error| SendError::source(description.shown(), error);
        let known = chunks.as_ref().map(|chunks| chunks[(offset / CHUNK_BYTES_MAX as u64) as usize]);
        if source.in_memory().is_some() {
            // Bytes that are lent from memory cannot have changed.
            let bytes = bytes_of(&**source, offset, length, buffer).map_err(unread)?;
            return Ok((bytes, known.unwrap_or_else(|| crc32(bytes))));
        }
        let source = source.clone();
        let mut lent = std::mem::take(buffer);
        let read = move || io::Result::Ok((crc32(bytes_of(&*source, offset, length, &mut lent)?), lent));
        let (found, filled) = runtime.offload(true, read).await.map_err(unread)?;
        *buffer = filled;
        if known.is_some_and(|known| known != found) {
            return Err(SendError::SourceChanged { name: description.shown().to_owned() });
        }
        Ok((buffer, found))
    }

    fn end(mut self, outcome: Result<Receipt, SendError>) -> OutcomeWakeup {
        match (self.starter.take(), outcome) {
            (Some(starter), Err(error)) => {
                _ = starter.send(Err(error));
                OutcomeWakeup::default()
            }
            (starter, outcome) => {
                let wakeup = self.slot.finish(outcome);
                _ = starter.map(|starter| starter.send(Ok(())));
                wakeup
            }
        }
    }
}

impl std::fmt::Debug for SubmittedImage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Upload").field("description", &self.image.description).finish_non_exhaustive()
    }
}

impl Drop for SubmittedImage {
    /// Ends the wait for an image that still had no outcome when its sender ended.
    fn drop(&mut self) {
        self.slot.finish(Err(ClientError::Closed.into()));
    }
}

pub(crate) struct SenderDriver {
    io: ConnectionDriver<SenderCommand>,
    session: SenderSession,
    shared: Arc<SenderShared>,
    running: BTreeMap<RequestKey, Box<SubmittedImage>>,
    /// Those of `running` that have no id yet, and all after them, in their order.
    held: VecDeque<ImageJob>,
    /// For the secret of each idempotency key in `running`, the last image with it.
    last_with_key: BTreeMap<u128, RequestKey>,
    opening: BTreeMap<RequestKey, KeyWaiter>,
    buffer: Vec<u8>,
    /// The memory of the last bundle's body. Fresh memory would cost a page fault for each small image.
    bundle_body: Vec<u8>,
    actions: Vec<SessionAction<SenderEvent>>,
    /// Of images that were accepted together. A thread that woke at the first one would sleep again for each next one.
    wakeups: Vec<OutcomeWakeup>,
    failure: Option<SessionFailure>,
    deadline_seconds: u64,
}

impl SenderDriver {
    pub(crate) fn new(
        io: ConnectionDriver<SenderCommand>,
        session: SenderSession,
        shared: Arc<SenderShared>,
        deadline_seconds: u64,
    ) -> SenderDriver {
        SenderDriver {
            io,
            session,
            shared,
            running: BTreeMap::new(),
            held: VecDeque::new(),
            last_with_key: BTreeMap::new(),
            opening: BTreeMap::new(),
            buffer: Vec::new(),
            bundle_body: Vec::new(),
            actions: Vec::new(),
            wakeups: Vec::new(),
            failure: None,
            deadline_seconds,
        }
    }

    pub(crate) async fn run(mut self) {
        self.step(SenderInput::Start).await;
        self.turn().await;
        while self.failure.is_none() {
            self.io.sleep_through(self.session.images_expected());
            let mut next_input = self.io.listen(self.session.wake_at(), None).await;
            if next_input.is_none() {
                self.step(SenderInput::Tick).await;
            }
            // Handle everything that has already arrived before sending, so that the answers leave together.
            let mut taken = 0;
            while let Some(next) = next_input.take() {
                if !self.on_driver_input(next).await {
                    return;
                }
                taken += 1;
                if taken < SENDER_INPUTS_PER_FLUSH_MAX {
                    next_input = self.io.listen_now();
                }
            }
            self.turn().await;
            self.flush();
        }
    }

    /// Returns false when the sender is to stop.
    async fn on_driver_input(&mut self, next_input: DriverInput<SenderCommand>) -> bool {
        match next_input {
            DriverInput::Frame { id: connection, reply, facts, .. } => {
                self.step(SenderInput::Connection(ConnectionInput::Reply { connection, reply, body: facts })).await;
            }
            DriverInput::Connection(input) => {
                self.shared.lock().connections += u64::from(matches!(input, ConnectionInput::Connected { .. }));
                self.step(SenderInput::Connection(input)).await;
            }
            DriverInput::Command(SenderCommand::Submit(job, mut image)) => {
                let earlier =
                    image.numbering.key_secret().and_then(|secret| self.last_with_key.insert(secret, job.key));
                if let Numbering::Opening(secret) = image.numbering {
                    match earlier {
                        Some(earlier) => image.numbering = Numbering::Repeating(secret, earlier),
                        None => self.open_key(job.key, secret),
                    }
                }
                self.running.insert(job.key, image);
                self.held.push_back(job);
                self.release_held();
            }
            DriverInput::Command(SenderCommand::OpenKey(key, secret, waiter)) => {
                self.opening.insert(key, waiter);
                self.step(SenderInput::OpenKey { key, secret }).await;
            }
            DriverInput::Command(SenderCommand::EndSession(session, key)) => {
                if let Some(connection) = self.session.connection() {
                    self.io.send(connection, &ClientRequest::EndSession { session, key });
                }
            }
            DriverInput::Command(SenderCommand::CountRefusal(refusal)) => {
                if let Some(connection) = self.session.connection() {
                    self.io.send(connection, &ClientRequest::CountRefusals { refusal, times: 1 });
                    self.io.flush();
                }
            }
            DriverInput::Command(SenderCommand::LimitRate(bytes_per_second)) => self.io.limit_rate(bytes_per_second),
            DriverInput::Command(SenderCommand::MakeStrict) => self.session.make_strict(),
            DriverInput::Command(SenderCommand::MoveTo(cluster, reply_to)) => {
                self.move_to(cluster).await;
                let _ = reply_to.send(()); // Fails only if nobody waits any more.
            }
            DriverInput::Command(SenderCommand::Stop) => {
                if let Some((connection, request)) = self.session.end() {
                    self.io.send(connection, &request);
                    self.io.flush();
                }
                return false;
            }
        }
        true
    }

    async fn move_to(&mut self, cluster: ClusterId) {
        {
            let mut state = self.shared.lock();
            if state.is_bound || !self.session.is_idle() {
                return;
            }
            state.cluster = cluster;
            state.is_bound = true;
            state.is_open = false;
        }
        self.session.move_to(self.io.now(), cluster, &mut self.actions);
        self.step(SenderInput::Tick).await;
    }

    fn flush(&mut self) {
        self.io.flush();
        self.shared.last_bytes_at.store(self.session.last_bytes_at().as_micros(), Ordering::Relaxed);
        if self.session.session().is_none() {
            self.shared.lock().last_errors = self.session.last_errors();
        }
    }

    /// Gives the session an input. What that makes due is sent with the next `turn`.
    async fn step(&mut self, input: SenderInput) {
        self.session.take(self.io.now(), input, &mut self.actions);
        if !self.actions.is_empty() {
            self.execute().await;
        }
    }

    async fn turn(&mut self) {
        self.release_held();
        self.session.turn(self.io.now(), &mut self.actions);
        while !self.actions.is_empty() {
            let has_withdrawn = self.execute().await;
            if self.release_held() || has_withdrawn {
                self.session.turn(self.io.now(), &mut self.actions);
            }
        }
    }

    fn open_key(&mut self, key: RequestKey, secret: u128) {
        self.session.take(self.io.now(), SenderInput::OpenKey { key, secret }, &mut self.actions);
    }

    /// Gives the session the images whose turn it is. Returns whether it got anything to do.
    fn release_held(&mut self) -> bool {
        let mut has_released = false;
        while self.failure.is_none()
            && let Some(job) = self.held.pop_front()
        {
            if let Some(&Numbering::Repeating(secret, earlier)) = self.running.get(&job.key).map(|it| &it.numbering)
                && !self.running.contains_key(&earlier)
            {
                self.running.get_mut(&job.key).expect("found above").numbering = Numbering::Opening(secret);
                self.open_key(job.key, secret);
                has_released = true;
            }
            let Some(image) = self.running.get_mut(&job.key) else { continue };
            let Some((keyed, input)) = image.numbering.advance() else {
                self.held.push_front(job);
                break;
            };
            if image.numbering.awaits_answer() {
                self.held.push_front(job.clone());
            } else if let Some(starter) = image.starter.take() {
                let _ = starter.send(Ok(())); // Fails only if the call was cancelled.
            }
            let details = image.image.description.details().clone();
            self.session.take(self.io.now(), SenderInput::Submit { job, details, keyed, input }, &mut self.actions);
            has_released = true;
        }
        has_released
    }

    /// Carries out the session's actions. Returns whether images could not be read, and were withdrawn.
    async fn execute(&mut self) -> bool {
        let mut actions = std::mem::take(&mut self.actions);
        // `Failed` comes last, but the images that end before it report its reason.
        if let Some(SessionAction::Event(SenderEvent::Failed(failure))) = actions.last() {
            self.failure = Some(failure.clone());
            self.shared.change(|state| state.failure = Some(failure.clone()));
        }
        // The unsent bytes of each image that failed.
        let mut unread: BTreeMap<RequestKey, u64> = BTreeMap::new();
        for action in actions.drain(..) {
            if !matches!(action, SessionAction::Event(SenderEvent::Accepted { .. })) {
                self.wakeups.clear(); // Other actions may wait for the network.
            }
            match self.io.execute(action) {
                None => {}
                Some(SenderEvent::SendChunk { connection, key, image, offset, length }) => {
                    let is_sent = self.send_chunk(connection, key, image, offset, length).await;
                    if !is_sent {
                        *unread.entry(key).or_default() += u64::from(length);
                    }
                }
                Some(SenderEvent::SendBundle { connection, keys, bundle }) => {
                    self.send_bundle(connection, &keys, bundle, &mut unread).await;
                }
                Some(event) => self.on_event(event).await,
            }
        }
        self.wakeups.clear();
        self.actions = actions;
        for (&key, &unsent) in &unread {
            self.session.take(self.io.now(), SenderInput::Withdraw { key, unsent }, &mut self.actions);
        }
        !unread.is_empty()
    }

    /// An image whose bytes cannot be read has failed: it is left out, and its length is noted in `unread`.
    async fn send_bundle(
        &mut self,
        connection: ConnectionId,
        keys: &[RequestKey],
        mut bundle: Bundle,
        unread: &mut BTreeMap<RequestKey, u64>,
    ) {
        let mut body = std::mem::take(&mut self.bundle_body);
        body.clear();
        for (&key, image) in keys.iter().zip(std::mem::take(&mut bundle.images)) {
            let length = image.fingerprint.length;
            let running = self.running.get(&key).expect("an image ends only after its first bytes were asked for");
            match running.read_chunk(self.io.runtime, 0, length as usize, &mut self.buffer).await {
                Ok((bytes, _)) => {
                    body.extend_from_slice(bytes);
                    bundle.images.push(image);
                }
                Err(error) => {
                    self.finish(key, Err(error)).await;
                    unread.insert(key, length);
                }
            }
        }
        if bundle.images.len() > 1 {
            tracing::trace!(bundled_images = bundle.images.len(), "sends a bundle");
            self.shared.lock().bundled_images += bundle.images.len() as u64;
        }
        if !body.is_empty() {
            bundle.crc32 = crc32(&body);
            self.io.send_chunk(connection, &ClientRequest::Bundle(bundle), &body).await;
        }
        self.bundle_body = body;
    }

    /// Returns false if the bytes cannot be read: then the image has failed.
    async fn send_chunk(
        &mut self,
        connection: ConnectionId,
        key: RequestKey,
        image: ImageId,
        offset: u64,
        length: u32,
    ) -> bool {
        let Some(running) = self.running.get(&key) else { return false };
        match running.read_chunk(self.io.runtime, offset, length as usize, &mut self.buffer).await {
            Ok((bytes, crc32)) => {
                let head = ChunkHead { image, offset, crc32 };
                self.io.send_chunk(connection, &ClientRequest::Chunk(head), bytes).await;
                true
            }
            Err(error) => {
                self.finish(key, Err(error)).await;
                false
            }
        }
    }

    async fn on_event(&mut self, event: SenderEvent) {
        match event {
            SenderEvent::SendChunk { .. } | SenderEvent::SendBundle { .. } => {}
            SenderEvent::Begun { key, .. } => {
                if let Some(image) = self.running.get_mut(&key) {
                    image.begun = Instant::now();
                }
            }
            SenderEvent::SessionOpened { session } => {
                tracing::debug!(%session, "session opened");
                self.shared.change(|state| {
                    state.is_open = true;
                    state.session = session;
                    state.cluster = self.session.cluster();
                    state.image_bytes_max = self.session.image_bytes_max();
                });
            }
            SenderEvent::KeyOpened { key, session, next, accepted } => {
                let next = ImageId { session, sequence: next };
                if let Some(image) = self.running.get_mut(&key)
                    && let Numbering::Opening(secret) = image.numbering
                {
                    image.numbering = Numbering::Opened(OpenKey { secret, next });
                }
                // Fails only if nobody wants to know any more.
                let _ = self.take_waiter(key).map(|waiter| waiter.send(Ok((next, accepted))));
            }
            SenderEvent::Progress { key, durable_end } => {
                if let Some(image) = self.running.get(&key) {
                    image.slot.lock().durable_end = durable_end;
                    image.slot.changed.notify_all();
                }
            }
            SenderEvent::Accepted { key, image, records, holders, timeline } => {
                let Some(running) = self.running.get(&key) else { return };
                let fingerprint = running.image.fingerprint;
                let elapsed = running.begun.elapsed();
                let index = records.last().copied().unwrap_or_default();
                let past = if timeline != 0 { Some(TimelinePosition { timeline, index }) } else { None };
                running.slot.lock().note_accepted(fingerprint.length, past);
                if let Some(past) = past {
                    self.shared.lock().note_past(past);
                }
                self.finish(key, Ok(Receipt { image, fingerprint, index, records, holders, elapsed })).await;
            }
            SenderEvent::Refused { key, refusal, text } => {
                if refusal == Refusal::WrongSeal {
                    self.shared.lock().was_wrong_seal = true;
                }
                self.finish(key, Err(SendError::Refused { refusal, text })).await;
            }
            SenderEvent::GaveUp { key, begun, last_errors } => {
                let error = match &self.failure {
                    Some(failure) => ClientError::Session(failure.clone()).into(),
                    None => SendError::Unconfirmed { begun, seconds: self.deadline_seconds, last_errors },
                };
                self.finish(key, Err(error)).await;
            }
            SenderEvent::Failed(failure) => tracing::debug!(?failure, "session ended"),
        }
    }

    fn take_waiter(&mut self, key: RequestKey) -> Option<KeyWaiter> {
        self.opening.remove(&key).inspect(|_| self.shared.release_slot())
    }

    async fn finish(&mut self, key: RequestKey, outcome: Result<Receipt, SendError>) {
        let Some(mut image) = self.running.remove(&key) else {
            if let (Some(waiter), Err(error)) = (self.take_waiter(key), outcome) {
                let _ = waiter.send(Err(error)); // Fails only if nobody wants to know any more.
            }
            return;
        };
        let Some(outcome) = image.numbering.on_finished(outcome) else {
            self.running.insert(key, image);
            return;
        };
        if let Some(secret) = image.numbering.key_secret().filter(|secret| self.last_with_key.get(secret) == Some(&key))
        {
            self.last_with_key.remove(&secret);
        }
        let is_decided = matches!(outcome, Ok(_) | Err(SendError::Refused { refusal: Refusal::DifferentBytes, .. }));
        if image.numbering.awaits_answer() && !is_decided {
            self.session.on_key_failed();
            image.image.cache_files = None; // They stay, since an earlier attempt may have been accepted.
        }
        if !matches!(outcome, Err(SendError::Refused { .. } | SendError::Unconfirmed { begun: false, .. })) {
            self.shared.bind();
        }
        self.shared.release_slot();
        if let (Some(repeat), Ok(_) | Err(SendError::Refused { .. })) = (image.image.cache_files.take(), &outcome) {
            let is_accepted = outcome.is_ok();
            self.wakeups.clear();
            self.io.runtime.offload(true, move || repeat.settle(is_accepted)).await;
        }
        self.wakeups.push(image.end(outcome));
    }
}

impl Drop for SenderDriver {
    /// Ends all waits, however the thread ended.
    fn drop(&mut self) {
        let panicking = std::thread::panicking();
        self.shared.change(|state| state.ended = true);
        // Submissions that were on their way when the session ended.
        while let Some(next_input) = self.io.listen_now() {
            if let DriverInput::Command(SenderCommand::Submit(job, image)) = next_input {
                self.running.insert(job.key, image);
            }
        }
        for (_, image) in std::mem::take(&mut self.running) {
            let error = match &self.failure {
                Some(failure) => ClientError::Session(failure.clone()),
                None if panicking => ClientError::ThreadEnded,
                None => ClientError::Closed,
            };
            image.end(Err(error.into()));
        }
    }
}
