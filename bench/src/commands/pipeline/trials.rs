//! The stages and baselines that are no rows of `bench interfaces`. Each trial returns images per second.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use heliograph::{Outcome, Worker};

use crate::failure::{BenchError, failed};
use crate::harness::delay;
use crate::harness::programs::output_of;
use crate::harness::testbed::RECEIVER;
use crate::traffic::interfaces::arrivals::Expected;
use crate::traffic::interfaces::batch::{Batch, RESULT_BYTES};
use crate::traffic::interfaces::modules::{Interpreters, Language, Script};
use crate::traffic::interfaces::native;
use crate::traffic::interfaces::site::{POOLS, Site};

const ROUND_TRIP: Duration = Duration::from_millis(20);

/// Starts a Python whose connections to the gateways have a round trip of `ROUND_TRIP`.
pub fn start_distant_python(site: &Site, interpreters: &Interpreters) -> Result<Script, BenchError> {
    let mut urls = Vec::new();
    for gateway in &site.testbed.gateways {
        urls.push(format!("https://{}", delay::front_of(gateway.to_string(), ROUND_TRIP / 2)?));
    }
    Script::start(site, &urls, interpreters, Language::Python)
}

/// The row `python-work`, with this script.
pub fn python_worker(site: &Site, batch: &Batch, script: &mut Script) -> Result<f64, BenchError> {
    let rate = script.work(site, batch)?;
    site.clear()?;
    Ok(rate)
}

/// The row `rust-work`, with a worker that asks for an image only when it has finished the last one.
pub fn rust_worker_without_prefetch(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let worker = Worker::open(site.testbed.options.clone(), POOLS[0])
        .and_then(|worker| worker.with_name("bench"))
        .and_then(|worker| worker.with_results_to(POOLS[0], &[RECEIVER.to_owned()]))
        .map_err(failed("a worker"))?;
    let rate = native::receive(site, batch, Expected::Result, |arrivals| {
        let work = || {
            let mut worker = worker.with_prefetch(0).with_stop(arrivals.stop_flag());
            let result = |bytes: &[u8]| Outcome::result(bytes[bytes.len() - RESULT_BYTES..].to_vec());
            worker.process(|_, bytes| Ok(result(&bytes))).map(drop).map_err(failed("a worker"))
        };
        arrivals.during(work, || native::send(site, batch, POOLS[0]))
    })?;
    site.clear()?;
    Ok(rate)
}

/// `helio work` empties a full pool, and makes no results.
pub fn command(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    native::send(site, batch, POOLS[0])?;
    let rate = count_bytes(batch, &mut site.helio(&["work", POOLS[0], "--jobs=4", "--", "wc", "-c", "{}"]))?;
    site.clear()?;
    Ok(rate)
}

/// The baseline for `helio work`: `xargs` on files in the page cache.
pub fn xargs(batch: &Batch) -> Result<f64, BenchError> {
    let folder = tempfile::tempdir().map_err(failed("a directory"))?;
    batch.write_files(folder.path())?;
    let names = String::from_iter((0..batch.count).map(|number| batch.path(number) + "\n"));
    fs::write(folder.path().join("names"), names).map_err(failed("a file"))?;
    count_bytes(batch, Command::new("xargs").args(["-P4", "-n1", "-a", "names", "wc", "-c"]).current_dir(&folder))
}

/// The command must run `wc -c` once for each image.
fn count_bytes(batch: &Batch, command: &mut Command) -> Result<f64, BenchError> {
    let began = Instant::now();
    let printed = output_of(command)?;
    let rate = batch.count as f64 / began.elapsed().as_secs_f64();
    let size = format!("{} ", batch.image_bytes());
    let counted = BTreeSet::from_iter(printed.lines().filter(|line| line.starts_with(&size))).len();
    if counted as u64 != batch.count {
        let program = command.get_program().display();
        return Err(BenchError::Check(format!("{program} ended after {counted} of {} images", batch.count)));
    }
    Ok(rate)
}
