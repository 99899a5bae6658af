//! `Sender` and `AsyncSender`, which prepare images and hand them to the driver.
//!
//! The caller of `start` reads an image once for its checksum. The driver reads it again: 1 MiB of memory for each
//! sender, however large the images, and on a slow network as much as the credit.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Instant;

use futures_channel::oneshot;
use futures_lite::future::block_on;
use heliograph_macros::blocking;
use proto::checksum::session_key;
use proto::ids::{ClusterId, ImageId, Sequence, SessionId};
use proto::limits::SEQUENCE_MAX;
use proto::refusal::Refusal;
use proto::timelines::TimelinePosition;
use proto::tracks::track_secret;

use crate::administering::cluster_choice::other_cluster;
use crate::connecting::actions::RequestKey;
use crate::connecting::affinity::ClusterAffinity;
use crate::connecting::driver::{CommandSender, ConnectionDriver};
use crate::connecting::options::Options;
use crate::connecting::runtime::Runtime;
use crate::error::{ClientError, SendError};
use crate::limits::{CHOOSE_AGAIN, QUIET_IMAGE_BYTES_MAX};
use crate::sending::driver::{SenderCommand, SenderDriver, SubmittedImage};
use crate::sending::events::{ImageJob, KeyedId, SenderSession, too_large};
pub use crate::sending::identity::{OpenKey, PendingKey, PendingTrack, Track, TrackState};
use crate::sending::image::{Image, ImageIdentity};
use crate::sending::numbering::Numbering;
pub use crate::sending::numbering::Recalled;
pub use crate::sending::pending::{PendingImage, Receipt};
use crate::sending::sealer::{Outgoing, Sealer};
use crate::sending::shared::SenderShared;

/// A sender: one session, driven by a thread of its own. Dropping it ends the connection, and does not wait for images
/// that are not accepted yet. May be shared by threads.
#[derive(Debug)]
pub struct Sender(AsyncSender);

/// A [`Sender`] for tokio, driven by a task of its own. An image whose call is cancelled may still be accepted.
#[derive(Debug)]
pub struct AsyncSender {
    runtime: Runtime,
    name: String,
    options: Options,
    /// When the sender last searched in vain for a cluster that knows its receivers.
    looked_at: async_lock::Mutex<Option<Instant>>,
    commander: CommandSender<SenderCommand>,
    shared: Arc<SenderShared>,
    key_last: AtomicU64,
    sealer: Arc<Sealer>,
    thread: Option<JoinHandle<()>>,
}

impl Sender {
    /// Connects and opens a session for `sender`, or says why not. Waits until the options' deadline.
    pub fn connect(options: Options, sender: &str) -> Result<Sender, ClientError> {
        block_on(AsyncSender::on(Runtime::Threads, options, sender)).map(Sender)
    }
}

#[blocking(Sender)]
impl AsyncSender {
    /// Connects and opens a session for `sender`, or says why not. Waits until the options' deadline.
    #[cfg(feature = "tokio")]
    pub async fn connect(options: Options, sender: &str) -> Result<AsyncSender, ClientError> {
        AsyncSender::on(Runtime::Tokio, options, sender).await
    }

    pub(crate) async fn on(runtime: Runtime, mut options: Options, sender: &str) -> Result<AsyncSender, ClientError> {
        options.rotate_nodes();
        let mut of_session = options.session()?;
        if let Some(key) = &options.idempotency_key {
            of_session.session_key = session_key(sender, key);
            of_session.is_repeated = true;
        }
        let session = SenderSession::new(of_session, sender)
            .map_err(|reason| ClientError::NameInvalid { name: sender.to_owned(), reason })?;
        let mut io = ConnectionDriver::new(runtime, options.key.clone());
        let commander = io.command_sender().map_err(ClientError::Resources)?;
        let shared = Arc::new(SenderShared::default());
        shared.lock().is_bound = !options.is_cluster_ambiguous();
        let driver = SenderDriver::new(io, session, shared.clone(), options.deadline_seconds());
        let sender = AsyncSender {
            runtime,
            name: sender.to_owned(),
            options: options.clone(),
            looked_at: async_lock::Mutex::default(),
            commander,
            shared,
            key_last: AtomicU64::new(0),
            sealer: Arc::new(Sealer::new(runtime, &options, sender)),
            thread: runtime.spawn("heliograph-sender", driver.run()).map_err(ClientError::Resources)?,
        };
        let opened = sender.shared.wait_opened(runtime, options.deadline).await;
        if let Err(ClientError::Session(failure)) = &opened {
            ClusterAffinity::find(&options).inspect(|affinity| affinity.on_failure(options.cluster, failure));
        }
        opened.map(|()| sender)
    }

