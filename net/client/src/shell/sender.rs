//! The blocking sender.
//!
//! One thread drives the session, and reads and writes its connection. The user's thread reads an image
//! once for its checksum (`submit`). The driving thread reads it again, a chunk at a time, when credit allows: 1 MiB of
//! memory for each sender, however large the images, and on a slow line as much as the credit.

mod keys;
mod tracks;

use std::collections::BTreeMap;
use std::path::Path;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use proto::checksum::{crc32, session_key};
use proto::client::{ChunkHead, ClientRequest};
use proto::description::Description;
use proto::error::Refusal;
use proto::ids::{ClusterId, Fingerprint, Holder, ImageId, LogIndex, Sequence, SessionId};
use proto::limits::CHUNK_BYTES_MAX;
use proto::pools::PoolPlace;
use proto::versions::Version;

pub use self::keys::{OpenKey, PendingKey};
pub use self::tracks::{PendingTrack, Track, TrackState};
use crate::error::{ClientError, SendError};
use crate::file_name::file_hint;
use crate::limits::{SENDER_TURN_INPUTS_MAX, SHELL_IMAGES_MAX};
use crate::sender::{ImageJob, Keyed, SenderEvent, SenderInput, SenderSession, too_large};
use crate::session::{Action, Key, LinkId, LinkInput, SessionFailure};
use crate::shell::enabling::Enabling;
use crate::shell::options::Options;
use crate::shell::pools::TEXT_OF_NO_POOLS;
use crate::shell::repeats::Repeat;
use crate::shell::sealing::{Outgoing, Sealing};
use crate::shell::source::{FileSource, ImageSource, MemorySource, bytes_of};
use crate::shell::wire::{Commander, Told, Wire};
use crate::troubles::Troubles;

/// Proof of promise P1 for one image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The image's id.
    pub image: ImageId,
    /// Length and checksum.
    pub fingerprint: Fingerprint,
    /// The log record that made it accepted; the last one if there were several.
    pub index: LogIndex,
    /// All of them, ascending: one for each server that delivers it. For `Client::wait_received`.
    pub records: Vec<LogIndex>,
    /// Who has the bytes.
    pub holders: Vec<Holder>,
    /// From the first message about this image to the answer: how long it waited for its turn does not count.
    pub elapsed: Duration,
}

/// What an idempotency key stands for: see `Sender::recall_under`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recalled {
    /// This very image was accepted under it.
    Accepted(Receipt),
    /// Another image was.
    Other,
    /// It is free for an image.
    Nothing,
}

/// An image under way. Dropping it does not stop the image.
///
/// A thread waits with `wait`, a task with `await`; any async runtime will do.
#[derive(Debug)]
pub struct PendingImage {
    slot: Arc<Slot>,
    length: u64,
}

impl PendingImage {
    /// One that was accepted earlier.
    fn accepted(receipt: Receipt) -> PendingImage {
        let length = receipt.fingerprint.length;
        let state = SlotState { durable_end: length, done: true, outcome: Some(Ok(receipt)), ..SlotState::default() };
        PendingImage { slot: Arc::new(Slot { state: Mutex::new(state), changed: Condvar::new() }), length }
    }

    /// Waits until the image is accepted or not.
    pub fn wait(self) -> Result<Receipt, SendError> {
        self.wait_with(|_, _| {})
    }

    /// As `wait`, and calls `on_progress` with (durable bytes, all bytes) whenever it changed.
    pub fn wait_with(self, mut on_progress: impl FnMut(u64, u64)) -> Result<Receipt, SendError> {
        let mut told = None;
        loop {
            let mut state = self.slot.lock();
            while state.outcome.is_none() && told == Some(state.durable_end) {
                state.has_thread = true;
                state = self.slot.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
            }
            let (outcome, durable_end) = (state.outcome.take(), state.durable_end);
            drop(state);
            if told != Some(durable_end) {
                told = Some(durable_end);
                on_progress(durable_end, self.length);
            }
            if let Some(outcome) = outcome {
                return outcome;
            }
        }
    }

    /// The outcome, if there is one; it is given once.
    pub fn outcome(&self) -> Option<Result<Receipt, SendError>> {
        self.slot.lock().outcome.take()
    }

    /// Durable bytes so far, as last reported by the cluster.
    pub fn durable_end(&self) -> u64 {
        self.slot.lock().durable_end
    }
}

