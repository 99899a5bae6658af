//! The rows of the program `helio`. Their times include its start.

use proto::checksum::crc64;
use serde_json::Value;

use super::arrivals::{Arrivals, Expected};
use super::background::Background;
use super::batch::{Batch, RESULT_BYTES};
use super::site::{self, FRAMES, POOLS, Site};
use super::{files, native};
use crate::failure::{BenchError, failed};
use crate::harness::programs::{finish, output_of};
use crate::harness::testbed::RECEIVER;

const JOBS: &str = "--jobs=4";

pub fn send(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let source = files::write_settled(&site.testbed, batch)?;
    let mut command = files::send_command(site.helio(&[]), source.path(), RECEIVER);
    native::receive(site, batch, Expected::Ordered, |_| finish(&mut command))
}

/// A watcher finds a backlog.
pub fn watch(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let source = files::write_settled(&site.testbed, batch)?;
    let journal = site.testbed.scratch()?;
    let mut command = files::watch_command(site.helio(&[]), source.path(), RECEIVER, journal.path());
    native::receive(site, batch, Expected::Unordered, |arrivals| {
        let mut watcher = Background::start("helio send --watch", &mut command)?;
        arrivals.wait(|| watcher.check())?;
        watcher.stop()
    })
}

pub fn inbox(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let out = site.testbed.scratch()?;
    let mut command = site.helio(&["inbox", RECEIVER, "--follow", "--keep-paths", "--out"]);
    let arrivals = Arrivals::start(batch, Expected::Unlabelled);
    let receiver = Background::start("helio inbox", command.arg(out.path()))?;
    native::send(site, batch, RECEIVER)?;
    drain(site, RECEIVER, receiver, &arrivals)?;
    files::note_all(out.path(), &arrivals)?;
    files::remove(&site.testbed, out)?;
    arrivals.rate()
}

/// To an archive in a directory, from a full pool: an archiver that catches up pauses for longer than a turn.
pub fn archive(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let folder = site.testbed.scratch()?;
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
    files::remove(&site.testbed, folder)?;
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
    let source = files::write_settled(&site.testbed, batch)?;
    let mut command = site.helio(&["work", POOLS[0], "--pass-on", "--result-to", FRAMES, "--outputs-to", RECEIVER]);
    command.args(["--", "sh", "-c", r#"cp "$0"/*/"${HELIO_IMAGE_NAME%.bin}"/* "$HELIO_OUTPUTS""#]).arg(source.path());
    native::receive_outputs(site, batch, RECEIVER, |_| finish(&mut command))
}

/// Stops the clock when `receiver` has acknowledged all images.
fn drain(site: &Site, name: &str, mut receiver: Background, arrivals: &Arrivals<'_>) -> Result<(), BenchError> {
    site::wait_until_empty(&mut site.testbed.client()?, name, || receiver.check())?;
    arrivals.stop_clock();
    receiver.stop()
}
