//! A worker of a pool: it leases images, and says how their jobs ended.

pub(crate) mod batches;
mod pipeline;
mod results;
mod running;
mod unsealing;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_lite::future::block_on;
use heliograph_macros::blocking;
use proto::ids::{ClusterId, InboxId};
use proto::inboxes::InboxStatus;
use proto::pools::{GiveBackKind, InboxAction, truncate_reason};
use proto::refusal::Refusal;
use proto::workers::{WORKER_NAME_BYTES_MAX, name_error};

use crate::administering::chunk_reader::ChunkReader;
use crate::administering::client::AsyncClient;
use crate::connecting::options::{Options, random_u64};
use crate::connecting::runtime::Runtime;
use crate::error::ClientError;
use crate::limits::WORKER_DEADLINE;
use crate::sending::sender::{AsyncSender, PendingImage};
use crate::working::background::SharedSession;
pub use crate::working::content_type::{TYPE_BYTES, content_type_of};
use crate::working::job::LeaseGrant;
pub use crate::working::job::{Ending, Fault, Job, outputs_in_doubt};
use crate::working::job_guard::JobGuard;
pub use crate::working::lineage::{DescribeError, INPUT_LABEL, Inheritance, OUTPUTS_MAX, REMOVE_KEY, ResultChanges};
pub use crate::working::outcome::{Outcome, Output};
pub use crate::working::prefetch::Batching;
use crate::working::retry::RetryState;
use crate::working::{Goal, JobActivity, JobEnd, PoolId, PoolRequest, RetryDecision, WorkerSession, WorkerStatus};

/// What the cluster hears instead of a reason that may quote a sealed image.
const HIDDEN_REASON: &str = "the image is sealed, so only the worker's log says more";

/// A worker of a pool. Any number of them share its images. The lease of its job is renewed until the job ends, so end
/// each one.
///
/// A function may run twice for one image, but only one of its results is accepted.
///
/// ```no_run
/// # use heliograph::{Options, Worker};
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
    options: Options,
    client: AsyncClient,
    pool: InboxStatus,
    session: SharedSession,
    deferred: VecDeque<DeferredJob>,
    results: Option<ResultSender>,
    retry: RetryState,
    warns_of_no_result: bool,
    reveals_details: bool,
}

/// A job that the session has deferred.
#[derive(Debug)]
struct DeferredJob {
    job: Job,
    outcome: Outcome,
    result: Option<PendingImage>,
}

#[derive(Debug)]
struct ResultSender {
    sender: AsyncSender,
    name: String,
    receivers: Vec<String>,
    /// Whether all outputs name the same receivers.
    has_fixed_outputs: bool,
}

impl Worker {
    /// Finds the pool, or says why not. Without `Options::deadline` it waits for the cluster.
    pub fn open(options: Options, name: &str) -> Result<Worker, ClientError> {
        block_on(AsyncWorker::on(Runtime::Threads, options, name)).map(Worker)
    }

    /// Declares that it runs the same function as `other`, on another thread: they have one name, and slow down
    /// together.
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

    /// Declares that it runs the same function as `other`, in another task: they have one name, and slow down together.
    pub fn beside(self, other: &AsyncWorker) -> AsyncWorker {
        let status = other.session.step(|session, _| session.status().clone());
        self.session.step(|session, _| *session.status() = status);
        self
    }
}