impl Future for PendingImage {
    type Output = Result<Receipt, SendError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut state = self.slot.lock();
        match state.outcome.take() {
            Some(outcome) => Poll::Ready(outcome),
            None => {
                state.waker = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }
}

/// A sender: one session, driven by a thread of its own. Dropping it ends the connection, and does not wait for images
/// that are not accepted yet. May be shared by threads.
#[derive(Debug)]
pub struct Sender {
    name: String,
    session: SessionId,
    commander: Commander<Command>,
    shared: Arc<Shared>,
    key_last: AtomicU64,
    sealing: Sealing,
    enabling: Enabling,
    thread: Option<JoinHandle<()>>,
}

impl Sender {
    /// Connects and opens a session for `sender`, or says why not. Waits until the options' deadline.
    pub fn connect(options: Options, sender: &str) -> Result<Sender, ClientError> {
        let mut of_session = options.session()?;
        if let Some(key) = &options.idempotency_key {
            (of_session.session_key, of_session.is_repeated) = (session_key(sender, key), true);
        }
        let session = SenderSession::new(of_session, sender)
            .map_err(|reason| ClientError::NameInvalid { name: sender.to_owned(), reason })?;
        let (sealing, enabling) = (Sealing::new(&options, sender), Enabling::new(&options));
        let mut wire = Wire::new(options.key.clone());
        let commander = wire.commander().map_err(ClientError::Resources)?;
        let shared = Arc::new(Shared::default());
        let deadline_seconds = options.deadline_seconds();
        let driver = Driver {
            wire,
            session,
            shared: shared.clone(),
            running: BTreeMap::new(),
            opening: BTreeMap::new(),
            buffer: Vec::new(),
            actions: Vec::new(),
            failure: None,
            deadline_seconds,
        };
        let thread = std::thread::Builder::new()
            .name("heliograph-sender".to_owned())
            .spawn(move || driver.run())
            .map_err(ClientError::Resources)?;
        let (name, session, key_last) = (sender.to_owned(), SessionId(0), AtomicU64::new(0));
        let mut sender = Sender { name, session, commander, shared, key_last, sealing, enabling, thread: Some(thread) };
        sender.session = sender.shared.wait_opened(options.deadline, deadline_seconds)?;
        Ok(sender)
    }

    /// The session's id.
    pub fn session(&self) -> SessionId {
        self.session
    }

    /// The cluster that all its receipts are from. Put it into `Options::cluster` before you ask about them.
    pub fn cluster(&self) -> ClusterId {
        self.shared.lock().cluster
    }

    /// Whether it can send nothing more, as when another cluster has taken the addresses of its own.
    pub fn has_ended(&self) -> bool {
        self.shared.lock().ended
    }

    /// Sends a file and waits until it is accepted; `on_progress` is told (durable bytes, all bytes).
    pub fn send_file(
        &self,
        path: &Path,
        receivers: &[String],
        on_progress: impl FnMut(u64, u64),
    ) -> Result<Receipt, SendError> {
        let name = path.display().to_string();
        let source = FileSource::open(path).map_err(|error| SendError::Source { name, error })?;
        let hint = file_hint(path);
        if path.file_name().is_some_and(|name| *name != *hint) {
            tracing::warn!(?path, ?hint, "the file's name is not UTF-8, so it is sent under another");
        }
        self.send_described(Arc::new(source), &Description::named(&hint), receivers, on_progress)
    }

    /// Sends bytes under a file name and waits until they are accepted.
    pub fn send_bytes(&self, bytes: Vec<u8>, name: &str, receivers: &[String]) -> Result<Receipt, SendError> {
        self.send_described(Arc::new(MemorySource(Arc::new(bytes))), &Description::named(name), receivers, |_, _| {})
    }

    /// Sends an image with its path, time, type or labels, and waits until it is accepted. See `keeps_details`.
    pub fn send_described(
        &self,
        source: Arc<dyn ImageSource>,
        description: &Description,
        receivers: &[String],
        mut on_progress: impl FnMut(u64, u64),
    ) -> Result<Receipt, SendError> {
        match self.submit_described(source.clone(), description, receivers)?.wait_with(&mut on_progress) {
            // A receiver got another key since this sender asked. What was refused never arrives.
            Err(SendError::Refused { refusal: Refusal::WrongSeal, .. }) => {
                self.submit_described(source, description, receivers)?.wait_with(on_progress)
            }
            outcome => outcome,
        }
    }

