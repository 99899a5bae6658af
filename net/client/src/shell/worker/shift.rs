//! An image that may have crashed its worker runs alone in this process. Otherwise the images beside it would die with it, come
//! back at the same moment, and use up their attempts, too. Any job may hang, so that has a bound; but two such images never
//! run at once.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::limits::ALONE_MAX;

static FLOOR: Mutex<Floor> = Mutex::new(Floor { shifts: 0, closed_until: None });
static CHANGED: Condvar = Condvar::new();

struct Floor {
    shifts: usize,
    closed_until: Option<Instant>, // set while a shift has a suspect image
}

impl Floor {
    fn closed_for(&self) -> Option<Duration> {
        self.closed_until?.checked_duration_since(Instant::now())
    }
}

/// A worker's time from asking for an image until its job has ended. `Worker::run` has one by itself; a thread needs at most one.
#[derive(Debug)]
pub struct Shift {
    has_suspect: bool,
}

impl Shift {
    /// Waits while another worker has a suspect image, for some seconds at most.
    pub fn begin() -> Shift {
        let mut floor = floor();
        while let Some(left) = floor.closed_for() {
            floor = CHANGED.wait_timeout(floor, left).unwrap_or_else(PoisonError::into_inner).0;
        }
        floor.shifts += 1;
        Shift { has_suspect: false }
    }

    /// Whether a job may run. For a suspect image it waits until all other shifts have ended, for some seconds at most. If another
    /// one has such an image already, the job must be given back untouched.
    pub fn admits(&mut self, is_suspect: bool) -> bool {
        let mut floor = floor();
        if !is_suspect || floor.closed_until.is_some() {
            return !is_suspect;
        }
        self.has_suspect = true;
        floor.closed_until = Some(Instant::now() + 2 * ALONE_MAX);
        let waited = CHANGED.wait_timeout_while(floor, ALONE_MAX, |floor| floor.shifts > 1);
        waited.unwrap_or_else(PoisonError::into_inner).0.closed_until = Some(Instant::now() + ALONE_MAX);
        CHANGED.notify_all();
        true
    }

    /// Whether a shift of this process has a suspect image.
    pub(super) fn any_has_suspect() -> bool {
        floor().closed_until.is_some()
    }

    /// Whether `begin` would wait.
    pub(super) fn must_wait() -> bool {
        floor().closed_for().is_some()
    }
}

impl Drop for Shift {
    fn drop(&mut self) {
        let mut floor = floor();
        floor.shifts -= 1;
        floor.closed_until.take_if(|_| self.has_suspect);
        CHANGED.notify_all();
    }
}

fn floor() -> MutexGuard<'static, Floor> {
    FLOOR.lock().unwrap_or_else(PoisonError::into_inner)
}
