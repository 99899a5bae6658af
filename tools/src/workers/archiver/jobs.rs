//! The jobs of an archiver. Each leases a batch, writes it, and only then finishes it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use archive::{Archive, Error, IndexRow, ObjectName, WriteOutcome, WriteOutcomes};
use heliograph::{Client, ClientError, Job, Options, Query, RawBatch, Worker};
use proto::activity::BATCH_GRACE_MS;
use proto::ids::{ClusterId, ImageId};
use proto::lease_batches::LEASE_BATCH_BYTES_MAX;
use proto::query::FoundImage;

use super::maintenance::IndexMaintenance;
use super::progress::ArchiverProgress;
use crate::terminal::exit::Failure;

/// How long a job waits for an image before it checks whether it should end.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The same without --follow, and during a pause.
const SHORT_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Each batch costs an index file and four requests. So after a small one, images gather in the pool for this long.
const LINGER: Duration = Duration::from_secs(2);
// After a longer pause, the leader would count no worker.
const _: () = assert!(LINGER.as_millis() + SHORT_POLL_INTERVAL.as_millis() < BATCH_GRACE_MS as u128);
const SMALL_IMAGES: usize = 16;
const SMALL_BYTES: u64 = 4 << 20;
/// Batches are sized to take about this long, so that on a slow connection images leave the pool steadily, and a stop
/// is quick.
const BATCH_TIME: Duration = Duration::from_secs(10);
const FIRST_IMAGES: usize = 8;
/// The smallest batch. An image that always fails must not be alone in every batch.
const IMAGES_MIN: usize = 2;
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(500);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);

pub struct ArchiverSettings {
    pub options: Options,
    /// Go on when the pool is empty, and through any outage.
    pub follow: bool,
    /// How long the store may be down, without `follow`.
    pub outage_max: Duration,
}

/// What the jobs share.
pub struct Archiver<'a> {
    settings: ArchiverSettings,
    archive: &'a Archive,
    maintenance: &'a IndexMaintenance,
    progress: &'a ArchiverProgress,
    stop: &'a AtomicBool,
    batch_images: AtomicUsize,
    /// When the next lease may be requested. A job holds this lock while it asks.
    next_lease: Mutex<Instant>,
    /// Ensures that only one large image is in memory at a time.
    large_image: Mutex<()>,
}

