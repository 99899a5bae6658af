//! A batch as a directory: writes it, gives it to `helio send`, and checks the files that `helio inbox` has stored.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use tempfile::TempDir;

use super::arrivals::Arrivals;
use super::batch::{Batch, LABELS, SERIAL};
use super::site::SENDER;
use crate::failure::{BenchError, failed};
use crate::harness::testbed::Testbed;

/// A watcher takes a file for complete once it has not changed for this long.
pub const SETTLE: Duration = Duration::from_millis(100);

/// Writes the images into a new directory, and lets them settle.
pub fn write_settled(testbed: &Testbed, batch: &Batch) -> Result<TempDir, BenchError> {
    let source = testbed.scratch()?;
    batch.write_files(source.path())?;
    settle(testbed)?;
    Ok(source)
}

/// Waits until the written files are synced, and `helio` takes them for complete.
pub fn settle(testbed: &Testbed) -> Result<(), BenchError> {
    testbed.sync()?;
    thread::sleep(2 * SETTLE);
    Ok(())
}

/// Makes `helio`, which has no arguments yet, send the files of a batch with their paths and labels.
pub fn send_command(mut helio: Command, source: &Path, to: &str) -> Command {
    helio.args(["send", "--recursive", "--from", SENDER, "--to", to]);
    helio.args(LABELS.map(|(key, value)| format!("--label={key}={value}")));
    helio.arg(format!("--labels-from-path={{{SERIAL}}}.bin")).arg(source);
    helio
}

/// As `send_command`, for a watcher.
pub fn watch_command(helio: Command, source: &Path, to: &str, journal: &Path) -> Command {
    let mut command = send_command(helio, source, to);
    command.args(["--watch", &format!("--settle={}ms", SETTLE.as_millis()), "--journal"]).arg(journal);
    command
}

/// Notes all files below a directory, except hidden ones, in the order of their names.
pub fn note_all(folder: &Path, arrivals: &Arrivals<'_>) -> Result<(), BenchError> {
    let entries = fs::read_dir(folder).map_err(failed("the received files"))?;
    let mut paths: Vec<PathBuf> = entries
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<Result<_, _>>()
        .map_err(failed("the received files"))?;
    paths.sort();
    for path in paths {
        if path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b".")) {
            continue;
        }
        if path.is_dir() {
            note_all(&path, arrivals)?;
        } else {
            let bytes = fs::read(&path).map_err(failed("the received files"))?;
            arrivals.note(&path.to_string_lossy(), std::iter::empty(), |sent| sent == bytes);
        }
    }
    Ok(())
}

/// Returns when the disk has finished with the removal.
pub fn remove(testbed: &Testbed, folder: TempDir) -> Result<(), BenchError> {
    folder.close().map_err(failed("removing the files"))?;
    testbed.sync()
}
