//! A sliding window of about a minute over the counts of jobs, in constant memory.

use std::time::Duration;

use proto::time::{LogTime, millis};

const STEP: Duration = Duration::from_secs(10);
const STEPS: usize = 6;
/// The longest time that the sums cover. Just after a bucket (`STEP`) has begun, they cover one bucket less.
pub(super) const MINUTE: Duration = STEP.saturating_mul(STEPS as u32);
/// The shortest span for a rate, so that a first image does not look like a thousand a second.
const SPAN_MIN: Duration = Duration::from_secs(1);

/// What is counted for a pool or a worker.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct JobCounts {
    pub arrived: u64,
    pub finished: u64,
    pub failures: u64,
    /// The jobs that were timed.
    pub jobs: u64,
    pub job_time: Duration,
}

impl JobCounts {
    pub fn add(&mut self, more: JobCounts) {
        self.arrived += more.arrived;
        self.finished += more.finished;
        self.failures += more.failures;
        self.jobs += more.jobs;
        self.job_time += more.job_time;
    }
}

/// A sum over a sliding window of about a minute. Time must not run backwards.
#[derive(Debug)]
pub(super) struct SlidingWindow {
    since: LogTime,
    /// A ring of buckets, each with its step number, stored at that number modulo `STEPS`.
    steps: [(u64, JobCounts); STEPS],
}

impl SlidingWindow {
    pub fn new(now: LogTime) -> SlidingWindow {
        SlidingWindow { since: now, steps: Default::default() }
    }

    /// The bucket for `now`.
    pub fn at(&mut self, now: LogTime) -> &mut JobCounts {
        let number = step_number(now);
        let step = &mut self.steps[(number % STEPS as u64) as usize];
        if step.0 != number {
            *step = (number, JobCounts::default());
        }
        &mut step.1
    }

    /// The sums, and the time that they cover.
    pub fn total(&self, now: LogTime) -> (JobCounts, Duration) {
        let first = (step_number(now) + 1).saturating_sub(STEPS as u64);
        let mut total = JobCounts::default();
        for (_, sums) in self.steps.iter().filter(|(number, _)| *number >= first) {
            total.add(*sums);
        }
        let start = self.since.max(LogTime::from_millis(first * millis(STEP)));
        (total, (now - start).max(SPAN_MIN))
    }
}

fn step_number(time: LogTime) -> u64 {
    time.as_millis() / millis(STEP)
}
