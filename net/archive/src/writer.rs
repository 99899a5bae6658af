//! Writes batches of images: rows first, so that an erasure finds every object.
//!
//! No status tells a bad object from an outage: a firewall answers 403 for one image, and a store for all. So after a
//! failure, an image that was stored a moment ago is written again, as a canary. An image is refused only if it fails,
//! the canary passes, it fails again, and the canary passes again.

// Without a canary from the last hour, even a single bad image counts as an outage, and waits. In a versioned bucket,
// each rewrite of the canary leaves a further version of that image.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::erasure_list::{self, ErasedSet};
use crate::error::Error;
use crate::index::IndexWriter;
use crate::merger::Merger;
use crate::names::{Day, ObjectName};
use crate::row::IndexRow;
use crate::store::{ArchiveStore, NewObject};

/// More than all jobs of an archiver hold at once.
const REMEMBERED_MAX: usize = 4096;
/// An older canary might have expired, and must not come back.
const CANARY_AGE_MAX: Duration = Duration::from_secs(3600);
/// If more images in a row fail, that is an outage, even though the store still overwrites the canary.
const REFUSALS_MAX: usize = 128;

/// The final outcome of writing an image. An image without one must be written again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    /// Its row and its object are durable.
    Stored,
    /// An erasure has named it.
    Erased,
    /// The store does not take it, for this reason.
    Refused(String),
}

/// The outcome for each object.
pub type WriteOutcomes = BTreeMap<ObjectName, WriteOutcome>;

/// Writes the batches of a whole process, and keeps what they have learned about the store.
#[derive(Default)]
pub struct BatchWriter {
    /// A cache of the erasure lists of the day that was last written to.
    erased: Mutex<Option<(Day, ErasedSet)>>,
    /// The newest objects that the store has confirmed. A batch may still fail after its uploads.
    confirmed: Mutex<BTreeSet<ObjectName>>,
    /// The newest objects whose upload has failed.
    suspects: Mutex<BTreeSet<ObjectName>>,
    canary: Mutex<Option<Canary>>,
}

/// The image that was last stored.
#[derive(Clone)]
struct Canary {
    image: (IndexRow, Bytes),
    stored_at: Instant,
    /// Images that were refused since it was stored.
    refusals: usize,
}

impl BatchWriter {
    /// The images ascend, and are of one day. Some may have an outcome even after an error.
    pub fn write_day(
        &self,
        store: &dyn ArchiveStore,
        images: &[(IndexRow, Bytes)],
        outcomes: &mut WriteOutcomes,
    ) -> Result<(), Error> {
        let (digest, erased) = self.erased_among(store, images)?;
        let wanted = Vec::from_iter(images.iter().filter(|(row, _)| !erased.contains(&row.object)));
        let index = index_of(wanted.iter().map(|(row, _)| row), digest, 0);
        store.put(index.as_slice())?;
        let mut answered = WriteOutcomes::new();
        let mut outcome = self.upload(store, &wanted, &mut answered);
        if outcome.is_err() && answered.is_empty() {
            return outcome;
        }
        // A refusal may have come after the store had taken the object, which then needs its row.
        let refused = wanted.iter().filter(|(row, _)| is_refused(&answered, row));
        note_present(store, &Vec::from_iter(refused.copied()), &mut answered)?;
        if wanted.iter().any(|(row, _)| is_refused(&answered, row)) {
            // The listing has shown that the refused images have no object, so their rows are removed.
            let rest = index_of(wanted.iter().map(|(row, _)| row).filter(|row| !is_refused(&answered, row)), digest, 1);
            let first = index.map(|file| file.name);
            outcome = outcome.and(store.put(rest.as_slice()).and_then(|()| store.delete(first.as_slice())));
        }
        let erased = self.remove_erased(store, images)?;
        outcomes.extend(answered.into_iter().chain(erased.into_iter().map(|name| (name, WriteOutcome::Erased))));
        outcome
    }

    /// See `Archive::is_suspect`.
    pub fn is_suspect(&self, name: &ObjectName) -> bool {
        lock(&self.suspects).contains(name)
    }

    fn upload(
        &self,
        store: &dyn ArchiveStore,
        images: &[&(IndexRow, Bytes)],
        outcomes: &mut WriteOutcomes,
    ) -> Result<(), Error> {
        let confirmed = images.iter().filter(|(row, _)| lock(&self.confirmed).contains(&row.object));
        note_present(store, &Vec::from_iter(confirmed.copied()), outcomes)?;
        let mut due = images.to_vec();
        let mut failed_before = BTreeSet::new();
        loop {
            due.retain(|(row, _)| !outcomes.contains_key(&row.object));
            // Suspects go last. Otherwise the same failures would keep the others from being tried, each time.
            due.sort_by_cached_key(|(row, _)| self.is_suspect(&row.object));
            let mut failures = self.upload_once(store, &due, outcomes)?;
            if failures.is_empty() {
                return Ok(());
            }
            // Without a canary, even a single bad image counts as an outage, and waits in its pool. The archiver's next
            // batch is larger and tries the new images first, so that one of them can become the canary. Index files
            // and erasure lists have no canary.
            if !self.canary_passes(store) {
                return Err(failures.swap_remove(0).1);
            }
            for (name, error) in failures {
                if !failed_before.insert(name) {
                    outcomes.insert(name, WriteOutcome::Refused(format!("{error}. The store takes other images")));
                    if let Some(canary) = lock(&self.canary).as_mut() {
                        canary.refusals += 1;
                    }
                }
            }
        }
    }

