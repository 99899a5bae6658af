//! Codes for the problems on which programs act, and that the status does not tell apart.
//!
//! The modules of 0.6.0 know these problems by phrases in their `detail`, so those must stay.

use client::ClientError;
use client::session::SessionFailure;
use proto::error::Refusal;
use serde::Serialize;

/// How a node says that. It has no other code for it than `Refusal::NotPermitted`.
const TEXT_OF_UNKNOWN_KEY: &str = "this cluster does not know the key";

/// A code for some problems.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    Unrouted,
    NoSuchRoute,
    Forgotten,
    UnknownKey,
    UnknownReceiver,
    UnknownHost,
    WrongCluster,
}

impl Reason {
    pub fn from_error(error: &ClientError) -> Option<Reason> {
        match error {
            ClientError::Refused { refusal, text }
            | ClientError::Session(SessionFailure::Refused { refusal, text, .. }) => {
                Reason::from_refusal(*refusal, text)
            }
            ClientError::Session(SessionFailure::UnknownReceiver { .. }) => Some(Reason::UnknownReceiver),
            ClientError::TimedOut { troubles, .. } => {
                let cause = troubles.cause()?;
                let mut said = troubles.list().iter().filter(|trouble| trouble.refusal == Some(cause));
                said.find_map(|trouble| Reason::from_refusal(cause, &trouble.text))
            }
            _ => None,
        }
    }

    pub fn from_refusal(refusal: Refusal, text: &str) -> Option<Reason> {
        match refusal {
            Refusal::UnknownReceiver => Some(Reason::UnknownReceiver),
            Refusal::NotPermitted if text.starts_with(TEXT_OF_UNKNOWN_KEY) => Some(Reason::UnknownKey),
            _ => None,
        }
    }
}