    /// The session's id.
    pub fn session(&self) -> SessionId {
        self.shared.lock().session
    }

    /// The cluster that all its receipts are from. Put it into `Options::cluster` before you ask about them.
    /// The sender stays with it from now on: see `choose_cluster`.
    pub fn cluster(&self) -> ClusterId {
        self.shared.bind()
    }

    /// The last accepted record of each timeline. A restored cluster may have lost some: see `Client::check_past`.
    #[doc(hidden)]
    pub fn pasts(&self) -> Vec<TimelinePosition> {
        self.shared.lock().pasts.clone()
    }

    /// How often it has connected.
    #[doc(hidden)]
    pub fn connections(&self) -> u64 {
        self.shared.lock().connections
    }

    /// How many images it has sent in a bundle with others.
    #[doc(hidden)]
    pub fn bundled_images(&self) -> u64 {
        self.shared.lock().bundled_images
    }

    /// Whether it can send nothing more, as when another cluster has taken the addresses of its own.
    pub fn has_ended(&self) -> bool {
        self.shared.lock().ended
    }

    /// Sends an image, and waits until it is accepted.
    pub async fn send(&self, image: Image) -> Result<Receipt, SendError> {
        match self.start(image.clone()).await?.await {
            // A receiver got another key since this sender asked. What was refused never arrives.
            Err(SendError::Refused { refusal: Refusal::WrongSeal, .. }) if image.may_be_sealed_anew() => {
                self.start(image).await?.await
            }
            outcome => outcome,
        }
    }

    /// As `send`, but returns once it has read the image for its checksum, so that many can be under way. They are
    /// accepted in the order of these calls. It waits while `PENDING_IMAGES_MAX` are under way. An image larger than
    /// the cluster accepts is not read.
    ///
    /// If no other image is under way, it also waits until the cluster has answered about the image's idempotency key.
    /// So a program that repeats its images hears at once of a key that another image has.
    pub async fn start(&self, mut image: Image) -> Result<PendingImage, SendError> {
        let identity = image.identities.pop();
        if !image.identities.is_empty() {
            return Err(invalid("an image has at most one idempotency key, track or input"));
        }
        let _choosing = self.choose_for(&image.receivers).await?;
        let numbering = match (identity, image.previous) {
            (Some(ImageIdentity::Key(key)), Some(previous)) if image.fingerprint.is_some() => {
                let id = ImageId { sequence: Sequence(previous.sequence.0.saturating_add(1)), ..previous };
                if id.session.0 == 0 || id.sequence.0 > SEQUENCE_MAX {
                    return Err(invalid(format!("no image follows {previous}")));
                }
                Numbering::Key(KeyedId { image: id, secret: session_key(&self.name, &key), is_recall: false })
            }
            (_, Some(_)) => return Err(invalid("`Image::after` needs `idempotency_key` and `fingerprint`")),
            (None, None) => Numbering::Session(None),
            (Some(ImageIdentity::Result(input)), None) => Numbering::Session(Some(input)),
            (Some(ImageIdentity::Track(track)), None) => {
                let secret = track_secret(&self.name, track.name);
                Numbering::Track(KeyedId { image: track.image, secret, is_recall: false })
            }
            (Some(ImageIdentity::Key(key)), None) => Numbering::Opening(session_key(&self.name, &key)),
            (Some(ImageIdentity::OpenKey(key)), None) => Numbering::Opened(key),
        };
        self.submit(image, numbering).await
    }

    /// Asks whether this image was accepted under the key, and never sends it.
    pub async fn recall(&self, key: OpenKey, image: &Image) -> Result<Recalled, SendError> {
        if !key.was_used() {
            return Ok(Recalled::Nothing);
        }
        let pending = self.submit(image.clone(), Numbering::Key(key.last_id())).await?;
        // The cluster would not be asked about an image that sealing has made too large.
        self.check_length(pending.length)?;
        Recalled::from_outcome(pending.await)
    }

