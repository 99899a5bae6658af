//! The errors of this crate: an enum for each subject, and `Error`, which is any of them.

mod access;
mod arguments;
mod definitions;
mod erasure;
mod inboxes;
mod kind;
mod migration;
mod replay;
mod status;

use std::path::{Path, PathBuf};
use std::{fmt, io};

use heliograph::{ClientError, SendError};

pub use self::access::AccessError;
pub use self::arguments::ArgumentError;
pub use self::definitions::ApplyError;
pub use self::erasure::ErasureError;
pub use self::inboxes::InboxError;
pub use self::kind::ErrorKind;
pub use self::migration::MigrationError;
pub use self::replay::ReplayError;
pub use self::status::{SilentNode, StatusError};
use crate::text::numbers::counted;

/// Why an operation has failed. `Display` is for people, with the remedy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Send(#[from] SendError),
    #[cfg(feature = "engine")]
    #[error(transparent)]
    Archive(#[from] archive::Error),
    #[error("{path}: {error}", path = path.display())]
    File { path: PathBuf, error: io::Error },
    #[error(transparent)]
    Access(#[from] AccessError),
    #[error(transparent)]
    Argument(#[from] ArgumentError),
    #[error(transparent)]
    Apply(#[from] ApplyError),
    #[error(transparent)]
    Erasure(#[from] ErasureError),
    #[error(transparent)]
    Inbox(#[from] InboxError),
    #[error(transparent)]
    Migration(#[from] MigrationError),
    #[error(transparent)]
    Replay(#[from] ReplayError),
    #[error(transparent)]
    Status(#[from] StatusError),
    #[error("{} not refilled, for the reasons above", counted(*images, "image"))]
    NotRefilled { images: u64 },
    /// An error at a line of a file of definitions.
    #[error("{path}, line {line}: {cause}", path = path.display())]
    AtLine { path: PathBuf, line: usize, cause: Box<Error> },
    /// An error about one of several links, inboxes or images.
    #[error("{subject}: {cause}")]
    About { subject: String, cause: Box<Error> },
    /// The operation has stopped midway, and can be continued.
    #[error("{cause}{left}", cause = one_line(cause))]
    Unfinished { cause: Box<Error>, left: RemainingWork },
}

impl Error {
    pub fn kind(&self) -> ErrorKind {
        match self {
            Error::Client(error) => ErrorKind::from(error),
            Error::Send(error) => ErrorKind::from(error),
            #[cfg(feature = "engine")]
            Error::Archive(error) => ErrorKind::from(error),
            Error::File { .. } => ErrorKind::File,
            Error::Access(error) => error.kind(),
            Error::Argument(_) => ErrorKind::Usage,
            Error::Apply(error) => error.kind(),
            Error::Erasure(error) => error.kind(),
            Error::Inbox(error) => error.kind(),
            Error::Migration(error) => error.kind(),
            Error::Replay(error) => error.kind(),
            Error::Status(error) => error.kind(),
            Error::NotRefilled { .. } => ErrorKind::Damaged,
            Error::AtLine { cause, .. } => cause.kind(),
            Error::About { cause, .. } => cause.kind(),
            Error::Unfinished { cause, .. } => cause.kind(),
        }
    }

    /// For `map_err`: names the file that an error is about.
    pub fn in_file(path: &Path) -> impl FnOnce(io::Error) -> Error {
        move |error| Error::File { path: path.to_owned(), error }
    }

    pub(crate) fn about(self, subject: impl Into<String>) -> Error {
        Error::About { subject: subject.into(), cause: Box::new(self) }
    }

    pub(crate) fn unfinished(self, left: RemainingWork) -> Error {
        Error::Unfinished { cause: Box::new(self), left }
    }
}

/// What an operation that has stopped midway has left to do.
#[derive(Clone, Copy, Debug)]
pub enum RemainingWork {
    Unknown,
    Images(u64),
    ImagesAtMost(u64),
    /// Some steps of an erasure in archives.
    Erasure,
}

impl fmt::Display for RemainingWork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            RemainingWork::Unknown => write!(f, "; ")?,
            RemainingWork::Images(images) => write!(f, "; {} left: ", counted(images, "image"))?,
            RemainingWork::ImagesAtMost(images) => write!(f, "; up to {} left: ", counted(images, "image"))?,
            RemainingWork::Erasure => write!(f, ". The erasure is not finished: ")?,
        }
        write!(f, "the same command continues")
    }
}

/// The text with each run of white space as one space. A store's or a node's message may have several lines.
pub fn one_line(text: impl fmt::Display) -> String {
    text.to_string().split_whitespace().collect::<Vec<_>>().join(" ")
}
