//! Sums over about the last minute, in constant memory.

const STEP_MS: u64 = 10_000;
const STEPS: usize = 6;
/// The longest time that the sums cover. Just after a step has begun, they cover one step less.
pub(super) const MINUTE_MS: u64 = STEPS as u64 * STEP_MS;
/// A first image must not look like a thousand a second.
const SPAN_MS_MIN: u64 = 1000;

/// What is counted for a pool or a worker.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct JobCounts {
    pub arrived: u64,
    pub finished: u64,
    pub failures: u64,
    pub jobs: u64, // that were timed
    pub job_ms: u64,
}

impl JobCounts {
    pub fn add(&mut self, more: JobCounts) {
        self.arrived += more.arrived;
        self.finished += more.finished;
        self.failures += more.failures;
        self.jobs += more.jobs;
        self.job_ms += more.job_ms;
    }
}

/// A sum over a sliding window of about a minute. Time must not run backwards.
#[derive(Debug)]
pub(super) struct SlidingWindow {
    since_ms: u64,
    steps: [(u64, JobCounts); STEPS], // each with its number, at that number modulo `STEPS`
}

impl SlidingWindow {
    pub fn new(now_ms: u64) -> SlidingWindow {
        SlidingWindow { since_ms: now_ms, steps: Default::default() }
    }

    /// The sums to which this moment adds.
    pub fn at(&mut self, now_ms: u64) -> &mut JobCounts {
        let number = now_ms / STEP_MS;
        let step = &mut self.steps[(number % STEPS as u64) as usize];
        if step.0 != number {
            *step = (number, JobCounts::default());
        }
        &mut step.1
    }

    /// The sums, and the milliseconds that they cover.
    pub fn total(&self, now_ms: u64) -> (JobCounts, u64) {
        let first = (now_ms / STEP_MS + 1).saturating_sub(STEPS as u64);
        let mut total = JobCounts::default();
        self.steps.iter().filter(|(number, _)| *number >= first).for_each(|(_, sums)| total.add(*sums));
        (total, (now_ms - self.since_ms.max(first * STEP_MS)).max(SPAN_MS_MIN))
    }
}
