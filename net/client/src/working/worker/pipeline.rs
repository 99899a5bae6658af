//! Carries out the session's actions until the program has its next jobs, or its earlier ones are committed.

use std::time::Duration;

use heliograph_macros::blocking;
use proto::pools::InboxAction;

use super::{AsyncWorker, DeferredJob, Ending, Job, JobGuard, Outcome, Worker};
use crate::error::{ClientError, SendError};
use crate::working::actions::{Commit, Goal, Signals, WorkerAction};

/// A callback for the ending of a job that was given to `finish_behind`.
pub(super) type OnEnd<'a> = &'a (dyn Fn(&Job, &Ending) + Sync);

#[blocking(Worker)]
impl AsyncWorker {
    /// `run`, `process` and `next_ahead` lease up to so many images at once while jobs are quick: 64 by default, and
    /// 128 at most. With 0, a job's end is committed before the next image is leased.
    pub fn with_prefetch(self, images: u32) -> Self {
        self.session.step(|session, _| session.limit_prefetch(images));
        self
    }

    /// As `take`, with the safeguards of `run`: the job has a `JobGuard`, and no job is returned after a stop, or while
    /// this worker slows down. Further images are fetched meanwhile. End each job before the next call, and `settle`
    /// after the last.
    #[doc(hidden)]
    pub async fn next_ahead(&mut self, timeout: Duration, on_end: OnEnd<'_>) -> Result<Option<Job>, SendError> {
        self.runtime.yield_now().await;
        Ok(self.pursue_confirming(Goal::JobAhead(timeout), on_end).await?.pop())
    }

    /// As `finish`, for a job of `next_ahead`. It need not wait: `on_end` of this or a later call hears the ending.
    #[doc(hidden)]
    pub async fn finish_behind(&mut self, job: &Job, outcome: Outcome, on_end: OnEnd<'_>) -> Result<(), SendError> {
        self.check_own(job)?;
        if self.session.step(|session, now| session.on_returned(now, job)) {
            self.await_turn(job, if outcome.is_empty() { Commit::Done } else { Commit::Result }, on_end).await?;
            let result = if outcome.is_empty() { None } else { self.start_result(job, &outcome).await };
            if outcome.is_empty() || result.is_some() {
                let result_bytes = if result.is_some() { Some(outcome.result_bytes()) } else { None };
                self.session.step(|session, now| session.defer(now, job, result_bytes));
                self.deferred.push_back(DeferredJob { job: job.clone(), outcome, result });
                return self.pursue_confirming(Goal::Space, on_end).await.map(drop);
            }
        }
        self.await_turn(job, Commit::Direct, on_end).await?;
        let ending = Box::pin(self.finish(job, outcome)).await?;
        on_end(job, &ending);
        Ok(())
    }

    /// Gives back the images that were leased ahead, and waits for the jobs of `finish_behind`.
    #[doc(hidden)]
    pub async fn settle(&mut self, on_end: OnEnd<'_>) -> Result<(), SendError> {
        let Err(error) = self.pursue_confirming(Goal::Settle, on_end).await else { return Ok(()) };
        self.deferred.clear();
        self.session.step(|session, _| session.abandon_deferred());
        _ = self.pursue(Goal::Settle).await;
        Err(error)
    }

    /// Waits for the deferred jobs that this one must not overtake.
    async fn await_turn(&mut self, job: &Job, commit: Commit, on_end: OnEnd<'_>) -> Result<(), SendError> {
        if job.order_key().is_some() && self.session.step(|session, _| session.must_drain(job, commit)) {
            Box::pin(self.pursue_confirming(Goal::Drain, on_end)).await?;
        }
        Ok(())
    }

    /// Runs the session until it reaches a goal that confirms no deferred job.
    pub(crate) async fn pursue(&mut self, goal: Goal) -> Result<Vec<Job>, ClientError> {
        self.session.step(|session, now| session.pursue(now, goal));
        Ok(self.advance(goal).await?.unwrap_or_default())
    }

    // A result that was refused in the background is offered again only here, between two jobs.
    pub(super) async fn pursue_confirming(&mut self, goal: Goal, on_end: OnEnd<'_>) -> Result<Vec<Job>, SendError> {
        self.session.step(|session, now| session.pursue(now, goal));
        loop {
            if let Some(jobs) = self.advance(goal).await? {
                return Ok(jobs);
            }
            let error = match &mut self.deferred[0].result {
                Some(result) => result.await.err(),
                None => None,
            };
            let DeferredJob { job, outcome, .. } = self.deferred.pop_front().expect("it was there a moment ago");
            let is_stopped = self.retry.is_stopped();
            match self.session.step(|session, _| session.on_confirmed(error.as_ref(), is_stopped)) {
                Some(ending) => on_end(&job, &ending),
                None => on_end(&job, &Box::pin(self.finish(&job, outcome)).await?),
            }
        }
    }

    /// Executes actions until the session returns jobs. `None` at `WorkerAction::Confirm`.
    async fn advance(&mut self, goal: Goal) -> Result<Option<Vec<Job>>, ClientError> {
        let mut guard = None;
        loop {
            let changed = self.session.listen();
            let result = self.deferred.front().and_then(|behind| behind.result.as_ref());
            let has_result = result.is_some_and(|result| result.has_outcome());
            let signals =
                Signals { is_stopped: self.retry.is_stopped(), must_yield: JobGuard::must_wait(), has_result };
            match self.session.step(|session, now| session.poll(now, signals)) {
                WorkerAction::Ask(requests) => {
                    drop(guard.take());
                    if matches!(requests[0].action, InboxAction::Lease { .. }) && !matches!(goal, Goal::Take(..)) {
                        guard = Some(JobGuard::begin(self.runtime).await);
                    }
                    Box::pin(self.ask_all(requests)).await?;
                }
                WorkerAction::Wait(time) => {
                    drop(guard.take());
                    self.session.wake_prefetcher()?;
                    self.runtime.wait(changed, time).await;
                }
                WorkerAction::Admit(jobs) => {
                    if self.admit(&jobs, guard.take()).await? {
                        return Ok(Some(jobs));
                    }
                }
                WorkerAction::Confirm => return Ok(None),
                WorkerAction::Return(jobs) => return Ok(Some(jobs)),
            }
        }
    }

    /// False if the jobs were given back. Those that were leased ahead have no `guard` yet.
    pub(super) async fn admit(&mut self, jobs: &[Job], guard: Option<JobGuard>) -> Result<bool, ClientError> {
        if jobs[0].expiry_costs_no_attempt {
            self.session.wake_prefetcher()?;
        }
        let mut guard = if let Some(guard) = guard { guard } else { JobGuard::begin(self.runtime).await };
        let is_admitted = guard.admits(self.runtime, jobs[0].is_suspect).await && !self.retry.is_stopped();
        let requests = self.session.step(|session, now| session.on_admission(now, jobs, is_admitted));
        if requests.is_empty() {
            self.session.keep_guard(guard);
            return Ok(true);
        }
        Box::pin(self.ask_all(requests)).await.map(|()| false)
    }
}
