//! Sorts errors by what the caller can do about them.

use heliograph::connecting::actions::SessionFailure;
use heliograph::{ClientError, SendError};
use proto::refusal::Refusal;

/// The class of an error. The operations decide by it whether to wait or to skip an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// An argument or a configuration is wrong.
    Usage,
    /// The cluster or the store refuses, or would.
    Refused,
    /// No node or store can be reached, or the nodes have no majority.
    Unreachable,
    /// Disks, memory or queues are full.
    NoSpace,
    /// A local file cannot be read or written.
    File,
    /// A data directory is damaged.
    Data,
    /// The machine lacks something.
    Machine,
    /// Images or index files are missing or damaged.
    Damaged,
    /// A sealed image cannot be opened.
    Sealed,
    Other,
}

impl From<&ClientError> for ErrorKind {
    fn from(error: &ClientError) -> ErrorKind {
        match error {
            ClientError::NoNodes
            | ClientError::AddressInvalid { .. }
            | ClientError::NameInvalid { .. }
            | ClientError::KeyUnusable { .. }
            | ClientError::SealKeyUnusable { .. } => ErrorKind::Usage,
            ClientError::Unopened { .. } => ErrorKind::Sealed,
            ClientError::Session(failure) => match failure {
                SessionFailure::Refused { refusal, .. } => kind_of_refusal(*refusal),
                SessionFailure::WrongCluster { .. }
                | SessionFailure::VersionUnsupported { .. }
                | SessionFailure::SessionUnknown { .. }
                | SessionFailure::Superseded { .. }
                | SessionFailure::UnknownReceiver { .. }
                | SessionFailure::InboxChanged { .. } => ErrorKind::Refused,
            },
            ClientError::TimedOut { last_errors: errors, .. } => {
                errors.cause().map_or(ErrorKind::Unreachable, kind_of_refusal)
            }
            ClientError::Refused { refusal, .. } => kind_of_refusal(*refusal),
            ClientError::DirectoryOfOtherCluster { .. } => ErrorKind::Refused,
            ClientError::Connection { .. } => ErrorKind::Unreachable,
            ClientError::File { .. } | ClientError::DirectoryOfOtherReceiver { .. } => ErrorKind::File,
            ClientError::Closed | ClientError::Resources(_) | ClientError::ThreadEnded => ErrorKind::Other,
        }
    }
}

impl From<&SendError> for ErrorKind {
    fn from(error: &SendError) -> ErrorKind {
        match error {
            SendError::Refused { refusal, .. } => kind_of_refusal(*refusal),
            SendError::Unconfirmed { last_errors: errors, .. } => {
                errors.cause().map_or(ErrorKind::Unreachable, kind_of_refusal)
            }
            SendError::Source { .. } | SendError::SourceChanged { .. } => ErrorKind::File,
            SendError::KeyChanged { .. } | SendError::KeyNotPinned { .. } | SendError::MixedSeals { .. } => {
                ErrorKind::Refused
            }
            SendError::Client(error) => ErrorKind::from(error),
        }
    }
}

#[cfg(feature = "engine")]
impl From<&archive::Error> for ErrorKind {
    fn from(error: &archive::Error) -> ErrorKind {
        use archive::Error;
        match error {
            Error::Setting(_) => ErrorKind::Usage,
            Error::Refused(_) | Error::Rejected(_) => ErrorKind::Refused,
            Error::Unavailable(_) => ErrorKind::Unreachable,
            Error::Folder(_) => ErrorKind::File,
            Error::Missing(_) | Error::Cold(_) | Error::Unreadable(_) | Error::Damaged { .. } => ErrorKind::Damaged,
        }
    }
}

fn kind_of_refusal(refusal: Refusal) -> ErrorKind {
    match refusal {
        Refusal::NoSpace | Refusal::Busy => ErrorKind::NoSpace,
        Refusal::NoLeader | Refusal::NotReady | Refusal::NotHome => ErrorKind::Unreachable,
        Refusal::NameInvalid => ErrorKind::Usage,
        _ => ErrorKind::Refused,
    }
}
