//! The process-wide `ExclusiveLock`, and the guard that a worker holds on it during a job.

use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use event_listener::Event;
use proto::time::Timestamp;

use crate::connecting::runtime::Runtime;
use crate::working::{ExclusiveLock, JobPermit};

static LOCK: Mutex<ExclusiveLock> = Mutex::new(ExclusiveLock::EMPTY);
static CHANGED: Event = Event::new();

/// Reads the clock that all workers of a process share, as they share the lock.
pub(crate) fn process_time() -> Timestamp {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    Timestamp::ZERO + ORIGIN.elapsed()
}

/// A worker's `JobPermit`, held from asking for an image until its job has ended. A thread needs at most one.
#[derive(Debug)]
pub(crate) struct JobGuard {
    permit: JobPermit,
}

impl JobGuard {
    /// Waits while another worker has a suspect image, for some seconds at most.
    pub(crate) async fn begin(runtime: Runtime) -> JobGuard {
        JobGuard { permit: wait_for(runtime, ExclusiveLock::begin).await }
    }

    /// Whether a job may run. For a suspect image it waits until all other guards are dropped, for some seconds at
    /// most. If another one has such an image already, the job must be given back untouched.
    pub(crate) async fn admits(&mut self, runtime: Runtime, is_suspect: bool) -> bool {
        let is_admitted = wait_for(runtime, |lock, now| lock.admit(now, &mut self.permit, is_suspect)).await;
        if is_suspect {
            CHANGED.notify(usize::MAX);
        }
        is_admitted
    }

    /// Whether a worker of this process has a suspect image.
    pub(crate) fn any_has_suspect() -> bool {
        lock().has_suspect()
    }

    /// Whether `begin` would wait.
    pub(crate) fn must_wait() -> bool {
        lock().closed_for(process_time()).is_some()
    }
}

impl Drop for JobGuard {
    fn drop(&mut self) {
        lock().end(&self.permit);
        CHANGED.notify(usize::MAX);
    }
}

async fn wait_for<T>(
    runtime: Runtime,
    mut step: impl FnMut(&mut ExclusiveLock, Timestamp) -> Result<T, Duration>,
) -> T {
    loop {
        let (changed, left) = {
            let mut lock = lock();
            match step(&mut lock, process_time()) {
                Ok(outcome) => return outcome,
                Err(left) => (CHANGED.listen(), left),
            }
        };
        runtime.wait(changed, left).await;
    }
}

fn lock() -> MutexGuard<'static, ExclusiveLock> {
    LOCK.lock().unwrap_or_else(PoisonError::into_inner)
}
