//! A thread or task that leases and fetches images while the user's function runs, and commits those that are done.
//!
//! It reports no error. The worker does whatever is left undone, and meets the error then.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_lock::Semaphore;
use proto::ids::{Fingerprint, InboxSeq};
use proto::inboxes::InboxStatus;
use proto::limits::CHUNK_BYTES_MAX;
use proto::pools::InboxAction;
use proto::workers::WorkerFacts;

use super::job::{jobs_of, new_lease};
use super::stock::{Holdings, Stock};
use crate::limits::{BEHIND_MAX, DONE_DELAY, LEASE_WAIT, PREFETCH_BYTES_MAX, WORKER_DEADLINE, WORKER_PAUSE};
use crate::shell::administration::client::AsyncClient;
use crate::shell::administration::pools::Taken;
use crate::shell::administration::reading::read_small;
use crate::shell::transport::options::Options;
use crate::shell::transport::runtime::Runtime;

/// Reads of this process besides the first of each feeder. A node lets a key wait for 16.
static SPARE_READS: Semaphore = Semaphore::new(12);

/// See the top of this file.
pub(super) struct Feeder {
    runtime: Runtime,
    options: Options,
    pool: InboxStatus,
    stock: Arc<Stock>,
    client: Option<AsyncClient>,
    commits_from: Instant, // later after a failure
}

enum Step {
    Commit(Vec<InboxSeq>),
    Lease(u32),
    Fetch(Vec<(InboxSeq, Fingerprint)>),
    Wait(Duration),
}

impl Feeder {
    pub fn new(runtime: Runtime, options: &Options, pool: &InboxStatus, stock: Arc<Stock>) -> Feeder {
        let options = Options { deadline: Some(WORKER_DEADLINE), ..options.clone() };
        Feeder { runtime, options, pool: pool.clone(), stock, client: None, commits_from: Instant::now() }
    }

    /// Until the worker is dropped.
    pub async fn run(mut self) {
        loop {
            let changed = self.stock.for_feeder.listen();
            let Some(step) = self.next_step() else { return };
            match step {
                Step::Commit(places) => self.commit(places).await,
                Step::Lease(count) => self.lease(count).await,
                Step::Fetch(images) => self.fetch(images).await,
                Step::Wait(time) => self.runtime.wait(changed, time).await,
            }
        }
    }

    fn next_step(&self) -> Option<Step> {
        let mut held = Some(self.stock.lock()).filter(|held| !held.is_closed)?;
        let delay = if 2 * held.done.len() >= BEHIND_MAX { Duration::ZERO } else { DONE_DELAY };
        let due = held.done.first().map(|(_, since)| self.commits_from.max(*since + delay));
        let left = due.map_or(LEASE_WAIT, |due| due.saturating_duration_since(Instant::now()));
        if left.is_zero() {
            return Some(Step::Commit(held.done.iter().map(|(place, _)| *place).collect()));
        }
        let images = unfetched(&held);
        if !images.is_empty() {
            return Some(Step::Fetch(images));
        }
        held.is_asking = held.wants_more();
        Some(if held.is_asking { Step::Lease(held.wanted) } else { Step::Wait(left) })
    }

    async fn commit(&mut self, places: Vec<InboxSeq>) {
        match self.change(InboxAction::Done { places: places.clone() }, 0).await {
            Some(_) => self.stock.lock().done.retain(|(place, _)| !places.contains(place)),
            None => self.commits_from = Instant::now() + WORKER_PAUSE,
        }
    }

    async fn lease(&mut self, count: u32) {
        let none = InboxSeq(0);
        let action = InboxAction::Lease { lease: new_lease(), lease_ms: 0, place: none, done: none, wait_ms: 0 };
        let taken = self.change(action, count).await.unwrap_or_default();
        let mut held = self.stock.lock();
        if !taken.images.is_empty() {
            held.lease_ms = taken.lease_ms;
        }
        held.add(jobs_of((self.options.cluster, self.pool.inbox), taken), count);
        held.is_asking = false;
        self.stock.for_worker.notify(usize::MAX);
    }

    async fn fetch(&mut self, mut images: Vec<(InboxSeq, Fingerprint)>) {
        let permits: Vec<_> = (1..images.len()).map_while(|_| SPARE_READS.try_acquire()).collect();
        images.truncate(1 + permits.len());
        self.client = self.take_client();
        let mut found = match &mut self.client {
            Some(client) => read_small(client, &self.pool.name, &images).await,
            None => Default::default(),
        };
        for ahead in &mut self.stock.lock().ahead {
            if images.iter().any(|(place, _)| *place == ahead.job.head.seq) {
                ahead.is_ready = true;
                ahead.bytes = found.remove(&ahead.job.head.seq);
            }
        }
        self.stock.for_worker.notify(usize::MAX);
    }

    async fn change(&mut self, action: InboxAction, batch: u32) -> Option<Taken> {
        let mut worker: WorkerFacts = self.stock.lock().standing.as_ref()?.facts();
        worker.is_waiting = true;
        worker.batch = batch;
        let mut client = self.take_client()?;
        let witnesses = self.stock.lock().witnesses.take(&action);
        worker.witnesses.clone_from(&witnesses);
        let taken = client.work(&self.pool.name, self.pool.inbox, action, worker).await;
        if taken.is_err() {
            self.stock.lock().witnesses.put_back(witnesses);
        }
        self.client = taken.is_ok().then_some(client);
        taken.inspect_err(|error| tracing::debug!(%error, "work ahead has failed")).ok()
    }

    /// A new client reads the key file again.
    fn take_client(&mut self) -> Option<AsyncClient> {
        self.client.take().or_else(|| AsyncClient::on(self.runtime, self.options.clone()).ok())
    }
}

/// The next images for whose bytes there is memory. It waits until half is free, so that they share a round trip.
fn unfetched(held: &Holdings) -> Vec<(InboxSeq, Fingerprint)> {
    let mut bytes: u64 = held.ahead.iter().flat_map(|ahead| &ahead.bytes).map(|bytes| bytes.len() as u64).sum();
    if 2 * bytes > PREFETCH_BYTES_MAX {
        return Vec::new();
    }
    let heads = held.ahead.iter().filter(|ahead| !ahead.is_ready).map(|ahead| &ahead.job.head);
    heads
        .map(|head| (head.seq, head.fingerprint))
        .take_while(|(_, fingerprint)| {
            bytes += fingerprint.length.min(CHUNK_BYTES_MAX as u64);
            bytes <= PREFETCH_BYTES_MAX
        })
        .collect()
}
