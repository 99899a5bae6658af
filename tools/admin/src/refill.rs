//! Puts the images of a pool's history back into an archive that has lost them.
//!
//! Each gets the row and the name that an archiver gave it. So a refill makes no new stage, may run beside archivers
//! and erasures, and may be killed and repeated.

use std::collections::{BTreeSet, HashSet};

use archive::{Archive, Bytes, Damage, IndexRow, WriteOutcome, WriteOutcomes};
use heliograph::{Client, ClientError, FoundImage, Query};
use proto::refusal::Refusal;
use proto::timelines::Timelines;
use serde::Serialize;

use crate::access::archives;
use crate::error::{Error, RemainingWork};
use crate::inboxes::history::PagedSearch;
use crate::observer::{Notice, Observer, Task, TaskObserver};

/// This many images are compared with the index at a time.
const STEP_IMAGES: usize = 8192;
/// The limit of a batch in memory, unless one image is larger.
const BATCH_IMAGES: usize = 256;
const BATCH_BYTES: u64 = 16 << 20;
/// A day is merged when it has this many small files, since each step opens them all.
const FILES_MIN: usize = 100;

/// What has become of the images of the history.
#[derive(Default, Serialize)]
pub struct RefillReport {
    pub refilled: u64,
    pub bytes: u64,
    /// Images whose rows and objects the archive had already.
    pub present: u64,
    /// Images that were erased in the cluster, or that the archive's erasure lists name.
    pub erased: u64,
    /// Images whose bytes the cluster has lost, or that the store refuses. Each gets a notice.
    pub failed: u64,
    /// Index files that could not be read. Their images count as absent.
    #[serde(skip)]
    pub damage: Damage,
}

/// Refills the retained images that fit `query`, which names one pool. After an error, `report` has what was done.
pub fn refill(
    client: &mut Client,
    query: &Query,
    archive: &Archive,
    report: &mut RefillReport,
    observer: &dyn Observer,
) -> Result<(), Error> {
    let mut query = query.clone();
    query.fates = heliograph::Fate::Received.bit();
    let (images, _) = PagedSearch::new(query.clone()).total(client)?;
    let timelines = client.timelines()?;
    let mut refill = Refill { client, archive, report, timelines, progress: observer.on_task(Task::Refill, images) };
    let mut search = PagedSearch::new(query);
    loop {
        let found = std::iter::from_fn(|| search.next(refill.client).transpose());
        let step: Vec<FoundImage> = found.take(STEP_IMAGES).collect::<Result<_, _>>()?;
        if step.is_empty() {
            return Ok(());
        }
        refill.step(step)?;
    }
}

struct Refill<'a> {
    client: &'a mut Client,
    archive: &'a Archive,
    report: &'a mut RefillReport,
    timelines: Timelines,
    progress: Box<dyn TaskObserver>,
}

struct RetainedImage {
    found: FoundImage,
    row: IndexRow,
}

impl Refill<'_> {
    fn step(&mut self, found: Vec<FoundImage>) -> Result<(), Error> {
        let mut images = Vec::new();
        for found in found {
            if found.is_erased {
                self.report.erased += 1;
                continue;
            }
            let pool = found.receivers.first().map(|at| at.name.clone()).unwrap_or_default();
            let row = IndexRow { pool, place: found.place().0, ..IndexRow::from_found(self.client.cluster(), &found) };
            images.push(RetainedImage { found, row: row.with_timelines(&self.timelines) });
        }
        let absent = self.absent_of(images)?;
        let mut rest = absent.as_slice();
        while !rest.is_empty() {
            let mut bytes = 0;
            let fits = |image: &&RetainedImage| {
                bytes += image.row.bytes;
                bytes <= BATCH_BYTES
            };
            let count = rest.iter().take(BATCH_IMAGES).take_while(fits).count().max(1);
            self.write(rest.split_off(..count).expect("it has counted them"))?;
            self.show_progress();
        }
        for day in BTreeSet::from_iter(absent.iter().map(|image| image.row.object.day())) {
            self.report.damage.extend(self.archive.merge(day, FILES_MIN)?);
        }
        self.show_progress();
        Ok(())
    }

    /// The images that lack a row or an object. A copy of an archive can have either without the other.
    fn absent_of(&mut self, images: Vec<RetainedImage>) -> Result<Vec<RetainedImage>, Error> {
        let seconds = || images.iter().map(|image| image.row.object.accepted_s());
        let Some((first, last)) = seconds().min().zip(seconds().max()) else { return Ok(images) };
        let mut times = Query::everywhere();
        times.since_ms = Some(first * 1000);
        times.until_ms = Some((last + 1) * 1000);
        let mut unindexed: HashSet<_> = images.iter().map(|image| image.row.object).collect();
        let mut search = self.archive.search(&times)?;
        while let Some(row) = search.next_row()? {
            unindexed.remove(&row.object);
        }
        self.report.damage.extend(search.damage().clone());
        let names = Vec::from_iter(images.iter().map(|image| image.row.object.to_string()));
        let sizes = self.archive.store().proven_sizes(&Vec::from_iter(names.iter().map(String::as_str)))?;
        let mut absent = Vec::new();
        for (image, size) in images.into_iter().zip(sizes) {
            let is_present = size == Some(image.row.bytes) && !unindexed.contains(&image.row.object);
            if is_present { self.report.present += 1 } else { absent.push(image) }
        }
        Ok(absent)
    }

    fn write(&mut self, images: &[RetainedImage]) -> Result<(), Error> {
        let mut batch = Vec::new();
        for RetainedImage { found, row } in images {
            match self.read(found)? {
                Some(bytes) => batch.push((row.clone(), bytes)),
                None => self.on_failed(row, "the cluster no longer has its bytes"),
            }
        }
        let mut fates = WriteOutcomes::new();
        let written = self.archive.write_each(batch, &mut fates);
        for RetainedImage { row, .. } in images {
            match fates.get(&row.object) {
                Some(WriteOutcome::Stored) => {
                    self.report.refilled += 1;
                    self.report.bytes += row.bytes;
                }
                Some(WriteOutcome::Erased) => self.report.erased += 1,
                Some(WriteOutcome::Refused(reason)) => self.on_failed(row, reason),
                None => {}
            }
        }
        written.map_err(|error| Error::from(error).unfinished(RemainingWork::Unknown))
    }

    fn read(&mut self, found: &FoundImage) -> Result<Option<Bytes>, ClientError> {
        let mut bytes = Vec::new();
        let read = self.client.read_found(found, |piece| {
            bytes.extend(piece);
            Ok(())
        });
        match read {
            Err(ClientError::Refused { refusal: Refusal::NotWaiting | Refusal::Damaged, .. }) => Ok(None),
            read => read.map(|()| Some(bytes.into())),
        }
    }

    fn on_failed(&mut self, row: &IndexRow, reason: &str) {
        self.report.failed += 1;
        self.progress.on_notice(Notice::NotRefilled { pool: &row.pool, place: row.place, reason });
    }

    fn show_progress(&mut self) {
        let RefillReport { refilled, present, erased, failed, .. } = *self.report;
        self.progress.on_progress(refilled + present + erased + failed);
    }
}

impl RefillReport {
    /// Fails if an image could not be refilled.
    pub fn outcome(&self, observer: &dyn Observer) -> Result<(), Error> {
        archives::check_damage(&self.damage, observer)?;
        if self.failed == 0 {
            return Ok(());
        }
        Err(Error::NotRefilled { images: self.failed })
    }
}
