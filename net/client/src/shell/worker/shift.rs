//! An image that may have crashed its worker runs alone in this process. Otherwise the images beside it would die with it, come
//! back at the same moment, and use up their attempts, too.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

static FLOOR: Mutex<Floor> = Mutex::new(Floor { shifts: 0, has_suspect: false });
static CHANGED: Condvar = Condvar::new();

struct Floor {
    shifts: usize,
    has_suspect: bool,
}

/// A worker's time from asking for an image until its job has ended. `Worker::run` has one by itself; a thread needs at most one.
#[derive(Debug)]
pub struct Shift {
    has_suspect: bool,
}

impl Shift {
    /// Waits while another worker has a suspect image.
    pub fn begin() -> Shift {
        CHANGED.wait_while(floor(), |floor| floor.has_suspect).unwrap_or_else(PoisonError::into_inner).shifts += 1;
        Shift { has_suspect: false }
    }

    /// Whether a job may run. For a suspect image it waits until all other shifts have ended. If another one does that already,
    /// the job must be given back untouched.
    pub fn admits(&mut self, is_suspect: bool) -> bool {
        if !is_suspect {
            return true;
        }
        let mut floor = floor();
        self.has_suspect = !std::mem::replace(&mut floor.has_suspect, true);
        if self.has_suspect {
            drop(CHANGED.wait_while(floor, |floor| floor.shifts > 1));
        }
        self.has_suspect
    }

    /// Whether it must end before its worker takes another image.
    pub(super) fn must_end() -> bool {
        floor().has_suspect
    }
}

impl Drop for Shift {
    fn drop(&mut self) {
        let mut floor = floor();
        floor.shifts -= 1;
        floor.has_suspect &= !self.has_suspect;
        CHANGED.notify_all();
    }
}

fn floor() -> MutexGuard<'static, Floor> {
    FLOOR.lock().unwrap_or_else(PoisonError::into_inner)
}
