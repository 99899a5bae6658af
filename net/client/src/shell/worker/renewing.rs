//! A thread or task that renews a worker's leases while the user's function runs, and gives it up if that hangs. It connects only if a job
//! takes that long.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use proto::ids::InboxSeq;
use proto::inboxes::InboxStatus;
use proto::pools::{Back, InboxAction, InboxChanged};
use proto::workers::WorkerFacts;

use super::shift::Shift;
use super::standing::Standing;
use super::stock::{Stock, batches_of};
use crate::error::ClientError;
use crate::limits::{HUNG_GRACE, RENEWAL_LOOK, WORKER_DEADLINE, WORKER_PAUSE};
use crate::shell::administration::client::AsyncClient;
use crate::shell::transport::options::Options;
use crate::shell::transport::runtime::Runtime;

/// Dropping it ends the renewals.
#[derive(Debug)]
pub(super) struct Renewing {
    held: Arc<Slot>,
}

#[derive(Debug, Default)]
struct Slot(Mutex<Option<Held>>);

/// A job, as far as its renewals need it.
#[derive(Clone, Debug)]
pub(super) struct Leased {
    pub lease: u64,
    pub batch: u32, // see `WorkerFacts::batch`
    pub place: InboxSeq,
    pub attempt: u32,
    pub standing: Arc<Standing>,
}

#[derive(Debug)]
struct Held {
    job: Leased,
    due: Option<Instant>,      // the next renewal; none once the lease has run out
    since: Option<Instant>,    // none while the job waits for something else than its function
    allowed: Option<Duration>, // asked for during this job, since rules change
    is_given_up: bool,
    shift: Option<Shift>,
}

impl Renewing {
    pub fn start(
        runtime: Runtime,
        options: &Options,
        pool: &InboxStatus,
        stock: Arc<Stock>,
    ) -> Result<Renewing, ClientError> {
        let held = Arc::<Slot>::default();
        let options = Options { deadline: Some(WORKER_DEADLINE), ..options.clone() };
        let mut renewer = Renewer {
            runtime,
            held: held.clone(),
            options,
            pool: pool.clone(),
            client: None,
            stock,
            renewed: Instant::now(),
        };
        let run = async move {
            while Arc::strong_count(&renewer.held) > 1 {
                renewer.give_up_if_hung().await;
                renewer.renew_if_due().await;
                renewer.keep_stock().await;
                runtime.sleep(RENEWAL_LOOK).await;
            }
            renewer.stock.lock().is_closed = true;
            renewer.stock.for_feeder.notify(usize::MAX);
        };
        runtime.spawn("heliograph-lease", run).map_err(ClientError::Resources)?;
        Ok(Renewing { held })
    }

    /// Renews this lease from now on, which lasts that many milliseconds.
    pub fn hold(&self, job: Leased, lease_ms: u64) {
        let due = Some(due_after(lease_ms));
        let since = Some(Instant::now());
        *self.held.lock() = Some(Held { job, due, since, allowed: None, is_given_up: false, shift: None });
    }

    /// The job has ended. Returns whether it was given up before.
    pub fn release(&self) -> bool {
        self.held.lock().take().is_some_and(|held| held.is_given_up)
    }

    /// The job's shift, which ends with it at the latest.
    pub fn set_shift(&self, shift: Option<Shift>) {
        if let Some(held) = self.held.lock().as_mut() {
            held.shift = shift;
        }
    }

    /// Stops the attempt's time, or starts it anew.
    pub fn set_waiting(&self, is_waiting: bool) {
        if let Some(held) = self.held.lock().as_mut() {
            held.since = (!is_waiting).then(Instant::now);
        }
    }

    /// The time for an attempt, if the job has used it up.
    pub fn overtime(&self) -> Option<Duration> {
        self.held.lock().as_ref()?.overtime(Duration::ZERO)
    }
}

impl Slot {
    fn lock(&self) -> MutexGuard<'_, Option<Held>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Held {
    /// Returns the job and its time, once.
    fn give_up_if_hung(&mut self) -> Option<(Leased, Duration)> {
        let allowed = self.overtime(HUNG_GRACE).filter(|_| !self.is_given_up)?;
        self.is_given_up = true;
        self.due = None;
        self.shift = None;
        Some((self.job.clone(), allowed))
    }

    fn overtime(&self, grace: Duration) -> Option<Duration> {
        let used = self.since?.elapsed();
        self.allowed.filter(|allowed| used >= *allowed + grace)
    }
}