    /// Opens an idempotency key for `Image::under`. That takes a commit, so open keys some images ahead.
    pub async fn open_key(&self, idempotency_key: &str) -> Result<PendingKey, SendError> {
        self.shared.bind();
        self.open(session_key(&self.name, idempotency_key)).await
    }

    /// Opens a track, or asks about one. That takes a commit.
    #[doc(hidden)]
    pub async fn open_track(&self, name: u128) -> Result<PendingTrack, SendError> {
        self.shared.bind();
        Ok(PendingTrack { name, answer: self.open(track_secret(&self.name, name)).await?.answer })
    }

    /// Lets the cluster forget a track. There is no answer, and nothing happens without a connection.
    #[doc(hidden)]
    pub fn close_track(&self, track: Track) {
        self.commander.send(SenderCommand::EndSession(track.image.session, track_secret(&self.name, track.name)));
    }

    /// A function that tells whether bytes have moved on a slow network since it was last called. There, a whole chunk
    /// may take minutes, and only whole chunks count as progress of an image.
    #[doc(hidden)]
    pub fn watch_transfer(&self) -> impl FnMut() -> bool + Send + 'static {
        let shared = self.shared.clone();
        let mut known = 0;
        move || {
            let last_bytes_at = shared.last_bytes_at.load(Ordering::Relaxed);
            std::mem::replace(&mut known, last_bytes_at) != last_bytes_at
        }
    }

    /// Limits sending to this many bytes a second, evenly spread. Less than `limits::RATE_MIN` counts as that.
    pub fn limit_rate(&self, bytes_per_second: u64) {
        self.commander.send(SenderCommand::LimitRate(bytes_per_second));
    }

    /// Once an image with an idempotency key is refused although a new key may help, as for a full receiver, this
    /// sender gives up all later ones. So none with a key overtakes it, and a new sender can repeat them in their
    /// order.
    #[doc(hidden)]
    pub fn halt_at_temporary_refusal(&self) {
        self.commander.send(SenderCommand::MakeStrict);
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

    /// No node is offered an image that is empty or too large, but operators must hear of it.
    fn count_invalid_length(&self, length: u64) {
        if length == 0 {
            self.commander.send(SenderCommand::CountRefusal(Refusal::ImageEmpty));
        } else if length > self.image_bytes_max() {
            self.commander.send(SenderCommand::CountRefusal(Refusal::ImageTooLarge));
        }
    }

    fn next_key(&self) -> RequestKey {
        RequestKey(self.key_last.fetch_add(1, Ordering::Relaxed) + 1)
    }

    /// The sealer, which asks for the receivers' keys again after `Refusal::WrongSeal`.
    fn sealer(&self) -> &Arc<Sealer> {
        let mut state = self.shared.lock();
        self.sealer.follow(state.cluster);
        if std::mem::take(&mut state.was_wrong_seal) {
            self.sealer.forget();
        }
        &self.sealer
    }

    async fn open(&self, secret: u128) -> Result<PendingKey, SendError> {
        let (reply_to, answer) = oneshot::channel();
        self.shared.acquire_slot().await?;
        self.command(SenderCommand::OpenKey(self.next_key(), secret, reply_to))?;
        Ok(PendingKey { secret, answer })
    }

    async fn submit(&self, image: Image, numbering: Numbering) -> Result<PendingImage, SendError> {
        if !matches!(numbering, Numbering::Session(Some(_))) {
            self.count_invalid_length(image.source.length());
        }
        if image.fingerprint.is_none() {
            self.check_length(image.source.length())?;
        }
        let mut image = self.sealer().prepare(image, numbering.key_secret()).await?;
        let under_way = self.shared.acquire_slot().await?;
        let waits_for_key = match numbering {
            Numbering::Opening(_) => under_way == 1,
            Numbering::Opened(key) => key.was_used(),
            Numbering::Session(_)
            | Numbering::Track(_)
            | Numbering::Key(_)
            | Numbering::Repeating(..)
            | Numbering::Recalling(_) => false,
        };
        let (starter, answer) = waits_for_key.then(oneshot::channel).unzip();
        let Outgoing { fingerprint, seals, .. } = image;
        let receivers = std::mem::take(&mut image.receivers);
        let job =
            ImageJob { key: self.next_key(), receivers, fingerprint, name: image.description.name().to_owned(), seals };
        let pending = PendingImage { slot: Arc::default(), length: fingerprint.length };
        let upload = SubmittedImage { image, begun: Instant::now(), slot: pending.slot.clone(), numbering, starter };
        let submit = SenderCommand::Submit(job, Box::new(upload));
        if answer.is_some() || fingerprint.length > QUIET_IMAGE_BYTES_MAX {
            self.command(submit)?;
        } else if !self.commander.send_quietly(submit) {
            return Err(self.shared.end_error().into());
        }
        if let Some(answer) = answer {
            answer.await.map_err(|_| self.shared.end_error())??;
        }
        Ok(pending)
    }

    fn command(&self, command: SenderCommand) -> Result<(), ClientError> {
        if self.commander.send(command) { Ok(()) } else { Err(self.shared.end_error()) }
    }
}

