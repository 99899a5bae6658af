//! The loop behind `Worker::run` and `process`: it leases images, calls the user's function, and ends the jobs.

use std::any::Any;
use std::future::ready;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_lite::FutureExt;
use futures_lite::future::block_on;
use proto::lease_batches::LEASE_BATCH_IMAGES_MAX;
use proto::refusal::Refusal;

use super::pipeline::OnEnd;
use super::{AsyncWorker, Batching, Ending, Fault, Job, Outcome, Worker};
use crate::error::SendError;
use crate::limits::RENEWAL_POLL_INTERVAL;
use crate::working::actions::Goal;

impl Worker {
    /// Calls `work` with each image until it is stopped, and outlasts any outage. `work` returns the bytes of the
    /// result, or `None` if there is none; an error or a panic is a failed attempt. Those cause warnings through
    /// `tracing`, as does the first `None` if results have receivers.
    pub fn run(
        &mut self,
        mut work: impl FnMut(&Job, Vec<u8>) -> Result<Option<Vec<u8>>, Fault>,
    ) -> Result<(), SendError> {
        block_on(self.0.run(|job, bytes| ready(work(&job, bytes))))
    }

    /// As `run`, until no image has come for `idle`. An outage ends it after `Options::deadline`, unless it was made
    /// `with_endless_retries`.
    pub fn run_until_idle(
        &mut self,
        idle: Duration,
        mut work: impl FnMut(&Job, Vec<u8>) -> Result<Option<Vec<u8>>, Fault>,
    ) -> Result<(), SendError> {
        block_on(self.0.run_until_idle(idle, |job, bytes| ready(work(&job, bytes))))
    }

    /// As `run`, for a function that also labels or names its result, passes the image on, or has further outputs.
    pub fn process(&mut self, mut work: impl FnMut(&Job, Vec<u8>) -> Result<Outcome, Fault>) -> Result<(), SendError> {
        block_on(self.0.process(|job, bytes| ready(work(&job, bytes))))
    }

    /// As `process`, but it ends like `run_until_idle`.
    pub fn process_until_idle(
        &mut self,
        idle: Duration,
        mut work: impl FnMut(&Job, Vec<u8>) -> Result<Outcome, Fault>,
    ) -> Result<(), SendError> {
        block_on(self.0.process_until_idle(idle, |job, bytes| ready(work(&job, bytes))))
    }

    /// As `process`, for a function that takes several images, and returns each job with its outcome or fault, in any
    /// order. If the call fails as a whole, that costs no attempt: each of its images comes again, alone.
    #[doc(alias = "process_batches")]
    pub fn process_batches_by_job(
        &mut self,
        batching: Batching,
        mut work: impl FnMut(Vec<(Job, Vec<u8>)>) -> Result<Vec<(Job, Result<Outcome, Fault>)>, Fault>,
    ) -> Result<(), SendError> {
        block_on(self.0.process_batches_by_job(batching, |images| ready(work(images))))
    }
}

/// What a function returns: by default the bytes of a result, if there is one.
type Worked<T = Option<Vec<u8>>> = Result<T, Fault>;
/// What a function for batches returns.
type Outcomes = Vec<(Job, Worked<Outcome>)>;

impl AsyncWorker {
    /// As [`Worker::run`]. A future that outlasts the pool's time for an attempt is dropped.
    pub async fn run<F: Future<Output = Worked>>(
        &mut self,
        work: impl FnMut(Job, Vec<u8>) -> F,
    ) -> Result<(), SendError> {
        self.work_on_each(None, work).await
    }

    /// As [`Worker::run_until_idle`].
    pub async fn run_until_idle<F: Future<Output = Worked>>(
        &mut self,
        idle: Duration,
        work: impl FnMut(Job, Vec<u8>) -> F,
    ) -> Result<(), SendError> {
        self.work_on_each(Some(idle), work).await
    }

    /// As [`Worker::process`]. A future that outlasts the pool's time for an attempt is dropped.
    pub async fn process<F: Future<Output = Worked<Outcome>>>(
        &mut self,
        work: impl FnMut(Job, Vec<u8>) -> F,
    ) -> Result<(), SendError> {
        self.work_on_each(None, work).await
    }

    /// As [`Worker::process_until_idle`].
    pub async fn process_until_idle<F: Future<Output = Worked<Outcome>>>(
        &mut self,
        idle: Duration,
        work: impl FnMut(Job, Vec<u8>) -> F,
    ) -> Result<(), SendError> {
        self.work_on_each(Some(idle), work).await
    }

    /// As [`Worker::process_batches_by_job`]. A future that outlasts the pool's time for an attempt is dropped.
    #[doc(alias = "process_batches")]
    pub async fn process_batches_by_job<F: Future<Output = Worked<Outcomes>>>(
        &mut self,
        batching: Batching,
        work: impl FnMut(Vec<(Job, Vec<u8>)>) -> F,
    ) -> Result<(), SendError> {
        if !(1..=LEASE_BATCH_IMAGES_MAX).contains(&batching.count) {
            let text = format!("a batch has 1 to {LEASE_BATCH_IMAGES_MAX} images");
            return Err(SendError::Refused { refusal: Refusal::BadRequest, text });
        }
        let pool = self.pool.name.clone();
        let warn = |job: &Job, ending: &Ending| {
            if let Ending::Fault(fault) = ending {
                let Job { head, attempt, .. } = job;
                tracing::warn!(pool, image = head.name, place = head.seq.0, attempt, ?fault, "the attempt has failed");
            }
        };
        let was_endless = self.retry.is_endless;
        self.retry.is_endless |= batching.idle.is_none();
        let ended = self.work_on_all(batching, work, &warn).await;
        let settled = self.settle(&warn).await;
        self.retry.is_endless = was_endless;
        ended.and(settled)
    }

