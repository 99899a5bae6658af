//! A worker that stores the images of a pool as files.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use futures_lite::future::block_on;
use proto::lease_batches::LEASE_BATCH_IMAGES_MAX;
use proto::refusal::Refusal;

use crate::connecting::options::Options;
use crate::error::ClientError;
use crate::limits::BATCH_IMAGES_MAX;
use crate::receiving::acceptance::AcceptanceTimes;
use crate::receiving::inbox::ImageSink;
use crate::receiving::layout::Layout;
use crate::receiving::naming::Naming;
use crate::receiving::record::DirectoryOwner;
use crate::receiving::store::{FileStore, StoredFile};
use crate::working::actions::Goal;
use crate::working::worker::batches::{ChunkResult, READ_AHEAD};
use crate::working::worker::{Ending, Job, Worker};

/// This much of a batch is made durable while the next part is written.
const PART_BYTES: u64 = 8 << 20;
const _: () = assert!(LEASE_BATCH_IMAGES_MAX as usize <= BATCH_IMAGES_MAX);

/// As a `DirectoryInbox`, for a pool. An image is done once its file is durable. If the process dies between these two
/// steps, another worker may get the image, too. This directory does not get it twice, under the same conditions as a
/// `DirectoryInbox`.
#[derive(Debug)]
pub struct PoolDirectory {
    worker: Worker,
    store: FileStore,
    unopened: u64,
    damaged: u64,
    /// An image that was stored here may not be done, and come again.
    is_in_doubt: bool,
}

impl PoolDirectory {
    /// Opens the pool and the directory, or creates that. A directory that belongs to another inbox is refused.
    pub fn open(options: Options, name: &str, directory: &Path, naming: Naming) -> Result<PoolDirectory, ClientError> {
        let mut worker = Worker::open(options.clone(), name)?;
        let mut store = FileStore::open(directory, name, &options.seals)?;
        if let Some(owner) = store.owner().filter(|owner| owner.cluster != worker.cluster())
            && options.is_cluster_ambiguous()
        {
            let own = Options { cluster: owner.cluster, ..options };
            worker = Worker::open(own, name).map_err(|error| store.explain(error))?;
        }
        let (cluster, inbox) = worker.place();
        let path = directory.to_owned();
        match store.owner() {
            Some(owner) if owner.cluster != cluster => {
                return Err(ClientError::DirectoryOfOtherCluster { path, found: owner.cluster });
            }
            Some(owner) if owner.inbox != inbox => {
                return Err(ClientError::DirectoryOfOtherReceiver {
                    path,
                    found: format!("{name}, before it was registered anew"),
                });
            }
            _ => store.bind(DirectoryOwner { cluster, inbox, receiver: name.to_owned() })?,
        }
        store.naming = naming;
        let is_in_doubt = store.inherited_upto().is_some();
        Ok(PoolDirectory { worker, store, unopened: 0, damaged: 0, is_in_doubt })
    }

    /// `receive` outlasts an outage or a refused key, until `stop` is set.
    #[must_use]
    pub fn with_retries_until(self, stop: Arc<AtomicBool>) -> PoolDirectory {
        PoolDirectory { worker: self.worker.with_stop(stop).with_endless_retries(), ..self }
    }

    /// See `DirectoryInbox::with_layout`.
    #[must_use]
    pub fn with_layout(mut self, layout: Layout) -> PoolDirectory {
        self.store.naming = Naming::Paths;
        self.store.layout = Some(layout);
        self
    }

    /// See `DirectoryInbox::with_sidecars`.
    #[must_use]
    pub fn with_sidecars(mut self) -> PoolDirectory {
        self.store.has_sidecars = true;
        self
    }

    /// The next image as a file, durable and done; `None` if no new one came within `timeout`, or if the attempt failed
    /// because of the image. That one stays in the pool: see `unopened_attempts` and `damaged_attempts`.
    pub fn receive(&mut self, timeout: Duration) -> Result<Option<StoredFile>, ClientError> {
        Ok(self.receive_upto(Some(1), timeout)?.pop())
    }

    /// As `receive`, for several images that wait. They share their records and syncs, which is several times as fast.
    pub fn receive_many(&mut self, timeout: Duration) -> Result<Vec<StoredFile>, ClientError> {
        self.receive_upto(None, timeout)
    }

    /// See `Worker::is_drained`.
    pub fn is_drained(&mut self) -> Result<bool, ClientError> {
        let is_drained = self.worker.is_drained()?;
        if is_drained {
            self.is_in_doubt = false;
            self.store.on_all_confirmed();
        }
        Ok(is_drained)
    }

