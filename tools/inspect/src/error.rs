//! Errors, which end an inspection, and faults and warnings, which only leave something out.

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::OnceLock;

static WARN: OnceLock<fn(fmt::Arguments<'_>)> = OnceLock::new();

/// An error that ends an inspection. Each text names the remedy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file is missing, cannot be read, or is not what was asked for.
    #[error("{0}")]
    File(String),
    /// A data directory is not one that can be read.
    #[error("{0}")]
    Data(String),
    /// The arguments contradict each other.
    #[error("{0}")]
    Usage(String),
}

/// A file that was expected, and is missing or cannot be used as a whole.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileFault {
    pub path: PathBuf,
    pub text: String,
}

impl FileFault {
    pub(crate) fn new(path: impl Into<PathBuf>, text: impl fmt::Display) -> FileFault {
        let path = path.into();
        let text = text.to_string();
        // Errors of `disk` begin with their path.
        let text = text.strip_prefix(&format!("{}: ", path.display())).unwrap_or(&text).to_owned();
        FileFault { path, text }
    }

    pub(crate) fn unreadable(path: impl Into<PathBuf>, error: &io::Error) -> FileFault {
        match error.kind() {
            ErrorKind::NotFound => FileFault::new(path, "is missing"),
            ErrorKind::PermissionDenied => {
                FileFault::new(path, "may not be read by this user: run this as the user of the node")
            }
            _ => FileFault::new(path, format!("cannot be read: {error}")),
        }
    }

    pub fn warn(&self) {
        warn(format_args!("warning: {self}"));
    }
}

impl fmt::Display for FileFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path.display(), self.text)
    }
}

/// Says who gets this process's warnings, one line each. Only the first call counts.
pub fn on_warning(show: fn(fmt::Arguments<'_>)) {
    WARN.get_or_init(|| show);
}

pub(crate) fn warn(text: fmt::Arguments<'_>) {
    if let Some(show) = WARN.get() {
        show(text);
    }
}
