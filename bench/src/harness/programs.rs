//! Finds the builds of `helio` that a command runs, and runs programs to their end.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::failure::{BenchError, failed};

/// The program `helio` that the user named, or the one beside this program.
pub fn helio(named: Option<&Path>) -> Result<PathBuf, BenchError> {
    let own = std::env::current_exe().map_err(failed("own executable"))?;
    let helio = named.map_or_else(|| own.with_file_name("helio"), Path::to_owned);
    if !helio.is_file() {
        return Err(BenchError::Check(format!(
            "{} is missing: build it (cargo build --release), or name it with --helio",
            helio.display()
        )));
    }
    Ok(helio)
}

/// The programs of `--helio` and `--beside`.
pub fn builds<'a>(
    named: Option<&Path>,
    beside: impl IntoIterator<Item = &'a Path>,
) -> Result<Vec<PathBuf>, BenchError> {
    let beside = Vec::from_iter(beside.into_iter().map(Path::to_owned));
    if let Some(other) = beside.iter().find(|other| !other.is_file()) {
        return Err(BenchError::Check(format!("--beside: {} is not a file; name a build of `helio`", other.display())));
    }
    Ok([helio(named)?].into_iter().chain(beside).collect())
}

/// Runs a command, which must succeed, and discards what it prints.
pub fn finish(command: &mut Command) -> Result<(), BenchError> {
    output_of(command.stdout(Stdio::null())).map(drop)
}

/// Runs a command, which must succeed, and returns what it prints.
pub fn output_of(command: &mut Command) -> Result<String, BenchError> {
    let name = command.get_program().display().to_string();
    let output = command.output().map_err(failed(&name))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let said = String::from_utf8_lossy(&output.stderr);
    Err(BenchError::Check(format!("{name} ended with {}: {}", output.status, said.trim_end())))
}
