//! How many images a worker leases at once, and how many its function gets.

use std::time::{Duration, Instant};

use proto::batches::BATCH_MAX;

use crate::limits::{PREFETCH, PREFETCH_TIME};

/// How images are gathered for a function that takes several.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Batching {
    pub(super) count: u32,
    pub(super) wait: Duration,
    pub(super) idle: Option<Duration>,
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

/// It begins with one image, grows with each quick job, and shrinks at once after a slow one.
#[derive(Debug)]
pub(super) struct Pace {
    pub most: u32,
    images: u32,
    job_time: Option<Duration>,   // a moving mean
    call: Option<(Instant, u32)>, // when the function got its jobs, and how many
}

impl Default for Pace {
    fn default() -> Pace {
        Pace { most: PREFETCH, images: 0, job_time: None, call: None }
    }
}

impl Pace {
    /// How many to lease ahead; 0 if that does not pay.
    pub fn images(&self) -> u32 {
        Some(self.images.min(self.most)).filter(|images| *images > 1).unwrap_or(0)
    }

    pub fn on_called(&mut self, now: Instant, jobs: u32) {
        self.call = (jobs > 0).then_some((now, jobs));
    }

    pub fn on_returned(&mut self, now: Instant) {
        let Some((began, jobs)) = self.call.take() else { return };
        let time = (now - began) / jobs;
        let mean = self.job_time.filter(|_| time < PREFETCH_TIME).map_or(time, |mean| (mean * 7 + time) / 8);
        self.job_time = Some(mean);
        self.images = (PREFETCH_TIME.div_duration_f64(mean) as u32).min(self.images + 3 * jobs).min(BATCH_MAX);
    }

    pub fn on_failed(&mut self) {
        self.images = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn images_after(times_ms: &[u64]) -> u32 {
        let mut pace = Pace::default();
        let now = Instant::now();
        for time_ms in times_ms {
            pace.on_called(now, 1);
            pace.on_returned(now + Duration::from_millis(*time_ms));
        }
        pace.images()
    }

    #[test]
    fn only_quick_jobs_are_leased_ahead() {
        assert_eq!(images_after(&[]), 0);
        assert_eq!(images_after(&[0]), 3);
        assert_eq!(images_after(&[1; 100]), PREFETCH);
        assert_eq!(images_after(&[24; 100]), 10);
        assert_eq!(images_after(&[1, 1, 1, 1, 300]), 0);
    }
}