    /// Hands an image over and returns after reading it once for its checksum, so that many can be under way. It waits
    /// only while `SHELL_IMAGES_MAX` are. The image is sealed first if its receivers have public keys. An image larger than the cluster accepts is not read. An image whose source
    /// changes before it is sent fails.
    pub fn submit(
        &self,
        source: Arc<dyn ImageSource>,
        name: &str,
        receivers: &[String],
    ) -> Result<PendingImage, SendError> {
        self.submit_described(source, &Description::named(name), receivers)
    }

    /// As `submit`, with details. Sealing hides them, too.
    pub fn submit_described(
        &self,
        source: Arc<dyn ImageSource>,
        description: &Description,
        receivers: &[String],
    ) -> Result<PendingImage, SendError> {
        self.submit_as(source, description, receivers, None)
    }

    /// As `submit`, for a source whose fingerprint is known, so that it is read only once. The bytes are sent as they are: for receivers
    /// with public keys, the program must have sealed them (`seal::seal`).
    pub fn submit_known(
        &self,
        source: Arc<dyn ImageSource>,
        fingerprint: Fingerprint,
        name: &str,
        receivers: &[String],
    ) -> Result<PendingImage, SendError> {
        self.submit_known_described(source, fingerprint, &Description::named(name), receivers)
    }

    /// As `submit_known`, with details. Nodes can read them, also if the program has sealed the bytes.
    pub fn submit_known_described(
        &self,
        source: Arc<dyn ImageSource>,
        fingerprint: Fingerprint,
        description: &Description,
        receivers: &[String],
    ) -> Result<PendingImage, SendError> {
        let (description, seals) = (description.clone(), self.sealing().number_for(&*source, receivers)?);
        self.hand_over(
            Outgoing { source, fingerprint, chunks: None, description, seals, repeat: None },
            receivers,
            None,
        )
    }

    /// Whether an image for these receivers can have details. Unless it is sealed, all nodes must run a version that keeps them;
    /// until then such an image is refused with `Refusal::VersionUnsupported`. It waits for a cluster that is just enabling that.
    pub fn keeps_details(&self, receivers: &[String]) -> Result<bool, SendError> {
        Ok(self.has_enabled(Version::DETAILS)? || !self.sealing().seals_of(receivers)?.is_empty())
    }

    fn submit_as(
        &self,
        source: Arc<dyn ImageSource>,
        description: &Description,
        receivers: &[String],
        keyed: Option<Keyed>,
    ) -> Result<PendingImage, SendError> {
        self.check_length(source.length())?;
        let outgoing = self.sealing().prepare(source, description, receivers, keyed.map(|keyed| keyed.secret))?;
        self.hand_over(outgoing, receivers, keyed)
    }

    /// As `submit_described`, for the result of an image of a pool.
    pub(super) fn submit_result(
        &self,
        source: Arc<dyn ImageSource>,
        [sealed, plain]: &[Description; 2],
        receivers: &[String],
        input: PoolPlace,
    ) -> Result<PendingImage, SendError> {
        self.check_length(source.length())?;
        let mut outgoing = self.sealing().prepare(source, sealed, receivers, None)?;
        if outgoing.seals == 0 {
            outgoing.description = plain.clone();
        }
        self.hand_over_as(outgoing, receivers, None, Some(Box::new(input)))
    }

    /// As `submit_known_described`, for the result of an image of a pool: see `Begin::input`. A `Worker` does that for a program.
    pub fn submit_known_result(
        &self,
        (source, fingerprint): (Arc<dyn ImageSource>, Fingerprint),
        description: &Description,
        receivers: &[String],
        input: PoolPlace,
    ) -> Result<PendingImage, SendError> {
        let (description, seals) = (description.clone(), self.sealing().number_for(&*source, receivers)?);
        let outgoing = Outgoing { source, fingerprint, chunks: None, description, seals, repeat: None };
        self.hand_over_as(outgoing, receivers, None, Some(Box::new(input)))
    }

    fn next_key(&self) -> Key {
        Key(self.key_last.fetch_add(1, Ordering::Relaxed) + 1)
    }

    /// It asks for the receivers' keys again once an image was refused for them.
    fn sealing(&self) -> &Sealing {
        if std::mem::take(&mut self.shared.lock().was_wrong_seal) {
            self.sealing.forget();
        }
        &self.sealing
    }

