//! Admission control for request bodies, so that many senders at once cannot fill the memory. A slow request gives up
//! its permit and goes on, so that it holds nobody up.

use std::pin::pin;
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

/// The right to read a body into memory, until it is given up or dropped.
pub struct AdmissionPermit<'a>(Option<SemaphorePermit<'a>>);

impl<'a> AdmissionPermit<'a> {
    /// Waits for so many permits, and goes on without them after `wait_max`.
    pub async fn acquire(wait_max: Duration, budget: &'a Semaphore, permits: u32) -> AdmissionPermit<'a> {
        AdmissionPermit(timeout(wait_max, budget.acquire_many(permits)).await.ok().and_then(Result::ok))
    }

    /// Does `work`, and gives up the permit once that has taken longer than `time`.
    pub async fn hold_for<T>(&mut self, time: Duration, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        if let Ok(done) = timeout(time, &mut work).await {
            return done;
        }
        self.0 = None;
        work.await
    }
}
