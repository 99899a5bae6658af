//! Times the jobs of one worker from its leases alone, since workers report no times.
//!
//! The time from a lease to the end of its image would include the wait behind other images. So a worker has *slots*,
//! one for each job that it runs at once, and a job lasts from the former end in its slot to its own.
//!
//! - A request with empty hands opens a slot. A request ahead only adds images for the slots that are open.
//! - There are never more slots than requests whose images the worker still has.
//! - Nobody says in which slot a job ran, so it is taken to be the oldest. That keeps the sum of the times right.

use std::collections::{BTreeMap, VecDeque};

use proto::activity::WorkerActivity;

use super::sliding_window::{JobCounts, MINUTE_MS, SlidingWindow};

/// How a worker loses an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JobEnd {
    Done,
    Failed,
    /// Its batch has failed as a whole. That took the time of many jobs, so it is not timed.
    FailedBatch,
    /// Its lease ran out. The images of one request count as one failure, and are not timed.
    Expired,
    /// It was given back without an attempt, or deleted.
    Untouched,
}

/// The images that one request has got.
#[derive(Debug, Default)]
struct LeaseRequest {
    images: u64,
    has_expired: bool,
}

/// Estimates the duration of one worker's jobs from its leases. Time must not run backwards.
#[derive(Debug)]
pub(super) struct JobTimer {
    requests: BTreeMap<u64, LeaseRequest>, // by their first lease
    slots: VecDeque<u64>,                  // since when each runs its job; ascending
    minute: SlidingWindow,
    last_job_us: u64, // the mean when the last job ended, for jobs that take longer than a minute
    failures: u64,
    pub heard_ms: u64,
    pub rests_until_ms: u64,
}

impl JobTimer {
    pub fn new(now_ms: u64) -> JobTimer {
        JobTimer {
            requests: BTreeMap::new(),
            slots: VecDeque::new(),
            minute: SlidingWindow::new(now_ms),
            last_job_us: 0,
            failures: 0,
            heard_ms: now_ms,
            rests_until_ms: 0,
        }
    }

    /// A request has got one more image at `since_ms`.
    pub fn begin(&mut self, request: u64, is_ahead: bool, since_ms: u64) {
        let images = &mut self.requests.entry(request).or_default().images;
        *images += 1;
        if *images == 1 && (!is_ahead || self.slots.is_empty()) {
            self.slots.insert(self.slots.partition_point(|other| *other <= since_ms), since_ms);
        }
    }

    /// Ends an image that `begin` has added. Returns what that adds to the sums.
    pub fn end(&mut self, request: u64, ending: JobEnd, now_ms: u64) -> JobCounts {
        let entry = self.requests.get_mut(&request).expect("`begin` has added it");
        let is_failure = match ending {
            JobEnd::Failed | JobEnd::FailedBatch => true,
            JobEnd::Expired => !std::mem::replace(&mut entry.has_expired, true),
            JobEnd::Done | JobEnd::Untouched => false,
        };
        entry.images -= 1;
        if entry.images == 0 {
            self.requests.remove(&request);
        }
        let mut added = JobCounts {
            finished: (ending == JobEnd::Done).into(),
            failures: is_failure.into(),
            ..JobCounts::default()
        };
        if is_failure || ending == JobEnd::Done {
            let since_ms = self.slots.pop_front().expect("a worker with images has a slot");
            self.slots.push_back(now_ms);
            if matches!(ending, JobEnd::Done | JobEnd::Failed) {
                (added.jobs, added.job_ms) = (1, now_ms - since_ms);
                self.heard_ms = now_ms;
            }
        }
        self.slots.truncate(self.requests.len());
        self.failures += added.failures;
        self.minute.at(now_ms).add(added);
        if added.jobs > 0 {
            self.last_job_us = mean_us(self.minute.total(now_ms).0).unwrap_or_default();
        }
        added
    }

    /// Whether it has finished a batch a moment ago, and has not asked for another.
    pub fn is_resting(&self, now_ms: u64) -> bool {
        self.requests.is_empty() && now_ms < self.rests_until_ms
    }

    /// Whether it has no image, and nothing of it is left in the last minute.
    pub fn is_gone(&self, now_ms: u64) -> bool {
        self.requests.is_empty() && now_ms >= self.heard_ms + MINUTE_MS && self.minute.total(now_ms).0.failures == 0
    }

    /// See `WorkerActivity::job_us`.
    pub fn job_us(&self, now_ms: u64) -> u64 {
        mean_us(self.minute.total(now_ms).0).unwrap_or(self.last_job_us)
    }

    /// Its figures.
    pub fn activity(&self, name: &str, now_ms: u64) -> WorkerActivity {
        let (sums, span_ms) = self.minute.total(now_ms);
        let mut activity = WorkerActivity::default();
        name.clone_into(&mut activity.name);
        activity.span_ms = span_ms;
        activity.finished = sums.finished;
        activity.failures = sums.failures;
        activity.failures_total = self.failures;
        activity.job_us = self.job_us(now_ms);
        activity.leased = self.requests.values().map(|request| request.images).sum();
        activity.running_ms = self.slots.front().map_or(0, |since_ms| now_ms - since_ms);
        activity.silent_ms = now_ms - self.heard_ms;
        activity
    }
}

/// Never 0, which stands for no job.
fn mean_us(sums: JobCounts) -> Option<u64> {
    (sums.job_ms * 1000).checked_div(sums.jobs).map(|us| us.max(1))
}