impl<'a> Archiver<'a> {
    pub fn new(
        settings: ArchiverSettings,
        archive: &'a Archive,
        maintenance: &'a IndexMaintenance,
        progress: &'a ArchiverProgress,
        stop: &'a AtomicBool,
    ) -> Archiver<'a> {
        Archiver {
            settings,
            archive,
            maintenance,
            progress,
            stop,
            batch_images: AtomicUsize::new(FIRST_IMAGES),
            next_lease: Mutex::new(Instant::now()),
            large_image: Mutex::new(()),
        }
    }

    /// Runs one job. Its failure ends the others, which would meet it, too.
    pub fn run(&self, pool: &str, mut worker: Worker) -> Result<(), Failure> {
        self.work(pool, &mut worker).inspect_err(|_| self.stop.store(true, Ordering::Release))
    }

    fn work(&self, pool: &str, worker: &mut Worker) -> Result<(), Failure> {
        let cluster = worker.cluster();
        let mut client = None;
        while !self.is_stopped() {
            let Some(batch) = self.take(worker)? else {
                if !self.settings.follow && worker.is_drained()? {
                    break;
                }
                // Another archiver may have taken the images that failed here.
                if self.progress.is_stalled() && worker.is_drained().unwrap_or(false) && self.archive.check().is_ok() {
                    self.on_store_works();
                }
                continue;
            };
            match self.rows_of(&mut client, cluster, pool, batch.jobs()) {
                Ok(rows) => self.store(rows, batch)?,
                Err(failure) => {
                    client = None;
                    batch.give_back()?;
                    if !self.settings.follow {
                        return Err(failure);
                    }
                    note!("helio: {failure}; trying again");
                    self.pause_until(Instant::now() + POLL_INTERVAL);
                }
            }
        }
        Ok(())
    }

    fn take<'w>(&self, worker: &'w mut Worker) -> Result<Option<RawBatch<'w>>, ClientError> {
        let images = self.batch_images.load(Ordering::Relaxed);
        if !self.settings.follow {
            return RawBatch::take_up_to(worker, images, SHORT_POLL_INTERVAL);
        }
        let mut due = self.next_lease.lock().unwrap_or_else(PoisonError::into_inner);
        if !self.pause_until(*due) {
            return Ok(None);
        }
        let Some(batch) = RawBatch::take_up_to(worker, images, POLL_INTERVAL)? else { return Ok(None) };
        if batch.jobs().len() < SMALL_IMAGES.min(images) && bytes_of(&batch) < SMALL_BYTES && !batch.is_alone() {
            *due = Instant::now() + LINGER;
        }
        Ok(Some(batch))
    }

    fn rows_of(
        &self,
        client: &mut Option<Client>,
        cluster: ClusterId,
        pool: &str,
        jobs: &[Job],
    ) -> Result<Vec<IndexRow>, Failure> {
        let client = match client {
            Some(client) => client,
            none => none.insert(Client::new(self.settings.options.clone())?),
        };
        let timelines = client.timelines()?;
        let found = find_leased(client, pool, jobs)?;
        Ok(jobs
            .iter()
            .map(|job| IndexRow::from_job(cluster, pool, job, found.get(&job.head.image)).with_timelines(&timelines))
            .collect())
    }

    /// Stores a batch. The images that the store has confirmed are finished, even if others fail.
    fn store(&self, rows: Vec<IndexRow>, mut batch: RawBatch<'_>) -> Result<(), Failure> {
        let names = Vec::from_iter(rows.iter().map(|row| row.object));
        let mut fates = WriteOutcomes::new();
        let written = self.write(rows, &mut batch, &mut fates);
        for (at, fate) in names.iter().enumerate().filter_map(|(at, name)| Some((at, fates.get(name)?))) {
            let head = &batch.jobs()[at].head;
            self.progress.on_fate(fate, head.fingerprint.length);
            if let WriteOutcome::Refused(reason) = fate {
                note!(
                    "helio: {reason}. The image stays in the pool as failed, at place {}: see `helio retry`",
                    head.seq
                );
                batch.reject(at, reason)?;
            }
        }
        batch.finish_those(|at| fates.contains_key(&names[at]))?;
        if written.is_ok() || !fates.is_empty() {
            self.on_store_works();
        }
        let Err(error) = written else { return Ok(()) };
        let has_suspects = names.iter().any(|name| !fates.contains_key(name) && self.archive.is_suspect(name));
        Ok(self.wait_for_store(error, has_suspects)?)
    }

    fn write(&self, rows: Vec<IndexRow>, batch: &mut RawBatch<'_>, fates: &mut WriteOutcomes) -> Result<(), Error> {
        let _alone = if bytes_of(batch) > LEASE_BATCH_BYTES_MAX { Some(self.large_image.lock()) } else { None };
        let images = Vec::from_iter(rows.into_iter().zip(batch.read().into_iter().map(Into::into)));
        let names = Vec::from_iter(images.iter().map(|(row, _)| row.object));
        let began = Instant::now();
        let written = self.archive.write_each(images, fates);
        self.maintenance.on_written(&Vec::from_iter(names.iter().map(ObjectName::day)));
        let fitting = match written {
            Ok(()) => (names.len() as f64 * BATCH_TIME.div_duration_f64(began.elapsed())) as usize,
            // The images that have failed come first again, and must not fill the whole batch.
            Err(_) => (names.len() / 2).max(2 * names.iter().filter(|name| self.archive.is_suspect(name)).count()),
        };
        self.batch_images.store(fitting.max(IMAGES_MIN), Ordering::Relaxed);
        written
    }

    fn on_store_works(&self) {
        if self.progress.on_store_works() {
            self.maintenance.on_outage_over();
        }
    }

    /// Waits until the store answers. No image is leased meanwhile, so a kill during an outage costs no attempt. With
    /// `has_suspects`, the error may concern only some images, so it is not final yet.
    fn wait_for_store(&self, mut error: Error, mut has_suspects: bool) -> Result<(), Error> {
        let follows = self.settings.follow;
        loop {
            let is_refused = matches!(error, Error::Refused(_) | Error::Setting(_));
            if is_refused && !follows && !has_suspects {
                return Err(error);
            }
            let outage = self.progress.on_store_failed(&error);
            if !follows && outage >= self.settings.outage_max {
                return Err(error);
            }
            if !self.pause_until(Instant::now() + (outage / 4).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX)) {
                return Ok(());
            }
            let Err(next) = self.archive.check() else { return Ok(()) };
            error = next;
            has_suspects = false;
        }
    }

    /// Returns false if the archiver is to end.
    fn pause_until(&self, due: Instant) -> bool {
        while !self.is_stopped() && Instant::now() < due {
            thread::sleep(SHORT_POLL_INTERVAL);
        }
        !self.is_stopped()
    }

    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }
}

/// Looks the leased images up: a lease does not name an image's relatives, but a search does. An image that was erased
/// meanwhile is left out.
fn find_leased(client: &mut Client, pool: &str, jobs: &[Job]) -> Result<BTreeMap<ImageId, FoundImage>, ClientError> {
    let places = || jobs.iter().map(|job| job.head.seq.0);
    let mut query = Query::of(pool);
    query.inbox = jobs[0].head.inbox;
    query.first = places().min().unwrap_or(0);
    query.last = places().max();
    query.fates = proto::query::Fate::Leased.bit();
    let mut found = BTreeMap::new();
    let mut rest = Some(query);
    while let Some(query) = rest {
        let page = client.find(&query)?;
        rest = query.after(&page);
        found.extend(page.images.into_iter().map(|image| (image.image, image)));
    }
    Ok(found)
}

fn bytes_of(batch: &RawBatch<'_>) -> u64 {
    batch.jobs().iter().map(|job| job.head.fingerprint.length).sum()
}
