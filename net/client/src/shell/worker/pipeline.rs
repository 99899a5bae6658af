//! Hands out jobs that were leased and fetched ahead, and lets their ends commit behind the next ones.
//!
//! An image whose lease is not shared runs with nothing ahead or behind, so only its own crash can cost it an attempt. Whatever does
//! not succeed in the background is done again by `read` or `finish`, which judge all errors.

use std::task::Poll;
use std::time::{Duration, Instant};

use client_macros::blocking;
use proto::batches::BATCH_MAX;
use proto::error::Refusal;
use proto::ids::InboxSeq;
use proto::pools::{Back, InboxAction};

use super::feeding::Feeder;
use super::stock::{Ahead, batches_of};
use super::{AsyncWorker, Batching, Behind, Ending, Job, Outcome, Shift, Worker};
use crate::error::{ClientError, SendError};
use crate::limits::{BATCH_LOOK, BEHIND_BYTES_MAX, BEHIND_MAX, RENEWAL_LOOK};

/// Hears what has become of a job that was given to `finish_behind`.
pub(super) type OnEnd<'a> = &'a (dyn Fn(&Job, &Ending) + Sync);

#[blocking(Worker)]
impl AsyncWorker {
    /// `run`, `process` and `next_ahead` lease up to so many images at once while jobs are quick: 64 by default, and 128 at most.
    /// With 0, a job's end is committed before the next image is leased.
    pub fn with_prefetch(mut self, images: u32) -> Self {
        self.pace.most = images.min(BATCH_MAX);
        self
    }

    /// As `take`, with the care of `run`: the job has a `Shift`, and there is none after a stop, or while this worker slows down.
    pub async fn next_job(&mut self, timeout: Duration) -> Result<Option<Job>, ClientError> {
        if !self.wait_out_pause(timeout).await {
            return Ok(None);
        }
        Ok(self.take_in_shift(InboxSeq(0), 0, timeout).await?.pop())
    }

    /// As `next_job`, and further images are fetched meanwhile. End each job before the next call, and `settle` after the last.
    pub async fn next_ahead(&mut self, timeout: Duration, on_end: OnEnd<'_>) -> Result<Option<Job>, SendError> {
        if !self.standing.may_take(self.id) {
            self.settle(on_end).await?;
            return Ok(self.next_job(timeout).await?);
        }
        Ok(self.next_jobs(InboxSeq(0), Batching::of(1), timeout, on_end).await?.pop())
    }

    /// As `finish`, for a job of `next_ahead`. It need not wait: `on_end` of this or a later call hears the ending.
    pub async fn finish_behind(&mut self, job: &Job, outcome: Outcome, on_end: OnEnd<'_>) -> Result<(), SendError> {
        self.check_own(job)?;
        self.pace.on_returned(Instant::now());
        if job.is_shared && job.unread.is_none() {
            self.renewing.release();
            let result = if outcome.is_empty() { None } else { self.start_result(job, &outcome).await };
            if outcome.is_empty() {
                self.standing.on_finished();
                self.stock.lock().done.push((job.head.seq, Instant::now()));
            }
            if outcome.is_empty() || result.is_some() {
                self.behind.push_back(Behind { job: job.clone(), outcome, result });
                return self.confirm(BEHIND_MAX, on_end).await;
            }
        }
        let ending = Box::pin(self.finish(job, outcome)).await?;
        on_end(job, &ending);
        Ok(())
    }

    /// Gives back the images that were leased ahead, and waits for the jobs of `finish_behind`.
    pub async fn settle(&mut self, on_end: OnEnd<'_>) -> Result<(), SendError> {
        self.stock.lock().wanted = 0;
        let confirmed = self.confirm(0, on_end).await;
        self.behind.clear();
        loop {
            let changed = self.stock.for_worker.listen();
            if !self.stock.lock().is_asking {
                break;
            }
            self.runtime.wait(changed, RENEWAL_LOOK).await;
        }
        let mut leases = std::mem::take(&mut self.stock.lock().taken);
        leases.extend(self.stock.lock().take_ahead());
        leases.append(&mut self.stock.lock().returning);
        let returned = self.give_back_all(&leases, Back::Untouched).await;
        confirmed.and(returned.map_err(SendError::from))
    }

