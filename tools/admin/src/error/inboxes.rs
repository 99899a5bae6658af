//! Errors in looking up inboxes.

use proto::ids::LogIndex;

use super::kind::ErrorKind;

/// Why an inbox cannot be listed or used. `Display` is for people, with the remedy.
#[derive(Debug, thiserror::Error)]
pub enum InboxError {
    #[error("'{name}' is an ordered inbox, not a pool: its images never fail")]
    NotAPool { name: String },
    #[error("'{name}' is a route, not an inbox: name one of the inboxes that `helio route list {name}` shows")]
    IsRoute { name: String },
    #[error("no leader can be reached: recent changes may be missing from the list (as of log index {applied})")]
    ListOutdated { applied: LogIndex },
}

impl InboxError {
    pub fn kind(&self) -> ErrorKind {
        match self {
            InboxError::NotAPool { .. } | InboxError::IsRoute { .. } => ErrorKind::Refused,
            InboxError::ListOutdated { .. } => ErrorKind::Unreachable,
        }
    }
}
