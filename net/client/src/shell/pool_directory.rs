//! A worker that stores the images of a pool as files.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures_lite::future::block_on;
use proto::error::Refusal;

use crate::error::ClientError;
use crate::shell::inbox::ImageSink;
use crate::shell::layout::Layout;
use crate::shell::naming::Naming;
use crate::shell::options::Options;
use crate::shell::record::Owner;
use crate::shell::store::{Store, StoredFile};
use crate::shell::worker::{Ending, Job, Worker};

/// As a `DirectoryInbox`, for a pool. An image is done once its file is durable. If the process dies between these two steps, another
/// worker may get the image, too.
#[derive(Debug)]
pub struct PoolDirectory {
    worker: Worker,
    store: Store,
    unopened: u64,
    damaged: u64,
}

impl PoolDirectory {
    /// Opens the pool and the directory, or creates that. A directory that belongs to another inbox is refused.
    pub fn open(options: Options, name: &str, directory: &Path, naming: Naming) -> Result<PoolDirectory, ClientError> {
        let worker = Worker::open(options.clone(), name)?;
        let mut store = Store::open(directory, name, &options.seals)?;
        let ((cluster, inbox), path) = (worker.place(), directory.to_owned());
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
            _ => store.bind(Owner { cluster, inbox, receiver: name.to_owned() })?,
        }
        store.naming = naming;
        Ok(PoolDirectory { worker, store, unopened: 0, damaged: 0 })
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

    /// The next image as a file, durable and done; `None` if no new one came within `timeout`, or if the attempt failed because
    /// of the image. That one stays in the pool: see `unopened_attempts` and `damaged_attempts`.
    pub fn receive(&mut self, timeout: Duration) -> Result<Option<StoredFile>, ClientError> {
        self.store.check_path()?;
        let Some(job) = self.worker.take(timeout)? else { return Ok(None) };
        match self.keep(&job) {
            Ok(file) => self.worker.done(&job).map(|_| file),
            Err(error) => {
                self.store.abort();
                self.store.discard();
                self.on_unstored(&job, error).map(|()| None)
            }
        }
    }

    /// See `Worker::is_drained`.
    pub fn is_drained(&mut self) -> Result<bool, ClientError> {
        self.worker.is_drained()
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

    fn keep(&mut self, job: &Job) -> Result<Option<StoredFile>, ClientError> {
        if self.store.has(&job.head)? {
            return Ok(None);
        }
        self.store.begin(&job.head)?;
        let mut pieces = self.worker.0.pieces(job);
        while let Some(piece) = block_on(pieces.next())? {
            self.store.write(&piece)?;
        }
        self.store.finish()?;
        let mut stored = Vec::new();
        self.store.keep(&mut stored)?;
        Ok(stored.pop())
    }
}
