//! A worker of a pool: it leases images, and says how their jobs ended.

pub(super) mod batches;
mod content_type;
mod describing;
mod feeding;
mod job;
mod outcome;
mod pace;
mod pipeline;
mod renewing;
mod results;
mod retrying;
mod running;
mod shift;
mod shipment;
mod standing;
mod stock;
mod unsealing;
mod witnesses;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use client_macros::blocking;
use futures_lite::future::block_on;
use proto::error::Refusal;
use proto::ids::{ClusterId, InboxId, InboxSeq};
use proto::inboxes::InboxStatus;
use proto::pools::{Back, InboxAction, reason_of};
use proto::workers::fault_of_name;

pub use self::content_type::{TYPE_BYTES, content_type_of};
pub use self::describing::{
    Changes, DescribeError, INPUT_LABEL, Lineage, OUTPUT_LABEL, OUTPUT_OF_LABEL, OUTPUTS_MAX, REMOVE_KEY,
    description_of_result,
};
pub use self::job::{Ending, Fault, Job};
use self::job::{jobs_of, new_lease, span_of};
pub use self::outcome::{Outcome, Output};
pub use self::pace::Batching;
use self::pace::Pace;
use self::renewing::{Leased, Renewing};
use self::retrying::Retrying;
pub use self::shift::Shift;
use self::standing::Standing;
use self::stock::Stock;
use crate::error::ClientError;
use crate::limits::{LEASE_WAIT, WORKER_DEADLINE};
use crate::shell::administration::client::AsyncClient;
use crate::shell::administration::pools::Taken;
use crate::shell::administration::reading::Pieces;
use crate::shell::sending::sender::{AsyncSender, PendingImage};
use crate::shell::transport::options::{Options, random_u64};
use crate::shell::transport::runtime::Runtime;

/// What the cluster hears instead of a reason that may quote a sealed image.
const HIDDEN_REASON: &str = "the image is sealed, so only the worker's log says more";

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
pub struct Worker(pub(super) AsyncWorker);

/// A [`Worker`] for tokio. If a call is cancelled, drop the worker: its image comes back when the lease runs out.
#[derive(Debug)]
pub struct AsyncWorker {
    runtime: Runtime,
    id: u64, // among those that share a standing
    options: Options,
    client: AsyncClient,
    pool: InboxStatus,
    lease: u64, // for the next job; kept until it gets one, so a repeated request takes no second image
    renewing: Renewing,
    pace: Pace,
    stock: Arc<Stock>,
    fetched: BTreeMap<InboxSeq, Vec<u8>>, // of the jobs in hand
    behind: VecDeque<Behind>,
    results: Option<Results>,
    standing: Arc<Standing>,
    retrying: Retrying,
    warns_of_no_result: bool,
    reveals_details: bool,
}

/// A job whose end is not committed yet.
#[derive(Debug)]
struct Behind {
    job: Job,
    outcome: Outcome,
    result: Option<PendingImage>, // otherwise it is in `Holdings::done`
}

#[derive(Debug)]
struct Results {
    sender: AsyncSender,
    name: String,
    receivers: Vec<String>,
}

impl Worker {
    /// Finds the pool, or says why not. Without `Options::deadline` it waits for the cluster.
    pub fn open(options: Options, name: &str) -> Result<Worker, ClientError> {
        block_on(AsyncWorker::on(Runtime::Threads, options, name)).map(Worker)
    }

    /// It runs the same function as `other`, on another thread: they have one name, and slow down together.
    pub fn beside(self, other: &Worker) -> Worker {
        Worker(self.0.beside(&other.0))
    }
}

impl AsyncWorker {
    /// Finds the pool, or says why not. Without `Options::deadline` it waits for the cluster.
    #[cfg(feature = "tokio")]
    pub async fn open(options: Options, name: &str) -> Result<AsyncWorker, ClientError> {
        AsyncWorker::on(Runtime::Tokio, options, name).await
    }

    /// It runs the same function as `other`, in another task: they have one name, and slow down together.
    pub fn beside(mut self, other: &AsyncWorker) -> AsyncWorker {
        self.standing = other.standing.clone();
        self
    }
}

