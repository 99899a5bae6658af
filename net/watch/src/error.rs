//! The errors of a watcher.

// `helio send --watch` exits with 5 if the journal is damaged or in use, or another watcher empties the directory, and
// with 10 if the journal cannot be written. SIGINT and SIGTERM end it with 0 within 3 s. An outage, a full inbox, an
// unknown receiver or a refused or missing key does not end it: it says so each minute, reads the key again, and
// continues with the oldest file.

use std::io;
use std::path::PathBuf;

use heliograph::connecting::actions::SessionFailure;
use heliograph::files::file_name::printable_path;
use heliograph::{ClientError, SendError};
use proto::refusal::Refusal;

use crate::journal::JournalError;

/// Why a watcher ends, or has to wait. `Display` is for people, with the remedy.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The setting with this flag is invalid, for this reason.
    #[error("{0}: {1}")]
    Setting(&'static str, String),
    /// The setting with this flag must name another directory than the watched one.
    #[error("{0} names the watched directory: choose another")]
    SameFolder(&'static str),
    /// The watched directory cannot be read.
    #[error("{path}: cannot be watched: {1}", path = printable_path(.0))]
    Folder(PathBuf, io::Error),
    /// Another watcher removes the same files from this directory.
    #[error("another process already empties {path}: end it first; one --to can name several receivers", path = printable_path(.0))]
    FolderInUse(PathBuf),
    /// The setting with this flag names a path that cannot be written.
    #[error("{0} {path}: {2}", path = printable_path(.1))]
    Output(&'static str, PathBuf, io::Error),
    /// The directory for sent files cannot be made, or was replaced.
    #[error(transparent)]
    MoveTo(io::Error),
    /// The journal cannot be used.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// Connecting or a query failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// An image was not accepted.
    #[error(transparent)]
    Send(#[from] SendError),
    /// The cluster has no id yet.
    #[error("the cluster is still being founded")]
    Founding,
    /// What [`Connector::diagnose`](crate::Connector::diagnose) found.
    #[error("{0}")]
    Diagnosed(Box<dyn std::error::Error + Send + Sync>),
}

/// Why a file cannot get its labels from its path or sidecar, and so is not sent. `Display` is for people.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct LabelError(pub(crate) String);

impl Error {
    /// Whether connecting failed because of an invalid address, name or key file.
    pub(crate) fn is_misconfiguration(&self) -> bool {
        matches!(
            self,
            Error::Client(
                ClientError::NoNodes
                    | ClientError::AddressInvalid { .. }
                    | ClientError::NameInvalid { .. }
                    | ClientError::KeyUnusable { .. }
                    | ClientError::SealKeyUnusable { .. }
                    | ClientError::Refused { refusal: Refusal::NameInvalid, .. }
                    | ClientError::Session(SessionFailure::Refused { refusal: Refusal::NameInvalid, .. })
            )
        )
    }
}
