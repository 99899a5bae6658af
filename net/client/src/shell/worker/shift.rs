//! An image that may have crashed its worker runs alone in this process. Otherwise the images beside it would die with it, come
//! back at the same moment, and use up their attempts, too. Any job may hang, so that has a bound; but two such images never
//! run at once.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use event_listener::Event;
use futures_lite::future::block_on;

use crate::limits::ALONE_MAX;
use crate::shell::transport::runtime::Runtime;

static FLOOR: Mutex<Floor> = Mutex::new(Floor { shifts: 0, closed_until: None });
static CHANGED: Event = Event::new();

struct Floor {
    shifts: usize,
    closed_until: Option<Instant>, // set while a shift has a suspect image
}

impl Floor {
    /// False if another shift has a suspect image.
    fn close(&mut self, until: Instant) -> bool {
        let is_free = self.closed_until.is_none();
        self.closed_until.get_or_insert(until);
        is_free
    }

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
        block_on(Shift::begin_on(Runtime::Threads))
    }

    /// Whether a job may run. For a suspect image it waits until all other shifts have ended, for some seconds at most. If another
    /// one has such an image already, the job must be given back untouched.
    pub fn admits(&mut self, is_suspect: bool) -> bool {
        block_on(self.admits_on(Runtime::Threads, is_suspect))
    }

    pub(super) async fn begin_on(runtime: Runtime) -> Shift {
        loop {
            let (changed, left) = {
                let mut floor = floor();
                let Some(left) = floor.closed_for() else {
                    floor.shifts += 1;
                    return Shift { has_suspect: false };
                };
                (CHANGED.listen(), left)
            };
            runtime.wait(changed, left).await;
        }
    }

    pub(super) async fn admits_on(&mut self, runtime: Runtime, is_suspect: bool) -> bool {
        let until = Instant::now() + ALONE_MAX;
        if !is_suspect || !floor().close(until + ALONE_MAX) {
            return !is_suspect;
        }
        self.has_suspect = true;
        while let Some(left) = until.checked_duration_since(Instant::now()) {
            let changed = CHANGED.listen();
            if floor().shifts == 1 {
                break;
            }
            runtime.wait(changed, left).await;
        }
        floor().closed_until = Some(Instant::now() + ALONE_MAX);
        CHANGED.notify(usize::MAX);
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
        CHANGED.notify(usize::MAX);
    }
}

fn floor() -> MutexGuard<'static, Floor> {
    FLOOR.lock().unwrap_or_else(PoisonError::into_inner)
}
