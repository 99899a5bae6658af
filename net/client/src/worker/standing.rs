//! A worker's name, and how it has fared. One that fails on many images in a row is probably broken, so it slows down.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use proto::workers::WorkerFacts;

use crate::limits::{TRICKLE_AFTER, TRICKLE_PAUSE_FIRST, TRICKLE_PAUSE_MAX};

/// Workers that run the same function share one.
#[derive(Debug, Default)]
pub struct Standing {
    name: String,
    streak: Mutex<Streak>,
}

/// What has happened since the last image was finished.
#[derive(Debug, Default)]
struct Streak {
    failures: u32,
    images: u32, // failures at a first attempt; a later one says more about the image than about the worker
    pause: Duration,
    rests_until: Option<Duration>,
    turn: Option<(u64, Duration)>, // who tries for all that share this, and since when
}

impl Standing {
    /// Without failures.
    pub fn named(name: String) -> Arc<Standing> {
        Arc::new(Standing { name, streak: Mutex::default() })
    }

    pub(super) fn facts(&self) -> WorkerFacts {
        WorkerFacts::new(&self.name, self.streak().failures)
    }

    pub(super) fn on_finished(&self) {
        if std::mem::take(&mut *self.streak()).rests_until.is_some() {
            tracing::warn!(worker = self.name, "an image is done: this worker has recovered, and runs at full speed");
        }
    }

    pub(super) fn on_failed(&self, attempt: u32, now: Duration) {
        let mut streak = self.streak();
        streak.failures = streak.failures.saturating_add(1);
        streak.images = streak.images.saturating_add(u32::from(attempt == 1));
        if attempt == 1 && streak.images >= TRICKLE_AFTER && streak.rests_until.is_none_or(|until| now >= until) {
            streak.pause = (streak.pause * 2).clamp(TRICKLE_PAUSE_FIRST, TRICKLE_PAUSE_MAX);
            streak.rests_until = Some(now + streak.pause);
            let Streak { images, pause, .. } = *streak;
            tracing::warn!(
                worker = self.name,
                "{images} images in a row have failed: this worker slows down, and pauses for {pause:?}"
            );
        }
    }

    pub(super) fn is_slowed(&self) -> bool {
        self.streak().rests_until.is_some()
    }

    /// Whether the worker with this id may ask for an image now.
    pub(super) fn may_take(&self, id: u64, now: Duration) -> bool {
        let mut streak = self.streak();
        let Some(until) = streak.rests_until else { return true };
        let may = now >= until && streak.turn.is_none_or(|(who, since)| who == id || now >= since + TRICKLE_PAUSE_MAX);
        if may {
            streak.turn = Some((id, now));
        }
        may
    }

    fn streak(&self) -> MutexGuard<'_, Streak> {
        self.streak.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
