//! What ends a reading, and what only leaves something out.

use std::fmt;
use std::sync::OnceLock;

static WARN: OnceLock<fn(fmt::Arguments<'_>)> = OnceLock::new();

/// Each text names the remedy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file is missing, cannot be read, or is not what was asked for.
    #[error("{0}")]
    File(String),
    /// A data directory is not one that can be read.
    #[error("{0}")]
    Data(String),
    /// What was named does not go together.
    #[error("{0}")]
    Usage(String),
}

/// Says who gets this process's warnings, one line each. Only the first call counts.
pub fn on_warning(show: fn(fmt::Arguments<'_>)) {
    WARN.get_or_init(|| show);
}

pub(crate) fn warn(text: fmt::Arguments<'_>) {
    WARN.get().into_iter().for_each(|show| show(text));
}
