//! A worker of a pool: it leases one image at a time, and says how its job ended.

mod shift;
mod unsealing;

use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::client::ImageHead;
use proto::description::{Description, Details, DetailsError};
use proto::error::Refusal;
use proto::ids::{ClusterId, ImageId, InboxId, InboxSeq, LogIndex};
use proto::inboxes::{InboxStatus, WaitingImage};
use proto::pools::{Back, InboxAction, InboxChanged, PoolPlace, Work, reason_of};

pub use self::shift::Shift;
use crate::error::{ClientError, SendError};
use crate::limits::{LEASE_WAIT, RESULT_PAUSE};
use crate::session::SessionFailure;
use crate::shell::client::Client;
use crate::shell::options::{Options, random_u64};
use crate::shell::reading::Pieces;
use crate::shell::renewing::Renewing;
use crate::shell::sender::Sender;
use crate::shell::source::{ImageSource, MemorySource};

/// The label in which a result has the id of its input.
pub const INPUT_LABEL: &str = "input";

/// A leased image.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Job {
    /// Its id, place, sender, name and details. Those of a sealed image are known once it is read. `index` is 0.
    pub head: ImageHead,
    /// 1 for the first attempt.
    pub attempt: u32,
    /// It may have crashed its last worker: see `Shift`.
    pub is_suspect: bool,
    lease: u64,
    pool: (ClusterId, InboxId),
    unread: Option<Ending>, // how it ended, if the last attempt to read it failed
}

/// Why a worker's function has no result. Any error becomes `Failed` with `?`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// This attempt failed. The image gets another after a while, unless it was the last.
    Failed(String),
    /// No attempt can succeed. The image fails at once.
    Rejected(String),
}

impl<E: std::error::Error> From<E> for Fault {
    fn from(error: E) -> Fault {
        Fault::Failed(error.to_string())
    }
}

/// What has become of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The image is done, and its result is accepted if it has one.
    Done,
    /// Another attempt has ended it or goes on with it, or it was deleted.
    Superseded,
    /// It was given back for that.
    Fault(Fault),
}

/// A worker of a pool. Any number of them share its images. The lease of its job is renewed until the job ends, so end each one.
///
/// A function may run twice for one image, but only one of its results is accepted.
///
/// ```no_run
/// # use client::{Options, Worker};
/// # fn annotate(bytes: Vec<u8>) -> std::io::Result<Vec<u8>> { Ok(bytes) }
/// let worker = Worker::open(Options::new(["127.0.0.1:7400"]), "detect")?;
/// let mut worker = worker.with_results_to("detect", &["review".to_owned()])?;
/// worker.run(|_job, bytes| Ok(Some(annotate(bytes)?)))?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct Worker {
    options: Options,
    client: Client,
    pool: InboxStatus,
    lease: u64, // for the next job; kept until it gets one, so a repeated request takes no second image
    renewing: Renewing,
    results: Option<Results>,
    warns_of_no_result: bool,
}

#[derive(Debug)]
struct Results {
    sender: Sender,
    name: String,
    receivers: Vec<String>,
}

impl Worker {
    /// Finds the pool, or says why not.
    pub fn open(mut options: Options, name: &str) -> Result<Worker, ClientError> {
        options.idempotency_key = None;
        let mut client = Client::new(options.clone())?;
        let pool = client.inbox(name)?;
        if pool.pool.is_none() {
            let text =
                format!("{name:?} is an ordered inbox: only a name that was first registered with --pool has workers");
            return Err(ClientError::Refused { refusal: Refusal::BadRequest, text });
        }
        options.cluster = client.cluster();
        let renewing = Renewing::start(options.clone(), name, pool.inbox)?;
        Ok(Worker { options, client, pool, lease: new_lease(), renewing, results: None, warns_of_no_result: true })
    }

