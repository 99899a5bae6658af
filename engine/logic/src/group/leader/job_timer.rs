//! Times the jobs of one worker from its leases alone, since workers report no times.
//!
//! The time from a lease to the end of its image would include the wait behind other images. So a worker has *slots*,
//! one for each concurrent job, and a job lasts from the previous end in its slot to its own.
//!
//! - A request of an idle worker opens a slot. A prefetch only adds images for the slots that are open.
//! - There are never more slots than requests whose images the worker still has.
//! - Nobody says in which slot a job ran, so it is taken to be the oldest. That keeps the sum of the times right.
//!
//! Times are sums without a histogram: a batch's images end together, so the first would seem slow and the others
//! instant.

// A batch's time is thus divided among its images.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use proto::activity::WorkerActivity;
use proto::time::{LogTime, micros, millis};

use super::sliding_window::{JobCounts, MINUTE, SlidingWindow};

/// How a job ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TimedJobEnd {
    Done,
    Failed,
    /// Its batch has failed as a whole. That took the time of many jobs, so it is not timed.
    FailedBatch,
    /// Its lease ran out. The images of one request count as one failure, and are not timed.
    Expired,
    /// It was given back without an attempt, or deleted.
    Untouched,
}

/// The images that one lease request got.
#[derive(Debug, Default)]
struct TimedRequest {
    images: u64,
    has_expired: bool,
}

/// Estimates the duration of one worker's jobs from its leases. Time must not run backwards.
#[derive(Debug)]
pub(super) struct JobTimer {
    /// The open requests, by their first lease.
    requests: BTreeMap<u64, TimedRequest>,
    /// When the current job of each slot began; ascending.
    slots: VecDeque<LogTime>,
    minute: SlidingWindow,
    /// The mean when the last job ended, for jobs that take longer than a minute.
    last_job_time: Duration,
    failures: u64,
    pub heard_at: LogTime,
    pub rests_until: LogTime,
}

impl JobTimer {
    pub fn new(now: LogTime) -> JobTimer {
        JobTimer {
            requests: BTreeMap::new(),
            slots: VecDeque::new(),
            minute: SlidingWindow::new(now),
            last_job_time: Duration::ZERO,
            failures: 0,
            heard_at: now,
            rests_until: LogTime::ZERO,
        }
    }

    /// Adds an image that `request` got at `since`. `is_ahead` marks a prefetch.
    pub fn begin(&mut self, request: u64, is_ahead: bool, since: LogTime) {
        let images = &mut self.requests.entry(request).or_default().images;
        *images += 1;
        if *images == 1 && (!is_ahead || self.slots.is_empty()) {
            self.slots.insert(self.slots.partition_point(|other| *other <= since), since);
        }
    }

    /// Ends an image that `begin` has added. Returns what that adds to the sums.
    pub fn end(&mut self, request: u64, ending: TimedJobEnd, now: LogTime) -> JobCounts {
        let entry = self.requests.get_mut(&request).expect("`begin` has added it");
        let is_failure = match ending {
            TimedJobEnd::Failed | TimedJobEnd::FailedBatch => true,
            TimedJobEnd::Expired => !std::mem::replace(&mut entry.has_expired, true),
            TimedJobEnd::Done | TimedJobEnd::Untouched => false,
        };
        entry.images -= 1;
        if entry.images == 0 {
            self.requests.remove(&request);
        }
        let mut added = JobCounts {
            finished: (ending == TimedJobEnd::Done).into(),
            failures: is_failure.into(),
            ..JobCounts::default()
        };
        if is_failure || ending == TimedJobEnd::Done {
            let since = self.slots.pop_front().expect("a worker with images has a slot");
            self.slots.push_back(now);
            if matches!(ending, TimedJobEnd::Done | TimedJobEnd::Failed) {
                added.jobs = 1;
                added.job_time = now - since;
                self.heard_at = now;
            }
        }
        self.slots.truncate(self.requests.len());
        self.failures += added.failures;
        self.minute.at(now).add(added);
        if added.jobs > 0 {
            self.last_job_time = mean_job_time(self.minute.total(now).0).unwrap_or_default();
        }
        added
    }

    /// Whether the worker has just finished a batch, and has not asked for another.
    pub fn is_resting(&self, now: LogTime) -> bool {
        self.requests.is_empty() && now < self.rests_until
    }

    /// Whether the worker has no image, and no activity in the last minute.
    pub fn is_gone(&self, now: LogTime) -> bool {
        self.requests.is_empty() && now >= self.heard_at + MINUTE && self.minute.total(now).0.failures == 0
    }

    /// See `WorkerActivity::job_us`.
    pub fn job_time(&self, now: LogTime) -> Duration {
        mean_job_time(self.minute.total(now).0).unwrap_or(self.last_job_time)
    }

    /// The worker's statistics.
    pub fn activity(&self, name: &str, now: LogTime) -> WorkerActivity {
        let (sums, span) = self.minute.total(now);
        let mut activity = WorkerActivity::default();
        name.clone_into(&mut activity.name);
        activity.span_ms = millis(span);
        activity.finished = sums.finished;
        activity.failures = sums.failures;
        activity.failures_total = self.failures;
        activity.job_us = micros(self.job_time(now));
        activity.leased = self.requests.values().map(|request| request.images).sum();
        activity.running_ms = self.slots.front().map_or(0, |since| millis(now - *since));
        activity.silent_ms = millis(now - self.heard_at);
        activity
    }
}

/// The mean time of a job. Never zero, which stands for no job.
fn mean_job_time(sums: JobCounts) -> Option<Duration> {
    let mean_us = micros(sums.job_time).checked_div(sums.jobs)?;
    Some(Duration::from_micros(mean_us.max(1)))
}