#[blocking(Worker)]
impl AsyncWorker {
    async fn on(runtime: Runtime, mut options: Options, name: &str) -> Result<AsyncWorker, ClientError> {
        options.idempotency_key = None;
        options.rotate_nodes();
        let mut client = AsyncClient::for_worker(runtime, options.clone())?;
        let mut retry = RetryState::default();
        client.set_deadline(options.deadline.or(Some(WORKER_DEADLINE)));
        let pool = loop {
            match client.inbox(name).await {
                Err(error @ ClientError::TimedOut { .. }) if options.deadline.is_none() => {
                    retry.wait(runtime, name, &error.to_string()).await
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
        let status = WorkerStatus::named(default_name());
        let id = PoolId { cluster: options.cluster, inbox: pool.inbox };
        let mut session = WorkerSession::new(&pool.name, id, status, random_u64());
        session.on_attempt_time(Duration::from_millis(pool.rules.attempt_ms()));
        Ok(AsyncWorker {
            runtime,
            session: SharedSession::start(runtime, &options, &pool, session)?,
            deferred: VecDeque::new(),
            options,
            client,
            pool,
            results: None,
            retry,
            warns_of_no_result: true,
            reveals_details: false,
        })
    }

    /// Its name in the reasons of failed attempts, instead of `HOST:PID`. Retries prefer workers of other names.
    pub fn with_name(self, name: &str) -> Result<Self, ClientError> {
        if let Some(text) = name_error(name) {
            return Err(ClientError::Refused { refusal: Refusal::BadRequest, text });
        }
        self.session.step(|session, _| *session.status() = WorkerStatus::named(name.to_owned()));
        Ok(self)
    }

    /// Once `stop` is set, `run` finishes its job and returns. A result that waits for its receiver is dropped, and
    /// costs no attempt.
    pub fn with_stop(mut self, stop: Arc<AtomicBool>) -> Self {
        self.retry.stop = stop;
        self
    }

    /// Taking and ending jobs outlasts an outage or a refused key, as in `run`, until the worker is stopped.
    pub fn with_endless_retries(mut self) -> Self {
        self.retry.is_endless = true;
        self
    }

    /// The nodes may learn the details of a sealed image through a plain result or output, and the reasons of its
    /// failures. `Outcome::pass_on` may send the image itself to plain receivers.
    pub fn with_revealed_details(mut self) -> Self {
        self.reveals_details = true;
        self
    }

    /// The function returns `None` for some images on purpose, so `run` does not warn of that.
    pub fn with_optional_results(mut self) -> Self {
        self.warns_of_no_result = false;
        self
    }

    /// The cluster of the pool.
    pub fn cluster(&self) -> ClusterId {
        self.options.cluster
    }

    /// The cluster and the pool's inbox.
    #[doc(hidden)]
    pub fn place(&self) -> (ClusterId, InboxId) {
        (self.options.cluster, self.pool.inbox)
    }

    /// How long the pool lets one attempt last, as it was when last asked.
    pub fn attempt_time(&self) -> Duration {
        Duration::from_millis(self.pool.rules.attempt_ms())
    }

    /// The pool's present time for an attempt, once the job has used it up. Then end its work, and `fail` it.
    #[doc(hidden)]
    pub fn overtime(&self) -> Option<Duration> {
        self.session.step(|session, now| session.overtime(now))
    }

    /// Whether only failed images are left, and those of the keys that they have stopped.
    pub async fn is_drained(&mut self) -> Result<bool, ClientError> {
        let now = self.client.inbox(&self.pool.name).await?;
        let is_drained = now.is_drained();
        if now.inbox == self.pool.inbox {
            self.pool.rules = now.rules;
        }
        Ok(is_drained)
    }

    /// Leases the next image; `None` if there was none within `timeout`. After an error it may be called again.
    pub async fn take(&mut self, timeout: Duration) -> Result<Option<Job>, ClientError> {
        Ok(self.pursue(Goal::Take(Some(1), timeout)).await?.pop())
    }

    /// The image is done, without a result. If `read` has failed, it stays, and this returns how the job ended then.
    pub async fn done(&mut self, job: &Job) -> Result<Ending, ClientError> {
        self.check_own(job)?;
        if let Some(ending) = &job.read_failure {
            return Ok(ending.clone());
        }
        self.end(job, JobEnd::Done).await?;
        Ok(Ending::Done)
    }

    /// The attempt has failed. For a sealed image the cluster does not hear why: see `with_revealed_details`.
    pub async fn fail(&mut self, job: &Job, fault: Fault) -> Result<Ending, ClientError> {
        let hidden = if self.hides(job) { Some(HIDDEN_REASON) } else { None };
        self.report(job, fault, hidden).await
    }

    /// As `fail`. `summary` says nothing about the image, so the cluster hears at least that.
    #[doc(hidden)]
    pub async fn fail_with_summary(&mut self, job: &Job, fault: Fault, summary: &str) -> Result<Ending, ClientError> {
        let hidden = if self.hides(job) { Some(format!("{summary}; {HIDDEN_REASON}")) } else { None };
        self.report(job, fault, hidden.as_deref()).await
    }

    /// Gives the image back untouched. That counts as no attempt.
    pub async fn give_back(&mut self, job: &Job) -> Result<(), ClientError> {
        self.end(job, JobEnd::Untouched).await
    }

    pub(crate) fn on_activity(&self, activity: JobActivity) {
        self.session.step(|session, now| session.on_activity(now, activity));
    }

    /// The bytes of a job as the cluster has them.
    pub(crate) fn pieces(&mut self, job: &Job) -> ChunkReader<'_> {
        ChunkReader::new(&mut self.client, &self.pool.name, job.head.seq, job.head.fingerprint)
            .with_whole(self.session.step(|session, _| session.take_bytes(job)))
    }

    /// Ends a job that could not be read. It is an error unless the image itself is the cause.
    pub(crate) async fn on_unread(&mut self, job: &Job, error: ClientError) -> Result<Ending, ClientError> {
        match error {
            ClientError::Refused { refusal: Refusal::NotWaiting, .. } => {
                self.end(job, JobEnd::Gone).await.map(|()| Ending::Superseded)
            }
            ClientError::Refused { refusal: Refusal::Damaged, .. } | ClientError::Unopened { error: Some(_), .. } => {
                self.fail(job, Fault::Failed(error.to_string())).await
            }
            // No worker of this pool is expected to have a key.
            ClientError::Unopened { .. } if self.pool.seal.is_empty() => {
                self.fail(job, Fault::Failed(error.to_string())).await
            }
            _ if self.retry.tolerates(&error) => self.give_back(job).await.map(|()| Ending::Superseded),
            _ => self.give_back(job).await.and(Err(error)),
        }
    }

    /// In another pool, the job's place is that of another image.
    fn check_own(&self, job: &Job) -> Result<(), ClientError> {
        if job.pool.cluster == self.options.cluster && job.pool.inbox == self.pool.inbox {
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
            Fault::Failed(reason) => (GiveBackKind::Retry, reason),
            Fault::Rejected(reason) => (GiveBackKind::Reject, reason),
        };
        self.end(job, JobEnd::Fault(how, truncate_reason(instead.unwrap_or(reason)))).await?;
        Ok(Ending::Fault(fault))
    }

    async fn end(&mut self, job: &Job, end: JobEnd) -> Result<(), ClientError> {
        self.ask_all(self.session.step(|session, now| session.on_end(now, job, end))).await
    }

    async fn ask_all(&mut self, requests: Vec<PoolRequest>) -> Result<(), ClientError> {
        for mut request in requests {
            match self.ask(&mut request).await {
                Ok(taken @ Some(_)) => self.session.step(|session, now| session.on_answer(now, &request, taken)),
                unanswered => {
                    self.session.step(|session, now| session.on_answer(now, &request, None));
                    return unanswered.map(drop);
                }
            }
        }
        Ok(())
    }

    /// `None` after a stop in an outage, which is no error: the image comes back when its lease runs out.
    async fn ask(&mut self, request: &mut PoolRequest) -> Result<Option<LeaseGrant>, ClientError> {
        let PoolRequest { action, worker, .. } = request;
        if let InboxAction::Lease { wait_ms, .. } = action {
            *wait_ms = self.client.wait_ms(Duration::from_millis(u64::from(*wait_ms)));
        }
        loop {
            if self.retry.is_endless {
                self.client.set_deadline(Some(WORKER_DEADLINE));
            }
            worker.avoids_suspects = JobGuard::any_has_suspect();
            let changed = self.client.work(&self.pool.name, self.pool.inbox, action.clone(), *worker.clone()).await;
            self.client.set_deadline(self.options.deadline);
            let Err(error) = changed else {
                self.retry.on_success(&self.pool.name);
                return changed.map(Some);
            };
            match self.retry.recovery(&error) {
                RetryDecision::Repeat => self.retry.wait(self.runtime, &self.pool.name, &error.to_string()).await,
                RetryDecision::GiveUp => return Ok(None),
                RetryDecision::Fail => return Err(error),
            }
            // A session that has failed stays so.
            if let ClientError::Session(_) = error
                && let Ok(client) = AsyncClient::for_worker(self.runtime, self.options.clone())
            {
                self.client = client;
            }
        }
    }
}

/// `HOST:PID`, with a number for each further worker of the process.
#[doc(hidden)]
pub fn default_name() -> String {
    static COUNT: AtomicU64 = AtomicU64::new(1);
    let end = match COUNT.fetch_add(1, Ordering::Relaxed) {
        1 => format!(":{}", std::process::id()),
        number => format!(":{}/{number}", std::process::id()),
    };
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let host = host.chars().filter(char::is_ascii_graphic).take(WORKER_NAME_BYTES_MAX - end.len());
    host.chain(end.chars()).collect()
}