    /// Results go to these receivers, from a sender of that name.
    pub fn with_results_to(mut self, sender: &str, receivers: &[String]) -> Result<Worker, ClientError> {
        self.results = Some(Results {
            sender: Sender::connect(self.options.clone(), sender)?,
            name: sender.to_owned(),
            receivers: receivers.to_vec(),
        });
        Ok(self)
    }

    /// The function returns `None` for some images on purpose, so `run` does not warn of that.
    pub fn with_optional_results(mut self) -> Worker {
        self.warns_of_no_result = false;
        self
    }

    /// The cluster and the pool's inbox.
    pub fn place(&self) -> (ClusterId, InboxId) {
        (self.options.cluster, self.pool.inbox)
    }

    /// How long the pool lets one attempt last, as it was when last asked.
    pub fn attempt_time(&self) -> Duration {
        Duration::from_millis(self.pool.rules.attempt_ms())
    }

    /// The largest result that the cluster takes; 0 if results have no receivers.
    pub fn result_bytes_max(&self) -> u64 {
        self.results.as_ref().map_or(0, |results| results.sender.image_bytes_max())
    }

    /// Whether only failed images are left.
    pub fn is_drained(&mut self) -> Result<bool, ClientError> {
        let now = self.client.inbox(&self.pool.name)?;
        if now.inbox == self.pool.inbox {
            self.pool.rules = now.rules;
        }
        Ok(now.images == now.pool.map_or(0, |pool| pool.failed))
    }

    /// Calls `work` with each image, for ever. It returns the bytes of the result, or `None` if there is none. If results have
    /// receivers, the first `None` causes a warning through `tracing`.
    pub fn run(
        &mut self,
        mut work: impl FnMut(&Job, Vec<u8>) -> Result<Option<Vec<u8>>, Fault>,
    ) -> Result<(), SendError> {
        loop {
            self.run_until_idle(Duration::MAX, &mut work)?;
        }
    }

    /// As `run`, until no image has come for `idle`.
    pub fn run_until_idle(
        &mut self,
        idle: Duration,
        mut work: impl FnMut(&Job, Vec<u8>) -> Result<Option<Vec<u8>>, Fault>,
    ) -> Result<(), SendError> {
        let (mut shift, mut done, mut since) = (Shift::begin(), InboxSeq(0), Instant::now());
        loop {
            if Shift::must_end() {
                if done.0 > 0 {
                    self.end(InboxAction::Done { places: vec![std::mem::take(&mut done)] })?;
                }
                drop(shift);
                shift = Shift::begin();
            }
            let wait = idle.saturating_sub(since.elapsed()).min(LEASE_WAIT);
            let Some(mut job) = self.take_after(std::mem::take(&mut done), wait)? else {
                if since.elapsed() >= idle {
                    return Ok(());
                }
                continue;
            };
            let mut bytes = Vec::new();
            if !shift.admits(job.is_suspect) {
                self.give_back(&job)?;
            } else if self.read_to_memory(&mut job, &mut bytes)?.is_none() {
                match work(&job, bytes) {
                    Ok(None) => {
                        self.warn_of_no_result(&job);
                        done = job.head.seq;
                    }
                    Ok(Some(result)) => drop(self.send_result(&job, Arc::new(MemorySource(Arc::new(result))))?),
                    Err(fault) => drop(self.fail(&job, fault)?),
                }
            }
            since = Instant::now();
        }
    }

    /// Leases the next image; `None` if there was none within `timeout`. After an error it may be called again.
    pub fn take(&mut self, timeout: Duration) -> Result<Option<Job>, ClientError> {
        self.take_after(InboxSeq(0), timeout)
    }

    /// The image is done, without a result. If `read` has failed, it stays, and this returns how the job ended then.
    pub fn done(&mut self, job: &Job) -> Result<Ending, ClientError> {
        self.check_own(job)?;
        if let Some(ending) = &job.unread {
            return Ok(ending.clone());
        }
        self.end(InboxAction::Done { places: vec![job.head.seq] })?;
        Ok(Ending::Done)
    }