    async fn work_on_each<T: Into<Outcome>, F: Future<Output = Worked<T>>>(
        &mut self,
        idle: Option<Duration>,
        mut work: impl FnMut(Job, Vec<u8>) -> F,
    ) -> Result<(), SendError> {
        let on_one = move |mut images: Vec<(Job, Vec<u8>)>| {
            let (job, bytes) = images.pop().expect("no batch is empty");
            let worked = work(job.clone(), bytes);
            async move { Ok(vec![(job, worked.await.map(T::into))]) }
        };
        self.process_batches_by_job(Batching { idle, ..Batching::of(1) }, on_one).await
    }

    async fn work_on_all<F: Future<Output = Worked<Outcomes>>>(
        &mut self,
        batching: Batching,
        mut work: impl FnMut(Vec<(Job, Vec<u8>)>) -> F,
        on_end: OnEnd<'_>,
    ) -> Result<(), SendError> {
        while !self.retry.is_stopped() {
            self.runtime.yield_now().await;
            let jobs = Box::pin(self.pursue_confirming(Goal::Call(batching), on_end)).await?;
            if jobs.is_empty() {
                break;
            }
            self.call(jobs, &mut work, on_end).await?;
        }
        Ok(())
    }

    async fn call<F: Future<Output = Worked<Outcomes>>>(
        &mut self,
        leased: Vec<Job>,
        work: impl FnOnce(Vec<(Job, Vec<u8>)>) -> F,
        on_end: OnEnd<'_>,
    ) -> Result<(), SendError> {
        let count = leased.len();
        let mut images = Vec::new();
        for mut job in leased {
            if job.order_key().is_some() && self.session.step(|session, _| session.skips(&job)) {
                continue;
            }
            let mut bytes = Vec::new();
            match self.read_to_memory(&mut job, &mut bytes).await? {
                Some(ending) => on_end(&job, &ending),
                None => images.push((job, bytes)),
            }
        }
        let jobs: Vec<Job> = images.iter().map(|(job, _)| job.clone()).collect();
        if jobs.is_empty() {
            return Ok(());
        }
        if jobs.len() < count {
            self.admit(&jobs, None).await?;
        }
        let worked = self.supervise(async { work(images).await }).await;
        let is_shared = self.session.step(|session, now| session.on_returned(now, &jobs[0]));
        let outcomes = match worked.and_then(|outcomes| ordered_by(&jobs, outcomes)) {
            Ok(outcomes) => outcomes,
            Err(fault) if jobs.len() == 1 => vec![Err(fault)],
            Err(fault) => {
                let images = jobs.len();
                tracing::warn!(pool = self.pool.name, images, ?fault, "a batch has failed: each image is tried alone");
                return Ok(self.ask_all(self.session.step(|session, _| session.on_call_failed(&jobs))).await?);
            }
        };
        for (job, outcome) in jobs.iter().zip(outcomes) {
            let is_empty = outcome.as_ref().is_ok_and(Outcome::is_empty);
            if is_empty {
                self.warn_of_no_result(job);
            }
            match outcome {
                Ok(_) if is_empty && !is_shared => self.session.step(|session, now| session.defer(now, job, None)),
                Ok(outcome) => Box::pin(self.finish_behind(job, outcome, on_end)).await?,
                Err(fault) => on_end(job, &self.fail(job, fault).await?),
            }
        }
        Ok(())
    }

    /// Runs `work`, catching panics, and cancels it when the attempt's time is up. A blocking function cannot be
    /// cancelled.
    // The thread of such a function is lost until it returns, and its late result still counts.
    async fn supervise<T>(&mut self, work: impl Future<Output = Worked<T>>) -> Worked<T> {
        let AsyncWorker { session, runtime, .. } = self;
        let hung = async {
            loop {
                runtime.sleep(RENEWAL_POLL_INTERVAL).await;
                if let Some(time) = session.step(|session, now| session.overtime(now)) {
                    return Ok(Err(Fault::Failed(format!("cancelled after {time:?}, the pool's time for an attempt"))));
                }
            }
        };
        AssertUnwindSafe(work).catch_unwind().or(hung).await.unwrap_or_else(|panic| Err(fault_of(&*panic)))
    }
}

fn ordered_by(jobs: &[Job], mut outcomes: Outcomes) -> Worked<Vec<Worked<Outcome>>> {
    let leases = || jobs.iter().map(|job| job.lease);
    outcomes.sort_by_key(|(job, _)| leases().position(|lease| lease == job.lease));
    if !outcomes.iter().map(|(job, _)| job.lease).eq(leases()) {
        return Err(Fault::Failed("the function must return each of its jobs once, and no other".to_owned()));
    }
    Ok(outcomes.into_iter().map(|(_, outcome)| outcome).collect())
}

fn fault_of(panic: &(dyn Any + Send)) -> Fault {
    let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
    Fault::Failed(format!("the function panicked: {}", text.unwrap_or("without a message")))
}