    fn has_enabled(&self, version: Version) -> Result<bool, SendError> {
        if self.shared.lock().enabled >= version {
            return Ok(true);
        }
        let enabled = self.enabling.ask()?;
        // The session learns it before any thread submits an image that needs it.
        self.commander.send(Command::Enabled(enabled));
        self.shared.change(|state| state.enabled = state.enabled.max(enabled));
        Ok(enabled >= version)
    }

    /// A function that tells whether bytes have moved on a slow line since it was last called. There, a whole chunk may take minutes,
    /// and only whole chunks count as progress of an image.
    pub fn watch_line(&self) -> impl FnMut() -> bool + Send + 'static {
        let (shared, mut known) = (self.shared.clone(), 0);
        move || {
            let moved_at = shared.moved_at.load(Ordering::Relaxed);
            std::mem::replace(&mut known, moved_at) != moved_at
        }
    }

    /// From now on it sends at most so many bytes a second, evenly. Less than `limits::RATE_MIN` counts as that.
    pub fn limit_rate(&self, bytes_per_second: u64) {
        self.commander.send(Command::LimitRate(bytes_per_second));
    }

    /// Largest image that the cluster accepts.
    pub fn image_bytes_max(&self) -> u64 {
        self.shared.lock().image_bytes_max
    }

    fn check_length(&self, length: u64) -> Result<(), SendError> {
        let image_bytes_max = self.image_bytes_max();
        if length <= image_bytes_max {
            return Ok(());
        }
        let text = too_large(length, image_bytes_max);
        Err(SendError::Refused { refusal: Refusal::ImageTooLarge, text })
    }

    fn hand_over(
        &self,
        image: Outgoing,
        receivers: &[String],
        keyed: Option<Keyed>,
    ) -> Result<PendingImage, SendError> {
        self.hand_over_as(image, receivers, keyed, None)
    }

    fn hand_over_as(
        &self,
        image: Outgoing,
        receivers: &[String],
        keyed: Option<Keyed>,
        input: Option<Box<PoolPlace>>,
    ) -> Result<PendingImage, SendError> {
        let Outgoing { source, fingerprint, chunks, description, seals, repeat } = image;
        self.has_enabled(description.details().needs())?; // If not, the session refuses the image.
        // An older node would accept the result, and leave its input.
        if input.is_some() && !self.has_enabled(Version::POOLS)? {
            return Err(SendError::Refused { refusal: Refusal::VersionUnsupported, text: TEXT_OF_NO_POOLS.to_owned() });
        }
        self.shared.take_room()?;
        let key = self.next_key();
        let slot = Arc::new(Slot { state: Mutex::default(), changed: Condvar::new() });
        let job =
            ImageJob { key, receivers: receivers.to_vec(), fingerprint, name: description.name().to_owned(), seals };
        let image = Image {
            source,
            chunks,
            description,
            fingerprint,
            begun: Instant::now(),
            slot: slot.clone(),
            repeat,
            keyed,
            input,
        };
        if !self.commander.send(Command::Submit(job, image)) {
            return Err(self.shared.end_error().into());
        }
        Ok(PendingImage { slot, length: fingerprint.length })
    }
}

/// What the answer to an image that was only asked about means.
fn recalled(sender: &Sender, pending: PendingImage) -> Result<Recalled, SendError> {
    // The cluster would not be asked about an image that sealing has made too large.
    sender.check_length(pending.length)?;
    match pending.wait() {
        Ok(receipt) => Ok(Recalled::Accepted(receipt)),
        Err(SendError::Refused { refusal: Refusal::DifferentBytes, .. }) => Ok(Recalled::Other),
        Err(SendError::Refused { refusal, .. })
            if !matches!(refusal, Refusal::VersionUnsupported | Refusal::SessionUnknown) =>
        {
            Ok(Recalled::Nothing)
        }
        Err(error) => Err(error),
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        self.commander.send(Command::Stop);
        if let Some(thread) = self.thread.take() {
            // If the driver panicked, `Driver::drop` has told every image.
            let _ = thread.join();
        }
    }
}

#[derive(Debug)]
enum Command {
    Submit(ImageJob, Image),
    OpenKey(Key, u128, KeyWaiter),
    EndSession(SessionId, u128),
    Enabled(Version),
    LimitRate(u64),
    Stop,
}

/// Gets the next image id in the session of an idempotency key or a track, and what a track accepted last.
type KeyWaiter = SyncSender<Result<(ImageId, Sequence), SendError>>;