    /// The attempt has failed.
    pub fn fail(&mut self, job: &Job, fault: Fault) -> Result<Ending, ClientError> {
        let (how, reason) = match &fault {
            Fault::Failed(reason) => (Back::Retry, reason_of(reason)),
            Fault::Rejected(reason) => (Back::Reject, reason_of(reason)),
        };
        self.end(InboxAction::GiveBack { lease: job.lease, how, reason })?;
        Ok(Ending::Fault(fault))
    }

    /// Gives the image back untouched. That counts as no attempt.
    pub fn give_back(&mut self, job: &Job) -> Result<(), ClientError> {
        self.end(InboxAction::GiveBack { lease: job.lease, how: Back::Untouched, reason: String::new() })
    }

    /// Sends the result and finishes the image, in one commit. The result has the image's name, path and labels, and its id in
    /// `INPUT_LABEL`. While a receiver is full it waits, as long as the attempt may last. After an error it may be called again.
    pub fn send_result(&mut self, job: &Job, result: Arc<dyn ImageSource>) -> Result<Ending, SendError> {
        self.check_own(job)?;
        if let Some(ending) = &job.unread {
            return Ok(ending.clone());
        }
        // The cluster cannot see that a sealed result is empty.
        if result.length() == 0 {
            return Ok(self.fail(job, Fault::Failed("its result is empty".to_owned()))?);
        }
        let description = match description_of_result(job.head.image, &job.head.name, &job.head.details) {
            Ok(description) => description,
            Err(error) => return Ok(self.fail(job, Fault::Rejected(format!("its result cannot name it: {error}")))?),
        };
        let input = PoolPlace { name: self.pool.name.clone(), inbox: self.pool.inbox, place: job.head.seq };
        let ending = loop {
            let Some(Results { sender, name, receivers }) = &mut self.results else {
                self.give_back(job)?;
                let text = "a result needs receivers: see `Worker::with_results_to`".to_owned();
                return Err(SendError::Refused { refusal: Refusal::BadRequest, text });
            };
            let pending = sender.submit_result(result.clone(), &description, receivers, input.clone());
            // Another try is harmless whatever became of this one: the input goes with the first result.
            match pending.and_then(|pending| pending.wait()) {
                Ok(_) => break Ending::Done,
                Err(SendError::Refused { refusal: Refusal::NotWaiting, .. }) => break Ending::Superseded,
                Err(
                    SendError::Refused { refusal: Refusal::NoSpace | Refusal::WrongSeal, .. }
                    | SendError::Unconfirmed { .. },
                ) => {}
                Err(SendError::Client(ClientError::Session(SessionFailure::SessionUnknown { .. }))) => {
                    *sender = Sender::connect(self.options.clone(), name)?;
                }
                Err(error @ SendError::Refused { refusal: Refusal::ImageTooLarge, .. }) => {
                    return Ok(self.fail(job, Fault::Failed(format!("its result was refused: {error}")))?);
                }
                // That is no fault of this image.
                Err(error) => return self.give_back(job).map_err(SendError::from).and(Err(error)),
            }
            if self.change(InboxAction::Renew { lease: job.lease, lease_ms: 0 })?.is_over {
                break Ending::Superseded;
            }
            std::thread::sleep(RESULT_PAUSE);
        };
        self.renewing.hold(None);
        Ok(ending)
    }