struct Renewer {
    runtime: Runtime,
    held: Arc<Slot>,
    options: Options,
    pool: InboxStatus,
    client: Option<AsyncClient>,
    stock: Arc<Stock>,
    renewed: Instant, // no lease of the stock is older
}

impl Renewer {
    async fn give_up_if_hung(&mut self) {
        let Some((job, allowed)) = self.held.lock().as_mut().and_then(Held::give_up_if_hung) else { return };
        let reason = format!("the function still runs after {allowed:?}, the pool's time for an attempt");
        tracing::warn!(pool = self.pool.name, place = job.place.0, "{reason}; this worker is lost until it returns");
        job.standing.on_failed(job.attempt);
        self.change(&job, InboxAction::GiveBack { lease: job.lease, how: Back::Retry, reason }, false).await;
        let others = std::mem::take(&mut self.stock.lock().taken);
        self.change_all(&others, |lease| InboxAction::GiveBack { lease, how: Back::Retry, reason: String::new() })
            .await;
    }

    async fn keep_stock(&mut self) {
        let hoarded = self.stock.lock().take_hoarded();
        let untouched = |lease| InboxAction::GiveBack { lease, how: Back::Untouched, reason: String::new() };
        self.change_all(&hoarded, untouched).await;
        self.stock.lock().returning.clear();
        let now = Instant::now();
        let leases = self.stock.lock().leases();
        let is_due = now - self.renewed >= Duration::from_millis(self.stock.lock().lease_ms / 4);
        let renew = |lease| InboxAction::Renew { lease, lease_ms: 0 };
        if leases.is_empty() || is_due && self.change_all(&leases, renew).await.is_some() {
            self.renewed = now;
        }
    }

    async fn change_all(&mut self, leases: &[u64], action: fn(u64) -> InboxAction) -> Option<()> {
        for (first, count) in batches_of(leases) {
            let mut worker = self.stock.lock().standing.as_ref()?.facts();
            worker.is_waiting = true;
            worker.batch = count;
            let lease_ms = self.change_as(action(first), worker).await?.lease_ms;
            if lease_ms > 0 {
                self.stock.lock().lease_ms = lease_ms;
            }
        }
        Some(())
    }

    async fn renew_if_due(&mut self) {
        let is_due = |held: &&Held| held.due.is_some_and(|due| due <= Instant::now());
        let due = self.held.lock().as_ref().filter(is_due).map(|held| (held.job.clone(), held.since.is_none()));
        let Some((job, is_waiting)) = due else { return };
        let changed = self.change(&job, InboxAction::Renew { lease: job.lease, lease_ms: 0 }, is_waiting).await;
        if let Some(client) = &mut self.client
            && let Ok(now) = client.waiting(&self.pool.name, InboxSeq(u64::MAX), false).await
        {
            self.pool.rules = now.inbox.rules;
        }
        let mut slot = self.held.lock();
        let Some(held) = slot.as_mut().filter(|held| held.job.lease == job.lease) else { return };
        held.allowed = Some(Duration::from_millis(self.pool.rules.attempt_ms()));
        held.due = match changed {
            Some(changed) => (!changed.is_over).then(|| due_after(changed.lease_ms)),
            None => Some(Instant::now() + WORKER_PAUSE),
        };
        // The job's own result ends its lease, too.
        if held.due.is_none() && held.since.is_some() {
            tracing::warn!(
                pool = self.pool.name,
                place = job.place.0,
                "the lease ran out: another worker may get the image, too"
            );
        }
    }

    async fn change(&mut self, job: &Leased, action: InboxAction, is_waiting: bool) -> Option<InboxChanged> {
        let mut worker = job.standing.facts();
        worker.is_waiting = is_waiting;
        worker.batch = job.batch;
        self.change_as(action, worker).await
    }

    /// The worker meets any error itself when its job ends. A new client reads the key file again.
    async fn change_as(&mut self, action: InboxAction, worker: WorkerFacts) -> Option<InboxChanged> {
        let mut client = self.client.take().or_else(|| AsyncClient::on(self.runtime, self.options.clone()).ok())?;
        let changed = client.change_inbox_as(&self.pool.name, self.pool.inbox, action, Some(worker)).await;
        self.client = changed.is_ok().then_some(client);
        changed.inspect_err(|error| tracing::debug!(%error, "a lease was not changed")).ok()
    }
}

/// Early enough to find another node if this one is silent.
fn due_after(lease_ms: u64) -> Instant {
    Instant::now() + Duration::from_millis(lease_ms / 4)
}
