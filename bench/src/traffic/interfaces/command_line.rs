//! The rows of the program `helio`. Their times include its start.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use proto::checksum::crc64;
use serde_json::Value;
use tempfile::TempDir;

use super::arrivals::{Arrivals, Expected};
use super::background::Background;
use super::batch::{Batch, LABELS, RESULT_BYTES, SERIAL};
use super::native;
use super::site::{self, FRAMES, POOLS, SENDER, Site};
use crate::failure::{BenchError, failed};
use crate::harness::programs::{finish, output_of};
use crate::harness::testbed::RECEIVER;

const SETTLE: Duration = Duration::from_millis(100);
const JOBS: &str = "--jobs=4";

pub fn send(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let source = settled_files(site, batch)?;
    native::receive(site, batch, Expected::Ordered, |_| finish(&mut send_command(site, source.path())))
}

/// A watcher finds a backlog.
pub fn watch(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let source = settled_files(site, batch)?;
    let journal = site.scratch()?;
    let mut command = send_command(site, source.path());
    command.args(["--watch", &format!("--settle={}ms", SETTLE.as_millis()), "--journal"]).arg(journal.path());
    native::receive(site, batch, Expected::Unordered, |arrivals| {
        let mut watcher = Background::start("helio send --watch", &mut command)?;
        arrivals.wait(|| watcher.check())?;
        watcher.stop()
    })
}

pub fn inbox(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let out = site.scratch()?;
    let mut command = site.helio(&["inbox", RECEIVER, "--follow", "--keep-paths", "--out"]);
    let arrivals = Arrivals::start(batch, Expected::Unlabelled);
    let receiver = Background::start("helio inbox", command.arg(out.path()))?;
    native::send(site, batch, RECEIVER)?;
    drain(site, RECEIVER, receiver, &arrivals)?;
    note_files(out.path(), &arrivals)?;
    remove(site, out)?;
    arrivals.rate()
}

/// To an archive in a directory, from a full pool: an archiver that catches up pauses for longer than a turn.
pub fn archive(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let folder = site.scratch()?;
    let archive = folder.path().to_str().ok_or("--dir must be valid UTF-8")?;
    finish(&mut site.helio(&["archive", "--create", archive]))?;
    let mut command = site.helio(&["archive", POOLS[0], "--follow", "--to", archive]);
    native::send(site, batch, POOLS[0])?;
    let arrivals = Arrivals::start(batch, Expected::Unordered);
    drain(site, POOLS[0], Background::start("helio archive", &mut command)?, &arrivals)?;
    // This proves that each object has the checksum of its row.
    finish(&mut site.helio(&["archive", "--verify", archive]))?;
    for line in output_of(&mut site.helio(&["find", "--json", "--archive", archive]))?.lines() {
        let row: Value = line.parse().map_err(failed("a row of the archive"))?;
        arrivals.note_json(&row, |sent| row["checksum"] == format!("{:016x}", crc64(sent)));
    }
    finish(&mut site.helio(&["archive", "--forget", archive]))?;
    remove(site, folder)?;
    arrivals.rate()
}

/// A process for each image makes a small result.
pub fn work(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let mut command = site.helio(&["work", POOLS[0], "--follow", JOBS, "--result-to", RECEIVER]);
    command.args(["--", "tail", "-c", &RESULT_BYTES.to_string(), "{}"]);
    native::receive(site, batch, Expected::Result, |arrivals| {
        let mut worker = Background::start("helio work", &mut command)?;
        native::send(site, batch, POOLS[0])?;
        arrivals.wait(|| worker.check())?;
        worker.stop()
    })
}

/// A process for each frame copies its outputs from prepared files.
pub fn outputs(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let source = settled_files(site, batch)?;
    let mut command = site.helio(&["work", POOLS[0], "--pass-on", "--result-to", FRAMES, "--outputs-to", RECEIVER]);
    command.args(["--", "sh", "-c", r#"cp "$0"/*/"${HELIO_IMAGE_NAME%.bin}"/* "$HELIO_OUTPUTS""#]).arg(source.path());
    native::receive_outputs(site, batch, RECEIVER, |_| finish(&mut command))
}

fn send_command(site: &Site, source: &Path) -> Command {
    let mut command = site.helio(&["send", "--recursive", "--from", SENDER, "--to", RECEIVER]);
    command.args(LABELS.map(|(key, value)| format!("--label={key}={value}")));
    command.arg(format!("--labels-from-path={{{SERIAL}}}.bin")).arg(source);
    command
}

/// Writes the images as files, and waits until `helio` takes those for complete.
fn settled_files(site: &Site, batch: &Batch) -> Result<TempDir, BenchError> {
    let source = site.scratch()?;
    batch.write_files(source.path())?;
    site.sync()?;
    thread::sleep(2 * SETTLE);
    Ok(source)
}

/// Stops the clock when `receiver` has acknowledged all images.
fn drain(site: &Site, name: &str, mut receiver: Background, arrivals: &Arrivals<'_>) -> Result<(), BenchError> {
    site::wait_until_empty(&mut site.testbed.client()?, name, || receiver.check())?;
    arrivals.stop_clock();
    receiver.stop()
}

/// Notes all files below a directory, except hidden ones.
fn note_files(folder: &Path, arrivals: &Arrivals<'_>) -> Result<(), BenchError> {
    for entry in fs::read_dir(folder).map_err(failed("the received files"))? {
        let entry = entry.map_err(failed("the received files"))?;
        let path = entry.path();
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        }
        if path.is_dir() {
            note_files(&path, arrivals)?;
        } else {
            let bytes = fs::read(&path).map_err(failed("the received files"))?;
            arrivals.note(&path.to_string_lossy(), std::iter::empty(), |sent| sent == bytes);
        }
    }
    Ok(())
}

fn remove(site: &Site, folder: TempDir) -> Result<(), BenchError> {
    folder.close().map_err(failed("removing the files"))?;
    site.sync()
}