    /// The jobs for one call of the function. `done` is an image that was leased alone; the next lease finishes it.
    pub(super) async fn next_jobs(
        &mut self,
        done: InboxSeq,
        batching: Batching,
        timeout: Duration,
        on_end: OnEnd<'_>,
    ) -> Result<Vec<Job>, SendError> {
        self.fetched.clear();
        self.runtime.yield_now().await;
        self.stock.lock().taken = self.behind.iter().map(|behind| behind.job.lease).collect();
        self.confirm(if self.pace.most == 0 { 0 } else { BEHIND_MAX }, on_end).await?;
        let mut jobs = self.gather(batching).await;
        if jobs.is_empty() {
            self.settle(on_end).await?;
            if self.retrying.is_stopped() && done.0 == 0 {
                return Ok(jobs);
            }
            let asked = self.pace.images().max(if batching.count > 1 { batching.count } else { 0 });
            jobs = self.take_in_shift(done, asked, timeout).await?;
            if jobs.iter().all(|job| !job.is_shared) || jobs.len() == 1 && batching.count == 1 {
                jobs.iter_mut().for_each(|job| job.is_shared = false);
                self.pace.on_called(Instant::now(), jobs.len() as u32);
                return Ok(jobs);
            }
            self.renewing.release();
            self.stock_up(jobs, asked)?;
            jobs = self.gather(batching).await;
        }
        self.attend(&jobs).await;
        Ok(jobs)
    }

    /// Begins the shift and the attempt's time of shared jobs. If several hang, none is charged.
    pub(super) async fn attend(&mut self, jobs: &[Job]) {
        let Some(first) = jobs.first() else { return };
        self.renewing.release();
        let shift = Shift::begin_on(self.runtime).await;
        self.hold(first, u32::from(jobs.len() > 1));
        self.renewing.set_shift(Some(shift));
    }

    /// It charges none of them.
    pub(super) async fn give_back_all(&mut self, leases: &[u64], how: Back) -> Result<(), ClientError> {
        for (lease, count) in batches_of(leases) {
            if self.change(&InboxAction::GiveBack { lease, how, reason: String::new() }, count).await?.is_none() {
                break;
            }
        }
        Ok(())
    }

    fn stock_up(&mut self, jobs: Vec<Job>, asked: u32) -> Result<(), ClientError> {
        let mut held = self.stock.lock();
        if held.standing.is_none() {
            let feeder = Feeder::new(self.runtime, &self.options, &self.pool, self.stock.clone());
            self.runtime.spawn("heliograph-ahead", feeder.run()).map_err(ClientError::Resources)?;
        }
        held.standing = Some(self.standing.clone());
        held.busy_since = None;
        held.add(jobs, asked);
        Ok(())
    }

    /// Takes jobs from the stock; none if it has run dry, or after a stop.
    async fn gather(&mut self, batching: Batching) -> Vec<Job> {
        let mut jobs = Vec::new();
        let began = Instant::now();
        let mut idle = Duration::ZERO;
        let mut has_asked = false;
        while jobs.len() < batching.count as usize {
            if self.retrying.is_stopped() {
                return Vec::new();
            }
            let changed = self.stock.for_worker.listen();
            let missing = if jobs.is_empty() { 0 } else { batching.count - jobs.len() as u32 };
            match self.poll_stock(missing) {
                Poll::Ready(Some(job)) => jobs.push(job),
                Poll::Pending => self.runtime.wait(changed, RENEWAL_LOOK).await,
                Poll::Ready(None) if jobs.is_empty() || has_asked && began.elapsed() >= batching.wait => break,
                Poll::Ready(None) => {
                    if std::mem::replace(&mut has_asked, true) {
                        let pause = BATCH_LOOK.min(batching.wait.saturating_sub(began.elapsed()));
                        self.runtime.sleep(pause).await;
                        idle += pause;
                    }
                    self.stock.lock().is_dry = false;
                }
            }
        }
        let mut held = self.stock.lock();
        held.wanted = self.pace.images();
        held.busy_since = Some(Instant::now());
        self.stock.for_feeder.notify(usize::MAX);
        // The wait for bytes counts, so a slow line keeps no images from faster ones.
        self.pace.on_called(began + idle, jobs.len() as u32);
        jobs
    }