    /// How many attempts have failed because a sealed image did not open with the keys on this machine.
    pub fn unopened_attempts(&self) -> u64 {
        self.unopened
    }

    /// How many attempts have failed because the cluster did not have an image's bytes.
    pub fn damaged_attempts(&self) -> u64 {
        self.damaged
    }

    fn on_unstored(&mut self, job: &Job, error: ClientError) -> Result<(), ClientError> {
        self.unopened += u64::from(matches!(error, ClientError::Unopened { .. }));
        self.damaged += u64::from(matches!(error, ClientError::Refused { refusal: Refusal::Damaged, .. }));
        let reason = error.to_string();
        if let Ending::Fault(_) = block_on(self.worker.0.on_unread(job, error))? {
            tracing::warn!(place = %job.head.seq, attempt = job.attempt, reason, "the image is not stored, and stays in the pool");
        }
        Ok(())
    }

    fn receive_upto(&mut self, count: Option<u32>, timeout: Duration) -> Result<Vec<StoredFile>, ClientError> {
        self.store.check_path()?;
        let jobs = block_on(self.worker.0.pursue(Goal::Take(count, timeout)))?;
        if jobs.is_empty() {
            return Ok(Vec::new());
        }
        self.store.acceptances = AcceptanceTimes::from_batch(jobs.iter().map(|job| (&job.head, job.accepted_ms())));
        let mut done = Vec::new();
        let mut stored = Vec::new();
        let mut new = Vec::new();
        let mut kept = Ok(());
        for job in &jobs {
            match self.store.has(&job.head) {
                Ok(true) => done.push(job.head.seq),
                Ok(false) => new.push(job),
                Err(error) => {
                    kept = Err(error);
                    break;
                }
            }
        }
        let unwritten = self.store_all(&new, &mut stored).unwrap_or_else(|error| {
            kept = Err(error);
            None
        });
        done.extend(stored.iter().map(|file| file.head.seq));
        let outcome = unwritten.map_or(Ok(()), |(job, error)| self.on_unstored(job, error)).and(kept);
        block_on(self.worker.0.end_batch(&jobs, done)).inspect_err(|_| self.is_in_doubt = true)?;
        if !self.is_in_doubt {
            self.store.on_all_confirmed();
        }
        // The image that failed is the first of the next call, which reports the error if it lasts.
        if stored.is_empty() { outcome.map(|()| stored) } else { Ok(stored) }
    }

    /// Stores the images up to one that cannot be written, which it returns. Fetching, writing and syncing run side by
    /// side.
    fn store_all<'a>(&mut self, jobs: &[&'a Job], stored: &mut Vec<StoredFile>) -> Result<Unwritten<'a>, ClientError> {
        let PoolDirectory { worker, store, .. } = self;
        thread::scope(|scope| {
            // An image takes at least two messages: a chunk and its end.
            let (piece_sender, pieces) = mpsc::sync_channel(2 * READ_AHEAD);
            let read = move || block_on(worker.0.read_all(jobs, |piece| piece_sender.send(piece).is_ok()));
            thread::Builder::new().spawn_scoped(scope, read).map_err(ClientError::Resources)?;
            let mut rest = jobs;
            let mut unwritten = write_part(store, &mut rest, &pieces);
            while !rest.is_empty() && unwritten.is_none() {
                let kept = store
                    .take_batch()
                    .commit_in_background(stored, || unwritten = write_part(store, &mut rest, &pieces));
                kept.inspect_err(|_| store.discard())?;
            }
            if !store.places().is_empty() {
                store.commit(stored)?;
            }
            Ok(unwritten)
        })
    }
}

type Unwritten<'a> = Option<(&'a Job, ClientError)>;

/// Takes a part off `rest` and writes it, up to an image that fails.
fn write_part<'a>(store: &mut FileStore, rest: &mut &[&'a Job], pieces: &Receiver<ChunkResult>) -> Unwritten<'a> {
    let mut written = 0;
    while written < PART_BYTES {
        let job = *rest.split_off_first()?;
        written += job.head.fingerprint.length;
        if let Err(error) = write(store, job, pieces) {
            store.abort();
            return Some((job, error));
        }
    }
    None
}

fn write(store: &mut FileStore, job: &Job, pieces: &Receiver<ChunkResult>) -> Result<(), ClientError> {
    store.begin(&job.head)?;
    while let Some(piece) = pieces.recv().expect("the reader ends only after an error or the last image")? {
        store.write(&piece)?;
    }
    store.finish()
}
