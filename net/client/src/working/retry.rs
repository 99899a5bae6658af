//! Decides which errors a worker retries, and pauses and warns during an outage.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use proto::refusal::Refusal;

use crate::connecting::actions::SessionFailure;
use crate::connecting::runtime::Runtime;
use crate::error::ClientError;
use crate::limits::{WORKER_PAUSE, WORKER_WARNING_INTERVAL};

/// A worker's retries and warnings during an outage.
#[derive(Clone, Debug, Default)]
pub(crate) struct RetryState {
    pub is_endless: bool,
    pub stop: Arc<AtomicBool>,
    warned: Option<Instant>,
}

impl RetryState {
    pub(crate) fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }

    pub(crate) fn recovery(&self, error: &ClientError) -> RetryDecision {
        RetryDecision::for_error(error, self.is_endless, self.is_stopped())
    }

    /// Whether this error is no reason to end.
    pub(crate) fn tolerates(&self, error: &ClientError) -> bool {
        self.recovery(error) != RetryDecision::Fail
    }

    /// Pauses before another try.
    pub(crate) async fn wait(&mut self, runtime: Runtime, pool: &str, why: &str) {
        if self.warned.is_none_or(|warned| warned.elapsed() >= WORKER_WARNING_INTERVAL) {
            self.warned = Some(Instant::now());
            tracing::warn!(pool, "{why}; trying again");
        }
        runtime.sleep(WORKER_PAUSE).await;
    }

    pub(crate) fn on_success(&mut self, pool: &str) {
        if self.warned.take().is_some() && !self.is_stopped() {
            tracing::warn!(pool, "the wait is over, and work goes on");
        }
    }
}

/// What the program does about a request that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryDecision {
    /// Pause, and send the same request again.
    Repeat,
    /// Go on without an answer. The image comes back when its lease runs out.
    GiveUp,
    /// End with the error.
    Fail,
}

impl RetryDecision {
    /// Only a worker that `is_endless` outlasts outages.
    pub fn for_error(error: &ClientError, is_endless: bool, is_stopped: bool) -> RetryDecision {
        // A key file may be replaced after its key was revoked.
        let may_clear_up = matches!(
            error,
            ClientError::TimedOut { .. }
                | ClientError::KeyUnusable { .. }
                | ClientError::Refused { refusal: Refusal::NoSpace, .. }
                | ClientError::Session(SessionFailure::Refused { refusal: Refusal::NotPermitted, .. })
        );
        if !(is_endless && may_clear_up) {
            return RetryDecision::Fail;
        }
        if is_stopped { RetryDecision::GiveUp } else { RetryDecision::Repeat }
    }
}
