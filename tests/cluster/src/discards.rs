//! The check that no node discarded a message for a reason that should never occur.

use std::fs;
use std::path::Path;

use crate::Problem;

/// A node logs an error with these words for such a message.
const WORDS: &str = "unexpected discard";

/// A filter for `--log` that also lets the errors of all other modules pass.
pub fn with_errors(filter: &str) -> String {
    format!("error,{filter}")
}

/// Fails with the first line of a node's log that reports such a discard. A node that never ran has no log, and passes.
pub fn check(log: &Path) -> Result<(), Problem> {
    let bytes = match fs::read(log) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        read => read.map_err(crate::problem(log.display()))?,
    };
    match String::from_utf8_lossy(&bytes).lines().find(|line| line.contains(WORDS)) {
        Some(line) => Err(Problem(format!("{}: {line}", log.display()))),
        None => Ok(()),
    }
}
