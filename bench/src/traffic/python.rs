//! Runs the scripts that use the module for Python.

use std::io::Write;
use std::path::Path;
use std::process::Command;

use tempfile::NamedTempFile;

use super::sending::SendTotals;
use crate::failure::{BenchError, failed};

/// Fails if this interpreter cannot send with the module.
pub fn check(python: &Path) -> Result<(), BenchError> {
    if command(python, "import heliograph").output().is_ok_and(|output| output.status.success()) {
        return Ok(());
    }
    Err(BenchError::Check(format!(
        "{} cannot import heliograph: pip install ./net/python, or name another with --python",
        python.display()
    )))
}

pub fn command(python: &Path, script: &str) -> Command {
    let mut command = Command::new(python);
    command.args(["-B", "-c", script]).env("no_proxy", "*");
    command
}

/// Writes an image to a temporary file, for a script to read.
pub fn file_with(image: &[u8]) -> Result<NamedTempFile, BenchError> {
    let mut file = NamedTempFile::new().map_err(failed("a file for the image"))?;
    file.write_all(image).map(|()| file).map_err(failed("a file for the image"))
}

/// Runs a script that sends, and then prints the counts and the seconds.
pub fn send(command: &mut Command) -> Result<SendTotals, BenchError> {
    let output = command.output().map_err(failed("start Python"))?;
    let said =
        |_| BenchError::Python { status: output.status, stderr: String::from_utf8_lossy(&output.stderr).into_owned() };
    serde_json::from_slice(&output.stdout).map(|(counts, seconds)| SendTotals { counts, seconds }).map_err(said)
}
