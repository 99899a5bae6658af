//! A worker's name and failure streak. One that fails on many images in a row is probably broken, so it backs off.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use proto::time::Timestamp;
use proto::workers::WorkerInfo;

use crate::limits::{SLOWDOWN_AFTER_FAILURES, SLOWDOWN_PAUSE_FIRST, SLOWDOWN_PAUSE_MAX};

/// A worker's name and failure streak, shared by the workers that run the same function.
#[derive(Debug, Default)]
pub struct WorkerStatus {
    name: String,
    streak: Mutex<FailureStreak>,
}

/// What has happened since the last image was finished.
#[derive(Debug, Default)]
struct FailureStreak {
    failures: u32,
    /// Failures at a first attempt; a later one says more about the image than about the worker.
    images: u32,
    pause: Duration,
    paused_until: Option<Timestamp>,
    /// The one worker that may take images during a slowdown, and since when.
    prober: Option<(u64, Timestamp)>,
}

impl WorkerStatus {
    /// A status with this name, and no failures.
    pub fn named(name: String) -> Arc<WorkerStatus> {
        Arc::new(WorkerStatus { name, streak: Mutex::default() })
    }

    pub(super) fn facts(&self) -> WorkerInfo {
        WorkerInfo::new(&self.name, self.streak().failures)
    }

    pub(super) fn on_finished(&self) {
        if std::mem::take(&mut *self.streak()).paused_until.is_some() {
            tracing::warn!(worker = self.name, "an image is done: this worker has recovered, and runs at full speed");
        }
    }

    pub(super) fn on_failed(&self, attempt: u32, now: Timestamp) {
        let mut streak = self.streak();
        streak.failures = streak.failures.saturating_add(1);
        streak.images = streak.images.saturating_add(u32::from(attempt == 1));
        if attempt == 1
            && streak.images >= SLOWDOWN_AFTER_FAILURES
            && streak.paused_until.is_none_or(|until| now >= until)
        {
            streak.pause = (streak.pause * 2).clamp(SLOWDOWN_PAUSE_FIRST, SLOWDOWN_PAUSE_MAX);
            streak.paused_until = Some(now + streak.pause);
            let FailureStreak { images, pause, .. } = *streak;
            tracing::warn!(
                worker = self.name,
                "{images} images in a row have failed: this worker slows down, and pauses for {pause:?}"
            );
        }
    }

    pub(super) fn is_slowed(&self) -> bool {
        self.streak().paused_until.is_some()
    }

    /// Whether the worker with this id may ask for an image now.
    pub(super) fn may_take(&self, id: u64, now: Timestamp) -> bool {
        let mut streak = self.streak();
        let Some(until) = streak.paused_until else { return true };
        let may =
            now >= until && streak.prober.is_none_or(|(who, since)| who == id || now >= since + SLOWDOWN_PAUSE_MAX);
        if may {
            streak.prober = Some((id, now));
        }
        may
    }

    fn streak(&self) -> MutexGuard<'_, FailureStreak> {
        self.streak.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