/// The lock of `looked_at`. While it is held, the sender does not move to another cluster.
type ChoiceGuard<'a> = async_lock::MutexGuard<'a, Option<Instant>>;

// A sender opens its session before it knows a receiver, so it may have to move to another cluster. It moves only while
// nothing of its first cluster can matter: see `SenderState::is_bound`.
#[blocking(Sender)]
impl AsyncSender {
    /// If its cluster does not know all these receivers, but another one at its addresses does, the sender moves there
    /// and warns. The first image does that by itself. Call this if `cluster`, `open_key` or `open_track` come first:
    /// after those, as after an accepted image, the sender never moves. Unknown receivers are no error here.
    pub async fn choose_cluster(&self, receivers: &[String]) -> Result<(), ClientError> {
        self.choose_for(receivers).await.map(drop)
    }

    /// Makes a new sender use the cluster of a former one. After `SessionFailure::WrongCluster` it has ended.
    #[doc(hidden)]
    pub async fn return_to(&self, cluster: ClusterId) -> Result<(), ClientError> {
        if self.shared.lock().cluster != cluster {
            self.shared.lock().is_bound = false;
            self.move_to(cluster).await?;
        }
        if self.shared.bind() == cluster { Ok(()) } else { Err(ClientError::Closed) }
    }

    /// See `choose_cluster`. If the choice is still open, it returns a guard.
    async fn choose_for(&self, receivers: &[String]) -> Result<Option<ChoiceGuard<'_>>, ClientError> {
        if self.shared.lock().is_bound || receivers.is_empty() {
            return Ok(None);
        }
        let mut looked_at = self.looked_at.lock().await;
        if !self.shared.lock().is_bound && looked_at.is_none_or(|at| at.elapsed() >= CHOOSE_AGAIN) {
            Box::pin(self.look_for(receivers, looked_at.is_some())).await?;
            *looked_at = Some(Instant::now());
        }
        if self.shared.lock().is_bound { Ok(None) } else { Ok(Some(looked_at)) }
    }

    async fn look_for(&self, receivers: &[String], has_missed: bool) -> Result<(), ClientError> {
        let outcome = match self.sealer().knows_all(receivers).await {
            Ok(true) => {
                self.shared.bind();
                return Ok(());
            }
            Ok(false) => Ok(()),
            // The cluster that did not know the receivers may have been stopped since.
            Err(error @ ClientError::TimedOut { .. }) if has_missed => Err(error),
            Err(error @ ClientError::TimedOut { .. }) => return Err(error),
            // The image gets its own refusal.
            Err(_) => return Ok(()),
        };
        let first = self.shared.lock().cluster;
        match other_cluster(self.runtime, &self.options, first, receivers).await {
            Some(cluster) => self.move_to(cluster).await,
            None => outcome,
        }
    }

    /// Nothing happens if the sender is bound, or has something under way.
    async fn move_to(&self, cluster: ClusterId) -> Result<(), ClientError> {
        let (reply_to, handled) = oneshot::channel();
        self.command(SenderCommand::MoveTo(cluster, reply_to))?;
        handled.await.map_err(|_| self.shared.end_error())?;
        self.shared.wait_opened(self.runtime, self.options.deadline).await
    }
}

impl Drop for AsyncSender {
    fn drop(&mut self) {
        self.commander.send(SenderCommand::Stop);
        if let Some(thread) = self.thread.take() {
            // If the driver panicked, `SenderDriver::drop` has told every image.
            let _ = thread.join();
        }
    }
}

fn invalid(text: impl Into<String>) -> SendError {
    SendError::Refused { refusal: Refusal::BadRequest, text: text.into() }
}
