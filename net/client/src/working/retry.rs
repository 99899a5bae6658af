//! How a worker waits out an outage, and says so.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use crate::connecting::runtime::Runtime;
use crate::error::ClientError;
use crate::limits::{WORKER_PAUSE, WORKER_WARNING_INTERVAL};
use crate::working::RetryDecision;

/// A worker's retries and warnings during an outage.
#[derive(Clone, Debug, Default)]
pub(crate) struct RetryState {
    pub is_endless: bool,
    pub stop: Arc<AtomicBool>,
    warned: Option<Instant>,
}

impl RetryState {
    pub fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }

    pub fn recovery(&self, error: &ClientError) -> RetryDecision {
        RetryDecision::for_error(error, self.is_endless, self.is_stopped())
    }

    /// Whether this error is no reason to end.
    pub fn tolerates(&self, error: &ClientError) -> bool {
        self.recovery(error) != RetryDecision::Fail
    }

    /// Pauses before another try.
    pub async fn wait(&mut self, runtime: Runtime, pool: &str, why: &str) {
        if self.warned.is_none_or(|warned| warned.elapsed() >= WORKER_WARNING_INTERVAL) {
            self.warned = Some(Instant::now());
            tracing::warn!(pool, "{why}; trying again");
        }
        runtime.sleep(WORKER_PAUSE).await;
    }

    pub fn on_success(&mut self, pool: &str) {
        if self.warned.take().is_some() && !self.is_stopped() {
            tracing::warn!(pool, "the wait is over, and work goes on");
        }
    }
}
