//! Shares a worker's session with two threads or tasks. The renewer renews leases while the user's function runs, and
//! the prefetcher works ahead of it. They connect only when needed, and report no error: the worker meets it by itself.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_lock::Semaphore;
use event_listener::{Event, EventListener};
use proto::ids::{Fingerprint, InboxSeq};
use proto::inboxes::InboxStatus;
use proto::time::Timestamp;

use super::job_guard::{JobGuard, process_time};
use crate::administering::chunk_reader::read_small;
use crate::administering::client::AsyncClient;
use crate::connecting::options::Options;
use crate::connecting::runtime::Runtime;
use crate::error::ClientError;
use crate::limits::{RENEWAL_POLL_INTERVAL, WORKER_DEADLINE};
use crate::working::{PoolRequest, PrefetchAction, WorkerSession};

/// Concurrent reads of this process besides the first of each prefetcher. A node allows a key 16 waiting reads.
static SPARE_READS: Semaphore = Semaphore::new(12);

/// A session that is shared with the renewer and the prefetcher. Dropping it ends both.
#[derive(Debug)]
pub(crate) struct SharedSession {
    shared: Arc<WorkerShared>,
    has_prefetcher: bool,
}

#[derive(Debug)]
struct WorkerShared {
    runtime: Runtime,
    options: Options,
    pool: InboxStatus,
    state: Mutex<(WorkerSession, Option<JobGuard>)>,
    for_worker: Event,
    for_prefetcher: Event,
    is_closed: AtomicBool,
}

impl SharedSession {
    pub(crate) fn start(
        runtime: Runtime,
        options: &Options,
        pool: &InboxStatus,
        session: WorkerSession,
    ) -> Result<SharedSession, ClientError> {
        let shared = Arc::new(WorkerShared {
            runtime,
            options: Options { deadline: Some(WORKER_DEADLINE), ..options.clone() },
            pool: pool.clone(),
            state: Mutex::new((session, None)),
            for_worker: Event::new(),
            for_prefetcher: Event::new(),
            is_closed: AtomicBool::new(false),
        });
        runtime.spawn("heliograph-lease", shared.clone().renew_leases()).map_err(ClientError::Resources)?;
        Ok(SharedSession { shared, has_prefetcher: false })
    }

    /// Calls the session with the time.
    pub(crate) fn step<T>(&self, step: impl FnOnce(&mut WorkerSession, Timestamp) -> T) -> T {
        self.shared.step(step)
    }

    /// The guard is held while the session is busy.
    pub(crate) fn keep_guard(&self, guard: JobGuard) {
        self.shared.state.lock().unwrap_or_else(PoisonError::into_inner).1 = Some(guard);
    }

    /// A listener that fires after the prefetcher's next step.
    pub(crate) fn listen(&self) -> EventListener {
        self.shared.for_worker.listen()
    }

    pub(crate) fn wake_prefetcher(&mut self) -> Result<(), ClientError> {
        if !self.has_prefetcher {
            self.shared
                .runtime
                .spawn("heliograph-ahead", self.shared.clone().prefetch())
                .map_err(ClientError::Resources)?;
            self.has_prefetcher = true;
        }
        self.shared.for_prefetcher.notify(usize::MAX);
        Ok(())
    }
}

impl Drop for SharedSession {
    fn drop(&mut self) {
        self.shared.is_closed.store(true, Ordering::Release);
        self.shared.for_prefetcher.notify(usize::MAX);
    }
}

impl WorkerShared {
    fn step<T>(&self, step: impl FnOnce(&mut WorkerSession, Timestamp) -> T) -> T {
        let (session, guard) = &mut *self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let outcome = step(session, process_time());
        if !session.is_busy() {
            *guard = None;
        }
        outcome
    }

    async fn renew_leases(self: Arc<Self>) {
        let mut client = None;
        while !self.is_closed.load(Ordering::Acquire) {
            for request in self.step(WorkerSession::poll_renewer) {
                client = self.ask(client, &request).await;
                if client.is_none() {
                    break;
                }
            }
            self.runtime.sleep(RENEWAL_POLL_INTERVAL).await;
        }
    }

    async fn prefetch(self: Arc<Self>) {
        let mut client = None;
        while !self.is_closed.load(Ordering::Acquire) {
            let changed = self.for_prefetcher.listen();
            match self.step(WorkerSession::poll_prefetcher) {
                PrefetchAction::Ask(request) => client = self.ask(client, &request).await,
                PrefetchAction::Fetch(images) => client = self.fetch(client, images).await,
                PrefetchAction::Wait(time) => {
                    self.runtime.wait(changed, time).await;
                    continue;
                }
            }
            self.for_worker.notify(usize::MAX);
        }
    }

    /// Returns the client unless it has failed.
    async fn ask(&self, client: Option<AsyncClient>, request: &PoolRequest) -> Option<AsyncClient> {
        let InboxStatus { name, inbox, .. } = &self.pool;
        let asked = async {
            let mut client = self.connected(client)?;
            let taken = client.work(name, *inbox, request.action.clone(), *request.worker.clone()).await?;
            if request.needs_rules()
                && let Ok(page) = client.waiting(name, InboxSeq(u64::MAX), false).await
            {
                self.step(|session, _| session.on_attempt_time(Duration::from_millis(page.inbox.rules.attempt_ms())));
            }
            Ok::<_, ClientError>((client, taken))
        };
        let asked = asked.await.inspect_err(|error| tracing::debug!(%error, "a request in the background has failed"));
        let (client, taken) = asked.ok().unzip();
        self.step(|session, now| session.on_answer(now, request, taken));
        client
    }

    async fn fetch(&self, client: Option<AsyncClient>, images: Vec<(InboxSeq, Fingerprint)>) -> Option<AsyncClient> {
        let permits: Vec<_> = (1..images.len()).map_while(|_| SPARE_READS.try_acquire()).collect();
        let images = &images[..=permits.len()];
        let mut client = self.connected(client).ok();
        let found = match &mut client {
            Some(client) => read_small(client, &self.pool.name, images).await,
            None => Default::default(),
        };
        self.step(|session, _| session.on_fetched(images, found));
        client
    }

    /// A new client reads the key file again.
    fn connected(&self, client: Option<AsyncClient>) -> Result<AsyncClient, ClientError> {
        client.map_or_else(|| AsyncClient::for_worker(self.runtime, self.options.clone()), Ok)
    }
}
