//! `helio archive`: a worker that moves the images of a pool into a bucket or folder.

mod arguments;
mod known;
mod refill;
mod verify;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use admin::access::archives;
use admin::access::connect::{self, StallMonitor};
use admin::text::numbers::counted;
use archive::{Archive, ArchiveLocation, Error, OpenMode};
use heliograph::{Client, ClientError, Options, Worker};

pub use self::arguments::ArchiveArguments;
use crate::process::signals::{self, SecondSignal};
use crate::terminal::exit::{Cause, Failure};
use crate::terminal::notices;
use crate::workers::archiver::jobs::{Archiver, ArchiverSettings};
use crate::workers::archiver::maintenance::IndexMaintenance;
use crate::workers::archiver::progress::{ArchiverProgress, ProgressReporter, ReportOptions};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const OPEN_PAUSE: Duration = Duration::from_secs(2);

/// Archives until the pool is drained, or until interrupted; or does one of the other jobs.
pub fn run(arguments: &ArchiveArguments) -> Result<(), Failure> {
    if let Some(address) = &arguments.create {
        return create(arguments, address);
    }
    if let Some(address) = &arguments.forget {
        return known::forget(arguments, address);
    }
    if arguments.list {
        return known::list(arguments);
    }
    match (&arguments.verify, &arguments.name, &arguments.to) {
        (Some(address), ..) => verify::run(address, arguments),
        (None, Some(pool), Some(address)) if arguments.refill => {
            check_mounted(&ArchiveLocation::parse(address.as_os_str())?)?;
            refill::run(arguments, pool, address)
        }
        (None, Some(pool), Some(address)) => archive_pool(arguments, pool, address),
        _ => unreachable!("clap requires them"),
    }
}

fn create(arguments: &ArchiveArguments, address: &Path) -> Result<(), Failure> {
    check_mounted(&ArchiveLocation::parse(address.as_os_str())?)?;
    let archive = archives::open(address, OpenMode::Create, &arguments.nodes)?;
    match (arguments.json, archive.is_new()) {
        (true, is_new) => say!("{}", serde_json::json!({ "archive": archive.name(), "created": is_new })),
        (false, true) => say!("{} is a new archive", archive.name()),
        (false, false) => say!("{} is an archive already", archive.name()),
    }
    Ok(())
}

/// Refuses a folder below a bare mount point: what is written there is hidden once its volume is back.
fn check_mounted(location: &ArchiveLocation) -> Result<(), Error> {
    let ArchiveLocation::Folder(path) = location else { return Ok(()) };
    node::unmounted_volume(path).map_or(Ok(()), |volume| {
        Err(Error::Folder(format!("the archive {location} is on {volume}, which /etc/fstab names: mount that first")))
    })
}

fn archive_pool(arguments: &ArchiveArguments, pool: &str, address: &Path) -> Result<(), Failure> {
    let location = ArchiveLocation::parse(address.as_os_str())?;
    let progress = Arc::new(ArchiverProgress::default());
    let reporting = ReportOptions {
        metrics_file: arguments.metrics_file.as_deref(),
        json: arguments.json,
        follow: arguments.follow,
    };
    let mut reporter = ProgressReporter::new(&reporting, pool, &location, progress.clone())?;
    check_mounted(&location)?;
    let stop = Arc::<AtomicBool>::default();
    let mut options = connect::options(&arguments.nodes)?;
    let workers = open_workers(arguments, &mut options, pool, &stop)?;
    let archive = Arc::new(open_archive(arguments, address, &progress, &mut reporter)?);
    known::announce(&options, pool, &archive, arguments.follow)?;
    signals::on_stop(stop.clone(), SecondSignal::Exits)?;
    let maintenance = IndexMaintenance::start(archive.clone(), progress.clone());
    let settings = ArchiverSettings {
        options: options.clone(),
        follow: arguments.follow,
        outage_max: Duration::from_secs(arguments.nodes.timeout),
    };
    let archiver = Archiver::new(settings, &archive, &maintenance, &progress, &stop);
    let outcome = thread::scope(|scope| {
        let jobs = Vec::from_iter(workers.into_iter().map(|worker| scope.spawn(|| archiver.run(pool, worker))));
        while !jobs.iter().all(|job| job.is_finished()) {
            reporter.update();
            thread::sleep(POLL_INTERVAL);
        }
        jobs.into_iter().try_for_each(|job| job.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    });
    let outcome = outcome.inspect_err(|_| progress.on_given_up()).and_then(|()| maintenance.finish(&stop));
    reporter.finish();
    if outcome.is_err() || arguments.follow {
        return outcome;
    }
    if stop.load(Ordering::Acquire) {
        return Err(Failure::new(Cause::Interrupted, format!("interrupted; images may still wait for {pool}")));
    }
    match Client::new(options)?.inbox(pool)?.pool.map_or(0, |status| status.failed) {
        0 => Ok(()),
        failed => Err(Failure::new(
            Cause::Damaged,
            format!(
                "{} failed, and not archived: see `helio peek {pool} --failed` and `helio retry`",
                counted(failed, "image")
            ),
        )),
    }
}

/// Opens the workers. Afterwards, `options` name the cluster of the first one.
fn open_workers(
    arguments: &ArchiveArguments,
    options: &mut Options,
    pool: &str,
    stop: &Arc<AtomicBool>,
) -> Result<Vec<Worker>, Failure> {
    let _monitor = StallMonitor::start(&arguments.nodes, notices::print)?;
    let mut workers: Vec<Worker> = Vec::new();
    while workers.len() < usize::from(arguments.jobs) {
        let worker = match Worker::open(options.clone(), pool) {
            Err(error @ ClientError::TimedOut { .. }) if arguments.follow => {
                note!("helio: {error}; trying again");
                continue;
            }
            worker => worker?.with_stop(stop.clone()),
        };
        options.cluster = worker.cluster();
        let worker = workers.first().into_iter().fold(worker, Worker::beside);
        workers.push(if arguments.follow { worker.with_endless_retries() } else { worker });
    }
    if let Ok(status) = Client::new(options.clone())?.inbox(pool)
        && (status.rules.drops_oldest == Some(true) || status.rules.keep_ms > Some(0))
    {
        note!(
            "helio: warning: {pool} has --ttl or drop-oldest, so an outage may delete images before they are archived"
        );
    }
    Ok(workers)
}

/// Opens the archive. With --follow, only an error that looks like a mistake is final.
fn open_archive(
    arguments: &ArchiveArguments,
    address: &Path,
    progress: &ArchiverProgress,
    reporter: &mut ProgressReporter,
) -> Result<Archive, Error> {
    loop {
        match archives::open(address, OpenMode::Open, &arguments.nodes) {
            Err(error @ Error::Unavailable(_)) if arguments.follow => _ = progress.on_store_failed(&error),
            opened => return opened.inspect(|_| progress.on_opened()),
        }
        reporter.update();
        thread::sleep(OPEN_PAUSE);
    }
}
