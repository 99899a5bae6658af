//! Which errors a worker waits out.

use proto::refusal::Refusal;

use crate::connecting::actions::SessionFailure;
use crate::error::ClientError;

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
        let may_pass = matches!(
            error,
            ClientError::TimedOut { .. }
                | ClientError::KeyUnusable { .. }
                | ClientError::Refused { refusal: Refusal::NoSpace, .. }
                | ClientError::Session(SessionFailure::Refused { refusal: Refusal::NotPermitted, .. })
        );
        if !(is_endless && may_pass) {
            return RetryDecision::Fail;
        }
        if is_stopped { RetryDecision::GiveUp } else { RetryDecision::Repeat }
    }
}