    /// The bytes of a job as the cluster has them.
    pub(super) fn pieces(&mut self, job: &Job) -> Pieces<'_> {
        Pieces::new(&mut self.client, &self.pool.name, job.head.seq, job.head.fingerprint)
    }

    /// Ends a job that could not be read. It is an error unless the image itself is the cause.
    pub(super) fn on_unread(&mut self, job: &Job, error: ClientError) -> Result<Ending, ClientError> {
        match error {
            ClientError::Refused { refusal: Refusal::NotWaiting, .. } => {
                self.renewing.hold(None);
                Ok(Ending::Superseded)
            }
            ClientError::Refused { refusal: Refusal::Damaged, .. } | ClientError::Unopened { error: Some(_), .. } => {
                self.fail(job, Fault::Failed(error.to_string()))
            }
            _ => self.give_back(job).and(Err(error)),
        }
    }

    /// In another pool, the job's place is that of another image.
    fn check_own(&self, job: &Job) -> Result<(), ClientError> {
        if job.pool == self.place() {
            return Ok(());
        }
        let text = format!("this job is not from the pool {:?}: end it with the worker that took it", self.pool.name);
        Err(ClientError::Refused { refusal: Refusal::BadRequest, text })
    }

    /// Only once, since a filter returns nothing on purpose.
    fn warn_of_no_result(&mut self, job: &Job) {
        let Some(results) = self.results.as_ref().filter(|_| self.warns_of_no_result) else { return };
        self.warns_of_no_result = false;
        tracing::warn!(
            pool = self.pool.name,
            place = job.head.seq.0,
            "the function returned nothing: such images are deleted, and {} gets no result",
            results.receivers.join(",")
        );
    }

    /// Finishes one image and asks for the next, with one record.
    fn take_after(&mut self, mut done: InboxSeq, timeout: Duration) -> Result<Option<Job>, ClientError> {
        let began = Instant::now();
        self.renewing.hold(None);
        loop {
            let wait_ms = self.client.wait_ms(timeout.saturating_sub(began.elapsed()).min(LEASE_WAIT));
            let (lease, done) = (self.lease, std::mem::take(&mut done));
            let changed = self.change(InboxAction::Lease { lease, lease_ms: 0, place: InboxSeq(0), done, wait_ms })?;
            if changed.is_over || changed.leased.is_some() {
                self.lease = new_lease();
            }
            if let Some(image) = changed.leased {
                self.renewing.hold(Some((lease, changed.lease_ms)));
                return Ok(Some(job_of(self.place(), *image, lease)));
            }
            if began.elapsed() >= timeout || wait_ms == 0 && !changed.is_over {
                return Ok(None);
            }
        }
    }

    fn end(&mut self, action: InboxAction) -> Result<(), ClientError> {
        let ended = self.change(action);
        self.renewing.hold(None);
        ended.map(drop)
    }

    fn change(&mut self, action: InboxAction) -> Result<InboxChanged, ClientError> {
        self.client.change_inbox(&self.pool.name, self.pool.inbox, action)
    }
}

fn new_lease() -> u64 {
    random_u64().max(1)
}

fn job_of((cluster, inbox): (ClusterId, InboxId), image: WaitingImage, lease: u64) -> Job {
    let WaitingImage { seq, image, fingerprint, sender, name, details, is_damaged, work, .. } = image;
    let (receivers, index) = (Vec::new(), LogIndex(0));
    let head = ImageHead { inbox, seq, image, fingerprint, receivers, sender, name, details, index, is_damaged };
    Job {
        head,
        is_suspect: work.as_ref().is_some_and(Work::is_suspect),
        attempt: work.map_or(1, |work| work.attempts),
        lease,
        pool: (cluster, inbox),
        unread: None,
    }
}

/// What the result of an image says about itself: the name, path and labels of that one, and its id in `INPUT_LABEL`.
pub fn description_of_result(input: ImageId, name: &str, inherited: &Details) -> Result<Description, DetailsError> {
    let mut details = inherited.path().map_or(Ok(Details::default()), |path| Details::default().with_path(path))?;
    for (key, value) in inherited.labels().filter(|(key, _)| *key != INPUT_LABEL) {
        details = details.with_label(key, value)?;
    }
    Description::new(name, details.with_label(INPUT_LABEL, &input.to_string())?)
}
