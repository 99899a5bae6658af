//! A worker's way from one job to the next.

use std::any::Any;
use std::future::ready;
use std::panic::AssertUnwindSafe;
use std::time::{Duration, Instant};

use client_macros::blocking;
use futures_lite::FutureExt;
use futures_lite::future::block_on;
use proto::ids::InboxSeq;
use proto::pools::InboxAction;

use super::{AsyncWorker, Ending, Fault, Job, Outcome, Shift, Worker};
use crate::error::{ClientError, SendError};
use crate::limits::{LEASE_WAIT, RENEWAL_LOOK};

impl Worker {
    /// Calls `work` with each image until it is stopped, and outlasts any outage. `work` returns the bytes of the result, or `None` if
    /// there is none; an error or a panic is a failed attempt. Those cause warnings through `tracing`, as does the first `None` if
    /// results have receivers.
    pub fn run(
        &mut self,
        mut work: impl FnMut(&Job, Vec<u8>) -> Result<Option<Vec<u8>>, Fault>,
    ) -> Result<(), SendError> {
        block_on(self.0.run(|job, bytes| ready(work(&job, bytes))))
    }

    /// As `run`, until no image has come for `idle`. An outage ends it after `Options::deadline`, unless it was made `with_endless_retries`.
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
}

/// What a function returns: by default the bytes of a result, if there is one.
type Worked<T = Option<Vec<u8>>> = Result<T, Fault>;

impl AsyncWorker {
    /// As [`Worker::run`]. A future that outlasts the pool's time for an attempt is dropped.
    pub async fn run<F: Future<Output = Worked>>(
        &mut self,
        work: impl FnMut(Job, Vec<u8>) -> F,
    ) -> Result<(), SendError> {
        self.work_until_stopped(work).await
    }

    /// As [`Worker::run_until_idle`].
    pub async fn run_until_idle<F: Future<Output = Worked>>(
        &mut self,
        idle: Duration,
        work: impl FnMut(Job, Vec<u8>) -> F,
    ) -> Result<(), SendError> {
        self.work_until_idle(idle, work).await
    }

    /// As [`Worker::process`]. A future that outlasts the pool's time for an attempt is dropped.
    pub async fn process<F: Future<Output = Worked<Outcome>>>(
        &mut self,
        work: impl FnMut(Job, Vec<u8>) -> F,
    ) -> Result<(), SendError> {
        self.work_until_stopped(work).await
    }

    /// As [`Worker::process_until_idle`].
    pub async fn process_until_idle<F: Future<Output = Worked<Outcome>>>(
        &mut self,
        idle: Duration,
        work: impl FnMut(Job, Vec<u8>) -> F,
    ) -> Result<(), SendError> {
        self.work_until_idle(idle, work).await
    }

    async fn work_until_stopped<T: Into<Outcome>, F: Future<Output = Worked<T>>>(
        &mut self,
        work: impl FnMut(Job, Vec<u8>) -> F,
    ) -> Result<(), SendError> {
        let was_endless = std::mem::replace(&mut self.retrying.is_endless, true);
        let ended = self.work_until_idle(Duration::MAX, work).await;
        self.retrying.is_endless = was_endless;
        ended
    }

    async fn work_until_idle<T: Into<Outcome>, F: Future<Output = Worked<T>>>(
        &mut self,
        idle: Duration,
        mut work: impl FnMut(Job, Vec<u8>) -> F,
    ) -> Result<(), SendError> {
        let mut done = InboxSeq(0);
        let mut since = Instant::now();
        loop {
            let is_stopped = self.retrying.is_stopped();
            let may_take = self.standing.may_take(self.id);
            if done.0 > 0 && (is_stopped || !may_take || Shift::must_wait()) {
                self.end(&InboxAction::Done { places: vec![std::mem::take(&mut done)] }).await?;
            }
            if is_stopped {
                return Ok(());
            }
            if may_take {
                let wait = idle.saturating_sub(since.elapsed()).min(LEASE_WAIT);
                match self.take_in_shift(std::mem::take(&mut done), wait).await? {
                    Some(job) => done = self.call(job, &mut work).await?,
                    None if since.elapsed() >= idle => return Ok(()),
                    None => continue,
                }
            } else {
                self.runtime.sleep(RENEWAL_LOOK).await;
            }
            since = Instant::now();
        }
    }
}

#[blocking(Worker)]
impl AsyncWorker {
    /// As `take`, with the care of `run`: the job has a `Shift`, and there is none after a stop, or while this worker slows down.
    pub async fn next_job(&mut self, timeout: Duration) -> Result<Option<Job>, ClientError> {
        let began = Instant::now();
        while !self.standing.may_take(self.id) {
            if began.elapsed() >= timeout || self.retrying.is_stopped() {
                return Ok(None);
            }
            self.runtime.sleep(RENEWAL_LOOK).await;
        }
        self.take_in_shift(InboxSeq(0), timeout).await
    }

    async fn take_in_shift(&mut self, done: InboxSeq, timeout: Duration) -> Result<Option<Job>, ClientError> {
        self.renewing.set_shift(None);
        let mut shift = Shift::begin_on(self.runtime).await;
        let Some(job) = self.take_after(done, 0, timeout).await?.pop() else { return Ok(None) };
        self.renewing.set_waiting(true);
        if !shift.admits_on(self.runtime, job.is_suspect).await || self.retrying.is_stopped() {
            return self.give_back(&job).await.map(|()| None);
        }
        self.renewing.set_shift(Some(shift));
        self.renewing.set_waiting(false);
        Ok(Some(job))
    }

    /// Returns the image's place if it is done and the cluster does not know that yet; otherwise 0.
    async fn call<T: Into<Outcome>, F: Future<Output = Worked<T>>>(
        &mut self,
        mut job: Job,
        work: impl FnOnce(Job, Vec<u8>) -> F,
    ) -> Result<InboxSeq, SendError> {
        let mut bytes = Vec::new();
        let ending = match self.read_to_memory(&mut job, &mut bytes).await? {
            Some(ending) => ending,
            None => match self.supervise(async { work(job.clone(), bytes).await.map(T::into) }).await {
                Ok(outcome) if outcome.is_empty() => {
                    self.renewing.set_waiting(true);
                    self.standing.on_finished();
                    self.warn_of_no_result(&job);
                    return Ok(job.head.seq);
                }
                Ok(outcome) => Box::pin(self.finish(&job, outcome)).await?,
                Err(fault) => self.fail(&job, fault).await?,
            },
        };
        if let Ending::Fault(fault) = ending {
            let Job { head, attempt, .. } = job;
            tracing::warn!(
                pool = self.pool.name,
                image = head.name,
                place = head.seq.0,
                attempt,
                ?fault,
                "the attempt has failed"
            );
        }
        Ok(InboxSeq(0))
    }

    /// A blocking function has ended before its time is looked at.
    async fn supervise(&mut self, work: impl Future<Output = Worked<Outcome>>) -> Worked<Outcome> {
        let AsyncWorker { renewing, runtime, .. } = self;
        let hung = async {
            loop {
                runtime.sleep(RENEWAL_LOOK).await;
                if let Some(time) = renewing.overtime() {
                    return Ok(Err(Fault::Failed(format!("cancelled after {time:?}, the pool's time for an attempt"))));
                }
            }
        };
        AssertUnwindSafe(work).catch_unwind().or(hung).await.unwrap_or_else(|panic| Err(fault_of(&*panic)))
    }
}

fn fault_of(panic: &(dyn Any + Send)) -> Fault {
    let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
    Fault::Failed(format!("the function panicked: {}", text.unwrap_or("without a message")))
}
