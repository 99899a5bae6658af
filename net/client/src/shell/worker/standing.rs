//! A worker's name, and how it has fared. One that fails on many images in a row is probably broken, so it slows down.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use proto::workers::{WORKER_NAME_BYTES_MAX, WorkerFacts};

use crate::limits::{TRICKLE_AFTER, TRICKLE_PAUSE_FIRST, TRICKLE_PAUSE_MAX};

/// Workers that run the same function share one.
#[derive(Debug)]
pub(super) struct Standing {
    name: String,
    streak: Mutex<Streak>,
}

/// What has happened since the last image was finished.
#[derive(Debug, Default)]
struct Streak {
    failures: u32,
    images: u32, // failures at a first attempt; a later one says more about the image than about the worker
    pause: Duration,
    rests_until: Option<Instant>,
    turn: Option<(u64, Instant)>, // who tries for all that share this, and since when
}

impl Standing {
    pub fn named(name: String) -> Standing {
        Standing { name, streak: Mutex::default() }
    }

    /// Named `HOST:PID`, with a number from the second one on.
    pub fn of_this_process() -> Standing {
        static COUNT: AtomicU64 = AtomicU64::new(1);
        let end = match COUNT.fetch_add(1, Ordering::Relaxed) {
            1 => format!(":{}", std::process::id()),
            number => format!(":{}/{number}", std::process::id()),
        };
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let host = host.chars().filter(char::is_ascii_graphic).take(WORKER_NAME_BYTES_MAX - end.len());
        Standing::named(host.chain(end.chars()).collect())
    }

    pub fn facts(&self) -> WorkerFacts {
        WorkerFacts::new(&self.name, self.streak().failures)
    }

    pub fn on_finished(&self) {
        if std::mem::take(&mut *self.streak()).rests_until.is_some() {
            tracing::warn!(worker = self.name, "an image is done: this worker has recovered, and runs at full speed");
        }
    }

    pub fn on_failed(&self, attempt: u32) {
        let mut streak = self.streak();
        if streak.add(attempt, Instant::now()) {
            let Streak { images, pause, .. } = *streak;
            tracing::warn!(
                worker = self.name,
                "{images} images in a row have failed: this worker slows down, and pauses for {pause:?}"
            );
        }
    }

    pub fn is_slowed(&self) -> bool {
        self.streak().rests_until.is_some()
    }

    /// Whether the worker with this id may ask for an image now.
    pub fn may_take(&self, id: u64) -> bool {
        self.streak().may_take(id, Instant::now())
    }

    fn streak(&self) -> MutexGuard<'_, Streak> {
        self.streak.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Streak {
    /// Returns whether a pause begins.
    fn add(&mut self, attempt: u32, now: Instant) -> bool {
        self.failures = self.failures.saturating_add(1);
        self.images = self.images.saturating_add(u32::from(attempt == 1));
        let pauses = attempt == 1 && self.images >= TRICKLE_AFTER && self.rests_until.is_none_or(|until| now >= until);
        if pauses {
            self.pause = (self.pause * 2).clamp(TRICKLE_PAUSE_FIRST, TRICKLE_PAUSE_MAX);
            self.rests_until = Some(now + self.pause);
        }
        pauses
    }

    fn may_take(&mut self, asker: u64, now: Instant) -> bool {
        let Some(until) = self.rests_until else { return true };
        let may = now >= until && self.turn.is_none_or(|(who, since)| who == asker || now >= since + TRICKLE_PAUSE_MAX);
        if may {
            self.turn = Some((asker, now));
        }
        may
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broken_worker_takes_two_images_a_minute_however_many_jobs_it_has() {
        let began = Instant::now();
        let mut streak = Streak::default();
        for second in 0..3600 {
            let now = began + Duration::from_secs(second);
            let taken = (0..4).filter(|id| streak.may_take(*id, now)).count();
            (0..taken).for_each(|_| _ = streak.add(1, now));
        }
        assert!((120..140).contains(&streak.images), "{streak:?}");
    }

    #[test]
    fn further_attempts_at_bad_images_slow_nobody_down() {
        let mut streak = Streak::default();
        assert!((0..100).all(|_| !streak.add(2, Instant::now())));
        assert_eq!(streak.failures, 100);
    }
}
