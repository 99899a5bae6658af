//! A worker's way from one job to the next.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use proto::ids::InboxSeq;
use proto::pools::InboxAction;

use super::{Ending, Fault, Job, Shift, Worker};
use crate::error::{ClientError, SendError};
use crate::limits::{LEASE_WAIT, RENEWAL_LOOK};
use crate::shell::source::MemorySource;

impl Worker {
    /// Calls `work` with each image until it is stopped, and outlasts any outage. `work` returns the bytes of the result, or `None` if
    /// there is none; an error or a panic is a failed attempt. Those cause warnings through `tracing`, as does the first `None` if
    /// results have receivers.
    pub fn run(&mut self, work: impl FnMut(&Job, Vec<u8>) -> Result<Option<Vec<u8>>, Fault>) -> Result<(), SendError> {
        let was_endless = std::mem::replace(&mut self.retrying.is_endless, true);
        let ended = self.run_until_idle(Duration::MAX, work);
        self.retrying.is_endless = was_endless;
        ended
    }

    /// As `run`, until no image has come for `idle`. An outage ends it after `Options::deadline`, unless it was made `with_endless_retries`.
    pub fn run_until_idle(
        &mut self,
        idle: Duration,
        mut work: impl FnMut(&Job, Vec<u8>) -> Result<Option<Vec<u8>>, Fault>,
    ) -> Result<(), SendError> {
        let mut done = InboxSeq(0);
        let mut since = Instant::now();
        loop {
            let is_stopped = self.retrying.is_stopped();
            let may_take = self.standing.may_take();
            if done.0 > 0 && (is_stopped || !may_take || Shift::must_wait()) {
                self.end(&InboxAction::Done { places: vec![std::mem::take(&mut done)] })?;
            }
            if is_stopped {
                return Ok(());
            }
            if may_take {
                let wait = idle.saturating_sub(since.elapsed()).min(LEASE_WAIT);
                match self.take_in_shift(std::mem::take(&mut done), wait)? {
                    Some(job) => done = self.call(job, &mut work)?,
                    None if since.elapsed() >= idle => return Ok(()),
                    None => continue,
                }
            } else {
                thread::sleep(RENEWAL_LOOK);
            }
            since = Instant::now();
        }
    }

    /// As `take`, with the care of `run`: the job has a `Shift`, and there is none after a stop, or while this worker slows down.
    pub fn next_job(&mut self, timeout: Duration) -> Result<Option<Job>, ClientError> {
        let began = Instant::now();
        while !self.standing.may_take() {
            if began.elapsed() >= timeout || self.retrying.is_stopped() {
                return Ok(None);
            }
            thread::sleep(RENEWAL_LOOK);
        }
        self.take_in_shift(InboxSeq(0), timeout)
    }

    fn take_in_shift(&mut self, done: InboxSeq, timeout: Duration) -> Result<Option<Job>, ClientError> {
        self.renewing.set_shift(None);
        let mut shift = Shift::begin();
        let Some(job) = self.take_after(done, timeout)? else { return Ok(None) };
        self.renewing.set_waiting(true);
        if !shift.admits(job.is_suspect) || self.retrying.is_stopped() {
            return self.give_back(&job).map(|()| None);
        }
        self.renewing.set_shift(Some(shift));
        self.renewing.set_waiting(false);
        Ok(Some(job))
    }

    /// Returns the image's place if it is done and the cluster does not know that yet; otherwise 0.
    fn call(
        &mut self,
        mut job: Job,
        work: impl FnOnce(&Job, Vec<u8>) -> Result<Option<Vec<u8>>, Fault>,
    ) -> Result<InboxSeq, SendError> {
        let mut bytes = Vec::new();
        let ending = match self.read_to_memory(&mut job, &mut bytes)? {
            Some(ending) => ending,
            None => match catch_unwind(AssertUnwindSafe(|| work(&job, bytes)))
                .unwrap_or_else(|panic| Err(fault_of(&*panic)))
            {
                Ok(None) => {
                    self.renewing.set_waiting(true);
                    self.standing.on_finished();
                    self.warn_of_no_result(&job);
                    return Ok(job.head.seq);
                }
                Ok(Some(result)) => self.send_result(&job, Arc::new(MemorySource(Arc::new(result))))?,
                Err(fault) => self.fail(&job, fault)?,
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
}

fn fault_of(panic: &(dyn Any + Send)) -> Fault {
    let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
    Fault::Failed(format!("the function panicked: {}", text.unwrap_or("without a message")))
}
