//! Machine-readable codes for the errors that a status alone does not tell apart.

use heliograph::ClientError;
use heliograph::connecting::actions::SessionFailure;
use proto::refusal::Refusal;
use serde::Serialize;

/// How a node says that a key is unknown. Its only code for that is `Refusal::NotPermitted`.
const TEXT_OF_UNKNOWN_KEY: &str = "this cluster does not know the key";

/// A code for some problems.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ProblemReason {
    Unrouted,
    NoSuchRoute,
    Forgotten,
    UnknownKey,
    UnknownReceiver,
    UnknownHost,
    WrongCluster,
}

impl ProblemReason {
    pub fn from_error(error: &ClientError) -> Option<ProblemReason> {
        match error {
            ClientError::Refused { refusal, text }
            | ClientError::Session(SessionFailure::Refused { refusal, text, .. }) => {
                ProblemReason::from_refusal(*refusal, text)
            }
            ClientError::Session(SessionFailure::UnknownReceiver { .. }) => Some(ProblemReason::UnknownReceiver),
            ClientError::TimedOut { last_errors: failures, .. } => {
                let cause = failures.cause()?;
                let mut said = failures.list().iter().filter(|failure| failure.refusal == Some(cause));
                said.find_map(|failure| ProblemReason::from_refusal(cause, &failure.text))
            }
            _ => None,
        }
    }

    pub fn from_refusal(refusal: Refusal, text: &str) -> Option<ProblemReason> {
        match refusal {
            Refusal::UnknownReceiver => Some(ProblemReason::UnknownReceiver),
            Refusal::NotPermitted if text.starts_with(TEXT_OF_UNKNOWN_KEY) => Some(ProblemReason::UnknownKey),
            _ => None,
        }
    }
}