/// What the driver keeps of an image until its outcome.
struct Image {
    source: Arc<dyn ImageSource>,
    chunks: Option<Vec<u32>>, // CRC-32 of each, from the first reading
    description: Description,
    fingerprint: Fingerprint,
    begun: Instant, // when it was handed over, later when it was begun
    slot: Arc<Slot>,
    repeat: Option<Box<Repeat>>, // files to be tidied once the image is decided
    keyed: Option<Keyed>,
    input: Option<Box<PoolPlace>>,
}

impl Image {
    /// Reads a chunk for the second time, and returns it with its CRC-32.
    fn read_chunk<'a>(
        &'a self,
        offset: u64,
        length: u32,
        buffer: &'a mut Vec<u8>,
    ) -> Result<(&'a [u8], u32), SendError> {
        let bytes = bytes_of(&*self.source, offset, length as usize, buffer)
            .map_err(|error| SendError::source(self.description.shown(), error))?;
        let known = self.chunks.as_ref().map(|chunks| chunks[(offset / CHUNK_BYTES_MAX as u64) as usize]);
        // Bytes that are lent from memory cannot have changed.
        let crc32 = known.filter(|_| self.source.in_memory().is_some()).unwrap_or_else(|| crc32(bytes));
        if known.is_some_and(|known| known != crc32) {
            return Err(SendError::SourceChanged { name: self.description.shown().to_owned() });
        }
        Ok((bytes, crc32))
    }
}

impl std::fmt::Debug for Image {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Image").field("description", &self.description).field("fingerprint", &self.fingerprint).finish()
    }
}

impl Drop for Image {
    /// Ends the wait for an image that still had no outcome when its sender ended.
    fn drop(&mut self) {
        self.slot.finish(Err(ClientError::Closed.into()));
    }
}

/// The state of one image, shared by the driver and the thread that waits for the outcome.
#[derive(Debug)]
struct Slot {
    state: Mutex<SlotState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct SlotState {
    durable_end: u64,
    done: bool,
    outcome: Option<Result<Receipt, SendError>>,
    waker: Option<Waker>, // of the task that waits
    has_thread: bool,     // a thread waits for `changed`; a notification costs a system call even if none does
}

impl Slot {
    fn lock(&self) -> MutexGuard<'_, SlotState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The first outcome counts.
    fn finish(&self, outcome: Result<Receipt, SendError>) {
        let mut state = self.lock();
        if !state.done {
            (state.done, state.outcome) = (true, Some(outcome));
            let (waker, has_thread) = (state.waker.take(), state.has_thread);
            drop(state); // First, or whoever wakes up waits for the lock.
            if has_thread {
                self.changed.notify_all();
            }
            waker.into_iter().for_each(Waker::wake);
        }
    }
}

/// The state that the `Sender` and its driver share.
#[derive(Debug, Default)]
struct Shared {
    moved_at: AtomicU64, // see `SenderSession::moved_at`
    state: Mutex<SharedState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct SharedState {
    opened: Option<SessionId>,
    cluster: ClusterId,
    under_way: usize, // <= SHELL_IMAGES_MAX
    troubles: Troubles,
    image_bytes_max: u64, // since it was opened
    enabled: Version,
    failure: Option<SessionFailure>,
    ended: bool,
    was_wrong_seal: bool, // an image was refused for that
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, SharedState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut SharedState)) {
        change(&mut self.lock());
        self.changed.notify_all();
    }

