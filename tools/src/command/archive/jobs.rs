//! The jobs of an archiver. Each leases a batch, writes it, and only then finishes it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use archive::{Archive, Error, Row};
use client::{ClientError, RawBatch, Worker};
use proto::batches::BATCH_BYTES_MAX;
use proto::ids::ClusterId;

use super::arguments::ArchiveArguments;
use super::progress::Progress;
use super::upkeep::Upkeep;
use crate::exit::Failure;

/// How long a job waits for an image before it looks whether it should end.
const LOOK: Duration = Duration::from_secs(1);
/// The same without --follow, and during a pause.
const LOOK_FOR_END: Duration = Duration::from_millis(50);
/// Each batch costs an index file and four requests. So after a small one, images gather in the pool for this long.
const GATHERING: Duration = Duration::from_secs(2);
const SMALL_IMAGES: usize = 16;
const SMALL_BYTES: u64 = 4 << 20;
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(500);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);

/// What the jobs share.
pub struct Archiver<'a> {
    arguments: &'a ArchiveArguments,
    archive: &'a Archive,
    upkeep: &'a Upkeep,
    progress: &'a Progress,
    stop: &'a AtomicBool,
    next_lease: Mutex<Instant>, // held while a job asks
    large_image: Mutex<()>,     // only one is in memory
}

impl<'a> Archiver<'a> {
    pub fn new(
        arguments: &'a ArchiveArguments,
        archive: &'a Archive,
        upkeep: &'a Upkeep,
        progress: &'a Progress,
        stop: &'a AtomicBool,
    ) -> Archiver<'a> {
        Archiver {
            arguments,
            archive,
            upkeep,
            progress,
            stop,
            next_lease: Mutex::new(Instant::now()),
            large_image: Mutex::new(()),
        }
    }

    /// One job. Its failure ends the others, which would meet it, too.
    pub fn run(&self, pool: &str, mut worker: Worker) -> Result<(), Failure> {
        self.work(pool, &mut worker).inspect_err(|_| self.stop.store(true, Ordering::Release))
    }

    fn work(&self, pool: &str, worker: &mut Worker) -> Result<(), Failure> {
        let (cluster, _) = worker.place();
        while !self.is_stopped() {
            let Some(mut batch) = self.take(worker)? else {
                if !self.arguments.follow && worker.is_drained()? {
                    break;
                }
                // Another archiver may have taken the images that failed here.
                if self.progress.is_held_up() && worker.is_drained().unwrap_or(false) && self.archive.check().is_ok() {
                    self.on_store_works();
                }
                continue;
            };
            match self.write(cluster, pool, &mut batch) {
                Ok(()) => batch.finish()?,
                Err(error) => {
                    batch.give_back()?;
                    self.wait_for_store(error)?;
                }
            }
        }
        Ok(())
    }

    fn take<'w>(&self, worker: &'w mut Worker) -> Result<Option<RawBatch<'w>>, ClientError> {
        if !self.arguments.follow {
            return RawBatch::take(worker, LOOK_FOR_END);
        }
        let mut due = self.next_lease.lock().unwrap_or_else(PoisonError::into_inner);
        if !self.pause_until(*due) {
            return Ok(None);
        }
        let Some(batch) = RawBatch::take(worker, LOOK)? else { return Ok(None) };
        if batch.jobs().len() < SMALL_IMAGES && bytes_of(&batch) < SMALL_BYTES && !batch.is_alone() {
            *due = Instant::now() + GATHERING;
        }
        Ok(Some(batch))
    }

    fn write(&self, cluster: ClusterId, pool: &str, batch: &mut RawBatch<'_>) -> Result<(), Error> {
        let _alone = (bytes_of(batch) > BATCH_BYTES_MAX).then(|| self.large_image.lock());
        let read = batch.read().into_iter().zip(batch.jobs());
        let images = Vec::from_iter(read.map(|(bytes, job)| (Row::of(cluster, pool, job), bytes.into())));
        let count = images.len() as u64;
        let bytes = images.iter().map(|(row, _)| row.bytes).sum();
        let days = Vec::from_iter(images.iter().map(|(row, _)| row.object.day()));
        let written = self.archive.write(images);
        self.upkeep.on_written(&days);
        let erased = written?;
        self.progress.on_archived(count - erased, bytes, erased);
        self.on_store_works();
        Ok(())
    }

    fn on_store_works(&self) {
        if self.progress.on_store_works() {
            self.upkeep.on_outage_over();
        }
    }

    /// No image is leased until the store answers, so a kill during an outage costs no attempt.
    fn wait_for_store(&self, mut error: Error) -> Result<(), Error> {
        let follows = self.arguments.follow;
        loop {
            let is_refused = matches!(error, Error::Refused(_) | Error::Setting(_));
            if is_refused && !follows {
                return Err(error);
            }
            let outage = self.progress.on_store_failed(&error);
            if !follows && outage.as_secs() >= self.arguments.nodes.timeout {
                return Err(error);
            }
            if !self.pause_until(Instant::now() + (outage / 4).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX)) {
                return Ok(());
            }
            let Err(next) = self.archive.check() else { return Ok(()) };
            error = next;
        }
    }

    /// Returns false if the archiver is to end.
    fn pause_until(&self, due: Instant) -> bool {
        while !self.is_stopped() && Instant::now() < due {
            thread::sleep(LOOK_FOR_END);
        }
        !self.is_stopped()
    }

    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }
}

fn bytes_of(batch: &RawBatch<'_>) -> u64 {
    batch.jobs().iter().map(|job| job.head.fingerprint.length).sum()
}