    /// Returns the failures that may be an outage. If there are none, each image has an outcome.
    fn upload_once(
        &self,
        store: &dyn ArchiveStore,
        images: &[&(IndexRow, Bytes)],
        outcomes: &mut WriteOutcomes,
    ) -> Result<Vec<(ObjectName, Error)>, Error> {
        let mut failures = Vec::new();
        store.put_each(&Vec::from_iter(images.iter().copied().map(object_of)), &mut |at, outcome| {
            let name = images[at].0.object;
            match outcome {
                Ok(()) => {
                    outcomes.insert(name, WriteOutcome::Stored);
                    remember(&self.confirmed, name);
                    let canary = Canary { image: images[at].clone(), stored_at: Instant::now(), refusals: 0 };
                    *lock(&self.canary) = Some(canary);
                }
                Err(Error::Rejected(reason)) => _ = outcomes.insert(name, WriteOutcome::Refused(reason)),
                Err(error) => {
                    remember(&self.suspects, name);
                    failures.push((name, error));
                }
            }
        })?;
        Ok(failures)
    }

    /// Whether the store takes an image now. The canary goes through all steps of a batch, so that it undoes no
    /// erasure.
    fn canary_passes(&self, store: &dyn ArchiveStore) -> bool {
        let Some(Canary { image, stored_at, refusals }) = lock(&self.canary).clone() else { return false };
        let write = || {
            let (digest, erased) = self.erased_among(store, slice::from_ref(&image))?;
            if !erased.is_empty() {
                return Ok(false);
            }
            store.put(index_of([&image.0].into_iter(), digest, 0).as_slice())?;
            // A bucket with versions keeps each of these uploads as a further version of the image.
            store.put(&[object_of(&image)])?;
            self.remove_erased(store, slice::from_ref(&image)).map(|_| true)
        };
        stored_at.elapsed() < CANARY_AGE_MAX && refusals < REFUSALS_MAX && write().unwrap_or(false)
    }

    /// Removes images whose erasure ran during this write or an earlier attempt. Returns their names.
    fn remove_erased(&self, store: &dyn ArchiveStore, images: &[(IndexRow, Bytes)]) -> Result<Vec<ObjectName>, Error> {
        let (_, erased) = self.erased_among(store, images)?;
        if let Some(first) = erased.first() {
            Merger::new(store, first.day()).apply_lists()?;
        }
        Ok(erased)
    }

    /// The digest of the current erasure lists, and the images that they name.
    fn erased_among(
        &self,
        store: &dyn ArchiveStore,
        images: &[(IndexRow, Bytes)],
    ) -> Result<(u64, Vec<ObjectName>), Error> {
        let day = images[0].0.object.day();
        let lists = erasure_list::list(store, day)?;
        let mut cached = lock(&self.erased);
        cached.take_if(|(of, _)| *of != day);
        let (_, erased) = cached.get_or_insert_with(|| (day, ErasedSet::default()));
        erased.add(store, &lists)?;
        Ok((erased.digest(), images.iter().map(|(row, _)| row.object).filter(|name| erased.contains(name)).collect()))
    }
}

/// Marks as stored the images whose objects the store lists with the right size.
fn note_present(
    store: &dyn ArchiveStore,
    images: &[&(IndexRow, Bytes)],
    outcomes: &mut WriteOutcomes,
) -> Result<(), Error> {
    let names = Vec::from_iter(images.iter().map(|(row, _)| row.object.to_string()));
    let sizes = store.proven_sizes(&Vec::from_iter(names.iter().map(String::as_str)))?;
    let present = images.iter().zip(sizes).filter(|((row, _), size)| *size == Some(row.bytes));
    outcomes.extend(present.map(|((row, _), _)| (row.object, WriteOutcome::Stored)));
    Ok(())
}

fn is_refused(outcomes: &WriteOutcomes, row: &IndexRow) -> bool {
    matches!(outcomes.get(&row.object), Some(WriteOutcome::Refused(_)))
}

fn object_of((row, bytes): &(IndexRow, Bytes)) -> NewObject {
    NewObject { name: row.object.to_string(), bytes: bytes.clone() }
}

fn remember(names: &Mutex<BTreeSet<ObjectName>>, name: ObjectName) {
    let mut names = lock(names);
    if names.len() == REMEMBERED_MAX {
        names.pop_first();
    }
    names.insert(name);
}

fn index_of<'a>(rows: impl Iterator<Item = &'a IndexRow>, erased: u64, generation: u64) -> Option<NewObject> {
    let mut writer = IndexWriter::new(erased);
    for row in rows {
        writer.push(row.clone());
    }
    writer.finish(generation)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