    /// `missing` images would fill the batch.
    fn poll_stock(&mut self, missing: u32) -> Poll<Option<Job>> {
        let mut held = self.stock.lock();
        held.busy_since = None;
        if let Some(Ahead { job, bytes, .. }) = held.ahead.pop_front_if(|ahead| ahead.is_ready) {
            held.taken.push(job.lease);
            held.wanted = self.pace.images();
            self.fetched.extend(bytes.map(|bytes| (job.head.seq, bytes)));
            return Poll::Ready(Some(job));
        }
        held.wanted = self.pace.images().max(if held.ahead.is_empty() { missing } else { 0 });
        if held.standing.is_none() || held.ahead.is_empty() && !held.is_asking && !held.wants_more() {
            return Poll::Ready(None);
        }
        self.stock.for_feeder.notify(usize::MAX);
        Poll::Pending
    }

    /// Reports the jobs whose end is committed, oldest first, and waits until at most `left` remain.
    async fn confirm(&mut self, left: usize, on_end: OnEnd<'_>) -> Result<(), SendError> {
        let mut is_stuck = false; // A stop waits out no trouble twice.
        loop {
            let bytes: u64 = self.behind.iter().map(|behind| behind.outcome.result_bytes()).sum();
            let must_wait = self.behind.len() > left || bytes > BEHIND_BYTES_MAX;
            let Some(Behind { job, result, .. }) = self.behind.front_mut() else { return Ok(()) };
            let is_unsaid = self.stock.lock().done.iter().any(|(place, _)| *place == job.head.seq);
            let error = match result {
                Some(result) if must_wait => result.await.err(),
                Some(result) if let Some(outcome) = result.outcome() => outcome.err(),
                None if !is_unsaid => None,
                None if must_wait => {
                    is_stuck = is_stuck || !self.commit_done().await?;
                    None
                }
                _ => return Ok(()),
            };
            let Behind { job, outcome, result } = self.behind.pop_front().expect("it was there a moment ago");
            let must_retry = matches!(
                error,
                Some(SendError::Unconfirmed { .. } | SendError::Refused { refusal: Refusal::NoSpace, .. })
            );
            if must_retry && self.retrying.is_stopped() || is_stuck && (error.is_some() || result.is_none()) {
                on_end(&job, &Ending::Superseded);
                continue;
            }
            let mut ending = Ending::Done;
            if error.is_some() {
                self.pace.on_failed();
                ending = Box::pin(self.finish(&job, outcome)).await?;
                is_stuck = ending == Ending::Superseded && self.retrying.is_stopped();
            } else if result.is_some() {
                self.standing.on_finished();
            }
            self.stock.lock().taken.retain(|lease| *lease != job.lease);
            on_end(&job, &ending);
        }
    }

    /// False after a stop in an outage.
    async fn commit_done(&mut self) -> Result<bool, ClientError> {
        let places = self.stock.lock().done.iter().map(|(place, _)| *place).collect::<Vec<_>>();
        let is_committed = places.is_empty() || self.change(&InboxAction::Done { places }, 0).await?.is_some();
        if is_committed {
            self.stock.lock().done.clear();
        }
        Ok(is_committed)
    }

    /// False if this worker still slows down after `timeout`.
    async fn wait_out_pause(&mut self, timeout: Duration) -> bool {
        let began = Instant::now();
        while !self.standing.may_take(self.id) {
            if began.elapsed() >= timeout || self.retrying.is_stopped() {
                return false;
            }
            self.runtime.sleep(RENEWAL_LOOK).await;
        }
        true
    }

    async fn take_in_shift(&mut self, done: InboxSeq, batch: u32, timeout: Duration) -> Result<Vec<Job>, ClientError> {
        self.renewing.set_shift(None);
        let mut shift = Shift::begin_on(self.runtime).await;
        let jobs = self.take_after(done, batch, timeout).await?;
        let Some(first) = jobs.first() else { return Ok(jobs) };
        self.renewing.set_waiting(true);
        if !shift.admits_on(self.runtime, first.is_suspect).await || self.retrying.is_stopped() {
            return self.end_batch(&jobs, Vec::new()).await.map(|()| Vec::new());
        }
        self.renewing.set_shift(Some(shift));
        self.renewing.set_waiting(false);
        Ok(jobs)
    }
}
