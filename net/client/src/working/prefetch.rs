//! Sizes a worker's prefetch from the time that its jobs take, and the batches that its function gets.

use std::time::Duration;

use proto::lease_batches::LEASE_BATCH_IMAGES_MAX;
use proto::time::Timestamp;

use crate::limits::{PREFETCH, PREFETCH_HOLD_MAX, PREFETCH_TIME, STORED_BATCH_TIME};

/// How images are gathered for a function that takes several.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Batching {
    pub(crate) count: u32,
    pub(crate) wait: Duration,
    pub(crate) idle: Option<Duration>,
}

impl Batching {
    /// Up to `count` images, from 1 to 128. The first waits 50 ms for the others.
    pub fn of(count: u32) -> Batching {
        Batching { count, wait: Duration::from_millis(50), idle: None }
    }

    /// The longest time for which an image waits until its batch is full.
    pub fn wait(self, wait: Duration) -> Batching {
        Batching { wait, ..self }
    }

    /// The work ends as in `Worker::run_until_idle`.
    pub fn until_idle(self, idle: Duration) -> Batching {
        Batching { idle: Some(idle), ..self }
    }
}

/// Adapts the prefetch: it begins with one image, grows with each quick job, and shrinks at once after a slow one.
#[derive(Debug)]
pub(super) struct PrefetchSizer {
    pub images_max: u32,
    images: u32,
    stored: u32,
    /// An exponential moving average of a job's duration.
    job_time: Option<Duration>,
    /// When the function got its jobs, and how many.
    call: Option<(Timestamp, u32)>,
}

impl Default for PrefetchSizer {
    fn default() -> PrefetchSizer {
        PrefetchSizer { images_max: PREFETCH, images: 0, stored: 1, job_time: None, call: None }
    }
}

impl PrefetchSizer {
    /// How many to lease ahead; 0 if that does not pay.
    pub(crate) fn images(&self) -> u32 {
        batch_of(self.images.min(self.images_max))
    }

    /// How many a folder leases at once.
    pub(crate) fn stored(&self) -> u32 {
        self.stored
    }

    pub(crate) fn on_called(&mut self, now: Timestamp, jobs: u32) {
        self.call = Some((now, jobs));
    }

    pub(crate) fn on_returned(&mut self, now: Timestamp) {
        let Some((began, jobs)) = self.call.take() else { return };
        let time = (now - began) / jobs;
        let mean = match self.job_time {
            Some(mean) if time < PREFETCH_TIME => (mean * 7 + time) / 8,
            _ => time,
        };
        self.job_time = Some(mean);
        // A whole batch is fetched during a call, unless it would be given back meanwhile.
        let next_call = if time * jobs < PREFETCH_HOLD_MAX { jobs } else { 0 };
        let images = next_call.max(PREFETCH_TIME.div_duration_f64(mean) as u32);
        self.images = images.min(self.images + 3 * jobs).min(LEASE_BATCH_IMAGES_MAX);
    }

    pub(crate) fn on_stored(&mut self, now: Timestamp) {
        let Some((began, jobs)) = self.call.take() else { return };
        self.stored =
            ((STORED_BATCH_TIME * jobs).div_duration_f64(now - began) as u32).clamp(1, LEASE_BATCH_IMAGES_MAX);
    }

    pub(crate) fn on_failed(&mut self) {
        self.images = 0;
    }
}

/// The `WorkerInfo::batch` that asks for so many images.
pub(super) fn batch_of(count: u32) -> u32 {
    if count > 1 { count } else { 0 }
}