    fn wait_opened(&self, deadline: Option<Duration>, seconds: u64) -> Result<SessionId, ClientError> {
        let until = deadline.and_then(|deadline| Instant::now().checked_add(deadline));
        let mut state = self.lock();
        loop {
            if let Some(session) = state.opened {
                return Ok(session);
            }
            if state.ended || state.failure.is_some() {
                return Err(end_of(&state));
            }
            let wait = until.map_or(Duration::MAX, |until| until.saturating_duration_since(Instant::now()));
            if wait.is_zero() {
                return Err(ClientError::TimedOut {
                    what: "opening a session",
                    seconds,
                    troubles: state.troubles.clone(),
                });
            }
            let wait = wait.min(Duration::from_secs(3600));
            state = self.changed.wait_timeout(state, wait).unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    fn take_room(&self) -> Result<(), ClientError> {
        let mut state = self.lock();
        while state.under_way >= SHELL_IMAGES_MAX && !state.ended {
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        if state.ended || state.failure.is_some() {
            return Err(end_of(&state));
        }
        state.under_way += 1;
        Ok(())
    }

    fn free_room(&self) {
        let mut state = self.lock();
        if state.under_way == SHELL_IMAGES_MAX {
            self.changed.notify_all();
        }
        state.under_way -= 1;
    }

    fn end_error(&self) -> ClientError {
        end_of(&self.lock())
    }
}

fn end_of(state: &SharedState) -> ClientError {
    match &state.failure {
        Some(failure) => ClientError::Session(failure.clone()),
        None => ClientError::ThreadEnded,
    }
}

/// The thread of a sender.
struct Driver {
    wire: Wire<Command>,
    session: SenderSession,
    shared: Arc<Shared>,
    running: BTreeMap<Key, Image>,
    opening: BTreeMap<Key, KeyWaiter>,
    buffer: Vec<u8>,
    actions: Vec<Action<SenderEvent>>,
    failure: Option<SessionFailure>,
    deadline_seconds: u64,
}

impl Driver {
    fn run(mut self) {
        self.step(SenderInput::Start);
        while self.failure.is_none() {
            let mut told = self.wire.listen(self.session.wake_at(), None);
            if told.is_none() {
                self.step(SenderInput::Tick);
            }
            // Handle everything that has already arrived before sending, so that the answers leave together.
            let mut taken = 0;
            while let Some(next) = told.take() {
                if !self.on_told(next) {
                    return;
                }
                taken += 1;
                if taken < SENDER_TURN_INPUTS_MAX {
                    told = self.wire.listen_now();
                }
            }
            self.end_turn();
        }
    }

    /// Returns false when the sender is to stop.
    fn on_told(&mut self, told: Told<Command>) -> bool {
        match told {
            Told::Frame { link, reply, facts, .. } => {
                self.step(SenderInput::Link(LinkInput::Reply { link, reply, body: facts }));
            }
            Told::Link(input) => self.step(SenderInput::Link(input)),
            Told::Command(Command::Submit(job, mut image)) => {
                let (details, keyed, input) = (image.description.details().clone(), image.keyed, image.input.take());
                self.running.insert(job.key, image);
                self.step(match (keyed, input) {
                    (Some(keyed), _) => SenderInput::SubmitKeyed(job, details, keyed),
                    (None, Some(input)) => SenderInput::SubmitResult(job, details, input),
                    (None, None) => SenderInput::SubmitWith(job, details),
                });
            }
            Told::Command(Command::OpenKey(key, secret, waiter)) => {
                self.opening.insert(key, waiter);
                self.step(SenderInput::OpenKey { key, secret });
            }
            Told::Command(Command::EndSession(session, key)) => {
                if let Some(link) = self.session.link() {
                    self.wire.send(link, &ClientRequest::EndSession { session, key }, &[]);
                }
            }
            Told::Command(Command::LimitRate(bytes_per_second)) => self.wire.limit_rate(bytes_per_second),
            Told::Command(Command::Enabled(version)) => self.step(SenderInput::Enabled(version)),
            Told::Command(Command::Stop) => {
                if let Some((link, request)) = self.session.end() {
                    self.wire.send(link, &request, &[]);
                    self.wire.flush();
                }
                return false;
            }
        }
        true
    }

    fn end_turn(&mut self) {
        self.wire.flush();
        self.shared.moved_at.store(self.session.moved_at(), Ordering::Relaxed);
        if self.session.session().is_none() {
            self.shared.lock().troubles = self.session.troubles();
        }
    }

    fn step(&mut self, input: SenderInput) {
        let mut actions = std::mem::take(&mut self.actions);
        self.session.step(self.wire.now_us(), input, &mut actions);
        // `Failed` comes last, but the images that end before it report its reason.
        if let Some(Action::Event(SenderEvent::Failed(failure))) = actions.last() {
            self.failure = Some(failure.clone());
            self.shared.change(|state| state.failure = Some(failure.clone()));
        }
        let mut unread: BTreeMap<Key, u64> = BTreeMap::new(); // of images that failed: the bytes that were not sent
        for action in actions.drain(..) {
            match action {
                Action::Connect { link, address, target, cluster } => self.wire.connect(link, address, target, cluster),
                Action::Close { link } => self.wire.close(link),
                Action::Send { link, request } => self.wire.send(link, &request, &[]),
                Action::Event(SenderEvent::SendChunk { link, key, image, offset, length }) => {
                    if !self.send_chunk(link, key, image, offset, length) {
                        *unread.entry(key).or_default() += u64::from(length);
                    }
                }
                Action::Event(event) => self.on_event(event),
            }
        }
        self.actions = actions;
        for (key, unsent) in unread {
            self.step(SenderInput::Withdraw { key, unsent });
        }
    }

    /// Returns false if the bytes cannot be read: then the image has failed.
    fn send_chunk(&mut self, link: LinkId, key: Key, image: ImageId, offset: u64, length: u32) -> bool {
        let Some(running) = self.running.get(&key) else { return false };
        match running.read_chunk(offset, length, &mut self.buffer) {
            Ok((bytes, crc32)) => {
                let head = ChunkHead { image, offset, crc32 };
                self.wire.send(link, &ClientRequest::Chunk(head), bytes);
                true
            }
            Err(error) => {
                self.finish(key, Err(error));
                false
            }
        }
    }

    fn on_event(&mut self, event: SenderEvent) {
        match event {
            SenderEvent::SendChunk { .. } => {}
            SenderEvent::Begun { key, .. } => {
                if let Some(image) = self.running.get_mut(&key) {
                    image.begun = Instant::now();
                }
            }
            SenderEvent::SessionOpened { session } => {
                tracing::debug!(%session, "session opened");
                self.shared.lock().cluster = self.session.cluster();
                let told = (Some(session), self.session.image_bytes_max(), self.session.enabled());
                self.shared.change(|state| (state.opened, state.image_bytes_max, state.enabled) = told);
            }
            SenderEvent::KeyOpened { key, session, next, accepted } => {
                let next = ImageId { session, sequence: next };
                // Fails only if nobody wants to know any more.
                let _ = self.opening.remove(&key).map(|waiter| waiter.send(Ok((next, accepted))));
            }
            SenderEvent::Progress { key, durable_end } => {
                if let Some(image) = self.running.get(&key) {
                    image.slot.lock().durable_end = durable_end;
                    image.slot.changed.notify_all();
                }
            }
            SenderEvent::Accepted { key, image, records, holders } => {
                let Some(running) = self.running.get(&key) else { return };
                let (fingerprint, elapsed) = (running.fingerprint, running.begun.elapsed());
                running.slot.lock().durable_end = fingerprint.length;
                let index = records.last().copied().unwrap_or_default();
                self.finish(key, Ok(Receipt { image, fingerprint, index, records, holders, elapsed }));
            }
            SenderEvent::Refused { key, refusal, text } => {
                if refusal == Refusal::WrongSeal {
                    self.shared.lock().was_wrong_seal = true;
                }
                self.finish(key, Err(SendError::Refused { refusal, text }));
            }
            SenderEvent::GaveUp { key, begun, troubles } => {
                let error = match &self.failure {
                    Some(failure) => ClientError::Session(failure.clone()).into(),
                    None => SendError::Unconfirmed { begun, seconds: self.deadline_seconds, troubles },
                };
                self.finish(key, Err(error));
            }
            SenderEvent::Failed(failure) => tracing::debug!(?failure, "session ended"),
        }
    }

    fn finish(&mut self, key: Key, outcome: Result<Receipt, SendError>) {
        let Some(image) = self.running.remove(&key) else {
            if let (Some(waiter), Err(error)) = (self.opening.remove(&key), outcome) {
                let _ = waiter.send(Err(error)); // Fails only if nobody wants to know any more.
            }
            return;
        };
        self.shared.free_room();
        if let (Some(repeat), Ok(_) | Err(SendError::Refused { .. })) = (&image.repeat, &outcome) {
            repeat.settle(outcome.is_ok());
        }
        image.slot.finish(outcome);
    }
}

impl Drop for Driver {
    /// Ends all waits, however the thread ended.
    fn drop(&mut self) {
        let panicking = std::thread::panicking();
        self.shared.change(|state| state.ended = true);
        // Submissions that were on their way when the session ended.
        while let Some(told) = self.wire.listen_now() {
            if let Told::Command(Command::Submit(job, image)) = told {
                self.running.insert(job.key, image);
            }
        }
        for (_, image) in std::mem::take(&mut self.running) {
            let error = match &self.failure {
                Some(failure) => ClientError::Session(failure.clone()),
                None if panicking => ClientError::ThreadEnded,
                None => ClientError::Closed,
            };
            image.slot.finish(Err(error.into()));
        }
    }
}