#[blocking(Worker)]
impl AsyncWorker {
    async fn on(runtime: Runtime, mut options: Options, name: &str) -> Result<AsyncWorker, ClientError> {
        options.idempotency_key = None;
        options.spread();
        let mut client = AsyncClient::on(runtime, options.clone())?;
        let mut retrying = Retrying::default();
        client.set_deadline(options.deadline.or(Some(WORKER_DEADLINE)));
        let pool = loop {
            match client.inbox(name).await {
                Err(error @ ClientError::TimedOut { .. }) if options.deadline.is_none() => {
                    retrying.wait(runtime, name, &error.to_string()).await
                }
                pool => break pool?,
            }
        };
        client.set_deadline(options.deadline);
        if pool.pool.is_none() {
            let text = match client.route(name).await {
                Ok(Some(route)) if !route.has_inbox => format!(
                    "{name:?} is a route, which holds no images: work on a pool that it leads to; see `helio route list`"
                ),
                _ => format!("{name:?} is an ordered inbox: workers need a new name from `helio register NAME --pool`"),
            };
            return Err(ClientError::Refused { refusal: Refusal::BadRequest, text });
        }
        options.cluster = client.cluster();
        let stock = Arc::<Stock>::default();
        Ok(AsyncWorker {
            runtime,
            id: random_u64(),
            renewing: Renewing::start(runtime, &options, &pool, stock.clone())?,
            pace: Pace::default(),
            stock,
            fetched: BTreeMap::new(),
            behind: VecDeque::new(),
            options,
            client,
            pool,
            lease: new_lease(),
            results: None,
            standing: Arc::new(Standing::of_this_process()),
            retrying,
            warns_of_no_result: true,
            reveals_details: false,
        })
    }

    /// Its name in the reasons of failed attempts, instead of `HOST:PID`. Retries prefer workers of other names.
    pub fn with_name(mut self, name: &str) -> Result<Self, ClientError> {
        if let Some(text) = fault_of_name(name) {
            return Err(ClientError::Refused { refusal: Refusal::BadRequest, text });
        }
        self.standing = Arc::new(Standing::named(name.to_owned()));
        Ok(self)
    }

    /// Once `stop` is set, `run` finishes its job and returns. A result that waits for its receiver is dropped, and costs no attempt.
    pub fn with_stop(mut self, stop: Arc<AtomicBool>) -> Self {
        self.retrying.stop = stop;
        self
    }

    /// Taking and ending jobs outlasts an outage or a refused key, as in `run`, until the worker is stopped.
    pub fn with_endless_retries(mut self) -> Self {
        self.retrying.is_endless = true;
        self
    }

    /// The nodes may learn the details of a sealed image through a plain result or output, and the reasons of its failures.
    /// `Outcome::pass_on` may send the picture itself to plain receivers.
    pub fn with_revealed_details(mut self) -> Self {
        self.reveals_details = true;
        self
    }

    /// The function returns `None` for some images on purpose, so `run` does not warn of that.
    pub fn with_optional_results(mut self) -> Self {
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

    /// The pool's present time for an attempt, once the job has used it up. Then end its work, and `fail` it.
    pub fn overtime(&self) -> Option<Duration> {
        self.renewing.overtime()
    }

    /// Whether only failed images are left.
    pub async fn is_drained(&mut self) -> Result<bool, ClientError> {
        let now = self.client.inbox(&self.pool.name).await?;
        if now.inbox == self.pool.inbox {
            self.pool.rules = now.rules;
        }
        Ok(now.images == now.pool.map_or(0, |pool| pool.failed))
    }

    /// Leases the next image; `None` if there was none within `timeout`. After an error it may be called again.
    pub async fn take(&mut self, timeout: Duration) -> Result<Option<Job>, ClientError> {
        Ok(self.take_after(InboxSeq(0), 0, timeout).await?.pop())
    }

    /// The image is done, without a result. If `read` has failed, it stays, and this returns how the job ended then.
    pub async fn done(&mut self, job: &Job) -> Result<Ending, ClientError> {
        self.check_own(job)?;
        if let Some(ending) = &job.unread {
            return Ok(ending.clone());
        }
        self.standing.on_finished();
        self.end(&InboxAction::Done { places: vec![job.head.seq] }).await?;
        Ok(Ending::Done)
    }

    /// The attempt has failed. For a sealed image the cluster does not hear why: see `with_revealed_details`.
    pub async fn fail(&mut self, job: &Job, fault: Fault) -> Result<Ending, ClientError> {
        let hidden = self.hides(job).then_some(HIDDEN_REASON);
        self.report(job, fault, hidden).await
    }

    /// As `fail`. `summary` says nothing about the image, so the cluster hears at least that.
    pub async fn fail_with_summary(&mut self, job: &Job, fault: Fault, summary: &str) -> Result<Ending, ClientError> {
        let hidden = self.hides(job).then(|| format!("{summary}; {HIDDEN_REASON}"));
        self.report(job, fault, hidden.as_deref()).await
    }

    /// Gives the image back untouched. That counts as no attempt.
    pub async fn give_back(&mut self, job: &Job) -> Result<(), ClientError> {
        self.end(&InboxAction::GiveBack { lease: job.lease, how: Back::Untouched, reason: String::new() }).await
    }

    /// The bytes of a job as the cluster has them.
    pub(super) fn pieces(&mut self, job: &Job) -> Pieces<'_> {
        Pieces::new(&mut self.client, &self.pool.name, job.head.seq, job.head.fingerprint)
            .with_whole(self.fetched.remove(&job.head.seq))
    }

    /// Ends a job that could not be read. It is an error unless the image itself is the cause.
    pub(super) async fn on_unread(&mut self, job: &Job, error: ClientError) -> Result<Ending, ClientError> {
        match error {
            ClientError::Refused { refusal: Refusal::NotWaiting, .. } => {
                self.renewing.release();
                Ok(Ending::Superseded)
            }
            ClientError::Refused { refusal: Refusal::Damaged, .. } | ClientError::Unopened { error: Some(_), .. } => {
                self.fail(job, Fault::Failed(error.to_string())).await
            }
            // No worker of this pool is expected to have a key.
            ClientError::Unopened { .. } if self.pool.seal.is_empty() => {
                self.fail(job, Fault::Failed(error.to_string())).await
            }
            _ if self.retrying.bears(&error) => self.give_back(job).await.map(|()| Ending::Superseded),
            _ => self.give_back(job).await.and(Err(error)),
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

    fn hides(&self, job: &Job) -> bool {
        job.outer.is_some() && !self.reveals_details
    }

    async fn report(&mut self, job: &Job, fault: Fault, instead: Option<&str>) -> Result<Ending, ClientError> {
        let (how, reason) = match &fault {
            Fault::Failed(reason) => (Back::Retry, reason),
            Fault::Rejected(reason) => (Back::Reject, reason),
        };
        let was_counted = self.renewing.release();
        if how == Back::Retry && !was_counted {
            self.standing.on_failed(job.attempt);
            self.pace.on_failed();
        }
        self.end(&InboxAction::GiveBack { lease: job.lease, how, reason: reason_of(instead.unwrap_or(reason)) })
            .await?;
        Ok(Ending::Fault(fault))
    }

    /// Finishes one image and asks for the next one or a `batch`, with one record.
    async fn take_after(&mut self, mut done: InboxSeq, batch: u32, timeout: Duration) -> Result<Vec<Job>, ClientError> {
        let began = Instant::now();
        self.renewing.release();
        loop {
            let wait_ms = self.client.wait_ms(timeout.saturating_sub(began.elapsed()).min(LEASE_WAIT));
            let (lease, done) = (self.lease, std::mem::take(&mut done));
            let changed = self
                .change(&InboxAction::Lease { lease, lease_ms: 0, place: InboxSeq(0), done, wait_ms }, batch)
                .await?
                .unwrap_or_default();
            if changed.is_over || !changed.images.is_empty() {
                self.lease = new_lease();
            }
            let Taken { lease_ms, is_over, .. } = changed;
            let jobs = jobs_of(self.place(), changed);
            self.stock.lock().witnesses.note(&jobs);
            if let Some(job) = jobs.first() {
                self.stock.lock().lease_ms = lease_ms;
                self.hold(job, span_of(&jobs));
                return Ok(jobs);
            }
            // The answer to a wait may be the call to ask again, so the last request does not wait.
            if self.retrying.is_stopped() || wait_ms == 0 && !is_over {
                return Ok(jobs);
            }
        }
    }

    /// Renews the lease of this job, or those of its `batch`, and starts the attempt's time.
    fn hold(&self, job: &Job, batch: u32) {
        let standing = self.standing.clone();
        let lease_ms = self.stock.lock().lease_ms;
        self.renewing
            .hold(Leased { lease: job.lease, batch, place: job.head.seq, attempt: job.attempt, standing }, lease_ms);
    }

    async fn end(&mut self, action: &InboxAction) -> Result<(), ClientError> {
        self.renewing.set_shift(None);
        self.renewing.set_waiting(true);
        let ended = self.change(action, 0).await;
        self.renewing.release();
        ended.map(drop)
    }

    /// `None` after a stop in an outage, which is no error: the image comes back when its lease runs out.
    async fn change(&mut self, action: &InboxAction, batch: u32) -> Result<Option<Taken>, ClientError> {
        loop {
            if self.retrying.is_endless {
                self.client.set_deadline(Some(WORKER_DEADLINE));
            }
            let mut worker = self.standing.facts();
            worker.avoids_suspects = Shift::any_has_suspect();
            worker.batch = batch;
            let witnesses = self.stock.lock().witnesses.take(action);
            worker.witnesses.clone_from(&witnesses);
            let changed = self.client.work(&self.pool.name, self.pool.inbox, action.clone(), worker).await;
            if changed.is_err() {
                self.stock.lock().witnesses.put_back(witnesses);
            }
            self.client.set_deadline(self.options.deadline);
            let error = match changed {
                Err(error) if self.retrying.bears(&error) => error,
                changed => return changed.map(Some).inspect(|_| self.retrying.on_success(&self.pool.name)),
            };
            if self.retrying.is_stopped() {
                return Ok(None);
            }
            self.retrying.wait(self.runtime, &self.pool.name, &error.to_string()).await;
            // A session that has failed stays so.
            if let ClientError::Session(_) = error
                && let Ok(client) = AsyncClient::on(self.runtime, self.options.clone())
            {
                self.client = client;
            }
        }
    }
}
